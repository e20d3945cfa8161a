//! Reads what a cluster has. Each part is read only if it is needed, so a tenant can apply topics
//! without any permission on the cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    files::Passwords,
    manifest::{Acl, Credential, canonical},
    prune::{Prunable, Scope},
};
use crate::{
    admin::{
        self, Admin, AdminError,
        changes::{Entity, entity},
        configs::{Kind, own_source, own_values, topic_defaults},
        lists::allows,
        rules::Rules,
    },
    base::{ErrorCode, Uuid},
    client::partial::{Gap, Gaps},
    config::{
        ConfigSource,
        jaas::Secret,
        keys,
        policy::{Policies, TopicState},
        retention,
        sasl::{Login, Mechanism},
    },
    config_file::configs_of_any_broker,
    metadata::{
        acls::Operation,
        credentials::ScramMechanism,
        defaults::{GROWS, MIN_ISR},
    },
    net::Credentials,
    output,
    security::scram,
    wire::api::sasl::SaslHandshakeRequest,
    wire::{
        api::{
            metadata::{DescribeClusterRequest, MetadataRequest},
            partitions::ListPartitionReassignmentsRequest,
            quotas::DescribeClientQuotasRequest,
        },
        frame::ApiKey,
        users::{PasswordGuess, PasswordsRequest},
    },
};

const CHUNK: usize = 500;

pub(crate) type Configs = BTreeMap<String, String>;

#[derive(Debug, Default)]
pub(crate) struct Topic {
    pub(super) id: Uuid,
    pub(crate) partitions: usize,
    /// Several if its partitions differ, or are changing their factor.
    pub(crate) factors: BTreeSet<usize>,
    /// Its own.
    pub(crate) configs: Configs,
    /// The values that decide its retention and are not its own.
    pub(super) inherited: Configs,
    /// `None` for the default, which follows the factor.
    pub(super) min_isr: Option<usize>,
    pub(super) may_delete: bool,
    /// Whether its factor is a default that grows with the cluster; read only for an export.
    pub(super) grows: bool,
}

#[derive(Debug, Default)]
pub(super) struct Password {
    pub(super) iterations: u32,
    /// Whether it is the declared one, if that could be found out.
    pub(super) matches: Option<bool>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(super) id: String,
    pub(super) is_vltava: bool,
    /// The SASL user of this client.
    pub(super) user: Option<String>,
    pub(super) may_alter: bool,
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The cluster-wide dynamic configs, and those of them whose values are secret.
    pub(crate) configs: Configs,
    pub(super) hidden_configs: BTreeSet<String>,
    /// What topics inherit; read only if there are policies.
    pub(crate) defaults: Configs,
    /// What topics inherit before the run; empty if that is unknown.
    pub(super) inherited: Configs,
    /// `None` without an authorizer.
    pub(super) acls: Option<BTreeSet<Acl>>,
    pub(super) quotas: BTreeMap<Entity, BTreeMap<String, f64>>,
    pub(super) credentials: BTreeMap<Credential, Password>,
}

/// Whether the cluster manages this topic itself.
pub(super) fn is_internal(topic: &str) -> bool {
    crate::config::tier::is_never_tiered(topic)
}

pub(super) fn is_denied(error: &AdminError) -> bool {
    error.code() == Some(ErrorCode::ClusterAuthorizationFailed)
}

/// Adds the missing permission to a denial.
fn needs(what: &'static str) -> impl Fn(AdminError) -> AdminError {
    move |error| match error.code() {
        Some(
            code @ (ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed),
        ) => AdminError::Rejected {
            code,
            message: Some(format!("Authorization failed: reading {what}.")),
        },
        _ => error,
    }
}

