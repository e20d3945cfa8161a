//! SCRAM-SHA-256 and -512 (RFC 5802, 7677; `ScramSaslServer`, `ScramSaslClient`, `ScramFormatter`): both
//! sides prove that they know the password, and neither sends it.

use std::{fmt::Write as _, num::NonZeroU32, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::{digest, hmac, pbkdf2};

use super::{decoy::decoy, is_same};
use crate::{
    config::{jaas::Secret, sasl::Login},
    metadata::credentials::{ScramCredential, ScramCredentials, ScramMechanism},
};

/// Fewest rounds of hashing that either side takes.
pub const ITERATIONS_MIN: u32 = 4096;
/// Most rounds that a client does for a server.
const ITERATIONS_MAX: u32 = 1_000_000;
/// What marks a login by delegation token (`ScramLoginModule.TOKEN_AUTH_CONFIG`).
const BY_TOKEN: &str = "tokenauth=true";

/// The key that admits librdkafka before 2.6.1.
pub const LEGACY_NONCE: &str = "vltava.sasl.scram.legacy.nonce.enable";

/// Why an exchange ended. It is logged, not sent to the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// A message that is none of SCRAM.
    #[error("the {0} message is malformed")]
    Malformed(&'static str),
    /// Binding to a TLS channel is not offered.
    #[error("the client requested channel binding, which is not supported")]
    ChannelBinding,
    /// Acting for somebody else is not offered.
    #[error("the authorization ID differs from the user name")]
    ForAnother,
    /// The nonce is not the one that was sent: an old message, sent again.
    #[error("the nonce does not match")]
    Nonce,
    /// The client put its own nonce before the combined one.
    #[error(
        "the client repeats its nonce, as librdkafka before 2.6.1 does: upgrade the client, or \
         set {LEGACY_NONCE}=true on the broker"
    )]
    LegacyNonce,
    /// Nobody of that name, or another password.
    #[error("unknown user or wrong password")]
    Wrong,
    /// The server does not know the password either.
    #[error("the server's signature is invalid")]
    Server,
    /// So many rounds of hashing are too few or too many.
    #[error("iteration count {0} is not allowed")]
    Iterations(u32),
}

/// The functions of a mechanism.
struct Hash {
    digest: &'static digest::Algorithm,
    hmac: hmac::Algorithm,
    pbkdf2: pbkdf2::Algorithm,
}

impl Hash {
    fn of(mechanism: ScramMechanism) -> Self {
        match mechanism {
            ScramMechanism::Sha256 => Self {
                digest: &digest::SHA256,
                hmac: hmac::HMAC_SHA256,
                pbkdf2: pbkdf2::PBKDF2_HMAC_SHA256,
            },
            ScramMechanism::Sha512 => Self {
                digest: &digest::SHA512,
                hmac: hmac::HMAC_SHA512,
                pbkdf2: pbkdf2::PBKDF2_HMAC_SHA512,
            },
        }
    }

    fn sign(&self, key: &[u8], text: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac, key), text).as_ref().to_vec()
    }

    fn digest(&self, text: &[u8]) -> Vec<u8> {
        digest::digest(self.digest, text).as_ref().to_vec()
    }
}

/// The password, hashed with the salt so many times (at least once).
#[must_use]
pub fn salted(
    mechanism: ScramMechanism,
    password: &Secret,
    salt: &[u8],
    iterations: u32,
) -> Vec<u8> {
    let rounds = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let mut out = vec![0; mechanism.key_len()];
    let password = password.expose().as_bytes();
    pbkdf2::derive(Hash::of(mechanism).pbkdf2, rounds, salt, password, &mut out);
    out
}

/// What a server keeps of a salted password.
#[must_use]
pub fn credential(
    mechanism: ScramMechanism,
    salted: &[u8],
    salt: &[u8],
    iterations: u32,
) -> ScramCredential {
    let hash = Hash::of(mechanism);
    ScramCredential {
        salt: salt.to_vec(),
        stored_key: hash.digest(&hash.sign(salted, b"Client Key")),
        server_key: hash.sign(salted, b"Server Key"),
        iterations,
    }
}

