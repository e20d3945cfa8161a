//! Avro schemas as Java's `Schema.Parser` reads them.
//!
//! Unlike in Java, the normalized form keeps an empty namespace.
//!
//! Not `apache-avro`: what is accepted and how it is printed decide a schema's id, so both must
//! match Java. The work on untrusted records must also be bounded.

mod compare;
mod decode;
mod encode;
mod print;
mod shown;
mod symbols;

use std::collections::BTreeMap;

pub(crate) use compare::compare;
use indexmap::{IndexMap, IndexSet};

use crate::{
    Source,
    limits::{Budget, Weight, check_name},
    node::{Node, Object},
};

/// Keys that are no custom properties.
const RESERVED: [&str; 10] =
    ["doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases"];
const FIELD_RESERVED: [&str; 6] = ["default", "doc", "name", "order", "type", "aliases"];
/// Named types of a schema. A chain of them is printed by recursion.
const NAMED_MAX: usize = 5_000;

/// An index into [`Schema::types`].
type Id = usize;

#[derive(Debug)]
pub(crate) struct Schema {
    types: Vec<Type>,
    /// The types before this one are from references.
    first_own: Id,
    root: Id,
}

#[derive(Debug)]
struct Type {
    kind: Kind,
    named: Option<Named>,
    properties: Object,
}

#[derive(Debug)]
enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Record { fields: IndexMap<String, Field>, is_error: bool },
    Enum { symbols: IndexSet<String>, default: Option<String> },
    Fixed(usize),
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
}

/// Its names are full names.
#[derive(Debug)]
struct Named {
    name: String,
    doc: Option<String>,
    aliases: IndexSet<String>,
}

#[derive(Debug)]
struct Field {
    of: Id,
    doc: Option<String>,
    default: Option<Node>,
    /// Unless it is ascending.
    order: Option<String>,
    aliases: IndexSet<String>,
    properties: Object,
}

impl Kind {
    fn primitive(name: &str) -> Option<Self> {
        use Kind::{Boolean, Bytes, Double, Float, Int, Long, Null};
        let all = [Null, Boolean, Int, Long, Float, Double, Bytes, Self::String];
        all.into_iter().find(|kind| kind.name() == name)
    }

    const fn name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Record { .. } => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed(_) => "fixed",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
        }
    }
}

impl Type {
    /// What a union calls it.
    fn name(&self) -> &str {
        self.named.as_ref().map_or_else(|| self.kind.name(), |named| &named.name)
    }
}

/// The namespace and the simple name.
fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}

fn qualify(name: &str, space: &str) -> Result<String, String> {
    check_name(name).and_then(|_| check_name(space))?;
    Ok(match name.rsplit_once('.').unwrap_or((space, name)) {
        ("", simple) => simple.to_owned(),
        (space, simple) => format!("{space}.{simple}"),
    })
}

impl Schema {
    pub(crate) fn parse(sources: &[Source], weight: &mut Weight) -> Result<Self, String> {
        let mut parser = Parser { types: Vec::new(), names: BTreeMap::new(), weight };
        let (mut first_own, mut root) = (0, None);
        for source in sources {
            first_own = parser.types.len();
            let (mut node, mut count) = (Node::parse(&source.text)?, 0);
            node.visit(&mut |_| count += 1);
            parser.weight.add(count * 100)?;
            root = Some(parser.parse(&node, "")?);
        }
        Ok(Self { types: parser.types, first_own, root: root.ok_or("the schema is empty")? })
    }

    /// Namespaces are not checked, as in Java before Avro 1.12: Debezium's have hyphens.
    pub(crate) fn check_strictly(&self) -> Result<(), String> {
        for of in &self.types[self.first_own..] {
            check_identifier(split(of.name()).1)?;
            if let Kind::Enum { symbols, .. } = &of.kind {
                symbols.iter().try_for_each(|symbol| check_identifier(symbol))?;
            }
            if let Kind::Record { fields, .. } = &of.kind {
                fields.keys().try_for_each(|name| check_identifier(name))?;
            }
        }
        Ok(())
    }

    pub(crate) fn check_defaults(&self) -> Result<(), String> {
        let mut budget = Budget::default();
        for of in &self.types[self.first_own..] {
            let Kind::Record { fields, .. } = &of.kind else { continue };
            for (name, field) in fields {
                self.check_default(field, &mut budget).map_err(|why| {
                    format!("the default of the field {}.{name} is invalid: {why}", of.name())
                })?;
            }
        }
        Ok(())
    }

    pub(crate) fn record_name(&self) -> Option<String> {
        let root = &self.types[self.root];
        matches!(root.kind, Kind::Record { .. }).then(|| root.name().to_owned())
    }
}

fn check_identifier(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_alphanumeric() || c == '_');
    let rule = "must begin with a letter or _, and have only letters, digits and _";
    if is_valid { Ok(()) } else { Err(format!("the name \"{name}\" {rule}")) }
}

struct Parser<'a> {
    types: Vec<Type>,
    names: BTreeMap<String, Id>,
    weight: &'a mut Weight,
}

