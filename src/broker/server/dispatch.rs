//! From a frame to its handler: header, row of the table, version, body. What is not served closes
//! the connection, but for an unknown version of ApiVersions, which gets a response in version 0.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::{
    base::{ErrorCode, Principal},
    net::{ConnInfo, Dispatch, Listener, ListenerHandle, QuotaAccount, Response, Service, Shared},
    security::{
        authorizer::{Authorizer, for_member},
        groups::Groups,
        quota::Limited,
    },
    server::{
        api::{self, Row, Run},
        budget,
        context::{Admin, Broker, Caller, Software},
        controller::Controller,
        guard::Access,
        login::Login,
        members::{
            self,
            hosts::{self, AnonymousPeer},
        },
        pipeline::Pipeline,
        requests::Requests,
        scheduling::Scheduling,
        throttle::Allowance,
        users::Impersonation,
    },
    telemetry,
    wire::{
        api::versions::ApiVersionsRequest,
        codec::{Chunk, DecodeError, Reader},
        frame::{self, ApiKey, RequestHeader},
        message::Message,
        users::{ActAsRequest, ActAsResponse},
    },
};

/// What became of a request.
pub(crate) enum Outcome {
    /// The response.
    Ready(Vec<Chunk>),
    /// The response comes later; requests behind it on the connection may be read meanwhile.
    Later(BoxFuture<'static, Vec<Chunk>>),
    /// What becomes of it shows later; requests behind it on the connection may be read meanwhile.
    Deferred(BoxFuture<'static, Self>),
    /// The response comes later, and the connection ends with it.
    Last(BoxFuture<'static, Vec<Chunk>>),
    /// There is no response (acks=0).
    Silent,
    /// The connection ends.
    Close,
}

impl Outcome {
    /// The same outcome, which keeps `guard` until the request has taken effect.
    pub(super) fn holding(mut self, guard: impl Send + 'static) -> Self {
        if !matches!(self, Self::Deferred(_)) {
            return self;
        }
        Self::Deferred(Box::pin(async move {
            while let Self::Deferred(next) = self {
                self = next.await;
            }
            drop(guard);
            self
        }))
    }
}

impl Caller {
    /// The response as pieces of a frame; none if it cannot be encoded, which closes.
    pub(crate) fn chunks<M: Message>(&self, response: &M) -> Vec<Chunk> {
        let pause = self.allowance.as_ref().map_or(Duration::ZERO, |allowance| allowance.pause());
        let encoded = if pause.is_zero() {
            frame::encode_response(self.correlation_id, response, self.version)
        } else {
            let mut response = response.clone();
            response.set_throttle_ms(i32::try_from(pause.as_millis()).unwrap_or(i32::MAX));
            frame::encode_response(self.correlation_id, &response, self.version)
        };
        match encoded {
            // Records are sent from files, or were counted when they were read.
            Ok(chunks)
                if matches!(M::KEY, ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch) =>
            {
                chunks
            }
            Ok(mut chunks) => {
                budget::hold(&mut chunks);
                chunks
            }
            Err(e) => {
                tracing::error!(
                    api = %M::KEY, version = self.version,
                    "Failed to encode a response: {e}"
                );
                Vec::new()
            }
        }
    }

    /// The response, at once.
    pub(crate) fn ready<M: Message>(&self, response: &M) -> Outcome {
        Outcome::Ready(self.chunks(response))
    }
}

/// Requests that only nodes send are not throttled.
pub(super) const fn is_exempt(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::WriteTxnMarkers
            | ApiKey::InitializeShareGroupState
            | ApiKey::ReadShareGroupState
            | ApiKey::WriteShareGroupState
            | ApiKey::DeleteShareGroupState
            | ApiKey::ReadShareGroupStateSummary
    )
}

/// Why a request gets no response. Only a limit is logged above debug: Kafka may not have it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unserved {
    /// The bytes are no request.
    #[error("failed to decode the request: {0}")]
    Malformed(#[from] DecodeError),
    /// No such API here.
    #[error("API {0} is not supported")]
    Api(i16),
    /// No such version here.
    #[error("{0} version {1} is not supported")]
    Version(ApiKey, i16),
}

/// What is remembered of a connection, so that requests need not rebuild it.
#[derive(Debug)]
pub struct Session {
    host: Arc<str>,
    pub(super) principal: Principal,
    /// Whether a delegation token let them in.
    pub(super) by_token: bool,
    /// From an authentication that `authorizer` does not reflect yet.
    pub(super) new_groups: Option<Groups>,
    /// The listener's, with the groups of the user, or of the one that it acts as.
    authorizer: Option<Arc<Authorizer>>,
    /// Set if it may be a broker that does not authenticate, and there is an authorizer.
    peer: Option<Arc<AnonymousPeer>>,
    /// Whether a controller admitted it before the cluster was secured.
    is_provisional: bool,
    /// On listeners where clients log in.
    login: Option<Login>,
    /// Apart from `principal`, which a re-authentication sets again.
    impersonation: Option<Box<Impersonation>>,
    client_id: Arc<str>,
    software: Arc<Software>,
    /// Of the request at hand.
    allowance: Option<Arc<Allowance>>,
    has_fetched: bool,
    pipeline: Arc<Pipeline>,
    scheduling: Scheduling,
    conn: u64,
    broker: Option<Arc<Broker>>,
}

impl Session {
    /// Remembers what the client says it is.
    pub(super) fn introduce(&mut self, versions: ApiVersionsRequest) {
        let (name, version) = (versions.client_software_name, versions.client_software_version);
        self.software = Arc::new(Software { name, version });
    }

    /// Who sent the request of this header.
    pub(super) fn caller(&mut self, conn: &ConnInfo, header: &RequestHeader) -> Caller {
        let client_id = header.client_id.as_deref().unwrap_or_default();
        if *self.client_id != *client_id {
            self.client_id = client_id.into();
        }
        Caller {
            listener: Arc::clone(&conn.listener),
            conn: conn.id,
            host: Arc::clone(&self.host),
            port: conn.peer.port(),
            principal: self.principal.clone(),
            by_token: self.by_token,
            client_id: Arc::clone(&self.client_id),
            software: Arc::clone(&self.software),
            version: header.version,
            correlation_id: header.correlation_id,
            access: None,
            pipeline: Arc::clone(&self.pipeline),
            allowance: None,
        }
    }
}

impl Drop for Session {
    /// The connection ended.
    fn drop(&mut self) {
        if let Some(broker) = &self.broker {
            broker.share.disconnected(self.conn);
        }
    }
}

/// The clients' way into a broker or a controller.
#[derive(Debug)]
pub struct Clients {
    admin: Arc<dyn Admin>,
    /// None on a controller's listener, even if the node is a broker too.
    broker: Option<Arc<Broker>>,
    /// Where requests are counted, if they are.
    requests: Option<Arc<Requests>>,
    /// Who decides what clients may do; without one everybody may do everything.
    authorizer: Option<Arc<Authorizer>>,
}

impl Service for Clients {
    type Session = Session;

    fn open(&self, conn: &ConnInfo) -> Session {
        Session {
            host: format!("/{}", conn.peer.ip().to_canonical()).into(),
            principal: conn.principal.clone(),
            by_token: false,
            new_groups: None,
            authorizer: self.authorizer.clone(),
            peer: self.authorizer.as_ref().and_then(|_| AnonymousPeer::of(&self.admin, conn)),
            is_provisional: members::is_open_controller(&*self.admin),
            login: Login::at(&*self.admin, conn),
            impersonation: None,
            client_id: "".into(),
            software: Arc::default(),
            pipeline: Arc::default(),
            scheduling: Scheduling::new(),
            allowance: None,
            has_fetched: false,
            conn: conn.id,
            broker: self.broker.clone(),
        }
    }

    fn frame_bytes_max(&self, session: &Session) -> Option<usize> {
        session.login.as_ref()?.frame_bytes_max()
    }

    fn call(&self, conn: &ConnInfo, session: &mut Session, request: Bytes) -> Dispatch {
        let Some(requests) = &self.requests else { return self.dispatch(conn, session, &request) };
        let (began, api) = (Instant::now(), frame::api_key_of(&request));
        match self.dispatch(conn, session, &request) {
            Dispatch::Pending(response) => {
                let requests = Arc::clone(requests);
                Dispatch::Pending(Box::pin(async move {
                    let response = response.await;
                    requests.record_response(api, began.elapsed());
                    response
                }))
            }
            done => {
                requests.record_response(api, began.elapsed());
                done
            }
        }
    }
}

impl Clients {
    /// Serves `listener`. It instantiates the connection loop in this crate, which is optimized for
    /// speed, unlike its caller's.
    #[inline(never)]
    #[must_use = "dropping the handle ends the listener and its connections"]
    pub fn serve(self, listener: Listener, shared: Shared) -> ListenerHandle {
        listener.serve(Arc::new(self), shared)
    }

    fn dispatch(&self, conn: &ConnInfo, session: &mut Session, request: &Bytes) -> Dispatch {
        let outcome = self.handle(conn, session, request);
        let allowance = session.allowance.take();
        let pause =
            allowance.as_ref().map_or(Duration::ZERO, |allowance| allowance.reported_pause());
        let quota_account =
            allowance.as_ref().map(|allowance| Arc::clone(allowance) as Arc<dyn QuotaAccount>);
        match outcome {
            Ok(Outcome::Ready(chunks)) if chunks.is_empty() => Dispatch::Close,
            Ok(Outcome::Ready(chunks)) => {
                Dispatch::Ready(Response { chunks, pause, quota_account, ..Response::default() })
            }
            Ok(Outcome::Silent) if pause.is_zero() => Dispatch::NoResponse,
            Ok(Outcome::Silent) => Dispatch::Ready(Response { pause, ..Response::default() }),
            Ok(Outcome::Close) => Dispatch::Close,
            Ok(later) => match allowance {
                None => Dispatch::Pending(Box::pin(settled(later))),
                Some(allowance) => Dispatch::Pending(Box::pin(async move {
                    let response = Arc::clone(&allowance).timed(Box::pin(settled(later))).await;
                    Response { pause: allowance.reported_pause(), quota_account, ..response }
                })),
            },
            Err(e) => {
                if let Some(requests) = &self.requests {
                    requests.unserved();
                }
                if matches!(e, Unserved::Malformed(DecodeError::TooMany)) {
                    tracing::warn!(
                        peer = %conn.peer.ip(),
                        "Closing the connection: {e}. The client must send smaller requests"
                    );
                } else if matches!(e, Unserved::Malformed(DecodeError::BadUtf8)) {
                    tracing::warn!(peer = %conn.peer.ip(), "Closing the connection: {e}");
                } else {
                    tracing::debug!(peer = %conn.peer, "Closing the connection: {e}");
                }
                Dispatch::Close
            }
        }
    }
}

/// The response, once it is known. Where there should be one and is none, the connection ends.
pub(super) async fn settled(mut outcome: Outcome) -> Response {
    loop {
        let chunks = match outcome {
            Outcome::Deferred(next) => {
                outcome = next.await;
                continue;
            }
            Outcome::Silent => return Response::default(),
            Outcome::Close => Vec::new(),
            Outcome::Ready(chunks) => chunks,
            Outcome::Later(chunks) => chunks.await,
            Outcome::Last(chunks) => {
                return Response { close_after: true, ..Response::from(chunks.await) };
            }
        };
        return Response { close_after: chunks.is_empty(), ..Response::from(chunks) };
    }
}

impl Clients {
    /// For the listeners of a broker.
    #[must_use]
    pub fn of_broker(broker: Arc<Broker>) -> Self {
        let authorizer = Authorizer::of(&broker.settings);
        let admin = Arc::clone(&broker) as Arc<dyn Admin>;
        Self { admin, broker: Some(broker), requests: None, authorizer }
    }

    /// For the listeners of a controller.
    #[must_use]
    pub fn of_controller(controller: Arc<Controller>) -> Self {
        let authorizer = Authorizer::of(&controller.settings);
        Self { admin: controller, broker: None, requests: None, authorizer }
    }

    /// The same, with their requests counted in `requests`, if there are any such counts.
    #[must_use]
    pub fn counted_in(self, requests: Option<Arc<Requests>>) -> Self {
        Self { requests, ..self }
    }

    fn handle(
        &self,
        conn: &ConnInfo,
        session: &mut Session,
        request: &Bytes,
    ) -> Result<Outcome, Unserved> {
        if session.is_provisional && !members::is_open_controller(&*self.admin) {
            if !hosts::is_known(&*self.admin, conn.peer.ip()) {
                return Ok(Outcome::Close);
            }
            session.is_provisional = false;
        }
        if let Some(login) = session.login.take() {
            let dealt_with = login.receive(&self.admin, conn, session, request);
            session.login = Some(login);
            if let Some(outcome) = dealt_with? {
                return Ok(outcome);
            }
            if let Some(groups) =
                session.new_groups.take().filter(|_| session.impersonation.is_none())
            {
                session.authorizer = self.authorizer_for(&session.principal, &groups);
            }
        }
        let mut r = Reader::new(request);
        let header = frame::decode_request_header(&mut r)?;
        let mut caller = session.caller(conn, &header);
        let mut host = conn.peer.ip();
        if let Some(impersonation) = &session.impersonation {
            impersonation.apply(&mut caller);
            host = impersonation.host;
        }
        let row = header.api().and_then(Row::of);
        let Some(row) = row.filter(|row| row.is_served_by(self.admin.role())) else {
            return match (header.api(), header.version, &self.broker) {
                (Some(ApiKey::VltavaActAs), version @ 0..=1, Some(broker)) => {
                    let request = ActAsRequest::decode(&mut r, version)?;
                    Ok(self.act_as(broker, session, &caller, &request))
                }
                _ => Err(Unserved::Api(header.api_key)),
            };
        };
        if !row.key.supports(header.version) {
            if row.key == ApiKey::ApiVersions {
                caller.version = 0;
                return Ok(caller.ready(&api::versions::unsupported()));
            }
            return Err(Unserved::Version(row.key, header.version));
        }
        if row.key == ApiKey::ApiVersions {
            let versions = ApiVersionsRequest::decode(&mut Reader::clone(&r), header.version)?;
            session.introduce(versions);
        }
        session.scheduling.on_request(row.key, &caller);
        if let Some(authorizer) = &session.authorizer {
            let (image, role) = (self.admin.image(), self.admin.role());
            let peer = session.peer.clone().filter(|_| session.impersonation.is_none());
            let access = Access::new(authorizer, (image, role), &caller, host, row.key, peer);
            caller.access = Some(access);
        }
        if let Some(broker) = self.broker.as_ref().filter(|_| !is_exempt(row.key)) {
            let is_first_fetch = matches!(row.key, ApiKey::Fetch | ApiKey::ShareFetch)
                && !std::mem::replace(&mut session.has_fetched, true);
            caller.allowance = Allowance::of(broker, &caller, is_first_fetch);
            if let Some(allowance) = &caller.allowance {
                if row.key == ApiKey::Produce {
                    allowance.spend(Limited::Produce, request.len());
                }
                session.allowance = Some(Arc::clone(allowance));
            }
        }
        tracing::debug!(
            target: telemetry::REQUESTS,
            api = %row.key,
            version = header.version,
            correlation = header.correlation_id,
            client = %caller.client_id,
            peer = %conn.peer,
            listener = %conn.listener,
            bytes = request.len(),
            "request"
        );
        let Some(pending) = row.audit.and_then(|begin| begin(&*self.admin, &caller, &r)) else {
            let outcome = self.run(row, host, caller, request, r)?;
            return Ok(session.scheduling.free_early(row.key, request.len(), outcome));
        };
        self.run(row, host, caller, request, r).map(|outcome| pending.watch(outcome))
    }

    fn authorizer_for(&self, user: &Principal, groups: &Groups) -> Option<Arc<Authorizer>> {
        self.authorizer.as_ref().map(|node| for_member(node, user, groups))
    }

    /// It has no row, because it changes the session, as authentication does.
    fn act_as(
        &self,
        broker: &Broker,
        session: &mut Session,
        caller: &Caller,
        request: &ActAsRequest,
    ) -> Outcome {
        let Some(impersonation) =
            Impersonation::admit(broker, session.authorizer.as_deref(), caller, request)
        else {
            return caller
                .ready(&ActAsResponse { error_code: ErrorCode::ClusterAuthorizationFailed });
        };
        let groups = request.groups.iter().map(String::as_str).collect();
        session.authorizer = self.authorizer_for(&impersonation.principal, &groups);
        session.impersonation = Some(Box::new(impersonation));
        caller.ready(&ActAsResponse::default())
    }

    fn run(
        &self,
        row: &Row,
        host: std::net::IpAddr,
        caller: Caller,
        request: &Bytes,
        mut r: Reader<'_>,
    ) -> Result<Outcome, Unserved> {
        if let (Run::Admin(run), Some(broker)) = (&row.run, &self.broker)
            && let Some(handed_on) = broker.hand_on(row, &caller, host, request)
        {
            let (admin, frame, run) = (Arc::clone(&self.admin), request.clone(), *run);
            return Ok(Outcome::Deferred(Box::pin(async move {
                if let Some(response) = handed_on.await {
                    return Outcome::Ready(vec![response]);
                }
                // Here it fails in the words of its API.
                let mut r = Reader::new(&frame);
                let read = frame::decode_request_header(&mut r);
                read.and_then(|_| run(&admin, caller, &mut r)).unwrap_or(Outcome::Close)
            })));
        }
        match (&row.run, &self.broker) {
            (Run::Broker(run), Some(broker)) => Ok(run(broker, caller, &mut r)?),
            (Run::Admin(run) | Run::Controller(run), _) => Ok(run(&self.admin, caller, &mut r)?),
            (Run::Broker(_), None) => Err(Unserved::Api(row.key.code())),
        }
    }
}
