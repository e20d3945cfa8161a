//! Google's workload identity federation (AIP-4117), which `object_store` lacks.
//!
//! A credentials file of the type `external_account` says where another provider's token is. Google's
//! STS exchanges that for an access token, which may in turn obtain one of a service account.

use std::{fmt, path::Path, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use object_store::{
    CredentialProvider,
    gcp::{GcpCredential, GoogleCloudStorageBuilder, GoogleConfigKey as Key},
};
use reqwest::{Method, RequestBuilder, header::CONTENT_TYPE};
use serde_json::{Value, json};
use tokio::{sync::Mutex, time::Instant};

use crate::{
    base::ports::Fs,
    config::tls::Tls,
    net::fetch::{self, Failure, Request},
};

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// Google's default, and the longest that we use a token.
const LIFETIME_SECONDS: u64 = 3600;
/// Requests wait during a refresh, so one that has failed is not repeated at once.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Adds the credentials of the configured `file`, or an external account of the environment.
pub(super) fn add_credentials(
    builder: GoogleCloudStorageBuilder,
    file: Option<&str>,
    fs: &Arc<dyn Fs>,
) -> Result<GoogleCloudStorageBuilder, String> {
    let preferred = [Key::ServiceAccount, Key::ServiceAccountKey, Key::BearerToken];
    let has_preferred = preferred.iter().any(|key| builder.get_config_value(key).is_some());
    let default = builder.get_config_value(&Key::ApplicationCredentials).filter(|_| !has_preferred);
    let default = default.as_deref();
    let Some(path) = file.or(default) else { return Ok(builder) };

    // The crate reports a file that cannot be read.
    let content = fs.read(Path::new(path), DOCUMENT_BYTES_MAX as u64).unwrap_or_default();
    let config = parse(&content);
    Ok(if config["type"] == "external_account" {
        let account = ExternalAccount::new(&config, fs).map_err(|why| format!("{path}: {why}"))?;
        builder.with_credentials(Arc::new(account))
    } else if file.is_some() {
        builder.with_service_account_path(path)
    } else {
        builder
    })
}

/// Null, which has no fields, unless it is JSON.
fn parse(document: &[u8]) -> Value {
    serde_json::from_slice(document).unwrap_or_default()
}

fn field(object: &Value, name: &str) -> Result<String, String> {
    let text = object[name].as_str().filter(|text| !text.is_empty());
    text.map(str::to_owned).ok_or_else(|| format!("the JSON field {name} is missing"))
}

fn lifetime(seconds: &Value) -> Duration {
    Duration::from_secs(seconds.as_u64().unwrap_or(LIFETIME_SECONDS).min(LIFETIME_SECONDS))
}

fn describe(url: &str, failure: &Failure) -> String {
    let Failure::Rejected(_, body) = failure else { return format!("{url}: {failure}") };
    let body = parse(body);
    match field(&body, "error_description").or_else(|_| field(&body["error"], "message")) {
        Ok(message) => format!("{url}: {failure}: {message}"),
        Err(_) => format!("{url}: {failure}"),
    }
}

/// Where the other provider's token is. It is read for each exchange, as it is rotated.
enum Source {
    File(String),
    Url { url: String, headers: Vec<(String, String)> },
}

impl Source {
    fn new(source: &Value) -> Result<Self, String> {
        if let Ok(path) = field(source, "file") {
            return Ok(Self::File(path));
        }

        // The `url` of an AWS source has keys to sign with, and no token.
        let url = field(source, "url").ok().filter(|_| source["environment_id"].is_null());
        let url = url.ok_or(
            "credential_source must be a token in a file or at a URL, not AWS, an executable or a \
             certificate: run gcloud's create-cred-config with --credential-source-file",
        )?;
        let headers = source["headers"].as_object().into_iter().flatten();
        let headers =
            headers.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
        Ok(Self::Url { url, headers: headers.collect() })
    }
}

struct Token {
    credential: Arc<GcpCredential>,
    /// Never after `expires_at`.
    refresh_at: Instant,
    expires_at: Instant,
}

struct ExternalAccount {
    source: Source,
    /// The token's field, if the source is JSON.
    source_field: Option<String>,
    subject_token_type: String,
    audience: String,
    token_url: String,
    impersonation_url: Option<String>,
    impersonation_lifetime: Duration,
    tls: Tls,
    fs: Arc<dyn Fs>,
    /// Locked during a refresh, so that there is one at a time.
    token: Mutex<Option<Token>>,
}

impl fmt::Debug for ExternalAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExternalAccount").finish_non_exhaustive()
    }
}

