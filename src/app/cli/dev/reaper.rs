//! The process that cleans up after a SIGKILL of `dev`, from outside its process group.
//!
//! It reads two pipes to their ends. Only `dev` holds the first, and reports on it which nodes run;
//! the reaper kills those that are left. A node cannot see to that itself: macOS has no signal for
//! a parent's death, and a paused node watches nothing. Every node holds the second pipe too, so
//! nothing can write to a temporary directory when it is removed.
//!
//! Sweeping old directories at the next start would leave the last one, and have to guess which are
//! still in use.

use std::{
    collections::BTreeSet,
    io::{self, PipeReader, PipeWriter, Write as _},
    os::{fd::AsFd as _, unix::process::CommandExt as _},
    path::Path,
    process::{Child, Command, ExitCode, Stdio},
    sync::Arc,
};

use super::directory;
use crate::{
    os::process::{self, Signal},
    tools::output::fail,
};

/// The argument that makes `vltava dev` the reaper; not for people.
pub(in crate::cli) const FLAG: &str = "--janitor";

/// Dropping it ends the process, which then cleans up nothing.
pub(super) struct Reaper {
    process: Child,
    reports: Arc<PipeWriter>,
    lifeline: PipeWriter,
}

/// A process that the reaper would kill. Drop it once it was waited for, as its id is free then.
pub(super) struct Watched {
    pub(super) child: Child,
    reports: Arc<PipeWriter>,
}

impl Reaper {
    pub(super) fn start(temporary: Option<&Path>) -> Result<Self, String> {
        let spawn = || {
            let (report_reader, reports) = io::pipe()?;
            let (lifeline_reader, lifeline) = io::pipe()?;
            // Only the standard streams can be passed on. None is ours: whoever reads our output to
            // its end must not wait for the reaper.
            let process = Command::new(std::env::current_exe()?)
                .args(["dev", FLAG])
                .args(temporary)
                .stdin(report_reader)
                .stdout(lifeline_reader)
                .stderr(Stdio::null())
                .process_group(0)
                .spawn()?;
            io::Result::Ok(Self { process, reports: Arc::new(reports), lifeline })
        };
        spawn().map_err(|e| format!("cannot start the process that cleans up: {e}"))
    }

    /// Starts a node. It holds the lifeline as its standard input, which it never reads.
    pub(super) fn spawn(&self, command: &mut Command) -> io::Result<Watched> {
        let child = command.stdin(self.lifeline.try_clone()?).spawn()?;
        let watched = Watched { child, reports: Arc::clone(&self.reports) };
        watched.report("started");
        Ok(watched)
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        // Before its pipes are closed. It may have been killed already.
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

impl Watched {
    fn report(&self, event: &str) {
        // In one write, so that no id is cut short. The cluster works without a reaper too.
        let line = format!("{event} {}\n", self.child.id());
        _ = (&*self.reports).write_all(line.as_bytes());
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.report("ended");
    }
}

pub(in crate::cli) fn run(temporary: Option<&Path>) -> ExitCode {
    let done = end_nodes()
        .map_err(|e| format!("cannot read from vltava dev: {e}"))
        .and_then(|()| temporary.map_or(Ok(()), directory::remove));
    done.map_or_else(|why| fail(&why), |()| ExitCode::SUCCESS)
}

fn end_nodes() -> io::Result<()> {
    let mut running = BTreeSet::new();
    for line in io::stdin().lines() {
        match line?.split_once(' ').map(|(event, pid)| (event, pid.parse())) {
            Some(("started", Ok(pid @ 1..))) => running.insert(pid),
            Some(("ended", Ok(pid))) => running.remove(&pid),
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };
    }
    for pid in running {
        // Linux has killed it already.
        _ = process::signal(pid, Signal::KILL);
    }

    let mut lifeline = PipeReader::from(io::stdout().as_fd().try_clone_to_owned()?);
    io::copy(&mut lifeline, &mut io::sink()).map(drop)
}
