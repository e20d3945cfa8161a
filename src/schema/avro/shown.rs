//! Reads the notation in which `decode` shows values to people: decimals as numbers, bytes as Base64,
//! dates and timestamps as ISO 8601. Other usual spellings of a time are read too.

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{Kind, Type, encode::mismatch};
use crate::{
    decimal::{Decimal, complement},
    node::Node,
    time::{NS_PER_DAY, Time},
};

const FIXED_BYTES_MAX: usize = 1024;

fn logical_type(of: &Type) -> &str {
    of.properties.get("logicalType").and_then(Node::as_str).unwrap_or_default()
}

/// `value` in Avro's JSON encoding; `None` if the two notations are the same.
pub(super) fn as_encoded(of: &Type, value: &Node) -> Result<Option<Node>, String> {
    let logical = logical_type(of);
    let (unit, zone) = logical.strip_prefix("local-").map_or((logical, "Z"), |unit| (unit, ""));
    let latin1 = |bytes: Vec<u8>| Node::String(bytes.into_iter().map(char::from).collect());
    let number = |n: i128| Node::Number(n.to_string());

    let read = match (&of.kind, value) {
        (Kind::Bytes | Kind::Fixed(_), Node::Number(text) | Node::String(text))
            if logical == "decimal" =>
        {
            let property = |name| of.properties.get(name).and_then(Node::number);
            let precision = property("precision").unwrap_or(38);
            let scale = property("scale").unwrap_or(0);
            let bytes = read_decimal(text, precision, scale).and_then(|n| pad(n, &of.kind));
            let expected = || format!("decimal with precision {precision} and scale {scale}");
            bytes.map(latin1).ok_or_else(expected)
        }
        (Kind::Bytes | Kind::Fixed(_), Node::String(text)) => {
            STANDARD.decode(text).map(latin1).map_err(|_| "Base64".to_owned())
        }
        (Kind::Int, Node::String(text)) if logical == "date" => {
            read_days(text).map(number).map_err(|why| format!("date, such as 2026-01-31: {why}"))
        }
        (Kind::Long, Node::String(text)) => {
            let unit_ns = match unit {
                "timestamp-millis" => 1_000_000,
                "timestamp-micros" => 1_000,
                "timestamp-nanos" => 1,
                _ => return Ok(None),
            };
            let ticks = read_ticks(text, unit_ns, zone.is_empty()).map(number);
            ticks.map_err(|why| format!("{logical}, such as 2026-01-31T14:30:00.250{zone}: {why}"))
        }
        _ => return Ok(None),
    };
    read.map(Some).map_err(|expected| mismatch(value, &expected))
}

/// Whether `of` would never be shown as `value`. In a union, that is rather a string or a double.
pub(super) fn is_unusual(of: &Type, value: &Node) -> bool {
    let (Node::Number(text) | Node::String(text)) = value else { return false };
    let has_only = |symbols: &str| text.chars().all(|c| c.is_ascii_digit() || symbols.contains(c));
    match (logical_type(of), value) {
        ("decimal", _) => !has_only("-."),
        ("date", Node::String(_)) => !has_only("-"),
        (logical, Node::String(_)) if logical.contains("timestamp-") => {
            !has_only("-T:.Z") || text.matches(':').count() != 2
        }
        _ => false,
    }
}

/// The unscaled value, if it has at most `precision` digits.
fn read_decimal(text: &str, precision: usize, scale: usize) -> Option<Vec<u8>> {
    let Some(number) = Decimal::parse(text) else {
        // Beyond 128 bits, a decimal is shown as bytes.
        return STANDARD.decode(text).ok().filter(|bytes| bytes.len() > 16 && precision > 38);
    };
    let value = number.unscaled(scale)?;
    (value.unsigned_abs().to_string().len() <= precision).then(|| complement(value))
}

/// Extends the sign of a two's complement to the size of a fixed type.
fn pad(bytes: Vec<u8>, kind: &Kind) -> Option<Vec<u8>> {
    let Kind::Fixed(size) = *kind else { return Some(bytes) };
    let padding = size.checked_sub(bytes.len()).filter(|_| size <= FIXED_BYTES_MAX)?;
    let sign = if *bytes.first()? < 0x80 { 0 } else { 0xff };
    Some([vec![sign; padding], bytes].concat())
}

fn read_days(text: &str) -> Result<i128, &'static str> {
    let time = Time::parse_field(text)?;
    time.is_day.then_some(time.ns / NS_PER_DAY).ok_or("it has a time of day")
}

/// In units of `unit_ns` since the Unix epoch.
fn read_ticks(text: &str, unit_ns: i128, is_local: bool) -> Result<i128, &'static str> {
    let ns = if is_local {
        let time = Time::parse_field(text)?;
        (!time.has_zone).then_some(time.ns).ok_or("a local time has no zone")?
    } else {
        Time::parse_instant(text)?
    };
    (ns % unit_ns == 0).then_some(ns / unit_ns).ok_or("it has too many digits after the seconds")
}
