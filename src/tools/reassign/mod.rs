//! `kafka-reassign-partitions`: moves partitions to other brokers and log directories
//! (`ReassignPartitionsCommand`).
//!
//! * [`plan`]: the files that say what shall be where, and the plan that `--generate` makes.
//! * [`execute`]: starts moves and takes them back. [`verify`]: how far they are.
//! * [`throttles`]: how fast they may be. [`replicas`]: where replicas lie now.

mod execute;
mod plan;
mod replicas;
mod throttles;
mod verify;

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

use clap::Parser;
use serde_json::json;

use super::{
    admin::{self, Admin, AdminError, partitions::TopicPartition},
    args,
    output::{fail, print},
    table,
};
use crate::bootstrap::Nodes;
use crate::wire::api::partitions::{
    ListPartitionReassignmentsRequest, OngoingPartitionReassignment as Move,
};

/// This tool helps to move topic partitions between replicas.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    nodes: Nodes,
    /// Verify if the reassignment completed, and if so remove its throttles.
    #[arg(long)]
    verify: bool,
    /// Generate a candidate partition reassignment configuration. Nothing is moved.
    #[arg(long)]
    generate: bool,
    /// Kick off the reassignment.
    #[arg(long)]
    execute: bool,
    /// Cancel an active reassignment.
    #[arg(long)]
    cancel: bool,
    /// With --cancel: delete the new replicas at once, even if acknowledged records are intact only
    /// there.
    #[arg(long)]
    allow_data_loss: bool,
    /// List all active partition reassignments.
    #[arg(long)]
    list: bool,
    /// The reassignment JSON file: {"partitions": [{"topic": "foo", "partition": 1, "replicas": [1,
    /// 2], "log_dirs": ["any", "any"]}], "version": 1}. log_dirs is optional.
    #[arg(long, value_name = "FILE")]
    reassignment_json_file: Option<PathBuf>,
    /// The topics to generate a configuration for: {"topics": [{"topic": "foo"}], "version": 1}.
    #[arg(long, value_name = "FILE")]
    topics_to_move_json_file: Option<PathBuf>,
    /// The brokers to move the topics to: 0,1,2.
    #[arg(long, value_name = "IDS")]
    broker_list: Option<String>,
    /// Disable rack-aware replica assignment.
    #[arg(long)]
    disable_rack_aware: bool,
    /// The inter-broker throttle in bytes per second. To change it, rerun with --additional.
    #[arg(long, value_name = "BYTES")]
    throttle: Option<u64>,
    /// The throttle for moves between a broker's log directories, in bytes per second.
    #[arg(long, value_name = "BYTES")]
    replica_alter_log_dirs_throttle: Option<u64>,
    /// The maximum time to wait for moves between log directories to begin, in milliseconds.
    #[arg(long, value_name = "MS")]
    timeout: Option<u64>,
    /// Execute this reassignment in addition to any other ongoing ones.
    #[arg(long)]
    additional: bool,
    /// Reject changes to a partition's replication factor.
    #[arg(long)]
    disallow_replication_factor_change: bool,
    /// Do not modify broker or topic throttles.
    #[arg(long)]
    preserve_throttles: bool,
    /// Print JSON, with --list.
    #[arg(long)]
    json: bool,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    let admin = check(&arguments).map_err(AdminError::Usage).and_then(|()| arguments.nodes.admin());
    let mut admin = match admin {
        Ok(admin) => admin,
        Err(e) => return fail(&e.to_string()),
    };
    match admin::run(carry_out(&mut admin, &arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            // On standard output, as Kafka's tool does.
            let text = match e {
                AdminError::Usage(text) => text,
                e => format!("Error: {}", e.with_class()),
            };
            _ = print(&(text + "\n"));
            ExitCode::FAILURE
        }
    }
}

async fn carry_out(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    if a.list {
        let moves = moves(admin).await?;
        _ = print(&if a.json { as_json(&moves) } else { listed(&moves) });
        return Ok(());
    }
    if a.generate {
        return plan::generate(admin, a).await.map_err(as_error);
    }
    let path = a.reassignment_json_file.as_deref().unwrap_or_else(|| "".as_ref());
    let wanted = plan::read(path).map_err(as_error)?;
    if a.execute || a.cancel {
        crate::output::begin_change();
    }
    if a.execute {
        execute::execute(admin, a, wanted).await
    } else if a.cancel {
        execute::cancel(admin, a, &wanted).await
    } else {
        verify::verify(admin, a, &wanted).await
    }
}

