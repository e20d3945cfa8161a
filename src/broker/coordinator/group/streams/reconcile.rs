//! How a member of a streams group gets from what it has to its target (`CurrentAssignmentBuilder`): it
//! gives back first, then goes on to the target's epoch, then takes what nobody holds. A task that
//! changes its role where it is stays open meanwhile, as with Kafka 4.4. Synchronous.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    group::StreamsGroup,
    member::{StreamsMember, each, each_since, has, put, take},
    records::{OwnedTasks, TaskSets, Tasks},
};
use crate::{
    base::{Mutant, PartitionId, mutant},
    coordinator::group::consumer::member::MemberState,
};

/// The member is in a state that this release does not know: it must give up all and rejoin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct UnknownState;

type Task = (Arc<str>, PartitionId);

/// What the other members of a group hold, assigned or yet to be given back.
#[derive(Debug, Default)]
struct Others {
    /// Tasks that a process has active.
    active: BTreeSet<Task>,
    /// Tasks that the member's own process has in any role.
    own_process: BTreeSet<Task>,
}

impl Others {
    fn of(group: &StreamsGroup, member: &StreamsMember) -> Self {
        let mut out = Self::default();
        for other in group.members.values().filter(|m| m.id != member.id) {
            let same = other.process_id == member.process_id;
            for held in [&other.assigned, &other.revoking] {
                for (id, partition, _) in each_since(&held.active) {
                    out.active.insert((id.clone(), partition));
                    if same {
                        out.own_process.insert((id.clone(), partition));
                    }
                }
                if same {
                    let waiting = each(&held.standby).chain(each(&held.warmup));
                    out.own_process.extend(waiting.map(|(id, p)| (id.clone(), p)));
                }
            }
        }
        out
    }

    fn let_process(&self, id: &Arc<str>, partition: PartitionId) -> bool {
        let task = (id.clone(), partition);
        (!self.active.contains(&task) || mutant(Mutant::TwoOwners))
            && !self.own_process.contains(&task)
    }

    fn let_follow(&self, id: &Arc<str>, partition: PartitionId) -> bool {
        !self.own_process.contains(&(id.clone(), partition))
    }
}

/// What a member is brought in line with.
pub(super) struct Reconciliation<'a> {
    pub(super) group: &'a StreamsGroup,
    pub(super) target_epoch: i32,
    pub(super) target: &'a TaskSets,
    /// What the member says it has; `None` if it does not say.
    pub(super) owned: Option<&'a TaskSets>,
}

