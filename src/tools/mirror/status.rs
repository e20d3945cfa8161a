//! A mirror's status, as its brokers report it, and the wait for its end. Uses `admin`.

use std::{
    collections::{BTreeMap, BTreeSet},
    task::{Context, Poll, Waker},
    time::Duration,
};

use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time::Instant,
};

use vltava_mirror::{
    copier::{copies, partitions, topic_values},
    freshness::{STALE_NOTICE, is_marked_stale},
    promotion::{DIFFERS, Wait},
    state::{NOT_COPIED, POSTPONED, STOPPED, UNSEEN, change, known_offsets, settings},
};

use crate::client::{
    diagnosis::MirrorLag,
    partial::{Gap, Gaps, Partial},
};
use crate::{
    admin::{
        Admin, AdminError,
        partitions::{LATEST, TopicPartition},
    },
    base::ErrorCode,
    config::mirror::{CAUGHT_UP, LATE, Mirror, REPORT, STAGE, Stage},
    new_offsets::Offsets,
    output::{accept, note, print, warn},
    table::{Cell, Table, Width},
    wire::{api::metadata::MetadataResponse, frame::ApiKey},
};

/// From one look to the next.
const PAUSE: Duration = Duration::from_millis(500);
/// How long the brokers here may take to say why a promotion waits.
const REASON_TIMEOUT: Duration = Duration::from_secs(3);
const STALL_MIN: Duration = Duration::from_secs(3);
/// How long an interrupted command tries to withdraw its request.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Why the watch after a switch can find missing records, but cannot rule them out.
pub(super) const WATCH_LIMITS: &str = "the source was not checked for records of the last \
                                       minute, or on brokers that are down";

fn lines(report: Option<&String>) -> String {
    report.into_iter().flat_map(|text| text.lines()).map(|line| format!("{line}\n")).collect()
}

/// Why the mirror with these settings has stopped, and what to do about it, if it has.
pub(super) fn stopped(set: &BTreeMap<String, String>) -> Option<String> {
    let why = set.get(LATE)?.strip_prefix(STOPPED)?;
    Some(format!("{why}. Bring the source back, or keep the topics with vltava mirror failover"))
}

/// Records that each partition has yet to read at the source; `None` where its leader does not know.
type Behind = BTreeMap<TopicPartition, Option<i64>>;

async fn behind(here: &mut Admin, known: &MetadataResponse) -> Result<Partial<Behind>, AdminError> {
    let copies = copies(here, known).await?;
    let mut behind: Behind = partitions(known, &copies).into_iter().map(|tp| (tp, None)).collect();
    let leaders: BTreeMap<TopicPartition, i32> = known
        .topics
        .iter()
        .flat_map(|t| t.partitions.iter().map(move |p| (t, p)))
        .map(|(t, p)| {
            let name = t.name.as_deref().unwrap_or_default();
            (TopicPartition::new(name, p.partition_index), p.leader_id)
        })
        .collect();

    let mut gaps = Gaps::new();
    let brokers = here.describe_cluster(false).await?.brokers;
    for (id, response) in here.log_dirs(&brokers).await?.accept(&mut gaps) {
        for topic in response.results.iter().flat_map(|dir| &dir.topics) {
            for p in topic.partitions.iter().filter(|p| !p.is_future_key && p.offset_lag >= 0) {
                let tp = TopicPartition::new(topic.name.as_str(), p.partition_index);
                if leaders.get(&tp) == Some(&id)
                    && let Some(behind) = behind.get_mut(&tp)
                {
                    *behind = Some(p.offset_lag);
                }
            }
        }
    }
    Ok(Partial::new(behind, gaps))
}

/// The partitions that get no records from the source. One that has just begun has some seconds.
pub(crate) async fn stalled(here: &mut Admin) -> Result<Vec<String>, AdminError> {
    let began = Instant::now();
    let mut stalled: Option<BTreeSet<TopicPartition>> = None;
    loop {
        let known = here.metadata(None).await?;
        let lags = behind(here, &known).await?.complete()?;
        let unknown = lags.into_iter().filter(|(_, lag)| lag.is_none());
        let mut now: BTreeSet<_> = unknown.map(|(tp, _)| tp).collect();
        now.retain(|tp| stalled.as_ref().is_none_or(|before| before.contains(tp)));

        if now.is_empty() || began.elapsed() >= STALL_MIN {
            return Ok(now.iter().map(ToString::to_string).collect());
        }
        stalled = Some(now);
        tokio::time::sleep(PAUSE).await;
    }
}

