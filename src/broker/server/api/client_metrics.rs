//! Metrics of clients (KIP-714): what they are to send, and what they send.

use crate::{
    base::{ErrorCode, Uuid},
    record::compress::Codec,
    server::{Broker, context::Caller},
    wire::api::client_metrics::{
        GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
        PushTelemetryResponse,
    },
};

/// The codecs that clients may take, the one that is liked best first.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

/// GetTelemetrySubscriptions.
pub(crate) fn subscriptions(
    broker: &Broker,
    caller: &Caller,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let id = match request.client_instance_id {
        Uuid::ZERO => broker.entropy.uuid(),
        id => id,
    };
    let now = broker.clock.now().mono;
    let requested = match broker.client_metrics.subscribe(id, caller, &broker.image(), now) {
        Ok(requested) => requested,
        Err(error_code) => {
            return GetTelemetrySubscriptionsResponse { error_code, ..Default::default() };
        }
    };
    GetTelemetrySubscriptionsResponse {
        client_instance_id: id,
        subscription_id: requested.id,
        accepted_compression_types: CODECS.map(|codec| codec.id().cast_signed()).to_vec(),
        push_interval_ms: requested.interval_ms,
        telemetry_max_bytes: i32::try_from(broker.settings.net.telemetry_max_bytes)
            .unwrap_or(i32::MAX),
        // A push that is lost takes nothing away from sums.
        delta_temporality: false,
        requested_metrics: requested.metrics.iter().cloned().collect(),
        ..Default::default()
    }
}

/// PushTelemetry.
pub(crate) fn push(
    broker: &Broker,
    caller: &Caller,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    let (now, bytes_max) = (broker.clock.now().mono, broker.settings.net.telemetry_max_bytes);
    let taken = broker.client_metrics.push(&request, caller, &broker.image(), now, bytes_max);
    PushTelemetryResponse {
        error_code: taken.err().unwrap_or(ErrorCode::None),
        ..Default::default()
    }
}
