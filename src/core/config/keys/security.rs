//! Authentication, authorisation and TLS.

use super::row::{SASL, keys};

// Why keys are `unused`.
const JAVA: &str = "TLS is built in and uses no Java classes";

keys! {
    /// Rules and tokens.
    pub struct SecurityConfig;

    /// SASL mechanisms that a listener accepts: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER
    /// and GSSAPI (Kerberos).
    "sasl.enabled.mechanisms": list("GSSAPI").distinct();
    /// SASL mechanism between brokers.
    "sasl.mechanism.inter.broker.protocol": string("GSSAPI").broker();
    /// SASL mechanism for connections to the controllers.
    "sasl.mechanism.controller.protocol": string("GSSAPI");
    /// JAAS login module of a listener and mechanism. A broker applies it only with both prefixes:
    /// `listener.name.external.plain.sasl.jaas.config`.
    "sasl.jaas.config": password().per_mechanism();
    /// Text of the JAAS file that `java.security.auth.login.config` names in `KAFKA_OPTS`.
    "vltava.jaas.config": password().internal();
    /// JAAS file with the login modules of listeners that have no `sasl.jaas.config`.
    /// Alternatively, set `-Djava.security.auth.login.config=FILE` in `KAFKA_OPTS`.
    "vltava.jaas.file": string();
    /// Whether SCRAM accepts the repeated client nonce that librdkafka before 2.6.1 sends. Kafka 3.9
    /// accepts it and Kafka 4 does not.
    "vltava.sasl.scram.legacy.nonce.enable": boolean(false);
    /// Maximum message size, in bytes, before authentication completes.
    "sasl.server.max.receive.size": int(524_288);
    /// Java class that checks credentials on the server. For OAUTHBEARER it selects Kafka's JWKS
    /// validator, Kafka's unsecured one, or Strimzi's. A custom class fails startup.
    "sasl.server.callback.handler.class": class().per_mechanism();
    /// `file:`, `http:` or `https:` URL of the JSON Web Key Set (JWKS) used to validate OAUTHBEARER
    /// tokens.
    "sasl.oauthbearer.jwks.endpoint.url": string().literal().per_mechanism();
    /// How often the JWKS is reloaded, in milliseconds. A token with an unknown key also reloads it, at
    /// most every 3 seconds.
    "sasl.oauthbearer.jwks.endpoint.refresh.ms": long(3_600_000).min(1000).per_mechanism();
    /// Clock skew allowed for the `exp` and `nbf` claims, in seconds.
    "sasl.oauthbearer.clock.skew.seconds": int(30).min(0).per_mechanism();
    /// Accepted audiences; a token must contain at least one.
    "sasl.oauthbearer.expected.audience": list("").per_mechanism();
    /// Required issuer of a token.
    "sasl.oauthbearer.expected.issuer": string().literal().per_mechanism();
    /// Whether tokens for any audience are accepted.
    "sasl.oauthbearer.allow.unverified.audience": boolean(false).per_mechanism();
    /// Whether tokens from any issuer are accepted.
    "sasl.oauthbearer.allow.unverified.issuer": boolean(false).per_mechanism();
    /// Name of the claim that contains the token's scopes.
    "sasl.oauthbearer.scope.claim.name": string("scope").per_mechanism();
    /// Name of the claim that contains the user name.
    "sasl.oauthbearer.sub.claim.name": string("sub").per_mechanism();
    /// Claim whose values become `Group:NAME` principals for ACLs: a name, or a path such as
    /// `$.realm_access.roles`.
    "vltava.sasl.oauthbearer.groups.claim.name": string().per_mechanism();
    /// Source of the tokens that a node authenticates with over OAUTHBEARER: a `file:` URL, or the
    /// `http:` or `https:` URL of the token endpoint. Credentials come from the login module's
    /// `clientId`, `clientSecret` and `scope`, or from the next three keys.
    "sasl.oauthbearer.token.endpoint.url": string().literal().per_mechanism();
    /// Client ID for token requests.
    "sasl.oauthbearer.client.credentials.client.id": string().literal().per_mechanism();
    /// Client secret for token requests.
    "sasl.oauthbearer.client.credentials.client.secret": password().per_mechanism();
    /// Scope for token requests.
    "sasl.oauthbearer.scope": string().literal().per_mechanism();
    /// Whether the client ID and secret are URL-encoded before they are sent.
    "sasl.oauthbearer.header.urlencode": boolean(false).per_mechanism();
    /// Kerberos service name that clients request tickets for. Optional; if set, it must match the
    /// first component of the principal in the listener's login module.
    "sasl.kerberos.service.name": string();
    /// Rules that map Kerberos principals to user names: `DEFAULT`, or
    /// `RULE:[parts:format](pattern)s/from/to/g`, optionally followed by `/L` or `/U`.
    "sasl.kerberos.principal.to.local.rules": list("DEFAULT");
    /// Java class that handles SASL client callbacks.
    "sasl.client.callback.handler.class": class().unused(SASL);
    /// Java class that obtains SASL credentials. Kafka's OAuth handlers and Strimzi's are built in; any
    /// other class is ignored with a warning.
    "sasl.login.callback.handler.class": class().per_mechanism();
    /// Strimzi's `oauth.*` options from the environment and `KAFKA_OPTS`.
    "vltava.oauth.overrides": password().per_mechanism().internal();
    /// Java class that performs the SASL login.
    "sasl.login.class": class().per_mechanism().unused(SASL);
    /// Maximum session lifetime, in milliseconds, before re-authentication; 0 for no limit.
    "connections.max.reauth.ms": long(0).per_mechanism();
    /// Java class that builds the principal of an authenticated connection. A custom class stops the
    /// start unless it is waived.
    "principal.builder.class": class(
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"
    ).per_broker().unused(SASL);
    /// Security settings that Vltava cannot enforce and may start without, named as in the startup
    /// error: custom Java classes, Strimzi's OAuth options, and Bitnami's variables for client
    /// certificates.
    "vltava.security.waived.settings": list("");
    /// Authorizer: empty to allow all operations, or
    /// `org.apache.kafka.metadata.authorizer.StandardAuthorizer`; Kafka's older class names are
    /// aliases for it.
    "authorizer.class.name": string("").one_of(&[
        "",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "kafka.security.authorizer.AclAuthorizer",
        "kafka.security.auth.SimpleAclAuthorizer",
    ]) => authorizer_class: String;
    /// Principals that are allowed all operations, separated by `;`.
    "super.users": string().literal() => super_users: Option<String>;
    /// Hosts that a secured cluster's controller listener admits without authentication, besides
    /// those of its nodes: names, addresses, networks such as `10.1.0.0/16`, or `*` for all.
    "vltava.controller.allowed.hosts": list("").cluster_wide();
    /// Whether a resource without any ACL is open to everyone.
    "allow.everyone.if.no.acl.found": boolean(false) => allow_everyone_without_acls: bool;
    /// Keystore file with the node's certificate and private key.
    "ssl.keystore.location": string().per_broker().path();
    /// Password of the keystore.
    "ssl.keystore.password": password().per_broker();
    /// Keystore format: JKS, JCEKS, PKCS12 or PEM. The actual format is detected from the content.
    "ssl.keystore.type": string("JKS").per_broker();
    /// Private key as PEM text.
    "ssl.keystore.key": password().per_broker();
    /// Certificate chain as PEM text.
    "ssl.keystore.certificate.chain": password().per_broker();
    /// Password of the private key.
    "ssl.key.password": password().per_broker();
    /// Truststore file. When not set, the system's CA certificates verify servers, but never
    /// clients.
    "ssl.truststore.location": string().per_broker().path();
    /// Password of the truststore.
    "ssl.truststore.password": password().per_broker();
    /// Truststore format. The actual format is detected from the content.
    "ssl.truststore.type": string("JKS").per_broker();
    /// Trusted certificates as PEM text.
    "ssl.truststore.certificates": password().per_broker();
    /// File with certificate revocation lists (CRLs), in PEM or DER; reloaded when it changes. Each CA
    /// in a peer's chain needs a CRL there. See [revocation](security.md#revocation).
    "vltava.ssl.crl.location": string().path();
    /// Whether a client certificate is required, optional or not requested. For a `SASL_SSL`
    /// listener it applies only with the listener prefix.
    "ssl.client.auth": string("none")
        .one_of(&["required", "requested", "none"]);
    /// TLS version to prefer.
    "ssl.protocol": string("TLSv1.3")
        .per_broker().unused("ssl.enabled.protocols selects the TLS versions");
    /// TLS versions that are accepted.
    "ssl.enabled.protocols": list("TLSv1.2,TLSv1.3");
    /// Enabled TLS cipher suites, by their Java names; empty for all nine supported suites.
    /// Unsupported suites are ignored with a warning.
    "ssl.cipher.suites": list("");
    /// Algorithm for verifying a server's host name against its certificate; empty disables the
    /// check.
    "ssl.endpoint.identification.algorithm": string("https");
    /// Rules that map a certificate's distinguished name to a principal.
    "ssl.principal.mapping.rules": string("DEFAULT").literal();
    /// Java security provider for TLS.
    "ssl.provider": string().per_broker().unused(JAVA);
    /// Java key manager algorithm.
    "ssl.keymanager.algorithm": string("SunX509").per_broker().unused(JAVA);
    /// Java trust manager algorithm.
    "ssl.trustmanager.algorithm": string("PKIX").per_broker().unused(JAVA);
    /// Java `SecureRandom` implementation for TLS.
    "ssl.secure.random.implementation": string().per_broker().unused(JAVA);
    /// Java class that creates TLS engines. A custom class stops the start unless it is waived.
    "ssl.engine.factory.class": class().per_broker().unused(JAVA);
    /// Whether an updated keystore may have a different distinguished name.
    "ssl.allow.dn.changes": boolean(false);
    /// Whether an updated keystore may have different subject alternative names.
    "ssl.allow.san.changes": boolean(false);
    /// Secret that signs delegation tokens, the same on all nodes; tokens are disabled when not
    /// set.
    "delegation.token.secret.key": password();
    /// Maximum lifetime of a delegation token in milliseconds.
    "delegation.token.max.lifetime.ms": long(604_800_000).min(1) => token_max_lifetime_ms: i64;
    /// Time in milliseconds until a delegation token must be renewed.
    "delegation.token.expiry.time.ms": long(86_400_000).min(1) => token_expiry_time_ms: i64;
    /// Interval, in milliseconds, between checks for expired delegation tokens.
    "delegation.token.expiry.check.interval.ms": long(3_600_000).min(1)
        => token_expiry_check_interval_ms: i64;
}
