//! The [`History`] that this node belongs to. Every call to a controller names it, and calls from
//! another one are rejected: joining two logs would lose records and repeat producer ids.
//!
//! It has a file of its own, because a node that starts has not applied its log yet, and a broker
//! stores its image only now and then.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{sync::watch, time::Instant};

use super::integrity::if_present;
use crate::{
    base::{Uuid, ports::Fs},
    metadata::{History, Image},
    record::batch::crc32c,
};

const FILE_NAME: &str = "history";
const FILE_BYTES_MAX: u64 = 256;
/// A conflict is reported for so long after the last rejected call.
const CONFLICT_LASTS: Duration = Duration::from_secs(30);

/// Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lineage {
    own: watch::Sender<Option<History>>,
    conflict: Arc<Mutex<Option<(String, Instant)>>>,
}

/// The history in the metadata `partition_dir`; `None` if the file is missing or corrupt.
pub(crate) fn read(fs: &dyn Fs, partition_dir: &Path) -> io::Result<Option<History>> {
    let bytes = match if_present(fs.read(&partition_dir.join(FILE_NAME), FILE_BYTES_MAX)) {
        Err(e) if e.kind() == io::ErrorKind::FileTooLarge => None,
        read => read?,
    };
    let text = String::from_utf8_lossy(bytes.as_deref().unwrap_or_default());
    let history = text.split(' ').next().and_then(|word| word.parse().ok());
    Ok(history.filter(|history| encode(*history) == text))
}

pub(crate) fn write(fs: &dyn Fs, partition_dir: &Path, history: History) -> io::Result<()> {
    fs.write_atomic(&partition_dir.join(FILE_NAME), encode(history).as_bytes())
}

fn encode(history: History) -> String {
    let text = history.to_string();
    format!("{text} {}\n", crc32c(text.as_bytes()))
}

impl Lineage {
    pub(crate) fn get(&self) -> Option<History> {
        *self.own.borrow()
    }

    /// Takes the history of a newer image, or of the file.
    pub(crate) fn set(&self, history: Option<History>) {
        let Some(history) = history else { return };
        self.own.send_if_modified(|own| own.replace(history) != Some(history));
    }

    /// Takes the history of `image`, unless it is that of the image `before`.
    pub(crate) fn follow(&self, before: &Image, image: &Image) {
        self.set(History::of(image).filter(|history| Some(*history) != History::of(before)));
    }

    /// This broker has read entries that the controllers have lost. It leaves their history, so
    /// that they reject it even when their log has grown past its position.
    pub(crate) fn diverge(&self) {
        let generation = self.get().map_or(0, |history| history.generation);
        self.set(Some(History { generation, id: Uuid::ONE }));
    }

    /// Remembers why another node and this one reject each other.
    pub(crate) fn note_conflict(&self, why: &str) {
        let mut conflict = self.conflict.lock().unwrap_or_else(PoisonError::into_inner);
        *conflict = Some((why.to_owned(), Instant::now()));
    }

    pub(crate) fn conflict(&self) -> Option<String> {
        let conflict = self.conflict.lock().unwrap_or_else(PoisonError::into_inner);
        conflict
            .as_ref()
            .filter(|(_, at)| at.elapsed() < CONFLICT_LASTS)
            .map(|(why, _)| why.clone())
    }

    /// Keeps the file in `partition_dir` up to date. It says `stored` now. Never ends.
    pub(crate) async fn keep(
        self,
        fs: Arc<dyn Fs>,
        partition_dir: PathBuf,
        mut stored: Option<History>,
    ) {
        let mut own = self.own.subscribe();
        while let Ok(Some(history)) = own.wait_for(|h| *h != stored).await.map(|h| *h) {
            stored = Some(history);
            let (fs, partition_dir) = (Arc::clone(&fs), partition_dir.clone());
            let written =
                tokio::task::spawn_blocking(move || write(&*fs, &partition_dir, history)).await;
            if let Ok(Err(e)) = written {
                tracing::warn!("Failed to store the identity of the metadata history: {e}");
            }
        }
    }
}
