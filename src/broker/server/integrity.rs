//! VltavaScrub, and the scrub of a node's metadata directory, whose findings are reported as those of
//! a replica of `__cluster_metadata-0`.

use std::{
    io,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use super::{
    context::{Broker, Caller},
    hanging, node_report, overload,
};
pub use crate::wire::scrub::ScrubCorruption;
use crate::{
    base::ErrorCode,
    log::LogDir,
    quorum::{MetadataFinding, MetadataSource},
    replica::integrity::Scrubber,
    sched::pool::SCRUB_REQUESTS,
    wire::scrub::{METADATA_TOPIC, ScrubRequest, ScrubResponse, action},
};

/// The delay of the first scrub, and of the next one while a finding is unrepaired.
const SHORT_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct State {
    /// Requested scrubs that have not finished.
    pending: usize,
    unrepaired: Vec<MetadataFinding>,
    /// By the last requested scrub.
    repaired: Vec<MetadataFinding>,
}

/// Scrubs the metadata directory on a thread that ends when this is dropped.
#[derive(Debug)]
pub struct MetadataScrubber {
    requests: mpsc::Sender<()>,
    /// The metadata directory, if it is not a log directory too.
    own_dir: Option<Arc<LogDir>>,
    state: Mutex<State>,
}

impl MetadataScrubber {
    /// Without an `interval` it scrubs only on request, or to retry a repair.
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub fn start(
        source: Weak<dyn MetadataSource>,
        own_dir: Option<Arc<LogDir>>,
        interval: Option<Duration>,
    ) -> io::Result<Arc<Self>> {
        let (requests, requested) = mpsc::channel();
        let scrubber = Arc::new(Self { requests, own_dir, state: Mutex::default() });
        let weak = Arc::downgrade(&scrubber);
        thread::Builder::new().name("metadata-scrub".to_owned()).spawn(move || {
            let mut pause = interval.map_or(Duration::MAX, |i| i.min(SHORT_DELAY));
            let interval = interval.unwrap_or(Duration::MAX);
            while let woken @ (Ok(()) | Err(RecvTimeoutError::Timeout)) =
                requested.recv_timeout(pause)
            {
                let Some((scrubber, source)) = weak.upgrade().zip(source.upgrade()) else { return };
                let (repaired, unrepaired) = source.scrub().into_iter().partition(|f| f.repaired);
                let mut state = scrubber.state();
                state.unrepaired = unrepaired;
                if woken.is_ok() {
                    state.pending -= 1;
                    state.repaired = repaired;
                }
                pause =
                    if state.unrepaired.is_empty() { interval } else { interval.min(SHORT_DELAY) };
            }
        })?;
        Ok(scrubber)
    }

    /// What the last scrub could not repair. Does no I/O.
    #[must_use]
    pub fn corruption(&self) -> Vec<ScrubCorruption> {
        self.state().unrepaired.iter().map(metadata_corruption).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Completes the replicas' response to `DESCRIBE` or to an accepted `START`.
    fn handle(&self, request: &ScrubRequest, response: &mut ScrubResponse) {
        let mut state = self.state();
        if request.action == action::START {
            state.repaired.clear();
            if request.topic.is_empty() && self.requests.send(()).is_ok() {
                state.pending += 1;
            }
        }
        if let Some(dir) = &self.own_dir {
            let name = || dir.path().display().to_string();
            response.stalled_dirs.extend(dir.is_stalled().then(name));
            response.full_dirs.extend(dir.is_full().then(name));
        }
        response.running |= state.pending > 0;
        response.corrupt.extend(state.unrepaired.iter().map(metadata_corruption));
        response.repaired.extend(state.repaired.iter().map(metadata_corruption));
    }
}

/// A finding in the metadata directory, in the form of a corrupt replica's.
#[must_use]
pub fn metadata_corruption(finding: &MetadataFinding) -> ScrubCorruption {
    let offsets = finding.offsets.clone().unwrap_or_default();
    let fix =
        "check the disk and the quorum (/healthz?quorum&disk); the next scrub retries the repair";
    ScrubCorruption {
        topic: METADATA_TOPIC.to_owned(),
        partition: 0,
        from: offsets.start,
        to: offsets.end,
        file: finding.file.display().to_string(),
        cause: finding.cause.clone(),
        unrepaired: (!finding.repaired).then(|| fix.to_owned()),
    }
}

/// VltavaScrub.
pub(super) async fn scrub(
    broker: &Broker,
    caller: &Caller,
    request: ScrubRequest,
) -> ScrubResponse {
    if request.action == action::DESCRIBE {
        let mut response = handle(&broker.scrubber, &broker.metadata_scrubber, &request);
        response.resources = overload::describe();
        if request.wants_report {
            response.report = Box::pin(node_report::compile(broker, caller)).await;
        } else {
            // The tools warn if their list of topics is incomplete.
            node_report::hide_topics(&mut response.report, &broker.image(), caller);
        }
        return response;
    }
    if request.action == action::TRANSACTIONS {
        return hanging::awaited_markers(broker, &request.producer_ids);
    }
    let (replicas, metadata) =
        (Arc::clone(&broker.scrubber), Arc::clone(&broker.metadata_scrubber));
    let response = SCRUB_REQUESTS.run(move || handle(&replicas, &metadata, &request));
    response.await.unwrap_or_else(|e| ScrubResponse {
        error_code: ErrorCode::UnknownServerError,
        error_message: Some(e.to_string()),
        ..ScrubResponse::default()
    })
}

fn handle(
    replicas: &Arc<Scrubber>,
    metadata: &MetadataScrubber,
    request: &ScrubRequest,
) -> ScrubResponse {
    let mut response = replicas.handle(request);
    if matches!(request.action, action::DESCRIBE | action::START)
        && response.error_code == ErrorCode::None
    {
        metadata.handle(request, &mut response);
    }
    response
}
