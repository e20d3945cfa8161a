//! Reads one document from a file, or over HTTP or HTTPS: a JWKS, an OAuth token or a schema.

use std::{error::Error, io, path::Path, sync::Arc, time::Duration};

use reqwest::{
    StatusCode, Url,
    dns::{Addrs, Name, Resolve, Resolving},
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue},
    redirect::Policy,
};
use tokio::task::spawn_blocking;

use self::environment::Environment;
use super::resolver;
use crate::{
    base::ports::Fs,
    config::{
        oauth::{TokenConfig, strimzi::JwksCredential},
        tls::Tls,
    },
    security::{
        oauth::client_authorization,
        tls::{Client, check_openssl, explain},
    },
};

pub mod api;
mod environment;
pub mod introspection;
pub mod kubernetes;

/// The limit for a whole request, including redirects and the response body.
const TIMEOUT: Duration = Duration::from_secs(20);
const REDIRECTS_MAX: usize = 10;
/// Some firewalls in front of providers reject requests without one.
const USER_AGENT: &str = concat!("vltava/", env!("CARGO_PKG_VERSION"));

/// Why a document is not had.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The other side says so; with what it says.
    #[error("HTTP status {0}")]
    Rejected(StatusCode, Vec<u8>),
    /// The response exceeds this many bytes.
    #[error("the response is longer than {0} bytes")]
    TooLong(usize),
    /// The handshake has failed, or a key store or truststore cannot be used.
    #[error("{0}")]
    Tls(String),
    /// Anything else.
    #[error("{0}")]
    Failed(String),
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

/// What a request carries besides its URL.
#[derive(Clone, Copy, Default)]
pub struct Request<'a> {
    /// The `Authorization` header.
    pub authorization: Option<&'a str>,
    /// A URL-encoded form, which makes it a POST.
    pub form: Option<&'a str>,
}

/// Reads the document at `url`, of at most `bytes_max` bytes. `tls` has the CAs to trust there.
///
/// # Errors
/// The reason for the failure.
pub async fn fetch(
    url: &str,
    tls: &Tls,
    fs: &Arc<dyn Fs>,
    bytes_max: usize,
) -> Result<Vec<u8>, String> {
    fetch_authorized(url, None, tls, fs, bytes_max).await
}

/// Like [`fetch`], with the value of an `Authorization` header.
///
/// # Errors
/// The reason for the failure.
pub async fn fetch_authorized(
    url: &str,
    authorization: Option<&str>,
    tls: &Tls,
    fs: &Arc<dyn Fs>,
    bytes_max: usize,
) -> Result<Vec<u8>, String> {
    let Some(path) = file(url) else {
        let request = Request { authorization, form: None };
        return send(url, request, tls, fs, bytes_max).await.map_err(|e| e.to_string());
    };
    let (path, fs) = (path.to_owned(), Arc::clone(fs));
    let read = spawn_blocking(move || fs.read(Path::new(&path), bytes_max as u64));
    read.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}

/// The `Authorization` header for the JWKS or introspection endpoint of `opts`.
///
/// # Errors
/// The file with the token cannot be read.
pub async fn authorization(opts: &TokenConfig, fs: &Arc<dyn Fs>) -> Result<Option<String>, String> {
    const TOKEN_BYTES_MAX: usize = 1024 * 1024;
    Ok(Some(match opts.strimzi.as_ref().and_then(|s| s.jwks_credential.as_ref()) {
        None => return Ok(None),
        Some(JwksCredential::Basic(id, secret)) => client_authorization(id, secret.expose()),
        Some(JwksCredential::Bearer(token)) => format!("Bearer {}", token.expose()),
        Some(JwksCredential::BearerFile(path)) => {
            let token = fetch(&format!("file:{path}"), &opts.tls, fs, TOKEN_BYTES_MAX).await;
            let token =
                token.map_err(|e| format!("oauth.server.bearer.token.location={path}: {e}"))?;
            format!("Bearer {}", String::from_utf8_lossy(&token).trim())
        }
    }))
}

/// A client for several GET requests to one server: loading the CA roots costs more than a request.
#[derive(Clone)]
pub struct Session {
    client: reqwest::Client,
    authorization: Option<String>,
}

