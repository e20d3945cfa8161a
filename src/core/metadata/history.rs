//! The identity of a metadata history. The cluster id is not enough: controllers that were
//! formatted again start an unrelated log under the same one.
//!
//! It is stored as a config of `__cluster_metadata`, a topic that no client can see or create.
//! Older versions keep it in their snapshots, so it needs no feature level.

use std::{fmt, str::FromStr};

use super::{ConfigResource, Image, Record};
use crate::base::Uuid;

const TOPIC: &str = "__cluster_metadata";
const KEY: &str = "vltava.history";

/// See the file's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct History {
    /// How many recoveries came before it.
    pub generation: u32,
    /// Unique.
    pub id: Uuid,
}

impl History {
    /// The history of `image`; `None` until a controller of this version has been active.
    #[must_use]
    pub fn of(image: &Image) -> Option<Self> {
        image.configs().value(&Self::resource(), KEY)?.parse().ok()
    }

    /// The record that stores it.
    #[must_use]
    pub fn record(self) -> Record {
        let resource = Self::resource();
        Record::Config { resource, key: KEY.to_owned(), value: Some(self.to_string()) }
    }

    pub(super) fn resource() -> ConfigResource {
        ConfigResource::topic(TOPIC)
    }

    /// Whether `resource` holds the history, and no user's configs.
    #[must_use]
    pub fn is_stored_in(resource: &ConfigResource) -> bool {
        *resource == Self::resource()
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.generation, self.id)
    }
}

impl FromStr for History {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.split_once('.');
        let parsed = parts.and_then(|(n, id)| n.parse().ok().zip(id.parse().ok()));
        parsed.map(|(generation, id)| Self { generation, id }).ok_or("expected GENERATION.ID")
    }
}
