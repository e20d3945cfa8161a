//! Reads the files that `scan` finds, and the passwords that they name.

use std::{collections::BTreeMap, path::Path};

use super::{
    Options,
    manifest::{At, Credential, Manifest, PasswordSource, SecretKey},
    scan::{Scan, Skipped, canonical},
};
use crate::{args::read_text, base::ports::Fs as _, config::jaas::Secret, os::OsFs};

const PASSWORD_BYTES_MAX: u64 = 64 << 10;

pub(super) type Passwords = BTreeMap<Credential, Secret>;

/// Returns all errors. What is no error but was not understood is in [`Manifest::unread`].
pub(super) fn load(options: &Options) -> Result<(Manifest, Passwords), Vec<String>> {
    let Scan { files, skipped, mut errors, .. } = Scan::of(&options.files);
    let mut manifest = Manifest::default();
    for (file, text) in files {
        errors.extend(manifest.read(&file.to_string_lossy(), &text, options.cluster.as_deref()));
    }

    // Passwords and the schemas that a document names are accounted for, whatever they are called.
    let mut used: Vec<_> = options.secrets.iter().map(|dir| canonical(dir)).collect();
    used.retain(|dir| options.files.iter().all(|path| !canonical(path).starts_with(dir)));
    for version in manifest.subjects.values_mut().flat_map(|subject| &mut subject.value.versions) {
        let Some(file) = &version.file else { continue };
        let path = Path::new(&*version.place.file).with_file_name(file);
        match crate::schemas::read_schema(&path) {
            Ok(text) => version.document.schema = text,
            Err(e) => errors.push(format!("{}: {e}", version.place)),
        }
        used.push(canonical(&path));
    }
    for Skipped { path, why } in skipped {
        let real = canonical(&path);
        if !used.iter().any(|known| real.starts_with(known)) {
            manifest.unread.push(format!("{}: {why}", path.display()));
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
        errors.extend_from_slice(&manifest.unread);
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
            Ok(None) if options.generates_passwords => {}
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
