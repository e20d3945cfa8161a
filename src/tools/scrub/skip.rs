//! `--skip`: shows, and with `--execute` gives up, the corrupt records that no replica has.

use std::{ops::Range, process::ExitCode, time::Duration};

use serde_json::{Value, json};

use super::{Scope, SkipOptions, connect, partitions, scan::Scan, scrub};
use crate::{
    admin::{Admin, AdminError, configs::Kind},
    base::Offset,
    health_check::within,
    output::{self, fail, print},
    wire::{
        manage::ManageRequest,
        scrub::{ScrubRequest, action},
    },
};

/// Skipping needs no controller, so it does not wait long for one.
const STRAYS_TIMEOUT: Duration = Duration::from_secs(5);

type Ranges = Vec<Range<Offset>>;

pub(super) async fn run(
    admin: &mut Admin,
    scope: &Scope,
    options: &SkipOptions,
) -> Result<ExitCode, AdminError> {
    let partitions = partitions(admin, scope).await?;
    let (Some(topic), [partition]) = (&scope.topic, &partitions[..]) else {
        return Err(AdminError::usage("--skip needs --topic and --partition"));
    };
    let mut brokers = connect(admin, scope, &partitions).await?;
    // Only a fresh scrub proves what each replica has.
    let scan = Scan::run(&mut brokers, scope).await;
    let request = |action, offsets: &Range<Offset>| ScrubRequest {
        action,
        ranges: vec![partition.range(offsets)],
        ..ScrubRequest::default()
    };
    let get_bounds = request(action::DIGEST, &(0..0));
    let (mut corrupt, mut readable, mut affected) = (Vec::new(), Vec::new(), Vec::new());
    for (id, response) in brokers.call(|_| Some(&get_bounds)).await {
        let (Some(state), Some(bounds)) = (scan.states.get(&id), response.ranges.first()) else {
            continue;
        };
        let error = AdminError::check(bounds.error_code, bounds.error_message.clone()).err();
        if let Some(why) = error.map(|e| e.to_string()).or_else(|| state.failures.first().cloned())
        {
            brokers.fail(id, why);
            continue;
        }
        let holes: Ranges = state.corrupt.iter().map(|c| c.from..c.to).collect();
        // Above its high watermark, a replica that is out of sync may hold other records.
        let end = if partition.state.isr_nodes.contains(&id) {
            bounds.log_end
        } else {
            bounds.high_watermark
        };
        readable.extend(subtract(std::iter::once(bounds.log_start..end).collect(), &holes));
        affected.extend((!holes.is_empty()).then_some(id));
        corrupt.extend(holes);
    }
    let (name, lost) = (&partition.name, subtract(corrupt, &readable));
    for (id, why) in &brokers.failed {
        _ = print(&format!("NOT CHECKED: broker {id} has a replica of {name}, but {why}\n"));
    }
    _ = output::report_json(|| {
        let ranges = lost.iter().map(|range| json!({ "from": range.start, "to": range.end }));
        json!({
            "topic": topic, "partition": partition.state.partition_index,
            "lostOffsets": ranges.collect::<Value>(), "uncheckedBrokers": brokers.failed,
        })
    });

    if lost.is_empty() {
        return Ok(match (affected.is_empty(), brokers.failed.is_empty()) {
            (true, true) => print(&format!("Nothing to skip: no replica of {name} is corrupt.\n")),
            (true, false) => fail("Nothing to skip on the replicas that could be checked."),
            (false, _) => fail(
                "Nothing to skip: another replica has the corrupt records. Run without --skip \
                 to see why they are not repaired.",
            ),
        });
    }
    _ = print(&format!(
        "No available replica of {name} has these records. Skipping loses them permanently:\n"
    ));
    for range in &lost {
        _ = print(&format!("  offsets {} to {}\n", range.start, range.end - 1));
    }
    _ = print(&consequences(admin, topic).await);
    warn_of_strays(admin, name).await;
    if !brokers.failed.is_empty() && !options.ignore_unavailable_replicas {
        return Ok(fail(
            "Nothing was skipped: a replica that was not checked may have the records. Bring it \
             back online to repair them; if it is permanently lost, add \
             --ignore-unavailable-replicas.",
        ));
    }
    if !options.execute {
        return Ok(print("Nothing was skipped. Add --execute to skip these offsets.\n"));
    }
    affected.sort_by_key(|id| *id != partition.state.leader_id);
    for id in affected {
        for range in &lost {
            let skip = request(action::SKIP, range);
            let response = brokers.call(|to| (to == id).then_some(&skip)).await.remove(&id);
            let failure = match response.and_then(|mut r| r.ranges.pop()) {
                Some(r) => {
                    AdminError::check(r.error_code, r.error_message).err().map(|e| e.to_string())
                }
                None => brokers.failed.get(&id).cloned(),
            };
            if let Some(why) = failure {
                return Ok(fail(&format!(
                    "Failed to skip offsets {} to {} on broker {id}: {why}",
                    range.start,
                    range.end - 1
                )));
            }
        }
        _ = print(&format!("Skipped on broker {id}.\n"));
    }
    Ok(scrub(admin, scope).await?.print())
}

