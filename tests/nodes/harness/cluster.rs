//! Several nodes that know each other.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
};

use rdkafka::ClientConfig;

use super::{
    Node, Roles, clients, eventually,
    node::{CLUSTER_ID, overridden},
    propagation::Member,
    requests,
};

/// What nodes of one cluster share; it goes with the last of them.
pub(super) struct ClusterEnv {
    dir: tempfile::TempDir,
    /// By the port for clients.
    members: Mutex<BTreeMap<u16, Member>>,
}

impl ClusterEnv {
    pub(super) fn members(&self) -> MutexGuard<'_, BTreeMap<u16, Member>> {
        self.members.lock().unwrap()
    }

    /// A new directory for a node; two may have the same id.
    pub(super) fn node_dir(&self, id: i32) -> PathBuf {
        let mut dir = self.dir.path().join(id.to_string());
        if dir.exists() {
            dir.set_extension("twin");
        }
        fs::create_dir(&dir).unwrap();
        dir
    }
}

/// Nodes with the ids 1, 2, 3 and so on; they end with it.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    home: Arc<ClusterEnv>,
}

impl Cluster {
    /// Nodes that are brokers and controllers.
    pub(crate) fn of(count: usize, settings: &str) -> Self {
        Self::with(&vec![Roles::Both; count], settings)
    }

    /// A controller, node 1, and so many brokers from node 2 on, whose log directories are `a` and `b`.
    /// Sessions are long, as the point is mostly that nobody waits for their end.
    pub(crate) fn with_brokers(count: usize, settings: &str) -> Self {
        let mut roles = vec![Roles::Broker; count + 1];
        roles[0] = Roles::Controller;
        let defaults = "log.dirs=DIR/a,DIR/b\nbroker.heartbeat.interval.ms=500\n\
                        broker.session.timeout.ms=300000\n";
        Self::with(&roles, &overridden(defaults, settings))
    }

    /// A node for each of `roles`, all with these settings. Internal topics have three partitions, on
    /// three nodes if there are as many. Returns when all brokers are there: a topic that is made before
    /// has replicas that are not in sync yet, and may lose its leader with the first that dies.
    pub(crate) fn with(roles: &[Roles], settings: &str) -> Self {
        let mut cluster = Self::unformatted(roles);
        let settings = cluster.settings(settings);
        for node in &mut cluster.nodes {
            node.configure(&settings);
            node.format(CLUSTER_ID, &[]);
            node.start();
        }
        cluster.nodes.iter().for_each(Node::await_listening);
        cluster.await_brokers();
        cluster
    }

    /// Nodes that have only a directory and ports.
    pub(crate) fn unformatted(roles: &[Roles]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let home = Arc::new(ClusterEnv { dir, members: Mutex::default() });
        let nodes = (1..).zip(roles).map(|(id, roles)| Node::new(&home, id, *roles)).collect();
        Self { nodes, home }
    }

    /// The settings of a cluster whose controllers are known from the start.
    pub(crate) fn settings(&self, more: &str) -> String {
        let controllers = self.nodes.iter().filter(|n| n.is_controller());
        let voters = controllers.map(|n| format!("{}@{}", n.id, n.controller_address()));
        let voters = voters.collect::<Vec<_>>().join(",");
        let mut defaults =
            format!("controller.quorum.voters={voters}\ngroup.initial.rebalance.delay.ms=0\n");
        let (replicas, in_sync) = (self.replicas(), self.replicas().min(2));
        for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            defaults +=
                &format!("{topic}.num.partitions=3\n{topic}.replication.factor={replicas}\n");
        }
        for topic in ["transaction.state.log", "share.coordinator.state.topic"] {
            defaults += &format!("{topic}.min.isr={in_sync}\n");
        }
        overridden(&defaults, more)
    }

    /// One more that knows the others' controllers. Its id may be one that is taken.
    pub(crate) fn add(&mut self, id: i32, roles: Roles, settings: &str) -> &mut Node {
        let mut node = Node::new(&self.home, id, roles);
        node.configure(&self.settings(settings));
        node.format(CLUSTER_ID, &[]);
        node.start();
        self.nodes.push(node);
        self.nodes.last_mut().unwrap()
    }

    pub(crate) fn node(&self, id: i32) -> &Node {
        self.nodes.iter().find(|n| n.id == id).unwrap()
    }

    pub(crate) fn node_mut(&mut self, id: i32) -> &mut Node {
        self.nodes.iter_mut().find(|n| n.id == id).unwrap()
    }

    pub(crate) fn brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|n| n.is_broker())
    }

    /// How many replicas a topic has.
    fn replicas(&self) -> usize {
        self.brokers().count().clamp(1, 3)
    }

    /// The place in `nodes` of the active controller.
    pub(crate) fn active(&self) -> usize {
        let mut active = None;
        eventually("a controller is active", || {
            let nodes = self.nodes.iter().enumerate();
            active = nodes.filter_map(|(at, n)| Some((n.leads()?, at))).max();
            active.is_some()
        });
        active.unwrap().1
    }

    /// Waits until all brokers list all brokers.
    pub(crate) fn await_brokers(&self) {
        let count = self.brokers().count();
        let all = |n: &Node| n.metadata().is_some_and(|m| m.brokers.len() == count);
        eventually("all brokers are there", || self.brokers().all(all));
    }

    /// What a client needs to know.
    pub(crate) fn client(&self) -> ClientConfig {
        clients::config(&self.brokers().map(Node::address).collect::<Vec<_>>().join(","))
    }

    /// A topic on three brokers, if there are as many, of which two must be in sync.
    pub(crate) fn create(&self, topic: &str, partitions: i32) {
        let replicas = i16::try_from(self.replicas()).unwrap();
        let in_sync = [("min.insync.replicas", if replicas > 1 { "2" } else { "1" })];
        let request = requests::with(requests::create(topic, partitions, replicas), &in_sync);
        self.brokers().next().unwrap().make(&request);
    }
}
