//! The transactions that this broker coordinates: what their shards need of the runtime, and what
//! `markers_driver` needs of them. May wait.

use std::sync::{
    Arc,
    atomic::{AtomicI16, AtomicI64, AtomicU64, Ordering},
};

use tokio::sync::mpsc;

use super::{
    calls::{
        AddCall, At, DescribedTxn, EndCall, InitCall, ListedTxn, Producer, TxnCall, TxnEffect,
        TxnReply,
    },
    gate_driver::SharedGate,
    markers_driver::{self, Piece},
    ports::{MarkerSearch, TxnBroker},
    records::TopicPartition,
    settings::TxnSettings,
    shard::TxnShard,
};
use crate::{
    base::{ErrorCode, Now, Offset, PartitionId, ports::Clock},
    coordinator::runtime::{
        calls::expect_reply,
        ports::ShardLog,
        shards_driver::{CoordinatorRuntime, Host, Shared},
    },
};

/// The transactions this broker coordinates. A cheap handle; clones share everything.
pub type Transactions = CoordinatorRuntime<TxnHost>;

/// What transactions need beside the runtime.
#[derive(Debug)]
pub struct TxnHost {
    pub(super) broker: Arc<dyn TxnBroker>,
    /// Without it, no log proves that a marker is missing.
    pub(super) search: Option<Arc<dyn MarkerSearch>>,
    pub(super) settings: Arc<TxnSettings>,
    /// The finalized level of `transaction.version`.
    transaction_version: AtomicI16,
    /// How new metadata must be to say that a partition is gone: as the latest election here.
    as_of: AtomicI64,
    /// Shards loaded so far: each counts its endings from its own number on.
    loads: AtomicU64,
    /// To the task that writes markers. Holds at most a few pieces for each transaction that ends.
    pub(super) markers: mpsc::UnboundedSender<Piece>,
    pub(super) gate: SharedGate,
}

impl Host for TxnHost {
    type Shard = TxnShard;
    const KEEPS: &'static str = "transactions";

    fn shard(&self) -> TxnShard {
        let first_run = self.loads.fetch_add(1, Ordering::AcqRel) << 32;
        let mut shard = TxnShard::new(Arc::clone(&self.settings), first_run);
        if let Some(image) = self.broker.image() {
            shard.rechecks = super::recheck::Rechecks::under(&image);
        }
        shard
    }

    fn at(&self, now: Now) -> At {
        At { now, transaction_version: self.transaction_version.load(Ordering::Acquire) }
    }

    fn loaded(&self, shard: &mut TxnShard, at: At, out: &mut Vec<TxnEffect>) {
        shard.loaded(at, out);
    }

    fn carry_out(
        coordinator: &CoordinatorRuntime<Self>,
        shared: &Shared<Self>,
        (partition, _): (PartitionId, i32),
        effect: TxnEffect,
    ) {
        match effect {
            // The receiver is gone when the broker stops.
            TxnEffect::Mark(markers) => {
                _ = coordinator.host().markers.send(Piece::new(partition, markers));
            }
            TxnEffect::WantProducerId => {
                let (later, shared) = (coordinator.clone(), shared.clone());
                coordinator.spawn(async move {
                    let received = later.host().broker.producer_id().await;
                    later.notify(partition, &shared, |shard, at, out| {
                        shard.producer_id(received, at, out)
                    });
                });
            }
            TxnEffect::Reply { .. } | TxnEffect::Append { .. } => {}
        }
    }
}

