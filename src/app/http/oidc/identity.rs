//! From an ID token to a principal and its groups.

use serde_json::Value;

use super::metadata::Metadata;
use crate::{
    base::{Principal, civil::parse_rfc3339},
    config::oidc::{Oidc, PREFIX},
    security::{
        groups::{Groups, find_claim},
        oauth::{Jwt, KeySet, verify_signature},
    },
};

/// Kafka's default for OAUTHBEARER.
const CLOCK_SKEW_MS: i64 = 30_000;

pub(super) struct Identity {
    /// The claim `sub`.
    pub(super) subject: String,
    pub(super) principal: Principal,
    pub(super) groups: Groups,
    pub(super) expires_ms: i64,
    /// How long the token was valid for when it arrived.
    pub(super) lifetime_ms: i64,
}

/// An identity that does not count before [`Self::complete`] has filled the token's gaps.
pub(super) struct Candidate {
    identity: Identity,
    lacks_groups_claim: bool,
    /// The address that names the user, if the token does not say whether it is verified.
    unconfirmed_email: Option<Value>,
}

impl Candidate {
    pub(super) fn subject(&self) -> &str {
        &self.identity.subject
    }

    /// What the provider may have kept for UserInfo (Core, 5.4), as Okta does.
    pub(super) fn missing_claim(&self) -> Option<&'static str> {
        if self.lacks_groups_claim {
            return Some("groups claim");
        }
        self.unconfirmed_email.is_some().then_some("email_verified or xms_edov")
    }

    /// `user_info` must be of the same subject, or null.
    pub(super) fn complete(self, user_info: &Value, config: &Oidc) -> Result<Identity, String> {
        if let Some(email) = &self.unconfirmed_email
            && (user_info["email"] != *email || is_email_verified(user_info) != Some(true))
        {
            return Err(format!("the ID token {}", unverified_email()));
        }

        let mut identity = self.identity;
        if self.lacks_groups_claim {
            identity.groups = user_info_groups(user_info, config)?;
        }
        admit(&identity.groups, config)?;
        Ok(identity)
    }
}

/// OpenID Connect Core, 3.1.3.7. A renewed token needs no `nonce` (12.2). An error follows
/// "the ID token".
pub(super) fn verify(
    token: &str,
    nonce: Option<&str>,
    provider: &Metadata,
    keys: &KeySet,
    config: &Oidc,
    now_ms: i64,
) -> Result<Candidate, String> {
    let Jwt { header, claims } = verify_signature(token, keys, now_ms)
        .map_err(|why| format!("must be signed with a published key, and not encrypted: {why}"))?;
    check_header(&header, provider)?;
    check_parties(&claims, config)?;
    let expires_ms = check_times(&claims, now_ms)?;

    if let Some(sent) = nonce {
        let found = claims["nonce"].as_str().ok_or("is of another sign-in: missing nonce claim")?;
        // The browser holds the nonce, so the time of this comparison reveals nothing to it.
        if found != sent {
            return Err("is of another sign-in: nonce mismatch".to_owned());
        }
    }

    let identity = Identity {
        subject: claims["sub"].as_str().ok_or("has no text in the claim sub")?.to_owned(),
        principal: principal(&claims, config)?,
        groups: groups(&claims, config)?,
        expires_ms,
        lifetime_ms: expires_ms.saturating_sub(now_ms),
    };
    Ok(Candidate {
        identity,
        lacks_groups_claim: lacks_groups_claim(&claims, config),
        unconfirmed_email: unconfirmed_email(&claims, config)?,
    })
}

fn check_header(header: &Value, provider: &Metadata) -> Result<(), String> {
    if !provider.id_token_signing_alg_values_supported.contains(&header["alg"]) {
        return Err("has an algorithm (alg) that the provider's metadata does not list".to_owned());
    }

    // The same keys sign access tokens and logout tokens.
    let kind = header["typ"].as_str().unwrap_or("jwt").to_ascii_lowercase();
    if !matches!(kind.trim_start_matches("application/"), "jwt" | "jose") {
        return Err("is another type of token (typ)".to_owned());
    }
    Ok(())
}

fn check_parties(claims: &Value, config: &Oidc) -> Result<(), String> {
    // Entra ID signs for all tenants with the same keys, so only this keeps the others out.
    let issuer = &claims["iss"];
    if *issuer != config.issuer {
        return Err(format!("is from another issuer (iss), {issuer}; check {PREFIX}issuer"));
    }

    let audiences = match &claims["aud"] {
        Value::Array(all) => all.as_slice(),
        one => std::slice::from_ref(one),
    };
    let is_client = |name: &Value| *name == config.client_id;
    // Other audiences are harmless if the token was issued to us.
    let is_ours = match &claims["azp"] {
        Value::Null => audiences.len() == 1,
        party => is_client(party),
    };
    if !is_ours || !audiences.iter().any(is_client) {
        return Err("was issued to another client (azp), or has another audience (aud)".to_owned());
    }
    Ok(())
}

