//! The web console's sign-in, sessions and TLS. `tests/system/security/rights/own` checks every view for every user.

use std::{
    collections::BTreeMap,
    fs, io,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    task::JoinSet,
};
use vltava_app::{
    base::ErrorCode,
    config::{sasl::Login, tls::Tls},
    net::{Stream, handshake},
    os::OsFs,
    security::{oauth, tls::Client},
    wire::api::{
        acls::{DeleteAclsFilter, DeleteAclsRequest},
        sasl::{AlterUserScramCredentialsRequest, ScramCredentialDeletion},
        versions::ApiVersionsRequest,
    },
    wire::{codec::to_bytes, frame::encode_request, scrub::ScrubRequest},
};

use super::{DESCRIBE, Person, READ, UNSIGNED, client, guarded_with, vltava};
use crate::harness::{
    Node, WAIT_TIMEOUT, authority::Authority, eventually, ports::free_port, requests::create,
};

const RECORDS: &str = "/messages?topic=orders";

/// An HTTP client with one cookie.
#[derive(Clone)]
pub(super) struct Browser {
    port: u16,
    host: &'static str,
    cookie: String,
    tls: Option<Tls>,
}

impl Browser {
    fn new(port: u16) -> Self {
        Self { port, host: "localhost", cookie: String::new(), tls: None }
    }

    /// The status and the whole response; 0 if there is none.
    fn send(&self, line: &str, headers: &str, body: &str) -> (u16, String) {
        let request = format!(
            "{line} HTTP/1.1\r\nHost: {}\r\nCookie: a=ü; {}\r\n{headers}\
             Content-Length: {}\r\n\r\n{body}",
            self.host,
            self.cookie,
            body.len()
        );
        let mut response = String::new();
        let exchange = async {
            let socket = TcpStream::connect(("127.0.0.1", self.port)).await.ok()?;
            let mut stream = match self.tls.as_ref().map(|tls| Client::open(tls, &OsFs).unwrap()) {
                Some(tls) => handshake::connect(socket, "127.0.0.1", &tls).await.ok()?,
                None => Stream::from(socket),
            };
            stream.write_all(request.as_bytes()).await.ok()?;
            stream.read_to_string(&mut response).await.ok()
        };
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(exchange));
        (response.split(' ').nth(1).map_or(0, |status| status.parse().unwrap()), response)
    }

    pub(super) fn get(&self, path: &str) -> (u16, String) {
        self.send(&format!("GET {path}"), "", "")
    }

    pub(super) fn sign_in(&mut self, form: &str) -> (u16, String) {
        let response = self.send("POST /sign-in", "Origin: http://localhost\r\n", form);
        let cookie = response.1.split_once("set-cookie: ").unwrap_or_default().1;
        self.cookie = cookie.split(';').next().unwrap().to_owned();
        response
    }
}

/// A secured node with the console, a browser, and a super user's connection.
pub(super) async fn start(settings: &str) -> (Node, Browser, Person) {
    let browser = Browser::new(free_port());
    let node = guarded_with(&format!(
        "vltava.http.listener=127.0.0.1:{}\nvltava.http.page=true\n\
         inter.broker.listener.name=SAFE\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.safe.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256,OAUTHBEARER\n\
         listener.name.safe.oauthbearer.sasl.server.callback.handler.class={UNSIGNED}\n{settings}",
        browser.port
    ));
    eventually("the console is served", || browser.get("/style.css").0 == 200);
    let mut root = Person::enter(&node, Login::plain("root", "root")).await.unwrap();
    root.call(&create("orders", 1, 1), 7).await;
    (node, browser, root)
}

pub(super) fn delete_all_acls() -> DeleteAclsRequest {
    let any = DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    };
    DeleteAclsRequest { filters: vec![any] }
}

