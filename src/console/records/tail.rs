//! One load of a live tail, which `records.js` adds to the open page. Synchronous.
//!
//! A load reads backwards from the end of each partition to where the previous one ended, so the tail
//! never falls behind. Every offset in between is either examined or named in a gap.

use maud::{Markup, html};
use vltava_search::text::Wanted;

use super::{
    Ranges,
    request::{Request, format_positions},
    scan::Scan,
    view::View,
};
use crate::{
    actions::TOPIC_ID,
    layout::{Document, count},
};

impl View<'_> {
    pub(super) fn tail(&self, request: &Request, ranges: &Ranges, scan: &Scan) -> Document {
        // A partition that is unavailable keeps its position.
        let mut ends = request.cursor.clone();
        ends.extend(ranges.iter().filter_map(|(p, range)| Some((*p, range.as_ref().ok()?.end))));
        let at = format_positions(ends);
        let next = self.link(&[("tail", "1"), ("at", &at), (TOPIC_ID, &self.topic_id)]);

        let (first, last) = request.partitions.clone().into_inner();
        self.document(&html! {
            p.pager.controls {
                span.summary {
                    span #state .live { "Live" } " The newest records"
                    @if first == last { " of partition " (first) }
                    @else if last - first + 1 < self.partitions {
                        " of partitions " (first) " – " (last)
                    }
                    @if request.search.wanted != Wanted::All {
                        " that match " b { (self.query.get("find")) }
                    }
                    @if let Some(name) = &request.exception { " that failed with " b { (name) } }
                    "."
                }
                button #pause hidden { "Pause" }
                noscript { a href=(next) { "Load newer records" } }
                a href=(self.link(&[])) { "Browse and search" }
            }
            div #tail data-next=(next) {
                (self.list(scan, false, &self.gaps(request, ranges, scan)))
            }
            p #trimmed .quiet hidden { "Older lines were removed from this page." }
        })
    }

    fn gaps(&self, request: &Request, ranges: &Ranges, scan: &Scan) -> Markup {
        // What the first load leaves out is the past.
        let is_continued = !self.query.get(TOPIC_ID).is_empty() || !request.cursor.is_empty();
        let mut gaps = Vec::new();
        if self.is_replaced() {
            gaps.push(html! { "the topic was deleted and created again" });
        }

        for lane in &scan.lanes {
            let partition = lane.partition.to_string();
            let unread = lane.remaining();
            if is_continued && !unread.is_empty() {
                let from = [("partition", &*partition), ("offset", &unread.start.to_string())];
                gaps.push(html! { a href=(self.link(&from)) {
                    "offsets " (unread.start) " to " (unread.end - 1) " of partition " (partition)
                    " were not read"
                } });
            }
            if let Some(why) = &lane.skipped {
                gaps.push(html! { "in partition " (partition) ", " (why) });
            }
        }

        for (partition, at) in &request.cursor {
            match ranges.get(partition) {
                Some(Ok(range)) if *at < range.start => gaps.push(html! {
                    "offsets " (at) " to " (range.start - 1) " of partition " (partition)
                    " were deleted"
                }),
                Some(Ok(range)) if *at > range.end => gaps.push(html! {
                    "partition " (partition) " was truncated to offset " (range.end)
                }),
                _ => {}
            }
        }
        if scan.tally.opaque > 0 {
            let records = count(scan.tally.opaque, "record");
            gaps.push(html! { "the search could not decode " (records) });
        }
        if let Err(why) = request.search.check_types() {
            gaps.push(html! { (why.trim_end_matches('.')) });
        }

        html! { @if !gaps.is_empty() { li.gap {
            b { "Gap: " }
            @for (index, gap) in gaps.iter().enumerate() { @if index > 0 { "; " } (gap) }
            "."
        } } }
    }
}
