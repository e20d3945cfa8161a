//! VltavaManage: the balancer, decommissions and undelete.

use super::{Address, Admin, AdminError, ClientProperties, partitions::address};
use crate::{
    net::Steps,
    wire::manage::{self, ManageRequest, ManageResponse},
};

impl Admin {
    /// What it was created with.
    pub const fn properties(&self) -> &ClientProperties {
        &self.properties
    }

    /// A client of the same nodes with other properties.
    #[must_use]
    pub fn with_properties(&self, properties: ClientProperties) -> Self {
        Self { properties, ..self.manager() }
    }

    /// A client of the same nodes for [`Admin::manage`].
    #[must_use]
    pub fn manager(&self) -> Self {
        Self {
            bootstrap: self.bootstrap.clone(),
            properties: self.properties.clone(),
            open: None,
            others: Vec::new(),
            next: self.open.as_ref().map(|connection| connection.address.clone()),
            software: manage::SOFTWARE,
            steps: Steps::default(),
            ..*self
        }
    }

    /// A client of one broker for VltavaSync. As with a scrub, a broker that is down is a result.
    pub(super) fn sync_client(&self, broker: Address) -> Self {
        Self { software: manage::SOFTWARE, ..self.scrub_client(broker) }
    }

    /// From now on any node but `except` may be queried, so that a long wait outlasts the first
    /// one.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn learn_nodes(&mut self, except: i32) -> Result<(), AdminError> {
        let nodes = self.describe_cluster(false).await?.brokers;
        let (left_out, others): (Vec<_>, Vec<_>) =
            nodes.iter().partition(|n| n.broker_id == except);
        self.bootstrap.extend(others.iter().filter_map(|node| address(node).ok()));
        let left_out: Vec<_> = left_out.iter().filter_map(|node| address(node).ok()).collect();
        if !others.is_empty() {
            self.bootstrap.retain(|at| !left_out.contains(at));
            self.open.take_if(|connection| left_out.contains(&connection.address));
        }
        Ok(())
    }

    /// Sends `request`, and returns the state after it.
    ///
    /// # Errors
    /// See [`AdminError`]; `Unsupported` from Apache Kafka.
    pub async fn manage(&mut self, request: &ManageRequest) -> Result<ManageResponse, AdminError> {
        let response = self.call(request, |r| r.error_code).await?;
        AdminError::check(response.error_code, response.error_message.clone())?;
        Ok(response)
    }
}
