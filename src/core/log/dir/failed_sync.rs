//! Writes a file again whose sync failed in the previous process.
//!
//! Linux reports a failed write-back once, and keeps the pages in its cache as clean. A restart
//! without a reboot would verify those records, sync them without an error, and lose them when the
//! pages are evicted. So a marker names the file. Like those pages, it only has to survive in the
//! cache. If the file system cannot create it, the error asks for a remount, which drops the pages.

use std::{io, path::Path};

use super::LogDir;
use crate::{
    base::ports::{File, OpenMode},
    log::{
        LogError,
        error::{is_full, is_missing},
    },
    record::batch::crc32c,
};

/// Followed by [`tag_of`] and the file's name. It is empty, so it needs no free block.
const MARKER: &str = ".vltava_failed_sync.";
const CHUNK_BYTES: usize = 1 << 20;

/// Stands for a partition's directory in one boot. Its name may be too long for a marker's.
fn tag_of(boot: &str, partition_dir: &str) -> String {
    format!("{:08x}", crc32c(format!("{boot}/{partition_dir}").as_bytes()))
}

impl LogDir {
    /// As [`LogDir::sync_file`], for a partition's file that the next start would read again.
    pub(in crate::log) fn sync_log_file(
        &self,
        file: &dyn File,
        path: &Path,
    ) -> Result<(), LogError> {
        self.sync_file(file).inspect_err(|_| self.note_failed_sync(path))
    }

    fn note_failed_sync(&self, file: &Path) {
        let [name, partition_dir] =
            [Some(file), file.parent()].map(|path| path?.file_name()?.to_str());
        let (Some(name), Some(partition_dir)) = (name, partition_dir) else { return };

        let marker =
            self.path.join(format!("{MARKER}{}.{name}", tag_of(&self.boot(), partition_dir)));
        let fix = match self.fs.open(&marker, OpenMode::Truncate) {
            Ok(_) => "Check the disk, and restart this node, which then rewrites the file",
            Err(_) => "Check the disk, and remount it before you restart this node",
        };
        tracing::error!("Failed to sync {}, so the disk may lack its end. {fix}", file.display());
    }

    /// # Errors
    /// `Io` if a file still cannot be written. Its marker then stays.
    pub(super) fn rewrite_failed_syncs(&self) -> Result<(), LogError> {
        let entries = self.fs.read_dir(&self.path);
        let entries = entries.map_err(|e| self.fault("listing", &self.path, e))?;

        for entry in &entries {
            let noted = entry.name.strip_prefix(MARKER).and_then(|rest| rest.split_once('.'));
            let Some((tag, name)) = noted else { continue };

            // After a reboot no tag matches: the pages are gone, and recovery sees what the disk has.
            let boot = self.boot();
            let partition_dir =
                entries.iter().find(|partition_dir| tag_of(&boot, &partition_dir.name) == tag);
            if let Some(file) =
                partition_dir.map(|partition_dir| self.path.join(&partition_dir.name).join(name))
            {
                match self.rewrite(&file) {
                    Ok(()) => tracing::warn!("Rewrote {} after a failed sync", file.display()),
                    Err(e) if is_missing(&e) => {}
                    // Only a running node can free space.
                    Err(e) if is_full(&e) => {
                        tracing::error!(
                            "Cannot rewrite {} after a failed sync: {e}. Its last records may not \
                             be on the disk. Free space, and restart this node",
                            file.display(),
                        );
                        continue;
                    }
                    Err(e) => {
                        let why = format!(
                            "{e}, as in its last sync. Repair or replace the disk, or reboot to \
                             start with what the disk has"
                        );
                        return Err(self.fault("rewriting", &file, io::Error::other(why)));
                    }
                }
            }
            let marker = self.path.join(&entry.name);
            self.fs.remove_file(&marker).map_err(|e| self.fault("removing", &marker, e))?;
        }
        Ok(())
    }

