//! The routes that take a schema: lookup, compatibility check, registration and import.

use std::{collections::BTreeSet, sync::OnceLock};

use md5::{Digest as _, Md5};
use serde_json::{Value, json};

use super::{Call, Decided, Outcome};
use crate::{
    access::{CONFIGURE, READ},
    contract,
    document::Document,
    error::{Error, INCOMPATIBLE, INVALID_SCHEMA, NO_SCHEMA, fail},
    ids,
    records::{Key, Setting},
    request::Number,
    schema::{
        Budget, Form, Format, SOURCES_MAX, Schema,
        frame::{Guid, SchemaId},
    },
    store::Version,
    subject,
};

const SCHEMA_BYTES_MAX: usize = 1 << 20;

/// The schema of a request.
struct Candidate {
    /// As it was sent, but with its subject and the numbers of its references.
    given: Document,
    /// As it would be stored.
    stored: Document,
    schema: Schema,
    config: Value,
    is_normalized: bool,
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::new(INVALID_SCHEMA, format!("Invalid schema: {why}"))
}

fn identities(schema: &Schema) -> [[u8; 16]; 2] {
    [false, true].map(|is_normalized| Md5::digest(schema.identity(is_normalized)).into())
}

impl<'a> Call<'a> {
    pub(super) fn check_time(&self) -> Result<(), Error> {
        let why = "The request takes too long: delete old versions, use a compatibility level that \
             is not transitive, or list with a limit.";
        if (self.is_late)() { fail(Error::TOO_LARGE, why) } else { Ok(()) }
    }

    fn given(&self, subject: &str, latest: Option<&Version>) -> Result<Document, Error> {
        let mut given = Document { subject: subject.to_owned(), ..self.request.json()? };
        if given.schema.len() > SCHEMA_BYTES_MAX || given.references.len() > SOURCES_MAX {
            let why = format!("The schema exceeds 1 MiB or {SOURCES_MAX} references.");
            return fail(Error::TOO_LARGE, why);
        }
        given.metadata.iter().chain(&given.rule_set).try_for_each(contract::check)?;
        let mut tags = ["schemaTagsToAdd", "schemaTagsToRemove"].into_iter();
        if let Some(key) =
            tags.find(|key| given.other.get(*key).and_then(contract::pruned).is_some())
        {
            return Err(invalid(format!("{key} is not supported: put the tags into the schema")));
        }
        (given.other, given.deleted) = Default::default();
        for reference in &mut given.references {
            let target = subject::qualify(&reference.subject, subject);
            let number = Some(reference.version).filter(|number| *number != -1);
            let found = self.version(&target, number, number.is_some());
            if !self.user.may(READ, &target) && !found.as_ref().is_ok_and(|v| self.may_read(v)) {
                return self.deny(&target);
            }
            if number.is_none() {
                reference.version = found.map_err(invalid)?.version;
            }
        }
        if given.schema.trim().is_empty() {
            // New metadata or rules for the latest schema.
            let latest = latest.filter(|_| given.metadata.is_some() || given.rule_set.is_some());
            let Document { schema, schema_type, references, .. } =
                latest.ok_or_else(|| invalid("the request has no \"schema\""))?.document.clone();
            given = Document { schema, schema_type, references, ..given };
        }
        given.schema_type = given.format().map_err(invalid)?.name().replace("AVRO", "");
        Ok(given)
    }

    fn candidate(&self, subject: &str) -> Result<Candidate, Error> {
        self.candidate_as(subject, self.request.is("normalize"))
    }

    fn candidate_as(&self, subject: &str, normalizes: bool) -> Result<Candidate, Error> {
        let latest = self.version(subject, None, false).ok();
        let (given, config) =
            (self.given(subject, latest)?, self.store.effective(Setting::Config, subject));
        let is_normalized = normalizes || config["normalize"] == true;
        let schema = self.store.compile(&given).map_err(invalid)?;
        let text = schema.print(if is_normalized { Form::Normalized } else { Form::Canonical });
        let inherit = |kind: &str, part: fn(&Document) -> Option<&Value>| {
            let [under, over] = ["default", "override"].map(|l| config.get([l, kind].concat()));
            contract::merged([under, part(&given).or_else(|| part(latest?)), over])
        };
        let metadata = inherit("Metadata", |document| document.metadata.as_ref());
        let rule_set = inherit("RuleSet", |document| document.rule_set.as_ref());
        let mut stored = Document { schema: text, metadata, rule_set, guid: None, ..given.clone() };
        // An Avro reference may rely on an earlier one.
        if is_normalized && given.format() != Ok(Format::Avro) {
            stored.references.sort();
        }
        Ok(Candidate { given, stored, schema, config, is_normalized })
    }

