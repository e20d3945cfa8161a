//! The variables of the cloud providers.
//!
//! The `from_env` of `object_store` takes a value as it is, and skips one that is not UTF-8. A node
//! would then start, and fail every request or use another identity. Here a value is trimmed, as a
//! Secret often ends in a newline, and checked. No error quotes one: it may be a secret.

use std::{
    env,
    ffi::{OsStr, OsString},
    str::FromStr,
};

use object_store::{
    aws::{AmazonS3Builder, AmazonS3ConfigKey as S3},
    azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Google},
};
use reqwest::Url;

use crate::config::tier::Location;

/// What the value of a variable must be.
#[derive(Clone, Copy)]
enum Format {
    /// Anything: a config key overrides it.
    Unused,
    Text,
    Line,
    /// A part of a host name or of a signature.
    Word,
    Url,
}

impl Format {
    /// `None` if it is empty, as a template leaves a variable that has no value.
    fn parse<'a>(self, name: &str, value: &'a OsStr) -> Result<Option<&'a str>, String> {
        let rule = match (self, value.to_str().map(str::trim)) {
            (Self::Unused, _) | (_, Some("")) => return Ok(None),
            (_, None) => "is not UTF-8: check that a Secret's data is encoded in Base64",
            (Self::Line, Some(text)) if text.contains(char::is_control) => {
                "has a line break or a control character inside: remove it"
            }
            (Self::Word, Some(text)) if !text.chars().all(is_url_char) => {
                "must be one word, without quotes"
            }
            (Self::Url, Some(text)) if !is_http_url(text) => {
                "must be a URL that begins with http:// or https://, without quotes or spaces"
            }
            (_, Some(text)) => return Ok(Some(text)),
        };
        Err(format!("the environment variable {name} {rule}"))
    }
}

fn is_url_char(c: char) -> bool {
    c.is_alphanumeric() || "-._~:/?[]@!$&()*+,;=%".contains(c)
}

fn is_http_url(text: &str) -> bool {
    let is_http = |url: Url| matches!(url.scheme(), "http" | "https");
    // The parser repairs more than the HTTP client accepts.
    text.contains("://") && text.chars().all(is_url_char) && Url::parse(text).is_ok_and(is_http)
}

/// Names and values.
#[derive(Default)]
pub(super) struct Environment(pub(super) Vec<(OsString, OsString)>);

impl Environment {
    pub(super) fn of_process() -> Self {
        Self(env::vars_os().collect())
    }

    fn get(&self, name: &str, format: Format) -> Result<Option<&str>, String> {
        let found = self.0.iter().find(|(other, _)| other.to_str() == Some(name));
        found.map_or(Ok(None), |(_, value)| format.parse(name, value))
    }

    /// The variables with this prefix that are keys of a builder.
    fn settings<K: FromStr + Copy>(
        &self,
        prefix: &str,
        format_of: impl Fn(K) -> Format,
    ) -> Result<Vec<(K, &str)>, String> {
        let mut settings = Vec::new();
        for (name, value) in &self.0 {
            if let Some(name) = name.to_str().filter(|name| name.starts_with(prefix))
                && let Ok(key) = name.to_ascii_lowercase().parse::<K>()
                && let Some(value) = format_of(key).parse(name, value)?
            {
                settings.push((key, value));
            }
        }
        Ok(settings)
    }

    pub(super) fn s3(&self, at: &Location) -> Result<AmazonS3Builder, String> {
        let format_of = |key: S3| match key {
            S3::Endpoint if at.keys.endpoint.is_some() => Format::Unused,
            S3::Region | S3::DefaultRegion if at.keys.region.is_some() => Format::Unused,
            S3::Endpoint
            | S3::S3Endpoint
            | S3::StsEndpoint
            | S3::MetadataEndpoint
            | S3::ContainerCredentialsFullUri => Format::Url,
            S3::Region | S3::DefaultRegion => Format::Word,
            S3::Client(_) => Format::Text,
            _ => Format::Line,
        };

        let mut builder = AmazonS3Builder::new();
        for (key, value) in self.settings("AWS_", format_of)? {
            builder = builder.with_config(key, value);
        }
        Ok(builder)
    }

