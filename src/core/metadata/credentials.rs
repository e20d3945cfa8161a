//! What users prove themselves by: SCRAM credentials and delegation tokens.

use std::{fmt, sync::Arc};

use imbl::OrdMap;

use crate::base::Principal;

use super::record::Record;

/// A mechanism of SCRAM (`ScramMechanism`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScramMechanism {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl ScramMechanism {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Kafka's number.
    #[must_use]
    pub const fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// The mechanism of that number.
    #[must_use]
    pub fn from_code(code: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|m| i32::from(m.code()) == code)
    }

    /// The name that clients request it by.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Bytes of its keys.
    #[must_use]
    pub const fn key_len(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }
}

/// What a server keeps of a password (RFC 5802).
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// Hashed together with the password.
    pub salt: Vec<u8>,
    /// Proves who logs in.
    pub stored_key: Vec<u8>,
    /// Proves the server to the client.
    pub server_key: Vec<u8>,
    /// Rounds of hashing.
    pub iterations: u32,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

/// SCRAM credentials by user and mechanism.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ScramCredentials {
    by_user: OrdMap<(Arc<str>, ScramMechanism), Arc<ScramCredential>>,
}

impl ScramCredentials {
    /// The credential of `user`, if they have one of that mechanism.
    #[must_use]
    pub fn get(&self, user: &str, mechanism: ScramMechanism) -> Option<&Arc<ScramCredential>> {
        self.by_user.get(&(user.into(), mechanism))
    }

    /// All of them, by user.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, ScramMechanism, &Arc<ScramCredential>)> {
        self.by_user.iter().map(|((user, mechanism), c)| (user, *mechanism, c))
    }

    pub(super) fn set(
        &mut self,
        user: &Arc<str>,
        mechanism: ScramMechanism,
        credential: &Arc<ScramCredential>,
    ) {
        self.by_user.insert((Arc::clone(user), mechanism), Arc::clone(credential));
    }

    pub(super) fn remove(&mut self, user: &Arc<str>, mechanism: ScramMechanism) {
        self.by_user.remove(&(Arc::clone(user), mechanism));
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.iter().map(|(user, mechanism, credential)| Record::ScramCredential {
            user: Arc::clone(user),
            mechanism,
            credential: Arc::clone(credential),
        })
    }
}

/// A delegation token (KIP-48). Times are milliseconds since the Unix epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelegationToken {
    /// Its id, which is the name to log in with.
    pub id: Arc<str>,
    /// As whom one acts with it.
    pub owner: Principal,
    /// Who requested it.
    pub requester: Principal,
    /// Who else may renew it.
    pub renewers: Vec<Principal>,
    /// When it was made.
    pub issued_ms: i64,
    /// When it ends however often it is renewed.
    pub max_ms: i64,
    /// When it ends unless it is renewed.
    pub expires_ms: i64,
}

/// Delegation tokens by id.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DelegationTokens {
    by_id: OrdMap<Arc<str>, Arc<DelegationToken>>,
}

impl DelegationTokens {
    /// The token of that id.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&Arc<DelegationToken>> {
        self.by_id.get(id)
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// All of them, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.by_id.values()
    }

    pub(super) fn set(&mut self, token: &Arc<DelegationToken>) {
        self.by_id.insert(Arc::clone(&token.id), Arc::clone(token));
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.by_id.remove(id);
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.iter().map(|token| Record::DelegationToken(Arc::clone(token)))
    }
}
