//! `takeover plan` and `run` of one node.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    digest,
    kafka::{
        log::{self, KafkaLogError, KafkaMetadata},
        snapshot::SnapshotId,
    },
    plan::{Findings, Weight, judge_absent, judge_acls, judge_disk, judge_metadata, served_level},
    settings,
    survey::{Survey, survey},
    swap::{self, Direction, Ledger, Swap},
    zookeeper::{self, Znodes, ZookeeperError},
};
use crate::{
    base::{
        LeaderEpoch, Uuid,
        ports::{FileLock, Fs},
    },
    config::{
        ServerConfig,
        meta_properties::{Ensemble, IdentityError, METADATA_LOG},
    },
    log::{LogDir, LogError, names::PARTITION_METADATA},
    metadata::{
        Image, Position, Record,
        features::{KRAFT_VERSION, RECORDS_VERSION, RECORDS_VERSION_SECURITY, oldest_release},
        loader::{LoadError, image_of},
    },
    quorum::{AtRest, QuorumError, Voter, begin_with, has_metadata, read_at_rest},
    record::bootstrap::{DynamicVoter, FIRST_CHECKPOINT, encode_first},
    wire::EncodeError,
};

/// Held by whoever runs on a directory.
const LOCK: &str = ".lock";
/// Kafka leaves it at a clean stop.
const CLEAN_MARKER: &str = ".kafka_cleanshutdown";

/// Both ways out of ZooKeeper; the second one is Apache Kafka's own. What its log says is
/// `KRaftMigrationDriver`'s, in 3.9.
pub(crate) const WAYS_FROM_ZOOKEEPER: &str = "\
the cluster's metadata is in ZooKeeper. To take it over with a short downtime, add --zookeeper \
with the value of zookeeper.connect.
Without downtime: migrate it to KRaft with Apache Kafka 3.9 first.
1. Upgrade all brokers to 3.9, with no older inter.broker.protocol.version. Start dedicated \
controllers, formatted with the cluster's id, with zookeeper.connect and \
zookeeper.metadata.migration.enable=true. They log: Still waiting for ZK brokers
2. Add to each broker's file: zookeeper.metadata.migration.enable=true, \
controller.quorum.voters, controller.listener.names, and that listener in \
listener.security.protocol.map.
3. Restart the brokers one at a time. Wait until the active controller logs: Completed migration \
of metadata from ZooKeeper to KRaft
4. In each broker's file, set process.roles=broker, replace broker.id with node.id, and remove \
all zookeeper.* keys. Restart the brokers one at a time. You can revert until the next step.
5. Remove the same keys from the controllers' files, and restart them one at a time.
6. Shut down ZooKeeper. vltava takeover plan now shows what it would keep; docs/takeover.md \
describes a rolling takeover of the brokers.";

