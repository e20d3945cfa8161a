//! Reads the Kubernetes objects that a configuration names. A node that starts waits for the API
//! server; a tool, or a running node, makes one attempt.

use std::{cell::Cell, sync::Arc, thread, time::Duration};

use tokio::signal::unix::{SignalKind, signal};

use crate::{
    base::ports::Fs,
    config::load::kubernetes::{Data, Object},
    net::fetch::kubernetes::{Account, ReadError},
    os::OsFs,
    tools::output::note,
};

const FIRST_PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);
const STOPPED: &str = "stopped by a signal while waiting for the Kubernetes API server";

#[derive(Clone, Copy, PartialEq, Eq)]
enum RetryPolicy {
    OneAttempt,
    Unlimited,
    /// A signal has ended the wait, so the other objects are not needed either.
    Stopped,
}

thread_local!(static POLICY: Cell<RetryPolicy> = const { Cell::new(RetryPolicy::OneAttempt) });

/// Runs `load`, which waits for the API server for as long as that takes.
pub(super) fn with_retries<T>(load: impl FnOnce() -> T) -> T {
    POLICY.set(RetryPolicy::Unlimited);
    let loaded = load();
    POLICY.set(RetryPolicy::OneAttempt);
    loaded
}

/// The reader of the config providers.
pub(super) fn read(object: &Object) -> Result<Data, String> {
    let policy = POLICY.get();
    if policy == RetryPolicy::Stopped {
        return Err(STOPPED.to_owned());
    }
    let account = Account::of_pod().map_err(|why| format!("cannot read {object}: {why}"))?;

    // On a thread of its own, because the caller's may belong to a runtime.
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|e| e.to_string())?.block_on(attempts(&account, object, policy))
    };
    let read = thread::scope(|scope| scope.spawn(run).join());
    let read = read.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    // Errors of dynamic configs omit the cause, since clients see them.
    let read = read.inspect_err(|why| tracing::warn!("Failed to resolve a placeholder: {why}"))?;

    read.ok_or_else(|| {
        POLICY.set(RetryPolicy::Stopped);
        STOPPED.to_owned()
    })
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
