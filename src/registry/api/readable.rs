//! Which versions a user may read: whoever may read a topic can decode its records.
//!
//! Beside the versions of the subjects that their ACLs name, that takes:
//! - A version of `TOPIC-NAME` whose record name is NAME, as TopicRecordNameStrategy registers it. The
//!   name is checked, because `orders-eu-Order` may belong to the topic `orders-eu`. A DENY on
//!   the subject's own name overrides this.
//! - Each version that a readable one refers to. That reveals nothing: `format=resolved` and the
//!   reasons of a compatibility check show it anyway, and only a reader can add a reference.
//!
//! Both grants are of one version, not of its subject, and only of reading.

use std::collections::BTreeSet;

use super::Call;
use crate::{
    access::READ,
    error::{Error, FORBIDDEN, fail},
    metadata::acls::Operation,
    store::Version,
};

impl<'a> Call<'a> {
    pub(super) fn may_read(&self, version: &Version) -> bool {
        if self.user.may(READ, &version.subject) {
            return true;
        }
        if self.is_inline {
            return false;
        }

        let mut seen = BTreeSet::new();
        let mut left = vec![version];
        while let Some(next) = left.pop().filter(|_| !(self.is_late)()) {
            if self.user.may(READ, &next.subject) || self.is_of_readable_topic(next) {
                return true;
            }
            let referrers = self.store.referrers(next);
            left.extend(referrers.filter(|other| seen.insert((&other.subject, other.version))));
        }
        false
    }

    /// Whether its subject is a readable topic, a hyphen and its record name.
    fn is_of_readable_topic(&self, version: &Version) -> bool {
        let subject = &version.subject;
        // These belong to one topic, whatever title a JSON schema has.
        if subject.ends_with("-value") || subject.ends_with("-key") {
            return false;
        }
        if self.user.is_denied(&[Operation::Read], subject) {
            return false;
        }

        let splits = subject.match_indices('-').map(|(at, _)| (&subject[..at], &subject[at + 1..]));
        let mut names = splits
            .filter(|(topic, _)| self.user.may(READ, &format!("{topic}-value")))
            .map(|(_, name)| name)
            .peekable();

        names.peek().is_some()
            && self
                .store
                .compile(version)
                .is_ok_and(|schema| names.any(|n| schema.has_record_name(n)))
    }

    /// Logs that the user may not read `subject`, and says what they need.
    pub(super) fn deny<T>(&self, subject: &str) -> Result<T, Error> {
        if !self.is_inline {
            self.user.require(READ, subject)?;
        }
        fail(FORBIDDEN, format!("{} may not read the subject {subject}.", self.user.principal))
    }

    /// What `find` gives in the subject that `named` stands for, if the user may read it. Without a
    /// right to the subject, every other outcome is a denial, which reveals nothing.
    pub(super) fn readable(
        &self,
        named: &str,
        find: impl FnOnce(&str) -> Result<&'a Version, Error>,
    ) -> Result<&'a Version, Error> {
        // An alias gives no rights to its target.
        let subject = match self.store.alias(named) {
            Some(_) if !self.user.may(READ, named) => return self.deny(named),
            Some(target) => target,
            None => named.to_owned(),
        };
        if self.user.may(READ, &subject) {
            return find(&subject);
        }

        let has_readable = self.store.versions_of(&subject).rev().any(|v| self.may_read(v));
        let found = has_readable.then(|| find(&subject).ok()).flatten();
        found.filter(|version| self.may_read(version)).map_or_else(|| self.deny(&subject), Ok)
    }
}
