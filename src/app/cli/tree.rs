//! The clap tree of all commands. Parsing, usage, suggestions, completions and man pages come from it.
//!
//! A *tool* is a command with a `summary`. Its options are declared in its module, and its alias is
//! the name of the script that also runs it. A new tool also needs a heading in [`super::help`].

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use vltava_tools::{
    acls, apply, args, client_metrics, cluster, config_file, configs, connect_topics,
    consumer_groups,
    data::{
        console_consumer, console_producer, console_share_consumer, consumer_perf, e2e_latency,
        producer_perf, share_consumer_perf, verifiable_consumer, verifiable_producer,
    },
    delegation_tokens, delete_records, doctor, features, get_offsets, groups, leader_election,
    log_dirs,
    manage::{balance, decommission, undelete},
    mirror, profile, quorum, reassign,
    records::{consume, produce},
    safe_to_stop, schemas, share_groups, short, streams_groups, topics, transactions,
};

use super::{
    backup, bucket, check, completions, container, dev, dump, histcheck, manual, print, recover,
    restore, scrub, server, stop, storage, takeover, version,
};
use crate::{os::process, version::VERSION};

/// The commands that only hold tools.
const GROUPS: [&str; 3] = ["server", "config", "acl"];

/// A Kafka-compatible log cluster, and its tools.
#[derive(Debug, Parser)]
#[command(name = "vltava", version = VERSION)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub(super) enum Vltava {
    #[command(summary = "List, describe, create, alter and delete topics")]
    Topic(short::topic::Arguments),
    #[command(summary = "Write values or JSON Lines to a topic")]
    Produce(produce::Arguments),
    #[command(summary = "Print, search or follow a topic as JSON Lines")]
    Consume(consume::Arguments),
    #[command(summary = "List, describe, reset and delete groups")]
    Group(short::group::Arguments),
    #[command(summary = "List, describe, create, alter and delete SCRAM users")]
    User(short::user::Arguments),
    #[command(subcommand, disable_help_subcommand = true)]
    #[command(about = "List, add, remove, explain and propose ACLs")]
    #[command(override_usage = "vltava acl <COMMAND>\n       vltava acls [OPTIONS]")]
    Acl(Acl),
    #[command(summary = "Store the addresses and credentials of clusters")]
    Profile(profile::Arguments),
    #[command(summary = "Start a local cluster, with no configuration")]
    Dev(dev::Arguments),
    #[command(subcommand, disable_help_subcommand = true)]
    #[command(about = "Start and stop nodes")]
    Server(Server),
    #[command(alias = "kafka-storage.sh")]
    #[command(summary = "Format log directories, or set up a secure cluster")]
    Storage(storage::Arguments),
    #[command(summary = "Start a node from a container's variables")]
    Container(container::Arguments),
    #[command(summary = "Take over Apache Kafka's directories, or roll back")]
    Takeover(takeover::Arguments),
    #[command(summary = "Mirror a running cluster, and switch to the mirror")]
    Mirror(mirror::Arguments),
    #[command(summary = "Diagnose problems of a node or a cluster")]
    Doctor(doctor::Arguments),
    #[command(subcommand, disable_help_subcommand = true)]
    #[command(about = "Validate, compare and document a node's configuration")]
    #[command(override_usage = "vltava config <COMMAND>\n       vltava configs [OPTIONS]")]
    Config(Config),
    #[command(summary = "Check that a node can stop without an outage")]
    SafeToStop(safe_to_stop::Arguments),
    #[command(summary = "Verify logs, and repair corrupt ones")]
    Scrub(scrub::Arguments),
    #[command(alias = "kafka-dump-log.sh", summary = "Print log segments and indexes")]
    DumpLog(dump::Arguments),
    #[command(alias = "kafka-log-dirs.sh", summary = "Show replicas and sizes by log directory")]
    LogDirs(log_dirs::Arguments),
    #[command(alias = "kafka-broker-api-versions.sh")]
    #[command(summary = "List the API versions of each broker")]
    BrokerApiVersions(cluster::versions::Arguments),
    #[command(alias = "kafka-topics.sh")]
    #[command(summary = "Manage topics with the options of kafka-topics.sh")]
    Topics(topics::Arguments),
    #[command(summary = "Restore a deleted topic")]
    Undelete(undelete::Arguments),
    #[command(summary = "Make topics, users, ACLs and schemas match YAML files")]
    Apply(apply::Arguments),
    #[command(summary = "Write a cluster as such files")]
    Export(apply::export::Arguments),
    #[command(alias = "kafka-configs.sh")]
    #[command(summary = "Describe and alter configs, quotas and SCRAM users")]
    Configs(configs::Arguments),
    #[command(alias = "kafka-console-producer.sh", summary = "Produce lines from standard input")]
    ConsoleProducer(console_producer::Arguments),
    #[command(alias = "kafka-console-consumer.sh", summary = "Print the records of a topic")]
    ConsoleConsumer(console_consumer::Arguments),
    #[command(alias = "kafka-console-share-consumer.sh")]
    #[command(summary = "Print records as a member of a share group")]
    ConsoleShareConsumer(console_share_consumer::Arguments),
    #[command(alias = "kafka-get-offsets.sh", summary = "Show partition offsets")]
    GetOffsets(get_offsets::Arguments),
    #[command(alias = "kafka-delete-records.sh", summary = "Delete records up to an offset")]
    DeleteRecords(delete_records::Arguments),
    #[command(alias = "kafka-transactions.sh", summary = "List, describe and abort transactions")]
    Transactions(transactions::Arguments),
    #[command(summary = "List, register, check, compare and copy schemas")]
    Schemas(schemas::Arguments),
    #[command(alias = "kafka-avro-console-producer.sh", summary = "Produce lines of JSON as Avro")]
    AvroConsoleProducer(console_producer::Arguments),
    #[command(alias = "kafka-avro-console-consumer.sh", summary = "Print Avro records as JSON")]
    AvroConsoleConsumer(console_consumer::Arguments),
    #[command(alias = "kafka-protobuf-console-producer.sh")]
    #[command(summary = "Produce lines of JSON as Protobuf")]
    ProtobufConsoleProducer(console_producer::Arguments),
    #[command(alias = "kafka-protobuf-console-consumer.sh")]
    #[command(summary = "Print Protobuf records as JSON")]
    ProtobufConsoleConsumer(console_consumer::Arguments),
    #[command(alias = "kafka-json-schema-console-producer.sh")]
    #[command(summary = "Produce lines of JSON as JSON Schema")]
    JsonSchemaConsoleProducer(console_producer::Arguments),
    #[command(alias = "kafka-json-schema-console-consumer.sh")]
    #[command(summary = "Print JSON Schema records as JSON")]
    JsonSchemaConsoleConsumer(console_consumer::Arguments),
    #[command(alias = "kafka-groups.sh", summary = "List groups of all types")]
    Groups(groups::Arguments),
    #[command(alias = "kafka-consumer-groups.sh")]
    #[command(summary = "Describe consumer groups, and reset offsets")]
    ConsumerGroups(consumer_groups::Arguments),
    #[command(alias = "kafka-share-groups.sh")]
    #[command(summary = "Describe share groups, and reset offsets")]
    ShareGroups(share_groups::Arguments),
    #[command(alias = "kafka-streams-groups.sh")]
    #[command(summary = "Describe streams groups, and reset offsets")]
    StreamsGroups(streams_groups::Arguments),
    #[command(alias = "kafka-streams-application-reset.sh")]
    #[command(summary = "Reset a Kafka Streams application")]
    StreamsApplicationReset(consumer_groups::application::Arguments),
    #[command(alias = "connect-internal-topics.sh")]
    #[command(summary = "Create the internal topics of Kafka Connect")]
    ConnectInternalTopics(connect_topics::Arguments),
    #[command(alias = "kafka-cluster.sh")]
    #[command(summary = "Show the cluster id and brokers, or unregister one")]
    Cluster(cluster::Arguments),
    #[command(alias = "kafka-metadata-quorum.sh")]
    #[command(summary = "Describe the quorum, and add or remove controllers")]
    MetadataQuorum(quorum::Arguments),
    #[command(summary = "Even out replicas, bytes and leaders")]
    Balance(balance::Arguments),
    #[command(summary = "Drain a node, and remove it from the cluster")]
    Decommission(decommission::Arguments),
    #[command(summary = "Rebuild a quorum that has lost its majority")]
    Recover(recover::Arguments),
    #[command(summary = "Write, check and expire restore points")]
    Backup(backup::Arguments),
    #[command(summary = "Restore a cluster, or one topic, from the bucket")]
    Restore(restore::Arguments),
    #[command(summary = "Claim the bucket, repair its lists, or remove unknown objects")]
    Bucket(bucket::Arguments),
    #[command(alias = "kafka-reassign-partitions.sh")]
    #[command(summary = "Move replicas between brokers and directories")]
    ReassignPartitions(reassign::Arguments),
    #[command(alias = "kafka-leader-election.sh")]
    #[command(summary = "Run preferred or unclean leader elections")]
    LeaderElection(leader_election::Arguments),
    #[command(alias = "kafka-features.sh")]
    #[command(summary = "Describe, upgrade and downgrade feature levels")]
    Features(features::Arguments),
    #[command(alias = "kafka-client-metrics.sh", summary = "Manage client metrics subscriptions")]
    ClientMetrics(client_metrics::Arguments),
    #[command(alias = "kafka-acls.sh", summary = "Manage ACLs with the options of kafka-acls.sh")]
    Acls(acls::Arguments),
    #[command(alias = "kafka-delegation-tokens.sh")]
    #[command(summary = "Create, renew and expire delegation tokens")]
    DelegationTokens(delegation_tokens::Arguments),
    #[command(alias = "kafka-producer-perf-test.sh")]
    #[command(summary = "Measure producer throughput and latency")]
    ProducerPerfTest(producer_perf::Arguments),
    #[command(alias = "kafka-consumer-perf-test.sh", summary = "Measure consumer throughput")]
    ConsumerPerfTest(consumer_perf::Arguments),
    #[command(alias = "kafka-share-consumer-perf-test.sh")]
    #[command(summary = "Measure share consumer throughput")]
    ShareConsumerPerfTest(share_consumer_perf::Arguments),
    #[command(alias = "kafka-e2e-latency.sh", summary = "Measure end-to-end latency")]
    E2eLatency(e2e_latency::Arguments),
    #[command(alias = "kafka-verifiable-producer.sh")]
    #[command(summary = "Produce, and report each record as JSON")]
    VerifiableProducer(verifiable_producer::Arguments),
    #[command(alias = "kafka-verifiable-consumer.sh")]
    #[command(summary = "Consume, and report each event as JSON")]
    VerifiableConsumer(verifiable_consumer::Arguments),
    #[command(alias = "vltava-histcheck", summary = "Check the history of a fault test")]
    Histcheck(histcheck::Arguments),
    #[command(summary = "Print shell completions")]
    Completions(completions::Arguments),
    #[command(summary = "Write man pages")]
    Man(manual::Man),
    #[command(arg = args::json_flag(), summary = "List the supported Kafka script names")]
    Tools,
    #[command(hide = true, summary = "Print the version")]
    Version,
}

