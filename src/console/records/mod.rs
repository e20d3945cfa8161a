//! The records of a topic: browsing, search and live tail.
//!
//! A request does a bounded amount of work and keeps no state: links carry the position in each
//! partition, and the [`tally`] of a search. A [`walk`], for a download or a replay, goes on by itself.

mod fetch;
mod lane;
mod list;
mod pending;
mod request;
mod scan;
mod tail;
mod tally;
mod view;
pub(crate) mod walk;

use std::{collections::BTreeMap, ops::Range, time::Duration};

use tokio::time::{Instant, timeout};

pub(super) use self::{
    fetch::{entry_at, first_timestamp},
    lane::Entry,
    request::parse_positions,
    scan::Output,
};
use self::{
    lane::Lane,
    pending::Pending,
    request::Request,
    scan::{Need, Scan, ScanOptions},
    view::View,
};
use super::{
    Page, Shown, Viewer,
    cluster::{Cluster, Leaders, leaders, unavailable},
    query::Query,
    worker,
};
use crate::{
    admin::{
        AdminError,
        partitions::{EARLIEST, LATEST, TopicPartition},
    },
    metadata::acls::{Operation, ResourceKind},
    now_ms,
    schemas::registry::Registry,
    wire::api::metadata::MetadataResponseTopic,
};

/// How many records one view shows.
const SHOWN: usize = 50;
/// How many records one load adds to a tail.
const TAIL_SHOWN: usize = 200;
/// How long a request waits in the queue of scans.
const QUEUE_TIME: Duration = Duration::from_secs(6);
/// How long one request may wait for the schema registry, besides the lookup that exceeds this.
const LOOKUP_TIME: Duration = Duration::from_secs(2);

/// The offsets that a request selects in each partition, or why they are unknown.
type Ranges = BTreeMap<i32, Result<Range<i64>, String>>;

pub(crate) async fn readable_topic(
    cluster: &Cluster<'_>,
    viewer: &Viewer,
    name: &str,
) -> Result<MetadataResponseTopic, AdminError> {
    viewer.require(Operation::Read, ResourceKind::Topic, name)?;
    // Read implies it, unless an ACL denies it.
    viewer.require(Operation::Describe, ResourceKind::Topic, name)?;
    cluster.topic(name).await
}

impl Page {
    pub(super) async fn messages(
        &self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        query: &Query,
    ) -> Shown {
        let name = query.get("topic");
        let topic = readable_topic(cluster, viewer, name).await?;
        let offers = |form| !topic.is_internal && self.offers(viewer, form, &[("topic", name)]);
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let view = View {
            query,
            partitions: count,
            topic_id: topic.topic_id.to_string(),
            offers_copy: offers("copy") && query.get("tail").is_empty(),
            offers_resend: offers("produce"),
            offers_repair: offers("copy"),
            links_schemas: self.registry.as_ref().is_some_and(Registry::is_own),
        };

        let partitions = Some(query.get("partition").trim()).filter(|text| !text.is_empty());
        if let Err(why) = request::parse_partitions(partitions, count, name) {
            return Ok(view.rejection(&why).with_status(404));
        }
        let mut request = match Request::parse(query, count, now_ms()) {
            Ok(request) => request,
            Err(why) => return Ok(view.rejection(&why)),
        };
        if view.is_replaced() && request.so_far.is_some() {
            return Ok(view.rejection("The topic was deleted and created again: search again."));
        } else if view.is_replaced() {
            request.cursor.clear();
        }

        let busy = |_| unavailable("Other searches are running. Try again in a moment.".to_owned());
        let _permit = timeout(QUEUE_TIME, self.scans.acquire()).await.map_err(busy)?;
        let mut leaders = leaders([&topic]);
        leaders.retain(|tp, _| request.partitions.contains(&tp.partition));
        let (ranges, lanes) = plan(cluster, &leaders, &request).await;
        let scan = self.new_scan(&topic, request, lanes);
        let scan = self.scan(cluster, viewer, &leaders, name, scan).await.map_err(unavailable)?;

        if view.is_query_as_text(&scan) {
            cluster
                .warn("This was a search for text. To compare fields, search as json.".to_owned());
        }
        view::warnings(&ranges, &scan).into_iter().for_each(|text| cluster.warn(text));
        Ok(view.results(&ranges, &scan))
    }

