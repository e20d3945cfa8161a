//! `promote --fence`: topic configs that make the source reject every record. Unlike an ACL they need no
//! authorizer, and hold for super users too. Uses `admin`.
//!
//! The command lifts the fence itself only if the promotion is known to have failed.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    configs::{self, Values},
    copier::copies,
    remote::Remote,
    schemas,
};
use crate::{
    admin::{
        Admin, AdminError,
        configs::{Change, Kind},
    },
    config::ConfigSource,
};

/// A transaction marker has 78 bytes and is never compressed, so open transactions can still end. A
/// batch with a record is larger once the broker has compressed it.
const FENCE: [(&str, &str); 2] = [("max.message.bytes", "78"), ("compression.type", "gzip")];

/// Whether a topic with these configs is fenced.
pub(crate) fn is_set(values: &Values) -> bool {
    FENCE.iter().all(|(key, value)| values.get(*key).is_some_and(|set| set == value))
}

/// Whether the fence overwrites this config.
pub(crate) fn has_key(name: &str) -> bool {
    FENCE.iter().any(|(key, _)| *key == name)
}

/// The fenced topics of a source, each with the changes that lift its fence.
#[derive(Debug)]
pub struct Fence {
    source: Admin,
    undo: BTreeMap<String, Vec<Change>>,
}

impl Fence {
    pub const fn new(source: Admin) -> Self {
        Self { source, undo: BTreeMap::new() }
    }

    /// Fences the source of each copy. After an error, [`Fence::lift`] undoes what was done.
    pub async fn set(&mut self, here: &mut Admin) -> Result<(), AdminError> {
        // Topic ids show below whether it is the source.
        let mut remote = Remote::new(self.source.manager());
        let view = remote.view(None).await;
        let mut view = view.map_err(|e| AdminError::usage(e.to_string()))?;

        let there = view.metadata();
        let known = here.metadata(None).await?;
        let copies = copies(here, &known).await?;
        let ids: BTreeSet<_> = known.topics.iter().map(|t| t.topic_id).collect();
        let shared = there.topics.iter().filter(|t| ids.contains(&t.topic_id));
        let mut names: BTreeSet<_> = shared.filter_map(|t| t.name.clone()).collect();
        names.retain(|name| copies.contains(name));

        // The topics that stay at the source still need its schema registry.
        let mut all = there.topics.iter().filter_map(|t| t.name.as_ref());
        if all.any(|name| !name.starts_with("__") && !names.contains(name)) {
            names.remove(&schemas::topic_of(here).await);
        }

        // The promotion reports the gaps.
        let described = view.topic_configs(&names).await?.accept(&mut Vec::new());
        let own = configs::describe(here, &names.into_iter().collect::<Vec<_>>()).await?;
        for (name, topic) in described {
            let merged = topic.merged(own.get(&name).map_or(&[], Vec::as_slice));
            let mut entries = merged.ok_or_else(|| {
                AdminError::usage(format!("no broker with a replica of {name} responds"))
            })?;
            entries.retain(|e| has_key(&e.name));
            let values: Values =
                entries.iter().filter_map(|e| Some((e.name.clone(), e.value.clone()?))).collect();
            if is_set(&values) {
                continue;
            }
            // The fence hides these values from the copier, which may not have seen the newest.
            let copied = own.get(&name).into_iter().flatten();
            let stale = copied.filter_map(|e| Some((e, values.get(&e.name)?)));
            let stale = stale.filter(|(e, value)| e.value.as_ref() != Some(*value));
            let stale: Vec<Change> =
                stale.map(|(e, value)| (e.name.clone(), Some(value.clone()))).collect();
            if !stale.is_empty() {
                here.alter_configs(Kind::Topic, [(name.clone(), stale)]).await?;
            }
            let fence = FENCE.map(|(key, value)| (key.to_owned(), Some(value.to_owned())));
            let done =
                self.source.alter_configs(Kind::Topic, [(name.clone(), fence.to_vec())]).await;
            // Without a response it may have been applied.
            if !matches!(done, Err(AdminError::Rejected { .. })) {
                let is_own = |source| source == ConfigSource::Topic.code();
                let undo = entries
                    .into_iter()
                    .map(|e| (e.name, e.value.filter(|_| is_own(e.config_source))));
                self.undo.insert(name, undo.collect());
            }
            done?;
        }
        Ok(())
    }

    /// Gives the topics their configs back.
    pub async fn lift(&mut self) -> Result<(), AdminError> {
        self.source.alter_configs(Kind::Topic, self.undo.clone()).await
    }

    /// How to lift the fence by hand.
    pub fn instructions(&self) -> String {
        let mut out = format!(
            "The source has a fence on {}. To lift a fence: kafka-configs.sh --alter --topic \
             NAME --delete-config max.message.bytes,compression.type",
            super::topic_count(self.undo.len())
        );
        for (topic, undo) in &self.undo {
            for (key, value) in undo.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)))
            {
                out += &format!("\n  then for {topic}: --add-config {key}={value}");
            }
        }
        out
    }
}
