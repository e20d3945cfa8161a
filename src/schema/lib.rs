//! Avro, Protobuf and JSON Schema: parse, print, compare, encode and decode. No I/O.
//!
//! The registry, the broker's validation, the web console and the tools all use these parsers, so a
//! schema that one of them accepts means the same to the others.
//!
//! # Untrusted input
//! Any producer chooses a record, and often its schema too, while a panic, a failed allocation or a
//! stack overflow ends the broker. So:
//! - Size, nesting and names are bounded before a library sees them.
//! - Parsing, printing, comparing and decoding need a stack of [`STACK_BYTES`]. Only
//!   [`Schema::check`] fits on an ordinary thread.
//! - Searches that can be exponential count their steps in a [`Budget`].
//! - An import or `$ref` resolves only to the given sources and the built-in files.
//!
//! # Why so little is a library's
//! Clients find a schema by its text, so Avro's must be Java's `Schema.toString`, and so must the
//! compatibility rules; `apache-avro` differs in both. No crate prints `.proto` text or compares JSON
//! schemas, and the validators of JSON Schema cannot be stopped after a number of steps.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

mod avro;
#[cfg(test)]
mod compare_test;
pub mod decimal;
#[cfg(test)]
mod decode_test;
pub mod diff;
pub mod frame;
mod json;
mod limits;
mod node;
mod output;
#[cfg(test)]
mod print_test;
mod protobuf;
#[cfg(test)]
mod protobuf_test;
pub mod time;

pub use limits::{Budget, SOURCE_BYTES_MAX, SOURCES_MAX, STACK_BYTES, WEIGHT_MAX};
use limits::{PAYLOAD_BYTES_MAX, SHOWN_BYTES_MAX, Weight, check_size, shorten};
use node::Node;
use output::Json;
use vltava_core::base;

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl Format {
    /// Its `schemaType` in a registry.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// The format with this `schemaType`.
    ///
    /// # Errors
    /// There is none.
    pub fn parse(name: &str) -> Result<Self, String> {
        let mut all = [Self::Avro, Self::Protobuf, Self::Json].into_iter();
        let unknown = || format!("its type {name:.40} is not AVRO, PROTOBUF or JSON");
        all.find(|format| format.name().eq_ignore_ascii_case(name)).ok_or_else(unknown)
    }
}

/// The text of a schema, and the name by which others refer to it.
#[derive(Debug, Clone)]
pub struct Source {
    /// The path in `import`, or the URL in `$ref`.
    pub name: String,
    /// For Protobuf also a `FileDescriptorProto` in base64.
    pub text: String,
}

/// How a schema is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// As a registry stores it.
    Canonical,
    /// With sorted properties and qualified names.
    Normalized,
    /// Avro with its references inlined.
    Resolved,
    /// Protobuf as a `FileDescriptorProto` in base64.
    Serialized,
}

/// A compiled schema.
#[derive(Debug)]
pub struct Schema {
    parsed: Parsed,
    /// Its estimated memory in bytes.
    pub weight: usize,
}

#[derive(Debug)]
enum Parsed {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json(json::Schema),
}

impl Schema {
    /// Compiles the last of `sources`. Each comes after those that it refers to. It accepts what
    /// other registries have stored; [`Schema::check_strictly`] has the rules for new schemas.
    ///
    /// # Errors
    /// Why the schema is invalid, or which limit it exceeds.
    pub fn compile(format: Format, sources: &[Source]) -> Result<Self, String> {
        let bytes = sources.iter().map(|source| source.text.len()).sum();
        check_size(bytes, SOURCE_BYTES_MAX)?;
        let weight = &mut Weight(4 * bytes);
        let parsed = match format {
            Format::Avro => avro::Schema::parse(sources, weight).map(Parsed::Avro),
            Format::Protobuf => protobuf::Schema::parse(sources, weight).map(Parsed::Protobuf),
            Format::Json => json::Schema::parse(sources, weight).map(Parsed::Json),
        };
        Ok(Self { parsed: parsed.map_err(shorten)?, weight: weight.0 })
    }

