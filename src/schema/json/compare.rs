//! Whether one JSON schema accepts all that another allows.
//!
//! The problem is too hard in general, so what cannot be proved keyword by keyword is incompatible.
//! Two changes pass as in Confluent's registry, although validation can then fail: a new required
//! property with a default, and a `oneOf` whose branches come to overlap. Neither passes under
//! `not`, `if`, `contains` and similar keywords.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::replace,
};

use super::{
    ALL, ANY, ARRAY, Bound, FRACTION, INTEGER, Id, Number, OBJECT, Rules, STRING, Schema, Types,
    is_multiple, type_name, type_of,
};
use crate::limits::{Budget, COMPARED_DEPTH_MAX, PROBLEMS_MAX, descend};

/// The path of properties, and what is wrong there.
type Problems = Vec<(String, String)>;
type Compared = Result<Problems, String>;

pub(crate) fn compare(
    reader: &Schema,
    writer: &Schema,
    is_lenient: bool,
    budget: &mut Budget,
) -> Result<Vec<String>, String> {
    let (known, order) = Default::default();
    let mut comparison = Comparison {
        reader,
        writer,
        is_swapped: false,
        is_exact: false,
        is_lenient,
        budget,
        depth: 0,
        known,
        order,
    };
    let describe = |(path, why): (String, String)| match path.strip_prefix('.') {
        Some(path) => format!("property '{path}': {why}"),
        None => why,
    };
    let problems = comparison.covers(reader.root, Data::of([writer.root]))?;
    Ok(problems.into_iter().map(describe).collect())
}

/// The values that satisfy all of some rules of the writer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Data {
    ids: BTreeSet<Id>,
    types: Types,
}

impl Data {
    fn of(ids: impl IntoIterator<Item = Id>) -> Self {
        Self { ids: ids.into_iter().chain([ANY]).collect(), types: ALL }
    }

    fn and(&self, ids: impl IntoIterator<Item = Id>) -> Self {
        Self { ids: self.ids.iter().copied().chain(ids).collect(), ..*self }
    }
}

fn problem(why: impl Into<String>) -> Problems {
    vec![(String::new(), why.into())]
}

fn under(name: &str, problems: Problems) -> impl Iterator<Item = (String, String)> {
    problems.into_iter().map(move |(path, why)| (format!(".{name:.100}{path:.200}"), why))
}

type ComparisonKey = (bool, bool, Id, Data);

struct Comparison<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    is_swapped: bool,
    /// Without Confluent's two exceptions: under `not` or `if` they would let other changes pass.
    is_exact: bool,
    is_lenient: bool,
    budget: &'a mut Budget,
    depth: usize,
    /// An open comparison has no problems yet, which ends the recursion.
    known: BTreeMap<ComparisonKey, Problems>,
    /// The comparisons without problems. Each may rest on an earlier one that is still open.
    order: Vec<ComparisonKey>,
}

impl<'a> Comparison<'a> {
    fn covers(&mut self, id: Id, mut data: Data) -> Compared {
        let mut open: Vec<_> = data.ids.iter().copied().collect();
        while let Some(rules) = open.pop().map(|id| &self.writer.rules[id]) {
            self.budget.spend(2 + rules.all_of.len())?;
            data.types &= !rules.excluded;
            open.extend(rules.all_of.iter().filter(|id| data.ids.insert(**id)));
        }
        if id == ANY || data.types == 0 {
            return Ok(Vec::new());
        }
        let comparison = (self.is_swapped, self.is_exact, id, data.clone());
        let earlier = self.order.len();
        if let Some(known) = self.known.get(&comparison) {
            return Ok(known.clone());
        }
        self.known.insert(comparison.clone(), Vec::new());
        self.order.push(comparison.clone());
        self.depth = descend(self.depth, COMPARED_DEPTH_MAX)?;
        let mut problems = self.by_cases(id, &data)?;
        self.depth -= 1;
        if !problems.is_empty() {
            self.budget.spend(problems.len())?;
            problems.dedup();
            problems.truncate(PROBLEMS_MAX);
            self.order.drain(earlier..).for_each(|comparison| _ = self.known.remove(&comparison));
            self.known.insert(comparison, problems.clone());
        }
        Ok(problems)
    }

