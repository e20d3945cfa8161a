//! The search in JSON: comparisons of fields, joined by `and` and `or`. Synchronous.
//!
//! A query that is misread finds nothing, and that looks like an answer. So whatever is not clearly one
//! of these forms is an error.

use std::{borrow::Cow, cmp::Ordering, fmt};

use serde::{
    Deserialize,
    de::{Deserializer as _, IgnoredAny, MapAccess, Visitor},
};
use serde_json::{Map, Value};

const DEPTH_MAX: usize = 20;
/// Those that are the beginning of another come after it.
const OPERATORS: [&str; 8] = ["==", "!=", "<=", ">=", "=", "<", ">", "~"];
/// Operators of other languages, which must not pass as words of a value.
const RESERVED: [&str; 8] = ["not", "in", "is", "like", "contains", "between", "xor", "nor"];
const SYMBOLS: &str = "=!<>~()&|\"'";

/// A parsed query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Filter {
    /// `or`.
    Any(Vec<Self>),
    /// `and`.
    All(Vec<Self>),
    /// A path, with an operator and a value unless it only has to exist.
    Field(String, Option<(&'static str, String)>),
}

struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn error<T>(&self, expected: &str) -> Result<T, String> {
        let place =
            if self.0.is_empty() { "the end".to_owned() } else { format!("\"{:.30}\"", self.0) };
        Err(format!(
            "The search is invalid: expected {expected} at {place}. Write it as in: \
             total > 800 and (city = \"New York\" or items.0.name ~ tea)"
        ))
    }

    fn skip(&mut self, bytes: usize) {
        self.0 = self.0[bytes..].trim_start();
    }

    fn eat(&mut self, symbol: &str) -> bool {
        self.0.starts_with(symbol).then(|| self.skip(symbol.len())).is_some()
    }

    fn peek_word(&self) -> &'a str {
        self.0.split(|c: char| c.is_whitespace() || SYMBOLS.contains(c)).next().unwrap_or_default()
    }

    fn eat_joint(&mut self, word: &str, symbol: &str) -> bool {
        self.eat(symbol)
            || self.peek_word().eq_ignore_ascii_case(word).then(|| self.skip(word.len())).is_some()
    }

    fn word(&mut self) -> Option<&'a str> {
        let word = Some(self.peek_word())
            .filter(|word| !["", "and", "or"].contains(&&*word.to_lowercase()))?;
        self.skip(word.len());
        Some(word)
    }

    fn quoted(&mut self) -> Result<Option<&'a str>, String> {
        let Some(quote) = self.0.chars().next().filter(|c| "\"'".contains(*c)) else {
            return Ok(None);
        };
        let Some((text, _)) = self.0[1..].split_once(quote) else {
            return self.error("a closing quote");
        };
        self.skip(text.len() + 2);
        Ok(Some(text))
    }

    fn any(&mut self, depth: usize) -> Result<Filter, String> {
        let mut any = Vec::new();
        while any.is_empty() || self.eat_joint("or", "||") {
            let mut all = Vec::new();
            while all.is_empty() || self.eat_joint("and", "&&") {
                all.push(self.term(depth)?);
            }
            any.push(Filter::All(all));
        }
        Ok(Filter::Any(any))
    }

    fn term(&mut self, depth: usize) -> Result<Filter, String> {
        if depth < DEPTH_MAX && self.eat("(") {
            let inner = self.any(depth + 1)?;
            return if self.eat(")") { Ok(inner) } else { self.error("and, or, or )") };
        }
        let is_name = |name: &str| {
            !["", "$"].contains(&name)
                && name.chars().all(|c| c.is_alphanumeric() || "_-@$".contains(c))
        };
        let is_path = self.peek_word().split('.').all(is_name);
        let Some(path) = self.quoted()?.or_else(|| is_path.then(|| self.word())?) else {
            return self.error("a field");
        };
        let operator = OPERATORS.into_iter().find(|operator| self.eat(operator));
        Ok(Filter::Field(
            path.to_owned(),
            operator
                .map(|operator| self.value(operator).map(|value| (operator, value.to_owned())))
                .transpose()?,
        ))
    }

    /// Text without quotes may have several words.
    fn value(&mut self, operator: &str) -> Result<&'a str, String> {
        if let Some(text) = self.quoted()? {
            return Ok(text);
        }
        let (start, is_number) = (self.0, number(self.peek_word()).is_some());
        if operator.starts_with(['<', '>']) && !is_number {
            return self.error("a number, or text in quotes");
        } else if self.peek_word().contains(['*', '“', '‘', '„']) || self.word().is_none() {
            return self.error("a value, in straight quotes if it has symbols");
        }
        while !is_number && self.word().is_some() {}

        let value = start[..start.len() - self.0.len()].trim_end();
        let is_operator = |word: &str| word != value && RESERVED.contains(&&*word.to_lowercase());
        if value.split_whitespace().any(is_operator) {
            return Self(start).error("quotes around a value with a word such as not");
        }
        Ok(value)
    }
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|n: &f64| n.is_finite())
}

/// Integers are compared exactly.
fn compare_numbers(a: &str, b: &str) -> Option<Ordering> {
    a.parse::<i128>()
        .ok()
        .zip(b.parse().ok())
        .map(|(a, b)| a.cmp(&b))
        .or_else(|| number(a)?.partial_cmp(&number(b)?))
}

