//! What metrics, `vltava backup status` and `vltava doctor` say of the points. It all comes from the
//! newest point that was written, and never from what is under way.

use std::time::Duration;

use super::{
    Service,
    expiry::last_kept_longer,
    load_driver::LoadError,
    names,
    point::{Point, UNKNOWN_AGE_MS, is_exact},
    restore,
};
use crate::{
    base::civil::rfc3339,
    config::{mirror::ORIGIN, tier::BACKUP_AGE},
    metadata::{
        Image, ResourceType,
        backup::{Backups, Restore, Stage},
        tiers::Key,
    },
    pb::backup::{Partition, Selection, Status},
};

/// Partitions that one line names.
const NAMES_MAX: usize = 5;
const HIDDEN: &str = "the details need Describe on all topics";

/// The numbers of a broker that expects points.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gauges {
    /// Of the newest point; 0 if there is none.
    pub number: u64,
    /// A restore from it lacks nothing that is older. Without one: for how long there has been none.
    pub age_ms: u64,
    /// The same of the newest exact point.
    pub exact_age_ms: u64,
    /// Its partitions that are behind.
    pub behind: u64,
    /// The partitions whose logs have lost records that a kept point has.
    pub forked: u64,
    /// For how long the last round delayed commits here.
    pub commit_delay: Duration,
}

/// The name of `entry` in `point`.
#[must_use]
pub fn name_in(point: &Point, entry: &Partition) -> String {
    let topic = point.topics().iter().find(|topic| topic.id == entry.topic_id);
    let id = || names::uuid(&entry.topic_id).to_string();
    format!("{}-{}", topic.map_or_else(id, |topic| topic.name.clone()), entry.index)
}

/// Why `point` is not exact; empty if it is.
#[must_use]
pub fn flaws(point: &Point) -> Vec<String> {
    let header = &point.header;
    if is_exact(header) {
        return Vec::new();
    }

    let mut lines = Vec::new();
    if header.behind > 0 {
        let behind = point.body.partitions.iter().filter(|entry| entry.is_behind);
        let named: Vec<_> = behind.take(NAMES_MAX).map(|entry| name_in(point, entry)).collect();
        lines.push(format!(
            "{} partitions lack their newest records, such as {}",
            header.behind,
            named.join(", ")
        ));
    }
    lines
        .push("a transaction may be restored in part, and offsets may not match the output".into());
    lines.extend(point.body.doubts.iter().cloned());
    lines
}

/// The records that the logs have lost, and that only points before `before` have.
pub(super) fn fork_notes(point: &Point, before: u64) -> impl Iterator<Item = String> {
    let forked =
        point.body.partitions.iter().filter(move |entry| (1..before).contains(&entry.forked_after));
    forked.take(NAMES_MAX).map(|entry| {
        let (name, number) = (name_in(point, entry), entry.forked_after);
        let topic = name.rsplit_once('-').map_or("", |(topic, _)| topic);
        format!(
            "the log of {name} has lost records that restore point {number} has. Until that \
             expires, `vltava restore run --point {number} --topic {topic} --as NAME` gets them"
        )
    })
}

/// The deleted topics and lost records that no point has once the sorted `numbers` are gone.
pub(super) fn last_copies_note(point: &Point, numbers: &[u64]) -> Option<String> {
    let goes = |number: u64| numbers.binary_search(&number).is_ok();
    let topics = point.body.departed.iter().filter(|topic| goes(topic.last_point));
    let logs = point.body.partitions.iter().filter(|entry| goes(entry.forked_after));

    let mut names: Vec<_> =
        topics.map(|topic| format!("the deleted topic {}", topic.name)).collect();
    names.extend(logs.map(|entry| format!("the lost records of {}", name_in(point, entry))));
    let more = names.split_off(names.len().min(NAMES_MAX)).len();
    names.extend((more > 0).then(|| format!("and {more} more")));
    (!names.is_empty()).then(|| format!("no later point has {}", names.join(", ")))
}

/// How to make a lowered retention apply, if earlier points prevent that.
fn retention_note(point: &Point, retention_ms: i64) -> Option<String> {
    let last = last_kept_longer(&point.body.generations, point.header.clock_ms, retention_ms)?;
    Some(format!(
        "the points up to {last} have a longer retention than is configured now, and no later one \
         expires before them: `vltava backup expire --before {}` deletes them",
        last + 1
    ))
}

