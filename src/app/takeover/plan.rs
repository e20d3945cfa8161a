//! What a takeover keeps, changes and refuses, before anything is written.

use std::{fmt, path::PathBuf, sync::Arc};

use super::{kafka::log::KafkaMetadata, survey::Survey};
use crate::config::{ServerConfig, legacy::Release, mirror::is_mirror_key};
use crate::metadata::{
    BrokerRegistration, ConfigResource, Image,
    features::{
        FEATURES, METADATA_VERSION, METADATA_VERSION_MAX, METADATA_VERSION_MIN, RECORDS_VERSION,
    },
};

/// Examples of a list that is shown.
const SHOWN: usize = 3;

/// The first release that reads an ACL's host as a network.
pub(super) const CIDR_SINCE: Release = (4, 4);

/// How a finding weighs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weight {
    /// It stays as it is.
    Keeps,
    /// It will be different.
    Changes,
    /// Apache Kafka needs a change after a rollback.
    Edit,
    /// It must be mended first.
    Refuses,
}

/// One thing to know, with its cause and fix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    /// How it weighs.
    pub weight: Weight,
    /// What was found, and what to do.
    pub text: String,
}

/// All findings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Findings(pub(crate) Vec<Finding>);

impl Findings {
    /// Adds one.
    pub(crate) fn add(&mut self, weight: Weight, text: impl Into<String>) {
        self.0.push(Finding { weight, text: text.into() });
    }

    /// Whether nothing is refused.
    #[must_use]
    pub(crate) fn can_go(&self) -> bool {
        self.0.iter().all(|f| f.weight != Weight::Refuses)
    }

    /// What is refused, a line each.
    #[must_use]
    pub(crate) fn rejections(&self) -> String {
        let refused = self.0.iter().filter(|f| f.weight == Weight::Refuses);
        refused.map(|f| f.text.as_str()).collect::<Vec<_>>().join("\n")
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for weight in [Weight::Keeps, Weight::Changes, Weight::Edit, Weight::Refuses] {
            let word = match weight {
                Weight::Keeps => "keeps",
                Weight::Changes => "changes",
                Weight::Edit => "edit",
                Weight::Refuses => "REFUSES",
            };
            for finding in self.0.iter().filter(|f| f.weight == weight) {
                writeln!(f, "{word:8} {}", finding.text)?;
            }
        }
        Ok(())
    }
}

/// What the metadata of Kafka requires, and whether it is served.
pub(super) fn judge_metadata(found: &KafkaMetadata, out: &mut Findings) {
    let image = &found.image;
    let count = |n: usize, what: &str| format!("{n} {what}{}", if n == 1 { "" } else { "s" });
    let kept = [
        count(image.topics().len(), "topic"),
        count(image.topics().partition_count(), "partition"),
        count(image.configs().iter().count(), "configured resource"),
        count(image.scram().iter().count(), "SCRAM credential"),
        count(image.acls().iter().count(), "ACL"),
        count(image.quotas().iter().count(), "quota"),
        count(image.tokens().iter().count(), "delegation token"),
    ];
    out.add(Weight::Keeps, kept.join(", "));
    judge_features(image, out);
    judge_brokers(image, out);
    judge_mirror(image, out);
    judge_scram(image, out);
    // 0 and 3: there never was one, and it is over.
    if !matches!(found.zk_migration, 0 | 3) {
        out.add(
            Weight::Refuses,
            "the migration from ZooKeeper is not finished: finish it with Apache Kafka (restart \
             the controllers without zookeeper.metadata.migration.enable), then retry",
        );
    }
    if found.is_torn {
        out.add(
            Weight::Changes,
            "the metadata log ends with a partial batch, as after a power failure: that batch was \
             never committed and is skipped",
        );
    }
}

