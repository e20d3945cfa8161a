//! Topics that are made because a client named them, needs their coordinator, or keeps its state in
//! them. What cannot be made is
//! logged once, and the request is retried with a growing backoff: clients retry all the time.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use super::share_state;
use crate::{
    base::{Backoff, ErrorCode},
    metadata::defaults,
    pb::controller::{self as pb, submit_request::Command},
    server::{Broker, audit, context::Caller, forward::code},
};

/// How long a request waits for topics that it has created by naming them.
const TIMEOUT_MS: i32 = 5000;
/// The pause after the first failure; it doubles with each.
const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Topics whose failure is remembered: clients may name any.
const REMEMBERED_MAX: usize = 1024;

/// A failure to make a topic.
#[derive(Debug, Clone)]
struct Failed {
    why: String,
    /// Failures in a row before this one.
    earlier: u32,
    again_at: Instant,
    /// Brokers that were alive: with others it may work.
    brokers: usize,
}

/// What is known of topics that could not be made.
#[derive(Debug, Default)]
pub struct Creations {
    failed: Mutex<BTreeMap<String, Failed>>,
    /// One request calls the controller at a time; a waiter checks the outcome first.
    request_lock: tokio::sync::Mutex<()>,
}

impl Creations {
    fn failed(&self) -> MutexGuard<'_, BTreeMap<String, Failed>> {
        self.failed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether it is time to try `topic` again.
    fn is_due(&self, topic: &str, brokers: usize, now: Instant) -> bool {
        let failed = self.failed();
        failed.get(topic).is_none_or(|f| now >= f.again_at || brokers != f.brokers)
    }

    /// Why `topic` could not be made the last time, if that was so.
    #[must_use]
    pub(crate) fn why(&self, topic: &str) -> Option<String> {
        self.failed().get(topic).map(|f| f.why.clone())
    }

    /// Takes note of an attempt that ended now; true if its reason is to be said.
    fn ended(&self, topic: &str, failure: Option<&str>, brokers: usize, now: Instant) -> bool {
        let mut failed = self.failed();
        let before = failed.remove(topic);
        let Some(why) = failure else { return false };
        let earlier = before.as_ref().map_or(0, |f| f.earlier.saturating_add(1));
        let pause = Backoff::new(PAUSE, PAUSE_MAX).delay_after(earlier);
        let is_new = before.is_none_or(|f| f.why != why);
        if failed.len() >= REMEMBERED_MAX {
            failed.retain(|_, f| now < f.again_at);
        }
        if failed.len() < REMEMBERED_MAX {
            let (why, again_at) = (why.to_owned(), now + pause);
            failed.insert(topic.to_owned(), Failed { why, earlier, again_at, brokers });
        }
        is_new
    }
}

/// Creates topics with the broker's defaults; internal ones with their own. Failures show in the
/// response that still lacks them.
pub async fn create(broker: &Broker, names: Vec<String>) {
    let topics = names.iter().map(|name| topic(broker, name)).collect();
    create_topics(broker, None, topics).await;
}

/// As [`create`], for a client, whom the audit log names.
pub(crate) async fn create_for(broker: &Arc<Broker>, caller: &Caller, names: &[String]) {
    let topics = names.iter().map(|name| topic(broker, name)).collect();
    let (broker, caller) = (Arc::clone(broker), caller.clone());
    audit::outlive_client(async move { create_topics(&broker, Some(&caller), topics).await }).await;
}

fn log_creation(caller: Option<&Caller>, topic: &pb::CreatableTopic, code: Option<ErrorCode>) {
    let configs = topic.configs.iter().map(|c| (c.name.as_str(), c.value.as_deref()));
    let detail = audit::describe_topic(topic.num_partitions, topic.replication_factor, configs);
    let resource = format!("Topic:{}", topic.name);
    audit::log_change(caller, "AutoCreateTopics", &resource, &detail, code.as_slice());
}

