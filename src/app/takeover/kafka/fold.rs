//! Batches of Apache Kafka's metadata log folded into images of ours, wherever they come from
//! (`MetadataLoader.java`, `MetadataBatchLoader.java`).

use std::sync::Arc;

use bytes::Bytes;

use super::{
    decode::{Step, UnknownRecord, step},
    log::KafkaMetadata,
    snapshot::SnapshotId,
};
use crate::{
    base::Offset,
    metadata::{
        Image, Loader, Position, Record, Update,
        loader::{LoadError, image_of},
    },
    record::{
        BatchError, BatchHeader, ControlType, Records, Scratch,
        batch::{batches, check_crc},
        bootstrap::{BootstrapFile, DynamicVoter},
        records::section,
    },
};

/// A batch of metadata has at most 8 MiB.
pub(super) const BATCH_BYTES_MAX: usize = 16 << 20;

/// What is wrong with a batch.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// It is damaged.
    #[error("the metadata is corrupt at offset {0}: {1}")]
    Damaged(Offset, String),
    /// A record is not understood.
    #[error("cannot read the metadata at offset {0}: {1}")]
    Record(Offset, UnknownRecord),
    /// The records make no metadata.
    #[error("{0}")]
    Load(#[from] LoadError),
}

/// A log that is read batch by batch.
#[derive(Debug, Default)]
pub(crate) struct LogFold {
    /// What has been read.
    pub found: KafkaMetadata,
    /// Records of a transaction that has not ended.
    open: Option<Vec<Record>>,
}

impl LogFold {
    /// Goes on from `found`.
    #[must_use]
    pub(crate) const fn new(found: KafkaMetadata) -> Self {
        Self { found, open: None }
    }

    /// Takes in the next batch; what was taken in before is passed over. The change that it makes, if it
    /// was not.
    ///
    /// # Errors
    /// See [`Fault`].
    pub(crate) fn take(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<Option<Update>, Fault> {
        let found = &mut self.found;
        if header.next_offset() <= found.id.end {
            return Ok(None);
        }
        if header.base_offset != found.id.end {
            let what = format!("the log continues at offset {}", header.base_offset);
            return Err(Fault::Damaged(found.id.end, what));
        }
        let mut loader = Loader::new(Arc::clone(&found.image));
        let mut records = self.open.take();
        let mut now = Vec::new();
        if header.is_control() {
            if let Some(voters) = recorded_voters(batch)? {
                found.voters = Some(voters);
            }
        } else {
            each(header, batch, |offset, value| {
                let step = step(value, loader.image());
                match step.map_err(|cause| Fault::Record(offset, cause))? {
                    Step::Apply(record) => records.as_mut().unwrap_or(&mut now).push(record),
                    Step::Begin => records = Some(Vec::new()),
                    Step::End => now.extend(records.take().unwrap_or_default()),
                    Step::Abort => records = None,
                    Step::ZkMigration(state) => found.zk_migration = state,
                    Step::Nothing => {}
                }
                Ok(())
            })?;
        }
        self.open = records;
        let epoch = header.partition_leader_epoch;
        let update = loader.load_batch(Position { offset: header.last_offset(), epoch }, &now)?;
        found.id = SnapshotId { epoch, end: header.next_offset() };
        found.image = Arc::clone(loader.image());
        Ok(update)
    }
}

/// A snapshot that is read batch by batch.
#[derive(Debug, Default)]
pub(crate) struct SnapshotFold {
    records: Vec<Record>,
    voters: Option<Vec<DynamicVoter>>,
    zk_migration: i8,
    is_whole: bool,
}

impl SnapshotFold {
    /// Takes in the next batch.
    ///
    /// # Errors
    /// See [`Fault`].
    pub(crate) fn take(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), Fault> {
        self.is_whole =
            header.is_control() && control(header, batch)? == ControlType::SnapshotFooter;
        if header.is_control() {
            self.voters = recorded_voters(batch)?.or_else(|| self.voters.take());
            return Ok(());
        }
        each(header, batch, |offset, value| {
            let step = step(value, &Image::default());
            match step.map_err(|cause| Fault::Record(offset, cause))? {
                Step::Apply(record) => self.records.push(record),
                Step::ZkMigration(state) => self.zk_migration = state,
                Step::Begin | Step::End | Step::Abort | Step::Nothing => {}
            }
            Ok(())
        })
    }

    /// The metadata of the snapshot `id`.
    ///
    /// # Errors
    /// It is cut short, or its records make no metadata.
    pub(crate) fn finish(self, id: SnapshotId) -> Result<KafkaMetadata, Fault> {
        let Self { mut records, voters, zk_migration, is_whole } = self;
        if !is_whole {
            return Err(Fault::Damaged(id.end, "it is truncated".to_owned()));
        }
        // Its partitions stand in the order of a hash table.
        records.sort_by_key(|record| match record {
            Record::Partition(p) => p.partition.saturating_add(1),
            _ => 0,
        });
        let image = image_of(Position { offset: id.end - 1, epoch: id.epoch }, records)?;
        let image = Arc::new(image);
        Ok(KafkaMetadata { id, image, voters, zk_migration, ..KafkaMetadata::default() })
    }
}

/// The metadata of the snapshot `id`, whose file has `bytes`.
///
/// # Errors
/// See [`Fault`].
pub(crate) fn snapshot_of(id: SnapshotId, bytes: &[u8]) -> Result<KafkaMetadata, Fault> {
    let damaged = |e: BatchError| Fault::Damaged(id.end, e.to_string());
    let mut fold = SnapshotFold::default();
    for batch in batches(bytes) {
        let (header, batch) = batch.map_err(damaged)?;
        check_crc(&header, batch).map_err(damaged)?;
        fold.take(&header, batch)?;
    }
    fold.finish(id)
}

/// What the first record of a control batch is.
fn control(header: &BatchHeader, batch: &[u8]) -> Result<ControlType, Fault> {
    let damaged = |what: &dyn ToString| Fault::Damaged(header.base_offset, what.to_string());
    let mut scratch = Scratch::default();
    let section = section(header, batch, BATCH_BYTES_MAX, &mut scratch).map_err(|e| damaged(&e))?;
    let first = Records::new(&section, header.records_count).next();
    let first =
        first.ok_or_else(|| damaged(&"a batch without records"))?.map_err(|e| damaged(&e))?;
    first.key.and_then(ControlType::read).ok_or_else(|| damaged(&"a control record without a type"))
}

/// The voters that a control batch names.
fn recorded_voters(batch: &[u8]) -> Result<Option<Vec<DynamicVoter>>, Fault> {
    let reported = BootstrapFile::decode(batch).map_err(|e| Fault::Damaged(0, e.to_string()))?;
    Ok((!reported.voters.is_empty()).then_some(reported.voters))
}

/// Gives the value of each record of a batch, with its offset.
fn each(
    header: &BatchHeader,
    batch: &[u8],
    mut take: impl FnMut(Offset, &Bytes) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let damaged = |what: &dyn ToString| Fault::Damaged(header.base_offset, what.to_string());
    let mut scratch = Scratch::default();
    let section = section(header, batch, BATCH_BYTES_MAX, &mut scratch).map_err(|e| damaged(&e))?;
    for (offset, record) in (header.base_offset..).zip(Records::new(&section, header.records_count))
    {
        let record = record.map_err(|e| damaged(&e))?;
        let value = record.value.ok_or_else(|| damaged(&"a record without a value"))?;
        take(offset, &Bytes::copy_from_slice(value))?;
    }
    Ok(())
}
