//! `vltava schemas import` and `export`: copies versions with their ids, and configs. Conflicts are
//! found before anything is written, and the result is read back.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use vltava_registry::{
    Error,
    document::Document,
    subject::{self, ALL_CONTEXTS, escape},
};

use super::{
    configs::{self, Change, OnConflict},
    remote::{Remote, local},
};
use crate::{
    base::ports::Fs as _, client::files::read_text, os::OsFs, output::note, progress::Progress,
};

const FILE: &str = "schemas.json";
const FILE_BYTES_MAX: u64 = 4 << 30;

/// The content of a registry, and of the file.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Snapshot {
    /// By subject or context; the empty name is the default context.
    pub(super) configs: BTreeMap<String, Value>,
    pub(super) versions: Vec<Document>,
}

/// What a copy changes in a registry.
pub(super) struct Copied {
    /// The number of versions that were missing.
    pub(super) versions: usize,
    pub(super) configs: Vec<Change>,
}

fn place(version: &Document) -> (String, i32) {
    (version.subject.clone(), version.version)
}

fn id_of(version: &Document) -> (&str, i32) {
    (subject::split(&version.subject).0, version.id)
}

fn setting(kind: &str, scope: &str) -> String {
    format!("/{kind}/{}", escape(scope)).trim_end_matches('/').to_owned()
}

fn note_import_mode(context: &str) {
    let (name, word) = match context {
        "" => ("The registry".to_owned(), String::new()),
        _ => (format!("The context {context}"), format!("{context} ")),
    };
    note(&format!(
        "{name} stays in IMPORT mode: end that with vltava schemas config {word}--mode READWRITE"
    ));
}

impl Snapshot {
    pub(super) fn of_registry(remote: &Remote) -> Result<Self, Error> {
        // Registries without contexts take the wildcard for a prefix.
        let mut subjects: BTreeSet<String> = remote.get("/subjects?deleted=true")?;
        let everywhere = format!("/subjects?deleted=true&subjectPrefix={ALL_CONTEXTS}");
        subjects.extend(remote.get::<Vec<String>>(&everywhere)?);
        let (mut all, mut progress) = (Self::default(), Progress::new(true));
        for (done, name) in subjects.iter().enumerate() {
            progress.show(|| format!("read {done} of {} subjects", subjects.len()));
            let path = format!("/subjects/{}/versions", escape(name));
            // In this order, a version that is registered meanwhile does not look deleted.
            let numbers: Vec<i32> = remote.get(&format!("{path}?deleted=true"))?;
            let live: BTreeSet<i32> = remote.find(&path)?.unwrap_or_default();
            for number in numbers {
                let mut version = remote.version(name, &number.to_string())?;
                if version.subject != *name {
                    return Err(local(format!(
                        "the versions of {name} are hidden by its alias: remove that"
                    )));
                }
                let digest = version.digest().to_string();
                version.guid.take_if(|guid| *guid == digest);
                version.other.clear();
                all.versions.push(Document {
                    deleted: (!live.contains(&number)).then_some(true),
                    ..version
                });
            }
        }
        subjects.extend(remote.get::<Vec<String>>("/subjects?configured=true")?);
        let contexts =
            subjects.iter().map(|name| subject::split(name).0).chain(["", subject::GLOBAL]);
        for scope in subjects.iter().map(String::as_str).chain(contexts).collect::<BTreeSet<_>>() {
            all.configs
                .extend(remote.find(&setting("config", scope))?.map(|c| (scope.to_owned(), c)));
        }
        Ok(all)
    }

    pub(super) fn of_directory(dir: &Path) -> Result<Self, Error> {
        let file = dir.join(FILE);
        let text = read_text(&file, FILE_BYTES_MAX).map_err(local)?;
        let invalid = |why: &str| local(format!("{}: {why}", file.display()));
        let all: Self = serde_json::from_str(&text).map_err(|e| invalid(&e.to_string()))?;
        match all.versions.iter().position(|v| v.subject.is_empty() || v.version <= 0 || v.id <= 0)
        {
            Some(index) => {
                Err(invalid(&format!("entry {} lacks its subject, version or id", index + 1)))
            }
            None => Ok(all),
        }
    }

