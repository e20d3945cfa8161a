//! `kafka-consumer-perf-test`: how fast records come in (`ConsumerPerformance`). Uses `dates`, `process`,
//! `properties`.

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode, time::Duration};

use clap::Parser;
use serde_json::{Value, json};

use super::{
    dates::DateFormat,
    metrics,
    process::runtime,
    properties::{self, Properties, Renamed, deprecated},
};
use crate::{
    args,
    base::ports::Entropy as _,
    client::{
        Partition,
        consumer::{Consumer, Event, Topics},
        fetched::{Message, Part},
        now_ms,
    },
    os::OsEntropy,
    output::{self, fail, print},
};

const HEADER: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                      rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec\n";

/// This tool is used to verify the consumer performance.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The server(s) to connect to, in the form HOST1:PORT1,HOST2:PORT2.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: String,
    /// The topic to consume from.
    #[arg(long, required_unless_present = "include", conflicts_with = "include")]
    topic: Option<String>,
    /// Regular expression of the topics to consume from.
    #[arg(long, value_name = "REGEX")]
    include: Option<String>,
    /// The consumer group [default: perf-consumer- and a random number].
    #[arg(long)]
    group: Option<String>,
    #[command(flatten)]
    run: Run,
    /// Start with the latest record if the group has no committed offset.
    #[arg(long)]
    from_latest: bool,
    /// Print statistics for each reporting interval.
    #[arg(long)]
    show_detailed_stats: bool,
}

/// What the performance tools for both kinds of consumers ask.
#[derive(Debug, clap::Args)]
pub(super) struct Run {
    /// Number of records to consume.
    #[arg(long, value_name = "RECORDS", required_unless_present = "messages")]
    num_records: Option<u64>,
    /// Deprecated: use --num-records.
    #[arg(long, value_name = "RECORDS", conflicts_with = "num_records")]
    messages: Option<u64>,
    /// Maximum bytes per partition in a fetch response.
    #[arg(long, value_name = "BYTES", default_value_t = 1024 * 1024)]
    pub(super) fetch_size: u32,
    /// Size of the socket's receive buffer.
    #[arg(long, value_name = "BYTES", default_value_t = 2 * 1024 * 1024)]
    socket_buffer_size: u32,
    /// Exit if no record arrives within this time.
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    pub(super) timeout: u64,
    /// The reporting interval.
    #[arg(long, value_name = "MS", default_value_t = 5000,
          value_parser = clap::value_parser!(i64).range(1..))]
    pub(super) reporting_interval: i64,
    /// The date format, as for java.text.SimpleDateFormat. Times are in UTC.
    #[arg(long, value_name = "PATTERN", default_value = "yyyy-MM-dd HH:mm:ss:SSS")]
    pub(super) date_format: DateFormat,
    /// Omit the header.
    #[arg(long)]
    pub(super) hide_header: bool,
    /// Print the client's metrics at the end.
    #[arg(long)]
    pub(super) print_metrics: bool,
    /// A consumer config property.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// A consumer config properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Deprecated: use --command-config.
    #[arg(long = "consumer.config", value_name = "FILE")]
    consumer_config: Option<PathBuf>,
}

impl Run {
    /// How many records are requested.
    pub(super) fn records(&self) -> u64 {
        self.num_records.or(self.messages).unwrap_or_default()
    }

    /// The properties that all of them set.
    ///
    /// # Errors
    /// One line: a file cannot be used, or two are given.
    pub(super) fn properties(
        &mut self,
        servers: String,
        client: &str,
    ) -> Result<Properties, String> {
        if self.messages.is_some() {
            _ = print(&deprecated(&Renamed { old: "--messages", new: "--num-records" }));
        }
        let renamed = Renamed { old: "--consumer.config", new: "--command-config" };
        let (old, new) = (self.consumer_config.take(), self.command_config.take());
        let file = renamed.value(old, new, deprecated)?;
        let mut all = properties::of_client(file.as_deref(), &self.command_property)?;
        for (key, value) in [
            ("bootstrap.servers", servers),
            ("receive.buffer.bytes", self.socket_buffer_size.to_string()),
            ("check.crcs", "false".to_owned()),
        ] {
            all.insert(key.to_owned(), value);
        }
        properties::merge(&mut all, "client.id", None::<&str>, client);
        Ok(all)
    }
}

/// Runs the tool.
pub fn run(mut arguments: Arguments) -> ExitCode {
    let prepared =
        prepare(&mut arguments).and_then(|p| Ok((p, runtime().map_err(|e| e.to_string())?)));
    match prepared {
        Ok((properties, runtime)) => match runtime.block_on(measure(&arguments, &properties)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => fail(&e),
        },
        Err(e) => fail(&e),
    }
}

