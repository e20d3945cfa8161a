//! Reads the Kubernetes objects that a configuration names. A node that starts waits for the API
//! server; a tool, or a running node, makes one attempt.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::signal::unix::{SignalKind, signal};

use crate::{
    base::ports::Fs,
    config::{
        Sources,
        load::kubernetes::{Data, Object, Reader},
    },
    net::fetch::kubernetes::{Account, ReadError, with_account},
    os::OsFs,
    tools::output::note,
};

const FIRST_PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);
const STOPPED: &str = "stopped by a signal while waiting for the Kubernetes API server";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RetryPolicy {
    OneAttempt,
    Unlimited,
    /// A signal has ended the wait, so the other objects are not needed either.
    Stopped,
}

#[derive(Debug)]
struct RetryingReader(Mutex<RetryPolicy>);

/// Runs `load` on `sources`, and lets it wait for the API server for as long as that takes.
pub(super) fn with_retries<T>(sources: &Sources<'_>, load: impl FnOnce(&Sources<'_>) -> T) -> T {
    let reader = Arc::new(RetryingReader(Mutex::new(RetryPolicy::Unlimited)));
    let shared: Arc<dyn Reader> = reader.clone();
    let loaded = load(&Sources { kubernetes: Some(shared), ..sources.clone() });

    // The running node keeps the reader, for dynamic secrets.
    *reader.policy() = RetryPolicy::OneAttempt;
    loaded
}

impl RetryingReader {
    fn policy(&self) -> MutexGuard<'_, RetryPolicy> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reader for RetryingReader {
    fn read(&self, object: &Object) -> Result<Data, String> {
        let policy = *self.policy();
        if policy == RetryPolicy::Stopped {
            return Err(STOPPED.to_owned());
        }

        let read = with_account(object, async |account| attempts(&account, object, policy).await)?;
        read.ok_or_else(|| {
            *self.policy() = RetryPolicy::Stopped;
            STOPPED.to_owned()
        })
    }
}

/// `None` after a signal. The first process of a container ignores those that it does not handle.
async fn attempts(
    account: &Account,
    object: &Object,
    policy: RetryPolicy,
) -> Result<Option<Data>, String> {
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    let mut why = match account.read(object, &fs).await {
        Ok(data) => return Ok(Some(data)),
        Err(ReadError::Transient(why)) if policy == RetryPolicy::Unlimited => why,
        Err(ReadError::Transient(why) | ReadError::Permanent(why)) => return Err(why),
    };

    let retries = async {
        let mut pause = FIRST_PAUSE;
        loop {
            note(&format!("waiting: {why}"));
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);

            why = match account.read(object, &fs).await {
                Ok(data) => return Ok(Some(data)),
                Err(ReadError::Permanent(why)) => return Err(why),
                Err(ReadError::Transient(why)) => why,
            };
        }
    };

    let mut terminate = signal(SignalKind::terminate()).map_err(|e| e.to_string())?;
    tokio::select! {
        read = retries => read,
        _ = terminate.recv() => Ok(None),
    }
}
