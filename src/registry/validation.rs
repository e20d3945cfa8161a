//! Whether the records of a produced batch have schemas that are registered for their topic.

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, RwLock},
};

use crate::{
    access::{READ, User},
    config::registry::{Strategy, Validation},
    record::{BatchHeader, Record, RecordIssue, Records, Scratch, records::section},
    schema::{
        Schema, WEIGHT_MAX,
        frame::{Guid, Part, SchemaId},
    },
    store::{Store, Version},
    subject,
};

/// Larger batches are decoded on a thread of their own.
const INLINE_BYTES_MAX: usize = 256 << 10;
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
const ISSUES_MAX: usize = 100;
const UNCHECKED: &str = "it was not checked";

/// Why a batch is not appended.
#[derive(Debug)]
pub enum Rejection {
    /// These records are invalid.
    Invalid(Vec<RecordIssue>),
    /// The schemas cannot be read now, for this reason.
    Unavailable(String),
}

type Compiled = Result<Arc<Schema>, String>;
type ById = BTreeMap<(i32, Guid), Compiled>;

/// The compiled schemas that validation has used.
#[derive(Debug, Default)]
pub(crate) struct Cache(RwLock<(ById, usize)>);

pub(crate) struct Checker<'a> {
    pub(crate) store: &'a Store,
    pub(crate) cache: &'a Cache,
    pub(crate) topic: &'a str,
    pub(crate) rules: Validation,
    /// On a thread that serves requests: what takes long there counts as an issue.
    pub(crate) is_inline: bool,
    /// Who gets the reasons, if anybody does.
    pub(crate) producer: Option<&'a User>,
}

impl Checker<'_> {
    /// Null keys and values pass, so that tombstones can be written.
    pub(crate) fn issues(&self, batch: &[u8], scratch: &mut Scratch) -> Vec<RecordIssue> {
        let mut issues = Vec::new();
        let mut walk = || {
            let header = BatchHeader::read(batch).map_err(|e| e.to_string())?;
            let bytes = section(&header, batch, DECOMPRESSED_BYTES_MAX, scratch)
                .map_err(|e| e.to_string())?;
            if self.is_inline && self.rules.decodes && bytes.len() > INLINE_BYTES_MAX {
                return Err(UNCHECKED.to_owned());
            }
            let (mut key, mut value) = (None, None);
            for (batch_index, record) in (0..).zip(Records::new(&bytes, header.records_count)) {
                let record = record.map_err(|e| e.to_string())?;
                for (part, last) in [(Part::Key, &mut key), (Part::Value, &mut value)] {
                    if let Err(why) = self.check(&record, part, last) {
                        let message = format!("The {} fails schema validation: {why}", part.name());
                        issues.push(RecordIssue { batch_index, message });
                        break;
                    }
                }
                if issues.len() >= if self.is_inline { 1 } else { ISSUES_MAX } {
                    break;
                }
            }
            Ok(())
        };
        if let Err(why) = walk() {
            issues.push(RecordIssue {
                batch_index: 0,
                message: format!("The batch is unreadable: {why}"),
            });
        }
        issues
    }

    /// `last` is an id that has passed, if the payload played no part in that.
    fn check(
        &self,
        record: &Record<'_>,
        part: Part,
        last: &mut Option<SchemaId>,
    ) -> Result<(), String> {
        let checked = match part {
            Part::Key => self.rules.key.zip(record.key),
            Part::Value => self.rules.value.zip(record.value),
        };
        let Some((strategy, bytes)) = checked else { return Ok(()) };
        let framed = part.split(bytes, record.headers());
        let (id, payload) =
            framed.ok_or("it has no schema id; use a schema registry serializer")?;
        if *last == Some(id) {
            return Ok(());
        }
        let record_name = || self.record_name(id, &payload).map_err(|why| self.redact(id, why));
        let named = match strategy {
            Strategy::Topic => [self.topic, part.name()].join("-"),
            Strategy::Record => record_name()?,
            Strategy::TopicRecord => [self.topic, &record_name()?].join("-"),
        };
        let alias = self.store.alias(&named);
        let subject = alias.as_deref().unwrap_or(&named);
        let mut versions = self.store.with_id(id, subject).take_while(|v| v.subject == subject);
        let Some(version) = versions.find(|version| !version.is_deleted()) else {
            let why = format!("schema {id} is not registered under the subject {named}");
            return Err(if strategy == Strategy::Topic { why } else { self.redact(id, why) });
        };
        if self.rules.decodes {
            let mismatch = |why| format!("it does not match schema {id}: {why}");
            let checked = self.compiled(version).and_then(|s| s.check(&payload).map_err(mismatch));
            return checked.map_err(|why| self.redact(id, why));
        }
        *last = (strategy == Strategy::Topic).then_some(id);
        Ok(())
    }

    /// A producer can name any id, and must not learn the names in a schema that it may not read.
    fn redact(&self, id: SchemaId, why: String) -> String {
        let Some(user) = self.producer.filter(|user| user.acls.is_some()) else { return why };
        let mut holders = self.store.with_id(id, "");
        if holders.any(|v| subject::split(&v.subject).0.is_empty() && user.may(READ, &v.subject)) {
            return why;
        }
        format!(
            "schema {id} is not registered under its subject, or does not match it; \
             the details need Read or Write on a subject that has this schema"
        )
    }

    fn record_name(&self, id: SchemaId, payload: &[u8]) -> Result<String, String> {
        let known = self.store.with_id(id, "").find(|v| subject::split(&v.subject).0.is_empty());
        let schema =
            self.compiled(known.ok_or_else(|| format!("schema {id} is not registered"))?)?;
        schema.record_name(payload).ok_or_else(|| format!("schema {id} gives it no record name"))
    }

    fn compiled(&self, version: &Version) -> Compiled {
        let (lock, key) = (&self.cache.0, (version.id, version.guid));
        match lock.read().unwrap_or_else(PoisonError::into_inner).0.get(&key) {
            Some(known) => return known.clone(),
            None if self.is_inline => return Err(UNCHECKED.to_owned()),
            None => {}
        }
        let invalid = |why| format!("schema {} is invalid: {why}", version.id);
        let compiled = self.store.compile(version).map(Arc::new).map_err(invalid);
        let mut cache = lock.write().unwrap_or_else(PoisonError::into_inner);
        if cache.1 > 2 * WEIGHT_MAX {
            *cache = Default::default();
        }
        cache.1 += compiled.as_ref().map_or(0, |schema| schema.weight) + 1024;
        cache.0.insert(key, compiled.clone());
        compiled
    }
}
