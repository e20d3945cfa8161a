//! Which restore point a command means, and `vltava restore list`.

use std::{fmt::Write as _, str::FromStr};

use serde_json::{Value, json};
use vltava_client::partial::Gap;

use super::Problem;
use crate::{
    backup::{
        Bucket,
        point::{Point, is_exact},
        status::{flaws, name_in},
    },
    base::{
        Uuid,
        civil::{parse_rfc3339, rfc3339},
    },
    config::tier::BACKUP_AGE,
    net::bucket::StoreError,
    pb::backup::{Header, Partition},
    tier::Tier,
    tools::output,
};

/// Headers that a search reads at once.
const HEADERS_AT_ONCE: usize = 64;
/// A shorter time without a point is no pause of the backup, whatever its age is set to.
const PAUSE_MS_MIN: i64 = 10_000;

/// The value of `--point`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PointChoice {
    Number(u64),
    /// The newest point whose cut is not later, in milliseconds since the Unix epoch.
    Time(i64),
}

impl FromStr for PointChoice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time = || parse_rfc3339(text).map(Self::Time);
        text.parse().ok().map(Self::Number).or_else(time).ok_or(
            "give a number from `vltava restore list`, or a time with its offset from UTC, such as \
             2026-03-01T14:05:00Z or 2026-03-01T15:05:00+01:00",
        )
    }
}

/// The point of a restore.
pub(super) struct Chosen {
    pub(super) point: Point,
    /// Whether the operator has named it by its number, and so accepts that it may not be exact.
    pub(super) is_named: bool,
    /// Of those that can be read.
    pub(super) newest: Point,
    /// The number of the oldest point that is kept.
    pub(super) oldest: u64,
    /// Of all kept points.
    numbers: Vec<u64>,
    /// Why it may not be the one that the operator means.
    pub(super) problems: Vec<Problem>,
}

impl Chosen {
    /// The numbers of the kept points before `point`.
    pub(super) fn before(&self, point: &Point) -> &[u64] {
        &self.numbers[..self.numbers.partition_point(|number| *number < point.header.number)]
    }
}

