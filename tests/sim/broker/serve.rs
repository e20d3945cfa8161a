//! How a simulated broker serves clients: batches that wait for replicas or the disk, reads.

use std::sync::Arc;

use bytes::Bytes;
use futures::channel::oneshot;
use vltava_app::{
    base::{ErrorCode, Now, Offset},
    replica::{
        partition::{ApiError, Committed, Isolation, Receipt, lead::Producer},
        produce::Produced,
        table::{Acks, ReplicaTable, Slot},
        txn::VerificationGuard,
    },
};

use crate::{
    net::{Key, Message, Place},
    plan::MS,
    records,
    world::World,
};

/// A producer's batch waits this long for the other replicas.
const PRODUCE_TIMEOUT_US: u64 = 1_500 * MS;

/// Appends a batch as the Produce handler does, but validates a costly one at once.
pub fn produce(
    table: &ReplicaTable,
    slot: &Arc<Slot>,
    records: &Bytes,
    guard: Option<VerificationGuard>,
    acks: Acks,
    api_version: i16,
    now: Now,
) -> Result<(Receipt, Option<oneshot::Receiver<Committed>>), ApiError> {
    let producer = Producer { guard, acks, api_version, may_skip_batches: true };
    let mut flushes = Vec::new();
    let mut verdict = None;
    loop {
        match table.produce(producer, slot, (records, verdict), now, &mut flushes)? {
            Produced::Deferred(validation) => verdict = Some(validation.run()),
            Produced::Appended(receipt, wait) => {
                table.flush_all(flushes);
                return Ok((receipt, wait));
            }
        }
    }
}

/// A batch that waits for other replicas or the disk.
pub struct Parked {
    to: Place,
    req: u64,
    key: Key,
    base: Offset,
    records: Bytes,
    all: bool,
    wait: oneshot::Receiver<Committed>,
    deadline: u64,
}

impl Parked {
    /// A batch of a transaction.
    pub fn new(
        (to, req): (Place, u64),
        key: Key,
        base: Offset,
        records: &Bytes,
        wait: oneshot::Receiver<Committed>,
        now: u64,
    ) -> Self {
        let (records, deadline) = (records.clone(), now + PRODUCE_TIMEOUT_US);
        Self { to, req, key, base, records, all: true, wait, deadline }
    }
}

impl World {
    pub fn serve_produce(
        &mut self,
        b: usize,
        to: Place,
        req: u64,
        key: Key,
        records: Bytes,
        all: bool,
    ) {
        let deadline = self.now + PRODUCE_TIMEOUT_US;
        let Some(life) = self.life(b).filter(|l| l.running) else { return };
        let Some(slot) = life.table.by_id(key.0, key.1) else {
            let result = Err(ErrorCode::NotLeaderOrFollower);
            self.send(Place::Broker(b), to, Message::Produced { req, result });
            return;
        };
        let acks = if all { Acks::All } else { Acks::Leader };
        let now = life.table.clock.now();
        match produce(&life.table, &slot, &records, None, acks, 10, now) {
            Ok((receipt, Some(wait))) => {
                let base = receipt.base_offset;
                let parked = Parked { to, req, key, base, records, all, wait, deadline };
                life.parked.push(parked);
            }
            Ok((receipt, None)) => {
                if !all {
                    self.check_lease(b, key, receipt.base_offset);
                }
                self.acknowledge(b, to, req, key, receipt.base_offset, &records, all);
            }
            Err(rejection) => {
                self.note(format_args!(
                    "refused {req}: {:?} {:?}",
                    rejection.code, rejection.message
                ));
                let result = Err(rejection.code);
                self.send(Place::Broker(b), to, Message::Produced { req, result });
            }
        }
    }

    #[expect(clippy::too_many_arguments, reason = "what an acknowledgement is about")]
    pub fn acknowledge(
        &mut self,
        b: usize,
        to: Place,
        req: u64,
        key: Key,
        base: Offset,
        records: &Bytes,
        all: bool,
    ) {
        if all {
            self.observe(b);
            self.check_acknowledged(b, key, base, records);
        } else {
            self.check_acked_alone(b, key, base);
        }
        self.send(Place::Broker(b), to, Message::Produced { req, result: Ok(base) });
    }

    /// A consumer reads from the leader, or with `near` from any replica.
    pub fn serve_read(
        &mut self,
        b: usize,
        to: Place,
        req: u64,
        (key, offset): (Key, Offset),
        near: bool,
    ) {
        let Some(life) = self.life(b).filter(|l| l.running) else { return };
        let now = life.table.clock.now();
        let slot = life.table.by_id(key.0, key.1);
        let read = slot.ok_or(ErrorCode::NotLeaderOrFollower).and_then(|slot| {
            let mut partition = slot.lock();
            if near {
                partition.check_replica(-1)?;
            } else {
                partition.check_leader(-1)?;
            }
            let start = partition.log.log_start_offset();
            let found = partition.read(offset, 4096, true, Isolation::ReadUncommitted, now);
            let found = found.map_err(|r| r.code)?;
            let mut bytes = Vec::new();
            for slice in &found.slices {
                let begin = bytes.len();
                bytes.resize(begin + slice.len, 0);
                let read = slice.file.read_exact_at(&mut bytes[begin..], slice.pos);
                read.map_err(|_| ErrorCode::KafkaStorageError)?;
            }
            Ok((bytes, partition.high_watermark(), start))
        });
        if let Ok((bytes, high_watermark, start)) = &read {
            self.observe(b);
            if offset < *start {
                let text = format!("broker {b} {key:?} serves {offset}, deleted up to {start}");
                self.violate("deleted-late", text);
            }
            self.check_visible(b, key, offset, bytes, *high_watermark);
        }
        let result = read.map(|(bytes, ..)| bytes.into());
        self.send(Place::Broker(b), to, Message::ReadBack { req, result });
    }

    pub fn release_parked(&mut self, b: usize) {
        let now = self.now;
        let Some(life) = self.life(b) else { return };
        let mut done = Vec::new();
        life.parked.retain_mut(|p| {
            let result = match p.wait.try_recv() {
                Ok(Some(Ok(_))) => Ok(()),
                Ok(Some(Err(code))) => Err(code),
                Err(_) => Err(ErrorCode::NotLeaderOrFollower),
                Ok(None) if p.deadline <= now => Err(ErrorCode::RequestTimedOut),
                Ok(None) => return true,
            };
            done.push((p.to, p.req, p.key, p.base, p.records.clone(), p.all, result));
            false
        });
        for (to, req, key, base, records, all, result) in done {
            match result {
                Ok(()) => self.acknowledge(b, to, req, key, base, &records, all),
                Err(code) => {
                    let result = Err(code);
                    self.send(Place::Broker(b), to, Message::Produced { req, result });
                }
            }
        }
    }

    /// The records of a request, as its sender meant them.
    pub fn meant(records: &Bytes) -> Vec<records::Rec> {
        records::decode(records).unwrap_or_default().into_iter().map(|(_, r)| r).collect()
    }
}
