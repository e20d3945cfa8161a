//! The names of the backup's objects, and their checksums.

use bytes::Bytes;

pub(super) use crate::tier::names::POINTS;
use crate::{
    base::{PartitionId, Uuid},
    metadata::tiers::Key,
    pb::backup::{Hash, Link},
    security::sealed::sha256,
};

pub(super) const DATA: &str = "vltava/backup/data";

/// The number and the id of an object in [`DATA`].
pub(super) type ObjectId = (u64, u64);

pub(super) fn point(number: u64) -> String {
    format!("{POINTS}/{number:020}")
}

pub(super) fn object((number, id): ObjectId) -> String {
    format!("{DATA}/{number:020}-{id:016x}")
}

pub(super) const fn object_of(link: &Link) -> ObjectId {
    (link.number, link.id)
}

/// The number that a name begins with. A killed upload to a directory leaves a name with a suffix.
pub(super) fn number_of(name: &str) -> Option<u64> {
    let digits = name.get(..20).filter(|digits| digits.bytes().all(|b| b.is_ascii_digit()))?;
    digits.parse().ok().filter(|number| (1..u64::MAX / 2).contains(number))
}

/// The number of a finished point, by its name below [`POINTS`].
pub(super) fn parse_point(name: &str) -> Option<u64> {
    number_of(name).filter(|_| name.len() == 20)
}

/// The id of a finished object, by its name below [`DATA`].
pub(super) fn parse_object(name: &str) -> Option<ObjectId> {
    let id = name.get(20..)?.strip_prefix('-').filter(|id| id.len() == 16)?;
    Some((number_of(name)?, u64::from_str_radix(id, 16).ok()?))
}

pub(super) fn hash(content: &[u8]) -> Hash {
    let digest = sha256(content);
    let word = |at: usize| digest[at..at + 8].iter().fold(0, |all, b| all << 8 | u64::from(*b));
    Hash { high: word(0), low: word(8) }
}

pub(super) fn id_bytes(id: Uuid) -> Bytes {
    Bytes::copy_from_slice(&id.0)
}

/// Zero if `bytes` are no id.
pub(super) fn uuid(bytes: &[u8]) -> Uuid {
    bytes.try_into().map_or(Uuid::ZERO, Uuid)
}

pub(super) fn key(topic_id: &[u8], partition: PartitionId) -> Key {
    (uuid(topic_id), partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_finished_objects_have_an_id() {
        let name = object((7, 255));
        let name = name.rsplit('/').next().unwrap();
        assert_eq!(parse_object(name), Some((7, 255)));
        assert_eq!((parse_object(&format!("{name}#1")), number_of(name)), (None, Some(7)));
        assert_eq!(parse_point("00000000000000000007"), Some(7));
        for name in ["00000000000000000007#1", "7", "+0000000000000000007", "é", ""] {
            assert_eq!(parse_point(name), None, "{name}");
        }
    }
}
