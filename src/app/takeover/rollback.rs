//! `takeover rollback` of one node, and what Apache Kafka needs to start on the result.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use super::{
    exchange::{StoppedNode, TakeoverError, at, later, later_epoch, refused},
    kafka::{
        encode::known_at,
        log::{self, KafkaMetadata},
        snapshot::{self, SnapshotId, version_of},
    },
    plan::{CIDR_SINCE, Findings, Weight, some},
    settings,
    survey::{corrupt_segment, lost_ids},
    swap::{Direction, Ledger},
};
use crate::{
    base::{
        TopicPartition,
        ports::{Fs, OpenMode},
    },
    config::{
        ServerConfig,
        legacy::Release,
        load::{Origin, properties},
        meta_properties::METADATA_LOG,
        policy,
    },
    log::{Scanner, names},
    metadata::{
        ConfigResource, Image, Record, ResourceType,
        acls::{Acl, Operation, Permission},
        features::{KRAFT_VERSION, oldest_release},
        hold,
        loader::image_of,
        reverts::is_reverting,
    },
    record::{Records, Scratch, records::section},
};

/// Settings and features that begin like this are ours alone.
const OURS: &str = "vltava.";
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The first release that reads offset commits of version 4 in all its patch versions.
const READS_OFFSET_VALUE_4: Release = (3, 5);
/// The first release that starts with a `-stray` directory.
const KNOWS_STRAYS: Release = (3, 7);
const WINDOW: usize = 4 << 20;
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// The edits that Apache Kafka needs in the node's configuration; `raw` has all its keys.
pub(crate) fn judge_file(
    config: &ServerConfig,
    raw: &BTreeMap<String, String>,
    out: &mut Findings,
) {
    let authorizer = raw.get("authorizer.class.name").map(|class| class.trim());
    if let Some(class) =
        authorizer.filter(|class| !class.is_empty() && *class != STANDARD_AUTHORIZER)
    {
        out.add(
            Weight::Edit,
            format!("set authorizer.class.name={STANDARD_AUTHORIZER}: {class} needs ZooKeeper"),
        );
    }
    for key in [
        "control.plane.listener.name",
        "inter.broker.protocol.version",
        "zookeeper.metadata.migration.enable",
    ] {
        if raw.contains_key(key) {
            out.add(Weight::Edit, format!("remove {key}: it is for clusters with ZooKeeper"));
        }
    }
    if let Some(file) = raw.get("vltava.jaas.file") {
        out.add(
            Weight::Edit,
            format!("add -Djava.security.auth.login.config={file} to KAFKA_OPTS"),
        );
    }
    for (key, setting) in config.layers.fixed.iter().filter(|(key, _)| !key.starts_with(OURS)) {
        if let Origin::Environment(name) = &setting.origin
            && name.starts_with("VLTAVA_")
        {
            out.add(Weight::Edit, format!("set {key} in the file: Kafka does not read {name}"));
        }
    }
}

/// The settings of the file at `path` that Apache Kafka reads differently, as it corrects nothing.
pub(crate) fn judge_syntax(
    (path, bytes): (&str, &[u8]),
    config: &ServerConfig,
    raw: &BTreeMap<String, String>,
    out: &mut Findings,
) {
    let latin_1: String = bytes.iter().copied().map(char::from).collect();
    let entries = match properties::strict(&latin_1) {
        Ok(entries) => entries,
        Err(bad) => {
            return out.add(Weight::Edit, format!("rewrite {path}:{}: {}", bad.line, bad.rule));
        }
    };
    let kafkas: BTreeMap<_, _> = entries.iter().map(|e| (&*e.key, &*e.value)).collect();
    let mut differing = Vec::new();
    for (key, setting) in config.layers.fixed.iter().filter(|(key, _)| !key.starts_with(OURS)) {
        let Some(ours) = raw.get(key) else { continue };
        if matches!(&setting.origin, Origin::File { path: from, .. } if **from == *path)
            && kafkas.get(key).map(|value| value.trim_ascii()) != Some(ours.trim_ascii())
        {
            differing.push(key);
        } else if ours.ends_with(',') && !setting.value.ends_with(',') {
            let list = ours.trim_end_matches([',', ' ']);
            out.add(Weight::Edit, format!("set {key}={list}: Kafka 4.4 rejects a trailing comma"));
        }
    }
    if !differing.is_empty() {
        let text = format!(
            "rewrite {} in {path}: Apache Kafka reads Latin-1 without a byte order mark, and takes \
             quotes, trailing comments and the case of keys literally",
            differing.join(", ")
        );
        out.add(Weight::Edit, text);
    }
}

