//! A KDC and a client in a few lines, and what the server makes of them.

use std::time::Duration;

use der::{Encode as _, Tag, asn1::GeneralizedTime};
use proptest::prelude::*;

use super::{
    messages::{application, put, put_fields, put_number},
    *,
};
use crate::config::kerberos::NameRules;

const NOW: u64 = 1_700_000_000;
const PRINCIPAL: &str = "kafka/host@HOME";

/// What a client shows, and what may be wrong with it.
#[derive(Clone)]
struct Client {
    cipher: u8,
    service: &'static str,
    service_key: u8,
    version: u8,
    name: &'static str,
    realm: &'static str,
    /// Who the authenticator says that it is.
    claims: &'static str,
    flags: u32,
    starts: u64,
    ends: u64,
    clock: u64,
    gss_flags: u32,
    transited: &'static [u8],
    address: Option<[u8; 4]>,
}

fn client() -> Client {
    Client {
        cipher: 18,
        service: "host",
        service_key: 1,
        version: 1,
        name: "alice",
        realm: "HOME",
        claims: "alice",
        flags: 0,
        starts: NOW - 60,
        ends: NOW + 60,
        clock: NOW,
        gss_flags: 0x3e,
        transited: &[],
        address: None,
    }
}

fn key(cipher: u8, byte: u8) -> Key {
    let len = if cipher.is_multiple_of(2) { 32 } else { 16 };
    Key::new(Cipher::from_code(cipher.into()).unwrap(), &vec![byte; len]).unwrap()
}

fn text(text: &str) -> Vec<u8> {
    put(Tag::GeneralString, text.as_bytes())
}

fn octets(bytes: &[u8]) -> Vec<u8> {
    put(Tag::OctetString, bytes)
}

fn time(at: u64) -> Vec<u8> {
    GeneralizedTime::from_unix_duration(Duration::from_secs(at)).unwrap().to_der().unwrap()
}

fn typed(kind: u32, bytes: &[u8]) -> Vec<u8> {
    put_fields(&[(0, put_number(kind)), (1, octets(bytes))])
}

fn name(parts: &[&str]) -> Vec<u8> {
    let parts: Vec<u8> = parts.iter().flat_map(|part| text(part)).collect();
    put_fields(&[(0, put_number(1)), (1, put(Tag::Sequence, &parts))])
}

fn encrypted_data(cipher: u8, version: u8, text: &[u8]) -> Vec<u8> {
    let (cipher, version) = (put_number(cipher.into()), put_number(version.into()));
    put_fields(&[(0, cipher), (1, version), (2, octets(text))])
}

impl Client {
    /// The first token.
    fn shows(&self) -> Vec<u8> {
        let session = key(self.cipher, 9);
        let flags = [&[0][..], &self.flags.to_be_bytes()].concat();
        let mut ticket = vec![
            (0, put(Tag::BitString, &flags)),
            (1, typed(self.cipher.into(), session.bytes())),
            (2, text(self.realm)),
            (3, name(&[self.name])),
            (4, typed(1, self.transited)),
            (5, time(self.starts)),
            (7, time(self.ends)),
        ];
        ticket.extend(self.address.map(|address| (9, put(Tag::Sequence, &typed(2, &address)))));
        let ticket = put_fields(&ticket);
        let mut checksum = vec![0; 24];
        checksum[0] = 16;
        checksum[20..].copy_from_slice(&self.gss_flags.to_le_bytes());
        let authenticator = put_fields(&[
            (0, put_number(5)),
            (1, text(self.realm)),
            (2, name(&[self.claims])),
            (3, typed(0x8003, &checksum)),
            (4, put_number(7)),
            (5, time(self.clock)),
            (6, typed(self.cipher.into(), key(self.cipher, 8).bytes())),
            (7, put_number(500)),
        ]);
        let by = key(self.cipher, self.service_key);
        let ticket = by.encrypt(USAGE_TICKET, &put(application(3), &ticket), "t").unwrap();
        let authenticator = session
            .encrypt(USAGE_AUTHENTICATOR, &put(application(2), &authenticator), "a")
            .unwrap();
        let ticket = put_fields(&[
            (0, put_number(5)),
            (1, text("HOME")),
            (2, name(&["kafka", self.service])),
            (3, encrypted_data(self.cipher, self.version, &ticket)),
        ]);
        let request = put_fields(&[
            (0, put_number(5)),
            (1, put_number(14)),
            (2, put(Tag::BitString, &[0, 0, 0, 0, 0])),
            (3, put(application(1), &ticket)),
            (4, encrypted_data(self.cipher, 0, &authenticator)),
        ]);
        let message = put(application(14), &request);
        let token = [&[6, 9, 42, 134, 72, 134, 247, 18, 1, 2, 2, 1, 0][..], &message].concat();
        put(application(0), &token)
    }

