//! The records view as HTML. Synchronous.

use std::{collections::BTreeMap, ops::Range};

use maud::{Markup, html};

use super::{
    Ranges,
    dead_letters::Origin,
    lane::Outcome,
    request::{PARTITIONS_MAX, Request, format_positions},
    scan::{Field, Message, Scan},
    text::{Form, Wanted},
};
use crate::{
    base::civil::Civil,
    layout::{
        Column::{Number, Text},
        Document, count, document, ids, number, table,
    },
    query::{Query, link},
};

const TAIL_REFRESH_S: u32 = 2;

pub(super) struct View<'a> {
    pub(super) query: &'a Query,
    /// How many the topic has.
    pub(super) partitions: i32,
    pub(super) offers_copy: bool,
    pub(super) topic_id: String,
}

impl View<'_> {
    fn is_query_as_text(&self, request: &Request) -> bool {
        matches!(request.wanted, Wanted::Text(_))
            && self.query.get("find").contains(['=', '<', '>', '~'])
    }

    /// This view with the same topic, partitions, search and form, and with `more`, which overrides.
    fn link(&self, more: &[(&str, &str)]) -> String {
        let kept = ["topic", "partition", "find", "as"].map(|name| (name, self.query.get(name)));
        let kept = kept.into_iter().filter(|(name, _)| more.iter().all(|(other, _)| other != name));
        let all = kept.chain(more.iter().copied()).filter(|(_, value)| !value.is_empty());
        link("/messages", &all.collect::<Vec<_>>())
    }

    fn document(&self, content: &Markup) -> Document {
        document("/topics", &format!("Messages of {}", self.query.get("topic")), None, content)
    }

    pub(super) fn rejection(&self, why: &str) -> Document {
        self.document(&html! { (self.form()) p.bad { (why) } })
    }

    pub(super) fn results(&self, request: &Request, ranges: &Ranges, scan: &Scan) -> Document {
        // A tail's lanes for earlier matches come before the partition's own.
        let left: BTreeMap<_, _> =
            scan.lanes.iter().map(|l| (l.partition, l.remaining())).collect();
        let topic = link("/topic", &[("name", self.query.get("topic"))]);
        let records = html! { @if !scan.found.is_empty() { (self.list(&scan.found)) } };
        if request.is_tail {
            return self.tail(request, ranges, scan, &left, &records);
        }
        if request.is_single {
            let offset = self.query.get("offset");
            return self.document(&html! {
                p.pager {
                    a href=(self.link(&[("offset", offset)])) { "Messages from here" }
                    @for form in Form::ALL {
                        @let same = [("offset", offset), ("single", "1"), ("as", form.name())];
                        a href=(self.link(&same)) { "As " (form.name()) }
                    }
                }
                (records)
                @if scan.found.is_empty() && ranges.values().all(Result::is_ok) {
                    p.quiet { "There is no record at offset " (offset) "." }
                }
            });
        }
        let is_search = request.wanted != Wanted::All;
        let unread: i64 = left.values().map(|range| range.end - range.start).sum();
        let has_gaps = scan.opaque > 0 || scan.lanes.iter().any(|lane| lane.skipped.is_some());
        let is_whole = unread == 0 && !has_gaps && ranges.values().all(Result::is_ok);
        let more = match (is_search, request.is_backward) {
            (true, _) => "Continue search",
            (false, true) => "Older",
            (false, false) => "Newer",
        };
        let more = html! {
            @if unread > 0 { a rel="next" href=(self.continuation(request, &left)) { (more) } }
        };
        let (first, last) = (*request.partitions.start(), *request.partitions.end());
        self.document(&html! {
            (self.form())
            p.pager {
                span.summary {
                    @if is_search { b { (scan.found.len()) " found" } " in " }
                    (count(scan.examined, "record")) " of "
                    @if first == last { "partition " (first) }
                    @else if last - first + 1 == self.partitions { (self.partitions) " partitions" }
                    @else { "partitions " (first) " – " (last) " of " (self.partitions) }
                    @if let Some((from, to)) = scan.times {
                        ", " (Civil::from_unix_ms(from)) " to " (Civil::from_unix_ms(to))
                    }
                    ". "
                    @if unread > 0 && is_search {
                        (number(unread)) " offsets are not searched yet."
                    }
                    @else if is_whole && is_search { "The search is complete." }
                    @else if is_whole && scan.examined == 0 { "The selection has no messages." }
                }
                @if scan.found.is_empty() && self.is_query_as_text(request) {
                    a href=(self.link(&[("as", "json")])) {
                        "This was a text search. Compare JSON fields instead"
                    }
                }
                (more)
                @if let Some(offset) = request.offset.filter(|_| !is_search && first == last) {
                    @let at = format_positions([(first, offset)]);
                    @if offset > 0 { a href=(self.link(&[("at", &at)])) { "Older" } }
                }
                a href=(self.link(&[("tail", "1")])) { "Live tail" }
                a href=(topic) { "Partitions and configs" }
            }
            (records)
            @if scan.found.len() > 10 { p.pager { (more) } }
            (coverage(request, ranges, &left))
        })
    }

    /// The next page. It has the time as a number, because an age would move.
    fn continuation(&self, request: &Request, left: &BTreeMap<i32, Range<i64>>) -> String {
        // A partition that is unavailable keeps its position.
        let mut cursor = request.cursor.clone();
        for (partition, range) in left {
            cursor.insert(*partition, if request.is_backward { range.end } else { range.start });
        }
        let time =
            request.time.map(|ms| format!("{}", Civil::from_unix_ms(ms))).unwrap_or_default();
        self.link(&[
            ("offset", self.query.get("offset")),
            ("time", &time),
            ("order", self.query.get("order")),
            ("at", &format_positions(cursor)),
        ])
    }

    /// With a search, each load reads only what is new, and the matches that it has shown.
    fn tail(
        &self,
        request: &Request,
        ranges: &Ranges,
        scan: &Scan,
        left: &BTreeMap<i32, Range<i64>>,
        records: &Markup,
    ) -> Document {
        let is_search = request.wanted != Wanted::All;
        let mut ends = request.cursor.clone();
        ends.extend(ranges.iter().filter_map(|(p, range)| Some((*p, range.as_ref().ok()?.end))));
        let shown = scan.found.iter().map(|message| (message.partition, message.offset));
        // The lanes of earlier matches that this load did not reach.
        let kept = scan.lanes.iter().map(|lane| (lane.partition, lane.remaining()));
        let kept = kept.map(|(partition, range)| (partition, range.start, range.is_empty()));
        let kept = kept.filter(|(p, at, is_done)| !is_done && request.kept.contains(&(*p, *at)));
        let keep = shown.chain(kept.map(|(p, at, _)| (p, at))).take(scan.terms.records_max);
        let unread: i64 = left.values().map(|range| range.end - range.start).sum();
        let is_cut = !request.cursor.is_empty() && scan.found.len() < scan.terms.records_max;
        let before = self.query.parsed::<i64>("skipped").unwrap_or(0).max(0);
        let skipped = before.saturating_add(if is_cut { unread } else { 0 });
        let next = match is_search {
            true => self.link(&[
                ("tail", "1"),
                ("at", &format_positions(ends)),
                ("keep", &format_positions(keep)),
                ("skipped", &skipped.to_string()),
            ]),
            false => self.link(&[("tail", "1")]),
        };
        let (first, last) = (request.partitions.start(), request.partitions.end());
        let content = html! {
            p.pager {
                span.summary {
                    span.live { "Live" } " The newest records"
                    @if first == last { " of partition " (first) }
                    @else if last - first + 1 < self.partitions {
                        " of partitions " (first) " – " (last)
                    }
                    @if is_search { " that match " b { (self.query.get("find")) } }
                    ", every " (TAIL_REFRESH_S) " s."
                }
                a href=(self.link(&[])) { "Stop" }
            }
            @if skipped > 0 {
                p.notice {
                    "Records arrived faster than the tail searches: " (number(skipped))
                    " offsets were skipped. Stop it to search all of them."
                }
            }
            (records)
            @if scan.found.is_empty() { p.quiet { "Waiting for records." } }
        };
        self.document(&content).with_refresh(TAIL_REFRESH_S, next)
    }

    fn form(&self) -> Markup {
        let get = |name| self.query.get(name);
        let option = |field, value: &str, label: &str| {
            html! { option value=(value) selected[get(field) == value] { (label) } }
        };
        html! {
            form.search action="/messages" {
                input type="hidden" name="topic" value=(get("topic"));
                label {
                    "Find"
                    input type="search" name="find" value=(get("find"))
                        placeholder="text, a.b > 1 and c = x, or 0a ff";
                }
                label {
                    "As"
                    select name="as" { @for f in Form::ALL { (option("as", f.name(), f.name())) } }
                }
                label {
                    "Partition"
                    select name="partition" {
                        @if self.partitions <= PARTITIONS_MAX { (option("partition", "", "all")) }
                        @else {
                            @for first in (0..self.partitions).step_by(PARTITIONS_MAX as usize) {
                                @let end = self.partitions.min(first + PARTITIONS_MAX);
                                @let range = format!("{first}-{}", end - 1);
                                (option("partition", &range, &range))
                            }
                        }
                        @for index in (0..self.partitions).map(|index| index.to_string()) {
                            (option("partition", &index, &index))
                        }
                    }
                }
                label {
                    "From time (UTC)"
                    input name="time" value=(get("time")) size="21"
                        placeholder="15m or 2026-01-31 14:30";
                }
                label {
                    "From offset"
                    input name="offset" value=(get("offset")) inputmode="numeric" size="9";
                }
                label {
                    "Order"
                    select name="order" {
                        (option("order", "", "automatic"))
                        (option("order", "newest", "newest first"))
                        (option("order", "oldest", "oldest first"))
                    }
                }
                button { "Show" }
            }
        }
    }

    fn list(&self, messages: &[Message]) -> Markup {
        let row = |m: &Message| {
            let (partition, offset) = (m.partition.to_string(), m.offset.to_string());
            let single =
                [("partition", &*partition), ("offset", &offset), ("single", "1"), ("find", "")];
            html! {
                tr.aborted[m.outcome == Outcome::Aborted] {
                    td.n data-label="Partition" {
                    @if self.offers_copy && m.outcome == Outcome::Final {
                        input type="checkbox" form="copy" name={ (partition) "-" (offset) }
                            aria-label={ "Select offset " (offset) };
                    }
                    (partition)
                }
                    td.n data-label="Offset" { a href=(self.link(&single)) { (offset) } }
                    td.time {
                        @if m.timestamp >= 0 { (Civil::from_unix_ms(m.timestamp)) }
                        @match m.outcome {
                            Outcome::Final => {}
                            Outcome::Aborted => div { span.tag.bad { "aborted" } },
                            Outcome::Open => div { span.tag.unknown { "open transaction" } },
                            Outcome::Undecided => div { span.tag.unknown { "not yet stable" } },
                        }
                    }
                    td.key { (field(m.key.as_ref())) }
                    td.value {
                        (field(m.value.as_ref()))
                    @if let Some(origin) = &m.origin { (original(origin)) }
                        @for (name, value) in &m.headers {
                            div.header {
                                (name)
                                @match value { Some(text) => pre { (text) }, None => i { "null" } }
                            }
                        }
                        @if m.hidden_headers > 0 {
                            div.header { "and " (count(m.hidden_headers, "more header")) }
                        }
                    }
                }
            }
        };
        let columns = [
            Number("Partition"),
            Number("Offset"),
            Text("Time (UTC)"),
            Text("Key"),
            Text("Value and headers"),
        ];
        html! {
            div.messages { (table(columns, messages.iter().map(row))) }
            @if self.offers_copy {
                form #copy action="/do/copy" {
                    input type="hidden" name="topic" value=(self.query.get("topic"));
                    input type="hidden" name=(crate::actions::TOPIC_ID) value=(self.topic_id);
                    button.plain { "Copy or replay the selected records" }
                }
            }
        }
    }
}

