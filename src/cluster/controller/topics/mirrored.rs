//! Topics that are copies of another cluster's (`vltava mirror`): they have its ids, and every number
//! that is given out here begins above those of the source. Uses `config`.

use std::collections::BTreeMap;

use super::Placed;
use crate::{
    base::{ErrorCode, NodeId, Uuid},
    config::mirror::{CLIENT, ORIGIN, Origin, REPORT, SOURCE, STAGE, Stage, WATCH},
    controller::{command::ApiError, context::CommandContext},
    metadata::{ConfigResource, Record, ResourceType, configs::Properties},
};

/// What a topic with these keys is a copy of, if it is one.
pub(in crate::controller) fn origin(configs: &Properties) -> Result<Option<Origin>, ApiError> {
    let read = configs.get(ORIGIN).map(|text| text.parse());
    read.transpose().map_err(|text: String| ApiError::new(ErrorCode::InvalidConfig, text))
}

impl CommandContext<'_> {
    /// The id of a new copy, whose replicas will be `placed`.
    pub(super) fn copied_id(
        &self,
        origin: &Origin,
        configs: &Properties,
        placed: &[Placed],
    ) -> Result<Uuid, ApiError> {
        if self.image().configs().value(&ConfigResource::all_brokers(), STAGE).is_none() {
            let text = format!("{ORIGIN} is set by vltava mirror, and this cluster has no mirror.");
            return Err(ApiError::new(ErrorCode::InvalidConfig, text));
        }
        if !origin.leaves_headroom() {
            let text = format!("{ORIGIN}={origin} would exhaust leader epochs or producer ids.");
            return Err(ApiError::new(ErrorCode::InvalidConfig, text));
        }
        let id = origin.topic_id;
        if let Some(topic) = self.image().topics().by_id(id) {
            let text = format!("Topic '{}' already has the id {id}.", topic.name);
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
        }
        if let Some(kept) = self.image().management().deleted().get(&id) {
            let name = &kept.topic.name;
            let text = format!("The deleted topic '{name}' has the id {id}: purge it first.");
            return Err(ApiError::new(ErrorCode::InvalidConfig, text));
        }
        let brokers = || placed.iter().flat_map(|(replicas, _)| replicas);
        if let Some(broker) = brokers().find(|broker| self.sessions.may_have_copy(id, **broker)) {
            let text = format!(
                "Broker {broker} has not yet deleted the previous copy. If it is down, start it or \
                 unregister it."
            );
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
        }
        // Without compaction an earlier copy has the same records, so only these topics wait.
        if let Some(broker) = brokers().find(|broker| self.sessions.may_lack_inherited(**broker))
            && self.is_compacted(configs)
        {
            let text = format!(
                "Broker {broker} may have an earlier copy with keys that were deleted since. If it \
                 is down, start it or unregister it."
            );
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
        }
        Ok(id)
    }

    /// Has producer ids begin above those of the source, if they do not yet.
    pub(super) fn raised_producer_ids(&self, origin: &Origin) -> Option<Record> {
        let next = origin.producer_ids_from(self.image().next_producer_id())?;
        Some(Record::ProducerIds { broker: NodeId(-1), epoch: -1, next })
    }

    /// Stored credentials are only ever sent to the address that they were given for.
    pub(in crate::controller) fn check_mirror_source(
        &self,
        resource: &ConfigResource,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<(), ApiError> {
        let Some(Some(new)) = changes.get(SOURCE) else { return Ok(()) };
        let old = self.image().configs().keys_of(resource);
        if old.get(SOURCE) == Some(new) || !old.contains_key(CLIENT) || changes.contains_key(CLIENT)
        {
            return Ok(());
        }
        let text = format!(
            "Stored credentials are not sent to a new {SOURCE}: set {CLIENT} in the same request."
        );
        Err(ApiError::new(ErrorCode::InvalidConfig, text))
    }

    /// The command that gives a promotion up and the broker that completes it race: one of them loses.
    pub(in crate::controller) fn check_mirror_stage(
        &self,
        resource: &ConfigResource,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<(), ApiError> {
        let Some(Some(new)) = changes.get(STAGE) else { return Ok(()) };
        let old = self.image().configs().value(resource, STAGE);
        let (end, is_new_mirror) = (Stage::Ending.text(), changes.contains_key(SOURCE));
        let is_verdict = changes.get(REPORT).is_some_and(Option::is_some);
        let is_allowed = match old {
            _ if is_verdict => old == Some(Stage::Promoting.text()),
            Some(old) => old != end || new == end,
            None => is_new_mirror || self.image().configs().value(resource, WATCH).is_none(),
        };
        if is_allowed {
            return Ok(());
        }
        let text = format!("{STAGE} cannot change from {} to {new}.", old.unwrap_or("ended"));
        Err(ApiError::new(ErrorCode::InvalidConfig, text))
    }

    /// What a topic is a copy of stands in it from the start, until it is one no more.
    pub(in crate::controller) fn check_origin(
        &self,
        resource: &ConfigResource,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<(), ApiError> {
        let Some(Some(new)) = changes.get(ORIGIN) else { return Ok(()) };
        let old = self.image().configs().value(resource, ORIGIN);
        if resource.kind != ResourceType::Topic || old == Some(new) {
            return Ok(());
        }
        let text = format!("{ORIGIN} is set by vltava mirror when it creates a topic.");
        Err(ApiError::new(ErrorCode::InvalidConfig, text))
    }
}
