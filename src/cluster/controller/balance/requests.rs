//! The requests of `vltava balance`, `decommission` and `undelete`, and the status they return.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    model::{Load, Model, State},
    moves::receivers,
    planner::{self, Change, Plan, Scope, Step},
};
use crate::{
    base::{ErrorCode, NodeId},
    controller::{
        command::{ApiError, Outcome, SubmitBody},
        context::{CommandContext, uuid_of},
        index::PartitionKey,
    },
    metadata::{PartitionRegistration, management::ManagementRecord},
    pb::controller::{self as pb, manage::Action},
};

/// Moves in one response.
const LISTED_MAX: usize = 1000;
/// As for `vltava.balancer.throttle.bytes.per.second`.
const THROTTLE_MIN: u64 = 102_400;

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}

fn signed(n: u64) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

fn ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<i32> {
    nodes.into_iter().map(|id| id.0).collect()
}

fn throttle(requested: i64) -> Result<u64, ApiError> {
    let rate = u64::try_from(requested).ok().filter(|rate| *rate == 0 || *rate >= THROTTLE_MIN);
    rate.ok_or_else(|| {
        invalid(format!(
            "A throttle of {requested} bytes a second is below the minimum, {THROTTLE_MIN}."
        ))
    })
}

impl CommandContext<'_> {
    pub(in crate::controller) fn manage(&mut self, request: &pb::Manage) -> Outcome {
        match self.try_manage(request) {
            Ok(reply) => Outcome::submit(0, None, SubmitBody::Manage(reply)),
            Err(error) => Outcome::refused(&error),
        }
    }

    fn try_manage(&mut self, r: &pb::Manage) -> Result<pb::ManageReply, ApiError> {
        let action = Action::try_from(r.action);
        match action.map_err(|_| invalid(format!("Unknown action {}.", r.action)))? {
            Action::Status => {}
            Action::SetFactor => return self.change_factor(&r.name, r.node, false),
            Action::CheckFactor => return self.change_factor(&r.name, r.node, true),
            Action::Plan => return self.preview(throttle(r.throttle)?),
            Action::Run => return self.begin_run(throttle(r.throttle)?),
            Action::Cancel => {
                if self.image().management().run().is_some() {
                    self.draft.push(ManagementRecord::BalanceRun(None).into());
                    self.balancer.plan_again(self.now.mono);
                }
            }
            Action::Decommission => {
                if !r.lose_deleted_topics {
                    self.check_deleted_topics(NodeId(r.node))?;
                }
                self.begin_decommission(
                    NodeId(r.node),
                    throttle(r.throttle)?,
                    r.allow_fewer_racks,
                )?;
            }
            Action::CancelDecommission => self.cancel_decommission(NodeId(r.node))?,
            Action::Undelete => {
                let blockers = self.undelete(uuid_of(&r.topic_id), &r.name)?.into_iter().collect();
                return Ok(pb::ManageReply { blockers, ..self.status() });
            }
            Action::Purge => self.purge(uuid_of(&r.topic_id))?,
            Action::AbortMove => {
                self.abort_reassignment(&r.name, r.node)?;
                return Ok(pb::ManageReply::default());
            }
        }
        self.balance_if_due();
        Ok(self.status())
    }

    fn full_plan(&mut self) -> Result<(Plan, Vec<(NodeId, State)>), ApiError> {
        let states = self.broker_states();
        self.require_reports(&states)?;
        Ok((planner::plan(self.model(&states), Scope::Run), states))
    }

    fn preview(&mut self, throttle: u64) -> Result<pb::ManageReply, ApiError> {
        let (plan, states) = self.full_plan()?;
        let blockers = self.move_blockers().into_iter().chain(self.plan_blockers(&plan));
        let blockers = blockers.map(|blocker| blocker.text);
        let blockers = Self::down_broker(&states).into_iter().chain(blockers).collect();
        let throttle = if throttle == 0 { self.throttle() } else { throttle };
        let growth_blockers = self.balancer.growth.blockers.clone();
        let described = self.describe(plan.steps.iter(), plan.after, throttle);
        Ok(pb::ManageReply { blockers, growth_blockers, ..described })
    }

    fn begin_run(&mut self, throttle: u64) -> Result<pb::ManageReply, ApiError> {
        if self.image().management().run().is_none() {
            let (plan, states) = self.full_plan()?;
            let blocked =
                self.plan_blockers(&plan).into_iter().next().filter(|_| plan.steps.is_empty());
            if let Some(why) = Self::down_broker(&states).or_else(|| blocked.map(|b| b.text)) {
                return Err(invalid(format!("Cannot balance: {why}.")));
            }
            // Moves that `auto` mode has started are waited for.
            if plan.steps.is_empty() && self.image().management().moves().is_empty() {
                self.balancer.blockers.clear();
                self.balancer.reverted.clear();
                return Ok(self.status());
            }
        } else if throttle == 0 {
            return Ok(self.status());
        }
        self.write_managed(vec![ManagementRecord::BalanceRun(Some(throttle)).into()])?;
        self.balancer.plan_again(self.now.mono);
        self.balance_if_due();
        Ok(self.status())
    }

    fn status(&mut self) -> pb::ManageReply {
        let states = self.broker_states();
        let mut model = self.model(&states);
        apply(&mut model, self.balancer.queue.iter());
        let blockers = self.blockers().into_iter().map(|blocker| blocker.text).collect();
        let described = self.describe(self.balancer.queue.iter(), model, self.throttle());
        let growth_blockers = self.balancer.growth.blockers.clone();
        // Without the flag, the tool of 0.6.0 warns that the copies may be incomplete.
        pb::ManageReply { blockers, growth_blockers, verifies_copies: true, ..described }
    }

    /// The started moves and the `steps` after them, which lead to `after`.
    fn describe<'s>(
        &self,
        steps: impl Iterator<Item = &'s Step>,
        after: Model,
        throttle: u64,
    ) -> pb::ManageReply {
        let (image, usage) = (self.image(), &self.balancer.usage);
        let management = image.management();
        let mut reply = pb::ManageReply {
            is_running: management.run().is_some()
                || self.balancer.elects && self.awaits_handovers(),
            is_auto: self.policy().is_auto,
            ..pb::ManageReply::default()
        };
        let mut incoming = BTreeMap::<NodeId, u64>::new();
        let mut add = |key,
                       receivers: &[NodeId],
                       copied: u64,
                       rest: &dyn Fn() -> pb::PartitionMove| {
            let (each, count) = (usage.size(key).bytes, receivers.len().max(1) as u64);
            for broker in receivers {
                *incoming.entry(*broker).or_default() += each.saturating_sub(copied / count);
            }
            reply.moves_left += 1;
            if reply.moves.len() < LISTED_MAX {
                let topic =
                    image.topics().by_id(key.0).map(|t| t.name.to_string()).unwrap_or_default();
                let bytes = signed(each * receivers.len() as u64);
                reply.moves.push(pb::PartitionMove { topic, partition: key.1, bytes, ..rest() });
            }
        };
        let directory = |(broker, dir)| format!("{broker}:{}", self.dir_name(broker, dir));
        for (key, m) in management.moves() {
            let Some(p) = image.topics().partition(key.0, key.1) else { continue };
            let without = |gone: &[NodeId]| ids(p.replicas.iter().filter(|id| !gone.contains(id)));
            add(*key, &receivers(m, p), usage.copied(*key), &|| pb::PartitionMove {
                from: without(p.adding()),
                to: without(p.removing()),
                directory: m.directory.map(directory).unwrap_or_default(),
                goal: m.goal.name().to_owned(),
                copied: signed(usage.copied(*key)),
                ..pb::PartitionMove::default()
            });
        }
        for step in steps {
            add(step.key, &step.receivers(), 0, &|| {
                let (from, to, directory) = match &step.change {
                    Change::Replicas { from, to } => {
                        (ids(from), ids(to.iter().map(|(id, _)| id)), String::new())
                    }
                    Change::Directory(id, dir) => (vec![id.0], vec![id.0], directory((*id, *dir))),
                };
                let goal = step.goal.name().to_owned();
                pb::PartitionMove { from, to, directory, goal, copied: -1, ..Default::default() }
            });
        }
        reply.bytes_left = signed(incoming.values().sum());
        reply.seconds_left =
            signed(incoming.values().max().map_or(0, |n| n.div_ceil(throttle.max(1))));
        reply.brokers = self.loads(&after);
        reply.decommissions = self.removals(&reply.brokers);
        reply.deleted = self.restorable();
        reply.disks = usage.reports(&reply.brokers);
        reply
    }

    fn loads(&self, after: &Model) -> Vec<pb::BrokerLoad> {
        let (image, usage) = (self.image(), &self.balancer.usage);
        let mut now = BTreeMap::<NodeId, Load>::new();
        let mut count = |key: PartitionKey, p: &PartitionRegistration| {
            let size = usage.size(key);
            for id in p.replicas.iter().filter(|id| !p.adding().contains(id)) {
                let (load, leads) = (now.entry(*id).or_default(), u64::from(p.leader == Some(*id)));
                (load.replicas, load.bytes) = (load.replicas + 1, load.bytes + size.bytes);
                load.leaders += leads;
                load.traffic += leads * size.bytes_per_second;
            }
        };
        for topic in image.topics().iter() {
            topic.iter().for_each(|(number, p)| count((topic.id, number), p));
        }
        let loads = after.brokers.iter().map(|broker| {
            let load = now.get(&broker.id).copied().unwrap_or_default();
            let rack = image.brokers().get(broker.id).and_then(|b| b.rack.as_deref());
            let dirs = usage.dirs(broker.id).unwrap_or_default().iter();
            let free =
                dirs.filter_map(|dir| dir.free_bytes.checked_div(dir.total_bytes / 100)).min();
            pb::BrokerLoad {
                id: broker.id.0,
                rack: rack.unwrap_or_default().to_owned(),
                state: broker.state.name().to_owned(),
                replicas: signed(load.replicas),
                leaders: signed(load.leaders),
                bytes: signed(load.bytes),
                bytes_per_second: signed(load.traffic),
                disk_percent: free.map_or(-1, |free| 100 - free.min(100) as i32),
                planned_replicas: signed(broker.load.replicas),
                planned_leaders: signed(broker.load.leaders),
                planned_bytes: signed(broker.load.bytes),
            }
        });
        loads.collect()
    }

    fn removals(&self, loads: &[pb::BrokerLoad]) -> Vec<pb::NodeRemoval> {
        let removals = self.image().management().decommissions().map(|(node, d)| pb::NodeRemoval {
            node: node.0,
            is_done: d.is_done,
            replicas: loads.iter().find(|load| load.id == node.0).map_or(0, |load| load.replicas),
            is_voter: self.voters.has(node),
            blockers: if d.is_done { Vec::new() } else { self.decommission_blockers(node) },
        });
        removals.collect()
    }

    fn restorable(&self) -> Vec<pb::RestorableTopic> {
        let bytes = self.balancer.usage.deleted_bytes();
        let all = self.image().management().deleted().values().map(|kept| pb::RestorableTopic {
            name: kept.topic.name.to_string(),
            topic_id: Bytes::copy_from_slice(&kept.topic.id.0),
            partitions: i32::try_from(kept.partitions.len()).unwrap_or(i32::MAX),
            bytes: signed(bytes.get(&kept.topic.id).copied().unwrap_or(0)),
            deleted_ms: kept.topic.deleted_ms,
            expires_ms: kept.topic.expires_ms,
        });
        all.collect()
    }
}

/// Makes the changes of brokers that `steps` plan.
fn apply<'s>(model: &mut Model, steps: impl Iterator<Item = &'s Step>) {
    let targets = steps.filter_map(|step| match &step.change {
        Change::Replicas { to, .. } => Some((step.key, to)),
        Change::Directory(..) => None,
    });
    let targets: BTreeMap<_, _> = targets.collect();
    for at in 0..model.partitions.len() {
        let Some(to) = targets.get(&model.partitions[at].key) else { continue };
        let brokers =
            to.iter().filter_map(|(id, _)| model.brokers.iter().position(|b| b.id == *id));
        let places = brokers.map(|broker| super::model::Place { broker, dir: None }).collect();
        model.count(at, u64::saturating_sub);
        model.partitions[at].places = places;
        model.count(at, u64::saturating_add);
    }
}
