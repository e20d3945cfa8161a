//! Lets the quorum's timeouts grow with the round trip between its members.
//!
//! TCP repeats a lost packet after more than a round trip, and doubles that for each further loss.
//! Over a long distance such a gap outlasts the timeouts, and healthy leaders are replaced. The
//! leader measures its appends, and sends each follower its slack in a header.
//! Only the fastest recent append counts, so a pause of a node slows down no failover.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use tonic::metadata::MetadataMap;

use crate::base::{NodeId, blocking::Mutex};

const SLACK_MS: &str = "slack-ms";
const SAMPLES: usize = 16;
/// The first append includes the handshakes, and the next one a sync.
const SAMPLES_MIN: usize = 3;
/// The plain timeouts suffice up to this round trip.
const NEAR: Duration = Duration::from_millis(50);
/// Enough for a packet that is lost twice.
const ROUND_TRIPS: u32 = 12;
const SLACK_MAX: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct Distances(Mutex<BTreeMap<NodeId, VecDeque<Duration>>>);

impl Distances {
    pub(crate) fn record(&self, peer: NodeId, round_trip: Duration) {
        let mut all = self.0.lock();
        let samples = all.entry(peer).or_default();
        samples.push_front(round_trip);
        samples.truncate(SAMPLES);
    }

    /// How much longer than a near peer this one may be silent.
    pub(crate) fn slack(&self, peer: NodeId) -> Duration {
        let all = self.0.lock();
        let samples = all.get(&peer).filter(|samples| samples.len() >= SAMPLES_MIN);
        let fastest = samples.and_then(|samples| samples.iter().copied().min());
        (fastest.unwrap_or_default().saturating_sub(NEAR) * ROUND_TRIPS).min(SLACK_MAX)
    }

    pub(super) fn write_slack(&self, peer: NodeId, headers: &mut MetadataMap) {
        if let Ok(ms @ 1..) = u64::try_from(self.slack(peer).as_millis()) {
            headers.insert(SLACK_MS, ms.into());
        }
    }
}

pub(super) fn read_slack(headers: &MetadataMap) -> Duration {
    let ms = headers.get(SLACK_MS).and_then(|value| value.to_str().ok()?.parse().ok());
    Duration::from_millis(ms.unwrap_or(0)).min(SLACK_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slack_ms(round_trips: &[u64]) -> u128 {
        let distances = Distances::default();
        round_trips.iter().for_each(|ms| distances.record(NodeId(2), Duration::from_millis(*ms)));

        let mut headers = MetadataMap::new();
        distances.write_slack(NodeId(2), &mut headers);
        read_slack(&headers).as_millis()
    }

    #[test]
    fn only_a_peer_that_is_always_slow_has_slack() {
        assert_eq!(slack_ms(&[900, 900]), 0);
        assert_eq!(slack_ms(&[1, 9000, 9000, 9000]), 0);
        assert_eq!(slack_ms(&[900, 300, 800]), 3000);
        assert_eq!(slack_ms(&[&[1][..], &[9000; SAMPLES]].concat()), 4000);
    }
}
