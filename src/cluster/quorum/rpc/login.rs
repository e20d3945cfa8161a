//! How nodes log in at a controller before they speak HTTP/2 there: the word `NODE`, the mechanism, and then
//! the messages of SASL in alternation. Clients of Kafka log in at the same port in their own
//! frames. Uses `security`, `net`.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::dial::{Connection, Dial};
use crate::{
    base::{NodeId, Principal, Uuid},
    config::sasl::Login,
    net::{Steps, Tickets, Tokens, begin},
    security::{
        audit::Attempt,
        login::{AuthFailure, Client, Exchange, Identity, Progress},
    },
};

/// How it begins.
pub(super) const NODE: &[u8; 4] = b"NODE";
/// Longest message in bytes.
const MESSAGE_MAX: u32 = 64 * 1024;

// What precedes a response.
const GOES_ON: u8 = 0;
const IN: u8 = 1;
const REFUSED: u8 = 2;

/// Who decides which nodes may speak with a controller.
pub trait Gate: Send + Sync + fmt::Debug {
    /// The name of its listener, for the audit log.
    fn listener(&self) -> &str {
        "CONTROLLER"
    }
    /// Whether nodes have to log in.
    fn is_required(&self) -> bool;
    /// Begins a login; `None`: the mechanism is not enabled.
    fn begin(&self, mechanism: &str) -> Option<Exchange>;
    /// Fetches what [`Gate::receive`] needs to check `message`.
    fn prepare<'a>(&'a self, _exchange: &'a mut Exchange, _message: &[u8]) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }
    /// Takes the next message of a login.
    ///
    /// # Errors
    /// It failed.
    fn receive(&self, exchange: &mut Exchange, message: &[u8]) -> Result<Progress, AuthFailure>;
    /// Whether this is a node of the cluster.
    fn is_member(&self, principal: &Principal, from: SocketAddr) -> bool;
    /// Whether a caller that is not a member is admitted because of its host.
    fn admits_host(&self, _host: IpAddr) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(false))
    }
    /// Whether a caller that does not authenticate may connect from `host`, in either protocol.
    fn admits_anonymous(&self, _host: IpAddr) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }
    /// Whether the cluster is secured, as far as this controller knows.
    fn security(&self) -> Security {
        Security::Secured
    }
    /// Whether this controller may need `node` to catch up, while its security is unknown.
    fn may_be_voter(&self, _node: NodeId, _directory: Uuid) -> bool {
        false
    }
    /// Whether `node`, with this metadata directory, is a node that the cluster already has.
    fn knows(&self, _node: NodeId, _directory: Uuid) -> bool {
        false
    }
    /// How long from now the credential of a login is valid; `None` if it does not expire.
    fn session_lifetime(&self, _identity: &Identity) -> Option<Duration> {
        None
    }
}

/// See [`Gate::security`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Security {
    /// Every host is admitted.
    Open,
    /// The metadata has not caught up since the start. Other hosts have to try again.
    Unknown,
    /// Only the cluster's hosts and nodes are admitted.
    Secured,
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let len = stream.read_u32().await?;
    if len > MESSAGE_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a SASL message is too long"));
    }
    let mut message = Vec::new();
    // It grows with what comes, not by the length that is claimed.
    let read = stream.take(len.into()).read_to_end(&mut message).await?;
    match u32::try_from(read) {
        Ok(read) if read == len => Ok(message),
        _ => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), head: &[u8], text: &[u8]) -> io::Result<()> {
    let len = u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes();
    stream.write_all(&[head, &len, text].concat()).await?;
    stream.flush().await
}

/// Has who connected log in; who they are, or `None` if they were refused.
///
/// # Errors
/// The stream breaks, or does not carry a login.
pub(super) async fn accept(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    gate: &dyn Gate,
    attempt: &mut Attempt,
) -> io::Result<Result<Identity, String>> {
    let mut word = [0; NODE.len()];
    stream.read_exact(&mut word).await?;
    let mechanism = String::from_utf8_lossy(&read(stream).await?).into_owned();
    let Some(mut exchange) = gate.begin(&mechanism) else {
        let why = format!("mechanism {mechanism} is not enabled");
        write(stream, &[REFUSED], why.as_bytes()).await?;
        return Ok(Err(why));
    };
    loop {
        let message = read(stream).await?;
        attempt.observe(exchange.mechanism(), &message);
        gate.prepare(&mut exchange, &message).await;
        match gate.receive(&mut exchange, &message) {
            Ok(Progress::Goes(message)) => write(stream, &[GOES_ON], &message).await?,
            Ok(Progress::In(identity, last)) => {
                write(stream, &[IN], &last).await?;
                return Ok(Ok(identity));
            }
            Err(AuthFailure { client_message, why }) => {
                // The failure is reported even if the peer has gone.
                _ = write(stream, &[REFUSED], client_message.as_bytes()).await;
                return Ok(Err(why));
            }
        }
    }
}

