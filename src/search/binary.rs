//! Binary keys and values without a schema: integers, UUIDs and the coordinators' records. Each comes
//! as its text and a label. Synchronous.

use vltava_client::coordinator_records::Written;
use vltava_schema::frame::Guid;

use crate::record::Record;

/// A big-endian integer of up to 8 bytes.
pub(super) fn signed(bytes: &[u8]) -> Option<i64> {
    let (first, rest) = bytes.split_first().filter(|_| bytes.len() <= 8)?;
    Some(rest.iter().fold(first.cast_signed().into(), |n, byte| n << 8 | i64::from(*byte)))
}

/// What bytes that are no text look like by their length. The label says that it is a guess.
pub(super) fn guess(bytes: &[u8]) -> Option<(String, String)> {
    let is_text = || {
        str::from_utf8(bytes)
            .is_ok_and(|text| !text.contains(|c: char| c.is_control() && !"\t\r\n".contains(c)))
    };
    if !matches!(bytes.len(), 2 | 4 | 8 | 16) || is_text() {
        return None;
    }
    let Some(number) = signed(bytes) else {
        return Some((Guid(bytes.try_into().ok()?).to_string(), "read as a UUID".to_owned()));
    };
    let double =
        Some(f64::from_bits(number.cast_unsigned())).filter(|n| (1e-9..1e15).contains(&n.abs()));
    let other = double.map(|n| format!("; as a double {n}")).unwrap_or_default();
    Some((number.to_string(), format!("read as int{}{other}", 8 * bytes.len())))
}

/// The name of an internal topic in the table of records.
pub(super) fn internal_table(topic: &str) -> Option<&'static str> {
    match topic {
        "__consumer_offsets" => Some("offsets"),
        "__transaction_state" => Some("transactions"),
        "__share_group_state" => Some("share"),
        _ => None,
    }
}

/// The key and the value as JSON.
pub(super) fn internal(table: &str, record: &Record<'_>) -> [super::reading::Decoded; 2] {
    match Written::read(table, record.key.unwrap_or_default(), record.value) {
        Ok(Written { kind, key, value }) => [
            Some(Ok((key, format!("type {kind}")))),
            value.map(|(version, json)| Ok((json, format!("version {version}")))),
        ],
        Err(why) => [Some(Err(format!("Not decoded: {why}"))), None],
    }
}
