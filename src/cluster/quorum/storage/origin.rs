//! Whose metadata a directory holds, determined from a few bytes and without a change to any file:
//! those of Apache Kafka have the same names as ours and another content. Uses `record`.

use std::{io, path::Path};

use super::{checkpoint::is_image, vote_file};
use crate::{
    base::{
        limits::BATCH_HEADER_BYTES,
        ports::{Fs, OpenMode},
    },
    quorum::{
        integrity::mark::{self, Mark},
        settings::{METADATA_DIR_NAME, QuorumError},
    },
    record::{
        BatchHeader, Records,
        batch::{BATCH_BODY_AT, check_crc},
    },
};

/// No batch of metadata is larger, of whomever (Kafka: 8 MiB).
const BATCH_BYTES_MAX: usize = 16 << 20;
/// More than a `quorum-state` has.
const VOTE_BYTES_MAX: u64 = 64 * 1024;

/// Whether `metadata_dir` holds metadata of ours; false where it holds none that can be read. To be
/// called before anything there is written, renamed or removed.
///
/// # Errors
/// `Foreign` if the metadata is Apache Kafka's, `Storage` if a file cannot be read.
pub fn has_metadata(fs: &dyn Fs, metadata_dir: &Path) -> Result<bool, QuorumError> {
    let partition_dir = metadata_dir.join(METADATA_DIR_NAME);
    let entries = match fs.read_dir(&partition_dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries
            .map_err(|source| QuorumError::Storage { path: partition_dir.clone(), source })?,
    };
    let mut ours = false;
    for entry in entries.iter().filter(|e| !e.is_dir && e.len > 0) {
        let path = partition_dir.join(&entry.name);
        let foreign = if entry.name == vote_file::FILE_NAME {
            fs.read(&path, VOTE_BYTES_MAX).map(|text| is_kafkas_vote(&text).then_some(true))
        } else if entry.name == mark::FILE_NAME {
            Mark::read(fs, &partition_dir).map(|mark| mark.and_then(|m| m.flushed).map(|_| false))
        } else if entry.name.ends_with(".log") || is_image(&entry.name) {
            first_batch(fs, &path).map(|batch| batch.and_then(|b| is_kafkas(&b)))
        } else {
            continue;
        };
        match foreign {
            Ok(Some(true)) => return Err(QuorumError::Foreign(path)),
            Ok(Some(false)) => ours = true,
            Ok(None) => {}
            Err(source) => return Err(QuorumError::Storage { path, source }),
        }
    }
    Ok(ours)
}

/// The first batch of a file, if it is whole.
fn first_batch(fs: &dyn Fs, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = fs.open(path, OpenMode::Read)?;
    let len = file.len()?;
    let mut bytes = vec![0; BATCH_HEADER_BYTES];
    if len < bytes.len() as u64 {
        return Ok(None);
    }
    file.read_exact_at(&mut bytes, 0)?;
    let Ok(header) = BatchHeader::read(&bytes) else { return Ok(None) };
    if header.size > BATCH_BYTES_MAX || header.size as u64 > len {
        return Ok(None);
    }
    bytes.resize(header.size, 0);
    file.read_exact_at(&mut bytes, 0)?;
    Ok(check_crc(&header, &bytes).is_ok().then_some(bytes))
}

/// Whether Kafka wrote the batch, and not we. Its data records have no key, ours one of 5 bytes; the
/// values of its control records begin with a version of 16 bits, ours are empty, or messages in
/// which no field has the number 0.
fn is_kafkas(batch: &[u8]) -> Option<bool> {
    let header = BatchHeader::read(batch).ok()?;
    let record = Records::new(batch.get(BATCH_BODY_AT..)?, header.records_count).next()?.ok()?;
    Some(match header.is_control() {
        true => record.value.is_some_and(|v| v.first() == Some(&0)),
        false => !matches!(record.key, Some([0, _, _, _, _])),
    })
}

