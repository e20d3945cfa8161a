//! Finds, deletes and compacts the records of partitions.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
    path::PathBuf,
};

use futures::future::try_join_all;
use tokio::time::sleep;
use vltava_client::{
    admin::{
        Admin, AdminError,
        partitions::{self, EARLIEST, LATEST, Offsets, TopicPartition, by_topic, found},
    },
    fetched::{Part, Wanted},
};

use super::{Client, POLL};
use crate::{
    base::{ErrorCode, ports::Fs as _},
    log::{OffsetFile, checkpoint},
    os::OsFs,
    wire::api::{
        fetch::{FetchPartition, FetchRequest, FetchTopic},
        offsets::{
            ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
        },
    },
};

/// For this replica id ListOffsets returns the log end, not the high watermark.
const DEBUGGING_REPLICA_ID: i32 = -2;
const READ_COMMITTED: i8 = 1;
const FETCH_BYTES: i32 = 64 << 10;

type Partitions = BTreeSet<TopicPartition>;

impl Client {
    /// The topics that are not the coordinators'.
    pub(in crate::cli::dev) async fn topic_names(
        &mut self,
    ) -> Result<BTreeSet<String>, AdminError> {
        self.awaited = "all nodes to know the same topics".to_owned();
        loop {
            let mut seen = BTreeSet::new();
            for view in self.views(None).await.map_err(AdminError::usage)? {
                let topics = view.topics.into_iter().filter(|topic| !topic.is_internal);
                seen.insert(topics.filter_map(|topic| topic.name).collect::<BTreeSet<String>>());
            }

            // A broker may still list a topic that a test has just deleted.
            if let Some(agreed) = seen.pop_first().filter(|_| seen.is_empty()) {
                return Ok(agreed);
            }
            sleep(POLL).await;
        }
    }

    pub(super) async fn partitions_of(
        &mut self,
        topics: &BTreeSet<String>,
    ) -> Result<Partitions, AdminError> {
        let names = topics.iter().map(String::as_str).collect();
        loop {
            let mut seen = BTreeSet::new();
            for view in self.views(Some(&names)).await.map_err(AdminError::usage)? {
                let mut partitions = Partitions::new();
                for topic in view.topics {
                    let name = topic.name.unwrap_or_default();
                    let indexes = topic.partitions.iter().map(|p| p.partition_index);
                    partitions.extend(indexes.map(|index| TopicPartition::new(&name, index)));
                }
                seen.insert(partitions);
            }

            // A topic that a client has just created may not have reached all brokers.
            if let Some(agreed) = seen.pop_first().filter(|_| seen.is_empty()) {
                return match names
                    .iter()
                    .find(|name| !agreed.contains(&TopicPartition::new(**name, 0)))
                {
                    Some(name) => Err(AdminError::usage(format!("topic {name} does not exist"))),
                    None => Ok(agreed),
                };
            }
            self.awaited = "all nodes to know the same partitions".to_owned();
            sleep(POLL).await;
        }
    }

    /// The log ends of this moment, once the high watermarks are there too: a record that was
    /// acknowledged with `acks=1` may still be above.
    pub(super) async fn await_replicated(
        &mut self,
        partitions: &Partitions,
    ) -> Result<Offsets, AdminError> {
        let topics: BTreeSet<_> = partitions.iter().map(|partition| &partition.topic).collect();
        self.awaited = format!("a running leader for each partition of {topics:?}");
        let ends = found(self.admin.call_leaders(partitions, list_log_ends, listed).await?)?;

        loop {
            let marks = found(self.admin.offsets(partitions, LATEST).await?)?;
            let Some((partition, end)) = ends.iter().find(|(at, end)| marks.get(at) < Some(end))
            else {
                return Ok(ends);
            };
            self.awaited = format!("{partition} to be replicated up to offset {end}");
            sleep(POLL).await;
        }
    }

    /// The ends of those partitions that have records.
    pub(in crate::cli::dev) async fn ends_of_records(
        &mut self,
        topics: &BTreeSet<String>,
    ) -> Result<Offsets, AdminError> {
        let partitions = self.partitions_of(topics).await?;
        let mut ends = self.await_replicated(&partitions).await?;

        let starts = found(self.admin.offsets(&partitions, EARLIEST).await?)?;
        ends.retain(|partition, end| starts.get(partition) < Some(end));
        Ok(ends)
    }

