//! `kafka-producer-perf-test`: how fast records are sent (`ProducerPerformance`). Uses `payload`,
//! `process`, `producer_stats`, `properties`, `throttle`.

use std::{
    path::PathBuf,
    process::ExitCode,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use clap::Parser;

use super::{
    metrics,
    payload::{Keys, Payloads},
    process::{Signals, runtime, unless_failed},
    producer_stats::Stats,
    properties::{self, Properties, Renamed, has_been_deprecated},
    throttle::Throttle,
};
use crate::{
    args,
    base::ports::Entropy as _,
    client::{
        now_ms,
        producer::{Delivery, Outgoing, Producer},
    },
    os::OsEntropy,
    output::{fail, note, print},
};

/// This tool is used to verify the producer performance.
///
/// Transactions are used if a transactional id is given, by --transactional-id or as a property, or
/// --transaction-duration-ms.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The server(s) to connect to. Overrides the bootstrap.servers property.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: Option<String>,
    /// Produce records to this topic.
    #[arg(long)]
    topic: String,
    /// Number of records to produce.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    num_records: u64,
    #[command(flatten)]
    payload: Payload,
    /// Delimiter between payloads in --payload-file.
    #[arg(long, value_name = "REGEX", default_value = "\\n")]
    payload_delimiter: String,
    /// Approximate maximum records per second; -1 for no limit.
    #[arg(long, value_name = "RECORDS", allow_negative_numbers = true)]
    throughput: f64,
    /// Producer config properties.
    #[arg(long, value_name = "KEY=VALUE", num_args = 1..)]
    command_property: Vec<String>,
    /// Deprecated: use --command-property.
    #[arg(long, value_name = "KEY=VALUE", num_args = 1..)]
    producer_props: Vec<String>,
    /// A producer config properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Deprecated: use --command-config.
    #[arg(long = "producer.config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
    /// Print the client's metrics at the end.
    #[arg(long)]
    print_metrics: bool,
    /// The transactional id.
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// The duration of each transaction [default: 3000].
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(i64).range(1..))]
    transaction_duration_ms: Option<i64>,
    /// The number of warmup records, which are excluded from the steady-state summary.
    #[arg(long, value_name = "RECORDS", default_value_t = 0)]
    warmup_records: u64,
    /// The reporting interval.
    #[arg(long, value_name = "MS", default_value_t = 5000,
          value_parser = clap::value_parser!(i64).range(1..))]
    reporting_interval: i64,
    /// The key range: keys are numbers below this value.
    #[arg(long, value_name = "KEYS", value_parser = clap::value_parser!(u32).range(1..))]
    record_key_range: Option<u32>,
    /// The key distribution: no key, sequential over the range, or random.
    #[arg(
        long,
        value_name = "DISTRIBUTION",
        value_enum,
        default_value = "none",
        ignore_case = true
    )]
    key_distribution: KeyDistribution,
    /// The seed for random payloads and keys.
    #[arg(long, value_name = "SEED", default_value_t = 0, allow_negative_numbers = true)]
    random_seed: i64,
}

/// What `--key-distribution` can say.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum KeyDistribution {
    None,
    Range,
    Random,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct Payload {
    /// The record size in bytes.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(1..))]
    record_size: Option<u32>,
    /// A file of payloads; each record uses one at random.
    #[arg(long, value_name = "FILE")]
    payload_file: Option<PathBuf>,
    /// Use monotonically increasing numbers as payloads.
    #[arg(long)]
    payload_monotonic: bool,
}

/// What is sent, and how.
#[derive(Debug)]
struct Plan {
    topic: String,
    records: u64,
    warmup: u64,
    throughput: f64,
    /// How long a transaction is open, in milliseconds; `None`: there are none.
    transactions: Option<i64>,
    interval: i64,
    keys: Keys,
    prints_metrics: bool,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    match prepare(arguments).and_then(|p| Ok((p, runtime().map_err(|e| e.to_string())?))) {
        Ok(((plan, payloads, properties), runtime)) => {
            runtime.block_on(measure(plan, payloads, &properties))
        }
        Err(e) => fail(&e),
    }
}

