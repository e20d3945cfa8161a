//! The configs in a cluster's metadata on their way from an older Kafka and back, and what is said of them.
//! Translation depends on the metadata alone, because every controller must arrive at the same result.

use std::collections::BTreeMap;

use super::{
    defaults,
    plan::{Findings, Weight, some},
};
use crate::{
    config::{
        ConfigSource, Layers, ServerConfig, keys,
        legacy::{self, Release, TIMESTAMP_BOUNDS, TIMESTAMP_DIFFERENCE},
        load,
        value::Value,
    },
    metadata::{ConfigResource, History, Image, Record, ResourceType},
};

/// The configs of one resource.
type Configs = BTreeMap<String, String>;

/// Topic configs by the release that introduced them.
const TOPIC_KEYS_SINCE: [(Release, &str); 8] = [
    ((3, 6), TIMESTAMP_BOUNDS[0]),
    ((3, 6), TIMESTAMP_BOUNDS[1]),
    ((3, 8), "compression.gzip.level"),
    ((3, 8), "compression.lz4.level"),
    ((3, 8), "compression.zstd.level"),
    ((4, 0), "internal.segment.bytes"),
    ((4, 4), "errors.deadletterqueue.group.enable"),
    ((4, 4), "max.decompressed.message.bytes"),
];
const KAFKA_4: Release = (4, 0);

/// Applies `change` to the configs of each resource. Returns the records of the image, and what `change`
/// said of which resources.
fn rewritten(
    image: &Image,
    change: impl Fn(ResourceType, &mut Configs) -> Vec<String>,
) -> (Vec<Record>, BTreeMap<String, Vec<String>>) {
    let (mut records, mut all, mut changes) =
        (Vec::new(), BTreeMap::<_, Configs>::new(), BTreeMap::<_, Vec<_>>::new());
    for record in image.to_records() {
        match record {
            Record::Config { resource, .. } if History::is_stored_in(&resource) => {}
            Record::Config { resource, key, value: Some(value) } => {
                _ = all.entry(resource).or_default().insert(key, value)
            }
            other => records.push(other),
        }
    }
    for (resource, mut configs) in all {
        for line in change(resource.kind, &mut configs) {
            let name = match (resource.kind, &*resource.name) {
                (ResourceType::Topic, name) => format!("topic {name}"),
                (_, "") => "all brokers".to_owned(),
                (_, id) => format!("broker {id}"),
            };
            changes.entry(line).or_default().push(name);
        }
        let record =
            |(key, value)| Record::Config { resource: resource.clone(), key, value: Some(value) };
        records.extend(configs.into_iter().map(record));
    }
    (records, changes)
}

fn from_kafka(kind: ResourceType, configs: &mut Configs) -> Vec<String> {
    match kind {
        ResourceType::Topic => legacy::translate_topic(configs, true),
        ResourceType::Broker => {
            let mut changes: Vec<_> =
                legacy::split_timestamp_difference(configs, "log.").into_iter().collect();
            for (name, value) in configs.iter_mut() {
                if let Some(min) = load::key_of(name).and_then(|key| legacy::raised(key, value)) {
                    changes
                        .push(format!("{name}={value} becomes {min}, the minimum since Kafka 4"));
                    *value = min;
                }
            }
            changes
        }
        ResourceType::Group | ResourceType::ClientMetrics => Vec::new(),
    }
}

fn to_kafka(kind: ResourceType, configs: &mut Configs, oldest: Release) -> Vec<String> {
    if kind == ResourceType::Topic && oldest >= KAFKA_4 {
        let (ours, mut theirs) =
            std::mem::take(configs).into_iter().partition(|(key, _)| key.starts_with("vltava."));
        let mut changes = legacy::translate_topic(&mut theirs, false);
        let validation = theirs.extract_if(.., |key, _| crate::config::registry::is_topic_key(key));
        changes.extend(validation.map(|(key, value)| {
            format!("{key}={value} is dropped: Apache Kafka has no schema validation")
        }));
        *configs = ours;
        configs.append(&mut theirs);
        return changes;
    }
    let prefix = if kind == ResourceType::Broker { "log." } else { "" };
    let [before, after] = TIMESTAMP_BOUNDS.map(|name| format!("{prefix}{name}"));
    let Some(value) = configs
        .get(&before)
        .filter(|value| oldest < (3, 6) && configs.get(&after) == Some(value))
        .cloned()
    else {
        return Vec::new();
    };
    configs.retain(|key, _| *key != before && *key != after);
    configs.insert(format!("{prefix}{TIMESTAMP_DIFFERENCE}"), value.clone());
    vec![format!(
        "{before} and {after} become {prefix}{TIMESTAMP_DIFFERENCE}={value}, which Kafka 4 ignores"
    )]
}

/// The records of Kafka's `image` as Vltava gets them.
pub(super) fn translated(image: &Image) -> impl Iterator<Item = Record> {
    rewritten(image, from_kafka).0.into_iter()
}

