//! What a node serves over HTTP.

use super::row::keys;

keys! {
    /// What a node serves over HTTP: metrics, health, and a page.
    pub struct HttpConfig;

    /// Address of `/metrics`, `/livez`, `/readyz` and `/healthz`, as `host:port`,
    /// `http://host:port` or `https://host:port`; an empty host means all interfaces. HTTP is
    /// disabled when not set. HTTPS uses the `ssl.*` keys, which `listener.name.https.ssl.*`
    /// override.
    "vltava.http.listener": string();
    /// Serve the web console at `/`: brokers, topics, messages, groups, transactions,
    /// ACLs, users and quotas. On a secured cluster users sign in, and their ACLs apply.
    "vltava.http.page": boolean(false) => page: bool;
    /// Name of the cluster in the web console, such as `production`. When not set, its id is shown.
    "vltava.http.page.cluster.name": string().literal();
    /// Let the users of the web console produce records, and change topics, offsets, users, ACLs,
    /// quotas and schemas, as far as their ACLs allow.
    "vltava.http.page.writes": boolean(false);
    /// What the web console shows without a sign-in: nothing (`deny`), what the ACLs allow
    /// `User:ANONYMOUS` (`acls`), or everything, including all records (`all`). `auto` is `deny` on a
    /// node with SASL, client certificates, OpenID Connect or an authorizer, and `all` otherwise.
    "vltava.http.page.anonymous": string("auto").one_of(&["auto", "deny", "acls", "all"])
        => page_anonymous: String;
    /// Broker listeners whose users can use the web console and the schema registry. When empty:
    /// those that
    /// authenticate clients, the inter-broker listener only if no other does.
    "vltava.http.page.sign.in.listeners": list("") => sign_in_listeners: Vec<String>;
    /// URL at which browsers reach the web console through a proxy, with its path prefix if it has
    /// one, such as `https://tools.example.com/kafka`.
    "vltava.http.page.public.url": string();
    /// Issuer of an OpenID Connect provider, exactly as in its tokens. Users of the web console
    /// sign in there.
    "vltava.http.page.oidc.issuer": string();
    /// The web console's client id at the OpenID Connect provider.
    "vltava.http.page.oidc.client.id": string();
    /// The secret of that client, unless it is a public one.
    "vltava.http.page.oidc.client.secret": password();
    /// How the client secret is sent to the provider. `auto` is `client_secret_basic`, unless the
    /// provider does not offer that.
    "vltava.http.page.oidc.client.auth.method": string("auto")
        .one_of(&["auto", "client_secret_basic", "client_secret_post"]);
    /// Additional parameters of the authorization request, each as `NAME=VALUE` without URL
    /// encoding, such as `access_type=offline`.
    "vltava.http.page.oidc.authorization.parameters": list("");
    /// Scopes that the web console requests besides `openid`.
    "vltava.http.page.oidc.scopes": list("profile,email");
    /// Claim of the ID token that contains the user name. Users must not be able to change it.
    "vltava.http.page.oidc.sub.claim.name": string("sub");
    /// Text that precedes that name in the principal, to keep the provider's users apart from
    /// other users with the same names.
    "vltava.http.page.oidc.user.prefix": string();
    /// Claim of the ID token whose values become `Group:NAME` principals: a name, or a path such
    /// as `$.realm_access.roles`.
    "vltava.http.page.oidc.groups.claim.name": string();
    /// Groups whose members may sign in with OpenID Connect, or `*` for every user of the provider.
    /// Required unless an authorizer denies by default; all users may then sign in without it.
    "vltava.http.page.oidc.allowed.groups": list("");
    /// CA certificates of the OpenID Connect provider, as PEM, PKCS12 or JKS. When not set, the
    /// system's are trusted.
    "vltava.http.page.oidc.ssl.truststore.location": string().path();
    /// Password of the OpenID Connect provider's truststore.
    "vltava.http.page.oidc.ssl.truststore.password": password();
    /// Kafka Connect workers that the web console shows, as `URL` or `NAME=URL`. Entries with the
    /// same name, or with none, are workers of one Connect cluster.
    "vltava.http.page.connect.urls": list("");
    /// `user:password` for basic authentication at the Connect workers.
    "vltava.http.page.connect.basic.auth.user.info": password();
    /// Bearer token for the Connect workers.
    "vltava.http.page.connect.bearer.auth.token": password();
    /// CA certificates of the Connect workers, as PEM, PKCS12 or JKS. When not set, the system's
    /// are trusted.
    "vltava.http.page.connect.ssl.truststore.location": string().path();
    /// Password of the Connect workers' truststore.
    "vltava.http.page.connect.ssl.truststore.password": password();
    /// Client certificate and key for Connect workers that require one, as PEM, PKCS12 or JKS.
    "vltava.http.page.connect.ssl.keystore.location": string().path();
    /// Password of the keystore for the Connect workers.
    "vltava.http.page.connect.ssl.keystore.password": password();
    /// Password of the private key in the keystore for the Connect workers.
    "vltava.http.page.connect.ssl.key.password": password();
    /// URL of a Confluent-compatible schema registry, such as `http://schema-registry:8081`. The web
    /// console decodes Avro, Protobuf and JSON Schema records with it.
    "vltava.http.page.schema.registry.url": string();
    /// `user:password` for basic authentication at the schema registry.
    "vltava.http.page.schema.registry.basic.auth.user.info": password();
    /// Bearer token for the schema registry.
    "vltava.http.page.schema.registry.bearer.auth.token": password();
    /// CA certificates of the schema registry, as PEM, PKCS12 or JKS. When not set, the system's
    /// are trusted.
    "vltava.http.page.schema.registry.ssl.truststore.location": string().path();
    /// Password of the schema registry's truststore.
    "vltava.http.page.schema.registry.ssl.truststore.password": password();
    /// Client certificate and key for a schema registry that requires one, as PEM, PKCS12 or JKS.
    "vltava.http.page.schema.registry.ssl.keystore.location": string().path();
    /// Password of the keystore for the schema registry.
    "vltava.http.page.schema.registry.ssl.keystore.password": password();
    /// Password of the private key in the keystore for the schema registry.
    "vltava.http.page.schema.registry.ssl.key.password": password();
    /// Host names under which the web console is served, besides IP addresses, `localhost` and the
    /// node's own names. `*.example.com` matches subdomains; `*` turns off this protection against
    /// DNS rebinding. Metrics and health checks are served under any name.
    "vltava.http.allowed.hosts": list("") => allowed_hosts: Vec<String>;
    /// Metrics granularity: per `node`, also per `topic` and group, or also per `partition`. A
    /// scrape can override it: `/metrics?detail=topic`. If it is not set, a broker with more than
    /// 50,000 replicas uses `topic`.
    "vltava.http.metrics.detail": string("partition").one_of(&["node", "topic", "partition"])
        => metrics_detail: String;
    /// The most detail that a scrape gets, whatever it requests. With `node`, no metric names a
    /// topic, a group or a client. `/healthz` still names unhealthy partitions.
    "vltava.http.metrics.detail.max": string("partition").one_of(&["node", "topic", "partition"]);
    /// Bearer token that `/metrics` requires. Without it, `/healthz` gives only its status, so
    /// that no path names a topic or a group. When not set, neither needs authentication.
    "vltava.http.metrics.token": password();
    /// Address of the built-in schema registry on a broker, as `host:port` or `https://host:port`.
    /// It is disabled when not set. It uses the TLS keys of `vltava.http.listener`.
    "vltava.registry.listener": string();
    /// What the schema registry allows without credentials; the values are those of
    /// `vltava.http.page.anonymous`, but `all` includes changes.
    "vltava.registry.anonymous": string("auto").one_of(&["auto", "deny", "acls", "all"]);
    /// The topic of the schema registry. It must be the same on all brokers.
    "vltava.registry.topic": string("_schemas");
    /// Memory, in bytes, that all schemas and settings of the schema registry may take. A change
    /// that would exceed it is rejected; what is stored is always loaded.
    "vltava.registry.max.bytes": long(268_435_456).min(0);
    /// The same limit for the subjects that one user's ACLs let them write or configure. It does not
    /// apply to users who may write to all topics or alter the cluster's configs.
    "vltava.registry.user.max.bytes": long(33_554_432).min(0);
}
