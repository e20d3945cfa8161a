//! Serves `Observe`: one stream an observer, of all that is committed after its position; a
//! checkpoint first if the log begins later. Uses `base`, `pb`.

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::Stream;
use tokio::{sync::watch, time::Instant};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    base::{NodeId, ports::Clock},
    metadata::Position,
    pb::quorum::{self as pb, observation::What, observers_server},
    quorum::{
        entry,
        maintenance::followers::Followers,
        rpc::{
            network::{DIVERGED, PART_BYTES},
            peer_check::{PeerCheck, Visitor},
        },
        settings::Leadership,
        storage::{
            checkpoint::{CheckpointDir, CheckpointFile},
            log_store::{LogStore, READ_BYTES_MAX},
        },
        types,
        voters::VoterChanges,
    },
};

/// What the streams read from.
#[derive(Debug, Clone)]
pub(crate) struct Feed {
    pub(crate) log: LogStore,
    pub(crate) checkpoints: Arc<CheckpointDir>,
    pub(crate) position: watch::Receiver<Position>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) followers: Arc<Followers>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) changes: Arc<VoterChanges>,
    /// An observer is sent a message at least this often: a part of the silence that it bears.
    pub(crate) news_every: Duration,
}

/// Serves observers.
pub(crate) struct ObserverService {
    pub(crate) peer_check: PeerCheck,
    pub(crate) feed: Feed,
}

type Observations = Pin<Box<dyn Stream<Item = Result<pb::Observation, Status>> + Send>>;

#[tonic::async_trait]
impl observers_server::Observers for ObserverService {
    type ObserveStream = Observations;

    async fn observe(
        &self,
        request: Request<Streaming<pb::ObserverPosition>>,
    ) -> Result<Response<Observations>, Status> {
        crate::quorum::reject_presumed_voter(&request)?;
        let visitor = self.peer_check.admit(request.metadata())?;
        let mut reports = request.into_inner();
        let first = reports.message().await?;
        let first = first.ok_or_else(|| Status::invalid_argument("no position was sent"))?;
        let at = Position { offset: first.offset, epoch: first.epoch };
        let mut feed = self.feed.clone();
        feed.leadership.mark_changed();
        let news_due = Instant::now();
        let one = Follower {
            feed,
            peer_check: self.peer_check.clone(),
            visitor,
            reports,
            at,
            is_checked: false,
            checkpoint: None,
            sent_voters: None,
            news_due,
        };
        one.report(at);
        let stream = futures::stream::unfold(Some(one), |state| async move {
            let mut follower = state?;
            match follower.next().await {
                Ok(Some(observation)) => Some((Ok(observation), Some(follower))),
                Ok(None) => None,
                Err(status) => Some((Err(status), None)),
            }
        });
        Ok(Response::new(Box::pin(stream)))
    }
}

/// One observer.
struct Follower {
    feed: Feed,
    peer_check: PeerCheck,
    visitor: Visitor,
    reports: Streaming<pb::ObserverPosition>,
    /// The last entry that was sent.
    at: Position,
    /// Whether the entry that it started from is known to be in this log.
    is_checked: bool,
    /// A checkpoint being sent, and the bytes sent of it.
    checkpoint: Option<(CheckpointFile, u64)>,
    /// The voters that it was sent.
    sent_voters: Option<pb::Voters>,
    /// When it is sent a message at the latest, however often it reports.
    news_due: Instant,
}

fn io(e: std::io::Error) -> Status {
    Status::internal(e.to_string())
}

impl Follower {
    fn report(&self, at: Position) {
        let (_, end) = self.feed.log.bounds();
        self.feed.followers.report(
            self.visitor.node_id,
            self.visitor.directory_id,
            at.offset.saturating_add(1),
            i64::try_from(end).unwrap_or(i64::MAX),
            self.feed.clock.now().wall_ms,
        );
    }

    fn observation(&mut self, what: Option<What>) -> pb::Observation {
        let leader = *self.feed.leadership.borrow();
        let mut voters = types::voters_to_pb(&self.feed.changes.members());
        for node in &mut voters.nodes {
            if let Some((host, port)) = self.feed.changes.peers.advertised(NodeId(node.id)) {
                (node.host, node.port, node.told) = (host, u32::from(port), true);
            }
        }
        let voters = (self.sent_voters.as_ref() != Some(&voters)).then_some(voters);
        if voters.is_some() {
            self.sent_voters.clone_from(&voters);
        }
        self.news_due = Instant::now() + self.feed.news_every;
        pb::Observation {
            leader: Some(pb::LeaderNews {
                node: leader.leader.map(|id| id.0),
                epoch: leader.epoch,
            }),
            high_watermark: match leader.is_self {
                true => self.feed.position.borrow().offset.saturating_add(1),
                false => -1,
            },
            what,
            voters,
        }
    }