/// Returns the expiry.
fn check_times(claims: &Value, now_ms: i64) -> Result<i64, String> {
    time_ms(claims, "iat")?;
    let expires_ms = time_ms(claims, "exp")?;
    if now_ms >= expires_ms {
        return Err("has expired (exp); check the clocks".to_owned());
    }
    if time_ms(claims, "nbf").is_ok_and(|at| at > now_ms + CLOCK_SKEW_MS) {
        return Err("is not valid yet (nbf); check the clocks".to_owned());
    }
    Ok(expires_ms)
}

fn time_ms(claims: &Value, name: &str) -> Result<i64, String> {
    let time = match &claims[name] {
        Value::String(text) => parse_rfc3339(text),
        other => other.as_f64().map(|seconds| (seconds * 1000.0) as i64),
    };
    time.ok_or_else(|| format!("has no time in the claim {name}"))
}

fn principal(claims: &Value, config: &Oidc) -> Result<Principal, String> {
    let claim = &config.user_claim;
    let name = find_claim(claims, claim).and_then(Value::as_str);
    let Some(name) = name.filter(|name| !name.trim().is_empty()) else {
        return Err(format!(
            "has no text in the claim {claim}; check {PREFIX}sub.claim.name and {PREFIX}scopes"
        ));
    };

    // Where the nodes use PLAINTEXT, this is a super user.
    let principal = Principal::user(format!("{}{name}", config.user_prefix));
    if principal == Principal::anonymous() {
        return Err(format!("names the reserved {principal}"));
    }
    Ok(principal)
}

/// Many providers let users enter any address. In Entra ID, so can the administrator of a guest's
/// own tenant ("nOAuth").
fn unconfirmed_email(claims: &Value, config: &Oidc) -> Result<Option<Value>, String> {
    if config.user_claim.0 != ["email"] {
        return Ok(None);
    }
    match is_email_verified(claims) {
        Some(true) => Ok(None),
        Some(false) => Err(unverified_email()),
        None => Ok(Some(claims["email"].clone())),
    }
}

/// `None` if the claims do not say. Entra ID has only `xms_edov`: "email domain owner verified".
fn is_email_verified(claims: &Value) -> Option<bool> {
    let flags = [&claims["email_verified"], &claims["xms_edov"]];
    let flag = flags.into_iter().find(|flag| !flag.is_null())?;
    Some(flag.as_bool() == Some(true) || flag.as_str() == Some("true"))
}

fn unverified_email() -> String {
    format!(
        "has an email address that is not verified (email_verified, or the optional claim \
         xms_edov of Entra ID); verify it, or change {PREFIX}sub.claim.name"
    )
}

fn lacks_groups_claim(claims: &Value, config: &Oidc) -> bool {
    config.groups_claim.as_ref().is_some_and(|claim| find_claim(claims, claim).is_none())
}

fn groups(claims: &Value, config: &Oidc) -> Result<Groups, String> {
    let Some(claim) = &config.groups_claim else { return Ok(Groups::default()) };
    Ok(Groups::of_claims(claims, claim)?)
}

fn user_info_groups(user_info: &Value, config: &Oidc) -> Result<Groups, String> {
    groups(user_info, config).map_err(|why| format!("the UserInfo response {why}"))
}

/// The groups after a renewal without an ID token.
pub(super) fn renewed_groups(user_info: &Value, config: &Oidc) -> Result<Groups, String> {
    // The provider may list them only in ID tokens. Neither the old groups nor none would be safe.
    if lacks_groups_claim(user_info, config) {
        let why = "the renewal has no ID token, and UserInfo has no groups claim; have the \
             provider send either";
        return Err(why.to_owned());
    }

    let groups = user_info_groups(user_info, config)?;
    admit(&groups, config)?;
    Ok(groups)
}

fn admit(groups: &Groups, config: &Oidc) -> Result<(), String> {
    let Some(claim) = &config.groups_claim else { return Ok(()) };
    let allowed = &config.allowed_groups;
    if !allowed.is_empty() && !groups.names().any(|name| allowed.iter().any(|a| a == name)) {
        let names: Vec<_> = groups.names().collect();
        return Err(format!(
            "the user has none of {PREFIX}allowed.groups; the claim {claim} is {names:?}"
        ));
    }
    Ok(())
}
