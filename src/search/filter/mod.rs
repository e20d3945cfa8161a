//! The search in JSON: comparisons of fields, joined by `and` and `or`.
//!
//! A query that is misread finds nothing, and that looks like a result. So whatever is not clearly
//! one of its forms is an error, and so is a comparison that fits no value of its field. JSON has no
//! declared types, and enums gain and lose symbols, so only the records can show that:
//! [`Evidence`] collects it.

mod compare;
mod parse;
mod symbols;

use serde::{Deserialize, Serialize};

use self::{
    compare::{Kind, Operator, Test},
    symbols::Symbols,
};
use crate::{
    Decoded,
    fields::{self, Value, Visitor},
    record::Record,
};

/// The symbols of the enum that the schema of a record's key (0) or value (1) has at a path:
/// empty if it declares nothing there, and `None` if it declares another type.
type Enums<'a> = &'a dyn Fn(usize, &str) -> Option<Vec<String>>;

/// A parsed query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter {
    root: Node,
    clauses: Vec<Clause>,
    /// The field of each clause.
    paths: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Node {
    Any(Vec<Self>),
    All(Vec<Self>),
    Clause(usize),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Clause {
    /// As it was typed.
    text: String,
    /// `None` if the field only has to exist.
    test: Option<Test>,
}

/// In this order, `and` is the minimum and `or` the maximum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Truth {
    No,
    /// This clause needs the order of a value of this type.
    Unknown(usize, Kind),
    Yes,
}

impl Node {
    fn evaluate(&self, states: &[State]) -> Truth {
        let evaluate = |node: &Self| node.evaluate(states);
        match self {
            Self::Any(nodes) => nodes.iter().map(evaluate).max().unwrap_or(Truth::No),
            Self::All(nodes) => nodes.iter().map(evaluate).min().unwrap_or(Truth::Yes),
            Self::Clause(index) => states[*index].in_record,
        }
    }
}

/// How well a clause fits the values of its field. The best one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Fit {
    Absent,
    Empty,
    Wrong(Kind),
    Right,
}

/// What the records so far show about each clause of a filter.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Evidence {
    fits: Vec<Fit>,
    symbols: Symbols,
    pub(crate) has_undecoded: bool,
}

#[derive(Clone, Copy)]
struct State {
    in_record: Truth,
    in_part: Truth,
    fit_in_part: Fit,
}

impl State {
    const NEW: Self = Self { in_record: Truth::No, in_part: Truth::No, fit_in_part: Fit::Absent };
}

/// The clauses against one record.
struct Trial<'a> {
    filter: &'a Filter,
    enums: Enums<'a>,
    /// Of the current part.
    column: Option<usize>,
    states: Vec<State>,
    evidence: &'a mut Evidence,
}

impl<'a> Trial<'a> {
    /// The symbol that a clause needs, until the search has seen that it can occur.
    fn doubted_symbol(&self, index: usize) -> Option<&'a str> {
        let wanted = self.filter.clauses[index].test.as_ref()?.symbol()?;
        (!self.evidence.symbols.is_possible(index)).then_some(wanted)
    }

    fn add_evidence(&mut self, index: usize) {
        let state = self.states[index];
        self.evidence.fits[index] = self.evidence.fits[index].max(state.fit_in_part);

        if self.doubted_symbol(index).is_some() && state.fit_in_part > Fit::Empty {
            let path = &self.filter.paths[index];
            let symbols = self.column.and_then(|column| (self.enums)(column, path));
            let is_enum = symbols.is_some_and(|symbols| !symbols.is_empty());
            if !is_enum || state.in_part == Truth::Yes {
                self.evidence.symbols.allow(index);
            }
        }
    }

    /// A schema counts even if its record has no value in the field.
    fn add_schemas(&mut self) {
        for (index, path) in self.filter.paths.iter().enumerate() {
            let Some(wanted) = self.doubted_symbol(index) else { continue };
            for column in [0, 1] {
                match (self.enums)(column, path) {
                    Some(symbols) if symbols.is_empty() => {}
                    Some(symbols) => self.evidence.symbols.add_enum(index, wanted, &symbols),
                    None => self.evidence.symbols.allow(index),
                }
            }
        }
    }
}

