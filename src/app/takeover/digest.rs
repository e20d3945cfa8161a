//! What a stopped node has, a line for each thing: equal before and after a takeover, whichever system the
//! directories are for. Every byte of every log is read, and its checksums are checked.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    base::ports::{File, Fs, OpenMode},
    config::meta_properties::METADATA_LOG,
    log::{OffsetFile, Scanner, checkpoint, names},
    metadata::{Image, Record, listing::Resource},
    record::{LogDigest, batch::check_crc},
};

/// Bytes that are read at a time.
const WINDOW: usize = 4 << 20;
/// Settings that begin like this are ours alone.
const OURS: &str = "vltava.";

/// The lines of the metadata. Features and nodes are not among them: those of the other system differ.
pub(super) fn of_image(image: &Image) -> Vec<String> {
    let line = |record| {
        let thing = match &record {
            Record::Topic { name, id } => Resource::Topic(
                name,
                *id,
                image.topics().by_id(*id).map_or(0, |t| t.iter().count()),
            ),
            Record::Config { resource, key, value } if !key.starts_with(OURS) => {
                Resource::Setting(resource, key, value.as_deref().unwrap_or_default())
            }
            Record::ScramCredential { user, mechanism, credential } => {
                Resource::User(user, mechanism.name(), credential.iterations)
            }
            Record::Acl { acl, .. } => Resource::Acl(acl),
            Record::ClientQuota { entity, key, limit: Some(limit) } => {
                Resource::Quota(entity, key, *limit)
            }
            Record::DelegationToken(token) => {
                return Some(Resource::Token(&token.id, &token.owner.to_string()).to_string());
            }
            _ => return None,
        };
        Some(thing.to_string())
    };
    image.to_records().filter_map(line).collect()
}

/// The lines of the logs in `dirs`.
pub(super) fn of_logs(fs: &dyn Fs, dirs: &[PathBuf]) -> io::Result<Vec<String>> {
    let mut out = Vec::new();
    for dir in dirs {
        let starts = match fs.read(&dir.join(OffsetFile::LogStart.name()), 64 << 20) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
            text => text?,
        };
        let starts = checkpoint::parse_offsets(&String::from_utf8_lossy(&starts));
        let starts = starts.unwrap_or_default();
        for entry in fs.read_dir(dir)?.iter().filter(|e| e.is_dir && e.name != METADATA_LOG) {
            let Some(tp) = crate::base::TopicPartition::from_dir_name(&entry.name) else {
                continue;
            };
            let start = starts.get(&tp).copied().unwrap_or(0);
            let digest = of_log(fs, &dir.join(&entry.name), start)?;
            if !digest.is_untouched() {
                out.push(format!("log {tp} {digest}"));
            }
        }
    }
    Ok(out)
}

fn of_log(fs: &dyn Fs, partition_dir: &Path, start: i64) -> io::Result<LogDigest> {
    let mut segments = fs.read_dir(partition_dir)?;
    segments.retain(|e| matches!(names::parse_file(&e.name), Some((_, names::LOG))));
    let base = |name: &str| names::parse_file(name).map_or(0, |(at, _)| at);
    let first = segments.first().map_or(0, |segment| base(&segment.name));
    let mut digest = LogDigest::new(first.max(start));
    for segment in segments {
        digest.reach(base(&segment.name));
        let file = fs.open(&partition_dir.join(&segment.name), OpenMode::Read)?;
        let mut scanner = Scanner::new(Arc::clone(&file), 0, segment.len, WINDOW);
        while let (from, Some(next)) = (scanner.pos(), scanner.next_batch()?) {
            // `log.preallocate` leaves zeros after the last batch.
            if next.is_err() && is_zero(&*file, from..segment.len)? {
                break;
            }
            let damaged = |e: &dyn std::fmt::Display| {
                let at = partition_dir.join(&segment.name);
                io::Error::new(io::ErrorKind::InvalidData, format!("{}: {e}", at.display()))
            };
            let (at, header) = next.map_err(|e| damaged(&e))?;
            check_crc(&header, scanner.body(at, &header)?).map_err(|e| damaged(&e))?;
            digest.add(&header);
        }
    }
    Ok(digest)
}

fn is_zero(file: &dyn File, range: Range<u64>) -> io::Result<bool> {
    let mut buffer = vec![0; WINDOW];
    for at in range.clone().step_by(WINDOW) {
        buffer.truncate(usize::try_from(range.end - at).unwrap_or(WINDOW));
        file.read_exact_at(&mut buffer, at)?;
        if buffer.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    Ok(true)
}
