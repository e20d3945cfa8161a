//! Varints as Kafka, Protobuf and Avro write them: 7 bits a byte, lowest first. Readers advance the
//! slice. `record` has its own readers, which also read from a decompressing stream, and `wire` its
//! own writer for `BytesMut`.

/// Why bytes are not a varint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VarintError {
    /// The bytes end before it does.
    Truncated,
    /// It is too long for its type.
    TooLong,
}

/// Reads at most 5 bytes.
///
/// # Errors
/// The varint is truncated, or exceeds 32 bits.
#[inline]
pub fn read_u32(bytes: &mut &[u8]) -> Result<u32, VarintError> {
    u32::try_from(read(bytes, u32::BITS)?).map_err(|_| VarintError::TooLong)
}

/// Reads at most 10 bytes. Bits beyond the 64th are dropped, as in Java.
///
/// # Errors
/// The varint is truncated, or longer.
#[inline]
pub fn read_u64(bytes: &mut &[u8]) -> Result<u64, VarintError> {
    read(bytes, u64::BITS)
}

/// Reads a signed number in zigzag encoding.
///
/// # Errors
/// As for [`read_u64`].
#[inline]
pub fn read_zigzag(bytes: &mut &[u8]) -> Result<i64, VarintError> {
    read_u64(bytes).map(|raw| (raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
}

#[inline]
fn read(bytes: &mut &[u8], bits: u32) -> Result<u64, VarintError> {
    let (mut value, mut shift) = (0, 0);
    while shift < bits {
        let byte = *bytes.split_off_first().ok_or(VarintError::Truncated)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
        shift += 7;
    }
    Err(VarintError::TooLong)
}

/// Appends an unsigned number.
#[inline]
pub fn write(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    out.push(value.to_le_bytes()[0]);
}

/// Appends a signed number in zigzag encoding; a 32-bit number gives the same bytes either way.
#[inline]
pub fn write_zigzag(out: &mut Vec<u8>, value: i64) {
    write(out, ((value << 1) ^ (value >> 63)).cast_unsigned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_reads_back() {
        let mut out = Vec::new();
        write(&mut out, 300);
        write_zigzag(&mut out, -2);
        assert_eq!(out, [0xac, 0x02, 0x03]);
        write_zigzag(&mut out, i64::MIN);

        let rest = &mut &out[..];
        assert_eq!(read_u32(rest), Ok(300));
        assert_eq!([read_zigzag(rest), read_zigzag(rest)], [Ok(-2), Ok(i64::MIN)]);
        assert_eq!(read_u64(rest), Err(VarintError::Truncated));
    }

    #[test]
    fn long_varints_are_rejected() {
        assert_eq!(read_u32(&mut &[0xff, 0xff, 0xff, 0xff, 0x0f][..]), Ok(u32::MAX));
        assert_eq!(read_u32(&mut &[0xff, 0xff, 0xff, 0xff, 0x10][..]), Err(VarintError::TooLong));
        assert_eq!(read_u32(&mut &[0x80; 5][..]), Err(VarintError::TooLong));
        assert_eq!(read_u64(&mut &[0x80; 10][..]), Err(VarintError::TooLong));
    }
}
