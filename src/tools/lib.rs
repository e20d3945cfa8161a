//! Kafka's command-line tools, and what all commands of the binary share: the table that they stand
//! in, arguments, output. One file a tool, or one folder.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

pub mod apply;
pub mod args;
pub mod command;
pub mod complete;
pub mod health_check;
pub mod output;
pub mod progress;
pub mod releases;
mod schemas;
pub mod scrub;
pub mod server_file;

mod acls;
mod bootstrap;
mod client_metrics;
mod cluster;
mod config_file;
mod configs;
mod connect_topics;
mod consumer_groups;
pub mod contents;
mod data;
mod delegation_tokens;
mod delete_records;
pub mod doctor;
mod features;
mod get_offsets;
mod groups;
mod leader_election;
mod local_client;
mod log_dirs;
mod manage;
pub mod mirror;
mod new_offsets;
mod profile;
mod quorum;
mod reassign;
mod records;
mod safe_to_stop;
mod share_groups;
mod short;
mod streams_groups;
mod table;
mod topics;
mod topics_describe;
mod transactions;
mod when;

use command::Command;
pub use records::line::value_in_line;
pub use vltava_client::coordinator_records as schema;
use vltava_client::{
    self as client, admin, base, config, metadata, net, os, record, security, wire,
};

/// The tools that ask a cluster.
pub const COMMANDS: &[Command] = &[
    Command {
        words: "topic",
        script: None,
        arguments: "list|describe|create|alter|delete NAME …",
        run: short::topic::run,
    },
    Command {
        words: "group",
        script: None,
        arguments: "list|describe|reset|delete NAME …",
        run: short::group::run,
    },
    Command {
        words: "user",
        script: None,
        arguments: "list|describe|create|alter|delete NAME …",
        run: short::user::run,
    },
    Command { words: "acl list", script: None, arguments: "[USER] …", run: short::acl::list },
    Command { words: "acl add", script: None, arguments: "USER …", run: short::acl::add },
    Command { words: "acl remove", script: None, arguments: "USER …", run: short::acl::remove },
    Command {
        words: "topics",
        script: Some("kafka-topics.sh"),
        arguments: "--create|--list|--describe|--alter|--delete …",
        run: topics::run,
    },
    Command {
        words: "configs",
        script: Some("kafka-configs.sh"),
        arguments: "--describe|--alter …",
        run: configs::run,
    },
    Command {
        words: "consumer-groups",
        script: Some("kafka-consumer-groups.sh"),
        arguments: "--list|--describe|--delete|--reset-offsets|--delete-offsets …",
        run: consumer_groups::run,
    },
    Command {
        words: "groups",
        script: Some("kafka-groups.sh"),
        arguments: "--list …",
        run: groups::run,
    },
    Command {
        words: "get-offsets",
        script: Some("kafka-get-offsets.sh"),
        arguments: "--bootstrap-server … [--topic …]",
        run: get_offsets::run,
    },
    Command {
        words: "share-groups",
        script: Some("kafka-share-groups.sh"),
        arguments: "--list|--describe|--delete|--reset-offsets|--delete-offsets …",
        run: share_groups::run,
    },
    Command {
        words: "streams-groups",
        script: Some("kafka-streams-groups.sh"),
        arguments: "--list|--describe|--delete|--reset-offsets|--delete-offsets …",
        run: streams_groups::run,
    },
    Command {
        words: "streams-application-reset",
        script: Some("kafka-streams-application-reset.sh"),
        arguments: "--application-id ID --input-topics TOPICS …",
        run: consumer_groups::application::run,
    },
    Command {
        words: "reassign-partitions",
        script: Some("kafka-reassign-partitions.sh"),
        arguments: "--generate|--execute|--verify|--cancel|--list …",
        run: reassign::run,
    },
    Command {
        words: "leader-election",
        script: Some("kafka-leader-election.sh"),
        arguments: "--election-type preferred|unclean …",
        run: leader_election::run,
    },
    Command {
        words: "log-dirs",
        script: Some("kafka-log-dirs.sh"),
        arguments: "--describe …",
        run: log_dirs::run,
    },
    Command {
        words: "delete-records",
        script: Some("kafka-delete-records.sh"),
        arguments: "--offset-json-file FILE …",
        run: delete_records::run,
    },
    Command {
        words: "features",
        script: Some("kafka-features.sh"),
        arguments: "describe|upgrade|downgrade|disable|version-mapping|feature-dependencies …",
        run: features::run,
    },
    Command {
        words: "transactions",
        script: Some("kafka-transactions.sh"),
        arguments: "list|describe|describe-producers|find-hanging|abort …",
        run: transactions::run,
    },
    Command {
        words: "client-metrics",
        script: Some("kafka-client-metrics.sh"),
        arguments: "--alter|--describe|--delete|--list …",
        run: client_metrics::run,
    },
    Command {
        words: "metadata-quorum",
        script: Some("kafka-metadata-quorum.sh"),
        arguments: "describe|add-controller|remove-controller …",
        run: quorum::run,
    },
    Command {
        words: "cluster",
        script: Some("kafka-cluster.sh"),
        arguments: "cluster-id|unregister|unregister-controller|list-endpoints|api-versions …",
        run: cluster::run,
    },
    Command {
        words: "acls",
        script: Some("kafka-acls.sh"),
        arguments: "--add|--remove|--list …",
        run: acls::run,
    },
    Command {
        words: "acl explain",
        script: None,
        arguments: "PRINCIPAL OPERATION RESOURCE --bootstrap-server …",
        run: acls::explain::run,
    },
    Command {
        words: "apply",
        script: None,
        arguments: "-f FILE|DIR [--dry-run|--check] [--prune KIND=REGEX] …",
        run: apply::run,
    },
    Command {
        words: "export",
        script: None,
        arguments: "[--dir DIR] --bootstrap-server …",
        run: apply::export::run,
    },
    Command {
        words: "profile",
        script: None,
        arguments: "set|use|list|show|delete …",
        run: profile::run,
    },
    Command { words: "acl learn", script: None, arguments: "[LOG]", run: acls::learn::run },
    Command {
        words: "delegation-tokens",
        script: Some("kafka-delegation-tokens.sh"),
        arguments: "--create|--renew|--expire|--describe …",
        run: delegation_tokens::run,
    },
    Command {
        words: "broker-api-versions",
        script: Some("kafka-broker-api-versions.sh"),
        arguments: "--bootstrap-server …",
        run: cluster::versions::run,
    },
    Command {
        words: "connect-internal-topics",
        script: Some("connect-internal-topics.sh"),
        arguments: "create --worker-config FILE",
        run: connect_topics::run,
    },
    Command {
        words: "mirror",
        script: None,
        arguments: "create|status|promote|failover|delete --bootstrap-server …",
        run: mirror::run,
    },
    Command {
        words: "config diff",
        script: None,
        arguments: "FILE --bootstrap-server …",
        run: config_file::diff,
    },
    Command {
        words: "safe-to-stop",
        script: None,
        arguments: "NODE --bootstrap-server …",
        run: safe_to_stop::run,
    },
    Command {
        words: "balance",
        script: None,
        arguments: "plan|run|status|cancel --bootstrap-server …",
        run: manage::balance::run,
    },
    Command {
        words: "decommission",
        script: None,
        arguments: "NODE [--cancel] --bootstrap-server …",
        run: manage::decommission::run,
    },
    Command {
        words: "undelete",
        script: None,
        arguments: "[TOPIC [--as NAME|--purge]] --bootstrap-server …",
        run: manage::undelete::run,
    },
    Command { words: "produce", script: None, arguments: "TOPIC …", run: records::produce::run },
    Command { words: "consume", script: None, arguments: "TOPIC …", run: records::consume::run },
    Command {
        words: "console-producer",
        script: Some("kafka-console-producer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: data::console_producer::run,
    },
    Command {
        words: "console-consumer",
        script: Some("kafka-console-consumer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: data::console_consumer::run,
    },
    Command {
        words: "schemas",
        script: None,
        arguments: "list|get|register|check|diff|delete|config|import|export …",
        run: schemas::run,
    },
    Command {
        words: "avro-console-producer",
        script: Some("kafka-avro-console-producer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: |words| data::serdes::run_producer("AvroMessageReader", words),
    },
    Command {
        words: "avro-console-consumer",
        script: Some("kafka-avro-console-consumer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: data::serdes::run_consumer,
    },
    Command {
        words: "protobuf-console-producer",
        script: Some("kafka-protobuf-console-producer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: |words| data::serdes::run_producer("ProtobufMessageReader", words),
    },
    Command {
        words: "protobuf-console-consumer",
        script: Some("kafka-protobuf-console-consumer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: data::serdes::run_consumer,
    },
    Command {
        words: "json-schema-console-producer",
        script: Some("kafka-json-schema-console-producer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: |words| data::serdes::run_producer("JsonSchemaMessageReader", words),
    },
    Command {
        words: "json-schema-console-consumer",
        script: Some("kafka-json-schema-console-consumer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: data::serdes::run_consumer,
    },
    Command {
        words: "console-share-consumer",
        script: Some("kafka-console-share-consumer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: data::console_share_consumer::run,
    },
    Command {
        words: "producer-perf-test",
        script: Some("kafka-producer-perf-test.sh"),
        arguments: "--topic … --num-records … --throughput …",
        run: data::producer_perf::run,
    },
    Command {
        words: "consumer-perf-test",
        script: Some("kafka-consumer-perf-test.sh"),
        arguments: "--bootstrap-server … --topic … --num-records …",
        run: data::consumer_perf::run,
    },
    Command {
        words: "share-consumer-perf-test",
        script: Some("kafka-share-consumer-perf-test.sh"),
        arguments: "--bootstrap-server … --topic … --num-records …",
        run: data::share_consumer_perf::run,
    },
    Command {
        words: "e2e-latency",
        script: Some("kafka-e2e-latency.sh"),
        arguments: "--bootstrap-server … --topic … --num-records …",
        run: data::e2e_latency::run,
    },
    Command {
        words: "verifiable-producer",
        script: Some("kafka-verifiable-producer.sh"),
        arguments: "--bootstrap-server … --topic …",
        run: data::verifiable_producer::run,
    },
    Command {
        words: "verifiable-consumer",
        script: Some("kafka-verifiable-consumer.sh"),
        arguments: "--bootstrap-server … --topic … --group-id …",
        run: data::verifiable_consumer::run,
    },
];