/// The values of `a=x,b=y,…`: the first with each of `keys`, in their order, and what follows.
fn fields<'a, const N: usize>(text: &'a str, keys: [&str; N]) -> Option<([&'a str; N], &'a str)> {
    let (mut out, mut rest) = ([""; N], text);
    for (slot, key) in out.iter_mut().zip(keys) {
        let (field, after) = rest.split_once(',').unwrap_or((rest, ""));
        *slot = field.strip_prefix(key)?.strip_prefix('=')?;
        rest = after;
    }
    Some((out, rest))
}

/// Whether one of `extensions` is mandatory; none is supported.
fn has_mandatory(extensions: &str) -> bool {
    extensions.split(',').any(|extension| extension.starts_with("m="))
}

/// A name as it stands in messages.
fn escaped(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescaped(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut out = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = match part.split_at_checked(2)? {
            ("2C", rest) => (',', rest),
            ("3D", rest) => ('=', rest),
            _ => return None,
        };
        out.push(sign);
        out.push_str(rest);
    }
    Some(out)
}

/// Who wants to log in, by the client's first message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientFirst {
    /// The user, or the token's id.
    pub user: String,
    /// Whether it is a delegation token.
    pub by_token: bool,
    nonce: String,
    header: String,
    bare: String,
}

impl ClientFirst {
    /// Reads the client's first message.
    ///
    /// # Errors
    /// `Malformed`, `ChannelBinding`, `ForAnother`.
    pub fn read(message: &[u8]) -> Result<Self, AuthError> {
        let malformed = AuthError::Malformed("first");
        let text = str::from_utf8(message).map_err(|_| malformed.clone())?;
        let mut parts = text.splitn(3, ',');
        let (Some(flag), Some(acts_for), Some(bare)) = (parts.next(), parts.next(), parts.next())
        else {
            return Err(malformed);
        };
        match flag {
            "n" => {}
            _ if flag == "y" || flag.starts_with("p=") => return Err(AuthError::ChannelBinding),
            _ => return Err(malformed),
        }
        // A mandatory extension (`m=`) before the name fails here, as RFC 5802, section 5.1 demands.
        let header = format!("{flag},{acts_for},");
        let ([user, nonce], rest) = fields(bare, ["n", "r"]).ok_or_else(|| malformed.clone())?;
        let user =
            unescaped(user).filter(|user| !user.is_empty()).ok_or_else(|| malformed.clone())?;
        if nonce.is_empty() || has_mandatory(rest) {
            return Err(malformed);
        }
        let acts_for = match acts_for.strip_prefix("a=") {
            Some(name) => unescaped(name).ok_or(malformed)?,
            None if acts_for.is_empty() => String::new(),
            None => return Err(malformed),
        };
        if !(acts_for.is_empty() || acts_for == user) {
            return Err(AuthError::ForAnother);
        }
        let by_token = rest.split(',').any(|extension| extension.eq_ignore_ascii_case(BY_TOKEN));
        Ok(Self { user, by_token, nonce: nonce.to_owned(), header, bare: bare.to_owned() })
    }
}

/// A server that has requested the proof.
#[derive(Debug)]
pub struct Challenge {
    mechanism: ScramMechanism,
    credential: Arc<ScramCredential>,
    is_known: bool,
    /// The GS2 header, which the final message repeats in `c=`.
    header: String,
    client_nonce: String,
    nonce: String,
    accepts_legacy_nonce: bool,
    /// Both first messages, as both sides sign them.
    spoken: String,
}

impl Challenge {
    /// Challenges a user for the proof, known or not: the message, and what checks it.
    /// `nonce` is new each time; `key` a secret that all nodes have.
    #[must_use]
    pub fn new(
        mechanism: ScramMechanism,
        client_first: &ClientFirst,
        known: Option<Arc<ScramCredential>>,
        nonce: &str,
        key: &[u8],
    ) -> (Self, Vec<u8>) {
        let decoy = decoy(mechanism, key, &client_first.user, &ScramCredentials::default());
        Self::with_decoy(mechanism, client_first, known, nonce, decoy)
    }

