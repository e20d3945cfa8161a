//! The partitions of one fetch session, and the list of those that the next request has to read.

use std::sync::Arc;

use super::session::{PartitionFetch, PartitionRead, PartitionSummary};
use crate::{
    base::{Offset, PartitionId, Uuid},
    replica::partition_map::PartitionMap,
};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Id(Uuid),
    Name(Arc<str>),
}

/// An id is an index, and above that how often the index was reused: a request that is still waiting
/// must not take a new member for a forgotten one.
const REUSE: u64 = 1 << 32;

const fn index(id: u64) -> usize {
    (id % REUSE) as usize
}

#[derive(Debug)]
struct Member {
    look: PartitionRead,
    rank: u64,
    /// The request since which it is to be read; `None` until the partition has news.
    unsettled_since: Option<u64>,
    /// Whether `Members::ready` has it.
    is_listed: bool,
    /// The last request in which a follower named it. A follower's requests overlap, and it
    /// discards what the responses to earlier ones say of the partition.
    named_in: u64,
    /// The high watermark and the log start offset that the client has been sent.
    marks: Option<(Offset, Offset)>,
}

impl Member {
    fn unsettle(&mut self, request: u64, ready: &mut Vec<u64>) {
        self.unsettled_since = self.unsettled_since.max(Some(request));
        if !std::mem::replace(&mut self.is_listed, true) {
            ready.push(self.look.id);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Members {
    all: Vec<Option<Member>>,
    free_ids: Vec<u64>,
    ids: PartitionMap<Topic, u64>,
    /// Every unsettled member, and some that were settled or forgotten since the last request.
    ready: Vec<u64>,
    last_rank: u64,
}

fn key(fetch: &PartitionFetch, by_id: bool) -> (Topic, PartitionId) {
    let topic =
        if by_id { Topic::Id(fetch.topic_id) } else { Topic::Name(Arc::clone(&fetch.topic)) };
    (topic, fetch.partition)
}

fn find(all: &mut [Option<Member>], id: u64) -> Option<&mut Member> {
    all.get_mut(index(id))?.as_mut().filter(|member| member.look.id == id)
}

impl Members {
    pub(super) const fn len(&self) -> usize {
        self.ids.len()
    }

    /// `request` names a partition.
    pub(super) fn put(
        &mut self,
        fetch: PartitionFetch,
        by_id: bool,
        is_follower: bool,
        request: u64,
    ) {
        if let Some(member) =
            self.ids.get(key(&fetch, by_id)).and_then(|id| find(&mut self.all, *id))
        {
            member.look.fetch = fetch;
            if is_follower {
                (member.named_in, member.marks) = (request, None);
            }
            return member.unsettle(request, &mut self.ready);
        }
        let id = self.free_ids.pop().unwrap_or_else(|| {
            self.all.push(None);
            self.all.len() as u64 - 1
        });
        self.ids.insert(key(&fetch, by_id), id);
        self.ready.push(id);
        self.last_rank += 1;
        self.all[index(id)] = Some(Member {
            look: PartitionRead { id, fetch },
            rank: self.last_rank,
            unsettled_since: Some(request),
            is_listed: true,
            named_in: 0,
            marks: None,
        });
    }

    pub(super) fn forget(&mut self, fetch: &PartitionFetch, by_id: bool) {
        if let Some(id) = self.ids.remove(key(fetch, by_id)) {
            self.all[index(id)] = None;
            self.free_ids.push(id.wrapping_add(REUSE));
        }
    }

    /// The member has news for `request`. `None` if it was forgotten.
    pub(super) fn unsettle(&mut self, id: u64, request: u64) -> Option<&PartitionRead> {
        let member = find(&mut self.all, id)?;
        member.unsettle(request, &mut self.ready);
        Some(&member.look)
    }

    pub(super) fn settle(&mut self, id: u64, request: u64) {
        if let Some(member) = find(&mut self.all, id) {
            member.unsettled_since.take_if(|since| *since <= request);
        }
    }

    pub(super) fn unsettle_all(&mut self, request: u64) {
        self.all.iter_mut().flatten().for_each(|member| member.unsettle(request, &mut self.ready));
    }

    /// The members to read, in read order.
    pub(super) fn looks(&mut self) -> Vec<PartitionRead> {
        self.ready.retain(|id| {
            find(&mut self.all, *id).is_some_and(|member| {
                member.is_listed = member.unsettled_since.is_some();
                member.is_listed
            })
        });
        let member = |id: &u64| self.all[index(*id)].as_ref();
        self.ready.sort_unstable_by_key(|id| member(id).map(|member| member.rank));
        let mut looks = Vec::with_capacity(self.ready.len());
        looks.extend(self.ready.iter().filter_map(member).map(|member| member.look.clone()));
        looks
    }

    /// Whether the response includes this partition; notes what it says. A `request` that was
    /// overtaken settles only what no later one has named or found news for. If it settled nothing,
    /// a follower that keeps adding partitions would have all of them read with each request.
    pub(super) fn note(&mut self, id: u64, summary: PartitionSummary, request: u64) -> bool {
        let Some(member) = find(&mut self.all, id) else { return true };
        let marks = Some((summary.high_watermark, summary.log_start_offset));
        let changed = member.marks != marks;
        if request >= member.named_in {
            member.marks = marks;
        }
        if summary.has_records {
            self.last_rank += 1;
            member.rank = self.last_rank;
        }
        match summary.settled {
            true => self.settle(id, request),
            false => member.unsettle(request, &mut self.ready),
        }
        changed || summary.must_include
    }

    /// Whether the client has been sent only a lower high watermark, or none.
    pub(super) fn lacks(&mut self, id: u64, high_watermark: Offset) -> bool {
        let member = find(&mut self.all, id);
        member.is_some_and(|member| member.marks.is_none_or(|(sent, _)| sent < high_watermark))
    }
}
