//! What one broker does for a mirror as a whole: makes the topics, and keeps settings, rules, quotas and
//! groups as they are at the source. Records are the leaders' affair. It remembers only what saves
//! requests: another broker can go on at any time. Uses `admin`.

use std::collections::{BTreeMap, BTreeSet};

use vltava_client::{now_ms, pattern::TopicPattern};

use super::{
    access::{Access, copy_resource_configs},
    compare::{Auditor, compare},
    configs::{self, Wanted},
    freshness::{Freshness, STALE_NOTICE, is_marked_stale},
    groups::Groups,
    holders::{self, Described},
    named,
    plan::{self, NewTopic},
    promotion::{Promotion, Wait},
    remote::{self, Remote, SourceError},
    replicas, schemas,
    shortfalls::Shortfalls,
    source,
    state::{self, POSTPONED, SOURCE_ID, known_offsets},
    transactions::Origins,
    view::View,
};
use crate::{
    admin::partitions::Offsets,
    admin::topics,
    admin::{
        Admin, AdminError,
        configs::Kind,
        partitions::{LATEST, TopicPartition, leaders},
    },
    base::ErrorCode,
    config::{
        ConfigSource,
        mirror::{CAUGHT_UP, Mirror, ORIGIN, Origin},
    },
    net::Credentials,
    wire::api::{
        cluster::InitProducerIdRequest,
        configs::{DescribeConfigsRequest, DescribeConfigsResource},
        metadata::MetadataResponse,
        topics::{
            CreatableTopic, CreatableTopicConfig, CreatePartitionsRequest, CreatePartitionsTopic,
            CreateTopicsRequest,
        },
    },
};

/// Groups are looked at in each of so many rounds.
const GROUPS_EVERY: u64 = 3;
/// All their offsets are committed again, whether they changed or not.
const GROUPS_ANEW: u64 = 3600;
/// Settings, rules and quotas are.
const SETTINGS_EVERY: u64 = 5;
/// How long the cluster may take to make topics, in milliseconds.
const TIMEOUT_MS: i32 = 30_000;

/// Carries a mirror out, round by round.
#[derive(Debug)]
pub struct Copier {
    source: Remote,
    /// The value of `SOURCE_ID`.
    pinned: Option<String>,
    /// The cluster id that was found at the source, while it cannot be stored.
    adopted: Option<String>,
    progress: Progress,
}

/// What a [`Copier`] remembers of this cluster, and does to it.
#[derive(Debug)]
struct Progress {
    here: Admin,
    topics: TopicPattern,
    rounds: u64,
    groups: Groups,
    access: Access,
    promotion: Promotion,
    freshness: Freshness,
    auditor: Auditor,
    /// Below these offsets every committed transaction is whole in the copy.
    complete: Offsets,
    /// Two successive looks at the source's end offsets. A transaction with a marker below the first has
    /// all its records below the second.
    awaited: Option<[Offsets; 2]>,
    shortfalls: Shortfalls,
    /// How often replicas could not be added.
    replica_failures: usize,
}

/// What people should know of a round, a line each.
type Notes = Vec<String>;

impl Copier {
    /// For the cluster that `servers` are of, which lets in by `credentials`.
    ///
    /// # Errors
    /// One line: the client's properties or the pattern do not do.
    pub fn new(mirror: &Mirror, servers: String, credentials: Credentials) -> Result<Self, String> {
        let open = || {
            let progress = Progress {
                here: source::here(servers, credentials)?,
                topics: pattern(&mirror.topics)?,
                rounds: 0,
                groups: Groups::default(),
                access: Access::default(),
                promotion: Promotion::default(),
                freshness: Freshness::default(),
                auditor: Auditor::default(),
                complete: Offsets::new(),
                awaited: None,
                shortfalls: Shortfalls::default(),
                replica_failures: 0,
            };
            Ok::<_, AdminError>(Self {
                source: Remote::new(source::client(mirror)?.0),
                pinned: None,
                adopted: None,
                progress,
            })
        };
        open().map_err(|e| e.to_string())
    }

