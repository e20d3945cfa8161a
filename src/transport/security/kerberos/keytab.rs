//! Keytabs: the keys that a service shares with the KDC, in the format 5.2 of MIT Kerberos.

use std::{collections::BTreeSet, fmt};

use super::cipher::{self, Cipher, Key};

/// What such a file begins with.
const MAGIC: [u8; 2] = [5, 2];

/// Whose key it is, which one, and for which cipher.
#[derive(Clone, PartialEq, Eq)]
struct Entry {
    /// As `kafka/host@REALM`.
    principal: String,
    version: u32,
    cipher: i64,
    key: Vec<u8>,
}

/// The keys of a file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Keytab(Vec<Entry>);

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.principal, self.version, cipher::name(self.cipher))
    }
}

/// Takes bytes off the front.
pub(super) struct Bytes<'a>(pub(super) &'a [u8]);

impl<'a> Bytes<'a> {
    pub(super) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    pub(super) fn number<const N: usize>(&mut self) -> Option<u32> {
        Some(self.take(N)?.iter().fold(0, |all, byte| (all << 8) | u32::from(*byte)))
    }

    /// Bytes after their length.
    pub(super) fn counted(&mut self) -> Option<&'a [u8]> {
        let len = self.number::<2>()?;
        self.take(usize::try_from(len).ok()?)
    }

    fn text(&mut self) -> Option<String> {
        Some(String::from_utf8_lossy(self.counted()?).into_owned())
    }
}

impl Keytab {
    /// Reads the content of a file.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(content: &[u8]) -> Result<Self, String> {
        let entries = content.strip_prefix(&MAGIC).ok_or("not a keytab of format 5.2")?;
        let (mut rest, mut out) = (Bytes(entries), Vec::new());
        while !rest.0.is_empty() {
            let cut = || "the file is truncated".to_owned();
            let len = rest.number::<4>().ok_or_else(cut)?.cast_signed();
            // A negative length is that of a hole.
            let entry = usize::try_from(len.unsigned_abs()).ok().and_then(|len| rest.take(len));
            let entry = entry.ok_or_else(cut)?;
            if len > 0 {
                out.push(Entry::read(entry).ok_or("an entry is corrupt")?);
            } else if len == 0 {
                break;
            }
        }
        Ok(Self(out))
    }

    /// Whether there is a key that can be used for `principal`.
    ///
    /// # Errors
    /// What there is instead.
    pub fn check(&self, principal: &str) -> Result<(), String> {
        let own: Vec<_> = self.of(principal).collect();
        if own.iter().any(|entry| entry.key().is_some()) {
            return Ok(());
        }
        let list = |found: BTreeSet<String>| found.into_iter().collect::<Vec<_>>().join(", ");
        Err(if !own.is_empty() {
            let ciphers = list(own.iter().map(|entry| cipher::name(entry.cipher)).collect());
            format!("the keys for {principal} use {ciphers}, but an AES key is required")
        } else if self.0.is_empty() {
            "no keys found".to_owned()
        } else {
            let others = list(self.0.iter().map(|entry| entry.principal.clone()).collect());
            format!("no key for {principal}, only for {others}")
        })
    }

    /// The realm of `principal`.
    pub(super) fn realm(&self, principal: &str) -> Option<&str> {
        self.of(principal).next()?.principal.rsplit_once('@').map(|(_, realm)| realm)
    }

    /// The entries of `principal`, which may be named without its realm.
    fn of(&self, principal: &str) -> impl Iterator<Item = &Entry> {
        self.0.iter().filter(move |entry| {
            let service = entry.principal.rsplit_once('@').map_or("", |(service, _)| service);
            entry.principal == principal || service == principal
        })
    }

    /// The keys of `principal` for `cipher`, with their versions, the newest first.
    pub(super) fn keys(&self, principal: &str, cipher: i64) -> Vec<(u32, Key)> {
        let own = self.of(principal).filter(|entry| entry.cipher == cipher);
        let mut keys: Vec<_> = own.filter_map(|e| Some((e.version, e.key()?))).collect();
        keys.sort_by_key(|(version, _)| std::cmp::Reverse(*version));
        keys
    }
}

