//! Planned changes that lose no acknowledged record: the end of a move, an election, and a stop.
//!
//! Kafka makes them as soon as the ISR allows. But a member of the ISR may lack `acks=1` records,
//! which the former leader then truncates, and a new replica may have synced nothing when the old
//! one is deleted. Only the leader can tell when a change is safe, so it takes these steps:
//!
//! 1. For a move, the new replicas become safe copies (`partition/safe_copy`), and the other
//!    members of the ISR that stay catch up. A cancelled move needs one original as a safe copy.
//! 2. If the leader is to change, it picks a successor that is catching up. From then on it
//!    acknowledges only what the successor has (`partition/delayed_acks`).
//! 3. Once the successor has all that was acknowledged before, it proposes the change to the
//!    controller (`controller/partitions/handover`).
//!
//! Invariants:
//! - An attempt belongs to one partition epoch, and the controller accepts it only in that one.
//! - After step 3, responses wait for the successor until that epoch ends. No timeout releases
//!   them: the proposal may still be on its way.
//!
//! Rejected: refusing writes during step 2, which turns an attempt that fails into errors for
//! clients; and a metadata record for step 2, which would end rollback for every cluster.
//!
//! `machine` decides for one partition, `schedule` steps the machines of a broker, `drain` prepares
//! a stop, and `driver` makes the requests.
//!
//! A move that lowers the replication factor checks the remaining replicas in place of new ones. A
//! move to fewer replicas than `min.insync.replicas` needs only those. If no successor catches up
//! for a move, the leader logs a warning after 5 s and tries again.

pub mod drain;
pub mod driver;
pub(super) mod machine;
#[cfg(test)]
mod machine_test;
pub mod schedule;
