//! Whether a node is ready, and whether the cluster is well as far as the node sees it. Each check says
//! what it found, and what to do if that is bad.

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    path::{Path, PathBuf},
};

use serde_json::json;

use crate::{
    base::{
        NodeId,
        ports::Fs as _,
        space::{PURGE_PERCENT, purge_is_near},
    },
    controller::BrokerState,
    metadata::{Image, hold},
    metrics::{Subject, printable},
    os::OsFs,
    quorum::QuorumDescription,
    sched::threads,
};

/// The checks that `/healthz` offers.
pub(super) const CHECKS: [&str; 4] = ["quorum", "isr", "disk", "integrity"];
/// So many partitions or files are named at most.
const NAMED_MAX: usize = 5;
/// A disk with less than one part in so many free is nearly full.
const FREE_PART: u64 = 20;

/// What was looked at, and how it was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Check {
    name: &'static str,
    cause: String,
    /// What to do; `None` if it is well.
    next_step: Option<String>,
}

impl Check {
    fn well(name: &'static str, cause: impl Into<String>) -> Self {
        Self { name, cause: cause.into(), next_step: None }
    }

    fn bad(name: &'static str, cause: impl Into<String>, next_step: impl Into<String>) -> Self {
        Self { name, cause: cause.into(), next_step: Some(next_step.into()) }
    }

    pub(super) fn is_well(&self) -> bool {
        self.next_step.is_none()
    }
}

/// A line for each check, and one more for what to do.
pub(super) fn text(checks: &[Check]) -> String {
    let mut out = String::new();
    for check in checks {
        let (sign, name, cause) =
            (if check.is_well() { '+' } else { '-' }, check.name, &check.cause);
        let _ = writeln!(out, "[{sign}] {name}: {}", printable(cause));
        if let Some(next) = &check.next_step {
            let _ = writeln!(out, "    next: {}", printable(next));
        }
    }
    out
}

/// The same as JSON.
pub(super) fn json(checks: &[Check]) -> String {
    let one = |check: &Check| {
        json!({
            "name": check.name,
            "ok": check.is_well(),
            "cause": check.cause,
            "next": check.next_step,
        })
    };
    let all: Vec<_> = checks.iter().map(one).collect();
    let value = json!({ "ok": checks.iter().all(Check::is_well), "checks": all });
    format!("{value}\n")
}

/// A failed check if the node processes no requests at all. A slow node passes.
pub(super) fn progress() -> Option<Check> {
    let next = "check this node's disks (dmesg), and restart it if this persists";
    threads::is_stuck().then(|| Check::bad("requests", "no request is being processed", next))
}

/// Whether clients may be sent to this node.
pub(super) fn readiness(subject: &Subject) -> Vec<Check> {
    if subject.is_stopping() {
        return vec![Check::bad("node", "shutting down", "none: clients use other brokers")];
    }
    let mut checks = Vec::from_iter(progress());
    let is_broker = subject.settings.roles.broker;
    // Who serves goes on without a controller for a while.
    if !is_broker || subject.start_took().is_none() {
        checks.push(metadata(subject));
    }
    if is_broker {
        checks.extend([recovery(subject), broker(subject)]);
        checks.extend(
            subject
                .unapplied
                .borrow()
                .map(|why| Check::bad("apply", why, "wait, or correct the files")),
        );
    }
    checks
}

fn metadata(subject: &Subject) -> Check {
    const NAME: &str = "metadata";
    let Some(source) = subject.metadata.get() else {
        return Check::bad(NAME, "the log directories are being opened", "wait");
    };
    let (has, committed) = (source.image().position.offset + 1, source.high_watermark());
    match subject.leader() {
        None => Check::bad(
            NAME,
            "no active controller is known",
            "start the other controllers: a majority is required; see /healthz?quorum",
        ),
        Some(_) if has < committed && committed == i64::MAX => {
            Check::bad(NAME, "no controller has responded yet", "wait")
        }
        Some(_) if has < committed => {
            Check::bad(NAME, format!("{has} of {committed} records loaded"), "wait")
        }
        Some(leader) => Check::well(NAME, format!("{has} records; node {leader} is the leader")),
    }
}