#[derive(Debug, Subcommand)]
pub(super) enum Server {
    #[command(alias = "kafka-server-start.sh", summary = "Start a node from a server.properties")]
    Start(server::Arguments),
    #[command(alias = "kafka-server-stop.sh", summary = "Stop the nodes on this machine")]
    Stop(stop::Arguments),
}

#[derive(Debug, Subcommand)]
pub(super) enum Config {
    #[command(summary = "Validate a node's configuration file")]
    Check(check::Check),
    #[command(summary = "Compare a file with a running broker")]
    Diff(config_file::Diff),
    #[command(summary = "Print all config keys")]
    Docs,
}

#[derive(Debug, Subcommand)]
pub(super) enum Acl {
    #[command(summary = "List ACLs")]
    List(short::acl::List),
    #[command(summary = "Allow or deny a user access")]
    Add(short::acl::Add),
    #[command(summary = "Remove such ACLs")]
    Remove(short::acl::Remove),
    #[command(summary = "Show which ACL allows or denies an operation")]
    Explain(acls::explain::Arguments),
    #[command(summary = "Propose ACLs from the denials in a log")]
    Learn(acls::learn::Arguments),
}

impl Vltava {
    /// Runs the tool. `words` are its arguments as they were typed.
    pub(super) fn run(self, words: &[String]) -> ExitCode {
        // Man pages are installed for all users. Any other file may have records or secrets.
        if !matches!(self, Self::Man(_)) {
            process::close_files_to_others();
        }
        match self {
            Self::Topic(a) => short::topic::run(a),
            Self::Produce(a) => produce::run(a),
            Self::Consume(a) => consume::run(a),
            Self::Group(a) => short::group::run(a),
            Self::User(a) => short::user::run(a),
            Self::Acl(Acl::List(a)) => short::acl::list(a),
            Self::Acl(Acl::Add(a)) => short::acl::add(a),
            Self::Acl(Acl::Remove(a)) => short::acl::remove(a),
            Self::Profile(a) => profile::run(&a),
            Self::Dev(a) => dev::run(a),
            Self::Server(Server::Start(a)) => server::run(a),
            Self::Server(Server::Stop(a)) => stop::run(a),
            Self::Storage(a) => storage::run(a),
            Self::Container(a) => container::run(a),
            Self::Takeover(a) => takeover::run(a),
            Self::Mirror(a) => mirror::run(&a),
            Self::Doctor(a) => check::doctor(a),
            Self::Config(Config::Check(a)) => check::config(a),
            Self::Config(Config::Diff(a)) => config_file::diff(a),
            Self::SafeToStop(a) => safe_to_stop::run(a),
            Self::Scrub(a) => scrub::run(a),
            Self::DumpLog(a) => dump::run(a),
            Self::LogDirs(a) => log_dirs::run(&a),
            Self::BrokerApiVersions(a) => cluster::versions::run(&a),
            Self::Topics(a) => topics::run(a),
            Self::Undelete(a) => undelete::run(&a),
            Self::Apply(a) => apply::run(a),
            Self::Export(a) => apply::export::run(&a),
            Self::Configs(a) => configs::run(a, words),
            Self::ConsoleProducer(a) => console_producer::run(a),
            Self::ConsoleConsumer(a) => console_consumer::run(a),
            Self::ConsoleShareConsumer(a) => console_share_consumer::run(a),
            Self::GetOffsets(a) => get_offsets::run(&a),
            Self::DeleteRecords(a) => delete_records::run(&a),
            Self::Transactions(a) => transactions::run(&a),
            Self::Schemas(a) => schemas::run(&a),
            Self::AvroConsoleProducer(a) => console_producer::run(a),
            Self::AvroConsoleConsumer(a) => console_consumer::run(a),
            Self::ProtobufConsoleProducer(a) => console_producer::run(a),
            Self::ProtobufConsoleConsumer(a) => console_consumer::run(a),
            Self::JsonSchemaConsoleProducer(a) => console_producer::run(a),
            Self::JsonSchemaConsoleConsumer(a) => console_consumer::run(a),
            Self::Groups(a) => groups::run(a),
            Self::ConsumerGroups(a) => consumer_groups::run(a),
            Self::ShareGroups(a) => share_groups::run(a),
            Self::StreamsGroups(a) => streams_groups::run(a),
            Self::StreamsApplicationReset(a) => consumer_groups::application::run(a),
            Self::ConnectInternalTopics(a) => connect_topics::run(a),
            Self::Cluster(a) => cluster::run(&a),
            Self::MetadataQuorum(a) => quorum::run(&a),
            Self::Balance(a) => balance::run(&a),
            Self::Decommission(a) => decommission::run(&a),
            Self::Recover(a) => recover::run(a),
            Self::Backup(a) => backup::run(a),
            Self::Restore(a) => restore::run(a),
            Self::Bucket(a) => bucket::run(a),
            Self::ReassignPartitions(a) => reassign::run(a),
            Self::LeaderElection(a) => leader_election::run(a),
            Self::Features(a) => features::run(&a),
            Self::ClientMetrics(a) => client_metrics::run(a),
            Self::Acls(a) => acls::run(a),
            Self::Acl(Acl::Explain(a)) => acls::explain::run(a),
            Self::Acl(Acl::Learn(a)) => acls::learn::run(a),
            Self::DelegationTokens(a) => delegation_tokens::run(a),
            Self::ProducerPerfTest(a) => producer_perf::run(a),
            Self::ConsumerPerfTest(a) => consumer_perf::run(a),
            Self::ShareConsumerPerfTest(a) => share_consumer_perf::run(a),
            Self::E2eLatency(a) => e2e_latency::run(a),
            Self::VerifiableProducer(a) => verifiable_producer::run(a),
            Self::VerifiableConsumer(a) => verifiable_consumer::run(a),
            Self::Histcheck(a) => histcheck::run(a),
            Self::Config(Config::Docs) => manual::config_docs(),
            Self::Completions(a) => completions::run(a),
            Self::Man(a) => manual::man(a),
            Self::Tools => manual::tools(),
            Self::Version => print(&version()),
        }
    }
}

