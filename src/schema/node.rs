//! A JSON document that keeps the order of its keys and the text of its numbers, which are part of a
//! schema's identity. `serde_json` can do so only by features that change it for the whole program.

use std::fmt::{self, Write as _};

use indexmap::IndexMap;

use crate::limits::{DEPTH_MAX, descend};

pub(crate) type Object = IndexMap<String, Node>;

#[derive(Debug, Clone)]
pub(crate) enum Node {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Self>),
    Object(Box<Object>),
}

impl Node {
    /// A schema, which may have a byte order mark and, as for Avro in Java, comments.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        Parser::run(text.trim_start_matches('\u{feff}'), Dialect::Schema)
    }

    /// A record.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        Parser::run(utf8(bytes)?, Dialect::Record)
    }

    /// A record to validate. Readers differ in which of two equal keys they take.
    pub(crate) fn with_unique_keys(bytes: &[u8]) -> Result<Self, String> {
        Parser::run(utf8(bytes)?, Dialect::UniqueKeys)
    }

    pub(crate) fn as_object(&self) -> Option<&Object> {
        if let Self::Object(object) = self { Some(object) } else { None }
    }

    pub(crate) fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(crate) fn number<T: std::str::FromStr>(&self) -> Option<T> {
        if let Self::Number(text) = self { text.parse().ok() } else { None }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.as_object()?.get(key)
    }

    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    /// Calls `change` for this node and all in it.
    pub(crate) fn visit(&mut self, change: &mut impl FnMut(&mut Self)) {
        change(self);
        match self {
            Self::Array(items) => items.iter_mut().for_each(|item| item.visit(change)),
            Self::Object(object) => object.values_mut().for_each(|value| value.visit(change)),
            _ => {}
        }
    }

    pub(crate) fn sorted(mut self) -> Self {
        self.visit(&mut |node| {
            if let Self::Object(object) = node {
                object.sort_keys();
            }
        });
        self
    }

    /// Equal for equal values, whatever the order of their keys and the spelling of their numbers.
    pub(crate) fn fingerprint(&self) -> String {
        let mut copy = self.clone().sorted();
        copy.visit(&mut |node| {
            if let (None | Some(0), Some(value)) = (node.number::<i128>(), node.number::<f64>()) {
                *node = Self::Number((value + 0.0).to_string());
            }
        });
        copy.to_string()
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, level: usize) -> fmt::Result {
        let line = |f: &mut fmt::Formatter<'_>, has_comma: bool, level: usize| {
            f.write_str(if has_comma { "," } else { "" })?;
            if f.alternate() { write!(f, "\n{:1$}", "", 2 * level.min(20)) } else { Ok(()) }
        };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(text) => f.write_str(text),
            Self::String(text) => quote(text, f),
            Self::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    line(f, index > 0, level + 1)?;
                    item.write(f, level + 1)?;
                }
                line(f, false, level)?;
                f.write_char(']')
            }
            Self::Object(object) => {
                f.write_char('{')?;
                for (index, (key, value)) in object.iter().enumerate() {
                    line(f, index > 0, level + 1)?;
                    quote(key, f)?;
                    f.write_str(if f.alternate() { ": " } else { ":" })?;
                    value.write(f, level + 1)?;
                }
                line(f, false, level)?;
                f.write_char('}')
            }
        }
    }
}

impl From<&str> for Node {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

/// Compact, or indented with `{:#}`.
impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, 0)
    }
}

/// As Jackson does, whose escapes are in upper case.
fn quote(text: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => write!(f, "{}", c.escape_default()),
            '\u{8}' => f.write_str("\\b"),
            '\u{c}' => f.write_str("\\f"),
            ..' ' => write!(f, "\\u{:04X}", u32::from(c)),
            _ => f.write_char(c),
        }?;
    }
    f.write_char('"')
}

fn utf8(bytes: &[u8]) -> Result<&str, String> {
    str::from_utf8(bytes).map_err(|e| format!("invalid JSON: {e}"))
}

#[derive(PartialEq, Eq)]
enum Dialect {
    Schema,
    Record,
    UniqueKeys,
}

struct Parser<'a> {
    rest: &'a str,
    dialect: Dialect,
}

impl<'a> Parser<'a> {
    fn run(text: &'a str, dialect: Dialect) -> Result<Node, String> {
        let mut parser = Self { rest: text, dialect };
        let parsed = parser.value(0).and_then(|node| {
            parser.skip_space();
            if parser.rest.is_empty() { Ok(node) } else { Err("text follows the value".into()) }
        });
        parsed.map_err(|why| {
            let lines = text[..text.len() - parser.rest.len()].split('\n');
            let (line, last) = lines.enumerate().last().unwrap_or_default();
            format!("invalid JSON at line {}, column {}: {why}", line + 1, last.chars().count() + 1)
        })
    }

    fn skip_space(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
            let end = match self.rest.get(..2).filter(|_| self.dialect == Dialect::Schema) {
                Some("//") => "\n",
                Some("/*") => "*/",
                _ => return,
            };
            self.rest = self.rest[2..].split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    fn eat(&mut self, token: &str) -> bool {
        self.skip_space();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    /// Whether another element follows before `close`.
    fn has_next(&mut self, close: &str, is_first: bool) -> Result<bool, String> {
        if self.eat(close) {
            return Ok(false);
        }
        if is_first || self.eat(",") { Ok(true) } else { Err(format!("expected , or {close}")) }
    }

    fn value(&mut self, depth: usize) -> Result<Node, String> {
        let depth = descend(depth, DEPTH_MAX)?;
        if self.eat("[") {
            let mut items = Vec::new();
            while self.has_next("]", items.is_empty())? {
                items.push(self.value(depth)?);
            }
            return Ok(Node::Array(items));
        }
        if self.eat("{") {
            let mut object = Box::<Object>::default();
            while self.has_next("}", object.is_empty())? {
                let key = self.string()?;
                if self.dialect == Dialect::UniqueKeys && object.contains_key(&key) {
                    return Err(format!("the key \"{key:.100}\" occurs twice"));
                }
                if !self.eat(":") {
                    return Err("expected :".into());
                }
                object.insert(key, self.value(depth)?);
            }
            return Ok(Node::Object(object));
        }
        if self.rest.starts_with('"') { self.string().map(Node::String) } else { self.word() }
    }

    fn word(&mut self) -> Result<Node, String> {
        let is_inside = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
        let rest = self.rest.trim_start_matches(is_inside);
        let node = match &self.rest[..self.rest.len() - rest.len()] {
            "null" => Node::Null,
            "true" => Node::Bool(true),
            "false" => Node::Bool(false),
            word if is_number(word) => Node::Number(word.to_owned()),
            _ => return Err("expected a value".into()),
        };
        self.rest = rest;
        Ok(node)
    }

    fn string(&mut self) -> Result<String, String> {
        self.skip_space();
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let text = strings.next().and_then(Result::ok).ok_or("expected a valid string")?;
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(text)
    }
}

fn is_number(word: &str) -> bool {
    let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let word = word.strip_prefix('-').unwrap_or(word);
    let (mantissa, exponent) = word.split_once(['e', 'E']).unwrap_or((word, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    [whole, fraction, exponent].into_iter().all(are_digits)
        && (whole == "0" || !whole.starts_with('0'))
}
