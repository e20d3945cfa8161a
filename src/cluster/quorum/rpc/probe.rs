//! Whether a controller would accept this node now. An open connection does not show that: it
//! outlives the credentials that it was made with.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::network::Caller;
use crate::{net::Steps, quorum::Voter};

/// HTTP/2's client preface with an empty SETTINGS frame (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Connects and authenticates to `voter`, and waits for its first byte. Has no timeout.
///
/// # Errors
/// `PermissionDenied` from SASL, `InvalidData` from TLS, or the connection's.
pub async fn probe(caller: &Caller, voter: &Voter, steps: Steps) -> io::Result<()> {
    let mut connection = caller.dial(voter.authority(), steps).await?;

    // Under TLS 1.3 a client learns only by reading that its certificate was rejected.
    connection.write_all(PREFACE).await?;
    connection.flush().await?;
    connection.read_u8().await.map(drop)
}
