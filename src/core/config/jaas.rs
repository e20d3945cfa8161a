//! Login modules in Java's syntax: `Class flag key=value key="quoted value";`. One stands in
//! `sasl.jaas.config`, several in the named sections of a JAAS file (`JaasConfig.java`, the JDK's
//! `ConfigFile`). Text in, values out.
//!
//! Not a crate: the syntax must match the JDK's, and no error may quote a value.

use std::{collections::BTreeMap, fmt, iter::Peekable, str::Chars, vec::IntoIter};

use super::load::text;

/// Text that nothing prints.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Hides `text`.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text, to be compared or sent.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// A login module's Java class, and its options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginModule {
    /// The class, with its package.
    pub class: String,
    /// Its options; any may hold a password.
    pub options: BTreeMap<String, Secret>,
}

/// The sections of a JAAS file by name.
pub type Sections = BTreeMap<String, Vec<LoginModule>>;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// The value of `-D<name>=` in the options of a JVM, such as `KAFKA_OPTS`. The last one applies.
#[must_use]
pub fn java_property<'a>(options: &'a str, name: &str) -> Option<&'a str> {
    let value = *super::load::java::system_properties(options).get(name)?;
    // `==` has Java read no other file besides.
    let value = value.strip_prefix('=').unwrap_or(value).trim_matches(['"', '\'']);
    Some(value).filter(|value| !value.is_empty())
}

/// The JAAS file that the options of a JVM name.
#[must_use]
pub fn file_of(options: &str) -> Option<&str> {
    let path = java_property(options, "java.security.auth.login.config")?;
    Some(path.strip_prefix("file:").unwrap_or(path)).filter(|path| !path.is_empty())
}

/// The one module of `sasl.jaas.config`.
///
/// # Errors
/// What is wrong, without any value.
pub fn parse_module(text: &str) -> Result<LoginModule, String> {
    let mut tokens = tokens(text)?.into_iter().peekable();
    let found = module(&mut tokens)?;
    match tokens.next() {
        None => Ok(found),
        Some(_) => {
            Err("has more than one login module; expected exactly one, terminated by ;".to_owned())
        }
    }
}

/// The sections of a JAAS file.
///
/// # Errors
/// What is wrong, without any value.
pub fn parse_sections(text: &str) -> Result<Sections, String> {
    let mut tokens = tokens(text)?.into_iter().peekable();
    let mut out = Sections::new();
    while let Some(token) = tokens.next() {
        let Token::Word(name) = token else {
            return Err(format!("expected a section name, found {token}"));
        };
        let end = |token: Option<Token>, sign: char| match token {
            Some(Token::Sign(found)) if found == sign => Ok(()),
            _ => Err(format!("section {name}: {sign} is missing")),
        };
        end(tokens.next(), '{')?;
        let mut modules = Vec::new();
        while tokens.next_if_eq(&Token::Sign('}')).is_none() {
            modules.push(module(&mut tokens).map_err(|e| format!("section {name}: {e}"))?);
        }
        end(tokens.next(), ';')?;
        out.insert(name, modules);
    }
    Ok(out)
}

/// The text of a JAAS file with each `${name}` replaced by that system property, as Java reads files but
/// not `sasl.jaas.config`. Syntax errors are left to [`parse_sections`].
///
/// # Errors
/// A property is not defined. The error names only the option: the placeholder may be part of a password.
pub fn expand_properties(text: &str, environment: &[(String, String)]) -> Result<String, String> {
    let Some(tokens) = tokens(text).ok().filter(|_| text.contains("${")) else {
        return Ok(text.to_owned());
    };
    let (mut out, mut option) = (String::new(), String::new());
    for token in tokens {
        match token {
            Token::Sign(sign) => out.push(sign),
            Token::Word(word) => {
                let expanded = expand(&word, environment).ok_or_else(|| {
                    format!(
                        "the value of {option} names an undefined system property by ${{name}}: \
                         define it with -Dname=value in KAFKA_OPTS"
                    )
                })?;
                if !out.ends_with('=') {
                    option = word;
                }
                let escaped = expanded.replace('\\', r"\\").replace('"', "\\\"");
                out.extend([" \"", &escaped.replace('\n', r"\n").replace('\r', r"\r"), "\""]);
            }
        }
    }
    Ok(out)
}

