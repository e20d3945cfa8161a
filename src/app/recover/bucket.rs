//! Topics that were tiered after the surviving metadata. Without their config, the records that
//! have left the disks would be hidden, and look expired to a backup. The bucket shows them.
//! It also shows restore points that began later: without them in the metadata, no more would be
//! written, and retention would delete remote segments that they need.
//!
//! After a recovery the leaders adopt the uploads that their heads lack, unless the partition's newest
//! root shows that those are not its own: a cluster with another id has written it, or it is from
//! before a claim or a restore that the metadata has. Such metadata has all its earlier uploads.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{newest_roots, some, survey::Survey, writer_of};
use crate::{
    backup::Bucket,
    base::{PartitionId, Uuid},
    config::{
        ServerConfig,
        tier::{BACKUP_AGE, Location},
    },
    metadata::{
        ConfigResource, Image, Record,
        backup::{BackupRecord, Backups, first_state},
        configs::Properties,
        features::{RECORDS_VERSION, RECORDS_VERSION_POINTS},
        management::{DeletedTopic, ManagementRecord},
        record::Partition,
        tiers::{self, ENABLE, Head, TierRecord, is_tiered},
    },
    node::tier_driver::with_bucket,
    pb::backup::State,
    tier::{
        names,
        ownership::{Token, TokenState},
    },
};

/// What a broker has found in its bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Seen {
    /// The ids of topics that have a remote log, although the broker's metadata does not say so.
    tiered: BTreeSet<[u8; 16]>,
    /// Of the owner, if that has this cluster's id.
    lineage: Option<String>,
    /// The number of that owner's object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    generation: Option<u64>,
    /// That owner has written restore points. The history's id is a hash of the surveys, so the
    /// others must serialize as in 0.5.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_points: bool,
    /// The timeline of those points, which is 0 unless the cluster was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeline: Option<u64>,
    /// The newest roots that an owner other than `lineage` has written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    other_roots: Vec<Root>,
    /// Those of `tiered` that have only such roots.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    tiered_by_others: BTreeSet<[u8; 16]>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Root {
    topic_id: [u8; 16],
    partition: PartitionId,
    name: String,
    /// The cluster id of its writer, if that is another.
    foreign_id: Option<String>,
}

/// Why the bucket's records can differ from the local ones at the same offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fork {
    OtherOwner,
    OldDisks,
}

impl Fork {
    fn describe(self, partitions: usize) -> String {
        match self {
            Self::OtherOwner => format!(
                "found in the bucket: an owner that the metadata does not know, or an earlier one, \
                 may have uploaded to {partitions} tiered partition(s). Those uploads are adopted, \
                 and can replace local records. That is right if this cluster has made them, or \
                 was restored from them. Otherwise restore with --point from before the other \
                 cluster took the bucket"
            ),
            Self::OldDisks => format!(
                "this cluster may have run from old disks, or from a copy of its files. In \
                 {partitions} tiered partition(s), the bucket's records can replace those written \
                 since, not all of which are quarantined. To save them, start the cluster and \
                 consume them first. To give up the bucket's newer records instead, run `vltava \
                 bucket claim`"
            ),
        }
    }
}

impl Seen {
    /// Whether `image` has the last claim or restore.
    fn has_lineage_of(&self, image: &Image) -> bool {
        let lineage = image.tiers().owner().map(|token| Token::parse(token).lineage);
        lineage.is_some() && self.lineage.as_deref() == lineage
    }

    /// How the bucket's last owner differs from the cluster of `image`, if both have one id.
    fn fork_from(&self, image: &Image) -> Option<Fork> {
        let token = Token::parse(image.tiers().owner()?);
        let generation = self.generation?;
        // Without a start since, the metadata is merely stale, and the logs are the owner's.
        let has_started = image.brokers().iter().any(|broker| broker.epoch > token.covers);
        match token.state() {
            _ if !self.has_lineage_of(image) => Some(Fork::OtherOwner),
            TokenState::Behind | TokenState::Copy => Some(Fork::OldDisks),
            TokenState::Issued if has_started && generation > token.generation => {
                Some(Fork::OldDisks)
            }
            _ => None,
        }
    }
}

fn has_config(image: &Image, id: Uuid) -> bool {
    image.topics().by_id(id).is_some_and(|t| is_tiered(&t.name, &image.configs().topic(&t.name)))
}

