//! Whether one Protobuf schema reads the data of another. Messages match by name, and fields by number.
//!
//! For a required field, every enum of an edition is treated as closed.

use std::collections::BTreeSet;

use prost_reflect::{
    Cardinality, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax,
};

use super::Schema;

pub(crate) fn compare(reader: &Schema, writer: &Schema) -> Vec<String> {
    let (ours, theirs) = (reader.file.package_name(), writer.file.package_name());
    if ours != theirs {
        return vec![format!("the package is '{ours}' instead of '{theirs}' (PACKAGE_CHANGED)")];
    }
    let mut comparison = Comparison::default();
    let all = writer.file.parent_pool().all_messages();
    for written in all.filter(|m| m.parent_file() == writer.file && !m.is_map_entry()) {
        let name = written.full_name();
        match reader.file.parent_pool().get_message_by_name(name) {
            Some(message) => comparison.enqueue(&message, &written),
            None => {
                comparison.problems.push(format!("message '{name}' is missing (MESSAGE_REMOVED)"))
            }
        }
    }
    while let Some((message, written)) = comparison.queue.pop() {
        comparison.messages(&message, &written);
    }
    comparison.problems
}

#[derive(Default)]
struct Comparison {
    queue: Vec<(MessageDescriptor, MessageDescriptor)>,
    seen: BTreeSet<(String, String)>,
    problems: Vec<String>,
}

fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional())
}

/// The same for kinds that can be read as each other.
fn family(kind: &Kind) -> &Kind {
    match kind {
        Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => &Kind::Int32,
        Kind::Sint64 => &Kind::Sint32,
        Kind::Bytes => &Kind::String,
        Kind::Sfixed32 => &Kind::Fixed32,
        Kind::Sfixed64 => &Kind::Fixed64,
        other => other,
    }
}

/// In proto2 an unknown value of an enum leaves its field unset.
fn is_closed_and_required(field: &FieldDescriptor) -> bool {
    let is_closed = |of: &EnumDescriptor| of.parent_file().syntax() == Syntax::Proto2;
    field.cardinality() == Cardinality::Required && field.kind().as_enum().is_some_and(is_closed)
}

fn has_values(reader: &Kind, writer: &Kind) -> bool {
    let has = |number| reader.as_enum().is_some_and(|of| of.get_value(number).is_some());
    match writer {
        Kind::Enum(of) => of.values().all(|value| has(value.number())),
        Kind::Bool => has(0) && has(1),
        _ => false,
    }
}

impl Comparison {
    fn enqueue(&mut self, message: &MessageDescriptor, written: &MessageDescriptor) {
        if self.seen.insert((message.full_name().into(), written.full_name().into())) {
            self.queue.push((message.clone(), written.clone()));
        }
    }

    fn note(&mut self, field: &FieldDescriptor, why: &str) {
        self.problems.push(format!("field '{}' ({}): {why}", field.full_name(), field.number()));
    }

    fn messages(&mut self, message: &MessageDescriptor, written: &MessageDescriptor) {
        let is_required = |field: &FieldDescriptor| field.cardinality() == Cardinality::Required;
        for field in message.fields() {
            let other = written.get_field(field.number());
            if is_required(&field) && !other.as_ref().is_some_and(is_required) {
                self.note(
                    &field,
                    "it is required, but the data may lack it (REQUIRED_FIELD_ADDED)",
                );
            }
            other.iter().for_each(|other| self.fields(&field, other));
        }
        for gone in written.fields().filter(|field| message.get_field(field.number()).is_none()) {
            if is_required(&gone) {
                self.note(&gone, "a required field is missing (REQUIRED_FIELD_REMOVED)");
            } else if oneof(&gone).is_some() {
                self.note(&gone, "a member of a oneof is missing (ONEOF_FIELD_REMOVED)");
            }
        }
        for group in message.oneofs() {
            // The reader keeps only one of them, so the writer must not be able to set two.
            let mut members = group.fields().filter_map(|field| written.get_field(field.number()));
            let first = members.next().as_ref().and_then(oneof);
            if let Some(second) = members.find(|field| first.is_none() || oneof(field) != first) {
                let name = group.name();
                let why = "with another field of the data (MULTIPLE_FIELDS_MOVED_TO_ONEOF)";
                self.note(&second, &format!("it shares the oneof '{name}' {why}"));
            }
        }
    }

    fn fields(&mut self, field: &FieldDescriptor, written: &FieldDescriptor) {
        let (ours, theirs) = (field.kind(), written.kind());
        let code = match (&ours, &theirs) {
            _ if field.is_group() != written.is_group() => "FIELD_KIND_CHANGED",
            (Kind::Message(a), Kind::Message(b)) => {
                // The entry type of a map is named after its field.
                if a.full_name() == b.full_name() || (a.is_map_entry() && b.is_map_entry()) {
                    return self.enqueue(a, b);
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if family(&ours) != family(&theirs) => "FIELD_SCALAR_KIND_CHANGED",
            _ if field.is_list() != written.is_list() && *family(&ours) != Kind::String => {
                let why = "a number is repeated on one side only (FIELD_NUMERIC_LABEL_CHANGED)";
                return self.note(field, why);
            }
            (_, written) if is_closed_and_required(field) && !has_values(&ours, written) => {
                let why = "it is required, and its enum lacks a value that the data may have";
                return self.note(field, why);
            }
            _ => return,
        };
        self.note(field, &format!("{theirs:?} cannot be read as {ours:?} ({code})"));
    }
}
