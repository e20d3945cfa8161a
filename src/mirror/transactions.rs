//! Ends the transactions that are open in a copy. Their coordinator stays behind in the source, so
//! [`super::outcome`] decides each across all partitions. Uses `admin`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use vltava_client::range::{self, Fetched, Position, Query};

use super::{
    named,
    outcome::{Data, Marker, Span, marker_of},
    reads, state,
};
use crate::{
    admin::partitions::{Offsets, found},
    admin::{
        Admin, AdminError,
        partitions::{EARLIEST, LATEST, TopicPartition},
    },
    base::Offset,
    config::mirror::{Origin, REPORT},
    record::{BatchHeader, EndTxnMarker, Records, Scratch, records::section},
    wire::api::offsets::ProducerState,
};

/// What a line of the report starts with.
pub(super) const UNPROVEN: &str = "unproven: ";
/// Offsets that are read before the first one of interest, for the producer's previous transaction.
const LOOK_BACK: Offset = 1000;
const MARKER_BYTES_MAX: usize = 1024;
/// For records that a quota or tiered storage delays.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The origin of each copied topic.
pub(super) type Origins = BTreeMap<String, Origin>;
/// The transactions of each producer in one partition.
type Spans = BTreeMap<i64, Vec<Span>>;

/// The copied transactional producers of some partitions.
#[derive(Debug)]
pub(super) struct Transactions<'a> {
    origins: &'a Origins,
    producers: BTreeMap<TopicPartition, Vec<ProducerState>>,
}

fn is_open(producer: &ProducerState) -> bool {
    producer.current_txn_start_offset >= 0
}

impl<'a> Transactions<'a> {
    /// Queries the leaders of `partitions`.
    pub(super) async fn of(
        here: &mut Admin,
        origins: &'a Origins,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Self, AdminError> {
        let mut producers = reads::producers(here, partitions).await?;
        producers.retain(|tp, all| {
            let is_copied =
                |id| origins.get(&tp.topic).is_some_and(|origin| origin.is_copied_producer(id));
            all.retain(|p| is_copied(p.producer_id) && (is_open(p) || p.coordinator_epoch >= 0));
            !all.is_empty()
        });
        Ok(Self { origins, producers })
    }

    /// Whether a transaction is open.
    pub(super) fn has_open(&self) -> bool {
        self.producers.values().flatten().any(is_open)
    }

    /// Where committed transactions may lack records in other partitions. Below the offsets `complete`
    /// they do not; the partitions end at `ends`.
    pub(super) fn unproven(&self, complete: &Offsets, ends: &Offsets) -> Vec<String> {
        let line = |(tp, producers): (&TopicPartition, &Vec<ProducerState>)| {
            let ended = producers.iter().filter(|p| p.coordinator_epoch >= 0);
            let ids: Vec<_> = ended.map(|p| p.producer_id.to_string()).collect();
            let from = match complete.get(tp) {
                _ if ids.is_empty() => return None,
                Some(offset) if Some(offset) >= ends.get(tp) => return None,
                Some(offset) => format!("with a marker from offset {offset} on"),
                None => "near the end".to_owned(),
            };
            Some(format!(
                "{UNPROVEN}{tp}: transactions {from} may lack records in other partitions \
                 (producer ids {})",
                named(&ids)
            ))
        };
        self.producers.iter().filter_map(line).collect()
    }

    /// Writes a marker for each open transaction. The decisions, and `lines`, are reported first: afterwards
    /// nobody could tell which transactions were open.
    pub(super) async fn end(
        &self,
        here: &mut Admin,
        mut lines: Vec<String>,
    ) -> Result<(), AdminError> {
        let (spans, mut decided) = (self.read(here).await?, Vec::new());
        let mut decisions = Vec::new();
        for (tp, producers) in &self.producers {
            for producer in producers.iter().filter(|p| is_open(p)) {
                let (id, from) = (producer.producer_id, producer.current_txn_start_offset);
                let of = |spans: &Spans| spans.get(&id).cloned().unwrap_or_default();
                let others = spans.iter().filter(|(other, _)| *other != tp);
                let (names, others): (Vec<_>, Vec<_>) =
                    others.filter_map(|(tp, all)| Some((tp, all.get(&id)?.as_slice()))).unzip();
                let marker = marker_of(&spans.get(tp).map(of).unwrap_or_default(), &others);
                let what = format!("{tp}: the transaction of producer id {id} from offset {from}");
                decisions.push(
                    match marker.and_then(|(at, marker)| Some((names.get(at)?, marker.commit))) {
                        Some((other, true)) => format!(
                            "{UNPROVEN}{what} is committed, as in {other}, but may lack records"
                        ),
                        Some((other, false)) => format!("aborted: {what}, as in {other}"),
                        None => format!("aborted: {what}, because no marker of it was copied"),
                    },
                );
                decided.push((tp, producer, marker.is_some_and(|(_, marker)| marker.commit)));
            }
        }
        let reported = state::settings(here).await?.remove(REPORT).unwrap_or_default();
        decisions.append(&mut lines);
        // A retry sees the markers of the first attempt, which are no news.
        decisions.retain(|line| !reported.lines().any(|known| known == line));
        if !decisions.is_empty() {
            let report = state::report(reported.lines().map(str::to_owned).chain(decisions));
            state::change(here, [(REPORT, Some(report))]).await?;
        }
        for (tp, producer, commit) in decided {
            reads::write_marker(here, tp, producer, commit).await?;
        }
        Ok(())
    }

