//! Confluent's wire format: how a record names its schema.

use std::{borrow::Cow, fmt, str::FromStr};

use crate::base::varint::{self, VarintError};

/// The MD5 digest by which a schema is known in all contexts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Guid(pub [u8; 16]);

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        f.write_str(&[0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &hex[part]).join("-"))
    }
}

impl FromStr for Guid {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u128::from_str_radix(&text.replace('-', ""), 16).map(|bits| Self(bits.to_be_bytes()))
    }
}

/// What a record calls its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// After the magic byte 0.
    Number(i32),
    /// After the magic byte 1.
    Guid(Guid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// The part of a record that has a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// As in subjects and configs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The schema id and the payload of `bytes`. As for deserializers, an id in a header comes first.
    pub fn split<'a>(
        self,
        bytes: &'a [u8],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<(SchemaId, Cow<'a, [u8]>)> {
        let name: &[u8] = if self == Self::Key { b"__key_schema_id" } else { b"__value_schema_id" };
        match headers.filter(|(key, _)| *key == name).last().and_then(|(_, value)| value) {
            None => split(bytes).map(|(id, payload)| (id, payload.into())),
            Some(header) => match split(header)? {
                (id, []) => Some((id, bytes.into())),
                (id, indexes) => Some((id, [indexes, bytes].concat().into())),
            },
        }
    }
}

fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => {
            let (id, payload) = rest.split_first_chunk()?;
            Some((SchemaId::Number(i32::from_be_bytes(*id)), payload))
        }
        (1, rest) => {
            let (guid, payload) = rest.split_first_chunk()?;
            Some((SchemaId::Guid(Guid(*guid)), payload))
        }
        _ => None,
    }
}

/// The schema id and the payload, if `bytes` look framed. Ids begin at 1, which excludes most
/// big-endian integers.
#[must_use]
pub fn split_frame(bytes: &[u8]) -> Option<(i32, &[u8])> {
    match split(bytes)? {
        (SchemaId::Number(id @ 1..), payload) => Some((id, payload)),
        _ => None,
    }
}

/// A key or value with its schema id in front.
#[must_use]
pub fn join(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

pub(crate) fn take<'a>(bytes: &mut &'a [u8], len: usize) -> Result<&'a [u8], String> {
    bytes.split_off(..len).ok_or_else(|| explain(VarintError::Truncated))
}

pub(crate) fn read_unsigned(bytes: &mut &[u8]) -> Result<u64, String> {
    varint::read_u64(bytes).map_err(explain)
}

pub(crate) fn read_zigzag(bytes: &mut &[u8]) -> Result<i64, String> {
    varint::read_zigzag(bytes).map_err(explain)
}

fn explain(error: VarintError) -> String {
    match error {
        VarintError::Truncated => "it ends in the middle of a value".to_owned(),
        VarintError::TooLong => "it has a varint of more than 10 bytes".to_owned(),
    }
}
