//! GSSAPI, which is Kerberos (RFC 4752, 4121): a client shows a ticket that the KDC made for this service, and
//! proves that it is its own. Only who comes is agreed on: what follows is sent as it stands, or under TLS.
//! This file is the server's side; `kdc` and `initiator` are the client's.
//!
//! Not a binding to the system's GSSAPI library, which a static binary cannot load. `picky-krb`
//! lacks the SHA-2 ciphers.

mod ccache;
mod cipher;
mod initiator;
mod kdc;
mod keytab;
mod krb5_conf;
mod messages;
mod replays;
mod requests;

pub(crate) use initiator::Initiator;
pub use kdc::{Credential, Proof, TicketExchange};
pub use keytab::Keytab;
pub use krb5_conf::Krb5Conf;
pub use replays::ReplayCache;
pub use requests::Stamp;

use crate::config::kerberos::KerberosConfig;
use cipher::{Cipher, Key};
use messages::{ApReq, Authenticator, EncryptedData, Name, Ticket, Typed};

/// By how many seconds clocks may differ.
const SKEW: u64 = 300;

// Key usages (RFC 4120, section 7.5.1; RFC 4121, section 2).
const USAGE_TICKET: u32 = 2;
const USAGE_AUTHENTICATOR: u32 = 11;
const USAGE_AP_REP: u32 = 12;
const USAGE_ACCEPTOR_SEAL: u32 = 22;
const USAGE_INITIATOR_SEAL: u32 = 24;

// Flags of tickets.
const INVALID: u32 = 7;
const TRANSITED_POLICY_CHECKED: u32 = 12;

/// The checksum that carries the flags of GSSAPI (RFC 4121, section 4.1.1), and those flags.
const GSS_CHECKSUM: u32 = 0x8003;
const MUTUAL: u32 = 2;
const REPLAY_OR_SEQUENCE: u32 = 4 | 8;
const DCE_STYLE: u32 = 0x1000;

// Wrap tokens (RFC 4121, section 4.2.6.2): their header, and its flags.
const HEADER_LEN: usize = 16;
const WRAP: [u8; 2] = [5, 4];
const SENT_BY_ACCEPTOR: u8 = 1;
const SEALED: u8 = 2;
const ACCEPTOR_SUBKEY: u8 = 4;

/// The layer of security that is offered and taken: none (RFC 4752, section 3.3).
const NO_LAYER: u8 = 1;

/// Why somebody is not let in.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// A message that is none of this mechanism.
    #[error("malformed Kerberos message from the client: {0}")]
    Malformed(&'static str),
    /// A ticket for another service.
    #[error(
        "the ticket is for {service:?}, but this listener is {principal}: clients must connect \
         with the host name in its principal"
    )]
    ForAnother {
        /// For whom it is.
        service: String,
        /// Who we are.
        principal: String,
    },
    /// The ticket cannot be decrypted, or its key is for a cipher that is not taken.
    #[error(
        "the ticket is encrypted with {cipher}, but the keytab has no such key for {principal}: \
         export the keytab again with AES keys"
    )]
    Cipher {
        /// Its name.
        cipher: String,
        /// Who we are.
        principal: String,
    },
    /// The context's key is for a cipher that is not taken.
    #[error("the client's session key uses {0}: only AES is supported")]
    Session(String),
    /// The KDC has a newer key.
    #[error(
        "the ticket is encrypted with key version {version} of {principal}, but the keytab has \
         version {held}: export the keytab again"
    )]
    Version {
        /// Which one the KDC used.
        version: u32,
        /// The newest one here.
        held: u32,
        /// Who we are.
        principal: String,
    },
    /// The keys differ though their versions do not.
    #[error("the key for {0} in the keytab does not match the KDC's: export the keytab again")]
    Key(String),
    /// A ticket of the past.
    #[error("the ticket of {0} expired {1} s ago")]
    Ended(String, u64),
    /// A ticket of the future.
    #[error("the ticket of {0} is not yet valid")]
    NotYet(String),
    /// One that came through realms which the KDC did not check.
    #[error("the ticket of {0} {1}")]
    Bound(String, &'static str),
    /// The client has a ticket and not its key, or mixes two.
    #[error("the client failed to prove ownership of the ticket of {0}")]
    NotOwner(String),
    /// The client's clock is wrong, or ours.
    #[error("clock skew too great: the clock of {0} differs by {1} s, at most {SKEW} s is allowed")]
    Skew(String, u64),
    /// The same bytes as before.
    #[error("the authentication request of {0} is a replay")]
    Repeated(String),
    /// Somebody may repeat what this node saw before its start. Owners recreate it when they try
    /// again.
    #[error("the authenticator of {0} was created before this node started: authenticate again")]
    Before(String),
    /// The exchange after the ticket went wrong.
    #[error("the client {0}")]
    Layer(&'static str),
    /// Nobody knows which user that is.
    #[error("{0}")]
    User(String),
}

impl AuthError {
    /// Whether the client may try again at once (`KerberosError`): it is sent nothing then.
    #[must_use]
    pub(crate) const fn is_for_now(&self) -> bool {
        matches!(self, Self::NotYet(_) | Self::Repeated(_) | Self::Before(_))
    }
}

/// What tickets are checked by.
#[derive(Debug, Clone, Copy)]
pub struct Service<'a> {
    /// Who we are.
    pub opts: &'a KerberosConfig,
    /// Our keys.
    pub keytab: &'a Keytab,
    /// What was sent before.
    pub replays: &'a ReplayCache,
}

