//! Records as they came from a leader: whole batches, out of which they are lent. Uses `record`.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{ClientError, Partition};
use crate::{
    base::Offset,
    record::{
        BatchError, BatchHeader, EndTxnMarker, Record, Records, Rules, Scratch,
        batch::{batches, check_crc},
        records::section,
    },
    wire::api::{fetch::AbortedTransaction, share_fetch::AcquiredRecords},
};

/// A record of a batch.
#[derive(Debug, Clone, Copy)]
pub struct Message<'a> {
    pub partition: i32,
    pub offset: Offset,
    /// In milliseconds since the Unix epoch; -1 for none.
    pub timestamp: i64,
    /// Whether the broker's time counts, not the producer's.
    pub append_time: bool,
    pub record: Record<'a>,
    /// How often a share group got it, this time included.
    pub deliveries: Option<i16>,
}

/// Batches of one partition.
#[derive(Debug)]
pub struct Part {
    pub partition: Partition,
    /// Where the next record is.
    pub next: Offset,
    /// The first record that counts.
    pub(super) from: Offset,
    batches: Vec<Batch>,
}

#[derive(Debug)]
struct Batch {
    header: BatchHeader,
    /// What follows the header, decompressed.
    section: Bytes,
}

/// Which records of batches count.
#[derive(Debug, Default)]
pub struct Wanted {
    /// Earlier ones of the first batch were read before.
    pub(super) from: Offset,
    /// Transactions whose records do not count; `None`: all do.
    pub(super) aborted: Option<Vec<AbortedTransaction>>,
    pub(super) check_crcs: bool,
}

impl Wanted {
    /// What a `read_committed` consumer gets from this offset on.
    pub const fn committed(from: Offset, aborted: Vec<AbortedTransaction>) -> Self {
        Self { from, aborted: Some(aborted), check_crcs: true }
    }
}

impl Part {
    /// Cuts `bytes` into batches.
    ///
    /// # Errors
    /// `Network`: they are damaged.
    pub fn read(partition: Partition, bytes: &Bytes, wanted: Wanted) -> Result<Self, ClientError> {
        let damaged = |why: &dyn std::fmt::Display| {
            ClientError::Network(format!(
                "records of {}-{} are corrupt: {why}",
                partition.0, partition.1
            ))
        };
        let Wanted { from, mut aborted, check_crcs } = wanted;
        if let Some(aborted) = &mut aborted {
            aborted.sort_by_key(|a| std::cmp::Reverse(a.first_offset));
        }
        let (mut out, mut next, mut open) = (Vec::new(), from, BTreeSet::new());
        let mut scratch = Scratch::default();
        for batch in batches(bytes) {
            let (header, batch) = match batch {
                Ok(whole) => whole,
                // A response may end within a batch.
                Err(BatchError::Truncated { .. }) => break,
                Err(e) => return Err(damaged(&e)),
            };
            if check_crcs {
                check_crc(&header, batch).map_err(|e| damaged(&e))?;
            }
            next = header.next_offset();
            let limit = Rules::decompressed_bytes_for(header.size);
            let section =
                match section(&header, batch, limit, &mut scratch).map_err(|e| damaged(&e))? {
                    std::borrow::Cow::Borrowed(lent) => bytes.slice_ref(lent),
                    std::borrow::Cow::Owned(decompressed) => decompressed.into(),
                };
            if let Some(aborted) = &mut aborted {
                while aborted.last().is_some_and(|a| a.first_offset <= header.last_offset()) {
                    open.extend(aborted.pop().map(|a| a.producer_id));
                }
            }
            if header.is_control() {
                let marker = Records::new(&section, 1).next().and_then(Result::ok);
                if marker.and_then(|m| EndTxnMarker::read(&m)).is_some_and(|m| !m.commit) {
                    open.remove(&header.producer_id);
                }
            } else if !(header.is_transactional() && open.contains(&header.producer_id)) {
                out.push(Batch { header, section });
            }
        }
        Ok(Self { partition, next, from, batches: out })
    }

