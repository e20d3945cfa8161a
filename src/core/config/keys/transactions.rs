//! Transactions and their coordinators.

use super::row::keys;

keys! {
    /// Transactions.
    pub struct TransactionConfig;

    /// Maximum transaction timeout, in milliseconds, that a producer may request.
    "transaction.max.timeout.ms": int(900_000).min(1).broker() => max_timeout_ms: i32;
    /// Idle time, in milliseconds, after which a transactional ID expires.
    "transactional.id.expiration.ms": int(604_800_000).min(1).broker() => id_expiration_ms: i32;
    /// Number of partitions of `__transaction_state`.
    "transaction.state.log.num.partitions": int(50).min(1).broker() => partitions: i32;
    /// Replication factor of `__transaction_state`. Unset, it is the number of
    /// brokers, up to three, and rises as brokers join. If set, the topic needs that many brokers.
    "transaction.state.log.replication.factor": short(3).min(1).broker() => replication_factor: i16;
    /// `min.insync.replicas` of `__transaction_state`. Unset, it is 1 below three replicas.
    "transaction.state.log.min.isr": int(2).min(1).broker() => min_insync_replicas: i32;
    /// Segment size of `__transaction_state` in bytes.
    "transaction.state.log.segment.bytes": int(104_857_600).min(1).broker() => segment_bytes: i32;
    /// Bytes read at a time while transactions are loaded.
    "transaction.state.log.load.buffer.size": int(5_242_880).min(1).broker()
        => load_buffer_bytes: usize;
    /// Interval, in milliseconds, between checks for timed-out transactions.
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": int(10_000).min(1).broker()
        => abort_interval_ms: i32;
    /// Interval, in milliseconds, between checks for expired transactional IDs.
    "transaction.remove.expired.transaction.cleanup.interval.ms": int(3_600_000).min(1).broker()
        => expire_interval_ms: i32;
    /// Whether a leader checks that a partition was added to the transaction that writes to it.
    "transaction.partition.verification.enable": boolean(true).cluster_wide().broker();
    /// Whether external coordinators may keep transactions prepared.
    "transaction.two.phase.commit.enable": boolean(false)
        .broker().unused("clients cannot use two-phase commit (KIP-939), as with Kafka 4.4");
    /// Backoff, in milliseconds, before retrying to add partitions to a busy transaction.
    "add.partitions.to.txn.retry.backoff.ms": int(20).min(1).broker();
    /// Maximum time, in milliseconds, to retry adding partitions to a busy transaction.
    "add.partitions.to.txn.retry.backoff.max.ms": int(100).min(0).broker();
}
