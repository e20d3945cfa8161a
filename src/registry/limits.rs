//! The registry lives in the broker's memory, so what it holds is limited: in all, and for each user.
//!
//! Records do not say who wrote them, and an owner would be a new format. So a user's part is what
//! their ACLs let them change, which every broker computes alike, also after a restart.
//!
//! Limits judge changes, never the log: it loads whatever its size, and what adds nothing passes.
//!
//! Soft-deleted versions use up the limits too, as does each context that was ever used. Users
//! whose ACLs overlap share the usage of those subjects.

use serde_json::{Map, Value};

use crate::{
    access::{CONFIGURE, FILL, User, WRITE},
    config::registry::{MAX_BYTES, USER_MAX_BYTES},
    document::Document,
    error::{Error, fail},
    records::Record,
    store::Store,
};

/// A version's structs, and its entries in the store's maps.
const VERSION_BYTES: usize = 768;
/// A JSON value, a key or a reference, without its text.
const NODE_BYTES: usize = 96;
/// Settings count in these steps, so that a full registry can still change a mode or a level.
const SETTING_STEP_BYTES: usize = 1024;

/// In bytes of memory.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// `vltava.registry.max.bytes`.
    pub total: usize,
    /// `vltava.registry.user.max.bytes`.
    pub per_user: usize,
}

impl Limits {
    /// Whether `user` may add `records` to `store`.
    pub(crate) fn check(self, store: &Store, records: &[Record], user: &User) -> Result<(), Error> {
        let mut after = store.clone();
        for (key, value) in records {
            // The offset matters only to Redpanda's keys, and a malformed record takes no memory.
            _ = after.apply(0, key, value.as_deref().map(str::as_bytes));
        }
        let growth = after.bytes().saturating_sub(store.bytes());
        if growth == 0 {
            return Ok(());
        }

        let reject = |holder: &str, bytes: usize, key: &str, limit: usize| {
            let why = format!(
                "With this change {holder} would take {bytes} bytes, which exceeds {key}={limit}: \
                 delete unused versions permanently, or raise the limit on the brokers."
            );
            fail(Error::TOO_LARGE, why)
        };
        if after.bytes() > self.total {
            return reject("the schema registry", after.bytes(), MAX_BYTES, self.total);
        }

        // The part of a user who may write everywhere is everybody's, and any tenant could use it up.
        if after.bytes() <= self.per_user || user.may(WRITE, "*") || user.may(CONFIGURE, "") {
            return Ok(());
        }
        let own = store.bytes_of(|subject| user.may(FILL, subject)) + growth;
        if own > self.per_user {
            let holder = format!("the subjects that {} may change", user.principal);
            return reject(&holder, own, USER_MAX_BYTES, self.per_user);
        }
        Ok(())
    }
}

/// An estimate of the memory that a stored version takes.
pub(crate) fn weigh_version(document: &Document) -> usize {
    let references =
        document.references.iter().map(|r| 2 * (NODE_BYTES + r.subject.len()) + r.name.len());
    let contract = document.metadata.iter().chain(&document.rule_set).map(weigh_value);
    VERSION_BYTES
        + 2 * document.subject.len()
        + document.schema.len()
        + references.chain(contract).sum::<usize>()
        + weigh_object(&document.other)
}

/// The same for the config or the mode of `subject`.
pub(crate) fn weigh_setting(subject: &str, setting: &Map<String, Value>) -> usize {
    (NODE_BYTES + subject.len() + weigh_object(setting)).next_multiple_of(SETTING_STEP_BYTES)
}

/// The same for the id counter of `context`, which is never deleted.
pub(crate) const fn weigh_counter(context: &str) -> usize {
    2 * NODE_BYTES + context.len()
}

fn weigh_object(object: &Map<String, Value>) -> usize {
    object.iter().map(|(key, value)| NODE_BYTES + key.len() + weigh_value(value)).sum()
}

/// Parsed JSON can take many times the bytes of its text. The parser has limited the depth.
fn weigh_value(value: &Value) -> usize {
    NODE_BYTES
        + match value {
            Value::String(text) => text.len(),
            Value::Array(items) => items.iter().map(weigh_value).sum(),
            // Even one entry allocates a table.
            Value::Object(object) => 4 * NODE_BYTES + weigh_object(object),
            Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        }
}
