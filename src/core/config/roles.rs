//! The rules that settings of a server keep together: roles, listeners, quorum
//! (`KafkaConfig.validateValues`), and the numeric cross-checks. Uses the other files of this
//! module.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::PathBuf,
};

use super::{
    Warning,
    endpoint::{self, Endpoint, SecurityProtocol, Voter},
    http,
    keys::{
        self,
        Constraint::{AtLeast, AtMost, Below, Bounds},
        Key,
    },
    layers::Layers,
    load::{self, Problem},
    logins, oauth,
    sasl::{self, Mechanism},
    server::ServerConfig,
    tls::Tls,
    value::Value,
};

/// Gathers problems about keys of `layers`, with place and value of each.
pub(super) struct Collector<'a> {
    pub(super) layers: &'a Layers,
    pub(super) problems: Vec<Problem>,
}

impl<'a> Collector<'a> {
    pub(super) fn new(layers: &'a Layers) -> Self {
        Self { layers, problems: Vec::new() }
    }

    pub(super) fn add(&mut self, key: &str, rule: impl Into<String>) {
        let setting = self.layers.fixed.get(key);
        // A URL may carry credentials in its user info or its query.
        let has_credentials = |text: &str| text.contains("://") && text.contains(['@', '?']);
        let sensitive = load::key_of(key).is_some_and(Key::is_sensitive)
            || setting.is_some_and(|s| has_credentials(&s.value));
        self.problems.push(Problem {
            origin: setting.map(|s| s.origin.clone()),
            key: key.to_owned(),
            value: setting.filter(|_| !sensitive).map(|s| s.value.clone()),
            rule: rule.into(),
        });
    }

    /// Adds a problem about `key` unless `holds`.
    pub(super) fn require(&mut self, holds: bool, key: &str, rule: impl FnOnce() -> String) {
        if !holds {
            self.add(key, rule());
        }
    }

    pub(super) fn ok<T>(&mut self, key: &str, result: Result<T, String>) -> Option<T> {
        result.map_err(|rule| self.add(key, rule)).ok()
    }

