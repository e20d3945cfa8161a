//! SASL: how a client says who it is, and the credentials of SCRAM (KIP-554). Uses `base`.
//!
//! Mechanisms of SCRAM are those of `ScramMechanism`: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.

use bytes::Bytes;

use crate::base::ErrorCode;

messages! {
    /// Names the mechanism that the client wants. Key 17.
    request SaslHandshakeRequest(SaslHandshake) => SaslHandshakeResponse {
        mechanism: String;
    }

    /// Whether it may, and what else it could take.
    response SaslHandshakeResponse(SaslHandshake) {
        error_code: ErrorCode;
        mechanisms: Vec<String>;
    }

    /// One step of the client's mechanism. Key 36.
    request SaslAuthenticateRequest(SaslAuthenticate) => SaslAuthenticateResponse {
        auth_bytes: Bytes;
    }

    /// The server's step.
    response SaslAuthenticateResponse(SaslAuthenticate) {
        error_code: ErrorCode;
        error_message: Option<String>;
        auth_bytes: Bytes;
        session_lifetime_ms: i64 = 1..;
    }

    /// Queries which credentials users have. Key 50.
    request DescribeUserScramCredentialsRequest(DescribeUserScramCredentials)
        => DescribeUserScramCredentialsResponse
    {
        /// Null or empty for all.
        users: Option<Vec<ScramUserName>>;
    }

    /// A user.
    part ScramUserName {
        name: String;
    }

    /// The credentials, without what they are made of.
    response DescribeUserScramCredentialsResponse(DescribeUserScramCredentials) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        results: Vec<DescribeUserScramCredentialsResult>;
    }

    /// The credentials of one user.
    part DescribeUserScramCredentialsResult {
        user: String;
        error_code: ErrorCode;
        error_message: Option<String>;
        credential_infos: Vec<ScramCredentialInfo>;
    }

    /// A credential.
    part ScramCredentialInfo {
        mechanism: i8;
        iterations: i32;
    }

    /// Sets and removes credentials. Key 51.
    request AlterUserScramCredentialsRequest(AlterUserScramCredentials)
        => AlterUserScramCredentialsResponse
    {
        deletions: Vec<ScramCredentialDeletion>;
        upsertions: Vec<ScramCredentialUpsertion>;
    }

    /// A credential to remove.
    part ScramCredentialDeletion {
        name: String;
        mechanism: i8;
    }

    /// A credential to set. The password itself stays with the client.
    part ScramCredentialUpsertion {
        name: String;
        mechanism: i8;
        iterations: i32;
        /// Random, by the client.
        salt: Bytes;
        /// `Hi(password, salt, iterations)` of RFC 5802.
        salted_password: Bytes;
    }

    /// What became of each user.
    response AlterUserScramCredentialsResponse(AlterUserScramCredentials) {
        throttle_time_ms: i32;
        results: Vec<AlterUserScramCredentialsResult>;
    }

    /// What became of one user.
    part AlterUserScramCredentialsResult {
        user: String;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
