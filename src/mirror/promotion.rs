//! The broker's part of `promote`: waits until the copy is complete and the source is quiet, and gives the
//! verdict. The command reads it from the cluster's configs. Uses `admin`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    compare::{Comparison, Effort},
    freshness::Freshness,
    reads, state,
    view::{Ends, Gap, View},
};
use crate::{
    admin::partitions::{Offsets, found},
    admin::{Admin, AdminError, partitions::TopicPartition},
    base::ports::Clock as _,
    config::mirror::{PROMOTE, REPORT, STAGE, Stage},
    os::OsClock,
};

/// What the lines of a report start with.
pub(crate) const WAITING: &str = "waiting: ";
pub const DIFFERS: &str = "differs: ";
const NOT_COMPARED: &str = "not compared: ";
const NOTE: &str = "note: ";
/// Follows [`WAITING`] if only time has to pass.
const ONLY_TIME: &str = "quiet: ";

/// How long the source must be quiet, unless the operator says otherwise.
const QUIET: Duration = Duration::from_secs(10);
/// How long the broker leaves a timeout to the command, which can say why.
const GRACE: Duration = Duration::from_secs(3);
/// The longest that records are read for one attempt.
const COMPARISON_MAX: Duration = Duration::from_secs(86_400);
/// A topic must also be quiet for so many of its mean gaps between records.
const GAPS: i64 = 3;
const QUIET_MAX_MS: i64 = 5 * 60 * 1000;
/// How far back records count for the mean gap.
const RECENT_MS: i64 = 15 * 60 * 1000;
/// ListOffsets: the record with the largest timestamp.
const MAX_TIMESTAMP: i64 = -3;

/// What the operator requested.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    pub accept_differences: bool,
    pub compare_records: bool,
    pub quiet_seconds: Option<u64>,
    /// The command gives up then. If it was killed, the broker does so a little later.
    pub timeout_seconds: Option<u64>,
    /// Distinguishes one attempt from the next.
    pub begun_ms: i64,
}

/// The recent records of a topic.
#[derive(Debug, Clone, Copy)]
struct Traffic {
    records: i64,
    first_ms: i64,
    last_ms: i64,
}

impl Traffic {
    fn gap_ms(self) -> i64 {
        self.last_ms.saturating_sub(self.first_ms).checked_div(self.records - 1).unwrap_or(0)
    }

    /// Whether a producer with this rhythm may still write, after `silent_ms` without a record.
    fn may_continue(self, silent_ms: i64) -> bool {
        silent_ms < self.gap_ms().saturating_mul(GAPS).min(QUIET_MAX_MS)
    }
}

/// One attempt to promote.
#[derive(Debug, Default)]
pub struct Promotion {
    /// The end offsets at the source, and since when they are the same.
    seen: Option<(Ends, Instant)>,
    /// Whether they have changed during this attempt.
    has_grown: bool,
    /// What the source has beyond them.
    gaps: Vec<Gap>,
    /// The differences of the last round: one that passes at once is replication lag.
    differences: Vec<String>,
    notes: Vec<String>,
    /// The attempt, and when this broker first saw it.
    attempt: Option<(i64, Instant)>,
}

/// Why a promotion has no verdict yet. It reaches the command in the report, which is a config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// For the operator.
    pub why: String,
    /// The source is quiet, and has only to stay so.
    pub needs_only_time: bool,
}

impl Wait {
    /// One that time alone may not end.
    #[must_use]
    pub fn new(why: impl Into<String>) -> Self {
        Self { why: why.into(), needs_only_time: false }
    }

    /// `None` if `report` is a verdict.
    #[must_use]
    pub fn parse(report: &str) -> Option<Self> {
        let rest = report.strip_prefix(WAITING)?;
        let marked = rest.strip_prefix(ONLY_TIME);
        Some(Self { why: marked.unwrap_or(rest).to_owned(), needs_only_time: marked.is_some() })
    }

    fn report(&self) -> String {
        let mark = if self.needs_only_time { ONLY_TIME } else { "" };
        state::report(std::iter::once(format!("{WAITING}{mark}{}", self.why)))
    }
}

async fn options(here: &mut Admin) -> Result<(Options, String), AdminError> {
    let mut set = state::settings(here).await?;
    let options = set.get(PROMOTE).map(|text| serde_json::from_str(text)).transpose();
    let options = options.map_err(|e| AdminError::usage(format!("{PROMOTE} is invalid: {e}")))?;
    Ok((options.unwrap_or_default(), set.remove(REPORT).unwrap_or_default()))
}

