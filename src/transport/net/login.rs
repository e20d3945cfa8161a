//! Logging in at a peer: when the connection is made, and before a login ends (KIP-368).

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{ConsoleUser, NetError, PeerClient, Tokens};
use crate::{
    base::ErrorCode,
    config::sasl::Login,
    security::login::Client,
    wire::{
        Request,
        api::sasl::{SaslAuthenticateRequest, SaslHandshakeRequest},
        frame::{decode_response, encode_request},
    },
};

/// Text that nobody can guess and that was never used.
#[must_use]
pub fn nonce() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Milliseconds since the Unix epoch. Tokens that clients make say until when they are good.
#[must_use]
pub(super) fn now_ms() -> i64 {
    #[expect(clippy::disallowed_methods, reason = "tools have no clock of a node")]
    let now = std::time::SystemTime::now();
    let since = now.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Begins to log in: what goes on, and the first message.
///
/// # Errors
/// There is no token, or the mechanism is GSSAPI, which begins with [`super::Tickets::begin`].
pub async fn begin(
    login: &Login,
    tokens: Option<&Arc<Tokens>>,
) -> Result<(Client, Vec<u8>), String> {
    if login.kerberos.is_some() {
        return Err("GSSAPI needs a ticket: create the credentials with Credentials::of".into());
    }
    let issued = match tokens {
        Some(tokens) => Some(tokens.token().await?),
        None => None,
    };
    Ok(Client::new(login, issued, nonce(), now_ms()))
}

impl PeerClient {
    /// Proves to be whom it is to log in as, if anybody.
    ///
    /// # Errors
    /// `Login` if the peer does not take it; else as [`PeerClient::call`].
    pub(super) async fn log_in(&mut self) -> Result<(), NetError> {
        let Some(login) = self.credentials.login.as_ref().map(Arc::clone) else { return Ok(()) };
        let begun = match &self.credentials.tickets {
            Some(tickets) => tickets.begin(self.address()).await,
            None => begin(&login, self.credentials.tokens.as_ref()).await,
        };
        let (mut client, mut message) = begun.map_err(NetError::NoToken)?;
        let chosen = SaslHandshakeRequest { mechanism: login.mechanism.name().to_owned() };
        let response = self.request(&chosen, 1).await?;
        if response.error_code != ErrorCode::None {
            let takes = match response.mechanisms.is_empty() {
                true => "no SASL mechanism".to_owned(),
                false => format!("{}, but not {}", response.mechanisms.join(", "), login.mechanism),
            };
            return Err(self.not_in(&login, format!("the server enables {takes}")));
        }
        let lasts_ms = loop {
            let proof = SaslAuthenticateRequest { auth_bytes: message.into() };
            let response = self.request(&proof, 2).await?;
            if response.error_code != ErrorCode::None {
                let why = response.error_message.unwrap_or_else(|| response.error_code.to_string());
                return Err(self.not_in(&login, why));
            }
            match client.receive(&response.auth_bytes) {
                Ok(Some(next)) => message = next,
                Ok(None) => break response.session_lifetime_ms,
                Err(why) => return Err(self.not_in(&login, why)),
            }
        };
        let lasts = u64::try_from(lasts_ms).ok().filter(|ms| *ms > 0);
        self.login_due = lasts.map(|ms| Instant::now() + Duration::from_millis(ms) * 4 / 5);
        Ok(())
    }

    /// Gives the connection the permissions of `user`.
    pub(super) async fn act_as(&mut self, user: &ConsoleUser) -> Result<(), NetError> {
        let request = user.request();
        if self.request(&request, user.request_version()).await?.error_code == ErrorCode::None {
            return Ok(());
        }
        let why = "the console can act for users only if its broker authenticates on the \
                   inter-broker listener as one of super.users"
            .to_owned();
        Err(NetError::Login { address: self.address().to_owned(), user: request.principal, why })
    }

    async fn request<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, NetError> {
        let frame = encode_request(0, None, request, version);
        let frame = frame.map_err(|e| self.bad_response(e.to_string()))?;
        let response = self.call(frame).await?;
        let decoded = decode_response(&response, version);
        decoded.map(|(_, response)| response).map_err(|e| self.bad_response(e.to_string()))
    }

    fn not_in(&self, login: &Login, why: String) -> NetError {
        if let Some(tickets) = &self.credentials.tickets {
            tickets.mark_rejected(self.address());
        }
        NetError::Login { address: self.address().to_owned(), user: login.user.clone(), why }
    }
}
