//! Connections under TLS, against the same service.

use std::{io, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use vltava_app::{
    base::ports::{FileSlice, Fs as _, OpenMode},
    config::{SecurityProtocol, tls::Tls},
    net::{
        ConnLimits, ConnectionLimits, Credentials, ListenerConfig, NetError, PeerClient, PeerConfig,
    },
    os::OsFs,
    security::tls::Server,
};

use crate::{
    authority::Authority,
    connections::{House, MAX, chunks, house_of, nothing, request},
};

/// What `ssl.*` keys say, with the text of stores in them.
fn tls(keys: &[(&str, &str)]) -> Tls {
    let given = |key: &str| {
        keys.iter().find(|(k, _)| *k == key).map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
    };
    Tls::of(&given).unwrap()
}

/// The keys of a store with `pem`, in which key and certificate stand.
fn own(pem: &str) -> [(&'static str, &str); 2] {
    [("ssl.keystore.key", pem), ("ssl.keystore.certificate.chain", "\n")]
}

async fn house(keys: &[(&str, &str)], file: FileSlice) -> House {
    let mut config = ListenerConfig::new("SSL", "127.0.0.1", 0);
    config.conn = ConnLimits { frame_bytes_max: MAX, ..ConnLimits::default() };
    config.tls =
        Some(Arc::new(Server::open("SSL", SecurityProtocol::Ssl, &tls(keys), &OsFs).unwrap()));
    house_of(config, file, ConnectionLimits::default()).await
}

async fn dial(house: &House, keys: &[(&str, &str)]) -> Result<PeerClient, NetError> {
    let credentials = Credentials::default().under(&tls(keys), &OsFs).unwrap();
    let config = PeerConfig { credentials, frame_bytes_max: 128 << 20, ..PeerConfig::new() };
    PeerClient::connect("localhost", house.handle.address().port(), &config).await
}

fn refused(dialled: Result<PeerClient, NetError>) -> String {
    match dialled {
        Err(NetError::Tls { why, .. }) => why,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn frames_and_files_of_every_size_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let file = OsFs.open(&dir.path().join("f"), OpenMode::Create).unwrap();
    let records: Vec<u8> = (0..3_000_000_u32).flat_map(u32::to_le_bytes).collect();
    file.write_all_at(&[&records], 0).unwrap();
    let slice = FileSlice { file, pos: 5, len: records.len() - 7 };

    let ca = Authority::new("ca");
    let house = house(&own(&ca.sign("node", &["localhost"])), slice).await;
    let trusted = ("ssl.truststore.certificates", ca.pem.as_str());
    for version in ["TLSv1.3", "TLSv1.2"] {
        let mut peer = dial(&house, &[trusted, ("ssl.enabled.protocols", version)]).await.unwrap();
        let sizes = [1, 100, 4096, 16_384, 65_536, 65_537, 1 << 20, MAX - 8, 1 << 20, 3];
        for (id, len) in sizes.iter().enumerate() {
            let mut body = vec![b'e'];
            body.extend((1..*len).map(|i| (i % 251) as u8));
            let received = peer.call(chunks(id as i32, &body)).await.unwrap();
            assert!(received[4..] == body, "{len}");
        }
        let received = peer.call(chunks(11, b"f")).await.unwrap();
        let (sent, tail) = received[4..].split_at(records.len() - 7);
        assert!(*sent == records[5..records.len() - 2] && tail == b"tail");
        // The responses to several requests at once, in order.
        for id in 0..50 {
            peer.send(chunks(id, if id % 7 == 0 { b"f" } else { b"e" })).await.unwrap();
        }
        for _ in 0..50 {
            peer.receive().await.unwrap();
        }
    }
    assert_eq!(house.shared.memory.available_bytes(), 16 << 20);
}

#[tokio::test]
async fn a_certificate_says_who_is_there() {
    let (ca, other) = (Authority::new("ca"), Authority::new("other"));
    let (node, alice) = (ca.sign("node", &["localhost"]), ca.sign("alice", &[]));
    let requests = |auth: &'static str, rules: &'static str| {
        let mut keys = own(&node).to_vec();
        keys.push(("ssl.truststore.certificates", &ca.pem));
        keys.extend([("ssl.client.auth", auth), ("ssl.principal.mapping.rules", rules)]);
        keys
    };
    let trusted = ("ssl.truststore.certificates", ca.pem.as_str());
    let as_alice = [&own(&alice)[..], &[trusted]].concat();
    let name = async |house: &House, keys: &[(&str, &str)]| {
        let mut peer = dial(house, keys).await.ok()?;
        // A server that requires a certificate rejects only after a client thinks that it is in.
        let received = peer.call(chunks(1, b"p")).await.ok()?;
        Some(String::from_utf8(received[4..].to_vec()).unwrap())
    };
    let required =
        house(&requests("required", "RULE:^O=Test,CN=(.*)$/$1/U,DEFAULT"), nothing()).await;
    assert_eq!(name(&required, &as_alice).await.as_deref(), Some("User:ALICE"));
    assert_eq!(name(&required, &[trusted]).await, None);
    let foreign = other.sign("alice", &[]);
    let foreign = [&own(&foreign)[..], &[trusted]].concat();
    assert_eq!(name(&required, &foreign).await, None);
    let expired = ca.sign_expired("alice", &[]);
    let expired = [&own(&expired)[..], &[trusted]].concat();
    assert_eq!(name(&required, &expired).await, None);

    let requested = house(&requests("requested", "DEFAULT"), nothing()).await;
    assert_eq!(name(&requested, &as_alice).await.as_deref(), Some("User:O=Test,CN=alice"));
    assert_eq!(name(&requested, &[trusted]).await.as_deref(), Some("User:ANONYMOUS"));
    assert_eq!(name(&requested, &foreign).await, None);
    let none = house(&requests("none", "DEFAULT"), nothing()).await;
    assert_eq!(name(&none, &as_alice).await.as_deref(), Some("User:ANONYMOUS"));
    let strict = house(&requests("required", "RULE:^CN=bob$/bob/"), nothing()).await;
    assert_eq!(name(&strict, &as_alice).await, None, "no rule fits");
}

#[tokio::test]
async fn a_server_is_believed_for_its_name() {
    let (ca, other) = (Authority::new("ca"), Authority::new("other"));
    let trusted = ("ssl.truststore.certificates", ca.pem.as_str());
    let any_host = ("ssl.endpoint.identification.algorithm", "");
    let elsewhere = house(&own(&ca.sign("localhost", &["elsewhere"])), nothing()).await;
    assert!(refused(dial(&elsewhere, &[trusted]).await).contains("not match the host name"));
    assert!(dial(&elsewhere, &[trusted, any_host]).await.is_ok());
    // Old guides have the host in the owner's name alone.
    let by_owner = house(&own(&ca.sign("localhost", &[])), nothing()).await;
    assert!(dial(&by_owner, &[trusted]).await.is_ok());
    let foreign = house(&own(&other.sign("node", &["localhost"])), nothing()).await;
    assert!(refused(dial(&foreign, &[trusted]).await).contains("not signed by a CA"));
    let expired = house(&own(&ca.sign_expired("node", &["localhost"])), nothing()).await;
    assert!(refused(dial(&expired, &[trusted]).await).contains("has expired"));
    // One that is trusted as it stands.
    let itself = ca.sign("node", &["localhost"]);
    let alone = house(&own(&itself), nothing()).await;
    assert!(dial(&alone, &[("ssl.truststore.certificates", &itself)]).await.is_ok());
}

#[tokio::test]
async fn whoever_does_not_speak_tls_holds_nobody_up() {
    let ca = Authority::new("ca");
    let house = house(&own(&ca.sign("node", &["localhost"])), nothing()).await;
    let trusted = [("ssl.truststore.certificates", ca.pem.as_str())];
    let address = house.handle.address();
    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let mut peer = dial(&house, &trusted).await.unwrap();
    assert!(peer.call(chunks(1, b"e")).await.is_ok());

    let mut plain = TcpStream::connect(address).await.unwrap();
    plain.write_all(&request(1, b"e")).await.unwrap();
    let mut response = Vec::new();
    // An alert at most.
    let read = timeout(Duration::from_secs(10), plain.read_to_end(&mut response)).await.unwrap();
    assert!(read.is_err_and(|e| e.kind() == io::ErrorKind::ConnectionReset) || response.len() < 10);

    let gone = timeout(Duration::from_secs(10), house.handle.stop(Duration::from_secs(5)));
    gone.await.expect("handshakes end with the listener");
    assert!(peer.call(chunks(2, b"e")).await.is_err());
}

/// Whoever gives up a connection for now, as gRPC clients do, keeps no permit from others.
#[tokio::test]
async fn handshakes_that_are_left_alone_hold_nobody_up() {
    let ca = Authority::new("ca");
    let house = house(&own(&ca.sign("node", &["localhost"])), nothing()).await;
    let trusted = [("ssl.truststore.certificates", ca.pem.as_str())];
    let mut left = Vec::new();
    // Each is left one step later.
    for steps in 1..30 {
        let mut dialled = Box::pin(dial(&house, &trusted));
        for _ in 0..steps {
            if futures::poll!(&mut dialled).is_ready() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        left.push(dialled);
    }
    let dialled = timeout(Duration::from_secs(10), dial(&house, &trusted)).await;
    assert!(dialled.expect("others have their turn").is_ok());
}
