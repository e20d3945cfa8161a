//! Compares the replicas of each partition by digest. This finds what no checksum can: batches that
//! are valid, but not the same everywhere.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use tokio::time::{Instant, sleep, sleep_until};

use super::{Partition, Report, Scope, brokers::Brokers, scan::Scan};
use crate::{
    admin::AdminError,
    args::joined,
    base::{ErrorCode, Offset},
    progress::Progress,
    wire::scrub::{DIGEST_BYTES, ScrubRange, ScrubRangeResult, ScrubRequest, action},
};

/// The total time that lagging replicas get to reach the high watermark.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// The least time for each group: a follower learns the high watermark with its next fetch.
const CATCH_UP_MIN: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(50);

/// One range as each replica has it.
type Digests = Vec<ScrubRangeResult>;

/// Brokers that share partitions. They get identical requests, so equal replicas stop at equal offsets.
struct Group<'a> {
    brokers: &'a mut Brokers,
    ids: &'a [i32],
    bytes_per_second: Option<i64>,
}

pub(super) async fn run(
    brokers: &mut Brokers,
    partitions: &[Partition],
    scan: &Scan,
    scope: &Scope,
    report: &mut Report,
) {
    let mut corrupt = BTreeSet::new();
    for (id, state) in &scan.states {
        corrupt.extend(state.corrupt.iter().map(|c| (*id, format!("{}-{}", c.topic, c.partition))));
    }
    let mut groups: BTreeMap<Vec<i32>, Vec<&Partition>> = BTreeMap::new();
    for partition in partitions {
        let mut ids = partition.state.replica_nodes.clone();
        for id in &ids {
            if !brokers.is_available(*id) && !brokers.failed.contains_key(id) {
                brokers.fail(*id, "it received replicas during the scrub; run it again");
            }
        }
        // The others are in the report already.
        ids.retain(|id| {
            brokers.is_available(*id) && !corrupt.contains(&(*id, partition.name.clone()))
        });
        ids.sort_unstable();
        groups.entry(ids).or_default().push(partition);
    }
    let bytes_per_second = scope.max_bytes_per_second;
    // A broker reads a MiB at a time.
    let chunk = usize::try_from(bytes_per_second.unwrap_or(i64::MAX).min(DIGEST_BYTES) >> 20)
        .unwrap_or(1)
        .max(1);
    let (mut progress, mut timeout) = (Progress::new(true), CATCH_UP_TIMEOUT);
    let (mut equal, mut compacted) = (0, Vec::new());
    for (ids, members) in &groups {
        let mut group = Group { brokers, ids, bytes_per_second };
        for members in members.chunks(chunk) {
            let began = Instant::now();
            let bounds = group.bounds(members, began + timeout.max(CATCH_UP_MIN), report).await;
            timeout = timeout.saturating_sub(began.elapsed());
            let mut open = Vec::new();
            for (partition, bounds) in bounds.into_iter().filter(|_| ids.len() > 1) {
                let from = highest(&bounds, |r| r.uncompacted_from);
                if from > highest(&bounds, |r| r.log_start) {
                    compacted.push(format!("{} below offset {from}", partition.name));
                }
                open.push((
                    partition,
                    from..bounds.iter().map(|r| r.high_watermark).min().unwrap_or(from),
                ));
            }
            loop {
                equal += open.extract_if(.., |(_, offsets)| offsets.start >= offsets.end).count();
                let Some((first, offsets)) = open.first() else { break };
                progress.show(|| {
                    format!(
                        "Compared {equal} of {} partitions; at {} offset {}",
                        partitions.len(),
                        first.name,
                        offsets.start
                    )
                });
                open = group.step(open, report).await;
            }
        }
    }
    if equal > 0 {
        report.checked.push(format!("the compared replicas of {equal} partitions are equal"));
    }
    if let count @ 1.. = compacted.len() {
        compacted.truncate(10);
        let more = if count > compacted.len() { ", …" } else { "" };
        report.notes.push(format!(
            "replicas compact independently, so the compacted part of {count} partitions was \
             verified by checksum but not compared: {}{more}",
            compacted.join(", ")
        ));
    }
}

fn highest(digests: &Digests, field: fn(&ScrubRangeResult) -> Offset) -> Offset {
    digests.iter().map(field).max().unwrap_or(0)
}

