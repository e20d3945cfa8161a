//! Dynamic configs that `dev` changes for the length of one request.

use tokio::time::sleep;
use vltava_client::admin::{
    Admin, AdminError,
    configs::{Change, Kind, own_values},
};

use super::{Client, POLL};

/// Values for the keys of a topic, or of all brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cli::dev) struct Configs {
    kind: Kind,
    name: String,
    values: Vec<Change>,
}

impl Configs {
    pub(in crate::cli::dev) fn of_topic(name: &str, values: &[(&str, Option<&str>)]) -> Self {
        let values = values.iter().map(|(key, value)| ((*key).to_owned(), value.map(Into::into)));
        Self { kind: Kind::Topic, name: name.to_owned(), values: values.collect() }
    }

    pub(in crate::cli::dev) fn of_brokers(values: &[(&str, Option<&str>)]) -> Self {
        Self { kind: Kind::Broker, ..Self::of_topic("", values) }
    }

    /// The same keys, with the values that this broker has.
    async fn current(&self, broker: &mut Admin) -> Result<Self, AdminError> {
        let own = own_values(self.kind, broker.configs(self.kind, &self.name, false).await?);
        let values = self.values.iter().map(|(key, _)| (key.clone(), own.get(key).cloned()));
        Ok(Self { kind: self.kind, name: self.name.clone(), values: values.collect() })
    }
}

impl Client {
    pub(in crate::cli::dev) async fn cleanup_policy(
        &mut self,
        topic: &str,
    ) -> Result<String, AdminError> {
        let entries = self.admin.configs(Kind::Topic, topic, false).await?;
        let entry = entries.into_iter().find(|entry| entry.name == "cleanup.policy");
        Ok(entry.and_then(|entry| entry.value).unwrap_or_default())
    }

    /// The keys of `configs` with their present values, once all brokers have the same.
    pub(in crate::cli::dev) async fn read_configs(
        &mut self,
        configs: &Configs,
    ) -> Result<Configs, AdminError> {
        self.awaited = format!("all nodes to get the configs {:?}", configs.values);
        loop {
            let mut seen = Vec::new();
            for broker in self.brokers.values_mut() {
                seen.push(configs.current(broker).await?);
            }
            seen.dedup();
            if let Ok([agreed]) = <[_; 1]>::try_from(seen) {
                return Ok(agreed);
            }
            sleep(POLL).await;
        }
    }

    /// Sets them in order, and returns when all brokers have them.
    pub(in crate::cli::dev) async fn set_configs(
        &mut self,
        all: &[Configs],
    ) -> Result<(), AdminError> {
        self.awaited = "the controller to change configs".to_owned();
        for Configs { kind, name, values } in all.iter().cloned() {
            self.admin.alter_configs(kind, [(name, values)]).await?;
        }

        for configs in all {
            while self.read_configs(configs).await? != *configs {
                sleep(POLL).await;
            }
        }
        Ok(())
    }
}
