//! `flushed-position`: how far the metadata log and the vote are known to have been durable. It
//! distinguishes a log that lost its end from a torn tail. It is written after each sync and is not
//! synced with it: an older mark, or none, only proves less.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf as _, BufMut as _};

use super::if_present;
use crate::{
    base::{
        LeaderEpoch,
        ports::{File, Fs, OpenMode},
    },
    metadata::Position,
    quorum::types::{self, LogId},
    record::batch::crc32c,
};

pub(crate) const FILE_NAME: &str = "flushed-position";
const VERSION: u8 = 0;
const BYTES: usize = 22;

/// What the file says.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    /// The last entry that was synced.
    pub(crate) flushed: Option<LogId>,
    /// The epoch of the last vote that was synced.
    pub(crate) epoch: LeaderEpoch,
    /// Whether the log named more than one voter: the entry that says so may be the one that is lost.
    pub(crate) has_peers: bool,
}

impl Mark {
    /// The mark in `partition_dir`; `None` if it is missing or torn, which a power cut may cause.
    pub(crate) fn read(fs: &dyn Fs, partition_dir: &Path) -> io::Result<Option<Self>> {
        let file = if_present(fs.open(&partition_dir.join(FILE_NAME), OpenMode::Read))?;
        let Some(file) = file else { return Ok(None) };
        let mut bytes = [0; BYTES];
        match file.read_exact_at(&mut bytes, 0) {
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            read => read?,
        }
        let mut fields = &bytes[1..];
        let flushed = Position { offset: fields.get_i64(), epoch: fields.get_i32() };
        let (epoch, has_peers) = (fields.get_i32(), fields.get_u8() != 0);
        let mark = Self { flushed: types::log_id_at(flushed), epoch, has_peers };
        Ok((mark.encode() == bytes).then_some(mark))
    }

    fn encode(&self) -> Vec<u8> {
        let flushed = types::position(self.flushed.as_ref());
        let mut out = vec![VERSION];
        out.put_i64(flushed.offset);
        out.put_i32(flushed.epoch);
        out.put_i32(self.epoch);
        out.put_u8(self.has_peers.into());
        out.put_u32(crc32c(&out));
        out
    }
}

/// The writing side.
#[derive(Debug)]
pub(crate) struct MarkFile {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    pub(crate) mark: Mark,
    /// The last entry that was written, and that the next sync makes durable.
    pub(crate) appended: Option<LogId>,
}

impl MarkFile {
    pub(crate) fn new(
        fs: Arc<dyn Fs>,
        partition_dir: &Path,
        mark: Mark,
        appended: Option<LogId>,
    ) -> Self {
        Self { fs, path: partition_dir.join(FILE_NAME), mark, appended }
    }

    /// Opens the file each time, so that a deleted or replaced one is written again.
    fn write(&self, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file = self.fs.open(&self.path, mode)?;
        file.write_all_at(&[&self.mark.encode()], 0)?;
        Ok(file)
    }

    /// Writes the mark. A failure leaves an older one, which is still true.
    pub(crate) fn save(&self) {
        if let Err(e) = if_present(self.write(OpenMode::Create)) {
            tracing::warn!("Failed to write {}: {e}", self.path.display());
        }
    }

    /// Durably withdraws the claim before the log is truncated.
    pub(crate) fn withdraw(&mut self) -> io::Result<()> {
        (self.mark.flushed, self.appended) = (None, None);
        match self.fs.stat(&self.path)? {
            // A full disk may have left it empty: it claims nothing, and cannot be written.
            Some(entry) if entry.len > 0 => self.write(OpenMode::ReadWrite)?.sync(),
            _ => Ok(()),
        }
    }
}
