//! Limits the request bodies that one user has in memory. A request outlives its connection, so the
//! limit on connections does not bound them. Users share nothing here, so none can make another wait.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use axum::body::{Body, Bytes, HttpBody as _, to_bytes};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use vltava_registry::BODY_BYTES_MAX;

use crate::base::Principal;

const PER_USER_BYTES_MAX: usize = 16 << 20;
const _: () = assert!(BODY_BYTES_MAX <= PER_USER_BYTES_MAX);

/// The free bytes of each user who has a request in progress.
#[derive(Default)]
pub(super) struct Bodies(Mutex<BTreeMap<Principal, Weak<Semaphore>>>);

/// A body, which counts until it is dropped.
struct Counted {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Bodies {
    /// Reads `body` once `user` has capacity for it. `None` if it is incomplete or too large.
    pub(super) async fn read(&self, user: &Principal, body: Body) -> Option<Bytes> {
        let announced = body.size_hint().upper().and_then(|bytes| usize::try_from(bytes).ok());
        let bytes_max = announced.unwrap_or(usize::MAX).min(BODY_BYTES_MAX);
        if bytes_max == 0 {
            return Some(Bytes::new());
        }

        let permits = u32::try_from(bytes_max).ok()?;
        let permit = self.budget(user).acquire_many_owned(permits).await.ok()?;
        let bytes = to_bytes(body, bytes_max).await.ok()?;
        Some(Bytes::from_owner(Counted { bytes, _permit: permit }))
    }

    fn budget(&self, user: &Principal) -> Arc<Semaphore> {
        let mut budgets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(budget) = budgets.get(user).and_then(Weak::upgrade) {
            return budget;
        }

        budgets.retain(|_, budget| budget.strong_count() > 0);
        let budget = Arc::new(Semaphore::new(PER_USER_BYTES_MAX));
        budgets.insert(user.clone(), Arc::downgrade(&budget));
        budget
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_user_waits_for_their_own_bodies_only() {
        let bodies = Bodies::default();
        let try_read = |user: &str| {
            let user = Principal::user(user);
            bodies.read(&user, vec![0_u8; 2 << 20].into()).now_or_never().flatten()
        };

        let mut held: Vec<_> = (0..8).map(|_| try_read("alice").unwrap()).collect();
        assert!(try_read("alice").is_none());
        assert!(try_read("bob").is_some());

        held.pop();
        assert!(try_read("alice").is_some());
    }
}
