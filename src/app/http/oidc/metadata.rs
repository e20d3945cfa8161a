//! The provider's metadata (OpenID Connect Discovery, section 3).

use oauth2::{AuthUrl, url::Url};
use serde::Deserialize;
use serde_json::Value;

/// Only the fields that a sign-in uses, so that an unusual type in another cannot fail it.
#[derive(Deserialize)]
pub(super) struct Metadata {
    /// Not a `Url`, which would be normalized: issuers are compared as text.
    pub(super) issuer: String,
    pub(super) authorization_endpoint: AuthUrl,
    pub(super) token_endpoint: Option<Url>,
    pub(super) userinfo_endpoint: Option<Url>,
    pub(super) jwks_uri: Url,
    pub(super) id_token_signing_alg_values_supported: Vec<Value>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

impl Metadata {
    /// Whether the token endpoint takes `client_secret_basic`, which is the default.
    pub(super) fn supports_basic_auth(&self) -> bool {
        let methods = self.token_endpoint_auth_methods_supported.as_ref();
        methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn basic_auth_is_the_default_and_unused_fields_may_have_any_type() {
        for (methods, is_basic) in [
            (json!(null), true),
            (json!(["private_key_jwt", "client_secret_basic"]), true),
            (json!(["client_secret_post"]), false),
        ] {
            let document = json!({
                "issuer": "https://id.example.com",
                "authorization_endpoint": "https://id.example.com/authorize",
                "jwks_uri": "https://id.example.com/keys",
                "id_token_signing_alg_values_supported": ["RS256", null],
                "token_endpoint_auth_methods_supported": methods,
                "scopes_supported": "openid",
            });

            let metadata: Metadata = serde_json::from_value(document).unwrap();
            assert_eq!(metadata.issuer, "https://id.example.com");
            assert_eq!(metadata.supports_basic_auth(), is_basic);
        }
    }
}
