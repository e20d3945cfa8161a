//! What Strimzi expects of a node over HTTP, where Kafka has Java agents: the readiness probe, the
//! broker's state for the operator, and metrics. These do not depend on `vltava.http.listener`.

use std::sync::Arc;

use axum::{
    Router,
    extract::State,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use serde_json::json;

use super::{Bound, HttpListener, health};
use crate::{metrics::Subject, net::NetError, security::tls::Server};

const PROBE_PORT: u16 = 8080;
const OPERATOR_PORT: u16 = 8443;
const METRICS_PORT: u16 = 9404;
pub(crate) const PORTS: [u16; 3] = [PROBE_PORT, OPERATOR_PORT, METRICS_PORT];

/// For so long after its start, a controller is ready only once it knows the leader. The operator's
/// admin client does not retry if DescribeCluster names none, and all its requests time out.
const JOIN_MS_MAX: i64 = 10_000;

/// Kafka's numbers for the states of a broker.
const STARTING: u8 = 1;
const RECOVERY: u8 = 2;
const RUNNING: u8 = 3;
const SHUTTING_DOWN: u8 = 7;

/// How a node serves Strimzi.
#[derive(Debug)]
pub(crate) struct Agent {
    /// For the operator; `None` in a cluster without internal TLS.
    pub(crate) tls: Option<Arc<Server>>,
    /// Whether the resource has a `metricsConfig`.
    pub(crate) has_metrics: bool,
}

impl Agent {
    /// Opens its ports, which are served until the result is dropped.
    pub(crate) async fn serve(self, subject: &Arc<Subject>) -> Result<Vec<HttpListener>, NetError> {
        let probe = Router::new().route("/v1/ready/", get(ready));
        let bound = Bound::named("Strimzi's probes", "127.0.0.1", PROBE_PORT).await?;
        let mut listeners = vec![bound.serve_routes(probe.with_state(Arc::clone(subject)), None)];

        let operator = Router::new()
            .route("/v1/broker-state", get(broker_state))
            .route("/v1/broker-state/", get(broker_state));
        let bound = Bound::named("Strimzi's broker state", "", OPERATOR_PORT).await?;
        listeners.push(bound.serve_routes(operator.with_state(Arc::clone(subject)), self.tls));

        if self.has_metrics {
            let bound = Bound::named("Strimzi's metrics", "", METRICS_PORT).await?;
            listeners.push(bound.serve_metrics(Arc::clone(subject)));
        }
        Ok(listeners)
    }
}

/// Unlike `/readyz`, it stays ready without a quorum, as Kafka does here: the operator restarts pods
/// that are not ready, and makes its own checks of the quorum and the ISR before each restart.
async fn ready(State(subject): State<Arc<Subject>>) -> Response {
    let is_joining = !subject.settings.roles.broker
        && subject.leader().is_none()
        && subject.now().wall_ms.saturating_sub(subject.began_ms()) < JOIN_MS_MAX;

    let is_serving = subject.start_took().is_some() && health::progress().is_none();
    if is_serving && !is_joining && subject.unapplied.borrow().is_none() {
        return StatusCode::NO_CONTENT.into_response();
    }
    (StatusCode::SERVICE_UNAVAILABLE, health::text(&health::readiness(&subject))).into_response()
}

/// The operator does not restart a broker in recovery. The segments that remain are not known.
async fn broker_state(State(subject): State<Arc<Subject>>) -> Response {
    if !subject.settings.roles.broker {
        return (StatusCode::NOT_FOUND, "this node is not a broker\n").into_response();
    }

    let progress = subject.replicas.get().map(|replicas| replicas.recovery.progress());
    let state = match progress {
        _ if subject.is_stopping() => json!({ "brokerState": SHUTTING_DOWN }),
        _ if subject.start_took().is_some() => json!({ "brokerState": RUNNING }),
        Some((opened, found)) if opened < found || subject.broker.get().is_none() => json!({
            "brokerState": RECOVERY,
            "recoveryState": { "remainingLogsToRecover": found.saturating_sub(opened) },
        }),
        _ => json!({ "brokerState": STARTING }),
    };
    ([(header::CONTENT_TYPE, "application/json")], state.to_string()).into_response()
}
