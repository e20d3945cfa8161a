//! What a person reads when the cluster is ready. Scripts wait for its last line.

use super::{cluster::Cluster, layout, node::Node};
use crate::preflight::shell::quoted;

pub(super) fn text(cluster: &Cluster) -> String {
    let mut out = "The cluster is ready.\n".to_owned();
    let mut row = |label: &str, value: &str| out += &format!("  {label:<18} {value}\n");

    row("bootstrap.servers", &cluster.bootstrap_servers());
    if let Some(url) = cluster.console_url() {
        row("web console", &url);
    }
    row("schema registry", &cluster.registry_url);
    row("data and logs", &cluster.directory.path().to_string_lossy());
    for node in &cluster.nodes {
        if let Some(pid) = node.pid() {
            row(&format!("node {}", node.id()), &format!("process {pid}"));
        }
    }

    let first = cluster.nodes.iter().find_map(Node::bootstrap_server).unwrap_or_default();
    let mut at = format!("demo -b {first}");
    if let Some(password) = &cluster.password {
        row("security.protocol", "SASL_PLAINTEXT");
        row("super user", &format!("{} {} {password}", layout::SUPER_USER, layout::MECHANISM));
        for user in &cluster.users {
            // A password from the files may be production's, and a terminal's text is often shared.
            let password = if user.is_generated { user.password.expose() } else { "(as given)" };
            row("user", &format!("{} {} {password}", user.name, user.mechanism));
        }

        let file = layout::admin_file(cluster.directory.path());
        at += &format!(" --command-config {}", quoted(&file.to_string_lossy()));
    }

    let program = std::env::args_os().next().unwrap_or_else(|| "vltava".into());
    let program = program.to_string_lossy();
    out + &format!(
        "\nTry, in another terminal:\n  {program} topic create {at}\n  \
         echo hello | {program} produce {at}\n  \
         {program} consume {at}\n\nCtrl-C stops the cluster.\n"
    )
}
