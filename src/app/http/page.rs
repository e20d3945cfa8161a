//! The web console ([`vltava_console`]) on this listener: whom it queries, and what goes out with
//! its responses. Off unless `vltava.http.page` is set.

use std::{
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::Duration,
};

use axum::{
    body::to_bytes,
    extract::Request,
    http::{Method, StatusCode, Version, header},
    response::{IntoResponse, Redirect, Response},
};
use tokio::sync::oneshot;
use vltava_console::{
    CONTENT_SECURITY_POLICY, Page, PageResponse, Reasons, Viewer,
    actions::{Attempt, Reply, Writers},
    asset,
    download::Download,
    health::{self, Backup},
    href, under_prefix,
};

use super::{
    access::Access,
    download::Transfer,
    listener::{Peer, REQUEST_BYTES_MAX},
    oidc, origin, sign_in,
};
use crate::{
    backup::Service, base::ErrorCode, metrics::Subject, security::audit::sanitize, telemetry,
    tools::doctor,
};

/// A record or a schema of 1 MiB, with every byte escaped.
const FORM_BYTES_MAX: usize = 4 << 20;
/// How long until a node that starts is looked at again.
const START_PAUSE: Duration = Duration::from_secs(1);
const POINT_AGE_MAX_MS: u64 = 10 * 365 * 86_400_000;
const OTHER_SITE: &str = "the form was submitted from another site; behind a proxy, set \
    vltava.http.page.public.url to the address that browsers use\n";
const NEEDS_CHUNKS: &str = "a download needs HTTP/1.1, because HTTP/1.0 cannot report that it is \
    incomplete; in nginx, set proxy_http_version 1.1\n";

/// The page of a node's cluster, as soon as the node serves clients.
pub(super) struct Window {
    subject: Arc<Subject>,
    access: Arc<Access>,
    page: OnceLock<Arc<Page>>,
}

impl Window {
    pub(super) fn new(subject: Arc<Subject>) -> Self {
        Self { access: Arc::new(Access::new(Arc::clone(&subject))), subject, page: OnceLock::new() }
    }

    /// The console queries this node on the listener other brokers reach, which exists in every
    /// network where the cluster works.
    fn page(&self) -> Option<&Arc<Page>> {
        let broker = self.subject.serving_broker()?;
        if let Some(page) = self.page.get() {
            return Some(page);
        }
        let settings = &self.subject.settings;
        let bootstrap = broker.own_address()?;
        let subject = Arc::clone(&self.subject);
        let reasons = move |group: &str| reasons(&subject, group);
        let subject = Arc::clone(&self.subject);
        let backup = move || backup_state(&subject);
        let subject = Arc::clone(&self.subject);
        Some(self.page.get_or_init(|| {
            let writers = match settings.layers.get("vltava.http.page.writes") {
                false => Writers::Nobody,
                true if settings.is_secured() || self.access.provider.is_some() => {
                    Writers::Identified
                }
                true => Writers::Anybody,
            };
            let page = Page::new(bootstrap, reasons)
                .with_writers(writers)
                .coming_in(broker.credentials.clone())
                .with_quorum_check(move || quorum_problem(&subject))
                .with_schema_registry(settings.schema_registry())
                .with_own_registry(
                    crate::config::registry::address(settings)
                        .and_then(|_| self.subject.registry.get().cloned()),
                );
            let name = settings.layers.get("vltava.http.page.cluster.name");
            let page = health::attach(page, name, doctor::diagnose, backup);
            // Invalid keys have stopped the start.
            let connect = crate::config::connect::Connect::of(&settings.layers).ok().flatten();
            Arc::new(vltava_console::connect::attach(page, connect))
        }))
    }

