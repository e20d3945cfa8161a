//! Keys that name a claim of a token.

use std::fmt;

use super::strimzi::parse_path;
use crate::config::{
    endpoint::listener_prefix, layers::Layers, load::split_listener_prefix, roles::Collector,
    server::ServerConfig, tls::Broken,
};

pub(in crate::config) const GROUPS: &str = "vltava.sasl.oauthbearer.groups.claim.name";

/// Where a claim is, as the names of nested objects. It is never empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim(pub Vec<String>);

impl Claim {
    /// The claim that `key` names, if it is set.
    pub(in crate::config) fn of(layers: &Layers, key: &str) -> Result<Option<Self>, Broken> {
        let text = layers.get::<Option<String>>(key).unwrap_or_default();
        match text.trim() {
            "" => Ok(None),
            // A plain name may have dots: some providers require a URL.
            name if !name.starts_with(['$', '[']) => Ok(Some(Self(vec![name.to_owned()]))),
            path => parse_path(path).map(|names| Some(Self(names))).ok_or_else(|| {
                let rule = "must be a claim's name, or a path such as $.realm_access.roles";
                (key.to_owned(), rule.to_owned())
            }),
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("."))
    }
}

fn groups_key(listener: &str) -> String {
    format!("{}oauthbearer.{GROUPS}", listener_prefix(listener))
}

/// The claim with the groups of a listener's users.
#[must_use]
pub fn groups(config: &ServerConfig, listener: &str) -> Option<Claim> {
    // An invalid one has stopped the start.
    Claim::of(&config.layers, &groups_key(listener)).ok()?
}

pub(in crate::config) fn check(config: &ServerConfig, out: &mut Collector<'_>) {
    for key in config.layers.fixed.iter().map(|(key, _)| key).filter(|key| key.ends_with(GROUPS)) {
        // Elsewhere this is a warning, but here it would turn denials off.
        let listener = split_listener_prefix(key).0.map(str::to_ascii_uppercase);
        if let Some(name) = listener.filter(|_| config.roles.broker) {
            let exists = config.listener(&name).is_some()
                || config.controller_listener_names.contains(&name);
            out.require(exists, key, || format!("there is no listener {name}"));
        }

        match Claim::of(&config.layers, key) {
            Ok(None) => {}
            Ok(Some(_)) => require_own_controllers(config, key, out),
            Err((key, rule)) => out.add(&key, rule),
        }
    }
}

/// A forwarded request names only its user, so it would escape an ACL that denies a group.
pub(in crate::config) fn require_own_controllers(
    config: &ServerConfig,
    key: &str,
    out: &mut Collector<'_>,
) {
    out.require(!config.quorum.takeover_join, key, || {
        "cannot be combined with vltava.takeover.join, because Kafka's controllers do not apply \
         the ACLs of groups: set it after the takeover"
            .to_owned()
    });
}
