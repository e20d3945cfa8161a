//! `kafka-client-metrics`: which metrics clients are asked to send (KIP-714, `ClientMetricsCommand`).

use std::process::ExitCode;

use clap::Parser;
use serde_json::{Map, Value, json};

use super::{
    admin::{
        self, Admin, AdminError,
        configs::{Change, Kind},
    },
    output::{fail, print},
    table,
};
use crate::bootstrap::Servers;
use crate::{base::ports::Entropy as _, os::OsEntropy};

/// This tool helps to manipulate and describe client metrics configurations.
#[derive(Debug, Parser)]
#[command(infer_long_args = true)]
pub struct Arguments {
    #[command(flatten)]
    servers: Servers,
    /// Alter the configuration for the client metrics resource.
    #[arg(long)]
    alter: bool,
    /// Delete the configuration for the client metrics resource.
    #[arg(long)]
    delete: bool,
    /// List configurations for the client metrics resource, or for all.
    #[arg(long)]
    describe: bool,
    /// List the client metrics resources.
    #[arg(long)]
    list: bool,
    /// Name of client metrics configuration resource.
    #[arg(long)]
    name: Option<String>,
    /// Generate a UUID to use as the name.
    #[arg(long)]
    generate_name: bool,
    /// The metrics push interval in milliseconds.
    #[arg(long, value_name = "MS")]
    interval: Option<i32>,
    /// Client match selectors: k1=v1,k2=v2, with the keys client_id, client_instance_id,
    /// client_software_name, client_software_version, client_source_address or client_source_port.
    #[arg(long, value_name = "K=V,…")]
    r#match: Option<String>,
    /// Metric name prefixes: m1,m2.
    #[arg(long, value_name = "PREFIXES")]
    metrics: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the tool.
pub fn run(arguments: Arguments) -> ExitCode {
    match check(&arguments).map_err(AdminError::Usage).and_then(|()| carry_out(&arguments)) {
        Ok(text) => print(&text),
        Err(AdminError::Usage(text)) => fail(&text),
        Err(e) => {
            // On standard output, as Kafka's tool does.
            _ = print(&format!("Error while executing client metrics command : {e}\n"));
            ExitCode::FAILURE
        }
    }
}

/// What the arguments must and must not have together.
fn check(a: &Arguments) -> Result<(), String> {
    if [a.alter, a.delete, a.describe, a.list].iter().filter(|given| **given).count() != 1 {
        return Err("Command must include exactly one action: --alter, --delete, --describe or \
                    --list."
            .to_owned());
    }
    match (&a.name, a.generate_name) {
        (Some(_), true) | (None, false) if a.alter => {
            Err("One of --name or --generate-name must be specified with --alter.".to_owned())
        }
        (None, false) if a.delete => {
            Err("A client metrics resource name must be specified with --delete.".to_owned())
        }
        (_, true) if !a.alter => {
            Err("Option \"[generate-name]\" can only be used with \"[alter]\"".to_owned())
        }
        _ => Ok(()),
    }
}

fn carry_out(a: &Arguments) -> Result<String, AdminError> {
    let mut admin = a.servers.admin(None)?;
    let name = a.name.clone().unwrap_or_else(|| OsEntropy.uuid().to_string());
    admin::run(async move {
        if a.alter {
            admin.alter_configs(Kind::ClientMetrics, [(name.clone(), changes(a))]).await?;
            return Ok(format!("Altered client metrics config for {name}.\n"));
        }
        if a.delete {
            let old = admin.configs(Kind::ClientMetrics, &name, false).await?;
            let none = old.into_iter().map(|c| (c.name, None)).collect();
            admin.alter_configs(Kind::ClientMetrics, [(name.clone(), none)]).await?;
            return Ok(format!("Deleted client metrics config for {name}.\n"));
        }
        let names = match &a.name {
            Some(name) if !a.list => vec![name.clone()],
            _ => admin.config_resources(Kind::ClientMetrics).await?,
        };
        match (a.list, a.json) {
            (true, true) => Ok(table::json(names)),
            (true, false) => Ok(names.join("\n") + "\n"),
            (false, _) => {
                // Any name has defaults, also one that nobody gave.
                let missing = match &a.name {
                    Some(name) => {
                        !admin.config_resources(Kind::ClientMetrics).await?.contains(name)
                    }
                    None => false,
                };
                match missing {
                    true if a.json => Ok(table::json(Vec::<String>::new())),
                    true => Ok(format!(
                        "The client metric resource {name} doesn't exist and doesn't have dynamic \
                         config.\n"
                    )),
                    false => describe(&mut admin, names, a.json).await,
                }
            }
        }
    })
}

/// The keys that are given; an empty value takes a key away.
fn changes(a: &Arguments) -> Vec<Change> {
    let given = [
        ("interval.ms", a.interval.map(|ms| ms.to_string())),
        ("metrics", a.metrics.clone()),
        ("match", a.r#match.clone()),
    ];
    let given = given.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
    given.map(|(key, value)| (key, Some(value).filter(|v| !v.is_empty()))).collect()
}

async fn describe(
    admin: &mut Admin,
    names: Vec<String>,
    as_json: bool,
) -> Result<String, AdminError> {
    let (mut out, mut objects) = (String::new(), Vec::new());
    for name in names {
        let values = admin.configs(Kind::ClientMetrics, &name, false).await?;
        out += &format!("Client metrics configs for {name} are:\n");
        for value in &values {
            let text = value.value.as_deref().unwrap_or("null");
            out += &format!("  {}={text}\n", value.name);
        }
        let configs: Map<String, Value> =
            values.into_iter().map(|c| (c.name, c.value.into())).collect();
        objects.push(json!({ "name": name, "configs": configs }));
    }
    Ok(if as_json { table::json(objects) } else { out })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_fit_together_and_become_keys() {
        let parsed = |text: &str| {
            let words = std::iter::once("tool").chain(text.split_whitespace());
            let a = Arguments::try_parse_from(words).map_err(|e| e.to_string())?;
            check(&a).map(|()| a)
        };
        let a = parsed("--alter --name m --interval 5 --metrics a,b --match=").unwrap();
        let pair = |key: &str, value: Option<&str>| (key.to_owned(), value.map(str::to_owned));
        let expected =
            [pair("interval.ms", Some("5")), pair("metrics", Some("a,b")), pair("match", None)];
        assert_eq!(changes(&a), expected);
        for bad in
            ["--alter", "--delete", "--list --describe", "--name x", "--list --generate-name"]
        {
            assert!(parsed(bad).is_err(), "{bad}");
        }
    }
}
