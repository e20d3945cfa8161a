//! Partition logs on disk, through the `Fs` port: segments, indexes, leader epochs, producer
//! state, recovery, retention, compaction. Synchronous but for drivers. Uses `base`, `config`, `record`.
//!
//! Who calls: `replica` and `quorum` each hold a [`Log`] behind a lock of their own. A [`LogDir`]
//! is shared by the logs that live in it; a [`FileCache`] by all directories of the process.

pub mod checkpoint;
mod clean;
pub mod dir;
pub mod epochs;
pub mod error;
pub mod files;
#[cfg(test)]
mod fixture;
#[doc(hidden)]
pub mod gate;
pub mod integrity;
#[expect(clippy::module_inception, reason = "a room may be named for its main type")]
mod log;
#[cfg(test)]
mod model_test;
pub mod names;
pub mod producers;
mod recovery;
mod released;
mod segment;
pub mod settings;

pub use clean::{
    map::SLOT_BYTES,
    pass::{CleanError, CleanStats, CleanTerms, Cleaning, Ward},
    plan::{Dirt, RATIO_WHOLE},
};
pub use dir::{
    LogDir, OffsetFile,
    flush_driver::{FlushDone, FlushDriver},
    shelf::ShelfMarks,
    state::{CleanEntry, DirState, FoundPartition, Leftover},
};
#[doc(hidden)]
pub use dir::{assigned::AssignedAt, space::Account};
pub use epochs::EpochEnd;
pub use error::LogError;
pub use files::FileCache;
pub use integrity::corrupt::{CorruptLogs, CorruptRange};
pub use log::{
    Log, LogInit, Recovery,
    append::Appended,
    clean::Assignment,
    close::Closing,
    flush::{FlushMark, FlushTicket},
    read::{FoundBatch, ReadSlices},
    retention::{DeletionReason, Expired},
    tiered::{AbortEntry, Span},
};
pub use producers::{
    AbortedTxn, OpenTxn, ProducerEntry,
    verification::{Origin, VerificationGuard},
};
#[allow(deprecated)]
pub use released::*;
pub use segment::scan::Scanner;
pub use settings::LogConfig;
