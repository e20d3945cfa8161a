//! JSON through a schema for the console producer and consumer, by the properties of Confluent's
//! `kafka-avro-console-*`, `kafka-protobuf-console-*` and `kafka-json-schema-console-*`.

use std::{
    borrow::Cow,
    cell::RefCell,
    collections::{BTreeMap, btree_map::Entry},
    path::Path,
};

use vltava_registry::{Error, document::Document, subject::escape};
use vltava_schema::{
    Format, Schema,
    frame::{self, Part, SchemaId},
};

use super::properties::Properties;
use crate::{
    config::registry::Strategy,
    record::Record,
    schemas::{
        read_schema,
        remote::{Remote, local},
    },
};

/// With it, the ordinary reader and formatter use schemas too.
pub(super) const URL: &str = "schema.registry.url";
const CACHED_MAX: usize = 1_000;

/// The format of one of Confluent's classes whose name ends with `suffix`.
pub(super) fn format_of(class: &str, suffix: &str) -> Option<Format> {
    let name = class.trim().rsplit('.').next()?.strip_suffix(suffix)?;
    Format::parse(name.trim_start_matches("Kafka").trim_end_matches("Schema")).ok()
}

/// As Confluent's scripts: the ordinary tool with another default `class` for `option`. Their guides
/// use the deprecated options, whose notices would spoil the JSON on standard output.
fn rewritten(option: &str, class: &str, property: &str, words: &[String]) -> Vec<String> {
    let is_given = words.iter().any(|word| word.split('=').next() == Some(option));
    let renamed = words.iter().map(|word| match word.as_str() {
        "--property" => property.to_owned(),
        "--producer.config" | "--consumer.config" => "--command-config".to_owned(),
        "--producer-property" | "--consumer-property" => "--command-property".to_owned(),
        _ => word.clone(),
    });
    (!is_given).then(|| format!("{option}={class}")).into_iter().chain(renamed).collect()
}

/// The words for the console producer, with the reader `class`.
pub(crate) fn producer_words(class: &str, words: &[String]) -> Vec<String> {
    rewritten("--line-reader", class, "--reader-property", words)
}

/// The words for the console consumer. One formatter reads all three formats.
pub(crate) fn consumer_words(words: &[String]) -> Vec<String> {
    rewritten("--formatter", "AvroMessageFormatter", "--formatter-property", words)
}

fn is(properties: &Properties, keys: &[&str], default: bool) -> bool {
    let given = keys.iter().find_map(|key| properties.get(*key));
    given.map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
}

/// Turns the text of a key or a value into its bytes.
#[derive(Debug)]
pub(super) enum Encoder {
    Plain,
    /// A big-endian integer of so many bytes.
    Integer(usize),
    Framed {
        id: i32,
        schema: Box<Schema>,
        message: Option<String>,
    },
}

impl Encoder {
    /// Registers or looks up the schema. `format` is that of the reader's class.
    pub(super) fn new(
        topic: &str,
        part: Part,
        format: Option<Format>,
        all: &Properties,
    ) -> Result<Self, String> {
        let get = |key: &str| all.get(&format!("{}.{key}", part.name()));
        let has_schema =
            ["schema", "schema.file", "schema.id"].into_iter().any(|key| get(key).is_some());
        let is_wanted = match part {
            Part::Key => is(all, &["parse.key"], false) && (has_schema || format.is_some()),
            Part::Value => has_schema || format.is_some() || all.contains_key(URL),
        };
        match get("serializer").and_then(|class| class.trim().rsplit('.').next()) {
            _ if !is_wanted => Ok(Self::Plain),
            Some("StringSerializer" | "ByteArraySerializer") => Ok(Self::Plain),
            Some("ShortSerializer") => Ok(Self::Integer(2)),
            Some("IntegerSerializer") => Ok(Self::Integer(4)),
            Some("LongSerializer") => Ok(Self::Integer(8)),
            Some(class) if format_of(class, "Serializer").is_none() => Err(format!(
                "{}.serializer={class}: use StringSerializer, or one for integers",
                part.name()
            )),
            _ => Self::framed(topic, part, format, all)
                .map_err(|e| format!("{}.schema: {e}", part.name())),
        }
    }

