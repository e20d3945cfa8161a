//! `vltava histcheck --metadata-log DIR`: the states of every partition, in order, as a node's
//! metadata log has them, and the voters of the quorum: `leader` and `voters` events for the history
//! checker.

use std::{fmt::Write as _, path::Path};

use bytes::Bytes;

use crate::{
    base::{NodeId, Uuid, ports::Fs as _},
    metadata::{Loader, PartitionDiff, Position, record::decode_batch},
    os::OsFs,
    quorum::voters_named,
    record::{BatchHeader, Records, batch},
};

/// Longest segment that is read, in bytes.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;

/// The events of the log in `dir` (a node's `__cluster_metadata-0`), a line each. What stands behind
/// the last whole entry is not looked at.
///
/// # Errors
/// One line: the directory cannot be read, or its log does not begin with the cluster.
pub(super) fn events(dir: &Path) -> Result<String, String> {
    let describe = |e: &dyn std::fmt::Display| format!("{}: {e}", dir.display());
    let entries = OsFs.read_dir(dir).map_err(|e| describe(&e))?;
    let mut names: Vec<_> = entries.into_iter().map(|e| e.name).collect();
    names.retain(|n| n.ends_with(".log"));
    names.sort_unstable();
    let (mut loader, mut out) = (Loader::default(), String::new());
    let mut next = 0;
    for name in names {
        let bytes = OsFs.read(&dir.join(&name), SEGMENT_BYTES_MAX).map_err(|e| describe(&e))?;
        for entry in batch::batches(&bytes) {
            let Ok((header, entry)) = entry else { break };
            if header.base_offset != next {
                let at = header.base_offset;
                return Err(describe(&format!("found offset {at}, expected {next}")));
            }
            next = header.last_offset() + 1;
            let done = if header.is_control() {
                write_voters(&header, entry, &mut out)
            } else {
                replay(&mut loader, &header, entry, &mut out)
            };
            done.map_err(|e| describe(&e))?;
        }
    }
    Ok(out)
}

fn write_voters(header: &BatchHeader, entry: &[u8], out: &mut String) -> Result<(), String> {
    let voters = voters_named(&Bytes::copy_from_slice(entry)).map_err(|e| e.to_string())?;
    if let Some(voters) = voters {
        let one = |(id, directory): &(NodeId, Uuid)| format!(r#""{id} on {directory}""#);
        let (at, all) = (header.base_offset, voters.iter().map(one).collect::<Vec<_>>().join(","));
        let _ = writeln!(out, r#"{{"voters":{{"at":{at},"voters":[{all}]}}}}"#);
    }
    Ok(())
}

fn replay(
    loader: &mut Loader,
    header: &BatchHeader,
    entry: &[u8],
    out: &mut String,
) -> Result<(), String> {
    let at = Position { offset: header.base_offset, epoch: header.partition_leader_epoch };
    let section = entry.get(batch::BATCH_BODY_AT..).unwrap_or_default();
    let record = Records::new(section, 1).next().ok_or("an entry without a record")?;
    let value = record.map_err(|e| e.to_string())?.value.unwrap_or_default();
    let records = decode_batch(value.to_vec()).map_err(|e| e.to_string())?;
    let update = loader.load_batch(at, &records).map_err(|e| e.to_string())?;
    let Some(update) = update else { return Ok(()) };
    for diff in update.delta.changed_partitions() {
        write_diff(&diff, out);
    }
    Ok(())
}

fn write_diff(diff: &PartitionDiff<'_>, out: &mut String) {
    let Some(now) = diff.new else { return };
    let ids =
        |nodes: &[NodeId]| nodes.iter().map(|n| n.0.to_string()).collect::<Vec<_>>().join(",");
    // Names of topics have no characters that JSON escapes.
    let _ = writeln!(
        out,
        r#"{{"leader":{{"tp":["{}",{}],"node":{},"epoch":{},"pe":{},"isr":[{}],"elr":[{}],{}}}}}"#,
        diff.topic,
        diff.partition,
        now.leader.map_or(-1, |n| n.0),
        now.leader_epoch,
        now.partition_epoch,
        ids(&now.isr),
        ids(now.elr()),
        format_args!(r#""last":[{}]"#, ids(now.last_known_elr())),
    );
}
