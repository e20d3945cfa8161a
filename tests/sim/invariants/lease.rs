//! `lease`: a broker that was fenced acknowledges no acks=1 write that the new leader lacks. The
//! managed seeds, whose witnesses fence within a second, keep a leader lease as a node does.

use vltava_app::{base::Offset, pb::controller as pb, replica::lease::Input};

use crate::{net::Key, world::World};

const ID: &str = "lease";
const LEASE_MS: i64 = 500;

impl World {
    pub fn step_lease(&mut self, b: usize, input: Input) {
        let is_managed = self.plan.is_managed();
        if let Some(life) = self.brokers[b].life.as_mut().filter(|_| is_managed) {
            life.table.brokers.set_lease(life.lease.step(input));
        }
    }

    /// A deposed controller has no majority, and so grants nothing.
    pub fn renew_lease(&mut self, b: usize, reply: &pb::HeartbeatReply) {
        let Some(life) = &self.brokers[b].life else { return };
        let is_active = self.quorum.leader == Some(life.seat);
        let input = match is_active && reply.error == 0 && !reply.is_fenced && reply.lease.is_none()
        {
            true => Input::Granted {
                until: life.heartbeat_sent.after_ms(LEASE_MS),
                metadata_offset: self.quorum.image().position.offset,
            },
            false => Input::Revoked,
        };
        self.step_lease(b, input);
    }

    /// Broker `b` acknowledges the batch that it has just appended at `base`, on its own.
    pub fn check_lease(&mut self, b: usize, key: Key, base: Offset) {
        let (image, id) = (self.quorum.image().clone(), self.brokers[b].id);
        let is_fenced = image.brokers().get(id).is_some_and(|broker| broker.fenced);
        let Some(life) = self.brokers[b].life.as_ref().filter(|life| !life.stopping) else {
            return;
        };
        let Some(slot) = life.table.by_id(key.0, key.1) else { return };
        let leader = image.topics().partition(key.0, key.1).and_then(|p| p.leader);
        let partition = slot.lock();
        let remotes = partition.leader().map(|own| own.remotes()).unwrap_or_default();
        let lacks = |leader| remotes.iter().any(|r| r.id == leader && r.log_end <= base);
        let in_isr = |leader: &_| partition.leader().is_some_and(|own| own.isr().contains(leader));
        let is_violated =
            self.plan.is_managed() && is_fenced && leader.filter(in_isr).is_some_and(lacks);
        drop(partition);
        if is_violated {
            self.violate(ID, format!("the fenced broker {b} acknowledges {key:?} at {base}"));
        }
    }
}
