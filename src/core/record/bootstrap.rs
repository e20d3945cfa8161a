//! What a cluster begins with, byte for byte Kafka's: the first checkpoint of the metadata log, which formatting
//! writes (KIP-1170; `Formatter`, `RecordsSnapshotWriter`), with feature levels, users, and the voters of a
//! dynamic quorum (KIP-853). Before Kafka 4.4 all but the voters stood in `bootstrap.checkpoint`, which is read
//! still. Synchronous.

use bytes::Bytes;

use super::{
    batch::{BatchError, batches, check_crc},
    builder::BatchBuilder,
    compress::Scratch,
    control::{ControlType, control_batch},
    records::{RecordError, Records, section},
};
use crate::base::varint::{VarintError, read_u32};
use crate::base::{LeaderEpoch, NodeId, Offset, Uuid, varint};

/// Name of the file that older versions wrote into every formatted directory.
pub const BOOTSTRAP_CHECKPOINT: &str = "bootstrap.checkpoint";
/// Name of the first checkpoint, beside the metadata log.
pub const FIRST_CHECKPOINT: &str = "00000000000000000000-0000000000.checkpoint";
/// Longest such file that is read, in bytes.
pub const BOOTSTRAP_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// The frame that Kafka puts before a metadata record, and the record's key and version.
const FRAME_VERSION: u32 = 1;
const FEATURE_LEVEL_KEY: u32 = 12;
const SCRAM_KEY: u32 = 11;
/// The versions of the Raft protocol that a voter says it supports.
const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// A voter of a dynamic quorum.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DynamicVoter {
    /// Its node id.
    pub id: NodeId,
    /// The id of its metadata directory.
    pub directory: Uuid,
    /// The name of its controller listener.
    pub listener: String,
    /// Its host.
    pub host: String,
    /// Its port.
    pub port: u16,
}

/// A user that the cluster begins with (`UserScramCredentialRecord`).
#[derive(Clone, PartialEq, Eq)]
pub struct ScramUser {
    /// The name.
    pub name: String,
    /// Kafka's number of the mechanism.
    pub mechanism: i8,
    /// Hashed together with the password.
    pub salt: Vec<u8>,
    /// Proves the user.
    pub stored_key: Vec<u8>,
    /// Proves the server.
    pub server_key: Vec<u8>,
    /// Rounds of hashing.
    pub iterations: i32,
}

impl std::fmt::Debug for ScramUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramUser").field("name", &self.name).finish_non_exhaustive()
    }
}

/// What such a file says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BootstrapFile {
    /// Features and their levels, in the file's order.
    pub features: Vec<(String, i16)>,
    /// Users, in the file's order.
    pub users: Vec<ScramUser>,
    /// The version of the Raft protocol, if the file has one.
    pub kraft_version: Option<i16>,
    /// The voters of a dynamic quorum.
    pub voters: Vec<DynamicVoter>,
    /// Keys of metadata records of another kind, which are not read.
    pub skipped: Vec<u32>,
}

/// Why a file cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    /// A batch is damaged or cut short.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A record is damaged.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// A record does not have the fields of its kind.
    #[error("malformed record: {0}")]
    Shape(&'static str),
}

/// The first batch of a snapshot in `epoch` whose newest record is of `newest_ms`; with the version of the
/// Raft protocol and the voters, where they are recorded. And the offset after it.
#[must_use]
pub fn snapshot_header(
    epoch: LeaderEpoch,
    voters: Option<(i16, &[DynamicVoter])>,
    newest_ms: i64,
    now_ms: i64,
) -> (Bytes, Offset) {
    let mut header = vec![0, 0];
    header.extend_from_slice(&newest_ms.to_be_bytes());
    header.push(0);
    let mut records = vec![(ControlType::SnapshotHeader, header)];
    if let Some((kraft_version, voters)) = voters {
        let mut version = vec![0, 0];
        version.extend_from_slice(&kraft_version.to_be_bytes());
        version.push(0);
        records.push((ControlType::KRaftVersion, version));
        // Who waits to be added does not know them.
        if !voters.is_empty() {
            let mut set = vec![0, 0];
            put_length(&mut set, voters.len());
            for voter in voters {
                put_voter(&mut set, voter);
            }
            set.push(0);
            records.push((ControlType::KRaftVoters, set));
        }
    }
    let mut builder = BatchBuilder::default().base_offset(0).leader_epoch(epoch).control();
    for (kind, value) in &records {
        push(&mut builder, now_ms, Some(&kind.key()), value);
    }
    let next = i64::from(builder.count());
    (builder.finish(), next)
}

