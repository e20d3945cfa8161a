//! One partition's log in memory, for a coordinator.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering},
};

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use tokio::sync::watch;
use vltava_app::{
    base::{ErrorCode, Offset},
    coordinator::{Appended, Bounds, Chunk, ShardLog},
    record::batch,
    replica::txn::Origin,
};

#[derive(Debug)]
pub(crate) struct MemoryLog {
    pub(crate) batches: Mutex<Vec<(Offset, Bytes)>>,
    pub(crate) end: watch::Sender<Offset>,
    high_watermark: watch::Sender<Offset>,
    held: AtomicBool,
    /// A load fails as on a former leader, although the leader epoch stays.
    pub(crate) is_cut_off: AtomicBool,
}

impl MemoryLog {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            batches: Mutex::default(),
            end: watch::Sender::new(0),
            high_watermark: watch::Sender::new(0),
            held: AtomicBool::new(false),
            is_cut_off: AtomicBool::new(false),
        })
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.high_watermark.receiver_count() > 0
    }

    pub(crate) fn hold(&self, held: bool) {
        self.held.store(held, Ordering::SeqCst);
        if !held {
            self.high_watermark.send_replace(*self.end.borrow());
        }
    }
}

impl ShardLog for MemoryLog {
    fn append(&self, _: i32, epoch: i32, batch: Bytes, _: Origin) -> Result<Appended, ErrorCode> {
        let base = *self.end.borrow();
        let mut bytes = BytesMut::from(&*batch);
        batch::assign(&mut bytes, base, epoch);
        let next = batch::BatchHeader::read(&bytes).unwrap().next_offset();
        self.batches.lock().unwrap().push((base, bytes.freeze()));
        self.end.send_replace(next);
        if !self.held.load(Ordering::SeqCst) {
            self.high_watermark.send_replace(next);
        }
        let high_watermark = *self.high_watermark.borrow();
        Ok(Appended { last_offset: next - 1, high_watermark })
    }

    fn committed(
        &self,
        _: i32,
        _: i32,
        offset: Offset,
    ) -> BoxFuture<'static, Result<Offset, ErrorCode>> {
        if self.is_cut_off.load(Ordering::SeqCst) {
            return Box::pin(async { Err(ErrorCode::NotLeaderOrFollower) });
        }
        let mut seen = self.high_watermark.subscribe();
        Box::pin(async move {
            let passed = seen.wait_for(|hw| *hw > offset).await;
            passed.map(|hw| *hw).map_err(|_| ErrorCode::NotLeaderOrFollower)
        })
    }

    fn bounds(&self, _: i32, _: i32) -> Result<Bounds, ErrorCode> {
        if self.is_cut_off.load(Ordering::SeqCst) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(Bounds { start: 0, end: *self.end.borrow() })
    }

    fn read(
        &self,
        _: i32,
        _: i32,
        offset: Offset,
        _: usize,
    ) -> BoxFuture<'static, Result<Chunk, ErrorCode>> {
        let batches = self.batches.lock().unwrap();
        let found = batches.iter().filter(|(base, _)| *base >= offset).take(2);
        let bytes: Vec<u8> = found.flat_map(|(_, b)| b.to_vec()).collect();
        let high_watermark = *self.high_watermark.borrow();
        Box::pin(async move { Ok(Chunk { bytes: bytes.into(), high_watermark }) })
    }
}
