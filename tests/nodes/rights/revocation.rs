//! Certificate revocation lists: whom they reject, their reloading, and settings that stop the start.

use std::{fs, time::Duration};

use rcgen::{CrlDistributionPoint, CrlIssuingDistributionPoint, CrlScope};
use tokio::time::{sleep, timeout};
use vltava_app::{
    base::ErrorCode,
    config::tls::Tls,
    net::{Credentials, NetError, PeerConfig},
    os::OsFs,
    security::tls,
    testing::batches::Batch,
    wire::api::{metadata::MetadataRequest, versions::ApiVersionsRequest},
};

use super::registry::Http;
use crate::healing::{assert_fails, tool};
use crate::{
    harness::{
        CLUSTER_ID, Cluster, Node, Raw, Roles,
        authority::{Authority, pem},
        eventually,
        ports::free_port,
        requests::{self, BROKER},
    },
    tls::HOSTS,
};

const NODE_SERIAL: u64 = 1;

/// A node whose listeners SAFE, which brokers use, and CONTROLLER require certificates. Not started.
pub(super) fn mutual(ca: &Authority, trusted: &str, crls: &str, more: &str) -> Node {
    let node = Cluster::unformatted(&[Roles::Both]).nodes.remove(0);
    let own = ca.sign_numbered(NODE_SERIAL, "node", &HOSTS);
    for (file, text) in [("ca.pem", trusted), ("node.pem", &own), ("crl.pem", crls)] {
        fs::write(node.dir.join(file), text).unwrap();
    }
    let (open, controller) = (node.address(), node.controller_address());
    node.configure(&format!(
        "controller.quorum.voters=1@{controller}\n\
         listeners=PLAINTEXT://{open},CONTROLLER://{controller},SAFE://127.0.0.1:HTTP\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,SAFE:SSL\n\
         inter.broker.listener.name=SAFE\nssl.client.auth=required\n\
         ssl.keystore.location=DIR/node.pem\nssl.truststore.location=DIR/ca.pem\n\
         vltava.ssl.crl.location=DIR/crl.pem\n{more}"
    ));
    node.format(CLUSTER_ID, &[]);
    node
}

pub(super) fn start(node: &mut Node) {
    node.restart();
    eventually("the broker serves", || node.metadata().is_some_and(|m| m.brokers.len() == 1));
}

/// Replaces a file, and waits until the node has logged `outcome` once more.
fn put(node: &Node, file: &str, content: impl AsRef<[u8]>, outcome: &str) {
    let count = || node.log().lines().filter(|l| l.contains(outcome) && l.contains("SAFE")).count();
    let before = count();
    fs::write(node.dir.join("next"), content).unwrap();
    fs::rename(node.dir.join("next"), node.dir.join(file)).unwrap();
    // Any change of a config has the files checked at once.
    node.alter((BROKER, "1"), &[("log.cleaner.backoff.ms", Some(&node.log().len().to_string()))]);
    eventually(outcome, || count() > before);
}

/// A client whose connections share their TLS sessions.
pub(super) struct Client(PeerConfig);

impl Client {
    fn new(node: &Node, name: &str, keystore: &str) -> Self {
        Self::trusting(node, name, keystore, "ca.pem")
    }

    pub(super) fn trusting(node: &Node, name: &str, keystore: &str, truststore: &str) -> Self {
        fs::write(node.dir.join(name), keystore).unwrap();
        let given = |key: &str| {
            let file = match key {
                "ssl.keystore.location" => name,
                "ssl.truststore.location" => truststore,
                _ => return None,
            };
            Some((key.to_owned(), node.dir.join(file).display().to_string()))
        };
        let credentials = Credentials::default().under(&Tls::of(&given).unwrap(), &OsFs).unwrap();
        Self(PeerConfig { credentials, ..PeerConfig::new() })
    }

    pub(super) fn tls(&self) -> &tls::Client {
        self.0.credentials.tls.as_ref().unwrap()
    }

    /// Under TLS 1.3 a client learns of its rejection only with the first response.
    pub(super) async fn enter(&self, port: u16) -> Result<Raw, NetError> {
        let mut raw = Raw::enter("localhost", port, &self.0).await?;
        raw.try_call(&ApiVersionsRequest::default(), 0).await?;
        Ok(raw)
    }
}

