//! The whole state of a copy against that of its source: what `promote` checks before it says Done.
//!
//! Unknown is never equal. A request that is denied is a difference, and so is a hidden value that
//! decides over access. So is what a failure hides on either side (`view`). What the source filters,
//! or this comparison skips, is reported as not compared.
//!
//! It compares:
//! - topics: existence, id, partitions, replication factor, offsets and effective configs;
//! - records, as a `read_committed` consumer gets them;
//! - groups: members, offsets and configs;
//! - ACLs, quotas, SCRAM users and delegation tokens;
//! - the brokers' `allow.everyone.if.no.acl.found`, `super.users`, `offsets.retention.minutes`,
//!   policies, `vltava.topic.undelete.ms` and `vltava.deletion.hold`.

mod configs;
mod records;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;
use vltava_client::pattern::TopicPattern;

use self::configs::{Setting, settings};
pub(super) use self::records::Auditor;
use super::{
    access::{quotas, resource_configs},
    configs::Brokers,
    copier::{copies, partitions},
    durability,
    groups::{positions, stable_positions},
    named, plan, policies, replicas, schemas, state,
    view::{Gap, View},
};
use crate::{
    admin::{
        Admin, AdminError, acls, configs::Kind, delegation_tokens, groups::StableOffsets,
        partitions::TopicPartition, rules::Rules, scram,
    },
    base::ErrorCode,
    wire::{api::groups::ListedGroup, frame::ApiKey, manage::ManageRequest},
};

/// Either of these broker configs enables delegation tokens.
const TOKEN_KEYS: [&str; 2] = ["delegation.token.secret.key", "delegation.token.master.key"];

/// The result of a comparison.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// What the operator has to resolve or accept.
    pub(super) differences: Vec<String>,
    /// What could not be seen.
    pub(super) not_compared: Vec<String>,
    /// Differences that are expected.
    pub(super) notes: Vec<String>,
    /// The topics whose records were all read, and are the same.
    pub(super) verified: BTreeSet<String>,
}

/// Which records must be compared.
#[derive(Debug, Default)]
pub(super) struct Effort {
    /// Topics that may have missed tombstones or markers.
    pub(super) in_doubt: BTreeSet<String>,
    /// `--compare-records`.
    pub(super) reads_all: bool,
    /// How long those may take; `None` if no longer than the others.
    pub(super) deadline: Option<Instant>,
}

/// What one cluster has of some kind, one line each.
type Lines = BTreeSet<String>;

/// The kinds of state that must be the same on both sides.
#[derive(Debug, Clone, Copy)]
enum Subject {
    Acls,
    Quotas,
    Configs(Kind),
    Users,
    Tokens,
}

