//! `quorum-state`: what this member promised (its vote), and what it may have thrown away (the
//! purged end of its log). Replaced by write, sync, rename, sync of the directory. The JSON has
//! the fields of Kafka's `QuorumStateData` (version 1) and some of our own. Uses `base`.

use std::{
    fmt::Write as _,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    base::{LeaderEpoch, NodeId, Uuid, ports::Fs},
    metadata::Position,
    quorum::{
        integrity::{MetadataFinding, if_present, repair::copy_aside},
        types::{self, Vote},
    },
    record::batch::crc32c,
};

/// The file's name within the metadata log's directory.
pub(crate) const FILE_NAME: &str = "quorum-state";
/// More than the file can have.
const FILE_BYTES_MAX: u64 = 4096;
/// Begins the last field: the CRC of the text before it. Older versions neither write nor read it.
pub(super) const CHECKSUM: &str = ",\"checksum\":";

/// What the file keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct QuorumState {
    /// The vote, if one was ever cast or seen.
    pub(crate) vote: Option<Vote>,
    /// The last entry that was purged behind a checkpoint.
    pub(crate) purged: Option<Position>,
    /// The entry that must be in the log before this member stands for election.
    pub(crate) owed: Option<Position>,
    /// This file was begun without another one before it, and since then nobody has said what this
    /// member had promised: what is written here in the meantime proves nothing.
    pub(crate) forgot: bool,
}

impl QuorumState {
    /// The state of a member without a usable file.
    pub(crate) const FORGOTTEN: Self = Self { vote: None, purged: None, owed: None, forgot: true };

    /// The epoch of the vote.
    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.vote.map_or(0, |v| v.leader_id.term)
    }

    /// Reads the file at `path`, if there is one. `InvalidData` if it is corrupt.
    pub(crate) fn read(fs: &dyn Fs, path: &Path) -> io::Result<Option<Self>> {
        let bytes = match if_present(fs.read(path, FILE_BYTES_MAX)) {
            Err(e) if e.kind() == io::ErrorKind::FileTooLarge => return Err(bad("it is too long")),
            read => read?,
        };
        let Some(bytes) = bytes else { return Ok(None) };
        Self::decode(str::from_utf8(&bytes).map_err(|_| bad("it is not UTF-8"))?).map(Some)
    }

    /// The file's text.
    pub(crate) fn encode(&self) -> String {
        let vote = self.vote;
        let node = |v: Vote| v.leader_id.voted_for.0;
        let leader = vote.filter(|v| v.committed).map_or(-1, node);
        let epoch = vote.map_or(0, |v| v.leader_id.term);
        let voted = vote.map_or(-1, node);
        let mut out = format!(
            "{{\"leaderId\":{leader},\"leaderEpoch\":{epoch},\"votedId\":{voted},\
             \"votedDirectoryId\":\"{}\"",
            Uuid::ZERO
        );
        if let Some(p) = self.purged {
            // Writing to a string cannot fail.
            let _ = write!(out, ",\"purgedOffset\":{},\"purgedEpoch\":{}", p.offset, p.epoch);
        }
        if let Some(p) = self.owed {
            let _ = write!(out, ",\"owedOffset\":{},\"owedEpoch\":{}", p.offset, p.epoch);
        }
        if self.forgot {
            out.push_str(",\"forgot\":1");
        }
        out.push_str(",\"data_version\":1");
        format!("{out}{CHECKSUM}{}}}", crc32c(out.as_bytes()))
    }

    /// Reads the file's text: one flat object with numbers and strings.
    ///
    /// # Errors
    /// `InvalidData` naming what is wrong.
    pub(crate) fn decode(text: &str) -> io::Result<Self> {
        let fields = flat_object(text).ok_or_else(|| bad("it is not a flat JSON object"))?;
        let number = |name: &str| -> io::Result<Option<i64>> {
            let value = fields.iter().find(|(k, _)| k == name);
            value
                .map(|(_, v)| v.parse().map_err(|_| bad(&format!("{name} is not a number"))))
                .transpose()
        };
        let small = |name: &str| -> io::Result<i32> {
            let value = number(name)?.ok_or_else(|| bad(&format!("{name} is missing")))?;
            i32::try_from(value).map_err(|_| bad(&format!("{name} is out of range")))
        };
        if let Some((covered, _)) = text.split_once(CHECKSUM)
            && number("checksum")? != Some(crc32c(covered.as_bytes()).into())
        {
            return Err(bad("its checksum does not match"));
        }
        match small("data_version")? {
            0 | 1 => {}
            other => return Err(bad(&format!("unknown data_version {other}"))),
        }
        let (epoch, leader, voted) = (small("leaderEpoch")?, small("leaderId")?, small("votedId")?);
        let vote = match (leader, voted) {
            _ if epoch < 0 => return Err(bad("leaderEpoch is negative")),
            (leader, _) if leader >= 0 => Some(Vote::new_committed(epoch, NodeId(leader))),
            (_, voted) if voted >= 0 => Some(Vote::new(epoch, NodeId(voted))),
            _ => None,
        };
        let position = |offset, epoch| -> io::Result<Option<Position>> {
            let (Some(offset), Some(e)) = (number(offset)?, number(epoch)?) else {
                return Ok(None);
            };
            let e = i32::try_from(e).map_err(|_| bad(&format!("{epoch} is out of range")))?;
            Ok((offset >= 0).then_some(Position { epoch: e, offset }))
        };
        let purged = position("purgedOffset", "purgedEpoch")?;
        let owed = position("owedOffset", "owedEpoch")?;
        Ok(Self { vote, purged, owed, forgot: number("forgot")? == Some(1) })
    }
}

