//! Warm-up tasks: where a rebalance gives a task to a process that lacks its state, the task stays where it is
//! until the state has been copied there, so that nobody waits for it. Apache Kafka has fields for this in its
//! protocol, and does not use them yet (KIP-1071). Synchronous.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    assignor::Candidate,
    calls::TaskOffsets,
    member::{StreamsMember, each, has, put, take},
    records::{TaskSets, Tasks},
};
use crate::base::PartitionId;

/// How many there may be, and what counts as copied.
#[derive(Debug, Clone, Copy)]
pub(super) struct Warmups {
    /// In the whole group at a time; 0: tasks move at once.
    pub(super) most: usize,
    /// Records that a copy may lack.
    pub(super) lag: i64,
}

/// How far the processes of a group are with the state of tasks, as far as they said.
#[derive(Debug, Default)]
pub(super) struct Progress<'a> {
    /// How far each task's state could be.
    ends: BTreeMap<(&'a str, PartitionId), i64>,
    /// By process.
    copies: BTreeMap<(&'a str, &'a str, PartitionId), i64>,
}

impl<'a> Progress<'a> {
    /// From what members reported: offsets and end offsets.
    pub(super) fn of(
        reported: impl Iterator<Item = (&'a StreamsMember, &'a [Arc<TaskOffsets>; 2])>,
    ) -> Self {
        let mut out = Self::default();
        for (member, [offsets, ends]) in reported {
            for ((id, partition), offset) in offsets.iter().chain(&**ends) {
                let end = out.ends.entry((&**id, *partition)).or_default();
                *end = (*end).max(*offset);
            }
            for ((id, partition), offset) in &**offsets {
                let copy = out.copies.entry((&*member.process_id, &**id, *partition)).or_default();
                *copy = (*copy).max(*offset);
            }
        }
        out
    }

    /// Whether the process would have to copy more than `lag` records before it can go on with the task. Not if
    /// nobody said how much there is.
    fn lacks(&self, process: &str, id: &str, partition: PartitionId, lag: i64) -> bool {
        let end = self.ends.get(&(id, partition)).copied().unwrap_or(0);
        let copy = self.copies.get(&(process, id, partition)).copied().unwrap_or(0);
        end.saturating_sub(copy) > lag
    }

    /// Whether a task that the member warms up for can move to it.
    pub(super) fn is_ready(&self, member: &StreamsMember, warmups: &Tasks, lag: i64) -> bool {
        each(warmups).any(|(id, partition)| !self.lacks(&member.process_id, id, partition, lag))
    }
}

