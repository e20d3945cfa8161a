//! Which restore point a command means, and `vltava restore list`.

use std::{fmt::Write as _, str::FromStr};

use serde_json::{Value, json};

use crate::{
    backup::{
        Bucket, Newest,
        point::{Point, is_exact},
        status::flaws,
    },
    base::{
        Uuid,
        civil::{parse_rfc3339, rfc3339},
    },
    config::tier::BACKUP_AGE,
    pb::backup::Header,
    tier::Tier,
    tools::output,
};

/// Headers that a search by time reads at once.
const HEADERS_AT_ONCE: usize = 64;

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
    pub(super) newest: Point,
    /// Why it may not be the one that the operator means.
    pub(super) problems: Vec<String>,
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn no_points(tier: &Tier) -> String {
    format!(
        "{} has no restore points: set {BACKUP_AGE}, and see `vltava backup status`",
        tier.store.url("")
    )
}

/// Forgets the deleted topics whose last point is not among `numbers`.
fn drop_expired(point: &mut Point, numbers: &[u64]) {
    point.body.departed.retain(|gone| numbers.binary_search(&gone.last_point).is_ok());
}

/// The wall clock can step back, so the search goes by number, from the newest.
async fn number_at(tier: &Tier, numbers: &[u64], ms: i64) -> Result<u64, String> {
    let mut oldest_ms = ms;
    for some in numbers.rchunks(HEADERS_AT_ONCE) {
        for header in Bucket(tier).headers(some).await.into_iter().rev() {
            let header = header.map_err(|e| format!("{e}: pass --point with a number"))?;
            if header.taken_ms <= ms {
                return Ok(header.number);
            }
            oldest_ms = header.taken_ms;
        }
    }
    Err(format!("--point {}: the oldest point is as of {}", rfc3339(ms), rfc3339(oldest_ms)))
}

/// `None` if the bucket has only the backup of 0.4.0, or its first points are not complete yet.
pub(super) async fn choose(
    tier: &Tier,
    choice: Option<PointChoice>,
) -> Result<Option<Chosen>, String> {
    let Newest { mut numbers, point, problems } = Bucket(tier).newest().await.map_err(text)?;
    let Some(mut newest) = point else {
        return match (problems.first(), choice) {
            (Some(why), _) => Err(format!("no restore point can be read: {why}")),
            (None, Some(_)) => Err(no_points(tier)),
            (None, None) => Ok(None),
        };
    };
    // A sweep may be deleting the others.
    numbers.retain(|number| *number >= newest.header.oldest);
    drop_expired(&mut newest, &numbers);

    let number = match choice {
        Some(PointChoice::Number(number)) if numbers.contains(&number) => number,
        Some(PointChoice::Number(number)) => {
            let (first, last) = (numbers.first().unwrap_or(&0), newest.header.number);
            return Err(format!("--point {number}: the bucket has the points {first} to {last}"));
        }
        Some(PointChoice::Time(ms)) => number_at(tier, &numbers, ms).await?,
        None => return choose_newest(tier, newest, &problems).await,
    };
    let mut point = Bucket(tier).point(number).await.map_err(text)?;
    drop_expired(&mut point, &numbers);
    let is_named = matches!(choice, Some(PointChoice::Number(_)));
    Ok(Some(Chosen { point, is_named, newest, problems: Vec::new() }))
}

async fn choose_newest(
    tier: &Tier,
    newest: Point,
    unreadable: &[impl ToString],
) -> Result<Option<Chosen>, String> {
    let Header { number, taken_ms, was_complete, .. } = newest.header;
    let accept = format!("Pass --point {number} to restore that");
    let newer = |why: &_| {
        format!("a point after {number} cannot be read: {}. {accept}", ToString::to_string(why))
    };
    let mut problems: Vec<_> = unreadable.iter().map(newer).collect();

    match tier.newest_backup().await.ok().and_then(|(backup, _)| backup) {
        Some(_) if !was_complete => return Ok(None),
        Some(backup) if backup.taken_ms > taken_ms => problems.push(format!(
            "the cluster ran on after point {number}, until at least {}, without restore \
             points. {accept}, or --no-points for what it has uploaded since",
            rfc3339(backup.taken_ms)
        )),
        _ => {}
    }
    Ok(Some(Chosen { point: newest.clone(), is_named: false, newest, problems }))
}

pub(super) fn describe(header: &Header) -> Value {
    json!({
        "number": header.number, "takenMs": header.taken_ms, "bytes": header.record_bytes,
        "exact": is_exact(header), "partitionsBehind": header.behind,
    })
}

/// The output of `vltava restore list`.
pub(crate) async fn list(tier: &Tier) -> Result<String, String> {
    let Newest { mut numbers, point, problems } = Bucket(tier).newest().await.map_err(text)?;
    let mut newest = point.ok_or_else(|| problems.first().map_or_else(|| no_points(tier), text))?;
    numbers.retain(|number| *number >= newest.header.oldest);
    drop_expired(&mut newest, &numbers);

    let mut points = Vec::new();
    let mut out = format!("{:>8}  {:24}  {:>10}  STATE\n", "POINT", "TIME", "MIB");
    for (number, header) in numbers.iter().zip(Bucket(tier).headers(&numbers).await) {
        points.push(match &header {
            Ok(header) => describe(header),
            Err(why) => json!({ "number": number, "error": why.to_string() }),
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

    let mut deleted = Vec::new();
    for gone in &newest.body.departed {
        let id = gone.id[..].try_into().map_or(Uuid::ZERO, Uuid);
        deleted.push(
            json!({ "topic": gone.name, "id": id.to_string(), "lastPoint": gone.last_point }),
        );
        _ = writeln!(out, "deleted after point {}: topic {} (id {id})", gone.last_point, gone.name);
    }
    for flaw in flaws(&newest) {
        _ = writeln!(out, "note: in point {}, {flaw}", newest.header.number);
    }
    Ok(output::render(
        out,
        || json!({ "points": points, "deletedTopics": deleted, "notes": flaws(&newest) }),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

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
