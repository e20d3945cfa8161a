//! What the leader of a tiered partition does next.

use std::sync::Arc;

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
    /// `None` if the topic is no longer tiered.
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
    /// What DeleteRecords has asked for.
    pub wanted_start: Offset,
    /// Records below it have waited for `vltava.remote.storage.max.age.ms`.
    pub overdue_below: Offset,
    /// `file.delete.delay.ms`.
    pub garbage_delay_ms: i64,
    /// `vltava.deletion.hold`: nothing leaves the bucket.
    pub is_held: bool,
    /// The wall clock.
    pub now_ms: i64,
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
    pub fn closes_active(&self) -> bool {
        let Some(config) = self.config.filter(|config| config.copies) else { return false };
        // Behind a backlog, more segments would not be uploaded any sooner.
        let [active] = &self.spans[..] else { return false };
        let is_due = self.overdue_below > self.from
            || self.is_older(active, config.local_ms)
            || config.local_bytes == 0;
        active.is_active && is_due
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

    /// The segment to upload now. All its transactions are decided.
    #[must_use]
    pub fn next_upload(&self) -> Option<Span> {
        self.due().first().copied().filter(|span| span.end <= self.stable)
    }

    fn expiry(&self, head: &Head) -> Option<Expiry> {
        let bytes = head.summary().bytes + self.pending_bytes();
        Some(Expiry::new(&self.config?, head.start, bytes, self.now_ms))
    }

    /// What retention takes, if the lists have to change for it or for DeleteRecords.
    #[must_use]
    pub fn remote_expiry(&self) -> Option<Expiry> {
        let head = self.head.as_ref()?;
        let (first, expiry) = (head.first?, self.expiry(head)?);
        (head.listed_start < head.start || { expiry }.takes(first)).then_some(expiry)
    }

    /// The next head, if it needs nothing from the bucket: so DeleteRecords works and the disk does
    /// not fill while that is down.
    #[must_use]
    pub fn next_start(&self) -> Option<Head> {
        let Some(head) = &self.head else {
            let is_needed = self.config.is_some();
            return is_needed
                .then(|| Head::empty(&self.topic, self.local_start.max(self.wanted_start), 1));
        };
        let emptied =
            |start: Offset| Head::empty(&head.folder, start.max(head.start), head.sequence + 1);
        let Some(mut expiry) = self.expiry(head) else {
            let is_due = !self.is_held && (head.has_segments() || !head.is_settled());
            return is_due.then(|| emptied(self.local_start));
        };
        if !head.is_settled() || self.is_elected {
            // An operator can give up what is not found.
            let gives_up = self.wanted_start > head.start && self.wanted_start >= self.local_start;
            return gives_up.then(|| emptied(self.wanted_start));
        }
        let mut start = self.wanted_start.max(head.start);
        if !head.has_segments() {
            // Another replica may have had more, or the topic was not tiered for a while.
            start = start.max(self.local_start);
        }
        if !head.has_segments() || expiry.takes(head.summary()) {
            let expired = self
                .spans
                .iter()
                .take_while(|span| span.end <= self.stable && expiry.takes(summary(span)));
            start = expired.last().map_or_else(|| head.end(), |span| span.end).max(start);
        }
        match start {
            _ if start == head.start => None,
            _ if start >= head.end() => Some(emptied(start)),
            _ => Some(Head {
                start,
                start_epoch: -1,
                sequence: head.sequence + 1,
                ..Head::clone(head)
            }),
        }
    }
}
