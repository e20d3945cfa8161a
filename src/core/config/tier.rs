//! Tiered storage: where the bucket is, and what a topic's configs mean for its two tiers.

use std::{collections::BTreeMap, path::PathBuf};

pub use super::keys::tier::TierKeys;
use super::{Layers, jaas::Secret, topic::TopicConfig};

/// The key that names the bucket.
pub const URL: &str = "vltava.remote.storage.url";
/// The key that encrypts backups.
pub const ENCRYPTION_KEY: &str = "vltava.remote.storage.encryption.key";
/// The key that lists further encryption keys, for reading.
pub const DECRYPTION_KEYS: &str = "vltava.remote.storage.decryption.keys";
/// The key that puts every topic into the bucket.
pub const BACKUP_AGE: &str = "vltava.remote.storage.backup.age.ms";
/// The key that forbids writes to the bucket.
pub const READ_ONLY: &str = "vltava.remote.storage.read.only";
/// Where Apache Kafka lists its remote segments.
pub const KAFKA_METADATA_TOPIC: &str = "__remote_log_metadata";

/// The key that bounds how long a record of a tiered topic waits for its upload.
pub(crate) const MAX_AGE: &str = "vltava.remote.storage.max.age.ms";
const ENDPOINT: &str = "vltava.remote.storage.endpoint";
const ACCESS_KEY: &str = "vltava.remote.storage.access.key.id";
const SECRET_KEY: &str = "vltava.remote.storage.secret.access.key";
const SESSION_TOKEN: &str = "vltava.remote.storage.session.token";
const VIRTUAL_HOSTED: &str = "vltava.remote.storage.s3.virtual.hosted";
/// It is not stretched, so it must not be a word that can be guessed.
const ENCRYPTION_KEY_CHARS_MIN: usize = 32;

/// Whether `remote.storage.enable` has no effect on this topic.
#[must_use]
pub fn is_never_tiered(topic: &str) -> bool {
    ["__consumer_offsets", "__transaction_state", "__share_group_state", KAFKA_METADATA_TOPIC]
        .contains(&topic)
}

/// A service and the bucket in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Service {
    /// Amazon S3, or a server with its API.
    S3(String),
    /// Google Cloud Storage.
    Google(String),
    /// Azure Blob Storage.
    Azure(String),
    /// A directory that all brokers have mounted.
    Directory(PathBuf),
}

/// How the bucket is reached.
#[derive(Debug, Clone)]
pub struct Location {
    /// As it was configured.
    pub url: String,
    /// The bucket.
    pub service: Service,
    /// What every object name begins with.
    pub prefix: String,
    /// The other keys.
    pub keys: TierKeys,
    /// `vltava.remote.storage.secret.access.key`.
    pub secret_access_key: Option<Secret>,
    /// `vltava.remote.storage.encryption.key`.
    pub encryption_key: Option<Secret>,
}

fn parse_url(url: &str) -> Result<(Service, String), &'static str> {
    const FORMS: &str = "must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
                         file:///DIRECTORY";
    let (scheme, rest) = url.split_once("://").ok_or(FORMS)?;
    let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (dirs, stem) = match path.strip_suffix('*') {
        Some(path) => path.rsplit_once('/').unwrap_or(("", path)),
        None => (path.trim_end_matches('/'), ""),
    };
    let is_odd = |part: &str| ["", ".", ".."].contains(&part);
    if (!dirs.is_empty() && dirs.split('/').any(is_odd)) || path.contains(char::is_control) {
        return Err("has a path with an empty part, a . or .., or a control character");
    }
    let is_name = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let service = match scheme.to_ascii_lowercase().as_str() {
        "file" if bucket.is_empty() && !dirs.is_empty() => {
            return Ok((Service::Directory(format!("/{dirs}").into()), stem.to_owned()));
        }
        "file" => return Err("needs an absolute path, as in file:///mnt/tier"),
        "s3" => Service::S3,
        "gs" => Service::Google,
        "az" => Service::Azure,
        _ => return Err(FORMS),
    };
    if bucket.is_empty() || !bucket.chars().all(is_name) || path.contains('?') {
        return Err("must name only a bucket and a prefix: the server and the credentials have \
                    their own keys, such as vltava.remote.storage.endpoint");
    }
    let slash = if dirs.is_empty() { "" } else { "/" };
    Ok((service(bucket.to_owned()), format!("{dirs}{slash}{stem}")))
}

