//! Process-wide settings for HTTP requests: the proxies and the default truststore that Java's system
//! properties in `KAFKA_OPTS` or the usual variables name.

use std::{env, net::IpAddr};

use reqwest::{ClientBuilder, Proxy, Url};

use crate::config::{
    jaas::Secret,
    load::java,
    tls::{Place, Store},
};

/// Java adds these to `http.nonProxyHosts`, unless that is set and empty.
const LOCAL_HOSTS: &str = "localhost|127.*|[::1]|0.0.0.0|[::0]";
const TRUSTSTORE: &str = "javax.net.ssl.trustStore";
const CERT_FILE: &str = "SSL_CERT_FILE";

/// The variables that apply. reqwest itself reads `http_proxy`, `https_proxy` and `no_proxy`.
#[derive(Debug, Default)]
pub(super) struct Environment {
    pub(super) java_options: String,
    pub(super) cert_file: String,
}

impl Environment {
    pub(super) fn of_process() -> Self {
        // One byte that is not UTF-8 must not drop the truststore or the proxy.
        let read =
            |name: &str| env::var_os(name).unwrap_or_default().to_string_lossy().trim().to_owned();
        Self { java_options: read(java::OPTIONS), cert_file: read(CERT_FILE) }
    }

    /// The store that replaces the system's CA certificates, if any does.
    pub(super) fn truststore(&self) -> Option<Store> {
        let properties = java::system_properties(&self.java_options);
        let (key, path, password) = match properties.get(TRUSTSTORE).filter(|p| !p.is_empty()) {
            Some(path) => (TRUSTSTORE, *path, properties.get("javax.net.ssl.trustStorePassword")),
            None if self.cert_file.is_empty() => return None,
            None => (CERT_FILE, self.cert_file.as_str(), None),
        };
        let password = password.map(|password| Secret::new(*password));
        let place = Place::File(path.into());
        Some(Store { key: key.to_owned(), place, password, key_password: None })
    }

    /// Sets the proxies for a request to `url`. Java's properties override the variables.
    pub(super) fn apply_proxies(
        &self,
        client: ClientBuilder,
        url: &Url,
    ) -> Result<ClientBuilder, String> {
        Ok(match JavaProxies::parse(&self.java_options)? {
            Some(proxies) => client.proxy(Proxy::custom(move |url| proxies.select(url))),
            // A proxy would reach its own loopback, not a sidecar on this host.
            None if is_loopback(url) => client.no_proxy(),
            None => client,
        })
    }
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// `http.proxyHost` and the related properties (the JDK's `DefaultProxySelector`).
#[derive(Debug)]
struct JavaProxies {
    http: Option<Url>,
    https: Option<Url>,
    /// Patterns in lower case, separated by `|`.
    excluded: String,
}

impl JavaProxies {
    fn parse(options: &str) -> Result<Option<Self>, String> {
        let properties = java::system_properties(options);
        let proxy = |scheme: &str, default_port: &str| {
            let get = |name: &str| {
                let value = properties.get(format!("{scheme}.{name}").as_str());
                value.copied().filter(|value| !value.is_empty())
            };
            let Some(host) = get("proxyHost") else { return Ok(None) };
            let port = get("proxyPort").unwrap_or(default_port);
            let is_bare_ipv6 = host.parse::<IpAddr>().is_ok_and(|address| address.is_ipv6());
            let (open, close) = if is_bare_ipv6 { ("[", "]") } else { ("", "") };
            let url = Url::parse(&format!("http://{open}{host}{close}:{port}"));
            url.ok().filter(|url| url.path() == "/").map(Some).ok_or_else(|| {
                format!(
                    "{}: -D{scheme}.proxyHost={host} -D{scheme}.proxyPort={port}: must be a host \
                     name without a scheme, and a port number",
                    java::OPTIONS
                )
            })
        };
        let (http, https) = (proxy("http", "80")?, proxy("https", "443")?);
        let excluded = match properties.get("http.nonProxyHosts") {
            None => LOCAL_HOSTS.to_owned(),
            Some(&"") => String::new(),
            Some(hosts) => format!("{}|{LOCAL_HOSTS}", hosts.to_ascii_lowercase()),
        };
        Ok((http.is_some() || https.is_some()).then_some(Self { http, https, excluded }))
    }

    fn select(&self, url: &Url) -> Option<Url> {
        let host = url.host_str()?;
        let matches = |pattern: &str| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
            (Some(_), Some(_)) => host.contains(pattern.trim_matches('*')),
            (Some(suffix), None) => host.ends_with(suffix),
            (None, Some(prefix)) => host.starts_with(prefix),
            (None, None) => host == pattern,
        };
        let proxy = if url.scheme() == "https" { &self.https } else { &self.http };
        proxy.clone().filter(|_| !self.excluded.split('|').any(matches))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_properties_select_the_proxy() {
        const BOTH: &str = "-Xmx1G -Dhttp.proxyHost=a -Dhttps.proxyHost=::1 -Dhttps.proxyPort=3128";
        for (excluded, url, expected) in [
            ("", "http://idp/", Some("http://a/")),
            ("", "https://idp/", Some("http://[::1]:3128/")),
            ("", "http://127.0.0.1/", None),
            ("-Dhttp.nonProxyHosts=", "http://127.0.0.1/", Some("http://a/")),
            ("-Dhttp.nonProxyHosts=\"x|*.Corp\"", "https://idp.corp/", None),
            ("-Dhttp.nonProxyHosts=idp", "http://idp.corp/", Some("http://a/")),
            ("-Dhttp.nonProxyHosts=idp", "http://localhost/", None),
        ] {
            let proxies = JavaProxies::parse(&format!("{BOTH} {excluded}")).unwrap().unwrap();
            let proxy = proxies.select(&url.parse().unwrap());
            assert_eq!(proxy.as_ref().map(Url::as_str), expected, "{excluded} {url}");
        }
        assert!(JavaProxies::parse("-Dhttp.proxyPort=1").unwrap().is_none());
        for options in ["-Dhttp.proxyHost=http://a", "-Dhttps.proxyHost=a -Dhttps.proxyPort=x"] {
            assert!(JavaProxies::parse(options).unwrap_err().contains("must be a host name"));
        }
    }

    #[test]
    fn javas_truststore_overrides_the_variable() {
        let store = |java_options: &str, cert_file: &str| {
            let (java_options, cert_file) = (java_options.to_owned(), cert_file.to_owned());
            Environment { java_options, cert_file }.truststore().map(|store| store.place)
        };
        assert_eq!(store("", ""), None);
        assert_eq!(store("", "/a"), Some(Place::File("/a".into())));
        assert_eq!(store("-Djavax.net.ssl.trustStore=/b", "/a"), Some(Place::File("/b".into())));
    }
}
