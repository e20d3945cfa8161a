//! What the leader of a tiered partition does next.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    base::{LeaderEpoch, Mono, Offset},
    config::tier::TierConfig,
    log::Span,
    metadata::tiers::{Head, Summary},
    tier::list::Expiry,
};

/// A tiered partition on its leader, at one moment.
#[derive(Debug, Clone)]
pub struct View {
    /// The topic's name.
    pub topic: Arc<str>,
    /// As it is committed.
    pub head: Option<Arc<Head>>,
    /// `None` if the topic is no longer tiered. An old backup has no retention, and no uploads.
    pub config: Option<TierConfig>,
    /// Of this leader.
    pub leader_epoch: LeaderEpoch,
    /// It does not lead yet.
    pub is_elected: bool,
    /// Of the local log.
    pub local_start: Offset,
    /// Of the local log.
    pub log_end: Offset,
    /// The last stable offset.
    pub stable: Offset,
    /// The first offset that is not uploaded.
    pub from: Offset,
    /// The local segments from there on.
    pub spans: Vec<Span>,
    /// What DeleteRecords has requested.
    pub wanted_start: Offset,
    /// Records below it have waited for `vltava.remote.storage.max.age.ms`.
    pub overdue_below: Offset,
    /// `file.delete.delay.ms`.
    pub garbage_delay_ms: i64,
    /// The wall clock.
    pub now_ms: i64,
    /// `vltava.deletion.hold`: nothing leaves the bucket.
    pub is_held: bool,
    /// The head is that of an old backup, but the topic is tiered now.
    pub becomes_tiered: bool,
    /// Whether the topic is compacted.
    pub is_compacted: bool,
    /// Of this leader.
    pub high_watermark: Offset,
    /// Where an upload may end although no segment does.
    pub(in crate::replica) cut: Option<Cut>,
}

/// A log end of the past. Uploading up to it leaves the active segment open: rolling it for every
/// upload would give a slow partition thousands of files.
#[derive(Debug, Clone)]
pub(in crate::replica) struct Cut {
    pub(in crate::replica) end: Offset,
    /// The producers there, which only a replay could recover later.
    pub(in crate::replica) snapshot: Bytes,
}

/// The segments that are due for upload.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lag {
    /// Their bytes.
    pub bytes: u64,
    /// Their number.
    pub segments: u64,
    /// Where they begin, and since when.
    pub since: Option<(Offset, Mono)>,
}

impl Lag {
    /// Takes the state of `view`.
    pub fn update(&mut self, view: &View, now: Mono) {
        let due = view.due();
        let since = self.since.filter(|(from, _)| *from == view.from).unwrap_or((view.from, now));
        let bytes = due.iter().map(|span| span.bytes).sum();
        *self =
            Self { bytes, segments: due.len() as u64, since: (!due.is_empty()).then_some(since) };
    }
}

fn summary(span: &Span) -> Summary {
    Summary {
        bytes: span.bytes,
        segments: 1,
        newest_ms: span.newest_ms,
        ..Summary::empty(span.end)
    }
}

impl View {
    fn pending_bytes(&self) -> u64 {
        self.spans.iter().map(|span| span.bytes).sum()
    }

    fn is_older(&self, span: &Span, limit_ms: i64) -> bool {
        limit_ms >= 0 && self.now_ms.saturating_sub(span.newest_ms) >= limit_ms
    }

    /// Whether the active segment is to be closed, so that it can be uploaded.
    #[must_use]
    pub(crate) fn closes_active(&self) -> bool {
        let Some(config) = self.config.filter(|config| config.copies) else { return false };
        // Behind a backlog, more segments would not be uploaded any sooner.
        let [active] = &self.spans[..] else { return false };
        active.is_active && (self.is_older(active, config.local_ms) || config.local_bytes == 0)
    }

    /// The closed segments that are due for upload (KIP-1241). They wait for the last stable
    /// offset.
    #[must_use]
    pub fn due(&self) -> &[Span] {
        let Some(config) = self.config.filter(|config| config.copies) else { return &[] };
        let (mut behind, mut from) = (self.pending_bytes(), self.from);
        let has_no_lag =
            config.copy_lag_ms == 0 || (config.copy_lag_ms < 0 && config.copy_lag_bytes < 0);
        let is_due = |span: &&Span| {
            behind -= span.bytes;
            let is_overdue = std::mem::replace(&mut from, span.end) < self.overdue_below;
            let is_far = u64::try_from(config.copy_lag_bytes).is_ok_and(|lag| behind >= lag);
            !span.is_active
                && (has_no_lag || is_overdue || is_far || self.is_older(span, config.copy_lag_ms))
        };
        &self.spans[..self.spans.iter().take_while(is_due).count()]
    }

