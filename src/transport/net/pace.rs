//! Notices a peer that moves next to no data while its connection holds shared memory.
//!
//! Such a connection is closed only while others wait for that memory. The client then sends its
//! request again, as after any network error.

use std::time::Duration;

use tokio::time::Instant;

/// Longer than a few retransmissions, and far shorter than the request timeout of those who wait.
pub(super) const WINDOW: Duration = Duration::from_secs(2);
const BYTES_MIN: u64 = 32 * 1024;

#[derive(Debug, Clone, Copy)]
struct Mark {
    at: Instant,
    moved: u64,
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The last progress; `None` unless the connection waits for its peer.
    mark: Option<Mark>,
}

impl Pace {
    /// The connection waits for its peer, and has `moved` so many bytes in its life.
    pub(super) fn on_wait(&mut self, moved: u64, now: Instant) {
        if self.mark.is_none_or(|mark| moved >= mark.moved + BYTES_MIN) {
            self.mark = Some(Mark { at: now, moved });
        }
    }

    pub(super) const fn reset(&mut self) {
        self.mark = None;
    }

    /// From then on the peer is too slow.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.mark.map(|mark| mark.at + WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trickle_is_no_progress() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        (0..10).for_each(|n| pace.on_wait(n * 100, start + Duration::from_secs(n)));
        assert_eq!(pace.deadline(), Some(start + WINDOW));

        pace.on_wait(BYTES_MIN, start + 9 * WINDOW);
        assert_eq!(pace.deadline(), Some(start + 10 * WINDOW));
    }
}
