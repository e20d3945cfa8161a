//! A broker's connection to its bucket, and the state that the other drivers here share.

use std::{
    fmt,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use tokio::{
    runtime::Handle,
    sync::{Semaphore, watch},
};

use super::{
    Pace, cache,
    disk_driver::{Disk, Site},
    failures::Failures,
    hold::Kept,
    names::WriterTag,
    owner_driver,
    ownership::Watch,
    points_driver::Points,
    read_driver,
};
use crate::{
    base::{
        blocking,
        ports::{Clock, Entropy},
    },
    config::jaas::Secret,
    metadata::tiers::Key,
    net::bucket::Store,
    sched::memory::Plan,
};

/// Downloads in flight.
const DOWNLOADS_MAX: usize = 64;
/// From a directory each takes a blocking thread. Many would crowd out the workers and periodic work.
const DIRECTORY_READS_MAX: usize = 4;

/// What a [`Tier`] is made with.
#[derive(Debug, Clone)]
pub struct Settings {
    /// This cluster's id.
    pub cluster_id: String,
    /// `vltava.remote.storage.cache.bytes`.
    pub cache_bytes: u64,
    /// `vltava.remote.storage.encryption.key`.
    pub encryption_key: Option<Secret>,
    /// Whether blocking work runs on the calling thread, as a simulation needs it.
    pub is_single_threaded: bool,
}

/// Operations of one kind.
#[derive(Debug, Default)]
pub struct Counter {
    /// All attempts.
    pub requests: AtomicU64,
    /// Those that failed.
    pub errors: AtomicU64,
    /// Of those that succeeded.
    pub bytes: AtomicU64,
}

impl Counter {
    /// Counts one attempt, with its bytes if it succeeded.
    pub fn count(&self, bytes: Option<u64>) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.errors.fetch_add(bytes.is_none().into(), Ordering::Relaxed);
        self.bytes.fetch_add(bytes.unwrap_or(0), Ordering::Relaxed);
    }
}

/// A broker's or a tool's access to the bucket.
pub struct Tier {
    /// The bucket.
    pub store: Arc<dyn Store>,
    /// Uploads of segments.
    pub copies: Counter,
    /// Downloads for readers.
    pub fetches: Counter,
    /// Rounds of deletions.
    pub deletions: Counter,
    /// Rounds of backups.
    pub backups: Counter,
    /// `remote.log.manager.copy.max.bytes.per.second`.
    pub copy_pace: Pace,
    /// `remote.log.manager.fetch.max.bytes.per.second`.
    pub fetch_pace: Pace,
    /// `remote.fetch.max.wait.ms`.
    pub fetch_wait_ms: AtomicU64,
    /// `vltava.remote.storage.delete.grace.ms`.
    pub delete_grace_ms: AtomicI64,
    /// `vltava.remote.storage.backup.age.ms`.
    pub backup_age_ms: AtomicI64,
    /// `vltava.remote.storage.read.only`.
    pub read_only: AtomicBool,
    /// Why the last round of the keeper, and that of the metadata and offsets, has failed.
    pub round_failures: blocking::Mutex<[Option<String>; 2]>,
    /// A permit for each byte of memory that uploads may take.
    pub upload_memory: Semaphore,
    /// The same for read-backs, which would otherwise take most permits from the uploads.
    pub(super) read_back_memory: Semaphore,
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// For ids.
    pub entropy: Arc<dyn Entropy>,
    pub(crate) kept: blocking::Mutex<Kept>,
    pub(crate) backup: OnceLock<Weak<dyn Points>>,
    /// This broker's first log directory, if it can be identified.
    pub(crate) disk: OnceLock<Disk>,
    /// Where that directory is.
    pub(crate) site: OnceLock<Site>,
    pub(super) settings: Settings,
    /// `vltava.remote.storage.decryption.keys`. Unset if there are none.
    pub(super) decryption_keys: OnceLock<Vec<Secret>>,
    pub(super) runtime: Handle,
    pub(super) cache: blocking::Mutex<cache::Cache<read_driver::Item>>,
    pub(super) downloads: Semaphore,
    pub(super) on_loaded: OnceLock<Box<dyn Fn(Key) + Send + Sync>>,
    pub(super) ownership: tokio::sync::Mutex<Option<owner_driver::Check>>,
    /// Of the token in the last check of the owner, which precedes every write.
    pub(super) writer: blocking::Mutex<Option<WriterTag>>,
    /// Whether that token is marked as moved.
    pub(super) has_moved: AtomicBool,
    /// Set on a broker whose cluster has a keeper.
    pub(super) broker_epoch: OnceLock<watch::Receiver<i64>>,
    pub(super) heartbeats: blocking::Mutex<Option<Watch>>,
    pub(super) failures: blocking::Mutex<Failures>,
}

