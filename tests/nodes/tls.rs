//! Listeners with TLS: clients and brokers believe whom an authority signed, and nobody else gets in.

use std::{
    cell::Cell,
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, Output, Stdio},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use vltava_app::{
    base::ErrorCode,
    config::tls::Tls,
    net::{Credentials, NetError, PeerConfig},
    os::OsFs,
    record::batch::batches,
    testing::batches::Batch,
    wire::api::{
        fetch::{FetchPartition, FetchRequest, FetchTopic},
        metadata::MetadataRequest,
    },
};

use crate::harness::{
    CLUSTER_ID, Cluster, Node, Raw, Roles, WAIT_TIMEOUT, authority::Authority, eventually, requests,
};

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// Where clients and brokers meet under TLS.
fn safe(node: &Node) -> String {
    format!("localhost:{}", node.http)
}

/// Nodes whose brokers reach each other where clients do, by `protocol`. Their certificates are `node.pem`,
/// and `ca.pem` has who signed them.
fn cluster(ca: &Authority, protocol: &str, more: &str) -> Cluster {
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    let settings = cluster.settings(&format!(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,SAFE:{protocol}\n\
         inter.broker.listener.name=SAFE\nssl.keystore.location=DIR/node.pem\n\
         ssl.truststore.location=DIR/ca.pem\n{more}"
    ));
    for node in &mut cluster.nodes {
        fs::write(node.dir.join("ca.pem"), &ca.pem).unwrap();
        let own = ca.sign(&format!("node{}", node.id), &["localhost", "127.0.0.1"]);
        fs::write(node.dir.join("node.pem"), own).unwrap();
        let (open, controller) = (node.address(), node.controller_address());
        let listeners =
            format!("PLAINTEXT://{open},CONTROLLER://{controller},SAFE://{}", safe(node));
        node.configure(&format!("{settings}listeners={listeners}\n"));
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    cluster
}

/// Runs one of Kafka's tools against `node` with the file `client` in its directory.
fn tool(node: &Node, client: &str, args: &[&str], input: &[u8]) -> Output {
    let file = node.dir.join(client);
    let server = safe(node);
    let (name, rest) = args.split_first().unwrap();
    // Connection options precede the other arguments.
    let mut ran = Command::new(crate::harness::binary());
    ran.arg(name).arg("--command-config").arg(file);
    if !rest.contains(&"--bootstrap-controller") {
        ran.args(["--bootstrap-server", &server]);
    }
    let ran = ran.args(rest).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut ran = ran.spawn().unwrap();
    // It may have refused already.
    let _ = ran.stdin.take().unwrap().write_all(input);
    ran.wait_with_output().unwrap()
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap()
}

/// Records go in and come out, over replicas that follow under TLS, too.
fn produce_and_consume(cluster: &Cluster, client: &str) {
    let node = cluster.node(1);
    cluster.create("t", 3);
    let lines: String = (0..20_000).map(|n| format!("{n} {}\n", "x".repeat(n % 300))).collect();
    let acks = ["console-producer", "--topic", "t", "--request-required-acks", "all"];
    let made = tool(node, client, &acks, lines.as_bytes());
    assert!(made.status.success(), "{}", text(made.stderr));
    let all = ["console-consumer", "--topic", "t", "--from-beginning", "--max-messages", "20000"];
    let read = text(tool(node, client, &all, b"").stdout);
    let sorted = |text: &str| {
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert!(sorted(&read) == sorted(&lines), "{} bytes of {}", read.len(), lines.len());
}

#[test]
fn the_systems_cas_do_not_authenticate_clients() {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let settings = cluster.settings(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SSL\n\
         ssl.keystore.location=DIR/node.pem\nssl.client.auth=required\n",
    );
    let node = cluster.node_mut(1);
    let own = Authority::new("ca").sign("node1", &["localhost"]);
    fs::write(node.dir.join("node.pem"), own).unwrap();
    let (open, controller) = (node.address(), node.controller_address());
    let listeners = format!("PLAINTEXT://{open},CONTROLLER://{controller},SAFE://{}", safe(node));
    node.configure(&format!("{settings}listeners={listeners}\n"));
    node.format(CLUSTER_ID, &[]);

    let mut check = Command::new(env!("CARGO_BIN_EXE_vltava"));
    let output = check.args(["config", "check"]).arg(node.config()).output().unwrap();

    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("no CA is trusted"), "{output:?}");
}

#[test]
fn a_cluster_speaks_tls_with_certificates_on_both_sides() {
    let (ca, other) = (Authority::new("ca"), Authority::new("other"));
    let cluster = cluster(&ca, "SSL", "ssl.client.auth=required\n");
    let node = cluster.node(1);
    let client = |file: &str, own: Option<String>, more: &str| {
        let mut text = format!(
            "security.protocol=SSL\nssl.truststore.location={}/ca.pem\n{more}",
            node.dir.display()
        );
        if let Some(own) = own {
            let store = node.dir.join(format!("{file}.pem"));
            fs::write(&store, own).unwrap();
            text += &format!("ssl.keystore.location={}\n", store.display());
        }
        fs::write(node.dir.join(file), text).unwrap();
    };
    client("alice", Some(ca.sign("alice", &[])), "");
    produce_and_consume(&cluster, "alice");

    // Where controllers speak with each other they serve tools, too.
    let controller = node.controller_address();
    let status = ["metadata-quorum", "--bootstrap-controller", &controller, "describe", "--status"];
    let status = text(tool(node, "alice", &status, b"").stdout);
    assert!(status.contains("LeaderId:"), "{status}");

    client("nobody", None, "");
    client("mallory", Some(other.sign("alice", &[])), "");
    for who in ["nobody", "mallory"] {
        let listed = tool(node, who, &["topics", "--list"], b"");
        let output = text(listed.stdout);
        assert!(output.contains("SSL handshake with") && !listed.status.success(), "{output}");
    }
    node.await_log("SSL handshake failed: the client sent no certificate");

    // A plaintext client is logged, and gets no response.
    let mut plain = TcpStream::connect(safe(node)).unwrap();
    plain.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    plain.write_all(&[0, 0, 0, 9, 0, 18, 0, 0, 0, 0, 0, 1, 0]).unwrap();
    let mut response = Vec::new();
    let _ = plain.read_to_end(&mut response);
    assert!(response.len() < 10, "an alert at most: {response:?}");
    node.await_log("the peer does not use TLS");
    let mut secret = TcpStream::connect(node.address()).unwrap();
    secret.write_all(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]).unwrap();
    node.await_log("the peer appears to use TLS");
}

