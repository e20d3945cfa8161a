//! Protobuf schemas, by `protox` (parser) and `prost-reflect` (resolution, options and decoder).
//!
//! A descriptor from a client is printed and parsed again, so that the libraries only ever see what
//! the parser can produce.

mod built_in;
mod check;
mod compare;
mod data;
mod descriptor;
mod editions;
mod grammar;
mod language;
mod options;
mod print;
mod shown;
mod symbols;
mod text;
mod well_known;

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};
pub(crate) use compare::compare;
use prost_reflect::{
    DescriptorPool, FileDescriptor,
    prost_types::{
        DescriptorProto, EnumDescriptorProto, EnumOptions, FileDescriptorProto, MessageOptions,
        field_descriptor_proto::{Label, Type},
    },
};

use crate::{
    Form, Source,
    limits::{Weight, check_name},
    output::Written,
};

/// Ways to reach a file by `import public`, each of which the library follows.
const PUBLIC_PATHS_MAX: usize = 1_000;

#[derive(Debug)]
pub(crate) struct Schema {
    /// As they were parsed, each after its imports.
    imports: Vec<FileDescriptorProto>,
    root: Box<FileDescriptorProto>,
    /// The root with only what records need, and its names resolved.
    file: FileDescriptor,
}

impl Schema {
    pub(crate) fn parse(sources: &[Source], weight: &mut Weight) -> Result<Self, String> {
        let mut files = Files { parsed: Vec::new(), pool: DescriptorPool::new(), weight };
        for Source { name, text } in sources {
            check_name(name)?;
            let fixed = built_in::is_fixed(name).then(|| built_in::open(name));
            let file = match (fixed.flatten(), STANDARD.decode(text.trim())) {
                (Some(file), _) => file,
                (None, Ok(bytes)) if !bytes.is_empty() => descriptor::parse(name, &bytes, &files)?,
                (None, _) => text::parse(name, text)?,
            };
            files.add(file)?;
        }
        let root = Box::new(files.parsed.pop().ok_or("the schema is empty")?);
        let file = sources.last().filter(|source| source.name == root.name());
        let file = file.and_then(|_| files.pool.get_file_by_name(root.name()));
        Ok(Self { file: file.ok_or("it imports itself")?, imports: files.parsed, root })
    }

    /// As in Confluent's registry, a custom option need not be defined.
    pub(crate) fn check_strictly(&self) -> Written {
        let is_missing = |name: &&String| self.file.parent_pool().get_file_by_name(name).is_none();
        // Serializers do not register the files of `import option`.
        let imports = (0..).zip(&self.root.dependency);
        let mut needed = imports.filter(|(index, _)| !is_option_import(&self.root, *index));
        if let Some((_, name)) = needed.find(|(_, name)| is_missing(name)) {
            return Err(format!("the import {name} needs a reference with that name"));
        }
        if self.root.package() == "google.protobuf" { Ok(()) } else { self.link(false).map(drop) }
    }

    fn link(&self, has_custom_options: bool) -> Result<FileDescriptor, String> {
        link(self.imports.iter(), &self.root, has_custom_options)
    }

    pub(crate) fn print(&self, form: Form) -> String {
        if form != Form::Serialized {
            let pool = (form == Form::Normalized).then(|| self.file.parent_pool());
            return print::file(&self.root, pool);
        }
        let Ok(linked) = self.link(true).or_else(|_| self.link(false)) else {
            return STANDARD.encode(self.file.encode_to_vec());
        };
        STANDARD.encode(descriptor::serialize(&linked, &self.root))
    }

    /// The normalized text, with each option in the one spelling of its value. If an option is not
    /// defined, nobody knows what it means, and all stay as they are written.
    pub(crate) fn identity(&self) -> String {
        let linked = self.link(true);
        let spelled = linked.and_then(|linked| descriptor::respell(&linked, &self.root));
        print::file(spelled.as_ref().unwrap_or(&self.root), Some(self.file.parent_pool()))
    }

    pub(crate) fn defines_message(&self, full_name: &str) -> bool {
        let message = self.file.parent_pool().get_message_by_name(full_name);
        message
            .is_some_and(|found| found.full_name() == full_name && found.parent_file() == self.file)
    }
}

fn is_option_import(file: &FileDescriptorProto, index: i32) -> bool {
    editions::of_file(file).is_some_and(editions::has_visibility)
        && file.weak_dependency.contains(&index)
}

/// Removes the files of `import option` that `pool` lacks.
fn drop_missing_option_imports(file: &mut FileDescriptorProto, pool: &DescriptorPool) {
    for index in (0..file.dependency.len()).rev() {
        let number = i32::try_from(index).unwrap_or(i32::MAX);
        if !is_option_import(file, number)
            || pool.get_file_by_name(&file.dependency[index]).is_some()
        {
            continue;
        }

        file.dependency.remove(index);
        file.weak_dependency.retain(|other| *other != number);
        let others = file.weak_dependency.iter_mut().chain(&mut file.public_dependency);
        others.filter(|other| **other > number).for_each(|other| *other -= 1);
    }
}

