//! The groups that a token gives its user. ACLs and `super.users` name them as `Group:NAME`.
//!
//! An ACL can deny a group, so whatever loses a group can gain access. Hence:
//! - a token whose groups cannot be read completely is rejected;
//! - a name that may be a list is one group where that allows, and a list where that denies;
//! - a member cannot create a delegation token, which would name only the user;
//! - the console acts for a member only at brokers that take the groups too.
//!
//! The groups travel in the authorizer of a session ([`super::authorizer::for_member`]), so that no
//! decision can be made without them. A field beside each principal could be forgotten.
//! On the console's way to a broker, they are a field of `net::ConsoleUser`.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::Value;

use crate::{base::Principal, config::oauth::claim::Claim};

/// The principal type.
pub const GROUP: &str = "Group";
const GROUPS_MAX: usize = 1000;

/// Names, without the principal type.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Groups(BTreeSet<Arc<str>>);

/// The value of `claim`, unless it is missing or null.
#[must_use]
pub fn find_claim<'a>(claims: &'a Value, claim: &Claim) -> Option<&'a Value> {
    let value = claim.0.iter().try_fold(claims, |object, name| object.get(name));
    value.filter(|value| !value.is_null())
}

/// Whether a provider has flattened several names into `text`, as Cognito does for federated users.
fn is_list(text: &str) -> bool {
    let text = text.trim();
    let is_distinguished_name =
        || text.replace("\\,", "").split(',').all(|part| part.contains('='));
    (text.starts_with('[') && text.ends_with(']'))
        || (text.contains(',') && !is_distinguished_name())
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || ",;|[]\"'".contains(c)
}

/// Whether `name` is in `text` between characters that could separate the names of a list.
fn has_part(text: &str, name: &str) -> bool {
    let starts = text.match_indices(is_separator).map(|(at, separator)| at + separator.len());
    std::iter::once(0)
        .chain(starts)
        .filter_map(|start| text.get(start..)?.strip_prefix(name))
        .any(|rest| rest.chars().next().is_none_or(is_separator))
}

impl Groups {
    /// Reads verified `claims`. Providers leave the claim out for a user without groups.
    ///
    /// # Errors
    /// What is wrong, to follow "the token".
    pub fn of_claims(claims: &Value, claim: &Claim) -> Result<Self, &'static str> {
        let mut parent = claims;
        for name in &claim.0 {
            if !(parent.is_object() || parent.is_null()) {
                return Err("has something else than an object on the path to its groups claim");
            }
            parent = &parent[name];
        }

        let value = find_claim(claims, claim);
        let as_path = || Claim(claim.to_string().split('.').map(str::to_owned).collect());
        if value.is_none() && find_claim(claims, &as_path()).is_some() {
            return Err("has its groups in a nested claim; begin the configured name with $.");
        }

        // OpenID Connect Core, 5.6.2. Entra ID does this for a user with many groups.
        let is_elsewhere = |name: &str| claims["_claim_names"].get(name).is_some();
        // Its markers say `groups`, whichever claim was to hold them.
        let has_overage = is_elsewhere("groups")
            || claims.get("hasgroups").is_some_and(|has| *has != false && *has != "false");
        let has_none = value.is_none_or(|value| value.as_array().is_some_and(Vec::is_empty));
        if claim.0.first().is_some_and(|name| is_elsewhere(name)) || (has_overage && has_none) {
            return Err("only refers to its groups; have the provider list those that ACLs name");
        }

        let names = match value {
            None => &[],
            Some(Value::Array(names)) => &names[..],
            Some(Value::String(text)) if is_list(text) => {
                return Err("has its groups in one string; have the provider send a JSON array");
            }
            Some(name) => std::slice::from_ref(name),
        };
        if names.len() > GROUPS_MAX {
            return Err("has more than 1,000 groups; have the provider list those that ACLs name");
        }
        let groups: Option<Self> = names.iter().map(Value::as_str).collect();
        groups.ok_or("has a groups claim that is neither a string nor an array of strings")
    }

    /// In order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|name| &**name)
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `principal` is one of these groups.
    #[must_use]
    pub(crate) fn include(&self, principal: &Principal) -> bool {
        &*principal.kind == GROUP && self.0.contains(&principal.name)
    }

    /// A sole name such as `Domain Users` cannot be distinguished from a list such as
    /// `dev contractors`. Rejecting both would lock out users whose provider sends a single group
    /// as a string.
    pub(super) fn possible_lists(&self) -> impl Iterator<Item = &str> {
        let is_sole = self.0.len() == 1;
        self.names().filter(move |name| is_list(name) || (is_sole && name.contains(is_separator)))
    }

    /// As [`Self::include`], for denials.
    pub(super) fn may_include(&self, principal: &Principal) -> bool {
        let is_part = || self.possible_lists().any(|text| has_part(text, &principal.name));
        self.include(principal) || (&*principal.kind == GROUP && is_part())
    }
}

