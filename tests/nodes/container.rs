//! `vltava container`, configured by nothing but variables, as images of Apache, Bitnami and Confluent are.

use std::{
    fs,
    path::Path,
    process::{Child, Command, Stdio},
};

use crate::harness::{authority::Authority, eventually, ports::free_port};

/// What the first start says, and no later one.
const FORMATTED: &str = "Formatting metadata directory";

fn container(variables: &[(String, String)], words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    command.arg("container").args(words).env_clear();
    command.envs(variables.iter().map(|(name, value)| (name, value))).stdin(Stdio::null());
    command
}

/// Starts it, waits until its health check passes, stops it; gives what it said.
fn life(variables: &[(String, String)], log: &Path) -> String {
    while_healthy(variables, log, || ())
}

fn while_healthy(variables: &[(String, String)], log: &Path, action: impl FnOnce()) -> String {
    let file = fs::File::create(log).unwrap();
    let mut command = container(variables, &[]);
    command.stdout(file.try_clone().unwrap()).stderr(file);
    let mut node = Stopped(command.spawn().unwrap());
    eventually("a healthy node", || {
        let ended = node.0.try_wait().unwrap();
        assert!(ended.is_none(), "{ended:?}: {}", fs::read_to_string(log).unwrap());
        container(variables, &["--check"]).output().unwrap().status.success()
    });
    action();
    let pid = rustix::process::Pid::from_child(&node.0);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    assert!(node.0.wait().unwrap().success());
    fs::read_to_string(log).unwrap()
}

/// A process that does not outlive its test.
struct Stopped(Child);

