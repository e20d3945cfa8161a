//! What a node is by its directories: cluster id, directory ids, which directories are usable
//! (`MetaPropertiesEnsemble.java`), and the features that a new cluster begins with.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use crate::{
    base::{
        Uuid,
        limits::open_log_files_max,
        ports::{Clock, Entropy, Fs, OpenMode},
    },
    config::{
        ServerConfig,
        meta_properties::{
            Ensemble, Identity, META_PROPERTIES, META_PROPERTIES_BYTES_MAX, METADATA_LOG,
            MetaProperties,
        },
        registry,
    },
    log::{DirState, FileCache, LogDir},
    metadata::{
        Record,
        credentials::{ScramCredential, ScramMechanism},
        features,
    },
    node::NodeError,
    os::{
        RetryingFs,
        access::{close_entries_to_others, restrict_to_owner},
    },
    quorum::{CopyFoundBy, Voter, accept_copy, set_aside_corrupt_bootstrap},
    record::bootstrap::{
        BOOTSTRAP_BYTES_MAX, BOOTSTRAP_CHECKPOINT, BootstrapFile, DynamicVoter, FIRST_CHECKPOINT,
        ScramUser,
    },
    takeover,
};

/// The directories of a node that has passed the checks.
pub(crate) struct Directories {
    pub(crate) cluster_id: String,
    /// Log directories that could be opened: as named, the id, the directory, what it held.
    pub(crate) logs: Vec<(PathBuf, Uuid, Arc<LogDir>, DirState)>,
    /// The directory of the metadata log and its id.
    pub(crate) metadata: (Uuid, Arc<LogDir>),
    /// Whether that holds metadata.
    pub(crate) has_metadata: bool,
    /// The broker epoch of the last run, if every directory was stopped cleanly.
    pub(crate) previous_epoch: Option<i64>,
    /// When files in the log directories were last copied, as far as their times show.
    pub(crate) copied_ms: Option<i64>,
}

impl Directories {
    /// How many partitions the log directories held when they were opened.
    pub(crate) fn partitions(&self) -> usize {
        self.logs.iter().map(|(.., state)| state.partitions.len()).sum()
    }
}

