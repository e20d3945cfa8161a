//! Tables that sort and page over all of their rows, by the values behind the cells.
//!
//! `sort` numbers the columns over the whole view, so the tables of a request share a counter. It is
//! task-local, which spares every view from passing it on. Without it, as in the preview of a form, a
//! table has no links and shows every row.
//!
//! A page has 100 rows. Unknown values sort last, and filters ignore letter case.

use std::{cell, cmp::Reverse, fmt::Display, mem::replace};

use maud::{Markup, html};

use crate::{
    layout::{bad_if_any, count, number},
    query::{Query, link},
    total::Total,
};

const PAGE_ROWS: usize = 100;
/// Numbers in names are padded to this length for sorting.
const DIGITS_MAX: usize = 20;

struct Request {
    query: Query,
    /// The number of the next table's first column.
    next: cell::Cell<usize>,
}

tokio::task_local! {
    static REQUEST: Request;
}

/// Sorts and pages the tables that `view` renders.
pub(crate) async fn within<T>(query: &Query, view: impl Future<Output = T>) -> T {
    REQUEST.scope(Request { query: query.clone(), next: cell::Cell::new(0) }, view).await
}

/// The head of a column. Numbers are aligned to the right, and begin with the largest.
#[derive(Clone, Copy)]
pub(crate) enum Column {
    Text(&'static str),
    Number(&'static str),
    Links,
}

#[derive(Clone)]
enum Value {
    Text(String),
    Amount(Total, fn(i64) -> String),
    Absent,
}

/// A value to sort by, and how it is shown.
#[derive(Clone)]
pub(crate) struct Cell {
    value: Value,
    markup: Option<Markup>,
}

impl Cell {
    pub(crate) const EMPTY: Self = Self { value: Value::Absent, markup: None };

    pub(crate) fn text(text: impl Display) -> Self {
        Self { value: Value::Text(text.to_string()), markup: None }
    }

    pub(crate) fn link(text: impl Display, target: &str) -> Self {
        let text = text.to_string();
        let markup = html! { a href=(target) { (text) } };
        Self { value: Value::Text(text), markup: Some(markup) }
    }

    pub(crate) fn amount(total: impl Into<Total>, format: fn(i64) -> String) -> Self {
        Self { value: Value::Amount(total.into(), format), markup: None }
    }

    /// A count or an id.
    pub(crate) fn integer(value: impl TryInto<i64>) -> Self {
        Self::amount(value.try_into().ok(), |value| value.to_string())
    }

    pub(crate) fn problems(count: usize) -> Self {
        Self::integer(count).shown(bad_if_any(count))
    }

    pub(crate) fn styled(text: impl Display, class: &str) -> Self {
        Self::text(&text).shown(html! { span class=(class) { (text.to_string()) } })
    }

    pub(crate) fn shown(self, markup: Markup) -> Self {
        Self { markup: Some(markup), ..self }
    }

    /// An empty cell unless `is_shown`. What is hidden does not affect the order.
    pub(crate) fn only_if(self, is_shown: bool) -> Self {
        if is_shown { self } else { Self::EMPTY }
    }

    /// `None` if there is no value to compare. A number has no text, rather than an empty one: `memcmp`
    /// is very slow on the dangling pointer of an empty vector with AVX-512.
    fn key(&self) -> Option<(i64, Option<Vec<u8>>)> {
        match &self.value {
            Value::Text(text) => Some((0, Some(natural(text)))),
            Value::Amount(total, _) if !total.is_unknown() => Some((total.value, None)),
            Value::Amount(..) | Value::Absent => None,
        }
    }

    fn render(self) -> Markup {
        match (self.markup, self.value) {
            (Some(markup), _) => markup,
            (None, Value::Text(text)) => html! { (text) },
            (None, Value::Amount(total, format)) => total.show(format),
            (None, Value::Absent) => html! {},
        }
    }
}

/// So that `t-2` comes before `T-10`.
fn natural(text: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(text.len() + 2 * DIGITS_MAX);
    let text = text.to_lowercase();
    for run in text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
        if run[0].is_ascii_digit() {
            key.resize(key.len() + DIGITS_MAX.saturating_sub(run.len()), b'0');
        }
        key.extend(run);
    }
    key
}

/// A table in steps, for views that query the brokers only about the rows that they show.
pub(crate) struct Table<const N: usize> {
    columns: [Column; N],
    query: Option<Query>,
    /// The number of its first column in the view.
    first: usize,
    total: usize,
    /// From 1 to `pages`.
    page: usize,
    pages: usize,
    /// The rows whose value in the sorted column is unknown or a lower bound.
    uncertain: usize,
}

impl<const N: usize> Table<N> {
    pub(crate) fn new(columns: [Column; N]) -> Self {
        let claim =
            |Request { query, next }: &Request| (Some(query.clone()), next.replace(next.get() + N));
        let (query, first) = REQUEST.try_with(claim).unwrap_or_default();
        Self { columns, query, first, total: 0, page: 1, pages: 1, uncertain: 0 }
    }

