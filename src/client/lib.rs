//! The client that data tools stand on: producers, consumers and share consumers by Java's
//! properties, over our own connections and schemas. Uses `wire`, `net` and `record`.
//!
//! It parses no arguments and prints nothing.
//!
//! * [`admin`]: the admin client; [`partial`]: a result with what it lacks.
//! * [`diagnosis`]: the findings of `doctor`.
//! * [`cluster`]: who leads what, and connections to them; [`connection`]: one of them.
//! * [`producer`]: takes records; `batches` gathers them, `sender` sends them, `transactions`.
//! * [`consumer`]: gives records; `fetcher` gets them, `positions` knows where to begin,
//!   `group` shares partitions with others.
//! * [`range`]: reads from given offsets, without a consumer.
//! * [`share`]: acquires records one by one (KIP-932).
//! * [`fetched`]: records as they came; [`settings`]: Java's properties; [`sensors`]: its metrics.
//! * [`bootstrap`], [`pattern`]: addresses and topic patterns as Java's clients read them.
//!
//! # Decisions
//! - The tools use our own client (`src/client`) over our schemas: `confluent-kafka` 1.0, native
//!   and maintained, has no share consumer, and 385,000 lines to build.

#![cfg_attr(not(test), warn(clippy::unwrap_used, clippy::expect_used, clippy::disallowed_methods))]

pub use vltava_transport::{base, config, metadata, net, os, record, sched, security, wire};

pub mod admin;
mod batches;
pub mod bootstrap;
pub mod cluster;
mod connection;
pub mod consumer;
pub mod coordinator_records;
pub mod diagnosis;
pub mod fetched;
mod fetcher;
pub mod files;
mod group;
pub mod notice;
pub mod partial;
pub mod partitioner;
pub mod pattern;
mod positions;
pub mod producer;
pub mod range;
mod sender;
pub(crate) mod sensors;
pub mod settings;
pub mod share;
mod transactions;

use std::sync::{Arc, LazyLock};

use crate::{
    base::{ErrorCode, ports::Clock as _},
    net::NetError,
    os::OsClock,
    wire::frame::ApiKey,
};

/// Where a node is: host and port.
type Address = (String, u16);

/// A partition, by the name of its topic.
pub type Partition = (Arc<str>, i32);

/// The time in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    static CLOCK: LazyLock<OsClock> = LazyLock::new(OsClock::new);
    CLOCK.now().wall_ms
}

/// Why a client does not do what it should.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// What the user gave cannot be used.
    #[error("{0}")]
    Usage(String),
    /// A node cannot be reached, or breaks off: another attempt may help.
    #[error("{0}")]
    Network(String),
    /// Time is up.
    #[error("{0}")]
    TimedOut(String),
    /// The node does not know the API, or no version of it that this client does.
    #[error("the node does not support {0}{hint}", hint = hint(*.0))]
    Unsupported(ApiKey),
    /// The node does not let this client in, or this client does not believe the node.
    #[error("{why}")]
    NotLetIn {
        /// Java's exception.
        class: &'static str,
        /// What is wrong.
        why: String,
    },
    /// The response is an error.
    #[error("{}{}", .code.name(), .message.as_deref().map_or(String::new(), |m| format!(": {m}")))]
    Rejected {
        /// Its code.
        code: ErrorCode,
        /// The server's text.
        message: Option<String>,
    },
}

/// What came with an API that old brokers lack.
fn hint(key: ApiKey) -> &'static str {
    match key {
        ApiKey::ShareGroupHeartbeat | ApiKey::ShareFetch => {
            ": share groups need Kafka 4.2 or newer"
        }
        _ => "",
    }
}

impl ClientError {
    /// An error that a response carries, if it carries one.
    fn check(code: ErrorCode, message: Option<String>) -> Result<(), Self> {
        match code {
            ErrorCode::None => Ok(()),
            code => Err(Self::Rejected { code, message }),
        }
    }

    /// Whether the same may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Network(_) => true,
            Self::Rejected { code, .. } => code.is_retriable(),
            Self::Usage(_) | Self::TimedOut(_) | Self::Unsupported(_) | Self::NotLetIn { .. } => {
                false
            }
        }
    }

    /// The name of Java's exception for it.
    pub fn java_class(&self) -> String {
        let class = match self {
            Self::Usage(_) => return "org.apache.kafka.common.KafkaException".to_owned(),
            Self::Network(_) => "Network".to_owned(),
            Self::NotLetIn { class, .. } => (*class).to_owned(),
            Self::TimedOut(_) => "Timeout".to_owned(),
            Self::Unsupported(_) => "UnsupportedVersion".to_owned(),
            Self::Rejected { code: ErrorCode::RequestTimedOut, .. } => "Timeout".to_owned(),
            Self::Rejected { code: ErrorCode::MessageTooLarge, .. } => "RecordTooLarge".to_owned(),
            Self::Rejected { code, .. } => format!("{code:?}").replace("Exception", ""),
        };
        format!("org.apache.kafka.common.errors.{class}Exception")
    }
}

impl From<NetError> for ClientError {
    fn from(e: NetError) -> Self {
        match e.authentication() {
            Some(class) => Self::NotLetIn { class, why: e.to_string() },
            None => Self::Network(e.to_string()),
        }
    }
}