    /// The newest version of the subject with this schema. Other registries print differently, so
    /// equal text is enough but not needed.
    fn find(&self, new: &Candidate, with_deleted: bool) -> Result<Option<&'a Version>, Error> {
        let Candidate { given, stored, .. } = new;
        let (sent, merged) = (given.contract(), stored.contract());
        let is_named = [given.metadata.is_some(), given.rule_set.is_some()];
        let fits = |version: &&Version| {
            let own = version.contract();
            (with_deleted || !version.is_deleted())
                && version.format() == given.format()
                && (0..2).all(|n| !is_named[n] || own[n] == sent[n] || own[n] == merged[n])
        };
        let all: Vec<_> = self.store.versions_of(&given.subject).rev().filter(fits).collect();
        let targets = |document: &Document| -> BTreeSet<_> {
            document.references.iter().map(|r| r.name.clone()).zip(document.targets()).collect()
        };
        let wanted = targets(given);
        let has_text = |v: &Version| v.schema == stored.schema || v.schema == given.schema;
        if let Some(same) = all.iter().find(|v| has_text(v) && targets(v) == wanted) {
            return Ok(Some(same));
        }
        let (digests, at) = (identities(&new.schema), usize::from(new.is_normalized));
        // An Avro serializer sends its schema with the references inlined.
        let is_inlined = given.format() == Ok(Format::Avro) && wanted.is_empty();
        for version in all.into_iter().filter(|version| is_inlined || targets(version) == wanted) {
            self.check_time()?;
            let compile = || self.store.compile(version).ok();
            let own = version.identities.get_or_init(|| compile().as_ref().map(identities));
            let identity = |schema: &Schema| schema.identity(new.is_normalized);
            if own.is_some_and(|own| own[at] == digests[at])
                && compile().is_some_and(|own| identity(&own) == identity(&new.schema))
            {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    pub(super) fn lookup(&self, subject: &str) -> Result<&'a Version, Error> {
        let with_deleted = self.request.is("deleted");
        self.version(subject, None, with_deleted)?;

        let given = self.candidate(subject)?;
        let mut found = self.find(&given, with_deleted)?;
        // A build may have registered this text with `normalize`, and a serializer looks it up without.
        if found.is_none() && !given.is_normalized {
            let normalized = self.candidate_as(subject, true)?;
            found = self.find(&normalized, with_deleted)?;
            found = found.filter(|version| version.schema == normalized.stored.schema);
        }
        found.ok_or_else(|| Error::new(NO_SCHEMA, "Schema not found"))
    }

    /// Why `new` cannot follow the version `only`, or those that its level names.
    fn problems(&self, new: &Candidate, only: Option<&Version>) -> Result<Vec<String>, Error> {
        let level = new.config["compatibilityLevel"].as_str().unwrap_or_default();
        let is_lenient = new.config["compatibilityPolicy"] == "LENIENT";
        let group = |document: &Document| {
            let key = new.config["compatibilityGroup"].as_str()?;
            document.metadata.as_ref()?["properties"].get(key).cloned()
        };
        let own = group(&new.stored);
        let all = self.store.versions_of(&new.stored.subject).rev().filter(|v| {
            only.map_or_else(|| !v.is_deleted(), |only| only.version == v.version)
                && (own.is_none() || group(v) == own)
        });
        let count =
            if level.ends_with("_TRANSITIVE") { usize::MAX } else { (level != "NONE").into() };
        let mut problems = Vec::new();
        for version in all.take(count) {
            self.check_time()?;
            let name = &format!("version {}", version.version)[..];
            let stuck = |why| {
                let fix = "To go on without a check, set the compatibility to NONE";
                Error::new(INVALID_SCHEMA, format!("Cannot compare with {name}: {why}. {fix}."))
            };
            let sides = [
                ("the new schema", &new.schema),
                (name, &self.store.compile(version).map_err(stuck)?),
            ];
            for (unless, (reader, r), (writer, w)) in
                [("FORWARD", sides[0], sides[1]), ("BACKWARD", sides[1], sides[0])]
            {
                if !level.starts_with(unless) {
                    let found = r.problems_reading(w, is_lenient, &mut Budget::default());
                    let describe =
                        |why| format!("{level}: {reader} cannot read data of {writer}: {why}");
                    problems.extend(found.map_err(stuck)?.into_iter().map(describe));
                }
            }
            if !problems.is_empty() {
                break;
            }
        }
        if !problems.is_empty() && self.store.lacks_level(&new.stored.subject) {
            problems.push(format!(
                "{level} applies because the previous registry stored no level: set one with \
                 vltava schemas config --compatibility LEVEL"
            ));
        }
        Ok(problems)
    }

    pub(super) fn check(&self, subject: &str, against: Option<Number>) -> Decided {
        let only = match against {
            None => None,
            // Build plug-ins check a new subject against `latest`.
            Some(None) => self.version(subject, None, false).ok(),
            Some(number) => Some(self.version(subject, number, false)?),
        };
        let new = self.candidate(subject)?;
        let is_known = self.find(&new, false)?.is_some();
        if !is_known {
            self.check_new(&new)?;
        }
        let messages =
            if is_known && only.is_none() { Vec::new() } else { self.problems(&new, only)? };
        let mut body = json!({"is_compatible": messages.is_empty()});
        if self.request.is("verbose") {
            body["messages"] = messages.into();
        }
        Ok(body.into())
    }

    fn check_new(&self, new: &Candidate) -> Result<(), Error> {
        for (target, number) in new.given.targets() {
            let missing =
                |_| invalid(format!("version {number} of the reference '{target}' is deleted"));
            self.version(&target, Some(number), false).map_err(missing)?;
        }
        // What is stored must mean what was sent.
        if self.store.compile(&new.stored).map_err(invalid)?.identity(true)
            != new.schema.identity(true)
        {
            return Err(invalid("its canonical text is ambiguous: give every type a namespace"));
        }
        // With those that it inherits: other registries and older versions have checked less.
        new.stored.rule_set.iter().try_for_each(contract::check_rules)?;
        if new.config["validateNewSchemas"] == false {
            return Ok(());
        }

        let checks_defaults = new.is_normalized || new.config["validateFields"] == true;
        let checked = new.schema.check_strictly().and_then(|()| match checks_defaults {
            true => new.schema.check_defaults(),
            false => Ok(()),
        });
        checked.map_err(|why| {
            let way_out = "To register it anyway, set validateNewSchemas to false in its config";
            invalid(format!("{why}. {way_out}."))
        })
    }

    fn next_version(&self, subject: &str) -> Result<i32, Error> {
        let last = self.store.versions_of(subject).next_back().map_or(0, |last| last.version);
        last.checked_add(1)
            .ok_or_else(|| Error::new(Error::NOT_PERMITTED, "No version number is left."))
    }

    /// The versions with `id` in the context of `subject`.
    fn holders(&self, id: SchemaId, subject: &str) -> impl Iterator<Item = &'a Version> {
        let all = self.store.with_id(id, "");
        all.filter(move |version| subject::split(&version.subject).0 == subject::split(subject).0)
    }

