//! The kind `Schema`. New versions can refer to each other and depend on a new compatibility level, so
//! the registry cannot check them beforehand. That is done here, with its own parsers.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use vltava_registry::{
    Error, LEVELS,
    document::{Document, Reference},
    subject::{self, ALL_CONTEXTS, escape},
};
use vltava_schema::{Budget, Format, Schema};

use super::{
    manifest::Declared,
    plan::{Action, Plan, Stage},
    prune::{Prunable, Scope},
    yaml::{Field, Place},
};
use crate::schemas::remote::{Remote, local};

/// Each field with its name in the registry's responses, and its values.
pub(super) const SETTINGS: [(&str, &str, &[&str]); 2] = [
    ("compatibility", "compatibilityLevel", &LEVELS),
    ("compatibilityPolicy", "compatibilityPolicy", &["STRICT", "LENIENT"]),
];
const VERSION_FIELDS: [&str; 7] =
    ["version", "type", "schema", "file", "references", "metadata", "ruleSet"];
const LATEST: i32 = -1;

pub(super) struct Version {
    /// Its `version` is what references in the files call it, or 0. The registry may count otherwise.
    pub(super) document: Document,
    /// Relative to the YAML file.
    pub(super) file: Option<String>,
    pub(super) place: Place,
}

pub(super) struct Subject {
    settings: BTreeMap<&'static str, &'static str>,
    /// The oldest first.
    pub(super) versions: Vec<Version>,
}

/// A subject, and a position in its declared versions.
type Key = (String, usize);

pub(super) enum SchemaChange {
    Configure { subject: String, body: Value },
    Register(Key),
    Delete(String),
}

impl Subject {
    pub(super) fn read(name: &str, spec: &Field) -> Result<Self, String> {
        let (fields, listed): (&[&str], Vec<Field>) = match spec.get("versions").given() {
            _ if name.is_empty() => (&[], Vec::new()),
            Some(all) => (
                &["versions"],
                all.items()
                    .into_iter()
                    .map(|one| one.only(&VERSION_FIELDS))
                    .collect::<Result<_, _>>()?,
            ),
            None => (&VERSION_FIELDS, vec![spec.clone()]),
        };
        spec.clone().only(&[fields, &SETTINGS.map(|(field, ..)| field)].concat())?;
        let mut settings = BTreeMap::new();
        for (field, _, values) in SETTINGS {
            let values: Vec<_> = values.iter().map(|value| (*value, *value)).collect();
            settings.extend(
                spec.optional(field, |given| given.one_of(&values))?.map(|value| (field, value)),
            );
        }
        Ok(Self {
            settings,
            versions: listed
                .iter()
                .map(|one| Version::read(name, one))
                .collect::<Result<_, _>>()?,
        })
    }
}

impl Version {
    fn read(subject: &str, field: &Field) -> Result<Self, String> {
        let file = field.optional("file", Field::name)?;
        let formats =
            [Format::Avro, Format::Protobuf, Format::Json].map(|format| (format.name(), format));
        let usual = if file.as_ref().is_some_and(|file| file.ends_with(".proto")) {
            Format::Protobuf
        } else {
            Format::Avro
        };
        let json = |field: &Field| {
            serde_json::from_str::<serde_json::Map<_, _>>(&field.text()?)
                .map(Value::Object)
                .map_err(|e| field.error(format!("must be a JSON object: {e}")))
        };
        let reference = |field: Field| {
            let field = field.only(&["name", "subject", "version"])?;
            Ok(Reference {
                name: field.get("name").name()?,
                subject: field.get("subject").name()?,
                version: field.optional("version", Field::positive)?.unwrap_or(LATEST),
            })
        };
        let schema = field.optional("schema", Field::text)?;
        if schema.is_some() == file.is_some() {
            return Err(field.error("needs either schema or file"));
        }
        let document = Document {
            subject: subject.to_owned(),
            version: field.optional("version", Field::positive)?.unwrap_or(0),
            schema_type: field
                .optional("type", |kind| kind.one_of(&formats))?
                .unwrap_or(usual)
                .name()
                .to_owned(),
            schema: schema.unwrap_or_default(),
            references: field
                .get("references")
                .items()
                .into_iter()
                .map(reference)
                .collect::<Result<_, String>>()?,
            metadata: field.optional("metadata", json)?,
            rule_set: field.optional("ruleSet", json)?,
            ..Document::default()
        };
        Ok(Self {
            document,
            place: field.get(if file.is_some() { "file" } else { "schema" }).place,
            file,
        })
    }
}

