//! Reads the notation in which `decode` shows messages to people. `prost-reflect` reads only
//! Protobuf's JSON mapping, so it gets each message without the fields that hold other messages.

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value};

use super::{data::read_mapping, well_known};
use crate::{
    decimal::{Decimal, complement},
    node::{Node, Object},
    time::{NS_PER_SECOND, Time},
};

pub(super) fn read(node: Node, of: &MessageDescriptor) -> Result<DynamicMessage, String> {
    if let Some(message) = well_known::read(&node, of) {
        return Ok(message);
    }

    match (of.full_name(), node) {
        ("google.protobuf.Timestamp", Node::String(text)) => {
            let example = "Timestamp, such as 2026-01-31T14:30:00.250Z";
            let message = read_timestamp(&text, of);
            // Only the library knows leap seconds.
            message.or_else(|why| {
                read_mapping(text.as_str().into(), of)
                    .map_err(|_| format!("\"{text:.40}\" is no valid {example}: {why}"))
            })
        }
        ("confluent.type.Decimal", Node::Number(text) | Node::String(text)) => {
            read_decimal(&text, of).ok_or_else(|| {
                format!("\"{text:.40}\" is no valid Decimal: write a number of at most 38 digits")
            })
        }
        (_, Node::Object(members)) if well_known::name_of(of).is_none() => {
            read_members(*members, of)
        }
        (_, node) => read_mapping(node, of),
    }
}

/// `None` if a schema has defined its own message under a known name.
fn build<const N: usize>(
    of: &MessageDescriptor,
    fields: [(&str, Value); N],
) -> Option<DynamicMessage> {
    let mut message = DynamicMessage::new(of.clone());
    for (name, value) in fields {
        message.try_set_field_by_name(name, value).ok()?;
    }
    Some(message)
}

fn read_timestamp(text: &str, of: &MessageDescriptor) -> Result<DynamicMessage, &'static str> {
    let ns = Time::parse_instant(text)?;
    let seconds = ns.div_euclid(NS_PER_SECOND).try_into().ok();
    let nanos = Value::I32(ns.rem_euclid(NS_PER_SECOND) as i32);
    let message = seconds.and_then(|n| build(of, [("seconds", Value::I64(n)), ("nanos", nanos)]));
    message.ok_or("it is out of range")
}

/// As in Java's `BigDecimal`, zeros at the end count for the scale and the precision.
fn read_decimal(text: &str, of: &MessageDescriptor) -> Option<DynamicMessage> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let places = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let scale = i32::try_from(places).ok()?.checked_sub(exponent.parse().ok()?)?.max(0);
    let unscaled = Decimal::parse(text)?.unscaled(scale.try_into().ok()?)?;

    let value = Value::Bytes(complement(unscaled).into());
    let precision = Value::U32(unscaled.unsigned_abs().checked_ilog10().unwrap_or(0) + 1);
    build(of, [("value", value), ("precision", precision), ("scale", Value::I32(scale))])
}

/// The type of the messages in a field, its elements or the values of its map.
fn inner_type(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    let of = field.kind().as_message()?.clone();
    if field.is_map() { of.get_field(2)?.kind().as_message().cloned() } else { Some(of) }
}

fn read_members(members: Object, of: &MessageDescriptor) -> Result<DynamicMessage, String> {
    let mut plain = Object::new();
    let mut nested = Vec::new();
    for (name, member) in members {
        let field = of.get_field_by_json_name(&name).or_else(|| of.get_field_by_name(&name));
        let field = field.filter(|_| !matches!(member, Node::Null));
        match field.and_then(|field| Some((inner_type(&field)?, field))) {
            Some((inner, field)) => nested.push((field, inner, member)),
            None => _ = plain.insert(name, member),
        }
    }

    let mut message = read_mapping(Node::Object(Box::new(plain)), of)?;
    for (field, inner, member) in nested {
        let named = |why: String| format!("field {}: {why}", field.name());
        let oneof = field.containing_oneof();
        if let Some(rival) = oneof.and_then(|all| all.fields().find(|f| message.has_field(f))) {
            return Err(named(format!("its oneof already has {}", rival.name())));
        }
        let value = read_nested(member, &field, &inner).map_err(named)?;
        message.try_set_field(&field, value).map_err(|e| named(e.to_string()))?;
    }
    Ok(message)
}

fn read_nested(
    member: Node,
    field: &FieldDescriptor,
    inner: &MessageDescriptor,
) -> Result<Value, String> {
    let read_one = |node| read(node, inner).map(Value::Message);
    match member {
        Node::Object(entries) if field.is_map() => {
            let kind = field.kind().as_message().and_then(|entry| entry.get_field(1));
            let entry = |(key, item): (String, Node)| -> Result<_, String> {
                let read = kind.as_ref().and_then(|of| read_key(&key, &of.kind()));
                let read = read.ok_or_else(|| format!("\"{key:.40}\" is no valid key"))?;
                Ok((read, read_one(item)?))
            };
            (*entries).into_iter().map(entry).collect::<Result<_, _>>().map(Value::Map)
        }
        Node::Array(items) if field.is_list() => {
            items.into_iter().map(read_one).collect::<Result<_, _>>().map(Value::List)
        }
        _ if field.is_map() => Err("it is a map, so it needs an object".to_owned()),
        _ if field.is_list() => Err("it is repeated, so it needs an array".to_owned()),
        member => read_one(member),
    }
}

fn read_key(text: &str, kind: &Kind) -> Option<MapKey> {
    match kind {
        Kind::Bool => text.parse().ok().map(MapKey::Bool),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => text.parse().ok().map(MapKey::I32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => text.parse().ok().map(MapKey::I64),
        Kind::Uint32 | Kind::Fixed32 => text.parse().ok().map(MapKey::U32),
        Kind::Uint64 | Kind::Fixed64 => text.parse().ok().map(MapKey::U64),
        _ => Some(MapKey::String(text.to_owned())),
    }
}
