//! Where browsers reach the web console. It is configured, because a client can forge the
//! `X-Forwarded-*` headers.

use super::{
    http::{given_under, is_http_url},
    layers::Layers,
    tls::Broken,
};

pub(super) const KEY: &str = "vltava.http.page.public.url";
/// Under these, a path with the prefix would look like one without it.
const RESERVED: [&str; 2] = ["do", "sign-in"];

/// The value of `vltava.http.page.public.url`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicUrl {
    /// As browsers send it: in lower case, and without the scheme's default port.
    pub origin: String,
    /// Without the port.
    pub host: String,
    /// Empty, or a path that begins with a slash and does not end with one.
    pub prefix: String,
}

impl PublicUrl {
    /// # Errors
    /// The key and the rule that it breaks.
    pub fn of(layers: &Layers) -> Result<Option<Self>, Broken> {
        let Some((key, text)) = given_under(layers, "", KEY) else { return Ok(None) };
        Self::parse(&text).map(Some).map_err(|rule| (key, rule.to_owned()))
    }

    fn parse(text: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let has_only = |text: &str, symbols: &[u8]| {
            text.bytes().all(|b| b.is_ascii_alphanumeric() || symbols.contains(&b))
        };
        if !is_http_url(text) || !has_only(authority, b"-._:[]") {
            return Err("must be one http:// or https:// URL in ASCII, without credentials or a \
                 query, such as https://tools.example.com/kafka");
        }

        let prefix = path.trim_end_matches('/');
        let segments = || prefix.split('/').skip(1);
        if segments().any(|part| ["", ".", ".."].contains(&part) || !has_only(part, b"-._~:")) {
            return Err("each part of its path must be a name of letters, digits and -._~:");
        }
        if segments().next().is_some_and(|first| RESERVED.contains(&first)) {
            return Err("its path must not begin with /do or /sign-in, which the console uses");
        }

        let scheme = scheme.to_ascii_lowercase();
        let default_port = if scheme == "https" { ":443" } else { ":80" };
        let authority = authority.strip_suffix(default_port).unwrap_or(authority).to_lowercase();
        let with_port = authority.rsplit_once(':').filter(|_| !authority.ends_with(']'));
        Ok(Self {
            origin: format!("{scheme}://{authority}"),
            host: with_port.map_or(&*authority, |(host, _)| host).to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    /// Whether browsers use TLS.
    #[must_use]
    pub fn is_https(&self) -> bool {
        self.origin.starts_with("https:")
    }

    /// The absolute URL of the console's `path`.
    #[must_use]
    pub fn join(&self, path: &str) -> String {
        format!("{}{}{path}", self.origin, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_origin_is_as_browsers_send_it() {
        for (text, origin, host, prefix) in [
            (
                "HTTPS://Tools.Example:443/Kafka/",
                "https://tools.example",
                "tools.example",
                "/Kafka",
            ),
            ("http://a:8080", "http://a:8080", "a", ""),
            ("http://[::1]:80/a/b", "http://[::1]", "[::1]", "/a/b"),
        ] {
            let url = PublicUrl::parse(text).unwrap();
            assert_eq!((&*url.origin, &*url.host, &*url.prefix), (origin, host, prefix));
        }
    }

    #[test]
    fn what_could_change_a_link_or_a_cookie_is_rejected() {
        let rests = ["", "a//b", "a/../b", "a/b;c", "u:p@a", "a/?x", "*.a", "a/do", "a:x"];
        for rest in rests {
            assert!(PublicUrl::parse(&format!("http://{rest}")).is_err(), "{rest}");
        }
    }
}
