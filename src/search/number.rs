//! Numbers as people type them.

use std::str::FromStr;

/// A number, also as the console shows it: with spaces between its thousands.
pub fn parse_grouped<T: FromStr>(text: &str) -> Option<T> {
    let groups: Vec<_> = text.split_whitespace().collect();
    let (first, rest) = groups.split_first()?;
    let is_grouped =
        first.trim_start_matches(['-', '+']).len() <= 3 && rest.iter().all(|g| g.len() == 3);
    groups.concat().parse().ok().filter(|_| rest.is_empty() || is_grouped)
}
