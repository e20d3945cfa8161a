//! A cancelled reassignment that still has its new replicas.
//!
//! They may hold the only intact copy of some records, so they go only once an original replica has
//! been read back. Until then they are listed as both adding and removing. That needs no new
//! record, and an older controller can still cancel or replace the reassignment.
//!
//! Rejected: an ordinary reassignment to the original replicas. It waits for those that are down,
//! and a repeated cancellation would undo it.
//!
//! A cancellation is rejected while the partition needs a new replica for `min.insync.replicas`.
//! If the topic allows unclean elections, it is accepted, and ends once that need has passed.

use super::PartitionRegistration;
use crate::base::NodeId;

/// Whether the reassignment of `p` is cancelled, and waits for the read-back.
#[must_use]
pub fn is_reverting(p: &PartitionRegistration) -> bool {
    !p.adding().is_empty() && p.adding() == p.removing()
}

/// Whether the replica on `broker` remains only as a source for repairs. It fetches nothing, since
/// moves are often cancelled for their load or their space.
#[must_use]
pub fn is_abandoned(p: &PartitionRegistration, broker: NodeId) -> bool {
    let is_eligible = p.isr.contains(&broker) || p.elr().contains(&broker);
    is_reverting(p) && p.adding().contains(&broker) && !is_eligible
}

/// How many original replicas have all committed records, if the reassignment of `p` is cancelled,
/// and a new replica has them while an original one does not.
#[must_use]
pub fn complete_originals(p: &PartitionRegistration) -> Option<usize> {
    let complete = || p.isr.iter().chain(p.elr());
    let originals = complete().filter(|n| !p.adding().contains(n)).count();
    let loses_copy = originals < complete().count() && originals < replication_factor(p);
    (is_reverting(p) && loses_copy).then_some(originals)
}

/// The replication factor that decides and limits `min.insync.replicas`. New replicas count only
/// once their reassignment is complete: writes must not wait for a copy, which may be cancelled.
#[must_use]
pub fn replication_factor(p: &PartitionRegistration) -> usize {
    p.replicas.len().saturating_sub(p.adding().len()).max(1)
}
