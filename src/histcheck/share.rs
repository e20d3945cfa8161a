//! Share groups (KIP-932): what the members were handed out and said, and what is certainly wrong with
//! it. A lock may end at any time that a fault or its own time allows, so a record that two members
//! had is wrong only where a response proves that the first had it still.
//!
//! A member certainly still has a record if its later acknowledgement succeeds and nobody completed
//! the record before (Kafka reports success below the group's start offset), or if its lock has not
//! expired and there was no fault or `left`. Delivery counts increase with each delivery, and
//! exceed neither the limit nor the number of deliveries. In a drained group, every record is
//! completed or has reached the limit.

use std::collections::BTreeMap;

use super::{
    Checker, HistoryError, Point, Window,
    checker::{in_order, not_negative},
    event::{AckKind, Acked, Acquired, Drained, Left, LostResponse, Share},
};

/// Kafka's `group.share.delivery.count.limit`.
const LIMIT: u32 = 5;

/// Records that a member was handed out.
#[derive(Debug, Clone, Copy)]
struct Delivery {
    first: i64,
    last: i64,
    t: (u64, u64),
    lock_us: Option<u64>,
    member: u32,
    count: u32,
}

/// What a member said of records, unless it was certainly refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Acknowledgement {
    first: i64,
    last: i64,
    t: (u64, u64),
    member: u32,
    kind: AckKind,
    /// The broker accepted it.
    counts: bool,
}

impl Acknowledgement {
    /// Nobody is handed the record out again.
    fn is_final(self) -> bool {
        matches!(self.kind, AckKind::Gap | AckKind::Accept | AckKind::Reject)
    }
}

/// A member, and from when to when it may have been handed out records.
type Unknown = (u32, (u64, u64));

