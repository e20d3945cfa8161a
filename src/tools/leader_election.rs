//! `kafka-leader-election`: has the preferred replica lead again, or any that is left
//! (`LeaderElectionCommand`).

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    path::PathBuf,
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use serde::Deserialize;
use serde_json::json;

use super::{
    admin::{
        self, AdminError,
        partitions::{TopicPartition, by_topic},
    },
    args,
    output::{self, fail, print},
};
use crate::bootstrap::Servers;
use crate::{
    base::ErrorCode,
    wire::api::partitions::{ElectLeadersRequest, TopicPartitions},
};

/// Its milliseconds are for the whole election.
const TIMEOUT_MS: i32 = 30_000;

/// This tool attempts to elect a new leader for a set of topic partitions. The type of elections
/// supported are preferred replicas and unclean replicas.
#[derive(Debug, Parser)]
#[command(infer_long_args = true, arg = args::json_flag())]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// REQUIRED. preferred: the first replica, if it is in sync. unclean: any replica, if none is
    /// in sync; records may be lost.
    #[arg(long, value_name = "TYPE", ignore_case = true)]
    election_type: Option<Election>,
    /// The topic of the partition to elect a leader for.
    #[arg(long)]
    topic: Option<String>,
    /// The partition, with --topic.
    #[arg(long)]
    partition: Option<i32>,
    /// Elect leaders for all partitions that need one.
    #[arg(long)]
    all_topic_partitions: bool,
    /// A JSON file with the partitions: {"partitions": [{"topic": "foo", "partition": 1}]}.
    #[arg(long, value_name = "FILE")]
    path_to_json_file: Option<PathBuf>,
    /// Deprecated: use --command-config.
    // `renamed` puts the new name in its place.
    #[arg(long = "admin.config", value_name = "FILE")]
    _admin_config: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Election {
    Preferred,
    Unclean,
}

#[derive(Debug, Deserialize)]
struct File {
    partitions: Vec<Named>,
}

#[derive(Debug, Deserialize)]
struct Named {
    topic: String,
    partition: i32,
}

/// Puts `--command-config` in the place of its deprecated name.
pub(crate) fn renamed(words: &[String]) -> Vec<String> {
    words.iter().map(|word| word.replacen("--admin.config", "--command-config", 1)).collect()
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    match check(&arguments).map_err(AdminError::Usage).and_then(|()| carry_out(&arguments)) {
        Ok((text, 0)) => print(&text),
        Ok((text, failed)) => {
            _ = print(&text);
            fail(&format!("{failed} replica(s) could not be elected"))
        }
        Err(e) => fail(&e.with_class()),
    }
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    if a.election_type.is_none() {
        return Err("Missing required option(s): election-type".to_owned());
    }
    let which = [a.topic.is_some(), a.all_topic_partitions, a.path_to_json_file.is_some()];
    if which.iter().filter(|given| **given).count() != 1 {
        return Err("One and only one of the following options is required: topic, \
                    all-topic-partitions, path-to-json-file"
            .to_owned());
    }
    match (&a.topic, a.partition) {
        (Some(_), None) => Err("Missing required option(s): partition".to_owned()),
        (None, Some(_)) => Err("Option partition is only allowed if topic is used".to_owned()),
        _ => Ok(()),
    }
}

/// The partitions that are named; `None` for all.
fn wanted(a: &Arguments) -> Result<Option<BTreeSet<TopicPartition>>, AdminError> {
    if let (Some(topic), Some(partition)) = (&a.topic, a.partition) {
        return Ok(Some(BTreeSet::from([TopicPartition::new(topic.as_str(), partition)])));
    }
    let Some(path) = &a.path_to_json_file else { return Ok(None) };
    let file: File = args::read_json(path).map_err(AdminError::Usage)?;
    let mut all = BTreeSet::new();
    for Named { topic, partition } in file.partitions {
        let tp = TopicPartition::new(topic, partition);
        if !all.insert(tp.clone()) {
            let text = "Replica election data contains duplicate partitions";
            return Err(AdminError::usage(format!("{text}: [{tp}]")));
        }
    }
    Ok(Some(all))
}

