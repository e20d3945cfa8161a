//! Tests from the text of files to the lines of a plan.

use std::collections::BTreeSet;

use super::{
    Options, errors_in, export,
    files::Passwords,
    manifest::Manifest,
    plan::plan,
    prune::Scope,
    state::{State, Topic},
};
use crate::{
    admin::rules::{Entry, Resource},
    config::load::text,
};

const HEAD: &str = "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaTopic\nmetadata: {name: t}\n";

fn diff(yaml: &str, state: &State, prune: &[&str]) -> Vec<String> {
    let mut files = Manifest::default();
    assert_eq!(files.read("f", &text::decode(yaml), None), [""; 0], "{yaml}");
    let options = Options {
        prune: prune.iter().map(|text| Scope::parse(text).unwrap()).collect(),
        ..Options::default()
    };
    let mut plan = plan(&files, &Passwords::new(), state, &options);
    plan.steps.sort_by_key(|step| step.stage);
    plan.steps.into_iter().map(|step| step.text).chain(plan.extras).chain(plan.errors).collect()
}

fn with_topics(names: &[&str]) -> State {
    let topic = || Topic {
        partitions: 1,
        factors: [1].into(),
        configs: [("retention.ms".into(), "-1".into())].into(),
        may_delete: true,
        ..Topic::default()
    };
    State {
        topics: names.iter().map(|name| (name.to_string(), topic())).collect(),
        is_vltava: true,
        ..State::default()
    }
}

#[test]
fn files_as_people_save_them_mean_the_same() {
    let clean = format!("{HEAD}spec:\n  partitions: 3\n  config:\n    retention.ms: 604800000\n");
    for yaml in [
        format!("\u{feff}{}", clean.replace('\n', "\r\n")),
        format!("---\n# none\n---\napiVersion: v1\nkind: Service\n---\n\u{feff}{clean}...\n"),
        clean.replace('3', "\"3\"").replace("604800000", "6.048e+08"),
        clean.replace("spec:\n  partitions: 3", "x-usual: &u {partitions: 3}\nspec:\n  <<: *u"),
    ] {
        assert_eq!(
            diff(&yaml, &State::default(), &[]),
            ["+ topic t: partitions 3, retention.ms 604800000"]
        );
    }
}

#[test]
fn an_error_names_line_field_and_rule() {
    let bomb: String = (1..40).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1)).collect();
    for (rest, error) in [
        ("spec:\n  partitions: many", ":5: spec.partitions: many must be a positive number"),
        ("spec:\n  partition: 1", ":5: spec.partition: unknown field"),
        ("spec:\n  config:\n    retention.ms:", ":6: spec.config.retention.ms: needs a value"),
        ("spec: {{ .Values.spec }}", "render it first"),
        ("spec: [", "invalid YAML"),
        ("\0spec: 1", ":4: invalid YAML"),
        (HEAD, "is a --- missing?"),
        (&format!("---\n{HEAD}"), ":7: metadata.name: is also declared at :3"),
        (&format!("---\n{}", HEAD.replace("Topic", "Topik")), "KafkaTopik of"),
        (&format!("a0: &a0 x\n{bomb}"), "with its aliases expanded"),
    ] {
        let errors = errors_in(&format!("{HEAD}{rest}"));
        assert!(errors.len() == 1 && errors[0].contains(error), "{rest}: {errors:?}");
    }
}

#[test]
fn only_the_stated_scope_is_pruned() {
    let state = with_topics(&["t", "old", "older", "_connect"]);
    let kept =
        "! topic t: retention.ms -1 is not in the files; --prune topic-configs=REGEX removes it";
    assert_eq!(diff(HEAD, &state, &[]), [kept]);
    assert_eq!(
        diff(HEAD, &state, &["topics=old|.*connect"]),
        ["- topic old, with all its records", kept]
    );
    assert_eq!(
        diff(HEAD, &state, &["topic-configs=.*"]),
        ["~ topic t: retention.ms -1 -> (default); \
          may remove records: retention.ms goes from unlimited to an unknown default"]
    );
    let paused = HEAD.replace("t}", "t, annotations: {strimzi.io/managed: 'false'}}");
    assert_eq!(diff(&paused, &state, &["topics=t"]), [""; 0]);
}

#[test]
fn a_step_that_removes_records_says_so() {
    let mut state = with_topics(&["t"]);
    let defaults = [("cleanup.policy", "delete"), ("retention.ms", "7"), ("retention.bytes", "-1")];
    state.inherited = defaults.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let cluster = "\n---\napiVersion: vltava/v1\nkind: ClusterConfig\nspec:\n  config:\n    ";
    for (config, default, mark) in [
        ("", "", "removes records: retention.ms goes from unlimited to 7"),
        ("retention.ms: -1, retention.bytes: 0", "", "removes records: retention.bytes goes"),
        ("retention.ms: -1, cleanup.policy: compact", "", "removes records: cleanup.policy goes"),
        ("retention.ms: -1, segment.ms: 1", "", ""),
        ("retention.ms: -1", "log.retention.ms: 6", "removes records of topics that inherit it"),
        ("retention.ms: -1", "log.retention.ms: 8", ""),
    ] {
        let yaml = format!("{HEAD}spec: {{config: {{{config}}}}}{cluster}{default}");
        let lines = diff(&yaml, &state, &["topic-configs=t"]);
        let found = lines[0].split_once("; ").unwrap_or_default().1;
        assert!(found.starts_with(mark) && found.is_empty() == mark.is_empty(), "{lines:?}");
    }
}