impl Transactions {
    /// Starts without any partition, with the timer and the task that writes markers. With
    /// `search`, it also finds markers that Apache Kafka skipped.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn start(
        log: Arc<dyn ShardLog>,
        broker: Arc<dyn TxnBroker>,
        search: Option<Arc<dyn MarkerSearch>>,
        clock: Arc<dyn Clock>,
        settings: TxnSettings,
    ) -> Self {
        let (markers, pieces) = mpsc::unbounded_channel();
        let partitions = settings.partitions;
        let load_buffer_bytes = settings.load_buffer_bytes;
        let host = TxnHost {
            broker,
            search,
            settings: Arc::new(settings),
            transaction_version: AtomicI16::new(0),
            as_of: AtomicI64::new(0),
            loads: AtomicU64::new(0),
            markers,
            gate: SharedGate::default(),
        };

        let coordinator =
            Self::around(host, log, clock, partitions, load_buffer_bytes, |_, _| None);
        coordinator.spawn(markers_driver::run(coordinator.clone(), pieces));
        coordinator
    }

    /// The finalized level of `transaction.version`: how the log is written, and how transactions are
    /// aborted that no client ends.
    pub fn set_transaction_version(&self, level: i16) {
        self.host().transaction_version.store(level, Ordering::Release);
    }

    /// The elections that follow come from the metadata record at offset `as_of`, or one before
    /// it.
    pub fn elections_as_of(&self, as_of: Offset) {
        self.host().as_of.fetch_max(as_of, Ordering::AcqRel);
    }

    /// InitProducerId with a transactional id.
    ///
    /// # Errors
    /// `InvalidRequest`, `InvalidTransactionTimeout`, `ConcurrentTransactions`, `ProducerFenced`,
    /// `NotCoordinator`, `CoordinatorLoadInProgress`, `CoordinatorNotAvailable`.
    pub async fn init(&self, call: InitCall) -> Result<Producer, ErrorCode> {
        let valid = 1..=self.host().settings.max_timeout_ms;
        if !call.id.is_empty() && !valid.contains(&call.timeout_ms) {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        expect_reply!(self.request_id(TxnCall::Init(call)).await, TxnReply::Producer, Err)
    }

    /// AddPartitionsToTxn and AddOffsetsToTxn: their result for every partition.
    pub async fn add(&self, call: AddCall) -> ErrorCode {
        expect_reply!(self.request_id(TxnCall::Add(call)).await, TxnReply::Added, |error| error)
    }

    /// AddPartitionsToTxn that only verifies which partitions are in the transaction.
    ///
    /// # Errors
    /// `InvalidRequest`, `InvalidProducerIdMapping`, `ProducerFenced`, `ConcurrentTransactions`,
    /// `NotCoordinator`, `CoordinatorLoadInProgress`.
    pub async fn verify(&self, call: AddCall) -> Result<Vec<(TopicPartition, bool)>, ErrorCode> {
        expect_reply!(self.request_id(TxnCall::Verify(call)).await, TxnReply::Verified, Err)
    }

    /// EndTxn: what the producer goes on as.
    ///
    /// # Errors
    /// `InvalidRequest`, `InvalidProducerIdMapping`, `ProducerFenced`, `ConcurrentTransactions`,
    /// `InvalidTxnState`, `NotCoordinator`, `CoordinatorLoadInProgress`, `CoordinatorNotAvailable`.
    pub async fn end(&self, call: EndCall) -> Result<Producer, ErrorCode> {
        let _passed = if call.commit { Some(self.pass_gate().await) } else { None };
        expect_reply!(self.request_id(TxnCall::End(call)).await, TxnReply::Producer, Err)
    }

    async fn request_id(&self, call: TxnCall) -> Result<TxnReply, ErrorCode> {
        if call.id().is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        self.call(self.partition_of(call.id()), call).await
    }

    /// One transactional id in full.
    ///
    /// # Errors
    /// `InvalidRequest`, `TransactionalIdNotFound`, `NotCoordinator`, `CoordinatorLoadInProgress`.
    pub fn describe(&self, id: &str) -> Result<DescribedTxn, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let found = self.inspect(self.partition_of(id), |shard| shard.describe(id))?;
        found.ok_or(ErrorCode::TransactionalIdNotFound)
    }

    /// The transactional ids of all shards here that `keep` lets through.
    ///
    /// # Errors
    /// `CoordinatorLoadInProgress`.
    pub fn list(&self, keep: impl Fn(&ListedTxn) -> bool) -> Result<Vec<ListedTxn>, ErrorCode> {
        self.collect(|shard| shard.list(&keep))
    }

    // For `markers_driver`.

    /// The coordinator epoch under which the markers of that ending are to be written; `None` if
    /// they are not wanted any more.
    pub(super) fn marker_epoch(&self, piece: &Piece) -> Option<i32> {
        let slot = self.slot(piece.partition).ok()?;
        let mut slot = slot.lock();
        let epoch = slot.epoch;
        let shard = slot.shard().ok()?;
        shard.wants_markers(&piece.markers.id, piece.markers.run).then_some(epoch)
    }

    /// These partitions have the markers of that ending, or need none.
    pub(super) fn marked(&self, piece: &Piece, partitions: &[TopicPartition]) {
        let Ok(shared) = self.slot(piece.partition) else { return };
        let (id, run) = (&piece.markers.id, piece.markers.run);
        self.notify(piece.partition, &shared, |shard, at, out| {
            shard.marked(id, run, partitions, at, out);
        });
    }

    /// How new metadata must be to say that a partition is gone.
    pub(super) fn as_of(&self) -> Offset {
        self.host().as_of.load(Ordering::Acquire)
    }
}
