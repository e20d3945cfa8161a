//! What the releases offered, in the `.txt` files here, is still offered.
//!
//! At a release, `RECORD=1 cargo test --test house released::` adds its items. Nothing is ever
//! removed from a list; a line that starts with `-` is a known break, under its reason.

use std::{collections::BTreeSet, env, fs, path::Path, process::Command};

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use regex::Regex;

use super::signatures;
use crate::tidy::files;

type Items = BTreeSet<String>;

fn read_list(name: &str) -> String {
    fs::read_to_string(format!("tests/house/released/{name}.txt")).unwrap()
}

fn assert_offered(name: &str, offered: &Items) {
    let list = read_list(name);
    let lines = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let wrong = lines.filter(|line| match line.strip_prefix("- ") {
        Some(broken) => offered.contains(broken),
        None => !offered.contains(*line),
    });
    let wrong: Vec<_> = wrong.collect();
    assert!(wrong.is_empty(), "{name}.txt: gone, or no longer broken:\n{}", wrong.join("\n"));
}

/// As [`assert_offered`], for a list that grows with each release.
fn check(name: &str, offered: Items) {
    if env::var_os("RECORD").is_some() {
        let list = read_list(name);
        let all: BTreeSet<_> = list.lines().chain(offered.iter().map(String::as_str)).collect();
        let text: String = all.into_iter().flat_map(|item| [item, "\n"]).collect();
        fs::write(format!("tests/house/released/{name}.txt"), text).unwrap();
    }
    assert_offered(name, &offered);
}

/// For each match of `pattern`, its groups joined by spaces.
fn matches(pattern: &str, text: &str) -> Items {
    let join = |groups: regex::Captures<'_>| {
        groups.iter().skip(1).flatten().map(|group| group.as_str()).collect::<Vec<_>>().join(" ")
    };
    Regex::new(pattern).unwrap().captures_iter(text).map(join).collect()
}

fn sources(directory: &str) -> Vec<(String, String)> {
    let mut all = Vec::new();
    files(Path::new(directory), &mut all);
    all
}

/// Other tests keep the two references equal to the tables in the source.
#[test]
fn config_keys_and_metrics() {
    let rows = |page| matches(r"(?m)^\| `([a-z][\w.]+)` \|", &fs::read_to_string(page).unwrap());
    check("metrics", rows("docs/metrics.md"));
    // The reference omits internal keys.
    let table = vltava_app::config::keys::server_keys().map(|key| key.name.to_owned());
    check("keys", table.chain(rows("docs/config.md")).collect());
}

#[test]
fn flags() {
    let mut binary = Command::new(env!("CARGO_BIN_EXE_vltava"));
    let completions =
        String::from_utf8(binary.args(["completions", "fish"]).output().unwrap().stdout);
    let pattern = concat!(
        r#"-c vltava -n "\w+_subcommand ([\w-]+)"#,
        r#"(?:; and __fish_seen_subcommand_from ([\w-]+))?[^"]*"(?: -s \w)* -l (\S+)"#
    );
    check("flags", matches(pattern, &completions.unwrap()));
}

#[test]
fn routes() {
    let routers = ["src/app/http/routes.rs", "src/app/http/page.rs", "src/console/lib.rs"];
    let source = routers.map(|path| fs::read_to_string(path).unwrap()).concat();
    check("routes", matches(r#""(/[\w.-]*)"(?:\)? =>|, get)"#, &source));
}

#[test]
fn function_signatures() {
    let offered = sources("src").into_iter().flat_map(|(_, text)| signatures::of_source(&text));
    let offered: Items = offered.collect();
    if env::var_os("RECORD").is_some() {
        record_methods(&offered);
    }
    assert_offered("functions", &offered);
}

/// The list of paths is frozen, but an exported type exports every method that it gains. Types are
/// known here only by name, so one that shares its name with an internal type is left out.
fn record_methods(offered: &Items) {
    let declaration = Regex::new(r"(?m)^pub (?:struct|enum|trait) (\w+)").unwrap();
    let source: String = sources("src").into_iter().map(|(_, text)| text).collect();
    let declared: Vec<_> = declaration.captures_iter(&source).map(|c| c[1].to_owned()).collect();
    let paths = read_list("paths");
    let is_exported = |owner: &str| {
        let exported = paths.lines().filter(|path| path.rsplit("::").next() == Some(owner));
        (1..=exported.count()).contains(&declared.iter().filter(|name| *name == owner).count())
    };

    let list = read_list("functions");
    let (kept, breaks) = list.split_once("\n\n").unwrap();
    let is_method = |item: &&String| item.split_once("::").is_some_and(|(t, _)| is_exported(t));
    let methods = offered.iter().filter(is_method).map(String::as_str);
    let all: BTreeSet<_> = kept.lines().chain(methods).collect();
    let text = format!("{}\n\n{breaks}", Vec::from_iter(all).join("\n"));
    fs::write("tests/house/released/functions.txt", text).unwrap();
}

/// Adds the paths in the arguments of `released!`.
fn collect_paths(tokens: TokenStream, parent: &str, out: &mut Items) {
    let (mut module, mut tokens) = (String::new(), tokens.into_iter());
    while let Some(token) = tokens.next() {
        match token {
            TokenTree::Punct(sign) if sign.as_char() == '#' => _ = tokens.next(),
            TokenTree::Ident(name) => module = format!("{parent}{name}::"),
            TokenTree::Group(items) if items.delimiter() == Delimiter::Bracket => {
                let names = items.stream().into_iter().filter(|t| matches!(t, TokenTree::Ident(_)));
                out.extend(names.map(|name| format!("{module}{name}")));
            }
            TokenTree::Group(modules) => collect_paths(modules.stream(), &module, out),
            _ => {}
        }
    }
}

#[test]
fn the_library_exports_the_released_paths_and_no_others() {
    let mut exported = Items::new();
    for (_, source) in sources("src/released") {
        let last = source.parse::<TokenStream>().unwrap().into_iter().last();
        let Some(TokenTree::Group(arguments)) = last else { panic!("expected released! {{…}}") };
        collect_paths(arguments.stream(), "", &mut exported);
    }
    let released: Items = read_list("paths").lines().map(str::to_owned).collect();
    assert_eq!(Vec::from_iter(exported.symmetric_difference(&released)), Vec::<&String>::new());
}

#[test]
fn nothing_of_ours_imports_the_library() {
    // The fuzz targets give that name to an internal crate.
    let is_exempt = |path: &str| path.contains("/released/") || path.starts_with("tests/fuzz/");
    let import = Regex::new(r#"[^"`\w]vltava::"#).unwrap();
    for (path, source) in sources("tests").into_iter().chain(sources("src")) {
        assert!(is_exempt(&path) || !import.is_match(&source), "{path}: use vltava_app");
    }
}

#[test]
fn every_version_is_that_of_the_workspace() {
    let version = env!("CARGO_PKG_VERSION");
    for (path, expected) in [
        (
            "packaging/helm/vltava/Chart.yaml",
            format!("version: {version}\nappVersion: \"{version}\""),
        ),
        ("CHANGELOG.md", format!("\n## {version}")),
        ("README.md", format!("-t vltava:{version} ")),
        ("docs/upgrade.md", format!("| {version} |")),
        ("src/tools/doctor/rollback.rs", format!("(\"{version}\", ")),
    ] {
        assert!(fs::read_to_string(path).unwrap().contains(&expected), "{path} lacks {expected}");
    }
}
