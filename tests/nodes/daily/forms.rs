//! A form of the console runs once, and only on what it has shown.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use crate::{
    harness::{Cluster, Node, eventually},
    healing::{tool, write},
};

pub(super) const WRITABLE: &str =
    "vltava.http.listener=127.0.0.1:HTTP\nvltava.http.page=true\nvltava.http.page.writes=true\n";

/// A filled-in form, which can be sent any number of times.
pub(super) struct Form {
    name: String,
    body: String,
}

/// The hidden fields of a page, encoded.
fn hidden_fields(page: &str) -> String {
    let field = |rest: &str| {
        let (name, rest) = rest.split_once("\" value=\"").unwrap();
        let value = rest.split('"').next().unwrap().replace("&quot;", "\"");
        format!("&{name}={}", value.bytes().map(|byte| format!("%{byte:02x}")).collect::<String>())
    };
    page.split("type=\"hidden\" name=\"").skip(1).map(field).collect()
}

impl Form {
    pub(super) fn open(node: &Node, name: &str, values: &str) -> Self {
        eventually("the console is there", || {
            node.get("/", "*/*").is_some_and(|(status, _)| status == 200)
        });
        let (_, page) = node.get(&format!("/do/{name}?{values}"), "*/*").unwrap();
        Self { name: name.to_owned(), body: format!("step=run&{values}{}", hidden_fields(&page)) }
    }

    /// The whole response.
    pub(super) fn post(&self, node: &Node, header: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", node.http)).unwrap();
        let Self { name, body } = self;
        let head = format!("POST /do/{name} HTTP/1.1\r\nHost: localhost\r\n{header}\r\n");
        write!(stream, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    /// The page that a browser ends up with.
    pub(super) fn send(&self, node: &Node) -> String {
        let response = self.post(node, "Origin: http://localhost");
        match response.lines().find_map(|line| line.strip_prefix("location: ")) {
            Some(result) => node.get(result, "*/*").unwrap().1,
            None => response,
        }
    }

    #[track_caller]
    pub(super) fn assert_shows(&self, node: &Node, part: &str) {
        let page = self.send(node);
        assert!(page.contains(part), "{part}: {page}");
    }
}

fn offsets(node: &Node, topic: &str, time: &str) -> String {
    tool(node, &format!("get-offsets --topic {topic} --time {time}")).unwrap()
}

#[test]
fn emptying_removes_only_the_records_that_were_shown() {
    let cluster = Cluster::of(1, WRITABLE);
    let node = cluster.node(1);
    node.create("t", 1);
    write(&cluster, "t", 1, 0..10);
    let form = Form::open(node, "empty-topic", "topic=t&confirm=t");
    write(&cluster, "t", 1, 10..15);
    form.assert_shows(node, "Deleted all records");
    assert_eq!(offsets(node, "t", "earliest"), "t:0:10\n");

    write(&cluster, "t", 1, 15..115);
    assert!(form.post(node, "Origin: http://localhost").starts_with("HTTP/1.1 303"));
    assert_eq!(offsets(node, "t", "earliest"), "t:0:10\n");
}

#[test]
fn a_form_does_not_touch_a_new_topic_of_the_same_name() {
    let cluster = Cluster::of(1, WRITABLE);
    let node = cluster.node(1);
    let id = node.make(&crate::harness::requests::create("t", 1, 1));
    write(&cluster, "t", 1, 0..5);
    let values = "topic=t&confirm=t&configs=retention.ms%3D1&key-format=text&value-format=text";
    let open = |name| Form::open(node, name, values);
    let stale = ["delete-topic", "empty-topic", "configure-topic", "produce"].map(open);
    let deletion = open("delete-topic");
    deletion.assert_shows(node, "Deleted topic t.");
    node.create("t", 1);
    write(&cluster, "t", 1, 0..10);

    deletion.assert_shows(node, "Deleted topic t.");
    stale.iter().for_each(|form| form.assert_shows(node, "deleted and created again"));
    let (_, page) = node.get(&format!("/do/delete-topic?topic=t&topic-id={id}"), "*/*").unwrap();
    assert!(page.contains("deleted and created again"), "{page}");
    node.create("other", 1);
    let mut renamed = Form::open(node, "delete-topic", "topic=other&confirm=other");
    renamed.body += "&topic=t&confirm=t";
    renamed.assert_shows(node, "check the topic below");
    assert_eq!(offsets(node, "t", "earliest") + &offsets(node, "t", "latest"), "t:0:0\nt:0:10\n");
}

#[test]
fn records_are_written_once_however_often_a_form_is_sent() {
    let mut cluster = Cluster::of(1, WRITABLE);
    let node = cluster.node(1);
    node.create("t", 1);
    let produce = Form::open(node, "produce", "topic=t&value=v&key-format=text&value-format=text");
    std::thread::scope(|clicks| {
        for _ in 0..4 {
            clicks.spawn(|| produce.assert_shows(node, "Produced offset 0 of t-0"));
        }
    });
    let edited = Form { name: "produce".into(), body: format!("{}&value=w", produce.body) };
    edited.assert_shows(node, "this form was sent before");

    let mut copy = Form::open(node, "copy", "topic=t&records=0-0&target=t");
    let preview = copy.send(node);
    copy.body += &hidden_fields(&preview);
    for _ in 0..2 {
        copy.assert_shows(node, "Copied 1 record to t");
    }

    cluster.node_mut(1).kill_and_restart();
    let node = cluster.node(1);
    Form::open(node, "produce", "topic=t");
    for form in [produce, copy] {
        form.assert_shows(node, "from before a restart");
    }
    assert_eq!(offsets(node, "t", "latest"), "t:0:2\n");
}
