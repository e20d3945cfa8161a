//! The daily work, by the manual: `apply`, policies, profiles and the console's forms.

mod apply;
mod console;
mod forms;
mod policies;
mod profiles;
mod pruning;

use std::process::Command;

use crate::{harness::Node, healing::tool};

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";

fn vltava_with(variables: &[(&str, &str)], line: &str) -> Result<String, String> {
    let ran = Command::new(env!("CARGO_BIN_EXE_vltava"))
        .envs(variables.iter().copied())
        .args(line.split(' '))
        .output()
        .unwrap();
    let text = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
    if ran.status.success() { Ok(text) } else { Err(text) }
}

#[track_caller]
fn assert_says(result: Result<String, String>, part: &str) {
    assert!(result.as_ref().is_ok_and(|text| text.contains(part)), "{part}: {result:?}");
}

fn topic(name: &str, spec: &str) -> String {
    format!("---\napiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: {{name: {name}}}\n")
        + &format!("spec: {{{spec}}}\n")
}

fn cluster_config(configs: &str) -> String {
    format!("---\napiVersion: vltava/v1\nkind: ClusterConfig\nspec: {{config: {{{configs}}}}}\n")
}

fn apply(node: &Node, yaml: &str, options: &str) -> Result<String, String> {
    let file = node.dir.join("all.yaml");
    std::fs::write(&file, yaml).unwrap();
    tool(node, format!("apply -f {} {options}", file.display()).trim_end())
}
