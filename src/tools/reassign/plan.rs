//! What shall be where: read from a file, printed as one, or made for topics and brokers.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use serde::{Deserialize, Serialize};

use super::{
    super::{
        admin::{Admin, AdminError, partitions::TopicPartition},
        args,
        output::{self, print},
    },
    Arguments,
    replicas::{self, Replica},
};

/// Where a replica lies if nobody chose.
pub(super) const ANY: &str = "any";

/// The file of `--reassignment-json-file`.
#[derive(Debug, Serialize, Deserialize)]
struct File {
    version: Option<i32>,
    partitions: Vec<Placed>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Placed {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    log_dirs: Option<Vec<String>>,
}

/// The file of `--topics-to-move-json-file`.
#[derive(Debug, Deserialize)]
struct Topics {
    version: Option<i32>,
    topics: Vec<Topic>,
}

#[derive(Debug, Deserialize)]
struct Topic {
    topic: String,
}

/// What shall be where.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// The replicas of each partition, the preferred leader first.
    pub(super) replicas: BTreeMap<TopicPartition, Vec<i32>>,
    /// The directories that were chosen.
    pub(super) dirs: BTreeMap<Replica, String>,
}

/// Reads the file of a reassignment.
///
/// # Errors
/// `Usage`: it cannot be read, or says what cannot be.
pub(super) fn read(path: &Path) -> Result<Plan, AdminError> {
    args::read_json(path).and_then(plan).map_err(AdminError::Usage)
}

fn plan(file: File) -> Result<Plan, String> {
    check_version(file.version)?;
    if file.partitions.is_empty() {
        return Err("Partition reassignment list cannot be empty".to_owned());
    }
    let mut plan = Plan::default();
    for Placed { topic, partition, replicas, log_dirs } in file.partitions {
        let tp = TopicPartition::new(topic, partition);
        if replicas.is_empty() {
            return Err("Partition replica list cannot be empty".to_owned());
        }
        let twice = replicas
            .iter()
            .enumerate()
            .filter(|(at, id)| replicas.iter().take(*at).any(|o| o == *id));
        let twice: Vec<_> = twice.map(|(_, id)| id).collect();
        if !twice.is_empty() {
            let text = "Partition replica lists may not contain duplicate entries";
            let twice = args::joined(twice);
            return Err(format!("{text}: {tp} contains multiple entries for {twice}"));
        }
        if let Some(dirs) = log_dirs {
            if dirs.len() != replicas.len() {
                return Err(format!(
                    "Size of replicas list {replicas:?} is different from size of log dirs list \
                     [{}] for partition {tp}",
                    dirs.join(", ")
                ));
            }
            let chosen = replicas.iter().zip(dirs).filter(|(_, dir)| dir != ANY);
            plan.dirs.extend(chosen.map(|(id, dir)| (Replica::new(&tp, *id), dir)));
        }
        if plan.replicas.insert(tp.clone(), replicas).is_some() {
            let text = "Partition reassignment contains duplicate topic partitions";
            return Err(format!("{text}: {tp}"));
        }
    }
    Ok(plan)
}

fn check_version(version: Option<i32>) -> Result<(), String> {
    match version {
        None | Some(1) => Ok(()),
        Some(other) => Err(format!("Not supported version field value {other}")),
    }
}

impl Plan {
    /// The text that [`read`] reads, on one line.
    pub(super) fn text(&self) -> String {
        let placed = self.replicas.iter().map(|(tp, replicas)| {
            let dir = |id: &i32| self.dirs.get(&Replica::new(tp, *id)).map_or(ANY, String::as_str);
            Placed {
                topic: tp.topic.clone(),
                partition: tp.partition,
                replicas: replicas.clone(),
                log_dirs: Some(replicas.iter().map(|id| dir(id).to_owned()).collect()),
            }
        });
        let file = File { version: Some(1), partitions: placed.collect() };
        // Text and numbers are always JSON.
        serde_json::to_string(&file).unwrap_or_default()
    }
}

/// `--generate`: prints how the topics lie, and how they could lie on the brokers that are named.
///
/// # Errors
/// See [`AdminError`].
pub(super) async fn generate(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let path = a.topics_to_move_json_file.as_deref().unwrap_or_else(|| "".as_ref());
    let file: Topics = args::read_json(path).map_err(AdminError::Usage)?;
    check_version(file.version).map_err(AdminError::Usage)?;
    let names: BTreeSet<&str> = file.topics.iter().map(|t| t.topic.as_str()).collect();
    if names.len() < file.topics.len() {
        let text = "List of topics to reassign contains duplicate entries";
        return Err(AdminError::usage(text));
    }
    let list = a.broker_list.as_deref().unwrap_or_default();
    let ids = list.split(',').map(|id| {
        id.trim().parse().map_err(|_| AdminError::usage(format!("For input string: \"{id}\"")))
    });
    let ids: Vec<i32> = ids.collect::<Result<_, _>>()?;
    let wanted: BTreeSet<i32> = ids.iter().copied().collect();
    if wanted.len() < ids.len() {
        return Err(AdminError::usage(format!("Broker list contains duplicate entries: {list}")));
    }
    let current = replicas::current(admin, &names).await?;
    let brokers = admin.describe_cluster(false).await?.brokers;
    let brokers = brokers.into_iter().filter(|b| wanted.contains(&b.broker_id));
    let brokers: Vec<(i32, Option<String>)> =
        brokers.map(|b| (b.broker_id, b.rack.filter(|_| !a.disable_rack_aware))).collect();
    let unknown = wanted.iter().find(|id| brokers.iter().all(|(b, _)| b != *id));
    if let Some(id) = unknown {
        return Err(AdminError::usage(format!("Unknown broker id {id}")));
    }
    let proposed = placed(&current, &brokers).map_err(AdminError::Usage)?;
    let dirs = replicas::dirs(admin, &current).await?;
    let dirs = dirs.into_iter().filter_map(|(r, dirs)| Some((r, dirs.current?))).collect();
    let current = Plan { replicas: current, dirs };
    let current = current.text();
    let proposed = Plan { replicas: proposed, ..Plan::default() }.text();

    _ = print(&match output::is_json() {
        true => format!("{{\"current\":{current},\"proposed\":{proposed}}}\n"),
        false => format!(
            "Current partition replica assignment\n{current}\n\nProposed partition reassignment \
             configuration\n{proposed}\n"
        ),
    });
    Ok(())
}

