//! Loading of the partition logs at boot: in parallel, a few threads a directory; after an unclean
//! stop with recovery. A replica that the cluster has moved away meanwhile is deleted. Anything else
//! that the image does not know is set aside as stray, and left alone where the image knows nothing at
//! all of what a directory holds.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, PoisonError},
};

use crate::{
    base::{LeaderEpoch, Now, TopicPartition, Uuid},
    config::registry::{EXCLUSIVE, PROTECTION},
    log::{
        CleanEntry, DirState, FoundPartition, Log, LogError,
        dir::created,
        gate::Reason,
        integrity::{FiledEpochs, Manifest, OtherCopies, outline, skip_gaps},
        names::LeftoverKind,
    },
    metadata::{Image, backup::Backups},
    node::moved::{self, Settled},
    record::retain::placeholder,
    replica::{
        dirs::space_driver,
        maintenance_driver,
        partition::{Partition, made_durable},
        settings::{PartitionSettings, Writers},
        table::ReplicaTable,
    },
};

/// One log to open.
struct Job {
    tp: TopicPartition,
    topic_id: Uuid,
    known: Option<CleanEntry>,
    leader_epoch: Option<LeaderEpoch>,
    settings: Arc<PartitionSettings>,
}

/// Opens every partition that lies in the directories and that the image gives to this broker, and
/// puts it into `table`. `states` are the directories' contents, in the order of the table's. With
/// no thread at all (0) the caller's does the work.
pub fn load_all(
    table: &ReplicaTable,
    states: &[DirState],
    image: &Image,
    threads_per_dir: usize,
    settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
) {
    // A read error takes the directory offline, so none of its logs is opened.
    let manifests: Vec<_> = table
        .dirs()
        .iter()
        .zip(states)
        .map(|(dir, state)| Manifest::read(&dir.log_dir, state).unwrap_or_default())
        .collect();
    for (dir, state) in table.dirs().iter().zip(states) {
        if !state.clean && !state.partitions.is_empty() {
            tracing::info!(
                "Recovering {} logs in {}: no clean shutdown file was found, as after a crash",
                state.partitions.len(),
                dir.log_dir.path().display()
            );
        }
        // A failure takes the directory offline, and is reported then.
        _ = dir.log_dir.take_marker();
    }
    for (dir, manifest) in manifests.iter().enumerate() {
        drop_reassigned(table, dir, manifest, image);
    }
    settle_deleted(table, states, image, settings);
    let settled = moved::settle(table, states, image);
    let mut plans: Vec<VecDeque<Job>> = Vec::new();
    let found = states.iter().flat_map(|s| &s.partitions).map(|p| &p.tp);
    let mut found: BTreeSet<_> = found.chain(settled.promoted.iter().map(|(_, tp)| tp)).collect();
    for (dir, state) in states.iter().enumerate() {
        let lost =
            belonging_here(table, dir, &manifests[dir], image).filter(|tp| found.insert(*tp));
        let promoted = settled.promoted.iter().filter(|(at, _)| *at == dir).map(|(_, tp)| tp);
        let unlisted = promoted.chain(lost).cloned().collect();
        let here = FoundDir { table, dir, state, manifest: &manifests[dir], image };
        plans.push(plan(&here, unlisted, &settled, settings));
    }
    table.recovery.found(plans.iter().map(VecDeque::len).sum());
    std::thread::scope(|scope| {
        for (dir, (state, jobs)) in states.iter().zip(plans).enumerate() {
            let (log_dir, manifests) = (&table.dirs()[dir].log_dir, &manifests[..]);
            // A failure takes the directory offline, and is reported then.
            let settle = move || _ = log_dir.settle();
            if threads_per_dir == 0 {
                if !state.clean {
                    settle();
                }
                jobs.into_iter().for_each(|job| open(table, dir, (states, manifests), image, job));
                continue;
            }
            if !state.clean {
                spawn_or_run(scope, settle);
            }
            let workers = threads_per_dir.min(jobs.len());
            let jobs = Arc::new(Mutex::new(jobs));
            for _ in 0..workers {
                let jobs = Arc::clone(&jobs);
                spawn_or_run(scope, move || {
                    loop {
                        let job = jobs.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
                        let Some(job) = job else { break };
                        open(table, dir, (states, manifests), image, job);
                    }
                });
            }
        }
    });
    moved::resume(table, settled, image, settings);
    let originals = states.iter().zip(table.dirs()).filter(|(_, dir)| !dir.log_dir.is_copy());
    table.expect_found(originals.flat_map(|(state, _)| &state.high_watermarks));
    for dir in table.dirs() {
        // A failure takes the directory offline, which logs it.
        if dir.log_dir.mark_running().is_ok() {
            created::begin_run(&dir.log_dir);
        }
    }
    for (state, _) in states.iter().zip(&manifests).filter(|(_, manifest)| !manifest.is_valid()) {
        warn_of_short_logs(table, state, image);
    }
    // What recovery has cut must not be looked for again.
    if table.all().iter().any(|slot| slot.checkpoint_due()) {
        maintenance_driver::write_recovery_points(table);
    } else {
        maintenance_driver::write_manifests(table);
    }
}

