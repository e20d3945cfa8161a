//! What clients write to the topics that are led here, and read from them: numbers that only grow. They
//! are counted only where somebody may query them ([`ReplicaTable::count_traffic`]), one set for
//! each topic; what a topic had is not forgotten in the sum of all when it goes.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use super::{
    partition::{ApiError, Receipt},
    table::ReplicaTable,
};
use crate::base::ErrorCode;

/// Declares the counters, and a struct of plain numbers with the same fields.
macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// The counters of one topic.
        #[derive(Debug, Default)]
        pub struct Traffic {
            $($name: AtomicU64,)+
        }

        /// What a [`Traffic`] had counted at some moment.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        pub struct Counted {
            $($(#[$doc])* pub $name: u64,)+
        }

        impl Traffic {
            /// What was counted so far.
            #[must_use]
            pub fn counted(&self) -> Counted {
                Counted { $($name: self.$name.load(Relaxed),)+ }
            }

            /// Adds what another has counted.
            pub(super) fn add(&self, other: &Counted) {
                $(self.$name.fetch_add(other.$name, Relaxed);)+
            }
        }

        impl std::ops::AddAssign for Counted {
            fn add_assign(&mut self, other: Self) {
                $(self.$name += other.$name;)+
            }
        }
    };
}

counters! {
    /// Batches that producers sent.
    produces,
    /// Those of them that were refused.
    refused,
    /// Records that were appended.
    records_in,
    /// Their bytes, as they were sent.
    bytes_in,
    /// Looks that consumers took at partitions.
    fetches,
    /// Reads for consumers and followers that found corrupt or unreadable records.
    failed_fetches,
    /// Bytes that consumers were sent.
    bytes_out,
}

impl Traffic {
    /// A producer sent `bytes`; `done` came of it.
    pub(super) fn produced(&self, bytes: usize, done: Result<&Receipt, &ApiError>) {
        self.produces.fetch_add(1, Relaxed);
        match done {
            Ok(receipt) => {
                let records = receipt.last_offset - receipt.base_offset + 1;
                self.records_in.fetch_add(u64::try_from(records).unwrap_or(0), Relaxed);
                self.bytes_in.fetch_add(wide(bytes), Relaxed);
            }
            // Every change of leader causes these, and Kafka does not count them either.
            Err(error) if error.code == ErrorCode::NotLeaderOrFollower => {}
            Err(_) => _ = self.refused.fetch_add(1, Relaxed),
        }
    }

    /// A consumer looked at a partition.
    pub(super) fn fetched(&self) {
        self.fetches.fetch_add(1, Relaxed);
    }

    /// A read of a partition ended with `error`. Kafka counts only unexpected errors
    /// (`ReplicaManager.readFromLog`): none of leadership, of offsets or of offline directories.
    pub(super) fn fetch_failed(&self, error: &ApiError) {
        if matches!(error.code, ErrorCode::CorruptMessage | ErrorCode::UnknownServerError) {
            self.failed_fetches.fetch_add(1, Relaxed);
        }
    }

    /// A consumer is sent so many bytes.
    pub(super) fn sent(&self, bytes: usize) {
        self.bytes_out.fetch_add(wide(bytes), Relaxed);
    }
}

/// What goes between brokers, in bytes of records.
#[derive(Debug, Default)]
pub struct Replication {
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    shrinks: AtomicU64,
    expansions: AtomicU64,
}

impl Replication {
    /// This broker appended `bytes` as a follower.
    pub(super) fn took(&self, bytes: usize) {
        self.bytes_in.fetch_add(wide(bytes), Relaxed);
    }

    /// Followers are sent `bytes`.
    pub(super) fn sent(&self, bytes: usize) {
        self.bytes_out.fetch_add(wide(bytes), Relaxed);
    }

    /// The ISR of a partition that is led here changed from `before` members to `now`.
    pub(super) fn isr_changed(&self, before: usize, now: usize) {
        match now.cmp(&before) {
            std::cmp::Ordering::Less => _ = self.shrinks.fetch_add(1, Relaxed),
            std::cmp::Ordering::Greater => _ = self.expansions.fetch_add(1, Relaxed),
            std::cmp::Ordering::Equal => {}
        }
    }

    /// Bytes that came in, and that went out.
    #[must_use]
    pub fn bytes(&self) -> (u64, u64) {
        (self.bytes_in.load(Relaxed), self.bytes_out.load(Relaxed))
    }

    /// How often an ISR shrank, and grew.
    #[must_use]
    pub fn isr_changes(&self) -> (u64, u64) {
        (self.shrinks.load(Relaxed), self.expansions.load(Relaxed))
    }
}

fn wide(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

impl ReplicaTable {
    /// What is counted of the topics that have replicas here, by name, and the sum of all there ever
    /// were; nothing unless [`ReplicaTable::count_traffic`] was called before they were added.
    #[must_use]
    pub fn traffic(&self) -> (Counted, Vec<(Arc<str>, Counted)>) {
        let (mut sum, by_topic) = self.topics_traffic();
        let by_topic: Vec<_> = by_topic.into_iter().map(|(n, t)| (n, t.counted())).collect();
        by_topic.iter().for_each(|(_, counted)| sum += *counted);
        (sum, by_topic)
    }
}