pub(super) fn look(config: &ServerConfig, cluster_id: &str, image: &Image) -> Result<Seen, String> {
    if !config.roles.broker || !matches!(Location::read(&config.layers), Ok(Some(_))) {
        return Ok(Seen::default());
    }
    let failed =
        |e| format!("the bucket, so topics that were tiered lately are not recognized: {e}");
    with_bucket(config, async |tier| {
        let owners = tier.owners().await.map_err(failed)?;
        let owner = owners.last().filter(|owner| owner.cluster_id == cluster_id);
        let lineage = owner.map(|owner| Token::parse(&owner.token).lineage.to_owned());
        let lists = tier.store.list(names::LISTS, &|_| true).await.map_err(failed)?;
        let keys: BTreeMap<_, _> =
            lists.iter().filter_map(|name| names::key_of_list(name)).collect();
        let mut tiered = BTreeSet::new();
        for key in keys.into_iter().filter(|(id, _)| !has_config(image, *id)) {
            let root = tier.newest_root(key).await.map_err(failed)?;
            tiered.extend((!root.is_backup && !root.folder.is_empty()).then_some(key.0.0));
        }

        let newest = Bucket(tier).newest().await.map_err(failed)?;
        let has_points = lineage.is_some() && !newest.numbers.is_empty();
        let own = newest.point.filter(|point| {
            point.body.metadata.as_ref().is_some_and(|m| Some(&m.lineage) == lineage.as_ref())
        });
        let timeline = own.map(|point| point.body.timeline);

        let (mut other_roots, mut with_own_root) = (Vec::new(), BTreeSet::new());
        for ((Uuid(topic_id), partition), name) in newest_roots(&lists) {
            match writer_of(name, &owners).filter(|writer| Some(*writer) != owner) {
                Some(writer) => other_roots.push(Root {
                    topic_id,
                    partition,
                    name: name.to_owned(),
                    foreign_id: Some(writer.cluster_id.clone()).filter(|id| id != cluster_id),
                }),
                None => _ = with_own_root.insert(topic_id),
            }
        }
        let tiered_by_others = &tiered - &with_own_root;
        let generation = owner.map(|owner| owner.generation);
        Ok(Seen {
            tiered,
            lineage,
            generation,
            has_points,
            timeline,
            other_roots,
            tiered_by_others,
        })
    })
}

/// The configs that make a topic tiered; `None` if it is.
fn tiering(name: &str, configs: &Properties) -> Option<Vec<(String, String)>> {
    let mut changes = vec![(ENABLE, "true")];
    if configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
        changes.extend([("cleanup.policy", "delete"), ("retention.ms", "-1")]);
    }
    let changes = changes.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    (!is_tiered(name, configs)).then(|| changes.collect())
}

/// The name of the topic `id`, and the records that make it tiered.
fn tier_live(image: &Image, id: Uuid) -> Option<(&str, Vec<Record>)> {
    let name = &*image.topics().by_id(id)?.name;
    let changes = tiering(name, &image.configs().topic(name))?;

    let set = |(key, value)| Record::Config {
        resource: ConfigResource::topic(name),
        key,
        value: Some(value),
    };
    Some((name, changes.into_iter().map(set).collect()))
}

/// The same for a topic that can be undeleted.
fn tier_deleted(image: &Image, id: Uuid) -> Option<(&str, Vec<Record>)> {
    let kept = image.management().deleted().get(&id)?;
    let mut configs = Properties::clone(&kept.topic.configs);
    configs.extend(tiering(&kept.topic.name, &configs)?);
    let topic = DeletedTopic { configs: Arc::new(configs), ..DeletedTopic::clone(&kept.topic) };

    // That record replaces the partitions too.
    let mut records = vec![ManagementRecord::DeletedTopic(Arc::new(topic)).into()];
    records.extend((0..).zip(&kept.partitions).map(|(partition, state)| {
        let state = state.as_ref().clone();
        Record::from(ManagementRecord::DeletedPartition(Partition {
            topic_id: id,
            partition,
            state,
        }))
    }));
    Some((&kept.topic.name, records))
}

/// What `vltava backup enable` had committed.
fn resume_points(image: &Image, surveys: &[Survey]) -> [Record; 2] {
    let timeline = surveys.iter().find_map(|survey| survey.bucket.timeline).unwrap_or(0);
    let level = image.features().level(RECORDS_VERSION).max(RECORDS_VERSION_POINTS);
    [
        Record::FeatureLevel { name: RECORDS_VERSION.into(), level },
        BackupRecord::State(State { timeline, ..first_state(image.tiers()) }).into(),
    ]
}