/// What a message came to.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// This goes back.
    Goes(Vec<u8>),
    /// That user is in; nothing goes back.
    In(String),
}

/// The server's side of one login.
#[derive(Debug, Default)]
pub struct Acceptor(Phase);

#[derive(Debug, Default)]
enum Phase {
    #[default]
    New,
    /// We proved who we are; the client says that it is content.
    Responded(Context),
    /// The client says which layer it takes.
    Offered(Context),
}

/// What both sides agreed on.
#[derive(Debug)]
struct Context {
    user: String,
    key: Key,
    has_acceptor_subkey: bool,
    /// Which side this is.
    is_acceptor: bool,
    /// The number of each side's next token.
    sequence: u32,
    /// Whether the client counts its tokens.
    is_ordered: bool,
}

impl Acceptor {
    /// Takes the client's next message. `nonce` is new each time.
    ///
    /// # Errors
    /// Why the client is not let in; the login is over.
    pub fn receive(
        &mut self,
        message: &[u8],
        service: &Service<'_>,
        now_ms: i64,
        nonce: &str,
    ) -> Result<Step, AuthError> {
        match std::mem::take(&mut self.0) {
            Phase::New => {
                let now = u64::try_from(now_ms / 1000).unwrap_or(0);
                let (context, response) = service.accept(message, now, nonce)?;
                if let Some(response) = response {
                    self.0 = Phase::Responded(context);
                    return Ok(Step::Goes(response));
                }
                Ok(Step::Goes(self.offer(context)))
            }
            Phase::Responded(context) if message.is_empty() => Ok(Step::Goes(self.offer(context))),
            Phase::Responded(_) => {
                Err(AuthError::Layer("sent a token before receiving the server's response"))
            }
            Phase::Offered(context) => {
                let chosen = context.unwrap_token(message)?;
                // After the layer stand the longest message, and for whom the client wants to act. Kafka heeds
                // neither (`SaslServerCallbackHandler`).
                match chosen.first() {
                    Some(&NO_LAYER) if chosen.len() >= 4 => Ok(Step::In(context.user)),
                    _ => Err(AuthError::Layer(
                        "requested a SASL security layer (integrity or \
                         confidentiality): use SASL_SSL",
                    )),
                }
            }
        }
    }

    fn offer(&mut self, context: Context) -> Vec<u8> {
        let token = context.wrap(&[NO_LAYER, 0, 0, 0]);
        self.0 = Phase::Offered(context);
        token
    }
}

