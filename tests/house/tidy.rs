//! Architecture checks, run on every `cargo test`: the module table of `ARCHITECTURE.md`,
//! dependency owners, drivers, module docs, bans; and `tests/README.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

struct Module {
    uses: BTreeSet<String>,
    waits: String,
}

/// The rows of the table under "## Modules": module | owns | may use | may wait.
fn modules() -> BTreeMap<String, Module> {
    let doc = fs::read_to_string("ARCHITECTURE.md").unwrap();
    let table = doc.split("## Modules").nth(1).expect("ARCHITECTURE.md has a part \"## Modules\"");
    let mut out: BTreeMap<String, Module> = BTreeMap::new();
    for line in table.lines().filter(|l| l.starts_with("| ")) {
        let cells: Vec<_> = line.trim_matches('|').split('|').map(str::trim).collect();
        let [name, _, uses, waits] = cells[..] else { continue };
        if name == "module" || name.starts_with('-') {
            continue;
        }
        let uses = match uses {
            "—" => BTreeSet::new(),
            "all above" => out.keys().cloned().collect(),
            list => list.split(',').map(|s| s.trim().to_owned()).collect(),
        };
        for used in &uses {
            assert!(out.contains_key(used), "{name} may use {used}, which stands below it");
        }
        out.insert(name.to_owned(), Module { uses, waits: waits.to_owned() });
    }
    assert!(out.len() >= 16, "the module table was read: {:?}", out.keys());
    out
}

/// Crates that only the named places may use: "Dependency owners" of `ARCHITECTURE.md`.
fn owners() -> BTreeMap<String, Vec<String>> {
    let doc = fs::read_to_string("ARCHITECTURE.md").unwrap();
    let table = doc.split("## Dependency owners").nth(1).expect("a part \"## Dependency owners\"");
    let table = table.split("\n## ").next().unwrap();
    let rows = table.lines().filter(|l| l.starts_with("| ") && !l.starts_with("| crate"));
    rows.map(|l| {
        let cells: Vec<_> = l.trim_matches('|').split('|').map(str::trim).collect();
        let places = cells[1].split(',').map(|s| s.trim().to_owned()).collect();
        (cells[0].replace('-', "_"), places)
    })
    .collect()
}

pub(super) fn files(dir: &Path, out: &mut Vec<(String, String)>) {
    let mut entries: Vec<_> = fs::read_dir(dir).unwrap().map(|e| e.unwrap().path()).collect();
    entries.sort();
    for p in entries {
        if p.is_dir() {
            files(&p, out);
        } else if p.extension().is_some_and(|e| e == "rs") {
            out.push((p.display().to_string(), fs::read_to_string(&p).unwrap()));
        }
    }
}

/// Where a path in the code begins: with a module of this crate or the name of another crate.
#[derive(Debug, PartialEq, Eq)]
enum Start {
    Module(String),
    Crate(String),
}

/// How the paths in `code` begin, each with its line. Whole items are read, over several lines and in
/// macros too; what stands under `#[cfg(test)]` may look anywhere and is left out. `depth`: how many
/// modules stand between the root and this file's content, so that `super::super::…` is understood.
fn starts(code: TokenStream, depth: usize, out: &mut Vec<(usize, Start)>) {
    let tokens: Vec<_> = code.into_iter().collect();
    let mut i = 0;
    while i < tokens.len() {
        if is_test_attribute(&tokens[i..]) {
            let ends = |t: &TokenTree| match t {
                TokenTree::Group(g) => g.delimiter() == Delimiter::Brace,
                TokenTree::Punct(p) => p.as_char() == ';',
                _ => false,
            };
            i += tokens[i..].iter().position(ends).map_or(tokens.len(), |n| n + 1);
            continue;
        }
        match &tokens[i] {
            TokenTree::Group(group) => starts(group.stream(), depth, out),
            TokenTree::Ident(word) if !goes_on(&tokens[..i]) && colons(&tokens[i + 1..]) => {
                let line = word.span().start().line;
                let supers = tokens[i..].chunks(3).take_while(|c| is_word(&c[0], "super")).count();
                if word == "crate" || (supers > 0 && supers >= depth) {
                    let after = if word == "crate" { i + 3 } else { i + supers * 3 };
                    let modules = tokens.get(after).map(first_words).unwrap_or_default();
                    out.extend(modules.into_iter().map(|module| (line, Start::Module(module))));
                } else if supers == 0 {
                    out.push((line, Start::Crate(word.to_string())));
                }
            }
            _ => {}
        }
        i += 1;
    }
}

/// Whether `#[cfg(test)]` stands here.
pub(super) fn is_test_attribute(tokens: &[TokenTree]) -> bool {
    let [TokenTree::Punct(sign), TokenTree::Group(attribute), ..] = tokens else { return false };
    sign.as_char() == '#' && attribute.stream().to_string().replace(' ', "") == "cfg(test)"
}

