//! YAML as a tree that knows its lines. Scalars stay text until a field asks for a type, so `"3"` and
//! `3` are the same, and a password such as `007` keeps its zeros.

use std::{collections::BTreeMap, fmt, rc::Rc, str::FromStr};

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};

use crate::config::load::text::{NOT_TEXT, is_valid};

const DEPTH_MAX: usize = 64;
/// The bytes of a file with its aliases expanded.
const WEIGHT_MAX: usize = 256 << 20;
const NODE_WEIGHT: usize = 32;
/// The annotation of a resource whose names only look like the placeholders of a template.
pub(super) const LITERAL_NAMES: &str = "vltava/literal-names";

/// Where something is declared.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) file: Rc<str>,
    line: usize,
    path: String,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)?;
        if self.path.is_empty() { Ok(()) } else { write!(f, ": {}", self.path) }
    }
}

#[derive(Debug, Clone)]
enum Value {
    Null,
    Text(Rc<str>),
    List(Rc<[Node]>),
    Map(Rc<BTreeMap<String, Node>>),
}

#[derive(Debug, Clone)]
struct Node {
    line: usize,
    value: Value,
}

impl Node {
    fn has_literal_names(&self) -> bool {
        let path = ["metadata", "annotations", LITERAL_NAMES];
        let found = path.into_iter().try_fold(self, |node, key| match &node.value {
            Value::Map(all) => all.get(key),
            _ => None,
        });
        matches!(found, Some(Self { value: Value::Text(text), .. }) if &**text == "true")
    }
}

struct Loader<'a> {
    events: Parser<'a, StrInput<'a>>,
    file: &'a str,
    /// With their weights.
    anchors: BTreeMap<usize, (Value, usize)>,
    weight: usize,
    /// Whether the file has invalid bytes, which only comments may have.
    is_malformed: bool,
}

impl Loader<'_> {
    /// `None` at the end of a list, a mapping or the file.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, String> {
        let file = self.file;
        let mut events = self.events.by_ref().filter(|next| {
            !matches!(
                next,
                Ok((Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd, _))
            )
        });
        let next = events.next().transpose().map_err(|e| {
            let (line, why) = (e.marker().line(), e.info());
            format!("{file}:{line}: invalid YAML: {why}; if this is a template, render it first")
        })?;
        let Some((event, span)) = next else { return Ok(None) };
        let (line, before) = (span.start.line(), self.weight);
        self.weight += NODE_WEIGHT;
        if depth > DEPTH_MAX || self.weight > WEIGHT_MAX {
            return Err(format!(
                "{file}:{line}: a file may have {DEPTH_MAX} levels, and 256 MiB \
                 with its aliases expanded"
            ));
        }
        let (value, anchor) = match event {
            Event::Scalar(.., Some(tag))
                if !tag.is_yaml_core_schema() || tag.suffix == "binary" =>
            {
                return Err(format!(
                    "{file}:{line}: tags are not supported: quote a value that begins with !"
                ));
            }
            Event::Scalar(text, ..) if self.is_malformed && !is_valid(&text) => {
                return Err(format!("{file}:{line}: {NOT_TEXT}"));
            }
            Event::Scalar(text, style, anchor, _) => {
                self.weight += text.len();
                let is_null = style == ScalarStyle::Plain
                    && ["", "~", "null", "Null", "NULL"].contains(&&*text);
                (if is_null { Value::Null } else { Value::Text(text.into()) }, anchor)
            }
            Event::Alias(id) => {
                let (value, weight) = self
                    .anchors
                    .get(&id)
                    .ok_or_else(|| format!("{file}:{line}: an anchor must not contain itself"))?;
                self.weight += weight;
                (value.clone(), 0)
            }
            Event::SequenceStart(anchor, _) => (Value::List(self.list(depth + 1)?.into()), anchor),
            Event::MappingStart(anchor, _) => (Value::Map(self.mapping(depth + 1)?.into()), anchor),
            _ => return Ok(None),
        };
        if anchor != 0 {
            self.anchors.insert(anchor, (value.clone(), self.weight - before));
        }
        Ok(Some(Node { line, value }))
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Node>, String> {
        std::iter::from_fn(|| self.node(depth).transpose()).collect()
    }

    fn mapping(&mut self, depth: usize) -> Result<BTreeMap<String, Node>, String> {
        let (mut all, file) = (BTreeMap::new(), self.file);
        while let Some(Node { line, value: key }) = self.node(depth)? {
            let (Value::Text(key), Some(Node { value, .. })) = (key, self.node(depth)?) else {
                return Err(format!(
                    "{file}:{line}: a key must be text; if this is a template, render it first"
                ));
            };
            if let Some(first) = all.insert(key.to_string(), Node { line, value }) {
                return Err(format!(
                    "{file}:{line}: {key}: line {} has this key too; is a --- missing?",
                    first.line
                ));
            }
        }
        let merged = match all.remove("<<") {
            Some(Node { value: Value::List(several), .. }) => several.to_vec(),
            one => one.into_iter().collect(),
        };
        for Node { line, value } in merged {
            let Value::Map(more) = value else {
                return Err(format!("{file}:{line}: <<: must be a mapping"));
            };
            for (key, node) in more.iter() {
                all.entry(key.clone()).or_insert_with(|| node.clone());
            }
        }
        Ok(all)
    }
}

