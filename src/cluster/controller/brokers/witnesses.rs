//! Fences a vanished broker before its session ends. Brokers probe each other, and name those that
//! do not respond in their heartbeats. A broker is gone when neither the controller nor any witness
//! that the controller hears has heard from it for a second.
//!
//! That makes an election cost a second of `acks=1` records at most, unless a follower had lost
//! contact earlier. So a broker that a witness already named at its last heartbeat keeps its whole
//! session, as in Kafka: if the fault heals by then, nothing is lost.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    base::{Mono, NodeId, limits::suspicion_slack},
    controller::context::CommandContext,
    metadata::Image,
    pb::controller as pb,
};

/// Four heartbeats of a witness.
pub(super) const SILENCE: Duration = Duration::from_secs(1);

fn silence(image: &Image) -> Duration {
    SILENCE + suspicion_slack(image.topics().partition_count())
}

#[derive(Debug)]
struct LastReport {
    at: Mono,
    /// The brokers, with their epochs, that do not respond to it; `None` if it is no witness, and
    /// so sends heartbeats too seldom for its silence to mean much.
    silent: Option<Vec<(NodeId, i64)>>,
    /// Another broker could not reach it at that time.
    was_named: bool,
}

#[derive(Debug)]
pub(in crate::controller) struct Witnesses {
    active_since: Mono,
    by_broker: BTreeMap<NodeId, LastReport>,
    next_check: Mono,
}

impl Witnesses {
    pub(in crate::controller) const fn new(now: Mono) -> Self {
        Self { active_since: now, by_broker: BTreeMap::new(), next_check: Mono::NEVER }
    }

    pub(in crate::controller) const fn next_deadline(&self) -> Mono {
        self.next_check
    }

    /// The node of the previous controller sent Raft's heartbeats until `at`.
    pub(in crate::controller) fn record_earlier_contact(&mut self, broker: NodeId, at: Mono) {
        self.by_broker.entry(broker).or_insert(LastReport {
            at,
            silent: Some(Vec::new()),
            was_named: false,
        });
    }

    pub(super) fn record_report(
        &mut self,
        broker: NodeId,
        report: Option<&pb::WitnessReport>,
        now: Mono,
    ) {
        let named = |m: &pb::IsrMember| (NodeId(m.broker_id), m.broker_epoch);
        let silent: Option<Vec<_>> = report.map(|r| r.silent.iter().map(named).collect());
        // Not now: the suspect's own heartbeat may be next in the queue.
        if silent.as_ref().is_some_and(|silent| !silent.is_empty()) {
            self.next_check = now;
        }
        let recent = self.by_broker.values().filter(|witness| now < witness.at.after(SILENCE));
        let was_named = recent.flat_map(|h| h.silent.iter().flatten()).any(|(id, _)| *id == broker);
        self.by_broker.insert(broker, LastReport { at: now, silent, was_named });
    }

    /// Whether all witnesses that can be heard name the broker, and they are half of the cluster.
    fn agree(&self, suspect: (NodeId, i64), image: &Image, silence: Duration, now: Mono) -> bool {
        let mut agreeing = 0;
        for other in image.brokers().alive().filter(|b| b.id != suspect.0) {
            match self.by_broker.get(&other.id) {
                None if now < self.active_since.after(silence) => return false,
                Some(LastReport { at, silent: Some(silent), .. }) if now < at.after(silence) => {
                    if !silent.contains(&suspect) {
                        return false;
                    }
                    agreeing += 1;
                }
                _ => {}
            }
        }
        agreeing > 0 && agreeing * 2 >= image.brokers().alive().count()
    }

    /// Whether the witnesses agree on `suspect`, and on at most half of the brokers: otherwise the
    /// fault is in the network between all of them.
    pub(super) fn single_out(&self, suspect: (NodeId, i64), image: &Image, now: Mono) -> bool {
        let (silence, alive) = (silence(image), || image.brokers().alive());
        let is_named = |broker| self.agree(broker, image, silence, now);
        is_named(suspect)
            && alive().filter(|b| is_named((b.id, b.epoch))).count() * 2 <= alive().count()
    }

    /// Whether a witness that can be heard does not name `suspect`.
    pub(super) fn vouch_for(&self, suspect: (NodeId, i64), image: &Image, now: Mono) -> bool {
        let others = image.brokers().alive().filter(|b| b.id != suspect.0);
        others.filter_map(|b| self.by_broker.get(&b.id)).any(|witness| {
            now < witness.at.after(silence(image))
                && witness.silent.as_ref().is_some_and(|silent| !silent.contains(&suspect))
        })
    }

    fn take_vanished(&mut self, image: &Image, now: Mono) -> Vec<(NodeId, i64)> {
        let silence = silence(image);
        let (mut vanished, mut next_check) = (Vec::new(), Mono::NEVER);
        for broker in image.brokers().alive() {
            let witness =
                self.by_broker.get(&broker.id).filter(|h| h.silent.is_some() && !h.was_named);
            let Some(due) = witness.map(|witness| witness.at.after(silence)) else { continue };
            if self.agree((broker.id, broker.epoch), image, silence, now) {
                match due <= now {
                    true => vanished.push((broker.id, broker.epoch)),
                    false => next_check = next_check.min(due),
                }
            }
        }
        self.next_check = next_check;
        vanished
    }
}

impl CommandContext<'_> {
    pub(in crate::controller) fn fence_vanished(&mut self) {
        if self.witnesses.next_check <= self.now.mono {
            for (broker, epoch) in self.witnesses.take_vanished(self.draft.image(), self.now.mono) {
                // The session stays: the broker may only be paused, and keeps its id.
                if let Ok(broker) = self.broker_at(broker, epoch) {
                    self.fence(&broker);
                }
            }
        }
    }
}
