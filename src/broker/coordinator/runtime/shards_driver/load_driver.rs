//! Loads a shard from its log after this broker was elected its leader.

use std::time::Duration;

use super::{CoordinatorRuntime, Host, Shared};
use crate::{
    base::{Backoff, ErrorCode, PartitionId},
    coordinator::runtime::{
        load::{Load, LoadStep, ReplayError},
        machine::Machine as _,
        table::Role,
    },
};

/// A log with more records than this is replayed on a blocking thread.
const ASIDE_FROM: i64 = 1000;
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Waits until shards may be loaded. `false` if the broker stops first.
async fn may_load<H: Host>(coordinator: &CoordinatorRuntime<H>) -> bool {
    let (mut serving, mut stopped) = (coordinator.inner.serving.subscribe(), coordinator.stopped());
    tokio::select! {
        served = async { serving.wait_for(|s| *s).await.is_ok() } => served,
        () = async { _ = stopped.wait_for(|s| *s).await } => false,
    }
}

/// Replays the log of a partition and makes its shard active.
pub(super) async fn load<H: Host>(
    coordinator: CoordinatorRuntime<H>,
    partition: PartitionId,
    shared: Shared<H>,
) {
    if !may_load(&coordinator).await {
        return;
    }
    let began = coordinator.inner.clock.now().mono;
    let Some(load) = replay_until_done(&coordinator, partition, &shared).await else { return };
    let mut slot = shared.lock();
    if !matches!(slot.role, Role::Loading) || load.next() != LoadStep::Done {
        return;
    }

    let (shard, found) = load.done();
    let took = coordinator.inner.clock.now().mono.since(began);
    if let Some(cause) = found.first_damage {
        let damaged = found.damaged;
        tracing::error!(partition, damaged, %cause, "Skipping corrupt or unknown records");
    }
    let (records, passed_over) = (found.taken, found.passed_over);
    if records > 0 {
        tracing::info!(partition, records, passed_over, ?took, "Finished loading {}", shard.size());
    }

    slot.role = Role::Active(shard);
    coordinator.step(partition, &shared, &mut slot, |shard, at, out| {
        coordinator.host().loaded(shard, at, out);
    });
}

/// Only a resignation or a stop ends the attempts. No error promises another election: a log is
/// repaired without one, and a leader that was cut off may remain the leader.
async fn replay_until_done<H: Host>(
    coordinator: &CoordinatorRuntime<H>,
    partition: PartitionId,
    shared: &Shared<H>,
) -> Option<Load<H::Shard>> {
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    while !*coordinator.inner.stopped.borrow() {
        let epoch = loading::<H>(shared)?;
        let error = match replay(coordinator, partition, shared).await {
            Ok(load) => return Some(load),
            Err(error) => error,
        };
        // Elected again meanwhile: what failed was requested in the old epoch.
        if loading::<H>(shared)? != epoch {
            continue;
        }

        // Clients get NOT_COORDINATOR if another broker may lead, and else wait here.
        let is_in_doubt = matches!(error, ReplayError::Log(ErrorCode::NotLeaderOrFollower));
        if is_in_doubt {
            tracing::warn!(partition, "Failed to load {}, retrying: {error}", H::KEEPS);
            if !shared.suspend_load(epoch) {
                continue;
            }
        } else {
            tracing::error!(partition, "Failed to load {}, retrying: {error}", H::KEEPS);
        }

        tokio::time::sleep(backoff.next_delay()).await;
        if is_in_doubt && !shared.resume_load(epoch) {
            break;
        }
    }
    None
}

async fn replay<H: Host>(
    coordinator: &CoordinatorRuntime<H>,
    partition: PartitionId,
    shared: &Shared<H>,
) -> Result<Load<H::Shard>, ReplayError> {
    let inner = &*coordinator.inner;
    let epoch = shared.lock().epoch;
    let bounds = inner.log.bounds(partition, epoch).map_err(ReplayError::Log)?;
    let load = Load::new(inner.host.shard(), bounds);
    let read = read(coordinator.clone(), partition, shared.clone(), load);
    let mut load = if bounds.end.saturating_sub(bounds.start) <= ASIDE_FROM {
        read.await?
    } else {
        // On a thread that may be busy for seconds: the runtime's own serve everybody else meanwhile.
        // Nobody closes the semaphore; without a permit the load is only less orderly.
        let _permit = inner.loads.acquire().await;
        let runtime = inner.runtime.clone();
        let done = inner.runtime.spawn_blocking(move || runtime.block_on(read)).await;
        done.unwrap_or(Err(ReplayError::Log(ErrorCode::UnknownServerError)))?
    };
    let mut stopped = coordinator.stopped();
    while let (LoadStep::Commit(offset), Some(epoch)) = (load.next(), loading::<H>(shared)) {
        let passed = tokio::select! {
            passed = inner.log.committed(partition, epoch, offset) => passed,
            _ = stopped.changed() => break,
        };
        match passed {
            Ok(_) => load.committed(),
            Err(_) if shared.lock().epoch != epoch => {}
            Err(error) => return Err(ReplayError::Log(error)),
        }
    }
    Ok(load)
}

/// The leader epoch, while the shard is still to be loaded.
fn loading<H: Host>(shared: &Shared<H>) -> Option<i32> {
    let slot = shared.lock();
    matches!(slot.role, Role::Loading).then_some(slot.epoch)
}

async fn read<H: Host>(
    coordinator: CoordinatorRuntime<H>,
    partition: PartitionId,
    shared: Shared<H>,
    mut load: Load<H::Shard>,
) -> Result<Load<H::Shard>, ReplayError> {
    while let (LoadStep::Read(from), Some(epoch)) = (load.next(), loading::<H>(&shared)) {
        let read =
            coordinator.inner.log.read(partition, epoch, from, coordinator.inner.load_buffer_bytes);
        let chunk = read.await.map_err(ReplayError::Log)?;
        load.chunk(&chunk, coordinator.at())?;
    }
    Ok(load)
}
