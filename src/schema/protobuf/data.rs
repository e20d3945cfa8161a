//! Protobuf records as JSON and back, by `prost-reflect`. Decoding stops at 100 levels of nesting.
//!
//! Java and JavaScript leave the entry types of maps out of a record's message indexes, while
//! Python and Go count them. Both forms are read, and Java's wins if the payload fits both equally.
//! Java's form is written.

use std::collections::BTreeMap;

use prost_reflect::{
    DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage as _, SerializeOptions, Value,
    prost::Message as _,
};

use super::{Schema, check::fit, shown, text::NESTING_MAX, well_known};
use crate::{
    base::varint::write_zigzag,
    frame::read_zigzag,
    node::Node,
    output::{Json, Written},
};

/// A registry's text has `map<…>` in place of the entry types, so Java does not count them.
fn children(message: &MessageDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    message.child_messages().filter(|child| !child.is_map_entry())
}

/// `serde_json` reads a number with a fraction or an exponent as an `f64`, and not always as the nearest.
/// In a string, `prost-reflect` parses it exactly.
fn keep_exact(value: &mut Node, kind: &Kind) -> Written {
    const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
    match (&mut *value, kind) {
        (_, Kind::Message(of)) if of.package_name() == "google.protobuf" => {
            // Of these, only the wrappers have typed numbers.
            if let Some(field) =
                of.get_field_by_name("value").filter(|_| value.as_array().is_none())
            {
                return keep_exact(value, &field.kind());
            }
            let items = if let Node::Array(items) = value { &mut items[..] } else { &mut [] };
            items.iter_mut().try_for_each(|item| keep_exact(item, kind))?;
        }
        (Node::Array(items), _) => items.iter_mut().try_for_each(|item| keep_exact(item, kind))?,
        (Node::Object(members), Kind::Message(of)) => {
            for (name, member) in members.iter_mut() {
                let named =
                    || of.get_field_by_json_name(name).or_else(|| of.get_field_by_name(name));
                if let Some(field) = if of.is_map_entry() { of.get_field(2) } else { named() } {
                    keep_exact(member, &field.kind())
                        .map_err(|why| format!("field {name:.100}: {why}"))?;
                }
            }
        }
        (Node::Number(text), Kind::Double) if text.parse().is_ok_and(f64::is_finite) => {
            *value = Node::String(std::mem::take(text));
        }
        // As an `f64`, the shortest text of the greatest `float` is out of its range.
        (Node::Number(text), Kind::Float)
            if text.parse().is_ok_and(|n: f32| n.abs() == f32::MAX) =>
        {
            *value = Node::String(std::mem::take(text));
        }
        (
            Node::Number(text),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint64 | Kind::Fixed64,
        ) if text.parse().is_ok_and(|n: f64| n.abs() >= EXACT_MAX)
            && text.parse::<i64>().is_err()
            && text.parse::<u64>().is_err() =>
        {
            return Err(format!(
                "{text:.40} must be a 64-bit integer without a fraction or an exponent"
            ));
        }
        _ => {}
    }
    Ok(())
}

/// Reads Protobuf's JSON mapping.
pub(super) fn read_mapping(
    mut value: Node,
    of: &MessageDescriptor,
) -> Result<DynamicMessage, String> {
    keep_exact(&mut value, &Kind::Message(of.clone()))?;
    let text = value.to_string();
    let mut input = serde_json::Deserializer::from_str(&text);
    let message = DynamicMessage::deserialize(of.clone(), &mut input);
    message.and_then(|message| input.end().map(|()| message)).map_err(|e| e.to_string())
}

impl Schema {
    fn read(&self, mut payload: &[u8]) -> Result<DynamicMessage, String> {
        let of = self.select(&mut payload)?;
        DynamicMessage::decode(of, payload).map_err(|e| e.to_string())
    }

    pub(crate) fn has_well_known_types(&self) -> bool {
        well_known::is_imported(self.file.parent_pool())
    }

    /// If it `is_short`, well-known types follow Protobuf's JSON mapping.
    pub(crate) fn decode(&self, payload: &[u8], is_short: bool) -> Result<String, String> {
        let mut out = Json::default();
        write_message(&mut out, &self.read(payload)?, is_short)?;
        Ok(out.text)
    }

    pub(crate) fn to_json(&self, payload: &[u8]) -> Result<String, String> {
        let mut out = serde_json::Serializer::new(Vec::new());
        let options = SerializeOptions::new().skip_default_fields(false);
        self.read(payload)?
            .serialize_with_options(&mut out, &options)
            .map_err(|e| e.to_string())?;
        String::from_utf8(out.into_inner()).map_err(|e| e.to_string())
    }

