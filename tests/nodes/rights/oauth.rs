//! Nodes reload the JWKS when a key is unknown, and Strimzi's options are applied or stop the start.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::{Arc, Mutex},
    thread,
    time::Instant,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use serde_json::{Value, json};
use vltava_app::{
    config::{
        jaas::Secret,
        oauth::strimzi::JwksCredential,
        sasl::{ListenerSasl, Mechanism},
    },
    security::oauth,
};

use super::{PLAIN, settings::load};
use crate::harness::{
    CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, eventually, ports::free_port,
};

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";

/// A JWKS endpoint that also serves as a proxy for any URL, and forwards nothing.
#[derive(Default)]
struct Provider {
    keys: Vec<Value>,
    requests: u64,
}

fn serve(provider: &Arc<Mutex<Provider>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, provider) = (format!("http://{}", listener.local_addr().unwrap()), provider.clone());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let mut provider = provider.lock().unwrap();
            provider.requests += 1;
            let body = json!({"keys": provider.keys}).to_string();
            _ = write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        }
    });
    url
}

/// A new key, and a token of a super user that it signed.
fn issue(id: &str) -> (Value, String) {
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let x = URL_SAFE_NO_PAD.encode(key.public_key_raw());
    let claims = json!({"sub": "root", "iss": "us", "aud": "kafka", "iat": 0, "exp": 1_u64 << 32});
    let parts = [json!({"alg": "EdDSA", "kid": id}), claims];
    let text = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = URL_SAFE_NO_PAD.encode(key.sign(text.as_bytes()).unwrap());
    (json!({"kty": "OKP", "crv": "Ed25519", "kid": id, "x": x}), format!("{text}.{signature}"))
}

fn start_controller(jwks: &str, variables: &[(&str, &str)]) -> Node {
    let mut cluster = Cluster::unformatted(&[Roles::Controller]);
    let settings = cluster.settings("");
    let mut node = cluster.nodes.remove(0);
    node.configure(&format!(
        "{settings}listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config={PLAIN} username=root password=r \
         user_root=r;\n\
         listener.name.controller.oauthbearer.sasl.server.callback.handler.class={PACKAGE}.OAuthBearerValidatorCallbackHandler\n\
         sasl.oauthbearer.jwks.endpoint.url={jwks}\nsasl.oauthbearer.expected.issuer=us\n\
         sasl.oauthbearer.expected.audience=kafka\n"
    ));
    node.format(CLUSTER_ID, &[]);
    let mut command = Command::new(crate::harness::binary());
    command.args(["server", "start", &node.config()]).env_clear().envs(variables.iter().copied());
    node.start_by(&mut command);
    node.await_log("This node is the active controller");
    node
}

pub(super) fn is_admitted(node: &Node, token: &str) -> bool {
    authenticate(node, token).0 == 1
}

/// Authenticates as a node does before gRPC. Returns the status and the length of its message.
fn authenticate(node: &Node, token: &str) -> (u8, u32) {
    let message = oauth::message(token);
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let mut stream = TcpStream::connect(node.controller_address()).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.write_all(&[&b"NODE\0\0\0\x0bOAUTHBEARER"[..], &length, &message].concat()).unwrap();
    let mut head = [0; 5];
    stream.read_exact(&mut head).unwrap();
    let [status, length @ ..] = head;
    (status, u32::from_be_bytes(length))
}

#[test]
fn no_token_is_called_invalid_before_the_jwks_has_arrived() {
    // A rejection without a message, for which a Kafka listener only closes the connection.
    const DISCONNECTED: (u8, u32) = (2, 0);
    let [(key, valid), (_, foreign)] = ["ours", "theirs"].map(issue);
    let provider = Arc::new(Mutex::new(Provider { keys: vec![key], requests: 0 }));

    let stalled = provider.lock().unwrap();
    let node = start_controller(&serve(&provider), &[]);
    assert_eq!(authenticate(&node, &valid), DISCONNECTED);

    drop(stalled);
    eventually("the JWKS is loaded", || is_admitted(&node, &valid));
    assert_ne!(authenticate(&node, &foreign), DISCONNECTED);
    assert!(!is_admitted(&node, &foreign));
}

#[test]
fn an_unknown_key_reloads_the_jwks_for_grpc_at_a_limited_rate() {
    let [(old_key, old), (new_key, new)] = ["old", "new"].map(issue);
    let provider = Arc::new(Mutex::new(Provider { keys: vec![old_key], requests: 0 }));
    let start = Instant::now();
    let node = start_controller(&serve(&provider), &[]);
    assert!(is_admitted(&node, &old));
    assert!((0..50).all(|_| !is_admitted(&node, &new)));

    provider.lock().unwrap().keys = vec![new_key];
    let published = Instant::now();
    eventually("the new key is accepted", || is_admitted(&node, &new));
    assert!(published.elapsed().as_secs() < 20);
    assert!(!is_admitted(&node, &old));
    let requests = provider.lock().unwrap().requests;
    assert!(requests <= 1 + start.elapsed().as_secs() / 3, "{requests}");

    provider.lock().unwrap().keys.clear();
    eventually("an empty JWKS revokes the key", || {
        !is_admitted(&node, &old) && !is_admitted(&node, &new)
    });
}

