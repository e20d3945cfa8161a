//! Which offsets of a log were verified a moment ago, so that consumers who catch up together copy
//! and check each batch once. Like a fresh batch (`recent`), such a batch is still in memory.
//!
//! Invariants:
//! - A verification is shared for [`FRESH_MS`] at most. Using it does not renew it.
//! - It applies to one [`Version`] of one open file, so nothing that changes a log has to call here.
//! - A log remembers [`SPANS_MAX`] spans, under 1 KiB, however much is read.
//!
//! Rejected alternatives:
//! - Remembering the positions of batches. That grows with the read rate; the offset index has them.
//! - Sharing with followers, repairs, moves and uploads. Their copies last, and they are few.

use std::{
    ops::Range,
    sync::{Arc, Weak},
};

use super::recent::FRESH_MS;
use crate::base::{Mono, Offset, ports::File};

const SPANS_MAX: usize = 16;
/// A span expires as a whole, so it only grows for a part of its lifetime.
const GROWTH_MS: i64 = FRESH_MS / 4;

/// The content of a segment, apart from appends.
#[derive(Debug)]
pub(super) struct Version {
    /// A file that was opened again may be another one.
    file: Weak<dyn File>,
    /// Changes with every truncation, repair and compaction.
    rewrites: (u32, u64),
}

impl Version {
    pub(super) fn new(file: &Arc<dyn File>, rewrites: (u32, u64)) -> Self {
        Self { file: Arc::downgrade(file), rewrites }
    }
}

impl PartialEq for Version {
    fn eq(&self, other: &Self) -> bool {
        self.file.ptr_eq(&other.file) && self.rewrites == other.rewrites
    }
}

#[derive(Debug)]
struct Span {
    version: Version,
    /// Every batch whose last offset is among these was valid, and has records.
    offsets: Range<Offset>,
    /// When the first of them was verified.
    since: Mono,
}

/// The recent verifications of a log, oldest first.
#[derive(Debug, Default)]
pub(in crate::log) struct Shared(Vec<Span>);

impl Shared {
    /// The first offset from `from` on that needs a verification.
    pub(super) fn verified_to(&mut self, version: &Version, from: Offset, now: Mono) -> Offset {
        self.expire(now);

        let covering =
            |at| self.0.iter().find(|s| s.offsets.contains(&at) && s.version == *version);
        let mut to = from;
        while let Some(span) = covering(to) {
            to = span.offsets.end;
        }
        to
    }

    pub(super) fn add(&mut self, version: Version, offsets: Range<Offset>, now: Mono) {
        if offsets.is_empty() {
            return;
        }

        let continued = self.0.iter_mut().find(|span| {
            span.offsets.end == offsets.start
                && span.version == version
                && now < span.since.after_ms(GROWTH_MS)
        });
        if let Some(span) = continued {
            span.offsets.end = offsets.end;
            return;
        }

        if self.0.len() == SPANS_MAX {
            self.0.remove(0);
        }
        self.0.push(Span { version, offsets, since: now });
    }

    pub(super) fn expire(&mut self, now: Mono) {
        self.0.retain(|span| now < span.since.after_ms(FRESH_MS));
        if self.0.is_empty() {
            self.0.shrink_to_fit();
        }
    }
}

const _: () = assert!(SPANS_MAX * size_of::<Span>() < 1024);
