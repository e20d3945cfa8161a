//! A broker of ours in a cluster that Apache Kafka's controllers lead (`vltava.takeover.join`): the way from
//! one system to the other broker by broker, without a stop.
//!
//! * [`follow_driver`]: the metadata log, read as an observer into a [`tail`], until our own controllers
//!   take over.
//! * [`transport_driver`]: the broker's and its clients' requests to the active controller.
//! * [`line_driver`]: a controller connection; [`commands`]: translated requests and responses.
//! * [`admission`]: whether this broker can serve there at all.
//! * [`disks_driver`]: whether these controllers are the ones that assigned its logs.
//!
//! Kafka's own metadata directory stays as it is, so that its broker can come back, until our controllers
//! have taken over.
//!
//! # A broker under Apache Kafka's controllers
//! 1. `takeover/join/follow_driver` fetches `__cluster_metadata` as an observer.
//!    `takeover/join/tail` buffers uncommitted records, `takeover/kafka/fold` builds images, and
//!    `quorum/observe/relay` publishes them as usual.
//! 2. The broker's controller requests go through `controller/drivers/transport_driver`, which
//!    `takeover/join/transport_driver` implements over Kafka's protocol. Client requests are
//!    forwarded in an Envelope (`server/forward`).
//! 3. When Vltava controllers respond at those addresses, an ordinary observer feeds the relay, and
//!    that transport closes.

mod admission;
mod commands;
mod disks_driver;
mod follow_driver;
mod join_driver;
mod line_driver;
mod tail;
mod transport_driver;

pub(crate) use disks_driver::check_disks;
pub(crate) use join_driver::Joined;

use crate::quorum::Address;

/// Who decides.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Lead {
    /// Nobody is known to.
    Unknown,
    /// A controller of Apache Kafka, and its epoch.
    At(Address, i32),
    /// Controllers of Vltava: they took over.
    Ours,
}

/// Whether this broker can join.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Verdict {
    /// Not all metadata is known yet.
    Open,
    Admitted,
    /// Why not, and what to do.
    Rejected(String),
}
