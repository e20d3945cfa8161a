//! A client's connection through the proxy.
//!
//! It handles one request at a time, as Kafka does. So responses stay in order, a connection holds
//! one request and its response at most, and the requests behind a lost response take no effect.

use std::{io, sync::Arc};

use bytes::{Buf, Bytes};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::sleep,
};

use super::{
    Faults,
    apis::{Selection, Target, named},
    rules::{Action, Claim, Filter},
};
use crate::{
    base::{ErrorCode, Uuid},
    cli::dev::relay,
    wire::{
        ApiKey, Chunk, EncodeError, Message, Reader, RequestHeader,
        api::{
            cluster, consumer_groups, fetch, group_offsets, groups, metadata::MetadataResponse,
            produce, share_groups, txn,
        },
        codec::to_bytes,
        frame,
    },
};

/// What the client gets for a request.
enum Outcome {
    Response(Bytes),
    /// For `acks=0`.
    Nothing,
    Disconnect,
}

/// The node's side of a client's connection.
struct Upstream {
    node: TcpStream,
    faults: Arc<Faults>,
}

/// Serves a client until it, the node at `port` or a rule ends the connection.
pub(in crate::cli::dev) async fn serve(
    mut client: TcpStream,
    port: u16,
    request_bytes_max: usize,
    faults: Arc<Faults>,
) -> io::Result<()> {
    let mut upstream = Upstream { node: relay::connect(port).await?, faults };
    loop {
        let request = tokio::select! {
            request = read_frame(&mut client, request_bytes_max) => request?,
            // A node sends nothing unasked, so this is the end of its connection.
            _ = upstream.node.read_u8() => return Ok(()),
        };
        match upstream.handle(&request).await? {
            Outcome::Response(response) => write_frame(&mut client, &response).await?,
            Outcome::Nothing => {}
            Outcome::Disconnect => return Ok(()),
        }
    }
}

/// One list gives both what a rule may name and what the proxy intercepts.
macro_rules! apis {
    ($($request:ty,)*) => {
        pub(super) const APIS: &[(ApiKey, &[Filter])] =
            &[$((<$request>::KEY, <$request>::FILTERS)),*];

        impl Upstream {
            /// What cannot be decoded, such as a bare SASL token, is for the node to judge.
            async fn handle(&mut self, bytes: &Bytes) -> io::Result<Outcome> {
                let mut body = Reader::new(bytes);
                let Ok(header) = frame::decode_request_header(&mut body) else {
                    return self.forward(bytes, true).await;
                };
                $(if header.api() == Some(<$request>::KEY)
                    && let Ok(request) = <$request>::decode(&mut body, header.version)
                {
                    return Box::pin(self.intercept(&header, request, bytes.clone())).await;
                })*

                let response = self.call(bytes).await?;
                if header.api() == Some(ApiKey::Metadata) {
                    self.learn_topics(decode(&response, &header)?);
                }
                Ok(Outcome::Response(response))
            }
        }
    };
}

apis! {
    produce::ProduceRequest,
    fetch::FetchRequest,
    group_offsets::OffsetCommitRequest,
    groups::JoinGroupRequest,
    groups::SyncGroupRequest,
    groups::HeartbeatRequest,
    consumer_groups::ConsumerGroupHeartbeatRequest,
    share_groups::ShareGroupHeartbeatRequest,
    cluster::InitProducerIdRequest,
    txn::TxnOffsetCommitRequest,
    txn::EndTxnRequest,
}

