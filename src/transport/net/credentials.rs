//! How to come in at a listener: under TLS, by a login, by both or by neither. Uses `security`.

use std::{net::IpAddr, sync::Arc};

use super::{Tickets, Tokens};
use crate::{
    base::{Principal, ports::Fs},
    config::{sasl::Login, tls::Tls},
    security::tls::{Client, TlsError},
};

/// What a client needs to come in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// Whom to log in as; `None` where no login is asked for.
    pub login: Option<Arc<Login>>,
    /// The tokens that it takes, if it takes any.
    pub tokens: Option<Arc<Tokens>>,
    /// The Kerberos tickets, if the mechanism is GSSAPI.
    pub tickets: Option<Arc<Tickets>>,
    /// Whose certificates count, and what this side shows; `None` where TLS is not spoken.
    pub tls: Option<Arc<Client>>,
    /// The user of the web console whose identity each connection takes, and their address.
    /// Only for users of the library: the console needs groups too, and uses [`super::Identity`].
    pub acts_as: Option<Arc<(Principal, IpAddr)>>,
}

impl Credentials {
    /// By `login`, if there is one, without TLS. What it names is read from `fs`.
    #[must_use]
    pub fn of(login: Option<Arc<Login>>, fs: &Arc<dyn Fs>) -> Self {
        let tokens = login.as_ref().and_then(|login| Tokens::of(login, fs));
        let tickets = login.as_ref().and_then(|login| Tickets::of(login, fs));
        Self { login, tokens, tickets, tls: None, acts_as: None }
    }

    /// Under TLS as `tls` says, with the certificates that it names.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn under(self, tls: &Tls, fs: &dyn Fs) -> Result<Self, TlsError> {
        Ok(Self { tls: Some(Arc::new(Client::open(tls, fs)?)), ..self })
    }
}
