//! The metadata of other controllers, as `plan --output` writes it, and which metadata counts.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{
    exchange::{Plan, StoppedNode, TakeoverError, at, refused},
    kafka::{
        log::{self, KafkaMetadata},
        snapshot::{self, SnapshotId, version_of},
    },
    plan::{Findings, Weight},
};
use crate::{base::NodeId, metadata::Image};

/// What the name of an exported file says: `node-ID-CLUSTER-END-EPOCH.checkpoint`. The content is a
/// snapshot of Kafka's, which has no place for the cluster id.
struct Name<'a> {
    node: NodeId,
    /// Earlier versions wrote none.
    cluster: Option<&'a str>,
    id: SnapshotId,
}

impl<'a> Name<'a> {
    fn of(path: &'a Path) -> Option<Self> {
        let (node, rest) = path.file_name()?.to_str()?.strip_prefix("node-")?.split_once('-')?;
        let (cluster, id) = rest
            .split_at_checked(rest.len().checked_sub(SnapshotId::default().file_name().len())?)?;
        Some(Self {
            node: NodeId(node.parse().ok()?),
            cluster: cluster.strip_suffix('-'),
            id: SnapshotId::of_file(id)?,
        })
    }
}

/// A cluster id can be any text.
fn in_file_name(cluster_id: &str) -> String {
    cluster_id
        .chars()
        .take(64)
        .map(|c| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' })
        .collect()
}

/// A broker that has other directories or another incarnation in two images, so that they cannot be of one
/// history. Clusters from one container image share their id.
fn contradiction(one: &Image, other: &Image) -> Option<NodeId> {
    let found = one.brokers().iter().find(|a| {
        other.brokers().get(a.id).is_some_and(|b| {
            let has_dirs = !a.log_dirs.is_empty() && !b.log_dirs.is_empty();
            (a.epoch == b.epoch && a.incarnation != b.incarnation)
                || (has_dirs && a.log_dirs.iter().all(|dir| !b.log_dirs.contains(dir)))
        })
    });
    found.map(|broker| broker.id)
}

impl StoppedNode<'_> {
    /// What was confirmed is in the newest metadata of a majority of the controllers, by Raft's rule of
    /// votes: the last epoch decides, then the length.
    pub(super) fn newest(
        &self,
        own: Option<KafkaMetadata>,
        from: &[PathBuf],
        cluster_id: &str,
        findings: &mut Findings,
    ) -> Result<KafkaMetadata, TakeoverError> {
        if let (Some(_), Some(own)) = (&self.zookeeper, &own) {
            // Every node reads the same.
            return Ok(own.clone());
        }
        let mut seen = BTreeSet::new();
        let mut all = Vec::new();
        let own_id = own.as_ref().map(|own| own.id);
        if self.config.roles.controller {
            seen.extend(own.is_some().then_some(self.config.node_id));
        }
        all.extend(own);
        for path in from {
            let wrong = |why: String| refused(format!("{}: {why}", path.display()));
            let Name { node, cluster, id } = Name::of(path)
                .ok_or_else(|| wrong("not a file name that `plan --output` writes".to_owned()))?;
            if let Some(other) = cluster.filter(|other| *other != in_file_name(cluster_id)) {
                return Err(wrong(format!(
                    "it belongs to cluster {other}, but this node belongs to {cluster_id}"
                )));
            }
            let found = log::read_snapshot(&**self.fs, id, path)?;
            if let Some(broker) = all
                .iter()
                .find_map(|known: &KafkaMetadata| contradiction(&known.image, &found.image))
            {
                return Err(wrong(format!(
                    "it belongs to another cluster with the same id, or is far out of date: the \
                     registration of broker {broker} differs. Omit this file"
                )));
            }
            if node == self.config.node_id
                && !self.is_running
                && own_id.is_some_and(|own| own > id)
                && !self.has_exchanged(id)?
            {
                return Err(wrong(
                    "this node has run since it was written. Export the metadata of all \
                     controllers again"
                        .to_owned(),
                ));
            }
            seen.insert(node);
            all.push(found);
        }
        let epoch = all.iter().map(|m| m.epoch).max().unwrap_or(0);
        let newest = all.into_iter().max_by_key(|m| m.id).unwrap_or_default();
        let voters: BTreeSet<NodeId> = match &newest.voters {
            Some(recorded) => recorded.iter().map(|v| v.id).collect(),
            None => self.config.voters.iter().map(|v| v.id).collect(),
        };
        let known = seen.intersection(&voters).count();
        if voters.is_empty() && self.config.roles.controller {
            let text = "the quorum is static (kraft.version 0): set controller.quorum.voters as \
                     Kafka had it";
            findings.add(Weight::Refuses, text);
        } else if self.is_running && voters.len() > 1 {
            let text =
                "the stopped controllers must exchange their metadata with --output and --from";
            findings.add(Weight::Changes, text);
        } else if !self.is_running && self.config.roles.controller && known <= voters.len() / 2 {
            findings.add(
                Weight::Refuses,
                format!(
                    "metadata is available from {known} of {} controllers, but a majority is \
                     required to determine what was committed: run `vltava takeover plan --output \
                     DIR` on the others, and pass the files to each with --from",
                    voters.len()
                ),
            );
        }
        Ok(KafkaMetadata { epoch, ..newest })
    }

    /// Whether the last exchange here used up the metadata `id`, so that the command is only repeated.
    fn has_exchanged(&self, id: SnapshotId) -> Result<bool, TakeoverError> {
        Ok(self.ledger()?.is_some_and(|ledger| ledger.offset >= id.end))
    }

    /// Writes the metadata of `plan` into `dir`, for the other controllers; gives the file's path.
    ///
    /// # Errors
    /// The disk.
    pub(crate) fn export(&self, plan: &Plan, dir: &Path) -> Result<PathBuf, TakeoverError> {
        if self.is_running {
            return Err(TakeoverError::Running(self.metadata_dir().to_owned()));
        }
        let found = &plan.metadata;
        let (version, records) = (version_of(&found.image), found.image.to_records());
        let content =
            snapshot::encode(found.id, records, version, found.voters.as_deref(), self.now_ms)?;
        let path = dir.join(format!(
            "node-{}-{}-{}",
            self.config.node_id,
            in_file_name(&plan.cluster_id),
            found.id.file_name()
        ));
        self.fs.create_dir_all(dir).map_err(at(dir))?;
        self.fs.write_atomic(&path, &content).map_err(at(&path))?;
        Ok(path)
    }
}
