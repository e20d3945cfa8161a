//! VltavaActAs and VltavaPasswords, two APIs that Kafka does not have.

use bytes::Bytes;

use crate::base::ErrorCode;

messages! {
    /// Gives the connection the identity of a user of the web console, for good. Key 22096.
    request ActAsRequest(VltavaActAs) => ActAsResponse {
        principal: String;
        /// The browser's IP address.
        host: String;
        /// Without the principal type.
        groups: Vec<String> = 1..;
    }

    /// After an error the connection keeps its identity.
    response ActAsResponse(VltavaActAs) {
        error_code: ErrorCode;
    }

    /// Lets `vltava apply` compare SCRAM passwords without sending them. Key 22097.
    request PasswordsRequest(VltavaPasswords) => PasswordsResponse {
        guesses: Vec<PasswordGuess>;
    }

    /// One credential.
    part PasswordGuess {
        user: String;
        mechanism: i8;
        /// Empty in the first request, which fetches the salt.
        stored_key: Bytes;
    }

    /// In the order of the request.
    response PasswordsResponse(VltavaPasswords) {
        error_code: ErrorCode;
        results: Vec<PasswordMatch>;
        /// Whom this broker authenticates as, at brokers and at controllers.
        node_logins: Vec<NodeLogin> = 0.., tag 0;
    }

    /// An identity of a node.
    part NodeLogin {
        /// Empty if the broker does not know it: its peer derives it from a certificate, a ticket or
        /// a token, or it is another node's.
        user: String;
        /// Whether it depends on a SCRAM credential in the cluster's metadata.
        is_scram: bool;
    }

    /// All defaults if there is no such credential.
    part PasswordMatch {
        salt: Bytes;
        iterations: i32;
        matches: bool;
    }
}
