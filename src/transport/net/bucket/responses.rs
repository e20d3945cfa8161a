//! Corrects the responses that `object_store` misreads, before its retry loop sees them. Of S3:
//!
//! - It takes every 409 for "the object exists", and does not retry. S3 means "try again".
//! - It retries no 400 or 403, although AWS's SDKs retry those of a timeout or of throttling.
//! - It retries few of the errors that come with a 200, and none of one key of a bulk delete.
//!
//! A response on which it would panic, and so abort the node, becomes an error. No failure becomes
//! a success here.

use std::io;

use futures::future::BoxFuture;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use reqwest::{Method, StatusCode, header::CONTENT_TYPE};
use serde_json::Value;

use super::progress::StallTimeout;

/// Far beyond any real expiry, and far below what overflows an `Instant`.
const EXPIRY_SECONDS_MAX: u64 = 1 << 48;
/// The codes with which a 4xx means "try again".
const TRANSIENT: [&str; 14] = [
    "BadDigest",
    "BandwidthLimitExceeded",
    "ConditionalRequestConflict",
    "KMS.ThrottlingException",
    "OperationAborted",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestTimeout",
    "RequestTimeoutException",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
];

/// The HTTP client that the crate gets.
#[derive(Debug)]
pub(super) struct Corrected {
    pub(super) client: StallTimeout,
    pub(super) is_s3: bool,
}

/// A request whose response is checked even if its status is a success.
enum Checked {
    /// For an access token of Azure or Google Cloud.
    Token,
    CompleteUpload,
    /// S3's bulk delete, with its body.
    DeleteObjects(String),
    /// Azure's, with the number of its parts.
    BlobBatch(usize),
}

impl Checked {
    fn of(request: &HttpRequest) -> Option<Self> {
        let headers = request.headers();
        let is_form = headers
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind == "application/x-www-form-urlencoded");
        if is_form || headers.contains_key("metadata") || headers.contains_key("metadata-flavor") {
            return Some(Self::Token);
        }

        let query = request.uri().query().filter(|_| request.method() == Method::POST)?;
        let body = request.body().as_bytes().cloned().unwrap_or_default();
        let body = String::from_utf8_lossy(&body).into_owned();
        if query == "delete" {
            Some(Self::DeleteObjects(body))
        } else if query.contains("comp=batch") {
            Some(Self::BlobBatch(content_ids(&body).count()))
        } else {
            query.starts_with("uploadId=").then_some(Self::CompleteUpload)
        }
    }

    /// What is wrong with the body of its response.
    fn defect(&self, body: &str) -> Option<&'static str> {
        const NOT_REQUESTED: &str = "the response to a bulk delete has an object that was not in \
            the request: check the server, and any proxy before it";
        const NO_TOKEN: &str = "the response to a token request is not JSON, or has an impossible \
            expiry: check the identity endpoint, and any proxy before it";

        match self {
            Self::Token => (!has_valid_expiry(body)).then_some(NO_TOKEN),
            Self::CompleteUpload => None,
            Self::DeleteObjects(request) => failed_keys(body)
                .any(|key| !request.contains(&format!("<Key>{key}</Key>")))
                .then_some(NOT_REQUESTED),
            Self::BlobBatch(parts) => {
                content_ids(body).any(|id| id >= *parts).then_some(NOT_REQUESTED)
            }
        }
    }
}

fn has_valid_expiry(token: &str) -> bool {
    let Ok(Value::Object(fields)) = serde_json::from_str::<Value>(token) else { return false };
    ["expires_in", "expires_on"]
        .into_iter()
        .filter_map(|name| fields.get(name))
        .filter_map(|value| value.as_u64().or_else(|| value.as_str()?.parse::<u64>().ok()))
        .all(|seconds| seconds <= EXPIRY_SECONDS_MAX)
}

/// The key of each `Error` element; empty if it has none.
fn failed_keys(xml: &str) -> impl Iterator<Item = &str> {
    xml.match_indices('<').filter_map(move |(at, _)| {
        let (tag, rest) = xml[at..].split_once(|c: char| c == '>' || c.is_whitespace())?;
        if tag.starts_with("</") || !tag.ends_with("Error") {
            return None;
        }
        let key = rest.split_once("<Key>").and_then(|(_, rest)| rest.split_once("</Key>"));
        Some(key.map_or("", |(key, _)| key))
    })
}

fn content_ids(multipart: &str) -> impl Iterator<Item = usize> {
    let headers = multipart.lines().filter_map(|line| line.split_once(':'));
    headers
        .filter(|(name, _)| name.eq_ignore_ascii_case("content-id"))
        .filter_map(|(_, id)| id.trim().parse::<usize>().ok())
}

/// The status that S3 means.
fn correct(status: StatusCode, body: &str) -> StatusCode {
    let has_code = |code: &str| body.contains(&format!("<Code>{code}<"));
    let has_failed = body.trim_end().ends_with("</Error>") || has_code("InternalError");

    if TRANSIENT.into_iter().any(has_code) {
        StatusCode::SERVICE_UNAVAILABLE
    } else if status.is_success() && has_failed {
        StatusCode::INTERNAL_SERVER_ERROR
    } else {
        status
    }
}

impl Corrected {
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let checked = Checked::of(&request);
        let response = self.client.exchange(request).await?;
        if checked.is_none() && !response.status().is_client_error() {
            return Ok(response);
        }