    /// What a consumer has yet to get in `range`. Many never commit past the markers and the aborted
    /// records at the end of a log, so offsets alone are not enough.
    pub(super) async fn find_unread(
        &mut self,
        partition: &TopicPartition,
        mut range: Range<i64>,
    ) -> Result<Option<&'static str>, AdminError> {
        while !range.is_empty() {
            let metadata = self.admin.metadata(Some(&[partition.topic.as_str()].into())).await?;
            let mut described = super::partitions(&metadata);
            let described = described.find(|p| p.partition_index == partition.partition);
            let Some(leader) = described.and_then(|p| self.brokers.get_mut(&p.leader_id)) else {
                return Ok(Some("records without a leader"));
            };
            let Some(part) = fetch(leader, partition, range.start).await? else {
                return Ok(Some("records that the leader does not serve"));
            };

            if let Some(record) = part.messages().next() {
                let record = record.map_err(|e| AdminError::usage(e.to_string()))?;
                return Ok(range.contains(&record.offset).then_some("unread records"));
            }
            if part.next <= range.start {
                return Ok(Some("an open transaction"));
            }
            range.start = part.next;
        }
        Ok(None)
    }

    /// Deletes the records below `ends`.
    pub(in crate::cli::dev) async fn delete_records(
        &mut self,
        ends: &Offsets,
    ) -> Result<(), AdminError> {
        self.awaited = "the records to be deleted".to_owned();
        loop {
            // Side by side, as each leader waits for its followers.
            let metadata = self.admin.metadata(None).await?;
            let mut rest = ends.clone();
            let mut shares = Vec::new();
            for led in partitions::leaders(&metadata, &ends.keys().cloned().collect()).values() {
                shares.push(led.iter().filter_map(|at| rest.remove_entry(at)).collect::<Offsets>());
            }
            shares.push(rest);

            let deletions = shares.iter().map(|share| {
                let mut admin = self.admin.manager().silent();
                async move { partitions::delete_records(&mut admin, share).await }
            });
            let responses = try_join_all(deletions).await?.into_iter().flatten();
            let mut failures = responses.filter_map(|(at, done)| Some((at, done.err()?)));
            let Some((partition, error)) = failures.next() else { return Ok(()) };

            // A broker may report a new cleanup.policy before its logs have it.
            if error.code() != Some(ErrorCode::PolicyViolation) {
                let why = format!("cannot delete the records of {partition}: {error}");
                return Err(AdminError::usage(why));
            }
            self.awaited = format!("{partition} to allow the deletion of records: {error}");
            sleep(POLL).await;
        }
    }

    /// Fails if a replica is down. It would come back with its old records, and could then lead.
    pub(in crate::cli::dev) async fn check_replicas_run(
        &mut self,
        topic: &str,
    ) -> Result<(), AdminError> {
        let metadata = self.admin.metadata(Some(&[topic].into())).await?;
        let mut replicas = super::partitions(&metadata).flat_map(|p| &p.replica_nodes);
        match replicas.find(|id| self.down.contains(*id)) {
            Some(id) => Err(AdminError::usage(format!(
                "broker {id} is paused or stopped, so its replica of topic {topic} cannot be \
                 compacted: resume or restart it first"
            ))),
            None => Ok(()),
        }
    }

    /// Waits until each replica is compacted up to `ends`. `log_dirs` are by broker.
    pub(in crate::cli::dev) async fn await_compacted(
        &mut self,
        topic: &str,
        ends: &Offsets,
        log_dirs: &BTreeMap<i32, Vec<PathBuf>>,
    ) -> Result<(), AdminError> {
        let metadata = self.admin.metadata(Some(&[topic].into())).await?;
        for described in super::partitions(&metadata) {
            let partition = TopicPartition::new(topic, described.partition_index);
            let Some(end) = ends.get(&partition) else { continue };

            self.awaited = format!("an open transaction in {partition} to end");
            let only = [partition.clone()].into();
            while found(self.admin.stable_ends(&only).await?)?.get(&partition) < Some(end) {
                sleep(POLL).await;
            }

            for (id, dirs) in log_dirs.iter().filter(|(id, _)| described.replica_nodes.contains(id))
            {
                self.awaited = format!("the log cleaner of node {id} to compact {partition}");
                let Some(broker) = self.brokers.get_mut(id) else { continue };
                while compacted_to(dirs, &partition).map_err(AdminError::usage)? < *end
                    || !has_unique_keys(&mut self.admin, broker, &partition, *end).await?
                {
                    sleep(POLL).await;
                }
            }
        }
        Ok(())
    }
}