fn expand(mut rest: &str, environment: &[(String, String)]) -> Option<String> {
    let mut out = String::new();
    while let Some((before, placeholder)) = rest.split_once("${")
        && let Some((name, after)) = placeholder.split_once('}')
    {
        match name.starts_with('{') {
            // Java leaves `${{…}}` alone.
            true => out.extend([before, "${", name, "}"]),
            false => out.extend([before, super::load::java::property(environment, name)?]),
        }
        rest = after;
    }
    Some(out + rest)
}

fn module(tokens: &mut Peekable<IntoIter<Token>>) -> Result<LoginModule, String> {
    let Some(Token::Word(class)) = tokens.next() else {
        return Err("Login module not specified in JAAS config".to_owned());
    };
    match tokens.next() {
        Some(Token::Word(flag)) if FLAGS.iter().any(|f| f.eq_ignore_ascii_case(&flag)) => {}
        _ => {
            let flags = FLAGS.join(", ");
            return Err(format!("expected one of {flags} after the login module"));
        }
    }
    let mut options = BTreeMap::new();
    loop {
        let key = match tokens.next() {
            Some(Token::Sign(';')) => return Ok(LoginModule { class, options }),
            Some(Token::Word(key)) => key,
            None => return Err("JAAS config entry not terminated by semi-colon".to_owned()),
            Some(sign) => {
                return Err(format!(
                    "found {sign} instead of an option or ';': quote values that contain \
                     characters other than letters, digits and . _ - $"
                ));
            }
        };
        match (tokens.next(), tokens.next()) {
            (Some(Token::Sign('=')), Some(Token::Word(value))) => {
                options.insert(key, Secret(value));
            }
            _ => return Err(format!("Value not specified for key '{key}' in JAAS config")),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Word(String),
    Sign(char),
}

impl fmt::Display for Token {
    /// Words may be secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(_) => f.write_str("a word"),
            Self::Sign(c) => write!(f, "{}", c.escape_debug()),
        }
    }
}

fn is_of_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '.' | '_' | '-' | '$')
}

fn tokens(text: &str) -> Result<Vec<Token>, String> {
    let mut rest = text.chars().peekable();
    let mut out = Vec::new();
    while let Some(c) = rest.next() {
        match c {
            c if c.is_whitespace() => {}
            '/' if rest.next_if_eq(&'/').is_some() => {
                while rest.next().is_some_and(|c| c != '\n') {}
            }
            '/' if rest.next_if_eq(&'*').is_some() => {
                let mut last = ' ';
                while !(last == '*' && rest.peek() == Some(&'/')) {
                    last = rest.next().ok_or("unterminated comment: missing */")?;
                }
                rest.next();
            }
            '"' | '\'' => out.push(Token::Word(quoted(c, &mut rest)?)),
            c if is_of_word(c) => {
                let mut word = String::from(c);
                while let Some(c) = rest.next_if(|c| is_of_word(*c)) {
                    word.push(c);
                }
                out.push(Token::Word(word));
            }
            '#' => {
                let line = line_of(text, rest);
                return Err(format!(
                    "found # on line {line}: JAAS comments start with //, and a value with # \
                     must be quoted"
                ));
            }
            c => out.push(Token::Sign(c)),
        }

        // Only comments may be in another encoding.
        let rule = match out.last() {
            Some(Token::Sign('\0')) => text::HAS_NUL,
            Some(Token::Sign(char::REPLACEMENT_CHARACTER)) => text::NOT_TEXT,
            Some(Token::Word(word)) if !text::is_valid(word) => text::NOT_TEXT,
            _ => continue,
        };
        let line = line_of(text, rest);
        return Err(match &out[..] {
            [.., Token::Word(option), Token::Sign('='), _] => {
                format!("{option} on line {line} {rule}")
            }
            _ => format!("line {line} {rule}"),
        });
    }
    Ok(out)
}

/// The line of `text` on which `rest` begins.
fn line_of(text: &str, rest: impl Iterator<Item = char>) -> usize {
    text.matches('\n').count() + 1 - rest.filter(|c| *c == '\n').count()
}

