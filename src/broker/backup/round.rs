//! The writer's side of one round, as a state machine. Each step ends on all brokers before the next
//! begins on any:
//!
//! 1. **Prepare**: note the log starts. They precede the offsets, as Streams deletes what it has
//!    committed.
//! 2. **Pause**: delay new commit decisions, and finish the markers of earlier ones.
//! 3. **Read offsets.** They precede the ends, so an application may repeat input, but skips none.
//! 4. **Read ends**: the high watermarks. The last stable offset would hide committed records behind
//!    an open transaction. Records with `acks=1` above them count too, once they are replicated.
//! 5. **Release** the commits, and report who led what throughout.
//! 6. **Confirm** with the controller that those were the leaders.
//!
//! If the cut has a doubt that may pass, these steps are tried again. Then the leaders **upload**. A
//! broker that fails or is late leaves its partitions behind, and does not block the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::cut::{Cut, Reports};
use crate::{
    base::{Mono, Mutant, NodeId, mutant},
    metadata::Image,
    pb::backup::{
        Empty, Prepare, Upload, Uploaded, prepared::Outcome, request::Step, response::Kind,
    },
};

/// Commits are delayed no longer than this, whatever becomes of the writer.
const PAUSE_MS_MAX: i64 = 500;
const ATTEMPTS_MAX: u32 = 3;
/// Before the second attempt; a new leader needs about that to learn its high watermark.
const RETRY_MS: i64 = 100;
/// After the window, for the pieces in flight: four of 16 MiB take a minute at 10 Mbit/s.
const GRACE_MS: i64 = 120_000;
/// A broker is given up after so many failed polls in a row.
const POLL_FAILURES_MAX: u32 = 3;

/// Why a round writes no point.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum RoundError {
    #[error("broker {0} takes part in another broker's round")]
    Busy(NodeId),
    #[error(
        "the newest point cannot be read here, and broker {0} has another \
         vltava.remote.storage.encryption.key: give all brokers the same"
    )]
    OtherKey(NodeId),
    #[error("no broker can take part: {0}")]
    Alone(String),
}

#[derive(Debug)]
pub(super) enum Input {
    /// Exactly one follows each [`Effect::Call`].
    Reply(NodeId, Result<Kind, String>),
    /// Follows [`Effect::Confirm`].
    Confirmed(Arc<Image>, Result<(), String>),
}

#[derive(Debug)]
pub(super) enum Effect {
    Call(NodeId, Step),
    /// Catch up with the controller.
    Confirm,
    /// The last effect.
    End(Result<Box<Collected>, RoundError>),
}

/// What a point is made of.
#[derive(Debug)]
pub(super) struct Collected {
    pub(super) cut: Cut,
    pub(super) uploads: BTreeMap<NodeId, Result<Uploaded, String>>,
}

#[derive(Debug)]
enum Phase {
    Preparing,
    Pausing,
    ReadingOffsets,
    ReadingEnds,
    Releasing,
    Confirming,
    Resting { until: Mono },
    Uploading { collected: Box<Collected>, until: Mono, failures: BTreeMap<NodeId, u32> },
    Ended,
}

/// What a round is started with.
#[derive(Debug)]
pub(super) struct RoundOptions {
    pub(super) brokers: Vec<NodeId>,
    /// The metadata that `prepare` makes every broker reach.
    pub(super) image: Arc<Image>,
    pub(super) prepare: Prepare,
    pub(super) upload: Upload,
}

#[derive(Debug)]
pub(super) struct Round {
    opts: RoundOptions,
    phase: Phase,
    attempt: u32,
    /// The brokers whose reply to this phase's step is outstanding.
    waiting: BTreeSet<NodeId>,
    /// Of this attempt.
    reports: Reports,
    rejection: Option<RoundError>,
}

