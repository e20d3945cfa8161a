//! Prints a file as `.proto` text, in the layout of Confluent's examples. It takes any descriptor,
//! also an invalid one, whose text then fails to parse.
//!
//! Records name their message by its position, so messages always keep their order.

use std::collections::BTreeMap;

use prost_reflect::{
    DescriptorPool,
    prost_types::{
        DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
        ServiceDescriptorProto, UninterpretedOption,
        descriptor_proto::ExtensionRange,
        field_descriptor_proto::{Label, Type},
    },
};

use super::{
    editions, is_map_entry,
    options::{self, of, quote},
};

const NUMBER_MAX: i32 = (1 << 29) - 1;

/// With a `pool`, which resolves its names, the text is normalized.
pub(super) fn file(file: &FileDescriptorProto, pool: Option<&DescriptorPool>) -> String {
    let is_proto3 = file.syntax() == "proto3";
    let edition = editions::of_file(file);
    let mut printer =
        Printer { out: String::new(), level: 0, is_proto3, edition, pool, has_gap: false };
    printer.line(&match edition {
        Some(edition) => format!("edition = \"{edition}\";"),
        None => format!("syntax = \"proto{}\";", if is_proto3 { 3 } else { 2 }),
    });
    if !file.package().is_empty() {
        printer.line(&format!("package {};", file.package()));
    }
    let weak = if edition.is_some_and(editions::has_visibility) { "option " } else { "weak " };
    let mut kinds: BTreeMap<_, _> = file.weak_dependency.iter().map(|n| (*n, weak)).collect();
    kinds.extend(file.public_dependency.iter().map(|n| (*n, "public ")));
    let imports = (0..).zip(&file.dependency).map(|(index, name)| {
        format!("import {}{};", kinds.get(&index).unwrap_or(&""), quote(name.as_bytes()))
    });
    // `protoc` wants these last.
    let (of_options, imports): (Vec<_>, Vec<_>) =
        imports.partition(|line| line.starts_with("import option "));
    printer.paragraph(imports);
    printer.paragraph(of_options);
    printer.options(of!(file));
    let mut scope = Scope::new(file.package().to_owned(), &file.message_type, &file.extension, &[]);
    printer.messages(&mut scope, file.message_type.len());
    file.enum_type.iter().for_each(|e| printer.enumeration(e));
    printer.extensions(&file.extension, &mut scope);
    file.service.iter().for_each(|service| printer.service(service, file.package()));
    printer.out
}

/// A file or a message, with the messages in it.
struct Scope<'a> {
    name: String,
    messages: &'a [DescriptorProto],
    /// Map entries and groups, which their fields print: indexes by the name of the field.
    by_field: BTreeMap<&'a str, usize>,
    is_implied: Vec<bool>,
    /// The first message that is not printed yet.
    next: usize,
}

impl<'a> Scope<'a> {
    fn new(
        name: String,
        messages: &'a [DescriptorProto],
        extensions: &'a [FieldDescriptorProto],
        fields: &'a [FieldDescriptorProto],
    ) -> Self {
        let mut indexes: BTreeMap<_, _> = messages.iter().map(|m| m.name()).zip(0..).collect();
        let (mut by_field, mut is_implied) = (BTreeMap::new(), vec![false; messages.len()]);
        for field in fields.iter().chain(extensions) {
            let simple = field.type_name().rsplit('.').next().unwrap_or_default();
            let Some(&index) = indexes.get(simple) else { continue };
            let is_map = is_map_entry(&messages[index])
                && field.label() == Label::Repeated
                && simple == camel_case(&format!("_{}_entry", field.name()));
            if is_map || field.r#type() == Type::Group {
                indexes.remove(simple);
                by_field.insert(field.name(), index);
                is_implied[index] = true;
            }
        }
        Self { name, messages, by_field, is_implied, next: 0 }
    }

    fn child(&self, message: &DescriptorProto) -> String {
        format!("{:.9000}.{}", self.name, message.name()).trim_start_matches('.').to_owned()
    }
}

fn camel_case(name: &str) -> String {
    let before = std::iter::once(' ').chain(name.chars());
    let letters = before.zip(name.chars()).filter(|(_, c)| *c != '_');
    letters.map(|(before, c)| if before == '_' { c.to_ascii_uppercase() } else { c }).collect()
}

fn range(keyword: &str, first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => format!("{keyword} {first};"),
        _ if last >= max => format!("{keyword} {first} to max;"),
        _ => format!("{keyword} {first} to {last};"),
    }
}

struct Printer<'a> {
    out: String,
    level: usize,
    is_proto3: bool,
    edition: Option<&'static str>,
    pool: Option<&'a DescriptorPool>,
    /// Whether an empty line comes before the next one of this block.
    has_gap: bool,
}

