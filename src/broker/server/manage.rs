//! VltavaManage: translates between the wire and the active controller.

use bytes::Bytes;

use super::{
    context::{Admin, Caller},
    forward::{Failure, uuid},
};
use crate::{
    base::{NodeId, ports::Space, space::purge_is_near},
    metadata::{Image, PartitionRegistration},
    pb::controller::{self as pb, submit_reply::Reply, submit_request::Command},
    wire::manage::{
        BrokerLoad, DirectorySpace, ManageRequest, ManageResponse, NodeRemoval, PartitionMove,
        RestorableTopic, action,
    },
};

/// Below a client's default request timeout.
const TIMEOUT_MS: i32 = 20_000;

/// Moves the named fields from each `$from` into a `$to`.
macro_rules! each {
    ($all:expr => $to:ident { $($field:ident),* $(; $other:ident = $convert:expr)? }) => {
        $all.into_iter()
            .map(|one| $to { $($other: $convert(&one.$other),)? $($field: one.$field),* })
            .collect()
    };
}

/// VltavaManage.
pub(super) async fn manage(node: &dyn Admin, _: &Caller, r: ManageRequest) -> ManageResponse {
    if r.action == action::CHECK_UNREGISTER {
        if let Err(Failure { code, message }) = node.catch_up(TIMEOUT_MS).await {
            return ManageResponse {
                error_code: code,
                error_message: message,
                ..Default::default()
            };
        }
        return check_unregister(&node.image(), NodeId(r.node));
    }

    let command = Command::Manage(pb::Manage {
        action: r.action.into(),
        node: r.node,
        topic_id: Bytes::copy_from_slice(&r.topic_id.0),
        name: r.name,
        throttle: r.throttle,
        allow_fewer_racks: r.allow_fewer_racks,
        lose_deleted_topics: r.lose_deleted_topics,
    });
    let reply = match node.submit(command, TIMEOUT_MS).await {
        Ok(Reply::Manage(reply)) => reply,
        other => {
            let Failure { code: error_code, message: error_message } = Failure::of(other);
            return ManageResponse { error_code, error_message, ..Default::default() };
        }
    };
    let purges_early = node.image().purges_early();
    ManageResponse {
        format_level: node.image().features().format_level().cast_signed(),
        is_running: reply.is_running,
        is_auto: reply.is_auto,
        verifies_copies: reply.verifies_copies,
        moves_left: reply.moves_left,
        bytes_left: reply.bytes_left,
        seconds_left: reply.seconds_left,
        blockers: reply.blockers,
        growth_blockers: reply.growth_blockers,
        brokers: each!(reply.brokers => BrokerLoad {
            id, rack, state, replicas, leaders, bytes, bytes_per_second, disk_percent,
            planned_replicas, planned_leaders, planned_bytes
        }),
        moves: each!(reply.moves => PartitionMove {
            topic, partition, from, to, directory, goal, bytes, copied
        }),
        decommissions: each!(reply.decommissions => NodeRemoval {
            node, is_done, replicas, is_voter, blockers
        }),
        deleted: each!(reply.deleted => RestorableTopic {
            name, partitions, bytes, deleted_ms, expires_ms; topic_id = uuid
        }),
        directories: reply
            .disks
            .iter()
            .flat_map(|report| directories(report, purges_early))
            .collect(),
        ..Default::default()
    }
}

/// The deleted topics whose undelete needs `broker`. Those that are kept by choice are a blocker,
/// which names none, as ACLs may hide them from the caller.
fn check_unregister(image: &Image, broker: NodeId) -> ManageResponse {
    if image.brokers().get(broker).is_none() {
        return ManageResponse::default();
    }
    let management = image.management();
    let is_sole_holder = |p: &PartitionRegistration| {
        // A broker that is down may never return, and its disk is in an unknown state.
        let stays = |id: &NodeId| {
            let active = image.brokers().get(*id).filter(|other| other.is_active());
            *id != broker
                && management.decommission(*id).is_none()
                && active
                    .zip(p.directory(*id))
                    .is_some_and(|(other, dir)| other.has_online_dir(dir))
        };
        // A replica of a lower rank can lack acknowledged records.
        let (last_leader, behind) = p.last_known_elr().split_at(p.last_known_elr().len().min(1));
        let eligible: Vec<_> = p.elr().iter().copied().filter(|id| !behind.contains(id)).collect();
        let ranks = [&p.isr[..], &eligible, p.elr(), last_leader];
        let own = ranks.iter().position(|nodes| nodes.contains(&broker));
        own.is_some_and(|own| !ranks[..=own].iter().copied().flatten().any(stays))
    };

    let deleted = management.deleted().values();
    let needed: Vec<_> =
        deleted.filter(|kept| kept.partitions.iter().any(|p| is_sole_holder(p))).collect();
    let count = needed.iter().filter(|kept| !kept.topic.is_default).count();
    let blocker = (count > 0).then(|| {
        format!("no other active broker has a complete replica of {count} deleted topic(s)")
    });
    let deleted = needed
        .iter()
        .map(|kept| RestorableTopic { name: kept.topic.name.to_string(), ..Default::default() });
    ManageResponse {
        blockers: blocker.into_iter().collect(),
        deleted: deleted.collect(),
        ..Default::default()
    }
}

fn directories(
    report: &pb::BrokerDirs,
    purges_early: bool,
) -> impl Iterator<Item = DirectorySpace> {
    let signed = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
    let deleted = |dir: &pb::DirUsage| dir.deleted.first().map_or(0, |sum| sum.bytes);
    report.dirs.iter().map(move |dir| {
        let held =
            |field: fn(&pb::HeldSpace) -> u64| dir.held.as_ref().map_or(-1, |h| signed(field(h)));
        let shares = |other: &&pb::DirUsage| {
            other.id == dir.id || (dir.file_system != 0 && other.file_system == dir.file_system)
        };
        let on_disk = report.dirs.iter().filter(shares).map(deleted).fold(0, u64::saturating_add);
        let space = Space { total: dir.total_bytes, usable: dir.free_bytes };
        DirectorySpace {
            broker: report.broker,
            path: dir.path.clone(),
            total_bytes: signed(dir.total_bytes),
            free_bytes: signed(dir.free_bytes),
            deleted_bytes: signed(deleted(dir)),
            is_purge_near: purges_early && deleted(dir) > 0 && purge_is_near(space, on_disk),
            preallocated_bytes: held(|h| h.preallocated_bytes),
            removing_bytes: held(|h| h.removing_bytes),
            quarantine_bytes: held(|h| h.quarantine_bytes),
            stray_bytes: held(|h| h.stray_bytes),
            strays: held(|h| h.strays),
        }
    })
}
