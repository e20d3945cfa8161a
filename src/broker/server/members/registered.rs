//! What a node's registration says about its identity and its security. Both are the names of
//! features, which every release stores and ignores.

use std::collections::BTreeSet;

use crate::{
    base::{NodeId, Uuid, blocking::Mutex},
    config::ServerConfig,
    metadata::{BrokerRegistration, Image, VersionRange},
    quorum::Voter,
};

/// Precedes the id of the node's metadata directory. Releases up to 0.6.0 do not register it.
const DIRECTORY_PREFIX: &str = "vltava.directory.";
/// The node has SASL, client certificates or an authorizer.
const SECURED: &str = "vltava.secured";
/// Kafka's numbers of `SASL_PLAINTEXT` and `SASL_SSL`.
const SASL_PROTOCOLS: [i16; 2] = [2, 3];

/// What a node with this metadata directory adds to the features that it registers.
pub fn features(
    config: &ServerConfig,
    directory: Uuid,
) -> impl Iterator<Item = (String, VersionRange)> + use<> {
    let secured = config.is_secured().then(|| SECURED.to_owned());
    let names = secured.into_iter().chain([format!("{DIRECTORY_PREFIX}{directory}")]);
    names.map(|name| (name, VersionRange { min: 0, max: 0 }))
}

pub(super) fn is_secured(broker: &BrokerRegistration) -> bool {
    broker.features.contains_key(SECURED)
        || broker.endpoints.iter().any(|e| SASL_PROTOCOLS.contains(&e.security_protocol))
}

fn directory_in<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<Uuid> {
    names.find_map(|name| name.strip_prefix(DIRECTORY_PREFIX)?.parse().ok())
}

/// Recognizes the cluster's nodes by their metadata directories.
#[derive(Debug)]
pub(super) struct KnownNodes {
    own: (NodeId, Uuid),
    /// The brokers that this controller has seen unfenced.
    have_run: Mutex<BTreeSet<NodeId>>,
}

impl KnownNodes {
    pub(super) fn new(node: NodeId, directory: Uuid) -> Self {
        Self { own: (node, directory), have_run: Mutex::new(BTreeSet::new()) }
    }

    pub(super) fn observe(&self, image: &Image) {
        self.have_run.lock().extend(image.brokers().alive().map(|broker| broker.id));
    }

    /// A node whose directory an earlier release has not recorded is taken at its word until its
    /// upgrade. A broker that is long gone is not, or its id would be a way in for ever.
    pub(super) fn contains(
        &self,
        image: &Image,
        voters: &[Voter],
        node: NodeId,
        directory: Uuid,
    ) -> bool {
        let is_broker = image.brokers().get(node).is_some_and(|broker| {
            let is_running = || !broker.fenced || self.have_run.lock().contains(&node);
            let registered = directory_in(broker.features.keys().map(|name| &**name));
            broker.log_dirs.contains(&directory)
                || registered.map_or_else(is_running, |known| known == directory)
        });

        let voter = voters.iter().find(|voter| voter.id == node).map(|voter| voter.directory_id);
        let is_controller = image.brokers().controller(node).is_some_and(|controller| {
            let registered = directory_in(controller.features.keys().map(|name| &**name));
            registered.map_or_else(|| voter == Some(Uuid::ZERO), |known| known == directory)
        });

        !directory.is_zero()
            && (is_broker
                || is_controller
                || voter == Some(directory)
                || self.own == (node, directory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{Delta, Record, record::RegisterBroker};

    const LOGS: Uuid = Uuid([7; 16]);
    const METADATA: Uuid = Uuid([8; 16]);
    const OTHER: Uuid = Uuid([9; 16]);

    fn with_broker(is_upgraded: bool, fenced: bool) -> Image {
        let name = is_upgraded.then(|| format!("{DIRECTORY_PREFIX}{METADATA}"));
        let feature = |name: String| (name.into(), VersionRange { min: 0, max: 0 });
        let record = Record::RegisterBroker(RegisterBroker {
            id: NodeId(2),
            incarnation: OTHER,
            epoch: Some(1),
            endpoints: Vec::new(),
            features: name.into_iter().map(feature).collect(),
            rack: None,
            log_dirs: vec![LOGS],
            fenced,
            in_controlled_shutdown: false,
            cordoned_dirs: None,
        });
        let mut delta = Delta::new(&Image::default());
        delta.replay(&record, 1).unwrap();
        delta.image().clone()
    }

    #[test]
    fn a_broker_is_known_by_its_directory_and_only_an_older_running_one_without() {
        let nodes = KnownNodes::new(NodeId(1), Uuid([1; 16]));
        let knows = |image: &Image, node| {
            [LOGS, METADATA, OTHER].map(|dir| nodes.contains(image, &[], NodeId(node), dir))
        };

        assert_eq!(knows(&with_broker(true, false), 2), [true, true, false]);
        assert_eq!(knows(&with_broker(false, false), 2), [true; 3]);
        assert_eq!(knows(&with_broker(false, false), 3), [false; 3]);
        assert_eq!(knows(&with_broker(false, true), 2), [true, false, false]);

        nodes.observe(&with_broker(false, false));
        assert_eq!(knows(&with_broker(false, true), 2), [true; 3], "it restarts");
        assert_eq!(knows(&with_broker(true, true), 2), [true, true, false]);
    }
}
