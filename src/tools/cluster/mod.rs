//! `kafka-cluster`: the cluster's id, the removal of nodes that are gone for good, the endpoints of
//! its nodes and what they serve (`ClusterTool`).

pub mod versions;

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, Parser, Subcommand};
use serde_json::{Value, json};

use super::{
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties},
    output::{finish, note, print},
    table,
};
use crate::{
    base::ErrorCode,
    wire::{
        api::{
            cluster::{UnregisterBrokerRequest, UnregisterControllerRequest},
            metadata::{DescribeClusterBroker, DescribeClusterResponse, MetadataResponseTopic},
        },
        manage::{ManageRequest, action},
    },
};

/// The Kafka cluster tool.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Get information about the ID of a cluster.
    ClusterId(ClusterId),
    /// Unregister a broker.
    Unregister(Unregister),
    /// Unregister a controller that is no longer a quorum voter.
    UnregisterController(UnregisterController),
    /// List endpoints.
    ListEndpoints(ListEndpoints),
    /// Print the API versions that each node supports.
    ApiVersions(ApiVersions),
}

#[derive(Debug, Args)]
struct ClusterId {
    #[command(flatten)]
    client: Client,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct Client {
    #[command(flatten)]
    connection: Connection,
    /// (DEPRECATED) The same as --command-config.
    #[arg(long, value_name = "CONFIG", conflicts_with = "command_config")]
    config: Option<PathBuf>,
    /// A property file with the client's configuration.
    #[arg(short = 'c', long, value_name = "COMMAND_CONFIG")]
    command_config: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Connection {
    /// A list of host:port pairs of brokers.
    #[arg(short = 'b', long, value_name = "BOOTSTRAP_SERVER")]
    bootstrap_server: Option<String>,
    /// A list of host:port pairs of controllers.
    #[arg(short = 'C', long, value_name = "BOOTSTRAP_CONTROLLER")]
    bootstrap_controller: Option<String>,
}

#[derive(Debug, Args)]
struct Unregister {
    #[command(flatten)]
    client: Client,
    /// The ID of the broker to unregister.
    #[arg(short = 'i', long, value_name = "ID", allow_negative_numbers = true)]
    id: i32,
    /// Proceed even if no other active broker has a complete replica of a deleted topic. Its
    /// undelete may then be impossible.
    #[arg(long)]
    lose_deleted_topics: bool,
}

#[derive(Debug, Args)]
struct UnregisterController {
    #[command(flatten)]
    client: Client,
    /// The ID of the controller to unregister.
    #[arg(short = 'i', long, value_name = "ID", allow_negative_numbers = true)]
    id: i32,
}

#[derive(Debug, Args)]
struct ListEndpoints {
    #[command(flatten)]
    client: Client,
    /// Whether to include fenced brokers when listing broker endpoints.
    #[arg(long)]
    include_fenced_brokers: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct ApiVersions {
    #[command(flatten)]
    client: Client,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the tool.
pub fn run(a: &Arguments) -> ExitCode {
    finish(carry_out(&a.command).map_err(|e| e.with_class()))
}

fn carry_out(command: &Command) -> Result<String, AdminError> {
    let client = match command {
        Command::ClusterId(c) => &c.client,
        Command::Unregister(u) => &u.client,
        Command::UnregisterController(u) => &u.client,
        Command::ListEndpoints(l) => &l.client,
        Command::ApiVersions(a) => &a.client,
    };
    if client.config.is_some() {
        _ = print(
            "Option --config has been deprecated and will be removed in a future version. Use \
             --command-config instead.\n",
        );
    }
    let mut admin = client.admin()?;
    let out = match command {
        Command::ClusterId(c) => {
            let id = admin::run(admin.describe_cluster(false))?.cluster_id;
            match c.json {
                true => table::json(json!({ "clusterId": id })),
                false => format!("Cluster ID: {id}\n"),
            }
        }
        Command::ApiVersions(a) => admin::run(versions::of_all_nodes(&mut admin, a.json))?,
        Command::Unregister(u) => unregister(&mut admin, u.id, u.lose_deleted_topics)?,
        Command::UnregisterController(u) => unregister_controller(&mut admin, u.id)?,
        Command::ListEndpoints(l) => {
            let controllers = admin.speaks_to_controllers();
            if l.include_fenced_brokers && controllers {
                return Err(AdminError::Usage(
                    "The option --include-fenced-brokers is only supported with \
                     --bootstrap-server option"
                        .to_owned(),
                ));
            }
            let cluster = admin::run(admin.describe_cluster(l.include_fenced_brokers))?;
            match l.json {
                true => table::json(endpoint_objects(&cluster, controllers)),
                false => endpoints(&cluster, controllers),
            }
        }
    };
    Ok(out)
}

impl Client {
    fn admin(&self) -> Result<Admin, AdminError> {
        let file = self.command_config.as_deref().or(self.config.as_deref());
        let properties = ClientProperties::read(file).map_err(AdminError::Usage)?;
        let bootstrap = match &self.connection {
            Connection { bootstrap_controller: Some(text), .. } => {
                Bootstrap::Controllers(text.clone())
            }
            other => Bootstrap::Servers(other.bootstrap_server.clone().unwrap_or_default()),
        };
        Admin::new(&bootstrap, properties)
    }
}

/// A warning if partitions have their only in-sync replica on `broker`.
fn sole_replicas(topics: &[MetadataResponseTopic], broker: i32) -> Option<String> {
    let mut sole = topics.iter().flat_map(|topic| {
        let here = topic
            .partitions
            .iter()
            .filter(|p| p.replica_nodes == [broker] || p.isr_nodes == [broker]);
        here.map(|p| format!("{}-{}", topic.name.as_deref().unwrap_or_default(), p.partition_index))
    });
    let first = sole.next()?;
    Some(format!(
        "WARNING: broker {broker} has the only in-sync replica of {} partition(s), such as \
         {first}. They are offline until it registers again. To remove a broker without losing \
         records, start it and run `vltava decommission {broker}`.",
        sole.count() + 1
    ))
}

/// Fails if an undelete needs `broker`. UnregisterBroker has no field to override such a check, so
/// the controller cannot make it.
async fn check_deleted_topics(admin: &Admin, broker: i32) -> Result<(), AdminError> {
    let request =
        ManageRequest { action: action::CHECK_UNREGISTER, node: broker, ..Default::default() };
    let blockers = match admin.manager().manage(&request).await {
        Ok(response) => {
            let names: Vec<_> = response.deleted.iter().map(|topic| &*topic.name).collect();
            if response.blockers.is_empty() && !names.is_empty() {
                note(&format!(
                    "WARNING: broker {broker} has the only complete replicas of the deleted \
                     topic(s) {}. Keep its disks while you may still undelete them.",
                    names.join(", ")
                ));
            }
            response.blockers
        }
        // Such a cluster keeps no deleted topics.
        Err(AdminError::Unsupported(_)) => return Ok(()),
        // UnregisterBroker needs the same permission, and scripts know its error.
        Err(e) if e.code() == Some(ErrorCode::ClusterAuthorizationFailed) => return Ok(()),
        Err(e) if e.code() == Some(ErrorCode::InvalidRequest) => {
            note(&format!(
                "WARNING: a node before version 0.6.0 cannot check whether broker {broker} has the \
                 only replica of a deleted topic. Keep its disks while `vltava undelete` lists any."
            ));
            return Ok(());
        }
        Err(e) => return Err(e),
    };

    blockers.first().map_or(Ok(()), |why| {
        Err(AdminError::Usage(format!(
            "Cannot unregister broker {broker}: {why}. Start such a broker, restore or purge the \
             topics with `vltava undelete`, or pass --lose-deleted-topics."
        )))
    })
}

fn unregister(
    admin: &mut Admin,
    broker_id: i32,
    lose_deleted_topics: bool,
) -> Result<String, AdminError> {
    crate::output::begin_change();

    // Controllers do not describe topics.
    let topics = admin::run(async {
        let topics = if admin.speaks_to_controllers() {
            Vec::new()
        } else {
            crate::output::accept(admin.visible_topics(None).await?)
        };
        if !lose_deleted_topics {
            check_deleted_topics(admin, broker_id).await?;
        }
        let request = UnregisterBrokerRequest { broker_id };
        Ok((topics, admin.call(&request, |r| r.error_code).await))
    });
    let (topics, response) = topics?;
    match response {
        Ok(response) => {
            AdminError::check(response.error_code, response.error_message)?;
            sole_replicas(&topics, broker_id).inspect(|warning| note(warning));
            Ok(format!("Broker {broker_id} is no longer registered.\n"))
        }
        Err(AdminError::Unsupported(_)) => {
            Ok("The target cluster does not support the broker unregistration API.\n".to_owned())
        }
        Err(e) => Err(e),
    }
}

/// Has the cluster forget a controller that is no voter, and says so.
///
/// # Errors
/// See [`AdminError`].
pub(super) fn unregister_controller(
    admin: &mut Admin,
    controller_id: i32,
) -> Result<String, AdminError> {
    let request = UnregisterControllerRequest { controller_id };
    let response = admin::run(admin.call(&request, |r| r.error_code))?;
    AdminError::check(response.error_code, response.error_message)?;
    Ok(format!("Controller {controller_id} is no longer registered.\n"))
}

/// The role of the nodes, and whether one is fenced.
fn kind_and_state(node: &DescribeClusterBroker, controllers: bool) -> (&str, &str) {
    let kind = if controllers { "controller" } else { "broker" };
    (kind, if node.is_fenced { "fenced" } else { "unfenced" })
}

fn endpoint_objects(cluster: &DescribeClusterResponse, controllers: bool) -> Vec<Value> {
    let object = |n: &DescribeClusterBroker| {
        let (kind, state) = kind_and_state(n, controllers);
        json!({
            "id": n.broker_id,
            "host": n.host,
            "port": n.port,
            "rack": n.rack,
            // Controllers are never fenced.
            "state": (!controllers).then_some(state),
            "endpointType": kind,
        })
    };
    cluster.brokers.iter().map(object).collect()
}

fn endpoints(cluster: &DescribeClusterResponse, controllers: bool) -> String {
    let nodes = &cluster.brokers;
    let length = |text: &str| text.chars().count();
    let host_width = nodes.iter().map(|n| length(&n.host)).max().unwrap_or(100);
    let racks = nodes.iter().filter_map(|n| n.rack.as_deref());
    let rack_width = racks.map(length).max().unwrap_or(10);
    let line = |id: &str, host: &str, port: &str, rack: &str, state: &str, kind: &str| {
        let state = if controllers { String::new() } else { format!("{state:<10} ") };
        format!("{id:<10} {host:<host_width$} {port:<10} {rack:<rack_width$} {state}{kind:<15}\n")
    };
    let each = nodes.iter().map(|n: &DescribeClusterBroker| {
        let (kind, state) = kind_and_state(n, controllers);
        // Java prints a rack that is not there as "null".
        let rack = n.rack.as_deref().unwrap_or("null");
        line(&n.broker_id.to_string(), &n.host, &n.port.to_string(), rack, state, kind)
    });
    let head = line("ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE");
    std::iter::once(head).chain(each).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_a_table_of_fixed_columns() {
        let broker = |broker_id, rack: Option<&str>| DescribeClusterBroker {
            broker_id,
            host: "localhost".to_owned(),
            port: 9092,
            rack: rack.map(str::to_owned),
            is_fenced: broker_id == 2,
        };
        let cluster = DescribeClusterResponse {
            brokers: vec![broker(1, Some("a-long-rack")), broker(2, None)],
            ..Default::default()
        };
        let expected = "\
ID         HOST      PORT       RACK        STATE      ENDPOINT_TYPE  \n\
1          localhost 9092       a-long-rack unfenced   broker         \n\
2          localhost 9092       null        fenced     broker         \n";
        assert_eq!(endpoints(&cluster, false), expected);
        assert!(
            endpoints(&cluster, true)
                .starts_with("ID         HOST      PORT       RACK        ENDPOINT_TYPE  \n1 ")
        );
    }
}
