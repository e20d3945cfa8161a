//! Decodes the records of a topic, and compares them with a search.
//!
//! A Long from 2^24 on has the bytes of a schema id with a short payload, and may even decode. So a
//! key of eight bytes is a number, unless the subject of its topic's keys has that id.

use std::{collections::BTreeMap, sync::Arc};

use memchr::memmem;
use serde::de::IgnoredAny;
use vltava_schema::{Schema, frame::split_frame};

use crate::{
    binary, dead_letters,
    decoder::Decoder,
    fields::{self, Value, Visitor},
    filter::Evidence,
    record::Record,
    text::{Form, PREVIEW_BYTES, Wanted, contains_folded},
};

pub const HEADERS_SHOWN: usize = 32;

/// A key or a value, decoded if possible: the JSON and the schema's label, or why there is none.
pub type Decoded = Option<Result<(String, String), String>>;

/// Why there is no schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Missing {
    /// The registry has no such id: the bytes may only look framed.
    Unknown,
    /// The registry has it, but it cannot be used.
    Invalid(String),
    /// The registry was not queried, or failed: the cause and the fix, for all records.
    Unavailable(String),
}

/// The schema of an id.
pub type Lookup = Result<Arc<Schema>, Missing>;
pub(crate) type Schemas = BTreeMap<i32, Lookup>;

/// What a search needs of the registry.
pub enum Needed {
    /// An entry of [`Search::schemas`].
    Schema(i32),
    /// An entry of [`Search::key_ids`].
    KeyIds(String),
}

/// A search in one topic. Wherever there is a `column`, 0 is the key and 1 the value.
#[derive(Debug, Clone)]
pub struct Search {
    pub wanted: Wanted,
    pub form: Form,
    pub decoders: [Decoder; 2],
    /// Whether a part that looks framed needs its schema.
    pub uses_schemas: bool,
    pub schemas: Schemas,
    /// The schema ids of subjects of keys; `None` if the registry has failed.
    pub key_ids: BTreeMap<String, Option<Vec<i32>>>,
    pub evidence: Evidence,
    key_subject: String,
    internal: Option<&'static str>,
}

impl Search {
    /// The arguments are the fields of the console's form. An empty `find` matches everything.
    ///
    /// # Errors
    /// What is invalid, and the rule.
    pub fn new(
        topic: &str,
        find: &str,
        form: &str,
        key_as: &str,
        value_as: &str,
    ) -> Result<Self, String> {
        let form = Form::named(form);
        let internal = binary::internal_table(topic);
        Ok(Self {
            wanted: Wanted::parse(form, find)?,
            form,
            decoders: [Decoder::parse("key-as", key_as)?, Decoder::parse("value-as", value_as)?],
            uses_schemas: internal.is_none(),
            schemas: Schemas::new(),
            key_ids: BTreeMap::new(),
            evidence: Evidence::default(),
            key_subject: format!("{topic}-key"),
            internal,
        })
    }

    /// The fields of the query that no record had so far.
    pub fn unseen(&self) -> Vec<&str> {
        let Wanted::Field(filter) = &self.wanted else { return Vec::new() };
        filter.unseen(&self.evidence)
    }

    /// For a search that has read its whole range. A record that it could not decode may have a
    /// schema with any symbol.
    ///
    /// # Errors
    /// A comparison made sense for no record.
    pub fn check_comparisons(&self) -> Result<(), String> {
        self.check_types()?;
        if self.evidence.has_undecoded {
            return Ok(());
        }
        let invalid = |why| Err(format!("The search is invalid. Cannot compare {why}."));
        self.unknown_symbol().map_or(Ok(()), invalid)
    }

    /// For a search that has read a part of its range. The schemas of the rest may have a symbol
    /// that those so far lack, so that is only a [`Self::symbol_warning`].
    ///
    /// # Errors
    /// A comparison fitted the type of no record so far.
    pub fn check_types(&self) -> Result<(), String> {
        let Wanted::Field(filter) = &self.wanted else { return Ok(()) };
        let mistake = filter.mistake(&self.evidence);
        mistake.map_or(Ok(()), |why| Err(format!("The search is invalid. {why}.")))
    }

    pub fn symbol_warning(&self) -> Option<String> {
        self.unknown_symbol().map(|why| format!("Check {why}."))
    }

    fn unknown_symbol(&self) -> Option<String> {
        let Wanted::Field(filter) = &self.wanted else { return None };
        filter.unknown_symbol(&self.evidence)
    }

