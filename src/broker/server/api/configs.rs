//! DescribeConfigs from the published image and the table of keys; AlterConfigs and
//! IncrementalAlterConfigs, which go to the active controller after `preprocess`;
//! ListConfigResources.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    base::ErrorCode,
    config::{
        client_metrics,
        describe::{self, ConfigEntry},
        group,
    },
    metadata::{ConfigResource, Image, ResourceType, defaults},
    pb::controller::{self as pb, submit_reply::Reply, submit_request::Command},
    server::{
        api::{
            loggers,
            preprocess::{self, Decided, SET},
        },
        budget::{EXCEEDED, Tally},
        context::{Admin, Broker, Caller, Role, owned},
        forward::{Failure, code},
    },
    wire::api::configs::{
        self as wire, AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse,
        DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
        DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym,
        IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
        ListConfigResourcesRequest, ListConfigResourcesResponse,
    },
};

/// How long a change of configuration may take; the requests carry no time of their own.
const ALTER_TIMEOUT_MS: i32 = 30_000;
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// DescribeConfigs.
pub(crate) fn describe_configs(
    node: &dyn Admin,
    caller: &Caller,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let image = node.image();
    let (synonyms, docs) = (request.include_synonyms, request.include_documentation);
    let describe = |resource: DescribeConfigsResource| {
        let done = describe_one(node, &image, &resource);
        let (error_code, error_message, entries) = match done {
            Ok(entries) => (ErrorCode::None, None, entries),
            Err(failure) => (failure.code, failure.message, Vec::new()),
        };
        DescribeConfigsResult {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            configs: entries.into_iter().map(|e| shown_entry(e, synonyms, docs)).collect(),
        }
    };
    let reject = |resource: DescribeConfigsResource, error_message| DescribeConfigsResult {
        error_code: EXCEEDED,
        error_message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        configs: Vec::new(),
    };
    let (mut tally, mut described) = (Tally::new(node.settings(), caller), BTreeSet::new());
    let entry = |mut resource: DescribeConfigsResource| {
        // Each topic is described once in any case: as with Metadata, the cluster's size bounds that.
        let id = image.topics().id_of(&resource.resource_name);
        let is_first = resource.resource_type == TOPIC && id.is_some_and(|id| described.insert(id));
        let keys = resource.configuration_keys.take().unwrap_or_default();
        if is_first {
            let mut result = describe(resource);
            result.configs.extend(growth_mark(&image, &result.resource_name, &keys));
            return tally.count(with_keys(result, keys));
        }
        match tally.admit() {
            // Counted whole: a description costs the same time however few keys are kept.
            Ok(()) => with_keys(tally.count(describe(resource)), keys),
            Err(message) => reject(resource, message),
        }
    };
    let results = request.resources.into_iter().map(entry).collect();
    DescribeConfigsResponse { throttle_time_ms: 0, results }
}

/// The mark of a default replication factor, only for a client that names it, as `export` does.
fn growth_mark(
    image: &Image,
    topic: &str,
    keys: &[String],
) -> Option<DescribeConfigsResourceResult> {
    let name = keys.iter().find(|key| *key == defaults::GROWS)?.clone();
    let value = Some(image.configs().value(&ConfigResource::topic(topic), &name)?.to_owned());
    Some(DescribeConfigsResourceResult { name, value, read_only: true, ..Default::default() })
}

/// Keeps only `keys`, unless there are none.
fn with_keys(mut result: DescribeConfigsResult, keys: Vec<String>) -> DescribeConfigsResult {
    if !keys.is_empty() {
        let keys = BTreeSet::from_iter(keys);
        result.configs.retain(|config| keys.contains(&config.name));
        result.configs.shrink_to_fit();
    }
    result
}

