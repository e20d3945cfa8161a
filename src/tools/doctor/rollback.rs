//! How far a cluster can be rolled back, and which of its protections an older version would drop
//! without a word.

use std::collections::BTreeSet;

use super::Finding;
use crate::{
    admin::{Admin, AdminError, configs::Kind, topics::Configs},
    config::{ConfigSource, policy, registry},
    wire::api::configs::DescribeConfigsResourceResult,
};

/// Each release, with the newest data format that it reads.
const RELEASES: [(&str, i8); 6] =
    [("0.1.0", 1), ("0.2.0", 3), ("0.3.0", 6), ("0.4.0", 7), ("0.5.0", 10), ("0.6.0", 10)];

/// Nothing for a broker that does not report its level, or is newer than this tool.
pub(super) fn oldest_version(level: i8) -> Option<Finding> {
    let (release, _) = RELEASES.iter().find(|(_, format)| (1..=*format).contains(&level))?;
    Some(Finding::note(format!("the oldest version that can run this cluster is {release}")))
}

/// What versions before 0.4.0 would not do of this config.
fn dropped(entry: &DescribeConfigsResourceResult) -> Option<&'static str> {
    let (name, value) = (entry.name.as_str(), entry.value.as_deref().unwrap_or_default().trim());
    let dynamic = [ConfigSource::DynamicBroker, ConfigSource::DynamicDefaultBroker];
    let is_dynamic = dynamic.iter().any(|source| source.code() == entry.config_source);
    if is_dynamic && (name.contains("ssl.") || name.contains("sasl.")) {
        // Their values are hidden or resolved, so a placeholder cannot be seen from here.
        return Some("resolve placeholders in dynamic SSL and SASL configs");
    }
    if value.is_empty() || entry.config_source == ConfigSource::Default.code() {
        return None;
    }
    match name {
        registry::PROTECTION if value != registry::OFF => {
            Some("protect the schema registry's topic")
        }
        _ if name.ends_with(".schema.validation") && value.eq_ignore_ascii_case("true") => {
            Some("validate schemas")
        }
        _ if name.starts_with(policy::PREFIX) => Some("enforce topic policies"),
        _ if name.ends_with(".groups.claim.name") => {
            Some("apply denials of groups (nor would 0.4.0)")
        }
        _ if name.ends_with("ssl.crl.location") => Some("reject revoked certificates"),
        _ => None,
    }
}

/// `brokers` are those that respond; the other checks report the rest.
pub(super) async fn examine(
    client: &mut Admin,
    brokers: &[i32],
    topics: &Configs,
) -> Result<Option<Finding>, AdminError> {
    let mut all: BTreeSet<_> = topics.values().flatten().filter_map(dropped).collect();
    all.extend(client.configs(Kind::Broker, "", false).await?.iter().filter_map(dropped));
    for id in brokers {
        all.extend(
            client.configs(Kind::Broker, &id.to_string(), false).await?.iter().filter_map(dropped),
        );
    }
    let list = all.into_iter().collect::<Vec<_>>().join(", ");
    Ok((!list.is_empty()).then(|| Finding::note(format!("a node before 0.4.0 would not: {list}"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_format_level_names_the_oldest_release_that_reads_it() {
        for (level, release) in [(1, "0.1.0"), (2, "0.2.0"), (4, "0.3.0"), (7, "0.4.0")] {
            assert!(oldest_version(level).unwrap().what.ends_with(release), "{level}");
        }
        assert_eq!((oldest_version(0), oldest_version(i8::MAX)), (None, None));
    }
}
