//! The exchange of one system's metadata for the other's in the directories of a stopped node. Each step is
//! a rename or an atomic write and may be done twice, so that a run that was killed goes on where it was.
//!
//! `takeover.json` in the metadata directory says how far it is. As long as it is not done, every
//! `meta.properties` has a version that neither system knows: no node starts, and no container image
//! reformats the directory. Neither system looks at the files that are kept here: they end in
//! `.kafka` or `.vltava`.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use crate::{
    base::{LeaderEpoch, Offset, ports::Fs},
    config::{
        load::properties,
        meta_properties::{
            META_PROPERTIES, META_PROPERTIES_BYTES_MAX, METADATA_LOG, MetaProperties,
        },
    },
    log::integrity::MANIFEST,
    quorum::{QuorumError, has_metadata},
};

/// The file that says how far an exchange is.
pub(crate) const LEDGER: &str = "takeover.json";
/// The true `meta.properties` while an exchange is under way.
const KEPT_PROPERTIES: &str = "meta.properties.takeover";
/// `meta.properties` as it was when the cluster had ZooKeeper.
const ZOOKEEPER_PROPERTIES: &str = "meta.properties.zookeeper";
/// The directory within the metadata log's where the new metadata is made.
const NEXT: &str = "next";
const SMALL_BYTES_MAX: u64 = 64 * 1024;

/// Which system the directories are for when the exchange is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    /// `takeover run`.
    ToVltava,
    /// `takeover rollback`.
    ToKafka,
}

impl Direction {
    /// The command that goes this way.
    #[must_use]
    pub(crate) const fn command(self) -> &'static str {
        match self {
            Self::ToVltava => "run",
            Self::ToKafka => "rollback",
        }
    }

    /// What the files of the other system end with while they are kept.
    const fn old_suffix(self) -> &'static str {
        match self {
            Self::ToVltava => ".kafka",
            Self::ToKafka => ".vltava",
        }
    }

    const fn back(self) -> Self {
        match self {
            Self::ToVltava => Self::ToKafka,
            Self::ToKafka => Self::ToVltava,
        }
    }
}

/// How far an exchange is; each phase names what is to be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Close the directories.
    Close,
    /// Keep the old metadata under other names.
    Keep,
    /// Put the new metadata in its place.
    Place,
    /// Open the directories.
    Open,
    /// Nothing.
    Done,
}

impl Phase {
    const ALL: [(Self, &'static str); 5] = [
        (Self::Close, "close"),
        (Self::Keep, "keep"),
        (Self::Place, "place"),
        (Self::Open, "open"),
        (Self::Done, "done"),
    ];
}

/// What `takeover.json` says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ledger {
    /// Where the exchange leads.
    pub way: Direction,
    phase: Phase,
    /// The metadata that was kept before comes back as it was; else what was rebuilt.
    restores: bool,
    /// Where the new metadata begins: after all offsets that either system used.
    pub offset: Offset,
    /// An epoch after all that either system used.
    pub epoch: LeaderEpoch,
    /// Features that Kafka had and Vltava has not, with their levels.
    pub lowered: BTreeMap<String, i16>,
    /// When the exchange began, in milliseconds since the Unix epoch.
    pub(super) time_ms: Option<i64>,
    /// For a `meta.properties` of before Kafka 2.4, which has none.
    pub(super) cluster_id: Option<String>,
}

impl Ledger {
    /// An exchange that begins: `next` is made.
    #[must_use]
    pub(crate) const fn begin(
        way: Direction,
        restores: bool,
        (offset, epoch): (Offset, LeaderEpoch),
        lowered: BTreeMap<String, i16>,
    ) -> Self {
        Self {
            way,
            phase: Phase::Close,
            restores,
            offset,
            epoch,
            lowered,
            time_ms: None,
            cluster_id: None,
        }
    }

    /// Whether nothing of it is left to do.
    #[must_use]
    pub(crate) fn is_done(&self) -> bool {
        self.phase == Phase::Done
    }