    /// Tries each listed value, or each branch of the writer.
    fn by_cases(&mut self, id: Id, data: &Data) -> Compared {
        let written: Vec<&'a Rules> = data.ids.iter().map(|id| &self.writer.rules[*id]).collect();
        let mut all = Vec::new();
        if let Some(values) = written.iter().find_map(|rules| rules.values.as_ref())
            // Validation ignores `unevaluated*`.
            && (!self.reader.has_unevaluated || values.values().all(|v| type_of(v) < ARRAY))
        {
            for (text, value) in values.iter().filter(|(_, v)| type_of(v) & data.types != 0) {
                let mut why = self.reader.violation(id, value, self.budget, 0)?;
                for own in &data.ids {
                    if why.is_some()
                        && self.writer.violation(*own, value, self.budget, 0)?.is_some()
                    {
                        why = None;
                    }
                }
                let why = why.map(|why| format!("{text:.100} is rejected: {why} (ENUM_NARROWED)"));
                all.extend(why.into_iter().flat_map(problem));
            }
            return Ok(all);
        }
        let mut choices = written.iter().flat_map(|rules| &rules.choices);
        let open = choices.find(|(branches, _)| !branches.iter().any(|id| data.ids.contains(id)));
        let Some((branches, _)) = open else { return self.by_keywords(id, data, &written) };
        for branch in branches {
            all.extend(self.covers(id, data.and([*branch]))?);
        }
        Ok(all)
    }

    fn by_keywords(&mut self, id: Id, data: &Data, written: &[&Rules]) -> Compared {
        let rules = &self.reader.rules[id];
        if rules.excluded & data.types != 0 {
            let name = type_name(rules.excluded & data.types);
            return Ok(problem(format!("the type {name} is not accepted (TYPE_NARROWED)")));
        }
        let tighter = tighter_keywords(rules, data.types, written).into_iter();
        let mut all: Problems =
            tighter.flat_map(|keyword| problem(format!("{keyword} is added or tighter"))).collect();
        if data.types & ARRAY != 0 {
            let count = written.iter().chain([&rules]).map(|r| r.prefix_items.len()).max();
            for index in 0..=count.unwrap_or(0) {
                let item = |rules: &&Rules| *rules.prefix_items.get(index).unwrap_or(&rules.items);
                all.extend(under(
                    "[]",
                    self.covers(item(&rules), Data::of(written.iter().map(item)))?,
                ));
            }
        }
        if data.types & OBJECT != 0 {
            all.extend(self.named_properties(rules, written)?);
            all.extend(self.other_properties(rules, data, written)?);
        }
        for member in &rules.all_of {
            all.extend(self.covers(*member, data.clone())?);
        }
        for (branches, is_one_of) in &rules.choices {
            all.extend(self.some_branch(branches, data)?);
            if *is_one_of && self.is_exact && !self.has_same_one_of(branches, written)? {
                all.extend(problem("oneOf is changed"));
            }
        }
        if !self.has_same_special(rules, written)? {
            let keywords: Vec<_> = rules.special.keys().copied().collect();
            all.extend(problem(format!("{} may not be added or changed", keywords.join(", "))));
        }
        Ok(all)
    }

