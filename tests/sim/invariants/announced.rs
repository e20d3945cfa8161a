//! `announced`: after a delta, the last leadership change that a broker announces under a partition's
//! name is true. Coordinators go by that name, which a deleted topic and its successor share.

use std::collections::BTreeMap;

use vltava_app::replica::{publish::LeadershipChange, table::ReplicaTable};

use crate::world::World;

impl World {
    pub fn check_announced(&mut self, b: usize, table: &ReplicaTable, all: &[LeadershipChange]) {
        let last: BTreeMap<_, _> = all.iter().map(|c| ((&c.topic, c.partition), c.leads)).collect();
        for ((topic, partition), is_elected) in last {
            let leads = table.by_name(topic, partition).is_some_and(|slot| slot.lock().leads());
            if leads && !is_elected {
                let text = format!("broker {b} leads {topic}-{partition}, but has resigned last");
                self.violate("announced", text);
            }
        }
    }
}
