//! The console's sessions, in this node's memory. No clock or I/O.
//!
//! A session's cookie is `Secure` if the browser uses HTTPS, even if only to a proxy, and has the
//! path of `vltava.http.page.public.url`.

use std::{collections::HashMap, time::Duration};

use super::users::User;
use crate::base::Mono;

const LIFETIME: Duration = Duration::from_secs(8 * 3600);
const SESSIONS_MAX: usize = 4096;
/// So that one user cannot evict the sessions of all others.
const PER_USER_MAX: usize = 32;

/// By id. The map's keyed hash keeps the time of a lookup from revealing an id's prefix.
#[derive(Default)]
pub(super) struct Sessions(HashMap<String, (Mono, User)>);

impl Sessions {
    /// Adds a session; at a limit the oldest one ends.
    pub(super) fn insert(&mut self, id: String, user: User, now: Mono) {
        self.0.retain(|_, (began, _)| now.since(*began) < LIFETIME);
        self.evict(PER_USER_MAX, |other| other.principal == user.principal);
        self.evict(SESSIONS_MAX, |_| true);
        self.0.insert(id, (now, user));
    }

    fn evict(&mut self, limit: usize, counts: impl Fn(&User) -> bool) {
        let counted = || self.0.iter().filter(|(_, (_, user))| counts(user));
        let oldest = counted().min_by_key(|(_, (began, _))| *began).map(|(id, _)| id.clone());
        if let Some(id) = oldest.filter(|_| counted().count() >= limit) {
            self.0.remove(&id);
        }
    }

    pub(super) fn get(&self, id: &str, now: Mono) -> Option<User> {
        let (began, user) = self.0.get(id)?;
        (now.since(*began) < LIFETIME).then(|| user.clone())
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.0.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{base::Principal, http::users::Proof};

    #[test]
    fn sessions_expire_and_a_user_evicts_only_their_own() {
        let user = |name| User {
            principal: Principal::user(name),
            groups: Default::default(),
            proof: Proof::Plain,
        };
        let mut sessions = Sessions::default();
        sessions.insert("a".to_owned(), user("alice"), Mono(0));
        (1..100).for_each(|n| sessions.insert(n.to_string(), user("bob"), Mono(n)));
        assert_eq!(sessions.0.len(), PER_USER_MAX + 1);
        assert_eq!(
            ["a", "1", "99"].map(|id| sessions.get(id, Mono(100)).is_some()),
            [true, false, true]
        );
        assert!(sessions.get("a", Mono(LIFETIME.as_nanos().try_into().unwrap())).is_none());
    }
}