impl Reconciliation<'_> {
    /// The member after its next step; the same if there is none.
    ///
    /// # Errors
    /// [`UnknownState`].
    pub(super) fn step(&self, member: &StreamsMember) -> Result<StreamsMember, UnknownState> {
        Ok(match member.state {
            MemberState::Stable if member.epoch == self.target_epoch => member.clone(),
            MemberState::UnrevokedPartitions if self.still_has(&member.revoking) => member.clone(),
            MemberState::UnrevokedPartitions => {
                // It gave back what it had to, and hears so by another epoch.
                let epoch = member.epoch.saturating_add(1).min(self.target_epoch);
                self.next(
                    &StreamsMember { revoking: OwnedTasks::default(), ..member.clone() },
                    epoch,
                )
            }
            MemberState::Stable | MemberState::UnreleasedPartitions => {
                self.next(member, member.epoch)
            }
            MemberState::Unknown => {
                // It has given up everything.
                if self.owned.is_none_or(|owned| *owned != TaskSets::default()) {
                    return Err(UnknownState);
                }
                let (assigned, revoking) = (OwnedTasks::default(), OwnedTasks::default());
                let member = StreamsMember { assigned, revoking, ..member.clone() };
                self.next(&member, self.target_epoch)
            }
        })
    }

    /// Whether the member may have some of `revoking` still; so it is while it does not say.
    fn still_has(&self, revoking: &OwnedTasks) -> bool {
        let Some(owned) = self.owned else { return *revoking != OwnedTasks::default() };
        each_since(&revoking.active).any(|(id, p, _)| has(&owned.active, id, p))
            || each(&revoking.standby).any(|(id, p)| has(&owned.standby, id, p))
            || each(&revoking.warmup).any(|(id, p)| has(&owned.warmup, id, p))
    }

    /// The step towards the target, for a member that has given back what it had to.
    fn next(&self, member: &StreamsMember, epoch: i32) -> StreamsMember {
        let (mut assigned, revoking) = self.kept(&member.assigned);
        let mut next = member.clone();
        if self.still_has(&revoking) {
            next.advance(epoch);
            next.state = MemberState::UnrevokedPartitions;
            (next.assigned, next.revoking) = (assigned, revoking);
            return next;
        }
        let unreleased = self.grant(member, &mut assigned);
        next.advance(self.target_epoch);
        next.state = match unreleased {
            true => MemberState::UnreleasedPartitions,
            false => MemberState::Stable,
        };
        (next.assigned, next.revoking) = (assigned, OwnedTasks::default());
        next
    }

    /// What stays of `has_now`, in its role or in another, and what goes.
    fn kept(&self, has_now: &OwnedTasks) -> (OwnedTasks, OwnedTasks) {
        let target = self.target;
        let (mut assigned, mut revoking) = (OwnedTasks::default(), OwnedTasks::default());
        for (id, partition, since) in each_since(&has_now.active) {
            let stays = has(&target.active, id, partition);
            let into = if stays { &mut assigned } else { &mut revoking };
            into.active.entry(id.clone()).or_default().insert(partition, since);
            if has(&target.standby, id, partition) {
                put(&mut assigned.standby, id, partition);
            } else if has(&target.warmup, id, partition) {
                put(&mut assigned.warmup, id, partition);
            }
        }
        let followed = [(&has_now.standby, true), (&has_now.warmup, false)];
        for (tasks, is_standby) in followed {
            for (id, partition) in each(tasks) {
                let standby = has(&target.standby, id, partition);
                let warmup = has(&target.warmup, id, partition);
                // One that shall be active stays as it is until it can be.
                let promoted = has(&target.active, id, partition);
                let goes = !(standby || warmup || promoted);
                let into = if goes { &mut revoking } else { &mut assigned };
                let as_standby = standby || (is_standby && !warmup);
                let into = if as_standby { &mut into.standby } else { &mut into.warmup };
                put(into, id, partition);
            }
        }
        (assigned, revoking)
    }

    /// Adds what is free; returns whether something is not.
    fn grant(&self, member: &StreamsMember, assigned: &mut OwnedTasks) -> bool {
        let target = self.target;
        let lacks = |held: &OwnedTasks| {
            each(&target.active)
                .any(|(id, p)| !held.active.get(id).is_some_and(|a| a.contains_key(&p)))
                || each(&target.standby).any(|(id, p)| !has(&held.standby, id, p))
                || each(&target.warmup).any(|(id, p)| !has(&held.warmup, id, p))
        };
        if !lacks(assigned) {
            return false;
        }
        let others = Others::of(self.group, member);
        for (id, partition) in each(&target.active) {
            let known = assigned.active.get(id).is_some_and(|a| a.contains_key(&partition));
            if !known && others.let_process(id, partition) {
                take(&mut assigned.standby, id, partition);
                take(&mut assigned.warmup, id, partition);
                let partitions = assigned.active.entry(id.clone()).or_default();
                partitions.insert(partition, self.target_epoch);
            }
        }
        let mut follow = |wanted: &Tasks, into: fn(&mut OwnedTasks) -> &mut Tasks| {
            for (id, partition) in each(wanted).filter(|(id, p)| others.let_follow(id, *p)) {
                put(into(assigned), id, partition);
            }
        };
        follow(&target.standby, |held| &mut held.standby);
        follow(&target.warmup, |held| &mut held.warmup);
        lacks(assigned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tasks of subtopology 0: active, standby.
    fn tasks(active: &[i32], standby: &[i32]) -> TaskSets {
        let of = |p: &[i32]| -> Tasks {
            let all: BTreeSet<i32> = p.iter().copied().collect();
            if all.is_empty() { Tasks::new() } else { [("0".into(), all)].into() }
        };
        TaskSets { active: of(active), standby: of(standby), warmup: Tasks::new() }
    }

    fn member(id: &str, process: &str, active: &[i32], standby: &[i32]) -> StreamsMember {
        let has = tasks(active, standby);
        let since = |(id, p): (_, BTreeSet<i32>)| (id, p.into_iter().map(|p| (p, 1)).collect());
        StreamsMember {
            epoch: 1,
            process_id: process.into(),
            assigned: OwnedTasks {
                active: has.active.into_iter().map(since).collect(),
                standby: has.standby,
                warmup: Tasks::new(),
            },
            ..StreamsMember::new(id.into())
        }
    }

    fn group(members: &[&StreamsMember]) -> StreamsGroup {
        let mut group = StreamsGroup::new("g".into());
        let all = members.iter().map(|m| (m.id.clone(), Arc::new(StreamsMember::clone(m))));
        group.members = all.collect();
        group
    }

    fn step(
        group: &StreamsGroup,
        member: &StreamsMember,
        target: &TaskSets,
        owned: Option<&TaskSets>,
    ) -> StreamsMember {
        Reconciliation { group, target_epoch: 5, target, owned }.step(member).unwrap()
    }

    #[test]
    fn a_task_moves_once_it_is_given_back() {
        let (a, b) = (member("a", "p", &[0, 1], &[]), member("b", "q", &[], &[]));
        let all = group(&[&a, &b]);
        let (less, more) = (tasks(&[0], &[]), tasks(&[1], &[]));
        let giving = step(&all, &a, &less, None);
        assert_eq!((giving.state, giving.epoch), (MemberState::UnrevokedPartitions, 1));
        let waiting = step(&group(&[&giving, &b]), &b, &more, None);
        assert_eq!((waiting.state, waiting.epoch), (MemberState::UnreleasedPartitions, 5));
        assert!(waiting.is_idle());
        // It says that it has it still, then that it does not.
        assert_eq!(step(&all, &giving, &less, Some(&tasks(&[0, 1], &[]))), giving);
        let given = step(&all, &giving, &less, Some(&less));
        assert_eq!((given.state, given.epoch), (MemberState::Stable, 5));
        let taken = step(&group(&[&given, &waiting]), &waiting, &more, None);
        assert_eq!((taken.state, taken.active_since("0", 1)), (MemberState::Stable, Some(5)));
        assert_eq!(given.active_since("0", 0), Some(1), "it kept this one");
    }

    #[test]
    fn a_task_changes_its_role_in_place() {
        let (a, b) = (member("a", "p", &[0], &[]), member("b", "q", &[], &[0]));
        let (follow, process) = (tasks(&[], &[0]), tasks(&[0], &[]));
        let all = group(&[&a, &b]);
        let demoted = step(&all, &a, &follow, None);
        assert_eq!(demoted.state, MemberState::UnrevokedPartitions);
        assert_eq!(demoted.assigned.standby, follow.standby, "it may go on as a standby at once");
        let waiting = step(&group(&[&demoted, &b]), &b, &process, None);
        assert_eq!(waiting.state, MemberState::UnreleasedPartitions);
        assert_eq!(waiting.assigned.standby, follow.standby, "its state stays open");
        let demoted = step(&all, &demoted, &follow, Some(&follow));
        assert_eq!((demoted.state, demoted.epoch), (MemberState::Stable, 5));
        let promoted = step(&group(&[&demoted, &waiting]), &waiting, &process, None);
        assert_eq!(promoted.state, MemberState::Stable);
        assert!(promoted.assigned.standby.is_empty());
        assert_eq!(promoted.active_since("0", 0), Some(5));
    }

    #[test]
    fn threads_of_one_process_do_not_share_a_task() {
        let (a, b) = (member("a", "p", &[], &[0]), member("b", "p", &[], &[]));
        let waiting = step(&group(&[&a, &b]), &b, &tasks(&[0], &[]), None);
        assert_eq!(waiting.state, MemberState::UnreleasedPartitions);
        let other = StreamsMember { process_id: "q".into(), ..b };
        let taken = step(&group(&[&a, &other]), &other, &tasks(&[0], &[]), None);
        assert_eq!(taken.state, MemberState::Stable, "standbys of others do not matter");
    }

    #[test]
    fn a_state_from_the_future_is_given_up() {
        let odd = StreamsMember { state: MemberState::Unknown, ..member("a", "p", &[0], &[]) };
        let (all, target) = (group(&[&odd]), tasks(&[0], &[]));
        let send = |owned| {
            Reconciliation { group: &all, target_epoch: 5, target: &target, owned }.step(&odd)
        };
        assert_eq!(send(None), Err(UnknownState));
        assert_eq!(send(Some(&TaskSets::default())).unwrap().epoch, 5);
    }
}
