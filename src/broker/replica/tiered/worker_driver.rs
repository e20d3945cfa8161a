//! The steps of one tiered partition that upload nothing: a new start, the search for an unknown
//! remote log, and a local log that continues the remote one.

use std::{sync::Arc, time::Duration};

use futures::{channel::oneshot, future::BoxFuture};

use super::plan::View;
use crate::{
    base::{LeaderEpoch, Mutant, NodeId, Now, Offset, mutant},
    config::tier::URL,
    log::{ProducerEntry, gate::Reason},
    metadata::{
        backup::Backups,
        tiers::{Head, Key, State, Tiers},
    },
    net::bucket::StoreError,
    pb::tier::Epoch,
    replica::partition::Partition,
    tier::{Edit, NotOwner, Tier, TierError, adopt, hold::Hold, names::PartitionPrefix},
};

/// A committed head reaches its leader within these pauses.
const APPLY_PAUSES_MS: [u64; 12] = [0, 1, 2, 4, 8, 16, 50, 100, 300, 1000, 2000, 5000];

/// Work under a partition's lock.
pub type Job = Box<dyn FnOnce(&mut Partition, Now) + Send>;

/// What a [`Worker`] needs of its broker.
pub trait Host: Send + Sync {
    /// This broker.
    fn node_id(&self) -> NodeId;

    /// What the metadata says of tiered storage.
    fn tiers(&self) -> Tiers;

    /// Runs `job`, or drops it if the replica is gone or its disk is stalled.
    fn run(&self, key: Key, job: Job) -> BoxFuture<'_, ()>;

    /// Writes the checkpoints that a truncation has made due, and starts what a new leader needs.
    fn settle(&self, key: Key) -> BoxFuture<'_, ()>;

    /// Requests that the controller replace the head with the sequence `previous`. After an error
    /// it may have done so, or may still.
    fn commit(
        &self,
        key: Key,
        epoch: LeaderEpoch,
        previous: u64,
        head: Option<Head>,
    ) -> BoxFuture<'_, Result<(), TierError>>;
}

/// Takes steps for one partition. Each returns whether another may be due at once.
pub struct Worker<'a> {
    /// The broker.
    pub host: &'a dyn Host,
    /// The bucket.
    pub tier: &'a Tier,
    /// The partition.
    pub key: Key,
}

pub(super) fn text(error: impl ToString) -> String {
    error.to_string()
}

pub(super) fn epochs(starts: Vec<(LeaderEpoch, Offset)>) -> Vec<Epoch> {
    starts.into_iter().map(|(epoch, start)| Epoch { epoch, start }).collect()
}