fn oldest_by_features(image: &Image) -> Release {
    oldest_release(image.features().iter().map(|(name, level)| (&**name, level)))
}

/// What `image` holds that not every release can load, with the first release that can.
fn late_contents(image: &Image) -> impl Iterator<Item = (Release, &'static str)> {
    let has_configs = |kind| image.configs().of_kind(kind).next().is_some();
    let has_acl = |test: fn(&Acl) -> bool| image.acls().iter().any(|(_, acl)| test(acl));
    let all = [
        (image.scram().iter().next().is_some(), (3, 5), "SCRAM credentials"),
        (!image.tokens().is_empty(), (3, 6), "delegation tokens"),
        (has_configs(ResourceType::ClientMetrics), (3, 7), "client metrics subscriptions"),
        (has_configs(ResourceType::Group), (4, 0), "group configs"),
        (has_acl(|acl| acl.operation == Operation::TwoPhaseCommit), (4, 1), "TwoPhaseCommit ACLs"),
        (has_acl(|acl| acl.host.contains('/')), CIDR_SINCE, "ACLs with a CIDR host"),
    ];
    all.into_iter().filter_map(|(is_there, since, what)| is_there.then_some((since, what)))
}

/// The oldest release that knows the features and the contents of `image`.
fn oldest_for(image: &Image) -> Release {
    late_contents(image).map(|(since, _)| since).fold(oldest_by_features(image), Release::max)
}

/// Refuses unless the release that will start can load `image`. A Kafka that cannot load its metadata
/// starts all the same, and deletes every partition as a stray. Without `named`, any release that the
/// feature levels allow may start.
pub(crate) fn judge_release(image: &Image, named: Option<Release>, out: &mut Findings) {
    let allowed = oldest_by_features(image);
    let release = named.unwrap_or(allowed);
    let features = (release < allowed).then_some((allowed, "the feature levels"));
    for ((major, minor), what) in features.into_iter().chain(late_contents(image)) {
        if release < (major, minor) {
            out.add(
                Weight::Refuses,
                format!(
                    "{what} require Apache Kafka {major}.{minor} or later, and {}.{} may delete \
                     all partitions when it starts on them. Specify the version that you will \
                     start with --kafka-version, or start Vltava and remove what that version \
                     does not support",
                    release.0, release.1
                ),
            );
        }
    }
}

/// The protections that the operator gives up in a rollback.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Dropped {
    pub(crate) group_denials: bool,
    pub(crate) deletion_hold: bool,
}

/// Names the protections that Apache Kafka lacks. Those whose end exposes or deletes records by
/// itself must be `dropped`.
pub(crate) fn judge_protections(image: &Image, dropped: Dropped, out: &mut Findings) {
    let mut add = |is_dropped: bool, loss: &str, fix: &str| match is_dropped {
        true => out.add(Weight::Changes, loss),
        false => out.add(Weight::Refuses, format!("{loss}. {fix}")),
    };

    let denials: Vec<_> = image
        .acls()
        .iter()
        .filter(|(_, acl)| acl.permission == Permission::Deny && &*acl.principal.kind == "Group")
        .map(|(_, acl)| format!("{} on {}", acl.principal, acl.resource.name))
        .collect();
    if !denials.is_empty() {
        let loss = format!(
            "Apache Kafka ignores {}, so the group's members may gain access",
            some("the denial of", &denials)
        );
        let fix = "Replace denials of groups by those of users, or pass --drop-group-denials";
        add(dropped.group_denials, &loss, fix);
    }

    let cluster = image.configs().keys_of(&ConfigResource::all_brokers());
    if hold::is_on(cluster.get(hold::KEY).map(String::as_str)) {
        let loss = "Apache Kafka has no deletion hold, so retention and compaction resume";
        let fix = "Start Vltava and run `vltava recover confirm`, or pass --drop-deletion-hold";
        add(dropped.deletion_hold, loss, fix);
    }

    if cluster.keys().any(|key| key.starts_with(policy::PREFIX)) {
        out.add(Weight::Changes, "topic policies end, so protected topics can be deleted");
    }
}