impl ExternalAccount {
    fn new(config: &Value, fs: &Arc<dyn Fs>) -> Result<Self, String> {
        let format = &config["credential_source"]["format"];
        let is_json = format["type"] == "json";
        let impersonation = &config["service_account_impersonation"];

        Ok(Self {
            source: Source::new(&config["credential_source"])?,
            source_field: is_json.then(|| field(format, "subject_token_field_name")).transpose()?,
            subject_token_type: field(config, "subject_token_type")?,
            audience: field(config, "audience")?,
            token_url: field(config, "token_url")?,
            impersonation_url: field(config, "service_account_impersonation_url").ok(),
            impersonation_lifetime: lifetime(&impersonation["token_lifetime_seconds"]),
            tls: Tls::of(&|_| None).map_err(|(_, rule)| rule)?,
            fs: Arc::clone(fs),
            token: Mutex::new(None),
        })
    }

    async fn request(&self, method: Method, url: &str) -> Result<RequestBuilder, String> {
        let parsed = fetch::parse(url).map_err(|why| format!("{url}: {why}"))?;
        // As with a form, no redirect may take its secrets to another origin.
        let like = Request { authorization: None, form: Some("") };
        let client = fetch::client_for(&parsed, &like, &self.tls, &self.fs).await;
        Ok(client.map_err(|e| e.to_string())?.request(method, parsed))
    }

    async fn read_subject_token(&self) -> Result<String, String> {
        let content = match &self.source {
            Source::File(path) => {
                let url = format!("file:{path}");
                let content = fetch::fetch(&url, &self.tls, &self.fs, DOCUMENT_BYTES_MAX).await;
                content.map_err(|why| format!("{path}: {why}"))?
            }
            Source::Url { url, headers } => {
                let mut request = self.request(Method::GET, url).await?;
                for (name, value) in headers {
                    request = request.header(name.as_str(), value.as_str());
                }
                let content = fetch::receive(request, None, DOCUMENT_BYTES_MAX).await;
                content.map_err(|failure| describe(url, &failure))?
            }
        };

        match &self.source_field {
            Some(name) => field(&parse(&content), name),
            None => Ok(String::from_utf8_lossy(&content).trim().to_owned()),
        }
    }

    async fn post(
        &self,
        url: &str,
        authorization: Option<&str>,
        body: Value,
    ) -> Result<Value, String> {
        let request = self.request(Method::POST, url).await?;
        let request = request.header(CONTENT_TYPE, "application/json").body(body.to_string());
        let response = fetch::receive(request, authorization, DOCUMENT_BYTES_MAX).await;
        response.map(|body| parse(&body)).map_err(|failure| describe(url, &failure))
    }

    /// A new access token, and its lifetime.
    async fn exchange(&self) -> Result<(String, Duration), String> {
        let subject_token = self.read_subject_token().await?;
        let body = json!({
            "grantType": "urn:ietf:params:oauth:grant-type:token-exchange",
            "requestedTokenType": "urn:ietf:params:oauth:token-type:access_token",
            "audience": self.audience,
            "scope": SCOPE,
            "subjectToken": subject_token,
            "subjectTokenType": self.subject_token_type,
        });
        let response = self.post(&self.token_url, None, body).await?;
        let federated = field(&response, "access_token")?;
        let Some(url) = &self.impersonation_url else {
            return Ok((federated, lifetime(&response["expires_in"])));
        };

        let authorization = format!("Bearer {federated}");
        let seconds = format!("{}s", self.impersonation_lifetime.as_secs());
        let body = json!({ "scope": [SCOPE], "lifetime": seconds });
        let response = self.post(url, Some(authorization.as_str()), body).await?;
        Ok((field(&response, "accessToken")?, self.impersonation_lifetime))
    }

    async fn credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let mut held = self.token.lock().await;
        let began = Instant::now();
        if let Some(token) = held.as_ref().filter(|token| began < token.refresh_at) {
            return Ok(Arc::clone(&token.credential));
        }

        let why = match self.exchange().await {
            Ok((bearer, lifetime)) => {
                let credential = Arc::new(GcpCredential { bearer });
                *held = Some(Token {
                    credential: Arc::clone(&credential),
                    refresh_at: began + lifetime / 2,
                    expires_at: began + lifetime,
                });
                return Ok(credential);
            }
            Err(why) => why,
        };

