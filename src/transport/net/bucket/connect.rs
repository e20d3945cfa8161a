//! Clients for S3, Google Cloud Storage, Azure and directories. Nothing is sent here.

use std::{sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, ClientOptions, ObjectStore, RetryConfig,
    aws::Checksum,
    client::{HttpClient, HttpConnector},
    local::LocalFileSystem,
};

use super::{
    Store,
    cloud::Cloud,
    directory::Directory,
    environment::Environment,
    federation,
    progress::{STALL_TIMEOUT, StallTimeout},
    read_only::ReadOnly,
    responses::Corrected,
};
use crate::{
    base::ports::Fs,
    config::tier::{Location, Service, URL},
    net::fetch,
};

/// Our TLS client trusts the same CAs as for every other HTTPS request.
#[derive(Debug)]
struct Connector(HttpClient);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

/// Short: callers try again, and should learn the cause soon. A stalled request is retried once.
fn retries() -> RetryConfig {
    let (init_backoff, max_backoff) = (Duration::from_millis(100), Duration::from_secs(2));
    RetryConfig {
        backoff: BackoffConfig { init_backoff, max_backoff, base: 2.0 },
        max_retries: 4,
        retry_timeout: STALL_TIMEOUT + Duration::from_secs(15),
    }
}

/// Calls the setter of a builder for each value that is there.
macro_rules! with {
    ($builder:expr $(, $setter:ident($value:expr))*) => {{
        let builder = $builder;
        $(let builder = match $value {
            Some(value) => builder.$setter(value),
            None => builder,
        };)*
        builder
    }};
}

