//! Values that stand elsewhere (`config.providers`): `${name:[path:]key}` in a value gives way to
//! what a variable, a file of properties or a file of a directory holds (`ConfigTransformer`,
//! `EnvVarConfigProvider`, `FileConfigProvider`, `DirectoryConfigProvider`), or a Kubernetes object.
//! Reads through the `Fs` port. Uses `base`, `properties`, `text`.

pub mod kubernetes;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use regex::Regex;

use self::kubernetes::{ObjectKind, Reader};
use super::{Sources, properties, text};
use crate::base::ports::Fs;

/// Longest file that a value is taken from, in bytes.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The key that names the providers.
const NAMES: &str = "config.providers";

/// Whether `name` is a key about providers.
pub(super) fn is_about_providers(name: &str) -> bool {
    name.strip_prefix(NAMES).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// A provider's key with a value that it cannot have.
pub(super) struct BadProvider {
    pub(super) key: String,
    pub(super) rule: String,
}

enum Kind {
    /// Variables whose names have the pattern.
    Environment(Option<Regex>),
    /// Files of properties, below these paths if any are named.
    File(Option<Vec<PathBuf>>),
    /// Directories whose files are values, likewise.
    Directory(Option<Vec<PathBuf>>),
    /// Secrets or ConfigMaps.
    Kubernetes(kubernetes::Provider),
}

/// The providers of one configuration.
pub(super) struct Providers<'a> {
    kinds: BTreeMap<String, Kind>,
    environment: &'a [(String, String)],
    files: Option<&'a dyn Fs>,
}

/// The providers of a node's static configuration, kept for its dynamic secrets. Dynamic configs
/// cannot declare providers or widen their limits (CVE-2024-31141).
#[derive(Clone, Default)]
pub(super) struct Declared {
    keys: BTreeMap<String, String>,
    environment: Vec<(String, String)>,
    kubernetes: Option<Arc<dyn Reader>>,
}

/// The reader is a means of access, and no part of the configuration.
impl PartialEq for Declared {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys && self.environment == other.environment
    }
}

impl Eq for Declared {}

/// The environment has secrets.
impl std::fmt::Debug for Declared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Declared").field("keys", &self.keys).finish_non_exhaustive()
    }
}

impl Declared {
    pub(super) fn new(given: &BTreeMap<&str, &str>, sources: &Sources<'_>) -> Self {
        if !given.contains_key(NAMES) {
            return Self::default();
        }
        let keys = given.iter().filter(|(name, _)| is_about_providers(name));
        let keys = keys.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Self {
            keys,
            environment: sources.environment.clone(),
            kubernetes: sources.kubernetes.clone(),
        }
    }

    /// `None` if a provider fails. The cause is withheld: it could quote a file.
    pub(super) fn resolve(&self, value: &str, files: &dyn Fs) -> Option<String> {
        let keys = self.keys.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let sources = Sources {
            environment: self.environment.clone(),
            files: Some(files),
            kubernetes: self.kubernetes.clone(),
            ..Sources::default()
        };
        let providers = Providers::new(&keys, &sources).ok()?;
        let value = providers.resolve(value).ok()?.value;
        text::is_valid(&value).then(|| value.trim_matches(|c| c <= ' ').to_owned())
    }
}

/// A value after its placeholders were looked up.
pub(super) struct Resolved {
    pub(super) value: String,
    /// Placeholders that nothing gives a value for: they stay as they are, as in Kafka.
    pub(super) unknown: Vec<String>,
}

