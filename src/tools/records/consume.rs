//! `vltava consume`: the committed records of a topic, merged by time. It uses no group.
//!
//! Every pass reads between offsets that are fixed at its start, so it ends even if its own output is
//! produced to the topic. `--follow` adds further passes.
//! It checks for new records and partitions every 200 ms.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, VecDeque},
    ops::Range,
    process::ExitCode,
    time::Duration,
};

use clap::{
    Parser, ValueEnum,
    builder::{NonEmptyStringValueParser, PossibleValuesParser},
    value_parser,
};
use vltava_search::{Search, decoder::Decoder, export::Format, number::parse_grouped, time};

use super::{
    Connection, execute,
    printer::{Found, Printer, Selector, Stop, mark_incomplete},
    source::{Source, Spans, describe},
};
use crate::{
    admin::partitions::{EARLIEST, LATEST},
    client::{fetched::Part, now_ms},
    output::note,
};

const FOLLOW_PAUSE: Duration = Duration::from_millis(200);

/// Prints the committed records of a topic as JSON Lines, oldest first, and stops at its end.
#[derive(Debug, Parser)]
pub struct Arguments {
    /// The topic to read.
    topic: String,
    /// Only these partitions, as in 0,2.
    #[arg(long, short, value_name = "LIST", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Start at this offset in each partition.
    #[arg(long, value_parser = parse_offset)]
    offset: Option<i64>,
    /// Only records from this time on: 2026-01-31 14:30 (UTC), ISO 8601, an age such as 15m, 2h or 7d,
    /// or epoch seconds or milliseconds.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    from: Option<i64>,
    /// Only records before this time.
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "follow")]
    to: Option<i64>,
    /// Only the last N matches of all partitions together.
    #[arg(long, value_name = "N")]
    last: Option<usize>,
    /// Stop after N matches.
    #[arg(long, short = 'n', value_name = "N", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Wait for new records at the end. With --last 0, print only those.
    #[arg(long, short)]
    follow: bool,
    /// Only records that have this in the key, the value or a header.
    #[arg(long, value_name = "SEARCH", value_parser = NonEmptyStringValueParser::new())]
    find: Option<String>,
    /// What --find is: a substring, fields as in 'total > 800 and city = Brno', or bytes.
    #[arg(long = "as", default_value = "text")]
    #[arg(value_parser = ["text", "json", "hex"], requires = "find")]
    form: String,
    /// Skip and count the records that the search cannot decode or compare, instead of failing.
    #[arg(long, requires = "find")]
    skip_undecodable: bool,
    /// The decoder of keys.
    #[arg(long, value_name = "DECODER", default_value = "auto")]
    #[arg(value_parser = PossibleValuesParser::new(Decoder::NAMES))]
    key_as: String,
    /// The decoder of values.
    #[arg(long, value_name = "DECODER", default_value = "auto")]
    #[arg(value_parser = PossibleValuesParser::new(Decoder::NAMES))]
    value_as: String,
    /// Whole records as JSON Lines or CSV, or only their values.
    #[arg(long, value_enum, default_value = "jsonl")]
    format: Layout,
    /// Print JSON Lines, which is the default.
    #[arg(long, conflicts_with = "format")]
    json: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Layout {
    Jsonl,
    Csv,
    Values,
}

impl Layout {
    const fn of_records(self) -> Option<Format> {
        match self {
            Self::Jsonl => Some(Format::JsonLines),
            Self::Csv => Some(Format::Csv),
            Self::Values => None,
        }
    }
}

fn parse_time(text: &str) -> Result<i64, &'static str> {
    time::parse_time(text, now_ms()).ok_or(time::TIME_RULE)
}

fn parse_offset(text: &str) -> Result<i64, &'static str> {
    parse_grouped(text).filter(|offset| *offset >= 0).ok_or("use a whole number from 0")
}

pub fn run(arguments: Arguments) -> ExitCode {
    execute(async move || {
        let result = Box::pin(consume(&arguments)).await;
        result.inspect_err(|why| mark_incomplete(arguments.format.of_records(), why))
    })
}

/// Prints the error line, so that the reader of a pipe does not take a usage error for an empty topic.
pub fn report_invalid_options() {
    mark_incomplete(Some(Format::JsonLines), "The options of vltava consume are invalid.");
}

