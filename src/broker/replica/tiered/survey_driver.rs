//! The survey: a leader compares its head with what the bucket holds, before its first upload and
//! then now and again. It deletes what `verdict` allows, rewrites a list that is lost or does not
//! sort last, and adopts segments that its metadata has missed. It also has bad segments uploaded
//! again.

use std::collections::BTreeSet;

use super::{
    Backlog,
    plan::View,
    verdict::{Evidence, Needed, Sorted},
    worker_driver::{Worker, text},
};
use crate::{
    base::{Mutant, mutant},
    log::gate::Reason,
    metadata::tiers::Head,
    pb::tier::List,
    record::batch::{BatchHeader, batches},
    tier::{
        Edit, TierError,
        adopt::Candidate,
        hold::Hold,
        list::{self, Summarized as _},
        names::{self, PartitionPrefix},
        rebuild::History,
        rebuild_driver::{Found, Wanted, key_of},
    },
};

/// What a survey has found.
pub(super) struct Survey {
    /// The head's list.
    pub(super) own: Found,
    pub(super) unlisted: Sorted,
    /// Why nothing may be uploaded or deleted, and the fix.
    pub(super) fork: Option<String>,
    /// The bucket has records that neither the head nor the local log does.
    is_behind: bool,
}

impl Survey {
    /// Whether no root has the list.
    pub(super) const fn is_list_lost(&self) -> bool {
        self.own.root.is_none() && !self.own.list.segments.is_empty()
    }

    /// Whether another root sorts after ours: that of a failed commit, or of a cluster that has
    /// owned the bucket meanwhile. A recovery or a restore would begin with it.
    fn has_later_root(&self) -> bool {
        let last = self.own.inventory.lists.iter().rfind(|name| names::is_root(name));
        self.own.root.as_ref().zip(last).is_some_and(|((own, _), last)| last > own)
    }
}

