//! All records of a search as a file, in chunks that the listener requests as it sends them.

use tokio::time::timeout;
use vltava_search::export::Format;

use crate::{
    PAGE_TIMEOUT, Page, PageResponse, Viewer,
    admin::AdminError,
    cluster::{Cluster, unavailable},
    explain,
    layout::failure,
    query::Query,
    records::{
        Output, readable_topic,
        walk::{Selection, Walk},
    },
};

/// A download that has begun.
pub struct Download {
    /// Its characters are those of a topic's name, which are safe in a header.
    pub file_name: String,
    format: Format,
    walk: Walk,
    /// Read before the response begins, so that an early failure gets a page.
    first: Option<String>,
}

impl Download {
    /// `query` is that of the records view, with `format`.
    ///
    /// # Errors
    /// The page that says why there is no file.
    pub async fn open(page: &Page, viewer: &Viewer, query: &str) -> Result<Self, PageResponse> {
        let query = Query::parse(query);
        let late = |_| Err(unavailable("The brokers did not respond in time.".to_owned()));
        let begun = timeout(PAGE_TIMEOUT, Box::pin(Self::begin(page, viewer, &query))).await;

        begun.unwrap_or_else(late).map_err(|e| {
            let status = if matches!(e, AdminError::Usage(_)) { 400 } else { explain(&e).status };
            let mut document = failure(status, "Nothing was downloaded", &e.to_string());
            // A refresh would read the whole file into the page.
            document.refresh = None;
            page.render(viewer, document)
        })
    }

    async fn begin(page: &Page, viewer: &Viewer, query: &Query) -> Result<Self, AdminError> {
        let name = query.get("topic");
        let cluster = Cluster::open(page).await?;
        let selection = Selection::new(readable_topic(&cluster, viewer, name).await?, query)?;
        let format = Format::parse(query.get("format")).map_err(AdminError::Usage)?;

        let spans = selection.spans(&cluster).await?;
        let mut walk = Walk::new(page, selection, &spans, Output::Lines(format))?;
        let first = walk.step(page, page, viewer).await?.unwrap_or_default().lines;
        Ok(Self {
            file_name: format!("{name}.{}", query.get("format")),
            format,
            walk,
            first: Some(format.head().to_owned() + &first),
        })
    }

    /// The file's media type.
    #[must_use]
    pub fn content_type(&self) -> &'static str {
        self.format.content_type()
    }

    /// The next lines, which may be none; `None` when the file is complete. `viewer` has the current
    /// ACLs, and is `None` once the session has ended.
    ///
    /// # Errors
    /// A last line with the cause. The caller must then fail the transfer.
    pub async fn next_chunk(
        &mut self,
        page: &Page,
        viewer: Option<&Viewer>,
    ) -> Result<Option<String>, String> {
        let viewer = viewer.ok_or_else(|| self.format.failure("The session has ended."))?;
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        match Box::pin(self.walk.step(page, page, viewer)).await {
            Ok(matches) => Ok(matches.map(|matches| matches.lines)),
            Err(e) => Err(self.format.failure(&e.to_string())),
        }
    }
}
