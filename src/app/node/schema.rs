//! The configuration table as the controller needs it, and a topic's settings as its replicas
//! want them: the seam between `config`, `controller` and `replica`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::offsets_log::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::{
    config::{
        CompressionType, Layers, ServerConfig, TimestampType, TopicConfig, client_metrics,
        describe, dynamic, group,
        keys::{self, Kind},
        mirror::{Mirror, ORIGIN, Stage},
        share_group,
        topic::validate_topic_configs,
        value::Value,
    },
    controller::{ConfigSchema, EffectiveConfig},
    log::LogConfig,
    metadata::{ConfigResource, Image, ResourceType, configs::Properties, defaults::MIN_ISR},
    record::{self, Compression, Rules},
    replica::{
        quota::{Throttled, ThrottledReplicas},
        settings::{PartitionSettings, Writers},
    },
    server::context::owned,
};

const FLUSH: &str = "flush.messages";
/// These are synced while any topic is. If they lost their part of a transaction whose records have
/// survived, it would hang, or its input would be processed twice. A share group whose state is lost,
/// while its coordinator remembers it as initialized, could not fetch at all.
pub(super) const SYNCED_ALONG: [&str; 3] = [TRANSACTIONS_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC];

/// Whether clients can write to a topic with these configs, and it is synced.
pub(super) fn is_synced(keys: &Properties) -> bool {
    keys.get(FLUSH).is_some_and(|value| value.trim() == "1")
        && !keys.contains_key(crate::config::registry::PROTECTION)
}

