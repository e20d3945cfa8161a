//! Nodes: registration of brokers and controllers, and the end of a registration
//! (`ClusterControlManager.java`). Uses `metadata`.
//!
//! # Node failures
//! 1. A broker process dies: its heartbeat stream breaks within a millisecond. The active
//!    controller dials its addresses (`controller/drivers/lines_driver`), and fences it at once
//!    only if all refuse the connection. A silent broker is fenced once the others' probes
//!    (`node/witness_driver`) and the controller agree (`controller/brokers/witnesses`), or after
//!    `broker.session.timeout.ms`.
//! 2. A controller process dies: quorum followers see their stream break (`quorum/maintenance/failure_detector`)
//!    and request votes. A majority must have seen the same, or have timed out.
//! 3. A leader is partitioned: its lease ends within 500 ms, and it holds acks=1 responses
//!    (`replica/partition/delayed_acks`). After 1.5 s as a witness, or a session timeout, without contact
//!    to any controller or its followers, a broker redirects producers (`replica/cut_off_driver`).
//!    A quorum leader without a majority resigns (`quorum/maintenance`). A broker that reaches the
//!    controller but that no other can reach loses its lease, and after 9 s its partitions
//!    (`controller/brokers/reachability`).
//! 4. Clients of a dead leader query another broker, which delays its response until the election,
//!    half a second at most (`replica/lost_driver`).
//! 5. A controlled shutdown transfers leadership first (`node/shutdown`, `quorum/maintenance/handover`).

mod heartbeats;
pub(super) mod lease;
mod reachability;
pub(super) mod reports;
pub(super) mod sessions;
pub(super) mod witnesses;

use std::{collections::BTreeSet, sync::Arc};

use crate::base::{ErrorCode, Mutant, NodeId, Uuid, mutant};
use crate::metadata::features::METADATA_VERSION;
use crate::metadata::features::METADATA_VERSION_UNREGISTER;
use crate::metadata::record::{RegisterBroker, RegisterController};
use crate::metadata::{BrokerRegistration, Endpoint, Record, VersionRange};
use crate::pb::controller as pb;

use super::{
    command::{ApiError, Outcome, SubmitBody, error_fields},
    context::{CommandContext, uuid_of},
};

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRegistration, text)
}

fn endpoints_of(list: &[pb::Endpoint]) -> Result<Vec<Endpoint>, ApiError> {
    let one = |e: &pb::Endpoint| {
        let port = u16::try_from(e.port);
        let protocol = i16::try_from(e.security_protocol);
        let port = port.map_err(|_| invalid(format!("Port {} is above 65535", e.port)))?;
        let security_protocol = protocol.map_err(|_| invalid("Unknown security protocol"))?;
        let (name, host) = (e.name.as_str().into(), e.host.as_str().into());
        Ok(Endpoint { name, host, port, security_protocol })
    };
    list.iter().map(one).collect()
}

type Ranges = Vec<(Arc<str>, VersionRange)>;

fn ranges_of(list: &[pb::FeatureRange]) -> Result<Ranges, ApiError> {
    let one = |f: &pb::FeatureRange| {
        let bad = || invalid(format!("Feature {} has an invalid version range", f.name));
        let min = i16::try_from(f.min).map_err(|_| bad())?;
        let max = i16::try_from(f.max).map_err(|_| bad())?;
        if min < 0 || max < min {
            return Err(bad());
        }
        Ok((f.name.as_str().into(), VersionRange { min, max }))
    };
    list.iter().map(one).collect()
}

