//! A broker's connection to the controller breaks between a commit and its response.

use std::{net::SocketAddr, sync::Arc};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy, copy_bidirectional},
    net::{TcpListener, TcpStream},
};
use vltava_app::{
    base::{ErrorCode, NodeId},
    controller::{
        ControllerClient,
        command::{SubmitBody, SubmitCommand},
    },
    pb::controller as pb,
    quorum::{LogPolicy, MetadataSource},
};

use crate::cluster::{Cluster, LONG, timeouts};

/// Relays one connection, and breaks it instead of relaying a response once `is_done`.
async fn relay_until(front: &TcpListener, back: SocketAddr, is_done: impl Fn() -> bool) {
    let (mut from_client, mut to_client) = front.accept().await.unwrap().0.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(back).await.unwrap().into_split();
    let responses = async {
        let mut buffer = [0u8; 1024];
        loop {
            let count = from_server.read(&mut buffer).await.unwrap();
            if count == 0 || is_done() {
                return;
            }
            to_client.write_all(&buffer[..count]).await.unwrap();
        }
    };
    tokio::select! {
        _ = copy(&mut from_client, &mut to_server) => {}
        () = responses => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_response_does_not_turn_a_success_into_an_error() {
    let (cluster, mut listeners) = Cluster::of(1, LogPolicy::default()).await;
    let front = listeners.remove(0);
    let back = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = back.local_addr().unwrap();
    let member = cluster.controller(1, back).await;
    let source: Arc<dyn MetadataSource> = Arc::clone(&member.quorum) as _;
    let client = ControllerClient::new(Arc::clone(&source), timeouts());

    let proxy = tokio::spawn(async move {
        // The registration loses its response, and so does its removal.
        let is_registered = || source.image().brokers().get(NodeId(7)).is_some();
        relay_until(&front, address, is_registered).await;
        relay_until(&front, address, || !is_registered()).await;
        loop {
            let mut broker = front.accept().await.unwrap().0;
            let mut controller = TcpStream::connect(address).await.unwrap();
            _ = copy_bidirectional(&mut broker, &mut controller).await;
        }
    });

    let register = SubmitCommand::RegisterBroker(pb::RegisterBroker {
        broker_id: 7,
        cluster_id: "cluster".into(),
        incarnation_id: vec![50u8; 16].into(),
        features: vec![pb::FeatureRange { name: "metadata.version".into(), min: 7, max: 30 }],
        log_dirs: vec![vec![200u8; 16].into()],
        previous_broker_epoch: -1,
        ..Default::default()
    });
    let reply = client.submit(register, LONG).await.unwrap();
    let Some(SubmitBody::RegisterBroker(body)) = &reply.reply else { panic!("{reply:?}") };
    assert_eq!(body.error, 0, "{body:?}");

    for expected in [ErrorCode::None, ErrorCode::BrokerIdNotRegistered] {
        let unregister = SubmitCommand::UnregisterBroker(pb::UnregisterBroker { broker_id: 7 });
        let reply = client.submit(unregister, LONG).await.unwrap();
        let Some(SubmitBody::UnregisterBroker(body)) = &reply.reply else { panic!("{reply:?}") };
        assert_eq!(body.error, i32::from(expected.code()), "{body:?}");
    }

    proxy.abort();
    member.stop().await;
}
