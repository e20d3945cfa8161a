//! A number that brokers report for each replica, such as an offset or a size. Synchronous.
//!
//! It keeps the shape of the requests and responses, because a map with a copy of the topic's name for
//! each partition is slow to build and to search for a list of all topics.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The partitions to query, by broker and topic.
#[derive(Default)]
pub(super) struct Selection<'a>(pub(super) BTreeMap<i32, Vec<(&'a str, Vec<i32>)>>);

/// From broker, topic and partition. The partitions of a topic must be adjacent.
impl<'a> FromIterator<(i32, &'a str, i32)> for Selection<'a> {
    fn from_iter<I: IntoIterator<Item = (i32, &'a str, i32)>>(replicas: I) -> Self {
        let mut selection = Self::default();
        for (broker, topic, partition) in replicas {
            let topics = selection.0.entry(broker).or_default();
            match topics.last_mut() {
                Some((name, partitions)) if *name == topic => partitions.push(partition),
                _ => topics.push((topic, vec![partition])),
            }
        }
        selection
    }
}

/// A topic, and the values of some of its partitions.
type Topic = (String, Vec<(i32, i64)>);

/// One broker's, with topics and partitions in order.
struct Report {
    topics: Vec<Topic>,
    /// The index of the topic that was found last. A list looks up its topics in order.
    last: AtomicUsize,
}

impl Report {
    fn find(&self, topic: &str) -> Option<&Topic> {
        let last = self.last.load(Relaxed);
        let at = [last, last + 1]
            .into_iter()
            .find(|at| self.topics.get(*at).is_some_and(|(name, _)| name == topic))
            .or_else(|| self.topics.binary_search_by_key(&topic, |(name, _)| name).ok())?;
        self.last.store(at, Relaxed);
        self.topics.get(at)
    }
}

/// By broker.
#[derive(Default)]
pub(super) struct Reports(BTreeMap<i32, Report>);

impl Reports {
    /// The whole response of `broker`, in which a topic appears once for each log directory.
    pub(super) fn insert(&mut self, broker: i32, mut topics: Vec<Topic>) {
        topics.sort_by(|a, b| a.0.cmp(&b.0));
        topics.dedup_by(|later, first| {
            let is_same = later.0 == first.0;
            if is_same {
                first.1.append(&mut later.1);
            }
            is_same
        });
        topics.iter_mut().for_each(|(_, values)| values.sort_unstable());
        self.0.insert(broker, Report { topics, last: AtomicUsize::new(0) });
    }

    /// `None` if it is unknown.
    pub(super) fn get(&self, broker: i32, topic: &str, partition: i32) -> Option<i64> {
        let (_, values) = self.0.get(&broker)?.find(topic)?;
        let at = values.binary_search_by_key(&partition, |(index, _)| *index).ok()?;
        Some(values[at].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_found_in_every_log_directory_and_nothing_else_is_known() {
        let response = [("b", vec![(2, 20), (0, 5)]), ("a", vec![(0, 1)]), ("b", vec![(1, 10)])];
        let mut reports = Reports::default();
        reports.insert(7, response.map(|(name, values)| (name.to_owned(), values)).into());

        assert_eq!(
            [0, 1, 2, 3].map(|p| reports.get(7, "b", p)),
            [Some(5), Some(10), Some(20), None]
        );
        assert_eq!([reports.get(7, "a", 0), reports.get(8, "a", 0)], [Some(1), None]);
    }
}
