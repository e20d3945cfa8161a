//! The console's cookies. No script can read them.

use axum::http::{HeaderMap, header};

use super::origin;
use crate::config::{ServerConfig, public_url::PublicUrl};

#[derive(Clone)]
pub(super) struct Cookie {
    name: String,
    /// Other applications behind the same proxy must not receive it.
    path: String,
    /// Whether the node itself serves HTTPS.
    is_https: bool,
    is_public_https: bool,
}

impl Cookie {
    pub(super) fn of_session(settings: &ServerConfig, public: Option<&PublicUrl>) -> Self {
        let path = public.map(|url| &*url.prefix).filter(|path| !path.is_empty()).unwrap_or("/");
        let is_https = settings.https().is_some();
        // Browsers accept `__Host-` only for the whole host.
        let guard = match (is_https, path) {
            (false, _) => "",
            (true, "/") => "__Host-",
            (true, _) => "__Secure-",
        };

        // Nodes on one host share the browser's cookies.
        let port = settings.http_listener.as_ref().map_or(0, |(_, port)| *port);
        Self {
            name: format!("{guard}vltava-{}-{port}", settings.node_id),
            path: path.to_owned(),
            is_https,
            is_public_https: public.is_some_and(PublicUrl::is_https),
        }
    }

    /// The cookie of a sign-in that is under way at the provider.
    pub(super) fn of_sign_in(&self) -> Self {
        Self { name: format!("{}-oidc", self.name), ..self.clone() }
    }

    /// The Set-Cookie value for the response to `request`.
    pub(super) fn set(&self, value: &str, request: &HeaderMap) -> String {
        // A form says how the browser has come, which may be past the proxy.
        let is_public = self.is_public_https && !request.contains_key(header::ORIGIN);
        let is_secure = self.is_https || is_public || origin::claims_https(request);
        let secure = if is_secure { "; Secure" } else { "" };
        format!("{}={value}; Path={}; HttpOnly; SameSite=Lax{secure}", self.name, self.path)
    }

    pub(super) fn delete(&self, request: &HeaderMap) -> String {
        format!("{}; Max-Age=0", self.set("", request))
    }

    pub(super) fn read<'a>(&self, request: &'a HeaderMap) -> Option<&'a str> {
        // As bytes: the cookies of other applications on this host need not be ASCII.
        let lines = request.get_all(header::COOKIE).iter();
        let cookies = lines.flat_map(|line| line.as_bytes().split(|b| *b == b';'));
        let mut cookies = cookies.filter_map(|c| str::from_utf8(c).ok()?.trim().split_once('='));
        cookies.find(|(name, _)| *name == self.name).map(|(_, value)| value)
    }
}
