//! Lists that the running brokers give lack what only the others know. Kafka's tools do not say so, and
//! ours keep their output; but with `--output json` such a list is a failure, and so is any change that
//! relies on it.

use std::collections::BTreeSet;

use crate::{
    admin::{Admin, AdminError},
    base::ErrorCode,
    output::{incomplete, is_strict},
};

const OFFSETS: &str = "__consumer_offsets";

/// For a list of groups.
pub(crate) async fn of_groups(admin: &mut Admin) -> Result<(), AdminError> {
    if is_strict() { of_coordinators(admin, OFFSETS).await } else { Ok(()) }
}

/// For a change of all groups, besides [`of_groups`] for their list.
pub(crate) async fn of_change(admin: &mut Admin) -> Result<(), AdminError> {
    if is_strict() { Ok(()) } else { of_coordinators(admin, OFFSETS).await }
}

/// For a list of transactions.
pub(crate) async fn of_transactions(admin: &mut Admin) -> Result<(), AdminError> {
    if is_strict() { of_coordinators(admin, "__transaction_state").await } else { Ok(()) }
}

async fn of_coordinators(admin: &mut Admin, name: &str) -> Result<(), AdminError> {
    for topic in admin.metadata(Some(&[name].into())).await?.topics {
        if topic.partitions.iter().any(|partition| partition.leader_id < 0) {
            incomplete(&format!("a partition of {name} is offline, and so is its coordinator"));
        } else if topic.error_code == ErrorCode::TopicAuthorizationFailed
            && admin.describe_cluster(true).await?.brokers.iter().any(|broker| broker.is_fenced)
        {
            incomplete(&format!(
                "a broker is down, and without Describe on {name} it is unknown whether a \
                 coordinator is too"
            ));
        }
    }
    Ok(())
}

/// For a list from the brokers that have replicas of `topics`, or of any topic.
pub(crate) async fn of_brokers(
    admin: &mut Admin,
    topics: Option<&BTreeSet<&str>>,
) -> Result<(), AdminError> {
    if !is_strict() {
        return Ok(());
    }

    // The cluster does not list a broker that is down, but the replicas still name it.
    let metadata = admin.metadata(topics).await?;
    let running = metadata.brokers.iter().map(|broker| broker.node_id).collect();
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let holders: BTreeSet<i32> = partitions.flat_map(|p| &p.replica_nodes).copied().collect();
    for broker in holders.difference(&running) {
        incomplete(&format!("broker {broker} has replicas, and is down"));
    }
    Ok(())
}