    pub(crate) fn encode(
        &self,
        json: &[u8],
        name: Option<&str>,
        is_for_people: bool,
    ) -> Result<Vec<u8>, String> {
        let of = match name {
            Some(name) => self.file.parent_pool().get_message_by_name(name),
            None => self.file.messages().next(),
        };
        let missing = || format!("the schema has no message {}", name.unwrap_or_default());
        let of = of.ok_or_else(missing)?;
        let index = |message: MessageDescriptor| match message.parent_message() {
            Some(parent) => children(&parent).position(|child| child == message),
            None => self.file.messages().position(|child| child == message),
        };
        let path = std::iter::successors(Some(of.clone()), MessageDescriptor::parent_message);
        let mut path: Vec<_> = path.map(index).collect::<Option<_>>().ok_or_else(missing)?;
        if path != [0] {
            path.push(path.len());
        }

        let value = Node::with_unique_keys(json)?;
        let message =
            if is_for_people { shown::read(value, &of) } else { read_mapping(value, &of) };
        let mut out = Vec::new();
        path.iter().rev().for_each(|n| write_zigzag(&mut out, *n as i64));
        out.extend(message?.encode_to_vec());
        self.check(&out).map(|()| out)
    }

    /// Reads the path to a nested message: a count, then indexes. No indexes mean the first message.
    pub(crate) fn select(&self, payload: &mut &[u8]) -> Result<MessageDescriptor, String> {
        const NO_MESSAGE: &str = "its message indexes name no message of the schema";
        let mut next = || usize::try_from(read_zigzag(payload).ok()?).ok();
        let count = next().filter(|count| *count <= NESTING_MAX).ok_or(NO_MESSAGE)?;
        let path: Vec<_> = (0..count).map(|_| next()).collect::<Option<_>>().ok_or(NO_MESSAGE)?;
        let (first, rest) = path.split_first().unwrap_or((&0, &[]));
        let root = self.file.messages().nth(*first).ok_or(NO_MESSAGE)?;
        let of_java = rest.iter().try_fold(root.clone(), |parent, n| children(&parent).nth(*n));
        // Clients that work on descriptors do count the entry types. Only the payload tells them apart.
        let of_others = rest.iter().try_fold(root, |parent, n| parent.child_messages().nth(*n));
        match (of_java, of_others.filter(|message| !message.is_map_entry())) {
            (Some(a), Some(b)) if a != b && fit(&b, payload) > fit(&a, payload) => Ok(b),
            (a, b) => Ok(a.or(b).ok_or(NO_MESSAGE)?),
        }
    }
}

/// Fields have their names in the schema. A scalar that proto3 omits is shown with its default.
fn write_message(out: &mut Json, message: &DynamicMessage, is_short: bool) -> Written {
    let descriptor = message.descriptor();
    let field = |name| message.get_field_by_name(name);
    match descriptor.full_name() {
        "google.protobuf.Timestamp" => {
            let seconds = field("seconds").and_then(|value| value.as_i64());
            if let Some((seconds, nanos)) = seconds.zip(field("nanos").and_then(|v| v.as_i32())) {
                return out.time(i128::from(seconds) * 1_000_000_000 + i128::from(nanos), 9, "Z");
            }
        }
        "confluent.type.Decimal" => {
            let scale = field("scale").and_then(|value| usize::try_from(value.as_i32()?).ok());
            if let Some((Value::Bytes(bytes), scale)) = field("value").as_deref().zip(scale) {
                return out.decimal(bytes, scale);
            }
        }
        _ if is_short && message.unknown_fields().next().is_none() => {
            if let Some(node) = well_known::to_mapping(message) {
                return out.raw(node);
            }
            let is_wrapper = well_known::name_of(&descriptor).is_some_and(|name| name != "Any");
            if let Some(inner) = descriptor.get_field_by_name("value").filter(|_| is_wrapper) {
                return write(out, &message.get_field(&inner), &inner.kind(), false);
            }
        }
        _ => {}
    }

    // The two notations are not mixed within a `Struct`.
    let is_short = is_short && well_known::name_of(&descriptor).is_none();
    let shown = descriptor.fields().filter(|f| !f.supports_presence() || message.has_field(f));
    let known = shown.map(|field| (field.name().to_owned(), Some(field)));
    let unknown: Vec<_> = message.unknown_fields().map(|field| field.number()).collect();
    let rest = (!unknown.is_empty()).then(|| ("(unknown fields)".to_owned(), None));
    out.object(known.chain(rest), |out, field| match field {
        Some(field) => write(out, &message.get_field(&field), &field.kind(), is_short),
        None => out.array(&unknown, |out, number| out.raw(number)),
    })
}

fn write(out: &mut Json, value: &Value, kind: &Kind, is_short: bool) -> Written {
    match value {
        Value::Bool(value) => out.raw(value),
        Value::I32(value) => out.raw(value),
        Value::I64(value) => out.raw(value),
        Value::U32(value) => out.raw(value),
        Value::U64(value) => out.raw(value),
        Value::F32(value) => out.float(*value),
        Value::F64(value) => out.float(*value),
        Value::String(text) => out.string(text),
        Value::Bytes(bytes) => out.bytes(bytes),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|e| e.get_value(*number)) {
            Some(value) => out.string(value.name()),
            None => out.raw(number),
        },
        Value::Message(message) => write_message(out, message, is_short),
        Value::List(items) => out.array(items, |out, item| write(out, item, kind, is_short)),
        Value::Map(entries) => {
            let of_values = kind.as_message().and_then(|entry| entry.get_field(2));
            let kind = of_values.map_or_else(|| kind.clone(), |field| field.kind());
            let sorted: BTreeMap<_, _> = entries.iter().collect();
            let named = sorted.into_iter().map(|(key, value)| (key_text(key), value));
            out.object(named, |out, value| write(out, value, &kind, is_short))
        }
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
