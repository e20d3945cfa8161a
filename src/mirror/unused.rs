//! Whether producers have used the cluster that is to become a mirror.
//!
//! Both clusters count producer ids from 0. Later ids begin above the source's, but an earlier
//! producer keeps its own. After the switch, its batch could pass for a duplicate of a copied one.

use std::collections::BTreeSet;

use crate::{
    admin::{Admin, AdminError, partitions::TopicPartition},
    named, reads, schemas,
    wire::api::{metadata::MetadataResponse, txn::ListTransactionsRequest},
};

/// What shows that producers use `cluster`, which has this `metadata`; `None` if nothing does.
///
/// # Errors
/// See [`AdminError`].
pub async fn evidence_of_use(
    cluster: &mut Admin,
    metadata: &MetadataResponse,
) -> Result<Option<String>, AdminError> {
    // Whoever writes to these topics writes to no other.
    let registry = schemas::topic_of(cluster).await;
    let mut partitions = BTreeSet::new();
    for topic in metadata.topics.iter().filter(|topic| !topic.is_internal) {
        let Some(name) = topic.name.as_ref().filter(|name| **name != registry) else { continue };
        partitions
            .extend(topic.partitions.iter().map(|p| TopicPartition::new(name, p.partition_index)));
    }

    let producers = reads::producers(cluster, &partitions).await?;
    let written = producers.into_iter().filter(|(_, producers)| !producers.is_empty());
    let mut topics: Vec<String> = written.map(|(partition, _)| partition.topic).collect();
    topics.dedup();
    if !topics.is_empty() {
        return Ok(Some(format!("idempotent producers have written to {}", named(&topics))));
    }

    let listed = cluster.call_coordinators(&ListTransactionsRequest::default()).await?;
    let states = listed.complete()?.into_values().flat_map(|r| r.transaction_states);
    let ids: Vec<String> = states.map(|state| state.transactional_id).collect();
    Ok((!ids.is_empty()).then(|| format!("it has the transactional ids {}", named(&ids))))
}
