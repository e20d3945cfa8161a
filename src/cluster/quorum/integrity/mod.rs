//! Integrity of the metadata directory: `survey` finds corruption without changing a file, `repair`
//! sets it aside, and `scrub` does both while the node runs. Uses `base`, `config`, `log`, `record`.

pub(super) mod commit_point;
pub(super) mod copy;
pub(super) mod mark;
pub(super) mod repair;
pub(super) mod scrub;
mod segments;
pub(super) mod small_files;
pub(super) mod survey;

use std::{
    fmt, io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use self::survey::{Checkpoints, Survey};
use super::{
    settings::{METADATA_DIR_NAME, QuorumError},
    storage::{image_store::StorePlace, origin::has_metadata},
};
use crate::base::{Offset, ports::Fs};

/// A corrupt or missing part of the metadata directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataFinding {
    /// The file.
    pub file: PathBuf,
    /// The offsets of the metadata log that are affected, if the file holds any.
    pub offsets: Option<Range<Offset>>,
    /// What is wrong.
    pub cause: String,
    /// Whether the node no longer depends on the corrupt bytes.
    pub repaired: bool,
}

impl MetadataFinding {
    pub(super) fn new(file: &Path, cause: impl fmt::Display) -> Self {
        Self { file: file.to_owned(), offsets: None, cause: cause.to_string(), repaired: false }
    }

    /// Records and logs the outcome of a repair.
    pub(super) fn after(mut self, repair: &io::Result<()>) -> Self {
        self.repaired = repair.is_ok();
        match repair {
            Ok(()) => tracing::warn!("Repaired corrupt metadata: {self}"),
            Err(e) => {
                self.cause = format!("{}; the repair failed: {e}", self.cause);
                tracing::error!("Found corrupt metadata: {self}");
            }
        }
        self
    }
}

impl fmt::Display for MetadataFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        if let Some(offsets) = &self.offsets {
            write!(f, ", offsets {} to {}", offsets.start, offsets.end.saturating_sub(1))?;
        }
        write!(f, ": {}", self.cause)
    }
}

/// Verifies the `metadata.log.dir` of a stopped controller or broker, and changes nothing. Indexes
/// are not checked: every start rebuilds them. A torn tail is not a finding.
///
/// # Errors
/// `Foreign` if the metadata is Apache Kafka's, `Storage` if a file cannot be read.
pub fn verify_at_rest(
    fs: &Arc<dyn Fs>,
    metadata_dir: &Path,
) -> Result<Vec<MetadataFinding>, QuorumError> {
    has_metadata(&**fs, metadata_dir)?;
    let partition_dir = metadata_dir.join(METADATA_DIR_NAME);
    let survey = Survey::take(fs, &partition_dir, Checkpoints::All);
    let mut findings = survey
        .map_err(|source| QuorumError::Storage { path: partition_dir.clone(), source })?
        .findings;
    findings.extend(StorePlace::new(Arc::clone(fs), &partition_dir).verify());
    findings.extend(small_files::verify(&**fs, metadata_dir));
    Ok(findings)
}

/// Names the file in an I/O error.
fn in_file(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |e| io::Error::new(e.kind(), format!("{}: {e}", path.display()))
}

/// A missing file is `None`; every other error stays one.
pub(super) fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
