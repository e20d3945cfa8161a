//! The page in front of a real node: what it shows, and that users' text stays text.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use vltava_app::tools::page::{Page, PageResponse, Viewer};

use crate::harness::{Node, WAIT_TIMEOUT, eventually};

/// What somebody may have written into a name, a record or a header.
const SCRIPT: &str = "<script>alert('1')</script>\u{1b}[2J";
/// The same in a link.
const LINK: &str = "%3Cscript%3Ealert%28%271%27%29%3C%2Fscript%3E%1B%5B2J";

fn has_foreign_script(body: &str) -> bool {
    let own = |name| format!("<script type=\"module\" src=\"/{name}.js\"></script>");
    body.replacen(&["console", "records"].map(own).concat(), "", 1).contains("<script")
}

/// The view; nothing that users wrote is an element or a control character in it.
async fn view(page: &Page, path: &str, query: &str) -> String {
    let PageResponse { status, body, .. } =
        page.respond(&Viewer::unrestricted(), path, query).await;
    assert_eq!(status, 200, "{path}: {body}");
    assert!(!has_foreign_script(&body) && !body.contains('\u{1b}'), "{path}: {body}");
    body
}

fn has(body: &str, parts: &[&str]) {
    for part in parts {
        assert!(body.contains(part), "no {part} in {body}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_shows_the_cluster_and_obeys_nobody() {
    let node = Node::alone("");
    node.create("orders", 2);
    let mut config = node.client();
    config.set("transactional.id", SCRIPT).set("client.id", SCRIPT);
    let producer: BaseProducer = config.create().unwrap();
    producer.init_transactions(WAIT_TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    for id in 0..120 {
        let value = format!(r#"{{"order":{{"id":{id},"note":"{}"}}}}"#, "<script>");
        let headers = OwnedHeaders::new().insert(Header { key: SCRIPT, value: Some(SCRIPT) });
        let record =
            BaseRecord::to("orders").partition(0).key(SCRIPT).payload(&value).headers(headers);
        producer.send(record).map_err(|(e, _)| e).unwrap();
    }
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    let mut config = node.client();
    config.set("group.id", SCRIPT).set("client.id", SCRIPT).set("enable.auto.commit", "false");
    let member: BaseConsumer = config.create().unwrap();
    member.subscribe(&["orders"]).unwrap();
    let mut at = TopicPartitionList::new();
    at.add_partition_offset("orders", 0, Offset::Offset(20)).unwrap();
    eventually("the member commits", || {
        member.poll(Duration::from_millis(50));
        // librdkafka deadlocks if it is closed before it has applied its assignment.
        member.assignment().unwrap().count() > 0 && member.commit(&at, CommitMode::Sync).is_ok()
    });

    let page = Page::new(node.address(), |group| vec![(format!("why {group}"), 3)]);
    has(&view(&page, "/", "").await, &["<dt>Brokers</dt><dd>1</dd>", "leader", "Cluster id"]);
    has(
        &view(&page, "/brokers", "").await,
        &[&node.address(), &format!("/broker?id={}\"", node.id), "active"],
    );
    has(&view(&page, "/broker", &format!("id={}", node.id)).await, &["log.dirs", "file", "online"]);
    has(&view(&page, "/topics", "find=ord").await, &["/topic?name=orders"]);
    has(
        &view(&page, "/topic", "name=orders").await,
        &["retention.ms", "/messages?topic=orders&amp;partition=1"],
    );
    has(&view(&page, "/groups", "").await, &[&format!("/group?id={LINK}")]);
    let group = view(&page, "/group", &format!("id={LINK}")).await;
    // 120 records and a marker, 20 of them read.
    has(&group, &["Stable", "orders-0", "101", "why &lt;script&gt;"]);
    has(&view(&page, "/transactions", "").await, &["&lt;script&gt;", "CompleteCommit"]);

    let newest = view(&page, "/messages", "topic=orders").await;
    has(&newest, &["&quot;id&quot;:119", "&lt;script&gt;", "Older"]);
    let found = view(&page, "/messages", "topic=orders&as=json&find=order.id%3D7").await;
    has(&found, &["&quot;id&quot;: 7,"]);
    assert!(!found.contains("&quot;id&quot;: 70"), "{found}");
    has(
        &view(&page, "/messages", "topic=orders&as=hex&find=22+69+64&offset=5").await,
        &["7b 22 6f 72"],
    );
    has(&view(&page, "/messages", "topic=orders&partition=1").await, &["has no messages"]);
    let wrong = view(&page, "/messages", "topic=orders&as=hex&find=xy").await;
    has(&wrong, &["xy is not valid hexadecimal", "value=\"xy\""]);

    for (path, query, why) in [
        ("/topic", "name=none", "Topic none does not exist"),
        ("/messages", "topic=orders&partition=9", "Partition 9 of orders"),
        ("/broker", "id=<script>", "&lt;script&gt;"),
        ("/../etc/passwd", "", "page does not exist"),
    ] {
        let PageResponse { status, body, .. } =
            page.respond(&Viewer::unrestricted(), path, query).await;
        assert!(
            status >= 400 && body.contains(why) && !has_foreign_script(&body),
            "{path}: {body}"
        );
    }
}

/// The whole response of `node`'s HTTP listener.
fn http_exchange(node: &Node, method: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", node.http)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    write!(stream, "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n")
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn browsers_get_it_with_rules_and_only_to_read() {
    let node = Node::alone("vltava.http.listener=127.0.0.1:HTTP\nvltava.http.page=true\n");
    eventually("the page is there", || {
        http_exchange(&node, "GET", "/").starts_with("HTTP/1.1 200 ")
    });
    for (method, path, status) in [
        ("GET", "/", "200 OK"),
        ("GET", "/style.css", "200 OK"),
        ("GET", "/nothing", "404 Not Found"),
        ("POST", "/", "405 Method Not Allowed"),
        ("DELETE", "/topic?name=orders", "405 Method Not Allowed"),
        ("GET", "/livez", "200 OK"),
    ] {
        let response = http_exchange(&node, method, path);
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}\r\n")),
            "{method} {path}: {response}"
        );
        if method == "GET" && path != "/livez" {
            let rules = "content-security-policy: default-src 'none'; style-src 'self'; img-src 'self'; \
                 script-src 'self'; connect-src 'self';";
            has(&response, &[rules, "x-content-type-options: nosniff", "cache-control: no-store"]);
        }
    }
}

#[test]
fn without_its_key_there_is_no_page() {
    let node = Node::alone("vltava.http.listener=127.0.0.1:HTTP\n");
    eventually("the listener is there", || node.get("/readyz", "*/*").is_some_and(|a| a.0 == 200));
    for path in ["/", "/style.css", "/topics"] {
        assert!(http_exchange(&node, "GET", path).starts_with("HTTP/1.1 404 "), "{path}");
    }
}
