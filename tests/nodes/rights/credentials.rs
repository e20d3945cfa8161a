//! Certificates, tokens and SCRAM messages that must not get in, and what a rejection reveals.

use std::{collections::BTreeSet, sync::Arc};

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use vltava_app::{
    base::Uuid,
    config::{sasl::Mechanism, tls::Tls},
    metadata::{Image, Position, Record, credentials::ScramMechanism, loader::image_of},
    net::{Credentials, PeerConfig},
    os::OsFs,
    security::{
        login::{Exchange, Known, Progress},
        oauth,
        scram::{self, AuthError, Challenge, ClientFirst},
    },
    wire::{api::metadata::MetadataRequest, frame::encode_request},
};

use super::{UNSIGNED, safe, settings::load};
use crate::harness::{CLUSTER_ID, Cluster, Roles};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/tls");

fn tls(keystore: &str, truststore: &str) -> Result<Credentials, String> {
    let given = |key: &str| {
        let value = match key {
            "ssl.keystore.location" => format!("{GOLDEN}/{keystore}"),
            "ssl.truststore.location" => format!("{GOLDEN}/{truststore}"),
            "ssl.keystore.password" | "ssl.truststore.password" => "changeit".to_owned(),
            _ => return None,
        };
        Some((key.to_owned(), value))
    };
    Credentials::default().under(&Tls::of(&given).unwrap(), &OsFs).map_err(|e| e.to_string())
}

/// `chain.p12` has a key, its certificate and their CA; `chain-and-ca.p12` also has the CA as a trusted
/// entry. The CA signed `sibling`; the store's own key, which is not a CA's, signed `child`.
#[tokio::test(flavor = "multi_thread")]
async fn a_keystore_as_truststore_admits_only_its_own_certificate() {
    for (store, sibling) in [("chain.p12", false), ("chain-and-ca.p12", true)] {
        let mut cluster = Cluster::unformatted(&[Roles::Both]);
        let settings = cluster.settings("");
        let node = &mut cluster.nodes[0];
        node.configure(&format!(
            "{settings}listeners=PLAINTEXT://{},CONTROLLER://{},SSL://{}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL\n\
             ssl.keystore.location=DIR/store\nssl.keystore.password=changeit\n\
             ssl.truststore.location=DIR/store\nssl.truststore.password=changeit\n\
             ssl.client.auth=required\n",
            node.address(),
            node.controller_address(),
            safe(node)
        ));
        std::fs::copy(format!("{GOLDEN}/{store}"), node.dir.join("store")).unwrap();
        node.format(CLUSTER_ID, &[]);
        node.restart();
        let port = node.http;
        cluster.await_brokers();
        for (client, admitted) in
            [(store, true), ("chain-sibling.pem", sibling), ("chain-child.pem", false)]
        {
            let config =
                PeerConfig { credentials: tls(client, store).unwrap(), ..PeerConfig::new() };
            let response = async {
                let mut peer =
                    vltava_app::net::PeerClient::connect("localhost", port, &config).await?;
                peer.call(encode_request(1, None, &MetadataRequest::default(), 12).unwrap()).await
            };
            assert_eq!(response.await.is_ok(), admitted, "{client} against {store}");
        }
    }
    let refused = tls("chain.p12", "chain-unmarked-ca.p12").unwrap_err();
    assert!(refused.contains("keytool -importcert"), "{refused}");
}

/// A listener's response to the first SASL message.
fn first_response(mechanism: Mechanism, image: &Image, message: &[u8]) -> Progress {
    let settings = format!(
        "listeners=PLAINTEXT://:9092,CONTROLLER://:9093,SAFE://:9094\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=OAUTHBEARER\n\
         listener.name.safe.oauthbearer.sasl.server.callback.handler.class={UNSIGNED}\n"
    );
    let config = load(&settings, &[]).unwrap();
    let opts = config.listener("SAFE").unwrap().sasl.as_ref().unwrap();
    let issuer = &oauth::KeySet::default();
    let known = Known { opts, image, token_key: None, issuer, tickets: None, now_ms: 5000 };
    Exchange::new(mechanism).receive(message, &known, "y").unwrap()
}

