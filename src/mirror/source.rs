//! The source of a mirror, as brokers query it for leaders. Uses `admin`.

use std::collections::BTreeMap;

use super::remote::{Remote, SourceError};
use crate::{
    admin::{Admin, AdminError, Bootstrap, ClientProperties},
    base::{LeaderEpoch, NodeId, PartitionId, Uuid},
    config::{SecurityProtocol, mirror::Mirror},
    net::Credentials,
    wire::api::metadata::MetadataResponseBroker,
};

/// How long one request may take, in milliseconds.
const TIMEOUT_MS: u64 = 5_000;

/// A client of the source.
#[derive(Debug)]
pub struct Source {
    remote: Remote,
    credentials: Credentials,
}

/// Who leads what at the source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leaders {
    /// Where its brokers are.
    pub brokers: Vec<(NodeId, String, u16)>,
    /// The leader of each partition that has one, and its epoch.
    pub partitions: BTreeMap<(Uuid, PartitionId), (NodeId, LeaderEpoch)>,
}

impl Source {
    /// Sends no request yet.
    ///
    /// # Errors
    /// One line: the client's properties do not do on this node, as where a file is not there.
    pub fn open(mirror: &Mirror) -> Result<Self, String> {
        let (admin, credentials) = client(mirror).map_err(|e| e.to_string())?;
        Ok(Self { remote: Remote::new(admin), credentials })
    }

    /// How to come in there.
    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Queries the leaders, if the source has the cluster id `pinned`.
    ///
    /// # Errors
    /// See [`SourceError`].
    pub async fn leaders(&mut self, pinned: Option<&str>) -> Result<Leaders, SourceError> {
        let reported = self.remote.view(pinned).await?.metadata();

        let broker = |b: &MetadataResponseBroker| {
            Some((NodeId(b.node_id), b.host.clone(), u16::try_from(b.port).ok()?))
        };
        let mut partitions = BTreeMap::new();
        for topic in reported.topics.iter().filter(|t| !t.is_internal) {
            for p in topic.partitions.iter().filter(|p| p.leader_id >= 0) {
                let leader = (NodeId(p.leader_id), p.leader_epoch);
                partitions.insert((topic.topic_id, p.partition_index), leader);
            }
        }
        Ok(Leaders { brokers: reported.brokers.iter().filter_map(broker).collect(), partitions })
    }
}

/// The client properties for the source. They may not fall back to a JAAS file as those of tools do: the
/// brokers would use their own, and send its credentials to the source.
pub fn properties(all: BTreeMap<String, String>) -> Result<ClientProperties, AdminError> {
    let protocol = all.get("security.protocol").and_then(|p| SecurityProtocol::from_name(p.trim()));
    if protocol.is_some_and(|p| p.has_sasl()) && !all.contains_key("sasl.jaas.config") {
        return Err(AdminError::usage(
            "sasl.jaas.config is missing in --source-config: a mirror does not use the JAAS \
             file of KAFKA_OPTS",
        ));
    }
    ClientProperties::of(all).map_err(AdminError::Usage)
}

/// A client of the source, and how it comes in.
pub fn client(mirror: &Mirror) -> Result<(Admin, Credentials), AdminError> {
    let all: BTreeMap<String, String> = serde_json::from_str(&mirror.client).map_err(|e| {
        AdminError::usage(format!("the source connection settings are corrupt: {e}"))
    })?;
    let properties = properties(all)?.within(TIMEOUT_MS);
    let credentials = properties.credentials().clone();
    let admin = Admin::new(&Bootstrap::Servers(mirror.source.clone()), properties)?;
    Ok((admin.silent(), credentials))
}

/// A client of this cluster.
pub(crate) fn here(servers: String, credentials: Credentials) -> Result<Admin, AdminError> {
    let properties = ClientProperties::read(None).map_err(AdminError::Usage)?;
    let properties = properties.within(TIMEOUT_MS).coming_in(credentials);
    Ok(Admin::new(&Bootstrap::Servers(servers), properties)?.silent())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_needs_its_own_login_module() {
        let all = [("security.protocol".to_owned(), "sasl_ssl".to_owned())].into();
        assert!(properties(all).unwrap_err().to_string().contains("missing in --source-config"));
    }
}
