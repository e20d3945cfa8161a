//! Nodes and tools log in with tokens that somebody issues over HTTP, and get new ones in time.

use std::{
    collections::BTreeMap,
    fs,
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{SystemTime, UNIX_EPOCH},
};

use vltava_app::security::oauth;

use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, eventually};

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const UNSIGNED: &str = "org.apache.kafka.common.security.oauthbearer.internals.unsecured.\
                        OAuthBearerUnsecuredValidatorCallbackHandler";
/// So long a token lasts, in seconds.
const LASTS: u64 = 4;
/// `nodes:secret`, as clients send it.
const KNOWN: &str = "Basic bm9kZXM6c2VjcmV0\r\n";

/// Who issues tokens: where, and how many there were.
fn issuer() -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    let issued = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&issued);
    thread::spawn(move || {
        for requested in listener.incoming() {
            // Who hangs up gets none.
            let _ = serve_token(&mut requested.unwrap(), &count);
        }
    });
    (url, issued)
}

fn serve_token(requested: &mut TcpStream, count: &AtomicUsize) -> std::io::Result<()> {
    let (mut request, mut piece) = (String::new(), [0; 1024]);
    while !request.ends_with("grant_type=client_credentials&scope=kafka") {
        let n = requested.read(&mut piece)?;
        if n == 0 {
            return Ok(());
        }
        request += &String::from_utf8_lossy(&piece[..n]);
    }
    let (status, body) = if request.contains(KNOWN) {
        count.fetch_add(1, Ordering::Relaxed);
        let ends = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + LASTS;
        let claims = [("sub".to_owned(), "node".into()), ("exp".to_owned(), ends.into())];
        let token = oauth::unsigned(&BTreeMap::from(claims));
        ("200 OK", format!("{{\"access_token\":\"{token}\"}}"))
    } else {
        ("401 Unauthorized", "{\"error\":\"invalid_client\"}".to_owned())
    };
    let length = body.len();
    write!(requested, "HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}")
}

/// What a tool prints that logs in with `secret`.
fn topics(node: &Node, url: &str, secret: &str) -> String {
    let file = node.dir.join("client.properties");
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
         sasl.oauthbearer.token.endpoint.url={url}\nsasl.oauthbearer.scope=kafka\n\
         sasl.jaas.config={MODULE} clientId=\"nodes\" clientSecret=\"{secret}\";\n"
    );
    fs::write(&file, login).unwrap();
    let to = format!("127.0.0.1:{}", node.http);
    let mut tool = Command::new(env!("CARGO_BIN_EXE_vltava"));
    tool.args(["topics", "--list", "--bootstrap-server", &to, "--command-config"]).arg(&file);
    let output = tool.output().unwrap();
    // A tool that succeeds slowly also writes a notice to standard error.
    let errors = if output.status.success() { Vec::new() } else { output.stderr };
    String::from_utf8([output.stdout, errors].concat()).unwrap()
}

#[test]
fn nodes_and_tools_get_tokens_and_new_ones_in_time() {
    let (url, issued) = issuer();
    let mut cluster = Cluster::unformatted(&[Roles::Both; 3]);
    let of_listener = |name: &str| {
        let own = format!("listener.name.{name}");
        format!(
            "{own}.sasl.enabled.mechanisms=OAUTHBEARER\n\
             {own}.oauthbearer.sasl.server.callback.handler.class={UNSIGNED}\n\
             {own}.oauthbearer.sasl.oauthbearer.token.endpoint.url={url}\n\
             {own}.oauthbearer.sasl.jaas.config={MODULE} clientId=\"nodes\" \
             clientSecret=\"secret\" scope=\"kafka\";\n"
        )
    };
    let settings = cluster.settings(&format!(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,\
         SAFE:SASL_PLAINTEXT\n\
         inter.broker.listener.name=SAFE\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
         sasl.mechanism.controller.protocol=OAUTHBEARER\n{}{}",
        of_listener("safe"),
        of_listener("controller")
    ));
    for node in &mut cluster.nodes {
        let (open, controller, safe) = (node.address(), node.controller_address(), node.http);
        node.configure(&format!(
            "{settings}listeners=PLAINTEXT://{open},CONTROLLER://{controller},\
             SAFE://127.0.0.1:{safe}\n"
        ));
        node.format(CLUSTER_ID, &[]);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    cluster.create("t", 1);
    let node = cluster.node(1);
    assert_eq!(topics(node, &url, "secret"), "t\n");
    let output = topics(node, &url, "wrong");
    assert!(output.contains("HTTP status 401 Unauthorized: invalid_client"), "{output}");

    let before = issued.load(Ordering::Relaxed);
    eventually("new tokens", || issued.load(Ordering::Relaxed) >= before + 3);
    cluster.create("u", 1);
    assert_eq!(topics(node, &url, "secret"), "t\nu\n");
    assert!(node.log_lines("Failed authentication with").is_empty());
}
