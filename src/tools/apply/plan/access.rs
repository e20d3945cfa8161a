//! The steps for ACLs, quotas and passwords.

use super::{Action, Plan, Planner, Stage, Step, describe, differing, user_of};
use crate::{
    admin::{
        changes::Change,
        node_principals::{LockoutRisk, NodePrincipals},
        rules::pattern_name,
    },
    apply::{
        Options,
        files::{self, Passwords},
        manifest::{Acl, At, DEFAULT_ENTITY},
        prune::Prunable,
        state::State,
    },
    args::joined,
    metadata::acls::{Operation, Permission},
    security::scram::ITERATIONS_MIN,
};

fn describe_acl((entry, resource): &Acl) -> String {
    let permission =
        Permission::from_code(entry.permission.into()).map_or("UNKNOWN", Permission::name);
    let operation = Operation::from_code(entry.operation.into()).map_or("UNKNOWN", Operation::name);
    format!(
        "ACL {} {permission} {operation} on {} {} {} from {}",
        entry.principal,
        pattern_name(resource.pattern),
        resource.kind_name(),
        resource.name,
        entry.host
    )
}

impl Step {
    pub(in crate::apply) fn could_harm_nodes(&self, cluster: &State) -> bool {
        match &self.action {
            Action::Admin(Change::Password { user, mechanism, .. }) => {
                cluster.credentials.contains_key(&(user.clone(), *mechanism))
            }
            Action::Admin(change) => NodePrincipals::could_concern(change),
            Action::Replicas { .. } | Action::Schema(_) => false,
        }
    }
}

impl Plan {
    /// Takes out the steps that concern the nodes' principals. What the files only lack is kept with
    /// a note. What they request is an error: a password that stays must not look changed.
    pub(in crate::apply) fn spare(
        &mut self,
        nodes: &NodePrincipals,
        cluster: &State,
        options: &Options,
    ) {
        const BY_HAND: &str = "To do it on purpose, use vltava configs or vltava acls.";
        const BY_NAME: &str = "Name the nodes' users with --node-users, or use vltava configs.";

        for step in std::mem::take(&mut self.steps) {
            let objection = match &step.action {
                Action::Admin(change) if step.could_harm_nodes(cluster) => nodes.objection(change),
                _ => None,
            };
            let is_declared = !step.places.is_empty();
            let what = step.text.trim_start_matches(['+', '-', '~', ' ']);
            match objection {
                None => self.steps.push(step),
                Some(LockoutRisk::Spared(why)) if !is_declared => {
                    self.notes.push(format!("not pruned: {what}: {why}"));
                }
                // It may be a client whose permissions were to end, so the files do not match.
                Some(LockoutRisk::Suspected(why)) if !is_declared => {
                    self.unknown.push(format!("? {what} is not pruned: {why}. {BY_NAME}"));
                }
                // An error would stall every rolling restart after a password was rotated by hand.
                Some(
                    LockoutRisk::Spared(why)
                    | LockoutRisk::Suspected(why)
                    | LockoutRisk::Unknown(why),
                ) if options.is_at_start => {
                    self.extras.push(format!("! {what} is not applied: {why}"));
                }
                Some(LockoutRisk::Spared(why)) => {
                    self.errors.push(step.error(format!("{why}. {BY_HAND}")));
                }
                Some(LockoutRisk::Suspected(why) | LockoutRisk::Unknown(why)) => {
                    self.errors.push(step.error(format!("{why}. {BY_NAME}")));
                }
            }
        }
    }
}