/// The documents of a file that are not empty.
pub(super) fn documents(file: &str, text: &str) -> Result<Vec<Field>, String> {
    // The parser would take it for the end of the file.
    if let Some(line) = text.lines().position(|line| line.contains('\0')) {
        return Err(format!(
            "{file}:{}: invalid YAML: it has a zero byte; save the file as UTF-8",
            line + 1
        ));
    }
    // Files that were concatenated each have their byte order mark.
    let text = text.replace("\n\u{feff}", "\n");
    let mut loader = Loader {
        events: Parser::new_from_str(&text),
        file,
        anchors: BTreeMap::new(),
        weight: 0,
        is_malformed: !is_valid(&text),
    };
    let root = Field {
        place: Place { file: file.into(), ..Place::default() },
        value: Value::Null,
        has_literal_names: false,
    };
    Ok(loader.list(0)?.iter().filter_map(|node| root.child(String::new(), node).given()).collect())
}

/// A value, or the absence of one. Its errors begin with its place.
#[derive(Debug, Clone)]
pub(super) struct Field {
    pub(super) place: Place,
    value: Value,
    /// Whether it is in a resource with [`LITERAL_NAMES`].
    has_literal_names: bool,
}

impl Field {
    fn child(&self, path: String, node: &Node) -> Self {
        Self {
            place: Place { file: Rc::clone(&self.place.file), line: node.line, path },
            value: node.value.clone(),
            has_literal_names: self.has_literal_names || node.has_literal_names(),
        }
    }

    pub(super) fn error(&self, rule: impl fmt::Display) -> String {
        format!("{}: {rule}", self.place)
    }

    pub(super) fn given(self) -> Option<Self> {
        (!matches!(self.value, Value::Null)).then_some(self)
    }

    pub(super) fn get(&self, key: &str) -> Self {
        let path = if self.place.path.is_empty() {
            key.to_owned()
        } else {
            format!("{}.{key}", self.place.path)
        };
        let found = if let Value::Map(all) = &self.value { all.get(key) } else { None };
        self.child(path, found.unwrap_or(&Node { line: self.place.line, value: Value::Null }))
    }

    /// What `read` makes of `key`, if that is there.
    pub(super) fn optional<T>(
        &self,
        key: &str,
        read: impl FnOnce(&Self) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        self.get(key).given().as_ref().map(read).transpose()
    }

    pub(super) fn entries(&self) -> Result<Vec<(String, Self)>, String> {
        match &self.value {
            Value::Null => Ok(Vec::new()),
            Value::Map(all) => Ok(all.keys().map(|key| (key.clone(), self.get(key))).collect()),
            _ => Err(self.error("must be a mapping of `key: value`")),
        }
    }

    /// A mapping without other keys than `known`. One that begins with `x-` may hold anchors.
    pub(super) fn only(self, known: &[&str]) -> Result<Self, String> {
        match self
            .entries()?
            .iter()
            .find(|(key, _)| !known.contains(&&**key) && !key.starts_with("x-"))
        {
            Some((_, field)) => {
                Err(field.error(format!("unknown field; expected one of {}", known.join(", "))))
            }
            None => Ok(self),
        }
    }