impl Location {
    /// `None` without a URL.
    ///
    /// # Errors
    /// A key and the rule that it breaks.
    pub fn read(layers: &Layers) -> Result<Option<Self>, (&'static str, &'static str)> {
        let mut keys = TierKeys::read(|name| layers.value(name));
        for text in [
            &mut keys.endpoint,
            &mut keys.region,
            &mut keys.access_key_id,
            &mut keys.credentials_file,
        ] {
            text.take_if(|text| text.is_empty());
        }
        let Some(url) = keys.url.clone().filter(|url| !url.is_empty()) else { return Ok(None) };
        let (service, prefix) = parse_url(&url).map_err(|rule| (URL, rule))?;
        let secret = |key| {
            layers
                .given(key)
                .filter(|(text, _)| !text.is_empty())
                .map(|(text, _)| Secret::new(text))
        };
        let (secret_access_key, encryption_key) = (secret(SECRET_KEY), secret(ENCRYPTION_KEY));
        keys.session_token = secret(SESSION_TOKEN);
        let is_http = |url: &String| url.starts_with("http://") || url.starts_with("https://");
        let is_short = |key: &Secret| key.expose().chars().count() < ENCRYPTION_KEY_CHARS_MIN;
        let (has_id, is_s3) = (keys.access_key_id.is_some(), matches!(service, Service::S3(_)));
        let broken = if keys.endpoint.as_ref().is_some_and(|url| !is_http(url)) {
            (ENDPOINT, "must begin with http:// or https://")
        } else if keys.endpoint.as_ref().is_some_and(|url| url.contains('@')) {
            (ENDPOINT, "must not contain credentials: set vltava.remote.storage.access.key.id")
        } else if secret_access_key.is_some() && !has_id {
            (ACCESS_KEY, "is required with vltava.remote.storage.secret.access.key")
        } else if is_s3 && has_id && secret_access_key.is_none() {
            (SECRET_KEY, "is required with vltava.remote.storage.access.key.id")
        } else if keys.session_token.is_some() && !(is_s3 && has_id) {
            (SESSION_TOKEN, "applies only to s3:// with vltava.remote.storage.access.key.id")
        } else if keys.s3_virtual_hosted && !is_s3 {
            (VIRTUAL_HOSTED, "applies only to s3://: remove it")
        } else if has_id && matches!(service, Service::Google(_)) {
            (ACCESS_KEY, "does not apply to gs://: set vltava.remote.storage.credentials.file")
        } else if encryption_key.as_ref().is_some_and(is_short) {
            (ENCRYPTION_KEY, "must have at least 32 characters, as from `openssl rand -base64 32`")
        } else if secret(DECRYPTION_KEYS).as_ref().is_some_and(is_short) {
            (DECRYPTION_KEYS, "must list keys of at least 32 characters, separated by commas")
        } else {
            return Ok(Some(Self {
                url,
                service,
                prefix,
                keys,
                secret_access_key,
                encryption_key,
            }));
        };
        Err(broken)
    }
}

/// The keys in [`DECRYPTION_KEYS`]. A key may contain commas, so the whole value is one too.
#[must_use]
pub fn decryption_keys(layers: &Layers) -> Vec<Secret> {
    let Some((text, _)) = layers.given(DECRYPTION_KEYS) else { return Vec::new() };
    let mut keys: Vec<_> = text.split(',').map(str::trim).map(Secret::new).collect();
    keys.push(Secret::new(text));

    keys.dedup();
    keys.retain(|key| key.expose().chars().count() >= ENCRYPTION_KEY_CHARS_MIN);
    keys
}

/// The settings of a tiered topic. A negative limit is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierConfig {
    /// `retention.ms`, over both tiers.
    pub retention_ms: i64,
    /// `retention.bytes`, over both tiers.
    pub retention_bytes: i64,
    /// `local.retention.ms`.
    pub local_ms: i64,
    /// `local.retention.bytes`.
    pub local_bytes: i64,
    /// Whether segments are uploaded.
    pub copies: bool,
    /// `remote.copy.lag.ms`.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`.
    pub copy_lag_bytes: i64,
    /// `vltava.remote.storage.max.age.ms`.
    pub max_age_ms: i64,
}

