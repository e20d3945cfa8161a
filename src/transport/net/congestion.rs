//! The TCP congestion control of accepted connections, where the listener configures none. If the
//! system refuses a change, its own choice stays.

use rustix::net::sockopt::{set_tcp_congestion, tcp_congestion};
use tokio::net::TcpStream;

/// Every Linux has it, and lets every user choose it.
const RENO: &str = "reno";

/// There is no path to model or to share: pacing would only cost CPU.
pub(super) fn set_for_local_peer(socket: &TcpStream) {
    _ = set_tcp_congestion(socket, RENO);
}

/// BBR can keep to the rate of a throttled link for half a minute after the throttling has ended.
/// All producers with `acks=all` would wait for that connection.
pub(super) fn set_for_follower(socket: &TcpStream) {
    if tcp_congestion(socket).is_ok_and(|name| name.starts_with("bbr")) {
        _ = set_tcp_congestion(socket, "cubic").or_else(|_| set_tcp_congestion(socket, RENO));
    }
}