    fn sorted_column(&self) -> Option<usize> {
        let column = self.query.as_ref()?.parsed::<usize>("sort")?.checked_sub(self.first)?;
        (column < N).then_some(column)
    }

    pub(crate) fn is_sorted_by(&self, names: &[&str]) -> bool {
        self.sorted_column().is_some_and(|column| match self.columns[column] {
            Column::Text(name) | Column::Number(name) => names.contains(&name),
            Column::Links => false,
        })
    }

    fn is_reversed(&self) -> bool {
        self.query.as_ref().is_some_and(|query| query.get("reverse") == "1")
    }

    fn descends(&self, column: usize) -> bool {
        matches!(self.columns[column], Column::Number(_)) != self.is_reversed()
    }

    fn page_parameter(&self) -> String {
        if self.first == 0 { "page".to_owned() } else { format!("page-{}", self.first) }
    }

    /// Rows without a value come last in both directions.
    fn sort<T>(&mut self, items: &mut [T], cell: impl Fn(&T, usize) -> Cell) {
        let Some(column) = self.sorted_column() else { return };
        let descends = self.descends(column);
        items.sort_by_cached_key(|item| {
            let cell = cell(item, column);
            let is_partial = matches!(cell.value, Value::Amount(total, _) if total.is_partial);
            self.uncertain += usize::from(is_partial);
            match cell.key() {
                key if descends => (key.is_none(), None, Reverse(key)),
                key => (key.is_none(), key, Reverse(None)),
            }
        });
    }

    /// Sorts `items`, and keeps those of the requested page.
    pub(crate) fn select<T>(&mut self, items: &mut Vec<T>, cells: impl Fn(&T) -> [Cell; N]) {
        self.select_by(items, |item, column| replace(&mut cells(item)[column], Cell::EMPTY));
    }

    /// The same for a long list: `cell` builds only the cell of the sorted column.
    pub(crate) fn select_by<T>(&mut self, items: &mut Vec<T>, cell: impl Fn(&T, usize) -> Cell) {
        self.sort(items, cell);
        let Some(query) = &self.query else { return };

        // A list can shrink while its last page is open.
        self.total = items.len();
        self.pages = self.total.div_ceil(PAGE_ROWS).max(1);
        self.page = query.parsed(&self.page_parameter()).unwrap_or(1).clamp(1, self.pages);
        items.truncate(self.page * PAGE_ROWS);
        items.drain(..(self.page - 1) * PAGE_ROWS);
    }

    fn link(&self, page: usize, changes: &[(&str, &str)]) -> String {
        let mut query = self.query.clone().unwrap_or_default();
        query.set(&self.page_parameter(), &page.to_string());
        changes.iter().for_each(|(name, value)| query.set(name, value));
        link("", &query.iter().collect::<Vec<_>>())
    }

