//! Field searches against the enums of schemas.

use std::sync::Arc;

use vltava_schema::{Format, Schema, Source};

use crate::{
    Search,
    record::{BatchBuilder, Records, batch::BATCH_BODY_AT},
};

/// How many of `records`, each a schema and JSON, `query` finds.
fn count_found(format: Format, query: &str, records: &[(&str, &str)]) -> Result<usize, String> {
    let mut search = Search::new("t", query, "json", "", "")?;
    let found = examine_all(&mut search, format, records)?;
    assert_eq!(search.symbol_warning().is_some(), search.check_comparisons().is_err());
    search.check_comparisons().map(|()| found)
}

fn examine(search: &mut Search, value: &[u8]) -> Result<bool, String> {
    let mut batch = BatchBuilder::default();
    batch.append(0, None, Some(value), &[]).unwrap();
    let batch = batch.finish();
    let record = Records::new(&batch[BATCH_BODY_AT..], 1).next().unwrap().unwrap();
    search.matches(&record, &search.decode(&record))
}

fn examine_all(
    search: &mut Search,
    format: Format,
    records: &[(&str, &str)],
) -> Result<usize, String> {
    let mut found = 0;
    for (id, (text, json)) in (1_i32..).zip(records) {
        let source = Source { name: "s".to_owned(), text: (*text).to_owned() };
        let schema = Schema::compile(format, &[source]).unwrap();
        let payload = schema.encode_shown(json.as_bytes(), None).unwrap();
        search.schemas.insert(id, Ok(Arc::new(schema)));

        let value = [&[0][..], &id.to_be_bytes(), &payload].concat();
        found += usize::from(examine(search, &value)?);
        assert_eq!(search.check_types(), Ok(()), "a later schema may have the symbol");
    }
    Ok(found)
}

#[test]
fn a_symbol_that_no_version_of_an_enum_has_is_an_error() {
    const AVRO: &str = r#"{"type":"record","name":"O","fields":[
        {"name":"st","type":{"type":"enum","name":"S","symbols":["NEW","PAID"]}},
        {"name":"note","type":"string"},
        {"name":"all","type":{"type":"array","items":"S"}},
        {"name":"by","type":{"type":"map","values":"S"}},
        {"name":"next","type":["null","O"]}]}"#;
    const PROTOBUF: &str = r#"syntax = "proto3"; enum S { NEW = 0; PAID = 1; }
        message O { S st = 1; string note = 2; repeated S all = 3; map<string, S> by = 4;
        O next = 5; }"#;
    const JSON: &str = r#"{"st":"NEW","note":"a","all":["NEW"],"by":{"a":"NEW"},
        "next":{"st":"NEW","note":"a","all":[],"by":{},"next":null}}"#;

    for (format, old) in [(Format::Avro, AVRO), (Format::Protobuf, PROTOBUF)] {
        let count = |query: &str| count_found(format, query, &[(old, JSON)]);
        for path in ["st", "all", "all.0", "all.*", "by.a", "next.st"] {
            assert_eq!(count(&format!("{path} = NEW")), Ok(1), "{path}");
            assert_eq!(count(&format!("{path} = PAID")), Ok(0), "{path}");
            for test in ["= PAYED", "!= PAYED", "= paid", "= 1"] {
                let why = count(&format!("{path} {test}")).unwrap_err();
                assert!(why.contains(&format!("{path} {test}: {path} is an enum")), "{why}");
                assert!(why.ends_with("They have NEW, PAID."), "{why}");
            }
        }
        for query in ["note = PAYED", "st = null", "st ~ pay", r#"all = '["PAID"]'"#] {
            assert_eq!(count(query), Ok(0), "{query}");
        }

        // No record has the symbol, but one version does.
        let new = old.replace("PAID", "SENT");
        for query in ["st = PAID", "st = SENT"] {
            assert_eq!(count_found(format, query, &[(old, JSON), (&new, JSON)]), Ok(0), "{query}");
        }
        let why = count_found(format, "st = OLD", &[(old, JSON), (&new, JSON)]).unwrap_err();
        assert!(why.ends_with("They have NEW, PAID, SENT."), "{why}");

        // The schema counts, whatever its records hold.
        const EMPTY: &str = r#"{"st":"NEW","note":"a","all":[],"by":{},"next":null}"#;
        for path in ["all", "by.a", "next.st"] {
            let query = format!("{path} = SENT");
            assert_eq!(count_found(format, &query, &[(old, JSON), (&new, EMPTY)]), Ok(0), "{path}");
            assert!(count_found(format, &query, &[(old, EMPTY)]).is_err(), "{path}");
        }
        let texts = old.replace(r#""items":"S""#, r#""items":"string""#);
        let texts = texts.replace("repeated S", "repeated string");
        assert_eq!(count_found(format, "all = SENT", &[(old, JSON), (&texts, EMPTY)]), Ok(0));
    }

    let alone = r#"{"type":"enum","name":"S","symbols":["NEW"]}"#;
    assert!(count_found(Format::Avro, "@value = OLD", &[(alone, r#""NEW""#)]).is_err());
    let or_text = format!(r#"[{alone},"string"]"#);
    assert_eq!(count_found(Format::Avro, "@value = OLD", &[(&or_text, r#""NEW""#)]), Ok(0));
}

#[test]
fn an_alias_that_is_never_printed_is_an_error() {
    const SCHEMA: &str = r#"syntax = "proto3";
        enum S { option allow_alias = true; NEW = 0; PAID = 1; SETTLED = 1; }
        message O { S st = 1; }"#;
    let count = |query| count_found(Format::Protobuf, query, &[(SCHEMA, r#"{"st":"SETTLED"}"#)]);
    let mut outcomes = ["st = PAID", "st = SETTLED"].map(|query| count(query).ok());
    outcomes.sort_unstable();
    assert_eq!(outcomes, [None, Some(1)]);
}

#[test]
fn an_undecoded_record_turns_the_error_into_a_warning() {
    const SCHEMA: &str = r#"syntax = "proto3"; enum S { NEW = 0; } message O { S st = 1; }"#;
    let mut search = Search::new("t", "st = OLD", "json", "", "").unwrap();
    assert_eq!(examine_all(&mut search, Format::Protobuf, &[(SCHEMA, "{}")]), Ok(0));

    // The registry was not queried for schema 99.
    assert!(examine(&mut search, b"\0\0\0\0\x63\x02").is_err());
    assert_eq!(search.check_comparisons(), Ok(()));
    assert!(search.symbol_warning().unwrap().ends_with("They have NEW."));
}
