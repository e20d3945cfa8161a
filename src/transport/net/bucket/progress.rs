//! The HTTP client of every store. A request fails only if it makes no progress, so a slow link
//! that many uploads share still gets each of them through.
//!
//! Responses are read whole here, so that `object_store` retries one that is cut short. Every
//! transport error is retried, as by AWS's SDKs: all our requests can be repeated.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
};
use reqwest::{
    Body, Method,
    header::{CONTENT_LENGTH, RANGE},
};
use tokio::time::{Instant, timeout};

use super::cloud::WHOLE_BYTES_MAX;

pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Progress is seen each time that the connection takes so many bytes.
const CHUNK_BYTES: usize = 64 << 10;
/// The connection takes up to so many bytes long before the link has carried them, so a request
/// gets more time for each chunk of them.
const BUFFERED_BYTES_MAX: usize = 4 << 20;
/// No range that we request is longer.
const RESPONSE_BYTES_MAX: usize = 3 << 30;

/// See the file's header.
#[derive(Debug)]
pub(super) struct StallTimeout {
    pub(super) client: reqwest::Client,
    pub(super) stall_timeout: Duration,
}

/// A request has made no progress for this long.
#[derive(Debug, thiserror::Error)]
#[error("no progress for {} s", .0.as_secs())]
pub(super) struct Stalled(Duration);

fn failed(error: reqwest::Error) -> HttpError {
    let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
    HttpError::new(kind, error.without_url())
}

/// `body` in chunks, whose bytes are added to `taken` as the connection takes them.
fn counted(body: HttpRequestBody, taken: Arc<AtomicUsize>) -> Body {
    let chunks = |mut part: Bytes| {
        let next = move || (!part.is_empty()).then(|| part.split_to(part.len().min(CHUNK_BYTES)));
        stream::iter(std::iter::from_fn(next)).map(Ok::<_, HttpError>)
    };
    let all = HttpResponseBody::new(body).bytes_stream().map_ok(chunks).try_flatten();
    Body::wrap_stream(all.inspect_ok(move |chunk| _ = taken.fetch_add(chunk.len(), Relaxed)))
}

impl StallTimeout {
    fn stalled(&self) -> HttpError {
        HttpError::new(HttpErrorKind::Request, Stalled(self.stall_timeout))
    }

    async fn send(&self, request: HttpRequest) -> Result<reqwest::Response, HttpError> {
        let (head, body) = request.into_parts();
        let url = head.uri.to_string().parse();
        let url = url.map_err(|e| HttpError::new(HttpErrorKind::Unknown, e))?;
        let mut request = reqwest::Request::new(head.method, url);
        *request.headers_mut() = head.headers;

        let taken = Arc::new(AtomicUsize::new(0));
        *request.body_mut() = Some(match body.content_length() {
            0 => Body::from(Bytes::new()),
            length => {
                request.headers_mut().insert(CONTENT_LENGTH, length.into());
                counted(body, Arc::clone(&taken))
            }
        });

        let step = self.stall_timeout / 30;
        let mut response = std::pin::pin!(self.client.execute(request));
        let (mut seen, mut since) = (0, Instant::now());
        loop {
            if let Ok(response) = timeout(step, &mut response).await {
                return response.map_err(failed);
            }
            let buffered = (seen.min(BUFFERED_BYTES_MAX) / CHUNK_BYTES) as u32;
            if taken.load(Relaxed) > seen {
                (seen, since) = (taken.load(Relaxed), Instant::now());
            } else if since.elapsed() >= self.stall_timeout + step * buffered {
                return Err(self.stalled());
            }
        }
    }

    pub(super) async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_whole = request.method() == Method::GET && !request.headers().contains_key(RANGE);
        let mut response = self.send(request).await?;

        let length = response.content_length().unwrap_or(0);
        // The store reports such an object as corrupt, by its headers.
        let is_refused = is_whole && length > WHOLE_BYTES_MAX;
        let mut content = Vec::with_capacity(length.min(64 << 20) as usize);
        while !is_refused
            && let chunk = timeout(self.stall_timeout, response.chunk()).await
            && let Some(chunk) = chunk.map_err(|_| self.stalled())?.map_err(failed)?
        {
            if content.len() + chunk.len() > RESPONSE_BYTES_MAX {
                let why = io::Error::other("the response is longer than any that was asked for");
                return Err(HttpError::new(HttpErrorKind::Decode, why));
            }
            content.extend_from_slice(&chunk);
        }

        let mut whole = HttpResponse::new(Bytes::from(content).into());
        *whole.status_mut() = response.status();
        *whole.headers_mut() = std::mem::take(response.headers_mut());
        Ok(whole)
    }
}

#[cfg(test)]
mod tests {
    use object_store::PutPayload;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpSocket,
        time::sleep,
    };

    use super::*;
    use crate::{
        net::{bucket::causes::Cause, fetch::pooled_client},
        os::OsFs,
    };

    const STALL: Duration = Duration::from_millis(600);

    /// Uploads `bytes` to a server that takes `taken` of them, and `PAUSE` for each MiB.
    async fn upload(bytes: usize, taken: usize) -> Result<Duration, HttpError> {
        const PAUSE: Duration = Duration::from_millis(150);
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let url = format!("http://{}/object", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            for _ in 0..taken >> 20 {
                sleep(PAUSE).await;
                stream.read_exact(&mut vec![0; 1 << 20]).await.unwrap();
            }
            if taken == bytes {
                stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            }
            std::future::pending::<()>().await;
        });

        let client = pooled_client(Some(&url), &OsFs).unwrap();
        let mut request = HttpRequest::new(PutPayload::from(vec![0; bytes]).into());
        (*request.method_mut(), *request.uri_mut()) = (Method::PUT, url.parse().unwrap());
        let began = Instant::now();
        StallTimeout { client, stall_timeout: STALL }
            .exchange(request)
            .await
            .map(|_| began.elapsed())
    }

    #[tokio::test]
    async fn an_upload_may_outlast_the_timeout_while_it_makes_progress() {
        assert!(upload(16 << 20, 16 << 20).await.unwrap() > STALL * 3);
    }

    #[tokio::test]
    async fn an_upload_without_progress_fails_and_is_retried() {
        let error = upload(16 << 20, 1 << 20).await.unwrap_err();

        assert!(error.to_string().contains("no progress"), "{error}");
        assert_eq!(error.kind(), HttpErrorKind::Request);
        let error = object_store::Error::Generic { store: "S3", source: Box::new(error) };
        assert!(Cause::of(&error).describe().contains("has stalled"), "{error}");
    }
}
