//! `kafka-metadata-quorum`: shows the controllers' quorum and changes its voters
//! (`MetadataQuorumCommand`).

mod add;

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

use clap::{Args, Parser, Subcommand};
use serde_json::Value;

use self::add::NewController;
use super::{
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties},
    cluster::unregister_controller,
    output::{finish, print},
    table::{self, Cell},
};
use crate::{
    base::{ErrorCode, Uuid, ports::Clock as _},
    os::OsClock,
    wire::api::quorum::{
        AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, QuorumListener,
        QuorumNode, QuorumPartition, QuorumPartitionRequest, QuorumReplica, QuorumTopicRequest,
        RemoveRaftVoterRequest,
    },
};

const METADATA_TOPIC: &str = "__cluster_metadata";
/// What the first line of the status is about.
const CLUSTER_ID: &str = "ClusterId:";
/// A voter that has not caught up for so long has missed several heartbeats.
const STALE_MS: u64 = 2_000;

/// This tool describes kraft metadata quorum status.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true)]
pub struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// Property file containing configs to be passed to the client. For add-controller, use the
    /// configuration file of the controller to add.
    #[arg(long, value_name = "COMMAND_CONFIG")]
    command_config: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Connection {
    /// A comma-separated list of host:port pairs of brokers.
    #[arg(long, value_name = "BOOTSTRAP_SERVER")]
    bootstrap_server: Option<String>,
    /// A comma-separated list of host:port pairs of controllers.
    #[arg(long, value_name = "BOOTSTRAP_CONTROLLER")]
    bootstrap_controller: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Describe the metadata quorum info.
    Describe(Describe),
    /// Add a controller to the KRaft controller cluster.
    AddController(AddController),
    /// Remove a controller from the KRaft controller cluster.
    RemoveController(RemoveController),
}

