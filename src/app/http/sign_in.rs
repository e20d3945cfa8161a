//! The console's routes that begin and end a session.

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{AppendHeaders, IntoResponse as _, Response},
};
use vltava_console::{
    PageResponse, href,
    sign_in::{INVALID_CREDENTIALS, next_view, parse_form, render},
};

use super::{
    access::Access,
    listener::Peer,
    oidc::{self, Failure, Pending},
    page::respond,
};

/// The time that a user has at the provider.
const PENDING_SECONDS: u32 = 900;

pub(super) fn form(access: &Access, next: &str, failure: Option<&str>) -> PageResponse {
    // An absolute URL, so that the cookie belongs to the host that the provider returns to.
    let public = access.public.as_ref().filter(|_| access.provider.is_some());
    let start = public.map(|url| url.join(oidc::START));
    render(access.methods, start.as_deref(), next, failure)
}

/// The response to a request without a user.
pub(super) fn demand(access: &Access, next: &str, headers: &HeaderMap) -> Response {
    let has_failed = headers.contains_key(header::AUTHORIZATION);
    respond(form(access, next, has_failed.then_some(INVALID_CREDENTIALS)))
}

pub(super) async fn submit(
    access: &Access,
    body: &str,
    headers: &HeaderMap,
    peer: &Peer,
) -> Response {
    let (credential, next) = parse_form(body);
    match access.verify(credential, peer).await {
        Some(user) => redirect(&href(&next), [access.begin_session(user, headers)]),
        None => respond(form(access, &next, Some(INVALID_CREDENTIALS))),
    }
}

pub(super) fn end(access: &Access, headers: &HeaderMap) -> Response {
    redirect(&href("/"), [access.sign_out(headers)])
}

/// Sends the browser to the provider.
pub(super) async fn leave(
    access: &Access,
    query: &str,
    headers: &HeaderMap,
    peer: &Peer,
) -> Response {
    let Some(provider) = &access.provider else { return not_configured() };
    let next = oidc::parameter(query, "next").unwrap_or_default();
    let next = next_view(&next);

    match provider.begin(next).await {
        Ok((url, pending)) => {
            let cookie = access.cookie.of_sign_in().set(&pending.encode(), headers);
            redirect(&url, [format!("{cookie}; Max-Age={PENDING_SECONDS}")])
        }
        Err(failure) => fail(access, next, &failure, peer),
    }
}

/// The provider has sent the browser back.
pub(super) async fn come_back(
    access: &Access,
    query: &str,
    headers: &HeaderMap,
    peer: &Peer,
) -> Response {
    let Some(provider) = &access.provider else { return not_configured() };
    let cookie = access.cookie.of_sign_in();
    let Some(pending) = cookie.read(headers).and_then(Pending::decode) else {
        let why = "this browser has not begun a sign-in at this node in the last 15 minutes. \
             Try again; behind a load balancer, sessions must be sticky";
        return fail(access, "/", &Failure::Rejected(why.to_owned()), peer);
    };

    let next = next_view(&pending.next).to_owned();
    match Box::pin(provider.finish(pending, query)).await {
        Ok(user) => {
            redirect(&href(&next), [access.begin_session(user, headers), cookie.delete(headers)])
        }
        Err(failure) => fail(access, &next, &failure, peer),
    }
}

fn fail(access: &Access, next: &str, failure: &Failure, peer: &Peer) -> Response {
    access.log_provider_failure(failure, peer);
    let status = if matches!(failure, Failure::Unavailable(_)) { 502 } else { 401 };
    respond(PageResponse { status, ..form(access, next, Some(&failure.to_string())) })
}

fn not_configured() -> Response {
    (StatusCode::NOT_FOUND, "vltava.http.page.oidc.issuer is not set on this node\n")
        .into_response()
}

fn redirect<const N: usize>(to: &str, cookies: [String; N]) -> Response {
    let cookies = AppendHeaders(cookies.map(|cookie| (header::SET_COOKIE, cookie)));
    (StatusCode::SEE_OTHER, [(header::LOCATION, to)], cookies).into_response()
}