    /// With the options of a page.
    fn new_scan(
        &self,
        topic: &MetadataResponseTopic,
        mut request: Request,
        lanes: Vec<Lane>,
    ) -> Box<Scan> {
        request.search.uses_schemas &= self.registry.is_some() && !topic.is_internal;
        let records_max = match &request.so_far {
            _ if request.is_single => 1,
            _ if request.is_tail && !request.cursor.is_empty() => TAIL_SHOWN,
            Some(earlier) => SHOWN.saturating_sub(earlier.found).max(1),
            None => SHOWN,
        };

        // Each request opens connections, and drops what it has fetched ahead. So the first is short, to
        // show the page soon, and the others read more.
        let work_max = match request.so_far {
            Some(_) => 512 << 20,
            None if request.is_tail && request.is_search() => 16 << 20,
            None => 64 << 20,
        };
        let opts = ScanOptions {
            output: Output::Messages,
            records_max,
            shown_bytes: if request.is_single { 1 << 20 } else { 4 << 10 },
            work_max,
            time_max: Duration::from_secs(if request.is_tail { 2 } else { 4 }),
        };
        Box::new(Scan::new(request, opts, lanes))
    }

    /// Gives `scan` what it needs until it is done.
    async fn scan(
        &self,
        cluster: &Cluster<'_>,
        viewer: &Viewer,
        leaders: &Leaders,
        topic: &str,
        mut scan: Box<Scan>,
    ) -> Result<Box<Scan>, String> {
        let share = if scan.request.is_search() { 8 << 20 } else { 2 << 20 };
        let bytes_max = (share / scan.lanes.len().max(1)).clamp(32 << 10, fetch::BYTES_MAX);
        let mut lookup_time = Duration::ZERO;
        let mut pending = Pending::new();
        loop {
            let need;
            (need, scan) = pending.during(worker::run(move || (scan.advance(), scan))).await?;

            let began = Instant::now();
            let has_time = lookup_time < LOOKUP_TIME && scan.registry_problem.is_none();
            match (need, &self.registry) {
                (Need::Records(indexes), _) => {
                    let read = |lane: &Lane| {
                        let (tp, at) =
                            (TopicPartition::new(topic, lane.partition), lane.next_fetch());
                        async move { fetch::fetch(cluster, leaders, &tp, at, bytes_max).await }
                    };
                    for &index in &indexes {
                        pending.start(index, read(&scan.lanes[index]));
                    }
                    for index in scan.lanes_ahead() {
                        if pending.count() >= scan.fetches_ahead(bytes_max) {
                            break;
                        }
                        pending.start(index, read(&scan.lanes[index]));
                    }
                    scan.fetched = pending.take(&indexes).await;
                    continue;
                }
                (Need::Schema { id, may_query }, Some(registry)) => {
                    let mut found = registry.cached(id);
                    let queries = found.is_none() && may_query && has_time;
                    if queries {
                        found = Some(pending.during(registry.lookup(id)).await);
                    }
                    if let Some(shared) = found {
                        let check = registry.authorized(id, shared, viewer.registry_user());
                        found = Some(pending.during(check).await);
                    }
                    scan.add_schema(id, found, queries);
                }
                (Need::KeyIds(subject), Some(registry)) if has_time => {
                    let found = pending.during(Box::pin(registry.ids_of(&subject))).await;
                    scan.add_key_ids(subject, Some(found));
                }
                (Need::KeyIds(subject), _) => scan.add_key_ids(subject, None),
                _ => return Ok(scan),
            }
            lookup_time += began.elapsed();
            scan.deadline += began.elapsed();
        }
    }
}

/// What the request selects, and a lane for each of those ranges.
async fn plan(cluster: &Cluster<'_>, leaders: &Leaders, request: &Request) -> (Ranges, Vec<Lane>) {
    let starts = cluster.offsets(leaders, request.time.unwrap_or(EARLIEST)).await;
    // In this order, a transaction that ends in between is read with its marker.
    let stable_ends = cluster.stable_ends(leaders).await;
    let ends = cluster.offsets(leaders, LATEST).await;
    let (mut ranges, mut lanes) = (Ranges::new(), Vec::new());
    for (tp, (leader, _)) in leaders {
        let partition = tp.partition;
        let (Some(&start), Some(&stable), Some(&end)) =
            (starts.get(tp), stable_ends.get(tp), ends.get(tp))
        else {
            let why = match *leader {
                ..0 => "no leader".to_owned(),
                id if cluster.is_down(id) => format!("broker {id} does not respond"),
                id => format!("broker {id} returned no offsets"),
            };
            ranges.insert(partition, Err(why));
            continue;
        };
        // No record is as new as the requested time.
        let first = if start < 0 { end } else { start };
        let mut range = first.max(request.offset.unwrap_or(0)).min(end)..end;
        match (request.cursor.get(&partition), request.offset) {
            (Some(at), _) if request.is_backward && !request.is_tail => {
                range.end = (*at).clamp(range.start, end);
            }
            (Some(at), _) => range.start = (*at).clamp(range.start, end),
            (None, Some(offset)) if request.is_single => {
                range.end = offset.saturating_add(1).clamp(range.start, end);
            }
            _ => {}
        }
        lanes.push(Lane::new(partition, range.clone(), stable, request.is_backward));
        ranges.insert(partition, Ok(range));
    }
    (ranges, lanes)
}
