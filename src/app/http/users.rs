//! Checks a console user's credential by running both sides of a SASL exchange in memory, so that the
//! console accepts what the listener accepts and hides unknown users as it does.

use std::sync::Arc;
use vltava_console::sign_in::Credential;

use super::oidc::Grant;
use crate::{
    base::Principal,
    config::{
        jaas::Secret,
        oauth::claim,
        sasl::{ListenerSasl, Login, Mechanism},
    },
    metadata::{
        Image,
        credentials::{ScramCredential, ScramMechanism},
    },
    metrics::Subject,
    net::nonce,
    security::{
        groups::Groups,
        login::{Client, Exchange, Known, Progress},
    },
};

const NOT_SERVING: &str = "the broker has not started";

/// An authenticated user.
#[derive(Clone)]
pub(super) struct User {
    pub(super) principal: Principal,
    pub(super) groups: Groups,
    pub(super) proof: Proof,
}

/// What must stay valid for a session to go on. Passwords are not kept.
#[derive(Clone)]
pub(super) enum Proof {
    /// PLAIN users change only with a restart, which ends all sessions.
    Plain,
    Scram(ScramMechanism, Arc<ScramCredential>),
    Token(Secret),
    /// The lock is held during a renewal, because a refresh token may work only once.
    Provider(Arc<tokio::sync::Mutex<Grant>>),
}

impl User {
    /// False once the user is deleted, the password is changed, or the token or its key has expired.
    pub(super) fn is_valid(&self, subject: &Subject, image: &Image) -> bool {
        match &self.proof {
            Proof::Plain => true,
            // That takes `Provider::confirm`.
            Proof::Provider(_) => false,
            Proof::Scram(mechanism, stored) => {
                image.scram().get(&self.principal.name, *mechanism) == Some(stored)
            }
            Proof::Token(token) => verify(subject, &Credential::Token(token.clone()))
                .is_ok_and(|user| user.principal == self.principal),
        }
    }
}

/// Tries each mechanism that takes such a credential. A password takes milliseconds of CPU time.
///
/// # Errors
/// The reason, for the log only.
pub(super) fn verify(subject: &Subject, credential: &Credential) -> Result<User, String> {
    let image = subject.broker.get().ok_or(NOT_SERVING)?.image();
    let (login, token) = match credential {
        Credential::Password(user, password) => (Login::plain(user, password.expose()), None),
        Credential::Token(token) => (Login::plain("", ""), Some(token)),
    };
    let scram = |mechanism| {
        let stored = image.scram().get(&login.user, mechanism)?;
        Some(Proof::Scram(mechanism, Arc::clone(stored)))
    };
    let mut reasons = Vec::new();
    for (opts, mechanism) in subject.settings.sign_in_mechanisms() {
        let proof = match (mechanism, token) {
            (Mechanism::Plain, None) => Some(Proof::Plain),
            (Mechanism::ScramSha256, None) => scram(ScramMechanism::Sha256),
            (Mechanism::ScramSha512, None) => scram(ScramMechanism::Sha512),
            (Mechanism::OauthBearer, Some(token)) => Some(Proof::Token(token.clone())),
            _ => continue,
        };
        match (exchange(subject, &image, opts, &Login { mechanism, ..login.clone() }, token), proof)
        {
            (Ok((principal, groups)), Some(proof)) => return Ok(User { principal, groups, proof }),
            (Ok(_), None) => reasons.push(format!("{mechanism}: unknown user")),
            (Err(reason), _) => reasons.push(format!("{mechanism}: {reason}")),
        }
    }
    if reasons.is_empty() {
        return Err("no sign-in listener accepts this kind of credential".to_owned());
    }
    Err(reasons.join("; "))
}

fn exchange(
    subject: &Subject,
    image: &Image,
    opts: &ListenerSasl,
    login: &Login,
    token: Option<&Secret>,
) -> Result<(Principal, Groups), String> {
    let (issuers, now_ms) =
        (&subject.broker.get().ok_or(NOT_SERVING)?.issuers, subject.now().wall_ms);
    let url = opts.tokens.as_ref().and_then(|opts| opts.keys.as_deref());
    let issuer = url.map_or_else(Arc::default, |url| issuers.keys(url));
    let known = Known { opts, image, token_key: None, issuer: &issuer, tickets: None, now_ms };
    let token = token.map(|token| token.expose().to_owned());
    let (mut client, mut message) = Client::new(login, token, nonce(), now_ms);
    let settings = &subject.settings;
    let mut listeners = settings.listeners.iter();
    let listener = listeners.find(|l| l.sasl.as_deref().is_some_and(|s| std::ptr::eq(s, opts)));
    let name = &listener.ok_or("the mechanism belongs to no listener")?.endpoint.name;
    let mut server = Exchange::new(login.mechanism).with_groups(claim::groups(settings, name));
    loop {
        match server.receive(&message, &known, &nonce()).map_err(|rejection| rejection.why)? {
            Progress::In(identity, _) => {
                return Ok((identity.principal, server.groups().clone()));
            }
            Progress::Goes(challenge) => {
                issuers.reload_if_needed(opts, &server);
                message = client.receive(&challenge)?.ok_or("the exchange ended early")?;
            }
        }
    }
}
