//! Tiered storage: the controller orders the changes of each head, and so fences old leaders. It
//! also takes the parts of a backup from `vltava restore`.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    base::{
        ErrorCode, LeaderEpoch, NodeId,
        mutant::{Mutant, mutant},
    },
    config::{
        mirror::{ORIGIN, is_mirror_key},
        tier::{BACKUP_AGE, URL},
    },
    controller::{
        command::{ApiError, Outcome, SubmitBody},
        context::{CommandContext, uuid_of},
    },
    metadata::{
        ConfigResource, History, Record, ResourceType,
        backup::Backups,
        configs::Properties,
        defaults::MIN_ISR,
        features::{RECORDS_VERSION_KEPT_MARKERS, RECORDS_VERSION_TIERS, REMOTE_STORAGE},
        record::decode_batch,
        tiers::{ENABLE, Head, TierRecord, is_tiered},
    },
    pb::{controller as pb, tier},
};

/// More than the old cluster can have used after its last backup.
const EPOCH_GAP: LeaderEpoch = 100_000;
const PRODUCER_ID_GAP: i64 = 1_000_000_000;

pub(super) fn invalid(text: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text.to_string())
}

/// `error` with the name of the `topic` that it is about.
pub(super) fn of_topic(topic: &tier::Topic, error: &ApiError) -> ApiError {
    let why = error.message.as_deref().unwrap_or_default();
    ApiError::new(error.code, format!("Cannot restore topic {}: {why}", topic.name))
}

pub(super) fn outcome(done: Result<(), ApiError>) -> Outcome {
    match done {
        Ok(()) => Outcome::submit(0, None, SubmitBody::Results(pb::Results::default())),
        Err(error) => Outcome::refused(&error),
    }
}