impl Planner<'_> {
    fn prunes_of_user(&mut self, kind: Prunable, user: &str, what: &str) -> bool {
        let is_declared = self.files.users.contains_key(user);
        let is_own = self.cluster.user.as_deref() == Some(user);
        // Pruning would lock this client out halfway.
        if self.files.paused_users.contains(user) || (is_own && !is_declared) {
            return false;
        }
        // A KafkaUser that changes between SCRAM and TLS leaves its former principal behind.
        let twin = user.strip_prefix("CN=").map_or_else(|| format!("CN={user}"), str::to_owned);
        let is_reported = is_declared || self.files.users.contains_key(&twin);
        Prunable::Users.covers(&self.options.prune, user)
            || self.prunes(kind, user, is_reported, what)
    }

    pub(super) fn acls(&mut self) {
        let Some(old) = &self.cluster.acls else {
            let why = "the cluster would not enforce ACLs: set authorizer.class.name";
            return self
                .plan
                .errors
                .extend(self.files.acls.values().next().map(|place| format!("{place}: {why}")));
        };
        let denies = |acl: &Acl| acl.0.permission == Permission::Deny.code();
        for (acl, place) in self.files.acls.iter().filter(|(acl, _)| !old.contains(acl)) {
            let stage = if denies(acl) { Stage::Denials } else { Stage::Grants };
            self.add(
                stage,
                Change::AddAcl(acl.1.clone(), acl.0.clone()),
                format!("+ {}", describe_acl(acl)),
                Some(place),
            );
        }
        for acl in old.iter().filter(|acl| !self.files.acls.contains_key(acl)) {
            let (text, stage) =
                (describe_acl(acl), if denies(acl) { Stage::OldDenials } else { Stage::OldGrants });
            let goes = match acl.0.principal.strip_prefix("User:") {
                Some(user) => self.prunes_of_user(Prunable::Acls, user, &text),
                None => self.prunes(Prunable::Acls, &acl.0.principal, false, &text),
            };
            if goes {
                self.add(
                    stage,
                    Change::RemoveAcl(acl.1.clone(), acl.0.clone()),
                    format!("- {text}"),
                    None,
                );
            }
        }
    }

    pub(super) fn quotas(&mut self) {
        let (files, cluster) = (&self.files.quotas, &self.cluster.quotas);
        for entity in
            files.keys().chain(cluster.keys().filter(|entity| !files.contains_key(*entity)))
        {
            let name = joined(entity.iter().rev().map(|(kind, name)| {
                format!("{kind}={}", name.as_deref().unwrap_or(DEFAULT_ENTITY))
            }));
            let (old, declared) =
                (cluster.get(entity).cloned().unwrap_or_default(), files.get(entity));
            let mut limits =
                differing(&old, &declared.map(|at| at.value.clone()).unwrap_or_default());
            limits.retain(|(key, limit)| {
                let what = format!("quota {name}: {key}");
                limit.is_some()
                    || match user_of(entity) {
                        Some(user) => self.prunes_of_user(Prunable::Quotas, user, &what),
                        None => self.prunes(Prunable::Quotas, &name, declared.is_some(), &what),
                    }
            });
            if !limits.is_empty() {
                let text = format!("~ quota {name}: {}", describe(&old, &limits));
                self.add(
                    Stage::Quotas,
                    Change::Quotas { entity: entity.clone(), limits },
                    text,
                    declared.map(|at| &at.place),
                );
            }
        }
    }

    pub(super) fn passwords(&mut self, passwords: &Passwords) {
        for (key @ (user, mechanism), At { value: source, place }) in &self.files.credentials {
            let what = format!("user {user}: {} password", mechanism.name());
            let (mark, password, iterations) =
                match (passwords.get(key), self.cluster.credentials.get(key)) {
                    (Some(password), None) => ('+', password, ITERATIONS_MIN),
                    (Some(password), Some(old))
                        if old.matches.map_or(self.options.set_passwords, |matches| !matches) =>
                    {
                        ('~', password, old.iterations)
                    }
                    (Some(_), Some(old)) => {
                        self.plan.unknown.extend(old.matches.is_none().then(|| {
                            format!("? {what} cannot be compared here; --set-passwords sets it")
                        }));
                        continue;
                    }
                    (None, old) => {
                        self.plan.errors.extend(
                            old.is_none()
                                .then(|| format!("{place}: {}", files::missing(&source.secret))),
                        );
                        continue;
                    }
                };
            let change = Change::Password {
                user: user.clone(),
                mechanism: *mechanism,
                password: Some((password.clone(), iterations)),
            };
            self.add(Stage::Passwords, change, format!("{mark} {what}"), Some(place));
        }
        for (user, mechanism) in
            self.cluster.credentials.keys().filter(|key| !self.files.credentials.contains_key(key))
        {
            let what = format!("user {user}: {} password", mechanism.name());
            if self.cluster.user.as_ref() != Some(user)
                && self.prunes_of_user(Prunable::Users, user, &what)
            {
                self.add(
                    Stage::Deletions,
                    Change::Password { user: user.clone(), mechanism: *mechanism, password: None },
                    format!("- {what}"),
                    None,
                );
            }
        }
    }
}
