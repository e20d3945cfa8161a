//! Turns the documents of a JSON schema into its graph of rules.

use std::{collections::BTreeMap, ops::RangeInclusive, rc::Rc};

use percent_encoding::percent_decode_str;

use super::{
    ALL, ARRAY, Bound, FRACTION, INTEGER, Id, OBJECT, Rules, STRING, Schema, TYPES, Types, patterns,
};
use crate::{Source, limits::Weight, node::Node};

const BOUNDS: [(&str, Types); 10] = [
    ("minimum", INTEGER | FRACTION),
    ("maximum", INTEGER | FRACTION),
    ("exclusiveMinimum", INTEGER | FRACTION),
    ("exclusiveMaximum", INTEGER | FRACTION),
    ("minLength", STRING),
    ("maxLength", STRING),
    ("minItems", ARRAY),
    ("maxItems", ARRAY),
    ("minProperties", OBJECT),
    ("maxProperties", OBJECT),
];
const SPECIAL: [&str; 7] =
    ["not", "if", "then", "else", "contains", "unevaluatedProperties", "unevaluatedItems"];
/// The keywords that only some drafts have. In the others they are annotations.
const DRAFTS_OF: [(&[&str], RangeInclusive<u16>); 6] = [
    (&["const", "contains", "propertyNames"], 6..=2020),
    (&["if", "then", "else"], 7..=2020),
    (&["dependencies"], 4..=7),
    (&["$recursiveRef"], 2019..=2019),
    (
        &[
            "dependentRequired",
            "dependentSchemas",
            "minContains",
            "maxContains",
            "unevaluatedItems",
            "unevaluatedProperties",
        ],
        2019..=2020,
    ),
    (&["prefixItems", "$dynamicRef"], 2020..=2020),
];
const URL_BYTES_MAX: usize = 2_000;

impl Schema {
    /// Without sources, it accepts everything.
    pub(crate) fn parse(sources: &[Source], weight: &mut Weight) -> Result<Self, String> {
        let mut documents = Vec::new();
        for source in sources {
            let (mut node, mut count) = (Node::parse(&source.text)?, 0);
            node.visit(&mut |_| count += 1);
            weight.add(count * 100)?;
            documents.push(node);
        }
        let mut parser = Parser { rules: vec![Rules::default()], ..Parser::default() };
        for (source, node) in sources.iter().zip(&documents) {
            let draft = Draft::of(node);
            let url = join("", &source.name);
            parser.targets.insert(url.clone(), node);
            parser.index(node, &Rc::new(Base { url, draft }), weight)?;
        }
        let root = documents.last().map_or(Some(super::ANY), |node| parser.id(node));
        let root = root.ok_or("a JSON schema must be an object or a boolean")?;
        while let Some((id, node)) = parser.queue.pop() {
            weight.add(size_of::<Rules>())?;
            parser.rules[id] = parser.rules_of(node);
        }
        let Parser { rules, defect, .. } = parser;
        let texts = rules.iter().flat_map(|r| r.pattern.iter().chain(r.pattern_properties.keys()));
        let patterns = patterns::compile(texts, weight)?;
        let document = documents.pop().unwrap_or(Node::Bool(true));
        let has_unevaluated = rules.iter().any(Rules::has_unevaluated);
        Ok(Self { document, rules, root, patterns, has_unevaluated, defect })
    }
}

/// `link` relative to `base`. These are only names, and may both be relative.
fn join(base: &str, link: &str) -> String {
    let link = link.trim_end_matches('#');
    let host_end = |(scheme, rest): (&str, &str)| scheme.len() + 3 + rest.find('/').unwrap_or(0);
    let kept = match link {
        "" => base.len(),
        _ if link.split('/').next().is_some_and(|first| first.contains(':')) => 0,
        _ if link.starts_with('/') => base.split_once("://").map_or(0, host_end),
        _ => base.rfind('/').map_or(0, |slash| slash + 1),
    };
    let (whole, mut parts) = ([&base[..kept], link].concat(), Vec::new());
    for part in whole.split('/').filter(|part| *part != ".") {
        if part != ".." || parts.pop_if(|last| *last != "..").is_none() {
            parts.push(part);
        }
    }
    parts.join("/")
}

struct Base {
    url: String,
    draft: Draft,
}

/// The number or year of the draft that `$schema` names.
#[derive(Clone, Copy, Default)]
struct Draft(Option<u16>);

