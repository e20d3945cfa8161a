//! The TCP congestion control of accepted connections, where the listener configures none. If the
//! system refuses a change, its own choice stays.

use tokio::net::TcpStream;

use super::system::{congestion_control, set_congestion_control};

/// Every Linux has it, and lets every user choose it.
const RENO: &str = "reno";

/// There is no path to model or to share: pacing would only cost CPU.
pub(super) fn set_for_local_peer(socket: &TcpStream) {
    _ = set_congestion_control(socket, RENO);
}

/// BBR can keep to the rate of a throttled link for half a minute after the throttling has ended.
/// All producers with `acks=all` would wait for that connection.
pub(super) fn set_for_follower(socket: &TcpStream) {
    if congestion_control(socket).is_some_and(|name| name.starts_with("bbr")) {
        _ = set_congestion_control(socket, "cubic")
            .or_else(|_| set_congestion_control(socket, RENO));
    }
}
