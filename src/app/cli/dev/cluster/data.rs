//! What a test would otherwise sleep or restart for: groups, compaction, retention and a reset.
//!
//! All of it uses Kafka's ordinary requests. A short `log.retention.check.interval.ms` would be
//! simpler, but would at once delete the records with old timestamps that many tests write.
//!
//! A reset is for clients that keep running, as in a cached Spring context. They remember topics,
//! epochs, producer ids and schema ids, so a new cluster at the old address would break them. It
//! therefore removes data, and keeps what was defined.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use vltava_client::admin::{AdminError, partitions::Offsets};

use super::{Cluster, REQUEST_TIMEOUT};
use crate::{
    cli::dev::client::{Client, Configs, NO_QUORUM},
    config::registry,
};

/// Production's policies are for the application, not for these requests.
const NO_POLICIES: [(&str, Option<&str>); 3] = [
    ("vltava.policy.topic.configs", None),
    ("vltava.policy.topic.fixed", None),
    ("vltava.policy.topic.protected", None),
];
const EAGER_CLEANER: [(&str, Option<&str>); 1] = [("log.cleaner.backoff.ms", Some("10"))];
const ALL_IS_DUE: [(&str, Option<&str>); 3] = [
    ("min.compaction.lag.ms", Some("0")),
    ("max.compaction.lag.ms", Some("1")),
    ("min.cleanable.dirty.ratio", Some("0.0")),
];
/// DeleteRecords rejects a topic that is only compacted.
const DELETABLE: [(&str, Option<&str>); 1] = [("cleanup.policy", Some("compact,delete"))];

impl Cluster {
    /// Compacts all records that the topic has now, with the nodes' own log cleaner.
    pub(in crate::cli::dev) async fn compact(&mut self, topic: &str) -> Result<(), String> {
        let ends = self.ends_under_policy(topic, "compact").await?;
        self.administer(REQUEST_TIMEOUT, async |client| client.check_replicas_run(topic).await)
            .await?;

        let running = self.nodes.iter().filter(|node| node.is_running());
        let log_dirs: BTreeMap<_, _> =
            running.map(|node| (node.id(), node.config.log_dirs.clone())).collect();

        let configs =
            vec![Configs::of_topic(topic, &ALL_IS_DUE), Configs::of_brokers(&EAGER_CLEANER)];
        self.with_configs(configs, async |client| {
            client.await_compacted(topic, &ends, &log_dirs).await
        })
        .await
    }

    /// Deletes all records that the topic has now, as if its retention time had passed.
    pub(in crate::cli::dev) async fn expire(&mut self, topic: &str) -> Result<(), String> {
        let ends = self.ends_under_policy(topic, "delete").await?;
        self.with_configs(Vec::new(), async |client| client.delete_records(&ends).await).await
    }

    /// Brings all nodes back, and removes faults, open transactions, empty groups and records. Then
    /// it fails if a fault had never fired.
    pub(in crate::cli::dev) async fn reset(&mut self) -> Result<(), String> {
        let all_fired = self.clear_faults();
        self.recover_all().await?;

        let schemas = self.nodes.first().map(|node| registry::topic(&node.config).to_owned());
        let mut configs = Vec::new();
        let prepare = async |client: &mut Client| {
            client.end_transactions().await?;
            client.delete_empty_groups().await?;

            let mut topics = client.topic_names().await?;
            topics.retain(|topic| Some(topic) != schemas.as_ref());
            let ends = client.ends_of_records(&topics).await?;
            for topic in ends.keys().map(|partition| &partition.topic).collect::<BTreeSet<_>>() {
                if !client.cleanup_policy(topic).await?.contains("delete") {
                    configs.push(Configs::of_topic(topic, &DELETABLE));
                }
            }
            Ok(ends)
        };
        let ends = self.administer(REQUEST_TIMEOUT, prepare).await?;

        self.with_configs(configs, async |client| client.delete_records(&ends).await).await?;
        all_fired
    }

    /// Runs requests that go to leaders and coordinators, once no paused node counts as one.
    pub(in crate::cli::dev) async fn administer<T>(
        &mut self,
        limit: Duration,
        work: impl AsyncFnOnce(&mut Client) -> Result<T, AdminError>,
    ) -> Result<T, String> {
        if !self.has_quorum() {
            return Err(NO_QUORUM.to_owned());
        }
        let outcome = self.within(limit, async |client| {
            client.await_fenced().await?;
            Box::pin(work(client)).await.map_err(|e| e.to_string())
        });
        outcome.await.unwrap_or_else(|timed_out| Err(timed_out.0))
    }

    async fn ends_under_policy(&mut self, topic: &str, needed: &str) -> Result<Offsets, String> {
        self.administer(REQUEST_TIMEOUT, async |client| {
            let ends = client.ends_of_records(&[topic.to_owned()].into()).await?;
            match client.cleanup_policy(topic).await? {
                policy if policy.contains(needed) => Ok(ends),
                policy => Err(AdminError::usage(format!(
                    "topic {topic} has cleanup.policy={policy}, so no broker would {needed} its \
                     records: add {needed} to that config"
                ))),
            }
        })
        .await
    }

    /// Runs `work` under `configs` and without policies, and restores both however it ends.
    async fn with_configs(
        &mut self,
        configs: Vec<Configs>,
        work: impl AsyncFnOnce(&mut Client) -> Result<(), AdminError>,
    ) -> Result<(), String> {
        let mut undo = Vec::new();
        let change_and_work = async |client: &mut Client| {
            let mut changes = Vec::new();
            for wanted in [Configs::of_brokers(&NO_POLICIES)].into_iter().chain(configs) {
                let before = client.read_configs(&wanted).await?;
                if before != wanted {
                    undo.insert(0, before);
                    changes.push(wanted);
                }
            }
            client.set_configs(&changes).await?;
            work(client).await
        };
        let done = self.administer(REQUEST_TIMEOUT, change_and_work).await;
        if undo.is_empty() {
            return done;
        }

        let restored =
            self.administer(REQUEST_TIMEOUT, async |client| client.set_configs(&undo).await);
        restored.await.map_err(|why| format!("cannot restore the configs: {why}")).and(done)
    }
}
