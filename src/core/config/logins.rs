//! Rules about who logs in where: clients at brokers, brokers at each other, nodes at controllers.

use super::{
    endpoint::listener_prefix,
    listener::Listener,
    roles::Collector,
    sasl::{self, Mechanism},
    server::ServerConfig,
    tls::{ClientAuth, Tls},
};
use crate::base::Principal;

/// What has to be there to log in by a mechanism.
const fn needs(by: Mechanism) -> &'static str {
    match by {
        Mechanism::OauthBearer => {
            "clientId and clientSecret, with sasl.oauthbearer.token.endpoint.url set; with \
             Strimzi's login handler, oauth.token.endpoint.uri, oauth.client.id and \
             oauth.client.secret and no other grant, or oauth.access.token.location"
        }
        Mechanism::Gssapi => "keyTab and principal, without isInitiator=false",
        _ => "username and password",
    }
}

impl ServerConfig {
    /// The key that adds to the cluster's hosts.
    pub const ALLOWED_HOSTS: &str = "vltava.controller.allowed.hosts";

    /// Whether a controller listener distinguishes a node from an anonymous caller.
    fn controllers_authenticate(&self) -> bool {
        let asks = |tls: Option<&Tls>| tls.is_some_and(|tls| tls.client_auth != ClientAuth::None);
        let mut listeners = self.listeners.iter().filter(|l| l.for_controllers);
        self.controller_protocol.has_sasl()
            || asks(self.controller_tls.as_deref())
            || listeners.any(|l| l.sasl.is_some() || asks(l.tls.as_deref()))
    }

    /// Whether this controller is secured, but can tell nodes from others only by their host.
    #[must_use]
    pub fn admits_nodes_by_host(&self) -> bool {
        self.roles.controller && self.is_secured() && !self.controllers_authenticate()
    }

    /// Whether anonymous connections to `listener` from the cluster's hosts have ClusterAction.
    /// That gives them nothing new only where the controllers would admit them as nodes.
    #[must_use]
    pub fn admits_brokers_by_host(&self, listener: &str) -> bool {
        listener == self.inter_broker_listener
            && !self.inter_broker_protocol.has_sasl()
            && !self.controllers_authenticate()
    }

    /// The risk of [`Self::admits_nodes_by_host`] and its fix, where that applies.
    #[must_use]
    pub fn host_admission_risk(&self) -> Option<(&'static str, &'static str)> {
        self.admits_nodes_by_host().then_some((
            "no controller listener authenticates, so any process on this host or on the host of \
             a voter or registered broker can act as a node, regardless of ACLs",
            "give the controller listener SASL, or SSL with ssl.client.auth=required; with an \
             authorizer, add the user that nodes then authenticate as to super.users",
        ))
    }

    /// That risk and its fix, as [`Self::load`] returns them.
    #[must_use]
    pub fn host_admission_warning(&self) -> Option<super::Warning> {
        self.host_admission_risk().map(|(risk, fix)| format!("{risk}: {fix}").into())
    }
}

