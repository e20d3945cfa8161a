//! Offsets as CSV, which `--export` writes and `--from-file` reads: `topic,partition,offset` for one
//! group, `group,topic,partition,offset` for several (`CsvUtils`, over Jackson's CSV). It is also
//! read as spreadsheets save it: with another separator, a header, and empty cells after the table.

use std::{collections::BTreeMap, fmt::Write as _};

use vltava_search::number::parse_grouped;

use crate::admin::partitions::TopicPartition;

/// Offsets by group.
pub(crate) type Plan = BTreeMap<String, BTreeMap<TopicPartition, i64>>;

/// Text that is longer is quoted without a look at it.
const LOOKED_AT_MAX: usize = 24;

/// Kafka's comes first, because a group's name may have the others.
const SEPARATORS: [u8; 3] = *b",;\t";
const COLUMNS: [&str; 4] = ["group", "topic", "partition", "offset"];

/// The lines of `plan`.
pub(crate) fn text(plan: &Plan, with_group: bool) -> String {
    let mut out = String::new();
    for (group, offsets) in plan {
        for (tp, offset) in offsets {
            if with_group {
                out += &(quoted(group) + ",");
            }
            let _ = writeln!(out, "{},{},{offset}", quoted(&tp.topic), tp.partition);
        }
    }
    out
}

/// The offsets that `text` has; lines without a group are for `group`.
///
/// # Errors
/// One line with the number of the line that is none.
pub(super) fn parse(text: &str, group: Option<&str>) -> Result<Plan, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut furthest = BadRow::default();
    for separator in SEPARATORS {
        match parse_with(&text, separator, group) {
            Ok(plan) => return Ok(plan),
            Err(bad) => furthest = furthest.max(bad),
        }
    }

    let (before, rest) = text.split_at(furthest.start);
    Err(format!(
        "Line {} is not topic,partition,offset (preceded by the group if there are several): {}{}",
        before.matches('\n').count() + 1,
        rest.lines().next().unwrap_or_default(),
        furthest.hint.unwrap_or_default()
    ))
}

/// The first row that a separator cannot read. The greatest is that of the most likely separator.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct BadRow {
    /// Its byte offset in the text.
    start: usize,
    hint: Option<String>,
}

fn parse_with(text: &str, separator: u8, group: Option<&str>) -> Result<Plan, BadRow> {
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let (mut plan, mut record) = (Plan::new(), csv::StringRecord::new());
    loop {
        // The reader skips empty lines.
        let rest = text.get(reader.position().byte() as usize..).unwrap_or_default();
        let rest = rest.trim_start_matches('\n');
        let bad = |hint| BadRow { start: text.len() - rest.len(), hint };
        if !reader.read_record(&mut record).map_err(|_| bad(None))? {
            return Ok(plan);
        }

        let mut cells: Vec<String> = record.iter().map(str::to_owned).collect();
        while cells.pop_if(|cell| cell.trim().is_empty()).is_some() {}
        let names_separator = matches!(rest.as_bytes(), [b's', b'e', b'p', b'=', _, b'\n', ..]);
        if cells.is_empty() || names_separator || is_header(&cells) {
            continue;
        }

        let row = parse_row(&cells, group);
        let (group, tp, offset) = row.ok_or_else(|| bad(ambiguous_offset(&cells)))?;
        plan.entry(group.to_owned()).or_default().insert(tp, offset);
    }
}

/// Only that of these columns in this order: any other would be misread.
fn is_header(cells: &[String]) -> bool {
    let names: Vec<_> = cells.iter().map(|cell| cell.trim().to_lowercase()).collect();
    names == COLUMNS || names == COLUMNS[1..]
}

fn parse_row<'a>(
    cells: &'a [String],
    group: Option<&'a str>,
) -> Option<(&'a str, TopicPartition, i64)> {
    let (group, topic, partition, offset) = match cells {
        [group, topic, partition, offset] => (group.as_str(), topic, partition, offset),
        [topic, partition, offset] => (group?, topic, partition, offset),
        _ => return None,
    };

    // Quotes after a space are part of a CSV field, but no topic or number has any.
    let [topic, partition, offset] = [topic, partition, offset].map(|c| c.trim().trim_matches('"'));
    // Data frames write whole numbers so.
    let [partition, offset] = [partition, offset].map(|n| n.strip_suffix(".0").unwrap_or(n));
    let tp = TopicPartition::new(topic, parse_grouped(partition)?);
    let is_named = !group.is_empty() && !topic.is_empty();
    is_named.then_some((group, tp, parse_grouped(offset)?))
}

fn ambiguous_offset(cells: &[String]) -> Option<String> {
    let offset = cells.get(2..)?.last()?.trim();
    let is_numeric = offset.chars().all(|c| c.is_ascii_digit() || ".,E+".contains(c));
    (is_numeric && offset.contains(['.', ',']))
        .then(|| format!(". The offset {offset} is ambiguous: write only its digits"))
}

/// Quotes as Jackson does, so that the output equals Kafka's. No quoting style of `csv` does that.
fn quoted(text: &str) -> String {
    // Everything up to a comma is.
    let plain = text.chars().count() <= LOOKED_AT_MAX && text.chars().all(|c| c > ',');
    if plain { text.to_owned() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let offsets =
            BTreeMap::from([(TopicPartition::new("t", 0), 5), (TopicPartition::new("t", 1), 7)]);
        let one = Plan::from([("g".to_owned(), offsets.clone())]);
        assert_eq!(text(&one, false), "t,0,5\nt,1,7\n");
        assert_eq!(parse(&text(&one, false), Some("g")).unwrap(), one);
        assert_eq!(parse("\"t\", \"0\", \"5\"\nt, 1, 7", Some("g")).unwrap(), one);
        let odd =
            Plan::from([("a \"b\", c".to_owned(), offsets.clone()), ("g".to_owned(), offsets)]);
        assert!(text(&odd, true).starts_with("\"a \"\"b\"\", c\",t,0,5\n"));
        assert_eq!(parse(&text(&odd, true), None).unwrap(), odd);
    }

    #[test]
    fn what_spreadsheets_save_is_read() {
        let plan = parse("t,0,1243", Some("g")).unwrap();
        for text in [
            "t;0;1243",
            "sep=,\rt,0.0,1243.0\r",
            "t\t0\t1243",
            "t,0,1243,\n,,,",
            "sep=;\nGroup;Topic;Partition;Offset\n\"g\";\"t\";0;1\u{a0}243;;",
            "topic,partition,offset\n t , 0 , 1243",
        ] {
            assert_eq!(parse(text, Some("g")).unwrap(), plan, "{text}");
        }
        for text in ["t;0;1,243", "t,0,1.243", "t,0,\"1,243\"", "t;0;1,2E+11"] {
            assert!(parse(text, Some("g")).unwrap_err().contains("is ambiguous"), "{text}");
        }
        assert!(parse("topic,offset,partition\nt,5,0", Some("g")).is_err());
    }

    #[test]
    fn a_line_that_is_none_is_named() {
        for bad in ["t,0", "t,x,1", "t,0,1\nt", "g,t,0,1,2"] {
            assert!(parse(bad, Some("g")).unwrap_err().starts_with("Line "), "{bad}");
        }
        let error = parse("t;0;1\r\n\r\nt;x;1\r\n", Some("g")).unwrap_err();
        assert!(error.starts_with("Line 3 ") && error.ends_with(": t;x;1"), "{error}");
        assert!(parse("t,0,1", None).is_err());
        assert!(parse("t,0,1\r\n\r\n", Some("g")).is_ok());
    }
}
