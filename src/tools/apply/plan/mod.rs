//! The difference between the files and a cluster, as steps in a safe order. No I/O.

mod access;
mod losses;

use std::{collections::BTreeMap, fmt::Display};

use self::losses::{Moment, mark};
use super::{
    Options,
    files::Passwords,
    manifest::{self, At, Declared, Manifest, is_state},
    order::{self, Transition},
    prune::Prunable,
    state::{Configs, State, Topic},
    subjects::SchemaChange,
    yaml::Place,
};
use crate::{
    admin::{
        changes::{Change, Entity},
        configs::Kind,
    },
    args::joined,
    config::{
        keys,
        mirror::ORIGIN,
        policy::{self, Policies, TopicState},
        registry::PROTECTION,
    },
};

const MIN_ISR: &str = "min.insync.replicas";

/// The order of steps. No state in between has too few replicas for `min.insync.replicas`, or
/// grants what neither the old nor the new ACLs do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Only the policies that the cluster has now apply to them.
    OlderTopics,
    Policies,
    MoreReplicas,
    /// Before the defaults, from which they may exempt a topic.
    TopicConfigs,
    ClusterConfigs,
    InheritedConfigs,
    NewTopics,
    Partitions,
    Denials,
    Grants,
    Quotas,
    Passwords,
    Schemas,
    FewerReplicas,
    Deletions,
    OldGrants,
    OldDenials,
}

pub(super) enum Action {
    Admin(Change),
    Replicas { topic: String, factor: i16 },
    Schema(SchemaChange),
}

pub(super) struct Step {
    pub(super) stage: Stage,
    pub(super) action: Action,
    /// Its line of the diff.
    pub(super) text: String,
    /// Whether it changes configs so that records may be removed.
    pub(super) shortens_retention: bool,
    /// Each with the word by which an error of the cluster names it. The last fits any error.
    places: Vec<(String, Place)>,
}

impl Step {
    pub(super) fn error(&self, why: impl Display) -> String {
        let why = why.to_string();
        let named = self
            .places
            .iter()
            .filter(|(word, _)| why.contains(word))
            .max_by_key(|(word, _)| word.len());
        match named.or_else(|| self.places.last()) {
            Some((_, place)) => format!("{place}: {why}"),
            None => format!("{}: {why}", self.text),
        }
    }
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// What declared topics and users have beyond the files, and keep.
    pub(super) extras: Vec<String>,
    /// What could not be compared.
    pub(super) unknown: Vec<String>,
    /// What is not pruned, and is no drift.
    pub(super) notes: Vec<String>,
    pub(super) errors: Vec<String>,
}

impl Plan {
    pub(super) fn add(
        &mut self,
        stage: Stage,
        action: Action,
        text: String,
        place: Option<&Place>,
    ) {
        let places = place.map(|place| (String::new(), place.clone())).into_iter().collect();
        self.steps.push(Step { stage, action, text, shortens_retention: false, places });
    }

    /// More places of the last step.
    fn locate<'a>(&mut self, places: impl Iterator<Item = (&'a str, &'a Place)>) {
        if let Some(step) = self.steps.last_mut() {
            step.places.extend(places.map(|(word, place)| (word.to_owned(), place.clone())));
        }
    }
}

/// Whether a command or a reassignment has set this topic config for its own time.
pub(super) fn is_transient(key: &str) -> bool {
    is_state(key) || key.ends_with(".throttled.replicas")
}

pub(super) fn values(declared: &Declared<String, String>) -> Configs {
    declared.iter().map(|(key, at)| (key.clone(), at.value.clone())).collect()
}

fn places(declared: &Declared<String, String>) -> impl Iterator<Item = (&str, &Place)> {
    declared.iter().map(|(key, at)| (&**key, &at.place))
}

type Changes<T> = Vec<(String, Option<T>)>;

fn differing<T: PartialEq + Clone>(
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
) -> Changes<T> {
    let set = new
        .iter()
        .filter(|(key, value)| old.get(*key) != Some(value))
        .map(|(key, value)| (key.clone(), Some(value.clone())));
    set.chain(old.keys().filter(|key| !new.contains_key(*key)).map(|key| (key.clone(), None)))
        .collect()
}

fn describe<T: Display>(old: &BTreeMap<String, T>, changes: &Changes<T>) -> String {
    let shown = |value: Option<&T>| value.map_or_else(|| "(default)".to_owned(), T::to_string);
    changes
        .iter()
        .map(|(key, new)| format!("{key} {} -> {}", shown(old.get(key)), shown(new.as_ref())))
        .collect::<Vec<_>>()
        .join(", ")
}

