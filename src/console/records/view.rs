//! The records view as HTML. Synchronous.

use std::{collections::BTreeMap, ops::Range};

use maud::{Markup, html};

use super::{
    Ranges,
    decoder::Decoder,
    request::{PARTITIONS_MAX, Request, format_positions},
    scan::Scan,
    text::{Form, Wanted},
};
use crate::{
    actions::TOPIC_ID,
    base::civil::Civil,
    layout::{Document, count, document, ids, number, time},
    query::{Query, href, link},
    table::{Cell, Column::Text, whole_table},
};

/// The ways to show a single record: the label, the form and the decoder.
const SINGLE_VIEWS: [(&str, &str, &str); 3] =
    [("Decoded", "", ""), ("As text", "", "text"), ("As hex", "hex", "")];

pub(super) struct View<'a> {
    pub(super) query: &'a Query,
    /// How many the topic has.
    pub(super) partitions: i32,
    pub(super) offers_copy: bool,
    pub(super) offers_resend: bool,
    /// Whether the schemas are those of the built-in registry, which has pages.
    pub(super) links_schemas: bool,
    pub(super) topic_id: String,
}

impl View<'_> {
    fn is_query_as_text(&self, request: &Request) -> bool {
        matches!(request.wanted, Wanted::Text(_))
            && self.query.get("find").contains(['=', '<', '>', '~'])
    }

    /// Whether the link was made for an earlier topic of this name.
    pub(super) fn is_replaced(&self) -> bool {
        !["", &self.topic_id].contains(&self.query.get(TOPIC_ID))
    }

    pub(super) fn link(&self, more: &[(&str, &str)]) -> String {
        self.link_to("/messages", more)
    }

    /// With the same topic, partitions, search and decoders, and with `more`, which overrides.
    fn link_to(&self, path: &str, more: &[(&str, &str)]) -> String {
        let kept = ["topic", "partition", "find", "as", "key-as", "value-as"]
            .map(|name| (name, self.query.get(name)));
        let kept = kept.into_iter().filter(|(name, _)| more.iter().all(|(other, _)| other != name));
        let all = kept.chain(more.iter().copied()).filter(|(_, value)| !value.is_empty());
        link(path, &all.collect::<Vec<_>>())
    }

    pub(super) fn document(&self, content: &Markup) -> Document {
        document("/topics", &format!("Messages of {}", self.query.get("topic")), None, content)
    }

    pub(super) fn rejection(&self, why: &str) -> Document {
        self.document(&html! { (self.form()) p.bad { (why) } })
    }

    pub(super) fn results(&self, request: &Request, ranges: &Ranges, scan: &Scan) -> Document {
        if request.is_tail {
            return self.tail(request, ranges, scan);
        }

        let left: BTreeMap<_, _> =
            scan.lanes.iter().map(|l| (l.partition, l.remaining())).collect();
        let records = match scan.found.len() {
            0 => html! {},
            found => self.list(&scan.found, found == 1, &html! {}),
        };
        if request.is_single {
            let offset = self.query.get("offset");
            return self.document(&html! {
                p.pager {
                    a href=(self.link(&[("offset", offset)])) { "Messages from here" }
                    @let same = [("offset", offset), ("single", "1")];
                    @for (name, form, decoder) in SINGLE_VIEWS {
                        @let how = [("as", form), ("key-as", decoder), ("value-as", decoder)];
                        a href=(self.link(&[&same[..], &how].concat())) { (name) }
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
            (self.tools(request))
            p.pager {
                span.summary {
                    @if is_search { b { (scan.found.len()) " found" } " in " }
                    (count(scan.examined, "record")) " of "
                    @if first == last { "partition " (first) }
                    @else if last - first + 1 == self.partitions { (self.partitions) " partitions" }
                    @else { "partitions " (first) " – " (last) " of " (self.partitions) }
                    @if let Some((from, to)) = scan.times {
                        ", " (time(from)) " to " (time(to))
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

    /// What can be done with the whole search. An age becomes a time, so that a link stays the same.
    fn tools(&self, request: &Request) -> Markup {
        let from = request.time.map(|ms| Civil::from_unix_ms(ms).to_string()).unwrap_or_default();
        let whole = |path, more| {
            self.link_to(path, &[("time", &from), ("offset", self.query.get("offset")), more])
        };
        html! { p.pager {
            a href=(self.link(&[("tail", "1")])) { "Live tail" }
            a href=(whole("/messages", ("order", self.query.get("order")))) {
                "Link to this search"
            }
            a href=(whole("/download", ("format", "jsonl"))) { "Download JSON Lines" }
            a href=(whole("/download", ("format", "csv"))) { "Download CSV" }
            @if self.offers_copy {
                a href=(whole("/do/replay", (TOPIC_ID, &self.topic_id))) { "Replay all matches" }
            }
            a href=(link("/topic", &[("name", self.query.get("topic"))])) {
                "Partitions and configs"
            }
        } }
    }

    fn form(&self) -> Markup {
        let get = |name| self.query.get(name);
        let option = |field, value: &str, label: &str| {
            html! { option value=(value) selected[get(field) == value] { (label) } }
        };
        html! {
            form.search action=(href("/messages")) {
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
                    input name="offset" value=(get("offset")) inputmode="numeric" size="6";
                }
                label {
                    "Order"
                    select name="order" {
                        (option("order", "", "automatic"))
                        (option("order", "newest", "newest first"))
                        (option("order", "oldest", "oldest first"))
                    }
                }
                @for (field, label) in [("key-as", "Key decoder"), ("value-as", "Value decoder")] {
                    label {
                        (label)
                        select name=(field) {
                            @for name in Decoder::NAMES { (option(field, name, name)) }
                        }
                    }
                }
                button { "Show" }
            }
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
        let (read, left) = match range {
            Ok(all) if request.is_backward => (left.end..all.end, Cell::text(span(left))),
            Ok(all) => (all.start..left.start, Cell::text(span(left))),
            Err(why) => (0..0, Cell::styled(format!("unknown: {why}"), "unknown")),
        };
        [Cell::text(partition), Cell::text(span(read)), left]
    });
    html! {
        details #coverage {
            summary { "Offsets read by this page" }
            (whole_table(["Partition", "Read", "Left"].map(Text), rows))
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