/// What stands between quotation marks; a backslash takes the next sign as it is, or as a control
/// character (`StreamTokenizer`).
fn quoted(mark: char, rest: &mut Peekable<Chars<'_>>) -> Result<String, String> {
    let mut out = String::new();
    loop {
        match rest.next() {
            Some(c) if c == mark => return Ok(out),
            None | Some('\n' | '\r') => {
                return Err(format!("unterminated value: missing {mark} on the same line"));
            }
            Some('\\') => match rest.next() {
                Some('n') => out.push('\n'),
                Some('t') => out.push('\t'),
                Some('r') => out.push('\r'),
                Some(c) => out.push(c),
                None => {}
            },
            Some(c) => out.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_comments_may_be_in_another_encoding() {
        let parse = |bytes: &[u8]| parse_sections(&text::decode(bytes));
        assert!(parse(b"// f\xfcr\nA { /* \xe9 */ M required; };").is_ok());
        let error = parse(b"A { M required\npassword=\"s\xe9cret\";\n};").unwrap_err();
        assert_eq!(error, format!("password on line 2 {}", text::NOT_TEXT));
    }

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

    #[test]
    fn a_file_expands_system_properties() {
        let environment = [("KAFKA_OPTS", r"-Dpw=a\b"), ("HOME", "/h")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let file =
            |value: &str| format!("// ${{x}}\nA {{ {PLAIN} required user_a=\"{value}\"; }};");
        for (value, want) in [
            ("${pw}", r"a\b"),
            ("${user.home}${/}k", "/h/k"),
            (r#"$x\"${{y}}${"#, r#"$x"${{y}}${"#),
        ] {
            let text = expand_properties(&file(value), &environment).unwrap();
            assert_eq!(parse_sections(&text).unwrap()["A"][0].options["user_a"].expose(), want);
        }
        let error = expand_properties(&file("${secret}"), &environment).unwrap_err();
        assert!(error.contains("user_a") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn a_module_is_read_as_java_reads_it() {
        let text = format!(
            "{PLAIN} Required // who we are\n username=admin password=\"a;b \\\"c\\\"=\" \
             /* others */ user_alice='x y' ;"
        );
        let found = parse_module(&text).unwrap();
        let option = |name: &str| found.options.get(name).map(Secret::expose);
        assert_eq!(found.class, PLAIN);
        assert_eq!(option("username"), Some("admin"));
        assert_eq!(option("password"), Some("a;b \"c\"="));
        assert_eq!(option("user_alice"), Some("x y"));
        assert!(!format!("{found:?}").contains("x y"));
    }

    #[test]
    fn what_is_wrong_is_told_without_secrets() {
        for (text, why) in [
            ("", "Login module not specified"),
            ("A", "one of required"),
            ("A required user=secret", "not terminated by semi-colon"),
            ("A required user=;", "Value not specified for key 'user'"),
            ("A required user=se@cret;", "quote values that contain"),
            ("A required user=\"secret;", "unterminated value: missing \""),
            ("A required user=\"secret\n\";", "unterminated value: missing \""),
            ("A required; B required;", "more than one login module"),
            (
                "A required\n# users\nuser_a=b;\n",
                "found # on line 2: JAAS comments start with //, and a value with # must be quoted",
            ),
            ("/* A required;", "unterminated comment: missing */"),
        ] {
            let error = parse_module(text).unwrap_err();
            assert!(error.contains(why) && !error.contains("secret"), "{text}: {error}");
        }
    }

    #[test]
    fn a_file_has_sections() {
        let text = format!(
            "KafkaServer {{\n  {PLAIN} required user_a=\"1\";\n  Other optional;\n}};\n\
             external.KafkaServer {{ {PLAIN} required user_b=\"2\"; }};\nClient {{ }};\n"
        );
        let found = parse_sections(&text).unwrap();
        let counts: Vec<_> = found.iter().map(|(name, all)| (name.as_str(), all.len())).collect();
        assert_eq!(counts, [("Client", 0), ("KafkaServer", 2), ("external.KafkaServer", 1)]);
        for (text, why) in [
            ("KafkaServer { A required; }", "section KafkaServer: ; is missing"),
            ("KafkaServer A required;", "section KafkaServer: { is missing"),
            ("KafkaServer { A required };", "section KafkaServer: found } instead"),
            ("{ A required; };", "expected a section name, found {"),
        ] {
            assert!(parse_sections(text).unwrap_err().starts_with(why), "{text}");
        }
    }
}
