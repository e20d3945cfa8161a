//! The client against a small KDC and our own acceptor. `tests/system/security` runs it against MIT's KDC.

use der::Tag;
use proptest::prelude::*;

use super::{
    kdc::{USAGE_AS_REP, USAGE_TGS_REP, USAGE_TIMESTAMP},
    krb5_conf::tests::load,
    messages::{Fields, application, encrypted_data, octets, only, put, put_fields, put_number},
    requests::{put_encrypted, put_flags, put_name, put_padata, put_text, put_time, put_typed},
    *,
};
use crate::config::kerberos::NameRules;

const NOW_MS: i64 = 1_700_000_000_123;
const CONF: &str = "[libdefaults]\ndefault_realm = HOME\n[domain_realm]\n.far = FAR\n";

/// Serves every realm. All principals have one key, and all tickets one session key.
#[derive(Debug, Clone)]
pub(crate) struct Kdc {
    now: u64,
    cipher: u8,
    key_byte: u8,
    requires_preauth: bool,
    nonce_offset: u32,
    /// The error for a request with any KDC option.
    option_error: Option<u32>,
}

impl Kdc {
    pub(crate) fn at(now_ms: i64) -> Self {
        let now = u64::try_from(now_ms / 1000).unwrap();
        Self {
            now,
            cipher: 18,
            key_byte: 1,
            requires_preauth: false,
            nonce_offset: 0,
            option_error: None,
        }
    }

    fn key(&self, byte: u8) -> Key {
        let len = if self.cipher.is_multiple_of(2) { 32 } else { 16 };
        Key::new(Cipher::from_code(self.cipher.into()).unwrap(), &vec![byte; len]).unwrap()
    }

    pub(crate) fn keytab(&self, principal: &str) -> Vec<u8> {
        keytab::tests::keytab(&[(principal, 1, self.cipher, self.key(1).bytes())])
    }

    fn error(&self, code: u32) -> Vec<u8> {
        let info = put(Tag::Sequence, &put_fields(&[(0, put_number(self.cipher.into()))]));
        let data = put(Tag::OctetString, &put_padata(&[(19, info)]));
        put(application(30), &put_fields(&[(0, put_number(5)), (6, put_number(code)), (12, data)]))
    }

    pub(crate) fn reply(&self, request: &[u8]) -> Vec<u8> {
        let is_as = request[0] == 0x6a;
        let mut fields = Fields::of_message(request, if is_as { 10 } else { 12 }).unwrap();
        let padata = fields.seek(3);
        let mut body = Fields::of(fields.take(4).unwrap()).unwrap();
        let has_options = body.take(0).unwrap() != put_flags(0);
        if let Some(code) = self.option_error.filter(|_| has_options) {
            return self.error(code);
        }
        let realm = body.seek(2).unwrap();
        let mut service = messages::name(body.take(3).unwrap(), realm).unwrap();
        let nonce = messages::unsigned(body.seek(7).unwrap()).unwrap() + self.nonce_offset;
        let (own, session) = (self.key(self.key_byte), self.key(9));
        if is_as && self.requires_preauth {
            let Some(padata) = padata else { return self.error(25) };
            let mut first = Fields::of(only(padata, Tag::Sequence).unwrap()).unwrap();
            let timestamp = encrypted_data(octets(first.seek(2).unwrap()).unwrap()).unwrap();
            if own.decrypt(USAGE_TIMESTAMP, timestamp.text).is_none() {
                return self.error(24);
            }
        }
        match &*service.to_string() {
            "kafka/host@HOME" | "kafka/a.far@FAR" | "kafka/moved@FAR" => {}
            "kafka/moved@HOME" | "kafka/circle@HOME" => service = Name::krbtgt("FAR", "HOME"),
            "kafka/circle@FAR" => service = Name::krbtgt("HOME", "FAR"),
            _ if service.granted_realm().is_some() => {}
            _ => return self.error(7),
        }
        let (client, key) = (Name::parse("alice", "HOME"), (self.cipher.into(), session.bytes()));
        let (starts, ends) = (put_time(self.now).unwrap(), put_time(self.now + 3600).unwrap());
        let ticket = put_fields(&[
            (0, put_flags(0)),
            (1, put_typed(key.0, key.1)),
            (2, put_text(&client.realm)),
            (3, put_name(&client, false)),
            (4, put_typed(1, &[])),
            (5, starts),
            (7, ends.clone()),
        ]);
        let ticket = put_fields(&[
            (0, put_number(5)),
            (1, put_text(&service.realm)),
            (2, put_name(&service, true)),
            (3, put_encrypted(&own, USAGE_TICKET, &put(application(3), &ticket), "t").unwrap()),
        ]);
        let grant = put_fields(&[
            (0, put_typed(key.0, key.1)),
            (2, put_number(nonce)),
            (7, ends),
            (9, put_text(&service.realm)),
            (10, put_name(&service, true)),
        ]);
        let (by, usage) = if is_as { (&own, USAGE_AS_REP) } else { (&session, USAGE_TGS_REP) };
        let reply = put_fields(&[
            (0, put_number(5)),
            (3, put_text(&client.realm)),
            (4, put_name(&client, false)),
            (5, put(application(1), &ticket)),
            (6, put_encrypted(by, usage, &put(application(26), &grant), "r").unwrap()),
        ]);
        put(application(if is_as { 11 } else { 13 }), &reply)
    }

