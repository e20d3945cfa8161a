//! Avro schemas as Java's `Schema.toString` prints them.

use super::{Field, Id, Kind, Schema, Type, split};
use crate::node::{Node, Object};

/// A simple name that is one of these would be read as that type.
const TYPE_NAMES: [&str; 6] = ["record", "enum", "array", "map", "union", "fixed"];

impl Schema {
    pub(crate) fn print(&self, is_normalized: bool, inlines: bool) -> String {
        let is_known = (0..self.types.len()).map(|id| !inlines && id < self.first_own).collect();
        let mut node = Printer { schema: self, is_normalized, is_known }.node(self.root, "");
        node.visit(&mut |node| {
            if let Node::Number(text) = node
                && text.contains(['.', 'e', 'E'])
                && let Ok(value) = text.parse()
            {
                *node = java_double(value);
            }
        });
        node.to_string()
    }
}

/// As Jackson writes it.
pub(super) fn java_double(value: f64) -> Node {
    if !value.is_finite() {
        return Node::String(value.to_string().replace("inf", "Infinity"));
    }
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return Node::Number(format!("{value:?}"));
    }
    let text = format!("{value:E}");
    Node::Number(if text.contains('.') { text } else { text.replace('E', ".0E") })
}

fn relative<'a>(name: &'a str, space: &str) -> &'a str {
    let (own, simple) = split(name);
    let is_ambiguous = Kind::primitive(simple).is_some() || TYPE_NAMES.contains(&simple);
    if own == space && !is_ambiguous { simple } else { name }
}

/// The properties of a valid logical type, which come first in normalized text.
fn logical_keys(of: &Type) -> &'static [&'static str] {
    let number = |key: &str| of.properties.get(key).map_or(Some(0), Node::number::<u32>);
    let digits = match of.kind {
        Kind::Fixed(size) => (std::f64::consts::LOG10_2 * (8.0 * size as f64 - 1.0)) as u32,
        _ => u32::MAX,
    };
    let name = of.properties.get("logicalType").and_then(Node::as_str).unwrap_or_default();
    let count = match (&of.kind, name, number("precision").zip(number("scale"))) {
        (Kind::Int, "date" | "time-millis", _)
        | (Kind::Long, "time-micros" | "timestamp-millis" | "timestamp-micros", _)
        | (Kind::Long, "local-timestamp-millis" | "local-timestamp-micros", _)
        | (Kind::String, "uuid", _) => 1,
        (Kind::Bytes | Kind::Fixed(_), "decimal", Some((precision, scale)))
            if (scale.max(1)..=digits).contains(&precision) =>
        {
            2 + usize::from(scale > 0)
        }
        _ => 0,
    };
    &["logicalType", "precision", "scale"][..count]
}

fn put(object: &mut Object, key: &str, value: Option<impl Into<Node>>) {
    object.extend(value.map(|value| (key.to_owned(), value.into())));
}

struct Printer<'a> {
    schema: &'a Schema,
    is_normalized: bool,
    /// By type: whether its name is enough.
    is_known: Vec<bool>,
}

