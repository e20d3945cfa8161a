//! The names of objects. Segments are named as by Aiven's `ObjectKeyFactory`; all else is in
//! `vltava/`.

use std::ops::Range;

use crate::{
    base::{LeaderEpoch, Offset, Uuid},
    metadata::tiers::{Head, Key},
    pb::tier::Segment,
    record::batch::crc32c,
};

/// The batches of a segment.
pub const LOG: &str = "log";
/// Its indexes, joined.
pub const INDEXES: &str = "indexes";
/// Its description, which is uploaded last.
pub const MANIFEST: &str = "rsm-manifest";
/// The objects of a segment, in the order of their deletion.
pub const SUFFIXES: [&str; 3] = [MANIFEST, INDEXES, LOG];
/// The list that a head names.
pub const ROOT: &str = "root";
/// A list that a root names.
pub(crate) const PAGE: &str = "page";
/// The prefix of all lists.
pub const LISTS: &str = "vltava/lists";
/// The prefix of the backups of the metadata.
pub(super) const METADATA: &str = "vltava/metadata";
/// The prefix of the restore points.
pub(crate) const POINTS: &str = "vltava/backup/points";

/// Where [`list_name`] puts the id.
const LIST_ID: Range<usize> = 32..54;

/// Where the objects of one partition are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionPrefix {
    /// The topic's name when it was first tiered.
    pub topic: String,
    /// The partition.
    pub key: Key,
}

impl PartitionPrefix {
    /// The prefix that `head` names.
    #[must_use]
    pub fn of(key: Key, head: &Head) -> Self {
        Self { topic: head.folder.clone(), key }
    }

    /// The prefix of its segments.
    #[must_use]
    pub fn segments(&self) -> String {
        format!("{}-{}/{}", self.topic, self.key.0, self.key.1)
    }

    /// One object of `segment`.
    #[must_use]
    pub fn object(&self, segment: &Segment, suffix: &str) -> String {
        format!("{}/{:020}-{}.{suffix}", self.segments(), segment.base, segment.id)
    }

    /// The prefix of its lists.
    #[must_use]
    pub fn lists(&self) -> String {
        format!("{LISTS}/{}/{}", self.key.0, self.key.1)
    }

    /// The list `name`.
    #[must_use]
    pub fn list(&self, name: &str) -> String {
        format!("{}/{name}", self.lists())
    }
}

/// The base offset, id and suffix in the name of a segment's object, finished or not.
#[must_use]
pub fn parse_object(name: &str) -> Option<(Offset, Uuid, &str)> {
    let ((stem, suffix), base) = (name.split_once('.')?, name.get(..20)?.parse().ok()?);
    let id = stem.get(20..)?.strip_prefix('-')?.parse().ok()?;
    let is_ours = SUFFIXES.contains(&suffix.split('#').next()?);
    (is_ours && (0..=Offset::MAX / 2).contains(&base)).then_some((base, id, suffix))
}

/// The name of a list. Newer roots sort last, and of two for one head the newer leader's.
#[must_use]
pub fn list_name(
    sequence: u64,
    epoch: LeaderEpoch,
    id: Uuid,
    content: &[u8],
    suffix: &str,
) -> String {
    format!("{sequence:020}-{epoch:010}-{id}-{:08x}.{suffix}", crc32c(content))
}

/// The start of the ids of all lists that the owners of one lineage write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriterTag([u8; 4]);

impl WriterTag {
    /// That of `ownership::Token::lineage`.
    #[must_use]
    pub fn of_lineage(lineage: &str) -> Self {
        Self(crc32c(lineage.as_bytes()).to_be_bytes())
    }

    /// That of the list `name`. It is random if a version before 0.6.0 has written the list.
    #[must_use]
    pub fn of_list(name: &str) -> Option<Self> {
        let id: Uuid = name.get(LIST_ID)?.parse().ok()?;
        id.0.first_chunk().copied().map(Self)
    }

    pub(super) fn apply(self, mut id: Uuid) -> Uuid {
        id.0[..self.0.len()].copy_from_slice(&self.0);
        id
    }
}

/// The sequence in the name of a list.
#[must_use]
pub(crate) fn sequence_of(name: &str) -> Option<u64> {
    name.get(..20)?.parse().ok().filter(|sequence| *sequence < u64::MAX / 4)
}

/// The partition of a list, by its name below [`LISTS`].
#[must_use]
pub fn key_of_list(name: &str) -> Option<Key> {
    let mut parts = name.split('/');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse::<u32>().ok()?.try_into().ok()?))
}

/// Whether `name` is that of a finished root.
#[must_use]
pub fn is_root(name: &str) -> bool {
    sequence_of(name).is_some() && name.rsplit_once('.').is_some_and(|(_, suffix)| suffix == ROOT)
}

/// Whether `content` has the checksum in the name of its list.
#[must_use]
pub(crate) fn is_intact(name: &str, content: &[u8]) -> bool {
    let stem = name.rsplit_once('.').map_or("", |(stem, _)| stem);
    stem.ends_with(&format!("-{:08x}", crc32c(content)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_list_tells_the_lineage_of_its_writer() {
        let tag = WriterTag::of_lineage("first");
        let name = list_name(u64::MAX / 8, i32::MAX, tag.apply(Uuid([0xfb; 16])), b"", ROOT);

        assert_eq!(WriterTag::of_list(&name), Some(tag));
        assert_ne!(WriterTag::of_lineage("second"), tag);
        assert_eq!(WriterTag::of_list("00000000000000000001.root"), None);
    }
}
