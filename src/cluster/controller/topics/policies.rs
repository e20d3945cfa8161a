//! Enforces `config::policy` on every command that changes a topic.

use std::sync::Arc;

use crate::{
    base::ErrorCode,
    config::{
        mirror::ORIGIN,
        policy::{PREFIX, PROTECTED, Policies, TopicState},
        retention,
    },
    controller::{command::ApiError, context::CommandContext},
    metadata::{ConfigResource, ResourceType, configs::Properties, defaults::MIN_ISR},
};

/// The policies of one state of the cluster's configs. A draft keeps them for all its topics.
#[derive(Debug)]
pub(in crate::controller) struct Compiled {
    source: Arc<Properties>,
    policies: Policies,
    defaults: Properties,
}

/// A topic whose counts do not change.
pub(in crate::controller) const fn state<'a>(
    name: &'a str,
    configs: &'a Properties,
) -> TopicState<'a> {
    TopicState { name: Some(name), partitions: None, replicas: None, configs }
}

fn decide(policies: &Policies, subject: &str, violations: &[String]) -> Result<(), ApiError> {
    if violations.is_empty() {
        return Ok(());
    }
    let text = format!("{subject} violates a policy: {}", violations.join("; "));
    if !policies.only_logs {
        return Err(ApiError::new(ErrorCode::PolicyViolation, text));
    }
    tracing::warn!("Allowed by vltava.policy.mode=log: {text}");
    Ok(())
}

