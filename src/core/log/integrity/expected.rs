//! The manifest of a log directory: what each log held a moment ago, so that a start can tell lost
//! records from records that never existed.
//!
//! Kafka's checkpoint files are weak evidence. They have no checksum, and they name topics, so after a
//! crash they may still describe a deleted topic of the same name.
//!
//! Without a manifest, a short log is corrupt only after a clean shutdown, and otherwise causes a
//! warning. After a kill, a `vltava-start-*` file that was renamed to a higher offset cannot be
//! distinguished from a `DeleteRecords` request.
//!
//! The loss of a log's first segments can pass for retention in two cases:
//! - The replica loses its directory, and then its first segment and that segment's `.corrupt` file
//!   before the repair.
//! - The segments are lost together with the log's `vltava-start-*` file, the power fails before a
//!   scrub has restored that file, and no checkpoint has included the log yet.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    sync::Arc,
};

use super::{
    manifest_file::{SYNCED, Stored, remove},
    outline::Outline,
};
use crate::{
    base::{LeaderEpoch, Offset, TopicPartition, Uuid},
    log::{
        CleanEntry, DirState, Log, LogConfig, LogDir, LogError, LogInit, Recovery, TrashMarks,
        checkpoint::{CHECKPOINT_BYTES_MAX, checksummed, field, verified},
        log::Presence,
        names,
        segment::summary::Summary,
    },
};

/// The manifest's file name.
pub const MANIFEST: &str = ".vltava_manifest";

/// Ends the line of a log whose segments all have summaries.
const SUMMARIZED: &str = " summarized";

/// Follows the id of the page cache while appends may be buffered (`dir/buffered`). The id then
/// matches no cache, as after a power cut, until a replay has completed the segments.
pub(super) const BUFFERING: &str = " held";

pub(super) fn label(dir: &LogDir) -> &'static str {
    if dir.buffers.has_ring() { BUFFERING } else { "" }
}

/// What a log must hold when it is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Expected {
    /// The log start offset; `None` if it is unknown.
    pub start: Option<Offset>,
    /// Records below this offset were on the disk.
    pub end: Offset,
    /// Records below this offset were committed, though perhaps not flushed.
    pub acknowledged: Offset,
    /// Only the process stopped, not the machine, so at most the last write is incomplete.
    pub writes_survived: bool,
    /// No batch can have a higher leader epoch.
    pub epoch_max: Option<LeaderEpoch>,
    /// The epoch of the last acknowledged record, and where it begins: at `acknowledged` if that
    /// record is deleted.
    pub last_epoch: Option<(LeaderEpoch, Offset)>,
    /// Apache Kafka may have used the directory since, and it does not update summaries.
    pub foreign: bool,
    /// Every segment had a summary with the checksum of its transaction index.
    pub summarized: bool,
    /// The cluster's metadata and the manifest agree on the topic id, so a directory with another id
    /// was put there by mistake.
    pub is_topic_id_certain: bool,
}

/// One log in the manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ManifestEntry {
    /// The topic's id.
    pub topic_id: Uuid,
    start: Offset,
    /// Committed and flushed.
    durable: Offset,
    acknowledged: Offset,
    /// -1 if the log was never cleaned.
    first_dirty: Offset,
    last_epoch: Option<(LeaderEpoch, Offset)>,
    outline: Outline,
    summarized: bool,
    /// Whether the topic is compacted, for tools that run without the metadata.
    pub compact: bool,
    /// Whether its segments are preallocated, likewise.
    pub preallocate: bool,
}

/// A manifest as it was read.
#[derive(Debug, Clone, Default)]
pub struct Manifest {
    /// The logs that had a directory.
    pub logs: BTreeMap<TopicPartition, ManifestEntry>,
    valid: bool,
    /// A power failure has destroyed it, which is no sign that another broker has written here.
    is_torn: bool,
    writes_survived: bool,
    /// It was copied at another time than the logs, so its offsets prove nothing.
    is_copy: bool,
}

