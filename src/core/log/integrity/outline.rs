//! What the manifest repeats of a log's segment summaries.
//!
//! The active segment has no summary, and a power cut can take that of a closed one. Without it, a
//! batch with a wrong leader epoch is only suspected, and the lost end of a compacted segment passes
//! for compaction. Syncing the summaries instead would put an `fsync` under the partition's lock.

use std::fmt;

use crate::{
    base::Offset,
    log::{
        checkpoint::field,
        segment::{
            Segment,
            summary::{Contents, EpochRun},
        },
    },
};

/// Older epochs are nearly always in segments with durable summaries.
const RUNS_MAX: usize = 8;
const SEAMLESS: &str = "seamless";
const EPOCHS: &str = "epochs=";

/// The ends of a log's segments and its latest epochs. The default knows nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Outline {
    /// The batches of each closed segment reach the next one. Only Apache Kafka's cleaner, and a
    /// repair or truncation within a compacted range, leave a gap there.
    is_seamless: bool,
    /// Runs of committed batches, the latest first.
    runs: [Option<EpochRun>; RUNS_MAX],
}

impl Outline {
    /// The outline of `segments`, with the epochs below `committed`.
    pub(super) fn of(segments: &[Segment], committed: Offset) -> Self {
        let is_seamless = segments.iter().all(|s| s.next.is_none() || s.contents.end == s.next);

        let mut runs = [None::<EpochRun>; RUNS_MAX];
        let mut at = 0;
        let known = segments.iter().rev().flat_map(|s| s.contents.epochs.iter().rev());
        for run in known.filter(|run| run.first < committed) {
            match &mut runs[at] {
                None => runs[at] = Some(EpochRun { last: run.last.min(committed - 1), ..*run }),
                Some(later) if later.epoch == run.epoch => later.first = run.first,
                Some(_) if at + 1 == RUNS_MAX => break,
                Some(_) => {
                    at += 1;
                    runs[at] = Some(*run);
                }
            }
        }
        Self { is_seamless, runs }
    }

    /// Reads what `Display` has written among the words of a manifest's line.
    pub(super) fn parse(line: &str) -> Self {
        // The first word is a topic's name.
        let words = || line.split(' ').skip(1);
        let run = |text: &str| {
            let w = &mut text.split(':');
            let run = EpochRun { epoch: field(w)?, first: field(w)?, last: field(w)? };
            (0 <= run.first && run.first <= run.last).then_some(run)
        };

        let mut runs = [None; RUNS_MAX];
        let listed = words().find_map(|word| word.strip_prefix(EPOCHS)).unwrap_or_default();
        for (slot, text) in runs.iter_mut().zip(listed.split(',')) {
            *slot = run(text);
        }
        Self { is_seamless: words().any(|word| word == SEAMLESS), runs }
    }

    /// The latest epochs of the committed batches, in offset order.
    pub(in crate::log) fn runs(&self) -> impl Iterator<Item = EpochRun> + '_ {
        self.runs.iter().rev().flatten().copied()
    }

    /// Completes what is known of a segment without a usable summary. Offsets from `certain_below`
    /// on may have been lost in a power cut and assigned again.
    pub(in crate::log) fn complete(&self, segment: &mut Segment, certain_below: Offset) {
        if self.is_seamless {
            segment.contents.end = segment.contents.end.or(segment.next);
        }

        if segment.contents.epochs.is_empty() {
            let epochs = self.runs().collect();
            let offsets = segment.base..certain_below.min(segment.next.unwrap_or(Offset::MAX));
            segment.contents.copy_epochs(&Contents { epochs, ..Contents::default() }, &offsets);
        }
    }
}

/// Words that versions before 0.6.0 skip, each after a space.
impl fmt::Display for Outline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_seamless {
            write!(f, " {SEAMLESS}")?;
        }
        for (at, EpochRun { epoch, first, last }) in self.runs.iter().flatten().enumerate() {
            match at {
                0 => write!(f, " {EPOCHS}")?,
                _ => f.write_str(",")?,
            }
            write!(f, "{epoch}:{first}:{last}")?;
        }
        Ok(())
    }
}
