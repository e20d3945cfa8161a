//! Rules that make a principal's name of the name in a client's certificate
//! (`ssl.principal.mapping.rules`, `SslPrincipalMapper`). Text in, values out. Uses nothing.

mod pattern;

use std::fmt;

pub use self::pattern::Pattern;

/// Rules in their order: the first that fits counts.
#[derive(Clone)]
pub struct PrincipalRules {
    text: String,
    rules: Vec<Rule>,
}

#[derive(Clone)]
enum Rule {
    /// `DEFAULT`: the name as it stands.
    AsIs,
    /// `RULE:pattern/replacement/case`.
    Rewrite { whole: Pattern, part: Pattern, replacement: Replacement, case: Case },
}

/// What is put in place of what a pattern found, in the words of `Matcher.appendReplacement`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Replacement(Vec<Piece>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece {
    Text(String),
    Group(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    Kept,
    Lower,
    Upper,
}

impl PrincipalRules {
    /// Reads rules, separated by commas; empty ones are passed over.
    ///
    /// # Errors
    /// What is wrong, with the rule.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix("DEFAULT") {
                rules.push(Rule::AsIs);
                rest = after;
            } else if let Some(after) = rest.strip_prefix("RULE:") {
                let (rule, after) = rewrite(after)?;
                rules.push(rule);
                rest = after;
            }
            rest = rest.trim_start();
            rest = match rest.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if rest.is_empty() => rest,
                None => {
                    return Err(format!(
                        "expected a rule or a comma, found \"{rest}\"; a rule must be DEFAULT or \
                         RULE:pattern/replacement/, optionally followed by L or U"
                    ));
                }
            };
        }
        Ok(Self { text: text.to_owned(), rules })
    }

    /// The name of the principal with the certificate name `subject`; `None` if no rule fits.
    #[must_use]
    pub fn apply(&self, subject: &str) -> Option<String> {
        for rule in &self.rules {
            let Rule::Rewrite { whole, part, replacement, case } = rule else {
                return Some(subject.to_owned());
            };
            if whole.is_match(subject)? {
                // As `String.replaceAll`: the pattern may fit a part, and more than once.
                let name = part.replace(subject, 0, replacement)?;
                return Some(match case {
                    Case::Kept => name,
                    Case::Lower => name.to_lowercase(),
                    Case::Upper => name.to_uppercase(),
                });
            }
        }
        None
    }
}

/// `DEFAULT`.
impl Default for PrincipalRules {
    fn default() -> Self {
        Self { text: "DEFAULT".to_owned(), rules: vec![Rule::AsIs] }
    }
}

impl PartialEq for PrincipalRules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for PrincipalRules {}

impl fmt::Debug for PrincipalRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.text)
    }
}

/// What follows `RULE:`, and the text after it.
fn rewrite(text: &str) -> Result<(Rule, &str), String> {
    let whole_rule = || format!("RULE:{text}");
    let unended = || format!("{}: a rule must be RULE:pattern/replacement/", whole_rule());
    let (pattern, rest) = until_slash(text).ok_or_else(unended)?;
    let (replacement, rest) = until_slash(rest).ok_or_else(unended)?;
    let (case, rest) = match rest.chars().next() {
        Some('L') => (Case::Lower, rest.split_at(1).1),
        Some('U') => (Case::Upper, rest.split_at(1).1),
        _ => (Case::Kept, rest),
    };
    let (part, whole) = (Pattern::parse(pattern)?, Pattern::parse_anchored(pattern)?);
    let replacement = Replacement::parse(replacement, part.groups())
        .map_err(|why| format!("{}: {why}", whole_rule()))?;
    Ok((Rule::Rewrite { whole, part, replacement, case }, rest))
}

/// The text before the next `/` that no backslash escapes, and the text after it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    let at = text.char_indices().find_map(|(at, c)| {
        let ends = c == '/' && !escaped;
        escaped = c == '\\' && !escaped;
        ends.then_some(at)
    })?;
    Some((text.get(..at)?, text.get(at + 1..)?))
}

impl Replacement {
    /// Reads it, for a pattern with so many groups.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn parse(text: &str, groups: usize) -> Result<Self, String> {
        pieces(text, groups).map(Self)
    }

    /// What is put in place of a match, whose groups `group` gives.
    fn of(&self, group: impl Fn(usize) -> String) -> String {
        let piece = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Group(n) => group(*n),
        };
        self.0.iter().map(piece).collect()
    }
}