impl Service<'_> {
    /// Checks the ticket and its owner: what is agreed on then, and what proves who we are, if it
    /// is requested.
    fn accept(
        &self,
        token: &[u8],
        now: u64,
        nonce: &str,
    ) -> Result<(Context, Option<Vec<u8>>), AuthError> {
        let request = ApReq::read(token).ok_or(AuthError::Malformed("no ticket found"))?;
        let ticket = self.decrypt(&request.service, &request.ticket)?;
        // It goes to the log.
        let client = ticket.client.to_string().escape_debug().to_string();
        self.check(&ticket, &client, now)?;
        let session_key = key_of(&ticket.key)?;
        let sent = request.authenticator.text;
        let authenticator = self.authenticate(sent, &session_key, &ticket, client, now)?;
        let flags = gss_flags(authenticator.checksum.as_ref());
        let flags = flags.ok_or(AuthError::Malformed("invalid checksum"))?;
        let home = self.home(&request.service);
        let user = self.opts.names.user(&ticket.client.parts, &ticket.client.realm, home);
        let subkey = authenticator.subkey.as_ref().map(key_of).transpose()?;
        let (sequence, is_ordered) = (authenticator.sequence, flags & REPLAY_OR_SEQUENCE != 0);
        let mut context = Context {
            user: user.map_err(AuthError::User)?,
            key: subkey.unwrap_or_else(|| session_key.clone()),
            has_acceptor_subkey: false,
            is_acceptor: true,
            sequence,
            is_ordered,
        };
        if flags & MUTUAL == 0 {
            return Ok((context, None));
        }
        let own = context.key.subkey(nonce);
        let own_key = (own.cipher.code(), own.bytes());
        let part = messages::enc_ap_rep_part(authenticator.made, own_key, sequence);
        let part = part.and_then(|part| session_key.encrypt(USAGE_AP_REP, &part, nonce));
        let part = part.ok_or(AuthError::Malformed("invalid timestamp"))?;
        (context.key, context.has_acceptor_subkey) = (own, true);
        Ok((context, Some(messages::ap_rep(session_key.cipher.code(), &part))))
    }

    /// Whether the ticket is shown by its owner, now, and for the first time.
    fn authenticate(
        &self,
        encrypted: &[u8],
        session_key: &Key,
        ticket: &Ticket,
        client: String,
        now: u64,
    ) -> Result<Authenticator, AuthError> {
        let Some(plain) = session_key.decrypt(USAGE_AUTHENTICATOR, encrypted) else {
            return Err(AuthError::NotOwner(client));
        };
        let found =
            Authenticator::read(&plain).ok_or(AuthError::Malformed("invalid authenticator"))?;
        if found.client != ticket.client {
            return Err(AuthError::NotOwner(client));
        }
        let differs = found.made.0.abs_diff(now);
        if differs > SKEW {
            return Err(AuthError::Skew(client, differs));
        }
        if !self.replays.covers(found.made_ms()) {
            return Err(AuthError::Before(client));
        }
        if !self.replays.is_new(encrypted, now, 2 * SKEW) {
            return Err(AuthError::Repeated(client));
        }
        Ok(found)
    }

    /// Our own realm.
    fn home<'a>(&'a self, service: &'a Name) -> &'a str {
        let named = self.opts.principal.rsplit_once('@').map(|(_, realm)| realm);
        named.or_else(|| self.keytab.realm(&self.opts.principal)).unwrap_or(&service.realm)
    }

    /// Decrypts a ticket by one of our keys.
    fn decrypt(&self, service: &Name, encrypted: &EncryptedData<'_>) -> Result<Ticket, AuthError> {
        let principal = &self.opts.principal;
        let keys = self.keytab.keys(principal, encrypted.cipher);
        // As Java does, a key counts whose version is another: exports often renumber them.
        if let Some(plain) =
            keys.iter().find_map(|(_, key)| key.decrypt(USAGE_TICKET, encrypted.text))
        {
            return Ticket::read(&plain).ok_or(AuthError::Malformed("invalid ticket"));
        }
        let (named, principal) = (service.to_string(), principal.clone());
        let is_ours = named == principal || service.parts.join("/") == principal;
        let held = keys.first().map(|(version, _)| *version);
        Err(match (held, encrypted.version) {
            // Anybody may write any name there.
            _ if !is_ours => {
                AuthError::ForAnother { service: named.chars().take(200).collect(), principal }
            }
            (None, _) => AuthError::Cipher { cipher: cipher::name(encrypted.cipher), principal },
            (Some(held), Some(version)) if keys.iter().all(|(own, _)| *own != version) => {
                AuthError::Version { version, held, principal }
            }
            _ => AuthError::Key(principal),
        })
    }

    fn check(&self, ticket: &Ticket, client: &str, now: u64) -> Result<(), AuthError> {
        let client = || client.to_owned();
        if ticket.has(INVALID) || ticket.starts > now.saturating_add(SKEW) {
            return Err(AuthError::NotYet(client()));
        }
        if ticket.ends.saturating_add(SKEW) < now {
            return Err(AuthError::Ended(client(), now - ticket.ends));
        }
        if ticket.was_transited && !ticket.has(TRANSITED_POLICY_CHECKED) {
            return Err(AuthError::Bound(client(), "transited realms that the KDC did not check"));
        }
        Ok(())
    }
}

