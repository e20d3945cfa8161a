//! Merges the records of partitions by time, decodes them and keeps those that are searched for.
//! Synchronous: [`Scan::advance`] says what it needs next.

use std::time::Duration;

use tokio::time::Instant;
use vltava_client::range::Fetched;
use vltava_search::{
    Decoded, HEADERS_SHOWN, Lookup, Missing, Needed, Search,
    dead_letters::{self, Origin},
    decode_header,
    export::{Format, Row},
    readable,
    text::Form,
};

use super::{
    lane::{Entry, Lane, Outcome},
    request::Request,
    tally::{Tally, increment},
};
use crate::record::Record;

/// How many partitions are fetched at a time.
const PARALLEL_FETCHES: usize = 8;
/// How many records all lanes of a search queue together.
const QUEUED_MAX: usize = 100_000;
/// And how many bytes, besides the response that exceeds this.
const HELD_BYTES_MAX: usize = 64 << 20;
const HEADER_BYTES_SHOWN: usize = 512;
/// After so many ids that the registry lacks, a scan takes the keys, or the values, for plain bytes.
const MISSES_MAX: usize = 4;
const SCHEMAS_MAX: usize = 100;
/// The lines of one step of a walk. Decoding can make them far larger than what was fetched.
const LINES_BYTES_MAX: usize = 4 << 20;

/// What a scan makes of a match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Output {
    /// One of [`Scan::found`].
    Messages,
    /// One of [`Matches::lines`].
    Lines(Format),
    /// One of [`Matches::entries`], if `read_committed` consumers get it.
    Committed,
}

/// What one step of a walk has found.
#[derive(Default)]
pub(crate) struct Matches {
    pub(crate) lines: String,
    /// Each with its partition.
    pub(crate) entries: Vec<(i32, Entry)>,
}

/// The output and the limits of one request.
#[derive(Debug, Clone)]
pub(super) struct ScanOptions {
    pub(super) output: Output,
    pub(super) records_max: usize,
    /// Of a key or a value.
    pub(super) shown_bytes: usize,
    /// Fetched and decompressed bytes.
    pub(super) work_max: usize,
    pub(super) time_max: Duration,
}

/// A key or a value as text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) text: String,
    pub(super) is_json: bool,
    pub(super) preview: String,
    /// What decoded it, or why nothing did.
    pub(super) label: Option<Result<String, String>>,
    pub(super) schema_id: Option<i32>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) outcome: Outcome,
    pub(super) key: Option<Field>,
    pub(super) value: Option<Field>,
    pub(super) headers: Vec<(String, Option<String>)>,
    pub(super) hidden_headers: usize,
    pub(super) origin: Option<Origin>,
    pub(super) exception: Option<String>,
    /// One for each chosen column.
    pub(super) cells: Vec<Option<String>>,
}

pub(super) enum Need {
    /// A fetch for each of these lanes. Without any, it is the moment for [`Scan::lanes_ahead`].
    Records(Vec<usize>),
    Schema {
        id: i32,
        may_query: bool,
    },
    /// The schema ids of this subject.
    KeyIds(String),
    Nothing,
}

pub(super) struct Scan {
    pub(super) request: Request,
    pub(super) opts: ScanOptions,
    pub(super) lanes: Vec<Lane>,
    /// Responses by lane, for the next step.
    pub(super) fetched: Vec<(usize, Result<Fetched, String>)>,
    pub(super) deadline: Instant,
    pub(super) found: Vec<Message>,
    pub(super) matches: Matches,
    /// With the earlier requests or steps. Its evidence is in the search until [`Self::totals`].
    pub(super) tally: Tally,
    /// In this request or step.
    examined: usize,
    pub(super) registry_problem: Option<String>,
    /// Whether the key (0) or the value (1) needs the schema that was requested.
    requested_for: usize,
    work: usize,
    is_merging: bool,
}

impl Scan {
    pub(super) fn new(mut request: Request, opts: ScanOptions, lanes: Vec<Lane>) -> Self {
        let fresh = Tally { is_resumed: !request.cursor.is_empty(), ..Tally::default() };
        let mut tally = request.so_far.take().unwrap_or(fresh);
        request.search.evidence = std::mem::take(&mut tally.evidence);
        Self {
            deadline: Instant::now() + opts.time_max,
            request,
            opts,
            lanes,
            fetched: Vec::new(),
            found: Vec::new(),
            matches: Matches::default(),
            examined: 0,
            tally,
            registry_problem: None,
            requested_for: 0,
            work: 0,
            is_merging: false,
        }
    }

