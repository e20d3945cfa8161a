//! The text of a file that a person saved, whatever their editor made of it: UTF-8 and UTF-16 with
//! and without a byte-order mark, UTF-32, Latin-1. Bytes in, text out. Everything that people write
//! and this program reads goes through [`decode`]. Uses nothing.

/// Stands for what cannot be read: bytes of a code page that the file does not name, such as GBK.
pub const UNREADABLE: char = char::REPLACEMENT_CHARACTER;

/// The text of a file's bytes, without a byte-order mark and without the Ctrl-Z that DOS ends a file
/// with. What cannot be read is [`UNREADABLE`].
#[must_use]
pub fn decode(bytes: Vec<u8>) -> String {
    let mut text = match bytes.get(..4) {
        Some([0xff, 0xfe, 0, 0]) => utf32(&bytes, u32::from_le_bytes),
        Some([0, 0, 0xfe, 0xff]) => utf32(&bytes, u32::from_be_bytes),
        _ => match (bytes.get(..2), unmarked_utf16(&bytes)) {
            (Some([0xff, 0xfe]), _) | (_, Some(Order::Little)) => utf16(&bytes, u16::from_le_bytes),
            (Some([0xfe, 0xff]), _) | (_, Some(Order::Big)) => utf16(&bytes, u16::from_be_bytes),
            _ => String::from_utf8(bytes).unwrap_or_else(|e| by_line(e.as_bytes())),
        },
    };
    if text.contains('\0') {
        // The zero after a line's end belongs to that line.
        text = text.replace("\n\0", "\n").split_inclusive('\n').map(without_high_bytes).collect();
    }
    let end = text.trim_end();
    if let Some(before) = end.strip_suffix('\u{1a}') {
        text.truncate(before.trim_end_matches('\u{1a}').len());
    }
    match text.strip_prefix('\u{feff}') {
        Some(rest) => rest.to_owned(),
        None => text,
    }
}

enum Order {
    Little,
    Big,
}

/// Settings are ASCII for the most part: in UTF-16 nearly every other byte of them is zero.
fn unmarked_utf16(bytes: &[u8]) -> Option<Order> {
    let zeros = |from| bytes.iter().skip(from).step_by(2).filter(|b| **b == 0).count();
    let (first, second, units) = (zeros(0), zeros(1), bytes.len() / 2);
    let (many, few) = (units * 2 / 5, units / 20);
    // A whole setting without a zero: only some lines of the file are in UTF-16.
    let mut rows = bytes.split(|b| !matches!(b, b' '..=b'~' | b'\r' | b'\n'));
    let plain = rows.any(|row| row.len() >= 8 && row.contains(&b'='));
    match (first, second) {
        _ if units == 0 || plain => None,
        (first, second) if second > many && first <= few => Some(Order::Little),
        (first, second) if first > many && second <= few => Some(Order::Big),
        _ => None,
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    char::decode_utf16(units).map(|c| c.unwrap_or(UNREADABLE)).collect()
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> String {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    units.map(|c| char::from_u32(c).unwrap_or(UNREADABLE)).collect()
}

/// A line that PowerShell's `>>` appended to a plain file is in UTF-16: every other byte is zero.
fn without_high_bytes(line: &str) -> String {
    let zeros = line.bytes().filter(|b| *b == 0).count();
    if line.is_ascii() && zeros.abs_diff(line.len() - zeros) <= 2 {
        return line.replace('\0', "");
    }
    line.to_owned()
}

/// Lines that are not UTF-8 may still be Latin-1, as Java reads such files, or Windows' form of it.
fn by_line(bytes: &[u8]) -> String {
    let line = |line: &[u8]| match std::str::from_utf8(line) {
        Ok(text) => text.to_owned(),
        Err(_) if is_latin(line) => line.iter().map(|b| latin(*b)).collect(),
        Err(_) => String::from_utf8_lossy(line).into_owned(),
    };
    bytes.split_inclusive(|b| *b == b'\n').map(line).collect()
}

/// Whether the bytes above ASCII look like letters and signs among others. In Chinese, Japanese,
/// Russian code pages they come in long rows, or are none of Latin-1's letters.
fn is_latin(line: &[u8]) -> bool {
    let mut rows = line.split(|b| b.is_ascii()).filter(|row| !row.is_empty());
    rows.all(|row| match row {
        [one] => latin(*one) != UNREADABLE,
        [a, b] => [a, b].iter().all(|c| (0xdf..=0xff).contains(*c) && **c != 0xf7),
        _ => false,
    })
}

/// Latin-1, with the quotes, dashes, dots and the euro that Windows has at control characters' places.
fn latin(byte: u8) -> char {
    match byte {
        0x80 => '€',
        0x85 => '…',
        0x91 => '‘',
        0x92 => '’',
        0x93 => '“',
        0x94 => '”',
        0x96 => '–',
        0x97 => '—',
        0x81..=0x9f => UNREADABLE,
        byte => char::from(byte),
    }
}

/// Whether `c` is printed as nothing: zero-width spaces, marks of the writing's direction. They come
/// with what is copied from web pages and Windows' dialogs. Joiners are letters' own.
#[must_use]
pub const fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{ad}'
            | '\u{200b}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{feff}'
    )
}

