//! Keeps other web sites from using a visitor's browser against the console: by DNS rebinding, or by
//! submitting a form.

use std::net::IpAddr;

use axum::http::{HeaderMap, header, uri::Authority};

/// The host of the only Host header, in lower case and without its port.
pub(super) fn host_name(headers: &HeaderMap) -> Option<String> {
    let mut all = headers.get_all(header::HOST).iter();
    let only =
        all.next().filter(|host| all.next().is_none() && !host.as_bytes().contains(&b'@'))?;
    let authority = Authority::try_from(only.as_bytes()).ok()?;
    let name = authority.host().trim_end_matches('.').trim_matches(['[', ']']);
    (!name.is_empty()).then(|| name.to_ascii_lowercase())
}

/// Whether `host` matches one of `patterns`, or is no name that DNS could rebind.
pub(super) fn is_allowed<'a>(host: &str, mut patterns: impl Iterator<Item = &'a str>) -> bool {
    let matches = |pattern: &str| {
        let pattern = pattern.trim_end_matches('.').to_ascii_lowercase();
        let domain = pattern.strip_prefix('*').filter(|d| d.is_empty() || d.starts_with('.'));
        domain.map_or(pattern == host, |domain| host.ends_with(domain))
    };
    host == "localhost" || host.parse::<IpAddr>().is_ok() || patterns.any(matches)
}

/// Whether a POST comes from the console itself, or from no browser. `public` is the origin of its
/// public URL.
pub(super) fn is_same_origin(headers: &HeaderMap, public: Option<&str>) -> bool {
    // It stays right behind a proxy that rewrites Host, but browsers omit it over plain HTTP.
    if let Some(site) = headers.get("sec-fetch-site") {
        return site == "same-origin";
    }
    headers.get(header::ORIGIN).is_none_or(|origin| {
        if public.is_some_and(|public| origin == public) {
            return true;
        }
        let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
        origin.zip(headers.get(header::HOST)).is_some_and(|((_, origin), host)| host == origin)
    })
}

/// Whether the browser has reached the console by HTTPS, perhaps at a proxy. These headers need no
/// trusted proxy: whoever forges one only restricts their own cookie.
pub(super) fn claims_https(headers: &HeaderMap) -> bool {
    let text = |name: &str| Some(headers.get(name)?.to_str().ok()?.to_ascii_lowercase());

    // Browsers send it with every form, however the proxy is configured.
    if let Some((scheme, _)) = text("origin").as_deref().and_then(|o| o.split_once("://")) {
        return scheme == "https";
    }

    // The first element is from the proxy that the browser has reached.
    let first = |name: &str| Some(text(name)?.split(',').next()?.replace([' ', '"'], ""));
    first("x-forwarded-proto").is_some_and(|scheme| scheme == "https")
        || first("forwarded").is_some_and(|hop| hop.split(';').any(|pair| pair == "proto=https"))
}
