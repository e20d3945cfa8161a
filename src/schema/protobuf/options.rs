//! The options of a parsed file, which are uninterpreted: a name and the text of a value.

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::text::NESTING_MAX;

/// The options of any definition. Each kind has a type of its own for them.
macro_rules! of {
    ($definition:expr) => {
        $definition.options.as_ref().map_or(&[][..], |all| &all.uninterpreted_option)
    };
}
pub(super) use of;

pub(super) fn name(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| match part.is_extension {
        true => format!("({})", part.name_part),
        false => part.name_part.clone(),
    });
    parts.collect::<Vec<_>>().join(".")
}

pub(super) fn text(option: &UninterpretedOption) -> String {
    let value = (option.identifier_value.clone())
        .or_else(|| option.positive_int_value.map(|n| n.to_string()))
        .or_else(|| option.negative_int_value.map(|n| n.to_string()))
        .or_else(|| option.double_value.map(|n| format!("{n:?}").to_lowercase()))
        .or_else(|| option.string_value.as_deref().map(quote))
        .unwrap_or_else(|| aggregate(option.aggregate_value()));
    format!("{} = {value}", name(option))
}

/// The parser has put a space between all tokens, but Java's wants none in `-1` and `[a.b]`.
fn aggregate(tokens: &str) -> String {
    let (mut out, mut is_quoted, mut rest) = (String::new(), false, tokens.chars().peekable());
    while let Some(c) = rest.next() {
        let is_tight = out.ends_with(['-', '.', '/', '['])
            || rest.peek().is_some_and(|next| ":,./]".contains(*next));
        if c != ' ' || is_quoted || !is_tight {
            out.push(c);
        }
        is_quoted ^= c == '"';
        out.extend(rest.next_if(|_| c == '\\'));
    }
    format!("{{ {out} }}")
}

pub(super) fn quote(bytes: &[u8]) -> String {
    let mut out = String::new();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' | '\n' | '\r' | '\t' => out.extend(c.escape_default()),
                _ if c.is_ascii_control() => out += &format!("\\{:03o}", u32::from(c)),
                _ => out.push(c),
            }
        }
        out.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    format!("\"{out}\"")
}

/// Whether the library can be given `option`, which this prepares for it.
fn prepare(option: &mut UninterpretedOption, keeps_custom: bool) -> bool {
    // The library takes neither word for a number.
    match option.identifier_value() {
        "inf" => option.double_value = Some(f64::INFINITY),
        "nan" => option.double_value = Some(f64::NAN),
        _ => {}
    }

    let is_custom = option.name.iter().any(|part| part.is_extension)
        || option.aggregate_value().contains("[ pb .");
    option.name.len() <= NESTING_MAX
        && option.name.first().is_some_and(|first| first.name_part != "uninterpreted_option")
        && (keeps_custom || !is_custom)
}

macro_rules! reduce_all {
    ($definitions:expr, $keeps_custom:expr) => {
        for all in $definitions.filter_map(|definition| definition.options.as_mut()) {
            all.uninterpreted_option.retain_mut(|option| prepare(option, $keeps_custom));
        }
    };
}

/// Removes the options that cannot be interpreted, and the custom ones unless it `keeps_custom`.
pub(super) fn reduce(file: &mut FileDescriptorProto, keeps_custom: bool) {
    reduce_all!(std::iter::once(&mut *file), keeps_custom);
    reduce_all!(file.extension.iter_mut(), keeps_custom);
    reduce_all!(file.service.iter_mut(), keeps_custom);
    reduce_all!(file.service.iter_mut().flat_map(|service| &mut service.method), keeps_custom);
    reduce_types(&mut file.message_type, &mut file.enum_type, keeps_custom);
}

fn reduce_types(
    all: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    keeps_custom: bool,
) {
    reduce_all!(enums.iter_mut(), keeps_custom);
    reduce_all!(enums.iter_mut().flat_map(|e| &mut e.value), keeps_custom);
    reduce_all!(all.iter_mut(), keeps_custom);
    for message in all {
        reduce_all!(message.field.iter_mut().chain(&mut message.extension), keeps_custom);
        reduce_all!(message.oneof_decl.iter_mut(), keeps_custom);
        reduce_all!(message.extension_range.iter_mut(), keeps_custom);
        reduce_types(&mut message.nested_type, &mut message.enum_type, keeps_custom);
    }
}
