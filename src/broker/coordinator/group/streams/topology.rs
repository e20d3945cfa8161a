//! What an application's topology needs of the cluster's topics: how many partitions its internal
//! topics have, which are missing, and how many tasks there are (`InternalTopicManager`,
//! `RepartitionTopics`, `CopartitionedTopicsEnforcer`, `ChangelogTopics`). Synchronous.
//!
//! An internal topic that exists is used as it is, unless the topology requires another number. So
//! a group that was begun elsewhere goes on, whatever order its numbers were once decided in.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::records::Pairs;
use crate::base::PartitionId;

/// Topics that a message names at most.
const NAMED: usize = 3;

/// What an application runs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topology {
    /// Of this topology; clients send 0.
    pub epoch: i32,
    /// Its parts, which are connected by repartition topics alone.
    pub subtopologies: Vec<Subtopology>,
}

/// A part of a topology. Each partition of its input is a task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Subtopology {
    /// A decimal number.
    pub id: Arc<str>,
    /// Topics that it reads and that others write.
    pub sources: Vec<Arc<str>>,
    /// Always empty: no client sends any.
    pub source_regexes: Vec<Arc<str>>,
    /// What its state stores are restored from.
    pub changelogs: Vec<InternalTopic>,
    /// Repartition topics that it writes.
    pub sinks: Vec<Arc<str>>,
    /// Repartition topics that it reads.
    pub repartitions: Vec<InternalTopic>,
    /// What it joins.
    pub copartitions: Vec<Copartition>,
}

/// A topic that belongs to the application.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InternalTopic {
    /// Its name.
    pub name: Arc<str>,
    /// 0 if the coordinator decides.
    pub partitions: i32,
    /// 0 or -1 for the cluster's default.
    pub replication_factor: i16,
    /// Its settings.
    pub configs: Pairs,
}

/// Topics that must have the same number of partitions, by their place in the lists of the
/// subtopology.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Copartition {
    /// In `sources`.
    pub sources: Vec<i16>,
    /// In `source_regexes`.
    pub source_regexes: Vec<i16>,
    /// In `repartitions`.
    pub repartitions: Vec<i16>,
}

/// Why a topology cannot be processed for now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopologyError {
    /// Topics that others write do not exist.
    MissingSources(String),
    /// Topics do not have the number of partitions that they need.
    Partitions(String),
    /// Internal topics are yet to be made.
    MissingInternal(String),
}

/// What a topology comes to in the cluster as it is.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Configured {
    /// `None` if it can be processed.
    pub topology_error: Option<TopologyError>,
    /// Tasks by subtopology, as far as they are known.
    pub tasks: BTreeMap<Arc<str>, i32>,
    /// Partitions of the internal topics, as far as they are decided.
    pub partitions: BTreeMap<Arc<str>, i32>,
    /// Internal topics to make, with their number of partitions.
    pub missing: Arc<[InternalTopic]>,
}

impl Topology {
    /// Bytes in it, about.
    pub(crate) fn len_about(&self) -> usize {
        let names = |names: &[Arc<str>]| names.iter().map(|n| n.len() + 1).sum::<usize>();
        let topics = |topics: &[InternalTopic]| {
            let configs = |c: &Pairs| c.iter().map(|(k, v)| k.len() + v.len() + 3).sum::<usize>();
            topics.iter().map(|t| t.name.len() + 8 + configs(&t.configs)).sum::<usize>()
        };
        let sub = |s: &Subtopology| {
            let indexes = s.copartitions.iter().map(|c| 4 + 2 * c.sources.len());
            names(&s.sources)
                + names(&s.sinks)
                + topics(&s.changelogs)
                + topics(&s.repartitions)
                + indexes.sum::<usize>()
        };
        self.subtopologies.iter().map(sub).sum()
    }

    /// Whether a member with the topology `other` may join a group that runs this one: it is the
    /// same, whatever the order of its subtopologies, or of an earlier epoch.
    pub(super) fn admits(&self, other: &Self) -> bool {
        fn by_id(topology: &Topology) -> BTreeMap<&str, &Subtopology> {
            topology.subtopologies.iter().map(|sub| (&*sub.id, sub)).collect()
        }
        other.epoch < self.epoch || (other.epoch == self.epoch && by_id(other) == by_id(self))
    }

    /// The subtopology that reads `topic`.
    #[must_use]
    pub(crate) fn reader_of(&self, topic: &str) -> Option<&Subtopology> {
        self.subtopologies.iter().find(|s| s.inputs().any(|input| **input == *topic))
    }

