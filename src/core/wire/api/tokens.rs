//! Delegation tokens (KIP-48): Create-, Renew-, Expire- and DescribeDelegationToken. Uses `base`.
//!
//! Times are milliseconds since 1970, periods milliseconds.

use bytes::Bytes;

use crate::base::ErrorCode;

messages! {
    /// Requests a token. Key 38.
    request CreateDelegationTokenRequest(CreateDelegationToken) => CreateDelegationTokenResponse {
        /// Null for the requester.
        owner_principal_type: Option<String> = 3..;
        owner_principal_name: Option<String> = 3..;
        renewers: Vec<CreatableRenewers>;
        /// -1 for the broker's own limit.
        max_lifetime_ms: i64;
    }

    /// Somebody who may renew the token, besides its owner.
    part CreatableRenewers {
        principal_type: String;
        principal_name: String;
    }

    /// The token, with what proves it.
    response CreateDelegationTokenResponse(CreateDelegationToken) {
        error_code: ErrorCode;
        principal_type: String;
        principal_name: String;
        token_requester_principal_type: String = 3..;
        token_requester_principal_name: String = 3..;
        issue_timestamp_ms: i64;
        expiry_timestamp_ms: i64;
        max_timestamp_ms: i64;
        token_id: String;
        hmac: Bytes;
        throttle_time_ms: i32;
    }

    /// Lets a token live longer. Key 39.
    request RenewDelegationTokenRequest(RenewDelegationToken) => RenewDelegationTokenResponse {
        hmac: Bytes;
        /// Not above 0 for the broker's own.
        renew_period_ms: i64;
    }

    /// Until when it lives now.
    response RenewDelegationTokenResponse(RenewDelegationToken) {
        error_code: ErrorCode;
        expiry_timestamp_ms: i64;
        throttle_time_ms: i32;
    }

    /// Lets a token end sooner. Key 40.
    request ExpireDelegationTokenRequest(ExpireDelegationToken) => ExpireDelegationTokenResponse {
        hmac: Bytes;
        /// Below 0 for now.
        expiry_time_period_ms: i64;
    }

    /// Until when it lives now.
    response ExpireDelegationTokenResponse(ExpireDelegationToken) {
        error_code: ErrorCode;
        expiry_timestamp_ms: i64;
        throttle_time_ms: i32;
    }

    /// Requests the tokens of owners. Key 41.
    request DescribeDelegationTokenRequest(DescribeDelegationToken)
        => DescribeDelegationTokenResponse
    {
        /// Null for all.
        owners: Option<Vec<DescribeDelegationTokenOwner>>;
    }

    /// An owner of tokens.
    part DescribeDelegationTokenOwner {
        principal_type: String;
        principal_name: String;
    }

    /// The tokens that the client may see.
    response DescribeDelegationTokenResponse(DescribeDelegationToken) {
        error_code: ErrorCode;
        tokens: Vec<DescribedDelegationToken>;
        throttle_time_ms: i32;
    }

    /// A token, with what proves it.
    part DescribedDelegationToken {
        principal_type: String;
        principal_name: String;
        token_requester_principal_type: String = 3..;
        token_requester_principal_name: String = 3..;
        issue_timestamp: i64;
        expiry_timestamp: i64;
        max_timestamp: i64;
        token_id: String;
        hmac: Bytes;
        renewers: Vec<DescribedDelegationTokenRenewer>;
    }

    /// Somebody who may renew the token, besides its owner.
    part DescribedDelegationTokenRenewer {
        principal_type: String;
        principal_name: String;
    }
}