fn recovery(subject: &Subject) -> Check {
    const NAME: &str = "recovery";
    let Some(replicas) = subject.replicas.get() else {
        return Check::bad(NAME, "waiting for metadata before opening logs", "wait");
    };
    let (opened, found) = replicas.recovery.progress();
    if opened < found || subject.broker.get().is_none() {
        let next = "wait; raise num.recovery.threads.per.data.dir to speed up the next startup";
        return Check::bad(NAME, format!("{opened} of {found} logs are open"), next);
    }
    Check::well(NAME, format!("all logs are open: {found}"))
}

fn broker(subject: &Subject) -> Check {
    const NAME: &str = "broker";
    let Some(broker) = subject.broker.get() else {
        return Check::bad(NAME, "waiting for logs to open before registering", "wait");
    };
    let state = *broker.lifecycle.state().borrow();
    let is_fenced = broker.image().brokers().get(broker.node_id).is_none_or(|b| b.fenced);
    match state {
        BrokerState::Running if subject.start_took().is_some() && !is_fenced => {
            Check::well(NAME, "serving clients")
        }
        BrokerState::Running if subject.start_took().is_some() => Check::bad(
            NAME,
            "fenced by the controller",
            "check the network between this node and the controllers, and the logs of both",
        ),
        BrokerState::PendingControlledShutdown | BrokerState::ShuttingDown => {
            Check::bad(NAME, "controlled shutdown in progress", "none: clients use other brokers")
        }
        _ => Check::bad(
            NAME,
            "not yet unfenced by the controller",
            "wait; if this persists, check this node's log",
        ),
    }
}

/// The checks of these names.
pub(super) fn checks(subject: &Subject, names: &[&str]) -> Vec<Check> {
    let one = |name: &&str| match *name {
        "quorum" => quorum(subject),
        "isr" => match subject.metadata.get() {
            // ISRs change only through the active controller, so dead replicas still look in sync.
            Some(source) if subject.active_controller().is_none() => Check::bad(
                "isr",
                format!(
                    "unknown without an active controller; last known: {}",
                    replicas(&source.image()).cause
                ),
                "start the controllers that are down; see /healthz?quorum",
            ),
            Some(source) => replicas(&source.image()),
            None => Check::bad("isr", "the log directories are being opened", "wait"),
        },
        "integrity" => integrity(subject),
        _ => disk(subject),
    };
    // Not a failure: a probe must not restart the nodes of a cluster that was just recovered.
    let is_held = subject.metadata.get().is_some_and(|source| source.image().holds_deletion());
    let held = is_held.then(|| Check::well("deletion", format!("{}; {}", hold::NOTICE, hold::FIX)));
    // Nor is this: a restart ends no transaction.
    let hanging = subject.transaction_warning().map(|text| Check::well("transactions", text));
    names.iter().map(one).chain(progress()).chain(held).chain(hanging).collect()
}

fn quorum(subject: &Subject) -> Check {
    const NAME: &str = "quorum";
    if let Some(why) = subject.metadata.get().and_then(|source| source.caller().history_conflict())
    {
        return Check::bad(NAME, why, "see \"A lost quorum\" in docs/runbook.md");
    }
    if let Some(quorum) = subject.quorum.get() {
        let seen = QuorumDescription { leader: subject.leader(), ..quorum.describe() };
        let timeout_ms = i64::try_from(subject.silence_max().as_millis()).unwrap_or(i64::MAX);
        return voters(subject.settings.node_id, &seen, subject.now().wall_ms, timeout_ms);
    }
    if let Some((leader, silent)) = subject.leader().zip(subject.controller_silence()) {
        let seconds = silent.as_secs();
        return Check::bad(
            NAME,
            format!("the active controller (node {leader}) has not responded for {seconds} s"),
            "check the controllers' logs, and the network between them and this node",
        );
    }
    match subject.active_controller() {
        Some(leader) => Check::well(NAME, format!("node {leader} is the leader")),
        None => Check::bad(
            NAME,
            "this broker knows of no active controller",
            "start the controllers; check the network between them and this node",
        ),
    }
}

