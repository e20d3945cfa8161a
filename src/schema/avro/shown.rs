//! Reads the notation in which `decode` shows values to people: decimals as numbers, bytes as Base64,
//! dates and timestamps as ISO 8601.

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{Kind, Type};
use crate::{base::civil::Civil, node::Node};

/// `value` in Avro's JSON encoding; `None` if the two notations are the same.
pub(super) fn as_encoded(of: &Type, value: &Node) -> Result<Option<Node>, String> {
    let logical = of.properties.get("logicalType").and_then(Node::as_str).unwrap_or_default();
    let (unit, zone) = logical.strip_prefix("local-").map_or((logical, "Z"), |unit| (unit, ""));
    let latin1 = |bytes: Vec<u8>| Node::String(bytes.into_iter().map(char::from).collect());
    let number = |n: i64| Node::Number(n.to_string());
    let (read, expected) = match (&of.kind, value) {
        (Kind::Bytes | Kind::Fixed(_), Node::Number(text) | Node::String(text))
            if logical == "decimal" =>
        {
            let property = |name| of.properties.get(name).and_then(Node::number);
            let (precision, scale) =
                (property("precision").unwrap_or(38), property("scale").unwrap_or(0));
            let bytes = unscaled(text, precision, scale).and_then(|n| complement(n, &of.kind));
            (bytes.map(latin1), format!("decimal with precision {precision} and scale {scale}"))
        }
        (Kind::Bytes | Kind::Fixed(_), Node::String(text)) => {
            (STANDARD.decode(text).ok().map(latin1), "Base64".to_owned())
        }
        (Kind::Int, Node::String(text)) if logical == "date" => {
            (midnight_s(text).map(|s| number(s / 86_400)), "date, such as 2026-01-31".to_owned())
        }
        (Kind::Long, Node::String(text)) => {
            let digits = match unit {
                "timestamp-millis" => 3,
                "timestamp-micros" => 6,
                "timestamp-nanos" => 9,
                _ => return Ok(None),
            };
            let ticks = text.strip_suffix(zone).and_then(|text| ticks(text, digits));
            (ticks.map(number), format!("{logical}, such as 2026-01-31T14:30:00.250{zone}"))
        }
        _ => return Ok(None),
    };
    read.map(Some).ok_or_else(|| super::encode::mismatch(value, &expected))
}

/// `text` times `10^scale`, if that is a whole number of at most `precision` digits.
fn unscaled(text: &str, precision: usize, scale: usize) -> Option<i128> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits = [whole, fraction].concat();
    if whole.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let shift = u32::try_from(scale.checked_sub(fraction.len())?).ok()?;
    let value = digits.parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(shift)?)?;
    (value.to_string().len() <= precision).then_some(sign * value)
}

/// Big-endian two's complement: as short as possible, or of a fixed type's size.
fn complement(value: i128, kind: &Kind) -> Option<Vec<u8>> {
    const FIXED_BYTES_MAX: usize = 1024;
    let needed = (128 - (value ^ (value >> 127)).leading_zeros() as usize) / 8 + 1;
    let size = if let Kind::Fixed(size) = kind { *size } else { needed };
    let padding = size.checked_sub(needed).filter(|_| size <= FIXED_BYTES_MAX)?;
    let mut bytes = vec![if value < 0 { 0xff } else { 0 }; padding];
    bytes.extend(&value.to_be_bytes()[16 - needed..]);
    Some(bytes)
}

fn midnight_s(date: &str) -> Option<i64> {
    let parts: Vec<_> = date.split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let [year, month, day] = parts[..] else { return None };
    Civil::midnight_ms(year, month, day).map(|ms| ms / 1000)
}

/// In units of `10^-digits` seconds since the Unix epoch.
fn ticks(text: &str, digits: u8) -> Option<i64> {
    let (date, time) = text.split_once('T')?;
    let [hour, minute, seconds] = time.split(':').collect::<Vec<_>>()[..] else { return None };
    let below = |text: &str, end: u8| text.parse::<u8>().ok().filter(|n| *n < end).map(i64::from);
    let minutes = midnight_s(date)? / 60 + 60 * below(hour, 24)? + below(minute, 60)?;
    let per_minute = 60 * 10_i128.pow(digits.into());
    let rest =
        unscaled(seconds, usize::MAX, digits.into()).filter(|n| (0..per_minute).contains(n))?;
    (i128::from(minutes) * per_minute + rest).try_into().ok()
}
