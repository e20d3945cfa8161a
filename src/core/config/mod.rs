//! Configuration: THE table of keys, values, loading and layering, what a server and a topic make
//! of them, what DescribeConfigs returns for them. Pure: text in, values out. Uses `base`.
//!
//! # Decisions
//! - The config table names every key. A Kafka key that Vltava does not need is ignored, with the
//!   reason. An unknown key gets a warning with the closest match, since reporters and tools have
//!   their own keys. Only an unknown `vltava.` key fails startup.

pub mod client_metrics;
pub mod connect;
pub mod describe;
pub mod docs;
pub mod dynamic;
pub mod endpoint;
pub mod group;
pub mod http;
pub mod jaas;
pub mod kerberos;
pub mod keys;
pub mod layers;
pub mod legacy;
mod listener;
pub mod load;
mod logins;
pub mod meta_properties;
pub mod mirror;
pub mod oauth;
pub mod oidc;
pub mod policy;
pub mod principals;
pub mod public_url;
pub mod registry;
pub mod retention;
mod roles;
pub mod sasl;
pub mod server;
pub mod share_group;
pub mod tier;
pub mod tls;
pub mod topic;
pub mod value;

pub use endpoint::{Endpoint, SecurityProtocol, Voter};
pub use keys::{groups::ShareGroupSettings, topics::TopicConfig};
pub use layers::{ConfigSource, Layers};
pub use listener::Listener;
pub use load::{Problem, Problems, Settings, Sources, warning::Warning};
pub use server::ServerConfig;
pub use share_group::ShareReset;
pub use topic::{CompressionType, TimestampType};