/// `endpoint` with the bucket in its host name. The crate leaves that to its caller.
fn virtual_hosted(endpoint: &str, bucket: &str) -> Result<String, Box<dyn std::error::Error>> {
    let mut url: reqwest::Url = endpoint.parse()?;
    let host = url
        .domain()
        .ok_or("vltava.remote.storage.s3.virtual.hosted needs an endpoint with a host name")?;
    url.set_host(Some(&format!("{bucket}.{host}")))?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

fn client(
    at: &Location,
    environment: Environment,
    fs: &Arc<dyn Fs>,
) -> Result<Arc<dyn ObjectStore>, Box<dyn std::error::Error>> {
    let (keys, secret) = (&at.keys, at.secret_access_key.as_ref().map(|key| key.expose().trim()));
    let endpoint = keys.endpoint.as_deref().map(|url| url.trim_end_matches('/').to_owned());
    let connector = || {
        let client = fetch::pooled_client(endpoint.as_deref(), &**fs)?;
        let client = StallTimeout { client, stall_timeout: STALL_TIMEOUT };
        let is_s3 = matches!(at.service, Service::S3(_));
        Ok::<_, String>(Connector(HttpClient::new(Corrected { client, is_s3 })))
    };
    let kms_key_id = keys.s3_kms_key_id.as_ref().filter(|id| !id.is_empty());
    if kms_key_id.is_some() && !matches!(at.service, Service::S3(_)) {
        return Err("vltava.remote.storage.s3.kms.key.id applies only to s3://: remove it".into());
    }
    // Credentials of the environment must not mix with configured ones.
    let is_configured = secret.is_some() || keys.credentials_file.is_some();
    let environment = if is_configured { Environment::default() } else { environment };

    Ok(match &at.service {
        Service::S3(bucket) => {
            let builder = environment.s3(at)?;
            let endpoint = match &endpoint {
                Some(url) if keys.s3_virtual_hosted => Some(virtual_hosted(url, bucket)?),
                other => other.clone(),
            };
            let builder = with!(
                builder,
                with_endpoint(endpoint),
                with_virtual_hosted_style_request(keys.s3_virtual_hosted.then_some(true)),
                with_token(keys.session_token.as_ref().map(|token| token.expose().trim())),
                with_region(&keys.region),
                with_access_key_id(&keys.access_key_id),
                with_secret_access_key(secret),
                with_checksum_algorithm(keys.s3_checksum.then_some(Checksum::SHA256)),
                with_sse_kms_encryption(kms_key_id)
            );
            Arc::new(
                builder
                    .with_bucket_name(bucket)
                    .with_retry(retries())
                    .with_http_connector(connector()?)
                    .build()?,
            )
        }
        Service::Google(bucket) => {
            // Bulk deletes need the JSON API, which an endpoint of the XML API may lack.
            let builder = environment.google(at)?.with_disable_bulk_delete(true);
            let builder = with!(builder, with_base_url(&endpoint));
            let builder =
                federation::add_credentials(builder, keys.credentials_file.as_deref(), fs)?;
            Arc::new(
                builder
                    .with_bucket_name(bucket)
                    .with_retry(retries())
                    .with_http_connector(connector()?)
                    .build()?,
            )
        }
        Service::Azure(container) => {
            let builder = environment.azure(at)?;
            let builder = with!(
                builder,
                with_endpoint(endpoint.clone()),
                with_account(&keys.access_key_id),
                with_access_key(secret)
            );
            Arc::new(
                builder
                    .with_container_name(container)
                    .with_retry(retries())
                    .with_http_connector(connector()?)
                    .build()?,
            )
        }
        Service::Directory(path) => {
            if !fs.stat(path)?.is_some_and(|entry| entry.is_dir) {
                return Err("there is no such directory: mount or create it".into());
            }
            Arc::new(LocalFileSystem::new_with_prefix(path)?)
        }
    })
}

/// The bucket at a location.
///
/// # Errors
/// Its settings cannot be used.
pub fn open(at: &Location, fs: &Arc<dyn Fs>) -> Result<Arc<dyn Store>, String> {
    open_with(at, Environment::of_process(), fs)
}

fn open_with(
    at: &Location,
    environment: Environment,
    fs: &Arc<dyn Fs>,
) -> Result<Arc<dyn Store>, String> {
    let client = client(at, environment, fs).map_err(|e| format!("{URL}={}: {e}", at.url))?;
    let base = match &at.service {
        Service::S3(bucket) => format!("s3://{bucket}"),
        Service::Google(bucket) => format!("gs://{bucket}"),
        Service::Azure(container) => format!("az://{container}"),
        Service::Directory(path) => format!("file://{}", path.display()),
    };
    let cloud = Cloud {
        client,
        base,
        prefix: at.prefix.clone(),
        always_has_versions: matches!(at.service, Service::Google(_)),
    };

    Ok(match &at.service {
        Service::Directory(path) => {
            let directory = Directory::new(path.clone(), Arc::clone(fs), cloud);
            share(directory.map_err(|e| format!("{URL}={}: {e}", at.url))?, at)
        }
        _ => share(cloud, at),
    })
}

fn share(store: impl Store + 'static, at: &Location) -> Arc<dyn Store> {
    if at.keys.read_only { Arc::new(ReadOnly(store)) } else { Arc::new(store) }
}

#[cfg(test)]
pub(super) mod tests {
    use std::ffi::OsString;

    use tokio::net::TcpListener;

    use super::*;
    use crate::{
        config::{Layers, Sources, load::load},
        os::OsFs,
    };

    pub(in crate::net) fn location(text: &str) -> Location {
        let loaded = load(&Sources { path: "f", text, ..Sources::default() }).unwrap();
        Location::read(&Layers::fixed(loaded.settings)).unwrap().unwrap()
    }

    /// Stands in for a store, and for the services that issue its credentials.
    pub(in crate::net) struct Server {
        listener: TcpListener,
        pub(in crate::net) url: String,
    }

    impl Server {
        pub(in crate::net) async fn start() -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            Self { listener, url }
        }

        pub(in crate::net) fn open(
            &self,
            scheme: &str,
            variables: &[(&str, &str)],
        ) -> Result<Arc<dyn Store>, String> {
            let url = self.url.as_str();
            let text = format!("{URL}={scheme}://bucket\nvltava.remote.storage.endpoint={url}");
            // No test may reach the metadata service of the host.
            let metadata = [("AWS_METADATA_ENDPOINT", url), ("IDENTITY_ENDPOINT", url)];
            let all = metadata.iter().chain(variables);
            let all = all.map(|&(name, value)| (OsString::from(name), OsString::from(value)));

            let fs: Arc<dyn Fs> = Arc::new(OsFs);
            open_with(&location(&text), Environment(all.collect()), &fs)
        }

        /// Responds to one request, and returns it.
        pub(in crate::net) async fn respond(&self, head: &str, body: &str) -> String {
            let request = Box::pin(fetch::tests::serve(&self.listener, head, body));
            tokio::time::timeout(STALL_TIMEOUT, request).await.expect("a request")
        }

        pub(in crate::net) async fn accept_put(&self) -> String {
            self.respond("200 OK\r\nETag: \"1\"", "").await
        }
    }

    #[test]
    fn a_virtual_hosted_bucket_is_part_of_the_host_name() {
        let url = |endpoint| virtual_hosted(endpoint, "b").map_err(|e| e.to_string());

        assert_eq!(url("https://s3.example:9000/x").unwrap(), "https://b.s3.example:9000/x");
        assert_eq!(url("http://localhost").unwrap(), "http://b.localhost");
        assert!(url("http://127.0.0.1:9000").unwrap_err().contains("host name"));
    }
}
