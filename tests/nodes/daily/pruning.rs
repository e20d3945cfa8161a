//! What `apply` and the console must not remove: what unread files may declare, and the nodes' users.

use std::fs;

use super::{
    AUTHORIZER, apply, assert_says,
    forms::{Form, WRITABLE},
    topic,
};
use crate::{
    harness::{CLUSTER_ID, Cluster, Node, Roles, eventually, ports::free_port},
    healing::{assert_fails, tool},
};

#[test]
fn input_that_is_not_understood_prunes_nothing() {
    let node = Node::alone("");
    node.create("old", 1);
    let dir = node.dir.join("files");
    let run = |options: &str| tool(&node, &format!("apply -f {} {options}", dir.display()));
    // The one topic, and `name` with `text`; a directory if its name ends with a slash.
    let with = |name: &str, text: &str| {
        _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(dir.join(name.rsplit_once('/').unwrap_or_default().0)).unwrap();
        fs::write(dir.join("a.yaml"), topic("a", "")).unwrap();
        if !name.ends_with('/') {
            fs::write(dir.join(name), text).unwrap();
        }
    };

    let kustomization = "{apiVersion: kustomize.config.k8s.io/v1beta1, kind: Kustomization}";
    for (name, text, advice) in [
        ("kustomization.yaml", "patches: []", "kustomize build"),
        ("overlay/Kustomization", "resources: [../base]", "kustomize build"),
        ("renamed.yaml", kustomization, "kustomize build"),
        ("chart/Chart.yaml", "name: topics", "helm template"),
    ] {
        with(name, text);
        assert_fails(run("--dry-run"), advice);
    }

    let embedded = "{apiVersion: v1, kind: ConfigMap, data: {a: 'apiVersion: vltava/v1'}}";
    for (name, text, why) in [
        ("t.yaml", "{apiVersion: template.openshift.io/v1, kind: Template}", "this Template"),
        ("t.json", r#"{"apiVersion": "v1", "kind": "Template"}"#, "this Template"),
        ("t.yaml", "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease}", "HelmRelease"),
        ("t.yaml", embedded, "this ConfigMap"),
        ("t.yaml", "{apiVersion: v1, kind: List, item: []}", "the list has none"),
        ("t.yaml", "\n", "the file is empty"),
        ("t.json", "{\"apiVer", "not valid JSON"),
        ("t.yaml.j2", "{% for topic in topics %}", "may be a template"),
        ("jenkinsfile.yaml.j2", "{% for topic in topics %}", "may be a template"),
        ("changelog.j2", "{% for topic in topics %}", "may be a template"),
        ("submodule/", "", "the directory is empty"),
    ] {
        with(name, text);
        assert_fails(run("--prune topics=.*"), why);
        assert_says(run("--dry-run"), why);
    }
    assert_eq!(tool(&node, "topics --list").unwrap(), "old\n");
    tool(&node, &format!("apply -f {}", dir.display())).unwrap();
    assert_fails(run("--check"), "differs from the files in 1 place");

    with("submodule/.gitkeep", "");
    for (name, text) in [
        ("README.md", "Topics"),
        ("Jenkinsfile", "pipeline { agent { kubernetes { yaml 'apiVersion: v1' } } }"),
        ("Jenkinsfile.prod", "pipeline {}"),
        ("ci.Dockerfile", "FROM scratch"),
        ("order.json", r#"{"type": "string"}"#),
        ("none.yaml", "# none yet"),
        ("app.yaml", "{apiVersion: apps/v1, kind: Deployment}"),
    ] {
        fs::write(dir.join(name), text).unwrap();
    }
    run("--check").unwrap();
    assert_says(run("--prune topics=.*"), "- topic old");
}

/// Two brokers, which authenticate to each other as `n1` and `n2`. Only the first is a super user.
fn cluster_with_scram() -> Cluster {
    let mut cluster = Cluster::unformatted(&[Roles::Both, Roles::Broker]);
    let common = cluster.settings(&format!(
        "{AUTHORIZER}{WRITABLE}super.users=User:ANONYMOUS;User:n1;User:root\n\
         vltava.http.page.anonymous=acls\ninter.broker.listener.name=INNER\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,\
         INNER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
         sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n"
    ));
    let users =
        ["n1", "n2", "root", "app"].map(|name| format!("SCRAM-SHA-512=[name={name},password=p]"));
    let users: Vec<_> = users.iter().flat_map(|user| ["--add-scram", user]).collect();
    for node in &mut cluster.nodes {
        let mut listeners =
            format!("PLAINTEXT://{},INNER://127.0.0.1:{}", node.address(), free_port());
        if node.is_controller() {
            listeners += &format!(",CONTROLLER://{}", node.controller_address());
        }
        node.configure(&format!(
            "{common}listeners={listeners}\nlistener.name.inner.scram-sha-512.sasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"n{}\" password=\"p\";\n",
            node.id
        ));
        node.format(CLUSTER_ID, &users);
        node.start();
    }
    cluster.nodes.iter().for_each(Node::await_listening);
    cluster.await_brokers();
    cluster
}

fn user(name: &str, spec: &str) -> String {
    format!(
        "apiVersion: kafka.strimzi.io/v1\nkind: KafkaUser\nmetadata: {{name: {name}}}\n\
         spec: {{{spec}}}\n---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\n\
         stringData: {{password: new}}\n"
    )
}

#[test]
fn the_users_of_the_nodes_are_spared() {
    let mut cluster = cluster_with_scram();
    let node = cluster.node(1);
    let acl = "acls --add --allow-principal User:n2 --operation All --cluster";
    tool(node, acl).unwrap();
    eventually("the ACL is there", || tool(node, "acls --list").unwrap().contains("User:n2"));

    let denial = "authorization: {acls: [{type: deny, resource: {type: cluster}, operation: All}]}";
    for spec in ["authentication: {type: scram-sha-512}", "quotas: {requestPercentage: 1}", denial]
    {
        assert_fails(apply(node, &user("n2", spec), ""), "broker 2 authenticates as it");
    }
    let acl = "principal=User:n2&confirm=User:n2&operation=ALL&type=CLUSTER&pattern=LITERAL";
    for (form, values) in [
        ("delete-user", "user=n2&confirm=n2"),
        ("delete-user", "user=root&confirm=root"),
        ("set-user", "user=n1&confirm=n1&mechanism=SCRAM-SHA-256&password=new"),
        ("set-quota", "user=n2&quota=request_percentage&limit=1"),
        ("delete-acl", &format!("{acl}&permission=ALLOW")),
        ("add-acl", &format!("{acl}&permission=DENY")),
    ] {
        Form::open(node, form, values).assert_shows(node, "is spared");
    }

    let prune = |options: &str| apply(node, &topic("t", ""), &format!("--prune users=.*{options}"));
    let output = prune(" --dry-run").unwrap();
    let removals: Vec<_> = output.lines().filter(|line| line.starts_with('-')).collect();
    assert_eq!(removals, ["- user app: SCRAM-SHA-512 password"], "{output}");

    // Nobody else knows the user of a broker that is down.
    cluster.node_mut(2).stop();
    let node = cluster.node(1);
    let prune = |options: &str| apply(node, &topic("t", ""), &format!("--prune users=.*{options}"));
    assert_fails(prune(""), "broker 2 cannot be asked");
    Form::open(node, "delete-user", "user=n2&confirm=n2").assert_shows(node, "cannot be asked");
    let acls = |options| apply(node, &topic("t", ""), &format!("--prune acls=.* {options}"));
    assert_says(acls("--dry-run"), "? ACL User:n2 ALLOW ALL");
    assert_fails(acls("--check"), "differs from the files");
    assert_says(prune(" --node-users n2"), "Made and verified 2 change");
    let left = tool(node, "configs --describe --entity-type users").unwrap();
    assert_eq!(
        ["n1", "n2", "root", "app"].map(|name| left.contains(name)),
        [true, true, true, false]
    );
    assert!(tool(node, "acls --list").unwrap().contains("User:n2"));
}