fn holds(found: &Value, operator: &str, wanted: &str) -> bool {
    let text = found.as_str().map_or_else(|| found.to_string(), str::to_owned);
    // Protobuf and decimals have their numbers in strings.
    let order = if number(wanted).is_some() {
        compare_numbers(&text, wanted)
    } else {
        found.as_str().map(|text| text.cmp(wanted))
    };
    let is_equal = text == wanted || (found.is_number() && order == Some(Ordering::Equal));
    match operator {
        "~" => text.to_lowercase().contains(&wanted.to_lowercase()),
        "!=" => !is_equal,
        "<" => order.is_some_and(Ordering::is_lt),
        "<=" => order.is_some_and(Ordering::is_le),
        ">" => order.is_some_and(Ordering::is_gt),
        ">=" => order.is_some_and(Ordering::is_ge),
        _ => is_equal,
    }
}

pub(crate) fn resolve<'a>(json: &'a Value, path: &str) -> Option<&'a Value> {
    json.get(path).or_else(|| {
        path.split('.').try_fold(json, |at, name| match at {
            Value::Array(list) => list.get(name.parse::<usize>().ok()?),
            other => other.get(name),
        })
    })
}

/// A field's name, which is copied only if it has escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// Reads an object, and keeps only the fields that a filter names.
struct Projection<'a>(&'a Filter);

impl<'de> Visitor<'de> for Projection<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let mut kept = Map::new();
        while let Some(Name(name)) = fields.next_key()? {
            if self.0.names_field(&name) {
                kept.insert(name.into_owned(), fields.next_value()?);
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(Value::Object(kept))
    }
}

impl Filter {
    /// # Errors
    /// What was expected, and where.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut parser = Parser(text.trim());
        let filter = parser.any(0)?;
        if parser.0.is_empty() {
            Ok(filter)
        } else {
            parser.error("and, or, or one of = != < <= > >= ~")
        }
    }

    /// `documents` are the key, the value and the headers of one record. A field may be in any.
    #[must_use]
    pub fn matches(&self, documents: &[Value]) -> bool {
        match self {
            Self::Any(all) => all.iter().any(|one| one.matches(documents)),
            Self::All(all) => all.iter().all(|one| one.matches(documents)),
            Self::Field(path, test) => {
                documents.iter().filter_map(|json| resolve(json, path)).any(|found| {
                    test.as_ref().is_none_or(|(operator, wanted)| holds(found, operator, wanted))
                })
            }
        }
    }

    /// As much of a JSON document as the filter needs: skipping a field allocates nothing.
    pub(crate) fn read(&self, bytes: &[u8]) -> serde_json::Result<Value> {
        if !bytes.starts_with(b"{") {
            return serde_json::from_slice(bytes);
        }
        let mut parser = serde_json::Deserializer::from_slice(bytes);
        let kept = parser.deserialize_map(Projection(self))?;
        parser.end().map(|()| kept)
    }

    fn names_field(&self, name: &str) -> bool {
        match self {
            Self::Any(all) | Self::All(all) => all.iter().any(|one| one.names_field(name)),
            Self::Field(path, _) => {
                path.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            }
        }
    }

    /// Whether it may name a part of the record itself, such as `@key`.
    pub(crate) fn names_parts(&self) -> bool {
        match self {
            Self::Any(all) | Self::All(all) => all.iter().any(Self::names_parts),
            Self::Field(path, _) => path.starts_with('@'),
        }
    }

    /// Whether it names anything but those parts.
    pub(crate) fn needs_json(&self) -> bool {
        let is_part =
            |path: &str| ["@key", "@value"].contains(&path) || path.starts_with("@header.");
        !self.paths().iter().all(|path| is_part(path))
    }

    pub(crate) fn paths(&self) -> Vec<String> {
        match self {
            Self::Any(all) | Self::All(all) => all.iter().flat_map(Self::paths).collect(),
            Self::Field(path, _) => vec![path.clone()],
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn comparisons_are_joined_with_and_before_or() {
        let record =
            [json!({ "id": "1000" }), json!({ "total": 900.5, "city": "New York", "no": null })];
        for (query, is_found) in [
            ("total>800", true),
            ("total <= 800", false),
            ("id > 800 AND city = New York", true),
            ("total>1 or total<1 and id=0", true),
            ("(total>1 || total<1) && id=0", false),
            ("city ~ york and city >= 'N'", true),
            ("no = null", true),
            ("no < 1 or city > 1 or other != 1", false),
        ] {
            assert_eq!(Filter::parse(query).unwrap().matches(&record), is_found, "{query}");
        }
    }

    #[test]
    fn what_is_not_understood_is_an_error() {
        for query in [
            "a >",
            "a => 1",
            "a <> 1",
            "a > b",
            "a=1 and",
            "a=1 nd b",
            "a=x,b=2",
            "(a",
            "a)",
            "not a",
            "city = Praha not paid",
            "state = not paid",
            "a in (1)",
            "a[0]=1",
            "$.a",
            ".a",
            "a:1",
            "a='x",
            "a=x*",
            "a > 1,000",
            " ",
            &"(".repeat(999),
        ] {
            assert!(Filter::parse(query).unwrap_err().contains("expected"), "{query}");
        }
    }
}
