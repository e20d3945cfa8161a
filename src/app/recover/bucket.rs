//! Topics that were tiered after the surviving metadata. Without their config, the records that
//! have left the disks would be hidden, and a backup would take them for expired. The bucket tells.
//! It also shows restore points that began later: without them in the metadata, no more would be
//! written, and retention would delete remote segments that they need.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::survey::Survey;
use crate::{
    backup::Bucket,
    base::Uuid,
    config::{
        ServerConfig,
        tier::{BACKUP_AGE, Location},
    },
    metadata::{
        ConfigResource, Image, Record,
        backup::{BackupRecord, Backups, first_state},
        features::{RECORDS_VERSION, RECORDS_VERSION_POINTS},
        tiers::{ENABLE, Head, TierRecord, is_tiered},
    },
    node::tier_driver::with_bucket,
    pb::backup::State,
    tier::{names, ownership::Token},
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
        let owner = tier.owners().await.map_err(failed)?.pop();
        let owner = owner.filter(|owner| owner.cluster_id == cluster_id);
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
        Ok(Seen { tiered, lineage, has_points, timeline: own.map(|point| point.body.timeline) })
    })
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
/// lines for the report. The heads are left to `tiers::unsettled`.
pub(super) fn recover(image: &Image, surveys: &[Survey]) -> (Vec<Record>, Vec<String>) {
    let (mut records, mut lines) = (Vec::new(), Vec::new());
    let ids: BTreeSet<_> = surveys.iter().flat_map(|survey| &survey.bucket.tiered).collect();
    for topic in ids.into_iter().filter_map(|id| image.topics().by_id(Uuid(*id))) {
        let heads = || image.tiers().of_topic(topic.id);
        // A head of another kind shows that tiering was turned off.
        if has_config(image, topic.id) || heads().any(|(_, head)| !head.is_backup) {
            continue;
        }
        let resource = ConfigResource::topic(&*topic.name);
        let set = |key: &str, value: &str| Record::Config {
            resource: resource.clone(),
            key: key.to_owned(),
            value: Some(value.to_owned()),
        };
        records.push(set(ENABLE, "true"));
        let policy = image.configs().value(&resource, "cleanup.policy");
        if policy.is_some_and(|policy| policy.contains("compact")) {
            records.extend([set("cleanup.policy", "delete"), set("retention.ms", "-1")]);
        }
        records.extend(heads().map(|(key, head)| {
            let head = Head { is_backup: false, is_paused: false, ..Head::clone(head) };
            Record::Tier(TierRecord::Head(*key, Some(head.into())))
        }));
        lines.push(format!(
            "found in the bucket: topic {} is tiered. Check its local retention",
            topic.name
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
