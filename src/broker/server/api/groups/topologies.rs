//! StreamsGroupTopologyDescriptionUpdate (KIP-1331): on request, an app reports what nodes its
//! topology has (`GroupCoordinatorService.streamsGroupTopologyDescriptionUpdate`).

use std::sync::Arc;

use super::streams::enabled;
use crate::{
    base::ErrorCode,
    coordinator::{
        Coordinators,
        group::{
            calls::{Call, Reply},
            streams::calls::DescribeTopologyCall,
        },
        runtime::calls::expect_reply,
    },
    server::context::{Broker, Caller},
    wire::api::streams_groups::{
        StreamsGroupTopologyDescriptionUpdateRequest as Request,
        StreamsGroupTopologyDescriptionUpdateResponse as Response, StreamsNode,
        StreamsTopologyDescription,
    },
};

/// The coordinator memory a description may take, in bytes: enough for several thousand nodes.
const BYTES_MAX: usize = 1 << 20;

// Whether StreamsGroupDescribe gives a description (`StreamsGroupTopologyDescriptionStatus`).
pub(crate) const NOT_REQUESTED: i8 = 0;
pub(crate) const NOT_STORED: i8 = 1;
pub(crate) const NOT_TO_BE_HAD: i8 = 2;
pub(crate) const AVAILABLE: i8 = 3;

/// StreamsGroupTopologyDescriptionUpdate.
pub(crate) async fn update(broker: &Broker, _caller: &Caller, request: Request) -> Response {
    let is_on = broker.settings.streams.topology_description_plugin.is_some();
    let (error_code, error_message) = match check(&request) {
        _ if !enabled(broker) => (ErrorCode::UnsupportedVersion, None),
        _ if !is_on => {
            let text = "The broker has no streams group topology description plugin configured: \
                        set group.streams.topology.description.plugin.class.";
            (ErrorCode::UnsupportedVersion, Some(text.to_owned()))
        }
        Err((error, text)) => (error, Some(text)),
        Ok(()) => broker.groups.describe_topology(request).await,
    };
    Response { error_code, error_message, ..Default::default() }
}

impl Coordinators {
    async fn describe_topology(&self, request: Request) -> (ErrorCode, Option<String>) {
        let partition = self.partition_of(&request.group_id);
        let call = DescribeTopologyCall {
            group: request.group_id.into(),
            member_id: request.member_id.into(),
            epoch: request.topology_epoch,
            description: Arc::new(request.topology_description),
        };
        let result = self.call(partition, Call::DescribeTopology(call)).await;
        expect_reply!(result, Reply::DescribeTopology, |error| (error, None))
    }
}

/// # Errors
/// `InvalidRequest`, `StreamsTopologyDescriptionUpdateFailed`.
fn check(request: &Request) -> Result<(), (ErrorCode, String)> {
    let invalid = |text: String| Err((ErrorCode::InvalidRequest, text));
    if request.member_id.trim().is_empty() {
        return invalid("MemberId can't be empty.".to_owned());
    } else if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.".to_owned());
    }
    let description = &request.topology_description;
    if let Some(node) = nodes(description).find(|node| !(1..=3).contains(&node.node_type)) {
        return invalid(format!("Unknown topology node type: {}", node.node_type));
    }
    let bytes = size(description);
    if bytes > BYTES_MAX {
        let text = format!("The description has {bytes} bytes; the limit is {BYTES_MAX}.");
        return Err((ErrorCode::StreamsTopologyDescriptionUpdateFailed, text));
    }
    Ok(())
}

fn nodes(description: &StreamsTopologyDescription) -> impl Iterator<Item = &StreamsNode> {
    let of_stores = description.global_stores.iter().flat_map(|s| [&s.source, &s.processor]);
    description.subtopologies.iter().flat_map(|sub| &sub.nodes).chain(of_stores)
}

/// The topics that a description names.
pub(crate) fn topics_named(
    description: &StreamsTopologyDescription,
) -> impl Iterator<Item = &String> {
    nodes(description).flat_map(|node| node.source_topics.iter().chain(&node.sink_topic))
}

/// What it takes in memory, about.
fn size(description: &StreamsTopologyDescription) -> usize {
    let text = |text: &String| size_of::<String>() + text.len();
    let node = |node: &StreamsNode| {
        let names = node.source_topics.iter().chain(&node.stores).chain(&node.successors);
        let others = names.chain(&node.sink_topic).map(text).sum::<usize>();
        size_of::<StreamsNode>() + node.name.len() + others
    };
    description.subtopologies.iter().map(|sub| text(&sub.subtopology_id)).sum::<usize>()
        + nodes(description).map(node).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::streams_groups::StreamsSubtopologyDescription;

    #[test]
    fn only_descriptions_of_known_nodes_and_a_sane_size_are_taken() {
        let request = |nodes: Vec<StreamsNode>| Request {
            group_id: "g".into(),
            member_id: "m".into(),
            topology_description: StreamsTopologyDescription {
                subtopologies: vec![StreamsSubtopologyDescription {
                    subtopology_id: "0".into(),
                    nodes,
                }],
                ..Default::default()
            },
            ..Default::default()
        };
        let node = |node_type, name: &str| StreamsNode {
            name: name.into(),
            node_type,
            ..Default::default()
        };
        let refused = |request: &Request| check(request).err().map(|(error, _)| error);
        assert_eq!(refused(&request(vec![node(1, "a"), node(3, "b")])), None);
        assert_eq!(refused(&request(vec![node(9, "a")])), Some(ErrorCode::InvalidRequest));
        let nobody = Request { member_id: " ".into(), ..request(vec![]) };
        assert_eq!(refused(&nobody), Some(ErrorCode::InvalidRequest));
        let many = vec![node(2, &"n".repeat(100)); 10_000];
        assert_eq!(
            refused(&request(many)),
            Some(ErrorCode::StreamsTopologyDescriptionUpdateFailed)
        );
    }
}