#[test]
fn names_and_passwords_travel_under_tls() {
    let ca = Authority::new("ca");
    let cluster = cluster(
        &ca,
        "SASL_SSL",
        &format!(
            "sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.enabled.mechanisms=PLAIN\n\
             listener.name.safe.plain.sasl.jaas.config={MODULE} username=\"broker\" \
             password=\"b\" user_broker=\"b\" user_alice=\"wonder land\";\n\
             ssl.client.auth=required\n"
        ),
    );
    let node = cluster.node(1);
    let client = |password: &str| {
        let text = format!(
            "security.protocol=SASL_SSL\nssl.truststore.location={}/ca.pem\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config={MODULE} username=alice password=\"{password}\";\n",
            node.dir.display()
        );
        fs::write(node.dir.join("client"), text).unwrap();
    };
    client("wonder land");
    produce_and_consume(&cluster, "client");
    client("wonder");
    assert!(!tool(node, "client", &["topics", "--list"], b"").status.success());
}

#[test]
fn a_node_does_not_start_with_a_certificate_that_is_none() {
    let cluster = Cluster::unformatted(&[Roles::Both]);
    let node = &cluster.nodes[0];
    let listeners = format!("SSL://{},CONTROLLER://{}", node.address(), node.controller_address());
    let settings = cluster.settings(&format!(
        "listeners={listeners}\nlistener.security.protocol.map=SSL:SSL,CONTROLLER:PLAINTEXT\n\
         security.inter.broker.protocol=SSL\nssl.keystore.location=DIR/node.pem\n"
    ));
    node.configure(&settings);
    node.format(CLUSTER_ID, &[]);
    assert!(node.rejection().contains("node.pem: no such file"));
    let ca = Authority::new("ca");
    let (one, two) = (ca.sign("a", &[]), ca.sign("b", &[]));
    let (key, _) = one.split_once("-----BEGIN CERT").unwrap();
    let (_, certificate) = two.split_once("-----BEGIN CERT").unwrap();
    fs::write(node.dir.join("node.pem"), format!("{key}-----BEGIN CERT{certificate}")).unwrap();
    assert!(node.rejection().contains("no certificate that matches its private key"));
    eventually("it has ended", || TcpStream::connect(node.address()).is_err());
}