/// Creates topics as they are described, unless they exist. What fails is kept for [`Creations::why`].
pub(crate) async fn create_topics(
    broker: &Broker,
    caller: Option<&Caller>,
    topics: Vec<pb::CreatableTopic>,
) {
    let creations = &broker.creations;
    let due = |topic: &pb::CreatableTopic| {
        let (image, name) = (broker.image(), &topic.name);
        let brokers = image.brokers().alive().count();
        image.topics().by_name(name).is_none() && creations.is_due(name, brokers, Instant::now())
    };
    if !topics.iter().any(due) {
        return;
    }
    let _guard = creations.request_lock.lock().await;
    let topics: Vec<_> = topics.into_iter().filter(due).collect();
    if topics.is_empty() {
        return;
    }
    let brokers = broker.image().brokers().alive().count();
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let command = pb::CreateTopics { topics: topics.clone(), ..Default::default() };
    let done = broker.submit(Command::CreateTopics(command), TIMEOUT_MS).await;
    let mut failures: BTreeMap<String, (ErrorCode, String)> = BTreeMap::new();
    let mut codes = BTreeMap::new();
    match done {
        Ok(pb::submit_reply::Reply::CreateTopics(reply)) => {
            for t in reply.topics {
                let code = code(t.error);
                codes.insert(t.name.clone(), code);
                if !matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists) {
                    failures.insert(t.name, (code, t.error_message.unwrap_or_default()));
                }
            }
        }
        Ok(_) => {}
        Err(f) => {
            codes.extend(names.iter().map(|name| (name.clone(), f.code)));
            let why = f.message.unwrap_or_default();
            failures.extend(names.iter().map(|name| (name.clone(), (f.code, why.clone()))));
        }
    }
    for (name, topic) in names.into_iter().zip(&topics) {
        let failure = failures.get(&name).map(|(code, why)| format!("{code}: {why}"));
        let is_new_failure = creations.ended(&name, failure.as_deref(), brokers, Instant::now());
        let code = codes.get(&name).copied();
        // Clients retry a rejected creation without end.
        if is_new_failure || failure.is_none() || code == Some(ErrorCode::RequestTimedOut) {
            log_creation(caller, topic, code);
        }
        if is_new_failure {
            let why = failure.unwrap_or_default();
            let factor =
                failures.get(&name).is_some_and(|f| f.0 == ErrorCode::InvalidReplicationFactor);
            let fix = if factor { fix(broker, &name, brokers) } else { String::new() };
            tracing::warn!(topic = name, "Auto topic creation failed: {why}{fix}");
        }
    }
}

/// What to do where there are too few brokers for the replicas of the topic.
fn fix(broker: &Broker, name: &str, brokers: usize) -> String {
    let key = match name {
        "__consumer_offsets" => "offsets.topic.replication.factor",
        "__transaction_state" => "transaction.state.log.replication.factor",
        "__share_group_state" => "share.coordinator.state.topic.replication.factor",
        _ => "default.replication.factor",
    };
    let factor = match topic(broker, name).replication_factor {
        -1 => "higher in another node's file".to_owned(),
        own => own.to_string(),
    };
    format!(
        " {key} is {factor}, but only {brokers} broker(s) can host replicas: remove the key, \
         or start more brokers. Creation is retried; this is logged only once"
    )
}

fn topic(broker: &Broker, name: &str) -> pb::CreatableTopic {
    match name {
        "__consumer_offsets" => offsets_topic(broker),
        "__transaction_state" => transactions_topic(broker),
        "__share_group_state" => share_state::topic(broker),
        _ => with_defaults(broker, name),
    }
}

/// A topic with the partitions and replicas that this broker's configuration names. As in Kafka, the
/// controller's values apply only where it names none.
pub(crate) fn with_defaults(broker: &Broker, name: &str) -> pb::CreatableTopic {
    let (layers, cluster) = (&broker.settings.layers, &broker.settings.cluster);
    let own = |key, value| layers.given(key).map_or(-1, |_| value);
    pb::CreatableTopic {
        name: name.to_owned(),
        num_partitions: own("num.partitions", cluster.num_partitions),
        replication_factor: own("default.replication.factor", cluster.default_replication_factor),
        ..Default::default()
    }
}