/// The mirror topics that may have missed tombstones or transaction markers.
pub(crate) async fn stale_topics(
    here: &mut Admin,
    known: &MetadataResponse,
) -> Result<BTreeSet<String>, AdminError> {
    let stored = topic_values(here, known, CAUGHT_UP).await?.into_iter();
    Ok(stored.filter(|(_, value)| is_marked_stale(value)).map(|(topic, _)| topic).collect())
}

/// The lag of the whole mirror; `None` if this cluster is none.
pub(crate) async fn total_lag(here: &mut Admin) -> Result<Option<MirrorLag>, AdminError> {
    let set = settings(here).await?;
    if Mirror::of(&set).is_none() {
        return Ok(None);
    }

    let known = here.metadata(None).await?;
    let lags = behind(here, &known).await?.accept(&mut Gaps::new());
    // Topics that are left out, and what a stale one has missed, are in no offset.
    let is_whole = !set.contains_key(LATE) && stale_topics(here, &known).await?.is_empty();
    Ok(Some(sum_lags(&lags, is_whole)))
}

fn sum_lags(lags: &Behind, is_whole: bool) -> MirrorLag {
    let sum = lags.values().flatten().fold(0_i64, |sum, lag| sum.saturating_add(*lag));
    match is_whole && !lags.is_empty() && lags.values().all(Option::is_some) {
        true => MirrorLag::Exact(sum),
        false if sum > 0 => MirrorLag::AtLeast(sum),
        false => MirrorLag::Unknown,
    }
}

/// What `status` prints.
pub(super) async fn describe(here: &mut Admin, as_json: bool) -> Result<String, AdminError> {
    let set = settings(here).await?;
    let Some(mirror) = Mirror::of(&set) else {
        let Some(former) = Mirror::watched(&set).filter(|m| !m.source.is_empty()) else {
            return Err(super::none());
        };
        _ = print(&lines(set.get(REPORT)));
        // The exit code is released, and 0 would vouch for a source that may not have been read.
        let none = "the switch is complete, and no records seen at the source are missing here. \
                    Brokers and partitions that are down are not checked";
        let late = set.get(LATE).map_or(none, |late| late);
        if as_json {
            warn([Gap::OutOfReach(WATCH_LIMITS.to_owned())]);
            let notes: Vec<_> = late.lines().collect();
            _ = print(&crate::table::json(serde_json::json!({
                "source": former.source, "stage": "watching", "topics": [], "notes": notes,
                "lacksRecords": set.contains_key(LATE).then_some(true),
            })));
        }

        let text = format!(
            "this cluster is not a mirror any more and is watching {}: {late}",
            former.source
        );
        return Err(AdminError::Usage(text));
    };
    let known = here.metadata(None).await?;
    let behind = accept(behind(here, &known).await?);
    let stale = stale_topics(here, &known).await?;
    let stopped = stopped(&set).filter(|_| mirror.stage != Stage::Ending);
    let doing = match mirror.stage {
        _ if stopped.is_some() => "stopped",
        Stage::Copying => "copying",
        Stage::Promoting => "copying, ending once caught up",
        Stage::Ending => "ending: clients may write soon",
    };
    let mut out = format!("Mirror of {}: {doing}\n", mirror.source);
    if !behind.is_empty() {
        out += &format!("\n{}\n", table(&behind, &stale).lines().join("\n"));
    }
    let notes_at = out.len();
    if let Some(why) = stopped {
        // The advice below presumes a source to copy from.
        out += &format!("\n{STOPPED}{why}\n");
    } else {
        if let Some(left_out) = set.get(LATE) {
            out += &format!("\n{left_out}\n");
        }
        for topic in &stale {
            out += &format!(
                "\ntopic {topic} {STALE_NOTICE}. promote compares its records; or delete it \
                 here, and it is copied again\n"
            );
        }
        if mirror.stage != Stage::Ending && behind.values().any(Option::is_none) {
            out += "\nBEHIND is - if a broker gets no response or an error from the source, as \
                 for a topic that was deleted there: see the broker's log\n";
        }
    }

    let unseen = set.get(LATE).into_iter().flat_map(|text| text.lines());
    let unseen = unseen
        .filter_map(|line| line.strip_prefix(UNSEEN).or_else(|| line.strip_prefix(POSTPONED)));
    warn(unseen.map(|line| Gap::Other(line.to_owned())));
    if mirror.stage != Stage::Ending {
        let unknown = behind.values().filter(|lag| lag.is_none()).count();
        let text = format!("the lag of {unknown} partition(s) is unknown");
        warn((unknown > 0).then_some(Gap::Other(text)));
    }

    if as_json {
        let notes: Vec<_> = out[notes_at..].lines().filter(|line| !line.is_empty()).collect();
        return Ok(crate::table::json(serde_json::json!({
            "source": mirror.source, "stage": mirror.stage.text(),
            "topics": table(&behind, &stale).objects(), "notes": notes,
        })));
    }
    Ok(out)
}

