//! `kafka-delete-records`: deletes the oldest records of partitions (`DeleteRecordsCommand`).

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
};

use clap::Parser;
use serde::Deserialize;

use super::{
    admin::{
        self, AdminError,
        partitions::{PartitionResults, TopicPartition, delete_records},
    },
    args,
    base::ErrorCode,
    output::{finish, note, record_failure},
    table::{Cell, Table, Width, json},
};
use crate::bootstrap::Servers;

/// This tool helps to delete records of the given partitions down to the specified offset.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// REQUIRED: a JSON file with the new start offset of each partition, -1 for its end:
    /// {"partitions": [{"topic": "foo", "partition": 1, "offset": 1}], "version": 1}.
    #[arg(long, value_name = "FILE", required = true)]
    offset_json_file: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Deserialize)]
struct File {
    version: Option<i32>,
    partitions: Vec<Start>,
}

#[derive(Debug, Deserialize)]
struct Start {
    topic: String,
    partition: i32,
    offset: i64,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    finish(carry_out(a).map(|results| format_results(results, a.json)).map_err(|e| e.with_class()))
}

fn carry_out(a: &Arguments) -> Result<PartitionResults<i64>, AdminError> {
    let starts = starts(args::read_json(&a.offset_json_file).map_err(AdminError::Usage)?)?;
    let mut admin = a.servers.admin(None)?;
    admin::run(async {
        let results = delete_records(&mut admin, &starts).await?;
        let is_violation = |e: &AdminError| e.code() == Some(ErrorCode::PolicyViolation);
        let refused =
            results.iter().filter(|(_, response)| response.as_ref().is_err_and(is_violation));
        for topic in refused.map(|(tp, _)| &*tp.topic).collect::<BTreeSet<&str>>() {
            note(&format!(
                "Cannot delete records of {topic}: {}",
                admin.deletion_rule(topic).await
            ));
        }
        Ok(results)
    })
}

/// The new start of each partition.
fn starts(file: File) -> Result<BTreeMap<TopicPartition, i64>, AdminError> {
    if let Some(version) = file.version.filter(|v| *v != 1) {
        let text = format!("Not supported version field value {version}");
        return Err(AdminError::usage(text));
    }
    let mut starts = BTreeMap::new();
    for Start { topic, partition, offset } in file.partitions {
        let tp = TopicPartition::new(topic, partition);
        if starts.insert(tp.clone(), offset).is_some() {
            let text = "Offset json file contains duplicate topic partitions";
            return Err(AdminError::usage(format!("{text}: {tp}")));
        }
    }
    Ok(starts)
}

fn format_results(results: PartitionResults<i64>, as_json: bool) -> String {
    if results.values().any(Result::is_err) {
        record_failure();
    }
    if as_json {
        let columns = ["TOPIC", "PARTITION", "LOW-WATERMARK", "ERROR"];
        let columns = columns.map(|name| (name, Width::Fixed(0))).into();
        let row = |(tp, response): (TopicPartition, Result<i64, AdminError>)| {
            let (start, error) = match response {
                Ok(start) => (start.into(), Cell::Missing),
                Err(e) => (Cell::Missing, e.to_string().into()),
            };
            vec![tp.topic.into(), tp.partition.into(), start, error]
        };
        return json(Table { columns, rows: results.into_iter().map(row).collect() }.objects());
    }
    let line = |(tp, response): (TopicPartition, Result<i64, AdminError>)| match response {
        Ok(start) => format!("partition: {tp}\tlow_watermark: {start}\n"),
        Err(e) => format!("partition: {tp}\terror: {}\n", e.with_class()),
    };
    let head = "Executing records delete operation\nRecords delete operation completed:\n";
    head.to_owned() + &results.into_iter().map(line).collect::<String>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_has_one_new_start() {
        let read = |partitions: &str, version| {
            let text = format!("{{\"partitions\":[{partitions}],\"version\":{version}}}");
            starts(serde_json::from_str(&text).unwrap()).map_err(|e| e.to_string())
        };
        let one = r#"{"topic":"t","partition":0,"offset":-1}"#;
        assert_eq!(read(one, 1).unwrap(), BTreeMap::from([(TopicPartition::new("t", 0), -1)]));
        assert!(read(one, 2).unwrap_err().contains("version field value 2"));
        assert!(read(&format!("{one},{one}"), 1).unwrap_err().ends_with("partitions: t-0"));
    }
}
