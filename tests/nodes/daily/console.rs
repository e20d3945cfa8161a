//! What needs no browser. `tests/system/clients/console/actions.py` has every form.

use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer as _};
use vltava_app::{
    base::ErrorCode,
    wire::users::{ActAsRequest, PasswordsRequest},
};

use super::{
    AUTHORIZER,
    forms::{Form, WRITABLE},
};
use crate::{
    harness::{Cluster, Node, Raw, eventually},
    healing::{commit, tool, write},
};

const CONSOLE: &str = "vltava.http.listener=127.0.0.1:HTTP\nvltava.http.page=true\n";

fn create(node: &Node) -> Form {
    Form::open(node, "create-topic", "topic=t")
}

#[test]
fn writes_need_the_switch_the_same_site_and_an_identity() {
    let node = Node::alone(CONSOLE);
    create(&node).assert_shows(&node, "The console is read-only");
    drop(node);
    let node = Node::alone(&format!(
        "{WRITABLE}{AUTHORIZER}super.users=User:ANONYMOUS\nvltava.http.page.anonymous=all\n"
    ));
    create(&node).assert_shows(&node, "changes need a sign-in");
    drop(node);
    let node = Node::alone(WRITABLE);
    for header in ["Origin: http://localhost:81", "Origin: null", "Sec-Fetch-Site: same-site"] {
        assert!(create(&node).post(&node, header).contains("from another site"), "{header}");
    }
    node.get("/do/create-topic?topic=t&step=run", "*/*").unwrap();
    create(&node).assert_shows(&node, "Created topic t.");
}

#[tokio::test]
async fn acting_for_a_user_gains_nothing() {
    let act_as = |name| ActAsRequest {
        principal: format!("User:{name}"),
        host: "::1".into(),
        groups: vec![],
    };
    let denied = ErrorCode::ClusterAuthorizationFailed;
    let node = Node::alone(&format!(
        "{AUTHORIZER}allow.everyone.if.no.acl.found=true\nsuper.users=User:root\n"
    ));
    assert_eq!(node.call(&act_as("root"), 0).error_code, denied);

    let node = Node::alone(&format!("{AUTHORIZER}super.users=User:ANONYMOUS\n"));
    let mut probe = Raw::connect(&node).await;
    assert_eq!(probe.call(&PasswordsRequest::default(), 0).await.error_code, ErrorCode::None);
    assert_eq!(probe.call(&act_as("alice"), 0).await.error_code, ErrorCode::None);
    assert_eq!(probe.call(&act_as("ANONYMOUS"), 0).await.error_code, denied);
    assert_eq!(probe.call(&PasswordsRequest::default(), 0).await.error_code, denied);
}

#[test]
fn an_assigned_partition_without_a_commit_has_a_lag() {
    let cluster = Cluster::of(1, CONSOLE);
    let node = cluster.node(1);
    node.create("t", 3);
    write(&cluster, "t", 3, 0..300);
    commit(&cluster, "t", 60);
    let file = node.dir.join("records.json");
    std::fs::write(&file, r#"{"partitions":[{"topic":"t","partition":2,"offset":7}]}"#).unwrap();
    tool(node, &format!("delete-records --offset-json-file {}", file.display())).unwrap();
    let get = |path: &str| node.get(path, "*/*").unwrap().1;
    for (group, protocol, lag) in [("g", "classic", 233), ("h", "consumer", 293)] {
        let member: BaseConsumer = cluster
            .client()
            .set("group.id", group)
            .set("group.protocol", protocol)
            .set("enable.auto.commit", "false")
            .create()
            .unwrap();
        member.subscribe(&["t"]).unwrap();
        eventually("it has all partitions", || {
            member.poll(Duration::from_millis(20));
            member.assignment().unwrap().count() == 3
        });
        let metrics = get("/metrics");
        assert!(
            metrics.contains(&format!("lag_sum{{consumergroup=\"{group}\",topic=\"t\"}} {lag}\n")),
            "{metrics}"
        );
        assert_eq!(metrics.matches("kafka_consumergroup_current_offset{").count(), 1);
        for path in ["/groups", &format!("/group?id={group}"), "/topic?name=t"] {
            assert!(get(path).contains(&format!(">{lag}<")), "{path}: {}", get(path));
        }
    }
    assert!(get("/messages?topic=__consumer_offsets&as=json&find=offset%3D60").contains("1 found"));
    assert!(get("/messages?topic=t&find=offset%3E60").contains("This was a text search"));
}
