//! Finds the values at some paths of a JSON document, and checks its syntax, in one pass.
//!
//! `serde_json` rounds decimals, and builds a tree of whatever it does not skip. This lends values
//! as they were written.

use std::borrow::Cow;

const DEPTH_MAX: usize = 256;

/// A path on its way into a document.
#[derive(Clone, Copy)]
struct Cursor<'a> {
    index: usize,
    /// Empty once it has arrived.
    rest: &'a [u8],
}

impl Cursor<'_> {
    /// A name may itself have dots.
    fn enter_member(self, name: &[u8]) -> Option<Self> {
        match self.rest.strip_prefix(name).filter(|_| !self.rest.is_empty())? {
            rest @ [] | [b'.', rest @ ..] => Some(Self { rest, ..self }),
            _ => None,
        }
    }

    /// Without an index, a path continues in every element.
    fn enter_element(self, position: usize) -> Option<Self> {
        let step = self.rest.split(|byte| *byte == b'.').next().unwrap_or_default();
        match str::from_utf8(step).ok().and_then(|step| step.parse::<usize>().ok()) {
            Some(index) => self.enter_member(step).filter(|_| index == position),
            None if step == b"*" => self.enter_member(step),
            None => Some(self),
        }
    }
}

/// The position after what was read, or else that of a syntax error.
type Step = Result<usize, usize>;

/// Calls `found` with the index of a path and each of its values. An array follows its elements.
///
/// # Errors
/// The position of the first byte that is not JSON.
pub(crate) fn select<'a>(
    json: &'a [u8],
    paths: &'a [String],
    found: impl FnMut(usize, &'a [u8]),
) -> Result<(), usize> {
    let mut cursors = Vec::with_capacity(4 * paths.len());
    let starts = paths.iter().enumerate().filter(|(_, path)| !path.is_empty());
    cursors.extend(starts.map(|(index, path)| Cursor { index, rest: path.as_bytes() }));

    let end = Walker { json, cursors, found }.walk(skip_space(json, 0), 0, 0)?;
    if skip_space(json, end) == json.len() { Ok(()) } else { Err(end) }
}

/// The content of a string with its quotes.
pub(crate) fn unquote(string: &[u8]) -> Cow<'_, [u8]> {
    let content = string.get(1..string.len().saturating_sub(1)).unwrap_or_default();
    if !content.contains(&b'\\') {
        return content.into();
    }
    match serde_json::from_slice::<String>(string) {
        Ok(text) => text.into_bytes().into(),
        // Half of a surrogate pair.
        Err(_) => crate::text::unescaped(content).unwrap_or_default().into(),
    }
}

struct Walker<'a, F> {
    json: &'a [u8],
    /// A stack, with those of the innermost value last.
    cursors: Vec<Cursor<'a>>,
    found: F,
}

impl<'a, F: FnMut(usize, &'a [u8])> Walker<'a, F> {
    /// Reads the value at `at`, which the cursors from `first` on have entered, and pops those.
    fn walk(&mut self, at: usize, first: usize, depth: usize) -> Step {
        let json = self.json;
        let own = first..self.cursors.len();
        let end = match json.get(at) {
            _ if own.is_empty() => return skip_value(json, at, depth),
            Some(b'{') => read_items(json, at, b'}', depth, |at| {
                let name_end = skip_string(json, at)?;
                let name = unquote(&json[at..name_end]);
                for index in own.clone() {
                    self.cursors.extend(self.cursors[index].enter_member(&name));
                }
                self.walk(skip_colon(json, name_end)?, own.end, depth + 1)
            }),
            Some(b'[') => {
                let mut position = 0;
                read_items(json, at, b']', depth, |at| {
                    for index in own.clone() {
                        self.cursors.extend(self.cursors[index].enter_element(position));
                    }
                    position += 1;
                    self.walk(at, own.end, depth + 1)
                })
            }
            _ => skip_value(json, at, depth),
        }?;

        for cursor in self.cursors.drain(own).filter(|cursor| cursor.rest.is_empty()) {
            (self.found)(cursor.index, &json[at..end]);
        }
        Ok(end)
    }
}