/// Why a takeover does not continue. `takeover.json` records what was done.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TakeoverError {
    /// A file cannot be read or written.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What failed.
        #[source]
        source: io::Error,
    },
    /// A node runs on a directory.
    #[error("{} is in use by a running node. Stop all nodes of the cluster first", .0.display())]
    Running(PathBuf),
    /// The directories are no node's, or another one's.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Kafka's metadata cannot be used.
    #[error(transparent)]
    Kafka(#[from] KafkaLogError),
    /// The metadata in ZooKeeper cannot be used.
    #[error(transparent)]
    Zookeeper(#[from] ZookeeperError),
    /// Our metadata cannot be used.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// Something must be mended first.
    #[error("{0}")]
    Rejected(String),
    /// The metadata does not have the form of the other system.
    #[error("cannot write the metadata: {0}")]
    Encode(#[from] EncodeError),
    /// The metadata does not fit together.
    #[error(transparent)]
    Load(#[from] LoadError),
}

pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> TakeoverError {
    let path = path.to_owned();
    move |source| TakeoverError::Io { path, source }
}

pub(super) fn refused(text: impl Into<String>) -> TakeoverError {
    TakeoverError::Rejected(text.into())
}

/// The directories of a node that does not run.
#[derive(Debug)]
pub(crate) struct StoppedNode<'a> {
    pub(super) fs: &'a Arc<dyn Fs>,
    pub(super) config: &'a ServerConfig,
    pub(super) dirs: Vec<PathBuf>,
    pub(super) now_ms: i64,
    pub(super) zookeeper: Option<Znodes>,
    /// It does run, so it can only be planned for.
    pub(super) is_running: bool,
    before_writing: fn(&ServerConfig) -> io::Result<()>,
    _locks: Vec<Box<dyn FileLock>>,
}

/// What a takeover would do.
#[derive(Debug)]
pub(crate) struct Plan {
    /// Which way it would go.
    pub way: Direction,
    /// The cluster.
    pub cluster_id: String,
    /// The metadata that counts.
    pub metadata: KafkaMetadata,
    /// What it keeps, changes and refuses.
    pub findings: Findings,
    /// Directories whose topic id ZooKeeper has lost.
    reidentified: BTreeSet<PathBuf>,
}

impl<'a> StoppedNode<'a> {
    /// Makes sure that nobody runs on the directories of `config`, until this value is dropped.
    ///
    /// # Errors
    /// `Running`, `Io`.
    pub(crate) fn lock(
        fs: &'a Arc<dyn Fs>,
        config: &'a ServerConfig,
        now_ms: i64,
    ) -> Result<Self, TakeoverError> {
        let dirs = config.all_directories();
        let mut locks = Vec::new();
        for dir in &dirs {
            match LogDir::complete_segments(fs, dir) {
                Err(LogError::Locked(_)) => return Err(TakeoverError::Running(dir.clone())),
                done => done.map_err(|e| at(dir)(io::Error::other(e)))?,
            }
            let path = dir.join(LOCK);
            // Whoever ran there left one; without it nothing is written.
            if fs.stat(&path).map_err(at(&path))?.is_some() {
                match fs.lock(&path) {
                    Ok(lock) => locks.push(lock),
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                        return Err(TakeoverError::Running(dir.clone()));
                    }
                    Err(e) => return Err(at(&path)(e)),
                }
            }
        }
        Ok(Self { is_running: false, _locks: locks, ..Self::running(fs, config, now_ms) })
    }

    /// A node that still runs, to plan for.
    pub(crate) fn running(fs: &'a Arc<dyn Fs>, config: &'a ServerConfig, now_ms: i64) -> Self {
        let (dirs, before_writing) = (config.all_directories(), |_: &_| Ok(()));
        Self {
            fs,
            config,
            dirs,
            now_ms,
            zookeeper: None,
            is_running: true,
            before_writing,
            _locks: Vec::new(),
        }
    }

    /// Has `hook` called once all is read, before the first write.
    pub(crate) fn before_writing(self, hook: fn(&ServerConfig) -> io::Result<()>) -> Self {
        Self { before_writing: hook, ..self }
    }

    fn prepare_writing(&self) -> Result<(), TakeoverError> {
        if self.is_running {
            return Err(TakeoverError::Running(self.metadata_dir().to_owned()));
        }
        (self.before_writing)(self.config).map_err(at(self.metadata_dir()))
    }

    /// The cluster's metadata is in ZooKeeper: these are its znodes.
    #[must_use]
    pub(crate) fn with_zookeeper(self, znodes: Znodes) -> Self {
        Self { zookeeper: Some(znodes), ..self }
    }

    pub(super) fn metadata_dir(&self) -> &Path {
        &self.config.metadata_log_dir
    }

    pub(super) fn swap(&self) -> Swap<'_> {
        Swap { fs: &**self.fs, dirs: &self.dirs, metadata_dir: self.metadata_dir() }
    }

    pub(super) fn ledger(&self) -> Result<Option<Ledger>, TakeoverError> {
        let path = self.metadata_dir().join(swap::LEDGER);
        swap::ledger(&**self.fs, self.metadata_dir()).map_err(at(&path))
    }

    /// What a takeover would do, with the metadata in `from`, as [`StoppedNode::export`] wrote it, besides
    /// this node's own. Writes nothing.
    ///
    /// # Errors
    /// Nothing can be said of these directories.
    pub(crate) fn plan(&self, from: &[PathBuf]) -> Result<Plan, TakeoverError> {
        if let Some(ledger) = self.ledger()?.filter(|ledger| !ledger.is_done()) {
            let command = ledger.way.command();
            return Err(refused(format!(
                "a takeover was interrupted on this node: complete it with `vltava takeover \
                 {command}`"
            )));
        }
        let zookeepers_id = self.zookeeper.as_ref().and_then(zookeeper::cluster_id);
        if let (Some(znodes), None) = (&self.zookeeper, &zookeepers_id) {
            zookeeper::read(znodes, true)?;
            return Err(refused(
                "ZooKeeper has no /cluster/id: upgrade to Kafka 0.10.1 or later first",
            ));
        }
        let read = |path: &Path| {
            let found = swap::meta_properties(&**self.fs, path)?;
            let id = zookeepers_id.as_deref();
            Ok(found.map(|text| if id.is_some() { swap::upgraded(id, text) } else { text }))
        };
        let ensemble = Ensemble::read(self.dirs.iter().cloned(), self.metadata_dir(), read);
        let has_log = |dir: &Path| matches!(self.fs.stat(&dir.join(METADATA_LOG)), Ok(Some(_)));
        if ensemble.formatted().any(|(_, meta)| meta.version == 0) {
            return Err(refused(WAYS_FROM_ZOOKEEPER));
        }
        let identity = ensemble.identity(self.config.node_id, has_log)?;
        if let Some(there) = zookeepers_id
            && there != identity.cluster_id
        {
            let here = &identity.cluster_id;
            return Err(refused(format!(
                "ZooKeeper has cluster id {there}, but these directories belong to cluster \
                 {here}: set --zookeeper to this broker's zookeeper.connect, including the chroot"
            )));
        }
        let mut findings = Findings::default();
        for (dir, why) in &identity.offline {
            let dir = dir.display();
            findings.add(Weight::Refuses, format!("cannot use {dir}: {why}"));
        }
        let (way, own) = self.metadata()?;
        let metadata = self.newest(own, from, &identity.cluster_id, &mut findings)?;
        // A broker of ours has no metadata to compare its partitions with.
        let has_metadata = metadata.id != SnapshotId::default();
        let found = if has_metadata { self.survey(&metadata.image)? } else { Survey::default() };
        if has_metadata {
            judge_disk(&found, &mut findings);
            // Vltava creates a directory with its first record, Kafka with the partition.
            let has_all = way == Direction::ToVltava && self.ledger()?.is_none();
            judge_absent(&found, has_all, &mut findings);
        }
        match way {
            Direction::ToVltava => {
                judge_metadata(&metadata, &mut findings);
                let release = match &self.zookeeper {
                    Some(znodes) => zookeeper::oldest_release(znodes),
                    None => {
                        oldest_release(metadata.image.features().iter().map(|(n, l)| (&**n, l)))
                    }
                };
                settings::judge(&metadata.image, self.config, release, &mut findings);
                judge_acls(&metadata.image, self.config, release, &mut findings);
                self.judge_role(&metadata, &mut findings)?;
                self.judge_stop(&mut findings);
            }
            Direction::ToKafka => self.judge_rollback(&metadata, &mut findings)?,
        }
        let reidentified = found.reidentified;
        Ok(Plan { way, cluster_id: identity.cluster_id, metadata, findings, reidentified })
    }

    fn survey(&self, image: &Image) -> Result<Survey, TakeoverError> {
        let nameless =
            self.zookeeper.as_ref().map(zookeeper::topics_without_id).unwrap_or_default();
        survey(&**self.fs, &self.dirs, self.config.node_id, image, &nameless)
            .map_err(at(self.metadata_dir()))
    }

    /// The metadata here, and which way it could go.
    fn metadata(&self) -> Result<(Direction, Option<KafkaMetadata>), TakeoverError> {
        match has_metadata(&**self.fs, self.metadata_dir()) {
            Err(QuorumError::Foreign(_)) => {
                let partition_dir = self.metadata_dir().join(METADATA_LOG);
                let found = log::read(&**self.fs, &partition_dir)?;
                // The last batch may be in the middle of being written.
                let whole = |found: KafkaMetadata| KafkaMetadata {
                    is_torn: found.is_torn && !self.is_running,
                    ..found
                };
                Ok((Direction::ToVltava, found.map(whole)))
            }
            Err(e) => Err(e.into()),
            // Our own metadata can only be read at rest.
            Ok(true) if self.is_running => {
                Err(TakeoverError::Running(self.metadata_dir().to_owned()))
            }
            Ok(true) => Ok((
                Direction::ToKafka,
                Some(self.ours(read_at_rest(self.fs, self.metadata_dir())?)),
            )),
            // A broker of ours follows without a log.
            Ok(false) if self.ledger()?.is_some_and(|l| l.way == Direction::ToVltava) => {
                Ok((Direction::ToKafka, None))
            }
            Ok(false) if self.zookeeper.is_some() => {
                let read = |znodes| zookeeper::read(znodes, self.is_running);
                Ok((Direction::ToVltava, self.zookeeper.as_ref().map(read).transpose()?))
            }
            Ok(false) => Err(refused(format!(
                "{} has no Apache Kafka metadata: this node never ran. There is nothing to take \
                 over: start it",
                self.metadata_dir().display()
            ))),
        }
    }

    fn ours(&self, found: AtRest) -> KafkaMetadata {
        let position = found.image.position;
        let listener = self.config.controller_listener_names.first().cloned().unwrap_or_default();
        let recorded = |v: Voter| DynamicVoter {
            id: v.id,
            directory: v.directory_id,
            listener: listener.clone(),
            host: v.host,
            port: v.port,
        };
        let is_recorded = found.image.features().level(KRAFT_VERSION) > 0;
        KafkaMetadata {
            id: SnapshotId { epoch: position.epoch, end: position.offset + 1 },
            epoch: found.epoch,
            image: found.image,
            voters: is_recorded.then(|| found.voters.into_iter().map(recorded).collect()),
            ..KafkaMetadata::default()
        }
    }

    /// A broker keeps no metadata of its own, so a voter that is taken over as one would lose it.
    fn judge_role(&self, found: &KafkaMetadata, out: &mut Findings) -> Result<(), TakeoverError> {
        let (partition_dir, id) = (self.metadata_dir().join(METADATA_LOG), self.config.node_id);
        let was_voter = match &found.voters {
            Some(recorded) => recorded.iter().any(|voter| voter.id == id),
            None => log::static_voters(&**self.fs, &partition_dir)
                .map_err(at(&partition_dir))?
                .contains(&id),
        };
        if was_voter && !self.config.roles.controller {
            out.add(
                Weight::Refuses,
                format!(
                    "node {id} is a controller of Apache Kafka's quorum, but process.roles lacks \
                 controller: use the file that Kafka ran with"
                ),
            );
        }
        Ok(())
    }

    fn judge_stop(&self, findings: &mut Findings) {
        let is_clean = |dir: &PathBuf| {
            let marker = self.fs.stat(&dir.join(CLEAN_MARKER));
            !self.config.log_dirs.contains(dir) || matches!(marker, Ok(Some(_)))
        };
        if self.is_running {
            findings.add(
                Weight::Changes,
                "Apache Kafka is still running: stop it before `takeover run`, which checks again",
            );
        } else if self.config.roles.broker && !self.dirs.iter().all(is_clean) {
            findings.add(
                Weight::Changes,
                "Apache Kafka did not shut down cleanly: the logs are recovered at the first \
                 start. Unflushed records may be lost unless another replica has them",
            );
        }
    }

    /// What this node has, a sorted line for each thing. The same before and after a takeover, as long as
    /// no node has run. Reads every byte.
    ///
    /// # Errors
    /// Something cannot be read, or is damaged.
    pub(crate) fn digest(&self) -> Result<Vec<String>, TakeoverError> {
        let (_, metadata) = self.metadata()?;
        if let Some(metadata) = &metadata
            && let Some(text) = self.survey(&metadata.image)?.foreign_text()
        {
            return Err(refused(text));
        }
        let mut lines = metadata.map_or_else(Vec::new, |m| digest::of_image(&m.image));
        lines.extend(digest::of_logs(&**self.fs, &self.dirs).map_err(at(self.metadata_dir()))?);
        lines.sort_unstable();
        Ok(lines)
    }

    /// Lets the exchange `way` end that was cut short, if there is one.
    fn end_earlier(&self, way: Direction) -> Result<bool, TakeoverError> {
        let Some(mut ledger) = self.ledger()?.filter(|ledger| !ledger.is_done()) else {
            return Ok(false);
        };
        if ledger.way != way {
            let command = ledger.way.command();
            return Err(refused(format!(
                "`vltava takeover {command}` was interrupted on this node: run it again to \
                 completion first"
            )));
        }
        self.prepare_writing()?;
        self.swap().go_on(&mut ledger).map_err(at(self.metadata_dir()))?;
        Ok(true)
    }

    /// The plan of an exchange that is still to be made; `None` if an earlier run had begun or done it.
    pub(super) fn due(
        &self,
        way: Direction,
        from: &[PathBuf],
    ) -> Result<Option<Plan>, TakeoverError> {
        if self.end_earlier(way)? {
            return Ok(None);
        }
        let plan = self.plan(from)?;
        if self.is_done(&plan, way)? {
            return Ok(None);
        }
        self.prepare_writing()?;
        Ok(Some(plan))
    }

    /// Exchanges Kafka's metadata for ours. False if an earlier run had begun or done it.
    ///
    /// # Errors
    /// What the plan refuses, or the disk: then it can be run again.
    pub(crate) fn run(&self, from: &[PathBuf]) -> Result<bool, TakeoverError> {
        let Some(plan) = self.due(Direction::ToVltava, from)? else { return Ok(false) };
        let found = &plan.metadata;
        let (begin, lowered) = self.begin(found)?;
        // A log without this file takes the id that the metadata has, in Kafka too.
        for dir in &plan.reidentified {
            let (old, kept) =
                (dir.join(PARTITION_METADATA), dir.join(format!("{PARTITION_METADATA}.zookeeper")));
            self.fs.rename(&old, &kept).and_then(|()| self.fs.sync_dir(dir)).map_err(at(&old))?;
        }
        self.save_tiered_epochs(&found.image)?;
        let next = self.swap().make_next().map_err(at(self.metadata_dir()))?;
        if self.config.roles.controller {
            begin_with(self.fs, &next, self.config.node_id, &begin, self.now_ms)?;
            if let Some(voters) = &found.voters {
                let path = next.join(METADATA_LOG).join(FIRST_CHECKPOINT);
                let content = encode_first(&[], &[], Some((1, voters)), self.now_ms);
                self.fs.write_atomic(&path, &content).map_err(at(&path))?;
            }
            if read_at_rest(self.fs, &next)? != begin {
                return Err(refused("the metadata read back differs from what was written"));
            }
        }
        let position = begin.image.position;
        let mut ledger =
            Ledger::begin(Direction::ToVltava, false, (position.offset, begin.epoch), lowered);
        (ledger.time_ms, ledger.cluster_id) = (Some(self.now_ms), Some(plan.cluster_id));
        self.swap().go_on(&mut ledger).map_err(at(self.metadata_dir()))?;
        Ok(true)
    }

    /// Whether the exchange `way` was the last thing that happened here.
    fn is_done(&self, plan: &Plan, way: Direction) -> Result<bool, TakeoverError> {
        if plan.way != way {
            if self.ledger()?.is_some_and(|ledger| ledger.way == way) {
                return Ok(true);
            }
            let dir = self.metadata_dir().display();
            return Err(refused(match way {
                Direction::ToVltava => format!("{dir} already belongs to Vltava: start Vltava"),
                Direction::ToKafka => format!("{dir} belongs to Apache Kafka: start Kafka"),
            }));
        }
        if plan.findings.can_go() { Ok(false) } else { Err(refused(plan.findings.rejections())) }
    }

    /// What our metadata begins with, and the features that Kafka had beyond it.
    fn begin(
        &self,
        found: &KafkaMetadata,
    ) -> Result<(AtRest, BTreeMap<String, i16>), TakeoverError> {
        let mut lowered = BTreeMap::new();
        let mut records = Vec::new();
        for record in settings::translated(&found.image).map(later) {
            if let Record::FeatureLevel { name, level } = &record {
                let served = served_level(name, *level).unwrap_or(0);
                if served != *level {
                    lowered.insert(name.to_string(), *level);
                }
                if served > 0 {
                    records.push(Record::FeatureLevel { name: Arc::clone(name), level: served });
                }
                continue;
            }
            records.push(record);
        }
        let image = &found.image;
        let has_security = image.scram().iter().next().is_some()
            || image.acls().iter().next().is_some()
            || !image.quotas().is_empty()
            || !image.tokens().is_empty();
        let own = [
            (RECORDS_VERSION, RECORDS_VERSION_SECURITY, has_security),
            (KRAFT_VERSION, 1, found.voters.is_some()),
        ];
        let own = own.into_iter().filter(|(.., is_needed)| *is_needed);
        records
            .extend(own.map(|(name, level, _)| Record::FeatureLevel { name: name.into(), level }));
        records.extend(super::tiered::records(found));
        // The offset after Kafka's last is used up by the checkpoint itself.
        let position = Position { offset: found.id.end, epoch: found.id.epoch };
        let voters = match &found.voters {
            Some(recorded) => recorded.iter().map(recorded_voter).collect(),
            None => self.config.voters.iter().map(configured_voter).collect(),
        };
        let image = Arc::new(image_of(position, records)?);
        Ok((AtRest { epoch: found.epoch, image, voters }, lowered))
    }
}

pub(super) fn later_epoch(epoch: LeaderEpoch) -> LeaderEpoch {
    epoch.saturating_add(1)
}

/// A partition as after one more change of its leader.
pub(super) fn later(mut record: Record) -> Record {
    if let Record::Partition(partition) = &mut record {
        let state = &mut partition.state;
        state.leader_epoch = later_epoch(state.leader_epoch);
        state.partition_epoch = state.partition_epoch.saturating_add(1);
    }
    record
}

fn recorded_voter(v: &DynamicVoter) -> Voter {
    Voter { id: v.id, directory_id: v.directory, host: v.host.clone(), port: v.port }
}

fn configured_voter(v: &crate::config::Voter) -> Voter {
    Voter { id: v.id, directory_id: Uuid::ZERO, host: v.host.clone(), port: v.port }
}