        let (mut head, body) = response.into_parts();
        let body = body.bytes().await?;
        let body = String::from_utf8_lossy(&body).into_owned();
        if self.is_s3 {
            head.status = correct(head.status, &body);
        }

        if head.status.is_success()
            && let Some(defect) = checked.and_then(|checked| checked.defect(&body))
        {
            return Err(HttpError::new(HttpErrorKind::Decode, io::Error::other(defect)));
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

impl HttpService for Corrected {
    // The expansion of `async_trait`.
    fn call<'a, 'call>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        'a: 'call,
        Self: 'call,
    {
        Box::pin(self.exchange(request))
    }
}

#[cfg(test)]
mod tests {
    use super::super::connect::tests::Server;

    const S3: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "key")];
    const ACCOUNT: (&str, &str) = ("AZURE_STORAGE_ACCOUNT_NAME", "account");

    fn failed_delete(key: &str, code: &str) -> String {
        let error = format!("<Key>{key}</Key><Code>{code}</Code><Message>m</Message>");
        format!("<DeleteResult><Error>{error}</Error></DeleteResult>")
    }

    #[tokio::test]
    async fn credentials_that_fit_no_header_fail_the_request() {
        const RESPONSE: &str = "<Response><AssumeRoleWithWebIdentityResult><Credentials>\
            <SessionToken>a\nb</SessionToken><SecretAccessKey>key</SecretAccessKey>\
            <AccessKeyId>id</AccessKeyId><Expiration>9999-01-01T00:00:00Z</Expiration>\
            </Credentials></AssumeRoleWithWebIdentityResult></Response>";
        let server = Server::start().await;
        let token = tempfile::NamedTempFile::new().unwrap();
        let variables = [
            ("AWS_ROLE_ARN", "role"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", token.path().to_str().unwrap()),
            ("AWS_ENDPOINT_URL_STS", server.url.as_str()),
        ];
        let store = server.open("s3", &variables).unwrap();

        let (read, _) = tokio::join!(store.get("a", None), server.respond("200 OK", RESPONSE));
        let error = read.unwrap_err().to_string();
        assert!(error.contains("header"), "{error}");
    }

    #[tokio::test]
    async fn only_a_token_with_a_possible_expiry_is_used() {
        let token =
            |n: u64| format!(r#"{{"access_token":"t","expires_in":{n},"expires_on":"{n}"}}"#);
        let (endless, valid) = (token(u64::MAX), token(1 << 32));
        let server = Server::start().await;
        let client_secret = vec![
            ACCOUNT,
            ("AZURE_CLIENT_ID", "id"),
            ("AZURE_CLIENT_SECRET", "secret"),
            ("AZURE_TENANT_ID", "tenant"),
            ("AZURE_AUTHORITY_HOST", server.url.as_str()),
        ];

        for variables in [vec![ACCOUNT], client_secret] {
            let store = server.open("az", &variables).unwrap();
            let (read, _) = tokio::join!(store.get("a", None), server.respond("200 OK", &endless));
            let error = read.unwrap_err().to_string();
            assert!(error.contains("impossible expiry"), "{error}");

            let (written, _) = tokio::join!(store.put("a", "x".into()), async {
                server.respond("200 OK", &valid).await;
                server.accept_put().await
            });
            assert_eq!(written, Ok(()));
        }
    }

    #[tokio::test]
    async fn a_bulk_delete_fails_if_the_response_has_another_object() {
        const HEAD: &str = "200 OK\r\nContent-Type: multipart/mixed; boundary=b";
        const BATCH: &str = "--b\r\nContent-ID: 1\r\n\r\nHTTP/1.1 404 Not Found\r\n\r\n--b--\r\n";
        let server = Server::start().await;

        for (scheme, variables, body) in [
            ("s3", S3, failed_delete("bucket/a", "AccessDenied")),
            ("az", [ACCOUNT, ("AZURE_STORAGE_TOKEN", "t")], BATCH.to_owned()),
        ] {
            let store = server.open(scheme, &variables).unwrap();
            let delete = store.delete(vec!["a".to_owned()]);
            let (deleted, _) = tokio::join!(delete, server.respond(HEAD, &body));
            let error = deleted.unwrap_err().to_string();
            assert!(error.contains("not in the request"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_throttled_key_of_a_bulk_delete_is_retried() {
        let server = Server::start().await;
        let store = server.open("s3", &S3).unwrap();

        let (deleted, _) = tokio::join!(store.delete(vec!["a".to_owned()]), async {
            server.respond("200 OK", &failed_delete("a", "SlowDown")).await;
            server.respond("200 OK", &failed_delete("a", "NoSuchKey")).await
        });
        assert_eq!(deleted, Ok(()));
    }

    #[tokio::test]
    async fn a_listing_that_is_taken_for_an_object_has_a_fix() {
        let server = Server::start().await;
        let store = server.open("s3", &S3).unwrap();
        let all = |_: &str| true;

        let response = server.respond("404 Not Found", "<Error><Code>NoSuchKey</Code></Error>");
        let (listed, _) = tokio::join!(store.list("a", &all), response);
        let error = listed.unwrap_err().to_string();
        assert!(error.contains("without the bucket"), "{error}");
    }
}