/// Without a manifest, checkpoints that are ahead of a log do not prove a loss: they may describe a deleted
/// topic of the same name. The operator can tell.
fn warn_of_short_logs(table: &ReplicaTable, state: &DirState, image: &Image) {
    for tp in state.recovery_points.keys() {
        let partition = image.topics().by_name(&tp.topic).and_then(|t| t.partition(tp.partition));
        let slot = table.by_name(&tp.topic, tp.partition);
        // The high watermark starts from the checkpoint, but not above the log end offset.
        let end = slot.map_or(0, |slot| slot.status(table.clock.now()).high_watermark);
        let checkpointed = state.checkpointed_end(tp);
        if end < checkpointed && partition.is_some_and(|p| p.has_replica(table.node_id)) {
            tracing::warn!(
                partition = %tp,
                "The log ends at offset {end}, but the checkpoints say {checkpointed}. Unless the \
                 topic was recreated, this replica has lost records: restore the whole log \
                 directory, with its hidden files"
            );
        }
    }
}

/// The partitions that directory `dir` held and should still hold. One whose directory is gone is
/// opened as corrupt, not created empty.
fn belonging_here<'a>(
    table: &ReplicaTable,
    dir: usize,
    manifest: &'a Manifest,
    image: &Image,
) -> impl Iterator<Item = &'a TopicPartition> {
    manifest.logs.iter().filter_map(move |(tp, entry)| {
        let topic = image.topics().by_id(entry.topic_id).filter(|t| t.name == tp.topic);
        let topic =
            topic.filter(|_| table.trash_dir_of((entry.topic_id, tp.partition)).is_none())?;
        let assigned = topic.partition(tp.partition)?.directory(table.node_id)?;
        (assigned.is_reserved() || assigned == table.dirs()[dir].id).then_some(tp)
    })
}

/// Takes the replicas that were reassigned meanwhile out of the manifest, before their logs are renamed.
/// If one is assigned back, a start after a power cut must not take it for lost.
fn drop_reassigned(table: &ReplicaTable, dir: usize, manifest: &Manifest, image: &Image) {
    let reassigned = manifest.logs.iter().filter(|(tp, entry)| {
        let partition = image.topics().partition(entry.topic_id, tp.partition);
        partition.is_some_and(|p| !p.has_replica(table.node_id))
    });
    let reassigned: BTreeSet<_> = reassigned.map(|(tp, _)| tp.clone()).collect();
    let dir = &table.dirs()[dir];
    if !reassigned.is_empty()
        && let Err(e) = Manifest::forget(&dir.log_dir, &reassigned)
    {
        tracing::warn!(dir = dir.name, "Failed to write the manifest: {e}");
    }
}

