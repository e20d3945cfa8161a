//! JSON as Avro's binary encoding. Besides Avro's JSON encoding it takes what people type: a union's
//! value without the name of its branch, and a record without the fields that have defaults.

use super::{Field, Id, Kind, Schema, shown};
use crate::{
    base::varint::write_zigzag,
    frame::read_zigzag,
    limits::{Budget, DEPTH_MAX, descend},
    node::Node,
    output::Written,
};

impl Schema {
    pub(crate) fn encode(&self, value: &Node, is_for_people: bool) -> Result<Vec<u8>, String> {
        let budget = &mut Budget::default();
        let mut encoder =
            Encoder { schema: self, out: Vec::new(), budget, is_check: false, is_for_people };
        encoder.value(self.root, value, 0)?;
        let mut payload = &encoder.out[..];
        // Confluent's serializers write these without a length.
        if matches!(self.types[self.root].kind, Kind::Bytes) {
            read_zigzag(&mut payload)?;
        }
        Ok(payload.to_vec())
    }

    pub(super) fn check_default(&self, field: &Field, budget: &mut Budget) -> Written {
        let mut encoder =
            Encoder { schema: self, out: Vec::new(), budget, is_check: true, is_for_people: false };
        field.default.iter().try_for_each(|default| encoder.value(field.of, default, 0))
    }
}

struct Encoder<'a> {
    schema: &'a Schema,
    out: Vec<u8>,
    budget: &'a mut Budget,
    /// Of a default. Java takes any string for bytes, fixed and enums there, and ignores unknown fields.
    is_check: bool,
    /// Whether values are in the notation of [`shown`]. Defaults never are.
    is_for_people: bool,
}

impl Encoder<'_> {
    fn size(&mut self, size: usize) {
        write_zigzag(&mut self.out, size as i64);
    }

    fn sized(&mut self, bytes: &[u8]) {
        if !self.is_check {
            self.size(bytes.len());
            self.out.extend_from_slice(bytes);
        }
    }

    fn value(&mut self, id: Id, value: &Node, depth: usize) -> Written {
        self.budget.spend(1)?;
        let (of, depth) = (&self.schema.types[id], descend(depth, DEPTH_MAX)?);
        match (&of.kind, value) {
            (Kind::Union(branches), _) => return self.union(branches, value, depth),
            (Kind::Array(id), Node::Array(items)) => {
                self.size(items.len());
                items.iter().try_for_each(|item| self.value(*id, item, depth))?;
                self.out.extend(items.first().map(|_| 0));
            }
            (Kind::Map(id), Node::Object(entries)) => {
                self.size(entries.len());
                for (key, value) in entries.iter() {
                    self.sized(key.as_bytes());
                    self.value(*id, value, depth)?;
                }
                self.out.extend(entries.first().map(|_| 0));
            }
            (Kind::Record { fields, .. }, Node::Object(given)) => {
                if !self.is_check
                    && let Some(key) = given.keys().find(|key| !fields.contains_key(*key))
                {
                    return Err(format!("the record {} has no field {key}", of.name()));
                }
                for (name, field) in fields {
                    let value = given.get(name).or(field.default.as_ref());
                    let value = value.ok_or_else(|| format!("the field {name} is missing"))?;
                    let outer = self.is_for_people;
                    self.is_for_people &= given.contains_key(name);
                    let done = self.value(field.of, value, depth);
                    self.is_for_people = outer;
                    done.map_err(|why| format!("field {name}: {why}"))?;
                }
            }
            (kind, _) => {
                let encoded = if self.is_for_people { shown::as_encoded(of, value)? } else { None };
                let done = self.scalar(kind, encoded.as_ref().unwrap_or(value));
                done.ok_or_else(|| mismatch(value, of.name()))?;
            }
        }
        Ok(())
    }

    fn scalar(&mut self, kind: &Kind, value: &Node) -> Option<()> {
        let special = || value.as_str()?.parse().ok().filter(|value: &f64| !value.is_finite());
        let latin1 =
            |text: &str| text.chars().map(u8::try_from).collect::<Result<Vec<_>, _>>().ok();
        match (kind, value) {
            (Kind::Null, Node::Null) => {}
            (Kind::Bytes | Kind::Fixed(_) | Kind::Enum { .. }, Node::String(_))
                if self.is_check => {}
            (Kind::Boolean, Node::Bool(value)) => self.out.push((*value).into()),
            (Kind::Int, _) => write_zigzag(&mut self.out, value.number::<i32>()?.into()),
            (Kind::Long, _) => write_zigzag(&mut self.out, value.number()?),
            (Kind::Float, _) => {
                let fits = |n: &f64| self.is_check || (*n as f32).is_finite();
                let number = value.number().filter(fits).or_else(special)?;
                self.out.extend((number as f32).to_le_bytes());
            }
            (Kind::Double, _) => {
                let number = value.number().filter(|n: &f64| self.is_check || n.is_finite());
                self.out.extend(number.or_else(special)?.to_le_bytes());
            }
            (Kind::String, Node::String(text)) => self.sized(text.as_bytes()),
            (Kind::Bytes, Node::String(text)) => self.sized(&latin1(text)?),
            (Kind::Fixed(size), Node::String(text)) => {
                self.out.extend(latin1(text).filter(|bytes| bytes.len() == *size)?);
            }
            (Kind::Enum { symbols, .. }, Node::String(text)) => {
                self.size(symbols.get_index_of(text)?);
            }
            _ => return None,
        }
        Some(())
    }

    fn union(&mut self, branches: &[Id], value: &Node, depth: usize) -> Written {
        let (types, start) = (&self.schema.types, self.out.len());
        let only = value.as_object().filter(|object| object.len() == 1 && !self.is_check);
        let named = |(index, id): (usize, &Id)| Some((index, only?.get(types[*id].name())?));
        let named = branches.iter().enumerate().find_map(named);
        let mut reason = None;
        let is_for_people = self.is_for_people;
        // A number goes to the branch that rounds it least.
        let rounding = |at: &usize| match types[branches[*at]].kind {
            _ if is_for_people && shown::is_unusual(&types[branches[*at]], value) => 3,
            Kind::Float => 2,
            Kind::Double => 1,
            _ => 0,
        };
        let order =
            (0..4).flat_map(|rank| (0..branches.len()).filter(move |at| rounding(at) == rank));
        for (index, value) in named.into_iter().chain(order.map(|at| (at, value))) {
            self.budget.spend(1)?;
            self.size(index);
            let Err(why) = self.value(branches[index], value, depth) else { return Ok(()) };
            self.out.truncate(start);
            if named.is_some() || (branches.len() == 2 && types[branches[index]].name() != "null") {
                reason.get_or_insert(why);
            }
        }
        Err(reason.unwrap_or_else(|| mismatch(value, "value of the union")))
    }
}

pub(super) fn mismatch(value: &Node, expected: &str) -> String {
    match value {
        Node::Array(_) => format!("an array is no valid {expected}"),
        Node::Object(_) => format!("an object is no valid {expected}"),
        Node::String(text) => format!("\"{text:.40}\" is no valid {expected}"),
        _ => format!("{value} is no valid {expected}"),
    }
}
