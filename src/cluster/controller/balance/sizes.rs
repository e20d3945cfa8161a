//! The size of a partition over time.
//!
//! Retention and compaction remove whole segments, so a size is a sawtooth, and a broker is as full
//! as the phases of its partitions happen to make it. Automatic balancing that acts on momentary
//! sizes moves the same replicas back and forth. So each size has a range, taken from its last large
//! drop, and `auto` mode acts only on an imbalance that holds over the whole ranges.
//!
//! An average would go on reporting bytes that an operator has deleted, and cause wrong moves. A
//! range that is too wide only withholds moves. A cool-down per partition would move the next one.

use crate::base::Mono;

/// How long a drop describes a partition.
const REMEMBERED_MS: i64 = 24 * 3_600_000;
/// A partition that is being written may not have shown its first drop before this time.
const OBSERVED_MIN_MS: i64 = 3_600_000;

/// How far a size, or a sum of sizes, may move from its present value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct SizeVariation {
    pub(super) down: u64,
    pub(super) up: u64,
}

impl SizeVariation {
    pub(super) fn combine(self, other: Self, apply: fn(u64, u64) -> u64) -> Self {
        Self { down: apply(self.down, other.down), up: apply(self.up, other.up) }
    }
}

/// A drop of the size.
#[derive(Debug, Clone, Copy, Default)]
struct SizeDrop {
    peak: u64,
    height: u64,
    expires: Mono,
}

/// A partition as its leader last reported it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) bytes: u64,
    pub(super) bytes_per_second: u64,
    /// When this controller first heard of it.
    since: Mono,
    tooth: SizeDrop,
}

impl Size {
    pub(super) fn new(now: Mono) -> Self {
        Self { since: now, ..Self::default() }
    }

    /// Takes a report. Without a rate the last one stays.
    pub(super) fn update(&mut self, bytes: u64, bytes_per_second: Option<u64>, now: Mono) {
        let height = self.bytes.saturating_sub(bytes);
        // A small drop may be the rest of a large one, or another leader's size.
        if height > 0 && (height >= self.tooth.height / 2 || self.tooth.expires <= now) {
            self.tooth =
                SizeDrop { peak: self.bytes, height, expires: now.after_ms(REMEMBERED_MS) };
        }
        self.bytes = bytes;
        self.bytes_per_second = bytes_per_second.unwrap_or(self.bytes_per_second);
    }

    pub(super) fn variation(&self, now: Mono) -> SizeVariation {
        let tooth = Some(self.tooth).filter(|tooth| now < tooth.expires).unwrap_or_default();
        let up = tooth.peak.saturating_sub(self.bytes);
        let is_unknown = self.bytes_per_second > 0 && now < self.since.after_ms(OBSERVED_MIN_MS);
        SizeVariation {
            down: if is_unknown { self.bytes } else { tooth.height.saturating_sub(up) },
            up,
        }
    }
}
