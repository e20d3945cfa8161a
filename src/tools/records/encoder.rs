//! The bytes of a key or a value for `vltava produce`.
//!
//! If the topic has a subject, nothing is written without one of its schemas unless an option says so. A
//! registry that does not respond is an error, because the topic may have one.

use std::{collections::BTreeMap, rc::Rc, str::FromStr};

use serde::de::DeserializeOwned;
use serde_json::json;
use vltava_registry::{document::Document, subject::escape};
use vltava_schema::{
    Schema,
    frame::{Part, join, split_frame},
};
use vltava_search::{encoding::Encoding, export::one_line};

use super::{
    NO_REGISTRY,
    line::{Field, Header, to_bytes},
};
use crate::schemas::remote::Remote;

/// `--key-schema` or `--value-schema`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Auto,
    Latest,
    Id(i32),
    None,
}

impl FromStr for Choice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            "latest" => Ok(Self::Latest),
            "none" => Ok(Self::None),
            id => id.parse().map(Self::Id).map_err(|_| "use auto, latest, none or a schema id"),
        }
    }
}

/// `None` only if the registry itself says so: the plain 404 of a wrong URL proves nothing.
fn find<T: DeserializeOwned>(registry: &Remote, path: &str) -> Result<Option<T>, String> {
    match registry.get(path) {
        Ok(document) => Ok(Some(document)),
        Err(e) if (40_401..=40_403).contains(&e.code) => Ok(None),
        Err(e) => Err(e.message),
    }
}

/// The subject selects the context. A copy of a topic has no subject, and uses the default context.
pub(super) fn find_schema(
    registry: &Remote,
    subject: &str,
    id: i32,
) -> Result<Option<Document>, String> {
    let found = match find(registry, &format!("/schemas/ids/{id}?subject={}", escape(subject)))? {
        None => find(registry, &format!("/schemas/ids/{id}"))?,
        found => found,
    };
    Ok(found.map(|document| Document { id, ..document }))
}

/// The ids of all versions of `subject`, also of the deleted ones.
pub(super) fn find_ids(registry: &Remote, subject: &str) -> Result<Vec<i32>, String> {
    let path = format!("/subjects/{}/versions?deleted=true", escape(subject));
    let numbers = find::<Vec<i32>>(registry, &path)?.into_iter().flatten();
    numbers
        .map(|n| Ok(registry.version(subject, &n.to_string()).map_err(|e| e.message)?.id))
        .collect()
}

