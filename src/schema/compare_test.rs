//! Tests of the compatibility rules. Each row is a reader, a writer, and a part of the reason.

use crate::{Budget, Format, print_test::compile};

#[track_caller]
fn assert_rows(format: Format, wrap: impl Fn(&str) -> String, rows: &[(&str, &str, &str)]) {
    for (reader, writer, reason) in rows {
        let [r, w] =
            [reader, writer].map(|text| compile(format, &[&wrap(text).replace('\'', "\"")]));
        let found = r.problems_reading(&w, false, &mut Budget::default()).unwrap().join("\n");
        let is_right = found.contains(reason) && found.is_empty() == reason.is_empty();
        assert!(is_right, "{reader} reads {writer}: {found}");
        assert_eq!(r.problems_reading(&r, false, &mut Budget::default()), Ok(vec![]), "{reader}");
    }
}

#[test]
fn avro() {
    let rows = [
        ("{'name':'a','type':['null','int']}", "", "field 'a': the data lacks it"),
        ("{'name':'a','type':['null','R'],'default':null}", "", ""),
        ("{'name':'b','type':'long','aliases':['a']}", "{'name':'a','type':'int'}", ""),
        ("{'name':'a','type':'int'}", "{'name':'a','type':['int','null']}", "null cannot be read"),
    ];
    assert_rows(Format::Avro, |f| format!("{{'type':'record','name':'R','fields':[{f}]}}"), &rows);
}

#[test]
fn protobuf() {
    let rows = [
        ("B b = 1; message B {}", ".p.A.B b = 1; message B {}", ""),
        ("int64 renamed = 1; reserved 2;", "bool a = 1; string b = 2;", ""),
        ("int32 a = 1; int32 b = 2;", "int32 a = 1;", ""),
        ("map<int32, A> b = 1;", "map<int32, A> a = 1;", ""),
        ("oneof o { int32 a = 1; int32 b = 2; }", "int32 a = 1;", ""),
        ("oneof o { int32 a = 1; int32 b = 2; }", "int32 a = 1; int32 b = 2;", "MOVED_TO_ONEOF"),
        ("", "oneof o { int32 a = 1; }", "ONEOF_FIELD_REMOVED"),
        ("", "optional int32 a = 1;", ""),
        ("", "message B {}", "'p.A.B' is missing"),
        ("sint32 a = 1;", "int32 a = 1;", "'p.A.a' (1): int32 cannot be read as sint32"),
        ("int32 a = 1;", "repeated int32 a = 1;", "repeated"),
    ];
    let wrap = |body: &str| format!("syntax='proto3'; package p; message A {{ {body} }}");
    assert_rows(Format::Protobuf, wrap, &rows);
    let rows = [("X = 0;", "X = 0; Y = 1;", "its enum lacks"), ("X = 0; Y = 1;", "X = 0;", "")];
    let wrap = |values: &str| format!("message A {{ required E a = 1; enum E {{ {values} }} }}");
    assert_rows(Format::Protobuf, wrap, &rows);
}

#[test]
fn json() {
    let closed = "'properties':{'a':{'type':'string'}},'additionalProperties':false";
    let tree = |leaf| format!("'properties':{{'a':{{'$ref':'#'}},'n':{{'type':'{leaf}'}}}}");
    let rows = [
        ("'properties':{'a':{'type':'string'}}", "", "OPEN_CONTENT_MODEL"),
        (closed, "'additionalProperties':false", ""),
        ("'additionalProperties':false", closed, "property 'a': the object is closed"),
        (&tree("number"), &tree("integer"), ""),
        (&tree("integer"), &tree("number"), "property 'n': the type number"),
        ("'oneOf':[{'type':'null'},{'type':'string'}]", "'type':['null','string']", ""),
        ("'type':'string'", "'anyOf':[{'type':'null'},{'type':'string'}]", "type null"),
        ("'enum':[1.0,2]", "'const':1", ""),
        ("'enum':[1]", "'enum':[1,2]", "2 is rejected"),
        ("'exclusiveMaximum':3", "'maximum':3", "exclusiveMaximum"),
        ("'maximum':9007199254740992", "'maximum':9007199254740993", "maximum"),
        ("'exclusiveMaximum':3", "'maximum':3,'exclusiveMaximum':true", ""),
        ("'not':{'type':'number'}", "'not':{'type':'integer'}", "not may not"),
        ("'dependencies':{'a':['b']}", "", "dependency"),
    ];
    assert_rows(Format::Json, |keywords| format!("{{{keywords}}}"), &rows);
}

#[test]
fn json_keywords_apply_only_in_their_drafts() {
    let old = |rest: &str| format!("'$schema':'http://json-schema.org/draft-07/schema#',{rest}");
    let new =
        |rest: &str| format!("'$schema':'https://json-schema.org/draft/2020-12/schema',{rest}");
    let (needs, tuple) = ("'dependentRequired':{'a':['b']}", "'prefixItems':[{'type':'integer'}]");
    let (closed, mixed) =
        ("'unevaluatedProperties':false", format!("{tuple},'items':{{'type':'string'}}"));
    let rows = [
        (&*new(needs), &*old(needs), "dependency"),
        (&old(needs), &new(needs), ""),
        (&new(tuple), &old(tuple), "TYPE_NARROWED"),
        (&new(closed), &old(closed), "unevaluatedProperties may not"),
        (&old(&mixed), &new(&mixed), "TYPE_NARROWED"),
        (&new("'dependencies':{'a':['b']}"), "", ""),
        (needs, "", "dependency"),
    ];
    assert_rows(Format::Json, |keywords| format!("{{{keywords}}}"), &rows);
}

#[test]
fn an_exponential_json_schema_is_refused() {
    let choices = [r#"{"anyOf":[{"minimum":1},{"maximum":2}]}"#; 60].join(",");
    let schema = compile(Format::Json, &[&format!(r#"{{"allOf":[{choices}]}}"#)]);
    let why = schema.problems_reading(&schema, false, &mut Budget::for_record(0)).unwrap_err();
    assert!(why.contains("too complex"), "{why}");
}

/// On the test's own thread, whose stack is that of a broker's worker.
#[test]
fn the_deepest_records_are_checked_on_an_ordinary_stack() {
    let endless = r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R"}]}"#;
    let deep = "[".repeat(199) + &"]".repeat(199);
    for (format, text, payload) in [
        (Format::Avro, endless, &b""[..]),
        (Format::Protobuf, "message M {}", &[&[0][..], &[0x13; 1000]].concat()),
        (Format::Json, r##"{"items":{"$ref":"#"}}"##, deep.as_bytes()),
        (Format::Json, r##"{"anyOf":[{"$ref":"#"}]}"##, b"1"),
    ] {
        let why = compile(format, &[text]).check(payload).unwrap_err();
        assert!(why.contains("levels of nesting"), "{why}");
    }
}
