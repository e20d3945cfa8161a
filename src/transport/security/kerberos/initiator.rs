//! The client's side of GSSAPI (RFC 4752, section 3.1). It always requires mutual authentication: the server
//! proves its identity, and a recording of the exchange is useless to a server that picks its own subkey.

use super::{
    Context, GSS_CHECKSUM, MUTUAL, NO_LAYER, REPLAY_OR_SEQUENCE, USAGE_AP_REP, USAGE_AUTHENTICATOR,
    cipher::Key,
    kdc::Credential,
    key_of, messages,
    requests::{self, ApRep, Stamp},
};

/// Wrap tokens need this GSS-API flag.
const INTEGRITY: u32 = 32;

/// One authentication with a service ticket.
#[derive(Debug)]
pub(crate) struct Initiator {
    phase: Phase,
    /// The number of the client's wrap token.
    sequence: u32,
}

#[derive(Debug)]
enum Phase {
    AwaitsReply { session_key: Key, subkey: Key, time: (u64, u32) },
    AwaitsOffer(Context),
    AwaitsOutcome,
    Ended,
}

impl Initiator {
    /// Returns the first message, too.
    ///
    /// # Errors
    /// The time cannot be encoded.
    pub(crate) fn new(
        credential: &Credential,
        stamp: Stamp<'_>,
    ) -> Result<(Self, Vec<u8>), String> {
        let (session_key, subkey) = (credential.key.clone(), credential.key.subkey(stamp.nonce));
        // The length of the channel bindings, none of them, and the flags (RFC 4121, section 4.1.1).
        let flags = (MUTUAL | REPLAY_OR_SEQUENCE | INTEGRITY).to_le_bytes();
        let checksum = [&[16, 0, 0, 0][..], &[0; 16], &flags].concat();
        let checksum = (GSS_CHECKSUM, &checksum[..]);
        let request =
            requests::ap_req(credential, USAGE_AUTHENTICATOR, checksum, Some(&subkey), stamp);
        let request = request.ok_or("the system clock is out of range")?;
        let phase = Phase::AwaitsReply { session_key, subkey, time: stamp.time() };
        Ok((Self { phase, sequence: stamp.number() }, messages::framed(messages::AP_REQ, &request)))
    }

    /// Takes the server's next message: the response, or `None` once the exchange is complete.
    ///
    /// # Errors
    /// The server does not prove its identity, or requires a security layer.
    pub(crate) fn receive(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        const UNPROVEN: &str = "mutual authentication failed: the server's token is invalid";
        match std::mem::replace(&mut self.phase, Phase::Ended) {
            Phase::AwaitsReply { session_key, subkey, time } => {
                let reply = ApRep::read(message, &session_key, USAGE_AP_REP);
                let reply = reply.filter(|reply| reply.time == time).ok_or(UNPROVEN)?;
                let chosen = reply.subkey.as_ref().map(key_of).transpose().map_err(|_| UNPROVEN)?;
                self.phase = Phase::AwaitsOffer(Context {
                    user: String::new(),
                    has_acceptor_subkey: chosen.is_some(),
                    key: chosen.unwrap_or(subkey),
                    sequence: reply.sequence,
                    is_ordered: true,
                    is_acceptor: false,
                });
                Ok(Some(Vec::new()))
            }
            Phase::AwaitsOffer(context) => {
                let offer = context.unwrap_token(message).map_err(|_| UNPROVEN)?;
                if !matches!(offer[..], [layers, _, _, _] if layers & NO_LAYER != 0) {
                    return Err("the server requires a SASL security layer: use SASL_SSL".into());
                }
                self.phase = Phase::AwaitsOutcome;
                Ok(Some(Context { sequence: self.sequence, ..context }.wrap(&[NO_LAYER, 0, 0, 0])))
            }
            Phase::AwaitsOutcome if message.is_empty() => Ok(None),
            Phase::AwaitsOutcome | Phase::Ended => Err("the server sent an extra token".into()),
        }
    }
}
