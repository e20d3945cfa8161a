//! The steps of a leader that write to the bucket: uploads, expiry, and the deletion of what a head
//! has dropped. They run one at a time for each partition, never during a survey.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    plan::View,
    verdict::Attempts,
    worker_driver::{Worker, epochs, text},
};
use crate::{
    base::{LeaderEpoch, Mono, Offset, Uuid},
    log::gate::Reason,
    log::{LogError, ReadSlices, Span},
    metadata::tiers::Head,
    net::bucket::{UPLOAD_BYTES_MAX, Upload},
    pb::tier::{Epoch, Segment},
    record::batch::BatchHeader,
    replica::partition::Partition,
    tier::{
        Edit, TierError,
        build::{Builder, CHUNK_BYTES, Facts},
        hold::Hold,
        list::{Expiry, Summarized as _},
        names::{INDEXES, LOG, MANIFEST, PartitionPrefix},
        ownership::{Token, has_moved},
        rebuild_driver::key_of,
    },
};

/// Old leaders' requests may complete late, so a prefix is surveyed again after a minute, and then
/// daily.
const SURVEY_AGAIN_MS: [i64; 2] = [60_000, 86_400_000];
/// After so many reads of uncached pages a read waits for the disk with the lock held.
const PREFETCHES_MAX: usize = 16;
/// Attempts to list an uploaded segment while the log start moves.
const COMMITS_MAX: usize = 3;
/// The failed uploads that a leader remembers. Others count as unknown objects.
const ATTEMPTS_MAX: usize = 1000;

/// What a leader remembers between its steps. If it is lost, the next leader's survey finds what
/// was released, and reports the rest.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The leader epoch and the owner's lineage that it is for.
    term: Option<(LeaderEpoch, String)>,
    /// The root and the released offset of the last step.
    known: (String, Offset),
    /// What restore points kept then.
    hold: Hold,
    pub(super) garbage: VecDeque<(Mono, Vec<String>)>,
    pub(super) attempts: Attempts,
    /// Whether the bucket is known to continue this log.
    pub(super) is_surveyed: bool,
    survey_at: Option<Mono>,
    surveys: usize,
}

impl Backlog {
    pub(super) fn survey_by(&mut self, at: Mono) {
        (self.survey_at, self.surveys) = (Some(self.survey_at.map_or(at, |due| due.min(at))), 0);
    }

    pub(super) fn has_attempted(&self, id: Uuid) -> bool {
        self.attempts.contains_key(&id)
    }
}

fn leads(partition: &Partition, epoch: LeaderEpoch) -> Result<(), String> {
    partition.check_leader(epoch).map_err(|_| "this broker no longer leads".to_owned())
}

