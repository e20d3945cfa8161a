//! A value of a schema for the user to edit, as the produce form takes it. It follows the types, and
//! may break other rules such as patterns: the form checks those when it is sent. Synchronous.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use vltava_schema::{Form, Format, Schema};

use crate::{base::civil::rfc3339, now_ms};

/// Schemas can be recursive, and expand exponentially.
const DEPTH_MAX: usize = 12;
const BYTES_MAX: usize = 256 << 10;

pub(crate) fn sample(format: Format, schema: &Schema) -> String {
    if format == Format::Protobuf {
        // The first message without content, which is decoded with its defaults.
        return schema.decode(&[0]).unwrap_or_default();
    }

    let root = serde_json::from_str(&schema.print(Form::Resolved)).unwrap_or_default();
    let mut sampler = Sampler { root: &root, named: BTreeMap::new(), out: String::new() };
    if format == Format::Avro {
        sampler.collect_names(&root);
        sampler.avro(&root, 0);
    } else {
        sampler.json_schema(&root, 0);
    }
    if sampler.out.len() > BYTES_MAX { String::new() } else { sampler.out }
}

struct Sampler<'a> {
    root: &'a Value,
    /// Avro's types, by their names without the namespace.
    named: BTreeMap<&'a str, &'a Value>,
    /// Text, which keeps the order of the fields.
    out: String,
}

fn short_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// For a type, a logical type or a format.
fn scalar(kind: &str) -> Option<Value> {
    let now = || rfc3339(now_ms());
    Some(match kind {
        "null" => Value::Null,
        "boolean" => json!(false),
        "int" | "long" | "float" | "double" | "decimal" | "integer" | "number" => json!(0),
        "string" | "bytes" => json!(""),
        "map" => json!({}),
        "uuid" => json!("00000000-0000-0000-0000-000000000000"),
        "date" => json!(now().split('T').next()),
        "date-time" | "timestamp-millis" | "timestamp-micros" | "timestamp-nanos" => json!(now()),
        _ => return None,
    })
}

impl<'a> Sampler<'a> {
    fn push(&mut self, value: &Value) {
        self.out += &value.to_string();
    }

    fn object(
        &mut self,
        fields: impl Iterator<Item = (&'a str, &'a Value)>,
        write: impl Fn(&mut Self, &'a Value),
    ) {
        self.out.push('{');
        for (index, (name, of)) in fields.enumerate() {
            if self.out.len() > BYTES_MAX {
                return;
            }
            self.out += &format!("{}{}:", if index > 0 { "," } else { "" }, json!(name));
            write(self, of);
        }
        self.out.push('}');
    }

    /// With one item near the top. Empty arrays below end a recursion.
    fn array(&mut self, depth: usize, write: impl FnOnce(&mut Self)) {
        self.out.push('[');
        if depth < 3 {
            write(self);
        }
        self.out.push(']');
    }

    fn collect_names(&mut self, of: &'a Value) {
        if let (Some("record" | "enum" | "fixed"), Some(name)) =
            (of["type"].as_str(), of["name"].as_str())
        {
            self.named.insert(short_name(name), of);
        }
        match of {
            Value::Array(all) => all.iter().for_each(|inner| self.collect_names(inner)),
            Value::Object(all) => all.values().for_each(|inner| self.collect_names(inner)),
            _ => {}
        }
    }

    fn avro(&mut self, of: &'a Value, depth: usize) {
        let kind = of.as_str().or_else(|| of["type"].as_str()).unwrap_or_default();
        if let Some(value) = of["logicalType"].as_str().and_then(scalar).or_else(|| scalar(kind)) {
            return self.push(&value);
        }

        match (kind, of) {
            _ if depth > DEPTH_MAX => self.push(&Value::Null),
            (_, Value::Array(branches)) => {
                let null = branches.iter().find(|branch| *branch == "null");
                self.avro(null.unwrap_or_else(|| &of[0]), depth + 1);
            }
            ("record", _) => {
                let fields = of["fields"].as_array().into_iter().flatten();
                let fields = fields.filter_map(|f| Some((f["name"].as_str()?, &f["type"])));
                self.object(fields, |this, of| this.avro(of, depth + 1));
            }
            ("array", _) => self.array(depth, |this| this.avro(&of["items"], depth + 1)),
            ("enum", _) => self.push(&of["symbols"][0]),
            ("fixed", _) => {
                let size = of["size"].as_u64().and_then(|size| u16::try_from(size).ok());
                self.push(&json!(STANDARD.encode(vec![0; size.unwrap_or(0).into()])));
            }
            (name, _) => match self.named.get(short_name(name)) {
                Some(named) => self.avro(named, depth + 1),
                None => self.push(&Value::Null),
            },
        }
    }

    fn json_schema(&mut self, of: &'a Value, depth: usize) {
        let first = |paths: &[&str]| paths.iter().find_map(|path| of.pointer(path));
        if let Some(value) = first(&["/const", "/default", "/examples/0", "/enum/0", "/minimum"]) {
            return self.push(value);
        }

        let referred = of["$ref"].as_str().and_then(|to| self.root.pointer(to.strip_prefix('#')?));
        let inner = referred.or_else(|| first(&["/oneOf/0", "/anyOf/0", "/allOf/0"]));
        let kind = first(&["/type/0", "/type"]).and_then(Value::as_str).unwrap_or_default();
        match (of["properties"].as_object(), inner) {
            _ if depth > DEPTH_MAX => self.push(&Value::Null),
            (Some(properties), _) => {
                let fields = properties.iter().map(|(name, of)| (name.as_str(), of));
                self.object(fields, |this, of| this.json_schema(of, depth + 1));
            }
            (None, Some(inner)) => self.json_schema(inner, depth + 1),
            _ if kind == "array" => {
                self.array(depth, |this| this.json_schema(&of["items"], depth + 1))
            }
            _ => {
                let value = of["format"].as_str().and_then(scalar).or_else(|| scalar(kind));
                self.push(&value.unwrap_or_else(|| json!({})));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use vltava_schema::Source;

    use super::*;

    #[test]
    fn a_sample_matches_its_schema() {
        let avro = r#"{"type": "record", "name": "a.Order", "fields": [
            {"name": "id", "type": {"type": "fixed", "name": "Id", "size": 4}},
            {"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}},
            {"name": "old", "type": ["null", {"type": "enum", "name": "S", "symbols": ["NEW"]}]},
            {"name": "state", "type": "S"},
            {"name": "parts", "type": {"type": "array", "items": "Order"}}]}"#;
        let json = r##"{"properties": {"id": {"$ref": "#/definitions/id"}}, "required": ["id"],
            "definitions": {"id": {"type": "integer", "minimum": 5}}}"##;
        let proto = r#"syntax = "proto3"; message M { int64 id = 1; repeated string tags = 2; }"#;

        for (format, text) in
            [(Format::Avro, avro), (Format::Json, json), (Format::Protobuf, proto)]
        {
            let source = Source { name: "schema".to_owned(), text: text.to_owned() };
            let schema = Schema::compile(format, &[source]).unwrap();
            let sample = sample(format, &schema);
            assert!(sample.starts_with("{\"id\":"), "{sample}");
            assert_eq!(schema.encode_shown(sample.as_bytes(), None).err(), None, "{sample}");
        }
    }
}