    /// The token that takes a layer, under `key`.
    fn chooses(&self, layer: u8, key: &Key, flags: u8, sequence: u32) -> Vec<u8> {
        let text = [layer, 0, 0, 0];
        let signed = Context::header(flags, 0, sequence);
        let checksum = key.checksum(USAGE_INITIATOR_SEAL, &[&text, &signed]);
        let head = Context::header(flags, u16::try_from(checksum.len()).unwrap(), sequence);
        [&head[..], &text, &checksum].concat()
    }
}

struct Server {
    opts: KerberosConfig,
    keytab: Keytab,
    replays: ReplayCache,
}

impl Server {
    fn new() -> Self {
        let keys: Vec<_> = (17..=20).map(|cipher| (cipher, key(cipher, 1))).collect();
        let entries: Vec<_> =
            keys.iter().map(|(cipher, key)| (PRINCIPAL, 1, *cipher, key.bytes())).collect();
        let names = NameRules::parse(&["DEFAULT".to_owned()]).unwrap();
        Self {
            opts: KerberosConfig { principal: PRINCIPAL.to_owned(), keytab: String::new(), names },
            keytab: Keytab::parse(&keytab::tests::keytab(&entries)).unwrap(),
            replays: ReplayCache::default(),
        }
    }

    fn hears(&self, acceptor: &mut Acceptor, message: &[u8]) -> Result<Step, AuthError> {
        let service = Service { opts: &self.opts, keytab: &self.keytab, replays: &self.replays };
        acceptor.receive(message, &service, i64::try_from(NOW * 1000).unwrap(), "nonce")
    }

    fn first(&self, client: &Client) -> Result<Step, AuthError> {
        self.hears(&mut Acceptor::default(), &client.shows())
    }
}

