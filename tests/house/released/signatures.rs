//! Describes what the exported paths offer: signatures, fields, variants, constants and traits.
//!
//! Argument names, lifetimes, bounds and the modules in a type's path are left out: callers do not
//! depend on their spelling.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::LazyLock,
};

use quote::ToTokens;
use regex::Regex;
use syn::{
    Attribute, Field, Fields, FnArg, ImplItem, Item, ItemImpl, ItemStruct, Signature, TraitItem,
    Type, Variant, Visibility,
};

use super::names::{Names, is_for_tests, name_of};

static NOISE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\b[a-z_]+ :: |\+ use < [^>]*>|< '\w+ >|\+ '\w+|'\w+( ,)?").unwrap()
});

pub(super) fn text(tokens: impl ToTokens) -> String {
    let text = tokens.to_token_stream().to_string();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';

    let mut compact = String::new();
    for token in NOISE.replace_all(&text, "").split_whitespace() {
        if compact.ends_with(is_word) && token.starts_with(is_word) {
            compact.push(' ');
        }
        compact.push_str(token);
    }
    compact
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn describe_receiver(receiver: &syn::Receiver) -> String {
    match &receiver.kind {
        syn::ReceiverKind::Reference(and, lifetime, mutability) => {
            text(&quote::quote!(#and #lifetime #mutability Self))
        }
        syn::ReceiverKind::Typed(_, typed) => text(typed),
        _ => "Self".to_owned(),
    }
}

fn describe_call(signature: &Signature) -> String {
    let arguments = signature.inputs.iter().map(|argument| match argument {
        FnArg::Receiver(receiver) => describe_receiver(receiver),
        FnArg::Typed(typed) => text(&typed.ty),
    });
    let arguments = arguments.collect::<Vec<_>>().join(", ");
    let kind = if signature.asyncness.is_some() { " async" } else { "" };
    format!("({arguments}){}{kind}", text(&signature.output))
}

fn describe_field((index, field): (usize, &Field)) -> String {
    let name = field.ident.as_ref().map_or_else(|| index.to_string(), ToString::to_string);
    format!("{name}: {}", text(&field.ty))
}

fn describe_variant(variant: &Variant) -> String {
    let fields: Vec<_> = variant.fields.iter().enumerate().map(describe_field).collect();
    match variant.fields {
        Fields::Unit => format!("variant {}", variant.ident),
        _ => format!("variant {} {{{}}}", variant.ident, fields.join(", ")),
    }
}

fn describe_derives(attributes: &[Attribute]) -> Vec<String> {
    let mut traits = Vec::new();
    for derive in attributes.iter().filter(|attribute| attribute.path().is_ident("derive")) {
        let names = text(&derive.meta.require_list().unwrap().tokens);
        traits.extend(names.split_terminator(',').map(|name| format!("impl {name}")));
    }
    traits
}

fn describe_struct(item: &ItemStruct) -> Vec<String> {
    let public = item.fields.iter().enumerate().filter(|(_, field)| is_public(&field.vis));
    let mut members: Vec<_> = public.map(|f| format!("field {}", describe_field(f))).collect();

    let is_sealed = item.attrs.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"));
    if members.len() == item.fields.len() && !is_sealed {
        members.push("constructible".to_owned());
    }

    members.extend(describe_derives(&item.attrs));
    members
}

fn describe_trait_item(item: &TraitItem) -> Vec<String> {
    match item {
        TraitItem::Fn(method) => {
            let name = &method.sig.ident;
            let mut members = vec![format!("fn {name}{}", describe_call(&method.sig))];
            members.extend(method.default.as_ref().map(|_| format!("provides {name}")));
            members
        }
        TraitItem::Const(item) => vec![format!("const {}: {}", item.ident, text(&item.ty))],
        TraitItem::Type(item) => vec![format!("type {}", item.ident)],
        _ => Vec::new(),
    }
}

fn describe_impl(block: &ItemImpl) -> Vec<String> {
    if let Some((name, _)) = &block.trait_ {
        return vec![format!("impl {}", text(name))];
    }

    let members = block.items.iter().filter_map(|item| match item {
        ImplItem::Fn(method) if is_public(&method.vis) && !is_for_tests(&method.attrs) => {
            Some(format!("fn {}{}", method.sig.ident, describe_call(&method.sig)))
        }
        ImplItem::Const(item) if is_public(&item.vis) => {
            Some(format!("const {}: {}", item.ident, text(&item.ty)))
        }
        _ => None,
    });
    members.collect()
}

fn describe_item(item: &Item) -> Vec<String> {
    match item {
        Item::Const(item) => vec![format!("const: {}", text(&item.ty))],
        Item::Enum(item) => {
            let variants = item.variants.iter().map(describe_variant);
            variants.chain(describe_derives(&item.attrs)).collect()
        }
        Item::Fn(item) => vec![format!("fn{}", describe_call(&item.sig))],
        Item::Impl(block) if !is_for_tests(&block.attrs) => describe_impl(block),
        Item::Static(item) => vec![format!("static: {}", text(&item.ty))],
        Item::Struct(item) => describe_struct(item),
        Item::Trait(item) => item.items.iter().flat_map(describe_trait_item).collect(),
        Item::Type(item) => vec![format!("type = {}", text(&item.ty))],
        _ => Vec::new(),
    }
}

/// The definitions that an item adds members to.
fn find_owners(names: &Names, module: &str, item: &Item) -> Vec<String> {
    let Item::Impl(block) = item else {
        return Vec::from_iter(name_of(item).map(|name| format!("{module}::{name}")));
    };
    let Type::Path(owner) = &*block.self_ty else { return Vec::new() };

    let segments: Vec<_> = owner.path.segments.iter().map(|s| s.ident.to_string()).collect();
    names.resolve(module, &segments.join("::"))
}

/// `PATH MEMBER` for each member of the items that `paths` name in the sources under `src`.
///
/// An item with several paths is listed under the first. If one of the others comes to name another
/// item, the members of that one appear as new.
pub(super) fn describe(src: &Path, paths: &str) -> BTreeSet<String> {
    let names = Names::read(src);

    let mut exported = BTreeMap::new();
    for path in paths.lines() {
        for definition in names.resolve("vltava_app", path) {
            exported.entry(definition).or_insert(path);
        }
    }

    let mut members = BTreeSet::new();
    for (module, item) in &names.items {
        let owners = find_owners(&names, module, item);
        if let Some(path) = owners.iter().find_map(|owner| exported.get(owner)) {
            members.extend(describe_item(item).iter().map(|member| format!("{path} {member}")));
        }
    }
    for (definition, path) in exported {
        let generated = names.generated.get(&definition).into_iter().flatten();
        members.extend(generated.map(|member| format!("{path} {member}")));
    }
    members
}
