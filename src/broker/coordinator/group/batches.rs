//! What a shard of groups writes, as record batches v2. Synchronous.

use bytes::Bytes;

use super::{offsets::calls::TxnWrite, records::Record};
use crate::{
    base::ErrorCode,
    coordinator::runtime::codec::fill,
    metadata::features::METADATA_VERSION_MAX,
    record::{BatchBuilder, Compression, control::EndTxnMarker},
};

/// One uncompressed batch of `records`, all stamped `now_ms`.
///
/// # Errors
/// `UnknownServerError` if a name is too long for the format, `RecordListTooLarge` beyond 2 GiB.
pub fn encode(records: &[Record], now_ms: i64) -> Result<Bytes, ErrorCode> {
    encode_as(records, Encoding::NEWEST, now_ms)
}

/// How a shard writes its records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Encoding {
    /// Selects the record versions.
    pub(super) metadata_version: i16,
    pub(super) compression: Compression,
}

impl Encoding {
    const NEWEST: Self =
        Self { metadata_version: METADATA_VERSION_MAX, compression: Compression::None };
}

/// As [`encode`], with the broker's encoding.
pub(super) fn encode_as(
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
pub fn encode_in_txn(write: &TxnWrite, now_ms: i64) -> Result<Bytes, ErrorCode> {
    encode_in_txn_as(write, Encoding::NEWEST, now_ms)
}

/// As [`encode_in_txn`], with the broker's encoding.
pub(super) fn encode_in_txn_as(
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
