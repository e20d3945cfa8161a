//! Creating, altering and deleting topics. Metadata and DescribeTopicPartitions authorize inline.

use std::sync::Arc;

use super::{Access, Gated, Guarded, Verdict, mirror, partly, take_denied};
use crate::{
    base::{
        ErrorCode::{self, TopicAuthorizationFailed},
        Uuid,
    },
    metadata::acls::{Operation, ResourceKind},
    wire::api::{
        metadata::{
            DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, MetadataRequest,
            MetadataResponse,
        },
        topics::{
            CreatableTopicResult, CreatePartitionsRequest, CreatePartitionsResponse,
            CreatePartitionsTopicResult, CreateTopicsRequest, CreateTopicsResponse,
            DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse,
        },
    },
};

impl Gated for MetadataRequest {
    fn rejection(&self, _: &Access) -> Option<MetadataResponse> {
        None
    }
}

impl Guarded for DescribeTopicPartitionsRequest {
    fn guard(&mut self, _: &Arc<Access>) -> Verdict<DescribeTopicPartitionsResponse> {
        Verdict::Pass
    }
}

impl Guarded for CreateTopicsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<CreateTopicsResponse> {
        let denied =
            take_denied(&mut self.topics, |t| access.cluster_or_topic(Operation::Create, &t.name));
        let copies = take_denied(&mut self.topics, |t| {
            let keys = t.configs.iter().map(|c| (c.name.as_str(), c.value.as_deref()));
            access.may_change_mirror(&keys.collect::<Vec<_>>())
        });
        let protected = take_denied(&mut self.topics, |t| {
            let keys = t.configs.iter().map(|c| (c.name.as_str(), c.value.as_deref()));
            access.may_protect(&t.name, &keys.collect::<Vec<_>>())
        });
        let copies = copies.into_iter().map(|topic| (topic, mirror::DENIED));
        let reserved = copies.chain(protected.into_iter().map(|t| (t, super::registry::DENIED)));
        let access = Arc::clone(access);
        Verdict::Partly(Box::new(move |response: &mut CreateTopicsResponse| {
            let made = response.topics.iter_mut().filter(|t| t.error_code == ErrorCode::None);
            for topic in made.filter(|t| !access.topic(Operation::DescribeConfigs, &t.name)) {
                topic.topic_config_error_code = TopicAuthorizationFailed;
                (topic.num_partitions, topic.replication_factor) = (-1, -1);
                topic.configs = topic.configs.as_ref().map(|_| Vec::new());
            }
            response.topics.extend(reserved.map(|(topic, why)| CreatableTopicResult {
                name: topic.name,
                error_code: ErrorCode::ClusterAuthorizationFailed,
                error_message: Some(why.to_owned()),
                ..Default::default()
            }));
            response.topics.extend(denied.into_iter().map(|topic| CreatableTopicResult {
                name: topic.name,
                error_code: TopicAuthorizationFailed,
                error_message: Some("Authorization failed.".to_owned()),
                ..Default::default()
            }));
        }))
    }
}

impl Guarded for CreatePartitionsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<CreatePartitionsResponse> {
        let denied = take_denied(&mut self.topics, |t| access.topic(Operation::Alter, &t.name));
        partly(denied, |response: &mut CreatePartitionsResponse, denied| {
            response.results.extend(denied.into_iter().map(|topic| CreatePartitionsTopicResult {
                name: topic.name,
                error_code: TopicAuthorizationFailed,
                error_message: None,
            }));
        })
    }
}

impl Guarded for DeleteTopicsRequest {
    /// The handler authorizes topics that are named by id: it may have to wait until it knows them.
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DeleteTopicsResponse> {
        let may = |name: &str| access.cluster_or_topic(Operation::Delete, name);
        let old = take_denied(&mut self.topic_names, |name| may(name));
        let mut denied: Vec<_> = old.into_iter().map(|name| (Some(name), Uuid::ZERO)).collect();
        let new = take_denied(&mut self.topics, |t| t.name.as_deref().is_none_or(may));
        denied.extend(new.into_iter().map(|topic| (topic.name, topic.topic_id)));
        // Describe is enough to learn that a topic does not exist.
        let is_absent = |name: &str| {
            access.can_see(ResourceKind::Topic, name) && access.image.topics().id_of(name).is_none()
        };
        let denied = denied.into_iter().map(|(name, topic_id)| {
            let error_code = match name.as_deref().is_some_and(is_absent) {
                true => ErrorCode::UnknownTopicOrPartition,
                false => TopicAuthorizationFailed,
            };
            DeletableTopicResult { name, topic_id, error_code, ..Default::default() }
        });
        partly(denied.collect(), |response: &mut DeleteTopicsResponse, denied| {
            response.responses.extend(denied);
        })
    }
}