    /// What it needs of the topics that `partitions_of` reports.
    ///
    /// # Errors
    /// In words, what is wrong with the topology itself.
    pub fn configure(
        &self,
        partitions_of: impl Fn(&str) -> Option<PartitionId>,
    ) -> Result<Configured, String> {
        let numbers = Numbers::begin(self, &partitions_of);
        let missing: BTreeSet<&Arc<str>> = self
            .subtopologies
            .iter()
            .flat_map(|s| &s.sources)
            .filter(|name| !numbers.0.contains_key(*name))
            .collect();
        if !missing.is_empty() {
            let topology_error =
                TopologyError::MissingSources(named("Source topics", &missing, "are missing"));
            return Ok(Configured {
                topology_error: Some(topology_error),
                ..Configured::default()
            });
        }
        let mut numbers = numbers.repartitions(self)?;
        if let Err(why) = numbers.copartition(self, &partitions_of) {
            let topology_error = Some(TopologyError::Partitions(why));
            return Ok(Configured { topology_error, ..Configured::default() });
        }
        Ok(numbers.complete(self, &partitions_of))
    }
}

impl Subtopology {
    /// All topics that it reads.
    pub(crate) fn inputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.sources.iter().chain(self.repartitions.iter().map(|t| &t.name))
    }

    /// Whether it keeps state that can be restored.
    #[must_use]
    pub(crate) fn is_stateful(&self) -> bool {
        !self.changelogs.is_empty()
    }
}

fn named(what: &str, topics: &BTreeSet<&Arc<str>>, so: &str) -> String {
    let first: Vec<&str> = topics.iter().take(NAMED).map(|name| &***name).collect();
    let more = match topics.len().saturating_sub(NAMED) {
        0 => String::new(),
        n => format!(" and {n} more"),
    };
    format!("{what} {}{more} {so}.", first.join(", "))
}

/// Partitions by topic, as far as they are known.
struct Numbers(BTreeMap<Arc<str>, i32>);

impl Numbers {
    /// Topics that exist, and repartition topics that the topology itself gives a number.
    fn begin(topology: &Topology, partitions_of: &impl Fn(&str) -> Option<i32>) -> Self {
        let mut known = BTreeMap::new();
        for sub in &topology.subtopologies {
            for topic in &sub.repartitions {
                let number = Some(topic.partitions).filter(|n| *n > 0);
                if let Some(number) = number.or_else(|| partitions_of(&topic.name)) {
                    known.insert(topic.name.clone(), number);
                }
            }
            for name in &sub.sources {
                if let Some(number) = partitions_of(name) {
                    known.insert(name.clone(), number);
                }
            }
        }
        Self(known)
    }

    /// Gives the other repartition topics as many partitions as the largest input of who writes them
    /// has.
    fn repartitions(mut self, topology: &Topology) -> Result<Self, String> {
        let subs = &topology.subtopologies;
        let mut writers: BTreeMap<&Arc<str>, Vec<usize>> = BTreeMap::new();
        let mut readers: BTreeMap<&Arc<str>, Vec<usize>> = BTreeMap::new();
        // Of each subtopology: inputs that are not known yet, and the largest that is.
        let (mut unknown, mut largest) = (vec![0_usize; subs.len()], vec![0_i32; subs.len()]);
        for (n, sub) in subs.iter().enumerate() {
            sub.sinks.iter().for_each(|name| writers.entry(name).or_default().push(n));
            for name in sub.inputs() {
                match self.0.get(name) {
                    Some(number) => largest[n] = largest[n].max(*number),
                    None => {
                        unknown[n] += 1;
                        readers.entry(name).or_default().push(n);
                    }
                }
            }
        }
        let mut open: BTreeSet<&Arc<str>> = readers.keys().copied().collect();
        if let Some(name) = open.iter().find(|name| !writers.contains_key(**name)) {
            return Err(format!("The repartition topic {name} is read, but never written."));
        }
        let known =
            |name: &Arc<str>, unknown: &[usize]| writers[name].iter().all(|w| unknown[*w] == 0);
        let mut next: VecDeque<&Arc<str>> =
            open.iter().copied().filter(|name| known(name, &unknown)).collect();
        while !open.is_empty() {
            if next.is_empty() {
                // Parts that feed each other: what is known has to do.
                let fed = |name: &&&Arc<str>| writers[**name].iter().any(|w| largest[*w] > 0);
                next = open.iter().filter(fed).copied().collect();
            }
            if next.is_empty() {
                return Err(named("The repartition topics", &open, "depend only on each other"));
            }
            while let Some(name) = next.pop_front() {
                if !open.remove(name) {
                    continue;
                }
                let number = writers[name].iter().map(|w| largest[*w]).max().unwrap_or(0);
                self.0.insert(name.clone(), number);
                for reader in &readers[name] {
                    unknown[*reader] = unknown[*reader].saturating_sub(1);
                    largest[*reader] = largest[*reader].max(number);
                    if unknown[*reader] == 0 {
                        let sinks = subs[*reader].sinks.iter();
                        let sinks = sinks.filter(|s| open.contains(s) && known(s, &unknown));
                        next.extend(sinks.filter_map(|s| open.get(s).copied()));
                    }
                }
            }
        }
        Ok(self)
    }

