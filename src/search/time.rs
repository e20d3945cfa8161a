//! The times of forms and options. Without a zone, a time is in UTC.

use vltava_schema::{
    decimal::{Decimal, split_digits},
    time::{NS_PER_MS, Time},
};

/// What to say of a time that [`parse_time`] rejects.
pub const TIME_RULE: &str = "put the year first, as in 2026-01-31 14:30 (UTC) or 2026-01-31 15:30 \
    +01:00, or use an age as in 15m, 2h or 7d, or seconds or milliseconds since 1970";

/// An age, a date or a count since the Unix epoch, in milliseconds since then.
pub fn parse_time(text: &str, now_ms: i64) -> Option<i64> {
    let (count, unit) = split_digits(text);
    for (name, ms) in [("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)] {
        if unit.trim_start() == name {
            return Some(now_ms.saturating_sub(i64::from(count.parse::<u32>().ok()?) * ms).max(0));
        }
    }

    let time = match Decimal::parse(text).filter(|_| !count.is_empty()) {
        Some(number) => Time::from_epoch(&number)?,
        None => Time::parse(text)?,
    };
    (time.ns / NS_PER_MS).max(0).try_into().ok()
}
