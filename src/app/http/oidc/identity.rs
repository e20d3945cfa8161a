//! From an ID token to a principal and its groups.

use openidconnect::{
    ClientId, Nonce, NonceVerifier as _,
    core::{CoreIdToken, CoreIdTokenVerifier, CoreProviderMetadata},
};
use serde_json::Value;

use super::describe;
use crate::{
    base::Principal,
    config::oidc::{Oidc, PREFIX},
    security::{
        groups::{Groups, find_claim},
        oauth::claims_of,
    },
};

/// Kafka's default for OAUTHBEARER.
const CLOCK_SKEW_SECONDS: i64 = 30;

pub(super) struct Identity {
    /// The claim `sub`.
    pub(super) subject: String,
    pub(super) principal: Principal,
    pub(super) groups: Groups,
    pub(super) expires_ms: i64,
    /// The configured claim is not in the token, so `groups` may be incomplete.
    pub(super) lacks_groups_claim: bool,
}

/// A renewed token needs no `nonce` (OpenID Connect Core, 12.2). An error follows "the ID token".
pub(super) fn verify(
    token: &CoreIdToken,
    nonce: Option<&Nonce>,
    provider: &CoreProviderMetadata,
    config: &Oidc,
    now_ms: i64,
) -> Result<Identity, String> {
    // As a public client, so that the client secret cannot sign a token.
    let client = ClientId::new(config.client_id.clone());
    let keys = provider.jwks().clone();
    let verifier =
        CoreIdTokenVerifier::new_public_client(client.clone(), provider.issuer().clone(), keys)
            .set_allowed_algs(provider.id_token_signing_alg_values_supported().clone())
            .set_other_audience_verifier_fn(|_| true);
    let check_nonce = |found: Option<&Nonce>| nonce.map_or(Ok(()), |sent| sent.verify(found));
    let verified = token.claims(&verifier, check_nonce);
    let verified = verified.map_err(|error| format!("is invalid: {}", describe(&error)))?;

    // Other audiences are harmless if the token was issued to us. The library ignores `azp`.
    let is_ours = match verified.authorized_party() {
        Some(party) => *party == client,
        None => verified.audiences().len() == 1,
    };
    if !is_ours {
        return Err("was issued to another client (azp), or has another audience".to_owned());
    }

    let claims = claims_of(&token.to_string()).ok_or("has a duplicate claim")?;
    if claims["nbf"].as_f64().is_some_and(|at| at > (now_ms / 1000 + CLOCK_SKEW_SECONDS) as f64) {
        return Err("is not valid yet (nbf); check the clocks".to_owned());
    }

    Ok(Identity {
        subject: verified.subject().to_string(),
        principal: principal(&claims, config)?,
        groups: groups(&claims, config)?,
        expires_ms: verified.expiration().timestamp_millis(),
        lacks_groups_claim: (config.groups_claim.as_ref())
            .is_some_and(|claim| find_claim(&claims, claim).is_none()),
    })
}

fn principal(claims: &Value, config: &Oidc) -> Result<Principal, String> {
    let claim = &config.user_claim;
    let name = find_claim(claims, claim).and_then(Value::as_str);
    let Some(name) = name.filter(|name| !name.trim().is_empty()) else {
        return Err(format!(
            "has no text in the claim {claim}; check {PREFIX}sub.claim.name and {PREFIX}scopes"
        ));
    };

    // Many providers let users enter any address.
    let verified = &claims["email_verified"];
    if claim.0 == ["email"] && verified != true && verified != "true" {
        return Err(format!(
            "has an email address that is not verified (email_verified); verify it, or change \
             {PREFIX}sub.claim.name"
        ));
    }

    // Where the nodes use PLAINTEXT, this is a super user.
    let principal = Principal::user(format!("{}{name}", config.user_prefix));
    if principal == Principal::anonymous() {
        return Err(format!("names the reserved {principal}"));
    }
    Ok(principal)
}

pub(super) fn groups(claims: &Value, config: &Oidc) -> Result<Groups, String> {
    let Some(claim) = &config.groups_claim else { return Ok(Groups::default()) };
    Ok(Groups::of_claims(claims, claim)?)
}

/// An error follows "the user".
pub(super) fn admit(groups: &Groups, config: &Oidc) -> Result<(), String> {
    let Some(claim) = &config.groups_claim else { return Ok(()) };
    let allowed = &config.allowed_groups;
    if !allowed.is_empty() && !groups.names().any(|name| allowed.iter().any(|a| a == name)) {
        let names: Vec<_> = groups.names().collect();
        return Err(format!("has none of {PREFIX}allowed.groups; the claim {claim} is {names:?}"));
    }
    Ok(())
}
