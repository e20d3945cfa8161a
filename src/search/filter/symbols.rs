//! What the schemas of the searched records show about the enum symbols in a query.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// For how many clauses symbols are listed, and in how many bytes each. The lists travel in URLs.
const LISTS_MAX: usize = 4;
const LIST_BYTES_MAX: usize = 120;
/// The quotes and the comma of a symbol.
const ENTRY_BYTES: usize = 3;
const MORE: &str = "…";

/// Clauses are named by their index. None is in both fields.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Symbols {
    /// A schema has the symbol, or the field holds something other than an enum.
    possible: BTreeSet<usize>,
    /// What the versions of the enum have instead.
    lacking: BTreeMap<usize, Vec<String>>,
}

impl Symbols {
    pub(super) fn is_possible(&self, clause: usize) -> bool {
        self.possible.contains(&clause)
    }

    pub(super) fn allow(&mut self, clause: usize) {
        self.possible.insert(clause);
        self.lacking.remove(&clause);
    }

    pub(super) fn add_enum(&mut self, clause: usize, wanted: &str, symbols: &[String]) {
        if self.is_possible(clause) || symbols.iter().any(|symbol| symbol == wanted) {
            return self.allow(clause);
        }

        let has_room = self.lacking.range(..clause).count() < LISTS_MAX;
        let list = self.lacking.entry(clause).or_default();
        for symbol in symbols {
            if list.contains(symbol) || list.last().is_some_and(|last| last == MORE) {
                continue;
            }
            let used: usize = list.iter().chain([symbol]).map(|s| s.len() + ENTRY_BYTES).sum();
            let fits = has_room && used <= LIST_BYTES_MAX;
            list.push(if fits { symbol.clone() } else { MORE.to_owned() });
        }
    }

    /// A clause whose symbol no schema had, and the symbols that they have.
    pub(super) fn first_lacking(&self) -> Option<(usize, String)> {
        self.lacking.first_key_value().map(|(clause, list)| (*clause, list.join(", ")))
    }
}