    /// Reads the ends of the partitions that can reveal something about an open transaction.
    async fn read(&self, here: &mut Admin) -> Result<BTreeMap<TopicPartition, Spans>, AdminError> {
        let mut since: BTreeMap<i64, i64> = BTreeMap::new();
        for open in self.producers.values().flatten().filter(|p| is_open(p)) {
            let ms = since.entry(open.producer_id).or_insert(open.last_timestamp);
            *ms = open.last_timestamp.min(*ms);
        }
        let mut all = BTreeMap::new();
        for (tp, producers) in &self.producers {
            let Some(ms) = producers.iter().filter_map(|p| since.get(&p.producer_id)).min() else {
                continue;
            };
            let Some(origin) = self.origins.get(&tp.topic) else { continue };
            let one = BTreeSet::from([tp.clone()]);
            let start = found(here.offsets(&one, EARLIEST).await?)?.remove(tp).unwrap_or(0);
            let end = found(here.offsets(&one, LATEST).await?)?.remove(tp).unwrap_or(0);
            let by_time = reads::records_at(here, &one, (*ms).max(0))
                .await?
                .remove(tp)
                .map(|(offset, _)| offset);
            let open = producers.iter().filter(|p| is_open(p)).map(|p| p.current_txn_start_offset);
            let from =
                open.chain(by_time).fold(end, Offset::min).saturating_sub(LOOK_BACK).max(start);
            all.insert(tp.clone(), spans(here, tp, origin, from..end, &since).await?);
        }
        Ok(all)
    }
}

async fn spans(
    here: &mut Admin,
    tp: &TopicPartition,
    origin: &Origin,
    offsets: std::ops::Range<Offset>,
    wanted: &BTreeMap<i64, i64>,
) -> Result<Spans, AdminError> {
    let (mut spans, mut next) = (Spans::new(), offsets.start);
    while next < offsets.end {
        let query = Query {
            positions: [(tp.clone(), Position::new(origin.topic_id, next))].into(),
            is_committed: false,
            bytes_max: reads::FETCH_BYTES,
            may_be_empty: true,
            timeout: READ_TIMEOUT,
        };
        let fetched = range::read(here, &query).await?;

        let before = next;
        for (header, batch) in fetched.values().flat_map(Fetched::batches) {
            if header.partition_leader_epoch >= origin.first_epoch() && !header.is_control() {
                // Clients wrote this after the switch.
                return Ok(spans);
            }
            if header.is_transactional() && wanted.contains_key(&header.producer_id) {
                add(spans.entry(header.producer_id).or_default(), &header, batch);
            }
            next = header.next_offset();
        }
        if next <= before {
            break;
        }
    }
    Ok(spans)
}

fn add(spans: &mut Vec<Span>, header: &BatchHeader, batch: &[u8]) {
    let mut span = spans.pop_if(|span| span.marker.is_none()).unwrap_or_default();
    let (epoch, last_ms) = (header.producer_epoch, header.max_timestamp);
    if header.is_control() {
        let records = section(header, batch, MARKER_BYTES_MAX, &mut Scratch::default()).ok();
        let first = records
            .as_deref()
            .and_then(|bytes| Records::new(bytes, header.records_count).next()?.ok());
        // Compaction leaves an empty control batch behind.
        span.marker = first.as_ref().and_then(EndTxnMarker::read).map(|m| Marker {
            epoch,
            ms: last_ms,
            commit: m.commit,
        });
    } else {
        let first_ms = if header.is_log_append_time() { last_ms } else { header.base_timestamp };
        let data = span.data.get_or_insert(Data { epoch, first_ms, last_ms });
        data.last_ms = data.last_ms.max(last_ms);
    }
    spans.push(span);
}
