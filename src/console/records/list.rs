//! A line for each record, which opens to its key, value and headers. Synchronous.

use maud::{Markup, html};
use vltava_search::dead_letters::Origin;

use super::{
    lane::Outcome,
    scan::{Field, Message, Scan},
    view::View,
};
use crate::{
    actions::TOPIC_ID,
    layout::{count, time},
    query::{href, link},
};

impl View<'_> {
    /// `gaps` are items that follow the records.
    pub(super) fn list(&self, scan: &Scan, is_open: bool, gaps: &Markup) -> Markup {
        html! {
            div.line.heads.selectable[self.offers_copy] aria-hidden="true" {
                span { "Partition" } span { "Offset" } span { "Time" }
                span { "Key" }
                @if scan.request.columns.is_empty() { span { "Value" } }
                @else { span.cells { @for name in &scan.request.columns { span { (name) } } } }
            }
            ol.records.selectable[self.offers_copy] {
                @for message in &scan.found { (self.record(message, scan, is_open)) }
                (gaps)
            }
            @if self.offers_copy {
                form #copy action=(href("/do/copy")) {
                    input type="hidden" name="topic" value=(self.query.get("topic"));
                    input type="hidden" name=(TOPIC_ID) value=(self.topic_id);
                    button.plain { "Copy or replay the selected records" }
                }
            }
        }
    }

    fn record(&self, m: &Message, scan: &Scan, is_open: bool) -> Markup {
        let preview = |field: Option<&Field>| match field {
            Some(field) => html! { (field.preview) },
            None => html! { i.quiet { "null" } },
        };
        html! { li.record.aborted[m.outcome == Outcome::Aborted] {
            @if self.offers_copy && m.outcome == Outcome::Final {
                input type="checkbox" form="copy" name={ (m.partition) "-" (m.offset) }
                    aria-label={ "Select offset " (m.offset) " of partition " (m.partition) };
            }
            details open[is_open] {
                summary.line {
                    span { (m.partition) }
                    span.offset { (m.offset) }
                    span.quiet { @if m.timestamp >= 0 { (time(m.timestamp)) } }
                    code { (preview(m.key.as_ref())) }
                    @if m.cells.is_empty() { code { (marks(m)) (preview(m.value.as_ref())) } }
                    @else { code.cells { (cells(m, &scan.request.columns)) } }
                }
                (self.content(m))
            }
        } }
    }

    fn content(&self, m: &Message) -> Markup {
        let partition = m.partition.to_string();
        let offset = m.offset.to_string();
        let single =
            [("partition", &*partition), ("offset", &offset), ("single", "1"), ("find", "")];
        let place = format!("{partition}-{offset}");
        let resend =
            [("topic", self.query.get("topic")), (TOPIC_ID, &self.topic_id), ("from", &place)];
        // A dead letter goes to another topic.
        let may_resend = if m.origin.is_some() { self.offers_repair } else { self.offers_resend };

        html! { div.content {
            dl {
                dt { "Key" } dd.key { (self.field(m.key.as_ref())) }
                dt { "Value" } dd.value { (self.field(m.value.as_ref())) }
                @if !m.headers.is_empty() { dt { "Headers" } dd {
                    @for (name, value) in &m.headers { div.header {
                        (name)
                        @match value { Some(text) => pre { (text) }, None => i { "null" } }
                    } }
                    @if m.hidden_headers > 0 {
                        div.header { "and " (count(m.hidden_headers, "more header")) }
                    }
                } }
            }
            p.pager {
                a href=(self.link(&single)) { "Link to the whole record" }
                @if may_resend && m.outcome == Outcome::Final {
                    a href=(link("/do/produce", &resend)) { "Edit and resend" }
                }
                @if let Some(origin) = &m.origin { (original(origin)) }
            }
        } }
    }

    fn field(&self, field: Option<&Field>) -> Markup {
        let Some(field) = field else { return html! { i.quiet { "null" } } };
        let id = field.schema_id.filter(|_| self.links_schemas);
        let schema = id.map(|id| link("/schemas", &[("id", &id.to_string())]));
        html! {
            // Browsers drop a line break that follows the tag.
            pre.json[field.is_json] { "\n" (field.text) }
            @match &field.label {
                Some(Ok(label)) => span.tag { a href=[schema] { (label) } },
                Some(Err(why)) => span.tag.unknown { (why) },
                None => {}
            }
        }
    }
}

fn marks(m: &Message) -> Markup {
    html! {
        span.outcome { @if let Some(mark) = m.outcome.mark() { span.tag.unknown { (mark) } " " } }
        @if let Some(name) = m.exception.as_deref().filter(|name| *name != "unknown") {
            @let class = name.rsplit('.').next().filter(|_| !name.contains(' '));
            @if m.cells.is_empty() { span.tag.bad title=(name) { (class.unwrap_or(name)) } " " }
        }
    }
}

fn cells(m: &Message, columns: &[String]) -> Markup {
    html! { @for (index, (name, cell)) in columns.iter().zip(&m.cells).enumerate() {
        span data-name=(name) {
            @if index == 0 { (marks(m)) }
            @match cell { Some(text) => (text), None => i.quiet { "absent" } }
        }
    } }
}

fn original(Origin { topic, partition, offset }: &Origin) -> Markup {
    let [partition, offset] =
        [partition.map(i64::from), *offset].map(|n| n.map(|n| n.to_string()).unwrap_or_default());
    let place =
        [("topic", &**topic), ("partition", &partition), ("offset", &offset), ("single", "1")];
    html! { a href=(link("/messages", &place)) {
        "Dead letter of " (topic) "-" (partition) ", offset " (offset)
    } }
}
