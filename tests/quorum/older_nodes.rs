//! Are nodes from before 0.6.0 kept apart from this release, without harm to those that run?

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming, transport::Channel};
use vltava_app::{
    base::{ErrorCode, NodeId},
    controller::{
        ControllerClient, await_older_controller,
        command::{SubmitBody, SubmitCommand},
    },
    pb::{
        controller::{self as pb, controller_client, controller_server},
        quorum::{LogId, VoteRequest, raft_client::RaftClient},
    },
    quorum::{LogPolicy, MetadataSource as _, serve},
};

use crate::cluster::{Cluster, LONG, Member, leader, timeouts};

/// The only controller, and a channel that adds none of this release's headers.
async fn active_controller() -> (Cluster, Member, Channel) {
    let (cluster, mut listeners) = Cluster::of(1, LogPolicy::default()).await;
    let member = cluster.controller(1, listeners.remove(0)).await;
    let status = SubmitCommand::Manage(pb::Manage::default());
    client(&member).submit(status, LONG).await.unwrap();

    let address = format!("http://{}", cluster.voters[0].authority());
    let channel = Channel::from_shared(address).unwrap().connect().await.unwrap();
    (cluster, member, channel)
}

fn client(member: &Member) -> ControllerClient {
    ControllerClient::new(Arc::clone(&member.quorum) as _, timeouts())
}

fn features(names: &[&str]) -> Vec<pb::FeatureRange> {
    let range = |name: &&str| pb::FeatureRange { name: (*name).to_owned(), min: 0, max: 30 };
    names.iter().map(range).collect()
}

fn register_broker() -> SubmitCommand {
    SubmitCommand::RegisterBroker(pb::RegisterBroker {
        broker_id: 7,
        cluster_id: "cluster".into(),
        incarnation_id: vec![50u8; 16].into(),
        features: features(&["metadata.version"]),
        log_dirs: vec![vec![200u8; 16].into()],
        previous_broker_epoch: -1,
        ..Default::default()
    })
}

fn register_controller(release: &str) -> SubmitCommand {
    let release = format!("vltava.release.{release}");
    SubmitCommand::RegisterController(pb::RegisterController {
        controller_id: 2,
        incarnation_id: vec![51u8; 16].into(),
        features: features(&["metadata.version", "vltava.records.version", &release]),
        ..Default::default()
    })
}

/// Submits `command` without a request id, and returns why it was rejected.
async fn submit_as_older(channel: &Channel, command: SubmitCommand) -> String {
    let request = pb::SubmitRequest { command: Some(command), ..Default::default() };
    let mut client = controller_client::ControllerClient::new(channel.clone());
    let reply = client.submit(request).await.unwrap().into_inner();
    assert_eq!(reply.error, i32::from(ErrorCode::UnsupportedVersion.code()));
    reply.error_message.unwrap()
}

async fn beat(channel: &Channel, request: pb::HeartbeatRequest) -> Option<pb::HeartbeatReply> {
    let mut client = controller_client::ControllerClient::new(channel.clone());
    let requests = stream::iter([request]).chain(stream::pending());
    client.heartbeat(requests).await.unwrap().into_inner().message().await.ok().flatten()
}