    /// # Errors
    /// An invalid name, option, keyword or pattern, or an unresolved import or `$ref`.
    pub fn check_strictly(&self) -> Result<(), String> {
        let checked = match &self.parsed {
            Parsed::Avro(schema) => schema.check_strictly(),
            Parsed::Protobuf(schema) => schema.check_strictly(),
            Parsed::Json(schema) => schema.check_strictly(),
        };
        checked.map_err(shorten)
    }

    /// Its language, for people.
    #[must_use]
    pub const fn format_name(&self) -> &'static str {
        match self.parsed {
            Parsed::Avro(_) => "Avro",
            Parsed::Protobuf(_) => "Protobuf",
            Parsed::Json(_) => "JSON Schema",
        }
    }

    /// A form that the format lacks gives the canonical text.
    #[must_use]
    pub fn print(&self, form: Form) -> String {
        match &self.parsed {
            Parsed::Avro(schema) => schema.print(form == Form::Normalized, form == Form::Resolved),
            Parsed::Protobuf(schema) => schema.print(form),
            Parsed::Json(schema) => schema.print(form == Form::Normalized),
        }
    }

    /// Equal for two spellings of one schema. It has Avro's references, but not those of the others.
    #[must_use]
    pub fn identity(&self, is_normalized: bool) -> String {
        match &self.parsed {
            Parsed::Avro(schema) => schema.print(is_normalized, true),
            Parsed::Protobuf(schema) => schema.identity(),
            Parsed::Json(schema) => schema.print(is_normalized),
        }
    }

    /// Why this schema cannot read all data of `writer`; empty if it can. If `is_lenient`, JSON data
    /// is taken to have only the properties that its schema declares.
    ///
    /// # Errors
    /// The budget is used up.
    pub fn problems_reading(
        &self,
        writer: &Self,
        is_lenient: bool,
        budget: &mut Budget,
    ) -> Result<Vec<String>, String> {
        let mut problems = match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(r), Parsed::Avro(w)) => avro::compare(r, w, budget)?,
            (Parsed::Protobuf(r), Parsed::Protobuf(w)) => protobuf::compare(r, w),
            (Parsed::Json(r), Parsed::Json(w)) => json::compare(r, w, is_lenient, budget)?,
            _ => vec![format!("{} cannot read {}", self.format_name(), writer.format_name())],
        };
        problems.truncate(limits::PROBLEMS_MAX);
        Ok(problems.into_iter().map(shorten).collect())
    }

    /// The name that the record name strategies give the record `payload`.
    #[must_use]
    pub fn record_name(&self, mut payload: &[u8]) -> Option<String> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.record_name(),
            Parsed::Protobuf(schema) => Some(schema.select(&mut payload).ok()?.full_name().into()),
            Parsed::Json(schema) => schema.title(),
        }
    }

    /// `payload`, which follows the schema id, as JSON for people: with dates and decimals, and without
    /// the names of union branches.
    ///
    /// # Errors
    /// Why it does not match the schema, or which limit it exceeds.
    pub fn decode(&self, payload: &[u8]) -> Result<String, String> {
        check_size(payload.len(), SHOWN_BYTES_MAX)?;
        let decoded = match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload, Json::default(), true),
            Parsed::Protobuf(schema) => schema.decode(payload, false),
            Parsed::Json(_) => {
                Node::from_bytes(payload).map(|_| String::from_utf8_lossy(payload).into_owned())
            }
        };
        decoded.map_err(shorten)
    }

    /// `payload` in the standard JSON encoding of its format, which [`Schema::encode`] reads.
    ///
    /// # Errors
    /// As [`Schema::decode`].
    pub fn to_json(&self, payload: &[u8]) -> Result<String, String> {
        check_size(payload.len(), PAYLOAD_BYTES_MAX)?;
        let decoded = match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload, Json::large(), false),
            Parsed::Protobuf(schema) => schema.to_json(payload),
            Parsed::Json(_) => Node::from_bytes(payload).map(|node| node.to_string()),
        };
        decoded.map_err(shorten)
    }

    /// Whether `payload` matches the schema.
    ///
    /// # Errors
    /// As [`Schema::decode`].
    pub fn check(&self, payload: &[u8]) -> Result<(), String> {
        check_size(payload.len(), PAYLOAD_BYTES_MAX)?;
        let checked = match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload, Json::discarded(), false).map(drop),
            Parsed::Protobuf(schema) => schema.check(payload),
            Parsed::Json(schema) => schema.check(payload),
        };
        checked.map_err(shorten)
    }

    /// As [`Schema::encode`], for JSON as [`Schema::decode`] or [`Schema::decode_short`]
    /// writes it. A Protobuf `message` is the first one unless it is named.
    ///
    /// # Errors
    /// Why it does not match the schema.
    pub fn encode_shown(&self, json: &[u8], message: Option<&str>) -> Result<Vec<u8>, String> {
        match &self.parsed {
            Parsed::Avro(avro) => {
                avro.encode(&Node::with_unique_keys(json)?, true).map_err(shorten)
            }
            Parsed::Protobuf(protobuf) => protobuf.encode(json, message, true).map_err(shorten),
            Parsed::Json(_) => self.encode(json, None),
        }
    }

    /// The payload for `json`. A Protobuf `message` is the first one unless it is named.
    ///
    /// # Errors
    /// Why it does not match the schema.
    pub fn encode(&self, json: &[u8], message: Option<&str>) -> Result<Vec<u8>, String> {
        let encoded = match &self.parsed {
            Parsed::Avro(schema) => schema.encode(&Node::with_unique_keys(json)?, false),
            Parsed::Protobuf(schema) => schema.encode(json, message, false),
            Parsed::Json(schema) => schema.check(json).map(|()| json.trim_ascii().to_vec()),
        };
        encoded.map_err(shorten)
    }

    /// As [`Schema::decode`], with well-known types as Protobuf's JSON mapping has them: `"a"` for
    /// `{"value":"a"}`. `None` if the schema has none, or if `payload` is not decoded.
    #[must_use]
    pub fn decode_short(&self, payload: &[u8]) -> Option<String> {
        match &self.parsed {
            Parsed::Protobuf(protobuf) if protobuf.has_well_known_types() => {
                check_size(payload.len(), SHOWN_BYTES_MAX).ok()?;
                protobuf.decode(payload, true).ok()
            }
            _ => None,
        }
    }

    /// Java's Avro parser has long accepted any default, so many schemas in use fail this.
    ///
    /// # Errors
    /// The default of an Avro field does not have the field's type.
    pub fn check_defaults(&self) -> Result<(), String> {
        match &self.parsed {
            Parsed::Avro(avro) => avro.check_defaults().map_err(shorten),
            Parsed::Protobuf(_) | Parsed::Json(_) => Ok(()),
        }
    }

    /// Whether [`Schema::record_name`] gives `name` for some record.
    #[must_use]
    pub fn has_record_name(&self, name: &str) -> bool {
        match &self.parsed {
            Parsed::Protobuf(protobuf) => protobuf.defines_message(name),
            Parsed::Avro(_) | Parsed::Json(_) => {
                self.record_name(&[]).is_some_and(|own| own == name)
            }
        }
    }

    /// The symbols of the enum that the record `payload` has at a path into the JSON of
    /// [`Schema::decode`]. Empty if the schema has no such field, and `None` if something other
    /// than an enum or null can be there.
    #[must_use]
    pub fn enum_symbols(&self, payload: &[u8], steps: &[&str]) -> Option<Vec<String>> {
        match &self.parsed {
            Parsed::Avro(avro) => avro.symbols_at(steps),
            Parsed::Protobuf(protobuf) => protobuf.symbols_at(payload, steps),
            Parsed::Json(_) => None,
        }
    }
}

/// Whether a step of a path selects elements of an array. Any other continues in all of them.
fn is_index(step: &str) -> bool {
    step == "*" || step.parse::<usize>().is_ok()
}