    /// Copies what is new. While the mirror is promoted, it has it end once nothing is missing. Gives what
    /// people should know, a line each.
    ///
    /// # Errors
    /// One line: the next round tries again.
    pub async fn round(&mut self, promoting: bool) -> Result<Vec<String>, String> {
        let mut notes = Notes::new();
        let done = Box::pin(self.copy(promoting, &mut notes)).await;
        self.progress.rounds += 1;
        let Err(error) = done else { return Ok(notes) };

        let why = error.to_string();
        let progress = &mut self.progress;
        let mut result = Ok(());
        if matches!(error, SourceError::Replaced(_)) {
            result = progress.shortfalls.publish_stop(&mut progress.here, &why).await;
        } else if promoting {
            result = progress.promotion.wait(&mut progress.here, &Wait::new(why.as_str())).await;
        }
        Err(match result {
            Ok(()) => why,
            Err(e) => format!("{why}; failed to store that for vltava mirror: {e}"),
        })
    }

    /// The offsets below which every committed transaction is whole in the copy.
    pub const fn complete(&self) -> &Offsets {
        &self.progress.complete
    }

    async fn copy(&mut self, promoting: bool, notes: &mut Notes) -> Result<(), SourceError> {
        let progress = &mut self.progress;
        let promoting = promoting && !progress.promotion.expire(&mut progress.here).await?;
        if !promoting {
            progress.promotion = Promotion::default();
        }

        let source = self.source.view(self.pinned.as_deref().or(self.adopted.as_deref())).await;
        let mut source = source.inspect_err(|_| progress.access.note_outage())?;
        let here = progress.here.metadata(None).await?;
        let copies = copies(&mut progress.here, &here).await?;

        // A mirror that was just deleted must leave no key behind.
        if self.pinned.is_none() && state::mirror(&mut progress.here).await?.is_some() {
            let is_copy = |name: &String| copies.contains(name);
            let copied = here.topics.iter().filter(|t| t.name.as_ref().is_some_and(is_copy));
            let id = remote::adopt(&source.metadata(), &copied.map(|t| t.topic_id).collect())?;
            self.adopted = Some(id.clone());
            if let Err(e) = state::change(&mut progress.here, [(SOURCE_ID, Some(id))]).await {
                notes.push(format!("failed to set {SOURCE_ID}: {e}"));
            }
        }

        Ok(progress.copy(&mut source, &here, copies, promoting, notes).await?)
    }

    /// Gives this copier the value of `SOURCE_ID` for its next round.
    pub fn pin(&mut self, id: Option<String>) {
        self.pinned = id;
    }

    /// Between two rounds: stores at once if partitions at the source have become degraded.
    ///
    /// # Errors
    /// One line. The next round reports a source that was replaced or does not respond.
    pub async fn check_source(&mut self) -> Result<(), String> {
        // Before that, it would erase what the previous broker has stored.
        if !self.progress.shortfalls.has_published() {
            return Ok(());
        }

        let pinned = self.pinned.as_deref().or(self.adopted.as_deref());
        let source = self.source.view(pinned).await.map_err(|e| e.to_string())?;

        let Progress { shortfalls, here, .. } = &mut self.progress;
        shortfalls.publish(&source, here).await.map(drop).map_err(|e| e.to_string())
    }
}

