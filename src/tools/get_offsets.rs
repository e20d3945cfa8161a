//! `kafka-get-offsets`: where partitions begin and end, or what came first since a time
//! (`GetOffsetShell`).

use std::{collections::BTreeSet, process::ExitCode};

use clap::Parser;
use vltava_client::{partial::Gap, pattern::TopicPattern};

use super::{
    admin::{self, Admin, AdminError, partitions::TopicPartition},
    output::{accept, finish, note, record_failure, warn},
    table::{Table, Width, json},
    topics,
};
use crate::bootstrap::Servers;

/// The names of ListOffsets' timestamps that are none.
const TIMES: [(&str, i64); 6] = [
    ("latest", -1),
    ("earliest", -2),
    ("max-timestamp", -3),
    ("earliest-local", -4),
    ("latest-tiered", -5),
    ("earliest-pending-upload", -6),
];

/// An interactive shell for getting topic-partition offsets.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// The partitions, as topic1:1,topic2:0-3,topic3,topic4:5-,topic5:-3. Topics are regular
    /// expressions; the upper bound of a range is exclusive.
    #[arg(long, value_name = "PATTERNS")]
    topic_partitions: Option<String>,
    /// The topic, or a regular expression. Default: all.
    #[arg(long)]
    topic: Option<String>,
    /// The partitions, as 0,1. Default: all.
    #[arg(long, value_name = "IDS")]
    partitions: Option<String>,
    /// -1 or latest, -2 or earliest, -3 or max-timestamp, -4 or earliest-local, -5 or
    /// latest-tiered, -6 or earliest-pending-upload, or a timestamp in milliseconds since the Unix
    /// epoch for the first record at or after it.
    #[arg(long, default_value = "latest", allow_negative_numbers = true)]
    time: String,
    /// Exclude internal topics.
    #[arg(long)]
    exclude_internal_topics: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Partitions of topics: `lowest` is one of them, `beyond` none.
