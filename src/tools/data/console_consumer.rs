//! `kafka-console-consumer`: records become lines of standard output (`ConsoleConsumer`). Uses
//! `formatter`, `process`, `properties`, `screen`.

use std::{
    collections::BTreeMap,
    io::{self, IsTerminal as _},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use clap::Parser;

use super::{
    formatter::Formatter,
    idle::{Idle, terminating},
    process::{Signals, failed_close, runtime},
    properties::{self, Properties, Renamed, merge, option_is_deprecated},
    screen::{Screen, end_unwritable},
};
use crate::{
    args,
    base::ports::Entropy as _,
    client::{
        Partition,
        consumer::{Consumer, Event, Part, Start, Topics},
    },
    os::OsEntropy,
    output::{fail, note, print},
    progress::Progress,
};

/// This tool helps to read data from Kafka topics and outputs it to standard output.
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
    /// The partition to consume from, from its end unless --offset is given.
    #[arg(long, conflicts_with_all = ["group", "include"])]
    partition: Option<u32>,
    /// The offset to start from: earliest, latest or a number.
    #[arg(long, requires = "partition", value_parser = start, allow_negative_numbers = true)]
    offset: Option<Start>,
    /// Start with the earliest message if the group has no committed offset.
    #[arg(long)]
    from_beginning: bool,
    /// Exit after this many messages.
    #[arg(long, value_name = "MESSAGES", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// Exit if no message arrives within this time.
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    timeout_ms: Option<i64>,
    /// The consumer group.
    #[arg(long)]
    group: Option<String>,
    /// read_committed skips uncommitted transactional messages [default: read_uncommitted].
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// Skip a message that cannot be formatted instead of exiting.
    #[arg(long)]
    skip_message_on_error: bool,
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
    #[arg(long = "consumer.config", value_name = "FILE")]
    consumer_config: Option<PathBuf>,
}

/// How messages are shown.
#[derive(Debug, clap::Args)]
pub(super) struct Show {
    /// The message formatter class: DefaultMessageFormatter, LoggingMessageFormatter or
    /// NoOpMessageFormatter.
    #[arg(long, value_name = "CLASS", default_value = "DefaultMessageFormatter")]
    formatter: String,
    /// A formatter property: print.timestamp, print.partition, print.offset, print.delivery,
    /// print.epoch, print.headers, print.key, print.value, key.separator, line.separator,
    /// headers.separator, null.literal, key.deserializer, value.deserializer, headers.deserializer.
    /// For schemas: schema.registry.url, print.schema.ids.
    #[arg(long, value_name = "KEY=VALUE")]
    formatter_property: Vec<String>,
    /// Deprecated: use --formatter-property.
    #[arg(long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// A file of formatter properties.
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// The key deserializer class, such as LongDeserializer.
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// The value deserializer class.
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
}

impl Show {
    /// # Errors
    /// One line: an option was given by two names, or there is no such formatter.
    pub(super) fn formatter(self) -> Result<Formatter, String> {
        let renamed = Renamed { old: "--property", new: "--formatter-property" };
        let pairs = renamed.value(self.property, self.formatter_property, option_is_deprecated)?;
        let mut all = Properties::new();
        all.extend(self.key_deserializer.map(|class| ("key.deserializer".to_owned(), class)));
        all.extend(self.value_deserializer.map(|class| ("value.deserializer".to_owned(), class)));
        all.extend(properties::of_text(self.formatter_config.as_deref(), &pairs)?);
        Formatter::new(&self.formatter, &all)
    }
}

fn start(text: &str) -> Result<Start, String> {
    match (text.to_ascii_lowercase().as_str(), text.parse()) {
        ("earliest", _) => Ok(Start::Earliest),
        ("latest", _) => Ok(Start::Latest),
        (_, Ok(offset @ 0..)) => Ok(Start::At(offset)),
        _ => Err(format!(
            "The provided offset value '{text}' is incorrect. Valid values are 'earliest', \
             'latest', or a non-negative long."
        )),
    }
}

/// What is read, and how much of it.
#[derive(Debug)]
struct Plan {
    source: Source,
    max_messages: Option<u64>,
    timeout: Option<Duration>,
    skip_errors: bool,
    events: bool,
}