    fn text(&self) -> String {
        let phase = Phase::ALL.iter().find(|(phase, _)| *phase == self.phase).map(|(_, name)| name);
        let text = json!({
            "version": 1, "command": self.way.command(), "phase": phase, "restores": self.restores,
            "offset": self.offset, "epoch": self.epoch, "lowered": self.lowered,
            "timeMs": self.time_ms, "clusterId": self.cluster_id,
        });
        format!("{text:#}\n")
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let all: Value = serde_json::from_slice(text).ok()?;
        let word = |key: &str| all.get(key)?.as_str();
        let number = |key: &str| all.get(key)?.as_i64();
        let lowered = all.get("lowered")?.as_object()?.iter();
        Some(Self {
            way: [Direction::ToVltava, Direction::ToKafka]
                .into_iter()
                .find(|way| Some(way.command()) == word("command"))?,
            phase: Phase::ALL.iter().find(|(_, name)| Some(*name) == word("phase"))?.0,
            restores: all.get("restores")?.as_bool()?,
            time_ms: number("timeMs"),
            cluster_id: word("clusterId").map(str::to_owned),
            offset: number("offset")?,
            epoch: number("epoch")?.try_into().ok()?,
            lowered: lowered
                .map(|(name, level)| Some((name.clone(), level.as_i64()?.try_into().ok()?)))
                .collect::<Option<_>>()
                .filter(|_| number("version") == Some(1))?,
        })
    }
}

/// The directories of a stopped node.
#[derive(Debug)]
pub(crate) struct Swap<'a> {
    /// The file system.
    pub fs: &'a dyn Fs,
    /// All directories of the node.
    pub dirs: &'a [PathBuf],
    /// The one of them with the metadata log.
    pub metadata_dir: &'a Path,
}

/// `meta.properties` of `dir` as it is, or was before an exchange closed the directory.
///
/// # Errors
/// It cannot be read.
pub(crate) fn meta_properties(fs: &dyn Fs, path: &Path) -> io::Result<Option<Vec<u8>>> {
    for path in [&path.with_file_name(KEPT_PROPERTIES), path] {
        match fs.read(path, META_PROPERTIES_BYTES_MAX) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            found => return found.map(Some),
        }
    }
    Ok(None)
}

/// `text` of a `meta.properties` as a node without ZooKeeper has it. A file without a cluster id
/// gets `cluster_id`.
pub(super) fn upgraded(cluster_id: Option<&str>, text: Vec<u8>) -> Vec<u8> {
    match MetaProperties::parse(&properties::decode(&text)) {
        Ok(meta) if meta.version == 0 => {
            let cluster_id = meta.cluster_id.or_else(|| cluster_id.map(str::to_owned));
            let meta = MetaProperties { version: 1, cluster_id, ..meta }.text(0);
            let lines = meta.lines().filter(|line| !line.starts_with('#'));
            lines.flat_map(|line| [line, "\n"]).collect::<String>().into_bytes()
        }
        _ => text,
    }
}

/// What the last exchange in `metadata_dir` left.
///
/// # Errors
/// `takeover.json` cannot be read, or is none of ours.
pub(crate) fn ledger(fs: &dyn Fs, metadata_dir: &Path) -> io::Result<Option<Ledger>> {
    let text = match fs.read(&metadata_dir.join(LEDGER), SMALL_BYTES_MAX) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text?,
    };
    let parsed = Ledger::parse(&text);
    parsed.map(Some).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is corrupt"))
}

/// Gives the metadata that Apache Kafka's broker left in `metadata_dir` the names under which neither system
/// looks at it.
///
/// # Errors
/// The disk.
pub(crate) fn put_aside(fs: &dyn Fs, metadata_dir: &Path) -> io::Result<()> {
    match has_metadata(fs, metadata_dir) {
        Err(QuorumError::Foreign(_)) => {
            let swap = Swap { fs, metadata_dir, dirs: &[] };
            swap.drop_older(Direction::ToVltava.old_suffix())?;
            swap.keep(Direction::ToVltava.old_suffix())
        }
        _ => Ok(()),
    }
}

