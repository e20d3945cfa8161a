//! Processes of the operating system: a session of one's own for daemons, looking for processes,
//! signals. Uses `base`.
#![expect(clippy::disallowed_methods, reason = "this reads /proc")]

use std::{
    fs, io,
    os::unix::{ffi::OsStringExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};

pub use rustix::process::Signal;
use rustix::{
    fs::{Access, Mode},
    process::{self, Pid, WaitId, WaitIdOptions},
};

use super::system;

/// A running process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// Its id.
    pub pid: i32,
    /// Its arguments, the program's name first.
    pub args: Vec<String>,
    /// Name of the file that it runs.
    pub program: String,
    /// Its working directory.
    pub directory: PathBuf,
}

/// Has files that this process makes from here on be for its user alone.
pub fn keep_files_private() {
    process::umask(Mode::RWXG | Mode::RWXO);
}

/// Closes the files that this process and its children create from here on to other users. The
/// group keeps what the umask gave it. Call this before starting threads.
pub fn close_files_to_others() {
    let inherited = process::umask(Mode::RWXG | Mode::RWXO);
    process::umask(inherited | Mode::RWXO);
}

/// The effective user of this process.
#[must_use]
pub fn user() -> u32 {
    process::geteuid().as_raw()
}

/// Checks that this process may read and write `path`, and search it if it is a directory.
///
/// # Errors
/// It may not.
pub fn check_writable(path: &Path, is_dir: bool) -> io::Result<()> {
    let search = if is_dir { Access::EXEC_OK } else { Access::empty() };
    Ok(rustix::fs::access(path, Access::READ_OK | Access::WRITE_OK | search)?)
}

/// What this process takes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Usage {
    /// Memory that is its own and in use, in bytes.
    pub resident_bytes: u64,
    /// Files and sockets that it has open.
    pub open_files: u64,
    /// Processor time since its start, in seconds.
    pub cpu_seconds: f64,
}

/// What this process takes now; `None` where the system does not say.
#[must_use]
pub fn usage() -> Option<Usage> {
    let pages: u64 =
        system::read_kernel_file("/proc/self/statm").ok()?.split(' ').nth(1)?.parse().ok()?;
    let stat = system::read_kernel_file("/proc/self/stat").ok()?;
    // Behind the name, which may have anything in it: user and system time are the 12th and 13th.
    let ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks: u64 = ticks.map_while(|n| n.parse::<u64>().ok()).sum();
    let page_bytes = u64::try_from(rustix::param::page_size()).ok()?;
    Some(Usage {
        resident_bytes: pages * page_bytes,
        open_files: u64::try_from(system::read_kernel_dir("/proc/self/fd").ok()?.count()).ok()?,
        cpu_seconds: ticks as f64 / rustix::param::clock_ticks_per_second() as f64,
    })
}

/// Bytes that this process has read from storage, and written to it; `None` where the kernel does not
/// account for I/O.
#[must_use]
pub fn disk_bytes() -> Option<(u64, u64)> {
    let io = system::read_kernel_file("/proc/self/io").ok()?;
    let field = |name| io.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some((field("read_bytes:")?, field("write_bytes:")?))
}

/// Leaves the terminal: begins a session of one's own.
///
/// # Errors
/// The process already leads a process group.
pub fn detach() -> io::Result<()> {
    process::setsid()?;
    Ok(())
}

/// Has Linux kill this process, even while it is stopped, when the thread that spawned it ends.
///
/// # Errors
/// The system does not allow it, or the process `parent` has ended already.
pub fn die_with_parent(parent: u32) -> io::Result<()> {
    system::set_parent_death_signal(Signal::KILL)?;
    if std::os::unix::process::parent_id() != parent {
        return Err(io::Error::other(format!("the parent process {parent} has ended")));
    }
    Ok(())
}

/// The running processes of this user but this one, by id. Those that end meanwhile are left out.
/// For root also those of other users, unless they run in a container.
///
/// # Errors
/// `/proc` cannot be read.
pub fn processes() -> io::Result<Vec<Process>> {
    let (user, own) = (process::geteuid().as_raw(), std::process::id());
    let mut out = Vec::new();
    for entry in system::read_kernel_dir("/proc")? {
        let entry = entry?;
        let Some(pid) = entry.file_name().to_str().and_then(|n| n.parse::<u32>().ok()) else {
            continue;
        };
        let namespace = |process: &Path| fs::read_link(process.join("ns/pid")).ok();
        let is_roots =
            || user == 0 && namespace(&entry.path()) == namespace(Path::new("/proc/self"));
        let foreign = entry.metadata().map_or(true, |m| m.uid() != user && !is_roots());
        if foreign || pid == own {
            continue;
        }
        out.extend(read_process(pid));
    }
    out.sort_by_key(|p| p.pid);
    Ok(out)
}

