//! The lines of a file, with any line ending: UTF-8, or UTF-16 if a byte-order mark says so.
//!
//! Invalid bytes are an error. `encoding_rs_io` would replace those of UTF-16, and so change records.

use std::{
    io::{self, BufRead as _, BufReader, Read},
    mem,
    path::Path,
};

use encoding_rs::{DecoderResult, UTF_8};
use tokio::sync::mpsc;

const LINE_BYTES_MAX: usize = 128 << 20;
const BUFFER_BYTES: usize = 32 << 10;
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

/// Gives each line to `accept` as soon as it has ended, until that returns false.
fn split(input: impl Read, mut accept: impl FnMut(String) -> bool) -> io::Result<()> {
    let (mut input, mut decoder) = (BufReader::new(input), UTF_8.new_decoder());
    let mut text = String::with_capacity(BUFFER_BYTES);
    let (mut line, mut previous) = (String::new(), None);
    loop {
        let bytes = match input.fill_buf() {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            other => other?,
        };
        let is_last = bytes.is_empty();
        text.clear();
        let (result, read) =
            decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
        input.consume(read);

        for c in text.chars() {
            match (previous.replace(c), c) {
                // Concatenated files have a byte-order mark at the start of each.
                (Some('\r'), '\n') | (Some('\r' | '\n'), '\u{feff}') => {}
                (_, '\r' | '\n') => {
                    if !accept(mem::take(&mut line)) {
                        return Ok(());
                    }
                }
                (_, '\0') => return Err(io::Error::other(NOT_TEXT)),
                _ => line.push(c),
            }
        }

        if matches!(result, DecoderResult::Malformed(..)) {
            return Err(io::Error::other(NOT_TEXT));
        } else if line.len() > LINE_BYTES_MAX {
            return Err(io::Error::other(format!("it is longer than {LINE_BYTES_MAX} bytes")));
        } else if is_last {
            if !line.is_empty() {
                accept(line);
            }
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines, and whether all of the input was valid.
    fn lines(bytes: &[u8]) -> (Vec<String>, bool) {
        let mut all = Vec::new();
        let result = split(bytes, |line| {
            all.push(line);
            true
        });
        (all, result.is_ok())
    }

    #[test]
    fn valid_text_is_unchanged() {
        let long = "č😀".repeat(BUFFER_BYTES);
        let text = format!("\u{feff}{long}\r\n\n\u{fffd}\rend\u{1a}");
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            let (all, is_valid) = lines(bytes);
            assert!(is_valid && all == [long.as_str(), "", "\u{fffd}", "end\u{1a}"]);
        }
    }

    #[test]
    fn invalid_text_ends_the_input_after_the_lines_before_it() {
        for bytes in
            [&b"a\ncaf\xe9\nb\n"[..], b"a\n\xc3", b"a\nb\0\n\0", b"\xff\xfea\0\n\0\x3d\xd8\n\0"]
        {
            assert_eq!(lines(bytes), (vec!["a".to_owned()], false), "{bytes:?}");
        }
    }
}
