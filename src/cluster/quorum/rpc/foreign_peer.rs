//! What listens where a controller should, if it is none of ours: Apache Kafka's controller, a
//! broker's port for clients, or something else. gRPC alone would say "broken pipe" or "connection
//! reset" at random. Uses nothing but connections.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::{Buf as _, BufMut as _, BytesMut};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{Instant, timeout},
};
use tonic::{Code, Status};

use super::network::{Caller, status_text};
use crate::net::Steps;

/// Whoever does not respond by then is not judged.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The same address is looked at again after so long.
const AGAIN: Duration = Duration::from_secs(10);
/// Pause before a peer that sends nothing at all is judged foreign.
const SECOND_LOOK: Duration = Duration::from_secs(1);
/// An ApiVersions response is not longer, in bytes.
const RESPONSE_BYTES_MAX: usize = 16 * 1024;
/// An HTTP/2 client's first words, and an empty SETTINGS frame.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Kafka's API keys that identify a listener's kind.
const PRODUCE: i16 = 0;
const VOTE: i16 = 52;
const API_VERSIONS: i16 = 18;

/// Whether a call failed in a way in which a controller that lives does not fail, nor a machine where
/// nobody listens.
pub(crate) fn is_suspect(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    let is_transport = cause.is_some();
    while let Some(e) = cause {
        let kind = e.downcast_ref::<io::Error>().map(io::Error::kind);
        if matches!(kind, Some(io::ErrorKind::ConnectionRefused | io::ErrorKind::TimedOut)) {
            return false;
        }
        cause = e.source();
    }
    is_transport || status.code() == Code::Unimplemented
}

/// Says what listens at `at`, which `key` names, and what to do; `None` if it may be a controller of
/// ours.
async fn identify(caller: &Caller, at: &str, key: &str) -> Option<String> {
    if !is_no_http2(caller, at).await {
        return None;
    }
    let apis = timeout(TIMEOUT, api_keys(caller, at)).await;
    let what = match apis.ok().and_then(Result::ok).unwrap_or_default() {
        apis if apis.contains(&VOTE) => {
            "is an Apache Kafka controller, but Vltava nodes need Vltava controllers: list those in"
        }
        apis if apis.contains(&PRODUCE) => {
            "is a broker's client listener, not a controller: use the port of the controller \
             listener in"
        }
        _ => {
            // A process that is about to end hangs up, too.
            tokio::time::sleep(SECOND_LOOK).await;
            if !is_no_http2(caller, at).await {
                return None;
            }
            "rejects this node, as its log then explains, or is not a Vltava controller: check the \
             host and port in"
        }
    };
    Some(format!("{at} {what} {key}"))
}

/// Whether `at` takes connections, and does not understand HTTP/2.
async fn is_no_http2(caller: &Caller, at: &str) -> bool {
    matches!(timeout(TIMEOUT, speaks_http2(caller, at)).await, Ok(Ok(false)))
}

async fn speaks_http2(caller: &Caller, at: &str) -> io::Result<bool> {
    let mut stream = caller.dial(at.to_owned(), Steps::default()).await?;
    let mut head = [0; 9];
    let spoken = async {
        stream.write_all(HTTP2).await?;
        stream.read_exact(&mut head).await
    };
    // Whoever does not understand it hangs up.
    let responded = spoken.await.is_ok();
    Ok(responded && head[3] == 4)
}

