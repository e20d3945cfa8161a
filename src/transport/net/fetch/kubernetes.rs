//! Reads a Secret or a ConfigMap from the API server, as the pod's service account.

use std::{
    env,
    net::Ipv6Addr,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use reqwest::StatusCode;
use serde_json::Value;

use super::{Failure, Request, send};
use crate::{
    base::ports::Fs,
    config::{
        load::kubernetes::{Data, Object, ObjectKind, Reader},
        tls::Tls,
    },
};

const DIRECTORY: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const FILE_BYTES_MAX: u64 = 1 << 20;
/// An object has 1 MiB of data at most, which Base64 and annotations inflate.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// Why an object was not read. Neither quotes a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadError {
    /// Another attempt may succeed.
    Transient(String),
    /// Somebody must change the pod or the object.
    Permanent(String),
}

/// Makes one attempt to read an object, with the pod's account from this file system.
#[derive(Debug)]
pub struct PodReader(pub Arc<dyn Fs>);

impl Reader for PodReader {
    fn read(&self, object: &Object) -> Result<Data, String> {
        with_account(object, async |account| {
            let read = account.read(object, &self.0).await;
            read.map_err(|(ReadError::Transient(why) | ReadError::Permanent(why))| why)
        })
    }
}

/// Blocks on `read`, which reads `object` with the pod's account.
///
/// # Errors
/// That of `read`, or this process runs in no pod.
pub fn with_account<T: Send>(
    object: &Object,
    read: impl AsyncFnOnce(Account) -> Result<T, String> + Send,
) -> Result<T, String> {
    let account = Account::of_pod().map_err(|why| format!("cannot read {object}: {why}"))?;

    // On a thread of its own, because the caller's may belong to a runtime.
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|e| e.to_string())?.block_on(read(account))
    };
    let read = thread::scope(|scope| scope.spawn(run).join());
    let read = read.unwrap_or_else(|panic| std::panic::resume_unwind(panic));

    // Errors of dynamic configs omit the cause, since clients see them.
    read.inspect_err(|why| tracing::warn!("Failed to resolve a placeholder: {why}"))
}

/// An API server, and the files of a service account there.
#[derive(Debug)]
pub struct Account {
    url: String,
    directory: PathBuf,
}

impl Account {
    /// That of the pod in which this process runs.
    ///
    /// # Errors
    /// It runs in none.
    pub(crate) fn of_pod() -> Result<Self, String> {
        let variable = |name: &str| {
            let value = env::var(name).ok().filter(|value| !value.is_empty());
            value.ok_or_else(|| format!("{name} is not set: run this in the node's pod"))
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;

        let host = if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host };
        Ok(Self { url: format!("https://{host}:{port}"), directory: DIRECTORY.into() })
    }

    /// Makes one request. It reads the account's files again, as the kubelet rotates the token.
    ///
    /// # Errors
    /// One line, which names the object.
    pub async fn read(&self, object: &Object, fs: &Arc<dyn Fs>) -> Result<Data, ReadError> {
        let file = |name| {
            read_file(&**fs, &self.directory.join(name))
                .map_err(|why| ReadError::Permanent(format!("cannot read {object}: {why}")))
        };
        let authorization = format!("Bearer {}", file("token")?);
        let ca = file("ca.crt")?;
        let namespace = object.namespace.clone().map_or_else(|| file("namespace"), Ok)?;

        let ca_key = self.directory.join("ca.crt").display().to_string();
        let given = |key: &str| {
            (key == "ssl.truststore.certificates").then(|| (ca_key.clone(), ca.clone()))
        };
        let tls = Tls::of(&given).map_err(|(_, rule)| ReadError::Permanent(rule))?;

        let resource = match object.kind {
            ObjectKind::Secret => "secrets",
            ObjectKind::ConfigMap => "configmaps",
        };
        let url = format!("{}/api/v1/namespaces/{namespace}/{resource}/{}", self.url, object.name);
        let request = Request { authorization: Some(&authorization), form: None };

        match send(&url, request, &tls, fs, RESPONSE_BYTES_MAX).await {
            Ok(body) => data(object.kind, &body).ok_or_else(|| {
                ReadError::Transient(format!(
                    "{} responded with something else than {object}",
                    self.url
                ))
            }),
            Err(failure) => Err(self.explain(object, &failure)),
        }
    }

    fn explain(&self, object: &Object, failure: &Failure) -> ReadError {
        let server = format!("the Kubernetes API server at {}", self.url);
        let Failure::Rejected(status, body) = failure else {
            return ReadError::Transient(format!(
                "cannot read {object} from {server}: {failure}. Check that network policies, and \
                 NO_PROXY if there is a proxy, let this pod connect to it"
            ));
        };

        let message = serde_json::from_slice::<Value>(body).ok();
        let message = message.as_ref().and_then(|status| status.get("message")?.as_str());
        let reason = message.map_or_else(|| status.to_string(), |text| text.replace('\n', " "));
        match *status {
            StatusCode::NOT_FOUND => ReadError::Permanent(format!(
                "{object} does not exist: create it, or correct its name"
            )),
            StatusCode::FORBIDDEN => ReadError::Permanent(format!(
                "{object} is forbidden: give the pod's service account a Role with the verb `get` \
                 for it ({reason})"
            )),
            StatusCode::UNAUTHORIZED => ReadError::Transient(format!(
                "cannot read {object}: {server} rejects the token in {}. The kubelet renews it; if \
                 this persists, check that the service account exists",
                self.directory.display()
            )),
            _ => ReadError::Transient(format!("cannot read {object}: {server} responds: {reason}")),
        }
    }
}

