//! Tiered topics on their way from Apache Kafka and back, as far as a stopped node's files go.
//! Kafka's log start offset and epochs cover both tiers; ours cover the local one.

use std::{collections::BTreeMap, path::PathBuf};

use bytes::BufMut as _;

use super::{
    StoppedNode, TakeoverError,
    exchange::{at, refused},
    kafka::log::KafkaMetadata,
};
use crate::{
    base::{NodeId, Offset, TopicPartition, Uuid, ports::Fs},
    config::tier::KAFKA_METADATA_TOPIC,
    log::{OffsetFile, checkpoint, names},
    metadata::{
        Image, Record,
        tiers::{self, Key, State, TAKEN_OVER_OWNER, TierRecord, is_tiered},
    },
    pb::tier::{Epoch, Segment},
    record::{BatchBuilder, Compression},
};

const FILE_BYTES_MAX: u64 = 256 << 20;
/// Records in one batch, which stays far below `max.message.bytes`.
const BATCH_RECORDS: usize = 200;

/// Heads for the tiered partitions. Each leader lists its segments when it starts.
pub(super) fn records(found: &KafkaMetadata) -> Vec<Record> {
    let mut records = tiers::unsettled(&found.image, State::TakenOver);
    let token = format!("{TAKEN_OVER_OWNER}{}-{}", found.id.epoch, found.id.end);
    if !records.is_empty() {
        records.push(TierRecord::Owner(token.into()).into());
    }
    records
}

/// A replica of a tiered partition on this node.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) tp: TopicPartition,
    pub(crate) key: Key,
    log_dir: PathBuf,
    /// The base offset of its first segment.
    pub(crate) local_start: Offset,
    /// As its files say, from the log start offset on.
    pub(crate) epochs: Vec<Epoch>,
}

impl Replica {
    fn partition_dir(&self) -> PathBuf {
        self.log_dir.join(self.tp.to_string())
    }
}

fn read_text(fs: &dyn Fs, path: &std::path::Path) -> Result<Option<String>, TakeoverError> {
    match fs.read(path, FILE_BYTES_MAX) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => Ok(Some(String::from_utf8_lossy(&read.map_err(at(path))?).into_owned())),
    }
}

fn read_epochs(fs: &dyn Fs, path: &std::path::Path) -> Result<Vec<Epoch>, TakeoverError> {
    let Some(text) = read_text(fs, path)?.filter(|text| !text.is_empty()) else {
        return Ok(Vec::new());
    };
    let entry = |(_, line): (usize, &str)| {
        let (epoch, start) = line.split_once(' ')?;
        Some(Epoch { epoch: epoch.parse().ok()?, start: start.trim().parse().ok()? })
    };
    let all =
        checkpoint::lines(&text).ok().and_then(|lines| lines.into_iter().map(entry).collect());
    all.ok_or_else(|| {
        refused(format!("{} is corrupt: copy it from another replica", path.display()))
    })
}

fn write_epochs(
    fs: &dyn Fs,
    path: &std::path::Path,
    epochs: &[Epoch],
) -> Result<(), TakeoverError> {
    let text = checkpoint::text(epochs.iter().map(|e| format!("{} {}", e.epoch, e.start)));
    fs.write_atomic(path, text.as_bytes()).map_err(at(path))
}

/// One segment as the two records that Kafka writes for it: copy started, and copy finished
/// (`RemoteLogSegmentMetadataRecord`, `RemoteLogSegmentMetadataUpdateRecord`).
pub(crate) fn kafka_records(
    topic: &str,
    (id, partition): Key,
    segment: &Segment,
    epochs: &[Epoch],
) -> [Vec<u8>; 2] {
    let compact =
        |out: &mut Vec<u8>, length: usize| crate::base::varint::write(out, length as u64 + 1);
    let sum = segment.summary.unwrap_or_default();
    [0, 1].map(|kind| {
        let mut out = vec![1, kind, 0];
        compact(&mut out, topic.len());
        out.put_slice(topic.as_bytes());
        out.put_slice(&id.0);
        out.put_i32(partition);
        // Each struct ends with the number of its tagged fields.
        out.put_u8(0);
        out.put_slice(&segment.id.parse::<Uuid>().unwrap_or_default().0);
        out.put_u8(0);
        if kind == 0 {
            out.put_i64(segment.base);
            out.put_i64(sum.end - 1);
        }
        // No broker, as all replicas write the same.
        out.put_i32(-1);
        if kind == 0 {
            out.put_i64(if sum.max_timestamp < 0 { sum.newest_ms } else { sum.max_timestamp });
        }
        out.put_i64(sum.newest_ms);
        if kind == 0 {
            compact(&mut out, epochs.len());
            for (n, e) in epochs.iter().enumerate() {
                out.put_i32(e.epoch);
                out.put_i64(if n == 0 { segment.base } else { e.start });
                out.put_u8(0);
            }
            out.put_i32(sum.bytes as i32);
        }
        // No custom metadata, the state, no tagged fields.
        out.put_slice(&[0, kind, 0]);
        out
    })
}

