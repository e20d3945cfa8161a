//! Carries out VltavaScrub requests. The caller has authorized them.

use std::{cell::Cell, sync::Arc};

use super::{
    peers_driver::Connections,
    scrub_driver::{Replica, Scrubber},
};
use crate::{
    base::{ErrorCode, TopicPartition},
    log::{
        CorruptRange, LogDir,
        integrity::{self, Interrupted, LogAccess as _},
    },
    replica::{partition::ApiError, table::Slot},
    wire::scrub::{
        DIGEST_BYTES, ScrubCorruption, ScrubEpoch, ScrubRange, ScrubRangeResult, ScrubRequest,
        ScrubResponse, action,
    },
};

const RANGES_MAX: usize = 1000;

fn rejected(error_code: ErrorCode, message: String) -> ScrubResponse {
    ScrubResponse { error_code, error_message: Some(message), ..ScrubResponse::default() }
}

fn to_wire(tp: &TopicPartition, range: CorruptRange) -> ScrubCorruption {
    ScrubCorruption {
        topic: tp.topic.to_string(),
        partition: tp.partition,
        from: range.from,
        to: range.to,
        file: range.file.display().to_string(),
        cause: range.cause,
        unrepaired: None,
    }
}

impl From<Interrupted> for ApiError {
    fn from(e: Interrupted) -> Self {
        match e {
            Interrupted::Log(e) => e.into(),
            Interrupted::Changed => {
                Self { message: Some(e.to_string()), ..ErrorCode::ReplicaNotAvailable.into() }
            }
        }
    }
}

impl Scrubber {
    /// Responds to a request. All actions but `DESCRIBE` and `START` wait for the disk.
    pub fn handle(self: &Arc<Self>, request: &ScrubRequest) -> ScrubResponse {
        let (count, max) =
            (request.ranges.len(), if request.action == action::READ { 1 } else { RANGES_MAX });
        if count > max {
            return rejected(
                ErrorCode::InvalidRequest,
                format!("ranges has {count} entries; the limit is {max}"),
            );
        }
        match request.action {
            action::DESCRIBE => self.describe(),
            action::START => {
                let wanted = |slot: &Slot| {
                    (request.topic.is_empty() || *slot.topic == request.topic)
                        && [-1, slot.partition].contains(&request.partition)
                };
                match self.start_run(wanted, u64::try_from(request.bytes_per_second).unwrap_or(0)) {
                    true => self.describe(),
                    false => rejected(
                        ErrorCode::OperationNotAttempted,
                        "a requested scrub is still running".to_owned(),
                    ),
                }
            }
            action::READ => self.each_range(request, |slot, range| self.read(slot, range)),
            action::DIGEST => self.digest_all(request),
            action::DISTRUST => self.each_range(request, |slot, range| self.distrust(slot, range)),
            action::SKIP => self.each_range(request, |slot, range| self.skip(slot, range)),
            other => {
                rejected(ErrorCode::InvalidRequest, format!("action is {other}; it must be 0 to 6"))
            }
        }
    }

    /// The corrupt ranges of this broker's replicas. Takes no partition lock and no I/O.
    #[must_use]
    pub fn corruption(&self) -> Vec<ScrubCorruption> {
        let (table, mut out) = (&self.init.table, Vec::new());
        for (number, dir) in table.dirs().iter().enumerate() {
            let mut logs = dir.log_dir.corrupt_logs().all();
            logs.retain(|tp, _| table.by_name(&tp.topic, tp.partition).is_some());
            let state = self.state();
            for (tp, ranges) in logs {
                let last = state
                    .unrepaired
                    .get(&(number, tp.clone()))
                    .filter(|last| last.ranges == ranges);
                out.extend(ranges.into_iter().map(|range| {
                    ScrubCorruption {
                        unrepaired: dir
                            .log_dir
                            .offline_reason()
                            .map(str::to_owned)
                            .or_else(|| last.map(|last| last.reason.clone())),
                        ..to_wire(&tp, range)
                    }
                }));
            }
        }
        out
    }

    /// The moves that wait for space, for `vltava doctor`. Names only topics that pass `can_see`.
    pub(crate) fn paused_moves(&self, can_see: impl Fn(&str) -> bool) -> Vec<String> {
        let paused = self.init.table.paused_moves().into_iter().take(RANGES_MAX);
        let results = paused.map(|(id, why)| {
            let name =
                if can_see(&id.topic) { id.to_string() } else { "a hidden topic".to_owned() };
            format!("the move of {name} is paused: {why}")
        });
        results.collect()
    }

