//! Holds a user's changes to their `producer_byte_rate`.
//!
//! The broker's quota says how long a client must pause, and a Kafka connection is muted for that time.
//! An HTTP client can open another, and the quota forgets after its window, so the pause is kept here.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};

use crate::{
    base::Principal,
    error::{Error, THROTTLED, fail},
};

/// A change waits this long for its user's pause to end; a longer pause is an error.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// A tiny quota gives a pause beyond any clock.
const PAUSE_MAX: Duration = Duration::from_secs(86_400);

/// When the pause of each throttled user ends, and the quota that it is for.
#[derive(Default)]
pub(crate) struct Throttle(Mutex<BTreeMap<Principal, (Instant, f64)>>);

impl Throttle {
    /// Waits until `user` may write, and then calls `charge`, which returns their next pause.
    pub(crate) async fn admit(
        &self,
        user: &Principal,
        quota: f64,
        charge: impl Fn() -> Duration,
    ) -> Result<(), Error> {
        let latest = Instant::now() + WAIT_MAX;
        while let Err(until) = self.try_admit(user, quota, &charge) {
            if until > latest {
                let seconds = until.saturating_duration_since(Instant::now()).as_secs() + 1;
                let why = format!(
                    "{user} has exceeded the quota producer_byte_rate, which applies to the schema \
                     registry too: retry in {seconds} s, or raise the quota."
                );
                return fail(THROTTLED, why);
            }
            sleep_until(until).await;
        }
        Ok(())
    }

    /// Under one lock, so that parallel requests cannot all pass before the first is charged.
    fn try_admit(
        &self,
        user: &Principal,
        quota: f64,
        charge: impl Fn() -> Duration,
    ) -> Result<(), Instant> {
        let mut pauses = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        pauses.retain(|_, (until, _)| *until > now);
        // A quota that was raised ends the pause.
        if let Some((until, _)) = pauses.get(user).filter(|(_, then)| quota <= *then) {
            return Err(*until);
        }

        pauses.insert(user.clone(), (now + charge().min(PAUSE_MAX), quota));
        Ok(())
    }
}