    pub(super) fn register(&self, subject: &str) -> Decided {
        subject::check(subject, true)?;
        let is_import = self.store.effective(Setting::Mode, subject)["mode"] == "IMPORT";
        let new = self.candidate(subject)?;
        let Document { id, version, .. } = new.given;
        if is_import && id > 0 {
            return self.import(new);
        }
        let is_meant =
            |v: &&Version| (id <= 0 || id == v.id) && (version <= 0 || version == v.version);
        // Serializers register at each start, so this succeeds in every mode.
        if let Some(known) = self.find(&new, false)?.filter(is_meant) {
            return Ok(self.shown(known)?.to_json().into());
        }
        self.check_writable(subject)?;
        if is_import || id > 0 {
            let rule =
                if is_import { "in IMPORT mode: send an" } else { "not in IMPORT mode: omit the" };
            return fail(
                Error::NOT_PERMITTED,
                format!("Subject {subject} is {rule} id, or change the mode."),
            );
        }
        let next = self.next_version(subject)?;
        if version > 0 && version != next {
            return Err(invalid(format!("its version is {version}, but the next one is {next}")));
        }
        self.check_new(&new)?;
        let problems = self.problems(&new, None)?;
        if !problems.is_empty() {
            // Kafka Connect and ksqlDB look for these words.
            let what = "Schema being registered is incompatible with an earlier schema for subject";
            return fail(
                INCOMPATIBLE,
                format!("{what} \"{subject}\", details: [{}]", problems.join("; ")),
            );
        }
        let is_same = |version: &Version| version.has_content_of(&new.stored);
        let own_guid = self.own_guid(&new)?;
        let guid = own_guid.unwrap_or_else(|| new.stored.digest());
        let twin = self.holders(SchemaId::Guid(guid), subject).find(|v| is_same(v));
        let twin =
            twin.filter(|twin| self.holders(SchemaId::Number(twin.id), subject).all(is_same));
        let Some(id) = twin.map(|twin| twin.id).or_else(|| self.last_id(subject).checked_add(1))
        else {
            return fail(Error::NOT_PERMITTED, "No id is left in this context: use another.");
        };
        let guid = own_guid.map(|guid| guid.to_string());
        self.write(Document { id, version: next, guid, ..new.stored }, id)
    }