    fn exchange(&self, principal: &str, host: &str) -> TicketExchange {
        let conf = load(&[("/krb5.conf", CONF)]).unwrap();
        let full = Name::parse(principal, "HOME").to_string();
        let keytab = Keytab::parse(&self.keytab(&full)).unwrap();
        let proof = Proof::from_keytab(&keytab, principal, &conf).unwrap();
        TicketExchange::new(proof, "kafka", host, &conf)
    }

    /// The ticket, and the realms that were queried.
    fn fetch(&self, principal: &str, host: &str) -> Result<(Credential, String), String> {
        let (mut exchange, mut realms) = (self.exchange(principal, host), Vec::new());
        loop {
            let (realm, request) = exchange.request(stamp(&realms.len().to_string()))?;
            realms.push(realm);
            if let Some(ticket) = exchange.receive(&self.reply(&request))? {
                return Ok((ticket, realms.join(" ")));
            }
        }
    }

    /// Runs both sides of GSSAPI; `change` may alter each message of the server. Returns the user.
    fn authenticate(&self, change: impl Fn(usize, &mut Vec<u8>)) -> Result<String, String> {
        let principal = "kafka/host@HOME".to_owned();
        let keytab = Keytab::parse(&self.keytab(&principal)).unwrap();
        let names = NameRules::parse(&["DEFAULT".to_owned()]).unwrap();
        let opts = KerberosConfig { principal, keytab: String::new(), names };
        let service = Service { opts: &opts, keytab: &keytab, replays: &ReplayCache::default() };
        let (ticket, _) = self.fetch("alice", "HOST.")?;
        let (mut client, mut message) = Initiator::new(&ticket, stamp("client"))?;
        let (mut server, mut round) = (Acceptor::default(), 0);
        loop {
            match server.receive(&message, &service, NOW_MS, "server").map_err(|e| e.to_string())? {
                Step::Goes(mut token) => {
                    change(round, &mut token);
                    message = client.receive(&token)?.unwrap();
                }
                Step::In(user) => {
                    assert_eq!(client.receive(&[]), Ok(None));
                    return Ok(user);
                }
            }
            round += 1;
        }
    }
}

const fn stamp(nonce: &str) -> Stamp<'_> {
    Stamp { now_ms: NOW_MS, nonce }
}

#[test]
fn a_keytab_authenticates_with_and_without_preauthentication() {
    for (cipher, requires_preauth) in (17..=20).flat_map(|c| [(c, false), (c, true)]) {
        let kdc = Kdc { cipher, requires_preauth, ..Kdc::at(NOW_MS) };
        assert_eq!(kdc.authenticate(|_, _| {}).as_deref(), Ok("alice"), "{kdc:?}");
    }
}

#[test]
fn a_kdc_without_referrals_is_asked_again_without_them() {
    for code in [13, 41] {
        let kdc = Kdc { option_error: Some(code), ..Kdc::at(NOW_MS) };
        assert_eq!(kdc.authenticate(|_, _| {}).as_deref(), Ok("alice"), "{code}");
    }
}

#[test]
fn services_in_other_realms_are_found() {
    for (principal, host, service, realms) in [
        ("alice", "a.far", "kafka/a.far@FAR", "HOME HOME FAR"),
        ("alice", "moved", "kafka/moved@FAR", "HOME HOME FAR"),
        ("alice@FAR", "host", "kafka/host@HOME", "FAR FAR FAR HOME"),
    ] {
        let (ticket, requests) = Kdc::at(NOW_MS).fetch(principal, host).unwrap();
        assert_eq!((&*ticket.service.to_string(), &*requests), (service, realms));
    }
}

#[test]
fn failures_at_the_kdc_name_the_fix() {
    let kdc = Kdc::at(NOW_MS);
    let rekeyed = Kdc { key_byte: 2, ..kdc.clone() };
    for (kdc, host, why) in [
        (kdc.clone(), "127.0.0.1", "connect by the host name in the broker's principal"),
        (kdc.clone(), "circle", "too many referrals"),
        (rekeyed.clone(), "host", "export the keytab again"),
        (Kdc { requires_preauth: true, ..rekeyed }, "host", "pre-authentication failed"),
        (Kdc { nonce_offset: 1, ..kdc }, "host", "does not match the request"),
    ] {
        let error = kdc.fetch("alice", host).unwrap_err();
        assert!(error.contains(why), "{why}: {error}");
    }
}

#[test]
fn a_server_must_prove_its_identity() {
    for round in 0..2 {
        for change in [Vec::clear, |token: &mut Vec<u8>| *token.last_mut().unwrap() ^= 1] {
            let outcome = Kdc::at(NOW_MS).authenticate(|at, token| {
                if at == round {
                    change(token);
                }
            });
            assert!(outcome.unwrap_err().starts_with("mutual authentication failed"));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn corrupt_replies_do_no_harm(at: usize, byte: u8, requires_preauth: bool, any: Vec<u8>) {
        let kdc = Kdc { requires_preauth, ..Kdc::at(NOW_MS) };
        let corrupt = |message: &mut Vec<u8>| {
            let len = message.len();
            message[at % len] = byte;
        };
        let mut exchange = kdc.exchange("alice", "host");
        let mut reply = kdc.reply(&exchange.request(stamp("a")).unwrap().1);
        prop_assert!(exchange.receive(&any).is_err());
        prop_assert!(exchange.receive(&reply[..at % reply.len()]).is_err());
        corrupt(&mut reply);
        prop_assert!(!matches!(exchange.receive(&reply), Ok(Some(_))));
        let _ = exchange.request(stamp("b"));
        let _ = requests::Grant::read(&put(application(25), &put(Tag::Sequence, &any)));
        let _ = kdc.authenticate(|round, token| if round == at % 2 { corrupt(token) });
    }
}
