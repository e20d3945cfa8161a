//! What happened in a run.

use std::fmt;

/// What becomes of the events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// For searches: formatting an event takes longer than simulating it.
    Counted,
    Hashed,
    Printed,
}

#[derive(Debug)]
pub struct Trace {
    detail: Detail,
    pub hash: u64,
    pub events: u64,
}

impl Trace {
    pub const fn new(detail: Detail) -> Self {
        Self { detail, hash: 0, events: 0 }
    }

    pub fn note(&mut self, now: u64, what: fmt::Arguments<'_>) {
        self.events += 1;
        if self.detail == Detail::Counted {
            return;
        }

        let line = format!("{:>10.3} {what}", now as f64 / 1000.0);
        for byte in line.bytes() {
            self.hash = (self.hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
        if self.detail == Detail::Printed {
            println!("{line}");
        }
    }
}
