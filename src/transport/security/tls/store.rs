//! Reads keystores and truststores through the `Fs` port. The content tells the format: PEM, PKCS#12, JKS,
//! JCEKS or a DER certificate.

use std::{io, path::Path};

use openssl::pkey::{PKey, Private};
use rustls::pki_types::CertificateDer;

use super::{
    TlsError, chain::Trusted, identity::Identities, jks, key, pem, pkcs12, policy::Purpose,
};
use crate::{
    base::ports::{Fs, OpenMode},
    config::{
        jaas::Secret,
        load::text,
        tls::{Place, Store, Tls},
    },
};

/// Longest store that is read, in bytes.
const STORE_BYTES_MAX: u64 = 16 << 20;
/// Where the certificates stand that a system trusts, on one distribution or another.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// What a store holds.
#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) keys: Vec<KeyEntry>,
    /// The certificates that count in a truststore.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    pub(super) has_certificates: bool,
}

/// A private key, and the certificates among which its chain is.
#[derive(Debug)]
pub(super) struct KeyEntry {
    pub(super) key: PKey<Private>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
}

/// What a store is read as. The keys of a truststore stay encrypted: no password for them is configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Keystore,
    Truststore,
}

/// The keys of a keystore.
///
/// # Errors
/// What is wrong with it, with the key of the configuration.
pub(super) fn identities(
    store: &Store,
    fs: &dyn Fs,
    purpose: Purpose,
) -> Result<Identities, TlsError> {
    let content = read(store, fs, Role::Keystore)?;
    Identities::new(&content.keys, purpose).map_err(|why| failed(store, why))
}

/// The certificates that are trusted: those of `store`, or those of the system.
///
/// # Errors
/// What is wrong, with the key of the configuration.
pub(super) fn trusted(store: Option<&Store>, fs: &dyn Fs) -> Result<Trusted, TlsError> {
    let Some(store) = store else { return Ok(Trusted::new(&system_roots(fs), true)) };
    let content = read(store, fs, Role::Truststore)?;
    if !content.has_certificates {
        return Err(failed(store, "has no certificate".to_owned()));
    }
    if content.trusted.is_empty() {
        let why = "has no trusted certificate entry, so Java would trust no CA: add the CA with \
                   keytool -importcert, or use its PEM file instead";
        return Err(failed(store, why.to_owned()));
    }
    let trusted = Trusted::new(&content.trusted, false);
    if trusted.subjects().is_empty() {
        return Err(failed(store, "has only corrupt certificates".to_owned()));
    }
    Ok(trusted)
}

fn system_roots(fs: &dyn Fs) -> Vec<CertificateDer<'static>> {
    let found = SYSTEM_ROOTS.iter().find_map(|path| fs.read(Path::new(path), STORE_BYTES_MAX).ok());
    let content = found.and_then(|b| from_pem(&text::decode(b), None, Role::Truststore).ok());
    content.unwrap_or_default().trusted
}

/// When a file changed last, in milliseconds since the Unix epoch, and its length.
pub(super) type Stamp = Option<(i64, u64)>;

/// The stamps of the files that `tls` names; one that cannot be read has none.
pub(super) fn stamps(tls: &Tls, fs: &dyn Fs) -> Vec<Stamp> {
    let files = [&tls.own, &tls.trusted].into_iter().flatten().filter_map(|s| match &s.place {
        Place::File(path) => Some(path),
        Place::Text(_) => None,
    });
    files.map(|path| stamp(path, fs)).collect()
}

pub(super) fn stamp(path: &Path, fs: &dyn Fs) -> Stamp {
    let file = fs.open(path, OpenMode::Read).ok()?;
    Some((file.modified_ms().ok()?, file.len().ok()?))
}

fn failed(store: &Store, why: String) -> TlsError {
    let place = match &store.place {
        Place::File(path) => format!("={}", path.display()),
        Place::Text(_) => String::new(),
    };
    TlsError::Store { key: store.key.clone(), place, why }
}

