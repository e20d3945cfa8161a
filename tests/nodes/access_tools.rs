//! Users, rules, limits and tokens by Kafka's tools, as a guide has them: what the tools print, and what a
//! node does by it. `tests/system/clients/tools-vs-kafka` compares them with Kafka's own.

use std::{
    fs,
    io::Write as _,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
};

use serde_json::Value;

use crate::harness::{CLUSTER_ID, Cluster, Node, Roles};

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

/// One node. Who does not log in may do everything, who does only what rules allow.
fn cluster() -> Cluster {
    let mut cluster = Cluster::unformatted(&[Roles::Both]);
    let settings = cluster.settings(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SAFE:SASL_PLAINTEXT\n\
         listener.name.safe.sasl.enabled.mechanisms=SCRAM-SHA-512\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\ndelegation.token.secret.key=k\n",
    );
    let node = &mut cluster.nodes[0];
    let (open, controller, safe) = (node.address(), node.controller_address(), node.http);
    node.configure(&format!(
        "{settings}listeners=PLAINTEXT://{open},CONTROLLER://{controller},SAFE://127.0.0.1:{safe}\n"
    ));
    node.format(CLUSTER_ID, &[]);
    node.start();
    node.await_listening();
    cluster.await_brokers();
    cluster
}

/// Standard output, standard error and exit code of a tool. `login`: the properties of who logs in.
fn tool_output(
    node: &Node,
    login: Option<&str>,
    args: &[&str],
    response: &str,
) -> (String, String, i32) {
    let (tool, args) = args.split_first().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    command.arg0(format!("kafka-{tool}.sh")).args(args);
    match login {
        None => command.args(["--bootstrap-server", &node.address()]),
        Some(login) => {
            let file = node.dir.join("client.properties");
            let text = format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n{login}\n"
            );
            fs::write(&file, text).unwrap();
            let servers = format!("127.0.0.1:{}", node.http);
            command.args(["--bootstrap-server", &servers, "--command-config"]).arg(file)
        }
    };
    let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = pipes.spawn().unwrap();
    // Most tools end without having read it.
    let _ = process.stdin.take().unwrap().write_all(response.as_bytes());
    let output = process.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (text(output.stdout), text(output.stderr), output.status.code().unwrap())
}

/// The output of a tool that succeeds.
fn stdout_of(node: &Node, args: &str) -> String {
    stdout_as(node, None, args)
}

fn stdout_as(node: &Node, login: Option<&str>, args: &str) -> String {
    let words: Vec<&str> = args.split(' ').collect();
    let (text, error, code) = tool_output(node, login, &words, "");
    assert_eq!(code, 0, "{args}: {text}{error}");
    text
}

/// What `vltava acl` prints, and its exit code.
fn acl(args: &[&str]) -> (String, i32) {
    let output = Command::new(env!("CARGO_BIN_EXE_vltava")).arg("acl").args(args).output().unwrap();
    (String::from_utf8(output.stdout).unwrap(), output.status.code().unwrap())
}

/// Properties of who logs in by SCRAM.
fn login(user: &str, password: &str) -> String {
    format!("sasl.jaas.config={SCRAM} username=\"{user}\" password=\"{password}\";")
}

#[test]
fn users_are_made_and_allowed_what_they_need() {
    let cluster = cluster();
    let node = cluster.node(1);
    node.create("orders", 1);
    node.create("secrets", 1);
    let both = "configs --alter --user alice --add-config \
                SCRAM-SHA-256=[iterations=8192,password=a=b],SCRAM-SHA-512=[password=a=b]";
    assert_eq!(stdout_of(node, both), "Completed updating config for user alice.\n");
    let shown = "SCRAM credential configs for user-principal 'alice' are \
                 SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096\n";
    assert_eq!(stdout_of(node, "configs --describe --entity-type users"), shown);
    let alice = login("alice", "a=b");
    let topics = || stdout_as(node, Some(&alice), "topics --list");
    assert_eq!(topics(), "\n", "she is in, and sees nothing");

    let added = stdout_of(
        node,
        "acls --add --allow-principal User:alice --consumer --topic ord --group g \
                            --resource-pattern-type prefixed",
    );
    let line = "\t(principal=User:alice, host=*, operation=READ, permissionType=ALLOW)";
    assert!(added.contains("(resourceType=TOPIC, name=ord, patternType=PREFIXED)`: \n"), "{added}");
    assert_eq!(topics(), "orders\n");
    assert_eq!(stdout_of(node, "acls --list --topic orders"), "");
    let concerning = "acls --list --topic orders --resource-pattern-type match";
    assert!(stdout_of(node, concerning).contains(line));
    let json: Vec<Value> = serde_json::from_str(&stdout_of(node, "acls --list --json")).unwrap();
    assert_eq!((json.len(), json[0]["operation"].as_str()), (3, Some("READ")));

    let to = node.address();
    for (who, wish, resource, code, why) in [
        (
            "User:alice",
            "Read",
            "topic:orders",
            0,
            "allowed: ALLOW User:alice to READ on PREFIXED TOPIC",
        ),
        ("User:alice", "Write", "topic:orders", 1, "denied: DefaultDeny (no rule allows it)"),
        ("User:ANONYMOUS", "Alter", "cluster", 0, "allowed: SuperUser"),
        ("alice", "Read", "topic:orders", 1, ""),
    ] {
        let (output, ended) = acl(&["explain", who, wish, resource, "--bootstrap-server", &to]);
        assert!(
            ended == code && output.starts_with(why),
            "{who} {wish} {resource}: {ended} {output}"
        );
    }

    let remove = ["acls", "--remove", "--topic", "ord", "--resource-pattern-type", "prefixed"];
    for (response, code, left) in [("", 1, "orders\n"), ("n\n", 0, "orders\n"), ("y\n", 0, "\n")] {
        let (text, _, ended) = tool_output(node, None, &remove, response);
        assert!(text.starts_with("Are you sure you want to delete all ACLs"), "{text}");
        assert_eq!((ended, topics()), (code, left.to_owned()), "{response}");
    }

    let refused = "configs --alter --user alice --add-config SCRAM-SHA-512=[password=new-secret]";
    let words: Vec<&str> = refused.split(' ').collect();
    let (_, error, code) = tool_output(node, Some(&alice), &words, "");
    assert!(code == 1 && error.contains("ClusterAuthorizationException"), "{error}");
    assert!(!error.contains("new-secret"), "{error}");
    let log = node.dir.join("node.log");
    let (learned, _) = acl(&["learn", log.to_str().unwrap(), "--bootstrap-server", &to]);
    let rule = "--add --allow-principal User:alice --operation Alter --cluster";
    assert_eq!(learned, format!("kafka-acls.sh --bootstrap-server {to} {rule}\n"));
    stdout_of(node, rule.replace("--add", "acls --add").as_str());
    let why = acl(&["explain", "User:alice", "Alter", "cluster", "--bootstrap-server", &to]).0;
    assert!(why.starts_with("allowed: "), "{why}");
    let both = "configs --alter --user alice --delete-config SCRAM-SHA-256,SCRAM-SHA-512";
    stdout_of(node, both);
    assert_eq!(stdout_of(node, "configs --describe --user alice"), "");
    let words: Vec<&str> = both.split(' ').collect();
    assert_eq!(tool_output(node, None, &words, "").2, 1, "they are gone");
}

