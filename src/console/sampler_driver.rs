//! Looks at all brokers, topics and groups every few seconds, for the plots.

use std::time::Duration;

use super::{
    Page, Viewer,
    cluster::{Cluster, select_leaders},
    history::{SERIES_MAX, Sample},
    lag::{Group, add_lags, visible_groups},
};
use crate::{
    admin::{AdminError, partitions::LATEST},
    now_ms,
};

/// How long until the next look. The first ones follow soon, so that there is something to see.
const PAUSE: Duration = Duration::from_secs(10);
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const FIRST_LOOKS: usize = 15;
/// With more partitions, only the first are looked at, and rates are lower bounds.
const PARTITIONS_MAX: usize = 50_000;

impl Page {
    /// Samples until it is dropped. A query that fails is retried the next time.
    pub async fn keep_sampling(&self) {
        let mut pauses = std::iter::repeat_n(FIRST_PAUSE, FIRST_LOOKS);
        loop {
            if let Ok((at, sample)) = Box::pin(self.sample()).await {
                self.with_history(|history| history.note(at, sample));
            }
            tokio::time::sleep(pauses.next().unwrap_or(PAUSE)).await;
        }
    }

    async fn sample(&self) -> Result<(i64, Sample), AdminError> {
        let (cluster, mut sample) = (Cluster::open_patiently(self).await?, Sample::default());
        let (mut first, has_more) = cluster.first_leaders(PARTITIONS_MAX).await?;
        let at = now_ms();
        let ends = cluster.report_offsets(&select_leaders(&first), LATEST, 0).await;
        for (tp, (leader, _)) in &first {
            let end = ends.get(*leader, &tp.topic, tp.partition).filter(|end| *end >= 0);
            sample.ends.entry(tp.topic.clone()).or_default().push(end);
        }
        if let Some(mut last) = sample.ends.last_entry().filter(|_| has_more) {
            // Stands for all that were left out, and makes the total a lower bound.
            last.get_mut().push(None);
        }
        let mut groups = visible_groups(&cluster, &Viewer::unrestricted()).await?;
        add_lags(&cluster, &mut groups).await?;
        for group in groups.into_iter().filter(Group::has_lag) {
            sample.lags.insert(group.id.clone(), group.lag());
            let topics = group.positions.into_keys().map(|tp| tp.topic).collect();
            sample.group_topics.insert(group.id, topics);
        }

        // Sizes come last, so that a slow disk leaves the other values known. A topic of which
        // partitions were left out gets none.
        let sized = SERIES_MAX.min(sample.ends.len().saturating_sub(has_more.into()));
        if let Some(beyond) = sample.ends.keys().nth(sized) {
            first.retain(|tp, _| tp.topic < *beyond);
        }
        let sizes = cluster.sizes(Some(select_leaders(&first))).await;
        for (tp, (leader, _)) in first {
            let sum = sample.sizes.entry(tp.topic.clone()).or_default();
            *sum = *sum + sizes.get(leader, &tp.topic, tp.partition).into();
        }
        Ok((at, sample))
    }
}