        let now = Instant::now();
        let Some(token) = held.as_mut().filter(|token| now < token.expires_at) else {
            let why = format!("failed to get a token for the external account: {why}");
            return Err(object_store::Error::Generic { store: "GCS", source: why.into() });
        };
        tracing::warn!(
            "Failed to refresh the token for the bucket; using the current one until it expires: \
             {why}"
        );
        token.refresh_at = token.expires_at.min(now + RETRY_PAUSE);
        Ok(Arc::clone(&token.credential))
    }
}

impl CredentialProvider for ExternalAccount {
    type Credential = GcpCredential;

    // The expansion of `async_trait`.
    fn get_credential<'a, 'call>(
        &'a self,
    ) -> BoxFuture<'call, object_store::Result<Arc<GcpCredential>>>
    where
        'a: 'call,
        Self: 'call,
    {
        Box::pin(self.credential())
    }
}

#[cfg(test)]
mod tests {
    use super::{super::connect::tests::Server, *};
    use crate::os::OsFs;

    const GRANTED: &str = r#"{"access_token":"federated","expires_in":18446744073709551615}"#;

    fn config(server: &Server, source: &Value) -> Value {
        json!({
            "type": "external_account",
            "audience": "pool",
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
            "token_url": format!("{}/v1/token", server.url),
            "credential_source": source,
        })
    }

    #[tokio::test]
    async fn a_token_in_a_file_opens_the_bucket_as_a_service_account() {
        let server = Server::start().await;
        let directory = tempfile::tempdir().unwrap();
        let (token, file) = (directory.path().join("token"), directory.path().join("account"));
        let mut config = config(&server, &json!({ "file": token.to_str() }));
        config["service_account_impersonation_url"] = format!("{}/account", server.url).into();
        std::fs::write(&token, "subject\n").unwrap();
        std::fs::write(&file, config.to_string()).unwrap();
        let variables = [("GOOGLE_APPLICATION_CREDENTIALS", file.to_str().unwrap())];
        let store = server.open("gs", &variables).unwrap();

        let (written, request) = tokio::join!(store.put("a", "x".into()), async {
            let request = server.respond("200 OK", GRANTED).await;
            assert!(request.contains(r#""subjectToken":"subject""#), "{request}");
            let request = server.respond("200 OK", r#"{"accessToken":"own"}"#).await;
            assert!(request.contains("Bearer federated\r\n"), "{request}");
            server.accept_put().await
        });
        assert_eq!(written, Ok(()));
        assert!(request.contains("Bearer own\r\n"), "{request}");

        let delete = store.delete(vec!["a".to_owned()]);
        let (deleted, request) = tokio::join!(delete, server.respond("200 OK", ""));
        assert_eq!(deleted, Ok(()));
        assert!(request.starts_with("DELETE /bucket/a "), "the token is kept: {request}");
    }

    #[tokio::test]
    async fn a_token_outlasts_a_failed_refresh_until_it_expires() {
        let server = Server::start().await;
        let source = json!({
            "url": server.url,
            "headers": { "Metadata": "True" },
            "format": { "type": "json", "subject_token_field_name": "id" },
        });
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let account = ExternalAccount::new(&config(&server, &source), &fs).unwrap();
        let deny = || server.respond("400 Bad Request", r#"{"error_description":"no identity"}"#);

        let (first, request) = tokio::join!(account.get_credential(), async {
            let request = server.respond("200 OK", r#"{"id":"subject"}"#).await;
            assert!(request.contains("metadata: True\r\n"), "{request}");
            server.respond("200 OK", GRANTED).await
        });
        assert_eq!(first.unwrap().bearer, "federated");
        assert!(request.contains(r#""subjectToken":"subject""#), "{request}");

        let now = Instant::now();
        account.token.lock().await.as_mut().unwrap().refresh_at = now;
        let (kept, _) = tokio::join!(account.get_credential(), deny());
        let credential = kept.unwrap();
        assert_eq!(credential.bearer, "federated");

        *account.token.lock().await = Some(Token { credential, refresh_at: now, expires_at: now });
        let (expired, _) = tokio::join!(account.get_credential(), deny());
        assert!(expired.is_err_and(|error| error.to_string().ends_with("no identity")));
    }

    #[test]
    fn an_unsupported_source_is_rejected_with_the_fix() {
        for source in [json!({ "environment_id": "aws1", "url": "u" }), json!({ "executable": {} })]
        {
            assert!(Source::new(&source).is_err_and(|why| why.contains("--credential-source")));
        }
    }
}
