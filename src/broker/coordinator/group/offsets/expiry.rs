//! Which offsets live on, and which expire (`OffsetExpirationCondition`, KIP-211). Synchronous.

use std::sync::Arc;

use super::commits::{Offsets, tombstone};
use crate::{
    base::Now,
    coordinator::group::{
        context::{AfterAppend, GroupContext},
        records::{OffsetAndMetadata, Record},
        settings::Settings,
        shard::Shard,
    },
};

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
        now: Now,
        settings: &Settings,
        records: &mut Vec<Record>,
    ) -> bool {
        let mut all = true;
        for ((topic, partition), value) in self.groups.get(group.id()).into_iter().flatten() {
            let from = group.retention_from(value).map(|at| at.max(empty_since.unwrap_or(at)));
            let over = !group.is_subscribed_to(topic)
                && from.is_some_and(|from| match value.expire_ms {
                    Some(at) => now.wall_ms >= at,
                    None => now.wall_ms.saturating_sub(from) >= settings.offsets_retention_ms,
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
        if self.consumers.image.holds_deletion() {
            return;
        }
        let mut records = Vec::new();
        for group in self.groups.values() {
            let from = records.len();
            let bare = self.offsets.expire(group, None, ctx.now, ctx.settings, &mut records);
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
            let bare = self.offsets.expire(&**group, empty_since, ctx.now, ctx.settings, records);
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