fn agree(a: &ScrubRangeResult, b: &ScrubRangeResult) -> bool {
    (a.digest, a.next) == (b.digest, b.next)
}

/// The offset that all replicas reached with the same digest.
fn equal_up_to(digests: &Digests) -> Option<Offset> {
    digests.first().filter(|first| digests.iter().all(|r| agree(first, r))).map(|first| first.next)
}

impl Group<'_> {
    async fn digests(&mut self, ranges: Vec<ScrubRange>) -> Vec<Result<Digests, String>> {
        let bytes_per_second = self.bytes_per_second.unwrap_or(0);
        let request = ScrubRequest {
            action: action::DIGEST,
            bytes_per_second,
            ranges,
            ..ScrubRequest::default()
        };
        let began = Instant::now();
        let responses = self.brokers.call(|id| self.ids.contains(&id).then_some(&request)).await;
        if let Some(rate) = self.bytes_per_second {
            let bytes = responses
                .values()
                .map(|r| r.bytes_done)
                .max()
                .unwrap_or(0)
                .clamp(0, 2 * DIGEST_BYTES);
            sleep_until(began + Duration::from_millis((bytes * 1000 / rate.max(1)).unsigned_abs()))
                .await;
        }
        let result = |id: &i32, at: usize| {
            let result = responses
                .get(id)
                .and_then(|r| r.ranges.get(at))
                .ok_or_else(|| format!("broker {id} failed"))?;
            AdminError::check(result.error_code, result.error_message.clone())
                .map_err(|e| format!("broker {id}: {e}"))?;
            Ok(result.clone())
        };
        (0..request.ranges.len())
            .map(|at| self.ids.iter().map(|id| result(id, at)).collect())
            .collect()
    }

    async fn digest(
        &mut self,
        partition: &Partition,
        offsets: &Range<Offset>,
    ) -> Result<Digests, String> {
        self.digests(vec![partition.range(offsets)])
            .await
            .pop()
            .unwrap_or_else(|| Err("no response".to_owned()))
    }

    /// The bounds of each log, once all replicas have what was committed at the first request.
    async fn bounds<'p>(
        &mut self,
        partitions: &[&'p Partition],
        deadline: Instant,
        report: &mut Report,
    ) -> Vec<(&'p Partition, Digests)> {
        let mut waiting: Vec<_> = partitions.iter().map(|p| (*p, None)).collect();
        let mut out = Vec::new();
        loop {
            let results =
                self.digests(waiting.iter().map(|(p, _)| p.range(&(0..0))).collect()).await;
            for ((partition, committed), result) in
                std::mem::take(&mut waiting).into_iter().zip(results)
            {
                let name = &partition.name;
                let Ok(bounds) =
                    result.map_err(|why| report.unchecked.push(format!("{name}: {why}")))
                else {
                    continue;
                };
                let committed = committed.unwrap_or_else(|| highest(&bounds, |r| r.high_watermark));
                if let Some((id, behind)) =
                    self.ids.iter().zip(&bounds).find(|(_, r)| r.high_watermark < committed)
                {
                    if Instant::now() < deadline {
                        waiting.push((partition, Some(committed)));
                        continue;
                    }
                    report.unchecked.push(format!(
                        "{name}: offsets {} to {} were not compared: broker {id} has not caught up",
                        behind.high_watermark,
                        committed - 1
                    ));
                }
                out.push((partition, bounds));
            }
            if waiting.is_empty() {
                return out;
            }
            sleep(POLL).await;
        }
    }

    /// Compares the beginning of each range. Returns the rest, except of partitions that it reported.
    async fn step<'p>(
        &mut self,
        open: Vec<(&'p Partition, Range<Offset>)>,
        report: &mut Report,
    ) -> Vec<(&'p Partition, Range<Offset>)> {
        let results =
            self.digests(open.iter().map(|(p, offsets)| p.range(offsets)).collect()).await;
        let mut rest = Vec::new();
        for ((partition, offsets), result) in open.into_iter().zip(results) {
            if let Some(next) =
                result.as_ref().ok().and_then(equal_up_to).filter(|next| *next > offsets.start)
            {
                rest.push((partition, next..offsets.end));
                continue;
            }
            let finding = match result {
                Ok(digests) => self.narrow(partition, &offsets, &digests).await,
                Err(why) => Err(why),
            };
            // Retention or compaction may have overtaken the comparison.
            let from = self
                .digest(partition, &(0..0))
                .await
                .map(|bounds| highest(&bounds, |r| r.uncompacted_from));
            match (from, finding) {
                (Ok(from), _) if from > offsets.start => rest.push((partition, from..offsets.end)),
                (Ok(_), Ok(finding)) => report.corrupt.push(finding),
                (Err(why), _) | (_, Err(why)) => report.unchecked.push(format!(
                    "{}: not compared from offset {}: {why}",
                    partition.name, offsets.start
                )),
            }
        }
        rest
    }

    async fn differs(
        &mut self,
        partition: &Partition,
        mut offsets: Range<Offset>,
    ) -> Result<bool, String> {
        while !offsets.is_empty() {
            match equal_up_to(&self.digest(partition, &offsets).await?) {
                Some(next) if next > offsets.start => offsets.start = next,
                Some(_) => return Err("the digest made no progress".to_owned()),
                None => return Ok(true),
            }
        }
        Ok(false)
    }

    /// Has `brokers` mark `offsets` corrupt. Returns whether all did.
    async fn distrust(
        &mut self,
        partition: &Partition,
        offsets: Range<Offset>,
        brokers: &[i32],
    ) -> bool {
        // A compaction that began meanwhile explains the difference.
        let bounds = self.digest(partition, &(0..0)).await;
        if !bounds.is_ok_and(|bounds| highest(&bounds, |r| r.uncompacted_from) <= offsets.start) {
            return false;
        }
        let ranges = vec![partition.range(&offsets)];
        let request = ScrubRequest { action: action::DISTRUST, ranges, ..ScrubRequest::default() };
        let responses = self.brokers.call(|id| brokers.contains(&id).then_some(&request)).await;
        let results = responses.values().flat_map(|response| &response.ranges);
        results.filter(|r| r.error_code == ErrorCode::None).count() == brokers.len()
    }

    /// Bisects for the first and the last offset that differ. Returns the finding and its fix.
    async fn narrow(
        &mut self,
        partition: &Partition,
        offsets: &Range<Offset>,
        digests: &Digests,
    ) -> Result<(String, String), String> {
        let (mut first, mut end) = (offsets.start, offsets.end);
        while first + 1 < end {
            let middle = first.midpoint(end);
            if self.differs(partition, first..middle).await? {
                end = middle
            } else {
                first = middle
            }
        }
        let (mut last, mut end) = (first, offsets.end);
        while last + 1 < end {
            let middle = last.midpoint(end);
            if self.differs(partition, middle..end).await? { last = middle } else { end = middle }
        }
        // A digest covers whole batches, so `first` is the last offset of one. Find where it begins.
        let (mut low, end) = (offsets.start, first + 1);
        let batch = self.digest(partition, &(first..end)).await?;
        while low < first {
            let middle = low.midpoint(first);
            let longer = self.digest(partition, &(middle..end)).await?;
            if longer.iter().zip(&batch).all(|(a, b)| agree(a, b)) {
                first = middle
            } else {
                low = middle + 1
            }
        }
        let in_majority = |r: &ScrubRangeResult| {
            2 * digests.iter().filter(|other| agree(r, other)).count() > digests.len()
        };
        let outvoted: Vec<_> = self
            .ids
            .iter()
            .zip(digests)
            .filter(|(_, r)| !in_majority(r))
            .map(|(id, _)| *id)
            .collect();
        let (odd, has_majority) = (joined(outvoted.iter()), digests.iter().any(in_majority));
        let marked = has_majority && self.distrust(partition, first..last + 1, &outvoted).await;
        let name = &partition.name;
        let what = format!("{name}: the replicas differ at offsets {first} to {last}");
        let refetch = format!(
            "move its directory {name} out of the log directory and start it: it fetches the \
             partition again"
        );
        Ok(match has_majority {
            true => (
                format!("{what}: broker {odd} disagrees with the majority"),
                match marked {
                    true => {
                        "it is being repaired from the others; scrub again to verify".to_owned()
                    }
                    false => format!("stop broker {odd}, {refetch}"),
                },
            ),
            false => (
                format!("{what}: brokers {odd} have no majority"),
                format!(
                    "find the wrong replica with `vltava dump-log`; stop its broker, {refetch}"
                ),
            ),
        })
    }
}
