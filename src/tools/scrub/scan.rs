//! Starts a scrub on each broker, and waits for it and for the repairs that follow.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::{Instant, sleep};

use super::{CorruptOffsets, Report, Scanned, Scope, brokers::Brokers};
use crate::{
    base::ErrorCode,
    output::note,
    progress::Progress,
    wire::scrub::{ScrubRequest, ScrubResponse, action},
};

const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_secs(1);
/// Longer than a broker's pause between attempts: one replica's repair may enable another's.
const RETRY_WINDOW: Duration = Duration::from_secs(3);
/// A broker with a stalled directory is given up after so long without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Scan {
    /// The counters before the scrub.
    baselines: BTreeMap<i32, ScrubResponse>,
    /// The last response of each broker that has started, limited to the scope.
    pub(super) states: BTreeMap<i32, ScrubResponse>,
    changed_at: BTreeMap<i32, Instant>,
}

impl Scan {
    pub(super) async fn run(brokers: &mut Brokers, scope: &Scope) -> Self {
        let describe = ScrubRequest { action: action::DESCRIBE, ..ScrubRequest::default() };
        let mut scan =
            Self { baselines: brokers.call(|_| Some(&describe)).await, ..Self::default() };
        for (id, state) in scan.baselines.iter().filter(|(_, state)| state.running) {
            match state.stalled_dirs.first() {
                Some(dir) => brokers.fail(*id, format!("log directory {dir} is stalled")),
                None => note(&format!("Waiting for an earlier scrub on broker {id} to finish")),
            }
        }
        scan.wait(brokers, scope).await;
        scan
    }

    /// Waits until every available broker has scrubbed and has repaired what it can.
    pub(super) async fn wait(&mut self, brokers: &mut Brokers, scope: &Scope) {
        let describe = ScrubRequest { action: action::DESCRIBE, ..ScrubRequest::default() };
        let start = ScrubRequest {
            action: action::START,
            topic: scope.topic.clone().unwrap_or_default(),
            partition: scope.partition.unwrap_or(-1),
            bytes_per_second: scope.max_bytes_per_second.unwrap_or(0),
            ..ScrubRequest::default()
        };
        let (began, mut progress) = (Instant::now(), Progress::new(true));
        loop {
            let request = |id| Some(if self.states.contains_key(&id) { &describe } else { &start });
            let (responses, mut finished) = (brokers.call(request).await, true);
            for (id, mut state) in responses {
                state.corrupt.retain(|c| scope.contains(&c.topic, c.partition));
                state.repaired.retain(|c| scope.contains(&c.topic, c.partition));
                match self.update(id, state) {
                    Ok(done) => finished &= done,
                    Err(why) => brokers.fail(id, why),
                }
            }
            if finished {
                return;
            }
            progress.show(|| self.progress());
            sleep((began.elapsed() / 10).clamp(POLL_MIN, POLL_MAX)).await;
        }
    }

    /// Whether the broker has finished, or why it never will.
    fn update(&mut self, id: i32, state: ScrubResponse) -> Result<bool, String> {
        if state.error_code == ErrorCode::OperationNotAttempted {
            return Ok(false);
        }
        let last = self.states.get(&id);
        if last
            .is_some_and(|last| last.run_id != state.run_id && (last.running || state.run_id == 0))
        {
            return Err("it restarted or began another scrub; run this one again".to_owned());
        }
        let state = match last.filter(|last| last.run_id != state.run_id) {
            // This scrub had finished; the progress is somebody else's.
            Some(last) => ScrubResponse {
                corrupt: state.corrupt,
                stalled_dirs: state.stalled_dirs,
                ..last.clone()
            },
            None => state,
        };
        if last.is_none_or(|last| {
            (last.partitions_done, last.bytes_done, &last.corrupt)
                != (state.partitions_done, state.bytes_done, &state.corrupt)
        }) {
            self.changed_at.insert(id, Instant::now());
        }
        let unchanged = self.changed_at.get(&id).map_or(Duration::ZERO, Instant::elapsed);
        let done = !state.running
            && state.corrupt.iter().all(|c| c.unrepaired.is_some() && unchanged >= RETRY_WINDOW);
        let stalled =
            state.stalled_dirs.first().filter(|_| !done && unchanged >= STALL_TIMEOUT).cloned();
        self.states.insert(id, state);
        stalled.map_or(Ok(done), |dir| Err(format!("log directory {dir} is stalled")))
    }

    fn progress(&self) -> String {
        let sum = |field: fn(&ScrubResponse) -> i64| {
            self.states.values().map(field).fold(0, i64::saturating_add)
        };
        format!(
            "Scrubbed {} of {} replicas, {} of {} MiB; repairing {} ranges",
            sum(|s| s.partitions_done),
            sum(|s| s.partitions_total),
            sum(|s| s.bytes_done) >> 20,
            sum(|s| s.bytes_total) >> 20,
            self.states.values().map(|s| s.corrupt.len()).sum::<usize>(),
        )
    }

    pub(super) fn report(&self, report: &mut Report) {
        for (id, state) in &self.states {
            report.scanned.push(Scanned {
                broker: Some(*id),
                directory: None,
                replicas: state.partitions_done.unsigned_abs(),
                bytes: state.bytes_done.unsigned_abs(),
            });
            report.corrupt_offsets.extend(state.corrupt.iter().map(|c| CorruptOffsets {
                broker: Some(*id),
                topic: c.topic.clone(),
                partition: c.partition,
                from: c.from,
                to: c.to,
            }));

            report.checked.push(format!(
                "broker {id}: {} replicas, {} bytes",
                state.partitions_done, state.bytes_done
            ));
            report.repaired.extend(state.repaired.iter().map(|c| format!("broker {id}: {c}")));
            let added = |field: fn(&ScrubResponse) -> i64| {
                field(state).saturating_sub(self.baselines.get(id).map_or(0, field))
            };
            if let segments @ 1.. = added(|s| s.repaired_segments) {
                let bytes = added(|s| s.repair_bytes);
                report.repaired.push(format!(
                    "broker {id}: segments replaced: {segments}, bytes fetched: {bytes}; the \
                     old files are kept as quarantine-*"
                ));
            }
            if let files @ 1.. = added(|s| s.rebuilt_files) {
                report.repaired.push(format!(
                    "broker {id}: derived files rebuilt: {files}; its log names them"
                ));
            }
            report.corrupt.extend(
                state
                    .corrupt
                    .iter()
                    .map(|c| (format!("broker {id}: {c}"), c.next_step().to_owned())),
            );
            report.unchecked.extend(state.failures.iter().map(|why| format!("broker {id}: {why}")));
        }
    }
}
