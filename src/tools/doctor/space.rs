//! What holds disk space besides live replicas: strays, and deleted topics that are about to be
//! purged early.

use super::Finding;
use crate::{
    base::{
        ports::Space,
        space::{PURGE_PERCENT, purge_is_near},
    },
    wire::manage::{DirectorySpace, ManageResponse},
};

pub(super) fn examine(status: &ManageResponse) -> Vec<Finding> {
    // The last report of a broker that is down may be outdated.
    let is_up =
        |id| status.brokers.iter().any(|b| b.id == id && !["down", "dead"].contains(&&*b.state));
    status.directories.iter().filter(|dir| is_up(dir.broker)).flat_map(findings).collect()
}

fn mib(bytes: i64) -> String {
    format!("{:.1} MiB", bytes.max(0) as f64 / f64::from(1 << 20))
}

fn findings(dir: &DirectorySpace) -> Vec<Finding> {
    let (mut out, place) = (Vec::new(), format!("{} of broker {}", dir.path, dir.broker));
    if dir.strays > 0 {
        out.push(Finding::new(
            format!("{place} has stray replicas: {}, with {}", dir.strays, mib(dir.stray_bytes)),
            "a stray may be the only intact copy of its records, so it is never deleted. The \
             broker's log names them (*-stray). Remove one only if `vltava scrub` finds its \
             partition intact and no records are missing, or if you no longer need its topic",
        ));
    }
    let held = [
        ("deleted topics", dir.deleted_bytes),
        ("quarantine files", dir.quarantine_bytes),
        ("strays", dir.stray_bytes),
        ("files being removed", dir.removing_bytes),
        ("preallocation", dir.preallocated_bytes),
    ];
    let held = held.iter().filter(|(_, bytes)| *bytes > 0);
    let held: Vec<_> = held.map(|(what, bytes)| format!("{what} {}", mib(*bytes))).collect();
    let (free, total) = (mib(dir.free_bytes), mib(dir.total_bytes));
    let usage = format!("{place} has {free} of {total} free, and holds {}", held.join(", "));
    let space =
        Space { total: dir.total_bytes.unsigned_abs(), usable: dir.free_bytes.unsigned_abs() };
    let loses_quarantine = purge_is_near(space, dir.quarantine_bytes.max(0).unsigned_abs());
    if dir.is_purge_near {
        out.push(Finding::new(
            format!("{usage}: at {PURGE_PERCENT} % free, deleted topics are purged on all brokers"),
            "restore those that you need (vltava undelete), or free some space. To prevent the \
             purge, set vltava.topic.undelete.purge.early=false",
        ));
    } else if purge_is_near(space, dir.deleted_bytes.max(0).unsigned_abs()) {
        out.push(Finding::new(
            format!("{usage}: deleted topics stay until they expire, even if the disk fills"),
            "purge those that you do not need (vltava undelete --purge), or free some space",
        ));
    }
    if loses_quarantine && !dir.is_purge_near {
        out.push(Finding::new(
            format!("{usage}: at {PURGE_PERCENT} % free, quarantine files are deleted"),
            "copy the quarantine-* files that you need to another disk, or free some space",
        ));
    }
    out
}
