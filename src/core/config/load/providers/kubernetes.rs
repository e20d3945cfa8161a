//! Strimzi's providers of Secrets and ConfigMaps: `${provider:[NAMESPACE/]NAME:KEY}`.
//!
//! One load reads each object once, so a certificate and its key are of the same version. This module
//! does no I/O: `Sources` has a [`Reader`].
//!
//! Strimzi gives an empty value for a key that is missing. Here that is an error: a listener with an
//! empty truststore would accept client certificates of any public CA.

use std::{cell::RefCell, collections::BTreeMap, fmt, sync::Arc};

use regex::Regex;

/// Kubernetes' limit for a name.
const NAME_BYTES_MAX: usize = 253;
/// An error names at most so many keys.
const NAMED_MAX: usize = 20;

/// The values of an object, by key.
pub type Data = BTreeMap<String, String>;

/// Access to the API server.
pub trait Reader: fmt::Debug + Send + Sync {
    /// Blocks until `object` is read.
    ///
    /// # Errors
    /// One line, which quotes no value.
    fn read(&self, object: &Object) -> Result<Data, String>;
}

/// What a provider reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObjectKind {
    /// Its values are in Base64.
    Secret,
    /// Its values are text.
    ConfigMap,
}

impl ObjectKind {
    pub(super) fn of_class(class: &str) -> Option<Self> {
        match class.strip_prefix("io.strimzi.kafka.")? {
            "KubernetesSecretConfigProvider" => Some(Self::Secret),
            "KubernetesConfigMapConfigProvider" => Some(Self::ConfigMap),
            _ => None,
        }
    }
}

/// An object of the API server. Its names need no escaping in a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    /// Its kind.
    pub kind: ObjectKind,
    /// `None` for the pod's own.
    pub namespace: Option<String>,
    /// Its name.
    pub name: String,
}

impl Object {
    fn parse(kind: ObjectKind, path: &str) -> Result<Self, String> {
        let (namespace, name) = match path.split_once('/') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (None, path),
        };
        if !namespace.into_iter().chain([name]).all(is_name) {
            return Err(format!(
                "\"{path}\" is not the name of a {kind:?}: use ${{provider:NAMESPACE/NAME:KEY}}, \
                 with names of lower-case letters, digits, '-' and '.'"
            ));
        }
        Ok(Self { kind, namespace: namespace.map(str::to_owned), name: name.to_owned() })
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{:?} {namespace}/{}", self.kind, self.name),
            None => write!(f, "{:?} {}", self.kind, self.name),
        }
    }
}

/// `.` and `..` are none: in a URL they would lead to another resource.
fn is_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(is_plain)
        && name.chars().all(|c| is_plain(c) || "-.".contains(c))
}

/// One provider, for one load.
pub(super) struct Provider {
    kind: ObjectKind,
    /// Between the values of keys that one pattern matches.
    separator: String,
    reader: Option<Arc<dyn Reader>>,
    /// By path.
    read: RefCell<BTreeMap<String, Result<Data, String>>>,
}

impl Provider {
    pub(super) fn new(
        kind: ObjectKind,
        separator: Option<&str>,
        reader: Option<Arc<dyn Reader>>,
    ) -> Self {
        Self {
            kind,
            separator: separator.unwrap_or("\n").to_owned(),
            reader,
            read: RefCell::default(),
        }
    }

    /// The values of the keys that match `pattern` in the object at `path`, in the order of the keys.
    pub(super) fn look_up(&self, path: &str, pattern: &str) -> Result<String, String> {
        let object = Object::parse(self.kind, path)?;
        let glob = glob(pattern).ok_or_else(|| format!("\"{pattern}\" is not a valid pattern"))?;
        let reader = self.reader.as_ref().ok_or_else(|| format!("{object} cannot be read here"))?;

        let mut read = self.read.borrow_mut();
        let data = read.entry(path.to_owned()).or_insert_with(|| reader.read(&object));
        let data = data.as_ref().map_err(String::clone)?;

        let matching = data.iter().filter(|(key, _)| glob.is_match(key));
        let values: Vec<&str> = matching.map(|(_, value)| value.as_str()).collect();
        if values.is_empty() {
            let keys: Vec<&str> = data.keys().take(NAMED_MAX).map(String::as_str).collect();
            return Err(format!("{object} has no key {pattern}; it has [{}]", keys.join(", ")));
        }
        if self.kind == ObjectKind::Secret && values.iter().all(|value| value.trim().is_empty()) {
            return Err(format!("the key {pattern} of {object} is empty: give it a value"));
        }
        Ok(values.join(&self.separator))
    }
}