/// Resolves all of `root`, and interprets its options.
fn link<'a>(
    imports: impl Iterator<Item = &'a FileDescriptorProto>,
    root: &'a FileDescriptorProto,
    has_custom_options: bool,
) -> Result<FileDescriptor, String> {
    let (mut pool, mut paths) = (language::pool(), std::collections::BTreeMap::new());
    for file in imports.chain([root]) {
        let public = file.public_dependency.iter().filter_map(|n| file.dependency.get(*n as usize));
        let count = 1 + public.filter_map(|name| paths.get(name.as_str())).sum::<usize>();
        if count > PUBLIC_PATHS_MAX {
            return Err(format!("it has more than {PUBLIC_PATHS_MAX} paths of public imports"));
        }
        paths.insert(file.name(), count);
        if pool.get_file_by_name(file.name()).is_none() {
            let mut copy = file.clone();
            let is_root = std::ptr::eq(file, root);
            drop_missing_option_imports(&mut copy, &pool);
            if !is_root {
                editions::lower(&mut copy);
            } else if editions::of_file(file).is_some() {
                // Its descriptor is served, and has the features in place of their effects.
                copy.syntax = None;
            }
            options::reduce(&mut copy, has_custom_options && is_root);
            pool.add_file_descriptor_proto(copy).map_err(|e| e.to_string())?;
        }
    }
    pool.get_file_by_name(root.name()).ok_or_else(|| format!("{} is missing", root.name()))
}

struct Files<'a> {
    parsed: Vec<FileDescriptorProto>,
    pool: DescriptorPool,
    weight: &'a mut Weight,
}

impl Files<'_> {
    /// The pool gets no options, defaults, extensions, ranges or services. An unknown import is then no
    /// error unless a field has its type.
    fn add(&mut self, mut parsed: FileDescriptorProto) -> Written {
        if self.pool.get_file_by_name(parsed.name()).is_some() {
            return Ok(());
        }
        for import in &parsed.dependency {
            if self.pool.get_file_by_name(import).is_none()
                && let Some(import) = built_in::open(import)
            {
                self.add(import)?;
            }
        }
        parsed.message_type.iter_mut().for_each(mark_map_entries);
        let mut file = parsed.clone();
        editions::lower(&mut file);
        // Every earlier file is visible, because the resolution of `import public` can be exponential.
        file.dependency = self.pool.files().map(|earlier| earlier.name().to_owned()).collect();
        (file.public_dependency, file.weak_dependency) = Default::default();
        (file.options, file.service, file.extension) = Default::default();
        let scope = check_name(file.package())?;
        let methods = parsed.service.iter().map(|service| service.method.len()).sum::<usize>();
        self.weight.add(2048 * (methods + parsed.extension.len()))?;
        file.enum_type.iter_mut().try_for_each(|e| reduce_enum(e, scope, self.weight))?;
        file.message_type.iter_mut().try_for_each(|m| reduce_message(m, scope, self.weight))?;
        self.parsed.push(parsed);
        self.pool.add_file_descriptor_proto(file).map_err(|e| e.to_string())
    }
}

/// Older Java clients spell a map as its entry type with `option map_entry = true`. The libraries
/// panic on an entry of another shape.
fn mark_map_entries(message: &mut DescriptorProto) {
    message.nested_type.iter_mut().for_each(mark_map_entries);
    let Some(all) = &mut message.options else { return };
    let given: Vec<_> =
        all.uninterpreted_option.extract_if(.., |o| options::name(o) == "map_entry").collect();
    if let [key, value] = &message.field[..]
        && given.iter().any(|option| option.identifier_value() == "true")
        && [(key.name(), key.number()), (value.name(), value.number())]
            == [("key", 1), ("value", 2)]
        && [key, value].iter().all(|f| f.label() == Label::Optional && f.oneof_index.is_none())
        && key.type_name.is_none()
        && ![Type::Double, Type::Float, Type::Bytes].contains(&key.r#type())
        && message.nested_type.is_empty()
        && message.enum_type.is_empty()
    {
        all.map_entry = Some(true);
    }
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(MessageOptions::map_entry)
}

/// The pool stores the qualified name of each definition several times.
fn weigh(name: &str, scope: usize, weight: &mut Weight) -> Result<usize, String> {
    let length = scope + 1 + check_name(name)?;
    weight.add(1024 + 3 * length).map(|()| length)
}

fn reduce_message(
    message: &mut DescriptorProto,
    scope: usize,
    weight: &mut Weight,
) -> Result<(), String> {
    let scope = weigh(message.name(), scope, weight)?;
    let map_entry = message.options.take().and_then(|options| options.map_entry);
    message.options = map_entry.map(|_| MessageOptions { map_entry, ..Default::default() });
    let ranges = message.reserved_range.len() + message.extension_range.len();
    weight.add(message.extension.len() * (1024 + 3 * scope) + ranges * 4096)?;
    (message.extension, message.extension_range) = Default::default();
    (message.reserved_name, message.reserved_range) = Default::default();
    for field in &mut message.field {
        weigh(field.name(), scope + check_name(field.type_name())?, weight)?;
        (field.options, field.default_value) = Default::default();
    }
    for oneof in &mut message.oneof_decl {
        weigh(oneof.name(), scope, weight)?;
        oneof.options = None;
    }
    message.enum_type.iter_mut().try_for_each(|e| reduce_enum(e, scope, weight))?;
    message.nested_type.iter_mut().try_for_each(|m| reduce_message(m, scope, weight))
}

fn reduce_enum(e: &mut EnumDescriptorProto, scope: usize, weight: &mut Weight) -> Written {
    let scope = weigh(e.name(), scope, weight)?;
    let numbers: BTreeSet<_> = e.value.iter().map(|value| value.number()).collect();
    let aliases = EnumOptions { allow_alias: Some(true), ..Default::default() };
    e.options = (numbers.len() < e.value.len()).then_some(aliases);
    (e.reserved_name, e.reserved_range) = Default::default();
    for value in &mut e.value {
        weigh(value.name(), scope, weight)?;
        value.options = None;
    }
    Ok(())
}