impl Progress {
    async fn copy(
        &mut self,
        source: &mut View<'_>,
        here: &MetadataResponse,
        mut copies: BTreeSet<String>,
        promoting: bool,
        notes: &mut Notes,
    ) -> Result<(), AdminError> {
        let there = source.metadata();
        let plan = plan::plan(&there, here, &copies, &plan::select(&there, &self.topics)?);
        let mut left_out = Notes::new();
        left_out.extend(
            plan.others
                .iter()
                .map(|name| format!("topic {name} {}", plan::conflict(copies.contains(name)))),
        );
        left_out.extend(
            plan.without_id
                .iter()
                .map(|name| format!("topic {name} is not mirrored: it has no topic id")),
        );
        self.freshness.retain(&there.topics.iter().filter_map(|t| t.name.clone()).collect());
        let is_news = !plan.create.is_empty() || !plan.grow.is_empty();
        let mut postponed = Vec::new();
        for topics in plan::portions(plan.create) {
            postponed.extend(self.create(topics, source, here, &mut left_out).await?);
        }
        if !postponed.is_empty() {
            left_out.push(format!(
                "{POSTPONED}topics {} have no replica on a broker that responds at the source. \
                 Start their brokers",
                named(&postponed)
            ));
        }
        self.shortfalls.left_out = left_out;
        notes.extend(self.shortfalls.publish(source, &mut self.here).await?);
        if !plan.grow.is_empty() {
            self.grow(plan.grow, notes).await?;
        }

        copies.retain(|name| !plan.others.contains(name));
        if is_news || promoting || self.rounds.is_multiple_of(SETTINGS_EVERY) {
            self.shortfalls.topic_gaps.clear();
            if let Err(e) = self.settings(source, notes).await {
                notes.push(format!("failed to copy topic configs: {e}"));
            }
            let gaps = &mut self.shortfalls.topic_gaps;
            self.shortfalls.failures =
                self.access.copy(source, &mut self.here, promoting, gaps).await?;
            // `promote` looks for them itself.
            if !promoting {
                let has_authorizer = self.access.has_authorizer;
                self.shortfalls.find_hidden_topics(source, &self.topics, has_authorizer).await;
            }
            if let Err(e) = copy_resource_configs(source, &mut self.here).await {
                notes.push(format!("failed to copy group configs: {e}"));
            }
            let failures = self.replica_failures;
            if let Err(e) =
                replicas::add_missing(source, &mut self.here, here, &copies, failures).await
            {
                self.replica_failures += 1;
                notes.push(format!("failed to add the replicas that the source has: {e}"));
            }
        }

        let partitions = &partitions(&there, &copies) & &partitions(here, &copies);
        let is_whole =
            promoting && self.promotion.is_ready(source, &mut self.here, &partitions).await?;
        self.follow_compacted(source, here, &partitions, notes).await?;
        if is_whole || is_news || self.rounds.is_multiple_of(GROUPS_ANEW) {
            // Offsets of idle groups expire here, as nobody commits them again. Those of a
            // topic that is copied again went with the first copy.
            self.groups = Groups::default();
        }
        if is_whole || self.rounds.is_multiple_of(GROUPS_EVERY) {
            self.groups.copy(source, &mut self.here, &partitions, &mut self.shortfalls).await?;
            self.shortfalls.publish(source, &mut self.here).await?;
        }
        if is_whole {
            let here = &mut self.here;
            let begun_ms = now_ms();
            let effort = self.promotion.effort(here, &self.freshness).await?;
            let found = compare(source, here, &self.topics, &effort, &mut self.auditor).await?;
            let ends = self.promotion.ends();
            for topic in found.verified.intersection(&effort.in_doubt) {
                self.freshness.verified(topic, &ends, begun_ms);
            }
            self.promotion.conclude(source, here, found).await?;
        } else if !is_news && self.rounds.is_multiple_of(GROUPS_EVERY) {
            self.note_progress(source, &partitions).await?;
        }
        Ok(())
    }

