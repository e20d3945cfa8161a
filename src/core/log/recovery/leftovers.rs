//! What is in a partition's directory, and tidying it after an interrupted deletion or cleaning
//! (`LogLoader.removeTempFilesAndCollectSwapFiles`): the first step of loading.

use std::collections::BTreeMap;

use crate::{
    base::{
        Now, Offset,
        ports::{DirEntry, OpenMode},
    },
    log::{
        error::{LogError, is_missing},
        gate::Reason,
        log::{Log, Presence, clean::SUFFIXES},
        names,
        segment::scan::{HEADERS_WINDOW, Scanner},
    },
};

/// Sizes of the files of one segment.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Files {
    pub(super) log: Option<u64>,
    pub(super) index: Option<u64>,
    pub(super) time_index: Option<u64>,
    pub(super) txn_index: bool,
    pub(super) summary: bool,
    pub(super) corrupt: bool,
}

impl Log {
    /// Removes what an interrupted deletion or cleaning left, finishes an interrupted swap, and
    /// lists the files of the segments, also of those without a `.log` file.
    pub(super) fn survey(&mut self, now: Now) -> Result<BTreeMap<Offset, Files>, LogError> {
        let mut entries = self.entries()?;
        if self.remove_leftovers(&entries)? {
            entries = self.entries()?;
        }
        if self.dir.is_copy() && self.set_aside_merged(&entries, now)? {
            entries = self.entries()?;
        }
        let markers = entries.iter().filter_map(|e| {
            let (base, start) = e.name.strip_prefix(names::START_MARKER)?.split_once('-')?;
            Some((base.parse().ok()?, start.parse().ok()?))
        });
        self.integrity.start_marker = markers.max();
        // A clean shutdown has recorded the log start, with a checksum that a file name lacks.
        if let Some((base, start)) = self.integrity.start_marker
            && self.presence == Presence::Deferred
            && start > self.log_start
        {
            tracing::warn!(
                partition = %self.tp,
                "Correcting the file {}{base}-{start}: the log start was {} at the shutdown",
                names::START_MARKER,
                self.log_start
            );
            self.mark_start(base.min(self.log_start), self.log_start)?;
        }
        let mut out: BTreeMap<Offset, Files> = BTreeMap::new();
        for entry in &entries {
            let Some((base, suffix)) = names::parse_file(&entry.name) else { continue };
            match suffix {
                names::LOG => out.entry(base).or_default().log = Some(entry.len),
                names::INDEX => out.entry(base).or_default().index = Some(entry.len),
                names::TIME_INDEX => out.entry(base).or_default().time_index = Some(entry.len),
                names::TXN_INDEX => out.entry(base).or_default().txn_index = true,
                names::SUMMARY => out.entry(base).or_default().summary = true,
                names::CORRUPT => out.entry(base).or_default().corrupt = true,
                _ => {}
            }
        }
        let mut orphans = out.values().take_while(|files| files.log.is_none());
        self.integrity.lost_first_segment |= orphans.any(|files| files.index.is_some());
        for (base, files) in &out {
            if files.log.is_none() {
                self.integrity.lost_holes |= files.corrupt;
                // The index and the `.corrupt` file show the loss, and stay until it is recorded.
                for suffix in [names::TIME_INDEX, names::TXN_INDEX, names::SUMMARY] {
                    self.remove(&names::file(*base, suffix))?;
                }
            }
        }
        Ok(out)
    }

    pub(in crate::log) fn entries(&self) -> Result<Vec<DirEntry>, LogError> {
        let partition_dir = self.partition_dir();
        match self.dir.fs().read_dir(&partition_dir) {
            Ok(all) => Ok(all.into_iter().filter(|e| !e.is_dir).collect()),
            Err(e) if is_missing(&e) => Ok(Vec::new()),
            Err(e) => Err(self.fault("listing", &partition_dir, e)),
        }
    }