    fn framed(
        topic: &str,
        part: Part,
        format: Option<Format>,
        all: &Properties,
    ) -> Result<Self, Error> {
        let get = |key: &str| all.get(&format!("{}.{key}", part.name())).map(|value| value.trim());
        let remote = Remote::open(None, all).map_err(local)?;
        let message = get("schema.full.name").map(str::to_owned);
        let mut subject = format!("{topic}-{}", part.name());
        let file = get("schema.file").map(|file| read_schema(Path::new(file))).transpose()?;
        let mut given = None;
        if let Some(schema) = file.or_else(|| get("schema").map(Into::into)) {
            let named = get("schema.type").map(Format::parse).transpose().map_err(local)?;
            let schema_type = named.or(format).unwrap_or(Format::Avro).name().to_owned();
            let references = serde_json::from_str(get("refs").unwrap_or("[]"));
            let references = references.map_err(|e| local(format!("its refs are invalid: {e}")))?;
            given = Some(Document { schema, schema_type, references, ..Document::default() });
        }
        if let Some(class) = get("subject.name.strategy").filter(|_| get("schema.id").is_none()) {
            let compiled = given.as_ref().map(|given| remote.compile(given)).transpose()?;
            // The payload that selects the first Protobuf message.
            let name = message.clone().or_else(|| compiled?.record_name(&[0]));
            subject = match (Strategy::of(class), name) {
                (Some(Strategy::Topic), _) => subject,
                (Some(Strategy::Record), Some(name)) => name,
                (Some(Strategy::TopicRecord), Some(name)) => format!("{topic}-{name}"),
                _ => {
                    return Err(local(format!(
                        "{class} is unknown, or needs a schema with a record name"
                    )));
                }
            };
        }
        let registers = is(all, &["auto.register", "auto.register.schemas"], true);
        let document = match (get("schema.id"), given) {
            (Some(id), _) => {
                let id = id.parse().map_err(|_| local(format!("its id {id} is no number")))?;
                Document {
                    id,
                    ..remote.get(&format!("/schemas/ids/{id}?subject={}", escape(&subject)))?
                }
            }
            (None, Some(given)) if registers || !is(all, &["use.latest.version"], false) => {
                let route = if registers { "/versions" } else { "" };
                let normalize = is(all, &["normalize.schemas"], false);
                let path = format!("/subjects/{}{route}?normalize={normalize}", escape(&subject));
                let Document { id, rule_set, .. } = remote.send("POST", &path, &given.to_json())?;
                Document { id, rule_set, ..given }
            }
            (None, _) => remote.version(&subject, "latest")?,
        };
        document.check_no_transform().map_err(local)?;
        Ok(Self::Framed { id: document.id, schema: Box::new(remote.compile(&document)?), message })
    }

    pub(super) fn encode<'a>(&self, text: &'a [u8]) -> Result<Cow<'a, [u8]>, String> {
        Ok(match self {
            Self::Plain => text.into(),
            Self::Integer(bytes) => {
                let number =
                    str::from_utf8(text).ok().and_then(|text| text.trim().parse::<i64>().ok());
                let number = number.filter(|number| matches!(number >> (8 * bytes - 1), 0 | -1));
                let number = number.ok_or_else(|| format!("it is no integer of {bytes} bytes"))?;
                number.to_be_bytes()[8 - bytes..].to_vec().into()
            }
            Self::Framed { id, schema, message } => {
                let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
                let payload = schema.encode(text, message.as_deref());
                frame::join(
                    *id,
                    &payload.map_err(|why| format!("it does not match schema {id}: {why}"))?,
                )
                .into()
            }
        })
    }
}

/// Prints keys and values that have a schema id as JSON.
#[derive(Debug)]
pub(super) struct Decoder {
    remote: Remote,
    schemas: RefCell<BTreeMap<(String, SchemaId), Schema>>,
    /// What stands before the id, if that is printed.
    id_separator: Option<String>,
}

impl Decoder {
    pub(super) fn new(all: &Properties) -> Result<Self, String> {
        let separator = || all.get("schema.id.separator").map_or("\t", String::as_str).to_owned();
        // An id behind the value would not be JSON.
        let prints_ids = is(all, &["print.schema.ids"], false) && !crate::output::is_json();
        let id_separator = prints_ids.then(separator);
        Ok(Self { remote: Remote::open(None, all)?, schemas: RefCell::default(), id_separator })
    }

    /// `None` if the part is null or has no schema id.
    pub(super) fn decode(
        &self,
        topic: &str,
        part: Part,
        record: &Record<'_>,
    ) -> Result<Option<String>, String> {
        let bytes = if part == Part::Key { record.key } else { record.value };
        let framed = bytes.and_then(|bytes| part.split(bytes, record.headers()));
        let Some((id, payload)) = framed else { return Ok(None) };
        let (mut schemas, subject) =
            (self.schemas.borrow_mut(), format!("{topic}-{}", part.name()));
        if schemas.len() > CACHED_MAX {
            schemas.clear();
        }
        let failed =
            |why: String| format!("cannot decode the {} with schema {id}: {why}", part.name());
        let schema = match schemas.entry((subject, id)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let kind = if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" };
                let found = self
                    .remote
                    .get(&format!("/schemas/{kind}/{id}?subject={}", escape(&new.key().0)));
                new.insert(
                    found
                        .and_then(|found| self.remote.compile(&found))
                        .map_err(|e| failed(e.message))?,
                )
            }
        };
        let suffix = self.id_separator.as_ref().map(|separator| format!("{separator}{id}"));
        Ok(Some(schema.to_json(&payload).map_err(failed)? + &suffix.unwrap_or_default()))
    }
}
