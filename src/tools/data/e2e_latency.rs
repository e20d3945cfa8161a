//! `kafka-e2e-latency`: how long a record takes from producer to consumer, one after the other
//! (`EndToEndLatency`). Uses `payload`, `process`, `properties`.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use clap::Parser;
use serde_json::json;
use tokio::{sync::mpsc, time::Instant};

use super::{
    payload::Payloads,
    process::runtime,
    properties::{self, Properties},
};
use crate::{
    args,
    client::{
        ClientError,
        consumer::{Consumer, Event, Start},
        fetched::Message,
        producer::{Delivery, Outgoing, Producer},
    },
    output::{self, fail, print},
};

/// How long a record may take.
const POLL_MAX: Duration = Duration::from_secs(60);
/// How long the topic is waited for, which the cluster may have to make.
const TOPIC_MAX: Duration = Duration::from_secs(10);

/// This tool measures end-to-end latency in Kafka by sending messages and timing their reception.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Arguments {
    /// The server(s) to connect to, in the form HOST1:PORT1,HOST2:PORT2.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: String,
    /// The topic to use for the test.
    #[arg(long)]
    topic: String,
    /// The number of messages to send.
    #[arg(long, value_name = "RECORDS", value_parser = clap::value_parser!(u32).range(1..))]
    num_records: u32,
    /// The required acknowledgements for each message: 1 or all.
    #[arg(long, value_name = "ACKS", value_parser = ["1", "all"])]
    producer_acks: String,
    /// The size of each message's value in bytes.
    #[arg(long, value_name = "BYTES")]
    record_size: u32,
    /// The size of each message's key in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    record_key_size: u32,
    /// The size of each header's value in bytes; -1 for none.
    #[arg(long, value_name = "BYTES", default_value_t = 0, allow_negative_numbers = true,
          value_parser = clap::value_parser!(i64).range(-1..=i64::from(i32::MAX)))]
    record_header_size: i64,
    /// The size of each header's key in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    record_header_key_size: u32,
    /// The number of headers of each message.
    #[arg(long, value_name = "HEADERS", default_value_t = 0)]
    num_headers: u16,
    /// A config properties file for both the producer and the consumer.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let properties = properties::of_client(arguments.command_config.as_deref(), &[]);
    let prepared = properties.and_then(|p| Ok((p, runtime().map_err(|e| e.to_string())?)));
    match prepared
        .and_then(|(properties, runtime)| runtime.block_on(measure(&arguments, properties)))
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => fail(&e),
    }
}

/// The arguments by name, where they are given as before Kafka 4.2: in their order.
pub(crate) fn named(words: &[String]) -> Result<Vec<String>, String> {
    const NAMES: [&str; 6] = [
        "--bootstrap-server",
        "--topic",
        "--num-records",
        "--producer-acks",
        "--record-size",
        "--command-config",
    ];
    if words.is_empty() || words.iter().any(|word| word.starts_with('-') && word != "-1") {
        return Ok(words.to_vec());
    }
    if !(5..=6).contains(&words.len()) {
        return Err(format!(
            "Invalid number of arguments. Expected 5 or 6 positional arguments, but got {}. \
             Usage: bootstrap-server topic num-records producer-acks record-size \
             [optional] command-config",
            words.len()
        ));
    }
    _ = print(
        "WARNING: Positional argument usage is deprecated and will be removed in Apache Kafka 5.0. \
         Please use named arguments instead: --bootstrap-server, --topic, --num-records, \
         --producer-acks, --record-size, --command-config\n",
    );
    let pairs = NAMES.iter().zip(words).flat_map(|(name, word)| [(*name).to_owned(), word.clone()]);
    Ok(pairs.collect())
}

