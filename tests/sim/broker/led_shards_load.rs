//! How a simulated broker loads the shards of coordinators, step by step.

use std::sync::Arc;

use futures::FutureExt as _;
use vltava_app::{
    base::{ErrorCode, PartitionId},
    coordinator::{
        ShardLog as _,
        group::shard::Shard,
        runtime::{
            load::{Load, LoadStep},
            table::Role,
        },
        share_state::shard::ShareShard,
        transaction::shard::TxnShard,
    },
};

use crate::{
    broker::{
        BrokerEvent,
        machine::{Kind, Simulated},
    },
    plan::SECOND,
    world::{Event, World},
};

/// Bytes in one read while a shard loads.
const LOAD_BYTES: usize = 2048;

impl World {
    pub fn load_in(&mut self, b: usize, kind: Kind, partition: PartitionId, us: u64) {
        let Some(life) = self.life(b).map(|l| l.number) else { return };
        let soon = self.between(us / 10, us);
        let event = BrokerEvent::Load { kind, partition };
        self.at(soon, Event::Broker { broker: b, life, event });
    }

    /// The next step of loading.
    pub fn load(&mut self, b: usize, kind: Kind, partition: PartitionId) {
        match kind {
            Kind::Groups => self.load_shard::<Shard>(b, partition),
            Kind::Txns => self.load_shard::<TxnShard>(b, partition),
            Kind::Shares => self.load_shard::<ShareShard>(b, partition),
        }
    }

    fn load_shard<M: Simulated>(&mut self, b: usize, partition: PartitionId) {
        let (Some(led_shards), Some(at)) = (self.led_shards(b), self.at_of(b)) else { return };
        let Some(shared) = M::led_shards(&led_shards).0.get(partition) else { return };
        let mut slot = shared.lock();
        if !matches!(slot.role, Role::Loading) {
            return;
        }
        let (log, epoch, key) = (M::led_shards(&led_shards).1, slot.epoch, (M::KIND, partition));
        let Some(life) = self.life(b) else { return };
        let image = Arc::clone(life.loader.image());
        let coordination = &mut life.coordination;
        let begun = coordination.loading.remove(&key);
        let step = || -> Result<_, ErrorCode> {
            let mut load = match begun {
                Some(loading) => M::going_on(loading).ok_or(ErrorCode::UnknownServerError)?,
                None => {
                    let bounds = log.bounds(partition, epoch)?;
                    coordination.loads += 1;
                    let shard = M::fresh(&led_shards, coordination.loads << 32);
                    Box::new(Load::new(shard, bounds))
                }
            };
            match load.next() {
                LoadStep::Read(from) => {
                    let read = log.read(partition, epoch, from, LOAD_BYTES).now_or_never();
                    let chunk = read.unwrap_or(Err(ErrorCode::UnknownServerError))?;
                    load.chunk(&chunk, M::at(at)).map_err(|_| ErrorCode::CorruptMessage)?;
                }
                LoadStep::Commit(offset) => {
                    let watch = || (epoch, log.committed(partition, epoch, offset));
                    let (asked, wait) = coordination.watched.entry(key).or_insert_with(watch);
                    let passed = wait.now_or_never();
                    let again = *asked != epoch;
                    if passed.is_some() {
                        coordination.watched.remove(&key);
                    }
                    match passed {
                        Some(Ok(_)) => load.committed(),
                        Some(Err(code)) if !again => return Err(code),
                        _ => {}
                    }
                }
                LoadStep::Done => {}
            }
            Ok(load)
        };
        match step() {
            Ok(load) if load.next() == LoadStep::Done => {
                let (end, (shard, found)) = (load.position(), load.done());
                slot.role = Role::Active(shard);
                drop(slot);
                if found.damaged > 0 {
                    self.violate("readable", format!("records of {}: {found:?}", M::TOPIC));
                }
                self.note(format_args!("broker {b} has loaded {} {partition}", M::TOPIC));
                if !M::MINDS_UNCOMMITTED {
                    self.observe(b);
                    self.check_loaded(b, M::TOPIC, partition, end);
                }
                self.step::<M>(b, partition, None, |m, at, out| m.begin(&image, at, out));
            }
            Ok(load) => {
                life.coordination.loading.insert(key, M::loading(load));
                self.load_in(b, M::KIND, partition, M::LOAD_US);
            }
            // As in the driver: no error promises another election.
            Err(code) => {
                drop(slot);
                self.note(format_args!(
                    "broker {b} loads {} {partition} again: {code:?}",
                    M::TOPIC
                ));
                self.load_in(b, M::KIND, partition, SECOND);
            }
        }
    }
}