#[derive(Debug)]
struct Pattern {
    topic: TopicPattern,
    partitions: Partitions,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Partitions {
    Range {
        lowest: i32,
        beyond: i32,
    },
    /// All, if there are none.
    Of(BTreeSet<i32>),
}

impl Pattern {
    fn has(&self, tp: &TopicPartition) -> Result<bool, AdminError> {
        let named = match &self.partitions {
            Partitions::Range { lowest, beyond } => (*lowest..*beyond).contains(&tp.partition),
            Partitions::Of(list) => list.is_empty() || list.contains(&tp.partition),
        };
        Ok(named && self.topic.is_match(&tp.topic).map_err(AdminError::Usage)?)
    }
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    finish(carry_out(a).map_err(|e| format!("Error occurred: {}", e.with_class())))
}

fn carry_out(a: &Arguments) -> Result<String, AdminError> {
    let mut admin = a.servers.admin(None)?;
    let patterns = patterns(a)?;
    let time = timestamp(&a.time)?;
    let mut found = admin::run(find(&mut admin, a, &patterns, time))?;
    // By their names as text: 10 comes before 2.
    found.sort_by_cached_key(|(tp, _)| tp.to_string());
    if !a.json {
        let line = |(tp, offset): &(TopicPartition, i64)| {
            format!("{}:{}:{offset}\n", tp.topic, tp.partition)
        };
        return Ok(found.iter().map(line).collect());
    }
    let columns = ["TOPIC", "PARTITION", "OFFSET"].map(|name| (name, Width::Fixed(0)));
    let row = |(tp, offset): (TopicPartition, i64)| {
        vec![tp.topic.into(), tp.partition.into(), offset.into()]
    };
    let rows = found.into_iter().map(row).collect();
    Ok(json(Table { columns: columns.into(), rows }.objects()))
}

async fn find(
    admin: &mut Admin,
    a: &Arguments,
    patterns: &[Pattern],
    time: i64,
) -> Result<Vec<(TopicPartition, i64)>, AdminError> {
    let listed = a.topic_partitions.as_deref().map(|list| {
        let names: Vec<_> = list.split(',').filter_map(|one| one.split(':').next()).collect();
        names.join(",")
    });
    let named = a.topic.clone().or(listed);
    let topics = accept(admin.visible_topics(named.as_deref()).await?);

    let shown = topics.iter().filter(|t| !(t.is_internal && a.exclude_internal_topics));
    let all = shown.flat_map(|t| {
        let name = t.name.as_deref().unwrap_or_default();
        t.partitions.iter().map(move |p| TopicPartition::new(name, p.partition_index))
    });
    let mut wanted = BTreeSet::new();
    for tp in all {
        for pattern in patterns {
            wanted.extend(pattern.has(&tp)?.then(|| tp.clone()));
        }
    }
    if wanted.is_empty() {
        let text = "Could not match any topic-partitions with the specified filters";
        return Err(AdminError::usage(text));
    }

    let mut found = Vec::new();
    let mut skipped = BTreeSet::new();
    for (tp, offset) in admin.offsets(&wanted, time).await? {
        match offset {
            Ok(offset) if offset >= 0 => found.push((tp, offset)),
            Ok(_) => {}
            Err(e) => {
                record_failure();
                note(&format!(
                    "Skip getting offsets for topic-partition {tp} due to error: {}",
                    e.with_class()
                ));
                skipped.insert(tp);
            }
        }
    }
    warn(Gap::partitions(skipped));
    Ok(found)
}

fn patterns(a: &Arguments) -> Result<Vec<Pattern>, AdminError> {
    let Some(list) = &a.topic_partitions else {
        let ids = a.partitions.as_deref().unwrap_or_default();
        let ids = ids.split(',').filter(|_| !ids.is_empty()).map(|id| {
            let text = "--partitions expects a comma separated list of numeric partition ids, but \
                        received: ";
            id.parse().map_err(|_| AdminError::usage(format!("{text}{ids}")))
        });
        let partitions = Partitions::Of(ids.collect::<Result<_, _>>()?);
        let topic = topics::filter(a.topic.as_deref().unwrap_or(".*"))?;
        return Ok(vec![Pattern { topic, partitions }]);
    };
    if a.topic.is_some() || a.partitions.is_some() {
        let text = "--topic-partitions cannot be used with --topic or --partitions";
        return Err(AdminError::usage(text));
    }
    list.split(',').map(pattern).collect()
}

fn pattern(text: &str) -> Result<Pattern, AdminError> {
    let invalid = || AdminError::usage(format!("Invalid rule specification: {text}"));
    let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
    let topic = topics::filter(if topic.is_empty() { ".*" } else { topic })?;
    let bound = |text: &str, open: i32| match text {
        "" => Ok(open),
        text => text.parse().map_err(|_| invalid()),
    };
    let partitions = match partitions.split_once('-') {
        None if partitions.is_empty() => Partitions::Of(BTreeSet::new()),
        None => Partitions::Of(BTreeSet::from([bound(partitions, 0)?])),
        Some((from, to)) => {
            Partitions::Range { lowest: bound(from, 0)?, beyond: bound(to, i32::MAX)? }
        }
    };
    Ok(Pattern { topic, partitions })
}

fn timestamp(text: &str) -> Result<i64, AdminError> {
    let named = TIMES.iter().find(|(name, _)| *name == text).map(|(_, time)| *time);
    named.or_else(|| text.parse().ok()).ok_or_else(|| {
        let all = TIMES.map(|(name, time)| format!("{time} or {name}")).join(" / ");
        AdminError::usage(format!(
            "Malformed time argument {text}. Please use {all}, or a specified long format timestamp"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_name_topics_and_ranges() {
        let fits = |text: &str, topic: &str, partition| {
            pattern(text).unwrap().has(&TopicPartition::new(topic, partition)).unwrap()
        };
        assert!(fits("t.*", "topic", 7) && !fits("t", "topic", 0));
        assert!(fits("t:1", "t", 1) && !fits("t:1", "t", 2));
        assert!(fits("t:1-3", "t", 2) && !fits("t:1-3", "t", 3) && !fits("t:1-3", "t", 0));
        assert!(fits(":-2", "any", 1) && !fits(":-2", "any", 2) && fits("t:5-", "t", 9));
        for bad in ["t:x", "t:1-x", "t:1:2"] {
            let actual = pattern(bad).unwrap_err().to_string();
            assert_eq!(actual, format!("Invalid rule specification: {bad}"));
        }
    }

    #[test]
    fn times_have_names_and_numbers() {
        let times = ["latest", "-2", "earliest-pending-upload", "1700000000000"].map(timestamp);
        assert_eq!(times.map(Result::unwrap), [-1, -2, -6, 1_700_000_000_000]);
        assert!(
            timestamp("soon").unwrap_err().to_string().starts_with("Malformed time argument soon")
        );
    }
}
