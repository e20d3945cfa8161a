//! Problems and warnings in terms of the `Kafka` resource: its users cannot edit the generated file.

use super::Keys;
use crate::{
    config::{Problem, Problems, ServerConfig, Warning, load::Origin, tier},
    http::strimzi::PORTS,
};

const QUOTA_CALLBACK: &str = "client.quota.callback.class";
const STORAGE_MANAGER: &str = "remote.log.storage.manager.class.name";

/// The field that the keys with a prefix come from. The first that fits counts.
const FIELDS: [(&str, &str); 6] = [
    ("authorizer.", "spec.kafka.authorization; `type: simple` is supported"),
    ("super.users", "spec.kafka.authorization"),
    ("client.quota.callback.", "spec.kafka.quotas"),
    ("remote.log.storage.manager.", "spec.kafka.tieredStorage"),
    ("rsm.config.", "spec.kafka.tieredStorage"),
    ("broker.rack", "spec.kafka.rack"),
];

/// The prefixes of keys that the operator writes for plug-ins, whose warnings [`warnings`] replaces.
const OF_PLUG_INS: [&str; 4] = [
    "cruise.control.",
    "prometheus.metrics.reporter.",
    "metric.reporters",
    "kafka.metrics.reporters",
];

/// The reporters that the operator adds for `metricsConfig` and `cruiseControl`.
const OWN_REPORTERS: [&str; 3] = [
    "org.apache.kafka.common.metrics.JmxReporter",
    "io.strimzi.kafka.metrics.",
    "com.linkedin.kafka.cruisecontrol.",
];

pub(super) fn is_true(environment: &[(String, String)], variable: &str) -> bool {
    environment.iter().any(|(name, value)| name == variable && value == "true")
}

/// The classes that other starts only warn about, but whose field promises their effect.
pub(super) fn required_classes(keys: &Keys) -> Vec<Problem> {
    let problem = |key: &str, rule: String| {
        let class = keys.get(key).filter(|class| !class.is_empty())?;
        let rule = format!("Java classes are not loaded, so {rule}");
        Some(Problem { origin: None, key: key.to_owned(), value: Some(class.clone()), rule })
    };

    let quotas = "its limits would not be enforced: use `type: kafka`".to_owned();
    let storage = format!("set the bucket as {} in spec.kafka.config", tier::URL);
    let storage = problem(STORAGE_MANAGER, storage).filter(|_| !keys.contains_key(tier::URL));
    problem(QUOTA_CALLBACK, quotas).into_iter().chain(storage).collect()
}

/// Vltava's own HTTP listeners that would take a port of Strimzi's.
pub(super) fn reserved_ports(config: &ServerConfig) -> Vec<Problem> {
    let is_listener = |key: &str| key.starts_with("vltava.") && key.ends_with(".listener");
    let is_reserved = |address: &str| {
        let port = address.rsplit(':').next().and_then(|port| port.parse().ok());
        port.is_some_and(|port: u16| PORTS.contains(&port))
    };

    let settings = config.layers.fixed.iter();
    settings
        .filter(|(key, setting)| is_listener(key) && is_reserved(&setting.value))
        .map(|(key, setting)| Problem {
            origin: Some(setting.origin.clone()),
            key: key.to_owned(),
            value: Some(setting.value.clone()),
            rule: format!("Strimzi uses the ports {PORTS:?}: choose another"),
        })
        .collect()
}

/// Kafka's keys that a variable sets. The operator ignores those with a listener's prefix.
pub(super) fn overridden(config: &ServerConfig) -> Vec<Problem> {
    let is_compared = |key: &str| !key.starts_with("vltava.") && !key.starts_with("listener.name.");
    let rule = "the operator would find that it differs from its file, and restart this pod again \
                and again: set it in spec.kafka.config";

    let settings = config.layers.fixed.iter().filter(|(key, _)| is_compared(key));
    settings
        .filter(|(_, setting)| matches!(setting.origin, Origin::Environment(_)))
        .map(|(key, setting)| Problem {
            origin: Some(setting.origin.clone()),
            key: key.to_owned(),
            value: None,
            rule: rule.to_owned(),
        })
        .collect()
}

