//! Who a connection authenticates as, and for whom it then acts.
//!
//! The web console connects with its broker's credentials, which are a super user's. Whatever drops
//! the console's user, or a group that an ACL denies, therefore gains access. So clients hold all
//! three in one value. [`Credentials`] is released, and cannot gain a field for the groups.

use std::{net::IpAddr, sync::Arc};

use super::{Credentials, NetError, PeerClient, PeerConfig};
use crate::{base::Principal, security::groups::Groups, wire::users::ActAsRequest};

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
    /// The user in the released field [`Credentials::acts_as`], who has no groups.
    pub(super) fn of_credentials(credentials: &Credentials) -> Option<Arc<Self>> {
        let (principal, host) = credentials.acts_as.as_deref()?.clone();
        Some(Arc::new(Self { principal, groups: Groups::default(), host }))
    }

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

/// A client's credentials, and the user for whom it acts, if any.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    credentials: Credentials,
    user: Option<Arc<ConsoleUser>>,
}

impl From<Credentials> for Identity {
    fn from(credentials: Credentials) -> Self {
        Self { user: ConsoleUser::of_credentials(&credentials), credentials }
    }
}

impl Identity {
    /// The same credentials, with only the permissions of `user`.
    #[must_use]
    pub fn acting_for(&self, user: ConsoleUser) -> Self {
        Self { credentials: self.credentials.clone(), user: Some(Arc::new(user)) }
    }

    /// What it authenticates with. A connection that is opened with these alone acts for no user.
    #[must_use]
    pub const fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Connects with this identity in place of the credentials in `config`.
    ///
    /// # Errors
    /// As [`PeerClient::connect`].
    pub async fn connect(
        &self,
        host: &str,
        port: u16,
        config: PeerConfig,
    ) -> Result<PeerClient, NetError> {
        let config = PeerConfig { credentials: self.credentials.clone(), ..config };
        PeerClient::connect_for(host, port, &config, self.user.clone()).await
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
            let acts_as = Some(Arc::new((principal, HOST)));
            let identity = Identity::from(Credentials { acts_as, ..Credentials::default() });

            let request = identity.user.unwrap().request();
            assert_eq!(request.principal, format!("{kind}:{name}"));
            assert!(request.groups.is_empty());
        }
    }
}
