//! Schemas as lines for people, and the differences between two.

use crate::node::Node;

/// The table of a comparison has at most so many cells. Beyond that the middle is shown as replaced.
const CELLS_MAX: usize = 4 << 20;

/// JSON is indented; other text stays as it is.
#[must_use]
pub fn pretty(text: &str) -> String {
    Node::parse(text).map_or_else(|_| text.trim_end().to_owned(), |node| format!("{node:#}"))
}

/// The lines of both texts, each after `-`, `+` or a space.
#[must_use]
pub fn lines<'a>(old: &'a str, new: &'a str) -> Vec<(char, &'a str)> {
    let (old, new): (Vec<_>, Vec<_>) = (old.lines().collect(), new.lines().collect());
    let is_same = |a: &str, b: &str| a.trim_end_matches(',') == b.trim_end_matches(',');
    let head = old.iter().zip(&new).take_while(|(a, b)| is_same(a, b)).count();
    let ends = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = ends.take_while(|(a, b)| is_same(a, b)).count();
    let (a, b) = (&old[head..old.len() - tail], &new[head..new.len() - tail]);
    let mut out: Vec<_> = new[..head].iter().map(|line| (' ', *line)).collect();
    let (mut i, mut j) = (0, 0);
    if a.len().saturating_mul(b.len()) <= CELLS_MAX {
        // The longest common subsequence of each two suffixes.
        let mut common = vec![vec![0_u16; b.len() + 1]; a.len() + 1];
        for (i, j) in (0..a.len()).rev().flat_map(|i| (0..b.len()).rev().map(move |j| (i, j))) {
            common[i][j] = match is_same(a[i], b[j]) {
                true => common[i + 1][j + 1] + 1,
                false => common[i + 1][j].max(common[i][j + 1]),
            };
        }
        while i < a.len() && j < b.len() {
            let line = match is_same(a[i], b[j]) {
                true => (' ', b[j]),
                false if common[i + 1][j] >= common[i][j + 1] => ('-', a[i]),
                false => ('+', b[j]),
            };
            (i, j) = (i + usize::from(line.0 != '+'), j + usize::from(line.0 != '-'));
            out.push(line);
        }
    }
    for (mark, rest) in [('-', &a[i..]), ('+', &b[j..]), (' ', &new[new.len() - tail..])] {
        out.extend(rest.iter().map(|line| (mark, *line)));
    }
    out
}