    fn expiry(&self, head: &Head) -> Option<Expiry> {
        let bytes = head.summary().bytes + self.pending_bytes();
        Some(Expiry::new(&self.config?, head.start, bytes, self.now_ms))
    }

    /// What retention takes, if the lists have to change for it or for DeleteRecords.
    #[must_use]
    pub(crate) fn remote_expiry(&self) -> Option<Expiry> {
        let head = self.head.as_ref()?;
        let (first, expiry) = (head.first?, self.expiry(head)?);
        (head.listed_start < head.start || { expiry }.takes(first)).then_some(expiry)
    }

    /// The part of `span`, which begins at `from`, that ends at the cut.
    pub(super) fn up_to_cut(&self, from: Offset, span: &Span) -> Option<Span> {
        let end = self.cut.as_ref()?.end;
        (from < end && end <= span.end.min(self.stable)).then_some(Span { end, ..*span })
    }

    /// The segment, or the part of one, to upload now. All its transactions are decided.
    pub(super) fn next_upload(&self) -> Option<Span> {
        let copies = self.config.is_some_and(|config| config.copies);
        let part = || {
            let first = self.spans.first().filter(|_| copies && self.overdue_below > self.from)?;
            self.up_to_cut(self.from, first)
        };
        self.due().first().copied().filter(|span| span.end <= self.stable).or_else(part)
    }

    /// A partition's first head. The bucket may have records below the local log, as of a topic
    /// that a recovery found only on disk, so this start releases nothing.
    fn first_head(&self) -> Head {
        let start = self.local_start.max(self.wanted_start);
        let is_decided = self.wanted_start >= self.local_start;
        Head { released_below: (!is_decided).then_some(0), ..Head::empty(&self.topic, start, 1) }
    }

    /// `head` with the log starting at `start`, and a decision having deleted what lies below
    /// `decided`.
    pub(super) fn starting_at(head: &Head, start: Offset, decided: Offset) -> Head {
        let next = match start >= head.end() {
            true => Head::empty(&head.folder, start, head.sequence + 1),
            false => Head { start, start_epoch: -1, ..head.again() },
        };
        head.followed_by(next, decided)
    }

    /// An old backup keeps its records, also those that the log deletes. It is marked as paused, so
    /// that after a rollback 0.6.0 does not continue it over what compaction has removed meanwhile.
    fn next_of_backup(&self, head: &Head) -> Option<Head> {
        if head.is_restoring {
            let is_done = !self.is_elected && self.high_watermark >= head.end();
            return is_done.then(|| Head {
                is_restoring: false,
                skips_defects: false,
                ..head.again()
            });
        }
        (!head.is_paused).then(|| Head { is_paused: true, ..head.again() })
    }

    /// The next head, if it needs nothing from the bucket: so DeleteRecords works and the disk does
    /// not fill while that is down.
    pub(super) fn next_start(&self) -> Option<Head> {
        let Some(head) = &self.head else {
            return self.config.is_some().then(|| self.first_head());
        };
        if head.is_backup {
            return self.next_of_backup(head);
        }
        let Some(mut expiry) = self.expiry(head).filter(|_| !head.is_discarded || self.is_held)
        else {
            let is_due = head.has_segments() || !head.is_settled() || head.is_discarded;
            let empty =
                Head::empty(&head.folder, self.local_start.max(head.start), head.sequence + 1);
            let emptied = head.followed_by(empty, head.end().max(self.local_start));
            return (is_due && !self.is_held).then_some(Head { is_discarded: false, ..emptied });
        };
        if !head.is_settled() || self.is_elected {
            // An operator can give up what is not found.
            let start = self.wanted_start;
            let empty = Head::empty(&head.folder, start, head.sequence + 1);
            let gives_up = start > head.start && start >= self.local_start;
            return gives_up.then(|| head.followed_by(empty, start));
        }
        let mut decided = if self.wanted_start > head.start { self.wanted_start } else { 0 };
        if !head.has_segments() || expiry.takes(head.summary()) {
            let expired = self
                .spans
                .iter()
                .take_while(|span| span.end <= self.stable && expiry.takes(summary(span)));
            let remote = if head.has_segments() { head.end() } else { 0 };
            decided = expired.last().map_or(remote, |span| span.end).max(decided);
        }
        // Another replica may have had more, or the topic was not tiered for a while.
        let local = if head.has_segments() { 0 } else { self.local_start };
        let start = decided.max(local).max(head.start);
        (start > head.start).then(|| Self::starting_at(head, start, decided))
    }
}
