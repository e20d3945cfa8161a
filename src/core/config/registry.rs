//! The keys of the schema registry, and of schema validation.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    endpoint::parse_http_listener,
    http::{self, AnonymousAccess},
    oidc, public_url,
    roles::Collector,
    server::ServerConfig,
};

/// The registry's address.
pub const LISTENER: &str = "vltava.registry.listener";
/// The name under which its certificate is stored. No Kafka listener can have it.
pub const TLS_NAME: &str = "HTTPS (registry)";
/// The topic config that marks the registry's topic.
pub const PROTECTION: &str = "vltava.registry.protection";
/// Its value while another registry may still write.
pub const SHARED: &str = "shared";
/// Its value from the first write on.
pub const EXCLUSIVE: &str = "exclusive";
/// Its value when an operator has taken the topic from the registry.
pub const OFF: &str = "off";
/// The prefix of Confluent's topic configs.
pub(crate) const CONFLUENT: &str = "confluent.";
/// The limit of the registry's memory.
pub const MAX_BYTES: &str = "vltava.registry.max.bytes";
/// The limit of one user's part of it.
pub const USER_MAX_BYTES: &str = "vltava.registry.user.max.bytes";
const ANONYMOUS: &str = "vltava.registry.anonymous";
const TOPIC: &str = "vltava.registry.topic";
const DECODES: &str = "vltava.schema.validation.payload";
pub(super) const STRATEGIES: &[&str] = &[
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

/// Whether Apache Kafka lacks this topic config of ours.
#[must_use]
pub fn is_topic_key(key: &str) -> bool {
    [PROTECTION, DECODES].contains(&key)
        || (key.starts_with(CONFLUENT) && super::keys::topic_key(key).is_some())
}

/// What a record's subject is named after.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The record's full name.
    Record,
    /// `TOPIC-` and that name.
    TopicRecord,
}

impl Strategy {
    /// By its class, with or without the package.
    #[must_use]
    pub fn of(class: &str) -> Option<Self> {
        match class.trim().rsplit('.').next()? {
            "TopicNameStrategy" => Some(Self::Topic),
            "RecordNameStrategy" => Some(Self::Record),
            "TopicRecordNameStrategy" => Some(Self::TopicRecord),
            _ => None,
        }
    }
}

/// What a topic requires of its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validation {
    /// If keys are validated.
    pub key: Option<Strategy>,
    /// If values are.
    pub value: Option<Strategy>,
    /// Whether payloads must match their schemas.
    pub decodes: bool,
}

impl Validation {
    /// By the configs of a topic; `None` if nothing is validated.
    pub fn of<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        let is_on = |key| get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let part = |switch, class| {
            is_on(switch).then(|| get(class).and_then(Strategy::of).unwrap_or(Strategy::Topic))
        };
        let key = part("confluent.key.schema.validation", "confluent.key.subject.name.strategy");
        let value =
            part("confluent.value.schema.validation", "confluent.value.subject.name.strategy");
        key.or(value).map(|_| Self { key, value, decodes: is_on(DECODES) })
    }
}

/// Why a topic that had `former_name` may reject the schemas that it took then. Subjects go by the
/// topic's name, and a Kafka client cannot see the registry.
pub fn renamed_subjects<'a>(
    name: &str,
    former_name: &str,
    get: impl Fn(&str) -> Option<&'a str>,
) -> Option<String> {
    let validation = Validation::of(get).filter(|_| name != former_name)?;

    let suffix = |(strategy, part)| match strategy {
        Some(Strategy::Topic) => Some(part),
        Some(Strategy::TopicRecord) => Some("RECORD_NAME"),
        Some(Strategy::Record) | None => None,
    };
    let parts = [(validation.key, "key"), (validation.value, "value")];
    let suffixes: BTreeSet<_> = parts.into_iter().filter_map(suffix).collect();
    let alias = |suffix| {
        format!("PUT /config/{name}-{suffix} with {{\"alias\": \"{former_name}-{suffix}\"}}")
    };
    let requests: Vec<_> = suffixes.into_iter().map(alias).collect();

    (!requests.is_empty()).then(|| {
        format!(
            "it validates schemas under subjects of its new name, and rejects every record until \
             those exist. To keep the old subjects, send the schema registry {}",
            requests.join(" and ")
        )
    })
}

/// The name of the registry's topic.
#[must_use]
pub fn topic(config: &ServerConfig) -> &str {
    config.layers.given(TOPIC).map_or("_schemas", |(name, _)| name.trim())
}

fn given(config: &ServerConfig) -> Option<&str> {
    let (text, _) = config.layers.given(LISTENER).filter(|_| config.roles.broker)?;
    Some(text.trim()).filter(|text| !text.is_empty())
}

/// Where this node serves the registry.
#[must_use]
pub fn address(config: &ServerConfig) -> Option<(String, u16)> {
    parse_http_listener(given(config)?).ok()
}

/// `config` with the registry in the place of the web console. Both have the same rules for TLS and
/// for who can sign in.
#[must_use]
pub fn as_http(config: &ServerConfig) -> Option<ServerConfig> {
    let mut own = ServerConfig { http_listener: Some(address(config)?), ..config.clone() };
    let listener = config.layers.fixed.get(LISTENER)?.clone();
    let settings = Arc::make_mut(&mut own.layers.fixed);
    settings.insert(http::LISTENER.to_owned(), listener);
    // These are for browsers.
    settings.retain(|key| !key.starts_with(oidc::PREFIX) && key != public_url::KEY);
    own.http.page = true;
    own.http.page_anonymous =
        config.layers.given(ANONYMOUS).map_or("auto", |(v, _)| v.trim()).into();
    Some(own)
}

pub(super) fn check(config: &ServerConfig, out: &mut Collector<'_>) {
    let name = topic(config);
    let is_legal = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
    let is_valid = (1..250).contains(&name.len()) && name.bytes().all(is_legal);
    out.require(is_valid && !super::tier::is_never_tiered(name), TOPIC, || {
        "must be the name of a topic that is not internal".to_owned()
    });
    let parsed = given(config).and_then(|text| out.ok(LISTENER, parse_http_listener(text)));
    let Some(((_, port), own)) = parsed.zip(as_http(config)) else { return };
    let mut used = config.listeners.iter().map(|listener| listener.endpoint.port);
    let is_used = used.any(|p| p == port) || config.http_listener.iter().any(|(_, p)| *p == port);
    out.require(port == 0 || !is_used, LISTENER, || {
        format!("port {port} is used by another listener")
    });
    http::check_tls(&own, LISTENER, out);
    http::check_groups(&own, out);
}

/// A risk of the registry's configuration, with its fix.
pub(super) fn warning(config: &ServerConfig) -> Option<&'static str> {
    let own = as_http(config)?;
    http::warning(&own)?;
    let has_acls = !own.security.authorizer_class.is_empty();
    Some(match (own.anonymous_access(), has_acls) {
        (AnonymousAccess::All, _) | (AnonymousAccess::Acls, false) => {
            "vltava.registry.anonymous: anyone who reaches the schema registry can change and \
             delete schemas; remove the key to require authentication"
        }
        _ if own.sign_in_methods() == http::SignInMethods::default() => {
            "vltava.registry.listener: nobody can authenticate: name a listener in \
             vltava.http.page.sign.in.listeners, or set vltava.registry.anonymous"
        }
        _ => {
            "vltava.registry.listener: the schema registry receives credentials unencrypted; use \
             https://host:port, or a proxy that terminates TLS"
        }
    })
}
