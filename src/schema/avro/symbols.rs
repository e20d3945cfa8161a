//! Finds the enum at a path into the JSON that `decode` writes.

use std::collections::BTreeSet;

use super::{Id, Kind, Schema};
use crate::is_index;

impl Schema {
    pub(crate) fn symbols_at(&self, steps: &[&str]) -> Option<Vec<String>> {
        let mut types = vec![self.root];
        for step in steps {
            let enter = |kind: &Kind| match kind {
                Kind::Record { fields, .. } => fields.get(*step).map(|field| field.of),
                Kind::Array(of) | Kind::Map(of) => Some(*of),
                _ => None,
            };
            types = self.branches(types, !is_index(step)).into_iter().filter_map(enter).collect();
        }

        let mut all = Vec::new();
        for kind in self.branches(types, true) {
            match kind {
                Kind::Enum { symbols, .. } => all.extend(symbols.iter().cloned()),
                Kind::Null => {}
                _ => return None,
            }
        }
        Some(all)
    }

    /// `types` with the branches of unions in their place, and optionally the elements of arrays.
    fn branches(&self, mut types: Vec<Id>, enters_arrays: bool) -> Vec<&Kind> {
        let mut seen = BTreeSet::new();
        let mut kinds = Vec::new();
        while let Some(id) = types.pop() {
            match &self.types[id].kind {
                _ if !seen.insert(id) => {}
                Kind::Union(branches) => types.extend(branches),
                Kind::Array(of) if enters_arrays => types.push(*of),
                kind => kinds.push(kind),
            }
        }
        kinds
    }
}
