//! Tests of the parsers and printers. `tests/system/registry` compares Avro's with Java's.

use crate::{Form, Format, Schema, Source, diff};

pub(crate) fn try_compile(format: Format, texts: &[&str]) -> Result<Schema, String> {
    let source =
        |(n, text): (usize, &&str)| Source { name: format!("{n}.proto"), text: (*text).to_owned() };
    Schema::compile(format, &texts.iter().enumerate().map(source).collect::<Vec<_>>())
}

#[track_caller]
pub(crate) fn compile(format: Format, texts: &[&str]) -> Schema {
    try_compile(format, texts).unwrap()
}

#[test]
fn avro_has_one_spelling_of_names_and_primitives() {
    let print = |text| compile(Format::Avro, &[text]).print(Form::Canonical);
    assert_eq!(print("\u{feff}/* a */ {\"type\": \"string\"}\r\n"), "\"string\"");
    let given = r#"{"z":1e7,"name":"a.R","type":"record","fields":[
        {"type":{"type":"fixed","name":"F","namespace":"a","size":1},"name":"f"},
        {"name":"g","type":"a.F"}]}"#;
    let canonical = r#"{"type":"record","name":"R","namespace":"a","fields":[
        {"name":"f","type":{"type":"fixed","name":"F","size":1}},
        {"name":"g","type":"F"}],"z":1.0E7}"#;
    assert_eq!(print(given), canonical.replace(['\n', ' '], ""));
}

