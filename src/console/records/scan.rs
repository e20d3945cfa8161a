//! Merges the records of partitions by time, decodes them and keeps those that are searched for.
//! Synchronous: [`Scan::advance`] says what it needs next.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use super::{
    dead_letters::{self, Origin},
    decoder::Decoder,
    export::{Format, Row},
    lane::{Entry, Fetched, Lane, Outcome},
    reading::{Decoded, HEADERS_SHOWN, Reading, Schemas, readable},
    text::{Form, Wanted},
};
use crate::{
    record::Record,
    schemas::registry::{Lookup, Missing},
};

/// How many partitions are fetched at a time.
const PARALLEL_FETCHES: usize = 8;
/// How many records all lanes of a search queue together.
const QUEUED_MAX: usize = 100_000;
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

/// What to look for, and the limits of one request.
#[derive(Debug, Clone)]
pub(super) struct Terms {
    pub(super) wanted: Wanted,
    /// Older records do not match. Timestamps can be out of order, so the first offset is not enough.
    pub(super) from_ms: Option<i64>,
    pub(super) form: Form,
    /// For keys and for values.
    pub(super) decoders: [Decoder; 2],
    pub(super) output: Output,
    pub(super) is_backward: bool,
    /// Whether there is a schema registry.
    pub(super) decodes: bool,
    /// See [`super::binary::internal_table`].
    pub(super) internal: Option<&'static str>,
    pub(super) records_max: usize,
    /// Of a key or a value.
    pub(super) shown_bytes: usize,
    /// Fetched and decompressed bytes.
    pub(super) work_max: usize,
    pub(super) time_max: Duration,
}

impl Terms {
    fn reading<'a>(&'a self, schemas: &'a Schemas) -> Reading<'a> {
        let Self { ref wanted, form, decoders, decodes, internal, .. } = *self;
        Reading { wanted, form, decoders, decodes, internal, schemas }
    }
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
}

pub(super) enum Need {
    /// A fetch for each of these lanes. Without any, it is the moment for [`Scan::lanes_ahead`].
    Records(Vec<usize>),
    Schema {
        id: i32,
        may_query: bool,
    },
    Nothing,
}

pub(super) struct Scan {
    pub(super) terms: Terms,
    pub(super) lanes: Vec<Lane>,
    /// Responses by lane, for the next step.
    pub(super) fetched: Vec<(usize, Result<Fetched, String>)>,
    pub(super) deadline: Instant,
    pub(super) found: Vec<Message>,
    pub(super) matches: Matches,
    pub(super) examined: usize,
    /// The earliest and the latest timestamp of the examined records.
    pub(super) times: Option<(i64, i64)>,
    /// Examined records that look framed and were not decoded, or that a JSON search cannot parse.
    pub(super) opaque: usize,
    /// The fields of the query that no examined record has.
    pub(super) unseen: Vec<String>,
    pub(super) registry_problem: Option<String>,
    schemas: Schemas,
    /// For keys and for values.
    misses: [usize; 2],
    /// Whether the key (0) or the value (1) needs the schema that was requested.
    requested_for: usize,
    work: usize,
    is_merging: bool,
}

impl Scan {
    pub(super) fn new(terms: Terms, lanes: Vec<Lane>) -> Self {
        Self {
            deadline: Instant::now() + terms.time_max,
            unseen: if let Wanted::Field(filter) = &terms.wanted {
                filter.paths()
            } else {
                Vec::new()
            },
            terms,
            lanes,
            fetched: Vec::new(),
            found: Vec::new(),
            matches: Matches::default(),
            examined: 0,
            times: None,
            opaque: 0,
            registry_problem: None,
            schemas: BTreeMap::new(),
            misses: [0; 2],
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
            Err(_) if was_queried => self.misses[self.requested_for] += 1,
            _ => {}
        }
        self.schemas.insert(id, found);
    }

    /// Gives the next step of a walk its own limits.
    pub(super) fn renew(&mut self) {
        self.deadline = Instant::now() + self.terms.time_max;
        self.work = 0;
        self.examined = 0;
    }

    fn is_full(&self) -> bool {
        self.found.len() >= self.terms.records_max
            || self.matches.lines.len() >= LINES_BYTES_MAX
            || self.matches.entries.len() >= QUEUED_MAX
    }

    pub(super) fn is_spent(&self) -> bool {
        self.is_full() || self.work >= self.terms.work_max || Instant::now() >= self.deadline
    }

    /// How many fetches of `bytes_max` may be pending before they are needed. None for a page that
    /// will soon be full, or beyond the limit of work, in which each counts at least twice.
    pub(super) fn fetches_ahead(&self, bytes_max: usize) -> usize {
        if !self.is_long_search() {
            return 0;
        }
        (self.terms.work_max.saturating_sub(self.work) / (2 * bytes_max)).min(PARALLEL_FETCHES)
    }