/// Whether all voters follow, as controller `own` sees it. One that was not heard of for `timeout_ms`
/// does not.
fn voters(own: NodeId, seen: &QuorumDescription, now_ms: i64, timeout_ms: i64) -> Check {
    const NAME: &str = "quorum";
    let all = list(seen.voters.iter().map(|v| v.id.0));
    let Some(leader) = seen.leader else {
        return Check::bad(
            NAME,
            format!("no leader: controllers {all} cannot form a majority"),
            "start the controllers that are down; check the network between them",
        );
    };
    let (epoch, count) = (seen.epoch, seen.voters.len());
    if leader != own {
        return Check::well(
            NAME,
            format!("node {leader} is the leader; voters: {count}, epoch {epoch}"),
        );
    }
    let silent =
        seen.voters.iter().filter(|v| v.id != own && now_ms - v.last_fetch_ms > timeout_ms);
    let silent: BTreeSet<_> = silent.map(|v| v.id.0).collect();
    if silent.is_empty() {
        return Check::well(
            NAME,
            format!("this node is the leader; voters: {count}, epoch {epoch}"),
        );
    }
    let left = (count - silent.len()).saturating_sub(count / 2 + 1);
    let silent = list(silent.into_iter());
    Check::bad(
        NAME,
        format!("controllers not fetching: {silent} (voters: {all}); {left} more may fail"),
        format!("start {silent}, or check the network between them and this node"),
    )
}

/// Whether every partition has a leader, and all of its replicas in sync.
fn replicas(image: &Image) -> Check {
    const NAME: &str = "isr";
    let (mut behind, mut leaderless) = (Vec::new(), Vec::new());
    let (mut missing, mut in_sync) = (BTreeSet::<NodeId>::new(), BTreeSet::<NodeId>::new());
    for topic in image.topics().iter() {
        for (number, partition) in topic.iter() {
            if partition.leader.is_none() {
                leaderless.push(format!("{}-{number}", topic.name));
            } else if partition.isr.len() < partition.replicas.len() {
                behind.push(format!("{}-{number}", topic.name));
            } else {
                continue;
            }
            let out = partition.replicas.iter().filter(|r| !partition.isr.contains(r));
            missing.extend(out);
            in_sync.extend(partition.isr.iter());
        }
    }
    if behind.is_empty() && leaderless.is_empty() {
        let count = image.topics().partition_count();
        return Check::well(NAME, format!("all replicas are in sync; partitions: {count}"));
    }
    let mut causes = Vec::new();
    if !leaderless.is_empty() {
        causes.push(format!("without a leader: {}", named(&leaderless)));
    }
    if !behind.is_empty() {
        causes.push(format!("with replicas out of sync: {}", named(&behind)));
    }
    let gone = missing.iter().filter(|id| !image.brokers().is_active(**id)).map(|id| id.0);
    let gone: Vec<_> = gone.collect();
    let next = match &gone[..] {
        [] if !leaderless.is_empty() => {
            "if this persists, check that all log directories are mounted on brokers ".to_owned()
                + &list(missing.iter().map(|id| id.0))
        }
        // Several running followers that all lag behind one leader are seldom the cause.
        [] if in_sync.len() == 1 && missing.len() > 1 => format!(
            "wait for catch-up; if this persists, check the advertised listener and the firewall \
             of broker {}: none of its followers is in sync",
            list(in_sync.iter().map(|id| id.0))
        ),
        [] => {
            "wait for catch-up; if this persists, check disks and network of brokers ".to_owned()
                + &list(missing.iter().map(|id| id.0))
        }
        gone => format!("start the offline brokers: {}", list(gone.iter().copied())),
    };
    Check::bad(NAME, causes.join("; "), next)
}

