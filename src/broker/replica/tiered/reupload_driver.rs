//! Replaces missing and corrupt remote segments from the leader's log.
//!
//! The producers are known only where a local segment ends, and an earlier leader's segments end
//! elsewhere. So an upload may reach into intact segments. Its entry is then cut short, and they stay
//! listed: restore points name them.

use std::ops::Range;

use super::{
    Backlog,
    plan::View,
    worker_driver::{Worker, text},
};
use crate::{
    base::Offset,
    metadata::tiers::{Head, Summary},
    pb::tier::{List, Segment},
    tier::{
        TierError,
        list::{Summarized as _, epochs_between, is_gap},
        rebuild_driver::{Found, key_of},
    },
};

/// An entry of a list whose records cannot be read.
pub(super) struct Defect {
    pub(super) index: usize,
    pub(super) offsets: Range<Offset>,
    pub(super) why: String,
}

/// The first offsets from `local_start` on that are unreadable without a break.
fn first_run(defects: &[Defect], local_start: Offset) -> Option<Range<Offset>> {
    let mut local = defects.iter().map(|d| &d.offsets).filter(|offsets| offsets.end > local_start);
    let first = local.next()?;
    let end = local.fold(first.end, |end, next| if next.start == end { next.end } else { end });
    Some(first.start.max(local_start)..end)
}

fn cut_at(segment: &Segment, end: Offset) -> Segment {
    let summary = Some(Summary { end, ..segment.sum() });
    Segment { summary, is_cut: !is_gap(segment), ..segment.clone() }
}

/// Puts `new`, which begins where `run` does, in the place of those offsets.
fn splice(list: &mut List, run: &Range<Offset>, new: Segment) {
    let segments = &mut list.segments;
    let is_followed = segments.last().is_some_and(|last| last.sum().end > run.end);
    let new = if is_followed && new.sum().end > run.end { cut_at(&new, run.end) } else { new };
    let end = new.sum().end;

    let first = segments.partition_point(|segment| segment.sum().end <= run.start);
    let after = segments.partition_point(|segment| segment.sum().end <= end);
    let covered = segments[..first].last().map_or(list.start, |previous| previous.sum().end);
    let earlier = segments.get(first).filter(|old| old.base.max(covered) < run.start);
    let earlier = earlier.map(|old| cut_at(old, run.start));

    if let Some(gap) = segments.get_mut(after).filter(|next| is_gap(next)) {
        gap.base = gap.base.max(end);
    }
    segments.splice(first..after, earlier.into_iter().chain([new]));
}

impl Worker<'_> {
    /// What the listing, readers and read-backs have found wrong with `own`, in order.
    pub(super) async fn defects(&self, own: &Found) -> Result<Vec<Defect>, String> {
        let mut bad = self.tier.bad_segments(self.key);
        bad.extend(self.bad_segment().await?.filter(|b| b.recheck_at.is_some()).map(|b| b.id));

        let mut defects = Vec::new();
        let mut covered = own.list.start;
        for (index, segment) in own.list.segments.iter().enumerate() {
            let offsets = segment.base.max(covered)..segment.sum().end;
            covered = offsets.end;
            let corrupt = || format!("{} is corrupt", own.inventory.prefix.object(segment, "*"));
            let why = self.tier.defect(&own.inventory, segment).map(text);
            let why = why.or_else(|| bad.contains(&segment.id).then(corrupt));
            defects.extend(why.map(|why| Defect { index, offsets, why }));
        }
        Ok(defects)
    }

    /// Uploads one local segment that `own` lacks. Returns the offsets, if there was one.
    pub(super) async fn reupload(
        &self,
        view: &View,
        head: &Head,
        own: &Found,
        backlog: &mut Backlog,
    ) -> Result<Option<Range<Offset>>, TierError> {
        if head.is_backup || view.config.is_none() || view.is_elected {
            return Ok(None);
        }
        let Some(run) = first_run(&self.defects(own).await?, view.local_start) else {
            return Ok(None);
        };
        self.check_owner().await?;

        let from = run.start;
        let part = self.with(move |p, now| p.tier_part(from, now)).await?.map_err(text)?;
        let span = part.and_then(|(span, now)| match !span.is_active && span.end <= now.stable {
            true => Some(span),
            false => now.up_to_cut(from, &span),
        });
        let span = span.ok_or("their local segment has records that are not committed yet")?;
        let facts = self.facts(view, from, span).await?;
        let local_epochs = epochs_between(&facts.epochs, from, Offset::MAX);

        let mut list = own.list.clone();
        list.epochs.retain(|epoch| epoch.start < from);
        let segment = self.send(view, (head, &list.epochs), (facts, span.bytes), backlog).await?;
        let id = key_of(&segment).1;
        splice(&mut list, &run, segment);

        // A list that was rebuilt around gaps lacks their epochs.
        let known = list.epochs.last().map_or(-1, |last| last.epoch);
        let end = list.segments.last().map_or(from, |last| last.sum().end);
        list.epochs.extend(local_epochs.into_iter().filter(|e| e.epoch > known && e.start < end));
        self.replace_list(view, head, own.inventory.sequence(), list).await?;
        backlog.attempts.remove(&id);

        let offsets = from..span.end.min(run.end);
        tracing::warn!(
            topic = %view.topic,
            partition = self.key.1,
            "Uploaded offsets {from} to {} again, whose remote segment was missing or corrupt",
            offsets.end - 1
        );
        Ok(Some(offsets))
    }
}