/// What the user gave cannot be used; reported as Kafka's tool does.
fn as_error(e: AdminError) -> AdminError {
    match e {
        AdminError::Usage(text) => AdminError::usage(format!("Error: {text}")),
        e => e,
    }
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    let actions = [
        ("generate", a.generate),
        ("execute", a.execute),
        ("verify", a.verify),
        ("cancel", a.cancel),
        ("list", a.list),
    ];
    let mut given = actions.iter().filter(|(_, given)| *given);
    let (Some((action, _)), None) = (given.next(), given.next()) else {
        let all = actions.map(|(name, _)| format!("--{name}")).join(", ");
        return Err(format!("Command must include exactly one action: {all}"));
    };
    let with_plan: &[&str] = &["execute", "verify", "cancel"];
    // Each option, whether it is given, the actions that need it and those that may have it.
    let options: [(&str, bool, &[&str], &[&str]); 12] = [
        ("reassignment-json-file", a.reassignment_json_file.is_some(), with_plan, with_plan),
        (
            "topics-to-move-json-file",
            a.topics_to_move_json_file.is_some(),
            &["generate"],
            &["generate"],
        ),
        ("broker-list", a.broker_list.is_some(), &["generate"], &["generate"]),
        ("disable-rack-aware", a.disable_rack_aware, &[], &["generate"]),
        ("throttle", a.throttle.is_some(), &[], &["execute"]),
        (
            "replica-alter-log-dirs-throttle",
            a.replica_alter_log_dirs_throttle.is_some(),
            &[],
            &["execute"],
        ),
        ("timeout", a.timeout.is_some(), &[], &["execute", "cancel"]),
        ("additional", a.additional, &[], &["execute"]),
        ("allow-data-loss", a.allow_data_loss, &[], &["cancel"]),
        (
            "disallow-replication-factor-change",
            a.disallow_replication_factor_change,
            &[],
            &["execute"],
        ),
        ("preserve-throttles", a.preserve_throttles, &[], &["verify", "cancel"]),
        ("json", a.json, &[], &["list", "generate", "verify"]),
    ];
    for (option, given, needed, allowed) in options {
        if !given && needed.contains(action) {
            return Err(format!("Missing required argument \"[{option}]\""));
        }
        if given && !allowed.contains(action) {
            return Err(format!("Option \"[{option}]\" can't be used with action \"[{action}]\""));
        }
    }
    Ok(())
}

/// The moves under way.
async fn moves(admin: &mut Admin) -> Result<BTreeMap<TopicPartition, Move>, AdminError> {
    let request = ListPartitionReassignmentsRequest::default();
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let all = response.topics.into_iter().flat_map(|t| {
        let name = t.name;
        t.partitions
            .into_iter()
            .map(move |m| (TopicPartition::new(name.as_str(), m.partition_index), m))
    });
    Ok(all.collect())
}

fn listed(moves: &BTreeMap<TopicPartition, Move>) -> String {
    if moves.is_empty() {
        return "No partition reassignments found.\n".to_owned();
    }
    let some = |what: &str, ids: &[i32]| match ids {
        [] => String::new(),
        ids => format!(" {what}: {}.", args::joined(ids)),
    };
    let line = |(tp, m): (&TopicPartition, &Move)| {
        let (adding, removing) =
            (some("adding", &m.adding_replicas), some("removing", &m.removing_replicas));
        format!("{tp}: replicas: {}.{adding}{removing}\n", args::joined(&m.replicas))
    };
    "Current partition reassignments:\n".to_owned() + &moves.iter().map(line).collect::<String>()
}

fn as_json(moves: &BTreeMap<TopicPartition, Move>) -> String {
    let object = |(tp, m): (&TopicPartition, &Move)| {
        json!({
            "topic": tp.topic,
            "partition": tp.partition,
            "replicas": m.replicas,
            "adding": m.adding_replicas,
            "removing": m.removing_replicas,
        })
    };
    table::json(moves.iter().map(object).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_fit_together() {
        let good = [
            "--list --json",
            "--generate --topics-to-move-json-file f --broker-list 1,2",
            "--execute --reassignment-json-file f --throttle 5 --additional",
            "--verify --reassignment-json-file f --preserve-throttles",
        ];
        let bad = [
            ("--list --verify", "exactly one action: --generate, --execute"),
            ("--execute", "Missing required argument \"[reassignment-json-file]\""),
            ("--list --throttle 5", "\"[throttle]\" can't be used with action \"[list]\""),
        ];
        args::judge(check, "", &good, &bad);
    }

    #[test]
    fn moves_are_listed_with_what_comes_and_goes() {
        let mut moves = BTreeMap::new();
        assert_eq!(listed(&moves), "No partition reassignments found.\n");
        let one = Move {
            partition_index: 0,
            replicas: vec![1, 2, 3],
            adding_replicas: vec![3],
            removing_replicas: Vec::new(),
        };
        moves.insert(TopicPartition::new("t", 0), one);
        let expected = "Current partition reassignments:\nt-0: replicas: 1,2,3. adding: 3.\n";
        assert_eq!(listed(&moves), expected);
    }
}