/// A listener with SASL that nobody could log in at was meant otherwise.
pub(super) fn check(config: &ServerConfig, out: &mut Collector<'_>) {
    let users = config.security.super_users.as_deref().unwrap_or_default().split(';');
    for user in users.map(str::trim).filter(|user| !user.is_empty()) {
        if let Err(e) = user.parse::<Principal>() {
            out.add("super.users", e.to_string());
        }
    }
    let unread = |l: &&Listener| l.endpoint.protocol.has_sasl() && l.sasl.is_none();
    for listener in config.listeners.iter().filter(unread) {
        if let Err((key, rule)) = sasl::read(&listener.endpoint.name, &config.layers) {
            out.add(&key, rule);
        }
    }
    // A listener that could not be read has its own error, and no login.
    if config.controller_protocol.has_sasl()
        && !config.listeners.iter().filter(unread).any(|listener| listener.for_controllers)
        && config.controller_login().is_none()
        && let Some(name) = config.controller_listener_names.first()
    {
        let by = config.layers.text("sasl.mechanism.controller.protocol");
        let enabled = format!("{}{}", listener_prefix(name), sasl::ENABLED);
        let enabled = config.layers.list(&enabled);
        match Mechanism::of_client(&by) {
            Ok(_) if !enabled.contains(&by) => out.add(
                "sasl.mechanism.controller.protocol",
                format!(
                    "is {by}, which listener {name} does not enable: use one of {}",
                    enabled.join(", ")
                ),
            ),
            Ok(by) => out.add(
                &sasl::module_key(name, by),
                format!(
                    "nodes authenticate to the controllers with one of the listener's mechanisms, \
                     whose login module needs {}",
                    needs(by)
                ),
            ),
            Err(how) => {
                let rule =
                    format!("is {by}: nodes authenticate to the controllers {how}, not by {by}");
                out.add("sasl.mechanism.controller.protocol", rule);
            }
        }
    }
    if config.roles.broker
        && let Some(between) = config.listener(&config.inter_broker_listener)
        && let Some(sasl) = &between.sasl
    {
        let key = "sasl.mechanism.inter.broker.protocol";
        let (by, name) = (config.layers.text(key), &between.endpoint.name);
        if let Some(by) = Mechanism::from_name(&by)
            && sasl.mechanisms.contains(&by)
            && !sasl.logins.contains_key(&by)
        {
            out.add(
                &sasl::module_key(name, by),
                format!(
                    "brokers authenticate to each other on this listener: the login module needs \
                     {}",
                    needs(by)
                ),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::server::tests::{COMBINED, load};

    #[test]
    fn users_stand_with_the_listener_or_in_the_file_of_java() {
        const LISTENERS: &str = "listeners=EXTERNAL://:9092,INTERNAL://:9094,CONTROLLER://:9093\n\
            listener.security.protocol.map=EXTERNAL:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,\
            CONTROLLER:PLAINTEXT\ninter.broker.listener.name=INTERNAL\n\
            sasl.enabled.mechanisms=PLAIN\n";
        const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
        let with = |more: &str| load(COMBINED, &format!("{LISTENERS}{more}"));
        let own =
            format!("listener.name.external.plain.sasl.jaas.config={MODULE} required user_a=x;");
        let file = format!("vltava.jaas.config=KafkaServer {{ {MODULE} required user_a=x; }};");
        for more in [own, file] {
            let (config, _) = with(&more).unwrap();
            let sasl = config.listener("EXTERNAL").unwrap().sasl.clone().unwrap();
            assert_eq!(sasl.users.keys().collect::<Vec<_>>(), ["a"], "{more}");
            assert!(config.not_built_yet().is_empty());
        }
        let key = "listener.name.external.plain.sasl.jaas.config";
        assert!(with("").unwrap_err().contains("enables PLAIN but has no users"));
        let reported = with(&format!("{key}=a.Other required user_a=secret;")).unwrap_err();
        assert!(reported.contains(MODULE) && !reported.contains("secret"), "{reported}");
        let reported = with(&format!("{key}={MODULE} required user_a=secret")).unwrap_err();
        assert!(reported.contains("semi-colon") && !reported.contains("secret"), "{reported}");
        let between = format!(
            "{key}={MODULE} required user_a=x;\ninter.broker.listener.name=EXTERNAL\n\
             sasl.mechanism.inter.broker.protocol=PLAIN"
        );
        assert!(with(&between).unwrap_err().contains("needs username and password"));
        let controllers = format!(
            "{key}={MODULE} required user_a=x;\nlistener.security.protocol.map=EXTERNAL:SASL_PLAINTEXT,\
             INTERNAL:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\nsasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config={MODULE} required user_a=x"
        );
        let reported = with(&format!("{controllers};")).unwrap_err();
        assert!(reported.contains("nodes authenticate to the controllers"), "{reported}");
        let (config, _) = with(&format!("{controllers} username=a password=x;")).unwrap();
        assert_eq!(config.controller_login().unwrap().user, "a");
        let (_, warnings) = load(COMBINED, "sasl.jaas.config=x").unwrap();
        assert!(warnings[0].contains("only with a listener and mechanism prefix"), "{warnings:?}");
    }

    #[test]
    fn a_listener_takes_tickets_for_the_principal_of_its_keytab() {
        const LISTENERS: &str = "listeners=EXTERNAL://:9092,INTERNAL://:9094,CONTROLLER://:9093\n\
            listener.security.protocol.map=EXTERNAL:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,\
            CONTROLLER:PLAINTEXT\ninter.broker.listener.name=INTERNAL\n";
        const KEY: &str = "listener.name.external.gssapi.sasl.jaas.config";
        let module = |options: &str| {
            format!(
                "{LISTENERS}{KEY}=com.sun.security.auth.module.Krb5LoginModule required {options};"
            )
        };
        let good = module("useKeyTab=true keyTab=\"/k\" principal=\"kafka/h@R\"");
        let (config, warnings) = load(COMBINED, &good).unwrap();
        let opts = config.listener("EXTERNAL").unwrap().sasl.clone().unwrap().kerberos.clone();
        let opts = opts.unwrap();
        assert_eq!((&*opts.keytab, &*opts.principal), ("/k", "kafka/h@R"));
        assert!(config.not_built_yet().is_empty());
        assert!(matches!(&warnings[..], [only] if only.contains("no controller listener auth")));
        let rules = "listener.name.external.sasl.kerberos.principal.to.local.rules";
        for (changes, why) in [
            (LISTENERS.to_owned(), "enables GSSAPI (Kerberos) but has no keytab"),
            (module("useKeyTab=true principal=\"kafka/h@R\""), "has no keytab"),
            (module("keyTab=\"/k\" principal=\"kafka/h@R\""), "set useKeyTab=true"),
            (format!("{good}\n{rules}=RULE:[1:$2]"), "RULE:[1:$2]: $ must be followed by a number"),
            (format!("{good}\nsasl.kerberos.service.name=other"), "is other, but the principal"),
            (
                good.replace(';', " isInitiator=false;\ninter.broker.listener.name=EXTERNAL"),
                "without isInitiator=false",
            ),
        ] {
            let error = load(COMBINED, &changes).unwrap_err();
            assert!(error.contains(why), "{why}: {error}");
        }
        let (config, _) =
            load(COMBINED, &format!("{good}\ninter.broker.listener.name=EXTERNAL")).unwrap();
        let login = config.broker_login().unwrap().kerberos.clone().unwrap();
        assert_eq!((&*login.service, login.keytab.as_deref()), ("kafka", Some("/k")));
    }
}