/// How many of these there may have been between these times.
fn between(lost_responses: &[Unknown], from: u64, to: u64) -> u32 {
    let count = lost_responses.iter().filter(|(_, t)| t.0 <= to && t.1 >= from).count();
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// What a group did with one partition.
#[derive(Debug, Default)]
struct History {
    deliveries: Vec<Delivery>,
    acks: Vec<Acknowledgement>,
    /// Members whose response was lost, and from when to when they may have been handed out
    /// records.
    lost_responses: Vec<Unknown>,
    drained: Vec<(i64, i64)>,
}

/// All share groups.
#[derive(Debug, Default)]
pub(super) struct Shares {
    limits: BTreeMap<u32, u32>,
    /// By group and partition.
    parts: BTreeMap<(u32, u32), History>,
    /// By group and member: when it may have lost all it had.
    left: BTreeMap<(u32, u32), Vec<u64>>,
}

fn range(field: &'static str, first: i64, last: i64) -> Result<(i64, i64), HistoryError> {
    let (first, last) = (not_negative(field, first)?, not_negative(field, last)?);
    if first <= last {
        return Ok((first, last));
    }
    let rule = "the last must not precede the first";
    Err(HistoryError::Field { field, value: format!("{first} to {last}"), rule })
}

impl Checker {
    fn share_history(
        &mut self,
        group: &str,
        tp: &super::event::Tp<'_>,
    ) -> Result<&mut History, HistoryError> {
        let key = (self.names.id(group)?, self.tp(tp)?);
        Ok(self.shares.parts.entry(key).or_default())
    }

    pub(super) fn share(&mut self, share: &Share<'_>) -> Result<(), HistoryError> {
        let group = self.names.id(&share.group)?;
        self.shares.limits.insert(group, share.limit);
        Ok(())
    }

    pub(super) fn acquired(&mut self, seen: &Acquired<'_>) -> Result<(), HistoryError> {
        let (first, last) = range("acquired", seen.first, seen.last)?;
        let t = in_order("acquired.t", seen.t)?;
        let member = self.names.id(&seen.m)?;
        let tp = self.tp(&seen.tp)?;
        self.read(tp, &seen.r)?;
        let lock_us = seen.lock_ms.map(|ms| ms.saturating_mul(1000));
        let deliveries = Delivery { first, last, t, lock_us, member, count: seen.n };
        self.share_history(&seen.group, &seen.tp)?.deliveries.push(deliveries);
        Ok(())
    }

    pub(super) fn lost_response(&mut self, seen: &LostResponse<'_>) -> Result<(), HistoryError> {
        let member = self.names.id(&seen.m)?;
        let t = in_order("unheard.t", seen.t)?;
        self.share_history(&seen.group, &seen.tp)?.lost_responses.push((member, t));
        Ok(())
    }

    pub(super) fn acked(&mut self, seen: &Acked<'_>) -> Result<(), HistoryError> {
        let (first, last) = range("acked", seen.first, seen.last)?;
        let t = in_order("acked.t", seen.t)?;
        let member = self.names.id(&seen.m)?;
        let history = self.share_history(&seen.group, &seen.tp)?;
        if seen.fail.is_none() {
            let counts = seen.info.is_none();
            history.acks.push(Acknowledgement { first, last, t, member, kind: seen.kind, counts });
        }
        Ok(())
    }

    pub(super) fn left(&mut self, seen: &Left<'_>) -> Result<(), HistoryError> {
        let key = (self.names.id(&seen.group)?, self.names.id(&seen.m)?);
        self.shares.left.entry(key).or_default().push(seen.t);
        Ok(())
    }

    pub(super) fn drained(&mut self, seen: &Drained<'_>) -> Result<(), HistoryError> {
        let from = not_negative("drained.from", seen.from)?;
        let to = not_negative("drained.to", seen.to)?;
        self.share_history(&seen.group, &seen.tp)?.drained.push((from, to));
        Ok(())
    }

    /// Judges all share groups.
    pub(super) fn settle_shares(&mut self) {
        let parts = std::mem::take(&mut self.shares.parts);
        for ((group, tp), history) in parts {
            let looked = history.deliveries.len() + history.acks.len();
            if looked > 0 {
                self.verdict.count_checked(Point::Share, looked as u64);
            }
            for wrong in sweep(&history, &Judge::of(self, (group, tp), &history)) {
                self.report_share(group, tp, wrong);
            }
            for wrong in self.unfinished(group, tp, &history) {
                self.report_share(group, tp, wrong);
            }
        }
    }

    fn report_share(&mut self, group: u32, tp: u32, wrong: Wrong) {
        let part = &self.partitions[tp as usize];
        let name = self.names.name(group);
        let window = Window {
            times: wrong.times,
            group: Some(name.to_owned()),
            ..part.window(Some((wrong.at, wrong.at)))
        };
        let (topic, index, at, why) = (&part.topic, part.index, wrong.at, &wrong.why);
        self.verdict
            .violation(Point::Share, window, || format!("{topic}-{index}@{at} of {name}: {why}"));
    }

    /// Records that nobody finished, although nothing was handed out any more.
    fn unfinished(&self, group: u32, tp: u32, history: &History) -> Vec<Wrong> {
        let part = &self.partitions[tp as usize];
        let limit = self.shares.limits.get(&group).copied().unwrap_or(LIMIT);
        let lost = between(&history.lost_responses, 0, u64::MAX);
        let finals = history.acks.iter().filter(|s| s.is_final());
        let mut ends: Vec<(i64, i64)> = finals.map(|s| (s.first, s.last)).collect();
        let used_up = history
            .deliveries
            .iter()
            .filter(|g| used_up(g, &history.lost_responses, u64::MAX, limit));
        ends.extend(used_up.map(|g| (g.first, g.last)));
        ends.sort_unstable();
        let mut out = Vec::new();
        for (from, to) in &history.drained {
            let (mut at, mut done_to) = (0, -1);
            for (offset, _) in part.values.range(*from, *to) {
                while let Some((_, last)) = ends.get(at).filter(|(first, _)| *first <= offset) {
                    done_to = done_to.max(*last);
                    at += 1;
                }
                if done_to < offset && !self.may_be_gone(tp, offset, None, u64::MAX) {
                    let given =
                        history.deliveries.iter().any(|g| (g.first..=g.last).contains(&offset));
                    if !given && lost >= limit {
                        continue;
                    }
                    let what = if given {
                        "was handed out, and not done with"
                    } else {
                        "was handed out to nobody"
                    };
                    let why = format!("{what}, and the group reads nothing more");
                    out.push(Wrong { at: offset, times: None, why });
                }
            }
        }
        out
    }
}

/// Whether records may have been handed out as often as they may by `t`: each delivery that was not
/// heard of and that may have come after this one counts.
fn used_up(deliveries: &Delivery, lost_responses: &[Unknown], t: u64, limit: u32) -> bool {
    deliveries.t.0 <= t
        && deliveries.count.saturating_add(between(lost_responses, deliveries.t.0, t)) >= limit
}

/// Something that is wrong with a record.
struct Wrong {
    at: i64,
    times: Option<(u64, u64)>,
    why: String,
}

/// What one record of one group is judged by.
struct Judge<'a> {
    checker: &'a Checker,
    group: u32,
    tp: u32,
    limit: u32,
    lost_responses: &'a [Unknown],
}