impl CommandContext<'_> {
    fn write_tiered(&mut self, records: Vec<Record>) -> Result<(), ApiError> {
        // An older broker would take a backup for the remote log of a topic that is no longer
        // tiered, and delete it.
        let is_backup = |record: &Record| match record {
            Record::Tier(TierRecord::Head(_, Some(head))) => head.is_backup,
            _ => false,
        };
        match records.iter().any(is_backup) {
            true => self.write_gated(RECORDS_VERSION_KEPT_MARKERS, "Backups", records),
            false => self.write_gated(RECORDS_VERSION_TIERS, "Tiered topics", records),
        }
    }

    fn broker_without_bucket(&self) -> Option<NodeId> {
        let mut brokers = self.image().brokers().iter();
        brokers.find(|b| !b.features.contains_key(REMOTE_STORAGE)).map(|b| b.id)
    }

    /// The backup is turned on only if every broker has a bucket.
    pub(in crate::controller) fn check_backup(
        &self,
        new: &Properties,
        old: &Properties,
    ) -> Result<(), ApiError> {
        let is_on = |configs: &Properties| {
            configs.get(BACKUP_AGE).is_some_and(|ms| !ms.trim().starts_with('-'))
        };
        if is_on(new) && !is_on(old) { self.check_buckets() } else { Ok(()) }
    }

    pub(super) fn check_buckets(&self) -> Result<(), ApiError> {
        match self.broker_without_bucket() {
            Some(id) => Err(ApiError::new(
                ErrorCode::InvalidConfig,
                format!("{BACKUP_AGE} needs a bucket: set {URL} on broker {id}."),
            )),
            None => Ok(()),
        }
    }

    /// If a change of configs turns tiering off, the heads that say so. A leader may never see the
    /// configs themselves, if tiering is turned on again at once.
    pub(in crate::controller) fn discarded_heads(
        &self,
        resource: &ConfigResource,
        new: &Properties,
        old: &Properties,
    ) -> Vec<Record> {
        let is_turned_off =
            resource.kind == ResourceType::Topic && is_tiered("", old) && !is_tiered("", new);
        let id = self.image().topics().id_of(&resource.name).filter(|_| is_turned_off);
        let heads = id.into_iter().flat_map(|id| self.image().tiers().of_topic(id));
        let discarded = heads.filter(|(_, head)| !head.is_backup).map(|(key, head)| {
            let head = Head { is_discarded: true, ..head.again() };
            TierRecord::Head(*key, Some(Arc::new(head))).into()
        });
        discarded.collect()
    }

    pub(in crate::controller) fn change_bucket_owner(
        &mut self,
        c: pb::ChangeBucketOwner,
    ) -> Outcome {
        let done = self.broker_at(NodeId(c.broker_id), c.broker_epoch).map(drop);
        outcome(done.and_then(|()| {
            if self.image().tiers().owner().map_or("", |token| token) != c.previous {
                return Err(ApiError::bare(ErrorCode::InvalidUpdateVersion));
            }
            self.write_tiered(vec![TierRecord::Owner(c.token.into()).into()])
        }))
    }

    /// Tiering is turned on only if every broker has a bucket.
    pub(in crate::controller) fn check_tiering(
        &self,
        new: &Properties,
        old: &Properties,
    ) -> Result<(), ApiError> {
        let refuse = |text| Err(ApiError::new(ErrorCode::InvalidConfig, text));
        if !is_tiered("", new) || is_tiered("", old) {
            return Ok(());
        }
        if let Some(id) = self.broker_without_bucket() {
            return refuse(format!(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be \
                 configured with remote log storage. Set {URL} on broker {id}."
            ));
        }
        match new.contains_key(ORIGIN) {
            true => refuse(format!("A mirror topic cannot have {ENABLE}=true: promote it first.")),
            false => Ok(()),
        }
    }

    pub(in crate::controller) fn change_tier(&mut self, c: pb::ChangeTier) -> Outcome {
        outcome(self.try_change_tier(c))
    }

    fn try_change_tier(&mut self, c: pb::ChangeTier) -> Result<(), ApiError> {
        let broker = self.broker_at(NodeId(c.broker_id), c.broker_epoch)?.id;
        let record = TierRecord::from_pb(*c.change.unwrap_or_default()).map_err(invalid)?;
        let TierRecord::Head((id, number), new) = &record else { return Ok(()) };
        let image = self.image();
        let old = image.tiers().heads().get(&(*id, *number));
        match image.topics().by_id(*id) {
            Some(topic) => {
                let p = topic
                    .partition(*number)
                    .ok_or_else(|| ApiError::bare(ErrorCode::UnknownTopicOrPartition))?;
                let leads = (p.leader, p.leader_epoch) == (Some(broker), c.leader_epoch);
                if !leads && !mutant(Mutant::TierUnfenced) {
                    return Err(ApiError::bare(ErrorCode::FencedLeaderEpoch));
                }
                let end = old.map_or(-1, |old| old.end());
                let grows = new
                    .as_ref()
                    .is_some_and(|new| new.has_segments() && new.end() > end && !new.is_backup);
                if grows && !is_tiered(&topic.name, &image.configs().topic(&topic.name)) {
                    return Err(invalid("The topic is no longer tiered."));
                }
            }
            // Any broker may start the grace period of a topic that is gone for good, and delete
            // its objects.
            None if new.as_ref().is_none_or(|new| old.is_some() && new.gone_ms > 0)
                && !image.management().deleted().contains_key(id) => {}
            None => return Err(ApiError::bare(ErrorCode::UnknownTopicId)),
        }
        let follows = old.map_or(0, |old| old.sequence) == c.previous
            && new.as_ref().is_none_or(|new| new.sequence > c.previous);
        if !follows && !mutant(Mutant::TierUnfenced) {
            return Err(ApiError::bare(ErrorCode::InvalidUpdateVersion));
        }
        let mut records = vec![record.into()];
        if image.tiers().owner().is_none() {
            records.push(TierRecord::Owner(self.draw_topic_id().to_string().into()).into());
        }
        self.write_tiered(records)
    }

    pub(in crate::controller) fn restore(&mut self, part: &tier::Backup) -> Outcome {
        outcome(self.try_restore(part))
    }

    /// The record that keeps the producer ids of a cluster that had used those below `used` from
    /// being issued again.
    pub(super) fn skip_producer_ids(&self, used: i64) -> Result<Option<Record>, ApiError> {
        let next = used.checked_add(PRODUCER_ID_GAP).filter(|next| *next < i64::MAX / 2);
        let next = next.ok_or_else(|| invalid("The backup has no producer ids left."))?;
        let given_out = self.image().next_producer_id();
        // Brokers hold blocks of ids, and a second producer of an id would lose records as
        // duplicates. An earlier attempt, from an older backup, has skipped slightly fewer ids.
        if (1..next - PRODUCER_ID_GAP / 2).contains(&given_out) {
            return Err(invalid(
                "Producers have used this cluster already: restore into a newly formatted one.",
            ));
        }
        Ok((given_out < next).then_some(Record::ProducerIds {
            broker: NodeId(-1),
            epoch: -1,
            next,
        }))
    }

    /// Writes the ACLs, users, quotas and configs of `batch`.
    pub(super) fn restore_records(&mut self, batch: &Bytes) -> Result<(), ApiError> {
        if batch.is_empty() {
            return Ok(());
        }
        for record in decode_batch(batch.clone()).map_err(invalid)? {
            if self.is_restored(&record)? {
                self.write_tiered(vec![record])?;
            }
        }
        Ok(())
    }

    /// What is there already is skipped, so that a restore can be repeated.
    fn try_restore(&mut self, part: &tier::Backup) -> Result<(), ApiError> {
        if Backups::of(self.image().tiers()).is_incomplete() {
            return Err(invalid("A restore from a point is unfinished, or was aborted."));
        }
        let skipped = self.skip_producer_ids(part.next_producer_id)?;
        self.write_tiered(skipped.into_iter().collect())?;
        self.restore_records(&part.records)?;
        for topic in &part.topics {
            self.restore_topic(topic).map_err(|e| of_topic(topic, &e))?;
        }
        match part.owner.as_str() {
            "" => Ok(()),
            token => self.write_tiered(vec![TierRecord::Owner(token.into()).into()]),
        }
    }

    /// Whether `record` is to be written.
    fn is_restored(&self, record: &Record) -> Result<bool, ApiError> {
        let acls = self.image().acls();
        match record {
            Record::Acl { id, acl } => Ok(acls.get(*id).is_none() && !acls.contains(acl)),
            Record::ScramCredential { .. } | Record::ClientQuota { .. } => Ok(true),
            // 0.6.0 backed up its automatic value, which must not shadow this cluster's files.
            Record::Config { key, value: Some(value), .. } if key == MIN_ISR && value == "1" => {
                Ok(false)
            }
            Record::Config { resource, key, value: Some(_) }
                if resource.kind != ResourceType::Topic
                    && !History::is_stored_in(resource)
                    && !is_mirror_key(key) =>
            {
                Ok(true)
            }
            other => Err(invalid(format!("A backup cannot have this {} record.", other.kind()))),
        }
    }

    fn restore_topic(&mut self, t: &tier::Topic) -> Result<(), ApiError> {
        let id = uuid_of(&t.id);
        if self.image().topics().by_id(id).is_some() {
            // A repeated restore may give up what the first could not copy.
            let skips = t.heads.iter().any(|h| h.head.as_ref().is_some_and(|h| h.skips_defects));
            let waiting =
                self.image().tiers().of_topic(id).filter(|(_, h)| skips && h.is_restoring);
            let records = waiting.map(|(key, head)| {
                let head = Head { skips_defects: true, ..head.again() };
                TierRecord::Head(*key, Some(Arc::new(head))).into()
            });
            return self.write_tiered(records.collect());
        }
        let records = self.restored_topic(t)?;
        self.write_tiered(records)
    }

    /// Fails unless `t` can be created. Returns its partition count, leader epoch and configs.
    pub(super) fn check_restorable(
        &self,
        t: &tier::Topic,
    ) -> Result<(usize, LeaderEpoch, Properties), ApiError> {
        let id = uuid_of(&t.id);
        let is_taken = self.image().tiers().of_topic(id).next().is_some()
            || self.image().topics().by_id(id).is_some()
            || self.image().management().deleted().contains_key(&id);
        let count =
            usize::try_from(t.partitions).ok().filter(|n| *n > 0 && !id.is_zero() && !is_taken);
        let count =
            count.ok_or_else(|| invalid("it is or was here, or has no id or partitions."))?;
        let epoch = t.leader_epoch.checked_add(EPOCH_GAP).filter(|e| (0..i32::MAX / 2).contains(e));
        let leader_epoch = epoch.ok_or_else(|| invalid("it has no leader epochs left."))?;
        self.check_name(&t.name, &Default::default())?;
        self.check_partition_limit(&t.name, count, 0)?;
        let configs: Properties =
            t.configs.iter().map(|c| (c.key.clone(), c.value.clone())).collect();
        self.check_tiering(&configs, &Properties::new())?;
        Ok((count, leader_epoch, configs))
    }

    /// The records that create `t`.
    pub(super) fn restored_topic(&mut self, t: &tier::Topic) -> Result<Vec<Record>, ApiError> {
        let id = uuid_of(&t.id);
        let (count, leader_epoch, configs) = self.check_restorable(t)?;
        let placed = self.place(count, usize::try_from(t.replication_factor).unwrap_or(0))?;
        let mut records = vec![Record::Topic { name: t.name.as_str().into(), id }];
        records.extend(configs.into_iter().map(|(key, value)| Record::Config {
            resource: ConfigResource::topic(t.name.as_str()),
            key,
            value: Some(value),
        }));
        for mut record in self.partition_records(id, 0, &placed, None) {
            if let Record::Partition(p) = &mut record {
                p.state.leader_epoch = leader_epoch;
            }
            records.push(record);
        }
        // With the topic, so that no leader takes records at offset 0.
        for head in &t.heads {
            match TierRecord::from_pb(head.clone()).map_err(invalid)? {
                TierRecord::Head((_, number), Some(head))
                    if (0..t.partitions).contains(&number) =>
                {
                    records.push(TierRecord::Head((id, number), Some(Arc::clone(&head))).into());
                }
                _ => return Err(invalid("it has a remote log without a partition.")),
            }
        }
        Ok(records)
    }
}