    fn head(&self, column: usize) -> Markup {
        let (name, is_number) = match self.columns[column] {
            Column::Text(name) => (name, false),
            Column::Number(name) => (name, true),
            Column::Links => return html! { th aria-label="Links" {} },
        };
        let is_sorted = self.sorted_column() == Some(column);
        let order = if self.descends(column) { "descending" } else { "ascending" };
        let reverse = if is_sorted && !self.is_reversed() { "1" } else { "0" };
        let sort = (self.first + column).to_string();

        html! { th.n[is_number] aria-sort=[is_sorted.then_some(order)] {
            @if self.query.is_none() { (name) }
            @else { a href=(self.link(1, &[("sort", &sort), ("reverse", reverse)])) { (name) } }
        } }
    }

    fn pager(&self) -> Markup {
        let show = |row: usize| number(row.try_into().unwrap_or(i64::MAX));
        let end = self.page * PAGE_ROWS;
        html! { @if self.pages > 1 { p.pager {
            span.summary {
                (show(end - PAGE_ROWS + 1)) " – " (show(end.min(self.total))) " of "
                (count(self.total, "row"))
            }
            @if self.page > 1 {
                a href=(self.link(1, &[])) { "First" }
                a rel="prev" href=(self.link(self.page - 1, &[])) { "Previous" }
            }
            @if self.page < self.pages {
                a rel="next" href=(self.link(self.page + 1, &[])) { "Next" }
                a href=(self.link(self.pages, &[])) { "Last" }
            }
        } } }
    }

    pub(crate) fn render(&self, rows: impl IntoIterator<Item = [Cell; N]>) -> Markup {
        let mut rows = rows.into_iter().peekable();
        if rows.peek().is_none() {
            return html! { p.quiet { "None." } };
        }

        let classes = self.columns.map(|column| match column {
            Column::Text(_) => None,
            Column::Number(_) => Some("n"),
            Column::Links => Some("links"),
        });
        html! {
            @if self.uncertain > 0 { p.unknown {
                "The order may be wrong: the value of " (count(self.uncertain, "row"))
                " is not fully known."
            } }
            (self.pager())
            // Without the links of its head, a keyboard could not scroll it.
            div.wide tabindex=[self.query.is_none().then_some(0)] { table {
                thead { tr { @for column in 0..N { (self.head(column)) } } }
                tbody { @for row in rows { tr {
                    @for (cell, class) in row.into_iter().zip(classes) {
                        td class=[class] { (cell.render()) }
                    }
                } } }
            } }
            (self.pager())
        }
    }
}

/// A table with the `cells` of each item.
pub(crate) fn table<T, const N: usize>(
    columns: [Column; N],
    items: impl IntoIterator<Item = T>,
    cells: impl Fn(&T) -> [Cell; N],
) -> Markup {
    let mut table = Table::new(columns);
    let mut items: Vec<_> = items.into_iter().collect();
    table.select(&mut items, &cells);
    table.render(items.iter().map(cells))
}

/// A table on one page, for a bounded list that users search with their browser.
pub(crate) fn whole_table<const N: usize>(
    columns: [Column; N],
    rows: impl IntoIterator<Item = [Cell; N]>,
) -> Markup {
    let mut table = Table::new(columns);
    let mut rows: Vec<_> = rows.into_iter().collect();
    table.sort(&mut rows, |row, column| row[column].clone());
    table.render(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::bytes;

    /// Of 5,000 rows whose sizes look the same. That of row 7 is unknown.
    async fn select(query: &str) -> (Vec<i64>, usize) {
        let view = async {
            let mut table = Table::new([Column::Text("Name"), Column::Number("Size")]);
            let mut items = (0..5_000).collect();
            table.select(&mut items, |n: &i64| {
                let size = (*n != 7).then_some((20 << 20) + n);
                [Cell::text(format!("t-{n}")), Cell::amount(size, bytes)]
            });
            (items, table.uncertain)
        };
        within(&Query::parse(query), view).await
    }

    #[tokio::test]
    async fn all_rows_are_sorted_by_their_values_before_they_are_paged() {
        assert_eq!(select("sort=1").await, ((4_900..5_000).rev().collect(), 1));
        assert_eq!(select("sort=0&page=2").await, ((100..200).collect(), 0));
        for query in ["sort=1&page=50", "sort=1&reverse=1&page=999"] {
            assert_eq!(select(query).await.0.last(), Some(&7), "{query}");
        }
    }
}
