//! Streams a download of the console. One that fails ends without the last chunk of the transfer
//! encoding, so that browsers and curl report it.

use std::{io, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{HeaderMap, header},
    response::{IntoResponse, Response},
};
use futures::stream;
use vltava_console::{Page, download::Download};

use super::{access::Access, listener::Peer};
use crate::sched::threads;

/// An error discards what hyper has buffered, so the line with the cause gets a head start.
const FLUSH_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Transfer {
    pub(super) download: Download,
    pub(super) page: Arc<Page>,
    pub(super) access: Arc<Access>,
    pub(super) headers: HeaderMap,
    pub(super) peer: Peer,
}

impl IntoResponse for Transfer {
    fn into_response(self) -> Response {
        let attachment = format!("attachment; filename=\"{}\"", self.download.file_name);
        let headers = [
            (header::CONTENT_TYPE, self.download.content_type().to_owned()),
            (header::CONTENT_DISPOSITION, attachment),
        ];
        // The body is polled on the control runtime.
        let next = |transfer| async {
            threads::on_requests(advance(transfer)).await.ok_or(io::ErrorKind::Interrupted)?
        };
        (headers, Body::from_stream(stream::try_unfold(Some(self), next))).into_response()
    }
}

/// The next chunk, and the transfer unless it has failed.
async fn advance(transfer: Option<Transfer>) -> io::Result<Option<(String, Option<Transfer>)>> {
    let Some(mut transfer) = transfer else {
        tokio::time::sleep(FLUSH_PAUSE).await;
        return Err(io::Error::other("the download is incomplete"));
    };
    transfer.peer.note_progress();

    // A download can outlast its session or its ACL.
    let viewer = transfer.access.identify(&transfer.headers, &transfer.peer).await;
    Ok(match transfer.download.next_chunk(&transfer.page, viewer.as_ref()).await {
        Ok(chunk) => chunk.map(|chunk| (chunk, Some(transfer))),
        Err(last_line) => Some((last_line, None)),
    })
}
