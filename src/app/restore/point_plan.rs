//! The plan of a restore from points: of the whole cluster, or of one topic under another name.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt as _, stream};
use vltava_client::admin::partitions::TopicPartition;

use super::{
    Choices, Plan, Problem, Risk, Target,
    access::Original,
    choice::{Chosen, lost_records},
    other_cluster::check_point,
    plan::{CONCURRENCY, has_acls, id_of, is_topic_tiered},
};
use crate::{
    backup::{
        Bucket, Discard, LoadError, Loader,
        point::{self, Point, is_exact},
        restore::{add_offsets, bypasses_disks, copied_bytes, keeps_segments},
        status::flaws,
    },
    base::{Uuid, civil::rfc3339},
    config::registry::{PROTECTION, renamed_subjects},
    metadata::{
        Record,
        record::decode_batch,
        tiers::{ENABLE, Head, Summary},
    },
    net::bucket::StoreError,
    pb::{
        backup::{Departed, Partition, Selection},
        tier::{Config, PartitionHead, Topic},
    },
    tier::Tier,
};

const COPY_DISABLE: &str = "remote.log.copy.disable";
const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];

/// Where the topics of a plan come from.
#[derive(Debug)]
pub(super) struct Sources {
    pub(super) point: Arc<Point>,
    /// By the id of each topic: its point, and its id there.
    topics: BTreeMap<Uuid, (Arc<Point>, Uuid)>,
}

impl Sources {
    /// What each partition of `topic` takes on the disk of each replica.
    pub(super) fn local_bytes(&self, topic: &Topic, may_upload: bool) -> Vec<u64> {
        let Some((point, source)) = self.topics.get(&id_of(topic)) else { return Vec::new() };
        let is_copy = *source != id_of(topic);
        let disables =
            |c: &Config| c.key == COPY_DISABLE && c.value.trim().eq_ignore_ascii_case("true");
        let uploads = may_upload && is_topic_tiered(topic) && !topic.configs.iter().any(disables);

        let entries = point.partitions_of(*source).iter();
        let local = entries.filter(|entry| !bypasses_disks(entry, is_copy, uploads));
        local.map(|entry| copied_bytes(entry, is_copy)).collect()
    }

