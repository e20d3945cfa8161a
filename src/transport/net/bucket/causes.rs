//! The cause and the fix of a failed request, from the text of its error.
//!
//! `object_store` exposes neither the status nor the body of a response, only a message that also
//! has the object's name. So every pattern has a character that no topic name can have.

use std::error::Error;

use super::{StoreError, progress::Stalled};
use crate::security::tls::check_openssl;

/// Of the request, and of the response, which is an XML document.
const REQUEST_CHARS_MAX: usize = 400;
const RESPONSE_CHARS_MAX: usize = 400;

pub(super) const NO_CONDITIONAL_WRITES: &str = "the store does not support conditional writes \
    (If-None-Match), which keep two clusters from owning one bucket: upgrade it, or use another";

const ARCHIVED: &str = "the object is archived: restore it to a storage class that can be read at \
    once, and exclude the prefix from the lifecycle rule that archives it";

/// An error with its sources, on one line.
#[derive(Debug)]
pub(super) struct Cause {
    text: String,
    is_stalled: bool,
}

impl Cause {
    pub(super) fn of(error: &(dyn Error + 'static)) -> Self {
        let sources = || std::iter::successors(Some(error), |e| (*e).source());
        let mut text = String::new();
        for cause in sources().map(ToString::to_string) {
            if !text.contains(&cause) {
                text += &format!("{}{cause}", if text.is_empty() { "" } else { ": " });
            }
        }
        Self {
            text: text.split_whitespace().collect::<Vec<_>>().join(" "),
            is_stalled: sources().any(|source| source.is::<Stalled>()),
        }
    }

    fn has(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.text.contains(phrase))
    }

    /// Whether the error code of the response, or of one key of a bulk delete, begins so.
    fn has_code(&self, codes: &[&str]) -> bool {
        codes.iter().any(|code| self.has(&[&format!("<Code>{code}"), &format!("(code: {code}")]))
    }

    /// Whether a 404 is about the object, and not about the bucket or a bulk delete as a whole.
    pub(super) fn is_about_object(&self) -> bool {
        !self.lacks_bucket() && !self.has(&["performing POST"])
    }

    /// Some servers report a key of a bulk delete that does not exist as an error.
    pub(super) fn is_deleted_already(&self) -> bool {
        self.has(&["(code: NoSuchKey)"])
    }

    fn lacks_bucket(&self) -> bool {
        self.has_code(&["NoSuchBucket", "ContainerNotFound"])
    }

    fn is_archived(&self) -> bool {
        self.has_code(&["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"])
    }

    pub(super) fn is_beyond_end(&self) -> bool {
        self.has_code(&["InvalidRange"])
            || self.has(&["416 Range", "Requested range was invalid", "Wanted range"])
    }

    pub(super) fn is_not_implemented(&self) -> bool {
        self.has_code(&["NotImplemented"]) || self.has(&["501 Not Implemented"])
    }