fn describe_restore(image: &Image, restore: &Restore, status: &mut Status) {
    let number = restore.source.map_or(0, |source| source.number);
    let topics = restore.topics.iter().filter_map(|selection| selection.topic.as_ref());
    status.topics = topics.map(|topic| topic.name.clone()).collect();
    status.loading = restore::loading(image, restore.id).count() as u32;
    let bare = |selection: &Selection| Selection { topic: None, ..selection.clone() };
    let topics = restore.topics.iter().map(bare).collect();
    status.restore = Some(Restore { topics, token: String::new(), ..restore.clone() });

    let what = match (restore.is_whole, status.topics.first()) {
        (false, Some(topic)) => format!("the restore of topic {topic} from point {number}"),
        _ => format!("the restore from point {number}"),
    };
    match restore.stage() {
        Stage::Done => {}
        Stage::Aborted if !restore.is_whole => {}
        Stage::Aborted => {
            let why = if restore.failure.is_empty() { "by an operator" } else { &restore.failure };
            status.problems.push(format!(
                "{what} was aborted ({why}), so this cluster is incomplete and writes no backup: \
                 restore into a newly formatted one"
            ));
        }
        Stage::Claiming | Stage::Creating | Stage::Loading => status.problems.push(format!(
            "{what} is unfinished, and goes on by itself: repeat `vltava restore run` to watch it, \
             or add --abort"
        )),
    }
}

impl Service {
    /// `None` unless this broker expects points.
    #[must_use]
    pub fn gauges(&self) -> Option<Gauges> {
        let now = self.now().mono;
        let timeline = Backups::of(self.host.image().tiers()).state()?.timeline;
        let memory = self.memory.lock();
        let waited_ms = super::writer_driver::millis(now.since(memory.on_since?));
        let mut gauges = Gauges {
            number: 0,
            age_ms: waited_ms,
            exact_age_ms: waited_ms,
            behind: 0,
            forked: 0,
            commit_delay: memory.commit_delay,
        };

        // A point from before a restore says nothing of what has been written since.
        let known = memory.known.as_ref();
        let point = known.and_then(|known| known.point.as_ref());
        if let Some((known, point)) = known.zip(point.filter(|p| p.body.timeline == timeline)) {
            let age_ms = known.age_ms(now);
            gauges.number = point.header.number;
            gauges.age_ms = age_ms.saturating_add(point.behind_ms());
            gauges.exact_age_ms = age_ms.saturating_add(point.header.last_exact_ms);
            gauges.behind = point.header.behind.into();
            gauges.forked =
                point.body.partitions.iter().filter(|p| p.forked_after > 0).count() as u64;
        }
        Some(gauges)
    }

    /// By what this broker has last read of the bucket. Without `names_topics` it has no details.
    #[must_use]
    pub fn status(&self, names_topics: bool) -> Status {
        let image = self.host.image();
        let backups = Backups::of(image.tiers());
        let mut status = Status { state: backups.state(), ..Status::default() };
        if let Some(restore) = backups.last_restore() {
            describe_restore(&image, restore, &mut status);
        }
        if names_topics {
            self.describe_loads(&mut status);
            self.describe_progress(&mut status);
        } else {
            status.topics.clear();
            status.problems.fill(format!("a restore is unfinished or was aborted: {HIDDEN}"));
        }
        if !backups.is_incomplete() && !self.tier.is_read_only() {
            self.describe_points(&image, names_topics, &mut status);
            self.describe_old_backup(&image, &mut status);
        }
        status
    }

    fn describe_loads(&self, status: &mut Status) {
        let (problem, errors) = {
            let restoring = &self.memory.lock().restoring;
            (restoring.problem.clone(), restoring.load_errors.clone())
        };
        status.restore_problem = problem.unwrap_or_default();
        // The errors of an aborted restore outlast it by a pause of the loader.
        let image = self.host.image();
        let loads = Backups::of(image.tiers()).loads();
        for (key, error) in errors.into_iter().rev().filter(|(key, _)| loads.contains_key(key)) {
            let line = format!("{}: {error}", self.name_of(key));
            match error {
                LoadError::Defect(_) => status.restore_defect = line,
                LoadError::Failed(_) => status.restore_problem = line,
            }
        }

        let degraded = |key: &Key| {
            let partition = image.topics().partition(key.0, key.1)?;
            let replicas = partition.replicas.len();
            let in_sync = if partition.leader.is_some() { partition.isr.len() } else { 0 };
            // A broker without a replica leaves this to those that have one.
            let needed = self.table.min_insync_replicas(*key).unwrap_or(1);
            (in_sync < needed.min(replicas)).then(|| {
                format!(
                    "{} has {in_sync} of {replicas} replicas in sync, and cannot finish below \
                     min.insync.replicas",
                    self.name_of(*key)
                )
            })
        };
        if status.restore_problem.is_empty() {
            status.restore_problem = loads.keys().find_map(degraded).unwrap_or_default();
        }
    }