fn read_process(pid: u32) -> Option<Process> {
    let at = PathBuf::from(format!("/proc/{pid}"));
    let raw = fs::read(at.join("cmdline")).ok()?;
    let args: Vec<_> = raw
        .strip_suffix(&[0])?
        .split(|b| *b == 0)
        .map(|a| String::from_utf8_lossy(a).into_owned())
        .collect();
    let exe = fs::read_link(at.join("exe")).ok()?.into_os_string().into_vec();
    let exe = String::from_utf8_lossy(&exe).into_owned();
    // The kernel adds this when the file was replaced.
    let exe = exe.strip_suffix(" (deleted)").unwrap_or(&exe);
    let program = exe.rsplit('/').next()?.to_owned();
    let directory = fs::read_link(at.join("cwd")).ok()?;
    Some(Process { pid: i32::try_from(pid).ok()?, args, program, directory })
}

/// The process that listens on the TCP port `port` of this machine, by id and name; `None` where the
/// system does not say, as for processes of other users.
#[must_use]
pub fn listener_on(port: u16) -> Option<(i32, String)> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(system::read_kernel_file);
    let sockets: Vec<String> = tables
        .iter()
        .flatten()
        .flat_map(|table| table.lines())
        .filter_map(|line| listening(line, port))
        .map(|inode| format!("socket:[{inode}]"))
        .collect();
    let holds = |pid: i32| {
        let files = system::read_kernel_dir(format!("/proc/{pid}/fd")).ok()?;
        let mut links = files.flatten().filter_map(|file| fs::read_link(file.path()).ok());
        links.any(|link| sockets.iter().any(|s| link.as_os_str() == s.as_str())).then_some(pid)
    };
    let pids = system::read_kernel_dir("/proc").ok()?.flatten();
    let pid = pids.filter_map(|p| p.file_name().to_str()?.parse().ok()).find_map(holds)?;
    let name = system::read_kernel_file(format!("/proc/{pid}/comm")).unwrap_or_default();
    Some((pid, name.trim_end().to_owned()))
}

/// The inode of the socket in a line of `/proc/net/tcp`, if it listens on `port`.
fn listening(line: &str, port: u16) -> Option<&str> {
    const LISTEN: &str = "0A";
    let words: Vec<_> = line.split_whitespace().collect();
    let (_, local) = words.get(1)?.rsplit_once(':')?;
    let fits = u16::from_str_radix(local, 16) == Ok(port) && words.get(3) == Some(&LISTEN);
    fits.then(|| words.get(9).copied())?
}

/// Whether the child `pid` has neither stopped nor ended. It can still be waited for.
#[must_use]
pub fn is_child_running(pid: u32) -> bool {
    let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) else { return false };
    let changes = WaitIdOptions::STOPPED | WaitIdOptions::EXITED;
    let options = changes | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    matches!(process::waitid(WaitId::Pid(pid), options), Ok(None))
}

/// The number of threads of this process; `None` where the system does not say.
#[must_use]
pub fn thread_count() -> Option<usize> {
    Some(system::read_kernel_dir("/proc/self/task").ok()?.count())
}

/// Sends `signal` to the process.
///
/// # Errors
/// There is no such process, or it belongs to somebody else.
pub fn signal(pid: i32, signal: Signal) -> io::Result<()> {
    let pid = Pid::from_raw(pid).ok_or(io::ErrorKind::InvalidInput)?;
    process::kill_process(pid, signal)?;
    Ok(())
}

/// If run as root, switches this thread, and those that it starts, to the first other user that owns
/// one of `paths`, so that new files belong to that user.
///
/// # Errors
/// The system does not allow it.
pub fn become_owner(paths: impl Iterator<Item = PathBuf>) -> io::Result<()> {
    let owner = paths.filter_map(|path| fs::metadata(path).ok()).find(|m| m.uid() != 0);
    let Some(owner) = owner.filter(|_| process::geteuid().is_root()) else { return Ok(()) };
    system::switch_user(owner.uid(), owner.gid(), &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_listens_on_a_port_is_known() {
        for host in ["127.0.0.1", "::1"] {
            let Ok(socket) = std::net::TcpListener::bind((host, 0)) else { continue };
            let port = socket.local_addr().unwrap().port();
            let own = i32::try_from(std::process::id()).unwrap();
            assert_eq!(listener_on(port).map(|(pid, _)| pid), Some(own), "{host}");
        }
    }

    #[test]
    fn a_paused_or_ended_child_is_not_running_and_is_not_reaped() {
        let mut child = std::process::Command::new("sleep").arg("98764").spawn().unwrap();
        let pid = child.id();
        for halt in [Signal::STOP, Signal::KILL] {
            assert!(is_child_running(pid));
            signal(pid.cast_signed(), halt).unwrap();
            while is_child_running(pid) {
                std::thread::yield_now();
            }
            assert!(!is_child_running(pid), "asking again gives the same");
            signal(pid.cast_signed(), Signal::CONT).unwrap();
        }
        assert!(!child.wait().unwrap().success());
    }

    #[test]
    fn a_child_is_found_and_stopped() {
        let mut child = std::process::Command::new("sleep").arg("98765").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        // Between fork and exec it still looks like us.
        let found = (0..1000).find_map(|_| {
            let all = processes().unwrap();
            all.into_iter().find(|p| p.pid == pid && p.args == ["sleep", "98765"])
        });
        signal(pid, Signal::TERM).unwrap();
        child.wait().unwrap();
        assert_eq!(found.unwrap().directory, std::env::current_dir().unwrap());
    }
}
