//! The way back from the label of a decoded key or value, and its text, to its bytes. Synchronous.

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{decoder::Decoder, text::parse_hex};

/// What `keyEncoding`, `valueEncoding` or a header's `encoding` says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding<'a> {
    Text,
    Hex,
    Base64,
    /// Big-endian, of so many bytes.
    Integer(usize),
    Float,
    Uuid,
    Schema {
        format: &'a str,
        id: i32,
    },
}

impl<'a> Encoding<'a> {
    /// `None` for an unknown label, and for the records of internal topics.
    pub fn parse(label: &'a str) -> Option<Self> {
        if let Some((format, id)) = label.split_once(", schema ") {
            return Some(Self::Schema { format, id: id.parse().ok()? });
        }
        Some(match label.trim_start_matches("read as ").split(';').next()? {
            "text" => Self::Text,
            "hex" => Self::Hex,
            "base64" => Self::Base64,
            "int16" => Self::Integer(2),
            "int32" => Self::Integer(4),
            "int64" | "integer" => Self::Integer(8),
            "float" => Self::Float,
            "uuid" | "a UUID" => Self::Uuid,
            _ => return None,
        })
    }

    /// `None` if `text` is invalid, or needs a schema.
    pub fn to_bytes(self, text: &str) -> Option<Vec<u8>> {
        match self {
            Self::Text => Some(text.into()),
            Self::Hex => parse_hex(text).ok(),
            Self::Base64 => STANDARD.decode(text).ok(),
            Self::Integer(size) => {
                let number: i64 = text.parse().ok()?;
                let fits = matches!(number >> (8 * size - 1), 0 | -1);
                fits.then(|| number.to_be_bytes()[8 - size..].to_vec())
            }
            Self::Float => Some(text.parse::<f64>().ok()?.to_be_bytes().into()),
            Self::Uuid => parse_hex(&text.replace('-', "")).ok().filter(|bytes| bytes.len() == 16),
            Self::Schema { .. } => None,
        }
    }

    /// Whether `bytes`, of any size, are shown as `text`.
    pub fn shows(self, bytes: &[u8], text: &str) -> bool {
        let decoder = match self {
            Self::Integer(_) => Decoder::Integer,
            Self::Float => Decoder::Float,
            _ => return self.to_bytes(text).is_some_and(|own| own == bytes),
        };
        matches!(decoder.decode(bytes), Some(Ok((shown, _))) if shown == text)
    }
}
