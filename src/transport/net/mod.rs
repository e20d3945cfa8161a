//! Kafka sockets: listen, connection loop, peer client. Knows frames, no API meaning. Waits.
//! Uses `base`, `config`, `wire`, `security`, `sched`.
//!
//! * [`listener`]: one socket that accepts, its limits, its graceful end.
//! * `conn`: one task a connection: frames in, responses out in request order.
//! * [`stream`]: a connection with TLS or without; `handshake` begins TLS, `tls` and `encrypted` speak it.
//! * [`memory`]: the memory that frames may take, over all connections.
//! * [`limits`]: the limits of connections, from the configuration.
//! * [`quota`]: how many connections there may be, and who goes first when there are too many.
//! * [`descriptors`]: what connections leave to the logs.
//! * [`credentials`]: how to come in at another node's listener.
//! * [`tokens`]: what to come in with where tokens are required; [`fetch`] has them from elsewhere.
//! * `kerberos`: service tickets from the KDC.
//! * [`resolver`] looks names up, and [`dial`] connects to their addresses.
//! * [`peer`]: a client for frames: the self-test of listeners, follower fetch.
//!
//! # Decisions
//! - Responses are coalesced into one write, up to 256 KiB, while more requests are pending
//!   (`net/conn`): a client with many partitions sends many small requests at once.
//! - A short busy-wait (`net/spin`, at most `vltava.listener.spin.us`, one thread): a closed-loop
//!   client is back sooner than an idle core wakes. Meanwhile `SO_RCVLOWAT` hides small requests
//!   from the reactor, whose needless wake-ups cost a quarter of p50 and p99.

pub mod adaptive_timeout;
pub mod bucket;
mod congestion;
mod conn;
pub mod credentials;
pub(crate) mod descriptors;
pub mod dial;
mod encrypted;
pub mod fetch;
pub mod handshake;
mod kerberos;
pub mod limits;
pub mod listener;
mod login;
pub mod memory;
mod owed;
pub mod own_sockets;
mod pace;
pub mod peer;
pub mod quota;
mod reader;
pub mod resolver;
pub mod service;
mod spin;
pub mod steps;
pub mod stream;
mod system;
mod tls;
pub mod tokens;
mod writer;

pub use credentials::{ConsoleUser, Credentials};
pub use descriptors::Descriptors;
pub use fetch::fetch;
pub use kerberos::Tickets;
pub use limits::ConnectionLimits;
pub use listener::{Listener, ListenerConfig, ListenerHandle, Shared, serve_accepted};
pub use login::{begin, nonce};
pub use memory::Memory;
pub use peer::{PeerClient, PeerConfig};
pub use quota::{AddressRates, ConnectionQuota};
pub use service::{ConnInfo, ConnLimits, Dispatch, QuotaAccount, Response, Service};
pub use steps::Steps;
pub use stream::Stream;
pub use tokens::Tokens;

/// Why a socket does not do what it should.
#[derive(Debug, thiserror::Error)]
pub enum NetError {
    /// The listener cannot take its address: the configuration or another process must change.
    #[error("listener {listener}: cannot bind {address}: {source}")]
    Bind {
        /// The listener's name.
        listener: String,
        /// Host and port as configured.
        address: String,
        /// What the system said.
        source: std::io::Error,
    },
    /// The system refuses a socket option.
    #[error("listener {listener}: cannot set {option}={value}: {source}")]
    Option {
        /// The listener's name.
        listener: String,
        /// The key.
        option: &'static str,
        /// Its value.
        value: String,
        /// What the system said.
        source: std::io::Error,
    },
    /// The peer cannot be reached: try again later, or elsewhere.
    #[error("cannot connect to {address}: {source}")]
    Connect {
        /// Host and port.
        address: String,
        /// What the system said.
        source: std::io::Error,
    },
    /// TLS does not come about.
    #[error("SSL handshake with {address} failed: {why}")]
    Tls {
        /// Host and port.
        address: String,
        /// What is wrong, and what to do.
        why: String,
    },
    /// There is nothing to log in with.
    #[error("{0}")]
    NoToken(String),
    /// The peer does not let this node in.
    #[error("authentication of {user} failed at {address}: {why}")]
    Login {
        /// Host and port.
        address: String,
        /// Who logged in.
        user: String,
        /// What the peer said.
        why: String,
    },
    /// The peer did not respond in time; the connection is of no further use.
    #[error("{address} did not respond within {ms} ms")]
    TimedOut {
        /// Host and port.
        address: String,
        /// The time it had, in milliseconds.
        ms: u128,
    },
    /// The connection broke; it is of no further use.
    #[error("connection to {address} lost: {source}")]
    Broken {
        /// Host and port.
        address: String,
        /// What the system said.
        source: std::io::Error,
    },
    /// The peer sent an invalid response; the connection is of no further use.
    #[error("{address} sent {what}")]
    BadResponse {
        /// Host and port.
        address: String,
        /// What came.
        what: String,
    },
}

impl NetError {
    /// Java's name for it where one side does not let the other in: another try changes nothing.
    #[must_use]
    pub fn authentication(&self) -> Option<&'static str> {
        match self {
            Self::Tls { .. } => Some("SslAuthentication"),
            Self::Login { .. } | Self::NoToken(_) => Some("SaslAuthentication"),
            _ => None,
        }
    }
}
