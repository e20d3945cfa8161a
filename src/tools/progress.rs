//! How far long work is: a line on standard error for a person who waits, and nothing for a pipe.
//!
//! Not `indicatif`: this is one line without a bar or a thread, written through the tools' own
//! output.

use std::io::{self, IsTerminal as _};

use super::output::pass;
use crate::{base::ports::Clock as _, os::OsClock};

/// Work that is done sooner says nothing, in milliseconds.
const SILENCE_MS: i64 = 1000;
/// From one look at the work to the next, in milliseconds.
const PAUSE_MS: i64 = 250;

/// The line; it goes when this is dropped.
#[derive(Debug)]
pub struct Progress {
    clock: OsClock,
    /// When the line is due, in milliseconds since the Unix epoch; `None`: nobody watches.
    due_ms: Option<i64>,
}

impl Progress {
    /// `is_free`: nothing else is written on the terminal meanwhile.
    #[must_use]
    pub fn new(is_free: bool) -> Self {
        let clock = OsClock::new();
        let due_ms = (is_free && io::stderr().is_terminal()).then(|| clock.now().wall_ms);
        Self { clock, due_ms: due_ms.map(|now| now + SILENCE_MS) }
    }

    /// Shows `text` if it is time to. Costs next to nothing if nobody watches.
    pub fn show(&mut self, text: impl FnOnce() -> String) {
        if self.due_ms.is_none() || !self.is_due(self.clock.now().wall_ms) {
            return;
        }
        pass(&text());
    }

    fn is_due(&mut self, now_ms: i64) -> bool {
        let is_due = self.due_ms.is_some_and(|due| now_ms >= due);
        if is_due {
            self.due_ms = Some(now_ms + PAUSE_MS);
        }
        is_due
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        pass("");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_comes_late_and_not_too_often() {
        let mut progress = Progress { clock: OsClock::new(), due_ms: Some(1000) };
        let shown: Vec<i64> = (0..30).map(|n| n * 100).filter(|ms| progress.is_due(*ms)).collect();
        assert_eq!(shown, [1000, 1300, 1600, 1900, 2200, 2500, 2800]);
        progress.due_ms = None;
        assert!(!progress.is_due(i64::MAX), "nobody watches");
    }
}
