//! What long-running tools need of the system: a runtime, and the stop signal. Uses nothing.

use std::{io, process::ExitCode};

use tokio::{
    runtime::{Builder, Runtime},
    signal::unix::{Signal, SignalKind, signal},
};

use crate::output::fail;

/// A runtime for a client: one thread for it, one for the tool.
///
/// # Errors
/// What the system says.
pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(2).enable_all().build()
}

/// Reports that the last offsets were not committed. A signal's exit code is kept.
pub(super) fn failed_close(code: ExitCode, cause: &impl std::fmt::Display) -> ExitCode {
    let failed = fail(&format!("ERROR Closing the consumer: {cause}"));
    if code == ExitCode::SUCCESS { failed } else { code }
}

/// The exit code of a producer that could not send `failed` records, each of which it has reported.
pub(super) fn unless_failed(code: ExitCode, failed: u64) -> ExitCode {
    if code == ExitCode::SUCCESS && failed > 0 { ExitCode::FAILURE } else { code }
}

/// Ctrl-C and SIGTERM, which end a tool as they end a JVM: in order, with the signal's code.
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// From now on the signals are waited for.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn new() -> io::Result<Self> {
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Self { interrupt, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for the next signal, and gives the exit code that comes of it.
    pub(crate) async fn next(&mut self) -> ExitCode {
        tokio::select! {
            _ = self.interrupt.recv() => ExitCode::from(130),
            _ = self.terminate.recv() => ExitCode::from(143),
        }
    }
}
