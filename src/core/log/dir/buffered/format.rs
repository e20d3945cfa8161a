//! The bytes of the ring. Numbers are big-endian.
//!
//! ```text
//! file   = lane+
//! lane   = magic:16 salt:u64 half_bytes:u64 state state lanes:u64 padding half half     halves from 4,096
//! state  = generation:u32 used:u32       of a half; the generation's parity selects which
//! half   = record* unused
//! record = length:u32 check:u32 entry batch*      an entry of `journal/format`, and further batches
//! ```
//!
//! A record counts once its half's state includes it. After a power cut the state can be newer than
//! the half. So the check depends on the generation, and on a salt that no client knows.
//!
//! A file of one lane has the magic of format 11, and zero for `lanes`. The other magic keeps version
//! 0.5.0 from taking the first lane for the whole ring.
//!
//! Generations begin at 2, so that a state of zeros before a half with records shows corruption.

use std::io;

use crate::{
    base::{Mutant, mapping::Mapping, mutant},
    record::batch::crc32c,
};

const MAGIC: &[u8; 16] = b"vltava-held-1\n\0\0";
const MAGIC_WITH_LANES: &[u8; 16] = b"vltava-held-2\n\0\0";
const HALF_BYTES_AT: usize = 24;
const STATES_AT: usize = 32;
const LANES_AT: usize = 48;
const HEADER_BYTES: usize = 4096;
const FRAME_BYTES: usize = 8;
const FIRST_GENERATION: u32 = 2;
static ZEROS: [u8; 4096] = [0; 4096];

const fn lane_bytes(half_bytes: usize) -> usize {
    HEADER_BYTES + 2 * half_bytes
}

/// The largest halves, of whole pages, in a file of at most `file_bytes`.
pub(super) fn half_bytes_in(file_bytes: u64, lanes: usize) -> usize {
    let pages = usize::try_from(file_bytes).unwrap_or(usize::MAX) / lanes / HEADER_BYTES;
    pages.saturating_sub(1) / 2 * HEADER_BYTES
}

/// An empty file has `lanes` of these.
pub(super) fn empty_lane(salt: u64, half_bytes: usize, lanes: usize) -> Vec<u8> {
    let (magic, count) = if lanes == 1 { (MAGIC, 0) } else { (MAGIC_WITH_LANES, lanes as u64) };

    let mut lane = [&magic[..], &salt.to_be_bytes(), &(half_bytes as u64).to_be_bytes()].concat();
    lane.extend(pair(FIRST_GENERATION, 0));
    lane.extend(pair(FIRST_GENERATION - 1, 0));
    lane.extend(count.to_be_bytes());
    lane.resize(lane_bytes(half_bytes), 0);
    lane
}

const fn half_of(generation: u32) -> usize {
    generation as usize % 2
}

/// The checksum of a record's `head`, which ends with the anchor, and of its `batches`.
pub(super) fn checksum(head: &[u8], batches: &[u8]) -> u32 {
    crc32c(head).rotate_left(16) ^ crc32c(batches)
}

