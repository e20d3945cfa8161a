//! The syntax of a filter.

use vltava_schema::decimal::Decimal;

use super::{
    Clause, Filter, Node,
    compare::{Operator, Test, Typed},
};

const DEPTH_MAX: usize = 20;
/// Those that are the beginning of another come after it.
const OPERATORS: [(&str, Operator); 8] = [
    ("==", Operator::Equal),
    ("!=", Operator::Unequal),
    ("<=", Operator::AtMost),
    (">=", Operator::AtLeast),
    ("=", Operator::Equal),
    ("<", Operator::Less),
    (">", Operator::Greater),
    ("~", Operator::Contains),
];
/// Operators of other languages, which must not pass as words of a value.
const RESERVED: [&str; 8] = ["not", "in", "is", "like", "contains", "between", "xor", "nor"];
const SYMBOLS: &str = "=!<>~()&|\"'";

struct Parser<'a> {
    rest: &'a str,
    clauses: Vec<Clause>,
    paths: Vec<String>,
}

impl<'a> Parser<'a> {
    fn error<T>(&self, expected: &str) -> Result<T, String> {
        let place = if self.rest.is_empty() {
            "the end".to_owned()
        } else {
            format!("\"{:.30}\"", self.rest)
        };
        Err(format!(
            "The search is invalid: expected {expected} at {place}. Write it as in: \
             total > 800 and (city = \"New York\" or items.name ~ tea)"
        ))
    }

    fn skip(&mut self, bytes: usize) {
        self.rest = self.rest[bytes..].trim_start();
    }

    fn eat(&mut self, symbol: &str) -> bool {
        self.rest.starts_with(symbol).then(|| self.skip(symbol.len())).is_some()
    }

    fn peek_word(&self) -> &'a str {
        self.rest
            .split(|c: char| c.is_whitespace() || SYMBOLS.contains(c))
            .next()
            .unwrap_or_default()
    }

    fn eat_joint(&mut self, word: &str, symbol: &str) -> bool {
        self.eat(symbol)
            || self.peek_word().eq_ignore_ascii_case(word).then(|| self.skip(word.len())).is_some()
    }

    fn word(&mut self) -> Option<&'a str> {
        let word = Some(self.peek_word())
            .filter(|word| !["", "and", "or"].contains(&&*word.to_lowercase()))?;
        self.skip(word.len());
        Some(word)
    }

    fn quoted(&mut self) -> Result<Option<&'a str>, String> {
        let Some(quote) = self.rest.chars().next().filter(|c| "\"'".contains(*c)) else {
            return Ok(None);
        };
        let Some((text, _)) = self.rest[1..].split_once(quote) else {
            return self.error("a closing quote");
        };
        self.skip(text.len() + 2);
        Ok(Some(text))
    }

    fn any(&mut self, depth: usize) -> Result<Node, String> {
        let mut any = Vec::new();
        while any.is_empty() || self.eat_joint("or", "||") {
            let mut all = Vec::new();
            while all.is_empty() || self.eat_joint("and", "&&") {
                all.push(self.term(depth)?);
            }
            any.push(Node::All(all));
        }
        Ok(Node::Any(any))
    }

    fn term(&mut self, depth: usize) -> Result<Node, String> {
        if depth < DEPTH_MAX && self.eat("(") {
            let inner = self.any(depth + 1)?;
            return if self.eat(")") { Ok(inner) } else { self.error("and, or, or )") };
        }

        let start = self.rest;
        let is_name = |name: &str| {
            !["", "$"].contains(&name)
                && name.chars().all(|c| c.is_alphanumeric() || "_-@$".contains(c))
        };
        let is_path = self.peek_word().split('.').all(|name| name == "*" || is_name(name));
        let Some(path) = self.quoted()?.or_else(|| is_path.then(|| self.word())?) else {
            return self.error("a field");
        };
        let operator = OPERATORS.into_iter().find(|(symbol, _)| self.eat(symbol));
        let test = operator.map(|(_, operator)| self.test(operator)).transpose()?;

        self.paths.push(path.to_owned());
        self.clauses.push(Clause { text: self.since(start).to_owned(), test });
        Ok(Node::Clause(self.clauses.len() - 1))
    }

    fn since(&self, start: &'a str) -> &'a str {
        start[..start.len() - self.rest.len()].trim_end()
    }

    fn test(&mut self, operator: Operator) -> Result<Test, String> {
        let start = self.rest;
        let quoted = self.quoted()?;
        let value = quoted.map_or_else(|| self.words(), Ok)?;

        let orders_text = operator.orders() && Typed::of(value) == Typed::Text;
        let is_operator = |word: &str| word != value && RESERVED.contains(&&*word.to_lowercase());
        let expected = if orders_text && resembles_date(value) {
            "an unambiguous time, with the year first and a zone such as Z or +01:00,"
        } else if orders_text && quoted.is_none() {
            "a number, a time, or text in quotes"
        } else if quoted.is_none() && value.split_whitespace().any(is_operator) {
            "quotes around a value with a word such as not"
        } else {
            return Ok(Test::new(operator, value, quoted.is_some()));
        };
        self.rest = start;
        self.error(expected)
    }

    /// Text without quotes may have several words.
    fn words(&mut self) -> Result<&'a str, String> {
        let start = self.rest;
        let is_number = Decimal::parse(self.peek_word()).is_some();
        if self.peek_word().contains(['*', '“', '‘', '„']) || self.word().is_none() {
            return self.error("a value, in straight quotes if it has symbols");
        }
        while !is_number && self.word().is_some() {}
        Ok(self.since(start))
    }
}

/// As text, such dates would be in the wrong order.
fn resembles_date(text: &str) -> bool {
    let date = text.split([' ', 'T']).next().unwrap_or_default();
    let parts: Vec<_> = date.split(['-', '/']).collect();
    parts.len() == 3 && parts[1].len() <= 2 && parts.iter().all(|part| part.parse::<u16>().is_ok())
}

impl Filter {
    /// # Errors
    /// What was expected, and where.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut parser = Parser { rest: text.trim(), clauses: Vec::new(), paths: Vec::new() };
        let root = parser.any(0)?;
        if !parser.rest.is_empty() {
            return parser.error("and, or, or one of = != < <= > >= ~");
        }
        Ok(Self { root, clauses: parser.clauses, paths: parser.paths })
    }
}