impl Log {
    /// This log's line in the manifest, which is to be written right away. Only committed records
    /// count: an ordinary truncation does not make it wrong.
    pub fn manifest_entry(&mut self, high_watermark: Offset) -> Option<ManifestEntry> {
        // After a truncation into a gap that compaction left, the batches end below the log end.
        let batches_end = self.segments.last().and_then(|s| s.contents.end).unwrap_or(self.end);
        let mut acknowledged = high_watermark.min(batches_end);
        let mut last_epoch =
            self.epochs.starts().into_iter().rfind(|(_, start)| *start < acknowledged);
        // Nothing was learned since the last manifest, which the next attempt to load it needs.
        let expected = &self.integrity.expected;
        if self.integrity.postponed.is_some() {
            (acknowledged, last_epoch) = (expected.acknowledged, expected.last_epoch);
        } else if self.presence == Presence::Deferred && acknowledged <= expected.acknowledged {
            // The epochs are not read yet. Records above the last manifest may have a newer one.
            last_epoch = expected.last_epoch.filter(|(_, start)| *start < acknowledged);
        }
        // As in Kafka's epoch file, the epoch of deleted records begins at the log start offset.
        if acknowledged == self.log_start {
            last_epoch = self.deleted_epoch().map(|epoch| (epoch, acknowledged));
        }

        self.integrity.recorded_end = acknowledged;
        Some(ManifestEntry {
            topic_id: self.topic_id.filter(|_| self.is_on_disk())?,
            start: self.log_start,
            durable: acknowledged.min(self.flushed),
            acknowledged,
            first_dirty: self.first_dirty.unwrap_or(-1),
            last_epoch,
            outline: match self.presence {
                Presence::Deferred => self.integrity.outline,
                _ => Outline::of(&self.segments, acknowledged),
            },
            summarized: match self.presence {
                Presence::Deferred => self.integrity.expected.summarized,
                _ => self.segments.iter().all(|s| s.txn_sum.is_some()),
            },
            compact: self.config.compact,
            preallocate: self.config.preallocate,
        })
    }

    /// A leader epoch that the committed records had reached at the log start offset.
    #[must_use]
    pub fn deleted_epoch(&self) -> Option<LeaderEpoch> {
        let (epoch, offset) = self.integrity.committed_epoch?;
        (offset <= self.log_start).then_some(epoch)
    }
}

impl Manifest {
    /// Reads the manifest of `dir`, before its clean shutdown marker is taken. One that is
    /// corrupt expects nothing, and one that Apache Kafka has outdated is deleted.
    ///
    /// # Errors
    /// `Io`.
    pub fn read(dir: &LogDir, state: &DirState) -> Result<Self, LogError> {
        let path = dir.path().join(MANIFEST);
        let manifest = match Self::stored(dir)? {
            Stored::Latest(manifest) => manifest,
            Stored::Synced(manifest) => {
                tracing::warn!(
                    "Ignoring the corrupt file {}, as a power failure can leave it. This start \
                     uses the copy of the last checkpoint",
                    path.display()
                );
                manifest
            }
            Stored::Corrupt => {
                tracing::warn!(
                    "Ignoring the corrupt file {}, as a power failure can leave it. It will be \
                     rebuilt, but this start cannot detect missing log files",
                    path.display()
                );
                return Ok(Self { is_torn: !state.clean && !dir.is_copy(), ..Self::default() });
            }
            Stored::Missing => {
                remove(dir, SYNCED)?;
                return Self::of_clean_shutdown(dir, state);
            }
        };
        if dir.is_copy() {
            return Ok(Self { logs: manifest.logs, is_copy: true, ..Self::default() });
        }
        // A checkpoint that an operator deleted or emptied is no sign of another broker.
        let known_end = |tp| manifest.logs.get(tp).map_or(0, |e| e.acknowledged);
        let mut ahead =
            state.recovery_points.iter().filter(|(tp, at)| **at > known_end(tp)).peekable();
        if ahead.peek().is_some() && dir.has_foreign_checkpoint(state.clean)? {
            if !are_confirmed_by_logs(dir, ahead)? {
                tracing::warn!(
                    "Ignoring the checkpoint files in {}: they name offsets that its logs never \
                     had. Were they restored from a backup?",
                    dir.path().display()
                );
                return Ok(manifest);
            }
            tracing::info!("Deleting {}: another broker has written here since", path.display());
            [MANIFEST, SYNCED].into_iter().try_for_each(|name| remove(dir, name))?;
            return Ok(Self::default());
        }
        Ok(manifest.with_closed_logs(Self::of_clean_shutdown(dir, state)?, state))
    }

    /// Adds what a clean shutdown has `closed`. A full disk may have kept it from this manifest.
    fn with_closed_logs(mut self, closed: Self, state: &DirState) -> Self {
        let found: BTreeSet<_> = state.partitions.iter().map(|found| &found.tp).collect();
        for (tp, closed) in closed.logs {
            let own = self.logs.get_mut(&tp).filter(|own| own.topic_id == closed.topic_id);
            let recorded = own.as_ref().map_or(closed.start, |own| own.acknowledged);
            match own {
                // The epochs of an older entry would not describe the newer records.
                _ if recorded < closed.acknowledged && !found.contains(&tp) => {
                    self.logs.insert(tp, closed);
                }
                Some(own) => own.durable = own.durable.max(recorded.min(closed.acknowledged)),
                None => {}
            }
        }
        self
    }