fn read(store: &Store, fs: &dyn Fs, role: Role) -> Result<Content, TlsError> {
    key::check_openssl().map_err(|why| failed(store, why))?;

    let content = match &store.place {
        Place::Text(text) => {
            from_pem(text.expose(), store.key_password.as_ref().map(Secret::expose), role)
        }
        Place::File(path) => {
            let bytes = fs.read(path, STORE_BYTES_MAX).map_err(|e| match e.kind() {
                io::ErrorKind::NotFound => failed(store, "no such file".to_owned()),
                _ => failed(store, format!("cannot be read: {e}")),
            })?;
            from_file(bytes, store, role)
        }
    };
    content.map_err(|why| failed(store, why))
}

fn from_file(bytes: Vec<u8>, store: &Store, role: Role) -> Result<Content, String> {
    let password = store.password.as_ref().map(Secret::expose);
    let key_password = store.key_password.as_ref().map(Secret::expose).or(password);
    if jks::is_keystore(&bytes) {
        return from_jks(&bytes, password, key_password, role);
    }
    // A PKCS#12 store begins with its version; what begins with another sequence is a certificate.
    if let [0x30, len, ..] = bytes[..] {
        let more_of_length = if (0x81..=0x84).contains(&len) { usize::from(len - 0x80) } else { 0 };
        if bytes.get(2 + more_of_length) != Some(&0x30) {
            return pkcs12::parse(&bytes, password, key_password);
        }
        return Ok(Content {
            keys: Vec::new(),
            trusted: vec![bytes.into()],
            has_certificates: true,
        });
    }
    let content = from_pem(&text::decode(bytes), key_password, role)?;
    let found = content.has_certificates || !content.keys.is_empty();
    found.then_some(content).ok_or_else(|| {
        "has no certificate and no key: the formats are PEM, PKCS#12, JKS, JCEKS and DER".to_owned()
    })
}

fn from_jks(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
    role: Role,
) -> Result<Content, String> {
    let mut out = Content::default();
    for entry in jks::parse(bytes, password)? {
        let certificates: Vec<CertificateDer<'static>> =
            entry.certificates.iter().map(|der| der.to_vec().into()).collect();
        // Of a key entry Java trusts only its own certificate.
        out.trusted.extend(certificates.first().cloned());
        let (Some(encrypted), Role::Keystore) = (entry.key, role) else { continue };
        let password = key_password.ok_or("is a Java keystore, which needs its store password")?;
        let key = jks::decrypt_key(encrypted, password).and_then(|der| key::decode(&der).ok());
        let key = key.ok_or_else(|| {
            format!(
                "cannot decrypt the key {:?}: set ssl.key.password to its password",
                entry.alias
            )
        })?;
        out.keys.push(KeyEntry { key, certificates });
    }
    out.has_certificates = !out.trusted.is_empty();
    Ok(out)
}

