//! Resolves Rust paths in the workspace by syntax: through modules, `use` items and globs.
//!
//! rustdoc's JSON would be exact, but it needs a nightly toolchain and another build of every crate.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use quote::ToTokens;
use syn::{Attribute, Item, ItemMod, UseTree};

use super::generated::expand;

/// Every key is an absolute path, such as `vltava_core::base::ids::Offset`.
#[derive(Default)]
pub(super) struct Names {
    /// Every item but modules and imports, with its module.
    pub(super) items: Vec<(String, Item)>,
    /// The members of the types that macros define.
    pub(super) generated: BTreeMap<String, Vec<String>>,
    defined: BTreeSet<String>,
    /// The imported paths, as written. A function and a module can share a name.
    imports: BTreeMap<String, Vec<String>>,
    globs: BTreeMap<String, Vec<String>>,
}

pub(super) fn name_of(item: &Item) -> Option<&syn::Ident> {
    match item {
        Item::Const(item) => Some(&item.ident),
        Item::Enum(item) => Some(&item.ident),
        Item::Fn(item) => Some(&item.sig.ident),
        Item::Static(item) => Some(&item.ident),
        Item::Struct(item) => Some(&item.ident),
        Item::Trait(item) => Some(&item.ident),
        Item::Type(item) => Some(&item.ident),
        _ => None,
    }
}

pub(super) fn is_for_tests(attributes: &[Attribute]) -> bool {
    let mut conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    conditions.any(|condition| condition.meta.to_token_stream().to_string() == "cfg (test)")
}

/// `source` without comments and the bodies of functions, which it finds by rustfmt's indentation.
/// Parsing them would take most of the test's time.
fn outline(source: &str) -> String {
    let mut kept = String::new();
    let mut function_end = None;
    let mut lines = source.lines();

    while let Some(line) = lines.next() {
        let code = line.trim_ascii_start();
        if code.starts_with("//") {
            continue;
        }
        kept.extend([code, "\n"]);

        if code.starts_with("fn ") || code.contains(" fn ") {
            function_end = Some(format!("{}}}", &line[..line.len() - code.len()]));
        }
        if code.ends_with(['{', '}', ';'])
            && let Some(end) = function_end.take()
            && code.ends_with('{')
        {
            kept.extend(lines.find(|line| *line == end));
        }
    }
    kept
}

fn parse(file: &Path) -> Vec<Item> {
    let source = fs::read_to_string(file).unwrap();
    // A string with code in it can mislead the outline.
    syn::parse_file(&outline(&source)).or_else(|_| syn::parse_file(&source)).unwrap().items
}

impl Names {
    /// Reads each crate in `src`.
    pub(super) fn read(src: &Path) -> Self {
        let mut names = Self::default();
        for entry in fs::read_dir(src).unwrap().map(Result::unwrap) {
            let root = entry.path().join("lib.rs");
            if root.exists() {
                let name = format!("vltava_{}", entry.file_name().display());
                names.add_items(&name, &entry.path(), parse(&root));
            }
        }
        names
    }

    fn add_items(&mut self, module: &str, directory: &Path, items: Vec<Item>) {
        self.defined.insert(module.to_owned());

        for item in items {
            self.defined.extend(name_of(&item).map(|name| format!("{module}::{name}")));

            match item {
                Item::Mod(inner) => self.add_module(module, directory, inner),
                Item::Use(import) => self.add_import(module, "", &import.tree),
                Item::Macro(call) => {
                    for (name, members) in expand(&call.mac) {
                        self.defined.insert(format!("{module}::{name}"));
                        self.generated.insert(format!("{module}::{name}"), members);
                    }
                }
                item => self.items.push((module.to_owned(), item)),
            }
        }
    }

    fn add_module(&mut self, parent: &str, directory: &Path, module: ItemMod) {
        if is_for_tests(&module.attrs) {
            return;
        }

        let directory = directory.join(module.ident.to_string());
        let file = directory.with_extension("rs");
        let items = match module.content {
            Some((_, items)) => items,
            None if file.exists() => parse(&file),
            None => parse(&directory.join("mod.rs")),
        };
        self.add_items(&format!("{parent}::{}", module.ident), &directory, items);
    }

    fn add_import(&mut self, module: &str, prefix: &str, tree: &UseTree) {
        let mut bind = |name: String, target: &syn::Ident| {
            let targets = self.imports.entry(format!("{module}::{name}")).or_default();
            targets.push(format!("{prefix}{target}"));
        };

        match tree {
            UseTree::Name(last) if last.ident == "self" => {
                bind(prefix.rsplit("::").nth(1).unwrap().to_owned(), &last.ident);
            }
            UseTree::Name(last) => bind(last.ident.to_string(), &last.ident),
            UseTree::Rename(last) => bind(last.rename.to_string(), &last.ident),
            UseTree::Glob(_) => {
                self.globs.entry(module.to_owned()).or_default().push(format!("{prefix}self"));
            }
            UseTree::Path(path) => {
                self.add_import(module, &format!("{prefix}{}::", path.ident), &path.tree);
            }
            UseTree::Group(group) => {
                group.items.iter().for_each(|tree| self.add_import(module, prefix, tree));
            }
        }
    }

    /// The definitions that `path` names inside `module`. None if it leads out of the workspace.
    pub(super) fn resolve(&self, module: &str, path: &str) -> Vec<String> {
        self.follow(module, path, &mut Vec::new())
    }

    /// `open` holds the lookups in progress, because imports can be circular.
    fn follow(&self, module: &str, path: &str, open: &mut Vec<String>) -> Vec<String> {
        path.split("::").fold(vec![module.to_owned()], |modules, name| {
            modules.iter().flat_map(|module| self.look_up(module, name, open)).collect()
        })
    }

    fn look_up(&self, module: &str, name: &str, open: &mut Vec<String>) -> Vec<String> {
        let path = format!("{module}::{name}");
        match name {
            "self" => return vec![module.to_owned()],
            "super" => return vec![module.rsplit_once("::").unwrap().0.to_owned()],
            "crate" => return vec![module.split("::").next().unwrap().to_owned()],
            _ if self.defined.contains(name) => return vec![name.to_owned()],
            // These modules have no source.
            _ if module.starts_with("vltava_core::pb::") => return vec![path],
            _ => {}
        }

        let mut found = Vec::from_iter(self.defined.get(&path).cloned());
        if open.contains(&path) {
            return found;
        }

        open.push(path.clone());
        for import in self.imports.get(&path).into_iter().flatten() {
            found.extend(self.follow(module, import, open));
        }
        for glob in self.globs.get(module).into_iter().flatten() {
            if found.is_empty() {
                found = self.follow(module, &format!("{glob}::{name}"), open);
            }
        }
        open.pop();
        found
    }
}