impl Session {
    /// Reads the stores of `tls`, for requests to the server of `url`.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn open(
        url: &str,
        authorization: Option<String>,
        tls: &Tls,
        fs: &Arc<dyn Fs>,
    ) -> Result<Self, Failure> {
        let request = Request { authorization: authorization.as_deref(), form: None };
        let client = client_for(&parse(url)?, &request, tls, fs).await?;
        Ok(Self { client, authorization })
    }

    /// The body of a successful response.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn get(&self, url: &str, bytes_max: usize) -> Result<Vec<u8>, Failure> {
        let request = Request { authorization: self.authorization.as_deref(), form: None };
        exchange(&self.client, parse(url)?, request, bytes_max).await
    }
}

/// The path of a `file:` URL.
pub(super) fn file(url: &str) -> Option<&str> {
    let path = url.get(..5).filter(|scheme| scheme.eq_ignore_ascii_case("file:"));
    let path = path.map(|scheme| &url[scheme.len()..])?;
    // file:/path, file:///path and file://localhost/path are the same.
    let path = path.strip_prefix("//").unwrap_or(path);
    Some(path.strip_prefix("localhost").unwrap_or(path))
}

/// Sends `request` to `url` and returns the body of a successful response.
///
/// # Errors
/// See [`Failure`].
pub async fn send(
    url: &str,
    request: Request<'_>,
    tls: &Tls,
    fs: &Arc<dyn Fs>,
    bytes_max: usize,
) -> Result<Vec<u8>, Failure> {
    let url = parse(url)?;
    let client = client_for(&url, &request, tls, fs).await?;
    exchange(&client, url, request, bytes_max).await
}

pub(super) fn parse(url: &str) -> Result<Url, String> {
    Url::parse(url).map_err(|e| format!("invalid URL: {e}"))
}

pub(super) async fn client_for(
    url: &Url,
    request: &Request<'_>,
    tls: &Tls,
    fs: &Arc<dyn Fs>,
) -> Result<reqwest::Client, Failure> {
    client_keeping(0, url, request, tls, fs).await
}

/// A client that keeps up to `idle_max` connections for later requests.
async fn client_keeping(
    idle_max: usize,
    url: &Url,
    request: &Request<'_>,
    tls: &Tls,
    fs: &Arc<dyn Fs>,
) -> Result<reqwest::Client, Failure> {
    let is_post = request.form.is_some();
    // A form can carry a token.
    let has_credentials = is_post
        || request.authorization.is_some()
        || !url.username().is_empty()
        || url.password().is_some();
    let redirects = Policy::custom(move |attempt| {
        let keeps_method = matches!(attempt.status().as_u16(), 307 | 308);
        match check_redirect(attempt.previous(), attempt.url(), has_credentials) {
            Err(why) => attempt.error(why),
            // The other statuses would turn it into a GET, whose error would hide the cause.
            Ok(()) if is_post && !keeps_method => attempt.stop(),
            Ok(()) => attempt.follow(),
        }
    });
    let (target, tls, fs) = (url.clone(), tls.clone(), Arc::clone(fs));
    let client = spawn_blocking(move || {
        let client = builder(&target, tls, &*fs)?.timeout(TIMEOUT).redirect(redirects);
        client.pool_max_idle_per_host(idle_max).build().map_err(classify)
    });
    client.await.map_err(|e| e.to_string())?
}

async fn exchange(
    client: &reqwest::Client,
    url: Url,
    request: Request<'_>,
    bytes_max: usize,
) -> Result<Vec<u8>, Failure> {
    let builder = match request.form {
        None => client.get(url),
        Some(form) => client
            .post(url)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.to_owned()),
    };
    receive(builder, request.authorization, bytes_max).await
}

