//! What `vltava --help` prints.

use std::fmt::Write as _;

/// All commands by group, each with what it does.
const GROUPS: &[(&str, &[(&str, &str)])] = &[
    (
        "Daily use, as in: vltava topic create orders -b localhost:9092",
        &[
            ("topic", "List, describe, create, alter and delete topics"),
            ("produce", "Write values or JSON Lines to a topic"),
            ("consume", "Print, search or follow a topic as JSON Lines"),
            ("group", "List, describe, reset and delete groups"),
            ("user", "List, describe, create, alter and delete SCRAM users"),
            ("acl list", "List ACLs"),
            ("acl add", "Allow or deny a user access"),
            ("acl remove", "Remove such ACLs"),
            ("profile", "Store the addresses and credentials of clusters"),
        ],
    ),
    (
        "Run a node",
        &[
            ("dev", "Start a local cluster, with no configuration"),
            ("server start", "Start a node from a server.properties"),
            ("server stop", "Stop the nodes on this machine"),
            ("storage", "Format log directories, or set up a secure cluster"),
            ("container", "Start a node from a container's variables"),
        ],
    ),
    (
        "Migrate",
        &[
            ("takeover", "Take over Apache Kafka's directories, or roll back"),
            ("mirror", "Mirror a running cluster, and switch to the mirror"),
        ],
    ),
    (
        "Diagnose",
        &[
            ("doctor", "Diagnose problems of a node or a cluster"),
            ("config check", "Validate a node's configuration file"),
            ("config diff", "Compare a file with a running broker"),
            ("safe-to-stop", "Check that a node can stop without an outage"),
            ("scrub", "Verify logs, and repair corrupt ones"),
            ("dump-log", "Print log segments and indexes"),
            ("log-dirs", "Show replicas and sizes by log directory"),
            ("broker-api-versions", "List the API versions of each broker"),
        ],
    ),
    (
        "Topics and records",
        &[
            ("topics", "Manage topics with the options of kafka-topics.sh"),
            ("undelete", "Restore a deleted topic"),
            ("apply", "Make topics, users, ACLs and schemas match YAML files"),
            ("export", "Write a cluster as such files"),
            ("configs", "Describe and alter configs, quotas and SCRAM users"),
            ("console-producer", "Produce lines from standard input"),
            ("console-consumer", "Print the records of a topic"),
            ("console-share-consumer", "Print records as a member of a share group"),
            ("get-offsets", "Show partition offsets"),
            ("delete-records", "Delete records up to an offset"),
            ("transactions", "List, describe and abort transactions"),
        ],
    ),
    (
        "Schemas",
        &[
            ("schemas", "List, register, check, compare and copy schemas"),
            ("avro-console-producer", "Produce lines of JSON as Avro"),
            ("avro-console-consumer", "Print Avro records as JSON"),
            ("protobuf-console-producer", "Produce lines of JSON as Protobuf"),
            ("protobuf-console-consumer", "Print Protobuf records as JSON"),
            ("json-schema-console-producer", "Produce lines of JSON as JSON Schema"),
            ("json-schema-console-consumer", "Print JSON Schema records as JSON"),
        ],
    ),
    (
        "Groups",
        &[
            ("groups", "List groups of all types"),
            ("consumer-groups", "Describe consumer groups, and reset offsets"),
            ("share-groups", "Describe share groups, and reset offsets"),
            ("streams-groups", "Describe streams groups, and reset offsets"),
            ("streams-application-reset", "Reset a Kafka Streams application"),
            ("connect-internal-topics", "Create the internal topics of Kafka Connect"),
        ],
    ),
    (
        "Cluster",
        &[
            ("cluster", "Show the cluster id and brokers, or unregister one"),
            ("metadata-quorum", "Describe the quorum, and add or remove controllers"),
            ("balance", "Even out replicas, bytes and leaders"),
            ("decommission", "Drain a node, and remove it from the cluster"),
            ("recover", "Rebuild a quorum that has lost its majority"),
            ("backup", "Write, check and expire restore points"),
            ("restore", "Restore a cluster, or one topic, from the bucket"),
            ("bucket", "Claim the bucket, repair its lists, or remove unknown objects"),
            ("reassign-partitions", "Move replicas between brokers and directories"),
            ("leader-election", "Run preferred or unclean leader elections"),
            ("features", "Describe, upgrade and downgrade feature levels"),
            ("client-metrics", "Manage client metrics subscriptions"),
        ],
    ),
    (
        "Security",
        &[
            ("acls", "Manage ACLs with the options of kafka-acls.sh"),
            ("acl explain", "Show which ACL allows or denies an operation"),
            ("acl learn", "Propose ACLs from the denials in a log"),
            ("delegation-tokens", "Create, renew and expire delegation tokens"),
        ],
    ),
    (
        "Test and measure",
        &[
            ("producer-perf-test", "Measure producer throughput and latency"),
            ("consumer-perf-test", "Measure consumer throughput"),
            ("share-consumer-perf-test", "Measure share consumer throughput"),
            ("e2e-latency", "Measure end-to-end latency"),
            ("verifiable-producer", "Produce, and report each record as JSON"),
            ("verifiable-consumer", "Consume, and report each event as JSON"),
            ("histcheck", "Check the history of a fault test"),
        ],
    ),
    (
        "Reference",
        &[
            ("config docs", "Print all config keys"),
            ("completions", "Print shell completions"),
            ("man", "Write man pages"),
            ("tools", "List the supported Kafka script names"),
        ],
    ),
];

/// What the command with these words does.
pub(super) fn summary(words: &str) -> &'static str {
    let mut rows = GROUPS.iter().flat_map(|(_, rows)| *rows);
    rows.find(|(command, _)| *command == words).map_or("", |(_, summary)| summary)
}

pub(super) fn text() -> String {
    let mut out = "usage: vltava COMMAND [OPTIONS]\n".to_owned();
    for (group, commands) in GROUPS {
        let _ = writeln!(out, "\n{group}:");
        for (words, summary) in *commands {
            let _ = writeln!(out, "  {words:30}{summary}");
        }
    }
    out + "\nvltava COMMAND --help describes a command; vltava --version prints the version.\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_described_once() {
        let mut described: Vec<_> =
            GROUPS.iter().flat_map(|(_, rows)| *rows).map(|row| row.0).collect();
        let mut all: Vec<_> = crate::cli::commands().map(|command| command.words).collect();
        described.sort_unstable();
        all.sort_unstable();
        assert_eq!(described, all);
    }
}