#[test]
fn replicas_are_added_before_the_minimum_rises() {
    let yaml = format!("{HEAD}spec: {{replicas: 3, config: {{min.insync.replicas: 2}}}}");
    assert_eq!(diff(&yaml, &with_topics(&["t"]), &[])[0], "~ topic t: replicas 1 -> 3");
}

#[test]
fn an_export_reads_back_whatever_the_names() {
    let mut state = with_topics(&["null", "007", "A_b", "-", "a..b"]);
    let names = ["no", "CN=a,O=b", "a: b # c", "\"\\\n\u{85}\u{2028}", " é ", "*a", "~"];
    state.acls = Some(BTreeSet::from(names.map(|name| {
        (
            Entry {
                principal: format!("User:{name}"),
                host: "::1".into(),
                operation: 10,
                permission: 2,
            },
            Resource { kind: 3, name: name.into(), pattern: 4 },
        )
    })));
    let yaml = export::topics(&state) + &export::users(&state).unwrap();
    assert_eq!(diff(&yaml, &state, &["topics=.*", "users=(?s).*"]), [""; 0]);
}

#[test]
fn a_mirrored_topic_is_left_to_its_source() {
    let mut state = with_topics(&["t"]);
    state.topics.get_mut("t").unwrap().configs =
        [(crate::config::mirror::ORIGIN.into(), "x".into())].into();
    for spec in ["{partitions: 2}", "{config: {retention.ms: 5}}"] {
        let lines = diff(&format!("{HEAD}spec: {spec}"), &state, &[]);
        assert!(lines.last().unwrap().contains("t is mirrored"), "{lines:?}");
    }
    assert_eq!(diff(&format!("{HEAD}spec: {{partitions: 1}}"), &state, &[]), [""; 0]);
}

#[test]
fn an_exported_topic_that_is_older_than_a_policy_is_created_before_it() {
    let mut state = with_topics(&["old"]);
    state.configs.insert("vltava.policy.topic.name".into(), "new".into());
    let yaml = export::cluster(&state, "").unwrap() + &export::topics(&state);
    let lines = diff(&yaml, &with_topics(&[]), &[]);
    assert!(lines.len() == 2 && lines[0].starts_with("+ topic old"), "{lines:?}");
}

#[test]
fn no_state_between_the_steps_deletes_what_both_ends_keep() {
    let steps = |own: &[(&str, &str)], defaults: &[(&str, &str)], config: &str, cluster: &str| {
        let map = |all: &[(&str, &str)]| {
            all.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
        };
        let mut state = State { configs: map(defaults), ..with_topics(&["t"]) };
        state.topics.get_mut("t").unwrap().configs = map(own);
        let yaml = format!(
            "{HEAD}spec: {{config: {{{config}}}}}\n---\n\
             apiVersion: vltava/v1\nkind: ClusterConfig\nspec: {{config: {{{cluster}}}}}"
        );
        let lines = diff(&yaml, &state, &["topic-configs=t"]);
        lines.iter().map(|line| line.split(':').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let (topic_first, topic_last) = (["~ topic t", "~ cluster"], ["~ cluster", "~ topic t"]);
    let (compact, short) = (("cleanup.policy", "compact"), ("log.retention.ms", "1000"));
    assert_eq!(
        steps(&[compact], &[short], "cleanup.policy: delete", "log.retention.ms: -1"),
        topic_last
    );
    assert_eq!(steps(&[compact], &[short], "", "log.retention.ms: -1"), topic_last);
    assert_eq!(steps(&[], &[], "retention.ms: -1", "log.retention.ms: 1000"), topic_first);
    assert_eq!(steps(&[], &[], "cleanup.policy: compact", "log.retention.ms: 1000"), topic_first);
    let forever = ("retention.ms", "-1");
    assert_eq!(
        steps(&[forever], &[], "retention.ms: 1000", "log.cleanup.policy: compact"),
        topic_last
    );
    assert_eq!(steps(&[forever], &[short], "", "log.retention.ms: -1"), topic_last);
    // Either order would combine a mode with limits that it never has.
    let own = [compact, ("retention.ms", "1000"), ("min.compaction.lag.ms", "5")];
    let defaults = [("log.retention.bytes", "1"), ("log.cleaner.delete.retention.ms", "9")];
    let changed = "log.retention.bytes: -1, log.cleaner.delete.retention.ms: 1";
    assert_eq!(steps(&own, &defaults, "cleanup.policy: delete", changed), ["~ cluster", "f"]);
}

#[test]
fn a_scope_is_sampled_by_its_literal_prefixes() {
    for (scope, names) in [
        (r"topics=^shop\..*|hr$|(a|b)-1", &["shop..any-topic", "hr", ".any-topic"][..]),
        ("topics=abc?-.*", &["ab.any-topic"]),
        ("users=.*", &[]),
    ] {
        assert_eq!(Scope::parse(scope).unwrap().sample_topics(), names);
    }
}