/// One line for each problem, with the field to change.
pub(super) fn explain(Problems(problems): Problems) -> String {
    let line = |problem: &Problem| match field(problem) {
        Some(field) => format!("{problem} [change {field}]"),
        None => problem.to_string(),
    };
    problems.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn field(problem: &Problem) -> Option<String> {
    if matches!(problem.origin, Some(Origin::Environment(_))) {
        return Some("template.kafkaContainer.env".to_owned());
    }

    let key = problem.key.as_str();
    if let Some(rest) = key.strip_prefix("listener.name.") {
        let (name, _port) = rest.split('.').next()?.rsplit_once('-')?;
        let is_internal = ["controlplane", "replication"].contains(&name);
        return (!is_internal).then(|| format!("the listener \"{name}\" in spec.kafka.listeners"));
    }

    let field = FIELDS.iter().find(|(prefix, _)| key.starts_with(prefix));
    let is_from_file = matches!(problem.origin, Some(Origin::File { .. }));
    match field {
        Some((_, field)) => Some((*field).to_owned()),
        None if is_from_file || key.contains(".class") => Some("spec.kafka.config".to_owned()),
        None => None,
    }
}

/// Replaces the warnings about each key of an optional plug-in by one for its field.
pub(super) fn warnings(
    mut given: Vec<Warning>,
    keys: &Keys,
    environment: &[(String, String)],
) -> Vec<Warning> {
    given.retain(|warning| !OF_PLUG_INS.iter().any(|prefix| warning.has_key_prefix(prefix)));

    let mut warnings = Vec::new();
    if keys.keys().any(|key| key.starts_with("cruise.control.")) {
        warnings.push(
            "spec.cruiseControl: Cruise Control gets no metrics from this node, so a \
             KafkaRebalance gets no proposal. Remove the field, and set vltava.balancer.mode=auto \
             in spec.kafka.config"
                .to_owned(),
        );
    }
    if is_true(environment, "STRIMZI_JMX_ENABLED") {
        let text = "spec.kafka.jmxOptions: there is no JMX; use spec.kafka.metricsConfig";
        warnings.push(text.to_owned());
    }

    for key in ["metric.reporters", "kafka.metrics.reporters"] {
        let classes = keys.get(key).into_iter().flat_map(|list| list.split(',')).map(str::trim);
        let is_own = |class: &str| OWN_REPORTERS.iter().any(|own| class.starts_with(own));
        warnings.extend(classes.filter(|class| !class.is_empty() && !is_own(class)).map(|class| {
            format!("spec.kafka.config: {key}: {class} is ignored: Java classes are not loaded")
        }));
    }
    given.extend(warnings.into_iter().map(Warning::from));
    given
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Sources, load};

    const NODE: &str = "node.id=0\nprocess.roles=broker,controller\nlog.dirs=/d\n\
        controller.quorum.voters=0@h:9090\ncontroller.listener.names=CONTROLPLANE-9090\n\
        listeners=CONTROLPLANE-9090://:9090,MY-APPS-9092://:9092\n\
        inter.broker.listener.name=MY-APPS-9092\n\
        listener.security.protocol.map=CONTROLPLANE-9090:PLAINTEXT,MY-APPS-9092:PLAINTEXT\n";

    fn configure(lines: &str, environment: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let text = format!("{NODE}{lines}");
        let environment = environment.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
        let sources = Sources { path: "f", text: &text, environment, ..Sources::default() };
        let keys = load::raw(&sources, false).unwrap();
        super::super::configure(&sources, &keys)
            .map(|(_, warnings)| load::warning::lines(&warnings))
    }

    #[test]
    fn a_required_class_stops_the_start_with_its_field() {
        for (key, field) in [
            ("authorizer.class.name", "spec.kafka.authorization"),
            (QUOTA_CALLBACK, "spec.kafka.quotas"),
            (STORAGE_MANAGER, "spec.kafka.tieredStorage"),
            ("create.topic.policy.class.name", "spec.kafka.config"),
            ("principal.builder.class", "spec.kafka.config"),
            ("replica.selector.class", "spec.kafka.config"),
            (
                "listener.name.my-apps-9092.plain.sasl.server.callback.handler.class",
                "the listener \"my-apps\" in spec.kafka.listeners",
            ),
        ] {
            let error = configure(&format!("{key}=com.example.Mine"), &[]).unwrap_err();
            assert!(error.contains(key) && error.contains(&format!("[change {field}")), "{error}");
        }
    }

    #[test]
    fn an_optional_class_gets_one_warning() {
        let plain = configure("", &[]).unwrap();
        let lines = "metric.reporters=com.example.Mine,com.linkedin.kafka.cruisecontrol.Reporter\n\
                     cruise.control.metrics.topic=t\ncruise.control.metrics.topic.auto.create=true\n\
                     kafka.metrics.reporters=io.strimzi.kafka.metrics.prometheus.Reporter\n\
                     prometheus.metrics.reporter.listener=http://:9404";

        let mut added = configure(lines, &[]).unwrap();
        added.retain(|line| !plain.contains(line));
        assert_eq!(added.len(), 2, "{added:?}");
        assert!(added[0].starts_with("spec.cruiseControl: "), "{added:?}");
        assert!(added[1].contains("com.example.Mine is ignored"), "{added:?}");
    }

    #[test]
    fn a_listener_may_not_take_the_port_of_the_probes() {
        configure("vltava.http.listener=0.0.0.0:9644", &[]).unwrap();
        let error = configure("vltava.http.listener=0.0.0.0:8080", &[]).unwrap_err();
        assert!(error.contains("choose another [change spec.kafka.config]"), "{error}");
    }

    #[test]
    fn a_variable_may_set_only_keys_that_the_operator_does_not_compare() {
        configure("", &[("VLTAVA_LOG_LEVEL", "debug")]).unwrap();
        let error = configure("", &[("VLTAVA_NUM_PARTITIONS", "3")]).unwrap_err();
        assert!(
            error.contains("num.partitions") && error.contains("kafkaContainer.env"),
            "{error}"
        );
    }
}
