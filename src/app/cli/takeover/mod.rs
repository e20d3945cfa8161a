//! `vltava takeover`: takes over a stopped node of Apache Kafka in place, and gives it back.

mod files;
mod node;
mod single;
mod tiered;
mod zookeeper;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, Parser, Subcommand};
use serde_json::{Value, json};
use vltava_client::files::host_sources;

use self::{node::Node, zookeeper::Zookeeper};
pub(super) use self::{
    node::{lock_stopped, write_as_owner},
    single::Claim,
};
use super::{args, container, fail, print, start_check};
use crate::{
    base::Uuid,
    config::{
        ServerConfig, Sources,
        legacy::{self, Release},
    },
    metadata::{ConfigResource, listing::Resource},
    os::{OsFs, process},
    takeover::{
        self, WAYS_FROM_ZOOKEEPER, Weight, brokers,
        rollback::Dropped,
        swap::{self, Direction},
    },
    tools::{
        contents::{UNLISTED, contents},
        output::{self, note},
        server_file::CONFIG_BYTES_MAX,
    },
};

/// Longest list that is compared, in bytes: a million partitions.
const LIST_BYTES_MAX: u64 = 256 << 20;

/// Take over a stopped Apache Kafka node in place, or roll it back.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show what would be kept, changed and rejected. Writes nothing to the directories of Apache
    /// Kafka, and works while it is running.
    #[command(arg = args::json_flag())]
    Plan(Plan),
    /// List the contents of a stopped node or a running cluster, or compare them with earlier
    /// lists. Reads every record.
    #[command(arg = args::json_flag())]
    Verify(Verify),
    /// Convert the node's directories from Apache Kafka to Vltava.
    Run(Exchange),
    /// Convert the node's directories from Vltava back to Apache Kafka.
    Rollback(Exchange),
}

#[derive(Debug, Args)]
struct Exchange {
    /// The server's configuration file. By default the variables of `vltava container` are used.
    #[arg(short, long, value_name = "CONFIG")]
    config: Option<PathBuf>,
    /// The metadata of another controller, written by `plan --output`.
    #[arg(long, value_name = "FILE")]
    from: Vec<PathBuf>,
    /// The value of zookeeper.connect, if the cluster's metadata is in ZooKeeper.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "from")]
    zookeeper: Option<String>,
    /// A file with user:password for ZooKeeper's digest scheme.
    #[arg(long, value_name = "FILE", requires = "zookeeper")]
    zookeeper_digest: Option<PathBuf>,
    /// The brokers that become controllers, instead of those with the lowest ids.
    #[arg(long, value_name = "ID@HOST:PORT,…", requires = "zookeeper")]
    controllers: Option<String>,
    /// For a rollback: the version of Apache Kafka that will start, such as 3.9.
    #[arg(long, value_name = "VERSION", value_parser = release)]
    kafka_version: Option<Release>,
    /// For a rollback: accept that Apache Kafka ignores the ACLs that deny a Group: principal.
    #[arg(long)]
    drop_group_denials: bool,
    /// For a rollback: accept that Apache Kafka deletes what vltava.deletion.hold keeps.
    #[arg(long)]
    drop_deletion_hold: bool,
}

fn release(text: &str) -> Result<Release, &'static str> {
    legacy::release(text).ok_or("expected a version such as 3.9")
}

