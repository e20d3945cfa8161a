//! The earlier points that have group offsets which the chosen point has lost.
//!
//! A point has the offsets but not their log, so it records no fork for them, and only a comparison
//! of points shows a loss. An expiry, a deletion or a reset looks the same, so the result is a note
//! and stops no restore. A bucket can have thousands of large points, so only those at doubling
//! distances are compared. That can miss a group that existed only between two of them.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::id_of;
use crate::{
    backup::{Bucket, point::Point},
    base::Offset,
    net::bucket::StoreError,
    tier::Tier,
};

/// How many groups a note names.
const NAMED_MAX: usize = 5;

/// Whether it is a share group, and its name.
type GroupId = (bool, String);

/// The offsets of the chosen point.
struct Baseline<'a> {
    tier: &'a Tier,
    point: &'a Point,
    topics: BTreeSet<[u8; 16]>,
    /// By kind of group, group, topic id and partition.
    offsets: BTreeMap<(bool, &'a str, &'a [u8], i32), Offset>,
}

impl<'a> Baseline<'a> {
    fn new(tier: &'a Tier, point: &'a Point) -> Self {
        let topics = point.topics().iter().map(|topic| id_of(topic).0).collect();
        let mut offsets = BTreeMap::new();
        for group in &point.body.groups {
            for commit in &group.commits {
                let key = (group.is_share, &group.name[..], &commit.topic_id[..], commit.partition);
                offsets.insert(key, commit.offset);
            }
        }
        Self { tier, point, topics, offsets }
    }

    /// The groups that have more or higher offsets in the point `number`.
    async fn groups_ahead(&self, number: u64) -> Result<BTreeSet<GroupId>, StoreError> {
        let earlier = Bucket(self.tier).point(number).await?;
        let mut ahead = BTreeSet::new();
        // A restore between the two has set the offsets back on purpose.
        if earlier.body.timeline != self.point.body.timeline {
            return Ok(ahead);
        }

        for group in &earlier.body.groups {
            let is_ahead = group.commits.iter().any(|commit| {
                let key = (group.is_share, &group.name[..], &commit.topic_id[..], commit.partition);
                self.topics.contains(&commit.topic_id[..])
                    && self.offsets.get(&key).is_none_or(|offset| *offset < commit.offset)
            });
            ahead.extend(is_ahead.then(|| (group.is_share, group.name.clone())));
        }
        Ok(ahead)
    }

    /// Bisects for the last point in which all `groups` are ahead, as they are in `first`.
    async fn last_with(&self, groups: &BTreeSet<GroupId>, mut first: u64, mut end: u64) -> u64 {
        while first + 1 < end {
            let middle = first.midpoint(end);
            match self.groups_ahead(middle).await {
                Ok(ahead) if ahead.is_superset(groups) => first = middle,
                _ => end = middle,
            }
        }
        first
    }
}

fn describe(groups: &BTreeSet<GroupId>, number: u64) -> String {
    let mut names: Vec<_> = groups.iter().take(NAMED_MAX).map(|(_, name)| name.clone()).collect();
    let more = groups.len() - names.len();
    names.extend((more > 0).then(|| format!("and {more} more")));
    format!(
        "point {number} has offsets of the group(s) {} that are missing or lower here. Unless they \
         have expired, or were deleted or reset, they were lost: pass --point {number} for those",
        names.join(", ")
    )
}

/// The notes for a restore of the cluster from `point`. `oldest` is the first point that is kept.
pub(super) async fn find(tier: &Tier, point: &Point, oldest: u64) -> Vec<String> {
    let baseline = Baseline::new(tier, point);
    let mut notes = Vec::new();
    let mut named = BTreeSet::new();
    let mut unreadable = None;

    let oldest = oldest.max(1);
    let mut later = point.header.number;
    while later > oldest {
        let distance = (point.header.number - later).max(1);
        let number = later.saturating_sub(distance).max(oldest);
        match baseline.groups_ahead(number).await {
            Ok(mut groups) => {
                groups.retain(|group| !named.contains(group));
                if !groups.is_empty() {
                    let last = baseline.last_with(&groups, number, later).await;
                    notes.push(describe(&groups, last));
                    named.extend(groups);
                }
            }
            Err(why) => unreadable = unreadable.or(Some(why)),
        }
        later = number;
    }

    let unchecked = |why| format!("an earlier point was not checked for lost group offsets: {why}");
    notes.extend(unreadable.map(unchecked));
    notes
}
