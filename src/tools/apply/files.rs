//! Finds the YAML files, and the passwords that they name.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{
    Options,
    manifest::{At, Credential, Manifest, PasswordSource, SecretKey},
};
use crate::{args::read_text, base::ports::Fs as _, config::jaas::Secret, os::OsFs};

const FILE_BYTES_MAX: u64 = 64 << 20;
const PASSWORD_BYTES_MAX: u64 = 64 << 10;

pub(super) type Passwords = BTreeMap<Credential, Secret>;

/// Skips hidden entries: a mounted ConfigMap has all its files again in `..data`.
fn find(path: &Path, seen: &mut BTreeSet<PathBuf>, files: &mut Vec<PathBuf>) -> Result<(), String> {
    if !seen.insert(OsFs.canonical(path).unwrap_or_else(|_| path.to_owned())) {
        return Ok(());
    }
    if !path.is_dir() {
        files.push(if path == "-" { "/dev/stdin".into() } else { path.to_owned() });
        return Ok(());
    }
    for entry in OsFs.read_dir(path).map_err(|e| format!("{}: {e}", path.display()))? {
        let (name, path) = (entry.name.to_lowercase(), path.join(&entry.name));
        let is_yaml = (name.ends_with(".yaml") || name.ends_with(".yml"))
            && !name.starts_with("kustomization.");
        // Other JSON files are schemas.
        let is_resource = || {
            read_text(&path, FILE_BYTES_MAX).map_or(true, |text| {
                text.trim().is_empty()
                    || text.contains("\"kafka.strimzi.io/")
                    || text.contains("\"vltava/v")
            })
        };
        // It may have led to a directory, whose topics would now be pruned.
        if !name.starts_with('.') && path.is_symlink() && !path.exists() {
            return Err(format!(
                "{}: the symbolic link is broken: mend or remove it",
                path.display()
            ));
        }
        if !name.starts_with('.')
            && (entry.is_dir || is_yaml || (name.ends_with(".json") && is_resource()))
        {
            find(&path, seen, files)?;
        }
    }
    Ok(())
}

/// Returns all errors.
pub(super) fn load(options: &Options) -> Result<(Manifest, Passwords), Vec<String>> {
    let (mut seen, mut files, mut manifest) = (BTreeSet::new(), Vec::new(), Manifest::default());
    let mut errors: Vec<_> =
        options.files.iter().filter_map(|path| find(path, &mut seen, &mut files).err()).collect();
    for file in files {
        match read_text(&file, FILE_BYTES_MAX) {
            // A renderer that fails leaves such a file.
            Ok(text) if text.trim().is_empty() && !options.prune.is_empty() => {
                errors.push(format!(
                    "{}: with --prune, no file may be empty: remove it, or put a comment in it",
                    file.display()
                ))
            }
            Ok(text) => errors.extend(manifest.read(
                &file.to_string_lossy(),
                &text,
                options.cluster.as_deref(),
            )),
            Err(why) => errors.push(why),
        }
    }
    for version in manifest.subjects.values_mut().flat_map(|subject| &mut subject.value.versions) {
        let Some(file) = &version.file else { continue };
        match crate::schemas::read_schema(&Path::new(&*version.place.file).with_file_name(file)) {
            Ok(text) => version.document.schema = text,
            Err(e) => errors.push(format!("{}: {e}", version.place)),
        }
    }
    // A misspelt name would skip what is declared, and so prune it.
    let labels = &manifest.clusters;
    if let Some(name) = options.cluster.as_ref().filter(|name| !labels.contains(*name))
        && !labels.is_empty()
    {
        let found = crate::args::joined(labels);
        errors.push(format!("--cluster {name}: the label strimzi.io/cluster is only {found}"));
    }
    // An empty checkout or a volume that is not mounted must not prune a cluster.
    if errors.is_empty() && manifest.resources == 0 {
        let paths = crate::args::joined(options.files.iter().map(|path| path.display()));
        errors
            .push(format!("{paths}: no KafkaTopic, KafkaUser, ClusterConfig or Schema was found"));
    }
    let (mut passwords, mut variables) = (Passwords::new(), BTreeMap::new());
    for (credential, At { value: source, place }) in &manifest.credentials {
        match password(&manifest, options.secrets.as_deref(), source, &mut variables) {
            Ok(Some(text)) if text.is_empty() || text.contains(['\r', '\n']) => {
                errors.push(format!("{place}: the password must be one line that is not empty"))
            }
            Ok(Some(text)) => _ = passwords.insert(credential.clone(), Secret::new(text)),
            Ok(None) => errors
                .extend(source.is_named.then(|| format!("{place}: {}", missing(&source.secret)))),
            Err(why) => errors.push(format!("{place}: {why}")),
        }
    }
    if errors.is_empty() { Ok((manifest, passwords)) } else { Err(errors) }
}

fn variable((name, key): &SecretKey) -> String {
    format!("SECRET_{name}_{key}")
        .to_ascii_uppercase()
        .replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

pub(super) fn missing(secret @ (name, key): &SecretKey) -> String {
    format!(
        "the password is missing: set {}, or pass --secrets DIR with the file DIR/{name}/{key}",
        variable(secret)
    )
}

/// `variables` has the secrets that were read from the environment.
fn password(
    manifest: &Manifest,
    dir: Option<&Path>,
    source @ PasswordSource { secret, .. }: &PasswordSource,
    variables: &mut BTreeMap<String, SecretKey>,
) -> Result<Option<String>, String> {
    let (variable, stays_inside) = (
        variable(secret),
        [&secret.0, &secret.1].iter().all(|part| !part.contains('/') && *part != ".."),
    );
    if let Some(dir) = dir.filter(|dir| !dir.is_dir()) {
        return Err(format!("{} is not a directory", dir.display()));
    }
    let file = dir.filter(|_| stays_inside).map(|dir| dir.join(&secret.0).join(&secret.1));
    let text = if let Some(file) = file.filter(|file| !matches!(OsFs.stat(file), Ok(None))) {
        Some(read_text(&file, PASSWORD_BYTES_MAX)?)
    } else if let Some(text) = std::env::var_os(&variable) {
        if let Some((other, _)) =
            variables.insert(variable.clone(), secret.clone()).filter(|other| other != secret)
        {
            return Err(format!("{variable} would also be the password in {other}: use --secrets"));
        }
        Some(text.into_string().map_err(|_| format!("{variable} is not UTF-8"))?)
    } else {
        manifest.secret_value(source)?
    };
    Ok(text.map(|text| text.trim_end_matches(['\r', '\n']).to_owned()))
}