#[derive(Debug, Args)]
struct Plan {
    #[command(flatten)]
    on: Exchange,
    /// Export this node's metadata to DIR, for the other controllers. With the configuration of a
    /// ZooKeeper-mode broker: write a new configuration file for every broker to DIR.
    #[arg(short, long, value_name = "DIR")]
    output: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Verify {
    /// The configuration file of a stopped node. Without it or --bootstrap-server, the variables of
    /// `vltava container` are used.
    #[arg(short, long, value_name = "CONFIG")]
    config: Option<PathBuf>,
    /// Brokers of a running Apache Kafka or Vltava cluster.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "config")]
    bootstrap_server: Option<String>,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    command_config: Option<PathBuf>,
    /// The value of zookeeper.connect, if the cluster's metadata is in ZooKeeper.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "bootstrap_server")]
    zookeeper: Option<String>,
    /// A file with user:password for ZooKeeper's digest scheme.
    #[arg(long, value_name = "FILE", requires = "zookeeper")]
    zookeeper_digest: Option<PathBuf>,
    /// Earlier output of this command, or one list per node. Only differences are shown.
    #[arg(long, value_name = "FILE")]
    against: Vec<PathBuf>,
}

/// Runs the tool.
pub(super) fn run(arguments: Arguments) -> ExitCode {
    let done = match &arguments.command {
        Command::Plan(a) => plan(a),
        Command::Verify(a) => verify(a),
        Command::Run(a) => exchange(a, Direction::ToVltava),
        Command::Rollback(a) => exchange(a, Direction::ToKafka),
    };
    done.unwrap_or_else(|e| fail(&e))
}

/// Hands the sources of the node's configuration to `then`, and its ZooKeeper if there is an address.
fn with_sources<T>(
    file: Option<&Path>,
    (address, digest): (Option<&str>, Option<&Path>),
    then: impl FnOnce(&Sources<'_>, Option<&Zookeeper>) -> Result<T, String>,
) -> Result<T, String> {
    let connected = |sources: &Sources<'_>| {
        let keys = node::keys(sources, true)?;
        if address.is_none() && files::lacks_roles(&keys) {
            return Err(WAYS_FROM_ZOOKEEPER.to_owned());
        }
        let zookeeper =
            address.map(|address| Zookeeper::connect(address, &keys, digest)).transpose()?;
        then(sources, zookeeper.as_ref())
    };
    let Some(file) = file else {
        return container::with_sources(connected).map_err(|e| {
            format!("{e}\n(without -c FILE, the node is configured as by vltava container)")
        });
    };
    let (path, text) = (file.display().to_string(), args::read_lossy(file, CONFIG_BYTES_MAX)?);
    connected(&Sources { path: &path, text: &text, ..host_sources() })
}

impl Exchange {
    fn with_sources<T>(
        &self,
        then: impl FnOnce(&Sources<'_>, Option<&Zookeeper>) -> Result<T, String>,
    ) -> Result<T, String> {
        with_sources(
            self.config.as_deref(),
            (self.zookeeper.as_deref(), self.zookeeper_digest.as_deref()),
            then,
        )
    }

    const fn dropped(&self) -> Dropped {
        Dropped { group_denials: self.drop_group_denials, deletion_hold: self.drop_deletion_hold }
    }

    /// The options for the next command, with the configuration file `config`.
    fn options(&self, config: Option<&Path>) -> String {
        let path = |option, file: &Path| format!(" {option} {}", file.display());
        let config = config.map(|file| path("-c", file));
        let from = self.from.iter().map(|file| path("--from", file));
        let zookeeper = self.zookeeper.iter().map(|at| format!(" --zookeeper {at}"));
        let digest = self.zookeeper_digest.iter().map(|file| path("--zookeeper-digest", file));
        let controllers = self.controllers.iter().map(|list| format!(" --controllers {list}"));
        let version =
            self.kafka_version.map(|(major, minor)| format!(" --kafka-version {major}.{minor}"));
        config
            .into_iter()
            .chain(from)
            .chain(zookeeper)
            .chain(digest)
            .chain(controllers)
            .chain(version)
            .chain(self.drop_group_denials.then(|| " --drop-group-denials".to_owned()))
            .chain(self.drop_deletion_hold.then(|| " --drop-deletion-hold".to_owned()))
            .collect()
    }
}

/// Prints a plan, and returns whether it can go.
fn show(node: &Node<'_>, plan: &takeover::Plan) -> bool {
    let (from, to) = match plan.way {
        Direction::ToVltava => ("Apache Kafka", "Vltava"),
        Direction::ToKafka => ("Vltava", "Apache Kafka"),
    };
    let text = format!(
        "node {} of cluster {}, from {from} to {to}; metadata up to offset {} in epoch {}\n{}",
        node.config.node_id,
        plan.cluster_id,
        plan.metadata.id.end,
        plan.metadata.id.epoch,
        plan.findings
    );

    let findings = plan.findings.0.iter().map(|finding| {
        let kind = match finding.weight {
            Weight::Keeps => "keeps",
            Weight::Changes => "changes",
            Weight::Edit => "edit",
            Weight::Refuses => "refuses",
        };
        json!({ "kind": kind, "message": finding.text })
    });
    _ = output::report(&text, || {
        json!({
            "ok": plan.findings.can_go(), "nodeId": node.config.node_id.0,
            "clusterId": plan.cluster_id.to_string(), "from": from, "to": to,
            "metadataOffset": plan.metadata.id.end, "metadataEpoch": plan.metadata.id.epoch,
            "findings": findings.collect::<Value>(),
        })
    });
    plan.findings.can_go()
}

fn plan(a: &Plan) -> Result<ExitCode, String> {
    if a.output.as_deref() == Some(Path::new("json")) {
        note("warning: --output names a directory in this command. For JSON, pass --json");
    }

    let next = a.on.with_sources(|sources, zookeeper| {
        if let Some(zookeeper) = zookeeper
            && files::lacks_roles(&node::keys(sources, false)?)
        {
            let file = files::plan(a, sources, zookeeper)?;
            return Ok(file.map(|file| (Direction::ToVltava, a.on.options(Some(&file)))));
        }
        let mut node = Node::load(sources, zookeeper)?;
        node.has_chosen_voters = a.on.controllers.is_some();
        node.kafka_version = a.on.kafka_version;
        node.dropped = a.on.dropped();
        let (stopped, plan) = node.plan(&a.on.from)?;
        let can_go = show(&node, &plan);
        if let Some(dir) = &a.output {
            // The export holds passwords and SCRAM keys.
            process::keep_files_private();
            let path = stopped.export(&plan, dir).map_err(|e| e.to_string())?;
            _ = print(&format!("wrote {}\n", path.display()));
        }
        Ok(can_go.then(|| (plan.way, a.on.options(a.on.config.as_deref()))))
    })?;
    let Some((way, options)) = next else { return Ok(ExitCode::FAILURE) };
    Ok(print(&format!("next step: vltava takeover {}{options}\n", way.command())))
}

fn verify(a: &Verify) -> Result<ExitCode, String> {
    let lines = match &a.bootstrap_server {
        Some(servers) => contents(servers, a.command_config.as_deref())?,
        None => {
            let zookeeper = (a.zookeeper.as_deref(), a.zookeeper_digest.as_deref());
            with_sources(a.config.as_deref(), zookeeper, |sources, zookeeper| {
                let node = Node::load(sources, zookeeper)?;
                node.refreshed(node.stopped()?)?.0.digest().map_err(|e| e.to_string())
            })?
        }
    };
    if a.against.is_empty() {
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        return Ok(output::report(&text, || json!({ "entries": entries(&lines) })));
    }
    let read = |file: &PathBuf| args::read_text(file, LIST_BYTES_MAX);
    let earlier = a.against.iter().map(read).collect::<Result<Vec<String>, _>>()?;
    let mut earlier: BTreeSet<_> =
        earlier.iter().flat_map(|list| list.lines()).map(str::to_owned).collect();
    let mut now: BTreeSet<_> = lines.into_iter().collect();
    leave_out_unknown(&mut earlier, &mut now);
    leave_out_automatic_min_isr(&mut earlier, &mut now);
    // With ZooKeeper, Kafka lists SCRAM users under their URL-encoded names.
    let decode = |line: String| {
        let is_encoded = line.starts_with("user ") && !now.contains(&line);
        is_encoded
            .then(|| takeover::zookeeper::decoded(&line))
            .filter(|plain| now.contains(plain))
            .unwrap_or(line)
    };
    let earlier: BTreeSet<_> = earlier.into_iter().map(decode).collect();
    let gone = earlier.difference(&now).map(|line| format!("- {line}\n"));
    let new = now.difference(&earlier).map(|line| format!("+ {line}\n"));
    let differs: String = gone.chain(new).collect();

    let data = || {
        json!({
            "matches": differs.is_empty(), "compared": now.len(),
            "missing": entries(earlier.difference(&now)),
            "added": entries(now.difference(&earlier)),
        })
    };
    if differs.is_empty() {
        return Ok(output::report(&format!("all {} are the same\n", now.len()), data));
    }
    _ = output::report(&differs, data);
    Ok(ExitCode::FAILURE)
}

/// The lines of a list. Each begins with its kind, and the rest is only compared as a whole.
fn entries<'a>(lines: impl IntoIterator<Item = &'a String>) -> Value {
    let parts = lines.into_iter().map(|line| line.split_once(' ').unwrap_or((line, "")));
    parts.map(|(kind, digest)| json!({ "kind": kind, "digest": digest })).collect()
}

/// Removes from two lists what one of them could not know: an old Kafka has no topic ids, and no API for
/// users or quotas.
fn leave_out_unknown(earlier: &mut BTreeSet<String>, now: &mut BTreeSet<String>) {
    let both = || earlier.iter().chain(&*now);
    let kinds: BTreeSet<String> =
        both().filter_map(|l| l.strip_prefix(UNLISTED)).map(|kind| format!("{kind} ")).collect();
    let topic = |line: &'_ str| {
        let (name, rest) = line.strip_prefix("topic ")?.split_once(' ')?;
        Some(format!("topic {name} {},{}", Uuid::ZERO, rest.split_once(',')?.1))
    };
    let without_id: BTreeSet<String> =
        both().filter_map(|l| topic(l).filter(|line| line == l)).collect();
    for kind in &kinds {
        note(&format!("{kind}lines are not compared: one of the clusters cannot list them"));
    }
    for list in [earlier, now] {
        list.retain(|line| {
            !line.starts_with(UNLISTED) && !kinds.iter().any(|kind| line.starts_with(kind))
        });
        let plain =
            |line: String| topic(&line).filter(|plain| without_id.contains(plain)).unwrap_or(line);
        *list = std::mem::take(list).into_iter().map(plain).collect();
    }
}

