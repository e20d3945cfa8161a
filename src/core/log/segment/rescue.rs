//! Saves a segment that was deleted under a running broker, while its descriptor is still open.

use std::{io, path::Path};

use super::Segment;
use crate::{
    base::ports::{File, Fs, OpenMode},
    log::{LogError, log::Home, names},
};

const COPY_BYTES: usize = 1 << 20;

impl Segment {
    /// Writes the file again if only the descriptor has it. On an error that stays open.
    pub(in crate::log) fn rescue(&mut self, home: Home<'_>) -> Result<(), LogError> {
        if !self.file.is_open() && self.held_file().is_none() {
            return Ok(());
        }
        let file = self.log_file(home)?;
        let path = home.path(self.base, names::LOG);
        let fault = |e| home.dir.fault("restoring", &path, e);

        // Opening a deleted file by its path creates it empty.
        let fs = home.dir.fs();
        if fs.stat(&path).map_err(fault)?.is_some_and(|entry| entry.len > 0) {
            return Ok(());
        }
        let size = file.len().map_err(fault)?.min(self.size);
        if size == 0 {
            return Ok(());
        }

        home.restore_folder()?;
        write_copy(&**fs, &*file, size, &path).map_err(fault)?;
        self.close_files(home.dir.files());
        tracing::warn!(
            partition = %home.tp,
            "Restored {}, which was deleted while in use. To free space, lower the retention",
            path.display()
        );
        home.dir.sync_dir(&home.dir.folder(home.tp))?;
        home.dir.sync_dir(home.dir.path())
    }
}

fn write_copy(fs: &dyn Fs, source: &dyn File, size: u64, path: &Path) -> io::Result<()> {
    let tmp = path.with_extension(format!("{}{}", names::LOG, names::TMP));
    let write = || -> io::Result<()> {
        let target = fs.open(&tmp, OpenMode::Truncate)?;
        let mut buffer = vec![0; COPY_BYTES];
        for position in (0..size).step_by(COPY_BYTES) {
            buffer.truncate(usize::try_from(size - position).unwrap_or(COPY_BYTES));
            source.read_exact_at(&mut buffer, position)?;
            target.write_all_at(&[&buffer], position)?;
        }
        target.sync()?;
        fs.rename(&tmp, path)
    };
    write().inspect_err(|_| _ = fs.remove_file(&tmp))
}