/// Compares the clusters, for the topics that match `pattern`, and syncs the copy.
pub(super) async fn compare(
    source: &mut View<'_>,
    here: &mut Admin,
    pattern: &TopicPattern,
    effort: &Effort,
    auditor: &mut Auditor,
) -> Result<Comparison, AdminError> {
    let here = &mut View::of_copy(here).await?;
    let there = source.metadata();
    let known = here.metadata();
    let mut out = Comparison::default();
    let mut gaps = source.cross_check().await?;

    let brokers = async {
        let theirs = source.broker_configs().await?.accept(&mut gaps);
        Ok((theirs, here.broker_configs().await?.accept(&mut gaps)))
    };
    let brokers = out.checked("broker configs", brokers.await)?;
    let first_broker = brokers.as_ref().and_then(|(theirs, _)| theirs.values().next());
    let registry_topic = schemas::topic(first_broker.map_or(&[], Vec::as_slice));

    let acls = acls::describe(source.client(), None, &mut Rules::new()).await;
    let has_authorizer = acls.err().and_then(|e| e.code()) != Some(ErrorCode::SecurityDisabled);
    let mut hidden = BTreeSet::new();
    if has_authorizer {
        let found = source.hidden_topics(|name| plan::is_selected(name, pattern)).await;
        let found = found.map(|hidden| hidden.accept(&mut gaps));
        hidden = out.checked("topics that ACLs hide", found)?.unwrap_or_default();
    }

    let copies = copies(here.client(), &known).await?;
    let selected = plan::select(&there, pattern)?;
    let copied = out.topics((&there, &known), &copies, &selected, &hidden, registry_topic);
    out.layouts((&there, &known), &copied, replicas::registered_brokers(here.client()).await?);
    let all = &partitions(&known, &copied) & &partitions(&there, &copied);

    let described = async {
        let theirs = source.topic_configs(&copied).await?.accept(&mut gaps);
        Ok((theirs, here.topic_configs(&copied).await?.accept(&mut gaps)))
    };
    let (theirs, ours) = out.checked("topic configs", described.await)?.unwrap_or_default();
    out.topic_configs(&theirs, &ours);

    let compacted = theirs.into_iter().filter(|(_, t)| t.tombstone_retention_ms().is_some());
    let compacted = compacted.map(|(name, _)| name).collect();
    let extents = out.extents((source.client(), here.client()), &known, &all, &compacted).await;
    if let Some(extents) = out.checked("log start offsets", extents)? {
        let done = out.records((source.client(), here.client()), &extents, effort, auditor).await;
        out.checked("records", done)?;
    }

    if let Some((theirs, ours)) = &brokers {
        out.broker_configs(theirs, ours);
        out.unlisted(source.client(), theirs, has_authorizer).await?;
        let collision =
            schemas::collision(theirs.values(), ours.values(), (&there, &known), &copied);
        out.differences.extend(collision);

        let theirs = policies::of(&state::settings(source.client()).await?, theirs);
        let ours = policies::of(&state::settings(here.client()).await?, ours);
        out.differences.extend(policies::differences(&theirs, &ours));
    }
    let done = out.kept_records(source.client(), here.client()).await;
    out.checked("the deletion hold", done)?;
    for (what, subject) in [
        ("ACLs", Subject::Acls),
        ("quotas", Subject::Quotas),
        ("group configs", Subject::Configs(Kind::Group)),
        ("client metrics subscriptions", Subject::Configs(Kind::ClientMetrics)),
        ("SCRAM users", Subject::Users),
        ("delegation tokens", Subject::Tokens),
    ] {
        let done = out.subject(source.client(), here.client(), subject).await;
        out.checked(what, done)?;
    }
    let done = out.groups(source, here, &all, &mut gaps).await;
    out.checked("groups", done)?;

    out.add_gaps(gaps);
    out.differences.extend(durability::sync(here.client()).await?);
    Ok(out)
}

impl Comparison {
    /// Reports what could not be seen.
    pub(super) fn add_gaps(&mut self, gaps: Vec<Gap>) {
        for gap in gaps {
            match gap {
                Gap::Failure(line) => self.differences.push(line),
                Gap::Unchecked(line) => self.not_compared.push(line),
            }
        }
    }

    /// An error response is a finding. No response at all fails the comparison.
    fn checked<T>(
        &mut self,
        what: &str,
        done: Result<T, AdminError>,
    ) -> Result<Option<T>, AdminError> {
        match done {
            Err(e @ (AdminError::Rejected { .. } | AdminError::Unsupported(_))) => {
                self.differences.push(format!("{what} cannot be compared: {e}"));
                Ok(None)
            }
            done => done.map(Some),
        }
    }

