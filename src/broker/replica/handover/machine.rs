//! The planned change of one partition, on its leader. A state machine.

use std::{fmt, time::Duration};

use crate::{
    base::{Mono, NodeId, Offset},
    controller::{copies_left, required_copies},
    metadata::{
        PartitionRegistration,
        reverts::{complete_originals, is_reverting},
    },
    replica::partition::safe_copy::LogEnd,
};

/// The first candidate has so long to catch up before any other will do.
const PREFERENCE: Duration = Duration::from_millis(300);
/// The bound on finding a successor, and again on holding responses until it has caught up.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);
/// A request without an effect is repeated after this time.
const RESEND: Duration = Duration::from_secs(1);
/// The pause after a failed attempt doubles from the first of these to the second.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// Followers are polled, so that fetches pay nothing for a feature that is rarely active.
const POLL_MIN: Duration = Duration::from_millis(2);
const POLL_MAX: Duration = Duration::from_millis(250);

/// The partition as its leader sees it now.
#[derive(Debug)]
pub(in crate::replica) struct View<'a> {
    pub(in crate::replica) me: NodeId,
    pub(in crate::replica) partition_epoch: i32,
    pub(in crate::replica) log_end: LogEnd,
    /// No `acks=1` record at or above it has been acknowledged.
    pub(in crate::replica) acked_end: Offset,
    pub(in crate::replica) isr: &'a [NodeId],
    pub(in crate::replica) min_isr: usize,
    /// The followers' log ends.
    pub(in crate::replica) ends: &'a [(NodeId, Offset)],
}

impl View<'_> {
    fn has_reached(&self, broker: NodeId, offset: Offset) -> bool {
        broker == self.me || self.ends.iter().any(|(id, end)| *id == broker && *end >= offset)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::replica) enum Effect {
    /// Request a safe copy from the broker; the result goes to [`Handover::synced`].
    Sync {
        broker: NodeId,
        end: LogEnd,
    },
    Propose {
        safe_copies: Vec<NodeId>,
        successor: Option<NodeId>,
    },
    /// No successor has caught up. The leader stays.
    GaveUp(Lagging),
}

/// The candidates of an attempt that timed out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::replica) struct Lagging(pub(super) Vec<NodeId>);

impl fmt::Display for Lagging {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<_> = self.0.iter().map(ToString::to_string).collect();
        let seconds = CATCH_UP_MAX.as_secs();
        write!(f, "broker {} did not catch up within {seconds} s", ids.join(" and "))
    }
}

/// A reassignment that removes replicas.
#[derive(Debug)]
struct Reassignment {
    /// `None` if it is cancelled: then any one of the replicas that stay will do.
    required: Option<Vec<NodeId>>,
    /// The target, in its order.
    staying: Vec<NodeId>,
    /// See [`copies_left`], or [`complete_originals`] if it is cancelled.
    copies_left: Option<usize>,
}

#[derive(Debug)]
enum Phase {
    /// `unsynced` has the replicas that are no safe copies yet, and when each was last queried.
    Copying {
        end: LogEnd,
        unsynced: Vec<(NodeId, Option<Mono>)>,
    },
    /// Responses are not delayed yet, so a candidate that is dead delays nobody.
    Choosing {
        end: Offset,
    },
    Draining {
        successor: NodeId,
    },
    Proposed {
        successor: Option<NodeId>,
        sent: Option<Mono>,
    },
}

impl Phase {
    fn copying(end: LogEnd, required: &[NodeId]) -> Self {
        Self::Copying { end, unsynced: required.iter().map(|id| (*id, None)).collect() }
    }
}

#[derive(Debug)]
struct Attempt {
    partition_epoch: i32,
    required: Vec<NodeId>,
    /// The members of the ISR that a reassignment keeps. A failure can make any of them the leader,
    /// so each must have the log end before another replica goes.
    kept: Vec<NodeId>,
    /// The possible successors, best first. Empty if the leader stays.
    candidates: Vec<NodeId>,
    phase: Phase,
    /// When the phase began.
    since: Mono,
}

/// How an attempt continues.
enum Next {
    Phase(Phase),
    Wait(Mono),
    GiveUp(Lagging),
}