pub(super) struct Encoder<'a> {
    part: Part,
    subject: String,
    registry: Option<&'a Remote>,
    choice: Choice,
    /// The name of a Protobuf message.
    message: Option<&'a str>,
    /// The schema for text, once it is known whether there is one. It is looked up at the first use, so
    /// that records without keys need no access to the subject of keys.
    target: Option<Option<i32>>,
    /// The ids that are known to be allowed in this topic.
    allowed: Vec<i32>,
    schemas: BTreeMap<i32, Rc<Schema>>,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(
        topic: &str,
        part: Part,
        registry: Option<&'a Remote>,
        choice: Choice,
        message: Option<&'a str>,
    ) -> Self {
        Self {
            part,
            subject: format!("{topic}-{}", part.name()),
            registry,
            // A message is of no use without a schema.
            choice: if message.is_some() && choice == Choice::Auto {
                Choice::Latest
            } else {
                choice
            },
            message,
            target: None,
            allowed: Vec::new(),
            schemas: BTreeMap::new(),
        }
    }

    fn registry(&self) -> Result<&'a Remote, String> {
        self.registry
            .ok_or_else(|| format!("the {} needs a schema, but {NO_REGISTRY}", self.part.name()))
    }

    fn target(&mut self) -> Result<Option<i32>, String> {
        let target = match (self.target, self.choice) {
            (Some(known), _) => known,
            (_, Choice::None) => None,
            (_, Choice::Id(id)) => Some(id),
            (_, Choice::Auto) if self.registry.is_none() => None,
            (_, Choice::Auto) => self.latest()?,
            (_, Choice::Latest) => {
                let missing = || format!("the registry has no subject {}", self.subject);
                Some(self.latest()?.ok_or_else(missing)?)
            }
        };
        self.target = Some(target);
        Ok(target)
    }

    fn latest(&self) -> Result<Option<i32>, String> {
        let path = format!("/subjects/{}/versions/latest", escape(&self.subject));
        let found = find::<Document>(self.registry()?, &path).map_err(|why| {
            format!(
                "it is unknown whether {} has a schema: {why}. --registry-url names the registry, \
                 and --{}-schema none writes without one",
                self.subject,
                self.part.name()
            )
        })?;
        Ok(found.map(|document| document.id))
    }

    fn schema(&mut self, id: i32) -> Result<Rc<Schema>, String> {
        if let Some(schema) = self.schemas.get(&id) {
            return Ok(Rc::clone(schema));
        }

        let registry = self.registry()?;
        let document = find_schema(registry, &self.subject, id)?;
        let document = document.ok_or_else(|| format!("the registry has no schema {id}"))?;
        document.check_no_transform()?;

        let schema = Rc::new(registry.compile(&document).map_err(|e| e.message)?);
        self.schemas.insert(id, Rc::clone(&schema));
        Ok(schema)
    }

    /// A line may come from another topic, or from a registry in which its id means another schema.
    fn require_allowed(&mut self, id: i32) -> Result<(), String> {
        if self.target()?.is_none_or(|target| target == id) || self.allowed.contains(&id) {
            return Ok(());
        }

        let path = format!("/schemas/ids/{id}/versions?deleted=true");
        let versions: Option<Vec<Document>> =
            self.registry()?.find(&path).map_err(|e| e.message)?;
        if !versions.iter().flatten().any(|version| version.subject == self.subject) {
            return Err(format!(
                "schema {id} is not a version of {}: --{}-schema latest converts decoded records",
                self.subject,
                self.part.name()
            ));
        }
        self.allowed.push(id);
        Ok(())
    }

    /// `None` for null.
    pub(super) fn encode(
        &mut self,
        field: &Field<'_>,
        headers: &[Header],
    ) -> Result<Option<Vec<u8>>, String> {
        let name = self.part.name();
        let Some(text) = field.text.as_deref().or_else(|| field.exact.as_ref().and(field.json))
        else {
            return Ok(None);
        };
        let label = field.label.as_deref().unwrap_or("text");
        let encoding = Encoding::parse(label);
        if let Some(Encoding::Schema { format, id }) = encoding {
            let bytes = self.encode_decoded(field, text, format, id)?;
            if let (Some(message), None) = (&field.message, self.message) {
                self.require_message(&bytes, message)?;
            }
            return Ok(Some(bytes));
        }

        let bytes = match &field.exact {
            None => to_bytes(name, text, label)?,
            Some(exact) if encoding.is_some_and(|known| known.shows(exact, text)) => exact.clone(),
            Some(_) => return Err(self.edited()),
        };
        let Some(target) = self.target()? else { return Ok(Some(bytes)) };

        // With its schema id in a header, the part is already serialized.
        let id_header = format!("__{name}_schema_id");
        if headers
            .iter()
            .any(|header| header.name == id_header.as_bytes() && header.value.is_some())
        {
            return Ok(Some(bytes));
        }
        if field.is_standard_json {
            let payload = self.schema(target)?.encode(text.as_bytes(), self.message);
            return Ok(Some(join(target, &payload.map_err(|why| self.mismatch(target, &why))?)));
        }
        // Other tools print serialized bytes as text if they happen to be UTF-8.
        if encoding == Some(Encoding::Text) && split_frame(&bytes).is_none() {
            let json = field.json.filter(|_| field.label.is_none());
            return match (self.frame(target, json.unwrap_or(text)), json) {
                // Nobody types the quotes of a key that is a string.
                (Err(why), None)
                    if self.part == Part::Key && !text.starts_with(['{', '[', '"']) =>
                {
                    self.frame(target, &json!(text).to_string()).map(Some).map_err(|_| why)
                }
                (framed, _) => framed.map(Some),
            };
        }

        let (id, _) = split_frame(&bytes).ok_or_else(|| {
            format!(
                "the {name} ({label}) has no schema id, but needs schema {target}: \
                 --{name}-schema none writes it as it is"
            )
        })?;
        if self.choice != Choice::Auto && id != target {
            return Err(format!(
                "the {name} ({label}) has schema {id}, not {target}: only decoded records can be \
                 converted, so consume them with a registry"
            ));
        }
        self.require_allowed(id)?;
        Ok(Some(bytes))
    }

    fn require_message(&mut self, bytes: &[u8], message: &str) -> Result<(), String> {
        let framed = split_frame(bytes).filter(|_| self.choice != Choice::None);
        let Some((id, payload)) = framed else { return Ok(()) };
        let schema = self.schema(id)?;
        match schema.record_name(payload) {
            Some(other) if other != message && schema.format_name() == "Protobuf" => Err(format!(
                "with schema {id}, this {message:.200} would become a {other}: choose with \
                 --{}-message",
                self.part.name()
            )),
            _ => Ok(()),
        }
    }

    /// For a field that was decoded with schema `id`.
    fn encode_decoded(
        &mut self,
        field: &Field<'_>,
        text: &str,
        format: &str,
        id: i32,
    ) -> Result<Vec<u8>, String> {
        let json = field.json.unwrap_or(text);
        if self.choice != Choice::Auto {
            return match (self.target()?, &field.exact) {
                (None, _) => Ok(text.into()),
                (Some(target), Some(exact)) if self.message.is_none() => {
                    self.reframe(target, exact, json)
                }
                (Some(target), _) => self.frame(target, json),
            };
        }

        self.require_allowed(id)?;
        let schema = self.schema(id)?;
        if schema.format_name() != format {
            return Err(format!(
                "schema {id} is {} in this registry, not {format:.60}",
                schema.format_name()
            ));
        }
        let Some(exact) = &field.exact else {
            let payload = schema.encode_shown(json.as_bytes(), field.message.as_deref());
            return Ok(join(id, &payload.map_err(|why| self.mismatch(id, &why))?));
        };

        let framed = split_frame(exact).filter(|(own, _)| *own == id);
        match framed.map(|(_, payload)| schema.decode(payload)) {
            Some(Ok(shown)) if one_line(&shown) == json => Ok(exact.clone()),
            _ => Err(self.edited()),
        }
    }

    /// The JSON does not determine these bytes: encoded again, it could take another branch of a union,
    /// or become another Protobuf message.
    fn reframe(&mut self, id: i32, exact: &[u8], json: &str) -> Result<Vec<u8>, String> {
        let schema = self.schema(id)?;
        let is_same = |payload: &&[u8]| schema.decode(payload).is_ok_and(|s| one_line(&s) == json);
        if let Some(payload) = split_frame(exact).map(|(_, payload)| payload).filter(is_same) {
            return Ok(join(id, payload));
        }
        Err(format!("with schema {id}, {}", self.edited()))
    }

    fn edited(&self) -> String {
        let name = self.part.name();
        format!(
            "{name} differs from {name}Bytes: remove {name}Bytes to write the {name} as it is \
             shown. A union then takes its first matching branch"
        )
    }

    fn frame(&mut self, id: i32, json: &str) -> Result<Vec<u8>, String> {
        let name = self.part.name();
        let schema = self.schema(id)?;
        if self.message.is_some() && schema.format_name() != "Protobuf" {
            return Err(format!("--{name}-message needs Protobuf, which schema {id} is not"));
        }
        let payload = schema.encode_shown(json.as_bytes(), self.message);
        Ok(join(id, &payload.map_err(|why| self.mismatch(id, &why))?))
    }

    fn mismatch(&self, id: i32, why: &str) -> String {
        let name = self.part.name();
        format!(
            "the {name} does not match schema {id}: {why}. --{name}-schema none writes it as it is"
        )
    }
}
