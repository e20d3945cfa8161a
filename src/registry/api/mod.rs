//! The REST API as a function: a store and a request in, a response and records out.

mod delete;
mod read;
mod readable;
mod register;
pub(crate) mod settings;

use serde_json::{Value, json};

use crate::{
    access::{CONFIGURE, DELETE, LIST, READ, READ_SETTINGS, User, WRITE},
    error::{Error, NO_SUBJECT, NO_VERSION, fail},
    ids,
    limits::Limits,
    records::{Counter, Key, Record, Setting},
    request::{Number, Request, Route, View},
    store::{Store, Version},
    subject,
};

/// A response, which may be sent once its records are committed.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) body: String,
    pub(crate) records: Vec<Record>,
    /// For the audit log.
    pub(crate) detail: String,
}

impl From<String> for Outcome {
    fn from(body: String) -> Self {
        Self { body, ..Self::default() }
    }
}

impl From<Value> for Outcome {
    fn from(body: Value) -> Self {
        body.to_string().into()
    }
}

pub(crate) type Decided = Result<Outcome, Error>;

/// One request on one state of the registry.
pub(crate) struct Call<'a> {
    pub(crate) store: &'a Store,
    pub(crate) request: &'a Request,
    pub(crate) user: &'a User,
    /// See [`crate::SchemaLog::lineage`].
    pub(crate) lineage: &'a str,
    /// See [`crate::SchemaLog::foreign_id_max`].
    pub(crate) foreign_id_max: i32,
    /// Decides how far ids skip, if they do.
    pub(crate) now_ms: i64,
    /// See [`crate::SchemaLog::is_read_only`].
    pub(crate) is_read_only: bool,
    /// On a thread that serves requests, where no schema may be compiled. A denial is then not final,
    /// and is not logged.
    pub(crate) is_inline: bool,
    pub(crate) limits: Limits,
    /// Whether the time for comparing schemas is over.
    pub(crate) is_late: &'a dyn Fn() -> bool,
}

impl<'a> Call<'a> {
    pub(crate) fn decide(&self) -> Decided {
        let mut outcome = self.route()?;
        // The node's own counter protects ids, however full the registry is.
        if outcome.records.is_empty() || self.request.route == Route::SkipIds {
            return Ok(outcome);
        }
        self.limits.check(self.store, &outcome.records, self.user)?;

        // Compaction removes the trace of a gap once records follow it.
        let is_counter = |key: &[u8]| matches!(Key::parse(key, None), Ok(Some(Key::Counter(_))));
        if !outcome.records.iter().any(|(key, _)| is_counter(key)) {
            outcome.records.push(self.counter("", 0));
        }
        Ok(outcome)
    }

    fn route(&self) -> Decided {
        let named = &self.request.subject;
        let own = |right| self.user.require(right, named).map(|()| named.as_str());
        // An alias gives no rights to its target.
        let target = |right| match self.store.alias(own(right)?) {
            Some(target) => self.user.require(right, &target).map(|()| target),
            None => Ok(named.clone()),
        };
        match self.request.route {
            Route::SkipIds => {
                let counter = self.store.may_lack_ids(self.lineage).then(|| self.counter("", 0));
                Ok(Outcome { records: counter.into_iter().collect(), ..Outcome::default() })
            }
            // The driver knows the cluster, and handles the last two.
            Route::Root | Route::ClusterId | Route::ServerVersion => Ok(json!({}).into()),
            Route::Types => Ok(json!(["JSON", "PROTOBUF", "AVRO"]).into()),
            // These four show only what the user may see.
            Route::Contexts => self.contexts(),
            Route::Subjects => self.subjects(),
            Route::Schemas => self.schemas(),
            Route::ById(id, view) => self.by_id(id, view),
            Route::Versions => self.numbers(&target(LIST)?),
            Route::Version(number, View::ReferencedBy) => {
                self.referenced_by(&target(READ)?, number)
            }
            Route::Version(number, view) => {
                let find =
                    |subject: &str| self.version(subject, number, self.request.is("deleted"));
                self.show(self.readable(named, find)?, view)
            }
            Route::ByMetadata => {
                self.show(self.readable(named, |subject| self.by_metadata(subject))?, View::Whole)
            }
            Route::Lookup => {
                self.show(self.readable(named, |subject| self.lookup(subject))?, View::Whole)
            }
            Route::Check(against) => self.check(&target(READ)?, against),
            Route::Register => self.register(&target(WRITE)?),
            Route::DeleteSubject => self.delete_subject(own(DELETE)?),
            Route::DeleteVersion(number) => self.delete_version(own(DELETE)?, number),
            Route::DeleteContext => self.delete_context(own(CONFIGURE)?),
            // They apply to everybody's subjects.
            Route::Get(kind) if subject::split(named).1.is_empty() => self.setting(kind, named),
            Route::Get(kind) => self.setting(kind, own(READ_SETTINGS)?),
            Route::Put(Setting::Config) => self.put_config(own(CONFIGURE)?),
            Route::Put(Setting::Mode) => self.put_mode(own(CONFIGURE)?),
            Route::Delete(kind) => self.delete_setting(kind, own(CONFIGURE)?),
        }
    }

