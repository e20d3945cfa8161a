//! Numbers as records have them and as people type them.

use std::{cmp::Ordering, str::FromStr};

/// A number, also as the console shows it: with spaces between its thousands.
pub fn parse_grouped<T: FromStr>(text: &str) -> Option<T> {
    let groups: Vec<_> = text.split_whitespace().collect();
    let (first, rest) = groups.split_first()?;
    let is_grouped =
        first.trim_start_matches(['-', '+']).len() <= 3 && rest.iter().all(|g| g.len() == 3);
    groups.concat().parse().ok().filter(|_| rest.is_empty() || is_grouped)
}

/// An exact number of any size: `0.DIGITS` times ten to the power of `exponent`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Decimal {
    /// How it compares with zero.
    sign: Ordering,
    exponent: i64,
    /// In ASCII, without zeros at either end.
    digits: Vec<u8>,
}

impl Decimal {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (whole, rest) = split_digits(unsigned);
        let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), split_digits);
        let power: i32 =
            if rest.is_empty() { 0 } else { rest.strip_prefix(['e', 'E'])?.parse().ok()? };
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }

        let mut digits: Vec<_> =
            whole.bytes().chain(fraction.bytes()).skip_while(|digit| *digit == b'0').collect();
        let exponent = i64::from(power) + digits.len() as i64 - fraction.len() as i64;
        while digits.pop_if(|digit| *digit == b'0').is_some() {}

        Some(match (digits.is_empty(), text.starts_with('-')) {
            (true, _) => Self { sign: Ordering::Equal, exponent: 0, digits },
            (_, true) => Self { sign: Ordering::Less, exponent, digits },
            (_, false) => Self { sign: Ordering::Greater, exponent, digits },
        })
    }

    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        let size = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign.is_lt() { size.reverse() } else { size })
    }

    /// The whole part of it times ten to the power of `places`; `None` beyond 30 digits.
    pub(crate) fn shifted(&self, places: i64) -> Option<i128> {
        let length = usize::try_from((self.exponent + places).max(0)).ok().filter(|n| *n <= 30)?;
        let digits = self.digits.iter().chain(std::iter::repeat(&b'0')).take(length);
        let size = digits.fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0'));
        Some(if self.sign.is_lt() { -size } else { size })
    }
}

/// The digits that `text` begins with, and the rest.
pub(crate) fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}