/// The last batch of a snapshot in `epoch`, whose records end before `at`.
#[must_use]
pub fn snapshot_footer(epoch: LeaderEpoch, at: Offset, now_ms: i64) -> Bytes {
    control_batch(ControlType::SnapshotFooter, &[0, 0, 0], at, epoch, now_ms)
}

/// The content of the first checkpoint with these levels and users, in this order. `quorum`: version of the Raft
/// protocol and voters, where these are recorded. Records carry `now_ms`.
#[must_use]
pub fn encode_first(
    features: &[(String, i16)],
    users: &[ScramUser],
    quorum: Option<(i16, &[DynamicVoter])>,
    now_ms: i64,
) -> Vec<u8> {
    let (header, first) = snapshot_header(0, quorum, now_ms, now_ms);
    let mut out = header.to_vec();
    let mut builder = BatchBuilder::default().base_offset(first).leader_epoch(0);
    for (name, level) in features {
        let mut value = Vec::with_capacity(name.len().saturating_add(8));
        for number in [FRAME_VERSION, FEATURE_LEVEL_KEY, 0] {
            varint::write(&mut value, u64::from(number));
        }
        put_string(&mut value, name);
        value.extend_from_slice(&level.to_be_bytes());
        value.push(0);
        push(&mut builder, now_ms, None, &value);
    }
    for user in users {
        let mut value = Vec::new();
        for number in [FRAME_VERSION, SCRAM_KEY, 0] {
            varint::write(&mut value, u64::from(number));
        }
        put_string(&mut value, &user.name);
        value.extend_from_slice(&user.mechanism.to_be_bytes());
        for bytes in [&user.salt, &user.stored_key, &user.server_key] {
            put_length(&mut value, bytes.len());
            value.extend_from_slice(bytes);
        }
        value.extend_from_slice(&user.iterations.to_be_bytes());
        value.push(0);
        push(&mut builder, now_ms, None, &value);
    }
    let next = i64::from(builder.count()).saturating_add(first);
    if !builder.is_empty() {
        out.extend_from_slice(&builder.finish());
    }
    out.extend_from_slice(&snapshot_footer(0, next, now_ms));
    out
}

fn put_voter(out: &mut Vec<u8>, voter: &DynamicVoter) {
    out.extend_from_slice(&voter.id.0.to_be_bytes());
    out.extend_from_slice(&voter.directory.0);
    put_length(out, 1);
    put_string(out, &voter.listener);
    put_string(out, &voter.host);
    out.extend_from_slice(&voter.port.to_be_bytes());
    out.push(0);
    out.extend_from_slice(&KRAFT_VERSIONS.0.to_be_bytes());
    out.extend_from_slice(&KRAFT_VERSIONS.1.to_be_bytes());
    out.extend_from_slice(&[0, 0]);
}

fn push(builder: &mut BatchBuilder, now_ms: i64, key: Option<&[u8]>, value: &[u8]) {
    // Only a value of 2 GiB could be refused.
    let added = builder.append(now_ms, key, Some(value), &[]);
    debug_assert!(added.is_ok(), "{added:?}");
}

/// A compact length: one more than the number.
fn put_length(out: &mut Vec<u8>, len: usize) {
    varint::write(out, u32::try_from(len).unwrap_or(u32::MAX).saturating_add(1).into());
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    put_length(out, text.len());
    out.extend_from_slice(text.as_bytes());
}

impl BootstrapFile {
    /// Reads a file of either kind. A file without a footer is taken, as Kafka takes it.
    ///
    /// # Errors
    /// What is damaged.
    pub fn decode(bytes: &[u8]) -> Result<Self, BootstrapError> {
        let mut out = Self::default();
        let mut scratch = Scratch::default();
        for item in batches(bytes) {
            let (header, batch) = item?;
            check_crc(&header, batch)?;
            let limit = usize::try_from(BOOTSTRAP_BYTES_MAX).unwrap_or(usize::MAX);
            let section = section(&header, batch, limit, &mut scratch)?;
            for record in Records::new(&section, header.records_count) {
                let record = record?;
                let value = record.value.ok_or(BootstrapError::Shape("missing value"))?;
                if header.is_control() {
                    out.control(record.key.and_then(ControlType::read), Fields(value))?;
                } else {
                    out.metadata(Fields(value))?;
                }
            }
        }
        Ok(out)
    }

