//! Sockets, connections and requests.

use super::row::{ONE_POOL, keys};

/// Why keys are `unused`.
const SETUP: &str =
    "the connection timeout is 10 s for nodes and `replica.socket.timeout.ms` for followers";

keys! {
    /// Sockets, connections and requests.
    pub struct NetConfig;

    /// Send buffer of a server socket in bytes. If -1 or not set, the OS tunes it; Kafka applies
    /// this default, which sends a fetch response in chunks of about 200 KB.
    "socket.send.buffer.bytes": int(102_400) => send_buffer_bytes: i32;
    /// Receive buffer of a server socket in bytes. If -1 or not set, the OS tunes it; Kafka applies
    /// this default.
    "socket.receive.buffer.bytes": int(102_400) => receive_buffer_bytes: i32;
    /// Maximum request size in bytes; a larger one closes the connection.
    "socket.request.max.bytes": int(104_857_600).min(1) => request_max_bytes: usize;
    /// Maximum number of pending connections in the listen backlog.
    "socket.listen.backlog.size": int(50).min(1) => backlog: i32;
    /// Initial timeout, in milliseconds, for connecting to another node.
    "socket.connection.setup.timeout.ms": long(10_000).unused(SETUP);
    /// Maximum connection timeout, in milliseconds, after repeated failures.
    "socket.connection.setup.timeout.max.ms": long(30_000).unused(SETUP);
    /// TCP congestion control of accepted connections, such as `reno`. When not set: the OS
    /// default, and `reno` for peers on the same host. Can be set per listener.
    "vltava.listener.tcp.congestion.control": string();
    /// Time, in microseconds, that one thread busy-polls before sleeping, for a client that sends
    /// its next small request right after each response; 0 disables polling.
    "vltava.listener.spin.us": int(100).range(0, 1000) => spin_us: usize;
    /// Maximum number of concurrent connections; can be set per listener.
    "max.connections": int(2_147_483_647).min(0).listener_limit();
    /// Maximum number of connections per IP address; 0 only with
    /// `max.connections.per.ip.overrides`.
    "max.connections.per.ip": int(2_147_483_647).min(0).cluster_wide()
        => max_connections_per_ip: usize;
    /// Exceptions to `max.connections.per.ip`, as `host:count` pairs.
    "max.connections.per.ip.overrides": string("").cluster_wide();
    /// Maximum number of new connections per second; can be set per listener.
    "max.connection.creation.rate": int(2_147_483_647).min(0).listener_limit();
    /// Idle time, in milliseconds, after which a connection is closed; more than
    /// `connection.failed.authentication.delay.ms`, or negative for never.
    "connections.max.idle.ms": long(600_000) => connections_max_idle_ms: i64;
    /// Delay, in milliseconds, before a connection that failed to authenticate is closed.
    "connection.failed.authentication.delay.ms": int(100).min(0)
        => failed_authentication_delay_ms: i32;
    /// Timeout, in milliseconds, for requests to another node.
    "request.timeout.ms": int(30_000) => request_timeout_ms: i32;
    /// Memory in bytes for requests, responses, tiered storage and compaction together; less than
    /// 64 MiB counts as that. -1 means half of the cgroup's memory limit or a quarter of the host's
    /// memory, and at most 704 MiB.
    "vltava.memory.budget.bytes": long(-1).min(-1);
    /// Bytes of queued requests at which reading pauses; at least `socket.request.max.bytes`. -1
    /// means a share of `vltava.memory.budget.bytes` (no limit in Kafka).
    "queued.max.request.bytes": long(-1) => queued_max_request_bytes: i64;
    /// Memory in bytes for large responses and for tiered records that are being sent. Unless set,
    /// it scales with `vltava.memory.budget.bytes`. Past it, Fetch and Metadata requests wait, and a
    /// request that describes configs, groups, offsets, producers or transactions gets
    /// INVALID_REQUEST for its remaining entries. The configs of each topic are still returned once.
    "vltava.response.memory.max.bytes": long(268_435_456).min(1_048_576);
    /// Number of queued requests at which reading pauses.
    "queued.max.requests": int(500).min(1)
        .unused("the request queue is limited in bytes, by `queued.max.request.bytes`");
    /// Network threads for each listener.
    "num.network.threads": int(3).min(1).pool().unused(ONE_POOL);
    /// Threads that process requests and wait for disks.
    "num.io.threads": int(8).min(1).pool().unused(ONE_POOL);
    /// Size of the pool for background work.
    "background.threads": int(10).min(1).pool().unused(ONE_POOL);
    /// Maximum size, in bytes, of a client metrics push, before and after decompression. Client
    /// metrics are requested only if `vltava.http.listener`, which exposes them, is set.
    "telemetry.max.bytes": int(1_048_576).min(1).broker() => telemetry_max_bytes: usize;
}