fn prepare(a: Arguments) -> Result<(Plan, Payloads, Properties), String> {
    if a.warmup_records >= a.num_records {
        return Err("The value for --warmup-records must be strictly fewer than the number of \
                    records in the test, --num-records."
            .to_owned());
    }
    let keys = match (a.key_distribution, a.record_key_range) {
        (KeyDistribution::None, None) => Keys::None,
        (KeyDistribution::Range, Some(end)) => Keys::Range(end),
        (KeyDistribution::Random, Some(end)) => Keys::Random(end),
        (KeyDistribution::None, Some(_)) => {
            return Err(
                "--key-distribution must be 'range' or 'random' when --record-key-range is \
                        specified."
                    .to_owned(),
            );
        }
        (_, None) => {
            return Err("--record-key-range is required when --key-distribution is 'range' or \
                        'random'."
                .to_owned());
        }
    };
    let renamed = |old, new| Renamed { old, new };
    let pairs = renamed("--producer-props", "--command-property").value(
        a.producer_props,
        a.command_property,
        has_been_deprecated,
    )?;
    let file = renamed("--producer.config", "--command-config").value(
        a.producer_config,
        a.command_config,
        has_been_deprecated,
    )?;
    if a.bootstrap_server.is_none() && pairs.is_empty() && file.is_none() {
        return Err("At least one of --bootstrap-server, --command-property, --producer-props, \
                    --producer.config or --command-config must be specified."
            .to_owned());
    }
    if let Some(bad) = pairs.iter().find(|pair| !pair.contains('=')) {
        return Err(format!("Invalid property: {bad}"));
    }
    let mut all = properties::of_client(file.as_deref(), &pairs)?;
    all.extend(a.bootstrap_server.map(|servers| ("bootstrap.servers".to_owned(), servers)));
    properties::merge(&mut all, "client.id", None::<&str>, "perf-producer-client");
    let id = a.transactional_id.or_else(|| all.get("transactional.id").cloned());
    let transactions = a.transaction_duration_ms.or_else(|| id.as_ref().map(|_| 3000));
    if transactions.is_some() {
        let id = id.unwrap_or_else(|| format!("performance-producer-{}", OsEntropy.uuid()));
        all.insert("transactional.id".to_owned(), id);
    }
    let payloads = match (a.payload.record_size, a.payload.payload_file) {
        (Some(size), _) => Payloads::of_size(usize::try_from(size).map_err(|e| e.to_string())?),
        (None, Some(file)) => Payloads::of_file(&file, &a.payload_delimiter)?,
        (None, None) => Payloads::numbers(),
    };
    let plan = Plan {
        topic: a.topic,
        records: a.num_records,
        warmup: a.warmup_records,
        throughput: a.throughput,
        transactions,
        interval: a.reporting_interval,
        keys,
        prints_metrics: a.print_metrics,
    };
    Ok((plan, payloads.seeded(a.random_seed), all))
}

/// The counts of all records, and of those after the warm-up.
#[derive(Debug)]
struct Counts {
    all: Stats,
    steady: Option<Stats>,
}

type Shared = Arc<Mutex<Counts>>;

fn with<T>(counts: &Shared, change: impl FnOnce(&mut Counts) -> T) -> T {
    change(&mut counts.lock().unwrap_or_else(PoisonError::into_inner))
}

/// A record that was sent: when, in milliseconds since the Unix epoch, and its size.
type Sent = (i64, usize);

async fn measure(plan: Plan, payloads: Payloads, properties: &Properties) -> ExitCode {
    let all = Stats::new(plan.records, plan.interval, false, now_ms());
    let counts: Shared = Arc::new(Mutex::new(Counts { all, steady: None }));
    let counted = Arc::clone(&counts);
    let listener = move |delivery: Delivery<'_>, records: Vec<Sent>| match delivery.base_offset {
        Ok(_) => acknowledged(&counted, &records),
        Err(e) => records.iter().for_each(|_| note(&format!("ERROR {e}"))),
    };
    let (mut producer, mut signals) = match (Producer::new(properties, listener), Signals::new()) {
        (Ok(producer), Ok(signals)) => (producer, signals),
        (Err(e), _) => return fail(&e.to_string()),
        (_, Err(e)) => return fail(&e.to_string()),
    };
    if plan.warmup > 0 {
        _ = print(&format!(
            "Warmup first {} records. Steady state results will print after the complete test \
             summary.\n",
            plan.warmup
        ));
    }
    let code = tokio::select! {
        done = send_all(&plan, payloads, &mut producer, &counts) => match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => fail(&e),
        },
        code = signals.next() => code,
    };
    producer.flush().await;
    let (values, failed) = (producer.metrics().values(), producer.failed_records());
    producer.close().await;
    _ = print(&with(&counts, |counts| {
        let now = now_ms();
        counts.all.total(now) + &counts.steady.as_mut().map_or_else(String::new, |s| s.total(now))
    }));
    if plan.prints_metrics {
        _ = print(&metrics::table(&values));
    }
    unless_failed(code, failed)
}