impl TierConfig {
    /// What `topic` means if it is tiered.
    #[must_use]
    pub fn new(topic: &TopicConfig, layers: &Layers) -> Self {
        let or = |value: i64, unset: i64, other: i64| if value == unset { other } else { value };
        let total = |limit: i64| if topic.cleanup.delete { limit } else { -1 };
        let local_ms = or(topic.local_retention_ms, -2, topic.retention_ms);
        let local_bytes = or(topic.local_retention_bytes, -2, topic.retention_bytes);
        Self {
            retention_ms: total(topic.retention_ms),
            retention_bytes: total(topic.retention_bytes),
            local_ms,
            local_bytes,
            copies: !topic.remote_copy_disabled,
            copy_lag_ms: or(topic.remote_copy_lag_ms, -1, local_ms),
            copy_lag_bytes: or(topic.remote_copy_lag_bytes, -1, local_bytes),
            max_age_ms: layers.get(MAX_AGE),
        }
    }
}

/// The rules for a tiered topic's configs (`LogConfig.validateTopicLogConfigValues`).
pub(super) fn check_topic(topic: &TopicConfig, layers: &Layers) -> Result<(), String> {
    if topic.cleanup.compact {
        return Err("Remote log storage only supports topics with cleanup.policy=delete or \
                    cleanup.policy being an empty list."
            .to_owned());
    }
    let c = TierConfig::new(topic, layers);
    let units = [
        ("ms", topic.retention_ms, c.local_ms, topic.remote_copy_lag_ms),
        ("bytes", topic.retention_bytes, c.local_bytes, topic.remote_copy_lag_bytes),
    ];
    for (unit, total, local, lag) in units {
        let invalid = |key: &str, value: i64, rule: String| {
            Err(super::topic::invalid(&format!("{key}.{unit}"), &value.to_string(), &rule))
        };
        if total >= 0 && local == -1 {
            let rule = format!("Value must not be -1 as retention.{unit} value is set as {total}.");
            return invalid("local.retention", local, rule);
        } else if total >= 0 && local > total {
            let rule =
                format!("Value must not be more than retention.{unit} property value: {total}");
            return invalid("local.retention", local, rule);
        } else if local >= 0 && lag > local {
            let rule =
                format!("Value must not exceed local.retention.{unit} (effective value: {local})");
            return invalid("remote.copy.lag", lag, rule);
        } else if topic.remote_copy_disabled && local != total {
            return Err(format!(
                "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and \
                 `retention.{unit}` must be set to the identical value because there will be no \
                 more logs copied to the remote storage."
            ));
        }
    }
    Ok(())
}

/// Turning tiering off deletes the remote records, so it must be requested.
///
/// # Errors
/// The text for the client.
pub fn check_disabling(
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Result<(), String> {
    let is_on = |configs: &BTreeMap<String, String>, key: &str| {
        configs.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let enable = "remote.storage.enable";
    if !is_on(old, enable) || is_on(new, enable) || is_on(new, "remote.log.delete.on.disable") {
        return Ok(());
    }
    Err("It is invalid to disable remote storage without deleting remote data. If you want to keep \
         the remote data and turn to read only, please set \
         `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote \
         storage and delete all remote data, please set \
         `remote.storage.enable=false,remote.log.delete.on.disable=true`."
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_bucket_and_a_prefix() {
        let s3 = || Service::S3("b".into());
        for (url, service, prefix) in [
            ("s3://b", s3(), ""),
            ("S3://b/", s3(), ""),
            ("s3://b/one/two/", s3(), "one/two/"),
            ("s3://b/one/kafka-*", s3(), "one/kafka-"),
            ("az://b/kafka-*", Service::Azure("b".into()), "kafka-"),
            ("file:///mnt/my tier/", Service::Directory("/mnt/my tier".into()), ""),
            ("file:///mnt/k-*", Service::Directory("/mnt".into()), "k-"),
        ] {
            assert_eq!(parse_url(url), Ok((service, prefix.to_owned())), "{url}");
        }
        for url in
            ["b", "https://b", "s3://", "s3://k:s@b", "s3://b/a/../c", "file://tier", "s3://b?x"]
        {
            assert!(parse_url(url).is_err(), "{url}");
        }
    }
}
