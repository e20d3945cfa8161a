//! What the releases offered, in the `.txt` files here, is still offered.
//!
//! At a release, `RECORD=1 cargo test --test house released::` adds its items. Nothing is ever
//! removed from a list; a line that starts with `-` is a known break, under its reason.
//! `src/registry/api_test.rs` checks `registry-routes.txt`, which is written by hand.

use std::{collections::BTreeSet, env, fs, path::Path, process::Command};

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use regex::Regex;

use super::{generated, signatures};
use crate::tidy::files;

type Items = BTreeSet<String>;

/// The types that may gain fields and variants, by their paths in `members.txt`.
const MAY_GROW: [&str; 4] = [
    // Wire formats.
    r"base::ErrorCode|wire::ApiKey|wire::(api|manage|metadata_log|scrub|tier)::\S+",
    // Stored formats.
    r"metadata::(\w+::)?\w*Record|metadata::record::\w+|coordinator::\S*records::\w+",
    // The config table.
    r"config::keys::\w+::\w+|config::TopicConfig|config::ShareGroupSettings",
    // The table of planted bugs, which only tests can switch on.
    "base::Mutant",
];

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
        let (kept, breaks) = list.split_at(list.find("\n#").unwrap_or(list.len()));
        let all: BTreeSet<_> = kept.lines().chain(offered.iter().map(String::as_str)).collect();
        let text: String = all.into_iter().flat_map(|item| [item, "\n"]).collect();
        fs::write(format!("tests/house/released/{name}.txt"), text + breaks).unwrap();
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

/// What a command that must succeed prints.
fn run(line: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_vltava")).args(line.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "vltava {line}: {text}");
    text
}

/// Another test keeps the reference equal to the table in the source.
#[test]
fn config_keys() {
    let reference = fs::read_to_string("docs/config.md").unwrap();
    let rows = matches(r"(?m)^\| `([a-z][\w.]+)` \|", &reference);
    // The reference omits internal keys.
    let table = vltava_app::config::keys::server_keys().map(|key| key.name.to_owned());
    check("keys", table.chain(rows).collect());
}

#[test]
fn config_types_and_defaults() {
    let row = Regex::new(r#"(?m)^    "([^"]+)":\s+([a-z_]+)\(\s*("[^"]*"|[^)]*)"#).unwrap();
    let continuation = Regex::new(r"\\\n *").unwrap();

    let mut offered = Items::new();
    for (path, source) in sources("src/core/config/keys") {
        let mut resources = ["topics", "groups", "client_metrics"].into_iter();
        let resource = resources.find(|name| path.ends_with(&format!("/{name}.rs")));
        let resource = resource.unwrap_or("server");
        for (_, [key, kind, default]) in row.captures_iter(&source).map(|found| found.extract()) {
            let default = continuation.replace_all(default, "");
            offered.insert(format!("{resource} {key} {kind}({default})"));
        }
    }
    check("defaults", offered);
}

/// Another test keeps the reference equal to the table in the source.
#[test]
fn metrics_with_types_and_labels() {
    let reference = fs::read_to_string("docs/metrics.md").unwrap();
    let rows = matches(r"(?m)^\| `([a-z]\w+)` \| (\w+) \| ([^|]+)? \|", &reference);
    check("metrics", rows.iter().map(|row| row.replace('`', "")).collect());
}

#[test]
fn flags() {
    let option = Regex::new(concat!(
        r#"-c vltava -n "\w+_subcommand ([\w-]+)"#,
        r#"(?:; and __fish_seen_subcommand_from( [\w-]+))?[^"]*"(?: -s (\w))* -l (\S+)"#
    ));

    let mut offered = Items::new();
    for found in option.unwrap().captures_iter(&run("completions fish")) {
        let subcommand = found.get(2).map_or("", |name| name.as_str());
        let long = format!("{}{subcommand} {}", &found[1], &found[4]);
        let short = found.get(3).filter(|letter| letter.as_str() != "h");
        offered.extend(short.map(|letter| format!("{long} -{}", letter.as_str())));
        offered.insert(long);
    }
    check("flags", offered);
}

#[test]
fn flags_that_had_no_completion() {
    for line in [
        "--version",
        "-V",
        "version",
        "--help",
        "-h",
        "help topics",
        "server start --version",
        "server start -daemon FILE --override a=b --override=a=b -override a=b --jaas FILE --help",
        "server start --daemon FILE -h",
        "transactions forceTerminateTransaction --transactional-id ID --help",
    ] {
        run(line);
    }

    // These would act on the machine's nodes.
    for (command, flags) in [
        ("server stop", "--node-id --process-role"),
        ("container", "--check --write-config --edited-config"),
    ] {
        let help = run(&format!("{command} --help"));
        assert!(flags.split(' ').all(|flag| help.contains(flag)), "{flags}: {help}");
    }
}

#[test]
fn script_names() {
    check("scripts", run("tools").lines().map(str::to_owned).collect());
}

#[test]
fn routes() {
    let routers = ["src/app/http/routes.rs", "src/app/http/page.rs", "src/console/lib.rs"];
    let source = routers.map(|path| fs::read_to_string(path).unwrap()).concat();
    check("routes", matches(r#""(/[\w.-]*)"(?:\)? =>|, get)"#, &source));
}

#[test]
fn protobuf_fields_and_calls() {
    check("protos", generated::describe_protos(Path::new("proto")).into_iter().collect());
}

/// An exported type exports whatever it gains, even under `#[doc(hidden)]`. A new field also breaks
/// literals, and a new variant breaks matches.
#[test]
fn exported_items_keep_their_members_and_gain_none() {
    let offered = signatures::describe(Path::new("src"), &read_list("paths"));
    assert_offered("members", &offered);

    let list = read_list("members");
    let released: BTreeSet<_> = list.lines().collect();
    let allowed = format!(r"^(?:{}) (?:field|variant) |^\S+ impl ", MAY_GROW.join("|"));
    let allowed = Regex::new(&allowed).unwrap();

    let mut gained: Vec<_> = offered.iter().map(String::as_str).collect();
    gained.retain(|member| !released.contains(member) && !allowed.is_match(member));
    assert!(
        gained.is_empty(),
        "new on a released type; use pub(crate), a free function or a new type:\n{}",
        gained.join("\n")
    );

    check("members", offered);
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