fn read_file(fs: &dyn Fs, path: &Path) -> Result<String, String> {
    let bytes = fs.read(path, FILE_BYTES_MAX).map_err(|e| e.to_string());
    let text = bytes.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());

    // An empty CA would stand for those of the system.
    let text =
        text.and_then(|text| if text.is_empty() { Err("empty".to_owned()) } else { Ok(text) });
    text.map_err(|why| {
        format!("{}: {why}. Mount the service account's token in the pod", path.display())
    })
}

/// `None` unless `body` is an object of that kind.
fn data(kind: ObjectKind, body: &[u8]) -> Option<Data> {
    let object: Value = serde_json::from_slice(body).ok()?;
    if object.get("kind")?.as_str()? != format!("{kind:?}") {
        return None;
    }
    let Some(values) = object.get("data") else { return Some(Data::new()) };

    let decode = |value: &Value| match kind {
        // A Secret can have binary values beside those that a placeholder names.
        ObjectKind::Secret => {
            Some(String::from_utf8_lossy(&STANDARD.decode(value.as_str()?).ok()?).into_owned())
        }
        ObjectKind::ConfigMap => value.as_str().map(str::to_owned),
    };
    values.as_object()?.iter().map(|(key, value)| Some((key.clone(), decode(value)?))).collect()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::{super::tests::serve, *};
    use crate::os::OsFs;

    const SECRET: &str = r#"{"kind": "Secret", "data": {"a.key": "c2VjcmV0", "a.p12": "/w=="}}"#;

    struct Server {
        listener: TcpListener,
        account: Account,
        _directory: tempfile::TempDir,
    }

    impl Server {
        async fn start() -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let directory = tempfile::tempdir().unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            let account = Account { url, directory: directory.path().to_owned() };

            let server = Self { listener, account, _directory: directory };
            ["token", "ca.crt", "namespace"].iter().for_each(|name| server.write(name, "own\n"));
            server
        }

        fn write(&self, name: &str, text: &str) {
            OsFs.write_atomic(&self.account.directory.join(name), text.as_bytes()).unwrap();
        }

        async fn read(&self) -> Result<Data, ReadError> {
            let object = Object { kind: ObjectKind::Secret, namespace: None, name: "a".to_owned() };
            self.account.read(&object, &(Arc::new(OsFs) as _)).await
        }

        async fn exchange(&self, status: &str, body: &str) -> (Result<Data, ReadError>, String) {
            tokio::join!(self.read(), serve(&self.listener, status, body))
        }
    }

    #[tokio::test]
    async fn each_request_has_the_current_token() {
        let server = Server::start().await;
        for token in ["first", "rotated"] {
            server.write("token", token);
            let (data, request) = server.exchange("200 OK", SECRET).await;

            assert_eq!(data.unwrap()["a.key"], "secret");
            assert!(request.starts_with("GET /api/v1/namespaces/own/secrets/a "), "{request}");
            assert!(request.contains(&format!("Bearer {token}\r\n")), "{request}");
        }
    }

    #[tokio::test]
    async fn only_a_missing_or_forbidden_object_is_not_worth_another_attempt() {
        let server = Server::start().await;
        for (status, body, is_permanent, text) in [
            ("404 Not Found", "{}", true, "Secret a does not exist"),
            ("403 Forbidden", r#"{"message": "User u cannot"}"#, true, "(User u cannot)"),
            ("401 Unauthorized", "{}", false, "rejects the token"),
            ("429 Too Many Requests", "", false, "429"),
            ("503 Service Unavailable", "<html>", false, "503"),
            ("200 OK", &SECRET[..50], false, "something else than Secret a"),
            ("200 OK", "{}", false, "something else than Secret a"),
        ] {
            let error = match server.exchange(status, body).await.0.unwrap_err() {
                ReadError::Permanent(error) if is_permanent => error,
                ReadError::Transient(error) if !is_permanent => error,
                other => panic!("{status}: {other:?}"),
            };
            assert!(error.contains(text) && !error.contains("c2Vj"), "{error}");
        }
    }

    #[tokio::test]
    async fn no_request_is_made_without_the_ca() {
        let server = Server::start().await;
        server.write("ca.crt", "\n");
        let error = server.read().await.unwrap_err();
        assert!(
            matches!(error, ReadError::Permanent(message) if message.contains("ca.crt: empty"))
        );
    }
}