    /// What a clean shutdown has recorded beside the manifest, as do versions without one.
    fn of_clean_shutdown(dir: &LogDir, state: &DirState) -> Result<Self, LogError> {
        let known = if state.clean { dir.read_clean_logs(state)? } else { BTreeMap::new() };
        let entry = |(tp, known): (TopicPartition, CleanEntry)| {
            let acknowledged = state.high_watermarks.get(&tp).map_or(0, |at| known.end.min(*at));
            let first_dirty = state.cleaner_points.get(&tp).copied().unwrap_or(-1);
            let entry = ManifestEntry {
                topic_id: known.topic_id,
                start: known.log_start,
                durable: acknowledged,
                acknowledged,
                first_dirty,
                compact: first_dirty >= 0 || tp.topic.starts_with("__"),
                preallocate: true,
                last_epoch: None,
                outline: Outline::default(),
                summarized: false,
            };
            (tp, entry)
        };
        Ok(Self { logs: known.into_iter().map(entry).collect(), ..Self::default() })
    }

    pub(super) fn parse(text: &str, cache_id: Option<&str>) -> Option<Self> {
        let mut lines = verified(text)?.lines();
        let writes_survived = Some(lines.next()?) == cache_id;
        let entry = |line: &str| {
            let w = &mut line.split(' ');
            let tp = TopicPartition::new(w.next()?, field(w)?);
            let entry = ManifestEntry {
                topic_id: field(w)?,
                start: field(w)?,
                durable: field(w)?,
                acknowledged: field(w)?,
                first_dirty: field(w)?,
                compact: field(w)?,
                preallocate: field(w)?,
                last_epoch: field(w).zip(field(w)),
                outline: Outline::parse(line),
                summarized: line.ends_with(SUMMARIZED),
            };
            let in_range = [entry.start, entry.durable, entry.acknowledged]
                .iter()
                .all(|o| (0..=Offset::MAX / 2).contains(o));
            in_range.then_some((tp, entry))
        };
        let logs = lines.map(entry).collect::<Option<_>>()?;
        Some(Self { logs, valid: true, writes_survived, ..Self::default() })
    }

    pub(super) fn text(first_line: &str, logs: &[(TopicPartition, ManifestEntry)]) -> String {
        let mut body = format!("{first_line}\n");
        for (TopicPartition { topic, partition }, entry) in logs {
            let ManifestEntry {
                topic_id,
                start,
                durable,
                acknowledged,
                first_dirty,
                compact,
                preallocate,
                last_epoch,
                outline,
                summarized,
            } = entry;
            let summarized = if *summarized { SUMMARIZED } else { "" };
            let epoch =
                last_epoch.map(|(epoch, start)| format!(" {epoch} {start}")).unwrap_or_default();
            _ = writeln!(
                body,
                "{topic} {partition} {topic_id} {start} {durable} {acknowledged} {first_dirty} \
                 {compact} {preallocate}{epoch}{outline}{summarized}"
            );
        }
        checksummed(&body)
    }

    /// Whether the file was read. If not, only a clean shutdown shows what the logs must hold.
    #[must_use]
    pub const fn is_valid(&self) -> bool {
        self.valid
    }

    /// Whether it has the log of `tp` in the topic with this id.
    #[must_use]
    pub fn has(&self, tp: &TopicPartition, topic_id: Uuid) -> bool {
        self.logs.get(tp).is_some_and(|entry| entry.topic_id == topic_id)
    }

    /// The leader epoch of the last committed record of `tp`.
    #[must_use]
    pub fn last_epoch(&self, tp: &TopicPartition) -> Option<LeaderEpoch> {
        Some(self.logs.get(tp)?.last_epoch?.0)
    }

    /// The marks with which the log of `tp` is trashed without being opened.
    #[must_use]
    pub fn marks(&self, state: &DirState, tp: &TopicPartition, topic_id: Uuid) -> TrashMarks {
        let entry = self.logs.get(tp).filter(|entry| entry.topic_id == topic_id);
        entry.map_or_else(TrashMarks::default, |entry| TrashMarks {
            log_start: entry.start,
            high_watermark: entry.acknowledged,
            is_clean: state.clean,
            recovery_point: state.recovery_points.get(tp).copied().unwrap_or(0),
            first_dirty: Some(entry.first_dirty).filter(|at| *at >= 0),
        })
    }

