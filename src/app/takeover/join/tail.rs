//! What an observer has of Apache Kafka's metadata log: the image of all that is committed, and batches that
//! lie ahead of that. Controllers send both (`KafkaRaftClient.tryCompleteFetchRequest`), and only what is
//! committed may be acted upon. Uses `record`, `wire`.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::{
    base::{LeaderEpoch, Offset},
    metadata::Update,
    record::{
        BatchError, BatchHeader,
        batch::{batches, check_crc},
    },
    takeover::kafka::{
        fold::{Fault, LogFold},
        log::KafkaMetadata,
    },
    wire::api::fetch::PartitionData,
};

/// What became known.
#[derive(Debug)]
pub(super) enum TailEvent {
    /// The image is complete for the first time since the log was reset.
    Complete,
    /// A change of it.
    Change(Update),
}

/// Why a log cannot be followed.
#[derive(Debug, thiserror::Error)]
pub(super) enum TailError {
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error("the controllers' metadata log differs from the one that this broker has read")]
    Diverged,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Tail {
    fold: LogFold,
    ahead: VecDeque<(BatchHeader, Bytes)>,
    is_complete: bool,
}

impl Tail {
    /// Restarts after a snapshot.
    pub(super) fn after(found: KafkaMetadata) -> Self {
        Self { fold: LogFold::new(found), ..Self::default() }
    }

    /// All that is known to be committed.
    pub(super) const fn found(&self) -> &KafkaMetadata {
        &self.fold.found
    }

    /// Where to read on, and the epoch of the batch before.
    pub(super) fn next(&self) -> (Offset, LeaderEpoch) {
        let read = self.fold.found.id;
        let last = self.ahead.back().map(|(h, _)| (h.next_offset(), h.partition_leader_epoch));
        last.unwrap_or((read.end, read.epoch))
    }

    /// Whether batches are here that are not known to be committed.
    pub(super) fn is_ahead(&self) -> bool {
        !self.ahead.is_empty()
    }

    /// Another controller may lead, which need not have what is not committed.
    pub(super) fn leave(&mut self) {
        self.ahead.clear();
    }

    /// Takes in what a controller sent, and reports in `news` what is committed.
    ///
    /// # Errors
    /// See [`TailError`].
    pub(super) fn take(
        &mut self,
        data: &PartitionData,
        news: &mut Vec<TailEvent>,
    ) -> Result<(), TailError> {
        if data.diverging_epoch.epoch >= 0 {
            // What is committed stays: only what lies ahead of it can be another's.
            if self.ahead.is_empty() {
                return Err(TailError::Diverged);
            }
            self.ahead.clear();
            return Ok(());
        }
        let bytes = data.records.bytes().cloned().unwrap_or_default();
        for batch in batches(&bytes) {
            let (header, batch) = match batch {
                // The last one is sent as far as it fits.
                Err(BatchError::Truncated { .. }) => break,
                other => other.map_err(|e| Fault::Damaged(self.next().0, e.to_string()))?,
            };
            check_crc(&header, batch)
                .map_err(|e| Fault::Damaged(header.base_offset, e.to_string()))?;
            self.ahead.push_back((header, bytes.slice_ref(batch)));
        }
        while let Some((header, batch)) = self.ahead.front()
            && header.next_offset() <= data.high_watermark
        {
            let change = self.fold.take(header, batch)?;
            news.extend(change.filter(|_| self.is_complete).map(TailEvent::Change));
            self.ahead.pop_front();
        }
        let end = self.fold.found.id.end;
        if !self.is_complete && data.high_watermark >= 0 && end >= data.high_watermark {
            self.is_complete = true;
            news.push(TailEvent::Complete);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        metadata::{Record, features::METADATA_VERSION_MAX},
        record::BatchBuilder,
        takeover::kafka::encode,
        wire::{Records, api::fetch::EpochEndOffset},
    };

    fn batch(at: Offset, epoch: LeaderEpoch, topics: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::default().base_offset(at).leader_epoch(epoch);
        for name in topics {
            let id = crate::base::Uuid([name.as_bytes()[0]; 16]);
            let record = Record::Topic { name: (*name).into(), id };
            let value = encode::value(&record, METADATA_VERSION_MAX).unwrap().unwrap();
            builder.append(5, None, Some(&value), &[]).unwrap();
        }
        builder.finish()
    }

    fn sent(high_watermark: Offset, records: &[Bytes]) -> PartitionData {
        let records = Records::Bytes(records.concat().into());
        PartitionData { high_watermark, records, ..PartitionData::default() }
    }

    fn describe(tail: &mut Tail, data: &PartitionData) -> String {
        let mut news = Vec::new();
        tail.take(data, &mut news).unwrap();
        let word = |n: &TailEvent| match n {
            TailEvent::Complete => format!("all {}", tail.found().image.topics().len()),
            TailEvent::Change(u) => {
                format!("{} at {}", u.image.topics().len(), u.image.position.offset)
            }
        };
        news.iter().map(word).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn only_what_is_committed_counts() {
        let mut tail = Tail::default();
        let first = [batch(0, 1, &["a", "b"]), batch(2, 1, &["c"])];
        // Not complete before all is here that was committed when it was requested.
        assert_eq!(describe(&mut tail, &sent(3, &first[..1])), "");
        assert_eq!((tail.next(), tail.is_ahead()), ((2, 1), false));
        assert_eq!(describe(&mut tail, &sent(3, &first[1..])), "all 3");
        // Two more, one of them known to be committed; the last is cut short.
        let cut = batch(5, 1, &["f"]).slice(..70);
        let more = [batch(3, 1, &["d"]), batch(4, 1, &["e"]), cut];
        assert_eq!(describe(&mut tail, &sent(4, &more)), "4 at 3");
        assert_eq!((tail.next(), tail.is_ahead()), ((5, 1), true));
        assert_eq!(describe(&mut tail, &sent(5, &[])), "5 at 4");
    }

    #[test]
    fn what_another_leader_does_not_have_is_forgotten() {
        let mut tail = Tail::default();
        describe(&mut tail, &sent(1, &[batch(0, 1, &["a"]), batch(1, 1, &["b"])]));
        let parts = EpochEndOffset { epoch: 1, end_offset: 1 };
        let diverging = PartitionData { diverging_epoch: parts, ..PartitionData::default() };
        assert_eq!(describe(&mut tail, &diverging), "");
        assert_eq!(tail.next(), (1, 1));
        assert_eq!(describe(&mut tail, &sent(2, &[batch(1, 2, &["c"])])), "2 at 1");
        assert!(tail.found().image.topics().by_name("b").is_none());
        let refused = tail.take(&diverging, &mut Vec::new());
        assert!(matches!(refused, Err(TailError::Diverged)), "what is committed cannot change");
    }

    #[test]
    fn damage_is_told_with_its_place() {
        let mut bytes = batch(0, 1, &["a"]).to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        let refused = Tail::default().take(&sent(1, &[bytes.into()]), &mut Vec::new());
        assert!(matches!(refused, Err(TailError::Fault(Fault::Damaged(0, _)))), "{refused:?}");
    }
}