/// As many replicas as now for each partition, spread evenly over `brokers`: leaders go round, and
/// a partition's other replicas go to racks that have none yet, as long as there are such.
fn placed(
    current: &BTreeMap<TopicPartition, Vec<i32>>,
    brokers: &[(i32, Option<String>)],
) -> Result<BTreeMap<TopicPartition, Vec<i32>>, String> {
    let without = brokers.iter().filter(|(_, rack)| rack.is_none()).count();
    if without > 0 && without < brokers.len() {
        return Err("Not all brokers have rack information. Add --disable-rack-aware in command \
                    line to make replica assignment without rack information."
            .to_owned());
    }
    let ring = interleaved(brokers);
    let mut out = BTreeMap::new();
    for (at, (tp, now)) in current.iter().enumerate() {
        if now.len() > ring.len() {
            return Err(format!(
                "Unable to replicate the partition {} time(s): the target replication factor of \
                 {} cannot be reached because only {} broker(s) are registered.",
                now.len(),
                now.len(),
                ring.len()
            ));
        }
        let leader = at % ring.len();
        // With each round the others follow the leader at another distance.
        let shift = at / ring.len() % ring.len().saturating_sub(1).max(1);
        let mut others: Vec<_> =
            ring.iter().cycle().skip(leader + 1).take(ring.len() - 1).collect();
        others.rotate_left(shift);
        let mut chosen: Vec<&(i32, Option<String>)> = ring.iter().skip(leader).take(1).collect();
        while chosen.len() < now.len() {
            let new_rack = |b: &&(i32, Option<String>)| chosen.iter().all(|c| c.1 != b.1);
            let next = others.iter().position(new_rack).unwrap_or(0);
            chosen.push(others.remove(next));
        }
        out.insert(tp.clone(), chosen.iter().map(|(id, _)| *id).collect());
    }
    Ok(out)
}

/// The brokers in an order in which racks take turns.
fn interleaved(brokers: &[(i32, Option<String>)]) -> Vec<(i32, Option<String>)> {
    let mut by_rank: BTreeMap<(usize, &Option<String>), i32> = BTreeMap::new();
    let mut sorted: Vec<_> = brokers.iter().collect();
    sorted.sort_unstable();
    for (id, rack) in sorted {
        let rank = by_rank.keys().filter(|(_, r)| *r == rack).count();
        by_rank.insert((rank, rack), *id);
    }
    by_rank.into_iter().map(|((_, rack), id)| (id, rack.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Plan, String> {
        plan(serde_json::from_str(text).unwrap())
    }

    #[test]
    fn a_plan_is_read_as_it_is_written() {
        let text = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any","/d"]}]}"#;
        let plan = read(text).unwrap();
        assert_eq!(plan.text(), text);
        assert_eq!(plan.dirs.len(), 1);
        let one = |rest: &str| {
            read(&format!("{{\"partitions\":[{{\"topic\":\"t\",\"partition\":0,{rest}}}]}}"))
        };
        assert!(one("\"replicas\":[1]").unwrap().dirs.is_empty());
        assert!(one("\"replicas\":[]").unwrap_err().contains("replica list cannot be empty"));
        assert!(
            one("\"replicas\":[1,2,1]")
                .unwrap_err()
                .ends_with("t-0 contains multiple entries for 1")
        );
        assert!(
            one("\"replicas\":[1],\"log_dirs\":[]").unwrap_err().contains("Size of replicas list")
        );
        assert!(read(r#"{"version":2,"partitions":[]}"#).unwrap_err().contains("value 2"));
    }

    #[test]
    fn partitions_are_spread_over_brokers_and_racks() {
        let current = (0..12).map(|p| (TopicPartition::new("t", p), vec![1, 2])).collect();
        let rack = |id: i32| (id, Some(if id < 3 { "a" } else { "b" }.to_owned()));
        let brokers: Vec<_> = (1..=4).map(rack).collect();
        let placed_on = |brokers: &[(i32, Option<String>)]| placed(&current, brokers).unwrap();
        let found = placed_on(&brokers);
        for id in 1..=4 {
            let leads = found.values().filter(|r| r[0] == id).count();
            let has = found.values().filter(|r| r.contains(&id)).count();
            assert_eq!((leads, has), (3, 6), "{found:?}");
        }
        assert!(found.values().all(|r| (r[0] < 3) != (r[1] < 3)), "{found:?}");
        let plain: Vec<_> = (1..=3).map(|id| (id, None)).collect();
        assert!(placed_on(&plain).values().all(|r| r.len() == 2 && r[0] != r[1]));
        assert!(placed(&current, &[rack(1)]).unwrap_err().contains("only 1 broker"));
        assert!(
            placed(&current, &[rack(1), (9, None)]).unwrap_err().contains("disable-rack-aware")
        );
    }
}
