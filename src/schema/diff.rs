//! Schemas as lines for people, and the differences between two.

use similar::{Algorithm, DiffTag, capture_diff_slices_by_key};

use crate::node::Node;

/// JSON is indented; other text stays as it is.
#[must_use]
pub fn pretty(text: &str) -> String {
    Node::parse(text).map_or_else(|_| text.trim_end().to_owned(), |node| format!("{node:#}"))
}

/// The lines of both texts, each after `-`, `+` or a space.
#[must_use]
pub fn lines<'a>(old: &'a str, new: &'a str) -> Vec<(char, &'a str)> {
    let (old, new): (Vec<_>, Vec<_>) = (old.lines().collect(), new.lines().collect());
    // A line that only gains or loses its comma has not changed. This Myers variant bounds its work.
    let ops = capture_diff_slices_by_key(Algorithm::Myers, &old, &new, |&line| {
        line.trim_end_matches(',')
    });

    let mut out = Vec::new();
    for (tag, removed, added) in ops.iter().map(|op| op.as_tag_tuple()) {
        if tag == DiffTag::Equal {
            out.extend(new[added].iter().map(|line| (' ', *line)));
        } else {
            out.extend(old[removed].iter().map(|line| ('-', *line)));
            out.extend(new[added].iter().map(|line| ('+', *line)));
        }
    }
    out
}
