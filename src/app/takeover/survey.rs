//! What the partition directories of a stopped node say that its metadata does not: formats of old
//! segments, leader epochs, replicas without a directory. Reads only.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use crate::{
    base::{
        LeaderEpoch, NodeId, TopicPartition, Uuid,
        ports::{DirEntry, Fs, OpenMode},
    },
    config::meta_properties::METADATA_LOG,
    log::{checkpoint, names},
    metadata::Image,
    record::batch::MAGIC,
};

/// Where a batch says its format, as in all formats since the first.
const MAGIC_AT: u64 = 16;
const EPOCHS_BYTES_MAX: u64 = 16 << 20;

/// What was found.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// How many replicas lie here.
    pub(super) replicas: usize,
    /// Bytes of their records.
    pub(super) bytes: u64,
    /// Segments of a format before v2.
    pub(super) old_formats: BTreeSet<PathBuf>,
    /// Replicas whose newest leader epoch is above the metadata's, with both.
    pub(super) ahead: BTreeMap<TopicPartition, (LeaderEpoch, LeaderEpoch)>,
    /// Directories of partitions that are not in the metadata.
    pub(super) strays: BTreeSet<PathBuf>,
    /// Partitions that the metadata has on this node and no directory, and whether no other replica is in sync.
    pub(super) absent: BTreeMap<TopicPartition, bool>,
    /// Directories with another topic id than the metadata's, with both.
    foreign: BTreeMap<PathBuf, (Uuid, Uuid)>,
    /// Directories with a topic id, of topics that have none in ZooKeeper.
    pub(super) reidentified: BTreeSet<PathBuf>,
    /// The second directory of a partition.
    pub(super) duplicates: BTreeSet<PathBuf>,
}

/// Looks through `dirs`, the log directories of `node`. The ids of the topics `without_id` were made up.
pub(super) fn survey(
    fs: &dyn Fs,
    dirs: &[PathBuf],
    node: NodeId,
    image: &Image,
    without_id: &BTreeSet<String>,
) -> io::Result<Survey> {
    let mut found = Survey::default();
    for topic in image.topics().iter() {
        for (p, state) in topic.iter().filter(|(_, state)| state.has_replica(node)) {
            let is_sole = *state.replicas == [node] || *state.isr == [node];
            found.absent.insert(TopicPartition::new(topic.name.clone(), p), is_sole);
        }
    }
    for dir in dirs {
        for entry in fs.read_dir(dir)?.iter().filter(|e| e.is_dir && e.name != METADATA_LOG) {
            let path = dir.join(&entry.name);
            let Some(tp) = TopicPartition::from_dir_name(&entry.name) else { continue };
            let topic = image.topics().by_name(&tp.topic);
            let state = topic.and_then(|topic| topic.partition(tp.partition));
            let Some((topic, state)) = topic.zip(state.filter(|state| state.has_replica(node)))
            else {
                found.strays.insert(path);
                continue;
            };
            if found.absent.remove(&tp).is_none() {
                found.duplicates.insert(path.clone());
            }
            match topic_id(fs, &path)?.filter(|id| *id != topic.id) {
                Some(_) if without_id.contains(&*tp.topic) => {
                    _ = found.reidentified.insert(path.clone())
                }
                Some(id) => _ = found.foreign.insert(path.clone(), (id, topic.id)),
                None => {}
            }
            found.replica(fs, &path, &tp, state.leader_epoch)?;
        }
    }
    Ok(found)
}

/// The topic ids of the replicas in the log directory `dir`.
pub(super) fn topic_ids(fs: &dyn Fs, dir: &Path) -> io::Result<BTreeSet<Uuid>> {
    let mut ids = BTreeSet::new();
    for entry in fs.read_dir(dir)?.iter().filter(|e| e.is_dir && e.name != METADATA_LOG) {
        if TopicPartition::from_dir_name(&entry.name).is_some() {
            ids.extend(topic_id(fs, &dir.join(&entry.name))?);
        }
    }
    Ok(ids)
}

/// The first segment in `dirs` that is known to be corrupt.
pub(super) fn corrupt_segment(fs: &dyn Fs, dirs: &[PathBuf]) -> io::Result<Option<PathBuf>> {
    for dir in dirs {
        for partition in fs
            .read_dir(dir)?
            .iter()
            .filter(|e| e.is_dir && TopicPartition::from_dir_name(&e.name).is_some())
        {
            let path = dir.join(&partition.name);
            for file in fs.read_dir(&path)? {
                if let Some((base, names::CORRUPT)) = names::parse_file(&file.name) {
                    return Ok(Some(path.join(names::file(base, names::LOG))));
                }
            }
        }
    }
    Ok(None)
}

/// The directories whose `partition.metadata` a power failure has lost. Apache Kafka fails to start on
/// an empty one, and takes a replica without one for a stray.
#[derive(Debug, Default)]
pub(super) struct LostIds {
    pub(super) replicas: Vec<String>,
    /// The files themselves, in deleted, stray and future replicas, which no start repairs.
    pub(super) leftovers: Vec<String>,
}

