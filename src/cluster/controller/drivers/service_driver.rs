//! The gRPC service of the controller listener: commands and broker heartbeats, put to this node's
//! controller; a heartbeat stream that ends is looked after (`lines_driver`). Uses `base`, `pb`,
//! `quorum`.

use std::pin::Pin;

use futures::Stream;
use tonic::{Request, Response, Status, Streaming, service::Routes};

use super::{core_driver::ControllerHandle, lines_driver, release_driver};
use crate::{
    base::{ErrorCode, NodeId, Uuid, limits::COMMAND_BYTES_MAX},
    pb::controller::{self as pb, controller_server},
};

/// Adds the controller's service to the routes of the controller listener.
#[must_use]
pub fn add_to(routes: Routes, controller: ControllerHandle) -> Routes {
    let service = controller_server::ControllerServer::new(ControllerService { controller })
        .max_decoding_message_size(COMMAND_BYTES_MAX)
        .max_encoding_message_size(COMMAND_BYTES_MAX);
    routes.add_service(service)
}

/// The reply to `request`; `None` if this version does not know its command.
pub async fn respond(
    controller: &ControllerHandle,
    request: pb::SubmitRequest,
) -> Option<pb::SubmitReply> {
    let request_id = <[u8; 16]>::try_from(&request.request_id[..]).ok().map(Uuid);
    let command = request.command?;
    Some(match request_id {
        Some(request_id) => controller.submit_once(request_id, command).await,
        None => release_driver::reject_command(controller, command).await,
    })
}

struct ControllerService {
    controller: ControllerHandle,
}

type Replies = Pin<Box<dyn Stream<Item = Result<pb::HeartbeatReply, Status>> + Send>>;

#[tonic::async_trait]
impl controller_server::Controller for ControllerService {
    async fn submit(
        &self,
        request: Request<pb::SubmitRequest>,
    ) -> Result<Response<pb::SubmitReply>, Status> {
        crate::quorum::reject_presumed_voter(&request)?;
        self.controller.peer_check().check_cluster(request.metadata())?;
        let reply = respond(&self.controller, request.into_inner()).await;
        reply.map(Response::new).ok_or_else(|| Status::unimplemented("unknown command"))
    }

    type HeartbeatStream = Replies;

    async fn heartbeat(
        &self,
        request: Request<Streaming<pb::HeartbeatRequest>>,
    ) -> Result<Response<Replies>, Status> {
        crate::quorum::reject_presumed_voter(&request)?;
        self.controller.peer_check().check_cluster(request.metadata())?;
        let line = Line {
            controller: self.controller.clone(),
            heartbeats: request.into_inner(),
            number: self.controller.lines().number(),
            sender: None,
        };
        let replies = futures::stream::unfold(Some(line), |line| async move {
            let mut line = line?;
            let reply = line.next().await?;
            Some((Ok(reply), Some(line)))
        });
        Ok(Response::new(Box::pin(replies)))
    }
}

/// One stream of heartbeats.
struct Line {
    controller: ControllerHandle,
    heartbeats: Streaming<pb::HeartbeatRequest>,
    number: u64,
    /// Who was heard last, in which epoch, and whether it was let go.
    sender: Option<(NodeId, i64, bool)>,
}

impl Line {
    async fn next(&mut self) -> Option<pb::HeartbeatReply> {
        let request = self.heartbeats.message().await.ok().flatten()?;
        // Every release since 0.6.0 sets it.
        if !request.confirms_reverts {
            return release_driver::reject_heartbeat(&self.controller, &request);
        }

        let (broker, epoch) = (NodeId(request.broker_id), request.broker_epoch);
        let reply = self.controller.heartbeat(request).await;
        if reply.error == i32::from(ErrorCode::None.code()) {
            self.controller.lines().record_heartbeat(broker, epoch, self.number);
            self.sender = Some((broker, epoch, reply.should_shut_down));
        }
        Some(reply)
    }
}

/// However the stream ends: the transport drops one whose connection is lost without another word.
impl Drop for Line {
    fn drop(&mut self) {
        let Some((broker, epoch, let_go)) = self.sender.take() else { return };
        let lost = self.controller.lines().ended(broker, self.number) && !let_go;
        if lost && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            // It ends with the session at the latest, and holds nothing that a shutdown waits for.
            runtime.spawn(lines_driver::lost(self.controller.clone(), broker, epoch));
        }
    }
}
