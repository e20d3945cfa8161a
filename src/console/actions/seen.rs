//! The topic as a form has shown it. The form carries this, and acts on nothing else: not on a new
//! topic of that name, and not on records that came later.

use std::{collections::BTreeSet, time::Duration};

use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    Action, Call,
    topics::{existing, require_leaders},
};
use crate::{
    Page, Viewer,
    admin::{
        AdminError,
        partitions::{EARLIEST, LATEST, TopicPartition, found},
    },
    cluster::unavailable,
    layout::{count, number},
    metadata::acls::{Operation, ResourceKind},
    query::Query,
    wire::api::metadata::MetadataResponseTopic,
};

/// The hidden field.
pub(super) const FIELD: &str = "seen";
/// In the link to a form: the id of the topic on the page that has the link.
pub(crate) const TOPIC_ID: &str = "topic-id";
/// With the limit of the action itself, it stays below that of the HTTP listener.
const LOOKUP_WITHIN: Duration = Duration::from_secs(8);

/// What a form is bound to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Binding {
    /// It names no existing topic, or its preview has the ids.
    None,
    /// The id of the topic in the field `topic`.
    Topic,
    /// That, and the end offsets.
    Records,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Seen {
    pub(super) name: String,
    pub(super) id: String,
    /// Each partition with its end offset; only for [`Binding::Records`].
    pub(super) ends: Vec<(i32, i64)>,
    records: i64,
}

fn replaced(name: &str) -> AdminError {
    AdminError::Usage(format!(
        "Nothing was changed: {name} was deleted and created again since you saw it. \
         Open the new one under Topics."
    ))
}

impl Seen {
    /// `None` also if the user has typed another name since.
    pub(super) fn of(input: &Query) -> Option<Self> {
        let seen: Self = serde_json::from_str(input.get(FIELD)).ok()?;
        (seen.name == input.get("topic")).then_some(seen)
    }

    pub(super) fn show(&self) -> Markup {
        html! { p.quiet {
            "This form is for " (self.name) " with the id " (self.id) "."
            @if !self.ends.is_empty() {
                " It deletes up to " (number(self.records)) " records in "
                (count(self.ends.len(), "partition")) ", and none that arrive from now on."
            }
        } }
    }
}

impl Action {
    /// Whether the user has yet to see the topic that `input` names.
    pub(super) fn lacks_binding(&self, input: &Query) -> bool {
        self.binding != Binding::None && input.given("topic").is_some() && Seen::of(input).is_none()
    }
}

impl Page {
    /// Looks the topic up, and puts it into `input`.
    pub(super) async fn bind(
        &self,
        viewer: &Viewer,
        action: &Action,
        input: &mut Query,
    ) -> Result<(), AdminError> {
        let name = input.get("topic");
        viewer.require(Operation::Describe, ResourceKind::Topic, name)?;
        let late = |_| Err(unavailable("The brokers did not respond in time.".to_owned()));
        let lookup = timeout(LOOKUP_WITHIN, Box::pin(self.look_up(name, action.binding)));
        let seen = lookup.await.unwrap_or_else(late)?;

        if input.given(TOPIC_ID).is_some_and(|id| id != seen.id) {
            return Err(replaced(name));
        }
        input.set(FIELD, &serde_json::json!(seen).to_string());
        Ok(())
    }

    async fn look_up(&self, name: &str, binding: Binding) -> Result<Seen, AdminError> {
        let mut admin = self.admin()?;
        let topic = existing(&mut admin, name).await?;
        let id = topic.topic_id.to_string();
        let mut seen = Seen { name: name.to_owned(), id, ends: Vec::new(), records: 0 };
        if binding != Binding::Records {
            return Ok(seen);
        }

        require_leaders(&topic)?;
        let all: BTreeSet<_> =
            topic.partitions.iter().map(|p| TopicPartition::new(name, p.partition_index)).collect();
        let starts = found(admin.offsets(&all, EARLIEST).await?)?;
        let ends = found(admin.offsets(&all, LATEST).await?)?;
        seen.records = ends.values().zip(starts.values()).map(|(end, start)| end - start).sum();
        seen.ends = ends.into_iter().map(|(tp, end)| (tp.partition, end)).collect();
        Ok(seen)
    }
}

impl Call<'_> {
    /// The form's topic, if it is still the one that the user saw. Of the requests that follow, only
    /// DeleteTopics can carry the id, so call this last.
    pub(super) async fn seen_topic(&mut self) -> Result<(MetadataResponseTopic, Seen), AdminError> {
        let seen = Seen::of(self.input).ok_or_else(|| AdminError::usage("Topic is required."))?;
        let topic = self.topic(&seen.name).await?;
        if topic.topic_id.to_string() != seen.id {
            return Err(replaced(&seen.name));
        }
        Ok((topic, seen))
    }
}
