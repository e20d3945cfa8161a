//! What the audit log says of each request that changes something. Fields are picked one by one, and error
//! messages are left out because they may quote a secret value.

use std::{collections::BTreeMap, fmt::Display};

use super::Context;
use crate::{
    base::{ErrorCode, Uuid},
    config::{keys, load::key_of},
    metadata::{
        acls::{Operation, PatternKind, Permission, ResourceKind},
        credentials::ScramMechanism,
    },
    security::{audit::sanitize, tokens},
    server::context::{Admin, Caller},
    wire::{
        Request,
        api::{
            acls::{CreateAclsRequest, DeleteAclsRequest},
            configs::{
                AlterConfigsRequest, AlterConfigsResourceResponse, IncrementalAlterConfigsRequest,
            },
            offsets::DeleteRecordsRequest,
            partitions::AlterPartitionReassignmentsRequest,
            quotas::{AlterClientQuotasRequest, QuotaEntity},
            sasl::AlterUserScramCredentialsRequest,
            tokens::{
                CreateDelegationTokenRequest, ExpireDelegationTokenRequest,
                RenewDelegationTokenRequest,
            },
            topics::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest},
        },
        manage::{self, ManageRequest},
        scrub::{ScrubRequest, action},
        tier::{self, TierRequest},
    },
};

/// `ConfigResource.Type`.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

pub(in crate::server) trait Audited: Request + Send + 'static {
    /// Whether this is the cluster's own traffic.
    fn is_routine(_node: &dyn Admin, _caller: &Caller) -> bool {
        false
    }

    /// False for a dry run.
    fn is_change(&self) -> bool {
        true
    }

    /// Logs each change that it requests.
    fn log(&self, response: Option<&Self::Response>, context: &Context);
}

/// The distinct error codes of each resource: responses do not keep the order of the request.
pub(super) struct Codes<K>(BTreeMap<K, Vec<ErrorCode>>);

impl<K: Ord> Codes<K> {
    pub(super) fn new(results: impl Iterator<Item = (K, ErrorCode)>) -> Self {
        let mut all: BTreeMap<K, Vec<ErrorCode>> = BTreeMap::new();
        for (key, code) in results {
            let codes = all.entry(key).or_default();
            if !codes.contains(&code) {
                codes.push(code);
            }
        }
        Self(all)
    }

    pub(super) fn get(&self, key: &K) -> &[ErrorCode] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }
}

/// A client's text as one word of a detail.
pub(super) fn quote(text: &str) -> String {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"._-:/*@".contains(&b);
    let text = sanitize(text);
    match !text.is_empty() && text.bytes().all(is_plain) {
        true => text,
        false => format!("'{}'", text.replace('\'', "''")),
    }
}