/// Whether `c` looks like a space and is none to Java: non-breaking, ideographic and the like.
#[must_use]
pub fn is_odd_blank(c: char) -> bool {
    c.is_whitespace() && !matches!(c, ' ' | '\t' | '\n' | '\r' | '\u{c}')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_bytes(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_unicode_form_reads_the_same() {
        let text = "# 数据 é\r\nnode.id=1\r\nbroker.rack=a 😀\r\n";
        let marked = format!("\u{feff}{text}");
        let wide = |to: fn(u32) -> [u8; 4]| marked.chars().flat_map(|c| to(c.into())).collect();
        for (form, bytes) in [
            ("UTF-8", text.as_bytes().to_vec()),
            ("UTF-8, marked", marked.as_bytes().to_vec()),
            ("UTF-16LE", utf16_bytes(text, u16::to_le_bytes)),
            ("UTF-16LE, marked", utf16_bytes(&marked, u16::to_le_bytes)),
            ("UTF-16BE", utf16_bytes(text, u16::to_be_bytes)),
            ("UTF-16BE, marked", utf16_bytes(&marked, u16::to_be_bytes)),
            ("UTF-32LE", wide(u32::to_le_bytes)),
            ("UTF-32BE", wide(u32::to_be_bytes)),
        ] {
            assert_eq!(decode(bytes), text, "{form}");
        }
    }

    #[test]
    fn a_line_that_powershell_appended_is_read() {
        let mut bytes = b"node.id=1\r\n".to_vec();
        bytes.extend(utf16_bytes("num.partitions=3\r\n", u16::to_le_bytes));
        bytes.extend(b"log.dirs=/a\n");
        assert_eq!(decode(bytes), "node.id=1\r\nnum.partitions=3\r\nlog.dirs=/a\n");
    }

    #[test]
    fn latin_1_is_read_and_other_code_pages_are_not_guessed() {
        assert_eq!(decode(b"/donn\xe9es/cr\xe9\xe9es".to_vec()), "/données/créées");
        assert_eq!(decode(b"\x93/data\x94".to_vec()), "“/data”");
        // "数据" in GBK, "данные" in Windows-1251, "データ" in Shift-JIS.
        for bytes in [&b"/\xca\xfd\xbe\xdd"[..], b"/\xe4\xe0\xed\xed\xfb\xe5", b"/\x83f\x81[\x83^"]
        {
            assert!(decode(bytes.to_vec()).contains(UNREADABLE), "{bytes:?}");
        }
        assert_eq!(decode(b"a=\xc3\xa9\nb=\xe9\n".to_vec()), "a=é\nb=é\n", "each line by itself");
    }

    #[test]
    fn the_end_of_a_dos_file_is_no_text() {
        assert_eq!(decode(b"a=1\r\n\x1a".to_vec()), "a=1\r\n");
        assert_eq!(decode(b"a=1\x1a\r\n".to_vec()), "a=1");
        assert_eq!(decode(Vec::new()), "");
    }
}
