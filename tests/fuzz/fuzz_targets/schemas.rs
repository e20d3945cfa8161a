//! Any text as a schema of each format, and any bytes as its record: nothing panics or exhausts its
//! memory, and printed text parses again. The input is the schema, a zero byte, then the record.
//!
//! `scripts/fuzz/run schemas`
#![no_main]

use libfuzzer_sys::fuzz_target;
use vltava_schema::{Budget, Form, Format, Schema, Source, diff};

fn compile(format: Format, text: &str) -> Result<Schema, String> {
    Schema::compile(format, &[Source { name: "a".into(), text: text.into() }])
}

fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(2, |byte| *byte == 0);
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let record = parts.next().unwrap_or_default();
    for format in [Format::Avro, Format::Protobuf, Format::Json] {
        let Ok(schema) = compile(format, &text) else { continue };
        for form in [Form::Canonical, Form::Normalized, Form::Serialized] {
            let printed = schema.print(form);
            _ = diff::lines(&text, &diff::pretty(&printed));
            match compile(format, &printed) {
                Ok(again) => _ = again.problems_reading(&schema, false, &mut Budget::default()),
                Err(why) => assert!(schema.check_strictly().is_err(), "{printed}: {why}"),
            }
        }
        _ = (schema.check(record), schema.encode(record, None), schema.encode_shown(record, None));
        let texts =
            [schema.decode(record).ok(), schema.decode_short(record), schema.to_json(record).ok()];
        for json in texts.into_iter().flatten() {
            _ = schema.encode_shown(json.as_bytes(), None);
            let again = compile(Format::Json, "true").unwrap().check(json.as_bytes());
            assert!(!again.is_err_and(|why| why.contains("expected")), "{json}");
        }
    }
});
