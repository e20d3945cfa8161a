//! Accounts for every entry below the paths of `-f`.
//!
//! `--prune` takes what is not declared for unwanted, so nothing may be skipped in silence. An entry
//! is read, or is of a type that is known to declare nothing, or is listed as not understood. There is
//! no list of the types that may declare something: the next template language would be missing.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    io,
    path::{Path, PathBuf},
};

use crate::{args::read_lossy, base::ports::Fs as _, os::OsFs};

const FILE_BYTES_MAX: u64 = 64 << 20;
/// The advice for Kustomize, whose patches change what the other files mean.
pub(super) const KUSTOMIZE: &str =
    "Kustomize changes what the files mean: use kustomize build DIR | vltava apply -f -";
const HELM: &str = "a Helm chart must be rendered: use helm template DIR | vltava apply -f -";

/// Endings of documentation, pictures, schemas, scripts and clients' settings.
const INERT_EXTENSIONS: &str = "md markdown rst adoc pdf png jpg jpeg gif svg avsc avdl proto \
    sh bash bat cmd ps1 groovy gradle mk properties";
/// A repository's own files without an ending.
const INERT_NAMES: &str = "readme license licence copying notice changelog authors contributors \
    contributing maintainers owners codeowners version gradlew mvnw";
/// Files of build tools. Their variants are named as `Jenkinsfile.prod` or `prod.Jenkinsfile`.
const BUILD_FILES: &str = "makefile gnumakefile justfile rakefile jenkinsfile dockerfile \
    containerfile earthfile vagrantfile procfile brewfile gemfile pipfile";
/// By convention they say that a directory is empty on purpose.
const PLACEHOLDERS: [&str; 2] = [".gitkeep", ".keep"];

/// A file or directory that may declare something, and was not read.
pub(super) struct Skipped {
    pub(super) path: PathBuf,
    pub(super) why: &'static str,
}

#[derive(Default)]
pub(super) struct Scan {
    /// Those with resources, and their texts.
    pub(super) files: Vec<(PathBuf, String)>,
    pub(super) skipped: Vec<Skipped>,
    pub(super) errors: Vec<String>,
    /// Canonical paths, so that links lead nowhere twice.
    visited: BTreeSet<PathBuf>,
}

#[derive(Debug, PartialEq, Eq)]
enum Format {
    Resources,
    /// Resources or a schema.
    Json,
    /// Notes, or resources that an editor or a download has renamed.
    Text,
    Inert,
    Unknown,
}

pub(super) fn canonical(path: &Path) -> PathBuf {
    OsFs.canonical(path).unwrap_or_else(|_| path.to_owned())
}

fn format_of_name(name: &str) -> Format {
    let is_in = |list: &str, word: &str| list.split(' ').any(|known| known == word);
    let name = name.to_lowercase();
    match name.rsplit_once('.') {
        Some((_, "yaml" | "yml")) => Format::Resources,
        Some((_, "json")) => Format::Json,
        Some((_, "txt")) => Format::Text,
        Some((_, extension)) if is_in(INERT_EXTENSIONS, extension) => Format::Inert,
        Some((stem, ending)) if is_in(BUILD_FILES, stem) || is_in(BUILD_FILES, ending) => {
            Format::Inert
        }
        None if is_in(INERT_NAMES, &name) || is_in(BUILD_FILES, &name) => Format::Inert,
        _ => Format::Unknown,
    }
}

fn format_of_json(text: &str) -> Format {
    let is_object = |value: &serde_json::Value| value["apiVersion"].is_string();
    match serde_json::from_str(text) {
        _ if text.contains("\"kafka.strimzi.io/") || text.contains("\"vltava/v") => {
            Format::Resources
        }
        Ok(serde_json::Value::Array(all)) if all.iter().any(is_object) => Format::Resources,
        Ok(value) if is_object(&value) => Format::Resources,
        Ok(_) => Format::Inert,
        Err(_) => Format::Unknown,
    }
}

/// Why a directory with this entry cannot be read file by file.
fn renderer(name: &str) -> Option<&'static str> {
    match &*name.to_lowercase() {
        "kustomization.yaml" | "kustomization.yml" | "kustomization" => Some(KUSTOMIZE),
        "chart.yaml" => Some(HELM),
        _ => None,
    }
}

/// `Fs::read_dir` would leave out the names that are not UTF-8.
fn entries(dir: &Path) -> io::Result<BTreeSet<OsString>> {
    dir.read_dir()?.map(|entry| Ok(entry?.file_name())).collect()
}

impl Scan {
    pub(super) fn of(paths: &[PathBuf]) -> Self {
        let mut scan = Self::default();
        for path in paths {
            let path = if path == "-" { Path::new("/dev/stdin") } else { path };
            scan.visit(path, Format::Resources);
        }
        scan
    }

    fn skip(&mut self, path: &Path, why: &'static str) {
        self.skipped.push(Skipped { path: path.to_owned(), why });
    }

    /// `format` applies if it is a file.
    fn visit(&mut self, path: &Path, format: Format) {
        let visited = match format {
            _ if path.is_symlink() && !path.exists() => {
                Err(format!("{}: the symbolic link is broken: mend or remove it", path.display()))
            }
            _ if path.is_dir() => self.directory(path),
            Format::Inert => Ok(()),
            Format::Unknown => {
                self.skip(path, "this type of file is not read, and may be a template");
                Ok(())
            }
            Format::Text => {
                match read_lossy(path, FILE_BYTES_MAX).map(|text| text.contains("apiVersion")) {
                    Ok(false) => {}
                    Ok(true) => {
                        self.skip(path, "it seems to have resources: rename it to .yaml or .json");
                    }
                    Err(_) => {
                        self.skip(path, "it is unreadable or too large, and may have resources")
                    }
                }
                Ok(())
            }
            Format::Resources | Format::Json => self.file(path, format),
        };
        self.errors.extend(visited.err());
    }

    fn directory(&mut self, dir: &Path) -> Result<(), String> {
        if !self.visited.insert(canonical(dir)) {
            return Ok(());
        }
        let names = entries(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
        for name in &names {
            if let Some(why) = renderer(&name.to_string_lossy()) {
                return Err(format!("{}: {why}", dir.join(name).display()));
            }
        }

        // A mounted ConfigMap has all its files again in `..data`.
        let (hidden, visible): (Vec<_>, Vec<_>) =
            names.iter().partition(|name| name.to_string_lossy().starts_with('.'));
        let is_kept = hidden.iter().any(|name| PLACEHOLDERS.contains(&&*name.to_string_lossy()));
        if visible.is_empty() && !is_kept {
            let why = "the directory is empty, as is a missing submodule or mount; \
                if that is meant, put a .gitkeep in it";
            self.skip(dir, why);
        }
        for name in visible {
            self.visit(&dir.join(name), format_of_name(&name.to_string_lossy()));
        }
        Ok(())
    }

    fn file(&mut self, path: &Path, format: Format) -> Result<(), String> {
        if self.visited.contains(&canonical(path)) {
            return Ok(());
        }
        let text = read_lossy(path, FILE_BYTES_MAX)?;
        if text.trim().is_empty() {
            let why = "the file is empty, as after a failed rendering; \
                if that is meant, put a comment in it";
            self.skip(path, why);
            return Ok(());
        }

        match if format == Format::Json { format_of_json(&text) } else { format } {
            Format::Resources => {
                self.visited.insert(canonical(path));
                self.files.push((path.to_owned(), text));
            }
            Format::Inert | Format::Text => {}
            Format::Json | Format::Unknown => self.skip(path, "the file is not valid JSON"),
        }
        Ok(())
    }
}