impl Visitor for Trial<'_> {
    fn begin_part(&mut self, column: Option<usize>) {
        self.column = column;
    }

    fn visit(&mut self, index: usize, value: Value<'_>) {
        let test = self.filter.clauses[index].test.as_ref();
        let (truth, fit) = match test.map_or(Ok(Some(true)), |test| test.apply(value)) {
            Ok(Some(true)) => (Truth::Yes, Fit::Right),
            Ok(Some(false)) => (Truth::No, Fit::Right),
            Ok(None) => (Truth::No, Fit::Empty),
            Err(kind) if test.is_some_and(|test| test.operator.orders()) => {
                (Truth::Unknown(index, kind), Fit::Wrong(kind))
            }
            // Values of different types have no order, but are certainly not equal.
            Err(kind) => (Truth::No, Fit::Wrong(kind)),
        };

        let state = &mut self.states[index];
        state.in_part = state.in_part.max(truth);
        state.fit_in_part = state.fit_in_part.max(fit);
    }

    fn end_part(&mut self, is_valid: bool) {
        for index in 0..self.states.len() {
            let mut state = self.states[index];
            if is_valid && state.fit_in_part != Fit::Absent {
                let operator = self.filter.clauses[index].test.as_ref().map(|test| test.operator);
                let truth = match (operator, state.in_part) {
                    (Some(Operator::Unequal), Truth::Yes) => Truth::No,
                    (Some(Operator::Unequal), _) => Truth::Yes,
                    (_, truth) => truth,
                };
                state.in_record = state.in_record.max(truth);
                self.add_evidence(index);
            }
            self.states[index] = State { in_record: state.in_record, ..State::NEW };
        }
    }
}

impl Filter {
    /// # Errors
    /// Why it is unknown whether the record matches.
    pub(crate) fn matches(
        &self,
        record: &Record<'_>,
        decoded: &[Decoded; 2],
        short: Option<&[Decoded; 2]>,
        enums: Enums<'_>,
        evidence: &mut Evidence,
    ) -> Result<bool, String> {
        evidence.fits.resize(self.clauses.len(), Fit::Absent);
        let states = vec![State::NEW; self.clauses.len()];
        let mut trial = Trial { filter: self, enums, column: None, states, evidence };
        let read = fields::visit(&self.paths, record, decoded, short, &mut trial);
        trial.add_schemas();

        match self.root.evaluate(&trial.states) {
            Truth::Yes => Ok(true),
            Truth::No => read.map(|()| false),
            Truth::Unknown(index, kind) => Err(self.explain(index, kind)),
        }
    }

    /// The fields that no record had.
    pub(crate) fn unseen(&self, Evidence { fits, .. }: &Evidence) -> Vec<&str> {
        let is_absent = |index| fits.get(index).is_none_or(|fit: &Fit| *fit == Fit::Absent);
        let paths = self.paths.iter().enumerate().filter(|(index, _)| is_absent(*index));
        paths.map(|(_, path)| path.as_str()).collect()
    }

    /// The first comparison that fitted no value of its field.
    pub(crate) fn mistake(&self, Evidence { fits, .. }: &Evidence) -> Option<String> {
        fits.iter().take(self.clauses.len()).enumerate().find_map(|(index, fit)| match fit {
            Fit::Wrong(kind) => Some(self.explain(index, *kind)),
            _ => None,
        })
    }

    /// The first comparison with a symbol that no schema had.
    pub(crate) fn unknown_symbol(&self, evidence: &Evidence) -> Option<String> {
        let (index, list) = evidence.symbols.first_lacking()?;
        let clause = &self.clauses.get(index)?.text;
        let path = &self.paths[index];
        Some(format!(
            "{clause}: {path} is an enum, and has no such symbol in the schemas of the records \
             that were searched. They have {list}"
        ))
    }

    fn explain(&self, index: usize, kind: Kind) -> String {
        let clause = &self.clauses[index].text;
        format!("Cannot compare {clause}: {} is {}", self.paths[index], kind.describe())
    }
}