pub(super) fn config_path(subject: &str) -> String {
    format!("/config/{}", escape(subject)).trim_end_matches('/').to_owned()
}

/// The subjects of all contexts.
pub(super) fn all_subjects(remote: &Remote) -> Result<std::collections::BTreeSet<String>, Error> {
    let everywhere: Vec<String> = remote.get(&format!("/subjects?subjectPrefix={ALL_CONTEXTS}"))?;
    Ok(remote.get::<Vec<String>>("/subjects")?.into_iter().chain(everywhere).collect())
}

/// The oldest first.
pub(super) fn live_versions(remote: &Remote, subject: &str) -> Result<Vec<Document>, Error> {
    let numbers: Vec<i32> =
        remote.find(&format!("/subjects/{}/versions", escape(subject)))?.unwrap_or_default();
    numbers.iter().map(|number| remote.version(subject, &number.to_string())).collect()
}

/// The declared subjects beside a registry.
pub(super) struct Subjects<'a> {
    remote: &'a Remote,
    declared: &'a Declared<String, Subject>,
    /// The registry's number of each declared version; `None` while it lacks it.
    numbers: BTreeMap<Key, Option<i32>>,
}

impl<'a> Subjects<'a> {
    pub(super) const fn new(remote: &'a Remote, declared: &'a Declared<String, Subject>) -> Self {
        Self { remote, declared, numbers: BTreeMap::new() }
    }

