//! The broker as transactions see it. Transactions start before the broker is put together, so that
//! it is set late; until then nothing is known.

use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use futures::future::{BoxFuture, FutureExt as _};

use crate::{
    base::{ErrorCode, Offset},
    controller::ClientError,
    coordinator::transaction::{
        ports::{Leader, MarkerSearch, TxnBroker},
        records::TopicPartition,
    },
    metadata::{Image, kept_markers::KeptMarker},
    pb::controller::submit_request::Command,
    replica::txn::TxnDecision,
    server::Broker,
};

const KEEP_MARKER_TIMEOUT: Duration = Duration::from_secs(5);

/// See the file's head.
#[derive(Debug, Default)]
pub(crate) struct LateBroker(OnceLock<Weak<Broker>>);

impl LateBroker {
    /// The broker is put together.
    pub(crate) fn is(&self, broker: &Arc<Broker>) {
        // It is set once.
        let _ = self.0.set(Arc::downgrade(broker));
    }

    pub(super) fn get(&self) -> Option<Arc<Broker>> {
        self.0.get().and_then(Weak::upgrade)
    }
}

impl TxnBroker for LateBroker {
    fn producer_id(&self) -> BoxFuture<'static, Result<i64, ErrorCode>> {
        let broker = self.get();
        async move {
            let broker = broker.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            broker.producer_ids.next(&broker).await
        }
        .boxed()
    }

    fn image(&self) -> Option<Arc<Image>> {
        self.get().map(|broker| broker.image())
    }

    fn keep_marker(&self, marker: KeptMarker) -> BoxFuture<'static, Result<(), ErrorCode>> {
        let (broker, command) = (self.get(), Command::KeepMarker(marker.into()));
        async move {
            let broker = broker.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            let reply = broker.controller.submit(command, KEEP_MARKER_TIMEOUT).await;
            let code = match reply {
                Ok(reply) => i16::try_from(reply.error).unwrap_or(-1),
                Err(ClientError::Incompatible(_)) => return Err(ErrorCode::UnsupportedVersion),
                Err(_) => return Err(ErrorCode::RequestTimedOut),
            };
            if code == 0 { Ok(()) } else { Err(ErrorCode::from_code(code)) }
        }
        .boxed()
    }

    fn leader_of(&self, (topic, partition): &TopicPartition, as_of: Offset) -> Leader {
        let Some(broker) = self.get() else { return Leader::Unknown };
        let image = broker.image();
        let found = image.topics().by_name(topic).and_then(|t| t.partition(*partition));
        let Some(found) = found else {
            return match image.position.offset >= as_of {
                true => Leader::Gone,
                false => Leader::Unknown,
            };
        };
        let node = found.leader.and_then(|l| image.brokers().get(l)).filter(|b| !b.fenced);
        let listener = &broker.settings.inter_broker_listener;
        match node.and_then(|n| Some((n.id, n.endpoint(listener)?))) {
            Some((node, at)) => Leader::At { node, host: Arc::clone(&at.host), port: at.port },
            None => Leader::Unknown,
        }
    }
}

impl MarkerSearch for LateBroker {
    fn lacks_marker(
        &self,
        partition: &TopicPartition,
        decision: TxnDecision,
    ) -> BoxFuture<'static, Result<bool, ErrorCode>> {
        let broker = self.get();
        let (topic, partition) = partition.clone();
        let search = tokio::task::spawn_blocking(move || {
            let broker = broker.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            let slot = broker.replicas.by_name(&topic, partition);
            let slot = slot.ok_or(ErrorCode::NotLeaderOrFollower)?;
            slot.lacks_marker(decision, broker.clock.now()).map_err(|rejection| rejection.code)
        });
        search.map(|found| found.unwrap_or(Err(ErrorCode::UnknownServerError))).boxed()
    }
}
