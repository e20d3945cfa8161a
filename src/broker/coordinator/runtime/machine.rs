//! What a shard is to its runtime: a state machine from calls and deadlines to effects.
//! Synchronous.

use std::fmt;

use bytes::Bytes;

use super::{
    calls::{Ticket, Token},
    codec::RecordError,
    ports::Appended,
};
use crate::{
    base::{ErrorCode, Mono, Offset},
    replica::txn::Origin,
};

/// A shard: keeps what one partition of an internal topic says.
pub trait Machine: Sized + Send + fmt::Debug + 'static {
    /// Its call type.
    type Call: Send;
    /// Its reply type.
    type Reply: Send + fmt::Debug;
    /// What it wants done.
    type Effect: Send;
    /// The present as it sees it.
    type At: Copy;

    /// Whether it may take calls before all that was loaded is committed. It then minds what came
    /// after [`Machine::replay_uncommitted`]: clients may have seen it, and it may yet be lost.
    /// Other shards act on what they have read, so that they are loaded up to a committed end.
    const MINDS_UNCOMMITTED: bool = false;

    // Loading.

    /// Takes the record at `offset`; `false` if it is of a kind that is not kept.
    ///
    /// # Errors
    /// The record is damaged, or from the future.
    fn replay(
        &mut self,
        offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
        at: Self::At,
    ) -> Result<bool, RecordError>;

    /// As [`Machine::replay`], for a record that a producer wrote in a transaction. Most logs have
    /// none, and pass them over.
    ///
    /// # Errors
    /// As there.
    fn replay_in_txn(
        &mut self,
        _producer_id: i64,
        _key: &[u8],
        _value: Option<&[u8]>,
        _at: Self::At,
    ) -> Result<bool, RecordError> {
        Ok(false)
    }

    /// The transactional records that are replayed next were written under this producer epoch.
    fn replay_producer_epoch(&mut self, _producer_id: i64, _epoch: i16) {}

    /// The records that are replayed next were written at this time.
    fn replay_timestamp(&mut self, _wall_ms: i64) {}

    /// Takes the marker that ends the producer's transaction.
    fn replay_end_txn(&mut self, _producer_id: i64, _commit: bool) {}

    /// What is replayed from here on, up to `end` (exclusive), lies above the high watermark. May be
    /// called again.
    fn replay_uncommitted(&mut self, _end: Offset) {}

    // Calls and appends.

    /// Takes a call; its reply names `token`.
    fn handle(&mut self, token: Token, call: Self::Call, at: Self::At, out: &mut Vec<Self::Effect>);

    /// Sorts an effect for the runtime.
    fn job(&self, effect: Self::Effect, at: Self::At) -> Job<Self>;

    /// An append's result; delivered before anything else.
    fn appended(
        &mut self,
        ticket: Ticket,
        result: Result<Appended, ErrorCode>,
        at: Self::At,
        out: &mut Vec<Self::Effect>,
    );

    /// The high watermark rose.
    fn committed(&mut self, high_watermark: Offset, at: Self::At, out: &mut Vec<Self::Effect>);

    /// What is above the high watermark will not be committed by this leader. The next one may have
    /// it all the same.
    fn commit_lost(&mut self, error: ErrorCode, at: Self::At, out: &mut Vec<Self::Effect>);

    /// The offset whose commit is awaited first.
    fn first_uncommitted(&self) -> Option<Offset>;

    // Time.

    /// When [`Machine::on_deadline`] has something to do.
    fn next_deadline(&self) -> Mono;

    /// Does all that is due.
    fn on_deadline(&mut self, at: Self::At, out: &mut Vec<Self::Effect>);

    /// The partition is led elsewhere: whoever waits gets `NotCoordinator`. Nothing else follows.
    fn unload(&mut self, at: Self::At, out: &mut Vec<Self::Effect>);

    /// How much it keeps, for the broker's log.
    fn size(&self) -> String;
}

/// An effect, sorted for the runtime.
#[derive(Debug)]
pub enum Job<M: Machine> {
    /// Reply to the caller. A token that has been replied to before is ignored.
    Reply(Token, M::Reply),
    /// Append this batch, and notify the shard by [`Machine::appended`]. The error is that the
    /// batch cannot be made.
    Append(Ticket, Result<Bytes, ErrorCode>, Origin),
    /// Something that only the shard's host knows.
    Own(M::Effect),
}
