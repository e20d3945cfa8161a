//! Patterns for topic names, in Java's syntax (with look-around) or RE2's.

use std::{collections::BTreeSet, fmt};

use regex::Regex;

use crate::config::principals::Pattern;

/// A regular expression that must match a whole name.
#[derive(Clone)]
pub struct TopicPattern {
    text: String,
    engine: Engine,
}

#[derive(Clone)]
enum Engine {
    Java(Pattern),
    /// For what only RE2 has, such as its flag `U`.
    Re2(Regex),
}

impl TopicPattern {
    /// # Errors
    /// One line with the pattern and what is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let engine = Pattern::parse_anchored(text).map(Engine::Java).or_else(|why| {
            // Alone first: `a)(b` must not become valid by the parentheses around it.
            let whole = Regex::new(text).and_then(|_| Regex::new(&format!(r"\A(?:{text})\z")));
            whole.map(Engine::Re2).map_err(|_| why)
        })?;
        Ok(Self { text: text.to_owned(), engine })
    }

    /// # Errors
    /// The match exceeds the limit on backtracking, so its result is unknown.
    pub fn is_match(&self, name: &str) -> Result<bool, String> {
        match &self.engine {
            Engine::Re2(regex) => Ok(regex.is_match(name)),
            Engine::Java(pattern) => pattern.is_match(name).ok_or_else(|| {
                format!(
                    "The pattern {} needs too much backtracking for topic {name}: remove nested \
                     repetitions",
                    self.text
                )
            }),
        }
    }

    /// The names that match.
    ///
    /// # Errors
    /// As [`Self::is_match`].
    pub fn select<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<BTreeSet<String>, String> {
        let mut out = BTreeSet::new();
        for name in names {
            out.extend(self.is_match(name)?.then(|| name.to_owned()));
        }
        Ok(out)
    }
}

/// `text` with the dots escaped in each alternative that is a plain name, for commands that change
/// or delete: `pay.v1` must not select `pay-v1`. Whether `pay.v1` exists plays no part, or the
/// second run of a deletion would take the other topic.
#[must_use]
pub fn escape_names(text: &str) -> String {
    let mut depth = 0;
    let alternatives = text.split(|next| {
        depth += i32::from("([".contains(next)) - i32::from(")]".contains(next));
        next == '|' && depth == 0
    });
    let escape = |part: &str| match part.contains(|next| r"\^$?*+()[]{}".contains(next)) {
        true => part.to_owned(),
        false => part.replace('.', r"\."),
    };
    alternatives.map(escape).collect::<Vec<_>>().join("|")
}

impl fmt::Debug for TopicPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_syntaxes_match_whole_names() {
        let names = ["__offsets", "a.b", "aa", "axb", "orders", "orders-dlq"];
        for (pattern, want) in [
            ("orders", "orders"),
            ("^(?!__|a).*", "orders orders-dlq"),
            ("o.*(?<!-dlq)", "orders"),
            (r"\Qa.b\E", "a.b"),
            (r"(?<x>\p{Lower})\k<x>", "aa"),
            ("a++", "aa"),
            ("(?P<x>[[:alpha:]]{2})", "aa"),
            (r"(?U)a\pL+", "aa axb"),
        ] {
            let found = TopicPattern::parse(pattern).unwrap().select(names).unwrap();
            assert_eq!(Vec::from_iter(found).join(" "), want, "{pattern}");
        }
        assert!(TopicPattern::parse("a)(b").unwrap_err().contains("invalid pattern a)(b"));
    }

    #[test]
    fn only_plain_names_are_escaped() {
        assert_eq!(escape_names("pay.v1|tmp.*|a.b@c.d"), r"pay\.v1|tmp.*|a\.b@c\.d");
        for pattern in [r"pay\.v1", "pay.v[12]", "x(a|.|b)", "^a.b$", ""] {
            assert_eq!(escape_names(pattern), pattern);
        }
    }

    #[test]
    fn endless_backtracking_is_an_error_and_not_a_mismatch() {
        let pattern = TopicPattern::parse(r"((?=a)a+|a)+\1b").unwrap();
        let name = "a".repeat(200) + "cb";
        assert!(pattern.is_match(&name).unwrap_err().contains("too much backtracking"));
    }
}
