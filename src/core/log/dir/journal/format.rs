//! The bytes of a journal file. Numbers are big-endian.
//!
//! ```text
//! file   = page page commit*     the first two pages are empty, and name the generation
//! commit = page+                 their payloads, joined, are entries
//! page   = crc:u32 generation:u64 is_first:u8 length:u16 payload padding       4,096 bytes
//! entry  = length:u16 partition segment:i64 anchor batch
//! anchor = position:u64 size:u32 offset:i64 crc:u32              of the preceding batch
//! ```
//!
//! A commit never shares a page with an earlier one, which a torn write could damage. As every page
//! starts with a header, a record's value cannot pose as a page when the file is reused.

use crate::{
    base::Offset,
    record::{BatchHeader, batch::crc32c},
};

pub(super) const PAGE_BYTES: usize = 4096;
pub(super) const HEADER_PAGES: usize = 2;
/// The segment and the anchor of an entry.
const PLACE_BYTES: usize = 32;
const PAGE_HEADER_BYTES: usize = 15;
const PAYLOAD_BYTES: usize = PAGE_BYTES - PAGE_HEADER_BYTES;

/// Identifies a batch and its place in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::log) struct Anchor {
    pub(in crate::log) segment: Offset,
    pub(super) position: u64,
    size: u32,
    offset: Offset,
    crc: u32,
}

impl Anchor {
    pub(in crate::log) fn new(segment: Offset, position: u64, header: &BatchHeader) -> Self {
        let size = u32::try_from(header.size).unwrap_or(u32::MAX);
        Self { segment, position, size, offset: header.base_offset, crc: header.crc }
    }

    /// The position of the next batch.
    pub(in crate::log) fn end(&self) -> u64 {
        self.position.saturating_add(self.size.into())
    }
}

/// A batch that was appended behind `anchor`.
#[derive(Debug)]
pub(in crate::log::dir) struct Entry<'a> {
    /// The name of the partition's directory.
    pub(in crate::log::dir) partition: &'a str,
    pub(in crate::log::dir) anchor: Anchor,
    pub(super) header: BatchHeader,
    pub(super) batch: &'a [u8],
}

pub(in crate::log::dir) fn push_entry(
    out: &mut Vec<u8>,
    partition: &str,
    anchor: &Anchor,
    batch: &[&[u8]],
) {
    out.extend_from_slice(&u16::try_from(partition.len()).unwrap_or(u16::MAX).to_be_bytes());
    out.extend_from_slice(partition.as_bytes());
    out.extend_from_slice(&anchor.segment.to_be_bytes());
    out.extend_from_slice(&anchor.position.to_be_bytes());
    out.extend_from_slice(&anchor.size.to_be_bytes());
    out.extend_from_slice(&anchor.offset.to_be_bytes());
    out.extend_from_slice(&anchor.crc.to_be_bytes());
    batch.iter().for_each(|part| out.extend_from_slice(part));
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

/// The length of the entry at the start of `bytes`, without its batch.
pub(in crate::log::dir) fn head_bytes(mut bytes: &[u8]) -> Option<usize> {
    Some(2 + usize::from(u16::from_be_bytes(take(&mut bytes)?)) + PLACE_BYTES)
}

fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<Entry<'a>> {
    let length = usize::from(u16::from_be_bytes(take(bytes)?));
    let partition = str::from_utf8(bytes.split_off(..length)?).ok()?;
    let anchor = Anchor {
        segment: i64::from_be_bytes(take(bytes)?),
        position: u64::from_be_bytes(take(bytes)?),
        size: u32::from_be_bytes(take(bytes)?),
        offset: i64::from_be_bytes(take(bytes)?),
        crc: u32::from_be_bytes(take(bytes)?),
    };
    take_batch(bytes, partition, anchor)
}

fn take_batch<'a>(bytes: &mut &'a [u8], partition: &'a str, anchor: Anchor) -> Option<Entry<'a>> {
    let header = BatchHeader::read(bytes).ok()?;
    Some(Entry { partition, anchor, header, batch: bytes.split_off(..header.size)? })
}

/// The whole entries at the start of a commit.
pub(super) fn entries(mut commit: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || take_entry(&mut commit))
}

