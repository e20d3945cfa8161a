//! `kafka-console-producer`: lines of standard input become records (`ConsoleProducer`). Uses `input`,
//! `lines`, `process`, `properties`.

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
    process::ExitCode,
};

use clap::Parser;
use tokio::sync::oneshot;
use vltava_schema::frame::Part;

use super::{
    input::Input,
    lines::LineReader,
    process::{Signals, runtime, unless_failed},
    properties::{self, Properties, Renamed, merge, warning_is_deprecated},
    serdes::{Encoder, format_of},
};
use crate::{
    client::{
        ClientError,
        producer::{Delivery, Outgoing, Producer},
    },
    output::{fail, note, print},
    progress::Progress,
};

/// This tool helps to read data from standard input and publish it to Kafka.
#[derive(Debug, Parser)]
pub struct Arguments {
    /// The server(s) to connect to, in the form HOST1:PORT1,HOST2:PORT2.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: String,
    /// The topic to produce messages to.
    #[arg(long)]
    topic: String,
    /// Wait for each message to be acknowledged before the next one is read.
    #[arg(long)]
    sync: bool,
    /// The compression codec: none, gzip, snappy, lz4 or zstd; gzip if no value is given.
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Maximum batch size in bytes (batch.size) [default: 16384].
    #[arg(long, value_name = "BYTES")]
    batch_size: Option<u32>,
    /// Maximum number of retries per message (retries) [default: 3].
    #[arg(long, value_name = "TIMES")]
    message_send_max_retries: Option<u32>,
    /// The backoff before a retry (retry.backoff.ms) [default: 100].
    #[arg(long, value_name = "MS")]
    retry_backoff_ms: Option<u64>,
    /// Maximum time that a message waits for its batch to fill (linger.ms) [default: 1000].
    #[arg(long, value_name = "MS")]
    timeout: Option<u64>,
    /// The required acknowledgements (acks) [default: -1].
    #[arg(long, value_name = "ACKS", allow_hyphen_values = true)]
    request_required_acks: Option<String>,
    /// The request timeout (request.timeout.ms) [default: 1500].
    #[arg(long, value_name = "MS")]
    request_timeout_ms: Option<u32>,
    /// The metadata refresh interval (metadata.max.age.ms) [default: 300000].
    #[arg(long, value_name = "MS")]
    metadata_expiry_ms: Option<u64>,
    /// How long to wait for metadata or memory (max.block.ms) [default: 60000].
    #[arg(long, value_name = "MS")]
    max_block_ms: Option<u64>,
    /// Memory for buffering unsent messages (buffer.memory) [default: 33554432].
    #[arg(long, value_name = "BYTES")]
    max_memory_bytes: Option<u64>,
    /// Deprecated: use --batch-size.
    #[arg(long, value_name = "BYTES")]
    max_partition_memory_bytes: Option<u32>,
    /// The line reader class: LineMessageReader, AvroMessageReader, ProtobufMessageReader or
    /// JsonSchemaMessageReader.
    #[arg(long, value_name = "CLASS", default_value = "LineMessageReader")]
    line_reader: String,
    /// Size of the socket's send buffer (send.buffer.bytes) [default: 102400].
    #[arg(long, value_name = "BYTES")]
    socket_buffer_size: Option<u32>,
    /// A reader property: parse.key, key.separator, parse.headers, headers.delimiter,
    /// headers.separator, headers.key.separator, null.marker, ignore.error. For schemas:
    /// schema.registry.url, value.schema, value.schema.file, value.schema.id, and the same for key.
    #[arg(long, value_name = "KEY=VALUE")]
    reader_property: Vec<String>,
    /// Deprecated: use --reader-property.
    #[arg(long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// A file of reader properties.
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// A producer config property.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// Deprecated: use --command-property.
    #[arg(long, value_name = "KEY=VALUE")]
    producer_property: Vec<String>,
    /// A producer config properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Deprecated: use --command-config.
    #[arg(long = "producer.config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let (topic, sync) = (arguments.topic.clone(), arguments.sync);
    let prepared = prepare(arguments).and_then(|(reader, producer)| {
        Ok((reader, producer, runtime().map_err(|e| e.to_string())?))
    });
    match prepared {
        Ok((reader, properties, runtime)) => {
            runtime.block_on(produce(topic, sync, reader, &properties))
        }
        Err(e) => fail(&e),
    }
}

#[derive(Debug)]
struct Reader {
    lines: LineReader,
    key: Encoder,
    value: Encoder,
}

