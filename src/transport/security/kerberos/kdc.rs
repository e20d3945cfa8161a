//! Obtains a service ticket from KDCs (RFC 4120, sections 3.1 and 3.3; RFC 6806): requests go out and
//! replies come in as bytes, and `net/kerberos` carries them.

use std::fmt;

use super::{
    Keytab, Krb5Conf, ccache,
    cipher::{self, Cipher, Key},
    messages::Name,
    requests::{self, AS_REQ, Grant, KdcRep, KrbError, Preauth, Stamp, TGS_REQ},
};

// Key usages (RFC 4120, section 7.5.1).
pub(super) const USAGE_TIMESTAMP: u32 = 1;
pub(super) const USAGE_AS_REP: u32 = 3;
pub(super) const USAGE_TGS_CHECKSUM: u32 = 6;
pub(super) const USAGE_TGS_AUTHENTICATOR: u32 = 7;
pub(super) const USAGE_TGS_REP: u32 = 8;

const SERVER_UNKNOWN: i64 = 7;
const BAD_OPTION: i64 = 13;
const PREAUTH_REQUIRED: i64 = 25;
const MODIFIED: i64 = 41;

/// In the order in which Java and MIT prefer them.
const CIPHERS: [Cipher; 4] =
    [Cipher::Aes256Sha1, Cipher::Aes128Sha1, Cipher::Aes256Sha384, Cipher::Aes128Sha256];
const SHA1_CIPHERS: [Cipher; 2] = [Cipher::Aes256Sha1, Cipher::Aes128Sha1];
/// Ends referrals that go in a circle.
const REQUESTS_MAX: usize = 12;

const MALFORMED: &str = "the KDC's reply is malformed";
const KEYTAB_FIX: &str = "the key in the keytab does not match the KDC's: export the keytab again";

/// A ticket and its session key.
#[derive(Clone)]
pub struct Credential {
    pub(super) client: Name,
    pub(super) service: Name,
    pub(super) key: Key,
    /// As the KDC encoded it.
    pub(super) ticket: Vec<u8>,
    /// Seconds since the Unix epoch.
    pub(super) expires: u64,
}

impl Credential {
    /// When the ticket expires, in milliseconds since the Unix epoch.
    #[must_use]
    pub(crate) fn expires_ms(&self) -> i64 {
        i64::try_from(self.expires).unwrap_or(i64::MAX).saturating_mul(1000)
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[ticket of {} for {}]", self.client, self.service)
    }
}

/// What proves a client's identity to the KDC.
#[derive(Debug)]
pub struct Proof(Step);

#[derive(Debug)]
enum Step {
    /// The next request is for a ticket-granting ticket. The preferred key comes first.
    Keys { client: Name, keys: Vec<Key>, preauth: Option<Preauth> },
    /// The next request presents this ticket-granting ticket.
    Tgt(Credential),
}

impl Proof {
    /// The keys of `principal`, which is in the default realm unless it names one.
    ///
    /// # Errors
    /// The keytab has no usable key for it.
    pub fn from_keytab(keytab: &Keytab, principal: &str, conf: &Krb5Conf) -> Result<Self, String> {
        let realm = conf.default_realm().or_else(|| keytab.realm(principal));
        let client = Name::parse(principal, realm.unwrap_or_default());
        let principal = client.to_string();
        keytab.check(&principal)?;
        let keys = CIPHERS.iter().flat_map(|cipher| keytab.keys(&principal, cipher.code().into()));
        let mut keys: Vec<_> = keys.collect();
        keys.sort_by_key(|(version, _)| std::cmp::Reverse(*version));
        let keys = keys.into_iter().map(|(_, key)| key).collect();
        Ok(Self(Step::Keys { client, keys, preauth: None }))
    }

    /// The ticket-granting ticket in the content of a ticket cache.
    ///
    /// # Errors
    /// It has no valid one, or that of another client than `principal`.
    pub fn from_cache(
        content: &[u8],
        principal: Option<&str>,
        now_ms: i64,
    ) -> Result<Self, String> {
        let tgt = ccache::read_tgt(content, u64::try_from(now_ms / 1000).unwrap_or(0))?;
        match principal.filter(|wanted| Name::parse(wanted, &tgt.client.realm) != tgt.client) {
            Some(wanted) => Err(format!("it belongs to {}, not to {wanted}", tgt.client)),
            None => Ok(Self(Step::Tgt(tgt))),
        }
    }
}

/// The exchanges for one service ticket: [`Self::request`] and [`Self::receive`] alternate.
#[derive(Debug)]
pub struct TicketExchange {
    step: Step,
    /// Its realm is where the service is currently thought to be.
    service: Name,
    /// Where to look next if that realm does not know the service.
    fallback_realm: Option<String>,
    /// The KDC knows neither referrals (RFC 6806) nor the SHA-2 types (RFC 8009).
    is_kdc_old: bool,
    nonce: u32,
    requests: usize,
}

