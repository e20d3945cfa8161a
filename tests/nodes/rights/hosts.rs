//! Without authentication between its nodes, a secured cluster admits only its own hosts. The
//! settings are those of the usual Kafka guides, and other hosts are other loopback addresses.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpSocket},
    runtime::Runtime,
};
use vltava_app::{
    base::ErrorCode,
    config::sasl::Login,
    testing::batches::Batch,
    wire::{
        api::{
            offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
            versions::ApiVersionsRequest,
        },
        safe_copy::{SyncReplica, SyncRequest},
    },
};

use super::{PLAIN, Person, safe};
use crate::{
    harness::{
        CLUSTER_ID, Cluster, Node, Roles, binary, call_at, eventually, ports::free_port, requests,
    },
    healing::vltava,
    tiered::now_ms,
};

const KEY: &str = "vltava.controller.allowed.hosts";
const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
const PROTOCOLS: &str = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,\
                         SASL_PLAINTEXT:SASL_PLAINTEXT\n";
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const API_VERSIONS: &[u8] = b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\0\0";
const REGISTERED: &str = "Successfully registered with the controller";

/// Forwards connections to a port from the address `127.0.0.host`, as NAT does.
struct Relay {
    port: u16,
    host: Arc<AtomicU8>,
    _runtime: Runtime,
}

impl Relay {
    fn to(target: u16, host: u8) -> Self {
        let (port, host) = (free_port(), Arc::new(AtomicU8::new(host)));
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port))).unwrap();

        let source = Arc::clone(&host);
        runtime.spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let socket = TcpSocket::new_v4().unwrap();
                socket.bind(SocketAddr::from(([127, 0, 0, source.load(Relaxed)], 0))).unwrap();
                tokio::spawn(async move {
                    let mut far = socket.connect((Ipv4Addr::LOCALHOST, target).into()).await?;
                    copy_bidirectional(&mut near, &mut far).await
                });
            }
        });
        Self { port, host, _runtime: runtime }
    }

    fn is_served(&self) -> bool {
        call_at(self.port, &ApiVersionsRequest::default(), 0).is_some()
    }
}

/// SASL on the only broker listener, and the controller at the port `voter`.
fn configure_sasl(node: &Node, voter: u16, more: &str) {
    let controller = format!(",CONTROLLER://{}", node.controller_address());
    node.configure(&format!(
        "{PROTOCOLS}controller.quorum.voters=1@127.0.0.1:{voter}\n\
         listeners=SASL_PLAINTEXT://{}{}\nsecurity.inter.broker.protocol=SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} username=admin password=a \
         user_admin=a;\n{more}",
        node.address(),
        if node.is_controller() { &controller } else { "" }
    ));
}

fn start_with_sasl(node: &mut Node, voter: u16, more: &str) {
    configure_sasl(node, voter, more);
    node.format(CLUSTER_ID, &[]);
    node.start();
}

/// Runs a tool at `address` as the user `admin`.
fn as_admin(node: &Node, address: &str, line: &str) -> Result<String, String> {
    let file = node.dir.join("admin.properties");
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={PLAIN} username=admin password=a;\n"
    );
    std::fs::write(&file, login).unwrap();
    vltava(&format!("{line} --bootstrap-server {address} --command-config {}", file.display()))
}

fn assert_rejected(broker: &Node) {
    broker.await_log(&format!("--add-config '{KEY}=[127.0.0.9]'"));
    assert!(!broker.log().contains(REGISTERED));
}

#[test]
fn another_host_reaches_the_controller_in_neither_protocol() {
    for more in [
        String::new(),
        format!("{AUTHORIZER}super.users=User:admin;User:ANONYMOUS\n"),
        format!("{AUTHORIZER}allow.everyone.if.no.acl.found=true\n"),
    ] {
        let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Broker]);
        let [node, peer] = &mut cluster.nodes[..] else { unreachable!() };
        start_with_sasl(node, node.controller, &more);
        node.await_log(REGISTERED);
        assert!(Relay::to(node.controller, 1).is_served(), "{more}");

        let relay = Relay::to(node.controller, 9);
        assert!(!relay.is_served(), "{more}");
        start_with_sasl(peer, relay.port, "");
        assert_rejected(peer);
        node.await_log("127.0.0.9 is not a host of this secured cluster");
    }
}

