//! The configs of a topic as each broker with a replica of it has them.
//!
//! A topic inherits most configs from its broker, and brokers may disagree. DescribeConfigs returns
//! the view of whichever broker is queried, even one that has no replica. So every holder is
//! queried, and one that does not respond is recorded as missing, not as agreeing.
//!
//! Where holders disagree, [`Described::merged`] takes the value that keeps most. A mirror topic
//! has one value for all its replicas, and too much data is the error that can be corrected.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    admin::{Admin, AdminError, configs::Kind},
    base::ErrorCode,
    config::{ConfigSource, topic::keeping_most},
    wire::api::{
        configs::{
            DescribeConfigsRequest, DescribeConfigsResource,
            DescribeConfigsResourceResult as Entry, DescribeConfigsResult,
        },
        metadata::MetadataResponse,
    },
};

/// Topics in one DescribeConfigs request.
pub(super) const TOPICS_AT_ONCE: usize = 500;
const POLICY: &str = "cleanup.policy";

/// The configs of one topic.
#[derive(Debug, Default)]
pub(super) struct Described {
    pub(super) by_broker: BTreeMap<i32, Vec<Entry>>,
    /// Brokers with a replica that did not describe it.
    pub(super) missing: BTreeSet<i32>,
    /// Those of `missing` that responded, and do not know it: it was just created or deleted.
    pub(super) unaware: BTreeSet<i32>,
}

/// The address of each running broker.
pub(super) fn addresses(cluster: &MetadataResponse) -> BTreeMap<i32, (String, u16)> {
    let all = cluster.brokers.iter();
    all.filter_map(|b| Some((b.node_id, (b.host.clone(), u16::try_from(b.port).ok()?)))).collect()
}

/// Queries the holders of those of `names` that `cluster` has.
pub(super) async fn describe(
    admin: &mut Admin,
    cluster: &MetadataResponse,
    names: &BTreeSet<String>,
) -> Result<BTreeMap<String, Described>, AdminError> {
    let (mut all, mut held) = (BTreeMap::new(), BTreeMap::<i32, Vec<&String>>::new());
    for topic in &cluster.topics {
        let Some(name) = topic.name.as_ref().filter(|name| names.contains(*name)) else { continue };
        let missing: BTreeSet<_> =
            topic.partitions.iter().flat_map(|p| &p.replica_nodes).copied().collect();
        missing.iter().for_each(|id| held.entry(*id).or_default().push(name));
        all.insert(name.clone(), Described { missing, ..Described::default() });
    }
    for (id, address) in addresses(cluster) {
        for names in held.remove(&id).unwrap_or_default().chunks(TOPICS_AT_ONCE) {
            let resource = |name: &&String| DescribeConfigsResource {
                resource_type: Kind::Topic as i8,
                resource_name: (*name).clone(),
                configuration_keys: None,
            };
            let resources = names.iter().map(resource).collect();
            let request = DescribeConfigsRequest { resources, ..Default::default() };
            let response = match admin.call_node(&address, &request).await {
                Err(AdminError::NoNode { .. }) => break,
                response => response?,
            };
            for result in response.results {
                if let Some(topic) = all.get_mut(&result.resource_name) {
                    topic.record(id, result)?;
                }
            }
        }
    }
    Ok(all)
}

pub(super) fn value<'a>(entries: &'a [Entry], key: &str) -> Option<&'a str> {
    entries.iter().find(|entry| entry.name == key)?.value.as_deref()
}

pub(super) fn is_own(entry: &Entry) -> bool {
    entry.config_source == ConfigSource::Topic.code()
}

impl Described {
    /// Records the `result` of broker `id`.
    fn record(&mut self, id: i32, result: DescribeConfigsResult) -> Result<(), AdminError> {
        if result.error_code == ErrorCode::UnknownTopicOrPartition {
            self.unaware.insert(id);
            return Ok(());
        }

        AdminError::check(result.error_code, result.error_message)?;
        self.missing.remove(&id);
        self.by_broker.insert(id, result.configs);
        Ok(())
    }

    /// Whether a holder is down, or has not responded.
    pub(super) fn has_silent_holder(&self) -> bool {
        !self.missing.is_subset(&self.unaware)
    }

    /// One value for each key; `None` if no holder has responded. While a holder is missing, the
    /// values `so_far` stand in for it.
    pub(super) fn merged(&self, so_far: &[Entry]) -> Option<Vec<Entry>> {
        let mut holders = self.by_broker.values();
        // The topic's own configs come from one broker, so that a change is seen whole or not at all.
        let mut merged = holders.next()?.clone();
        let stand_in = so_far.iter().filter(|_| !self.missing.is_empty());
        for other in holders.flatten().filter(|entry| !is_own(entry)).chain(stand_in) {
            let Some(entry) = merged.iter_mut().find(|e| e.name == other.name && !is_own(e)) else {
                continue;
            };
            if let Some((a, b)) = entry.value.as_deref().zip(other.value.as_deref()) {
                entry.value = Some(keeping_most(&entry.name, a, b));
            }
        }
        Some(merged)
    }

    /// The shortest `delete.retention.ms` of the holders that compact the topic, if any does.
    pub(super) fn tombstone_retention_ms(&self) -> Option<i64> {
        let compacts = |entries: &&Vec<Entry>| {
            value(entries, POLICY).is_some_and(|policy| policy.contains("compact"))
        };
        let retention = |entries: &Vec<Entry>| {
            value(entries, "delete.retention.ms").and_then(|ms| ms.parse().ok()).unwrap_or(0)
        };
        self.by_broker.values().filter(compacts).map(retention).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_that_has_not_heard_of_a_new_topic_is_not_silent() {
        let unknown = || DescribeConfigsResult {
            error_code: ErrorCode::UnknownTopicOrPartition,
            ..Default::default()
        };
        let mut topic = Described { missing: [1, 2].into(), ..Described::default() };

        topic.record(1, unknown()).unwrap();
        assert!(topic.has_silent_holder());

        topic.record(2, unknown()).unwrap();
        assert!(!topic.has_silent_holder());
        assert_eq!(topic.merged(&[]), None);
    }

    #[test]
    fn a_missing_holder_does_not_lower_what_was_copied() {
        let retention = |ms: &str| {
            let (name, value) = ("retention.ms".to_owned(), Some(ms.to_owned()));
            vec![Entry { name, value, ..Default::default() }]
        };
        let mut topic = Described {
            by_broker: [(2, retention("5"))].into(),
            missing: [1].into(),
            ..Described::default()
        };
        assert_eq!(topic.merged(&retention("-1")), Some(retention("-1")));
        topic.missing.clear();
        assert_eq!(topic.merged(&retention("-1")), Some(retention("5")));
        assert_eq!(Described::default().merged(&retention("-1")), None);
    }
}
