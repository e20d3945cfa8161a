//! The scope of `--prune`.

use crate::client::pattern::{TopicPattern, escape_names};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Prunable {
    Topics,
    TopicConfigs,
    Users,
    Acls,
    Quotas,
    ClusterConfigs,
    Schemas,
}

const KINDS: [(&str, Prunable); 7] = [
    ("topics", Prunable::Topics),
    ("topic-configs", Prunable::TopicConfigs),
    ("users", Prunable::Users),
    ("acls", Prunable::Acls),
    ("quotas", Prunable::Quotas),
    ("cluster-configs", Prunable::ClusterConfigs),
    ("schemas", Prunable::Schemas),
];

impl Prunable {
    pub(super) fn name(self) -> &'static str {
        KINDS.iter().find(|(_, kind)| *kind == self).map_or("", |(name, _)| name)
    }

    /// Whether one of `scopes` has `name`.
    pub(super) fn covers(self, scopes: &[Scope], name: &str) -> bool {
        // Such topics belong to Connect, registries and the like: `.*` does not mean them.
        let is_private = self == Self::Topics && name.starts_with('_');
        scopes.iter().any(|scope| {
            scope.kind == self
                && (!is_private || scope.has_private)
                && scope.pattern.is_match(name) == Ok(true)
        })
    }

    pub(super) fn is_in(self, scopes: &[Scope]) -> bool {
        scopes.iter().any(|scope| scope.kind == self)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Scope {
    kind: Prunable,
    pub(super) text: String,
    pattern: TopicPattern,
    has_private: bool,
}

impl Scope {
    /// For a scope of topics, a name for each alternative of its pattern: a user who may not describe
    /// that name may miss topics of the scope. A prefixed ACL covers it if it covers the alternative.
    pub(super) fn sample_topics(&self) -> Vec<String> {
        let sample = |part: &str| {
            let part = part.trim_start_matches('^').trim_end_matches('$');
            let (mut name, mut rest) = (String::new(), part.chars().peekable());
            while let Some(next) = rest.next() {
                let is_escaped = next == '\\' && rest.peek().is_some_and(|c| ".-_".contains(*c));
                let next = if is_escaped { rest.next().unwrap_or(next) } else { next };
                let is_literal = is_escaped || next.is_ascii_alphanumeric() || "-_".contains(next);
                if !is_literal || rest.peek().is_some_and(|c| "?*{".contains(*c)) {
                    return name + ".any-topic";
                }
                name.push(next);
            }
            name
        };
        let mut depth = 0;
        let text = escape_names(&self.text);
        let alternatives = text.split(|next| {
            depth += i32::from("([".contains(next)) - i32::from(")]".contains(next));
            next == '|' && depth == 0
        });
        let names = alternatives.map(sample).filter(|name| !name.is_empty());
        names.filter(|_| self.kind == Prunable::Topics).collect()
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (name, pattern) =
            text.split_once('=').filter(|(_, pattern)| !pattern.is_empty()).unwrap_or_default();
        let (_, kind) = KINDS.into_iter().find(|(known, _)| *known == name).ok_or_else(|| {
            format!(
                "expected KIND=REGEX, such as 'topics=shop-.*'; the kinds are {}",
                KINDS.map(|(name, _)| name).join(", ")
            )
        })?;
        Ok(Self {
            kind,
            text: pattern.to_owned(),
            pattern: TopicPattern::parse(&escape_names(pattern))?,
            has_private: pattern.starts_with('_'),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_name_covers_only_itself() {
        let scopes = [Scope::parse("topics=pay.v1|tmp.*").unwrap()];
        let covers = |name| Prunable::Topics.covers(&scopes, name);
        assert_eq!(["pay.v1", "pay-v1", "tmp-1"].map(covers), [true, false, true]);
    }
}
