//! What a leader does with a partition's chain: continue or replace it, and which of its links to
//! merge or rewrite. No function here reads anything; `upload_driver` carries the results out.

use std::ops::Range;

use crate::{
    base::{LeaderEpoch, Mutant, Offset, mutant},
    pb::backup::{Author, Chain, Link, Partition, Tip},
    record::batch::BatchHeader,
    replica::partition::backup::{End, Start},
};

/// A compacted chain may be larger than twice its log by so much.
const OBSOLETE_BYTES_MAX: u64 = 256 << 10;
/// It may have so many packed pieces, and one more for each MiB: a restore reads each.
const PACKED_MAX: u64 = 128;

/// The sizes of pieces and pages.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// A smaller piece shares a pack.
    pub small_bytes: u64,
    /// A piece or pack ends once it has so many bytes.
    pub piece_bytes: u64,
    /// So many small pieces of one level become one of the next.
    pub fan_in: usize,
    /// The pieces in a page.
    pub page_links: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { small_bytes: 4 << 20, piece_bytes: 12 << 20, fan_in: 16, page_links: 128 }
    }
}

/// A leader's log as of a round's cut.
#[derive(Debug, Clone)]
pub(super) struct Noted {
    pub(super) author: Author,
    pub(super) start: Start,
    pub(super) end: End,
}

impl Noted {
    /// Where a chain must end to be in the cut.
    pub(super) fn target(&self) -> Offset {
        self.end.high_watermark.max(self.start.floor())
    }

    /// Whether acknowledged records are above the target, which group offsets may count on.
    pub(super) fn lacks_acked(&self) -> bool {
        self.end.high_watermark < self.end.acked_end && !mutant(Mutant::CutIgnoresAcks)
    }
}

/// What the log has where a chain ends.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Found {
    pub(super) batch: Option<Tip>,
    pub(super) epoch: Option<LeaderEpoch>,
    /// Of the batch, if it covers the place where the chain's last batch begins.
    pub(super) shape: Option<Shape>,
}

/// What a batch's header says about who wrote it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// As it was produced.
    Whole,
    /// Compaction has rewritten it.
    Compacted,
    /// It stands for lost records.
    Placeholder,
}

impl Shape {
    pub(super) fn of(header: &BatchHeader) -> Self {
        let has_all_records =
            i64::from(header.records_count) == i64::from(header.last_offset_delta) + 1;

        // A batch that compaction has emptied keeps its time.
        if header.records_count == 0 && header.max_timestamp < 0 {
            Self::Placeholder
        } else if has_all_records && header.delete_horizon_ms().is_none() {
            Self::Whole
        } else {
            Self::Compacted
        }
    }
}

/// How a chain stands to a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    Continues,
    /// It is of this log, which no longer has what would have to follow it.
    Outdated,
    /// It has records that this log has lost.
    Forked,
}

pub(super) const fn is_page(link: &Link) -> bool {
    link.paged_bytes > 0
}

/// The bytes of its records.
pub(super) fn bytes(chain: &Chain) -> u64 {
    let of = |link: &Link| if is_page(link) { link.paged_bytes } else { link.length };
    chain.links.iter().map(of).fold(0, u64::saturating_add)
}

/// An empty chain that begins where the log does.
pub(super) fn begin(log: &Noted, clock_ms: i64) -> Chain {
    let floor = log.start.floor();
    Chain {
        from: floor,
        end: floor,
        author: Some(log.author),
        began_ms: clock_ms,
        is_compacted: log.end.is_compacted,
        cleaned: log.end.cleaned,
        max_timestamp: -1,
        ..Chain::default()
    }
}

/// The batch that [`fit`] needs, if any.
pub(super) fn tip_to_find(chain: &Chain, log: &Noted) -> Option<Tip> {
    let is_within = (log.start.floor() + 1..=log.end.log_end).contains(&chain.end);
    chain.tip.filter(|_| is_within && chain.author != Some(log.author))
}

/// Epochs are not enough: a cluster that starts from old disks uses the same ones again.
pub(super) fn fit(chain: &Chain, log: &Noted, found: Found) -> Fit {
    let is_compacted = chain.is_compacted || log.end.is_compacted;
    if log.end.log_end < chain.end {
        return Fit::Forked;
    }

    let other_tip = tip_to_find(chain, log).filter(|tip| found.batch != Some(*tip));
    if let Some(tip) = other_tip.filter(|_| !mutant(Mutant::ChainIgnoresFork)) {
        let is_cleaned = is_compacted && found.epoch.is_none_or(|epoch| epoch <= tip.epoch);
        let is_same_batch = match found.shape {
            None | Some(Shape::Compacted) => true,
            // The chain may have the batch from a replica that was compacted further.
            Some(Shape::Whole) => chain.cleaned > tip.base,
            Some(Shape::Placeholder) => false,
        };
        return if is_cleaned && is_same_batch { Fit::Outdated } else { Fit::Forked };
    }

    let is_overtaken = log.end.cleaned > chain.end.max(chain.cleaned).max(log.start.floor());
    match chain.from > log.start.floor() || is_overtaken {
        true => Fit::Outdated,
        false => Fit::Continues,
    }
}