impl TicketExchange {
    /// For the principal `service/host`. Unless `[domain_realm]` maps the host, the client's realm is
    /// tried first and then the default realm, as Java does.
    #[must_use]
    pub fn new(Proof(step): Proof, service: &str, host: &str, conf: &Krb5Conf) -> Self {
        let (Step::Keys { client, .. } | Step::Tgt(Credential { client, .. })) = &step;
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let mapped = conf.realm_of(&host);
        let fallback = conf.default_realm().filter(|r| mapped.is_none() && *r != client.realm);
        let realm = mapped.unwrap_or(&client.realm).to_owned();
        let service = Name { parts: vec![service.to_owned(), host], realm };
        let fallback_realm = fallback.map(str::to_owned);
        Self { step, service, fallback_realm, is_kdc_old: false, nonce: 0, requests: 0 }
    }

    /// The principal that the next request names, in the realm of the KDC that it goes to.
    fn wanted(&self) -> Name {
        match &self.step {
            Step::Keys { client, .. } => Name::krbtgt(&client.realm, &client.realm),
            Step::Tgt(tgt) => match tgt.service.granted_realm() {
                Some(realm) if realm != self.service.realm => {
                    Name::krbtgt(&self.service.realm, realm)
                }
                _ => self.service.clone(),
            },
        }
    }

    /// The next request, and the realm to whose KDC it goes.
    ///
    /// # Errors
    /// There were too many referrals, or no key fits.
    pub fn request(&mut self, stamp: Stamp<'_>) -> Result<(String, Vec<u8>), String> {
        self.requests += 1;
        if self.requests > REQUESTS_MAX {
            return Err(format!(
                "too many referrals while requesting a ticket for {}",
                self.service
            ));
        }
        self.nonce = stamp.number();
        let wanted = self.wanted();
        let message = match &self.step {
            Step::Keys { client, keys, preauth } => {
                let preauth = preauth.as_ref().map(|p| preauth_key(keys, p).map(|key| (p, key)));
                as_req(client, keys, preauth.transpose()?, &wanted, stamp)
            }
            Step::Tgt(tgt) => tgs_req(tgt, &wanted, self.is_kdc_old, stamp),
        };
        Ok((wanted.realm, message.ok_or("the system clock is out of range")?))
    }

    /// Takes the reply to the last request. `None`: another request is needed.
    ///
    /// # Errors
    /// The KDC rejected the request, or the reply is not authentic.
    pub fn receive(&mut self, reply: &[u8]) -> Result<Option<Credential>, String> {
        let wanted = self.wanted();
        if let Some(error) = KrbError::read(reply) {
            return self.recover(&error, &wanted).map(|()| None);
        }
        let granted = self.open(reply)?;
        let unexpected = || format!("the KDC sent a ticket for {}, not {wanted}", granted.service);
        let is_as = matches!(self.step, Step::Keys { .. });
        match granted.service.granted_realm() {
            // Nothing else protects an AS request against changes on the way.
            Some(realm) if is_as && !realm.eq_ignore_ascii_case(&wanted.realm) => {
                return Err(unexpected());
            }
            Some(realm) if wanted == self.service => self.service.realm = realm.to_owned(),
            Some(_) => {}
            None if wanted == self.service => return Ok(Some(granted)),
            None => return Err(unexpected()),
        }
        self.step = Step::Tgt(granted);
        Ok(None)
    }

    fn open(&self, reply: &[u8]) -> Result<Credential, String> {
        let (kind, usage, keys, wrong_key) = match &self.step {
            Step::Keys { keys, .. } => (AS_REQ, USAGE_AS_REP, &keys[..], KEYTAB_FIX),
            Step::Tgt(tgt) => (TGS_REQ, USAGE_TGS_REP, std::slice::from_ref(&tgt.key), MALFORMED),
        };
        let KdcRep { client, ticket, encrypted } = KdcRep::read(reply, kind).ok_or(MALFORMED)?;
        let plain = keys.iter().find_map(|key| key.decrypt(usage, encrypted.text));
        let grant = Grant::read(&plain.ok_or(wrong_key)?).ok_or(MALFORMED)?;
        if grant.nonce != self.nonce {
            return Err("the KDC's reply does not match the request".to_owned());
        }
        let key = super::key_of(&grant.key).map_err(|_| {
            format!("the KDC chose a session key of {}, not AES", cipher::name(grant.key.0))
        })?;
        let (service, expires) = (grant.service, grant.expires);
        Ok(Credential { client, service, key, ticket: ticket.to_vec(), expires })
    }

