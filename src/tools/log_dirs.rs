//! `kafka-log-dirs`: what lies in the log directories of brokers, as JSON (`LogDirsCommand`).

use std::{collections::BTreeSet, process::ExitCode};

use clap::Parser;
use serde_json::{Value, json};

use super::{
    admin::{self, Admin, AdminError},
    args, output, table,
};
use crate::bootstrap::Servers;
use crate::wire::api::cluster::{DescribeLogDirsResponse, DescribeLogDirsResult};

/// This tool helps to query log directory usage on the specified brokers.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// REQUIRED: describe the log directories.
    #[arg(long, required = true)]
    describe: bool,
    /// The topics, as topic1,topic2. Default: all.
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    topic_list: Vec<String>,
    /// The brokers, as 0,1. Default: all.
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    broker_list: Vec<String>,
    /// Print only the JSON, without the preceding status lines.
    #[arg(long)]
    json: bool,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    output::finish(carry_out(a).map_err(|e| e.with_class()))
}

fn carry_out(a: &Arguments) -> Result<String, AdminError> {
    let ids =
        a.broker_list.iter().map(|id| id.trim()).filter(|id| !id.is_empty()).map(|id| {
            id.parse().map_err(|_| AdminError::usage(format!("For input string: \"{id}\"")))
        });
    let ids: BTreeSet<i32> = ids.collect::<Result<_, _>>()?;
    let topics = a.topic_list.iter().map(String::as_str).filter(|name| !name.is_empty()).collect();
    let mut admin = a.servers.admin(None)?;
    admin::run(describe(&mut admin, &ids, &topics, a.json))
}

async fn describe(
    admin: &mut Admin,
    wanted: &BTreeSet<i32>,
    topics: &BTreeSet<&str>,
    as_json: bool,
) -> Result<String, AdminError> {
    let mut brokers = if wanted.is_empty() {
        let topics = Some(topics).filter(|topics| !topics.is_empty());
        output::accept(admin.brokers_for(topics).await?)
    } else {
        admin.describe_cluster(false).await?.brokers
    };
    let all: BTreeSet<i32> = brokers.iter().map(|b| b.broker_id).collect();
    let unknown: Vec<i32> = wanted.difference(&all).copied().collect();
    if !unknown.is_empty() {
        return Err(AdminError::usage(format!(
            "ERROR: The given brokers do not exist from --broker-list: {}. Current existent \
             brokers: {}",
            args::joined(unknown),
            args::joined(all)
        )));
    }
    brokers.retain(|b| wanted.is_empty() || wanted.contains(&b.broker_id));

    let responses = output::accept(admin.log_dirs(&brokers).await?);
    let ids = args::joined(responses.keys());
    let found: Value = responses.into_iter().map(|(id, dirs)| object(id, dirs, topics)).collect();
    let all = table::json(json!({ "version": 1, "brokers": found }));
    Ok(if as_json {
        all
    } else {
        format!(
            "Querying brokers for log directories information\nReceived log directory information \
             from brokers {ids}\n{all}"
        )
    })
}

fn object(broker: i32, response: DescribeLogDirsResponse, topics: &BTreeSet<&str>) -> Value {
    let dir = |dir: DescribeLogDirsResult| {
        let shown = dir.topics.iter().filter(|t| topics.is_empty() || topics.contains(&*t.name));
        let partitions = shown.flat_map(|t| {
            t.partitions.iter().map(|p| {
                json!({
                    "partition": format!("{}-{}", t.name, p.partition_index),
                    "size": p.partition_size,
                    "offsetLag": p.offset_lag,
                    "isFuture": p.is_future_key,
                })
            })
        });
        let error = AdminError::check(dir.error_code, None).err().map(|e| e.class());
        let partitions = partitions.collect::<Value>();
        json!({ "logDir": dir.log_dir, "error": error, "partitions": partitions })
    };
    let dirs = response.results.into_iter().map(dir).collect::<Value>();
    json!({ "broker": broker, "logDirs": dirs })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::ErrorCode,
        wire::api::cluster::{DescribeLogDirsPartition, DescribeLogDirsTopic},
    };

    #[test]
    fn directories_are_json_with_the_topics_that_are_wanted() {
        let topic = |name: &str| DescribeLogDirsTopic {
            name: name.to_owned(),
            partitions: vec![DescribeLogDirsPartition { partition_size: 7, ..Default::default() }],
        };
        let whole = DescribeLogDirsResult {
            log_dir: "/d".to_owned(),
            topics: vec![topic("a"), topic("b")],
            ..Default::default()
        };
        let broken = DescribeLogDirsResult {
            error_code: ErrorCode::KafkaStorageError,
            log_dir: "/e".to_owned(),
            ..Default::default()
        };
        let response =
            DescribeLogDirsResponse { results: vec![whole, broken], ..Default::default() };
        let value = object(1, response, &BTreeSet::from(["b"]));
        assert_eq!(value["logDirs"][0]["partitions"].as_array().unwrap().len(), 1);
        assert_eq!(value["logDirs"][0]["partitions"][0]["partition"], "b-0");
        assert_eq!(value["logDirs"][0]["error"], Value::Null);
        let class = "org.apache.kafka.common.errors.KafkaStorageException";
        assert_eq!(value["logDirs"][1]["error"], class);
    }
}
