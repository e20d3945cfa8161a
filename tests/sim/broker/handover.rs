//! What `replica/handover/driver` does in the product, by the world's events.

use std::sync::Arc;

use futures::{FutureExt as _, future::LocalBoxFuture};
use vltava_app::{
    base::Mono,
    controller::{Command, command::SubmitCommand},
    pb::controller as pb,
    replica::{
        handover::{
            drain::{Drain, log_records_at_risk},
            schedule::{Schedule, SyncCall},
        },
        safe_copy_driver,
    },
    wire::safe_copy::SyncResult,
};

use crate::{
    broker::BrokerEvent,
    net::{Message, Place},
    world::{Event, World},
};

/// How far a clean stop is with its drain.
#[derive(Default)]
pub enum Leaving {
    #[default]
    No,
    Draining(Drain),
    Drained {
        is_lossless: bool,
    },
}

#[derive(Default)]
pub struct Handovers {
    schedule: Schedule,
    /// The deadline for which an event is on its way.
    armed: Option<Mono>,
    syncing: Vec<(Place, SyncCall, LocalBoxFuture<'static, SyncResult>)>,
    pub leaving: Leaving,
}

impl World {
    /// Whether a stopping broker may request shutdown from the controller.
    pub fn drain(&mut self, b: usize) -> bool {
        let Some(life) = self.life(b).filter(|life| life.stopping) else { return false };
        let leaving = &mut life.handovers.leaving;
        if matches!(leaving, Leaving::No) {
            *leaving = Leaving::Draining(Drain::begin(&life.table));
        }

        if let Leaving::Draining(drain) = leaving
            && !drain.step(&life.table)
        {
            *leaving = Leaving::Drained { is_lossless: log_records_at_risk(&life.table) == 0 };
        }
        matches!(leaving, Leaving::Drained { .. })
    }

    pub fn serve_sync(&mut self, b: usize, from: Place, call: SyncCall) {
        let Some(life) = self.life(b).filter(|life| life.running) else { return };
        let inspections =
            safe_copy_driver::inspect(&life.table, std::slice::from_ref(&call.replica));
        for inspection in inspections {
            life.handovers.syncing.push((from, call.clone(), inspection.result().boxed_local()));
        }

        let key = (call.replica.topic_id, call.replica.partition);
        self.oracle.planned.read_back.entry(key).or_default().push(call.broker);
    }

    pub fn handover_is_due(&mut self, b: usize) {
        if let Some(life) = self.life(b) {
            life.handovers.armed = None;
        }
    }

    pub fn run_handovers(&mut self, b: usize) {
        let Some(life) = self.life(b) else { return };
        let table = Arc::clone(&life.table);
        let here = Place::Broker(b);
        let mut messages = Vec::new();
        life.handovers.syncing.retain_mut(|(to, call, result)| {
            let Some(result) = result.now_or_never() else { return true };
            messages.extend(result.is_safe.then(|| (*to, Message::Synced { call: call.clone() })));
            false
        });

        let requests = life.handovers.schedule.run(&table);
        let deadline = life.handovers.schedule.next_deadline();
        let arms = deadline < life.handovers.armed.unwrap_or(Mono::NEVER);
        life.handovers.armed = if arms { Some(deadline) } else { life.handovers.armed };
        let (number, seat, broker_epoch) = (life.number, life.seat, life.epoch);

        if arms {
            let us = deadline.since(table.clock.now().mono).as_micros() as u64 + 100;
            self.at(us, Event::Broker { broker: b, life: number, event: BrokerEvent::Handover });
        }
        for call in requests.syncs {
            messages.push((Place::Broker(self.index_of(call.broker)), Message::Sync { call }));
        }
        if !requests.proposals.is_empty() {
            let partitions = requests.proposals;
            let command = pb::HandOver { broker_id: table.node_id.0, broker_epoch, partitions };
            let command = Command::Submit(SubmitCommand::HandOver(command));
            messages.push((Place::Seat(seat), Message::Request { req: self.request(), command }));
        }
        for (to, message) in messages {
            self.send(here, to, message);
        }
    }
}
