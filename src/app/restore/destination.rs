//! The brokers that are restored into, and whether their disks can take a plan.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use prost::Message as _;
use vltava_client::{
    admin::{
        Admin, AdminError,
        configs::{Kind, topic_defaults},
    },
    partial::Gap,
};

use super::{Plan, Risk, access::ALLOW_EVERYONE, watch};
use crate::{
    pb::backup::{Destination, Empty, Request, Response, request::Step, response},
    tools::output,
    wire::tier::{TierRequest, TierResponse, action},
};

/// A live broker.
#[derive(Debug)]
pub(super) struct Broker {
    pub(super) id: i32,
    /// What its topics inherit.
    pub(super) defaults: BTreeMap<String, String>,
    pub(super) allows_everyone: bool,
    is_read_only: bool,
    /// What a restore may take of each file system, or why that is unknown.
    available_bytes: Result<Vec<u64>, String>,
}

/// What one partition takes on the disks.
#[derive(Debug, Clone, Copy)]
struct Demand {
    bytes: u64,
    replicas: usize,
}

fn decode(response: TierResponse) -> Result<Destination, String> {
    match Response::decode(response.backup).map_err(|e| e.to_string())?.kind {
        Some(response::Kind::Destination(destination)) => Ok(destination),
        _ => Err("its response is unknown to this version".to_owned()),
    }
}

/// For a broker that has not described itself, because of `why`.
async fn from_configs(admin: &mut Admin, id: i32, why: &str) -> Result<Broker, AdminError> {
    let entries = admin.configs(Kind::Broker, &id.to_string(), false).await?;
    let value = entries.iter().find(|e| e.name == ALLOW_EVERYONE).and_then(|e| e.value.as_ref());
    Ok(Broker {
        id,
        defaults: topic_defaults(&entries)?,
        allows_everyone: value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")),
        is_read_only: false,
        available_bytes: Err(why.to_owned()),
    })
}

/// Needs no ACL beyond those of the restore itself.
pub(super) async fn brokers(admin: &mut Admin) -> Result<Vec<Broker>, String> {
    let step = Request { round: 0, step: Some(Step::DescribeDestination(Empty {})) };
    let backup = step.encode_to_vec().into();
    let request = TierRequest { action: action::BACKUP_STEP, backup, ..Default::default() };
    let responses: Vec<_> = watch::send_to_each(admin, request).await?.collect().await;

    let mut all = Vec::new();
    for (broker, response) in responses {
        let id = broker.broker_id;
        all.push(match response.and_then(decode) {
            Ok(found) => Broker {
                id,
                defaults: found.retention.into_iter().map(|c| (c.key, c.value)).collect(),
                allows_everyone: found.allows_everyone,
                is_read_only: found.is_read_only,
                available_bytes: Ok(found.available_bytes),
            },
            Err(why) => from_configs(admin, id, &why).await.map_err(|e| {
                format!("broker {id}: {why}\nDescribeConfigs on the cluster failed too: {e}")
            })?,
        });
    }
    all.sort_by_key(|broker| broker.id);
    Ok(all)
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

/// What all replicas take together.
fn needed_bytes(demands: &[Demand]) -> u64 {
    sum(demands.iter().map(|d| d.bytes.saturating_mul(d.replicas as u64)))
}

/// Why no placement fits `demands` on `brokers`, each of which is a list of file systems.
fn shortage(demands: &[Demand], brokers: &[Vec<u64>]) -> Option<String> {
    for Demand { bytes, replicas } in demands.iter().filter(|demand| demand.bytes > 0) {
        let able = brokers.iter().filter(|disks| disks.iter().any(|free| free >= bytes)).count();
        if able < *replicas {
            return Some(format!(
                "a partition needs {} MiB on {replicas} brokers, but {able} can spare that",
                bytes.div_ceil(1 << 20)
            ));
        }
    }

    // A broker has at most one replica of each partition, however large its disks are.
    let once = sum(demands.iter().map(|demand| demand.bytes));
    let usable = sum(brokers.iter().map(|disks| sum(disks.iter().copied()).min(once)));
    let needed = needed_bytes(demands);
    (usable < needed).then(|| {
        format!(
            "the replicas need {} MiB, but the brokers can spare {} MiB for them",
            needed.div_ceil(1 << 20),
            usable >> 20
        )
    })
}

impl Plan {
    /// Of each partition of the topics that are not among `existing`.
    fn demands(&self, existing: &[String], may_upload: bool) -> Vec<Demand> {
        let mut demands = Vec::new();
        for topic in self.backup.topics.iter().filter(|topic| !existing.contains(&topic.name)) {
            let sizes: Vec<u64> = match &self.sources {
                Some(sources) => sources.local_bytes(topic, may_upload),
                None => {
                    let heads = topic.heads.iter().filter_map(|h| h.head.as_ref());
                    heads.filter(|h| h.is_restoring).map(|h| h.summary().bytes).collect()
                }
            };
            let replicas = usize::try_from(topic.replication_factor).unwrap_or(0);
            demands.extend(sizes.into_iter().map(|bytes| Demand { bytes, replicas }));
        }
        demands
    }

    /// Notes what [`Self::check_space`] will require, for a command with no cluster to query. The
    /// disks of its own host prove nothing: it may be any host, and the cluster has others.
    pub(crate) fn note_space(&mut self, may_upload: bool) {
        let demands = self.demands(&[], may_upload);
        let largest = demands.iter().map(|demand| demand.bytes).max().unwrap_or(0);

        self.notes.push(format!(
            "the restore needs {} MiB of disk space for all replicas, and {} MiB on one disk for \
             each replica of the largest partition, besides the reserve that it leaves free. \
             `vltava restore run` checks the brokers' disks first",
            needed_bytes(&demands).div_ceil(1 << 20),
            largest.div_ceil(1 << 20)
        ));
    }

    /// Adds a problem if the disks of `brokers` cannot take the topics that are not among
    /// `existing`, which an interrupted run has created.
    pub(super) fn check_space(&mut self, brokers: &[Broker], existing: &[String]) {
        let mut disks = Vec::new();
        for Broker { id, available_bytes, .. } in brokers {
            disks.push(available_bytes.clone().unwrap_or_else(|why| {
                output::warn([Gap::unchecked(format!("the disk space of broker {id}"), why)]);
                vec![u64::MAX]
            }));
        }

        let may_upload = brokers.iter().all(|broker| !broker.is_read_only);
        let demands = self.demands(existing, may_upload);

        if let Some(why) = shortage(&demands, &disks) {
            self.problems.push(Risk::LowSpace.problem(format!(
                "the restore would pause for lack of disk space: {why}. Add space, or pass \
                 --tiered or --max-replication-factor"
            )));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fits(sizes: &[u64], replicas: usize, brokers: &[Vec<u64>]) -> bool {
        let demands: Vec<_> = sizes.iter().map(|&bytes| Demand { bytes, replicas }).collect();
        shortage(&demands, brokers).is_none()
    }

    #[test]
    fn every_replica_needs_a_disk_on_a_broker_of_its_own() {
        assert!(fits(&[10, 10], 2, &[vec![20], vec![10, 10]]));
        assert!(fits(&[0], 2, &[vec![0], vec![]]));
        assert!(!fits(&[10], 1, &[vec![9, 9]]));
        assert!(!fits(&[10, 10], 2, &[vec![u64::MAX], vec![19]]));
    }
}
