//! Who a connection authenticates as, by TLS, SASL or both, and for whom it then acts.
//!
//! The web console connects with its broker's credentials, which are a super user's. Whatever drops
//! the console's user, or a group that an ACL denies, therefore gains access. So clients hold all
//! three in one value, and every connection that is opened with it acts for that user.

use std::{net::IpAddr, sync::Arc};

use super::{Tickets, Tokens};
use crate::{
    base::{Principal, ports::Fs},
    config::{sasl::Login, tls::Tls},
    security::{
        groups::Groups,
        tls::{Client, TlsError},
    },
    wire::users::ActAsRequest,
};

/// What a client needs to come in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// Whom to log in as; `None` where no login is required.
    pub login: Option<Arc<Login>>,
    /// The tokens that it takes, if it takes any.
    pub tokens: Option<Arc<Tokens>>,
    /// The Kerberos tickets, if the mechanism is GSSAPI.
    pub tickets: Option<Arc<Tickets>>,
    /// Whose certificates count, and what this side shows; `None` where TLS is not spoken.
    pub tls: Option<Arc<Client>>,
    /// The user of the web console whose identity each connection takes.
    pub acts_as: Option<Arc<ConsoleUser>>,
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

    /// The same credentials, with only the permissions of `user`.
    #[must_use]
    pub fn acting_for(&self, user: ConsoleUser) -> Self {
        Self { acts_as: Some(Arc::new(user)), ..self.clone() }
    }
}

/// A user for whom the web console sends requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleUser {
    /// The authenticated principal. Its name never stands for groups.
    pub principal: Principal,
    /// Those of the user's token.
    pub groups: Groups,
    /// The browser's address.
    pub host: IpAddr,
}

impl ConsoleUser {
    pub(super) fn request(&self) -> ActAsRequest {
        ActAsRequest {
            principal: self.principal.to_string(),
            host: self.host.to_string(),
            groups: self.groups.names().map(str::to_owned).collect(),
        }
    }

    /// A broker that does not know groups closes the connection at version 1, and so cannot ignore
    /// them.
    pub(super) fn request_version(&self) -> i16 {
        i16::from(!self.groups.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn only_a_user_with_groups_needs_version_1() {
        for (names, version) in [(vec![], 0), (vec!["a\"b", "c"], 1)] {
            let groups = names.iter().copied().collect();
            let user = ConsoleUser { principal: Principal::user("ann"), groups, host: HOST };

            let request = user.request();
            assert_eq!(request.principal, "User:ann");
            assert_eq!(request.host, "127.0.0.1");
            assert_eq!(request.groups, names);
            assert_eq!(user.request_version(), version);
        }
    }

    #[test]
    fn no_principal_passes_for_one_with_groups() {
        let name = r#"["User:root",["admins"]]"#;
        for kind in ["User", "Group", ":member", ""] {
            let principal = Principal { kind: kind.into(), name: name.into() };
            let user = ConsoleUser { principal, groups: Groups::default(), host: HOST };

            let request = Credentials::default().acting_for(user).acts_as.unwrap().request();
            assert_eq!(request.principal, format!("{kind}:{name}"));
            assert!(request.groups.is_empty());
        }
    }
}