fn join(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

/// `key=value`. The value of an unknown key is hidden too: it may be a plugin's password.
fn describe_config(kind: i8, key: &str, value: Option<&str>) -> String {
    let is_public = match kind {
        TOPIC => keys::topic_key(key).is_some_and(|key| !key.is_sensitive()),
        BROKER => key_of(key).is_some_and(|key| !key.is_sensitive()),
        GROUP | CLIENT_METRICS => keys::is_group_or_subscription_key(key),
        BROKER_LOGGER => {
            matches!(value, Some("TRACE" | "DEBUG" | "INFO" | "WARN" | "ERROR" | "FATAL"))
        }
        _ => false,
    };
    match value {
        // A URL may carry credentials in its user info or its query.
        Some(value) if !is_public || (value.contains("://") && value.contains(['@', '?'])) => {
            format!("{}=[hidden]", quote(key))
        }
        Some(value) => format!("{}={}", quote(key), quote(value)),
        None => quote(key),
    }
}

/// The detail of a new topic.
pub(in crate::server) fn describe_topic<'a>(
    partitions: i32,
    replicas: i32,
    configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> String {
    let sizes = [("partitions", partitions), ("replication.factor", replicas)].into_iter();
    let sizes = sizes.filter(|(_, n)| *n != -1).map(|(name, n)| format!("{name}={n}"));
    join(sizes.chain(configs.map(|(key, value)| describe_config(TOPIC, key, value))))
}

impl Context {
    fn topic_name(&self, id: Uuid) -> String {
        self.image.topics().by_id(id).map_or_else(|| id.to_string(), |t| t.name.to_string())
    }

    fn log_topic(&self, name: &str, detail: &str, codes: &[ErrorCode]) {
        self.log(&format!("Topic:{name}"), detail, codes);
    }

    /// The HMAC is the token's password, so the line has its id.
    fn log_token(&self, hmac: &[u8], result: Option<(ErrorCode, i64)>) {
        let token =
            self.token_key.as_ref().and_then(|key| tokens::found(key, self.image.tokens(), hmac));
        let resource = format!("DelegationToken:{}", token.as_ref().map_or("", |t| &*t.id));
        let expiry = result.filter(|(code, _)| *code == ErrorCode::None);
        let detail = expiry.map(|(_, at)| format!("expiry.ms={at}")).unwrap_or_default();
        self.log(&resource, &detail, result.map(|(code, _)| code).as_slice());
    }

    fn log_configs<'a>(
        &self,
        resources: impl Iterator<Item = (i8, &'a String, String)>,
        results: impl Iterator<Item = &'a AlterConfigsResourceResponse>,
    ) {
        let codes =
            Codes::new(results.map(|r| ((r.resource_type, &r.resource_name), r.error_code)));
        for (kind, name, detail) in resources {
            let resource = match kind {
                TOPIC => format!("Topic:{name}"),
                BROKER if name.is_empty() => "Broker:<default>".to_owned(),
                BROKER => format!("Broker:{name}"),
                BROKER_LOGGER => format!("BrokerLogger:{name}"),
                CLIENT_METRICS => format!("ClientMetrics:{name}"),
                GROUP => format!("Group:{name}"),
                _ => format!("{kind}:{name}"),
            };
            self.log(&resource, &detail, codes.get(&(kind, name)));
        }
    }

    /// An ACL, or a filter, in which `None` matches anything.
    fn log_acl(
        &self,
        (kind, pattern, name): (i8, i8, Option<&str>),
        (permission, operation): (i8, i8),
        (principal, host): (Option<&str>, Option<&str>),
        code: Option<ErrorCode>,
    ) {
        fn label<T: Display>(code: i8, known: impl Fn(i32) -> Option<T>) -> String {
            let other = || if code == 1 { "ANY".to_owned() } else { code.to_string() };
            known(code.into()).map_or_else(other, |known| known.to_string())
        }
        let kind = label(kind, |code| ResourceKind::from_code(code).map(ResourceKind::log_name));
        let pattern = label(pattern, PatternKind::from_code);
        let [principal, host] =
            [principal, host].map(|t| t.map_or_else(|| "<any>".to_owned(), quote));
        let permission = label(permission, Permission::from_code);
        let operation = label(operation, Operation::from_code);
        self.log(
            &format!("{kind}:{pattern}:{}", name.unwrap_or("<any>")),
            &format!("{permission} {operation} for {principal} from {host}"),
            code.as_slice(),
        );
    }
}

impl Audited for CreateTopicsRequest {
    fn is_change(&self) -> bool {
        !self.validate_only
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let results = response.iter().flat_map(|r| &r.topics);
        let codes = Codes::new(results.map(|t| (&t.name, t.error_code)));
        for t in &self.topics {
            let configs = t.configs.iter().map(|c| (c.name.as_str(), c.value.as_deref()));
            let detail = describe_topic(t.num_partitions, t.replication_factor.into(), configs);
            context.log_topic(&t.name, &detail, codes.get(&&t.name));
        }
    }
}

impl Audited for DeleteTopicsRequest {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let log = |name: Option<&String>, id: Uuid, codes: &[ErrorCode]| {
            context.log_topic(&name.cloned().unwrap_or_else(|| context.topic_name(id)), "", codes);
        };
        if let Some(response) = response {
            response
                .responses
                .iter()
                .for_each(|t| log(t.name.as_ref(), t.topic_id, &[t.error_code]));
        } else {
            self.topics.iter().for_each(|t| log(t.name.as_ref(), t.topic_id, &[]));
            self.topic_names.iter().for_each(|name| context.log_topic(name, "", &[]));
        }
    }
}

impl Audited for CreatePartitionsRequest {
    fn is_change(&self) -> bool {
        !self.validate_only
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let results = response.iter().flat_map(|r| &r.results);
        let codes = Codes::new(results.map(|t| (&t.name, t.error_code)));
        for t in &self.topics {
            context.log_topic(&t.name, &format!("partitions={}", t.count), codes.get(&&t.name));
        }
    }
}

impl Audited for DeleteRecordsRequest {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let codes = Codes::new(response.iter().flat_map(|r| &r.topics).flat_map(|t| {
            t.partitions.iter().map(|p| ((&t.name, p.partition_index), p.error_code))
        }));
        for t in &self.topics {
            for p in &t.partitions {
                let detail = format!("partition={}, offset={}", p.partition_index, p.offset);
                context.log_topic(&t.name, &detail, codes.get(&(&t.name, p.partition_index)));
            }
        }
    }
}