    /// Reads each entry of a list; entries that are wrong become problems.
    pub(super) fn each<T>(
        &mut self,
        key: &str,
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Vec<T> {
        let entries = self.layers.list(key);
        entries.iter().filter_map(|e| self.ok(key, read(e))).collect()
    }
}

/// The map from listener names to protocols, with PLAINTEXT for controller listeners where no map
/// is given and nothing else names a protocol (`effectiveListenerSecurityProtocolMap`).
pub(super) fn protocol_map(layers: &Layers) -> Result<BTreeMap<String, SecurityProtocol>, String> {
    let text = layers.text("listener.security.protocol.map");
    let mut map = endpoint::parse_protocol_map(&text)?;
    if layers.given("listener.security.protocol.map").is_some() {
        return Ok(map);
    }
    let controllers: Vec<String> =
        layers.list("controller.listener.names").iter().map(|n| n.to_ascii_uppercase()).collect();
    let secured = |name: &str| {
        SecurityProtocol::from_name(name).is_some_and(|p| p != SecurityProtocol::Plaintext)
    };
    let listeners = layers.list("listeners");
    let any = controllers.iter().any(|n| secured(n))
        || listeners.iter().any(|l| secured(l.split(':').next().unwrap_or_default()));
    if !any {
        for name in controllers {
            map.entry(name).or_insert(SecurityProtocol::Plaintext);
        }
    }
    Ok(map)
}

/// `log.dirs`, or `log.dir`.
pub(super) fn log_dirs(out: &mut Collector<'_>) -> Vec<PathBuf> {
    let given = out.layers.given("log.dirs").is_some();
    let key = if given { "log.dirs" } else { "log.dir" };
    let dirs = out.layers.list(key);
    out.require(!dirs.is_empty(), key, || "must name at least one directory".to_owned());
    let mut paths: Vec<PathBuf> = Vec::with_capacity(dirs.len());
    // `/a` and `/a/` are two texts and one directory.
    for dir in dirs.into_iter().map(PathBuf::from) {
        if !paths.contains(&dir) {
            paths.push(dir);
        }
    }
    paths
}

/// `cordoned.log.dirs` with `*` resolved.
pub(super) fn cordoned(layers: &Layers, log_dirs: &[PathBuf]) -> Vec<PathBuf> {
    let list = layers.list("cordoned.log.dirs");
    if list.iter().any(|d| d == "*") {
        return log_dirs.to_vec();
    }
    list.into_iter().map(PathBuf::from).collect()
}

/// Name and protocol of the listener between brokers.
pub(super) fn inter_broker(
    map: &BTreeMap<String, SecurityProtocol>,
    out: &mut Collector<'_>,
) -> Option<(String, SecurityProtocol)> {
    let layers = out.layers;
    let Some(name) = layers.get::<Option<String>>("inter.broker.listener.name") else {
        let protocol = SecurityProtocol::from_name(&layers.text("security.inter.broker.protocol"));
        return protocol.map(|p| (p.name().to_owned(), p));
    };
    if layers.fixed.contains("security.inter.broker.protocol") {
        out.add(
            "inter.broker.listener.name",
            "only one of inter.broker.listener.name and security.inter.broker.protocol may be set",
        );
        return None;
    }
    let name = name.to_ascii_uppercase();
    let Some(protocol) = map.get(&name) else {
        out.add(
            "inter.broker.listener.name",
            format!("listener {name} has no protocol in listener.security.protocol.map"),
        );
        return None;
    };
    Some((name, *protocol))
}

pub(super) struct Advertised {
    pub(super) brokers: Vec<Endpoint>,
    pub(super) controllers: Vec<Endpoint>,
}

/// What is advertised for the listeners `bound`, given what `advertised.listeners` says
/// (`effectiveAdvertisedBrokerListeners`, `effectiveAdvertisedControllerListeners`).
pub(super) fn advertised(
    bound: &[Endpoint],
    advertised: Option<&[Endpoint]>,
    controller_names: &[String],
    own_vote: Option<&Voter>,
) -> Advertised {
    let is_controller = |e: &&Endpoint| controller_names.contains(&e.name);
    let brokers =
        advertised.unwrap_or(bound).iter().filter(|e| !is_controller(e)).cloned().collect();
    let mut controllers = Vec::new();
    for (i, name) in controller_names.iter().enumerate() {
        let named = |e: &&Endpoint| e.name == *name;
        if let Some(e) = advertised.unwrap_or_default().iter().find(named) {
            controllers.push(e.clone());
        } else if let Some(e) = bound.iter().find(named) {
            let anywhere = e.host.is_empty() || e.host == "0.0.0.0";
            let mut e = e.clone();
            match own_vote.filter(|_| i == 0 && anywhere) {
                Some(vote) => (e.host, e.port) = (vote.host.clone(), vote.port),
                None if anywhere => e.host = String::new(),
                None => {}
            }
            controllers.push(e);
        }
    }
    Advertised { brokers, controllers }
}

/// Adds every rule that `config` breaks.
pub(super) fn check(config: &ServerConfig, problems: &mut Vec<Problem>) {
    let mut out = Collector::new(&config.layers);
    check_ids(config, &mut out);
    check_controller_listeners(config, &mut out);
    if config.roles.controller {
        check_controller(config, &mut out);
    }
    if config.roles.broker {
        check_broker(config, &mut out);
    }
    check_advertised_hosts(config, &mut out);
    check_loopback(config, &mut out);
    logins::check(config, &mut out);
    http::check(config, &mut out);
    check_tls(config, &mut out);
    check_network(config, &mut out);
    check_numbers(config, &mut out);
    problems.append(&mut out.problems);
}

fn check_ids(config: &ServerConfig, out: &mut Collector<'_>) {
    let same = config.layers.number("broker.id") == i64::from(config.node_id.0);
    out.require(same, "broker.id", || format!("must equal node.id ({})", config.node_id));
    out.require(
        !config.voters.is_empty() || !config.bootstrap_servers.is_empty(),
        "controller.quorum.voters",
        || {
            "one of controller.quorum.voters and controller.quorum.bootstrap.servers must be set"
                .to_owned()
        },
    );
    let ids: BTreeSet<_> = config.voters.iter().map(|v| v.id).collect();
    out.require(ids.len() == config.voters.len(), "controller.quorum.voters", || {
        "two voters have the same id".to_owned()
    });
    let places: BTreeSet<_> = config.voters.iter().map(|v| (&v.host, v.port)).collect();
    out.require(places.len() == config.voters.len(), "controller.quorum.voters", || {
        "two voters have the same address".to_owned()
    });
    let voter = ids.contains(&config.node_id);
    let joins_alone = !(config.quorum.takeover_join && config.roles.controller);
    out.require(joins_alone, "vltava.takeover.join", || {
        "only a broker-only node can join an Apache Kafka cluster; take over combined nodes \
         together (vltava takeover plan)"
            .to_owned()
    });
    if config.roles.controller {
        out.require(ids.is_empty() || voter, "controller.quorum.voters", || {
            format!("must contain this controller (node.id {})", config.node_id)
        });
    } else {
        out.require(!voter, "node.id", || {
            "a node with only the broker role must not be in controller.quorum.voters".to_owned()
        });
        out.require(!config.quorum.auto_join, "controller.quorum.auto.join.enable", || {
            "only a node with the controller role can join the quorum".to_owned()
        });
    }
}

fn check_controller_listeners(config: &ServerConfig, out: &mut Collector<'_>) {
    let key = "controller.listener.names";
    let names = &config.controller_listener_names;
    out.require(!names.is_empty(), key, || "must name at least one listener".to_owned());
    if config.roles.controller {
        return;
    }
    for name in names {
        out.require(config.listener(name).is_none(), key, || {
            format!("{name} is in listeners, but this node does not have the controller role")
        });
    }
    if let Ok(map) = protocol_map(&config.layers) {
        for name in names.iter().filter(|n| !map.contains_key(*n)) {
            out.add(key, format!("{name} has no protocol in listener.security.protocol.map"));
        }
    }
}

fn check_controller(config: &ServerConfig, out: &mut Collector<'_>) {
    let names = &config.controller_listener_names;
    for name in names {
        out.require(config.listener(name).is_some(), "controller.listener.names", || {
            format!("{name} is not in listeners, but this node has the controller role")
        });
    }
    if config.roles.broker {
        return;
    }
    for listener in config.listeners.iter().filter(|l| !l.for_controllers) {
        out.add(
            "listeners",
            format!(
                "{} is not in controller.listener.names, and this node has only the controller \
                 role",
                listener.endpoint.name
            ),
        );
    }
    let explicit = config.layers.fixed.contains("inter.broker.listener.name");
    let clash = explicit && names.contains(&config.inter_broker_listener);
    out.require(!clash, "inter.broker.listener.name", || {
        "must not be one of controller.listener.names".to_owned()
    });
}

fn check_broker(config: &ServerConfig, out: &mut Collector<'_>) {
    let key = "advertised.listeners";
    let advertised = &config.advertised_listeners;
    if advertised.is_empty() {
        out.add(key, "no broker listener is left after excluding controller.listener.names");
        return;
    }
    for e in advertised.iter().filter(|e| config.listener(&e.name).is_none()) {
        out.add(key, format!("{} is not in listeners", e.name));
    }
    let between = &config.inter_broker_listener;
    let key = if config.layers.fixed.contains("inter.broker.listener.name") {
        "inter.broker.listener.name"
    } else {
        "security.inter.broker.protocol"
    };
    out.require(advertised.iter().any(|e| e.name == *between), key, || {
        let names: Vec<_> = advertised.iter().map(|e| e.name.as_str()).collect();
        format!(
            "inter-broker listener {between} is not advertised; set inter.broker.listener.name to \
             one of {}",
            names.join(", ")
        )
    });
    if config.inter_broker_protocol.has_sasl() {
        let prefix = endpoint::listener_prefix(between);
        let enabled = config.layers.list(&format!("{prefix}sasl.enabled.mechanisms"));
        let wanted = config.layers.text("sasl.mechanism.inter.broker.protocol");
        out.require(enabled.contains(&wanted), "sasl.mechanism.inter.broker.protocol", || {
            format!("{wanted} is not in sasl.enabled.mechanisms of listener {between}")
        });
    }
    let dirs = config.layers.list("cordoned.log.dirs");
    if dirs.iter().any(|d| d == "*") {
        out.require(dirs.len() == 1, "cordoned.log.dirs", || "* must be the only entry".to_owned());
    } else {
        for dir in config.cordoned_log_dirs.iter().filter(|d| !config.log_dirs.contains(d)) {
            out.add("cordoned.log.dirs", format!("{} is not in log.dirs", dir.display()));
        }
    }
}

fn check_advertised_hosts(config: &ServerConfig, out: &mut Collector<'_>) {
    let key = "advertised.listeners";
    let key = if config.layers.fixed.contains(key) { key } else { "listeners" };
    let all = config.advertised_listeners.iter().chain(&config.advertised_controller_listeners);
    for e in all.filter(|e| e.host == "0.0.0.0") {
        out.add(key, format!("{} would be advertised as the non-routable address 0.0.0.0", e.name));
    }
}

/// Rejects a shipped file in which only the advertised host was changed. A loopback address, or
/// another port, is how a listener behind a proxy or a tunnel is written.
fn check_loopback(config: &ServerConfig, out: &mut Collector<'_>) {
    let is_remote = |host: &str| {
        let is_local_name = host.to_ascii_lowercase().split('.').any(|part| part == "localhost");
        let is_local_address = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified();
        !(host.is_empty() || is_local_name || host.parse().is_ok_and(is_local_address))
    };
    let advertised =
        || config.advertised_listeners.iter().chain(&config.advertised_controller_listeners);
    let own_vote = config.voters.iter().find(|voter| voter.id == config.node_id);

    for bound in config.listeners.iter().map(|l| &l.endpoint).filter(|e| e.host == "localhost") {
        let Endpoint { name, port, .. } = bound;
        let vote = own_vote.filter(|_| config.controller_listener_names.first() == Some(name));
        let named = advertised().filter(|e| e.name == *name).map(|e| (&e.host, e.port));
        let mut addresses = named.chain(vote.map(|voter| (&voter.host, voter.port)));
        if let Some((host, _)) = addresses.find(|(host, at)| at == port && is_remote(host)) {
            let rule = format!(
                "{name} is advertised as {host}:{port}, but binds only localhost. Write \
                 {name}://:{port} to accept other hosts, or {name}://127.0.0.1:{port} behind a \
                 proxy"
            );
            out.add("listeners", rule);
        }
    }
}

/// What is set for listeners with TLS, and for the way to the controllers.
fn check_tls(config: &ServerConfig, out: &mut Collector<'_>) {
    let bound = config.listeners.iter().map(|l| (&l.endpoint.name, l.endpoint.protocol, true));
    let controllers = config.controller_listener_names.first().filter(|_| !config.roles.controller);
    let dialled = controllers.map(|name| (name, config.controller_protocol, false));
    for (name, protocol, serves) in bound.chain(dialled).filter(|(_, p, _)| p.has_tls()) {
        match Tls::of_listener(name, protocol, &config.layers) {
            Err((key, rule)) => out.add(&key, rule),
            Ok(tls) => out.require(tls.own.is_some() || !serves, "ssl.keystore.location", || {
                format!(
                    "listener {name} uses TLS and needs a certificate and private key: set it to \
                     the keystore file"
                )
            }),
        }
    }
}

fn check_network(config: &ServerConfig, out: &mut Collector<'_>) {
    let net = &config.net;
    let queued = net.queued_max_request_bytes;
    let largest = i64::try_from(net.request_max_bytes).unwrap_or(i64::MAX);
    out.require(queued <= 0 || queued >= largest, "queued.max.request.bytes", || {
        format!("must be at least socket.request.max.bytes ({largest})")
    });
    let closed = net.max_connections_per_ip == 0;
    out.require(
        !closed || !config.max_connections_per_ip_overrides.is_empty(),
        "max.connections.per.ip",
        || "can be 0 only with max.connections.per.ip.overrides".to_owned(),
    );
    let bound = config.listeners.iter().map(|l| &l.endpoint);
    if let Some((host, port)) = &config.http_listener
        && let Some(other) = bound.into_iter().find(|e| e.port == *port && *port != 0)
        && (host == &other.host || [host, &other.host].iter().any(|h| is_everywhere(h)))
    {
        let name = &other.name;
        out.add("vltava.http.listener", format!("port {port} is already used by listener {name}"));
    }
    let (idle, delay) = (net.connections_max_idle_ms, net.failed_authentication_delay_ms);
    out.require(idle < 0 || i64::from(delay) < idle, "connections.max.idle.ms", || {
        format!("must be more than connection.failed.authentication.delay.ms ({delay})")
    });
}

/// Whether a listener with this host takes the port of every address.
fn is_everywhere(host: &str) -> bool {
    ["", "0.0.0.0", "::"].contains(&host)
}

fn check_numbers(config: &ServerConfig, out: &mut Collector<'_>) {
    let layers = &config.layers;
    out.require(layers.millis("log.roll.ms") >= 1, "log.roll.ms", || {
        "must be at least 1".to_owned()
    });
    out.require(layers.millis("log.roll.jitter.ms") >= 0, "log.roll.jitter.ms", || {
        "must be at least 0".to_owned()
    });
    let retention = layers.millis("log.retention.ms");
    out.require(retention != 0, "log.retention.ms", || {
        "must be at least 1, or -1 for no limit".to_owned()
    });
    out.require(config.replica.selector_is_known(), "replica.selector.class", || {
        "must name LeaderSelector or RackAwareReplicaSelector; other classes are not supported"
            .into()
    });
    let threads = i64::try_from(config.logs.cleaner_threads).unwrap_or(i64::MAX).max(1);
    let buffer = config.logs.cleaner_dedupe_buffer_bytes / threads;
    out.require(buffer > 1024 * 1024, "log.cleaner.dedupe.buffer.size", || {
        "must be more than 1 MiB for each of log.cleaner.threads".to_owned()
    });
    let topic = &config.topic_defaults;
    out.require(
        topic.min_compaction_lag_ms <= topic.max_compaction_lag_ms,
        "log.cleaner.min.compaction.lag.ms",
        || "must not be more than log.cleaner.max.compaction.lag.ms".to_owned(),
    );
    check_beside(config, out);
    check_groups(config, out);
}

fn check_groups(config: &ServerConfig, out: &mut Collector<'_>) {
    let g = &config.group;
    out.require(
        g.rebalance_protocols.iter().any(|p| p == "classic"),
        "group.coordinator.rebalance.protocols",
        || "must contain classic".to_owned(),
    );
    out.require(!g.consumer_assignors.is_empty(), "group.consumer.assignors", || {
        "must name at least one assignor".to_owned()
    });
    let known = |name: &str| {
        let class = name.strip_prefix("org.apache.kafka.coordinator.group.assignor.");
        ["uniform", "range", "UniformAssignor", "RangeAssignor"].contains(&class.unwrap_or(name))
    };
    for name in g.consumer_assignors.iter().filter(|name| !known(name)) {
        out.add(
            "group.consumer.assignors",
            format!(
                "unsupported assignor {name}: Java classes are not loaded; use uniform or range"
            ),
        );
    }
    out.require(config.share.assignors.len() == 1, "group.share.assignors", || {
        "must name exactly one assignor".to_owned()
    });
}

/// What the table says of numbers beside each other.
fn check_beside(config: &ServerConfig, out: &mut Collector<'_>) {
    let number = |name: &str| config.layers.number(name);
    let shown = |name: &str| format!("{name} ({})", number(name));
    for key in keys::server_keys() {
        for rule in key.beside {
            let value = number(key.name);
            let (holds, rule) = match *rule {
                AtMost(most) => {
                    (value <= number(most), format!("not be more than {}", shown(most)))
                }
                Below(bound) => (value < number(bound), format!("be less than {}", shown(bound))),
                AtLeast(least) => (value >= number(least), format!("be at least {}", shown(least))),
                Bounds => {
                    let (min, max) = key.bounds();
                    let (least, most) = (number(&min), number(&max));
                    let rule = format!("be between its minimum ({least}) and its maximum ({most})");
                    ((least..=most).contains(&value), rule)
                }
            };
            out.require(holds, key.name, || format!("must {rule}"));
        }
    }
}

/// What is worth telling once at boot though nothing is wrong.
pub(super) fn warnings(config: &ServerConfig) -> Vec<Warning> {
    let mut out = Vec::new();
    let (beat, session) = (config.cluster.heartbeat_interval_ms, config.cluster.session_timeout_ms);
    if i64::from(beat) * 2 > i64::from(session) {
        out.push(format!(
            "broker.heartbeat.interval.ms={beat}: is more than half of broker.session.timeout.ms \
             ({session}); healthy brokers may be fenced"
        ));
    }
    if !config.voters.is_empty() && !config.bootstrap_servers.is_empty() {
        out.push(
            "controller.quorum.bootstrap.servers: is not used, because controller.quorum.voters \
             is set"
                .to_owned(),
        );
    }
    let spoken = config.listeners.iter().filter_map(|l| l.tls.as_ref());
    for line in spoken.chain(&config.controller_tls).flat_map(|tls| &tls.left_out) {
        if !out.contains(line) {
            out.push(line.clone());
        }
    }
    let fixed = &config.layers.fixed;
    if config.roles.broker && !config.roles.controller {
        if let [first, _, ..] = &config.controller_listener_names[..] {
            out.push(format!("controller.listener.names: only the first, {first}, is used"));
        }
        let keys = ["create.topic.policy.class.name", "alter.config.policy.class.name"];
        for key in keys.into_iter().filter(|key| fixed.contains(key)) {
            out.push(format!("{key}: should be set in the controllers' configuration"));
        }
        if fixed.contains("num.partitions") {
            out.push(
                "num.partitions: on a broker it applies only to auto-created topics; CreateTopics \
                 uses the controllers' value"
                    .to_owned(),
            );
        }
    }
    out.extend(http::warning(config).map(str::to_owned));
    out.extend(oauth::warnings(config));
    out.extend(super::oidc::warnings(config));
    out.extend(super::registry::warning(config).map(str::to_owned));

    let mut out: Vec<_> = out.into_iter().map(Warning::from).collect();
    out.extend(config.host_admission_warning());
    let https = config.https().or_else(|| super::registry::as_http(config)?.https());
    for (name, setting) in fixed.iter() {
        let (listener, base) = load::split_listener_prefix(name);
        let mut warn = |why: &str| {
            out.push(Warning::about(
                name,
                &setting.origin,
                &format!("{name} has no effect: {why}"),
            ));
        };
        let upper = listener.map(str::to_ascii_uppercase);
        if let Some(listener) = upper
            && config.listener(&listener).is_none()
            && (listener != http::HTTPS || https.is_none())
            && !config.controller_listener_names.contains(&listener)
        {
            warn(&format!("there is no listener {listener}"));
        }
        let own = listener.map(|l| format!("listener.name.{l}.{base}"));
        if base == "sasl.jaas.config" && (name == base || own.as_deref() == Some(name)) {
            let line = "a server applies it only with a listener and mechanism prefix, as in \
                 listener.name.external.plain.sasl.jaas.config";
            warn(line);
        }
        let is_custom = base == oauth::LOGIN_HANDLER && !oauth::is_built_in_login(&setting.value);
        let custom = is_custom.then_some("Java classes are not loaded");
        if let Some(why) = without_effect(base).or(custom) {
            warn(why);
        }
    }
    out
}

/// Why a key of security changes nothing in this build.
fn without_effect(name: &str) -> Option<&'static str> {
    keys::security::KEYS.iter().find(|key| key.name == name)?.unused
}

/// Settings that must not be passed over in silence.
pub(super) fn not_built_yet(config: &ServerConfig) -> Vec<Problem> {
    let mut out = Collector::new(&config.layers);
    for listener in config.listeners.iter().filter(|l| l.endpoint.protocol.has_sasl()) {
        let name = &listener.endpoint.name;
        for other in sasl::unknown(name, &config.layers) {
            let key = format!("{}{}", endpoint::listener_prefix(name), sasl::ENABLED);
            let key = if out.layers.given(&key).is_some() { &key } else { sasl::ENABLED };
            let built = Mechanism::names();
            out.add(
                key,
                format!(
                    "listener {name} enables unsupported mechanism {other}; supported: {built}"
                ),
            );
        }
    }
    for key in keys::server_keys() {
        if let Some(why) = key.refused
            && config.layers.value(key.name) != Value::default_of(key)
        {
            out.add(key.name, why);
        }
    }
    out.problems
}