const fn check(checksum: u32, salt: u64, generation: u32) -> u32 {
    checksum
        ^ (salt.wrapping_add(generation as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32
}

fn pair(first: u32, second: u32) -> [u8; 8] {
    (u64::from(first) << 32 | u64::from(second)).to_be_bytes()
}

fn take_pair(bytes: &mut &[u8]) -> Option<(u32, usize)> {
    let word = take_word(bytes)?;
    Some(((word >> 32) as u32, word as u32 as usize))
}

fn take_word(bytes: &mut &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(bytes.split_off(..8)?.try_into().ok()?))
}

/// One lane in the ring of a running broker.
#[derive(Debug)]
pub(super) struct Lane {
    mapping: Box<dyn Mapping>,
    /// Its position in the file.
    start: usize,
    salt: u64,
    half_bytes: usize,
    /// Takes the records, and has so many bytes of them.
    generation: u32,
    used: usize,
    /// Whether the generation before still has its records.
    is_switched: bool,
    /// The bytes of that generation.
    used_before: usize,
    /// Beyond so many bytes, each half has only zeros and the records of its current generation.
    stale: [usize; 2],
    /// Since [`Lane::take_appends`].
    appends: u64,
}

impl Lane {
    /// `mapping` is of a whole file of [`empty_lane`]s.
    pub(super) fn new(
        mapping: Box<dyn Mapping>,
        number: usize,
        salt: u64,
        half_bytes: usize,
    ) -> Self {
        assert!(u32::try_from(half_bytes).is_ok());
        Self {
            mapping,
            start: number * lane_bytes(half_bytes),
            salt,
            half_bytes,
            generation: FIRST_GENERATION,
            used: 0,
            is_switched: false,
            used_before: 0,
            stale: [0; 2],
            appends: 0,
        }
    }

    pub(super) const fn generation(&self) -> u32 {
        self.generation
    }

    /// Whether a flush cycle should run early.
    pub(super) const fn is_nearly_full(&self) -> bool {
        self.used > self.half_bytes / 4 * 3
    }

    pub(super) fn take_appends(&mut self) -> u64 {
        std::mem::take(&mut self.appends)
    }

    const fn state_at(&self, half: usize) -> usize {
        self.start + STATES_AT + 8 * half
    }

    const fn half_at(&self, half: usize) -> usize {
        self.start + HEADER_BYTES + half * self.half_bytes
    }

    /// Adds a record, unless the half lacks space for it.
    pub(super) fn push(&mut self, head: &[u8], batches: &[u8], checksum: u32) -> io::Result<()> {
        let length = head.len() + batches.len();
        let used = self.used + FRAME_BYTES + length;
        if used > self.half_bytes {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let half = half_of(self.generation);
        let frame = pair(length as u32, check(checksum, self.salt, self.generation));
        self.mapping.write(self.half_at(half) + self.used, &[&frame, head, batches])?;
        if !mutant(Mutant::BufferUncommitted) {
            self.mapping.commit(self.state_at(half), pair(self.generation, used as u32))?;
        }

        self.used = used;
        self.appends += 1;
        Ok(())
    }

    /// Has the other half take the records, unless that still has some.
    pub(super) fn switch(&mut self) {
        if !std::mem::replace(&mut self.is_switched, true) {
            self.generation = self.generation.wrapping_add(1);
            self.used_before = std::mem::take(&mut self.used);
        }
    }

    /// Empties the half that [`Lane::switch`] has left.
    pub(super) fn release(&mut self) -> io::Result<()> {
        assert!(self.is_switched);
        let previous = self.generation.wrapping_sub(1);
        self.mapping.commit(self.state_at(half_of(previous)), pair(previous, 0))?;
        self.is_switched = false;

        // Only what these records have not overwritten, which under a steady load is little.
        let half = half_of(previous);
        let stale = self.used_before..self.stale[half];
        for pos in stale.clone().step_by(ZEROS.len()) {
            let zeros = &ZEROS[..ZEROS.len().min(stale.end - pos)];
            self.mapping.write(self.half_at(half) + pos, &[zeros])?;
        }
        self.stale[half] = self.used_before;
        Ok(())
    }

    /// Whether the lane has no bytes of any record.
    pub(super) fn is_blank(&self) -> bool {
        self.used == 0 && !self.is_switched && self.stale == [0; 2]
    }
}

/// What a ring's file has.
#[derive(Debug, Default)]
pub(super) struct Contents<'a> {
    /// Those of a segment are oldest first. They are without their frames.
    pub(super) records: Vec<&'a [u8]>,
    /// Whether these are all that its states name, as after a kill.
    pub(super) is_whole: bool,
}

impl<'a> Contents<'a> {
    /// `head_bytes` returns the length of a record's head.
    pub(super) fn parse(file: &'a [u8], head_bytes: fn(&[u8]) -> Option<usize>) -> Self {
        let mut contents = Self::default();
        contents.is_whole = match file.starts_with(MAGIC_WITH_LANES) {
            true => contents.read_lanes(file, head_bytes).is_some(),
            false => contents.read_lane(file, MAGIC, head_bytes).is_some(),
        };
        contents
    }

    /// The first header gives the size of a lane. Corruption elsewhere hides no other lane.
    fn read_lanes(&mut self, file: &'a [u8], head_bytes: fn(&[u8]) -> Option<usize>) -> Option<()> {
        let number_at = |at: usize| usize::try_from(take_word(&mut file.get(at..)?)?).ok();
        let half_bytes = number_at(HALF_BYTES_AT).filter(|bytes| *bytes <= file.len())?;
        let lanes = file.chunks(lane_bytes(half_bytes));

        let mut is_whole = number_at(LANES_AT) == Some(lanes.len());
        for lane in lanes {
            is_whole &= self.read_lane(lane, MAGIC_WITH_LANES, head_bytes).is_some();
        }
        is_whole.then_some(())
    }

    fn read_lane(
        &mut self,
        lane: &'a [u8],
        magic: &[u8; 16],
        head_bytes: fn(&[u8]) -> Option<usize>,
    ) -> Option<()> {
        let header = &mut lane.strip_prefix(magic)?;
        let salt = take_word(header)?;
        let half_bytes = usize::try_from(take_word(header)?).ok()?;
        let (first, second) = lane.get(HEADER_BYTES..)?.split_at_checked(half_bytes)?;

        let mut halves = [(take_pair(header)?, first), (take_pair(header)?, second)];
        let [((first_generation, _), _), ((second_generation, _), _)] = halves;
        if first_generation.wrapping_sub(second_generation).cast_signed() > 0 {
            halves.reverse();
        }

        let take_record = |rest: &mut &'a [u8], generation: u32| -> Option<&'a [u8]> {
            let (length, stored) = take_pair(rest)?;
            let record = rest.split_off(..length as usize)?;
            let (head, batches) = record.split_at_checked(head_bytes(record)?)?;
            (check(checksum(head, batches), salt, generation) as usize == stored).then_some(record)
        };

        for ((generation, used), mut half) in halves {
            // Version 0.5.0 began at generation 0, and released it with this state.
            if (generation, used) == (0, 0) && half.iter().take(FRAME_BYTES).any(|byte| *byte != 0)
            {
                take_record(&mut half, 0)?;
            }

            let mut rest = half.get(..used)?;
            while !rest.is_empty() {
                self.records.push(take_record(&mut rest, generation)?);
            }
        }
        Some(())
    }
}