/// The kept points.
struct Listing {
    numbers: Vec<u64>,
    /// Of those that can be read.
    newest: Point,
    /// Why the last one cannot be read.
    unreadable: Option<StoreError>,
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn no_points(tier: &Tier) -> String {
    format!(
        "{} has no restore points: set {BACKUP_AGE}, and see `vltava backup status`. `vltava \
         restore plan` shows a backup without points",
        tier.store.url("")
    )
}

/// Forgets the deleted topics whose last point is not among `numbers`.
fn drop_expired(point: &mut Point, numbers: &[u64]) {
    point.body.departed.retain(|gone| numbers.binary_search(&gone.last_point).is_ok());
}

/// The newest of `numbers` that can be read. Any number of them may have another encryption key.
async fn newest_readable(tier: &Tier, numbers: &[u64]) -> Option<Point> {
    for some in numbers.rchunks(HEADERS_AT_ONCE) {
        for header in Bucket(tier).headers(some).await.into_iter().rev().flatten() {
            if let Ok(point) = Bucket(tier).point(header.number).await {
                return Some(point);
            }
        }
    }
    None
}

/// `None` if the bucket has no points.
async fn read_listing(tier: &Tier) -> Result<Option<Listing>, String> {
    let mut numbers = Bucket(tier).numbers().await.map_err(text)?;
    let Some((last, earlier)) = numbers.split_last() else { return Ok(None) };

    let (mut newest, unreadable) = match Bucket(tier).point(*last).await {
        Ok(point) => (point, None),
        Err(why) => match newest_readable(tier, earlier).await {
            Some(point) => (point, Some(why)),
            None => return Err(format!("no restore point can be read: {why}")),
        },
    };

    // A sweep may be deleting the others.
    numbers.retain(|number| *number >= newest.header.oldest);
    drop_expired(&mut newest, &numbers);
    Ok(Some(Listing { numbers, newest, unreadable }))
}

/// Why the point of `header` may lack much of what was written up to the time `ms`. `next` is the
/// point after it.
fn doubt_at(ms: i64, header: &Header, next: Option<&Result<Header, StoreError>>) -> Option<String> {
    let gap_ms = ms.saturating_sub(header.taken_ms);
    let why = match next {
        Some(Err(why)) => format!("the next point cannot be read: {why}"),
        _ if gap_ms <= header.age_ms.max(PAUSE_MS_MIN) => return None,
        Some(Ok(next)) => {
            format!(
                "the backup paused until point {}, as of {}",
                next.number,
                rfc3339(next.taken_ms)
            )
        }
        None => "the backup has written no point since".to_owned(),
    };

    let number = header.number;
    Some(format!(
        "point {number} is {} s older than {}, and {why}. Pass --point {number} to restore that",
        gap_ms / 1000,
        rfc3339(ms)
    ))
}

/// The last point up to the time `ms`, and any doubt about it. The wall clock can step back, so the
/// search goes by number, from the newest.
async fn number_at(tier: &Tier, numbers: &[u64], ms: i64) -> Result<(u64, Option<String>), String> {
    let mut next = None;
    for some in numbers.rchunks(HEADERS_AT_ONCE) {
        for header in Bucket(tier).headers(some).await.into_iter().rev() {
            if let Ok(found) = &header
                && found.taken_ms <= ms
            {
                return Ok((found.number, doubt_at(ms, found, next.as_ref())));
            }
            next = Some(header);
        }
    }

    let oldest = next.transpose().map_err(|why| format!("--point {}: {why}", rfc3339(ms)))?;
    let oldest_ms = oldest.map_or(ms, |header| header.taken_ms);
    Err(format!("--point {}: the oldest point is as of {}", rfc3339(ms), rfc3339(oldest_ms)))
}

/// `None` if the bucket has only a backup without points, or one that is newer than its points,
/// none of which is complete.
pub(super) async fn choose(
    tier: &Tier,
    choice: Option<PointChoice>,
) -> Result<Option<Chosen>, String> {
    let Some(Listing { numbers, newest, unreadable }) = read_listing(tier).await? else {
        return if choice.is_some() { Err(no_points(tier)) } else { Ok(None) };
    };
    let oldest = numbers.first().copied().unwrap_or(0);

    let (number, doubt) = match choice {
        Some(PointChoice::Number(number)) if numbers.contains(&number) => (number, None),
        Some(PointChoice::Number(number)) => {
            let last = numbers.last().unwrap_or(&0);
            return Err(format!("--point {number}: the bucket has the points {oldest} to {last}"));
        }
        Some(PointChoice::Time(ms)) => number_at(tier, &numbers, ms).await?,
        None => return choose_newest(tier, newest, numbers, unreadable).await,
    };
    let mut point = Bucket(tier).point(number).await.map_err(text)?;
    drop_expired(&mut point, &numbers);

    let is_named = matches!(choice, Some(PointChoice::Number(_)));
    let problems = doubt.into_iter().map(Problem::with_fix).collect();
    Ok(Some(Chosen { point, is_named, newest, oldest, numbers, problems }))
}

async fn choose_newest(
    tier: &Tier,
    newest: Point,
    numbers: Vec<u64>,
    unreadable: Option<StoreError>,
) -> Result<Option<Chosen>, String> {
    let Header { number, taken_ms, was_complete, .. } = newest.header;
    let accept = format!("Pass --point {number} to restore that");
    let newer = |why: StoreError| format!("a point after {number} cannot be read: {why}. {accept}");
    let mut problems: Vec<_> = match unreadable {
        // That point is not lost, so not even --ignore-problems skips it.
        Some(failed) if failed.is_request_failure() => return Err(newer(failed)),
        other => other.into_iter().map(newer).collect(),
    };

    match tier.newest_backup().await.ok().and_then(|(backup, _)| backup) {
        // That backup ended when points began, so each may have what the other lacks.
        Some(backup) if !was_complete && backup.taken_ms < taken_ms => problems.push(format!(
            "no point is complete, and the backup without points is older: its metadata is as of \
             {}, and point {number} as of {}. {accept}, or --no-points for the older backup",
            rfc3339(backup.taken_ms),
            rfc3339(taken_ms)
        )),
        Some(_) if !was_complete => return Ok(None),
        Some(backup) if backup.taken_ms > taken_ms => problems.push(format!(
            "the cluster ran on after point {number}, until at least {}, without restore \
             points. {accept}, or --no-points for what it has uploaded since",
            rfc3339(backup.taken_ms)
        )),
        _ => {}
    }

    let problems = problems.into_iter().map(Problem::with_fix).collect();
    let (point, oldest) = (newest.clone(), numbers.first().copied().unwrap_or(0));
    Ok(Some(Chosen { point, is_named: false, newest, oldest, numbers, problems }))
}

/// Names the kept point with records that `entry` of `point` has lost, as by an unclean election.
pub(super) fn lost_records(point: &Point, entry: &Partition, oldest: u64) -> Option<String> {
    let earlier = entry.forked_after;
    (earlier >= oldest.max(1)).then(|| {
        format!("the log of {} has lost records that point {earlier} has", name_in(point, entry))
    })
}

pub(super) fn describe(header: &Header) -> Value {
    json!({
        "number": header.number, "takenMs": header.taken_ms, "bytes": header.record_bytes,
        "exact": is_exact(header), "partitionsBehind": header.behind,
    })
}

/// The output of `vltava restore list`.
pub(crate) async fn list(tier: &Tier) -> Result<String, String> {
    let Listing { numbers, newest, .. } =
        read_listing(tier).await?.ok_or_else(|| no_points(tier))?;

    let mut points = Vec::new();
    let mut unreadable = Vec::new();
    let mut out = format!("{:>8}  {:24}  {:>10}  STATE\n", "POINT", "TIME", "MIB");
    for (number, header) in numbers.iter().zip(Bucket(tier).headers(&numbers).await) {
        points.push(match &header {
            Ok(header) => describe(header),
            Err(why) => {
                unreadable.push(why.to_string());
                json!({ "number": number, "error": why.to_string() })
            }
        });
        let (time, mib, state) = match header {
            Err(why) => ("-".to_owned(), 0, format!("unreadable: {why}")),
            Ok(header) => {
                let state = match header.behind {
                    _ if is_exact(&header) => "exact".to_owned(),
                    0 => "inexact".to_owned(),
                    behind => format!("inexact, {behind} partitions behind"),
                };
                (rfc3339(header.taken_ms), header.record_bytes.div_ceil(1 << 20), state)
            }
        };
        _ = writeln!(out, "{number:>8}  {time:24}  {mib:>10}  {state}");
    }

    let what = format!("{} of {} restore points", unreadable.len(), numbers.len());
    output::warn(unreadable.first().map(|why| Gap::unchecked(what, why)));

    let mut deleted = Vec::new();
    for gone in &newest.body.departed {
        let id = gone.id[..].try_into().map_or(Uuid::ZERO, Uuid);
        deleted.push(
            json!({ "topic": gone.name, "id": id.to_string(), "lastPoint": gone.last_point }),
        );
        _ = writeln!(out, "deleted after point {}: topic {} (id {id})", gone.last_point, gone.name);
    }
    let mut notes = flaws(&newest);
    let oldest = numbers.first().copied().unwrap_or(0);
    notes.extend(
        newest.body.partitions.iter().filter_map(|entry| lost_records(&newest, entry, oldest)),
    );
    for flaw in &notes {
        _ = writeln!(out, "note: in point {}, {flaw}", newest.header.number);
    }
    Ok(output::render(
        out,
        || json!({ "points": points, "deletedTopics": deleted, "notes": notes }),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_within_a_pause_of_the_backup_is_doubted() {
        let header =
            |number, taken_ms| Header { number, taken_ms, age_ms: 60_000, ..Header::default() };
        let before = header(4, 0);
        let after = Ok(header(5, 3_600_000));
        let unreadable = Err(StoreError::Missing("point".into()));

        assert_eq!(doubt_at(60_000, &before, Some(&after)), None);
        let doubt = doubt_at(900_000, &before, Some(&after)).unwrap();
        assert!(doubt.contains("900 s older") && doubt.contains("until point 5"), "{doubt}");
        assert!(doubt_at(900_000, &before, None).is_some());
        assert!(doubt_at(1, &before, Some(&unreadable)).is_some());
    }

    #[test]
    fn a_time_needs_its_offset() {
        assert_eq!("7".parse(), Ok(PointChoice::Number(7)));
        assert_eq!("1970-01-01T01:00:01+01:00".parse(), Ok(PointChoice::Time(1000)));
        assert_eq!("1970-01-01 00:00:01.5Z".parse(), Ok(PointChoice::Time(1500)));
        for text in ["1970-01-01T00:00:01", "1970-01-01", "-1", "yesterday", ""] {
            assert!(text.parse::<PointChoice>().is_err(), "{text}");
        }
    }
}
