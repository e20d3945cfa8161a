//! Scrubs the files of a running member. The applied image is in memory, so no peer is needed: a new
//! checkpoint supersedes what is corrupt, Raft purges the log up to it, and the log is reopened.

use std::{
    io,
    sync::{Arc, mpsc::SyncSender},
    time::Duration,
};

use tokio::sync::mpsc;

use super::{MetadataFinding, small_files};
use crate::{
    config::meta_properties::MetaProperties,
    quorum::{
        machine::{Growth, Raft},
        storage::{disk::Disk, image_store::StorePlace, log_store::LogStore},
    },
};

/// Entries that are appended to a corrupt segment during a repair need another checkpoint.
const ATTEMPTS: usize = 5;
/// How long Raft may take to write the checkpoint and purge the log.
const RAFT_TIMEOUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(10);
/// Pause after a scrub that a failed read caused: readers retry at once.
const BACKOFF: Duration = Duration::from_secs(1);

type Reply = SyncSender<Vec<MetadataFinding>>;
pub(crate) type Requests = mpsc::UnboundedSender<Reply>;

/// Has the [`Scrubber`] run now, and blocks until it is done or the member has stopped.
pub(crate) fn request(requests: &Requests) -> Vec<MetadataFinding> {
    let (reply, findings) = std::sync::mpsc::sync_channel(1);
    requests.send(reply).ok().and_then(|()| findings.recv().ok()).unwrap_or_default()
}

/// Runs one scrub at a time: on request, and when a read met corruption.
pub(crate) struct Scrubber {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) growth: Arc<Growth>,
    pub(crate) place: StorePlace,
    pub(crate) identity: MetaProperties,
}

impl Scrubber {
    pub(crate) async fn run(self, mut requests: mpsc::UnboundedReceiver<Reply>) {
        loop {
            tokio::select! {
                biased;
                reply = requests.recv() => match reply {
                    Some(reply) => _ = reply.send(self.scrub().await),
                    None => return,
                },
                () = self.log.disk().suspect.notified() => {
                    self.scrub().await;
                    tokio::time::sleep(BACKOFF).await;
                }
            }
        }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Disk) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let log = self.log.clone();
        tokio::task::spawn_blocking(move || work(log.disk())).await.map_err(io::Error::other)?
    }

    async fn scrub(&self) -> Vec<MetadataFinding> {
        let (place, identity) = (self.place.clone(), self.identity.clone());
        let small = self.on_disk(move |disk| {
            let (fs, dir) = (&**disk.dir.fs(), disk.dir.path());
            let mut findings = small_files::set_aside_corrupt_bootstrap(fs, dir);
            findings.extend(small_files::scrub_identity(fs, dir, &identity));
            findings.extend(place.scrub());
            findings.extend(disk.scrub_vote());
            Ok(findings)
        });
        let unreadable = |e| vec![MetadataFinding::new(&self.log.disk().partition_dir, e)];
        let mut findings = small.await.unwrap_or_else(unreadable);
        findings.extend(self.scrub_log().await.unwrap_or_else(unreadable));
        findings
    }

    async fn scrub_log(&self) -> io::Result<Vec<MetadataFinding>> {
        let findings = self.on_disk(|disk| {
            let Some(survey) = disk.find_corruption()? else { return Ok(Vec::new()) };
            // Now, as the new checkpoint may have the same name.
            survey.move_checkpoints_aside(&**disk.dir.fs())?;
            Ok(survey.findings)
        });
        let findings = findings.await?;
        if findings.is_empty() {
            return Ok(findings);
        }
        let repair = self.repair().await;
        Ok(findings.into_iter().map(|finding| finding.after(&repair)).collect())
    }

    async fn repair(&self) -> io::Result<()> {
        for _ in 0..ATTEMPTS {
            let superseded = tokio::time::timeout(RAFT_TIMEOUT, self.supersede()).await;
            superseded
                .map_err(|_| io::Error::other("no new checkpoint replaced the log in time"))??;
            if self.on_disk(Disk::reopen).await? {
                return Ok(());
            }
        }
        Err(io::Error::other(
            "uncommitted entries are affected; scrub again once the quorum has a leader",
        ))
    }

    /// Writes a checkpoint and purges the log up to it.
    async fn supersede(&self) -> io::Result<()> {
        let mut forced = self.growth.force();
        let upto = loop {
            // Raft ignores this while it builds another one.
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
            if let Ok(written) = tokio::time::timeout(POLL, &mut forced).await {
                break written.map_err(|_| io::Error::other("no checkpoint could be written"))?;
            }
        };
        while self.log.bounds().0 < Some(upto) {
            self.raft.trigger().purge_log(upto.index).await.map_err(io::Error::other)?;
            tokio::time::sleep(POLL).await;
        }
        self.log.flush().await
    }
}