/// A number above that of the `groups` stands for itself, unless there are none.
fn pieces(text: &str, groups: usize) -> Result<Vec<Piece>, String> {
    let (mut out, mut literal) = (Vec::new(), String::new());
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '\\' => literal.extend(rest.next()),
            '$' => {
                let digit = |c: char| c.to_digit(10).and_then(|d| usize::try_from(d).ok());
                let Some(mut group) = rest.peek().copied().and_then(digit) else {
                    return Err(
                        "$ must be followed by a group number; use \\$ for a literal $".into()
                    );
                };
                if group > groups {
                    if groups == 0 {
                        return Err(format!("the pattern has no group {group}"));
                    }
                    literal.push('$');
                    continue;
                }
                rest.next();
                while let Some(next) = rest.peek().copied().and_then(digit)
                    && group * 10 + next <= groups
                {
                    group = group * 10 + next;
                    rest.next();
                }
                if !literal.is_empty() {
                    out.push(Piece::Text(std::mem::take(&mut literal)));
                }
                out.push(Piece::Group(group));
            }
            c => literal.push(c),
        }
    }
    if !literal.is_empty() {
        out.push(Piece::Text(literal));
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapped(rules: &str, subject: &str) -> Option<String> {
        PrincipalRules::parse(rules).unwrap().apply(subject)
    }

    #[test]
    fn the_first_rule_that_fits_names_the_principal() {
        let rules = r"RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/L,
            RULE:^cn=(.*?),ou=(.*?)$/$1@$2\/x/U,, DEFAULT";
        for (subject, name) in [
            ("CN=Duke,OU=ServiceUsers,O=Org", "duke"),
            ("CN=Duke,OU=SME,O=Org", "duke@sme"),
            ("cn=duke,ou=sme", "DUKE@SME/X"),
            ("CN=Duke", "CN=Duke"),
        ] {
            assert_eq!(mapped(rules, subject).as_deref(), Some(name), "{subject}");
        }
        assert_eq!(mapped("RULE:^CN=([^,]+),.*$/$1/", "CN=a"), None);
        assert_eq!(PrincipalRules::default().apply("CN=a").as_deref(), Some("CN=a"));
    }

    #[test]
    fn replacements_are_javas() {
        for (rule, subject, name) in [
            ("RULE:CN=(.*)/$1@$4/", "CN=a", "a@$4"),
            ("RULE:CN=(.*)/$12/", "CN=a", "a2"),
            (r"RULE:CN=(.*)/\$1\\/", "CN=a", r"$1\"),
            ("RULE:CN=(.*)/[$0]/", "CN=a", "[CN=a]"),
            // Not all of the name has to be replaced.
            ("RULE:CN=(.*?)/x$1/", "CN=a", "xa"),
        ] {
            assert_eq!(mapped(rule, subject).as_deref(), Some(name), "{rule}");
        }
    }

    proptest::proptest! {
        /// Any text ends in rules or an error, and rules give any name a result.
        #[test]
        fn any_text_is_rules_or_an_error(
            pattern in "[a-zA-Z=,.*()$^\\\\/|?+]{0,12}", put in "[a-z$0-9\\\\/]{0,8}", name in ".{0,20}",
        ) {
            if let Ok(rules) = PrincipalRules::parse(&format!("RULE:{pattern}/{put}/L,{name}")) {
                let _ = rules.apply(&name);
            }
        }
    }

    #[test]
    fn what_is_no_rule_is_told() {
        for (text, why) in [
            ("default", "or a comma, found \"default\""),
            ("DEFAULT/L", "or a comma, found \"/L\""),
            ("RULE:CN=(.*?)$/$1", "a rule must be RULE:pattern/replacement/"),
            ("RULE:CN=(.*?)$/L", "a rule must be RULE:pattern/replacement/"),
            ("RULE:CN=(.*?)$/$1/LU", "or a comma, found \"U\""),
            ("RULE:CN=(.*$/$1/", "invalid pattern CN=(.*$:"),
            ("RULE:a)(b/x/", "invalid pattern"),
            ("RULE:CN=.*/$1/", "has no group 1"),
            ("RULE:CN=.*/a$/", "a group number"),
        ] {
            let error = PrincipalRules::parse(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