    pub(super) fn summary(&self) -> String {
        let subjects: BTreeSet<_> = self.versions.iter().map(|version| &version.subject).collect();
        format!("{} versions of {} subjects", self.versions.len(), subjects.len())
    }

    /// An earlier export may be the only copy of its schemas, so it is replaced only by one that has them.
    fn check_replaces(&self, dir: &Path) -> Result<(), Error> {
        let file = dir.join(FILE);
        if matches!(file.try_exists(), Ok(false)) {
            return Ok(());
        }
        let refuse = |why: String| {
            local(format!(
                "Nothing was copied: {why}. Remove that file, or choose another directory."
            ))
        };
        let (old, ours) =
            (Self::of_directory(dir).map_err(|e| refuse(e.message))?, self.by_place());
        let is_kept = |v: &Document| {
            ours.get(&place(v)).is_some_and(|new| new.id == v.id && new.has_content_of(v))
        };
        old.versions.iter().find(|version| !is_kept(version)).map_or(Ok(()), |lost| {
            let (file, Document { subject, version, .. }) = (file.display(), lost);
            Err(refuse(format!(
                "{file} has version {version} of {subject}, which this export lacks"
            )))
        })
    }

    pub(super) fn write_to_directory(&self, dir: &Path, is_dry: bool) -> Result<(), Error> {
        self.check_replaces(dir)?;
        if is_dry {
            return Ok(());
        }
        let text = serde_json::to_string_pretty(self).map_err(|e| local(e.to_string()))? + "\n";
        let written = OsFs
            .create_dir_all(dir)
            .and_then(|()| OsFs.write_atomic(&dir.join(FILE), text.as_bytes()));
        written.map_err(|e| local(format!("{}: {e}", dir.display())))
    }

    fn by_place(&self) -> BTreeMap<(String, i32), &Document> {
        self.versions.iter().map(|version| (place(version), version)).collect()
    }

    /// The versions that `target` lacks, each after those that it refers to.
    fn missing_in(&self, target: &Self) -> Result<Vec<&Document>, String> {
        let (theirs, ours) = (target.by_place(), self.by_place());
        let compile = |version: &Document| {
            version.compile(|subject, number| {
                let key = (subject.to_owned(), number);
                let found = ours.get(&key).or_else(|| theirs.get(&key));
                found.copied().cloned().ok_or_else(|| format!("{subject} has no version {number}"))
            })
        };
        // Another registry may reformat a schema.
        let reprinted = |version: &Document| {
            let schema =
                compile(version).map_or_else(|_| version.schema.clone(), |s| s.identity(true));
            Document { schema, ..version.clone() }
        };
        let mut ids: BTreeMap<_, _> = target.versions.iter().map(|v| (id_of(v), v)).collect();
        let mut left = Vec::new();
        for version in &self.versions {
            let Document { subject, version: number, id, .. } = version;
            let holder = *ids.entry(id_of(version)).or_insert(version);
            if !holder.has_content_of(version)
                && !reprinted(holder).has_content_of(&reprinted(version))
            {
                let fix = match theirs.contains_key(&place(holder)) {
                    true => "in the target: import into an empty registry or context",
                    false => "in the source itself: hard-delete one of the two there",
                };
                return Err(format!(
                    "id {id} of {subject} belongs to another schema, of {}, {fix}",
                    holder.subject
                ));
            }
            match theirs.get(&place(version)) {
                Some(same) if same.id != *id => {
                    return Err(format!(
                        "version {number} of {subject} has id {}, not {id}",
                        same.id
                    ));
                }
                Some(same) if !same.is_deleted() || version.is_deleted() => {}
                _ => {
                    compile(version).map_err(|why| {
                        format!("version {number} of {subject} is invalid: {why}")
                    })?;
                    left.push(version);
                }
            }
        }
        let mut ordered = Vec::new();
        while !left.is_empty() {
            let waiting: BTreeSet<_> = left.iter().copied().map(place).collect();
            let before = ordered.len();
            ordered.extend(
                left.extract_if(.., |v| !v.targets().any(|target| waiting.contains(&target))),
            );
            if ordered.len() == before {
                return Err(format!("the references of {} form a cycle", left[0].subject));
            }
        }
        Ok(ordered)
    }

