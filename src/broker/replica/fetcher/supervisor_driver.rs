//! Keeps a stalled log directory from stopping a fetcher's other partitions. A fetcher appends on
//! its own thread; if that hangs, a new fetcher takes over.

use std::{collections::BTreeSet, pin::pin, sync::Arc};

use tokio::{
    sync::{Notify, mpsc},
    task::{JoinSet, spawn_blocking},
};

use super::{
    fetch_driver::{Address, Command},
    fetcher_driver::Fetcher,
    plan::Key,
};
use crate::{
    base::{ErrorCode, blocking::Replaceable},
    replica::{
        maintenance_driver::write_recovery_points_in,
        partition::Partition,
        table::{ReplicaTable, Slot},
    },
};

/// Passes `commands` on to a fetcher from `create`, until they end.
pub(super) async fn supervise(
    table: Arc<ReplicaTable>,
    mut address: Option<Address>,
    mut commands: mpsc::UnboundedReceiver<Command>,
    create: impl Fn(Option<Address>, mpsc::UnboundedReceiver<Command>) -> Fetcher,
) {
    let mut keys = BTreeSet::<Key>::new();
    loop {
        let ((sender, receiver), hangs) = (mpsc::unbounded_channel(), Arc::new(Notify::new()));
        let (fetcher, signal) = (create(address.clone(), receiver), Arc::clone(&hangs));
        let mut task = JoinSet::new();
        task.spawn(async move {
            Replaceable::run(pin!(fetcher.run()), move || signal.notify_one()).await
        });
        // Sending fails only to a fetcher that is about to be replaced.
        _ = sender.send(Command::Add(keys.iter().copied().collect()));
        loop {
            let command = tokio::select! {
                command = commands.recv() => command,
                () = hangs.notified() => break,
            };
            let Some(command) = command else {
                drop(sender);
                tokio::select! {
                    _ = task.join_next() => return,
                    () = hangs.notified() => return,
                }
            };
            match &command {
                Command::Add(added) => keys.extend(added),
                Command::Remove(removed) => removed.iter().for_each(|key| _ = keys.remove(key)),
                Command::Address(new) => address.clone_from(new),
            }
            _ = sender.send(command);
        }
        tracing::info!("Replacing a replica fetcher that is blocked on a stalled log directory");
        keys.iter().filter_map(|key| table.by_id(key.0, key.1)).for_each(|s| cancel_bounds(&s));
    }
}

/// Lets a partition fetch again whose ListOffsets response will never be processed.
pub(super) fn cancel_bounds(slot: &Slot) {
    slot.update(|partition: &mut Partition| {
        let epoch = partition.upstream.as_ref().map(|source| source.leader_epoch());
        let epoch = epoch.unwrap_or(partition.leader_epoch);
        partition.bounds_refused(epoch, ErrorCode::KafkaStorageError);
    });
}

/// Writes the recovery points of `dirs`; those of a stalled one before its stall ends.
pub(super) async fn checkpoint(table: &Arc<ReplicaTable>, dirs: BTreeSet<usize>) {
    for dir in dirs {
        let (table, log_dir) = (Arc::clone(table), Arc::clone(&table.dirs()[dir].log_dir));
        let write = move || log_dir.run(move || write_recovery_points_in(&table, dir));
        if let Err(e) = spawn_blocking(write).await {
            tracing::error!("Failed to write recovery points: {e}");
        }
    }
}

/// Loads the logs of `keys`, except on stalled directories.
pub(super) async fn load_logs(table: Arc<ReplicaTable>, keys: Vec<Key>) {
    let now = table.clock.now();
    let slots = keys.into_iter().filter_map(|key| table.by_id(key.0, key.1));
    let mut slots: Vec<_> =
        slots.filter(|slot| slot.lock_for_io().is_ok_and(|p| p.log.is_deferred())).collect();
    if slots.is_empty() {
        return;
    }
    let load = move || {
        for (index, dir) in table.responsive_dirs() {
            let slots: Vec<_> = slots.extract_if(.., |slot| slot.dir() == index).collect();
            dir.run(move || {
                for mut partition in slots.iter().flat_map(|slot| slot.lock_for_io()) {
                    partition.next_fetch(now);
                }
            });
        }
    };
    if let Err(e) = spawn_blocking(load).await {
        tracing::error!("Failed to load logs: {e}");
    }
}
