//! Who may do what, and how much: access control lists, quotas and group configs of the source, set here. Uses `admin`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    configs::Values,
    lineage::Lineage,
    policies,
    view::{Gap, View},
};
use crate::{
    admin::configs::own_source,
    admin::{Admin, AdminError, configs::Kind},
    admin::{acls, rules::Rules},
    base::ErrorCode,
    wire::api::quotas::{
        AlterClientQuotasRequest, DescribeClientQuotasRequest, QuotaAlteration, QuotaEntity,
        QuotaOp,
    },
};

/// Types and names of the clients that a quota is for; a name of `None` is the default.
pub type Clients = BTreeMap<String, Option<String>>;
/// Quotas by clients and key.
pub type Quotas = BTreeMap<(Clients, String), f64>;

/// What the source had: what was deleted there since is deleted here, and nothing else is.
#[derive(Debug, Default)]
pub(crate) struct Access {
    rules: Rules,
    quotas: Quotas,
    policies: Values,
    /// Of the metadata that the above were last read from.
    lineage: Lineage,
    /// The source has not responded at some time since.
    was_away: bool,
    /// Unless the source has said that it has none.
    pub(crate) has_authorizer: bool,
}

impl Access {
    /// The source does not respond, so it may be losing its metadata.
    pub(crate) const fn note_outage(&mut self) {
        self.was_away = true;
    }

    /// Copies ACLs, quotas and policies. Returns a line for each kind that failed.
    pub(crate) async fn copy(
        &mut self,
        source: &mut View<'_>,
        here: &mut Admin,
        is_promoting: bool,
        gaps: &mut Vec<Gap>,
    ) -> Result<Vec<String>, AdminError> {
        let mut rules = Rules::new();
        let described = acls::describe(source.client(), None, &mut rules).await;
        // A cluster without an authorizer has no rules.
        let is_disabled =
            described.as_ref().is_err_and(|e| e.code() == Some(ErrorCode::SecurityDisabled));
        let limits = quotas(source.client()).await;
        let guards = policies::read(source, gaps).await;

        // What the source has lost is forgotten, and so stays here. `promote` reports it. Metadata
        // that was rebuilt by hand can have the old ids and epochs, but it has no ACLs.
        let now = Lineage::of(&source.confirm().await?);
        let is_described = described.is_ok() || is_disabled;
        let is_blank = self.was_away && is_described && rules.is_empty() && !self.rules.is_empty();
        if is_blank || !self.lineage.continues_in(&now) {
            *self = Self::default();
        }
        self.lineage = Lineage::of(&source.metadata());
        self.was_away &= !is_described;
        self.has_authorizer = !is_disabled;

        let rules = match described {
            Ok(()) => self.copy_rules(rules, here).await,
            Err(_) if is_disabled => Ok(()),
            Err(e) => Err(e),
        };
        let limits = async { self.copy_quotas(limits?, here).await }.await;
        let guards = async { self.copy_policies(guards?, here, is_promoting).await }.await;

        let failure = |(what, done): (&str, Result<(), AdminError>)| {
            done.err().map(|e| format!("failed to copy {what}: {e}"))
        };
        let all = [("ACLs", rules), ("quotas", limits), ("policies", guards)];
        Ok(all.into_iter().filter_map(failure).collect())
    }

    async fn copy_policies(
        &mut self,
        there: Values,
        here: &mut Admin,
        is_promoting: bool,
    ) -> Result<(), AdminError> {
        if there == self.policies && (there.is_empty() || !is_promoting) {
            return Ok(());
        }

        // A broker that is down here gets the cluster-wide value when it returns.
        let known = policies::read(&mut View::of_copy(here).await?, &mut Vec::new()).await?;
        let changes = policies::changes(&self.policies, &there, &known, is_promoting);
        if !changes.is_empty() {
            here.alter_configs(Kind::Broker, [(String::new(), changes)]).await?;
        }
        self.policies = there;
        Ok(())
    }

    /// Adds the rules that are new `there`, and removes those that are gone there.
    async fn copy_rules(&mut self, there: Rules, here: &mut Admin) -> Result<(), AdminError> {
        if there.is_empty() && self.rules.is_empty() {
            return Ok(());
        }
        let mut known = Rules::new();
        acls::describe(here, None, &mut known).await?;
        let gone = missing(&self.rules, &there);
        acls::add(here, missing(&there, &known), &mut String::new(), true).await?;
        acls::remove(here, &gone).await?;
        self.rules = there;
        Ok(())
    }

    /// The same with quotas.
    async fn copy_quotas(&mut self, there: Quotas, here: &mut Admin) -> Result<(), AdminError> {
        let known = if there == self.quotas { return Ok(()) } else { quotas(here).await? };
        let entries = changes(&self.quotas, &there, &known);
        if !entries.is_empty() {
            let request = AlterClientQuotasRequest { entries, validate_only: false };
            let response = here.call(&request, |_| ErrorCode::None).await?;
            for entry in response.entries {
                AdminError::check(entry.error_code, entry.error_message)?;
            }
        }
        self.quotas = there;
        Ok(())
    }
}