#[test]
fn the_shipped_file_with_sasl_rejects_another_host_too() {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let node = cluster.node_mut(1);
    configure_sasl(node, node.controller, "");
    let own = std::fs::read_to_string(node.config()).unwrap();
    let shipped = std::fs::read_to_string("config/kraft/server.properties").unwrap();
    let replaced = ["advertised.listeners=", "inter.broker.listener.name="];
    let kept = shipped.lines().filter(|line| !replaced.iter().any(|key| line.starts_with(key)));
    std::fs::write(node.config(), format!("{}\n{own}", kept.collect::<Vec<_>>().join("\n")))
        .unwrap();
    node.format(CLUSTER_ID, &[]);
    node.start();
    node.await_log(REGISTERED);

    assert!(Relay::to(node.controller, 1).is_served());
    assert!(!Relay::to(node.controller, 9).is_served());
}

#[test]
fn the_images_entry_point_rejects_another_host_too() {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let node = cluster.node_mut(1);
    configure_sasl(node, node.controller, "");
    let mut container = Command::new(binary());
    container.arg("container").env_clear();
    for line in std::fs::read_to_string(node.config()).unwrap().lines() {
        let (key, value) = line.split_once('=').unwrap();
        let name = key.to_uppercase().replace('_', "__").replace('.', "_");
        container.env(format!("KAFKA_{name}"), value);
    }
    node.start_by(&mut container);
    node.await_listening();

    assert!(Relay::to(node.controller, 1).is_served());
    assert!(!Relay::to(node.controller, 9).is_served());
}

#[test]
fn a_new_host_is_admitted_by_the_key_and_its_broker_returns_from_any_address() {
    let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Broker]);
    let [node, broker] = &mut cluster.nodes[..] else { unreachable!() };
    // Brokers learn the voter's address, so the controller has to name the relay too.
    let relay = Relay::to(node.controller, 9);
    start_with_sasl(node, relay.port, "");
    node.await_log(REGISTERED);
    start_with_sasl(broker, relay.port, "");
    assert_rejected(broker);

    let alter = |change: &str| {
        as_admin(node, &node.address(), &format!("configs --alter --broker-defaults {change}"))
    };
    node.await_listening();
    alter(&format!("--add-config {KEY}=[gone.invalid,127.0.0.8/31]")).unwrap();
    broker.await_log(REGISTERED);
    broker.await_listening();
    assert!(relay.is_served());
    alter(&format!("--delete-config {KEY}")).unwrap();

    broker.stop();
    node.stop();
    relay.host.store(10, Relaxed);
    node.start();
    broker.start();
    eventually("it registers again", || broker.log_lines(REGISTERED).len() == 2);
    assert!(!relay.is_served());
}

#[test]
fn a_dedicated_controller_learns_from_its_brokers_that_the_cluster_is_secured() {
    let mut cluster = Cluster::unformatted(&[Roles::Controller, Roles::Broker, Roles::Broker]);
    let [controller, broker, peer] = &mut cluster.nodes[..] else { unreachable!() };
    let relay = Relay::to(controller.controller, 9);
    controller.configure(&format!("controller.quorum.voters=1@127.0.0.1:{}\n", relay.port));
    controller.format(CLUSTER_ID, &[]);
    controller.start();
    eventually("a cluster without brokers admits any host", || relay.is_served());
    let [mut grpc, mut kafka] = [HTTP2, API_VERSIONS].map(|greeting| {
        let mut early = TcpStream::connect((Ipv4Addr::LOCALHOST, relay.port)).unwrap();
        early.set_read_timeout(Some(Duration::from_secs(4))).unwrap();
        early.write_all(greeting).unwrap();
        early.read_exact(&mut [0; 4]).unwrap();
        early
    });
    start_with_sasl(broker, relay.port, "");
    broker.await_log(REGISTERED);
    kafka.write_all(API_VERSIONS).unwrap();
    for early in [&mut grpc, &mut kafka] {
        let end = early.read_to_end(&mut Vec::new());
        assert!(!end.is_err_and(|e| e.kind() == ErrorKind::WouldBlock), "it is still open");
    }

    assert!(!relay.is_served());
    start_with_sasl(peer, relay.port, "");
    assert_rejected(peer);
    as_admin(broker, &broker.address(), "topics --create --topic first").unwrap();
}

