//! Any bytes as what a client says to log in, by each mechanism, as the keys that sign tokens, and as a
//! keytab, ticket cache or reply of a KDC: nobody gets in without a password.
//! Messages are parted by a byte that none of them needs.
//!
//! `scripts/fuzz/run logins`
#![no_main]

use std::{collections::BTreeMap, sync::LazyLock, time::Duration};

use libfuzzer_sys::fuzz_target;
use vltava::{
    config::{
        jaas::Secret,
        kerberos::{KerberosConfig, NameRules},
        oauth::TokenConfig,
        sasl::{ListenerSasl, Mechanism},
        tls::Tls,
    },
    metadata::{
        Delta, Image, Record,
        credentials::{ScramCredential, ScramMechanism},
    },
    security::{
        kerberos::{Keytab, Krb5Conf, Proof, ReplayCache, Service, Stamp, TicketExchange},
        login::{Exchange, Known, Progress},
        oauth::KeySet,
    },
};

const PASSWORD: &str = "wonderland";
const PARTS: u8 = 0xFF;
const MECHANISMS: [Mechanism; 5] = [
    Mechanism::Plain,
    Mechanism::ScramSha256,
    Mechanism::ScramSha512,
    Mechanism::OauthBearer,
    Mechanism::Gssapi,
];

static OPTIONS: LazyLock<ListenerSasl> = LazyLock::new(|| ListenerSasl {
    mechanisms: MECHANISMS.to_vec(),
    users: BTreeMap::from([("alice".to_owned(), Secret::new(PASSWORD))]),
    tokens: Some(TokenConfig {
        keys: Some("file:/keys".to_owned()),
        tls: Tls::of(&|_| None).unwrap(),
        refresh: Duration::from_secs(60),
        audience: Vec::new(),
        issuer: None,
        skew: Duration::ZERO,
        subject: "sub".to_owned(),
        scopes: "scope".to_owned(),
        required: Vec::new(),
        strimzi: None,
    }),
    kerberos: Some(KerberosConfig {
        principal: "kafka/host@REALM".to_owned(),
        keytab: String::new(),
        names: NameRules::parse(&["DEFAULT".to_owned()]).unwrap(),
    }),
    logins: BTreeMap::new(),
    receive_bytes_max: 1 << 19,
    lasts: BTreeMap::new(),
});

static IMAGE: LazyLock<Image> = LazyLock::new(|| {
    let mut delta = Delta::new(&Image::default());
    for mechanism in [ScramMechanism::Sha256, ScramMechanism::Sha512] {
        let key = vec![7; mechanism.key_len()];
        let credential = ScramCredential {
            salt: b"salt".to_vec(),
            stored_key: key.clone(),
            server_key: key,
            iterations: 4096,
        };
        let (user, credential) = ("alice".into(), credential.into());
        delta.replay(&Record::ScramCredential { user, mechanism, credential }, 0).unwrap();
    }
    delta.image().clone()
});

/// The file with a key of `kafka/host@REALM` for AES-256.
static KEYTAB: LazyLock<Keytab> = LazyLock::new(|| {
    let mut entry = vec![0, 2];
    for text in ["REALM", "kafka", "host"] {
        entry.extend([0, text.len() as u8]);
        entry.extend(text.as_bytes());
    }
    // Type of the name, time, version; the key's type and length.
    entry.extend([0, 0, 0, 1, 0, 0, 0, 0, 1, 0, 18, 0, 32]);
    entry.extend([7; 32]);
    let length = [0, 0, 0, entry.len() as u8];
    Keytab::parse(&[&[5, 2], &length[..], &entry].concat()).unwrap()
});

fuzz_target!(|data: &[u8]| {
    _ = KeySet::parse(data);
    _ = Keytab::parse(data);
    _ = Proof::from_cache(data, None, 0);
    let conf = Krb5Conf::default();
    let proof = Proof::from_keytab(&KEYTAB, "kafka/host@REALM", &conf).unwrap();
    let mut kdc = TicketExchange::new(proof, "kafka", "host", &conf);
    for reply in data.split(|byte| *byte == PARTS) {
        _ = kdc.request(Stamp { now_ms: 1 << 40, nonce: "nonce" });
        assert!(!matches!(kdc.receive(reply), Ok(Some(_))));
    }
    let (issuer, replays) = (&KeySet::default(), &ReplayCache::default());
    let tickets = OPTIONS.kerberos.as_ref().map(|opts| Service { opts, keytab: &KEYTAB, replays });
    let known =
        Known { opts: &OPTIONS, image: &IMAGE, token_key: None, issuer, tickets, now_ms: 1 << 40 };
    for mechanism in MECHANISMS {
        let mut exchange = Exchange::new(mechanism);
        for message in data.split(|byte| *byte == PARTS) {
            match exchange.receive(message, &known, "nonce") {
                Ok(Progress::Goes(_)) => {}
                Ok(Progress::In(who, _)) => {
                    assert_eq!((mechanism, &*who.principal.name), (Mechanism::Plain, "alice"));
                    assert!(message.ends_with(PASSWORD.as_bytes()));
                    break;
                }
                Err(_) => break,
            }
        }
    }
});
