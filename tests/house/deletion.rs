//! Does every removal and truncation of records pass the gate (`src/core/log/gate.rs`)?

use std::{collections::BTreeSet, path::Path};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::tidy::{files, is_test_attribute};

/// Names that destroy data, or that are ways around stating a reason.
const DESTRUCTIVE: [&str; 7] = [
    "remove_file",
    "remove_dir_all",
    "set_len",
    "Truncate",
    "Removal",
    "confirm_remote",
    "delete_expired",
];

/// Where those may appear, as the start of `FILE:FUNCTION`, and why no records are lost there without
/// a permit. A new entry needs such a reason; otherwise take a `gate::Permit`.
const ALLOWED: &[(&str, &str)] = &[
    ("src/core/log/gate.rs:", "the gate"),
    ("src/core/log/dir/removal.rs:", "removes what was scheduled with a permit"),
    ("src/core/base/ports.rs:", "the port"),
    ("src/core/os/", "implements the port"),
    ("src/core/testing/", "implements the port"),
    ("src/core/log/dir/stall/fs.rs:", "forwards the port"),
    ("src/broker/tier/objects_driver.rs:delete_objects", "the gate for the bucket"),
    ("src/broker/replica/tiered/trim_driver.rs:read_back", "has just read them from the bucket"),
    ("src/broker/replica/partition/tiered.rs:delete_expired", "stops at the total retention"),
    ("src/broker/replica/maintenance_driver.rs:retention_of", "calls the one above"),
    ("src/transport/net/bucket/directory.rs:delete", "implements the bucket"),
    ("src/transport/net/bucket/staged.rs:drop", "an unfinished upload"),
    ("src/core/log/recovery/leftovers.rs:remove", "takes a permit for files of records"),
    ("src/core/log/log/paths.rs:remove", "derived files, as it asserts"),
    ("src/core/log/log/paths.rs:create", "a new segment, a derived file or an unfinished copy"),
    ("src/core/log/log/close.rs:continue_close", "an outdated copy of the epoch file"),
    ("src/core/log/log/append.rs:roll", "an empty segment"),
    ("src/core/log/log/clean.rs:discard_cleaned", "an unfinished copy"),
    ("src/core/log/log/clean.rs:take_in", "an unfinished copy"),
    ("src/core/log/integrity/state.rs:quarantine_tail", "an unfinished copy"),
    ("src/core/log/log/mod.rs:write_topic_id", "partition.metadata"),
    ("src/core/log/segment/mod.rs:create", "a new segment"),
    ("src/core/log/segment/mod.rs:write", "a failed append"),
    ("src/core/log/segment/mod.rs:trim", "the space behind the last batch"),
    ("src/core/log/segment/mod.rs:reset_txns", "an index"),
    ("src/core/log/segment/index.rs:", "indexes"),
    ("src/core/log/segment/txn_index.rs:", "an index"),
    ("src/core/log/segment/derived.rs:write_summary", "a summary"),
    ("src/core/log/integrity/manifest_file.rs:", "the manifest"),
    ("src/core/log/dir/assigned.rs:note_assigned", "its note"),
    ("src/core/log/dir/barrier.rs:lift_barrier", "an empty directory"),
    ("src/core/log/dir/created.rs:begin_run", "its list"),
    ("src/core/log/dir/failed_sync.rs:", "its empty markers"),
    ("src/core/log/segment/rescue.rs:write_copy", "an unfinished copy"),
    ("src/core/log/dir/copy.rs:", "its marker, and the checkpoints of a copy"),
    ("src/core/log/dir/buffered/file.rs:set_len", "forwards the port"),
    ("src/core/log/dir/buffered/replay.rs:trim_replayed", "the space behind the end of a file"),
    ("src/core/log/dir/buffered/cycle.rs:create_ring", "a new ring"),
    ("src/core/log/dir/buffered/cycle.rs:remove_ring", "copies of batches that the segments have"),
    ("src/core/log/dir/journal/marker.rs:remove_journal_marker", "its marker"),
    ("src/core/log/dir/journal/mod.rs:fill", "a new journal"),
    ("src/core/log/dir/journal/mod.rs:remove_journal", "copies of batches in synced segments"),
    ("src/core/log/dir/journal/replay.rs:trim_journal", "the space behind the last commit"),
    ("src/core/log/dir/disk_full.rs:probe", "its trial write"),
    ("src/core/log/dir/stall/monitor_driver.rs:probe", "its trial write"),
    ("src/core/log/dir/trash.rs:move_to_trash", "the marks"),
    ("src/core/log/dir/trash.rs:restore_from_trash", "the marks"),
    ("src/core/log/dir/state.rs:take_marker", "the clean shutdown marker"),
    ("src/broker/replica/integrity/scrub_driver.rs:scrub_directory", "the scrub's position"),
    ("src/broker/tier/backup_driver.rs:put_backup", "superseded metadata backups"),
    ("src/broker/tier/probe_driver.rs:probe", "its trial object"),
    ("src/broker/tier/keeper_driver.rs:publish", "the superseded owner object"),
    ("src/cluster/quorum/", "the quorum's own files"),
    ("src/app/recover/install.rs:install", "its staging directory"),
    ("src/app/takeover/swap.rs:", "staged metadata and the manifest"),
    ("src/app/takeover/tiered.rs:save_tiered_epochs", "a start marker"),
    ("src/app/takeover/tiered.rs:replace_kafka_lists", "Kafka's list of remote segments, rebuilt"),
    ("src/app/cli/init/mod.rs:put", "a new config file"),
    ("src/tools/profile.rs:carry_out", "a client profile"),
    ("src/app/cli/dev/directory.rs:remove", "the temporary directory of `vltava dev`"),
];