/// What is printed, and how many elections failed.
fn carry_out(a: &Arguments) -> Result<(String, usize), AdminError> {
    let wanted = wanted(a)?;
    let topics = wanted.as_ref().map(|wanted| {
        let topics = by_topic(wanted.iter().map(|tp| (tp, ()))).into_iter();
        let partitions = |(topic, list): (&str, Vec<(i32, ())>)| TopicPartitions {
            topic: topic.to_owned(),
            partitions: list.into_iter().map(|(p, ())| p).collect(),
        };
        topics.map(partitions).collect()
    });
    let election = a.election_type.unwrap_or(Election::Preferred);
    let request = ElectLeadersRequest {
        election_type: i8::from(election == Election::Unclean),
        topic_partitions: topics,
        timeout_ms: TIMEOUT_MS,
    };
    let mut admin = a.servers.admin_with_default(TIMEOUT_MS.unsigned_abs().into())?;
    let response = admin::run(admin.call(&request, |r| r.error_code))?;
    AdminError::check(response.error_code, None)?;
    let mut results = BTreeMap::new();
    for topic in response.replica_election_results {
        for p in topic.partition_result {
            let tp = TopicPartition::new(topic.topic.clone(), p.partition_id);
            results.insert(tp, AdminError::check(p.error_code, p.error_message));
        }
    }
    Ok(format_results(election, &results))
}

fn format_results(
    election: Election,
    results: &BTreeMap<TopicPartition, Result<(), AdminError>>,
) -> (String, usize) {
    let election = match election {
        Election::Preferred => "PREFERRED",
        Election::Unclean => "UNCLEAN",
    };
    let with = |wanted: fn(&Result<(), AdminError>) -> bool| {
        let found = results.iter().filter(|(_, result)| wanted(result));
        found.map(|(tp, _)| tp.to_string()).collect::<Vec<_>>().join(", ")
    };
    let done = with(Result::is_ok);
    let not_needed = |e: &AdminError| e.code() == Some(ErrorCode::ElectionNotNeeded);
    let idle = with(|r| matches!(r, Err(e) if e.code() == Some(ErrorCode::ElectionNotNeeded)));
    let mut out = String::new();
    if !done.is_empty() {
        let text = "Successfully completed leader election";
        let _ = writeln!(out, "{text} ({election}) for partitions {done}");
    }
    if !idle.is_empty() {
        let _ = writeln!(out, "Valid replica already elected for partitions {idle}");
    }
    let failed = results.iter().filter_map(|(tp, r)| Some((tp, r.as_ref().err()?)));
    let failed: Vec<_> = failed.filter(|(_, e)| !not_needed(e)).collect();
    for (tp, e) in &failed {
        let text = "Error completing leader election";
        let _ = writeln!(out, "{text} ({election}) for partition: {tp}: {}", e.with_class());
    }

    let objects = results.iter().map(|(tp, result)| {
        let error = result.as_ref().err().filter(|e| !not_needed(e)).map(ToString::to_string);
        json!({
            "topic": tp.topic, "partition": tp.partition, "elected": result.is_ok(), "error": error,
        })
    });
    (output::render(out, || objects.collect()), failed.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_are_told_by_their_outcome() {
        let result = |code| AdminError::check(code, None);
        let results = BTreeMap::from([
            (TopicPartition::new("t", 0), result(ErrorCode::None)),
            (TopicPartition::new("t", 1), result(ErrorCode::ElectionNotNeeded)),
            (TopicPartition::new("t", 2), result(ErrorCode::PreferredLeaderNotAvailable)),
            (TopicPartition::new("u", 0), result(ErrorCode::None)),
        ]);
        let (text, failed) = format_results(Election::Preferred, &results);
        assert_eq!(failed, 1);
        let expected = "\
Successfully completed leader election (PREFERRED) for partitions t-0, u-0
Valid replica already elected for partitions t-1
Error completing leader election (PREFERRED) for partition: t-2: \
org.apache.kafka.common.errors.PreferredLeaderNotAvailableException: The preferred leader was not available.
";
        assert_eq!(text, expected);
    }

    #[test]
    fn arguments_fit_together() {
        let checked = |text: &str| {
            let words = std::iter::once("tool").chain(text.split_whitespace());
            Arguments::try_parse_from(words).map_err(|e| e.to_string()).and_then(|a| check(&a))
        };
        assert_eq!(checked("--election-type PREFERRED --topic t --partition 0"), Ok(()));
        assert_eq!(checked("--election-type unclean --all-topic-partitions"), Ok(()));
        for (bad, why) in [
            ("--all-topic-partitions", "election-type"),
            ("--election-type preferred", "One and only one"),
            ("--election-type preferred --topic t", "Missing required option(s): partition"),
            ("--election-type preferred --all-topic-partitions --partition 1", "only allowed if"),
        ] {
            assert!(checked(bad).unwrap_err().contains(why), "{bad}");
        }
    }
}