impl Parser<'_> {
    fn add(&mut self, kind: Kind, named: Option<Named>, properties: Object) -> Result<Id, String> {
        self.weight.add(size_of::<Type>())?;
        self.types.push(Type { kind, named, properties });
        Ok(self.types.len() - 1)
    }

    fn parse(&mut self, node: &Node, space: &str) -> Result<Id, String> {
        if let Node::Array(branches) = node {
            return self.union(branches, space);
        }
        let name = node.as_str().or_else(|| node.text("type"));
        let name = name.ok_or_else(|| format!("{node} needs a \"type\" that is a string"))?;
        let part = |key: &str| node.get(key).ok_or_else(|| format!("{node} has no \"{key}\""));
        let kind = match (Kind::primitive(name), node.text("type")) {
            (Some(kind), _) => kind,
            (_, Some("record" | "error" | "enum" | "fixed")) => {
                return self.named(node, name, space);
            }
            (_, Some("array")) => Kind::Array(self.parse(part("items")?, space)?),
            (_, Some("map")) => Kind::Map(self.parse(part("values")?, space)?),
            _ => {
                let full = qualify(name, space)?;
                let found = self.names.get(&full).or_else(|| self.names.get(name));
                let fix = "define it before its use, or add a reference";
                return found
                    .copied()
                    .ok_or_else(|| format!("the type {full} is undefined: {fix}"));
            }
        };
        self.add(kind, None, properties(node, &RESERVED))
    }

    fn union(&mut self, branches: &[Node], space: &str) -> Result<Id, String> {
        let ids: Vec<_> =
            branches.iter().map(|b| self.parse(b, space)).collect::<Result<_, _>>()?;
        let mut seen = IndexSet::new();
        for branch in ids.iter().map(|id| &self.types[*id]) {
            if matches!(branch.kind, Kind::Union(_)) {
                return Err("a union cannot contain a union".to_owned());
            }
            if !seen.insert(branch.name()) {
                return Err(format!("a union has the type {} twice", branch.name()));
            }
        }
        self.add(Kind::Union(ids), None, Object::new())
    }

    fn named(&mut self, node: &Node, kind: &str, space: &str) -> Result<Id, String> {
        let name = node.text("name").ok_or_else(|| format!("a type \"{kind}\" has no \"name\""))?;
        let name = qualify(name, node.text("namespace").unwrap_or(space))?;
        let space = split(&name).0;
        let aliases = strings(node, "aliases")?;
        self.weight.add((aliases.len() + 2) * name.len())?;
        let aliases =
            aliases.iter().map(|alias| qualify(alias, space)).collect::<Result<_, _>>()?;
        let named = Named { name: name.clone(), doc: node.text("doc").map(Into::into), aliases };
        let id = self.add(Kind::Null, Some(named), properties(node, &RESERVED))?;
        if Kind::primitive(&name).is_some() || self.names.insert(name.clone(), id).is_some() {
            return Err(format!("the type {name} is defined twice: refer to it by its name"));
        }
        if self.names.len() > NAMED_MAX {
            return Err(format!("it has more than {NAMED_MAX} named types"));
        }
        let list = |key: &str| {
            node.get(key).and_then(Node::as_array).ok_or_else(|| format!("{name} has no \"{key}\""))
        };
        self.types[id].kind = match kind {
            "fixed" => {
                let size = node.get("size").and_then(Node::number::<i32>);
                let size = size.and_then(|size| usize::try_from(size).ok());
                Kind::Fixed(size.ok_or_else(|| format!("{name} has no valid \"size\""))?)
            }
            "enum" => {
                self.types[id].properties.shift_remove("default");
                let (symbols, default) = (strings(node, "symbols")?, node.text("default"));
                if symbols.len() != list("symbols")?.len() {
                    return Err(format!("the enum {name} has a symbol twice"));
                }
                if let Some(default) = default.filter(|default| !symbols.contains(*default)) {
                    return Err(format!("the default {default} is no symbol of the enum {name}"));
                }
                Kind::Enum { symbols, default: default.map(Into::into) }
            }
            _ => Kind::Record {
                fields: self.fields(&name, list("fields")?)?,
                is_error: kind == "error",
            },
        };
        Ok(id)
    }

    fn fields(&mut self, record: &str, nodes: &[Node]) -> Result<IndexMap<String, Field>, String> {
        let mut fields = IndexMap::new();
        for node in nodes {
            let name = node.text("name");
            let name = name.ok_or_else(|| format!("a field of {record} has no \"name\""))?;
            let field = check_name(name).and_then(|_| self.field(node, split(record).0));
            let field = field.map_err(|why| format!("field {name}: {why}"))?;
            if fields.insert(name.to_owned(), field).is_some() {
                return Err(format!("the record {record} has the field {name} twice"));
            }
        }
        Ok(fields)
    }

    fn field(&mut self, node: &Node, space: &str) -> Result<Field, String> {
        let of = self.parse(node.get("type").ok_or("it has no \"type\"")?, space)?;
        let order = match node.text("order").map(str::to_ascii_lowercase).as_deref() {
            None | Some("ascending") => None,
            Some(order @ ("descending" | "ignore")) => Some(order.to_owned()),
            Some(order) => return Err(format!("{order} is not ascending, descending or ignore")),
        };
        let quoted = node.text("default").and_then(|text| text.parse::<f64>().ok());
        let default = match (&self.types[of].kind, quoted) {
            (Kind::Float | Kind::Double, Some(value)) => Some(print::java_double(value)),
            _ => node.get("default").cloned(),
        };
        let (doc, aliases) = (node.text("doc").map(Into::into), strings(node, "aliases")?);
        Ok(Field {
            of,
            doc,
            default,
            order,
            aliases,
            properties: properties(node, &FIELD_RESERVED),
        })
    }
}

fn properties(node: &Node, reserved: &[&str]) -> Object {
    let all = node.as_object().into_iter().flatten();
    let custom = all.filter(|(key, _)| !reserved.contains(&key.as_str()));
    custom.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn strings(node: &Node, key: &str) -> Result<IndexSet<String>, String> {
    let Some(list) = node.get(key) else { return Ok(IndexSet::new()) };
    let all =
        list.as_array().and_then(|all| all.iter().map(|s| Some(s.as_str()?.into())).collect());
    all.ok_or_else(|| format!("\"{key}\" must be an array of strings"))
}