impl fmt::Debug for Tier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tier({})", self.store.url(""))
    }
}

impl Tier {
    /// Lowers the memory of a new tier's uploads to `bytes`, and that of its read-backs to half of it.
    pub fn limit_transfers(&self, bytes: usize) {
        // One of each must always fit.
        let excess = Plan::FULL.uploads - bytes.max(crate::net::bucket::UPLOAD_BYTES_MAX);
        self.upload_memory.forget_permits(excess);
        self.read_back_memory.forget_permits(excess / 2);
    }

    /// Sends nothing yet. Must be called within a runtime.
    pub fn new(
        store: Arc<dyn Store>,
        settings: Settings,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Arc<Self> {
        let is_directory = store.url("").starts_with("file:");
        let downloads = if is_directory { DIRECTORY_READS_MAX } else { DOWNLOADS_MAX };
        Arc::new(Self {
            store,
            copies: Counter::default(),
            fetches: Counter::default(),
            deletions: Counter::default(),
            backups: Counter::default(),
            copy_pace: Pace::default(),
            fetch_pace: Pace::default(),
            upload_memory: Semaphore::new(Plan::FULL.uploads),
            read_back_memory: Semaphore::new(Plan::FULL.uploads / 2),
            clock,
            entropy,
            runtime: Handle::current(),
            cache: blocking::Mutex::new(cache::Cache::new(settings.cache_bytes)),
            settings,
            downloads: Semaphore::new(downloads),
            on_loaded: OnceLock::new(),
            ownership: tokio::sync::Mutex::default(),
            writer: blocking::Mutex::default(),
            broker_epoch: OnceLock::new(),
            heartbeats: blocking::Mutex::default(),
            failures: blocking::Mutex::default(),
            delete_grace_ms: AtomicI64::default(),
            backup_age_ms: AtomicI64::new(-1),
            kept: blocking::Mutex::default(),
            backup: OnceLock::new(),
            disk: OnceLock::new(),
            site: OnceLock::new(),
            has_moved: AtomicBool::default(),
            decryption_keys: OnceLock::new(),
            read_only: AtomicBool::default(),
            round_failures: blocking::Mutex::default(),
            fetch_wait_ms: AtomicU64::default(),
        })
    }

    /// `wake` is called with a partition whose [`Miss::Pending`] may be over. It is set once.
    pub fn on_loaded(&self, wake: impl Fn(Key) + Send + Sync + 'static) {
        _ = self.on_loaded.set(Box::new(wake));
    }

    /// Bytes in the cache, or on their way into it.
    pub fn cached_bytes(&self) -> u64 {
        self.cache.lock().bytes()
    }

    /// Whether it must neither write nor delete.
    pub fn is_read_only(&self) -> bool {
        self.read_only.load(Ordering::Relaxed)
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.settings.cluster_id
    }

    /// Whether backups are encrypted.
    pub const fn encrypts(&self) -> bool {
        self.settings.encryption_key.is_some()
    }
}
