//! A sum that knows whether all of its terms were known. Synchronous.

use std::{iter::Sum, ops::Add};

use maud::{Markup, html};

/// The default is the sum of nothing: a complete 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Total {
    /// The sum of the known terms.
    pub(super) value: i64,
    has_known: bool,
    pub(super) is_partial: bool,
}

impl Total {
    pub(super) fn is_unknown(self) -> bool {
        self.is_partial && !self.has_known
    }

    /// The greater value; partial if either is.
    pub(super) fn max(self, other: Self) -> Self {
        Self { value: self.value.max(other.value), ..self + other }
    }

    /// The value, a lower bound, or "unknown".
    pub(super) fn show(self, format: fn(i64) -> String) -> Markup {
        html! {
            @if self.is_unknown() || (self.is_partial && self.value == 0) {
                span.unknown { "unknown" }
            } @else if self.is_partial {
                span.unknown title="Some parts are unknown" { "≥\u{a0}" (format(self.value)) }
            } @else { (format(self.value)) }
        }
    }
}

impl From<Option<i64>> for Total {
    fn from(term: Option<i64>) -> Self {
        Self { value: term.unwrap_or(0), has_known: term.is_some(), is_partial: term.is_none() }
    }
}

impl From<i64> for Total {
    fn from(term: i64) -> Self {
        Some(term).into()
    }
}

impl Add for Total {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            value: self.value.saturating_add(other.value),
            has_known: self.has_known || other.has_known,
            is_partial: self.is_partial || other.is_partial,
        }
    }
}

impl<T: Into<Self>> Sum<T> for Total {
    fn sum<I: Iterator<Item = T>>(terms: I) -> Self {
        terms.map(Into::into).fold(Self::default(), Add::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_is_not_zero() {
        let show = |terms: &[Option<i64>]| {
            terms.iter().copied().sum::<Total>().show(|n| n.to_string()).into_string()
        };
        assert_eq!([show(&[]), show(&[Some(1), Some(2)])], ["0", "3"]);
        assert!(show(&[Some(1), None]).contains("≥\u{a0}1"));
        assert!(
            show(&[None]).contains(">unknown<") && show(&[Some(0), None]).contains(">unknown<")
        );
    }
}
