//! The schema registry's topic in a mirror of selected topics.
//!
//! Records name their schema by id. A registry that starts without the source's topic gives those
//! ids to other schemas, and the copied records are then decoded wrongly, without an error. So
//! `mirror create` adds that topic to the pattern, and a mirror that lacks it says so.

use std::collections::BTreeSet;

use super::holders::value;
use crate::{
    admin::{Admin, configs::Kind},
    config::registry::LISTENER,
    wire::api::{configs::DescribeConfigsResourceResult as Entry, metadata::MetadataResponse},
};

const TOPIC_KEY: &str = "vltava.registry.topic";
/// Also that of Confluent's registry, Karapace and Redpanda.
const DEFAULT_TOPIC: &str = "_schemas";

/// The name of the registry's topic, on a broker with these configs.
pub(crate) fn topic(broker: &[Entry]) -> &str {
    value(broker, TOPIC_KEY).map_or(DEFAULT_TOPIC, str::trim)
}

/// The same in the cluster of `admin`; the default if its brokers' configs cannot be read, which
/// `promote` reports.
pub async fn topic_of(admin: &mut Admin) -> String {
    let entries = async {
        let broker = admin.describe_cluster(false).await.ok()?.brokers.first()?.broker_id;
        admin.configs(Kind::Broker, &broker.to_string(), false).await.ok()
    };
    topic(&entries.await.unwrap_or_default()).to_owned()
}

/// The pattern `topics`, extended to select the topic `name`.
pub fn pattern_with(topics: &str, name: &str) -> String {
    format!("{}|{}", topics.trim().trim_matches(['"', '\'']), name.replace('.', r"\."))
}

/// Why a registry on the brokers `here` would reuse ids of the one on the brokers `there`, if it
/// would. Of the topics of `source`, those in `copied` are mirrored to `copy`.
pub(crate) fn collision<'a>(
    there: impl IntoIterator<Item = &'a Vec<Entry>>,
    here: impl IntoIterator<Item = &'a Vec<Entry>>,
    (source, copy): (&MetadataResponse, &MetadataResponse),
    copied: &BTreeSet<String>,
) -> Option<String> {
    let serves = |broker: &&Vec<Entry>| value(broker, LISTENER).is_some_and(|at| !at.is_empty());
    let theirs = there.into_iter().next().map_or(DEFAULT_TOPIC, |broker| topic(broker));
    let has_it = |cluster: &MetadataResponse| {
        cluster.topics.iter().any(|t| t.name.as_deref() == Some(theirs))
    };
    // A registry that runs beside the brokers shows only by its topic.
    let built_in = here.into_iter().find(serves).map(|broker| topic(broker));
    let ours = built_in.or_else(|| has_it(copy).then_some(theirs)).filter(|_| has_it(source))?;

    let (cause, fix) = if !copied.contains(theirs) {
        (format!("topic {theirs} is not mirrored"), "add it to vltava.mirror.topics".to_owned())
    } else if ours != theirs {
        (format!("{TOPIC_KEY} is {ours} here"), format!("set it to {theirs}"))
    } else {
        return None;
    };
    Some(format!(
        "{cause}, so the schema registry here would give the ids in the copied records to other \
         schemas: {fix}, or run vltava schemas import before anything is registered here, and \
         promote with --accept-differences"
    ))
}
