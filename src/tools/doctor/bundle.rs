//! `doctor --bundle`: an archive for a bug report.
//!
//! It copies no file of the node. A config's value is included only if the table of keys knows it and
//! does not call it a secret. A misspelt key may hold a password, and a log line may quote a record,
//! so unknown keys and logs are left out.

use std::{fmt::Debug, fs::OpenOptions, io, os::unix::fs::OpenOptionsExt as _, path::Path};

use crate::{
    admin::{Admin, AdminError, configs::Kind, partitions::address},
    apply::state::State,
    args::read_lossy,
    client::partial::Gaps,
    config::{ServerConfig, keys, load::split_listener_prefix},
    wire::{api::cluster::DescribeLogDirsRequest, manage::ManageRequest},
};

const HOST_FILES: [&str; 5] =
    ["/proc/version", "/etc/os-release", "/proc/loadavg", "/proc/meminfo", "/proc/self/limits"];

/// Names and texts.
#[derive(Default)]
pub(super) struct Bundle(Vec<(String, String)>);

fn setting(name: &str, value: &str) -> Option<String> {
    let key = keys::server_key(split_listener_prefix(name).1)?;
    // A URL can have a password or a token in it.
    let is_secret = key.is_sensitive()
        || name.ends_with(".id") && name.contains("key")
        || (value.contains("://") && value.contains(['@', '?']));
    Some(format!("{name}={}\n", if is_secret { "[hidden]" } else { value }))
}

impl Bundle {
    pub(super) fn add(&mut self, name: &str, text: String) {
        self.0.push((format!("vltava-bundle/{name}.txt"), text));
    }

    /// A line for each item, or the reason why there are none.
    fn list<T: Debug>(
        &mut self,
        name: &str,
        items: Result<impl IntoIterator<Item = T>, AdminError>,
    ) {
        self.add(
            name,
            items.map_or_else(
                |e| format!("unknown: {e}\n"),
                |all| all.into_iter().map(|one| format!("{one:?}\n")).collect(),
            ),
        );
    }

    pub(super) fn add_node(&mut self, config: &ServerConfig) {
        self.add(
            "node-config",
            config
                .layers
                .fixed
                .iter()
                .filter_map(|(name, given)| setting(name, &given.value))
                .collect(),
        );
        self.add(
            "host",
            HOST_FILES
                .map(|file| read_lossy(Path::new(file), 1 << 20).unwrap_or_else(|why| why))
                .join("\n"),
        );
    }

    pub(super) async fn add_cluster(&mut self, client: &Admin) {
        let client = &mut client.with_properties(client.properties().clone().within(5000));
        let brokers = client.describe_cluster(true).await.map(|cluster| cluster.brokers);
        self.list("brokers", brokers.clone());
        self.list("features", client.versions().await.map(|all| all.finalized_features));
        self.list("partitions", client.metadata(None).await.map(|all| all.topics));
        self.list("quorum", crate::quorum::describe(client).await.map(|(state, _)| [state]));
        self.list(
            "balancer",
            client.manage(&ManageRequest::default()).await.map(|status| [status]),
        );
        let mut state = State::default();
        let read = state.read_topics(client, |_| true).await;
        self.list(
            "topic-configs",
            read.map(|()| state.topics.iter().map(|(name, topic)| (name, &topic.configs))),
        );

        let mut gaps = Gaps::new();
        let groups = client.groups(&[], &[]).await.map(|listed| listed.accept(&mut gaps));
        self.list("groups", groups);
        if !gaps.is_empty() {
            self.add("groups-incomplete", gaps.iter().map(|gap| format!("{gap}\n")).collect());
        }

        for broker in brokers.iter().flatten().filter(|broker| !broker.is_fenced) {
            let id = broker.broker_id.to_string();
            let dirs = async {
                client.call_node(&address(broker)?, &DescribeLogDirsRequest { topics: None }).await
            }
            .await;
            self.list(
                &format!("broker-{id}-log-dirs"),
                dirs.and_then(|all| AdminError::check(all.error_code, None).map(|()| all.results)),
            );
            let text = match client.configs(Kind::Broker, &id, false).await {
                Ok(all) => all
                    .iter()
                    .filter_map(|entry| setting(&entry.name, entry.value.as_deref()?))
                    .collect(),
                Err(e) => format!("unknown: {e}\n"),
            };
            self.add(&format!("broker-{id}-config"), text);
        }
    }

    /// Does not replace a file: it may be the node's configuration, given in the wrong place.
    pub(super) fn write(self, path: &Path) -> io::Result<()> {
        let mut archive = tar::Builder::new(
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?,
        );
        for (name, text) in self.0 {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(crate::client::now_ms().unsigned_abs() / 1000);
            archive.append_data(&mut header, name, text.as_bytes())?;
        }
        archive.into_inner()?.sync_all()
    }
}
