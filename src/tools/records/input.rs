//! The lines of a file as editors and shells save it: UTF-8, UTF-16 or UTF-32, with any line ending.
//!
//! The reader of config files does not fit: it needs the whole file, and it guesses or replaces what is
//! not Unicode, which would change records.

use std::{
    io::{self, BufReader, Cursor, Read},
    path::Path,
};

use tokio::sync::mpsc;

const LINE_BYTES_MAX: usize = 128 << 20;
const NOT_TEXT: &str = "it is not Unicode text: save the file as UTF-8, or write binary values as \
                        base64 in JSON Lines";

/// Each line without its ending, or why it cannot be read.
pub(super) type Lines = mpsc::Receiver<Result<String, String>>;

/// Reads `file`, or standard input, on a thread, because a read cannot be interrupted.
#[allow(clippy::disallowed_methods, reason = "the file may be a pipe, which the Fs port lacks")]
pub(super) fn open(file: Option<&Path>) -> Result<Lines, String> {
    let input: Box<dyn Read + Send> = match file.filter(|path| *path != Path::new("-")) {
        Some(path) => Box::new(
            std::fs::File::open(path).map_err(|e| format!("--file {}: {e}", path.display()))?,
        ),
        None => Box::new(io::stdin()),
    };

    let (sender, lines) = mpsc::channel(64);
    let read = move || {
        if let Err(e) = split(input, |line| sender.blocking_send(Ok(line)).is_ok()) {
            _ = sender.blocking_send(Err(e.to_string()));
        }
    };
    std::thread::Builder::new().spawn(read).map_err(|e| e.to_string())?;
    Ok(lines)
}

/// A code unit.
#[derive(Clone, Copy)]
struct Unit {
    bytes: usize,
    is_big_endian: bool,
}

impl Unit {
    /// By the byte-order mark, or by the zeros of two ASCII characters.
    fn detect(head: &[u8]) -> Self {
        let bytes = match head {
            [0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff] => 4,
            [0xff, 0xfe, ..]
            | [0xfe, 0xff, ..]
            | [9..127, 0, 9..127, 0]
            | [0, 9..127, 0, 9..127] => 2,
            _ => 1,
        };
        Self { bytes, is_big_endian: matches!(head, [0 | 0xfe, ..]) }
    }

    fn value(self, bytes: &[u8]) -> u32 {
        let append = |value: u32, byte: &u8| value << 8 | u32::from(*byte);
        if self.is_big_endian {
            bytes.iter().fold(0, append)
        } else {
            bytes.iter().rfold(0, append)
        }
    }

    fn decode(self, line: &[u8]) -> io::Result<String> {
        let units = line.chunks(self.bytes).map(|bytes| self.value(bytes));
        let text: Option<String> = match self.bytes {
            1 => String::from_utf8(line.to_vec()).ok(),
            size if !line.len().is_multiple_of(size) => None,
            2 => char::decode_utf16(units.map(|unit| unit as u16)).map(Result::ok).collect(),
            _ => units.map(char::from_u32).collect(),
        };
        let text =
            text.filter(|text| !text.contains('\0')).ok_or_else(|| io::Error::other(NOT_TEXT))?;

        // Concatenated files have a mark at the start of each.
        Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
    }
}

/// Gives each line to `accept` as soon as it has ended, until that returns false.
fn split(mut input: impl Read, mut accept: impl FnMut(String) -> bool) -> io::Result<()> {
    // A line that somebody types may have only two bytes.
    let mut head = Vec::new();
    input.by_ref().take(2).read_to_end(&mut head)?;
    if head.is_empty() {
        return Ok(());
    } else if head.contains(&0) || head.contains(&0xff) {
        input.by_ref().take(2).read_to_end(&mut head)?;
    }
    let unit = Unit::detect(&head);

    let mut line = Vec::new();
    let mut complete = 0;
    let mut previous = None;
    for byte in BufReader::new(Cursor::new(head).chain(input)).bytes() {
        line.push(byte?);
        if line.len() < complete + unit.bytes {
            continue;
        } else if line.len() > LINE_BYTES_MAX {
            return Err(io::Error::other(format!("it is longer than {LINE_BYTES_MAX} bytes")));
        }

        let current = char::from_u32(unit.value(&line[complete..]));
        if matches!(current, Some('\r' | '\n')) {
            let is_second_half = previous == Some('\r') && current == Some('\n');
            if !is_second_half && !accept(unit.decode(&line[..complete])?) {
                return Ok(());
            }
            line.clear();
        }
        previous = current;
        complete = line.len();
    }

    // DOS ends a file with Ctrl-Z.
    if !line.is_empty() {
        accept(unit.decode(&line)?.trim_end_matches('\u{1a}').to_owned());
    }
    Ok(())
}