/// Lines for the scopes that this user cannot see whole: ACLs filter the list of topics silently.
pub(super) async fn hidden_from_prune(
    admin: &mut Admin,
    scopes: &[Scope],
) -> Result<Vec<String>, AdminError> {
    // The samples miss a topic that an ACL of its own hides.
    let mut gaps = Gaps::new();
    let stored = if Prunable::Topics.is_in(scopes) {
        Box::pin(admin.name_hidden_topics()).await?.accept(&mut gaps)
    } else {
        BTreeSet::new()
    };

    for scope in scopes {
        let is_covered = |name: &&String| {
            !is_internal(name) && Prunable::Topics.covers(std::slice::from_ref(scope), name)
        };
        let mut names = scope.sample_topics();
        names.extend(stored.iter().filter(is_covered).cloned());
        if names.is_empty() {
            continue;
        }
        let found = admin.metadata(Some(&names.iter().map(String::as_str).collect())).await?;
        let is_denied =
            found.topics.iter().any(|t| t.error_code == ErrorCode::TopicAuthorizationFailed);
        gaps.extend(is_denied.then(|| {
            Gap::OutOfReach(format!(
                "--prune topics={} may cover topics that this user cannot see: \
                 that needs Describe on all of them",
                scope.text
            ))
        }));
    }

    // A user without Describe on the cluster can never rule hidden topics out. That is only a
    // warning, or each of its checks would fail.
    let certain = gaps.iter().filter(|gap| !matches!(gap, Gap::Hidden { .. }));
    let lines = certain.map(|gap| format!("? {gap}")).collect();
    output::warn(gaps);
    Ok(lines)
}

impl State {
    /// Those of the topic's worst partition.
    pub(crate) fn violations(&self, policies: &Policies, name: &str, topic: &Topic) -> Vec<String> {
        let with = |factor: &usize| TopicState {
            name: Some(name),
            partitions: Some(topic.partitions),
            replicas: Some(*factor),
            configs: &topic.configs,
        };
        let all =
            topic.factors.iter().map(|factor| policies.violations(with(factor), &self.defaults));
        all.max_by_key(Vec::len).unwrap_or_default()
    }

    pub(super) async fn of(admin: &mut Admin) -> Result<Self, AdminError> {
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let cluster = admin.call(&request, |r| r.error_code).await?;
        AdminError::check(cluster.error_code, cluster.error_message)?;
        Ok(Self {
            id: cluster.cluster_id,
            is_vltava: admin.serves(ApiKey::VltavaPasswords),
            user: admin.properties().credentials().login.as_ref().map(|login| login.user.clone()),
            may_alter: allows(cluster.cluster_authorized_operations, Operation::Alter),
            ..Self::default()
        })
    }