/// Leaves tasks where they were, by the last target, that others shall have whose processes lack the state;
/// these get warm-up tasks instead. `shares` is what the assignor gives the candidates.
pub(super) fn refine(
    shares: &mut [TaskSets],
    candidates: &[Candidate<'_>],
    progress: &Progress<'_>,
    warmups: Warmups,
) {
    let process = |n: usize| &*candidates[n].member.process_id;
    let mut owners: BTreeMap<(&str, PartitionId), usize> = BTreeMap::new();
    for (n, candidate) in candidates.iter().enumerate() {
        owners.extend(each(&candidate.target.active).map(|(id, p)| ((&**id, p), n)));
    }
    let mut moves = Vec::new();
    for (heir, share) in shares.iter().enumerate() {
        for (id, partition) in each(&share.active) {
            let owner = owners.get(&(&**id, partition)).copied();
            let owner = owner.filter(|owner| process(*owner) != process(heir));
            let lacks = progress.lacks(process(heir), id, partition, warmups.lag);
            if let Some(owner) = owner.filter(|_| lacks) {
                let begun = has(&candidates[heir].target.warmup, id, partition);
                moves.push((!begun, partition, Arc::clone(id), owner, heir));
            }
        }
    }
    // What has begun goes on.
    moves.sort_unstable();
    for (n, (_, partition, id, owner, heir)) in moves.into_iter().enumerate() {
        take(&mut shares[heir].active, &id, partition);
        for (other, share) in shares.iter_mut().enumerate() {
            if process(other) == process(owner) {
                take(&mut share.standby, &id, partition);
            }
        }
        put(&mut shares[owner].active, &id, partition);
        if n < warmups.most {
            put(&mut shares[heir].warmup, &id, partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: Warmups = Warmups { most: 2, lag: 10 };

    fn member(process: &str) -> StreamsMember {
        StreamsMember { process_id: process.into(), ..StreamsMember::new(process.into()) }
    }

    fn tasks(partitions: &[i32]) -> Tasks {
        match partitions {
            [] => Tasks::new(),
            _ => [("0".into(), partitions.iter().copied().collect())].into(),
        }
    }

    fn active(partitions: &[i32]) -> TaskSets {
        TaskSets { active: tasks(partitions), ..TaskSets::default() }
    }

    fn state(offsets: &[(i32, i64)]) -> Arc<TaskOffsets> {
        Arc::new(offsets.iter().map(|(p, offset)| (("0".into(), *p), *offset)).collect())
    }

    /// The first had all four tasks, and the second shall have two to four of them.
    fn refined(copied: &[(i32, i64)], begun: &[i32], ideal: [&[i32]; 2]) -> [TaskSets; 2] {
        let members = [member("a"), member("b")];
        let reported = [
            [state(&[(0, 100), (1, 100), (2, 100), (3, 5)]), Arc::default()],
            [state(copied), Arc::default()],
        ];
        let targets = [active(&[0, 1, 2, 3]), TaskSets { warmup: tasks(begun), ..active(&[]) }];
        let candidates: Vec<_> = members
            .iter()
            .zip(targets)
            .map(|(member, target)| Candidate {
                member,
                target: Arc::new(target),
                offsets: Arc::default(),
            })
            .collect();
        let mut shares = ideal.map(active);
        shares[0].standby = tasks(ideal[1]);
        refine(&mut shares, &candidates, &Progress::of(members.iter().zip(&reported)), TWO);
        shares
    }

    #[test]
    fn a_task_moves_when_its_state_is_there() {
        let [a, b] = refined(&[], &[], [&[0, 1], &[2, 3]]);
        assert_eq!(a, TaskSets { standby: tasks(&[3]), ..active(&[0, 1, 2]) });
        assert_eq!(b, TaskSets { warmup: tasks(&[2]), ..active(&[3]) }, "3 has next to none");
        let [a, b] = refined(&[(2, 89)], &[2], [&[0, 1], &[2, 3]]);
        assert_eq!((&a.active, &b.warmup), (&tasks(&[0, 1, 2]), &tasks(&[2])), "11 are missing");
        let [a, b] = refined(&[(2, 90)], &[2], [&[0, 1], &[2, 3]]);
        assert_eq!(a, TaskSets { standby: tasks(&[2, 3]), ..active(&[0, 1]) });
        assert_eq!(b, active(&[2, 3]));
    }

    #[test]
    fn there_are_so_many_at_a_time_and_what_has_begun_goes_on() {
        let [a, b] = refined(&[], &[2], [&[], &[0, 1, 2, 3]]);
        assert_eq!(a.active, tasks(&[0, 1, 2]));
        assert_eq!((b.active, b.warmup), (tasks(&[3]), tasks(&[0, 2])));
    }

    #[test]
    fn whose_state_nobody_tells_of_moves_at_once() {
        let members = [member("a"), member("b")];
        let target = |n: usize| Arc::new(if n == 0 { active(&[0]) } else { active(&[]) });
        let candidates: Vec<_> = members
            .iter()
            .enumerate()
            .map(|(n, member)| Candidate { member, target: target(n), offsets: Arc::default() })
            .collect();
        let mut shares = [active(&[]), active(&[0])];
        refine(&mut shares, &candidates, &Progress::default(), TWO);
        assert_eq!(shares, [active(&[]), active(&[0])]);
    }
}
