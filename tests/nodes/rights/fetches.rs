//! Neither an idle fetch session nor a new connection outlasts an ACL or a quota.

use vltava_app::{
    base::ErrorCode,
    config::sasl::Login,
    testing::batches::Batch,
    wire::api::{
        acls::{DeleteAclsFilter, DeleteAclsRequest},
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic},
        quotas::{AlterClientQuotasRequest, QuotaAlteration, QuotaEntity, QuotaOp},
    },
};

use super::{Person, READ, guarded};
use crate::{
    harness::{
        Node, Raw,
        requests::{TOPIC, create},
    },
    share::append,
};

fn fetch(session_id: i32, session_epoch: i32, offset: Option<i64>) -> FetchRequest {
    let topic = |fetch_offset| FetchTopic {
        topic: "t".to_owned(),
        partitions: vec![FetchPartition {
            fetch_offset,
            partition_max_bytes: 1,
            ..Default::default()
        }],
        ..Default::default()
    };
    let topics = offset.map(topic).into_iter().collect();
    FetchRequest { session_id, session_epoch, topics, ..Default::default() }
}

fn errors(response: &FetchResponse) -> Vec<ErrorCode> {
    response.responses.iter().flat_map(|t| &t.partitions).map(|p| p.error_code).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_session_learns_that_its_acl_is_gone() {
    let node = guarded();
    let mut root = Person::enter(&node, Login::plain("root", "root")).await.unwrap();
    let mut alice = Person::enter(&node, Login::plain("alice", "alice")).await.unwrap();
    root.call(&create("t", 1, 1), 7).await;
    root.allow("alice", TOPIC, "t", READ).await;
    let id = tokio::time::timeout(crate::harness::WAIT_TIMEOUT, async {
        loop {
            let response = alice.call(&fetch(0, 0, Some(0)), 12).await;
            if errors(&response) == [ErrorCode::None] {
                break response.session_id;
            }
        }
    })
    .await
    .unwrap();
    assert_eq!(errors(&alice.call(&fetch(id, 1, None), 12).await), []);

    let any = DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    };
    root.call(&DeleteAclsRequest { filters: vec![any] }, 3).await;
    let denied = [ErrorCode::TopicAuthorizationFailed];
    tokio::time::timeout(crate::harness::WAIT_TIMEOUT, async {
        while errors(&alice.call(&fetch(0, -1, Some(0)), 12).await) != denied {}
    })
    .await
    .unwrap();
    assert_eq!(errors(&alice.call(&fetch(id, 2, None), 12).await), denied);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_connection_waits_for_what_its_client_has_read() {
    let node = Node::alone("quota.window.num=100\n");
    node.create("t", 1);
    let mut raw = Raw::connect(&node).await;
    for _ in 0..2 {
        append(&mut raw, "t", Batch::of(1, 50_000, 1)).await;
    }
    let entity = vec![QuotaEntity { entity_type: "client-id".to_owned(), entity_name: None }];
    let ops = vec![QuotaOp { key: "consumer_byte_rate".to_owned(), value: 100.0, remove: false }];
    let entries = vec![QuotaAlteration { entity, ops }];
    raw.call(&AlterClientQuotasRequest { entries, validate_only: false }, 1).await;
    let first = raw.call(&fetch(0, 0, Some(0)), 12).await;
    assert!(first.responses[0].partitions[0].records.len() > 50_000 && first.throttle_time_ms > 0);

    for (id, epoch, kept) in [(0, 0, 0), (0, -1, 0), (first.session_id, 1, first.session_id)] {
        let next = Raw::connect(&node).await.call(&fetch(id, epoch, Some(1)), 12).await;
        assert_eq!((next.error_code, next.session_id), (ErrorCode::None, kept));
        assert!(next.responses.is_empty() && next.throttle_time_ms > 100_000, "{next:?}");
    }
}