impl Worker<'_> {
    /// The partition, if this broker leads it and its head describes the bucket.
    pub(super) async fn settled(
        &self,
        backlog: &mut Backlog,
    ) -> Result<Option<(View, std::sync::Arc<Head>)>, String> {
        let view = self.view().await?;
        let head =
            view.as_ref().and_then(|view| view.head.clone()).filter(|head| head.is_settled());
        let tiers = self.host.tiers();
        let lineage = tiers.owner().map_or("", |token| Token::parse(token).lineage);
        let term =
            view.as_ref().filter(|_| head.is_some()).map(|v| (v.leader_epoch, lineage.into()));
        if backlog.term != term {
            *backlog = Backlog { term, ..Backlog::default() };
        }
        Ok(view.zip(head))
    }

    /// Surveys, expires, uploads or deletes once. On a follower too, it deletes a local segment that
    /// has expired and was read back.
    ///
    /// # Errors
    /// Why the step failed.
    pub async fn copy(&self, backlog: &mut Backlog) -> Result<bool, TierError> {
        let (trimmed, written) =
            futures::future::join(Box::pin(self.trim()), Box::pin(self.write(backlog))).await;
        Ok(written? | trimmed?)
    }

    /// The leader's part of [`Worker::copy`].
    pub(super) async fn write(&self, backlog: &mut Backlog) -> Result<bool, TierError> {
        let found = self.settled(backlog).await?;
        let Some((view, head)) =
            found.filter(|(view, head)| !view.is_elected && !head.is_restoring)
        else {
            return Ok(false);
        };
        if self.tier.is_read_only() {
            return self.follow_owner(&view, &head, &mut backlog.known.0).await;
        }
        // Readers with an older head get that long to finish.
        let later = || self.tier.clock.now().mono.after_ms(view.garbage_delay_ms);
        let known = (head.root.clone(), head.released());
        let is_leaving = view.config.is_none() && backlog.surveys > 0;
        if backlog.known != known || backlog.survey_at.is_none() || is_leaving {
            backlog.known = known;
            backlog.survey_by(later());
        }
        let hold = self.hold(&head);
        if hold != Hold::Nothing {
            // Only a survey can show what of it no point needs.
            backlog.garbage.clear();
        }
        if backlog.hold != hold {
            backlog.hold = hold;
            backlog.survey_by(later());
        }
        backlog.is_surveyed &= !self.with(|p, _| p.take_failed_read_back()).await?;
        if !backlog.is_surveyed {
            let surveyed = self.survey(&view, &head, backlog, false).await;
            if surveyed.is_err() && view.next_upload().is_some() {
                self.tier.copies.count(None);
            }
            return surveyed.map(|_| true);
        }
        let deleted = self.delete_due(&view, &head, backlog).await;
        if deleted == Ok(true) || !backlog.is_surveyed {
            return deleted;
        }
        if view.becomes_tiered && !self.tier.needs_old_backup() {
            // A tiered topic adopts what an old backup does not.
            backlog.is_surveyed = false;
            return self.become_tiered(&view, &head).await.map(|()| true);
        }
        let changed = match (view.remote_expiry(), view.next_upload()) {
            (Some(expiry), _) => self.expire(&view, &head, expiry).await,
            (None, Some(span)) => self.upload(&view, &head, span, backlog).await,
            (None, None) => return deleted,
        };
        let (new, garbage) = changed.inspect_err(|_| backlog.survey_by(later()))?;
        // A survey makes the first root sort last.
        backlog.is_surveyed &= head.has_segments();
        backlog.known = (new.root.clone(), new.released());
        backlog.garbage.push_back((later(), garbage));
        Ok(true)
    }

    /// Gives up the old backup `head` for an empty remote log.
    async fn become_tiered(&self, view: &View, head: &Head) -> Result<(), TierError> {
        self.check_owner().await?;
        let empty = Head::empty(&head.folder, view.local_start, head.sequence + 1);
        let next = head.followed_by(empty, head.listed_end());
        self.commit(view, Some(Head { is_backup: false, is_paused: false, ..next })).await
    }

    /// Returns whether the head has changed.
    async fn delete_due(
        &self,
        view: &View,
        head: &Head,
        backlog: &mut Backlog,
    ) -> Result<bool, TierError> {
        let now = self.tier.clock.now().mono;
        if view.is_held || has_moved(&self.host.tiers()) {
            return Ok(false);
        }
        let due = backlog.garbage.iter().take_while(|(at, _)| *at <= now).count();
        if due > 0 {
            self.check_deleter().await?;
            let names: Vec<_> =
                backlog.garbage.iter().take(due).flat_map(|(_, names)| names).cloned().collect();
            self.delete(head, &names, Reason::DroppedFromHead { sequence: head.sequence }).await?;
            backlog.garbage.drain(..due);
        }
        if backlog.survey_at.is_none_or(|at| at > now) {
            return Ok(false);
        }
        let changed = self.survey(view, head, backlog, true).await?;
        backlog.survey_at = Some(now.after_ms(SURVEY_AGAIN_MS[backlog.surveys.min(1)]));
        backlog.surveys += 1;
        Ok(changed)
    }

    /// Returns the new head, and the garbage.
    async fn publish(&self, view: &View, edit: Edit<'_>) -> Result<(Head, Vec<String>), TierError> {
        let (head, garbage) = edit.finish().await.map_err(text)?;
        self.commit(view, Some(head.clone())).await.map(|()| (head, garbage))
    }

    async fn edit(&self, view: &View, head: &Head) -> Result<Edit<'_>, TierError> {
        self.check_owner().await?;
        Ok(Edit::of(self.tier, PartitionPrefix::of(self.key, head), head, view.leader_epoch)
            .await?)
    }

    async fn expire(
        &self,
        view: &View,
        head: &Head,
        mut expiry: Expiry,
    ) -> Result<(Head, Vec<String>), TierError> {
        let written = async {
            let mut edit = self.edit(view, head).await?;
            edit.expire(expiry).await.map_err(text)?;
            edit.finish().await.map_err(TierError::from)
        };
        let why = match written.await {
            Ok((new, garbage)) => {
                return self.commit(view, Some(new.clone())).await.map(|()| (new, garbage));
            }
            Err(why) => why,
        };
        // A store that is full takes no new list. The start alone releases the segments, and the
        // survey deletes them.
        let prefix = PartitionPrefix::of(self.key, head);
        let listed = self.tier.segments_of(&prefix, head, -1).await.map_err(|_| why.clone())?;
        let expired = listed.iter().take_while(|segment| expiry.takes(segment.sum())).last();
        if let Some(start) = expired.map(|last| last.sum().end).filter(|end| *end > head.start) {
            self.commit(view, Some(View::starting_at(head, start, start))).await?;
        }
        Err(why)
    }

    /// What goes with the batches from `from` to the end of `span`.
    pub(super) async fn facts(
        &self,
        view: &View,
        from: Offset,
        span: Span,
    ) -> Result<Facts, String> {
        let (Span { end, newest_ms, .. }, epoch) = (span, view.leader_epoch);
        let known = view.cut.as_ref().filter(|cut| cut.end == end).map(|cut| cut.snapshot.to_vec());
        let gather = move |p: &mut Partition, now| {
            leads(p, epoch)?;
            let aborts = p.log.abort_entries(from, end, now).map_err(text)?;
            let snapshot = known.map_or_else(|| p.log.snapshot_at(end, now), Ok).map_err(text)?;
            let epochs = epochs(p.log.epoch_starts(now).map_err(text)?);
            Ok(Facts { from, end, newest_ms, epochs, aborts, snapshot })
        };
        self.with(gather).await?
    }

    async fn upload(
        &self,
        view: &View,
        head: &Head,
        span: Span,
        backlog: &mut Backlog,
    ) -> Result<(Head, Vec<String>), TierError> {
        let (from, epoch) = (view.from, view.leader_epoch);
        if head.has_segments() && from > head.end() {
            return Err(format!(
                "offsets {} to {} are in neither tier: give up the remote records with `vltava \
                 delete-records` up to offset {from}",
                head.end(),
                from - 1
            )
            .into());
        }
        let mut edit = match self.edit(view, head).await {
            Err(why) => {
                self.tier.copies.count(None);
                return Err(why);
            }
            Ok(edit) => edit,
        };
        let facts = self.facts(view, from, span).await?;
        let history = facts.epochs.clone();
        let sent = self.send(view, (head, edit.epochs()), (facts, span.bytes), backlog).await;
        let (segment, mut view, mut left) = (sent?, view.clone(), COMMITS_MAX);
        loop {
            // The log start may have moved meanwhile.
            let now =
                self.view().await?.filter(|now| now.leader_epoch == epoch && now.from == from);
            let now = now.and_then(|now| Some((now.head.clone()?, now)));
            let Some((head, now)) = now else {
                return Err("the leader or the log start has changed during an upload".into());
            };
            if now.head != view.head {
                edit = self.edit(&now, &head).await?;
            }
            view = now;
            edit.append(from, vec![segment.clone()], &history);
            left -= 1;
            match self.publish(&view, edit).await {
                Err(_) if left > 0 => edit = self.edit(&view, &head).await?,
                done => return done.inspect(|_| _ = backlog.attempts.remove(&key_of(&segment).1)),
            }
        }
    }

    /// The next verified batches below `end`; empty if there are none.
    pub(super) async fn read(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        end: Offset,
    ) -> Result<Bytes, String> {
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

    /// Uploads the three objects of a segment of about `bytes`, which follows those of `history`.
    pub(super) async fn send(
        &self,
        view: &View,
        (head, history): (&Head, &[Epoch]),
        (facts, bytes): (Facts, u64),
        backlog: &mut Backlog,
    ) -> Result<Segment, String> {
        if backlog.attempts.len() >= ATTEMPTS_MAX {
            backlog.attempts.pop_first();
        }
        let prefix = PartitionPrefix::of(self.key, head);
        let sent = self.send_objects(view, (&prefix, history), facts, bytes, &mut backlog.attempts);
        let sent = sent.await;
        self.tier.copies.count(sent.as_ref().ok().map(|segment| segment.sum().bytes));
        sent
    }

    async fn send_objects(
        &self,
        view: &View,
        (prefix, history): (&PartitionPrefix, &[Epoch]),
        facts: Facts,
        bytes: u64,
        attempts: &mut Attempts,
    ) -> Result<Segment, String> {
        let memory = bytes.min(UPLOAD_BYTES_MAX as u64) as u32;
        let _memory = self.tier.upload_memory.acquire_many(memory).await.map_err(text)?;
        let (epoch, end, store) = (view.leader_epoch, facts.end, &self.tier.store);
        let first = self.read(epoch, facts.from, end).await?;
        let base = BatchHeader::read(&first).map_or(facts.from, |h| h.base_offset.min(facts.from));
        let (id, mut builder) = (self.tier.entropy.uuid(), Builder::new(facts, base));
        let name = prefix.object(&Segment { base, id: id.to_string(), ..Segment::default() }, LOG);
        attempts.insert(id, None);
        let mut upload = store.upload(&name).await.map_err(text)?;
        if let Err(why) = self.send_batches(&mut *upload, &mut builder, first, (epoch, end)).await {
            upload.abort().await;
            return Err(why);
        }
        upload.finish().await.map_err(text)?;
        let built = builder.finish(prefix, id, history, (self.host.node_id(), view.now_ms));
        store.put(&prefix.object(&built.segment, INDEXES), built.indexes).await.map_err(text)?;
        attempts.insert(id, Some(end));
        store.put(&prefix.object(&built.segment, MANIFEST), built.manifest).await.map_err(text)?;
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