#[test]
fn a_controller_that_has_not_caught_up_admits_only_voters_from_other_hosts() {
    let mut cluster = Cluster::unformatted(&[Roles::Controller, Roles::Controller, Roles::Broker]);
    let relays = [1, 2].map(|id| Relay::to(cluster.node(id).controller, 9));
    let [one, two] = relays.each_ref().map(|relay| relay.port);
    for node in &cluster.nodes {
        node.configure(&format!("controller.quorum.voters=1@127.0.0.1:{one},2@127.0.0.1:{two}\n"));
        node.format(CLUSTER_ID, &[]);
    }

    cluster.node_mut(1).start();
    let local = Relay::to(cluster.node(1).controller, 1);
    eventually("its own host is served", || local.is_served());
    assert!(!relays[0].is_served());

    cluster.node_mut(3).start();
    cluster.node(3).await_log("has not caught up with the quorum");
    cluster.node_mut(2).start();
    cluster.node(3).await_log(REGISTERED);
    eventually("the cluster is not secured", || relays.iter().all(Relay::is_served));
    for node in &cluster.nodes {
        assert!(!node.log().contains("secured cluster"), "{}", node.log());
    }
}

#[test]
fn a_proxy_on_the_host_of_the_only_broker_gets_no_cluster_action() {
    let node = Node::alone(AUTHORIZER);
    let request = SyncRequest { replicas: vec![SyncReplica::default()] };
    let response = call_at(Relay::to(node.port, 1).port, &request, 0).unwrap();
    assert_eq!(response.error_code, ErrorCode::ClusterAuthorizationFailed);
}

#[test]
fn brokers_replicate_over_plaintext_without_an_anonymous_super_user() {
    let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Broker]);
    let voter = cluster.node(1).controller_address();
    for node in &mut cluster.nodes {
        let controller = format!(",CONTROLLER://{}", node.controller_address());
        node.configure(&format!(
            "{PROTOCOLS}controller.quorum.voters=1@{voter}\n\
             listeners=PLAINTEXT://{},SASL_PLAINTEXT://{}{}\nsasl.enabled.mechanisms=PLAIN\n\
             listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_admin=a;\n\
             {AUTHORIZER}super.users=User:admin\n",
            node.address(),
            safe(node),
            if node.is_controller() { &controller } else { "" }
        ));
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();

    let node = cluster.node(1);
    let create =
        "topics --create --topic t --replica-assignment 1:2 --config min.insync.replicas=2";
    as_admin(node, &safe(node), create).unwrap();
    let mut record = requests::produce("t", &Batch::of(1, 10, now_ms()), None);
    record.acks = -1;
    let runtime = Runtime::new().unwrap();
    let mut admin = runtime.block_on(Person::enter(node, Login::plain("admin", "a"))).unwrap();
    eventually("both replicas acknowledge", || {
        let response = runtime.block_on(admin.call(&record, 9));
        response.responses[0].partition_responses[0].error_code == ErrorCode::None
    });
    eventually("nothing is wrong", || as_admin(node, &safe(node), "doctor").is_ok());

    // Only ClusterAction, and only from the cluster's hosts.
    let request = SyncRequest { replicas: vec![SyncReplica::default()] };
    let error = |host| call_at(Relay::to(node.port, host).port, &request, 0).unwrap().error_code;
    assert_ne!(error(1), ErrorCode::ClusterAuthorizationFailed);
    assert_eq!(error(9), ErrorCode::ClusterAuthorizationFailed);
    let created = node.call(&requests::create("anonymous", 1, 1), 7);
    assert_eq!(created.topics[0].error_code, ErrorCode::TopicAuthorizationFailed);

    // Brokers write dead letters, and look up each other's offsets.
    let create = "topics --create --topic dlq.t --replica-assignment 1 \
                  --config errors.deadletterqueue.group.enable=true";
    as_admin(node, &safe(node), create).unwrap();
    let write = |host, topic| {
        let request = requests::produce(topic, &Batch::of(1, 10, now_ms()), None);
        let response = call_at(Relay::to(node.port, host).port, &request, 9).unwrap();
        response.responses[0].partition_responses[0].error_code
    };
    eventually("the queue is written", || write(1, "dlq.t") == ErrorCode::None);
    assert_eq!([write(9, "dlq.t"), write(1, "t")], [ErrorCode::TopicAuthorizationFailed; 2]);

    let partitions = vec![ListOffsetsPartition { timestamp: -2, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".to_owned(), partitions }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let list = |host| {
        let response = call_at(Relay::to(node.port, host).port, &request, 7).unwrap();
        response.topics[0].partitions[0].error_code
    };
    assert_eq!([list(1), list(9)], [ErrorCode::None, ErrorCode::TopicAuthorizationFailed]);
}