/// Takes over the trashed logs that are still of use, and has the other deleted ones removed.
fn settle_deleted(
    table: &ReplicaTable,
    states: &[DirState],
    image: &Image,
    settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
) {
    for (dir, state) in table.dirs().iter().zip(states) {
        let (log_dir, now) = (&dir.log_dir, table.clock.now().mono);
        for leftover in state.leftovers.iter().filter(|l| l.fate == LeftoverKind::Delete) {
            let key = leftover.id().map(|id| (id, leftover.tp.partition));
            if let Some(key) = key.filter(|key| table.keeps_trashed(*key, image)) {
                log_dir.adopt_trashed(key, leftover.name.clone());
                continue;
            }
            // It is unknown how much of the delay had passed.
            let delay = settings(&leftover.tp.topic).log.file_delete_delay_ms;
            let due = now.after_ms(delay);
            let Some(key) = key.filter(|(id, _)| image.topics().by_id(*id).is_some()) else {
                log_dir.delete_leftover(leftover, Reason::Resumed, due);
                continue;
            };

            // The replica may be assigned back, and a later start must not adopt what is left of it.
            log_dir.adopt_trashed(key, leftover.name.clone());
            let logs = [(key, table.entropy.uuid())];
            if let Err(e) = log_dir.delete_trashed(&logs, Reason::Resumed, due) {
                tracing::warn!(dir = dir.name, "Failed to remove {}: {e}", leftover.name);
            }
        }
    }
}

/// One log directory as it was found.
struct FoundDir<'a> {
    table: &'a ReplicaTable,
    dir: usize,
    state: &'a DirState,
    manifest: &'a Manifest,
    image: &'a Image,
}

fn plan(
    here: &FoundDir<'_>,
    unlisted: Vec<TopicPartition>,
    settled: &Settled,
    settings: &mut dyn FnMut(&str) -> Arc<PartitionSettings>,
) -> VecDeque<Job> {
    let FoundDir { table, dir, state, image, .. } = *here;
    let mut jobs = VecDeque::new();
    let mut cache: BTreeMap<Arc<str>, Arc<PartitionSettings>> = BTreeMap::new();
    let unlisted = unlisted.into_iter().map(|tp| FoundPartition { tp, known: None });
    let found = state.partitions.iter().cloned().chain(unlisted);
    let is_foreign = !state.partitions.is_empty() && !knows_any(table, dir, state, image);
    if is_foreign {
        tracing::error!(
            dir = table.dirs()[dir].name,
            partitions = state.partitions.len(),
            "Leaving all local partitions untouched: none of their topics is in the cluster \
             metadata. They belong to another cluster, or the metadata was lost, or all were \
             deleted"
        );
    }
    // Its replicas are that broker's, so the image does not say that they have left this one.
    let id = table.dirs()[dir].id;
    let mut others = image.brokers().iter().filter(|b| b.id != table.node_id && !id.is_reserved());
    let owner = others.find(|b| b.log_dirs.contains(&id)).map(|b| b.id);
    if let Some(owner) = owner {
        tracing::error!(
            dir = table.dirs()[dir].name,
            "Leaving the partitions of broker {owner} untouched: the directory is registered as \
             that broker's. Correct node.id, or format an empty directory"
        );
    }
    let positions = space_driver::position(image).zip(table.dirs()[dir].log_dir.assigned_at());
    let is_later = positions.is_some_and(|(now, then)| now.follows(&then));
    for found in found.filter(|f| !settled.passed_over.contains(&(dir, f.tp.clone()))) {
        let topic = image.topics().by_name(&found.tp.topic);
        let mine = topic.filter(|t| {
            t.partition(found.tp.partition).is_some_and(|p| p.has_replica(table.node_id))
        });
        let Some(topic) = mine else {
            if is_foreign || owner.is_some() {
                table.dirs()[dir].log_dir.note_stray(&found.tp.to_string());
            } else if is_later && here.was_moved_away(&found.tp) {
                here.delete(&found.tp, settings(&found.tp.topic).log.file_delete_delay_ms);
            } else {
                here.set_aside(&found.tp, "the partition is not assigned to this broker");
            }
            continue;
        };
        let settings =
            cache.entry(Arc::clone(&topic.name)).or_insert_with(|| settings(&topic.name));
        jobs.push_back(Job {
            tp: TopicPartition::new(Arc::clone(&topic.name), found.tp.partition),
            topic_id: topic.id,
            known: found.known,
            leader_epoch: topic.partition(found.tp.partition).map(|p| p.leader_epoch),
            settings: Arc::clone(settings),
        });
    }
    jobs
}