async fn send_all(
    plan: &Plan,
    mut payloads: Payloads,
    producer: &mut Producer<Sent>,
    counts: &Shared,
) -> Result<(), String> {
    if plan.transactions.is_some() {
        producer.init_transactions().await.map_err(|e| e.to_string())?;
    }
    let begun = now_ms();
    let mut throttle = Throttle::new(plan.throughput);
    let mut open = None;
    for sent in 0..plan.records {
        let (key, value) = (payloads.key(plan.keys, sent), payloads.next(sent));
        let now = now_ms();
        if plan.warmup > 0 && sent == plan.warmup {
            with(counts, |counts| {
                let steady = Stats::new(plan.records - plan.warmup, plan.interval, true, now);
                counts.all.silence();
                counts.steady = Some(steady);
            });
        }
        let record = Outgoing {
            key: key.as_deref(),
            value: Some(&value),
            timestamp: Some(now),
            ..Outgoing::default()
        };
        if let Err((e, _)) = producer.send(&plan.topic, record, (now, value.len())).await {
            note(&format!("ERROR {e}"));
        }
        let since = *open.get_or_insert(now);
        if plan.transactions.is_some_and(|duration| now - since >= duration) {
            producer.commit_transaction().await.map_err(|e| e.to_string())?;
            open = None;
        }
        let elapsed = Duration::from_millis(u64::try_from(now - begun).unwrap_or_default());
        if let Some(rest) = throttle.rest(sent, elapsed) {
            tokio::time::sleep(rest).await;
        }
    }
    if plan.transactions.is_some() {
        producer.commit_transaction().await.map_err(|e| e.to_string())?;
    }
    Ok(())
}

/// Counts records, and prints what is due.
fn acknowledged(counts: &Shared, records: &[Sent]) {
    let now = now_ms();
    let report = with(counts, |counts| {
        let mut report = String::new();
        for (sent, size) in records {
            let size = u64::try_from(*size).unwrap_or(u64::MAX);
            let all = counts.all.record(now - sent, size, now);
            let steady = counts.steady.as_mut().and_then(|s| s.record(now - sent, size, now));
            report.extend(all.into_iter().chain(steady));
        }
        report
    });
    if !report.is_empty() {
        _ = print(&report);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepared(words: &str) -> Result<(Plan, Properties), String> {
        let words = ["x", "--topic", "t", "--throughput", "-1"].into_iter().chain(words.split(' '));
        let arguments = Arguments::try_parse_from(words).map_err(|e| e.to_string())?;
        prepare(arguments).map(|(plan, _, properties)| (plan, properties))
    }

    #[test]
    fn transactions_are_used_if_one_option_speaks_of_them() {
        let of =
            |words: &str| prepared(&format!("--num-records 5 --record-size 1 {words}")).unwrap();
        let (plan, all) = of("--bootstrap-server h:1");
        assert_eq!((plan.transactions, all.get("transactional.id")), (None, None));
        assert_eq!(all["client.id"], "perf-producer-client");
        let (plan, all) = of("--producer-props bootstrap.servers=h:1 transactional.id=x");
        assert_eq!((plan.transactions, &*all["transactional.id"]), (Some(3000), "x"));
        let (plan, all) = of("--bootstrap-server h:1 --transaction-duration-ms 7");
        assert_eq!(plan.transactions, Some(7));
        assert!(all["transactional.id"].starts_with("performance-producer-"));
    }

    #[test]
    fn options_that_do_not_go_together_are_refused() {
        let servers = "--bootstrap-server h:1";
        for (bad, why) in [
            (format!("--num-records 5 {servers}"), "--record-size"),
            (format!("--num-records 0 --record-size 1 {servers}"), "--num-records"),
            (
                format!("--num-records 5 --record-size 1 --warmup-records 5 {servers}"),
                "strictly fewer",
            ),
            ("--num-records 5 --record-size 1".to_owned(), "At least one of"),
            (
                format!("--num-records 5 --record-size 1 --key-distribution range {servers}"),
                "--record-key-range is required",
            ),
            (
                format!("--num-records 5 --record-size 1 --record-key-range 7 {servers}"),
                "--key-distribution must be",
            ),
            (
                "--num-records 5 --record-size 1 --command-property a".to_owned(),
                "Invalid property: a",
            ),
        ] {
            let actual = prepared(&bad).unwrap_err();
            assert!(actual.contains(why), "{bad}: {actual}");
        }
    }
}