impl Audited for AlterPartitionReassignmentsRequest {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let failed = response.map(|r| [r.error_code]).filter(|code| *code != [ErrorCode::None]);
        let codes = Codes::new(response.iter().flat_map(|r| &r.responses).flat_map(|t| {
            t.partitions.iter().map(|p| ((&t.name, p.partition_index), p.error_code))
        }));
        for t in &self.topics {
            for p in &t.partitions {
                let detail = match &p.replicas {
                    Some(ids) => format!("partition={}, replicas={ids:?}", p.partition_index),
                    None => format!("partition={}, cancel", p.partition_index),
                };
                let own = codes.get(&(&t.name, p.partition_index));
                context.log_topic(&t.name, &detail, failed.as_ref().map_or(own, |code| code));
            }
        }
    }
}

impl Audited for ManageRequest {
    fn is_change(&self) -> bool {
        !matches!(
            self.action,
            manage::action::STATUS
                | manage::action::PLAN
                | manage::action::CHECK_FACTOR
                | manage::action::CHECK_UNREGISTER
        )
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        use manage::action as a;
        let (code, Self { node, topic_id, throttle, .. }) = (response.map(|r| r.error_code), self);
        let kept = context.image.management().deleted().get(topic_id);
        let topic = |detail: String| {
            context.log_topic(kept.map_or("", |kept| &kept.topic.name), &detail, code.as_slice());
        };
        let detail = match self.action {
            a::UNDELETE => {
                return topic(format!("UNDELETE id={topic_id}, as={}", quote(&self.name)));
            }
            a::PURGE => return topic(format!("PURGE id={topic_id}")),
            a::SET_FACTOR => format!("REPLICAS factor={node}, topics={}", quote(&self.name)),
            a::ABORT_MOVE => format!("ABORT_MOVE topic={}, partition={node}", quote(&self.name)),
            a::RUN => format!("BALANCE throttle={throttle}"),
            a::CANCEL => "CANCEL_BALANCE".to_owned(),
            a::DECOMMISSION => format!("DECOMMISSION node={node}, throttle={throttle}"),
            a::CANCEL_DECOMMISSION => format!("CANCEL_DECOMMISSION node={node}"),
            other => format!("action={other}"),
        };
        context.log("Cluster:kafka-cluster", &detail, code.as_slice());
    }
}

impl Audited for TierRequest {
    fn is_change(&self) -> bool {
        let is_listing = self.action == tier::action::REPAIR && self.topic.is_empty();
        let is_poll = self.action == tier::action::BACKUP_ORDER
            && crate::server::backup::describe_order(&self.backup).is_none();
        let is_read = [tier::action::STATUS, tier::action::PROBE, tier::action::BACKUP_STATUS];
        let is_own = self.action == tier::action::BACKUP_STEP;
        !is_listing && !is_poll && !is_own && !is_read.contains(&self.action)
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let Self { topic, execute, skip, .. } = self;
        let detail = match self.action {
            tier::action::CLAIM => format!("CLAIM force={execute}"),
            tier::action::REPAIR => format!("REPAIR topic={topic} skip={skip} execute={execute}"),
            tier::action::CLEAN if *skip => {
                format!("CLEAN topic={topic} execute={execute} discard-records=true")
            }
            tier::action::CLEAN => format!("CLEAN topic={topic} execute={execute}"),
            tier::action::BACKUP_ORDER => {
                crate::server::backup::describe_order(&self.backup).unwrap_or_default()
            }
            _ => format!("RESTORE bytes={}", self.backup.len()),
        };
        let code = response.map(|r| r.error_code);
        context.log("Cluster:kafka-cluster", &detail, code.as_slice());
    }
}

impl Audited for ScrubRequest {
    /// These two actions discard records.
    fn is_change(&self) -> bool {
        matches!(self.action, action::SKIP | action::DISTRUST)
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let verb = if self.action == action::SKIP { "SKIP" } else { "DISTRUST" };
        for (i, range) in self.ranges.iter().enumerate() {
            let code = response.map(|r| r.ranges.get(i).map_or(r.error_code, |r| r.error_code));
            let detail = format!(
                "{verb} partition={}, from={}, to={}",
                range.partition, range.from, range.to
            );
            context.log_topic(&context.topic_name(range.topic_id), &detail, code.as_slice());
        }
    }
}

impl Audited for AlterConfigsRequest {
    fn is_change(&self) -> bool {
        !self.validate_only
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let resources = self.resources.iter().map(|r| {
            let configs = r
                .configs
                .iter()
                .map(|c| describe_config(r.resource_type, &c.name, c.value.as_deref()));
            (r.resource_type, &r.resource_name, join(configs))
        });
        context.log_configs(resources, response.iter().flat_map(|r| &r.responses));
    }
}

