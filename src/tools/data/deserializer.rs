//! Java's deserializers of plain types, and how Java prints what they read. Uses `output`.

use std::borrow::Cow;

use crate::output::{java_double, java_float};

/// Bytes that are not what a deserializer reads.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("Size of data received by {0} is not {1}")]
pub(super) struct NotReadable(&'static str, usize);

/// A deserializer of `org.apache.kafka.common.serialization`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Deserializer {
    /// Shows bytes as they are: no class, `StringDeserializer`, `ByteArrayDeserializer`.
    Bytes,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Boolean,
}

impl Deserializer {
    /// The deserializer of this class, with or without its package; `None` if it is not known.
    pub(super) fn of(class: &str) -> Option<Self> {
        let name = class.trim().rsplit('.').next().unwrap_or_default();
        Some(match name {
            "" | "StringDeserializer" | "UUIDDeserializer" => Self::Bytes,
            "ByteArrayDeserializer" | "BytesDeserializer" | "ByteBufferDeserializer" => Self::Bytes,
            "ShortDeserializer" => Self::Short,
            "IntegerDeserializer" => Self::Integer,
            "LongDeserializer" => Self::Long,
            "FloatDeserializer" => Self::Float,
            "DoubleDeserializer" => Self::Double,
            "BooleanDeserializer" => Self::Boolean,
            _ => return None,
        })
    }

    /// What Java's `toString` gives for the value in `bytes`.
    ///
    /// # Errors
    /// The value has another size.
    pub(super) fn read(self, bytes: &[u8]) -> Result<Cow<'_, [u8]>, NotReadable> {
        let text = match self {
            Self::Bytes => return Ok(Cow::Borrowed(bytes)),
            Self::Short => i16::from_be_bytes(exact(bytes, "ShortDeserializer")?).to_string(),
            Self::Integer => i32::from_be_bytes(exact(bytes, "IntegerDeserializer")?).to_string(),
            Self::Long => i64::from_be_bytes(exact(bytes, "LongDeserializer")?).to_string(),
            Self::Float => {
                let value = f32::from_be_bytes(exact(bytes, "FloatDeserializer")?);
                java_float(&value.to_string(), &format!("{value:e}"), f64::from(value))
            }
            Self::Double => java_double(f64::from_be_bytes(exact(bytes, "DoubleDeserializer")?)),
            Self::Boolean => {
                let [byte] = exact(bytes, "BooleanDeserializer")?;
                (byte != 0).to_string()
            }
        };
        Ok(Cow::Owned(text.into_bytes()))
    }
}

fn exact<const N: usize>(bytes: &[u8], class: &'static str) -> Result<[u8; N], NotReadable> {
    bytes.try_into().map_err(|_| NotReadable(class, N))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(class: &str, bytes: &[u8]) -> Result<String, NotReadable> {
        let text = Deserializer::of(class).unwrap().read(bytes)?.into_owned();
        Ok(String::from_utf8(text).unwrap())
    }

    #[test]
    fn numbers_are_written_as_in_java() {
        let double = |value: f64| read("DoubleDeserializer", &value.to_be_bytes()).unwrap();
        let all =
            [1.0, -0.0, 0.5, 1e7, 9_999_999.0, 1.5e-4, 0.001, 1e300, f64::NAN, -f64::INFINITY];
        let written = ["1.0", "-0.0", "0.5", "1.0E7", "9999999.0", "1.5E-4", "0.001", "1.0E300"];
        assert_eq!(all.map(double)[..8], written);
        assert_eq!(all.map(double)[8..], ["NaN", "-Infinity"]);
        assert_eq!(read("FloatDeserializer", &0.1f32.to_be_bytes()).unwrap(), "0.1");
        let package = "org.apache.kafka.common.serialization.";
        assert_eq!(read(&format!("{package}IntegerDeserializer"), &[255; 4]).unwrap(), "-1");
        assert_eq!(read("ShortDeserializer", &[1, 0]).unwrap(), "256");
        assert_eq!(read("BooleanDeserializer", &[1]).unwrap(), "true");
        assert_eq!(Deserializer::Bytes.read(b"\xff").unwrap()[..], b"\xff"[..]);
    }

    #[test]
    fn other_sizes_and_classes_are_told() {
        let error = read("LongDeserializer", b"1234").unwrap_err().to_string();
        assert_eq!(error, "Size of data received by LongDeserializer is not 8");
        assert_eq!(Deserializer::of("io.confluent.kafka.serializers.KafkaAvroDeserializer"), None);
    }
}
