//! Rewrites what `protoc` accepts and `protox` does not into text that it parses.
//!
//! No Rust parser knows editions, whose grammar differs from proto2's in a few words. So a file of an
//! edition is parsed as proto2, and `editions` says how its descriptor stands for the original. Only
//! words are added and removed, so errors keep their line numbers.
//!
//! The input comes from `text::clean`: it has no comments, and no string has a quote or a bracket.

use std::ops::Range;

use super::editions::{self, EDITIONS};

/// The text for the parser.
pub(super) struct Rewritten {
    pub(super) text: String,
    pub(super) edition: Option<&'static str>,
}

/// What a pair of braces defines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Block {
    Message,
    Extend,
    Enum,
    /// A oneof, whose fields have no label, a service or a method.
    Other,
}

#[derive(Debug, Clone, Copy)]
struct Token<'a> {
    text: &'a str,
    start: usize,
}

impl Token<'_> {
    const fn end(self) -> usize {
        self.start + self.text.len()
    }

    fn is_name(self) -> bool {
        self.text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
    }

    fn is_number(self) -> bool {
        self.text.starts_with(|c: char| c.is_ascii_digit())
    }

    fn is_string(self) -> bool {
        self.text.starts_with(['"', '\''])
    }
}

fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut end = 0;

    std::iter::from_fn(move || {
        let rest = text[end..].trim_start();
        let first = rest.chars().next()?;
        let length = match first {
            '"' | '\'' => rest[1..].find(first).map_or(rest.len(), |closing| closing + 2),
            _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };

        let token = Token { text: &rest[..length], start: text.len() - rest.len() };
        end = token.end();
        Some(token)
    })
}

pub(super) fn rewrite(text: &str) -> Result<Rewritten, String> {
    let mut rewriter = Rewriter { text, edition: None, blocks: Vec::new(), edits: Vec::new() };
    let mut statement: Vec<Token<'_>> = Vec::new();
    // The brackets of a statement's options, and the braces of their values.
    let mut depth = 0_usize;

    for token in tokens(text) {
        let is_value = depth > 0 || statement.last().is_some_and(|last| last.text == "=");
        statement.push(token);
        match token.text {
            "[" => depth += 1,
            "{" if is_value => depth += 1,
            "]" | "}" if depth > 0 => depth -= 1,
            ";" | "{" | "}" if depth == 0 => {
                rewriter.take(&statement)?;
                statement.clear();
            }
            _ => {}
        }
    }
    Ok(rewriter.finish())
}

struct Rewriter<'a> {
    text: &'a str,
    edition: Option<&'static str>,
    /// Those that are open, the outermost first.
    blocks: Vec<Block>,
    /// Ranges of `text` that do not overlap, with their replacements.
    edits: Vec<(Range<usize>, String)>,
}

impl Rewriter<'_> {
    fn replace(&mut self, token: Token<'_>, text: impl Into<String>) {
        self.edits.push((token.start..token.end(), text.into()));
    }

    fn insert(&mut self, position: usize, text: impl Into<String>) {
        self.edits.push((position..position, text.into()));
    }

    fn reject(&self, token: Token<'_>, why: &str) -> Result<(), String> {
        let line = self.text[..token.start].matches('\n').count() + 1;
        Err(format!("line {line}: {why}"))
    }

    /// `statement` ends with `;`, `{` or `}`.
    fn take(&mut self, statement: &[Token<'_>]) -> Result<(), String> {
        for tokens in statement.windows(3) {
            // The parser takes a negative name only as a default.
            if let [equals, minus, name] = *tokens
                && [equals.text, minus.text, name.text] == ["=", "-", "inf"]
            {
                self.replace(name, "1e999");
            }
        }

        match statement {
            [.., last] if last.text == "}" => _ = self.blocks.pop(),
            [head @ .., last] if last.text == "{" => self.open(head, *last)?,
            _ if self.blocks.is_empty() => self.take_of_file(statement)?,
            [first, ..] if first.text == "extensions" => self.take_extensions(statement),
            _ if self.edition.is_some() => self.take_of_block(statement)?,
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, mut head: &[Token<'_>], brace: Token<'_>) -> Result<(), String> {
        if let [modifier, keyword, _name] = *head
            && self.edition.is_some_and(editions::has_visibility)
            && ["message", "enum"].contains(&keyword.text)
            && let Some(option) = editions::visibility_option(modifier.text)
        {
            self.replace(modifier, "");
            self.insert(brace.end(), option);
            head = &head[1..];
        }

        let group = head.iter().take(2).find(|token| token.text == "group");
        let block = match head.first().map(|first| first.text) {
            Some("message") => Block::Message,
            Some("extend") => Block::Extend,
            Some("enum") => Block::Enum,
            Some("oneof" | "service" | "rpc") => Block::Other,
            _ if let Some(group) = group.filter(|_| self.edition.is_some()) => {
                let why = "editions have no groups: use features.message_encoding = DELIMITED";
                return self.reject(*group, why);
            }
            _ => Block::Message,
        };
        self.blocks.push(block);
        Ok(())
    }

    fn take_of_file(&mut self, statement: &[Token<'_>]) -> Result<(), String> {
        match *statement {
            [keyword, _equals, name, _] if keyword.text == "edition" && name.is_string() => {
                let given = name.text.trim_matches(['"', '\'']);
                self.edition = EDITIONS.iter().map(|known| known.name).find(|name| *name == given);
                if self.edition.is_none() {
                    return self.reject(name, &editions::unknown(given));
                }
                self.replace(keyword, "syntax");
                self.replace(name, "'proto2'");
            }
            [keyword, kind, ..]
                if keyword.text == "import"
                    && self.edition.is_some_and(editions::has_visibility) =>
            {
                match kind.text {
                    "option" => self.replace(kind, "weak"),
                    "weak" => return self.reject(kind, "this edition has no weak imports"),
                    _ => {}
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The parser takes options only after a range that has both ends.
    fn take_extensions(&mut self, statement: &[Token<'_>]) {
        let options = statement.iter().position(|token| token.text == "[");
        if let Some([.., before, number]) = options.map(|index| &statement[..index])
            && number.is_number()
            && ["extensions", ","].contains(&before.text)
        {
            self.insert(number.end(), format!(" to {}", number.text));
        }
    }

    /// A statement without braces in a definition of an edition.
    fn take_of_block(&mut self, statement: &[Token<'_>]) -> Result<(), String> {
        let [first, second, ..] = *statement else { return Ok(()) };
        let has_labels = matches!(self.blocks.last(), Some(Block::Message | Block::Extend));

        match first.text {
            "reserved" if second.is_name() => {
                for name in statement[1..].iter().filter(|token| token.is_name()) {
                    self.replace(*name, format!("'{}'", name.text));
                }
            }
            "option" | "reserved" | "repeated" => {}
            "map" if second.text == "<" => {}
            "optional" | "required" if has_labels => {
                let why =
                    format!("editions have no label {}: use features.field_presence", first.text);
                return self.reject(first, &why);
            }
            _ if has_labels => self.insert(first.start, "optional "),
            _ => {}
        }
        Ok(())
    }

    fn finish(mut self) -> Rewritten {
        self.edits.sort_by_key(|(range, _)| (range.start, range.end));

        let mut text = String::with_capacity(self.text.len());
        let mut copied = 0;
        for (range, replacement) in &self.edits {
            // Two rules can meet at one token of an invalid statement.
            if range.start >= copied {
                text += &self.text[copied..range.start];
                text += replacement;
                copied = range.end;
            }
        }
        text += &self.text[copied..];

        Rewritten { text, edition: self.edition }
    }
}
