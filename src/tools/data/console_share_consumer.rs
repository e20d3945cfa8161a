//! `kafka-console-share-consumer`: records of a share group become lines of standard output
//! (`ConsoleShareConsumer`). Uses `console_consumer`, `formatter`, `process`, `properties`, `screen`.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use clap::Parser;

use super::{
    console_consumer::{Show, Shown, group_of},
    formatter::Formatter,
    idle::{Idle, terminating},
    process::{Signals, failed_close, runtime},
    properties::{self, Properties, Renamed, merge, option_is_deprecated},
    screen::{Screen, end_unwritable},
};
use crate::{
    args,
    client::share::{Acquired, ShareConsumer, Verdict},
    output::{fail, note, print},
};

/// This tool helps to read data from Kafka topics using share groups and outputs it to standard output.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The server(s) to connect to, in the form HOST1:PORT1,HOST2:PORT2.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: String,
    /// The topic to consume from.
    #[arg(long)]
    topic: String,
    /// The share group [default: console-share-consumer].
    #[arg(long)]
    group: Option<String>,
    /// Exit after this many messages.
    #[arg(long, value_name = "MESSAGES", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// Exit if no message arrives within this time.
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    timeout_ms: Option<i64>,
    /// Reject messages as they are consumed, so that they are not redelivered.
    #[arg(long, conflicts_with = "release")]
    reject: bool,
    /// Release messages as they are consumed, so that they can be redelivered.
    #[arg(long)]
    release: bool,
    /// Reject a message that cannot be formatted instead of exiting.
    #[arg(long)]
    reject_message_on_error: bool,
    /// Also print a lifecycle event when the consumer shuts down.
    #[arg(long)]
    enable_systest_events: bool,
    #[command(flatten)]
    show: Show,
    /// A consumer config property.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// Deprecated: use --command-property.
    #[arg(long, value_name = "KEY=VALUE")]
    consumer_property: Vec<String>,
    /// A consumer config properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Deprecated: use --command-config.
    #[arg(long, value_name = "FILE")]
    consumer_config: Option<PathBuf>,
}

/// What is read, and what becomes of it.
#[derive(Debug)]
struct Plan {
    topic: String,
    max_messages: Option<u64>,
    timeout: Option<Duration>,
    verdict: Verdict,
    reject_errors: bool,
    events: bool,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    match prepare(arguments).and_then(|p| Ok((p, runtime().map_err(|e| e.to_string())?))) {
        Ok(((plan, formatter, properties), runtime)) => {
            runtime.block_on(consume(&plan, &formatter, &properties))
        }
        Err(e) => fail(&e),
    }
}

fn prepare(a: Arguments) -> Result<(Plan, Formatter, Properties), String> {
    let renamed = |old, new| Renamed { old, new };
    let pairs = renamed("--consumer-property", "--command-property").value(
        a.consumer_property,
        a.command_property,
        option_is_deprecated,
    )?;
    let file = renamed("--consumer-config", "--command-config").value(
        a.consumer_config,
        a.command_config,
        option_is_deprecated,
    )?;
    let mut all = properties::of_client(file.as_deref(), &pairs)?;
    let group = group_of(&all, a.group)?.unwrap_or_else(|| "console-share-consumer".to_owned());
    all.insert("group.id".to_owned(), group);
    all.insert("bootstrap.servers".to_owned(), a.bootstrap_server);
    merge(&mut all, "client.id", None::<&str>, "console-share-consumer");
    let plan = Plan {
        topic: a.topic,
        max_messages: a.max_messages.and_then(|n| u64::try_from(n).ok()),
        timeout: a.timeout_ms.and_then(|n| u64::try_from(n).ok()).map(Duration::from_millis),
        verdict: match (a.reject, a.release) {
            (true, _) => Verdict::Reject,
            (_, true) => Verdict::Release,
            _ => Verdict::Accept,
        },
        reject_errors: a.reject_message_on_error,
        events: a.enable_systest_events,
    };
    Ok((plan, a.show.formatter()?, all))
}

async fn consume(plan: &Plan, formatter: &Formatter, properties: &Properties) -> ExitCode {
    let consumer = ShareConsumer::new(properties, &plan.topic);
    let (mut consumer, mut signals) = match (consumer, Signals::new()) {
        (Ok(consumer), Ok(signals)) => (consumer, signals),
        (Err(e), _) => return fail(&e.to_string()),
        (_, Err(e)) => return fail(&e.to_string()),
    };
    let mut shown = Shown { count: 0, screen: Screen::new() };
    let mut code = tokio::select! {
        done = read(plan, formatter, &mut consumer, &mut shown) => match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => fail(&e),
        },
        code = signals.next() => code,
    };
    if let Err(e) = consumer.close().await {
        code = failed_close(code, &e);
    }
    note(&format!("Processed a total of {} messages", shown.count));
    if plan.events {
        _ = print("shutdown_complete\n");
    }
    code
}

async fn read(
    plan: &Plan,
    formatter: &Formatter,
    consumer: &mut ShareConsumer,
    shown: &mut Shown,
) -> Result<(), String> {
    let mut idle = Idle::new(plan.timeout);
    while plan.max_messages.is_none_or(|max| shown.count < max) {
        let acquired = consumer.poll(idle.wait()).await.map_err(|e| terminating(&e))?;
        if !acquired.is_empty() {
            idle = Idle::new(plan.timeout);
        } else if idle.is_over(consumer.obstacle())? {
            break;
        }
        // Only what was written out is acknowledged.
        for part in &acquired {
            let (before, mut verdicts) = (shown.count, Vec::new());
            let formatted = show(part, plan, formatter, &mut verdicts, shown);
            if let Err(e) = shown.screen.flush() {
                shown.count = before;
                return end_unwritable(&e);
            }
            for (offset, verdict) in verdicts {
                consumer.acknowledge(part.partition(), offset, verdict);
            }
            formatted?;
        }
    }
    Ok(())
}

/// Shows acquired records, as many as are requested. The others are released at the end.
fn show(
    acquired: &Acquired,
    plan: &Plan,
    formatter: &Formatter,
    verdicts: &mut Vec<(i64, Verdict)>,
    shown: &mut Shown,
) -> Result<(), String> {
    for message in acquired.messages() {
        let message = message.map_err(|e| e.to_string())?;
        if plan.max_messages.is_some_and(|max| shown.count >= max) {
            return Ok(());
        }
        shown.count += 1;
        let verdict =
            match shown.screen.add(|out| formatter.write(&acquired.partition().0, &message, out)) {
                Ok(()) => plan.verdict,
                Err(e) if plan.reject_errors => {
                    note(&format!("ERROR Error processing message, rejecting this message: {e}"));
                    Verdict::Reject
                }
                Err(e) => return Err(format!("ERROR Unknown error when running consumer: {e}")),
            };
        verdicts.push((message.offset, verdict));
    }
    Ok(())
}