impl Draft {
    fn of(document: &Node) -> Self {
        let url = document.text("$schema").unwrap_or_default();
        let all = [
            ("/draft-04/", 4),
            ("/draft-06/", 6),
            ("/draft-07/", 7),
            ("/2019-", 2019),
            ("/2020-", 2020),
        ];
        Self(all.into_iter().find(|(part, _)| url.contains(part)).map(|(_, number)| number))
    }

    /// Clients differ in their default draft, so without one the keywords of all apply.
    fn has(self, keyword: &str) -> bool {
        let drafts = DRAFTS_OF.iter().find(|(keywords, _)| keywords.contains(&keyword));
        self.0.zip(drafts).is_none_or(|(number, (_, drafts))| drafts.contains(&number))
    }

    /// Whether the keywords beside a `$ref` apply. Confluent's default is draft 7, where they do not.
    fn extends_references(self) -> bool {
        self.0 >= Some(2019)
    }
}

#[derive(Default)]
struct Parser<'a> {
    rules: Vec<Rules>,
    /// Documents, `$id`s and anchors, by their URLs.
    targets: BTreeMap<String, &'a Node>,
    bases: BTreeMap<*const Node, Rc<Base>>,
    ids: BTreeMap<*const Node, Id>,
    queue: Vec<(Id, &'a Node)>,
    defect: Option<String>,
}

impl<'a> Parser<'a> {
    fn index(
        &mut self,
        node: &'a Node,
        base: &Rc<Base>,
        weight: &mut Weight,
    ) -> Result<(), String> {
        let (mut base, id) = (Rc::clone(base), node.text("$id").or_else(|| node.text("id")));
        if let Some(id) = id.filter(|id| !id.starts_with('#')) {
            base = Rc::new(Base { url: join(&base.url, id), ..*base });
            weight.add(2 * base.url.len())?;
            self.targets.insert(base.url.clone(), node);
        }
        if base.url.len() > URL_BYTES_MAX {
            return Err(format!("it has an $id of more than {URL_BYTES_MAX} bytes"));
        }
        let old = id.and_then(|id| id.strip_prefix('#'));
        for anchor in [old, node.text("$anchor"), node.text("$dynamicAnchor")].into_iter().flatten()
        {
            weight.add(base.url.len())?;
            self.targets.insert(format!("{}#{anchor}", base.url), node);
        }
        let members = node.as_object().into_iter().flat_map(|object| object.values());
        for child in members.chain(node.as_array().unwrap_or_default()) {
            self.index(child, &base, weight)?;
        }
        self.bases.extend(node.as_object().map(|_| (std::ptr::from_ref(node), base)));
        Ok(())
    }

    /// `None` if `node` is no schema.
    fn id(&mut self, node: &'a Node) -> Option<Id> {
        let new = || {
            self.queue.push((self.rules.len(), node));
            self.rules.push(Rules::default());
            self.rules.len() - 1
        };
        match node {
            Node::Bool(true) => Some(super::ANY),
            Node::Bool(false) | Node::Object(_) => Some(*self.ids.entry(node).or_insert_with(new)),
            _ => None,
        }
    }

    fn list(&mut self, node: &'a Node) -> Option<Vec<Id>> {
        node.as_array()?.iter().map(|item| self.id(item)).collect()
    }

    fn map(&mut self, node: &'a Node) -> Option<BTreeMap<String, Id>> {
        node.as_object()?.iter().map(|(key, value)| Some((key.clone(), self.id(value)?))).collect()
    }

