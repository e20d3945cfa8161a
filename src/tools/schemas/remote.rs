//! A blocking client of any Confluent-compatible registry. It has a thread of its own, because the
//! console tools call it from within their runtime.

use std::{
    cell::Cell,
    collections::BTreeMap,
    sync::{Arc, mpsc},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::runtime::Handle;
use vltava_registry::{Error, Registry, User, document::Document, subject::escape};
use vltava_schema::Schema;

use crate::{
    config::tls::Tls,
    net::fetch::{Failure, api::Api},
    os::OsFs,
};

const DEFAULT_URL: &str = "http://localhost:8081";
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The code of an error that is not the registry's.
const LOCAL: u32 = 0;

/// Method, URL and body.
type Request = (&'static str, String, String);

#[derive(Debug)]
pub(crate) struct Remote {
    /// The registry of this process, which replaces all else.
    own: Option<(Arc<Registry>, Handle)>,
    /// Without credentials.
    urls: Vec<String>,
    /// The index of the one that was used last.
    current: Cell<usize>,
    requests: mpsc::Sender<Request>,
    responses: mpsc::Receiver<Result<Vec<u8>, Failure>>,
}

pub(crate) fn local(why: impl Into<String>) -> Error {
    Error::new(LOCAL, why)
}

fn describe_unreachable(url: &str, why: &str) -> String {
    let text = format!("cannot reach the schema registry at {url}: {why}");
    if url.replace("127.0.0.1", "localhost") != DEFAULT_URL {
        return text;
    }
    format!(
        "{text}. With --port, vltava dev chooses another port for its registry: use the URL that \
         it printed, or start it with --registry-port 8081"
    )
}

impl Remote {
    /// For a node: its requests are not authorized.
    pub(crate) fn own(registry: Arc<Registry>, runtime: Handle) -> Self {
        Self {
            own: Some((registry, runtime)),
            urls: Vec::new(),
            current: Cell::new(0),
            requests: mpsc::channel().0,
            responses: mpsc::channel().1,
        }
    }

    /// `properties` has Confluent's keys, with or without the prefix `schema.registry.`.
    pub(crate) fn open(
        url: Option<&str>,
        properties: &BTreeMap<String, String>,
    ) -> Result<Self, String> {
        let given = |key: &str| {
            let names = [format!("schema.registry.{key}"), key.to_owned()];
            names
                .into_iter()
                .find_map(|key| properties.get(&key).map(|v| (key, v.trim().to_owned())))
        };
        let value = |key| given(key).map(|(_, value)| value);
        let all =
            url.map(Into::into).or_else(|| value("url")).unwrap_or_else(|| DEFAULT_URL.into());
        let urls: Vec<_> =
            all.split(',').map(|url| url.trim().trim_end_matches('/').to_owned()).collect();
        if all.contains('@') {
            return Err(
                "the registry's URL must not contain credentials: set basic.auth.user.info".into(),
            );
        }
        if let Some(url) = urls.iter().find(|url| !is_url(url)) {
            return Err(format!("the registry's URL {url} must begin with http:// or https://"));
        }
        let basic =
            value("basic.auth.user.info").map(|pair| format!("Basic {}", STANDARD.encode(pair)));
        let header =
            basic.or_else(|| value("bearer.auth.token").map(|token| format!("Bearer {token}")));
        let tls = Tls::of(&given).map_err(|(key, rule)| format!("{key}: {rule}"))?;
        let api = Api::open(&urls[0], header, tls, &OsFs)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|e| e.to_string())?;
        let ((requests, queue), (results, responses)) =
            (mpsc::channel::<Request>(), mpsc::channel());
        let serve = move || {
            for (method, url, body) in queue {
                _ = results.send(runtime.block_on(api.send(
                    method,
                    &url,
                    body,
                    RESPONSE_BYTES_MAX,
                )));
            }
        };
        std::thread::Builder::new().spawn(serve).map_err(|e| e.to_string())?;
        Ok(Self { own: None, urls, current: Cell::new(0), requests, responses })
    }

    pub(crate) fn send<T: DeserializeOwned>(
        &self,
        method: &'static str,
        path: &str,
        body: &str,
    ) -> Result<T, Error> {
        if let Some((registry, runtime)) = self.own.clone() {
            let (mut request, (sender, receiver)) =
                (vltava_registry::Request::parse(method, path)?, mpsc::channel());
            request.body = body.to_owned().into();
            runtime.spawn(async move {
                sender.send(registry.handle(request, User::unrestricted()).await)
            });
            let body = receiver.recv().map_err(|_| local("the node is shutting down"))??;
            return serde_json::from_str(&body).map_err(|e| local(e.to_string()));
        }
        let mut failure = String::new();
        // Twice, as the registry may have closed an idle connection. A deletion is not repeated.
        let attempts = if method == "DELETE" { 1 } else { 2 * self.urls.len() };
        if method == "DELETE" {
            // So it goes to a URL that has just responded.
            _ = self.get::<Value>("/schemas/types");
        }
        let urls = self.urls.iter().enumerate().cycle().skip(self.current.get());
        for (index, url) in urls.take(attempts) {
            self.current.set(index);
            _ = self.requests.send((method, format!("{url}{path}"), body.to_owned()));
            match self.responses.recv().map_err(|e| local(e.to_string()))? {
                Ok(body) => {
                    let odd =
                        |e| local(format!("{url} is no schema registry: {method} {path}: {e}"));
                    return serde_json::from_slice(&body).map_err(odd);
                }
                Err(Failure::Rejected(status, body)) => {
                    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
                    let code = body["error_code"].as_u64().and_then(|code| code.try_into().ok());
                    let message = match (body["message"].as_str(), status.as_u16()) {
                        (_, 401) => format!(
                            "{url}: {status}: check basic.auth.user.info or bearer.auth.token"
                        ),
                        (_, 404) if code.is_none_or(|code: u32| code == 404) => {
                            format!("{url}: {method} {path}: {status}: check the registry's URL")
                        }
                        (Some(message), _) => message.to_owned(),
                        (None, _) => format!("{url}: {method} {path}: {status}"),
                    };
                    return Err(Error::new(
                        code.unwrap_or_else(|| status.as_u16().into()),
                        message,
                    ));
                }
                Err(e) => failure = describe_unreachable(url, &e.to_string()),
            }
        }
        Err(local(failure))
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.send("GET", path, "")
    }

    /// `None` for a 404.
    pub(crate) fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Error> {
        self.get(path).map(Some).or_else(|e| if e.status() == 404 { Ok(None) } else { Err(e) })
    }

    /// A numbered version may be soft-deleted.
    pub(crate) fn version(&self, subject: &str, version: &str) -> Result<Document, Error> {
        let is_numbered = version.parse::<u32>().is_ok();
        let (subject, version) = (escape(subject), escape(version));
        self.get(&format!("/subjects/{subject}/versions/{version}?deleted={is_numbered}"))
    }

    pub(crate) fn compile(&self, document: &Document) -> Result<Schema, Error> {
        let find =
            |subject: &str, n: i32| self.version(subject, &n.to_string()).map_err(|e| e.message);
        document.compile(find).map_err(|why| local(format!("invalid schema: {why}")))
    }
}

pub(super) fn is_url(text: &str) -> bool {
    ["http://", "https://"].iter().any(|scheme| text.to_lowercase().starts_with(scheme))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_address_gets_the_hint_about_dev() {
        for url in [DEFAULT_URL, "http://127.0.0.1:8081"] {
            let text = describe_unreachable(url, "refused");
            assert!(text.starts_with(&format!("cannot reach the schema registry at {url}: ")));
            assert!(text.ends_with("--registry-port 8081"), "{text}");
        }

        let text = describe_unreachable("http://registry:8081", "refused");
        assert_eq!(text, "cannot reach the schema registry at http://registry:8081: refused");
    }
}