#[tokio::test]
async fn a_revocation_rejects_new_connections_and_closes_open_ones() {
    let ca = Authority::new("ca");
    let mut node = mutual(&ca, &ca.pem, &ca.crl(&[]), "");
    start(&mut node);
    let [alice, bob] = [(2, "alice"), (3, "bob")]
        .map(|(serial, name)| Client::new(&node, name, &ca.sign_numbered(serial, name, &[])));
    let (mut hers, mut his) =
        (alice.enter(node.http).await.unwrap(), bob.enter(node.http).await.unwrap());
    let mut at_controller = alice.enter(node.controller).await.unwrap();

    put(&node, "crl.pem", ca.crl(&[2]), "Reloaded the CRLs");
    assert!(alice.enter(node.http).await.is_err());
    node.await_log("SSL handshake failed: the peer's certificate, or that of its CA, is revoked");
    node.await_log("Closing connection: the certificate of \"O=Test,CN=alice\" is revoked");
    // Each connection has its own timer, and the log shows a repeated line once.
    for open in [&mut hers, &mut at_controller] {
        let closed = async {
            while open.try_call(&ApiVersionsRequest::default(), 0).await.is_ok() {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(Duration::from_secs(30), closed).await.unwrap();
    }
    his.call(&MetadataRequest::default(), 12).await;

    // The last good list stays, also if a CA of the same name has signed the new one.
    put(&node, "crl.pem", &ca.crl(&[])[..100], "has no END line");
    put(&node, "crl.pem", Authority::new("ca").crl(&[]), "no CRL that a CA in the truststore");
    assert!(alice.enter(node.http).await.is_err());
    bob.enter(node.http).await.unwrap();

    put(&node, "crl.pem", ca.crl_der(&[3], 2020), "has expired: it still applies");
    alice.enter(node.http).await.unwrap();
    assert!(bob.enter(node.http).await.is_err());
}

#[tokio::test]
async fn an_unusable_truststore_delays_no_revocation() {
    let ca = Authority::new("ca");
    let mut node = mutual(&ca, &ca.pem, &ca.crl(&[]), "");
    start(&mut node);
    let alice = Client::new(&node, "alice", &ca.sign_numbered(2, "alice", &[]));
    for (unusable, revoked) in [(String::new(), 2), (Authority::new("other").pem, 3)] {
        fs::write(node.dir.join("ca.pem"), unusable).unwrap();
        fs::write(node.dir.join("crl.pem"), ca.crl(&[revoked])).unwrap();
        let applied = async {
            while alice.enter(node.http).await.is_ok() == (revoked == 2) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(Duration::from_secs(30), applied).await.unwrap();
    }
}

#[tokio::test]
async fn every_ca_of_a_chain_needs_a_crl_and_can_be_revoked() {
    let ca = Authority::new("ca");
    let [good, revoked, silent] =
        [(2, "good"), (3, "revoked"), (4, "silent")].map(|(n, name)| ca.intermediate(n, name));
    let trusted_ca = ca.intermediate(5, "trusted");
    let pinned = ca.sign_numbered(6, "pinned", &[]);
    let trusted = [&*ca.pem, &trusted_ca.pem, &pinned].concat();
    let crls = [ca.crl(&[3, 5, 6]), good.crl(&[8]), revoked.crl(&[]), trusted_ca.crl(&[])];
    let https = free_port();
    let console = format!(
        "vltava.http.listener=https://127.0.0.1:{https}\nvltava.http.page=true\n\
         listener.name.https.vltava.ssl.crl.location=\n"
    );
    let mut node = mutual(&ca, &trusted, &crls.concat(), &console);
    start(&mut node);
    let from = |ca: &Authority, serial| ca.sign_numbered(serial, "client", &[]) + &ca.pem;
    for (name, keystore, is_admitted) in [
        ("valid", from(&good, 3), true),
        ("listed", from(&good, 8), false),
        ("below a revoked CA", from(&revoked, 7), false),
        ("below a revoked CA of the truststore", from(&trusted_ca, 7), false),
        ("without a CRL", from(&silent, 7), false),
        ("revoked and in the truststore", pinned, false),
    ] {
        let client = Client::new(&node, name, &keystore);
        assert_eq!(client.enter(node.http).await.is_ok(), is_admitted, "{name}");
        if name == "listed" {
            // The console takes the CRLs along with the truststore of its sign-in listener.
            assert!(client.enter(https).await.is_err());
            eventually("HTTPS rejects it", || {
                node.log_lines("is revoked").iter().any(|line| line.contains("HTTPS"))
            });
        }
    }
    node.await_log("has an issuer without a CRL in vltava.ssl.crl.location");
}

#[tokio::test]
async fn a_revocation_reaches_down_through_the_truststore() {
    let root = Authority::new("root");
    let policy = root.intermediate(2, "policy");
    let issuing = policy.intermediate(3, "issuing");
    let pinned = issuing.sign_numbered(4, "pinned", &[]);
    let trusted = [&*root.pem, &policy.pem, &issuing.pem, &pinned].concat();
    let crls = |revoked| [root.crl(revoked), policy.crl(&[]), issuing.crl(&[])].concat();
    let mut node = mutual(&root, &trusted, &crls(&[]), "");
    start(&mut node);
    let clients = [issuing.sign_numbered(5, "alice", &[]), pinned]
        .map(|keystore| Client::new(&node, "client.pem", &keystore));
    for client in &clients {
        client.enter(node.http).await.unwrap();
    }

    put(&node, "crl.pem", crls(&[2]), "Reloaded the CRLs");
    for client in &clients {
        assert!(client.enter(node.http).await.is_err());
    }
}

#[tokio::test]
async fn a_part_of_a_crl_vouches_only_for_its_scope() {
    let ca = Authority::new("ca");
    let split = Authority::new("split");
    let part = |uri: &str, scope, serials: &[u64]| {
        let distribution_point = CrlDistributionPoint { uris: vec![uri.to_owned()] };
        let point = CrlIssuingDistributionPoint { distribution_point, scope };
        pem("X509 CRL", &split.crl_with(serials, |c| c.issuing_distribution_point = Some(point)))
    };
    let [one, two] = ["http://crl.invalid/1", "http://crl.invalid/2"];
    let crls = ca.crl(&[]) + &part(one, None, &[]) + &part(two, Some(CrlScope::CaCertsOnly), &[]);
    let mut node = mutual(&ca, &(ca.pem.clone() + &split.pem), &crls, "");
    start(&mut node);
    let is_admitted = async |serial, uri| {
        let client = Client::new(&node, "client.pem", &split.sign_in_part(serial, uri));
        client.enter(node.http).await.is_ok()
    };

    assert!(is_admitted(2, one).await);
    assert!(!is_admitted(3, two).await);
    node.await_log("is outside the scope (distribution point, or type of certificate) of its");

    put(&node, "crl.pem", crls + &part(two, None, &[4]), "Reloaded the CRLs");
    assert!(is_admitted(3, two).await);
    assert!(!is_admitted(4, two).await);
}

#[tokio::test]
async fn a_certificate_with_its_issuers_subject_is_checked_too() {
    let ca = Authority::new("ca");
    let mut node = mutual(&ca, &ca.pem, &ca.crl(&[3]), "");
    start(&mut node);
    for (serial, is_admitted) in [(2, true), (3, false)] {
        let client = Client::new(&node, "client.pem", &ca.sign_numbered(serial, "ca", &[]));
        assert_eq!(client.enter(node.http).await.is_ok(), is_admitted, "{serial}");
    }
}

#[tokio::test]
async fn the_registry_closes_the_kept_connection_of_a_revoked_certificate() {
    let ca = Authority::new("ca");
    let port = free_port();
    let registry = format!("vltava.registry.listener=https://127.0.0.1:{port}\n");
    let mut node = mutual(&ca, &ca.pem, &ca.crl(&[]), &registry);
    start(&mut node);
    let connect = async |serial, name| {
        let client = Client::new(&node, name, &ca.sign_numbered(serial, name, &[]));
        let mut http = Http::connect(port, Some(client.tls())).await.unwrap();
        assert_eq!(http.send("GET /subjects", "").await.unwrap().0, 200);
        http
    };
    let mut hers = connect(2, "alice").await;
    let mut his = connect(3, "bob").await;

    put(&node, "crl.pem", ca.crl(&[2]), "Reloaded the CRLs");
    let closed = async {
        while hers.send("GET /subjects", "").await.is_some() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(30), closed).await.unwrap();
    assert_eq!(his.send("GET /subjects", "").await.unwrap().0, 200);
}

#[tokio::test]
async fn an_older_crl_readmits_nobody_and_shows_in_the_metrics() {
    let ca = Authority::new("ca");
    let numbered = |number: u64, serials: &[u64]| {
        pem("X509 CRL", &ca.crl_with(serials, |crl| crl.crl_number = number.into()))
    };
    let port = free_port();
    let metrics = format!("vltava.http.listener=127.0.0.1:{port}\n");
    let mut node = mutual(&ca, &ca.pem, &numbered(256, &[2]), &metrics);
    start(&mut node);
    let alice = Client::new(&node, "alice", &ca.sign_numbered(2, "alice", &[]));
    let assert_metric = async |name: &str, value: u64| {
        let mut http = Http::connect(port, None).await.unwrap();
        let (_, page) = http.send("GET /metrics", "").await.unwrap();
        let line = format!("vltava_crl_{name}{{listener=\"SAFE\"}} {value}\n");
        assert!(page.contains(&line), "{line}");
    };
    assert_metric("reload_failed", 0).await;

    put(&node, "crl.pem", numbered(255, &[]), "is older than the one in force");
    assert!(alice.enter(node.http).await.is_err());
    assert_metric("reload_failed", 1).await;
    assert_fails(tool(&node, "doctor"), "broker 1 has failed to reload the CRLs of listener SAFE");

    // Nor does a newer list beside it in the file.
    put(&node, "crl.pem", numbered(257, &[]) + &numbered(256, &[2]), "Reloaded the CRLs");
    assert!(alice.enter(node.http).await.is_err());
    assert_metric("reload_failed", 0).await;

    let expired = ca.crl_with(&[], |crl| {
        crl.crl_number = 258.into();
        crl.next_update = rcgen::date_time_ymd(2020, 1, 1);
    });
    put(&node, "crl.pem", expired, "has expired");
    alice.enter(node.http).await.unwrap();
    assert_metric("expiry_timestamp_seconds", 1_577_836_800).await;
    assert_fails(tool(&node, "doctor"), "a CRL of listener SAFE on broker 1 has expired");

    let superseded = ca.crl_with(&[], |crl| {
        crl.crl_number = 258.into();
        crl.next_update = rcgen::date_time_ymd(2020, 1, 1);
    });
    let both = pem("X509 CRL", &superseded) + &numbered(259, &[]);
    put(&node, "crl.pem", both, "Reloaded the CRLs");
    assert!(!tool(&node, "doctor").unwrap_or_else(|text| text).contains("has expired"));

    put(&node, "crl.pem", "", "Failed to reload the CRLs");
    assert_metric("reload_failed", 1).await;
}

#[tokio::test]
async fn an_older_crl_readmits_nobody_after_a_file_that_lacked_it() {
    let [own, users] = ["nodes", "users"].map(Authority::new);
    let with = |number: u64, serials: &[u64]| {
        let list = users.crl_with(serials, |crl| crl.crl_number = number.into());
        own.crl(&[]) + &pem("X509 CRL", &list)
    };
    let mut node = mutual(&own, &(own.pem.clone() + &users.pem), &with(2, &[7]), "");
    start(&mut node);
    let [alice, bob] = [(7, "alice"), (8, "bob")]
        .map(|(serial, name)| Client::new(&node, name, &users.sign_numbered(serial, name, &[])));

    put(&node, "crl.pem", own.crl(&[]), "Reloaded the CRLs");
    assert!(bob.enter(node.http).await.is_err());
    put(&node, "crl.pem", with(1, &[]), "is older than the one in force");
    assert!(alice.enter(node.http).await.is_err());
    bob.enter(node.http).await.unwrap();
}

#[test]
fn a_dynamic_truststore_that_would_have_no_effect_is_rejected() {
    let ca = Authority::new("ca");
    let console =
        format!("vltava.http.listener=https://127.0.0.1:{}\nvltava.http.page=true\n", free_port());
    let mut node = mutual(&ca, &ca.pem, &ca.crl(&[]), &console);
    start(&mut node);
    for (listener, fix) in [("SAFE", "lower case"), ("https", "restart")] {
        let key = format!("listener.name.{listener}.ssl.truststore.location");
        let result = node.alter((BROKER, "1"), &[(&key, node.dir.join("ca.pem").to_str())]);
        assert!(result.error_message.is_some_and(|why| why.contains(fix)), "{listener}");
    }
}

#[tokio::test]
async fn a_node_replaces_its_own_revoked_certificate() {
    let ca = Authority::new("ca");
    let mut node = mutual(&ca, &ca.pem, &ca.crl(&[]), "");
    start(&mut node);
    fs::write(node.dir.join("crl.pem"), ca.crl(&[NODE_SERIAL, 2])).unwrap();
    put(&node, "node.pem", ca.sign_numbered(2, "node", &HOSTS), "is revoked");
    put(&node, "node.pem", ca.sign_numbered(3, "node", &HOSTS), "Reloaded the certificate of");
    node.create("t", 1);
}

#[test]
fn a_follower_stops_fetching_from_a_revoked_leader_that_lacks_the_crl() {
    let ca = Authority::new("ca");
    let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Broker]);
    let settings = cluster.settings(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SSL\n\
         inter.broker.listener.name=SAFE\nssl.client.auth=required\n\
         ssl.keystore.location=DIR/node.pem\nssl.truststore.location=DIR/ca.pem\n\
         vltava.ssl.crl.location=DIR/crl.pem\n",
    );
    for (serial, node) in (1..).zip(&mut cluster.nodes) {
        let own = ca.sign_numbered(serial, &format!("node-{serial}"), &HOSTS);
        for (file, text) in [("ca.pem", &ca.pem), ("node.pem", &own), ("crl.pem", &ca.crl(&[]))] {
            fs::write(node.dir.join(file), text).unwrap();
        }
        let mut listeners = format!("PLAINTEXT://{},SAFE://127.0.0.1:HTTP", node.address());
        if node.is_controller() {
            listeners += &format!(",CONTROLLER://{}", node.controller_address());
        }
        node.configure(&format!("{settings}listeners={listeners}\n"));
        node.format(CLUSTER_ID, &[]);
        node.restart();
    }
    cluster.await_brokers();
    let (leader, follower) = (cluster.node(1), cluster.node(2));
    leader.make(&requests::place("t", &[&[1, 2]]));
    let write = requests::produce("t", &Batch::default(), None);
    eventually("both have a record", || {
        leader.call(&write, 9).responses[0].partition_responses[0].error_code == ErrorCode::None
    });

    fs::write(follower.dir.join("next"), ca.crl(&[1])).unwrap();
    fs::rename(follower.dir.join("next"), follower.dir.join("crl.pem")).unwrap();
    eventually("its fetcher fails", || {
        follower
            .log_lines("Error in replica fetcher")
            .iter()
            .any(|line| line.contains("is revoked"))
    });
}

#[test]
fn a_crl_setting_that_cannot_be_honoured_stops_the_start() {
    let (ca, other) = (Authority::new("ca"), Authority::new("other"));
    let both = ca.pem.clone() + &other.pem;
    let golden = |name: &str| fs::read_to_string(format!("tests/golden/tls/{name}")).unwrap();
    let key = "vltava.ssl.crl.location";
    for (trusted, crls, more, why) in [
        (&ca.pem, ca.crl(&[]), format!("{key}=DIR/none.pem"), "none.pem: cannot be read"),
        (&ca.pem, ca.pem.clone(), String::new(), "has no CRL: the formats are"),
        (&ca.pem, other.crl(&[]), String::new(), "no CRL that a CA in the truststore signed"),
        (&both, other.crl(&[]), String::new(), "has an issuer without a CRL"),
        (&ca.pem, ca.crl(&[NODE_SERIAL]), String::new(), "is revoked"),
        (&ca.pem, ca.crl(&[]) + &golden("crl-delta.pem"), String::new(), "has a delta"),
        // Version 1 is read: it is only from another CA.
        (&ca.pem, golden("crl-v1.pem"), String::new(), "no CRL that a CA in the truststore"),
        (
            &ca.pem,
            ca.crl(&[]),
            format!("listener.name.plaintext.{key}=/c"),
            "applies to no listener",
        ),
    ] {
        let rejection = mutual(&ca, trusted, &crls, &more).rejection();
        assert!(rejection.contains(why) && rejection.contains(key), "{why}: {rejection}");
    }
}
