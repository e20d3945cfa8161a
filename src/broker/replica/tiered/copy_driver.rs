//! The steps of a leader that write to the bucket: uploads, expiry, and the deletion of what no
//! head names. They run one at a time for each partition.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    plan::View,
    worker_driver::{Worker, epochs, text},
};
use crate::{
    base::{LeaderEpoch, Mono, Mutant, Offset, mutant},
    log::gate::Reason,
    log::{LogError, ReadSlices, Span},
    metadata::tiers::Head,
    net::bucket::{UPLOAD_BYTES_MAX, Upload},
    pb::tier::Segment,
    record::batch::BatchHeader,
    replica::partition::Partition,
    tier::{
        Edit,
        build::{Builder, CHUNK_BYTES, Facts},
        list::Summarized as _,
        names::{self, Folder, INDEXES, LOG, MANIFEST},
    },
};

/// Old leaders' requests may complete late, so a folder is swept again after a minute, and then
/// daily.
const SWEEP_AGAIN_MS: [i64; 2] = [60_000, 86_400_000];
/// After so many reads of uncached pages a read waits for the disk with the lock held.
const PREFETCHES_MAX: usize = 16;
/// Attempts to list an uploaded segment while the log start moves.
const COMMITS_MAX: usize = 3;

/// What a leader has yet to delete. If it is lost, the next leader's sweep finds the same.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The leader epoch and root that it is for.
    known: Option<(LeaderEpoch, String)>,
    garbage: VecDeque<(Mono, Vec<String>)>,
    sweep_at: Option<Mono>,
    sweeps: usize,
    /// When the topic was first seen to be gone.
    gone_since: Option<Mono>,
}

impl Backlog {
    /// Whether the topic has been gone for `delay_ms`.
    pub(super) fn is_purge_due(&mut self, now: Mono, delay_ms: i64) -> bool {
        self.gone_since.get_or_insert(now).after_ms(delay_ms) <= now
    }

    fn sweep_by(&mut self, at: Mono) {
        (self.sweep_at, self.sweeps) = (Some(self.sweep_at.map_or(at, |due| due.min(at))), 0);
    }
}

fn leads(partition: &Partition, epoch: LeaderEpoch) -> Result<(), String> {
    partition.check_leader(epoch).map_err(|_| "this broker no longer leads".to_owned())
}