fn from_pem(text: &str, password: Option<&str>, role: Role) -> Result<Content, String> {
    let (mut keys, mut trusted) = (Vec::new(), Vec::new());
    for pem::Block { label, der } in pem::blocks(text)? {
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" => trusted.push(CertificateDer::from(der)),
            _ if label.ends_with("PRIVATE KEY") && role == Role::Truststore => {}
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => keys.push(key::decode(&der)?),
            "ENCRYPTED PRIVATE KEY" => {
                let password = password.ok_or("has an encrypted key: set ssl.key.password")?;
                keys.push(key::decrypt(&der, password)?);
            }
            other => return Err(format!("has an unsupported PEM block {other}")),
        }
    }
    let keys =
        keys.into_iter().map(|key| KeyEntry { key, certificates: trusted.clone() }).collect();
    Ok(Content { keys, has_certificates: !trusted.is_empty(), trusted })
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, path::PathBuf};

    use proptest::prelude::*;

    use super::*;
    use crate::{os::OsFs, security::tls::Certificate};

    fn golden_path(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/tls").join(name)
    }

    /// Stores as keytool and openssl write them.
    fn golden(name: &str, password: Option<&str>) -> Store {
        let password = password.map(Secret::new);
        let (key, place) = ("the.key".to_owned(), Place::File(golden_path(name)));
        Store { key, place, key_password: password.clone(), password }
    }

    fn identity_of(store: &Store) -> Result<Certificate, String> {
        let own = identities(store, &OsFs, Purpose::Server).map_err(|e| e.to_string())?;
        Ok(own.certificate().clone())
    }

    #[test]
    fn stores_of_every_tool_are_read() {
        for (name, owner) in [
            ("java-ec.p12", "CN=java-ec,O=Test"),
            ("openssl-legacy.p12", "CN=openssl-rsa,O=Test"),
            ("openssl-rsa.pem", "CN=openssl-rsa,O=Test"),
            // As Windows saves it: with a mark at the beginning, and other ends of lines.
            ("openssl-ec.pem", "CN=openssl-ec,O=Test"),
            ("openssl-encrypted.pem", "CN=openssl-rsa,O=Test"),
            ("openssl-pbe-sha1-3des.pem", "CN=openssl-rsa,O=Test"),
            ("openssl-pbe-md5-des.pem", "CN=openssl-rsa,O=Test"),
            ("openssl-ber.p12", "CN=openssl-rsa,O=Test"),
            // The CA's key is in it too, and its certificate expires later.
            ("java-with-ca-key.jks", "CN=node"),
        ] {
            let own = identity_of(&golden(name, Some("changeit"))).unwrap();
            assert_eq!(own.subject, owner, "{name}");
        }
        let named = identity_of(&golden("openssl-rsa.pem", None)).unwrap();
        assert_eq!(named.names, BTreeSet::from(["dns:localhost".to_owned()]));
        assert!(named.until - named.from == 36_500 * 86_400);
        let all = trusted(Some(&golden("java-trust.p12", Some("changeit"))), &OsFs).unwrap();
        assert_eq!(all.subjects().len(), 1);
    }

    #[test]
    fn a_key_may_have_its_own_password() {
        for name in ["java-key-password.jks", "java-key-password.jceks", "java-key-password.p12"] {
            let mut store = golden(name, Some("changeit"));
            assert!(identity_of(&store).unwrap_err().contains("ssl.key.password"), "{name}");
            store.key_password = Some(Secret::new("key-secret"));
            assert_eq!(identity_of(&store).unwrap().subject, "CN=node", "{name}");
            store.password = Some(Secret::new("key-secret"));
            assert!(identity_of(&store).unwrap_err().contains("store password is incorrect"));
        }
        let without_password = trusted(Some(&golden("java-key-password.jks", None)), &OsFs);
        assert_eq!(without_password.unwrap().subjects().len(), 1);
    }

    #[test]
    fn what_cannot_be_read_is_told_with_a_cure() {
        for (name, password, why) in [
            ("java-old.jks", None, "needs its store password"),
            ("java-old.jks", Some("wrong"), "the store password is incorrect"),
            ("java-ec.p12", None, "needs its store password"),
            ("java-ec.p12", Some("wrong"), "the store password is incorrect"),
            ("java-ec.p12", Some("wrong\0"), "the store password is incorrect"),
            ("java-trust.p12", Some("changeit"), "has no private key"),
            ("java-dsa.jks", Some("changeit"), "a DSA key, which cannot sign"),
            ("java-secret-key.jceks", Some("changeit"), "secret key entry \"aes\""),
            ("openssl-encrypted.pem", None, "encrypted key: set ssl.key.password"),
            ("openssl-encrypted.pem", Some("wrong\0"), "ssl.key.password is incorrect"),
            ("none.pem", None, "no such file"),
            ("../../../Cargo.toml", None, "has no certificate and no key"),
        ] {
            let error = identity_of(&golden(name, password)).unwrap_err();
            assert!(error.starts_with("the.key=/") && error.contains(why), "{name}: {error}");
            assert!(!error.contains("changeit") && !error.contains("wrong"), "{error}");
        }
    }

    proptest! {
        /// Whatever a file holds, it ends in certificates or an error.
        #[test]
        fn damaged_text_ends_in_a_value_or_an_error(
            name in prop::sample::select(&["openssl-rsa.pem", "java-with-ca-key.jks"][..]),
            at in 0_usize..5000, with in any::<Vec<u8>>(), cut in 0_usize..50,
        ) {
            let mut bytes = std::fs::read(golden_path(name)).unwrap();
            let at = at % bytes.len();
            bytes.splice(at..(at + cut).min(bytes.len()), with.iter().copied());
            // Without the store password the digest does not hide the parser.
            let store = Store { password: None, ..golden("", Some("changeit")) };
            if let Ok(found) = from_file(bytes, &store, Role::Keystore) {
                _ = Identities::new(&found.keys, Purpose::Server);
                _ = Trusted::new(&found.trusted, false);
            }
            _ = Certificate::read(&with);
        }
    }
}
