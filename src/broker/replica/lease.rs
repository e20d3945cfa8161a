//! The leader lease: when a broker may acknowledge an `acks=1` write on its own.
//!
//! A leader that is cut off cannot learn that the controller has elected another, and everything
//! that only it has will be truncated. So it acknowledges alone only while it holds a lease, which
//! each heartbeat renews and which ends before a controller can fence it for silence
//! (`controller/brokers/lease`).
//!
//! Without a lease it still appends, but holds the response until every replica that could be
//! elected has the record (`partition/delayed_acks`). That is safe whatever the controller has decided, so
//! a controller outage makes `acks=1` as slow as `acks=all` and does not stop it.
//!
//! Invariants:
//! - A lease counts from when the heartbeat was sent, not from the response.
//! - It begins only when the broker has applied the metadata that the controller had then. A broker
//!   that was fenced and unfenced again must first learn which partitions it lost.
//!
//! Fetches of followers do not renew it. They prove nothing about the controller, and followers
//! that are cut off together with their leader would keep it alive for the whole outage.

use crate::base::{Mono, Offset};

/// What changes the lease.
#[derive(Debug, Clone, Copy)]
pub enum Input {
    /// The controller responded to a heartbeat.
    Granted {
        /// When the lease ends.
        until: Mono,
        /// The controller's metadata offset at that time.
        metadata_offset: Offset,
    },
    /// The broker is fenced or was denied a lease, or its heartbeat stream broke.
    Revoked,
    /// The replicas have applied the metadata up to this offset.
    Published(Offset),
}

/// The lease of one broker. A state machine.
#[derive(Debug, Default)]
pub struct Lease {
    until: Mono,
    published: Offset,
    /// A grant that waits for metadata: its offset and its end.
    pending: Option<(Offset, Mono)>,
}

impl Lease {
    /// Returns when the lease ends.
    pub fn step(&mut self, input: Input) -> Mono {
        match input {
            Input::Granted { until, metadata_offset } => {
                self.pending = Some((metadata_offset, until));
            }
            Input::Revoked => (self.until, self.pending) = (Mono(0), None),
            Input::Published(offset) => self.published = offset,
        }
        if let Some((_, until)) = self.pending.take_if(|(offset, _)| *offset <= self.published) {
            self.until = until;
        }
        self.until
    }

    /// Whether the controller had metadata at the last heartbeat that is not applied yet.
    pub(super) const fn awaits_metadata(&self) -> bool {
        self.pending.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_waits_for_its_metadata_and_does_not_survive_a_revocation() {
        let granted =
            |until, metadata_offset| Input::Granted { until: Mono(until), metadata_offset };
        let mut lease = Lease::default();
        let inputs = [
            (Input::Published(5), 0),
            (granted(100, 5), 100),
            (granted(200, 7), 100),
            (Input::Published(6), 100),
            (Input::Published(7), 200),
            (granted(300, 9), 200),
            (Input::Revoked, 0),
            (Input::Published(9), 0),
        ];
        for (input, until) in inputs {
            assert_eq!(lease.step(input), Mono(until), "{input:?}");
        }
    }
}