/// Calls `read` at each member or element of what opens at `at`.
#[inline(always)]
fn read_items(
    json: &[u8],
    at: usize,
    close: u8,
    depth: usize,
    mut read: impl FnMut(usize) -> Step,
) -> Step {
    let mut at = skip_space(json, at + 1);
    if depth >= DEPTH_MAX {
        return Err(at);
    } else if json.get(at) == Some(&close) {
        return Ok(at + 1);
    }

    loop {
        at = skip_space(json, read(at)?);
        match json.get(at) {
            Some(b',') => at = skip_space(json, at + 1),
            Some(byte) if *byte == close => return Ok(at + 1),
            _ => return Err(at),
        }
    }
}

#[inline(always)]
fn skip_value(json: &[u8], at: usize, depth: usize) -> Step {
    let word = |word: &[u8]| json[at..].starts_with(word).then_some(at + word.len()).ok_or(at);
    match json.get(at) {
        Some(b'"') => skip_string(json, at),
        Some(b'{' | b'[') => skip_container(json, at, depth),
        Some(b't') => word(b"true"),
        Some(b'f') => word(b"false"),
        Some(b'n') => word(b"null"),
        _ => skip_number(json, at),
    }
}

fn skip_container(json: &[u8], at: usize, depth: usize) -> Step {
    if json[at] == b'[' {
        return read_items(json, at, b']', depth, |at| skip_value(json, at, depth + 1));
    }
    read_items(json, at, b'}', depth, |at| {
        skip_value(json, skip_colon(json, skip_string(json, at)?)?, depth + 1)
    })
}

#[inline(always)]
fn skip_space(json: &[u8], mut at: usize) -> usize {
    while matches!(json.get(at), Some(b' ' | b'\n' | b'\r' | b'\t')) {
        at += 1;
    }
    at
}

#[inline(always)]
fn skip_colon(json: &[u8], at: usize) -> Step {
    let at = skip_space(json, at);
    if json.get(at) == Some(&b':') { Ok(skip_space(json, at + 1)) } else { Err(at) }
}

#[inline(always)]
fn skip_number(json: &[u8], mut at: usize) -> Step {
    let skip_digits = |start: usize| {
        let mut end = start;
        while json.get(end).is_some_and(u8::is_ascii_digit) {
            end += 1;
        }
        if end > start { Ok(end) } else { Err(start) }
    };

    at += usize::from(json.get(at) == Some(&b'-'));
    at = if json.get(at) == Some(&b'0') { at + 1 } else { skip_digits(at)? };
    if json.get(at) == Some(&b'.') {
        at = skip_digits(at + 1)?;
    }
    if matches!(json.get(at), Some(b'e' | b'E')) {
        at = skip_digits(at + 1 + usize::from(matches!(json.get(at + 1), Some(b'+' | b'-'))))?;
    }
    Ok(at)
}

#[inline(always)]
fn skip_string(json: &[u8], mut at: usize) -> Step {
    if json.get(at) != Some(&b'"') {
        return Err(at);
    }
    at += 1;

    loop {
        at = skip_plain(json, at);
        at += match json[at..] {
            [b'"', ..] => return Ok(at + 1),
            [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
            [b'\\', b'u', a, b, c, d, ..] if [a, b, c, d].iter().all(u8::is_ascii_hexdigit) => 6,
            [] | [b'\\' | ..b' ', ..] => return Err(at),
            _ => 1,
        };
    }
}

/// Advances by words of eight bytes, to a quote, a backslash, a control character or the last word.
#[inline(always)]
fn skip_plain(json: &[u8], mut at: usize) -> usize {
    let repeat = |byte| u64::from_le_bytes([byte; 8]);
    // Sets the high bit of the first byte that is below `limit`, and of no earlier one.
    let below = |word: u64, limit| word.wrapping_sub(repeat(limit)) & !word & repeat(0x80);

    while let Some(word) = json[at..].first_chunk().copied().map(u64::from_le_bytes) {
        let special =
            below(word, b' ') | below(word ^ repeat(b'"'), 1) | below(word ^ repeat(b'\\'), 1);
        if special != 0 {
            return at + special.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    at
}
