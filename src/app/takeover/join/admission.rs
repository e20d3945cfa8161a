//! Whether a broker of ours can serve beside Apache Kafka's. Uses `metadata`.

use crate::{
    metadata::{
        configs::ResourceType,
        features::{
            METADATA_VERSION, METADATA_VERSION_DIRECTORIES, METADATA_VERSION_MAX, metadata_version,
            supported,
        },
    },
    takeover::{kafka::log::KafkaMetadata, plan::some},
};

/// Why this broker cannot join the cluster that has the metadata `found`, and what to do.
pub(super) fn rejection(found: &KafkaMetadata) -> Option<String> {
    let image = &found.image;
    let version = image.features().level(METADATA_VERSION);
    let name = |level| metadata_version(level).map_or("?", |v| v.name);
    if version > METADATA_VERSION_MAX {
        return Some(format!(
            "{METADATA_VERSION} is {version}, and this release supports up to \
             {METADATA_VERSION_MAX} ({}): use a newer Vltava, or stop the cluster and take it \
             over as a whole (vltava takeover plan)",
            name(METADATA_VERSION_MAX)
        ));
    }
    if version < METADATA_VERSION_DIRECTORIES {
        return Some(format!(
            "{METADATA_VERSION} is {version}, but joining requires {METADATA_VERSION_DIRECTORIES} \
             ({}) or later: raise it with kafka-features.sh upgrade",
            name(METADATA_VERSION_DIRECTORIES)
        ));
    }
    for (feature, level) in image.features().iter().filter(|(n, _)| &***n != METADATA_VERSION) {
        let served = supported().find(|(n, _)| *n == &**feature).map_or(0, |(_, range)| range.max);
        if level > served {
            return Some(format!(
                "{feature} is {level}, but this release supports {served}: lower it with \
                 kafka-features.sh downgrade --feature {feature}={served}"
            ));
        }
    }
    if !matches!(found.zk_migration, 0 | 3) {
        return Some("the migration from ZooKeeper is not finished: finish it first".to_owned());
    }
    let tiered = image.configs().of_kind(ResourceType::Topic).filter(|(_, keys)| {
        keys.get("remote.storage.enable").is_some_and(|v| v.eq_ignore_ascii_case("true"))
    });
    let tiered: Vec<_> = tiered.map(|(name, _)| name.to_owned()).collect();
    (!tiered.is_empty()).then(|| {
        format!(
            "tiered storage is not supported under Apache Kafka's controllers, and {} has records \
             in remote storage: take the whole cluster over at once, with `vltava takeover run`",
            some("topic", &tiered)
        )
    })
}
