//! What `vltava --help` prints. clap lists subcommands under one heading and without those of groups,
//! so this page is ours. The summaries come from the tree.

use std::fmt::Write as _;

use clap::Command;

use super::tree;

/// All tools by heading.
const HEADINGS: &[(&str, &[&str])] = &[
    (
        "Daily use, as in: vltava topic create orders -b localhost:9092",
        &[
            "topic",
            "produce",
            "consume",
            "group",
            "user",
            "acl list",
            "acl add",
            "acl remove",
            "profile",
        ],
    ),
    ("Run a node", &["dev", "server start", "server stop", "storage", "container"]),
    ("Migrate", &["takeover", "mirror"]),
    (
        "Diagnose",
        &[
            "doctor",
            "config check",
            "config diff",
            "safe-to-stop",
            "scrub",
            "dump-log",
            "log-dirs",
            "broker-api-versions",
        ],
    ),
    (
        "Topics and records",
        &[
            "topics",
            "undelete",
            "apply",
            "export",
            "configs",
            "console-producer",
            "console-consumer",
            "console-share-consumer",
            "get-offsets",
            "delete-records",
            "transactions",
        ],
    ),
    (
        "Schemas",
        &[
            "schemas",
            "avro-console-producer",
            "avro-console-consumer",
            "protobuf-console-producer",
            "protobuf-console-consumer",
            "json-schema-console-producer",
            "json-schema-console-consumer",
        ],
    ),
    (
        "Groups",
        &[
            "groups",
            "consumer-groups",
            "share-groups",
            "streams-groups",
            "streams-application-reset",
            "connect-internal-topics",
        ],
    ),
    (
        "Cluster",
        &[
            "cluster",
            "metadata-quorum",
            "balance",
            "decommission",
            "recover",
            "backup",
            "restore",
            "bucket",
            "reassign-partitions",
            "leader-election",
            "features",
            "client-metrics",
        ],
    ),
    ("Security", &["acls", "acl explain", "acl learn", "delegation-tokens"]),
    (
        "Test and measure",
        &[
            "producer-perf-test",
            "consumer-perf-test",
            "share-consumer-perf-test",
            "e2e-latency",
            "verifiable-producer",
            "verifiable-consumer",
            "histcheck",
        ],
    ),
    ("Reference", &["config docs", "completions", "man", "tools"]),
];

pub(super) fn overview(tree: &Command) -> String {
    let tools = tree::tools(tree);
    let summary = |words: &str| {
        let (_, tool) = tools.iter().find(|(path, _)| words.split(' ').eq(path.iter().copied()))?;
        tool.get_about().map(ToString::to_string)
    };

    let mut out = "usage: vltava COMMAND [OPTIONS]\n".to_owned();
    for (heading, commands) in HEADINGS {
        let _ = writeln!(out, "\n{heading}:");
        for words in *commands {
            let _ = writeln!(out, "  {words:30}{}", summary(words).unwrap_or_default());
        }
    }
    out + "\nvltava COMMAND --help describes a command; vltava --version prints the version.\n"
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn every_command_is_described_once() {
        let tree = tree::Vltava::command();
        let visible = tree::tools(&tree).into_iter().filter(|(_, tool)| !tool.is_hide_set());
        let mut all: Vec<_> = visible.map(|(path, _)| path.join(" ")).collect();
        let mut described: Vec<_> = HEADINGS.iter().flat_map(|(_, all)| *all).copied().collect();
        described.sort_unstable();
        all.sort_unstable();
        assert_eq!(described, all);

        assert!(overview(&tree).contains(&format!("  {:30}List ACLs\n", "acl list")));
    }
}
