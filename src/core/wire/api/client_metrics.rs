//! Metrics of clients (KIP-714): which ones are requested, and what clients send. Uses `base`.

use bytes::Bytes;

use crate::base::{ErrorCode, Uuid};

messages! {
    /// Queries which metrics the client is to send. Key 71.
    request GetTelemetrySubscriptionsRequest(GetTelemetrySubscriptions)
        => GetTelemetrySubscriptionsResponse
    {
        client_instance_id: Uuid;
    }

    /// Beginnings of their names (none: no metrics; `*`: all), and how to send them.
    response GetTelemetrySubscriptionsResponse(GetTelemetrySubscriptions) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        client_instance_id: Uuid;
        subscription_id: i32;
        accepted_compression_types: Vec<i8>;
        push_interval_ms: i32;
        telemetry_max_bytes: i32;
        delta_temporality: bool;
        requested_metrics: Vec<String>;
    }

    /// The client's metrics: OpenTelemetry's `MetricsData`, compressed. Key 72.
    request PushTelemetryRequest(PushTelemetry) => PushTelemetryResponse {
        client_instance_id: Uuid;
        subscription_id: i32;
        terminating: bool;
        compression_type: i8;
        metrics: Bytes;
    }

    /// Whether they were taken.
    response PushTelemetryResponse(PushTelemetry) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
    }
}
