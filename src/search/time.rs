//! Times as people, logs and serializers write them. Without a zone, a time is in UTC. What could be
//! two different days, such as `03/02/2026`, is no time.

use crate::{
    base::civil::Civil,
    number::{Decimal, split_digits},
};

/// What to say of a time that [`parse_time`] rejects.
pub const TIME_RULE: &str = "put the year first, as in 2026-01-31 14:30 (UTC) or 2026-01-31 15:30 \
    +01:00, or use an age as in 15m, 2h or 7d, or seconds or milliseconds since 1970";

const NS_PER_MS: i128 = 1_000_000;
const NS_PER_SECOND: i128 = 1_000 * NS_PER_MS;
pub(crate) const NS_PER_DAY: i128 = 86_400 * NS_PER_SECOND;
const TEXT_BYTES_MAX: usize = 80;
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Time {
    /// Since the Unix epoch.
    pub(crate) ns: i128,
    /// Whether it is only a date.
    pub(crate) is_day: bool,
}

impl Time {
    /// The size gives the unit. A small number is rather a year or an amount than a time in 1970.
    pub(crate) fn from_epoch(number: &Decimal) -> Option<Self> {
        let places = match number.shifted(0)?.abs() {
            1..100_000_000 => return None,
            0 | 100_000_000..10_000_000_000 => 9,
            // The years 2001 to 2096.
            1_000_000_000_000_000..4_000_000_000_000_000 => 3,
            1_000_000_000_000_000_000..4_000_000_000_000_000_000 => 0,
            _ => 6,
        };
        Some(Self { ns: number.shifted(places)?, is_day: false })
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.len() > TEXT_BYTES_MAX {
            return None;
        }
        Self::parse_numeric(text).or_else(|| Self::parse_numeric(&without_names(text)?))
    }

    fn parse_numeric(text: &str) -> Option<Self> {
        let (midnight_ms, rest) = take_date(text)?;
        let midnight = i128::from(midnight_ms) * NS_PER_MS;
        if rest.is_empty() {
            return Some(Self { ns: midnight, is_day: true });
        }

        let (seconds, rest) = take_clock(rest.strip_prefix(['T', 't', ' '])?.trim_start())?;
        let (fraction, zone) = match rest.strip_prefix(['.', ',']).map(split_digits) {
            // 14.30 is no fraction of a second.
            Some((digits, _)) if digits.is_empty() || !text.contains([':', 'T']) => return None,
            other => other.unwrap_or(("", rest)),
        };
        let digits = fraction.bytes().chain(std::iter::repeat(b'0')).take(9);
        let ns = digits.fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0'));

        let seconds = seconds - parse_zone(zone)?;
        Some(Self { ns: midnight + seconds * NS_PER_SECOND + ns, is_day: false })
    }
}

/// `2026-01-31`, `2026/01/31`, `31.1.2026` or `20260131`, as its midnight in milliseconds.
fn take_date(text: &str) -> Option<(i64, &str)> {
    let (first, rest) = split_digits(text);
    let ([year, month, day], rest) = if first.len() == 8 && rest.starts_with('T') {
        ([&first[..4], &first[4..6], &first[6..]], rest)
    } else {
        let separator = rest.chars().next().filter(|c| "-/.".contains(*c))?;
        let (month, rest) = split_digits(rest[1..].trim_start());
        let (last, rest) = split_digits(rest.strip_prefix(separator)?.trim_start());
        (if separator == '.' { [last, month, first] } else { [first, month, last] }, rest)
    };

    let year = year.parse().ok().filter(|_| year.len() == 4)?;
    Some((Civil::midnight_ms(year, month.parse().ok()?, day.parse().ok()?)?, rest))
}

/// Hours, and optionally minutes and seconds, with or without colons, in seconds.
fn take_clock(mut text: &str) -> Option<(i128, &str)> {
    let mut seconds = 0;
    for (unit, limit) in [(3_600, 24), (60, 60), (1, 60)] {
        let (digits, rest) = text.split_at(split_digits(text).0.len().min(2));
        seconds += unit * i128::from(digits.parse::<u8>().ok().filter(|n| *n < limit)?);

        text = rest.strip_prefix(':').unwrap_or(rest);
        if split_digits(text).0.is_empty() {
            return Some((seconds, rest));
        }
    }
    None
}

/// In seconds east of UTC.
fn parse_zone(text: &str) -> Option<i128> {
    let text = text.trim();
    let mut names = ["Z", "z", "UTC", "GMT"].into_iter();
    let offset = names.find_map(|name| text.strip_prefix(name)).unwrap_or(text);
    let Some(clock) = offset.strip_prefix(['+', '-']) else {
        return (offset.is_empty() || text.starts_with("Z[")).then_some(0);
    };

    // Java and Go add the zone's name.
    let (seconds, name) = take_clock(clock)?;
    let is_name = name.strip_prefix(' ').is_some_and(|n| n.bytes().all(|b| b.is_ascii_uppercase()));
    (name.is_empty() || name.starts_with('[') || is_name).then_some(if offset.starts_with('-') {
        -seconds
    } else {
        seconds
    })
}

/// The dates of HTTP and mail, of `java.util.Date` and of `date`, in numbers.
fn without_names(text: &str) -> Option<String> {
    let (weekday, rest) =
        text.split_at_checked(3).filter(|(_, rest)| rest.starts_with([',', ' ']))?;
    let words: Vec<_> = rest.split_whitespace().collect();
    let ([",", day, month, year, clock, zone] | [month, day, clock, zone, year]) = words[..] else {
        return None;
    };
    let month = MONTHS.iter().position(|name| *name == month)? + 1;
    weekday.chars().all(char::is_alphabetic).then(|| format!("{year}-{month}-{day} {clock} {zone}"))
}
