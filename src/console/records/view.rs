//! The records view as HTML. Synchronous.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use maud::{Markup, html};
use vltava_search::{
    decoder::Decoder,
    text::{Form, Wanted},
};

use super::{
    Ranges,
    request::{PARTITIONS_MAX, Request, format_positions},
    scan::Scan,
    tally::{self, Tally},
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

/// What every link keeps.
const KEPT: [&str; 9] = [
    "topic",
    "partition",
    "find",
    "as",
    "key-as",
    "value-as",
    "columns",
    "exception",
    "undecodable",
];

/// The offsets that a request has not reached, by partition.
type Left = BTreeMap<i32, Range<i64>>;

pub(super) struct View<'a> {
    pub(super) query: &'a Query,
    /// How many the topic has.
    pub(super) partitions: i32,
    pub(super) offers_copy: bool,
    pub(super) offers_resend: bool,
    /// Whether the user may write to any topic, which could be that of a dead letter.
    pub(super) offers_repair: bool,
    /// Whether the schemas are those of the built-in registry, which has pages.
    pub(super) links_schemas: bool,
    pub(super) topic_id: String,
}

impl View<'_> {
    pub(super) fn is_query_as_text(&self, scan: &Scan) -> bool {
        matches!(scan.request.search.wanted, Wanted::Text(_))
            && !scan.request.is_tail
            && scan.tally.found == 0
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
        let kept = KEPT.map(|name| (name, self.query.get(name)));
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

    pub(super) fn results(&self, ranges: &Ranges, scan: &Scan) -> Document {
        let request = &scan.request;
        if request.is_tail {
            return self.tail(request, ranges, scan);
        }

        let left: Left = scan.lanes.iter().map(|l| (l.partition, l.remaining())).collect();
        let following = self.following(ranges, scan, &left);
        // Warnings are replaced as a search goes on, and these must stay.
        let gaps = html! { @for lane in scan.lanes.iter().filter(|_| following.is_some()) {
            @if let Some(why) = &lane.skipped {
                li.gap { b { "Gap: " } "in partition " (lane.partition) ", " (why) "." }
            }
        } };
        let records = html! { div #found { (self.list(scan, scan.tally.found == 1, &gaps)) } };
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

        let label = match (request.is_search(), request.is_backward) {
            (true, _) => "Continue search",
            (false, true) => "Older",
            (false, false) => "Newer",
        };
        let more = html! { @if unread(&left) > 0 {
            a rel="next" href=(self.continuation(request, &left, &[])) { (label) }
        } };
        let (first, last) = request.partitions.clone().into_inner();
        let start = request.offset.filter(|at| *at > 0 && !request.is_search() && first == last);

        self.document(&html! {
            (self.form())
            (self.tools(request))
            @if following.is_some() {
                p #searching .pager.controls hidden {
                    button #stop { "Stop" }
                    progress aria-label="Searched offsets" {}
                }
            }
            div #status data-next=[following] data-read=(scan.tally.examined)
                data-left=(unread(&left))
            {
                p.pager {
                    (self.summary(ranges, scan, unread(&left)))
                    @if self.is_query_as_text(scan) {
                        a href=(self.whole(request, "/messages", &[("as", "json")])) {
                            "This was a text search. Compare JSON fields instead"
                        }
                    }
                    (more)
                    @if let Some(offset) = start {
                        @let at = format_positions([(first, offset)]);
                        a href=(self.link(&[("at", &at)])) { "Older" }
                    }
                }
                (self.undecodable(scan))
                (self.exceptions(scan, unread(&left) == 0))
            }
            (records)
            div #rest {
                @if scan.tally.found > 10 && !request.is_grouped { p.pager { (more) } }
                (coverage(request, ranges, &left))
            }
        })
    }

    fn summary(&self, ranges: &Ranges, scan: &Scan, unread: i64) -> Markup {
        let request = &scan.request;
        let search = &request.search;
        let has_read_all = has_read_all(ranges, scan);
        let checked = if has_read_all { search.check_comparisons() } else { search.check_types() };
        if let Err(why) = checked {
            return html! { span.bad role="alert" { (why) } };
        }

        let Tally { found, examined, opaque, times, has_gaps, .. } = scan.totals();
        let is_search = request.is_search();
        let is_whole = unread == 0 && !has_gaps && ranges.values().all(Result::is_ok);
        let (first, last) = request.partitions.clone().into_inner();
        html! { span.summary role="status" {
            @if is_search { b { (found) " found" } " in " }
            (count(examined, "record")) " of "
            @if first == last { "partition " (first) }
            @else if last - first + 1 == self.partitions { (self.partitions) " partitions" }
            @else { "partitions " (first) " – " (last) " of " (self.partitions) }
            @if let Some((from, to)) = times { ", " (time(from)) " to " (time(to)) }
            ". "
            @if unread > 0 && is_search { (number(unread)) " offsets are not searched yet." }
            @else if is_whole && opaque > 0 { "The search has reached the end." }
            @else if is_whole && is_search { "The search is complete." }
            @else if is_whole && examined == 0 { "The selection has no messages." }
        } }
    }

    fn undecodable(&self, Scan { request, tally, registry_problem, .. }: &Scan) -> Markup {
        let is_explained = registry_problem.is_some() || request.search.check_types().is_err();
        let Some((partition, offset, why)) = tally.first_opaque.as_ref().filter(|_| !is_explained)
        else {
            return html! {};
        };

        let [partition, offset] = [partition.to_string(), offset.to_string()];
        let single =
            [("partition", &*partition), ("offset", &offset), ("single", "1"), ("find", "")];
        html! { p.notice {
            "The search could not decode " (count(tally.opaque, "record"))
            ", and may have missed matches in them. "
            a href=(self.link(&single)) { "Offset " (offset) " of partition " (partition) }
            ": " (why) ". "
            @if request.skips { "Downloads and replays skip them." }
            @else {
                a #skip href=(self.whole(request, "/messages", &[("undecodable", "skip")])) {
                    "Skip them in downloads and replays"
                }
            }
        } }
    }

    /// The dead letters among the matches, by exception.
    fn exceptions(&self, Scan { request, tally, .. }: &Scan, is_at_end: bool) -> Markup {
        let mut groups: Vec<_> = tally.exceptions.iter().collect();
        groups.sort_by_key(|(_, count)| Reverse(**count));

        let is_whole = is_at_end && request.cursor.is_empty() && request.exception.is_none();
        let all = self.whole(request, "/messages", &[("grouped", "1"), ("exception", "")]);
        let of = |path, name| {
            self.whole(request, path, &[("exception", name), (TOPIC_ID, &self.topic_id)])
        };
        html! { @if !groups.is_empty() { table #exceptions {
            thead { tr {
                th { "Exception" }
                th.n { @if is_whole || request.is_grouped { "Records" } @else { "On this page" } }
                td.links { @if !is_whole && !request.is_grouped { a href=(all) { "Count all" } } }
            } }
            tbody {
                @for (name, count) in groups { tr {
                    td { a href=(of("/messages", name)) { (name) } }
                    td.n { (count) }
                    td.links {
                        @if self.offers_copy { a href=(of("/do/replay", name)) { "Replay" } }
                    }
                } }
                @if tally.other_exceptions > 0 {
                    tr { td { "Others" } td.n { (tally.other_exceptions) } td {} }
                }
            }
        } } }
    }

    /// The request that adds to this page, unless the page is full or the search cannot advance.
    fn following(&self, ranges: &Ranges, scan: &Scan, left: &Left) -> Option<String> {
        let request = &scan.request;
        let has_advanced =
            left.iter().any(|(index, rest)| ranges.get(index) != Some(&Ok(rest.clone())));
        let is_wanted =
            request.is_search() && !scan.is_full() && request.search.check_types().is_ok();

        (is_wanted && has_advanced && unread(left) > 0).then(|| {
            let totals = serde_json::json!(scan.totals()).to_string();
            self.continuation(request, left, &[(tally::FIELD, &totals), (TOPIC_ID, &self.topic_id)])
        })
    }

    fn continuation(&self, request: &Request, left: &Left, more: &[(&str, &str)]) -> String {
        // A partition that is unavailable keeps its position.
        let mut cursor = request.cursor.clone();
        for (partition, range) in left {
            cursor.insert(*partition, if request.is_backward { range.end } else { range.start });
        }
        let place = [("grouped", self.query.get("grouped")), ("at", &format_positions(cursor))];
        self.whole(request, "/messages", &[&place, more].concat())
    }

    /// A link to the whole search. An age becomes a time, because it would move.
    fn whole(&self, request: &Request, path: &str, more: &[(&str, &str)]) -> String {
        let [from, to] = [request.time, request.until]
            .map(|ms| ms.map(|ms| format!("{} UTC", Civil::from_unix_ms(ms))).unwrap_or_default());
        let typed = ["offset", "order"].map(|name| (name, self.query.get(name)));
        self.link_to(path, &[&[("time", &*from), ("until", &to)], &typed, more].concat())
    }

    /// What can be done with the whole search.
    fn tools(&self, request: &Request) -> Markup {
        let whole = |path, more| self.whole(request, path, &[more]);
        html! { p.pager {
            a href=(self.link(&[("tail", "1")])) { "Live tail" }
            a href=(whole("/messages", ("grouped", self.query.get("grouped")))) {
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
                    "To time (UTC)"
                    input name="until" value=(get("until")) size="21" placeholder="the end";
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
                label.grows {
                    "Columns"
                    input name="columns" value=(get("columns"))
                        placeholder="total, items.name, @header.trace";
                }
                @if !get("exception").is_empty() {
                    label.grows { "Exception" input name="exception" value=(get("exception")); }
                }
                button { "Show" }
            }
        }
    }
}

fn unread(left: &Left) -> i64 {
    left.values().map(|range| range.end - range.start).sum()
}

/// Whether the search has decoded every record of its range, and so has seen all their schemas.
fn has_read_all(ranges: &Ranges, scan: &Scan) -> bool {
    let Tally { is_resumed, has_gaps, opaque, .. } = scan.totals();
    !(scan.request.is_tail || is_resumed || has_gaps || opaque > 0)
        && ranges.values().all(Result::is_ok)
        && scan.lanes.iter().all(|lane| lane.remaining().is_empty())
}

/// Which offsets this request has read, and which are left.
fn coverage(request: &Request, ranges: &Ranges, left: &Left) -> Markup {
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
            summary { "Offsets read by the last request" }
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
    let unseen = scan.request.search.unseen();
    let unseen = (scan.tally.examined > 0 && !unseen.is_empty())
        .then(|| format!("None of these records has the field {}.", unseen.join(" or ")));
    let symbol = scan.request.search.symbol_warning().filter(|_| !has_read_all(ranges, scan));
    failures.chain(scan.registry_problem.clone()).chain(unseen).chain(symbol).collect()
}