impl Round {
    pub(super) fn start(opts: RoundOptions, out: &mut Vec<Effect>) -> Self {
        let mut round = Self {
            opts,
            phase: Phase::Preparing,
            attempt: 0,
            waiting: BTreeSet::new(),
            reports: Reports::default(),
            rejection: None,
        };
        round.prepare(out);
        round
    }

    pub(super) fn step(&mut self, input: Input, now: Mono, out: &mut Vec<Effect>) {
        match input {
            Input::Reply(broker, _) if !self.waiting.contains(&broker) => {}
            Input::Reply(broker, reply) if matches!(self.phase, Phase::Uploading { .. }) => {
                self.take_upload(broker, reply, now, out);
            }
            Input::Reply(broker, reply) => {
                self.waiting.remove(&broker);
                self.take_report(broker, reply);
                if self.waiting.is_empty() {
                    self.advance(out);
                }
            }
            Input::Confirmed(image, confirmed) if matches!(self.phase, Phase::Confirming) => {
                self.judge(image, confirmed, now, out);
            }
            Input::Confirmed(..) => {}
        }
    }

    pub(super) const fn next_deadline(&self) -> Mono {
        match self.phase {
            Phase::Resting { until } => until,
            _ => Mono::NEVER,
        }
    }

    pub(super) fn on_deadline(&mut self, now: Mono, out: &mut Vec<Effect>) {
        if self.next_deadline() <= now {
            self.prepare(out);
        }
    }

    fn prepare(&mut self, out: &mut Vec<Effect>) {
        self.attempt += 1;
        // Who has failed to prepare would most likely take as long to fail again.
        let unprepared = std::mem::take(&mut self.reports.unprepared);
        self.reports = Reports { unprepared, ..Reports::default() };

        let is_requested = |id: &NodeId| !self.reports.unprepared.contains_key(id);
        let brokers = self.opts.brokers.iter().copied().filter(is_requested).collect();
        self.call_all(brokers, Phase::Preparing, &Step::Prepare(self.opts.prepare.clone()), out);
    }

    fn call_all(&mut self, to: BTreeSet<NodeId>, phase: Phase, step: &Step, out: &mut Vec<Effect>) {
        assert!(self.waiting.is_empty(), "a step begins before the last one has ended");
        if to.is_empty() {
            let mut failures = self.reports.unprepared.values().chain(self.reports.lost.values());
            let why = failures.next().cloned().unwrap_or_else(|| "none is alive".to_owned());
            return self.end(Err(RoundError::Alone(why)), out);
        }
        out.extend(to.iter().map(|broker| Effect::Call(*broker, step.clone())));
        self.waiting = to;
        self.phase = phase;
    }

    fn end(&mut self, result: Result<Box<Collected>, RoundError>, out: &mut Vec<Effect>) {
        self.phase = Phase::Ended;
        out.push(Effect::End(result));
    }

    fn take_report(&mut self, broker: NodeId, reply: Result<Kind, String>) {
        let reports = &mut self.reports;
        match (&self.phase, reply) {
            (Phase::Preparing, Ok(Kind::Prepared(prepared))) => match prepared.outcome() {
                Outcome::Ready => _ = reports.prepared.insert(broker, prepared),
                Outcome::Busy => self.rejection = Some(RoundError::Busy(broker)),
                // This broker may be the one with the wrong key, and would restart every chain.
                Outcome::OtherKey if self.opts.prepare.parent.is_none() => {
                    self.rejection = Some(RoundError::OtherKey(broker));
                }
                Outcome::OtherKey => {
                    let why = "it has another vltava.remote.storage.encryption.key";
                    reports.unprepared.insert(broker, why.to_owned());
                }
            },
            (Phase::Preparing, reply) => _ = reports.unprepared.insert(broker, failure(reply)),
            (Phase::Releasing, Ok(Kind::Released(released))) => {
                reports.released.insert(broker, released);
            }
            (Phase::Pausing | Phase::ReadingOffsets | Phase::ReadingEnds, Ok(Kind::Done(_))) => {}
            (_, reply) => _ = reports.lost.insert(broker, failure(reply)),
        }
    }

