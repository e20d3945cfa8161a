//! The parts of `krb5.conf` that a client needs: the default realm, each realm's KDCs and the realms of hosts.

use std::{io, path::Path};

use crate::{base::ports::Fs, config::load::text};

const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// Also ends a cycle of `include` lines.
const FILES_MAX: usize = 64;
const NESTING_MAX: usize = 8;
const KDC_PORT: u16 = 88;

/// The relations of all files read, each under its section and subsections. The first value of a key applies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Krb5Conf {
    relations: Vec<(Vec<String>, String)>,
    files: usize,
}

impl Krb5Conf {
    /// Appends a file and those that it includes.
    ///
    /// # Errors
    /// A file cannot be read, or a line is malformed.
    pub fn load(&mut self, path: &Path, fs: &dyn Fs) -> Result<(), String> {
        let failed = |why: String| format!("{}: {why}", path.display());
        self.files += 1;
        if self.files > FILES_MAX {
            return Err(failed(format!("more than {FILES_MAX} files are included")));
        }
        let content = fs.read(path, FILE_BYTES_MAX).map_err(|e| failed(e.to_string()))?;
        let mut scope = Vec::new();
        for (number, line) in (1..).zip(text::decode(content).lines()) {
            match line.trim().split_once(char::is_whitespace) {
                Some(("include", file)) => self.load(Path::new(file.trim()), fs),
                Some(("includedir", directory)) => self.load_all(Path::new(directory.trim()), fs),
                _ => self.parse_line(line.trim(), &mut scope),
            }
            .map_err(|why| format!("{}:{number}: {why}", path.display()))?;
        }
        Ok(())
    }

    fn load_all(&mut self, directory: &Path, fs: &dyn Fs) -> Result<(), String> {
        let entries = match fs.read_dir(directory) {
            // A host's file is often mounted into a container without its directory.
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
            other => other.map_err(|e| format!("{}: {e}", directory.display()))?,
        };
        // MIT's rule, which leaves out the backups of editors and package managers.
        let is_included = |name: &String| {
            name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
                || (name.ends_with(".conf") && !name.starts_with('.'))
        };
        let files = entries.into_iter().filter(|entry| !entry.is_dir);
        let mut names: Vec<_> = files.map(|entry| entry.name).filter(is_included).collect();
        names.sort();
        names.iter().try_for_each(|name| self.load(&directory.join(name), fs))
    }

    /// `scope` is the current section, followed by the open subsections.
    fn parse_line(&mut self, line: &str, scope: &mut Vec<String>) -> Result<(), String> {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            *scope = vec![section.trim().to_owned()];
        } else if line.is_empty() || line.starts_with(['#', ';']) || scope.is_empty() {
            // Text before the first section is a comment, too.
        } else if !text::is_valid(line) {
            return Err(text::NOT_TEXT.to_owned());
        } else if line.starts_with('}') && scope.len() > 1 {
            scope.pop();
        } else if line != "{" {
            let (key, value) = line.split_once('=').ok_or("expected [section] or key = value")?;
            let (key, value) = (key.trim().to_owned(), value.trim());
            // The brace of a subsection may be on the next line.
            if value.is_empty() || value.starts_with('{') {
                if scope.len() > NESTING_MAX {
                    return Err(format!("subsections are nested more than {NESTING_MAX} deep"));
                }
                scope.push(key);
            } else {
                let path = scope.iter().cloned().chain([key]).collect();
                self.relations.push((path, value.trim_matches('"').to_owned()));
            }
        }
        Ok(())
    }

    /// A configuration with one realm, as Java's `java.security.krb5.realm` and `.kdc` define it.
    #[must_use]
    pub(crate) fn of_realm(realm: &str, kdcs: &str) -> Self {
        let relation = |path: &[&str], value: &str| {
            (path.iter().map(|&part| part.to_owned()).collect(), value.to_owned())
        };
        let mut relations = vec![relation(&["libdefaults", "default_realm"], realm)];
        relations.extend(kdcs.split(':').map(|kdc| relation(&["realms", realm, "kdc"], kdc)));
        Self { relations, files: 0 }
    }

    fn values(&self, path: &[&str]) -> Vec<&str> {
        let found = self.relations.iter().filter(|(own, _)| own == path);
        found.map(|(_, value)| value.as_str()).collect()
    }

    pub(super) fn default_realm(&self) -> Option<&str> {
        self.values(&["libdefaults", "default_realm"]).first()?.split_whitespace().next()
    }

    /// The realm of the most specific `[domain_realm]` entry for a lower-case host name.
    pub(super) fn realm_of(&self, host: &str) -> Option<&str> {
        let domains = host.match_indices('.').flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        let realm = |name| self.values(&["domain_realm", name]).first()?.split_whitespace().next();
        [host].into_iter().chain(domains).find_map(realm)
    }

    /// The host and port of each KDC of `realm`, without HTTPS proxies.
    #[must_use]
    pub(crate) fn kdcs(&self, realm: &str) -> Vec<(String, u16)> {
        let values = self.values(&["realms", realm, "kdc"]).into_iter();
        let words = values.flat_map(|value| {
            value.split([' ', '\t', ',']).take_while(|word| !word.starts_with(['#', ';']))
        });
        words.filter(|word| !word.is_empty() && !word.contains("://")).filter_map(address).collect()
    }
}

