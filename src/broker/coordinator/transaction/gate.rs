//! Delays new commit decisions while a backup reads group offsets and high watermarks, so that each
//! transaction has all its commit markers below those, or none. Synchronous.
//!
//! The delay ends by itself. So the backup does not rely on it: it compares [`Commits::passed`]
//! before and after. Aborts pass, as a restore aborts every open transaction anyway.

use crate::base::Mono;

/// The commits of one broker's coordinators, at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Commits {
    /// How many have passed the gate.
    pub passed: u64,
    /// Since when the oldest one that lacks a marker is under way.
    pub busy_since: Option<Mono>,
}

/// See the file's header.
#[derive(Debug, Default)]
pub struct Gate {
    /// The round that has closed it, and when it opens by itself.
    closed: Option<(u64, Mono)>,
    passed: u64,
}

impl Gate {
    /// Closes it for `round`.
    pub const fn close(&mut self, round: u64, until: Mono) {
        self.closed = Some((round, until));
    }

    /// Opens it, unless another round has closed it since.
    pub fn open(&mut self, round: u64) {
        self.closed.take_if(|(closer, _)| *closer == round);
    }

    /// Lets one commit pass.
    ///
    /// # Errors
    /// It is closed, at most until this time.
    pub fn pass(&mut self, now: Mono) -> Result<(), Mono> {
        match self.closed {
            Some((_, until)) if now < until => Err(until),
            _ => {
                self.passed += 1;
                Ok(())
            }
        }
    }

    /// How many commits have passed.
    #[must_use]
    pub const fn passed(&self) -> u64 {
        self.passed
    }
}