/// The APIs that a Kafka listener serves.
async fn api_keys(caller: &Caller, at: &str) -> io::Result<Vec<i16>> {
    let mut request = BytesMut::new();
    request.put_i32(10);
    request.put_i16(API_VERSIONS);
    request.put_i16(0);
    request.put_i32(1);
    request.put_i16(-1);
    let mut stream = caller.dial(at.to_owned(), Steps::default()).await?;
    stream.write_all(&request).await?;
    let size = usize::try_from(stream.read_i32().await?).unwrap_or(0);
    if !(10..=RESPONSE_BYTES_MAX).contains(&size) {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut reply = vec![0; size];
    stream.read_exact(&mut reply).await?;
    // After the correlation id, the error code and the length: key, oldest and newest version each.
    let mut rows = reply.get(10..).unwrap_or_default();
    let mut keys = Vec::new();
    while rows.len() >= 6 {
        keys.push(rows.get_i16());
        rows.advance(4);
    }
    Ok(keys)
}

/// Says of each address once what is there instead of a controller, and again when that changes.
#[derive(Debug)]
pub(crate) struct Suspects {
    caller: Caller,
    /// The configuration key that names the addresses.
    key: &'static str,
    seen: Mutex<BTreeMap<String, Seen>>,
}

#[derive(Debug)]
struct Seen {
    looked: Instant,
    description: String,
    is_foreign_peer: bool,
}

impl Suspects {
    /// `configured`: the addresses are those of `controller.quorum.voters`.
    pub(crate) fn new(caller: Caller, configured: bool) -> Arc<Self> {
        let key = match configured {
            true => "controller.quorum.voters",
            false => "controller.quorum.bootstrap.servers",
        };
        Arc::new(Self { caller, key, seen: Mutex::default() })
    }

    fn seen(&self) -> MutexGuard<'_, BTreeMap<String, Seen>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether somebody else was found there.
    pub(crate) fn is_foreign_peer(&self, at: &str) -> bool {
        self.seen().get(at).is_some_and(|seen| seen.is_foreign_peer)
    }

    /// A call to `at` failed. Looks who is there, unless that was done just now; nobody waits for it.
    pub(crate) fn look(self: &Arc<Self>, at: String, status: &Status) {
        {
            let (mut seen, now) = (self.seen(), Instant::now());
            match seen.get_mut(&at) {
                Some(known) if known.looked.elapsed() < AGAIN => return,
                Some(known) => known.looked = now,
                None => {
                    let new =
                        Seen { looked: now, description: String::new(), is_foreign_peer: false };
                    seen.insert(at.clone(), new);
                }
            }
        }
        let (this, raw) = (Arc::clone(self), status_text(status));
        tokio::spawn(async move {
            let found = identify(&this.caller, &at, this.key).await;
            let mut seen = this.seen();
            let Some(known) = seen.get_mut(&at) else { return };
            known.is_foreign_peer = found.is_some();
            let raw = if raw.is_empty() { "the connection failed" } else { &raw };
            let why = found.unwrap_or_else(|| format!("{at} does not respond: {raw}"));
            if known.description == why {
                return;
            }
            match known.is_foreign_peer {
                true => tracing::error!("{why}"),
                false => tracing::info!("{why}"),
            }
            known.description = why;
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::{
        base::{NodeId, Uuid},
        quorum::rpc::dial::TcpDial,
    };

    /// Responds as a Kafka listener does: a frame that is too long ends the connection.
    async fn kafka(listener: TcpListener, keys: &[i16]) {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let size = stream.read_i32().await.unwrap();
            if size > 1_000_000 {
                continue;
            }
            stream.read_exact(&mut vec![0; size as usize]).await.unwrap();
            let mut reply = BytesMut::new();
            reply.put_i32(10 + 6 * keys.len() as i32);
            reply.put_i32(1);
            reply.put_i16(0);
            reply.put_i32(keys.len() as i32);
            for key in keys {
                reply.put_i16(*key);
                reply.put_i32(3);
            }
            stream.write_all(&reply).await.unwrap();
        }
    }

    async fn identified(keys: &[i16]) -> Option<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap().to_string();
        let caller = Caller::new("c", NodeId(1), Uuid::ONE, Arc::new(TcpDial)).unwrap();
        tokio::select! {
            () = kafka(listener, keys) => None,
            found = identify(&caller, &at, "the.key") => found,
        }
    }

    #[tokio::test]
    async fn kafkas_listeners_are_told_apart() {
        let controller = identified(&[1, 18, 52, 53]).await.unwrap();
        assert!(controller.contains("is an Apache Kafka controller"), "{controller}");
        assert!(controller.ends_with("the.key"), "{controller}");
        let broker = identified(&[0, 1, 2, 3, 18]).await.unwrap();
        assert!(broker.contains("is a broker's client listener"), "{broker}");
    }
}