/// An entry, and one for each batch that directly follows it.
pub(in crate::log::dir) fn run(mut bytes: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::successors(take_entry(&mut bytes), move |last| {
        let anchor = Anchor::new(last.anchor.segment, last.anchor.end(), &last.header);
        take_batch(&mut bytes, last.partition, anchor)
    })
}

pub(super) const fn pages_for(bytes: usize) -> usize {
    bytes.div_ceil(PAYLOAD_BYTES)
}

/// Memory that starts at a page boundary, as direct I/O requires.
#[derive(Default)]
pub(super) struct PageBuffer(Vec<u8>);

impl PageBuffer {
    /// So many pages, which hold `commit` and are empty behind it.
    pub(super) fn encode(&mut self, generation: u64, commit: &[u8], pages: usize) -> &[u8] {
        self.0.resize(self.0.len().max((pages + 1) * PAGE_BYTES), 0);
        let start = self.0.as_ptr().addr().wrapping_neg() % PAGE_BYTES;
        let out = &mut self.0[start..][..pages * PAGE_BYTES];
        let mut payloads = commit.chunks(PAYLOAD_BYTES);
        for (number, page) in out.as_chunks_mut::<PAGE_BYTES>().0.iter_mut().enumerate() {
            let payload = payloads.next().unwrap_or_default();
            let (used, padding) = page.split_at_mut(PAGE_HEADER_BYTES + payload.len());
            used[4..12].copy_from_slice(&generation.to_be_bytes());
            used[12] = u8::from(number == 0);
            used[13..15].copy_from_slice(&u16::try_from(payload.len()).unwrap_or(0).to_be_bytes());
            used[PAGE_HEADER_BYTES..].copy_from_slice(payload);
            let crc = crc32c(&used[4..]);
            used[..4].copy_from_slice(&crc.to_be_bytes());
            padding.fill(0);
        }
        out
    }
}

struct Page<'a> {
    generation: u64,
    is_first: bool,
    payload: &'a [u8],
}

impl<'a> Page<'a> {
    fn parse(page: &'a [u8]) -> Option<Self> {
        let rest = &mut &*page;
        let crc = u32::from_be_bytes(take(rest)?);
        let (generation, [is_first]) = (u64::from_be_bytes(take(rest)?), take(rest)?);
        let length = usize::from(u16::from_be_bytes(take(rest)?));
        let payload = rest.get(..length)?;
        let is_intact = crc == crc32c(page.get(4..PAGE_HEADER_BYTES + length)?);
        is_intact.then_some(Self { generation, is_first: is_first == 1, payload })
    }
}

/// What a file holds.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) generation: u64,
    /// Each ends before its first unreadable page.
    pub(super) commits: Vec<Vec<u8>>,
    /// Nothing behind so many bytes is needed.
    pub(super) used_bytes: usize,
    /// A page is unreadable although a later commit follows, which no crash explains.
    pub(super) is_corrupt: bool,
}

impl Contents {
    pub(super) fn parse(file: &[u8]) -> Self {
        let (pages, _) = file.as_chunks::<PAGE_BYTES>();
        let mut pages = pages.iter().map(|page| Page::parse(page)).zip(1_usize..);
        let headers = pages.by_ref().take(HEADER_PAGES).filter_map(|(page, _)| page);
        let named = headers.map(|page| page.generation).max();
        // Without its header, the newest commits must still be compared with the segments.
        let written = pages.clone().filter_map(|(page, _)| page.filter(|p| !p.payload.is_empty()));
        let Some(generation) = named.or_else(|| written.map(|page| page.generation).max()) else {
            return Self::default();
        };
        let (mut out, mut used) =
            (Self { generation, is_corrupt: named.is_none(), ..Self::default() }, HEADER_PAGES);
        for (page, count) in pages {
            let is_current = |p: &Page<'_>| p.generation == generation && !p.payload.is_empty();
            let Some(page) = page.filter(is_current) else { continue };
            let follows = count == used + 1;
            match out.commits.last_mut() {
                _ if page.is_first => out.commits.push(page.payload.to_vec()),
                Some(commit) if follows => commit.extend_from_slice(page.payload),
                _ => continue,
            }
            out.is_corrupt |= !follows;
            used = count;
        }
        Self { used_bytes: used * PAGE_BYTES, ..out }
    }
}