    /// A single value counts as a list of one.
    pub(super) fn items(&self) -> Vec<Self> {
        let Value::List(all) = &self.value else {
            return self.clone().given().into_iter().collect();
        };
        all.iter()
            .enumerate()
            .map(|(at, node)| self.child(format!("{}[{at}]", self.place.path), node))
            .collect()
    }

    pub(super) fn text(&self) -> Result<String, String> {
        match &self.value {
            Value::Text(text) => Ok(text.to_string()),
            Value::Null => Err(self.error("needs a value")),
            _ => Err(self.error("must be a single value")),
        }
    }

    pub(super) fn name(&self) -> Result<String, String> {
        let name = self.text()?;
        let is_template = has_placeholder(&name) && !self.has_literal_names;
        if name.is_empty() || name.len() > 10_000 || is_template {
            return Err(self.error(format!(
                "\"{name:.100}\" must have 1 to 10,000 bytes, and no placeholder of a template"
            )));
        }
        Ok(name)
    }

    pub(super) fn positive<T: FromStr + Default + PartialOrd>(&self) -> Result<T, String> {
        let text = self.text()?;
        let number = text.trim().parse().ok().filter(|number| *number > T::default());
        number.ok_or_else(|| {
            let kind = match std::any::type_name::<T>() {
                "f64" => String::new(),
                _ => format!(": a whole one of {} bits", 8 * size_of::<T>()),
            };
            self.error(format!("{text} must be a positive number{kind}"))
        })
    }

    pub(super) fn one_of<T: Copy>(&self, all: &[(&str, T)]) -> Result<T, String> {
        let text = self.text()?;
        let found = all.iter().find(|(name, _)| name.eq_ignore_ascii_case(&text));
        let names = || all.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        found
            .map(|(_, value)| *value)
            .ok_or_else(|| self.error(format!("{text} must be one of {}", names())))
    }
}

pub(super) fn has_placeholder(text: &str) -> bool {
    text.contains("${") || text.contains("{{")
}

/// The documents of an export as JSON values.
pub(super) fn to_json(text: &str) -> Result<Vec<serde_json::Value>, String> {
    json_items(&mut Parser::new_from_str(text))
}

/// The values up to the end of a list, a mapping or the text.
fn json_items<'a>(events: &mut Parser<'a, StrInput<'a>>) -> Result<Vec<serde_json::Value>, String> {
    let mut items = Vec::new();
    while let Some((event, _)) = events.next().transpose().map_err(|e| e.to_string())? {
        items.push(match event {
            // `quoted` leaves no text plain that looks like a number.
            Event::Scalar(text, ScalarStyle::Plain, ..) => {
                text.parse().map_or_else(|_| text.into(), serde_json::Value::Number)
            }
            Event::Scalar(text, ..) => text.into(),
            Event::SequenceStart(..) => json_items(events)?.into(),
            Event::MappingStart(..) => {
                let flat = json_items(events)?;
                let pairs = flat.as_chunks::<2>().0.iter();
                pairs
                    .map(|[key, value]| (key.as_str().unwrap_or_default(), value.clone()))
                    .collect()
            }
            Event::SequenceEnd | Event::MappingEnd | Event::StreamEnd => break,
            _ => continue,
        });
    }
    Ok(items)
}

/// `text` as a scalar that every YAML parser reads as this text.
pub(super) fn quoted(text: &str) -> String {
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if is_word
        && !["y", "n", "yes", "no", "on", "off", "true", "false", "null"]
            .contains(&&*text.to_lowercase())
    {
        return text.to_owned();
    }
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        c if is_special(c) => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

fn is_special(c: char) -> bool {
    c.is_control() || "\u{2028}\u{2029}\u{feff}\u{fffd}\u{fffe}\u{ffff}".contains(c)
}

/// Lines of text, without the blanks around them.
pub(super) fn block(text: &str, indent: &str) -> String {
    if text.contains(|c| c != '\n' && is_special(c)) {
        return quoted(text.trim());
    }
    text.trim().lines().fold("|".to_owned(), |out, line| out + "\n" + indent + line)
}
