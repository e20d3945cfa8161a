//! The scope of `--prune`.

use crate::client::pattern::TopicPattern;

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
    pattern: TopicPattern,
    has_private: bool,
}

impl Scope {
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
            pattern: TopicPattern::parse(pattern)?,
            has_private: pattern.starts_with('_'),
        })
    }
}