/// The records of our `image` for Kafka `oldest` or later.
pub(super) fn for_kafka(image: &Image, oldest: Release) -> impl Iterator<Item = Record> {
    rewritten(image, |kind, configs| to_kafka(kind, configs, oldest)).0.into_iter()
}

/// The layers of the node of `config` after a takeover.
pub(crate) fn layers(image: &Image, config: &ServerConfig) -> Layers {
    let of = |name: String| {
        let resource = ConfigResource { kind: ResourceType::Broker, name: name.into() };
        let mut configs = (*image.configs().keys_of(&resource)).clone();
        from_kafka(ResourceType::Broker, &mut configs);
        configs
    };
    Layers {
        dynamic_broker: of(config.node_id.to_string()),
        dynamic_default: of(String::new()),
        ..config.layers.clone()
    }
}

fn add_changes(changes: &BTreeMap<String, Vec<String>>, out: &mut Findings) {
    for (line, resources) in changes {
        out.add(Weight::Changes, format!("{line} ({})", resources.join(", ")));
    }
}

/// What becomes of the configs of a cluster that runs Kafka `release` or later.
pub(super) fn judge(image: &Image, config: &ServerConfig, release: Release, out: &mut Findings) {
    add_changes(&rewritten(image, from_kafka).1, out);
    let layers = layers(image, config);
    defaults::judge(config, &layers, out);
    if !config.roles.broker {
        return;
    }
    let mut dynamic = layers.dynamic_default.clone();
    dynamic.extend(layers.dynamic_broker.clone());
    for (name, text) in &dynamic {
        if load::is_custom_class(name, text.trim()) {
            let line = format!(
                "the dynamic broker config {name}={text} names a Java class, which Vltava cannot \
                 run: delete it with kafka-configs.sh"
            );
            out.add(Weight::Refuses, line);
            continue;
        }
        let key = load::key_of(name).filter(|key| key.unused.is_none());
        let Some(key) = key else {
            out.add(
                Weight::Changes,
                format!("the dynamic broker config {name} has no effect in Vltava"),
            );
            continue;
        };
        let counts =
            layers.given(name).is_some_and(|(_, source)| source != ConfigSource::StaticBroker);
        if !counts && Value::parse(key, text).ok() != layers.value(name) {
            let line = if key.is_sensitive() { name.clone() } else { format!("{name}={text}") };
            out.add(
                Weight::Refuses,
                format!(
                    "{line} is a dynamic broker config, which Vltava reads only from its file: set \
                 the same value there"
                ),
            );
        }
    }
    for ((major, minor), name, old) in
        legacy::DEFAULTS.iter().filter(|(since, ..)| release < *since)
    {
        let Some(new) = layers.value(name).filter(|_| layers.given(name).is_none()) else {
            continue;
        };
        let topics = keys::topic_keys().find(|key| key.broker_key == Some(name));
        let topics = topics.map(|key| format!(" (topic config {})", key.name)).unwrap_or_default();
        out.add(
            Weight::Changes,
            format!(
                "the default of {name}{topics} is {}; before Kafka {major}.{minor} it was {old}",
                new.text()
            ),
        );
    }
    if release < KAFKA_4 {
        out.add(
            Weight::Changes,
            format!(
                "as in Kafka 4, clients older than 2.1 are not supported, and the topic configs \
                 message.format.version, message.downconversion.enable and {TIMESTAMP_DIFFERENCE} \
                 do not exist"
            ),
        );
    }
}

/// What becomes of the configs in a rollback to Kafka `oldest` or later, and what some releases reject.
pub(super) fn judge_rollback(
    image: &Image,
    config: &ServerConfig,
    oldest: Release,
    out: &mut Findings,
) {
    defaults::judge_rollback(config, &layers(image, config), out);

    let (records, changes) = rewritten(image, |kind, configs| to_kafka(kind, configs, oldest));
    add_changes(&changes, out);
    let mut edits: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for record in records {
        let Record::Config { resource, key, value: Some(value) } = record else { continue };
        if resource.kind != ResourceType::Topic {
            continue;
        }
        let since = TOPIC_KEYS_SINCE.iter().find(|(since, name)| *name == key && oldest < *since);
        let edit = match (since, keys::topic_key(&key).and_then(|row| legacy::raised(row, &value)))
        {
            (Some(((major, minor), _)), _) => {
                format!("for Kafka before {major}.{minor}: delete {key}")
            }
            (None, Some(min)) => format!("for Kafka 4.0 and later: raise {key} to {min}"),
            (None, None) => continue,
        };
        edits.entry(edit).or_default().push(resource.name.to_string());
    }
    for (edit, topics) in edits {
        let topics = some("topic", &topics);
        out.add(
            Weight::Edit,
            format!(
                "{edit} of {topics}, with vltava configs before the rollback (afterwards: \
                 takeover run, and start Vltava)"
            ),
        );
    }
}
