//! Carries out VltavaSync: compares replicas with their leaders' log ends, and syncs those that
//! have them. See `partition/safe_copy`.

use std::{sync::Arc, time::Duration};

use futures::channel::oneshot;
use tokio::time::{Instant, sleep};

use super::{
    integrity::{ReadBack, Scrubber},
    partition::{ApiError, safe_copy::LogEnd},
    table::{ReplicaTable, Slot},
};
use crate::{
    base::ErrorCode,
    log::{FlushDone, FlushTicket},
    sched::pool::SYNC_REQUESTS,
    wire::safe_copy::{SyncReplica, SyncResult},
};

/// A request waits so long for its read-backs. Most take less, and the leader repeats it for others.
const READ_BACK_WAIT: Duration = Duration::from_millis(500);
const READ_BACK_POLL: Duration = Duration::from_millis(10);

/// The result for one replica, which may wait for a sync.
#[derive(Debug)]
pub struct Inspection {
    result: SyncResult,
    /// Brings whether the replica is safe.
    sync: Option<oneshot::Receiver<Result<bool, ErrorCode>>>,
}

impl Inspection {
    /// Waits for the sync, if there is one.
    pub async fn result(self) -> SyncResult {
        let Some(sync) = self.sync else { return self.result };
        match sync.await.unwrap_or(Err(ErrorCode::KafkaStorageError)) {
            Ok(is_safe) => SyncResult { is_safe, ..self.result },
            Err(error_code) => SyncResult { error_code, ..self.result },
        }
    }
}

/// The results for `replicas`, in their order.
///
/// # Errors
/// `UnknownServerError` if the system refuses a thread.
pub async fn sync(
    table: &Arc<ReplicaTable>,
    scrubber: &Arc<Scrubber>,
    replicas: Vec<SyncReplica>,
) -> Result<Vec<SyncResult>, ErrorCode> {
    let mut results = sync_logs(table, replicas.clone()).await?;

    let all = replicas.iter().zip(&mut results);
    let (replicas, open): (Vec<_>, Vec<_>) =
        all.filter(|(replica, result)| replica.reads_back && result.is_safe).unzip();
    let deadline = Instant::now() + READ_BACK_WAIT;
    let mut read_backs = scrubber.read_back(&replicas);
    while read_backs.contains(&ReadBack::Running) && Instant::now() < deadline {
        sleep(READ_BACK_POLL).await;
        read_backs = scrubber.read_back(&replicas);
    }

    for (result, read_back) in open.into_iter().zip(read_backs) {
        result.is_safe = read_back == ReadBack::Passed;
        if let ReadBack::Failed(why) = read_back {
            result.error_code = ErrorCode::KafkaStorageError;
            result.error_message = Some(why);
        }
    }
    Ok(results)
}

async fn sync_logs(
    table: &Arc<ReplicaTable>,
    replicas: Vec<SyncReplica>,
) -> Result<Vec<SyncResult>, ErrorCode> {
    let table = Arc::clone(table);
    let inspections = SYNC_REQUESTS.run(move || inspect(&table, &replicas));

    let inspections = inspections.await.map_err(|_| ErrorCode::UnknownServerError)?;
    let mut results = Vec::with_capacity(inspections.len());
    for inspection in inspections {
        results.push(inspection.result().await);
    }
    Ok(results)
}

/// Compares `replicas` and starts their syncs. May wait for the disk, to load logs.
#[must_use]
pub fn inspect(table: &ReplicaTable, replicas: &[SyncReplica]) -> Vec<Inspection> {
    // Submitted together, the logs of a directory share one sync of the file system.
    let mut syncs: Vec<Vec<_>> = table.dirs().iter().map(|_| Vec::new()).collect();
    let inspect = |replica: &SyncReplica| {
        let slot = table.by_id(replica.topic_id, replica.partition);
        let slot = slot.ok_or(ErrorCode::ReplicaNotAvailable);
        let done =
            slot.map_err(ApiError::from).and_then(|s| compare(table, s, replica, &mut syncs));
        done.unwrap_or_else(|error| Inspection {
            result: SyncResult { error_code: error.code, ..SyncResult::default() },
            sync: None,
        })
    };
    let inspections = replicas.iter().map(inspect).collect();

    for (dir, syncs) in table.dirs().iter().zip(syncs) {
        dir.flusher.submit(syncs);
    }
    inspections
}

fn compare(
    table: &ReplicaTable,
    slot: Arc<Slot>,
    replica: &SyncReplica,
    syncs: &mut [Vec<(FlushTicket, FlushDone)>],
) -> Result<Inspection, ApiError> {
    let now = table.clock.now();
    let mut partition = slot.lock_for_io()?;
    let own = partition.log_end(now)?;
    let mut result = SyncResult {
        is_leader: partition.leads(),
        log_end: own.offset,
        last_epoch: own.last_epoch,
        high_watermark: partition.high_watermark(),
        ..SyncResult::default()
    };

    let end = LogEnd { offset: replica.log_end, last_epoch: replica.last_epoch };
    if end.offset < 0 || !partition.holds(end, now)? {
        return Ok(Inspection { result, sync: None });
    }
    if !partition.log.corruption().is_empty() {
        return Err(ErrorCode::CorruptMessage.into());
    }
    // Recovery rebuilds the epoch file from the batches, so that costs no sync of its own.
    let Some(ticket) = partition.log.flush_ticket_batches()? else {
        result.is_safe = true;
        return Ok(Inspection { result, sync: None });
    };
    let dir = slot.dir();
    drop(partition);

    let (sender, receiver) = oneshot::channel();
    let clock = Arc::clone(&table.clock);
    let done: FlushDone = Box::new(move |mark| {
        let now = clock.now();
        let mut partition = slot.lock();
        let is_safe = mark.and_then(|mark| {
            // A move to another directory has replaced the log that was synced.
            if slot.dir() != dir {
                return Ok(false);
            }
            partition.note_flushed(mark, now);
            let is_synced = partition.log.unflushed_messages() == 0
                || partition.log.flushed_offset() >= end.offset;
            Ok(is_synced && partition.holds(end, now)?)
        });
        _ = sender.send(is_safe.map_err(|_| ErrorCode::KafkaStorageError));
    });
    syncs[dir].push((ticket, done));
    Ok(Inspection { result, sync: Some(receiver) })
}
