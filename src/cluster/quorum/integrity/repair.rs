//! Reduces a metadata directory to what a survey found valid. No byte is deleted: the rest goes to
//! `quarantine`. After a crash at any step the next survey comes to the same result. Blocking.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use super::{
    if_present,
    segments::{Segment, WINDOW},
    survey::Survey,
};
use crate::{
    base::ports::{Fs, OpenMode},
    log::names,
    quorum::{storage::vote_file, types},
};

/// The subdirectory of the metadata log that keeps corrupt files.
const QUARANTINE: &str = "quarantine";
/// Suffixes of the files that are derived from a segment.
const DERIVED: [&str; 6] = [
    names::INDEX,
    names::TIME_INDEX,
    names::TXN_INDEX,
    names::SNAPSHOT,
    names::SUMMARY,
    names::CORRUPT,
];

/// An unused name for `file` in the quarantine of `partition_dir`.
fn quarantine_path(
    fs: &dyn Fs,
    partition_dir: &Path,
    file: &Path,
    note: &str,
) -> io::Result<PathBuf> {
    let dir = partition_dir.join(QUARANTINE);
    fs.create_dir_all(&dir)?;
    let name = file.file_name().unwrap_or_default().display();
    let mut number = 1_u64;
    loop {
        let path = dir.join(format!("{name}{note}.{number}"));
        if fs.stat(&path)?.is_none() {
            return Ok(path);
        }
        number += 1;
    }
}

/// Moves `file`, if it exists, to the quarantine of `partition_dir`.
pub(crate) fn move_aside(fs: &dyn Fs, partition_dir: &Path, file: &Path) -> io::Result<()> {
    if fs.stat(file)?.is_none() {
        return Ok(());
    }
    fs.rename(file, &quarantine_path(fs, partition_dir, file, "")?)?;
    fs.sync_dir(&partition_dir.join(QUARANTINE))?;
    fs.sync_dir(partition_dir)
}

/// Copies `file`, if it exists, from byte `from` on to the quarantine of `partition_dir`.
pub(crate) fn copy_aside(
    fs: &dyn Fs,
    partition_dir: &Path,
    file: &Path,
    from: u64,
) -> io::Result<()> {
    let Some(entry) = fs.stat(file)? else { return Ok(()) };
    let note = if from == 0 { String::new() } else { format!(".from-byte-{from}") };
    copy(fs, file, from..entry.len, &quarantine_path(fs, partition_dir, file, &note)?)?;
    fs.sync_dir(&partition_dir.join(QUARANTINE))?;
    fs.sync_dir(partition_dir)
}

fn copy(fs: &dyn Fs, from: &Path, bytes: Range<u64>, to: &Path) -> io::Result<()> {
    let (from, to) = (fs.open(from, OpenMode::Read)?, fs.open(to, OpenMode::Truncate)?);
    for pos in bytes.clone().step_by(WINDOW) {
        let mut part = vec![0; usize::try_from(bytes.end - pos).map_or(WINDOW, |n| n.min(WINDOW))];
        from.read_exact_at(&mut part, pos)?;
        to.write_all_at(&[&part], pos - bytes.start)?;
    }
    to.sync()
}

impl Survey {
    /// Leaves only valid files, and none that `Log` derives from the segments: it rebuilds those.
    pub(crate) fn repair(&self, fs: &dyn Fs) -> io::Result<()> {
        // First, so that what is owed is durable before the evidence for it goes.
        let state = self.partition_dir.join(vote_file::FILE_NAME);
        if self.state_corrupt {
            copy_aside(fs, &self.partition_dir, &state, 0)?;
        }
        if self.state_changed {
            fs.write_atomic(&state, self.state.encode().as_bytes())?;
        }
        self.move_checkpoints_aside(fs)?;
        for entry in if_present(fs.read_dir(&self.partition_dir))?.unwrap_or_default() {
            let is_derived = match names::parse_file(&entry.name) {
                Some((_, suffix)) => DERIVED.contains(&suffix),
                None => entry.name == names::EPOCHS || entry.name.starts_with("vltava-"),
            };
            if is_derived && !entry.is_dir {
                fs.remove_file(&self.partition_dir.join(entry.name))?;
            }
        }
        self.segments.iter().rev().try_for_each(|segment| self.repair_segment(fs, segment))
    }

    pub(super) fn move_checkpoints_aside(&self, fs: &dyn Fs) -> io::Result<()> {
        self.corrupt_checkpoints
            .iter()
            .try_for_each(|file| move_aside(fs, &self.partition_dir, file))
    }

    fn repair_segment(&self, fs: &dyn Fs, segment: &Segment) -> io::Result<()> {
        let Segment { path, base, len } = segment;
        let is_next = *base - 1 == types::position(self.reached.as_ref()).offset;
        let valid = match self.pieces.iter().find(|piece| piece.path == *path) {
            Some(piece) if piece.bytes.start > 0 => {
                let name = names::file(piece.first, names::LOG);
                let tmp = self.partition_dir.join(format!("{name}{}", names::TMP));
                copy(fs, path, piece.bytes.clone(), &tmp)?;
                fs.rename(&tmp, &self.partition_dir.join(name))?;
                fs.sync_dir(&self.partition_dir)?;
                return move_aside(fs, &self.partition_dir, path);
            }
            Some(piece) => piece.bytes.end,
            None if is_next => 0,
            None if *len == 0 => return fs.remove_file(path),
            None => return move_aside(fs, &self.partition_dir, path),
        };
        if valid == *len {
            return Ok(());
        }
        tracing::warn!("Truncating {} from {len} to {valid} bytes", path.display());
        match copy_aside(fs, &self.partition_dir, path, valid) {
            // A full disk tears tails, and must not prevent the start that can free it.
            Err(e) if self.findings.is_empty() => {
                tracing::warn!("Failed to keep the torn tail: {e}")
            }
            copied => copied?,
        }
        let file = fs.open(path, OpenMode::ReadWrite)?;
        file.set_len(valid)?;
        file.sync()
    }
}
