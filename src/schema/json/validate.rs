//! Whether a JSON value satisfies a schema.

use std::collections::BTreeSet;

use super::{ALL, ANY, Id, Number, Rules, Schema, is_multiple, type_name, type_of};
use crate::{
    limits::{Budget, DEPTH_MAX, descend},
    node::{Node, Object},
};

/// `Ok(Some(reason))` for a value that is invalid; `Err` past a limit, which `not` must not invert.
type Verdict = Result<Option<String>, String>;

/// Returns the reason, if there is one.
macro_rules! require {
    ($verdict:expr) => {
        if let Some(why) = $verdict? {
            return Ok(Some(why));
        }
    };
}

fn fingerprint(value: &Node, budget: &mut Budget) -> Result<String, String> {
    let text = value.fingerprint();
    budget.spend(1 + text.len() / 8).map(|()| text)
}

impl Schema {
    pub(super) fn violation(
        &self,
        id: Id,
        value: &Node,
        left: &mut Budget,
        depth: usize,
    ) -> Verdict {
        left.spend(1)?;
        if id == ANY {
            return Ok(None);
        }
        let (rules, depth) = (&self.rules[id], descend(depth, DEPTH_MAX)?);
        require!(self.check_own(rules, value, left));
        match value {
            Node::Array(items) => require!(self.check_array(rules, items, left, depth)),
            Node::Object(object) => require!(self.check_object(rules, object, left, depth)),
            _ => {}
        }
        left.spend(rules.dependencies.len())?;
        let dependent = rules.dependencies.iter().filter(|(name, _)| value.get(name).is_some());
        let mut check = |id: &Id| self.violation(*id, value, left, depth);
        for id in rules.all_of.iter().chain(dependent.map(|(_, id)| id)) {
            require!(check(id));
        }
        for (branches, is_exclusive) in &rules.choices {
            let verdicts = branches.iter().map(&mut check).collect::<Result<Vec<_>, _>>()?;
            let count = verdicts.iter().filter(|verdict| verdict.is_none()).count();
            if count == 0 || (count > 1 && *is_exclusive) {
                let keyword = if *is_exclusive { "oneOf" } else { "anyOf" };
                return Ok(Some(format!("it matches {count} branches of {keyword}")));
            }
        }
        if let Some(condition) = rules.special.get("if") {
            let branch = if check(condition)?.is_none() { "then" } else { "else" };
            require!(check(rules.special.get(branch).unwrap_or(&ANY)));
        }
        let is_negated = rules.special.get("not").map(check).transpose()? == Some(None);
        Ok(is_negated.then(|| "it matches the schema of \"not\"".to_owned()))
    }

    /// The rules that need no other schema.
    fn check_own(&self, rules: &Rules, value: &Node, budget: &mut Budget) -> Verdict {
        let of = type_of(value);
        if rules.excluded & of != 0 {
            let what = format!("the type {}", type_name(of));
            let what = if rules.excluded == ALL { "it" } else { &what };
            return Ok(Some(format!("{what} is not allowed")));
        }
        if let Some(values) = &rules.values
            && !values.contains_key(&fingerprint(value, budget)?)
        {
            return Ok(Some("it is not one of the listed values".to_owned()));
        }
        for bound in rules.bounds.iter().filter(|bound| bound.of & of != 0) {
            budget.spend(value.as_str().map_or(0, |text| text.len() / 64))?;
            let size = match value {
                Node::String(text) => Number(text.chars().count() as f64, 0),
                Node::Array(items) => Number(items.len() as f64, 0),
                Node::Object(object) => Number(object.len() as f64, 0),
                _ => value.number().unwrap_or_default(),
            };
            if !bound.allows(size) {
                return Ok(Some(format!("it violates {} {}", bound.keyword, bound.value)));
            }
        }
        if let Some((pattern, text)) = rules.pattern.as_ref().zip(value.as_str())
            && !self.matches(pattern, text, budget)?
        {
            return Ok(Some(format!("it does not match the pattern {pattern:.100}")));
        }
        let step =
            rules.multiple_of.filter(|of| value.number().is_some_and(|n| !is_multiple(n, *of)));
        Ok(step.map(|of| format!("it is no multiple of {of}")))
    }

    fn check_array(
        &self,
        rules: &Rules,
        items: &[Node],
        left: &mut Budget,
        depth: usize,
    ) -> Verdict {
        let (mut seen, mut contained, contains) =
            (BTreeSet::new(), 0, rules.special.get("contains"));
        for (index, item) in items.iter().enumerate() {
            let id = *rules.prefix_items.get(index).unwrap_or(&rules.items);
            if let Some(why) = self.violation(id, item, left, depth)? {
                return Ok(Some(format!("item {index}: {why}")));
            }
            if rules.has_unique_items && !seen.insert(fingerprint(item, left)?) {
                return Ok(Some(format!("item {index} is not unique")));
            }
            if let Some(id) = contains {
                contained += usize::from(self.violation(*id, item, left, depth)?.is_none());
            }
        }
        let allowed = rules.contained[0].unwrap_or(1)..=rules.contained[1].unwrap_or(usize::MAX);
        let is_wrong = contains.is_some() && !allowed.contains(&contained);
        Ok(is_wrong.then(|| format!("{contained} items match the schema of \"contains\"")))
    }

    fn check_object(
        &self,
        rules: &Rules,
        all: &Object,
        left: &mut Budget,
        depth: usize,
    ) -> Verdict {
        left.spend(rules.required.len().min(all.len()))?;
        if let Some(name) = rules.required.iter().find(|name| !all.contains_key(*name)) {
            return Ok(Some(format!("the required property {name:.100} is missing")));
        }
        for (name, value) in all {
            let key = (rules.property_names != ANY).then(|| Node::from(name.as_str()));
            let of_value = self.rules_of(rules, name, left)?.into_iter().map(|id| (id, value));
            for (id, node) in of_value.chain(key.iter().map(|key| (rules.property_names, key))) {
                if let Some(why) = self.violation(id, node, left, depth)? {
                    return Ok(Some(format!("property {name:.100}: {why}")));
                }
            }
        }
        Ok(None)
    }
}
