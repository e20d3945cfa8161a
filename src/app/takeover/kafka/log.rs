//! Reads what a stopped node of Apache Kafka has of the metadata: the newest snapshot, then the log from
//! where that ends (`KafkaRaftLog.java`, `MetadataLoader.java`). Changes nothing. Blocking.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    decode::UnknownRecord,
    fold::{BATCH_BYTES_MAX, Fault, LogFold, SnapshotFold},
    snapshot::SnapshotId,
};
use crate::{
    base::{
        LeaderEpoch, NodeId, Offset,
        ports::{Fs, OpenMode},
    },
    log::{Scanner, names},
    metadata::{Image, loader::LoadError},
    record::{BatchHeader, batch::check_crc, bootstrap::DynamicVoter},
};

/// Bytes that are read at a time.
const WINDOW: usize = 1 << 20;
const QUORUM_STATE: &str = "quorum-state";
const QUORUM_STATE_BYTES_MAX: u64 = 64 * 1024;

/// The metadata of a stopped node.
#[derive(Debug, Clone, Default)]
pub(crate) struct KafkaMetadata {
    /// Where it ends.
    pub id: SnapshotId,
    /// The newest epoch that the node knew of.
    pub epoch: LeaderEpoch,
    /// All of it.
    pub image: Arc<Image>,
    /// The voters, where they are recorded (`kraft.version` 1).
    pub voters: Option<Vec<DynamicVoter>>,
    /// How far a migration from ZooKeeper is (`ZkMigrationState`).
    pub zk_migration: i8,
    /// The log ends with bytes that are no whole batch, as after a power cut.
    pub is_torn: bool,
}

/// Why metadata cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KafkaLogError {
    /// A file cannot be read.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// What failed.
        #[source]
        source: io::Error,
    },
    /// A file is damaged where no crash damages it.
    #[error("{} is corrupt at offset {offset}: {what}", .path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where.
        offset: Offset,
        /// What is wrong.
        what: String,
    },
    /// There is a record that is not understood.
    #[error("{}, offset {offset}: {cause}", .path.display())]
    Record {
        /// The file.
        path: PathBuf,
        /// The record's offset.
        offset: Offset,
        /// What is not known.
        #[source]
        cause: UnknownRecord,
    },
    /// The records make no metadata.
    #[error("{}: {cause}", .path.display())]
    Load {
        /// The file.
        path: PathBuf,
        /// What does not fit.
        #[source]
        cause: LoadError,
    },
}

/// Reads the metadata in `partition_dir`, a node's `__cluster_metadata-0`; `None` if it has none.
///
/// # Errors
/// See [`KafkaLogError`]: nothing of it can be used then.
pub(crate) fn read(
    fs: &dyn Fs,
    partition_dir: &Path,
) -> Result<Option<KafkaMetadata>, KafkaLogError> {
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |source| KafkaLogError::Io { path, source }
    };
    let entries = match fs.read_dir(partition_dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries.map_err(failed(partition_dir))?,
    };
    let mut segments: Vec<_> = entries
        .iter()
        .filter(|e| e.len > 0 && matches!(names::parse_file(&e.name), Some((_, names::LOG))))
        .map(|e| partition_dir.join(&e.name))
        .collect();
    segments.sort_unstable();
    let mut snapshots: Vec<_> = entries
        .iter()
        .filter_map(|e| SnapshotId::of_file(&e.name).map(|id| (id, partition_dir.join(&e.name))))
        .collect();
    snapshots.sort_unstable();
    let mut reader = Reader { fs, fold: LogFold::default() };
    let mut damaged = None;
    while let Some((id, path)) = snapshots.pop() {
        match reader.snapshot(id, &path) {
            Ok(()) => break,
            Err(e @ KafkaLogError::Damaged { .. }) => _ = damaged.get_or_insert(e),
            Err(e) => return Err(e),
        }
    }
    let from = reader.fold.found.id;
    let last = segments.last().map(|path| reader.last_batch(path)).transpose()?.flatten();
    if last.is_some_and(|last| last > from) {
        for (i, path) in segments.iter().enumerate() {
            let done = reader.segment(path, i + 1 == segments.len());
            // What is missing was in the snapshot that cannot be read.
            done.map_err(|e| damaged.take().unwrap_or(e))?;
        }
    }
    if let Some(damaged) = damaged.filter(|_| reader.fold.found.id == SnapshotId::default()) {
        return Err(damaged);
    }
    let path = partition_dir.join(QUORUM_STATE);
    let promised = promised_epoch(fs, &path).map_err(failed(&path))?;
    let mut found = reader.fold.found;
    found.epoch = found.id.epoch.max(promised);
    Ok((found.id != SnapshotId::default()).then_some(found))
}

/// Reads the snapshot `id` in the file at `path`.
///
/// # Errors
/// See [`KafkaLogError`].
pub(crate) fn read_snapshot(
    fs: &dyn Fs,
    id: SnapshotId,
    path: &Path,
) -> Result<KafkaMetadata, KafkaLogError> {
    let mut reader = Reader { fs, fold: LogFold::default() };
    reader.snapshot(id, path)?;
    Ok(KafkaMetadata { epoch: id.epoch, ..reader.fold.found })
}

