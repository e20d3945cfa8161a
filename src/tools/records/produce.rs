//! `vltava produce`: lines become records. It stops at the first line that is invalid or rejected, waits
//! for those in flight, and says which were written.

use std::{
    collections::BTreeMap,
    io::{self, IsTerminal as _},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use serde_json::json;
use tokio::sync::watch;
use vltava_schema::frame::Part;

use super::{
    Connection,
    discovery::{Discovery, discover, lacks_subjects},
    encoder::{Choice, Encoder},
    execute,
    input::{self, Lines},
    line::{Field, Header, Layout, Line},
    parse_pair, records,
    source::Source,
};
use crate::{
    args,
    client::{
        producer::{Delivery, Outgoing, Producer},
        settings::Properties,
    },
    data::process::Signals,
    output::{fail, note, print},
    schemas::remote::Remote,
};

/// The topic's limit decides, not the client's default of 1 MiB.
const REQUEST_BYTES_MAX: usize = 64 << 20;
const DEFAULT_BATCH_BYTES: usize = 16 << 10;

/// Writes each line of the input to a topic: a value, or a whole record as vltava consume prints it.
#[derive(Debug, Parser)]
pub struct Arguments {
    /// The topic, which must exist.
    topic: String,
    /// Read this file instead of standard input.
    #[arg(long, short)]
    file: Option<PathBuf>,
    /// Whether lines are whole records or only values [default: jsonl for those of vltava consume,
    /// kcat -J and console-consumer --output json].
    #[arg(long, value_enum)]
    format: Option<Layout>,
    /// The key of every record.
    #[arg(long, short)]
    key: Option<String>,
    /// A header to add to every record.
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = parse_pair)]
    header: Vec<(String, String)>,
    /// The partition of every record [default: by the key].
    #[arg(long, short)]
    partition: Option<i32>,
    /// Take these from each line too, as in partition,timestamp.
    #[arg(long, value_enum, value_name = "FIELDS", value_delimiter = ',')]
    keep: Vec<Kept>,
    /// The schema of values: an id, latest (of TOPIC-value) or none. auto takes the line's schema, or
    /// else the latest if there is one.
    #[arg(long, value_name = "SCHEMA", default_value = "auto")]
    value_schema: Choice,
    /// The same for keys, with TOPIC-key.
    #[arg(long, value_name = "SCHEMA", default_value = "auto")]
    key_schema: Choice,
    /// The full name of the Protobuf message of values [default: the schema's first].
    #[arg(long, value_name = "NAME")]
    value_message: Option<String>,
    /// The same for keys.
    #[arg(long, value_name = "NAME")]
    key_message: Option<String>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kept {
    Partition,
    Timestamp,
}

/// What the brokers have responded.
#[derive(Default)]
struct Receipts {
    acknowledged: u64,
    /// Line numbers by cause.
    failed: BTreeMap<String, Vec<u64>>,
}

impl Receipts {
    fn add(&mut self, delivery: &Delivery<'_>, lines: Vec<u64>) {
        match delivery.base_offset {
            Ok(_) => self.acknowledged += lines.len() as u64,
            Err(e) => self.failed.entry(e.to_string()).or_default().extend(lines),
        }
    }
}

pub fn run(arguments: Arguments) -> ExitCode {
    execute(async move || Box::pin(produce(&arguments)).await)
}