/// How lines are read, and the properties of the producer.
fn prepare(a: Arguments) -> Result<(Reader, Properties), String> {
    let class = a.line_reader.rsplit('.').next().unwrap_or_default();
    let format = format_of(class, "MessageReader");
    if class != "LineMessageReader" && format.is_none() {
        return Err(format!(
            "--line-reader {}: unsupported reader; use LineMessageReader",
            a.line_reader
        ));
    }
    let renamed = |old, new| Renamed { old, new };
    let pairs = renamed("--producer-property", "--command-property").value(
        a.producer_property,
        a.command_property,
        warning_is_deprecated,
    )?;
    let file = renamed("--producer.config", "--command-config").value(
        a.producer_config,
        a.command_config,
        warning_is_deprecated,
    )?;
    let reading = renamed("--property", "--reader-property").value(
        a.property,
        a.reader_property,
        warning_is_deprecated,
    )?;
    if a.max_partition_memory_bytes.is_some() {
        _ = print(
            "Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache \
             Kafka 5.0. Use --batch-size instead.\n",
        );
    }
    let mut all = properties::of_client(file.as_deref(), &pairs)?;
    all.insert("bootstrap.servers".to_owned(), a.bootstrap_server);
    let codec = a.compression_codec.unwrap_or_else(|| "none".to_owned());
    all.insert("compression.type".to_owned(), codec);
    merge(&mut all, "client.id", None::<&str>, "console-producer");
    merge(&mut all, "linger.ms", a.timeout, 1000);
    merge(&mut all, "acks", a.request_required_acks, "-1");
    merge(&mut all, "request.timeout.ms", a.request_timeout_ms, 1500);
    merge(&mut all, "retries", a.message_send_max_retries, 3);
    merge(&mut all, "retry.backoff.ms", a.retry_backoff_ms, 100);
    merge(&mut all, "send.buffer.bytes", a.socket_buffer_size, 102_400);
    merge(&mut all, "buffer.memory", a.max_memory_bytes, 33_554_432);
    merge(&mut all, "batch.size", a.max_partition_memory_bytes.or(a.batch_size), 16_384);
    merge(&mut all, "metadata.max.age.ms", a.metadata_expiry_ms, 300_000);
    merge(&mut all, "max.block.ms", a.max_block_ms, 60_000);
    let reading = properties::of_text(a.reader_config.as_deref(), &reading)?;
    let lines = LineReader::new(&reading).map_err(|e| e.to_string())?;
    let encoder = |part| Encoder::new(&a.topic, part, format, &reading);
    Ok((Reader { lines, key: encoder(Part::Key)?, value: encoder(Part::Value)? }, all))
}

/// What is logged for a record that fails: the sizes of its key and value.
#[derive(Debug)]
struct Sent {
    key: Option<usize>,
    value: Option<usize>,
    /// Whoever waits for it, and reports it then.
    waits: Option<oneshot::Sender<Result<(), ClientError>>>,
}

impl Sent {
    fn failed(&self, topic: &str, why: &ClientError) {
        let size =
            |size: Option<usize>| size.map_or_else(|| "null".to_owned(), |n| format!("{n} bytes"));
        note(&format!(
            "ERROR Error when sending message to topic {topic} with key: {}, value: {} with error: \
             {why}",
            size(self.key),
            size(self.value)
        ));
    }
}

fn delivered(delivery: Delivery<'_>, records: Vec<Sent>) {
    for record in records {
        match (record.waits, delivery.base_offset) {
            (Some(waits), result) => _ = waits.send(result.map(|_| ()).map_err(Clone::clone)),
            (None, Ok(_)) => {}
            (None, Err(e)) => Sent { waits: None, ..record }.failed(&delivery.partition.0, e),
        }
    }
}

async fn produce(topic: String, sync: bool, reader: Reader, properties: &Properties) -> ExitCode {
    let (mut producer, mut signals) = match (Producer::new(properties, delivered), Signals::new()) {
        (Ok(producer), Ok(signals)) => (producer, signals),
        (Err(e), _) => return fail(&e.to_string()),
        (_, Err(e)) => return fail(&e.to_string()),
    };
    let code = tokio::select! {
        done = send_lines(&topic, sync, reader, &mut producer) => match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => fail(&e),
        },
        code = signals.next() => code,
    };
    // What was read is sent, whatever came after it.
    producer.flush().await;
    let failed = producer.failed_records();
    producer.close().await;
    unless_failed(code, failed)
}

async fn send_lines(
    topic: &str,
    sync: bool,
    mut reader: Reader,
    producer: &mut Producer<Sent>,
) -> Result<(), String> {
    let mut input = Input::new();
    let is_interactive = io::stdin().is_terminal() && io::stdout().is_terminal();
    let (mut count, mut progress) = (0_u64, Progress::new(!io::stdin().is_terminal()));
    loop {
        progress.show(|| format!("{count} messages"));
        count += 1;
        if is_interactive {
            _ = print(">");
        }
        let Some(line) = input.line().await.map_err(|e| format!("standard input: {e}"))? else {
            return Ok(());
        };
        if matches!(reader.value, Encoder::Framed { .. }) && line.trim_ascii().is_empty() {
            continue;
        }
        let line = reader.lines.read(&line).map_err(|e| e.to_string())?;
        let key = line.key.map(|text| reader.key.encode(text)).transpose();
        let key = key.map_err(|why| format!("the key in line {count}: {why}"))?;
        let value = line.value.map(|text| reader.value.encode(text)).transpose();
        let value = value.map_err(|why| format!("the value in line {count}: {why}"))?;
        let (key, value) = (key.as_deref(), value.as_deref());
        let (waits, response) = if sync { Some(oneshot::channel()).unzip() } else { (None, None) };
        let size = |part: Option<&[u8]>| part.map(<[u8]>::len);
        let sent = Sent { key: size(key), value: size(value), waits };
        let record = Outgoing { key, value, headers: &line.headers, ..Outgoing::default() };
        match (producer.send(topic, record, sent).await, response) {
            (Err((e, _)), Some(_)) => return Err(e.to_string()),
            // The next one is tried all the same, as in Kafka.
            (Err((e, sent)), None) => sent.failed(topic, &e),
            (Ok(()), None) => {}
            (Ok(()), Some(response)) => {
                let response = response.await.map_err(|e| e.to_string())?;
                response.map_err(|e| e.to_string())?;
            }
        }
    }
}
