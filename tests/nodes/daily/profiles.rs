use std::{fs, os::unix::fs::MetadataExt as _};

use super::{assert_says, vltava_with};
use crate::{
    harness::Node,
    healing::{assert_fails, tool, vltava},
};

#[test]
fn a_flag_wins_over_a_variable_and_that_over_the_profile() {
    let node = Node::alone("");
    let (dir, server) = (node.dir.to_str().unwrap(), node.address());
    let with = |variable: &str, line: &str| {
        vltava_with(
            &[("XDG_CONFIG_HOME", dir), ("VLTAVA_BOOTSTRAP_SERVER", variable)],
            &line.replace("DIR", dir).replace("SERVER", &server),
        )
    };
    let run = |line: &str| with("", line);
    let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required username=u password=p;";
    fs::write(node.dir.join("sasl"), sasl).unwrap();
    run("profile set locked --bootstrap-server SERVER --command-config DIR/sasl").unwrap();
    run("profile set open --bootstrap-server SERVER").unwrap();
    assert_eq!(
        node.dir.join("vltava/profiles/locked.properties").metadata().unwrap().mode() & 0o777,
        0o600
    );
    assert_fails(run("topics --list"), "bootstrap-server");

    run("profile use locked").unwrap();
    assert_fails(run("topics --list"), "authentication of u");
    run("topics --create --topic t --bootstrap-server SERVER").unwrap();
    assert_eq!(with(&server, "topics --list").unwrap(), "t\n");
    assert_eq!(with("no address", "topics --list --profile open").unwrap(), "t\n");

    run("profile use open").unwrap();
    for line in [
        "topics --describe",
        "consumer-groups --list",
        "features describe",
        "transactions list",
        "metadata-quorum describe --status",
        "cluster list-endpoints",
        "log-dirs --describe",
        "balance status",
        "undelete",
        "profile list",
    ] {
        let text = run(&format!("{line} --output json")).unwrap();
        serde_json::from_str::<serde_json::Value>(text.lines().next().unwrap()).expect(line);
    }
    assert_says(run("topics --delete --topic t"), &format!("Cluster: {server} (profile open)"));
    let elsewhere = [("VLTAVA_BOOTSTRAP_SERVER", &*server)];
    assert_fails(vltava_with(&elsewhere, "schemas list"), "names no schema registry");
}

#[test]
fn a_bundle_has_no_secrets() {
    let node = Node::alone("delegation.token.secret.key=hush\nssl.key.pasword=hush\n");
    tool(&node, "topics --create --topic orders").unwrap();
    let file = node.dir.join("bundle.tar");
    // The host may have findings of its own.
    _ = vltava(&format!("doctor {} --bundle {}", node.config(), file.display()));
    let text = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
    assert!(
        text.contains("\"orders\"")
            && text.contains("secret.key=[hidden]")
            && !text.contains("hush")
    );
    assert_fails(tool(&node, &format!("doctor --bundle {}", node.config())), "File exists");
}
