//! Security settings are not ignored, and secrets stay out of the tools' output.

use std::{os::unix::fs::PermissionsExt as _, path::Path};

use vltava_app::{
    base::{ErrorCode, ports::Fs as _},
    config::{
        ServerConfig, Sources,
        load::container::{Container, mounted_file},
        tls::Place,
    },
    testing::fs::SimFs,
};

use super::vltava;
use crate::harness::{Node, requests::BROKER};

/// The configuration of a container with these lines in its file, and these variables.
pub(super) fn load(lines: &str, variables: &[(&str, &str)]) -> Result<ServerConfig, String> {
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\n{lines}"
    );
    let sources = Sources {
        path: "server.properties",
        text: &text,
        environment: variables.iter().map(|&(n, v)| (n.to_owned(), v.to_owned())).collect(),
        container: Some(Container::default()),
        ..Sources::default()
    };
    ServerConfig::load(&sources).map(|(config, _)| config).map_err(|e| e.to_string())
}

#[test]
fn unenforced_security_settings_stop_the_start_until_waived() {
    const WAIVED: &str = "vltava.security.waived.settings";
    let check = |name: &str, line: &str, variables: &[(&str, &str)]| {
        let error = load(line, variables).unwrap_err();
        assert!(error.contains(&format!("{name} to {WAIVED}")), "{error}");
        load(&format!("{line}\n{WAIVED}={name}"), variables).unwrap();
    };
    for key in [
        "principal.builder.class",
        "listener.name.a.principal.builder.class",
        "ssl.engine.factory.class",
        "listener.name.a.oauthbearer.sasl.oauthbearer.jwt.validator.class",
        "listener.name.a.plain.sasl.server.callback.handler.class",
    ] {
        check(key, &format!("{key}=com.example.Custom"), &[]);
    }
    let mutual = "ssl.client.auth=required";
    for (variable, name, value) in [
        ("KAFKA_OPTS", "com.sun.net.ssl.checkRevocation", "true"),
        ("JAVA_TOOL_OPTIONS", "javax.net.ssl.trustStore", "/ca.jks"),
    ] {
        let options = format!("-Xmx1G -D{name}={value}");
        check(name, mutual, &[(variable, &options)]);
        load("", &[(variable, &options)]).unwrap();
    }
    let (name, other) = ("javax.net.ssl.trustStore", "listener.name.a.ssl.truststore.location=/a");
    check(name, &format!("{mutual}\n{other}"), &[("KAFKA_OPTS", &format!("-D{name}=/ca.jks"))]);
    let built_in = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
    load(&format!("principal.builder.class={built_in}"), &[]).unwrap();
}

#[test]
fn a_deletion_hold_in_a_file_stops_the_start() {
    let error = load("vltava.deletion.hold=true", &[]).unwrap_err();
    assert!(error.contains("set it with vltava configs"), "{error}");
    load("vltava.deletion.hold=false", &[]).unwrap();
}

#[test]
fn the_file_of_bitnamis_chart_is_read() {
    let (fs, file) = (SimFs::new(1), Path::new("/opt/bitnami/kafka/config/server.properties"));
    fs.create_dir_all(file.parent().unwrap()).unwrap();
    fs.write_atomic(file, b"node.id=1").unwrap();
    assert_eq!(mounted_file(&fs), Ok(file.to_str()));
}

#[test]
fn bitnamis_mounted_stores_and_jaas_file_are_used() {
    let (fs, dir) = (SimFs::new(1), Path::new("/opt/bitnami/kafka/config"));
    fs.create_dir_all(&dir.join("certs")).unwrap();
    let jaas = "KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_file=x; };";
    fs.write_atomic(&dir.join("kafka_jaas.conf"), jaas.as_bytes()).unwrap();
    let stores = ["keystore", "truststore"].map(|name| dir.join(format!("certs/kafka.{name}.jks")));
    for store in &stores {
        fs.write_atomic(store, b"").unwrap();
    }
    let variables = [
        ("KAFKA_CFG_LISTENERS", "PLAINTEXT://:9092,SASL_SSL://:9094"),
        (
            "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL",
        ),
        ("KAFKA_CERTIFICATE_PASSWORD", "secret"),
        ("KAFKA_CLIENT_PASSWORDS", "unused"),
    ];
    let sources = Sources {
        environment: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        container: Some(Container::default()),
        files: Some(&fs),
        ..Sources::default()
    };
    let (config, _) = ServerConfig::load(&sources).unwrap();
    let listener = config.listener("SASL_SSL").unwrap();
    assert!(listener.sasl.as_ref().unwrap().users.keys().eq(["file"]));
    let tls = listener.tls.as_ref().unwrap();
    for (store, path) in [&tls.own, &tls.trusted].into_iter().zip(stores) {
        let store = store.as_ref().unwrap();
        assert_eq!(store.place, Place::File(path));
        assert_eq!(store.password.as_ref().unwrap().expose(), "secret");
    }
}

#[test]
fn tools_keep_passwords_private() {
    let mut node = Node::alone("");
    let keys = ["vltava.mirror.client", "plugin.api.credential"].map(|key| (key, Some("s3cret")));
    assert_eq!(node.alter((BROKER, ""), &keys).error_code, ErrorCode::None);
    node.stop();
    let out = node.dir.join("export");
    let plan = vltava(&["takeover", "plan", "-c", &node.config(), "-o", out.to_str().unwrap()]);
    let export = out.read_dir().expect(&plan).next().unwrap().unwrap();
    assert_eq!(export.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let log = node.data.join("__cluster_metadata-0/00000000000000000000.log");
    for option in ["--cluster-metadata-decoder", "--print-data-log"] {
        let dump = vltava(&["dump-log", option, "--files", log.to_str().unwrap()]);
        assert!(dump.contains("plugin.api.credential") && !dump.contains("s3cret"), "{dump}");
    }
}