#[derive(Debug, Default)]
pub(in crate::replica) struct Handover {
    reassignment: Option<Reassignment>,
    /// The successor of the next attempt. Whoever wants one retries if that fails.
    wanted: Option<NodeId>,
    /// The successor that a stop has picked.
    insisted: Option<NodeId>,
    attempt: Option<Attempt>,
    failures: u32,
    paused_until: Mono,
}

impl Handover {
    /// Takes the reassignment from new metadata.
    pub(in crate::replica) fn assign(&mut self, p: &PartitionRegistration) {
        self.reassignment = (!p.removing().is_empty()).then(|| Reassignment {
            required: (!is_reverting(p))
                .then(|| required_copies(&p.replicas, p.adding(), p.removing())),
            staying: p.replicas.iter().copied().filter(|n| !p.removing().contains(n)).collect(),
            copies_left: copies_left(p).or_else(|| complete_originals(p)),
        });
    }

    /// Whether the reassignment waits for a replica that it keeps. The controller would reject its
    /// end, after a read-back for each attempt.
    pub(in crate::replica) fn lacks_copies(&self, min_isr: usize) -> bool {
        self.reassignment.as_ref().and_then(|r| r.copies_left).is_some_and(|n| n < min_isr)
    }

    pub(in crate::replica) fn want(&mut self, successor: NodeId) {
        self.wanted = self.insisted.or(Some(successor));
        // Copying has no bound, and must not delay an election or a stop.
        self.attempt.take_if(|attempt| matches!(attempt.phase, Phase::Copying { .. }));
    }

    /// For a stop, which ends before an attempt with a lagging candidate or its pause would.
    pub(in crate::replica) fn insist(&mut self, successor: NodeId) {
        if self.insisted.replace(successor) != Some(successor) {
            (self.failures, self.paused_until) = (0, Mono::default());
            self.attempt.take_if(|attempt| !matches!(attempt.phase, Phase::Proposed { .. }));
        }
        self.want(successor);
    }

    /// The follower that must have a record before it is acknowledged.
    pub(in crate::replica) fn successor(&self) -> Option<NodeId> {
        match self.attempt.as_ref()?.phase {
            Phase::Draining { successor } => Some(successor),
            Phase::Proposed { successor, .. } => successor,
            Phase::Copying { .. } | Phase::Choosing { .. } => None,
        }
    }

    /// Without one it can be dropped, once [`Handover::step`] has returned `None`.
    pub(in crate::replica) const fn has_reassignment(&self) -> bool {
        self.reassignment.is_some()
    }

    /// `broker` has confirmed a safe copy up to `synced`, on a request of `partition_epoch`.
    pub(in crate::replica) fn synced(
        &mut self,
        broker: NodeId,
        partition_epoch: i32,
        synced: LogEnd,
    ) {
        let attempt = self.attempt.as_mut().filter(|a| a.partition_epoch == partition_epoch);
        if let Some(Attempt { phase: Phase::Copying { end, unsynced }, .. }) = attempt
            && *end == synced
        {
            unsynced.retain(|(id, _)| *id != broker);
        }
    }

    /// Returns when to step again; `None` if only new metadata or a wanted leader can matter.
    pub(in crate::replica) fn step(
        &mut self,
        view: &View<'_>,
        now: Mono,
        out: &mut Vec<Effect>,
    ) -> Option<Mono> {
        let ended = self.attempt.take_if(|a| a.partition_epoch != view.partition_epoch);
        if ended.is_some_and(|attempt| matches!(attempt.phase, Phase::Proposed { .. })) {
            // The controller may have rejected it, and would do so again at once.
            self.pause(now);
        }

        if self.attempt.is_none() {
            if now < self.paused_until {
                return Some(self.paused_until);
            }
            self.attempt = self.begin(view, now);
        }

        let Some(attempt) = self.attempt.as_mut() else {
            // A lower minimum comes without a new registration.
            return self.lacks_copies(view.min_isr).then(|| now.after(PAUSE_MAX));
        };
        loop {
            match attempt.next(view, now, out) {
                Next::Phase(phase) => (attempt.phase, attempt.since) = (phase, now),
                Next::Wait(until) => return Some(until),
                Next::GiveUp(lagging) => {
                    out.push(Effect::GaveUp(lagging));
                    self.attempt = None;
                    self.pause(now);
                    return Some(self.paused_until);
                }
            }
        }
    }