    /// The partitions that keep their tiered segments.
    pub(super) fn kept_entries(&self) -> Vec<Partition> {
        let mut all = Vec::new();
        for (id, (point, source)) in &self.topics {
            let entries = point.partitions_of(*source).iter();
            all.extend(entries.filter(|entry| keeps_segments(entry, id != source)).cloned());
        }
        all
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn records_of(point: &Point) -> Result<Vec<Record>, String> {
    let batch = point.body.metadata.as_ref().map(|metadata| metadata.records.clone());
    decode_batch(batch.unwrap_or_default())
        .map_err(|e| format!("the point's metadata cannot be read: {e}"))
}

fn is_meant(word: &str, name: &str, id: &[u8]) -> bool {
    name == word || word.parse::<Uuid>().is_ok_and(|meant| meant.0 == id)
}

/// What the plan's table and its check of the retention need of `entry`.
fn outline(topic: &Topic, entry: &Partition) -> PartitionHead {
    let tiered = entry.head.as_ref().filter(|head| head.has_segments()).map(Head::summary);
    let chain = entry.chain.as_ref().filter(|chain| !chain.links.is_empty());
    let newest = chain.map(|chain| chain.max_timestamp).max(tiered.map(|all| all.newest_ms));

    let mut head = Head::empty(&topic.name, entry.start, 0);
    if point::end(entry) > entry.start {
        let all = Summary {
            segments: 1,
            bytes: point::chain_bytes(entry) + tiered.map_or(0, |all| all.bytes),
            // Records without timestamps do not expire by them.
            newest_ms: newest.filter(|ms| *ms >= 0).unwrap_or(i64::MAX),
            ..Summary::empty(point::end(entry))
        };
        head = Head { all: Some(all), first: Some(all), root: "point".to_owned(), ..head };
    }
    PartitionHead::of((id_of(topic), entry.index), Some(head))
}

/// The last point that has the deleted topic `word`, and that topic.
async fn departed(tier: &Tier, point: &Point, word: &str) -> Result<(Arc<Point>, Topic), String> {
    let all = &point.body.departed;
    let found: Vec<_> = all.iter().filter(|gone| is_meant(word, &gone.name, &gone.id)).collect();
    let [Departed { id, last_point, .. }] = found[..] else {
        let number = point.header.number;
        return Err(match found.len() {
            0 => format!("point {number} has no such topic, and no earlier one has a deleted one"),
            n => format!("{n} deleted topics had that name: give an id from `vltava restore list`"),
        });
    };

    let last = Bucket(tier).point(*last_point).await.map_err(text)?;
    let topic = last.topics().iter().find(|topic| topic.id == id).cloned();
    Ok((Arc::new(last), topic.ok_or_else(|| format!("point {last_point} lacks it"))?))
}

impl Plan {
    fn add_topic(&mut self, point: &Arc<Point>, source: Uuid, mut topic: Topic, newest: &Point) {
        topic.heads =
            point.partitions_of(source).iter().map(|entry| outline(&topic, entry)).collect();
        // Clients of the old cluster have seen these epochs, and its later uploads have them.
        let later = newest.topics().iter().find(|other| id_of(other) == source);
        topic.leader_epoch = topic.leader_epoch.max(later.map_or(0, |other| other.leader_epoch));

        if topic.heads.is_empty() {
            let text = format!("{} was a mirror topic, and would be empty", topic.name);
            self.problems.push(Problem::missing(text));
        }
        if let Some(sources) = &mut self.sources {
            sources.topics.insert(id_of(&topic), (Arc::clone(point), source));
        }
        self.backup.topics.push(topic);
    }

    fn of_point(point: &Arc<Point>, problems: Vec<Problem>) -> Self {
        let mut backup = point.body.metadata.clone().unwrap_or_default();
        backup.topics.clear();
        let sources = Some(Sources { point: Arc::clone(point), topics: BTreeMap::new() });
        Self { backup, problems, sources, ..Self::default() }
    }

    /// An inexact point is taken only by its number, or with `--ignore-problems`.
    fn note_flaws(&mut self, point: &Point, is_named: bool) {
        let (number, last_exact) = (point.header.number, point.header.last_exact);
        let what = format!("point {number} is not exact: {}", flaws(point).join("; "));
        if is_named {
            self.notes.push(what);
        } else if last_exact == 0 {
            let text = format!("{what}. To accept that, pass --point {number}");
            self.problems.push(Problem::with_fix(text));
        } else {
            self.problems.push(Problem::with_fix(format!(
                "{what}. Pass --point {number} for the most records, or --point {last_exact} for \
                 the last exact one, which is {} s older",
                point.header.last_exact_ms.div_ceil(1000)
            )));
        }
    }

    /// Neither point has all records of a log that was truncated between them, so the operator has
    /// to choose.
    fn note_truncated_logs(&mut self, oldest: u64, is_named: bool) {
        let Some(sources) = &self.sources else { return };
        let number = sources.point.header.number;

        for (point, source) in sources.topics.values() {
            for entry in point.partitions_of(*source) {
                let Some(what) = lost_records(point, entry, oldest) else { continue };
                if is_named {
                    self.notes.push(what);
                } else {
                    self.problems.push(Risk::TruncatedLogs.problem(format!(
                        "{what}. Pass --point {} for those, or --point {number} for what was \
                         written since",
                        entry.forked_after
                    )));
                }
            }
        }
    }

    async fn of_cluster(tier: &Tier, chosen: Chosen, choices: &Choices) -> Result<Self, String> {
        let Chosen { point, is_named, newest, problems, .. } = chosen;
        let point = Arc::new(point);
        let mut plan = Self::of_point(&point, problems);
        plan.records = records_of(&point)?;
        plan.had_acls = has_acls(&plan.records);
        let issued = newest.body.metadata.as_ref().map_or(0, |metadata| metadata.next_producer_id);
        plan.backup.next_producer_id = plan.backup.next_producer_id.max(issued);
        if !is_exact(&point.header) {
            plan.note_flaws(&point, is_named);
        }

        let mut groups = BTreeMap::new();
        plan.lowered = add_offsets(&mut groups, &point, |_| true);
        for topic in point.topics() {
            plan.add_topic(&point, id_of(topic), topic.clone(), &newest);
        }
        for word in &choices.undeleted {
            let found = departed(tier, &point, word).await;
            let (last, topic) = found.map_err(|why| format!("--undelete {word}: {why}"))?;
            if plan.backup.topics.iter().any(|other| other.name == topic.name) {
                return Err(format!(
                    "--undelete {word}: another topic has its name. After the restore, run \
                     `vltava restore run --topic {} --as NAME`",
                    id_of(&topic)
                ));
            }
            let number = last.header.number;
            plan.notes.push(format!(
                "topic {} is as of point {number}, so transactions that span it may be partial",
                topic.name
            ));
            if last.partitions_of(id_of(&topic)).iter().any(|entry| entry.is_behind) {
                let text = format!("point {number} lacks the newest records of {}", topic.name);
                plan.problems.push(Problem::missing(text));
            }
            let records = records_of(&last)?;
            plan.had_acls |= has_acls(&records);
            plan.originals.push(Original::new(&topic, &topic.name, &records));
            plan.lowered += add_offsets(&mut groups, &last, |id| id == topic.id);
            plan.add_topic(&last, id_of(&topic), topic, &newest);
        }

        let names: BTreeMap<_, _> = plan.backup.topics.iter().map(|t| (&t.id, &t.name)).collect();
        for ((is_share, group), commits) in groups {
            let all = if is_share { &mut plan.share_offsets } else { &mut plan.offsets };
            all.entry(group).or_default().extend(commits.iter().filter_map(|commit| {
                let name = names.get(&commit.topic_id)?.as_str();
                Some((TopicPartition::new(name, commit.partition), commit.offset))
            }));
        }
        for gone in point.body.departed.iter().filter(|gone| !names.contains_key(&gone.id)) {
            plan.notes.push(format!(
                "topic {} was deleted after point {}: to restore it, pass --undelete {0}",
                gone.name, gone.last_point
            ));
        }
        Ok(plan)
    }

    async fn of_topic(tier: &Tier, chosen: Chosen, word: &str, name: &str) -> Result<Self, String> {
        let Chosen { point, is_named, newest, problems, .. } = chosen;
        let live = point.topics().iter().find(|topic| is_meant(word, &topic.name, &topic.id));
        let namesakes =
            point.body.departed.iter().filter(|gone| live.is_some() && gone.name == word);
        let namesake = |gone: &Departed| {
            let id = gone.id[..].try_into().map_or(Uuid::ZERO, Uuid);
            format!("an earlier topic {word} was deleted: to restore that one, pass --topic {id}")
        };
        let notes: Vec<_> = namesakes.map(namesake).collect();
        let (point, topic) = match live.cloned() {
            Some(topic) => (Arc::new(point), topic),
            None => departed(tier, &point, word)
                .await
                .map_err(|why| format!("--topic {word}: {why}"))?,
        };

        let mut plan = Self { notes, ..Self::of_point(&point, problems) };
        plan.backup.omitted_credentials = 0;
        let records = records_of(&point)?;
        plan.had_acls = has_acls(&records);
        plan.originals.push(Original::new(&topic, name, &records));
        let source = id_of(&topic);
        let is_behind = point.partitions_of(source).iter().any(|entry| entry.is_behind);
        if is_behind || !point.header.is_consistent {
            plan.note_flaws(&point, is_named);
        }

        let get = |key: &str| topic.configs.iter().find(|c| c.key == key).map(|c| c.value.as_str());
        plan.notes
            .extend(renamed_subjects(name, &topic.name, get).map(|why| format!("{name}: {why}")));

        // The schema registry's own topic is a plain one under another name.
        let mut copy =
            Topic { name: name.to_owned(), id: tier.entropy.uuid().0.to_vec().into(), ..topic };
        let dropped = [PROTECTION, COPY_DISABLE, RETENTION[0], RETENTION[1]];
        copy.configs.retain(|config| !dropped.contains(&&*config.key));
        // Its oldest records are often the ones that are wanted.
        copy.configs.extend(RETENTION.map(|key| Config { key: key.into(), value: "-1".into() }));
        plan.notes.push(format!("{name} gets {}=-1 and {}=-1", RETENTION[0], RETENTION[1]));
        plan.add_topic(&point, source, copy, &newest);
        Ok(plan)
    }

    pub(super) async fn of_points(
        tier: &Tier,
        mut chosen: Chosen,
        target: &Target,
        choices: &Choices,
    ) -> Result<Self, String> {
        let Chosen { oldest, is_named, .. } = chosen;
        let foreign = check_point(tier, &chosen).await;
        chosen.problems.extend(foreign);
        let mut plan = match &choices.copy {
            Some((word, name)) => Self::of_topic(tier, chosen, word, name).await?,
            None => Self::of_cluster(tier, chosen, choices).await?,
        };
        if choices.makes_tiered {
            plan.make_tiered();
        }
        plan.note_truncated_logs(oldest, is_named);
        plan.find_defects(tier).await?;
        plan.keep_retention(target);
        Ok(plan)
    }

    fn make_tiered(&mut self) {
        for topic in &mut self.backup.topics {
            let mut configs = topic.configs.iter().chain(&self.backup.retention);
            let policy = configs.find(|config| config.key == "cleanup.policy");
            if policy.is_none_or(|policy| !policy.value.contains("compact")) {
                topic.configs.retain(|config| config.key != ENABLE);
                topic.configs.push(Config { key: ENABLE.into(), value: "true".into() });
            }
        }
    }

    /// The partitions of the plan with their names, as their points have them.
    pub(super) fn entries(&self) -> Vec<(String, &Partition)> {
        let Some(sources) = &self.sources else { return Vec::new() };
        let mut all = Vec::new();
        for topic in &self.backup.topics {
            let found = sources.topics.get(&id_of(topic)).into_iter();
            let entries = found.flat_map(|(point, source)| point.partitions_of(*source));
            all.extend(entries.map(|entry| (format!("{}-{}", topic.name, entry.index), entry)));
        }
        all
    }

    /// Adds the objects that a listing lacks to the problems.
    async fn find_defects(&mut self, tier: &Tier) -> Result<(), String> {
        let entries = self.entries();
        let restored = |(_, entry): &(_, &Partition)| Partition { next: None, ..(*entry).clone() };
        let chains: Vec<_> = entries.iter().map(restored).collect();
        let mut of_chains = Bucket(tier).audit(&chains, false).await.map_err(text)?;
        let of_tier = stream::iter(&chains).map(|entry| Bucket(tier).audit_tier(entry));
        let of_tier: Vec<_> = of_tier.buffered(CONCURRENCY).collect().await;

        let mut problems = Vec::new();
        for ((name, entry), of_tier) in entries.iter().zip(of_tier) {
            let of_chain = of_chains.remove(&point::key_of(entry)).unwrap_or_default();
            let all = of_tier.map_err(text)?.into_iter().chain(of_chain);
            problems.extend(all.map(|defect| match defect {
                StoreError::Archived(..) => {
                    Risk::UnreadableObjects.problem(format!("{name}: {defect}"))
                }
                _ => Problem::missing(format!("{name}: {defect}")),
            }));
        }
        problems.dedup();
        self.problems.extend(problems);
        Ok(())
    }

    /// What the brokers are to restore.
    pub(super) fn selections(&self) -> Vec<Selection> {
        let selection = |topic: &Topic| {
            let (point, source) = self.sources.as_ref()?.topics.get(&id_of(topic))?;
            Some(Selection {
                topic: Some(Topic { heads: Vec::new(), ..topic.clone() }),
                source: Some(point.source()),
                source_id: source.0.to_vec().into(),
            })
        };
        self.backup.topics.iter().filter_map(selection).collect()
    }

    /// Reads every record with the restore's own loader. Adds what cannot be read to the problems,
    /// and returns a line about what can.
    pub(super) async fn verify_points(&mut self, tier: &Tier) -> Result<String, String> {
        let read = async |(name, entry): (String, &Partition)| {
            let loader = Loader { tier, entry, from: entry.start, skips_defects: true };
            (name, loader.run(&mut Discard).await)
        };
        let all: Vec<_> =
            stream::iter(self.entries()).map(read).buffered(CONCURRENCY).collect().await;

        let (mut records, mut parts) = (0, 0);
        for (name, loaded) in all {
            let defects = match loaded {
                Ok(loaded) => {
                    records += loaded.records;
                    parts += loaded.parts;
                    loaded.skipped
                }
                Err(LoadError::Defect(defect)) => vec![defect],
                Err(LoadError::Failed(why)) => {
                    let line = format!("{name} is not verified: {why}");
                    self.problems.push(Risk::UnreadableObjects.problem(line));
                    continue;
                }
            };
            for defect in defects {
                let problem = Problem::missing(format!("{name}: {defect}"));
                if !self.problems.contains(&problem) {
                    self.problems.push(problem);
                }
            }
        }
        Ok(format!("{records} records in {parts} segments match their checksums"))
    }
}

impl std::fmt::Display for Sources {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let header = &self.point.header;
        let kind = match is_exact(header) {
            true => "exact: every transaction is whole or absent, and group offsets agree",
            false => "not exact",
        };
        write!(f, "restore point {}, as of {}, {kind}", header.number, rfc3339(header.taken_ms))
    }
}