impl<'a> Providers<'a> {
    /// The providers that `given`, keys and their values, names.
    ///
    /// # Errors
    /// Each provider that is not built in, or has a parameter that it cannot have.
    pub(super) fn new(
        given: &BTreeMap<&str, &str>,
        sources: &'a Sources<'a>,
    ) -> Result<Self, Vec<BadProvider>> {
        let mut out = Self {
            kinds: BTreeMap::new(),
            environment: &sources.environment,
            files: sources.files,
        };
        let mut bad = Vec::new();
        let names = given.get(NAMES).copied().unwrap_or_default();
        for name in names.split(',').map(str::trim).filter(|n| !n.is_empty()) {
            let class_key = format!("{NAMES}.{name}.class");
            let param = |param: &str| {
                let key = format!("{NAMES}.{name}.param.{param}");
                let value = given.get(key.as_str()).map(|v| v.trim()).filter(|v| !v.is_empty());
                (key, value)
            };
            let class = given.get(class_key.as_str()).map(|c| c.trim()).unwrap_or_default();
            let kind = match class.strip_prefix(PACKAGE) {
                Some("EnvVarConfigProvider") => {
                    let (key, pattern) = param("allowlist.pattern");
                    let pattern = pattern.map(Regex::new).transpose();
                    pattern
                        .map(Kind::Environment)
                        .map_err(|e| (key, format!("invalid pattern: {e}")))
                }
                Some("FileConfigProvider") => out.allowed(param("allowed.paths")).map(Kind::File),
                Some("DirectoryConfigProvider") => {
                    out.allowed(param("allowed.paths")).map(Kind::Directory)
                }
                _ if let Some(objects) = ObjectKind::of_class(class) => {
                    let (separator, reader) = (param("separator").1, sources.kubernetes.clone());
                    Ok(Kind::Kubernetes(kubernetes::Provider::new(objects, separator, reader)))
                }
                _ if class.is_empty() => {
                    Err((class_key, format!("is missing, but {NAMES} lists {name}")))
                }
                _ => Err((
                    class_key,
                    format!(
                        "unsupported provider {class}: Java classes are not loaded; the built-in \
                         providers are {PACKAGE}EnvVarConfigProvider, FileConfigProvider and \
                         DirectoryConfigProvider, and io.strimzi.kafka.\
                         KubernetesSecretConfigProvider and KubernetesConfigMapConfigProvider"
                    ),
                )),
            };
            match kind {
                Ok(kind) => drop(out.kinds.insert(name.to_owned(), kind)),
                Err((key, rule)) => bad.push(BadProvider { key, rule }),
            }
        }
        if bad.is_empty() { Ok(out) } else { Err(bad) }
    }

    /// `AllowedPaths`: absolute paths that exist.
    fn allowed(
        &self,
        (key, list): (String, Option<&str>),
    ) -> Result<Option<Vec<PathBuf>>, (String, String)> {
        let Some(list) = list else { return Ok(None) };
        let mut out = Vec::new();
        for path in list.split(',').map(|p| Path::new(p.trim())) {
            let real = match self.files {
                _ if !path.is_absolute() => Err("is not absolute".to_owned()),
                Some(files) => files.canonical(path).map_err(|e| e.to_string()),
                None => Err("cannot be resolved here".to_owned()),
            };
            out.push(real.map_err(|e| (key.clone(), format!("{}: {e}", path.display())))?);
        }
        Ok(Some(out))
    }

    /// `value` with what its placeholders stand for.
    ///
    /// # Errors
    /// One line: a file that a placeholder names cannot be read.
    pub(super) fn resolve(&self, value: &str) -> Result<Resolved, String> {
        let mut out = Resolved { value: String::with_capacity(value.len()), unknown: Vec::new() };
        let mut rest = value;
        while let Some((before, after)) = rest.split_once("${") {
            out.value.push_str(before);
            let found = after.split_once('}').and_then(|(inner, next)| {
                let (provider, key) = inner.split_once(':')?;
                Some((provider, key, next))
            });
            let Some((provider, key, next)) = found else {
                out.value.push_str("${");
                rest = after;
                continue;
            };
            match self.look_up(provider, key)? {
                Some(text) => out.value.push_str(&text),
                None => {
                    let placeholder = format!("${{{provider}:{key}}}");
                    out.value.push_str(&placeholder);
                    out.unknown.push(placeholder);
                }
            }
            rest = next;
        }
        out.value.push_str(rest);
        Ok(out)
    }

    fn look_up(&self, provider: &str, key: &str) -> Result<Option<String>, String> {
        let Some(kind) = self.kinds.get(provider) else { return Ok(None) };
        let (path, key) = key.split_once(':').unwrap_or(("", key));
        match kind {
            Kind::Environment(_) if !path.is_empty() => Err(format!(
                "${{{provider}:{path}:{key}}} must not have a path: it refers to an \
                 environment variable"
            )),
            Kind::Environment(pattern) => {
                let allowed = pattern.as_ref().is_none_or(|p| p.is_match(key));
                let found = self.environment.iter().find(|(name, _)| allowed && name == key);
                Ok(found.map(|(_, value)| value.clone()))
            }
            Kind::Kubernetes(objects) => objects.look_up(path, key).map(Some),
            _ if path.is_empty() => Ok(None),
            Kind::File(allowed) => {
                let Some(file) = self.real(Path::new(path), allowed.as_deref()) else {
                    return Ok(None);
                };
                let entry = properties::find(&text::decode(self.read(&file)?), key);
                match entry.map_err(|e| format!("{}: {e}", file.display()))? {
                    Some(entry) if !text::is_valid(&entry.value) => {
                        let (file, line) = (file.display(), entry.line);
                        Err(format!("{file}: line {line}: {key} {}", text::NOT_TEXT))
                    }
                    entry => Ok(entry.map(|entry| entry.value)),
                }
            }
            Kind::Directory(allowed) => {
                let is_name = !key.contains('/') && !matches!(key, "" | "." | "..");
                let dir = self.real(Path::new(path), allowed.as_deref()).filter(|_| is_name);
                let Some(file) = dir.map(|dir| dir.join(key)) else { return Ok(None) };
                let there = self.files.and_then(|f| f.stat(&file).ok().flatten());
                let read = |_| text::decode_strict(file.display(), &self.read(&file)?);
                there.filter(|entry| !entry.is_dir).map(read).transpose()
            }
        }
    }

