//! Held-back appends, on terms by which the few records of a seed fill and turn the ring.

use std::time::Duration;

use vltava_app::{log::dir::held, testing::mapping};

use crate::{
    broker::BrokerEvent,
    plan::{MS, holds_appends},
    world::{Event, World},
};

impl World {
    pub fn begin_holding(&mut self, b: usize) {
        if !holds_appends(self.plan.seed) {
            return;
        }
        let terms = held::Terms {
            busy_rate: 0,
            busy_for: Duration::ZERO,
            busy_appends: 1,
            lanes: if self.plan.seed % 4 == 3 { 3 } else { 1 },
            half_bytes: 4096,
            write_bytes: 1000,
            ..held::Terms::new(mapping::map, self.rng.u64())
        };
        let Some(life) = self.life(b) else { return };
        held::enable(&life.table.dirs()[0].log_dir, terms);
        self.turn(b);
    }

    pub fn turn(&mut self, b: usize) {
        let Some(life) = self.life(b) else { return };
        // A directory that fails ends its broker after this event.
        _ = held::turn(&life.table.dirs()[0].log_dir, Duration::ZERO);

        let life = life.number;
        let period = self.between(20 * MS, 400 * MS);
        self.at(period, Event::Broker { broker: b, life, event: BrokerEvent::Turn });
    }
}
