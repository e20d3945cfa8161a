//! Parses `.proto` text by `protox`, which has no limits of its own.

use prost_reflect::prost_types::FileDescriptorProto;
use protox::file::File;

use super::grammar::{Rewritten, rewrite};
use crate::limits::NAME_BYTES_MAX;

/// As in `protoc`.
pub(super) const NESTING_MAX: usize = 32;
/// Bounds the parser's recursion even where it skips braces to recover from an error.
const BLOCKS_MAX: usize = 5_000;

/// Names stay as they are written, and options uninterpreted.
pub(super) fn parse(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    let text = clean(text)?;
    if text.trim().is_empty() {
        return Err("the schema is empty".to_owned());
    }
    let Rewritten { text, edition } = rewrite(&text)?;

    // Only the debug form has the line and the column.
    let file = File::from_source(name, &text).map_err(|e| {
        // The library has the same message for both.
        format!("{e:?}").replace("invalid group name", "invalid import path or group name")
    })?;

    let file = FileDescriptorProto::from(file);
    let syntax = edition.map(str::to_owned).or(file.syntax);
    Ok(FileDescriptorProto { source_code_info: None, syntax, ..file })
}

/// `text` without comments, with bounded nesting and tokens, and with the brackets in its strings
/// escaped. So the parser sees exactly the brackets that were counted. Lines keep their numbers.
fn clean(text: &str) -> Result<String, String> {
    let mut rest = text.trim_start_matches('\u{feff}').chars().peekable();
    let (mut out, mut depth, mut blocks, mut token) = (String::new(), 0_usize, 0, 0);
    while let Some(mut c) = rest.next() {
        if c == '/' && rest.next_if_eq(&'/').is_some() {
            rest.find(|c| *c == '\n');
            c = '\n';
        } else if c == '/' && rest.next_if_eq(&'*').is_some() {
            while let Some(c) = rest.next().filter(|c| *c != '*' || rest.next_if_eq(&'/').is_none())
            {
                out.extend((c == '\n').then_some(c));
            }
            c = ' ';
        }
        token = match c {
            // The parts of an option's name are interpreted by recursion.
            _ if c.is_whitespace() && (out.ends_with('.') || rest.peek() == Some(&'.')) => token,
            _ if c.is_ascii_alphanumeric() || "_.()".contains(c) => token + 1,
            _ => 0,
        };
        match c {
            '"' | '\'' => copy_string(c, &mut rest, &mut out)?,
            '{' | '<' | '[' => (depth, blocks) = (depth + 1, blocks + usize::from(c == '{')),
            '}' | '>' | ']' => depth = depth.saturating_sub(1),
            _ if c.is_whitespace() => c = if c == '\n' { c } else { ' ' },
            _ if token > 0 || "=,;:+-".contains(c) => {}
            '/' if rest.peek().is_some_and(char::is_ascii_alphabetic) => {}
            _ => {
                let line = out.matches('\n').count() + 1;
                return Err(format!("line {line} has the unexpected character {c:?}"));
            }
        }
        if depth > NESTING_MAX || blocks > BLOCKS_MAX || token > NAME_BYTES_MAX {
            return Err(format!(
                "it exceeds {NESTING_MAX} levels of nesting, {BLOCKS_MAX} blocks or names of \
                 {NAME_BYTES_MAX} bytes"
            ));
        }
        // The lexer skips space by recursion.
        let is_long_space = |end: &[u8; 200]| end.iter().rev().all(u8::is_ascii_whitespace);
        if !c.is_whitespace() || !out.as_bytes().last_chunk().is_some_and(is_long_space) {
            out.push(c);
        }
    }
    Ok(out)
}

/// Copies all but the closing `quote`.
fn copy_string(
    quote: char,
    rest: &mut impl Iterator<Item = char>,
    out: &mut String,
) -> Result<(), String> {
    const STRING_CHARS_MAX: usize = 32 << 10;
    out.push(quote);
    for _ in 0..STRING_CHARS_MAX {
        let c = match rest.next() {
            Some(c) if c == quote => return Ok(()),
            None | Some('\n') => break,
            Some('\\') => match rest.next() {
                Some(c) if c.is_ascii_alphanumeric() => {
                    out.push('\\');
                    c
                }
                Some(c) => c,
                None => break,
            },
            Some(c) => c,
        };
        match c.is_ascii_control() || "{}<>[]\"'\\/#".contains(c) {
            true => out.push_str(&format!("\\{:03o}", u32::from(c))),
            false => out.push(c),
        }
    }
    let line = out.matches('\n').count() + 1;
    Err(format!("a string in line {line} does not end within {STRING_CHARS_MAX} characters"))
}