/// Runs of offsets of which the same is known, one after the other, and what is wrong with each.
fn sweep(history: &History, judge: &Judge<'_>) -> Vec<Wrong> {
    let mut edges: Vec<i64> =
        Vec::with_capacity(2 * (history.deliveries.len() + history.acks.len()));
    edges.extend(history.deliveries.iter().flat_map(|g| [g.first, g.last + 1]));
    edges.extend(history.acks.iter().flat_map(|s| [s.first, s.last + 1]));
    edges.sort_unstable();
    edges.dedup();
    let (mut deliveries, mut acks) = (history.deliveries.clone(), history.acks.clone());
    deliveries.sort_by_key(|g| g.first);
    acks.sort_by_key(|s| s.first);
    let (mut next_delivery, mut next_ack) = (0, 0);
    let (mut here, mut spoken): (Vec<Delivery>, Vec<Acknowledgement>) = (Vec::new(), Vec::new());
    let mut out = Vec::new();
    for at in edges {
        here.retain(|g| g.last >= at);
        spoken.retain(|s| s.last >= at);
        while let Some(g) = deliveries.get(next_delivery).filter(|g| g.first <= at) {
            here.push(*g);
            next_delivery += 1;
        }
        while let Some(s) = acks.get(next_ack).filter(|s| s.first <= at) {
            spoken.push(*s);
            next_ack += 1;
        }
        here.sort_by_key(|g| g.t);
        out.extend(judge.record(at, &here, &spoken).map(|(times, why)| Wrong { at, times, why }));
    }
    out
}

/// When and why a record is wrong.
type Violation = (Option<(u64, u64)>, String);

impl<'a> Judge<'a> {
    fn of(checker: &'a Checker, (group, tp): (u32, u32), history: &'a History) -> Self {
        let limit = checker.shares.limits.get(&group).copied().unwrap_or(LIMIT);
        Self { checker, group, tp, limit, lost_responses: &history.lost_responses }
    }

    fn name(&self, member: u32) -> &str {
        self.checker.names.name(member)
    }

    /// The first thing that is wrong with one record. `got`: by time.
    fn record(
        &self,
        at: i64,
        deliveries: &[Delivery],
        acks: &[Acknowledgement],
    ) -> Option<Violation> {
        // A leader that is deposed may lengthen locks, which nobody writes down, and does not count.
        let counted = acks.iter().filter(|s| s.counts && s.kind != AckKind::Renew);
        let from_acks = counted.clone().find_map(|s| self.again(s, deliveries));
        let from_acks = from_acks.or_else(|| {
            let mut proofs =
                counted.clone().filter(|s| !self.may_be_finished(at, s, deliveries, acks));
            proofs.find_map(|s| self.held(s, deliveries))
        });
        from_acks
            .or_else(|| self.locked(deliveries, acks))
            .or_else(|| deliveries.iter().find_map(|g| self.count(g, deliveries)))
    }

    /// It was handed out again after somebody was done with it.
    fn again(&self, ack: &Acknowledgement, deliveries: &[Delivery]) -> Option<Violation> {
        let again = |g: &&Delivery| g.t.0 > ack.t.1 && !self.may_be_stale(g);
        let later = deliveries.iter().find(again).filter(|_| ack.is_final())?;
        let (who, by) = (self.name(later.member), self.name(ack.member));
        let why = format!(
            "was handed out to {who} at {:?}, after {by} was done with it at {:?} ({:?})",
            later.t, ack.t, ack.kind
        );
        Some((Some((ack.t.0, later.t.1)), why))
    }

    /// Whether the record may lie below the group's start offset, as something else finished it: what
    /// is said of such records gets a successful response.
    fn may_be_finished(
        &self,
        at: i64,
        this: &Acknowledgement,
        deliveries: &[Delivery],
        acks: &[Acknowledgement],
    ) -> bool {
        let by_another = acks.iter().any(|s| s != this && s.is_final() && s.t.0 <= this.t.1);
        let used_up = |g: &Delivery| used_up(g, self.lost_responses, this.t.1, self.limit);
        let lost_responses =
            deliveries.is_empty() && between(self.lost_responses, 0, this.t.1) >= self.limit;
        let gone = self.checker.may_be_gone(self.tp, at, None, this.t.1);
        by_another || lost_responses || deliveries.iter().any(used_up) || gone
    }

