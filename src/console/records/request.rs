//! The parameters of the records view. Synchronous.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::{
    decoder::Decoder,
    text::{Form, Wanted},
};
use crate::{base::civil::Civil, query::Query};

/// How many partitions one view reads. Their positions have to fit into a URL.
pub(super) const PARTITIONS_MAX: i32 = 256;
const FIND_BYTES_MAX: usize = 1_000;

#[derive(Debug)]
pub(super) struct Request {
    pub(super) partitions: RangeInclusive<i32>,
    pub(super) offset: Option<i64>,
    /// In milliseconds since the Unix epoch.
    pub(super) time: Option<i64>,
    pub(super) wanted: Wanted,
    pub(super) is_backward: bool,
    pub(super) is_tail: bool,
    /// Whether only the record at `offset` is shown, at length.
    pub(super) is_single: bool,
    /// Where the previous page stopped, or the previous load of a tail ended.
    pub(super) cursor: BTreeMap<i32, i64>,
    pub(super) form: Form,
    /// For keys and for values.
    pub(super) decoders: [Decoder; 2],
}

impl Request {
    /// `count` is the number of the topic's partitions.
    ///
    /// # Errors
    /// The field, its value and the rule.
    pub(super) fn parse(query: &Query, count: i32, now_ms: i64) -> Result<Self, String> {
        let given = |name| Some(query.get(name).trim()).filter(|text| !text.is_empty());
        let offset = given("offset").map(|text| {
            let offset = text.parse().ok().filter(|offset| *offset >= 0);
            offset.ok_or_else(|| format!("Offset {text} is invalid: use a whole number from 0."))
        });
        let time = given("time").map(|text| {
            parse_time(text, now_ms).ok_or_else(|| {
                format!(
                    "Time {text} is invalid: use UTC as in 2026-01-31 14:30, an age as in 15m, 2h \
                     or 7d, or milliseconds since 1970."
                )
            })
        });
        let (offset, time, find) = (offset.transpose()?, time.transpose()?, query.get("find"));
        if find.len() > FIND_BYTES_MAX {
            return Err(format!(
                "The search text is too long: use {FIND_BYTES_MAX} bytes at most."
            ));
        }
        let is_tail = given("tail").is_some();
        let has_start = offset.is_some() || time.is_some();
        let is_backward = match given("order") {
            Some("newest") => true,
            Some("oldest") => false,
            None => !has_start,
            Some(other) => return Err(format!("Order {other} is invalid: use newest or oldest.")),
        };

        let form = Form::named(query.get("as"));
        let decoder = |field| Decoder::parse(field, query.get(field));
        Ok(Self {
            partitions: parse_partitions(given("partition"), count, query.get("topic"))?,
            offset,
            time,
            wanted: Wanted::parse(form, find)?,
            is_backward: is_backward || is_tail,
            is_tail,
            is_single: given("single").is_some() && offset.is_some(),
            cursor: parse_positions(query.get("at"))?.into_iter().collect(),
            form,
            decoders: [decoder("key-as")?, decoder("value-as")?],
        })
    }
}

/// One partition or a range; without either, all as far as they fit.
pub(super) fn parse_partitions(
    text: Option<&str>,
    count: i32,
    topic: &str,
) -> Result<RangeInclusive<i32>, String> {
    let Some(text) = text else { return Ok(0..=count.min(PARTITIONS_MAX) - 1) };
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first @ 0..), Ok(last))
            if first <= last && last < count && last - first < PARTITIONS_MAX =>
        {
            Ok(first..=last)
        }
        _ => Err(format!(
            "Partition {text} of {topic} does not exist: use 0 to {}, or a range of at most \
             {PARTITIONS_MAX}.",
            count - 1
        )),
    }
}

/// Partitions and offsets as `0-17.1-4`, which a URL does not escape.
pub(super) fn format_positions(positions: impl IntoIterator<Item = (i32, i64)>) -> String {
    let pairs = positions.into_iter().map(|(partition, offset)| format!("{partition}-{offset}"));
    pairs.collect::<Vec<_>>().join(".")
}

