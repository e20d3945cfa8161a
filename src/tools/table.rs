//! The tables that Kafka's tools print, and the same rows as JSON. Uses nothing.
//!
//! Not a table crate: scripts parse this output, so its widths and padding must be Kafka's.

use std::fmt;

use serde_json::{Map, Value};

/// What stands in one place of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Cell {
    /// Nothing is known: `-`, and null in JSON.
    Missing,
    /// A number, also in JSON.
    Number(i64),
    /// Anything else.
    Text(String),
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.pad("-"),
            Self::Number(n) => f.pad(&n.to_string()),
            Self::Text(text) => f.pad(text),
        }
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<i64> for Cell {
    fn from(n: i64) -> Self {
        Self::Number(n)
    }
}

impl From<i32> for Cell {
    fn from(n: i32) -> Self {
        Self::Number(n.into())
    }
}

impl<T: Into<Self>> From<Option<T>> for Cell {
    fn from(cell: Option<T>) -> Self {
        cell.map_or(Self::Missing, Into::into)
    }
}

/// How wide a column is, in characters.
#[derive(Debug, Clone, Copy)]
pub(super) enum Width {
    /// Always so; what is longer sticks out.
    Fixed(usize),
    /// As its widest cell, and at least so.
    AtLeast(usize),
}

/// A table as `String.format` makes it: a column has a width and a space after it, the last one none.
#[derive(Debug)]
pub(super) struct Table {
    /// The head of each column, and its width.
    pub(super) columns: Vec<(&'static str, Width)>,
    pub(super) rows: Vec<Vec<Cell>>,
}

impl Table {
    /// The head and the rows, without ends of lines.
    pub(super) fn lines(&self) -> Vec<String> {
        let head: Vec<Cell> = self.columns.iter().map(|(head, _)| Cell::from(*head)).collect();
        let width = |at: usize, width: Width| match width {
            Width::Fixed(n) => n,
            Width::AtLeast(n) => {
                let cells = self.rows.iter().filter_map(|row| row.get(at));
                cells.map(|c| c.to_string().chars().count()).max().unwrap_or(0).max(n)
            }
        };
        let columns = self.columns.iter().enumerate();
        let widths: Vec<usize> = columns.map(|(at, (_, w))| width(at, *w)).collect();
        let line = |row: &Vec<Cell>| {
            let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
            cells.collect::<Vec<_>>().join(" ")
        };
        std::iter::once(&head).chain(&self.rows).map(line).collect()
    }

    /// The rows as JSON objects.
    pub(super) fn objects(&self) -> Vec<Value> {
        let heads: Vec<&str> = self.columns.iter().map(|(head, _)| *head).collect();
        self.rows.iter().map(|row| object(&heads, row)).collect()
    }
}

/// The table that `ToolsUtils.prettyPrintTable` makes: every column as wide as its widest cell, with
/// a tab after each, the last one too.
pub(super) fn pretty<const N: usize, C: fmt::Display>(
    headers: [&str; N],
    rows: &[[C; N]],
) -> String {
    let mut widths = headers.map(|h| h.chars().count());
    let rows: Vec<[String; N]> =
        rows.iter().map(|row| row.each_ref().map(ToString::to_string)).collect();
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut out = String::new();
    let headers = headers.map(str::to_owned);
    for row in std::iter::once(&headers).chain(&rows) {
        for (width, cell) in widths.iter().zip(row) {
            out.push_str(&format!("{cell:width$}\t"));
        }
        out.push('\n');
    }
    out
}

/// A row as a JSON object: `CURRENT-OFFSET` becomes `currentOffset`.
pub(super) fn object(heads: &[&str], row: &[Cell]) -> Value {
    let value = |cell: &Cell| match cell {
        Cell::Missing => Value::Null,
        Cell::Number(n) => (*n).into(),
        Cell::Text(text) => text.as_str().into(),
    };
    Value::Object(heads.iter().zip(row).map(|(h, c)| (key(h), value(c))).collect::<Map<_, _>>())
}

/// The name in JSON of what stands under `head`.
pub(super) fn key(head: &str) -> String {
    let mut out = String::new();
    for word in head.split(|c: char| !c.is_alphanumeric()).filter(|w| !w.is_empty()) {
        let shouted = !word.contains(char::is_lowercase);
        let (first, rest) = word.split_at(word.chars().next().map_or(0, char::len_utf8));
        let first = if out.is_empty() { first.to_lowercase() } else { first.to_uppercase() };
        out += &first;
        out += &if shouted { rest.to_lowercase() } else { rest.to_owned() };
    }
    out
}

/// One line of JSON.
pub(super) fn json(value: impl Into<Value>) -> String {
    crate::output::json_line(value.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_padded_and_end_in_tabs() {
        let rows = [["1".to_owned(), "long cell".to_owned()], ["22".to_owned(), String::new()]];
        let expected = "A \tB        \t\n1 \tlong cell\t\n22\t         \t\n";
        assert_eq!(pretty(["A", "B"], &rows), expected);
    }

    #[test]
    fn a_table_is_padded_with_spaces_and_is_json_as_well() {
        let columns = vec![
            ("GROUP", Width::AtLeast(6)),
            ("#PARTITIONS", Width::Fixed(3)),
            ("STATE", Width::Fixed(0)),
        ];
        let rows = vec![vec!["a group".into(), 3.into(), Cell::Missing]];
        let table = Table { columns, rows };
        assert_eq!(table.lines(), ["GROUP   #PARTITIONS STATE", "a group 3   -"]);
        let expected = "[{\"group\":\"a group\",\"partitions\":3,\"state\":null}]\n";
        assert_eq!(json(table.objects()), expected);
        assert_eq!(key("Duration(min)"), "durationMin");
        assert_eq!(key("ProducerId"), "producerId");
    }
}
