//! What this process measures of the metadata quorum: Kafka's `raft-metrics` and
//! `raft-channel-metrics`. Uses `base`.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use openraft::{ServerState, async_runtime::watch::WatchReceiver as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{machine::Raft, rpc::dial::Connection};
use crate::base::{NodeId, counters::Counter, durations::Durations};

/// The counters of this process.
pub static STATISTICS: LazyLock<Statistics> = LazyLock::new(Statistics::default);

/// As in Kafka, traffic is counted at the end that opened the connection.
#[derive(Debug, Default)]
pub struct Statistics {
    /// Entries that this node appended as the leader, by their time from proposal to commit.
    pub commits: Durations,
    /// Entries received from the leader.
    pub fetched: Counter,
    /// Bytes read.
    pub bytes_in: Counter,
    /// Bytes written.
    pub bytes_out: Counter,
    /// Votes, appends, snapshots, leadership transfers and an observer's positions that were sent.
    pub requests: Counter,
    /// Responses to them, and messages on an observer's stream.
    pub responses: Counter,
}

pub(super) fn count_commit(took: Duration) {
    STATISTICS.commits.count(took);
}

/// A controller's part in the election of the current epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Election {
    /// Whether it is a voter.
    pub is_voter: bool,
    /// Whether it is requesting votes.
    pub is_candidate: bool,
    /// The node that it voted for, or accepted as the leader.
    pub voted_for: Option<NodeId>,
}

impl Election {
    pub(super) fn of(raft: &Raft) -> Self {
        let metrics = raft.server_metrics();
        let now = metrics.borrow_watched();
        Self {
            is_voter: now.membership_config.voter_ids().any(|id| id == now.id),
            is_candidate: now.state == ServerState::Candidate,
            voted_for: (now.vote.leader_id.term > 0).then_some(now.vote.leader_id.voted_for),
        }
    }
}

/// How long ago a majority of the voters last acknowledged this member as their leader.
pub(super) fn majority_age(raft: &Raft) -> Duration {
    let metrics = raft.metrics();
    let now = metrics.borrow_watched();
    if now.membership_config.voter_ids().all(|id| id == now.id) {
        return Duration::ZERO;
    }
    now.last_quorum_acked.map_or(Duration::MAX, |at| openraft::Instant::elapsed(&*at))
}

/// A connection whose bytes are counted.
pub(super) struct Metered {
    pub(super) connection: Box<dyn Connection>,
    pub(super) received: Arc<AtomicUsize>,
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = to.filled().len();
        ready!(Pin::new(&mut self.connection).poll_read(cx, to))?;
        let bytes = to.filled().len() - before;
        STATISTICS.bytes_in.add(bytes as u64);
        self.received.fetch_add(bytes, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

fn count_written(bytes: usize) -> usize {
    STATISTICS.bytes_out.add(bytes as u64);
    bytes
}

impl AsyncWrite for Metered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(cx, bytes).map_ok(count_written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write_vectored(cx, pieces).map_ok(count_written)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}