    pub(in crate::log) fn remove(&self, name: &str) -> Result<(), LogError> {
        let (fs, path) = (&**self.dir.fs(), self.partition_dir().join(name));
        // Unfinished `.cleaned` and `.swap` files are copies of records that stay.
        let has_records = matches!(names::parse_file(name), Some((_, names::LOG | "log.deleted")));
        let removed = match has_records {
            true => Reason::Resumed.permit(&self.tp, format_args!("{name}")).remove(fs, &path),
            false => fs.remove_file(&path),
        };
        removed.map_err(|e| self.fault("removing", &path, e))
    }

    /// Returns whether anything changed.
    fn remove_leftovers(&mut self, entries: &[DirEntry]) -> Result<bool, LogError> {
        let ending = |suffix: &'static str| {
            entries.iter().filter_map(move |e| Some((&e.name, e.name.strip_suffix(suffix)?)))
        };
        let base = |name: &str| names::parse_file(name).map_or(0, |(base, _)| base);
        let lowest_cleaned = ending(names::CLEANED).map(|(_, plain)| base(plain)).min();
        let mut changed = false;
        let mut swaps = Vec::new();
        for (name, plain) in ending(names::SWAP) {
            changed = true;
            if lowest_cleaned.is_some_and(|lowest| base(plain) >= lowest) {
                self.remove(name)?;
            } else {
                swaps.push((name.clone(), plain.to_owned()));
            }
        }

        // Only now: without the `.cleaned` files, the next start would complete a partial swap.
        let litter = [names::DELETED, names::CLEANED, names::TMP];
        for (name, _) in litter.into_iter().flat_map(ending) {
            self.remove(name)?;
            changed = true;
        }
        self.finish_swap(entries, &swaps)?;
        Ok(changed)
    }

    /// A copy may have a cleaned segment beside some of those that were merged into it. Returns
    /// whether there were any.
    fn set_aside_merged(&self, entries: &[DirEntry], now: Now) -> Result<bool, LogError> {
        if !self.config.compact && self.first_dirty.is_none() {
            return Ok(false);
        }
        let (mut covered, mut changed) = (0, false);
        for entry in entries {
            let Some((base, names::LOG)) = names::parse_file(&entry.name) else { continue };
            let end = self.end_of_file(&entry.name, base)?;
            if base < covered && end <= covered {
                let (from, to) =
                    (self.partition_dir().join(&entry.name), self.quarantine_path(base, now)?);
                tracing::info!(
                    partition = %self.tp,
                    "Moving segment {base} to {}: compaction merged it into an earlier one",
                    to.display()
                );
                self.dir.fs().rename(&from, &to).map_err(|e| self.fault("renaming", &from, e))?;
                self.dir.count_quarantined(&self.tp);
                changed = true;
            }
            covered = covered.max(end);
        }
        Ok(changed)
    }

    /// The cleaned segments take the place of those whose offsets they cover.
    fn finish_swap(
        &mut self,
        entries: &[DirEntry],
        swaps: &[(String, String)],
    ) -> Result<(), LogError> {
        let (mut from, mut to) = (Offset::MAX, Offset::MIN);
        for (name, plain) in swaps {
            if let Some((base, names::LOG)) = names::parse_file(plain) {
                from = from.min(base);
                to = to.max(self.end_of_file(name, base)?);
            }
        }
        for entry in entries {
            if let Some((base, suffix)) = names::parse_file(&entry.name)
                && SUFFIXES.contains(&suffix)
                && (from..to).contains(&base)
            {
                self.remove(&entry.name)?;
            }
        }
        for (name, plain) in swaps {
            let path = self.partition_dir().join(name);
            let done = self.dir.fs().rename(&path, &self.partition_dir().join(plain));
            done.map_err(|e| self.fault("renaming", &path, e))?;
        }
        Ok(())
    }

    fn end_of_file(&self, name: &str, base: Offset) -> Result<Offset, LogError> {
        let path = self.partition_dir().join(name);
        let read = || {
            let file = self.dir.fs().open(&path, OpenMode::Read)?;
            let len = file.len()?;
            let mut walk = Scanner::new(file, 0, len, HEADERS_WINDOW);
            let mut end = base;
            while let Some(Ok((_, h))) = walk.next_batch()? {
                end = h.next_offset();
            }
            Ok(end)
        };
        read().map_err(|e| self.fault("reading", &path, e))
    }
}