#[track_caller]
fn assert_explains(text: &str, node: &str) {
    for part in [node, "older than 0.6.0", "with all nodes stopped"] {
        assert!(text.contains(part), "no {part:?} in {text:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_broker_cannot_register() {
    let (_cluster, member, channel) = active_controller().await;

    assert_explains(&submit_as_older(&channel, register_broker()).await, "Broker 7");
    assert!(member.quorum.image().brokers().get(NodeId(7)).is_none());
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_controller_gets_no_vote_until_it_is_upgraded() {
    let (_cluster, member, channel) = active_controller().await;
    // The request is empty, so one that is admitted fails for that.
    let pre_vote = async |release: Option<&str>| {
        let mut request = Request::new(VoteRequest::default());
        request.metadata_mut().insert("vltava-node-id", 2_i32.into());
        if let Some(release) = release {
            request.metadata_mut().insert("vltava-release", release.parse().unwrap());
        }
        RaftClient::new(channel.clone()).pre_vote(request).await.unwrap_err()
    };

    let rejection = submit_as_older(&channel, register_controller("0.5.0")).await;
    assert_explains(&rejection, "Controller 2");
    assert_explains(pre_vote(None).await.message(), "Controller 2");

    // After an upgrade with all nodes stopped, the registration is stale.
    assert_eq!(pre_vote(Some("0.7.0")).await.code(), tonic::Code::InvalidArgument);

    // So is that of a candidate with entries that this member, which has followed nobody, lacks.
    let last_log_id = Some(LogId { term: 1, index: 1 << 40 });
    let mut ahead = Request::new(VoteRequest { last_log_id, ..Default::default() });
    ahead.metadata_mut().insert("vltava-node-id", 2_i32.into());
    let admitted = RaftClient::new(channel.clone()).pre_vote(ahead).await.unwrap_err();
    assert_eq!(admitted.code(), tonic::Code::InvalidArgument);

    client(&member).submit(register_controller("0.6.0"), LONG).await.unwrap();
    assert_eq!(pre_vote(None).await.code(), tonic::Code::InvalidArgument);
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_controller_stops_for_an_older_broker_only_if_that_serves_clients() {
    let (_cluster, member, channel) = active_controller().await;
    let mut failed = member.controller.as_ref().unwrap().0.failed();
    let reply = client(&member).submit(register_broker(), LONG).await.unwrap();
    let Some(SubmitBody::RegisterBroker(registered)) = &reply.reply else { panic!("{reply:?}") };
    let heartbeat = |confirms_reverts| pb::HeartbeatRequest {
        broker_id: 7,
        broker_epoch: registered.broker_epoch,
        metadata_offset: registered.broker_epoch,
        confirms_reverts,
        ..Default::default()
    };

    let of_fenced = beat(&channel, heartbeat(false)).await.unwrap();
    assert_eq!(of_fenced.error, i32::from(ErrorCode::StaleBrokerEpoch.code()));
    assert!(!beat(&channel, heartbeat(true)).await.unwrap().is_fenced);
    assert!(failed.borrow().is_none());

    assert_eq!(beat(&channel, heartbeat(false)).await, None);
    let why = timeout(LONG, failed.wait_for(Option::is_some)).await.unwrap().unwrap().clone();
    assert_explains(&why.unwrap(), "broker 7");
    assert!(member.quorum.image().brokers().is_active(NodeId(7)));
    member.stop().await;
}

/// Responds as 0.5.0 does to an action that it does not know.
struct OlderController;

#[tonic::async_trait]
impl controller_server::Controller for OlderController {
    async fn submit(
        &self,
        _: Request<pb::SubmitRequest>,
    ) -> Result<Response<pb::SubmitReply>, Status> {
        let error = ErrorCode::InvalidRequest.code().into();
        Ok(Response::new(pb::SubmitReply { error, ..Default::default() }))
    }

    type HeartbeatStream = stream::Empty<Result<pb::HeartbeatReply, Status>>;

    async fn heartbeat(
        &self,
        _: Request<Streaming<pb::HeartbeatRequest>>,
    ) -> Result<Response<Self::HeartbeatStream>, Status> {
        Ok(Response::new(stream::empty()))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_stops_only_under_an_older_active_controller() {
    let (_current, member, _) = active_controller().await;
    let check = await_older_controller(client(&member));
    assert!(timeout(Duration::from_millis(500), check).await.is_err());
    member.stop().await;

    let (cluster, mut listeners) = Cluster::of(1, LogPolicy::default()).await;
    let quorum = Arc::new(cluster.open(1).await.unwrap());
    let older = controller_server::ControllerServer::new(OlderController);
    let routes = quorum.routes().add_service(older);
    let listener = serve(listeners.remove(0), None, None, routes, Arc::new(|_, _| {})).unwrap();
    let members = [Member { quorum, listener, controller: None }];
    leader(&members).await;

    let why = timeout(LONG, await_older_controller(client(&members[0]))).await.unwrap();
    assert_explains(&why, "the active controller, node 1,");
    let [member] = members;
    member.stop().await;
}