/// Whether the `quorum-state` is one that only Kafka writes: of version 0 (`kraft.version` 0), or
/// with the directory it voted for, or from a follower that knows a leader whom it did not vote for.
fn is_kafkas_vote(text: &[u8]) -> bool {
    let text: String =
        String::from_utf8_lossy(text).chars().filter(|c| !c.is_whitespace()).collect();
    if text.contains(vote_file::CHECKSUM) || !text.ends_with('}') {
        // A flipped bit or a truncation must not make ours look like Kafka's.
        return false;
    }
    let value = |key: &str| {
        let (_, rest) = text.split_once(&format!("\"{key}\":"))?;
        rest.split([',', '}']).next()
    };
    let nobody = |id: Option<&str>| id.is_none_or(|id| id == "-1");
    value("currentVoters").is_some()
        || value("votedDirectoryId").is_some_and(|id| id != "\"AAAAAAAAAAAAAAAAAAAAAA\"")
        || (!nobody(value("leaderId")) && nobody(value("votedId")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use openraft::{EntryPayload, entry::RaftEntry as _};

    use super::*;
    use crate::{
        base::NodeId,
        os::OsFs,
        quorum::{
            entry,
            storage::vote_file::VoteFile,
            types::{self, Entry, Vote},
        },
        record::{BatchBuilder, ControlType, control::control_batch},
    };

    const LOG: &str = "00000000000000000000.log";
    const SNAPSHOT: &str = "00000000000000000512-0000000003.checkpoint";
    const FIRST: &str = "00000000000000000000-0000000000.checkpoint";

    fn look(files: &[(&str, &[u8])]) -> Result<bool, String> {
        let tmp = tempfile::tempdir().unwrap();
        let partition_dir = tmp.path().join(METADATA_DIR_NAME);
        OsFs.create_dir_all(&partition_dir).unwrap();
        for (name, content) in files {
            OsFs.write_atomic(&partition_dir.join(name), content).unwrap();
        }
        has_metadata(&OsFs, tmp.path()).map_err(|e| match e {
            QuorumError::Foreign(path) => path.file_name().unwrap().to_str().unwrap().to_owned(),
            other => panic!("{other}"),
        })
    }

    /// A data batch as Kafka's controller appends it: several records, none with a key.
    fn topics() -> Bytes {
        let mut builder = BatchBuilder::default().base_offset(700).leader_epoch(3);
        for value in [&b"\x01\x02\x00\x02t"[..], b"\x01\x03\x00\x00"] {
            builder.append(5, None, Some(value), &[]).unwrap();
        }
        builder.finish()
    }

    #[test]
    fn kafkas_files_are_told_from_ours() {
        let leader = [&[0, 0, 0, 0, 0, 1][..], &[2, 0, 0, 0, 1, 0, 2, 0, 0, 0, 1, 0, 0]].concat();
        let leader = control_batch(ControlType::LeaderChange, &leader, 0, 1, 5);
        let newer = control_batch(ControlType::LeaderChange, &[0, 1, 0, 0, 0, 1], 0, 1, 5);
        let header = control_batch(ControlType::SnapshotHeader, &[0; 11], 0, 3, 5);
        for (name, content) in
            [(LOG, &leader), (LOG, &newer), (LOG, &topics()), (SNAPSHOT, &header)]
        {
            assert_eq!(look(&[(name, content)]), Err(name.to_owned()));
        }
        // Formatting writes the same first checkpoint for both.
        assert_eq!(look(&[(FIRST, &header)]), Ok(false));
        assert_eq!(look(&[(LOG, b""), (SNAPSHOT, b"torn")]), Ok(false));
        assert_eq!(look(&[]), Ok(false));
        let blank = Entry::new(types::log_id(1, 0), EntryPayload::Blank);
        assert_eq!(look(&[(LOG, &entry::encode(&blank).unwrap())]), Ok(true));
    }

    #[test]
    fn a_vote_tells_as_well() {
        for text in [
            r#"{"clusterId":"","leaderId":1,"leaderEpoch":2,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#,
            r#"{"leaderId":1,"leaderEpoch":2,"votedId":1,"votedDirectoryId":"MvDxzVmcRsaTz33bUuRU6A","data_version":1}"#,
            r#"{"leaderId":3,"leaderEpoch":2,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#,
        ] {
            assert_eq!(
                look(&[(vote_file::FILE_NAME, text.as_bytes())]),
                Err("quorum-state".into())
            );
        }
        let tmp = tempfile::tempdir().unwrap();
        let mut file = VoteFile::open(Arc::new(OsFs), tmp.path()).unwrap();
        for vote in [Vote::new(3, NodeId(7)), Vote::new_committed(4, NodeId(1))] {
            file.save_vote(vote).unwrap();
            let text = OsFs.read(&tmp.path().join(vote_file::FILE_NAME), 4096).unwrap();
            assert!(!is_kafkas_vote(&text), "{text:?}");
        }
    }
}
