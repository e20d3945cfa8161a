//! ApiVersions: what this listener speaks, from the table of APIs, and the cluster's features.

use crate::{
    base::ErrorCode,
    metadata::{
        Image,
        features::{self, RECORDS_VERSION},
    },
    server::{
        api::ROWS,
        context::{Admin, Caller, Role},
    },
    wire::{
        api::versions::{
            ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey,
            SupportedFeatureKey,
        },
        frame::ApiKey,
        manage, scrub,
    },
};

/// Letters and digits, with `-` and `.` within (KIP-511).
fn valid_software(text: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    edge(text.chars().next()) && edge(text.chars().next_back()) && text.chars().all(inner)
}

/// ApiVersions.
pub(crate) fn api_versions(
    node: &dyn Admin,
    caller: &Caller,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    if caller.version >= 3
        && !(valid_software(&request.client_software_name)
            && valid_software(&request.client_software_version))
    {
        return ApiVersionsResponse { error_code: ErrorCode::InvalidRequest, ..Default::default() };
    }
    if let Some(error_code) = mistaken(node, caller, &request) {
        return ApiVersionsResponse { error_code, ..Default::default() };
    }
    let image = node.image();
    let finalized = image.features().iter().filter(|(name, _)| &***name != RECORDS_VERSION);
    ApiVersionsResponse {
        error_code: ErrorCode::None,
        api_keys: ROWS
            .iter()
            .filter(|r| r.is_served_by(node.role()) && is_on(r.key, node, &image))
            .filter(|r| match r.key {
                ApiKey::VltavaScrub => request.client_software_name == scrub::SOFTWARE,
                ApiKey::VltavaSchemas => false,
                ApiKey::VltavaManage
                | ApiKey::VltavaTier
                | ApiKey::VltavaPasswords
                | ApiKey::VltavaSync => request.client_software_name == manage::SOFTWARE,
                _ => true,
            })
            .map(advertised)
            .collect(),
        throttle_time_ms: 0,
        // Clients below version 4 cannot read a lowest level of 0.
        supported_features: features::supported_of_kafka()
            .filter(|(_, range)| caller.version >= 4 || range.min > 0)
            .map(|(name, range)| SupportedFeatureKey {
                name: name.to_owned(),
                min_version: range.min,
                max_version: range.max,
            })
            .collect(),
        finalized_features_epoch: image.position.offset,
        finalized_features: finalized
            .map(|(name, level)| FinalizedFeatureKey {
                name: name.to_string(),
                max_version_level: level,
                min_version_level: level,
            })
            .collect(),
        zk_migration_ready: false,
    }
}

/// Whether the client takes this node for another: its addresses are those of a cluster that is gone, and it
/// has to rebootstrap (KIP-1242). As in Kafka, controllers do not check.
fn mistaken(node: &dyn Admin, caller: &Caller, request: &ApiVersionsRequest) -> Option<ErrorCode> {
    if caller.version < 5 {
        return None;
    }
    match (&request.cluster_id, request.node_id) {
        (None, -1) => None,
        (None, _) | (Some(_), -1) => Some(ErrorCode::InvalidRequest),
        _ if node.role() != Role::Broker => None,
        (Some(cluster), id) if cluster == node.cluster_id() && id == node.node_id().0 => None,
        _ => Some(ErrorCode::RebootstrapRequired),
    }
}

/// Consumer, share and streams groups exist once their features are finalized; clients must send
/// their metrics where somebody may read them, as in Kafka.
fn is_on(key: ApiKey, node: &dyn Admin, image: &Image) -> bool {
    let feature = match key {
        ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry => {
            return node.settings().http_listener.is_some();
        }
        ApiKey::ConsumerGroupHeartbeat | ApiKey::ConsumerGroupDescribe => features::GROUP_VERSION,
        ApiKey::ShareGroupHeartbeat
        | ApiKey::ShareGroupDescribe
        | ApiKey::ShareFetch
        | ApiKey::ShareAcknowledge
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::AlterShareGroupOffsets
        | ApiKey::DeleteShareGroupOffsets => features::SHARE_VERSION,
        ApiKey::StreamsGroupHeartbeat
        | ApiKey::StreamsGroupDescribe
        | ApiKey::StreamsGroupTopologyDescriptionUpdate => features::STREAMS_VERSION,
        _ => return true,
    };
    image.features().level(feature) >= 1
}

fn advertised(row: &super::Row) -> ApiVersion {
    // librdkafka before the fix of its issue 4956 compresses only if Produce v0 is in the range
    // (KAFKA-18659); versions 0 to 2 are refused when they come.
    let min = if row.key == ApiKey::Produce { 0 } else { row.key.min_version() };
    ApiVersion { api_key: row.key.code(), min_version: min, max_version: row.key.max_version() }
}

/// The response to an unknown version of ApiVersions: in version 0, with the range of
/// ApiVersions itself, so that the client can retry.
pub(crate) fn unsupported() -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion,
        api_keys: vec![ApiVersion {
            api_key: ApiKey::ApiVersions.code(),
            min_version: ApiKey::ApiVersions.min_version(),
            max_version: ApiKey::ApiVersions.max_version(),
        }],
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::valid_software;

    #[test]
    fn software_names() {
        for good in ["a", "apache-kafka-java", "4.3.1", "librdkafka"] {
            assert!(valid_software(good), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "ä", "."] {
            assert!(!valid_software(bad), "{bad}");
        }
    }
}