#[derive(Debug)]
enum Source {
    Topics(Topics),
    Partition(Partition, Start),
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
    if a.from_beginning && a.offset.is_some() {
        return Err("Options from-beginning and offset cannot be specified together.".to_owned());
    }
    let renamed = |old, new| Renamed { old, new };
    let pairs = renamed("--consumer-property", "--command-property").value(
        a.consumer_property,
        a.command_property,
        option_is_deprecated,
    )?;
    let file = renamed("--consumer.config", "--command-config").value(
        a.consumer_config,
        a.command_config,
        option_is_deprecated,
    )?;
    let mut all = properties::of_client(file.as_deref(), &pairs)?;
    let group = group_of(&all, a.group)?;
    if group.is_some() && a.partition.is_some() {
        return Err("Options group and partition cannot be specified together.".to_owned());
    }
    if group.is_none() {
        // Nobody comes back to such a group.
        merge(&mut all, "enable.auto.commit", None::<bool>, false);
    }
    let group = group.unwrap_or_else(|| format!("console-consumer-{}", OsEntropy.u64() % 100_000));
    all.insert("group.id".to_owned(), group);
    begin_at(&mut all, a.from_beginning)?;
    all.insert("bootstrap.servers".to_owned(), a.bootstrap_server);
    merge(&mut all, "client.id", None::<&str>, "console-consumer");
    merge(&mut all, "isolation.level", a.isolation_level, "read_uncommitted");
    let source = match (a.topic, a.include, a.partition) {
        (Some(topic), _, Some(partition)) => {
            let partition = i32::try_from(partition).map_err(|e| e.to_string())?;
            let start = if a.from_beginning { Start::Earliest } else { Start::Latest };
            Source::Partition((topic.into(), partition), a.offset.unwrap_or(start))
        }
        (Some(topic), ..) => Source::Topics(Topics::Named(vec![topic])),
        (None, pattern, _) => Source::Topics(Topics::Matching(pattern.unwrap_or_default())),
    };
    let plan = Plan {
        source,
        max_messages: a.max_messages.and_then(|n| u64::try_from(n).ok()),
        timeout: a.timeout_ms.and_then(|n| u64::try_from(n).ok()).map(Duration::from_millis),
        skip_errors: a.skip_message_on_error,
        events: a.enable_systest_events,
    };
    Ok((plan, a.show.formatter()?, all))
}

/// The group that `--group` or `properties` name.
///
/// # Errors
/// They name different ones.
pub(super) fn group_of(
    properties: &Properties,
    option: Option<String>,
) -> Result<Option<String>, String> {
    match (option, properties.get("group.id")) {
        (Some(option), Some(property)) if option != *property => Err(format!(
            "The group ids provided in different places (directly using '--group', via \
             '--command-property', or via '--command-config') do not match. Detected group ids: \
             '{option}', '{property}'"
        )),
        (option, property) => Ok(option.or_else(|| property.cloned())),
    }
}

fn begin_at(properties: &mut Properties, from_beginning: bool) -> Result<(), String> {
    match properties.get("auto.offset.reset") {
        Some(reset) if from_beginning && reset != "earliest" => Err(format!(
            "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please \
             remove one option"
        )),
        Some(_) => Ok(()),
        None => {
            let reset = if from_beginning { "earliest" } else { "latest" };
            properties.insert("auto.offset.reset".to_owned(), reset.to_owned());
            Ok(())
        }
    }
}