    /// Prepares another request if one can succeed after `error`.
    fn recover(&mut self, error: &KrbError<'_>, wanted: &Name) -> Result<(), String> {
        match (&mut self.step, error.code) {
            (Step::Keys { preauth: preauth @ None, .. }, PREAUTH_REQUIRED) => {
                *preauth = Some(error.preauth().unwrap_or_default());
                Ok(())
            }
            (Step::Tgt(_), SERVER_UNKNOWN) if self.fallback_realm.is_some() => {
                self.service.realm = self.fallback_realm.take().unwrap_or_default();
                Ok(())
            }
            // ApacheDS rejects CANONICALIZE, and verifies the checksum over the request as it
            // encodes it again, without the types that it does not know.
            (Step::Tgt(_), BAD_OPTION | MODIFIED) if !self.is_kdc_old => {
                self.is_kdc_old = true;
                Ok(())
            }
            (Step::Keys { client, .. } | Step::Tgt(Credential { client, .. }), code) => {
                let why = explain(code, wanted);
                Err(format!("the KDC rejected the request of {client} for {wanted}: {why}"))
            }
        }
    }
}

/// The newest key of a type that the KDC lists, or of any type if it lists none.
fn preauth_key<'a>(keys: &'a [Key], preauth: &Preauth) -> Result<&'a Key, String> {
    let listed = &preauth.ciphers;
    let fits = |key: &&Key| listed.is_empty() || listed.contains(&key.cipher.code().into());
    keys.iter().find(fits).ok_or_else(|| KEYTAB_FIX.to_owned())
}

fn as_req(
    client: &Name,
    keys: &[Key],
    preauth: Option<(&Preauth, &Key)>,
    wanted: &Name,
    stamp: Stamp<'_>,
) -> Option<Vec<u8>> {
    // The KDC encrypts its reply with the first type that it has a key for; the rest are for the session key.
    let mut ciphers = CIPHERS;
    ciphers.sort_by_key(|c| keys.iter().position(|key| key.cipher == *c).unwrap_or(usize::MAX));
    let mut padata = Vec::new();
    if let Some((preauth, key)) = preauth {
        let timestamp = requests::timestamp(stamp)?;
        let encrypted = requests::put_encrypted(key, USAGE_TIMESTAMP, &timestamp, stamp.nonce)?;
        padata.extend(preauth.cookie.clone().map(|cookie| (requests::PA_FX_COOKIE, cookie)));
        padata.push((requests::PA_ENC_TIMESTAMP, encrypted));
    }
    let body = requests::body(0, Some(client), wanted, &ciphers, stamp.number())?;
    Some(requests::kdc_req(AS_REQ, &padata, body))
}

fn tgs_req(tgt: &Credential, wanted: &Name, is_kdc_old: bool, stamp: Stamp<'_>) -> Option<Vec<u8>> {
    let (options, ciphers) = match is_kdc_old {
        true => (0, &SHA1_CIPHERS[..]),
        false => (requests::CANONICALIZE, &CIPHERS[..]),
    };
    let body = requests::body(options, None, wanted, ciphers, stamp.number())?;
    let checksum = tgt.key.checksum(USAGE_TGS_CHECKSUM, &[&body]);
    let checksum = (tgt.key.cipher.checksum_type(), &checksum[..]);
    let proof = requests::ap_req(tgt, USAGE_TGS_AUTHENTICATOR, checksum, None, stamp)?;
    Some(requests::kdc_req(TGS_REQ, &[(requests::PA_TGS_REQ, proof)], body))
}

/// An error code (RFC 4120, section 7.5.9) with its usual fix.
fn explain(code: i64, wanted: &Name) -> String {
    let text = match code {
        6 => "client not found in Kerberos database: check principal in the login module",
        SERVER_UNKNOWN if wanted.granted_realm().is_some() => {
            "server not found in Kerberos database: check default_realm and [domain_realm] in \
             krb5.conf, and the trust between the realms"
        }
        SERVER_UNKNOWN => {
            "server not found in Kerberos database: connect by the host name in the broker's \
             principal, and check sasl.kerberos.service.name"
        }
        14 => "no common encryption type: both principals need AES keys",
        18 => "the client's credentials have been revoked",
        23 => "the client's key has expired: export the keytab again",
        24 | 31 => return format!("pre-authentication failed (error {code}): {KEYTAB_FIX}"),
        32 => "the ticket has expired: run kinit",
        37 => "clock skew too great: synchronize the clocks of this host and the KDC",
        52 => "the reply is too large for UDP: allow TCP to the KDC",
        68 => "wrong realm: check the principal's realm and [realms] in krb5.conf",
        _ => "see the KDC's log",
    };
    format!("{text} (error {code})")
}