impl CommandContext<'_> {
    pub(super) fn register_broker(&mut self, c: &pb::RegisterBroker) -> Outcome {
        let incarnation = uuid_of(&c.incarnation_id);
        let result = self.try_register(c, incarnation);
        let (error, error_message) = error_fields(&result);
        let body = pb::RegisterBrokerReply { error, error_message, broker_epoch: -1 };
        let outcome = Outcome::submit(0, None, SubmitBody::RegisterBroker(body));
        if result.is_ok() {
            outcome.registration(NodeId(c.broker_id), incarnation)
        } else {
            outcome
        }
    }

    fn try_register(&mut self, c: &pb::RegisterBroker, incarnation: Uuid) -> Result<(), ApiError> {
        let id = NodeId(c.broker_id);
        if *c.cluster_id != *self.settings.cluster_id {
            let text = format!(
                "Expected cluster ID {}, but got cluster ID {}",
                self.settings.cluster_id, c.cluster_id
            );
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, text));
        }
        if c.broker_id < 0 || incarnation.is_zero() {
            return Err(invalid("Invalid broker id or incarnation id"));
        }
        let existing = self.image().brokers().get(id).cloned();
        self.reject_duplicate_id(existing.as_deref(), incarnation)?;
        let log_dirs = self.check_dirs(id, &c.log_dirs)?;
        let endpoints = endpoints_of(&c.endpoints)?;
        let features = ranges_of(&c.features)?;
        self.check_features(&features)?;
        self.admit_after_decommission(id, &log_dirs)?;
        let same = existing.as_deref().filter(|b| b.incarnation == incarnation);
        if same.is_none() {
            let stored = existing.as_ref().map(|b| b.epoch);
            let clean = stored == Some(c.previous_broker_epoch);
            self.incarnation_ended(id, clean || mutant(Mutant::UncleanStaysEligible));
            self.refuse_while_leaving(existing.as_deref(), id)?;
            self.sessions.forget(id);
            if !clean {
                self.distrust_deleted(id);
            }
        }
        self.draft.push(Record::RegisterBroker(RegisterBroker {
            id,
            incarnation,
            epoch: same.map(|b| b.epoch),
            endpoints,
            features,
            rack: c.rack.as_deref().map(Into::into),
            log_dirs,
            fenced: same.is_none_or(|b| b.fenced),
            in_controlled_shutdown: same.is_some_and(|b| b.in_controlled_shutdown),
            cordoned_dirs: same.and_then(|b| b.cordoned_dirs.clone()),
        }));

        self.follow_min_isr();
        if let Some(registered) = self.image().brokers().get(id).cloned() {
            self.raise_internal_min_isrs(existing.as_deref(), &registered);
        }
        Ok(())
    }

    /// Another process with this id that is alive keeps the id.
    fn reject_duplicate_id(
        &self,
        existing: Option<&BrokerRegistration>,
        incarnation: Uuid,
    ) -> Result<(), ApiError> {
        let Some(b) = existing.filter(|b| b.incarnation != incarnation) else { return Ok(()) };
        if self.sessions.holds_id(b.id, b.epoch, self.now.mono) {
            let text = "Another broker is registered with that broker id. If the broker was \
                        recently restarted this should self-resolve once the heartbeat manager \
                        expires the broker's session.";
            return Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, text));
        }
        Ok(())
    }

    /// What an unclean end took from the broker is known by this registration alone: it is not
    /// taken before every partition has been notified.
    fn refuse_while_leaving(
        &mut self,
        existing: Option<&BrokerRegistration>,
        id: NodeId,
    ) -> Result<(), ApiError> {
        if !self.backlog.holds(id) {
            return Ok(());
        }
        if let Some(b) = existing.filter(|b| !b.fenced) {
            self.fence(b);
        }
        let text = "The broker's previous incarnation is still being removed from its partitions. \
             This resolves itself within seconds.";
        Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, text))
    }

    fn check_dirs(&self, id: NodeId, dirs: &[impl AsRef<[u8]>]) -> Result<Vec<Uuid>, ApiError> {
        if dirs.is_empty() {
            return Err(invalid("No directories specified in request"));
        }
        let set: BTreeSet<Uuid> = dirs.iter().map(|d| uuid_of(d.as_ref())).collect();
        if set.iter().any(Uuid::is_reserved) {
            return Err(invalid("Reserved directory ID in request"));
        }
        if set.len() != dirs.len() {
            return Err(invalid("Duplicate directory ID in request"));
        }
        for b in self.image().brokers().iter().filter(|b| b.id != id) {
            if let Some(dir) = b.log_dirs.iter().find(|d| set.contains(d)) {
                let text = format!("Broker {} is already registered with directory {dir}", b.id);
                return Err(invalid(text));
            }
        }
        Ok(set.into_iter().collect())
    }

    /// Every finalized level must lie within what the broker supports; a feature that it does not
    /// name is one that it supports at level 0 only.
    fn check_features(&self, ranges: &Ranges) -> Result<(), ApiError> {
        if !ranges.iter().any(|(name, _)| &**name == METADATA_VERSION) {
            return Err(invalid("Request features do not contain 'metadata.version'"));
        }
        let none = VersionRange { min: 0, max: 0 };
        let finalized = self.image().features();
        let named = ranges.iter().map(|(name, range)| (name, *range, finalized.level(name)));
        let unnamed = finalized
            .iter()
            .filter(|(name, _)| !ranges.iter().any(|(n, _)| n == *name))
            .map(|(name, level)| (name, none, level));
        for (name, range, level) in named.chain(unnamed) {
            if !range.contains(level) {
                let text = format!(
                    "Unable to register because the broker does not support finalized version \
                     {level} of {name}. The broker wants a version between {} and {}, inclusive.",
                    range.min, range.max
                );
                return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
            }
        }
        Ok(())
    }

    pub(super) fn unregister_broker(&mut self, c: &pb::UnregisterBroker) -> Outcome {
        let result = match self.image().brokers().get(NodeId(c.broker_id)).cloned() {
            Some(b) => {
                self.unregister(&b);
                Ok(())
            }
            None => {
                let text = format!("Broker ID {} is not currently registered", c.broker_id);
                Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text))
            }
        };
        let (error, error_message) = error_fields(&result);
        let body = pb::UnregisterBrokerReply { error, error_message };
        Outcome::submit(0, None, SubmitBody::UnregisterBroker(body))
    }

    pub(super) fn unregister_controller(&mut self, c: &pb::UnregisterController) -> Outcome {
        let result = self.try_unregister_controller(NodeId(c.controller_id));
        let (error, error_message) = error_fields(&result);
        let body = pb::UnregisterBrokerReply { error, error_message };
        Outcome::submit(0, None, SubmitBody::UnregisterController(body))
    }

    fn try_unregister_controller(&mut self, id: NodeId) -> Result<(), ApiError> {
        if self.metadata_version() < METADATA_VERSION_UNREGISTER {
            let text = format!(
                "Unregistering controllers requires metadata.version {METADATA_VERSION_UNREGISTER} \
                 or later: upgrade it with kafka-features.sh"
            );
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }
        if id == self.settings.node || self.settings.controllers.contains(&id) {
            let text = format!(
                "Controller {id} is a quorum voter: remove it first with kafka-metadata-quorum.sh \
                 remove-controller"
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
        if self.image().brokers().controller(id).is_none() {
            let text = format!("Controller ID {id} is not currently registered.");
            return Err(ApiError::new(ErrorCode::ControllerIdNotRegistered, text));
        }
        self.draft.push(Record::UnregisterController { id });
        self.follow_min_isr();
        Ok(())
    }

    pub(super) fn register_controller(&mut self, c: &pb::RegisterController) -> Outcome {
        let result = self.try_register_controller(c);
        let (error, error_message) = error_fields(&result);
        let body = pb::RegisterControllerReply { error, error_message };
        Outcome::submit(0, None, SubmitBody::RegisterController(body))
    }

    fn try_register_controller(&mut self, c: &pb::RegisterController) -> Result<(), ApiError> {
        if c.controller_id < 0 {
            return Err(invalid("The controller id is negative"));
        }
        self.admit_after_decommission(NodeId(c.controller_id), &[])?;
        let record = RegisterController {
            id: NodeId(c.controller_id),
            incarnation: uuid_of(&c.incarnation_id),
            endpoints: endpoints_of(&c.endpoints)?,
            features: ranges_of(&c.features)?,
        };
        self.draft.push(Record::RegisterController(record));
        self.follow_min_isr();
        Ok(())
    }
}