/// Whether all directories can be used, and have free space.
fn disk(subject: &Subject) -> Check {
    const NAME: &str = "disk";
    const REPLACE: &str =
        "repair or replace the disk, then restart this node; other replicas serve meanwhile";
    let dirs = subject.replicas.get().map(|table| table.dirs()).unwrap_or_default();
    for dir in dirs {
        if let Some(reason) = dir.log_dir.offline_reason() {
            return Check::bad(NAME, format!("{} failed: {reason}", dir.name), REPLACE);
        }
    }
    let is_open = |path: &&PathBuf| dirs.iter().any(|dir| Path::new(&dir.name) == *path);
    let unopened = subject.settings.log_dirs.iter().find(|path| !is_open(path));
    if let Some(path) = unopened.filter(|_| subject.replicas.get().is_some()) {
        let cause = format!("{} failed at startup: see this node's log", path.display());
        return Check::bad(NAME, cause, REPLACE);
    }
    // Before the file systems are queried: a stalled one may not return.
    for (name, dir) in subject.dirs.get().into_iter().flatten() {
        if dir.is_stalled() {
            let next =
                "check the disk and its mount (dmesg); the directory recovers without a restart";
            return Check::bad(NAME, format!("{name} is stalled: I/O does not complete"), next);
        }
        if dir.is_full() {
            let next = how_to_free(dir.account().items());
            return Check::bad(NAME, format!("{name} is full: writes are rejected"), next);
        }
    }
    let paths = subject.settings.all_directories();
    let mut warnings = String::new();
    for path in &paths {
        let at = path.display();
        let dir = dirs.iter().find(|dir| Path::new(&dir.name) == path).map(|dir| &dir.log_dir);
        let space = match OsFs.space(path) {
            Ok(space) => space,
            Err(e) => {
                return Check::bad(NAME, format!("{at}: {e}"), "is the disk mounted?");
            }
        };
        if space.usable < space.total / FREE_PART {
            let (free, total) = (space.usable >> 20, space.total >> 20);
            return Check::bad(
                NAME,
                format!("{at}: {free} of {total} MiB are free"),
                how_to_free(dir.iter().flat_map(|dir| dir.account().items())),
            );
        }
        if dir.is_some_and(|dir| purge_is_near(space, dir.account().deleted_topics)) {
            let free = space.usable / (space.total / 100).max(1);
            let image = subject.metadata.get().map(|source| source.image());
            let outlook = match image.is_some_and(|image| image.purges_early()) {
                true => {
                    format!("at {PURGE_PERCENT} % free, deleted topics are purged on all brokers")
                }
                false => "purge deleted topics with `vltava undelete --purge`".to_owned(),
            };
            let _ = write!(warnings, "; warning: {at} has {free} % free: {outlook}");
        }
    }
    Check::well(NAME, format!("all directories have free space: {}{warnings}", paths.len()))
}

