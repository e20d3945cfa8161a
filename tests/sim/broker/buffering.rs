//! Buffered appends, with options by which a seed's few records fill and wrap the ring.

use std::time::Duration;

use vltava_app::{log::dir::buffered, testing::mapping};

use crate::{
    broker::BrokerEvent,
    plan::{MS, buffers_appends},
    world::{Event, World},
};

impl World {
    pub fn begin_buffering(&mut self, b: usize) {
        if !buffers_appends(self.plan.seed) {
            return;
        }
        let opts = buffered::BufferConfig {
            busy_rate: 0,
            busy_for: Duration::ZERO,
            busy_appends: 1,
            lanes: if self.plan.seed % 4 == 3 { 3 } else { 1 },
            half_bytes: 4096,
            write_bytes: 1000,
            ..buffered::BufferConfig::new(mapping::map, self.rng.u64())
        };
        let Some(life) = self.life(b) else { return };
        buffered::enable(&life.table.dirs()[0].log_dir, opts);
        self.flush_buffers(b);
    }

    pub fn flush_buffers(&mut self, b: usize) {
        let Some(life) = self.life(b) else { return };
        // A directory that fails ends its broker after this event.
        _ = buffered::run_cycle(&life.table.dirs()[0].log_dir, Duration::ZERO);

        let life = life.number;
        let period = self.between(20 * MS, 400 * MS);
        self.at(period, Event::Broker { broker: b, life, event: BrokerEvent::FlushCycle });
    }
}
