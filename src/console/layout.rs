//! The frame of every view, and the little things that all of them show. Synchronous.

use maud::{DOCTYPE, Markup, html};

use super::{Account, Viewer};
use crate::{
    base::civil::{Civil, rfc3339},
    metadata::acls::{CLUSTER, Operation, ResourceKind},
    now_ms,
    query::href,
};

/// How often a view that shows the present is loaded again, in seconds.
pub(super) const REFRESH_S: u32 = 10;

pub(super) const STYLE: &str = include_str!("style.css");
pub(super) const ICON: &str = include_str!("icon.svg");

const VIEWS: [(&str, &str); 11] = [
    ("/", "Overview"),
    ("/brokers", "Brokers"),
    ("/topics", "Topics"),
    ("/schemas", "Schemas"),
    ("/connect", "Connect"),
    ("/groups", "Groups"),
    ("/transactions", "Transactions"),
    ("/maintenance", "Maintenance"),
    ("/acls", "ACLs"),
    ("/users", "Users"),
    ("/quotas", "Quotas"),
];

/// What the view at `path` needs on the cluster. The others filter their rows.
fn permission(path: &str) -> Option<Operation> {
    match path {
        "/maintenance" | "/acls" | "/users" => Some(Operation::Describe),
        "/connect" | "/quotas" => Some(Operation::DescribeConfigs),
        _ => None,
    }
}

/// Whether to offer a link to the view at `path`.
pub(super) fn may_open(viewer: &Viewer, path: &str) -> bool {
    permission(path).is_none_or(|operation| viewer.may(operation, ResourceKind::Cluster, CLUSTER))
}

/// A view without its frame.
pub(super) struct Document {
    of: &'static str,
    title: String,
    /// In seconds.
    pub(super) refresh: Option<u32>,
    pub(super) content: Markup,
    /// Shown beside the content.
    pub(super) aside: Option<Markup>,
    /// The cluster's id and address, which are not shown before the sign-in.
    pub(super) cluster: Option<String>,
    /// Likewise its name, if it has one.
    pub(super) cluster_name: Option<String>,
    pub(super) status: u16,
    /// Why the content is stale or incomplete.
    pub(super) warnings: Vec<String>,
}

/// A whole document. `of`: the path of the view that it belongs to. `refresh`: after how many seconds
/// it is loaded again.
pub(super) fn document(
    of: &'static str,
    title: &str,
    refresh: Option<u32>,
    content: &Markup,
) -> Document {
    Document {
        of,
        title: title.to_owned(),
        refresh,
        content: content.clone(),
        aside: None,
        cluster: None,
        cluster_name: None,
        status: 200,
        warnings: Vec::new(),
    }
}

impl Document {
    pub(super) fn with_status(self, status: u16) -> Self {
        Self { status, ..self }
    }

    /// Adds the frame, which has no navigation before the sign-in.
    pub(super) fn render(self, viewer: Option<&Viewer>) -> Markup {
        let Self { of, title, refresh, content, aside, cluster, cluster_name, warnings, .. } = self;
        let over = VIEWS.iter().find(|(path, name)| *path == of && *name != title);
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="referrer" content="same-origin";
                    @if let Some(s) = refresh {
                        noscript { meta http-equiv="refresh" content=(s); }
                    }
                    title {
                        (title) @if let Some(name) = &cluster_name { " · " (name) } " · Vltava"
                    }
                    link rel="stylesheet" href=(href("/style.css"));
                    link rel="icon" type="image/svg+xml" href=(href("/icon.svg"));
                    script type="module" src=(href("/console.js")) {}
                    script type="module" src=(href("/records.js")) {}
                }
                body.sign-in[viewer.is_none()] {
                    a.skip href="#main" { "Skip to the content" }
                    header {
                        nav {
                            b { "Vltava" }
                            @if let Some(viewer) = viewer { (navigation(of, viewer)) }
                        }
                    }
                    main #main data-refresh=[refresh] {
                        div.context {
                            @if let Some(name) = &cluster_name { strong #cluster-name { (name) } }
                            @if let Some((path, name)) = over { a href=(href(path)) { (name) } }
                            @if let Some(name) = cluster { span.cluster { "Cluster " (name) } }
                        }
                        h1 { (title) }
                        div #warnings {
                            @for warning in &warnings { p.notice role="alert" { (warning) } }
                        }
                        @match aside {
                            Some(aside) => div.columns { div { (content) } aside { (aside) } },
                            None => (content),
                        }
                        @if viewer.is_some() { footer { "Loaded at " (time(now_ms())) } }
                    }
                    p #stale aria-live="polite" {}
                }
            }
        }
    }
}