fn prepare(a: &mut Arguments) -> Result<Properties, String> {
    let mut all = a.run.properties(a.bootstrap_server.clone(), "perf-consumer-client")?;
    let group = a.group.clone();
    let group = group.unwrap_or_else(|| format!("perf-consumer-{}", OsEntropy.u64() % 100_000));
    let reset = if a.from_latest { "latest" } else { "earliest" };
    for (key, value) in [
        ("group.id", group),
        ("max.partition.fetch.bytes", a.run.fetch_size.to_string()),
        ("auto.offset.reset", reset.to_owned()),
    ] {
        all.insert(key.to_owned(), value);
    }
    Ok(all)
}

async fn measure(a: &Arguments, properties: &Properties) -> Result<(), String> {
    let poll = properties.get("max.poll.records").map_or("500", |value| value.trim());
    let poll = (poll.parse().ok().filter(|records| *records > 0))
        .ok_or_else(|| format!("max.poll.records={poll}: must be at least 1"))?;
    let mut consumer = Consumer::new(properties).map_err(|e| e.to_string())?;
    if !a.run.hide_header {
        let times =
            if a.show_detailed_stats { "time, threadId, " } else { "start.time, end.time, " };
        _ = print(&format!("{times}{HEADER}"));
    }
    let begun = now_ms();
    let mut joins = Joins { assigned: BTreeSet::new(), since: begun, total: 0, round: 0 };
    let read = consume(a, poll, &mut consumer, &mut joins).await;
    let (ended, obstacle, measured) = (now_ms(), consumer.obstacle(), consumer.metrics());
    let closed = consumer.close().await;
    let all = read?;
    if !a.show_detailed_stats {
        let date = |ms| a.run.date_format.format(ms);
        let columns = columns(all, all, ended - begun, joins.total);
        _ = print(&format!("{}, {}, {columns}\n", date(begun), date(ended)));
    }
    _ = output::report_json(|| {
        let mut total = all.to_json(ended - begun);
        total["rebalanceMs"] = joins.total.into();
        total
    });
    if a.run.print_metrics {
        _ = print(&metrics::table(&measured.values()));
    }
    let obstacle = obstacle.filter(|_| all.records < a.run.records());
    obstacle.map_or(closed, Err).map_err(|e| e.to_string())
}

/// Records and their bytes.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Volume {
    pub(super) records: u64,
    pub(super) bytes: u64,
}

impl Volume {
    /// Counts a record by its key and value.
    pub(super) fn add(&mut self, message: &Message<'_>) {
        let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let size = size(message.record.key).saturating_add(size(message.record.value));
        self.records += 1;
        self.bytes = self.bytes.saturating_add(u64::try_from(size).unwrap_or(u64::MAX));
    }

    /// MB.
    #[allow(clippy::cast_precision_loss)]
    pub(super) fn mb(&self) -> f64 {
        self.bytes as f64 / (1024.0 * 1024.0)
    }

    /// MB and records a second, if it came in `ms` milliseconds.
    #[allow(clippy::cast_precision_loss)]
    pub(super) fn a_second(&self, ms: i64) -> (f64, f64) {
        let seconds = ms as f64 / 1000.0;
        (self.mb() / seconds, self.records as f64 / seconds)
    }

    /// The result of a run of `ms` milliseconds.
    pub(super) fn to_json(self, ms: i64) -> Value {
        let (mb, records) = self.a_second(ms);
        json!({
            "type": "total", "records": self.records, "bytes": self.bytes, "elapsedMs": ms,
            "recordsPerSecond": records, "mibPerSecond": mb,
        })
    }

    /// What came since `before`.
    pub(super) fn since(&self, before: Self) -> Self {
        Self { records: self.records - before.records, bytes: self.bytes - before.bytes }
    }
}

/// Counts records until `all` has `end` of them. The rest stays uncommitted.
fn count(
    consumer: &mut Consumer,
    parts: &[Part],
    all: &mut Volume,
    end: u64,
) -> Result<(), String> {
    for (at, part) in parts.iter().enumerate() {
        for message in part.messages() {
            let message =
                message.inspect_err(|_| consumer.rewind(parts)).map_err(|e| e.to_string())?;
            if all.records == end {
                consumer.rewind(&parts[at..]);
                consumer.seek(&part.partition, message.offset);
                return Ok(());
            }
            all.add(&message);
        }
    }
    Ok(())
}

