//! What a mirror lacks or cannot see, as it stores that for `status` and `doctor`, and for a `failover`,
//! which cannot query the source.
//!
//! A round is slowest while the source is degraded, since its requests time out. So the degraded
//! partitions come from the source's metadata alone, each time that it is read.

use std::collections::BTreeMap;

use vltava_client::pattern::TopicPattern;

use super::{
    holders::Described,
    named, plan,
    state::{self, NOT_COPIED, STOPPED, UNSEEN},
    view::{Gap, View, min_isr},
};
use crate::{
    admin::{Admin, AdminError},
    config::mirror::LATE,
};

#[derive(Debug, Default)]
pub(crate) struct Shortfalls {
    /// A line for each topic that is not mirrored.
    pub(crate) left_out: Vec<String>,
    /// What the last copy of ACLs, quotas and policies could not see.
    pub(crate) topic_gaps: Vec<Gap>,
    /// The same for the groups.
    pub(crate) group_gaps: Vec<Gap>,
    /// The topics that the source's ACLs hide.
    hidden_topics: Option<String>,
    /// Why ACLs, quotas, policies or configs were not copied, a line each.
    pub(crate) failures: Vec<String>,
    /// The groups whose offsets the source does not show.
    pub(crate) denied_groups: Vec<String>,
    /// Why schema ids would be given out twice.
    pub(crate) schema_collision: Option<String>,
    /// Of each copied topic at the source.
    min_isr: BTreeMap<String, usize>,
    /// The value of `LATE`, once it is known.
    stored: Option<String>,
}

impl Shortfalls {
    pub(crate) const fn has_published(&self) -> bool {
        self.stored.is_some()
    }

    /// Takes the configs of all copied topics.
    pub(crate) fn note_configs(&mut self, described: &BTreeMap<String, Described>) {
        let strictest = |topic: &Described| topic.by_broker.values().map(|all| min_isr(all)).max();
        let known = described.iter().map(|(name, topic)| (name.clone(), strictest(topic)));
        self.min_isr = known.map(|(name, count)| (name, count.unwrap_or(usize::MAX))).collect();
    }

    /// Looks for topics that match `pattern`, and that the ACLs of the source hide.
    pub(crate) async fn find_hidden_topics(
        &mut self,
        source: &mut View<'_>,
        pattern: &TopicPattern,
        has_authorizer: bool,
    ) {
        if !has_authorizer {
            self.hidden_topics = None;
            return;
        }

        self.hidden_topics =
            match source.hidden_topics(|name| plan::is_selected(name, pattern)).await {
                Ok(hidden) => {
                    let hidden = Vec::from_iter(hidden.accept(&mut Vec::new()));
                    (!hidden.is_empty()).then(|| {
                        format!("topics {}: grant the mirror's user Read on them", named(&hidden))
                    })
                }
                Err(e @ AdminError::Rejected { .. }) => {
                    Some(format!("perhaps topics that ACLs hide, which cannot be listed: {e}"))
                }
                // What was last found still holds.
                Err(_) => return,
            };
    }

    /// Stores the lines if they have changed, and returns them.
    pub(crate) async fn publish(
        &mut self,
        source: &View<'_>,
        here: &mut Admin,
    ) -> Result<Vec<String>, AdminError> {
        let degraded = source.degraded(&self.min_isr);
        let gaps = degraded.iter().chain(&self.topic_gaps).chain(&self.group_gaps);
        let unseen = gaps.filter_map(|gap| match gap {
            Gap::Failure(line) => Some(format!("{UNSEEN}{line}")),
            Gap::Unchecked(_) => None,
        });

        let groups = (!self.denied_groups.is_empty()).then(|| {
            let groups = named(&self.denied_groups);
            format!("the offsets of groups {groups}: grant the mirror's user Describe on them")
        });
        let not_copied = self.failures.iter().chain(&self.hidden_topics).chain(&groups);
        let not_copied =
            not_copied.chain(&self.schema_collision).map(|why| format!("{NOT_COPIED}{why}"));

        let mut lines = self.left_out.clone();
        lines.extend(not_copied.chain(unseen));
        self.store(here, &lines).await?;
        Ok(lines)
    }

    /// Stores that another cluster has the source's address.
    pub(crate) async fn publish_stop(
        &mut self,
        here: &mut Admin,
        why: &str,
    ) -> Result<(), AdminError> {
        self.store(here, &[format!("{STOPPED}{why}")]).await
    }

    async fn store(&mut self, here: &mut Admin, lines: &[String]) -> Result<(), AdminError> {
        let text = state::report(lines.iter().cloned());
        let stored = match self.stored.take() {
            Some(stored) => stored,
            None => state::settings(here).await?.remove(LATE).unwrap_or_default(),
        };

        if stored != text {
            let value = Some(text.clone()).filter(|text| !text.is_empty());
            state::change(here, [(LATE, value)]).await?;
        }
        self.stored = Some(text);
        Ok(())
    }
}