impl Printer<'_> {
    fn node(&mut self, id: Id, outer: &str) -> Node {
        let (of, mut out, mut space) = (&self.schema.types[id], Object::new(), outer);
        let is_error =
            matches!(of.kind, Kind::Record { is_error: true, .. }) && !self.is_normalized;
        put(&mut out, "type", Some(if is_error { "error" } else { of.kind.name() }));
        if let Some(named) = &of.named {
            if std::mem::replace(&mut self.is_known[id], true) {
                return relative(&named.name, outer).into();
            }
            space = split(&named.name).0;
            put(&mut out, "name", Some(split(&named.name).1));
            put(&mut out, "namespace", (space != outer).then_some(space));
            let doc = named.doc.as_deref().filter(|doc| !self.is_normalized || !doc.is_empty());
            put(&mut out, "doc", doc);
        }
        match &of.kind {
            Kind::Union(all) => {
                return Node::Array(all.iter().map(|id| self.node(*id, space)).collect());
            }
            Kind::Record { fields, .. } => {
                let fields = fields.iter().map(|(name, field)| self.field(name, field, space));
                put(&mut out, "fields", Some(Node::Array(fields.collect())));
            }
            Kind::Enum { symbols, default } => {
                let symbols = symbols.iter().map(|symbol| symbol.as_str().into());
                put(&mut out, "symbols", Some(Node::Array(symbols.collect())));
                put(&mut out, "default", default.as_deref());
            }
            Kind::Fixed(size) => put(&mut out, "size", Some(Node::Number(size.to_string()))),
            Kind::Array(items) => put(&mut out, "items", Some(self.node(*items, space))),
            Kind::Map(values) => put(&mut out, "values", Some(self.node(*values, space))),
            _ if of.properties.is_empty() => return of.kind.name().into(),
            _ => {}
        }
        for key in logical_keys(of).iter().filter(|_| self.is_normalized) {
            put(&mut out, key, of.properties.get(*key).cloned());
        }
        out.extend(self.properties(&of.properties));
        put(&mut out, "aliases", self.aliases(of.named.iter().flat_map(|n| &n.aliases), space));
        Node::Object(Box::new(out))
    }

    fn field(&mut self, name: &str, field: &Field, space: &str) -> Node {
        let mut out = Object::new();
        put(&mut out, "name", Some(name));
        put(&mut out, "type", Some(self.node(field.of, space)));
        let mut default = field.default.clone().map(|value| self.value(value));
        if let Some(default) = default.as_mut().filter(|_| self.is_normalized) {
            self.normalize_numbers(field.of, default);
        }
        put(&mut out, "doc", field.doc.as_deref());
        put(&mut out, "default", default);
        put(&mut out, "order", field.order.as_deref());
        put(&mut out, "aliases", self.aliases(field.aliases.iter(), ""));
        out.extend(self.properties(&field.properties));
        Node::Object(Box::new(out))
    }

    /// In a default, `1` and `1.0` are the same double.
    fn normalize_numbers(&self, id: Id, value: &mut Node) {
        let number = match (&self.schema.types[id].kind, &mut *value) {
            (Kind::Double, value) => value.number(),
            (Kind::Float, value) => value.number::<f32>().and_then(|n| n.to_string().parse().ok()),
            (Kind::Union(all), _) if !all.is_empty() => {
                return self.normalize_numbers(all[0], value);
            }
            (Kind::Array(id), Node::Array(all)) => {
                return all.iter_mut().for_each(|item| self.normalize_numbers(*id, item));
            }
            (Kind::Map(id), Node::Object(all)) => {
                return all.values_mut().for_each(|item| self.normalize_numbers(*id, item));
            }
            (Kind::Record { fields, .. }, Node::Object(all)) => {
                let known = all.iter_mut().filter_map(|(name, v)| Some((fields.get(name)?.of, v)));
                return known.for_each(|(id, item)| self.normalize_numbers(id, item));
            }
            _ => None,
        };
        if let Some(number) = number {
            *value = java_double(number);
        }
    }

    fn value(&self, value: Node) -> Node {
        if self.is_normalized { value.sorted() } else { value }
    }

    fn properties(&self, all: &Object) -> Object {
        let mut all: Object = all.iter().map(|(k, v)| (k.clone(), self.value(v.clone()))).collect();
        if self.is_normalized {
            all.sort_keys();
        }
        all
    }

    fn aliases<'n>(&self, all: impl Iterator<Item = &'n String>, space: &str) -> Option<Node> {
        let mut all: Vec<_> = all.collect();
        if self.is_normalized {
            all.sort();
        }
        let names = all.iter().map(|name| relative(name, space).into());
        (!all.is_empty()).then(|| Node::Array(names.collect()))
    }
}
