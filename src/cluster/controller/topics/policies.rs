//! Enforces `config::policy` on every command that changes a topic.

use std::sync::Arc;

use crate::{
    base::ErrorCode,
    config::policy::{PREFIX, Policies, TopicState},
    controller::{command::Refusal, turn::Turn},
    metadata::{ConfigResource, configs::Properties},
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

fn decide(policies: &Policies, subject: &str, violations: &[String]) -> Result<(), Refusal> {
    if violations.is_empty() {
        return Ok(());
    }
    let text = format!("{subject} violates a policy: {}", violations.join("; "));
    if !policies.only_logs {
        return Err(Refusal::new(ErrorCode::PolicyViolation, text));
    }
    tracing::warn!("Allowed by vltava.policy.mode=log: {text}");
    Ok(())
}

impl Turn<'_> {
    fn topic_defaults(&self, cluster: &Properties) -> Properties {
        let all = self.settings.schema.effective_topic(&Properties::new(), cluster);
        all.into_iter().filter_map(|config| Some((config.name, config.value?))).collect()
    }

    /// Rules that this version cannot read allow nothing.
    fn policies(&mut self) -> Result<Option<Arc<Compiled>>, Refusal> {
        let source = self.image().configs().keys_of(&ConfigResource::all_brokers());
        if !Policies::are_set(&source) {
            return Ok(None);
        }
        if self.draft.policies.as_ref().is_none_or(|known| known.source != source) {
            let policies = Policies::parse(&source)
                .map_err(|why| Refusal::new(ErrorCode::PolicyViolation, why))?;
            self.draft.policies = Some(Arc::new(Compiled {
                defaults: self.topic_defaults(&source),
                source,
                policies,
            }));
        }
        Ok(self.draft.policies.clone())
    }

    pub(in crate::controller) fn check_policies(
        &mut self,
        old: Option<TopicState<'_>>,
        new: TopicState<'_>,
    ) -> Result<(), Refusal> {
        let Some(rules) = self.policies()? else { return Ok(()) };
        let subject = format!("Topic '{}'", new.name.unwrap_or_default());
        decide(&rules.policies, &subject, &rules.policies.added(old, new, &rules.defaults))
    }

    pub(in crate::controller) fn check_factor_policy(
        &mut self,
        name: &str,
        old: usize,
        new: usize,
    ) -> Result<(), Refusal> {
        let configs = self.image().configs().topic(name);
        let with = |factor| TopicState { replicas: Some(factor), ..state(name, &configs) };
        self.check_policies(Some(with(old)), with(new))
    }

    pub(super) fn check_deletion_policy(&mut self, name: &str) -> Result<(), Refusal> {
        let Some(rules) = self.policies()? else { return Ok(()) };
        decide(
            &rules.policies,
            &format!("Deleting topic '{name}'"),
            rules.policies.protection(name).as_slice(),
        )
    }

    /// Checks the policies themselves, and the defaults that topics would inherit.
    pub(in crate::controller) fn check_broker_policies(
        &self,
        resource: &ConfigResource,
        old: &Properties,
        new: &Properties,
    ) -> Result<(), Refusal> {
        let invalid = |text| Refusal::new(ErrorCode::InvalidConfig, text);
        let mut base = Properties::new();
        if !resource.name.is_empty() {
            if Policies::are_set(new) {
                return Err(invalid(format!(
                    "{PREFIX}* apply to the whole cluster: use --entity-default."
                )));
            }
            base.clone_from(&self.image().configs().keys_of(&ConfigResource::all_brokers()));
        }
        let [old, new] = [old, new]
            .map(|own| base.clone().into_iter().chain(own.clone()).collect::<Properties>());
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