/// The advice for a full disk, with what retention does not free.
fn how_to_free(items: impl IntoIterator<Item = (&'static str, u64)>) -> String {
    let mut next = "free some space, or lower retention.ms or retention.bytes".to_owned();
    let held = items.into_iter().filter(|(_, bytes)| bytes >> 20 > 0);
    let held: Vec<_> = held.map(|(kind, bytes)| format!("{kind} {} MiB", bytes >> 20)).collect();
    if !held.is_empty() {
        let _ = write!(next, "; besides its logs the directory holds: {}", held.join(", "));
    }
    next
}

/// Whether a replica or the metadata of this node is known to be corrupt.
fn integrity(subject: &Subject) -> Check {
    const NAME: &str = "integrity";
    let Some(corrupt) = subject.corruption() else {
        return Check::bad(NAME, "the logs are being opened", "wait");
    };
    let Some(worst) = corrupt.iter().min_by_key(|c| c.unrepaired.is_none()) else {
        return Check::well(NAME, "no known corruption");
    };
    let ranges: Vec<_> = corrupt.iter().map(ToString::to_string).collect();
    Check::bad(NAME, format!("corrupt ranges: {}", named(&ranges)), worst.next_step())
}

/// How many there are, and the first of them.
fn named(all: &[String]) -> String {
    let first = all[..all.len().min(NAMED_MAX)].join(", ");
    let more = if all.len() > NAMED_MAX { ", …" } else { "" };
    format!("{} ({first}{more})", all.len())
}

fn list(ids: impl Iterator<Item = i32>) -> String {
    ids.map(|id| id.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::Uuid,
        metadata::{
            PartitionRegistration, Position, Record,
            loader::image_of,
            record::{Partition, RegisterBroker},
        },
        quorum::ReplicaDescription,
    };

    fn seen(leader: Option<i32>, contact_ms: &[(i32, i64)]) -> QuorumDescription {
        let voter = |(id, last_fetch_ms): &(i32, i64)| ReplicaDescription {
            id: NodeId(*id),
            directory_id: Uuid::ZERO,
            log_end_offset: 9,
            last_fetch_ms: *last_fetch_ms,
            last_caught_up_ms: *last_fetch_ms,
        };
        QuorumDescription {
            leader: leader.map(NodeId),
            epoch: 4,
            high_watermark: 9,
            voters: contact_ms.iter().map(voter).collect(),
            observers: Vec::new(),
            endpoints: Vec::new(),
            dynamic: false,
            listener_name: String::new(),
        }
    }

    #[test]
    fn a_quorum_is_well_when_all_voters_follow() {
        let check =
            |leader, contacts: &[_]| voters(NodeId(1), &seen(leader, contacts), 10_000, 4000);
        assert!(check(Some(1), &[(1, 10_000), (2, 9000), (3, 6000)]).is_well());
        let two = check(Some(1), &[(1, 10_000), (2, 9000), (3, 5000)]);
        assert!(
            two.cause.contains("not fetching: 3 (voters: 1, 2, 3); 0 more may fail"),
            "{two:?}"
        );
        assert!(check(Some(2), &[(1, -1), (2, -1)]).is_well(), "only the leader hears them");
        let none = check(None, &[(1, -1), (2, -1)]);
        assert!(none.cause.contains("controllers 1, 2 cannot form a majority"), "{none:?}");
    }

    #[test]
    fn partitions_that_lack_replicas_are_named() {
        let id = Uuid([7; 16]);
        let partition = |partition, isr: &[i32]| {
            let isr: Vec<_> = isr.iter().copied().map(NodeId).collect();
            let (replicas, dirs) = ([NodeId(1), NodeId(2)], [Uuid::ZERO; 2]);
            let state = PartitionRegistration::new(&replicas, &dirs, &isr);
            Record::Partition(Partition { topic_id: id, partition, state })
        };
        let check = |partitions: Vec<Record>| {
            let topic = Record::Topic { name: "t".into(), id };
            let records = std::iter::once(topic).chain(partitions).collect::<Vec<_>>();
            replicas(&image_of(Position { offset: 9, epoch: 1 }, records).unwrap())
        };
        assert!(check(vec![partition(0, &[1, 2])]).is_well());
        let bad = check(vec![partition(0, &[1]), partition(1, &[])]);
        assert_eq!(bad.cause, "without a leader: 1 (t-1); with replicas out of sync: 1 (t-0)");
        assert_eq!(bad.next_step.as_deref(), Some("start the offline brokers: 1, 2"));
    }

    #[test]
    fn a_leader_that_has_lost_all_its_running_followers_is_named() {
        let (id, replicas) = (Uuid([7; 16]), [1, 2, 3].map(NodeId));
        let register = |id| {
            Record::RegisterBroker(RegisterBroker {
                id,
                incarnation: Uuid::ONE,
                epoch: Some(1),
                endpoints: Vec::new(),
                features: Vec::new(),
                rack: None,
                log_dirs: Vec::new(),
                fenced: false,
                in_controlled_shutdown: false,
                cordoned_dirs: None,
            })
        };
        let state = PartitionRegistration::new(&replicas, &[Uuid::ZERO; 3], &replicas[..1]);
        let mut records = Vec::from(replicas.map(register));
        records.push(Record::Topic { name: "t".into(), id });
        records.push(Record::Partition(Partition { topic_id: id, partition: 0, state }));
        let check = super::replicas(&image_of(Position { offset: 9, epoch: 1 }, records).unwrap());
        assert!(check.next_step.is_some_and(|next| next.contains("firewall of broker 1:")));
    }

    #[test]
    fn people_and_programs_are_told_the_same() {
        let checks = [Check::well("a", "fine"), Check::bad("b", "x\u{1b}y", "do it")];
        assert_eq!(text(&checks), "[+] a: fine\n[-] b: x\\u{1b}y\n    next: do it\n");
        let value: serde_json::Value = serde_json::from_str(&json(&checks)).unwrap();
        assert_eq!(value["ok"], false);
        assert_eq!(value["checks"][1]["next"], "do it");
    }
}