/// Refuses cancelled reassignments that still have their new replicas: Apache Kafka never ends one.
fn judge_reverts(image: &Image, out: &mut Findings) {
    let mut pending = Vec::new();
    for topic in image.topics().iter() {
        let reverting = topic.iter().filter(|(_, p)| is_reverting(p));
        pending.extend(reverting.map(|(number, _)| format!("{}-{number}", topic.name)));
    }

    if !pending.is_empty() {
        let text = format!(
            "{} has a cancelled reassignment that Apache Kafka cannot finish. Start the cluster, \
             and wait until `vltava reassign-partitions --list` no longer shows it, or end it \
             with `--cancel --allow-data-loss`",
            some("partition", &pending)
        );
        out.add(Weight::Refuses, text);
    }
}

/// Names the deleted topics that can still be restored. Only those kept by choice are refused.
fn judge_deleted(image: &Image, out: &mut Findings) {
    let names = |is_default: bool| {
        let all = image.management().deleted().values().map(|kept| &kept.topic);
        let names: Vec<_> =
            all.filter(|t| t.is_default == is_default).map(|t| t.name.to_string()).collect();
        (!names.is_empty()).then(|| some("deleted topic", &names))
    };
    let fix = "start the cluster, and restore or purge them with `vltava undelete`";

    if let Some(kept) = names(false) {
        out.add(Weight::Refuses, format!("Apache Kafka would remove {kept} for good: {fix}"));
    }
    if let Some(kept) = names(true) {
        let text = format!(
            "Apache Kafka removes {kept} for good, and lists any group offsets of them under the \
             topic deleted:ID until those expire. To avoid that, first {fix}"
        );
        out.add(Weight::Changes, text);
    }
}

