//! What topics and groups were like over the last half hour. Synchronous.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::{Viewer, total::Total};

/// How many moments are kept.
const MOMENTS: usize = 180;
/// How many topics, and how many groups, are kept at most: with the moments, 12 MiB each.
pub(super) const SERIES_MAX: usize = 2_000;
/// An older value is not current, and points that are further apart are not joined. Samples are 10 s
/// apart, plus the timeouts of brokers that do not respond.
pub(super) const FRESH_MS: i64 = 25_000;

/// A moment, in milliseconds since the Unix epoch, and a value.
pub(super) type Point = (i64, Total);
type Series = BTreeMap<Arc<str>, VecDeque<Point>>;

/// What was seen at one moment.
#[derive(Debug, Default)]
pub(super) struct Sample {
    /// The end offsets of each topic's partitions, where known.
    pub(super) ends: BTreeMap<String, Vec<Option<i64>>>,
    /// The bytes of each topic on the disks of its leaders.
    pub(super) sizes: BTreeMap<String, Total>,
    /// How many records each group is behind.
    pub(super) lags: BTreeMap<String, Total>,
    /// The topics that each lag is summed over.
    pub(super) group_topics: BTreeMap<String, BTreeSet<String>>,
}

/// By topic and partition; `None` where unknown.
type EndOffsets = BTreeMap<String, Vec<Option<i64>>>;

/// The past, as far as it is kept.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The time and the end offsets of the last sample.
    previous: Option<(i64, EndOffsets)>,
    total: VecDeque<Point>,
    rates: Series,
    sizes: Series,
    lags: Series,
    /// The topics in the lag of each group, and when each was last included.
    group_topics: BTreeMap<String, BTreeMap<String, i64>>,
}

impl History {
    /// Takes note of what is seen now.
    pub(super) fn note(&mut self, now_ms: i64, sample: Sample) {
        let mut rates = BTreeMap::new();
        if let Some((then, before)) = self.previous.as_ref().filter(|(then, _)| *then < now_ms) {
            for (topic, ends) in &sample.ends {
                let Some(before) = before.get(topic) else { continue };
                // By partition, so that one that returns does not count as a burst. A topic that was
                // created again begins again.
                let added = before.iter().zip(ends).map(|(a, b)| Some(((*b)? - (*a)?).max(0)));
                let mut rate: Total = added.sum();
                rate.value = rate.value.saturating_mul(1000) / (now_ms - then);
                rates.insert(topic.clone(), rate);
            }
            push(&mut self.total, (now_ms, rates.values().copied().sum()));
        }
        self.previous = Some((now_ms, sample.ends));
        let oldest = self.total.front().filter(|_| self.total.len() == MOMENTS).map(|(at, _)| *at);
        let all = [
            (&mut self.rates, rates),
            (&mut self.sizes, sample.sizes),
            (&mut self.lags, sample.lags),
        ];
        for (series, seen) in all {
            for (name, value) in seen {
                let name: Arc<str> = name.into();
                if series.len() < SERIES_MAX || series.contains_key(&name) {
                    push(series.entry(name).or_default(), (now_ms, value));
                }
            }
            series.retain(|_, points| points.back().map(|(at, _)| *at) >= oldest);
        }
        for (group, topics) in sample.group_topics {
            self.group_topics
                .entry(group)
                .or_default()
                .extend(topics.into_iter().map(|t| (t, now_ms)));
        }
        self.group_topics.retain(|group, topics| {
            let points = self.lags.get(group.as_str());
            let first = points.and_then(|points| points.iter().map(|(at, _)| *at).min());
            topics.retain(|_, last| first.is_some_and(|at| *last >= at));
            first.is_some()
        });
    }

    /// A lag that includes a hidden topic would reveal that topic's traffic.
    fn shows_lag(&self, viewer: &Viewer, group: &str) -> bool {
        let mut topics = self.group_topics.get(group).into_iter().flat_map(BTreeMap::keys);
        viewer.can_see_group(group) && topics.all(|topic| viewer.can_see_topic(topic))
    }

