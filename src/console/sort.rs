//! Sorts the tables of a page by the column in its link.
//!
//! As a script in the browser would, it goes by what the cells show. So a view only renders its rows,
//! and no table can be left without sorting.

use std::cell::Cell;

use maud::{Markup, html};

use crate::query::{Query, link};

const UNITS: [(&str, f64); 7] = [
    ("KiB", 1024.0),
    ("MiB", 1_048_576.0),
    ("GiB", 1_073_741_824.0),
    ("TiB", 1_099_511_627_776.0),
    ("min", 60.0),
    ("h", 3600.0),
    ("days", 86_400.0),
];

struct Request {
    query: Query,
    /// The number of the next table's first column, counted over the page.
    next: Cell<usize>,
}

tokio::task_local! {
    static REQUEST: Request;
}

/// Makes the tables that `view` renders sortable.
pub(crate) async fn within<T>(query: &Query, view: impl Future<Output = T>) -> T {
    REQUEST.scope(Request { query: query.clone(), next: Cell::new(0) }, view).await
}

/// Users' text is escaped, so every `<` begins a tag.
fn cell_text(row: &Markup, column: usize) -> String {
    let cell = row.0.split("<td").nth(column + 1).unwrap_or_default();
    cell.split('<').filter_map(|part| Some(part.split_once('>')?.1)).collect()
}

/// A number as `layout` writes it, in thousandths of its smallest unit.
fn quantity(text: &str) -> Option<i128> {
    let text = text.trim_start_matches(['≥', '\u{a0}']).trim_start_matches("in ");
    let (digits, unit) = text.split_at(
        text.find(|c: char| !c.is_ascii_digit() && !"-.\u{a0}".contains(c)).unwrap_or(text.len()),
    );
    let factor = UNITS
        .iter()
        .find(|(name, _)| unit.trim_start().starts_with(name))
        .map_or(1.0, |(_, factor)| *factor);
    Some((digits.replace('\u{a0}', "").parse::<f64>().ok()? * factor * 1000.0) as i128)
}

/// So that `t-2` comes before `T-10`.
fn natural(text: &str) -> Vec<u8> {
    let padded = |run: &[u8]| {
        [
            &vec![
                b'0';
                if run[0].is_ascii_digit() { 20_usize.saturating_sub(run.len()) } else { 0 }
            ],
            run,
        ]
        .concat()
    };
    text.to_lowercase()
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit())
        .flat_map(padded)
        .collect()
}

/// Sorts `rows` if the request asks for it, and returns the header cells. A column is its name, and
/// whether it has numbers.
pub(crate) fn arrange(columns: &[(&str, bool)], rows: &mut [Markup]) -> Markup {
    let linked = REQUEST.try_with(|Request { query, next }| {
        let (first, is_reversed) =
            (next.replace(next.get() + columns.len()), query.get("reverse") == "1");
        let chosen = query
            .parsed::<usize>("sort")
            .and_then(|column| column.checked_sub(first))
            .filter(|column| *column < columns.len());
        // Numbers begin with the largest.
        let descends = chosen.is_some_and(|column| columns[column].1 != is_reversed);
        if let Some(column) = chosen {
            rows.sort_by_cached_key(|row| {
                let text = cell_text(row, column);
                (quantity(&text).filter(|_| columns[column].1), natural(&text))
            });
        }
        if descends {
            rows.reverse();
        }
        let href = |column: usize| {
            let mut query = query.clone();
            query.set("sort", &(first + column).to_string());
            query.set("reverse", if chosen == Some(column) && !is_reversed { "1" } else { "0" });
            link("", &query.iter().collect::<Vec<_>>())
        };
        let order = if descends { "descending" } else { "ascending" };
        html! { @for (at, (name, is_number)) in columns.iter().enumerate() {
            th.n[*is_number] aria-sort=[(chosen == Some(at)).then_some(order)] {
                @if !name.is_empty() { a href=(href(at)) { (name) } }
            }
        } }
    });
    linked.unwrap_or_else(
        |_| html! { @for (name, is_number) in columns { th.n[*is_number] { (name) } } },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{ago, bytes, number, seconds};

    #[test]
    fn every_format_of_a_number_sorts_by_its_value() {
        let formats: [fn(i64) -> String; 4] = [number, bytes, seconds, |n| ago(n * 1000, 0)];
        for format in formats {
            let key = |n| {
                quantity(&cell_text(&html! { tr { td { "<td>" } td.n { b { (format(n)) } } } }, 1))
                    .unwrap()
            };
            assert!((0..30).map(|power| key(3_i64.pow(power))).is_sorted_by(|a, b| a < b));
        }
        assert!(natural("t-2") < natural("T-10"));
    }
}
