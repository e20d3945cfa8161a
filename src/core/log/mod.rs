//! Partition logs on disk, through the `Fs` port: segments, indexes, leader epochs, producer
//! state, recovery, retention, compaction. Synchronous but for drivers. Uses `base`, `config`, `record`.
//!
//! Who calls: `replica` and `quorum` each hold a [`Log`] behind a lock of their own. A [`LogDir`]
//! is shared by the logs that live in it; a [`FileCache`] by all directories of the process.
//!
//! # Decisions
//! - The tail cache is 4 MiB of rings per log directory, filled by a leader's appends of up to 20
//!   KiB. For such a batch a copy is cheaper than the three system calls of a `sendfile`. Scrubs
//!   and recovery never read it.
//! - Segments go through the page cache, and stay there. Dropping consumed pages saves only what a
//!   hypervisor takes to map unused memory, which ends once the cache is full. Like direct I/O, it
//!   would send every consumer that falls behind to the disk.
//! - Partition logs on disk are byte-for-byte Kafka's. Integrity data is in files that Kafka
//!   ignores.
//! - Old batches are verified before `sendfile`. It costs catch-up reads a copy and a CRC, but
//!   librdkafka checks no CRC by default, and no client can detect a wrong base offset.
//! - I/O stays on the calling thread, and a hung thread is replaced: a thread hand-off costs more
//!   than an append. `log/dir/stall` flags the directory, `sched` replaces a blocked worker,
//!   and `base/blocking` closes the stuck connection or restarts the fetcher. Code that serves
//!   several directories uses `Slot::{try_lock, lock_for_io, update}` or `LogDir::run`.
//! - A batch that repeats the sequence of an ended transaction gets OUT_OF_ORDER_SEQUENCE_NUMBER.
//!   librdkafka sends one after an abort with a lost response, and Kafka acknowledges it without
//!   writing it.
//! - Files are deleted gradually (`log/dir/removal`): 4 MiB at a time, then a pause three times as
//!   long as that took, unless the disk is over 90 % full. Freeing a GB at once blocks every
//!   `fdatasync` (half a second on ext4 with `discard`). A file that is still being read is removed
//!   whole.
//! - Two durability modes. Kafka's default (page cache), and `flush.messages=1` (acknowledge after
//!   fsync), where one commit of the directory's journal serves all logs (`log/dir/journal`). Of the
//!   logs that bypass it, three or more share a `syncfs` if little else is dirty
//!   (`log/dir/flush_driver`). That reports a failed write only once, so after a failure each log's
//!   files are synced individually.
//! - A busy directory holds small appends back for a moment (`log/dir/buffered`). Only for those segments
//!   is space preallocated, in the background, and without changing their length. The excess is freed
//!   when the segment is closed, at a clean shutdown, and after a minute without appends.
//! - Segments that are written directly get no preallocation, although it would save ext4 an eighth
//!   of a large write. On a busy disk `fallocate` can wait half a second for the block bitmaps, and
//!   on whichever thread it runs, it holds the lock that a write to the file needs.

pub mod checkpoint;
mod clean;
pub mod dir;
pub mod epochs;
pub mod error;
pub mod files;
#[cfg(test)]
mod fixture;
pub mod gate;
pub mod integrity;
#[expect(clippy::module_inception, reason = "a room may be named for its main type")]
mod log;
#[cfg(test)]
mod model_test;
pub mod names;
pub mod producers;
mod recovery;
mod segment;
pub mod settings;

pub(crate) use clean::plan::DirtyRange;
pub use clean::{
    map::SLOT_BYTES,
    pass::{CleanError, CleanOptions, CleanStats, Cleaning, LogAccess},
    plan::RATIO_WHOLE,
};
pub use dir::{
    LogDir, OffsetFile,
    flush_driver::{FlushDone, FlushDriver},
    state::{CleanEntry, DirState, FoundPartition, Leftover},
    trash::TrashMarks,
};
pub use dir::{assigned::AssignedAt, space::Account};
pub use epochs::EpochEnd;
pub use error::LogError;
pub use files::FileCache;
pub use integrity::corrupt::CorruptRange;
pub use log::{
    Log, LogInit, Recovery,
    append::Appended,
    clean::Assignment,
    close::Closing,
    flush::{FlushMark, FlushTicket},
    read::{FoundBatch, Limits as ReadLimits, ReadSlices},
    retention::Expired,
    tiered::{AbortEntry, Span},
    verified::Cursor,
};
pub use producers::{
    AbortedTxn, OpenTxn, ProducerEntry,
    verification::{Origin, VerificationGuard},
};
pub use segment::scan::Scanner;
pub use settings::LogConfig;