#[test]
fn malformed_jwts_are_rejected() {
    for (header, claim, admitted) in [
        ("", r#""nbf":4,"aud":["a"],"jti":"x""#, true),
        (r#","crit":["x"],"x":1"#, r#""nbf":4"#, false),
        ("", r#""a":"\":\\","b":[{"a":1}]"#, true),
        ("", r#""sub":"admin""#, false),
        ("", r#""nbf":"9""#, false),
        ("", r#""nbf":1e13"#, false),
        ("", r#""iat":"9""#, false),
        ("", r#""aud":["a",1]"#, false),
    ] {
        let parts =
            [format!(r#"{{"alg":"none"{header}}}"#), format!(r#"{{"sub":"a","exp":60,{claim}}}"#)];
        let token = parts.map(|part| URL_SAFE_NO_PAD.encode(part) + ".").concat();
        let response =
            first_response(Mechanism::OauthBearer, &Image::default(), &oauth::message(&token));
        assert_eq!(matches!(response, Progress::In(..)), admitted, "{header} {claim}");
    }
}

#[test]
fn scram_checks_channel_binding_and_mandatory_extensions() {
    for first in ["n,,m=1,n=a,r=x", "n,,n=a,r=x,m=1"] {
        assert_eq!(ClientFirst::read(first.as_bytes()), Err(AuthError::Malformed("first")));
    }
    let requested = ClientFirst::read(b"n,a=a,n=a,r=x").unwrap();
    let (challenge, _) = Challenge::new(ScramMechanism::Sha256, &requested, None, "y", b"");
    // `Wrong`: the message got as far as its proof.
    for (binding, extension, why) in [
        ("n,a=a,", "", AuthError::Wrong),
        ("n,,", "", AuthError::Wrong),
        ("y,,", "", AuthError::Malformed("final")),
        ("n,a=b,", "", AuthError::Malformed("final")),
        ("n,,", ",m=1", AuthError::Malformed("final")),
    ] {
        let (c, p) = (STANDARD.encode(binding), STANDARD.encode([0; 32]));
        let last = format!("c={c},r=xy{extension},p={p}");
        assert_eq!(challenge.verify(last.as_bytes()), Err(why), "{last}");
    }
}

#[test]
fn unknown_scram_users_look_like_known_ones() {
    let uuid = Uuid([7; 16]).to_string();
    let users = [("a", &[200; 24][..], 8192), ("b", uuid.as_bytes(), 4096)];
    let image = |password: u8| {
        let mechanism = ScramMechanism::Sha256;
        let records = users.map(|(user, salt, iterations)| {
            let credential =
                Arc::new(scram::credential(mechanism, &[password; 32], salt, iterations));
            Record::ScramCredential { user: user.into(), mechanism, credential }
        });
        image_of(Position::START, records).unwrap()
    };
    let challenge = |user: &str, password| {
        let first = format!("n,,n={user},r=x");
        match first_response(Mechanism::ScramSha256, &image(password), first.as_bytes()) {
            Progress::Goes(message) => String::from_utf8(message).unwrap(),
            Progress::In(..) => panic!("in without a proof"),
        }
    };
    let shape = |user: &str| {
        let message = challenge(user, 1);
        let (salt, iterations) = message.strip_prefix("r=xy,s=").unwrap().split_once(',').unwrap();
        let salt = STANDARD.decode(salt).unwrap();
        (salt.len(), salt.is_ascii(), iterations.to_owned())
    };
    let unknown: BTreeSet<_> = (0..16).map(|n| shape(&format!("nobody{n}"))).collect();
    assert_eq!(unknown, BTreeSet::from([shape("a"), shape("b")]));
    assert_eq!(challenge("nobody", 1), challenge("nobody", 2), "no password goes into a decoy");
}

#[test]
fn the_metadata_with_its_credentials_is_closed_to_other_users() {
    use std::{fs, os::unix::fs::PermissionsExt as _};

    use crate::harness::{CLUSTER_ID, Cluster, Roles};

    let mut cluster = Cluster::unformatted(&[Roles::Controller, Roles::Broker]);
    let settings = cluster.settings("");
    for node in &mut cluster.nodes {
        let log = node.data.join("__cluster_metadata-0");
        let mode = || fs::metadata(&log).unwrap().permissions().mode() & 0o777;
        node.configure(&settings);
        node.format(CLUSTER_ID, &["--add-scram", "SCRAM-SHA-256=[name=root,password=r]"]);
        if node.is_controller() {
            assert_eq!(mode(), 0o700);
            // As earlier versions left it.
            fs::set_permissions(&log, fs::Permissions::from_mode(0o755)).unwrap();
        }

        node.start();
        node.await_log(" started");
        assert_eq!(mode(), 0o700, "node {}", node.id);
    }
}
