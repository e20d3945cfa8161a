//! The metadata of a node that does not run: what it has, and how a directory begins with metadata that
//! came from elsewhere. Blocking.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use bytes::Bytes;

use super::{
    checkpoint::{CheckpointDir, Header},
    image_store::StorePlace,
    vote_file::{self, QuorumState},
};
use crate::{
    base::{
        LeaderEpoch, NodeId,
        ports::{Fs, OpenMode},
    },
    log::Scanner,
    metadata::{History, Image, Loader},
    quorum::{
        entry::{self, EntryError},
        integrity::survey::{Checkpoints, Survey},
        lineage,
        machine::fold,
        settings::{METADATA_DIR_NAME, QuorumError, Voter},
        types::{self, StoredVoters, Vote, Voters},
    },
};

/// Bytes that are read at a time.
const WINDOW: usize = 1 << 20;

/// Metadata at rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AtRest {
    /// The newest epoch that the node knows of.
    pub epoch: LeaderEpoch,
    /// All metadata, as of the last entry of the node's log.
    pub image: Arc<Image>,
    /// The controllers.
    pub voters: Vec<Voter>,
}

/// Reads the metadata in `metadata_dir` without a change to it.
///
/// # Errors
/// `Storage`, or `Corrupt` if the log does not go on from the checkpoint.
pub fn read_at_rest(fs: &Arc<dyn Fs>, metadata_dir: &Path) -> Result<AtRest, QuorumError> {
    let partition_dir = metadata_dir.join(METADATA_DIR_NAME);
    let storage = |source| QuorumError::Storage { path: partition_dir.clone(), source };
    let survey = Survey::take(fs, &partition_dir, Checkpoints::Newest).map_err(storage)?;
    if survey.lost.is_some() {
        return Err(survey.loss_error());
    }
    if survey.state.owed.and_then(types::log_id_at) > survey.reached {
        let what =
            "it lacks entries that it previously had: start this controller with the others first";
        return Err(QuorumError::Corrupt(what.to_owned()));
    }
    replay(fs, &partition_dir, survey)
}

/// What is left of a node's metadata.
#[derive(Debug, Clone)]
pub struct Salvage {
    /// The newest that can be read; its image is empty if there is none.
    pub metadata: AtRest,
    /// The history that the node belongs to.
    pub history: Option<History>,
    /// What is corrupt or missing.
    pub findings: Vec<String>,
}

/// Reads what can still be read in `metadata_dir`, of a controller or a broker. Of a controller
/// that includes entries that were not committed.
///
/// # Errors
/// `Storage`.
pub fn salvage(fs: &Arc<dyn Fs>, metadata_dir: &Path) -> Result<Salvage, QuorumError> {
    let partition_dir = metadata_dir.join(METADATA_DIR_NAME);
    let storage = |source| QuorumError::Storage { path: partition_dir.clone(), source };
    let survey = Survey::take(fs, &partition_dir, Checkpoints::Newest).map_err(storage)?;
    let mut findings: Vec<_> = survey.findings.iter().map(ToString::to_string).collect();
    let mut metadata = replay(fs, &partition_dir, survey)?;
    let place = StorePlace::new(Arc::clone(fs), &partition_dir);
    match place.verify() {
        Some(finding) => findings.push(finding.to_string()),
        None => {
            let stored = place.load().map_err(storage)?.map(|(.., image)| image);
            if let Some(image) = stored.filter(|i| i.position > metadata.image.position) {
                metadata.epoch = metadata.epoch.max(image.position.epoch);
                metadata.image = Arc::new(image);
            }
        }
    }
    let history = lineage::read(&**fs, &partition_dir).map_err(storage)?;
    Ok(Salvage { history: history.or_else(|| History::of(&metadata.image)), metadata, findings })
}

fn replay(fs: &Arc<dyn Fs>, partition_dir: &Path, survey: Survey) -> Result<AtRest, QuorumError> {
    let storage = |source| QuorumError::Storage { path: partition_dir.to_owned(), source };
    let (header, image) =
        survey.checkpoint.map_or_else(Default::default, |(_, header, image)| (header, image));
    let (mut loader, mut voters) = (Loader::new(Arc::new(image)), header.voters);
    let invalid = |e: EntryError| storage(io::Error::new(io::ErrorKind::InvalidData, e));
    for piece in survey.pieces {
        let file = fs.open(&piece.path, OpenMode::Read).map_err(storage)?;
        let mut scanner = Scanner::new(file, piece.bytes.start, piece.bytes.end, WINDOW);
        while let Some(next) = scanner.next_batch().map_err(storage)? {
            let (at, header) = next.map_err(|e| invalid(e.into()))?;
            if header.base_offset > loader.image().position.offset {
                let batch = scanner.body(at, &header).map_err(storage)?;
                let entry = entry::decode(&Bytes::copy_from_slice(batch)).map_err(invalid)?;
                fold(&mut loader, &mut voters, entry).map_err(storage)?;
            }
        }
    }
    let image = Arc::clone(loader.image());
    let members = voters.membership();
    let voter = |id: NodeId| members.get_node(&id).map(|node| types::voter(id, node));
    let epoch = survey.state.epoch().max(survey.mark.epoch).max(image.position.epoch);
    Ok(AtRest { epoch, image, voters: members.voter_ids().filter_map(voter).collect() })
}

/// Lets the metadata of the controller `node` in `metadata_dir`, where there is none, begin with `begin`.
///
/// # Errors
/// `Storage`.
pub fn begin_with(
    fs: &Arc<dyn Fs>,
    metadata_dir: &Path,
    node: NodeId,
    begin: &AtRest,
    now_ms: i64,
) -> Result<(), QuorumError> {
    let partition_dir = metadata_dir.join(METADATA_DIR_NAME);
    let storage = |source| QuorumError::Storage { path: partition_dir.clone(), source };
    let position = begin.image.position;
    let last_log_id = types::log_id_at(position);
    let nodes: BTreeMap<_, _> = begin.voters.iter().map(|v| (v.id, types::peer(v))).collect();
    let voters = Voters::new(vec![nodes.keys().copied().collect()], nodes)
        .map_err(|e| QuorumError::Settings(e.to_string()))?;
    let header = Header { last_log_id, voters: StoredVoters::new(last_log_id, voters) };
    fs.create_dir_all(&partition_dir).map_err(storage)?;
    let written =
        CheckpointDir::new(Arc::clone(fs), &partition_dir).write(&header, &begin.image, now_ms);
    written.map_err(|e| storage(e.into()))?;
    let state = QuorumState {
        vote: Some(Vote::new(begin.epoch, node)),
        purged: Some(position),
        ..QuorumState::default()
    };
    let path = partition_dir.join(vote_file::FILE_NAME);
    fs.write_atomic(&path, state.encode().as_bytes()).map_err(storage)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        base::Uuid,
        metadata::{Position, Record, loader::image_of},
        os::OsFs,
    };

    #[test]
    fn what_begins_a_directory_is_read_from_it() {
        let tmp = tempfile::tempdir().unwrap();
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let records = [Record::Topic { name: "t".into(), id: Uuid([7; 16]) }];
        let position = Position { offset: 5000, epoch: 12 };
        let (host, port) = ("localhost".to_owned(), 9093);
        let begin = AtRest {
            epoch: 14,
            image: Arc::new(image_of(position, records).unwrap()),
            voters: vec![Voter { id: NodeId(1), directory_id: Uuid::ZERO, host, port }],
        };
        begin_with(&fs, tmp.path(), NodeId(1), &begin, 0).unwrap();
        assert_eq!(read_at_rest(&fs, tmp.path()).unwrap(), begin);
    }
}