fn bad(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{FILE_NAME}: {what}"))
}

/// The members of a JSON object that has numbers and plain strings only.
fn flat_object(text: &str) -> Option<Vec<(String, String)>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?;
    let mut out = Vec::new();
    for member in inner.split(',') {
        let (name, value) = member.split_once(':')?;
        let name = name.trim().strip_prefix('"')?.strip_suffix('"')?;
        let value = value.trim();
        let value = value.strip_prefix('"').map_or(Some(value), |v| v.strip_suffix('"'))?;
        out.push((name.to_owned(), value.to_owned()));
    }
    Some(out)
}

/// The file, with what it holds kept in memory.
#[derive(Debug)]
pub(crate) struct VoteFile {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    state: QuorumState,
    is_there: bool,
}

impl VoteFile {
    /// Reads the file in `dir`; an absent one says that nothing was promised yet.
    ///
    /// # Errors
    /// The file cannot be read, or is none of ours: to guess a vote could elect two leaders.
    pub(crate) fn open(fs: Arc<dyn Fs>, dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        let stored = QuorumState::read(&*fs, &path)?;
        Ok(Self {
            fs,
            path,
            state: stored.unwrap_or(QuorumState::FORGOTTEN),
            is_there: stored.is_some(),
        })
    }

    /// Rewrites the file in `dir` unless it says what is in memory.
    pub(crate) fn scrub(&mut self, dir: &Path) -> Option<MetadataFinding> {
        // That a vote became a leader's is not written.
        let durable = |s: QuorumState| (s.vote.map(|v| v.leader_id), s.purged, s.owed, s.forgot);
        let cause = match QuorumState::read(&*self.fs, &self.path) {
            Ok(Some(stored)) if durable(stored) == durable(self.state) => return None,
            Ok(None) if !self.is_there => return None,
            Ok(Some(_)) => "it differs from what was last written".to_owned(),
            Ok(None) => "the file is missing".to_owned(),
            Err(e) => e.to_string(),
        };
        let rewritten =
            copy_aside(&*self.fs, dir, &self.path, 0).and_then(|()| self.write(self.state));
        Some(MetadataFinding::new(&self.path, cause).after(&rewritten))
    }

    /// Whether there is a file yet.
    pub(crate) fn is_there(&self) -> bool {
        self.is_there
    }

    /// What was promised.
    pub(crate) fn state(&self) -> QuorumState {
        self.state
    }