    /// The specific causes come first: many of them have the status 403.
    fn fix(&self) -> Option<&'static str> {
        Some(if self.lacks_bucket() {
            "the bucket does not exist: create it, or correct vltava.remote.storage.url"
        } else if self.is_archived() {
            ARCHIVED
        } else if self.has(&["with Object Lock parameters"]) {
            "the bucket has Object Lock, which requires checksums: set \
             vltava.remote.storage.s3.checksum=true"
        } else if self.has_code(&["KMS", "CloudKms", "KeyVault"])
            || self.has(&["perform: kms:", "Cloud KMS"])
        {
            "the KMS key cannot be used: check that it exists and is enabled; on S3, check \
             vltava.remote.storage.s3.kms.key.id, and allow kms:GenerateDataKey and kms:Decrypt"
        } else if self.has_code(&["RetentionPolicyNotMet", "ObjectUnderActiveHold"])
            || self.has(&["blob is immutable"])
        {
            "a retention policy or a hold forbids replacing and deleting objects: remove it, and \
             protect the bucket with versioning instead"
        } else if self.has_code(&["QuotaExceeded", "XMinioStorageFull", "XMinioAdminBucketQuota"])
            || self.has(&["507 Insufficient", "No space left on device", "uota exceeded (os"])
        {
            "the store is full: add space, raise its quota, or lower the retention of topics"
        } else if self.has_code(&["AccessDenied"])
            || self.has(&["403 Forbidden", "401 Unauthorized"])
        {
            "access is denied: check the credentials, the clock, and the permissions to get, put, \
             list and delete"
        } else if self.has_code(&["PermanentRedirect", "AuthorizationHeaderMalformed"])
            || self.has(&["redirect without"])
        {
            "the bucket is in another region: set vltava.remote.storage.region"
        } else if self.has(&["of type InvalidContentType"]) {
            "the server does not use TLS: check the scheme of vltava.remote.storage.endpoint"
        } else if self.has(&["invalid list response"])
            || (self.has(&["list request", "list-type=2"]) && self.has_code(&["NoSuchKey"]))
        {
            "check that vltava.remote.storage.endpoint names only the server, without the bucket"
        } else if self.is_stalled {
            "the server or the link has stalled: check them"
        } else if self.has(&["error sending request"]) {
            "the server is unreachable: check it, and vltava.remote.storage.endpoint"
        } else {
            return None;
        })
    }

    /// The text, shortened so that long names do not crowd out the response.
    pub(super) fn details(&self) -> String {
        let (request, response) =
            self.text.split_at(self.text.find(" Server returned").unwrap_or(0));
        let response_max = RESPONSE_CHARS_MAX + REQUEST_CHARS_MAX.saturating_sub(request.len());
        request.chars().take(REQUEST_CHARS_MAX).chain(response.chars().take(response_max)).collect()
    }

    /// The error of a request for `url`.
    pub(super) fn to_error(&self, url: String) -> StoreError {
        if self.is_archived() {
            StoreError::Archived(url, self.describe())
        } else {
            StoreError::Failed(url, self.describe())
        }
    }

    /// The fix, if the cause is a known one, and the details.
    pub(super) fn describe(&self) -> String {
        if self.has(&["peer certificate"])
            && let Err(why) = check_openssl()
        {
            return format!("{why}. {}", self.details());
        }
        self.fix().map_or_else(|| self.details(), |fix| format!("{fix}. {}", self.details()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(name: &str, status: &str, code: &str) -> Cause {
        let text = format!(
            "Error performing GET http://store/{name} in 1ms - Server returned non-2xx status \
             code: {status}: <Error><Code>{code}</Code><Key>{name}</Key></Error>"
        );
        Cause { text, is_stalled: false }
    }

    #[test]
    fn a_topic_name_is_not_taken_for_an_error_code() {
        for name in ["InvalidRange", "NoSuchBucket", "KMS.keys", "InvalidContentType"] {
            let cause = response(name, "503 Service Unavailable", "SlowDown");
            assert!(cause.fix().is_none() && !cause.is_beyond_end() && cause.is_about_object());
        }
    }

    #[test]
    fn the_codes_of_azure_and_google_have_fixes() {
        for (status, code, words) in [
            ("409 Conflict", "BlobArchived", "is archived"),
            ("403 Forbidden", "KeyVaultEncryptionKeyNotFound", "KMS key"),
            ("400 Bad Request", "CloudKmsDisabledKey", "KMS key"),
            ("403 Forbidden", "RetentionPolicyNotMet", "retention policy"),
        ] {
            assert!(response("t", status, code).describe().contains(words), "{code}");
        }
    }

    #[test]
    fn only_the_response_code_makes_an_object_archived() {
        for (name, code, is_archived) in [
            ("t", "InvalidObjectState", true),
            ("t", "BlobArchived", true),
            ("t", "BlobBeingRehydrated", true),
            ("InvalidObjectState", "AccessDenied", false),
            (ARCHIVED, "Unknown", false),
        ] {
            let error = response(name, "403 Forbidden", code).to_error(name.to_owned());
            assert_eq!(matches!(error, StoreError::Archived(..)), is_archived, "{error}");
            assert!(error.is_request_failure(), "{error}");
        }
    }

    #[test]
    fn a_long_name_leaves_room_for_the_response() {
        let details = response(&"t".repeat(900), "400 Bad Request", "Unknown").details();
        assert!(details.contains("<Code>Unknown") && details.len() <= 800, "{details}");
    }
}
