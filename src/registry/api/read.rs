//! The routes that only read.

use std::collections::BTreeSet;

use serde_json::{Map, json};

use super::{Call, Decided};
use crate::{
    access::{LIST, READ, Right},
    contract,
    document::Document,
    error::{Error, FORBIDDEN, INVALID_SCHEMA, NO_SCHEMA, fail},
    records::Setting,
    request::{Number, View},
    schema::{Form, Format, frame::SchemaId},
    store::Version,
    subject::{self, ALL_CONTEXTS},
};

fn context_name(version: &Version) -> &str {
    Some(subject::split(&version.subject).0.trim_matches(':'))
        .filter(|c| !c.is_empty())
        .unwrap_or(".")
}

impl<'a> Call<'a> {
    /// A version as responses have it, in the requested `format`.
    pub(super) fn shown(&self, version: &Version) -> Result<Document, Error> {
        let mut document = version.document.clone();
        let form = match (self.request.value("format"), version.format()) {
            ("serialized", Ok(Format::Protobuf)) => Some(Form::Serialized),
            ("resolved", Ok(Format::Avro)) => Some(Form::Resolved),
            _ => None,
        };
        if let Some(form) = form {
            let invalid = |why| Error::new(INVALID_SCHEMA, format!("Invalid stored schema: {why}"));
            document.schema = self.store.compile(version).map_err(invalid)?.print(form);
        }
        let (guid, deleted) =
            (Some(version.guid.to_string()), version.is_deleted().then_some(true));
        if document.schema_type.is_empty() {
            Format::Avro.name().clone_into(&mut document.schema_type);
        }
        Ok(Document { guid, deleted, other: Map::new(), ..document })
    }

    /// By `deleted` and `deletedOnly`.
    fn is_listed(&self, is_deleted: bool) -> bool {
        if self.request.is("deletedOnly") {
            is_deleted
        } else {
            !is_deleted || self.request.is("deleted")
        }
    }

