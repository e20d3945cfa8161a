//! `vltava dev --apply` with files for production, and `--secure`.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{
    control::http_get,
    ports_in_a_row,
    program::{BINARY, Controlled, command, produce},
};

const PRODUCTION: &str = r#"
apiVersion: vltava/v1
kind: ClusterConfig
metadata: {name: cluster}
spec:
  config:
    min.insync.replicas: 2
    vltava.policy.topic.replicas: 3..
    vltava.policy.topic.configs: "min.insync.replicas:2..; cleanup.policy:delete|compact"
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaTopic
metadata: {name: orders}
spec: {partitions: 2, replicas: 5, config: {min.insync.replicas: 4}}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaTopic
metadata: {name: payments}
spec: {partitions: 1, replicas: 1}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: admin}
spec:
  authentication: {type: scram-sha-512}
  authorization:
    type: simple
    acls: [{resource: {type: topic, name: orders}, operations: [Write]}]
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: billing}
spec:
  authentication: {type: tls}
  authorization:
    type: simple
    acls:
      - {resource: {type: topic, name: orders}, operations: [Read]}
      - {resource: {type: group, name: readers}, operations: [Read]}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: from-vault}
spec:
  authentication:
    type: scram-sha-512
    password: {valueFrom: {secretKeyRef: {name: vault, key: password}}}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: given}
spec:
  authentication: {type: scram-sha-512}
---
apiVersion: v1
kind: Secret
metadata: {name: given}
stringData: {password: from-the-file}
---
apiVersion: vltava/v1
kind: Schema
metadata: {name: orders-value}
spec: {schema: '"string"'}
"#;

const WRITE: &str = "console-producer --topic orders --sync";

/// The client properties of a user of the first line.
fn login(dev: &Controlled, user: &str) -> String {
    let field = |name: &str| dev.ready["users"][user][name].as_str().unwrap();
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={}\nsasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{user}\" \
         password=\"{}\";\n",
        field("mechanism"),
        field("password")
    )
}

/// Runs a tool with one line of input, and returns its output or its errors. The librdkafka of these
/// tests has no SCRAM.
fn run_as(dev: &Controlled, properties: &str, words: &str) -> Result<String, String> {
    let file = dev.directory().join("client.properties");
    let input = dev.directory().join("input");
    fs::write(&file, properties).unwrap();
    fs::write(&input, "record\n").unwrap();

    let mut tool = Command::new(BINARY);
    tool.args(words.split(' ')).args(["--bootstrap-server", dev.text("bootstrapServers")]);
    tool.arg("--command-config").arg(file).stdin(fs::File::open(input).unwrap());
    let output = tool.output().unwrap();

    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// Applies the files to a cluster that is kept in `dir`.
fn start(dir: &Path, nodes: usize, words: &str) -> Controlled {
    let file = dir.join("production.yaml");
    fs::write(&file, PRODUCTION).unwrap();
    let mut command = command(&format!("--nodes {nodes} {words}"));
    Controlled::of(command.current_dir(dir).arg("--apply").arg(file))
}

#[test]
fn one_node_takes_productions_files_and_says_what_differs() {
    let dir = tempfile::tempdir().unwrap();
    let dev = start(dir.path(), 1, "");

    for note in [
        "are capped, as the cluster has 1 broker(s): orders\n",
        "the cluster's min.insync.replicas is capped",
        "the rule for min.insync.replicas is skipped",
        "skipped 3 ACL(s): pass --secure",
        "generated a password for admin, from-vault\n",
    ] {
        assert!(dev.notes().contains(note), "{note}: {}", dev.notes());
    }
    produce(dev.client(), "orders", "first").unwrap();
    assert!(http_get(dev.text("registryUrl"), "/subjects", "").contains("orders-value"));
    let defaults = dev.tool("configs --describe --entity-type brokers --entity-default");
    assert!(defaults.contains("cleanup.policy:delete|compact"), "{defaults}");

    // Production gets no such leniency.
    let mut apply = Command::new(BINARY);
    apply.args(["apply", "--bootstrap-server", dev.text("bootstrapServers"), "-f"]);
    let output = apply.arg(dir.path()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("the password is missing"));
}

#[test]
fn a_secure_cluster_enforces_the_users_and_acls_of_the_files() {
    let dir = tempfile::tempdir().unwrap();
    let dev = start(dir.path(), 3, "--secure");
    assert_eq!(dev.ready["users"]["given"]["password"], "from-the-file");

    let writer = login(&dev, "admin");
    let reader = login(&dev, "CN=billing");
    let read = "console-consumer --topic orders --from-beginning --max-messages 1 --group readers";
    run_as(&dev, &writer, WRITE).unwrap();
    assert_eq!(run_as(&dev, &reader, read).unwrap(), "record\n");
    for (user, words) in [(&reader, WRITE), (&writer, read)] {
        let denial = run_as(&dev, user, words).unwrap_err();
        assert!(denial.contains("_AUTHORIZATION_FAILED"), "{words}: {denial}");
    }

    let super_user = dev.ready["clientConfig"].as_object().unwrap().iter();
    let super_user: String =
        super_user.map(|(key, value)| format!("{key}={}\n", value.as_str().unwrap())).collect();
    let list = |properties: &str| run_as(&dev, properties, "topics --list");
    assert!(list(&super_user).unwrap().contains("payments"));
    assert_eq!(list(&writer).unwrap(), "orders\n");
    list(&super_user.replace("password=\"", "password=\"x")).unwrap_err();
    list("default.api.timeout.ms=500").unwrap_err();

    let password = dev.ready["users"]["vltava-admin"]["password"].as_str().unwrap();
    let basic = STANDARD.encode(format!("vltava-admin:{password}"));
    let subjects = |headers: &str| http_get(dev.text("registryUrl"), "/subjects", headers);
    assert!(subjects("").starts_with("HTTP/1.1 401"));
    assert!(subjects(&format!("Authorization: Basic {basic}\r\n")).contains("orders-value"));
}

#[test]
fn generated_passwords_outlast_a_restart_and_differ_between_clusters() {
    let dir = tempfile::tempdir().unwrap();
    let words = format!("--secure --dir kept --port {}", ports_in_a_row(16_000));
    let users = start(dir.path(), 1, &words).ready["users"].clone();
    assert_ne!(users["admin"], users["from-vault"]);
    assert_ne!(users["admin"], start(dir.path(), 1, "--secure").ready["users"]["admin"]);
    for name in ["kept/secrets", "kept/node-1"] {
        assert_eq!(fs::metadata(dir.path().join(name)).unwrap().permissions().mode() & 0o77, 0);
    }

    // It stays secure without the option.
    let again = start(dir.path(), 1, "--dir kept");
    assert_eq!(again.ready["users"], users);
    run_as(&again, &login(&again, "admin"), WRITE).unwrap();
}
