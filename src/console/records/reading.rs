//! Decodes one record and compares it with a search, for the pages and for `vltava consume`. Synchronous.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::{
    binary, dead_letters,
    decoder::Decoder,
    text::{Form, Wanted},
};
use crate::{
    record::Record,
    schemas::{
        registry::{Lookup, Missing},
        split_frame,
    },
};

pub(super) const HEADERS_SHOWN: usize = 32;
/// How many headers of a record a search can name.
const HEADERS_NAMED: usize = 10_000;

/// A key or a value, decoded if possible: the JSON and the schema's label, or why there is none.
pub(super) type Decoded = Option<Result<(String, String), String>>;

pub(super) type Schemas = BTreeMap<i32, Lookup>;

/// The fields are those of [`super::scan::Terms`].
pub(super) struct Reading<'a> {
    pub(super) wanted: &'a Wanted,
    pub(super) form: Form,
    pub(super) decoders: [Decoder; 2],
    pub(super) decodes: bool,
    pub(super) internal: Option<&'static str>,
    pub(super) schemas: &'a Schemas,
}

impl Reading<'_> {
    /// `column` is 0 for the key and 1 for the value.
    pub(super) fn frame<'a>(
        &self,
        column: usize,
        bytes: Option<&'a [u8]>,
    ) -> Option<(i32, &'a [u8])> {
        let Self { decodes, form, decoders, .. } = self;
        split_frame(
            bytes
                .filter(|_| *decodes && *form != Form::Hex && decoders[column] == Decoder::Auto)?,
        )
    }

    fn decode_automatically(&self, column: usize, bytes: Option<&[u8]>) -> Decoded {
        let guess = || binary::guess(bytes?);
        let Some((id, payload)) = self.frame(column, bytes) else { return guess().map(Ok) };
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

    pub(super) fn decode(&self, record: &Record<'_>) -> [Decoded; 2] {
        let mut internal = self.internal.map(|table| binary::internal(table, record));
        [(0, record.key), (1, record.value)].map(|(column, bytes)| {
            match (self.decoders[column], &mut internal) {
                _ if self.form == Form::Hex => None,
                (Decoder::Auto, Some(both)) => both[column].take(),
                (Decoder::Auto, None) => self.decode_automatically(column, bytes),
                (chosen, _) => chosen.decode(bytes?),
            }
        })
    }

    /// A binary header as a number, a time or a UUID.
    pub(super) fn decode_header(form: Form, name: &[u8], value: Option<&[u8]>) -> Option<String> {
        let value = value.filter(|_| form != Form::Hex)?;
        dead_letters::decode(name, value).or_else(|| binary::guess(value).map(|(text, _)| text))
    }

    /// The fields that the record has are removed from `unseen`.
    ///
    /// # Errors
    /// Why a part that may match could not be searched.
    pub(super) fn is_match(
        &self,
        record: &Record<'_>,
        decoded: &[Decoded; 2],
        unseen: &mut Vec<String>,
    ) -> Result<bool, String> {
        if *self.wanted == Wanted::All {
            return Ok(true);
        }

        let Self { wanted, form, .. } = self;
        let readable = [readable(record.key, &decoded[0]), readable(record.value, &decoded[1])];
        let numbers: Vec<_> = record
            .headers()
            .take(HEADERS_SHOWN)
            .filter_map(|(name, value)| Self::decode_header(*form, name, value))
            .collect();
        // A guess may be wrong, so its bytes are searched too.
        let guessed = [record.key, record.value].map(|raw| raw.filter(|raw| raw.len() <= 16));
        let parts = readable
            .into_iter()
            .chain(guessed)
            .chain(record.headers().flat_map(|(name, value)| [Some(name), value]))
            .flatten()
            .chain(numbers.iter().map(String::as_bytes));
        if wanted.is_in(parts, || Self::named_parts(record, readable), unseen)? {
            return Ok(true);
        }

        if self.has_schema_header(record) {
            return Err("Not decoded: its schema id is in a header".to_owned());
        }
        decoded
            .iter()
            .flatten()
            .find_map(|part| part.as_ref().err().cloned())
            .map_or(Ok(false), Err)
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
            self.form != Form::Hex && decoder == Decoder::Auto && bytes.is_some_and(is_binary)
        })
    }

    /// `@key`, `@value` and `@header.NAME`. Each header is a document, because names can repeat.
    fn named_parts(record: &Record<'_>, readable: [Option<&[u8]>; 2]) -> Vec<Value> {
        // A schema's string has quotes.
        let text = |bytes: &[u8]| {
            serde_json::from_slice::<String>(bytes)
                .unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned())
        };
        let [key, value] = readable.map(|bytes| bytes.map(text));

        let headers = record.headers().take(HEADERS_NAMED).map(|(name, value)| {
            let value = Self::decode_header(Form::Json, name, value).or_else(|| value.map(text));
            json!({ format!("@header.{}", String::from_utf8_lossy(name)): value })
        });
        headers.chain([json!({ "@key": key, "@value": value })]).collect()
    }
}

/// The decoded text if there is one, or else the bytes.
pub(super) fn readable<'a>(raw: Option<&'a [u8]>, decoded: &'a Decoded) -> Option<&'a [u8]> {
    match decoded {
        Some(Ok((text, _))) => Some(text.as_bytes()),
        _ => raw,
    }
}
