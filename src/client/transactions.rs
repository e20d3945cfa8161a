//! What a transactional producer says to its coordinator (`TransactionManager`), as every Kafka since
//! 0.11 understands it. Uses `cluster`, `connection`.

use std::time::Duration;

use tokio::time::Instant;

use super::{
    ClientError, Partition,
    batches::Identity,
    cluster::{Cluster, KeyType},
    connection::Connection,
};
use crate::{
    base::{Backoff, ErrorCode},
    wire::{
        Request,
        api::{
            cluster::InitProducerIdRequest,
            txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, EndTxnRequest},
        },
    },
};

/// Later versions are of brokers that add partitions themselves.
const ADD_PARTITIONS_MAX: i16 = 3;
/// Later versions give the producer a new epoch with each transaction.
const END_MAX: i16 = 4;

/// The conversation with the coordinator of one transactional id.
#[derive(Debug)]
pub(super) struct Coordinator {
    cluster: Cluster,
    id: String,
    timeout: Duration,
    open: Option<Connection>,
}

impl Coordinator {
    /// `timeout`: how long each request may take.
    pub(super) fn new(cluster: Cluster, id: String, timeout: Duration) -> Self {
        Self { cluster, id, timeout, open: None }
    }

    /// Ends what an earlier producer of this id left open, and fences it.
    ///
    /// # Errors
    /// `TimedOut`, `Rejected`.
    pub(super) async fn init(
        &mut self,
        transaction_timeout: Duration,
    ) -> Result<Identity, ClientError> {
        let ms = i32::try_from(transaction_timeout.as_millis()).unwrap_or(i32::MAX);
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: ms,
            ..InitProducerIdRequest::default()
        };
        let response = self.call(&request, i16::MAX, |response| response.error_code).await?;
        let (id, epoch) = (response.producer_id, response.producer_epoch);
        Ok(Identity { id, epoch, transactional: true })
    }

    /// Makes `partition` part of the open transaction.
    ///
    /// # Errors
    /// `TimedOut`, `Rejected`.
    pub(super) async fn add(
        &mut self,
        who: Identity,
        partition: &Partition,
    ) -> Result<(), ClientError> {
        let (name, partitions) = ((*partition.0).to_owned(), vec![partition.1]);
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: who.id,
            v3_and_below_producer_epoch: who.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name, partitions }],
            ..AddPartitionsToTxnRequest::default()
        };
        self.call(&request, ADD_PARTITIONS_MAX, |response| {
            let topics = response.results_by_topic_v3_and_below.iter();
            let mut all = topics.flat_map(|t| &t.results_by_partition);
            all.next().map_or(ErrorCode::None, |p| p.partition_error_code)
        })
        .await
        .map(|_| ())
    }

    /// Commits the open transaction.
    ///
    /// # Errors
    /// `TimedOut`, `Rejected`.
    pub(super) async fn commit(&mut self, who: Identity) -> Result<(), ClientError> {
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: who.id,
            producer_epoch: who.epoch,
            committed: true,
        };
        self.call(&request, END_MAX, |response| response.error_code).await.map(|_| ())
    }

    /// Calls the coordinator until the request succeeds, fails or times out.
    async fn call<R: Request>(
        &mut self,
        request: &R,
        max: i16,
        code: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, ClientError> {
        let deadline = Instant::now() + self.timeout;
        // The coordinator is still writing the end of the last transaction.
        let mut wait = Duration::from_millis(5);
        let mut backoff = Backoff::new(wait * 2, self.cluster.common.retry_backoff);
        loop {
            let last = match self.attempt(request, max).await {
                Ok(response) => match ClientError::check(code(&response), None) {
                    Ok(()) => return Ok(response),
                    Err(e) => e,
                },
                Err(e) => e,
            };
            let busy = ErrorCode::ConcurrentTransactions;
            if !matches!(&last, ClientError::Rejected { code, .. } if *code == busy) {
                if !last.is_retriable() {
                    return Err(last);
                }
                self.open = None;
            }
            if Instant::now() + wait >= deadline {
                let text = format!("{} for {} timed out: {last}", R::KEY, self.id);
                return Err(ClientError::TimedOut(text));
            }
            tokio::time::sleep(wait).await;
            wait = backoff.next_delay();
        }
    }

    async fn attempt<R: Request>(
        &mut self,
        request: &R,
        max: i16,
    ) -> Result<R::Response, ClientError> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.cluster.connect_coordinator(KeyType::Transaction, &self.id).await?,
        };
        let response = open.call_up_to(request, max).await?;
        self.open = Some(open);
        Ok(response)
    }
}