/// Whether any of the partitions in a directory is of a topic that the cluster has. If not, `image`
/// is no reason to rename them: it may be of another cluster, or a new one's.
fn knows_any(table: &ReplicaTable, dir: usize, state: &DirState, image: &Image) -> bool {
    let log_dir = &table.dirs()[dir].log_dir;
    state.partitions.iter().any(|found| {
        let noted = found.known.map(|k| k.topic_id).filter(|id| !id.is_zero());
        match noted.or_else(|| log_dir.topic_id(&found.tp).ok().flatten()) {
            Some(id) => {
                image.topics().by_id(id).is_some() || image.management().deleted().contains_key(&id)
            }
            None => image.topics().by_name(&found.tp.topic).is_some(),
        }
    })
}

fn open(
    table: &ReplicaTable,
    dir: usize,
    (states, manifests): (&[DirState], &[Manifest]),
    image: &Image,
    job: Job,
) {
    let config = Arc::clone(&job.settings.log);
    // A log that was moved by hand must still hold what its old directory recorded.
    let has_log = |at: &usize| manifests[*at].has(&job.tp, job.topic_id);
    let old_dirs = (0..states.len()).filter(|at| states[*at].clean && job.known.is_none());
    let found_in = std::iter::once(dir).chain(old_dirs).find(has_log);
    let (state, manifest) = (&states[found_in.unwrap_or(dir)], &manifests[found_in.unwrap_or(dir)]);
    let (init, mut expected) = manifest.plan(state, &job.tp, Some(job.topic_id), job.known, config);
    expected.is_topic_id_certain = found_in.is_some();
    let log_dir = Arc::clone(&table.dirs()[dir].log_dir);
    // A copy's metadata and epoch files may be much older than its segments.
    expected.epoch_max = job.leader_epoch.filter(|_| !log_dir.is_copy());
    let outline = outline(manifest, &job.tp, job.topic_id);
    let needs_epochs = expected.start.is_none() && !state.clean;
    let filed = needs_epochs.then(|| FiledEpochs::read(&log_dir, &job.tp)).flatten();

    let opened = Log::open_or_defer(log_dir, init, expected, outline, table.clock.now());
    let opened = opened.map(|(log, full)| {
        if let Some(e) = full {
            tracing::error!(partition = %job.tp, "The log is offline until there is space: {e}");
        }
        log
    });
    let opened =
        opened.map(|log| without_gaps(table, log, elsewhere(image, job.topic_id, &job.tp)));
    let opened = opened.map(|mut log| {
        if log.dir().is_copy()
            && is_sole_registry_log(image, &job)
            && let Err(e) = mark_lost_end(&mut log, table.clock.now())
        {
            tracing::error!(
                partition = %job.tp,
                "Failed to mark the copy for the schema registry, which may assign ids again: {e}. \
                 In IMPORT mode, register a schema with an id above all known ids"
            );
        }
        log
    });
    let opened = opened.and_then(|log| made_durable(log, &job.settings, table.clock.now()));
    table.recovery.opened();
    match opened {
        Ok(mut log) => {
            let checkpointed = state.high_watermarks.get(&job.tp).copied();
            // The manifest is at least as new as the checkpoint, and has a checksum.
            let mark = match (expected.start, checkpointed, filed) {
                (Some(_), ..) => expected.acknowledged,
                (None, Some(mark), Some(filed)) => filed.confirm(&mut log, mark, table.clock.now()),
                (None, mark, _) => mark.unwrap_or_else(|| log.log_start_offset()),
            };
            let partition = Partition::new(Arc::clone(&table.brokers), log, job.settings, mark);
            table.add(&job.tp, job.topic_id, dir, partition);
        }
        Err(LogError::InconsistentTopicId { .. }) => {
            let here =
                FoundDir { table, dir, state: &states[dir], manifest: &manifests[dir], image };
            here.set_aside(&job.tp, "it belongs to another topic of the same name");
        }
        Err(e) => tracing::error!(partition = %job.tp, "Failed to open the log: {e}"),
    }
}

/// Where else than on this broker `image` has the records of a partition.
pub(crate) fn elsewhere(image: &Image, topic_id: Uuid, tp: &TopicPartition) -> OtherCopies {
    if image.topics().partition(topic_id, tp.partition).is_none_or(|p| p.replicas.len() > 1) {
        return OtherCopies::Replicas;
    }
    let head = image.tiers().heads().get(&(topic_id, tp.partition)).filter(|head| !head.is_backup);
    head.map_or(OtherCopies::NOWHERE, |head| OtherCopies::Below(head.end()))
}