fn key_of((cipher, bytes): &Typed) -> Result<Key, AuthError> {
    let key = Cipher::from_code(*cipher).and_then(|cipher| Key::new(cipher, bytes));
    key.ok_or_else(|| AuthError::Session(cipher::name(*cipher)))
}

/// The flags in a client's checksum. What it binds the login to is not heeded: a server that names no channel
/// takes any (RFC 2743, section 1.1.6).
fn gss_flags(checksum: Option<&Typed>) -> Option<u32> {
    let (kind, bytes) = checksum?;
    let (length, flags) = (bytes.get(..4)?, bytes.get(20..24)?);
    let flags = flags.iter().rev().fold(0, |all: u32, byte| (all << 8) | u32::from(*byte));
    (*kind == i64::from(GSS_CHECKSUM) && *length == [16, 0, 0, 0] && flags & DCE_STYLE == 0)
        .then_some(flags)
}

impl Context {
    fn header(flags: u8, checksum_len: u16, sequence: u32) -> [u8; HEADER_LEN] {
        let ([a, b], [c, d, e, f]) = (checksum_len.to_be_bytes(), sequence.to_be_bytes());
        [WRAP[0], WRAP[1], flags, 0xff, a, b, 0, 0, 0, 0, 0, 0, c, d, e, f]
    }

    /// The direction flag and the key usage of one side's tokens.
    const fn direction(from_acceptor: bool) -> (u8, u32) {
        if from_acceptor {
            (SENT_BY_ACCEPTOR, USAGE_ACCEPTOR_SEAL)
        } else {
            (0, USAGE_INITIATOR_SEAL)
        }
    }

    /// A token with `text` as it stands, and its checksum.
    fn wrap(&self, text: &[u8]) -> Vec<u8> {
        let (direction, usage) = Self::direction(self.is_acceptor);
        let flags = direction | if self.has_acceptor_subkey { ACCEPTOR_SUBKEY } else { 0 };
        let signed = Self::header(flags, 0, self.sequence);
        let checksum = self.key.checksum(usage, &[text, &signed]);
        let len = u16::try_from(checksum.len()).unwrap_or(0);
        [&Self::header(flags, len, self.sequence), text, &checksum].concat()
    }

    /// The text of the other side's token.
    fn unwrap_token(&self, token: &[u8]) -> Result<Vec<u8>, AuthError> {
        let cut = AuthError::Malformed("the token is too short");
        let (head, rest) = token.split_at_checked(HEADER_LEN).ok_or_else(|| cut.clone())?;
        let [a, b, flags, _, c, d, e, f, sequence @ ..] = head else { return Err(cut) };
        let (direction, usage) = Self::direction(!self.is_acceptor);
        if [*a, *b] != WRAP || flags & SENT_BY_ACCEPTOR != direction {
            return Err(AuthError::Malformed("invalid wrap token"));
        }
        if flags & SEALED != 0 {
            return Err(AuthError::Layer("encrypted its security layer selection"));
        }
        let [checksum_len, rotated] =
            [[*c, *d], [*e, *f]].map(|n| usize::from(u16::from_be_bytes(n)));
        let mut rest = rest.to_vec();
        let at = rest.len().checked_sub(checksum_len).ok_or_else(|| cut.clone())?;
        let rotated = rotated.checked_rem(rest.len()).ok_or(cut)?;
        rest.rotate_left(rotated);
        let (text, checksum) = rest.split_at(at);
        let signed = [&[*a, *b, *flags, 0xff, 0, 0, 0, 0], sequence].concat();
        if (flags & ACCEPTOR_SUBKEY != 0) != self.has_acceptor_subkey
            || !self.key.verify(usage, &[text, &signed], checksum)
        {
            return Err(AuthError::NotOwner(self.user.clone()));
        }
        let expected = u64::from(self.sequence).to_be_bytes();
        if self.is_ordered && *sequence != expected {
            return Err(AuthError::Layer("sent a token with an unexpected sequence number"));
        }
        Ok(text.to_vec())
    }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) mod client_tests;
