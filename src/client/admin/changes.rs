//! Changes of topics, configs, ACLs, quotas and passwords as values, sent in batches. `vltava apply`
//! and the web console make theirs with them.

use std::{collections::BTreeMap, mem::discriminant};

use super::{
    Admin, AdminError,
    configs::{self, Kind},
    rules::{self, Entry, Resource},
};
use crate::{
    base::{ErrorCode, Uuid, limits::PARTITIONS_PER_CREATE_MAX, ports::Entropy as _},
    config::jaas::Secret,
    metadata::credentials::ScramMechanism,
    os::OsEntropy,
    security::scram::salted,
    wire::{
        Request,
        api::{
            acls::{CreateAclsRequest, DeleteAclsRequest},
            configs::{
                IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
                IncrementalAlterableConfig,
            },
            quotas::{AlterClientQuotasRequest, QuotaAlteration, QuotaEntity, QuotaOp},
            sasl::{
                AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
            },
            topics::{
                CreatableTopic, CreatableTopicConfig, CreatePartitionsRequest,
                CreatePartitionsTopic, CreateTopicsRequest, DeleteTopicState, DeleteTopicsRequest,
            },
        },
    },
};

const BATCH_MAX: usize = 500;
const TIMEOUT_MS: i32 = 25_000;
const SALT_BYTES: usize = 24;

/// The subject of a quota: a name for each of `user`, `client-id` or `ip`. `None` is the default.
pub type Entity = BTreeMap<String, Option<String>>;

/// The entity that a message names.
#[must_use]
pub fn entity(parts: Vec<QuotaEntity>) -> Entity {
    parts.into_iter().map(|part| (part.entity_type, part.entity_name)).collect()
}

/// One change of one resource.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    /// A count of -1 is the cluster's default.
    CreateTopic {
        name: String,
        partitions: i32,
        replicas: i16,
        configs: BTreeMap<String, String>,
    },
    /// `count` is the new total.
    AddPartitions {
        name: String,
        count: i32,
    },
    /// By its id, so that a new topic of that name stays.
    DeleteTopic {
        name: String,
        id: Uuid,
    },
    /// A broker with an empty name stands for all.
    Configs {
        kind: Kind,
        name: String,
        changes: Vec<configs::Change>,
    },
    AddAcl(Resource, Entry),
    RemoveAcl(Resource, Entry),
    /// `None` removes a limit.
    Quotas {
        entity: Entity,
        limits: Vec<(String, Option<f64>)>,
    },
    /// With the iterations; `None` removes the credential.
    Password {
        user: String,
        mechanism: ScramMechanism,
        password: Option<(Secret, u32)>,
    },
}

impl Change {
    /// Whether a cluster can validate it without making it.
    #[must_use]
    pub(crate) const fn can_be_validated(&self) -> bool {
        matches!(
            self,
            Self::CreateTopic { .. }
                | Self::AddPartitions { .. }
                | Self::Configs { .. }
                | Self::Quotas { .. }
        )
    }

    /// What a response calls it. ACLs go by their `position`.
    fn key(&self, position: usize) -> String {
        match self {
            Self::CreateTopic { name, .. }
            | Self::AddPartitions { name, .. }
            | Self::Configs { name, .. }
            | Self::Password { user: name, .. } => name.clone(),
            Self::DeleteTopic { name, id } => {
                if *id == Uuid::ZERO {
                    name.clone()
                } else {
                    id.to_string()
                }
            }
            Self::Quotas { entity, .. } => format!("{entity:?}"),
            Self::AddAcl(..) | Self::RemoveAcl(..) => position.to_string(),
        }
    }

    /// The partitions that it may create.
    fn weight(&self) -> usize {
        match self {
            Self::CreateTopic { partitions: count, .. } | Self::AddPartitions { count, .. } => {
                usize::try_from(*count).unwrap_or(200)
            }
            _ => 0,
        }
    }

    /// The first of `changes` that fit into one request.
    pub fn batch<'a>(changes: impl Iterator<Item = &'a Self>) -> Vec<&'a Self> {
        let (mut batch, mut keys, mut weight) =
            (Vec::<&Self>::new(), std::collections::BTreeSet::new(), 0);
        for change in changes.take(BATCH_MAX) {
            weight += change.weight();
            let fits = keys.insert(change.key(batch.len())) && weight <= PARTITIONS_PER_CREATE_MAX;
            // Topics are validated against the cluster's configs, whose key is empty.
            if batch.first().is_some_and(|first| {
                !fits || keys.contains("") || discriminant(*first) != discriminant(change)
            }) {
                break;
            }
            batch.push(change);
        }
        batch
    }
}

/// A batch fills one of them.
#[derive(Default)]
struct Requests {
    topics: CreateTopicsRequest,
    partitions: CreatePartitionsRequest,
    deletions: DeleteTopicsRequest,
    configs: IncrementalAlterConfigsRequest,
    new_acls: CreateAclsRequest,
    old_acls: DeleteAclsRequest,
    quotas: AlterClientQuotasRequest,
    passwords: AlterUserScramCredentialsRequest,
}

