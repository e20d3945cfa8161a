//! The registry at one offset of its log. A clone is cheap, so readers need no lock. Nothing is parsed
//! before it is needed: a log loads at the speed of its JSON.

use std::sync::{Arc, OnceLock};

use imbl::{OrdMap, OrdSet};
use serde_json::{Map, Value};

use crate::{
    base::Offset,
    document::Document,
    limits::{weigh_counter, weigh_setting, weigh_version},
    records::{Counter, Key, Record, Setting},
    schema::{
        Schema,
        frame::{Guid, SchemaId},
    },
    subject::{self, GLOBAL},
};

/// One version of a subject.
#[derive(Debug, Clone)]
pub(crate) struct Version {
    pub(crate) document: Document,
    pub(crate) guid: Guid,
    /// Digests of `Schema::identity`, plain and normalized; `None` if it does not compile.
    pub(crate) identities: OnceLock<Option<[[u8; 16]; 2]>>,
}

impl std::ops::Deref for Version {
    type Target = Document;

    fn deref(&self) -> &Document {
        &self.document
    }
}

/// A subject and a version.
type Place = (Arc<str>, i32);

#[derive(Debug, Clone, Default)]
pub(crate) struct Store {
    versions: OrdMap<Place, Arc<Version>>,
    by_id: OrdMap<(SchemaId, Place), Arc<Version>>,
    /// Each reference of `versions`: its target, and the version that has it.
    references: OrdSet<(Place, Place)>,
    settings: OrdMap<(Setting, String), Map<String, Value>>,
    counters: OrdMap<String, Counter>,
    /// The one that was written last.
    newest: Counter,
    /// The greatest `skips` and `total` of any counter. In a complete log they never decrease.
    furthest: Option<(i32, i64)>,
    /// Whether later records than the last counter that was read are known to be missing.
    lacks_end: bool,
    /// Other registries' bytes for a key. Each needs its own tombstone, or compaction revives it.
    spellings: OrdMap<Key, Vec<Vec<u8>>>,
    /// Whether another registry has written to the log.
    is_foreign: bool,
    /// The weight of all versions, settings and counters.
    bytes: usize,
}

impl Store {
    /// For reading a log that has lost records. The ids in those must not be given again.
    pub(crate) fn emptied(&self) -> Self {
        Self {
            counters: self.counters.clone(),
            newest: self.newest.clone(),
            furthest: self.furthest,
            lacks_end: self.furthest.is_some(),
            bytes: self.counters.keys().map(|context| weigh_counter(context)).sum(),
            ..Self::default()
        }
    }

    /// An estimate of its memory.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The part of that in the subjects that `is_counted` selects.
    pub(crate) fn bytes_of(&self, is_counted: impl Fn(&str) -> bool) -> usize {
        let versions = self.versions.values().filter(|version| is_counted(&version.subject));
        let settings = self.settings.iter().filter(|((_, subject), _)| is_counted(subject));
        let settings = settings.map(|((_, subject), setting)| weigh_setting(subject, setting));
        // A counter outlives its subjects, and a right to any name in a context may be one to many.
        let counters = self.counters.keys().filter(|context| is_counted(&format!("{context}_")));
        let counters = counters.map(|context| weigh_counter(context));
        versions.map(|version| weigh_version(version)).chain(settings).chain(counters).sum()
    }