/// Skips what a copy lacks between two segments, unless it can be fetched from `elsewhere`.
fn without_gaps(table: &ReplicaTable, log: Log, elsewhere: OtherCopies) -> Log {
    if !log.dir().is_copy() {
        return log;
    }
    let (tp, log) = (log.topic_partition().clone(), RefCell::new(log));
    match skip_gaps(&log, elsewhere, table.clock.now()) {
        Ok(gaps) => {
            for gap in gaps {
                tracing::warn!(
                    partition = %tp,
                    "Skipping offsets {} to {}: the copy lacks them, and there is no other replica",
                    gap.start, gap.end - 1,
                );
            }
        }
        Err(e) => tracing::error!(partition = %tp, "Failed to skip what the copy lacks: {e}"),
    }
    log.into_inner()
}

/// Whether the schema registry writes this log, and nothing else can supply its next offset: no
/// other replica, mirror source or restore.
fn is_sole_registry_log(image: &Image, job: &Job) -> bool {
    let configs = image.configs().topic(&job.tp.topic);
    let head = image.tiers().heads().get(&(job.topic_id, job.tp.partition));
    let is_restoring = Backups::of(image.tiers()).is_loading(job.topic_id)
        || head.is_some_and(|head| head.is_restoring);

    configs.get(PROTECTION).is_some_and(|value| value.trim() == EXCLUSIVE)
        && elsewhere(image, job.topic_id, &job.tp) == OtherCopies::NOWHERE
        && job.settings.writers == Writers::Clients
        && !is_restoring
}

/// The original of a copy may have assigned more schema ids. A placeholder at the end of the log
/// makes the registry skip them, whenever and wherever it runs next.
fn mark_lost_end(log: &mut Log, now: Now) -> Result<(), LogError> {
    let epoch = log.latest_epoch(now)?.unwrap_or(0);
    let batch = placeholder(log.log_end_offset(), 0, epoch);
    log.append_follower(&batch, epoch, now).map(drop)
}

impl FoundDir<'_> {
    /// Whether the log of `tp` was a replica in the last run, and the image, which must be a later
    /// state of that run's metadata, has its partition on other brokers.
    fn was_moved_away(&self, tp: &TopicPartition) -> bool {
        let Self { table, dir, image, manifest, .. } = *self;
        let log_dir = &table.dirs()[dir].log_dir;
        // Without a manifest, nothing shows that the log is young, or which epochs it has.
        let is_young = |id| manifest.is_valid() && created::contains(log_dir, id, tp.partition);
        let was_own = |id| manifest.has(tp, id) || is_young(id);
        let id = log_dir.topic_id(tp).ok().flatten();
        let id = id.filter(|id| was_own(*id) && !image.holds_deletion());
        id.and_then(|id| image.topics().partition(id, tp.partition)).is_some_and(|p| {
            // Metadata that lacks one of the log's epochs was restored from an older copy.
            let is_current = manifest.last_epoch(tp) <= Some(p.leader_epoch);
            // It was this directory that changed brokers.
            let is_here =
                p.replicas.iter().any(|id| p.directory(*id) == Some(table.dirs()[dir].id));
            is_current && !is_here && !p.has_replica(table.node_id)
        })
    }

    fn delete(&self, tp: &TopicPartition, delay_ms: i64) {
        let Self { table, dir, image, .. } = *self;
        let reason = Reason::Reassigned { metadata_offset: image.position.offset };
        let (unique, due) = (table.entropy.uuid(), table.clock.now().mono.after_ms(delay_ms));
        if let Err(e) = table.dirs()[dir].log_dir.delete_log(tp, reason, unique, due) {
            tracing::error!(partition = %tp, "Failed to delete the replica: {e}");
        }
    }

    /// Moves the directory of `tp` out of the way. Its topic may have been deleted while this
    /// broker was down, and be kept for undelete or have another name now.
    fn set_aside(&self, tp: &TopicPartition, why: &str) {
        let Self { table, dir, image, .. } = *self;
        let log_dir = &table.dirs()[dir].log_dir;
        let id = log_dir.topic_id(tp).ok().flatten().filter(|id| {
            let key = (*id, tp.partition);
            table.keeps_trashed(key, image) && table.trash_dir_of(key).is_none()
        });
        let moved = match id {
            Some(id) => {
                log_dir.move_to_trash(&[(tp.clone(), id, self.manifest.marks(self.state, tp, id))])
            }
            None => {
                tracing::warn!(partition = %tp, "Renaming the directory to *-stray: {why}");
                log_dir.keep_as_stray(tp, table.entropy.uuid())
            }
        };
        if let Err(e) = moved {
            tracing::error!(partition = %tp, "Failed to rename the stray directory: {e}");
        }
    }
}

