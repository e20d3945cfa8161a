//! The audit lines of operations on features, nodes, leaders, groups and transactions.

use super::{
    Context,
    changes::{Audited, Codes, quote},
    requests::{
        AddRaftVoter, AlterReplicaLogDirs, AlterShareGroupOffsets, DeleteGroups,
        DeleteShareGroupOffsets, ElectLeaders, OffsetDelete, RemoveRaftVoter, UnregisterBroker,
        UnregisterController, UpdateFeatures, WriteTxnMarkers,
    },
};
use crate::{
    base::ErrorCode,
    metadata::acls::{CLUSTER, Operation, ResourceKind},
    server::context::{Admin, Caller},
};

/// An entry's own codes, unless the request failed as a whole or has none for entries.
fn outcome<'a>(whole: Option<&'a ErrorCode>, own: &'a [ErrorCode]) -> &'a [ErrorCode] {
    match whole {
        Some(code) if *code != ErrorCode::None || own.is_empty() => std::slice::from_ref(code),
        _ => own,
    }
}

impl Audited for UpdateFeatures {
    fn is_change(&self) -> bool {
        !self.validate_only
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let results = response.iter().flat_map(|r| &r.results);
        let codes = Codes::new(results.map(|r| (&r.feature, r.error_code)));
        for update in &self.feature_updates {
            context.log(
                &format!("Feature:{}", update.feature),
                &format!("level={}", update.max_version_level),
                outcome(response.map(|r| &r.error_code), codes.get(&&update.feature)),
            );
        }
    }
}

macro_rules! of_nodes {
    ($($request:ident: $kind:literal, $id:ident $(, $directory:ident)?;)*) => { $(
        impl Audited for $request {
            fn log(&self, response: Option<&Self::Response>, context: &Context) {
                let detail: &[String] = &[$(format!("directory={}", self.$directory))?];
                let code = response.map(|r| r.error_code);
                context.log(&format!("{}:{}", $kind, self.$id), &detail.concat(), code.as_slice());
            }
        }
    )* };
}

of_nodes! {
    UnregisterBroker: "Broker", broker_id;
    UnregisterController: "Controller", controller_id;
    AddRaftVoter: "Controller", voter_id, voter_directory_id;
    RemoveRaftVoter: "Controller", voter_id, voter_directory_id;
}

impl Audited for ElectLeaders {
    /// A request for all partitions gets a line of its own, besides those that it changed.
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let kind = if self.election_type == 0 { "PREFERRED" } else { "UNCLEAN" };
        let whole = response.map(|r| &r.error_code);
        let log = |topic: &str, partition: i32, own: &[ErrorCode]| {
            let detail = format!("{kind} partition={partition}");
            context.log(&format!("Topic:{topic}"), &detail, outcome(whole, own));
        };
        let results = response.iter().flat_map(|r| &r.replica_election_results).flat_map(|t| {
            t.partition_result.iter().map(|p| ((&t.topic, p.partition_id), p.error_code))
        });
        let Some(topics) = &self.topic_partitions else {
            context.log("Cluster:kafka-cluster", kind, outcome(whole, &[]));
            for ((topic, partition), code) in results.filter(|(_, code)| *code == ErrorCode::None) {
                log(topic, partition, &[code]);
            }
            return;
        };
        let codes = Codes::new(results);
        for t in topics {
            t.partitions.iter().for_each(|p| log(&t.topic, *p, codes.get(&(&t.topic, *p))));
        }
    }
}

impl Audited for AlterReplicaLogDirs {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let codes = Codes::new(response.iter().flat_map(|r| &r.results).flat_map(|t| {
            t.partitions.iter().map(|p| ((&t.topic_name, p.partition_index), p.error_code))
        }));
        for dir in &self.dirs {
            for t in &dir.topics {
                for p in &t.partitions {
                    let detail = format!("partition={p}, directory={}", quote(&dir.path));
                    context.log(&format!("Topic:{}", t.name), &detail, codes.get(&(&t.name, *p)));
                }
            }
        }
    }
}

impl Audited for DeleteGroups {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let results = response.iter().flat_map(|r| &r.results);
        let codes = Codes::new(results.map(|r| (&r.group_id, r.error_code)));
        for group in &self.groups_names {
            context.log(&format!("Group:{group}"), "", codes.get(&group));
        }
    }
}

impl Audited for OffsetDelete {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let (group, whole) = (format!("Group:{}", self.group_id), response.map(|r| &r.error_code));
        let codes = Codes::new(response.iter().flat_map(|r| &r.topics).flat_map(|t| {
            t.partitions.iter().map(|p| ((&t.name, p.partition_index), p.error_code))
        }));
        for t in &self.topics {
            for p in t.partitions.iter().map(|p| p.partition_index) {
                let detail = format!("topic={}, partition={p}", quote(&t.name));
                context.log(&group, &detail, outcome(whole, codes.get(&(&t.name, p))));
            }
        }
    }
}

impl Audited for AlterShareGroupOffsets {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let (group, whole) = (format!("Group:{}", self.group_id), response.map(|r| &r.error_code));
        let codes = Codes::new(response.iter().flat_map(|r| &r.responses).flat_map(|t| {
            t.partitions.iter().map(|p| ((&t.topic_name, p.partition_index), p.error_code))
        }));
        for t in &self.topics {
            for p in &t.partitions {
                let (topic, index, offset) =
                    (quote(&t.topic_name), p.partition_index, p.start_offset);
                let detail = format!("topic={topic}, partition={index}, offset={offset}");
                context.log(&group, &detail, outcome(whole, codes.get(&(&t.topic_name, index))));
            }
        }
    }
}

impl Audited for DeleteShareGroupOffsets {
    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let (group, whole) = (format!("Group:{}", self.group_id), response.map(|r| &r.error_code));
        let results = response.iter().flat_map(|r| &r.responses);
        let codes = Codes::new(results.map(|t| (&t.topic_name, t.error_code)));
        for t in &self.topics {
            let detail = format!("topic={}", quote(&t.topic_name));
            context.log(&group, &detail, outcome(whole, codes.get(&&t.topic_name)));
        }
    }
}

impl Audited for WriteTxnMarkers {
    /// Coordinators, Kafka's too, send these for every transaction. Anybody can claim their client
    /// id, so it counts only with a broker's permission and on the brokers' listener.
    fn is_routine(node: &dyn Admin, caller: &Caller) -> bool {
        caller.client_id.ends_with("txn-marker-sender")
            && *caller.listener == *node.settings().inter_broker_listener
            && caller.may(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER)
    }

    fn log(&self, response: Option<&Self::Response>, context: &Context) {
        let markers = response.iter().flat_map(|r| &r.markers);
        let topics = markers.flat_map(|m| m.topics.iter().map(|t| (m.producer_id, t)));
        let codes = Codes::new(topics.flat_map(|(id, t)| {
            t.partitions.iter().map(move |p| ((id, &t.name, p.partition_index), p.error_code))
        }));
        for marker in &self.markers {
            let (id, verb) =
                (marker.producer_id, if marker.transaction_result { "COMMIT" } else { "ABORT" });
            for t in &marker.topics {
                for p in &t.partition_indexes {
                    let detail = format!("{verb} partition={p}, producer={id}");
                    context.log(
                        &format!("Topic:{}", t.name),
                        &detail,
                        codes.get(&(id, &t.name, *p)),
                    );
                }
            }
        }
    }
}
