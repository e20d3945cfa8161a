//! The two notations of wrappers, `Duration`, `FieldMask`, `Struct`, `Value` and `ListValue`: by their
//! fields, as `{"value":"DHL"}`, and by Protobuf's JSON mapping, as `"DHL"`.
//!
//! Scripts parse the first in exported records, and people type the second. So both are read. A
//! `Struct` can hold any object: it is read by its fields only if all of it has that form, and a
//! `Struct` that would be misread is never shown by the mapping.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage as _, Value,
};

use crate::node::{Node, Object};

const PACKAGE: &str = "google.protobuf";

/// Whether a schema with these files can have such a message.
pub(super) fn is_imported(pool: &DescriptorPool) -> bool {
    let names = ["StringValue", "Duration", "FieldMask", "Struct"];
    names.iter().any(|name| pool.get_message_by_name(&format!("{PACKAGE}.{name}")).is_some())
}

/// Its name, if the JSON mapping has a notation of its own for it.
pub(super) fn name_of(of: &MessageDescriptor) -> Option<&str> {
    let name = of.full_name().strip_prefix(PACKAGE)?.strip_prefix('.')?;
    let wrapped =
        ["Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes"];
    let is_wrapper = name.strip_suffix("Value").is_some_and(|kind| wrapped.contains(&kind));
    let others = ["Any", "Duration", "FieldMask", "ListValue", "Struct", "Timestamp", "Value"];
    (is_wrapper || others.contains(&name)).then_some(name)
}

/// `None` leaves it to the library's reader of the JSON mapping.
pub(super) fn read(node: &Node, of: &MessageDescriptor) -> Option<DynamicMessage> {
    let name = name_of(of)?;
    let is_empty = node.as_object().is_some_and(Object::is_empty);
    let by_fields = read_fields(node, of).filter(|_| !is_empty || name == "Any");

    // The library rounds the numbers in these.
    by_fields.or_else(|| match name {
        "Value" => read_fields(&expand(node), of),
        "Struct" => read_fields(expand(node).get("struct_value")?, of),
        "ListValue" => read_fields(expand(node).get("list_value")?, of),
        _ => None,
    })
}

fn single(name: &str, member: Node) -> Node {
    Node::Object(Box::new(Object::from([(name.to_owned(), member)])))
}

/// Any JSON as the fields of a `Value`.
fn expand(node: &Node) -> Node {
    match node {
        Node::Null => single("null_value", "NULL_VALUE".into()),
        Node::Bool(_) => single("bool_value", node.clone()),
        Node::Number(_) => single("number_value", node.clone()),
        Node::String(_) => single("string_value", node.clone()),
        Node::Array(items) => {
            single("list_value", single("values", Node::Array(items.iter().map(expand).collect())))
        }
        Node::Object(members) => {
            let fields = members.iter().map(|(name, member)| (name.clone(), expand(member)));
            single("struct_value", single("fields", Node::Object(Box::new(fields.collect()))))
        }
    }
}

fn read_fields(node: &Node, of: &MessageDescriptor) -> Option<DynamicMessage> {
    // The fields of a `Value` exclude each other.
    let members = node.as_object().filter(|members| of.name() != "Value" || members.len() < 2)?;

    let mut message = DynamicMessage::new(of.clone());
    for (name, member) in members {
        let field = of.get_field_by_name(name)?;
        let value = if field.is_map() {
            let kind = field.kind().as_message()?.get_field(2)?.kind();
            let entry = |(key, item): (&String, &Node)| {
                Some((MapKey::String(key.clone()), read_value(item, &kind)?))
            };
            Value::Map(member.as_object()?.iter().map(entry).collect::<Option<_>>()?)
        } else if field.is_list() {
            let items = member.as_array()?.iter().map(|item| read_value(item, &field.kind()));
            Value::List(items.collect::<Option<_>>()?)
        } else {
            read_value(member, &field.kind())?
        };
        message.try_set_field(&field, value).ok()?;
    }
    Some(message)
}

fn read_value(node: &Node, kind: &Kind) -> Option<Value> {
    let special = node.as_str().filter(|text| ["NaN", "Infinity", "-Infinity"].contains(text));
    Some(match (kind, node) {
        (Kind::Bool, Node::Bool(value)) => Value::Bool(*value),
        (Kind::Int32, _) => Value::I32(node.number()?),
        (Kind::Int64, _) => Value::I64(node.number()?),
        (Kind::Uint32, _) => Value::U32(node.number()?),
        (Kind::Uint64, _) => Value::U64(node.number()?),
        (Kind::Float, Node::String(_)) => Value::F32(special?.parse().ok()?),
        (Kind::Double, Node::String(_)) => Value::F64(special?.parse().ok()?),
        (Kind::Float, _) => Value::F32(node.number().filter(|n: &f32| n.is_finite())?),
        (Kind::Double, _) => Value::F64(node.number().filter(|n: &f64| n.is_finite())?),
        (Kind::String, Node::String(text)) => Value::String(text.clone()),
        (Kind::Bytes, Node::String(text)) => Value::Bytes(STANDARD.decode(text).ok()?.into()),
        (Kind::Enum(of), Node::String(name)) => {
            Value::EnumNumber(of.get_value_by_name(name)?.number())
        }
        (Kind::Message(of), _) => Value::Message(read_fields(node, of)?),
        _ => return None,
    })
}

/// `message` by the JSON mapping, if that is read as the same. Wrappers are left to the caller.
pub(super) fn to_mapping(message: &DynamicMessage) -> Option<Node> {
    let of = message.descriptor();
    match name_of(&of)? {
        "Duration" | "FieldMask" => {
            let json = serde_json::to_value(message).ok()?;
            let again = DynamicMessage::deserialize(of.clone(), &json).ok()?;
            let is_same = of.fields().all(|f| again.get_field(&f) == message.get_field(&f));
            Some(json.as_str().filter(|_| is_same)?.into())
        }
        "Struct" | "Value" | "ListValue" => collapse(message).filter(|node| {
            node.as_object().is_some_and(Object::is_empty) || read_fields(node, &of).is_none()
        }),
        _ => None,
    }
}

/// The reverse of [`expand`]. `None` for what JSON cannot hold, such as NaN.
fn collapse(message: &DynamicMessage) -> Option<Node> {
    let inner = |value: &Value| collapse(value.as_message()?);
    if message.unknown_fields().next().is_some() {
        return None;
    }

    let Some((_, value)) = message.fields().next() else {
        return match message.descriptor().name() {
            "Struct" => Some(Node::Object(Box::default())),
            "ListValue" => Some(Node::Array(Vec::new())),
            _ => None,
        };
    };
    Some(match value {
        Value::EnumNumber(0) => Node::Null,
        Value::Bool(value) => Node::Bool(*value),
        Value::F64(number) if number.is_finite() => {
            Node::Number(format!("{number:?}").trim_end_matches(".0").to_owned())
        }
        Value::String(text) => text.as_str().into(),
        Value::List(items) => Node::Array(items.iter().map(inner).collect::<Option<_>>()?),
        Value::Map(entries) => {
            let entry = |(key, item): (&MapKey, &Value)| Some((key.as_str()?.into(), inner(item)?));
            let mut members: Object = entries.iter().map(entry).collect::<Option<_>>()?;
            members.sort_keys();
            Node::Object(Box::new(members))
        }
        other => inner(other)?,
    })
}