impl<'a> FromIterator<&'a str> for Groups {
    fn from_iter<I: IntoIterator<Item = &'a str>>(names: I) -> Self {
        Self(names.into_iter().map(Arc::from).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn groups_are_read_completely_or_not_at_all() {
        let claim = Claim(vec!["groups".to_owned()]);
        for (claims, expected) in [
            (json!({"groups": ["b", "User:a"]}), Some(vec!["User:a", "b"])),
            (json!({"groups": "Domain Users"}), Some(vec!["Domain Users"])),
            (json!({"groups": r"CN=a\, b,DC=c"}), Some(vec![r"CN=a\, b,DC=c"])),
            (json!({"groups": ["a, b"]}), Some(vec!["a, b"])),
            (json!({"groups": "a,b"}), None),
            (json!({"groups": "[a, b]"}), None),
            (json!({"groups": "[a]"}), None),
            (json!({"hasgroups": "true"}), None),
            (json!({"hasgroups": true, "groups": []}), None),
            (json!({"hasgroups": false}), Some(vec![])),
            (json!({}), Some(vec![])),
            (json!({"groups": ["a", 1]}), None),
            (json!({"groups": {"a": true}}), None),
            (json!({"groups": vec!["a"; GROUPS_MAX + 1]}), None),
            (json!({"_claim_names": {"groups": "src1"}}), None),
            (json!({"hasgroups": true}), None),
        ] {
            let expected = expected.map(Groups::from_iter);
            assert_eq!(Groups::of_claims(&claims, &claim).ok(), expected, "{claims}");
        }
    }

    #[test]
    fn an_overage_counts_for_any_claim_that_is_missing() {
        let read = |claims| Groups::of_claims(&claims, &Claim(vec!["roles".to_owned()])).ok();
        assert_eq!(read(json!({"_claim_names": {"groups": "src1"}})), None);
        assert_eq!(read(json!({"hasgroups": true})), None);
        assert_eq!(read(json!({"hasgroups": true, "roles": "a"})), Some(Groups::from_iter(["a"])));
    }

    #[test]
    fn a_part_of_a_possible_list_is_denied_but_not_allowed() {
        for (names, name, is_denied) in [
            (vec!["dev guests"], "guests", true),
            (vec!["guests;dev"], "guests", true),
            (vec![r#"["dev","new guests"]"#], "new guests", true),
            (vec!["CN=dev,DC=a,CN=guests,DC=a"], "CN=guests,DC=a", true),
            (vec!["[dev, guests]", "staff"], "guests", true),
            (vec!["dev-guests"], "guests", false),
            (vec!["former guests", "dev"], "guests", false),
        ] {
            let groups = Groups::from_iter(names);
            let group = Principal { kind: GROUP.into(), name: name.into() };
            assert_eq!(groups.may_include(&group), is_denied, "{groups:?}");
            assert!(!groups.include(&group) && !groups.may_include(&Principal::user(name)));
        }
    }

    #[test]
    fn a_path_leads_only_through_objects() {
        let claim = Claim(vec!["realm".to_owned(), "roles".to_owned()]);
        let read = |realm| Groups::of_claims(&json!({"realm": realm}), &claim).ok();
        assert_eq!(read(json!({"roles": ["a"]})), Some(Groups::from_iter(["a"])));
        assert_eq!(read(json!(null)), Some(Groups::default()));
        assert_eq!(read(json!([{"roles": ["a"]}])), None);

        let dotted = Claim(vec!["realm.roles".to_owned()]);
        assert!(Groups::of_claims(&json!({"realm": {"roles": ["a"]}}), &dotted).is_err());
    }
}