    fn some_branch(&mut self, branches: &[Id], data: &Data) -> Compared {
        'types: for types in (0..7).map(|bit| data.types & (1 << bit)).filter(|types| *types != 0) {
            let mut nearest = Vec::new();
            for branch in branches {
                match self.covers(*branch, Data { types, ..data.clone() })? {
                    found if found.is_empty() => continue 'types,
                    found if self.reader.rules[*branch].excluded & types == 0 => nearest = found,
                    _ => {}
                }
            }
            let name = type_name(types);
            let why = format!("no branch accepts every {name} of the data (SUM_TYPE_NARROWED)");
            return Ok([problem(why), nearest].concat());
        }
        Ok(Vec::new())
    }

    fn named_properties(&mut self, rules: &Rules, written: &[&Rules]) -> Compared {
        let is_declared = |name: &str| written.iter().any(|w| w.properties.contains_key(name));
        let mut all = Vec::new();
        self.budget.spend(rules.required.len() * written.len())?;
        for name in
            rules.required.iter().filter(|n| !written.iter().any(|w| w.required.contains(*n)))
        {
            let own = rules.properties.get(name).map(|id| &self.reader.rules[*id]);
            if self.is_exact || is_declared(name) || !own.is_some_and(|own| own.has_default) {
                let why = "it is required, but the data may lack it (REQUIRED_ATTRIBUTE_ADDED)";
                all.extend(under(name, problem(why)));
            }
        }
        let names: BTreeSet<_> =
            written.iter().chain([&rules]).flat_map(|rules| rules.properties.keys()).collect();
        for name in names {
            let mut data = Data::of([]);
            for other in written {
                data.ids.extend(self.writer.rules_of(other, name, self.budget)?);
            }
            let is_open = !is_declared(name) && data == Data::of([]);
            for id in self.reader.rules_of(rules, name, self.budget)? {
                let found = match self.covers(id, data.clone())? {
                    found if found.is_empty() || (is_open && self.is_lenient) => continue,
                    _ if is_open => problem(
                        "the data may have it with any value, as its object is open. Set \
                         compatibilityPolicy to LENIENT to allow this \
                         (PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL)",
                    ),
                    _ if self.reader.rules[id].excluded == ALL => problem(
                        "the object is closed and lacks it \
                         (PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL)",
                    ),
                    found => found,
                };
                all.extend(under(name, found));
            }
        }
        Ok(all)
    }

    /// The properties that neither schema names.
    fn other_properties(&mut self, rules: &Rules, data: &Data, written: &[&Rules]) -> Compared {
        let mut all = Vec::new();
        let patterns = rules.pattern_properties.iter().map(|(pattern, id)| (Some(pattern), *id));
        for (pattern, id) in patterns.chain([(None, rules.additional_properties)]) {
            // It is enough that one of the writer's rules keeps them within `id`.
            let mut is_covered = false;
            for other in written {
                let may_match = |(own, _): &(&String, &Id)| {
                    pattern.is_some() || !rules.pattern_properties.contains_key(*own)
                };
                let rest = other.pattern_properties.iter().filter(may_match).map(|(_, id)| *id);
                let cases = match pattern.and_then(|pattern| other.pattern_properties.get(pattern))
                {
                    Some(same) => vec![*same],
                    None => rest.chain([other.additional_properties]).collect(),
                };
                is_covered = is_covered
                    || cases.into_iter().try_fold(true, |all, case| {
                        Ok::<_, String>(all && self.covers(id, Data::of([case]))?.is_empty())
                    })?;
            }
            if !is_covered {
                let keyword = pattern.map_or("additionalProperties", |_| "patternProperties");
                all.extend(problem(format!(
                    "{keyword} is narrower (ADDITIONAL_PROPERTIES_NARROWED)"
                )));
            }
        }
        let names = Data { types: STRING, ..Data::of(written.iter().map(|w| w.property_names)) };
        all.extend(under("propertyNames", self.covers(rules.property_names, names)?));
        for (name, id) in &rules.dependencies {
            let same = written.iter().flat_map(|w| &w.dependencies).filter(|(n, _)| n == name);
            let given = Data { types: OBJECT, ..data.and(same.map(|(_, id)| *id)) };
            if !self.covers(*id, given)?.is_empty() {
                all.extend(under(name, problem("its dependency is added or tighter")));
            }
        }
        Ok(all)
    }

    /// Whether `rules` and its parts evaluate all that `written` and its parts do.
    fn evaluates_all(&mut self, rules: &Rules, written: &Rules) -> Result<bool, String> {
        let (mut open, mut seen) = (vec![(rules, written)], BTreeSet::new());
        while let Some((r, w)) = open.pop() {
            self.budget.spend(1 + w.properties.len() + w.parts().count())?;
            let keeps_all = w.properties.keys().all(|name| r.properties.contains_key(name))
                && w.pattern_properties.keys().eq(r.pattern_properties.keys())
                && w.prefix_items.len() <= r.prefix_items.len()
                && w.evaluates_rest == r.evaluates_rest
                && w.parts().count() == r.parts().count();
            if !keeps_all {
                return Ok(false);
            }
            for (r, w) in r.parts().zip(w.parts()).filter(|pair| seen.insert(*pair)) {
                // A branch that fails evaluates nothing.
                if !self.covers(r, Data::of([w]))?.is_empty() {
                    return Ok(false);
                }
                open.push((&self.reader.rules[r], &self.writer.rules[w]));
            }
        }
        Ok(true)
    }

    fn are_equivalent(&mut self, ours: Id, theirs: Id) -> Result<bool, String> {
        let was_exact = replace(&mut self.is_exact, true);
        let mut is_same = true;
        for (reading, writing) in [(ours, theirs), (theirs, ours)] {
            is_same = is_same && self.covers(reading, Data::of([writing]))?.is_empty();
            (self.reader, self.writer) = (self.writer, self.reader);
            self.is_swapped ^= true;
        }
        self.is_exact = was_exact;
        Ok(is_same)
    }

    /// Whether a `oneOf` of `written` has each of `branches`, in any order. No data is then in two.
    fn has_same_one_of(&mut self, branches: &[Id], written: &[&Rules]) -> Result<bool, String> {
        let choices = written.iter().flat_map(|rules| &rules.choices);
        'choices: for (theirs, _) in choices.filter(|(_, is_one_of)| *is_one_of) {
            let mut unpaired = theirs.clone();
            'branches: for ours in branches {
                for at in 0..unpaired.len() {
                    if self.are_equivalent(*ours, unpaired[at])? {
                        unpaired.remove(at);
                        continue 'branches;
                    }
                }
                continue 'choices;
            }
            return Ok(true);
        }
        Ok(false)
    }

    fn has_same_special(&mut self, rules: &Rules, written: &[&Rules]) -> Result<bool, String> {
        for other in written {
            let mut is_same = rules.special.keys().eq(other.special.keys())
                && (rules.special.is_empty() || rules.contained == other.contained)
                && (!rules.has_unevaluated() || self.evaluates_all(rules, other)?);
            for (ours, theirs) in rules.special.values().zip(other.special.values()) {
                is_same = is_same && self.are_equivalent(*ours, *theirs)?;
            }
            if is_same {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The keywords of `rules` that need no other schema, and that none of `written` implies.
fn tighter_keywords(rules: &Rules, types: Types, written: &[&Rules]) -> Vec<&'static str> {
    let is_implied = |bound: &&Bound| {
        let implies = |other: &Bound| {
            (other.of, other.is_upper) == (bound.of, bound.is_upper)
                && (bound.allows(other.value) || (other.value == bound.value && other.is_exclusive))
        };
        bound.of & types == 0
            || (bound.of & INTEGER == 0 && !bound.is_upper && bound.allows(Number::default()))
            || written.iter().flat_map(|other| &other.bounds).any(implies)
    };
    let lacks =
        |of: Types, has: &dyn Fn(&&Rules) -> bool| types & of != 0 && !written.iter().any(has);
    let step = |other: &Rules| other.multiple_of.or_else(|| (types & FRACTION == 0).then_some(1.0));
    let is_coarser =
        |of| lacks(INTEGER | FRACTION, &|w| step(w).is_some_and(|n| is_multiple(n, of)));
    let lists_no_more = |other: &&Rules| {
        let both = other.values.as_ref().zip(rules.values.as_ref());
        both.is_some_and(|(theirs, ours)| theirs.keys().all(|value| ours.contains_key(value)))
    };
    let others = [
        ("enum or const", rules.values.is_some() && lacks(ALL, &lists_no_more)),
        ("multipleOf", rules.multiple_of.is_some_and(is_coarser)),
        ("pattern", rules.pattern.is_some() && lacks(STRING, &|w| w.pattern == rules.pattern)),
        ("uniqueItems", rules.has_unique_items && lacks(ARRAY, &|w| w.has_unique_items)),
    ];
    let others =
        others.into_iter().filter_map(|(keyword, is_tighter)| is_tighter.then_some(keyword));
    rules
        .bounds
        .iter()
        .filter(|bound| !is_implied(bound))
        .map(|b| b.keyword)
        .chain(others)
        .collect()
}
