//! CreateTopics (`ReplicationControlManager.createTopics`). Each topic is one group of records:
//! the topic, its configuration, its partitions.

mod changes;
mod kept_markers;
pub(super) mod mirrored;
pub(super) mod names;
pub(super) mod policies;
pub(super) mod protected;
mod reclaim;
mod restore;
mod tiered;
mod undelete;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    brokers::reports::Fitness,
    command::{ApiError, Outcome, SubmitBody},
    context::CommandContext,
    partitions::placement::{Placer, Usable},
};
use crate::{
    base::{
        ErrorCode, Mutant, NodeId, PartitionId, Uuid, limits::PARTITIONS_PER_CREATE_MAX, mutant,
    },
    config::{ConfigSource, mirror::Origin, policy::TopicState},
    metadata::{
        BrokerRegistration, ConfigResource, PartitionRegistration, Record,
        configs::Properties,
        defaults::{self, GROWS, MIN_ISR, REPLICAS},
        record::Partition,
    },
    pb::controller as pb,
};

const INTERNAL_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Replicas and in-sync replicas of one new partition.
pub(super) type Placed = (Vec<NodeId>, Vec<NodeId>);

fn assignment_refused(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidReplicaAssignment, text)
}

fn failed(name: &str, e: ApiError) -> pb::CreatableTopicResult {
    pb::CreatableTopicResult {
        name: name.to_owned(),
        topic_id: Bytes::copy_from_slice(&Uuid::ZERO.0),
        error: e.number(),
        error_message: e.message,
        num_partitions: -1,
        replication_factor: -1,
        ..pb::CreatableTopicResult::default()
    }
}

/// How many partitions a request asks for, at most.
fn requested_partitions(c: &pb::CreateTopics, default: i32) -> usize {
    let one = |t: &pb::CreatableTopic| {
        if !t.assignments.is_empty() {
            return t.assignments.len();
        }
        let n = if t.num_partitions == -1 { default } else { t.num_partitions };
        usize::try_from(n).unwrap_or(0)
    };
    c.topics.iter().map(one).fold(0, usize::saturating_add)
}

fn configs_of(t: &pb::CreatableTopic) -> Result<Properties, ApiError> {
    let null = |e: &&pb::ConfigEntry| e.value.is_none();
    let nulls: Vec<&str> = t.configs.iter().filter(null).map(|e| e.name.as_str()).collect();
    if !nulls.is_empty() {
        let text = format!("Null value not supported for topic configs: {}", nulls.join(","));
        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
    }
    let pair = |e: &pb::ConfigEntry| Some((e.name.clone(), e.value.clone()?));
    Ok(t.configs.iter().filter_map(pair).collect())
}

