//! What a running cluster has, in the lines of `vltava takeover verify`. Uses `admin`.
//!
//! * [`logs`]: its records.

mod logs;

use std::path::Path;

use super::{
    acls::{self, rules},
    admin::{self, Admin, AdminError, Bootstrap, ClientProperties, configs::Kind},
    configs::{describe::own_source, scram},
    delegation_tokens, mirror,
    output::{accept, note, warn},
    topics_describe,
};
use crate::{
    base::ErrorCode,
    metadata::{
        ConfigResource, ResourceType,
        listing::Resource,
        quotas::{EntityKind, Limit, QuotaEntity},
    },
    wire::api::{configs::DescribeConfigsResourceResult as Setting, metadata::MetadataResponse},
};

/// Settings that begin like this are ours alone.
const OURS: &str = "vltava.";
/// Starts a line that names a kind of lines which an old Kafka has no API for.
pub const UNLISTED: &str = "unlisted ";
/// Topics whose settings are requested at a time.
const TOPICS: usize = 500;

/// What the cluster at `servers` has, a sorted line for each thing. Reads every record that it had at the
/// beginning. `file` has the properties of a client.
///
/// # Errors
/// One line.
pub fn contents(servers: &str, file: Option<&Path>) -> Result<Vec<String>, String> {
    let client = || {
        let properties = ClientProperties::read(file).map_err(AdminError::Usage)?;
        Admin::new(&Bootstrap::Servers(servers.to_owned()), properties)
    };
    client().and_then(|mut admin| admin::run(list(&mut admin))).map_err(|e| e.to_string())
}

async fn list(admin: &mut Admin) -> Result<Vec<String>, AdminError> {
    let known = admin.metadata(None).await?;
    warn(admin.find_hidden_topics().await);
    let mut lines = logs::list(admin, &known).await?;
    for topic in &known.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        lines.push(Resource::Topic(name, topic.topic_id, topic.partitions.len()).to_string());
    }
    settings(admin, &known, &mut lines).await?;
    let (users, quotas) = (scram::find(admin, &[]).await, mirror::quotas(admin).await);
    for (kind, error) in [("user", users.as_ref().err()), ("quota", quotas.as_ref().err())] {
        if let Some(AdminError::Unsupported(_)) = error {
            lines.push(format!("{UNLISTED}{kind}"));
        }
    }
    for user in if_supported(users)?.unwrap_or_default() {
        for (mechanism, iterations) in scram::credentials(&user) {
            let iterations = u32::try_from(iterations).unwrap_or_default();
            lines.push(Resource::User(&user.user, mechanism, iterations).to_string());
        }
    }
    let mut found = rules::Rules::new();
    if if_supported(acls::describe(admin, None, &mut found).await)?.is_some() {
        let acls = rules::acls(&found).map_err(AdminError::Usage)?;
        lines.extend(acls.iter().map(|(_, acl)| Resource::Acl(acl).to_string()));
    }
    for ((clients, key), limit) in if_supported(quotas)?.unwrap_or_default() {
        let part = |(kind, name): (String, Option<String>)| {
            Some((EntityKind::from_name(&kind)?, name.map(Into::into)))
        };
        let entity: QuotaEntity = clients.into_iter().filter_map(part).collect();
        lines.push(Resource::Quota(&entity, &key, Limit(limit)).to_string());
    }
    for token in if_supported(delegation_tokens::find(admin, None).await)?.unwrap_or_default() {
        let owner = delegation_tokens::owner(&token);
        lines.push(Resource::Token(&token.token_id, &owner).to_string());
    }
    lines.sort_unstable();
    Ok(lines)
}

/// `None` where the cluster has no such thing, or does not know of it yet.
fn if_supported<T>(response: Result<T, AdminError>) -> Result<Option<T>, AdminError> {
    match response {
        Ok(found) => Ok(Some(found)),
        Err(AdminError::Unsupported(_)) => Ok(None),
        Err(e) => match e.code() {
            Some(ErrorCode::SecurityDisabled | ErrorCode::DelegationTokenAuthDisabled) => Ok(None),
            Some(ErrorCode::DelegationTokenRequestNotAllowed) => {
                note("delegation tokens are omitted: describing them requires authentication");
                Ok(None)
            }
            _ => Err(e),
        },
    }
}

async fn settings(
    admin: &mut Admin,
    known: &MetadataResponse,
    lines: &mut Vec<String>,
) -> Result<(), AdminError> {
    let mut add = |kind: Kind, of: ResourceType, name: &str, values: &[Setting]| {
        let resource = ConfigResource { kind: of, name: name.into() };
        let own = own_source(kind, name);
        let set =
            values.iter().filter(|v| own == Some(v.config_source) && !v.name.starts_with(OURS));
        lines.extend(set.map(|v| {
            let value = v.value.as_deref().unwrap_or_default();
            Resource::Setting(&resource, &v.name, value).to_string()
        }));
    };
    let topics: Vec<String> = known.topics.iter().filter_map(|t| t.name.clone()).collect();
    for names in topics.chunks(TOPICS) {
        for (name, values) in topics_describe::configs(admin, names).await? {
            add(Kind::Topic, ResourceType::Topic, &name, &values);
        }
    }
    let brokers = accept(admin.brokers_for(None).await?);
    let brokers = brokers.iter().map(|b| b.broker_id.to_string());
    for name in brokers.chain([String::new()]) {
        let values = admin.configs(Kind::Broker, &name, false).await?;
        add(Kind::Broker, ResourceType::Broker, &name, &values);
    }
    for (kind, of) in
        [(Kind::ClientMetrics, ResourceType::ClientMetrics), (Kind::Group, ResourceType::Group)]
    {
        for name in if_supported(admin.config_resources(kind).await)?.unwrap_or_default() {
            add(kind, of, &name, &admin.configs(kind, &name, false).await?);
        }
    }
    Ok(())
}
