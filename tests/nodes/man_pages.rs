//! `vltava man`.

use std::{collections::BTreeMap, fs, process::Command};

fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn every_command_has_a_page_and_no_page_names_a_missing_one() {
    let vltava = || Command::new(env!("CARGO_BIN_EXE_vltava"));
    let dir = tempfile::tempdir().unwrap();
    // A command that has no clap definition would print its usage here.
    assert_eq!(output_of(vltava().arg("man").arg(dir.path())), "");

    let mut pages = BTreeMap::new();
    for entry in fs::read_dir(dir.path()).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        pages.insert(name, fs::read_to_string(&path).unwrap().replace("\\-", "-"));
    }

    let help = output_of(vltava().arg("--help"));
    let commands = help.lines().filter_map(|line| line.strip_prefix("  ")?.split_once("  "));
    for (words, _) in commands {
        assert!(pages.contains_key(&format!("vltava-{}", words.replace(' ', "-"))), "{words}");
    }
    let lines = pages.values().flat_map(|text| text.lines());
    for name in lines.filter_map(|line| line.strip_suffix("(1)")) {
        assert!(pages.contains_key(name), "{name}");
    }
    assert!(pages["vltava-apply"].contains("--prune"));
    assert!(pages["vltava-storage-format"].contains("--standalone"));
    assert!(pages["vltava-server-start"].contains("--override"));
}
