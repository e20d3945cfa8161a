//! Topics that were tiered after the surviving metadata. Without their config, the records that
//! have left the disks would be hidden, and a backup would take them for expired. The bucket tells.
//! It also shows restore points that began later: without them in the metadata, no more would be
//! written, and retention would delete remote segments that they need.
//!
//! After a recovery the leaders adopt the uploads that their heads lack. But metadata that has a
//! claim or a restore also has every earlier upload of its own. So if a partition's newest root is
//! from before that, it is another cluster's or was given up, and the head stays.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::survey::Survey;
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
        tiers::{self, ENABLE, Head, Key, TierRecord, is_tiered},
    },
    node::tier_driver::with_bucket,
    pb::backup::State,
    tier::{
        names::{self, WriterTag},
        owner_driver::Owner,
        ownership::Token,
    },
};

/// What a broker has found in its bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Seen {
    /// The ids of topics that have a remote log, although the broker's metadata does not say so.
    tiered: BTreeSet<[u8; 16]>,
    /// Of the owner, if that has this cluster's id.
    lineage: Option<String>,
    /// That owner has written restore points. The history's id is a hash of the surveys, so the
    /// others must serialize as in 0.5.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_points: bool,
    /// The timeline of those points, which is 0 unless the cluster was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeline: Option<u64>,
    /// The newest roots that are from before `lineage`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    earlier_roots: Vec<Root>,
    /// Those of `tiered` that have only such roots.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    tiered_earlier: BTreeSet<[u8; 16]>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Root {
    topic_id: [u8; 16],
    partition: PartitionId,
    name: String,
}

impl Seen {
    /// Whether `image` has the last claim or restore.
    fn has_lineage_of(&self, image: &Image) -> bool {
        let lineage = image.tiers().owner().map(|token| Token::parse(token).lineage);
        lineage.is_some() && self.lineage.as_deref() == lineage
    }
}

/// The name of each partition's newest root. `lists` are the paths below [`names::LISTS`].
fn newest_roots(lists: &[String]) -> BTreeMap<Key, &str> {
    let mut newest = BTreeMap::<Key, &str>::new();
    for path in lists {
        let name = path.rsplit('/').next().filter(|name| names::is_root(name));
        if let Some((key, name)) = names::key_of_list(path).zip(name) {
            newest.entry(key).and_modify(|root| *root = name.max(root)).or_insert(name);
        }
    }
    newest
}

/// Whether a lineage before that of the last of `owners` has written the list `name`.
fn is_earlier(name: &str, owners: &[Owner]) -> bool {
    let mut tags =
        owners.iter().map(|owner| WriterTag::of_lineage(Token::parse(&owner.token).lineage));
    let own = tags.next_back();
    WriterTag::of_list(name).is_some_and(|tag| Some(tag) != own && tags.any(|other| other == tag))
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

        let (earlier, later): (Vec<_>, Vec<_>) =
            newest_roots(&lists).into_iter().partition(|(_, name)| is_earlier(name, &owners));
        let ids =
            |roots: &[(Key, &str)]| roots.iter().map(|((id, _), _)| id.0).collect::<BTreeSet<_>>();
        let tiered_earlier = &(&tiered & &ids(&earlier)) - &ids(&later);
        let root = |((id, partition), name): (Key, &str)| Root {
            topic_id: id.0,
            partition,
            name: name.to_owned(),
        };
        let earlier_roots = earlier.into_iter().map(root).collect();
        Ok(Seen { tiered, lineage, has_points, timeline, earlier_roots, tiered_earlier })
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
        true => &seen.tiered - &seen.tiered_earlier,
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

/// The records that make the leaders in `recovered` search the bucket, and a line for the report.
/// `source` is the surviving metadata.
pub(super) fn unsettle(
    source: &Image,
    recovered: &Image,
    surveys: &[Survey],
) -> (Vec<Record>, Option<String>) {
    let seen = surveys.iter().map(|survey| &survey.bucket);
    let roots = seen.filter(|seen| seen.has_lineage_of(source)).flat_map(|s| &s.earlier_roots);
    let foreign = |root: &Root| {
        let key = (Uuid(root.topic_id), root.partition);
        let head = source.tiers().heads().get(&key)?;
        (!head.is_backup && head.root != root.name).then_some(key)
    };
    let kept: BTreeSet<Key> = roots.filter_map(foreign).collect();

    let mut records = tiers::unsettled(recovered, tiers::State::Recovered);
    records.retain(|r| !matches!(r, Record::Tier(TierRecord::Head(key, _)) if kept.contains(key)));
    let line = (!kept.is_empty()).then(|| {
        format!(
            "found in the bucket: {} partition(s) have uploads from before this cluster's last \
             claim or restore, which are not adopted",
            kept.len()
        )
    });
    (records, line)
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