    pub(crate) async fn read_topics(
        &mut self,
        admin: &mut Admin,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<(), AdminError> {
        let request = MetadataRequest {
            topics: None,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let all = admin.call(&request, |r| r.error_code).await?;
        AdminError::check(all.error_code, None)?;
        let moves =
            admin.call(&ListPartitionReassignmentsRequest::default(), |r| r.error_code).await?;
        AdminError::check(moves.error_code, moves.error_message)
            .or_else(|e| if is_denied(&e) { Ok(()) } else { Err(e) })?;
        let moves: BTreeMap<_, _> = moves
            .topics
            .iter()
            .flat_map(|t| t.partitions.iter().map(|p| ((&*t.name, p.partition_index), p)))
            .collect();
        for topic in all.topics {
            let Some(name) = topic.name.filter(|name| is_wanted(name) && !is_internal(name)) else {
                continue;
            };
            AdminError::check(topic.error_code, None)?;
            if !allows(topic.topic_authorized_operations, Operation::DescribeConfigs) {
                let why =
                    format!("Authorization failed: reading {name} needs DescribeConfigs on it.");
                AdminError::check(ErrorCode::TopicAuthorizationFailed, Some(why))?;
            }
            let factors = topic.partitions.iter().flat_map(|p| {
                match moves.get(&(&*name, p.partition_index)) {
                    Some(m) => [&m.adding_replicas, &m.removing_replicas]
                        .map(|other| m.replicas.len().saturating_sub(other.len())),
                    None => [p.replica_nodes.len(); 2],
                }
            });
            let found = Topic {
                id: topic.topic_id,
                partitions: topic.partitions.len(),
                factors: factors.collect(),
                may_delete: allows(topic.topic_authorized_operations, Operation::Delete),
                ..Topic::default()
            };
            self.topics.insert(name, found);
        }
        for names in self.topics.keys().cloned().collect::<Vec<_>>().chunks(CHUNK) {
            for (name, entries) in admin::topics::configs(admin, names)
                .await
                .map_err(needs("a topic needs DescribeConfigs on it"))?
            {
                let Some(topic) = self.topics.get_mut(&name) else { continue };
                topic.min_isr = crate::topics_describe::stated_min_isr(&entries);
                topic.inherited = entries
                    .iter()
                    .filter(|entry| retention::keys().any(|key| key == entry.name))
                    .filter(|entry| Some(entry.config_source) != own_source(Kind::Topic, &name))
                    .filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)))
                    .collect();
                topic.configs = own_values(Kind::Topic, entries);
                topic
                    .configs
                    .iter_mut()
                    .for_each(|(key, value)| *value = canonical(keys::topic_key(key), value));
            }
        }
        Ok(())
    }

    /// Finds out which of the topics grow.
    pub(super) async fn read_growth(&mut self, admin: &mut Admin) -> Result<(), AdminError> {
        for names in self.topics.keys().cloned().collect::<Vec<_>>().chunks(CHUNK) {
            for (name, entries) in admin::topics::some_configs(admin, names, Some(GROWS)).await? {
                let Some(topic) = self.topics.get_mut(&name) else { continue };
                topic.grows = entries.iter().any(|entry| entry.name == GROWS);
            }
        }
        Ok(())
    }

    /// The defaults are those that will hold once `changes` are made.
    pub(crate) async fn read_configs(
        &mut self,
        admin: &mut Admin,
        changes: &Configs,
    ) -> Result<(), AdminError> {
        let entries = admin
            .configs(Kind::Broker, "", false)
            .await
            .map_err(needs("cluster configs needs DescribeConfigs on the cluster"))?;
        self.hidden_configs =
            entries.iter().filter(|e| e.is_sensitive).map(|e| e.name.clone()).collect();
        self.configs = own_values(Kind::Broker, entries);
        self.configs
            .iter_mut()
            .for_each(|(key, value)| *value = canonical(keys::server_key(key), value));
        if Policies::are_set(&self.configs) || Policies::are_set(changes) {
            let mut entries = match configs_of_any_broker(admin).await {
                // That broker has just gone, and another has rejected the request for it.
                Err(e) if e.code() == Some(ErrorCode::InvalidRequest) => {
                    configs_of_any_broker(admin).await
                }
                other => other,
            }?;
            for entry in entries.iter_mut().filter(|entry| changes.contains_key(&entry.name)) {
                (entry.value, entry.config_source) = (changes.get(&entry.name).cloned(), 0);
            }
            self.defaults = topic_defaults(&entries)?;
            let is_default = |source| source == ConfigSource::Default.code();
            if entries.iter().any(|e| e.name == MIN_ISR && is_default(e.config_source)) {
                self.defaults.remove(MIN_ISR);
            }
        }
        Ok(())
    }

    /// A tenant may not read them. The diff then says that a step may remove records.
    pub(super) async fn read_inherited(&mut self, admin: &mut Admin) {
        let entries = configs_of_any_broker(admin).await;
        self.inherited = entries.and_then(|all| topic_defaults(&all)).unwrap_or_default();
    }

    /// ACLs, quotas and SCRAM users.
    pub(super) async fn read_access(&mut self, admin: &mut Admin) -> Result<(), AdminError> {
        let (mut rules, denied) =
            (Rules::new(), needs("users needs Describe and DescribeConfigs on the cluster"));
        match admin::acls::describe(admin, None, &mut rules).await {
            Ok(()) => {
                self.acls = Some(
                    rules
                        .iter()
                        .flat_map(|(resource, all)| {
                            all.iter().map(|entry| (entry.clone(), resource.clone()))
                        })
                        .collect(),
                )
            }
            Err(e) if e.code() == Some(ErrorCode::SecurityDisabled) => {}
            Err(e) => return Err(denied(e)),
        }
        let quotas = admin.call(&DescribeClientQuotasRequest::default(), |r| r.error_code).await?;
        AdminError::check(quotas.error_code, quotas.error_message).map_err(&denied)?;
        for entry in quotas.entries.into_iter().flatten() {
            self.quotas.insert(
                entity(entry.entity),
                entry.values.into_iter().map(|limit| (limit.key, limit.value)).collect(),
            );
        }
        for user in admin::scram::find(admin, &[]).await.map_err(denied)? {
            for info in user.credential_infos {
                let password =
                    Password { iterations: info.iterations.unsigned_abs(), matches: None };
                self.credentials.extend(
                    ScramMechanism::from_code(info.mechanism.into())
                        .map(|mechanism| ((user.user.clone(), mechanism), password)),
                );
            }
        }
        Ok(())
    }

    pub(super) async fn compare_passwords(
        &mut self,
        admin: &mut Admin,
        passwords: &Passwords,
    ) -> Result<(), AdminError> {
        let mut all: Vec<_> = self
            .credentials
            .iter_mut()
            .filter_map(|(key, stored)| Some((key, passwords.get(key)?, stored)))
            .collect();
        if !self.is_vltava || !self.may_alter {
            for (key, password, stored) in all {
                stored.matches = authenticates(admin, key, password).await;
            }
            return Ok(());
        }
        for chunk in all.chunks_mut(CHUNK) {
            let guesses = chunk.iter().map(|((user, mechanism), ..)| PasswordGuess {
                user: user.clone(),
                mechanism: mechanism.code(),
                ..Default::default()
            });
            let mut request = PasswordsRequest { guesses: guesses.collect() };
            let salts = admin.call(&request, |r| r.error_code).await?.results;
            for ((guess, known), ((_, mechanism), password, stored)) in
                request.guesses.iter_mut().zip(salts).zip(&*chunk)
            {
                let salted = scram::salted(
                    *mechanism,
                    password,
                    &known.salt,
                    known.iterations.unsigned_abs(),
                );
                guess.stored_key =
                    scram::credential(*mechanism, &salted, &known.salt, stored.iterations)
                        .stored_key
                        .into();
            }
            let response = admin.call(&request, |r| r.error_code).await?;
            AdminError::check(response.error_code, None)?;
            chunk
                .iter_mut()
                .zip(response.results)
                .for_each(|((.., stored), result)| stored.matches = Some(result.matches));
        }
        Ok(())
    }
}

/// Apache Kafka reveals it only in an authentication, and only if this listener has the mechanism.
async fn authenticates(
    admin: &Admin,
    (user, mechanism): &Credential,
    password: &Secret,
) -> Option<bool> {
    let own = Some(admin.properties().credentials()).filter(|own| own.login.is_some())?;
    let login = Login {
        mechanism: Mechanism::from_name(mechanism.name())?,
        ..Login::plain(user, password.expose())
    };
    let client = |login| {
        let credentials = Credentials { login, tls: own.tls.clone(), ..Credentials::default() };
        admin.with_properties(admin.properties().clone().coming_in(credentials))
    };

    match client(Some(Arc::new(login))).versions().await {
        Ok(_) => Some(true),
        Err(AdminError::NotLetIn { class: "SaslAuthentication", .. }) => {
            // The listener also rejects the right password if it does not enable the mechanism.
            let request = SaslHandshakeRequest { mechanism: mechanism.name().to_owned() };
            let response = client(None).call(&request, |_| ErrorCode::None).await.ok()?;
            (response.error_code == ErrorCode::None).then_some(false)
        }
        Err(_) => None,
    }
}