    /// The versions of each subject under `subjectPrefix`.
    fn listed(&self, default: &str, right: Right) -> Vec<Vec<&'a Version>> {
        let default = if self.request.subject.is_empty() { default } else { "" };
        let given = self.request.values("subjectPrefix").next().unwrap_or(default);
        let name = |version: &'a Version| subject::split(&version.subject);
        let all: Vec<_> = match given.strip_prefix(ALL_CONTEXTS) {
            Some(prefix) => {
                self.store.with_prefix("").filter(|v| name(v).1.starts_with(prefix)).collect()
            }
            None => {
                let prefix = subject::qualify(given, &self.request.subject);
                let all = self.store.with_prefix(&prefix);
                all.filter(|v| name(v).0 == subject::split(&prefix).0).collect()
            }
        };
        let subjects = all.chunk_by(|a, b| a.subject == b.subject);
        subjects.filter(|all| self.user.may(right, &all[0].subject)).map(<[_]>::to_vec).collect()
    }

    pub(super) fn contexts(&self) -> Decided {
        let used = self.listed(ALL_CONTEXTS, LIST).into_iter().map(|all| context_name(all[0]));
        let prefix = self.request.value("contextPrefix").trim_start_matches(':');
        let all: BTreeSet<_> = used.chain(["."]).filter(|name| name.starts_with(prefix)).collect();
        Ok(json!(self.request.page(all)?).into())
    }

    pub(super) fn subjects(&self) -> Decided {
        // Confluent's API cannot list an alias, or any subject that has only a config.
        if self.request.is("configured") {
            let all =
                self.store.configured(Setting::Config).filter(|name| self.user.may(LIST, name));
            return Ok(json!(self.request.page(all)?).into());
        }
        let mut subjects = self.listed(ALL_CONTEXTS, LIST);
        subjects.retain(|all| self.is_listed(all.iter().all(|version| version.is_deleted())));
        Ok(json!(self.request.page(subjects.iter().map(|all| &all[0].subject))?).into())
    }

    pub(super) fn schemas(&self) -> Decided {
        let versions = self.listed("", READ).into_iter().flat_map(|mut all| {
            all.retain(|version| self.is_listed(version.is_deleted()));
            all.split_off(if self.request.is("latestOnly") {
                all.len().saturating_sub(1)
            } else {
                0
            })
        });
        let rule_type = self.request.value("ruleType");
        let versions = versions.filter(|version| {
            let mut rules = version.rule_set.iter().flat_map(contract::rules);
            rule_type.is_empty() || rules.any(|rule| rule["type"] == rule_type)
        });
        let mut body = String::from("[");
        for version in self.request.page(versions)? {
            self.check_time()?;
            body += if body.len() > 1 { "," } else { "" };
            body += &self.shown(version)?.to_json();
        }
        Ok((body + "]").into())
    }

    pub(super) fn numbers(&self, subject: &str) -> Decided {
        let negates = self.request.is("deletedAsNegative");
        let all = self.versions(subject, negates || self.is_listed(true))?;

        let listed = all.filter(|version| negates || self.is_listed(version.is_deleted()));
        let signed = |v: &Version| if negates && v.is_deleted() { -v.version } else { v.version };
        let mut numbers: Vec<_> = listed.map(signed).collect();
        numbers.reverse();
        Ok(json!(self.request.page(numbers)?).into())
    }

    pub(super) fn show(&self, version: &Version, view: View) -> Decided {
        let shown = self.shown(version)?;
        Ok(if view == View::Text { shown.schema } else { shown.to_json() }.into())
    }

    pub(super) fn referenced_by(&self, subject: &str, number: Number) -> Decided {
        let with_deleted = self.request.is("deleted");
        let version = self.version(subject, number, with_deleted || number.is_some())?;

        let listed =
            self.store.referrers(version).filter(|other| with_deleted || !other.is_deleted());
        Ok(json!(self.request.page(listed.map(|v| v.id).collect::<BTreeSet<_>>())?).into())
    }

    pub(super) fn by_metadata(&self, subject: &str) -> Result<&'a Version, Error> {
        let matches = |version: &&Version| {
            let mut wanted = self.request.values("key").zip(self.request.values("value"));
            let metadata = version.metadata.as_ref();
            metadata.is_some_and(|all| wanted.all(|(key, value)| all["properties"][key] == value))
        };
        let found = self.versions(subject, self.request.is("deleted"))?.find(matches);
        found.ok_or_else(|| Error::new(NO_SCHEMA, "Schema not found"))
    }

    pub(super) fn by_id(&self, id: SchemaId, view: View) -> Decided {
        let hint = subject::qualify(self.request.value("subject"), &self.request.subject);
        // Another registry may have given the id twice. The subject then decides which is meant.
        let own = self.store.with_id(id, &hint).next().filter(|version| version.subject == hint);
        // A deserializer names no context, so its subject finds one.
        let is_namesake = |version: &&Version| subject::split(&version.subject).1 == hint;
        let in_contexts =
            || self.store.with_id(id, ":.").take_while(|v| v.subject.starts_with(":."));
        let own = own.or_else(|| in_contexts().find(is_namesake));
        let context = subject::split(own.map_or(&hint, |version| &version.subject)).0;
        let all = || {
            let is_guid = matches!(id, SchemaId::Guid(_));
            let all = self.store.with_id(id, "");
            all.filter(move |version| is_guid || subject::split(&version.subject).0 == context)
        };
        let may_read = |version: &&Version| self.may_read(version);
        // Another registry may have given one GUID two meanings.
        let near = || all().filter(|version| subject::split(&version.subject).0 == context);
        // Each iterator searches the index when it is made, so the usual lookup makes only one.
        let others = || near().chain(all()).find(may_read);
        let Some(version) = own.filter(may_read).or_else(others) else {
            let Some(hidden) = all().next() else {
                return fail(NO_SCHEMA, format!("Schema {id} not found"));
            };
            // It is logged with the topic, which the response must not name.
            _ = self.deny::<()>(&hidden.subject);
            let fix = "needs Read or Write on the topic of a subject with schema";
            return fail(FORBIDDEN, format!("{} {fix} {id}.", self.user.principal));
        };
        let entry = |v: &Version| match view {
            View::Subjects => json!(v.subject),
            View::Ids => json!({"context": context_name(v), "id": v.id}),
            _ => json!({"subject": v.subject, "version": v.version}),
        };
        Ok(match view {
            View::Text => self.shown(version)?.schema.into(),
            View::Whole => {
                let (subject, deleted) = (String::new(), None);
                let mut shown =
                    Document { subject, version: 0, id: 0, deleted, ..self.shown(version)? };
                if self.request.is("fetchMaxId") {
                    shown.other.insert("maxId".to_owned(), self.store.counter(context).id.into());
                }
                shown.to_json().into()
            }
            _ => {
                let listed = all().filter(|v| view == View::Ids || self.is_listed(v.is_deleted()));
                let mut seen = BTreeSet::new();
                let entries =
                    listed.filter(may_read).map(entry).filter(|e| seen.insert(e.to_string()));
                json!(self.request.page(entries)?).into()
            }
        })
    }
}