    /// Returns a warning if the record gives an id to a second schema, as other registries have done.
    ///
    /// # Errors
    /// The record is malformed, and has no effect.
    pub(crate) fn apply(
        &mut self,
        offset: Offset,
        spelling: &[u8],
        value: Option<&[u8]>,
    ) -> serde_json::Result<Option<String>> {
        // Karapace has written empty tombstones.
        let value = value.filter(|value| !value.is_empty());
        let Some(key) = Key::parse(spelling, value.map(|_| offset))? else { return Ok(None) };
        if value.is_some() && key.to_bytes() != spelling {
            let known = self.spellings.entry(key.clone()).or_insert_with(|| Vec::with_capacity(1));
            known.retain(|other| other != spelling);
            known.push(spelling.to_vec());
        }
        match (key, value) {
            (Key::Schema(subject, version), Some(value)) => {
                let mut document = Document { subject, version, ..serde_json::from_slice(value)? };
                let guid = document.guid.take().and_then(|guid| guid.parse().ok());
                let guid = guid.unwrap_or_else(|| document.digest());
                // Confluent's server derives these; kept, they would double a version's memory.
                document.other.retain(|key, _| !["md5", "offset", "ts"].contains(&key.as_str()));
                document.other = document.other.into_iter().collect();
                let warning = self.rival(&document).map(|other| {
                    let Document { id, subject, .. } = &document;
                    format!(
                        "The id {id} names two schemas, of {} and of {subject}. A client that \
                         names no subject can misread its records: hard-delete the unused version",
                        other.subject
                    )
                });
                self.insert(Version { document, guid, identities: OnceLock::new() });
                return Ok(warning);
            }
            (Key::Schema(subject, version), None) => self.remove(&(subject.into(), version)),
            (Key::Setting(kind, subject), Some(value)) => {
                let mut all: Map<_, _> = serde_json::from_slice(value)?;
                all.retain(|key, v| !v.is_null() && !["subject", "offset", "ts"].contains(&&**key));
                self.remove_setting(kind, &subject);
                self.bytes += weigh_setting(&subject, &all);
                self.settings.insert((kind, subject), all);
            }
            (Key::Setting(kind, subject), None) => self.remove_setting(kind, &subject),
            (Key::DeleteSubject(subject), Some(value)) => {
                let last = serde_json::from_slice::<Document>(value)?.version;
                let live = self.versions_of(&subject).filter(|v| v.version <= last);
                for mut version in live.cloned().collect::<Vec<_>>() {
                    version.document.deleted = Some(true);
                    self.insert(version);
                }
            }
            (Key::ClearSubject(scope), Some(_)) => {
                let deleted = self.within(&scope).filter(|v| v.is_deleted());
                let places: Vec<_> = deleted.map(|v| (v.subject[..].into(), v.version)).collect();
                places.iter().for_each(|place| self.remove(place));
            }
            (Key::Counter(context), Some(value)) => {
                let new: Counter = serde_json::from_slice(value)?;
                let reached = new.total.map(|total| (new.skips, total));
                self.furthest = self.furthest.max(reached);
                self.lacks_end = reached.is_some() && reached < self.furthest;

                self.newest = new.clone();
                let counter = self.counter_mut(&context);
                *counter = Counter { id: new.id.max(counter.id), ..new };
            }
            (_, None) => {}
        }
        Ok(None)
    }

    /// The log has lost records at this point. The next counter shows whether they had ids.
    pub(crate) const fn note_gap(&mut self) {
        self.lacks_end = true;
    }

    /// Another registry has written a record.
    pub(crate) const fn note_foreign(&mut self) {
        self.is_foreign = true;
    }

    /// Whether the level of `subject` was in another registry's file, which no record shows.
    pub(crate) fn lacks_level(&self, subject: &str) -> bool {
        let has_level = |scope| {
            let config = self.setting(Setting::Config, scope);
            config.is_some_and(|config| config.contains_key("compatibilityLevel"))
        };
        self.is_foreign && ![GLOBAL, subject::split(subject).0, subject].into_iter().any(has_level)
    }

    /// Another schema with the same id. Only a few holders are compared, so that loading stays linear.
    fn rival(&self, new: &Document) -> Option<&Version> {
        let context = subject::split(&new.subject).0;
        self.with_id(SchemaId::Number(new.id), context).take(8).find(|old| {
            subject::split(&old.subject).0 == context
                && (&old.subject, old.version) != (&new.subject, new.version)
                && !old.has_content_of(new)
        })
    }

    fn counter_mut(&mut self, context: &str) -> &mut Counter {
        if !self.counters.contains_key(context) {
            self.bytes += weigh_counter(context);
        }
        self.counters.entry(context.to_owned()).or_default()
    }

    fn remove_setting(&mut self, kind: Setting, subject: &str) {
        if let Some(old) = self.settings.remove(&(kind, subject.to_owned())) {
            self.bytes -= weigh_setting(subject, &old);
        }
    }

    fn insert(&mut self, version: Version) {
        let counter = self.counter_mut(subject::split(&version.subject).0);
        counter.id = counter.id.max(version.id);
        self.bytes += weigh_version(&version);
        let place: Place = (version.subject[..].into(), version.version);
        let version = Arc::new(version);
        if let Some(old) = self.versions.insert(place.clone(), Arc::clone(&version)) {
            self.release(&old, &place);
        }
        for id in [SchemaId::Number(version.id), SchemaId::Guid(version.guid)] {
            self.by_id.insert((id, place.clone()), Arc::clone(&version));
        }
        for (subject, number) in version.targets() {
            self.references.insert(((subject.into(), number), place.clone()));
        }
    }

    fn remove(&mut self, place: &Place) {
        if let Some(old) = self.versions.remove(place) {
            self.release(&old, place);
        }
    }

    /// For a version that has left `versions`.
    fn release(&mut self, old: &Version, place: &Place) {
        self.bytes -= weigh_version(old);
        for id in [SchemaId::Number(old.id), SchemaId::Guid(old.guid)] {
            self.by_id.remove(&(id, place.clone()));
        }
        for (subject, number) in old.targets() {
            self.references.remove(&((subject.into(), number), place.clone()));
        }
    }

