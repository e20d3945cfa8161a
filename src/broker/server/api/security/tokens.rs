//! Delegation tokens (KIP-48; `KafkaApis.handleCreateTokenRequest` and its neighbours): for those who
//! logged in, and not by a token.

use bytes::Bytes;

use super::TIMEOUT_MS;
use crate::{
    base::{ErrorCode, Principal, principal::USER},
    config::{SecurityProtocol, jaas::Secret},
    metadata::{
        acls::{Operation, ResourceKind},
        credentials::DelegationToken,
        features::METADATA_VERSION_TOKENS,
    },
    pb::controller::{self as pb, submit_reply::Reply, submit_request::Command},
    security::tokens,
    server::{
        context::{Admin, Caller},
        forward::Failure,
    },
    wire::api::tokens::{
        CreateDelegationTokenRequest, CreateDelegationTokenResponse,
        DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
        DescribedDelegationTokenRenewer, ExpireDelegationTokenRequest,
        ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse,
    },
};

/// The secret of tokens, for a caller that may request them.
///
/// # Errors
/// `DelegationTokenRequestNotAllowed`, `DelegationTokenAuthDisabled`, `UnsupportedVersion`.
fn key_for(node: &dyn Admin, caller: &Caller) -> Result<Secret, ErrorCode> {
    let settings = node.settings();
    let protocol = settings.listener(&caller.listener).map(|l| l.endpoint.protocol);
    let is_known = match protocol {
        Some(SecurityProtocol::Ssl) => caller.principal != Principal::anonymous(),
        Some(protocol) => protocol.has_sasl(),
        None => false,
    };
    if !is_known || caller.by_token {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let key = settings.token_key().ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    match node.image().features().metadata_version() {
        Some(METADATA_VERSION_TOKENS..) => Ok(key),
        _ => Err(ErrorCode::UnsupportedVersion),
    }
}

/// CreateDelegationToken.
pub(crate) async fn create_delegation_token(
    node: &dyn Admin,
    caller: &Caller,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let requested = request.owner_principal_type.zip(request.owner_principal_name);
    let owner = requested.filter(|(_, name)| !name.is_empty());
    let owner = owner.map_or_else(
        || caller.principal.clone(),
        |(kind, name)| Principal { kind: kind.into(), name: name.into() },
    );
    let response = CreateDelegationTokenResponse {
        principal_type: owner.kind.to_string(),
        principal_name: owner.name.to_string(),
        token_requester_principal_type: caller.principal.kind.to_string(),
        token_requester_principal_name: caller.principal.name.to_string(),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..Default::default()
    };
    let renewers = request.renewers.into_iter();
    let renewers: Vec<_> = renewers
        .map(|r| Principal { kind: r.principal_type.into(), name: r.principal_name.into() })
        .collect();
    match create(node, caller, &owner, &renewers, request.max_lifetime_ms).await {
        Ok((key, token)) => CreateDelegationTokenResponse {
            issue_timestamp_ms: token.issued,
            expiry_timestamp_ms: token.expires,
            max_timestamp_ms: token.max,
            hmac: tokens::hmac(&key, &token.token_id).into(),
            token_id: token.token_id,
            ..response
        },
        Err(error_code) => CreateDelegationTokenResponse { error_code, ..response },
    }
}

async fn create(
    node: &dyn Admin,
    caller: &Caller,
    owner: &Principal,
    renewers: &[Principal],
    max_lifetime_ms: i64,
) -> Result<(Secret, pb::DelegationToken), ErrorCode> {
    let key = key_for(node, caller)?;
    let for_another = *owner != caller.principal;
    if for_another && !caller.may(Operation::CreateTokens, ResourceKind::User, &owner.to_string()) {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    // The token would name no groups, and so escape the ACLs that deny them.
    if !for_another && caller.access.as_ref().is_some_and(|access| access.groups().is_some()) {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    if renewers.iter().any(|renewer| &*renewer.kind != USER) {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let security = &node.settings().security;
    let longest = security.token_max_lifetime_ms;
    let max_lifetime = if max_lifetime_ms > 0 { longest.min(max_lifetime_ms) } else { longest };
    let command = Command::CreateDelegationToken(pb::CreateDelegationToken {
        owner: owner.to_string(),
        requester: caller.principal.to_string(),
        renewers: renewers.iter().map(ToString::to_string).collect(),
        max_lifetime,
        lifetime: security.token_expiry_time_ms,
    });
    submitted(node, command).await.map(|token| (key, token))
}

async fn submitted(node: &dyn Admin, command: Command) -> Result<pb::DelegationToken, ErrorCode> {
    match node.submit(command, TIMEOUT_MS).await {
        Ok(Reply::DelegationToken(token)) => Ok(token),
        other => Err(Failure::of(other).code),
    }
}

/// Has the token that `hmac` proves end at another time: when, in milliseconds since the Unix epoch.
async fn change(
    node: &dyn Admin,
    caller: &Caller,
    hmac: &[u8],
    lifetime: i64,
) -> Result<i64, ErrorCode> {
    let key = key_for(node, caller)?;
    let image = node.image();
    let found = tokens::found(&key, image.tokens(), hmac);
    let found = found.ok_or(ErrorCode::DelegationTokenNotFound)?;
    let (token_id, principal) = (found.id.to_string(), caller.principal.to_string());
    let command = pb::ChangeDelegationToken { token_id, principal, lifetime };
    submitted(node, Command::ChangeDelegationToken(command)).await.map(|token| token.expires)
}

/// RenewDelegationToken.
pub(crate) async fn renew_delegation_token(
    node: &dyn Admin,
    caller: &Caller,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    let (longest, requested) =
        (node.settings().security.token_expiry_time_ms, request.renew_period_ms);
    let lifetime = if requested > 0 { longest.min(requested) } else { longest };
    let (error_code, expiry_timestamp_ms) =
        code_and_expiry(change(node, caller, &request.hmac, lifetime).await);
    RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, throttle_time_ms: 0 }
}

/// ExpireDelegationToken.
pub(crate) async fn expire_delegation_token(
    node: &dyn Admin,
    caller: &Caller,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let done = change(node, caller, &request.hmac, request.expiry_time_period_ms).await;
    let (error_code, expiry_timestamp_ms) = code_and_expiry(done);
    ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, throttle_time_ms: 0 }
}

fn code_and_expiry(done: Result<i64, ErrorCode>) -> (ErrorCode, i64) {
    done.map_or_else(|code| (code, -1), |at| (ErrorCode::None, at))
}

/// DescribeDelegationToken: the tokens that the caller owns, requested or may renew; others by ACL.
pub(crate) fn describe_delegation_token(
    node: &dyn Admin,
    caller: &Caller,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let key = match key_for(node, caller) {
        Ok(key) => key,
        Err(error_code) => {
            return DescribeDelegationTokenResponse { error_code, ..Default::default() };
        }
    };
    let owners = request.owners.map(|owners| -> Vec<_> {
        let owner = owners.into_iter();
        owner
            .map(|o| Principal { kind: o.principal_type.into(), name: o.principal_name.into() })
            .collect()
    });
    let image = node.image();
    let shown = image.tokens().iter().filter(|token| {
        owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| is_party(token, owner)))
            && (is_party(token, &caller.principal)
                || caller.may(Operation::Describe, ResourceKind::DelegationToken, &token.id)
                || caller.may(
                    Operation::DescribeTokens,
                    ResourceKind::User,
                    &token.owner.to_string(),
                ))
    });
    let tokens = shown.map(|token| described(&key, token)).collect();
    DescribeDelegationTokenResponse { tokens, ..Default::default() }
}

/// `TokenInformation.ownerOrRenewer`, which includes the requester.
fn is_party(token: &DelegationToken, principal: &Principal) -> bool {
    token.owner == *principal || token.requester == *principal || token.renewers.contains(principal)
}

fn described(key: &Secret, token: &DelegationToken) -> DescribedDelegationToken {
    let renewer = |r: &Principal| DescribedDelegationTokenRenewer {
        principal_type: r.kind.to_string(),
        principal_name: r.name.to_string(),
    };
    DescribedDelegationToken {
        principal_type: token.owner.kind.to_string(),
        principal_name: token.owner.name.to_string(),
        token_requester_principal_type: token.requester.kind.to_string(),
        token_requester_principal_name: token.requester.name.to_string(),
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.max_ms,
        token_id: token.id.to_string(),
        hmac: Bytes::from(tokens::hmac(key, &token.id)),
        renewers: token.renewers.iter().map(renewer).collect(),
    }
}