pub(crate) fn parse_positions(text: &str) -> Result<Vec<(i32, i64)>, String> {
    let pair = |pair: &str| {
        let (partition, offset) = pair.split_once('-')?;
        Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
    };
    let pairs: Option<_> = text.split_terminator('.').map(pair).collect();
    pairs.ok_or_else(|| "The position in this link is invalid: start the search again.".to_owned())
}

/// An age, epoch milliseconds, or a date with an optional time and zone, as this console, ISO 8601 and
/// logs write it.
pub fn parse_time(text: &str, now_ms: i64) -> Option<i64> {
    let digits =
        |text: &str| text.parse::<u32>().ok().filter(|_| !text.starts_with('+')).map(i64::from);
    for (unit, ms) in [('s', 1_000), ('m', 60_000), ('h', 3_600_000), ('d', 86_400_000)] {
        if let Some(age) = text.strip_suffix(unit).and_then(|count| digits(count.trim_end())) {
            return Some(now_ms.saturating_sub(age * ms).max(0));
        }
    }
    if let Ok(ms) = text.parse::<u64>() {
        return ms.try_into().ok();
    }
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, "0:0"));
    let date: Vec<_> = date.split('-').map(digits).collect::<Option<_>>()?;
    let [year, month, day] = date[..] else { return None };
    let clock = |text: &str| {
        let parts: Vec<_> = text.trim().split(':').map(digits).collect::<Option<_>>()?;
        match parts[..] {
            [hour @ ..24, minute @ ..60] => Some((hour * 60 + minute) * 60_000),
            [hour @ ..24, minute @ ..60, second @ ..60] => {
                Some(((hour * 60 + minute) * 60 + second) * 1000)
            }
            _ => None,
        }
    };
    let (time, zone) = match (time.split_once('+'), time.split_once('-')) {
        (Some((time, zone)), _) => (time, clock(zone)?),
        (_, Some((time, zone))) => (time, -clock(zone)?),
        _ => (time.trim_end_matches("UTC").trim_end_matches('Z'), 0),
    };
    let (time, fraction) = time.trim().split_once(['.', ',']).unwrap_or((time, "0"));
    let fraction = digits(fraction).and_then(|_| digits(&format!("{fraction:0<3.3}")))?;
    Some((Civil::midnight_ms(year, month, day)? + clock(time)? + fraction - zone).max(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_and_logs_write_them() {
        for (text, ms) in [
            ("1970-01-02", 86_400_000),
            ("1970-01-01 00:01", 60_000),
            ("1970-01-01 00:00:01,250", 1_250),
            ("1970-01-01T00:00:01.5Z", 1_500),
            ("1970-01-01T02:00:00+01:00", 3_600_000),
            ("1970-01-01 00:00 -00:30", 1_800_000),
            ("15m", 100_000),
            ("4000000000d", 0),
            ("1234", 1_234),
        ] {
            assert_eq!(parse_time(text, 1_000_000), Some(ms), "{text}");
        }
        for text in ["soon", "-5", "2026-02-30", "2026-01-01 24:00", "2026-01-01 1:1.é", "1.5h"] {
            assert_eq!(parse_time(text, 0), None, "{text}");
        }
    }

    #[test]
    fn a_wide_topic_is_read_in_parts_and_bad_values_are_named() {
        let parse = |query: &str| Request::parse(&Query::parse(query), 1_000, 0);
        assert_eq!(parse("").unwrap().partitions, 0..=255);
        assert_eq!(parse("partition=768-999").unwrap().partitions, 768..=999);
        let at = format_positions([(0, 17), (3, 4)]);
        assert_eq!(parse(&format!("at={at}")).unwrap().cursor, [(0, 17), (3, 4)].into());
        for (query, why) in [
            ("partition=0-999", "Partition 0-999"),
            ("partition=1000", "use 0 to 999"),
            ("offset=x", "Offset x"),
            ("at=0--1", "position"),
        ] {
            assert!(parse(query).unwrap_err().contains(why), "{query}");
        }
    }
}
