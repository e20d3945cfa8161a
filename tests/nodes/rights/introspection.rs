//! OAuth token introspection, against a mock provider: whom it admits, and what its failures do.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use futures::future::join_all;
use serde_json::json;
use vltava_app::{
    base::ErrorCode,
    config::sasl::{Login, Mechanism},
    net::NetError,
    security::oauth,
    wire::api::sasl::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest},
};

use super::{Person, guarded_with, oauth::is_admitted, registry::Http, vltava};
use crate::harness::{
    CLUSTER_ID, Cluster, Node, Raw, Roles, WAIT_TIMEOUT, eventually, ports::free_port,
    requests::create,
};

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const VALIDATOR: &str = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";
const LOGIN: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";
/// The broker's secret, and its form in HTTP Basic authentication.
const SECRET: &str = "s3cret+b/c%41=";
const ENCODED: &str = "s3cret%2Bb%2Fc%2541%3D";

/// A token's text sets the provider's response.
#[derive(Default)]
struct Provider {
    /// The forms of all introspection requests.
    forms: Mutex<Vec<String>>,
    /// Requests about the token `slow` that have arrived; they wait for `is_released`.
    slow: AtomicUsize,
    is_released: AtomicBool,
    is_root_revoked: AtomicBool,
    connections: AtomicUsize,
}

impl Provider {
    fn start() -> (Arc<Self>, String) {
        let (listener, provider) =
            (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::<Self>::default());
        let (url, shared) =
            (format!("http://{}", listener.local_addr().unwrap()), provider.clone());
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let provider = shared.clone();
                provider.connections.fetch_add(1, SeqCst);
                thread::spawn(move || while provider.serve(&stream) {});
            }
        });
        (provider, url)
    }

    /// Handles one request; false at the end of the connection.
    fn serve(&self, mut stream: &TcpStream) -> bool {
        let mut reader = BufReader::new(stream);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        if head.is_empty() {
            return false;
        }
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
        let length = header("content-length: ").map_or(0, |n| n.parse().unwrap());
        let mut form = String::new();
        _ = reader.take(length).read_to_string(&mut form);
        let (status, body) = if header("POST /token ").is_some() {
            (200, json!({"access_token": "root", "expires_in": 600}).to_string())
        } else if header("authorization: ") != Some(&oauth::basic_authorization("kafka", ENCODED)) {
            (401, String::new())
        } else {
            self.forms.lock().unwrap().push(form.clone());
            self.introspect(form.strip_prefix("token=").unwrap_or_default())
        };
        let response =
            format!("HTTP/1.1 {status} -\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).is_ok()
    }

    fn introspect(&self, token: &str) -> (u16, String) {
        let mut claims = json!({"active": true, "username": "alice", "sub": "id", "iss": "us",
            "aud": ["kafka"], "token_type": "access", "exp": 1_u64 << 32});
        match token {
            "alice" | "a%2Bb%26c" => {}
            "root" if !self.is_root_revoked.load(SeqCst) => claims["username"] = "root".into(),
            "slow" => {
                self.slow.fetch_add(1, SeqCst);
                while !self.is_released.load(SeqCst) {
                    thread::sleep(Duration::from_millis(10));
                }
            }
            "text-active" => claims["active"] = "true".into(),
            "expired" => claims["exp"] = 1.into(),
            "endless" => claims["exp"] = ().into(),
            "foreign" => claims["iss"] = "them".into(),
            "for-others" => claims["aud"] = "others".into(),
            "refresh" => claims["token_type"] = "refresh".into(),
            "nameless" => claims["username"] = ().into(),
            "bearer" => claims["token_type"] = "Bearer".into(),
            "bearer-for-others" => {
                claims["token_type"] = "Bearer".into();
                claims["aud"] = "others".into();
            }
            "bearer-to-refresh" => {
                claims["token_type"] = "Bearer".into();
                claims["token_use"] = "refresh_token".into();
            }
            "bearer-of-id" => {
                claims["token_type"] = "Bearer".into();
                claims["typ"] = "ID".into();
            }
            "id" => claims["token_type"] = "ID".into(),
            "empty" => return (200, String::new()),
            "html" => return (200, "<html>".to_owned()),
            "failing" => return (500, claims.to_string()),
            "huge" => claims["more"] = "x".repeat(1 << 20).into(),
            _ => claims["active"] = false.into(),
        }
        (200, claims.to_string())
    }
}

/// The lines that have `listener` introspect tokens at `url`.
fn settings(listener: &str, url: &str, options: &str) -> String {
    let own = format!("listener.name.{listener}.oauthbearer");
    format!(
        "listener.name.{listener}.sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\n\
         {own}.sasl.server.callback.handler.class={VALIDATOR}\n\
         {own}.sasl.jaas.config={MODULE} oauth.introspection.endpoint.uri=\"{url}/introspect\" \
         oauth.client.id=kafka oauth.client.secret=\"{SECRET}\" oauth.valid.issuer.uri=us \
         oauth.check.audience=true oauth.valid.token.type=access oauth.username.claim=username \
         {options};\n"
    )
}

