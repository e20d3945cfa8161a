//! Tests of the decoders, on valid records and on those past a limit.

use crate::{frame::split_frame, print_test::try_compile, *};

fn decode(format: Format, texts: &[&str], payload: &[u8]) -> Result<String, String> {
    let work = || try_compile(format, texts)?.decode(payload);
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    std::thread::scope(|scope| thread.spawn_scoped(scope, work).unwrap().join().unwrap())
}

#[test]
fn integers_and_text_are_not_frames() {
    assert_eq!(split_frame(b"\0\0\0\x01\x02ab"), Some((258, &b"ab"[..])));
    for bytes in [&7_i64.to_be_bytes()[..], &7_i32.to_be_bytes(), b"hello!", b"\0\xff\0\0\0"] {
        assert_eq!(split_frame(bytes), None);
    }
}

#[test]
fn avro_follows_references_and_logical_types() {
    let price = r#"{"type":"fixed","name":"a.Price","size":2,"logicalType":"decimal",
        "precision":4,"scale":3}"#;
    let root = r#"{"type":"record","name":"R","namespace":"a","fields":[
        {"name":"p","type":["null","Price"],"default":"invalid"},
        {"name":"t","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#;
    assert_eq!(
        decode(Format::Avro, &[price, root], b"\x02\xff\xfb\x01").unwrap(),
        r#"{"p":-0.005,"t":"1969-12-31T23:59:59.999Z"}"#
    );
    let error = decode(Format::Avro, &["\"int\""], b"\x02\x02").unwrap_err();
    assert_eq!(error, "1 bytes are left after the value");
}

