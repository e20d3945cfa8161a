//! The replicas of this broker: who leads, what is committed, who waits for it, and who reads.
//! Machines are pure; `table.rs` and `slot.rs` hold the locks; drivers wait and do the periodic
//! work. Uses `base`, `config`, `record`, `log`, `metadata`.

pub mod brokers;
pub mod cleaner_driver;
mod close_driver;
pub mod cut_off_driver;
pub mod dirs;
pub mod fetcher;
pub mod integrity;
pub mod isr_driver;
pub mod isr_queue;
#[doc(hidden)]
pub mod kept_markers_driver;
pub mod late_txns_driver;
#[doc(hidden)]
pub mod lease;
#[doc(hidden)]
pub mod lease_driver;
pub mod life;
pub mod lost_driver;
pub mod partition;
pub mod publish;
pub mod quota;
pub mod read;
mod released;
pub mod settings;
pub mod slot;
pub mod table;
pub mod tiered;
pub mod traffic;
pub mod txn;
pub mod upkeep_driver;
pub mod waiters;
pub mod wake_up;

#[allow(deprecated)]
pub use released::*;