/// `base` with the values of `own`.
fn overlaid(base: &Properties, own: &Properties) -> Properties {
    base.iter().chain(own).map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// The effective values that decide what a topic keeps.
fn kept(defaults: &Properties, own: &Properties) -> Properties {
    let find = |key: &str| own.get(key).or_else(|| defaults.get(key));
    let value = |key: &str| Some((key.to_owned(), find(key)?.clone()));
    retention::keys().filter_map(value).collect()
}

impl CommandContext<'_> {
    fn topic_defaults(&self, cluster: &Properties) -> Properties {
        let all = self.settings.schema.effective_topic(&Properties::new(), cluster);
        all.into_iter().filter_map(|config| Some((config.name, config.value?))).collect()
    }

    /// Rules that this version cannot read allow nothing.
    fn policies(&mut self) -> Result<Option<Arc<Compiled>>, ApiError> {
        let source = self.image().configs().keys_of(&ConfigResource::all_brokers());
        if !Policies::are_set(&source) {
            return Ok(None);
        }
        if self.draft.policies.as_ref().is_none_or(|known| known.source != source) {
            let policies = Policies::parse(&source)
                .map_err(|why| ApiError::new(ErrorCode::PolicyViolation, why))?;
            let mut defaults = self.topic_defaults(&source);
            match self.inherited_min_isr() {
                Some(value) => defaults.insert(MIN_ISR.to_owned(), value.to_string()),
                None => defaults.remove(MIN_ISR),
            };
            self.draft.policies = Some(Arc::new(Compiled { source, policies, defaults }));
        }
        Ok(self.draft.policies.clone())
    }

    pub(in crate::controller) fn check_policies(
        &mut self,
        old: Option<TopicState<'_>>,
        new: TopicState<'_>,
    ) -> Result<(), ApiError> {
        let Some(rules) = self.policies()? else { return Ok(()) };
        let subject = format!("Topic '{}'", new.name.unwrap_or_default());
        decide(&rules.policies, &subject, &rules.policies.added(old, new, &rules.defaults))
    }

    pub(in crate::controller) fn check_factor_policy(
        &mut self,
        name: &str,
        old: usize,
        new: usize,
    ) -> Result<(), ApiError> {
        let configs = self.image().configs().topic(name);
        let with = |factor| TopicState { replicas: Some(factor), ..state(name, &configs) };
        self.check_policies(Some(with(old)), with(new))
    }

    pub(super) fn check_deletion_policy(&mut self, name: &str) -> Result<(), ApiError> {
        let Some(rules) = self.policies()? else { return Ok(()) };
        decide(
            &rules.policies,
            &format!("Deleting topic '{name}'"),
            rules.policies.protection(name).as_slice(),
        )
    }

    /// Rejects a change of `resource` by which a protected topic keeps less on any broker.
    pub(in crate::controller) fn check_retention(
        &self,
        resource: &ConfigResource,
        old: &Properties,
        new: &Properties,
    ) -> Result<(), ApiError> {
        // A mirror must copy its source as it is.
        let is_judged = match resource.kind {
            ResourceType::Topic => !new.contains_key(ORIGIN),
            ResourceType::Broker => true,
            ResourceType::Group | ResourceType::ClientMetrics => false,
        };
        if !is_judged {
            return Ok(());
        }
        let configs = self.image().configs();
        let ends = [Arc::new(old.clone()), Arc::new(new.clone())];
        let before_and_after = |of: &ConfigResource| match of == resource {
            true => ends.clone(),
            false => [configs.keys_of(of), configs.keys_of(of)],
        };

        // The old rules count too: a legacy AlterConfigs drops a protection by leaving it out.
        let cluster = before_and_after(&ConfigResource::all_brokers());
        let protecting = cluster.iter().filter(|all| all.contains_key(PROTECTED));
        let mut rules: Vec<_> = protecting.filter_map(|all| Policies::parse(all).ok()).collect();
        rules.sort_by_key(|policies| policies.only_logs);
        if rules.is_empty() {
            return Ok(());
        }

        // What topics inherit: on a broker without dynamic configs of its own, and on each with some.
        let mut brokers: Vec<_> = configs.iter().map(|(of, _)| of).chain([resource]).collect();
        brokers.retain(|of| of.kind == ResourceType::Broker && !of.name.is_empty());
        let layers = brokers.into_iter().map(before_and_after).chain([Default::default()]);
        let mut defaults: Vec<[Properties; 2]> = layers
            .map(|own| [0, 1].map(|end| self.topic_defaults(&overlaid(&cluster[end], &own[end]))))
            .map(|ends| ends.map(|all| kept(&all, &Properties::new())))
            .collect();
        defaults.dedup();

        let is_default = resource.kind == ResourceType::Broker;
        let topics: Vec<&Arc<str>> = match is_default {
            true if defaults.iter().all(|[before, after]| before == after) => Vec::new(),
            true => self.image().topics().iter().map(|topic| &topic.name).collect(),
            false => vec![&resource.name],
        };
        for name in topics {
            let Some(policies) = rules.iter().find(|all| all.protection(name).is_some()) else {
                continue;
            };
            let [own_before, own_after] = before_and_after(&ConfigResource::topic(name.clone()));
            let violation = defaults.iter().find_map(|[before, after]| {
                let losses =
                    retention::losses(&kept(before, &own_before), &kept(after, &own_after));
                policies.retention_violation(name, &losses)
            });
            let Some(mut violation) = violation else { continue };
            let mut subject = format!("Topic '{name}'");
            if is_default {
                subject = format!("The default that topic '{name}' inherits");
                violation += ", or set the present value on the topic";
            }
            decide(policies, &subject, &[violation])?;
        }
        Ok(())
    }

    /// Checks the policies themselves, and the defaults that topics would inherit.
    pub(in crate::controller) fn check_broker_policies(
        &self,
        resource: &ConfigResource,
        old: &Properties,
        new: &Properties,
    ) -> Result<(), ApiError> {
        let invalid = |text| ApiError::new(ErrorCode::InvalidConfig, text);
        let mut base = Properties::new();
        if !resource.name.is_empty() {
            if Policies::are_set(new) {
                return Err(invalid(format!(
                    "{PREFIX}* apply to the whole cluster: use --entity-default."
                )));
            }
            base.clone_from(&self.image().configs().keys_of(&ConfigResource::all_brokers()));
        }
        let [old, new] = [old, new].map(|own| overlaid(&base, own));
        if !Policies::are_set(&new) {
            return Ok(());
        }
        let policies = Policies::parse(&new).map_err(invalid)?;
        // One broker's default overrides the cluster's, as a topic's config does.
        let shared = (!resource.name.is_empty()).then(|| self.topic_defaults(&base));
        let [before, mut after] = [old, new].map(|all| {
            let configs = &self.topic_defaults(&all);
            let any = TopicState { name: None, partitions: None, replicas: None, configs };
            policies.violations(any, shared.as_ref().unwrap_or(configs))
        });
        after.retain(|found| !before.contains(found));
        decide(&policies, "The default for topics", &after)
    }
}