/// Whether a partition of `__consumer_offsets` has an offset commit of version 4, as earlier versions of
/// Vltava wrote at every feature level.
fn has_new_offsets(fs: &dyn Fs, partition_dir: &Path) -> io::Result<bool> {
    let mut scratch = Scratch::default();
    for segment in fs
        .read_dir(partition_dir)?
        .iter()
        .filter(|e| matches!(names::parse_file(&e.name), Some((_, names::LOG))))
    {
        let file = fs.open(&partition_dir.join(&segment.name), OpenMode::Read)?;
        let mut scanner = Scanner::new(file, 0, segment.len, WINDOW);
        // Kafka's recovery truncates a torn end.
        while let Some(Ok((at, header))) = scanner.next_batch()? {
            let records =
                section(&header, scanner.body(at, &header)?, DECOMPRESSED_BYTES_MAX, &mut scratch)
                    .map_err(io::Error::other)?;
            let mut records = Records::new(&records, header.records_count).flatten();
            if !header.is_control()
                && records
                    .any(|r| matches!((r.key, r.value), (Some([0, 0 | 1, ..]), Some([0, 4, ..]))))
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

impl StoppedNode<'_> {
    /// Which releases of Apache Kafka start on the result, and what they need.
    pub(super) fn judge_rollback(
        &self,
        found: &KafkaMetadata,
        out: &mut Findings,
    ) -> Result<(), TakeoverError> {
        if let Some(file) =
            corrupt_segment(&**self.fs, &self.dirs).map_err(at(self.metadata_dir()))?
        {
            out.add(Weight::Refuses, format!(
                "{} is corrupt, and Apache Kafka would skip or truncate records there without an \
                 error. Start this node and run `vltava scrub` first",
                file.display()
            ));
        }
        let lost = lost_ids(&**self.fs, &self.dirs).map_err(at(self.metadata_dir()))?;
        if !lost.replicas.is_empty() {
            let text = format!(
                "{} has no topic id in partition.metadata, as after a power failure, and Apache \
                 Kafka would not load it. Start this node and stop it cleanly, which repairs that",
                some("directory", &lost.replicas)
            );
            out.add(Weight::Refuses, text);
        }
        if !lost.leftovers.is_empty() {
            let text = format!(
                "{} has no topic id, and Apache Kafka would fail to start. It belongs to no live \
                 replica: delete the file",
                some("file", &lost.leftovers)
            );
            out.add(Weight::Refuses, text);
        }
        judge_reverts(&found.image, out);
        let management = found.image.management();
        judge_deleted(&found.image, out);
        if !management.moves().is_empty() || management.leaving().next().is_some() {
            out.add(
                Weight::Changes,
                "the balancer's reassignments go on without a throttle, and decommissions end",
            );
        }
        let mut oldest = oldest_for(&found.image);
        settings::judge_rollback(&found.image, self.config, oldest, out);
        let mut strays = Vec::new();
        for dir in &self.dirs {
            for entry in self.fs.read_dir(dir).map_err(at(dir))?.iter().filter(|e| e.is_dir) {
                let path = dir.join(&entry.name);
                let is_offsets = TopicPartition::from_dir_name(&entry.name)
                    .is_some_and(|tp| &*tp.topic == "__consumer_offsets");
                if is_offsets
                    && oldest < READS_OFFSET_VALUE_4
                    && has_new_offsets(&**self.fs, &path).map_err(at(&path))?
                {
                    oldest = READS_OFFSET_VALUE_4;
                }
                if entry.name.ends_with("-stray") {
                    strays.push(path.display().to_string());
                }
            }
        }
        if oldest < KNOWS_STRAYS && !strays.is_empty() {
            let strays = some("directory", &strays);
            out.add(
                Weight::Edit,
                format!("for Kafka before 3.7: move {strays} out of the log directories"),
            );
        }
        let (major, minor) = oldest;
        out.add(Weight::Keeps, match found.id == SnapshotId::default() {
            true => format!(
                "the partitions on this node are compatible with Apache Kafka {major}.{minor} to \
                 4.4; the metadata of a stopped controller may need a later version"
            ),
            false => format!("Apache Kafka {major}.{minor} to 4.4 can start on the result"),
        });
        Ok(())
    }

    /// Exchanges our metadata for Kafka's. False if an earlier run had begun or done it.
    ///
    /// # Errors
    /// What the plan refuses, or the disk: then it can be run again.
    pub(crate) fn rollback(&self, from: &[PathBuf]) -> Result<bool, TakeoverError> {
        let Some(plan) = self.due(Direction::ToKafka, from)? else { return Ok(false) };
        let (found, swap) = (&plan.metadata, self.swap());
        let taken = self.ledger()?.filter(|ledger| ledger.way == Direction::ToVltava);
        // Without an entry of ours all that Kafka had is still true.
        let is_untouched = taken.as_ref().is_some_and(|l| l.offset == found.image.position.offset)
            && swap.keeps(Direction::ToKafka).map_err(at(self.metadata_dir()))?;
        let lowered = taken.map(|ledger| ledger.lowered).unwrap_or_default();
        let id = SnapshotId { epoch: later_epoch(found.id.epoch), end: found.id.end + 1 };
        if !is_untouched {
            let next = swap.make_next().map_err(at(self.metadata_dir()))?;
            if self.config.roles.controller {
                self.write_kafkas(&next.join(METADATA_LOG), id, found, &lowered)?;
            }
        }
        let numbers = (id.end, id.epoch);
        let mut ledger = Ledger::begin(Direction::ToKafka, is_untouched, numbers, BTreeMap::new());
        swap.go_on(&mut ledger).map_err(at(self.metadata_dir()))?;
        Ok(true)
    }

    fn write_kafkas(
        &self,
        partition_dir: &Path,
        id: SnapshotId,
        found: &KafkaMetadata,
        lowered: &BTreeMap<String, i16>,
    ) -> Result<(), TakeoverError> {
        // What was lowered on the way here, unless somebody has changed it since.
        let raised = |mut record: Record| {
            if let Record::FeatureLevel { name, level } = &mut record {
                *level = lowered.get(&**name).copied().unwrap_or(0).max(*level);
            }
            record
        };
        let features = found.image.features();
        let absent = lowered.iter().filter(|(name, _)| features.level(name) == 0);
        let absent = absent.map(|(name, level)| (name.as_str().into(), *level));
        let absent = absent.map(|(name, level)| Record::FeatureLevel { name, level });
        let records = settings::for_kafka(&found.image, oldest_for(&found.image))
            .filter_map(for_kafka)
            .map(later)
            .map(raised);
        let version = version_of(&found.image);
        let records: Vec<_> = records.chain(absent).map(|r| known_at(version, r)).collect();
        let voters = found.voters.as_deref();
        let content = snapshot::encode(id, records.clone(), version, voters, self.now_ms)?;
        let path = partition_dir.join(id.file_name());
        self.fs.write_atomic(&path, &content).map_err(at(&path))?;
        let read = log::read_snapshot(&**self.fs, id, &path)?;
        let written = image_of(read.image.position, records)?;
        if *read.image != written || read.voters != found.voters {
            return Err(refused("the metadata read back differs from what was written"));
        }
        Ok(())
    }
}

/// The record without what only we know; `None` if nothing is left. Controllers re-register.
fn for_kafka(mut record: Record) -> Option<Record> {
    match &mut record {
        Record::FeatureLevel { name, .. } if name.starts_with(OURS) || **name == *KRAFT_VERSION => {
            return None;
        }
        Record::Config { key, .. } if key.starts_with(OURS) => return None,
        Record::Partition(p) => p.state.clear_unclean_epoch(),
        Record::RegisterController(_)
        | Record::UnregisterController { .. }
        | Record::Receipt(_)
        | Record::Tier(_)
        | Record::Management(_) => return None,
        Record::RegisterBroker(broker) => {
            broker.features.retain(|(name, _)| !name.starts_with(OURS));
        }
        _ => {}
    }
    Some(record)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::{NodeId, Uuid},
        config::{Sources, load},
        metadata::{PartitionRegistration, record::Partition, topics::Exceptional},
    };

    #[test]
    fn a_cancelled_reassignment_must_end_first() {
        let judge = |removed: i32| {
            let (replicas, topic_id) = ([NodeId(1), NodeId(2)], Uuid([7; 16]));
            let mut state = PartitionRegistration::new(&replicas, &[Uuid::ZERO; 2], &[NodeId(1)]);
            let (adding, removing) = (vec![NodeId(2)], vec![NodeId(removed)]);
            state.set_exceptional(Exceptional { adding, removing, ..Exceptional::default() });
            let records = [
                Record::Topic { name: "t".into(), id: topic_id },
                Record::Partition(Partition { topic_id, partition: 0, state }),
            ];

            let mut out = Findings::default();
            judge_reverts(&image_of(Image::default().position, records).unwrap(), &mut out);
            out
        };
        assert!(judge(1).can_go());
        assert!(!judge(2).can_go());
        assert!(judge(2).to_string().contains("partition t-0 has a cancelled reassignment"));
    }

    fn edits(first_line: &str) -> String {
        let text = format!(
            "{first_line}\nprocess.roles=broker,controller\nnode.id=1\nlog.dirs=/d\n\
             listeners=PLAINTEXT://a:1,CONTROLLER://a:2\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.voters=1@a:2\n"
        );
        let decoded = properties::decode(&text);
        let sources = Sources { path: "f", text: &decoded, ..Sources::default() };
        let (config, _) = ServerConfig::load(&sources).unwrap();
        let (raw, mut out) = (load::raw(&sources, false).unwrap(), Findings::default());
        judge_syntax(("f", text.as_bytes()), &config, &raw, &mut out);
        out.to_string()
    }

    #[test]
    fn what_only_we_correct_needs_an_edit() {
        for line in ["num.partitions=3 # x", "num.partitions=\"3\"", "\u{feff}num.partitions=3"] {
            assert!(edits(line).contains("rewrite num.partitions in f"), "{line}");
        }
        assert!(edits("log.cleanup.policy=delete,").contains("set log.cleanup.policy=delete: "));
        assert!(!edits("num.partitions : 3 \r").contains("rewrite"));
    }
}
