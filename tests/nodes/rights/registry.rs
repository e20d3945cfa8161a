//! What a tenant can take from others through the schema registry: memory, bandwidth, a topic.

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::{Duration, Instant, sleep},
};
use vltava_app::{
    base::ErrorCode,
    config::sasl::Login,
    net::{Stream, handshake},
    security::{oauth::basic_authorization, tls::Client},
    wire::api::quotas::{AlterClientQuotasRequest, QuotaAlteration, QuotaEntity, QuotaOp},
};

use super::{Person, WRITE, guarded_with};
use crate::harness::{
    CLUSTER_ID, Node, WAIT_TIMEOUT,
    ports::free_port,
    requests::{TOPIC, alter, create, with},
};

const CREATE: i8 = 5;
const ALTER_CONFIGS: i8 = 11;

/// An HTTP connection that is kept between requests.
pub(super) struct Http {
    stream: BufReader<Stream>,
    headers: String,
}

impl Http {
    pub(super) async fn connect(port: u16, tls: Option<&Client>) -> Option<Self> {
        let socket = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
        let stream = match tls {
            Some(tls) => handshake::connect(socket, "localhost", tls).await.ok()?,
            None => Stream::from(socket),
        };
        Some(Self { stream: BufReader::new(stream), headers: "Host: localhost\r\n".to_owned() })
    }

    /// The status and the body; `None` if the connection is closed.
    pub(super) async fn send(&mut self, line: &str, body: &str) -> Option<(u16, String)> {
        let length = body.len();
        let request =
            format!("{line} HTTP/1.1\r\n{}Content-Length: {length}\r\n\r\n{body}", self.headers);
        self.stream.write_all(request.as_bytes()).await.ok()?;
        self.stream.flush().await.ok()?;

        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            self.stream.read_line(&mut head).await.ok().filter(|read| *read > 0)?;
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap().parse().unwrap()];
        self.stream.read_exact(&mut body).await.ok()?;
        Some((head.split(' ').nth(1).unwrap().parse().unwrap(), String::from_utf8(body).unwrap()))
    }
}

/// A registry on whose topics `alice` and `node` each may write the one of their name.
struct Tenants {
    node: Node,
    port: u16,
    root: Person,
}

impl Tenants {
    async fn start(settings: &str) -> Self {
        let port = free_port();
        let node = guarded_with(&format!(
            "vltava.registry.listener=127.0.0.1:{port}\noffsets.topic.replication.factor=1\n\
             inter.broker.listener.name=SAFE\nsasl.mechanism.inter.broker.protocol=PLAIN\n{settings}"
        ));
        let mut root = Person::enter(&node, Login::plain("root", "root")).await.unwrap();
        for user in ["alice", "node"] {
            root.allow(user, TOPIC, user, WRITE).await;
        }
        // Its response follows all earlier metadata.
        root.call(&create("t", 1, 1), 7).await;
        Self { node, port, root }
    }

    async fn send(&self, user: &str, line: &str, body: &str) -> (u16, String) {
        let mut http = Http::connect(self.port, None).await.unwrap();
        http.headers += &format!("Authorization: {}\r\n", basic_authorization(user, user));
        http.send(line, body).await.unwrap()
    }

    /// Registers the `n`th schema of 100 kB under the user's own subject.
    async fn register(&self, user: &str, n: usize) -> (u16, String) {
        let doc = format!("{n}{}", "x".repeat(100_000));
        let schema = serde_json::json!({"type": "record", "name": "R", "doc": doc, "fields": []});
        let body = serde_json::json!({"schema": schema.to_string()}).to_string();
        self.send(user, &format!("POST /subjects/{user}-value/versions"), &body).await
    }
}