/// The configs that are set for groups or client metrics subscriptions, by name and key.
pub(crate) async fn resource_configs(
    admin: &mut Admin,
    kind: Kind,
) -> Result<BTreeMap<(String, String), String>, AdminError> {
    let names = match admin.config_resources(kind).await {
        // Before Kafka 4.1 they cannot be listed.
        Err(AdminError::Unsupported(_)) => Vec::new(),
        names => names?,
    };
    let mut all = BTreeMap::new();
    for name in names {
        let entries = admin.configs(kind, &name, false).await?.into_iter();
        let own = entries.filter(|e| Some(e.config_source) == own_source(kind, &name));
        all.extend(own.filter_map(|e| Some(((name.clone(), e.name), e.value?))));
    }
    Ok(all)
}

/// Sets here the configs that groups and client metrics subscriptions have at the source.
pub(crate) async fn copy_resource_configs(
    source: &mut View<'_>,
    here: &mut Admin,
) -> Result<(), AdminError> {
    for kind in [Kind::Group, Kind::ClientMetrics] {
        let (there, known) =
            (resource_configs(source.client(), kind).await?, resource_configs(here, kind).await?);
        let mut changes: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for ((name, key), value) in
            there.into_iter().filter(|(at, value)| known.get(at) != Some(value))
        {
            changes.entry(name).or_default().push((key, Some(value)));
        }
        here.alter_configs(kind, changes).await?;
    }
    Ok(())
}

/// The entries of `all` that `others` lack.
fn missing(all: &Rules, others: &Rules) -> Rules {
    let none = BTreeSet::new();
    let left = all.iter().map(|(resource, entries)| {
        let others = others.get(resource).unwrap_or(&none);
        (resource.clone(), entries.difference(others).cloned().collect::<BTreeSet<_>>())
    });
    left.filter(|(_, entries)| !entries.is_empty()).collect()
}

/// All quotas of a cluster.
pub async fn quotas(admin: &mut Admin) -> Result<Quotas, AdminError> {
    let request = DescribeClientQuotasRequest { components: Vec::new(), strict: false };
    let response = admin.call(&request, |r| r.error_code).await?;
    AdminError::check(response.error_code, response.error_message)?;
    let mut all = Quotas::new();
    for entry in response.entries.unwrap_or_default() {
        let names = entry.entity.into_iter().map(|e| (e.entity_type, e.entity_name));
        let clients: Clients = names.collect();
        all.extend(entry.values.into_iter().map(|v| ((clients.clone(), v.key), v.value)));
    }
    Ok(all)
}

/// What to change here, where `known` holds, if the source had `before` and has `there` now.
fn changes(before: &Quotas, there: &Quotas, known: &Quotas) -> Vec<QuotaAlteration> {
    let set = there.iter().filter(|(at, value)| known.get(*at) != Some(*value));
    let set = set.map(|(at, value)| (at, Some(*value)));
    let gone = before.keys().filter(|at| !there.contains_key(*at) && known.contains_key(*at));
    let mut by_clients: BTreeMap<&Clients, Vec<QuotaOp>> = BTreeMap::new();
    for ((clients, key), value) in set.chain(gone.map(|at| (at, None))) {
        by_clients.entry(clients).or_default().push(QuotaOp {
            key: key.clone(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        });
    }
    let entity = |(entity_type, entity_name): (&String, &Option<String>)| QuotaEntity {
        entity_type: entity_type.clone(),
        entity_name: entity_name.clone(),
    };
    let entry = |(clients, ops): (&Clients, _)| QuotaAlteration {
        entity: clients.iter().map(entity).collect(),
        ops,
    };
    by_clients.into_iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_follow_the_source_and_others_stay() {
        let at = |user: &str, key: &str| {
            (Clients::from([("user".to_owned(), Some(user.to_owned()))]), key.to_owned())
        };
        let before = Quotas::from([(at("a", "x"), 1.0), (at("b", "x"), 2.0)]);
        let there = Quotas::from([(at("a", "x"), 1.0), (at("c", "x"), 3.0)]);
        let known = Quotas::from([(at("a", "x"), 5.0), (at("b", "x"), 2.0), (at("own", "x"), 9.0)]);
        let reported: Vec<_> = changes(&before, &there, &known)
            .into_iter()
            .map(|e| (e.entity[0].entity_name.clone().unwrap(), e.ops[0].value, e.ops[0].remove))
            .collect();
        let want = [("a", 1.0, false), ("b", 0.0, true), ("c", 3.0, false)];
        assert_eq!(reported, want.map(|(user, value, gone)| (user.to_owned(), value, gone)));
        assert!(changes(&there, &there, &there).is_empty());
    }
}