fn describe_one(
    node: &dyn Admin,
    image: &Image,
    resource: &DescribeConfigsResource,
) -> Result<Vec<ConfigEntry>, Failure> {
    let mut layers = node.layers(image);
    let name = resource.resource_name.as_str();
    match resource.resource_type {
        TOPIC => {
            if !super::metadata::valid_topic_name(name) {
                return Err(Failure { code: ErrorCode::InvalidTopicException, message: None });
            }
            let Some(topic) = image.topics().by_name(name) else {
                return Err(Failure { code: ErrorCode::UnknownTopicOrPartition, message: None });
            };
            let min_isr = defaults::min_isr(image.unset_min_isr(), topic.replication_factor());
            layers.derived.insert(defaults::MIN_ISR, min_isr);
            let overrides = owned(&image.configs().topic(name));
            Ok(describe::describe_topic(&overrides, &layers))
        }
        BROKER if name.is_empty() => Ok(describe::describe_cluster_default(&layers)),
        BROKER if name.parse() == Ok(node.node_id().0) => Ok(describe::describe_broker(&layers)),
        BROKER => Err(Failure::new(
            ErrorCode::InvalidRequest,
            format!(
                "Unexpected broker id, expected {} or empty string, but received {name}",
                node.node_id()
            ),
        )),
        BROKER_LOGGER => loggers::describe(node.node_id(), name),
        CLIENT_METRICS if name.is_empty() => Err(Failure::new(
            ErrorCode::InvalidRequest,
            "Client metrics subscription name must not be empty".to_owned(),
        )),
        CLIENT_METRICS => {
            Ok(client_metrics::describe(&own(image, ResourceType::ClientMetrics, name)))
        }
        GROUP if name.is_empty() => {
            Err(Failure::new(ErrorCode::InvalidRequest, "Group name must not be empty".to_owned()))
        }
        GROUP => Ok(group::describe_group(&own(image, ResourceType::Group, name), &layers)),
        other => Err(Failure::new(
            ErrorCode::InvalidRequest,
            format!("Unsupported resource type: {other}"),
        )),
    }
}

/// What is set for a resource itself.
fn own(image: &Image, kind: ResourceType, name: &str) -> BTreeMap<String, String> {
    owned(&image.configs().keys_of(&ConfigResource { kind, name: name.into() }))
}

fn shown_entry(e: ConfigEntry, synonyms: bool, docs: bool) -> DescribeConfigsResourceResult {
    let listed = e.synonyms.into_iter().map(|s| DescribeConfigsSynonym {
        name: s.name,
        value: s.value,
        source: s.source.code(),
    });
    DescribeConfigsResourceResult {
        name: e.name,
        value: e.value,
        read_only: e.read_only,
        config_source: e.source.code(),
        is_sensitive: e.sensitive,
        synonyms: if synonyms { listed.collect() } else { Vec::new() },
        config_type: e.kind,
        documentation: e.documentation.filter(|_| docs).map(str::to_owned),
    }
}

fn resource(kind: i8, name: String) -> Option<pb::ConfigResource> {
    Some(pb::ConfigResource { resource_type: i32::from(kind), resource_name: name })
}

fn altered(
    done: Result<Reply, Failure>,
    requested: Vec<(i8, String)>,
) -> Vec<AlterConfigsResourceResponse> {
    match done {
        Ok(Reply::AlterConfigs(reply)) => reply
            .resources
            .into_iter()
            .map(|r| {
                let resource = r.resource.unwrap_or_default();
                AlterConfigsResourceResponse {
                    error_code: code(r.error),
                    error_message: r.error_message,
                    resource_type: i8::try_from(resource.resource_type).unwrap_or(0),
                    resource_name: resource.resource_name,
                }
            })
            .collect(),
        other => {
            let failure = Failure::of(other);
            requested
                .into_iter()
                .map(|(resource_type, resource_name)| AlterConfigsResourceResponse {
                    error_code: failure.code,
                    error_message: failure.message.clone(),
                    resource_type,
                    resource_name,
                })
                .collect()
        }
    }
}

/// Submits the changes of those resources that this node did not decide itself; `requested` are
/// all of them, in the order of the response.
async fn submit(
    node: &dyn Admin,
    command: Command,
    requested: Vec<(i8, String)>,
    decided: Vec<Decided>,
) -> Vec<AlterConfigsResourceResponse> {
    let left = requested.iter().zip(&decided).filter(|(_, here)| here.is_none());
    let left: Vec<_> = left.map(|(resource, _)| resource.clone()).collect();
    let mut responses = if left.is_empty() {
        Vec::new().into_iter()
    } else {
        altered(node.submit(command, ALTER_TIMEOUT_MS).await, left).into_iter()
    };
    let one = |((resource_type, resource_name), here): ((i8, String), Decided)| {
        let Some(here) = here else { return responses.next() };
        let (error_code, error_message) = match here {
            Ok(()) => (ErrorCode::None, None),
            Err(failure) => (failure.code, failure.message),
        };
        Some(AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type,
            resource_name,
        })
    };
    let responses: Vec<_> = requested.into_iter().zip(decided).filter_map(one).collect();
    node.refused_changes(responses.iter().filter(|a| a.error_code != ErrorCode::None).count());
    responses
}