    /// The newest first; never empty.
    fn versions(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> Result<impl Iterator<Item = &'a Version> + use<'a>, Error> {
        let all = self.store.versions_of(subject).rev();
        let mut all = all.filter(move |v| with_deleted || !v.is_deleted()).peekable();
        match all.peek() {
            Some(_) => Ok(all),
            None => fail(NO_SUBJECT, format!("Subject '{subject}' not found.")),
        }
    }

    fn version(
        &self,
        subject: &str,
        number: Number,
        with_deleted: bool,
    ) -> Result<&'a Version, Error> {
        let latest = self.versions(subject, with_deleted)?.next();
        let found = number.map_or(latest, |number| self.store.version(subject, number));
        let missing =
            || Error::new(NO_VERSION, format!("Version {} not found.", number.unwrap_or(-1)));
        found.filter(|version| with_deleted || !version.is_deleted()).ok_or_else(missing)
    }

    fn check_writable(&self, subject: &str) -> Result<(), Error> {
        match self.store.effective(Setting::Mode, subject)["mode"].as_str() {
            Some("READWRITE" | "IMPORT") => Ok(()),
            Some("READONLY_OVERRIDE") => fail(
                Error::NOT_PERMITTED,
                format!(
                    "Subject {subject} is in read-only mode: end READONLY_OVERRIDE where it is \
                     set, on the subject, its context or {}.",
                    subject::GLOBAL
                ),
            ),
            _ => fail(
                Error::NOT_PERMITTED,
                format!("Subject {subject} is in read-only mode: set the mode to READWRITE."),
            ),
        }
    }

    /// The highest id that may be in use in the context of `subject`.
    fn last_id(&self, subject: &str) -> i32 {
        let Counter { id, skips, .. } = self.store.counter(subject::split(subject).0);
        let due = self.store.skips(self.lineage).saturating_sub(skips).max(0);
        if due == 0 && id >= self.foreign_id_max {
            return id;
        }
        ids::skip(id.max(self.foreign_id_max), due.max(1), self.now_ms)
    }

    /// The counter of the context of `subject`, after `id` was given.
    fn counter(&self, subject: &str, id: i32) -> Record {
        let (id, lineage) = (id.max(self.last_id(subject)), Some(self.lineage.to_owned()));
        let skips = self.store.skips(self.lineage);

        let context = subject::split(subject).0;
        let old = self.store.counter(context);
        let replaced = if old.skips == skips { old.id } else { 0 };
        let total = Some(self.store.total(skips) - i64::from(replaced) + i64::from(id));

        let key = Key::Counter(context.to_owned());
        (key.to_bytes(), Some(json!(Counter { id, lineage, skips, total }).to_string()))
    }
}
