//! Defaults that depend on the cluster: the replication factor and `min.insync.replicas`.
//!
//! No fixed value is safe. A factor of 3 fails on two brokers, and a minimum of 2 stops the writes
//! to a topic with two replicas in every restart. So the controller decides
//! (`controller/defaults`), and the metadata records that a value was a default.
//!
//! All of it is kept in configs and feature ranges, which 0.6.0 stores without reading them. A new
//! record would need a feature level, and that would rule out a rollback.

use super::{
    BrokerRegistration, ConfigResource, History, Image, Record, Topic, VersionRange, reverts,
};
use crate::config::{Layers, policy::default_min_isr};

/// The key, of topics and of brokers.
pub const MIN_ISR: &str = "min.insync.replicas";
/// The key of the default replication factor.
pub const FACTOR: &str = "default.replication.factor";
/// The keys of the internal topics' replication factors.
const INTERNAL_FACTORS: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
];
/// The internal topics that have a key for their minimum.
pub const INTERNAL_MIN_ISRS: [(&str, &str); 2] = [
    ("__transaction_state", "transaction.state.log.min.isr"),
    ("__share_group_state", "share.coordinator.state.topic.min.isr"),
];

/// The default replication factor where there are enough brokers.
pub const REPLICAS: usize = 3;
/// Marks a topic that got fewer than [`REPLICAS`] by default. It is a topic config, so it follows
/// the topic through an undelete or a restore. It is not in the table of keys, so no client can set
/// it, only one that names it sees it, and tools such as Terraform find no drift.
pub const GROWS: &str = "vltava.grows";

/// A node lists a feature with this prefix for each key above. Its range ends at the value in the
/// node's file, or at 0 without one. It is never finalized.
const FILE_PREFIX: &str = "vltava.file.";
/// Holds the [`MinIsrSource`], beside the [`History`].
const SOURCE: &str = "vltava.min.insync.replicas.source";

/// The minimum ISR of a partition with `factor` replicas. Its leader and the controller must agree:
/// a leader with a lower minimum would commit records that eligible leader replicas lack.
#[must_use]
pub fn min_isr(configured: Option<usize>, factor: usize) -> usize {
    configured.unwrap_or_else(|| default_min_isr(factor)).min(factor)
}

/// Whether the default of the broker key `key` depends on the cluster.
#[must_use]
pub fn is_derived(key: &str) -> bool {
    [MIN_ISR, FACTOR].contains(&key)
        || INTERNAL_FACTORS.contains(&key)
        || INTERNAL_MIN_ISRS.iter().any(|(_, own)| *own == key)
}

/// The value of `key`, unless that is a default.
#[must_use]
pub fn given(layers: &Layers, key: &str) -> Option<usize> {
    layers.given(key)?.0.trim().parse().ok()
}

/// The features by which a node with the static `layers` tells the controller of its file.
pub fn file_features(layers: &Layers) -> impl Iterator<Item = (String, VersionRange)> {
    let keys = [MIN_ISR, FACTOR].into_iter().chain(INTERNAL_MIN_ISRS.map(|(_, key)| key));
    keys.map(|key| {
        let max = given(layers, key).map_or(0, |value| value.try_into().unwrap_or(i16::MAX));
        (file_feature(key), VersionRange { min: 0, max })
    })
}

/// The name of the feature that carries the value of `key`.
#[must_use]
pub fn file_feature(key: &str) -> String {
    format!("{FILE_PREFIX}{key}")
}

/// Who has decided the cluster-wide [`MIN_ISR`]. Eligible leader replicas need one value, so it is
/// stored as a dynamic config, which would otherwise shadow every file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MinIsrSource {
    /// Nobody: it depends on the factor. The stored value is 1, for 0.6.0 and Apache Kafka.
    Default,
    /// The nodes' files, of which this is the highest value.
    Files(usize),
    /// An AlterConfigs request.
    Request,
}

impl MinIsrSource {
    /// `None` until a controller of this release has been active over brokers of this release.
    #[must_use]
    pub fn of(image: &Image) -> Option<Self> {
        let source = match image.configs().value(&History::resource(), SOURCE)? {
            "default" => Self::Default,
            text => text.parse().map_or(Self::Request, Self::Files),
        };
        // A controller of 0.6.0 changes the value without its source.
        let is_current = image.stored_min_isr().is_none_or(|stored| Some(stored) == source.value());
        Some(if is_current { source } else { Self::Request })
    }

    /// The value to store, unless a request has set it.
    #[must_use]
    pub const fn value(self) -> Option<usize> {
        match self {
            Self::Default => Some(1),
            Self::Files(value) => Some(value),
            Self::Request => None,
        }
    }

    /// The record that stores it.
    #[must_use]
    pub fn record(self) -> Record {
        let text = match self {
            Self::Default => "default".to_owned(),
            Self::Files(value) => value.to_string(),
            Self::Request => "request".to_owned(),
        };
        Record::Config { resource: History::resource(), key: SOURCE.to_owned(), value: Some(text) }
    }
}

impl Topic {
    /// The lowest replication factor of its partitions.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        self.partitions.iter().map(|p| reverts::replication_factor(p)).min().unwrap_or(1)
    }
}

impl Image {
    /// The replication factor of a new topic if nothing names one. Fenced brokers count, so that a
    /// topic created during a restart is as safe as any other.
    #[must_use]
    pub fn default_factor(&self) -> usize {
        let stays = |b: &BrokerRegistration| self.management().decommission(b.id).is_none();
        self.brokers().iter().filter(|b| b.takes_replicas() && stays(b)).count().clamp(1, REPLICAS)
    }

    /// The cluster-wide dynamic [`MIN_ISR`], whatever its source.
    #[must_use]
    pub fn stored_min_isr(&self) -> Option<usize> {
        self.configs().value(&ConfigResource::all_brokers(), MIN_ISR)?.trim().parse().ok()
    }

    /// The minimum where no topic config, dynamic config or file has one. `None` follows the
    /// factor, as in [`min_isr`]. Controllers of 0.6.0 and of Apache Kafka assume 1.
    #[must_use]
    pub fn unset_min_isr(&self) -> Option<usize> {
        MinIsrSource::of(self).is_none().then_some(1)
    }

    /// Puts the defaults of this cluster into `layers`, which has its dynamic configs.
    pub fn derive_defaults(&self, layers: &mut Layers) {
        if MinIsrSource::of(self) == Some(MinIsrSource::Default) {
            layers.dynamic_default.remove(MIN_ISR);
        }

        let factor = self.default_factor();
        layers.derived.extend(INTERNAL_FACTORS.map(|key| (key, factor)));
        layers.derived.extend(INTERNAL_MIN_ISRS.map(|(_, key)| (key, min_isr(None, factor))));
        layers.derived.extend([(FACTOR, factor), (MIN_ISR, min_isr(self.unset_min_isr(), factor))]);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{
        base::NodeId,
        metadata::{Position, loader::image_of, record::decode_batch},
    };

    #[test]
    fn the_sample_of_format_16_is_read() {
        let sample = include_bytes!("../../../tests/golden/format-16.metadata");
        let records = decode_batch(Bytes::from_static(sample)).unwrap();
        let image = image_of(Position::START, records).unwrap();

        assert_eq!(MinIsrSource::of(&image), Some(MinIsrSource::Files(2)));
        assert!(image.configs().topic("orders").contains_key(GROWS));
        let features = &image.brokers().get(NodeId(1)).unwrap().features;
        let values = [MIN_ISR, FACTOR].map(|key| features[file_feature(key).as_str()].max);
        assert_eq!(values, [2, 0]);
    }
}
