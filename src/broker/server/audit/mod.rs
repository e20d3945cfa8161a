//! The audit log of changes: one line for each resource of a request, written before the response is sent.
//! It works on frames, so it also covers denied requests and those that Kafka's controllers handle.

mod changes;
mod operations;

use std::{sync::Arc, time::Duration};

use bytes::BytesMut;
use futures::future::BoxFuture;
use tokio::runtime::Handle;

use self::changes::Audited;
use crate::{
    base::ErrorCode,
    config::jaas::Secret,
    metadata::Image,
    security::audit::sanitize,
    server::{
        context::{Admin, Caller},
        dispatch::{Outcome, settled},
    },
    telemetry,
    wire::{Chunk, Reader, frame},
};

pub(super) use self::changes::describe_topic;

/// The audited requests, by the names of their APIs.
pub(super) mod requests {
    pub(in crate::server) use crate::wire::{
        api::{
            acls::{CreateAclsRequest as CreateAcls, DeleteAclsRequest as DeleteAcls},
            cluster::{
                AlterReplicaLogDirsRequest as AlterReplicaLogDirs,
                UnregisterBrokerRequest as UnregisterBroker,
                UnregisterControllerRequest as UnregisterController,
                UpdateFeaturesRequest as UpdateFeatures,
            },
            configs::{
                AlterConfigsRequest as AlterConfigs,
                IncrementalAlterConfigsRequest as IncrementalAlterConfigs,
            },
            group_offsets::OffsetDeleteRequest as OffsetDelete,
            groups::DeleteGroupsRequest as DeleteGroups,
            offsets::DeleteRecordsRequest as DeleteRecords,
            partitions::{
                AlterPartitionReassignmentsRequest as AlterPartitionReassignments,
                ElectLeadersRequest as ElectLeaders,
            },
            quorum::{
                AddRaftVoterRequest as AddRaftVoter, RemoveRaftVoterRequest as RemoveRaftVoter,
            },
            quotas::AlterClientQuotasRequest as AlterClientQuotas,
            sasl::AlterUserScramCredentialsRequest as AlterUserScramCredentials,
            share_groups::{
                AlterShareGroupOffsetsRequest as AlterShareGroupOffsets,
                DeleteShareGroupOffsetsRequest as DeleteShareGroupOffsets,
            },
            tokens::{
                CreateDelegationTokenRequest as CreateDelegationToken,
                ExpireDelegationTokenRequest as ExpireDelegationToken,
                RenewDelegationTokenRequest as RenewDelegationToken,
            },
            topics::{
                CreatePartitionsRequest as CreatePartitions, CreateTopicsRequest as CreateTopics,
                DeleteTopicsRequest as DeleteTopics,
            },
            txn::WriteTxnMarkersRequest as WriteTxnMarkers,
        },
        manage::ManageRequest as VltavaManage,
        scrub::ScrubRequest as VltavaScrub,
        tier::TierRequest as VltavaTier,
    };
}