#[test]
fn avro_references_are_printed_by_name_unless_resolved() {
    let fixed = r#"{"type":"fixed","name":"F","namespace":"a","size":1}"#;
    let schema = compile(Format::Avro, &[fixed, r#"["a.F"]"#]);
    assert_eq!(schema.print(Form::Canonical), r#"["a.F"]"#);
    assert_eq!(schema.print(Form::Resolved), format!("[{fixed}]"));
}

#[test]
fn invalid_schemas_are_refused_with_the_cause() {
    let record = |fields| format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    let twice = r#"{"name":"a","type":{"type":"fixed","name":"R","size":1}}"#;
    for (format, text, cause) in [
        (Format::Avro, &*record(twice), "R is defined twice"),
        (Format::Avro, &record(r#"{"name":"a-b","type":"int"}"#), "\"a-b\""),
        (Format::Avro, "{\n\"type\":int}", "line 2, column 8"),
        (Format::Protobuf, "import '/etc/passwd';", "import"),
        (Format::Protobuf, "import 'other.proto';", "needs a reference"),
        (Format::Protobuf, "syntax='proto3'; message M { reserved 1; int32 a = 1; }", "reserved"),
        (Format::Protobuf, "edition = '2031';", "use 2023 or 2024"),
        (Format::Protobuf, "edition = '2023';\nmessage M { optional bool a = 1; }", "line 2: ed"),
        (Format::Protobuf, "edition = '2023'; option features.enum_type = AJAR;", "AJAR"),
        (Format::Json, r#"{"pattern":"("}"#, "the pattern ( is not supported"),
        (Format::Json, r#"{"pattern":"^.{1,900000}$"}"#, "maxLength"),
        (Format::Protobuf, "abcd", "FileDescriptorProto"),
        (Format::Json, r#"{"$ref":"file:///etc/passwd"}"#, "not fetched"),
        (Format::Json, r#"{"type":"int"}"#, "\"type\""),
        (Format::Json, "[]", "object or a boolean"),
    ] {
        let why = try_compile(format, &[text]).and_then(|s| s.check_strictly()).unwrap_err();
        assert!(why.contains(cause), "{text}: {why}");
    }
}

#[test]
fn an_ill_typed_avro_default_is_found_only_on_request() {
    let text = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"0"}]}"#;
    let schema = compile(Format::Avro, &[text]);
    assert_eq!(schema.check_strictly(), Ok(()));
    assert!(schema.check_defaults().unwrap_err().contains("field R.a"));
}

#[test]
fn patterns_with_long_repetitions_work() {
    for pattern in [r"^.{1,1024}$", r"^\p{L}{1,50}$", r"^[^\s]{1,2048}$"] {
        let schema = compile(Format::Json, &[&serde_json::json!({"pattern": pattern}).to_string()]);
        assert_eq!(schema.check_strictly(), Ok(()), "{pattern}");
        assert_eq!(schema.check("\"Annä\"".as_bytes()), Ok(()), "{pattern}");

        let long = format!("\"{}\"", "a".repeat(2049));
        assert!(schema.check(long.as_bytes()).unwrap_err().contains("does not match"), "{pattern}");
    }
}

#[test]
fn an_infinite_double_has_the_name_that_java_gives_it() {
    let schema = compile(Format::Avro, &["\"double\""]);
    let payload = f64::NEG_INFINITY.to_le_bytes();
    assert_eq!(schema.to_json(&payload).unwrap(), "\"-Infinity\"");
    assert_eq!(schema.encode(b"\"-Infinity\"", None).unwrap(), payload);
}

#[test]
fn protobuf_is_the_same_as_text_and_as_a_descriptor() {
    let proto3 = r#"syntax = "proto3";
package p;

import "confluent/meta.proto";

option java_package = "a\"{é}";

message A {
  reserved 9 to max;
  reserved "x";

  optional B b = 1 [json_name = "B"];
  message B {
  }
  map<string, B> my_map = 2 [(confluent.field_meta) = { params: [{ key: "a", value: "- 1" }] }];

  oneof o {
    E e = 3;
  }
}
enum E {
  option allow_alias = true;

  X = 0;
  Y = 0 [deprecated = true];
}

service S {
  rpc F (stream A) returns (A.B);
}
"#;
    let proto2 = r#"syntax = "proto2";

message A {
  extensions 5 to 9;

  required bytes a = 1 [default = "\001\""];
  repeated group G = 2 {
    optional double d = 1 [default = -inf];
  }
}

extend A {
  repeated int32 n = 5 [packed = true];
}
"#;
    for text in [proto3, proto2] {
        let schema = compile(Format::Protobuf, &[text]);
        schema.check_strictly().unwrap();
        assert_eq!(schema.print(Form::Canonical), text);
        let again = compile(Format::Protobuf, &[&schema.print(Form::Serialized)]);
        assert_eq!(again.identity(false), schema.identity(false));
        assert_eq!(again.print(Form::Serialized), schema.print(Form::Serialized));
    }
}

#[test]
fn json_goes_through_each_format_and_back() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"u","type":["null","R","bytes"]},
        {"name":"m","type":{"type":"map","values":"double"},"default":{}}]}"#;
    let wrapped = r#"{"u":{"R":{"u":{"bytes":"ÿ"},"m":{}}},"m":{"k":1.5}}"#;
    let proto = "syntax='proto3'; message A { message B { repeated int64 a_b = 1; } }";
    for (format, text, given, printed) in [
        (Format::Avro, avro, wrapped, wrapped),
        (Format::Avro, avro, r#"{"u":{"u":"ÿ"},"m":{"k":1.5}}"#, wrapped),
        (Format::Protobuf, proto, r#"{"a_b":[1]}"#, r#"{"aB":["1"]}"#),
        (Format::Json, r#"{"required":["a"]}"#, r#"{ "a": 1.50 }"#, r#"{"a":1.50}"#),
    ] {
        let schema = compile(format, &[text]);
        let payload = schema.encode(given.as_bytes(), Some("A.B")).unwrap();
        assert_eq!(
            (schema.check(&payload), schema.to_json(&payload)),
            (Ok(()), Ok(printed.into()))
        );
        assert!(schema.check(&payload[..payload.len() - 1]).is_err(), "{given}");
        assert!(schema.encode(br#"{"other":1}"#, None).is_err(), "{given}");
    }
}

#[test]
fn numbers_are_not_changed_where_the_schema_can_hold_them() {
    let schema = compile(Format::Avro, &[r#"["float","double","long"]"#]);
    let stored = |text: &str| schema.to_json(&schema.encode(text.as_bytes(), None)?);
    assert_eq!(stored("9007199254740993").unwrap(), r#"{"long":9007199254740993}"#);
    assert_eq!(stored("0.1").unwrap(), r#"{"double":0.1}"#);
    assert!(stored(r#"{"float":1e300}"#).is_err());
}

#[test]
fn a_diff_marks_only_what_has_changed() {
    let marked = diff::lines("a\nb\nc\nd", "a\nc\nx\nd,\ne");
    assert_eq!(marked, [(' ', "a"), ('-', "b"), (' ', "c"), ('+', "x"), (' ', "d,"), ('+', "e")]);
}
