//! Bytes as text: UTF-8, or UTF-16 if a byte-order mark says so. No other encoding is guessed,
//! because a wrong guess would silently change a password or a path.

use encoding_rs::UTF_8;

/// The error and the fix for what [`is_valid`] rejects.
pub const NOT_TEXT: &str = "is not valid UTF-8: save the file as UTF-8, not as Latin-1, GBK or \
                            another code page";

/// The error and the fix for NUL bytes.
pub const HAS_NUL: &str = "contains NUL bytes: the file is corrupt, or it is UTF-32 or UTF-16 \
                           without a byte-order mark; restore it, or save the file as UTF-8";

/// The error and the fix for [`SWAPPED_MARK`], and for what [`has_appended_ascii`] finds.
pub const MIXED: &str = "has text in another encoding after its UTF-16: save the file as UTF-8, \
                         and append that text again";

/// What the byte-order mark of an appended file becomes if it has the other byte order.
pub const SWAPPED_MARK: char = '\u{fffe}';

/// Whether `text` from a UTF-16 file has a run of ASCII with `marker` in it, as `>>` appends it.
/// Each pair of its bytes is a valid character, so no decoder objects.
#[must_use]
pub fn has_appended_ascii(text: &str, marker: &str) -> bool {
    let is_pair = |c: char| matches!(u32::from(c).to_be_bytes(), [0, 0, 9..0x80, 9..0x80]);
    text.split(|c| !is_pair(c)).any(|run| {
        [u16::to_le_bytes, u16::to_be_bytes].into_iter().any(|order| {
            let bytes: Vec<u8> = run.encode_utf16().flat_map(order).collect();
            // Shorter runs occur in Chinese.
            bytes.len() >= 12 && bytes.windows(marker.len()).any(|part| part == marker.as_bytes())
        })
    })
}

/// Decodes a file whose comments may be in any encoding. Invalid bytes become U+FFFD, so its parser
/// must check everything but the comments with [`is_valid`].
#[must_use]
pub fn decode(bytes: impl AsRef<[u8]>) -> String {
    UTF_8.decode(bytes.as_ref()).0.into_owned()
}

/// Whether this part of the result of [`decode`] was valid text.
#[must_use]
pub fn is_valid(text: &str) -> bool {
    !text.contains(char::REPLACEMENT_CHARACTER)
}

/// Decodes a file that must be valid text throughout.
///
/// # Errors
/// `path`, the first invalid line, and the fix.
pub fn decode_strict(path: impl std::fmt::Display, bytes: &[u8]) -> Result<String, String> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    let is_bad = |c| c == '\0' || is_malformed && c == char::REPLACEMENT_CHARACTER;
    let Some(at) = text.find(is_bad) else { return Ok(text.into_owned()) };

    let line = text[..at].matches('\n').count() + 1;
    let rule = if text[at..].starts_with('\0') { HAS_NUL } else { NOT_TEXT };
    Err(format!("{path}:{line}: {rule}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let text = "# 数据 é \u{fffd}\r\nbroker.rack=a 😀\r\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode_strict("f", &bytes).as_deref(), Ok(text));
            assert_eq!(decode(bytes), text);
        }
    }

    #[test]
    fn ascii_that_was_appended_to_utf_16_is_found() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let file = utf16("\u{feff}# 默认的监听器配置和数据目录\n", order);
            assert!(!has_appended_ascii(&decode(&file), "="));
            assert!(has_appended_ascii(&decode([&file[..], b"super.users=a\n"].concat()), "="));
        }
    }

    #[test]
    fn other_encodings_fail_with_their_line() {
        assert!(!is_valid(&decode(b"Z\xfcrich")));
        assert_eq!(decode_strict("f", b"a\nZ\xfcrich"), Err(format!("f:2: {NOT_TEXT}")));
        assert_eq!(decode_strict("f", b"\xff\xfe\x3d\xd8"), Err(format!("f:1: {NOT_TEXT}")));
        for bytes in [&b"a\0b\0"[..], b"\xff\xfe\0\0a\0\0\0"] {
            assert_eq!(decode_strict("f", bytes), Err(format!("f:1: {HAS_NUL}")));
        }
    }
}