    /// The records, as they lie in the batches.
    pub fn messages(&self) -> impl Iterator<Item = Result<Message<'_>, ClientError>> {
        let partition = self.partition.1;
        let all = self.batches.iter().flat_map(move |batch| {
            let header = batch.header;
            Records::new(&batch.section, header.records_count).map(move |record| {
                let record = record.map_err(|e| ClientError::Network(e.to_string()))?;
                let append_time = header.is_log_append_time();
                Ok(Message {
                    partition,
                    offset: header.base_offset.saturating_add(record.offset_delta.into()),
                    timestamp: match append_time {
                        true => header.max_timestamp,
                        false => header.base_timestamp.saturating_add(record.timestamp_delta),
                    },
                    append_time,
                    record,
                    deliveries: None,
                })
            })
        });
        all.filter(|m| m.as_ref().map_or(true, |m| m.offset >= self.from))
    }

    /// The number of records, and the uncompressed bytes of their batches.
    pub(super) fn volume(&self) -> (usize, usize) {
        let bytes = self.batches.iter().map(|batch| batch.section.len()).sum();
        if self.batches.first().is_some_and(|first| first.header.base_offset < self.from) {
            return (self.messages().take_while(Result::is_ok).count(), bytes);
        }
        let count = |batch: &Batch| usize::try_from(batch.header.records_count).unwrap_or(0);
        (self.batches.iter().map(count).sum(), bytes)
    }

    /// The records that a share group acquired.
    pub(super) fn acquired<'a>(
        &'a self,
        acquired: &'a [AcquiredRecords],
    ) -> impl Iterator<Item = Result<Message<'a>, ClientError>> {
        self.messages().filter_map(|message| match message {
            Err(e) => Some(Err(e)),
            Ok(message) => {
                let offset = message.offset;
                let range =
                    acquired.iter().find(|a| (a.first_offset..=a.last_offset).contains(&offset))?;
                Some(Ok(Message { deliveries: Some(range.delivery_count), ..message }))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::BatchBuilder;

    fn transaction(offset: Offset, producer: i64) -> Bytes {
        let mut batch =
            BatchBuilder::default().base_offset(offset).producer(producer, 0, 0).transactional();
        batch.append(0, None, Some(b"v"), &[]).unwrap();
        batch.append(0, None, Some(b"v"), &[]).unwrap();
        batch.finish()
    }

    fn marker(offset: Offset, producer: i64, commit: bool) -> Bytes {
        let mut batch =
            EndTxnMarker { commit, coordinator_epoch: 0 }.batch(producer, 0, 0).to_vec();
        crate::record::batch::assign(&mut batch, offset, 0);
        batch.into()
    }

    #[test]
    fn aborted_records_and_markers_are_left_out() {
        let log = [
            transaction(0, 1),
            transaction(2, 2),
            marker(4, 1, false),
            transaction(5, 1),
            marker(7, 2, true),
            marker(8, 1, true),
        ]
        .concat();
        let read = |from, aborted| {
            let wanted = Wanted { from, aborted, check_crcs: true };
            let part = Part::read(("t".into(), 0), &Bytes::from(log.clone()), wanted).unwrap();
            let offsets: Vec<Offset> = part.messages().map(|m| m.unwrap().offset).collect();
            (offsets, part.next)
        };
        let aborted = vec![AbortedTransaction { producer_id: 1, first_offset: 0 }];
        assert_eq!(read(0, Some(aborted)), (vec![2, 3, 5, 6], 9));
        assert_eq!(read(3, None), (vec![3, 5, 6], 9));
    }

    #[test]
    fn damaged_bytes_are_told_and_a_cut_batch_waits() {
        let mut bytes = transaction(0, 1).to_vec();
        let whole = bytes.len();
        bytes.extend(transaction(2, 1));
        let wanted = || Wanted { check_crcs: true, ..Wanted::default() };
        let read =
            |bytes: &[u8]| Part::read(("t".into(), 0), &Bytes::copy_from_slice(bytes), wanted());
        assert_eq!(read(&bytes[..whole + 70]).unwrap().next, 2);
        bytes[whole - 1] ^= 1;
        assert!(read(&bytes).unwrap_err().to_string().contains("records of t-0 are corrupt"));
    }
}
