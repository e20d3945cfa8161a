//! New values as people write them: `k1=v1,k2=[v1,v2]`, a file of properties, keys to take away.

use std::collections::BTreeMap;

use super::{
    super::{
        admin::{
            Admin, AdminError,
            configs::{Change, Kind},
        },
        args,
    },
    Arguments,
    entity::Entity,
};

/// What shall change. What stands in both is taken away, as in Kafka.
///
/// # Errors
/// One line: text that is no key with a value, or a file that cannot be read.
pub(super) fn of(a: &Arguments) -> Result<Vec<Change>, String> {
    let mut added = match &a.add_config_file {
        Some(path) => args::read_properties(path)?,
        None => BTreeMap::new(),
    };
    if let Some(text) = &a.add_config {
        added.extend(pairs(text)?);
    }
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '$' | '.' | '_' | '-');
    if let Some(odd) = added.keys().find(|key| !key.chars().all(plain)) {
        return Err(format!("Invalid character found for config key: {odd}"));
    }
    let mut changes: BTreeMap<String, Option<String>> =
        added.into_iter().map(|(key, value)| (key, Some(value))).collect();
    changes.extend(a.delete_config.iter().map(|key| (key.trim().to_owned(), None)));
    Ok(changes.into_iter().collect())
}

/// `k1=v1,k2=[v1,v2]`.
fn pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    let pair = |part: &str| match split_outside_brackets(part, '=').as_slice() {
        [key, value] => {
            Ok((key.trim().to_owned(), unbracketed(key, value.trim()).trim().to_owned()))
        }
        _ => {
            Err("Invalid entity config: all configs to be added must be in the format \"key=val\" \
                  or  \"key=[val1,val2]\" to group values which contain commas."
                .to_owned())
        }
    };
    split_outside_brackets(text, ',').into_iter().map(pair).collect()
}

fn split_outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut depth = 0_usize;
    let outside = |c: char| {
        match c {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        c == separator && depth == 0
    };
    text.split(outside).collect()
}

/// Loggers that a broker does not have are no keys, though it would take them.
///
/// # Errors
/// See [`AdminError`]; `Usage` names them.
pub(super) async fn check_loggers(
    admin: &mut Admin,
    entity: &Entity,
    changes: &[Change],
) -> Result<(), AdminError> {
    if entity.kind != Kind::BrokerLogger {
        return Ok(());
    }
    let known = admin.configs(entity.kind, entity.name.as_deref().unwrap_or_default(), false);
    let known = known.await?;
    let odd = changes.iter().filter(|(key, _)| known.iter().all(|c| c.name != *key));
    let odd: Vec<&str> = odd.map(|(key, _)| key.as_str()).collect();
    if odd.is_empty() {
        return Ok(());
    }
    Err(AdminError::usage(format!("Invalid broker logger(s): {}", odd.join(","))))
}

/// Kafka's tool removes every bracket. Policies have patterns, so they lose only an enclosing pair.
fn unbracketed(key: &str, value: &str) -> String {
    if !key.trim().starts_with(crate::config::policy::PREFIX) {
        return value.replace(['[', ']'], "");
    }
    let inner = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    inner.filter(|inner| inner.find('[') <= inner.find(']')).unwrap_or(value).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_hold_values_with_commas() {
        let read = |text| {
            pairs(text).map(|all| all.iter().map(|(k, v)| format!("{k}:{v}")).collect::<Vec<_>>())
        };
        assert_eq!(read("a = 1,b=[x,y],c=").unwrap(), ["a:1", "b:x,y", "c:"]);
        assert_eq!(read("a=[k=v]").unwrap(), ["a:k=v"]);
        assert!(read("a").is_err() && read("a=b=c").is_err() && read("a=1,").is_err());
        assert!(read("").is_err());
    }

    #[test]
    fn a_pattern_keeps_its_brackets() {
        for (given, kept) in
            [("[a-z]+", "[a-z]+"), ("[a]-[b]", "[a]-[b]"), ("[[a]{1,2}]", "[a]{1,2}")]
        {
            assert_eq!(unbracketed("vltava.policy.topic.name", given), kept);
        }
    }
}
