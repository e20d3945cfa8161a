//! A node by its configuration: disks and limits of this machine, and keys that do not go together.

use super::Finding;
use crate::{
    base::ports::{Fs as _, Space},
    config::{Layers, ServerConfig, oauth},
    health_check::Unapplied,
    os::{OsFs, limits::raise_open_files},
};

/// Open files that a node should have at least: a partition and a connection take one each.
const OPEN_FILES: u64 = 100_000;

pub(super) fn examine(config: &ServerConfig) -> Vec<Finding> {
    let mut out = contradictions(&config.layers);
    out.extend(config.host_admission_risk().map(|(risk, fix)| Finding::new(risk, fix)));
    let fix = "change that listener's JAAS options, and restart the node";
    out.extend(oauth::warnings(config).into_iter().map(|what| Finding::new(what, fix)));
    if Unapplied::exists(config) {
        let fix =
            "look for \"Failed to apply\" there, or run vltava apply --dry-run on that directory";
        out.push(Finding::new(Unapplied::NOTICE, fix));
    }
    for dir in config.all_directories() {
        let shown = dir.display();
        match OsFs.space(&dir) {
            Ok(space) if space.is_roomy() => {}
            Ok(Space { total, usable }) => out.push(Finding::new(
                format!("{shown}: {} of {} MiB are free", usable >> 20, total >> 20),
                "add disk space, or lower the retention (log.retention.hours, log.retention.bytes)",
            )),
            Err(e) => out.push(Finding::new(
                format!("{shown}: {e}"),
                "make it a directory that is writable by the server's user, and format it (vltava \
                 storage format)",
            )),
        }
    }
    let files = raise_open_files();
    if files < OPEN_FILES {
        out.push(Finding::new(
            format!(
                "the open file limit here is {files}; each partition and connection uses one file \
                 descriptor"
            ),
            "raise it: LimitNOFILE=100000 in the systemd unit, or ulimit -n in the shell that \
             starts it",
        ));
    }
    out
}

/// Keys of which each is fine alone.
fn contradictions(layers: &Layers) -> Vec<Finding> {
    let number = |key: &str| layers.get::<i64>(key);
    // The first must not be larger than the second.
    let replica_counts = [
        (
            "min.insync.replicas",
            "default.replication.factor",
            "new topics reject writes with acks=all",
        ),
        (
            "transaction.state.log.min.isr",
            "transaction.state.log.replication.factor",
            "transactions cannot start",
        ),
        (
            "share.coordinator.state.topic.min.isr",
            "share.coordinator.state.topic.replication.factor",
            "share groups cannot persist their state",
        ),
    ];
    let sizes =
        ("message.max.bytes", "socket.request.max.bytes", "the largest batches are rejected");

    // The default of a replica count follows the cluster, so it contradicts nothing.
    let is_given = |key: &str| layers.given(key).is_some();
    let given =
        replica_counts.into_iter().filter(|(small, large, _)| is_given(small) && is_given(large));
    let broken = given.chain([sizes]).filter(|(small, large, _)| number(small) > number(large));
    let finding = |(small, large, so): (&str, &str, &str)| {
        Finding::new(
            format!("{small}={} is greater than {large}={}: {so}", number(small), number(large)),
            format!("raise {large}, or lower {small}"),
        )
    };
    broken.map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load;

    fn found(text: &str) -> Vec<Finding> {
        let sources = load::Sources { path: "f", text, ..Default::default() };
        contradictions(&Layers::fixed(load::load(&sources).unwrap().settings))
    }

    #[test]
    fn keys_that_do_not_go_together_are_named_with_their_values() {
        assert_eq!(found("num.partitions=3"), []);
        assert_eq!(found("min.insync.replicas=2"), []);
        assert_eq!(found("transaction.state.log.replication.factor=1"), []);
        assert_eq!(found("message.max.bytes=2000000000").len(), 1);

        let one = found("min.insync.replicas=2\ndefault.replication.factor=1");
        assert_eq!(one.len(), 1);
        let want = "min.insync.replicas=2 is greater than default.replication.factor=1: ";
        assert!(one[0].what.starts_with(want), "{}", one[0].what);
    }
}
