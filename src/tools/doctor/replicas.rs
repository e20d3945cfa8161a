//! Topics that one lost disk would destroy, and topics that cannot get their default replicas.

use std::{collections::BTreeMap, path::Path};

use super::Finding;
use crate::{
    metadata::defaults::REPLICAS,
    wire::{api::metadata::MetadataResponseTopic, manage::ManageResponse},
};

/// The options with which an advised command reaches the cluster that was checked.
pub(super) fn connection_options(servers: Option<&str>, file: Option<&Path>) -> Vec<String> {
    let servers = servers.map(|servers| ["--bootstrap-server".to_owned(), servers.to_owned()]);
    let file = file.map(|file| ["--command-config".to_owned(), file.display().to_string()]);
    servers.into_iter().chain(file).flatten().collect()
}

/// The topics with a single replica, if the cluster has `brokers` for more. That is no problem,
/// because the factor may have been chosen.
pub(super) fn find_unreplicated(
    topics: &BTreeMap<String, MetadataResponseTopic>,
    brokers: usize,
    connection: &[String],
) -> Option<Finding> {
    let is_exposed =
        |t: &MetadataResponseTopic| t.partitions.iter().any(|p| p.replica_nodes.len() == 1);
    let names: Vec<_> = topics.iter().filter(|(_, t)| is_exposed(t)).map(|(n, _)| &**n).collect();
    if brokers < 2 || names.is_empty() {
        return None;
    }

    let factor = brokers.min(REPLICAS).to_string();
    let mut words = vec!["vltava", "topic", "alter", "--replication-factor", &factor];
    words.extend(connection.iter().map(String::as_str));
    words.extend(names.iter().any(|name| name.starts_with('-')).then_some("--"));
    words.extend(&names);
    // With NUL allowed, quoting cannot fail.
    let command = shlex::Quoter::new().allow_nul(true).join(words).unwrap_or_default();

    Some(Finding::unreplicated(
        format!("one lost disk would destroy topics with a single replica: {}", names.join(", ")),
        format!("unless that is intended, run: {command}"),
    ))
}

/// Nobody has chosen the factor of these topics, so too few replicas are a problem.
pub(super) fn find_stunted(status: &ManageResponse) -> impl Iterator<Item = Finding> {
    status.growth_blockers.iter().map(|why| {
        let what = format!("a topic with the default replication factor cannot grow: {why}");
        Finding::new(what, "resolve that cause, and the replicas are added by themselves")
    })
}

#[cfg(test)]
mod tests {
    use super::{
        super::outcome::{Kind, verdict},
        *,
    };
    use crate::wire::api::metadata::MetadataResponsePartition;

    fn advice(topics: &[(&str, &[usize])], brokers: usize) -> Option<String> {
        let partition = |replicas: &usize| MetadataResponsePartition {
            replica_nodes: vec![1; *replicas],
            ..Default::default()
        };
        let topic = |(name, factors): &(&str, &[usize])| {
            let partitions = factors.iter().map(partition).collect();
            ((*name).to_owned(), MetadataResponseTopic { partitions, ..Default::default() })
        };
        let connection = connection_options(None, Some(Path::new("my file")));
        let found = find_unreplicated(&topics.iter().map(topic).collect(), brokers, &connection)?;
        let Kind::Unreplicated(fix) = found.kind else { panic!("{found:?}") };
        Some(fix.split_once("alter ")?.1.to_owned())
    }

    #[test]
    fn the_command_fits_the_brokers_and_a_shell() {
        assert_eq!(advice(&[("a", &[1])], 1), None);
        assert_eq!(advice(&[("a", &[2, 3])], 3), None);
        assert_eq!(
            advice(&[("a", &[3, 1]), ("b", &[2])], 5).unwrap(),
            "--replication-factor 3 --command-config 'my file' a"
        );
        assert_eq!(
            advice(&[("-a", &[1]), ("b", &[1])], 2).unwrap(),
            "--replication-factor 2 --command-config 'my file' -- -a b"
        );
    }

    #[test]
    fn a_topic_that_cannot_grow_fails_the_check() {
        let status =
            ManageResponse { growth_blockers: vec!["no space".to_owned()], ..Default::default() };
        let verdict = verdict(&find_stunted(&status).collect::<Vec<_>>(), false);
        assert!(!verdict.is_success && verdict.text.contains("grow: no space"), "{verdict:?}");
    }
}
