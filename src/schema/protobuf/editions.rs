//! Protobuf editions, for libraries that know only proto2 and proto3.
//!
//! The parsed file of an edition is a proto2 file with these conventions:
//! - `syntax` has the name of the edition.
//! - Features are options like any other, and no field is required or a group.
//! - `export` and `local` are the option `visibility`, which only our `descriptor.proto` has.
//! - `import option` is a weak import. No edition has both.
//!
//! [`lower`] applies the features that decide how records are read. [`import`] and [`export`] convert
//! from and to the descriptors of `protoc`.

use prost_reflect::{
    DynamicMessage, ReflectMessage as _, Value,
    prost_types::{
        DescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
        field_descriptor_proto::{Label, Type},
    },
};

use super::{
    descriptor::children,
    is_map_entry,
    options::{self, of},
};

pub(super) struct Edition {
    pub(super) name: &'static str,
    /// In the enum `google.protobuf.Edition`.
    number: i32,
}

pub(super) const EDITIONS: [Edition; 2] =
    [Edition { name: "2023", number: 1000 }, Edition { name: "2024", number: 1001 }];

pub(super) const VISIBILITY: &str = "visibility";
/// The modifiers of a message or an enum, and their values of that option.
const MODIFIERS: [(&str, &str); 2] =
    [("export", "VISIBILITY_EXPORT"), ("local", "VISIBILITY_LOCAL")];

pub(super) fn unknown(name: &str) -> String {
    let known: Vec<_> = EDITIONS.iter().map(|edition| edition.name).collect();
    format!("the edition {name:.40} is not supported: use {}", known.join(" or "))
}

/// The name of the file's edition.
pub(super) fn of_file(file: &FileDescriptorProto) -> Option<&'static str> {
    EDITIONS.iter().map(|edition| edition.name).find(|name| *name == file.syntax())
}

/// Whether the edition has `export`, `local` and `import option`.
pub(super) fn has_visibility(edition: &str) -> bool {
    edition != "2023"
}

/// The statement that stands for a `modifier`.
pub(super) fn visibility_option(modifier: &str) -> Option<String> {
    let (_, value) = MODIFIERS.iter().find(|(word, _)| *word == modifier)?;
    Some(format!(" option {VISIBILITY} = {value};"))
}

/// The modifier that an `option` stands for.
pub(super) fn modifier(option: &UninterpretedOption) -> Option<&'static str> {
    let (word, _) = MODIFIERS.iter().find(|(_, value)| *value == option.identifier_value())?;
    (options::name(option) == VISIBILITY).then_some(word)
}

/// The value that `all` give the `feature`, by its path or within `features = { … }`.
fn feature<'a>(all: &'a [UninterpretedOption], feature: &str) -> Option<&'a str> {
    all.iter().find_map(|option| match &option.name[..] {
        [first, ..] if first.is_extension || first.name_part != "features" => None,
        [_, second] if second.name_part == feature => Some(option.identifier_value()),
        [_] => {
            let words = option.aggregate_value().split([' ', ':']).filter(|word| !word.is_empty());
            words.skip_while(|word| *word != feature).nth(1)
        }
        _ => None,
    })
}

/// Turns the file of an edition into the proto2 or proto3 file that has the same records.
pub(super) fn lower(file: &mut FileDescriptorProto) {
    if of_file(file).is_none() {
        return;
    }

    let mut lowering = Lowering {
        is_implicit: feature(of!(file), "field_presence") == Some("IMPLICIT"),
        is_delimited: feature(of!(file), "message_encoding") == Some("DELIMITED"),
        needs_proto2: false,
    };
    lowering.note(of!(file));
    file.enum_type.iter().for_each(|enumeration| lowering.note(of!(enumeration)));
    file.extension.iter_mut().for_each(|field| lowering.lower_encoding(field));
    file.message_type.iter_mut().for_each(|message| lowering.lower_message(message));

    // In proto2 all fields have presence. That changes only whether JSON shows their defaults.
    file.syntax = Some(if lowering.needs_proto2 { "proto2" } else { "proto3" }.to_owned());
}

/// Only a file and a field can set the first two features.
struct Lowering {
    is_implicit: bool,
    is_delimited: bool,
    needs_proto2: bool,
}

impl Lowering {
    /// Takes the options of a file, a message or an enum.
    fn note(&mut self, all: &[UninterpretedOption]) {
        self.needs_proto2 |= feature(all, "enum_type") == Some("CLOSED")
            || feature(all, "json_format") == Some("LEGACY_BEST_EFFORT");
    }