impl Worker<'_> {
    /// Whether the local log has the last batch of `candidate`, or has had it.
    async fn has_locally(
        &self,
        view: &View,
        prefix: &PartitionPrefix,
        candidate: &Candidate,
    ) -> Result<bool, String> {
        let segment = candidate.entry(candidate.described.end_offset + 1);
        let end = segment.sum().end;
        if end <= view.local_start || end > view.log_end {
            return Ok(end <= view.local_start);
        }
        let index = self.tier.load_index(prefix, &segment).await.map_err(text)?;
        let last = index.layout.chunks.len().saturating_sub(1);
        let chunk = self.tier.load_chunk(prefix, &segment, &index, last).await.map_err(text)?;
        let Some((remote, _)) = batches(&chunk).map_while(Result::ok).last() else {
            return Ok(true);
        };
        let from = remote.last_offset().max(view.local_start);
        let local = BatchHeader::read(&self.read(view.leader_epoch, from, view.log_end).await?);
        // Epochs are not enough: a cluster that starts from old disks uses the same ones again.
        Ok(local.ok().filter(|local| local.base_offset <= from).map_or(
            view.is_compacted,
            |local| {
                (local.base_offset, local.partition_leader_epoch)
                    == (remote.base_offset, remote.partition_leader_epoch)
                    && (local.crc == remote.crc || local.records_count < remote.records_count)
            },
        ))
    }

    async fn own_list(&self, head: &Head) -> Result<Found, String> {
        let prefix = PartitionPrefix::of(self.key, head);
        if head.has_segments() {
            return self.tier.find(&prefix, Wanted::of(head)).await.map_err(text);
        }
        let lists = self.tier.lists_of(&prefix).await.map_err(text)?;
        let inventory = self.tier.inventory(prefix, lists).await.map_err(text)?;
        let list = List { start: head.start, ..List::default() };
        Ok(Found { list, root: None, inventory, problems: Vec::new() })
    }

    /// `None` if no restore point needs anything that `head` does not.
    async fn needed(
        &self,
        head: &Head,
        prefix: &PartitionPrefix,
    ) -> Result<Option<Needed>, String> {
        let oldest = match self.hold(head) {
            Hold::Nothing => return Ok(None),
            Hold::Everything => return Ok(Some(Needed::default())),
            Hold::Since(oldest) => oldest,
        };
        let mut needed = Needed {
            above: oldest.released().min(oldest.start),
            from_sequence: oldest.sequence + 1,
            lists: BTreeSet::new(),
        };
        if oldest.has_segments() {
            match self.tier.load_list(prefix, &oldest.root).await {
                Ok(root) => needed.lists.extend(root.pages.into_iter().map(|page| page.name)),
                Err(failed) if failed.is_request_failure() => return Err(text(failed)),
                // Its pages are unknown.
                Err(_) => needed.from_sequence = 0,
            }
            needed.lists.insert(oldest.root);
        }
        Ok(Some(needed))
    }

    /// Looks, and changes nothing.
    pub(super) async fn look(
        &self,
        view: &View,
        head: &Head,
        backlog: &Backlog,
    ) -> Result<Survey, String> {
        let own = self.own_list(head).await?;
        let roots = own.root.iter().flat_map(|(name, root)| {
            root.pages.iter().map(|page| page.name.as_str()).chain([name.as_str()])
        });
        let in_use = own.list.segments.iter().map(key_of).collect();
        let (inventory, lists) = (&own.inventory, roots.collect());
        let needed = self.needed(head, &inventory.prefix).await?;
        let mut evidence =
            Evidence { head, inventory, lists, segments: in_use, described: Vec::new(), needed };
        let described = self.tier.describe(inventory, evidence.to_describe(view.from)).await;
        evidence.described = described.map_err(text)?.into_iter().map(|(c, _)| c).collect();
        let url = self.tier.store.url(&inventory.prefix.segments());
        let mut fork = None;
        let last = evidence.beyond().max_by_key(|c| c.described.end_offset);
        let is_intact = own.root.as_ref().map_or("", |(name, _)| name) == head.root;
        if let Some(last) = last.filter(|c| view.config.is_some() && !backlog.has_attempted(c.id))
            && !(is_intact && evidence.is_superseded(view.from, view.leader_epoch))
            && !self.has_locally(view, &inventory.prefix, last).await?
        {
            let keep = match head.is_backup {
                true => "A read-only `vltava restore` can serve them",
                false => {
                    "If this cluster was started from old disks, `vltava recover` adopts them, but \
                     not after a claim. A read-only `vltava restore` can serve them"
                }
            };
            fork = Some(format!(
                "{url} has records up to offset {} that this log lacks, so nothing is uploaded or \
                 deleted. {keep}. If they are not needed, `vltava bucket clean` removes them",
                last.described.end_offset
            ));
        }
        let is_behind = (!head.has_segments() && evidence.has_earlier())
            || (last.is_some() && view.local_start > head.end());
        let mut unlisted = evidence.sort(&backlog.attempts);
        let waiting: BTreeSet<_> = backlog.garbage.iter().flat_map(|(_, names)| names).collect();
        for names in [&mut unlisted.released, &mut unlisted.failed, &mut unlisted.unknown] {
            names.retain(|name| !waiting.contains(name));
        }
        Ok(Survey { own, unlisted, fork, is_behind })
    }

    /// Deletes what was under the prefix before a commit of ours, and is not in that head. No
    /// request that is still on its way can list it then, and an old leader's commit fails.
    pub(super) async fn delete_fenced(
        &self,
        view: &View,
        next: Head,
        groups: &[(&[String], Reason)],
    ) -> Result<(), TierError> {
        if !mutant(Mutant::TierSweepsUnfenced) {
            self.commit(view, Some(next.clone())).await?;
        }
        for (names, reason) in groups {
            self.check_deleter().await?;
            self.delete(&next, names, *reason).await?;
        }
        Ok(())
    }

    /// Commits a root for `list`, above the `sequence` of every other.
    pub(super) async fn replace_list(
        &self,
        view: &View,
        head: &Head,
        sequence: u64,
        list: List,
    ) -> Result<(), TierError> {
        self.check_owner().await?;
        let (prefix, version) =
            (PartitionPrefix::of(self.key, head), (sequence, view.leader_epoch));
        let edit = Edit::replacing(self.tier, prefix, head, version, list);
        self.commit(view, Some(edit.finish().await.map_err(text)?.0)).await
    }

    /// Takes the segments that join the local log into the head. Returns whether there are any.
    async fn adopt_missed(&self, view: &View, head: &Head) -> Result<bool, TierError> {
        let start = if head.has_segments() { head.start } else { head.released().min(head.start) };
        let end = if head.has_segments() { head.end() } else { start };
        let wanted = Wanted {
            root: &head.root,
            offsets: start..end,
            is_open: true,
            is_start_unknown: !head.has_segments(),
            history: History::after(head),
        };
        let found =
            self.tier.find(&PartitionPrefix::of(self.key, head), wanted).await.map_err(text)?;
        let Some(all) = list::total(&found.list) else { return Ok(false) };
        let (from, to) = (found.list.start, all.end);
        if !(view.local_start..=view.log_end).contains(&to)
            || (from >= head.start && to <= head.end())
        {
            return Ok(false);
        }
        self.replace_list(view, head, found.inventory.sequence(), found.list).await?;
        tracing::warn!(
            topic = %view.topic,
            partition = self.key.1,
            "Adopted the remote offsets {from} to {}, which the metadata lacked",
            to - 1
        );
        Ok(true)
    }

    /// Returns whether the head has changed. Readers with an older head may need what it does not
    /// name, so the first survey of a leader does not yet `delete`.
    pub(super) async fn survey(
        &self,
        view: &View,
        head: &Head,
        backlog: &mut Backlog,
        deletes: bool,
    ) -> Result<bool, TierError> {
        self.tier.check_surveyor(&self.host.tiers()).await?;
        let survey = self.look(view, head, backlog).await?;
        let Sorted { released, failed, unknown } = &survey.unlisted;
        let count = unknown.len() as u64;
        self.with(move |p, _| p.note_unknown_objects(count)).await?;
        if let Some(fork) = survey.fork {
            backlog.is_surveyed = false;
            return Err(fork.into());
        }
        let is_off = view.config.is_none();
        if survey.is_behind && !is_off && !head.is_backup && self.adopt_missed(view, head).await? {
            return Ok(true);
        }
        let defects =
            || survey.own.list.segments.iter().map(|s| self.tier.defect(&survey.own.inventory, s));
        let defect = defects().flatten().next().map(|e| e.to_string());
        self.with(move |p, _| p.note_defect(defect)).await?;
        if survey.is_list_lost()
            || survey.own.root.as_ref().is_some_and(|(name, _)| *name != head.root)
        {
            let Found { list, inventory, .. } = survey.own;
            self.replace_list(view, head, inventory.sequence(), list).await?;
            tracing::warn!(
                topic = %view.topic,
                partition = self.key.1,
                "Rebuilt the list of remote segments from the segments"
            );
            return Ok(true);
        }
        // Its commit is a fence too.
        if survey.has_later_root() && !mutant(Mutant::TierSweepsUnfenced) {
            let Found { list, inventory, .. } = &survey.own;
            match self.replace_list(view, head, inventory.sequence(), list.clone()).await {
                Ok(()) => return Ok(true),
                // Deletions must go on in a full store. A failed upload brings the next survey.
                Err(why) => tracing::debug!("Failed to write a list that sorts last: {why}"),
            }
        }
        match Box::pin(self.reupload(view, head, &survey.own, backlog)).await {
            Ok(None) => {}
            Ok(Some(_)) => {
                backlog.is_surveyed = false;
                return Ok(true);
            }
            // New uploads must go on. The local segment stays, and its read-back retries.
            Err(why) => tracing::warn!(
                topic = %view.topic,
                partition = self.key.1,
                "Failed to upload the records of a bad remote segment again: {why}"
            ),
        }
        backlog.is_surveyed = true;
        if !deletes || view.is_held {
            return Ok(false);
        }
        let is_off = is_off && self.hold(head) == Hold::Nothing;
        let goes = (is_off && !head.has_segments()) || mutant(Mutant::TierSweepsUnfenced);
        let rest = if goes { &unknown[..] } else { &[] };
        if released.is_empty() && failed.is_empty() && rest.is_empty() {
            let is_done =
                (is_off || head.is_backup) && !head.has_segments() && backlog.garbage.is_empty();
            return if is_done { self.commit(view, None).await.map(|()| true) } else { Ok(false) };
        }
        let groups = [
            (&released[..], Reason::Released { offset: head.released() }),
            (failed, Reason::FailedUpload),
            (rest, Reason::TieringDisabled),
        ];
        self.delete_fenced(view, head.again(), &groups).await.map(|()| true)
    }

    /// In a read-only cluster: the owner's retention deletes the oldest segments. `seen` is the
    /// newest root at the last look. Returns whether the start has moved.
    pub(super) async fn follow_owner(
        &self,
        view: &View,
        head: &Head,
        seen: &mut String,
    ) -> Result<bool, TierError> {
        if !head.has_segments() || head.is_backup {
            return Ok(false);
        }
        let (prefix, store) = (PartitionPrefix::of(self.key, head), &self.tier.store);
        let newest = store.list(&prefix.lists(), &names::is_root).await.map_err(text)?.pop();
        let owner_start = match &newest {
            Some(name) if name == seen => return Ok(false),
            Some(name) => self.tier.load_list(&prefix, name).await.map_or(0, |root| root.start),
            // All has expired, unless the lists are merely lost.
            None if store.list(&prefix.segments(), &|_| true).await.map_err(text)?.is_empty() => {
                head.end()
            }
            None => 0,
        };
        let mut start = owner_start;
        // The owner keeps the segments of a restore point below its own start, until that expires.
        if head.restored.is_some() && start > head.start {
            let inventory = self.tier.inventory(prefix, Vec::new()).await.map_err(text)?;
            start = inventory.segments.keys().next().map_or(start, |(base, _)| start.min(*base));
        }
        if start > head.start {
            self.commit(view, Some(View::starting_at(head, start.min(head.end()), 0))).await?;
        }
        *seen = newest.filter(|_| start == owner_start).unwrap_or_default();
        Ok(start > head.start)
    }
}