    /// What the source keeps although its topics and their configs do not say so.
    async fn kept_records(
        &mut self,
        source: &mut Admin,
        here: &mut Admin,
    ) -> Result<(), AdminError> {
        if source.holds_deletion().await? && !here.holds_deletion().await? {
            self.differences.push(
                "vltava.deletion.hold is true at the source and false here, so retention and \
                 compaction would delete what the source keeps: set it here, or lift it there"
                    .to_owned(),
            );
        }
        match source.manager().manage(&ManageRequest::default()).await {
            Ok(status) if status.deleted.is_empty() => {}
            Ok(status) => {
                let names: Vec<_> = status.deleted.into_iter().map(|topic| topic.name).collect();
                self.notes.push(format!(
                    "deleted topics are not copied, and can be restored only at the source: {}",
                    named(&names)
                ));
            }
            // Kafka keeps none.
            Err(AdminError::Unsupported(_)) => {}
            Err(e) if e.code() == Some(ErrorCode::UnsupportedVersion) => {}
            Err(e) => self.not_compared.push(format!("deleted topics that the source keeps: {e}")),
        }
        Ok(())
    }

    /// What the source may have, but leaves out of its lists without an error.
    async fn unlisted(
        &mut self,
        source: &mut Admin,
        brokers: &Brokers,
        has_authorizer: bool,
    ) -> Result<(), AdminError> {
        let is_set = |key: &&str| settings(brokers, key).iter().any(|s| *s != Setting::Unset);
        let why = match delegation_tokens::find(source, None).await.map_err(|e| e.code()) {
            Ok(_) if has_authorizer => Some(
                "delegation tokens of other users, unless the mirror's user is a super user or \
                 has DescribeTokens on all users at the source",
            ),
            Err(Some(ErrorCode::DelegationTokenRequestNotAllowed))
                if TOKEN_KEYS.iter().any(is_set) =>
            {
                Some("delegation tokens, which the source lists only for authenticated clients")
            }
            _ => None,
        };
        self.not_compared.extend(why.map(str::to_owned));
        // Version 0 lists only client metrics subscriptions.
        let served = source.versions().await?.api_keys;
        let listing = served.iter().find(|k| k.api_key == ApiKey::ListConfigResources.code());
        if listing.is_some_and(|listing| listing.max_version < 1) {
            self.not_compared.push("group configs, which Kafka lists only from 4.1 on".to_owned());
        }
        Ok(())
    }

    async fn subject(
        &mut self,
        source: &mut Admin,
        here: &mut Admin,
        subject: Subject,
    ) -> Result<(), AdminError> {
        let (there, own) = (lines(source, subject).await?, lines(here, subject).await?);
        self.differences
            .extend(there.difference(&own).map(|line| format!("only at the source: {line}")));
        // The new cluster's own users are needed to run it. An extra ACL may be a revoked one.
        let is_expected = matches!(subject, Subject::Users | Subject::Tokens);
        let list = if is_expected { &mut self.notes } else { &mut self.differences };
        list.extend(own.difference(&there).map(|line| format!("only here: {line}")));
        Ok(())
    }

    async fn groups(
        &mut self,
        source: &mut View<'_>,
        here: &mut View<'_>,
        all: &BTreeSet<TopicPartition>,
        gaps: &mut Vec<Gap>,
    ) -> Result<(), AdminError> {
        let mut own = here.groups().await?.accept(gaps);
        let theirs = source.groups().await?.accept(gaps);
        for group in theirs.into_values() {
            let copy = own.remove(&group.group_id);
            let done =
                self.group(source.client(), here.client(), (&group, copy.as_ref()), all).await;
            self.checked(&format!("group {}", group.group_id), done)?;
        }
        if !own.is_empty() {
            self.notes
                .push(format!("groups only here: {}", named(&own.into_keys().collect::<Vec<_>>())));
        }
        Ok(())
    }