#[track_caller]
fn assert_rejected((status, body): (u16, String), expected: u16, why: &str) {
    assert!(status == expected && body.contains(why), "{status} {body:.300}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_fills_only_their_own_part_of_the_registry() {
    let limits = "vltava.registry.user.max.bytes=250000\nvltava.registry.max.bytes=650000\n";
    let mut lab = Tenants::start(limits).await;
    for user in ["alice", "node"] {
        for n in 0..2 {
            assert_eq!(lab.register(user, n).await.0, 200, "{user}");
        }
        assert_rejected(lab.register(user, 2).await, 422, "vltava.registry.user.max.bytes=250000");
    }
    for n in 0..2 {
        assert_eq!(lab.register("root", n).await.0, 200, "only the total limits a super user");
    }
    assert_rejected(lab.register("root", 2).await, 422, "vltava.registry.max.bytes=650000");

    let config = std::fs::read_to_string(lab.node.config()).unwrap();
    std::fs::write(lab.node.config(), config.replace("bytes=650000", "bytes=1")).unwrap();
    lab.node.kill_and_restart();
    assert_eq!(lab.send("root", "GET /subjects/node-value/versions", "").await.1, "[1,2]");
    assert_eq!(lab.register("alice", 1).await.0, 200, "a serializer still finds its schema");
    assert_rejected(lab.register("root", 2).await, 422, "vltava.registry.max.bytes=1:");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_produce_quota_applies_to_changes_of_the_registry() {
    let mut lab = Tenants::start("").await;
    let user =
        QuotaEntity { entity_type: "user".to_owned(), entity_name: Some("alice".to_owned()) };
    let set_quota = |value| {
        let quota = QuotaOp { key: "producer_byte_rate".to_owned(), value, remove: false };
        let entries = vec![QuotaAlteration { entity: vec![user.clone()], ops: vec![quota] }];
        AlterClientQuotasRequest { entries, validate_only: false }
    };
    lab.root.call(&set_quota(100.0), 1).await;
    assert_eq!(lab.register("root", 0).await.0, 200);

    // As in Kafka, the request that exceeds the quota is served, and the next one pays.
    let responses = futures::future::join_all((0..3).map(|n| lab.register("alice", n))).await;
    let served: Vec<_> = (0..3).filter(|n| responses[*n].0 == 200).collect();
    assert_eq!(served.len(), 1);
    assert_rejected(lab.register("alice", 3).await, 429, "producer_byte_rate");
    assert_eq!(lab.register("alice", served[0]).await.0, 200, "what writes nothing is served");
    assert_eq!(lab.register("node", 0).await.0, 200);

    lab.root.call(&set_quota(1e9), 1).await;
    // Its response follows all earlier metadata.
    lab.root.call(&create("later", 1, 1), 7).await;
    assert_eq!(lab.register("alice", 3).await.0, 200, "the advice of the error works");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_cannot_protect_their_topic_as_the_registrys() {
    const KEY: &str = "vltava.registry.protection";
    let mut lab = Tenants::start("").await;
    for operation in [CREATE, ALTER_CONFIGS] {
        lab.root.allow("alice", TOPIC, "mine", operation).await;
    }
    let mut alice = Person::enter(&lab.node, Login::plain("alice", "alice")).await.unwrap();
    let compact = ("cleanup.policy", "compact");

    let pinned = with(create("mine", 1, 1), &[compact, (KEY, "shared")]);
    let began = Instant::now();
    let mut result = alice.call(&pinned, 7).await.topics.remove(0);
    while result.error_code == ErrorCode::TopicAuthorizationFailed && began.elapsed() < WAIT_TIMEOUT
    {
        sleep(Duration::from_millis(10)).await;
        result = alice.call(&pinned, 7).await.topics.remove(0);
    }
    assert_eq!(result.error_code, ErrorCode::ClusterAuthorizationFailed);
    assert!(result.error_message.unwrap().contains(KEY));

    let created = alice.call(&with(create("mine", 1, 1), &[compact]), 7).await;
    assert_eq!(created.topics[0].error_code, ErrorCode::None);
    let protect = alter((TOPIC, "mine"), &[(KEY, Some(" exclusive"))]);
    let denied = alice.call(&protect, 1).await;
    assert_eq!(denied.responses[0].error_code, ErrorCode::ClusterAuthorizationFailed);
    assert_eq!(lab.root.call(&protect, 1).await.responses[0].error_code, ErrorCode::None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_registry_names_its_cluster_and_has_metrics() {
    let port = free_port();
    let lab = Tenants::start(&format!("vltava.http.listener=127.0.0.1:{port}\n")).await;
    assert_eq!(lab.register("alice", 0).await.0, 200);
    assert_eq!(lab.send("alice", "DELETE /subjects/node-value", "").await.0, 403);
    assert!(lab.send("alice", "GET /v1/metadata/id", "").await.1.contains(CLUSTER_ID));
    let version = lab.send("alice", "GET /v1/metadata/version", "").await.1;
    assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");

    let mut http = Http::connect(port, None).await.unwrap();
    let (_, page) = http.send("GET /metrics", "").await.unwrap();
    for line in [
        r#"vltava_registry_responses_total{status="200"} 3"#,
        r#"vltava_registry_responses_total{status="403"} 1"#,
        "vltava_registry_versions 1",
        "vltava_registry_read_only 0",
        "vltava_registry_available 1",
    ] {
        assert!(page.lines().any(|other| other == line), "{line} is not in {page}");
    }
}
