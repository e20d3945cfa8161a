//! A queue that shares a resource equally between groups, and within a group between its flows.
//! A state machine.
//!
//! It is fair queuing in virtual time, on two levels. Everyone has a *tag*, which grows by what
//! they use, and the lowest tag goes first. A tag is raised to the level's *clock* on arrival, so
//! that nobody saves up while idle.
//!
//! The clock runs at half the speed of the tags of those who always wait, until it is [`CREDIT`]
//! behind them. So whoever uses less than an equal share goes ahead of them all, and an endless
//! stream of newcomers still leaves them half of their share.

use std::collections::{BTreeMap, BTreeSet};

/// Costs are nanoseconds or bytes: moving a byte takes about a nanosecond.
const CREDIT: u64 = 4_000_000;
/// One item delays its flow by at most this much work of each other flow.
const FLOW_COST_MAX: u64 = 20_000_000;
/// Tags that the clock has passed are dropped when a table has doubled, and grown by this.
const SWEEP_SLACK: usize = 64;

/// Whose an item is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) group: u64,
    pub(super) flow: u64,
}

/// Names an item in the queue. The cheapest sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    pub(super) cost: u64,
    position: Position,
    pub(super) group: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    tag: u64,
    arrival: u64,
}

#[derive(Debug)]
struct Entry<T> {
    cost: u64,
    item: T,
}

#[derive(Debug)]
struct Group<T> {
    tag: u64,
    clock: u64,
    flow_tags: BTreeMap<u64, u64>,
    sweep_at: usize,
    entries: BTreeMap<Position, Entry<T>>,
}

impl<T> Group<T> {
    const fn new() -> Self {
        Self { tag: 0, clock: 0, flow_tags: BTreeMap::new(), sweep_at: 0, entries: BTreeMap::new() }
    }

    /// Returns the flow's new tag.
    fn charge(&mut self, flow: u64, cost: u64) -> u64 {
        if self.flow_tags.len() > self.sweep_at {
            self.flow_tags.retain(|_, tag| *tag > self.clock);
            self.sweep_at = 2 * self.flow_tags.len() + SWEEP_SLACK;
        }

        let tag = self.flow_tags.entry(flow).or_default();
        *tag = self.clock.max(*tag) + cost.min(FLOW_COST_MAX);
        *tag
    }
}

/// The clock after an item that began at `start`, while `others` waited.
fn advance(clock: u64, start: u64, cost: u64, others: usize) -> u64 {
    let step = cost.div_ceil(2 * (others as u64 + 1));
    (clock + step).max(start.saturating_sub(CREDIT))
}

#[derive(Debug)]
pub(super) struct FairQueue<T> {
    clock: u64,
    groups: BTreeMap<u64, Group<T>>,
    sweep_at: usize,
    /// The tag and key of exactly those groups that have entries.
    waiting: BTreeSet<(u64, u64)>,
    arrivals: u64,
    len: usize,
}