/// A topic of the nodes' own, with the replication factor that `factor_key` sets.
pub fn internal_topic(
    broker: &Broker,
    name: &str,
    num_partitions: i32,
    factor_key: &str,
    min_isr: Option<usize>,
    configs: &[(&str, &str)],
) -> pb::CreatableTopic {
    let given = defaults::given(&broker.settings.layers, factor_key);
    let factor = given.unwrap_or_else(|| broker.image().default_factor());
    let min_isr = min_isr.map(|n| n.to_string());

    let configs = configs.iter().copied().chain(min_isr.as_deref().map(|n| (defaults::MIN_ISR, n)));
    let entry = |(name, value): (&str, &str)| pb::ConfigEntry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    pb::CreatableTopic {
        name: name.to_owned(),
        num_partitions,
        replication_factor: factor.try_into().unwrap_or(i32::MAX),
        is_default_factor: given.is_none(),
        assignments: Vec::new(),
        configs: configs.map(entry).collect(),
    }
}

/// The minimum ISR that an internal topic stores: what `key` sets, or 2 from three replicas on. With
/// fewer it stores none, so that it gets the default of 2 as it grows.
pub fn internal_min_isr(broker: &Broker, factor_key: &str, key: Option<&str>) -> Option<usize> {
    let given = |key| defaults::given(&broker.settings.layers, key);
    let factor = given(factor_key).unwrap_or_else(|| broker.image().default_factor());
    key.and_then(given).or_else(|| Some(defaults::min_isr(None, factor)).filter(|min| *min > 1))
}

/// `__consumer_offsets` (`GroupCoordinatorService.groupMetadataTopicConfigs`).
fn offsets_topic(broker: &Broker) -> pb::CreatableTopic {
    let (s, factor_key) = (&broker.settings.group, "offsets.topic.replication.factor");
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", &s.offsets_segment_bytes.to_string()),
        ("compression.type", "producer"),
    ];
    internal_topic(broker, "__consumer_offsets", s.offsets_partitions, factor_key, None, &configs)
}

/// `__transaction_state` (`TransactionStateManager.transactionTopicConfigs`).
fn transactions_topic(broker: &Broker) -> pb::CreatableTopic {
    let (s, factor_key) =
        (&broker.settings.transaction, "transaction.state.log.replication.factor");
    let min_isr = internal_min_isr(broker, factor_key, Some("transaction.state.log.min.isr"));
    let configs = [
        ("unclean.leader.election.enable", "false"),
        ("compression.type", "uncompressed"),
        ("cleanup.policy", "compact"),
        ("segment.bytes", &s.segment_bytes.to_string()),
    ];
    internal_topic(broker, "__transaction_state", s.partitions, factor_key, min_isr, &configs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_said_once_and_tried_again_ever_later() {
        let (creations, start) = (Creations::default(), Instant::now());
        let (mut now, mut requested, mut logged) = (start, 0, 0);
        while now < start + Duration::from_secs(300) {
            if creations.is_due("t", 1, now) {
                requested += 1;
                logged += usize::from(creations.ended("t", Some("too few brokers"), 1, now));
            }
            now += Duration::from_millis(1);
        }
        assert_eq!((logged, requested), (1, 18));
        assert!(creations.is_due("t", 2, now), "a broker came");
        assert!(creations.ended("t", Some("another reason"), 2, now));
        assert!(!creations.ended("t", None, 2, now) && creations.is_due("t", 2, now));
    }

    #[test]
    fn clients_cannot_fill_memory_with_names() {
        let (creations, now) = (Creations::default(), Instant::now());
        for n in 0..REMEMBERED_MAX * 2 {
            creations.ended(&n.to_string(), Some("no"), 1, now);
        }
        assert_eq!(creations.failed().len(), REMEMBERED_MAX);
    }
}
