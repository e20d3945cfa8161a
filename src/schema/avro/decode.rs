//! Avro's binary encoding as JSON.

use super::{Id, Kind, Schema, Type};
use crate::{
    base::civil::Civil,
    frame::{read_zigzag, take},
    limits::{Budget, DEPTH_MAX, descend},
    node::Node,
    output::{Json, Written},
};

impl Schema {
    /// In Avro's JSON encoding, unless it `is_for_people`.
    pub(crate) fn decode(
        &self,
        rest: &[u8],
        mut out: Json,
        is_for_people: bool,
    ) -> Result<String, String> {
        let budget = Budget::for_record(rest.len());
        let mut decoder = Decoder { schema: self, rest, is_for_people, budget };
        let root = &self.types[self.root];
        // Confluent's serializers write these without a length.
        if matches!(root.kind, Kind::Bytes) {
            return decoder.bytes(&mut out, rest, root).map(|()| out.text);
        }
        decoder.value(&mut out, self.root, 0)?;
        match decoder.rest.len() {
            0 => Ok(out.text),
            left => Err(format!("{left} bytes are left after the value")),
        }
    }
}

struct Decoder<'a> {
    schema: &'a Schema,
    rest: &'a [u8],
    is_for_people: bool,
    /// A null takes no bytes, so the length of a record does not bound its values.
    budget: Budget,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, out: &mut Json, id: Id, depth: usize) -> Written {
        self.budget.spend(1)?;
        let (of, depth) = (&self.schema.types[id], descend(depth, DEPTH_MAX)?);
        match &of.kind {
            Kind::Record { fields, .. } => {
                let fields = fields.iter().map(|(name, field)| (name, (name, field.of)));
                out.object(fields, |out, (name, id)| {
                    self.value(out, id, depth).map_err(|why| format!("field {name}: {why}"))
                })
            }
            Kind::Array(items) => self.blocks(out, *items, ['[', ']'], depth),
            Kind::Map(values) => self.blocks(out, *values, ['{', '}'], depth),
            Kind::Union(branches) => {
                let id = *branches.get(self.size()?).ok_or("the union has no such branch")?;
                let branch = &self.schema.types[id];
                if self.is_for_people || matches!(branch.kind, Kind::Null) {
                    return self.value(out, id, depth);
                }
                out.object([(branch.name(), id)], |out, id| self.value(out, id, depth))
            }
            _ => self.scalar(out, of),
        }
    }

    fn scalar(&mut self, out: &mut Json, of: &Type) -> Written {
        match &of.kind {
            Kind::Boolean => match self.array()? {
                [byte @ (0 | 1)] => out.raw(byte == 1),
                [byte] => Err(format!("{byte} is no boolean")),
            },
            Kind::Int | Kind::Long => self.integer(out, of),
            Kind::Float => out.float(f32::from_le_bytes(self.array()?)),
            Kind::Double => out.float(f64::from_le_bytes(self.array()?)),
            Kind::String => self.string(out),
            Kind::Bytes | Kind::Fixed(_) => {
                let size = if let Kind::Fixed(size) = of.kind { size } else { self.size()? };
                let bytes = take(&mut self.rest, size)?;
                self.bytes(out, bytes, of)
            }
            Kind::Enum { symbols, .. } => {
                out.string(symbols.get_index(self.size()?).ok_or("the enum has no such symbol")?)
            }
            _ => out.raw("null"),
        }
    }

    fn blocks(
        &mut self,
        out: &mut Json,
        id: Id,
        [open, close]: [char; 2],
        depth: usize,
    ) -> Written {
        out.raw(open)?;
        let mut separator = "";
        loop {
            let count = read_zigzag(&mut self.rest)?;
            match count {
                0 => return out.raw(close),
                // The size of the block in bytes.
                ..0 => _ = self.size()?,
                _ => {}
            }
            for _ in 0..count.unsigned_abs() {
                out.raw(std::mem::replace(&mut separator, ","))?;
                if open == '{' {
                    self.string(out)?;
                    out.raw(':')?;
                }
                self.value(out, id, depth)?;
            }
        }
    }

    fn size(&mut self) -> Result<usize, String> {
        let size = read_zigzag(&mut self.rest)?;
        usize::try_from(size).map_err(|_| format!("{size} is no length or index"))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], String> {
        take(&mut self.rest, N).map(|bytes| std::array::from_fn(|at| bytes[at]))
    }

    fn string(&mut self, out: &mut Json) -> Written {
        let size = self.size()?;
        out.string(str::from_utf8(take(&mut self.rest, size)?).or(Err("a string is not UTF-8"))?)
    }

    fn logical_type<'t>(&self, of: &'t Type) -> Option<&'t str> {
        self.is_for_people.then(|| of.properties.get("logicalType")?.as_str())?
    }

    fn bytes(&self, out: &mut Json, bytes: &'a [u8], of: &Type) -> Written {
        if self.logical_type(of) == Some("decimal") {
            out.decimal(bytes, of.properties.get("scale").and_then(Node::number).unwrap_or(0))
        } else if self.is_for_people {
            out.bytes(bytes)
        } else {
            out.string(&bytes.iter().copied().map(char::from).collect::<String>())
        }
    }

    fn integer(&mut self, out: &mut Json, of: &Type) -> Written {
        let (value, is_int) = (read_zigzag(&mut self.rest)?, matches!(of.kind, Kind::Int));
        if is_int && i32::try_from(value).is_err() {
            return Err(format!("{value} is no int"));
        }
        let logical = self.logical_type(of).unwrap_or_default();
        let (unit, zone) = logical.strip_prefix("local-").map_or((logical, "Z"), |unit| (unit, ""));
        match (unit, is_int) {
            ("date", true) => {
                let Civil { year, month, day, .. } = Civil::from_unix_ms(value * 86_400_000);
                out.string(&format!("{year:04}-{month:02}-{day:02}"))
            }
            ("timestamp-millis", false) => out.time(value.into(), 3, zone),
            ("timestamp-micros", false) => out.time(value.into(), 6, zone),
            ("timestamp-nanos", false) => out.time(value.into(), 9, zone),
            _ => out.raw(value),
        }
    }
}
