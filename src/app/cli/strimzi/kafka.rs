//! The image for a move has both servers (`packaging/strimzi`). The node's volumes select one, since
//! the operator cannot change a variable of all controllers while they are stopped.

use std::{
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use super::Keys;
use crate::{
    base::ports::Fs,
    config::{meta_properties::METADATA_LOG, value::split_list},
    log::LogDir,
    os::OsFs,
    quorum::{self, QuorumError},
    takeover::swap,
};

/// Strimzi's own start script, in that image.
const SCRIPT: &str = "/opt/kafka/kafka_run.strimzi.sh";
/// Strimzi's readiness probe reads the node's roles there.
const CONFIG_COPY: &str = "/tmp/strimzi.properties";
/// In the root of a volume, it keeps the start script from starting either server.
const HOLD_MARKER: &str = "vltava-hold";
/// Strimzi's script would format it, and brokers would take the empty metadata for their cluster's.
const NO_METADATA: &str = "this controller has no metadata, so the image with both servers cannot \
    tell which to start. Nothing was changed. Restore its volume. If a majority of the controllers \
    still runs, you can instead set spec.kafka.image to the image with only their server";

/// Replaces this process with Apache Kafka, if the image has it and the node is not Vltava's.
pub(super) fn start_if_its_node(keys: &Keys, config_text: &str) -> Result<(), String> {
    let lists = ["metadata.log.dir", "log.dirs"].into_iter().filter_map(|key| keys.get(key));
    let dirs: Vec<PathBuf> = lists.flat_map(|list| split_list(list)).map(PathBuf::from).collect();
    // Only the metadata directory has a ledger, and the node survives the failure of any other.
    dirs.first().map_or(Ok(()), |dir| hold_if_interrupted(dir))?;
    if !Path::new(SCRIPT).exists() {
        return Ok(());
    }

    let joins = keys.get("vltava.takeover.join").is_some_and(|on| on.eq_ignore_ascii_case("true"));
    if joins || has_our_metadata(&dirs)? {
        let copied = OsFs.write_atomic(Path::new(CONFIG_COPY), config_text.as_bytes());
        return copied.map_err(|e| format!("{CONFIG_COPY}: {e}"));
    }

    let is_controller = keys.get("process.roles").is_some_and(|roles| roles.contains("controller"));
    let has_log = |dir: &PathBuf| matches!(OsFs.stat(&dir.join(METADATA_LOG)), Ok(Some(_)));
    if is_controller && !dirs.iter().any(has_log) {
        return Err(NO_METADATA.to_owned());
    }

    // Kafka would ignore the acknowledged records that a killed Vltava broker has left.
    let files: Arc<dyn Fs> = Arc::new(OsFs);
    for dir in &dirs {
        LogDir::complete_segments(&files, dir).map_err(|e| e.to_string())?;
    }
    Err(format!("{SCRIPT}: {}", Command::new(SCRIPT).exec()))
}

/// In any directory: Strimzi's script deletes a metadata log that is not where the file says.
fn has_our_metadata(dirs: &[PathBuf]) -> Result<bool, String> {
    for dir in dirs {
        match quorum::has_metadata(&OsFs, dir) {
            Ok(true) => return Ok(true),
            Ok(false) | Err(QuorumError::Foreign(_)) => {}
            Err(e) => return Err(e.to_string()),
        }
    }
    Ok(false)
}

/// No command could be run in a container that exits at each start, so the next one waits.
fn hold_if_interrupted(dir: &Path) -> Result<(), String> {
    let ledger = swap::ledger(&OsFs, dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let Some(ledger) = ledger.filter(|ledger| !ledger.is_done()) else { return Ok(()) };

    let marker = dir.with_file_name(HOLD_MARKER);
    OsFs.write_atomic(&marker, b"").map_err(|e| format!("{}: {e}", marker.display()))?;
    Err(format!(
        "a takeover was interrupted on this node, so it is on hold: repeat `vltava takeover {}` in \
         this pod, and then run `vltava-hold off`",
        ledger.way.command()
    ))
}
