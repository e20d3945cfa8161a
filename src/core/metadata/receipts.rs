//! The controller's replies to recent requests, by request id: see `controller/retries`.
//!
//! A receipt is stored as a field of `NoOp`, which older versions ignore, so it needs no feature
//! level. They also leave it out of their snapshots: images at one position may differ in their
//! receipts, and the replay of a record must never fail because of them.

use bytes::Bytes;
use imbl::{OrdMap, Vector};

use super::{Image, Record, RecordError, record_codec::Check};
use crate::{base::Uuid, pb::metadata as pb};

/// Receipts in an image: more than the controller queues. Their age does not matter, since a retry
/// may have waited for a quorum for any time.
const COUNT_MAX: usize = 8192;
/// Bytes of all replies in an image.
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// A larger reply gets no receipt, as it would displace too many others.
pub const REPLY_BYTES_MAX: usize = BYTES_MAX / 2;

/// See [`Record::Receipt`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The same in every attempt of a request.
    pub request_id: Uuid,
    /// An encoded `SubmitReply`.
    pub reply: Bytes,
}

impl Receipt {
    pub(super) fn to_pb(&self) -> pb::Receipt {
        let request_id = Bytes::copy_from_slice(&self.request_id.0);
        pb::Receipt { request_id, reply: self.reply.clone() }
    }

    pub(super) fn from_pb(receipt: &pb::Receipt) -> Result<Self, RecordError> {
        let request_id = Check("Receipt").uuid("request_id", &receipt.request_id)?;
        // A slice would keep its whole log entry in memory.
        Ok(Self { request_id, reply: Bytes::copy_from_slice(&receipt.reply) })
    }
}

/// The newest receipts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Receipts {
    replies: OrdMap<Uuid, Bytes>,
    /// The keys of `replies`, oldest first.
    order: Vector<Uuid>,
    /// The total length of `replies`.
    bytes: usize,
}

impl Receipts {
    pub(super) fn set(&mut self, receipt: &Receipt) {
        self.bytes += receipt.reply.len();
        match self.replies.insert(receipt.request_id, receipt.reply.clone()) {
            Some(replaced) => self.bytes -= replaced.len(),
            None => self.order.push_back(receipt.request_id),
        }

        while (self.order.len() > COUNT_MAX || self.bytes > BYTES_MAX)
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.replies.remove(&oldest).map_or(0, |reply| reply.len());
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.order.iter().filter_map(move |id| {
            let reply = self.replies.get(id)?.clone();
            Some(Record::Receipt(Receipt { request_id: *id, reply }))
        })
    }
}

impl Image {
    /// The stored reply to a request.
    #[must_use]
    pub fn stored_reply(&self, request_id: Uuid) -> Option<&Bytes> {
        self.receipts.replies.get(&request_id)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::{
        metadata::{
            Position,
            loader::image_of,
            record::{decode_batch, encode_batch},
        },
        pb::controller::{SubmitReply, submit_reply::Reply},
    };

    fn id(number: usize) -> Uuid {
        Uuid((number as u128).to_le_bytes())
    }

    fn receipt(number: usize, bytes: usize) -> Record {
        Record::Receipt(Receipt { request_id: id(number), reply: vec![0u8; bytes].into() })
    }

    #[test]
    fn the_oldest_receipt_is_dropped_at_either_limit() {
        for (count, bytes) in [(COUNT_MAX, 1), (2, REPLY_BYTES_MAX)] {
            // The last is written twice, and counts once.
            let records = (0..=count).chain([count]).map(|number| receipt(number, bytes));
            let image = image_of(Position::START, records).unwrap();
            assert!(image.stored_reply(id(0)).is_none() && image.stored_reply(id(1)).is_some());
            assert_eq!(image_of(Position::START, image.to_records()).unwrap(), image);
        }
    }

    #[test]
    fn the_sample_of_format_12_is_read() {
        let sample = include_bytes!("../../../tests/golden/format-12.metadata");
        let records = decode_batch(Bytes::from_static(sample)).unwrap();
        let [topic, Record::Receipt(stored)] = &records[..] else { panic!("{records:?}") };
        assert_eq!(*topic, Record::Topic { name: "orders".into(), id: Uuid([7; 16]) });
        assert_eq!(stored.request_id, Uuid([9; 16]));

        // A receipt makes the controller's reply a part of the stored format.
        let reply = SubmitReply::decode(stored.reply.clone()).unwrap();
        let Some(Reply::CreateTopics(body)) = &reply.reply else { panic!("{reply:?}") };
        let [created] = &body.topics[..] else { panic!("{body:?}") };
        assert_eq!(created.name, "orders");
        assert_eq!(created.topic_id[..], [7u8; 16]);
        assert_eq!((created.num_partitions, created.replication_factor), (1, 3));
    }

    #[test]
    fn older_versions_see_a_no_op() {
        let records = [receipt(1, 3)];
        let (bytes, no_op) = (encode_batch(&records), encode_batch(&[Record::NoOp]));
        assert_eq!(bytes[2], no_op[2], "the tag of the record's kind");
        assert_eq!(decode_batch(bytes).unwrap(), records);
    }
}
