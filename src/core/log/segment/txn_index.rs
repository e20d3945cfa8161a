//! `.txnindex`: the aborted transactions whose marker lies in a segment (`TransactionIndex.java`,
//! `AbortedTxn.java`). Rarely there and rarely read, so that it is opened for each use.

use crate::{
    base::{
        Offset,
        ports::{FileSlice, OpenMode},
    },
    log::{
        error::{LogError, is_missing},
        log::SegmentPaths,
        names,
        producers::CompletedTxn,
    },
    record::batch::crc32c,
};

const ENTRY_BYTES: usize = 34;
/// The largest index that is read: more than the markers of a 2 GiB segment can fill.
const BYTES_MAX: usize = 1 << 30;

/// One entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::log) struct TxnEntry {
    pub(in crate::log) producer_id: i64,
    pub(in crate::log) first_offset: Offset,
    pub(in crate::log) last_offset: Offset,
    pub(in crate::log) last_stable_offset: Offset,
}

impl TxnEntry {
    pub(in crate::log) fn of(txn: &CompletedTxn) -> Self {
        Self {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
            last_stable_offset: txn.last_stable_offset,
        }
    }

    fn encode(&self) -> [u8; ENTRY_BYTES] {
        let mut out = [0; ENTRY_BYTES];
        let fields =
            [self.producer_id, self.first_offset, self.last_offset, self.last_stable_offset];
        for (n, field) in fields.iter().enumerate() {
            out[2 + n * 8..][..8].copy_from_slice(&field.to_be_bytes());
        }
        out
    }

    fn decode(b: &[u8; ENTRY_BYTES]) -> Option<Self> {
        let field = |n: usize| Some(i64::from_be_bytes(*b.get(2 + n * 8..)?.first_chunk()?));
        if b[..2] != [0, 0] {
            return None;
        }
        // A zeroed entry would pass otherwise.
        if field(1)? >= field(2)? {
            return None;
        }
        Some(Self {
            producer_id: field(0)?,
            first_offset: field(1)?,
            last_offset: field(2)?,
            last_stable_offset: field(3)?,
        })
    }
}

/// All entries of a segment's index. `None` if it is missing, torn, of another version, or out of
/// order.
pub(in crate::log) fn read(
    paths: SegmentPaths<'_>,
    base: Offset,
) -> Result<Option<Vec<TxnEntry>>, LogError> {
    let fault = |e| paths.fault("reading", base, names::TXN_INDEX, e);
    let file = match paths.dir.fs().open(&paths.path(base, names::TXN_INDEX), OpenMode::Read) {
        Err(e) if is_missing(&e) => return Ok(None),
        file => file.map_err(fault)?,
    };
    let found = file.len().map_err(fault)?;
    let Some(len) = usize::try_from(found).ok().filter(|len| *len <= BYTES_MAX) else {
        return Ok(None);
    };
    let mut bytes = vec![0; len];
    let read = file.read_exact_at_if(paths.may_wait, &mut bytes, 0);
    let all = FileSlice { file, pos: 0, len };
    read.map_err(|e| paths.unread(base, names::TXN_INDEX, all, e))?;
    let (entries, rest) = bytes.as_chunks::<ENTRY_BYTES>();
    let all: Option<Vec<_>> = entries.iter().map(TxnEntry::decode).collect();
    let ordered = |all: &Vec<TxnEntry>| all.is_sorted_by(|a, b| a.last_offset < b.last_offset);
    Ok(all.filter(|all| rest.is_empty() && ordered(all)))
}

/// The bytes of an index with these entries.
pub(in crate::log) fn bytes(entries: &[TxnEntry]) -> Vec<u8> {
    entries.iter().flat_map(TxnEntry::encode).collect()
}

/// Appends entries, creating the file if need be.
pub(in crate::log) fn append(
    paths: SegmentPaths<'_>,
    base: Offset,
    entries: &[TxnEntry],
) -> Result<(), LogError> {
    let bytes = bytes(entries);
    let write = || {
        let file = paths.open(base, names::TXN_INDEX, OpenMode::Create)?;
        let len = file.len()?;
        file.write_all_at(&[&bytes], len).inspect_err(|_| {
            // A torn entry must not stay in front of later ones.
            _ = file.set_len(len);
        })
    };
    write().map_err(|e| paths.fault("writing", base, names::TXN_INDEX, e))
}

/// Keeps the first `keep` entries.
pub(in crate::log) fn truncate(
    paths: SegmentPaths<'_>,
    base: Offset,
    keep: usize,
) -> Result<(), LogError> {
    let file = paths.open(base, names::TXN_INDEX, OpenMode::Create);
    file.and_then(|f| f.set_len((keep * ENTRY_BYTES) as u64))
        .map_err(|e| paths.fault("truncating", base, names::TXN_INDEX, e))
}

/// A checksum to which entries can be added one at a time.
pub(in crate::log) fn sum(entries: &[TxnEntry]) -> u32 {
    entries.iter().fold(0, |sum, e| sum.wrapping_add(crc32c(&e.encode())))
}

/// Adds what has records in `from..upper` to `out`. Returns whether later segments can have none
/// (`TransactionIndex.collectAbortedTxns`).
pub(in crate::log) fn collect(
    entries: &[TxnEntry],
    from: Offset,
    upper: Offset,
    out: &mut Vec<TxnEntry>,
) -> bool {
    for e in entries {
        if e.last_offset >= from && e.first_offset < upper {
            out.push(*e);
        }
        if e.last_stable_offset >= upper {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_kafkas() {
        let e = TxnEntry {
            producer_id: 1,
            first_offset: 2,
            last_offset: 0x0304,
            last_stable_offset: 0x0305,
        };
        let bytes = e.encode();
        let mut want = [0; 34];
        (want[9], want[17], want[24], want[25], want[32], want[33]) = (1, 2, 3, 4, 3, 5);
        assert_eq!(bytes, want);
        assert_eq!(TxnEntry::decode(&bytes), Some(e));
    }

    #[test]
    fn what_a_reader_must_know() {
        let e = |first_offset, last_offset, last_stable_offset| TxnEntry {
            producer_id: first_offset,
            first_offset,
            last_offset,
            last_stable_offset,
        };
        let all = [e(5, 10, 11), e(12, 20, 15), e(15, 30, 31)];
        let actual_of = |from, upper| {
            let mut out = Vec::new();
            let done = collect(&all, from, upper, &mut out);
            (out.iter().map(|t| t.first_offset).collect::<Vec<_>>(), done)
        };
        assert_eq!(actual_of(0, 100), (vec![5, 12, 15], false));
        assert_eq!(actual_of(11, 15), (vec![12], true), "stable up to 15: nothing later matters");
        assert_eq!(actual_of(31, 100), (vec![], false));
        assert_eq!(actual_of(0, 11), (vec![5], true));
    }
}
