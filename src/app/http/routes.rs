//! What is served under which path. The listener and the probes run on the control runtime; metrics
//! and the web console are client work.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::{RawQuery, Request, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use tokio::sync::Mutex;

use super::{
    health::{self, Check},
    listener::{Bound, HttpListener, Peer},
    page::Window,
};
use crate::{
    config::http::HTTPS,
    metrics::{self, Detail, Format, Subject, printable},
    sched::{pool, threads},
    security::is_same,
};

const NEEDS_TOKEN: &str = "send vltava.http.metrics.token as Authorization: Bearer TOKEN";

/// What all responses are built from.
#[derive(Debug)]
struct Served {
    subject: Arc<Subject>,
    /// Held while metrics are read: one scrape at a time is enough work.
    scraping: Mutex<()>,
}

impl Served {
    /// Whether a request may see the names of topics and groups.
    fn admits(&self, headers: &HeaderMap) -> bool {
        let token = self.subject.settings.layers.given("vltava.http.metrics.token");
        let Some(token) = token.map(|token| token.0.trim().to_owned()).filter(|t| !t.is_empty())
        else {
            return true;
        };
        let sent = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        sent.and_then(|value| value.split_once(' ')).is_some_and(|(scheme, sent)| {
            scheme.eq_ignore_ascii_case("Bearer")
                && is_same(token.as_bytes(), sent.trim().as_bytes())
        })
    }
}

impl Bound {
    /// Serves the numbers and the health of `subject`.
    #[must_use = "dropping it ends the listener"]
    pub fn serve(self, subject: Arc<Subject>) -> HttpListener {
        let window =
            subject.settings.http.page.then(|| Arc::new(Window::new(Arc::clone(&subject))));
        let tls = subject.settings.https().and_then(|_| subject.certificates.server(HTTPS));
        let served = Served { subject, scraping: Mutex::default() };
        let routes = Router::new()
            .route("/metrics", get(scrape))
            .route("/livez", get(live))
            .route("/readyz", get(ready))
            .route("/healthz", get(healthy))
            .with_state(Arc::new(served));
        let Some(window) = window else { return self.serve_routes(routes.fallback(unknown), tls) };
        let shown = Arc::clone(&window);
        let routes =
            routes.fallback(async move |Extension(peer): Extension<Peer>, request: Request| {
                let response = Box::pin(async move { shown.respond(request, &peer).await });
                threads::on_requests(response).await.unwrap_or_else(stopping)
            });
        let sampling = threads::on_requests(async move { window.keep_sampling().await });
        self.serve_routes(routes, tls).beside(async move { _ = sampling.await })
    }

    /// Serves only the metrics of `subject`, without TLS.
    pub(super) fn serve_metrics(self, subject: Arc<Subject>) -> HttpListener {
        let served = Arc::new(Served { subject, scraping: Mutex::default() });
        self.serve_routes(Router::new().route("/metrics", get(scrape)).with_state(served), None)
    }
}

async fn live() -> Response {
    match health::progress() {
        None => "ok\n".into_response(),
        Some(check) => respond(&[check], &HeaderMap::new()),
    }
}

fn stopping() -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, "the node is shutting down\n").into_response()
}

async fn unknown() -> (StatusCode, &'static str) {
    (StatusCode::NOT_FOUND, "not found; available paths: /metrics, /livez, /readyz and /healthz\n")
}

/// The parameters of a query: names, and values where they have some.
fn parameters(query: &str) -> impl Iterator<Item = (&str, &str)> {
    let all = query.split('&').filter(|one| !one.is_empty());
    all.map(|one| one.split_once('=').unwrap_or((one, "")))
}

fn bad(rule: String) -> Response {
    (StatusCode::BAD_REQUEST, rule).into_response()
}

async fn scrape(
    State(served): State<Arc<Served>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    if !served.admits(&headers) {
        let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
        let text = format!("unauthorized: {NEEDS_TOKEN}\n");
        return (StatusCode::UNAUTHORIZED, challenge, text).into_response();
    }

    let mut detail = metrics::default_detail(&served.subject).to_owned();
    for (name, value) in parameters(query.as_deref().unwrap_or_default()) {
        if name != "detail" {
            let name = printable(name);
            return bad(format!("{name}: unknown parameter; the only parameter is detail\n"));
        }
        value.clone_into(&mut detail);
    }
    let Some(detail) = Detail::from_name(&detail) else {
        let detail = printable(&detail);
        return bad(format!("detail={detail}: must be node, topic or partition\n"));
    };
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let format = Format::accepted(accept.unwrap_or_default());
    let _alone = served.scraping.lock().await;
    let subject = Arc::clone(&served.subject);
    match threads::on_requests(async move { metrics::scrape(&subject, detail, format).await }).await
    {
        Some(Ok(text)) => ([(header::CONTENT_TYPE, format.content_type())], text).into_response(),
        Some(Err(_)) | None => stopping(),
    }
}

async fn ready(State(served): State<Arc<Served>>, headers: HeaderMap) -> Response {
    respond(&health::readiness(&served.subject), &headers)
}

async fn healthy(
    State(served): State<Arc<Served>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    let query = query.unwrap_or_default();
    let mut requested: Vec<_> = parameters(&query).map(|(name, _)| name).collect();
    if let Some(other) = requested.iter().find(|name| !health::CHECKS.contains(name)) {
        let (other, checks) = (printable(other), health::CHECKS.join(", "));
        return bad(format!("{other}: unknown check; available checks: {checks}\n"));
    }
    if requested.is_empty() {
        requested = health::CHECKS.to_vec();
    }

    let is_admitted = served.admits(&headers);
    // They walk all partitions, and query the file systems.
    let known = |name| health::CHECKS.into_iter().find(|check| *check == name);
    let requested: Vec<_> = requested.into_iter().filter_map(known).collect();
    let checks = pool::HEALTH.run(move || health::checks(&served.subject, &requested)).await;
    let response = checks.map_or_else(|_| stopping(), |checks| respond(&checks, &headers));
    if is_admitted {
        return response;
    }
    (response.status(), format!("for the checks, {NEEDS_TOKEN}\n")).into_response()
}

/// Each check in a line, as Kubernetes shows them; or JSON on request.
fn respond(checks: &[Check], headers: &HeaderMap) -> Response {
    let status = match checks.iter().all(Check::is_well) {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    if accept.is_some_and(|accept| accept.contains("application/json")) {
        let json = health::json(checks);
        return (status, [(header::CONTENT_TYPE, "application/json")], json).into_response();
    }
    (status, health::text(checks)).into_response()
}
