//! The decoders that a user can choose for keys and for values. Synchronous.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use vltava_schema::frame::Guid;

use super::{binary::signed, reading::Decoded};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decoder {
    /// By the schema id, or else a guess.
    Auto,
    Text,
    Hex,
    Base64,
    Integer,
    Float,
    Uuid,
    /// As `Auto`, but also for a key that could be a Long.
    Schema,
}

impl Decoder {
    pub const NAMES: &[&str] =
        &["auto", "text", "hex", "base64", "integer", "float", "uuid", "schema"];

    pub fn uses_schemas(self) -> bool {
        matches!(self, Self::Auto | Self::Schema)
    }

    pub fn parse(field: &str, name: &str) -> Result<Self, String> {
        Ok(match name {
            "" | "auto" => Self::Auto,
            "text" => Self::Text,
            "hex" => Self::Hex,
            "base64" => Self::Base64,
            "integer" => Self::Integer,
            "float" => Self::Float,
            "uuid" => Self::Uuid,
            "schema" => Self::Schema,
            _ => {
                let names = Self::NAMES.join(", ");
                return Err(format!("Decoder {field}={name} is invalid: use one of {names}."));
            }
        })
    }

    /// `None` leaves the bytes as they are. Numbers are big-endian, as in Kafka's serializers.
    pub fn decode(self, bytes: &[u8]) -> Decoded {
        let (text, label) = match self {
            Self::Auto | Self::Schema | Self::Text => return None,
            Self::Hex => (Some(hex::encode(bytes)), "hex"),
            Self::Base64 => (Some(STANDARD.encode(bytes)), "base64"),
            Self::Integer => (signed(bytes).map(|n| n.to_string()), "integer"),
            Self::Float => {
                let float = bytes.try_into().map(|bytes| f32::from_be_bytes(bytes).to_string());
                let double = bytes.try_into().map(|bytes| f64::from_be_bytes(bytes).to_string());
                (float.or(double).ok(), "float")
            }
            Self::Uuid => (bytes.try_into().ok().map(|bytes| Guid(bytes).to_string()), "uuid"),
        };
        let wrong_size = || format!("Not decoded: no {label} has {} bytes", bytes.len());
        Some(text.map(|text| (text, label.to_owned())).ok_or_else(wrong_size))
    }
}