    /// All brokers have replied to the step of this phase.
    fn advance(&mut self, out: &mut Vec<Effect>) {
        if let Some(rejection) = self.rejection.take() {
            return self.end(Err(rejection), out);
        }
        let Reports { prepared, lost, .. } = &self.reports;
        let members = prepared.keys().copied().filter(|id| !lost.contains_key(id)).collect();

        let mut reads = [Step::ReadOffsets(Empty {}), Step::ReadEnds(Empty {})];
        if mutant(Mutant::CutReadsEndsFirst) {
            reads.reverse();
        }
        let (phase, step) = match self.phase {
            Phase::Preparing if prepared.values().any(|p| p.has_stuck_commit) => {
                (Phase::Pausing, &Step::Pause(0))
            }
            Phase::Preparing => (Phase::Pausing, &Step::Pause(PAUSE_MS_MAX)),
            Phase::Pausing => (Phase::ReadingOffsets, &reads[0]),
            Phase::ReadingOffsets => (Phase::ReadingEnds, &reads[1]),
            Phase::ReadingEnds => (Phase::Releasing, &Step::Release(Empty {})),
            Phase::Releasing => {
                self.phase = Phase::Confirming;
                return out.push(Effect::Confirm);
            }
            Phase::Confirming | Phase::Resting { .. } | Phase::Uploading { .. } | Phase::Ended => {
                return;
            }
        };
        self.call_all(members, phase, step, out);
    }

    fn judge(
        &mut self,
        image: Arc<Image>,
        confirmed: Result<(), String>,
        now: Mono,
        out: &mut Vec<Effect>,
    ) {
        let cut = Cut::judge(&self.opts.image, image, confirmed, &mut self.reports);
        if cut.may_improve() && self.attempt < ATTEMPTS_MAX {
            self.phase = Phase::Resting { until: now.after_ms(RETRY_MS * i64::from(self.attempt)) };
            return;
        }

        let released = std::mem::take(&mut self.reports.released);
        for (broker, report) in &released {
            let upload =
                Upload { skipped: cut.skipped(*broker, report), ..self.opts.upload.clone() };
            out.push(Effect::Call(*broker, Step::Upload(upload)));
        }
        self.waiting = released.into_keys().collect();

        let collected = Box::new(Collected { cut, uploads: BTreeMap::new() });
        if self.waiting.is_empty() {
            let why = self.reports.lost.values().next().cloned().unwrap_or_default();
            return self.end(Err(RoundError::Alone(why)), out);
        }
        let until = now.after_ms(self.opts.upload.window_ms).after_ms(GRACE_MS);
        self.phase = Phase::Uploading { collected, until, failures: BTreeMap::new() };
    }

    fn take_upload(
        &mut self,
        broker: NodeId,
        reply: Result<Kind, String>,
        now: Mono,
        out: &mut Vec<Effect>,
    ) {
        let Phase::Uploading { collected, until, failures } = &mut self.phase else { return };
        let poll = Effect::Call(broker, Step::Collect(*until <= now));
        let failed = failures.entry(broker).or_default();

        let result = match reply {
            Ok(Kind::Uploaded(uploaded)) if uploaded.is_running => {
                *failed = 0;
                return out.push(poll);
            }
            Ok(Kind::Uploaded(uploaded)) => Ok(uploaded),
            _ if *failed + 1 < POLL_FAILURES_MAX => {
                *failed += 1;
                return out.push(poll);
            }
            reply => Err(failure(reply)),
        };
        collected.uploads.insert(broker, result);
        self.waiting.remove(&broker);

        if self.waiting.is_empty()
            && let Phase::Uploading { collected, .. } =
                std::mem::replace(&mut self.phase, Phase::Ended)
        {
            out.push(Effect::End(Ok(collected)));
        }
    }
}

fn failure(reply: Result<Kind, String>) -> String {
    reply.err().unwrap_or_else(|| "its response is for another step".to_owned())
}