impl Drop for Stopped {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

#[test]
fn a_node_comes_up_by_the_variables_of_three_images() {
    let home = tempfile::tempdir().unwrap();
    for (name, prefix, id) in [
        ("apache", "KAFKA_", "CLUSTER_ID"),
        ("bitnami", "KAFKA_CFG_", "KAFKA_KRAFT_CLUSTER_ID"),
        ("confluent", "KAFKA_", "CLUSTER_ID"),
    ] {
        let (port, controller) = (free_port(), free_port());
        let data = home.path().join(name);
        let set = |name: &str, value: String| (format!("{prefix}{name}"), value);
        let mut variables = vec![
            set("NODE_ID", "7".to_owned()),
            set("PROCESS_ROLES", "broker,controller".to_owned()),
            set("CONTROLLER_QUORUM_VOTERS", format!("7@127.0.0.1:{controller}")),
            set("ADVERTISED_LISTENERS", format!("PLAINTEXT://127.0.0.1:{port}")),
            set("LOG_DIRS", data.to_str().unwrap().to_owned()),
            (id.to_owned(), format!("id-of-{name}")),
        ];
        // Confluent's image makes the listeners from those that are advertised.
        if name != "confluent" {
            let listeners =
                format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
            variables.push(set("LISTENERS", listeners));
        }
        let log = home.path().join(format!("{name}.log"));
        let first = life(&variables, &log);
        assert!(first.contains(FORMATTED), "{first}");
        assert!(first.contains(&format!("configured by: {prefix}")), "{first}");
        let meta = data.join("meta.properties");
        let before = fs::read_to_string(&meta).unwrap();
        assert!(before.contains(&format!("cluster.id=id-of-{name}")), "{before}");
        let second = life(&variables, &log);
        assert!(!second.contains(FORMATTED), "{second}");

        // The data of another cluster.
        variables.retain(|(name, _)| name != id);
        variables.push((id.to_owned(), "other".to_owned()));
        let refused = container(&variables, &[]).output().unwrap();
        assert_eq!(refused.status.code(), Some(1));
        let output = String::from_utf8(refused.stderr).unwrap();
        let cause = format!("contains data of cluster id-of-{name}");
        assert!(output.lines().count() == 1 && output.contains(&cause), "{output}");
        assert_eq!(fs::read_to_string(&meta).unwrap(), before);
    }
}

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

fn parse_variables(lines: &str) -> Vec<(String, String)> {
    let pairs = lines.lines().map(|line| line.trim().split_once('=').unwrap());
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Runs a tool with these client properties. Returns its success and its output.
fn tool(home: &Path, words: &[&str], properties: &str) -> (bool, String) {
    let file = home.join("client.properties");
    fs::write(&file, properties).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_vltava"));
    let output = command.args(words).arg("--command-config").arg(file).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn sasl_ssl(mechanism: &str, user: &str, password: &str) -> String {
    let module = if mechanism == "PLAIN" { PLAIN } else { SCRAM };
    format!(
        "security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\n\
         sasl.jaas.config={module} username='{user}' password='{password}';\n"
    )
}

#[test]
fn bitnami_variables_secure_every_listener() {
    let (home, ca) = (tempfile::tempdir().unwrap(), Authority::new("ca"));
    let (home, own) = (home.path(), ca.sign("node", &["localhost"]));
    let (key, certificate) = own.split_at(own.find("-----BEGIN CERTIFICATE").unwrap());
    fs::create_dir(home.join("certs")).unwrap();
    for (name, text) in [
        ("certs/kafka.keystore.key", key),
        ("certs/kafka.keystore.pem", certificate),
        ("certs/kafka.truststore.pem", &ca.pem),
        ("carol.pem", &ca.sign("carol", &[])),
        ("passwords", "s3cret-a;s3cret\"b\n"),
    ] {
        fs::write(home.join(name), text).unwrap();
    }
    let [client, mutual, internal, controller] =
        [(); 4].map(|()| format!("localhost:{}", free_port()));
    let dir = home.display();
    let variables = parse_variables(&format!(
        "KAFKA_CFG_NODE_ID=1
         KAFKA_CFG_PROCESS_ROLES=broker,controller
         KAFKA_CFG_LOG_DIRS={dir}/data
         KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=1@{controller}
         KAFKA_CFG_LISTENERS=SASL_SSL://{client},SSL://{mutual},INTERNAL://{internal},CONTROLLER://{controller}
         KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=SASL_SSL:SASL_SSL,SSL:SSL,INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL
         KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL
         KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512
         KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
         KAFKA_INTER_BROKER_USER=broker
         KAFKA_INTER_BROKER_PASSWORD=s3cret-i
         KAFKA_CONTROLLER_PASSWORD=s3cret-c
         KAFKA_CLIENT_USERS=alice,bob@example
         KAFKA_CLIENT_PASSWORDS_FILE={dir}/passwords
         KAFKA_MOUNTED_CONF_DIR={dir}
         KAFKA_TLS_TYPE=PEM
         KAFKA_TLS_INTERNAL_CLIENT_AUTH=required
         KAFKA_OPTS=-Djava.security.auth.login.config={dir}/absent.conf"
    ));
    let certificate = format!("ssl.keystore.location={dir}/carol.pem");
    let alice = sasl_ssl("PLAIN", "alice", "s3cret-a");
    let log = while_healthy(&variables, &home.join("log"), || {
        for (address, properties, is_admitted) in [
            (&client, alice.clone(), true),
            (&client, sasl_ssl("PLAIN", "bob@example", "s3cret\"b"), true),
            (&client, sasl_ssl("SCRAM-SHA-256", "bob@example", "s3cret\"b"), true),
            (&client, sasl_ssl("PLAIN", "user", "bitnami"), false),
            (&client, sasl_ssl("PLAIN", "broker", "s3cret-i"), false),
            (&mutual, format!("security.protocol=SSL\n{certificate}"), true),
            (&mutual, "security.protocol=SSL".to_owned(), false),
            (&internal, format!("{alice}{certificate}"), true),
            (&internal, alice.clone(), false),
            (&controller, sasl_ssl("PLAIN", "controller_user", "s3cret-c"), true),
            (&controller, alice.clone(), false),
        ] {
            let flag = if *address == controller {
                "--bootstrap-controller"
            } else {
                "--bootstrap-server"
            };
            let all =
                format!("{properties}\nssl.truststore.location={dir}/certs/kafka.truststore.pem");
            let (success, output) = tool(home, &["cluster", "cluster-id", flag, address], &all);
            assert_eq!(success, is_admitted, "{address}: {properties}: {output}");
        }
    });
    for unwanted in ["s3cret", "PRIVATE KEY", "no effect"] {
        assert!(!log.contains(unwanted), "{log}");
    }
}

#[test]
fn health_check_and_doctor_use_the_credentials_of_the_node() {
    let (home, ca) = (tempfile::tempdir().unwrap(), Authority::new("ca"));
    let (home, dir) = (home.path(), home.path().display());
    fs::write(home.join("node.pem"), ca.sign("node", &["localhost"])).unwrap();
    fs::write(home.join("ca.pem"), &ca.pem).unwrap();
    let [client, internal, controller] = [(); 3].map(|()| free_port());
    let trust = format!("ssl.truststore.location={dir}/ca.pem");
    let settings = format!(
        "node.id=1
         process.roles=broker,controller
         log.dirs={dir}/data
         controller.quorum.voters=1@localhost:{controller}
         controller.listener.names=CONTROLLER
         listeners=CLIENT://127.0.0.1:{client},SSL://127.0.0.1:{internal},CONTROLLER://127.0.0.1:{controller}
         advertised.listeners=CLIENT://localhost:{client},SSL://localhost:{internal},CONTROLLER://localhost:{controller}
         listener.security.protocol.map=CLIENT:SASL_SSL,SSL:SSL,CONTROLLER:SASL_PLAINTEXT
         inter.broker.listener.name=SSL
         sasl.enabled.mechanisms=PLAIN
         sasl.mechanism.controller.protocol=PLAIN
         listener.name.client.plain.sasl.jaas.config={PLAIN} user_alice=a;
         listener.name.controller.plain.sasl.jaas.config={PLAIN} username=node password=n user_node=n;
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
         super.users=User:node;User:O=Test,CN=node
         offsets.topic.replication.factor=2
         ssl.client.auth=required
         ssl.keystore.location={dir}/node.pem
         {trust}"
    );
    let file = format!("{dir}/server.properties");
    fs::write(&file, &settings).unwrap();
    let mut variables = parse_variables(&settings);
    for (name, _) in &mut variables {
        *name = format!("KAFKA_{}", name.to_uppercase().replace('.', "_"));
    }
    while_healthy(&variables, &home.join("log"), || {
        for (properties, expected) in [
            (String::new(), "CLIENT: advertised addresses were not checked"),
            (sasl_ssl("PLAIN", "alice", "a") + &trust, "CLIENT: node ids were not checked"),
            (sasl_ssl("PLAIN", "alice", "wrong") + &trust, "CLIENT: authentication failed"),
        ] {
            let (_, output) = tool(home, &["doctor", &file], &properties);
            assert!(output.contains(expected), "{output}");
            assert!(!output.contains("SSL: ") && !output.contains("CONTROLLER: "), "{output}");
            assert!(output.contains("__consumer_offsets"), "the cluster is checked: {output}");
        }
    });
}
