//! Lists of segments, and which of them retention takes.

use bytes::Bytes;
use prost::Message as _;

use super::names;
use crate::{
    base::{LeaderEpoch, Offset, Uuid},
    config::tier::TierConfig,
    metadata::tiers::{Summary, is_plain_name},
    pb::tier::{Epoch, Extent, List, Page, Segment},
};

/// Segments in a page, and at most in a root, which every upload writes again.
pub(super) const PAGE_SEGMENTS: usize = 256;

/// The summary of a segment or page.
pub trait Summarized {
    /// See the trait.
    fn sum(&self) -> Summary;
}

impl Summarized for Segment {
    fn sum(&self) -> Summary {
        self.summary.unwrap_or_default()
    }
}

impl Summarized for Page {
    fn sum(&self) -> Summary {
        self.summary.unwrap_or_default()
    }
}

/// Whether `segment` stands for offsets whose objects were not found.
#[must_use]
pub(crate) fn is_gap(segment: &Segment) -> bool {
    segment.sum().segments == 0 && segment.layout.is_none()
}

/// Whether an operator has given up the records of `segment`.
#[must_use]
pub fn is_skipped(segment: &Segment) -> bool {
    segment.layout == Some(Extent::default())
}

fn summaries(list: &List) -> impl Iterator<Item = Summary> + '_ {
    list.pages.iter().map(Page::sum).chain(list.segments.iter().map(Segment::sum))
}

/// All that `list` has; `None` if it is empty.
#[must_use]
pub fn total(list: &List) -> Option<Summary> {
    summaries(list).reduce(Summary::then)
}

/// Reads the list `name`.
///
/// # Errors
/// What is wrong with it.
pub fn decode(name: &str, content: &Bytes) -> Result<List, String> {
    if !names::is_intact(name, content) {
        return Err("its checksum is wrong".to_owned());
    }
    let list = List::decode(content.clone()).map_err(|e| e.to_string())?;
    let ends = || summaries(&list).map(|summary| summary.end);
    let is_valid = ends().is_sorted_by(|a, b| a < b)
        && ends().chain([list.start]).all(|at| (0..=Offset::MAX / 2).contains(&at))
        && list.pages.iter().all(|page| is_plain_name(&page.name))
        && list
            .segments
            .iter()
            .all(|s| s.id.parse::<Uuid>().is_ok() && (0..s.sum().end).contains(&s.base));
    if is_valid { Ok(list) } else { Err("its entries are invalid or out of order".to_owned()) }
}

/// The leader epoch of `offset`; -1 if it is unknown.
#[must_use]
pub(crate) fn epoch_at(epochs: &[Epoch], offset: Offset) -> LeaderEpoch {
    epochs.iter().rfind(|e| e.start <= offset).map_or(-1, |e| e.epoch)
}

/// The epochs of the offsets `from..end`. The first begins at `from`.
#[must_use]
pub fn epochs_between(epochs: &[Epoch], from: Offset, end: Offset) -> Vec<Epoch> {
    let first = epochs.iter().rposition(|e| e.start <= from).unwrap_or(0);
    let within = epochs.iter().skip(first).take_while(|e| e.start < end);
    within.map(|e| Epoch { start: e.start.max(from), ..*e }).collect()
}

/// Decides for one run of segments after the other whether it has expired.
#[derive(Debug, Clone, Copy)]
pub struct Expiry {
    start: Offset,
    /// Bytes above `retention.bytes`.
    excess: u64,
    /// What is older has expired.
    before_ms: i64,
}

impl Expiry {
    /// For a log that starts at `start` and has `bytes` in both tiers, each counted once.
    #[must_use]
    pub fn new(config: &TierConfig, start: Offset, bytes: u64, now_ms: i64) -> Self {
        let keep = u64::try_from(config.retention_bytes).unwrap_or(u64::MAX);
        let before_ms = match config.retention_ms {
            ..0 => i64::MIN,
            ms => now_ms.saturating_sub(ms),
        };
        Self { start, excess: bytes.saturating_sub(keep), before_ms }
    }

    /// Whether the oldest run that is left goes.
    pub(crate) fn takes(&mut self, run: Summary) -> bool {
        let is_excess = self.excess > 0 && run.bytes <= self.excess;
        let goes = run.end <= self.start || is_excess || run.newest_ms < self.before_ms;
        if goes {
            self.excess = self.excess.saturating_sub(run.bytes);
        }
        goes
    }
}
