//! Whether one Avro schema reads the data of another, by the rules of Java's `SchemaCompatibility`.
//!
//! Unlike in Java, an ambiguous alias matters only in the union branch that is read.

use std::collections::BTreeMap;

use indexmap::IndexMap;

use super::{Field, Id, Kind, Schema, Type, split};
use crate::limits::{Budget, COMPARED_DEPTH_MAX, PROBLEMS_MAX, descend};

/// The path of fields, and what is wrong there.
type Problems = Vec<(String, String)>;

pub(crate) fn compare(
    reader: &Schema,
    writer: &Schema,
    budget: &mut Budget,
) -> Result<Vec<String>, String> {
    let mut comparison = Comparison { reader, writer, budget, records: BTreeMap::new() };
    let describe = |(path, why): (String, String)| match path.strip_prefix('.') {
        Some(path) => format!("field '{path}': {why}"),
        None => why,
    };
    Ok(comparison.types(reader.root, writer.root, 0)?.into_iter().map(describe).collect())
}

fn problem(why: String) -> Problems {
    vec![(String::new(), why)]
}

fn names_match(reader: &Type, writer: &Type) -> bool {
    split(reader.name()).1 == split(writer.name()).1
        || reader.named.as_ref().is_some_and(|named| named.aliases.contains(writer.name()))
}

const fn promotes(writer: &Kind, reader: &Kind) -> bool {
    matches!(
        (writer, reader),
        (Kind::Int, Kind::Long)
            | (Kind::Int | Kind::Long, Kind::Float)
            | (Kind::Int | Kind::Long | Kind::Float, Kind::Double)
            | (Kind::String, Kind::Bytes)
            | (Kind::Bytes, Kind::String)
    )
}

struct Comparison<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    budget: &'a mut Budget,
    /// A pair that is being compared has no problems yet, which ends the recursion.
    records: BTreeMap<(Id, Id), Problems>,
}

impl Comparison<'_> {
    fn types(&mut self, r: Id, w: Id, depth: usize) -> Result<Problems, String> {
        self.budget.spend(1)?;
        let depth = descend(depth, COMPARED_DEPTH_MAX)?;
        let (reader, writer) = (&self.reader.types[r], &self.writer.types[w]);
        let (ours, theirs) = (reader.name(), writer.name());
        Ok(match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                let mut all = Vec::new();
                for branch in branches {
                    all.extend(self.types(r, *branch, depth)?);
                    all.truncate(PROBLEMS_MAX);
                }
                all
            }
            (Kind::Union(branches), _) => self.union(branches, w, depth)?,
            (a, b) if promotes(b, a) => Vec::new(),
            (a, b) if a.name() != b.name() => {
                problem(format!("{theirs} cannot be read as {ours} (TYPE_MISMATCH)"))
            }
            _ if !names_match(reader, writer) => {
                problem(format!("{ours} needs the alias {theirs} (NAME_MISMATCH)"))
            }
            (Kind::Array(r), Kind::Array(w)) | (Kind::Map(r), Kind::Map(w)) => {
                self.types(*r, *w, depth)?
            }
            (Kind::Fixed(a), Kind::Fixed(b)) if a != b => {
                problem(format!("{ours} has {a} bytes instead of {b} (FIXED_SIZE_MISMATCH)"))
            }
            (Kind::Enum { symbols, default: None }, Kind::Enum { symbols: written, .. }) => {
                self.budget.spend(written.len() / 8)?;
                let lacks = |symbol: &String| {
                    let fix = "add it, or a default (MISSING_ENUM_SYMBOLS)";
                    problem(format!("{ours} lacks the symbol {symbol:.80}: {fix}"))
                };
                written.difference(symbols).take(PROBLEMS_MAX).flat_map(lacks).collect()
            }
            (Kind::Record { fields, .. }, Kind::Record { fields: written, .. }) => {
                if let Some(known) = self.records.get(&(r, w)) {
                    return Ok(known.clone());
                }
                self.records.insert((r, w), Vec::new());
                let all = self.fields(fields, written, depth)?;
                self.records.insert((r, w), all.clone());
                all
            }
            _ => Vec::new(),
        })
    }

    fn union(&mut self, branches: &[Id], w: Id, depth: usize) -> Result<Problems, String> {
        self.budget.spend(branches.len() / 8)?;
        let (writer, mut nearest) = (&self.writer.types[w], None);
        for branch in branches {
            let reader = &self.reader.types[*branch];
            if names_match(reader, writer) || promotes(&writer.kind, &reader.kind) {
                match self.types(*branch, w, depth)? {
                    found if found.is_empty() => return Ok(found),
                    found => nearest = Some(found),
                }
            }
        }
        let lacks = || format!("the union lacks {} (MISSING_UNION_BRANCH)", writer.name());
        Ok(nearest.unwrap_or_else(|| problem(lacks())))
    }

    fn fields(
        &mut self,
        fields: &IndexMap<String, Field>,
        written: &IndexMap<String, Field>,
        depth: usize,
    ) -> Result<Problems, String> {
        let mut all = Vec::new();
        for (name, field) in fields {
            self.budget.spend(1 + field.aliases.len())?;
            let names = field.aliases.iter().filter(|alias| *alias != name).chain([name]);
            let mut matches = names.filter_map(|name| written.get(name));
            let found = match (matches.next(), matches.next()) {
                (Some(other), None) => self.types(field.of, other.of, depth)?,
                (Some(_), Some(_)) => problem("its name and aliases match two fields".into()),
                _ if field.default.is_some() => continue,
                _ => problem(
                    "the data lacks it, so it needs a default (READER_FIELD_MISSING_DEFAULT_VALUE)"
                        .into(),
                ),
            };
            self.budget.spend(8 * found.len())?;
            all.extend(found.into_iter().map(|(path, why)| (format!(".{name}{path:.200}"), why)));
            all.truncate(PROBLEMS_MAX);
        }
        Ok(all)
    }
}