/// What a `stale` topic has missed is in no offset, so it never shows as complete.
fn table(behind: &Behind, stale: &BTreeSet<String>) -> Table {
    let mut topics: BTreeMap<&str, (i32, Option<i64>)> = BTreeMap::new();
    for (tp, behind) in behind {
        let (partitions, sum) = topics.entry(&tp.topic).or_insert((0, Some(0)));
        *partitions += 1;
        *sum = sum.zip(*behind).map(|(sum, more)| sum.saturating_add(more));
    }
    let row = |(topic, (partitions, behind)): (&str, (i32, Option<i64>))| {
        let behind = behind.filter(|count| *count > 0 || !stale.contains(topic));
        vec![Cell::from(topic), partitions.into(), behind.into()]
    };
    Table {
        columns: vec![
            ("TOPIC", Width::AtLeast(15)),
            ("PARTITIONS", Width::Fixed(10)),
            ("BEHIND", Width::Fixed(0)),
        ],
        rows: topics.into_iter().map(row).collect(),
    }
}

/// How long a promotion is waited for.
#[derive(Debug)]
pub(super) struct Timeout {
    timeout: Duration,
    signals: Vec<Signal>,
}

impl Timeout {
    /// From now on Ctrl-C ends the wait instead of the process, which has to withdraw its request.
    pub(super) fn new(timeout: Duration) -> Result<Self, AdminError> {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let signals = kinds.into_iter().map(signal).collect::<Result<_, _>>();
        Ok(Self {
            timeout,
            signals: signals.map_err(|e| {
                AdminError::usage(format!("failed to install signal handlers: {e}"))
            })?,
        })
    }

    /// Returns some time after a signal, if the cluster has kept the command waiting even so.
    pub(super) async fn abandoned(&mut self) -> AdminError {
        let signalled = |context: &mut Context<'_>| {
            let has_come = self.signals.iter_mut().any(|s| s.poll_recv(context).is_ready());
            if has_come { Poll::Ready(()) } else { Poll::Pending }
        };
        std::future::poll_fn(signalled).await;
        tokio::time::sleep(WITHDRAWAL_TIMEOUT).await;

        let last = "interrupted, and the promotion could not be withdrawn".to_owned();
        AdminError::NoNode { call: ApiKey::IncrementalAlterConfigs, last }
    }

    fn is_over(&mut self, waited: Duration) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        if self.signals.iter_mut().any(|signal| signal.poll_recv(&mut context).is_ready()) {
            self.timeout = Duration::ZERO;
        }
        waited >= self.timeout
    }
}

/// What a failover gives up.
pub(super) struct Loss {
    /// For the operator to read before it ends.
    pub(super) notice: String,
    /// The lines for its report: what the copy lacked while the source was well.
    pub(super) differences: String,
}