async fn consume(arguments: &Arguments) -> Result<ExitCode, String> {
    let Arguments { topic, form, key_as, value_as, connection, .. } = arguments;
    let find = arguments.find.as_deref().unwrap_or_default();
    let times = arguments.from.unwrap_or(i64::MIN)..arguments.to.unwrap_or(i64::MAX);
    if times.is_empty() {
        return Err(format!("--from ({} ms) must be before --to ({} ms).", times.start, times.end));
    }

    let properties = connection.properties()?;
    let selector = Selector {
        topic: topic.clone(),
        search: Search::new(topic, find, form, key_as, value_as)?,
        times,
        format: arguments.format.of_records(),
        registry: connection.registry(&properties)?,
        skips: arguments.skip_undecodable,
        skipped: 0,
    };
    let source = Source::open(topic, connection, &properties).await?;
    let printer = Printer::new(&selector, arguments.limit);
    let mut reader = Reader { arguments, source, selector, printer, has_warned: false };

    let outcome = reader.read().await;
    let is_complete = outcome.is_ok();
    reader.selector.report_skipped();
    reader.printer.finish(outcome)?;

    reader.warn_of_symbol();
    for field in reader.selector.search.unseen().iter().filter(|_| is_complete) {
        note(&format!("WARN No record that was read has the field {field}."));
    }
    if reader.printer.printed == 0 && form == "text" && find.contains(['<', '>', '=', '~']) {
        note("WARN This was a search for text. To compare fields, add --as json.");
    }
    Ok(ExitCode::SUCCESS)
}

/// One partition in a pass.
struct Lane {
    unread: Range<i64>,
    queue: VecDeque<Found>,
    /// The timestamp of the last record that was examined.
    reached: i64,
}

impl Lane {
    fn new(unread: Range<i64>) -> Self {
        Self { unread, queue: VecDeque::new(), reached: i64::MIN }
    }

    /// Its place in the merge. A lane without matches holds the others back only up to where it has read.
    fn time(&self) -> i64 {
        self.queue.front().map_or(self.reached, |found| found.timestamp)
    }

    fn needs_fetch(&self) -> bool {
        self.queue.is_empty() && !self.unread.is_empty()
    }

    fn unprinted(&self) -> Range<i64> {
        self.queue.front().map_or(self.unread.start, |found| found.offset)..self.unread.end
    }

    fn accept(&mut self, part: &Part, selector: &mut Selector) -> Result<(), String> {
        for message in part.messages() {
            let message = message.map_err(|e| e.to_string())?;
            if message.offset >= self.unread.end {
                break;
            }
            self.reached = message.timestamp;
            self.queue.extend(selector.select(&message)?);
        }
        self.unread.start = part.next;
        Ok(())
    }
}

struct Reader<'a> {
    arguments: &'a Arguments,
    source: Source,
    selector: Selector,
    printer: Printer,
    /// Of an unknown enum symbol.
    has_warned: bool,
}

