//! A listener for clients alone, when a proxy stands in front: ours for `--faults`, or the user's at
//! `advertised.listeners`. No I/O.
//!
//! The listener of the node's file moves to a free port, where it serves the other nodes and `dev`.
//! So the cluster works while the proxy is down. These are overrides for one run, which other local
//! users can see, so the new listener has only the mechanisms that need no password in its config.

use super::{HOST, layout::SCRAM_MODULE};
use crate::config::ServerConfig;

const ADVERTISED: &str = "advertised.listeners";
const NAME: &str = "CLIENT";

#[derive(Debug, Clone)]
pub(super) struct Address {
    pub(super) host: String,
    pub(super) port: u16,
}

pub(super) struct Split {
    /// The new port of the file's listener.
    pub(super) internal_port: u16,
    pub(super) client_port: u16,
    pub(super) advertised: Address,
}

/// Takes `advertised.listeners` out of the values of `--config`, and returns an address for each node.
/// Port 0 stands for the node's own.
pub(super) fn take_advertised(
    pairs: &mut Vec<String>,
    nodes: usize,
) -> Result<Option<Vec<Address>>, String> {
    let is_advertised =
        |pair: &mut String| pair.split_once('=').is_some_and(|(key, _)| key.trim() == ADVERTISED);
    let Some(pair) = pairs.extract_if(.., is_advertised).last() else { return Ok(None) };

    let entries = pair.split_once('=').unwrap_or_default().1.split(',').map(str::trim);
    let for_clients = entries.filter(|entry| !entry.starts_with("CONTROLLER://"));
    match for_clients.map(parse).collect::<Option<Vec<_>>>().as_deref() {
        Some([only]) if only.port == 0 => Ok(Some(vec![only.clone(); nodes])),
        Some(all) if all.len() == nodes => Ok(Some(all.to_vec())),
        _ => Err(format!(
            "{pair}: give one PLAINTEXT://HOST:PORT for each of the {nodes} node(s), with commas"
        )),
    }
}

fn parse(entry: &str) -> Option<Address> {
    let (host, port) = entry.split_once("://")?.1.rsplit_once(':')?;
    let host = if host.is_empty() { HOST } else { host };
    Some(Address { host: host.to_owned(), port: port.parse().ok()? })
}

impl Split {
    pub(super) fn overrides(
        &self,
        config: &ServerConfig,
        is_secure: bool,
    ) -> Result<Vec<String>, String> {
        let protocol = if is_secure { "SASL_PLAINTEXT" } else { "PLAINTEXT" };
        let internal = format!("{protocol}://{HOST}:{}", self.internal_port);

        let mut listeners = format!("{internal},{NAME}://{HOST}:{}", self.client_port);
        for endpoint in config.listeners.iter().map(|listener| &listener.endpoint) {
            if endpoint.name == "CONTROLLER" {
                listeners += &format!(",{endpoint}");
            } else if endpoint.name != protocol {
                return Err(format!(
                    "the listener {endpoint} is not from vltava dev: remove it from the node's \
                     file, or omit --faults and {ADVERTISED}"
                ));
            }
        }

        let Address { host, port } = &self.advertised;
        let protocols = [protocol, NAME, "CONTROLLER"].map(|name| format!("{name}:{protocol}"));
        let mut pairs = vec![
            format!("listeners={listeners}"),
            format!("{ADVERTISED}={internal},{NAME}://{host}:{port}"),
            format!("listener.security.protocol.map={}", protocols.join(",")),
            format!("inter.broker.listener.name={protocol}"),
        ];
        if is_secure {
            let prefix = format!("listener.name.{}", NAME.to_lowercase());
            pairs.push(format!("{prefix}.sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256"));
            for bits in [512, 256] {
                pairs.push(format!("{prefix}.scram-sha-{bits}.sasl.jaas.config={SCRAM_MODULE};"));
            }
        }
        Ok(pairs)
    }
}
