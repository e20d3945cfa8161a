//! The parameters of the records view. Synchronous.

use std::{collections::BTreeMap, ops::RangeInclusive};

use vltava_search::{
    Search,
    number::parse_grouped,
    text::Wanted,
    time::{TIME_RULE, parse_time},
};

use super::tally::{self, Tally};
use crate::query::Query;

/// How many partitions one view reads. Their positions have to fit into a URL.
pub(super) const PARTITIONS_MAX: i32 = 256;
const FIND_BYTES_MAX: usize = 1_000;
const COLUMNS_MAX: usize = 8;
const INVALID_LINK: &str = "The position in this link is invalid: start the search again.";

#[derive(Debug, Clone)]
pub(super) struct Request {
    pub(super) partitions: RangeInclusive<i32>,
    pub(super) offset: Option<i64>,
    /// In milliseconds since the Unix epoch.
    pub(super) time: Option<i64>,
    /// The first time that no longer matches.
    pub(super) until: Option<i64>,
    pub(super) search: Search,
    /// Only the dead letters of this exception match.
    pub(super) exception: Option<String>,
    /// Whether the matches are only counted, by their exceptions.
    pub(super) is_grouped: bool,
    /// Whether a download or a replay leaves out what the search cannot decode.
    pub(super) skips: bool,
    /// The fields that are shown in place of the value.
    pub(super) columns: Vec<String>,
    pub(super) is_backward: bool,
    pub(super) is_tail: bool,
    /// Whether only the record at `offset` is shown, at length.
    pub(super) is_single: bool,
    /// Where the previous page stopped, or the previous load of a tail ended.
    pub(super) cursor: BTreeMap<i32, i64>,
    /// Of the earlier requests of this search.
    pub(super) so_far: Option<Tally>,
}

impl Request {
    /// Whether it may have to read many more records than it shows.
    pub(super) fn is_search(&self) -> bool {
        self.search.wanted != Wanted::All
            || self.until.is_some()
            || self.exception.is_some()
            || self.is_grouped
    }

    /// Timestamps can be out of order, so offsets are not enough.
    pub(super) fn covers(&self, timestamp: i64) -> bool {
        self.time.is_none_or(|from| from <= timestamp) && self.until.is_none_or(|to| timestamp < to)
    }

    /// `count` is the number of the topic's partitions.
    ///
    /// # Errors
    /// The field, its value and the rule.
    pub(super) fn parse(query: &Query, count: i32, now_ms: i64) -> Result<Self, String> {
        let given = |name| Some(query.get(name).trim()).filter(|text| !text.is_empty());
        let offset = given("offset").map(|text| {
            let offset = parse_grouped(text).filter(|offset: &i64| *offset >= 0);
            offset.ok_or_else(|| format!("Offset {text} is invalid: use a whole number from 0."))
        });
        let offset = offset.transpose()?;

        let parse = |text| {
            parse_time(text, now_ms).ok_or_else(|| format!("Time {text} is invalid: {TIME_RULE}."))
        };
        let time = given("time").map(parse).transpose()?;
        let until = given("until").map(parse).transpose()?;
        if time.zip(until).is_some_and(|(from, to)| from >= to) {
            return Err("The times are invalid: From time must be before To time.".to_owned());
        }

        let find = query.get("find");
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

        let [topic, form, key_as, value_as] =
            ["topic", "as", "key-as", "value-as"].map(|name| query.get(name));
        let so_far = given(tally::FIELD).map(serde_json::from_str).transpose();
        Ok(Self {
            partitions: parse_partitions(given("partition"), count, topic)?,
            offset,
            time,
            until,
            search: Search::new(topic, find, form, key_as, value_as)?,
            exception: given("exception").map(str::to_owned),
            is_grouped: given("grouped").is_some(),
            skips: given("undecodable") == Some("skip"),
            columns: parse_columns(query.get("columns"))?,
            is_backward: is_backward || is_tail,
            is_tail,
            is_single: given("single").is_some() && offset.is_some(),
            cursor: parse_positions(query.get("at"))?.into_iter().collect(),
            so_far: so_far.map_err(|_| INVALID_LINK)?,
        })
    }
}

fn parse_columns(text: &str) -> Result<Vec<String>, String> {
    let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
    let names: Vec<_> = names.map(str::to_owned).collect();
    if names.len() > COLUMNS_MAX || text.len() > FIND_BYTES_MAX {
        return Err(format!("There are too many columns: name {COLUMNS_MAX} fields at most."));
    }
    Ok(names)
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
    pairs.ok_or_else(|| INVALID_LINK.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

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