    /// Records a second that came into the topics that `viewer` may describe.
    pub(super) fn rate(&self, viewer: &Viewer) -> Vec<Point> {
        if viewer.is_unrestricted() {
            return self.total.iter().copied().collect();
        }
        let mut sums: BTreeMap<i64, Total> =
            self.total.iter().map(|(at, _)| (*at, Total::default())).collect();
        let visible = self.rates.iter().filter(|(topic, _)| viewer.can_see_topic(topic));
        for (at, rate) in visible.flat_map(|(_, points)| points) {
            sums.entry(*at).and_modify(|sum| *sum = *sum + *rate);
        }
        sums.into_iter().collect()
    }

    /// Records a second that came into a topic.
    pub(super) fn topic_rate(&self, name: &str) -> Vec<Point> {
        self.rates.get(name).map(|points| points.iter().copied().collect()).unwrap_or_default()
    }

    /// The bytes that a topic had on the disks of its leaders.
    pub(super) fn topic_size(&self, name: &str) -> Vec<Point> {
        self.sizes.get(name).map(|points| points.iter().copied().collect()).unwrap_or_default()
    }

    /// How many records a group was behind.
    pub(super) fn lag(&self, viewer: &Viewer, group: &str) -> Vec<Point> {
        let points = self.lags.get(group).filter(|_| self.shows_lag(viewer, group));
        points.map(|points| points.iter().copied().collect()).unwrap_or_default()
    }
}

/// The last value, which is unknown unless it is recent.
pub(super) fn current(points: &[Point], now_ms: i64) -> Total {
    let fresh = points.last().filter(|(at, _)| now_ms.saturating_sub(*at) <= FRESH_MS);
    fresh.map_or_else(|| None.into(), |(_, value)| *value)
}

fn push(points: &mut VecDeque<Point>, point: Point) {
    if points.len() == MOMENTS {
        points.pop_front();
    }
    points.push_back(point);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(value: i64) -> Total {
        Some(value).into()
    }

    fn sample(ends: &[Option<i64>], lag: i64) -> Sample {
        let (ends, lags) = ([("a".to_owned(), ends.to_vec())], [("a".to_owned(), known(lag))]);
        Sample { ends: ends.into(), lags: lags.into(), ..Sample::default() }
    }

    #[test]
    fn rates_are_by_the_second_and_never_negative() {
        let mut history = History::default();
        for (at, end) in [(0, 100), (10_000, 600), (10_000, 700), (15_000, 0), (16_000, 5)] {
            history.note(at, sample(&[Some(end)], end / 2));
        }
        let rates = [(10_000, known(50)), (15_000, known(0)), (16_000, known(5))];
        assert_eq!(history.topic_rate("a"), rates);
        assert_eq!(history.rate(&Viewer::unrestricted()), rates);
        assert_eq!(history.lag(&Viewer::unrestricted(), "a").first(), Some(&(0, known(50))));
        assert_eq!(history.topic_rate("b"), []);
        assert_eq!(current(&rates, 17_000), known(5));
        assert!(current(&rates, 136_000).is_unknown(), "two minutes old");
    }

    #[test]
    fn an_outage_is_neither_zero_nor_a_burst() {
        let mut history = History::default();
        let ends = [
            [Some(0), Some(1_000)],
            [Some(10), None],
            [None, None],
            [Some(30), Some(9_000)],
            [Some(40), Some(9_005)],
        ];
        for (at, ends) in (0..).step_by(1000).zip(ends) {
            history.note(at, sample(&ends, 0));
        }
        let rates: Vec<_> = history.topic_rate("a").into_iter().map(|(_, rate)| rate).collect();
        let unknown = Total::from(None);
        assert_eq!(rates, [known(10) + unknown, unknown, unknown, known(15)]);
    }

    #[test]
    fn the_past_is_bounded_and_forgets_what_is_gone() {
        let mut history = History::default();
        for n in 0..=2 * MOMENTS {
            let topics = if n < 2 { SERIES_MAX + 5 } else { 0 };
            let ends = (0..topics).map(|t| (format!("t{t}"), vec![Some(1)])).collect();
            history.note(i64::try_from(n).unwrap(), Sample { ends, ..sample(&[], 0) });
            assert!(history.rates.len() <= SERIES_MAX);
        }
        assert_eq!(history.total.len(), MOMENTS);
        assert!(history.rates.is_empty(), "topics that are gone");
        assert_eq!(history.lag(&Viewer::unrestricted(), "a").len(), MOMENTS);
    }
}