    /// The response to [`Need::Schema`]; `None` if the registry was not queried.
    pub(super) fn add_schema(&mut self, id: i32, found: Option<Lookup>, was_queried: bool) {
        let skipped = || Missing::Invalid("too many lookups for one page; reload it".to_owned());
        let found = found.unwrap_or_else(|| Err(skipped()));
        match &found {
            Err(Missing::Unavailable(message)) => self.registry_problem = Some(message.clone()),
            Err(_) if was_queried => increment(&mut self.tally.misses[self.requested_for]),
            _ => {}
        }
        self.request.search.schemas.insert(id, found);
    }

    /// The response to [`Need::KeyIds`], likewise.
    pub(super) fn add_key_ids(
        &mut self,
        subject: String,
        found: Option<Result<Vec<i32>, Missing>>,
    ) {
        if let Some(Err(Missing::Unavailable(message))) = &found {
            self.registry_problem = Some(message.clone());
        }
        self.request.search.key_ids.insert(subject, found.and_then(Result::ok));
    }

    /// What the next request of this search starts with.
    pub(super) fn totals(&self) -> Tally {
        Tally {
            evidence: self.request.search.evidence.clone(),
            has_gaps: self.tally.has_gaps || self.lanes.iter().any(|lane| lane.skipped.is_some()),
            ..self.tally.clone()
        }
    }

    /// Gives the next step of a walk its own limits.
    pub(super) fn renew(&mut self) {
        self.deadline = Instant::now() + self.opts.time_max;
        self.work = 0;
        self.examined = 0;
    }

    fn has_room(&self) -> bool {
        self.work < self.opts.work_max
            && self.lanes.iter().map(Lane::held_bytes).sum::<usize>() < HELD_BYTES_MAX
    }

    pub(super) fn is_full(&self) -> bool {
        self.found.len() >= self.opts.records_max
            || self.matches.lines.len() >= LINES_BYTES_MAX
            || self.matches.entries.len() >= QUEUED_MAX
    }

    pub(super) fn is_spent(&self) -> bool {
        self.is_full() || self.work >= self.opts.work_max || Instant::now() >= self.deadline
    }

    /// How many fetches of `bytes_max` may be pending before they are needed. None for a page that
    /// will soon be full, or beyond the limit of work, in which each counts at least twice.
    pub(super) fn fetches_ahead(&self, bytes_max: usize) -> usize {
        if !self.is_long_search() {
            return 0;
        }
        (self.opts.work_max.saturating_sub(self.work) / (2 * bytes_max)).min(PARALLEL_FETCHES)
    }

    /// The lanes that will need a fetch, those with the fewest records first.
    pub(super) fn lanes_ahead(&self) -> Vec<usize> {
        let mut all: Vec<_> =
            (0..self.lanes.len()).filter(|i| self.lanes[*i].can_fetch()).collect();
        all.sort_by_key(|index| self.lanes[*index].queue.len());
        all
    }

    fn is_long_search(&self) -> bool {
        self.request.is_search() && self.examined > 0
    }

    pub(super) fn advance(&mut self) -> Need {
        if !self.fetched.is_empty() {
            self.accept_fetched();
            if self.is_long_search() {
                return Need::Records(Vec::new());
            }
        }
        loop {
            let is_late = Instant::now() >= self.deadline;
            if self.is_full() || (is_late && self.examined > 0) {
                return Need::Nothing;
            }
            let dry = self.lanes.iter().enumerate().filter(|(_, lane)| lane.needs_fetch());
            let dry: Vec<_> = dry.map(|(index, _)| index).take(PARALLEL_FETCHES).collect();
            if !dry.is_empty() && !is_late && self.has_room() {
                return Need::Records(dry);
            }
            // The order by time needs the next record of every lane. But if the limit was reached before
            // the first record, the lanes that have records go ahead, so that a search always advances.
            if !dry.is_empty() && self.is_merging {
                return Need::Nothing;
            }
            self.is_merging |= dry.is_empty();
            let heads = self.lanes.iter().enumerate();
            let heads =
                heads.filter_map(|(index, lane)| Some((lane.queue.front()?.timestamp, index)));
            let next = if self.request.is_backward { heads.max() } else { heads.min() };
            let Some((_, index)) = next else { return Need::Nothing };
            let lane = &self.lanes[index];
            let (partition, Some(entry)) = (lane.partition, lane.queue.front().cloned()) else {
                return Need::Nothing;
            };
            if let Some(record) = entry.record() {
                if let Some(need) = self.missing_schema(&record) {
                    return need;
                }
                self.examine(partition, &entry, &record);
            }
            self.lanes[index].queue.pop_front();
        }
    }