/// A node where clients and brokers meet under TLS, and others without. `ca`: whom it believes.
pub(crate) fn alone(ca: &str, own: &str) -> Node {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let mut node = cluster.nodes.remove(0);
    fs::write(node.dir.join("ca.pem"), ca).unwrap();
    fs::write(node.dir.join("node.pem"), own).unwrap();
    let (open, controller) = (node.address(), node.controller_address());
    node.configure(&format!(
        "controller.quorum.voters=1@{controller}\noffsets.topic.replication.factor=1\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SSL\n\
         inter.broker.listener.name=SAFE\nssl.keystore.location=DIR/node.pem\n\
         ssl.truststore.location=DIR/ca.pem\n\
         listeners=PLAINTEXT://{open},CONTROLLER://{controller},SAFE://{}\n",
        safe(&node)
    ));
    node.format(CLUSTER_ID, &[]);
    node.start();
    node.await_log("started");
    node
}

pub(crate) const HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];

/// Comes in at the listener with TLS, and believes whom `ca` has signed.
pub(crate) async fn enter(port: u16, ca: &str) -> Result<Raw, NetError> {
    let given =
        |key: &str| (key == "ssl.truststore.certificates").then(|| (key.to_owned(), ca.to_owned()));
    let credentials = Credentials::default().under(&Tls::of(&given).unwrap(), &OsFs).unwrap();
    Raw::enter("localhost", port, &PeerConfig { credentials, ..PeerConfig::new() }).await
}

#[tokio::test]
async fn certificates_are_renewed_while_nodes_run() {
    let (ca, other) = (Authority::new("ca"), Authority::new("other"));
    let hosts = HOSTS;
    let node = alone(&ca.pem, &ca.sign("node", &hosts));
    let dial = async || enter(node.http, &ca.pem).await.unwrap();
    let send = async |peer: &mut Raw| {
        assert!(!peer.call(&MetadataRequest::default(), 12).await.brokers.is_empty());
    };
    let mut old = dial().await;

    let changes = Cell::new(0);
    let put = |file: &str, pem: &str| {
        fs::write(node.dir.join(file), pem).unwrap();
        // Files are looked at every few seconds, and when a setting changes.
        changes.set(changes.get() + 1);
        let any = changes.get().to_string();
        node.alter((4, "1"), &[("log.cleaner.backoff.ms", Some(&any))]);
    };
    put("node.pem", &ca.sign("node", &hosts));
    node.await_log("Reloaded the certificate of \"O=Test,CN=node\"");
    send(&mut old).await;
    send(&mut dial().await).await;
    for (pem, why) in [
        (ca.sign("somebody", &hosts), "the new certificate's subject \"O=Test,CN=somebody\""),
        (ca.sign("node", &["localhost"]), "alternative names of the old one: ip:127.0.0.1"),
        (other.sign("node", &hosts), "each other: the peer's certificate is not signed by"),
        (ca.sign_expired("node", &hosts), "has already expired"),
        ("-----BEGIN CERTIFICATE-----\nMIIB".to_owned(), "has no END line"),
    ] {
        put("node.pem", &pem);
        node.await_log(why);
        send(&mut dial().await).await;
    }

    // By the configuration, too: at once, or not at all.
    let set = |key: &str, value: &str| {
        let key = format!("listener.name.safe.{key}");
        node.alter((4, "1"), &[(&key, Some(value))])
    };
    let refused = set("ssl.keystore.location", "/none.pem");
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest);
    assert!(refused.error_message.unwrap().contains("no such file"));
    put("next.pem", &ca.sign("node", &["localhost", "127.0.0.1", "next"]));
    let next = node.dir.join("next.pem");
    let taken = set("ssl.keystore.location", next.to_str().unwrap());
    assert_eq!(taken.error_code, ErrorCode::None, "{taken:?}");
    eventually("it is taken", || node.log_lines("Reloaded the certificate of").len() == 2);
    let plain = node.alter((4, "1"), &[("ssl.keystore.location", Some("/x"))]);
    assert!(plain.error_message.unwrap().contains("using the listener prefix"));
    send(&mut dial().await).await;
    send(&mut old).await;
}