#[derive(Debug, Args)]
struct Describe {
    /// A short summary of the quorum.
    #[arg(long)]
    status: bool,
    /// Show the replication progress of each controller and broker.
    #[arg(long)]
    replication: bool,
    /// Print timestamps as elapsed time. Only with --replication.
    #[arg(long)]
    human_readable: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct AddController {
    /// Print what would be done, but do not do it.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
struct RemoveController {
    /// The id of the controller to remove.
    #[arg(short = 'i', long, value_name = "CONTROLLER_ID", allow_negative_numbers = true)]
    controller_id: i32,
    /// The directory ID of the controller to remove.
    #[arg(short = 'd', long, value_name = "CONTROLLER_DIRECTORY_ID", allow_hyphen_values = true)]
    controller_directory_id: String,
    /// Print what would be done, but do not do it.
    #[arg(long)]
    dry_run: bool,
    /// Also unregister the controller after removing it.
    #[arg(long)]
    unregister: bool,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    finish(carry_out(a).map_err(|e| e.with_class()))
}

fn carry_out(arguments: &Arguments) -> Result<String, AdminError> {
    let usage = |text: &str| AdminError::Usage(text.to_owned());
    let file = arguments.command_config.as_deref();
    if let Command::AddController(_) = arguments.command {
        file.ok_or_else(|| {
            usage(
                "You must supply the configuration file of the controller you are adding when \
                 using add-controller.",
            )
        })?;
    }
    let properties = ClientProperties::read(file).map_err(AdminError::Usage)?;
    let all = properties.all.clone();
    let bootstrap = match &arguments.connection {
        Connection { bootstrap_controller: Some(text), .. } => Bootstrap::Controllers(text.clone()),
        other => Bootstrap::Servers(other.bootstrap_server.clone().unwrap_or_default()),
    };
    let mut admin = Admin::new(&bootstrap, properties)?;
    match &arguments.command {
        Command::Describe(d) => match (d.status, d.replication) {
            (true, true) => Err(usage(
                "Only one of --status or --replication should be specified with describe \
                 sub-command",
            )),
            (false, false) => Err(usage(
                "One of --status or --replication must be specified with describe sub-command",
            )),
            (true, false) if d.human_readable => {
                Err(usage("The option --human-readable is only supported along with --replication"))
            }
            (true, false) => admin::run(status(&mut admin, d.json)),
            (false, true) => admin::run(replication(&mut admin, d.human_readable, d.json)),
        },
        Command::AddController(a) => {
            let controller = NewController::of(&all)?;
            if !a.dry_run {
                admin::run(add(&mut admin, &controller))?;
            }
            let verb = if a.dry_run { "DRY RUN of adding" } else { "Added" };
            Ok(format!("{verb} {controller}\n"))
        }
        Command::RemoveController(r) => {
            if r.controller_id < 0 {
                let id = r.controller_id;
                return Err(AdminError::Usage(format!("Invalid negative --controller-id: {id}")));
            }
            let directory: Uuid = r.controller_directory_id.parse().map_err(|e| {
                AdminError::Usage(format!("Failed to parse --controller-directory-id: {e}"))
            })?;
            if !r.dry_run {
                admin::run(remove(&mut admin, r.controller_id, directory))?;
            }
            let verb = if r.dry_run { "DRY RUN of removing" } else { "Removed" };
            let id = r.controller_id;
            _ = print(&format!("{verb} KRaft controller {id} with directory id {directory}\n"));
            if !r.unregister {
                return Ok(String::new());
            }
            if r.dry_run {
                return Ok(format!("DRY RUN of unregistering KRaft controller {id}\n"));
            }
            match unregister_controller(&mut admin, id) {
                Ok(_) => Ok(format!("Unregistered KRaft controller {id}\n")),
                Err(e) => Err(AdminError::Usage(format!(
                    "Failed to unregister controller {id}: {e}. To unregister the controller from \
                     the cluster, run `kafka-cluster.sh unregister-controller --id {id}`."
                ))),
            }
        }
    }
}

/// The quorum: its one partition, and where its voters are.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn describe(
    admin: &mut Admin,
) -> Result<(QuorumPartition, BTreeMap<i32, QuorumNode>), AdminError> {
    let request = DescribeQuorumRequest {
        topics: vec![QuorumTopicRequest {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![QuorumPartitionRequest { partition_index: 0 }],
        }],
    };
    let error = |r: &DescribeQuorumResponse| match r.error_code {
        ErrorCode::None => partition(r).map_or(ErrorCode::None, |p| p.error_code),
        code => code,
    };
    let response = admin.call(&request, error).await?;
    AdminError::check(response.error_code, response.error_message.clone())?;
    let found = partition(&response).cloned().ok_or_else(|| {
        AdminError::Usage(format!("The response does not describe {METADATA_TOPIC}-0"))
    })?;
    AdminError::check(found.error_code, found.error_message.clone())?;
    Ok((found, response.nodes.into_iter().map(|n| (n.node_id, n)).collect()))
}

fn partition(response: &DescribeQuorumResponse) -> Option<&QuorumPartition> {
    response.topics.first()?.partitions.first()
}

fn leader_of(quorum: &QuorumPartition) -> Result<&QuorumReplica, AdminError> {
    let leader = quorum.current_voters.iter().find(|v| v.replica_id == quorum.leader_id);
    leader.ok_or_else(|| AdminError::Usage("The quorum has no leader among its voters".to_owned()))
}

async fn status(admin: &mut Admin, as_json: bool) -> Result<String, AdminError> {
    let cluster_id = admin.describe_cluster(false).await?.cluster_id;
    let (quorum, nodes) = describe(admin).await?;
    let lines = status_lines(&cluster_id, &quorum, &nodes)?;
    Ok(if as_json { status_json(&lines) } else { status_text(&lines) })
}

/// What the status says, by label. But for the id of the cluster, all values are JSON.
type Status = [(&'static str, String); 8];

fn status_text(lines: &Status) -> String {
    lines.iter().map(|(label, value)| format!("{label:<24}{value}\n")).collect()
}

fn status_json(lines: &Status) -> String {
    let value = |text: &String| serde_json::from_str(text).unwrap_or_else(|_| text.clone().into());
    let pairs = lines.iter().map(|(label, text)| {
        let value = if *label == CLUSTER_ID { text.clone().into() } else { value(text) };
        (table::key(label), value)
    });
    table::json(pairs.collect::<serde_json::Map<String, Value>>())
}

/// The voter that `MaxFollowerLagTimeMs` is about, if one is stale. Kafka goes by the shortest log,
/// but our idle quorum writes no records, so a stopped voter's log is as long as the others.
fn stalest<'a>(leader: &QuorumReplica, voters: &'a [QuorumReplica]) -> Option<&'a QuorumReplica> {
    let oldest = voters.iter().min_by_key(|voter| voter.last_caught_up_timestamp)?;
    let age_ms = leader.last_caught_up_timestamp.abs_diff(oldest.last_caught_up_timestamp);
    (age_ms >= STALE_MS).then_some(oldest)
}

fn status_lines(
    cluster_id: &str,
    quorum: &QuorumPartition,
    nodes: &BTreeMap<i32, QuorumNode>,
) -> Result<Status, AdminError> {
    let leader = leader_of(quorum)?;
    let shortest = quorum.current_voters.iter().min_by_key(|v| v.log_end_offset).unwrap_or(leader);
    let slowest = stalest(leader, &quorum.current_voters).unwrap_or(shortest);
    let lag_ms = if slowest.replica_id == leader.replica_id {
        0
    } else if leader.last_caught_up_timestamp >= 0 && slowest.last_caught_up_timestamp >= 0 {
        leader.last_caught_up_timestamp - slowest.last_caught_up_timestamp
    } else {
        -1
    };
    let shown = |list: &[QuorumReplica]| {
        let each = list.iter().map(|r| replica(r, nodes.get(&r.replica_id)));
        format!("[{}]", each.collect::<Vec<_>>().join(", "))
    };
    Ok([
        (CLUSTER_ID, cluster_id.to_owned()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", (leader.log_end_offset - shortest.log_end_offset).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", shown(&quorum.current_voters)),
        ("CurrentObservers:", shown(&quorum.observers)),
    ])
}

fn replica(r: &QuorumReplica, node: Option<&QuorumNode>) -> String {
    let mut out = format!("{{\"id\": {}", r.replica_id);
    if !r.replica_directory_id.is_zero() {
        out += &format!(", \"directoryId\": \"{}\"", r.replica_directory_id);
    }
    let listeners = node.map(|n| n.listeners.as_slice()).unwrap_or_default();
    if !listeners.is_empty() {
        let each = listeners.iter().map(|l| format!("\"{}\"", shown_endpoint(l)));
        out += &format!(", \"endpoints\": [{}]", each.collect::<Vec<_>>().join(", "));
    }
    out + "}"
}

fn shown_endpoint(l: &QuorumListener) -> String {
    let host = if l.host.contains(':') { format!("[{}]", l.host) } else { l.host.clone() };
    format!("{}://{host}:{}", l.name, l.port)
}

async fn replication(admin: &mut Admin, human: bool, as_json: bool) -> Result<String, AdminError> {
    let (quorum, _) = describe(admin).await?;
    let now = OsClock::new().now().wall_ms;
    let rows = replicas(&quorum, human.then_some(now))?;
    Ok(match as_json {
        true => table::json(rows.iter().map(|r| table::object(&REPLICAS, r)).collect::<Vec<_>>()),
        false => table::pretty(REPLICAS, &rows),
    })
}

const REPLICAS: [&str; 7] = [
    "NodeId",
    "DirectoryId",
    "LogEndOffset",
    "Lag",
    "LastFetchTimestamp",
    "LastCaughtUpTimestamp",
    "Status",
];

/// A row a replica; with `now_ms` times are shown as elapsed time.
fn replicas(quorum: &QuorumPartition, now_ms: Option<i64>) -> Result<Vec<[Cell; 7]>, AdminError> {
    let leader = leader_of(quorum)?;
    let others = quorum.current_voters.iter().filter(|v| v.replica_id != quorum.leader_id);
    let rows = std::iter::once((leader, "Leader"))
        .chain(others.map(|v| (v, "Follower")))
        .chain(quorum.observers.iter().map(|o| (o, "Observer")))
        .map(|(r, status)| {
            Ok([
                r.replica_id.into(),
                r.replica_directory_id.to_string().into(),
                r.log_end_offset.into(),
                (leader.log_end_offset - r.log_end_offset).into(),
                time(r.last_fetch_timestamp, "last fetch", now_ms)?,
                time(r.last_caught_up_timestamp, "last caught up", now_ms)?,
                status.into(),
            ])
        });
    rows.collect()
}

fn time(at_ms: i64, what: &str, now_ms: Option<i64>) -> Result<Cell, AdminError> {
    match now_ms {
        _ if at_ms < 0 => Ok(Cell::Number(-1)),
        None => Ok(at_ms.into()),
        Some(now) if at_ms > 0 && at_ms <= now => Ok(format!("{} ms ago", now - at_ms).into()),
        Some(now) => Err(AdminError::Usage(format!(
            "Error while computing relative time, possible drift in system clock.\n\
             Current timestamp is {now}, {what} timestamp is {at_ms}"
        ))),
    }
}

async fn add(admin: &mut Admin, controller: &NewController) -> Result<(), AdminError> {
    let request = AddRaftVoterRequest {
        voter_id: controller.id,
        voter_directory_id: controller.directory_id,
        listeners: controller.listeners.clone(),
        timeout_ms: 60_000,
        ..Default::default()
    };
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)
}