    fn describe_points(&self, image: &Image, names_topics: bool, status: &mut Status) {
        let settings = self.host.settings();
        let point = self.newest();
        let (failure, housekeeping_failure) = {
            let memory = self.memory.lock();
            (memory.failure.clone(), memory.housekeeping_failure.clone())
        };

        let Some(gauges) = self.gauges() else {
            if status.state.is_none() && self.tier.awaits_points(image) {
                status
                    .problems
                    .extend(failure.map(|why| format!("the backup cannot start: {why}")));
            } else if point.is_some() {
                status.notes.push(format!(
                    "restore points do not expire while {BACKUP_AGE} is off, and keep the tier \
                     from deleting: `vltava backup expire --all` removes them"
                ));
            }
            return;
        };

        let point = point.filter(|point| point.header.number == gauges.number);
        let flaws = point.as_deref().map(flaws).unwrap_or_default();
        let is_late = |ms: u64| settings.is_on() && ms > settings.age_ms.unsigned_abs().max(1000);
        let cause = || {
            let all: Vec<_> = failure.iter().chain(&flaws).map(String::as_str).collect();
            let unknown = "no point has been written since: see the brokers' logs";
            match all[..] {
                [] => unknown.to_owned(),
                _ if !names_topics => HIDDEN.to_owned(),
                _ => all.join("; "),
            }
        };
        if self.memory.lock().known.as_ref().is_some_and(|known| known.lacks_promoted(image)) {
            status.problems.push("promoted mirror topics are in no restore point yet".to_owned());
        }
        if gauges.age_ms >= UNKNOWN_AGE_MS {
            status.problems.push(format!("no restore point is complete yet: {}", cause()));
        } else if is_late(gauges.age_ms) {
            status.problems.push(format!(
                "a restore can lack what is up to {} s old, although {BACKUP_AGE}={}: {}",
                gauges.age_ms.div_ceil(1000),
                settings.age_ms,
                cause()
            ));
        } else if is_late(gauges.exact_age_ms / 2) {
            let seconds = gauges.exact_age_ms / 1000;
            status
                .problems
                .push(format!("no restore point has been exact for {seconds} s: {}", cause()));
        }
        status.problems.extend(
            housekeeping_failure
                .map(|why| format!("restore points are not checked or expired: {why}")),
        );

        status.notes.push(match &point {
            None => "no restore point of this cluster was found in the bucket".to_owned(),
            Some(point) => format!(
                "the newest restore point is number {}, as of {}, and is {}",
                point.header.number,
                rfc3339(point.header.taken_ms),
                if is_exact(&point.header) { "exact" } else { "not exact" }
            ),
        });
        status.notes.extend(
            point
                .as_deref()
                .filter(|_| names_topics)
                .into_iter()
                .flat_map(|point| fork_notes(point, u64::MAX)),
        );
        status.notes.extend(point.and_then(|point| retention_note(&point, settings.retention_ms)));
        if image.configs().of_kind(ResourceType::Topic).any(|(_, keys)| keys.contains_key(ORIGIN)) {
            status.notes.push("mirror topics are in no point until they are promoted".to_owned());
        }
    }

    fn describe_old_backup(&self, image: &Image, status: &mut Status) {
        if !image.tiers().heads().values().any(|head| head.is_backup && head.has_segments()) {
            return;
        }

        // Not `Tier::needs_old_backup`: a broker that has just started knows no point yet.
        let is_replaced = Backups::of(image.tiers()).is_active()
            || self.newest().is_some_and(|point| point.header.was_complete);
        if self.host.settings().is_on() && !is_replaced {
            let problem = "until the first restore point is complete, no backup has all records: \
                           the old one gets no new ones, and points lack offline partitions. Bring \
                           all partitions online, and wait for the upload";
            status.problems.push(problem.to_owned());
        } else {
            let note =
                "the backup from before the restore points stays until `vltava bucket clean`";
            status.notes.push(note.to_owned());
        }
    }
}
