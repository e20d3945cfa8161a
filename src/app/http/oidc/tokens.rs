//! Requests to the token endpoint (RFC 6749, sections 4.1.3, 5 and 6).

use oauth2::url::form_urlencoded;
use serde_json::Value;

use super::{Failure, metadata::Metadata, transport::Transport, unavailable_at};
use crate::{
    config::oidc::{AuthMethod, Oidc, PREFIX},
    net::fetch::{self, Request},
    security::oauth::{client_authorization, denied},
};

/// Not `Debug`, because each is a secret.
pub(super) struct Tokens {
    pub(super) access: String,
    pub(super) refresh: Option<String>,
    pub(super) id: Option<String>,
}

/// `grant` is the form without the client's credentials.
pub(super) async fn request(
    grant: &[(&str, &str)],
    provider: &Metadata,
    config: &Oidc,
    transport: &Transport,
) -> Result<Tokens, Failure> {
    let Some(endpoint) = &provider.token_endpoint else {
        return Err(Failure::Unavailable("its metadata has no token_endpoint".to_owned()));
    };
    let url = endpoint.as_str();

    let (authorization, form) = authenticate(grant, provider, config);
    let request = Request { authorization: authorization.as_deref(), form: Some(form.as_str()) };
    let body = transport.send(url, request).await.map_err(|failure| classify(url, &failure))?;

    let response: Value = serde_json::from_slice(&body).unwrap_or_default();
    let token = |name: &str| response[name].as_str().filter(|t| !t.is_empty()).map(str::to_owned);
    let Some(access) = token("access_token") else {
        return Err(unavailable_at(url, "the response is not JSON with an access_token"));
    };
    Ok(Tokens { access, refresh: token("refresh_token"), id: token("id_token") })
}

/// The `Authorization` header and the form. Only one of them may identify the client.
fn authenticate(
    grant: &[(&str, &str)],
    provider: &Metadata,
    config: &Oidc,
) -> (Option<String>, String) {
    let uses_basic = match config.auth_method {
        AuthMethod::Basic => true,
        AuthMethod::Post => false,
        AuthMethod::Auto => provider.supports_basic_auth(),
    };

    let mut form = form_urlencoded::Serializer::new(String::new());
    form.extend_pairs(grant);
    if let Some(secret) = &config.client_secret {
        if uses_basic {
            return (Some(client_authorization(&config.client_id, secret.expose())), form.finish());
        }
        form.append_pair("client_secret", secret.expose());
    }
    form.append_pair("client_id", &config.client_id);
    (None, form.finish())
}

/// Separates the provider's verdict, which ends a session, from an outage, which only suspends it.
fn classify(url: &str, failure: &fetch::Failure) -> Failure {
    let body = match failure {
        fetch::Failure::Rejected(status, body) if matches!(status.as_u16(), 400..=403) => body,
        _ => return unavailable_at(url, failure),
    };

    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let reason = denied(body).unwrap_or_else(|| failure.to_string());
    match response["error"].as_str() {
        None | Some("temporarily_unavailable" | "server_error") => unavailable_at(url, reason),
        Some("invalid_client" | "unauthorized_client") => Failure::Rejected(format!(
            "the provider has issued no token: {reason}; check {PREFIX}client.id, client.secret \
             and client.auth.method"
        )),
        Some(_) => Failure::Rejected(format!("the provider has issued no token: {reason}")),
    }
}
