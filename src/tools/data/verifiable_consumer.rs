//! `kafka-verifiable-consumer`: reads as a member of a group, and reports all that happens to it
//! (`VerifiableConsumer`). Uses `events`, `process`, `properties`.

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode, time::Duration};

use clap::Parser;
use serde::Serialize;

use super::{
    events::{Nothing, Position, print_event, try_print_event},
    process::{Signals, failed_close, runtime},
    properties::{self, Properties, Renamed, has_been_deprecated},
};
use crate::{
    args,
    base::ErrorCode,
    client::{
        ClientError, Partition,
        consumer::{Consumer, Event, Part, Topics},
    },
    output::fail,
};

/// This tool consumes messages from a specific topic and emits consumer events (e.g. group rebalances,
/// received messages, and offsets committed) as JSON objects to STDOUT.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The server(s) to connect to, in the form HOST1:PORT1,HOST2:PORT2.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: String,
    /// Consumes messages from this topic.
    #[arg(long)]
    topic: String,
    /// The consumer group.
    #[arg(long, value_name = "ID")]
    group_id: String,
    /// Group protocol: classic or consumer [default: as the cluster and the group require].
    #[arg(long, value_name = "PROTOCOL")]
    group_protocol: Option<String>,
    /// The server-side assignor.
    #[arg(long, value_name = "NAME")]
    group_remote_assignor: Option<String>,
    /// A unique identifier of the consumer instance.
    #[arg(long, value_name = "ID")]
    group_instance_id: Option<String>,
    /// Consume this many messages; -1 to run until the process is stopped.
    #[arg(long, value_name = "MESSAGES", default_value_t = -1, allow_negative_numbers = true)]
    max_messages: i64,
    /// Log each consumed record.
    #[arg(long)]
    verbose: bool,
    /// Commit offsets periodically instead of after each poll.
    #[arg(long)]
    enable_autocommit: bool,
    /// The timeout for closing the consumer.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    close_timeout: u64,
    /// The reset policy when there is no committed offset: earliest, latest or none.
    #[arg(long, value_name = "POLICY", default_value = "earliest")]
    reset_policy: String,
    /// The session timeout, with the classic protocol.
    #[arg(long, value_name = "MS")]
    session_timeout: Option<u32>,
    /// The assignor's class, with the classic protocol.
    #[arg(long, value_name = "CLASS")]
    assignment_strategy: Option<String>,
    /// A consumer config properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Deprecated: use --command-config.
    #[arg(long = "consumer.config", value_name = "FILE")]
    consumer_config: Option<PathBuf>,
}

/// Runs the tool.
pub fn run(mut arguments: Arguments) -> ExitCode {
    let prepared =
        prepare(&mut arguments).and_then(|p| Ok((p, runtime().map_err(|e| e.to_string())?)));
    match prepared {
        Ok((properties, runtime)) => runtime.block_on(consume(&arguments, &properties)),
        Err(e) => fail(&e),
    }
}

fn prepare(a: &mut Arguments) -> Result<Properties, String> {
    let renamed = Renamed { old: "--consumer.config", new: "--command-config" };
    let (old, new) = (a.consumer_config.take(), a.command_config.take());
    let file = renamed.value(old, new, has_been_deprecated)?;
    let mut all = properties::of_client(file.as_deref(), &[])?;
    let own = [
        ("bootstrap.servers", Some(a.bootstrap_server.clone())),
        ("group.id", Some(a.group_id.clone())),
        ("enable.auto.commit", Some(a.enable_autocommit.to_string())),
        ("auto.offset.reset", Some(a.reset_policy.clone())),
        ("group.protocol", a.group_protocol.clone()),
        ("session.timeout.ms", a.session_timeout.map(|ms| ms.to_string())),
        ("partition.assignment.strategy", a.assignment_strategy.clone()),
        ("group.remote.assignor", a.group_remote_assignor.clone()),
        ("group.instance.id", a.group_instance_id.clone()),
    ];
    all.extend(own.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
    Ok(all)
}

async fn consume(a: &Arguments, properties: &Properties) -> ExitCode {
    let (mut consumer, mut signals) = match (Consumer::new(properties), Signals::new()) {
        (Ok(consumer), Ok(signals)) => (consumer, signals),
        (Err(e), _) => return fail(&e.to_string()),
        (_, Err(e)) => return fail(&e.to_string()),
    };
    print_event("startup_complete", Nothing {});
    let mut held = BTreeSet::new();
    let mut code = tokio::select! {
        done = read(a, &mut consumer, &mut held) => match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => {
                fail(&format!("ERROR Error during processing, terminating consumer process: {e}"))
            }
        },
        code = signals.next() => {
            print_event("shutdown_requested", Nothing {});
            code
        }
    };
    if !held.is_empty() {
        // It gives them back as it leaves.
        print_event("partitions_revoked", Partitions::new(&held));
    }
    match tokio::time::timeout(Duration::from_millis(a.close_timeout), consumer.close()).await {
        Ok(Ok(())) => {}
        Ok(Err(e)) => code = failed_close(code, &e),
        Err(_) => code = failed_close(code, &format!("timed out after {} ms", a.close_timeout)),
    }
    print_event("shutdown_complete", Nothing {});
    code
}