/// Connects as another does, and logs in.
#[derive(Debug, Clone)]
pub struct LoginDial {
    /// How to connect.
    pub dial: Arc<dyn Dial>,
    /// As whom to log in.
    pub login: Arc<Login>,
    /// The tokens that it takes, if it takes any.
    pub tokens: Option<Arc<Tokens>>,
    /// The Kerberos tickets, if the mechanism is GSSAPI.
    pub tickets: Option<Arc<Tickets>>,
}

impl Dial for LoginDial {
    fn dial(
        &self,
        authority: String,
        steps: Steps,
    ) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let Self { login, tokens, tickets, .. } = self.clone();
        let dialled = self.dial.dial(authority.clone(), steps);
        Box::pin(async move {
            let mut stream = dialled.await?;
            let begun = match &tickets {
                Some(tickets) => tickets.begin(&authority).await,
                None => begin(&login, tokens.as_ref()).await,
            };
            let outcome = log_in(&mut stream, &login, begun.map_err(io::Error::other)?).await;
            if let (Err(e), Some(tickets)) = (&outcome, &tickets)
                && e.kind() == io::ErrorKind::PermissionDenied
            {
                tickets.mark_rejected(&authority);
            }
            outcome.map(|()| stream)
        })
    }
}

async fn log_in(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    login: &Login,
    (mut client, first): (Client, Vec<u8>),
) -> io::Result<()> {
    let refused = |why: &str| {
        let text = format!("authentication failed for {}: {why}", login.user);
        io::Error::new(io::ErrorKind::PermissionDenied, text)
    };
    write(stream, NODE, login.mechanism.name().as_bytes()).await?;
    write(stream, &[], &first).await?;
    loop {
        let reply = stream.read_u8().await?;
        let message = read(stream).await?;
        if reply == REFUSED {
            return Err(refused(&String::from_utf8_lossy(&message)));
        }
        match client.receive(&message).map_err(|why| refused(&why))? {
            Some(next) => write(stream, &[], &next).await?,
            None if reply == IN => return Ok(()),
            None => return Err(refused("the SASL exchange ended early")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{
        config::{
            jaas::Secret,
            sasl::{ListenerSasl, Mechanism},
        },
        metadata::Image,
        security::{login::Known, oauth::KeySet},
    };

    #[derive(Debug)]
    struct OfPlain(ListenerSasl);

    impl Gate for OfPlain {
        fn is_required(&self) -> bool {
            true
        }

        fn begin(&self, mechanism: &str) -> Option<Exchange> {
            (mechanism == "PLAIN").then(|| Exchange::new(Mechanism::Plain))
        }

        fn receive(
            &self,
            exchange: &mut Exchange,
            message: &[u8],
        ) -> Result<Progress, AuthFailure> {
            let (image, issuer) = (Image::default(), KeySet::default());
            let known = Known {
                opts: &self.0,
                image: &image,
                token_key: None,
                issuer: &issuer,
                tickets: None,
                now_ms: 0,
            };
            exchange.receive(message, &known, "nonce")
        }

        fn is_member(&self, _: &Principal, _: SocketAddr) -> bool {
            true
        }
    }

    #[tokio::test]
    async fn nodes_are_let_in_by_their_password() {
        let gate = OfPlain(ListenerSasl {
            mechanisms: vec![Mechanism::Plain],
            users: [("node".to_owned(), Secret::new("n"))].into(),
            tokens: None,
            kerberos: None,
            logins: BTreeMap::new(),
            receive_bytes_max: 0,
            lasts: BTreeMap::new(),
        });
        let scram = Login { mechanism: Mechanism::ScramSha256, ..Login::plain("node", "n") };
        let attempt = &mut Attempt::default();
        for (login, fine) in
            [(Login::plain("node", "n"), true), (Login::plain("node", "x"), false), (scram, false)]
        {
            let (mut here, mut there) = tokio::io::duplex(1024);
            let theirs = log_in(&mut there, &login, begin(&login, None).await.unwrap());
            let (ours, theirs) = tokio::join!(accept(&mut here, &gate, attempt), theirs);
            assert_eq!((ours.unwrap().is_ok(), theirs.is_ok()), (fine, fine), "{login:?}");
        }
        let (mut here, mut there) = tokio::io::duplex(1024);
        there.write_all(b"NODE\xff\xff\xff\xff").await.unwrap();
        assert!(accept(&mut here, &gate, attempt).await.is_err(), "no room is made for a length");
    }
}
