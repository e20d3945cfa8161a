//! VltavaTier: the state of tiered storage on each broker.

use futures::future::join_all;

use super::{Admin, AdminError, partitions::address};
use crate::{
    partial::{Gaps, Partial},
    wire::tier::{TierRequest, TierResponse, action},
};

/// The response of each live broker by its id, with a gap for each fenced one.
type Responses = Partial<Vec<(i32, Result<TierResponse, AdminError>)>>;

impl Admin {
    /// Sends `request` to any broker. `self` is from [`Admin::manager`].
    ///
    /// # Errors
    /// As [`Admin::call`], and the broker's.
    pub async fn tier(&mut self, request: &TierRequest) -> Result<TierResponse, AdminError> {
        let response = self.call(request, |r| r.error_code).await?;
        AdminError::check(response.error_code, response.error_message.clone())?;
        Ok(response)
    }

    /// What each live broker says. With `probes` it first tries its bucket.
    ///
    /// # Errors
    /// The brokers cannot be listed.
    pub async fn tier_states(&mut self, probes: bool) -> Result<Responses, AdminError> {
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
    pub async fn tier_of_all(&mut self, request: &TierRequest) -> Result<Responses, AdminError> {
        let mut fenced = Gaps::new();
        let brokers = self.all_nodes().await?.accept(&mut fenced);
        let send = |broker| {
            let mut client = self.manager();
            async move {
                let response = client.call_node(&address(broker)?, request).await?;
                AdminError::check(response.error_code, response.error_message.clone())
                    .map(|()| response)
            }
        };
        let responses = join_all(brokers.iter().map(send)).await;
        let ids = brokers.iter().map(|broker| broker.broker_id);
        Ok(Partial::new(ids.zip(responses).collect(), fenced))
    }
}