/// Removes the `min.insync.replicas` of all brokers from two lists, unless the earlier one has a
/// chosen value. Controllers store it by themselves: Kafka's once, and ours as the files change.
fn leave_out_automatic_min_isr(earlier: &mut BTreeSet<String>, now: &mut BTreeSet<String>) {
    let all = ConfigResource::all_brokers();
    let line = |value| Resource::Setting(&all, "min.insync.replicas", value).to_string();
    let (prefix, automatic) = (line(""), line("1"));

    earlier.remove(&automatic);
    if !earlier.iter().any(|line| line.starts_with(&prefix)) {
        now.retain(|line| !line.starts_with(&prefix));
    }
}

fn exchange(a: &Exchange, way: Direction) -> Result<ExitCode, String> {
    let (is_new, id) = a.with_sources(|sources, zookeeper| {
        let mut node = Node::load(sources, zookeeper)?;
        node.has_chosen_voters = a.controllers.is_some();
        node.kafka_version = a.kafka_version;
        node.dropped = a.dropped();
        Ok((node.exchange(way, &a.from, way == Direction::ToKafka)?, node.config.node_id))
    })?;
    let (system, back) = match way {
        Direction::ToVltava => ("Vltava", Direction::ToKafka),
        Direction::ToKafka => ("Apache Kafka", Direction::ToVltava),
    };
    let earlier = if is_new { "" } else { "resumed an earlier run; " };
    let config =
        a.config.as_ref().map(|file| format!(" -c {}", file.display())).unwrap_or_default();
    Ok(print(&format!(
        "{earlier}node {id} now belongs to {system}: start it. To revert: vltava takeover \
         {}{config}\n",
        back.command()
    )))
}