impl<T> FairQueue<T> {
    pub(super) const fn new() -> Self {
        Self {
            clock: 0,
            groups: BTreeMap::new(),
            sweep_at: 0,
            waiting: BTreeSet::new(),
            arrivals: 0,
            len: 0,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Where the cost of `item` is unknown, that of the flow's previous one gives the same shares.
    pub(super) fn push(&mut self, owner: Owner, cost: u64, item: T) -> Ticket {
        if self.groups.len() > self.sweep_at {
            self.groups.retain(|_, group| group.tag > self.clock || !group.entries.is_empty());
            self.sweep_at = 2 * self.groups.len() + SWEEP_SLACK;
        }

        let group = self.groups.entry(owner.group).or_insert_with(Group::new);
        if group.entries.is_empty() {
            group.tag = group.tag.max(self.clock);
            self.waiting.insert((group.tag, owner.group));
        }

        self.arrivals += 1;
        self.len += 1;
        let position = Position { tag: group.charge(owner.flow, cost), arrival: self.arrivals };
        group.entries.insert(position, Entry { cost, item });
        Ticket { cost, position, group: owner.group }
    }

    /// The first item of each group, beginning with the one that [`Self::pop`] would return.
    pub(super) fn heads(&self) -> impl Iterator<Item = Ticket> {
        self.waiting.iter().filter_map(|&(_, group)| {
            let (&position, entry) = self.groups.get(&group)?.entries.first_key_value()?;
            Some(Ticket { cost: entry.cost, position, group })
        })
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let (start, key) = self.waiting.pop_first()?;
        let group = self.groups.get_mut(&key)?;
        let (position, Entry { cost, item }) = group.entries.pop_first()?;
        self.len -= 1;

        let charged = cost.min(FLOW_COST_MAX);
        group.clock = advance(group.clock, position.tag - charged, charged, group.entries.len());
        self.clock = advance(self.clock, start, cost, self.waiting.len());

        group.tag += cost;
        if !group.entries.is_empty() {
            self.waiting.insert((group.tag, key));
        }
        assert_eq!(self.len == 0, self.waiting.is_empty(), "a group waits if it has entries");
        Some(item)
    }

    /// Removes an item, unless it was popped.
    pub(super) fn cancel(&mut self, ticket: Ticket) -> Option<T> {
        let group = self.groups.get_mut(&ticket.group)?;
        let entry = group.entries.remove(&ticket.position)?;
        self.len -= 1;

        if group.entries.is_empty() {
            self.waiting.remove(&(group.tag, ticket.group));
        }
        Some(entry.item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;
    type Queue = FairQueue<(Owner, u64)>;

    fn add(queue: &mut Queue, group: u64, flow: u64, cost: u64) -> Ticket {
        let owner = Owner { group, flow };
        queue.push(owner, cost, (owner, cost))
    }

    /// Serves one item, whose flow queues again at once.
    fn cycle(queue: &mut Queue) -> (Owner, u64) {
        let (owner, cost) = queue.pop().unwrap();
        add(queue, owner.group, owner.flow, cost);
        (owner, cost)
    }

    #[test]
    fn groups_get_equal_shares_and_so_do_their_flows() {
        let mut queue = Queue::new();
        add(&mut queue, 1, 0, MS / 10);
        (1..=20).for_each(|flow| _ = add(&mut queue, 2, flow, flow * MS / 4));

        let mut used = [0; 21];
        while used.iter().sum::<u64>() < 8000 * MS {
            let (owner, cost) = cycle(&mut queue);
            used[owner.flow as usize] += cost;
        }
        assert!(used[0].abs_diff(4000 * MS) < 10 * MS, "{used:?}");
        assert!(used[1..].iter().all(|one| one.abs_diff(200 * MS) < 10 * MS), "{used:?}");
    }

    #[test]
    fn a_light_flow_is_always_next_among_heavy_ones() {
        for heavy_cost in [MS / 4, 2 * MS, 50 * MS] {
            let mut queue = Queue::new();
            (1..=200).for_each(|flow| _ = add(&mut queue, 0, flow, heavy_cost));

            for round in 0..300 {
                (0..37).for_each(|_| _ = cycle(&mut queue));
                add(&mut queue, 0, 0, MS / 50);
                assert_eq!(queue.pop().unwrap().0.flow, 0, "{heavy_cost} ns, round {round}");
            }
        }
    }

    #[test]
    fn endless_newcomers_starve_nobody_and_leave_nothing_behind() {
        for has_own_groups in [false, true] {
            let mut queue = Queue::new();
            let arrive = |queue: &mut _, n| add(queue, n * u64::from(has_own_groups), n, MS);
            (0..50).for_each(|n| _ = arrive(&mut queue, n));

            let mut served = 0;
            for n in 50..20_050 {
                let is_old = queue.pop().unwrap().0.flow == 0;
                served += u32::from(is_old);
                arrive(&mut queue, if is_old { 0 } else { n });
            }

            assert!(served >= 195, "{served} of an equal share of 400");
            let tags: usize = queue.groups.values().map(|group| group.flow_tags.len()).sum();
            assert!(tags < 500, "{tags}");
        }
    }

    #[test]
    fn a_ticket_cancels_only_its_own_item() {
        let mut queue = Queue::new();
        let first = add(&mut queue, 1, 1, MS);
        let second = add(&mut queue, 2, 2, 2 * MS);

        assert!(queue.cancel(first).is_some());
        assert_eq!(queue.heads().next(), Some(second));
        assert!(queue.pop().is_some());
        add(&mut queue, 2, 2, 2 * MS);
        assert!(queue.cancel(second).is_none());
        assert_eq!(queue.len(), 1);
    }
}
