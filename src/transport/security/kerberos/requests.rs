//! The messages that a Kerberos client writes and reads (RFC 4120, section 5). Malformed input reads as `None`.

use std::time::Duration;

use der::{Encode as _, Reader as _, SliceReader, Tag, asn1::GeneralizedTime};
use ring::digest::{SHA256, digest};

use super::{
    cipher::{Cipher, Key},
    kdc::Credential,
    messages::{
        self, EncryptedData, Fields, Name, Typed, application, encrypted_data, integer, octets,
        only, optional, put, put_fields, put_number, time, typed, unsigned,
    },
};

const VERSION: u32 = 5;
pub(super) const AS_REQ: u32 = 10;
pub(super) const TGS_REQ: u32 = 12;

// Types of pre-authentication data.
pub(super) const PA_TGS_REQ: u32 = 1;
pub(super) const PA_ENC_TIMESTAMP: u32 = 2;
const PA_ETYPE_INFO2: i64 = 19;
pub(super) const PA_FX_COOKIE: u32 = 133;

/// The KDC option that allows referrals to other realms (RFC 6806).
pub(super) const CANONICALIZE: u32 = 1 << 16;
const MUTUAL_REQUIRED: u32 = 1 << 29;

/// The time and the randomness of one message.
#[derive(Debug, Clone, Copy)]
pub struct Stamp<'a> {
    /// Milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// Unpredictable text that is never used again.
    pub nonce: &'a str,
}

impl Stamp<'_> {
    /// Of 31 bits, since some implementations read these numbers as signed.
    pub(super) fn number(&self) -> u32 {
        let hash = digest(&SHA256, self.nonce.as_bytes());
        hash.as_ref().iter().take(4).fold(0, |all, byte| (all << 8) | u32::from(*byte)) >> 1
    }

    /// Seconds and microseconds. Some replay caches tell authenticators apart by their time alone.
    pub(super) fn time(&self) -> (u64, u32) {
        let millis = u32::try_from(self.now_ms % 1000).unwrap_or(0);
        (u64::try_from(self.now_ms / 1000).unwrap_or(0), millis * 1000 + self.number() % 1000)
    }
}

pub(super) fn put_time(seconds: u64) -> Option<Vec<u8>> {
    GeneralizedTime::from_unix_duration(Duration::from_secs(seconds)).ok()?.to_der().ok()
}

pub(super) fn put_text(text: &str) -> Vec<u8> {
    put(Tag::GeneralString, text.as_bytes())
}

pub(super) fn put_flags(flags: u32) -> Vec<u8> {
    put(Tag::BitString, &[&[0][..], &flags.to_be_bytes()].concat())
}

/// Without the realm, which is a field of its own.
pub(super) fn put_name(name: &Name, is_service: bool) -> Vec<u8> {
    // NT-PRINCIPAL, NT-SRV-INST and NT-SRV-HST. MIT refers only the last to the realm of a host.
    let kind = match is_service {
        false => 1,
        true if name.granted_realm().is_some() => 2,
        true => 3,
    };
    let parts: Vec<u8> = name.parts.iter().flat_map(|part| put_text(part)).collect();
    put_fields(&[(0, put_number(kind)), (1, put(Tag::Sequence, &parts))])
}

pub(super) fn put_typed(kind: u32, bytes: &[u8]) -> Vec<u8> {
    put_fields(&[(0, put_number(kind)), (1, put(Tag::OctetString, bytes))])
}

pub(super) fn put_encrypted(key: &Key, usage: u32, plain: &[u8], nonce: &str) -> Option<Vec<u8>> {
    let text = put(Tag::OctetString, &key.encrypt(usage, plain, nonce)?);
    Some(put_fields(&[(0, put_number(key.cipher.code().into())), (2, text)]))
}

pub(super) fn put_padata(padata: &[(u32, Vec<u8>)]) -> Vec<u8> {
    let one = |(kind, value): &(u32, Vec<u8>)| {
        put_fields(&[(1, put_number(*kind)), (2, put(Tag::OctetString, value))])
    };
    put(Tag::Sequence, &padata.iter().flat_map(one).collect::<Vec<_>>())
}

/// `KDC-REQ-BODY`. Only an AS request names its `client`.
pub(super) fn body(
    options: u32,
    client: Option<&Name>,
    service: &Name,
    ciphers: &[Cipher],
    nonce: u32,
) -> Option<Vec<u8>> {
    let mut fields = vec![(0, put_flags(options))];
    fields.extend(client.map(|client| (1, put_name(client, false))));
    let ciphers: Vec<u8> = ciphers.iter().flat_map(|c| put_number(c.code().into())).collect();
    fields.extend([
        (2, put_text(&service.realm)),
        (3, put_name(service, true)),
        // The epoch requests the longest lifetime that the KDC allows.
        (5, put_time(0)?),
        (7, put_number(nonce)),
        (8, put(Tag::Sequence, &ciphers)),
    ]);
    Some(put_fields(&fields))
}

/// `AS-REQ` or `TGS-REQ`.
pub(super) fn kdc_req(kind: u32, padata: &[(u32, Vec<u8>)], body: Vec<u8>) -> Vec<u8> {
    let mut fields = vec![(1, put_number(VERSION)), (2, put_number(kind))];
    fields.extend((!padata.is_empty()).then(|| (3, put_padata(padata))));
    fields.push((4, body));
    put(application(kind), &put_fields(&fields))
}