/// Whether an unfinished replacement may go on. Another replica may be compacted further than the
/// one that it began with, and lack the tombstone of a key that it has.
pub(super) fn may_resume(next: &Chain, log: &Noted, found: Found, erase_before_ms: i64) -> bool {
    let is_compacted = next.is_compacted || log.end.is_compacted;
    let is_void = next.author != Some(log.author) || next.began_ms < erase_before_ms;
    fit(next, log, found) == Fit::Continues && !(is_compacted && is_void)
}

/// Takes a chain that continues `log` over, and drops its links below the log's start.
pub(super) fn adopt(chain: &mut Chain, log: &Noted, clock_ms: i64) {
    let floor = log.start.floor();
    if chain.end <= floor {
        *chain = begin(log, clock_ms);
        return;
    }
    chain.author = Some(log.author);
    // The policy may have been changed and changed back while no points were written.
    chain.is_compacted |= log.end.is_compacted || log.end.cleaned > chain.cleaned.max(floor);
    chain.links.retain(|link| link.end > floor);
    chain.from = chain.links.first().map_or(floor, |first| first.from.min(floor)).max(chain.from);
}

/// Gives `entry` the start of `log`, whose chain it has.
pub(super) fn set_start(entry: &mut Partition, log: &Noted) {
    entry.start = log.start.offset;
    entry.head = log.start.head.as_deref().cloned();
}

/// Makes the replacement the chain, if a restore would get no less from it. A part of a compacted
/// log is no state that the log ever had.
pub(super) fn promote(entry: &mut Partition, log: &Noted) {
    let old_end = entry.chain.as_ref().filter(|old| !old.links.is_empty()).map(|old| old.end);
    let is_ready = |next: &mut Chain| {
        next.end >= log.target() || (!next.is_compacted && Some(next.end) >= old_end)
    };
    if let Some(next) = entry.next.take_if(is_ready) {
        entry.chain = Some(next);
        entry.is_stale = false;
        set_start(entry, log);
    }
}

/// The offset below which any replica of the partition may be compacted. A point must first say
/// that the chain is compacted: an interrupted compaction leaves no other trace for an erasure.
pub(super) fn cleanable_below(entry: &Partition) -> Offset {
    let chain = entry.chain.as_ref().filter(|_| entry.next.is_none() && !entry.is_stale);
    let chain = chain.filter(|chain| chain.is_compacted);
    chain.map_or(0, |chain| chain.tip.map_or(chain.end, |tip| tip.base))
}

/// Whether the chain may hold records that the log has deleted, and was written too long ago.
pub(super) fn has_overdue(chain: &Chain, floor: Offset, erase_before_ms: i64) -> bool {
    let is_overdue =
        |link: &Link| link.written_ms < erase_before_ms && (link.is_packed || link.from < floor);
    has_overdue_values(chain, erase_before_ms) || chain.links.iter().any(is_overdue)
}

/// Whether only a replacement of the whole chain can erase what is overdue.
fn has_overdue_values(chain: &Chain, erase_before_ms: i64) -> bool {
    let is_stuck = |link: &Link| link.is_final && link.written_ms < erase_before_ms;
    (chain.is_compacted && !chain.links.is_empty() && chain.began_ms < erase_before_ms)
        || chain.links.iter().any(is_stuck)
}

/// One step that makes a chain shorter or smaller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Maintenance {
    /// Upload the whole log again.
    Replace,
    /// The first link is a page with expired pieces: put its pieces in its place.
    Unfold,
    /// The first piece has deleted records: upload the rest of it again.
    Trim,
    /// Upload these pieces again as one.
    Merge { links: Range<usize>, level: u32, may_pack: bool },
    /// List these pieces in a page.
    Fold(Range<usize>),
    /// Write this page again, or the points would need its key for as long as its records.
    Reencrypt(usize),
}

/// What decides on maintenance, besides the chain and its log.
#[derive(Debug, Clone, Copy)]
pub(super) struct ChainOptions {
    /// Of the point that is being written.
    pub(super) number: u64,
    pub(super) erase_before_ms: i64,
    pub(super) limits: Limits,
    /// The current encryption key, during a rotation.
    pub(super) key_id: Option<u32>,
}

