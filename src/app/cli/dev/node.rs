//! One node of the cluster as a child process: its start, signals, end and log.

use std::{
    io,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::{listeners::Address, reaper::Watched};
use crate::{
    base::ports::{Fs as _, OpenMode},
    cli::server,
    config::ServerConfig,
    os::{
        OsFs,
        process::{self, Signal},
    },
    preflight::shell::quoted,
};

const POLL: Duration = Duration::from_millis(2);
/// After so long a node that does not stop is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const LOG_TAIL_BYTES: u64 = 64 << 10;

pub(super) struct Node {
    /// From 1, as in its directory's name and in the control protocol. Only with `--broker-zero` is
    /// the broker id another.
    pub(super) number: i32,
    /// Where clients connect first, whether a proxy listens there or the node.
    pub(super) address: Option<Address>,
    pub(super) file: PathBuf,
    pub(super) config: ServerConfig,
    /// `key=value`, on top of the file.
    pub(super) overrides: Vec<String>,
    /// A child is here until it was waited for, so its id is never another process's.
    state: State,
}

enum State {
    Stopped,
    Running(Watched),
    Paused(Watched),
}

/// Whether this variable could change a node. A test suite sets such variables for its clients.
pub(super) fn is_setting(name: &str) -> bool {
    ["VLTAVA_", "KAFKA_", "OAUTH_"].iter().any(|prefix| name.starts_with(prefix))
}

impl Node {
    pub(super) fn new(
        number: i32,
        file: PathBuf,
        config: ServerConfig,
        overrides: Vec<String>,
    ) -> Self {
        let advertised = config.advertised_listeners.first();
        let address = advertised.map(|at| Address { host: at.host.clone(), port: at.port });
        Self { number, address, file, config, overrides, state: State::Stopped }
    }

    pub(super) const fn id(&self) -> i32 {
        self.config.node_id.0
    }

    pub(super) const fn is_running(&self) -> bool {
        matches!(self.state, State::Running(_))
    }

    pub(super) fn pid(&self) -> Option<u32> {
        match &self.state {
            State::Running(process) | State::Paused(process) => Some(process.child.id()),
            State::Stopped => None,
        }
    }

    pub(super) fn bootstrap_server(&self) -> Option<String> {
        self.address.as_ref().map(|at| format!("{}:{}", at.host, at.port))
    }

    /// The ports in its file.
    pub(super) fn ports(&self) -> impl Iterator<Item = u16> {
        let listeners = self.config.listeners.iter().map(|listener| listener.endpoint.port);
        listeners.chain(self.config.http_listener.iter().map(|(_, port)| *port))
    }

    pub(super) fn log_file(&self) -> Option<&Path> {
        self.config.logging.file.as_ref().map(Path::new)
    }

    /// It must be spawned on the main thread, with which the node dies on Linux.
    pub(super) fn command(&self, is_controlled: bool) -> io::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        // In a session of its own it does not get the terminal's Ctrl-C besides ours, which would
        // hurry it.
        command.args(["server", "start", server::DETACHED]);
        command.arg(format!("{}{}", server::PARENT, std::process::id())).arg(&self.file);
        command.args(self.overrides.iter().map(|pair| format!("--override={pair}")));

        if is_controlled {
            command.stdout(Stdio::null()).env_remove("NOTIFY_SOCKET");
            for (name, _) in std::env::vars_os() {
                if is_setting(&name.to_string_lossy()) {
                    command.env_remove(name);
                }
            }
        }
        Ok(command)
    }

    pub(super) fn adopt(&mut self, process: Watched) {
        assert!(self.pid().is_none(), "node {} has a process already", self.number);
        self.state = State::Running(process);
    }

    fn signal(&self, signal: Signal) {
        if let Some(pid) = self.pid().and_then(|pid| i32::try_from(pid).ok()) {
            // It may just have ended.
            _ = process::signal(pid, signal);
        }
    }

    /// Returns when the node does nothing any more.
    pub(super) async fn pause(&mut self) {
        self.signal(Signal::STOP);
        self.state = match std::mem::replace(&mut self.state, State::Stopped) {
            State::Running(child) => State::Paused(child),
            other => other,
        };

        while self.pid().is_some_and(process::is_child_running) {
            sleep(POLL).await;
        }
    }

    pub(super) fn resume(&mut self) {
        self.signal(Signal::CONT);
        self.state = match std::mem::replace(&mut self.state, State::Stopped) {
            State::Paused(child) => State::Running(child),
            other => other,
        };
    }

    /// Returns when the process has ended.
    pub(super) async fn kill(&mut self) {
        self.signal(Signal::KILL);
        while self.pid().is_some() && self.reap().is_none() {
            sleep(POLL).await;
        }
    }

    /// A controlled shutdown. Each `interval` a further signal ends a wait of the node: first for
    /// other replicas, then for the controller.
    pub(super) async fn stop(&mut self, interval: Duration) {
        self.resume();
        let began = Instant::now();
        let mut next_signal = Duration::ZERO;

        while self.pid().is_some() && self.reap().is_none() {
            if began.elapsed() >= STOP_TIMEOUT {
                return self.kill().await;
            }
            if began.elapsed() >= next_signal {
                next_signal += interval;
                self.signal(Signal::TERM);
            }
            sleep(POLL).await;
        }
    }

    fn reap(&mut self) -> Option<ExitStatus> {
        let (State::Running(process) | State::Paused(process)) = &mut self.state else {
            return None;
        };
        let waited = process.child.try_wait();
        // It fails if SIGCHLD is ignored, as a parent can have left it, and the child has ended.
        let status = waited.unwrap_or_else(|_| Some(ExitStatus::default()))?;
        self.state = State::Stopped;
        Some(status)
    }

    /// Says why the node has ended by itself, the first time that it is found so.
    pub(super) fn exited(&mut self) -> Option<String> {
        let status = self.reap()?;

        let mut command = format!("vltava server start {}", quoted(&self.file.to_string_lossy()));
        for pair in &self.overrides {
            command += &format!(" --override {}", quoted(pair));
        }
        let log = self.log_tail(5).unwrap_or_default();
        // After SIGKILL, an error in the log is not the cause.
        let is_killed = status.signal() == Some(Signal::KILL.as_raw());
        let error = log.lines().rev().find(|line| !is_killed && line.contains(" ERROR "));
        let error = match error {
            Some(line) => format!("\n{line}"),
            // It has ended before it opened its log.
            None if status.code().is_some_and(|code| code != 0) => {
                "\nThe cause is on standard error".to_owned()
            }
            None => String::new(),
        };

        Some(format!("node {} exited ({status}). To restart it: {command}{error}", self.number))
    }

    /// At most the last `count` lines of the log.
    pub(super) fn log_tail(&self, count: usize) -> io::Result<String> {
        let path = self.log_file().ok_or_else(|| io::Error::other("vltava.log.file is not set"))?;
        let file = OsFs.open(path, OpenMode::Read)?;
        let end = file.len()?;
        let start = end.saturating_sub(LOG_TAIL_BYTES);
        let mut bytes = vec![0; usize::try_from(end - start).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, start)?;

        let text = String::from_utf8_lossy(&bytes);
        // The first line may lack its beginning.
        let lines: Vec<_> = text.lines().skip(usize::from(start > 0)).collect();
        let skipped = lines.len().saturating_sub(count);
        Ok(lines.iter().skip(skipped).map(|line| format!("{line}\n")).collect())
    }
}