async fn produce(arguments: &Arguments) -> Result<ExitCode, String> {
    let Arguments { topic, connection, .. } = arguments;
    if arguments.partition.is_some() && arguments.keep.contains(&Kept::Partition) {
        return Err("--partition and --keep partition contradict each other: use one.".to_owned());
    }

    // An application's file must not weaken the acknowledgement, or fence that application.
    let mut properties = connection.properties()?;
    properties.insert("acks".to_owned(), "all".to_owned());
    properties.remove("transactional.id");
    properties
        .entry("max.request.size".to_owned())
        .or_insert_with(|| REQUEST_BYTES_MAX.to_string());

    let registry = Box::pin(find_registry(arguments, &properties)).await?;
    let mut source = Source::open(topic, connection, &properties).await?;
    let configs = source.configs().await?;
    if configs.is_none() && arguments.keep.contains(&Kept::Timestamp) {
        return Err(format!(
            "--keep timestamp needs DescribeConfigs on topic {topic}, to check that the brokers \
             do not replace timestamps."
        ));
    }
    let configs = configs.unwrap_or_default();
    let is_stamped = configs.get("message.timestamp.type").is_some_and(|t| t == "LogAppendTime");
    if is_stamped && arguments.keep.contains(&Kept::Timestamp) {
        return Err(format!(
            "--keep timestamp has no effect: {topic} has message.timestamp.type=LogAppendTime."
        ));
    }

    // The client does not split a batch that the topic rejects.
    let max = configs.get("max.message.bytes").and_then(|max| max.parse::<usize>().ok());
    if let Some(max) = max.filter(|max| *max < DEFAULT_BATCH_BYTES) {
        properties.entry("batch.size".to_owned()).or_insert_with(|| max.to_string());
    }

    arguments.partition.map(|partition| source.check_partition(partition)).transpose()?;
    let lines = input::open(arguments.file.as_deref())?;
    if arguments.file.is_none() && io::stdin().is_terminal() {
        note("Type one record on each line. Ctrl-D ends the input.");
    }

    let (sender, mut receipts) = watch::channel(Receipts::default());
    let producer = Producer::new(&properties, move |delivery, lines| {
        sender.send_modify(|receipts| receipts.add(&delivery, lines));
    });
    let producer = producer.map_err(|e| e.to_string())?;
    producer.stop_at_failure();
    // A saved record may have fitted its topic only because it was compressed.
    if let Some(max) = max.filter(|_| !properties.contains_key("compression.type")) {
        producer.compress_above(max);
    }

    let encoder =
        |part, choice, message| Encoder::new(topic, part, registry.as_ref(), choice, message);
    let mut writer = Writer {
        arguments,
        source,
        producer,
        keys: encoder(Part::Key, arguments.key_schema, arguments.key_message.as_deref()),
        values: encoder(Part::Value, arguments.value_schema, arguments.value_message.as_deref()),
        detected: None,
        next_line: 1,
        aborted: 0,
    };

    let mut signals = Signals::new().map_err(|e| e.to_string())?;
    let code = tokio::select! {
        biased;
        code = signals.next() => code,
        _ = receipts.wait_for(|receipts| !receipts.failed.is_empty()) => ExitCode::FAILURE,
        sent = writer.send_all(lines) => sent.map_or_else(|why| fail(&why), |()| ExitCode::SUCCESS),
    };
    tokio::select! {
        () = writer.producer.flush() => {}
        code = signals.next() => {
            let next = writer.next_line;
            note(&format!("Interrupted: it is unknown which lines before {next} were written."));
            return Ok(code);
        }
    }

    // The client goes on in a new topic of the same name.
    let acknowledged = receipts.borrow().acknowledged;
    if acknowledged > 0
        && let Err(why) = writer.source.refresh().await
    {
        _ = writer.report(&receipts.borrow(), ExitCode::FAILURE);
        return Err(format!("{why}\nThe topic may lack the records that were written."));
    }
    Ok(writer.report(&receipts.borrow(), code))
}

/// The registry that is named, or else the cluster's own.
async fn find_registry(
    arguments: &Arguments,
    properties: &Properties,
) -> Result<Option<Remote>, String> {
    const FIX: &str = "Pass --registry-url, or --value-schema none to write without a schema";
    let Arguments { topic, connection, key_schema, value_schema, .. } = arguments;
    let named = connection.registry(properties)?;
    if named.is_some() || [*key_schema, *value_schema] == [Choice::None; 2] {
        return Ok(named);
    }

    match discover(Source::open(topic, connection, properties).await?, properties).await {
        Discovery::Found(location) => {
            let registry = Remote::open(Some(&location.url), properties)?;
            if registry.get::<serde_json::Value>("/schemas/types").is_ok() {
                return Ok(Some(registry));
            }

            // Otherwise the first line that may need a schema reports why the registry has failed.
            let proof = lacks_subjects(topic, &location.topic, connection, properties);
            let is_plain = Box::pin(proof).await == Ok(true);
            Ok((!is_plain).then_some(registry))
        }
        Discovery::Unreachable(why) if *value_schema != Choice::None => {
            Err(format!("{topic} may need a schema, but the registry was not found: {why}. {FIX}."))
        }
        Discovery::Unknown(why) if *value_schema != Choice::None => {
            note(&format!("WARN It is unknown whether the cluster has a registry: {why}. {FIX}."));
            Ok(None)
        }
        _ => Ok(None),
    }
}

