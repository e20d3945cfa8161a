//! Which offsets live on, and which expire (`OffsetExpirationCondition`, KIP-211). Synchronous.
//!
//! A group that comes back without its offset skips unread records, or reads others twice. So unless
//! `offsets.retention.minutes` is set, an offset outlasts that time until its partition's log starts
//! above it. A sweep lists the partitions in question, `server/idle_offsets` queries their leaders,
//! and a later sweep decides. Log start offsets only grow, so an old response keeps an offset
//! longer, and so does none.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    commits::{Offsets, tombstone},
    deleted::{is_kept, is_of_another_topic},
};
use crate::{
    base::{Offset, PartitionId},
    coordinator::group::{
        context::{AfterAppend, GroupContext},
        records::{OffsetAndMetadata, Record},
        shard::Shard,
    },
    metadata::Image,
};

/// Bounds the offsets of abandoned groups on topics whose start never moves, such as compacted ones.
const IDLE_MS_MAX: i64 = 365 * 86_400_000;

/// A topic and a partition.
pub type Name = (Arc<str>, PartitionId);

/// Where the logs start on which idle groups have offsets.
#[derive(Debug, Default)]
pub(crate) struct LogStarts {
    /// The partitions that the last sweep needed to know about.
    pub(crate) wanted: BTreeSet<Name>,
    /// What their leaders have last reported.
    pub(crate) known: BTreeMap<Name, Offset>,
}

impl LogStarts {
    /// Whether a consumer may still be able to continue at `offset`.
    fn may_hold(&mut self, name: &Name, offset: &OffsetAndMetadata, image: &Image) -> bool {
        let (topic, partition) = name;
        if is_kept(topic) {
            // An undelete brings its records back, and a purge removes the offset.
            return true;
        }
        let exists = image.topics().by_name(topic).and_then(|t| t.partition(*partition)).is_some();
        if !exists || is_of_another_topic(topic, offset, image) {
            return false;
        }

        self.wanted.insert(name.clone());
        self.known.get(name).is_none_or(|start| offset.offset >= *start)
    }
}

/// A group as its offsets see it.
pub(crate) trait Owner {
    fn id(&self) -> &Arc<str>;

    /// Whether members read `topic`: its offsets neither expire nor are deleted.
    fn is_subscribed_to(&self, topic: &str) -> bool;

    /// From when the retention of `offset` counts, by the wall clock in milliseconds; `None` while
    /// it may not expire (KIP-211).
    fn retention_from(&self, offset: &OffsetAndMetadata) -> Option<i64>;
}

impl Offsets {
    /// Adds tombstones of what has expired in `group`; returns whether nothing else is left.
    /// Retention does not start before `empty_since`.
    pub(crate) fn expire(
        &self,
        group: &dyn Owner,
        empty_since: Option<i64>,
        image: &Image,
        starts: &mut LogStarts,
        ctx: &GroupContext<'_>,
        records: &mut Vec<Record>,
    ) -> bool {
        let (now, settings) = (ctx.now, ctx.settings);
        let mut all = true;
        for (name @ (topic, partition), value) in self.groups.get(group.id()).into_iter().flatten()
        {
            let from = group.retention_from(value).map(|at| at.max(empty_since.unwrap_or(at)));
            let over = !group.is_subscribed_to(topic)
                && from.is_some_and(|from| match value.expire_ms {
                    Some(at) => now.wall_ms >= at,
                    None => {
                        let idle_ms = now.wall_ms.saturating_sub(from);
                        let may_stay = settings.keeps_usable_offsets && idle_ms < IDLE_MS_MAX;
                        idle_ms >= settings.offsets_retention_ms
                            && !(may_stay && starts.may_hold(name, value, image))
                    }
                });
            if over {
                records.push(tombstone(group.id(), topic, *partition));
            }
            all &= over;
        }
        all
    }
}

impl Shard {
    /// Removes offsets that have expired and groups with nothing left.
    pub(crate) fn sweep(&mut self, ctx: &mut GroupContext<'_>) {
        let interval_ms = ctx.settings.retention_check_interval_ms;
        self.sweep_at = ctx.now.mono.after_ms(interval_ms);
        self.prune_unsent();
        self.log_starts.wanted.clear();
        if self.consumers.image.holds_deletion() {
            return;
        }
        let mut records = Vec::new();
        for group in self.groups.values() {
            let from = records.len();
            let (image, starts) = (&self.consumers.image, &mut self.log_starts);
            let bare = self.offsets.expire(group, None, image, starts, ctx, &mut records);
            let bare = self.txns.spare(&group.id, &mut records, from) && bare;
            // A client that was given a member id will join with it.
            if bare && group.is_empty() && group.pending_joins.is_empty() {
                records.push(Record::Group { group: group.id.clone(), value: None });
            }
        }
        self.sweep_consumers(ctx, &mut records);
        if !records.is_empty() {
            ctx.append(records, AfterAppend::Nothing);
        }
    }

    /// Adds tombstones of what has expired in consumer groups, and of groups with nothing left.
    fn sweep_consumers(&mut self, ctx: &GroupContext<'_>, records: &mut Vec<Record>) {
        for group in self.consumers.groups.values() {
            let from = records.len();
            let empty_since = self.changed_ms.get(&group.id).copied().filter(|_| group.is_empty());
            let (image, starts) = (&self.consumers.image, &mut self.log_starts);
            let bare = self.offsets.expire(&**group, empty_since, image, starts, ctx, records);
            let bare = self.txns.spare(&group.id, records, from) && bare;
            if bare && group.is_empty() {
                records.extend(group.tombstones(None));
            }
        }
        self.sweep_streams(ctx, records);
        let (shares, streams) = (&self.shares, &self.streams);
        self.changed_ms.retain(|id, _| self.consumers.has(id) || streams.has(id));
        self.consumers.forget_unknown(|id| shares.has(id) || streams.has(id));
    }
}