impl Worker<'_> {
    /// Expires, uploads or deletes once.
    ///
    /// # Errors
    /// Why the step failed.
    pub async fn copy(&self, backlog: &mut Backlog) -> Result<bool, String> {
        let view = self.view().await?.filter(|view| !view.is_elected);
        let Some((head, view)) =
            view.and_then(|view| Some((view.head.clone().filter(|head| head.is_settled())?, view)))
        else {
            *backlog = Backlog::default();
            return Ok(false);
        };
        // Readers with an older head get that long to finish.
        let later = || self.tier.clock.now().mono.after_ms(view.garbage_delay_ms);
        let known = Some((view.leader_epoch, head.root.clone()));
        if backlog.known != known || (view.config.is_none() && backlog.sweeps > 0) {
            backlog.known = known;
            backlog.sweep_by(later());
        }
        let deleted = self.delete_due(&view, &head, backlog).await;
        if deleted == Ok(true) {
            return deleted;
        }
        let changed = match (view.remote_expiry(), view.next_upload()) {
            (None, None) => return deleted,
            (Some(expiry), _) => self.expire(&view, &head, expiry).await,
            (None, Some(span)) => self.upload(&view, &head, span).await,
        };
        let (root, garbage) = changed.inspect_err(|_| backlog.sweep_by(later()))?;
        backlog.known = Some((view.leader_epoch, root));
        backlog.garbage.push_back((later(), garbage));
        Ok(true)
    }

    /// Returns whether the head has changed.
    async fn delete_due(
        &self,
        view: &View,
        head: &Head,
        backlog: &mut Backlog,
    ) -> Result<bool, String> {
        if view.is_held {
            return Ok(false);
        }
        let now = self.tier.clock.now().mono;
        let due = backlog.garbage.iter().take_while(|(at, _)| *at <= now).count();
        if due > 0 {
            self.check_owner().await?;
            let names: Vec<_> =
                backlog.garbage.iter().take(due).flat_map(|(_, names)| names).cloned().collect();
            self.delete(head, &names, Reason::DroppedFromHead { sequence: head.sequence }).await?;
            backlog.garbage.drain(..due);
        }
        if backlog.sweep_at.is_none_or(|at| at > now) {
            return Ok(false);
        }
        let changed = self.sweep(view, head, backlog).await?;
        backlog.sweep_at = Some(now.after_ms(SWEEP_AGAIN_MS[backlog.sweeps.min(1)]));
        backlog.sweeps += 1;
        Ok(changed)
    }

    /// Deletes what was in the folder before a commit of ours, and is not in that head. No request
    /// that is still on its way can list it then, and an old leader's commit fails.
    async fn sweep(&self, view: &View, head: &Head, backlog: &Backlog) -> Result<bool, String> {
        self.check_owner().await?;
        let folder = Folder::of(self.key, head);
        let mut spare = self.tier.unlisted(&folder, Some(head)).await.map_err(text)?;
        let waiting: std::collections::BTreeSet<_> =
            backlog.garbage.iter().flat_map(|(_, names)| names).collect();
        spare.retain(|name| !waiting.contains(name));
        let sequence =
            |name: &String| names::sequence_of(name.strip_prefix(&folder.lists())?.get(1..)?);
        let is_ahead =
            |name: &&String| sequence(name).is_some_and(|sequence| sequence > head.sequence + 1);
        if let Some(name) =
            spare.iter().find(is_ahead).filter(|_| !mutant(Mutant::TierSweepsUnfenced))
        {
            let url = self.tier.store.url(name);
            return Err(format!(
                "{url} is newer than this broker's metadata, so nothing is deleted. If the \
                 metadata was copied back from a backup, run `vltava recover`"
            ));
        }
        if !spare.is_empty() {
            if !mutant(Mutant::TierSweepsUnfenced) {
                self.commit(view, Some(Head { sequence: head.sequence + 1, ..head.clone() }))
                    .await?;
            }
            self.check_owner().await?;
            self.delete(head, &spare, Reason::NotInHead { sequence: head.sequence + 1 }).await?;
        } else if view.config.is_none() && !head.has_segments() && waiting.is_empty() {
            return self.commit(view, None).await.map(|()| true);
        }
        Ok(!spare.is_empty())
    }

    /// Returns the new root, and the garbage.
    async fn publish(&self, view: &View, edit: Edit<'_>) -> Result<(String, Vec<String>), String> {
        let (head, garbage) = edit.finish().await.map_err(text)?;
        let root = head.root.clone();
        self.commit(view, Some(head)).await.map(|()| (root, garbage))
    }

    async fn edit(&self, view: &View, head: &Head) -> Result<Edit<'_>, String> {
        self.check_owner().await?;
        Edit::of(self.tier, Folder::of(self.key, head), head, view.leader_epoch).await.map_err(text)
    }

    async fn expire(
        &self,
        view: &View,
        head: &Head,
        expiry: crate::tier::list::Expiry,
    ) -> Result<(String, Vec<String>), String> {
        let mut edit = self.edit(view, head).await?;
        edit.expire(expiry).await.map_err(text)?;
        self.publish(view, edit).await
    }

    async fn upload(
        &self,
        view: &View,
        head: &Head,
        span: Span,
    ) -> Result<(String, Vec<String>), String> {
        let (from, end, epoch) = (view.from, span.end, view.leader_epoch);
        if head.has_segments() && from > head.end() {
            return Err(format!(
                "offsets {} to {} are in neither tier: give up the remote records with `vltava \
                 delete-records` up to offset {from}",
                head.end(),
                from - 1
            ));
        }
        let gather = move |p: &mut Partition, now| {
            leads(p, epoch)?;
            let aborts = p.log.abort_entries(from, end, now).map_err(text)?;
            let snapshot = p.log.snapshot_at(end, now).map_err(text)?;
            let epochs = epochs(p.log.epoch_starts(now).map_err(text)?);
            Ok::<_, String>(Facts {
                from,
                end,
                newest_ms: span.newest_ms,
                epochs,
                aborts,
                snapshot,
            })
        };
        let mut edit = match self.edit(view, head).await {
            Err(why) => {
                self.tier.copies.count(None);
                return Err(why);
            }
            Ok(edit) => edit,
        };
        let facts = self.with(gather).await??;
        let history = facts.epochs.clone();
        let sent = self.send(view, (&Folder::of(self.key, head), &edit), facts, span.bytes).await;
        self.tier.copies.count(sent.as_ref().ok().map(|segment| segment.sum().bytes));
        let (segment, mut view, mut left) = (sent?, view.clone(), COMMITS_MAX);
        loop {
            // The log start may have moved meanwhile.
            let now =
                self.view().await?.filter(|now| now.leader_epoch == epoch && now.from == from);
            let Some((head, now)) = now.and_then(|now| Some((now.head.clone()?, now))) else {
                return Err("the leader or the log start has changed during an upload".to_owned());
            };
            if now.head != view.head {
                edit = self.edit(&now, &head).await?;
            }
            view = now;
            edit.append(from, vec![segment.clone()], &history);
            left -= 1;
            match self.publish(&view, edit).await {
                Err(_) if left > 0 => edit = self.edit(&view, &head).await?,
                done => return done,
            }
        }
    }

    /// The next verified batches below `end`; empty if there are none.
    async fn read(&self, epoch: LeaderEpoch, from: Offset, end: Offset) -> Result<Bytes, String> {
        let mut prefetches = 0;
        let slices = loop {
            let may_wait = prefetches == PREFETCHES_MAX;
            let read = move |p: &mut Partition, now| {
                leads(p, epoch).map(|()| p.log.read_if(may_wait, from, end, CHUNK_BYTES, true, now))
            };
            match self.with(read).await?? {
                // An error repeats in the next read.
                Err(LogError::Cold(cold)) => {
                    _ = self.tier.offload(move || cold.file.prefetch(cold.pos, cold.len)).await
                }
                read => break read.map(|ReadSlices { slices, .. }| slices).map_err(text)?,
            }
            prefetches += 1;
        };
        self.tier
            .offload(move || crate::replica::dirs::moves::read(&slices))
            .await
            .map(Bytes::from)
            .map_err(text)
    }

    /// Uploads the three objects of a segment of about `bytes`.
    async fn send(
        &self,
        view: &View,
        (folder, edit): (&Folder, &Edit<'_>),
        facts: Facts,
        bytes: u64,
    ) -> Result<Segment, String> {
        let memory = bytes.min(UPLOAD_BYTES_MAX as u64) as u32;
        let _memory = self.tier.upload_memory.acquire_many(memory).await.map_err(text)?;
        let (epoch, end, store) = (view.leader_epoch, facts.end, &self.tier.store);
        let first = self.read(epoch, facts.from, end).await?;
        let base = BatchHeader::read(&first).map_or(facts.from, |h| h.base_offset.min(facts.from));
        let (id, mut builder) = (self.tier.entropy.uuid(), Builder::new(facts, base));
        let name = folder.object(&Segment { base, id: id.to_string(), ..Segment::default() }, LOG);
        let mut upload = store.upload(&name).await.map_err(text)?;
        if let Err(why) = self.send_batches(&mut *upload, &mut builder, first, (epoch, end)).await {
            upload.abort().await;
            return Err(why);
        }
        upload.finish().await.map_err(text)?;
        let built = builder.finish(folder, id, edit.epochs(), (self.host.node_id(), view.now_ms));
        store.put(&folder.object(&built.segment, INDEXES), built.indexes).await.map_err(text)?;
        store.put(&folder.object(&built.segment, MANIFEST), built.manifest).await.map_err(text)?;
        Ok(built.segment)
    }

    async fn send_batches(
        &self,
        upload: &mut dyn Upload,
        builder: &mut Builder,
        mut chunk: Bytes,
        (epoch, end): (LeaderEpoch, Offset),
    ) -> Result<(), String> {
        while !chunk.is_empty() {
            builder.add(&chunk)?;
            self.tier.copy_pace.take(chunk.len() as u64).await;
            upload.write(chunk).await.map_err(text)?;
            let next = builder.next_offset();
            chunk = if next < end { self.read(epoch, next, end).await? } else { Bytes::new() };
        }
        Ok(())
    }
}
