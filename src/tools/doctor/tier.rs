//! Tiered storage: each broker writes, reads and deletes an object, and tells what has failed.

use std::collections::BTreeSet;

use super::Finding;
use vltava_client::admin::{Admin, AdminError};

/// An upload that is due for so long is stuck.
const LAG_SECONDS_MAX: i64 = 900;

pub(super) async fn examine(client: &mut Admin) -> Result<Vec<Finding>, AdminError> {
    let (mut out, mut urls) = (Vec::new(), BTreeSet::new());
    for (id, state) in client.tier_states(true).await? {
        // Older versions lack the API, and the other checks report a broker that is down.
        let Ok(state) = state else { continue };
        urls.insert(state.url);
        if !state.problem.is_empty() {
            out.push(Finding::new(format!("broker {id} cannot use its bucket"), &state.problem));
        }
        for topic in state.topics {
            if !topic.problems.is_empty() && state.problem.is_empty() {
                let what = format!("tiered storage of topic {} fails on broker {id}", topic.name);
                out.extend(topic.problems.iter().map(|why| Finding::new(&what, why)));
            } else if topic.lag_seconds > LAG_SECONDS_MAX {
                let what = format!(
                    "broker {id} has {} segments of topic {} that have waited {} s for their \
                     upload",
                    topic.lag_segments, topic.name, topic.lag_seconds
                );
                out.push(Finding::new(
                    what,
                    "look for a hanging transaction, and at \
                     remote.log.manager.copy.max.bytes.per.second",
                ));
            }
        }
    }
    if urls.len() > 1 {
        out.push(Finding::new(
            format!("the brokers have different buckets: {urls:?}"),
            "give all the same vltava.remote.storage.url",
        ));
    }
    Ok(out)
}