/// Runs `work` on this thread if no other can start.
fn spawn_or_run<'a>(
    scope: &'a std::thread::Scope<'a, '_>,
    work: impl FnOnce() + Clone + Send + 'a,
) {
    if std::thread::Builder::new().spawn_scoped(scope, work.clone()).is_err() {
        work();
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{
        base::{NodeId, ports::Fs as _},
        log::{FileCache, FlushDriver, LogDir},
        metadata::{Position, Record, loader::image_of},
        replica::table::Dir,
        testing::{
            clock::{SimClock, SimEntropy},
            fs::SimFs,
        },
    };

    fn settings() -> Arc<PartitionSettings> {
        Arc::new(PartitionSettings {
            rules: Default::default(),
            log: Arc::default(),
            min_insync_replicas: Some(1),
            lag_max: Default::default(),
            followers_serve: false,
            writers: Writers::Clients,
            unclean_leader_election: false,
            throttled: Default::default(),
        })
    }

    /// The directories that lie in `/d` once it was loaded under an image of `records`.
    fn after_loading(fs: &SimFs, records: Vec<Record>) -> Vec<String> {
        let path = Path::new("/d");
        let files = Arc::new(FileCache::new(8));
        let (log_dir, state) = LogDir::open(Arc::new(fs.clone()), path, files).unwrap();
        let flusher = Arc::new(FlushDriver::stepped());
        let dir = Dir { log_dir, id: Uuid([7; 16]), name: "/d".to_owned(), flusher };
        let (clock, entropy) = (Arc::new(SimClock::new(0)), Arc::new(SimEntropy::new(1)));
        let table = ReplicaTable::new(NodeId(1), vec![dir], 10, clock, entropy);
        let image = image_of(Position { offset: 9, epoch: 1 }, records).unwrap();
        load_all(&table, &[state], &image, 0, &mut |_| settings());
        let entries = fs.read_dir(path).unwrap().into_iter();
        entries.filter(|e| e.is_dir).map(|e| e.name).collect()
    }

    #[test]
    fn a_shelved_log_loses_its_topic_id_before_it_is_removed() {
        let (fs, trashed) = (SimFs::new(1), format!("a-0.{}-delete", "01".repeat(16)));
        fs.create_dir_all(&Path::new("/d").join(&trashed)).unwrap();

        let names = after_loading(&fs, vec![Record::Topic { name: "a".into(), id: Uuid([1; 16]) }]);
        assert!(names.len() == 1 && names[0] != trashed, "{names:?}");
    }

    #[test]
    fn an_image_that_knows_none_of_the_topics_is_no_reason_to_rename_them() {
        let fs = SimFs::new(1);
        for (name, id) in [("a-0", Uuid([1; 16])), ("b-0", Uuid([2; 16]))] {
            let at = Path::new("/d").join(name);
            fs.create_dir_all(&at).unwrap();
            let text = format!("version: 0\ntopic_id: {id}\n");
            fs.write_atomic(&at.join("partition.metadata"), text.as_bytes()).unwrap();
        }
        let topic = |name: &str, id| Record::Topic { name: name.into(), id };
        assert_eq!(after_loading(&fs, Vec::new()), ["a-0", "b-0"]);
        // Of the same name, in another cluster.
        assert_eq!(after_loading(&fs, vec![topic("a", Uuid([9; 16]))]), ["a-0", "b-0"]);
        // The cluster has the one, though elsewhere: it knows that the other was deleted.
        let names = after_loading(&fs, vec![topic("a", Uuid([1; 16]))]);
        assert!(names.len() == 2 && names.iter().all(|n| n.ends_with("-stray")), "{names:?}");
    }
}
