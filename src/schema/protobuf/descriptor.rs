//! Reads and writes a serialized `FileDescriptorProto`, which the Python, JavaScript and .NET clients
//! use. It has the values of options and not their spelling, so it also gives a schema its identity.

use prost_reflect::{
    DescriptorPool, DynamicMessage, FileDescriptor, Kind, ReflectMessage as _, Value,
    prost::Message as _,
    prost_types::{FileDescriptorProto, UninterpretedOption, uninterpreted_option::NamePart},
};

use super::{Files, editions, language, link, options::quote, print, text};
use crate::limits::{Weight, check_size};

/// Decoded, it can take 200 times as much memory.
const BYTES_MAX: usize = 1 << 20;
const UNINTERPRETED: &str = "uninterpreted_option";
/// The literal of a message without fields.
const EMPTY: &str = "{  }";

pub(super) fn parse(
    name: &str,
    bytes: &[u8],
    earlier: &Files<'_>,
) -> Result<FileDescriptorProto, String> {
    check_size(bytes.len(), BYTES_MAX)?;
    let (plain, has_custom_options) = through_text(name, bytes, &language::pool())?;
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
    let mut file = decode(bytes, pool)?;
    editions::import(&mut file)?;
    let has_unknown = uninterpret(&mut file, Retention::Source);
    let file: FileDescriptorProto = file.transcode_to().map_err(invalid)?;

    Ok((text::parse(name, &print::file(&file, None))?, has_unknown))
}

fn invalid(error: impl std::fmt::Display) -> String {
    format!("it is neither .proto text nor a FileDescriptorProto in base64: {error}")
}

fn decode(bytes: &[u8], pool: &DescriptorPool) -> Result<DynamicMessage, String> {
    let of = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    DynamicMessage::decode(of.ok_or(language::NAME)?, bytes).map_err(invalid)
}

/// The bytes of `linked`, which was `parsed`, as `protoc` has them.
pub(super) fn serialize(linked: &FileDescriptor, parsed: &FileDescriptorProto) -> Vec<u8> {
    let bytes = linked.encode_to_vec();
    let exported = editions::of_file(parsed).and_then(|edition| {
        let mut file = decode(&bytes, linked.parent_pool()).ok()?;
        editions::export(&mut file, edition);
        Some(file.encode_to_vec())
    });
    exported.unwrap_or(bytes)
}

/// `parsed` with the options of `linked`, as the descriptor of a client would have them.
pub(super) fn respell(
    linked: &FileDescriptor,
    parsed: &FileDescriptorProto,
) -> Result<FileDescriptorProto, String> {
    let mut file = decode(&linked.encode_to_vec(), linked.parent_pool())?;
    uninterpret(&mut file, Retention::Runtime);

    let file: FileDescriptorProto = file.transcode_to().map_err(invalid)?;
    Ok(FileDescriptorProto {
        syntax: parsed.syntax.clone(),
        dependency: parsed.dependency.clone(),
        public_dependency: parsed.public_dependency.clone(),
        weak_dependency: parsed.weak_dependency.clone(),
        ..file
    })
}

/// Which options are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Retention {
    Source,
    /// Not those with `retention = RETENTION_SOURCE`, which generated code lacks.
    Runtime,
}

/// A field that is set in an option, or in the options of a definition.
struct Member<'a> {
    /// The full name of an extension.
    name: String,
    is_extension: bool,
    kind: Kind,
    value: &'a Value,
}

/// In the order of their numbers, the extensions last.
fn members(message: &DynamicMessage, retention: Retention) -> impl Iterator<Item = Member<'_>> {
    const RETENTION_SOURCE: i32 = 2;
    let is_kept = move |options: DynamicMessage| {
        let declared = options.get_field_by_name("retention").and_then(|v| v.as_enum_number());
        retention == Retention::Source || declared != Some(RETENTION_SOURCE)
    };

    let fields = message.fields().filter(move |(field, _)| is_kept(field.options()));
    let fields = fields.map(|(field, value)| {
        // The text format calls a group by its type.
        let group = field.kind().as_message().filter(|_| field.is_group()).cloned();
        let name = group.as_ref().map_or_else(|| field.name(), |group| group.name()).to_owned();
        Member { name, is_extension: false, kind: field.kind(), value }
    });

    let extensions = message.extensions().filter(move |(field, _)| is_kept(field.options()));
    fields.chain(extensions.map(|(field, value)| Member {
        name: field.full_name().to_owned(),
        is_extension: true,
        kind: field.kind(),
        value,
    }))
}

/// The messages in the fields of `message`.
pub(super) fn children(message: &mut DynamicMessage) -> impl Iterator<Item = &mut DynamicMessage> {
    let items = message.fields_mut().flat_map(|(_, value)| match value {
        Value::List(items) => &mut items[..],
        other => std::slice::from_mut(other),
    });
    items.filter_map(Value::as_message_mut)
}

fn has_unknown_fields(message: &DynamicMessage) -> bool {
    let mut nested = members(message, Retention::Source).filter_map(|m| m.value.as_message());
    message.unknown_fields().next().is_some() || nested.any(has_unknown_fields)
}

/// Turns all options into the form that the parser gives. Returns whether some are unknown.
fn uninterpret(message: &mut DynamicMessage, retention: Retention) -> bool {
    let Some(field) = message.descriptor().get_field_by_name(UNINTERPRETED) else {
        return children(message).fold(false, |any, child| uninterpret(child, retention) | any);
    };

    let mut all = Vec::new();
    for Member { name, is_extension, kind, value } in members(message, retention) {
        if [UNINTERPRETED, "map_entry"].contains(&name.as_str()) {
            continue;
        }
        for item in value.as_list().unwrap_or_else(|| std::slice::from_ref(value)) {
            let text = literal(item, &kind, retention);
            // `protoc` drops features that have nothing left.
            if name == "features" && text == EMPTY {
                continue;
            }

            let option = UninterpretedOption {
                name: vec![NamePart { name_part: name.clone(), is_extension }],
                identifier_value: Some(text),
                ..Default::default()
            };
            let of = field.kind().as_message().cloned();
            let option = of.map(|of| DynamicMessage::decode(of, &option.encode_to_vec()[..]));
            all.extend(option.and_then(Result::ok).map(Value::Message));
        }
    }

    let has_unknown = has_unknown_fields(message);
    message.try_set_field(&field, Value::List(all)).is_err() || has_unknown
}

/// In the text format. Unlike the library's, it has a map's entries in a fixed order.
fn literal(value: &Value, kind: &Kind, retention: Retention) -> String {
    let literal = |value: &Value, kind: &Kind| literal(value, kind, retention);
    let list = |items: Vec<String>| format!("[{}]", items.join(", "));
    match value {
        Value::String(text) => quote(text.as_bytes()),
        Value::Bytes(bytes) => quote(bytes),
        Value::EnumNumber(number) => {
            let named = kind.as_enum().and_then(|of| of.get_value(*number));
            named.map_or_else(|| number.to_string(), |value| value.name().to_owned())
        }
        Value::Message(message) => {
            let fields = members(message, retention).map(|member| {
                let Member { name, is_extension, kind, value } = member;
                let name = if is_extension { format!("[{name}]") } else { name };
                format!("{name}: {}", literal(value, &kind))
            });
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