    /// Brings topics that are joined to one number of partitions.
    fn copartition(
        &mut self,
        topology: &Topology,
        partitions_of: &impl Fn(&str) -> Option<i32>,
    ) -> Result<(), String> {
        for sub in &topology.subtopologies {
            for group in &sub.copartitions {
                let at = |index: &i16| usize::try_from(*index).ok();
                let external = group.sources.iter().filter_map(|i| sub.sources.get(at(i)?));
                let inner: Vec<&InternalTopic> = group
                    .repartitions
                    .iter()
                    .filter_map(|i| sub.repartitions.get(at(i)?))
                    .collect();
                // What cannot change, and the number of each.
                let is_fixed =
                    |t: &&&InternalTopic| t.partitions > 0 || partitions_of(&t.name).is_some();
                let fixed = external.chain(inner.iter().filter(is_fixed).map(|t| &t.name));
                let mut number: Option<(&Arc<str>, i32)> = None;
                for name in fixed {
                    let own = self.0.get(name).copied().unwrap_or(0);
                    match number {
                        None => number = Some((name, own)),
                        Some((other, n)) if n != own => {
                            return Err(format!(
                                "Co-partitioned topics must have the same number of partitions: \
                                 {other} has {n}, {name} has {own}."
                            ));
                        }
                        Some(_) => {}
                    }
                }
                let largest = inner.iter().filter_map(|t| self.0.get(&t.name)).max().copied();
                let number = number.map(|(_, n)| n).or(largest).unwrap_or(0);
                for topic in inner {
                    self.0.insert(topic.name.clone(), number);
                }
            }
        }
        Ok(())
    }

    /// Tasks, changelogs, and what is missing.
    fn complete(
        mut self,
        topology: &Topology,
        partitions_of: &impl Fn(&str) -> Option<i32>,
    ) -> Configured {
        let sources: BTreeSet<&Arc<str>> =
            topology.subtopologies.iter().flat_map(|s| &s.sources).collect();
        let mut done = Configured::default();
        let mut missing: BTreeMap<Arc<str>, InternalTopic> = BTreeMap::new();
        let mut wrong = None;
        for sub in &topology.subtopologies {
            let tasks =
                sub.inputs().filter_map(|name| self.0.get(name)).max().copied().unwrap_or(0);
            done.tasks.insert(sub.id.clone(), tasks);
            for topic in &sub.changelogs {
                // The changelog of an optimised table is its source.
                if !sources.contains(&topic.name) {
                    self.0.insert(topic.name.clone(), tasks);
                }
            }
            for topic in sub.repartitions.iter().chain(&sub.changelogs) {
                if sources.contains(&topic.name) {
                    continue;
                }
                let number = self.0.get(&topic.name).copied().unwrap_or(0);
                done.partitions.insert(topic.name.clone(), number);
                match partitions_of(&topic.name) {
                    Some(has) if has != number => {
                        wrong.get_or_insert_with(|| {
                            format!(
                                "The internal topic {} has {has} partitions and needs {number}.",
                                topic.name
                            )
                        });
                    }
                    Some(_) => {}
                    None => {
                        let topic = InternalTopic { partitions: number, ..topic.clone() };
                        missing.insert(topic.name.clone(), topic);
                    }
                }
            }
        }
        let names = missing.keys().collect();
        done.topology_error = match wrong {
            Some(why) => Some(TopologyError::Partitions(why)),
            None if !missing.is_empty() => {
                let why = named("Internal topics", &names, "have not been created yet");
                Some(TopologyError::MissingInternal(why))
            }
            None => None,
        };
        done.missing = missing.into_values().collect();
        done
    }
}
