//! Times as people, logs and serializers write them. What could be two different days, such as
//! `03/02/2026`, is no time.

use crate::{
    base::civil::Civil,
    decimal::{Decimal, split_digits},
};

/// Nanoseconds in a millisecond.
pub const NS_PER_MS: i128 = 1_000_000;
pub(crate) const NS_PER_SECOND: i128 = 1_000 * NS_PER_MS;
/// Nanoseconds in a day.
pub const NS_PER_DAY: i128 = 86_400 * NS_PER_SECOND;
const TEXT_BYTES_MAX: usize = 80;
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// A moment, or a day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time {
    /// Since the Unix epoch.
    pub ns: i128,
    /// Whether it is only a date.
    pub is_day: bool,
    /// Without a zone, it was taken for UTC.
    pub has_zone: bool,
}

impl Time {
    /// The size gives the unit. A small number is rather a year or an amount than a time in 1970.
    #[must_use]
    pub fn from_epoch(number: &Decimal) -> Option<Self> {
        let places = match number.shifted(0)?.abs() {
            1..100_000_000 => return None,
            0 | 100_000_000..10_000_000_000 => 9,
            // The years 2001 to 2096.
            1_000_000_000_000_000..4_000_000_000_000_000 => 3,
            1_000_000_000_000_000_000..4_000_000_000_000_000_000 => 0,
            _ => 6,
        };
        Some(Self { ns: number.shifted(places)?, is_day: false, has_zone: true })
    }

    /// `None` unless its year has four digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > TEXT_BYTES_MAX {
            return None;
        }
        Self::parse_numeric(text).or_else(|| Self::parse_numeric(&without_names(text)?))
    }

    /// The value of a field that holds a time. That may be a marker such as `Long.MAX_VALUE`, so its
    /// year may be negative or long. The calendar repeats every 400 years.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(crate) fn parse_field(text: &str) -> Result<Self, &'static str> {
        let far = || {
            let (digits, rest) = split_digits(text.strip_prefix('-').unwrap_or(text));
            let year = &text[..text.len() - rest.len()];
            let is_far = year.len() > 4 || (year.len() == 4 && digits.len() == 3);
            let year: i64 = year.parse().ok().filter(|_| is_far && rest.starts_with('-'))?;
            let near = Self::parse(&format!("{}{rest}", 2000 + year.rem_euclid(400)))?;
            let days = i128::from(year.div_euclid(400) - 5) * 146_097;
            Some(Self { ns: days.checked_mul(NS_PER_DAY)?.checked_add(near.ns)?, ..near })
        };

        Self::parse(text).or_else(far).ok_or_else(|| {
            let (first, rest) = split_digits(text);
            if matches!(first.len(), 1 | 2) && rest.starts_with(['-', '/', '.']) {
                "the order of its year, month and day is ambiguous"
            } else {
                "it is no date or time"
            }
        })
    }

    /// As [`Self::parse_field`], in nanoseconds since the Unix epoch.
    pub(crate) fn parse_instant(text: &str) -> Result<i128, &'static str> {
        let time = Self::parse_field(text)?;
        time.has_zone
            .then_some(time.ns)
            .ok_or("without a zone, such as Z or +01:00, it is ambiguous")
    }

    fn parse_numeric(text: &str) -> Option<Self> {
        let (midnight_ms, rest) = take_date(text)?;
        let midnight = i128::from(midnight_ms) * NS_PER_MS;
        if rest.is_empty() {
            return Some(Self { ns: midnight, is_day: true, has_zone: false });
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
        let has_zone = !zone.trim().is_empty();
        Some(Self { ns: midnight + seconds * NS_PER_SECOND + ns, is_day: false, has_zone })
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
