//! Compares the value of a field with that of a query, by their types.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use vltava_schema::{
    decimal::Decimal,
    time::{NS_PER_DAY, Time},
};

use crate::{
    fields::Value,
    text::{contains_folded, fold_case},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
    Contains,
}

impl Operator {
    pub(super) fn orders(self) -> bool {
        !matches!(self, Self::Equal | Self::Unequal | Self::Contains)
    }
}

/// The type of a field's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Kind {
    Text,
    Boolean,
    Object,
    Number,
    Duration,
    Time,
}

impl Kind {
    /// What it is, and what it can be compared with.
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Text => "text. Compare it with text in quotes, or use = or ~",
            Self::Boolean => "a boolean. Use = true or = false",
            Self::Object => "an object. Name one of its fields, or use ~",
            Self::Number => "a number. Compare it with one, as in 1200.5",
            Self::Duration => "a duration. Compare it with seconds, as in 1.5s",
            Self::Time => {
                "a time. Compare it with one that has the year first, as in 2026-01-31 14:30 \
                 (UTC), or with seconds or milliseconds since 1970"
            }
        }
    }
}

/// What a text spells. JSON has times in strings, and often decimals and 64-bit integers too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Typed {
    Number(Decimal),
    /// In seconds, as Protobuf writes it.
    Duration(Decimal),
    Time(Time),
    Text,
}

impl Typed {
    pub(super) fn of(text: &str) -> Self {
        let number = Decimal::parse(text).map(Self::Number);
        number
            .or_else(|| Decimal::parse(text.strip_suffix('s')?).map(Self::Duration))
            .or_else(|| Time::parse(text).map(Self::Time))
            .unwrap_or(Self::Text)
    }

    fn kind(&self) -> Kind {
        match self {
            Self::Number(_) => Kind::Number,
            Self::Duration(_) => Kind::Duration,
            Self::Time(_) => Kind::Time,
            Self::Text => Kind::Text,
        }
    }

    fn time(&self) -> Option<Time> {
        match self {
            Self::Time(time) => Some(*time),
            Self::Number(number) => Time::from_epoch(number),
            Self::Duration(_) | Self::Text => None,
        }
    }

    /// A date stands for its whole day.
    fn compare(&self, wanted: &Self) -> Option<Ordering> {
        if let (Self::Number(a), Self::Number(b)) | (Self::Duration(a), Self::Duration(b)) =
            (self, wanted)
        {
            return Some(a.compare(b));
        }
        // In a field, zero is far more often an amount, or no time at all, than one in 1970.
        if matches!(self, Self::Number(number) if number.shifted(0) == Some(0)) {
            return None;
        }

        let wanted = wanted.time()?;
        let unit = if wanted.is_day { NS_PER_DAY } else { 1 };
        Some(self.time()?.ns.div_euclid(unit).cmp(&wanted.ns.div_euclid(unit)))
    }
}

/// An operator and its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Test {
    pub(super) operator: Operator,
    text: String,
    folded: Vec<u8>,
    typed: Typed,
    is_quoted: bool,
}

impl Test {
    pub(super) fn new(operator: Operator, text: &str, is_quoted: bool) -> Self {
        let folded = fold_case(text.as_bytes());
        Self { operator, text: text.to_owned(), folded, typed: Typed::of(text), is_quoted }
    }

    /// Whether `value` passes, or for `!=` whether it is equal. `None` for null, which fits every
    /// type, and for an array, whose elements decide.
    ///
    /// # Errors
    /// The type of a value that cannot be compared with this one.
    pub(super) fn apply(&self, value: Value<'_>) -> Result<Option<bool>, Kind> {
        let orders = self.operator.orders();
        let contains = self.operator == Operator::Contains;
        Ok(Some(match value {
            Value::Json(json @ [b'[' | b'{', ..])
                if !orders && !contains && self.text.starts_with(['[', '{']) =>
            {
                let parse = |json| serde_json::from_slice::<serde_json::Value>(json).ok();
                parse(self.text.as_bytes()).is_some_and(|wanted| parse(json) == Some(wanted))
            }
            Value::Json([b'[', ..]) => return Ok(None),
            _ if contains => contains_folded(&value.text(), &self.folded),
            _ if !orders && self.text == "null" => *value.text() == *b"null",
            Value::Json(b"null") => return Ok(None),
            Value::Json([b'{', ..]) => return Err(Kind::Object),
            Value::Json(json @ [b't' | b'f', ..]) => match &self.folded[..] {
                wanted @ (b"true" | b"false") if !orders => json == wanted,
                _ => return Err(Kind::Boolean),
            },
            Value::Json([b'"', ..]) | Value::Text(_) => {
                self.accepts(self.compare_string(&String::from_utf8_lossy(&value.text()))?)
            }
            Value::Json(number) => {
                let order = Typed::of(&String::from_utf8_lossy(number)).compare(&self.typed);
                self.accepts(order.ok_or(Kind::Number)?)
            }
        }))
    }

    /// The symbol that an enum must have for this test to make sense.
    pub(super) fn symbol(&self) -> Option<&str> {
        let equates = matches!(self.operator, Operator::Equal | Operator::Unequal);
        let is_json = self.text == "null" || self.text.starts_with(['[', '{']);
        (equates && !is_json).then_some(&*self.text)
    }

    fn compare_string(&self, text: &str) -> Result<Ordering, Kind> {
        let found = Typed::of(text);
        let as_text = text.cmp(&self.text);
        let orders = self.operator.orders();
        match (&found, &self.typed) {
            (Typed::Text, Typed::Text) => Ok(as_text),
            (Typed::Number(_), Typed::Number(_))
                if !orders && (self.is_quoted || is_code(text) || is_code(&self.text)) =>
            {
                Ok(as_text)
            }
            _ => match found.compare(&self.typed) {
                Some(order) => Ok(order),
                None if orders || found.kind() == Kind::Time => Err(found.kind()),
                None => Ok(as_text),
            },
        }
    }

    fn accepts(&self, order: Ordering) -> bool {
        match self.operator {
            Operator::Less => order.is_lt(),
            Operator::AtMost => order.is_le(),
            Operator::Greater => order.is_gt(),
            Operator::AtLeast => order.is_ge(),
            Operator::Equal | Operator::Unequal | Operator::Contains => order.is_eq(),
        }
    }
}

/// Whether a string that reads as a number is rather an id, such as `007` or `12e4`.
fn is_code(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..] | [b'+', ..])
        || (text.contains(['e', 'E']) && !text.contains(['.', '+', '-']))
}