    /// Makes `vote` durable. That a vote became a leader's needs no write: the promise is the
    /// same, and a restarted member must be re-elected in any case.
    ///
    /// # Errors
    /// The write failed; the vote must not be acted upon.
    pub(crate) fn save_vote(&mut self, vote: Vote) -> io::Result<()> {
        let same = self.state.vote.is_some_and(|old| old.leader_id == vote.leader_id);
        let next = QuorumState { vote: Some(vote), ..self.state };
        if !same {
            self.write(next)?;
        }
        self.state = next;
        Ok(())
    }

    /// Makes durable that the log begins after `purged`.
    ///
    /// # Errors
    /// The write failed; nothing may be deleted.
    pub(crate) fn save_purged(&mut self, purged: Position) -> io::Result<()> {
        let next = QuorumState { purged: Some(purged), ..self.state };
        self.write(next)?;
        self.state = next;
        Ok(())
    }

    /// Makes durable what this member owes, if anything: from then on it remembers its promises.
    ///
    /// # Errors
    /// The write failed; the member must not take part.
    pub(crate) fn save_owed(&mut self, owed: Option<Position>) -> io::Result<()> {
        let next = QuorumState { owed, forgot: false, ..self.state };
        self.write(next)?;
        self.state = next;
        Ok(())
    }

    fn write(&mut self, state: QuorumState) -> io::Result<()> {
        self.fs.write_atomic(&self.path, state.encode().as_bytes())?;
        self.is_there = true;
        Ok(())
    }
}

/// The purged position as a log id.
pub(crate) fn purged_log_id(state: QuorumState) -> Option<types::LogId> {
    state.purged.and_then(types::log_id_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::OsFs;

    #[test]
    fn text_reads_back() {
        for state in [
            QuorumState::default(),
            QuorumState { vote: Some(Vote::new(3, NodeId(7))), ..QuorumState::default() },
            QuorumState {
                vote: Some(Vote::new_committed(9, NodeId(1))),
                purged: Some(Position { epoch: 4, offset: 1000 }),
                owed: Some(Position { epoch: 9, offset: 1200 }),
                forgot: true,
            },
        ] {
            assert_eq!(QuorumState::decode(&state.encode()).unwrap(), state);
        }
    }

    #[test]
    fn what_is_not_ours_is_refused() {
        let good =
            QuorumState { vote: Some(Vote::new(3, NodeId(7))), ..QuorumState::default() }.encode();
        for text in [
            "",
            "{}",
            &good[..good.len() - 1],
            "{\"leaderId\":1,\"leaderEpoch\":2,\"votedId\":1,\"data_version\":2}",
            "{\"leaderId\":1,\"leaderEpoch\":-2,\"votedId\":1,\"data_version\":1}",
            "{\"leaderId\":1,\"leaderEpoch\":9999999999,\"votedId\":1,\"data_version\":1}",
        ] {
            assert!(QuorumState::decode(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_vote_outlives_the_process() {
        let dir = tempfile::tempdir().unwrap();
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let mut file = VoteFile::open(Arc::clone(&fs), dir.path()).unwrap();
        assert_eq!(file.state().vote, None);
        file.save_vote(Vote::new(5, NodeId(2))).unwrap();
        file.save_vote(Vote::new_committed(5, NodeId(2))).unwrap();
        file.save_purged(Position { epoch: 3, offset: 40 }).unwrap();
        let again = VoteFile::open(fs, dir.path()).unwrap().state();
        assert_eq!(again.vote.unwrap().leader_id, Vote::new(5, NodeId(2)).leader_id);
        assert_eq!(purged_log_id(again).unwrap().index, 40);
    }

    /// A member without a file may see a vote, and lose its power, before it knows what it had promised.
    #[test]
    fn a_vote_in_a_new_file_does_not_stand_for_those_of_before() {
        let dir = tempfile::tempdir().unwrap();
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let open = || VoteFile::open(Arc::clone(&fs), dir.path()).unwrap();
        let mut file = open();
        file.save_vote(Vote::new(1, NodeId(2))).unwrap();
        assert!(open().state().forgot);
        file.save_owed(None).unwrap();
        file.save_vote(Vote::new(2, NodeId(2))).unwrap();
        assert!(!open().state().forgot);
    }
}