    /// The same, with the credential that is shown if the user is unknown.
    pub(super) fn with_decoy(
        mechanism: ScramMechanism,
        client_first: &ClientFirst,
        known: Option<Arc<ScramCredential>>,
        nonce: &str,
        decoy: ScramCredential,
    ) -> (Self, Vec<u8>) {
        let known = known.filter(|c| c.iterations >= ITERATIONS_MIN);
        let is_known = known.is_some();
        let credential = known.unwrap_or_else(|| Arc::new(decoy));
        let nonce = format!("{}{nonce}", client_first.nonce);
        let salt = STANDARD.encode(&credential.salt);
        let message = format!("r={nonce},s={salt},i={}", credential.iterations);
        let spoken = format!("{},{message}", client_first.bare);
        let header = client_first.header.clone();
        let challenge = Self {
            mechanism,
            credential,
            is_known,
            header,
            client_nonce: client_first.nonce.clone(),
            nonce,
            accepts_legacy_nonce: false,
            spoken,
        };
        (challenge, message.into_bytes())
    }

    /// See [`LEGACY_NONCE`]. The proof still covers the server's nonce, so it cannot be replayed.
    pub(super) fn with_legacy_nonce(self, accepts_legacy_nonce: bool) -> Self {
        Self { accepts_legacy_nonce, ..self }
    }

    /// Checks the client's proof: what proves this server in turn.
    ///
    /// # Errors
    /// `Malformed`, `Nonce`, `LegacyNonce`, `Wrong`.
    pub fn verify(&self, message: &[u8]) -> Result<Vec<u8>, AuthError> {
        let malformed = AuthError::Malformed("final");
        let text = str::from_utf8(message).map_err(|_| malformed.clone())?;
        let (unsigned, proof) = text.rsplit_once(",p=").ok_or_else(|| malformed.clone())?;
        let ([binding, nonce], extensions) =
            fields(unsigned, ["c", "r"]).ok_or_else(|| malformed.clone())?;
        let binding = STANDARD.decode(binding).map_err(|_| malformed.clone())?;
        let proof = STANDARD.decode(proof).map_err(|_| malformed.clone())?;
        // franz-go leaves the authorization id out here. It can only be the user's own name.
        let is_bound = binding == self.header.as_bytes() || binding == b"n,,";
        if !is_bound || has_mandatory(extensions) {
            return Err(malformed);
        }
        match nonce.strip_suffix(&self.nonce) {
            Some("") => {}
            Some(prefix) if prefix != self.client_nonce => return Err(AuthError::Nonce),
            Some(_) if self.accepts_legacy_nonce => {}
            Some(_) => return Err(AuthError::LegacyNonce),
            None => return Err(AuthError::Nonce),
        }
        if proof.len() != self.mechanism.key_len() {
            return Err(malformed);
        }
        let hash = Hash::of(self.mechanism);
        let spoken = format!("{},{unsigned}", self.spoken);
        let signature = hash.sign(&self.credential.stored_key, spoken.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let fits = is_same(&self.credential.stored_key, &hash.digest(&client_key));
        let proven = hash.sign(&self.credential.server_key, spoken.as_bytes());
        if !(fits && self.is_known) {
            return Err(AuthError::Wrong);
        }
        Ok(format!("v={}", STANDARD.encode(proven)).into_bytes())
    }
}

/// A client's side.
#[derive(Debug)]
pub struct Client {
    mechanism: ScramMechanism,
    password: Secret,
    nonce: String,
    bare: String,
    /// What the server has to send in the end.
    wanted: Option<Vec<u8>>,
}

impl Client {
    /// Begins to log in: the first message, and what goes on. `nonce` is new each time.
    #[must_use]
    pub fn new(mechanism: ScramMechanism, login: &Login, nonce: String) -> (Self, Vec<u8>) {
        let mut bare = format!("n={},r={nonce}", escaped(&login.user));
        if login.by_token {
            let _ = write!(bare, ",{BY_TOKEN}");
        }
        let message = format!("n,,{bare}").into_bytes();
        (Self { mechanism, password: login.password.clone(), nonce, bare, wanted: None }, message)
    }