#[tokio::test]
async fn a_renewal_is_loaded_only_once_it_is_valid() {
    let ca = Authority::new("ca");
    let node = alone(&ca.pem, &ca.sign("node", &HOSTS));
    // Later than the next check of the files, which comes within five seconds.
    fs::write(node.dir.join("node.pem"), ca.sign_valid_after(9, "node", &HOSTS)).unwrap();
    node.await_log("is not valid for another");
    enter(node.http, &ca.pem).await.unwrap();
    node.await_log("Reloaded the certificate of \"O=Test,CN=node\"");
    enter(node.http, &ca.pem).await.unwrap();
}

/// What clients do until they are stopped.
#[derive(Default)]
struct Load {
    /// Rounds that each client has begun; in one a producer sends one record.
    rounds: [AtomicUsize; 4],
    enough: AtomicBool,
    /// How many records there are, once all are sent.
    sent: OnceLock<i64>,
}

impl Load {
    fn goes_on(&self, client: usize) -> bool {
        self.rounds[client].fetch_add(1, Ordering::Relaxed);
        !self.enough.load(Ordering::Relaxed)
    }

    fn counts(&self) -> [usize; 4] {
        self.rounds.each_ref().map(|count| count.load(Ordering::Relaxed))
    }

    async fn produce(&self, raw: &mut Raw) {
        let response = raw.call(&requests::produce("t", &Batch::of(1, 5_000, 0), None), 12).await;
        let code = response.responses[0].partition_responses[0].error_code;
        assert_eq!(code, ErrorCode::None, "{response:?}");
    }

