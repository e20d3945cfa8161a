//! Merges the records of partitions by time, decodes them and keeps those that are searched for.
//! Synchronous: [`Scan::advance`] says what it needs next.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use super::{
    binary,
    dead_letters::{self, Origin},
    lane::{Entry, Fetched, Lane, Outcome},
    text::{Form, Wanted},
};
use crate::{
    record::Record,
    schemas::{
        registry::{Lookup, Missing},
        split_frame,
    },
};

/// How many partitions are fetched at a time.
const PARALLEL_FETCHES: usize = 8;
/// How many records all lanes of a search queue together.
const QUEUED_MAX: usize = 100_000;
const HEADERS_SHOWN: usize = 32;
const HEADER_BYTES_SHOWN: usize = 512;
/// After so many ids that the registry lacks, a scan takes the keys, or the values, for plain bytes.
const MISSES_MAX: usize = 4;
const SCHEMAS_MAX: usize = 100;

/// What to look for, and the limits of one request.
#[derive(Debug, Clone)]
pub(super) struct Terms {
    pub(super) wanted: Wanted,
    pub(super) form: Form,
    pub(super) is_backward: bool,
    /// Whether there is a schema registry.
    pub(super) decodes: bool,
    /// See [`binary::internal_table`].
    pub(super) internal: Option<&'static str>,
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
    /// The schema that decoded it, or why none did.
    pub(super) schema: Option<Result<String, String>>,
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
    /// A fetch for each of these lanes.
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
    pub(super) examined: usize,
    /// The earliest and the latest timestamp of the examined records.
    pub(super) times: Option<(i64, i64)>,
    /// Examined records that look framed and were not decoded, or were too large for a JSON search.
    pub(super) opaque: usize,
    /// The fields of the query that no examined record has.
    pub(super) unseen: Vec<String>,
    pub(super) registry_problem: Option<String>,
    schemas: BTreeMap<i32, Lookup>,
    /// For keys and for values.
    misses: [usize; 2],
    /// Whether the key (0) or the value (1) needs the schema that was requested.
    requested_for: usize,
    work: usize,
    is_merging: bool,
}

/// A key or a value, decoded if possible: the JSON and the schema's label, or why there is none.
pub(super) type Decoded = Option<Result<(String, String), String>>;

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

    pub(super) fn advance(&mut self) -> Need {
        self.accept_fetched();
        loop {
            let is_late = Instant::now() >= self.deadline;
            if self.found.len() >= self.terms.records_max || (is_late && self.examined > 0) {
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
            Wanted::All => self.terms.records_max,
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

    fn frame<'a>(&self, bytes: Option<&'a [u8]>) -> Option<(i32, &'a [u8])> {
        split_frame(bytes.filter(|_| self.terms.decodes && self.terms.form != Form::Hex)?)
    }

    fn missing_schema(&mut self, record: &Record<'_>) -> Option<Need> {
        for (column, bytes) in [record.key, record.value].into_iter().enumerate() {
            let Some((id, _)) = self.frame(bytes) else { continue };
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

    fn decode(&self, bytes: Option<&[u8]>) -> Decoded {
        let guess = || binary::guess(bytes?);
        let Some((id, payload)) = self.frame(bytes) else { return guess().map(Ok) };
        Some(match self.schemas.get(&id) {
            Some(Ok(schema)) => {
                let label = format!("{}, schema {id}", schema.format_name());
                match schema.decode(payload) {
                    Ok(json) => Ok((json, label)),
                    Err(why) => Err(format!("Not decoded ({label}): {why}")),
                }
            }
            Some(Err(Missing::Unknown)) => {
                guess().ok_or_else(|| format!("The registry has no schema {id}"))
            }
            Some(Err(Missing::Invalid(why))) => {
                guess().ok_or_else(|| format!("Not decoded (schema {id}): {why}"))
            }
            Some(Err(Missing::Unavailable(_))) | None => Err(format!("Not decoded (schema {id})")),
        })
    }

    fn examine(&mut self, partition: i32, entry: &Entry, record: &Record<'_>) {
        let Entry { offset, timestamp, outcome, .. } = *entry;
        self.examined += 1;
        if timestamp >= 0 {
            let (first, last) = self.times.unwrap_or((timestamp, timestamp));
            self.times = Some((first.min(timestamp), last.max(timestamp)));
        }
        let decoded = match self.terms.internal {
            _ if self.terms.form == Form::Hex => [None, None],
            Some(table) => binary::internal(table, record),
            None => [self.decode(record.key), self.decode(record.value)],
        };
        let Terms { wanted, form, shown_bytes, .. } = &self.terms;
        let [key, value] = [(record.key, &decoded[0]), (record.value, &decoded[1])];
        let readable = [key, value].map(|(raw, decoded)| match decoded {
            Some(Ok((json, _))) => Some(json.as_bytes()),
            _ => raw,
        });

        let number = |name, value: Option<&[u8]>| {
            let value = value.filter(|_| *form != Form::Hex)?;
            dead_letters::decode(name, value).or_else(|| binary::guess(value).map(|(text, _)| text))
        };
        let numbers: Vec<_> =
            record.headers().take(HEADERS_SHOWN).map(|(name, value)| number(name, value)).collect();
        // A guess may be wrong, so its bytes are searched too.
        let guessed = [record.key, record.value].map(|raw| raw.filter(|raw| raw.len() <= 16));
        let parts = readable
            .into_iter()
            .chain(guessed)
            .chain(record.headers().flat_map(|(name, value)| [Some(name), value]))
            .flatten()
            .chain(numbers.iter().flatten().map(String::as_bytes));
        if !wanted.is_in(parts, &mut self.unseen) {
            let is_skipped = readable.into_iter().flatten().any(|bytes| wanted.skips(bytes));
            self.opaque += usize::from(is_skipped || decoded.iter().flatten().any(Result::is_err));
            return;
        }
        let [key, value] = [key, value].map(|(raw, decoded)| {
            let (text, schema) = match decoded {
                None => (form.show(raw?, *shown_bytes), None),
                Some(Ok((json, label))) => {
                    (form.show(json.as_bytes(), *shown_bytes), Some(Ok(label.clone())))
                }
                Some(Err(why)) => (form.show(raw?, *shown_bytes), Some(Err(why.clone()))),
            };
            Some(Field { text, schema })
        });
        let header_bytes = HEADER_BYTES_SHOWN.max(shown_bytes / 16);
        let headers = record.headers().zip(numbers).map(|((name, value), number)| {
            (
                Form::Text.show(name, header_bytes),
                number.or_else(|| value.map(|v| form.show(v, header_bytes))),
            )
        });
        let count = usize::try_from(record.headers_count).unwrap_or_default();
        let (headers, hidden_headers) = (headers.collect(), count.saturating_sub(HEADERS_SHOWN));
        let message = Message {
            partition,
            offset,
            timestamp,
            outcome,
            key,
            value,
            headers,
            hidden_headers,
            origin: dead_letters::origin(record),
        };
        self.found.push(message);
    }
}