fn proof(token: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest { auth_bytes: oauth::message(token).into() }
}

async fn handshake(node: &Node) -> Raw {
    let mut raw = Raw::dial(node.http, WAIT_TIMEOUT).await.unwrap();
    raw.call(&SaslHandshakeRequest { mechanism: Mechanism::OauthBearer.name().into() }, 1).await;
    raw
}

async fn present(node: &Node, token: &str) -> Result<(Raw, SaslAuthenticateResponse), NetError> {
    let mut raw = handshake(node).await;
    let response = raw.try_call(&proof(token), 2).await?;
    Ok((raw, response))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_provider_decides_who_a_token_admits() {
    let (provider, url) = Provider::start();
    let node = guarded_with(&settings("safe", &url, ""));
    for (token, expected) in [
        ("alice", ErrorCode::TopicAuthorizationFailed),
        ("a+b&c", ErrorCode::TopicAuthorizationFailed),
        ("root", ErrorCode::None),
    ] {
        let (mut raw, response) = present(&node, token).await.unwrap();
        assert!(response.auth_bytes.is_empty() && response.session_lifetime_ms > 0, "{response:?}");
        assert_eq!(raw.call(&create("t", 1, 1), 7).await.topics[0].error_code, expected, "{token}");
    }

    let file = node.dir.join("client.properties");
    let client = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
         sasl.login.callback.handler.class={LOGIN}\nsasl.jaas.config={MODULE} \
         oauth.token.endpoint.uri=\"{url}/token\" oauth.client.id=a oauth.client.secret=b;\n"
    );
    std::fs::write(&file, client).unwrap();
    let (server, file) = (super::safe(&node), file.display().to_string());
    let list = ["topics", "--list", "--bootstrap-server", &server, "--command-config", &file];
    assert_eq!(vltava(&list), "t\n", "a tool takes an opaque token");

    provider.is_root_revoked.store(true, SeqCst);
    let claims = json!({"username": "root", "iss": "us", "aud": "kafka", "exp": 1_u64 << 32});
    let mut claims: std::collections::BTreeMap<_, _> = serde_json::from_value(claims).unwrap();
    let unsigned = oauth::unsigned(&claims);
    claims.insert("padding".to_owned(), "x".repeat(70_000).into());
    for (token, why) in [
        ("root", "is not active"),
        (&unsigned, "is not active"),
        (&oauth::unsigned(&claims), "too long for introspection"),
        ("expired", "has expired"),
        ("endless", "has no expiry"),
        ("foreign", "another issuer"),
        ("for-others", "another audience"),
        ("refresh", "another token_type"),
        ("nameless", "no claim with a user name"),
    ] {
        let (mut raw, challenge) = present(&node, token).await.unwrap();
        assert_eq!(challenge.auth_bytes, r#"{"status":"invalid_token"}"#, "{why}");
        let rejection = raw.call(&SaslAuthenticateRequest { auth_bytes: vec![1].into() }, 2).await;
        assert_eq!(rejection.error_code, ErrorCode::SaslAuthenticationFailed, "{why}");
        node.await_log(why);
    }
    assert!(provider.forms.lock().unwrap().iter().all(|form| form.len() < 1000));
    assert!(!node.log().contains("s3cret") && !node.log().contains(&unsigned));
    // The tool's, and the broker's, which is replaced each minute.
    assert!(provider.connections.load(SeqCst) <= 3, "connections are reused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_of_the_provider_is_not_the_clients() {
    let (_provider, url) = Provider::start();
    let port = free_port();
    let metrics = format!("vltava.http.listener=127.0.0.1:{port}\n");
    let node = guarded_with(&(settings("safe", &url, "") + &metrics));

    // A client retries after a disconnection, and gives up after an error code.
    for (token, why) in [
        ("failing", "HTTP status 500"),
        ("huge", "the response is longer"),
        ("html", "the response is not JSON"),
        ("empty", "the response is not JSON"),
        ("text-active", "the response is not JSON"),
    ] {
        assert!(present(&node, token).await.is_err(), "{token}");
        let why = format!("token introspection failed: {why}");
        eventually(&why, || node.log_lines(&why).iter().any(|line| line.contains("WARN")));
    }

    let mut http = Http::connect(port, None).await.unwrap();
    let (_, page) = http.send("GET /metrics", "").await.unwrap();
    assert!(page.contains("vltava_oauth_introspection_failures_total{listener=\"SAFE\"} 5\n"));
    assert!(page.contains("failed_authentication_total{listener=\"SAFE\"} 0\n"));
    assert!(!node.log().contains("s3cret"));
}

/// The manual's sample, for the mock provider and the listener SAFE.
fn sample(url: &str) -> String {
    let mut blocks = include_str!("../../../docs/security.md").split("```").skip(1).step_by(2);
    let sample = blocks.find(|block| block.contains("oauth.introspection.endpoint.uri")).unwrap();
    sample
        .replace("\\\n", "")
        .replace(".external.", ".safe.")
        .replace("=OAUTHBEARER", "=PLAIN,OAUTHBEARER")
        .replace("https://login.example.com/", &format!("{url}/"))
        .replace("https://login.example.com", "us")
        .replace("kafka-secret", SECRET)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manuals_sample_admits_only_access_tokens_for_the_broker() {
    const TYPE: &str = "oauth.valid.token.type=\"Bearer\"";
    let (_provider, url) = Provider::start();
    let sample = sample(&url);
    let by_flag = sample.replace(TYPE, "oauth.check.access.token.type=true");
    for settings in [&sample, &by_flag] {
        let node = guarded_with(settings);
        for token in
            ["bearer", "bearer-for-others", "refresh", "id", "bearer-to-refresh", "bearer-of-id"]
        {
            let (_, response) = present(&node, token).await.unwrap();
            assert_eq!(response.auth_bytes.is_empty(), token == "bearer", "{token}: {settings}");
        }
        assert!(node.log_lines("of tokens is not checked").is_empty());
    }

    let node = guarded_with(&sample.replace(TYPE, "").replace("oauth.check.audience", "unused"));
    let mut check = Command::new(crate::harness::binary());
    let checked = check.args(["config", "check", &node.config()]).output().unwrap().stderr;
    let checked = String::from_utf8(checked).unwrap();
    for what in ["audience", "type"] {
        let warning = format!("the {what} of tokens is not checked");
        node.await_log(&warning);
        assert!(checked.contains(&warning), "{checked}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_provider_gets_a_bounded_number_of_requests() {
    let (provider, url) = Provider::start();
    let node = guarded_with(&settings("safe", &url, "oauth.read.timeout.seconds=20"));
    let mut waiting = join_all((0..50).map(|_| handshake(&node))).await;
    for raw in &mut waiting {
        raw.send(&proof("slow"), 2).await;
    }
    eventually("the limit is reached", || provider.slow.load(SeqCst) >= 32);
    // A request that does not wait for the outcome ends its connection.
    let mut hasty = waiting.remove(0);
    hasty.send(&create("t", 1, 1), 7).await;
    assert!(hasty.receive::<SaslAuthenticateRequest>(2).await.is_err());
    let mut root = Person::enter(&node, Login::plain("root", "root")).await.unwrap();
    assert_eq!(root.call(&create("t", 1, 1), 7).await.topics[0].error_code, ErrorCode::None);
    assert_eq!(provider.slow.load(SeqCst), 32);

    provider.is_released.store(true, SeqCst);
    for raw in &mut waiting {
        assert!(raw.receive::<SaslAuthenticateRequest>(2).await.unwrap().session_lifetime_ms > 0);
    }
}

#[test]
fn a_controller_introspects_the_tokens_of_nodes_and_times_out() {
    let (provider, url) = Provider::start();
    let mut cluster = Cluster::unformatted(&[Roles::Controller]);
    let common = format!(
        "{}listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config={} username=root password=r user_root=r;\n",
        cluster.settings(""),
        super::PLAIN,
    );
    let mut node = cluster.nodes.remove(0);
    let configure = |node: &Node, url: &str, options: &str| {
        node.configure(&(common.clone() + &settings("controller", url, options)));
    };
    configure(&node, &url, "");
    node.format(CLUSTER_ID, &[]);
    let https = url.replace("http", "https");
    for (options, why) in [
        ("oauth.ssl.truststore.location=\"DIR/none.pem\"", "none.pem: no such file"),
        ("oauth.server.bearer.token.location=\"DIR/none\"", "oauth.server.bearer.token.location"),
        ("oauth.userinfo.endpoint.uri=x", "user info is not requested"),
    ] {
        configure(&node, &https, options);
        let rejection = node.rejection();
        assert!(rejection.contains(why), "{rejection}");
    }
    configure(&node, &url, "oauth.read.timeout.seconds=2");
    node.start();
    node.await_log("This node is the active controller");
    eventually("an active token is admitted", || is_admitted(&node, "root"));
    assert!(!is_admitted(&node, "unknown") && !is_admitted(&node, "slow"));
    node.await_log("token introspection failed: no response within 2 s");
    provider.is_released.store(true, SeqCst);
}