impl Entry {
    fn read(entry: &[u8]) -> Option<Self> {
        let mut rest = Bytes(entry);
        let parts = rest.number::<2>()?;
        let realm = rest.text()?;
        let parts: Option<Vec<_>> = (0..parts).map(|_| rest.text()).collect();
        let principal = format!("{}@{realm}", parts?.join("/"));
        let (_kind, _made) = (rest.number::<4>()?, rest.number::<4>()?);
        let short = rest.number::<1>()?;
        let cipher = i64::from(rest.number::<2>()?);
        let key = rest.counted()?.to_vec();
        // A version over 255 stands at the end.
        let version = rest.number::<4>().filter(|version| *version > 0).unwrap_or(short);
        Some(Self { principal, version, cipher, key })
    }

    fn key(&self) -> Option<Key> {
        Key::new(Cipher::from_code(self.cipher)?, &self.key)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A keytab as `ktutil` writes it.
    pub(in crate::security::kerberos) fn keytab(entries: &[(&str, u8, u8, &[u8])]) -> Vec<u8> {
        let counted =
            |text: &[u8]| [&u16::try_from(text.len()).unwrap().to_be_bytes()[..], text].concat();
        let mut out = MAGIC.to_vec();
        for (principal, version, cipher, key) in entries {
            let (name, realm) = principal.split_once('@').unwrap();
            let parts: Vec<_> = name.split('/').map(|part| counted(part.as_bytes())).collect();
            let entry = [
                &u16::try_from(parts.len()).unwrap().to_be_bytes()[..],
                &counted(realm.as_bytes()),
                &parts.concat(),
                &[0, 0, 0, 1, 0, 0, 0, 0, *version, 0, *cipher],
                &counted(key),
                &[0, 0, 0, *version],
            ];
            let entry = entry.concat();
            out.extend(u32::try_from(entry.len()).unwrap().to_be_bytes());
            out.extend(entry);
            // What `ktutil` leaves of an entry that it deletes.
            out.extend([255, 255, 255, 254, 0, 0]);
        }
        out
    }

    #[test]
    fn the_keys_of_a_principal_are_found() {
        let file = keytab(&[
            ("kafka/a@R", 1, 17, &[1; 16]),
            ("kafka/a@R", 2, 17, &[2; 16]),
            ("kafka/b@R", 3, 23, &[3; 16]),
        ]);
        let keys = Keytab::parse(&file).unwrap();
        let versions = |name| keys.keys(name, 17).iter().map(|k| k.0).collect::<Vec<_>>();
        assert_eq!(versions("kafka/a@R"), [2, 1]);
        assert_eq!(versions("kafka/a"), [2, 1]);
        assert!(versions("kafka/a@S").is_empty());
        assert_eq!(keys.realm("kafka/a"), Some("R"));
        assert_eq!(keys.check("kafka/a"), Ok(()));
        let error = keys.check("kafka/b@R").unwrap_err();
        assert!(error.contains("RC4") && error.contains("AES key is required"), "{error}");
        let error = keys.check("kafka/c@R").unwrap_err();
        assert!(error.ends_with("only for kafka/a@R, kafka/b@R"), "{error}");
        assert!(!format!("{keys:?}").contains("[1, 1"), "keys are not shown");
    }

    #[test]
    fn any_bytes_are_a_keytab_or_an_error() {
        let file = keytab(&[("kafka/a@R", 1, 17, &[1; 16])]);
        assert!(Keytab::parse(b"\x05\x01").unwrap_err().contains("format 5.2"));
        for at in 0..file.len() {
            let _ = Keytab::parse(&file[..at]);
            for byte in [0, 1, 127, 255] {
                let mut changed = file.clone();
                changed[at] = byte;
                let _ = Keytab::parse(&changed);
            }
        }
    }
}
