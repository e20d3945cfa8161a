//! The current values, which are shown beside the form that changes them.

use std::time::Duration;

use maud::{Markup, html};
use tokio::time::timeout;

use super::topics::existing;
use crate::{
    Page, Viewer,
    admin::{AdminError, configs::Kind},
    brokers::settings,
    cluster::unavailable,
    layout::{count, needs},
    metadata::acls::{Operation, ResourceKind},
    query::Query,
};

/// The form works without these values, so it does not wait long for them.
const LOOKUP_WITHIN: Duration = Duration::from_secs(2);

impl Page {
    /// `None` for a form whose fields or preview have them.
    pub(super) async fn current_values(
        &self,
        viewer: &Viewer,
        form: &str,
        input: &Query,
    ) -> Option<Markup> {
        let topic = input.given("topic").filter(|topic| viewer.can_see_topic(topic))?;
        let lookup = async {
            match form {
                "configure-topic" => self.current_configs(viewer, topic).await.map(Some),
                "produce" => self.current_schemas(viewer, topic).await.map(Some),
                _ => Ok(None),
            }
        };

        let late = |_| Err(unavailable("The brokers did not respond in time.".to_owned()));
        let found = timeout(LOOKUP_WITHIN, Box::pin(lookup)).await.unwrap_or_else(late);
        found.unwrap_or_else(|e| Some(html! { p.unknown { "Current values are unknown: " (e) } }))
    }

    async fn current_configs(&self, viewer: &Viewer, name: &str) -> Result<Markup, AdminError> {
        let mut admin = self.admin()?;
        let topic = existing(&mut admin, name).await?;
        let configs = match viewer.may(Operation::DescribeConfigs, ResourceKind::Topic, name) {
            true => settings(&admin.configs(Kind::Topic, name, false).await?),
            false => needs("DescribeConfigs on the topic"),
        };
        Ok(html! {
            h2 { "Current settings" }
            p { (name) " has " (count(topic.partitions.len(), "partition")) "." }
            (configs)
        })
    }
}
