//! The metadata and group offsets in the bucket, which a restore needs besides the segments.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::{Tier, names::METADATA, ownership::Token};
use crate::{
    base::{NodeId, PartitionId, Uuid},
    config::{
        Layers,
        describe::describe_topic,
        keys,
        mirror::{ORIGIN, is_mirror_key},
        tier::{DECRYPTION_KEYS, ENCRYPTION_KEY, decryption_keys, is_never_tiered},
    },
    metadata::{
        History, Image, PartitionRegistration, Record, ResourceType,
        configs::Properties,
        defaults::{MIN_ISR, MinIsrSource},
        record::encode_batch,
    },
    net::bucket::StoreError,
    pb::tier::{Backup, BrokerDefaults, Commit, Config, Coverage, Offsets, PartitionHead, Topic},
    record::batch::crc32c,
    security::sealed,
};

const OFFSETS: &str = "vltava/offsets";
const SHARE_OFFSETS: &str = "vltava/share-offsets";
const COVERAGE: &str = "vltava/coverage";
const DEFAULTS: &str = "vltava/defaults";
/// Backups of the metadata that are kept, in case that the newest is corrupt.
const KEPT: usize = 3;
/// The first byte of an object.
const PLAIN: u8 = 0;
const SEALED: u8 = 1;
const RETENTION_KEYS: [&str; 8] = [
    "cleanup.policy",
    "delete.retention.ms",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

fn topic_of(
    image: &Image,
    (id, name): (Uuid, &str),
    configs: &Properties,
    partitions: Vec<&PartitionRegistration>,
) -> Topic {
    let configs = configs.iter().filter(|(key, _)| *key != ORIGIN);
    let heads = image.tiers().of_topic(id);
    let factor = partitions.iter().map(|p| p.replicas.len() - p.adding().len()).max();
    Topic {
        name: name.to_owned(),
        id: Bytes::copy_from_slice(&id.0),
        partitions: partitions.len() as i32,
        replication_factor: factor.unwrap_or(1) as i32,
        leader_epoch: partitions.iter().map(|p| p.leader_epoch).max().unwrap_or(0),
        configs: configs
            .map(|(key, value)| Config { key: key.clone(), value: value.clone() })
            .collect(),
        heads: heads.map(|(key, head)| PartitionHead::of(*key, Some((**head).clone()))).collect(),
    }
}

/// What topics inherit from a broker with `layers`, for the keys that delete records.
#[must_use]
pub fn inherited_retention(layers: &Layers) -> Vec<Config> {
    let defaults = describe_topic(&BTreeMap::new(), layers).into_iter();
    let retention = defaults.filter(|entry| RETENTION_KEYS.contains(&&*entry.name));
    retention.filter_map(|e| Some(Config { key: e.name, value: e.value? })).collect()
}

/// What a restore needs of `image`. Configs of single brokers and delegation tokens are of no use
/// in another cluster.
#[must_use]
pub fn backup_of(image: &Image, layers: &Layers, cluster_id: &str, with_secrets: bool) -> Backup {
    let is_min_isr_automatic = MinIsrSource::of(image).and_then(MinIsrSource::value).is_some();
    let is_kept = |record: &Record| match record {
        Record::Acl { .. } | Record::ClientQuota { .. } => true,
        Record::ScramCredential { .. } => with_secrets,
        Record::Config { resource, key, .. } => match resource.kind {
            _ if History::is_stored_in(resource) || is_mirror_key(key) => false,
            ResourceType::Topic => false,
            // The files of the restored cluster decide then.
            ResourceType::Broker if key == MIN_ISR && is_min_isr_automatic => false,
            ResourceType::Broker => {
                resource.name.is_empty()
                    && keys::server_key(key).is_some_and(|key| !key.is_sensitive())
            }
            ResourceType::Group | ResourceType::ClientMetrics => true,
        },
        _ => false,
    };
    let topics = image.topics().iter().filter(|topic| !is_never_tiered(&topic.name)).map(|topic| {
        let partitions = topic.partitions.iter().map(|p| &**p).collect();
        topic_of(image, (topic.id, &topic.name), &image.configs().topic(&topic.name), partitions)
    });
    let deleted = image.management().deleted().values().map(|kept| {
        let partitions = kept.partitions.iter().map(|p| &**p).collect();
        topic_of(image, (kept.topic.id, &kept.topic.name), &kept.topic.configs, partitions)
    });
    Backup {
        retention: inherited_retention(layers),
        brokers: image.brokers().iter().map(|broker| broker.id.0).collect(),
        cluster_id: cluster_id.to_owned(),
        next_producer_id: image.next_producer_id(),
        topics: topics.collect(),
        deleted: deleted.collect(),
        records: encode_batch(&image.to_records().filter(is_kept).collect::<Vec<_>>()),
        omitted_credentials: if with_secrets { 0 } else { image.scram().iter().count() as u32 },
        denies_by_default: !layers.get::<String>("authorizer.class.name").is_empty()
            && !layers.get::<bool>("allow.everyone.if.no.acl.found"),
        ..Backup::default()
    }
}

/// `backup` with what shows a keeper whether its own metadata is older.
#[must_use]
pub fn stamped(backup: Backup, image: &Image) -> Backup {
    let lineage = image.tiers().owner().map_or("", |token| Token::parse(token).lineage);
    Backup {
        lineage: lineage.to_owned(),
        metadata_offset: image.position.offset,
        incarnations: image.brokers().iter().map(|b| b.incarnation.0.to_vec().into()).collect(),
        ..backup
    }
}

/// Why a sealed object cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// It is encrypted and this node has no key, or the reverse.
    #[error(transparent)]
    Key(StoreError),
    /// No key of this node decrypts it. The cipher cannot distinguish that from a changed object.
    #[error(transparent)]
    WrongKey(StoreError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl ReadError {
    pub(crate) fn into_store_error(self) -> StoreError {
        let (Self::Key(error) | Self::WrongKey(error) | Self::Store(error)) = self;
        error
    }
}

impl Tier {
    /// Lets this tier also read what the decryption keys of `layers` have encrypted.
    pub fn set_decryption_keys(&self, layers: &Layers) {
        let keys = decryption_keys(layers);
        if !keys.is_empty() {
            _ = self.decryption_keys.set(keys);
        }
    }

    /// Identifies the encryption key during a rotation, which lasts while there are other keys.
    pub(crate) fn rotation_key_id(&self) -> Option<u32> {
        self.decryption_keys.get()?;
        let key = self.settings.encryption_key.as_ref().map_or("", |key| key.expose());
        let [a, b, c, d, ..] = sealed::sha256(key.as_bytes());
        Some(u32::from_be_bytes([a, b, c, d]))
    }

    fn decrypt(&self, name: &str, content: &[u8]) -> Result<Vec<u8>, ReadError> {
        let others = self.decryption_keys.get().into_iter().flatten();
        let mut keys = self.settings.encryption_key.iter().chain(others);
        keys.find_map(|key| sealed::open(key, name, content)).ok_or_else(|| {
            let why = format!(
                "{ENCRYPTION_KEY} does not decrypt it: add the key that it was written with to \
                 {DECRYPTION_KEYS}. If that key is configured, the object has changed"
            );
            ReadError::WrongKey(StoreError::Failed(self.store.url(name), why))
        })
    }

    /// The content of the object `name`, with a checksum or encrypted.
    pub(crate) fn seal(&self, name: &str, message: &impl Message) -> Result<Vec<u8>, StoreError> {
        let plain = message.encode_to_vec();
        Ok(match &self.settings.encryption_key {
            None => [&[PLAIN][..], &crc32c(&plain).to_be_bytes(), &plain].concat(),
            Some(key) => {
                let sealed = sealed::seal(key, name, &plain, &*self.entropy);
                [vec![SEALED], sealed.ok_or_else(|| self.corrupt(name, "it is too long"))?].concat()
            }
        })
    }

    pub(super) async fn put_sealed(
        &self,
        name: &str,
        message: &impl Message,
    ) -> Result<(), StoreError> {
        self.store.put(name, self.seal(name, message)?.into()).await
    }

    async fn get_sealed<M: Message + Default>(&self, name: &str) -> Result<M, ReadError> {
        self.unseal(name, &self.store.get(name, None).await?)
    }

    pub(crate) fn unseal<M: Message + Default>(
        &self,
        name: &str,
        content: &[u8],
    ) -> Result<M, ReadError> {
        let unusable = |why: String| ReadError::Key(StoreError::Failed(self.store.url(name), why));
        let plain = match (content.split_first(), &self.settings.encryption_key) {
            (Some((&SEALED, _)), None) if self.decryption_keys.get().is_none() => {
                return Err(unusable(format!("it is encrypted: set {ENCRYPTION_KEY}")));
            }
            (Some((&SEALED, sealed)), _) => self.decrypt(name, sealed)?,
            // Whoever can write to the bucket could otherwise add users and ACLs.
            (Some((&PLAIN, _)), Some(_)) => {
                return Err(unusable(format!(
                    "it is not encrypted: if the old cluster had no {ENCRYPTION_KEY}, use a file \
                     without it"
                )));
            }
            (Some((&PLAIN, [a, b, c, d, plain @ ..])), None)
                if crc32c(plain) == u32::from_be_bytes([*a, *b, *c, *d]) =>
            {
                plain.to_vec()
            }
            _ => return Err(self.corrupt(name, "its checksum is wrong").into()),
        };
        Ok(M::decode(Bytes::from(plain)).map_err(|e| self.corrupt(name, e))?)
    }

    /// Uploads the metadata, and deletes old backups of it.
    ///
    /// # Errors
    /// A request failed.
    pub async fn put_backup(&self, backup: &Backup) -> Result<(), StoreError> {
        let all = self.store.list(METADATA, &|_| true).await?;
        // Not by the time, which may go back.
        let number = all.iter().filter_map(|name| name.parse::<u64>().ok()).max().unwrap_or(0);
        self.put_sealed(&format!("{METADATA}/{:020}", number.saturating_add(1)), backup).await?;
        if self.has_moved.load(std::sync::atomic::Ordering::Relaxed) {
            return Ok(());
        }
        self.store
            .delete(
                all.iter().rev().skip(KEPT - 1).map(|name| format!("{METADATA}/{name}")).collect(),
            )
            .await
    }

    /// The newest intact backup of the metadata, and what is wrong with the newer ones.
    ///
    /// # Errors
    /// A request failed, or the key does not fit.
    pub async fn newest_backup(&self) -> Result<(Option<Backup>, Vec<StoreError>), StoreError> {
        self.read_newest_backup().await.map_err(ReadError::into_store_error)
    }

    /// As [`Tier::newest_backup`], for callers that act on a key that does not fit.
    pub(super) async fn read_newest_backup(
        &self,
    ) -> Result<(Option<Backup>, Vec<StoreError>), ReadError> {
        let mut problems = Vec::new();
        for name in
            self.store.list(METADATA, &|name| name.parse::<u64>().is_ok()).await?.iter().rev()
        {
            match self.get_sealed(&format!("{METADATA}/{name}")).await {
                Ok(backup) => return Ok((Some(backup), problems)),
                Err(
                    e @ (ReadError::Key(_)
                    | ReadError::Store(StoreError::Archived(..) | StoreError::Failed(..))),
                ) => {
                    return Err(e);
                }
                Err(ReadError::Store(e) | ReadError::WrongKey(e)) => problems.push(e),
            }
        }
        Ok((None, problems))
    }

    /// The objects that restore points make needless.
    pub(crate) async fn superseded_objects(&self) -> Result<Vec<String>, StoreError> {
        let mut all = Vec::new();
        for prefix in [METADATA, OFFSETS, SHARE_OFFSETS, COVERAGE, DEFAULTS] {
            let names = self.store.list(prefix, &|_| true).await?;
            all.extend(names.iter().map(|name| format!("{prefix}/{name}")));
        }
        Ok(all)
    }

    /// Uploads the offsets in one partition of `__consumer_offsets`.
    ///
    /// # Errors
    /// A request failed.
    pub async fn put_offsets(
        &self,
        shard: PartitionId,
        offsets: &Offsets,
    ) -> Result<(), StoreError> {
        self.put_sealed(&format!("{OFFSETS}/{shard}"), offsets).await
    }

    /// Uploads the start offsets in one partition of `__share_group_state`.
    ///
    /// # Errors
    /// A request failed.
    pub async fn put_share_offsets(
        &self,
        shard: PartitionId,
        offsets: &Offsets,
    ) -> Result<(), StoreError> {
        self.put_sealed(&format!("{SHARE_OFFSETS}/{shard}"), offsets).await
    }

    /// The objects of `prefix` with their numbers, and those that cannot be used.
    async fn all_numbered<M: Message + Default>(
        &self,
        prefix: &str,
    ) -> Result<(Vec<(i32, M)>, Vec<StoreError>), StoreError> {
        let (mut all, mut problems) = (Vec::new(), Vec::new());
        for name in self.store.list(prefix, &|_| true).await? {
            let Ok(number) = name.parse() else { continue };
            match self
                .get_sealed(&format!("{prefix}/{name}"))
                .await
                .map_err(ReadError::into_store_error)
            {
                Ok(message) => all.push((number, message)),
                Err(e) => problems.push(e),
            }
        }
        Ok((all, problems))
    }

    /// The shards in `prefix`, the oldest first.
    async fn shards(&self, prefix: &str) -> Result<(Vec<Offsets>, Vec<StoreError>), StoreError> {
        let (mut all, problems) = self.all_numbered::<Offsets>(prefix).await?;
        all.sort_by_key(|(_, shard)| shard.taken_ms);
        // A restore may change the number of shards. The old ones count until all new ones exist.
        let count = all.last().map_or(0, |(_, newest)| newest.shards);
        let current = all.iter().filter(|(_, shard)| shard.shards == count).count();
        if count > 0 && usize::try_from(count) == Ok(current) {
            all.retain(|(number, _)| *number < count);
        }
        Ok((all.into_iter().map(|(_, shard)| shard).collect(), problems))
    }

    /// The newest offsets of each group, and the objects that cannot be used.
    ///
    /// # Errors
    /// The objects cannot be listed.
    pub async fn all_offsets(
        &self,
    ) -> Result<(BTreeMap<String, Vec<Commit>>, Vec<StoreError>), StoreError> {
        let ((shards, problems), mut groups) = (self.shards(OFFSETS).await?, BTreeMap::new());
        for shard in &shards {
            let each = shard.commits.chunk_by(|a, b| a.group == b.group);
            groups.extend(each.map(|commits| (commits[0].group.clone(), commits.to_vec())));
        }
        Ok((groups, problems))
    }

    /// The start offsets of share groups, the newest last, and the objects that cannot be used.
    ///
    /// # Errors
    /// The objects cannot be listed.
    pub async fn all_share_offsets(&self) -> Result<(Vec<Commit>, Vec<StoreError>), StoreError> {
        let (shards, problems) = self.shards(SHARE_OFFSETS).await?;
        Ok((shards.into_iter().flat_map(|shard| shard.commits).collect(), problems))
    }

    /// Uploads how complete the remote logs are that `broker` leads.
    ///
    /// # Errors
    /// A request failed.
    pub async fn put_coverage(&self, broker: NodeId, all: &Coverage) -> Result<(), StoreError> {
        self.put_sealed(&format!("{COVERAGE}/{broker}"), all).await
    }

    /// Uploads what topics inherit from `broker`.
    ///
    /// # Errors
    /// A request failed.
    pub async fn put_defaults(
        &self,
        broker: NodeId,
        retention: Vec<Config>,
    ) -> Result<(), StoreError> {
        self.put_sealed(&format!("{DEFAULTS}/{broker}"), &BrokerDefaults { retention }).await
    }

    /// The defaults that brokers have uploaded, by broker id, and the objects that cannot be read.
    ///
    /// # Errors
    /// The objects cannot be listed.
    pub async fn all_defaults(
        &self,
    ) -> Result<(Vec<(i32, BrokerDefaults)>, Vec<StoreError>), StoreError> {
        self.all_numbered(DEFAULTS).await
    }

    /// The coverage that all brokers have uploaded. A bad object only makes a restore more cautious.
    ///
    /// # Errors
    /// The objects cannot be listed.
    pub async fn all_coverage(&self) -> Result<Vec<Coverage>, StoreError> {
        Ok(self.all_numbered(COVERAGE).await?.0.into_iter().map(|(_, all)| all).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_has_the_defaults_that_delay_compaction() {
        let inherited = inherited_retention(&Layers::default());
        for key in ["min.compaction.lag.ms", "max.compaction.lag.ms", "delete.retention.ms"] {
            assert!(inherited.iter().any(|config| config.key == key), "{key}");
        }
    }
}