pub(super) async fn receive(
    mut builder: reqwest::RequestBuilder,
    authorization: Option<&str>,
    bytes_max: usize,
) -> Result<Vec<u8>, Failure> {
    if let Some(authorization) = authorization {
        let mut value = HeaderValue::from_str(authorization)
            .map_err(|_| "the credential has characters that HTTP does not allow".to_owned())?;
        value.set_sensitive(true);
        builder = builder.header(AUTHORIZATION, value);
    }
    let mut response = builder.header(ACCEPT, "application/json").send().await.map_err(classify)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(classify)? {
        if chunk.len() > bytes_max.saturating_sub(body.len()) {
            return Err(Failure::TooLong(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    let status = response.status();
    if status.is_success() { Ok(body) } else { Err(Failure::Rejected(status, body)) }
}

/// reqwest's timeouts include the look-up, and its own resolver drops a late result. With ours, a
/// retry continues that look-up or has its result, even on a new client.
struct SharedResolver;

impl Resolve for SharedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(look_up(name))
    }
}

async fn look_up(name: Name) -> Result<Addrs, Box<dyn Error + Send + Sync>> {
    // reqwest replaces port 0 with that of the URL.
    let addresses = resolver::resolve(name.as_str(), 0).await?;
    Ok(Box::new(addresses.into_iter()))
}

/// Requests are rare, and a client for each picks up a renewed truststore. Reads files.
fn builder(url: &Url, mut tls: Tls, fs: &dyn Fs) -> Result<reqwest::ClientBuilder, Failure> {
    let environment = Environment::of_process();
    tls.trusted = tls.trusted.or_else(|| environment.truststore());
    let tls = match Client::open(&tls, fs) {
        // reqwest needs TLS settings in any case, but a bad store must not break plain HTTP.
        Err(_) if url.scheme() == "http" => {
            Client::open(&Tls { own: None, trusted: None, ..tls }, fs)
        }
        opened => opened,
    };
    let tls = Arc::unwrap_or_clone(tls.map_err(|e| Failure::Tls(e.to_string()))?.config());
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .dns_resolver(SharedResolver)
        .user_agent(USER_AGENT)
        .referer(false);
    Ok(environment.apply_proxies(client, url)?)
}

/// A client for many and long requests, to `endpoint` or to a cloud provider. Its caller times
/// them out.
pub(super) fn pooled_client(
    endpoint: Option<&str>,
    fs: &dyn Fs,
) -> Result<reqwest::Client, String> {
    let url = parse(endpoint.unwrap_or("https://provider"))?;
    let tls = Tls::of(&|_| None).map_err(|broken| format!("{broken:?}"))?;
    let client = builder(&url, tls, fs).map_err(|e| e.to_string())?.connect_timeout(TIMEOUT / 4);
    client.redirect(Policy::none()).http1_only().build().map_err(|e| classify(e).to_string())
}

/// Whether the redirect to `next` may be followed after the requests to `previous`.
fn check_redirect(previous: &[Url], next: &Url, has_credentials: bool) -> Result<(), String> {
    let origin = next.origin().ascii_serialization();
    if previous.len() > REDIRECTS_MAX {
        Err(format!("more than {REDIRECTS_MAX} redirects"))
    } else if next.scheme() != "https" && previous.iter().any(|url| url.scheme() == "https") {
        Err(format!("a redirect from https to {origin} is not allowed"))
    } else if has_credentials && previous.iter().any(|url| url.origin() != next.origin()) {
        Err(format!("credentials are not forwarded to {origin}: configure the final URL"))
    } else {
        Ok(())
    }
}

/// The error with its causes, which reqwest's own message leaves out.
fn classify(error: reqwest::Error) -> Failure {
    if error.is_timeout() {
        return format!("no complete response within {} s", TIMEOUT.as_secs()).into();
    }
    let error = error.without_url();
    let mut messages = Vec::new();
    let mut next: Option<&(dyn Error + 'static)> = Some(&error);
    while let Some(cause) = next {
        if let Some(failure) = cause.downcast_ref::<rustls::Error>() {
            let why = check_openssl().err().unwrap_or_else(|| explain(failure));
            return Failure::Tls(format!("SSL handshake failed: {why}"));
        }
        // The `source` of an `io::Error` skips the error that it wraps.
        next = match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped),
            None => {
                messages.push(cause.to_string());
                cause.source()
            }
        };
    }
    Failure::Failed(messages.join(": "))
}

#[cfg(test)]
pub(super) mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    /// Handles one request, whose text this gives. The head's first line is `status`.
    pub(in crate::net) async fn serve(listener: &TcpListener, status: &str, body: &str) -> String {
        let (mut socket, _) = listener.accept().await.unwrap();
        let (mut request, mut piece) = (Vec::new(), [0; 1000]);
        // What follows the head comes with it, or right after.
        let is_whole = |text: &[u8]| {
            let text = String::from_utf8_lossy(text).to_ascii_lowercase();
            let Some((head, rest)) = text.split_once("\r\n\r\n") else { return false };
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            rest.len() >= length.map_or(0, |n| n.parse().unwrap())
        };
        while !is_whole(&request) {
            let n = socket.read(&mut piece).await.unwrap();
            assert_ne!(n, 0, "{request:?}");
            request.extend_from_slice(&piece[..n]);
        }
        let length = body.len();
        let response = format!(
            "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        socket.write_all(response.as_bytes()).await.unwrap();
        // Until the client has read it.
        let _ = socket.read(&mut piece).await;
        String::from_utf8(request).unwrap()
    }

    #[tokio::test]
    async fn a_document_comes_whole_or_not_at_all() {
        let (tls, fs) = (Tls::of(&|_| None).unwrap(), crate::os::OsFs);
        let fs: Arc<dyn Fs> = Arc::new(fs);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://localhost:{}/keys?a=1", listener.local_addr().unwrap().port());
        let responses = [
            ("200 OK", "{}", Ok(b"{}".to_vec())),
            ("404 Not Found", "{}", Err("404 Not Found")),
            ("200 OK", "longer than ten", Err("longer than 10 bytes")),
        ];
        for (head, body, wanted) in responses {
            let (actual, requests) =
                tokio::join!(fetch(&url, &tls, &fs, 10), serve(&listener, head, body));
            let requests = requests.to_lowercase();
            assert!(requests.starts_with("get /keys?a=1 http/1.1\r\n"), "{requests}");
            assert!(requests.contains("\r\nhost: localhost:"), "{requests}");
            assert!(requests.contains("\r\nuser-agent: vltava/"), "{requests}");
            match (actual, wanted) {
                (Err(why), Err(wanted)) => assert!(why.contains(wanted), "{why}"),
                (actual, wanted) => assert_eq!(actual, wanted.map_err(str::to_owned)),
            }
        }
    }

    #[tokio::test]
    async fn redirects_are_followed_but_credentials_stay_with_their_origin() {
        let (tls, fs) = (Tls::of(&|_| None).unwrap(), crate::os::OsFs);
        let fs: Arc<dyn Fs> = Arc::new(fs);
        let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let second = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/a", first.local_addr().unwrap());
        let away = format!("307 Moved\r\nLocation: http://{}/b", second.local_addr().unwrap());
        let (body, ..) = tokio::join!(
            fetch(&url, &tls, &fs, 10),
            serve(&first, &away, ""),
            serve(&second, "200 OK", "{}")
        );
        assert_eq!(body.unwrap(), b"{}");

        let request = Request { authorization: Some("Basic eA=="), form: Some("a=b") };
        let post = || send(&url, request, &tls, &fs, 10);
        let (result, _) = tokio::join!(post(), serve(&first, &away, ""));
        let error = result.unwrap_err().to_string();
        assert!(error.contains("credentials are not forwarded"), "{error}");
        let (body, repeated) = tokio::join!(post(), async {
            serve(&first, "308 Moved\r\nLocation: /b", "").await;
            serve(&first, "200 OK", "{}").await
        });
        assert_eq!(body.unwrap(), b"{}");
        assert!(repeated.starts_with("POST /b") && repeated.contains("Basic eA=="), "{repeated}");
        let (result, _) = tokio::join!(post(), serve(&first, "302 Found\r\nLocation: /b", ""));
        assert!(matches!(result, Err(Failure::Rejected(StatusCode::FOUND, _))));
    }

    #[test]
    fn redirects_are_bounded_and_never_leave_https() {
        let [plain, secure] = ["http://a/", "https://a/"].map(|url| Url::parse(url).unwrap());
        let chain = [plain.clone(), secure.clone()];
        assert_eq!(check_redirect(&chain[..1], &secure, false), Ok(()));
        assert!(check_redirect(&chain, &plain, false).unwrap_err().contains("from https"));
        let long = vec![plain.clone(); REDIRECTS_MAX + 1];
        assert!(check_redirect(&long, &plain, false).unwrap_err().contains("more than"));
    }

    #[test]
    fn a_file_may_be_named_in_several_ways() {
        for url in ["file:/a", "file:///a", "FILE://localhost/a"] {
            assert_eq!(file(url), Some("/a"), "{url}");
        }
        assert_eq!(file("http://a"), None);
    }

    #[tokio::test]
    async fn a_request_outlasts_a_slow_look_up() {
        let tls = Tls::of(&|_| None).unwrap();
        let fs: Arc<dyn Fs> = Arc::new(crate::os::OsFs);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://jwks.invalid:{}/", listener.local_addr().unwrap().port());
        // A client for the loopback address ignores the proxy variables.
        let session = Session::open("http://localhost", None, &tls, &fs).await.unwrap();
        tokio::spawn(async move { serve(&listener, "200 OK", "{}").await });

        let request = Box::pin(session.get(&url, 10));
        let body = resolver::tests::during_slow_look_up("jwks.invalid", request).await;
        assert_eq!(body.unwrap(), b"{}");
    }
}