/// Adds `FUNCTION` for each destructive call in `code`, which is in `function`. Tests are left out.
fn find(code: TokenStream, function: &str, out: &mut BTreeSet<String>) {
    let tokens: Vec<_> = code.into_iter().collect();
    let (mut at, mut current) = (0, function.to_owned());
    let word = |at: usize| match tokens.get(at) {
        None | Some(TokenTree::Group(_)) => String::new(),
        Some(token) => token.to_string(),
    };
    let ends_item = |token: &TokenTree| match token {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        other => other.to_string() == ";",
    };
    while let Some(token) = tokens.get(at) {
        if is_test_attribute(&tokens[at..]) {
            at += tokens[at..].iter().position(ends_item).map_or(tokens.len(), |n| n + 1);
            continue;
        }
        match token {
            TokenTree::Group(group) => find(group.stream(), &current, out),
            TokenTree::Ident(name)
                if name == "fn" && word(at + 1).starts_with(char::is_alphabetic) =>
            {
                at += 1;
                current = word(at);
            }
            TokenTree::Ident(name) => {
                let name = name.to_string();
                let is_bucket = ["store", "tier"].contains(&&*name)
                    && (word(at + 1), word(at + 2)) == (".".into(), "delete".into());
                if is_bucket || DESTRUCTIVE.contains(&&*name) {
                    out.insert(current.clone());
                }
            }
            _ => {}
        }
        if ends_item(token) {
            function.clone_into(&mut current);
        }
        at += 1;
    }
}

fn functions(code: &str) -> BTreeSet<String> {
    let mut out = BTreeSet::new();
    find(code.parse().unwrap(), "", &mut out);
    out
}

#[test]
fn nothing_destroys_a_file_or_an_object_past_the_gate() {
    let mut sources = Vec::new();
    files(Path::new("src"), &mut sources);
    let is_test =
        |path: &str| ["_test.rs", "tests.rs", "/fixture.rs"].iter().any(|end| path.ends_with(end));
    let mut found = Vec::new();
    // Parsing every file would take seconds.
    let may_match = |text: &str| DESTRUCTIVE.iter().chain(&["delete"]).any(|w| text.contains(w));
    for (path, text) in sources.iter().filter(|(path, text)| !is_test(path) && may_match(text)) {
        found.extend(functions(text).iter().map(|function| format!("{path}:{function}")));
    }
    let covers = |entry: &str, place: &str| match entry.ends_with([':', '/']) {
        true => place.starts_with(entry),
        false => place == entry,
    };
    let bypasses: Vec<_> = found
        .iter()
        .filter(|place| !ALLOWED.iter().any(|(entry, _)| covers(entry, place)))
        .collect();
    assert!(bypasses.is_empty(), "these may destroy records without a reason: {bypasses:#?}");
    let unused: Vec<_> = ALLOWED
        .iter()
        .filter(|(entry, _)| !found.iter().any(|place| covers(entry, place)))
        .collect();
    assert!(unused.is_empty(), "remove these from the list: {unused:#?}");
}

#[test]
fn a_bypass_is_found() {
    let code =
        "impl A { fn a(&self) { if x { self.fs.remove_file(p); } } fn fine() { v.remove(0); } }
        fn b() { fs.open(p, OpenMode::Truncate) }
        async fn c() { self.tier\n.delete(&names).await }
        fn d() { removals.push(Removal { paths, dirs, due }) }
        #[cfg(test)] mod tests { fn e() { file.set_len(0) } }";
    assert_eq!(Vec::from_iter(functions(code)), ["a", "b", "c", "d"]);
}