/// The longest runs of links that `wanted` accepts.
fn runs(links: &[Link], wanted: impl Fn(&Link) -> bool) -> Vec<Range<usize>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    for (at, _) in links.iter().enumerate().filter(|(_, link)| wanted(link)) {
        match runs.last_mut().filter(|run| run.end == at) {
            Some(run) => run.end += 1,
            None => runs.push(at..at + 1),
        }
    }
    runs
}

fn next_merge(links: &[Link], run: Range<usize>, opts: ChainOptions) -> Option<Maintenance> {
    let ChainOptions { erase_before_ms, limits, .. } = opts;
    let level_of = |range: &Range<usize>| links[range.start].level;

    // As much of the run as one piece takes.
    let mut total = 0;
    let fits = |link: &&Link| {
        let before = total;
        total += link.length;
        before < limits.piece_bytes
    };
    let front = run.start..run.start + links[run.clone()].iter().take_while(fits).count();
    // Nothing will join small pieces that a large one follows, and a pack keeps a page from forming.
    let is_enclosed = links[run.end..].iter().any(|link| !link.is_packed);
    if total >= limits.piece_bytes || is_enclosed {
        return Some(Maintenance::Merge { level: level_of(&front), links: front, may_pack: false });
    }
    if links[run.clone()].iter().any(|link| link.written_ms < erase_before_ms) {
        return Some(Maintenance::Merge { level: level_of(&run), links: run, may_pack: true });
    }

    let mut at = run.start;
    links[run].chunk_by(|a, b| a.level == b.level).find_map(|same| {
        let range = at..at + same.len();
        at = range.end;
        let level = same[0].level.saturating_add(1);
        (same.len() >= limits.fan_in).then_some(Maintenance::Merge {
            links: range,
            level,
            may_pack: true,
        })
    })
}

