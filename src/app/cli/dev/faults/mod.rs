//! `--faults`: failures of single requests, in a proxy in front of each node.
//!
//! `rules` decides which request fails, `apis` knows the messages, and `proxy` carries it out.
//!
//! Invariants:
//! - Only clients pass the proxy. The nodes and `dev` use another listener (`listeners`), so they
//!   never use up a rule, and no address in a response has to be rewritten.
//! - What gets an error has not reached the node. What loses its response has succeeded there.
//!
//! A switch in the server would need no proxy, but would be in production too.

mod apis;
pub(super) mod proxy;
pub(super) mod rules;

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use self::rules::Rules;

const POLL: Duration = Duration::from_millis(2);

/// What the control protocol and all connections share.
#[derive(Default)]
pub(super) struct Faults {
    rules: Mutex<Rules>,
    cleared: Notify,
}

impl Faults {
    pub(super) fn rules(&self) -> MutexGuard<'_, Rules> {
        self.rules.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends all rules, and drops the delayed requests, which would otherwise land in the next test.
    /// Fails if a rule has never fired.
    pub(super) fn clear(&self) -> Result<(), String> {
        self.cleared.notify_waiters();
        self.rules().clear()
    }

    /// Waits until the rule has fired as often as it was meant to.
    pub(super) async fn await_spent(&self, id: usize, limit: Duration) -> Result<(), String> {
        let began = Instant::now();
        loop {
            let entry = self.rules().entry(id)?.clone();
            if entry.is_spent() {
                return Ok(());
            }
            if began.elapsed() >= limit {
                return Err(format!("timed out after {} s: {entry}", limit.as_secs_f64()));
            }
            sleep(POLL).await;
        }
    }
}
