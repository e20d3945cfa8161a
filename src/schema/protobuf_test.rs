//! Tests of Protobuf's options and editions. `tests/system/registry/protos` compares with `protoc`.

use crate::{Budget, Form, Format, Schema, print_test::compile};

const RULES: &str = "
    syntax = 'proto2'; package v; import 'google/protobuf/descriptor.proto';
    message Rule {
      optional int32 min = 1; optional int32 max = 2; repeated string tags = 3;
      optional double top = 4; optional string note = 5 [retention = RETENTION_SOURCE];
      extensions 100 to 199;
    }
    extend Rule { optional bool is_date = 100; }
    extend google.protobuf.FieldOptions { optional Rule rule = 5000; }";

fn with_options(options: &str) -> Schema {
    let text =
        format!("syntax = 'proto3'; import '0.proto'; message M {{ int32 a = 1 [{options}]; }}");
    compile(Format::Protobuf, &[RULES, &text])
}

#[test]
fn options_are_compared_by_meaning() {
    let identity = |options| with_options(options).identity(false);
    let wanted = identity("(v.rule) = { min: 1, max: 2, tags: ['a', 'b'], top: -inf }");

    for same in [
        "(v.rule) = { max: 0x2 min: 1 tags: 'a' tags: 'b' top: -inf }",
        "(v.rule).top = -inf, (v.rule).tags = 'a', (v.rule).tags = 'b', (.v.rule).min = 1, \
         (v.rule).max = 2, (v.rule).note = 'not in generated code'",
    ] {
        assert_eq!(identity(same), wanted, "{same}");
    }
    assert_ne!(identity("(v.rule) = { min: 1, max: 2, tags: ['b', 'a'], top: -inf }"), wanted);
    assert_ne!(identity("(undefined) = 1"), identity("(undefined) = 2"));
}

#[test]
fn a_descriptor_keeps_an_option_that_extends_an_option() {
    let schema = with_options("(v.rule).(v.is_date) = true");
    let again = compile(Format::Protobuf, &[RULES, &schema.print(Form::Serialized)]);

    assert!(again.print(Form::Canonical).contains("(v.rule) = { [v.is_date]: true }"));
    assert_eq!(again.identity(false), schema.identity(false));
}

#[test]
fn an_extension_range_keeps_its_options() {
    let text = "message M { extensions 7 [declaration = { number: 7, reserved: true }]; }";
    let schema = compile(Format::Protobuf, &[text]);
    schema.check_strictly().unwrap();
    assert!(schema.print(Form::Canonical).contains("extensions 7 to 7 [declaration = {"));
}

#[test]
fn an_edition_is_the_same_as_text_and_as_a_descriptor() {
    let text = r#"edition = "2024";
package p;

import option "google/protobuf/go_features.proto";

option features.(pb.go).api_level = API_OPAQUE;

message A {
  reserved 9;
  reserved old;

  int32 id = 1 [default = 7];
  B b = 2 [features.message_encoding = DELIMITED];
  export message B {
  }
  map<string, B> all = 3;
  repeated string names = 4;

  oneof o {
    E e = 5;
  }
}
local enum E {
  option features.enum_type = CLOSED;

  X = 1;
}
"#;
    let schema = compile(Format::Protobuf, &[text]);
    schema.check_strictly().unwrap();
    assert_eq!(schema.print(Form::Canonical), text);

    let again = compile(Format::Protobuf, &[&schema.print(Form::Serialized)]);
    assert_eq!(again.identity(false), schema.identity(false));
    assert!(again.print(Form::Canonical).contains("export message B"));
}

#[test]
fn features_decide_how_records_are_read() {
    let edition = |body: &str| compile(Format::Protobuf, &[&format!("edition = '2023'; {body}")]);

    let presence =
        edition("message M { int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT]; }");
    assert_eq!(presence.to_json(&[0]).unwrap(), r#"{"b":0}"#);
    assert_eq!(presence.encode(br#"{"a":0,"b":0}"#, None).unwrap(), [0, 8, 0]);

    let required =
        edition("message M { int32 a = 1 [features = { field_presence: LEGACY_REQUIRED }]; }");
    assert!(required.check(&[0]).unwrap_err().contains("the required field a is missing"));

    let delimited = edition(
        "option features.message_encoding = DELIMITED; \
         message M { M m = 1; E e = 2; } enum E { X = 0; }",
    );
    assert_eq!(delimited.encode(br#"{"m":{"e":"X"}}"#, None).unwrap(), [0, 0x0b, 0x10, 0, 0x0c]);

    let problems = |reader: &Schema, text| {
        let writer = compile(Format::Protobuf, &[text]);
        reader.problems_reading(&writer, false, &mut Budget::default()).unwrap().len()
    };
    assert_eq!(problems(&presence, "syntax = 'proto3'; message M { int32 a = 1; }"), 0);
    assert_eq!(problems(&required, "syntax = 'proto3'; message M { int32 a = 1; }"), 1);
    assert_eq!(problems(&delimited, "syntax = 'proto3'; message M { M m = 1; }"), 1);
}