/// The settings of the replicas of `topic`.
pub(crate) fn partition_settings(
    layers: &Layers,
    image: &Image,
    topic: &str,
    server: &ServerConfig,
) -> Arc<PartitionSettings> {
    let keys = image.configs().topic(topic);
    let writers = writers(image, &keys);
    let mut config = TopicConfig::resolve(&owned(&keys), layers);
    config.remote_storage = crate::metadata::tiers::is_tiered(topic, &keys);
    if writers != Writers::Clients {
        // The source says what is deleted: the copy begins where its log begins.
        (config.retention_ms, config.retention_bytes) = (-1, -1);
    }
    if SYNCED_ALONG.contains(&topic) && !keys.contains_key(FLUSH) {
        let mut all = image.configs().of_kind(ResourceType::Topic);
        if all.any(|(_, keys)| is_synced(keys)) {
            config.flush_messages = 1;
        }
    }
    let batch_bytes_max = usize::try_from(config.max_message_bytes).unwrap_or(0);
    let rules = Rules {
        batch_bytes_max,
        timestamp_type: match config.timestamp_type {
            TimestampType::CreateTime => record::TimestampType::CreateTime,
            TimestampType::LogAppendTime => record::TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: config.timestamp_before_max_ms,
        timestamp_after_max_ms: config.timestamp_after_max_ms,
        compacted: config.cleanup.compact,
        compression: compression(&config),
        decompressed_bytes_max: Rules::decompressed_bytes_for(batch_bytes_max),
        record_bytes_max: usize::try_from(config.max_decompressed_message_bytes).unwrap_or(0),
    };
    let log = LogConfig::new(&config, layers);
    Arc::new(PartitionSettings {
        rules,
        log: Arc::new(if image.holds_deletion() { log.held() } else { log }),
        min_insync_replicas: match keys.contains_key(MIN_ISR) || layers.given(MIN_ISR).is_some() {
            true => usize::try_from(config.min_insync_replicas).ok(),
            false => image.unset_min_isr(),
        },
        lag_max: Duration::from_millis(server.replica.lag_time_max_ms.try_into().unwrap_or(0)),
        followers_serve: server.replica.selects_by_rack(),
        writers,
        unclean_leader_election: config.unclean_leader_election,
        throttled: ThrottledReplicas {
            leader: Throttled::of(&config.leader_throttled_replicas, server.node_id),
            follower: Throttled::of(&config.follower_throttled_replicas, server.node_id),
        },
    })
}

/// Who writes to a topic with these keys.
fn writers(image: &Image, keys: &Properties) -> Writers {
    if !keys.contains_key(ORIGIN) {
        return Writers::Clients;
    }
    let all = image.configs().keys_of(&ConfigResource::all_brokers());
    match Mirror::of(&all) {
        Some(mirror) if mirror.stage != Stage::Ending => Writers::Source,
        _ => Writers::Nobody,
    }
}

fn compression(config: &TopicConfig) -> Option<Compression> {
    Some(match config.compression {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => Compression::None,
        CompressionType::Gzip => Compression::Gzip(config.gzip_level),
        CompressionType::Snappy => Compression::Snappy,
        CompressionType::Lz4 => Compression::Lz4(config.lz4_level),
        CompressionType::Zstd => Compression::Zstd(config.zstd_level),
    })
}

/// The table of keys, over what this node was started with.
#[derive(Debug)]
pub(crate) struct Schema {
    pub(crate) settings: Arc<ServerConfig>,
}

impl ConfigSchema for Schema {
    fn is_list(&self, kind: ResourceType, key: &str) -> bool {
        let row = match kind {
            ResourceType::Topic => keys::topic_key(key),
            ResourceType::ClientMetrics => return client_metrics::is_list(key),
            _ => keys::server_key(key),
        };
        row.is_some_and(|k| k.kind == Kind::List)
    }

    fn default_value(&self, kind: ResourceType, key: &str) -> Option<String> {
        match kind {
            ResourceType::Topic => {
                let all = describe::describe_topic(&BTreeMap::new(), &self.settings.layers);
                all.into_iter().find(|e| e.name == key).and_then(|e| e.value)
            }
            // Their lists are empty unless set.
            ResourceType::ClientMetrics => None,
            _ => self.settings.layers.value(key).map(|v| v.text()),
        }
    }

    fn validate(
        &self,
        resource: &ConfigResource,
        new: &Properties,
        old: &Properties,
    ) -> Result<(), String> {
        match resource.kind {
            ResourceType::Topic => {
                // What an older Kafka has stored must not block other changes.
                let is_valid = |name: &str, text: &str| {
                    keys::topic_key(name).is_some_and(|key| Value::parse(key, text).is_ok())
                };
                let (old, mut checked) = (owned(old), owned(new));
                checked.retain(|name, text| is_valid(name, text) || old.get(name) != Some(text));
                crate::config::tier::check_disabling(&old, new)?;
                validate_topic_configs(&checked, &self.settings.layers).map_err(|e| e.to_string())
            }
            ResourceType::Broker => {
                let one = !resource.name.is_empty();
                // What was there before and stays is no change.
                let old = owned(old);
                let mut changed = owned(new);
                changed.retain(|k, v| old.get(k) != Some(v));
                dynamic::validate_broker_configs(&changed, one, &self.settings.layers)
            }
            ResourceType::Group => {
                let new = owned(new);
                group::validate(&new, &self.settings.layers)?;
                share_group::check_dead_letter_topic(&new)
            }
            // The controller does that itself.
            ResourceType::ClientMetrics => Ok(()),
        }
    }

    fn effective_topic(&self, topic: &Properties, cluster: &Properties) -> Vec<EffectiveConfig> {
        let layers = Layers { dynamic_default: owned(cluster), ..self.settings.layers.clone() };
        describe::describe_topic(&owned(topic), &layers)
            .into_iter()
            .map(|e| EffectiveConfig {
                name: e.name,
                value: e.value,
                source: e.source.code(),
                read_only: e.read_only,
                sensitive: e.sensitive,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::Sources,
        metadata::{Delta, Record},
    };

    #[test]
    fn coordinator_state_is_synced_while_any_topic_is() {
        let text = "process.roles=broker\nnode.id=1\ncontroller.listener.names=C\n\
             controller.quorum.voters=2@127.0.0.1:9093\n";
        let (server, _) = ServerConfig::load(&Sources { text, ..Sources::default() }).unwrap();
        for (value, is_durable) in [("1", true), ("100", false)] {
            let (mut delta, resource) = (Delta::new(&Image::default()), ConfigResource::topic("t"));
            let (key, value) = (FLUSH.to_owned(), Some(value.to_owned()));
            delta.replay(&Record::Config { resource, key, value }, 0).unwrap();
            let image = delta.apply();
            for topic in [TRANSACTIONS_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC] {
                let settings = partition_settings(&server.layers, &image, topic, &server);
                assert_eq!(settings.durable(), is_durable, "{topic}");
            }
        }
    }
}