    pub(crate) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let others = self.spellings.get(key).into_iter().flatten().cloned();
        others.chain([key.to_bytes()]).map(|bytes| (bytes, None)).collect()
    }

    /// Whether the last counter fails to account for the log, which has `lineage` now.
    pub(crate) fn may_lack_ids(&self, lineage: &str) -> bool {
        let is_copy = !self.counters.is_empty() && self.newest.lineage.as_deref() != Some(lineage);
        let lacks_counter = self.newest.total > Some(self.total(self.newest.skips));
        is_copy || lacks_counter || self.lacks_end
    }

    /// The sum of the ids of the counters with `skips`. Earlier counters are due to skip anyway,
    /// and nodes may disagree on them, because a running node remembers those that were lost.
    pub(crate) fn total(&self, skips: i32) -> i64 {
        let current = self.counters.values().filter(|counter| counter.skips == skips);
        current.map(|counter| i64::from(counter.id)).sum()
    }

    /// How often the log may have lost ids, in any context.
    pub(crate) fn skips(&self, lineage: &str) -> i32 {
        self.newest.skips.saturating_add(self.may_lack_ids(lineage).into())
    }

    pub(crate) fn counter(&self, context: &str) -> Counter {
        self.counters.get(context).cloned().unwrap_or_default()
    }

    /// By subject and version. Like the other lists, it has the soft-deleted versions too.
    pub(crate) fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = &Version> + use<'_> {
        let prefix = Arc::<str>::from(prefix);
        let rest = self.versions.range((Arc::clone(&prefix), i32::MIN)..).map(|(_, v)| &**v);
        rest.take_while(move |version| version.subject.starts_with(&*prefix))
    }

    /// The versions of a subject, or of a context.
    pub(crate) fn within<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a Version> {
        let is_inside = move |name: &str| name == scope || subject::split(name).0 == scope;
        self.with_prefix(scope).filter(move |version| is_inside(&version.subject))
    }

    pub(crate) fn versions_of(
        &self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        let name = Arc::<str>::from(subject);
        self.versions.range((Arc::clone(&name), i32::MIN)..=(name, i32::MAX)).map(|(_, v)| &**v)
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        self.versions.get(&(subject.into(), number)).map(|version| &**version)
    }

    /// The versions with `id` in all contexts, from the subject `first` on.
    pub(crate) fn with_id(
        &self,
        id: SchemaId,
        first: &str,
    ) -> impl Iterator<Item = &Version> + use<'_> {
        let rest = self.by_id.range((id, (first.into(), i32::MIN))..);
        rest.take_while(move |((other, _), _)| *other == id).map(|(_, version)| &**version)
    }

    /// The versions that refer to `version`.
    pub(crate) fn referrers(&self, version: &Version) -> impl Iterator<Item = &Version> + use<'_> {
        let target: Place = (version.subject[..].into(), version.version);
        let rest = self.references.range((target.clone(), (Arc::default(), i32::MIN))..);
        let own = rest.take_while(move |(other, _)| *other == target);
        own.filter_map(|(_, referrer)| self.versions.get(referrer)).map(|version| &**version)
    }

    /// The number of versions, with the soft-deleted ones.
    pub(crate) fn version_count(&self) -> usize {
        self.versions.len()
    }

    pub(crate) fn setting(&self, kind: Setting, subject: &str) -> Option<&Map<String, Value>> {
        self.settings.get(&(kind, subject.to_owned()))
    }

    /// The subjects and contexts that have this kind of setting.
    pub(crate) fn configured(&self, kind: Setting) -> impl Iterator<Item = &str> {
        self.settings.keys().filter(move |(other, _)| *other == kind).map(|(_, name)| &**name)
    }

    /// Each key from the subject, its context, the global context or the default.
    pub(crate) fn effective(&self, kind: Setting, subject: &str) -> Value {
        let (key, default) = match kind {
            // What this level accepts, the unknown one would have accepted too.
            Setting::Config if self.is_foreign => ("compatibilityLevel", "FULL_TRANSITIVE"),
            Setting::Config => ("compatibilityLevel", "BACKWARD"),
            Setting::Mode => ("mode", "READWRITE"),
        };
        let mut all = Map::from_iter([(key.to_owned(), default.into())]);
        for scope in [GLOBAL, subject::split(subject).0, subject] {
            if all[key] != "READONLY_OVERRIDE" {
                all.extend(self.setting(kind, scope).cloned().unwrap_or_default());
            }
        }
        all.into()
    }

    /// The subject that `subject` stands for.
    pub(crate) fn alias(&self, subject: &str) -> Option<String> {
        let alias = self.setting(Setting::Config, subject)?.get("alias")?.as_str()?;
        (!alias.is_empty()).then(|| subject::qualify(alias, subject))
    }

    pub(crate) fn compile(&self, document: &Document) -> Result<Schema, String> {
        document.compile(|subject, number| match self.version(subject, number) {
            Some(version) => Ok(version.document.clone()),
            None => Err(format!("the referenced subject '{subject}' has no version {number}")),
        })
    }
}