fn is_cut_short(config: &ServerConfig) -> bool {
    matches!(swap::ledger(&OsFs, &config.metadata_log_dir), Ok(Some(ledger)) if !ledger.is_done())
}

fn has_zookeeper(config: &ServerConfig) -> bool {
    start_check::ensemble(config).formatted().any(|(_, meta)| meta.version == 0)
}

/// Whether the directories of `config` are not Vltava's yet.
pub(super) fn is_due(config: &ServerConfig) -> bool {
    let is_foreign = matches!(
        takeover::has_metadata(&OsFs, config),
        Err(crate::quorum::QuorumError::Foreign(_))
    );
    is_foreign || is_cut_short(config) || has_zookeeper(config)
}

/// Takes the directories of a container's single node over, if they are Apache Kafka's.
pub(super) fn at_start(sources: &Sources<'_>) -> Result<(), String> {
    let (config, _) = container::load(sources)?;
    if !is_due(&config) {
        return Ok(());
    }
    let keys = node::keys(sources, true)?;
    let address =
        keys.get("zookeeper.connect").filter(|_| has_zookeeper(&config) && !is_cut_short(&config));
    let zookeeper = address.map(|address| Zookeeper::connect(address, &keys, None)).transpose()?;
    let others =
        zookeeper.as_ref().map(Zookeeper::read).transpose()?.map(|znodes| brokers::all(&znodes));
    let has_others = others.is_some_and(|ids| ids.len() > 1);
    if has_others || config.voters.len() > 1 || !(config.roles.broker && config.roles.controller) {
        return Err(
            "VLTAVA_TAKEOVER=true is for a single node. In a cluster, stop all nodes and run \
             vltava takeover in each container: see docs/takeover.md"
                .to_owned(),
        );
    }
    Node::load(sources, zookeeper.as_ref())?.exchange(Direction::ToVltava, &[], true).map(drop)
}