/// Committed records from the replica of `broker`; `None` if that cannot serve them now.
async fn fetch(
    broker: &mut Admin,
    at: &TopicPartition,
    offset: i64,
) -> Result<Option<Part>, AdminError> {
    let metadata = broker.metadata(Some(&[at.topic.as_str()].into())).await?;
    let topic = FetchTopic {
        topic: at.topic.clone(),
        topic_id: metadata.topics.first().map(|topic| topic.topic_id).unwrap_or_default(),
        partitions: vec![FetchPartition {
            partition: at.partition,
            fetch_offset: offset,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        }],
    };
    let request =
        FetchRequest { isolation_level: READ_COMMITTED, topics: vec![topic], ..Default::default() };

    let response = broker.call(&request, |response| response.error_code).await?;
    let mut all = response.responses.into_iter().flat_map(|topic| topic.partitions);
    let Some(data) = all.find(|data| data.error_code == ErrorCode::None) else { return Ok(None) };

    let bytes = data.records.bytes().cloned().unwrap_or_default();
    let wanted = Wanted::committed(offset, data.aborted_transactions.unwrap_or_default());
    let part = Part::read((at.topic.as_str().into(), at.partition), &bytes, wanted);
    part.map(Some).map_err(|e| AdminError::usage(e.to_string()))
}

/// Reads the replica of `broker` up to `end`. Its checkpoint alone proves nothing, as that may be
/// from a deleted topic of the same name.
async fn has_unique_keys(
    admin: &mut Admin,
    broker: &mut Admin,
    at: &TopicPartition,
    end: i64,
) -> Result<bool, AdminError> {
    let starts = found(admin.offsets(&[at.clone()].into(), EARLIEST).await?)?;
    let mut offset = starts.get(at).copied().unwrap_or(0);
    let mut keys = BTreeSet::new();

    while offset < end {
        let Some(part) = fetch(broker, at, offset).await?.filter(|part| part.next > offset) else {
            return Ok(false);
        };
        for message in part.messages() {
            let message = message.map_err(|e| AdminError::usage(e.to_string()))?;
            if message.offset < end && !keys.insert(message.record.key.map(<[u8]>::to_vec)) {
                return Ok(false);
            }
        }
        offset = part.next;
    }
    Ok(true)
}

/// No request reports the cleaner's progress, but it writes a checkpoint after each pass.
fn compacted_to(log_dirs: &[PathBuf], partition: &TopicPartition) -> Result<i64, String> {
    for path in log_dirs.iter().map(|dir| dir.join(OffsetFile::Cleaner.name())) {
        let bytes = match OsFs.read(&path, checkpoint::CHECKPOINT_BYTES_MAX) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            read => read.map_err(|e| format!("{}: {e}", path.display()))?,
        };
        let offsets = checkpoint::parse_offsets(&String::from_utf8_lossy(&bytes))
            .map_err(|e| format!("{}: {e}", path.display()))?;

        let name = partition.to_string();
        if let Some((_, offset)) = offsets.iter().find(|(at, _)| at.to_string() == name) {
            return Ok(*offset);
        }
    }
    Ok(0)
}

fn list_log_ends(partitions: &Partitions) -> ListOffsetsRequest {
    let latest = |(partition_index, ())| ListOffsetsPartition {
        partition_index,
        timestamp: LATEST,
        ..Default::default()
    };
    let topics = by_topic(partitions.iter().map(|partition| (partition, ()))).into_iter();
    let topics = topics.map(|(name, list)| ListOffsetsTopic {
        name: name.to_owned(),
        partitions: list.into_iter().map(latest).collect(),
    });
    ListOffsetsRequest {
        replica_id: DEBUGGING_REPLICA_ID,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn listed(response: ListOffsetsResponse) -> Vec<(TopicPartition, ErrorCode, i64)> {
    let mut all = Vec::new();
    for topic in response.topics {
        for p in topic.partitions {
            all.push((TopicPartition::new(&topic.name, p.partition_index), p.error_code, p.offset));
        }
    }
    all
}