    /// The path, if it may be read.
    fn real(&self, path: &Path, allowed: Option<&[PathBuf]>) -> Option<PathBuf> {
        let Some(allowed) = allowed else { return Some(path.to_owned()) };
        let real = self.files?.canonical(path).ok()?;
        allowed.iter().any(|root| real.starts_with(root)).then_some(real)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        let bytes = match self.files {
            Some(files) => files.read(path, FILE_BYTES_MAX).map_err(|e| e.to_string()),
            None => Err("files cannot be read here".to_owned()),
        };
        bytes.map_err(|e| format!("{}: {e}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::OsFs;

    const CLASSES: [(&str, &str); 3] = [
        ("env", "EnvVarConfigProvider"),
        ("file", "FileConfigProvider"),
        ("dir", "DirectoryConfigProvider"),
    ];

    /// Resolves `value` with Kafka's three providers and `more` keys.
    fn resolve(value: &str, more: &[(&str, &str)]) -> Result<(String, usize), String> {
        let classes = CLASSES.map(|(n, c)| (format!("{NAMES}.{n}.class"), format!("{PACKAGE}{c}")));
        let mut given: BTreeMap<&str, &str> = BTreeMap::from([(NAMES, "env, file,dir")]);
        given.extend(classes.iter().map(|(k, v)| (k.as_str(), v.as_str())));
        given.extend(more.iter().copied());
        let environment = [("RACK".to_owned(), "r1".to_owned()), ("PW".to_owned(), "#".to_owned())];
        let sources =
            Sources { environment: environment.into(), files: Some(&OsFs), ..Sources::default() };
        let providers = Providers::new(&given, &sources);
        let providers = providers.map_err(|bad| format!("{}: {}", bad[0].key, bad[0].rule))?;
        providers.resolve(value).map(|r| (r.value, r.unknown.len()))
    }

    #[test]
    fn variables_and_files_give_values() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("secrets.properties");
        OsFs.write_atomic(&file, b"pw = \"a # b\"\n").unwrap();
        let (file, dir) = (file.display(), dir.path().display());
        for (value, want) in [
            ("${env:RACK}", "r1"),
            ("a-${env:RACK}:${env:PW}-b", "a-r1:#-b"),
            (&format!("${{file:{file}:pw}}"), "\"a # b\""),
            (&format!("${{dir:{dir}:secrets.properties}}"), "pw = \"a # b\"\n"),
            ("no ${placeholder} $ {env:RACK}", "no ${placeholder} $ {env:RACK}"),
        ] {
            assert_eq!(resolve(value, &[]), Ok((want.to_owned(), 0)), "{value}");
        }
        for value in
            ["${env:NONE}", "${other:RACK}", &format!("${{dir:{dir}/x:../secrets.properties}}")]
        {
            assert_eq!(resolve(value, &[]), Ok((value.to_owned(), 1)), "stays as it is");
        }
        assert!(resolve("${file:/no/such/file:pw}", &[]).unwrap_err().contains("/no/such/file"));
    }

    #[test]
    fn only_what_is_allowed_is_read() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        OsFs.write_atomic(&dir.path().join("a"), b"x").unwrap();
        let value = format!("${{dir:{}:a}}", dir.path().display());
        let allow = |path: &Path| {
            let path = path.display().to_string();
            resolve(&value, &[("config.providers.dir.param.allowed.paths", &path)]).unwrap()
        };
        assert_eq!(allow(dir.path()), ("x".to_owned(), 0));
        assert_eq!(allow(other.path()).1, 1);
        let pattern = [("config.providers.env.param.allowlist.pattern", "^PW$")];
        assert_eq!(resolve("${env:RACK}${env:PW}", &pattern), Ok(("${env:RACK}#".to_owned(), 1)));
    }

    #[test]
    fn others_are_refused_by_name() {
        let bad = |more| resolve("", &[more]).unwrap_err();
        let vault = bad(("config.providers.env.class", "com.example.Vault"));
        assert!(
            vault.starts_with("config.providers.env.class: unsupported provider com.example.Vault")
        );
        assert!(bad((NAMES, "x")).contains("config.providers.x.class: is missing"));
        let path = bad(("config.providers.file.param.allowed.paths", "etc"));
        assert!(path.ends_with("etc: is not absolute"), "{path}");
    }
}