#[test]
fn limits_are_set_for_users_clients_and_addresses() {
    let cluster = cluster();
    let node = cluster.node(1);
    for (who, key, shown) in [
        ("--user-defaults", "request_percentage=12.5", "the default user-principal"),
        ("--user a", "producer_byte_rate=20000000", "user-principal 'a'"),
        ("--client c", "consumer_byte_rate=5", "client-id 'c'"),
        ("--ip 127.0.0.9", "connection_creation_rate=5", "ip '127.0.0.9'"),
        (
            "--entity-type users --entity-default --entity-type clients --entity-name c",
            "controller_mutation_rate=1",
            "the default user-principal, client-id 'c'",
        ),
    ] {
        stdout_of(node, &format!("configs --alter {who} --add-config {key}"));
        let (key, value) = key.split_once('=').unwrap();
        let value = match value {
            "20000000" => "2.0E7".to_owned(),
            whole if !whole.contains('.') => format!("{whole}.0"),
            value => value.to_owned(),
        };
        let expected = format!("Quota configs for {shown} are {key}={value}\n");
        assert_eq!(stdout_of(node, &format!("configs --describe {who}")), expected);
    }
    let json = stdout_of(node, "configs --describe --entity-type users --json");
    let expected = "[{\"entity\":{\"user\":null},\"quotas\":{\"request_percentage\":12.5}},\
                    {\"entity\":{\"user\":\"a\"},\"quotas\":{\"producer_byte_rate\":20000000.0}}]\n";
    assert_eq!(json, expected);
    stdout_of(node, "configs --alter --user a --delete-config producer_byte_rate");
    assert_eq!(stdout_of(node, "configs --describe --user a"), "");
}

#[test]
fn a_token_is_made_and_lets_its_owner_in_until_it_ends() {
    let cluster = cluster();
    let node = cluster.node(1);
    node.create("t", 1);
    let file = node.dir.join("password.properties");
    fs::write(&file, "\u{feff}# by an editor\r\nSCRAM-SHA-512=[password=x]\r\n").unwrap();
    stdout_of(node, &format!("configs --alter --user alice --add-config-file {}", file.display()));
    stdout_of(node, "acls --add --allow-principal User:alice --operation Describe --topic t");
    let alice = login("alice", "x");
    let made = stdout_as(
        node,
        Some(&alice),
        "delegation-tokens --create --max-life-time-period -1 --renewer-principal User:bob --json",
    );
    let token: Value = serde_json::from_str(&made).unwrap();
    assert_eq!(
        (&token["owner"], &token["renewers"][0]),
        (&"User:alice".into(), &"User:bob".into())
    );
    let hmac = token["hmac"].as_str().unwrap();
    let by_token = login(token["tokenId"].as_str().unwrap(), hmac);
    let by_token = by_token.replace(';', " tokenauth=\"true\";");
    assert_eq!(stdout_as(node, Some(&by_token), "topics --list"), "t\n");
    let described = stdout_as(node, Some(&alice), "delegation-tokens --describe");
    assert!(described.contains("\nTotal number of tokens : 1\nTOKENID "), "{described}");
    assert!(described.contains(hmac));
    let renew = format!("delegation-tokens --renew --hmac {hmac} --renew-time-period -1");
    assert!(stdout_as(node, Some(&alice), &renew).contains("Completed renew operation."));
    let end = format!("delegation-tokens --expire --hmac {hmac} --expiry-time-period -1");
    stdout_as(node, Some(&alice), &end);
    let words = ["delegation-tokens", "--renew", "--hmac", hmac, "--renew-time-period", "-1"];
    let (_, error, code) = tool_output(node, Some(&alice), &words, "");
    assert!(code == 1 && error.contains("DelegationTokenNotFoundException"), "{error}");
}