fn original(Origin { topic, partition, offset }: &Origin) -> Markup {
    let [partition, offset] =
        [partition.map(i64::from), *offset].map(|n| n.map(|n| n.to_string()).unwrap_or_default());
    let place =
        [("topic", &**topic), ("partition", &partition), ("offset", &offset), ("single", "1")];
    html! { div.header { a href=(link("/messages", &place)) {
        "Dead letter of " (topic) "-" (partition) ", offset " (offset)
    } } }
}

fn field(field: Option<&Field>) -> Markup {
    let Some(Field { text, schema }) = field else { return html! { span.quiet { "null" } } };
    html! {
        pre { (text) }
        @match schema {
            Some(Ok(label)) => span.tag { (label) },
            Some(Err(why)) => span.tag.unknown { (why) },
            None => {}
        }
    }
}

/// Which offsets this page has read, and which are left.
fn coverage(request: &Request, ranges: &Ranges, left: &BTreeMap<i32, Range<i64>>) -> Markup {
    let span = |Range { start, end }| match start < end {
        true => format!("{} – {}", number(start), number(end - 1)),
        false => "none".to_owned(),
    };
    let rows = ranges.iter().map(|(partition, range)| {
        let left = left.get(partition).cloned().unwrap_or_default();
        html! {
            tr {
                td { (partition) }
                @match range {
                    Ok(all) => {
                        td {
                            @if request.is_backward { (span(left.end..all.end)) }
                            @else { (span(all.start..left.start)) }
                        }
                        td { (span(left)) }
                    }
                    Err(why) => { td { "none" } td.unknown { "unknown: " (why) } }
                }
            }
        }
    });
    html! {
        details {
            summary { "Offsets read by this page" }
            (table(["Partition", "Read", "Left"].map(Text), rows))
        }
    }
}

/// Why the result is incomplete.
pub(super) fn warnings(ranges: &Ranges, scan: &Scan) -> Vec<String> {
    let mut failures: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    let unknown =
        ranges.iter().filter_map(|(partition, range)| Some((*partition, range.as_ref().err()?)));
    let failed = scan
        .lanes
        .iter()
        .flat_map(|lane| lane.failure.iter().chain(&lane.skipped).map(|why| (lane.partition, why)));
    for (partition, why) in unknown.chain(failed) {
        failures.entry(why.trim_end_matches('.')).or_default().push(partition);
    }
    let failures = failures.into_iter().map(|(why, partitions)| {
        let plural = if partitions.len() > 1 { "s" } else { "" };
        format!("Records of partition{plural} {} are missing: {why}.", ids(&partitions))
    });
    let opaque = (scan.opaque > 0 && scan.registry_problem.is_none()).then(|| {
        let records = count(scan.opaque, "record");
        format!("The search could not decode {records}, and may have missed matches in them.")
    });
    let unseen = (scan.examined > 0 && !scan.unseen.is_empty())
        .then(|| format!("None of these records has the field {}.", scan.unseen.join(" or ")));
    failures.chain(scan.registry_problem.clone()).chain(opaque).chain(unseen).collect()
}