/// The user, if the quota is for nothing else.
pub(super) fn user_of(entity: &Entity) -> Option<&str> {
    entity.get("user").filter(|_| entity.len() == 1)?.as_deref()
}

struct Planner<'a> {
    files: &'a Manifest,
    cluster: &'a State,
    options: &'a Options,
    /// As they will be.
    policies: Policies,
    /// As they are. A run that lifts a protection does not also remove records.
    present_policies: Policies,
    /// The cluster-wide configs, as they will be.
    defaults: Configs,
    plan: Plan,
}

/// The steps are not sorted yet.
pub(super) fn plan(
    files: &Manifest,
    passwords: &Passwords,
    cluster: &State,
    options: &Options,
) -> Plan {
    let enforced = Policies::parse(&cluster.configs).ok().filter(|all| !all.only_logs);
    let mut planner = Planner {
        files,
        cluster,
        options,
        policies: Policies::default(),
        present_policies: enforced.unwrap_or_default(),
        defaults: Configs::new(),
        plan: Plan::default(),
    };
    planner.cluster_configs();
    for (name, topic) in &files.topics {
        match cluster.topics.get(name) {
            None => planner.new_topic(name, topic),
            Some(old) => planner.topic(name, old, topic),
        }
    }
    planner.old_topics();
    planner.acls();
    planner.quotas();
    planner.passwords(passwords);
    let mut plan = planner.plan;
    // The cluster cannot validate these.
    let alters = |step: &&Step| {
        matches!(
            step.action,
            Action::Admin(Change::AddAcl(..) | Change::RemoveAcl(..) | Change::Password { .. })
        )
    };
    let denied = plan.steps.iter().find(alters).filter(|_| !cluster.may_alter && !options.check);
    plan.errors.extend(
        denied.map(|step| step.error("changing ACLs and passwords needs Alter on the cluster")),
    );
    plan
}

