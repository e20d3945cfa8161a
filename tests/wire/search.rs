//! Searches in single records, and typed times and numbers.

use serde_json::Value;
use vltava_app::record::{BatchBuilder, Records, batch::BATCH_BODY_AT};
use vltava_search::{Search, number::parse_grouped, time::parse_time};

/// 2026-01-31T21:00:00Z.
const EVENING_MS: i64 = 1_769_893_200_000;
const EVENING: [&str; 17] = [
    "2026-01-31 21:00",
    "2026-01-31T21:00:00Z",
    "2026-01-31T21:00:00.000000000Z",
    "2026-01-31T23:00:00+02:00",
    "2026-01-31 20:30 -00:30",
    "2026-01-31 22:00:00+01",
    "2026-01-31 21:00:00,000 UTC",
    "2026-01-31T22:00+01:00[Europe/Prague]",
    "2026-01-31 22:00:00 +0100 CET",
    "2026/01/31 21:00",
    "31.1.2026 21:00",
    "20260131T210000Z",
    "Sat, 31 Jan 2026 21:00:00 GMT",
    "Sat Jan 31 21:00:00 UTC 2026",
    "1769893200",
    "1769893200000",
    "1769893200000000",
];

fn examine(search: &mut Search, value: &[u8]) -> Result<bool, String> {
    let mut batch = BatchBuilder::default();
    batch.append(0, Some(br#"{"id":"1000"}"#), Some(value), &[]).unwrap();
    let batch = batch.finish();
    let record = Records::new(&batch[BATCH_BODY_AT..], 1).next().unwrap().unwrap();
    search.matches(&record, &search.decode(&record))
}

fn finds(form: &str, query: &str, value: impl AsRef<[u8]>) -> Result<bool, String> {
    let mut search = Search::new("t", query, form, "", "")?;
    let outcome = examine(&mut search, value.as_ref());
    search.check_comparisons().and(outcome)
}

const ORDER: &str = r#"{"total":900.50,"city":"New York","no":null,"paid":true,"price":"12.50",
    "code":"007","big":12345678901234567890.11,"debt":-0.05,"ttl":"9.500s","a.b":1,"\u0148":1,
    "at":"2026-01-31T21:00:00.000Z","tags":["a","b"],"to":{"name":"\u0160árka"},
    "items":[{"name":"milk","sizes":[1]},{"name":"tea","sizes":[2,30]}]}"#;

#[test]
fn values_compare_by_type() {
    for query in [
        "total>800",
        "id > 800 AND city = New York",
        "total>1 or total<1 and id=0",
        "city ~ york and city >= 'N'",
        "no = null and total != null and paid = true",
        "total = 9.005e2 and price = 12.5 and price > 9",
        "big > 12345678901234567890.1 and debt < 0 and debt > -0.5",
        "ttl < 10s and ttl = 9.5s",
        "at = 2026-01-31 and at <= 2026-01-31",
        "tags = b and tags != c and tags = '[\"a\", \"b\"]'",
        "items.name = tea and items.*.sizes > 20 and items.0.name = milk",
        "to.name ~ šÁr and a.b = 1 and ň = 1 and items",
    ] {
        assert_eq!(finds("json", query, ORDER), Ok(true), "{query}");
    }
    for query in [
        "total <= 800",
        "(total>1 || total<1) && id=0",
        "no < 1 or other != 1",
        "code = 7 or price = '12.5'",
        "big = 12345678901234567890.12",
        "at > 2026-01-31",
        "tags != a or items.0.name = tea or items.2",
    ] {
        assert_eq!(finds("json", query, ORDER), Ok(false), "{query}");
    }
}

#[test]
fn every_spelling_of_a_time_is_the_same_time() {
    let is_epoch = |text: &str| text.parse::<i64>().is_ok();
    for typed in EVENING {
        assert_eq!(parse_time(typed, 0), Some(EVENING_MS), "{typed}");
        for stored in EVENING.into_iter().filter(|stored| !(is_epoch(stored) && is_epoch(typed))) {
            let json = if is_epoch(stored) { stored.to_owned() } else { format!("{stored:?}") };
            let finds = |query: String| finds("json", &query, format!("{{\"at\":{json}}}"));
            assert_eq!(finds(format!("at >= {typed} and at = '{typed}'")), Ok(true), "{stored}");
            assert_eq!(finds(format!("at < '{typed}' or at > '{typed}'")), Ok(false), "{stored}");
        }
    }

    for (text, ms) in
        [("15m", 100_000), ("4000000000d", 0), ("0", 0), ("1970-01-01T00:00:01.5Z", 1_500)]
    {
        assert_eq!(parse_time(text, 1_000_000), Some(ms), "{text}");
    }
    for text in [
        "soon",
        "-5",
        "2026",
        "1.5h",
        "03-02-26",
        "03/02/2026",
        "2026-02-30",
        "2026-01-01 24:00",
        "2026-01-01 1:1.é",
        "2026-01-01 14.30",
        "2026-01-01 9:00 PM",
        "2026-01-01 9:00 CST",
    ] {
        assert_eq!(parse_time(text, 0), None, "{text}");
    }
}

#[test]
fn a_comparison_without_sense_is_an_error() {
    for query in [
        "city > 1",
        "city > 2026-01-31",
        "total = many",
        "total != many",
        "total > '1,000'",
        "total > 2026-01-31",
        "at > 'yesterday'",
        "at > 2026",
        "at = 03-02-26",
        "paid = yes",
        "paid > 0",
        "to = x",
        "ttl > 5",
    ] {
        assert!(finds("json", query, ORDER).unwrap_err().contains("Cannot compare"), "{query}");
    }

    // One odd record is not the query's fault.
    let mut search = Search::new("t", "total > 800", "json", "", "").unwrap();
    assert!(examine(&mut search, br#"{"total":"many"}"#).is_err());
    assert_eq!(examine(&mut search, ORDER.as_bytes()), Ok(true));
    assert_eq!(search.check_comparisons(), Ok(()));
}

#[test]
fn a_small_number_is_no_time() {
    for number in ["0", "0.00", "-0", "0.5", "\"0\"", "5", "-1"] {
        let why = finds("json", "n < 2026-01-01", format!(r#"{{"n":{number}}}"#)).unwrap_err();
        assert!(why.contains("Cannot compare n < 2026-01-01: n is a number"), "{number}: {why}");
    }
    assert!(finds("json", "n = 1970-01-01", r#"{"n":0}"#).is_err());
    assert_eq!(finds("json", "at > 0", ORDER), Ok(true));

    // Among times, it is one odd record.
    let mut search = Search::new("t", "n > 2026-01-01", "json", "", "").unwrap();
    assert!(examine(&mut search, br#"{"n":0}"#).is_err());
    assert_eq!(examine(&mut search, br#"{"n":1769893200}"#), Ok(true));
    assert_eq!(search.check_comparisons(), Ok(()));
}

#[test]
fn what_is_not_understood_is_an_error() {
    for query in [
        "a >",
        "a => 1",
        "a <> 1",
        "a > b",
        "a=1 and",
        "a=1 nd b",
        "a=x,b=2",
        "(a",
        "a)",
        "not a",
        "city = Praha not paid",
        "state = not paid",
        "a in (1)",
        "a[0]=1",
        "$.a",
        ".a",
        "a:1",
        "a='x",
        "a=x*",
        "a > 1,000",
        "a > '03/02/2026'",
        " ",
        &"(".repeat(999),
    ] {
        assert!(finds("json", query, "").unwrap_err().contains("expected"), "{query}");
    }
    for query in ["0", "zz", "+1", "é"] {
        assert!(finds("hex", query, "").is_err(), "{query}");
    }
}

#[test]
fn text_is_found_in_any_case_and_through_escapes() {
    for (query, value, is_found) in [
        ("VLTA", "the Vltava", true),
        ("vltava!", "vltava", false),
        ("šárka", "ŠÁRKA", true),
        ("ΟΔΟΣ", "οδος", true),
        ("STRASSE", "Straße", true),
        ("PLZEŇ/🍺 \"a", r#""Plze\u0148\/\ud83c\udf7a \"a\"""#, true),
        ("ň", r"\\u0148 \ud83c \u014", false),
    ] {
        assert_eq!(finds("text", query, value), Ok(is_found), "{query}");
    }
    assert_eq!(finds("hex", "0x00 fF", [1, 0, 255]), Ok(true));
    assert_eq!(finds("hex", "00ff01", [0, 255]), Ok(false));
}

#[test]
fn json_is_malformed_when_another_parser_says_so() {
    let whole = ORDER.as_bytes();
    for at in r#"{"total":"#.len()..whole.len() {
        let replaced =
            b"\"\\{}[],:0.- \nx".map(|byte| [&whole[..at], &[byte], &whole[at + 1..]].concat());
        for json in replaced.into_iter().chain([whole[..at].to_vec()]) {
            let Ok(json) = String::from_utf8(json) else { continue };
            let is_valid = serde_json::from_str::<Value>(&json).is_ok();
            assert_eq!(finds("json", "total or items.name", &json).is_ok(), is_valid, "{json}");
        }
    }
    assert!(finds("json", "a", format!("{{\"a\":{}", "[".repeat(100_000))).is_err());
}

#[test]
fn a_number_may_have_the_spaces_that_the_console_shows() {
    let parsed = ["1\u{a0}243", "-1 243", "1243", "1 2", "1,243"].map(parse_grouped);
    assert_eq!(parsed, [Some(1243), Some(-1243), Some(1243), None, None]);
}