    pub(super) fn google(&self, at: &Location) -> Result<GoogleCloudStorageBuilder, String> {
        let format_of = |key: Google| match key {
            Google::BaseUrl if at.keys.endpoint.is_some() => Format::Unused,
            Google::BaseUrl => Format::Url,
            Google::ServiceAccountKey | Google::Client(_) => Format::Text,
            _ => Format::Line,
        };

        let mut builder = GoogleCloudStorageBuilder::new();
        if let Some(path) = self.get("SERVICE_ACCOUNT", Format::Line)? {
            builder = builder.with_service_account_path(path);
        }
        for (key, value) in self.settings("GOOGLE_", format_of)? {
            builder = builder.with_config(key, value);
        }
        Ok(builder)
    }

    pub(super) fn azure(&self, at: &Location) -> Result<MicrosoftAzureBuilder, String> {
        let format_of = |key: Azure| match key {
            Azure::Endpoint if at.keys.endpoint.is_some() => Format::Unused,
            Azure::AccountName if at.keys.access_key_id.is_some() => Format::Unused,
            Azure::Endpoint | Azure::AuthorityHost | Azure::MsiEndpoint => Format::Url,
            Azure::AccountName | Azure::AuthorityId => Format::Word,
            Azure::Client(_) => Format::Text,
            _ => Format::Line,
        };

        let mut builder = MicrosoftAzureBuilder::new();
        for (key, value) in self.settings("AZURE_", format_of)? {
            builder = builder.with_config(key, value);
        }
        if let Some(url) = self.get("IDENTITY_ENDPOINT", Format::Url)? {
            builder = builder.with_msi_endpoint(url);
        }
        Ok(builder)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt as _;

    use super::{
        super::connect::tests::{Server, location},
        *,
    };

    #[tokio::test]
    async fn a_value_is_trimmed_and_an_empty_or_overridden_one_is_ignored() {
        let server = Server::start().await;
        let variables = [
            ("AWS_ACCESS_KEY_ID", "id\n"),
            ("AWS_SECRET_ACCESS_KEY", "secret\n"),
            ("AWS_REGION", " eu-west-1\r\n"),
            ("AWS_SESSION_TOKEN", ""),
            ("AWS_ENDPOINT_URL", "overridden:9000"),
        ];
        let store = server.open("s3", &variables).unwrap();

        let (written, request) = tokio::join!(store.put("a", "x".into()), server.accept_put());
        assert_eq!(written, Ok(()));
        assert!(request.contains("Credential=id/"), "{request}");
        assert!(request.contains("/eu-west-1/s3/"), "{request}");
        assert!(!request.contains("security-token"), "{request}");
    }

    #[test]
    fn a_malformed_variable_is_named_without_its_value() {
        let at = location("vltava.remote.storage.url=s3://bucket");
        let error = |name: &str, value: &[u8]| {
            let all = Environment(vec![(name.into(), OsStr::from_bytes(value).to_owned())]);
            all.s3(&at).err().or_else(|| all.google(&at).err()).or_else(|| all.azure(&at).err())
        };
        let cases: [(&str, &[u8], &str); 9] = [
            ("AWS_ENDPOINT_URL", b"xyz:9000", "http://"),
            ("AWS_ENDPOINT_URL_S3", b"http://xyz:port", "http://"),
            ("AWS_ENDPOINT_URL_STS", b"\"http://xyz\"", "quotes"),
            ("AWS_REGION", b"xyz # Ireland", "one word"),
            ("AWS_SESSION_TOKEN", b"xyz\nxyz", "line break"),
            ("AWS_ACCESS_KEY_ID", b"xyz\xff", "UTF-8"),
            ("GOOGLE_BASE_URL", b"xyz", "http://"),
            ("AZURE_STORAGE_ENDPOINT", b"xyz:10000", "http://"),
            ("IDENTITY_ENDPOINT", b"xyz", "http://"),
        ];

        for (name, value, rule) in cases {
            let text = error(name, value).unwrap();
            assert!(text.contains(name) && text.contains(rule) && !text.contains("xyz"), "{text}");
        }
        assert_eq!(error("AWS_PAGER", b"\xff"), None);
        assert_eq!(error("AWS_ENDPOINT_URL", b"http://[::1]:9000\n"), None);
        assert_eq!(error("GOOGLE_SERVICE_ACCOUNT_KEY", b"{\n}\n"), None);
    }
}