impl Audited for IncrementalAlterConfigsRequest {
    fn is_change(&self) -> bool {
        !self.validate_only
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let resources = self.resources.iter().map(|r| {
            let configs = r.configs.iter().map(|c| {
                let (verb, value) = match c.config_operation {
                    0 => ("SET", c.value.as_deref()),
                    1 => ("DELETE", None),
                    2 => ("APPEND", c.value.as_deref()),
                    3 => ("SUBTRACT", c.value.as_deref()),
                    _ => ("UNKNOWN", None),
                };
                format!("{verb} {}", describe_config(r.resource_type, &c.name, value))
            });
            (r.resource_type, &r.resource_name, join(configs))
        });
        context.log_configs(resources, response.iter().flat_map(|r| &r.responses));
    }
}

impl Audited for CreateAclsRequest {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        for (i, acl) in self.creations.iter().enumerate() {
            context.log_acl(
                (acl.resource_type, acl.resource_pattern_type, Some(&acl.resource_name)),
                (acl.permission_type, acl.operation),
                (Some(&acl.principal), Some(&acl.host)),
                response.and_then(|r| r.results.get(i)).map(|r| r.error_code),
            );
        }
    }
}

impl Audited for DeleteAclsRequest {
    /// Logs each deleted ACL, or the filter if it failed.
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        for (i, f) in self.filters.iter().enumerate() {
            let result = response.and_then(|r| r.filter_results.get(i));
            for acl in result.iter().flat_map(|r| &r.matching_acls) {
                context.log_acl(
                    (acl.resource_type, acl.pattern_type, Some(&acl.resource_name)),
                    (acl.permission_type, acl.operation),
                    (Some(&acl.principal), Some(&acl.host)),
                    Some(acl.error_code),
                );
            }
            if result.is_none_or(|r| r.error_code != ErrorCode::None) {
                context.log_acl(
                    (
                        f.resource_type_filter,
                        f.pattern_type_filter,
                        f.resource_name_filter.as_deref(),
                    ),
                    (f.permission_type, f.operation),
                    (f.principal_filter.as_deref(), f.host_filter.as_deref()),
                    result.map(|r| r.error_code),
                );
            }
        }
    }
}

fn describe_entity(entity: &[QuotaEntity]) -> String {
    let part = |e: &QuotaEntity| {
        let name = e.entity_name.as_deref().map_or_else(|| "<default>".to_owned(), quote);
        format!("{}={name}", quote(&e.entity_type))
    };
    let mut parts: Vec<_> = entity.iter().map(part).collect();
    parts.sort();
    format!("Quota:{}", parts.join(","))
}

impl Audited for AlterClientQuotasRequest {
    fn is_change(&self) -> bool {
        !self.validate_only
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let results = response.iter().flat_map(|r| &r.entries);
        let codes = Codes::new(results.map(|e| (describe_entity(&e.entity), e.error_code)));
        for entry in &self.entries {
            let changes = entry.ops.iter().map(|op| match op.remove {
                true => format!("DELETE {}", quote(&op.key)),
                false => format!("SET {}={:?}", quote(&op.key), op.value),
            });
            let resource = describe_entity(&entry.entity);
            context.log(&resource, &join(changes), codes.get(&resource));
        }
    }
}

impl Audited for AlterUserScramCredentialsRequest {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let results = response.iter().flat_map(|r| &r.results);
        let codes = Codes::new(results.map(|r| (&r.user, r.error_code)));
        let deleted = self.deletions.iter().map(|d| ("DELETE", &d.name, d.mechanism));
        let set = self.upsertions.iter().map(|u| ("SET", &u.name, u.mechanism));
        for (verb, user, mechanism) in deleted.chain(set) {
            let mechanism =
                ScramMechanism::from_code(mechanism.into()).map_or("UNKNOWN", ScramMechanism::name);
            context.log(&format!("User:{user}"), &format!("{verb} {mechanism}"), codes.get(&user));
        }
    }
}

impl Audited for CreateDelegationTokenRequest {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let owner = match self.owner_principal_name.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => {
                format!("{}:{name}", self.owner_principal_type.as_deref().unwrap_or_default())
            }
            None => context.caller.principal.to_string(),
        };
        let renewers = self
            .renewers
            .iter()
            .map(|r| ("renewer", format!("{}:{}", r.principal_type, r.principal_name)));
        let principals = [("owner", owner)].into_iter().chain(renewers);
        context.log(
            &format!("DelegationToken:{}", response.map_or("", |r| &r.token_id)),
            &join(principals.map(|(role, name)| format!("{role}={}", quote(&name)))),
            response.map(|r| r.error_code).as_slice(),
        );
    }
}

impl Audited for RenewDelegationTokenRequest {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        context.log_token(&self.hmac, response.map(|r| (r.error_code, r.expiry_timestamp_ms)));
    }
}

impl Audited for ExpireDelegationTokenRequest {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        context.log_token(&self.hmac, response.map(|r| (r.error_code, r.expiry_timestamp_ms)));
    }
}
