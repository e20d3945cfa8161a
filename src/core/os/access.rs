//! Who owns files, and what a user may do with them.
#![expect(clippy::disallowed_methods, reason = "this is the file system")]

use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Access, Mode},
    process,
};

use super::system;

/// The permissions of users who are neither the owner nor in the group.
const OTHERS: u32 = 0o007;

/// The owner of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner {
    /// The user id.
    pub uid: u32,
    gid: u32,
    mode: u32,
}

impl Owner {
    /// The owner of the first of `paths` that exists.
    pub fn of(paths: impl IntoIterator<Item = PathBuf>) -> Option<Self> {
        let found = paths.into_iter().find_map(|path| fs::metadata(path).ok())?;
        Some(Self { uid: found.uid(), gid: found.gid(), mode: found.mode() })
    }

    /// If run as root, gives this thread the owner's user and groups for good.
    ///
    /// # Errors
    /// The system does not allow it.
    pub fn impersonate(self) -> io::Result<()> {
        if !process::geteuid().is_root() || (self.uid, self.gid) == (0, process::getegid().as_raw())
        {
            return Ok(());
        }
        let text = |path| fs::read_to_string(path).unwrap_or_default();
        let groups = groups_of(self.uid, &text("/etc/passwd"), &text("/etc/group"));
        system::switch_user(self.uid, self.gid, &groups)
    }

    /// Has this process create files with the mode of the owner's file, and directories to match,
    /// but closed to other users.
    pub fn adopt_mode(self) {
        let allowed = self.mode | ((self.mode & 0o444) >> 2) | 0o700;
        process::umask(Mode::from_raw_mode(((!allowed & 0o777) | OTHERS) as _));
    }

    /// If run as root, gives `path` to the owner.
    ///
    /// # Errors
    /// The system does not allow it.
    pub fn give(self, path: &Path) -> io::Result<()> {
        match process::geteuid().is_root() {
            true => chown(path, Some(self.uid), Some(self.gid)),
            false => Ok(()),
        }
    }
}

/// The groups of a user by these files. A static binary cannot query NSS.
fn groups_of(uid: u32, passwd: &str, group: &str) -> Vec<u32> {
    fn rows(text: &str) -> impl Iterator<Item = (&str, u32, &str)> {
        text.lines().filter_map(|line| {
            let mut fields = line.split(':');
            Some((fields.next()?, fields.nth(1)?.parse().ok()?, fields.next()?))
        })
    }
    let Some((user, _, primary)) = rows(passwd).find(|row| row.1 == uid) else { return Vec::new() };
    let member_of = rows(group).filter(|(.., members)| members.split(',').any(|name| name == user));
    member_of.map(|row| row.1).chain(primary.parse().ok()).collect()
}

/// The user id of this thread.
#[must_use]
pub fn user() -> u32 {
    process::geteuid().as_raw()
}

/// Checks that this thread may read and write `path`.
///
/// # Errors
/// Why it may not.
pub fn check_writable(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::access(path, Access::READ_OK | Access::WRITE_OK)?)
}

/// Takes all permissions for `path` from its group and from others, if it exists.
///
/// # Errors
/// This thread is not its owner, or the file system has no permissions.
pub fn restrict_to_owner(path: &Path) -> io::Result<()> {
    let mode = match fs::metadata(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?.mode(),
    };
    if mode & 0o077 == 0 {
        return Ok(());
    }
    fs::set_permissions(path, fs::Permissions::from_mode(mode & 0o7700))
}

/// Takes the permissions of other users from each file and directory in `dir`, which closes all that
/// is below. `dir` itself may be shared, or a mount point of root's, and keeps its mode.
///
/// # Errors
/// The first entry that could not be closed. The others are closed all the same.
pub fn close_entries_to_others(dir: &Path) -> io::Result<()> {
    let close = |entry: fs::DirEntry| {
        let found = entry.metadata()?;
        // A link's target, and a directory such as /tmp, belong to others too.
        let is_shared = found.is_symlink() || found.mode() & 0o1000 != 0;
        if is_shared || found.mode() & OTHERS == 0 {
            return Ok(());
        }
        let mode = fs::Permissions::from_mode(found.mode() & 0o7777 & !OTHERS);
        fs::set_permissions(entry.path(), mode)
    };

    let mut outcome = Ok(());
    for entry in fs::read_dir(dir)? {
        match entry.and_then(close) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => outcome = outcome.and(Err(e)),
            _ => {}
        }
    }
    outcome
}

/// Whether another process has locked `path`, and its id if that is known. Closing the file ends this
/// process's own lock on it, so call this before taking one.
#[must_use]
pub fn lock_holder(path: &Path) -> Option<Option<i32>> {
    let wanted = process::Flock::from(process::FlockType::WriteLock);
    let held = process::fcntl_getlk(fs::File::open(path).ok()?, &wanted).ok()??;
    Some(held.pid.map(|pid| pid.as_raw_nonzero().get()).filter(|pid| *pid > 0))
}

/// Whether this process made the TCP connection that comes from `peer` to its own listener `local`.
#[must_use]
pub fn is_own_connection(peer: std::net::SocketAddrV4, local: std::net::SocketAddrV4) -> bool {
    let hex = |at: std::net::SocketAddrV4| {
        format!("{:08X}:{:04X}", u32::from_ne_bytes(at.ip().octets()), at.port())
    };
    let table = system::read_kernel_file("/proc/self/net/tcp").unwrap_or_default();
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let ends = [hex(peer), hex(local)];
    let sockets: Vec<PathBuf> = rows
        .filter(|row| row.get(1..3).is_some_and(|found| found == ends))
        .filter_map(|row| Some(format!("socket:[{}]", row.get(9)?).into()))
        .collect();
    let files = system::read_kernel_dir("/proc/self/fd").into_iter().flatten().flatten();
    files.filter_map(|file| fs::read_link(file.path()).ok()).any(|link| sockets.contains(&link))
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn supplementary_groups_count() {
        let passwd = "root:x:0:0::/:/bin/sh\nkafka:x:990:991::/:/bin/false\n";
        assert_eq!(groups_of(990, passwd, "ssl-cert:x:5:www,kafka\nadm:x:4:kafka2\n"), [5, 991]);
        assert!(groups_of(7, passwd, "").is_empty());
    }

    #[test]
    fn only_an_open_socket_of_this_process_is_its_own() {
        let v4 = |at| match at {
            SocketAddr::V4(at) => at,
            SocketAddr::V6(_) => unreachable!(),
        };
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect(local).unwrap();
        let (_accepted, peer) = listener.accept().unwrap();
        assert!(is_own_connection(v4(peer), v4(local)));
        drop(client);
        assert!(!is_own_connection(v4(peer), v4(local)));
    }
}