fn token_form(seconds: u64) -> String {
    let expiry = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + seconds;
    let claims = [("sub".to_owned(), "root".into()), ("exp".to_owned(), expiry.into())];
    format!("token={}", oauth::unsigned(&BTreeMap::from(claims)))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_follows_its_user_and_their_acls() {
    let (_node, mut browser, mut root) = start("").await;
    root.enrol("bob", "a &b").await;
    root.allow("bob", 2, "orders", READ).await;
    assert_eq!(browser.get(RECORDS).0, 401);
    for form in ["user=bob&password=a", "user=eve&password=a", "user=bob", "", &token_form(600)] {
        assert_eq!(browser.sign_in(form).0, 401, "{form}");
    }
    let form = "user=bob&password=a+%26b";
    for header in ["Origin: http://other.test", "Origin: null", "Sec-Fetch-Site: same-site"] {
        assert_eq!(browser.send("POST /sign-in", &format!("{header}\r\n"), form).0, 403);
    }
    for (next, to) in [("/topics", "/topics"), ("//a.test", "/"), ("/%5Ca", "/"), ("/a%0Ab", "/")] {
        let (_, response) = browser.sign_in(&format!("{form}&next={next}"));
        assert!(response.contains(&format!("location: {to}\r\n")), "{response}");
    }
    eventually("bob reads", || browser.get(RECORDS).0 == 200);
    root.call(&delete_all_acls(), 3).await;
    eventually("the ACL is revoked", || browser.get(RECORDS).0 == 403);
    browser.send("POST /sign-out", "", "");
    assert_eq!(browser.get("/").0, 401, "the old cookie is void");

    assert_eq!(browser.sign_in(form).0, 303);
    root.enrol("bob", "new").await;
    eventually("a new password ends the session", || browser.get("/").0 == 401);
    assert_eq!(browser.sign_in("user=bob&password=new").0, 303);
    let deletions = vec![ScramCredentialDeletion { name: "bob".to_owned(), mechanism: 1 }];
    root.call(&AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }, 0).await;
    eventually("deleting the user ends the session", || browser.get("/").0 == 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_ends_with_its_token() {
    let (_node, mut browser, _) = start("vltava.http.page.sign.in.listeners=safe\n").await;
    eventually("the token signs in", || {
        browser.sign_in(&token_form(3)).0 == 303 && browser.get("/topics").0 == 200
    });
    eventually("the token expires", || browser.get("/topics").0 == 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_acls_limit_records_and_plots() {
    let (node, anonymous, mut root) = start("vltava.http.page.anonymous=acls\n").await;
    let mut admin = anonymous.clone();
    admin.sign_in("user=root&password=root");
    let producer: BaseProducer =
        client(&node).set("sasl.username", "root").set("sasl.password", "root").create().unwrap();
    let plots_traffic = |browser: &Browser| {
        let (_, page) = browser.get("/");
        page.find("<polyline")?;
        let lines = page.split("<polyline").skip(1);
        let lines = lines.filter_map(|line| line.split_once("points=\"")?.1.split('"').next());
        let points = lines.flat_map(str::split_whitespace);
        let mut heights: Vec<_> = points.map(|point| point.split(',').nth(1)).collect();
        heights.dedup();
        Some(heights.len() > 1)
    };
    eventually("the plot begins", || plots_traffic(&anonymous) == Some(false));
    for _ in 0..500 {
        producer.send(BaseRecord::<(), _>::to("orders").payload("the-record")).unwrap();
    }
    producer.flush(WAIT_TIMEOUT).unwrap();
    eventually("the plot shows the records", || plots_traffic(&admin) == Some(true));
    assert_eq!((anonymous.get(RECORDS).0, plots_traffic(&anonymous)), (403, Some(false)));
    root.allow("ANONYMOUS", 2, "orders", READ).await;
    eventually("the ACL applies", || anonymous.get(RECORDS).1.contains("the-record"));
    assert_eq!(plots_traffic(&anonymous), Some(true));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_console_is_served_only_under_known_host_names() {
    let settings = "vltava.http.page.anonymous=all\nvltava.http.allowed.hosts=a.test,*.b.test\n";
    let (node, browser, _) = start(settings).await;
    node.await_log("anyone who reaches vltava.http.listener can read all records");
    for (status, hosts) in [
        (200, ["A.test.:80", "x.b.test", "[::1]:1", "127.0.0.1"]),
        (421, ["x.a.test", "xb.test", "localhost.test", "127.0.0.1.test"]),
        (400, ["", "x@localhost", "a b", "localhost\r\nHost: x"]),
    ] {
        for host in hosts {
            let browser = Browser { host, ..browser.clone() };
            assert_eq!(
                [RECORDS, "/metrics", "/readyz"].map(|path| browser.get(path).0),
                [status, 200, 200],
                "{host}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn https_takes_the_listeners_clients_and_renews_its_certificate() {
    let (dir, ca, other) =
        (tempfile::tempdir().unwrap(), Authority::new("ca"), Authority::new("other"));
    let write = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let (trusted, port) = (write("ca.pem", &ca.pem), free_port());
    let mut node = Node::alone("");
    let voter = node.controller_address();
    node.configure(&format!(
        "controller.quorum.voters=1@{voter}\n\
         listeners=PLAINTEXT://{},CONTROLLER://{voter},SSL://127.0.0.1:HTTP\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL\n\
         vltava.http.listener=https://127.0.0.1:{port}\nvltava.http.page=true\n\
         ssl.keystore.type=PEM\nssl.truststore.type=PEM\nssl.client.auth=required\n\
         ssl.keystore.location={}\nlistener.name.https.ssl.keystore.location={}\n\
         ssl.truststore.location={}\nlistener.name.ssl.ssl.truststore.location={trusted}\n\
         listener.name.ssl.ssl.principal.mapping.rules=RULE:.*CN=([a-z]+).*/$1/\n",
        node.address(),
        write("kafka.pem", &other.sign("node", &["127.0.0.1"])),
        write("https.pem", &ca.sign("node", &["127.0.0.1"])),
        write("other.pem", &other.pem),
    ));
    node.kill_and_restart();
    let browser = |keystore: Option<String>| {
        let given = |key: &str| match key {
            "ssl.truststore.location" => Some((key.to_owned(), trusted.clone())),
            "ssl.keystore.location" => Some((key.to_owned(), keystore.clone()?)),
            _ => None,
        };
        Browser { tls: Some(Tls::of(&given).unwrap()), ..Browser::new(port) }
    };
    eventually("a probe needs no certificate", || browser(None).get("/readyz").0 == 200);
    let carol = browser(Some(write("carol.pem", &ca.sign("carol", &[]))));
    // The CA has the trusted one's name, so that any client sends this certificate.
    let forged = browser(Some(write("forged.pem", &Authority::new("ca").sign("carol", &[]))));
    let check = || {
        assert!(carol.get("/topics").1.contains(">carol<"));
        assert_eq!([browser(None).get("/").0, forged.get("/").0], [401, 0]);
    };
    check();
    node.await_log("Failed authentication with /127.0.0.1 (SSL handshake failed: ");
    let named = Browser { host: "new.test", ..carol.clone() };
    assert_eq!(named.get("/").0, 421);
    write("https.pem", &ca.sign("node", &["127.0.0.1", "new.test"]));
    eventually("the new certificate is in use", || named.get("/").0 == 200);
    check();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cookie_is_secure_behind_a_proxy_that_ends_tls() {
    let (_node, browser, _root) = start("").await;
    for (headers, is_secure) in [
        ("Origin: https://localhost\r\n", true),
        ("Origin: https://kafka.example.com\r\nSec-Fetch-Site: same-origin\r\n", true),
        ("X-Forwarded-Proto: HTTPS, http\r\n", true),
        ("Forwarded: for=192.0.2.1;proto=\"https\", proto=http\r\n", true),
        // The browser would drop a secure cookie.
        ("Origin: http://localhost\r\nX-Forwarded-Proto: https\r\n", false),
        ("", false),
    ] {
        for line in ["POST /sign-in", "POST /sign-out"] {
            let (status, response) = browser.send(line, headers, "user=alice&password=alice");
            assert_eq!((status, response.contains("; Secure")), (303, is_secure), "{headers}");
        }
    }
}

/// Sends most of a 5 MB request, just fast enough to keep its memory while others wait.
async fn send_slowly(port: u16, client_id: &str) -> io::Result<()> {
    let request = ApiVersionsRequest::default();
    let first = to_bytes(&encode_request(1, Some(client_id), &request, 0).unwrap()).unwrap();
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.write_all(&first).await?;
    // Once it responds, the broker knows the client id.
    stream.read_i32().await?;

    stream.write_i32(5_000_000).await?;
    let chunk = vec![0; 32 * 1024];
    for _ in 0..150 {
        stream.write_all(&chunk).await?;
        tokio::time::sleep(Duration::from_millis(400)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn overload_names_its_users_only_to_those_who_may_describe_the_cluster() {
    const CAUSE: &str = "broker 1 is short of request memory";
    let (node, mut admin, mut root) = start("vltava.memory.budget.bytes=67108864\n").await;
    let mut alice = admin.clone();
    assert_eq!(admin.sign_in("user=root&password=root").0, 303);
    assert_eq!(alice.sign_in("user=alice&password=alice").0, 303);
    let doctor = || vltava(&["doctor", "--bootstrap-server", &node.address()]);
    let gauge_is = |value: u8| {
        let line = format!("vltava_overloaded{{resource=\"request_memory\"}} {value}");
        admin.get("/metrics").1.contains(&line)
    };
    eventually("nothing is short", || gauge_is(0));

    // The budget holds one of these requests.
    let port = node.port;
    let mut senders = JoinSet::<()>::new();
    for _ in 0..4 {
        senders.spawn(async move {
            loop {
                // On a busy host the broker may disconnect a sender as too slow.
                _ = send_slowly(port, "<b>backfill\u{1b}").await;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
    }
    eventually("the metric shows it", || gauge_is(1));
    eventually("the console shows it", || {
        let page = admin.get("/").1;
        page.contains(CAUSE) && page.contains(r"&lt;b&gt;backfill\u{1b}")
    });

    let denied = node.call(&ScrubRequest::default(), 0);
    assert_eq!(denied.error_code, ErrorCode::ClusterAuthorizationFailed);
    assert!(denied.resources.is_empty(), "{denied:?}");
    for path in ["/", "/metrics"] {
        let (status, text) = alice.get(path);
        assert!(status == 200 && !text.contains("backfill"), "{text}");
    }
    let text = doctor();
    assert!(text.contains("not checked: ") && !text.contains("backfill"), "{text}");

    root.allow("ANONYMOUS", 4, "kafka-cluster", DESCRIBE).await;
    eventually("doctor shows it", || {
        let text = doctor();
        let user = r#""<b>backfill\u{1b}" of "User:ANONYMOUS""#;
        [CAUSE, user, "vltava.memory.budget.bytes"].iter().all(|part| text.contains(part))
    });

    drop(senders);
    eventually("it clears", || {
        gauge_is(0) && !admin.get("/").1.contains(CAUSE) && !doctor().contains(CAUSE)
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_holder_of_the_metrics_token_sees_names() {
    let (node, browser, _) = start("vltava.http.metrics.token=scraper-secret\n").await;
    let get = |path: &str, token: &str| {
        browser.send(&format!("GET {path}"), &format!("Authorization: Bearer {token}\r\n"), "")
    };

    eventually("the topic's metrics", || get("/metrics", "scraper-secret").1.contains("orders"));
    for (status, text) in [browser.get("/metrics"), get("/metrics", ""), get("/metrics", "scraper")]
    {
        assert!(status == 401 && !text.contains("orders"), "{text}");
    }

    for path in ["/livez", "/readyz", "/healthz?quorum"] {
        eventually(path, || browser.get(path).0 == 200);
    }
    assert!(!browser.get("/healthz").1.contains("quorum"));
    assert!(get("/healthz", "scraper-secret").1.contains("quorum"));
    assert!(!node.log().contains("scraper-secret"));
}