impl Requests {
    fn add(&mut self, change: Change) {
        match change {
            Change::CreateTopic { name, partitions, replicas, configs } => {
                let configs = configs
                    .into_iter()
                    .map(|(name, value)| CreatableTopicConfig { name, value: Some(value) });
                self.topics.topics.push(CreatableTopic {
                    name,
                    num_partitions: partitions,
                    replication_factor: replicas,
                    assignments: Vec::new(),
                    configs: configs.collect(),
                });
            }
            Change::AddPartitions { name, count } => self
                .partitions
                .topics
                .push(CreatePartitionsTopic { name, count, assignments: None }),
            Change::DeleteTopic { name, id } => {
                self.deletions.topic_names.push(name.clone());
                self.deletions.topics.push(DeleteTopicState {
                    name: (id == Uuid::ZERO).then_some(name),
                    topic_id: id,
                });
            }
            Change::Configs { kind, name, changes } => {
                let configs = changes.into_iter().map(|(name, value)| IncrementalAlterableConfig {
                    name,
                    config_operation: value.is_none().into(),
                    value,
                });
                self.configs.resources.push(IncrementalAlterConfigsResource {
                    resource_type: kind as i8,
                    resource_name: name,
                    configs: configs.collect(),
                });
            }
            Change::AddAcl(resource, entry) => {
                self.new_acls.creations.push(rules::creation(&resource, &entry))
            }
            Change::RemoveAcl(resource, entry) => {
                self.old_acls.filters.push(rules::removal(&resource, Some(&entry)))
            }
            Change::Quotas { entity, limits } => {
                let entity = entity
                    .into_iter()
                    .map(|(entity_type, entity_name)| QuotaEntity { entity_type, entity_name });
                let ops = limits.into_iter().map(|(key, limit)| QuotaOp {
                    key,
                    value: limit.unwrap_or_default(),
                    remove: limit.is_none(),
                });
                self.quotas
                    .entries
                    .push(QuotaAlteration { entity: entity.collect(), ops: ops.collect() });
            }
            Change::Password { user, mechanism, password: None } => self
                .passwords
                .deletions
                .push(ScramCredentialDeletion { name: user, mechanism: mechanism.code() }),
            Change::Password { user, mechanism, password: Some((password, iterations)) } => {
                let mut salt = vec![0; SALT_BYTES];
                OsEntropy.fill(&mut salt);
                self.passwords.upsertions.push(ScramCredentialUpsertion {
                    name: user,
                    mechanism: mechanism.code(),
                    iterations: iterations.try_into().unwrap_or(i32::MAX),
                    salted_password: salted(mechanism, &password, &salt, iterations).into(),
                    salt: salt.into(),
                });
            }
        }
    }
}

/// By [`Change::key`].
type Results = BTreeMap<String, Result<(), AdminError>>;

/// Reads the results in `$list` of a response, each under `$key`.
macro_rules! results {
    ($list:ident, |$at:pat_param, $one:ident| $key:expr) => {
        |response| {
            let all = response.$list.iter().cloned().enumerate();
            all.map(|($at, $one)| ($key, AdminError::check($one.error_code, $one.error_message)))
                .collect()
        }
    };
}

impl Admin {
    /// Makes one change.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn change(&mut self, change: &Change) -> Result<(), AdminError> {
        self.change_all(&[change], false).await?.into_iter().collect()
    }

    /// Sends a [`Change::batch`], and returns the result of each change.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn change_all(
        &mut self,
        batch: &[&Change],
        validate_only: bool,
    ) -> Result<Vec<Result<(), AdminError>>, AdminError> {
        let Some(first) = batch.first().filter(|first| !validate_only || first.can_be_validated())
        else {
            return Ok(vec![Ok(()); batch.len()]);
        };
        let (mut all, timeout_ms) = (Requests::default(), TIMEOUT_MS);
        batch.iter().for_each(|change| all.add(Change::clone(change)));
        let mut results = match first {
            Change::CreateTopic { .. } => {
                let request = CreateTopicsRequest { timeout_ms, validate_only, ..all.topics };
                self.submit(&request, results!(topics, |_, r| r.name)).await
            }
            Change::AddPartitions { .. } => {
                let request =
                    CreatePartitionsRequest { timeout_ms, validate_only, ..all.partitions };
                self.submit(&request, results!(results, |_, r| r.name)).await
            }
            Change::DeleteTopic { id, .. } => {
                let request = DeleteTopicsRequest { timeout_ms, ..all.deletions };
                let key = |name: Option<String>, own: Uuid| {
                    name.filter(|_| *id == Uuid::ZERO).unwrap_or_else(|| own.to_string())
                };
                self.submit(&request, results!(responses, |_, r| key(r.name, r.topic_id))).await
            }
            Change::Configs { .. } => {
                let request = IncrementalAlterConfigsRequest { validate_only, ..all.configs };
                self.submit(&request, results!(responses, |_, r| r.resource_name)).await
            }
            Change::AddAcl(..) => {
                self.submit(&all.new_acls, results!(results, |at, r| at.to_string())).await
            }
            Change::RemoveAcl(..) => {
                self.submit(&all.old_acls, results!(filter_results, |at, r| at.to_string())).await
            }
            Change::Quotas { .. } => {
                let request = AlterClientQuotasRequest { validate_only, ..all.quotas };
                let key = |parts| format!("{:?}", entity(parts));
                self.submit(&request, results!(entries, |_, r| key(r.entity))).await
            }
            Change::Password { .. } => {
                self.submit(&all.passwords, results!(results, |_, r| r.user)).await
            }
        }?;
        let missing = || Err(AdminError::usage("the response has no result for it"));
        Ok(batch
            .iter()
            .enumerate()
            .map(|(at, change)| results.remove(&change.key(at)).unwrap_or_else(missing))
            .collect())
    }

    async fn submit<R: Request>(
        &mut self,
        request: &R,
        read: impl Fn(&R::Response) -> Results,
    ) -> Result<Results, AdminError> {
        let first = |response: &R::Response| {
            read(response)
                .into_values()
                .next()
                .and_then(|done| done.err()?.code())
                .unwrap_or(ErrorCode::None)
        };
        Ok(read(&Box::pin(self.call(request, first)).await?))
    }
}