pub(super) fn lost_ids(fs: &dyn Fs, dirs: &[PathBuf]) -> io::Result<LostIds> {
    let mut lost = LostIds::default();
    for dir in dirs {
        let entries = fs.read_dir(dir)?;
        // Before the first start, a file can only be missing because Kafka had none.
        let was_used = entries.iter().any(|entry| entry.name.starts_with(".vltava_"));
        for entry in entries.iter().filter(|e| e.is_dir && e.name != METADATA_LOG) {
            let is_leftover = names::parse_doomed_dir(&entry.name).is_some();
            let is_log = is_leftover || TopicPartition::from_dir_name(&entry.name).is_some();
            let path = dir.join(&entry.name);
            if !is_log || topic_id(fs, &path)?.is_some() {
                continue;
            }
            let file = path.join(names::PARTITION_METADATA);
            let has_records = |file: &DirEntry| file.len > 0 && file.name.ends_with(names::LOG);
            match (is_leftover, fs.stat(&file)?) {
                (true, Some(_)) => lost.leftovers.push(file.display().to_string()),
                (true, None) => {}
                (false, None) if !was_used || !fs.read_dir(&path)?.iter().any(has_records) => {}
                (false, _) => lost.replicas.push(path.display().to_string()),
            }
        }
    }
    Ok(lost)
}

impl Survey {
    /// What to say of directories with another topic id, if there are any.
    pub(super) fn foreign_text(&self) -> Option<String> {
        let (path, (disk, known)) = self.foreign.first_key_value()?;
        Some(format!(
            "{} has topic id {disk} in {}, but the metadata has {known} ({} such directories), \
             so its records would not be served. If they belong to the topic, delete that file; \
             if they are left from a deleted topic, move the directory away",
            path.display(),
            names::PARTITION_METADATA,
            self.foreign.len()
        ))
    }

    fn replica(
        &mut self,
        fs: &dyn Fs,
        path: &Path,
        tp: &TopicPartition,
        known: LeaderEpoch,
    ) -> io::Result<()> {
        self.replicas += 1;
        for entry in fs.read_dir(path)? {
            let is_segment = matches!(names::parse_file(&entry.name), Some((_, names::LOG)));
            // Kafka makes indexes 10 MiB long, of which little is written.
            self.bytes += if is_segment { entry.len } else { 0 };
            if is_segment && entry.len > MAGIC_AT {
                let mut head = [0; MAGIC_AT as usize + 1];
                let file = path.join(&entry.name);
                fs.open(&file, OpenMode::Read)?.read_exact_at(&mut head, 0)?;
                // A preallocated segment without records has only zeros; a batch has a length.
                let is_empty = head.iter().all(|byte| *byte == 0);
                // Within a log the format only grows, and so it does within a segment.
                if !is_empty && head.last().is_some_and(|magic| magic.cast_signed() < MAGIC) {
                    self.old_formats.insert(file);
                }
            }
        }
        if let Some(newest) = newest_epoch(fs, path)?.filter(|newest| *newest > known) {
            self.ahead.insert(tp.clone(), (newest, known));
        }
        Ok(())
    }
}

/// The newest epoch in a partition's `leader-epoch-checkpoint`.
fn newest_epoch(fs: &dyn Fs, path: &Path) -> io::Result<Option<LeaderEpoch>> {
    let text = match fs.read(&path.join(names::EPOCHS), EPOCHS_BYTES_MAX) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text?,
    };
    let text = String::from_utf8_lossy(&text);
    // A damaged file is mended by the start, from the log.
    let last = checkpoint::lines(&text).ok().and_then(|lines| lines.last().copied());
    Ok(last.and_then(|(_, line)| line.split_whitespace().next()?.parse().ok()))
}

/// The id in a partition's `partition.metadata`. Without one the log adopts that of the metadata.
fn topic_id(fs: &dyn Fs, path: &Path) -> io::Result<Option<Uuid>> {
    match fs.read(&path.join(names::PARTITION_METADATA), EPOCHS_BYTES_MAX) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        text => Ok(names::topic_id_in(&String::from_utf8_lossy(&text?))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fs::SimFs;

    #[test]
    fn topic_ids_that_a_power_failure_lost_are_found() {
        let fs = SimFs::new(1);
        let deleted = format!("/d/old-0.{}-delete/partition.metadata", "a".repeat(32));
        for (path, text) in [
            ("/d/intact-0/partition.metadata", "version: 0\ntopic_id: AQEBAQEBAQEBAQEBAQEBAQ\n"),
            ("/d/empty-0/partition.metadata", ""),
            ("/d/missing-0/00000000000000000000.log", "records"),
            ("/d/unused-0/00000000000000000000.log", ""),
            (&deleted, ""),
            ("/d/.vltava_running", ""),
        ] {
            fs.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
            fs.write_atomic(Path::new(path), text.as_bytes()).unwrap();
        }
        let lost = lost_ids(&fs, &["/d".into()]).unwrap();
        assert_eq!(lost.replicas, ["/d/empty-0", "/d/missing-0"]);
        assert_eq!(lost.leftovers, [deleted]);
    }
}
