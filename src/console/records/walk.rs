//! Reads all that a search matches, for a download or a replay.
//!
//! The offsets are fixed at the start, so a walk ends even while records arrive, its own included. It
//! goes through one partition after the other, in steps of bounded memory that take turns with the
//! searches. Unlike a page it leaves nothing out: whatever it cannot read or compare is an error,
//! unless the user has chosen to skip undecodable records.

use std::{mem::take, ops::Range, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::{sync::OwnedSemaphorePermit, time::sleep};

use super::{
    lane::Lane,
    plan, readable_topic,
    request::Request,
    scan::{Matches, Output, Scan, ScanOptions},
};
use crate::{
    Page, Viewer,
    admin::AdminError,
    cluster::{Cluster, leaders, topic_name, unavailable},
    layout::count,
    now_ms,
    query::Query,
    wire::api::metadata::MetadataResponseTopic,
};

/// How many walks a node runs at a time.
pub(crate) const WALKS_MAX: usize = 4;
/// Together longer than a planned leader change.
const RETRIES_MAX: usize = 5;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The offsets that a walk covers in one partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) partition: i32,
    pub(crate) offsets: Range<i64>,
    pub(crate) stable_end: i64,
}

/// A search, and the topic that it reads.
pub(crate) struct Selection {
    topic: MetadataResponseTopic,
    request: Request,
}

impl Selection {
    pub(crate) fn new(topic: MetadataResponseTopic, query: &Query) -> Result<Self, AdminError> {
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let mut request = Request::parse(query, partitions, now_ms()).map_err(AdminError::Usage)?;
        request.is_backward = false;
        request.cursor.clear();
        request.so_far = None;
        // No link has to hold the positions, so a wide topic needs no parts.
        if query.get("partition").trim().is_empty() {
            request.partitions = 0..=partitions - 1;
        }
        Ok(Self { topic, request })
    }

    /// The offsets that it covers now.
    pub(crate) async fn spans(&self, cluster: &Cluster<'_>) -> Result<Vec<Span>, AdminError> {
        let mut leaders = leaders([&self.topic]);
        leaders.retain(|tp, _| self.request.partitions.contains(&tp.partition));
        let (ranges, lanes) = plan(cluster, &leaders, &self.request).await;
        for (partition, range) in ranges {
            range.map_err(|why| unreadable(partition, &why))?;
        }

        let span = |lane: Lane| Span {
            partition: lane.partition,
            offsets: lane.unread,
            stable_end: lane.stable_end,
        };
        Ok(lanes.into_iter().map(span).collect())
    }
}

fn unreadable(partition: i32, why: &str) -> AdminError {
    unavailable(format!("Partition {partition} cannot be read: {}.", why.trim_end_matches('.')))
}

pub(crate) struct Walk {
    topic: MetadataResponseTopic,
    /// The partitions that are not begun, the next one last.
    waiting: Vec<Span>,
    /// It has one lane at most. `None` after an error.
    scan: Option<Box<Scan>>,
    /// The failed fetches since the last progress.
    retries: usize,
    _permit: OwnedSemaphorePermit,
}

impl Walk {
    pub(crate) fn new(
        node: &Page,
        Selection { topic, request }: Selection,
        spans: &[Span],
        output: Output,
    ) -> Result<Self, AdminError> {
        let permit = Arc::clone(&node.walks).try_acquire_owned().map_err(|_| {
            unavailable(format!("{WALKS_MAX} downloads or replays are running. Try again later."))
        })?;
        let mut scan = node.new_scan(&topic, request, Vec::new());
        scan.opts = ScanOptions {
            output,
            work_max: 8 << 20,
            time_max: Duration::from_secs(1),
            ..scan.opts
        };
        let is_valid = |span: &&Span| !span.offsets.is_empty() && span.offsets.start >= 0;
        Ok(Self {
            topic,
            waiting: spans.iter().rev().filter(is_valid).cloned().collect(),
            scan: Some(scan),
            retries: 0,
            _permit: permit,
        })
    }

    /// How many records the search could not decode so far.
    pub(crate) fn skipped(&self) -> usize {
        self.scan.as_ref().map_or(0, |scan| scan.tally.opaque)
    }

    /// The next matches, which may be none; `None` after the last. `node` decodes, and `source`
    /// connects to the brokers.
    pub(crate) async fn step(
        &mut self,
        node: &Page,
        source: &Page,
        viewer: &Viewer,
    ) -> Result<Option<Matches>, AdminError> {
        let ended = || unavailable("The search has ended.".to_owned());
        let mut scan = self.scan.take().ok_or_else(ended)?;
        if scan.lanes.is_empty() && self.waiting.is_empty() {
            self.scan = Some(scan);
            return Ok(None);
        }
        if self.retries > 0 {
            sleep(RETRY_PAUSE).await;
        }

        // Leaders, ACLs and the topic itself can change between steps.
        let name = topic_name(&self.topic);
        let cluster = Cluster::open(source).await?;
        let topic = readable_topic(&cluster, viewer, name).await?;
        if topic.topic_id != self.topic.topic_id {
            return Err(AdminError::Usage(format!("{name} was deleted and created again.")));
        }
        let leaders = leaders([&topic]);

        let _permit = node.scans.acquire().await.map_err(|_| ended())?;
        scan.renew();
        while !scan.is_spent() {
            if scan.lanes.is_empty() {
                let Some(span) = self.waiting.pop() else { break };
                scan.lanes.push(Lane::new(span.partition, span.offsets, span.stable_end, false));
            }
            let before = scan.lanes[0].remaining();
            scan = Box::pin(node.scan(&cluster, viewer, &leaders, name, scan))
                .await
                .map_err(unavailable)?;
            require_compared(&scan)?;

            let lane = &mut scan.lanes[0];
            if lane.remaining() != before {
                self.retries = 0;
            }
            match (lane.skipped.take(), lane.failure.take()) {
                (None, Some(_)) if self.retries < RETRIES_MAX => {
                    self.retries += 1;
                    break;
                }
                (Some(why), _) | (_, Some(why)) => return Err(unreadable(lane.partition, &why)),
                (None, None) if lane.remaining().is_empty() => scan.lanes.clear(),
                (None, None) => {}
            }
        }

        if scan.lanes.is_empty() && self.waiting.is_empty() {
            scan.request.search.check_comparisons().map_err(AdminError::Usage)?;
        }
        let matches = take(&mut scan.matches);
        self.scan = Some(scan);
        Ok(Some(matches))
    }
}

fn require_compared(scan: &Scan) -> Result<(), AdminError> {
    let Some((partition, offset, why)) = &scan.tally.first_opaque else { return Ok(()) };
    // An outage is not the fault of the records, so they are not skipped.
    let fix = match &scan.registry_problem {
        Some(problem) => problem,
        None if scan.request.skips => return Ok(()),
        None => "Choose to skip undecodable records, or search as text with the text decoders.",
    };
    Err(AdminError::Usage(format!(
        "The search could not decode {}, which may match. Offset {offset} of partition \
         {partition}: {why}. {fix}",
        count(scan.tally.opaque, "record")
    )))
}