fn is_word(token: &TokenTree, word: &str) -> bool {
    matches!(token, TokenTree::Ident(ident) if ident == word)
}

fn colons(tokens: &[TokenTree]) -> bool {
    let colon = |t: &TokenTree| matches!(t, TokenTree::Punct(p) if p.as_char() == ':');
    tokens.len() > 1 && tokens[..2].iter().all(colon)
}

/// Whether a path that began before ends with `before`, so that the next word is no beginning.
fn goes_on(before: &[TokenTree]) -> bool {
    before.len() > 2
        && colons(&before[before.len() - 2..])
        && matches!(&before[before.len() - 3], TokenTree::Ident(_))
}

/// The word that `token` is, or the first word of each part of a group in braces.
fn first_words(token: &TokenTree) -> Vec<String> {
    match token {
        TokenTree::Ident(word) => vec![word.to_string()],
        TokenTree::Group(group) => {
            let tokens: Vec<_> = group.stream().into_iter().collect();
            let comma = |t: &TokenTree| matches!(t, TokenTree::Punct(p) if p.as_char() == ',');
            tokens.split(comma).filter_map(|part| part.first()).flat_map(first_words).collect()
        }
        _ => Vec::new(),
    }
}

/// `path` without the crate's directory, where the crate holds several modules of the table.
fn module_path(path: &str) -> String {
    let mut crates = ["core", "transport", "cluster", "broker", "app"].into_iter();
    let inside = crates.find_map(|name| path.strip_prefix(&format!("src/{name}/")));
    inside.map_or_else(|| path.to_owned(), |rest| format!("src/{rest}"))
}

#[test]
fn a_crate_has_its_source_and_the_tools_do_not_depend_on_the_server() {
    let manifest = |name: &str| fs::read_to_string(format!("src/{name}/Cargo.toml")).unwrap();
    for name in ["core", "sched", "transport", "client", "console", "mirror", "tools", "histcheck"]
    {
        let manifest = manifest(name);
        assert!(manifest.contains("path = \"lib.rs\""), "{name}");
        assert!(!manifest.contains("../cluster") && !manifest.contains("../broker"), "{name}");
    }
    for name in ["client", "console", "mirror"] {
        assert!(!manifest(name).contains("../tools") && !manifest(name).contains("clap"), "{name}");
    }
}

#[test]
fn house_rules() {
    let (modules, owners) = (modules(), owners());
    let (mut src, mut bad) = (Vec::new(), Vec::new());
    files(Path::new("src"), &mut src);
    for (path, text) in &src {
        if !text.starts_with("//!") {
            bad.push(format!("{path}: does not open with what it owns (//!)"));
        }
        let stem = path.rsplit('/').next().unwrap_or_default();
        for word in ["impls", "helpers", "utils", "common", "manager"] {
            if stem.trim_end_matches(".rs") == word {
                bad.push(format!("{path}: a file is not named {word}"));
            }
        }
        if stem == "build.rs" {
            continue;
        }
        let path = &module_path(path);
        let module_name = path.split('/').nth(1).unwrap_or_default();
        // `src/log/mod.rs` is the module `log`, `src/log/names.rs` one below it.
        let depth = path.split('/').count() - 1 - usize::from(stem == "mod.rs");
        let mut found = Vec::new();
        starts(text.parse().unwrap(), depth, &mut found);
        check_owners(path, &found, &owners, &mut bad);
        if module_name == "testing" || module_name.ends_with(".rs") {
            continue;
        }
        let Some(module) = modules.get(module_name) else {
            bad.push(format!("{path}: no module of that name in ARCHITECTURE.md"));
            continue;
        };
        check_module(path, &found, module_name, module, &modules, &mut bad);
        // Code under `#[cfg(test)]` may do anything.
        let code = text.split("#[cfg(test)]\nmod ").next().unwrap_or(text);
        check_lines(path, code, module_name, module, &mut bad);
    }
    bad.sort();
    assert!(bad.is_empty(), "\n{}", bad.join("\n"));
}

/// An ignored test is in no JUnit report, so nothing would list it as skipped.
#[test]
fn only_the_writer_of_format_samples_is_ignored() {
    let mut sources = Vec::new();
    files(Path::new("src"), &mut sources);
    files(Path::new("tests"), &mut sources);

    let ignored = sources.iter().flat_map(|(path, text)| {
        text.lines().filter(|line| line.trim().starts_with("#[ignore")).map(move |_| path)
    });
    assert_eq!(Vec::from_iter(ignored), ["tests/nodes/formats.rs"]);
}

