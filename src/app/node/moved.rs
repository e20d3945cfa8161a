//! What a stop left of moves between log directories: a copy that is not whole is completed, one
//! whose replica is gone takes its place, and of two replicas of a partition the one stays that the
//! metadata knows (`LogManager.loadLog`, `recoverAbandonedFutureLogs`).
//!
//! A copy whose move cannot continue becomes a stray. Nothing was read back in its place, and what
//! the metadata lacks is no decision (`log/gate`).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    base::{TopicPartition, Uuid},
    log::{
        DirState, Leftover, Log, LogInit, Recovery,
        gate::Reason,
        integrity::read_back,
        names::{self, LeftoverKind},
    },
    metadata::Image,
    replica::{settings::PartitionSettings, table::ReplicaTable},
};

/// What becomes of partitions by moves that were under way.
#[derive(Debug, Default)]
pub(super) struct Settled {
    /// Directories (by number) whose replica of a partition is not the one that stays.
    pub(super) passed_over: BTreeSet<(usize, TopicPartition)>,
    /// Copies that became replicas.
    pub(super) promoted: Vec<(usize, TopicPartition)>,
    /// Copies to complete.
    resumed: Vec<(usize, Leftover)>,
}

/// The topic's id, and the directory that the metadata says; `None` for a partition that is not
/// this broker's.
fn assigned_dir(
    table: &ReplicaTable,
    image: &Image,
    tp: &TopicPartition,
) -> Option<(Uuid, Option<Uuid>)> {
    let topic = image.topics().by_name(&tp.topic)?;
    let partition = topic.partition(tp.partition).filter(|p| p.has_replica(table.node_id))?;
    Some((topic.id, partition.directory(table.node_id)))
}

/// Settles what `states`, the directories' contents, show of moves.
pub(super) fn settle(table: &ReplicaTable, states: &[DirState], image: &Image) -> Settled {
    let mut settled = Settled::default();
    let mut homes: BTreeMap<&TopicPartition, Vec<usize>> = BTreeMap::new();
    for (dir, state) in states.iter().enumerate() {
        for found in &state.partitions {
            homes.entry(&found.tp).or_default().push(dir);
        }
    }
    for (tp, dirs) in homes.iter().filter(|(_, dirs)| dirs.len() > 1) {
        pass_over(table, image, tp, dirs, &mut settled);
    }
    for (dir, state) in states.iter().enumerate() {
        for copy in state.leftovers.iter().filter(|l| l.fate == LeftoverKind::Future) {
            let tp = &copy.tp;
            let log_dir = &table.dirs()[dir].log_dir;
            let twice = settled.resumed.iter().any(|(_, l)| l.tp == *tp);
            match (assigned_dir(table, image, tp), homes.get(tp)) {
                (Some(_), Some(dirs)) if !dirs.contains(&dir) && !twice => {
                    settled.resumed.push((dir, copy.clone()));
                }
                (Some((_, assigned_dir)), None) if assigned_dir == Some(table.dirs()[dir].id) => {
                    log_dir.adopt_future(tp, &copy.name);
                    match log_dir.promote_future(tp) {
                        Ok(()) => settled.promoted.push((dir, tp.clone())),
                        Err(e) => {
                            tracing::error!(partition = %tp, "Ignoring the future replica: {e}")
                        }
                    }
                }
                (Some(_), None) => {
                    tracing::warn!(
                        copy = copy.name,
                        "Ignoring a future replica whose current replica was not found"
                    );
                }
                (Some(_), Some(_)) => {
                    let why = "the current replica is beside it, or another move continues";
                    keep_as_stray(table, dir, copy, why);
                }
                (None, _) => {
                    keep_as_stray(table, dir, copy, "the partition is not assigned to this broker");
                }
            }
        }
    }
    settled
}

/// Renames the future replica `copy` in directory `dir` to `*-stray`, which is kept and reported.
fn keep_as_stray(table: &ReplicaTable, dir: usize, copy: &Leftover, why: &str) {
    let log_dir = &table.dirs()[dir].log_dir;
    let unique = table.entropy.uuid();
    tracing::warn!(copy = copy.name, "Renaming the future replica to *-stray: {why}");

    log_dir.adopt_future(&copy.tp, &copy.name);
    match log_dir.set_aside(&copy.tp, unique) {
        Ok(()) => log_dir.note_stray(&names::doomed_dir(&copy.tp, unique, LeftoverKind::Stray)),
        Err(e) => tracing::error!(copy = copy.name, "Failed to rename the future replica: {e}"),
    }
}

/// The move of `tp` ended between the two renames, or somebody put a directory back.
fn pass_over(
    table: &ReplicaTable,
    image: &Image,
    tp: &TopicPartition,
    dirs: &[usize],
    settled: &mut Settled,
) {
    let assigned_dir = assigned_dir(table, image, tp).and_then(|(_, assigned_dir)| assigned_dir);
    let known = dirs.iter().copied().find(|d| Some(table.dirs()[*d].id) == assigned_dir);
    let stays = known.or_else(|| dirs.first().copied());
    for dir in dirs.iter().copied().filter(|d| Some(*d) != stays) {
        let at = &table.dirs()[dir];
        // Sizes cannot separate a finished move from a replica recreated while this disk was away.
        let read_back = known.and_then(|known| {
            read_back::compare(tp, &at.log_dir, &table.dirs()[known].log_dir).ok().flatten()
        });
        tracing::warn!(
            partition = %tp, dir = %at.name,
            "Found a second replica on this broker; {}",
            match read_back.is_some() {
                true => "deleting it",
                false => "renaming it to *-stray, as it may have records that the other lacks",
            }
        );
        let (now, unique) = (table.clock.now(), table.entropy.uuid());
        let renamed = match read_back {
            Some(proof) => {
                at.log_dir.delete_log(tp, Reason::MovedToDirectory(proof), unique, now.mono)
            }
            None => at.log_dir.keep_as_stray(tp, unique),
        };
        if let Err(e) = renamed {
            tracing::error!(partition = %tp, "Failed to rename the second replica: {e}");
        }
        settled.passed_over.insert((dir, tp.clone()));
    }
}

/// Opens the copies that are to be completed, and goes on with them. To be called when their
/// replicas are open.
pub(super) fn resume(
    table: &ReplicaTable,
    settled: Settled,
    image: &Image,
    settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
) {
    for (dir, copy) in settled.resumed {
        let (log_dir, now) = (&table.dirs()[dir].log_dir, table.clock.now());
        let slot = assigned_dir(table, image, &copy.tp)
            .and_then(|(topic_id, _)| table.by_id(topic_id, copy.tp.partition));
        let Some(slot) = slot else {
            tracing::warn!(
                copy = copy.name,
                "Ignoring a future replica whose current replica was not opened"
            );
            continue;
        };
        log_dir.adopt_future(&copy.tp, &copy.name);
        let init = LogInit {
            tp: copy.tp.clone(),
            topic_id: Some(slot.topic_id),
            config: Arc::clone(&settings(&slot.topic).log),
            log_start: 0,
            first_dirty: None,
            // Copies have no place in checkpoints, and are few.
            recovery: Recovery::Unclean { recovery_point: 0 },
        };
        match Log::open(Arc::clone(log_dir), init, now) {
            Ok(log) => table.resume_move(&slot, dir, log),
            Err(e) => keep_as_stray(table, dir, &copy, &format!("it failed to open: {e}")),
        }
    }
}
