//! Reads a serialized `FileDescriptorProto`, as the Python, JavaScript and .NET clients send it.

use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, ReflectMessage as _, Value,
    prost::Message as _,
    prost_types::{FileDescriptorProto, UninterpretedOption, uninterpreted_option::NamePart},
};

use super::{Files, link, options::quote, print, text};
use crate::limits::{Weight, check_size};

/// Decoded, it can take 200 times as much memory.
const BYTES_MAX: usize = 1 << 20;
const UNINTERPRETED: &str = "uninterpreted_option";

pub(super) fn parse(
    name: &str,
    bytes: &[u8],
    earlier: &Files<'_>,
) -> Result<FileDescriptorProto, String> {
    check_size(bytes.len(), BYTES_MAX)?;
    let (plain, has_custom_options) = through_text(name, bytes, &DescriptorPool::global())?;
    if !has_custom_options {
        return Ok(plain);
    }
    // Their definitions are in the file or its imports.
    let (parsed, pool) = (earlier.parsed.clone(), earlier.pool.clone());
    let mut files = Files { parsed, pool, weight: &mut Weight(earlier.weight.0) };
    files.add(plain.clone())?;
    match files.parsed.last().map(|root| link(files.parsed.iter(), root, false)) {
        Some(Ok(linked)) => Ok(through_text(name, bytes, linked.parent_pool())?.0),
        _ => Ok(plain),
    }
}

/// Also returns whether it has options that `pool` lacks.
fn through_text(
    name: &str,
    bytes: &[u8],
    pool: &DescriptorPool,
) -> Result<(FileDescriptorProto, bool), String> {
    let invalid = |e| format!("it is neither .proto text nor a FileDescriptorProto in base64: {e}");
    let of = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    let mut file = DynamicMessage::decode(of.ok_or(super::DESCRIPTOR)?, bytes).map_err(invalid)?;
    let has_unknown = uninterpret(&mut file);
    let file: FileDescriptorProto = file.transcode_to().map_err(invalid)?;
    if file.syntax() == "editions" {
        return text::parse(name, "edition").map(|file| (file, false));
    }
    Ok((text::parse(name, &print::file(&file, None))?, has_unknown))
}

/// Turns all options into the form that the parser gives. Returns whether some are unknown.
fn uninterpret(message: &mut DynamicMessage) -> bool {
    let mut has_unknown = false;
    let Some(field) = message.descriptor().get_field_by_name(UNINTERPRETED) else {
        for (_, value) in message.fields_mut() {
            let items = match value {
                Value::List(items) => &mut items[..],
                other => std::slice::from_mut(other),
            };
            for child in items.iter_mut().filter_map(Value::as_message_mut) {
                has_unknown |= uninterpret(child);
            }
        }
        return has_unknown;
    };
    let standard = message.fields().map(|(f, value)| (f.name().to_owned(), false, f.kind(), value));
    let custom = message.extensions().map(|(e, v)| (e.full_name().to_owned(), true, e.kind(), v));
    let mut all = Vec::new();
    for (name_part, is_extension, kind, value) in standard.chain(custom) {
        if [UNINTERPRETED, "map_entry"].contains(&name_part.as_str()) {
            continue;
        }
        for item in value.as_list().unwrap_or_else(|| std::slice::from_ref(value)) {
            let option = UninterpretedOption {
                name: vec![NamePart { name_part: name_part.clone(), is_extension }],
                identifier_value: Some(literal(item, &kind)),
                ..Default::default()
            };
            let of = field.kind().as_message().cloned();
            let option = of.map(|of| DynamicMessage::decode(of, &option.encode_to_vec()[..]));
            all.extend(option.and_then(Result::ok).map(Value::Message));
        }
    }
    message.try_set_field(&field, Value::List(all)).is_err() || message.unknown_fields().count() > 0
}

/// In the text format. Unlike the library's, it has a map's entries in a fixed order.
fn literal(value: &Value, kind: &Kind) -> String {
    let list = |items: Vec<String>| format!("[{}]", items.join(", "));
    match value {
        Value::String(text) => quote(text.as_bytes()),
        Value::Bytes(bytes) => quote(bytes),
        Value::EnumNumber(number) => {
            let named = kind.as_enum().and_then(|of| of.get_value(*number));
            named.map_or_else(|| number.to_string(), |value| value.name().to_owned())
        }
        Value::Message(message) => {
            let fields = message.fields();
            let fields = fields.map(|(f, v)| format!("{}: {}", f.name(), literal(v, &f.kind())));
            format!("{{ {} }}", fields.collect::<Vec<_>>().join(", "))
        }
        Value::List(items) => list(items.iter().map(|item| literal(item, kind)).collect()),
        Value::Map(entries) => {
            let of = kind.as_message().and_then(|entry| entry.get_field(2));
            let kind = &of.map_or_else(|| kind.clone(), |field| field.kind());
            let entries = entries.iter().map(|(key, value)| {
                let (key, value) = (literal(&key.clone().into(), kind), literal(value, kind));
                format!("{{ key: {key}, value: {value} }}")
            });
            let mut entries: Vec<_> = entries.collect();
            entries.sort();
            list(entries)
        }
        number => number.to_string().to_lowercase(),
    }
}