impl Swap<'_> {
    fn partition_dir(&self) -> PathBuf {
        self.metadata_dir.join(METADATA_LOG)
    }

    /// A fresh directory, into which the new `__cluster_metadata-0` is to be written.
    ///
    /// # Errors
    /// The disk.
    pub(crate) fn make_next(&self) -> io::Result<PathBuf> {
        let next = self.partition_dir().join(NEXT);
        self.fs.remove_dir_all(&next)?;
        self.fs.create_dir_all(&next.join(METADATA_LOG))?;
        self.fs.sync_dir(&next)?;
        self.fs.sync_dir(&self.partition_dir())?;
        self.fs.sync_dir(self.metadata_dir)?;
        Ok(next)
    }

    /// Whether the metadata of before the last exchange is still kept.
    ///
    /// # Errors
    /// The disk.
    pub(crate) fn keeps(&self, way: Direction) -> io::Result<bool> {
        let suffix = way.back().old_suffix();
        Ok(self.fs.read_dir(&self.partition_dir())?.iter().any(|e| e.name.ends_with(suffix)))
    }

    /// Does all that is left of an exchange.
    ///
    /// # Errors
    /// The disk. It can go on later.
    pub(crate) fn go_on(&self, ledger: &mut Ledger) -> io::Result<()> {
        while !ledger.is_done() {
            self.write(ledger)?;
            ledger.phase = match ledger.phase {
                Phase::Close => {
                    self.drop_older(ledger.way.old_suffix())?;
                    self.dirs
                        .iter()
                        .try_for_each(|dir| self.close(dir, ledger.cluster_id.as_deref()))?;
                    Phase::Keep
                }
                Phase::Keep => {
                    self.keep(ledger.way.old_suffix())?;
                    Phase::Place
                }
                Phase::Place => {
                    self.place(ledger)?;
                    Phase::Open
                }
                Phase::Open | Phase::Done => {
                    // The metadata directory last: it has the ledger.
                    let (others, own): (Vec<_>, Vec<_>) =
                        self.dirs.iter().partition(|dir| *dir != self.metadata_dir);
                    others.into_iter().chain(own).try_for_each(|dir| self.open(dir))?;
                    Phase::Done
                }
            };
        }
        self.write(ledger)
    }

    fn write(&self, ledger: &Ledger) -> io::Result<()> {
        self.fs.write_atomic(&self.metadata_dir.join(LEDGER), ledger.text().as_bytes())
    }

    /// Removes what an earlier exchange of the same way kept: the system has gone on since.
    fn drop_older(&self, suffix: &str) -> io::Result<()> {
        for entry in
            self.fs.read_dir(&self.partition_dir())?.iter().filter(|e| e.name.ends_with(suffix))
        {
            self.fs.remove_file(&self.partition_dir().join(&entry.name))?;
        }
        Ok(())
    }

    /// Lets no node start on `dir`.
    fn close(&self, dir: &Path, cluster_id: Option<&str>) -> io::Result<()> {
        // Kafka does not update it, and a stale one would report what Kafka deleted as lost.
        self.fs.remove_file(&dir.join(MANIFEST))?;
        let path = dir.join(META_PROPERTIES);
        let Some(text) = meta_properties(self.fs, &path)? else { return Ok(()) };
        let upgraded = upgraded(cluster_id, text.clone());
        if upgraded != text {
            self.fs.write_atomic(&dir.join(ZOOKEEPER_PROPERTIES), &text)?;
        }
        self.fs.write_atomic(&dir.join(KEPT_PROPERTIES), &upgraded)?;
        let text = String::from_utf8_lossy(&text);
        let others = text.lines().filter(|l| !l.trim_start().starts_with("version"));
        let others: String = others.map(|line| format!("{line}\n")).collect();
        self.fs.write_atomic(&path, format!("{others}version=1000\n").as_bytes())
    }

    fn open(&self, dir: &Path) -> io::Result<()> {
        let kept = dir.join(KEPT_PROPERTIES);
        if self.fs.stat(&kept)?.is_some() {
            self.fs.rename(&kept, &dir.join(META_PROPERTIES))?;
            self.fs.sync_dir(dir)?;
        }
        Ok(())
    }

    /// Gives the old metadata other names.
    fn keep(&self, suffix: &str) -> io::Result<()> {
        let partition_dir = self.partition_dir();
        let is_kept = |name: &str| {
            [Direction::ToVltava, Direction::ToKafka]
                .iter()
                .any(|way| name.ends_with(way.old_suffix()))
        };
        for entry in
            self.fs.read_dir(&partition_dir)?.iter().filter(|e| !e.is_dir && !is_kept(&e.name))
        {
            let to = partition_dir.join(format!("{}{suffix}", entry.name));
            self.fs.rename(&partition_dir.join(&entry.name), &to)?;
        }
        self.fs.sync_dir(&partition_dir)
    }

    /// Gives the new metadata its names.
    fn place(&self, ledger: &Ledger) -> io::Result<()> {
        let partition_dir = self.partition_dir();
        if ledger.restores {
            let suffix = ledger.way.back().old_suffix();
            for entry in self.fs.read_dir(&partition_dir)? {
                if let Some(name) = entry.name.strip_suffix(suffix) {
                    self.fs.rename(&partition_dir.join(&entry.name), &partition_dir.join(name))?;
                }
            }
            return self.fs.sync_dir(&partition_dir);
        }
        let next = partition_dir.join(NEXT);
        let made = next.join(METADATA_LOG);
        if self.fs.stat(&made)?.is_some() {
            for entry in self.fs.read_dir(&made)? {
                self.fs.rename(&made.join(&entry.name), &partition_dir.join(&entry.name))?;
            }
            self.fs.sync_dir(&partition_dir)?;
        }
        self.fs.remove_dir_all(&next)
    }
}