/// The next maintenance step for a chain that continues `log`.
pub(super) fn next_maintenance(
    chain: &Chain,
    log: &Noted,
    opts: ChainOptions,
) -> Option<Maintenance> {
    let (links, floor) = (&chain.links[..], log.start.floor());
    let first = links.first()?;

    let packed = links.iter().filter(|link| link.is_packed).count() as u64;
    let is_bloated = bytes(chain) > log.end.bytes.saturating_mul(2) + OBSOLETE_BYTES_MAX
        || packed > PACKED_MAX + (log.end.bytes >> 20);
    let is_new = first.number == opts.number;
    if has_overdue_values(chain, opts.erase_before_ms)
        || (chain.is_compacted && is_bloated && !is_new)
    {
        return Some(Maintenance::Replace);
    }

    if first.from < floor && is_page(first) {
        return Some(Maintenance::Unfold);
    }
    if first.from < floor && first.written_ms < opts.erase_before_ms {
        return Some(Maintenance::Trim);
    }

    let is_mergeable = |link: &Link| {
        link.is_packed && !link.is_final && link.from >= floor && link.number < opts.number
    };
    let merge = runs(links, is_mergeable).into_iter().find_map(|run| next_merge(links, run, opts));

    // Not the first piece, whose page would be unfolded again at once.
    let is_foldable = |link: &Link| !link.is_packed && !is_page(link) && link.from > floor;
    let size = opts.limits.page_links;
    let long = runs(links, is_foldable).into_iter().find(|run| run.len() >= size);
    let fold = long.map(|run| Maintenance::Fold(run.start..run.start + size));

    let has_other_key =
        |link: &Link| is_page(link) && opts.key_id.is_some() && link.key_id != opts.key_id;
    merge.or(fold).or_else(|| links.iter().position(has_other_key).map(Maintenance::Reencrypt))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(floor: Offset, end: Offset) -> Noted {
        Noted {
            author: Author { process: 1, leader_epoch: 5 },
            start: Start { leader_epoch: 5, offset: floor, head: None, is_settled: true },
            end: End {
                has_uncommitted: false,
                high_watermark: end,
                log_end: end,
                acked_end: end,
                bytes: 1 << 30,
                is_compacted: false,
                cleaned: 0,
            },
        }
    }

    fn opts(number: u64) -> ChainOptions {
        ChainOptions { number, erase_before_ms: 0, limits: Limits::default(), key_id: None }
    }

    /// A week of rounds that each add `length` bytes. Returns the most links, and the bytes uploaded.
    fn week(length: u64) -> (usize, u64) {
        let limits = Limits::default();
        let (mut chain, mut most, mut uploaded) = (Chain::default(), 0, 0);
        for number in 1..=4032 {
            let (from, end) = (number as i64 - 1, number as i64);
            let is_packed = length < limits.small_bytes;
            chain.links.push(Link { number, length, from, end, is_packed, ..Link::default() });
            uploaded += length;
            while let Some(step) = next_maintenance(&chain, &log(0, end), opts(number)) {
                let (range, level, may_pack, is_page) = match step {
                    Maintenance::Merge { links, level, may_pack } => {
                        (links, level, may_pack, false)
                    }
                    Maintenance::Fold(links) => (links, 0, false, true),
                    other => panic!("{other:?}"),
                };
                let old = &chain.links[range.clone()];
                let length = old.iter().map(|link| link.length).sum();
                let (from, end) = (old[0].from, old[old.len() - 1].end);
                let is_packed = may_pack && length < limits.small_bytes;
                let paged_bytes = if is_page { length } else { 0 };
                uploaded += length - paged_bytes;
                assert!(is_page || length <= limits.piece_bytes + limits.small_bytes);
                let link = Link { number, length, from, end, level, ..Link::default() };
                chain.links.splice(range, [Link { is_packed, paged_bytes, ..link }]);
            }
            most = most.max(chain.links.len());
        }
        (most, uploaded)
    }

    #[test]
    fn a_chain_stays_short_and_is_uploaded_a_few_times_at_most() {
        for (length, links_max, times_max) in
            [(1000, 48, 3), (100_000, 80, 3), (3 << 20, 140, 2), (8 << 20, 160, 1)]
        {
            let (most, uploaded) = week(length);
            assert!(most <= links_max, "{most} links of {length} bytes");
            assert!(uploaded <= times_max * 4032 * length, "{uploaded} bytes by {length}");
        }
    }

    #[test]
    fn a_log_continues_a_chain_only_if_it_has_its_last_batch() {
        let tip = Tip { base: 90, epoch: 3, crc: 7 };
        let chain = Chain { from: 10, end: 100, tip: Some(tip), ..Chain::default() };
        let found = |batch| Found { batch: Some(batch), epoch: Some(batch.epoch), shape: None };

        assert_eq!(fit(&chain, &log(10, 200), found(tip)), Fit::Continues);
        assert_eq!(fit(&chain, &log(10, 99), found(tip)), Fit::Forked);
        assert_eq!(fit(&chain, &log(10, 200), found(Tip { epoch: 1, ..tip })), Fit::Forked);
        assert_eq!(fit(&chain, &log(10, 200), found(Tip { crc: 8, ..tip })), Fit::Forked);
        assert_eq!(fit(&chain, &log(9, 200), found(tip)), Fit::Outdated);
        assert_eq!(fit(&chain, &log(100, 200), Found::default()), Fit::Continues);

        let compacted = Chain { is_compacted: true, ..chain };
        let other = |shape| Found { shape: Some(shape), ..found(Tip { crc: 8, ..tip }) };
        assert_eq!(fit(&compacted, &log(10, 200), other(Shape::Compacted)), Fit::Outdated);
        assert_eq!(fit(&compacted, &log(10, 200), other(Shape::Placeholder)), Fit::Forked);
        assert_eq!(fit(&compacted, &log(10, 200), other(Shape::Whole)), Fit::Forked);

        let cleaned = Chain { cleaned: 100, ..compacted };
        assert_eq!(fit(&cleaned, &log(10, 200), other(Shape::Whole)), Fit::Outdated);
    }

    #[test]
    fn a_rotation_reencrypts_each_page_once() {
        let page = |from: Offset, key_id| Link {
            from,
            end: from + 1,
            paged_bytes: 1,
            key_id,
            ..Link::default()
        };
        let step = |links, key_id| {
            let chain = Chain { links, ..Chain::default() };
            next_maintenance(&chain, &log(0, 2), ChainOptions { key_id, ..opts(9) })
        };

        assert_eq!(
            step(vec![page(0, Some(7)), page(1, None)], Some(7)),
            Some(Maintenance::Reencrypt(1))
        );
        assert_eq!(step(vec![page(0, Some(6))], Some(7)), Some(Maintenance::Reencrypt(0)));
        assert_eq!(step(vec![page(0, Some(7))], Some(7)), None);
        assert_eq!(step(vec![page(0, Some(7))], None), None);
    }

    #[test]
    fn compaction_waits_until_a_point_has_recorded_the_policy() {
        let below = |is_compacted| {
            let chain = Chain { end: 100, is_compacted, ..Chain::default() };
            cleanable_below(&Partition { chain: Some(chain), ..Partition::default() })
        };
        assert_eq!([false, true].map(below), [0, 100]);
    }
}
