//! How long a heartbeat lets a broker act as a leader on its own: see `replica/lease` for its use.
//!
//! The lease must end before any controller can fence the broker for silence. This one does so after
//! the witnesses' second, or a session. A successor counts from when it last heard this one, which
//! may have been long before the heartbeat: a controller that is cut off together with the broker
//! responds until it resigns.

use std::time::Duration;

use super::witnesses::SILENCE;

/// Two heartbeats, so that one may be late.
const LENGTH: Duration = Duration::from_millis(500);
/// Between the end of a lease and the earliest fencing by a successor.
const MARGIN: Duration = Duration::from_millis(200);

/// The lease from a controller that a majority of the voters acknowledged `quorum_age` ago.
pub(in crate::controller) fn length(session: Duration, quorum_age: Duration) -> Duration {
    // A successor leaves every broker at least half a session.
    LENGTH.min(session / 2).min(SILENCE.saturating_sub(MARGIN).saturating_sub(quorum_age))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_without_a_majority_grants_ever_shorter_leases() {
        let ms = Duration::from_millis;
        let granted = [0, 300, 500, 800, 5000].map(|age| length(ms(9000), ms(age)).as_millis());
        assert_eq!(granted, [500, 500, 300, 0, 0]);
        assert_eq!(length(ms(600), ms(0)), ms(300));
    }
}
