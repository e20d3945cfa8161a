//! What a shard of groups writes, as record batches v2. Synchronous.

use bytes::Bytes;

use super::{offsets::calls::TxnWrite, records::Record};
use crate::{
    base::ErrorCode,
    coordinator::runtime::codec::fill,
    record::{BatchBuilder, Compression, control::EndTxnMarker},
};

/// How a shard writes its records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Encoding {
    /// Selects the record versions.
    pub(crate) metadata_version: i16,
    pub(crate) compression: Compression,
}

/// One batch of `records`, all stamped `now_ms`.
///
/// # Errors
/// `UnknownServerError` if a name is too long for the format, `RecordListTooLarge` beyond 2 GiB.
pub(crate) fn encode(
    records: &[Record],
    encoding: Encoding,
    now_ms: i64,
) -> Result<Bytes, ErrorCode> {
    let records = records.iter().map(|record| record.encode_at(encoding.metadata_version));
    fill(BatchBuilder::new(encoding.compression), records, now_ms)
}

/// The batch that a transaction has written, stamped `now_ms`.
///
/// # Errors
/// As [`encode`].
pub(super) fn encode_in_txn(
    write: &TxnWrite,
    encoding: Encoding,
    now_ms: i64,
) -> Result<Bytes, ErrorCode> {
    match write {
        TxnWrite::Offsets { producer_id, producer_epoch, records, .. } => {
            let batch = BatchBuilder::new(encoding.compression).transactional();
            let batch = batch.producer(*producer_id, *producer_epoch, -1);
            fill(batch, records.iter().map(|r| r.encode_at(encoding.metadata_version)), now_ms)
        }
        TxnWrite::End(call) => {
            let (commit, coordinator_epoch) = (call.commit, call.coordinator_epoch);
            let marker = EndTxnMarker { commit, coordinator_epoch };
            Ok(marker.batch(call.producer_id, call.producer_epoch, now_ms))
        }
    }
}
