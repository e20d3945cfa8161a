//! The connection to the source: it must lead to the same cluster as before, and to a broker whose
//! metadata is current.
//!
//! An address proves nothing, as it can be given to a new, empty cluster. So the mirror pins the
//! source's cluster id, and nothing is read from a cluster with another.
//!
//! A broker that is cut off from its controllers goes on naming itself as the leader. The others
//! have fenced it, so their list of brokers differs from its own. One of them is queried for that
//! list between two looks, in the background: a frozen one must not delay the look.

use std::{collections::BTreeSet, fmt, time::Duration};

use tokio::task::JoinSet;

use super::{
    holders::addresses,
    view::{View, broker_ids, brokers_request},
};
use crate::{
    admin::{Address, Admin, AdminError},
    base::Uuid,
    wire::api::metadata::MetadataResponse,
};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Why the source cannot be read.
#[derive(Debug)]
pub enum SourceError {
    /// Another cluster has its address. The text says how that shows.
    Replaced(String),
    Failed(AdminError),
}

impl From<AdminError> for SourceError {
    fn from(error: AdminError) -> Self {
        Self::Failed(error)
    }
}

impl fmt::Display for SourceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replaced(how) => write!(
                f,
                "another cluster has the source's address: {how}. Nothing is copied or deleted, \
                 and the topics here may be the last copy"
            ),
            Self::Failed(error) => error.fmt(f),
        }
    }
}

/// A broker's response to a probe.
#[derive(Debug)]
struct Probe {
    client: Admin,
    broker: i32,
    address: Address,
    response: MetadataResponse,
}

impl Probe {
    /// Whether this broker should be queried instead of the one that gave `own`. Current metadata
    /// lists only brokers that are current too, so if a listed one disagrees, `own` is the old one.
    fn supersedes(&self, own: &MetadataResponse) -> bool {
        let brokers = broker_ids(own);
        let mut partitions = own.topics.iter().flat_map(|topic| &topic.partitions);
        // A Vltava broker that is cut off names no leader for its own partitions.
        let is_suspect =
            broker_ids(&self.response) != brokers || partitions.any(|p| p.leader_id < 0);
        is_suspect && self.response.cluster_id == own.cluster_id && brokers.contains(&self.broker)
    }
}

/// A client of the source.
#[derive(Debug)]
pub(crate) struct Remote {
    admin: Admin,
    /// Has at most one task.
    probe: JoinSet<Option<Probe>>,
    probes: usize,
}

impl Remote {
    pub(crate) fn new(admin: Admin) -> Self {
        Self { admin, probe: JoinSet::new(), probes: 0 }
    }

    /// The source as it is now, if it has the cluster id `pinned`.
    pub(crate) async fn view(&mut self, pinned: Option<&str>) -> Result<View<'_>, SourceError> {
        let mut metadata = self.admin.metadata(None).await?;

        let probe = self.probe.try_join_next().and_then(Result::ok).flatten();
        if let Some(probe) = probe.as_ref().filter(|probe| probe.supersedes(&metadata)) {
            self.admin.switch_to(&probe.address.0, probe.address.1);
            metadata = self.admin.metadata(None).await?;
        }

        let id = metadata.cluster_id.as_deref().unwrap_or_default();
        if let Some(pinned) = pinned.filter(|pinned| *pinned != id) {
            let how = format!("its cluster id is {id}, and the mirror is of {pinned}");
            return Err(SourceError::Replaced(how));
        }

        self.start_probe(&metadata, probe.map(|probe| probe.client));
        Ok(View::of_source(&mut self.admin, metadata))
    }

    fn start_probe(&mut self, metadata: &MetadataResponse, client: Option<Admin>) {
        let brokers = addresses(metadata);
        if !self.probe.is_empty() || brokers.is_empty() {
            return;
        }

        self.probes = (self.probes + 1) % brokers.len();
        let Some((broker, address)) = brokers.into_iter().nth(self.probes) else { return };
        let once = || self.admin.with_properties(self.admin.properties().clone().within(0));
        let mut client = client.unwrap_or_else(once);
        self.probe.spawn(async move {
            let request = brokers_request();
            let steps = client.steps();
            let call = Box::pin(client.call_node(&address, &request));
            let response = steps.within(PROBE_TIMEOUT, call).await;
            Some(Probe { response: response.ok()?.ok()?, client, broker, address })
        });
    }
}

/// The cluster id to pin for a mirror that has none, as one of Vltava 0.4.0. The topics that are
/// copied so far, with the ids `copied`, show whether `there` is their source.
pub(crate) fn adopt(
    there: &MetadataResponse,
    copied: &BTreeSet<Uuid>,
) -> Result<String, SourceError> {
    let id = there.cluster_id.clone().unwrap_or_default();
    if copied.is_empty() || there.topics.iter().any(|topic| copied.contains(&topic.topic_id)) {
        return Ok(id);
    }
    Err(SourceError::Replaced(format!(
        "its cluster id is {id}, and it has none of the mirror topics"
    )))
}