    /// Reads all that is sent.
    async fn consume(&self, raw: &mut Raw, client: usize) {
        let mut at = 0;
        while self.sent.get() != Some(&at) {
            self.goes_on(client);
            let from = FetchPartition {
                fetch_offset: at,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            };
            let topic =
                FetchTopic { topic: "t".to_owned(), partitions: vec![from], ..Default::default() };
            let request = FetchRequest {
                max_wait_ms: 50,
                min_bytes: 1,
                topics: vec![topic],
                ..FetchRequest::default()
            };
            let response = raw.call(&request, 12).await;
            let found = &response.responses[0].partitions[0];
            assert_eq!(found.error_code, ErrorCode::None, "{response:?}");
            for batch in batches(found.records.bytes().map_or(&[], |bytes| bytes)) {
                let (header, _) = batch.unwrap();
                assert_eq!(header.base_offset, at);
                at = header.next_offset();
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_fails_while_certificates_are_replaced() {
    let (first, second) = (Authority::new("first"), Authority::new("second"));
    let both = first.pem.clone() + &second.pem;
    let node = alone(&both, &first.sign("node", &HOSTS));
    node.create("t", 1);
    let (load, port) = (Arc::new(Load::default()), node.http);
    let mut producers = Vec::new();
    for client in 0..3 {
        let (load, both) = (Arc::clone(&load), both.clone());
        producers.push(tokio::spawn(async move {
            let mut raw = enter(port, &both).await.unwrap();
            while load.goes_on(client) {
                // One of them reconnects for each request.
                if client == 2 {
                    raw = enter(port, &both).await.unwrap();
                }
                load.produce(&mut raw).await;
            }
        }));
    }
    let mut reader = enter(port, &both).await.unwrap();
    let consumer = {
        let load = Arc::clone(&load);
        tokio::spawn(async move { load.consume(&mut reader, 3).await })
    };

    let put = |round: usize, pem: &str| {
        fs::write(node.dir.join("node.pem"), pem).unwrap();
        node.alter((4, "1"), &[("log.cleaner.backoff.ms", Some(&round.to_string()))]);
    };
    for round in 1..=5 {
        let by = if round % 2 == 0 { &first } else { &second };
        let pem = by.sign("node", &HOSTS);
        if round == 3 {
            // Half of it is there already.
            put(100, &pem[..pem.len() / 2]);
            node.await_log("Failed to reload the certificate");
        }
        put(round, &pem);
        eventually("it is taken", || node.log_lines("Reloaded the certificate of").len() == round);
        let before = load.counts();
        eventually("all clients go on", || {
            load.counts().iter().zip(before).all(|(now, before)| *now > before + 20)
        });
    }
    load.enough.store(true, Ordering::Relaxed);
    for producer in producers {
        producer.await.unwrap();
    }
    let [one, two, three, _] = load.counts();
    load.sent.set(i64::try_from(one + two + three - 3).unwrap()).unwrap();
    tokio::time::timeout(WAIT_TIMEOUT, consumer).await.expect("all records are there").unwrap();

    assert!(enter(port, &second.pem).await.is_ok(), "the last certificate is shown");
    assert!(matches!(enter(port, &first.pem).await, Err(NetError::Tls { .. })));
}

#[test]
fn the_end_of_a_certificate_is_told_before() {
    let cluster = Cluster::unformatted(&[Roles::Both]);
    let ca = Authority::new("ca");
    let mut node = cluster.nodes.into_iter().next().unwrap();
    fs::write(node.dir.join("node.pem"), ca.sign_for(10, "node", &["localhost"])).unwrap();
    let controller = node.controller_address();
    node.configure(&format!(
        "controller.quorum.voters=1@{controller}\nvltava.http.listener=127.0.0.1:HTTP\n\
         listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\n\
         inter.broker.listener.name=PLAINTEXT\nssl.keystore.location=DIR/node.pem\n\
         ssl.truststore.location=DIR/node.pem\n"
    ));
    node.format(CLUSTER_ID, &[]);
    node.start();
    node.await_log("expires in ");
    let (_, metrics) = node.get("/metrics", "").unwrap();
    assert!(
        metrics.contains("vltava_certificate_expiry_timestamp_seconds{listener=\"PLAINTEXT\"} ")
    );
    node.await_log("replace the file");

    // A Secret's certificate arrives as text.
    node.kill();
    let pem = fs::read_to_string(node.dir.join("node.pem")).unwrap();
    let config = fs::read_to_string(node.config()).unwrap();
    let mut config = config.replace("ssl.keystore.location=", "ssl.keystore.type=PEM\n#");
    for (key, label) in [("key", "PRIVATE KEY"), ("certificate.chain", "CERTIFICATE")] {
        let block = pem.split("-----BEGIN").find(|block| block.contains(label)).unwrap();
        config +=
            &format!("\nssl.keystore.{key}=-----BEGIN{}\n", block.trim_end().replace('\n', "\\n"));
    }
    fs::write(node.config(), config).unwrap();
    node.start();
    node.await_log("renew it in the Secret");
}

#[test]
fn a_fips_configuration_of_openssl_is_named_at_the_start() {
    const FIPS: &str = "openssl_conf=a\n[a]\nalg_section=b\n[b]\ndefault_properties=fips=yes\n";
    let node = Cluster::unformatted(&[Roles::Both]).nodes.into_iter().next().unwrap();
    let own = Authority::new("ca").sign("node", &["localhost"]);
    fs::write(node.dir.join("node.pem"), own).unwrap();
    fs::write(node.dir.join("fips.cnf"), FIPS).unwrap();
    let controller = node.controller_address();
    node.configure(&format!(
        "controller.quorum.voters=1@{controller}\ninter.broker.listener.name=PLAINTEXT\n\
         listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\n\
         ssl.keystore.location=DIR/node.pem\nssl.truststore.location=DIR/node.pem\n"
    ));

    let mut start = Command::new(crate::harness::binary());
    start.args(["server", "start", &node.config()]).env("OPENSSL_CONF", node.dir.join("fips.cnf"));
    let error = text(start.output().unwrap().stderr);
    assert!(error.contains("fips.cnf leaves OpenSSL without algorithms"), "{error}");
}

/// A tool as the file of a client says.
fn run(file: &Path, args: &[&str], input: &str) -> (bool, String) {
    let text = fs::read_to_string(file).unwrap();
    let servers = text.lines().find_map(|l| l.strip_prefix("bootstrap.servers=")).unwrap();
    let mut ran = Command::new(crate::harness::binary())
        .args([args[0], "--bootstrap-server", servers, "--command-config"])
        .arg(file)
        .args(&args[1..])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // It may have refused already.
    let _ = ran.stdin.take().unwrap().write_all(input.as_bytes());
    let ran = ran.wait_with_output().unwrap();
    (ran.status.success(), text_of(ran))
}

fn text_of(ran: Output) -> String {
    text(ran.stdout) + &text(ran.stderr)
}

#[test]
fn one_command_lays_out_a_secure_cluster() {
    let mut node = Cluster::unformatted(&[Roles::Both]).nodes.remove(0);
    let dir = node.dir.join("secure");
    let init = |more: &[&str]| {
        let mut command = Command::new(crate::harness::binary());
        text_of(command.args(["storage", "init", "--secure"]).args(more).output().unwrap())
    };
    let output = init(&["--output", dir.to_str().unwrap()]);
    assert!(output.contains("kafka-server-start.sh"), "{output}");
    let again = init(&["--output", dir.to_str().unwrap()]);
    assert!(again.contains("already exists and is not empty"), "{again}");
    for entry in fs::read_dir(&dir).unwrap() {
        let mode = entry.unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o77, 0, "for its owner alone");
    }
    // The ports of this test in place of the usual ones.
    let log = node.dir.join("node.log");
    for file in ["server.properties", "admin.properties", "client.properties"] {
        let text = fs::read_to_string(dir.join(file)).unwrap();
        let text = text.replace(":9092", &format!(":{}", node.port));
        let text = text.replace(":9093", &format!(":{}", node.http));
        let text = text.replace(":9094", &format!(":{}", node.controller));
        let log = format!("vltava.log.file={}\n", log.display());
        let text = if file == "server.properties" { text + &log } else { text };
        fs::write(dir.join(file), text).unwrap();
    }
    let mut start = Command::new(crate::harness::binary());
    node.start_by(start.args(["server", "start"]).arg(dir.join("server.properties")));
    node.await_log("started");

    let admin = dir.join("admin.properties");
    let done = |args: &[&str]| {
        let (fine, output) = run(&admin, args, "");
        assert!(fine, "{output}");
    };
    done(&["topics", "--create", "--topic", "orders"]);
    let password = ["--add-config", "SCRAM-SHA-512=[password=wonder]"];
    let alice = ["configs", "--alter", "--entity-type", "users", "--entity-name", "alice"];
    done(&[&alice[..], &password].concat());
    let client = dir.join("client.properties");
    let text = fs::read_to_string(&client).unwrap();
    fs::write(&client, text.replace("USER", "alice").replace("PASSWORD", "wonder")).unwrap();
    let produce = ["console-producer", "--topic", "orders"];
    let (_, refused) = run(&client, &produce, "early\n");
    assert!(
        refused.contains("TOPIC_AUTHORIZATION_FAILED") || refused.contains("uthoriz"),
        "{refused}"
    );
    done(&["acls", "--add", "--allow-principal", "User:alice", "--producer", "--topic", "orders"]);
    let (fine, output) = run(&client, &produce, "late\n");
    assert!(fine, "{output}");
    let all = ["console-consumer", "--topic", "orders", "--from-beginning", "--max-messages", "1"];
    assert!(run(&admin, &all, "").1.starts_with("late\n"));

    let three = node.dir.join("three");
    init(&["--output", three.to_str().unwrap(), "--hosts", "a,b,c"]);
    let second = fs::read_to_string(three.join("b/server.properties")).unwrap();
    assert!(second.contains("node.id=2\ncontroller.quorum.voters=1@a:9094,2@b:9094,3@c:9094\n"));
}