async fn measure(a: &Arguments, mut all: Properties) -> Result<(), String> {
    let describe = |e: ClientError| e.to_string();
    for (key, value) in [
        ("bootstrap.servers", a.bootstrap_server.as_str()),
        ("acks", a.producer_acks.as_str()),
        // Batching would add to the measured latency.
        ("linger.ms", "0"),
        ("fetch.max.wait.ms", "500"),
        ("fetch.min.bytes", "1"),
    ] {
        all.insert(key.to_owned(), value.to_owned());
    }
    let mut consumer = Consumer::new(&all).map_err(describe)?;
    let (acknowledge, mut acknowledged) = mpsc::unbounded_channel();
    let listener = move |delivery: Delivery<'_>, _: Vec<()>| {
        let _ = acknowledge.send(delivery.base_offset.map(|_| ()).map_err(Clone::clone));
    };
    let mut producer = Producer::new(&all, listener).map_err(describe)?;
    let partitions = consumer.partitions(&a.topic, TOPIC_MAX).await.map_err(describe)?;
    consumer.assign(partitions.into_iter().map(|p| (p, Start::Latest)).collect());
    // The ends are looked up before the first record is there.
    let deadline = Instant::now() + POLL_MAX;
    loop {
        consumer.poll(Duration::from_millis(10)).await.map_err(describe)?;
        match consumer.obstacle() {
            None => break,
            Some(obstacle) if Instant::now() >= deadline => return Err(describe(obstacle)),
            Some(_) => {}
        }
    }

    let size = |n: u32| usize::try_from(n).unwrap_or(usize::MAX);
    let mut values = Payloads::of_size(size(a.record_size));
    let mut keys = Payloads::of_size(size(a.record_key_size));
    let header_key = Payloads::of_size(size(a.record_header_key_size)).next(0);
    let header_size = usize::try_from(a.record_header_size).ok();
    let header_value = header_size.map(|size| Payloads::of_size(size).next(0));
    let headers = vec![(&header_key[..], header_value.as_deref()); usize::from(a.num_headers)];
    let mut latencies = Vec::new();
    for n in 0..a.num_records {
        let (key, value) = (keys.next(0), values.next(0));
        let record = Outgoing {
            key: (a.record_key_size > 0).then_some(&key[..]),
            value: Some(&value),
            headers: &headers,
            ..Outgoing::default()
        };
        let begun = Instant::now();
        producer.send(&a.topic, record, ()).await.map_err(|(e, ())| e.to_string())?;
        acknowledged.recv().await.ok_or("the producer is closed")?.map_err(describe)?;
        receive(&mut consumer, &record).await?;
        let took = begun.elapsed();
        if n.is_multiple_of(1000) {
            _ = print(&format!("{n}\t{}\n", took.as_secs_f64() * 1000.0));
        }
        latencies.push(took);
    }
    producer.close().await;
    consumer.close().await.map_err(describe)?;
    _ = print(&results(latencies));
    Ok(())
}

/// Waits for the record that was sent, and for no other.
async fn receive(consumer: &mut Consumer, sent: &Outgoing<'_>) -> Result<(), String> {
    let deadline = Instant::now() + POLL_MAX;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let parts = match consumer.poll(left).await.map_err(|e| e.to_string())? {
            Event::Records(parts) => parts,
            _ if left.is_zero() => {
                let ms = POLL_MAX.as_millis();
                return Err(format!("poll() timed out before finding a result (timeout:[{ms}ms])"));
            }
            _ => continue,
        };
        let all: Result<Vec<Message<'_>>, _> =
            parts.iter().flat_map(|part| part.messages()).collect();
        return match all.map_err(|e| e.to_string())?.as_slice() {
            [one] if is_same(one, sent) => Ok(()),
            [_] => Err("The message read did not match the message sent".to_owned()),
            more => Err(format!(
                "Only one result was expected during this test. We found [{}]",
                more.len()
            )),
        };
    }
}

fn is_same(read: &Message<'_>, sent: &Outgoing<'_>) -> bool {
    let record = &read.record;
    (record.key, record.value) == (sent.key, sent.value)
        && record.headers().eq(sent.headers.iter().copied())
}

fn results(mut latencies: Vec<Duration>) -> String {
    latencies.sort_unstable();
    let total: Duration = latencies.iter().sum();
    let count = u32::try_from(latencies.len()).unwrap_or(u32::MAX).max(1);
    let percentile = |per_mille: usize| {
        let at = latencies.len() * per_mille / 1000;
        latencies.get(at).copied().unwrap_or_default()
    };
    let text = format!(
        "Avg latency: {:.4} ms\nPercentiles: 50th = {}, 99th = {}, 99.9th = {}\n",
        (total / count).as_secs_f64() * 1000.0,
        percentile(500).as_millis(),
        percentile(990).as_millis(),
        percentile(999).as_millis()
    );

    let ms = |time: Duration| time.as_secs_f64() * 1000.0;
    output::render(text, || {
        json!({
            "type": "total",
            "records": latencies.len(),
            "latencyMs": {
                "average": ms(total / count), "p50": ms(percentile(500)),
                "p99": ms(percentile(990)), "p999": ms(percentile(999)),
            },
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn arguments_may_come_in_their_old_order() {
        let by_name =
            "--bootstrap-server h:1 --topic t --num-records 5 --producer-acks all --record-size 7";
        assert_eq!(named(&words("h:1 t 5 all 7")).unwrap(), words(by_name));
        assert_eq!(named(&words(by_name)).unwrap(), words(by_name));
        assert!(named(&words("h:1 t 5")).unwrap_err().contains("but got 3"));
    }

    #[test]
    fn results_are_kafkas() {
        let all = [3, 1, 2].map(Duration::from_millis).to_vec();
        assert_eq!(
            results(all),
            "Avg latency: 2.0000 ms\nPercentiles: 50th = 2, 99th = 3, 99.9th = 3\n"
        );
    }
}