    fn lower_message(&mut self, message: &mut DescriptorProto) {
        if is_map_entry(message) {
            return;
        }

        self.note(of!(message));
        message.enum_type.iter().for_each(|enumeration| self.note(of!(enumeration)));
        message.nested_type.iter_mut().for_each(|nested| self.lower_message(nested));
        message.extension.iter_mut().for_each(|field| self.lower_encoding(field));

        for field in &mut message.field {
            self.lower_encoding(field);
            if field.label() == Label::Optional && field.oneof_index.is_none() {
                self.lower_presence(field);
            }
        }
    }

    fn lower_presence(&mut self, field: &mut FieldDescriptorProto) {
        let inherited = if self.is_implicit { "IMPLICIT" } else { "EXPLICIT" };
        match feature(of!(field), "field_presence").unwrap_or(inherited) {
            "IMPLICIT" => {}
            "LEGACY_REQUIRED" => {
                field.set_label(Label::Required);
                self.needs_proto2 = true;
            }
            _ => field.proto3_optional = Some(true),
        }
    }

    /// The parser gives a map its type, and no other field with a type name. If that name turns out
    /// to be an enum's, the library ignores the group.
    fn lower_encoding(&self, field: &mut FieldDescriptorProto) {
        let own = feature(of!(field), "message_encoding");
        let is_delimited = own.map_or(self.is_delimited, |own| own == "DELIMITED");
        if is_delimited && field.r#type.is_none() && field.type_name.is_some() {
            field.set_type(Type::Group);
        }
    }
}

/// Converts a `FileDescriptorProto` from a client to our conventions.
pub(super) fn import(file: &mut DynamicMessage) -> Result<(), String> {
    if file.get_field_by_name("syntax").is_none_or(|syntax| syntax.as_str() != Some("editions")) {
        return Ok(());
    }

    let number = take(file, "edition").and_then(|value| value.as_enum_number()).unwrap_or(0);
    let edition = EDITIONS.iter().find(|edition| edition.number == number);
    let edition = edition.ok_or_else(|| unknown(&format!("with the number {number}")))?;
    set(file, "syntax", Value::String(edition.name.to_owned()));

    let mut imports = take_list(file, "dependency");
    let mut weak = take_list(file, "weak_dependency");
    for name in take_list(file, "option_dependency") {
        weak.extend(i32::try_from(imports.len()).map(Value::I32));
        imports.push(name);
    }
    set(file, "dependency", Value::List(imports));
    set(file, "weak_dependency", Value::List(weak));

    each_type(file, &|definition| {
        if let Some(visibility) = take(definition, VISIBILITY)
            && let Some(Value::Message(options)) = definition.get_field_by_name_mut("options")
        {
            set(options, VISIBILITY, visibility);
        }
    });
    Ok(())
}

/// The reverse of [`import`], for a `FileDescriptorProto` that was linked as proto2.
pub(super) fn export(file: &mut DynamicMessage, name: &str) {
    let number = EDITIONS.iter().find(|edition| edition.name == name).map(|edition| edition.number);
    set(file, "syntax", Value::String("editions".to_owned()));
    set(file, "edition", Value::EnumNumber(number.unwrap_or(0)));

    if has_visibility(name) {
        let weak = take_list(file, "weak_dependency");
        let public = take_list(file, "public_dependency");
        let mut imports = Vec::new();
        let mut public_imports = Vec::new();
        let mut option_imports = Vec::new();
        for (index, name) in (0..).map(Value::I32).zip(take_list(file, "dependency")) {
            if weak.contains(&index) {
                option_imports.push(name);
                continue;
            }
            if public.contains(&index) {
                public_imports.extend(i32::try_from(imports.len()).map(Value::I32));
            }
            imports.push(name);
        }
        set(file, "dependency", Value::List(imports));
        set(file, "public_dependency", Value::List(public_imports));
        set(file, "option_dependency", Value::List(option_imports));
    }

    each_type(file, &|definition| {
        let Some(Value::Message(mut options)) = take(definition, "options") else { return };
        if let Some(visibility) = take(&mut options, VISIBILITY) {
            set(definition, VISIBILITY, visibility);
        }
        set(definition, "options", Value::Message(options));
    });
}

/// Visits the descriptors of all messages and enums below `parent`.
fn each_type(parent: &mut DynamicMessage, visit: &impl Fn(&mut DynamicMessage)) {
    for child in children(parent) {
        if ["DescriptorProto", "EnumDescriptorProto"].contains(&child.descriptor().name()) {
            visit(child);
            each_type(child, visit);
        }
    }
}

fn take(message: &mut DynamicMessage, field: &str) -> Option<Value> {
    message.take_field_by_name(field)
}

fn take_list(message: &mut DynamicMessage, field: &str) -> Vec<Value> {
    match take(message, field) {
        Some(Value::List(items)) => items,
        _ => Vec::new(),
    }
}

/// Our `descriptor.proto` has each of these fields, with the type of its value.
fn set(message: &mut DynamicMessage, field: &str, value: Value) {
    message.set_field_by_name(field, value);
}