impl Reader<'_> {
    async fn read(&mut self) -> Result<(), Stop> {
        let mut spans = self.plan().await?;
        match self.arguments.last {
            Some(count) => self.print_last(&spans, count).await?,
            None => self.print_all(&spans).await?,
        }
        let is_cut_short =
            self.arguments.last.is_some_and(|count| self.printer.printed >= count as u64);
        if !self.arguments.follow && !is_cut_short {
            return Ok(self.selector.search.check_comparisons()?);
        }
        self.selector.search.check_types()?;
        if !self.arguments.follow {
            return Ok(());
        }

        loop {
            self.printer.flush()?;
            self.printer.require_searched()?;
            self.selector.report_skipped();
            // The first record that arrives may be one of those to skip.
            if !self.selector.skips {
                self.selector.search.check_types()?;
            }
            self.warn_of_symbol();

            tokio::time::sleep(FOLLOW_PAUSE).await;
            self.extend(&mut spans).await?;
            self.print_all(&spans).await?;
        }
    }

    fn warn_of_symbol(&mut self) {
        if let Some(warning) = self.selector.search.symbol_warning().filter(|_| !self.has_warned) {
            self.has_warned = true;
            note(&format!("WARN {warning}"));
        }
    }

    fn partitions(&self) -> Result<Vec<i32>, String> {
        match &self.arguments.partition[..] {
            [] => Ok((0..self.source.partitions).collect()),
            chosen => chosen.iter().map(|index| self.source.check_partition(*index)).collect(),
        }
    }

    /// The offsets of the first pass.
    async fn plan(&mut self) -> Result<Spans, String> {
        let partitions = self.partitions()?;
        let starts = self.source.offsets(&partitions, Some(EARLIEST)).await?;
        // In this order, only an open transaction puts the stable end before the end.
        let ends = self.source.offsets(&partitions, Some(LATEST)).await?;
        let stable_ends = self.source.offsets(&partitions, None).await?;
        let firsts = match self.arguments.from {
            Some(time) => self.source.offsets(&partitions, Some(time)).await?,
            None => starts.clone(),
        };

        let mut spans = Spans::new();
        let mut unstable = Spans::new();
        let mut lasts = Spans::new();
        for (partition, start) in starts {
            let end = ends[&partition];
            let stable_end = stable_ends[&partition];
            let offset = self.arguments.offset.unwrap_or(start);
            if !(start..=end).contains(&offset) {
                return Err(format!(
                    "--offset {offset} is not in partition {partition}: use {start} to {end}."
                ));
            }

            // -1 means that no record is as new as the time.
            let first = Some(firsts[&partition]).filter(|first| *first >= 0).unwrap_or(stable_end);
            spans.insert(partition, first.max(offset)..stable_end);
            unstable.insert(partition, stable_end..end);
            if self.arguments.follow && stable_end > start {
                lasts.insert(partition, stable_end - 1..stable_end);
            }
        }
        self.source.learn_epochs(lasts).await?;

        let unstable = describe(&unstable);
        if !unstable.is_empty() {
            note(&format!("WARN An open transaction holds back {unstable}."));
        }
        Ok(spans)
    }

    /// Replaces the offsets of a finished pass with those that were added since, in new partitions too.
    async fn extend(&mut self, spans: &mut Spans) -> Result<(), String> {
        let partitions = self.partitions()?;
        let stable_ends = self.source.offsets(&partitions, None).await?;
        self.source.refresh().await?;

        for (partition, stable_end) in stable_ends {
            let span = spans.entry(partition).or_default();
            if stable_end < span.end {
                let end = self.source.offsets(&[partition], Some(LATEST)).await?[&partition];
                if end < span.end {
                    return Err(format!(
                        "Partition {partition} was truncated from offset {} to {end}.",
                        span.end
                    ));
                }
            }
            *span = span.start.max(span.end)..stable_end;
        }
        Ok(())
    }

    async fn print_all(&mut self, spans: &Spans) -> Result<(), Stop> {
        let mut lanes: BTreeMap<_, _> =
            spans.iter().map(|(index, span)| (*index, Lane::new(span.clone()))).collect();
        loop {
            self.print_queued(&mut lanes)?;
            self.printer.flush()?;
            if !lanes.values().any(Lane::needs_fetch) {
                return Ok(());
            }

            if let Err(why) = self.fill(&mut lanes).await {
                let left = lanes.iter().map(|(index, lane)| (*index, lane.unprinted())).collect();
                return Err(format!("{why}\nNot printed: {}.", describe(&left)).into());
            }
        }
    }

    /// Prints until the lane that is next in time needs a fetch.
    fn print_queued(&mut self, lanes: &mut BTreeMap<i32, Lane>) -> Result<(), Stop> {
        let mut lanes: Vec<_> = lanes.values_mut().collect();
        let mut heads: BinaryHeap<_> =
            lanes.iter().enumerate().map(|(at, lane)| Reverse((lane.time(), at))).collect();

        while let Some(Reverse((_, at))) = heads.pop() {
            let lane = &mut lanes[at];
            if lane.needs_fetch() {
                break;
            }
            if let Some(found) = lane.queue.pop_front() {
                self.printer.print(found)?;
                heads.push(Reverse((lane.time(), at)));
            }
        }
        Ok(())
    }

    async fn fill(&mut self, lanes: &mut BTreeMap<i32, Lane>) -> Result<(), String> {
        let dry = lanes.iter().filter(|(_, lane)| lane.needs_fetch());
        let spans = dry.map(|(index, lane)| (*index, lane.unread.clone())).collect();
        for part in self.source.fetch(&spans).await? {
            if let Some(lane) = lanes.get_mut(&part.partition.1) {
                lane.accept(&part, &mut self.selector)?;
            }
        }
        Ok(())
    }

    async fn print_last(&mut self, spans: &Spans, count: usize) -> Result<(), Stop> {
        let mut kept = VecDeque::new();
        for (partition, span) in spans {
            let own = self.read_last(*partition, span.clone(), count).await?;
            kept = merge_last(kept, own, count);
        }
        kept.into_iter().try_for_each(|found| self.printer.print(found))
    }

    /// Reads backward in growing windows: with compaction, transactions or a search, `count` offsets have
    /// fewer than `count` matches.
    async fn read_last(
        &mut self,
        partition: i32,
        mut span: Range<i64>,
        count: usize,
    ) -> Result<VecDeque<Found>, String> {
        let mut kept = VecDeque::new();
        let mut window = i64::try_from(count).unwrap_or(i64::MAX);
        while kept.len() < count && !span.is_empty() {
            let start = span.end.saturating_sub(window).max(span.start);
            let mut lane = Lane::new(start..span.end);
            while !lane.unread.is_empty() {
                for part in self.source.fetch(&[(partition, lane.unread.clone())].into()).await? {
                    lane.accept(&part, &mut self.selector)?;
                }
                let surplus = (lane.queue.len() + kept.len()).saturating_sub(count);
                lane.queue.drain(..surplus);
            }

            lane.queue.append(&mut kept);
            kept = lane.queue;
            span.end = start;
            window = window.saturating_mul(4);
        }
        Ok(kept)
    }
}

/// The last `count` of both by time. Unlike a sort, it keeps the order within each.
fn merge_last(
    mut left: VecDeque<Found>,
    mut right: VecDeque<Found>,
    count: usize,
) -> VecDeque<Found> {
    let time = |queue: &VecDeque<Found>| queue.back().map(|found| found.timestamp);
    let mut merged = VecDeque::new();
    while merged.len() < count {
        let later = if time(&left) > time(&right) { &mut left } else { &mut right };
        let Some(found) = later.pop_back() else { break };
        merged.push_front(found);
    }
    merged
}
