//! `consumer_byte_rate` throttles share consumers.

use vltava_app::{
    base::ErrorCode,
    testing::batches::Batch,
    wire::api::{
        quotas::{AlterClientQuotasRequest, QuotaAlteration, QuotaEntity, QuotaOp},
        share_fetch::{ShareFetchPartition, ShareFetchRequest, ShareFetchTopic},
    },
};

use super::{GROUP, append, make_shared};
use crate::harness::{Node, Raw};

#[tokio::test(flavor = "multi_thread")]
async fn a_share_fetch_is_capped_and_throttled() {
    let node = Node::alone("");
    let mut raw = Raw::connect(&node).await;
    let topic_id = make_shared(&mut raw, "t", 1).await;
    for _ in 0..3 {
        append(&mut raw, "t", Batch::of(1, 50_000, 1)).await;
    }
    let entity = vec![QuotaEntity { entity_type: "client-id".to_owned(), entity_name: None }];
    let ops = vec![QuotaOp { key: "consumer_byte_rate".to_owned(), value: 1000.0, remove: false }];
    let quota = AlterClientQuotasRequest {
        entries: vec![QuotaAlteration { entity, ops }],
        validate_only: false,
    };
    assert_eq!(raw.call(&quota, 1).await.entries[0].error_code, ErrorCode::None);
    let request = ShareFetchRequest {
        group_id: Some(GROUP.to_owned()),
        member_id: Some("m".to_owned()),
        max_wait_ms: 20_000,
        min_bytes: 1,
        max_records: 500,
        batch_size: 500,
        topics: vec![ShareFetchTopic {
            topic_id,
            partitions: vec![ShareFetchPartition::default()],
        }],
        ..Default::default()
    };
    let response = raw.call(&request, 2).await;
    let bytes = response.responses[0].partitions[0].records.len();
    assert!((50_000..100_000).contains(&bytes), "one batch, not {bytes} bytes");
    assert!(response.throttle_time_ms >= 30_000, "{}", response.throttle_time_ms);

    let other = ShareFetchRequest { member_id: Some("n".to_owned()), ..request };
    let response = Raw::connect(&node).await.call(&other, 2).await;
    assert!(response.responses.is_empty() && response.throttle_time_ms > 0, "{response:?}");
}
