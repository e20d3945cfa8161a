//! The signatures of the public functions in a source file, by syntax. Argument names, lifetimes,
//! bounds and the modules in a type's path are left out: callers do not depend on their spelling.

use std::sync::LazyLock;

use quote::ToTokens;
use regex::Regex;
use syn::{FnArg, ImplItem, Item, Signature, TraitItem, Visibility};

static NOISE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\b[a-z_]+ :: |\+ use < [^>]*>|< '\w+ >|\+ '\w+|'\w+( ,)?").unwrap()
});
static SPACES: LazyLock<Regex> = LazyLock::new(|| Regex::new(r" *([^\w ]) *").unwrap());

fn text(tokens: impl ToTokens) -> String {
    let text = tokens.to_token_stream().to_string();
    SPACES.replace_all(&NOISE.replace_all(&text, ""), "$1").trim().to_owned()
}

fn describe(owner: &str, signature: &Signature) -> String {
    let arguments = signature.inputs.iter().map(|argument| match argument {
        FnArg::Receiver(receiver) => text(&receiver.ty),
        FnArg::Typed(typed) => text(&typed.ty),
    });
    let arguments = arguments.collect::<Vec<_>>().join(", ");
    let kind = if signature.asyncness.is_some() { " async" } else { "" };
    format!("{owner}{}({arguments}){}{kind}", signature.ident, text(&signature.output))
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn of_item(item: &Item) -> Vec<String> {
    match item {
        Item::Fn(function) if is_public(&function.vis) => vec![describe("", &function.sig)],
        Item::Mod(module) if module.ident != "tests" => {
            module.content.iter().flat_map(|(_, items)| items).flat_map(of_item).collect()
        }
        Item::Impl(block) => {
            let owner = format!("{}::", text(&block.self_ty).split('<').next().unwrap());
            let methods = block.items.iter().filter_map(|item| match item {
                ImplItem::Fn(method) if is_public(&method.vis) => Some(&method.sig),
                _ => None,
            });
            methods.map(|signature| describe(&owner, signature)).collect()
        }
        Item::Trait(block) if is_public(&block.vis) => {
            let methods = block.items.iter().filter_map(|item| match item {
                TraitItem::Fn(method) => Some(&method.sig),
                _ => None,
            });
            methods.map(|signature| describe(&format!("{}::", block.ident), signature)).collect()
        }
        _ => Vec::new(),
    }
}

pub(super) fn of_source(source: &str) -> Vec<String> {
    syn::parse_file(source).unwrap().items.iter().flat_map(of_item).collect()
}