    fn control(
        &mut self,
        kind: Option<ControlType>,
        mut f: Fields<'_>,
    ) -> Result<(), BootstrapError> {
        match kind {
            Some(ControlType::KRaftVersion) => {
                f.short()?;
                self.kraft_version = Some(f.short()?);
            }
            Some(ControlType::KRaftVoters) => {
                f.short()?;
                for _ in 0..f.length()? {
                    self.voters.push(f.voter()?);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn metadata(&mut self, mut f: Fields<'_>) -> Result<(), BootstrapError> {
        if f.uvarint()? != FRAME_VERSION {
            return Err(BootstrapError::Shape("unsupported frame version"));
        }
        let key = f.uvarint()?;
        match (key, f.uvarint()?) {
            (FEATURE_LEVEL_KEY, 0) => self.features.push((f.string()?, f.short()?)),
            (SCRAM_KEY, 0) => self.users.push(f.user()?),
            _ => self.skipped.push(key),
        }
        Ok(())
    }
}

/// Fields of a record, from the front.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, n: usize) -> Result<&'a [u8], BootstrapError> {
        let short = BootstrapError::Shape("unexpected end of data");
        let (head, rest) = self.0.split_at_checked(n).ok_or(short)?;
        self.0 = rest;
        Ok(head)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], BootstrapError> {
        let bytes = self.take(N)?.first_chunk::<N>().copied();
        bytes.ok_or(BootstrapError::Shape("unexpected end of data"))
    }

    fn short(&mut self) -> Result<i16, BootstrapError> {
        Ok(i16::from_be_bytes(self.array()?))
    }

    fn uvarint(&mut self) -> Result<u32, BootstrapError> {
        read_u32(&mut self.0).map_err(|e| match e {
            VarintError::Truncated => BootstrapError::Shape("unexpected end of data"),
            VarintError::TooLong => BootstrapError::Shape("a varint is too long"),
        })
    }

    fn length(&mut self) -> Result<usize, BootstrapError> {
        let raw = self.uvarint()?;
        let len = raw.checked_sub(1).ok_or(BootstrapError::Shape("a length is null"))?;
        usize::try_from(len).map_err(|_| BootstrapError::Shape("a length is too large"))
    }

    fn string(&mut self) -> Result<String, BootstrapError> {
        let len = self.length()?;
        let bytes = self.take(len)?.to_vec();
        String::from_utf8(bytes).map_err(|_| BootstrapError::Shape("a string is not valid UTF-8"))
    }

    fn bytes(&mut self) -> Result<Vec<u8>, BootstrapError> {
        let len = self.length()?;
        Ok(self.take(len)?.to_vec())
    }

    fn user(&mut self) -> Result<ScramUser, BootstrapError> {
        Ok(ScramUser {
            name: self.string()?,
            mechanism: i8::from_be_bytes(self.array()?),
            salt: self.bytes()?,
            stored_key: self.bytes()?,
            server_key: self.bytes()?,
            iterations: i32::from_be_bytes(self.array()?),
        })
    }

    /// Steps over tagged fields.
    fn tags(&mut self) -> Result<(), BootstrapError> {
        for _ in 0..self.uvarint()? {
            self.uvarint()?;
            let len = self.uvarint()?;
            let len = usize::try_from(len)
                .map_err(|_| BootstrapError::Shape("a tagged field is too long"))?;
            self.take(len)?;
        }
        Ok(())
    }

    /// A voter; of several endpoints the first.
    fn voter(&mut self) -> Result<DynamicVoter, BootstrapError> {
        let id = NodeId(i32::from_be_bytes(self.array()?));
        let directory = Uuid(self.array()?);
        let mut endpoint = None;
        for _ in 0..self.length()? {
            let (listener, host) = (self.string()?, self.string()?);
            let port = u16::from_be_bytes(self.array()?);
            self.tags()?;
            endpoint.get_or_insert((listener, host, port));
        }
        self.short()?;
        self.short()?;
        self.tags()?;
        self.tags()?;
        let none = BootstrapError::Shape("a voter has no endpoint");
        let (listener, host, port) = endpoint.ok_or(none)?;
        Ok(DynamicVoter { id, directory, listener, host, port })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A `bootstrap.checkpoint` that Kafka 4.3.1 wrote.
    const BOOTSTRAP: &str = "\
        000000000000000000000047000000000215b7554d002000000000000001a2069b242d000001a2069b242dff\
        ffffffffffffffffffffffffff000000012a0000000800000003160000000000000000000000000000000000\
        000001000000f1000000000203009fe4000000000005000001a2069b2463000001a2069b2463ffffffffffff\
        ffffffffffffffff000000063a000000012e010c00116d657461646174612e76657273696f6e001e00005a00\
        0002014e010c0021656c696769626c652e6c65616465722e7265706c696361732e76657273696f6e00010000\
        340000040128010c000e67726f75702e76657273696f6e00010000340000060128010c000e73686172652e76\
        657273696f6e0001000038000008012c010c001073747265616d732e76657273696f6e000100004000000a01\
        34010c00147472616e73616374696f6e2e76657273696f6e0002000000000000000000070000003f00000000\
        02a3c22f46002000000000000001a2069b2464000001a2069b2464ffffffffffffffffffffffffffff000000\
        011a00000008000000040600000000";
    /// A first checkpoint of a dynamic quorum that Kafka 4.3.1 wrote.
    const VOTERS: &str = "\
        00000000000000000000009a0000000002a17abd66002000000002000001a2069bd8a9000001a2069bd8a9ff\
        ffffffffffffffffffffffffff000000032a0000000800000003160000000001a2069bd88400001e00000208\
        000000050a000000010000820100000408000000066e00000200000001f0fb62d8acd643ab93654e6fc0152d\
        be020b434f4e54524f4c4c45520a6c6f63616c686f7374238500000000010000000000000000000000030000\
        003f0000000002fad5d111002000000000000001a2069bd8e1000001a2069bd8e1ffffffffffffffffffffff\
        ffffff000000011a00000008000000040600000000";

    fn unhex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
        digits
            .chunks(2)
            .map(|p| u8::from_str_radix(std::str::from_utf8(p).unwrap(), 16).unwrap())
            .collect()
    }

    fn voter(id: i32) -> DynamicVoter {
        DynamicVoter {
            id: NodeId(id),
            directory: Uuid([7; 16]),
            listener: "CONTROLLER".to_owned(),
            host: "localhost".to_owned(),
            port: 9093,
        }
    }

    /// The batches of a file without their headers, and without the time in the first record: it stands after
    /// that record's length, attributes, deltas and key.
    fn sections(file: &[u8]) -> Vec<Vec<u8>> {
        let mut all: Vec<_> = batches(file).map(|b| b.unwrap().1[61..].to_vec()).collect();
        all[0][12..20].fill(0);
        all
    }

    #[test]
    fn kafkas_files_are_read_and_written_again() {
        let (theirs, first) = (unhex(BOOTSTRAP), unhex(VOTERS));
        let read = BootstrapFile::decode(&theirs).unwrap();
        let names: Vec<_> = read.features.iter().map(|(n, l)| format!("{n}={l}")).collect();
        assert_eq!(
            names.join(" "),
            "metadata.version=30 eligible.leader.replicas.version=1 group.version=1 \
             share.version=1 streams.version=1 transaction.version=2"
        );
        assert_eq!(sections(&encode_first(&read.features, &[], None, 0)), sections(&theirs));
        let read = BootstrapFile::decode(&first).unwrap();
        assert_eq!((read.kraft_version, read.voters.len()), (Some(1), 1));
        assert_eq!(read.voters[0].listener, "CONTROLLER");
        let ours = encode_first(&[], &[], Some((1, &read.voters)), 0);
        assert_eq!(sections(&ours), sections(&first));
    }

    #[test]
    fn what_is_written_reads_back() {
        let features = vec![("metadata.version".to_owned(), 30), ("group.version".to_owned(), 1)];
        let users = vec![ScramUser {
            name: "böb".to_owned(),
            mechanism: 2,
            salt: vec![1],
            stored_key: vec![2; 64],
            server_key: vec![3; 64],
            iterations: 4096,
        }];
        let voters = vec![voter(1), voter(300)];
        let written = encode_first(&features, &users, Some((1, &voters)), 5);
        let kraft_version = Some(1);
        let expected = BootstrapFile { features, users, kraft_version, voters, skipped: vec![] };
        assert_eq!(BootstrapFile::decode(&written), Ok(expected));
        let waiting = encode_first(&[], &[], Some((1, &[])), 5);
        let expected = BootstrapFile { kraft_version, ..BootstrapFile::default() };
        assert_eq!(BootstrapFile::decode(&waiting), Ok(expected));
        let empty = encode_first(&[], &[], None, 5);
        assert_eq!(BootstrapFile::decode(&empty), Ok(BootstrapFile::default()));
    }

    proptest! {
        #[test]
        fn damage_never_panics(at in 0usize..400, byte: u8, cut in 0usize..400) {
            let mut bytes = encode_first(&[], &[], Some((1, &[voter(1), voter(2)])), 5);
            if let Some(b) = bytes.get_mut(at) { *b = byte; }
            bytes.truncate(cut);
            let _ = BootstrapFile::decode(&bytes);
            // Past the CRC too.
            let mut file = BootstrapFile::default();
            let _ = file.control(Some(ControlType::KRaftVoters), Fields(&bytes));
            let _ = file.metadata(Fields(&bytes));
        }
    }
}
