//! `high-watermark`: the high watermark of a replica does not go back while its broker lives, and
//! does not pass the end of its log.

use crate::{oracle::Observation, world::World};

const ID: &str = "high-watermark";

impl World {
    pub fn check_high_watermark(&mut self, b: usize, observation: &Observation) {
        let (key, now) = (observation.key, observation.now);
        // A log that was reset in the middle of a batch ends, for a moment, before it starts.
        if now.high_watermark > now.end.max(now.start) {
            let text = format!("broker {b} {key:?}: {} of {}", now.high_watermark, now.end);
            self.violate(ID, text);
        }
        // A follower may truncate a tail that it lost, to fetch it again.
        let before = observation.before.map_or(0, |s| match s.intact_end < s.end {
            true => s.high_watermark.min(s.intact_end),
            false => s.high_watermark,
        });
        if now.high_watermark < before {
            if self.leader_has_flipped_epoch_at(key, now.high_watermark) {
                return self.excuse("a leader epoch was flipped before it was recorded");
            }
            let text = format!("broker {b} {key:?}: from {before} to {}", now.high_watermark);
            self.violate(ID, text);
        }
    }
}