    /// The settings of `tp`, for tools that run without the metadata.
    pub(super) fn config(&self, tp: &TopicPartition) -> Arc<LogConfig> {
        let entry = self.logs.get(tp);
        Arc::new(LogConfig {
            compact: entry.map_or_else(|| tp.topic.starts_with("__"), |e| e.compact),
            preallocate: entry.is_none_or(|e| e.preallocate),
            producer_id_expiration_ms: i64::MAX,
            ..LogConfig::default()
        })
    }

    /// How to open the log of `tp`. Kafka's checkpoints in `state`, and what a clean shutdown left
    /// `known`, are used as far as the manifest confirms them.
    #[must_use]
    pub fn plan(
        &self,
        state: &DirState,
        tp: &TopicPartition,
        topic_id: Option<Uuid>,
        known: Option<CleanEntry>,
        config: Arc<LogConfig>,
    ) -> (LogInit, Expected) {
        let (writes_survived, foreign) = (self.writes_survived, !self.valid && !self.is_torn);
        let mut expected = Expected { writes_survived, foreign, ..Expected::default() };
        let mut known =
            known.filter(|k| k.topic_id.is_zero() || topic_id.is_none_or(|id| id == k.topic_id));
        let mut log_start = state.log_starts.get(tp).copied().unwrap_or(0);
        let mut first_dirty = state.cleaner_points.get(tp).copied();
        let mut recovery_point = state.recovery_points.get(tp).copied().unwrap_or(0);
        match self.logs.get(tp).filter(|e| topic_id.is_none_or(|id| id == e.topic_id)) {
            // The log's own start marker records where it starts.
            _ if self.is_copy => log_start = 0,
            Some(entry) => {
                // Two files that agree outweigh a manifest that an older version did not update.
                if known.is_none_or(|k| k.log_start != log_start || log_start < entry.start) {
                    log_start = entry.start;
                }
                known = known.filter(|k| k.log_start == log_start && k.end >= entry.acknowledged);
                first_dirty = first_dirty.map(|at| at.min(entry.first_dirty.max(0)));
                expected.start = Some(log_start);
                expected.acknowledged = entry.acknowledged;
                expected.last_epoch = entry.last_epoch;
                expected.summarized = entry.summarized;
                expected.end = if writes_survived { entry.acknowledged } else { entry.durable };
            }
            // The log is newer than the checkpoints: they describe an earlier topic of this name.
            None if self.valid && !state.clean => (log_start, recovery_point) = (0, 0),
            // A clean shutdown has just rewritten both checkpoints, and each guards the other against a
            // flipped bit.
            None if !self.valid && state.clean && known.is_none() => {
                expected.end = state.checkpointed_end(tp);
                expected.acknowledged = expected.end;
            }
            None => {}
        }
        let recovery = match known {
            _ if !state.clean => Recovery::Unclean { recovery_point },
            Some(entry) => Recovery::Known(entry),
            None => Recovery::Clean,
        };
        (LogInit { tp: tp.clone(), topic_id, config, log_start, first_dirty, recovery }, expected)
    }
}

/// What `manifest` knows of the segments of `tp` in the topic with this id.
#[must_use]
pub fn outline(manifest: &Manifest, tp: &TopicPartition, topic_id: Uuid) -> Outline {
    let entry = manifest.logs.get(tp).filter(|entry| entry.topic_id == topic_id);
    entry.filter(|_| !manifest.is_copy).map(|entry| entry.outline).unwrap_or_default()
}

/// Whether the logs grew to these recovery points. One log that still is as we closed it, and ends below its
/// point, shows that the checkpoint is an old one.
fn are_confirmed_by_logs<'a>(
    dir: &LogDir,
    points: impl Iterator<Item = (&'a TopicPartition, &'a Offset)>,
) -> Result<bool, LogError> {
    let mut has_grown = false;
    for (tp, point) in points {
        let Some((base, size)) = dir.segment_sizes(tp)?.into_iter().max() else { continue };
        let path = dir.partition_dir(tp).join(names::file(base, names::SUMMARY));
        let summary = dir.read_text(&path, CHECKPOINT_BYTES_MAX)?;
        let unchanged = summary.as_deref().and_then(Summary::parse).filter(|s| s.size == size);
        match unchanged.filter(|s| s.next.is_none()).and_then(|s| s.contents.end) {
            Some(end) if end < *point => return Ok(false),
            Some(_) | None => has_grown = true,
        }
    }
    Ok(has_grown)
}
