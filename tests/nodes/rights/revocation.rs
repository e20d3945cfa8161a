//! Certificate revocation lists: whom they reject, their reloading, and settings that stop the start.

use std::{fs, time::Duration};

use tokio::time::{sleep, timeout};
use vltava_app::{
    config::tls::Tls,
    net::{Credentials, NetError, PeerConfig},
    os::OsFs,
    wire::api::{metadata::MetadataRequest, versions::ApiVersionsRequest},
};

use crate::{
    harness::{
        CLUSTER_ID, Cluster, Node, Raw, Roles, authority::Authority, eventually, ports::free_port,
        requests::BROKER,
    },
    tls::HOSTS,
};

const NODE_SERIAL: u64 = 1;

/// A node whose listeners SAFE, which brokers use, and CONTROLLER require certificates. Not started.
fn mutual(ca: &Authority, trusted: &str, crls: &str, more: &str) -> Node {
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

fn start(node: &mut Node) {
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
struct Client(PeerConfig);

impl Client {
    fn new(node: &Node, name: &str, keystore: &str) -> Self {
        fs::write(node.dir.join(name), keystore).unwrap();
        let given = |key: &str| {
            let file = match key {
                "ssl.keystore.location" => name,
                "ssl.truststore.location" => "ca.pem",
                _ => return None,
            };
            Some((key.to_owned(), node.dir.join(file).display().to_string()))
        };
        let credentials = Credentials::default().under(&Tls::of(&given).unwrap(), &OsFs).unwrap();
        Self(PeerConfig { credentials, ..PeerConfig::new() })
    }

    /// Under TLS 1.3 a client learns of its rejection only with the first response.
    async fn enter(&self, port: u16) -> Result<Raw, NetError> {
        let mut raw = Raw::enter("localhost", port, &self.0).await?;
        raw.try_ask(&ApiVersionsRequest::default(), 0).await?;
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
            while open.try_ask(&ApiVersionsRequest::default(), 0).await.is_ok() {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(Duration::from_secs(30), closed).await.unwrap();
    }
    his.ask(&MetadataRequest::default(), 12).await;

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
                node.said("is revoked").iter().any(|line| line.contains("HTTPS"))
            });
        }
    }
    node.await_log("has an issuer without a CRL in vltava.ssl.crl.location");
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
        let refusal = mutual(&ca, trusted, &crls, &more).refusal();
        assert!(refusal.contains(why) && refusal.contains(key), "{why}: {refusal}");
    }
}