    fn accept_fetched(&mut self) {
        let queued_max = match self.opts.output {
            Output::Messages if !self.request.is_search() => self.opts.records_max,
            _ => QUEUED_MAX / self.lanes.len().max(1),
        };
        for (index, fetched) in std::mem::take(&mut self.fetched) {
            let has_room = self.has_room();
            let Some(lane) = self.lanes.get_mut(index) else { continue };
            match fetched {
                Ok(_) if !has_room => {}
                Ok(fetched) => self.work += lane.accept(&fetched, queued_max),
                Err(why) => lane.failure = Some(why),
            }
        }
    }

    fn missing_schema(&mut self, record: &Record<'_>) -> Option<Need> {
        let search = &self.request.search;
        let known = || search.schemas.values().filter(|found| found.is_ok()).count();
        for column in 0..2 {
            // Even the cache is queried only so often: each query is a step.
            match search.needs(column, record) {
                Some(Needed::Schema(id))
                    if search.schemas.len() < 10 * SCHEMAS_MAX && known() < SCHEMAS_MAX =>
                {
                    self.requested_for = column;
                    return Some(Need::Schema {
                        id,
                        may_query: self.tally.misses[column] < MISSES_MAX,
                    });
                }
                Some(Needed::KeyIds(subject)) if search.key_ids.len() < SCHEMAS_MAX => {
                    return Some(Need::KeyIds(subject));
                }
                _ => {}
            }
        }
        None
    }

    fn examine(&mut self, partition: i32, entry: &Entry, record: &Record<'_>) {
        let timestamp = entry.timestamp;
        self.examined += 1;
        self.tally.add_record(timestamp);

        let is_hidden = self.opts.output == Output::Committed && entry.outcome != Outcome::Final;
        let wanted = &self.request.exception;
        if is_hidden
            || !self.request.covers(timestamp)
            || (wanted.is_some() && *wanted != dead_letters::exception(record))
        {
            return;
        }

        let decoded = self.request.search.decode(record);
        match self.request.search.matches(record, &decoded) {
            Ok(true) => self.tally.add_match(dead_letters::exception(record).as_deref()),
            Ok(false) => return,
            Err(why) => return self.tally.add_opaque(partition, entry.offset, &why),
        }

        match self.opts.output {
            Output::Messages if self.request.is_grouped => {}
            Output::Messages => self.found.push(self.message(partition, entry, record, &decoded)),
            Output::Lines(format) => {
                let row = Row {
                    partition,
                    offset: entry.offset,
                    timestamp,
                    mark: entry.outcome.mark(),
                    record,
                    decoded: &decoded,
                };
                self.matches.lines += &format.line(&row, &self.request.search.schemas);
            }
            Output::Committed => self.matches.entries.push((partition, entry.clone())),
        }
    }

    fn field(&self, column: usize, record: &Record<'_>, decoded: &Decoded) -> Option<Field> {
        let search = &self.request.search;
        let bytes = readable([record.key, record.value][column], decoded)?;
        let form = match (search.form, search.decoders[column].uses_schemas()) {
            (Form::Hex, _) => Form::Hex,
            (_, true) => Form::Json,
            _ => Form::Text,
        };
        let (text, is_json) = form.show(bytes, self.opts.shown_bytes);

        Some(Field {
            text,
            is_json,
            preview: form.preview(bytes),
            label: decoded.clone().map(|decoded| decoded.map(|(_, label)| label)),
            schema_id: search.schema_id(column, record),
        })
    }

    fn message(
        &self,
        partition: i32,
        entry: &Entry,
        record: &Record<'_>,
        decoded: &[Decoded; 2],
    ) -> Message {
        let form = self.request.search.form;
        let limit = HEADER_BYTES_SHOWN.max(self.opts.shown_bytes / 16);
        let headers = record.headers().take(HEADERS_SHOWN).map(|(name, value)| {
            let text = || value.map(|value| form.show(value, limit).0);
            (Form::Text.show(name, limit).0, decode_header(form, name, value).or_else(text))
        });

        let short = self.request.search.shorten(record, decoded);
        let [key, value] = short.as_ref().unwrap_or(decoded);
        let count = usize::try_from(record.headers_count).unwrap_or_default();
        Message {
            partition,
            offset: entry.offset,
            timestamp: entry.timestamp,
            outcome: entry.outcome,
            key: self.field(0, record, key),
            value: self.field(1, record, value),
            headers: headers.collect(),
            hidden_headers: count.saturating_sub(HEADERS_SHOWN),
            origin: dead_letters::origin(record),
            exception: dead_letters::exception(record),
            cells: Search::cells(&self.request.columns, record, decoded, short.as_ref()),
        }
    }
}