fn goes(step: Result<Step, AuthError>) -> Vec<u8> {
    match step {
        Ok(Step::Goes(message)) => message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn who_owns_a_ticket_is_let_in() {
    for cipher in 17..=20 {
        let (server, mut acceptor) = (Server::new(), Acceptor::default());
        // Java's clients want no proof of the server, and go on with a key of their own.
        let client = Client { cipher, gss_flags: 0x3c, ..client() };
        let offer = goes(server.hears(&mut acceptor, &client.shows()));
        let own = key(cipher, 8);
        let (head, rest) = offer.split_at(HEADER_LEN);
        assert_eq!((&rest[..4], head[2], &head[12..]), (&[1, 0, 0, 0][..], 1, &[0, 0, 1, 244][..]));
        assert!(own.verify(
            USAGE_ACCEPTOR_SEAL,
            &[&rest[..4], &Context::header(1, 0, 500)],
            &rest[4..]
        ));
        let last = client.chooses(NO_LAYER, &own, 0, 500);
        assert_eq!(server.hears(&mut acceptor, &last), Ok(Step::In("alice".to_owned())));
    }
}

#[test]
fn the_server_proves_itself_where_it_is_asked_to() {
    let (server, client) = (Server::new(), client());
    let mut acceptor = Acceptor::default();
    let response = goes(server.hears(&mut acceptor, &client.shows()));
    assert_eq!(response[..2], [0x60, 0x81]);
    assert!(goes(server.hears(&mut acceptor, &[])).starts_with(&[
        5,
        4,
        SENT_BY_ACCEPTOR | ACCEPTOR_SUBKEY
    ]));
    let renewed = key(client.cipher, 8).subkey("nonce");
    let last = client.chooses(NO_LAYER, &renewed, ACCEPTOR_SUBKEY, 500);
    assert_eq!(server.hears(&mut acceptor, &last), Ok(Step::In("alice".to_owned())));
}

#[test]
fn the_last_token_has_to_be_the_owners() {
    let own = key(18, 8);
    for (token, why) in [
        (client().chooses(4, &own, 0, 500), "requested a SASL security layer"),
        (client().chooses(NO_LAYER, &own, 0, 501), "unexpected sequence number"),
        (client().chooses(NO_LAYER, &own, SEALED, 500), "encrypted its"),
        (client().chooses(NO_LAYER, &own, ACCEPTOR_SUBKEY, 500), "failed to prove"),
        (client().chooses(NO_LAYER, &own, SENT_BY_ACCEPTOR, 500), "invalid wrap token"),
        (client().chooses(NO_LAYER, &key(18, 9), 0, 500), "failed to prove"),
        (Vec::new(), "too short"),
    ] {
        let (server, mut acceptor) = (Server::new(), Acceptor::default());
        goes(server.hears(&mut acceptor, &Client { gss_flags: 0x3c, ..client() }.shows()));
        let error = server.hears(&mut acceptor, &token).unwrap_err().to_string();
        assert!(error.contains(why), "{why}: {error}");
    }
}

#[test]
fn a_ticket_that_does_not_do_is_refused_with_the_reason() {
    let good = client();
    for (client, why) in [
        (
            Client { service: "other", service_key: 2, ..good.clone() },
            "for \"kafka/other@HOME\", but",
        ),
        (
            Client { service_key: 2, ..good.clone() },
            "key for kafka/host@HOME in the keytab does not match",
        ),
        (Client { service_key: 2, version: 3, ..good.clone() }, "with key version 3 of"),
        (
            Client { realm: "OTHER", ..good.clone() },
            "to alice@OTHER; DEFAULT applies only to realm HOME",
        ),
        (Client { ends: NOW - 301, ..good.clone() }, "alice@HOME expired 301 s ago"),
        (Client { starts: NOW + 301, ..good.clone() }, "not yet valid"),
        (Client { flags: 1 << (31 - INVALID), ..good.clone() }, "not yet valid"),
        (Client { clock: NOW + 301, ..good.clone() }, "the clock of alice@HOME differs by 301 s"),
        (Client { claims: "bob", ..good.clone() }, "failed to prove ownership"),
        (Client { transited: b"X", ..good.clone() }, "transited realms"),
        (Client { gss_flags: DCE_STYLE, ..good.clone() }, "invalid checksum"),
    ] {
        let error = Server::new().first(&client).unwrap_err().to_string();
        assert!(error.contains(why), "{why}: {error}");
    }
    // Clocks differ, and a KDC may have looked at the way.
    let passage = 1 << (31 - TRANSITED_POLICY_CHECKED);
    for client in [
        Client { ends: NOW - 299, clock: NOW - 299, ..good.clone() },
        Client { transited: b"X", flags: passage, ..good.clone() },
    ] {
        assert!(Server::new().first(&client).is_ok());
    }
}

#[test]
fn a_ticket_with_addresses_is_accepted() {
    goes(Server::new().first(&Client { address: Some([192, 0, 2, 1]), ..client() }));
}

#[test]
fn nobody_gets_in_by_what_another_one_sent() {
    let (server, client) = (Server::new(), client());
    assert!(server.first(&client).is_ok());
    let again = server.first(&client).unwrap_err();
    assert_eq!(again, AuthError::Repeated("alice@HOME".to_owned()));
    assert!(again.is_for_now());
    assert!(server.first(&Client { clock: NOW + 1, ..client }).is_ok());
}

#[test]
fn what_was_sent_before_the_start_does_not_count() {
    let (server, client) = (Server::new(), client());
    server.replays.begin(NOW * 1000);
    let early = server.first(&Client { clock: NOW - 1, ..client.clone() }).unwrap_err();
    assert_eq!(early, AuthError::Before("alice@HOME".to_owned()));
    assert!(early.is_for_now());
    assert!(server.first(&client).is_ok());
}

proptest! {
    /// Whatever comes, there is a response or a reason, also behind the ciphers.
    #[test]
    fn damaged_messages_do_no_harm(
        at in 0..700_usize, byte: u8, cut in 0..700_usize, any: Vec<u8>,
    ) {
        let server = Server::new();
        let mut token = client().shows();
        let len = token.len();
        token[at % len] = byte;
        let _ = server.hears(&mut Acceptor::default(), &token);
        let _ = server.hears(&mut Acceptor::default(), &token[..cut % len]);
        let _ = server.hears(&mut Acceptor::default(), &any);
        let plain = put_fields(&[(0, put_number(5)), (1, text("HOME")), (2, name(&["a"]))]);
        let mut plain = [put(application(2), &plain), put(application(3), &plain), any].concat();
        let len = plain.len();
        plain[at % len] = byte;
        let _ = (Ticket::read(&plain), Authenticator::read(&plain));
        let _ = (Ticket::read(&plain[..cut % len]), Authenticator::read(&plain[..cut % len]));
    }
}
