//! Membership of a consumer group, with either protocol. A task (`driver`) talks to the
//! coordinator whatever the consumer does; this file is the consumer's side of it.
//!
//! * `settings`: the properties, and the choice of the protocol.
//! * `classic`, `consumer`: the state machines of the two protocols. `handover` is part of both.
//! * `assignors`, `embedded`: a classic leader's assignment, and its encoding.
//! * `offsets`: the requests for committed offsets.

mod assignors;
mod classic;
mod consumer;
mod driver;
mod embedded;
mod handover;
mod offsets;
mod settings;

use std::{collections::BTreeSet, time::Duration};

use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
};

pub(crate) use self::{
    handover::{Change, Owned},
    offsets::Offsets,
    settings::Settings,
};
use crate::{ClientError, Partition, cluster::Cluster, pattern::TopicPattern};

/// What a consumer subscribes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Topics {
    Named(Vec<String>),
    /// A regular expression for whole names, in Java's or RE2's syntax.
    Matching(String),
}

#[derive(Debug)]
enum Selection {
    Named(BTreeSet<String>),
    Matching(TopicPattern),
}

/// The result of one attempt.
pub(crate) type Reply<T> = oneshot::Receiver<Result<T, ClientError>>;

#[derive(Debug)]
enum Command {
    /// The consumer has applied the oldest change.
    Applied,
    Commit(Offsets, oneshot::Sender<Result<(), ClientError>>),
    FetchOffsets(Vec<Partition>, oneshot::Sender<Result<Offsets, ClientError>>),
}

/// Sends requests to the group's coordinator, through the member's task.
#[derive(Debug, Clone)]
pub(crate) struct Coordinator(mpsc::UnboundedSender<Command>);

impl Coordinator {
    /// Starts one attempt to commit.
    pub(crate) fn start_commit(&self, offsets: Offsets) -> Reply<()> {
        let (sender, reply) = oneshot::channel();
        let _ = self.0.send(Command::Commit(offsets, sender));
        reply
    }

    /// Commits, and retries for `timeout`.
    ///
    /// # Errors
    /// The coordinator's rejection, or `TimedOut` with the last cause.
    pub(crate) async fn commit(
        &self,
        offsets: &Offsets,
        timeout: Duration,
        backoff: Duration,
    ) -> Result<(), ClientError> {
        let mut last = "the coordinator did not respond".to_owned();
        let attempts = async {
            loop {
                match receive(self.start_commit(offsets.clone())).await {
                    Err(e) if e.is_retriable() => last = e.to_string(),
                    done => return done,
                }
                tokio::time::sleep(backoff).await;
            }
        };
        tokio::time::timeout(timeout, attempts).await.unwrap_or_else(|_| {
            let ms = timeout.as_millis();
            Err(ClientError::TimedOut(format!("Failed to commit offsets within {ms} ms: {last}")))
        })
    }

    /// One attempt to fetch the committed offsets of those partitions that have one.
    ///
    /// # Errors
    /// `Network`, `Rejected`.
    pub(crate) async fn committed(&self, of: Vec<Partition>) -> Result<Offsets, ClientError> {
        let (sender, reply) = oneshot::channel();
        let _ = self.0.send(Command::FetchOffsets(of, sender));
        receive(reply).await
    }
}

async fn receive<T>(reply: Reply<T>) -> Result<T, ClientError> {
    reply.await.map_err(|_| ClientError::Usage("the consumer has left its group".to_owned()))?
}

/// The consumer's side of its membership. Dropping it leaves the group in the background.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) coordinator: Coordinator,
    changes: mpsc::UnboundedReceiver<Result<Change, ClientError>>,
    obstacle: watch::Receiver<Option<ClientError>>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Membership {
    /// Starts to join.
    ///
    /// # Errors
    /// `Usage`: the pattern is invalid.
    pub(crate) fn join(
        cluster: Cluster,
        settings: Settings,
        topics: Topics,
    ) -> Result<Self, ClientError> {
        let selection = match topics {
            Topics::Named(names) => Selection::Named(names.into_iter().collect()),
            Topics::Matching(text) => {
                Selection::Matching(TopicPattern::parse(&text).map_err(ClientError::Usage)?)
            }
        };
        // Each side waits for the other's replies, which bounds both queues.
        let (commands, received) = mpsc::unbounded_channel();
        let (sender, changes) = mpsc::unbounded_channel();
        let (stop, stopped) = oneshot::channel();
        let driver = driver::Driver::new(cluster, settings, selection, sender);
        let obstacle = driver.obstacle.subscribe();
        let task = tokio::spawn(Box::pin(driver.run(received, stopped)));
        Ok(Self { coordinator: Coordinator(commands), changes, obstacle, stop, task })
    }

    /// The next change, to be confirmed by [`Self::confirm`]. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The member cannot stay in the group.
    pub(crate) async fn next_change(&mut self) -> Result<Change, ClientError> {
        match self.changes.recv().await {
            Some(change) => change,
            None => Err(ClientError::Usage("the group membership has ended".to_owned())),
        }
    }

    pub(crate) fn confirm(&self) {
        let _ = self.coordinator.0.send(Command::Applied);
    }

    /// Why the member is not in its group at the moment.
    pub(crate) fn obstacle(&self) -> Option<ClientError> {
        self.obstacle.borrow().clone()
    }

    /// Leaves the group, also in the middle of a rebalance.
    pub(crate) async fn leave(self) {
        let _ = self.stop.send(());
        let _ = self.task.await;
    }
}