    fn version(&self, (subject, at): &Key) -> &'a Version {
        &self.declared[subject].value.versions[*at]
    }

    /// The declared version that a reference means.
    fn target(&self, subject: &str, number: i32) -> Option<Key> {
        let all = &self.declared.get(subject)?.value.versions;
        Some((
            subject.to_owned(),
            all.iter().rposition(|one| number == LATEST || one.document.version == number)?,
        ))
    }

    fn compile(&self, key: &Key) -> Result<Schema, Error> {
        let find = |subject: &str, number: i32| match self.target(subject, number) {
            Some(key) => Ok(self.version(&key).document.clone()),
            None => self.remote.version(subject, &number.to_string()).map_err(|e| e.message),
        };
        self.version(key)
            .document
            .compile(find)
            .map_err(|why| local(format!("invalid schema: {why}")))
    }

    /// With the registry's numbers in its references; `None` if it lacks one of those.
    fn body(&self, key: &Key) -> Option<String> {
        let mut body =
            Document { subject: String::new(), version: 0, ..self.version(key).document.clone() };
        for reference in &mut body.references {
            if let Some(target) =
                self.target(&subject::qualify(&reference.subject, &key.0), reference.version)
            {
                reference.version = (*self.numbers.get(&target)?)?;
            }
        }
        Some(body.to_json())
    }

    fn look_up(&self, key: &Key) -> Result<Option<i32>, Error> {
        let found = self.body(key).map(|body| {
            self.remote.send::<Document>("POST", &format!("/subjects/{}", escape(&key.0)), &body)
        });
        match found.transpose() {
            Err(e) if e.status() == 404 => Ok(None),
            found => Ok(found?.map(|found| found.version)),
        }
    }

    /// The value that a setting will have.
    fn setting(
        &self,
        subject: &str,
        (field, stored, _): (&str, &str, &[&str]),
    ) -> Result<String, Error> {
        let declared = |scope: &str| self.declared.get(scope)?.value.settings.get(field);
        for scope in [subject, subject::split(subject).0] {
            if let Some(value) = declared(scope) {
                return Ok((*value).to_owned());
            }
            let inherits = scope != subject && declared(subject::GLOBAL).is_none();
            let path = format!("{}?defaultToGlobal={inherits}", config_path(scope));
            if let Some(value) =
                self.remote.find::<Value>(&path)?.unwrap_or_default()[stored].as_str()
            {
                return Ok(value.to_owned());
            }
        }
        Ok(declared(subject::GLOBAL).copied().unwrap_or_default().to_owned())
    }

    fn check_new(&self, key @ (subject, at): &Key) -> Result<(), Error> {
        let new = self.compile(key)?;
        new.check_strictly().map_err(|why| local(format!("invalid schema: {why}")))?;
        let mode: Value = self
            .remote
            .find(&format!("/mode/{}?defaultToGlobal=true", escape(subject)))?
            .unwrap_or_default();
        if let Some(mode) = mode["mode"].as_str().filter(|mode| *mode != "READWRITE") {
            return Err(local(format!("the registry's mode for {subject} is {mode}")));
        }
        let (level, is_lenient) =
            (self.setting(subject, SETTINGS[0])?, self.setting(subject, SETTINGS[1])? == "LENIENT");
        let count =
            if level.ends_with("TRANSITIVE") { usize::MAX } else { usize::from(level != "NONE") };
        let earlier = (0..*at)
            .rev()
            .map(|at| (subject.clone(), at))
            .filter(|key| self.numbers.get(key) == Some(&None));
        let stored = live_versions(self.remote, subject)?;
        for old in earlier
            .map(|key| self.compile(&key))
            .chain(stored.iter().rev().map(|old| self.remote.compile(old)))
            .take(count)
        {
            let old = old?;
            for (_, reader, writer) in [("FORWARD", &new, &old), ("BACKWARD", &old, &new)]
                .into_iter()
                .filter(|(unless, ..)| !level.starts_with(unless))
            {
                let problems = reader
                    .problems_reading(writer, is_lenient, &mut Budget::default())
                    .map_err(local)?;
                if !problems.is_empty() {
                    return Err(local(format!(
                        "is not {level} compatible with {subject}: {}",
                        problems.join("; ")
                    )));
                }
            }
        }
        Ok(())
    }

    /// Plans `key` after all that must be registered before it.
    fn visit(&mut self, key: &Key, plan: &mut Plan, path: &mut Vec<Key>) {
        let Version { document, place, .. } = self.version(key);
        if path.contains(key) {
            return plan.errors.push(format!("{place}: its references form a cycle"));
        } else if self.numbers.contains_key(key) {
            return;
        }
        path.push(key.clone());
        let previous = key.1.checked_sub(1).map(|at| (key.0.clone(), at));
        let before: Vec<_> = document
            .targets()
            .filter_map(|(subject, number)| self.target(&subject, number))
            .chain(previous)
            .collect();
        before.iter().for_each(|other| self.visit(other, plan, path));
        path.pop();
        let number = self.look_up(key).and_then(|number| {
            number.map_or_else(|| self.check_new(key), |_| Ok(())).map(|()| number)
        });
        match &number {
            Ok(Some(_)) => {}
            Ok(None) => plan.add(
                Stage::Schemas,
                Action::Schema(SchemaChange::Register(key.clone())),
                format!("+ schema {}: a version ({})", key.0, document.schema_type),
                Some(place),
            ),
            Err(e) => plan.errors.push(format!("{place}: {e}")),
        }
        self.numbers.insert(key.clone(), number.ok().flatten());
    }

    pub(super) fn plan(&mut self, scopes: &[Scope], plan: &mut Plan) -> Result<(), Error> {
        self.numbers.clear();
        for (subject, declared) in self.declared {
            let old: Value = self.remote.find(&config_path(subject))?.unwrap_or_default();
            if let Some(target) = old["alias"].as_str().filter(|target| !target.is_empty()) {
                let place = &declared.place;
                plan.errors
                    .push(format!("{place}: {subject} is an alias: declare {target} instead"));
            }
            for (field, stored, _) in SETTINGS {
                let Some(new) =
                    declared.value.settings.get(field).filter(|new| old[stored] != **new)
                else {
                    continue;
                };
                let name = if subject.is_empty() { "defaults" } else { subject };
                let text = format!(
                    "~ schema {name}: {field} {} -> {new}",
                    old[stored].as_str().unwrap_or("(default)")
                );
                plan.add(
                    Stage::Schemas,
                    Action::Schema(SchemaChange::Configure {
                        subject: subject.clone(),
                        body: json!({ field: new }),
                    }),
                    text,
                    Some(&declared.place),
                );
            }
        }
        for (subject, declared) in self.declared {
            (0..declared.value.versions.len())
                .for_each(|at| self.visit(&(subject.clone(), at), plan, &mut Vec::new()));
            let numbers: Option<Vec<i32>> = (0..declared.value.versions.len())
                .map(|at| self.numbers[&(subject.clone(), at)])
                .collect();
            if let Some(newest) = numbers.and_then(|all| all.into_iter().max()) {
                let latest = self.remote.version(subject, "latest")?.version;
                plan.extras.extend((latest > newest).then(|| {
                    format!("! schema {subject}: its latest version, {latest}, is not in the files")
                }));
            }
        }
        if Prunable::Schemas.is_in(scopes) { self.prune(scopes, plan) } else { Ok(()) }
    }

    /// A subject goes after those that refer to it.
    fn prune(&self, scopes: &[Scope], plan: &mut Plan) -> Result<(), Error> {
        let (mut left, mut references) = (Vec::new(), Vec::new());
        let targets = |of: &Document| {
            of.targets().map(|(target, _)| (of.subject.clone(), target)).collect::<Vec<_>>()
        };
        references.extend(
            self.declared
                .values()
                .flat_map(|all| &all.value.versions)
                .flat_map(|one| targets(&one.document)),
        );
        for name in all_subjects(self.remote)? {
            references.extend(live_versions(self.remote, &name)?.iter().flat_map(targets));
            left.extend(
                (!self.declared.contains_key(&name) && Prunable::Schemas.covers(scopes, &name))
                    .then_some(name),
            );
        }
        while let Some(at) =
            left.iter().position(|name| references.iter().all(|(_, target)| target != name))
        {
            let name = left.remove(at);
            references.retain(|(source, _)| *source != name);
            plan.add(
                Stage::Deletions,
                Action::Schema(SchemaChange::Delete(name.clone())),
                format!("- schema {name} (soft delete)"),
                None,
            );
        }
        let held = references.iter().filter(|(_, target)| left.contains(target));
        plan.errors.extend(held.map(|(source, target)| {
            format!("cannot prune schema {target}: {source} refers to it")
        }));
        Ok(())
    }

    pub(super) fn make(&mut self, change: &SchemaChange) -> Result<(), Error> {
        let (method, path, body) = match change {
            SchemaChange::Configure { subject, body } => {
                ("PUT", config_path(subject), body.to_string())
            }
            SchemaChange::Delete(subject) => {
                ("DELETE", format!("/subjects/{}", escape(subject)), String::new())
            }
            SchemaChange::Register(key) => {
                let body = self
                    .body(key)
                    .ok_or_else(|| local("the registry lacks a schema that it refers to"))?;
                ("POST", format!("/subjects/{}/versions", escape(&key.0)), body)
            }
        };
        self.remote.send::<Value>(method, &path, &body)?;
        if let SchemaChange::Register(key) = change {
            self.numbers.insert(key.clone(), self.look_up(key)?);
        }

        // A soft delete keeps the config, and an export would declare the subject again.
        if let SchemaChange::Delete(subject) = change
            && self.remote.find::<Value>(&config_path(subject))?.is_some()
        {
            self.remote.send::<Value>("DELETE", &config_path(subject), "")?;
        }
        Ok(())
    }
}