    fn describe(&self) -> ScrubResponse {
        // In this order, a scrub that is reported as finished has all its findings in the response.
        let run = self.state().run.clone();
        let corrupt = self.corruption();
        // A range leaves the registry before its repair is counted.
        let settling = corrupt.is_empty() && self.repairing.iter().any(|r| r.try_lock().is_err());
        let (totals, repaired) = (self.totals(), self.state().run.repaired.clone());
        let dirs = |is: fn(&LogDir) -> bool| {
            self.init
                .table
                .dirs()
                .iter()
                .filter(|d| is(&d.log_dir))
                .map(|d| d.name.clone())
                .collect()
        };
        ScrubResponse {
            run_id: run.id,
            running: run.is_running() || settling,
            partitions_done: run.partitions.0.cast_signed(),
            partitions_total: run.partitions.1.cast_signed(),
            bytes_done: run.bytes.0.cast_signed(),
            bytes_total: run.bytes.1.cast_signed(),
            failures: run.failures,
            rebuilt_files: totals.rebuilt_files.cast_signed(),
            repaired_segments: totals.repaired_segments.cast_signed(),
            repair_bytes: totals.repair_bytes.cast_signed(),
            corrupt,
            repaired: repaired.into_iter().map(|(tp, range)| to_wire(&tp, range)).collect(),
            stalled_dirs: dirs(LogDir::is_stalled),
            full_dirs: dirs(LogDir::is_full),
            ..ScrubResponse::default()
        }
    }

    fn each_range(
        &self,
        request: &ScrubRequest,
        work: impl Fn(&Slot, &ScrubRange) -> Result<ScrubRangeResult, ApiError>,
    ) -> ScrubResponse {
        let one = |range: &ScrubRange| {
            let slot = self.init.table.by_id(range.topic_id, range.partition);
            let done = slot
                .ok_or_else(|| ErrorCode::ReplicaNotAvailable.into())
                .and_then(|slot| work(&slot, range));
            done.unwrap_or_else(|e| ScrubRangeResult {
                error_code: e.code,
                error_message: e.message,
                ..ScrubRangeResult::default()
            })
        };
        ScrubResponse {
            ranges: request.ranges.iter().map(one).collect(),
            ..ScrubResponse::default()
        }
    }

    fn read(&self, slot: &Slot, range: &ScrubRange) -> Result<ScrubRangeResult, ApiError> {
        let read = integrity::read_for_peer(
            &Replica(self, slot),
            range.from..range.to,
            self.init.table.clock.now(),
        )?;
        Ok(ScrubRangeResult {
            log_start: read.log_start,
            log_end: read.log_end,
            next: read.next,
            records: read.records,
            epochs: read
                .epochs
                .into_iter()
                .map(|(epoch, start)| ScrubEpoch { epoch, start })
                .collect(),
            corrupt: read
                .corrupt
                .iter()
                .map(|r| ScrubRange { from: r.start, to: r.end, ..*range })
                .collect(),
            ..ScrubRangeResult::default()
        })
    }

    fn digest_all(&self, request: &ScrubRequest) -> ScrubResponse {
        let rate = Some(request.bytes_per_second).filter(|rate| (1..DIGEST_BYTES).contains(rate));
        let share =
            rate.unwrap_or(DIGEST_BYTES).unsigned_abs() / request.ranges.len().max(1) as u64;
        let bytes = Cell::new(0);
        let response = self.each_range(request, |slot, range| {
            if range.from < range.to {
                bytes.set(bytes.get() + Replica(self, slot).with(|log| Ok(log.size()))?.min(share));
            }
            self.digest(slot, range, share)
        });
        ScrubResponse { bytes_done: bytes.get().cast_signed(), ..response }
    }

    fn digest(
        &self,
        slot: &Slot,
        range: &ScrubRange,
        bytes_max: u64,
    ) -> Result<ScrubRangeResult, ApiError> {
        let (replica, now) = (Replica(self, slot), self.init.table.clock.now());
        let (digest, next) = integrity::digest(&replica, range.from..range.to, bytes_max, now)?;
        // Read afterwards, so that the caller sees a compaction that began meanwhile.
        let (uncompacted_from, log_start, log_end) = replica.with(|log| {
            Ok((log.uncompacted_from(now)?, log.log_start_offset(), log.log_end_offset()))
        })?;
        let (digest, high_watermark) = (digest.cast_signed(), slot.try_lock()?.high_watermark());
        Ok(ScrubRangeResult {
            log_start,
            log_end,
            high_watermark,
            uncompacted_from,
            digest,
            next,
            ..ScrubRangeResult::default()
        })
    }

    fn distrust(&self, slot: &Slot, range: &ScrubRange) -> Result<ScrubRangeResult, ApiError> {
        let cause = "its batches differ from those of the other replicas";
        let now = self.init.table.clock.now();
        match Replica(self, slot).with(|log| log.distrust(range.from..range.to, cause, now))? {
            true => Ok(ScrubRangeResult::default()),
            false => Err(ErrorCode::OperationNotAttempted.into()),
        }
    }

    fn skip(&self, slot: &Slot, range: &ScrubRange) -> Result<ScrubRangeResult, ApiError> {
        let ScrubRange { from, to, .. } = *range;
        tracing::warn!(
            partition = %slot.id(),
            "Skipping the corrupt records at offsets {from} to {} at an operator's request",
            to.saturating_sub(1)
        );
        self.repair(slot, std::slice::from_ref(&(from..to)), &mut Connections::default())?;
        let left = Replica(self, slot).with(|log| Ok(log.corruption()))?;
        match left.iter().find(|r| r.from < to && from < r.to) {
            Some(left) => Err(ApiError {
                message: Some(left.to_string()),
                ..ErrorCode::CorruptMessage.into()
            }),
            None => Ok(ScrubRangeResult::default()),
        }
    }
}
