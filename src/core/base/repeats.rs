//! Log rate limiting: what clients, peers and retries can cause a thousand times a second
//! is logged once, and counted. A state machine: lines and the time in, what to write out.

use std::collections::{BTreeMap, BTreeSet};

/// A warning that comes again is counted for so long, then its count is logged.
const FIRST_PAUSE_MS: u64 = 60_000;
/// Each pause is so many times as long as the one before.
const LONGER: u64 = 10;
const PAUSE_MAX_MS: u64 = 3_600_000;
/// Different lines that one place in the code may log in a minute. Repetitions end at this many lines
/// in all, but take nothing from new lines: a client that retries must not hide the others.
const LINES_MAX: usize = 100;
const MINUTE_MS: u64 = 60_000;
/// Warnings of one place that are remembered.
const REMEMBERED_MAX: usize = 2 * LINES_MAX;

/// Where a line comes from, and how grave it is.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    /// The place in the code.
    pub place: u64,
    /// The file it is in.
    pub file: &'a str,
    /// WARN or ERROR. A warning is news again once its file had something better to say.
    pub is_warning: bool,
}

/// How often a line was suppressed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Counted {
    /// The same line, so many times.
    Repeated(u64, String),
    /// So many lines of the same place, of which this is the last.
    LeftOut(u64, String),
}

#[derive(Debug)]
struct LoggedMessage {
    count: u64,
    pause_ms: u64,
    due_ms: u64,
}

#[derive(Debug, Default)]
struct Place {
    file: String,
    logged: BTreeMap<String, LoggedMessage>,
    /// When the current minute ends, and what came in it.
    minute_ms: u64,
    logged_count: usize,
    distinct: BTreeSet<String>,
    left_out: u64,
    last: String,
}

/// See the file's head.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    places: BTreeMap<u64, Place>,
    /// Counts of what is news again.
    ended: Vec<Counted>,
}

impl Repeats {
    /// Whether `text` is to be logged at `now_ms`, which never goes back.
    pub(crate) fn should_log(&mut self, from: Origin<'_>, text: &str, now_ms: u64) -> bool {
        let place = self.places.entry(from.place).or_insert_with(|| Place {
            file: from.file.to_owned(),
            minute_ms: now_ms + MINUTE_MS,
            ..Place::default()
        });
        if from.is_warning
            && let Some(logged) = place.logged.get_mut(text)
        {
            logged.count += 1;
            return false;
        }
        let used =
            if place.distinct.contains(text) { place.logged_count } else { place.distinct.len() };
        if used >= LINES_MAX || place.logged.len() >= REMEMBERED_MAX {
            place.left_out += 1;
            text.clone_into(&mut place.last);
            return false;
        }
        place.logged_count += 1;
        place.distinct.insert(text.to_owned());
        if from.is_warning {
            let due_ms = now_ms + FIRST_PAUSE_MS;
            place.logged.insert(
                text.to_owned(),
                LoggedMessage { count: 0, pause_ms: FIRST_PAUSE_MS, due_ms },
            );
            return true;
        }
        for place in self.places.values_mut().filter(|p| p.file == from.file) {
            let logged = std::mem::take(&mut place.logged).into_iter().filter(|(_, s)| s.count > 0);
            self.ended.extend(logged.map(|(text, s)| Counted::Repeated(s.count, text)));
        }
        true
    }

    /// What to log about suppressed lines. To be called before [`Repeats::should_log`] and when
    /// [`Repeats::next_ms`] has come.
    pub(crate) fn due(&mut self, now_ms: u64) -> Vec<Counted> {
        let mut out = std::mem::take(&mut self.ended);
        for place in self.places.values_mut() {
            place.logged.retain(|text, logged| {
                if logged.due_ms > now_ms {
                    return true;
                }
                if logged.count > 0 {
                    out.push(Counted::Repeated(std::mem::take(&mut logged.count), text.clone()));
                    logged.pause_ms = (logged.pause_ms * LONGER).min(PAUSE_MAX_MS);
                    logged.due_ms = now_ms + logged.pause_ms;
                    return true;
                }
                // It stopped: the next time it is news.
                false
            });
            if place.minute_ms <= now_ms {
                if place.left_out > 0 {
                    let last = std::mem::take(&mut place.last);
                    out.push(Counted::LeftOut(std::mem::take(&mut place.left_out), last));
                }
                (place.minute_ms, place.logged_count) = (now_ms + MINUTE_MS, 0);
                place.distinct.clear();
            }
        }
        out
    }

    /// When there will be something to log even if nothing more comes; `None`: never.
    #[must_use]
    pub(crate) fn next_ms(&self) -> Option<u64> {
        let places = self.places.values();
        let counted = places.clone().flat_map(|p| p.logged.values().filter(|s| s.count > 0));
        let left_out = places.filter(|p| p.left_out > 0).map(|p| p.minute_ms);
        let ended = (!self.ended.is_empty()).then_some(0);
        counted.map(|logged| logged.due_ms).chain(left_out).chain(ended).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(place: u64) -> Origin<'static> {
        Origin { place, file: "a", is_warning: true }
    }

    #[test]
    fn each_cause_is_told_once_and_counted() {
        let mut repeats = Repeats::default();
        let (mut logged, mut counted) = (Vec::new(), Vec::new());
        // Two causes, a thousand times a second each, for five minutes.
        for ms in 0..300_000 {
            counted.extend(repeats.due(ms));
            for text in ["no topic", "no leader"] {
                if repeats.should_log(warning(1), text, ms) {
                    logged.push(text);
                }
            }
        }
        assert_eq!(logged, ["no topic", "no leader"]);
        let of = |text: &str| Counted::Repeated(59_999, text.to_owned());
        assert_eq!(counted, [of("no leader"), of("no topic")]);
        assert_eq!(repeats.next_ms(), Some(660_000));
        assert_eq!(repeats.due(660_000).len(), 2);
        assert_eq!(repeats.next_ms(), None);
        repeats.due(10_000_000);
        assert!(repeats.should_log(warning(1), "no topic", 10_000_000), "it had stopped");
    }

    #[test]
    fn what_changed_in_between_is_news() {
        let mut repeats = Repeats::default();
        let good = Origin { is_warning: false, ..warning(2) };
        for ms in 0..10 {
            assert!(repeats.should_log(warning(1), "fenced", ms));
            assert!(repeats.should_log(good, "unfenced", ms));
        }
        assert!(repeats.should_log(warning(1), "fenced", 11));
        assert!(!repeats.should_log(warning(1), "fenced", 12));
        let other = Origin { file: "b", ..good };
        assert!(repeats.should_log(other, "started", 13));
        assert!(!repeats.should_log(warning(1), "fenced", 14), "another file knows nothing of it");
    }

    #[test]
    fn no_place_fills_the_log_with_ever_new_lines() {
        let mut repeats = Repeats::default();
        for is_warning in [true, false] {
            let from = Origin { is_warning, ..warning(u64::from(is_warning)) };
            let logged =
                (0..5000).filter(|n| repeats.should_log(from, &format!("try {n}"), 0)).count();
            assert_eq!(logged, LINES_MAX);
        }
        let left = || Counted::LeftOut(4900, "try 4999".to_owned());
        assert_eq!(repeats.due(MINUTE_MS), [left(), left()]);
        assert!(repeats.should_log(warning(1), "new", MINUTE_MS));
    }
}