#[test]
fn the_proxy_variable_applies_except_to_loopback() {
    let (key, token) = issue("k");
    let provider = serve(&Arc::new(Mutex::new(Provider { keys: vec![key], requests: 0 })));
    // A reserved port of this host on which nothing listens, by an address that is not loopback.
    let closed = format!("http://0.0.0.0:{}", free_port());
    assert!(is_admitted(&start_controller(&closed, &[("http_proxy", &provider)]), &token));
    assert!(is_admitted(&start_controller(&provider, &[("http_proxy", &closed)]), &token));
}

const JWKS: &str = "oauth.jwks.endpoint.uri=\"http://localhost/\" oauth.valid.issuer.uri=us";

fn strimzi(
    options: &str,
    lines: &str,
    variables: &[(&str, &str)],
) -> Result<Arc<ListenerSasl>, String> {
    let own = "listener.name.a.oauthbearer";
    let text = format!(
        "listeners=PLAINTEXT://:9092,CONTROLLER://:9093,A://:9094\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,A:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=OAUTHBEARER\n\
         principal.builder.class=io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder\n\
         {own}.sasl.server.callback.handler.class=\
         io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler\n\
         {own}.sasl.login.callback.handler.class=\
         io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler\n\
         {own}.sasl.jaas.config={PACKAGE}.OAuthBearerLoginModule required {options};\n{lines}"
    );
    Ok(load(&text, variables)?.listener("A").unwrap().sasl.clone().unwrap())
}

#[test]
fn strimzi_options_that_cannot_be_enforced_stop_the_start_until_waived() {
    const WAIVED: &str = "vltava.security.waived.settings";
    const CHECK: &str = "oauth.custom.claim.check";
    const INTROSPECTION: &str = "oauth.introspection.endpoint.uri";
    for (name, option, variables) in [
        (CHECK, "oauth.custom.claim.check=\"@.a == 'b'\"", &[][..]),
        (CHECK, "", &[("OAUTH_CUSTOM_CLAIM_CHECK", "@.a == \"b\\\"\n")]),
        (CHECK, "", &[("KAFKA_OPTS", "-Doauth.custom.claim.check=@.a")]),
        (INTROSPECTION, "oauth.introspection.endpoint.uri=\"http://localhost/\"", &[]),
    ] {
        let options = format!("{JWKS} oauth.client.secret=s3cret {option}");
        let error = strimzi(&options, "", variables).unwrap_err();
        assert!(error.contains(&format!("{name} to {WAIVED}")), "{error}");
        assert!(!error.contains("s3cret"), "{error}");
        strimzi(&options, &format!("{WAIVED}={name}"), variables).unwrap();
    }
}

#[test]
fn invalid_strimzi_options_are_named() {
    let keys_only = "oauth.jwks.endpoint.uri=\"http://localhost/\"";
    for (base, option, expected) in [
        ("", "", "oauth.jwks.endpoint.uri must be set"),
        (keys_only, "", "oauth.valid.issuer.uri must be set"),
        (JWKS, "oauth.check.audience=true", "oauth.client.id must be set"),
        (JWKS, "oauth.check.audience=on", "oauth.check.audience=\"on\": must be true or false"),
        (JWKS, "oauth.jwks.refresh.seconds=600", "oauth.jwks.expiry.seconds=360: must be greater"),
        (JWKS, "oauth.fallback.username.claim=a", "oauth.username.claim must be set"),
        (JWKS, "oauth.username.claim=\"['a'][0]\"", "must be a claim name or a path"),
        (JWKS, "oauth.username.claim=\"['a','b']\"", "must be a claim name or a path"),
    ] {
        let error = strimzi(&format!("{base} {option}"), "", &[]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn strimzis_login_options_come_from_properties_then_variables_then_the_module() {
    let options = format!(
        "{JWKS} oauth.token.endpoint.uri=\"http://localhost/token\" oauth.client.id=module \
         oauth.client.secret=module oauth.audience=kafka"
    );
    let variables = [
        ("OAUTH_CLIENT_ID", "variable"),
        ("OAUTH_CLIENT_SECRET", "a\"b"),
        ("KAFKA_OPTS", "-Doauth.client.id=property"),
    ];
    let listener = strimzi(&options, "", &variables).unwrap();
    let source = listener.logins[&Mechanism::OauthBearer].source.clone().unwrap();
    let (authorization, form) = oauth::request(source.client.as_ref().unwrap());
    assert_eq!(authorization, oauth::basic_authorization("property", "a%22b"));
    assert_eq!(form, "grant_type=client_credentials&audience=kafka");
    let credential = listener.tokens.clone().unwrap().strimzi.unwrap().jwks_credential;
    assert_eq!(credential, Some(JwksCredential::Basic("property".into(), Secret::new("a\"b"))));

    let listener = strimzi(&format!("{options} oauth.access.token.location=\"/t\""), "", &[]);
    let source = listener.unwrap().logins[&Mechanism::OauthBearer].source.clone().unwrap();
    assert_eq!((&*source.url, &source.client), ("file:/t", &None));
    let listener = strimzi(&format!("{options} oauth.refresh.token=r"), "", &[]).unwrap();
    assert!(listener.logins.is_empty(), "another grant could give another principal");
}