fn quorum_state(fs: &dyn Fs, path: &Path) -> io::Result<Option<serde_json::Value>> {
    match fs.read(path, QUORUM_STATE_BYTES_MAX) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        text => Ok(Some(serde_json::from_slice(&text?)?)),
    }
}

/// The `controller.quorum.voters` that Kafka last ran with in `partition_dir`, if it left them there.
pub(in crate::takeover) fn static_voters(
    fs: &dyn Fs,
    partition_dir: &Path,
) -> io::Result<Vec<NodeId>> {
    let state = quorum_state(fs, &partition_dir.join(QUORUM_STATE))?.unwrap_or_default();
    let voters = state.get("currentVoters").and_then(serde_json::Value::as_array);
    let id = |voter: &serde_json::Value| voter.get("voterId")?.as_i64()?.try_into().ok();
    Ok(voters.into_iter().flatten().filter_map(id).map(NodeId).collect())
}

/// The epoch in a `quorum-state`; 0 without one.
fn promised_epoch(fs: &dyn Fs, path: &Path) -> io::Result<LeaderEpoch> {
    let Some(state) = quorum_state(fs, path)? else { return Ok(0) };
    let epoch = state.get("leaderEpoch").and_then(serde_json::Value::as_i64);
    let epoch = epoch.and_then(|epoch| LeaderEpoch::try_from(epoch).ok());
    epoch.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it has no leaderEpoch"))
}

struct Reader<'a> {
    fs: &'a dyn Fs,
    fold: LogFold,
}

impl Reader<'_> {
    fn scan(&self, path: &Path) -> Result<Scanner, KafkaLogError> {
        let open = || {
            let file = self.fs.open(path, OpenMode::Read)?;
            let len = file.len()?;
            Ok(Scanner::new(file, 0, len, WINDOW))
        };
        open().map_err(|source| KafkaLogError::Io { path: path.to_owned(), source })
    }

    /// Where the last whole batch of a segment ends.
    fn last_batch(&self, path: &Path) -> Result<Option<SnapshotId>, KafkaLogError> {
        let mut scanner = self.scan(path)?;
        let mut last = None;
        let io = |source| KafkaLogError::Io { path: path.to_owned(), source };
        while let Some(Ok((_, header))) = scanner.next_batch().map_err(io)? {
            last = Some(SnapshotId {
                epoch: header.partition_leader_epoch,
                end: header.next_offset(),
            });
        }
        Ok(last)
    }

    /// Begins with a snapshot.
    fn snapshot(&mut self, id: SnapshotId, path: &Path) -> Result<(), KafkaLogError> {
        let mut fold = SnapshotFold::default();
        self.batches(path, |header, batch| {
            let Ok(header) = header else { return Ok(false) };
            fold.take(&header, batch)?;
            Ok(true)
        })?;
        self.fold = LogFold::new(fold.finish(id).map_err(|fault| located(fault, path))?);
        Ok(())
    }

    /// Goes on with a segment of the log.
    fn segment(&mut self, path: &Path, is_last: bool) -> Result<(), KafkaLogError> {
        let mut fold = std::mem::take(&mut self.fold);
        let done = self.batches(path, |header, batch| {
            match header {
                Ok(header) => _ = fold.take(&header, batch)?,
                Err(_) if is_last => {
                    fold.found.is_torn = true;
                    return Ok(false);
                }
                Err(what) => return Err(Fault::Damaged(fold.found.id.end, what)),
            }
            Ok(true)
        });
        self.fold = fold;
        done
    }

    /// Gives each batch of a file to `take` until it says no; first what is wrong with a bad one, which is
    /// the last.
    fn batches(
        &self,
        path: &Path,
        mut take: impl FnMut(Result<BatchHeader, String>, &[u8]) -> Result<bool, Fault>,
    ) -> Result<(), KafkaLogError> {
        let mut scanner = self.scan(path)?;
        let io = |source| KafkaLogError::Io { path: path.to_owned(), source };
        while let Some(next) = scanner.next_batch().map_err(io)? {
            let goes_on = match next {
                Err(e) => take(Err(e.to_string()), &[]),
                Ok((_, header)) if header.size > BATCH_BYTES_MAX => {
                    take(Err(format!("a batch of {} bytes", header.size)), &[])
                }
                Ok((at, header)) => {
                    let batch = scanner.body(at, &header).map_err(io)?;
                    match check_crc(&header, batch) {
                        Ok(()) => take(Ok(header), batch),
                        Err(e) => take(Err(e.to_string()), &[]),
                    }
                }
            };
            if !goes_on.map_err(|fault| located(fault, path))? {
                break;
            }
        }
        Ok(())
    }
}

/// What is wrong with the file at `path`.
fn located(fault: Fault, path: &Path) -> KafkaLogError {
    let path = path.to_owned();
    match fault {
        Fault::Damaged(offset, what) => KafkaLogError::Damaged { path, offset, what },
        Fault::Record(offset, cause) => KafkaLogError::Record { path, offset, cause },
        Fault::Load(cause) => KafkaLogError::Load { path, cause },
    }
}