fn navigation(current: &str, viewer: &Viewer) -> Markup {
    html! {
        @for (path, name) in VIEWS.into_iter().filter(|(path, _)| may_open(viewer, path)) {
            a href=(href(path)) aria-current=[(path == current).then_some("page")] { (name) }
        }
        @match viewer.account {
            Account::None => {}
            Account::Anonymous => a.account href=(href("/sign-in")) { "Sign in" },
            Account::Presented => span.account { (viewer.principal.name) },
            Account::Session => form.account method="post" action=(href("/sign-out")) {
                (viewer.principal.name)
                button { "Sign out" }
            },
        }
    }
}

/// Replaces a section that the viewer may not see.
pub(super) fn needs(permission: &str) -> Markup {
    html! { p.quiet { "Not shown: you need " (permission) "." } }
}

/// What is shown in place of a view that has none.
/// An outage ends, so its page is loaded again.
pub(super) fn failure(status: u16, title: &str, why: &str) -> Document {
    let refresh = (status >= 500).then_some(REFRESH_S);
    document("", title, refresh, &html! { p { (why) } }).with_status(status)
}

/// Values that are read at a glance, each with its name.
pub(super) fn figures<const N: usize>(figures: [(&str, Markup); N]) -> Markup {
    html! {
        dl.figures { @for (name, value) in figures { div { dt { (name) } dd { (value) } } } }
    }
}

/// A number that is bad news unless it is 0.
pub(super) fn bad_if_any(count: usize) -> Markup {
    html! { @if count > 0 { span.bad { (count) } } @else { "0" } }
}

/// A moment in UTC, which the script shows in the browser's zone.
pub(super) fn time(ms: i64) -> Markup {
    let civil = Civil::from_unix_ms(ms);
    // A producer can set any timestamp, and RFC 3339 has four digits for the year.
    let exact = (0..9_999).contains(&civil.year).then(|| rfc3339(ms));
    html! { time datetime=[exact] { (civil) " UTC" } }
}

/// A field to find names by.
pub(super) fn finder(path: &str, find: &str, hint: &str) -> Markup {
    html! {
        form action=(href(path)) {
            input type="search" name="find" value=(find)
                placeholder=(hint) aria-label="Find";
            button { "Find" }
        }
    }
}

/// A number with a noun that has a regular plural.
pub(super) fn count(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", number(count.try_into().unwrap_or(i64::MAX)))
}

/// A number with its thousands apart.
pub(super) fn number(value: i64) -> String {
    let digits = value.unsigned_abs().to_string();
    let mut out = if value < 0 { "-".to_owned() } else { String::new() };
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push('\u{a0}');
        }
        out.push(digit);
    }
    out
}

/// A number of bytes in the unit that fits.
pub(super) fn bytes(value: i64) -> String {
    let (mut rest, mut unit) = (value, 0);
    while rest >= 10_240 && unit < 4 {
        (rest, unit) = (rest / 1024, unit + 1);
    }
    let unit = ["B", "KiB", "MiB", "GiB", "TiB"].get(unit).copied().unwrap_or_default();
    format!("{}\u{a0}{unit}", number(rest))
}

/// How long ago `then_ms` was.
pub(super) fn ago(now_ms: i64, then_ms: i64) -> String {
    duration(now_ms.saturating_sub(then_ms).max(0) / 1000)
}

/// Exact seconds, and many of them in a larger unit too.
pub(super) fn seconds(seconds: i64) -> String {
    match seconds {
        ..120 => duration(seconds),
        _ => format!("{} s ({})", number(seconds), duration(seconds)),
    }
}

/// Seconds in the unit that fits.
pub(super) fn duration(seconds: i64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Ids, with commas.
pub(super) fn ids(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_at_a_glance() {
        assert_eq!(
            [0, 999, 1_000, -1_234_567].map(number),
            ["0", "999", "1\u{a0}000", "-1\u{a0}234\u{a0}567"]
        );
        assert_eq!(
            [0, 10_239, 10_240].map(bytes),
            ["0\u{a0}B", "10\u{a0}239\u{a0}B", "10\u{a0}KiB"]
        );
        assert_eq!([bytes(i64::MAX), bytes(-1)], ["8\u{a0}388\u{a0}607\u{a0}TiB", "-1\u{a0}B"]);
        assert_eq!([ago(5_000, 9_000), ago(9_000_000, 0)], ["0 s", "2 h"]);
    }

    #[test]
    fn what_users_named_stays_text() {
        let page = failure(404, "<script>", "\"><img src=x>").render(None).into_string();
        assert!(!page.contains("<script>") && !page.contains("<img"), "{page}");
    }
}
