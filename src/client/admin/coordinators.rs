//! One request about many groups to each coordinator. It is not retried and reports no error: the
//! caller queries a missing group alone, which waits for a moving coordinator, knows older
//! versions, and names what is wrong.

use std::collections::BTreeMap;

use super::{Address, Admin, AdminError, KeyType};
use crate::{
    base::ErrorCode,
    wire::{Request, api::groups::FindCoordinatorRequest},
};

/// Groups in one request. Their offsets must fit into one response.
const GROUPS_MAX: usize = 500;

/// The coordinators of some groups, by group id.
#[derive(Debug, Default)]
pub struct Coordinators(BTreeMap<String, (i32, Address)>);

impl Coordinators {
    /// Those that are known at once; none of Kafka before 3.0.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn find(admin: &mut Admin, ids: &[String]) -> Result<Self, AdminError> {
        let mut found = BTreeMap::new();
        for ids in ids.chunks(GROUPS_MAX).filter(|_| ids.len() > 1) {
            let request = FindCoordinatorRequest {
                key: ids.first().cloned().unwrap_or_default(),
                key_type: 0,
                coordinator_keys: ids.to_vec(),
            };
            let response = admin.call(&request, |_| ErrorCode::None).await?;
            for c in response.coordinators.into_iter().filter(|c| c.error_code == ErrorCode::None) {
                found.extend(
                    u16::try_from(c.port).ok().map(|port| (c.key, (c.node_id, (c.host, port)))),
                );
            }
        }
        Ok(Self(found))
    }

    /// The id and address of the coordinator of `group`.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn of(&self, admin: &mut Admin, group: &str) -> Result<(i32, Address), AdminError> {
        match self.0.get(group) {
            Some(known) => Ok(known.clone()),
            None => admin.coordinator(KeyType::Group, group).await,
        }
    }

    /// The responses to a `request` about the groups of each coordinator.
    pub async fn call<R: Request>(
        &self,
        admin: &mut Admin,
        request: impl Fn(Vec<String>) -> R,
    ) -> Vec<R::Response> {
        let mut by_node: BTreeMap<&Address, Vec<String>> = BTreeMap::new();
        for (id, (_, address)) in &self.0 {
            by_node.entry(address).or_default().push(id.clone());
        }
        let mut responses = Vec::new();
        for (node, ids) in by_node {
            for ids in ids.chunks(GROUPS_MAX) {
                let Ok(Some(response)) = admin.call_once(node, &request(ids.to_vec())).await else {
                    break;
                };
                responses.push(response);
            }
        }
        responses
    }

    /// Only the groups for which `keep` holds.
    #[must_use]
    pub fn only(&self, keep: impl Fn(&str) -> bool) -> Self {
        Self(
            self.0
                .iter()
                .filter(|(id, _)| keep(id))
                .map(|(id, at)| (id.clone(), at.clone()))
                .collect(),
        )
    }
}
