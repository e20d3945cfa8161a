//! Kafka Connect: connectors, their tasks and traces. The forms are in `actions/connectors`.
//!
//! Connect has no ACLs, and its REST API returns passwords. So the console is not a proxy: it
//! authorizes each request itself, sends fixed requests to configured workers ([`workers`]), and shows
//! only what is on a list ([`redact`]).

mod redact;
pub(crate) mod status;
mod view;
pub(crate) mod workers;

use std::sync::Arc;

use self::workers::Workers;
use crate::{
    Page,
    admin::AdminError,
    config::{connect::Connect, http::CONNECT},
    query::link,
};

/// `page` with the Connect clusters of `config`.
#[must_use]
pub fn attach(page: Page, config: Option<Connect>) -> Page {
    let Some(config) = config.map(Arc::new) else { return page };
    let connect = config.clusters.iter().map(|(name, urls)| Workers::new(name, urls, &config));
    Page { connect: connect.collect(), ..page }
}

pub(crate) fn connector_link(cluster: &str, connector: &str) -> String {
    link("/connector", &[("cluster", cluster), ("name", connector)])
}

impl Page {
    /// The only cluster needs no name.
    pub(crate) fn connect_cluster(&self, name: &str) -> Result<&Workers, AdminError> {
        let is_implied = name.is_empty() && self.connect.len() == 1;
        let found = self.connect.iter().find(|workers| is_implied || workers.cluster == name);
        found.ok_or_else(|| {
            AdminError::Usage(format!(
                "No Connect cluster is named \"{name}\": use a name from {CONNECT}urls."
            ))
        })
    }
}