/// ACLs of a cluster that runs Kafka `release` or later, if they would not have the effect that they had.
pub(super) fn judge_acls(
    image: &Image,
    config: &ServerConfig,
    release: Release,
    out: &mut Findings,
) {
    if config.security.authorizer_class.is_empty() && !image.acls().is_empty() {
        out.add(
            Weight::Changes,
            "the ACLs are NOT ENFORCED with this file, so every client has full access: set \
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        );
    }
    let networks =
        image.acls().iter().filter(|(_, acl)| release < CIDR_SINCE && acl.host.contains('/'));
    let networks: Vec<_> = networks
        .map(|(_, acl)| format!("{} from {} on {}", acl.principal, acl.host, acl.resource.name))
        .collect();
    if !networks.is_empty() {
        out.add(
            Weight::Refuses,
            format!(
                "{} has a CIDR host, which matches nothing before Kafka 4.4 and would take effect \
                 in Vltava: remove it with kafka-acls.sh, and add it again after the takeover if \
                 you want it",
                some("ACL", &networks)
            ),
        );
    }
}

/// The metadata does not show which clients connect, so any SCRAM user may be affected.
fn judge_scram(image: &Image, out: &mut Findings) {
    if image.scram().iter().next().is_some() {
        out.add(
            Weight::Changes,
            "SCRAM clients built on librdkafka before 2.6.1 (such as Debian 12's kcat), which \
             Kafka 3.9 accepts, are rejected as in Kafka 4: upgrade them, or set \
             vltava.sasl.scram.legacy.nonce.enable=true",
        );
    }
}

/// The level that a finalized feature has after a takeover; `None` if it is not known.
pub(super) fn served_level(name: &str, level: i16) -> Option<i16> {
    if name == METADATA_VERSION {
        return (METADATA_VERSION_MIN..=METADATA_VERSION_MAX).contains(&level).then_some(level);
    }
    let feature = FEATURES.iter().find(|f| f.name == name)?;
    (level <= feature.supported_max).then_some(level.min(feature.served_max))
}

/// Kafka stores unknown broker keys for anybody with AlterConfigs; here these would start a mirror.
fn judge_mirror(image: &Image, out: &mut Findings) {
    let all = image.configs().keys_of(&ConfigResource::all_brokers());
    let keys: Vec<_> = all.keys().map(String::as_str).filter(|key| is_mirror_key(key)).collect();
    if !keys.is_empty() {
        let text = format!(
            "keys that only a super user may set were set under Apache Kafka: remove them with \
             kafka-configs.sh --alter --entity-type brokers --entity-default --delete-config {}",
            keys.join(",")
        );
        out.add(Weight::Refuses, text);
    }
}

fn judge_features(image: &Image, out: &mut Findings) {
    let mut kept = Vec::new();
    for (name, level) in image.features().iter() {
        match served_level(name, level) {
            Some(served) if served == level => kept.push(format!("{name} {level}")),
            Some(served) => {
                out.add(Weight::Changes, format!("{name} {level} becomes {served}"));
            }
            None if &**name == METADATA_VERSION && level < METADATA_VERSION_MIN => out.add(
                Weight::Refuses,
                format!("{name} is {level}, which predates Kafka 3.3: upgrade Apache Kafka first"),
            ),
            None => out.add(
                Weight::Refuses,
                format!(
                    "{name} is {level}, which this version does not support: lower it with \
                     kafka-features.sh, or use a newer Vltava"
                ),
            ),
        }
    }
    out.add(Weight::Keeps, kept.join(", "));
}

/// Whether brokers that joined under Kafka's controllers would leave others behind, which serve clients too.
fn judge_brokers(image: &Image, out: &mut Findings) {
    let is_ours = |b: &&Arc<BrokerRegistration>| b.features.contains_key(RECORDS_VERSION);
    let (ours, theirs): (Vec<_>, Vec<_>) = image.brokers().alive().partition(is_ours);
    if !ours.is_empty() && !theirs.is_empty() {
        let ids: Vec<_> = theirs.iter().map(|b| b.id.to_string()).collect();
        let text = format!(
            "{} still runs Apache Kafka and cannot follow Vltava's controllers: restart the old \
             controllers and take it over first, or stop it",
            some("broker", &ids)
        );
        out.add(Weight::Refuses, text);
    }
}

/// What the directories of partitions say.
pub(super) fn judge_disk(found: &Survey, out: &mut Findings) {
    let mib = found.bytes >> 20;
    out.add(Weight::Keeps, format!("{} replicas on this node, {mib} MiB", found.replicas));
    let list = |paths: &std::collections::BTreeSet<PathBuf>| -> Vec<String> {
        paths.iter().map(|path| path.display().to_string()).collect()
    };
    if !found.old_formats.is_empty() {
        let text = format!(
            "{} has record format v0 or v1, which is not supported. Rewrite the topic under \
             Apache Kafka (copy it with a consumer and a producer), or let retention remove those \
             records",
            some("segment", &list(&found.old_formats))
        );
        out.add(Weight::Refuses, text);
    }
    if let Some((tp, (disk, known))) = found.ahead.first_key_value() {
        let text = format!(
            "{tp} has records of leader epoch {disk}, but the metadata has only epoch {known} ({} \
             such partitions): the metadata is out of date. Get it from the controllers (--from)",
            found.ahead.len()
        );
        out.add(Weight::Refuses, text);
    }
    if !found.strays.is_empty() {
        let text = format!(
            "{} is not assigned to this node: it will be renamed to …-stray at the first start",
            some("directory", &list(&found.strays))
        );
        out.add(Weight::Changes, text);
    }
    if found.replicas == 0 && !found.strays.is_empty() && !found.absent.is_empty() {
        let text = "none of the partition directories is assigned to this node: check that \
                    log.dirs, the node id and --zookeeper belong to the same cluster";
        out.add(Weight::Refuses, text);
    }
    if let Some(text) = found.foreign_text() {
        out.add(Weight::Refuses, text);
    }
    if !found.reidentified.is_empty() {
        let text = format!(
            "{} has a topic id that ZooKeeper has lost (KAFKA-14190): the records are kept, and \
             the topic gets a new id",
            some("directory", &list(&found.reidentified))
        );
        out.add(Weight::Changes, text);
    }
    if !found.duplicates.is_empty() {
        let text = format!(
            "{} is also in another log directory: move the outdated one away",
            some("partition directory", &list(&found.duplicates))
        );
        out.add(Weight::Refuses, text);
    }
}

/// Replicas without a directory. With `has_all`, each should have one.
pub(super) fn judge_absent(found: &Survey, has_all: bool, out: &mut Findings) {
    let names = |is_sole: bool| -> Vec<String> {
        let matching = found.absent.iter().filter(|(_, sole)| (has_all && **sole) == is_sole);
        matching.map(|(tp, _)| tp.to_string()).collect()
    };
    let (lost, copied) = (names(true), names(false));
    if !lost.is_empty() {
        let text = format!(
            "{} has no directory here and no other in-sync replica, so it would start empty: \
             mount its disk or add it to log.dirs. To abandon its records, create an empty \
             directory of that name",
            some("replica", &lost)
        );
        out.add(Weight::Refuses, text);
    }
    if !copied.is_empty() {
        let text = format!(
            "{} has no directory here: it will be fetched from the other replicas, if there are \
             any",
            some("replica", &copied)
        );
        out.add(Weight::Changes, text);
    }
}

/// The only one, or how many with examples.
pub(super) fn some(what: &str, names: &[String]) -> String {
    match names {
        [one] => format!("{what} {one}"),
        many => {
            let shown = many.iter().take(SHOWN).cloned().collect::<Vec<_>>().join(", ");
            let more = if many.len() > SHOWN { ", …" } else { "" };
            format!("each of {} ({shown}{more})", many.len())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::{NodeId, Uuid},
        metadata::{Position, Record, VersionRange, loader::image_of, record::RegisterBroker},
    };

    #[test]
    fn a_mirror_planted_under_kafka_is_refused() {
        let (resource, key) = (ConfigResource::all_brokers(), "vltava.mirror.source".to_owned());
        let planted = Record::Config { resource, key, value: Some("other:9092".to_owned()) };
        let mut findings = Findings::default();
        judge_mirror(&image_of(Position::START, [planted]).unwrap(), &mut findings);
        assert!(findings.rejections().contains("--delete-config vltava.mirror.source"));
    }

    #[test]
    fn scram_users_are_told_of_the_key_for_old_librdkafka() {
        use crate::{metadata::credentials::ScramMechanism, security::scram};
        let mechanism = ScramMechanism::Sha256;
        let credential = scram::credential(mechanism, &[7; 32], b"salt", 4096).into();
        let user = Record::ScramCredential { user: "alice".into(), mechanism, credential };
        let mut findings = Findings::default();
        judge_scram(&Image::default(), &mut findings);
        assert_eq!(findings, Findings::default());
        judge_scram(&image_of(Position::START, [user]).unwrap(), &mut findings);
        assert!(findings.can_go() && findings.to_string().contains(scram::LEGACY_NONCE));
    }

    #[test]
    fn no_broker_is_left_behind() {
        let describe = |brokers: &[(&str, bool)]| {
            let records = (1..).zip(brokers).map(|(id, (feature, fenced))| {
                Record::RegisterBroker(RegisterBroker {
                    id: NodeId(id),
                    incarnation: Uuid::ONE,
                    epoch: None,
                    endpoints: Vec::new(),
                    features: vec![((*feature).into(), VersionRange { min: 0, max: 1 })],
                    rack: None,
                    log_dirs: Vec::new(),
                    fenced: *fenced,
                    in_controlled_shutdown: false,
                    cordoned_dirs: None,
                })
            });
            let image = image_of(Position { offset: 9, epoch: 1 }, records).unwrap();
            let mut findings = Findings::default();
            judge_brokers(&image, &mut findings);
            findings.rejections()
        };
        let (ours, theirs) = (RECORDS_VERSION, METADATA_VERSION);
        assert!(
            describe(&[(ours, false), (theirs, false)])
                .contains("broker 2 still runs Apache Kafka")
        );
        // Those that are stopped can be taken over later; and a cluster may be taken over as a whole.
        assert_eq!(describe(&[(ours, false), (theirs, true)]), "");
        assert_eq!(describe(&[(theirs, false), (theirs, false)]), "");
    }
}
