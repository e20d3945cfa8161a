//! What went wrong in a handshake, with what to do about it. Uses nothing.

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

/// Why a handshake failed, for who looks after the node that says it.
#[must_use]
pub fn explain(e: &Error) -> String {
    let fix = match e {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            return "the peer does not use TLS on this connection: use the listener's \
                    security.protocol, or another port"
                .to_owned();
        }
        Error::NoCertificatesPresented => {
            return "the client sent no certificate, but ssl.client.auth=required: configure a \
                    keystore on the client (ssl.keystore.location)"
                .to_owned();
        }
        Error::InvalidCertificate(why) => return certificate(why),
        Error::AlertReceived(alert) => match alert {
            AlertDescription::UnknownCA
            | AlertDescription::CertificateUnknown
            | AlertDescription::BadCertificate => {
                "the peer does not trust this node's certificate: the peer's truststore must \
                 contain the signing CA, and the certificate must match the host name used to \
                 connect"
            }
            AlertDescription::CertificateExpired => "this node's certificate has expired: renew it",
            AlertDescription::CertificateRevoked => {
                "this node's certificate is revoked: replace it"
            }
            AlertDescription::CertificateRequired => {
                "the peer requires a client certificate, but this node sent none \
                 (ssl.keystore.location)"
            }
            AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
                "no TLS version, cipher suite or certificate is acceptable to both sides \
                 (ssl.enabled.protocols, ssl.cipher.suites)"
            }
            _ => return e.to_string(),
        },
        Error::PeerIncompatible(_) => {
            "no TLS version or cipher suite in common (ssl.enabled.protocols, ssl.cipher.suites)"
        }
        _ => return e.to_string(),
    };
    format!("{fix} ({e})")
}

fn certificate(why: &CertificateError) -> String {
    let fix = match why {
        CertificateError::UnknownIssuer => {
            "the peer's certificate is not signed by a CA in the truststore \
             (ssl.truststore.location)"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the peer's certificate has expired"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the peer's certificate is not yet valid: check the clocks of both hosts"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "the peer's certificate does not match the host name: add the name to its subject \
             alternative names, or set ssl.endpoint.identification.algorithm to an empty value"
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the peer's certificate is not valid for this purpose (extended key usage)"
        }
        CertificateError::Revoked => {
            "the peer's certificate, or that of its CA, is revoked (vltava.ssl.crl.location)"
        }
        CertificateError::Other(why) => return why.to_string(),
        CertificateError::BadSignature => {
            "the peer's handshake signature does not match its certificate: its private key \
             belongs to another one"
        }
        _ => "the peer's certificate is invalid",
    };
    format!("{fix} ({why})")
}