/// AlterConfigs.
pub(crate) async fn alter_configs(
    node: &dyn Admin,
    _caller: &Caller,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let requested: Vec<_> =
        request.resources.iter().map(|r| (r.resource_type, r.resource_name.clone())).collect();
    let check = |r: &wire::AlterConfigsResource| {
        let changes = r.configs.iter().map(|c| (c.name.as_str(), SET, c.value.as_deref()));
        let changes: Vec<_> = changes.collect();
        preprocess::check(node, (r.resource_type, &r.resource_name), &changes).err().map(Err)
    };
    let decided: Vec<Decided> = request.resources.iter().map(check).collect();
    let kept = request.resources.into_iter().zip(&decided).filter(|(_, here)| here.is_none());
    let resources = kept.map(|(r, _)| pb::AlterConfigsResource {
        resource: resource(r.resource_type, r.resource_name),
        configs: r
            .configs
            .into_iter()
            .map(|c| pb::ConfigEntry { name: c.name, value: c.value })
            .collect(),
    });
    let command = pb::AlterConfigs {
        resources: resources.collect(),
        validate_only: request.validate_only,
        from_broker: node.role() == Role::Broker,
    };
    let responses = submit(node, Command::AlterConfigs(command), requested, decided).await;
    AlterConfigsResponse { throttle_time_ms: 0, responses }
}

/// IncrementalAlterConfigs.
pub async fn incremental_alter_configs(
    node: &dyn Admin,
    _caller: &Caller,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let requested: Vec<_> =
        request.resources.iter().map(|r| (r.resource_type, r.resource_name.clone())).collect();
    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<_> = requested.iter().filter(|a| !seen.insert(*a)).cloned().collect();
    let decide = |r: &wire::IncrementalAlterConfigsResource| {
        let resource = (r.resource_type, r.resource_name.clone());
        if repeated.contains(&resource) {
            let text = "Each resource must appear at most once.".to_owned();
            return Some(Err(Failure::new(ErrorCode::InvalidRequest, text)));
        }
        let changes = r.configs.iter();
        let changes = changes.map(|c| (c.name.as_str(), c.config_operation, c.value.as_deref()));
        let changes: Vec<_> = changes.collect();
        preprocess::decide(node, (resource.0, &resource.1), &changes, request.validate_only)
    };
    let decided: Vec<Decided> = request.resources.iter().map(decide).collect();
    let kept = request.resources.into_iter().zip(&decided).filter(|(_, here)| here.is_none());
    let resources = kept.map(|(r, _)| pb::IncrementalAlterConfigsResource {
        resource: resource(r.resource_type, r.resource_name),
        ops: r
            .configs
            .into_iter()
            .map(|c| pb::AlterOp {
                name: c.name,
                operation: i32::from(c.config_operation),
                value: c.value,
            })
            .collect(),
    });
    let command = pb::IncrementalAlterConfigs {
        resources: resources.collect(),
        validate_only: request.validate_only,
        from_broker: node.role() == Role::Broker,
    };
    let responses =
        submit(node, Command::IncrementalAlterConfigs(command), requested, decided).await;
    IncrementalAlterConfigsResponse { throttle_time_ms: 0, responses }
}

/// ListConfigResources: version 0 requests client metrics subscriptions alone.
pub(crate) fn list_config_resources(
    broker: &Broker,
    caller: &Caller,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let image = broker.image();
    let known = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];
    let types: BTreeSet<i8> = match (caller.version, request.resource_types.is_empty()) {
        (0, _) => BTreeSet::from([CLIENT_METRICS]),
        (_, true) => BTreeSet::from(known),
        (_, false) => request.resource_types.into_iter().collect(),
    };
    if types.iter().any(|t| !known.contains(t)) {
        return ListConfigResourcesResponse {
            error_code: ErrorCode::UnsupportedVersion,
            ..Default::default()
        };
    }
    let mut found: BTreeSet<(i8, String)> = BTreeSet::new();
    if types.contains(&TOPIC) {
        found.extend(image.topics().iter().map(|t| (TOPIC, t.name.to_string())));
    }
    for kind in [BROKER, BROKER_LOGGER].into_iter().filter(|kind| types.contains(kind)) {
        found.extend(image.brokers().iter().map(|b| (kind, b.id.to_string())));
    }
    let stored = image.configs().iter().map(|(r, _)| r);
    found.extend(stored.filter_map(|r: &ConfigResource| {
        let kind = r.kind.code();
        let listed = !matches!(r.kind, ResourceType::Topic | ResourceType::Broker);
        (listed && types.contains(&kind)).then(|| (kind, r.name.to_string()))
    }));
    ListConfigResourcesResponse {
        config_resources: found
            .into_iter()
            .map(|(resource_type, resource_name)| wire::ConfigResource {
                resource_name,
                resource_type,
            })
            .collect(),
        ..Default::default()
    }
}