/// The records that give the topics of `image` their remote logs and the cluster its bucket, and
/// lines for the report. The heads are left to [`unsettle`].
pub(super) fn recover(image: &Image, surveys: &[Survey]) -> (Vec<Record>, Vec<String>) {
    let (mut records, mut lines) = (Vec::new(), Vec::new());
    let own_tiered = |seen: &Seen| match seen.has_lineage_of(image) {
        true => &seen.tiered - &seen.tiered_by_others,
        false => seen.tiered.clone(),
    };
    let ids: BTreeSet<_> = surveys.iter().flat_map(|survey| own_tiered(&survey.bucket)).collect();
    for id in ids.into_iter().map(Uuid) {
        let heads = || image.tiers().of_topic(id);
        // A head of another kind shows that tiering was turned off.
        if heads().any(|(_, head)| !head.is_backup) {
            continue;
        }
        let Some((name, configured)) = tier_live(image, id).or_else(|| tier_deleted(image, id))
        else {
            continue;
        };

        records.extend(configured);
        records.extend(heads().map(|(key, head)| {
            let head = Head { is_backup: false, is_paused: false, ..Head::clone(head) };
            Record::Tier(TierRecord::Head(*key, Some(head.into())))
        }));
        lines.push(format!(
            "found in the bucket: topic {name} is tiered. Check its local retention"
        ));
    }
    if Backups::of(image.tiers()).state().is_none() && surveys.iter().any(|s| s.bucket.has_points) {
        records.extend(resume_points(image, surveys));
        lines.push(format!(
            "found in the bucket: restore points. New ones are written only while {BACKUP_AGE} is \
             set: check that, and `vltava backup status`"
        ));
    }
    let seen = || surveys.iter().find_map(|survey| survey.bucket.lineage.as_deref());
    let token = image.tiers().owner().map(|token| &**token).or_else(seen).map(Token::parse);
    records
        .extend(token.map(|t| Record::Tier(TierRecord::Owner(t.of_recovery().to_string().into()))));
    (records, lines)
}

/// What the leaders do with the bucket after a recovery.
#[derive(Debug)]
pub(super) struct Adoption {
    /// They make the leaders search it.
    pub(super) records: Vec<Record>,
    /// For the report: the uploads that are left alone.
    pub(super) ignored: Option<String>,
    /// Why the adopted uploads can differ from acknowledged records.
    pub(super) risk: Option<String>,
}

/// `source` is the surviving metadata.
pub(super) fn unsettle(source: &Image, recovered: &Image, surveys: &[Survey]) -> Adoption {
    let (mut kept, mut adopted) = (BTreeSet::new(), BTreeMap::new());
    for seen in surveys.iter().map(|survey| &survey.bucket) {
        let has_claim = seen.has_lineage_of(source);
        for root in &seen.other_roots {
            let key = (Uuid(root.topic_id), root.partition);
            match source.tiers().heads().get(&key).filter(|head| !head.is_backup) {
                Some(head) if head.root == root.name => {}
                Some(_) if has_claim || root.foreign_id.is_some() => _ = kept.insert(key),
                _ => _ = adopted.insert(key, root.foreign_id.as_deref()),
            }
        }
    }

    let mut records = tiers::unsettled(recovered, tiers::State::Recovered);
    let key_of = |record: &Record| match record {
        Record::Tier(TierRecord::Head(key, Some(head))) if !head.is_backup => Some(*key),
        _ => None,
    };
    records.retain(|record| key_of(record).is_none_or(|key| !kept.contains(&key)));
    let writer = |record| adopted.get(&key_of(record)?).copied();
    let writers: Vec<_> = records.iter().filter_map(writer).collect();

    let tiered = records.iter().filter_map(key_of).count();
    let fork = surveys.iter().find_map(|survey| survey.bucket.fork_from(source));
    let risk = match fork {
        Some(fork) if tiered > 0 => Some(fork.describe(tiered)),
        _ => (!writers.is_empty()).then(|| Fork::OtherOwner.describe(writers.len())),
    };
    let ids: BTreeSet<_> = writers.into_iter().flatten().collect();
    let risk = risk.map(|risk| match ids.is_empty() {
        true => risk,
        false => format!("{risk}. Uploads have another cluster id: {}", some(ids)),
    });
    let ignored = (!kept.is_empty()).then(|| {
        format!(
            "found in the bucket: another owner, or this cluster before a claim, has uploaded to \
             {} partition(s). Those uploads are not adopted",
            kept.len()
        )
    });
    Adoption { records, ignored, risk }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_resume_on_the_timeline_that_any_broker_has_found() {
        let image = Image::default();
        let survey = |timeline: Option<u64>| Survey {
            bucket: Seen { has_points: true, timeline, ..Seen::default() },
            ..Survey::default()
        };

        for (found, timeline) in [(Some(7), 7), (None, 0)] {
            let (records, _) = recover(&image, &[survey(None), survey(found)]);
            let state = State { timeline, ..first_state(image.tiers()) };
            let expected: Record = BackupRecord::State(state).into();
            assert!(records.contains(&expected), "{records:?}");
        }
    }
}
