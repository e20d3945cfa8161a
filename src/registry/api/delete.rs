//! Soft and hard deletes. A soft-deleted schema stays readable by its id.

use std::collections::BTreeSet;

use serde_json::json;

use super::{Call, Decided, Outcome};
use crate::{
    document::Document,
    error::{
        CONTEXT_NOT_EMPTY, Error, REFERENCED, SUBJECT_DELETED, SUBJECT_NOT_DELETED,
        VERSION_DELETED, VERSION_NOT_DELETED, fail,
    },
    records::{Key, Record, Setting},
    request::Number,
    store::Version,
};

impl Call<'_> {
    pub(super) fn delete_subject(&self, subject: &str) -> Decided {
        let mut all: Vec<_> = self.versions(subject, true)?.collect();
        let (is_live, last) = (all.iter().any(|version| !version.is_deleted()), all[0].version);
        let what = format!("Subject '{subject}'");
        self.check_order(is_live, &what, [SUBJECT_DELETED, SUBJECT_NOT_DELETED])?;
        all.retain(|version| version.is_deleted() != is_live);
        all.reverse();
        let key = Key::DeleteSubject(subject.to_owned());
        let mut records = self.delete(subject, &all)?;
        match is_live {
            true => {
                let value = json!({"subject": subject, "version": last}).to_string();
                records.push((key.to_bytes(), Some(value)));
            }
            // Until then a version that is registered again keeps its compatibility level.
            false => {
                records.extend(self.store.tombstones(&key));
                records.extend(self.settings_tombstones(subject));
            }
        }
        let body = json!(all.iter().map(|version| version.version).collect::<Vec<_>>()).to_string();
        Ok(Outcome { detail: format!("versions={body}, permanent={}", !is_live), body, records })
    }

    pub(super) fn delete_version(&self, subject: &str, number: Number) -> Decided {
        let with_deleted = number.is_some() || self.request.is("permanent");
        let version = self.version(subject, number, with_deleted)?;
        let (is_live, body) = (!version.is_deleted(), version.version.to_string());
        let what = format!("Subject '{subject}' Version {body}");
        self.check_order(is_live, &what, [VERSION_DELETED, VERSION_NOT_DELETED])?;
        let mut records = self.delete(subject, &[version])?;
        if is_live {
            let guid = (version.guid != version.digest()).then(|| version.guid.to_string());
            let deleted = Document { guid, deleted: Some(true), ..version.document.clone() };
            let key = Key::Schema(subject.to_owned(), version.version);
            records.push((key.to_bytes(), Some(deleted.to_json())));
        }
        Ok(Outcome { detail: format!("versions=[{body}], permanent={}", !is_live), body, records })
    }

    /// A soft delete comes first, and once.
    fn check_order(
        &self,
        is_live: bool,
        what: &str,
        [again, early]: [u32; 2],
    ) -> Result<(), Error> {
        match (is_live, self.request.is("permanent")) {
            (true, true) => fail(
                early,
                format!("{what} was not deleted first before being permanently deleted"),
            ),
            (false, false) => fail(
                again,
                format!("{what} was soft deleted. Set permanent=true to delete permanently"),
            ),
            _ => Ok(()),
        }
    }

    /// Checks that `versions` may go. Returns the records of a hard delete.
    fn delete(&self, subject: &str, versions: &[&Version]) -> Result<Vec<Record>, Error> {
        self.check_writable(subject)?;
        let is_hard = self.request.is("permanent");
        // Records of a soft-deleted schema are still read, with its references.
        let going: BTreeSet<_> = versions.iter().map(|version| version.version).collect();
        let referrers = versions.iter().flat_map(|version| self.store.referrers(version));
        let mut others = referrers.filter(|v| v.subject != subject || !going.contains(&v.version));
        if let Some(other) = others.find(|other| is_hard || !other.is_deleted()) {
            let how = if is_hard { " permanently" } else { "" };
            let fix = format!("first delete the schema with id {}{how}", other.id);
            return fail(REFERENCED, format!("One or more references exist to the schema: {fix}."));
        }
        let keys = versions.iter().map(|version| Key::Schema(subject.to_owned(), version.version));
        let records = keys.flat_map(|key| self.store.tombstones(&key));
        Ok(if is_hard { records.chain([self.counter(subject, 0)]).collect() } else { Vec::new() })
    }

    fn settings_tombstones(&self, subject: &str) -> Vec<Record> {
        let kinds = [Setting::Config, Setting::Mode].into_iter();
        let set = kinds.filter(|kind| self.store.setting(*kind, subject).is_some());
        set.flat_map(|kind| self.store.tombstones(&Key::Setting(kind, subject.into()))).collect()
    }

    /// Its counter stays.
    pub(super) fn delete_context(&self, context: &str) -> Decided {
        if context.is_empty() || self.store.within(context).next().is_some() {
            let why = "Only a named context whose subjects are permanently deleted can be deleted.";
            return fail(CONTEXT_NOT_EMPTY, why);
        }
        Ok(Outcome { records: self.settings_tombstones(context), ..Outcome::default() })
    }
}