    /// What to look up next, before `record` is decoded.
    pub fn needs(&self, column: usize, record: &Record<'_>) -> Option<Needed> {
        match self.frame(column, record) {
            Ok(frame) => frame
                .map(|(id, _)| id)
                .filter(|id| !self.schemas.contains_key(id))
                .map(Needed::Schema),
            Err(subject) => {
                (!self.key_ids.contains_key(&subject)).then_some(Needed::KeyIds(subject))
            }
        }
    }

    /// The id of the schema of a part, if the registry has it.
    pub fn schema_id(&self, column: usize, record: &Record<'_>) -> Option<i32> {
        let (id, _) = self.frame(column, record).ok()??;
        self.schemas.get(&id)?.is_ok().then_some(id)
    }

    /// The schema id and the payload.
    ///
    /// # Errors
    /// The subject whose ids would show whether it is a number.
    fn frame<'a>(
        &self,
        column: usize,
        record: &Record<'a>,
    ) -> Result<Option<(i32, &'a [u8])>, String> {
        let decoder = self.decoders[column];
        let bytes = [record.key, record.value][column].unwrap_or_default();
        let is_wanted = self.uses_schemas && self.form != Form::Hex && decoder.uses_schemas();
        let frame @ Some((id, _)) = split_frame(bytes).filter(|_| is_wanted) else {
            return Ok(None);
        };
        if column == 1 || bytes.len() != size_of::<i64>() || decoder == Decoder::Schema {
            return Ok(frame);
        }

        // A dead letter has the key of its original.
        let original = dead_letters::origin(record).map(|origin| origin.topic + "-key");
        for subject in std::iter::once(&self.key_subject).chain(&original) {
            match self.key_ids.get(subject) {
                Some(Some(ids)) if ids.contains(&id) => return Ok(frame),
                Some(Some(_)) => {}
                _ => return Err(subject.clone()),
            }
        }
        Ok(None)
    }

    fn decode_automatically(&self, column: usize, record: &Record<'_>) -> Decoded {
        let guess = || binary::guess([record.key, record.value][column]?);
        let (id, payload) = match self.frame(column, record) {
            Ok(Some(frame)) => frame,
            Ok(None) => return guess().map(Ok),
            Err(subject) => {
                return Some(Err(format!("Not decoded: a number, or a schema of {subject}")));
            }
        };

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

    pub fn decode(&self, record: &Record<'_>) -> [Decoded; 2] {
        let mut internal = self.internal.map(|table| binary::internal(table, record));
        [(0, record.key), (1, record.value)].map(|(column, bytes)| {
            match (self.decoders[column], &mut internal) {
                _ if self.form == Form::Hex => None,
                (chosen, _) if !chosen.uses_schemas() => chosen.decode(bytes?),
                (_, Some(both)) => both[column].take(),
                (_, None) => self.decode_automatically(column, record),
            }
        })
    }

    /// `decoded` with Protobuf's well-known types as people write them; `None` if it has none. Pages
    /// show this, while exported lines keep the notation that scripts parse.
    pub fn shorten(&self, record: &Record<'_>, decoded: &[Decoded; 2]) -> Option<[Decoded; 2]> {
        let short = [0, 1].map(|column| {
            let (_, label) = decoded[column].as_ref()?.as_ref().ok()?;
            let (id, payload) = self.frame(column, record).ok()??;
            let json = self.schemas.get(&id)?.as_ref().ok()?.decode_short(payload)?;
            Some(Ok((json, label.clone())))
        });

        let [key, value] = short;
        (key.is_some() || value.is_some())
            .then(|| [key.or_else(|| decoded[0].clone()), value.or_else(|| decoded[1].clone())])
    }

    /// # Errors
    /// Why a part that may match could not be searched.
    pub fn matches(&mut self, record: &Record<'_>, decoded: &[Decoded; 2]) -> Result<bool, String> {
        let outcome = self.compare(record, decoded);
        self.evidence.has_undecoded |= outcome.is_err();
        outcome
    }

    fn compare(&mut self, record: &Record<'_>, decoded: &[Decoded; 2]) -> Result<bool, String> {
        let is_match = match &self.wanted {
            Wanted::All => true,
            Wanted::Text(text) => {
                let has = |parts: &[Decoded; 2]| {
                    self.any_part(record, parts, |b| contains_folded(b, text))
                };
                has(decoded) || self.shorten(record, decoded).is_some_and(|short| has(&short))
            }
            Wanted::Bytes(bytes) => {
                self.any_part(record, decoded, |b| memmem::find(b, bytes).is_some())
            }
            Wanted::Field(filter) => {
                let short = self.shorten(record, decoded);
                let mut evidence = std::mem::take(&mut self.evidence);
                let enums = |column: usize, path: &str| self.symbols(column, record, path);
                let outcome =
                    filter.matches(record, decoded, short.as_ref(), &enums, &mut evidence);
                self.evidence = evidence;
                outcome?
            }
        };
        if is_match {
            return Ok(true);
        }

        if self.has_schema_header(record) {
            return Err("Not decoded: its schema id is in a header".to_owned());
        }
        let failure = decoded.iter().flatten().find_map(|part| part.as_ref().err().cloned());
        failure.map_or(Ok(false), Err)
    }

    /// As [`Schema::enum_symbols`]; empty for a part without a schema.
    fn symbols(&self, column: usize, record: &Record<'_>, path: &str) -> Option<Vec<String>> {
        let is_in_other_part = path == ["@value", "@key"][column];
        let frame = self.frame(column, record).ok().flatten().filter(|_| !is_in_other_part);
        match frame.and_then(|(id, payload)| Some((self.schemas.get(&id)?, payload))) {
            Some((Ok(schema), payload)) => schema.enum_symbols(payload, &fields::steps(path)),
            _ => Some(Vec::new()),
        }
    }

    fn any_part(
        &self,
        record: &Record<'_>,
        decoded: &[Decoded; 2],
        has: impl Fn(&[u8]) -> bool,
    ) -> bool {
        let texts = [readable(record.key, &decoded[0]), readable(record.value, &decoded[1])];
        // A guess may be wrong, so its bytes are searched too.
        let guessed = [record.key, record.value].map(|raw| raw.filter(|raw| raw.len() <= 16));
        let headers = record.headers().flat_map(|(name, value)| [Some(name), value]);
        let shown = record.headers().take(HEADERS_SHOWN);
        let mut numbers = shown.filter_map(|(name, value)| decode_header(self.form, name, value));

        texts.into_iter().chain(guessed).chain(headers).flatten().any(&has)
            || numbers.any(|text| has(text.as_bytes()))
    }

    /// Whether a part needs a schema that a header names. JSON is readable without it.
    fn has_schema_header(&self, record: &Record<'_>) -> bool {
        record.headers().any(|(name, _)| {
            let (decoder, bytes) = match name {
                b"__key_schema_id" => (self.decoders[0], record.key),
                b"__value_schema_id" => (self.decoders[1], record.value),
                _ => return false,
            };
            let is_binary = |bytes| serde_json::from_slice::<IgnoredAny>(bytes).is_err();
            self.form != Form::Hex && decoder.uses_schemas() && bytes.is_some_and(is_binary)
        })
    }

    /// The start of what a record has in these fields; `None` where it has nothing.
    pub fn cells(
        paths: &[String],
        record: &Record<'_>,
        decoded: &[Decoded; 2],
        short: Option<&[Decoded; 2]>,
    ) -> Vec<Option<String>> {
        let mut cells = Cells(vec![None; paths.len()]);
        // Malformed JSON shows the fields before its error.
        _ = fields::visit(paths, record, decoded, short, &mut cells);
        cells.0
    }
}

struct Cells(Vec<Option<String>>);

impl Visitor for Cells {
    fn visit(&mut self, index: usize, value: Value<'_>) {
        let text = || Form::Text.preview(&value.text());
        match (&mut self.0[index], value) {
            (cell @ None, _) => *cell = Some(text()),
            // Its elements came before it.
            (Some(_), Value::Json([b'[', ..])) => {}
            (Some(cell), _) if cell.len() < PREVIEW_BYTES => *cell += &format!(", {}", text()),
            (Some(cell), _) if !cell.ends_with('…') => cell.push('…'),
            _ => {}
        }
    }
}

/// A binary header as a number, a time or a UUID.
pub fn decode_header(form: Form, name: &[u8], value: Option<&[u8]>) -> Option<String> {
    let value = value.filter(|_| form != Form::Hex)?;
    dead_letters::decode(name, value).or_else(|| binary::guess(value).map(|(text, _)| text))
}

/// The decoded text if there is one, or else the bytes.
pub fn readable<'a>(raw: Option<&'a [u8]>, decoded: &'a Decoded) -> Option<&'a [u8]> {
    match decoded {
        Some(Ok((text, _))) => Some(text.as_bytes()),
        _ => raw,
    }
}