    /// Records how long the copies of compacted topics are behind.
    async fn follow_compacted(
        &mut self,
        source: &mut View<'_>,
        here: &MetadataResponse,
        copied: &BTreeSet<TopicPartition>,
        notes: &mut Notes,
    ) -> Result<(), AdminError> {
        let there = &*source.metadata();
        let mut topics: BTreeSet<_> = copied.iter().map(|tp| tp.topic.clone()).collect();
        topics.retain(|topic| self.freshness.follows(topic));
        let (all, from_ms) = (partitions(there, &topics), now_ms());
        // Partitions without a leader would hold up the round until the request times out.
        let led = |cluster| leaders(cluster, &all).into_values().flatten().collect();
        let mut source = known_offsets(source.client().offsets(&led(there), LATEST).await?);
        let own = known_offsets(self.here.offsets(&led(here), LATEST).await?);
        let unknown = all.iter().filter(|tp| !source.contains_key(tp));
        let unknown: BTreeSet<_> = unknown.map(|tp| &tp.topic).collect();
        source.retain(|tp, _| !unknown.contains(&tp.topic));
        self.freshness.observe(&source, &own, from_ms, now_ms());
        for (topic, value) in self.freshness.due() {
            let change = (topic.clone(), vec![(CAUGHT_UP.to_owned(), Some(value.clone()))]);
            match self.here.alter_configs(Kind::Topic, [change]).await {
                Ok(()) => {
                    let is_stale = is_marked_stale(&value);
                    notes.extend(is_stale.then(|| format!("topic {topic} {STALE_NOTICE}")));
                    self.freshness.stored(&topic, value);
                }
                Err(e @ AdminError::Rejected { .. }) => {
                    notes.push(format!("failed to set {CAUGHT_UP} of topic {topic}: {e}"));
                }
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    async fn note_progress(
        &mut self,
        source: &mut View<'_>,
        all: &BTreeSet<TopicPartition>,
    ) -> Result<(), AdminError> {
        let own = known_offsets(self.here.offsets(all, LATEST).await?);
        let has = |[_, ends]: &mut [Offsets; 2]| {
            ends.iter().all(|(tp, end)| own.get(tp).is_none_or(|own| own >= end))
        };
        if own.len() < all.len() {
            return Ok(());
        }
        if let Some([first, _]) = self.awaited.take_if(has) {
            self.complete = first;
        }
        if self.awaited.is_none() {
            let first = known_offsets(source.client().offsets(all, LATEST).await?);
            let second = known_offsets(source.client().offsets(all, LATEST).await?);
            self.awaited = (second.len() == all.len()).then_some([first, second]);
        }
        if let Some([first, _]) = self.awaited.take_if(has) {
            self.complete = first;
        }
        Ok(())
    }

    /// Creates topics with the ids that they have there. Those that are rejected go to `left_out`.
    /// Returns those that must wait for a broker of the source.
    async fn create(
        &mut self,
        new: Vec<NewTopic>,
        source: &mut View<'_>,
        here: &MetadataResponse,
        left_out: &mut Notes,
    ) -> Result<Vec<String>, AdminError> {
        let brokers = replicas::registered_brokers(&mut self.here).await?;
        let usual = self.usual_replicas(here).await?;
        let producer_id = Self::newest_producer_id(source).await?;
        let defaults = configs::defaults(&mut self.here, here).await?;
        let names = new.iter().map(|t| t.name.clone()).collect();
        let there = match source.topic_configs(&names).await {
            // The records are worth having. `settings` reports this, and `promote` fails on it.
            Err(e) if e.code() == Some(ErrorCode::TopicAuthorizationFailed) => BTreeMap::new(),
            // `settings` follows in this round, and notes the same gaps.
            there => there?.accept(&mut Vec::new()),
        };
        // Without a holder there are no records to fetch yet, and the configs would be guesses.
        let (new, postponed): (Vec<_>, Vec<_>) = new
            .into_iter()
            .partition(|t| there.get(&t.name).is_none_or(|topic| !topic.by_broker.is_empty()));
        let mut postponed: Vec<String> = postponed.into_iter().map(|t| t.name).collect();
        // The others are just being created or deleted, which is no fault.
        postponed.retain(|name| there.get(name).is_some_and(Described::has_silent_holder));
        if new.is_empty() {
            return Ok(postponed);
        }
        let created_ms = now_ms();
        new.iter().for_each(|t| self.auditor.forget(&t.name));
        let topic = |t: NewTopic| {
            let leader_epoch = t.leader_epoch.max(0);
            let origin = Origin { topic_id: t.id, leader_epoch, producer_id };
            let wanted = there.get(&t.name).and_then(|topic| topic.merged(&[]));
            let wanted = wanted.map(|entries| Wanted::new(&entries, &defaults));
            let configs = wanted.unwrap_or_default().overrides.into_iter();
            let configs = configs.chain([(ORIGIN.to_owned(), origin.to_string())]);
            CreatableTopic {
                name: t.name,
                num_partitions: t.partitions,
                replication_factor: replicas::initial_factor(t.replicas, usual, brokers),
                configs: configs
                    .map(|(name, value)| CreatableTopicConfig { name, value: Some(value) })
                    .collect(),
                ..CreatableTopic::default()
            }
        };
        let topics = new.into_iter().map(topic).collect();
        let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        let first = |code: Option<ErrorCode>| code.unwrap_or(ErrorCode::None);
        let response =
            self.here.call(&request, |r| first(r.topics.first().map(|t| t.error_code))).await?;
        for t in response.topics {
            match AdminError::check(t.error_code, t.error_message) {
                Ok(()) => {
                    let retention = there.get(&t.name).and_then(|t| t.tombstone_retention_ms());
                    self.freshness.created(&t.name, created_ms);
                    self.freshness.configure(&t.name, None, retention);
                }
                Err(e) => left_out.push(format!("topic {} is not mirrored: {e}", t.name)),
            }
        }
        Ok(postponed)
    }

    /// The `default.replication.factor` that somebody has set here.
    async fn usual_replicas(
        &mut self,
        here: &MetadataResponse,
    ) -> Result<Option<usize>, AdminError> {
        let Some(broker) = here.brokers.first() else { return Ok(None) };
        let set = self.here.configs(Kind::Broker, &broker.node_id.to_string(), false).await?;
        let usual = set.into_iter().find(|c| c.name == "default.replication.factor");
        let usual = usual.filter(|c| c.config_source != ConfigSource::Default.code());
        Ok(usual.and_then(|c| c.value?.parse().ok()))
    }

    /// A producer id that the source gave out just now; 0 if it gives this client none.
    async fn newest_producer_id(source: &mut View<'_>) -> Result<i64, AdminError> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            ..Default::default()
        };
        let response = source.client().call(&request, |r| r.error_code).await?;
        Ok(response.producer_id.max(0))
    }

    async fn grow(
        &mut self,
        more: Vec<(String, i32)>,
        notes: &mut Notes,
    ) -> Result<(), AdminError> {
        let topic = |(name, count)| CreatePartitionsTopic { name, count, assignments: None };
        let topics = more.into_iter().map(topic).collect();
        let request =
            CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        let first = |code: Option<ErrorCode>| code.unwrap_or(ErrorCode::None);
        let response =
            self.here.call(&request, |r| first(r.results.first().map(|t| t.error_code))).await?;
        for t in response.results {
            if let Err(e) = AdminError::check(t.error_code, t.error_message) {
                notes.push(format!("new partitions of topic {} are not mirrored: {e}", t.name));
            }
        }
        Ok(())
    }

    /// Gives copies the settings that their topics have there.
    async fn settings(
        &mut self,
        source: &mut View<'_>,
        notes: &mut Notes,
    ) -> Result<(), AdminError> {
        let there = source.metadata();
        let here = self.here.metadata(None).await?;
        let copies = copies(&mut self.here, &here).await?;
        let ids: BTreeSet<_> = here.topics.iter().map(|t| t.topic_id).collect();
        let names = there
            .topics
            .iter()
            .filter(|t| ids.contains(&t.topic_id))
            .filter_map(|t| t.name.clone());
        let names: Vec<String> = names.filter(|name| copies.contains(name)).collect();
        if names.is_empty() {
            self.shortfalls.note_configs(&BTreeMap::new());
            return Ok(());
        }

        let brokers = configs::of_brokers(&mut self.here, &here).await?;
        let defaults = configs::common_defaults(&brokers)?;
        let own = configs::describe(&mut self.here, &names).await?;
        let names = names.into_iter().collect();
        // `Shortfalls` finds the degraded partitions in each later response, too.
        let described = source.topic_configs(&names).await?.accept(&mut Vec::new());
        self.shortfalls.note_configs(&described);

        // `promote` reports it if the mirror's user may not read the configs of the cluster.
        let theirs = source.broker_configs().await.map(|seen| seen.accept(&mut Vec::new()));
        let theirs = theirs.unwrap_or_default();
        self.shortfalls.schema_collision =
            schemas::collision(theirs.values(), brokers.values(), (&there, &here), &names);
        let is_held = source.client().holds_deletion().await.unwrap_or(false);
        source.confirm().await?;

        for (name, topic) in described {
            let own = own.get(&name).map_or(&[][..], Vec::as_slice);
            let stored = holders::value(own, CAUGHT_UP);
            self.freshness.configure(&name, stored, topic.tombstone_retention_ms());
            let Some(entries) = topic.merged(own) else { continue };
            let mut changes = Wanted::new(&entries, &defaults).changes(own);
            // A recovery sets the hold, and may have lost configs such as `cleanup.policy`.
            changes.retain(|(_, value)| value.is_some() || !is_held);
            // One at a time: a value that is none here must not keep the others away.
            for change in changes {
                let key = change.0.clone();
                let changes = [(name.clone(), vec![change])];
                if let Err(e) = self.here.alter_configs(Kind::Topic, changes).await {
                    notes.push(format!("failed to copy {key} of topic {name}: {e}"));
                }
            }
        }
        Ok(())
    }
}

/// The pattern that names of copied topics match.
pub fn pattern(text: &str) -> Result<TopicPattern, AdminError> {
    topics::filter(if text.trim().is_empty() { ".*" } else { text })
}

/// The topics of `here` that are copies.
pub async fn copies(
    admin: &mut Admin,
    here: &MetadataResponse,
) -> Result<BTreeSet<String>, AdminError> {
    Ok(origins(admin, here, ORIGIN).await?.into_keys().collect())
}

/// The topics of `here` that have an origin under `key`.
pub(crate) async fn origins(
    admin: &mut Admin,
    here: &MetadataResponse,
    key: &str,
) -> Result<Origins, AdminError> {
    let parse = |(name, text): (_, String)| Ok((name, text.parse().map_err(AdminError::Usage)?));
    topic_values(admin, here, key).await?.into_iter().map(parse).collect()
}

/// The value of `key` for each topic of `here` that has one.
pub async fn topic_values(
    admin: &mut Admin,
    here: &MetadataResponse,
    key: &str,
) -> Result<BTreeMap<String, String>, AdminError> {
    let names = here.topics.iter().filter(|t| !t.is_internal).filter_map(|t| t.name.clone());
    let resource = |resource_name| DescribeConfigsResource {
        resource_type: 2,
        resource_name,
        configuration_keys: Some(vec![key.to_owned()]),
    };
    let resources: Vec<_> = names.map(resource).collect();
    if resources.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let response = admin.call(&request, |_| ErrorCode::None).await?;
    let mut values = BTreeMap::new();
    for result in response.results {
        // It was deleted since the metadata was read.
        if result.error_code != ErrorCode::UnknownTopicOrPartition {
            AdminError::check(result.error_code, result.error_message)?;
        }
        if let Some(text) = result.configs.into_iter().find_map(|c| c.value) {
            values.insert(result.resource_name, text);
        }
    }
    Ok(values)
}

/// The partitions that `cluster` has of these topics.
pub fn partitions(
    cluster: &MetadataResponse,
    topics: &BTreeSet<String>,
) -> BTreeSet<TopicPartition> {
    let named = cluster.topics.iter().filter_map(|t| Some((t.name.as_ref()?, &t.partitions)));
    let copied = named.filter(|(name, _)| topics.contains(*name));
    copied
        .flat_map(|(name, all)| {
            all.iter().map(|p| TopicPartition::new(name.as_str(), p.partition_index))
        })
        .collect()
}