impl Worker<'_> {
    pub(super) async fn with<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Partition, Now) -> T + Send + 'static,
    ) -> Result<T, String> {
        let (sender, result) = oneshot::channel();
        self.host
            .run(self.key, Box::new(|partition, now| _ = sender.send(job(partition, now))))
            .await;
        result.await.map_err(|_| "the replica is gone, or its log directory is stalled".to_owned())
    }

    pub(super) async fn view(&self) -> Result<Option<View>, String> {
        self.with(Partition::leader_view).await?.map_err(text)
    }

    /// Replaces the head of `view`, and waits until the replica knows that.
    pub(super) async fn commit(&self, view: &View, head: Option<Head>) -> Result<(), TierError> {
        let previous = view.head.as_ref().map_or(0, |head| head.sequence);
        self.host.commit(self.key, view.leader_epoch, previous, head).await?;
        for pause in APPLY_PAUSES_MS {
            tokio::time::sleep(Duration::from_millis(pause)).await;
            if self
                .with(|partition, _| partition.any_head().map_or(0, |head| head.sequence))
                .await?
                != previous
            {
                return Ok(());
            }
        }
        Err("this broker's metadata is behind the controller's".into())
    }

    /// Moves the log start without the bucket.
    ///
    /// # Errors
    /// Why the step failed.
    pub async fn move_start(&self) -> Result<bool, TierError> {
        let Some(view) = self.view().await? else { return Ok(false) };
        let Some(mut head) = view.next_start() else { return Ok(false) };
        if view.head.is_none() {
            // The prefix also has a dash and the topic id.
            head.folder.truncate(self.tier.store.name_part_bytes_max().saturating_sub(23));
        }
        self.commit(&view, Some(head)).await.map(|()| true)
    }

    /// Settles the head, and lets a replica that waits for it lead or fetch.
    ///
    /// # Errors
    /// Why the step failed.
    pub async fn catch_up(&self) -> Result<bool, TierError> {
        let look = |p: &mut Partition, now| {
            let head = p.any_head().cloned()?;
            let must_restart = !head.is_backup && p.must_restart(&head, now);
            Some((p.awaits_tier(), must_restart, head, p.log.log_end_offset()))
        };
        let Some((awaits, must_restart, head, log_end)) = self.with(look).await? else {
            return Ok(false);
        };
        if awaits && head.is_restoring && log_end < head.end() {
            self.download(&head, log_end).await?;
        }
        let prefix = PartitionPrefix::of(self.key, &head);
        if !head.is_settled() {
            let Some(view) = self.view().await?.filter(|view| view.head.as_ref() == Some(&head))
            else {
                return Ok(false);
            };
            let settled = match head.state() {
                State::TakenOver => self.adopt(&view, &head, prefix).await?,
                _ => self.find(&view, &head, &prefix).await?,
            };
            return self.commit(&view, Some(settled)).await.map(|()| true);
        }
        if must_restart {
            let producers = self.producers_at_end(&prefix, &head).await?;
            self.with(move |p, now| p.restart_at(&head, producers, now)).await?.map_err(text)?;
            self.host.settle(self.key).await;
        }
        if awaits {
            let resumed = self.with(Partition::resume_leading).await?;
            resumed
                .map_err(|rejection| rejection.message.unwrap_or_else(|| text(rejection.code)))?;
            self.host.settle(self.key).await;
        }
        Ok(must_restart)
    }

    /// The producers with which a log continues `head`. If the last segment lacks them, the
    /// partition must still serve the others.
    async fn producers_at_end(
        &self,
        prefix: &PartitionPrefix,
        head: &Head,
    ) -> Result<Vec<(i64, ProducerEntry)>, String> {
        let why = match self.tier.load_producers(prefix, head).await {
            Err(e @ (StoreError::Missing(_) | StoreError::Corrupt(..))) => e,
            loaded => return loaded.map_err(text),
        };
        tracing::warn!("The producers at the end of a remote log are unknown: {why}");
        // A follower gets the markers from its leader. A leader aborts what was open before, since
        // no marker of it can be read.
        if self.view().await?.is_some() {
            let mut segments =
                self.tier.segments_of(prefix, head, head.start).await.map_err(text)?;
            segments.pop();
            segments.retain(|segment| !segment.is_cut);
            for segment in segments.iter().rev() {
                match self.tier.producers_after(prefix, segment).await {
                    Err(StoreError::Missing(_) | StoreError::Corrupt(..)) => {}
                    loaded => return loaded.map_err(text),
                }
            }
        }
        Ok(Vec::new())
    }

    /// After a quorum recovery the bucket may be ahead of the head.
    async fn find(
        &self,
        view: &View,
        head: &Head,
        prefix: &PartitionPrefix,
    ) -> Result<Head, TierError> {
        // A recovery gives a partition without a head one that starts at 0.
        let known = |end| (end > 0 || head.has_segments()).then_some(head.start..end);
        let found = |end| self.tier.newest_after(prefix, known(end), head);
        let mut newest = found(head.start).await.map_err(text)?;
        let end = newest.found.as_ref().map_or(head.start, |(found, ..)| found.end());
        // Otherwise what ends below the local log has expired since.
        let is_missing = !newest.problems.is_empty() || end < head.end();
        if is_missing && end < view.local_start.max(head.end()) {
            if newest.found.is_none() && newest.problems.is_empty() {
                // It may be the wrong bucket.
                self.check_owner().await?;
            }
            if newest.found.is_some()
                || !newest.problems.is_empty()
                || head.end() >= view.local_start
            {
                newest = found(view.local_start.max(head.end())).await.map_err(text)?;
            }
        }
        let sequence = newest.sequence.max(head.sequence) + 1;
        newest
            .problems
            .iter()
            .take(10)
            .for_each(|e| tracing::warn!(topic = %view.topic, "In tiered storage: {e}"));
        let empty = || Head::empty(&head.folder, view.local_start.max(head.start), sequence);
        let found = newest.found.filter(|(found, ..)| found.end() >= view.local_start);
        Ok(head.followed_by(found.map_or_else(empty, |(found, ..)| Head { sequence, ..found }), 0))
    }

    /// Lists the segments that Apache Kafka has uploaded.
    async fn adopt(
        &self,
        view: &View,
        head: &Head,
        prefix: PartitionPrefix,
    ) -> Result<Head, TierError> {
        self.tier.check_owner(&self.host.tiers()).await?;
        let saved = self.with(|p, _| p.log.kafka_epochs()).await?.map_err(text)?;
        let none = "this replica was not taken over from Apache Kafka, so it does not know the \
                    remote log: make one the leader that was";
        let history = epochs(saved.or_else(|| (view.local_start == 0).then(Vec::new)).ok_or(none)?);
        let all = if history.is_empty() {
            Vec::new()
        } else {
            self.tier.load_candidates(&prefix, usize::MAX).await.map_err(text)?
        };
        let segments = adopt::chain(all, &history, (view.local_start, view.log_end)).map_err(|gap| {
            format!(
                "offsets {} to {} are neither local nor in {}: check {URL}, or give up the remote \
                 records with `vltava delete-records` up to offset {}",
                gap.start, gap.end - 1, self.tier.store.url(&prefix.segments()), view.local_start
            )
        })?;
        let start = segments
            .first()
            .zip(history.first())
            .map_or(view.local_start, |(s, e)| s.base.max(e.start));
        // Above the lists from before a rollback.
        let lists = self.tier.store.list(&prefix.lists(), &|_| true).await.map_err(text)?;
        let sequence = lists
            .iter()
            .filter_map(|name| crate::tier::names::sequence_of(name))
            .fold(head.sequence, u64::max);
        let empty = Head::empty(&head.folder, start, sequence);
        let mut edit =
            Edit::of(self.tier, prefix, &empty, view.leader_epoch).await.map_err(text)?;
        edit.append(start, segments, &history);
        Ok(edit.finish().await.map_err(text)?.0)
    }

    /// What restore points keep of the partition, whose head is `current`.
    pub(super) fn hold(&self, current: &Head) -> Hold {
        let tiers = self.host.tiers();
        let backups = Backups::of(&tiers);
        if backups.state().is_none() || mutant(Mutant::TierIgnoresPoints) {
            Hold::Nothing
        } else if backups.is_incomplete() {
            Hold::Everything
        } else {
            self.tier.kept.lock().hold(self.key, current)
        }
    }

    pub(super) async fn check_owner(&self) -> Result<(), NotOwner> {
        self.tier.check_owner(&self.host.tiers()).await
    }

    pub(super) async fn check_deleter(&self) -> Result<(), NotOwner> {
        self.tier.check_deleter(&self.host.tiers()).await
    }

    pub(super) async fn delete(
        &self,
        head: &Head,
        names: &[String],
        reason: Reason,
    ) -> Result<(), String> {
        let partition = format!("{}-{}", head.folder, self.key.1);
        self.tier.delete_objects(&partition, names, reason).await.map_err(text)
    }

    /// Deletes the objects of a topic that is gone for good, and then its head.
    ///
    /// # Errors
    /// Why the step failed.
    pub(crate) async fn purge(&self, head: &Arc<Head>) -> Result<(), TierError> {
        let all =
            self.tier.unlisted(&PartitionPrefix::of(self.key, head), None).await.map_err(text)?;
        self.check_deleter().await?;
        self.delete(head, &all, Reason::TieredTopicDeleted).await?;
        self.host.commit(self.key, -1, head.sequence, None).await
    }
}
