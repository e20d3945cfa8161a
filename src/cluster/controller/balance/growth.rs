//! Adds replicas to the topics that got fewer than three by default, as brokers join. It runs in
//! every mode of the balancer, with its throttle and its account of the disks.

use std::collections::{BTreeSet, VecDeque};

use super::{factor::resizing, model::State, placement::Placement};
use crate::{
    base::{Mono, NodeId, Uuid, limits::suspicion_slack},
    controller::context::CommandContext,
    metadata::{
        Delta, Image, ResourceType, Topic,
        defaults::{GROWS, REPLICAS},
    },
};

/// The pause between passes while replicas are being added,
const BUSY_MS: i64 = 250;
/// and while none can be, as when a broker is down.
const BLOCKED_MS: i64 = 10_000;
/// Partitions that cannot grow and are named.
const NAMED_MAX: usize = 10;

/// What only the active controller knows of it.
#[derive(Debug)]
pub(super) struct Growth {
    /// Never, while no topic has fewer replicas than it could.
    pub(super) next_pass: Mono,
    /// Why partitions could not grow in the last pass.
    pub(super) blockers: Vec<String>,
}

fn growing(image: &Image) -> impl Iterator<Item = &Topic> {
    let marked = image.configs().of_kind(ResourceType::Topic).filter(|c| c.1.contains_key(GROWS));
    marked.filter_map(|(name, _)| image.topics().by_name(name))
}

impl Growth {
    pub(super) fn new(image: &Image, now: Mono) -> Self {
        let next_pass = if growing(image).next().is_some() { now } else { Mono::NEVER };
        Self { next_pass, blockers: Vec::new() }
    }

    pub(super) fn committed(&mut self, delta: &Delta) {
        let image = delta.image();
        // An undelete or a restore brings back a topic from a smaller cluster.
        let is_small = |topic: &Topic| {
            image.configs().topic(&topic.name).contains_key(GROWS)
                && topic.replication_factor() < image.default_factor()
        };
        let has_more_room = || {
            let has_joined = delta.changed_brokers().next().is_some();
            let has_risen = || image.default_factor() > delta.base().default_factor();
            (has_joined || (delta.management_changed() && has_risen()))
                && growing(image).next().is_some()
        };
        if delta.created_topics().any(is_small) || has_more_room() {
            self.next_pass = Mono(0);
        }
    }
}

impl CommandContext<'_> {
    pub(super) fn grow_if_due(&mut self) {
        let now = self.now.mono;
        if now < self.balancer.growth.next_pass {
            return;
        }

        self.balancer.growth = Growth { next_pass: Mono::NEVER, blockers: Vec::new() };
        let (image, mut small) = (self.image().clone(), BTreeSet::new());
        let factor = image.default_factor();
        for topic in growing(&image) {
            let current = topic.replication_factor();
            if current >= REPLICAS {
                self.stop_growth(&topic.name);
            } else if current < factor
                && self.check_factor_policy(&topic.name, current, factor).is_ok()
            {
                small.insert(topic.id);
            }
        }
        if small.is_empty() {
            return;
        }

        let states = self.broker_states();
        let is_busy = self.require_reports(&states).is_err() || self.grow_topics(&small, &states);
        let pause = now.after_ms(if is_busy { BUSY_MS } else { BLOCKED_MS });
        self.balancer.growth.next_pass =
            pause.after(suspicion_slack(image.topics().partition_count()));
    }

    /// Starts the moves that the budget allows. Returns whether any runs or waits for its turn.
    fn grow_topics(&mut self, topics: &BTreeSet<Uuid>, states: &[(NodeId, State)]) -> bool {
        if let Some(why) = self.management_unsupported() {
            self.balancer.growth.blockers.push(why);
            return false;
        }

        let (mut cluster, factor) =
            (Placement::new(self.model(states)), self.image().default_factor());
        let (mut steps, mut blockers) = (VecDeque::new(), Vec::new());
        for at in 0..cluster.model.partitions.len() {
            let partition = cluster.partition(at);
            let (key, current) = (partition.key, partition.places.len());
            let is_due = topics.contains(&key.0) && self.check_loaded(key.0).is_ok();
            let Some(p) = self.image().topics().partition(key.0, key.1).filter(|_| is_due) else {
                continue;
            };

            // A broker that is down gets its replica when it is back.
            let takes = |up: usize| cluster.model.brokers[up].dirs.iter().any(|d| !d.is_cordoned);
            let free =
                cluster.up.iter().filter(|up| partition.place_on(**up).is_none() && takes(**up));
            let reachable = factor.min(current + free.count());

            // One more replica is better than none, if a further broker lacks the space.
            let mut failure = None;
            for wanted in (current + 1..=reachable).rev() {
                match resizing(&mut cluster, at, p, wanted) {
                    Ok(step) => {
                        steps.extend(step);
                        break;
                    }
                    Err(why) => failure = Some(why),
                }
            }
            if let Some(why) = failure.filter(|_| blockers.len() < NAMED_MAX) {
                let name = self.partition_name(key);
                blockers
                    .push(format!("{name} has {current} replica(s), and cannot get more: {why}"));
            }
        }

        self.balancer.growth.blockers = blockers;
        let is_busy = !steps.is_empty()
            || self.image().management().moves().keys().any(|key| topics.contains(&key.0));
        self.start_beside_plan(steps, states);
        is_busy
    }
}
