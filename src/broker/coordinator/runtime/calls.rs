//! What calls and appends of all shards have in common: their names, how much fits one append, and
//! a client's error when one fails. Synchronous.

use crate::base::ErrorCode;

/// Names one caller that waits for one reply.
pub type Token = u64;
/// Names one append between a shard and its runtime.
pub type Ticket = u64;

/// Bytes of records that one append may hold, about; a larger decision becomes several appends.
const APPEND_BYTES: usize = 512 * 1024;

/// Cuts `records` into runs that fit one append each; `size` gives the bytes of a record, about.
pub(crate) fn in_appends<R>(records: Vec<R>, size: impl Fn(&R) -> usize) -> Vec<Vec<R>> {
    let mut appends = Vec::new();
    let (mut append, mut bytes) = (Vec::new(), 0);
    for record in records {
        let more = size(&record);
        if bytes + more > APPEND_BYTES && !append.is_empty() {
            appends.push(std::mem::take(&mut append));
            bytes = 0;
        }
        bytes += more;
        append.push(record);
    }
    if !append.is_empty() {
        appends.push(append);
    }
    appends
}

/// A client's error when an append fails (`appendGroupMetadataErrorToResponseError`).
pub(crate) const fn append_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidFetchSize => ErrorCode::UnknownServerError,
        e => e,
    }
}

/// The reply of kind `$kind` in `$result`, or what `$failed` makes of the error in its place. A shard
/// replies to each call with its own kind of reply: anything else is a bug.
macro_rules! expect_reply {
    ($result:expr, $kind:path, $failed:expr) => {
        match $result {
            Ok($kind(reply)) => reply,
            Ok(other) => unreachable!("a call was answered with {other:?}"),
            Err(error) => $failed(error),
        }
    };
}
pub(crate) use expect_reply;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_decision_becomes_several_appends() {
        let cut = |sizes: &[usize]| -> Vec<usize> {
            in_appends(sizes.to_vec(), |s| *s).iter().map(Vec::len).collect()
        };
        assert_eq!(cut(&[]), [0; 0]);
        assert_eq!(cut(&[APPEND_BYTES / 2, APPEND_BYTES / 2, 1]), [2, 1]);
        assert_eq!(cut(&[1, 2 * APPEND_BYTES, 1]), [1, 1, 1], "a record is never cut");
    }
}
