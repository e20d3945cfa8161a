//! SaslHandshake and SaslAuthenticate on listeners without authentication: a client that is set up for
//! SASL gets an error at once, and need not try for ever (`KafkaApis.handleSaslHandshakeRequest`).

use bytes::Bytes;

use crate::{
    base::ErrorCode,
    server::context::{Admin, Caller},
    wire::api::sasl::{
        SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
        SaslHandshakeResponse,
    },
};

/// SaslHandshake: no mechanism is enabled.
pub(crate) fn handshake(
    _: &dyn Admin,
    caller: &Caller,
    _: SaslHandshakeRequest,
) -> SaslHandshakeResponse {
    tracing::info!(
        listener = %caller.listener,
        "Failed authentication with /{} (unexpected SASL handshake: this listener does not use \
         SASL; check the client's security.protocol and port)",
        caller.host
    );
    SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState, mechanisms: Vec::new() }
}

/// SaslAuthenticate: there is nothing to prove.
pub(crate) fn authenticate(
    _: &dyn Admin,
    _: &Caller,
    _: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState,
        error_message: Some(
            "SaslAuthenticate request received after successful authentication".to_owned(),
        ),
        auth_bytes: Bytes::new(),
        session_lifetime_ms: 0,
    }
}
