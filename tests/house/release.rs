//! What a release fixes: the numbers of protobuf fields, which are stored and sent, and its version.
//!
//! At a release, `RECORD=1 cargo test --test house release::` adds the new fields to `protos.txt`.

use std::{collections::BTreeSet, env, fs};

const RELEASED_PROTOS: &str = "tests/house/protos.txt";

/// Each field, value and call of the `.proto` files, after the names around it.
fn proto_members() -> BTreeSet<String> {
    let mut members = BTreeSet::new();
    for file in fs::read_dir("proto").unwrap().map(|entry| entry.unwrap().path()) {
        let source = fs::read_to_string(&file).unwrap();
        let mut scope = vec![file.file_stem().unwrap().to_str().unwrap()];

        for line in source.lines().map(|line| line.split("//").next().unwrap().trim()) {
            if line.ends_with('{') {
                scope.push(line.split(' ').nth(1).unwrap());
            } else if line == "}" {
                scope.pop();
            } else if let Some(member) = line.strip_suffix(';').filter(|_| scope.len() > 1) {
                members.insert(format!("{} {member}", scope.join(".")));
            }
        }
    }
    members
}

#[test]
fn released_protobuf_fields_and_calls_are_unchanged() {
    let current = proto_members();
    let released = fs::read_to_string(RELEASED_PROTOS).unwrap();
    let gone: Vec<_> = released.lines().filter(|line| !current.contains(*line)).collect();
    assert!(gone.is_empty(), "gone or changed:\n{}", gone.join("\n"));

    if env::var_os("RECORD").is_some() {
        let text: String = current.iter().flat_map(|member| [member, "\n"]).collect();
        fs::write(RELEASED_PROTOS, text).unwrap();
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
    ] {
        assert!(fs::read_to_string(path).unwrap().contains(&expected), "{path} lacks {expected}");
    }
}
