//! Reads back what a replica vouches for, before a move deletes another replica on its word.
//!
//! Its log may be corrupt without anybody knowing. Even a new replica may have reused an old log, and
//! the disk may have failed to keep what was fetched. Records in the bucket it has not read at all.
//!
//! A scrub can take longer than any request, so it runs in the background, and the leader polls.
//!
//! Objects within the local retention are downloaded, since the replica that goes may have their
//! only intact copy. Downloading older ones would make a tiered move as slow as a full copy.
//! The leader checks the few that are still local (`partition/local_copy`).

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::sync::Semaphore;

use super::{
    schedule::Throttle,
    scrub_driver::{Replica, Scrubber},
};
use crate::{
    base::{Mono, Offset, ports::Clock},
    config::tier::URL,
    log::integrity::LogAccess as _,
    metadata::tiers::Key,
    net::bucket::StoreError,
    pb::tier::Segment,
    replica::{partition::local_copy::within_local_retention, table::Slot},
    sched::pool::READ_BACKS,
    tier::{Tier, names::PartitionPrefix, rebuild_driver::Wanted},
    wire::safe_copy::SyncReplica,
};

const SCRUB_BYTES_PER_SECOND: u64 = 200 << 20;
/// An outcome is kept for the leader's next request, which comes within seconds.
const PASSED_LIFETIME: Duration = Duration::from_secs(30);
const FAILED_LIFETIME: Duration = Duration::from_secs(5);

/// Requests to the bucket at a time.
const LISTINGS_MAX: usize = 16;
/// Segments that are downloaded at a time, each chunk by chunk.
const DOWNLOADS_MAX: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::replica) enum ReadBack {
    Running,
    Passed,
    Failed(String),
}

#[derive(Debug)]
pub(super) struct ReadBacks {
    /// Each with the time at which it is forgotten.
    outcomes: Mutex<BTreeMap<Key, (ReadBack, Mono)>>,
    listings: Semaphore,
    downloads: Semaphore,
    /// The segment at which a download failed. The next attempt resumes there, until that time.
    suspects: Mutex<BTreeMap<Key, (Offset, Mono)>>,
}

impl Default for ReadBacks {
    fn default() -> Self {
        Self {
            outcomes: Mutex::default(),
            listings: Semaphore::new(LISTINGS_MAX),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            suspects: Mutex::default(),
        }
    }
}

impl ReadBacks {
    fn suspects(&self, now: Mono) -> MutexGuard<'_, BTreeMap<Key, (Offset, Mono)>> {
        let mut suspects = self.suspects.lock().unwrap_or_else(PoisonError::into_inner);
        suspects.retain(|_, (_, until)| now < *until);
        suspects
    }

    async fn download(
        &self,
        tier: &Tier,
        prefix: &PartitionPrefix,
        segment: &Segment,
    ) -> Result<(), StoreError> {
        let _permit = self.downloads.acquire().await;
        let index = tier.load_index(prefix, segment).await?;
        for chunk in 0..index.layout.chunks.len() {
            tier.load_chunk(prefix, segment, &index, chunk).await?;
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, (ReadBack, Mono)>> {
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Scrubber {
    /// The state of the read-back of each of `replicas`. Starts those that have none.
    pub(in crate::replica) fn read_back(
        self: &Arc<Self>,
        replicas: &[&SyncReplica],
    ) -> Vec<ReadBack> {
        let now = self.now();
        let mut jobs = self.read_backs.lock();
        jobs.retain(|_, (_, until)| now < *until);

        let state_of = |replica: &&SyncReplica| {
            let key = (replica.topic_id, replica.partition);
            let start = || {
                self.runtime.spawn(Arc::clone(self).run_read_back(key));
                (ReadBack::Running, Mono::NEVER)
            };
            jobs.entry(key).or_insert_with(start).0.clone()
        };
        replicas.iter().map(state_of).collect()
    }

    async fn run_read_back(self: Arc<Self>, key: Key) {
        let (outcome, lifetime) = match self.check_copy(key).await {
            Ok(()) => (ReadBack::Passed, PASSED_LIFETIME),
            Err(why) => (ReadBack::Failed(why), FAILED_LIFETIME),
        };
        self.read_backs.lock().insert(key, (outcome, self.now().after(lifetime)));
    }

    async fn check_copy(self: &Arc<Self>, key: Key) -> Result<(), String> {
        let slot = self.init.table.by_id(key.0, key.1).ok_or("it has no such replica")?;
        check_bucket(&slot, &self.read_backs, &*self.init.table.clock)
            .await
            .map_err(|why| format!("{}: {why}", slot.id()))?;

        let scrubber = Arc::clone(self);
        READ_BACKS.run(move || scrubber.scrub_copy(&slot)).await.map_err(|e| e.to_string())?
    }

    fn scrub_copy(&self, slot: &Slot) -> Result<(), String> {
        let mut throttle =
            Throttle { bytes_per_second: SCRUB_BYTES_PER_SECOND, resumed: self.now() };
        self.scrub(slot, &mut throttle, false)?;

        match Replica(self, slot).with(|log| Ok(log.corruption().is_empty())) {
            Ok(true) => Ok(()),
            Ok(false) => Err(format!("{} is corrupt, and must be repaired first", slot.id())),
            Err(e) => Err(format!("{}: {e}", slot.id())),
        }
    }
}

/// Whether this broker's bucket has a whole object for each remote segment, if the replica needs
/// any, and an intact one for each that another replica may have on its disk.
async fn check_bucket(slot: &Slot, shared: &ReadBacks, clock: &dyn Clock) -> Result<(), String> {
    let (remote, config, local_start) = {
        let partition = slot.try_lock().map_err(|_| "its log is busy")?;
        let log = &partition.log;
        (partition.remote_part(), Arc::clone(log.config()), log.log_start_offset())
    };
    let Some((tier, head)) = remote else { return Ok(()) };
    let tier =
        tier.ok_or_else(|| format!("it is in tiered storage, but the broker has no {URL}"))?;

    let key = (slot.topic_id, slot.partition);
    let prefix = PartitionPrefix::of(key, &head);
    let permit = shared.listings.acquire().await;
    let found = tier.find(&prefix, Wanted::of(&head)).await.map_err(|e| e.to_string())?;
    drop(permit);
    let segments = &found.list.segments;
    if let Some(defect) = segments.iter().find_map(|s| tier.defect(&found.inventory, s)) {
        return Err(format!(
            "{defect}. Check {URL} of that broker; else run `vltava bucket repair`"
        ));
    }

    let now = clock.now();
    let resume_at = shared.suspects(now.mono).remove(&key).map_or(0, |(base, _)| base);
    let mut wanted = within_local_retention(segments, &config, now.wall_ms);
    wanted.retain(|segment| (resume_at..local_start).contains(&segment.base));
    for segment in wanted {
        if let Err(e) = shared.download(&tier, &found.inventory.prefix, segment).await {
            let failed = clock.now().mono;
            shared.suspects(failed).insert(key, (segment.base, failed.after(PASSED_LIFETIME)));
            return Err(format!("{e}. If the object is corrupt, run `vltava bucket repair`"));
        }
    }
    Ok(())
}
