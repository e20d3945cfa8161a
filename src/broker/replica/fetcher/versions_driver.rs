//! A fetcher's request versions. Brokers of one cluster know all of them; a leader of another
//! cluster may be older, and is queried first.

use super::{
    end::End,
    frames::{FETCH_VERSION, LIST_OFFSETS_VERSION},
};
use crate::{
    base::ErrorCode,
    net::PeerClient,
    wire::{
        api::versions::{ApiVersionsRequest, ApiVersionsResponse},
        frame::{ApiKey, decode_response, encode_request},
    },
};

/// The first version of Fetch that names topics by their ids, of Apache Kafka 3.1.
const FETCH_VERSION_MIN: i16 = 13;

/// Versions of a fetcher's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Versions {
    pub(super) fetch: i16,
    pub(super) list_offsets: i16,
}

impl Default for Versions {
    fn default() -> Self {
        Self { fetch: FETCH_VERSION, list_offsets: LIST_OFFSETS_VERSION }
    }
}

/// The newest that both sides know.
pub(super) async fn agree(peer: &mut PeerClient) -> Result<Versions, End> {
    let request = ApiVersionsRequest {
        client_software_name: "vltava".to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..ApiVersionsRequest::default()
    };
    let response = peer.call(encode_request(0, Some("mirror"), &request, 3)?).await?;
    let (_, served): (_, ApiVersionsResponse) = decode_response(&response, 3)?;
    common(&served).ok_or(End::Rejected(ErrorCode::UnsupportedVersion))
}

fn common(served: &ApiVersionsResponse) -> Option<Versions> {
    let newest = |key: ApiKey, mine: i16| {
        let theirs = served.api_keys.iter().find(|k| k.api_key == key.code())?;
        Some(theirs.max_version.min(mine))
    };
    let fetch = newest(ApiKey::Fetch, FETCH_VERSION).filter(|v| *v >= FETCH_VERSION_MIN)?;
    Some(Versions { fetch, list_offsets: newest(ApiKey::ListOffsets, LIST_OFFSETS_VERSION)? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::api::versions::ApiVersion;

    #[test]
    fn an_older_leader_is_asked_as_it_understands_or_not_at_all() {
        let served = |fetch, list_offsets| {
            let key = |key: ApiKey, max_version| ApiVersion {
                api_key: key.code(),
                min_version: 0,
                max_version,
            };
            let api_keys = vec![key(ApiKey::Fetch, fetch), key(ApiKey::ListOffsets, list_offsets)];
            ApiVersionsResponse { api_keys, ..Default::default() }
        };
        assert_eq!(common(&served(99, 99)), Some(Versions::default()));
        assert_eq!(common(&served(13, 7)), Some(Versions { fetch: 13, list_offsets: 7 }));
        assert_eq!(common(&served(12, 7)), None);
    }
}
