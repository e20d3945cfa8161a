//! Waits until every live broker has a change. Brokers apply metadata at their own pace, so a test
//! that queries another broker right after a change would fail now and then.
//!
//! A broker is live if its process runs, is not frozen, and is listed by the broker that has the
//! change. Secured listeners are skipped: a failed authentication would show in logs and metrics.

use std::{collections::BTreeMap, fs};

use vltava_app::{
    base::ErrorCode,
    config::ConfigSource,
    wire::api::{
        configs::{DescribeConfigsRequest, DescribeConfigsResource},
        metadata::{MetadataRequest, MetadataResponse},
    },
};

use super::{Node, Roles, eventually, node::call_at};

/// What the other nodes of a cluster know of one.
#[derive(Clone, Copy)]
pub(super) struct Member {
    pub(super) roles: Roles,
    /// Of its last start.
    pub(super) pid: Option<u32>,
    pub(super) is_plaintext: bool,
}

impl Member {
    fn runs(&self) -> bool {
        let stat = self.pid.and_then(|pid| fs::read_to_string(format!("/proc/{pid}/stat")).ok());
        stat.is_some_and(|stat| !stat.rsplit_once(") ").unwrap().1.starts_with(['T', 'Z']))
    }

    fn is_reachable(&self) -> bool {
        self.roles != Roles::Controller && self.is_plaintext && self.runs()
    }
}

/// Whether `view` is at least as recent as `wanted`.
fn covers(view: &MetadataResponse, wanted: &MetadataResponse) -> bool {
    let epochs = |of: &MetadataResponse| -> BTreeMap<_, _> {
        let partitions = of.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
        partitions.map(|(t, p)| ((t.topic_id.0, p.partition_index), p.leader_epoch)).collect()
    };
    let known = epochs(view);

    wanted.brokers.iter().all(|b| view.brokers.iter().any(|known| known.node_id == b.node_id))
        && epochs(wanted).iter().all(|(partition, epoch)| known.get(partition) >= Some(epoch))
}

impl Node {
    /// Without one, a broker that starts cannot register.
    pub(super) fn has_quorum(&self) -> bool {
        let members = self.home.members();
        let voters = || members.values().filter(|member| member.roles != Roles::Broker);
        2 * voters().filter(|voter| voter.runs()).count() > voters().count()
    }

    /// Waits for `has_change` of each other live broker's port, given this broker's metadata.
    fn await_peers(&self, what: &str, has_change: impl Fn(u16, &MetadataResponse) -> bool) {
        eventually(&format!("every live broker has the {what} of node {}", self.id), || {
            let mut peers = self.home.members().clone();
            peers.retain(|_, member| member.is_reachable());
            if peers.remove(&self.port).is_none() || peers.is_empty() {
                return true;
            }

            self.metadata().is_some_and(|own| {
                peers.retain(|port, _| own.brokers.iter().any(|b| b.port == i32::from(*port)));
                peers.keys().all(|port| has_change(*port, &own))
            })
        });
    }

    pub(crate) fn await_metadata_everywhere(&self) {
        self.await_peers("brokers, topics and leaders", |port, own| {
            call_at(port, &MetadataRequest::default(), 12).is_some_and(|view| covers(&view, own))
        });
    }

    pub(super) fn await_configs_everywhere(&self, (resource_type, name): (i8, &str)) {
        let resource = DescribeConfigsResource {
            resource_type,
            resource_name: name.to_owned(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let local =
            [ConfigSource::Default, ConfigSource::StaticBroker, ConfigSource::DynamicBroker];

        self.await_peers("configs", |port, _| {
            let describe = |port| Some(call_at(port, &request, 4)?.results.remove(0));
            let Some((own, other)) = describe(self.port).zip(describe(port)) else { return false };
            // Only its owner describes a single broker's configs.
            let is_shared =
                [&own, &other].iter().all(|r| r.error_code != ErrorCode::InvalidRequest);

            let [own, other] = [own, other].map(|mut result| {
                result.configs.retain(|c| local.iter().all(|own| own.code() != c.config_source));
                result.configs
            });
            !is_shared || own == other
        });
    }
}
