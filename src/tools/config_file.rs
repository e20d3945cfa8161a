//! `vltava config diff`: where the node that
//! runs goes by other values than a file says, and where each value comes from.

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};

use clap::Parser;
use serde_json::{Value, json};

use super::{
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties, configs::Kind},
    args,
    output::{self, fail},
    server_file,
};
use crate::{
    base::ErrorCode,
    config::{
        ConfigSource, ServerConfig,
        describe::{ConfigEntry, describe_broker},
        load::Settings,
    },
    metadata::defaults,
    wire::api::configs::{
        DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult as Running,
    },
};

/// DescribeConfigs' resource type of brokers.
const BROKER: i8 = 4;

/// Show the differences between a running broker's configs and a configuration file.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub struct Diff {
    /// The configuration file. Its node.id selects the broker to compare with.
    file: PathBuf,
    /// Comma-separated list of brokers to connect to, as host:port.
    #[arg(long, value_name = "SERVER")]
    bootstrap_server: String,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Override a property of the file, as when starting the server.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

/// Runs `config diff`: 0 if there is no difference, else 1.
pub fn diff(arguments: Diff) -> ExitCode {
    let config = match server_file::load(&arguments.file, arguments.overrides.clone()) {
        Ok((config, _)) => config,
        Err(e) => return fail(&e),
    };
    let running = match running(&arguments, &config) {
        Ok(running) => running,
        Err(e) => return fail(&e.to_string()),
    };

    let found = differences(&describe_broker(&config.layers), &config.layers.fixed, &running);
    let id = config.node_id.0;
    let text = match found.is_empty() {
        true => format!("broker {id} matches {}\n", arguments.file.display()),
        false => found.iter().map(|difference| difference.text.as_str()).collect(),
    };

    let printed = output::report(&text, || {
        let objects: Vec<_> = found.iter().map(|difference| &difference.data).collect();
        json!({ "broker": id, "matches": found.is_empty(), "differences": objects })
    });
    if found.is_empty() { printed } else { ExitCode::FAILURE }
}

/// What the broker that the file is of goes by.
fn running(a: &Diff, config: &ServerConfig) -> Result<Vec<Running>, AdminError> {
    let id = config.node_id.0;
    let properties = ClientProperties::read(a.command_config.as_deref());
    let properties = properties.map_err(AdminError::Usage)?;
    let mut admin = Admin::new(&Bootstrap::Servers(a.bootstrap_server.clone()), properties)?;
    admin::run(async move {
        let brokers = admin.describe_cluster(false).await?.brokers;
        let broker = brokers.iter().find(|b| b.broker_id == id).ok_or_else(|| {
            let ids: Vec<_> = brokers.iter().map(|b| b.broker_id.to_string()).collect();
            AdminError::Usage(format!(
                "broker {id} (configured in {}) is not running in this cluster; running brokers: \
                 {}",
                a.file.display(),
                ids.join(", ")
            ))
        })?;
        admin.switch_to_node(broker)?;
        broker_configs(&mut admin, id, &[]).await
    })
}

/// The current broker's values, for these keys or all; a broker other than `id` rejects the
/// request.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn broker_configs(
    admin: &mut Admin,
    id: i32,
    keys: &[&str],
) -> Result<Vec<Running>, AdminError> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: id.to_string(),
        configuration_keys: (!keys.is_empty())
            .then(|| keys.iter().map(|key| (*key).to_owned()).collect()),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let mut response = admin.call(&request, |_| ErrorCode::None).await?;
    let result = response.results.pop().unwrap_or_default();
    AdminError::check(result.error_code, result.error_message)?;
    Ok(result.configs)
}

/// All configs of some running broker.
pub(super) async fn configs_of_any_broker(admin: &mut Admin) -> Result<Vec<Running>, AdminError> {
    let id = admin.describe_cluster(false).await?.controller_id;
    admin.configs(Kind::Broker, &id.to_string(), false).await
}

/// One key, in both output formats.
struct Difference {
    text: String,
    data: Value,
}

/// A block of lines for each key whose value is not the same on both sides. Secrets are not
/// returned by a broker, and so are not compared. Nor are defaults that depend on the cluster.
fn differences(file: &[ConfigEntry], given: &Settings, running: &[Running]) -> Vec<Difference> {
    let running: BTreeMap<_, _> =
        running.iter().map(|entry| (entry.name.as_str(), entry)).collect();
    let shown = |value: Option<&str>| value.unwrap_or("null").to_owned();
    let each = file.iter().filter(|entry| !entry.sensitive).filter_map(|entry| {
        let theirs = running.get(entry.name.as_str())?;
        if theirs.is_sensitive || theirs.value == entry.value {
            return None;
        }
        let origin = given.get(&entry.name).map(|setting| setting.origin.to_string());
        let is_unset = origin.is_none() && theirs.config_source == ConfigSource::Default.code();
        if is_unset && defaults::is_derived(&entry.name) {
            return None;
        }

        let restart = if theirs.read_only { "; a restart would change it" } else { "" };
        let text = format!(
            "{}\n  file:    {} ({})\n  running: {} ({}{restart})\n",
            entry.name,
            shown(entry.value.as_deref()),
            origin.as_deref().unwrap_or("default"),
            shown(theirs.value.as_deref()),
            source(theirs.config_source)
        );
        let data = json!({
            "key": entry.name,
            "file": { "value": entry.value, "source": origin.as_deref().unwrap_or("default") },
            "running": { "value": theirs.value, "source": source(theirs.config_source) },
            "needsRestart": theirs.read_only,
        });
        Some(Difference { text, data })
    });
    each.collect()
}

/// Where a broker has a value from (`ConfigSource`).
fn source(code: i8) -> &'static str {
    match code {
        2 => "dynamic broker config",
        3 => "dynamic default broker config",
        4 => "static config from the file, environment or arguments at startup",
        5 => "default",
        _ => "unknown source",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{layers::Layers, load};

    #[test]
    fn a_difference_names_both_values_and_where_they_are_from() {
        let text = "num.partitions=3\nssl.key.password=a\nlog.retention.ms=5\n";
        let sources = load::Sources { path: "f", text, ..Default::default() };
        let layers = Layers::fixed(load::load(&sources).unwrap().settings);
        let entry = |name: &str, value: &str, config_source| Running {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            config_source,
            ..Default::default()
        };
        let running = [
            entry("num.partitions", "1", 5),
            entry("log.retention.ms", "5", 2),
            entry("min.insync.replicas", "3", 3),
            entry("ssl.key.password", "b", 4),
            entry("default.replication.factor", "2", 5),
            entry("offsets.topic.replication.factor", "2", 5),
            entry("transaction.state.log.min.isr", "1", 5),
        ];
        let lines = differences(&describe_broker(&layers), &layers.fixed, &running);
        let want = [
            "min.insync.replicas\n  file:    2 (default)\n  running: 3 (dynamic default broker \
             config)\n",
            "num.partitions\n  file:    3 (f:1)\n  running: 1 (default)\n",
        ];
        assert_eq!(lines.iter().map(|one| one.text.as_str()).collect::<Vec<_>>(), want);
    }
}