impl StoppedNode<'_> {
    fn offsets_file(
        &self,
        dir: &std::path::Path,
        file: OffsetFile,
    ) -> Result<BTreeMap<TopicPartition, Offset>, TakeoverError> {
        let path = dir.join(file.name());
        let text = read_text(&**self.fs, &path)?.filter(|text| !text.is_empty());
        let offsets = text.map(|text| checkpoint::parse_offsets(&text)).transpose();
        Ok(offsets
            .map_err(|e| refused(format!("{} is corrupt: {e}", path.display())))?
            .unwrap_or_default())
    }

    fn set_offsets(
        &self,
        dir: &std::path::Path,
        file: OffsetFile,
        new: impl Iterator<Item = (TopicPartition, Offset)>,
    ) -> Result<(), TakeoverError> {
        let (mut offsets, path) = (self.offsets_file(dir, file)?, dir.join(file.name()));
        offsets.extend(new);
        self.fs
            .write_atomic(&path, checkpoint::offsets_text(&offsets).as_bytes())
            .map_err(at(&path))
    }

    /// The replicas here of the partitions that are tiered under `image`.
    pub(crate) fn tiered_replicas(&self, image: &Image) -> Result<Vec<Replica>, TakeoverError> {
        let mut all = Vec::new();
        for dir in self.config.log_dirs.iter().filter(|_| self.config.roles.broker) {
            let entries = self.fs.read_dir(dir).map_err(at(dir))?;
            let here =
                entries.iter().filter_map(|entry| TopicPartition::from_dir_name(&entry.name));
            let here: Vec<_> =
                here.filter(|tp| is_tiered(&tp.topic, &image.configs().topic(&tp.topic))).collect();
            let starts = if here.is_empty() {
                BTreeMap::new()
            } else {
                self.offsets_file(dir, OffsetFile::LogStart)?
            };
            for tp in here {
                let (partition_dir, Some(id)) =
                    (dir.join(tp.to_string()), image.topics().id_of(&tp.topic))
                else {
                    continue;
                };
                let files = self.fs.read_dir(&partition_dir).map_err(at(&partition_dir))?;
                let segments = files.iter().filter_map(|file| names::parse_file(&file.name));
                let local_start = segments
                    .filter(|(_, kind)| *kind == names::LOG)
                    .map(|(base, _)| base)
                    .min()
                    .unwrap_or(0);
                let mut epochs = read_epochs(&**self.fs, &partition_dir.join(names::EPOCHS))?;
                let start = starts.get(&tp).copied().unwrap_or(0);
                epochs.drain(..epochs.iter().rposition(|e| e.start <= start).unwrap_or(0));
                epochs.iter_mut().for_each(|e| e.start = e.start.max(start));
                all.push(Replica {
                    key: (id, tp.partition),
                    tp,
                    log_dir: dir.clone(),
                    local_start,
                    epochs,
                });
            }
        }
        Ok(all)
    }

    /// Keeps what opening the logs forgets.
    pub(super) fn save_tiered_epochs(&self, image: &Image) -> Result<(), TakeoverError> {
        for replica in self.tiered_replicas(image)? {
            let partition_dir = replica.partition_dir();
            // A marker from before a rollback would report the segments that Kafka has deleted as
            // lost.
            for file in self.fs.read_dir(&partition_dir).map_err(at(&partition_dir))? {
                if file.name.starts_with(names::START_MARKER) {
                    self.fs
                        .remove_file(&partition_dir.join(file.name))
                        .map_err(at(&partition_dir))?;
                }
            }
            write_epochs(&**self.fs, &partition_dir.join(names::KAFKA_EPOCHS), &replica.epochs)?;
        }
        Ok(())
    }

    /// Extends each replica's epochs and log start offset over the remote tier. `remote` has the
    /// epochs from the log start on; `None` for a partition that is as Kafka left it.
    pub(crate) fn restore_tiered_epochs(
        &self,
        replicas: &[Replica],
        remote: impl Fn(Key) -> Option<Vec<Epoch>>,
    ) -> Result<(), TakeoverError> {
        let mut starts = BTreeMap::<_, Vec<_>>::new();
        for replica in replicas {
            let saved =
                || read_epochs(&**self.fs, &replica.partition_dir().join(names::KAFKA_EPOCHS));
            let mut epochs = remote(replica.key).map_or_else(saved, Ok)?;
            let (Some(first), Some(last)) = (epochs.first().copied(), epochs.last().copied())
            else {
                continue;
            };
            epochs.extend(replica.epochs.iter().filter(|e| e.epoch > last.epoch));
            write_epochs(&**self.fs, &replica.partition_dir().join(names::EPOCHS), &epochs)?;
            starts.entry(&replica.log_dir).or_default().push((replica.tp.clone(), first.start));
        }
        starts
            .into_iter()
            .try_for_each(|(dir, new)| self.set_offsets(dir, OffsetFile::LogStart, new.into_iter()))
    }

    /// Replaces this node's replicas of `__remote_log_metadata` by logs of `values`. Every replica
    /// gets the same bytes, and Kafka reads the topic from its beginning at each start.
    pub(crate) fn replace_kafka_lists(
        &self,
        image: &Image,
        node: NodeId,
        values: &BTreeMap<i32, Vec<Vec<u8>>>,
    ) -> Result<(), TakeoverError> {
        let Some(topic) = image.topics().by_name(KAFKA_METADATA_TOPIC) else { return Ok(()) };
        let (dirs, mut ends) = (&self.config.log_dirs, BTreeMap::<_, Vec<_>>::new());
        for (partition, _) in topic.iter().filter(|(_, p)| p.has_replica(node)) {
            let tp = TopicPartition::new(KAFKA_METADATA_TOPIC, partition);
            let has_it =
                |dir: &&PathBuf| matches!(self.fs.stat(&dir.join(tp.to_string())), Ok(Some(_)));
            let Some(dir) = dirs.iter().find(has_it).or_else(|| dirs.first()) else { continue };
            let (values, mut log) =
                (values.get(&partition).map_or(&[][..], Vec::as_slice), Vec::new());
            for (base, some) in (0..).step_by(BATCH_RECORDS).zip(values.chunks(BATCH_RECORDS)) {
                let mut batch =
                    BatchBuilder::new(Compression::None).base_offset(base).leader_epoch(0);
                for value in some {
                    batch
                        .append(0, None, Some(value), &[])
                        .map_err(|e| refused(format!("{tp}: {e:?}")))?;
                }
                log.extend_from_slice(&batch.finish());
            }
            let partition_dir = dir.join(tp.to_string());
            self.fs.create_dir_all(&partition_dir).map_err(at(&partition_dir))?;
            for file in self.fs.read_dir(&partition_dir).map_err(at(&partition_dir))? {
                self.fs.remove_file(&partition_dir.join(file.name)).map_err(at(&partition_dir))?;
            }
            let id = format!("version: 0\ntopic_id: {}\n", topic.id);
            for (name, content) in [
                (names::PARTITION_METADATA.to_owned(), id.as_bytes()),
                (names::file(0, names::LOG), &log),
            ] {
                self.fs
                    .write_atomic(&partition_dir.join(name), content)
                    .map_err(at(&partition_dir))?;
            }
            write_epochs(
                &**self.fs,
                &partition_dir.join(names::EPOCHS),
                &[Epoch { epoch: 0, start: 0 }][..values.len().min(1)],
            )?;
            ends.entry(dir).or_default().push((tp, values.len() as Offset));
        }
        for (dir, ends) in ends {
            self.set_offsets(dir, OffsetFile::HighWatermark, ends.iter().cloned())?;
            for file in [OffsetFile::RecoveryPoint, OffsetFile::LogStart] {
                self.set_offsets(dir, file, ends.iter().map(|(tp, _)| (tp.clone(), 0)))?;
            }
            self.fs.sync_dir(dir).map_err(at(dir))?;
        }
        Ok(())
    }
}
