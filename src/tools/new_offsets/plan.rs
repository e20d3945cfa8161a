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
const SEPARATORS: [char; 3] = [',', ';', '\t'];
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
    let mut plan = Plan::new();
    for (at, line) in text.lines().flat_map(|line| line.split('\r')).enumerate() {
        let readings = SEPARATORS.map(|separator| cells(line, separator));
        if line.strip_prefix("sep=").is_some_and(|rest| rest.len() == 1)
            || readings.iter().any(|cells| cells.is_empty() || is_header(cells))
        {
            continue;
        }

        let row = readings.iter().find_map(|cells| parse_row(cells, group));
        let (group, tp, offset) = row.ok_or_else(|| {
            let form = "topic,partition,offset (preceded by the group if there are several)";
            let ambiguity = readings.iter().find_map(|cells| ambiguous_offset(cells));
            format!("Line {} is not {form}: {line}{}", at + 1, ambiguity.unwrap_or_default())
        })?;
        plan.entry(group.to_owned()).or_default().insert(tp, offset);
    }
    Ok(plan)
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

    // Data frames write whole numbers so.
    let [partition, offset] = [partition, offset].map(|n| n.strip_suffix(".0").unwrap_or(n));
    let tp = TopicPartition::new(topic.trim(), parse_grouped(partition)?);
    let is_named = !group.is_empty() && !topic.trim().is_empty();
    is_named.then_some((group, tp, parse_grouped(offset)?))
}

fn ambiguous_offset(cells: &[String]) -> Option<String> {
    let offset = cells.get(2..)?.last()?.trim();
    let is_numeric = offset.chars().all(|c| c.is_ascii_digit() || ".,E+".contains(c));
    (is_numeric && offset.contains(['.', ',']))
        .then(|| format!(". The offset {offset} is ambiguous: write only its digits"))
}

fn quoted(text: &str) -> String {
    // Everything up to a comma is.
    let plain = text.chars().count() <= LOOKED_AT_MAX && text.chars().all(|c| c > ',');
    if plain { text.to_owned() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
}

/// Without the empty ones at the end.
fn cells(line: &str, separator: char) -> Vec<String> {
    let (mut out, mut quoted) = (vec![String::new()], false);
    let mut rest = line.chars().peekable();
    while let Some(c) = rest.next() {
        let field = out.last_mut();
        match c {
            '"' if quoted && rest.peek() == Some(&'"') => {
                rest.next();
                field.into_iter().for_each(|f| f.push('"'));
            }
            '"' => quoted = !quoted,
            c if c == separator && !quoted => out.push(String::new()),
            c => field.into_iter().for_each(|f| f.push(c)),
        }
    }

    while out.pop_if(|cell| cell.trim().is_empty()).is_some() {}
    out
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
        assert!(parse("t,0,1", None).is_err());
        assert!(parse("t,0,1\r\n\r\n", Some("g")).is_ok());
    }
}
