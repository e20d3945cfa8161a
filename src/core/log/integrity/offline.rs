//! The scrub of a stopped broker's log directory. It opens the logs as a start would, so its findings
//! are on disk and the next start repairs them.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use super::{Interrupted, Manifest, ScrubScope, outline, scrub};
use crate::{
    base::{Now, TopicPartition},
    log::{CorruptRange, DirState, Log, LogDir, OffsetFile},
};

/// Scrubs the `wanted` logs of a directory that was just opened, and returns the corrupt ranges of
/// each. `progress` gets the bytes read since its last call.
///
/// # Errors
/// The directory cannot be read or written.
pub fn scrub_offline(
    dir: &Arc<LogDir>,
    state: &DirState,
    wanted: &dyn Fn(&TopicPartition) -> bool,
    now: Now,
    progress: &mut dyn FnMut(&TopicPartition, u64),
) -> Result<BTreeMap<TopicPartition, Vec<CorruptRange>>, Interrupted> {
    let manifest = Manifest::read(dir, state)?;
    let mut logs: BTreeMap<_, _> =
        state.partitions.iter().map(|p| (p.tp.clone(), p.known)).collect();
    // After a crash the manifest may still name a partition that was deleted on purpose.
    for tp in manifest.logs.keys().filter(|_| state.clean) {
        logs.entry(tp.clone()).or_default();
    }
    let (mut out, mut recovery_points) = (BTreeMap::new(), state.recovery_points.clone());
    for (tp, known) in logs.iter_mut().filter(|(tp, _)| wanted(tp)) {
        let recorded = manifest.logs.get(tp).map(|e| e.topic_id);
        let topic_id = if state.clean { recorded } else { dir.topic_id(tp)?.or(recorded) };
        let (init, expected) = manifest.plan(state, tp, topic_id, *known, manifest.config(tp));
        let outline = topic_id.map(|id| outline(&manifest, tp, id)).unwrap_or_default();
        let (log, full) = Log::open_or_defer(Arc::clone(dir), init, expected, outline, now)?;
        let log = RefCell::new(full.map_or(Ok(log), Err)?);
        scrub(&log, ScrubScope::All, now, &mut |bytes| {
            progress(tp, bytes);
            true
        })?;
        let mut log = log.into_inner();
        *known = log.close_clean(now)?;
        if state.clean {
            recovery_points.insert(tp.clone(), log.recovery_point());
        }
        out.insert(tp.clone(), log.corruption());
    }
    // Corrupt logs leave the list of those that a start need not load.
    if state.clean && out.values().any(|ranges| !ranges.is_empty()) {
        dir.write_offsets(OffsetFile::RecoveryPoint, &recovery_points)?;
        let known = logs.into_iter().filter_map(|(tp, known)| Some((tp, known?))).collect();
        dir.mark_clean(state.broker_epoch.unwrap_or(-1), &known)?;
    }
    Ok(out)
}