    fn pause(&mut self, now: Mono) {
        let pause = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(self.failures));
        self.paused_until = now.after(pause.min(PAUSE_MAX));
        self.failures = self.failures.saturating_add(1);
    }

    fn begin(&mut self, view: &View<'_>, now: Mono) -> Option<Attempt> {
        let attempt = |required: Vec<NodeId>, kept, candidates| {
            let phase = Phase::copying(view.log_end, &required);
            let partition_epoch = view.partition_epoch;
            Attempt { partition_epoch, required, kept, candidates, phase, since: now }
        };
        let in_isr = |n: &NodeId| view.isr.contains(n);
        if let Some(successor) = self.wanted.take().filter(|n| *n != view.me && in_isr(n)) {
            return Some(attempt(Vec::new(), Vec::new(), vec![successor]));
        }

        let Reassignment { required, staying, .. } = self.reassignment.as_ref()?;
        let kept: Vec<_> = staying.iter().copied().filter(in_isr).collect();
        let required = match required {
            Some(required) => required.clone(),
            None if kept.contains(&view.me) => vec![view.me],
            None => vec![*kept.first()?],
        };
        if !required.iter().all(in_isr) || self.lacks_copies(view.min_isr) {
            return None;
        }
        if kept.contains(&view.me) {
            return Some(attempt(required, kept, Vec::new()));
        }

        // The controller rejects a successor that is less fit than another, so each is tried.
        let mut candidates = kept.clone();
        candidates.rotate_left(usize::try_from(self.failures).ok()?.checked_rem(kept.len())?);
        Some(attempt(required, kept, candidates))
    }
}

impl Attempt {
    fn next(&mut self, view: &View<'_>, now: Mono, out: &mut Vec<Effect>) -> Next {
        let waited = now.since(self.since);
        let poll = Next::Wait(now.after((waited / 4).clamp(POLL_MIN, POLL_MAX)));
        match &mut self.phase {
            Phase::Copying { end, unsynced }
                if unsynced.is_empty()
                    && self.kept.iter().all(|n| view.has_reached(*n, end.offset)) =>
            {
                Next::Phase(match self.candidates.is_empty() {
                    true => Phase::Proposed { successor: None, sent: None },
                    false => Phase::Choosing { end: view.log_end.offset },
                })
            }
            // The leader of a mirror topic truncates when its source does, and may have grown again.
            Phase::Copying { end, .. }
                if view.log_end.offset < end.offset
                    || view.log_end.last_epoch != end.last_epoch =>
            {
                Next::Phase(Phase::copying(view.log_end, &self.required))
            }
            Phase::Copying { end, unsynced } => {
                // One that keeps failing is retried ever more rarely.
                let resend = (waited / 4).clamp(RESEND, PAUSE_MAX);
                for (broker, requested) in unsynced {
                    let is_due = requested.is_none_or(|at| now.since(at) >= resend);
                    if is_due && view.has_reached(*broker, end.offset) {
                        out.push(Effect::Sync { broker: *broker, end: *end });
                        *requested = Some(now);
                    }
                }
                poll
            }
            Phase::Choosing { end } => {
                let considered = if waited < PREFERENCE { 1 } else { self.candidates.len() };
                let mut candidates = self.candidates.iter().copied().take(considered);
                match candidates.find(|n| view.has_reached(*n, *end)) {
                    Some(successor) => Next::Phase(Phase::Draining { successor }),
                    None if waited < CATCH_UP_MAX => poll,
                    None => Next::GiveUp(Lagging(self.candidates.clone())),
                }
            }
            Phase::Draining { successor } if view.has_reached(*successor, view.acked_end) => {
                Next::Phase(Phase::Proposed { successor: Some(*successor), sent: None })
            }
            Phase::Draining { .. } if waited < CATCH_UP_MAX => poll,
            Phase::Draining { successor } => Next::GiveUp(Lagging(vec![*successor])),
            Phase::Proposed { successor, sent } => {
                let due = sent.map_or(now, |at| at.after(RESEND));
                if now < due {
                    return Next::Wait(due);
                }
                let safe_copies = self.required.clone();
                out.push(Effect::Propose { safe_copies, successor: *successor });
                *sent = Some(now);
                Next::Wait(now.after(RESEND))
            }
        }
    }
}
