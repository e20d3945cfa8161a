//! The search in JSON: comparisons of fields, joined by `and` and `or`.
//!
//! A query that is misread finds nothing, and that looks like an answer. So whatever is not clearly
//! one of its forms is an error, and so is a comparison that fits no value of its field. JSON has no
//! declared types, and enums gain and lose symbols, so only the records can show that:
//! [`Evidence`] collects it.

mod compare;
mod parse;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use self::compare::{Kind, Operator, Test};
use crate::{
    Decoded,
    fields::{self, Value, Visitor},
    record::Record,
};

/// For how many clauses the evidence lists symbols, and in how many characters. It travels in URLs.
const LISTS_MAX: usize = 4;
const LIST_CHARS_MAX: usize = 120;

/// The symbols of the enum that the key (0) or the value (1) of a record has at a path.
type Symbols<'a> = &'a dyn Fn(usize, &str) -> Option<Vec<String>>;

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
    /// By clause: what its enum has instead of the wanted symbol.
    lists: BTreeMap<usize, String>,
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
    symbols: Symbols<'a>,
    /// Of the current part.
    column: Option<usize>,
    states: Vec<State>,
    evidence: &'a mut Evidence,
}

impl Trial<'_> {
    /// The symbols of a clause's enum in the current part, if the wanted one is not among them.
    fn other_symbols(&self, index: usize) -> Option<Vec<String>> {
        let state = self.states[index];
        // A valid search asks the schema only once.
        let is_settled = self.evidence.fits[index] == Fit::Right || state.in_part == Truth::Yes;
        if is_settled || state.fit_in_part != Fit::Right {
            return None;
        }

        let wanted = self.filter.clauses[index].test.as_ref()?.symbol()?;
        let symbols = (self.symbols)(self.column?, &self.filter.paths[index])?;
        symbols.iter().all(|symbol| symbol != wanted).then_some(symbols)
    }

    fn add_evidence(&mut self, index: usize) {
        let mut fit = self.states[index].fit_in_part;
        if let Some(symbols) = self.other_symbols(index) {
            fit = Fit::Wrong(Kind::Enum);
            if self.evidence.lists.len() < LISTS_MAX {
                self.evidence.lists.entry(index).or_insert_with(|| {
                    let all = symbols.join(", ");
                    let more = if all.len() > LIST_CHARS_MAX { "…" } else { "" };
                    format!("{all:.LIST_CHARS_MAX$}{more}")
                });
            }
        }
        self.evidence.fits[index] = self.evidence.fits[index].max(fit);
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
        symbols: Symbols<'_>,
        evidence: &mut Evidence,
    ) -> Result<bool, String> {
        evidence.fits.resize(self.clauses.len(), Fit::Absent);
        let states = vec![State::NEW; self.clauses.len()];
        let mut trial = Trial { filter: self, symbols, column: None, states, evidence };
        let read = fields::visit(&self.paths, record, decoded, short, &mut trial);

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
    pub(crate) fn mistake(
        &self,
        Evidence { fits, lists }: &Evidence,
        checks_symbols: bool,
    ) -> Option<String> {
        fits.iter().take(self.clauses.len()).enumerate().find_map(|(index, fit)| match fit {
            Fit::Wrong(Kind::Enum) if !checks_symbols => None,
            Fit::Wrong(Kind::Enum) if let Some(list) = lists.get(&index) => {
                Some(format!("{}: {list}", self.explain(index, Kind::Enum)))
            }
            Fit::Wrong(kind) => Some(self.explain(index, *kind)),
            _ => None,
        })
    }

    fn explain(&self, index: usize, kind: Kind) -> String {
        let clause = &self.clauses[index].text;
        format!("Cannot compare {clause}: {} is {}", self.paths[index], kind.describe())
    }
}
