//! The hold on automatic deletion, for a user whom ACLs restrict.

use vltava_app::{base::ErrorCode, config::sasl::Login, testing::batches::Batch};

use super::{DESCRIBE, Person, guarded};
use crate::{
    harness::{
        WAIT_TIMEOUT,
        requests::{BROKER, alter, create, produce},
    },
    healing::tool,
};

const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;

#[tokio::test(flavor = "multi_thread")]
async fn confirm_does_not_lift_the_hold_for_topics_that_it_cannot_see() {
    let node = guarded();
    let mut root = Person::enter(&node, Login::plain("root", "root")).await.unwrap();
    assert_eq!(root.call(&create("hidden", 1, 1), 7).await.topics[0].error_code, ErrorCode::None);
    let record = produce("hidden", &Batch::of(1, 10, 0), None);
    let written = async {
        while root.call(&record, 9).await.responses[0].partition_responses[0].error_code
            != ErrorCode::None
        {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, written).await.unwrap();
    let hold = alter((BROKER, ""), &[("vltava.deletion.hold", Some("true"))]);
    assert_eq!(root.call(&hold, 1).await.responses[0].error_code, ErrorCode::None);
    for operation in [DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS] {
        root.allow("ANONYMOUS", 4, "kafka-cluster", operation).await;
    }
    let error = tool(&node, "recover confirm").unwrap_err();
    assert!(error.contains("1 topics on broker 1 that the user may not describe"), "{error}");
}
