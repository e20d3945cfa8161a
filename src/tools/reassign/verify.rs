//! `--verify`: how far a reassignment is. When nothing moves any more, its throttles go.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use serde_json::{Value, json};

use super::{
    super::{
        admin::{Admin, AdminError, partitions::TopicPartition},
        args, output,
    },
    Arguments, Move, moves,
    plan::Plan,
    replicas::{self, Dirs, Replica},
    throttles,
};
use crate::client::partial::Gap;

/// Says how far `wanted` is.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn verify(
    admin: &mut Admin,
    a: &Arguments,
    wanted: &Plan,
) -> Result<(), AdminError> {
    let moves = moves(admin).await?;
    let names: BTreeSet<&str> = wanted.replicas.keys().map(|tp| tp.topic.as_str()).collect();
    let mut current = BTreeMap::<TopicPartition, Vec<i32>>::new();
    for name in names {
        match replicas::current(admin, &[name].into()).await {
            Ok(found) => current.extend(found),
            // A topic that is gone has no replicas.
            Err(e) if e.code() == Some(crate::base::ErrorCode::UnknownTopicOrPartition) => {}
            Err(e) => output::warn([Gap::unchecked(format!("topic {name}"), e)]),
        }
    }
    let dirs = match wanted.dirs.is_empty() {
        true => BTreeMap::new(),
        false => replicas::dirs(admin, &wanted.replicas).await?,
    };
    let (dirs_text, dirs_move) = of_dirs(&wanted.dirs, &dirs);
    let text = format!("{}{dirs_text}\n", of_partitions(&wanted.replicas, &moves, &current));
    _ = output::report(&text, || {
        let partitions = wanted.replicas.iter().map(|(tp, target)| {
            json!({
                "topic": tp.topic, "partition": tp.partition, "inProgress": moves.contains_key(tp),
                "replicas": current.get(tp), "targetReplicas": target,
            })
        });
        let directories = wanted.dirs.iter().map(|(replica, target)| {
            let found = dirs.get(replica);
            json!({
                "topic": replica.tp.topic, "partition": replica.tp.partition,
                "broker": replica.broker, "targetLogDir": target,
                "logDir": found.and_then(|dirs| dirs.current.as_ref()),
                "futureLogDir": found.and_then(|dirs| dirs.future.as_ref()),
            })
        });
        let partitions: Value = partitions.collect();
        json!({ "partitions": partitions, "logDirs": directories.collect::<Value>() })
    });

    if moves.is_empty() && !dirs_move && !a.preserve_throttles {
        throttles::clear(admin, &wanted.replicas).await?;
    }
    Ok(())
}

fn of_partitions(
    wanted: &BTreeMap<TopicPartition, Vec<i32>>,
    moves: &BTreeMap<TopicPartition, Move>,
    current: &BTreeMap<TopicPartition, Vec<i32>>,
) -> String {
    let mut out = "Status of partition reassignment:\n".to_owned();
    for (tp, replicas) in wanted {
        let now = current.get(tp).map(Vec::as_slice).unwrap_or_default();
        let _ = if moves.contains_key(tp) {
            writeln!(out, "Reassignment of partition {tp} is still in progress.")
        } else if now == replicas {
            writeln!(out, "Reassignment of partition {tp} is completed.")
        } else {
            let (now, wanted) = (args::joined(now), args::joined(replicas));
            writeln!(
                out,
                "There is no active reassignment of partition {tp}, but replica set is {now} \
                 rather than {wanted}."
            )
        };
    }
    out
}

/// What became of moves between directories, and whether one is under way.
fn of_dirs(wanted: &BTreeMap<Replica, String>, found: &BTreeMap<Replica, Dirs>) -> (String, bool) {
    let (mut lines, mut moving) = (Vec::new(), false);
    for (replica, dir) in wanted {
        let (tp, broker) = (&replica.tp, replica.broker);
        lines.push(match found.get(replica) {
            None => format!(
                "Partition {tp} cannot be found in any live log directory on broker {broker}."
            ),
            Some(Dirs { future: Some(future), .. }) => {
                moving = true;
                if future == dir {
                    format!("Reassignment of replica {replica} is still in progress.")
                } else {
                    format!(
                        "Partition {tp} on broker {broker} is being moved to log dir {future} \
                         instead of {dir}."
                    )
                }
            }
            Some(Dirs { current: Some(current), .. }) if current == dir => {
                format!("Reassignment of replica {replica} completed successfully.")
            }
            Some(Dirs { current: Some(current), .. }) => format!(
                "Partition {tp} on broker {broker} is not being moved from log dir {current} to \
                 {dir}."
            ),
            Some(Dirs { current: None, .. }) => format!(
                "Partition {tp} is not found in any live log dir on broker {broker}. There is \
                 likely an offline log directory on the broker."
            ),
        });
    }
    (lines.join("\n"), moving)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_is_moving_done_or_elsewhere() {
        let tp = |p| TopicPartition::new("t", p);
        let wanted = BTreeMap::from([(tp(0), vec![2]), (tp(1), vec![2]), (tp(2), vec![2])]);
        let moves = BTreeMap::from([(tp(0), Move::default())]);
        let current = BTreeMap::from([(tp(0), vec![1, 2]), (tp(1), vec![2]), (tp(2), vec![1, 3])]);
        let expected = "\
Status of partition reassignment:
Reassignment of partition t-0 is still in progress.
Reassignment of partition t-1 is completed.
There is no active reassignment of partition t-2, but replica set is 1,3 rather than 2.
";
        assert_eq!(of_partitions(&wanted, &moves, &current), expected);
    }

    #[test]
    fn each_directory_is_told_of() {
        let replica = |p| Replica::new(&TopicPartition::new("t", p), 1);
        let dirs = |current: Option<&str>, future: Option<&str>| Dirs {
            current: current.map(str::to_owned),
            future: future.map(str::to_owned),
        };
        let wanted = (0..5).map(|p| (replica(p), "/b".to_owned())).collect();
        let found = BTreeMap::from([
            (replica(0), dirs(Some("/b"), None)),
            (replica(1), dirs(Some("/a"), Some("/b"))),
            (replica(2), dirs(Some("/a"), None)),
            (replica(3), dirs(Some("/a"), Some("/c"))),
        ]);
        let (text, moving) = of_dirs(&wanted, &found);
        let lines: Vec<&str> = text.lines().collect();
        assert!(moving);
        assert_eq!(lines[0], "Reassignment of replica t-0-1 completed successfully.");
        assert_eq!(lines[1], "Reassignment of replica t-1-1 is still in progress.");
        assert!(lines[2].ends_with("is not being moved from log dir /a to /b."), "{text}");
        assert!(lines[3].ends_with("is being moved to log dir /c instead of /b."), "{text}");
        assert!(lines[4].contains("cannot be found in any live log directory"), "{text}");
    }
}