struct Writer<'a> {
    arguments: &'a Arguments,
    source: Source,
    /// Each record carries its line number.
    producer: Producer<u64>,
    keys: Encoder<'a>,
    values: Encoder<'a>,
    /// The layout of the first line.
    detected: Option<Layout>,
    /// All lines before it are skipped or with the producer.
    next_line: u64,
    aborted: u64,
}

impl Writer<'_> {
    async fn send_all(&mut self, mut lines: Lines) -> Result<(), String> {
        while let Some(line) = lines.recv().await {
            let sent = match line {
                Ok(text) if text.trim_ascii().is_empty() => Ok(()),
                Ok(text) => self.send(&text).await,
                Err(why) => Err(why),
            };
            sent.map_err(|why| format!("Line {}: {why}", self.next_line))?;
            self.next_line += 1;
        }
        Ok(())
    }

    fn layout(&mut self, text: &str) -> Result<Layout, String> {
        match (self.arguments.format, self.detected) {
            (Some(layout), _) | (_, Some(layout @ Layout::Jsonl)) => Ok(layout),
            (None, None) => Ok(*self.detected.insert(Layout::detect_first(text)?)),
            (None, Some(Layout::Values)) => match Layout::detect(text)? {
                Layout::Values => Ok(Layout::Values),
                Layout::Jsonl => Err("it is a whole record, but earlier lines were values".into()),
            },
        }
    }

    async fn send(&mut self, text: &str) -> Result<(), String> {
        let arguments = self.arguments;
        let Some(mut line) = Line::parse(text, self.layout(text)?)? else {
            self.aborted += 1;
            return Ok(());
        };
        if let Some(key) = &arguments.key {
            line.key = Field::plain(key);
        }
        for (name, value) in arguments.header.iter().cloned() {
            line.headers.push(Header { name: name.into(), value: Some(value.into()) });
        }

        let key = self.keys.encode(&line.key, &line.headers)?;
        let value = self.values.encode(&line.value, &line.headers)?;
        let headers: Vec<_> =
            line.headers.iter().map(|header| (&header.name[..], header.value.as_deref())).collect();
        let mut record = Outgoing {
            partition: arguments.partition,
            timestamp: None,
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &headers,
        };

        if arguments.keep.contains(&Kept::Partition) {
            let partition = line.partition.ok_or("it has no partition to keep")?;
            record.partition = Some(self.source.check_partition(partition)?);
        }
        if arguments.keep.contains(&Kept::Timestamp) {
            record.timestamp = match line.timestamp.ok_or("it has no timestamp to keep")? {
                ms @ -1.. => Some(ms),
                ms => {
                    return Err(format!("timestamp {ms} is invalid: use milliseconds since 1970"));
                }
            };
        }

        let sent = Box::pin(self.producer.send(&arguments.topic, record, self.next_line)).await;
        sent.map_err(|(e, _)| e.to_string())
    }

    /// `code` says how the reading of lines has ended.
    fn report(&self, receipts: &Receipts, code: ExitCode) -> ExitCode {
        let topic = &self.arguments.topic;
        let is_read = code == ExitCode::SUCCESS;
        let is_complete = is_read && receipts.failed.is_empty();
        for (why, lines) in &receipts.failed {
            note(&format!("Not acknowledged: {}: {why}", describe_lines(lines.clone())));
        }

        let mut summary = format!("Wrote {} to {topic}.", records(receipts.acknowledged));
        if self.aborted > 0 {
            summary += &format!(" Skipped {} of aborted transactions.", records(self.aborted));
        }
        if !is_read {
            summary += &format!(" Nothing was sent from line {} on.", self.next_line);
        }

        if is_complete && self.arguments.json {
            let result = json!({
                "topic": topic,
                "written": receipts.acknowledged,
                "aborted": self.aborted,
            });
            return print(&format!("{result}\n"));
        }
        note(&summary);
        if is_read && !is_complete { ExitCode::FAILURE } else { code }
    }
}

/// As in `lines 3-5, 9`.
fn describe_lines(mut lines: Vec<u64>) -> String {
    lines.sort_unstable();
    let runs = lines.chunk_by(|line, next| line + 1 == *next).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        single => args::joined(single),
    });
    let noun = if lines.len() == 1 { "line" } else { "lines" };
    format!("{noun} {}", runs.collect::<Vec<_>>().join(", "))
}
