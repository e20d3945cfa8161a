//! Notifies systemd about a service with `Type=notify` (`sd_notify(3)`). Without systemd nothing is
//! done.

use std::{
    env,
    ffi::OsStr,
    io,
    os::unix::{
        ffi::OsStrExt as _,
        net::{SocketAddr, UnixDatagram},
    },
};

use super::system;

/// Sends `state`, such as `READY=1`, to the service manager, if there is one.
///
/// # Errors
/// The socket that it named takes nothing.
pub fn notify(state: &str) -> io::Result<()> {
    match env::var_os("NOTIFY_SOCKET").filter(|path| !path.is_empty()) {
        Some(path) => send(&path, state),
        None => Ok(()),
    }
}

fn send(path: &OsStr, state: &str) -> io::Result<()> {
    // With `@` in front it is a name, not a path.
    let address = match path.as_bytes() {
        [b'@', name @ ..] => system::abstract_address(name)?,
        _ => SocketAddr::from_pathname(path)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manager_is_told_by_a_datagram() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        send(path.as_os_str(), "READY=1").unwrap();
        let mut datagram = [0; 16];
        let n = manager.recv(&mut datagram).unwrap();
        assert_eq!(&datagram[..n], b"READY=1");
        assert!(send(OsStr::new("/nowhere/notify"), "READY=1").is_err());
    }
}