impl Upstream {
    async fn intercept<R: Target>(
        &mut self,
        header: &RequestHeader,
        mut request: R,
        mut bytes: Bytes,
    ) -> io::Result<Outcome> {
        if request.adapt() {
            bytes = encode_request(&request, header)?;
        }
        let Some(claim) = self.claim(header, &request) else {
            return self.forward(&bytes, request.has_response()).await;
        };

        let faults = Arc::clone(&self.faults);
        let selected = |name: &str, id: Uuid| {
            claim.topic.as_ref().is_none_or(|topic| topic == faults.rules().topic_name(name, id))
        };
        match claim.action {
            Action::Fail(error) => {
                faults.rules().settle(&claim, true);
                self.fail(header, request, &selected, error).await
            }
            Action::Delay(delay) => {
                faults.rules().settle(&claim, true);
                tokio::select! {
                    () = sleep(delay) => self.forward(&bytes, request.has_response()).await,
                    () = faults.cleared.notified() => Ok(Outcome::Disconnect),
                }
            }
            Action::LoseResponse => {
                // An error such as that of a coordinator that still loads must not use the rule up.
                let response = self.call(&bytes).await;
                let decoded = response.as_ref().ok().and_then(|bytes| decode(bytes, header).ok());
                let took_effect = decoded.is_some_and(|body| R::took_effect(&body, &selected));
                match faults.rules().settle(&claim, took_effect) {
                    true => Ok(Outcome::Disconnect),
                    false => response.map(Outcome::Response),
                }
            }
        }
    }

    fn claim<R: Target>(&self, header: &RequestHeader, request: &R) -> Option<Claim> {
        let mut rules = self.faults.rules();
        let mut names = request.names();
        for (name, id) in request.topics() {
            names.push((Filter::Topic, rules.topic_name(name, id).to_owned()));
        }
        names.extend(named(Filter::Client, header.client_id.clone()));

        rules.claim(R::KEY, &names, request.has_response())
    }

    /// Fails the selected topics. A client may have batched others with them, which go to the node.
    async fn fail<R: Target>(
        &mut self,
        header: &RequestHeader,
        mut request: R,
        selected: Selection<'_>,
        error: ErrorCode,
    ) -> io::Result<Outcome> {
        let mut response = request.reject(selected, error);
        if !request.topics().is_empty() {
            let rest = encode_request(&request, header)?;
            if let Outcome::Response(bytes) = self.forward(&rest, request.has_response()).await? {
                let rejected = std::mem::replace(&mut response, decode(&bytes, header)?);
                R::merge(&mut response, rejected);
            }
        }

        // That is how Kafka reports an error for acks=0.
        if !request.has_response() {
            return Ok(Outcome::Disconnect);
        }
        let encoded = frame::encode_response(header.correlation_id, &response, header.version);
        without_length(encoded).map(Outcome::Response)
    }

    async fn forward(&mut self, request: &Bytes, has_response: bool) -> io::Result<Outcome> {
        match has_response {
            true => self.call(request).await.map(Outcome::Response),
            false => write_frame(&mut self.node, request).await.map(|()| Outcome::Nothing),
        }
    }

    async fn call(&mut self, request: &Bytes) -> io::Result<Bytes> {
        write_frame(&mut self.node, request).await?;
        read_frame(&mut self.node, usize::MAX).await
    }

    fn learn_topics(&self, response: MetadataResponse) {
        let topics = response.topics.into_iter();
        let names = topics.filter_map(|topic| Some((topic.topic_id, topic.name?)));
        self.faults.rules().topic_names.extend(names);
    }
}

fn decode<M: Message>(response: &Bytes, header: &RequestHeader) -> io::Result<M> {
    frame::decode_response(response, header.version).map(|(_, body)| body).map_err(io::Error::other)
}

fn encode_request(request: &impl Target, header: &RequestHeader) -> io::Result<Bytes> {
    let client = header.client_id.as_deref();
    without_length(frame::encode_request(header.correlation_id, client, request, header.version))
}

fn without_length(frame: Result<Vec<Chunk>, EncodeError>) -> io::Result<Bytes> {
    let bytes = frame.and_then(|chunks| to_bytes(&chunks)).map_err(io::Error::other)?;
    Ok(bytes.slice(size_of::<u32>()..))
}

async fn read_frame(stream: &mut TcpStream, bytes_max: usize) -> io::Result<Bytes> {
    let length = stream.read_u32().await?;
    if length as usize > bytes_max {
        return Err(io::ErrorKind::InvalidData.into());
    }

    // It grows with what arrives, not with what was announced.
    let mut frame = Vec::new();
    if stream.take(length.into()).read_to_end(&mut frame).await? < length as usize {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(frame.into())
}

async fn write_frame(stream: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes();
    stream.write_all_buf(&mut Buf::chain(&length[..], frame)).await
}