pub(crate) fn read_if_there(
    fs: &dyn Fs,
    path: &Path,
    bytes_max: u64,
) -> io::Result<Option<Vec<u8>>> {
    match fs.read(path, bytes_max) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Whether `dir`, which is not the metadata directory, holds metadata that a start would ignore. A new
/// disk that was formatted while it was first in `log.dirs` has only a first checkpoint, which the log
/// in the metadata directory supersedes.
pub(crate) fn holds_stray_metadata(fs: &dyn Fs, config: &ServerConfig, dir: &Path) -> bool {
    let is_superseded =
        || crate::quorum::has_metadata(fs, &config.metadata_log_dir).is_ok_and(|has| has);
    match fs.read_dir(&dir.join(METADATA_LOG)) {
        Ok(files) => files.iter().any(|file| file.name != FIRST_CHECKPOINT) || !is_superseded(),
        Err(_) => fs.stat(&dir.join(METADATA_LOG)).is_ok_and(|stat| stat.is_some()),
    }
}

/// In the metadata directory while `vltava recover run` works there.
pub(crate) const RECOVERY_STAGING: &str = ".vltava_recovery";

/// Fails if a recovery was interrupted on this node.
pub(crate) fn check_recovery(fs: &dyn Fs, config: &ServerConfig) -> Result<(), String> {
    match fs.stat(&config.metadata_log_dir.join(RECOVERY_STAGING)) {
        Ok(Some(_)) => Err(format!(
            "`vltava recover run` was interrupted in {}: run it again with the same surveys",
            config.metadata_log_dir.display()
        )),
        // Whoever reads the directory next reports its errors.
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Closes the metadata, which has SCRAM credentials and passwords, to other users of the host. By its
/// directory, which also covers the files of earlier versions and those that are yet to be written.
pub(crate) fn keep_metadata_private(fs: &dyn Fs, metadata_dir: &Path) {
    let log = metadata_dir.join(METADATA_LOG);
    let restricted = fs
        .create_dir_all(&log)
        .and_then(|()| restrict_to_owner(&log))
        .and_then(|()| restrict_to_owner(&metadata_dir.join(BOOTSTRAP_CHECKPOINT)));
    if let Err(e) = restricted {
        tracing::warn!(
            "Failed to restrict the metadata in {} to its owner: {e}. It has credentials that \
             other users of this host may read: make the node's user its owner",
            metadata_dir.display()
        );
    }
}

/// Closes to other users what Apache Kafka or an earlier release left in a log directory. What this
/// process creates is closed by its umask.
pub(crate) fn close_to_others(dir: &Path) {
    if let Err(e) = close_entries_to_others(dir) {
        tracing::warn!(
            "Failed to close the files in {} to other users of this host: {e}. Make the node's \
             user their owner, or run chmod -R o= on the directory",
            dir.display()
        );
    }
}

/// Checks and opens all directories of the node. Until all are found to be this node's, and nobody
/// else uses them, nothing in them is changed.
pub(crate) fn open(
    config: &ServerConfig,
    fs: &Arc<dyn Fs>,
    clock: &dyn Clock,
    entropy: &dyn Entropy,
    open_files_max: u64,
) -> Result<Directories, NodeError> {
    check_recovery(&**fs, config).map_err(NodeError::Bootstrap)?;
    let has_metadata = takeover::has_metadata(&**fs, config)?;
    let read = |path: &Path| read_if_there(&**fs, path, META_PROPERTIES_BYTES_MAX);
    let ensemble = Ensemble::read(config.log_dirs.clone(), &config.metadata_log_dir, read);
    let holds_log = |dir: &Path| holds_stray_metadata(&**fs, config, dir);
    let mut identity = ensemble.identity(config.node_id, holds_log).map_err(NodeError::Identity)?;
    let files = usize::try_from(open_log_files_max(open_files_max)).unwrap_or(usize::MAX);
    let cache = Arc::new(FileCache::new(files));
    let spare = Arc::clone(&cache);
    let relieve = move || spare.release_half();
    let fs: &Arc<dyn Fs> = &(Arc::new(RetryingFs::new(Arc::clone(fs), relieve)) as _);
    let mut opened = Vec::new();
    let mut offline: Vec<(PathBuf, String)> = Vec::new();
    for path in &config.log_dirs {
        if let Some(why) = identity.offline.get(path) {
            offline.push((path.clone(), why.clone()));
            continue;
        }
        match LogDir::open(Arc::clone(fs), path, Arc::clone(&cache)) {
            Ok((dir, state)) => opened.push((path.clone(), dir, state)),
            Err(e @ crate::log::LogError::Locked(_)) => return Err(e.into()),
            Err(e) => {
                identity.directory_ids.remove(path);
                offline.push((path.clone(), e.to_string()));
            }
        }
    }
    let shared = opened.iter().find(|(p, ..)| *p == config.metadata_log_dir);
    let metadata = match shared {
        Some((_, dir, _)) => Arc::clone(dir),
        None => LogDir::open(Arc::clone(fs), &config.metadata_log_dir, cache)?.0,
    };
    if has_metadata || !config.roles.controller {
        set_aside_corrupt_bootstrap(&**fs, &config.metadata_log_dir);
    }
    let dirs = opened.iter().map(|(_, dir, _)| dir).chain([&metadata]);
    warn_of_copies(dirs.filter(|dir| dir.is_copy()).map(|dir| dir.path()).collect());
    if metadata.is_copy() {
        let voter = (config.roles.controller && has_metadata).then_some(config.node_id);
        let lost = accept_copy(fs, &config.metadata_log_dir, voter, CopyFoundBy::Start)?;
        if !lost.is_empty() {
            tracing::info!("The copy lacks metadata offsets {} to {}", lost.start, lost.end - 1);
        }
    }
    let schemas = registry::topic(config);
    let copied_ms = opened.iter().filter_map(|(path, ..)| copied_ms(&**fs, path, schemas)).max();
    let ids = complete_ids(&identity, config, &**fs, clock, entropy)?;
    let id_of = |path: &Path| ids.get(path).copied().unwrap_or_default();
    let id = id_of(&config.metadata_log_dir);
    let named = |(path, dir, state): (PathBuf, _, _)| {
        let id = id_of(&path);
        (path, id, dir, state)
    };
    let logs: Vec<_> = opened.into_iter().map(named).collect();
    for (path, why) in &offline {
        tracing::error!(dir = %path.display(), "Log directory is offline: {why}");
    }
    if config.roles.broker && logs.is_empty() {
        return Err(NodeError::NoUsableDir);
    }
    Ok(Directories {
        cluster_id: identity.cluster_id,
        logs,
        metadata: (id, metadata),
        has_metadata,
        previous_epoch: None,
        copied_ms,
    })
}

/// When files of the log directory `dir` were last copied. `rsync` creates only the files that have
/// changed, so those of the registry's `topic` count too.
fn copied_ms(fs: &dyn Fs, dir: &Path, topic: &str) -> Option<i64> {
    let log = dir.join(format!("{topic}-0"));
    let files = fs.read_dir(&log).unwrap_or_default().into_iter().map(|file| log.join(file.name));
    files.chain([dir.join(META_PROPERTIES)]).filter_map(|path| birth_of_copy(fs, &path)).max()
}

/// A tool that preserves times, such as `cp -a`, `tar` or `rsync -a`, leaves a file that was modified
/// before its birth.
fn birth_of_copy(fs: &dyn Fs, path: &Path) -> Option<i64> {
    let modified_ms = fs.open(path, OpenMode::Read).ok()?.modified_ms().ok()?;

    let id = fs.file_id(path)?;
    let (_inode, birth) = id.split_once(' ')?;
    let (seconds, nanos) = birth.split_once('.')?;
    let birth = Duration::new(seconds.parse().ok()?, nanos.parse().ok()?);
    i64::try_from(birth.as_millis()).ok().filter(|birth_ms| *birth_ms > modified_ms)
}

fn warn_of_copies(dirs: BTreeSet<&Path>) {
    let names: Vec<_> = dirs.into_iter().map(|dir| dir.display().to_string()).collect();
    if !names.is_empty() {
        tracing::warn!(
            "Starting from a copy of a running or crashed node in {}: records and metadata that \
             were written during or after the copy are missing, and do not count as corruption. \
             Every segment is verified",
            names.join(", ")
        );
    }
}

/// The only controller of a cluster that has no metadata begins an empty cluster. Where partitions lie
/// in its log directories, there was one before.
pub(crate) fn check_metadata_is_there(
    dirs: &Directories,
    voters: &[Voter],
    config: &ServerConfig,
) -> Result<(), NodeError> {
    let is_alone = matches!(voters, [voter] if voter.id == config.node_id);
    if dirs.has_metadata || !config.roles.controller || !is_alone {
        return Ok(());
    }
    let partitions = dirs.partitions();
    if partitions == 0 {
        return Ok(());
    }
    Err(NodeError::NoMetadata { log: config.metadata_log_dir.join(METADATA_LOG), partitions })
}

/// Directories that were formatted without an id get one, and their file is rewritten.
fn complete_ids(
    identity: &Identity,
    config: &ServerConfig,
    fs: &dyn Fs,
    clock: &dyn Clock,
    entropy: &dyn Entropy,
) -> Result<BTreeMap<PathBuf, Uuid>, NodeError> {
    let mut ids = BTreeMap::new();
    for (path, id) in &identity.directory_ids {
        let id = match id {
            Some(id) => *id,
            None => {
                let id = directory_id(entropy);
                let file = MetaProperties::new(&identity.cluster_id, config.node_id, id);
                let text = file.text(clock.now().wall_ms);
                fs.write_atomic(&path.join(META_PROPERTIES), text.as_bytes())
                    .map_err(|e| NodeError::Io(path.join(META_PROPERTIES), e))?;
                id
            }
        };
        ids.insert(path.clone(), id);
    }
    Ok(ids)
}

/// The records that a new cluster begins with, from the first checkpoint, or from `bootstrap.checkpoint` where
/// an older version formatted the directory; without either, the newest metadata version and what belongs to
/// it (`BootstrapDirectory.java`). A feature is never
/// finalized above what this build supports. `kraft.version` is 1 where the voters are recorded.
pub(crate) fn bootstrap_records(
    fs: &dyn Fs,
    metadata_dir: &Path,
    dynamic_voters: bool,
) -> Result<Vec<Record>, NodeError> {
    let mut path = metadata_dir.join(BOOTSTRAP_CHECKPOINT);
    let mut file = read_bootstrap(fs, &path)?;
    if file.is_none() {
        path = metadata_dir.join(METADATA_LOG).join(FIRST_CHECKPOINT);
        file = read_bootstrap(fs, &path)?.filter(|file| !file.features.is_empty());
    }
    let (levels, users) = file.map_or_else(
        || {
            let newest = features::METADATA_VERSION_MAX;
            let rest = features::FEATURES.iter();
            let rest = rest.map(|f| (f.name.to_owned(), f.bootstrap_level(newest)));
            let first = std::iter::once((features::METADATA_VERSION.to_owned(), newest));
            (first.chain(rest).collect(), Vec::new())
        },
        |file| (file.features, file.users),
    );
    let supported: BTreeMap<_, _> = features::supported().collect();
    let records = levels.into_iter().filter_map(|(name, level)| {
        let range = supported.get(name.as_str())?;
        let level = level.min(range.max);
        let kept = level > 0 && name != features::KRAFT_VERSION;
        kept.then(|| Record::FeatureLevel { name: name.into(), level })
    });
    let kraft = Record::FeatureLevel { name: features::KRAFT_VERSION.into(), level: 1 };
    let mut records: Vec<_> = records.chain(dynamic_voters.then_some(kraft)).collect();
    if !users.is_empty() {
        let level = features::RECORDS_VERSION_SECURITY;
        records.push(Record::FeatureLevel { name: features::RECORDS_VERSION.into(), level });
    }
    for user in users {
        records.push(credential(user).ok_or_else(|| {
            NodeError::Bootstrap(format!(
                "{}: a SCRAM credential has an unknown mechanism",
                path.display()
            ))
        })?);
    }
    Ok(records)
}

fn credential(user: ScramUser) -> Option<Record> {
    let mechanism = ScramMechanism::from_code(user.mechanism.into())?;
    let credential = ScramCredential {
        salt: user.salt,
        stored_key: user.stored_key,
        server_key: user.server_key,
        iterations: u32::try_from(user.iterations).ok()?,
    };
    let (user, credential) = (user.name.into(), Arc::new(credential));
    Some(Record::ScramCredential { user, mechanism, credential })
}

/// The voters that formatting wrote into the first checkpoint of the metadata log; none if the node
/// waits to be added, or only follows.
pub(crate) fn written_voters(fs: &dyn Fs, metadata_dir: &Path) -> Result<Vec<Voter>, NodeError> {
    let path = metadata_dir.join(METADATA_LOG).join(FIRST_CHECKPOINT);
    let voter =
        |v: DynamicVoter| Voter { id: v.id, directory_id: v.directory, host: v.host, port: v.port };
    let file = read_bootstrap(fs, &path)?.unwrap_or_default();
    Ok(file.voters.into_iter().map(voter).collect())
}

/// What a file of formatting says; `None` if it is not there.
fn read_bootstrap(fs: &dyn Fs, path: &Path) -> Result<Option<BootstrapFile>, NodeError> {
    let bytes = read_if_there(fs, path, BOOTSTRAP_BYTES_MAX)
        .map_err(|e| NodeError::Io(path.to_owned(), e))?;
    let read = bytes.map(|bytes| BootstrapFile::decode(&bytes)).transpose();
    read.map_err(|e| NodeError::Bootstrap(format!("{}: {e}", path.display())))
}

fn directory_id(entropy: &dyn Entropy) -> Uuid {
    loop {
        let mut bytes = [0; 16];
        entropy.fill(&mut bytes);
        if let Some(id) = Uuid::directory_from(bytes) {
            return id;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{record::bootstrap::encode_first, testing::fs::SimFs};

    /// The metadata version that a cluster begins with whose directory has these files.
    fn begins_with(files: &[(&str, Vec<u8>)]) -> i16 {
        let (fs, dir) = (SimFs::new(1), Path::new("/d"));
        fs.create_dir_all(&dir.join(METADATA_LOG)).unwrap();
        for (name, content) in files {
            fs.write_atomic(&dir.join(name), content).unwrap();
        }
        let records = bootstrap_records(&fs, dir, true).unwrap();
        let level = records.iter().find_map(|record| match record {
            Record::FeatureLevel { name, level } if **name == *features::METADATA_VERSION => {
                Some(*level)
            }
            _ => None,
        });
        level.unwrap()
    }

    #[test]
    fn a_cluster_begins_with_what_its_directory_was_formatted_with() {
        let first = format!("{METADATA_LOG}/{FIRST_CHECKPOINT}");
        let levels = |level| [(features::METADATA_VERSION.to_owned(), level)];
        let voters = || encode_first(&[], &[], Some((1, &[])), 5);
        assert_eq!(begins_with(&[(&first, encode_first(&levels(27), &[], None, 5))]), 27);
        let older = (BOOTSTRAP_CHECKPOINT, encode_first(&levels(25), &[], None, 5));
        assert_eq!(begins_with(&[(&first, voters()), older]), 25);
        assert_eq!(begins_with(&[(&first, voters())]), features::METADATA_VERSION_MAX);
    }
}