/// A repair reads only the strays of its own broker, and not all that they have.
async fn warn_of_strays(admin: &Admin, name: &str) {
    let (mut manager, request) = (admin.manager(), ManageRequest::default());
    match within(manager.steps(), STRAYS_TIMEOUT, manager.manage(&request)).await {
        Ok(status) => {
            for dir in status.directories.iter().filter(|dir| dir.strays > 0) {
                output::note(&format!(
                    "Warning: {} of broker {} has strays. If one is named {name}.*-stray, keep \
                     it: it may have these records.",
                    dir.path, dir.broker
                ));
            }
        }
        Err(e) => {
            output::note(&format!(
                "Warning: strays may have these records, and were not listed: {e}"
            ));
        }
    }
}

async fn consequences(admin: &mut Admin, topic: &str) -> String {
    let internal = match topic {
        "__consumer_offsets" => Some(
            "groups may fall back to older committed offsets or to auto.offset.reset, and \
             deleted groups may reappear",
        ),
        "__transaction_state" => Some(
            "fenced producers may be accepted again, and transactions may hang (`vltava \
             transactions find-hanging`)",
        ),
        "__share_group_state" => {
            Some("share groups may get acknowledged records again, or lose their start offsets")
        }
        _ => None,
    };
    if let Some(effect) = internal {
        return format!("This is an internal topic: {effect}.\n");
    }
    let configs = admin.configs(Kind::Topic, topic, false).await.ok();
    let policy =
        configs.and_then(|all| all.into_iter().find(|c| c.name == "cleanup.policy")?.value);
    let effect = "a key may vanish or fall back to an older value, and a deleted key may reappear";
    let compaction = match policy {
        Some(policy) if policy.contains("compact") => {
            format!("The topic is compacted: {effect}.\n")
        }
        Some(_) => String::new(),
        None => format!("If the topic is compacted, {effect}.\n"),
    };
    compaction
        + "If transactions wrote to these offsets, consumers may see only part of one, and one \
           whose marker is lost may hang (`vltava transactions find-hanging`) or end like its \
           producer's next.\n"
}

/// The offsets in `ranges` and not in `others`, sorted and merged.
fn subtract(mut ranges: Ranges, others: &[Range<Offset>]) -> Ranges {
    for other in others.iter().filter(|other| !other.is_empty()) {
        let split =
            |r: Range<Offset>| [r.start..r.end.min(other.start), r.start.max(other.end)..r.end];
        ranges = ranges.into_iter().flat_map(split).filter(|r| !r.is_empty()).collect();
    }
    ranges.retain(|r| !r.is_empty());
    ranges.sort_by_key(|r| r.start);
    ranges.dedup_by(|next, last| {
        let touches = next.start <= last.end;
        if touches {
            last.end = last.end.max(next.end);
        }
        touches
    });
    ranges
}

#[cfg(test)]
mod tests {
    use super::subtract;

    #[test]
    fn only_offsets_that_no_replica_has_are_lost() {
        assert_eq!(subtract(vec![20..40, 10..30, 50..60], &[0..12, 35..55]), [12..35, 55..60]);
        assert_eq!(subtract(vec![0..5, 5..9], &[3..4, 7..7]), [0..3, 4..9]);
        assert_eq!(subtract(vec![1..2, 4..5], &[0..3, 3..9]), []);
    }
}
