//! `kafka-verifiable-producer`: sends numbers and reports each result (`VerifiableProducer`). Uses
//! `events`, `process`, `properties`, `throttle`.

use std::{
    path::PathBuf,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use clap::Parser;
use serde::Serialize;

use super::{
    events::{Nothing, print_event},
    process::{Signals, runtime, unless_failed},
    properties::{self, Properties, Renamed, has_been_deprecated},
    throttle::Throttle,
};
use crate::{
    args,
    client::{
        ClientError, now_ms,
        producer::{Delivery, Outgoing, Producer},
    },
    output::fail,
};

/// This tool produces increasing integers to the specified topic and prints JSON metadata to stdout on
/// each "send" request, making externally visible which messages have been acked and which have not.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The server(s) to connect to, in the form HOST1:PORT1,HOST2:PORT2.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: String,
    /// Produce messages to this topic.
    #[arg(long)]
    topic: String,
    /// Produce this many messages; -1 to run until the process is stopped.
    #[arg(long, value_name = "MESSAGES", default_value_t = -1, allow_negative_numbers = true)]
    max_messages: i64,
    /// Approximate maximum messages per second; -1 for no limit.
    #[arg(long, value_name = "MESSAGES", default_value_t = -1, allow_negative_numbers = true)]
    throughput: i64,
    /// Acknowledgements that each message needs: 0, 1 or -1.
    #[arg(long, default_value = "-1", allow_negative_numbers = true)]
    #[arg(value_parser = ["0", "1", "-1"])]
    acks: String,
    /// Creation time of the first message, in milliseconds since the epoch.
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    message_create_time: Option<i64>,
    /// A prefix for each value, followed by a dot.
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    value_prefix: Option<i32>,
    /// Use keys that count from 0 up to this number, then restart at 0.
    #[arg(long, value_name = "KEYS", value_parser = clap::value_parser!(u64).range(1..))]
    repeating_keys: Option<u64>,
    /// A producer config properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Deprecated: use --command-config.
    #[arg(long = "producer.config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
}

#[derive(Debug, Serialize)]
struct Success<'a> {
    key: Option<&'a str>,
    value: &'a str,
    topic: &'a str,
    partition: i32,
    offset: i64,
}

#[derive(Debug, Serialize)]
struct Failure<'a> {
    key: Option<&'a str>,
    value: &'a str,
    topic: &'a str,
    exception: String,
    message: String,
}

#[derive(Debug, Serialize)]
struct Summary {
    sent: u64,
    acked: u64,
    target_throughput: i64,
    avg_throughput: f64,
}

/// Runs the tool.
pub fn run(mut arguments: Arguments) -> ExitCode {
    let prepared =
        prepare(&mut arguments).and_then(|p| Ok((p, runtime().map_err(|e| e.to_string())?)));
    match prepared {
        Ok((properties, runtime)) => runtime.block_on(produce(&arguments, &properties)),
        Err(e) => fail(&e),
    }
}

fn prepare(a: &mut Arguments) -> Result<Properties, String> {
    let renamed = Renamed { old: "--producer.config", new: "--command-config" };
    let (old, new) = (a.producer_config.take(), a.command_config.take());
    let file = renamed.value(old, new, has_been_deprecated)?;
    // What the file says counts more.
    let own = [
        ("bootstrap.servers", a.bootstrap_server.as_str()),
        ("acks", a.acks.as_str()),
        ("retries", "0"),
    ];
    let mut all: Properties = own.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
    all.extend(properties::of_client(file.as_deref(), &[])?);
    Ok(all)
}

/// A record that was sent.
#[derive(Debug)]
struct Sent {
    key: Option<String>,
    value: String,
}

async fn produce(a: &Arguments, properties: &Properties) -> ExitCode {
    let acked = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&acked);
    let listener =
        move |delivery: Delivery<'_>, records: Vec<Sent>| delivered(&delivery, &records, &counted);
    let (mut producer, mut signals) = match (Producer::new(properties, listener), Signals::new()) {
        (Ok(producer), Ok(signals)) => (producer, signals),
        (Err(e), _) => return fail(&e.to_string()),
        (_, Err(e)) => return fail(&e.to_string()),
    };
    let (begun, mut sent) = (now_ms(), 0);
    print_event("startup_complete", Nothing {});
    let code = tokio::select! {
        () = send_all(a, &mut producer, &mut sent) => ExitCode::SUCCESS,
        code = signals.next() => code,
    };
    producer.close().await;
    print_event("shutdown_complete", Nothing {});
    let acked = acked.load(Ordering::Relaxed);
    #[allow(clippy::cast_precision_loss)]
    let avg_throughput = 1000.0 * acked as f64 / (now_ms() - begun) as f64;
    print_event(
        "tool_data",
        Summary { sent, acked, target_throughput: a.throughput, avg_throughput },
    );
    // Single failures are events, which tests under faults expect.
    unless_failed(code, if acked == 0 { sent } else { 0 })
}

fn delivered(delivery: &Delivery<'_>, records: &[Sent], acked: &AtomicU64) {
    let (topic, partition) = delivery.partition;
    for (n, Sent { key, value }) in (0..).zip(records) {
        let (key, value) = (key.as_deref(), value.as_str());
        match delivery.base_offset {
            Ok(base) => {
                acked.fetch_add(1, Ordering::Relaxed);
                let offset = if base < 0 { -1 } else { base + n };
                let success = Success { key, value, topic, partition: *partition, offset };
                print_event("producer_send_success", success);
            }
            Err(e) => failed(key, value, topic, e),
        }
    }
}

fn failed(key: Option<&str>, value: &str, topic: &str, error: &ClientError) {
    let (exception, message) = (format!("class {}", error.java_class()), error.to_string());
    print_event("producer_send_error", Failure { key, value, topic, exception, message });
}

async fn send_all(a: &Arguments, producer: &mut Producer<Sent>, sent: &mut u64) {
    let begun = now_ms();
    #[allow(clippy::cast_precision_loss)]
    let mut throttle = Throttle::new(a.throughput as f64);
    let mut created = a.message_create_time.filter(|time| *time >= 0);
    let all = u64::try_from(a.max_messages).unwrap_or(u64::MAX);
    while *sent < all {
        let key = a.repeating_keys.map(|keys| (*sent % keys).to_string());
        let value = a.value_prefix.map_or_else(|| sent.to_string(), |p| format!("{p}.{sent}"));
        let note = Sent { key: key.clone(), value: value.clone() };
        let record = Outgoing {
            timestamp: created,
            key: key.as_deref().map(str::as_bytes),
            value: Some(value.as_bytes()),
            ..Outgoing::default()
        };
        *sent += 1;
        if let Err((e, Sent { key, value })) = producer.send(&a.topic, record, note).await {
            failed(key.as_deref(), &value, &a.topic, &e);
        }
        let elapsed = now_ms() - begun;
        created = created.map(|time| time + elapsed);
        let elapsed = Duration::from_millis(u64::try_from(elapsed).unwrap_or_default());
        if let Some(rest) = throttle.rest(*sent, elapsed) {
            tokio::time::sleep(rest).await;
        }
    }
}
