//! What one stopped node has, and the file that carries it to the controllers: a line with the
//! format and a checksum, then a line of JSON.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

use super::{
    at,
    replicas::{self, Replica},
};
use crate::{
    base::{LeaderEpoch, Uuid, ports::Fs},
    config::{
        ServerConfig,
        meta_properties::{Ensemble, META_PROPERTIES_BYTES_MAX},
    },
    metadata::{
        Image, Position,
        loader::image_of,
        record::{decode_batch, encode_batch},
    },
    node::identity,
    os::limits,
    quorum::salvage,
    record::batch::crc32c,
    takeover,
    tools::args::read_text,
};

const FORMAT: &str = "vltava-survey-1";
const SUFFIX: &str = ".survey";
/// Ten times that of a node with a million replicas.
const FILE_BYTES_MAX: u64 = 4 << 30;
/// Each internal topic, with the key that has its partition count.
const INTERNAL: [(&str, &str); 3] = [
    ("__consumer_offsets", "offsets.topic.num.partitions"),
    ("__transaction_state", "transaction.state.log.num.partitions"),
    ("__share_group_state", "share.coordinator.state.topic.num.partitions"),
];

/// A controller's id, host and port.
pub(super) type Address = (i32, String, u16);

/// A controller as its configuration describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Controller {
    /// The id of its metadata directory.
    pub(super) directory: [u8; 16],
    pub(super) listener: String,
    pub(super) host: String,
    pub(super) port: u16,
    /// `controller.quorum.voters`.
    pub(super) static_voters: Vec<Address>,
}

/// See the file's header.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Survey {
    pub(super) node: i32,
    pub(super) cluster_id: String,
    pub(super) taken_ms: i64,
    pub(super) controller: Option<Controller>,
    /// Empty unless it is a broker.
    pub(super) log_dirs: Vec<[u8; 16]>,
    pub(super) replicas: Vec<Replica>,
    pub(super) internal_partitions: BTreeMap<String, i32>,
    /// The recoveries and the newest quorum epoch that it has seen.
    pub(super) generation: u32,
    pub(super) epoch: LeaderEpoch,
    /// The voters in its metadata.
    pub(super) voters: Vec<Address>,
    /// The epoch and offset of its metadata.
    pub(super) position: (LeaderEpoch, i64),
    /// The records of that, in Base64.
    pub(super) records: String,
    #[serde(default)]
    pub(super) bucket: super::bucket::Seen,
    /// What could not be read.
    pub(super) findings: Vec<String>,
}

impl Survey {
    /// Surveys the node of `config`, which must not run.
    pub(crate) fn take(
        fs: &Arc<dyn Fs>,
        config: &ServerConfig,
        now_ms: i64,
    ) -> Result<Self, String> {
        let (dir, node) = (&config.metadata_log_dir, config.node_id);
        takeover::has_metadata(&**fs, config).map_err(|e| e.to_string())?;
        let read = |path: &Path| identity::read_if_there(&**fs, path, META_PROPERTIES_BYTES_MAX);
        let ids = Ensemble::read(config.all_directories(), dir, read).identity(node, |_| false);
        let ids = ids.map_err(|e| {
            format!(
                "{e}. Mount this node's disks. If they are lost, run `vltava storage format` with \
                 the cluster's id first"
            )
        })?;
        let id_of = |path: &PathBuf| ids.directory_ids.get(path).map(|id| id.unwrap_or_default());
        let found = salvage(fs, dir).map_err(|e| e.to_string())?;
        let offline = ids.offline.iter().map(|(dir, why)| format!("{}: {why}", dir.display()));
        let mut survey = Self {
            node: node.0,
            cluster_id: ids.cluster_id.clone(),
            taken_ms: now_ms,
            controller: controller(config, id_of(dir).unwrap_or_default()),
            internal_partitions: INTERNAL
                .map(|(t, key)| (t.to_owned(), config.layers.get(key)))
                .into(),
            generation: found.history.map_or(0, |history| history.generation),
            epoch: found.metadata.epoch,
            voters: found.metadata.voters.into_iter().map(|v| (v.id.0, v.host, v.port)).collect(),
            findings: found.findings.into_iter().chain(offline).collect(),
            ..Self::default()
        };
        let mut image = found.metadata.image;
        if image.is_blank() && config.roles.controller {
            // If no node has any metadata, the cluster starts with what it was formatted with.
            let records = identity::bootstrap_records(&**fs, dir, config.voters.is_empty());
            let first = image_of(Position::START, records.map_err(|e| e.to_string())?);
            image = Arc::new(first.map_err(at(dir))?);
        }
        survey.set_image(&image);
        match super::bucket::look(config, &survey.cluster_id, &image) {
            Ok(seen) => survey.bucket = seen,
            Err(why) => survey.findings.push(why),
        }
        for path in config.log_dirs.iter().filter(|_| config.roles.broker) {
            let Some(id) = id_of(path) else { continue };
            survey.log_dirs.push(id.0);
            survey.replicas.extend(replicas::find(&**fs, path, id)?);
        }
        Ok(survey)
    }