impl Printer<'_> {
    fn line(&mut self, text: &str) {
        if std::mem::take(&mut self.has_gap) && !self.out.ends_with("{\n") {
            self.out.push('\n');
        }
        self.out.extend(std::iter::repeat_n("  ", self.level).chain([text, "\n"]));
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Self)) {
        self.line(&format!("{head} {{"));
        self.level += 1;
        body(self);
        (self.level, self.has_gap) = (self.level - 1, false);
        self.line("}");
    }

    /// The values of a repeated option keep their order.
    fn sorted(&self, mut lines: Vec<String>) -> Vec<String> {
        if self.pool.is_some() {
            lines.sort_by(|a, b| a.split('=').next().cmp(&b.split('=').next()));
        }
        lines
    }

    fn paragraph(&mut self, lines: Vec<String>) {
        self.has_gap = true;
        self.sorted(lines).iter().for_each(|line| self.line(line));
        self.has_gap = true;
    }

    fn options(&mut self, all: &[UninterpretedOption]) {
        let all = all.iter().filter(|option| self.modifier(option).is_none());
        self.paragraph(all.map(|o| format!("option {};", options::text(o))).collect());
    }

    fn modifier(&self, option: &UninterpretedOption) -> Option<&'static str> {
        editions::modifier(option).filter(|_| self.edition.is_some_and(editions::has_visibility))
    }

    /// The words that open a message or an enum.
    fn head(&self, keyword: &str, name: &str, options: &[UninterpretedOption]) -> String {
        match options.iter().find_map(|option| self.modifier(option)) {
            Some(modifier) => format!("{modifier} {keyword} {name}"),
            None => format!("{keyword} {name}"),
        }
    }

    fn reserved_names(&self, names: &[String]) -> Vec<String> {
        let spelled = |name: &String| match self.edition {
            Some(_) => name.clone(),
            None => quote(name.as_bytes()),
        };
        names.iter().map(|name| format!("reserved {};", spelled(name))).collect()
    }

    fn extension_range(&self, of: &ExtensionRange) -> String {
        let last = of.end().saturating_sub(1);
        let options = self.brackets(of!(of).iter().map(options::text).collect());
        let line = match range("extensions", of.start(), last, NUMBER_MAX) {
            // The parser of 0.4.0 takes options only after both ends.
            _ if last == of.start() && !options.is_empty() => {
                format!("extensions {last} to {last};")
            }
            line => line,
        };
        format!("{}{options};", line.trim_end_matches(';'))
    }

    fn brackets(&self, all: Vec<String>) -> String {
        if all.is_empty() { String::new() } else { format!(" [{}]", self.sorted(all).join(", ")) }
    }

    /// Prints the messages of `scope` up to the index `end`.
    fn messages(&mut self, scope: &mut Scope<'_>, end: usize) {
        for index in (scope.next..end).filter(|index| !scope.is_implied[*index]) {
            let message = &scope.messages[index];
            let head = self.head("message", message.name(), of!(message));
            self.block(&head, |this| this.body(message, scope.child(message)));
        }
        scope.next = scope.next.max(end);
    }

    fn body(&mut self, message: &DescriptorProto, name: String) {
        let scope = &mut Scope::new(name, &message.nested_type, &message.extension, &message.field);
        let numbers = message.reserved_range.iter();
        let numbers =
            numbers.map(|r| range("reserved", r.start(), r.end().saturating_sub(1), NUMBER_MAX));
        let ranges = numbers.chain(message.extension_range.iter().map(|r| self.extension_range(r)));
        self.paragraph(ranges.chain(self.reserved_names(&message.reserved_name)).collect());
        if is_map_entry(message) {
            self.line("option map_entry = true;");
        }
        self.options(of!(message));
        let mut fields: Vec<_> = message.field.iter().collect();
        if self.pool.is_some() {
            fields.sort_by_key(|field| field.number());
        }
        let oneof_of = |f: &FieldDescriptorProto| f.oneof_index.filter(|_| !f.proto3_optional());
        let mut members = BTreeMap::<_, Vec<_>>::new();
        fields.iter().for_each(|field| members.entry(oneof_of(field)).or_default().push(*field));
        for field in fields {
            let Some(oneof) = oneof_of(field).and_then(|n| message.oneof_decl.get(n as usize))
            else {
                if let (None, Some(&index)) = (self.pool, scope.by_field.get(field.name())) {
                    self.messages(scope, index);
                }
                self.field(field, scope, false);
                continue;
            };
            let Some(members) = members.remove(&oneof_of(field)) else { continue };
            let group = members.iter().find_map(|field| scope.by_field.get(field.name()));
            if let (None, Some(&index)) = (self.pool, group) {
                self.messages(scope, index);
            }
            self.has_gap = true;
            self.block(&format!("oneof {}", oneof.name()), |this| {
                this.options(of!(oneof));
                members.iter().for_each(|field| this.field(field, scope, true));
            });
        }
        self.has_gap = true;
        self.messages(scope, message.nested_type.len());
        message.enum_type.iter().for_each(|e| self.enumeration(e));
        self.extensions(&message.extension, scope);
    }

    /// The qualified form of a `name` that is written in `scope`, if the text is normalized.
    fn resolve(&self, name: &str, scope: &str) -> String {
        let Some(pool) = self.pool.filter(|_| !name.starts_with('.')) else { return name.into() };
        let scope = format!(".{scope}.").replace("..", ".");
        let mut candidates =
            scope.rmatch_indices('.').map(|(at, _)| [&scope[..=at], name].concat());
        let exists = |full: &String| {
            pool.get_message_by_name(full).is_some() || pool.get_enum_by_name(full).is_some()
        };
        candidates.find(exists).unwrap_or_else(|| name.to_owned())
    }

    fn type_of(&self, field: &FieldDescriptorProto, scope: &str) -> String {
        match field.type_name() {
            "" => field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase(),
            name => self.resolve(name, scope),
        }
    }

    fn field(&mut self, field: &FieldDescriptorProto, scope: &mut Scope<'_>, is_in_oneof: bool) {
        let default = field.default_value.as_ref().map(|value| match field.r#type() {
            Type::String => format!("default = {}", quote(value.as_bytes())),
            // A descriptor has these escaped already.
            Type::Bytes => format!("default = \"{value}\""),
            _ => format!("default = {value}"),
        });
        // Some clients spell out the default name, and some leave it empty.
        let json_name = (!["", &camel_case(field.name())].contains(&field.json_name()))
            .then(|| format!("json_name = {}", quote(field.json_name().as_bytes())));
        let all = default.into_iter().chain(json_name).chain(of!(field).iter().map(options::text));
        let tail = format!("= {}{}", field.number(), self.brackets(all.collect()));
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.edition.is_some() => "",
            Label::Optional if is_in_oneof || (self.is_proto3 && !field.proto3_optional()) => "",
            Label::Optional => "optional ",
        };
        let of = match scope.by_field.remove(field.name()).map(|index| &scope.messages[index]) {
            Some(group) if field.r#type() == Type::Group => {
                let head = format!("{label}group {} {tail}", group.name());
                return self.block(&head, |this| this.body(group, scope.child(group)));
            }
            Some(entry) => {
                let types = entry.field.iter().map(|field| self.type_of(field, &scope.name));
                format!("map<{}>", types.collect::<Vec<_>>().join(", "))
            }
            None => format!("{label}{}", self.type_of(field, &scope.name)),
        };
        self.line(&format!("{of} {} {tail};", field.name()));
    }

    fn enumeration(&mut self, of: &EnumDescriptorProto) {
        self.block(&self.head("enum", of.name(), of!(of)), |this| {
            let ranges = of.reserved_range.iter();
            let ranges = ranges.map(|r| range("reserved", r.start(), r.end(), i32::MAX));
            this.paragraph(ranges.chain(this.reserved_names(&of.reserved_name)).collect());
            this.options(of!(of));
            for value in &of.value {
                let options = this.brackets(of!(value).iter().map(options::text).collect());
                this.line(&format!("{} = {}{options};", value.name(), value.number()));
            }
        });
    }

    fn extensions(&mut self, all: &[FieldDescriptorProto], scope: &mut Scope<'_>) {
        for fields in all.chunk_by(|a, b| a.extendee == b.extendee) {
            self.has_gap = true;
            let head = format!("extend {}", self.resolve(fields[0].extendee(), &scope.name));
            self.block(&head, |this| fields.iter().for_each(|f| this.field(f, scope, false)));
        }
    }

    fn service(&mut self, service: &ServiceDescriptorProto, package: &str) {
        self.has_gap = true;
        self.block(&format!("service {}", service.name()), |this| {
            this.options(of!(service));
            for method in &service.method {
                let side = |is_stream: bool, name: &str| {
                    [if is_stream { "stream " } else { "" }, &this.resolve(name, package)].concat()
                };
                let input = side(method.client_streaming(), method.input_type());
                let output = side(method.server_streaming(), method.output_type());
                let head = format!("rpc {} ({input}) returns ({output})", method.name());
                match of!(method) {
                    [] => this.line(&format!("{head};")),
                    options => this.block(&head, |this| this.options(options)),
                }
            }
        });
    }
}
