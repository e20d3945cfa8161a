//! The hold on automatic deletion, for a user whom ACLs restrict.

use vltava::{base::ErrorCode, config::sasl::Login};

use super::{DESCRIBE, Person, guarded};
use crate::{
    harness::{
        eventually,
        requests::{BROKER, alter, create},
    },
    healing::tool,
};

const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;

#[tokio::test(flavor = "multi_thread")]
async fn confirm_does_not_lift_the_hold_for_topics_that_it_cannot_see() {
    let node = guarded();
    let mut root = Person::enter(&node, Login::plain("root", "root")).await.unwrap();
    assert_eq!(root.ask(&create("hidden", 1, 1), 7).await.topics[0].error_code, ErrorCode::None);
    eventually("it has a log", || node.dir.join("data/hidden-0").exists());
    let hold = alter((BROKER, ""), &[("vltava.deletion.hold", Some("true"))]);
    assert_eq!(root.ask(&hold, 1).await.responses[0].error_code, ErrorCode::None);
    for operation in [DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS] {
        root.allow("ANONYMOUS", 4, "kafka-cluster", operation).await;
    }
    let told = tool(&node, "recover confirm").unwrap_err();
    assert!(told.contains("1 topics on broker 1 that the user may not describe"), "{told}");
}