async fn remove(admin: &mut Admin, id: i32, directory: Uuid) -> Result<(), AdminError> {
    let request = RemoveRaftVoterRequest {
        voter_id: id,
        voter_directory_id: directory,
        ..Default::default()
    };
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum() -> (QuorumPartition, BTreeMap<i32, QuorumNode>) {
        let replica = |id, end, fetch, caught_up| QuorumReplica {
            replica_id: id,
            replica_directory_id: Uuid([u8::try_from(id).unwrap(); 16]),
            log_end_offset: end,
            last_fetch_timestamp: fetch,
            last_caught_up_timestamp: caught_up,
        };
        let observer = QuorumReplica { replica_directory_id: Uuid::ZERO, ..replica(4, 8, 60, -1) };
        let partition = QuorumPartition {
            leader_id: 2,
            leader_epoch: 7,
            high_watermark: 10,
            current_voters: vec![replica(1, 9, 90, 80), replica(2, 10, 100, 100)],
            observers: vec![observer],
            ..Default::default()
        };
        let listener = |id: i32| QuorumListener {
            name: "CONTROLLER".to_owned(),
            host: if id == 1 { "::1".to_owned() } else { "two".to_owned() },
            port: 9093,
        };
        let node = |id| (id, QuorumNode { node_id: id, listeners: vec![listener(id)] });
        (partition, BTreeMap::from([node(1), node(2)]))
    }

    #[test]
    fn the_status_is_kafkas_text() {
        let (quorum, nodes) = quorum();
        let lines = status_lines("7", &quorum, &nodes).unwrap();
        let text = status_text(&lines);
        let expected = "ClusterId:              7
LeaderId:               2
LeaderEpoch:            7
HighWatermark:          10
MaxFollowerLag:         1
MaxFollowerLagTimeMs:   20
CurrentVoters:          [{\"id\": 1, \"directoryId\": \"AQEBAQEBAQEBAQEBAQEBAQ\", \"endpoints\": \
                        [\"CONTROLLER://[::1]:9093\"]}, {\"id\": 2, \"directoryId\": \
                        \"AgICAgICAgICAgICAgICAg\", \"endpoints\": [\"CONTROLLER://two:9093\"]}]
CurrentObservers:       [{\"id\": 4}]
";
        assert_eq!(text, expected);
        let read: Value = serde_json::from_str(&status_json(&lines)).unwrap();
        assert_eq!((&read["clusterId"], &read["leaderId"]), (&"7".into(), &2.into()));
        assert_eq!(read["currentVoters"][1]["endpoints"][0], "CONTROLLER://two:9093");
    }

    #[test]
    fn the_table_has_leader_followers_observers() {
        let (quorum, _) = quorum();
        let text = table::pretty(REPLICAS, &replicas(&quorum, Some(110)).unwrap());
        let rows: Vec<Vec<&str>> =
            text.lines().map(|l| l.split('\t').map(str::trim).collect()).collect();
        assert_eq!(rows[0][5..], ["LastCaughtUpTimestamp", "Status", ""]);
        assert_eq!(rows[1][2..], ["10", "0", "10 ms ago", "10 ms ago", "Leader", ""]);
        assert_eq!(rows[2][2..], ["9", "1", "20 ms ago", "30 ms ago", "Follower", ""]);
        assert_eq!(rows[3][2..], ["8", "2", "50 ms ago", "-1", "Observer", ""]);
        let drift = replicas(&quorum, Some(50)).unwrap_err().to_string();
        assert!(drift.contains("possible drift in system clock"), "{drift}");
    }
}
