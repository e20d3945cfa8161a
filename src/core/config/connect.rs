//! The Kafka Connect workers that the web console may call.

use std::collections::BTreeMap;

use super::{
    http::{CONNECT, Service, given_under},
    jaas::Secret,
    layers::Layers,
    tls::{Broken, Tls},
};

const DEFAULT_NAME: &str = "connect";

/// All clusters share the credentials and the TLS settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connect {
    /// The URLs of each cluster's workers, without credentials or a trailing slash.
    pub clusters: BTreeMap<String, Vec<String>>,
    /// `user:password`.
    pub basic: Option<Secret>,
    /// A bearer token.
    pub bearer: Option<Secret>,
    /// The truststore and the client certificate.
    pub tls: Tls,
}

impl Connect {
    /// The workers that `layers` configure, if any.
    ///
    /// # Errors
    /// A key and the rule that it breaks.
    pub fn of(layers: &Layers) -> Result<Option<Self>, Broken> {
        let service = Service::of(layers, CONNECT, "urls")?;
        let Some((key, entries)) = given_under(layers, CONNECT, "urls") else { return Ok(None) };

        let mut clusters = BTreeMap::<String, Vec<String>>::new();
        for entry in entries.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let named = entry.split_once('=').filter(|(name, _)| !name.contains("://"));
            let (name, url) = named.unwrap_or((DEFAULT_NAME, entry));
            let name = name.trim();
            let is_legal = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
            if name.is_empty() || !name.bytes().all(is_legal) {
                let rule = "the NAME of NAME=URL must consist of letters, digits, '.', '_' and '-'";
                return Err((key, rule.to_owned()));
            }

            let rule = "must be a list of URL or NAME=URL, such as http://connect:8083";
            let url = service.check_url(&key, url.trim(), rule)?;
            clusters.entry(name.to_owned()).or_default().push(url);
        }

        let Service { basic, bearer, tls, .. } = service;
        Ok((!clusters.is_empty()).then_some(Self { clusters, basic, bearer, tls }))
    }
}