/// The attribute `#[command(summary = …)]`.
trait Summary {
    /// Sets the tool's line in lists, keeps its own description for `--help`, and adds the options that
    /// tools share. A doc comment on the variant would replace the description.
    fn summary(self, text: &'static str) -> Self;
}

impl Summary for clap::Command {
    fn summary(self, text: &'static str) -> Self {
        let description = self.get_long_about().or_else(|| self.get_about()).cloned();
        args::extend(self.about(text).long_about(description.unwrap_or_else(|| text.into())))
    }
}

/// All tools of `tree`, each with the words that call it.
pub(super) fn tools(tree: &clap::Command) -> Vec<(Vec<&str>, &clap::Command)> {
    let mut tools = Vec::new();
    for command in tree.get_subcommands() {
        let name = command.get_name();
        if GROUPS.contains(&name) {
            tools.extend(command.get_subcommands().map(|tool| (vec![name, tool.get_name()], tool)));
        } else {
            tools.push((vec![name], command));
        }
    }
    tools
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn clap_accepts_the_tree() {
        Vltava::command().debug_assert();
    }

    #[test]
    fn a_typo_gets_a_suggestion() {
        let error = |line: &str| Vltava::try_parse_from(line.split(' ')).unwrap_err().to_string();
        for (line, part) in [
            ("vltava topci list", "'topic'"),
            ("vltava docter", "'doctor'"),
            ("vltava kafka-topics", "'kafka-topics.sh'"),
            ("vltava acl lsit", "'list'"),
            ("vltava config --describe", "vltava configs"),
        ] {
            assert!(error(line).contains(part), "{line}: {}", error(line));
        }
        assert!(!error("vltava zzz").contains("similar"));
    }
}