impl CommandContext<'_> {
    pub(super) fn create_topics(&mut self, c: &pb::CreateTopics) -> Outcome {
        let requested = requested_partitions(c, self.settings.defaults.num_partitions);
        let too_many = requested > PARTITIONS_PER_CREATE_MAX;
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for t in &c.topics {
            *counts.entry(&t.name).or_default() += 1;
        }
        let describable: BTreeSet<&str> = c.describable.iter().map(String::as_str).collect();
        let (mut seen, mut taken, mut validated) = (BTreeSet::new(), BTreeMap::new(), 0);
        let mut topics = Vec::with_capacity(c.topics.len());
        for t in c.topics.iter().filter(|t| seen.insert(t.name.as_str())) {
            let result = if too_many {
                let text = "Excessively large number of partitions per request.";
                Err(ApiError::new(ErrorCode::PolicyViolation, text))
            } else if counts.get(t.name.as_str()).is_some_and(|n| *n > 1) {
                Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
            } else {
                let may_show = describable.contains(t.name.as_str());
                self.create_topic(t, c.validate_only, may_show, &mut taken, &mut validated)
            };
            topics.push(result.unwrap_or_else(|e| failed(&t.name, e)));
        }
        Outcome::submit(0, None, SubmitBody::CreateTopics(pb::CreateTopicsReply { topics }))
    }

    fn create_topic(
        &mut self,
        t: &pb::CreatableTopic,
        validate_only: bool,
        may_show: bool,
        taken: &mut BTreeMap<String, String>,
        validated: &mut usize,
    ) -> Result<pb::CreatableTopicResult, ApiError> {
        self.check_name(&t.name, taken)?;
        let resource = ConfigResource::topic(t.name.as_str());
        let mut configs = configs_of(t)?;
        self.check_values(&configs)?;
        self.settings
            .schema
            .validate(&resource, &configs, &Properties::new())
            .map_err(|text| ApiError::new(ErrorCode::InvalidConfig, text))?;
        protected::check_configs(&configs, &Properties::new())?;
        self.check_tiering(&configs, &Properties::new())?;
        let placed = if t.assignments.is_empty() { self.placed(t) } else { self.assigned(t) }?;
        self.check_partition_limit(&t.name, placed.len(), *validated)?;
        let origin = mirrored::origin(&configs)?;
        let mut id = match &origin {
            Some(origin) => self.copied_id(origin, &configs, &placed)?,
            None => self.draw_topic_id(),
        };
        if mutant(Mutant::TopicIdReused) {
            id = t
                .name
                .bytes()
                .fold(Uuid([1; 16]), |Uuid(id), b| Uuid(id.map(|i| i.rotate_left(3) ^ b)));
        }
        let count = PartitionId::try_from(placed.len()).unwrap_or(PartitionId::MAX);
        let factor = placed.first().map_or(0, |(replicas, _)| replicas.len());
        let (partitions, replicas) = (Some(placed.len()), Some(factor));
        self.check_policies(
            None,
            TopicState { partitions, replicas, ..policies::state(&t.name, &configs) },
        )?;
        if factor < REPLICAS && t.assignments.is_empty() && self.chosen_factor(t).is_none() {
            configs.insert(GROWS.to_owned(), "true".to_owned());
        }
        if !validate_only {
            let mut records = vec![Record::Topic { name: t.name.as_str().into(), id }];
            records.extend(configs.iter().map(|(key, value)| Record::Config {
                resource: resource.clone(),
                key: key.clone(),
                value: Some(value.clone()),
            }));
            records.extend(self.partition_records(id, 0, &placed, origin.as_ref()));
            records.extend(origin.and_then(|origin| self.raised_producer_ids(&origin)));
            self.draft.push_group(records)?;
        } else {
            *validated += placed.len();
        }
        taken.insert(names::unified(&t.name), t.name.clone());
        let mut result = pb::CreatableTopicResult {
            name: t.name.clone(),
            topic_id: Bytes::copy_from_slice(&id.0),
            num_partitions: -1,
            replication_factor: -1,
            topic_config_error: ErrorCode::TopicAuthorizationFailed.code().into(),
            ..pb::CreatableTopicResult::default()
        };
        if may_show {
            result.num_partitions = count;
            result.replication_factor = i32::try_from(factor).unwrap_or(i32::MAX);
            result.topic_config_error = 0;
            result.configs = self.shown_configs(&configs, result.replication_factor);
        }
        Ok(result)
    }

    /// The coordinators' topics are exempt: groups must still work in a full cluster. `validated`
    /// partitions of the same validate-only request count as if they existed.
    fn check_partition_limit(
        &self,
        name: &str,
        more: usize,
        validated: usize,
    ) -> Result<(), ApiError> {
        let (topics, max) = (self.image().topics(), self.partitions_max);
        let internal = INTERNAL_TOPICS.iter().filter_map(|name| topics.by_name(name));
        let count = topics.partition_count() + validated
            - internal.map(|t| t.partitions.len()).sum::<usize>();
        if count.saturating_add(more) <= max || INTERNAL_TOPICS.contains(&name) {
            return Ok(());
        }
        let text = format!(
            "Cannot add {more} partition(s) for topic '{name}': the cluster has {count}, and \
             vltava.cluster.max.partitions is {max}. Delete topics, or raise that limit on the \
             controllers if all nodes have the memory for it."
        );
        Err(ApiError::new(ErrorCode::PolicyViolation, text))
    }

    fn check_name(&self, name: &str, taken: &BTreeMap<String, String>) -> Result<(), ApiError> {
        if name == names::CLUSTER_METADATA {
            let text = format!("Creation of internal topic {name} is prohibited.");
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
        let invalid = |text| ApiError::new(ErrorCode::InvalidTopicException, text);
        names::check(name).map_err(invalid)?;
        let topics = self.image().topics();
        if topics.id_of(name).is_some() {
            let text = format!("Topic '{name}' already exists.");
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
        }
        let other = names::colliding(topics, name).map(str::to_owned);
        let other = other.or_else(|| taken.get(&names::unified(name)).cloned());
        if let Some(other) = other {
            let text = format!("Topic '{name}' collides with existing topic: {other}");
            return Err(invalid(text));
        }
        Ok(())
    }

    /// Adds the effective configs, which a receipt omits, to the reply to `c`.
    pub(super) fn add_shown_configs(
        &self,
        c: &pb::CreateTopics,
        reply: &mut pb::CreateTopicsReply,
    ) {
        let requested: BTreeMap<&str, &pb::CreatableTopic> =
            c.topics.iter().map(|t| (t.name.as_str(), t)).collect();
        for result in reply.topics.iter_mut().filter(|t| t.error == 0 && t.topic_config_error == 0)
        {
            if let Some(Ok(configs)) = requested.get(result.name.as_str()).copied().map(configs_of)
            {
                result.configs = self.shown_configs(&configs, result.replication_factor);
            }
        }
    }

    /// Whether a topic with these `configs` is compacted, if only by the brokers' default.
    pub(super) fn is_compacted(&self, configs: &Properties) -> bool {
        let compacts = |policy: &str| policy.contains("compact");
        if let Some(policy) = configs.get("cleanup.policy") {
            return compacts(policy);
        }
        let cluster = self.image().configs().keys_of(&ConfigResource::all_brokers());
        let all = self.settings.schema.effective_topic(configs, &cluster);
        all.iter().any(|e| e.name == "cleanup.policy" && e.value.as_deref().is_some_and(compacts))
    }

    fn shown_configs(&self, configs: &Properties, factor: i32) -> Vec<pb::CreatableTopicConfig> {
        let cluster = self.image().configs().keys_of(&ConfigResource::all_brokers());
        let mut all = self.settings.schema.effective_topic(configs, &cluster);
        if !configs.contains_key(MIN_ISR)
            && self.configured_min_isr("").is_none()
            && let Some(entry) = all.iter_mut().find(|entry| entry.name == MIN_ISR)
        {
            let min_isr = defaults::min_isr(None, factor.try_into().unwrap_or(1));
            (entry.value, entry.source) = (Some(min_isr.to_string()), ConfigSource::Default.code());
        }

        all.into_iter()
            .map(|e| pb::CreatableTopicConfig {
                name: e.name,
                value: e.value.filter(|_| !e.sensitive),
                read_only: e.read_only,
                source: e.source.into(),
                is_sensitive: e.sensitive,
            })
            .collect()
    }

    /// The replication factor of `t`, if the request or a file sets it.
    fn chosen_factor(&self, t: &pb::CreatableTopic) -> Option<i32> {
        match t.replication_factor {
            _ if t.is_default_factor => None,
            -1 => self.configured_factor(),
            given => Some(given),
        }
    }

    /// Where the placer puts the partitions of a topic without assignments.
    fn placed(&mut self, t: &pb::CreatableTopic) -> Result<Vec<Placed>, ApiError> {
        if t.replication_factor < -1 || t.replication_factor == 0 {
            let text = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
        }
        if t.num_partitions < -1 || t.num_partitions == 0 {
            let text = "Number of partitions was set to an invalid non-positive value.";
            return Err(ApiError::new(ErrorCode::InvalidPartitions, text));
        }
        let d = &self.settings.defaults;
        let count = if t.num_partitions == -1 { d.num_partitions } else { t.num_partitions };
        let factor = self.chosen_factor(t).unwrap_or_else(|| self.image().default_factor() as i32);
        let unable = |e: ApiError| {
            let why = e.message.unwrap_or_default();
            let text = format!("Unable to replicate the partition {factor} time(s): {why}");
            ApiError::new(e.code, text)
        };
        self.place(usize::try_from(count).unwrap_or(0), usize::try_from(factor).unwrap_or(0))
            .map_err(unable)
    }

    /// Why `broker` gets no new replica, whether the placer or a request chooses it.
    fn takes_no_replicas(&self, broker: &BrokerRegistration) -> Option<&'static str> {
        if !broker.takes_replicas() {
            return Some("all its log directories are cordoned");
        }
        let leaving = self.image().management().decommission(broker.id);
        leaving.map(|_| "it is being decommissioned")
    }

    /// Places new partitions over the brokers.
    pub(super) fn place(&mut self, count: usize, factor: usize) -> Result<Vec<Placed>, ApiError> {
        let brokers = self.image().brokers().iter();
        let mut usable: Vec<_> = brokers.filter(|b| self.takes_no_replicas(b).is_none()).collect();
        // One that is fenced has ended its shutdown, and may come back. One that is still stopping
        // counts likewise if it is needed, or creations would fail in every rolling restart.
        let stays = |b: &BrokerRegistration| b.fenced || !b.in_controlled_shutdown;
        if usable.iter().filter(|b| stays(b)).count() >= factor {
            usable.retain(|b| stays(b));
        }

        let usable = usable.into_iter();
        let usable =
            usable.map(|b| Usable { id: b.id, rack: b.rack.clone(), fenced: !b.is_active() });
        let usable = self.avoid_unwritable(usable.collect(), factor);
        let placed = Placer::new(usable, self.rng).place(count, factor)?;
        placed
            .into_iter()
            .map(|replicas| {
                let isr = self.active_of(&replicas);
                if isr.is_empty() {
                    let text = "All brokers are currently fenced or in controlled shutdown.";
                    return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
                }
                Ok((replicas, isr))
            })
            .collect()
    }

    /// Leaves out brokers whose directories are all full or stalled. If too few others remain, they
    /// are placed last, like fenced brokers.
    fn avoid_unwritable(&self, mut brokers: Vec<Usable>, factor: usize) -> Vec<Usable> {
        let writable = |b: &Usable| self.broker_fitness(b.id) == Fitness::Fit;
        match brokers.iter().filter(|b| !b.fenced && writable(b)).count() {
            0 => {}
            count if count >= factor => brokers.retain(writable),
            _ => brokers.iter_mut().for_each(|b| b.fenced |= !writable(b)),
        }
        brokers
    }

    /// The first ISR of a new partition: the fittest of its active replicas.
    fn active_of(&self, replicas: &[NodeId]) -> Vec<NodeId> {
        let brokers = self.image().brokers();
        let active = replicas.iter().copied().filter(|n| brokers.is_active(*n));
        let best = active.clone().map(|n| self.broker_fitness(n)).min();
        active.filter(|n| Some(self.broker_fitness(*n)) == best).collect()
    }

    /// What the client assigned.
    fn assigned(&self, t: &pb::CreatableTopic) -> Result<Vec<Placed>, ApiError> {
        for (given, what) in
            [(t.replication_factor, "replication factor"), (t.num_partitions, "numPartitions")]
        {
            if given != -1 {
                let text = format!(
                    "A manual partition assignment was specified, but {what} was not set to -1."
                );
                return Err(ApiError::new(ErrorCode::InvalidRequest, text));
            }
        }
        let mut by_partition: BTreeMap<i32, Placed> = BTreeMap::new();
        let mut factor = None;
        for a in &t.assignments {
            let p = a.partition;
            if by_partition.contains_key(&p) {
                let text = format!("Found multiple manual partition assignments for partition {p}");
                return Err(assignment_refused(text));
            }
            let placed = self.check_assignment(p, &a.broker_ids, factor)?;
            factor = Some(a.broker_ids.len());
            by_partition.insert(p, placed);
        }
        if by_partition.keys().zip(0..).any(|(p, i)| *p != i) {
            let text = "partitions should be a consecutive 0-based integer sequence";
            return Err(assignment_refused(text));
        }
        Ok(by_partition.into_values().collect())
    }

    /// Checks the replicas of one assigned partition; with `factor`, there must be so many
    /// (`validateManualPartitionAssignment`). A cordoned or leaving broker may be named only if it
    /// is among the `current` replicas, so that its partitions can still be changed.
    pub(super) fn check_replicas(
        &self,
        broker_ids: &[i32],
        factor: Option<usize>,
        current: &[NodeId],
    ) -> Result<(), ApiError> {
        if broker_ids.is_empty() {
            let text = "The manual partition assignment includes an empty replica list.";
            return Err(assignment_refused(text));
        }
        let mut seen = BTreeSet::new();
        let mut sorted: Vec<NodeId> = broker_ids.iter().map(|id| NodeId(*id)).collect();
        sorted.sort_unstable();
        for id in sorted {
            let Some(broker) = self.image().brokers().get(id) else {
                return Err(assignment_refused(format!(
                    "The manual partition assignment includes broker {id}, but no such broker is \
                     registered."
                )));
            };
            if let Some(why) = self.takes_no_replicas(broker).filter(|_| !current.contains(&id)) {
                return Err(assignment_refused(format!(
                    "The manual partition assignment includes broker {id}, but {why}."
                )));
            }
            if !seen.insert(id) {
                return Err(assignment_refused(format!(
                    "The manual partition assignment includes the broker {id} more than once."
                )));
            }
        }
        if let Some(factor) = factor.filter(|f| *f != broker_ids.len()) {
            return Err(assignment_refused(format!(
                "The manual partition assignment includes a partition with {} replica(s), but \
                 this is not consistent with previous partitions, which have {factor} replica(s).",
                broker_ids.len()
            )));
        }
        Ok(())
    }

    /// Checks one assigned partition; with `factor`, it must have that many replicas.
    pub(super) fn check_assignment(
        &self,
        partition: PartitionId,
        broker_ids: &[i32],
        factor: Option<usize>,
    ) -> Result<Placed, ApiError> {
        self.check_replicas(broker_ids, factor, &[])?;
        let replicas: Vec<NodeId> = broker_ids.iter().map(|id| NodeId(*id)).collect();
        let isr = self.active_of(&replicas);
        if isr.is_empty() {
            return Err(assignment_refused(format!(
                "All brokers specified in the manual partition assignment for partition \
                 {partition} are fenced or in controlled shutdown."
            )));
        }
        Ok((replicas, isr))
    }

    /// Records of new partitions, the first of which has number `first`. Those of a copy begin in a
    /// leader epoch above all of its origin.
    pub(super) fn partition_records(
        &self,
        topic_id: Uuid,
        first: PartitionId,
        placed: &[Placed],
        origin: Option<&Origin>,
    ) -> Vec<Record> {
        let leader_epoch = origin.map_or(0, Origin::first_epoch);
        let record = |(partition, (replicas, isr)): (PartitionId, &Placed)| {
            let dirs: Vec<Uuid> = replicas.iter().map(|n| self.default_dir(*n)).collect();
            let state = PartitionRegistration::new(replicas, &dirs, isr);
            let state = PartitionRegistration { leader_epoch, ..state };
            Record::Partition(Partition { topic_id, partition, state })
        };
        (first..).zip(placed).map(record).collect()
    }
}