    async fn group(
        &mut self,
        source: &mut Admin,
        here: &mut Admin,
        (group, copy): (&ListedGroup, Option<&ListedGroup>),
        all: &BTreeSet<TopicPartition>,
    ) -> Result<(), AdminError> {
        let id = &group.group_id;
        let StableOffsets { committed: mut there, pending } =
            stable_positions(source, group).await?;
        for tp in pending.intersection(all) {
            self.differences.push(format!(
                "group {id} has an offset for {tp} in an open transaction at the source: stop its \
                 producer, or wait until it times out"
            ));
        }

        there.retain(|tp, _| all.contains(tp));
        if there.is_empty() && copy.is_none() {
            return Ok(());
        }
        let has_members = |group: &ListedGroup| !matches!(&*group.group_state, "Empty" | "Dead");
        if has_members(group) && !there.is_empty() {
            self.differences.push(format!(
                "group {id} has members at the source, so its offsets can still move: stop them"
            ));
        }
        if copy.is_some_and(has_members) && !there.is_empty() {
            self.differences.push(format!(
                "group {id} has members here, so its offsets are not copied: stop them"
            ));
        }
        let own = match copy {
            Some(copy) => positions(here, copy).await?,
            None => BTreeMap::new(),
        };
        for tp in own.keys().filter(|tp| all.contains(tp) && !there.contains_key(tp)) {
            self.notes.push(format!("group {id} has an offset in {tp} only here"));
        }
        for (tp, at) in there {
            if own
                .get(&tp)
                .is_some_and(|own| own.offset == at.offset && own.metadata != at.metadata)
            {
                self.differences
                    .push(format!("group {id} has other metadata in {tp} than at the source"));
            }
            let here = own.get(&tp).map(|own| own.offset);
            if here != Some(at.offset) {
                let here = here
                    .map_or_else(|| "no offset".to_owned(), |offset| format!("offset {offset}"));
                self.differences.push(format!(
                    "group {id} has {here} in {tp} here and {} at the source",
                    at.offset
                ));
            }
        }
        Ok(())
    }
}

async fn lines(admin: &mut Admin, subject: Subject) -> Result<Lines, AdminError> {
    let mut out = Lines::new();
    let done = async {
        match subject {
            Subject::Acls => {
                let mut rules = Rules::new();
                acls::describe(admin, None, &mut rules).await?;
                out.insert("an authorizer (authorizer.class.name)".to_owned());
                for (resource, entries) in &rules {
                    out.extend(entries.iter().map(|entry| format!("ACL {entry} on {resource}")));
                }
            }
            Subject::Quotas => {
                for ((clients, key), value) in quotas(admin).await? {
                    let name = |(kind, name): (&String, &Option<String>)| {
                        format!("{kind} {}", name.as_deref().unwrap_or("<default>"))
                    };
                    let clients: Vec<_> = clients.iter().map(name).collect();
                    out.insert(format!("quota {key}={value} of {}", clients.join(", ")));
                }
            }
            Subject::Configs(kind) => {
                let all = resource_configs(admin, kind).await?.into_iter();
                out.extend(
                    all.map(|((name, key), value)| format!("config {key}={value} of {name}")),
                );
            }
            Subject::Users => {
                for user in scram::find(admin, &[]).await? {
                    let line = |(mechanism, _)| format!("{mechanism} user {}", user.user);
                    out.extend(scram::credentials(&user).map(line));
                }
            }
            Subject::Tokens => {
                for token in delegation_tokens::find(admin, None).await? {
                    out.insert(format!(
                        "delegation token {} of {}",
                        token.token_id,
                        delegation_tokens::owner(&token)
                    ));
                }
            }
        }
        Ok::<(), AdminError>(())
    };
    let has_none = |e: &AdminError| match (subject, e.code()) {
        (Subject::Acls, code) => code == Some(ErrorCode::SecurityDisabled),
        // Tokens are only listed for authenticated clients: `unlisted` reports that.
        (
            Subject::Tokens,
            Some(
                ErrorCode::DelegationTokenAuthDisabled
                | ErrorCode::DelegationTokenRequestNotAllowed,
            ),
        ) => true,
        (_, code) => {
            matches!(e, AdminError::Unsupported(_)) || code == Some(ErrorCode::UnsupportedVersion)
        }
    };
    match done.await {
        Err(e) if !has_none(&e) => Err(e),
        _ => Ok(out),
    }
}