    /// The lanes that will need a fetch, those with the fewest records first.
    pub(super) fn lanes_ahead(&self) -> Vec<usize> {
        let mut all: Vec<_> =
            (0..self.lanes.len()).filter(|i| self.lanes[*i].can_fetch()).collect();
        all.sort_by_key(|index| self.lanes[*index].queue.len());
        all
    }

    fn is_long_search(&self) -> bool {
        self.terms.wanted != Wanted::All && self.examined > 0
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
            let is_spent = is_late || self.work >= self.terms.work_max;
            if !dry.is_empty() && !is_spent {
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
            let next = if self.terms.is_backward { heads.max() } else { heads.min() };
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
        let queued_max = match self.terms.wanted {
            Wanted::All if self.terms.output == Output::Messages => self.terms.records_max,
            _ => QUEUED_MAX / self.lanes.len().max(1),
        };
        for (index, fetched) in std::mem::take(&mut self.fetched) {
            let Some(lane) = self.lanes.get_mut(index) else { continue };
            match fetched {
                Ok(_) if self.work >= self.terms.work_max => {}
                Ok(fetched) => self.work += lane.accept(&fetched, queued_max),
                Err(why) => lane.failure = Some(why),
            }
        }
    }

    fn missing_schema(&mut self, record: &Record<'_>) -> Option<Need> {
        for (column, bytes) in [record.key, record.value].into_iter().enumerate() {
            let Some((id, _)) = self.terms.reading(&self.schemas).frame(column, bytes) else {
                continue;
            };
            let known = self.schemas.values().filter(|found| found.is_ok());
            let may_query = self.misses[column] < MISSES_MAX && self.registry_problem.is_none();
            // Even the cache is asked only so often: each question is a step.
            if !self.schemas.contains_key(&id)
                && self.schemas.len() < 10 * SCHEMAS_MAX
                && known.count() < SCHEMAS_MAX
            {
                self.requested_for = column;
                return Some(Need::Schema { id, may_query });
            }
        }
        None
    }

    fn examine(&mut self, partition: i32, entry: &Entry, record: &Record<'_>) {
        let timestamp = entry.timestamp;
        self.examined += 1;
        if timestamp >= 0 {
            let (first, last) = self.times.unwrap_or((timestamp, timestamp));
            self.times = Some((first.min(timestamp), last.max(timestamp)));
        }
        if self.terms.output == Output::Committed && entry.outcome != Outcome::Final {
            return;
        }
        if self.terms.from_ms.is_some_and(|from| timestamp < from) {
            return;
        }

        let reading = self.terms.reading(&self.schemas);
        let decoded = reading.decode(record);
        let is_match = reading.is_match(record, &decoded, &mut self.unseen);
        self.opaque += usize::from(is_match.is_err());
        if is_match != Ok(true) {
            return;
        }
        match self.terms.output {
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
                self.matches.lines += &format.line(&row, &self.schemas);
            }
            Output::Committed => self.matches.entries.push((partition, entry.clone())),
        }
    }

    fn field(&self, column: usize, raw: Option<&[u8]>, decoded: &Decoded) -> Option<Field> {
        let bytes = readable(raw, decoded)?;
        let form = match (self.terms.form, self.terms.decoders[column]) {
            (Form::Hex, _) => Form::Hex,
            (_, Decoder::Auto) => Form::Json,
            _ => Form::Text,
        };
        let (text, is_json) = form.show(bytes, self.terms.shown_bytes);

        let id = self.terms.reading(&self.schemas).frame(column, raw).map(|(id, _)| id);
        Some(Field {
            text,
            is_json,
            preview: form.preview(bytes),
            label: decoded.clone().map(|decoded| decoded.map(|(_, label)| label)),
            schema_id: id.filter(|id| self.schemas.get(id).is_some_and(Result::is_ok)),
        })
    }

    fn message(
        &self,
        partition: i32,
        entry: &Entry,
        record: &Record<'_>,
        decoded: &[Decoded; 2],
    ) -> Message {
        let form = self.terms.form;
        let limit = HEADER_BYTES_SHOWN.max(self.terms.shown_bytes / 16);
        let headers = record.headers().take(HEADERS_SHOWN).map(|(name, value)| {
            let text = || value.map(|value| form.show(value, limit).0);
            (
                Form::Text.show(name, limit).0,
                Reading::decode_header(form, name, value).or_else(text),
            )
        });

        let count = usize::try_from(record.headers_count).unwrap_or_default();
        Message {
            partition,
            offset: entry.offset,
            timestamp: entry.timestamp,
            outcome: entry.outcome,
            key: self.field(0, record.key, &decoded[0]),
            value: self.field(1, record.value, &decoded[1]),
            headers: headers.collect(),
            hidden_headers: count.saturating_sub(HEADERS_SHOWN),
            origin: dead_letters::origin(record),
        }
    }
}
