//! What the records of performance tests have in them. Uses nothing.

use std::path::Path;

use bytes::Bytes;

use super::separator::Separator;

use crate::{args, output::print};

/// Random letters beyond those of one record: each record begins somewhere in them.
const SPARE_BYTES: usize = 1024 * 1024;
/// Longest file of payloads, in bytes.
const FILE_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// The payloads of a run. They are the same in each.
#[derive(Debug)]
pub(super) struct Payloads {
    kind: Kind,
    random: u64,
}

/// Which keys records have: numbers below the one that is named, as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keys {
    None,
    /// One after the other.
    Range(u32),
    Random(u32),
}

#[derive(Debug)]
enum Kind {
    Letters { all: Bytes, size: usize },
    Some(Vec<Bytes>),
    Numbers,
}

impl Payloads {
    fn new(kind: Kind) -> Self {
        Self { kind, random: 0x9e37_79b9_7f4a_7c15 }
    }

    /// `size` random letters each. Records share them: none is copied.
    pub(super) fn of_size(size: usize) -> Self {
        let mut source = Self::new(Kind::Numbers);
        let letter = |byte: u8| b'A' + byte % 26;
        let letters = (0..size.saturating_add(SPARE_BYTES)).map(|_| letter(source.byte()));
        let all = Bytes::from_iter(letters);
        Self::new(Kind::Letters { all, size })
    }

    /// One of the payloads in a file each.
    ///
    /// # Errors
    /// One line: there are none, or the delimiter is no regular expression.
    pub(super) fn of_file(path: &Path, delimiter: &str) -> Result<Self, String> {
        _ = print(&format!("Reading payloads from: {}\n", path.display()));
        let text = args::read_text(path, FILE_BYTES_MAX)?;
        let between = Separator::parse(delimiter).ok_or_else(|| {
            format!("--payload-delimiter {delimiter} is not a regular expression")
        })?;
        let all = between.split(text.as_bytes());
        let all = all.map_err(|why| format!("--payload-delimiter {delimiter}: {why}"))?;
        let mut all: Vec<Bytes> = all.into_iter().map(Bytes::copy_from_slice).collect();
        // A delimiter at the end does not begin another one.
        if all.last().is_some_and(Bytes::is_empty) {
            all.pop();
        }
        if all.is_empty() {
            return Err("File does not exist or empty file provided.".to_owned());
        }
        _ = print(&format!("Number of records read: {}\n", all.len()));
        Ok(Self::new(Kind::Some(all)))
    }

    /// The number of the record.
    pub(super) fn numbers() -> Self {
        Self::new(Kind::Numbers)
    }

    /// The same kind, with others in it for another seed.
    pub(super) fn seeded(mut self, seed: i64) -> Self {
        let other = self.random ^ seed.cast_unsigned().rotate_left(32);
        // Zero would stay zero.
        self.random = if other == 0 { self.random } else { other };
        self
    }

    /// The key of record `n`.
    pub(super) fn key(&mut self, keys: Keys, n: u64) -> Option<Bytes> {
        let number = match keys {
            Keys::None => return None,
            Keys::Range(end) => n % u64::from(end.max(1)),
            Keys::Random(end) => self.random() % u64::from(end.max(1)),
        };
        Some(Bytes::from(number.to_string()))
    }

    /// The payload of record `n`.
    pub(super) fn next(&mut self, n: u64) -> Bytes {
        let random = self.random();
        let below = |end: usize| usize::try_from(random).unwrap_or_default() % end.max(1);
        match &self.kind {
            Kind::Letters { all, size } => {
                let at = below(SPARE_BYTES);
                all.slice(at..at.saturating_add(*size))
            }
            Kind::Some(all) => all.get(below(all.len())).cloned().unwrap_or_default(),
            Kind::Numbers => Bytes::from(n.to_string()),
        }
    }

    /// Marsaglia's xorshift, made even by a multiplication.
    fn random(&mut self) -> u64 {
        self.random ^= self.random >> 12;
        self.random ^= self.random << 25;
        self.random ^= self.random >> 27;
        self.random.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 32
    }

    fn byte(&mut self) -> u8 {
        self.random().to_le_bytes()[0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_are_letters_lines_or_numbers() {
        let mut letters = Payloads::of_size(100);
        let (one, other) = (letters.next(0), letters.next(1));
        assert!(one != other && one.len() == 100 && one.iter().all(u8::is_ascii_uppercase));
        assert_eq!(Payloads::numbers().next(17), "17");
        let begin = |seed| Payloads::of_size(100).seeded(seed).next(0);
        assert!(begin(0) == one && begin(7) != one);
        let mut keys = |keys| (0..4).map(|n| letters.key(keys, n)).collect::<Vec<_>>();
        assert_eq!(keys(Keys::None), [None, None, None, None]);
        assert_eq!(keys(Keys::Range(3)), ["0", "1", "2", "0"].map(|key| Some(key.into())));
        assert!(keys(Keys::Random(2)).iter().flatten().all(|key| key == "0" || key == "1"));

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("payloads");
        std::fs::write(&path, "a\nb\n").unwrap();
        let mut lines = Payloads::of_file(&path, "\\n").unwrap();
        let all: std::collections::BTreeSet<Bytes> = (0..50).map(|n| lines.next(n)).collect();
        assert_eq!(all.into_iter().collect::<Vec<_>>(), ["a", "b"]);
        std::fs::write(&path, "").unwrap();
        assert!(Payloads::of_file(&path, "\\n").is_err());
    }
}