    /// What is to be sent next; waits for it. `None` once the observer hung up.
    async fn next(&mut self) -> Result<Option<pb::Observation>, Status> {
        loop {
            if self.checkpoint.is_some() {
                return self.checkpoint_part().await.map(Some);
            }
            let committed = *self.feed.position.borrow_and_update();
            // This controller may have had no history yet when the stream began.
            self.peer_check.check_history(self.visitor)?;
            self.check_position(committed).await?;
            if self.at.offset > committed.offset && self.feed.leadership.borrow().is_self {
                return Err(Status::out_of_range(format!(
                    "the image at offset {} is ahead of this quorum's, which is at {}",
                    self.at.offset, committed.offset
                )));
            }
            if self.at.offset < committed.offset {
                if let Some(batches) = self.batches(committed).await? {
                    return Ok(Some(self.observation(Some(What::Batches(batches)))));
                }
                continue;
            }
            tokio::select! {
                report = self.reports.message() => match report? {
                    Some(p) => self.report(Position { offset: p.offset, epoch: p.epoch }),
                    None => return Ok(None),
                },
                changed = self.feed.position.changed() => if changed.is_err() { return Ok(None) },
                changed = self.feed.leadership.changed() => {
                    if changed.is_err() {
                        return Ok(None);
                    }
                    return Ok(Some(self.observation(None)));
                }
                () = tokio::time::sleep_until(self.news_due) => {
                    return Ok(Some(self.observation(None)));
                }
            }
        }
    }

    /// An observer has read only committed entries. If this log has another entry in the place of
    /// its last one, or a leader's log ends before it, the quorum has lost committed entries.
    async fn check_position(&mut self, committed: Position) -> Result<(), Status> {
        let Some(at) = types::log_id_at(self.at).filter(|_| !self.is_checked) else {
            self.is_checked = true;
            return Ok(());
        };
        let (leadership, (purged, end)) = (*self.feed.leadership.borrow(), self.feed.log.bounds());
        let is_lost = if self.at.offset <= committed.offset {
            self.is_checked = true;
            let entries = self.feed.log.read(at.index, at.index + 1, 1).await.map_err(io)?;
            let ours = entries.first().map(|entry| entry.log_id).or(purged);
            ours.is_some_and(|ours| ours.index == at.index && ours != at)
        } else {
            leadership.is_self && self.at.epoch <= leadership.epoch && at.index >= end
        };
        if !is_lost {
            return Ok(());
        }
        Err(Status::out_of_range(format!(
            "{DIVERGED}: the image of node {} at offset {} in epoch {} is ahead of this quorum's, \
             which has lost committed metadata. Stop all nodes and run `vltava recover`",
            self.visitor.node_id, self.at.offset, self.at.epoch
        )))
    }

    /// The next run of batches; `None` after a checkpoint was begun instead.
    async fn batches(&mut self, committed: Position) -> Result<Option<Bytes>, Status> {
        let next = u64::try_from(self.at.offset.saturating_add(1)).unwrap_or(0);
        let (purged, _) = self.feed.log.bounds();
        if purged.is_some_and(|p| next <= p.index) {
            let dir = Arc::clone(&self.feed.checkpoints);
            let newest = tokio::task::spawn_blocking(move || {
                let file = dir.newest_file()?;
                let file = file.filter(|f| types::log_id_at(f.position) >= purged);
                let file = file.ok_or_else(|| std::io::Error::other("there is no checkpoint"))?;
                file.verify()?;
                Ok(file)
            });
            let file = newest.await.map_err(|e| Status::internal(e.to_string()))?.map_err(io);
            let file = file.inspect_err(|_| self.feed.log.disk().suspect.notify_one())?;
            self.checkpoint = Some((file, 0));
            return Ok(None);
        }
        let end = u64::try_from(committed.offset.saturating_add(1)).unwrap_or(0);
        let entries = self.feed.log.read(next, end, READ_BYTES_MAX).await.map_err(io)?;
        let mut out = BytesMut::new();
        for e in &entries {
            if e.log_id.index != next && out.is_empty() {
                // Purged since the bounds were queried.
                return Ok(None);
            }
            let batch = entry::encode(e).map_err(|e| Status::internal(e.to_string()))?;
            out.extend_from_slice(&batch);
            self.at = types::position(Some(&e.log_id));
        }
        Ok((!out.is_empty()).then(|| out.freeze()))
    }

    async fn checkpoint_part(&mut self) -> Result<pb::Observation, Status> {
        let Some((file, pos)) = self.checkpoint.take() else {
            return Err(Status::internal("no checkpoint is being sent"));
        };
        let reading = tokio::task::spawn_blocking(move || {
            let part = file.read_part(pos, PART_BYTES)?;
            Ok((file, part))
        });
        let read: std::io::Result<_> =
            reading.await.map_err(|e| Status::internal(e.to_string()))?;
        let (file, bytes) = read.map_err(io)?;
        let pos = pos + bytes.len() as u64;
        let last = pos >= file.len;
        if last {
            self.at = file.position;
        } else {
            self.checkpoint = Some((file, pos));
        }
        let part = pb::CheckpointBytes { bytes, last };
        Ok(self.observation(Some(What::Checkpoint(part))))
    }
}
