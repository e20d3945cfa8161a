//! `kafka-share-consumer-perf-test`: how fast records of a share group come in
//! (`ShareConsumerPerformance`). Uses `consumer_perf`, `process`.

use std::{
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use clap::Parser;
use tokio::task::JoinSet;

use super::{
    consumer_perf::{Run, Volume, too_few},
    metrics,
    process::runtime,
    properties::Properties,
};
use crate::{
    args,
    client::{
        ClientError, now_ms,
        share::{ShareConsumer, Verdict},
    },
    output::{self, fail, print},
};

const HEADER: &str = "start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, \
                      data.consumed.in.nMsg, fetch.time.ms\n";

/// This tool is used to verify the share consumer performance.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The server(s) to connect to, in the form HOST1:PORT1,HOST2:PORT2.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: String,
    /// The topic to consume from.
    #[arg(long)]
    topic: String,
    /// The share group.
    #[arg(long, default_value = "perf-share-consumer")]
    group: String,
    #[command(flatten)]
    run: Run,
    /// Number of share consumers that share the load.
    #[arg(long, value_name = "CONSUMERS", default_value_t = 1,
          value_parser = clap::value_parser!(u32).range(1..))]
    threads: u32,
    /// Print statistics for each reporting interval.
    #[arg(long)]
    show_detailed_stats: bool,
    /// Print statistics for each share consumer.
    #[arg(long)]
    show_consumer_stats: bool,
}

/// Runs the tool.
pub fn run(mut arguments: Arguments) -> ExitCode {
    let prepared =
        prepare(&mut arguments).and_then(|p| Ok((p, runtime().map_err(|e| e.to_string())?)));
    let done = prepared.and_then(|(properties, runtime)| {
        runtime.block_on(measure(&Arc::new(arguments), &properties))
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => fail(&e),
    }
}

fn prepare(a: &mut Arguments) -> Result<Properties, String> {
    let mut all = a.run.properties(a.bootstrap_server.clone(), "perf-share-consumer-client")?;
    all.insert("group.id".to_owned(), a.group.clone());
    all.insert("fetch.max.bytes".to_owned(), a.run.fetch_size.to_string());
    Ok(all)
}

async fn measure(a: &Arc<Arguments>, properties: &Properties) -> Result<(), String> {
    if !a.run.hide_header {
        _ = print(HEADER);
    }
    let (begun, read) = (now_ms(), Arc::new(AtomicU64::new(0)));
    let (mut consumers, mut measured) = (JoinSet::new(), Vec::new());
    for index in 1..=a.threads {
        let mut own = properties.clone();
        if a.threads > 1 {
            own.entry("client.id".to_owned()).and_modify(|id| *id = format!("{id}-{index}"));
        }
        let id = own.get("client.id").cloned().unwrap_or_default();
        let consumer = ShareConsumer::new(&own, &a.topic).map_err(|e| e.to_string())?;
        measured.push(consumer.metrics());
        let (a, read) = (Arc::clone(a), Arc::clone(&read));
        consumers.spawn(async move { (index, id, consume(&a, consumer, &read, index).await) });
    }
    let mut all = Volume::default();
    let mut parts = consumers.join_all().await;
    let ended = now_ms();
    parts.sort_by_key(|(index, ..)| *index);
    let mut outcome = Ok(());
    for (index, id, part) in parts {
        let (volume, ending) = part.map_err(|e| e.to_string())?;
        outcome = outcome.and(ending);
        if a.show_consumer_stats {
            let columns = columns(a, volume, volume, begun, ended);
            _ = print(&format!(
                "Share consumer {index} having client id {id} consumption metrics- {columns}\n"
            ));
        }
        all.records += volume.records;
        all.bytes += volume.bytes;
    }
    if all.records < a.run.records() {
        _ = print(&too_few(a.run.timeout));
    }
    _ = print(&format!("{}\n", columns(a, all, all, begun, ended)));
    _ = output::report_json(|| all.to_json(ended - begun));
    for one in measured.iter().filter(|_| a.run.print_metrics) {
        _ = print(&metrics::table(&one.values()));
    }
    outcome.map_err(|e| e.to_string())
}

/// The columns of what came from `begun` to `ended`: `new` of `all`.
fn columns(a: &Arguments, all: Volume, new: Volume, begun: i64, ended: i64) -> String {
    let date = |ms| a.run.date_format.format(ms);
    let (mb, records) = new.a_second(ended - begun);
    format!(
        "{}, {}, {:.4}, {mb:.4}, {records:.4}, {}, {}",
        date(begun),
        date(ended),
        all.mb(),
        all.records,
        ended - begun
    )
}

/// Reads until all consumers together have enough, or nothing comes. Besides what it read, it
/// returns whether that was all that it could read, and is acknowledged.
async fn consume(
    a: &Arguments,
    mut consumer: ShareConsumer,
    read: &AtomicU64,
    index: u32,
) -> Result<(Volume, Result<(), ClientError>), ClientError> {
    let timeout = i64::try_from(a.run.timeout).unwrap_or(i64::MAX);
    let (mut own, mut reported) = (Volume::default(), Volume::default());
    let mut now = now_ms();
    let (mut last_report, mut last_contact) = (now, now);
    while read.load(Ordering::Relaxed) < a.run.records() && now - last_contact <= timeout {
        let acquired = consumer.poll(Duration::from_millis(100)).await?;
        now = now_ms();
        let before = own.records;
        for part in &acquired {
            for message in part.messages() {
                let message = message?;
                own.add(&message);
                consumer.acknowledge(part.partition(), message.offset, Verdict::Accept);
            }
        }
        if own.records == before {
            continue;
        }
        read.fetch_add(own.records - before, Ordering::Relaxed);
        last_contact = now;
        if now - last_report >= a.run.reporting_interval {
            if a.show_detailed_stats {
                let columns = columns(a, own, own.since(reported), last_report, now);
                _ = print(&format!("{columns} for share consumer {index}\n"));
            }
            (last_report, reported) = (now, own);
        }
    }
    let obstacle = consumer.obstacle().filter(|_| read.load(Ordering::Relaxed) < a.run.records());
    let closed = consumer.close().await;
    Ok((own, obstacle.map_or(closed, Err)))
}
