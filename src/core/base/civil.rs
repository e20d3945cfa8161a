//! Dates of the Gregorian calendar in UTC, for what people read: log lines and file headers.

use std::fmt;

use jiff::{Timestamp, civil::Date, tz::Offset};

/// A moment in UTC by its calendar parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Civil {
    /// The year.
    pub year: i64,
    /// 1 to 12.
    pub month: u8,
    /// 1 to 31.
    pub day: u8,
    /// 0 to 23.
    pub hour: u8,
    /// 0 to 59.
    pub minute: u8,
    /// 0 to 59.
    pub second: u8,
    /// 0 to 999.
    pub millisecond: u16,
    /// 0 is Sunday.
    pub weekday: u8,
}

/// The calendar repeats every 400 years, with its weekdays. Shifting by them covers all timestamps, while
/// `jiff` stops at the year 9999.
const CYCLE_MS: i64 = 146_097 * 86_400_000;

impl Civil {
    /// The moment `ms` milliseconds after the Unix epoch.
    #[must_use]
    pub fn from_unix_ms(ms: i64) -> Self {
        let in_cycle = Timestamp::from_millisecond(ms.rem_euclid(CYCLE_MS)).unwrap_or_default();
        let at = Offset::UTC.to_datetime(in_cycle);
        Self {
            year: i64::from(at.year()) + ms.div_euclid(CYCLE_MS) * 400,
            month: at.month().unsigned_abs(),
            day: at.day().unsigned_abs(),
            hour: at.hour().unsigned_abs(),
            minute: at.minute().unsigned_abs(),
            second: at.second().unsigned_abs(),
            millisecond: at.millisecond().unsigned_abs(),
            weekday: at.weekday().to_sunday_zero_offset().unsigned_abs(),
        }
    }

    /// The start of a day in milliseconds since the Unix epoch; `None` if there is no such day.
    #[must_use]
    pub fn midnight_ms(year: i64, month: i64, day: i64) -> Option<i64> {
        let date =
            Date::new(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?).ok()?;
        date.duration_since(Date::constant(1970, 1, 1)).as_millis().try_into().ok()
    }

    /// As `java.util.Date` prints it: `Mon Nov 23 03:41:16 UTC 2026`.
    #[must_use]
    pub fn java_date(&self) -> String {
        let year = i16::try_from(2000 + self.year.rem_euclid(400)).unwrap_or_default();
        let date =
            Date::new(year, self.month.cast_signed(), self.day.cast_signed()).unwrap_or_default();
        let Self { hour, minute, second, year, .. } = self;
        format!("{} {hour:02}:{minute:02}:{second:02} UTC {year}", date.strftime("%a %b %d"))
    }
}

/// `ms` after the Unix epoch as `2026-11-23T03:41:16.000Z`.
#[must_use]
pub fn rfc3339(ms: i64) -> String {
    format!("{:.3}", Timestamp::from_millisecond(ms).unwrap_or_default())
}

/// The milliseconds since the Unix epoch of a time with its offset from UTC, as in RFC 3339.
#[must_use]
pub fn parse_rfc3339(text: &str) -> Option<i64> {
    text.parse().ok().map(Timestamp::as_millisecond)
}

impl fmt::Display for Civil {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:04}-{:02}-{:02} {:02}:{:02}:{:02},{:03}",
            self.year, self.month, self.day, self.hour, self.minute, self.second, self.millisecond
        )
    }
}

#[cfg(test)]
mod tests {
    use super::Civil;

    #[test]
    fn known_moments() {
        for (ms, text) in [
            (0, "1970-01-01 00:00:00,000"),
            (951_782_399_999, "2000-02-28 23:59:59,999"),
            (951_782_400_000, "2000-02-29 00:00:00,000"),
            (4_107_542_400_000, "2100-03-01 00:00:00,000"),
            (-1, "1969-12-31 23:59:59,999"),
        ] {
            assert_eq!(Civil::from_unix_ms(ms).to_string(), text);
        }
        let date = Civil::from_unix_ms(1_795_405_276_000).java_date();
        assert_eq!(date, "Mon Nov 23 03:41:16 UTC 2026");
        assert!(!Civil::from_unix_ms(i64::MAX).to_string().is_empty());
    }
}