async fn traffic(
    here: &mut Admin,
    ends: &Offsets,
    now_ms: i64,
) -> Result<BTreeMap<String, Traffic>, AdminError> {
    let all: BTreeSet<TopicPartition> = ends.keys().cloned().collect();
    let first = reads::records_at(here, &all, now_ms - RECENT_MS).await?;
    let last = reads::records_at(here, &first.keys().cloned().collect(), MAX_TIMESTAMP).await?;
    let mut topics: BTreeMap<String, Traffic> = BTreeMap::new();
    for (tp, (offset, first_ms)) in first {
        let (Some(end), Some((_, last_ms))) = (ends.get(&tp), last.get(&tp)) else { continue };
        let topic =
            topics.entry(tp.topic).or_insert(Traffic { records: 0, first_ms, last_ms: *last_ms });
        topic.records += end - offset;
        topic.first_ms = topic.first_ms.min(first_ms);
        topic.last_ms = topic.last_ms.max(*last_ms);
    }
    Ok(topics)
}

impl Promotion {
    /// Gives up an attempt whose command is gone. Returns whether it has.
    pub(crate) async fn expire(&mut self, here: &mut Admin) -> Result<bool, AdminError> {
        let (options, _) = options(here).await?;
        let known = self.attempt.filter(|(begun_ms, _)| *begun_ms == options.begun_ms);
        let (_, since) =
            *self.attempt.insert(known.unwrap_or_else(|| (options.begun_ms, Instant::now())));

        let waited = since.elapsed().saturating_sub(GRACE).as_secs();
        let is_over = options.timeout_seconds.is_some_and(|timeout| waited >= timeout);
        if is_over {
            state::change(here, [(STAGE, Some(Stage::Copying.text().to_owned()))]).await?;
        }
        Ok(is_over)
    }

    /// Whether no record is missing, no transaction is open, and no producer seems to run.
    pub(crate) async fn is_ready(
        &mut self,
        source: &mut View<'_>,
        here: &mut Admin,
        all: &BTreeSet<TopicPartition>,
    ) -> Result<bool, AdminError> {
        let (options, _) = options(here).await?;
        let Some(wait) = self.obstacle(source, here, all, &options).await? else { return Ok(true) };
        self.wait(here, &wait).await?;
        Ok(false)
    }

    /// Reports to the command why there is no verdict yet.
    pub(crate) async fn wait(&mut self, here: &mut Admin, wait: &Wait) -> Result<(), AdminError> {
        self.differences.clear();
        let report = wait.report();
        let set = state::settings(here).await?;
        let is_awaited = set.get(STAGE).is_some_and(|stage| stage == Stage::Promoting.text());
        if is_awaited && set.get(REPORT) != Some(&report) {
            state::change(here, [(REPORT, Some(report))]).await?;
        }
        Ok(())
    }

    async fn obstacle(
        &mut self,
        source: &mut View<'_>,
        here: &mut Admin,
        all: &BTreeSet<TopicPartition>,
        options: &Options,
    ) -> Result<Option<Wait>, AdminError> {
        self.gaps.clear();
        let ends = source.ends(all).await?.accept(&mut self.gaps);
        self.has_grown |= self.seen.as_ref().is_some_and(|(before, _)| *before != ends);
        let known = self.seen.take().filter(|(before, _)| *before == ends);
        let is_new = known.is_none();
        let (ends, since) = self.seen.insert(known.unwrap_or_else(|| (ends, Instant::now())));
        let ends = &ends.high_watermarks;
        let stable = found(here.stable_ends(all).await?)?;
        if let Some((tp, end)) = ends.iter().find(|(tp, end)| stable.get(*tp) != Some(*end)) {
            // While producers write, the copy can pass an end that was read a moment ago.
            let cause = match stable.get(tp).filter(|own| !is_new && *own > end) {
                Some(own) => format!(
                    ": {own} here, {end} there. If that lasts, the source has lost records, for \
                     example by a start from old disks, and `vltava mirror failover` keeps this \
                     copy as it is"
                ),
                None => String::new(),
            };
            return Ok(Some(Wait::new(format!(
                "{tp} does not end at the same offset as at the source{cause}"
            ))));
        }
        let quiet = options.quiet_seconds.map_or(QUIET, Duration::from_secs);
        if is_new || since.elapsed() < quiet {
            let advice = match self.has_grown {
                true => "stop all producers, or use --fence",
                false => "none has arrived so far",
            };
            let seconds = quiet.as_secs();
            let why = format!("the source must receive no records for {seconds} s: {advice}");
            return Ok(Some(Wait { why, needs_only_time: !self.has_grown }));
        }
        self.notes.clear();
        if options.quiet_seconds.is_some() {
            return Ok(None);
        }
        let now_ms = OsClock::new().now().wall_ms;
        let observed_ms = i64::try_from(since.elapsed().as_millis()).unwrap_or(i64::MAX);
        let mut recent = Vec::new();
        for (topic, traffic) in traffic(here, ends, now_ms).await? {
            if traffic.may_continue(observed_ms.max(now_ms.saturating_sub(traffic.last_ms))) {
                return Ok(Some(Wait::new(format!(
                    "topic {topic} received a record about every {} s, so its producer may still \
                     be running: raise --timeout, or use --fence or --quiet SECONDS",
                    traffic.gap_ms() / 1000
                ))));
            }
            recent.push(topic);
        }
        if !recent.is_empty() {
            self.notes.push(format!(
                "written in the last {} minutes: {}. vltava mirror status reports records that \
                 still reach the source",
                RECENT_MS / 60_000,
                super::named(&recent)
            ));
        }
        Ok(None)
    }