    /// The rest of a cache id can change while the pages stay.
    fn boot(&self) -> String {
        let cache_id = self.fs.cache_id(&self.path).unwrap_or_default();
        cache_id.split(' ').next().unwrap_or_default().to_owned()
    }

    fn rewrite(&self, path: &Path) -> io::Result<()> {
        let file = self.fs.open(path, OpenMode::ReadWrite)?;
        let (mut chunk, mut pos) = (vec![0; CHUNK_BYTES], 0);
        while let len @ 1.. = file.read_at(&mut chunk, pos)? {
            file.write_all_at(&[&chunk[..len]], pos)?;
            pos += len as u64;
        }
        file.sync()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::log::gate::Reason;
    use crate::{
        base::ports::Fs,
        log::{
            FileCache, Recovery,
            fixture::{append, at, dir, new_log, open, sim, small},
        },
        testing::{
            batches::Batch,
            fs::{Op, SimFs},
        },
    };

    /// Two batches whose sync failed, as the next process finds them.
    fn after_failed_sync(cache_id: u64) -> SimFs {
        let fs = sim(1);
        fs.set_cache_id(1);
        let mut log = new_log(&fs, &small());
        (0..2).for_each(|n| _ = append(&mut log, &Batch::of(1, 600, n), 0).unwrap());
        let ticket = log.flush_ticket().unwrap().unwrap();
        // Enough for an empty file.
        fs.set_room(Some(1));
        fs.fail_next(Op::Sync, ".log", io::ErrorKind::Other);
        assert!(ticket.sync().is_err());

        let left = fs.killed();
        left.set_cache_id(cache_id);
        left
    }

    fn recovered_end(fs: &SimFs) -> i64 {
        let mut log = open(&dir(fs), &small(), Recovery::Unclean { recovery_point: 0 }).unwrap();
        log.flush(at(0)).unwrap();
        log.log_end_offset()
    }

    fn has_marker(fs: &SimFs) -> bool {
        fs.read_dir(Path::new("/data")).unwrap().iter().any(|e| e.name.starts_with(MARKER))
    }

    fn opens(fs: &SimFs) -> bool {
        LogDir::open(Arc::new(fs.clone()), Path::new("/data"), Arc::new(FileCache::new(1))).is_ok()
    }

    #[test]
    fn records_that_a_restart_recovers_from_the_cache_reach_the_disk() {
        let fs = after_failed_sync(1);

        assert_eq!(recovered_end(&fs), 2);
        assert!(!has_marker(&fs));
        (0..10).for_each(|_| assert_eq!(recovered_end(&fs.crash()), 2));
    }

    #[test]
    fn a_rewrite_that_fails_is_repeated_by_the_next_start() {
        let fs = after_failed_sync(1);
        fs.fail_next(Op::Sync, ".log", io::ErrorKind::Other);
        assert!(!opens(&fs));

        assert_eq!(recovered_end(&fs), 2);
        (0..10).for_each(|_| assert_eq!(recovered_end(&fs.crash()), 2));
    }

    #[test]
    fn a_full_disk_does_not_prevent_the_start() {
        let fs = after_failed_sync(1);
        fs.fail_next(Op::Write, ".log", io::ErrorKind::StorageFull);

        assert!(opens(&fs));
        assert!(has_marker(&fs));
    }

    #[test]
    fn a_truncation_whose_sync_finds_the_disk_full_is_final() {
        let fs = sim(1);
        let mut log = new_log(&fs, &small());
        (0..2).for_each(|n| _ = append(&mut log, &Batch::of(1, 600, n), 0).unwrap());
        fs.fail_next(Op::Sync, ".log", io::ErrorKind::StorageFull);

        assert!(log.truncate(1, Reason::LostTail, at(0)).is_err());
        assert!(log.dir().offline_reason().is_some());
        assert!(has_marker(&fs));
    }

    #[test]
    fn nothing_is_rewritten_after_a_reboot() {
        let fs = after_failed_sync(2);
        fs.fail_always(Op::Write, ".log", io::ErrorKind::Other);

        assert!(opens(&fs));
        assert!(!has_marker(&fs));
    }
}
