//! JSON Schema, drafts 4 to 2020-12. All drafts become one graph of [`Rules`], in which a `$ref` is an
//! edge like a member of `allOf`.
//!
//! `format` is an annotation. `unevaluatedProperties` and `unevaluatedItems` are compared but not
//! validated, and dynamic references resolve statically.
//!
//! A schema has the keywords of the draft that its `$schema` names, or else those of all drafts.
//!
//! Not a validator crate: compatibility checks compare this graph, and validation shares it so that
//! both read a schema alike, within a step budget.

mod compare;
mod parse;
mod patterns;
mod validate;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use compare::compare;

use crate::{limits::Budget, node::Node, output::Written};

/// An index into [`Schema::rules`].
type Id = usize;
/// The rules that accept everything.
const ANY: Id = 0;

/// Sets of types. `number` is `INTEGER | FRACTION`.
type Types = u8;
const NULL: Types = 1;
const BOOLEAN: Types = 2;
const INTEGER: Types = 4;
const FRACTION: Types = 8;
const STRING: Types = 16;
const ARRAY: Types = 32;
const OBJECT: Types = 64;
const ALL: Types = 127;
const TYPES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("integer", INTEGER),
    ("number", INTEGER | FRACTION),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

#[derive(Debug)]
pub(crate) struct Schema {
    document: Node,
    rules: Vec<Rules>,
    root: Id,
    patterns: patterns::Patterns,
    has_unevaluated: bool,
    /// The first invalid keyword, which is ignored.
    defect: Option<String>,
}

/// What a value must satisfy.
#[derive(Debug, Default)]
struct Rules {
    excluded: Types,
    /// `enum` and `const`, by their fingerprints.
    values: Option<BTreeMap<String, Node>>,
    bounds: Vec<Bound>,
    multiple_of: Option<f64>,
    pattern: Option<String>,
    has_unique_items: bool,
    prefix_items: Vec<Id>,
    items: Id,
    properties: BTreeMap<String, Id>,
    pattern_properties: BTreeMap<String, Id>,
    additional_properties: Id,
    property_names: Id,
    required: BTreeSet<String>,
    /// What an object with that property must satisfy.
    dependencies: Vec<(String, Id)>,
    has_default: bool,
    /// Whether `additionalProperties` and `items` are stated, which leaves nothing unevaluated.
    evaluates_rest: [bool; 2],
    all_of: Vec<Id>,
    /// The branches of `anyOf`, and with `true` of `oneOf`.
    choices: Vec<(Vec<Id>, bool)>,
    /// `not`, `if`, `contains` and their like: these may not change between versions.
    special: BTreeMap<&'static str, Id>,
    /// `minContains` and `maxContains`.
    contained: [Option<usize>; 2],
}

impl Rules {
    fn has_unevaluated(&self) -> bool {
        self.special.keys().any(|keyword| keyword.starts_with("unevaluated"))
    }

    /// The other rules that may apply to the same value.
    fn parts(&self) -> impl Iterator<Item = Id> {
        let branches = self.choices.iter().flat_map(|(branches, _)| branches);
        let dependent = self.dependencies.iter().map(|(_, id)| id);
        self.all_of.iter().chain(branches).chain(dependent).chain(self.special.values()).copied()
    }
}

/// On a number, or on the size of a string, an array or an object.
#[derive(Debug, Clone, Copy)]
struct Bound {
    keyword: &'static str,
    of: Types,
    value: Number,
    is_upper: bool,
    is_exclusive: bool,
}

/// The nearest `f64`, and for an integer how far that is off: bounds of 64-bit integers are exact.
#[derive(Debug, Clone, Copy, Default, PartialEq, PartialOrd)]
struct Number(f64, i128);

impl std::str::FromStr for Number {
    type Err = std::num::ParseFloatError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let nearest: f64 = text.parse()?;
        Ok(Self(nearest, text.parse().map_or(0, |exact: i128| exact - nearest as i128)))
    }
}

impl std::fmt::Display for Number {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.1 == 0 { self.0.fmt(f) } else { (self.0 as i128 + self.1).fmt(f) }
    }
}

impl Bound {
    fn allows(&self, value: Number) -> bool {
        if value == self.value { !self.is_exclusive } else { (value < self.value) == self.is_upper }
    }
}

fn is_multiple(value: f64, of: f64) -> bool {
    // 0.3 is meant as a multiple of 0.1.
    let quotient = value / of;
    (quotient - quotient.round()).abs() <= quotient.abs() * 4.0 * f64::EPSILON
}

fn type_of(value: &Node) -> Types {
    match value {
        Node::Null => NULL,
        Node::Bool(_) => BOOLEAN,
        Node::Number(_) if value.number::<f64>().is_some_and(|n| n.fract() == 0.0) => INTEGER,
        Node::Number(_) => FRACTION,
        Node::String(_) => STRING,
        Node::Array(_) => ARRAY,
        Node::Object(_) => OBJECT,
    }
}

fn type_name(types: Types) -> &'static str {
    TYPES.iter().find(|(_, bits)| bits & types != 0).map_or("none", |(name, _)| name)
}

impl Schema {
    pub(crate) fn check_strictly(&self) -> Written {
        let unusable = || self.patterns.values().find_map(|pattern| pattern.as_ref().err());
        self.defect.as_ref().or_else(unusable).cloned().map_or(Ok(()), Err)
    }

    pub(crate) fn print(&self, is_normalized: bool) -> String {
        match is_normalized {
            true => self.document.clone().sorted().to_string(),
            false => self.document.to_string(),
        }
    }

    pub(crate) fn title(&self) -> Option<String> {
        self.document.text("title").map(Into::into)
    }

    pub(crate) fn check(&self, payload: &[u8]) -> Written {
        let budget = &mut Budget::for_record(payload.len());
        self.violation(self.root, &Node::with_unique_keys(payload)?, budget, 0)?.map_or(Ok(()), Err)
    }

    fn matches(&self, pattern: &str, text: &str, budget: &mut Budget) -> Result<bool, String> {
        budget.spend(1 + text.len() / 8)?;
        let found = self.patterns[pattern].as_ref().map_err(String::clone)?;
        found.is_match(text).map_err(|e| format!("the pattern {pattern}: {e}"))
    }

    /// What the property `name` must satisfy under `rules`.
    fn rules_of(&self, rules: &Rules, name: &str, budget: &mut Budget) -> Result<Vec<Id>, String> {
        let mut all: Vec<_> = rules.properties.get(name).copied().into_iter().collect();
        for (pattern, id) in &rules.pattern_properties {
            all.extend(self.matches(pattern, name, budget)?.then_some(*id));
        }
        Ok(if all.is_empty() { vec![rules.additional_properties] } else { all })
    }
}
