//! A name that other processes of this host can see while one process holds it.
//!
//! It is a Unix socket, so it does not outlive a killed process. On Linux it needs no writable directory.
#![expect(clippy::disallowed_methods, reason = "this is the file system")]

use std::{
    fs, io,
    os::unix::net::{SocketAddr, UnixDatagram},
};

use super::system;

/// Dropping it releases the name.
#[derive(Debug)]
pub struct Marker {
    address: SocketAddr,
    _socket: UnixDatagram,
}

impl Marker {
    /// Takes `name`, which has at most 80 bytes.
    ///
    /// # Errors
    /// Another process holds it.
    pub fn hold(name: &str) -> io::Result<Self> {
        let address = system::marker_address(name)?;
        if let Some(stale) = address.as_pathname().filter(|_| !Self::is_held(name)) {
            _ = fs::remove_file(stale);
        }
        Ok(Self { _socket: UnixDatagram::bind_addr(&address)?, address })
    }

    /// True unless `name` is known to be free.
    #[must_use]
    pub fn is_held(name: &str) -> bool {
        use io::ErrorKind::{ConnectionRefused, NotFound};

        let connect = || UnixDatagram::unbound()?.connect_addr(&system::marker_address(name)?);
        !connect().is_err_and(|e| matches!(e.kind(), ConnectionRefused | NotFound))
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        if let Some(path) = self.address.as_pathname() {
            _ = fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_holder_at_a_time() {
        let name = format!("{:-<80}", format!("vltava-marker-{}", std::process::id()));
        // As a killed holder leaves it.
        drop(UnixDatagram::bind_addr(&system::marker_address(&name).unwrap()).unwrap());

        let marker = Marker::hold(&name).unwrap();
        assert!(Marker::hold(&name).is_err());
        assert!(Marker::is_held(&name));
        drop(marker);
        assert!(!Marker::is_held(&name));
    }
}