async fn consume(
    a: &Arguments,
    poll: u64,
    consumer: &mut Consumer,
    joins: &mut Joins,
) -> Result<Volume, String> {
    let topics = match (&a.topic, &a.include) {
        (Some(topic), _) => Topics::Named(vec![topic.clone()]),
        (None, pattern) => Topics::Matching(pattern.clone().unwrap_or_default()),
    };
    consumer.subscribe(topics).await.map_err(|e| e.to_string())?;
    let timeout = i64::try_from(a.run.timeout).unwrap_or(i64::MAX);
    let (mut all, mut reported) = (Volume::default(), Volume::default());
    let mut now = now_ms();
    let (mut last_report, mut last_contact) = (now, now);
    while all.records < a.run.records() && now - last_contact <= timeout {
        let event = consumer.poll(Duration::from_millis(100)).await.map_err(|e| e.to_string())?;
        now = now_ms();
        match event {
            Event::Records(parts) => {
                // Kafka's tool ends with the first poll that reaches the count.
                let missing = a.run.records() - all.records;
                let end = all.records.saturating_add(missing.div_ceil(poll).saturating_mul(poll));
                count(consumer, &parts, &mut all, end)?;
                last_contact = now;
            }
            Event::Assigned(partitions) => joins.assigned(partitions, now),
            Event::Revoked(partitions) => joins.revoked(&partitions, now),
            Event::Nothing => {}
        }
        if now - last_report >= a.run.reporting_interval && all != reported {
            let joining = std::mem::take(&mut joins.round);
            if a.show_detailed_stats {
                let date = a.run.date_format.format(now);
                let columns = columns(all, all.since(reported), now - last_report, joining);
                _ = print(&format!("{date}, 0, {columns}\n"));
            }
            (last_report, reported) = (now, all);
        }
    }
    if all.records < a.run.records() {
        _ = print(&too_few(a.run.timeout));
    }
    Ok(all)
}

/// The warning when no more records came.
pub(super) fn too_few(timeout: u64) -> String {
    format!(
        "WARNING: Exiting before consuming the expected number of records: timeout ({timeout} ms) \
         exceeded. You can use the --timeout option to increase the timeout.\n"
    )
}

/// The columns behind the times: `new` of `all` came in `elapsed` milliseconds, of which `joining`
/// went into rebalances.
fn columns(all: Volume, new: Volume, elapsed: i64, joining: i64) -> String {
    let ((mb, records), fetching) = (new.a_second(elapsed), elapsed - joining);
    let (fetched_mb, fetched) = if fetching > 0 { new.a_second(fetching) } else { (0.0, 0.0) };
    format!(
        "{:.4}, {mb:.4}, {}, {records:.4}, {joining}, {fetching}, {fetched_mb:.4}, {fetched:.4}",
        all.mb(),
        all.records
    )
}

/// How long the consumer was without partitions. Times are in milliseconds.
#[derive(Debug)]
struct Joins {
    assigned: BTreeSet<Partition>,
    /// When it had the last one, or began.
    since: i64,
    total: i64,
    /// Since the last report.
    round: i64,
}

impl Joins {
    fn assigned(&mut self, partitions: Vec<Partition>, now: i64) {
        if self.assigned.is_empty() {
            self.total += now - self.since;
            self.round += now - self.since;
            self.since = now;
        }
        self.assigned.extend(partitions);
    }

    fn revoked(&mut self, partitions: &[Partition], now: i64) {
        self.assigned.retain(|p| !partitions.contains(p));
        if self.assigned.is_empty() {
            self.since = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_kafkas() {
        let all = Volume { records: 3000, bytes: 6 << 20 };
        let total = "6.0000, 3.0000, 3000, 1500.0000, 500, 1500, 4.0000, 2000.0000";
        assert_eq!(columns(all, all, 2000, 500), total);
        let new = all.since(Volume { records: 1000, bytes: 2 << 20 });
        let joining = "6.0000, 2.0000, 3000, 1000.0000, 2000, 0, 0.0000, 0.0000";
        assert_eq!(columns(all, new, 2000, 2000), joining);
    }

    #[test]
    fn options_become_javas_properties() {
        let words = "x --bootstrap-server h:1 --topic t --messages 5 --fetch-size 7 --from-latest \
                     --command-property client.id=me --command-property group.id=other --group g";
        let mut arguments = Arguments::try_parse_from(words.split_whitespace()).unwrap();
        let all = prepare(&mut arguments).unwrap();
        assert_eq!(
            (arguments.run.records(), &*all["group.id"], &*all["client.id"]),
            (5, "g", "me")
        );
        assert_eq!(
            (&*all["auto.offset.reset"], &*all["max.partition.fetch.bytes"]),
            ("latest", "7")
        );
        let both = "x --bootstrap-server h:1 --topic t --messages 5 --num-records 5";
        assert!(Arguments::try_parse_from(both.split(' ')).is_err());
    }
}