    pub(super) fn write_to_registry(
        &self,
        remote: &Remote,
        on_conflict: OnConflict,
        is_dry: bool,
    ) -> Result<Copied, Error> {
        let before = Self::of_registry(remote)?;
        let refuse = |why: String| local(format!("Nothing was copied: {why}."));
        let missing = self.missing_in(&before).map_err(refuse)?;
        let configs = configs::plan(self, &before, on_conflict).map_err(refuse)?;
        let copied = Copied { versions: missing.len(), configs };
        if is_dry {
            return Ok(copied);
        }

        // For whole contexts, so that no registration takes an id meanwhile.
        let contexts: BTreeSet<_> = missing.iter().map(|version| id_of(version).0).collect();
        let mut modes = Vec::new();
        let mut done = contexts.into_iter().try_for_each(|context| {
            let path = setting("mode", context);
            let old: Option<Value> = remote.find(&path)?;
            remote.send::<Value>("PUT", &format!("{path}?force=true"), r#"{"mode":"IMPORT"}"#)?;
            modes.push((context, path, old));
            Ok(())
        });
        done = done.and_then(|()| self.write(remote, &missing, &before));
        done = done.and_then(|()| self.write_configs(remote, &copied.configs));
        for (context, path, old) in modes {
            let restored = match old {
                Some(old) => {
                    remote.send::<Value>("PUT", &format!("{path}?force=true"), &old.to_string())
                }
                None => remote.send("DELETE", &path, ""),
            };
            if let Err(e) = restored {
                note_import_mode(context);
                done = done.and(Err(e));
            }
        }
        done?;
        // An interrupted run may have left any of these, also one that it had completed.
        let all: BTreeSet<_> = self.versions.iter().map(|v| id_of(v).0).chain([""]).collect();
        for context in all {
            if remote
                .find::<Value>(&setting("mode", context))?
                .is_some_and(|m| m["mode"] == "IMPORT")
            {
                note_import_mode(context);
            }
        }
        match self.missing_in(&Self::of_registry(remote)?).map_err(local)?.first() {
            Some(lost) => {
                Err(local(format!("The copy lacks version {} of {}.", lost.version, lost.subject)))
            }
            None => Ok(copied),
        }
    }

    fn write(&self, remote: &Remote, missing: &[&Document], before: &Self) -> Result<(), Error> {
        let path = |version: &Document| format!("/subjects/{}/versions", escape(&version.subject));
        let mut progress = Progress::new(true);
        for (done, version) in missing.iter().copied().enumerate() {
            progress.show(|| format!("copied {done} of {} versions", missing.len()));
            let body = Document { subject: String::new(), deleted: None, ..version.clone() };
            remote.send::<Value>("POST", &path(version), &body.to_json()).map_err(|e| {
                let Document { subject, version, .. } = version;
                local(format!("Version {version} of {subject}: {e} A second run copies the rest."))
            })?;
        }
        let theirs = before.by_place();
        let all = self.missing_in(&Self::default()).unwrap_or_else(|_| missing.to_vec());
        for version in all.into_iter().rev().filter(|version| version.is_deleted()) {
            if !theirs.get(&place(version)).is_some_and(|same| same.is_deleted()) {
                remote.send::<Value>(
                    "DELETE",
                    &format!("{}/{}", path(version), version.version),
                    "",
                )?;
            }
        }
        Ok(())
    }

    fn write_configs(&self, remote: &Remote, changes: &[Change]) -> Result<(), Error> {
        let changed: BTreeSet<_> = changes.iter().map(|change| change.scope.as_str()).collect();
        for (scope, config) in self.configs.iter().filter(|(s, _)| changed.contains(s.as_str())) {
            let entries = config.as_object().into_iter().flatten();
            let body: BTreeMap<_, _> =
                entries.map(|(key, v)| (key.replace("Level", ""), v)).collect();
            remote.send::<Value>("PUT", &setting("config", scope), &json!(body).to_string())?;
        }
        Ok(())
    }
}
