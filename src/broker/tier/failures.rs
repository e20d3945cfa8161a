//! The downloads that have failed lately, for the log and `vltava doctor`.

use std::collections::BTreeMap;

use super::{REPAIR_COMMAND, cache::Id, names};
use crate::{
    base::{Mono, Offset},
    metadata::tiers::{Head, Key},
    net::bucket::StoreError,
};

const LOG_EVERY_MS: i64 = 10_000;
/// A failure is reported for so long, unless the same download succeeds.
const LASTS_MS: i64 = 600_000;
const OBJECTS_MAX: usize = 1000;

#[derive(Debug)]
struct Failure {
    at: Mono,
    chunk: Option<usize>,
    /// The offset after the records that cannot be read.
    end: Offset,
    text: String,
}

#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The last request that failed, if none has succeeded since.
    request: Option<(Mono, String)>,
    request_logged: Option<Mono>,
    /// Missing and corrupt objects, by partition, and segment id or list name.
    objects: BTreeMap<(Key, String), Failure>,
}

impl Failures {
    pub(super) fn succeeded(&mut self, key: Key, (name, chunk): &Id) {
        self.request = None;
        let object = (key, name.clone());
        if self.objects.get(&object).is_some_and(|failure| failure.chunk == *chunk) {
            self.objects.remove(&object);
        }
    }

    /// The records up to `end` need the item `id`. Returns what is to be logged.
    pub(super) fn failed(
        &mut self,
        (key, id, end): (Key, &Id, Offset),
        error: &StoreError,
        now: Mono,
    ) -> Option<String> {
        let is_due =
            |logged: Option<Mono>| logged.is_none_or(|at| at.after_ms(LOG_EVERY_MS) <= now);
        if error.is_request_failure() {
            self.request = Some((now, error.to_string()));
            is_due(self.request_logged).then(|| self.request_logged = Some(now))?;
            return Some(error.to_string());
        }
        let object = (key, id.0.clone());
        is_due(self.objects.get(&object).map(|failure| failure.at)).then_some(())?;
        if self.objects.len() >= OBJECTS_MAX {
            self.objects.pop_first();
        }
        let text = format!(
            "{error}: put it back, or give up its records, which end before offset {end} of \
             partition {}, with `{REPAIR_COMMAND} --skip`",
            key.1
        );
        self.objects.insert(object, Failure { at: now, chunk: id.1, end, text: text.clone() });
        Some(text)
    }

    pub(super) fn of_requests(&self, now: Mono) -> Option<String> {
        let recent = self.request.as_ref().filter(|(at, _)| now < at.after_ms(LASTS_MS));
        recent.map(|(_, text)| text.clone())
    }

    pub(super) fn names(&self, key: Key, now: Mono) -> Vec<String> {
        let own =
            self.objects.iter().filter(|((of, _), f)| *of == key && now < f.at.after_ms(LASTS_MS));
        own.map(|((_, name), _)| name.clone()).collect()
    }

    pub(super) fn forget(&mut self, key: Key) {
        self.objects.retain(|(of, _), _| *of != key);
    }

    /// Those of the objects that `head` still needs.
    pub(super) fn of_partition(&self, key: Key, head: &Head, now: Mono) -> Vec<String> {
        let own = self.objects.range((key, String::new())..).take_while(|((of, _), _)| *of == key);
        let counts = |((_, name), failure): &(&(Key, String), &Failure)| {
            let is_needed =
                failure.end > head.start && (!names::is_root(name) || *name == head.root);
            is_needed && now < failure.at.after_ms(LASTS_MS)
        };
        own.filter(counts).map(|(_, failure)| failure.text.clone()).collect()
    }
}
