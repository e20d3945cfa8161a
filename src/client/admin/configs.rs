//! Configuration values, read and changed.

use std::collections::{BTreeMap, BTreeSet};

use super::{Admin, AdminError, partitions::address};
use crate::{
    base::ErrorCode,
    config::{
        ConfigSource, Layers, Sources,
        describe::describe_topic,
        keys,
        load::{self, properties},
        policy::Policies,
    },
    metadata::hold,
    wire::Request,
    wire::api::configs::{
        AlterConfigsResourceResponse, ConfigResource, DescribeConfigsRequest,
        DescribeConfigsResource, DescribeConfigsResourceResult, IncrementalAlterConfigsRequest,
        IncrementalAlterConfigsResource, IncrementalAlterableConfig, ListConfigResourcesRequest,
    },
};

/// What has configuration values (`ConfigResource.Type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Topic = 2,
    Broker = 4,
    BrokerLogger = 8,
    ClientMetrics = 16,
    Group = 32,
}

impl Kind {
    /// Its number on the wire.
    const fn code(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }
}

/// A new value for a key; `None` takes away the one that was set.
pub type Change = (String, Option<String>);

impl Admin {
    /// The values of one resource, by key. A broker is queried directly, as only it knows its file.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn configs(
        &mut self,
        kind: Kind,
        name: &str,
        include_synonyms: bool,
    ) -> Result<Vec<DescribeConfigsResourceResult>, AdminError> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: kind.code(),
                resource_name: name.to_owned(),
                configuration_keys: None,
            }],
            include_synonyms,
            include_documentation: false,
        };
        let response = self.call_for_resource(kind, name, &request, |_| ErrorCode::None).await?;
        let mut values = Vec::new();
        for result in response.results {
            AdminError::check(result.error_code, result.error_message)?;
            values.extend(result.configs);
        }
        values.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(values)
    }

    /// Which rule is behind a POLICY_VIOLATION of DeleteRecords, whose response has no message.
    pub async fn deletion_rule(&mut self, topic: &str) -> String {
        let cluster = self.configs(Kind::Broker, "", false).await.unwrap_or_default();
        let policies = Policies::parse(&own_values(Kind::Broker, cluster)).unwrap_or_default();
        if let Some(why) = policies.protection(topic).filter(|_| !policies.only_logs) {
            return why;
        }
        let own = self.configs(Kind::Topic, topic, false).await.unwrap_or_default();
        match own.into_iter().find(|entry| entry.name == "cleanup.policy").and_then(|e| e.value) {
            Some(policy) if !policy.contains("delete") => {
                format!("its cleanup.policy is {policy}, and must include delete")
            }
            // The user may not read the configs, or another server has a rule of its own.
            _ => "it may be compacted, or in vltava.policy.topic.protected".to_owned(),
        }
    }

    /// Whether automatic deletion is on hold in the cluster.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn holds_deletion(&mut self) -> Result<bool, AdminError> {
        let all = self.configs(Kind::Broker, "", false).await?;
        Ok(all.iter().any(|e| e.name == hold::KEY && hold::is_on(e.value.as_deref())))
    }

    /// Changes single values of several resources.
    ///
    /// # Errors
    /// See [`AdminError`]: the first rejection.
    pub async fn alter_configs(
        &mut self,
        kind: Kind,
        changes: impl IntoIterator<Item = (String, Vec<Change>)>,
    ) -> Result<(), AdminError> {
        for (name, changes) in changes {
            let change = |(name, value): Change| IncrementalAlterableConfig {
                name,
                config_operation: i8::from(value.is_none()),
                value,
            };
            let resource = IncrementalAlterConfigsResource {
                resource_type: kind.code(),
                resource_name: name.clone(),
                configs: changes.into_iter().map(change).collect(),
            };
            let request =
                IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
            let first = |list: &[AlterConfigsResourceResponse]| {
                list.first().map_or(ErrorCode::None, |r| r.error_code)
            };
            let response =
                self.call_for_resource(kind, &name, &request, |r| first(&r.responses)).await?;
            for r in response.responses {
                AdminError::check(r.error_code, r.error_message)?;
            }
        }
        Ok(())
    }

    /// The names of the resources of one kind that have values of their own.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn config_resources(&mut self, kind: Kind) -> Result<Vec<String>, AdminError> {
        let request = ListConfigResourcesRequest { resource_types: vec![kind.code()] };
        let response = self.call(&request, |r| r.error_code).await?;
        AdminError::check(response.error_code, None)?;
        let of_kind = |r: &ConfigResource| r.resource_type == kind.code();
        let mut names: Vec<String> = response
            .config_resources
            .into_iter()
            .filter(of_kind)
            .map(|r| r.resource_name)
            .collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Only a broker itself takes requests about its own configs, so those go to no other.
    async fn call_for_resource<R: Request>(
        &mut self,
        kind: Kind,
        name: &str,
        request: &R,
        error: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, AdminError> {
        let is_own = matches!(kind, Kind::Broker | Kind::BrokerLogger) && !self.controllers;
        let Some(id) = name.parse::<i32>().ok().filter(|_| is_own) else {
            return self.call(request, error).await;
        };

        let brokers = self.describe_cluster(false).await?.brokers;
        let Some(broker) = brokers.iter().find(|broker| broker.broker_id == id) else {
            let message = format!("broker {id} is down or does not exist: start it, and retry");
            return Err(AdminError::Rejected {
                code: ErrorCode::InvalidRequest,
                message: Some(message),
            });
        };
        self.persist(super::Route::Node(&address(broker)?), request, error).await
    }
}

/// The source of values that were set for this very entity; `None` where all are.
pub fn own_source(kind: Kind, name: &str) -> Option<i8> {
    match kind {
        Kind::Topic => Some(1),
        Kind::Broker if name.is_empty() => Some(3),
        Kind::Broker => Some(2),
        Kind::BrokerLogger => None,
        Kind::ClientMetrics => Some(7),
        Kind::Group => Some(8),
    }
}

/// The effective configs of a topic that has none of its own, on a broker with these `entries`.
///
/// # Errors
/// The broker has a value that this version cannot read.
pub fn topic_defaults(
    entries: &[DescribeConfigsResourceResult],
) -> Result<BTreeMap<String, String>, AdminError> {
    let inherited: BTreeSet<&str> = keys::topic_keys()
        .filter_map(|key| key.broker_key)
        .flat_map(|name| keys::server_synonyms(name).iter().copied().chain([name]))
        .collect();
    let text: String = entries
        .iter()
        .filter(|e| e.config_source != ConfigSource::Default.code() && inherited.contains(&*e.name))
        .filter_map(|e| Some(properties::line(&e.name, e.value.as_deref()?) + "\n"))
        .collect();
    let loaded = load::load(&Sources { text: &text, ..Sources::default() });
    let layers = Layers::fixed(loaded.map_err(|e| AdminError::usage(e.to_string()))?.settings);
    let topic = describe_topic(&BTreeMap::new(), &layers);
    Ok(topic.into_iter().filter_map(|e| Some((e.name, e.value?))).collect())
}

/// The values among `entries` that are set for the resource itself. A hidden one is left out.
#[must_use]
pub fn own_values(
    kind: Kind,
    entries: Vec<DescribeConfigsResourceResult>,
) -> BTreeMap<String, String> {
    let own = entries.into_iter().filter(|entry| Some(entry.config_source) == own_source(kind, ""));
    own.filter_map(|entry| Some((entry.name, entry.value?))).collect()
}