#[test]
fn avro_names_need_not_follow_the_specification() {
    let schema = r#"{"type":"record","name":"Value","namespace":"my-server.1","fields":[
        {"name":"a \"b","type":{"type":"enum","name":"E-1","symbols":["x-y"]}},
        {"name":"c","type":"my-server.1.E-1"}]}"#;
    let decoded = decode(Format::Avro, &[schema], b"\0\0").unwrap();
    assert_eq!(decoded, r#"{"a \"b":"x-y","c":"x-y"}"#);
    for name in ["", ".", "..", "a.", ".a", "é.", ".é", "é..é"] {
        for namespace in ["", ".", "é"] {
            let schema =
                format!(r#"{{"type":"fixed","size":1,"name":"{name}","namespace":"{namespace}"}}"#);
            assert_eq!(decode(Format::Avro, &[&schema], b"a").unwrap(), "\"YQ==\"", "{schema}");
        }
    }
}

#[test]
fn avro_is_bounded() {
    let huge = b"\xfe\xff\xff\xff\x07\0";
    let endless = r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R"}]}"#;
    let long_name = format!(r#"{{"type":"enum","name":"{}","symbols":["A"]}}"#, "n".repeat(300));
    let wide = format!("[{}\"int\"]", "\"a\",".repeat(700_000));
    for (schema, payload, why) in [
        (r#"{"type":"array","items":"null"}"#, &huge[..], "too many steps"),
        ("\"string\"", huge, "ends in the middle"),
        (r#"{"type":"fixed","name":"F","size":99999999999}"#, b"", "size"),
        (endless, b"", "nesting"),
        (&"[".repeat(100_000), b"", "nesting"),
        (&long_name, b"\0", "a name of more than"),
        (&wide, b"\0", "too many types"),
    ] {
        let error = decode(Format::Avro, &[schema], payload).unwrap_err();
        assert!(error.contains(why), "{why}: {error}");
    }
}

#[test]
fn protobuf_follows_imports_and_message_indexes() {
    let common = "syntax = 'proto3'; package c; enum E { option allow_alias = true; A = 0; B = 1; \
                  C = 0; }";
    let root = r#"syntax = "proto3"; import "0.proto"; import "confluent/meta.proto"; // }
        import "google/protobuf/timestamp.proto"; /* { **/
        message First { int32 n = 1 [(confluent.field_meta) = { doc: "a \" }" }]; }
        message Second { map<string, c.E> m = 1;
          message Inner { c.E e = 1; google.protobuf.Timestamp t = 2; } }"#;
    for (payload, json) in [
        (&b"\0\x10\x01"[..], r#"{"n":0,"(unknown fields)":[2]}"#),
        (b"\x02\x02\x0a\x05\x0a\x01k\x10\x01", r#"{"m":{"k":"B"}}"#),
        (
            b"\x04\x02\0\x08\x01\x12\x02\x08\x01",
            r#"{"e":"B","t":"1970-01-01T00:00:01.000000000Z"}"#,
        ),
    ] {
        assert_eq!(decode(Format::Protobuf, &[common, root], payload).unwrap(), json);
    }
}

#[test]
fn protobuf_is_bounded() {
    let plain = "syntax = 'proto3'; message M { M m = 1; }";
    let groups = [&[0][..], &[0x13; 100_000]].concat();
    for (schema, payload, why) in [
        (plain, &groups[..], "recursion"),
        (plain, b"\xfe\xff\xff\xff\x07", "message indexes"),
        (plain, b"\x02\x02", "message indexes"),
        (plain, &vec![0; SHOWN_BYTES_MAX + 1], "larger than"),
        (&"message M { /* } */ ".repeat(1_000), b"\0", "levels of nesting"),
        (&"message M { option a = '}'; ".repeat(1_000), b"\0", "levels of nesting"),
        ("syntax = 'proto3'; message M { map<float, int32> m = 1; }", b"\0\x0a\0", "key"),
    ] {
        let error = decode(Format::Protobuf, &[schema], payload).unwrap_err();
        assert!(error.contains(why), "{why}: {error}");
    }
    let forged = "syntax = 'proto3'; message M { repeated E e = 1; } \
                  message E { option map_entry = true; }";
    assert_eq!(decode(Format::Protobuf, &[forged], b"\0\x0a\0").unwrap(), r#"{"e":[{}]}"#);
    let name = "n".repeat(250);
    let verbose = format!("syntax = 'proto3'; message M {{ repeated M {name} = 1; }}");
    let payload = [&[0][..], &b"\x0a\0".repeat(20_000)].concat();
    assert!(decode(Format::Protobuf, &[&verbose], &payload).unwrap_err().contains("as JSON"));
}

#[test]
fn a_duplicate_json_key_is_shown_but_not_valid() {
    let text = r#"{"properties":{"n":{"type":"integer"}}}"#.into();
    let schema = Schema::compile(Format::Json, &[Source { name: "a".into(), text }]).unwrap();
    let record = br#"{"n":"text","\u006e":1}"#;
    assert!(schema.check(record).unwrap_err().ends_with(r#"the key "n" occurs twice"#));
    assert_eq!(schema.decode(record).unwrap().as_bytes(), record);
    assert_eq!(schema.check(br#"{"n":1,"inner":{"n":2}}"#), Ok(()));
}

#[test]
fn protobuf_numbers_are_exact_or_refused() {
    let text = "syntax = 'proto3'; import 'google/protobuf/wrappers.proto'; \
        message M { int64 s = 1; double d = 2; map<string, uint64> m = 3; \
        repeated google.protobuf.Int64Value w = 4; }";
    let schema = try_compile(Format::Protobuf, &[text]).unwrap();
    let again = |json: &str| schema.decode(&schema.encode(json.as_bytes(), None)?);
    for (json, part) in [
        (r#"{"s":9007199254740993}"#, "9007199254740993"),
        (r#"{"s":1e3}"#, "1000"),
        (r#"{"d":0.9611757480989835}"#, "0.9611757480989835"),
        (r#"{"d":51.248178375505404}"#, "51.248178375505404"),
    ] {
        assert!(again(json).unwrap().contains(part), "{json}");
    }
    for json in [
        r#"{"s":9007199254740993.0}"#,
        r#"{"s":-9223372036854775809}"#,
        r#"{"m":{"a":18446744073709551616}}"#,
        r#"{"w":[1234567890123456789e0]}"#,
    ] {
        assert!(again(json).unwrap_err().contains("must be a 64-bit integer"), "{json}");
    }
}

#[test]
fn avro_reads_what_it_shows() {
    let decimal = r#""logicalType":"decimal","precision":6,"scale":2"#;
    let (bytes, fixed) =
        (format!(r#""bytes",{decimal}"#), format!(r#""fixed","name":"F","size":20,{decimal}"#));
    for (kind, good, bad) in [
        (
            &*bytes,
            &["12.34", "-1.28", "1.28", "0.00", "-9999.99"][..],
            &["1.234", "10000", "1e-3", "1e999999999", r#""a""#][..],
        ),
        (&fixed, &["-0.01", "2.55"], &["10000"]),
        (r#""bytes""#, &[r#""aGk=""#], &[r#""hi!""#]),
        (r#""int","logicalType":"date""#, &[r#""1969-12-31""#], &[r#""2026-02-30""#]),
        (
            r#""long","logicalType":"timestamp-millis""#,
            &[r#""1969-12-31T23:59:59.999Z""#, r#""2026-01-31T14:30:00.250Z""#],
            &[
                r#""2026-01-31T14:30:00.2501Z""#,
                r#""2026-01-31T14:30:00""#,
                r#""2026-01-31T24:00:00Z""#,
            ],
        ),
        (
            r#""long","logicalType":"local-timestamp-micros""#,
            &[r#""2026-01-31T14:30:05.000001""#],
            &[],
        ),
    ] {
        let text = format!(
            r#"{{"type":"record","name":"R","fields":[
            {{"name":"v","type":["null",{{"type":{kind}}}]}},
            {{"name":"d","type":"bytes","default":"hi"}}]}}"#
        );
        let schema = try_compile(Format::Avro, &[&text]).unwrap();
        let encode =
            |value: &str| schema.encode_shown(format!(r#"{{"v":{value}}}"#).as_bytes(), None);
        for value in good {
            assert_eq!(
                schema.decode(&encode(value).unwrap()).unwrap(),
                format!(r#"{{"v":{value},"d":"aGk="}}"#)
            );
        }
        for value in bad {
            assert!(encode(value).unwrap_err().contains("is no valid"), "{value}");
        }
    }
}

#[test]
fn avro_reads_other_spellings_or_names_the_ambiguity() {
    let instant = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
    let local = r#"{"type":"long","logicalType":"local-timestamp-millis"}"#;
    let date = r#"{"type":"int","logicalType":"date"}"#;
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}"#;
    let again = |kind: &str, json: &str| {
        let schema = try_compile(Format::Avro, &[kind]).unwrap();
        schema.decode(&schema.encode_shown(json.as_bytes(), None)?)
    };

    for (kind, typed, shown) in [
        (instant, "2026-01-31T14:30:00+00:00", "2026-01-31T14:30:00.000Z"),
        (instant, "2026-01-31 16:30 +02:00", "2026-01-31T14:30:00.000Z"),
        (instant, "292278994-08-17T07:12:55.807Z", "292278994-08-17T07:12:55.807Z"),
        (local, "2026-01-31 14:30", "2026-01-31T14:30:00.000"),
        (date, "31.1.2026", "2026-01-31"),
        (date, "0003-02-26", "0003-02-26"),
        (date, "-005-02-26", "-005-02-26"),
        (&format!(r#"[{instant},"string"]"#), "2026-01-31 14:30Z", "2026-01-31 14:30Z"),
        (&format!(r#"[{date},"string"]"#), "31.1.2026", "31.1.2026"),
    ] {
        assert_eq!(again(kind, &format!("{typed:?}")), Ok(format!("{shown:?}")));
    }
    for (typed, shown) in [("1e2", "100.00"), ("-1.25E+1", "-12.50"), (r#""0E-8""#, "0.00")] {
        assert_eq!(again(decimal, typed).as_deref(), Ok(shown));
    }

    for (kind, typed, why) in [
        (date, "03-02-26", "year, month and day is ambiguous"),
        (date, "03/02/2026", "year, month and day is ambiguous"),
        (date, "2026-01-31T23:00:00-05:00", "time of day"),
        (instant, "03-02-26T14:30:00Z", "year, month and day is ambiguous"),
        (instant, "2026-01-31 14:30", "without a zone"),
        (local, "2026-01-31T14:30:00Z", "has no zone"),
    ] {
        let error = again(kind, &format!("{typed:?}")).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn protobuf_reads_both_notations_of_well_known_types() {
    let nested = r#"{"fields":{"fields":{"struct_value":{"fields":{}}}}}"#;
    let not_a_number = r#"{"fields":{"a":{"number_value":"NaN"}}}"#;
    for (file, name, by_fields, short) in [
        ("wrappers", "StringValue", r#"{"value":"DHL"}"#, r#""DHL""#),
        ("wrappers", "Int64Value", r#"{"value":0}"#, "0"),
        ("duration", "Duration", r#"{"seconds":1,"nanos":500000000}"#, r#""1.500s""#),
        ("field_mask", "FieldMask", r#"{"paths":["a_b","c"]}"#, r#""aB,c""#),
        ("field_mask", "FieldMask", r#"{"paths":["aB"]}"#, r#"{"paths":["aB"]}"#),
        ("struct", "Struct", r#"{"fields":{"floor":{"number_value":3.0}}}"#, r#"{"floor":3}"#),
        ("struct", "Struct", r#"{"fields":{"fields":{"bool_value":true}}}"#, r#"{"fields":true}"#),
        ("struct", "Struct", nested, nested),
        ("struct", "Struct", not_a_number, not_a_number),
        ("struct", "Value", r#"{"null_value":"NULL_VALUE"}"#, "null"),
        ("struct", "ListValue", r#"{"values":[{"string_value":"a"}]}"#, r#"["a"]"#),
    ] {
        let text = format!(
            "syntax = 'proto3'; import 'google/protobuf/{file}.proto'; \
             message M {{ google.protobuf.{name} v = 1; }}"
        );
        let schema = try_compile(Format::Protobuf, &[&text]).unwrap();
        let [by_fields, short] = [by_fields, short].map(|json| format!(r#"{{"v":{json}}}"#));

        for json in [&by_fields, &short] {
            let payload = schema.encode_shown(json.as_bytes(), None).unwrap();
            assert_eq!(schema.decode(&payload).unwrap(), by_fields);
            assert_eq!(schema.decode_short(&payload).unwrap(), short);
        }
    }
}