    pub(super) fn set_image(&mut self, image: &Image) {
        self.position = (image.position.epoch, image.position.offset);
        self.records = STANDARD.encode(encode_batch(&image.to_records().collect::<Vec<_>>()));
    }

    pub(super) fn image(&self) -> Result<Image, String> {
        let invalid = |e: &dyn std::fmt::Display| {
            format!("the survey of node {} is invalid, or from a newer version: {e}", self.node)
        };
        let bytes = STANDARD.decode(&self.records).map_err(|e| invalid(&e))?;
        let position = Position { epoch: self.position.0, offset: self.position.1 };
        image_of(position, decode_batch(bytes).map_err(|e| invalid(&e))?).map_err(|e| invalid(&e))
    }

    /// Whether the node has not changed between the two.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        *self == Self { taken_ms: self.taken_ms, ..other.clone() }
    }

    /// Whether the node's files are the same in both, whatever the bucket has.
    pub(crate) fn has_files_of(&self, other: &Self) -> bool {
        self.matches(&Self { bucket: self.bucket.clone(), ..other.clone() })
    }

    /// The node that it is of.
    pub(crate) const fn node(&self) -> i32 {
        self.node
    }

    /// Fails if `others` are of another cluster.
    pub(crate) fn check_cluster(&self, others: &[Self]) -> Result<(), String> {
        let foreign = others.iter().find(|other| other.cluster_id != self.cluster_id);
        foreign.map_or(Ok(()), |other| {
            Err(format!(
                "the survey of node {} is of cluster {}, but node {} belongs to cluster {}. Remove \
                 the wrong survey; if a node was formatted with the wrong id, format it again",
                other.node, other.cluster_id, self.node, self.cluster_id
            ))
        })
    }

    pub(super) fn json(&self) -> String {
        // Only maps with other keys than text can fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Writes it into `dir`, and returns the file's path.
    pub(crate) fn write(&self, fs: &dyn Fs, dir: &Path) -> Result<PathBuf, String> {
        let (path, json) = (dir.join(format!("node-{}{SUFFIX}", self.node)), self.json());
        let text = format!("{FORMAT} {}\n{json}\n", crc32c(json.as_bytes()));
        fs.create_dir_all(dir).map_err(at(dir))?;
        fs.write_atomic(&path, text.as_bytes()).map_err(at(&path))?;
        Ok(path)
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (head, json) = text.trim().split_once('\n').unwrap_or_default();
        let Some(sum) = head.trim_end().strip_prefix(FORMAT) else {
            return Err(
                "it is not a survey of this version: run `vltava recover plan` again".to_owned()
            );
        };
        if sum.trim().parse() != Ok(crc32c(json.as_bytes())) {
            return Err("it is truncated or was changed: copy it again".to_owned());
        }
        serde_json::from_str(json).map_err(|e| e.to_string())
    }

    /// The surveys in `dir`, by node; none if it does not exist.
    pub(crate) fn read_all(fs: &dyn Fs, dir: &Path) -> Result<Vec<Self>, String> {
        let mut all = BTreeMap::new();
        let entries = match fs.read_dir(dir) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(at(dir))?,
        };
        // Names with a leading dot are left by editors and by copies from macOS.
        for entry in entries.iter().filter(|e| e.name.ends_with(SUFFIX) && !e.name.starts_with('.'))
        {
            let path = dir.join(&entry.name);
            let survey = Self::parse(&read_text(&path, FILE_BYTES_MAX)?).map_err(at(&path))?;
            let node = survey.node;
            if all.insert(node, survey).is_some() {
                return Err(at(&path)(format!(
                    "it is a second survey of node {node}: remove the older"
                )));
            }
        }
        Ok(all.into_values().collect())
    }
}

fn controller(config: &ServerConfig, directory: Uuid) -> Option<Controller> {
    let own = config.advertised_controller_listeners.first().filter(|_| config.roles.controller)?;
    let mut static_voters: Vec<_> =
        config.voters.iter().map(|v| (v.id.0, v.host.clone(), v.port)).collect();
    static_voters.sort();
    Some(Controller {
        directory: directory.0,
        listener: own.name.clone(),
        host: if own.host.is_empty() { limits::host_name() } else { own.host.clone() },
        port: own.port,
        static_voters,
    })
}
