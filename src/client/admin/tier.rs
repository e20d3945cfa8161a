//! VltavaTier: the state of tiered storage on each broker.

use futures::future::join_all;

use super::{Admin, AdminError, partitions::address};
use crate::wire::tier::{TierRequest, TierResponse, action};

impl Admin {
    /// Sends `request` to any broker. `self` is from [`Admin::manager`].
    ///
    /// # Errors
    /// As [`Admin::ask`], and the broker's.
    pub async fn tier(&mut self, request: &TierRequest) -> Result<TierResponse, AdminError> {
        let response = self.ask(request, |r| r.error_code).await?;
        AdminError::check(response.error_code, response.error_message.clone())?;
        Ok(response)
    }

    /// What each live broker says. With `probes` it first tries its bucket.
    ///
    /// # Errors
    /// The brokers cannot be listed.
    pub async fn tier_states(
        &mut self,
        probes: bool,
    ) -> Result<Vec<(i32, Result<TierResponse, AdminError>)>, AdminError> {
        let request = TierRequest {
            action: if probes { action::PROBE } else { action::STATUS },
            ..Default::default()
        };
        self.tier_of_all(&request).await
    }

    /// Sends `request` to each live broker.
    ///
    /// # Errors
    /// The brokers cannot be listed.
    pub async fn tier_of_all(
        &mut self,
        request: &TierRequest,
    ) -> Result<Vec<(i32, Result<TierResponse, AdminError>)>, AdminError> {
        let brokers = self.describe_cluster(false).await?.brokers;
        let ask = |broker| {
            let mut client = self.manager();
            async move {
                let response = client.ask_node(&address(broker)?, request).await?;
                AdminError::check(response.error_code, response.error_message.clone())
                    .map(|()| response)
            }
        };
        let responses = join_all(brokers.iter().map(ask)).await;
        Ok(brokers.iter().map(|broker| broker.broker_id).zip(responses).collect())
    }
}
