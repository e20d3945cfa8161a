//! How far the logs of a stopped node reach. Reads only the tail of each, and changes nothing.

use std::{io, path::Path};

use serde::{Deserialize, Serialize};

use crate::{
    base::{
        LeaderEpoch, Offset, PartitionId, TopicPartition, Uuid,
        ports::{Fs, OpenMode},
    },
    config::meta_properties::METADATA_LOG,
    log::{
        Scanner,
        names::{self, LeftoverKind, doomed_dir},
    },
    record::batch::check_crc,
};

const WINDOW: usize = 64 << 10;
const INDEX_BYTES_MAX: u64 = 1 << 30;
const SMALL_BYTES_MAX: u64 = 4096;

/// A partition directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Replica {
    pub(super) topic: String,
    /// Zero if the directory does not say.
    pub(super) topic_id: [u8; 16],
    pub(super) partition: PartitionId,
    /// The id of its log directory.
    pub(super) directory: [u8; 16],
    /// Of its last intact batch; -1 without one.
    pub(super) last_epoch: LeaderEpoch,
    pub(super) end: Offset,
    /// Its topic is deleted, and kept for undelete.
    pub(super) is_shelved: bool,
}

fn read_if_there(fs: &dyn Fs, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    match fs.read(path, bytes_max) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    }
}

/// The epoch and end of the last batch in a run of intact ones, which starts at `from`.
fn last_batch(fs: &dyn Fs, file: &Path, from: u64) -> io::Result<Option<(LeaderEpoch, Offset)>> {
    let file = fs.open(file, OpenMode::Read)?;
    let len = file.len()?;
    let (mut scanner, mut last) = (Scanner::new(file, from, len, WINDOW), None);
    while let Some(Ok((at, header))) = scanner.next_batch()?
        && check_crc(&header, scanner.body(at, &header)?).is_ok()
    {
        last = Some((header.partition_leader_epoch, header.next_offset()));
    }
    Ok(last)
}

fn tail(fs: &dyn Fs, partition_dir: &Path) -> io::Result<(LeaderEpoch, Offset)> {
    let files = fs.read_dir(partition_dir)?;
    let segments = files.iter().filter_map(|file| names::parse_file(&file.name));
    let bases: Vec<_> =
        segments.filter(|(_, kind)| *kind == names::LOG).map(|(at, _)| at).collect();
    let newest = bases.last().copied().unwrap_or(0);
    for base in bases.into_iter().rev() {
        let path = |kind| partition_dir.join(names::file(base, kind));
        // An entry is an offset and a position. The index may be preallocated, or wrong.
        let index = read_if_there(fs, &path(names::INDEX), INDEX_BYTES_MAX)?;
        let positions =
            index.as_chunks::<8>().0.iter().map(|e| u64::from_be_bytes(*e) & 0xffff_ffff);
        for from in [positions.max().unwrap_or(0), 0] {
            if let Some((epoch, end)) = last_batch(fs, &path(names::LOG), from)? {
                return Ok((epoch, end.max(newest)));
            }
        }
    }
    Ok((-1, newest))
}

/// The replicas in the log directory `dir`, whose id is `directory`.
pub(super) fn find(fs: &dyn Fs, dir: &Path, directory: Uuid) -> Result<Vec<Replica>, String> {
    let mut found = Vec::new();
    for entry in fs.read_dir(dir).map_err(super::at(dir))? {
        let partition_dir = dir.join(&entry.name);
        let doomed = names::parse_doomed_dir(&entry.name).map(|(tp, _)| tp);
        let is_shelved = doomed.is_some();
        let tp = doomed.or_else(|| TopicPartition::from_dir_name(&entry.name));
        let Some(tp) = tp.filter(|_| entry.is_dir && entry.name != METADATA_LOG) else { continue };
        let text =
            read_if_there(fs, &partition_dir.join(names::PARTITION_METADATA), SMALL_BYTES_MAX);
        let topic_id =
            names::topic_id_in(&String::from_utf8_lossy(&text.map_err(super::at(&partition_dir))?));
        // Only a trashed log has the topic id in its name. Its marks may be missing.
        if is_shelved
            && topic_id.is_none_or(|id| entry.name != doomed_dir(&tp, id, LeftoverKind::Delete))
        {
            continue;
        }
        let (last_epoch, end) = tail(fs, &partition_dir).map_err(super::at(&partition_dir))?;
        found.push(Replica {
            topic: tp.topic.to_string(),
            topic_id: topic_id.unwrap_or_default().0,
            partition: tp.partition,
            directory: directory.0,
            last_epoch,
            end,
            is_shelved,
        });
    }
    Ok(found)
}
