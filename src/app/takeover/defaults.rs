//! Where a node that sets nothing behaves differently from Apache Kafka, as lines of a plan.

use super::plan::{Findings, Weight};
use crate::{
    config::{ConfigSource, Layers, ServerConfig},
    metadata::defaults::MIN_ISR,
};

const GROWING: &str = "3, or the number of brokers until more join";
const BY_FACTOR: &str = "2 with three or more replicas, and otherwise 1";

/// A key whose default differs.
struct Difference {
    key: &'static str,
    ours: &'static str,
    kafkas: &'static str,
}

impl Difference {
    const fn new(key: &'static str, ours: &'static str, kafkas: &'static str) -> Self {
        Self { key, ours, kafkas }
    }
}

const OF_ALL_NODES: [Difference; 2] = [
    Difference::new("default.replication.factor", GROWING, "1"),
    Difference::new(MIN_ISR, BY_FACTOR, "1"),
];
const OF_CONTROLLERS: [Difference; 1] = [Difference::new(
    "vltava.topic.undelete.ms",
    "a day, in which a deleted topic keeps its disk space unless that runs short",
    "0",
)];
const OF_BROKERS: [Difference; 6] = [
    Difference::new("offsets.topic.replication.factor", GROWING, "3"),
    Difference::new("transaction.state.log.replication.factor", GROWING, "3"),
    Difference::new("transaction.state.log.min.isr", BY_FACTOR, "2"),
    Difference::new("share.coordinator.state.topic.replication.factor", GROWING, "3"),
    Difference::new("share.coordinator.state.topic.min.isr", BY_FACTOR, "2"),
    Difference::new(
        "offsets.retention.minutes",
        "10080, and longer while the record at an offset remains",
        "10080",
    ),
];

/// Kafka stores a 1 for all brokers by itself, so that value is not taken for a choice.
fn has_automatic_min_isr(layers: &Layers) -> bool {
    matches!(layers.given(MIN_ISR), Some(("1", ConfigSource::DynamicDefaultBroker)))
}

/// The differences that apply to a node with these `layers`.
fn unset<'a>(config: &ServerConfig, layers: &'a Layers) -> impl Iterator<Item = &'a Difference> {
    let of_controllers: &[_] = if config.roles.controller { &OF_CONTROLLERS } else { &[] };
    let of_brokers: &[_] = if config.roles.broker { &OF_BROKERS } else { &[] };
    OF_ALL_NODES.iter().chain(of_controllers).chain(of_brokers).filter(|row| match row.key {
        MIN_ISR if has_automatic_min_isr(layers) => layers.fixed.get(MIN_ISR).is_none(),
        key => layers.given(key).is_none(),
    })
}

/// What changes in a takeover. `layers` are the node's afterwards.
pub(super) fn judge(config: &ServerConfig, layers: &Layers, out: &mut Findings) {
    let mut add = |text: String| out.add(Weight::Changes, text);
    for Difference { key, ours, kafkas } in unset(config, layers) {
        add(format!("the default of {key} is {ours}; in Kafka it is {kafkas}"));
    }

    let in_file = config.layers.get::<i64>(MIN_ISR);
    if has_automatic_min_isr(layers) && layers.fixed.get(MIN_ISR).is_some() && in_file > 1 {
        add(format!("{MIN_ISR}={in_file} of this file replaces the 1 that Kafka has stored"));
    }

    if config.roles.controller {
        add("a partition whose only complete replica has lost its disk stays offline, unless an \
             unclean election is enabled or forced"
            .to_owned());
    }
    if config.admits_nodes_by_host() && layers.given(ServerConfig::ALLOWED_HOSTS).is_none() {
        add(format!(
            "the controller listener does not authenticate, so it admits only the hosts of the \
             cluster's nodes: name those of future brokers in {}",
            ServerConfig::ALLOWED_HOSTS
        ));
    }
    if config.roles.broker {
        add("a segment stays for a day after its last append, or for its retention time if that \
             is shorter, whatever its timestamps"
            .to_owned());
    }
    add("the node's files are closed to users other than their owner and group".to_owned());
}

/// What changes back in a rollback.
pub(super) fn judge_rollback(config: &ServerConfig, layers: &Layers, out: &mut Findings) {
    for Difference { key, kafkas, .. } in unset(config, layers) {
        if !key.starts_with("vltava.") {
            let text =
                format!("the default of {key} is {kafkas} again, with any number of brokers");
            out.add(Weight::Changes, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;

    fn plan(more: &str, stored_min_isr: Option<&str>) -> String {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\nlog.dirs=/d\n\
             listeners=PLAINTEXT://a:1,CONTROLLER://a:2\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.voters=1@a:2\n{more}\n"
        );
        let sources = Sources { path: "f", text: &text, ..Sources::default() };
        let (config, _) = ServerConfig::load(&sources).unwrap();
        let mut layers = config.layers.clone();
        layers.dynamic_default.extend(stored_min_isr.map(|n| (MIN_ISR.to_owned(), n.to_owned())));

        let mut out = Findings::default();
        judge(&config, &layers, &mut out);
        out.to_string()
    }

    #[test]
    fn a_default_is_listed_only_where_its_key_is_not_set() {
        for Difference { key, .. } in OF_ALL_NODES.iter().chain(&OF_CONTROLLERS).chain(&OF_BROKERS)
        {
            assert!(
                plan("", None).contains(&format!("changes  the default of {key} is ")),
                "{key}"
            );
            assert!(!plan(&format!("{key}=1"), None).contains(key), "{key}");
        }
    }

    #[test]
    fn the_1_that_kafka_stores_is_no_choice() {
        assert!(plan("", Some("1")).contains("the default of min.insync.replicas is 2"));
        assert!(
            plan("min.insync.replicas=2", Some("1")).contains("=2 of this file replaces the 1")
        );
        assert!(!plan("min.insync.replicas=1", Some("1")).contains(MIN_ISR));
        assert!(!plan("min.insync.replicas=3", Some("2")).contains(MIN_ISR));
    }

    #[test]
    fn a_secured_node_is_told_which_hosts_it_admits() {
        let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        assert!(plan(acls, None).contains(ServerConfig::ALLOWED_HOSTS));
        assert!(!plan("", None).contains(ServerConfig::ALLOWED_HOSTS));
    }
}
