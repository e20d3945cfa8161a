//! The fields and variants of the types that macros and `.proto` files generate.

use std::{fs, path::Path};

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::Macro;

use super::signatures::text;

/// The parts of `tokens` between the separators, without attributes.
fn split(tokens: TokenStream, separator: char) -> Vec<String> {
    let tokens = Vec::from_iter(tokens);
    let is = |token: &TokenTree, sign| matches!(token, TokenTree::Punct(p) if p.as_char() == sign);

    let rows = tokens.split(|token| is(token, separator)).filter(|row| !row.is_empty());
    let rows = rows.map(|row| {
        let start = row.iter().rposition(|token| is(token, '#')).map_or(0, |at| at + 2);
        text(TokenStream::from_iter(row[start..].iter().cloned()))
    });
    rows.collect()
}

/// `NAME = NUMBER …`
fn variants(tokens: TokenStream, separator: char) -> Vec<String> {
    let variant = |row: &String| format!("variant {}", row.split('=').next().unwrap());
    split(tokens, separator).iter().map(variant).collect()
}

/// `NAME: TYPE`, which versions and options may follow.
fn field(row: &str) -> String {
    format!("field {}", row.split(['=', ',']).next().unwrap().replacen(':', ": ", 1))
}

/// `… Name … { body }`, repeated.
fn blocks(tokens: TokenStream) -> Vec<(String, TokenStream)> {
    let mut blocks = Vec::new();
    let mut name = None;
    for token in tokens {
        match token {
            TokenTree::Ident(word) if word.to_string().starts_with(char::is_uppercase) => {
                name.get_or_insert_with(|| word.to_string());
            }
            TokenTree::Group(body) if body.delimiter() == Delimiter::Brace => {
                blocks.push((name.take().unwrap(), body.stream()));
            }
            _ => {}
        }
    }
    blocks
}

/// The names of the types that `call` defines, each with its members.
pub(super) fn expand(call: &Macro) -> Vec<(String, Vec<String>)> {
    let tokens = call.tokens.clone();
    let one = |name: &str, members| vec![(name.to_owned(), members)];

    match text(&call.path).as_str() {
        "apis" => one("ApiKey", variants(tokens, ';')),
        "codes" => one("ErrorCode", variants(tokens, ',')),
        "counters" => {
            let fields = split(tokens, ',').iter().map(|row| field(row)).collect();
            [one("Counted", fields), one("Traffic", Vec::new())].concat()
        }
        "kafkas" => {
            blocks(tokens).into_iter().map(|(name, body)| (name, variants(body, ','))).collect()
        }
        "keys" => {
            let rows = split(tokens, ';');
            let Some(name) = rows[0].strip_prefix("pub struct ") else { return Vec::new() };
            one(name, rows.iter().filter_map(|row| Some(field(row.split_once("=>")?.1))).collect())
        }
        "kinds" => {
            let variant =
                |row: &String| format!("variant {}", row.split([' ', '.']).nth(1).unwrap());
            one("MetadataRecord", split(tokens, ',').iter().map(variant).collect())
        }
        "messages" => {
            let fields = |body| split(body, ';').iter().map(|row| field(row)).collect();
            blocks(tokens).into_iter().map(|(name, body)| (name, fields(body))).collect()
        }
        _ => Vec::new(),
    }
}

/// Each field, value and call of the `.proto` files in `directory`, after the names around it.
pub(super) fn describe_protos(directory: &Path) -> Vec<String> {
    let mut members = Vec::new();
    for file in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        let source = fs::read_to_string(&file).unwrap();
        let mut scope = vec![file.file_stem().unwrap().to_str().unwrap()];

        for line in source.lines().map(|line| line.split("//").next().unwrap().trim()) {
            if line.ends_with('{') {
                scope.push(line.split(' ').nth(1).unwrap());
            } else if line == "}" {
                scope.pop();
            } else if let Some(member) = line.strip_suffix(';').filter(|_| scope.len() > 1) {
                members.push(format!("{} {member}", scope.join(".")));
            }
        }
    }
    members
}