fn address(text: &str) -> Option<(String, u16)> {
    let text = text.strip_prefix("tcp/").or_else(|| text.strip_prefix("udp/")).unwrap_or(text);
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']').map(|(host, port)| (host, port.strip_prefix(':')))?,
        None => match text.split_once(':') {
            Some((host, port)) if !port.contains(':') => (host, Some(port)),
            _ => (text, None),
        },
    };
    Some((host.to_owned(), port.map_or(Some(KDC_PORT), |port| port.parse().ok())?))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::testing::fs::SimFs;

    /// The first of `files`, loaded.
    pub(in crate::security::kerberos) fn load(files: &[(&str, &str)]) -> Result<Krb5Conf, String> {
        let fs = SimFs::new(1);
        fs.create_dir_all(Path::new("/d")).unwrap();
        for (path, text) in files {
            fs.write_atomic(Path::new(path), text.as_bytes()).unwrap();
        }
        let mut conf = Krb5Conf::default();
        conf.load(Path::new(files[0].0), &fs).map(|()| conf)
    }

    #[test]
    fn realms_and_kdcs_are_read_from_all_included_files() {
        let main = "includedir /d\nincludedir /absent\n[libdefaults]\n default_realm = LATER\n\
            # comment\n[realms]\n A = {\n  kdc = one:750 # first\n  v4 = {\n kdc = no\n }\n\
            kdc = [::1]:89\n kdc = https://proxy/KdcProxy\n kdc = tcp/two\n }\n\
            B =\n {\n kdc = ::2\n}\n\
            [domain_realm]\n .example.com = A\n b.example.com = B\n";
        let conf = load(&[
            ("/krb5.conf", main),
            ("/d/site.conf", "[libdefaults]\ndefault_realm = A"),
            ("/d/old.rpmsave", "[libdefaults]\ndefault_realm = OLD"),
        ])
        .unwrap();
        assert_eq!(conf.default_realm(), Some("A"));
        let kdcs = [("one", 750), ("::1", 89), ("two", 88)];
        assert_eq!(conf.kdcs("A"), kdcs.map(|(host, port)| (host.to_owned(), port)));
        assert_eq!(conf.kdcs("B"), [("::2".to_owned(), 88)]);
        let hosts = ["a.example.com", "b.example.com", "x.b.example.com", "example.com"];
        assert_eq!(hosts.map(|host| conf.realm_of(host)), [Some("A"), Some("B"), Some("B"), None]);
        assert_eq!(Krb5Conf::of_realm("R", "a:b").kdcs("R").len(), 2);
    }

    #[test]
    fn errors_name_the_file_and_line() {
        let error = load(&[("/a", "[realms]\nnonsense")]).unwrap_err();
        assert_eq!(error, "/a:2: expected [section] or key = value");
        assert!(load(&[("/a", "include /a")]).unwrap_err().ends_with("64 files are included"));
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_a_configuration_or_an_error(
            text in r"(\[(domain_realm|realms)\]\n|R = \{\n|kdc = |[\[\]{}=:#.é\n a1]){0,30}",
            host in "[a.é]{0,6}",
        ) {
            if let Ok(conf) = load(&[("/a", &text)]) {
                let _ = (conf.kdcs("R"), conf.realm_of(&host), conf.default_realm());
            }
        }
    }
}
