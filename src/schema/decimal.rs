//! Decimal numbers without rounding.

use std::cmp::Ordering;

/// An exact number of any size: `0.DIGITS` times ten to the power of `exponent`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decimal {
    /// How it compares with zero.
    sign: Ordering,
    exponent: i64,
    /// In ASCII, without zeros at either end.
    digits: Vec<u8>,
}

impl Decimal {
    /// With an optional sign, fraction and exponent.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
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

    /// By their values.
    #[must_use]
    pub fn compare(&self, other: &Self) -> Ordering {
        let size = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign.is_lt() { size.reverse() } else { size })
    }

    /// The whole part of it times ten to the power of `places`; `None` beyond 30 digits.
    #[must_use]
    pub fn shifted(&self, places: i64) -> Option<i128> {
        let length = usize::try_from((self.exponent + places).max(0)).ok().filter(|n| *n <= 30)?;
        let digits = self.digits.iter().chain(std::iter::repeat(&b'0')).take(length);
        let size = digits.fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0'));
        Some(if self.sign.is_lt() { -size } else { size })
    }

    /// It times ten to the power of `scale`, if that is a whole number that fits.
    pub(crate) fn unscaled(&self, scale: usize) -> Option<i128> {
        if self.sign.is_eq() {
            return Some(0);
        }
        let length = self.exponent.checked_add(scale.try_into().ok()?)?;
        let zeros = usize::try_from(length).ok()?.checked_sub(self.digits.len())?;
        let sign = self.sign as i128;
        let mut digits = self.digits.iter().chain(std::iter::repeat_n(&b'0', zeros));
        digits.try_fold(0_i128, |sum, digit| {
            sum.checked_mul(10)?.checked_add(sign * i128::from(digit - b'0'))
        })
    }
}

/// Big-endian two's complement, as short as possible.
pub(crate) fn complement(value: i128) -> Vec<u8> {
    let size = (128 - (value ^ (value >> 127)).leading_zeros() as usize) / 8 + 1;
    value.to_be_bytes()[16 - size..].to_vec()
}

/// The digits that `text` begins with, and the rest.
#[must_use]
pub fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}