    /// The end offsets that both sides have, once [`Self::is_ready`].
    pub(crate) fn ends(&self) -> Offsets {
        self.seen.as_ref().map(|(ends, _)| ends.high_watermarks.clone()).unwrap_or_default()
    }

    /// Which records this attempt has to compare.
    pub(crate) async fn effort(
        &self,
        here: &mut Admin,
        freshness: &Freshness,
    ) -> Result<Effort, AdminError> {
        let ((options, _), ends) = (options(here).await?, self.ends());
        let mut in_doubt: BTreeSet<_> = ends.keys().map(|tp| tp.topic.clone()).collect();
        in_doubt.retain(|topic| freshness.doubts(topic, &ends));
        let timeout = Duration::from_secs(options.timeout_seconds.unwrap_or(u64::MAX));
        let deadline = self.attempt.map(|(_, since)| since + timeout.min(COMPARISON_MAX));
        let waits = options.compare_records || !options.accept_differences;
        let deadline = deadline.filter(|_| waits);
        Ok(Effort { in_doubt, reads_all: options.compare_records, deadline })
    }

    /// Reports the comparison, and ends the mirror if it allows that.
    pub(crate) async fn conclude(
        &mut self,
        source: &mut View<'_>,
        here: &mut Admin,
        mut found: Comparison,
    ) -> Result<(), AdminError> {
        found.add_gaps(self.gaps.clone());
        let is_lasting = std::mem::replace(&mut self.differences, found.differences.clone())
            == found.differences;
        let Some((ends, _)) =
            self.seen.as_ref().filter(|_| is_lasting || found.differences.is_empty())
        else {
            return Ok(());
        };

        // The comparison took time. A list also misses what moved between two brokers meanwhile.
        let all = ends.high_watermarks.keys().cloned().collect();
        let now = source.ends(&all).await?.accept(&mut self.gaps);
        if now != *ends || !source.is_current().await? {
            return Ok(());
        }

        let (options, reported) = options(here).await?;
        let differences = found.differences.iter().map(|line| format!("{DIFFERS}{line}"));
        let notes = found.notes.iter().chain(&self.notes).map(|line| format!("{NOTE}{line}"));
        let unknown = found.not_compared.iter().map(|line| format!("{NOT_COMPARED}{line}"));
        let report = state::report(differences.chain(unknown).chain(notes));
        if found.differences.is_empty() || options.accept_differences {
            let end = Some(Stage::Ending.text().to_owned());
            return state::change(here, [(REPORT, Some(report)), (STAGE, end)]).await;
        }
        if report != reported {
            state::change(here, [(REPORT, Some(report))]).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_keeps_its_kind_in_the_report() {
        for needs_only_time in [false, true] {
            let wait = Wait { why: "any words".to_owned(), needs_only_time };
            assert_eq!(Wait::parse(&wait.report()), Some(wait));
        }
        assert_eq!(Wait::parse("waiting: a reason"), Some(Wait::new("a reason")));
        assert_eq!(Wait::parse("differs: topic t"), None);
    }

    #[test]
    fn a_slow_producer_is_waited_for() {
        let every_minute = Traffic { records: 11, first_ms: 0, last_ms: 600_000 };
        assert!(every_minute.may_continue(179_000) && !every_minute.may_continue(180_000));
        assert!(!Traffic { records: 1, first_ms: 5, last_ms: 5 }.may_continue(0));
        assert!(!Traffic { records: 2, first_ms: 0, last_ms: 800_000 }.may_continue(QUIET_MAX_MS));
    }
}