/// `held`: the partitions that the consumer has.
async fn read(
    a: &Arguments,
    consumer: &mut Consumer,
    held: &mut BTreeSet<Partition>,
) -> Result<(), ClientError> {
    consumer.subscribe(Topics::Named(vec![a.topic.clone()])).await?;
    let mut left = u64::try_from(a.max_messages).unwrap_or(u64::MAX);
    while left > 0 {
        match consumer.poll(Duration::from_secs(60)).await? {
            Event::Records(parts) => {
                let read = received(consumer, &parts, &mut left, a.verbose)
                    .inspect_err(|_| consumer.rewind(&parts))?;
                if !a.enable_autocommit {
                    commit(consumer, &read).await?;
                }
            }
            Event::Assigned(all) => {
                print_event("partitions_assigned", Partitions::new(&all));
                held.extend(all);
            }
            Event::Revoked(all) => {
                print_event("partitions_revoked", Partitions::new(&all));
                held.retain(|one| !all.contains(one));
            }
            Event::Nothing => {}
        }
    }
    Ok(())
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    topic: String,
    partition: i32,
    count: u64,
    min_offset: i64,
    max_offset: i64,
}

#[derive(Debug, Serialize)]
struct Consumed<'a> {
    count: u64,
    partitions: &'a [Summary],
}

#[derive(Debug, Serialize)]
struct Data<'a> {
    key: Option<&'a str>,
    value: Option<&'a str>,
    topic: &'a str,
    partition: i32,
    offset: i64,
}

/// Reports records, `left` at most, and gives what was read of each partition. The consumer goes
/// back to what was not.
fn received(
    consumer: &mut Consumer,
    parts: &[Part],
    left: &mut u64,
    verbose: bool,
) -> Result<Vec<Summary>, ClientError> {
    let mut read: Vec<Summary> = Vec::new();
    for part in parts {
        let (topic, partition) = &part.partition;
        let mut of: Option<Summary> = None;
        for message in part.messages() {
            let message = message?;
            let offset = message.offset;
            if *left == 0 {
                consumer.seek(&part.partition, offset);
                break;
            }
            *left -= 1;
            if verbose {
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let (key, value) = (message.record.key.map(text), message.record.value.map(text));
                let (key, value) = (key.as_deref(), value.as_deref());
                try_print_event(
                    "record_data",
                    Data { key, value, topic, partition: *partition, offset },
                )?;
            }
            let of = of.get_or_insert_with(|| Summary {
                topic: (**topic).to_owned(),
                partition: *partition,
                count: 0,
                min_offset: offset,
                max_offset: offset,
            });
            (of.count, of.max_offset) = (of.count + 1, offset);
        }
        read.extend(of);
    }
    let count = read.iter().map(|part| part.count).sum();
    try_print_event("records_consumed", Consumed { count, partitions: &read })?;
    Ok(read)
}

#[derive(Debug, Serialize)]
struct Committed {
    offsets: Vec<Position>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    success: bool,
}

/// Commits what was read, and reports it.
async fn commit(consumer: &mut Consumer, read: &[Summary]) -> Result<(), ClientError> {
    let done = consumer.commit().await;
    let position = |part: &Summary| Position {
        topic: part.topic.clone(),
        partition: part.partition,
        offset: part.max_offset + 1,
    };
    let (offsets, error) = (read.iter().map(position).collect(), done.as_ref().err());
    let error = error.map(ToString::to_string);
    print_event("offsets_committed", Committed { offsets, success: error.is_none(), error });
    match done {
        Err(e @ ClientError::Rejected { code: ErrorCode::FencedInstanceId, .. }) => Err(e),
        _ => Ok(()),
    }
}

#[derive(Debug, Serialize)]
struct At<'a> {
    topic: &'a str,
    partition: i32,
}

#[derive(Debug, Serialize)]
struct Partitions<'a> {
    partitions: Vec<At<'a>>,
}

impl<'a> Partitions<'a> {
    fn new(all: impl IntoIterator<Item = &'a Partition>) -> Self {
        let partitions =
            all.into_iter().map(|(topic, partition)| At { topic, partition: *partition });
        Self { partitions: partitions.collect() }
    }
}