/// [`begin`] for one API.
pub(super) type Begin = fn(&dyn Admin, &Caller, &Reader<'_>) -> Option<Pending>;

/// Begins the audit of a request; `None` if it changes nothing that is audited.
pub(super) fn begin<R: Audited>(
    node: &dyn Admin,
    caller: &Caller,
    body: &Reader<'_>,
) -> Option<Pending> {
    if R::is_routine(node, caller) { None } else { Pending::decode::<R>(node, caller, body) }
}

/// How long the outcome of a change is awaited after its client has disconnected.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(30);

/// Logs one change. Without a `caller` the broker made it for itself. `codes` is empty if the outcome is
/// unknown, and has several if the request named the resource twice. `detail` is sanitized already.
pub(super) fn log_change(
    caller: Option<&Caller>,
    operation: &str,
    resource: &str,
    detail: &str,
    codes: &[ErrorCode],
) {
    use ErrorCode::{NotController, RequestTimedOut, UnknownServerError};
    let name = |code: &ErrorCode| if *code == ErrorCode::None { "SUCCESS" } else { code.name() };
    let outcome = match codes {
        [] => "UNKNOWN".to_owned(),
        _ => codes.iter().map(name).collect::<Vec<_>>().join(","),
    };
    macro_rules! emit {
        ($target:expr, $detail:expr) => {
            tracing::info!(
                target: $target,
                operation,
                resource = sanitize(resource),
                outcome,
                principal = caller.map(|c| sanitize(&c.principal.to_string())),
                address = caller.map(|c| c.host.trim_start_matches('/')),
                listener = caller.map(|c| &*c.listener),
                client_id = caller.map(|c| sanitize(&c.client_id)),
                detail = (!detail.is_empty()).then_some($detail),
                "Audit"
            )
        };
    }
    let may_have_applied = [ErrorCode::None, RequestTimedOut, NotController, UnknownServerError];
    if codes.is_empty() || codes.iter().any(|code| may_have_applied.contains(code)) {
        emit!(telemetry::AUDIT_CHANGES, detail);
    } else {
        // Any client can cause these, so their length and rate are limited.
        emit!(telemetry::AUDIT_REJECTED, sanitize(detail));
    }
}

/// Awaits `work`, which goes on for a while if the result is dropped: a client must not be able to hide a
/// change by disconnecting. It is not spawned at once, which would reorder pipelined requests.
pub(super) fn outlive_client<T: Default + Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, T> {
    struct Unfinished<T: Send + 'static>(Option<BoxFuture<'static, T>>);
    impl<T: Send + 'static> Drop for Unfinished<T> {
        fn drop(&mut self) {
            if let (Some(work), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
                runtime.spawn(async move { tokio::time::timeout(ORPHAN_TIMEOUT, work).await });
            }
        }
    }
    let mut unfinished = Unfinished(Some(Box::pin(work)));
    Box::pin(async move {
        let Some(work) = &mut unfinished.0 else { return T::default() };
        let result = work.await;
        unfinished.0 = None;
        drop(unfinished);
        result
    })
}

/// What the lines of one request share.
pub(super) struct Context {
    caller: Caller,
    operation: &'static str,
    /// From before the change, so that it still has the topics and tokens that are deleted.
    image: Arc<Image>,
    token_key: Option<Secret>,
}

impl Context {
    fn log(&self, resource: &str, detail: &str, codes: &[ErrorCode]) {
        log_change(Some(&self.caller), self.operation, resource, detail, codes);
    }
}

/// Logs a request, given the frame of its response.
type Logger = Box<dyn FnOnce(&[Chunk]) + Send>;

/// A request whose lines are still to be written. Dropping it logs an unknown outcome.
pub(super) struct Pending(Option<Logger>);

impl Pending {
    fn decode<R: Audited>(node: &dyn Admin, caller: &Caller, body: &Reader<'_>) -> Option<Self> {
        let request = R::decode(&mut body.clone(), caller.version).ok().filter(R::is_change)?;
        let context = Context {
            caller: caller.clone(),
            operation: R::KEY.name(),
            image: node.image(),
            token_key: node.settings().token_key(),
        };
        Some(Self(Some(Box::new(move |chunks| {
            let mut frame = BytesMut::new();
            for chunk in chunks {
                if let Chunk::Bytes(bytes) = chunk {
                    frame.extend_from_slice(bytes);
                }
            }
            let body = frame.split_off(size_of::<i32>().min(frame.len())).freeze();
            let response = frame::decode_response(&body, context.caller.version).ok();
            request.log(response.as_ref().map(|(_, response)| response), &context);
        }))))
    }

    fn log(&mut self, response: &[Chunk]) {
        if let Some(log) = self.0.take() {
            log(response);
        }
    }

    /// The same outcome, logged once it is known.
    pub(super) fn watch(mut self, outcome: Outcome) -> Outcome {
        if let Outcome::Ready(chunks) = &outcome {
            self.log(chunks);
            return outcome;
        }
        Outcome::Later(outlive_client(async move {
            let chunks = settled(outcome).await.chunks;
            self.log(&chunks);
            chunks
        }))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.log(&[]);
    }
}