#[test]
fn the_map_of_the_tests_is_whole() {
    let map = fs::read_to_string("tests/README.md").unwrap();
    let (mut tests, mut bad) = (Vec::new(), Vec::new());
    files(Path::new("tests"), &mut tests);
    for (path, text) in &tests {
        let row = format!("| `{}` |", path.trim_start_matches("tests/"));
        if text.contains("test]\n") && !map.contains(&row) {
            bad.push(format!("{path}: tests/README.md has no row for it"));
        }
    }
    let rows = map.split("| `").filter_map(|rest| rest.split_once(".rs`"));
    let gone = rows.map(|(file, _)| format!("tests/{file}.rs")).filter(|f| !Path::new(f).exists());
    bad.extend(gone.map(|file| format!("tests/README.md: {file} is gone")));
    assert!(bad.is_empty(), "\n{}", bad.join("\n"));
}

fn check_owners(
    path: &str,
    found: &[(usize, Start)],
    owners: &BTreeMap<String, Vec<String>>,
    bad: &mut Vec<String>,
) {
    for (line, start) in found {
        let Start::Crate(name) = start else { continue };
        let Some(places) = owners.get(name) else { continue };
        let here =
            |p: &String| path.starts_with(&format!("src/{p}/")) || path == format!("src/{p}.rs");
        if !places.iter().any(here) {
            bad.push(format!("{path}:{line}: {name} is owned by {}", places.join(", ")));
        }
    }
}

fn may_wait(path: &str, module: &Module) -> bool {
    match module.waits.as_str() {
        "yes" => true,
        "drivers" => path.ends_with("driver.rs"),
        _ => false,
    }
}

fn check_module(
    path: &str,
    found: &[(usize, Start)],
    name: &str,
    module: &Module,
    modules: &BTreeMap<String, Module>,
    bad: &mut Vec<String>,
) {
    for (line, start) in found {
        let to = match start {
            Start::Module(to) => to.as_str(),
            Start::Crate(name) => name.strip_prefix("vltava_").unwrap_or_default(),
        };
        // In a crate that is one module, `crate::quorum` may be a part of that crate.
        let root = Path::new("src").join(name);
        let is_part = root.join(to).is_dir() || root.join(to).with_extension("rs").exists();
        if root.join("lib.rs").exists() && is_part {
            continue;
        }
        if modules.contains_key(to) && to != name && !module.uses.contains(to) {
            bad.push(format!("{path}:{line}: {name} may not use {to}"));
        }
        if to == "telemetry" && !may_wait(path, module) {
            bad.push(format!("{path}:{line}: {to} is for drivers and modules that may wait"));
        }
    }
}

fn check_lines(path: &str, code: &str, name: &str, module: &Module, bad: &mut Vec<String>) {
    let may_wait = may_wait(path, module);
    let machine =
        ["log", "controller", "replica", "coordinator", "share", "metadata"].contains(&name);
    for (n, line) in code.lines().enumerate() {
        let at = format!("{path}:{}", n + 1);
        if line.trim_start().starts_with("//") {
            continue;
        }
        if !may_wait && (line.contains("async fn") || line.contains("tokio::")) {
            bad.push(format!("{at}: async in a synchronous file"));
        }
        if machine && !may_wait && (line.contains("HashMap") || line.contains("HashSet")) {
            bad.push(format!("{at}: a HashMap's order is entropy; use BTreeMap"));
        }
        if line.chars().count() > 100 && !line.contains("http") {
            bad.push(format!("{at}: over 100 columns"));
        }
    }
}

/// The rules that `source`, as the file `path`, breaks.
fn faults(path: &str, source: &str) -> Vec<String> {
    let (modules, mut found, mut bad) = (modules(), Vec::new(), Vec::new());
    starts(source.parse().unwrap(), path.split('/').count() - 1, &mut found);
    check_owners(path, &found, &owners(), &mut bad);
    let name = path.split('/').nth(1).unwrap();
    check_module(path, &found, name, &modules[name], &modules, &mut bad);
    bad
}

#[test]
fn a_forbidden_import_is_found_wherever_it_stands() {
    let bad = "src/log/x.rs:2: log may not use server";
    for source in [
        "\nuse crate::server::Context;",
        "\nuse crate::{\n    base::NodeId,\n    server::{Context, Role},\n};",
        "\nfn f(c: &crate::server::Context) {}",
        "\nuse super::super::server::Context;",
        "\nmacro_rules! m { () => { $crate::server::go() } }",
    ] {
        assert_eq!(faults("src/log/x.rs", source), [bad], "{source}");
    }
    let by_crate = faults("src/metrics/x.rs", "use vltava_tools::args;");
    assert_eq!(by_crate, ["src/metrics/x.rs:1: metrics may not use tools"]);
    let elsewhere = faults("src/log/x.rs", "use std::fmt;\nuse {\n    openraft::Raft,\n};");
    assert_eq!(elsewhere, ["src/log/x.rs:3: openraft is owned by quorum"]);
    for fine in [
        "use crate::{base::server, config};",
        "use super::server;",
        "fn f() { base::crate_server::x(); }",
        "#[cfg(test)]\nmod tests { use crate::server::Context; }",
    ] {
        assert_eq!(faults("src/log/x.rs", fine), Vec::<String>::new(), "{fine}");
    }
}