    pub(super) async fn respond(&self, request: Request, peer: &Peer) -> Response {
        let headers = [
            (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            // With no-referrer, browsers would send `Origin: null` with our own forms.
            (header::REFERRER_POLICY, "same-origin"),
            (header::CACHE_CONTROL, "no-store"),
        ];
        let response = under_prefix(self.prefix(), Box::pin(self.route(request, peer))).await;
        (headers, response).into_response()
    }

    fn prefix(&self) -> Arc<str> {
        self.access.public.as_ref().map(|url| Arc::from(&*url.prefix)).unwrap_or_default()
    }

    async fn route(&self, request: Request, peer: &Peer) -> Response {
        let (request, body) = request.into_parts();
        let headers = &request.headers;
        let access = &*self.access;
        let Some(host) = origin::host_name(headers) else {
            return (StatusCode::BAD_REQUEST, "exactly one valid Host header is required\n")
                .into_response();
        };
        if !self.access.allows_host(&host) {
            let text = format!(
                "Host {host} is not a name of this node: add it to vltava.http.allowed.hosts\n"
            );
            return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
        }
        let Some(page) = self.page() else {
            let text = "this node is not serving clients; see /readyz\n";
            return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
        };

        // The proxy may or may not have removed the prefix.
        let prefix = self.prefix();
        let target = request.uri.path_and_query().map_or("/", |target| target.as_str());
        let target = target.strip_prefix(&*prefix).filter(|t| t.starts_with('/')).unwrap_or(target);
        let (path, query) = target.split_once('?').unwrap_or((target, ""));

        let public = access.public.as_ref().map(|url| &*url.origin);
        match (request.method, path) {
            (Method::POST, _) if !origin::is_same_origin(headers, public) => {
                (StatusCode::FORBIDDEN, OTHER_SITE).into_response()
            }
            (Method::POST, "/sign-in") => {
                let Ok(form) = to_bytes(body, REQUEST_BYTES_MAX).await else {
                    return too_large(REQUEST_BYTES_MAX);
                };
                sign_in::submit(access, &String::from_utf8_lossy(&form), headers, peer).await
            }
            (Method::POST, path) if path.starts_with("/do/") => {
                let Some(viewer) = self.access.identify(headers, peer).await else {
                    return sign_in::demand(access, path, headers);
                };
                let Ok(form) = to_bytes(body, FORM_BYTES_MAX).await else {
                    return too_large(FORM_BYTES_MAX);
                };
                let (page, name) = (Arc::clone(page), path["/do/".len()..].to_owned());
                // A browser must not cut a change short, or hide it, by disconnecting.
                let (sender, reply) = oneshot::channel();
                let form = String::from_utf8_lossy(&form).into_owned();
                let change = async move { submit(&page, &viewer, &name, &form, sender).await };
                tokio::spawn(under_prefix(prefix, change));
                match reply.await {
                    Ok(Reply::Form(response)) => respond(response),
                    Ok(Reply::Result(at)) => {
                        (StatusCode::SEE_OTHER, [(header::LOCATION, at)]).into_response()
                    }
                    Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
                }
            }
            (Method::POST, "/sign-out") => sign_in::end(access, headers),
            (Method::GET | Method::HEAD, "/sign-in") if access.has_sign_in() => {
                respond(PageResponse { status: 200, ..sign_in::form(access, "/", None) })
            }
            (Method::GET, oidc::START) => sign_in::leave(access, query, headers, peer).await,
            (Method::GET, oidc::CALLBACK) => sign_in::come_back(access, query, headers, peer).await,
            (Method::GET | Method::HEAD, path) => {
                if let Some(file) = asset(path) {
                    return respond(file);
                }
                let Some(viewer) = self.access.identify(headers, peer).await else {
                    return sign_in::demand(access, target, headers);
                };
                match path {
                    "/download" if request.version < Version::HTTP_11 => {
                        (StatusCode::HTTP_VERSION_NOT_SUPPORTED, NEEDS_CHUNKS).into_response()
                    }
                    "/download" => match Download::open(page, &viewer, query).await {
                        Ok(download) => Transfer {
                            download,
                            page: Arc::clone(page),
                            access: Arc::clone(&self.access),
                            headers: headers.clone(),
                            peer: peer.clone(),
                        }
                        .into_response(),
                        Err(response) => respond(response),
                    },
                    _ => match page.respond(&viewer, path, query).await {
                        // The public URL without its last slash.
                        PageResponse { status: 404, .. } if *target == *prefix => {
                            Redirect::to(&href("/")).into_response()
                        }
                        response => respond(response),
                    },
                }
            }
            _ => (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET,HEAD")]).into_response(),
        }
    }

    /// Collects what the plots show, for as long as it is polled.
    pub(super) async fn keep_sampling(&self) {
        loop {
            match self.page() {
                Some(page) => page.keep_sampling().await,
                None => tokio::time::sleep(START_PAUSE).await,
            }
        }
    }
}

/// Carries a form out to its end, and audits it. One that reports its progress replies before that.
async fn submit(
    page: &Page,
    viewer: &Viewer,
    name: &str,
    form: &str,
    sender: oneshot::Sender<Reply>,
) {
    let mut post = Box::pin(async {
        let (reply, attempt) = page.post(viewer, name, form).await;
        attempt.into_iter().for_each(|attempt| audit(viewer, attempt));
        reply
    });
    tokio::select! {
        biased;
        reply = &mut post => drop(sender.send(reply)),
        Some((at, start)) = page.progress(viewer, name, form) => {
            audit(viewer, start);
            _ = sender.send(Reply::Result(at));
            post.await;
        }
    }
}

fn too_large(max: usize) -> Response {
    (StatusCode::PAYLOAD_TOO_LARGE, format!("the form is incomplete or over {max} bytes\n"))
        .into_response()
}

fn audit(viewer: &Viewer, Attempt { action, resource, result, partial }: Attempt) {
    macro_rules! emit {
        ($target:expr) => {
            tracing::info!(
                target: $target,
                operation = format!("Console:{action}"),
                resource = sanitize(&resource),
                outcome = result.as_ref().map_or_else(|code| code.name(), |_| "SUCCESS"),
                principal = sanitize(&viewer.principal.to_string()),
                address = viewer.host.to_canonical().to_string(),
                detail = result.as_deref().ok().or(partial.as_deref()).map(sanitize),
                "Audit"
            )
        };
    }
    match result {
        Ok(_) | Err(ErrorCode::RequestTimedOut) => emit!(telemetry::AUDIT_CHANGES),
        Err(_) if partial.is_some() => emit!(telemetry::AUDIT_CHANGES),
        Err(_) => emit!(telemetry::AUDIT_REJECTED),
    }
}

pub(super) fn respond(PageResponse { status, content_type, body }: PageResponse) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    // A Basic challenge would make browsers cover the form with their own dialog.
    let challenge = [(header::WWW_AUTHENTICATE, "Bearer realm=\"Vltava\"")];
    let challenge = (status == StatusCode::UNAUTHORIZED).then_some(challenge);
    (status, challenge, [(header::CONTENT_TYPE, content_type)], body).into_response()
}

/// Why this node's metadata may be out of date, if it may.
fn quorum_problem(subject: &Subject) -> Option<String> {
    let last_response =
        subject.broker.get().and_then(|broker| *broker.lifecycle.last_response().borrow());
    let silence = last_response.map(|at| at.elapsed()).unwrap_or_default();
    let session = u64::try_from(subject.settings.cluster.session_timeout_ms).unwrap_or(0);
    (subject.leader().is_none() || silence > Duration::from_millis(session)).then(|| {
        let (node, seconds) = (subject.settings.node_id, silence.as_secs());
        format!("node {node} last heard from an active controller {seconds} s ago")
    })
}

/// By what this broker has last read of the bucket.
fn backup_state(subject: &Subject) -> Backup {
    let Some(broker) = subject.broker.get() else { return Backup::Off };
    let tier = broker.replicas.tiered.tier.get().filter(|tier| !tier.is_read_only());
    let limit_ms = tier.and_then(|tier| u64::try_from(tier.backup_age_ms.load(Relaxed)).ok());
    let Some(limit_ms) = limit_ms else { return Backup::Off };

    // A point in which a partition has never been saved counts as years old.
    let gauges = Service::of(&broker.replicas).and_then(|service| service.gauges());
    match gauges.filter(|point| point.number > 0 && point.age_ms < POINT_AGE_MAX_MS) {
        Some(point) => Backup::Point { age_ms: point.age_ms, limit_ms: limit_ms.max(1_000) },
        None => Backup::NoPoint,
    }
}

/// Why `group` rebalanced, if this node coordinates it.
fn reasons(subject: &Subject, group: &str) -> Reasons {
    let Some(broker) = subject.serving_broker() else { return Reasons::new() };
    let status = broker.groups.status().into_iter().find(|g| &*g.group == group);
    let counts = status.map(|g| g.rebalances).unwrap_or_default();
    counts.into_iter().map(|(reason, times)| (reason.to_owned(), times)).collect()
}
