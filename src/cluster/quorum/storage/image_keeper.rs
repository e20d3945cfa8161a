//! Keeps `image.redb` behind the image, off every hot path: every so often the rows that changed
//! are brought up to date in one step. Uses `metadata`.

use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Duration};

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use super::{
    checkpoint::Header,
    image_store::{ImageStore, PARTITIONS_MIN, Part, StoreError, StorePlace, partitions},
    log_store::LogStore,
};
use crate::{
    metadata::{Image, Update},
    quorum::{
        machine::Raft,
        observe::source::Subscription,
        types::{self, StoredVoters},
    },
};

/// The store is this much behind at most, unless the disk is slower.
const EVERY: Duration = Duration::from_secs(30);
/// With so many rows behind, it catches up as soon as the metadata has been [`QUIET`].
const ROWS_MAX: usize = 64 * 1024;
/// An update of the store reads all of it twice, which would slow down a failover.
const QUIET: Duration = Duration::from_secs(2);

/// What a node has besides the store.
pub(crate) enum OtherStorage {
    /// A member of the quorum has a log and checkpoints.
    Log(Raft, LogStore),
    /// An observer has nothing.
    Nothing,
}

impl OtherStorage {
    fn voters(&self) -> StoredVoters {
        match self {
            Self::Log(raft, _) => {
                let voters = raft.server_metrics();
                let voters = voters.borrow_watched().committed_membership_config.clone();
                voters.as_ref().clone()
            }
            Self::Nothing => StoredVoters::default(),
        }
    }

    /// The store must never be ahead of the log.
    async fn flush(&self) -> std::io::Result<()> {
        match self {
            Self::Log(_, log) => log.flush().await,
            Self::Nothing => Ok(()),
        }
    }

    fn partitions_min(&self) -> i64 {
        match self {
            Self::Log(..) => PARTITIONS_MIN,
            Self::Nothing => 0,
        }
    }
}

/// Follows the image from where the store is.
pub(crate) struct ImageKeeper {
    pub(crate) other_storage: OtherStorage,
    pub(crate) place: StorePlace,
    /// The store, if the machine began with its image.
    pub(crate) store: Option<Arc<ImageStore>>,
    /// From the machine's first image on.
    pub(crate) subscription: Subscription,
}

impl ImageKeeper {
    /// Ends, after the last image was stored, with the stream of updates.
    pub(crate) async fn run(mut self) {
        let mut image = Arc::clone(&self.subscription.image);
        let mut kept = image.position;
        let mut parts = BTreeSet::new();
        let mut due = Instant::now() + EVERY;
        let mut ended = false;
        while !ended {
            tokio::select! {
                update = self.subscription.updates.recv() => match update {
                    Some(update) => {
                        image = note(update, self.store.is_some(), &mut parts);
                        continue;
                    }
                    None => ended = true,
                },
                () = tokio::time::sleep_until(due) => {}
                () = tokio::time::sleep(QUIET), if parts.len() >= ROWS_MAX => {}
            }
            due = Instant::now() + EVERY;
            let many = partitions(&image) >= self.other_storage.partitions_min();
            let wanted = self.store.is_some() || many;
            if image.position == kept || !wanted {
                continue;
            }
            kept = image.position;
            let (saved, changed) = (Arc::clone(&image), std::mem::take(&mut parts));
            let saving =
                Self::save(&self.other_storage, &self.place, self.store.take(), saved, changed);
            let mut saving = pin!(saving);
            // Updates that wait in the queue would each keep an old image in memory.
            let stored = loop {
                tokio::select! {
                    stored = &mut saving => break stored,
                    Some(update) = self.subscription.updates.recv() => {
                        image = note(update, true, &mut parts);
                    }
                }
            };
            match stored {
                Ok(store) => self.store = Some(store),
                Err(e) => {
                    // The next start has checkpoint and log.
                    tracing::warn!("Failed to store the metadata image, and no longer trying: {e}");
                    return;
                }
            }
        }
    }

    async fn save(
        other_storage: &OtherStorage,
        place: &StorePlace,
        store: Option<Arc<ImageStore>>,
        image: Arc<Image>,
        parts: BTreeSet<Part>,
    ) -> Result<Arc<ImageStore>, StoreError> {
        let last_log_id = types::log_id_at(image.position);
        let (header, place) =
            (Header { last_log_id, voters: other_storage.voters() }, place.clone());
        other_storage.flush().await.map_err(redb::Error::Io)?;
        let saving = tokio::task::spawn_blocking(move || {
            let saved = match store {
                Some(store) => store.update(&header, &image, &parts).map(|()| store),
                None => place.create(&header, &image).map(Arc::new),
            };
            if saved.is_err() {
                place.remove().map_err(redb::Error::Io)?;
            }
            saved
        });
        saving.await.map_err(|e| redb::Error::Io(std::io::Error::other(e)))?
    }
}

/// Without a store all rows will be written, whatever changed.
fn note(update: Update, has_store: bool, parts: &mut BTreeSet<Part>) -> Arc<Image> {
    if has_store {
        Part::touched(&update.delta, parts);
    }
    update.image
}
