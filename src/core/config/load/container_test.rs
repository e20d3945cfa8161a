//! The configuration that variables of Kafka's images amount to: the sets of `container_sets.txt`.

use std::path::PathBuf;

use super::container::{self, Container, Formatting};
use crate::{
    base::ports::Fs as _,
    config::{ServerConfig, Sources, meta_properties::Ensemble},
    testing::fs::SimFs,
};

const SETS: &str = include_str!("container_sets.txt");

/// The configuration, its warnings and how the first start formats.
fn outcome(variables: &[(&str, &str)]) -> Result<(ServerConfig, String, Formatting), String> {
    let (mounts, variables): (Vec<_>, Vec<_>) = variables.iter().partition(|(n, _)| *n == "MOUNT");
    let mounts: Vec<_> = mounts.into_iter().map(|(_, path)| PathBuf::from(path)).collect();
    let environment = variables.into_iter().map(|(n, v)| (n.to_string(), v.to_string())).collect();
    let container = Some(Container { mounts: &mounts });
    let sources = Sources { environment, container, ..Sources::default() };
    let (config, warnings) = ServerConfig::load(&sources).map_err(|mut problems| {
        problems.0.iter_mut().for_each(container::explain);
        problems.to_string()
    })?;
    let empty = Ensemble::read(config.all_directories(), &config.metadata_log_dir, |_| Ok(None));
    let formatting = container::formatting(&sources, &config, &empty)?;
    Ok((
        config,
        super::warning::lines(&warnings).join("\n"),
        formatting.ok_or("nothing is formatted")?,
    ))
}

#[test]
fn each_variable_that_counts_is_named_once() {
    let variables = [("KAFKA_NODE_ID", "1"), ("KAFKA_NUM_PARTITIONS", "3")];
    let (config, ..) = outcome(&variables).unwrap();
    let account = container::account(&config.layers.fixed);
    assert_eq!(account[0], "configured by: KAFKA_NODE_ID, KAFKA_NUM_PARTITIONS");
}

#[test]
fn variables_of_other_images_mean_what_they_meant_there() {
    let sets: Vec<_> = SETS.split("\n== ").skip(1).collect();
    assert!(sets.len() >= 30);
    for set in sets {
        let (name, lines) = set.split_once('\n').unwrap();
        let lines = lines.lines().filter(|l| !l.is_empty());
        let (wants, variables): (Vec<_>, Vec<_>) = lines.partition(|l| l.starts_with("> "));
        let pairs: Vec<_> = variables.iter().map(|l| l.split_once('=').unwrap()).collect();
        let outcome = outcome(&pairs);
        for want in wants.iter().map(|l| &l[2..]) {
            let rejection = want.strip_prefix("! ");
            let (config, warnings, formatting) = match (&outcome, rejection) {
                (Ok(outcome), None) => outcome,
                (Err(e), Some(part)) if e.contains(part) && !e.contains('\n') => continue,
                (outcome, _) => panic!("{name}: {want}: {:?}", outcome.as_ref().map(|o| &o.1)),
            };
            if let Some(part) = want.strip_prefix("+ ") {
                assert!(warnings.contains(part), "{name}: {part}: {warnings}");
            } else if let Some(id) = want.strip_prefix("id ") {
                assert_eq!(formatting.cluster_id, id, "{name}");
            } else if let Some(words) = want.strip_prefix("format ") {
                assert_eq!(formatting.words[1..].join(" "), words, "{name}");
            } else {
                let (key, value) = want.split_once('=').unwrap();
                let found = config.layers.value(key).map(|v| v.text()).unwrap_or_default();
                assert_eq!(found, value, "{name}: {key}");
            }
        }
    }
}

fn pairs(variables: &[(&str, &str)]) -> Vec<(String, String)> {
    variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn values_are_read_from_files() {
    let fs = SimFs::new(0);
    let file = |name: &str, text: &str| {
        let path = format!("/{name}");
        fs.write_atomic(std::path::Path::new(&path), text.as_bytes()).unwrap();
        path
    };
    let (secret, empty) = (file("secret", "\u{feff}s3cret\r\n"), file("empty", "\n"));
    let expand = |variables: &[(&str, &str)]| container::expand_files(pairs(variables), &fs);
    for name in [
        "KAFKA_SSL_KEY_PASSWORD",
        "KAFKA_CFG_LISTENER_NAME_A_PLAIN_SASL_JAAS_CONFIG",
        "VLTAVA_SSL_KEY_PASSWORD",
        "KAFKA_TLS_A_CLIENT_AUTH",
        "KAFKA_INITIAL_CONTROLLERS",
        "KAFKA_OPTS",
    ] {
        let variable = format!("{name}_FILE");
        assert_eq!(expand(&[(&variable, &secret)]), Ok(pairs(&[(name, "s3cret")])));
        let both = expand(&[(&variable, &secret), (name, "other")]).unwrap_err();
        assert!(both.contains("different values") && !both.contains("s3cret"), "{both}");
        assert!(expand(&[(&variable, &empty)]).unwrap_err().contains("is empty"));
        assert!(expand(&[(&variable, "/missing")]).unwrap_err().starts_with(&variable));
    }
    for path in ["VLTAVA_LOG_FILE", "KAFKA_TLS_TRUSTSTORE_FILE", "SSL_CERT_FILE"] {
        assert_eq!(expand(&[(path, "/missing")]), Ok(pairs(&[(path, "/missing")])));
    }
}

#[test]
fn topics_to_create_are_parsed() {
    let topics = |variables: &[(&str, &str)]| {
        container::initial_topics(&Sources { environment: pairs(variables), ..Sources::default() })
    };
    let found = topics(&[("KAFKA_CREATE_TOPICS", "a:3:1, b:1:2:compact,")]).unwrap();
    let found: Vec<_> = found
        .iter()
        .map(|t| (&*t.name, t.partitions, t.replicas, t.cleanup_policy.as_deref()))
        .collect();
    assert_eq!(found, [("a", 3, 1, None), ("b", 1, 2, Some("compact"))]);
    let lines = [("CREATE_TOPICS", "a:1:1\nb:1:1"), ("KAFKA_CREATE_TOPICS_SEPARATOR", "$'\\n'")];
    assert_eq!(topics(&lines).unwrap().len(), 2);
    for wrong in ["a", "a:0:1", "a:1:x", ":1:1", "a:1:1:compact:x"] {
        assert!(topics(&[("CREATE_TOPICS", wrong)]).unwrap_err().contains(wrong));
    }
}

#[test]
fn edits_of_a_generated_file_become_overrides() {
    let generated = "num.partitions=1\nssl.client.auth=none\n";
    assert_eq!(container::edits("f", generated, generated), Ok(Vec::new()));
    let appended = format!("{generated}ssl.client.auth=required\nbroker.rack=a\n");
    let edits = container::edits("f", generated, &appended).unwrap();
    assert_eq!(edits, ["broker.rack=a", "ssl.client.auth=required"]);
    let removed = container::edits("f", generated, "num.partitions=1\n").unwrap_err();
    assert!(removed.contains("unset KAFKA_SSL_CLIENT_AUTH"), "{removed}");
}