/// Java's glob syntax, without `{a,b}`, which cannot occur in a placeholder.
fn glob(pattern: &str) -> Option<Regex> {
    let mut regex = String::from("^");
    let mut chars = pattern.chars().peekable();
    let mut is_in_class = false;

    while let Some(c) = chars.next() {
        match (c, is_in_class) {
            ('*', false) => regex.push_str(".*"),
            ('?', false) => regex.push('.'),
            ('[', false) => {
                regex.push_str(if chars.next_if_eq(&'!').is_some() { "[^" } else { "[" });
                is_in_class = true;
            }
            ('-', true) => regex.push('-'),
            (']', true) => {
                regex.push(']');
                is_in_class = false;
            }
            _ => regex.push_str(&regex::escape(c.encode_utf8(&mut [0; 4]))),
        }
    }
    Regex::new(&(regex + "$")).ok()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::{
        config::load::{Sources, load},
        os::OsFs,
    };

    thread_local!(static READS: Cell<u32> = const { Cell::new(0) });

    #[derive(Debug)]
    struct Secrets;

    impl Reader for Secrets {
        fn read(&self, object: &Object) -> Result<Data, String> {
            READS.set(READS.get() + 1);
            if object.name != "ca" {
                return Err(format!("{object} does not exist"));
            }
            let data =
                [("old.crt", "OLD"), ("ca.crt", "NEW"), ("ca-crt", "OTHER"), ("ca.key", " \n")];
            Ok(data.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
        }
    }

    fn provider(separator: Option<&str>) -> Provider {
        Provider::new(ObjectKind::Secret, separator, Some(Arc::new(Secrets)))
    }

    #[test]
    fn a_pattern_joins_its_matches_and_an_object_is_read_once() {
        let secrets = provider(None);
        for (pattern, value) in
            [("ca.crt", "NEW"), ("*.crt", "NEW\nOLD"), ("ca?crt", "OTHER\nNEW"), ("[!a-n]*", "OLD")]
        {
            assert_eq!(secrets.look_up("kafka/ca", pattern).as_deref(), Ok(value));
        }
        assert_eq!(READS.get(), 1);
        assert_eq!(provider(Some(",")).look_up("ca", "*.crt").as_deref(), Ok("NEW,OLD"));
    }

    #[test]
    fn nothing_is_taken_for_an_empty_value_and_no_error_quotes_one() {
        for (path, pattern, error) in [
            ("kafka/ca", "*.pem", "Secret kafka/ca has no key *.pem; it has [ca-crt, ca.crt,"),
            ("kafka/ca", "ca.key", "the key ca.key of Secret kafka/ca is empty"),
            ("kafka/other", "ca.crt", "Secret kafka/other does not exist"),
            ("kafka/ca", "[a", "is not a valid pattern"),
        ] {
            let message = provider(None).look_up(path, pattern).unwrap_err();
            assert!(message.contains(error) && !message.contains("NEW"), "{message}");
        }
    }

    #[test]
    fn a_load_and_its_dynamic_secrets_use_the_reader_of_the_sources() {
        let text = "config.providers=k8s\n\
                    config.providers.k8s.class=io.strimzi.kafka.KubernetesSecretConfigProvider\n\
                    broker.rack=${k8s:ca:ca.crt}\n";
        let without = Sources { path: "f", text, ..Sources::default() };
        assert!(load(&without).unwrap_err().to_string().contains("cannot be read here"));

        let sources = Sources { kubernetes: Some(Arc::new(Secrets)), ..without };
        let settings = load(&sources).unwrap().settings;
        assert_eq!(settings.get("broker.rack").unwrap().value, "NEW");
        assert_eq!(settings.resolve("${k8s:ca:old.crt}", &OsFs).as_deref(), Some("OLD"));
    }

    #[test]
    fn a_path_leads_to_no_other_resource() {
        for path in ["", ".", "kafka/..", "../ca", "a/b/c", "/ca", "kafka/", "ca?x", "Ca", "a%2f"] {
            let error = provider(None).look_up(path, "ca.crt").unwrap_err();
            assert!(error.contains("is not the name of a Secret"), "{error}");
        }
        assert_eq!(READS.get(), 0);
    }
}
