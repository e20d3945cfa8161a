//! Finds the cluster's built-in registry for `vltava produce`, in the configs of its brokers.
//!
//! `vltava consume` does not: scripts rely on the Base64 that it prints without a registry.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use tokio::{task::JoinSet, time::timeout};
use vltava_schema::frame::split_frame;

use super::{
    Connection,
    source::{Source, Spans},
};
use crate::{
    admin::{Admin, AdminError, Bootstrap, ClientProperties, configs::Kind, partitions::EARLIEST},
    base::ErrorCode,
    client::settings::Properties,
    config::{
        endpoint::parse_http_listener,
        registry::{EXCLUSIVE, LISTENER, PROTECTION, SHARED},
    },
    wire::api::metadata::DescribeClusterBroker,
};

/// A broker that does not respond must not hold up the partitions of the others for long.
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
const TOPIC_CONFIG: &str = "vltava.registry.topic";
const DEFAULT_TOPIC: &str = "_schemas";
/// How many offsets at the end of a partition are sampled. The last can be transaction markers.
const SAMPLED: i64 = 10;

/// Where the built-in registry is served, and where it stores its schemas.
pub(super) struct Location {
    pub(super) url: String,
    pub(super) topic: String,
}

pub(super) enum Discovery {
    Found(Location),
    Absent,
    /// There is a registry, but for this reason no address.
    Unreachable(String),
    /// For this reason, it is unknown whether there is one.
    Unknown(String),
}

/// `source` is consumed, because a request may be abandoned on its connection.
pub(super) async fn discover(mut source: Source, properties: &Properties) -> Discovery {
    let why = match query_brokers(&mut source.admin, properties).await {
        Ok(found) => return found.map_or(Discovery::Absent, Discovery::Found),
        Err(e) if e.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            "finding it needs DescribeConfigs on the cluster".to_owned()
        }
        Err(e) => e.to_string(),
    };

    match timeout(BROKER_TIMEOUT, has_traces(&mut source)).await {
        Ok(Ok(true)) => Discovery::Unreachable(why),
        _ => Discovery::Unknown(why),
    }
}

/// `None` only if every broker says that it has no registry.
async fn query_brokers(
    admin: &mut Admin,
    properties: &Properties,
) -> Result<Option<Location>, AdminError> {
    // Older brokers cannot list the fenced ones.
    let cluster = match Box::pin(admin.describe_cluster(true)).await {
        Ok(cluster) => cluster,
        Err(_) => Box::pin(admin.describe_cluster(false)).await?,
    };
    let send = |broker| Box::pin(query_broker(broker, properties.clone()));
    let mut calls: JoinSet<_> = cluster.brokers.into_iter().map(send).collect();

    let mut outcome = Ok(None);
    while let Some(joined) = calls.join_next().await {
        match joined.map_err(|e| AdminError::usage(e.to_string()))? {
            found @ Ok(Some(_)) => return found,
            other => outcome = outcome.and(other),
        }
    }
    outcome
}

async fn query_broker(
    broker: DescribeClusterBroker,
    properties: Properties,
) -> Result<Option<Location>, AdminError> {
    let id = broker.broker_id.to_string();
    let down = || AdminError::usage(format!("broker {id}, which may serve it, does not respond"));
    if broker.is_fenced {
        return Err(down());
    }

    let address = Bootstrap::Servers(format!("{}:{}", in_brackets(&broker.host), broker.port));
    let properties = ClientProperties::of(properties).map_err(AdminError::Usage)?;
    let mut admin = Admin::new(&address, properties)?.silent();
    let configs = timeout(BROKER_TIMEOUT, Box::pin(admin.configs(Kind::Broker, &id, false))).await;
    let configs = configs.map_err(|_| down())??;

    let value = |name: &str| {
        let entry = configs.iter().find(|entry| entry.name == name)?;
        entry.value.as_ref().map(|value| value.trim().to_owned())
    };
    let topic = value(TOPIC_CONFIG).unwrap_or_else(|| DEFAULT_TOPIC.to_owned());
    let url = value(LISTENER).and_then(|listener| url_of(&listener, &broker.host));
    Ok(url.map(|url| Location { url, topic }))
}

/// Whether the registry's own topic, `store`, proves that `topic` has no subject. That needs neither
/// the registry's port nor credentials for it, which a user of plain topics may not have.
pub(super) async fn lacks_subjects(
    topic: &str,
    store: &str,
    connection: &Connection,
    properties: &Properties,
) -> Result<bool, String> {
    // The first schema creates it.
    let mut admin = Source::open(topic, connection, properties).await?.admin;
    let names = BTreeSet::from([store]);
    let known = Box::pin(admin.metadata(Some(&names))).await.map_err(|e| e.to_string())?;
    if known.topics.iter().any(|found| found.error_code == ErrorCode::UnknownTopicOrPartition) {
        return Ok(true);
    }

    let mut source = Source::open(store, connection, properties).await?;
    let partitions: Vec<_> = (0..source.partitions).collect();
    let starts = source.offsets(&partitions, Some(EARLIEST)).await?;
    let ends = source.offsets(&partitions, None).await?;

    // The keys are JSON, in which the name of a topic has no escapes.
    let subjects = ["key", "value"].map(|part| format!("\"{topic}-{part}\""));
    for (index, end) in ends {
        let mut next = starts[&index];
        while next < end {
            for part in source.fetch(&Spans::from([(index, next..end)])).await? {
                for message in part.messages() {
                    let key = message.map_err(|e| e.to_string())?.record.key;
                    let key = String::from_utf8_lossy(key.unwrap_or_default());
                    if subjects.iter().any(|subject| key.contains(subject.as_str())) {
                        return Ok(false);
                    }
                }
                next = part.next;
            }
        }
    }
    Ok(true)
}

fn in_brackets(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// The loopback address of a distant broker would be another registry here.
fn url_of(listener: &str, broker_host: &str) -> Option<String> {
    let (host, port) = parse_http_listener(listener).ok()?;
    let is_loopback =
        |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let is_wildcard = host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    let is_distant = is_loopback(&host) && !is_loopback(broker_host);

    let host = if is_wildcard || is_distant { broker_host } else { &host };
    let scheme = if listener.to_lowercase().starts_with("https:") { "https" } else { "http" };
    Some(format!("{scheme}://{}:{port}", in_brackets(host)))
}

/// Whether the cluster has the registry's topic, or the newest records have schema ids.
async fn has_traces(source: &mut Source) -> Result<bool, String> {
    let configs = Box::pin(source.admin.configs(Kind::Topic, DEFAULT_TOPIC, false)).await;
    let mark = configs.into_iter().flatten().find(|entry| entry.name == PROTECTION);
    if mark.is_some_and(|entry| matches!(entry.value.as_deref(), Some(EXCLUSIVE | SHARED))) {
        return Ok(true);
    }

    let partitions: Vec<_> = (0..source.partitions).collect();
    let starts = source.offsets(&partitions, Some(EARLIEST)).await?;
    let ends = source.offsets(&partitions, None).await?;
    let lasts =
        ends.into_iter().map(|(index, end)| (index, starts[&index].max(end - SAMPLED)..end));
    let spans: Spans = lasts.filter(|(_, span)| !span.is_empty()).take(3).collect();

    // Longs and UUIDs can look framed.
    let is_framed = |value: &[u8]| !matches!(value.len(), 8 | 16) && split_frame(value).is_some();
    let parts = source.fetch(&spans).await?;
    let mut messages = parts.iter().flat_map(|part| part.messages()).flatten();
    Ok(messages.any(|message| message.record.value.is_some_and(is_framed)))
}
