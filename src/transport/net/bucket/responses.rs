//! Corrects the responses of S3 that `object_store` misreads, before its retry loop sees them.
//!
//! - It takes every 409 for "the object exists", and does not retry. S3 means "try again".
//! - It takes a 200 for a failure if the body has `InternalError` or `SlowDown` anywhere, but the
//!   bodies of `CompleteMultipartUpload` and `DeleteObjects` repeat the keys.
//! - It retries no 400 or 403, although AWS's SDKs retry those of a timeout or of throttling.
//! - It drops the code of any other error that comes with a 200.
//!
//! No failure becomes a success here.

use futures::future::BoxFuture;
use object_store::client::{HttpError, HttpRequest, HttpResponse, HttpService};
use reqwest::{Method, StatusCode};

use super::progress::Patient;

/// The crate's words, and the same with an XML character reference.
const RETRIED: [(&str, &str); 2] =
    [("InternalError", "&#73;nternalError"), ("SlowDown", "&#83;lowDown")];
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

/// An HTTP client for S3.
#[derive(Debug)]
pub(super) struct Corrected(pub(super) Patient);

fn correct(status: StatusCode, body: &str) -> (StatusCode, String) {
    if status.is_client_error() {
        let is_transient = TRANSIENT.iter().any(|code| body.contains(&format!("<Code>{code}<")));
        return (if is_transient { StatusCode::SERVICE_UNAVAILABLE } else { status }, body.into());
    }
    if body.trim_end().ends_with("</Error>") {
        return (StatusCode::INTERNAL_SERVER_ERROR, body.into());
    }
    // A key of a bulk delete may have failed with one of these codes, and is then retried.
    let escape = |body: String, (word, escaped): &(&str, &str)| {
        body.replace(word, escaped).replace(&format!("<Code>{escaped}"), &format!("<Code>{word}"))
    };
    (status, RETRIED.iter().fold(body.into(), escape))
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
        Box::pin(async move {
            let query = request.uri().query().unwrap_or_default();
            let repeats_keys = request.method() == Method::POST
                && (query == "delete" || query.starts_with("uploadId="));
            let response = self.0.exchange(request).await?;
            let status = response.status();
            let may_be_misread = status.is_client_error() || (repeats_keys && status.is_success());
            if !may_be_misread {
                return Ok(response);
            }
            let (mut head, body) = response.into_parts();
            let (status, body) = correct(status, &String::from_utf8_lossy(&body.bytes().await?));
            head.status = status;
            Ok(HttpResponse::from_parts(head, body.into()))
        })
    }
}