/// `PA-ENC-TS-ENC`, before its encryption.
pub(super) fn timestamp(stamp: Stamp<'_>) -> Option<Vec<u8>> {
    let (seconds, micros) = stamp.time();
    Some(put_fields(&[(0, put_time(seconds)?), (1, put_number(micros))]))
}

/// `AP-REQ`. One with a `subkey` begins a GSS-API context, and requires mutual authentication.
pub(super) fn ap_req(
    credential: &Credential,
    usage: u32,
    (checksum_type, checksum): (u32, &[u8]),
    subkey: Option<&Key>,
    stamp: Stamp<'_>,
) -> Option<Vec<u8>> {
    let (seconds, micros) = stamp.time();
    let mut fields = vec![
        (0, put_number(VERSION)),
        (1, put_text(&credential.client.realm)),
        (2, put_name(&credential.client, false)),
        (3, put_typed(checksum_type, checksum)),
        (4, put_number(micros)),
        (5, put_time(seconds)?),
    ];
    if let Some(key) = subkey {
        fields.push((6, put_typed(key.cipher.code().into(), key.bytes())));
        fields.push((7, put_number(stamp.number())));
    }
    let authenticator = put(application(2), &put_fields(&fields));
    let request = put_fields(&[
        (0, put_number(VERSION)),
        (1, put_number(14)),
        (2, put_flags(if subkey.is_some() { MUTUAL_REQUIRED } else { 0 })),
        (3, credential.ticket.clone()),
        (4, put_encrypted(&credential.key, usage, &authenticator, stamp.nonce)?),
    ]);
    Some(put(application(14), &request))
}

/// `AS-REP` or `TGS-REP`.
pub(super) struct KdcRep<'a> {
    pub(super) client: Name,
    pub(super) ticket: &'a [u8],
    pub(super) encrypted: EncryptedData<'a>,
}

impl<'a> KdcRep<'a> {
    /// The reply to a request of this `kind`.
    pub(super) fn read(reply: &'a [u8], kind: u32) -> Option<Self> {
        let mut fields = Fields::of_message(reply, kind + 1)?;
        let realm = fields.seek(3)?;
        Some(Self {
            client: messages::name(fields.take(4)?, realm)?,
            ticket: fields.take(5)?,
            encrypted: encrypted_data(fields.take(6)?)?,
        })
    }
}

/// `EncKDCRepPart`.
pub(super) struct Grant {
    pub(super) key: Typed,
    pub(super) nonce: u32,
    pub(super) expires: u64,
    pub(super) service: Name,
}

impl Grant {
    pub(super) fn read(plain: &[u8]) -> Option<Self> {
        // MIT uses the tag of the TGS reply for both (RFC 4120, section 5.4.2).
        let mut fields = Fields::of_message(plain, 25).or_else(|| Fields::of_message(plain, 26))?;
        let (key, nonce) = (typed(fields.take(0)?)?, unsigned(fields.seek(2)?)?);
        let (expires, realm) = (time(fields.seek(7)?)?, fields.seek(9)?);
        Some(Self { key, nonce, expires, service: messages::name(fields.take(10)?, realm)? })
    }
}

/// `KRB-ERROR`.
pub(super) struct KrbError<'a> {
    pub(super) code: i64,
    data: Option<&'a [u8]>,
}

/// What a KDC says about the pre-authentication that it requires.
#[derive(Debug, Default)]
pub(super) struct Preauth {
    /// The encryption types of the client's keys.
    pub(super) ciphers: Vec<i64>,
    pub(super) cookie: Option<Vec<u8>>,
}

impl<'a> KrbError<'a> {
    pub(super) fn read(reply: &'a [u8]) -> Option<Self> {
        let mut fields = Fields::of_message(reply, 30)?;
        Some(Self { code: integer(fields.seek(6)?)?, data: fields.seek(12).and_then(octets) })
    }

    pub(super) fn preauth(&self) -> Option<Preauth> {
        let mut out = Preauth::default();
        for mut padata in sequences(self.data?)? {
            let (kind, value) = (integer(padata.take(1)?)?, octets(padata.take(2)?)?);
            if kind == PA_ETYPE_INFO2 {
                let entries = sequences(value)?.into_iter();
                out.ciphers = entries.filter_map(|mut entry| integer(entry.take(0)?)).collect();
            } else if kind == i64::from(PA_FX_COOKIE) {
                out.cookie = Some(value.to_vec());
            }
        }
        Some(out)
    }
}

fn sequences(bytes: &[u8]) -> Option<Vec<Fields<'_>>> {
    let (mut list, mut out) = (SliceReader::new(only(bytes, Tag::Sequence)?).ok()?, Vec::new());
    while !list.is_finished() {
        out.push(Fields::of(list.tlv_bytes().ok()?)?);
    }
    Some(out)
}

/// `EncAPRepPart`.
pub(super) struct ApRep {
    /// The time of the authenticator that it responds to.
    pub(super) time: (u64, u32),
    pub(super) subkey: Option<Typed>,
    pub(super) sequence: u32,
}

impl ApRep {
    /// Decrypts the server's first token.
    pub(super) fn read(token: &[u8], key: &Key, usage: u32) -> Option<Self> {
        let mut fields = Fields::of_message(messages::unframed(token, messages::AP_REP)?, 15)?;
        let plain = key.decrypt(usage, encrypted_data(fields.seek(2)?)?.text)?;
        let mut fields = Fields::of_message(&plain, 27)?;
        Some(Self {
            time: (time(fields.take(0)?)?, unsigned(fields.take(1)?)?),
            subkey: optional(fields.take(2), typed)?,
            sequence: fields.take(3).map_or(Some(0), unsigned)?,
        })
    }
}