/// What a failover is about to give up, as far as the brokers report it at once.
pub(super) async fn loss(here: &mut Admin) -> Loss {
    let late = settings(here).await.ok().and_then(|mut set| set.remove(LATE)).unwrap_or_default();
    let (doubts, lacking): (Vec<_>, Vec<_>) =
        late.lines().partition(|line| line.starts_with(STOPPED) || line.starts_with(UNSEEN));
    let differences = lacking.iter().map(|line| format!("{DIFFERS}{line}\n")).collect();
    let (not_copied, left_out): (Vec<_>, Vec<_>) =
        lacking.into_iter().partition(|line| line.starts_with(NOT_COPIED));

    let query = async {
        let known = here.metadata(None).await?;
        behind(here, &known).await?.complete().map_err(AdminError::from)
    };
    let behind = tokio::time::timeout(PAUSE * 2, query).await.ok().and_then(Result::ok);
    // Before the first topic is created here, nothing is known.
    let behind = behind.filter(|all| !all.is_empty() && doubts.is_empty() && not_copied.is_empty());
    let records = match behind.and_then(|all| all.into_values().sum::<Option<i64>>()) {
        _ if !left_out.is_empty() => format!(
            "whole topics are missing here ({}), and perhaps records of others",
            left_out.join(". ")
        ),
        Some(count) => format!("{count} records at the source were known to be missing here"),
        None => "an unknown number of records at the source is missing here".to_owned(),
    };

    let doubts: String = doubts.iter().map(|line| format!("{line}\n")).collect();
    let notice = format!(
        "{doubts}{records}. Groups resume from the offsets last copied; a group that was not \
         copied yet has none. \
         Records were not compared: a source that went back to older disks can have \
         other records at the same offsets, and one that compacted under a temporary config while \
         the mirror was stopped has deleted keys that the copy keeps. \
         Schema validation is not copied: set it again on the topics that had it"
    );
    Loss { notice, differences }
}

