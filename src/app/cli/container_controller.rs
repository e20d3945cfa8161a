//! The controller listener that the image adds to a single node. The user did not request it, so it
//! must not be a way around the security of the other listeners.

use crate::{
    base::ports::Entropy as _,
    config::{
        Listener, SecurityProtocol, ServerConfig, Sources,
        endpoint::{Endpoint, listener_prefix},
        load::Origin,
    },
    os::OsEntropy,
};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// For a secured node whose quorum the image configured: `sources` with a controller listener that
/// admits only this process.
pub(super) fn secured<'a>(sources: &Sources<'a>, config: &ServerConfig) -> Option<Sources<'a>> {
    let plaintext = SecurityProtocol::Plaintext;
    let is_secured =
        !config.security.authorizer_class.is_empty() || config.inter_broker_protocol != plaintext;
    let is_added =
        |key: &str| config.layers.fixed.get(key).is_some_and(|s| s.origin == Origin::Image);
    let is_implicit = is_added("controller.quorum.voters") && is_added("controller.listener.names");
    if !(is_implicit && is_secured && config.controller_protocol == plaintext) {
        return None;
    }
    let entry = |listener: &Listener| {
        let Endpoint { name, protocol, .. } = &listener.endpoint;
        format!(
            "{name}:{}",
            if listener.for_controllers { "SASL_PLAINTEXT" } else { protocol.name() }
        )
    };
    let protocols = config.listeners.iter().map(entry).collect::<Vec<_>>().join(",");
    // The name is random too: no other listener may have a user of that name.
    let (user, password) = (format!("node-{}", OsEntropy.uuid()), OsEntropy.uuid());
    let others = config.security.super_users.iter().map(|users| format!("{users};"));
    let mut sources = sources.clone();
    sources.overrides.extend([
        format!("listener.security.protocol.map={protocols}"),
        "sasl.mechanism.controller.protocol=PLAIN".to_owned(),
        format!("super.users={}User:{user}", others.collect::<String>()),
    ]);
    for prefix in config.controller_listener_names.iter().map(|name| listener_prefix(name)) {
        sources.overrides.extend([
            format!("{prefix}sasl.enabled.mechanisms=PLAIN"),
            format!(
                "{prefix}plain.sasl.jaas.config={PLAIN} required username=\"{user}\" \
                 password=\"{password}\" user_{user}=\"{password}\";"
            ),
        ]);
    }
    Some(sources)
}