    /// What a member said counts, so it had the record from when it was given it until then: nobody
    /// else was given it in between.
    fn held(&self, acks: &Acknowledgement, deliveries: &[Delivery]) -> Option<Violation> {
        let own = deliveries.iter().filter(|g| g.member == acks.member);
        // It may have been given it again meanwhile.
        let since = own.clone().filter(|g| g.t.1 < acks.t.0).map(|g| g.t.0).max().unwrap_or(0);
        let mut lost_responses = self.lost_responses.iter().filter(|(m, _)| *m == acks.member);
        let lost_responses = lost_responses.any(|(_, t)| t.0 <= acks.t.1 && t.1 >= since);
        if lost_responses || own.clone().any(|g| g.t.0 <= acks.t.1 && g.t.1 >= acks.t.0) {
            return None;
        }
        let by = self.name(acks.member);
        let Some(given) = own.filter(|g| g.t.1 < acks.t.0).max_by_key(|g| g.t.1) else {
            let why = format!("was never given to {by}, and what it said at {:?} counts", acks.t);
            return Some((Some(acks.t), why));
        };
        let until = if acks.is_final() { acks.t.1 } else { acks.t.0 };
        let other = deliveries.iter().find(|g| {
            let within = if acks.is_final() { g.t.0 <= until } else { g.t.1 < until };
            g.member != acks.member && g.t.0 > given.t.1 && within && !self.may_be_stale(g)
        })?;
        let why = format!(
            "was handed out to {} at {:?}, while {by} had it from {:?} to {:?} ({:?})",
            self.name(other.member),
            other.t,
            given.t,
            acks.t,
            acks.kind
        );
        Some((Some((given.t.0, acks.t.1.max(other.t.1))), why))
    }

    /// It was handed out although a lock on it had not ended, nobody had spoken of it, and nothing
    /// happened to the leader or to the member.
    fn locked(&self, deliveries: &[Delivery], acks: &[Acknowledgement]) -> Option<Violation> {
        for pair in deliveries.windows(2) {
            let [before, after] = pair else { continue };
            let same = before.member == after.member && before.t == after.t;
            if same {
                let why = format!("is twice in one answer at {:?}", after.t);
                return Some((Some(after.t), why));
            }
            let ends = before.lock_us.map_or(0, |us| before.t.0.saturating_add(us));
            let spoke = acks.iter().any(|s| {
                let between = s.t.0 <= after.t.1 && s.t.1 >= before.t.0;
                s.member == before.member && s.kind != AckKind::Renew && between
            });
            if after.t.0 <= before.t.1 || after.t.1 >= ends || spoke || !self.calm(before, after) {
                continue;
            }
            let why = format!(
                "was handed out to {} at {:?}, while {} had it since {:?} and its lock went on",
                self.name(after.member),
                after.t,
                self.name(before.member),
                before.t
            );
            return Some((Some((before.t.0, after.t.1)), why));
        }
        None
    }

    /// Whether it may come from a leader that does not know that it is deposed.
    fn may_be_stale(&self, deliveries: &Delivery) -> bool {
        let grace = self.checker.run.live_ms.saturating_mul(1000);
        self.checker.cluster.may_be_stale(deliveries.t, grace)
    }

    /// Whether nothing happened between two deliveries that could have taken the record from the
    /// first member but the lock's end and what it said.
    fn calm(&self, before: &Delivery, after: &Delivery) -> bool {
        let left = self.checker.shares.left.get(&(self.group, before.member));
        let stayed = left.is_none_or(|l| !l.iter().any(|t| (before.t.0..=after.t.1).contains(t)));
        stayed && self.checker.cluster.is_calm((before.t.0, after.t.1))
    }

    /// Its delivery count is above the limit, or does not follow from the deliveries.
    fn count(&self, this: &Delivery, deliveries: &[Delivery]) -> Option<Violation> {
        let who = self.name(this.member);
        let message =
            format!("was handed out to {who} at {:?} for the {}. time", this.t, this.count);
        if this.count > self.limit {
            return Some((Some(this.t), format!("{message}, and {} is the limit", self.limit)));
        }
        let known = deliveries.iter().filter(|g| g.t.0 <= this.t.1).count();
        let lost_responses = between(self.lost_responses, 0, this.t.1);
        if this.count == 0 || this.count as usize > known + lost_responses as usize {
            let why =
                format!("{message}: it was so {known} times, and unheard {lost_responses} at most");
            return Some((Some(this.t), why));
        }
        let before = deliveries.iter().filter(|g| g.t.1 < this.t.0).max_by_key(|g| g.t.1)?;
        (this.count <= before.count && self.calm(before, this)).then(|| {
            let why = format!("{message}, after it was {} at {:?}", before.count, before.t);
            (Some((before.t.0, this.t.1)), why)
        })
    }
}
