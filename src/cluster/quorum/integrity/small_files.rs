//! The files that formatting writes: `meta.properties` and the bootstrap checkpoint. Blocking.

use std::path::Path;

use super::{
    MetadataFinding,
    repair::{copy_aside, move_aside},
};
use crate::{
    base::ports::Fs,
    config::load::properties,
    config::meta_properties::{
        DirState, Ensemble, META_PROPERTIES, META_PROPERTIES_BYTES_MAX, MetaProperties,
    },
    quorum::settings::METADATA_DIR_NAME,
    record::bootstrap::{
        BOOTSTRAP_BYTES_MAX, BOOTSTRAP_CHECKPOINT, BootstrapFile, FIRST_CHECKPOINT,
    },
};

pub(super) fn verify(fs: &dyn Fs, dir: &Path) -> Vec<MetadataFinding> {
    let mut findings = verify_bootstrap(fs, dir);
    findings.extend(verify_identity(fs, dir, None));
    findings
}

fn verify_identity(
    fs: &dyn Fs,
    dir: &Path,
    expected: Option<&MetaProperties>,
) -> Option<MetadataFinding> {
    let read = |path: &Path| super::if_present(fs.read(path, META_PROPERTIES_BYTES_MAX));
    let cause = match Ensemble::read([], dir, read).dirs.remove(dir)? {
        DirState::Formatted(found) if expected.is_none_or(|e| *e == found) => return None,
        DirState::Formatted(_) => "its ids differ from those that the node started with".to_owned(),
        DirState::Unformatted => "the file is missing".to_owned(),
        DirState::Damaged(cause) | DirState::Failed(cause) => cause,
    };
    Some(MetadataFinding::new(&dir.join(META_PROPERTIES), cause))
}

/// Rewrites `meta.properties` unless it has the ids that the node runs with.
pub(crate) fn scrub_identity(
    fs: &dyn Fs,
    dir: &Path,
    expected: &MetaProperties,
) -> Option<MetadataFinding> {
    let finding = verify_identity(fs, dir, Some(expected))?;
    let partition_dir = dir.join(METADATA_DIR_NAME);
    // Without the metadata log this may be the mount point of a disk that is gone: do not format it.
    let rewritten = fs.read_dir(&partition_dir).and_then(|_| {
        copy_aside(fs, &partition_dir, &finding.file, 0)?;
        let lines =
            expected.pairs().into_iter().map(|(key, value)| properties::line(key, &value) + "\n");
        fs.write_atomic(&finding.file, lines.collect::<String>().as_bytes())
    });
    Some(finding.after(&rewritten))
}

fn verify_bootstrap(fs: &dyn Fs, dir: &Path) -> Vec<MetadataFinding> {
    let files =
        [dir.join(BOOTSTRAP_CHECKPOINT), dir.join(METADATA_DIR_NAME).join(FIRST_CHECKPOINT)];
    let verify = |file: &Path| {
        let cause = match super::if_present(fs.read(file, BOOTSTRAP_BYTES_MAX)) {
            Ok(bytes) => BootstrapFile::decode(&bytes?).err()?.to_string(),
            Err(e) => e.to_string(),
        };
        Some(MetadataFinding::new(file, cause))
    };
    files.iter().filter_map(|file| verify(file)).collect()
}

/// Sets a corrupt bootstrap checkpoint aside. Only for a node that has metadata, which supersedes it.
pub fn set_aside_corrupt_bootstrap(fs: &dyn Fs, metadata_dir: &Path) -> Vec<MetadataFinding> {
    let set_aside = |finding: MetadataFinding| {
        let moved = move_aside(fs, &metadata_dir.join(METADATA_DIR_NAME), &finding.file);
        finding.after(&moved)
    };
    verify_bootstrap(fs, metadata_dir).into_iter().map(set_aside).collect()
}