    /// A GUID other than the digest, if that has another meaning already. The digest covers the names
    /// of references, but in each context they name other schemas, and a record has only the GUID.
    fn own_guid(&self, new: &Candidate) -> Result<Option<Guid>, Error> {
        let (digest, context) = (new.stored.digest(), subject::split(&new.stored.subject).0);
        if new.stored.references.is_empty() {
            return Ok(None);
        }
        let (meaning, mut seen) = (self.meaning(&new.stored), BTreeSet::new());
        let holders = self.store.with_id(SchemaId::Guid(digest), "");
        for other in holders.filter(|other| seen.insert(subject::split(&other.subject).0)) {
            self.check_time()?;
            if self.meaning(other) != meaning {
                let salted =
                    Md5::new_with_prefix(digest.0).chain_update(context).chain_update(meaning);
                return Ok(Some(Guid(salted.finalize().into())));
            }
        }
        Ok(None)
    }

    /// A digest of all that `document` refers to, at any depth.
    fn meaning(&self, document: &Document) -> [u8; 16] {
        let (mut md5, mut seen) = (Md5::new(), BTreeSet::new());
        let mut left: Vec<_> = document.targets().collect();
        while let Some(target) = left.pop() {
            if let Some(version) =
                self.store.version(&target.0, target.1).filter(|_| seen.insert(target))
            {
                md5.update(version.digest().0);
                left.extend(version.targets());
            }
        }
        md5.finalize().into()
    }

    /// The text stays byte for byte, because the GUIDs in records are digests of it.
    fn import(&self, Candidate { mut given, stored, .. }: Candidate) -> Decided {
        // Ids belong to the whole context.
        self.user.require(CONFIGURE, "")?;
        if given.format() == Ok(Format::Protobuf) && !given.schema.contains([';', '{']) {
            given.schema = stored.schema;
        }
        let (subject, id) = (given.subject.clone(), given.id);
        let taken =
            |what| fail(Error::NOT_PERMITTED, format!("Overwriting {what} is not permitted."));
        if self.holders(SchemaId::Number(id), &subject).any(|other| !other.has_content_of(&given)) {
            return taken(format!("the other schema with id {id}"));
        }
        if given.version <= 0 {
            let known = self.store.versions_of(&subject).rfind(|version| version.id == id);
            given.version = known.map_or_else(|| self.next_version(&subject), |v| Ok(v.version))?;
        }
        match self.store.version(&subject, given.version) {
            Some(old) if old.id != id => {
                taken(format!("version {} of {subject}, which has id {},", old.version, old.id))
            }
            Some(old) if !old.is_deleted() => Ok(self.shown(old)?.to_json().into()),
            _ => self.write(given, ids::skip_imported(id, self.lineage, self.now_ms)),
        }
    }

    /// New ids will be above `last_id`.
    fn write(&self, mut document: Document, last_id: i32) -> Decided {
        document.deleted = Some(false);
        let Document { subject, version, id, .. } = &document;
        let key = Key::Schema(subject.clone(), *version).to_bytes();
        let records = vec![(key, Some(document.to_json())), self.counter(subject, last_id)];
        let detail = format!("subject={subject}, version={version}, id={id}");
        let guid = document.guid.as_ref().and_then(|guid| guid.parse().ok());
        let guid = guid.unwrap_or_else(|| document.digest());
        let body = self.shown(&Version { document, guid, identities: OnceLock::new() })?.to_json();
        Ok(Outcome { body, records, detail })
    }
}
