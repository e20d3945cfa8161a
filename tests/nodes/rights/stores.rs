//! Keystores and truststores: unusual certificates, partial renewals, secrets from config providers.

use std::fs;

use vltava_app::base::ErrorCode;

use crate::{
    harness::{authority::Authority, eventually, requests::BROKER},
    tls::{HOSTS, alone, enter},
};

#[tokio::test]
async fn a_certificate_may_have_the_subject_of_its_ca() {
    let (ca, forger) = (Authority::new("node"), Authority::new("node"));
    let node = alone(&ca.pem, &ca.sign("node", &HOSTS));
    enter(node.http, &ca.pem).await.unwrap();
    assert!(enter(node.http, &forger.pem).await.is_err());
}

#[tokio::test]
async fn a_rejected_keystore_does_not_freeze_the_truststore() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let node = alone(&old.pem, &old.sign("node", &HOSTS));
    let put = |file: &str, pem: &str| {
        fs::write(node.dir.join(file), pem).unwrap();
        // Any change of a config has the files checked at once.
        node.alter((BROKER, "1"), &[("log.cleaner.backoff.ms", Some(&pem.len().to_string()))]);
    };
    put("node.pem", &new.sign("node", &HOSTS));
    node.await_log("Failed to reload the certificate");
    put("ca.pem", &(old.pem.clone() + &new.pem));
    node.await_log("Reloaded the certificate of");
    enter(node.http, &new.pem).await.unwrap();

    put("node.pem", "-----BEGIN CERTIFICATE-----\nMIIB");
    node.await_log("has no END line");
    put("ca.pem", &new.pem);
    node.await_log("the truststore was reloaded");
    enter(node.http, &new.pem).await.unwrap();
}

#[tokio::test]
async fn a_restart_never_returns_to_the_static_truststore() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let mut node = alone(&old.pem, &old.sign("node", &HOSTS));
    let rotation = [
        ("truststore", "both.pem", old.pem.clone() + &new.pem),
        ("keystore", "renewed.pem", new.sign("node", &HOSTS)),
        ("truststore", "new.pem", new.pem.clone()),
    ];
    for (done, (store, file, pem)) in rotation.into_iter().enumerate() {
        let (key, path) = (format!("listener.name.safe.ssl.{store}.location"), node.dir.join(file));
        fs::write(&path, pem).unwrap();
        // Each step is valid only once the one before it is in force.
        eventually(&format!("step {done} is accepted"), || {
            node.alter((BROKER, "1"), &[(&key, path.to_str())]).error_code == ErrorCode::None
        });
    }
    node.kill_and_restart();
    eventually("the broker serves", || node.metadata().is_some());
    enter(node.http, &new.pem).await.unwrap();

    node.stop();
    fs::remove_file(node.dir.join("new.pem")).unwrap();
    node.start();
    assert!(!node.ended().success());
    node.await_log("failed to load the truststore that a dynamic config sets for listener SAFE");

    let settings = fs::read_to_string(node.config()).unwrap();
    fs::write(node.config(), settings + "\nvltava.security.waived.settings=dynamic.truststore\n")
        .unwrap();
    node.restart();
    eventually("the broker serves", || node.metadata().is_some());
    let both = node.dir.join("both.pem");
    let corrected =
        node.alter((BROKER, "1"), &[("listener.name.safe.ssl.truststore.location", both.to_str())]);
    assert_eq!(corrected.error_code, ErrorCode::None, "{corrected:?}");
}

#[tokio::test]
async fn dynamic_secrets_come_from_the_static_providers_only() {
    const CLASS: &str = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let mut node = alone(&(old.pem.clone() + &new.pem), &old.sign("node", &HOSTS));
    node.stop();
    let own = new.sign("node", &HOSTS);
    let (key, chain) = own.split_at(own.find("-----BEGIN CERT").unwrap());
    let (allowed, other) = (node.dir.join("allowed"), node.dir.join("other"));
    for dir in [&allowed, &other] {
        fs::create_dir(dir).unwrap();
        fs::write(dir.join("key"), key).unwrap();
        fs::write(dir.join("word"), "hunter2").unwrap();
    }
    let (allowed, other) = (allowed.display(), other.display());
    let settings = fs::read_to_string(node.config()).unwrap();
    let providers = format!(
        "config.providers=dir\nconfig.providers.dir.class={CLASS}\n\
         config.providers.dir.param.allowed.paths={allowed}"
    );
    fs::write(node.config(), format!("{settings}\n{providers}\n")).unwrap();
    node.restart();
    eventually("the broker serves", || node.metadata().is_some_and(|m| m.brokers.len() == 1));

    let location = "listener.name.safe.ssl.keystore.location";
    let set = |key: &str, more: &[(&str, Option<&str>)]| {
        let keys = [
            (location, Some("")),
            ("listener.name.safe.ssl.keystore.key", Some(key)),
            ("listener.name.safe.ssl.keystore.certificate.chain", Some(chain)),
        ];
        node.alter((BROKER, "1"), &[&keys[..], more].concat())
    };
    let declared = [("config.providers", Some("own")), ("config.providers.own.class", Some(CLASS))];
    let word = format!("${{dir:{allowed}:word}}");
    let trust = |pem: &str| {
        let keys = [
            ("listener.name.safe.ssl.truststore.location", Some("")),
            ("listener.name.safe.ssl.truststore.certificates", Some(pem)),
        ];
        node.alter((BROKER, "1"), &keys)
    };
    let after_begin = [
        (location, Some("")),
        ("listener.name.safe.ssl.keystore.key", Some("-----BEGIN X")),
        ("listener.name.safe.ssl.keystore.certificate.chain", Some(&word)),
    ];
    for refused in [
        // An error must not quote what a provider has read.
        trust(&format!("-----BEGIN {word}-----")),
        trust(&format!("-----BEGIN {word} CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----")),
        node.alter((BROKER, "1"), &after_begin),
        set(&format!("${{dir:{other}:key}}"), &[]),
        set(&format!("${{own:{other}:key}}"), &declared),
        set(&format!("${{dir:{allowed}:word}}"), &[]),
        node.alter((BROKER, "1"), &[(location, Some(&format!("${{dir:{allowed}:word}}")))]),
    ] {
        assert_eq!(refused.error_code, ErrorCode::InvalidRequest, "{refused:?}");
        assert!(!refused.error_message.unwrap().contains("hunter2"));
    }
    let unresolved = set(&format!("${{dir:{allowed}:absent}}"), &[]).error_message.unwrap();
    assert!(unresolved.contains("placeholder"), "{unresolved}");
    let taken = set(&format!("${{dir:{allowed}:key}}"), &[]);
    assert_eq!(taken.error_code, ErrorCode::None, "{taken:?}");
    node.await_log("Reloaded the certificate of");
    enter(node.http, &new.pem).await.unwrap();
    node.stop();
    node.restart();
    eventually("the broker serves", || node.metadata().is_some());
    // The static keystore is from the old CA.
    enter(node.http, &new.pem).await.unwrap();
    assert!(!node.log().contains("hunter2") && !node.log().contains(key.lines().nth(1).unwrap()));
}