impl Planner<'_> {
    fn add(&mut self, stage: Stage, change: Change, text: String, place: Option<&Place>) {
        self.plan.add(stage, Action::Admin(change), text, place);
    }

    /// Whether `what`, which the files lack, is to go.
    fn prunes(&mut self, kind: Prunable, name: &str, is_declared: bool, what: &str) -> bool {
        let prunes = kind.covers(&self.options.prune, name);
        self.plan.extras.extend((is_declared && !prunes).then(|| {
            format!("! {what} is not in the files; --prune {}=REGEX removes it", kind.name())
        }));
        prunes
    }

    fn configs(
        &mut self,
        stage: Stage,
        topic: &str,
        old: &Configs,
        changes: Changes<String>,
        declared: &Declared<String, String>,
        mark: &str,
    ) {
        let Some((first, _)) = changes.first() else { return };
        let (kind, subject) = if topic.is_empty() {
            (Kind::Broker, "cluster".to_owned())
        } else {
            (Kind::Topic, format!("topic {topic}"))
        };
        let text = format!("~ {subject}: {}{mark}", describe(old, &changes));
        let place = declared.get(first).map(|at| &at.place);
        // An error about a pruned key belongs to no line.
        let is_located = changes.iter().all(|(key, _)| declared.contains_key(key));
        let place = place.filter(|_| is_located);
        self.add(stage, Change::Configs { kind, name: topic.to_owned(), changes }, text, place);
        self.plan.locate(places(declared).filter(|_| is_located));
        if let Some(step) = self.plan.steps.last_mut() {
            step.shortens_retention = !mark.is_empty();
        }
    }

    fn cluster_configs(&mut self) {
        let (old, declared) = (&self.cluster.configs, &self.files.configs);
        let mut new = old.clone();
        new.retain(|key, _| {
            is_state(key)
                || key == MIN_ISR
                || !Prunable::ClusterConfigs.covers(&self.options.prune, key)
        });
        for (key, At { value, place }) in declared {
            if key.starts_with("vltava.") && !self.cluster.is_vltava {
                self.plan
                    .errors
                    .push(format!("{place}: this needs Vltava, but the broker runs Apache Kafka"));
            } else if keys::described_key(key).is_none()
                && !key.starts_with("listener.name.")
                && !old.contains_key(key)
            {
                let near = keys::topic_key(key)
                    .and_then(|key| key.broker_key)
                    .or_else(|| keys::nearest(key));
                self.plan.errors.push(format!(
                    "{place}: unknown broker config{}",
                    near.map(|near| format!("; did you mean {near}?")).unwrap_or_default()
                ));
            }
            new.insert(key.clone(), value.clone());
        }
        match Policies::parse(&new) {
            Ok(policies) if !policies.only_logs => self.policies = policies,
            other => self.plan.errors.extend(other.err()),
        }
        let (policies, others) =
            differing(old, &new).into_iter().partition(|(key, _)| key.starts_with(policy::PREFIX));
        self.configs(Stage::Policies, "", old, policies, declared, "");
        let removal = mark(&self.losses_by_defaults(&new), " of topics that inherit it");
        self.configs(Stage::ClusterConfigs, "", old, others, declared, &removal);
        self.defaults = new;
    }

    /// Judges the last step. The cluster would do that by the policies that it has now.
    fn judge(&mut self, old: Option<TopicState<'_>>, new: TopicState<'_>) {
        let Some(step) = self.plan.steps.last().filter(|step| step.stage != Stage::OlderTopics)
        else {
            return;
        };
        let found = self.policies.added(old, new, &self.cluster.defaults);
        self.plan
            .errors
            .extend(found.iter().map(|why| step.error(format!("violates a policy: {why}"))));
    }

    fn new_topic(&mut self, name: &str, At { value: topic, place }: &At<manifest::Topic>) {
        let (partitions, replicas) = (
            topic.partitions.as_ref().map_or(-1, |n| n.value),
            topic.replicas.as_ref().map_or(-1, |n| n.value),
        );
        let configs = values(&topic.configs);
        let counts = [("partitions", partitions), ("replicas", replicas.into())]
            .into_iter()
            .filter(|(_, n)| *n > 0);
        let facts = counts
            .map(|(what, n)| format!(", {what} {n}"))
            .chain(configs.iter().map(|(key, value)| format!(", {key} {value}")));
        let text = format!("+ topic {name}{}", facts.collect::<String>().replacen(',', ":", 1));
        self.add(
            if topic.predates_policies { Stage::OlderTopics } else { Stage::NewTopics },
            Change::CreateTopic {
                name: name.to_owned(),
                partitions,
                replicas,
                configs: configs.clone(),
            },
            text,
            Some(place),
        );
        self.plan.locate(
            places(&topic.configs)
                .chain(topic.partitions.iter().map(|n| ("partitions", &n.place)))
                .chain(topic.replicas.iter().map(|n| ("replica", &n.place))),
        );
        self.judge(
            None,
            TopicState {
                name: Some(name),
                partitions: partitions.try_into().ok(),
                replicas: replicas.try_into().ok(),
                configs: &configs,
            },
        );
    }

    /// The steps that give the topic `name` the own configs `new`.
    fn topic_configs(
        &mut self,
        name: &str,
        old: &Topic,
        new: &Configs,
        At { value: topic, place }: &At<manifest::Topic>,
    ) {
        let defaults = Transition { old: &self.cluster.configs, new: &self.defaults };
        let Some(between) = order::meanwhile(Transition { old: &old.configs, new }, defaults)
        else {
            return self.plan.errors.push(format!(
                "{place}: {name} could lose records while the cluster's defaults change too: \
                 declare its cleanup.policy and the limits of that in its own config"
            ));
        };
        if *new == old.configs && between == old.configs {
            return;
        }

        let start = Moment { own: &old.configs, cluster: defaults.old };
        let end = Moment { own: new, cluster: defaults.new };
        let early_losses = self.losses(old, start, Moment { own: &between, ..start });
        let late_losses = self.losses(old, Moment { own: &between, ..end }, end);
        let all_losses = self.losses(old, start, end);

        // The cluster cannot validate these if its policies or defaults change in the same run.
        let violation = [&early_losses, &late_losses, &all_losses].into_iter().find_map(|losses| {
            let mut rules = [&self.present_policies, &self.policies].into_iter();
            rules.find_map(|policies| policies.retention_violation(name, losses))
        });
        match violation {
            // After a retention was raised by hand, an error would stall every rolling restart.
            Some(why) if self.options.is_at_start => {
                return self.plan.extras.push(format!("! topic {name} keeps its configs: {why}"));
            }
            Some(why) => self.plan.errors.push(format!("{place}: violates a policy: {why}")),
            None => {}
        }

        for (stage, changes, losses) in [
            (Stage::InheritedConfigs, differing(&between, new), late_losses),
            (Stage::TopicConfigs, differing(&old.configs, &between), early_losses),
        ] {
            self.configs(stage, name, &old.configs, changes, &topic.configs, &mark(&losses, ""));
        }
        // Replicas are added before this step, and removed after it.
        let declared = topic.replicas.as_ref().map(|n| usize::from(n.value.unsigned_abs()));
        let replicas = old.factors.first().copied().max(declared);
        let with = |configs| TopicState { name: Some(name), partitions: None, replicas, configs };
        self.judge(Some(with(&old.configs)), with(new));
    }

    fn topic(&mut self, name: &str, old: &Topic, declared: &At<manifest::Topic>) {
        let topic = &declared.value;
        let before = TopicState {
            name: Some(name),
            partitions: None,
            replicas: None,
            configs: &old.configs,
        };
        let (mut configs, first_step) = (old.configs.clone(), self.plan.steps.len());
        configs.retain(|key, value| {
            topic.configs.contains_key(key)
                || is_transient(key)
                || !self.prunes(
                    Prunable::TopicConfigs,
                    name,
                    true,
                    &format!("topic {name}: {key} {value}"),
                )
        });
        configs.extend(values(&topic.configs));
        self.topic_configs(name, old, &configs, declared);
        if let Some(At { value: count, place }) = &topic.partitions {
            let (has, wanted) = (old.partitions, count.unsigned_abs() as usize);
            if wanted < has && self.options.is_at_start {
                // Nothing can undo that, so an error would stall every rolling restart.
                self.plan.extras.push(format!("! topic {name} has {has} partitions, not {count}"));
            } else if wanted < has {
                self.plan.errors.push(format!(
                    "{place}: {count} is fewer than the {has} of {name}, \
                     and partitions cannot be removed"
                ));
            } else if wanted > has {
                self.add(
                    Stage::Partitions,
                    Change::AddPartitions { name: name.to_owned(), count: *count },
                    format!("~ topic {name}: partitions {has} -> {count}"),
                    Some(place),
                );
                self.judge(Some(before), TopicState { partitions: Some(wanted), ..before });
            }
        }
        if old.configs.contains_key(ORIGIN) {
            let why = format!("{name} is mirrored: change it at the source, or promote it first");
            self.plan.errors.extend(self.plan.steps[first_step..].iter().map(|s| s.error(&why)));
        }
        let Some(At { value: factor, place }) = &topic.replicas else { return };
        let wanted = usize::from(factor.unsigned_abs());
        if old.factors.iter().all(|has| *has == wanted) {
            return;
        }
        let shrinks = old.factors.iter().any(|has| *has > wanted);
        let min_isr = configs
            .get(MIN_ISR)
            .or_else(|| self.files.configs.get(MIN_ISR).map(|at| &at.value))
            .and_then(|text| text.parse().ok())
            .or(old.min_isr)
            .unwrap_or(1);
        if !self.cluster.is_vltava {
            self.plan.errors.push(format!(
                "{place}: {name} has {}, \
                 and without Vltava's balancer that needs reassign-partitions",
                joined(&old.factors)
            ));
            return;
        } else if shrinks && wanted < min_isr {
            self.plan
                .errors
                .push(format!("{place}: {factor} is below {MIN_ISR}={min_isr}: lower that too"));
        }
        let (stage, text) = (
            if shrinks { Stage::FewerReplicas } else { Stage::MoreReplicas },
            format!("~ topic {name}: replicas {} -> {factor}", joined(&old.factors)),
        );
        self.plan.add(
            stage,
            Action::Replicas { topic: name.to_owned(), factor: *factor },
            text,
            Some(place),
        );
        let configs = if shrinks { &configs } else { &old.configs };
        let before = TopicState { replicas: old.factors.first().copied(), configs, ..before };
        self.judge(Some(before), TopicState { replicas: Some(wanted), ..before });
    }

    fn old_topics(&mut self) {
        for (name, topic) in &self.cluster.topics {
            let is_kept = self.files.topics.contains_key(name)
                || self.files.paused_topics.contains(name)
                || topic.configs.contains_key(ORIGIN);
            if is_kept || !Prunable::Topics.covers(&self.options.prune, name) {
                continue;
            }
            if topic.configs.contains_key(PROTECTION) {
                self.plan.extras.push(format!("! topic {name} is not pruned: it has {PROTECTION}"));
                continue;
            }
            let denial = (!topic.may_delete && !self.options.check)
                .then(|| "that needs Delete on it".to_owned());
            let protection = self.policies.protection(name);
            let obstacle = protection.or_else(|| self.present_policies.protection(name)).or(denial);
            self.plan
                .errors
                .extend(obstacle.map(|why| format!("cannot prune topic {name}: {why}")));
            self.add(
                Stage::Deletions,
                Change::DeleteTopic { name: name.clone(), id: topic.id },
                format!("- topic {name}, with all its records"),
                None,
            );
        }
    }
}