    /// Takes the server's next message: what to send, or `None` once the server has proven itself.
    ///
    /// # Errors
    /// `Malformed`, `Nonce`, `Iterations`, `Server`.
    pub fn receive(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, AuthError> {
        if let Some(wanted) = &self.wanted {
            return if is_same(wanted, message) { Ok(None) } else { Err(AuthError::Server) };
        }
        let malformed = AuthError::Malformed("server's first");
        let text = str::from_utf8(message).map_err(|_| malformed.clone())?;
        let ([nonce, salt, rounds], _) =
            fields(text, ["r", "s", "i"]).ok_or_else(|| malformed.clone())?;
        let salt = STANDARD.decode(salt).map_err(|_| malformed.clone())?;
        let rounds: u32 = rounds.parse().map_err(|_| malformed)?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err(AuthError::Nonce);
        }
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&rounds) {
            return Err(AuthError::Iterations(rounds));
        }
        let hash = Hash::of(self.mechanism);
        let salted = salted(self.mechanism, &self.password, &salt, rounds);
        let key = hash.sign(&salted, b"Client Key");
        let unsigned = format!("c=biws,r={nonce}");
        let spoken = format!("{},{text},{unsigned}", self.bare);
        let signature = hash.sign(&hash.digest(&key), spoken.as_bytes());
        let proof: Vec<u8> = key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let server = hash.sign(&hash.sign(&salted, b"Server Key"), spoken.as_bytes());
        self.wanted = Some(format!("v={}", STANDARD.encode(server)).into_bytes());
        Ok(Some(format!("{unsigned},p={}", STANDARD.encode(proof)).into_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BOTH: [ScramMechanism; 2] = ScramMechanism::ALL;

    fn login(user: &str, password: &str) -> Login {
        Login {
            mechanism: crate::config::sasl::Mechanism::ScramSha256,
            ..Login::plain(user, password)
        }
    }

    fn stored(mechanism: ScramMechanism, password: &str) -> Arc<ScramCredential> {
        let salted = salted(mechanism, &Secret::new(password), b"salt", 4096);
        Arc::new(credential(mechanism, &salted, b"salt", 4096))
    }

    /// The example of RFC 7677, section 3.
    #[test]
    fn the_example_of_the_standard_comes_out() {
        let mechanism = ScramMechanism::Sha256;
        let (mut client, first) =
            Client::new(mechanism, &login("user", "pencil"), "rOprNGfwEbeRWgbNEkqO".to_owned());
        assert_eq!(first, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = salted(mechanism, &Secret::new("pencil"), &salt, 4096);
        let known = Some(Arc::new(credential(mechanism, &salted, &salt, 4096)));
        let client_first = ClientFirst::read(&first).unwrap();
        let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let (challenge, server_first) = Challenge::new(mechanism, &client_first, known, nonce, b"");
        assert_eq!(
            String::from_utf8(server_first.clone()).unwrap(),
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
        );
        let proof = client.receive(&server_first).unwrap().unwrap();
        assert_eq!(
            String::from_utf8(proof.clone()).unwrap(),
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
             p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
        );
        let last = challenge.verify(&proof).unwrap();
        assert_eq!(last, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(client.receive(&last), Ok(None));
    }

    #[test]
    fn only_the_password_opens_and_nothing_tells_of_users() {
        for mechanism in BOTH {
            let run = |user: &str, password: &str, known: Option<Arc<ScramCredential>>| {
                let (mut client, first) =
                    Client::new(mechanism, &login(user, password), "abc".to_owned());
                let client_first = ClientFirst::read(&first).unwrap();
                assert_eq!(client_first.user, user);
                let (challenge, server_first) =
                    Challenge::new(mechanism, &client_first, known, "def", b"key");
                let proof = client.receive(&server_first).unwrap().unwrap();
                let last = challenge.verify(&proof);
                (server_first, last.map(|last| client.receive(&last)))
            };
            let known = || Some(stored(mechanism, "s=e,cret"));
            assert_eq!(run("a,b=c", "s=e,cret", known()).1, Ok(Ok(None)));
            assert_eq!(run("alice", "other", known()).1, Err(AuthError::Wrong));
            let (first_challenge, refused) = run("nobody", "x", None);
            assert_eq!(refused, Err(AuthError::Wrong));
            assert_eq!(run("nobody", "y", None).0, first_challenge, "the same salt each time");
            assert_ne!(run("somebody", "y", None).0, first_challenge);
        }
    }

    #[test]
    fn the_nonce_of_old_librdkafka_needs_the_key() {
        let mechanism = ScramMechanism::Sha256;
        let run = |enabled: bool, nonce: &str, password: &str| {
            let client_first = ClientFirst::read(b"n,,n=a,r=x").unwrap();
            let (challenge, _) =
                Challenge::new(mechanism, &client_first, Some(stored(mechanism, "p")), "y", b"");
            let (hash, unsigned) = (Hash::of(mechanism), format!("c=biws,r={nonce}"));
            let salted = salted(mechanism, &Secret::new(password), b"salt", 4096);
            let key = hash.sign(&salted, b"Client Key");
            let spoken = format!("{},{unsigned}", challenge.spoken);
            let signature = hash.sign(&hash.digest(&key), spoken.as_bytes());
            let proof: Vec<u8> = key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
            let message = format!("{unsigned},p={}", STANDARD.encode(proof));
            challenge.with_legacy_nonce(enabled).verify(message.as_bytes()).err()
        };
        assert_eq!(run(false, "xxy", "p"), Some(AuthError::LegacyNonce));
        assert_eq!((run(true, "xxy", "p"), run(true, "xy", "p")), (None, None));
        assert_eq!(run(true, "xxy", "wrong"), Some(AuthError::Wrong));
        for nonce in ["zxy", "xxxy", "xxz"] {
            assert_eq!(run(true, nonce, "p"), Some(AuthError::Nonce), "{nonce}");
        }
    }

    #[test]
    fn messages_that_are_none_are_refused() {
        for (message, why) in [
            ("n,,n=a,r=x", None),
            ("n,a=a,n=a,r=x,tokenauth=true", None),
            ("y,,n=a,r=x", Some(AuthError::ChannelBinding)),
            ("p=tls-unique,,n=a,r=x", Some(AuthError::ChannelBinding)),
            ("n,a=b,n=a,r=x", Some(AuthError::ForAnother)),
            ("n,,n=,r=x", Some(AuthError::Malformed("first"))),
            ("n,,n=a,r=", Some(AuthError::Malformed("first"))),
            ("n,,n=a=2,r=x", Some(AuthError::Malformed("first"))),
            ("n,,r=x,n=a", Some(AuthError::Malformed("first"))),
            ("", Some(AuthError::Malformed("first"))),
        ] {
            assert_eq!(ClientFirst::read(message.as_bytes()).err(), why, "{message}");
        }
        let mechanism = ScramMechanism::Sha256;
        let client_first = ClientFirst::read(b"n,,n=a,r=x").unwrap();
        let (challenge, _) =
            Challenge::new(mechanism, &client_first, Some(stored(mechanism, "p")), "y", b"");
        let proof = STANDARD.encode([0; 32]);
        for (message, why) in [
            (format!("c=biws,r=xy,p={proof}"), AuthError::Wrong),
            (format!("c=biws,r=xyz,p={proof}"), AuthError::Nonce),
            (format!("c=biws,r=x,p={proof}"), AuthError::Nonce),
            ("c=biws,r=xy,p=AA==".to_owned(), AuthError::Malformed("final")),
            ("c=biws,r=xy".to_owned(), AuthError::Malformed("final")),
            (format!("c=b,r=xy,p={proof}"), AuthError::Malformed("final")),
        ] {
            assert_eq!(challenge.verify(message.as_bytes()), Err(why), "{message}");
        }
        let (mut client, _) = Client::new(mechanism, &login("a", "p"), "x".to_owned());
        for (message, why) in [
            ("r=x,s=AA==,i=4096", AuthError::Nonce),
            ("r=yx,s=AA==,i=4096", AuthError::Nonce),
            ("r=xy,s=AA==,i=1", AuthError::Iterations(1)),
            ("r=xy,s=AA==,i=4000000000", AuthError::Iterations(4_000_000_000)),
            ("r=xy,i=4096", AuthError::Malformed("server's first")),
        ] {
            assert_eq!(client.receive(message.as_bytes()), Err(why), "{message}");
        }
    }

    proptest! {
        #[test]
        fn no_bytes_are_taken_for_a_proof(
            message in prop::collection::vec(any::<u8>(), 0..80),
            text in "[nrcp=,a]{0,40}",
        ) {
            let mechanism = ScramMechanism::Sha512;
            let client_first = ClientFirst::read(b"n,,n=a,r=x").unwrap();
            let known = Some(Arc::new(credential(mechanism, &[7; 64], b"salt", ITERATIONS_MIN)));
            let (challenge, _) = Challenge::new(mechanism, &client_first, known, "y", b"");
            for bytes in [&message, text.as_bytes()] {
                let _ = ClientFirst::read(bytes);
                prop_assert!(challenge.verify(bytes).is_err());
            }
        }
    }
}