async fn consume(plan: &Plan, formatter: &Formatter, properties: &Properties) -> ExitCode {
    let (mut consumer, mut signals) = match (Consumer::new(properties), Signals::new()) {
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

/// Shows records until there were enough, none come, or nobody looks any more.
///
/// # Errors
/// One line: records cannot be read, or one cannot be shown and is not to be skipped.
async fn read(
    plan: &Plan,
    formatter: &Formatter,
    consumer: &mut Consumer,
    shown: &mut Shown,
) -> Result<(), String> {
    match &plan.source {
        Source::Topics(topics) => {
            consumer.subscribe(topics.clone()).await.map_err(|e| e.to_string())?
        }
        Source::Partition(partition, start) => {
            consumer.assign(BTreeMap::from([(partition.clone(), *start)]));
        }
    }
    let (mut idle, mut progress) =
        (Idle::new(plan.timeout), Progress::new(!io::stdout().is_terminal()));
    while plan.max_messages.is_none_or(|max| shown.count < max) {
        let parts = match consumer.poll(idle.wait()).await.map_err(|e| terminating(&e))? {
            Event::Records(parts) => parts,
            Event::Nothing if idle.is_over(consumer.obstacle())? => return Ok(()),
            _ => continue,
        };
        // Only what was written out is committed.
        for (at, part) in parts.iter().enumerate() {
            let (before, mut next) = (shown.count, None);
            let formatted = show(part, plan, formatter, shown, &mut next);
            if let Err(e) = shown.screen.flush() {
                shown.count = before;
                consumer.rewind(&parts[at..]);
                return end_unwritable(&e);
            }
            if formatted.is_err() || next != Some(part.next) {
                consumer.rewind(&parts[at..]);
                if let Some(next) = next {
                    consumer.seek(&part.partition, next);
                }
                return formatted;
            }
        }
        progress.show(|| format!("{} messages", shown.count));
        idle = Idle::new(plan.timeout);
    }
    Ok(())
}

/// What was shown so far.
pub(super) struct Shown {
    pub(super) count: u64,
    pub(super) screen: Screen,
}

/// Shows the records of a partition, as many as are requested, and moves `next` past them.
fn show(
    part: &Part,
    plan: &Plan,
    formatter: &Formatter,
    shown: &mut Shown,
    next: &mut Option<i64>,
) -> Result<(), String> {
    for message in part.messages() {
        let message = message.map_err(|e| e.to_string())?;
        *next = Some(message.offset);
        if plan.max_messages.is_some_and(|max| shown.count >= max) {
            return Ok(());
        }
        shown.count += 1;
        match shown.screen.add(|out| formatter.write(&part.partition.0, &message, out)) {
            Err(e) if plan.skip_errors => {
                note(&format!("ERROR Error processing message, skipping this message: {e}"));
            }
            done => done.map_err(|e| format!("ERROR Unknown error when running consumer: {e}"))?,
        }
        *next = Some(message.offset.saturating_add(1));
    }
    *next = Some(part.next);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepared(words: &str) -> Result<(Plan, Properties), String> {
        let words = ["kafka-console-consumer", "--bootstrap-server", "h:1"]
            .into_iter()
            .chain(words.split(' '));
        let arguments = Arguments::try_parse_from(words).map_err(|e| e.to_string())?;
        prepare(arguments).map(|(plan, _, properties)| (plan, properties))
    }

    #[test]
    fn options_become_javas_properties() {
        let (plan, all) = prepared("--topic t --max-messages -1 --timeout-ms 5").unwrap();
        assert!(all["group.id"].starts_with("console-consumer-"));
        assert_eq!((&*all["enable.auto.commit"], &*all["auto.offset.reset"]), ("false", "latest"));
        assert_eq!(
            (&*all["client.id"], &*all["isolation.level"]),
            ("console-consumer", "read_uncommitted")
        );
        assert_eq!((plan.max_messages, plan.timeout), (None, Some(Duration::from_millis(5))));
        let (_, all) =
            prepared("--topic t --group g --from-beginning --isolation-level read_committed")
                .unwrap();
        assert_eq!((&*all["group.id"], &*all["auto.offset.reset"]), ("g", "earliest"));
        assert_eq!(
            (all.get("enable.auto.commit"), &*all["isolation.level"]),
            (None, "read_committed")
        );
        let (plan, _) = prepared("--topic t --partition 3 --offset 70").unwrap();
        assert!(matches!(plan.source, Source::Partition((_, 3), Start::At(70))));
    }

    #[test]
    fn options_that_do_not_go_together_are_refused() {
        for (bad, why) in [
            ("--group g", "--topic"),
            ("--topic t --include t", "cannot be used with"),
            ("--topic t --offset 1", "--partition"),
            (
                "--topic t --partition 0 --offset soon",
                "The provided offset value 'soon' is incorrect",
            ),
            ("--topic t --partition 0 --offset -3", "--offset"),
            ("--topic t --partition 0 --group g", "--group"),
            (
                "--topic t --partition 0 --command-property group.id=g",
                "Options group and partition",
            ),
            (
                "--topic t --partition 0 --offset 1 --from-beginning",
                "Options from-beginning and offset",
            ),
            ("--topic t --group g --command-property group.id=h", "'g', 'h'"),
            (
                "--topic t --from-beginning --command-property auto.offset.reset=latest",
                "remove one option",
            ),
            ("--topic t --formatter com.example.Mine", "com.example.Mine"),
        ] {
            let actual = prepared(bad).unwrap_err();
            assert!(actual.contains(why), "{bad}: {actual}");
        }
    }
}