    fn resolve(&mut self, from: &Node, link: &str) -> Option<Id> {
        let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
        let url = join(&self.bases.get(&std::ptr::from_ref(from))?.url, path);
        // A reference is named by the `$ref` as it is written, or as it is resolved.
        let url = if self.targets.contains_key(&url) { url } else { join("", path) };
        let fragment = percent_decode_str(fragment).decode_utf8().ok()?;
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self.id(self.targets.get(&format!("{url}#{fragment}"))?);
        }
        let Some(mut node) = self.targets.get(&url).or_else(|| self.targets.get(link)).copied()
        else {
            return url.contains("://json-schema.org/").then_some(super::ANY);
        };
        for step in fragment.split('/').skip(1).map(|s| s.replace("~1", "/").replace("~0", "~")) {
            node = node.get(&step).or_else(|| node.as_array()?.get(step.parse::<usize>().ok()?))?;
        }
        self.id(node)
    }

    fn rules_of(&mut self, node: &'a Node) -> Rules {
        let Node::Object(keywords) = node else {
            return Rules { excluded: ALL, ..Rules::default() };
        };
        let draft = self.bases.get(&std::ptr::from_ref(node)).map(|b| b.draft).unwrap_or_default();
        let is_only_ref = !draft.extends_references() && keywords.contains_key("$ref");
        let applies = |key: &str| if is_only_ref { key == "$ref" } else { draft.has(key) };
        let mut rules = Rules { has_default: keywords.contains_key("default"), ..Rules::default() };
        for (key, value) in keywords.iter().filter(|(key, _)| applies(key)) {
            if self.keyword(&mut rules, node, key, value).is_none() {
                self.defect.get_or_insert_with(|| match key.as_str() {
                    "$ref" => format!(
                        "$ref {value} is not in the schema or its references; URLs are not fetched"
                    ),
                    _ => format!("{value} is no valid value of \"{key}\""),
                });
            }
        }
        rules
    }

    /// `None` if `value` is invalid.
    fn keyword(&mut self, out: &mut Rules, node: &Node, key: &str, value: &'a Node) -> Option<()> {
        let names = |all: &Node| {
            all.as_array()?.iter().map(|n| n.as_str().map(str::to_owned)).collect::<Option<_>>()
        };
        let one = std::slice::from_ref(value);
        match (key, value) {
            ("$ref" | "$dynamicRef" | "$recursiveRef", _) => {
                out.all_of.push(self.resolve(node, value.as_str()?)?);
            }
            ("type", _) => {
                out.excluded =
                    value.as_array().unwrap_or(one).iter().try_fold(ALL, |left, name| {
                        Some(
                            left & !TYPES.iter().find(|(known, _)| name.as_str() == Some(known))?.1,
                        )
                    })?;
            }
            ("enum" | "const", _) => {
                let all = if key == "enum" { value.as_array()? } else { one };
                let all = all.iter().map(|value| (value.fingerprint(), value.clone()));
                let is_kept = |text: &_| out.values.as_ref().is_none_or(|v| v.contains_key(text));
                out.values = Some(all.filter(|(text, _): &(String, _)| is_kept(text)).collect());
            }
            ("multipleOf", _) => out.multiple_of = Some(value.number().filter(|n| *n > 0.0)?),
            ("pattern", _) => out.pattern = Some(value.as_str()?.to_owned()),
            ("uniqueItems", Node::Bool(is_on)) => out.has_unique_items = *is_on,
            ("prefixItems", _) | ("items", Node::Array(_)) => {
                out.prefix_items = self.list(value)?
            }
            ("additionalItems", _) if node.get("items").and_then(Node::as_array).is_none() => {}
            ("items" | "additionalItems", _) => {
                (out.items, out.evaluates_rest[1]) = (self.id(value)?, true)
            }
            ("properties", _) => out.properties = self.map(value)?,
            ("patternProperties", _) => out.pattern_properties = self.map(value)?,
            ("additionalProperties", _) => {
                (out.additional_properties, out.evaluates_rest[0]) = (self.id(value)?, true)
            }
            ("propertyNames", _) => out.property_names = self.id(value)?,
            ("required", _) => out.required = names(value)?,
            ("dependencies" | "dependentRequired" | "dependentSchemas", _) => {
                for (name, needed) in value.as_object()? {
                    let id = self.id(needed).or_else(|| {
                        self.rules.push(Rules { required: names(needed)?, ..Rules::default() });
                        Some(self.rules.len() - 1)
                    });
                    out.dependencies.push((name.clone(), id?));
                }
            }
            ("allOf", _) => out.all_of.extend(self.list(value)?),
            ("anyOf" | "oneOf", _) => out.choices.push((self.list(value)?, key == "oneOf")),
            ("minContains", _) => out.contained[0] = Some(value.number()?),
            ("maxContains", _) => out.contained[1] = Some(value.number()?),
            // Draft 4's modifiers of `minimum` and `maximum`.
            ("exclusiveMinimum" | "exclusiveMaximum", Node::Bool(_)) => {}
            _ => {
                if let Some(keyword) = SPECIAL.into_iter().find(|known| *known == key) {
                    out.special.insert(keyword, self.id(value)?);
                } else if let Some((keyword, of)) = BOUNDS.into_iter().find(|(k, _)| *k == key) {
                    let modifier = node.get(&key.replacen('m', "exclusiveM", 1));
                    let is_exclusive =
                        key.starts_with("exclusive") || matches!(modifier, Some(Node::Bool(true)));
                    let is_upper = key.to_lowercase().contains("max");
                    let value = value.number()?;
                    out.bounds.push(Bound { keyword, of, value, is_upper, is_exclusive });
                }
            }
        }
        Some(())
    }
}