/// Waits until clients may write, and returns the brokers' report. If `timeout` ends first, the copy goes on as before.
pub(super) async fn await_end(
    here: &mut Admin,
    mut timeout: Option<Timeout>,
) -> Result<String, AdminError> {
    let (begun, mut reported) = (Instant::now(), String::new());
    let mut ends = Offsets::new();
    let mut has_seen = false;
    let mut inspector = here.manager().silent();
    loop {
        let set = settings(here).await?;
        let report = set.get(REPORT);
        let Some(mirror) = Mirror::of(&set) else {
            if Mirror::watched(&set).is_none() {
                return Err(AdminError::usage("the mirror was deleted in the meantime"));
            }
            return Ok(lines(report));
        };
        // A broker may not have heard of this attempt yet, and show the report of an earlier one.
        let report = report.filter(|_| mirror.stage == Stage::Promoting);
        has_seen |= mirror.stage == Stage::Promoting;
        let differs = report.is_some_and(|report| report.starts_with(DIFFERS));
        let stopped = stopped(&set).filter(|_| timeout.is_some());
        let Wait { why, needs_only_time } = match mirror.stage {
            Stage::Ending => Wait::new("finishing open transactions"),
            Stage::Copying if has_seen && timeout.is_some() => {
                return Err(AdminError::usage(
                    "not promoted: the promotion timed out or was cancelled by another command",
                ));
            }
            _ if let Some(why) = &stopped => Wait::new(why.as_str()),
            _ if differs => Wait::new(
                "the clusters differ: resolve each difference, or add --accept-differences",
            ),
            _ => timely_reason(&mut inspector, &mut ends)
                .await?
                .map(Wait::new)
                .or_else(|| Wait::parse(report?))
                .unwrap_or_else(|| Wait::new("waiting for the mirror to catch up")),
        };
        let is_final = differs || stopped.is_some();
        let is_late =
            timeout.as_mut().is_some_and(|timeout| is_final || timeout.is_over(begun.elapsed()));
        if is_late && mirror.stage != Stage::Ending {
            match change(here, [(STAGE, Some(Stage::Copying.text().to_owned()))]).await {
                // The broker was first: the mirror ends.
                Err(e) if e.code() == Some(ErrorCode::InvalidConfig) => {}
                done => {
                    done?;
                    _ = print(&lines(report.filter(|_| differs)));
                    let state = if stopped.is_some() { "" } else { ", mirroring continues" };
                    // Only now: until the timeout, a quiet source is no fault.
                    let advice = if needs_only_time { ", so use a longer --timeout" } else { "" };
                    return Err(AdminError::Usage(format!("not promoted{state}: {why}{advice}")));
                }
            }
        }
        if why != reported {
            note(&why);
            reported = why;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// As [`reason`], which queries every broker: a frozen one must not hold up the timeout.
async fn timely_reason(here: &mut Admin, ends: &mut Offsets) -> Result<Option<String>, AdminError> {
    tokio::time::timeout(REASON_TIMEOUT, reason(here, ends)).await.unwrap_or_else(|_| {
        // Its connection may still owe a response.
        *here = here.manager().silent();
        Ok(Some("a broker of this cluster does not respond in time: see vltava doctor".to_owned()))
    })
}

/// Why a mirror does not end yet, and what to do about it. `ends`: where logs ended at the last look.
async fn reason(here: &mut Admin, ends: &mut Offsets) -> Result<Option<String>, AdminError> {
    let known = here.metadata(None).await?;
    let behind = match behind(here, &known).await?.complete() {
        Ok(behind) => behind,
        Err(gaps) => return Ok(Some(format!("{gaps}: see vltava doctor"))),
    };
    if let Some((tp, _)) = behind.iter().find(|(_, behind)| behind.is_none()) {
        return Ok(Some(format!(
            "no response from the source for {tp}: if that lasts, check that the source has it \
             with the same topic id and records. Only if the source is gone, use vltava mirror \
             failover"
        )));
    }
    let all: BTreeSet<TopicPartition> = behind.keys().cloned().collect();
    let now = known_offsets(here.offsets(&all, LATEST).await?);
    let stable = known_offsets(here.stable_ends(&all).await?);
    let before = std::mem::replace(ends, now);
    let grows = ends.iter().find(|(tp, end)| before.get(*tp).is_some_and(|old| old < *end));
    if let Some((tp, _)) = grows {
        return Ok(Some(format!("producers still write to {tp} at the source: stop them")));
    }
    let open = ends.iter().find(|(tp, end)| stable.get(*tp).is_some_and(|stable| stable < *end));
    if let Some((tp, _)) = open {
        if stale_topics(here, &known).await?.contains(&tp.topic) {
            return Ok(Some(format!(
                "a transaction is open in {tp}, whose copy was behind for longer than \
                 delete.retention.ms, so the source may have deleted its marker. If its producer \
                 has stopped, delete the topic here, and it is copied again"
            )));
        }
        return Ok(Some(format!(
            "a transaction is open in {tp}: stop its producer, or wait until it times out"
        )));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_with_unknown_parts_is_never_zero() {
        let lags = |all: &[Option<i64>]| -> Behind {
            (0..).zip(all).map(|(index, lag)| (TopicPartition::new("a", index), *lag)).collect()
        };
        assert_eq!(sum_lags(&lags(&[Some(0), Some(0)]), true), MirrorLag::Exact(0));
        assert_eq!(sum_lags(&lags(&[Some(3), None]), true), MirrorLag::AtLeast(3));
        assert_eq!(sum_lags(&lags(&[Some(0), None]), true), MirrorLag::Unknown);
        assert_eq!(sum_lags(&lags(&[Some(0)]), false), MirrorLag::Unknown);
        assert_eq!(sum_lags(&lags(&[]), true), MirrorLag::Unknown);
    }

    #[test]
    fn a_topic_is_behind_by_the_sum_of_its_partitions() {
        let tp = TopicPartition::new;
        let behind = [(tp("a", 0), Some(3)), (tp("a", 1), Some(4)), (tp("b", 0), None)].into();
        let lines = table(&behind, &BTreeSet::new()).lines();
        let fields: Vec<Vec<&str>> = lines.iter().map(|l| l.split_whitespace().collect()).collect();
        assert_eq!(fields[1..], [["a", "2", "7"], ["b", "1", "-"]]);
    }
}
