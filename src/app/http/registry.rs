//! The schema registry's listener: authentication, bodies and headers. `vltava_registry` has the routes.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    extract::Request,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use vltava_registry::{BODY_BYTES_MAX, Error, Registry};

use super::{
    access::Access,
    bodies::Bodies,
    listener::{Bound, HttpListener, ListenerOptions, Peer},
    origin,
};
use crate::{config::registry::TLS_NAME, metrics::Subject};

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Every serializer keeps a connection.
const OPTIONS: ListenerOptions =
    ListenerOptions { connections_max: 1024, keep_alive: Some(Duration::from_secs(60)) };

impl Bound {
    /// `subject` has the settings of `config::registry::as_http`.
    pub(crate) fn serve_registry(self, subject: Subject, registry: Arc<Registry>) -> HttpListener {
        let tls = subject.certificates.server(TLS_NAME);
        let served = Arc::new((Access::new(Arc::new(subject)), Bodies::default(), registry));
        let handler = async move |Extension(peer): Extension<Peer>, request: Request| {
            let response = respond(handle(&served.0, &served.1, &served.2, &peer, request).await);
            served.2.count_response(response.status().as_u16());
            response
        };
        self.serve_with(Router::new().fallback(handler), tls, OPTIONS)
    }
}

async fn handle(
    access: &Access,
    bodies: &Bodies,
    registry: &Arc<Registry>,
    peer: &Peer,
    request: Request,
) -> Result<String, Error> {
    let (head, body) = request.into_parts();
    // Before any 401 or 403: serializers probe routes that we lack, and go on only after a 404.
    let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
    let mut request = vltava_registry::Request::parse(head.method.as_str(), target)?;
    if is_from_other_site(access, &head.headers) {
        let why = "Requests from other web sites are not allowed. If a browser reaches this node \
             under another name, add that to vltava.http.allowed.hosts.";
        return Err(Error::new(403, why));
    }
    let Some(viewer) = access.identify(&head.headers, peer).await else {
        return Err(Error::new(
            401,
            "Unauthorized: send the credentials of a user of this cluster.",
        ));
    };
    let body = bodies.read(&viewer.principal, body);
    request.body = match tokio::time::timeout(BODY_TIMEOUT, body).await {
        Ok(Some(bytes)) => bytes,
        Ok(None) => {
            let why =
                format!("The request body is incomplete or over {} MiB.", BODY_BYTES_MAX >> 20);
            return Err(Error::new(Error::TOO_LARGE, why));
        }
        Err(_) => {
            let why = "The request body did not arrive in time, or waited too long for this user's \
                 other requests.";
            return Err(Error::new(408, why));
        }
    };
    registry.handle(request, viewer.registry_user()).await
}

/// Clients may use any host name, so only a browser's is checked against DNS rebinding. Browsers send
/// `Origin` with every write. For a read, any of three other headers must do, because a script can
/// replace some of them. Node.js sends the language `*`.
fn is_from_other_site(access: &Access, headers: &HeaderMap) -> bool {
    let has_origin = headers.contains_key(header::ORIGIN);
    let is_browser_agent = |agent: &HeaderValue| {
        let agent = String::from_utf8_lossy(agent.as_bytes());
        agent.starts_with("Mozilla/") && !agent.contains("PowerShell/")
    };
    let is_browser = has_origin
        || headers.contains_key("sec-fetch-site")
        || headers.get(header::ACCEPT_LANGUAGE).is_some_and(|l| l != "*")
        || headers.get(header::USER_AGENT).is_some_and(is_browser_agent);
    (is_browser && !origin::host_name(headers).is_some_and(|host| access.allows_host(&host)))
        || (has_origin && !origin::is_same_origin(headers, None))
}

fn respond(done: Result<String, Error>) -> Response {
    let (status, body) = match done {
        Ok(body) => (if body.is_empty() { 204 } else { 200 }, body),
        Err(e) => (e.status(), e.to_json()),
    };
    let challenge =
        (status == 401).then_some([(header::WWW_AUTHENTICATE, "Basic realm=\"Vltava\"")]);
    let headers =
        [(header::CONTENT_TYPE, CONTENT_TYPE), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, challenge, headers, body).into_response()
}
