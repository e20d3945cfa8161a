//! `sessions`: a broker is fenced for silence only after a whole session without a heartbeat, and
//! then it is, whatever wall clocks say. The exception is a controller that hears no broker at all:
//! it suspects itself, and fences nobody until half a session after it hears one again. A
//! controller that does so while it hears a broker is still found (`DoubtDespiteHeartbeats`).

use vltava_app::metadata::Delta;

use crate::{
    plan::{MS, SECOND},
    quorum::ONE_ROUND,
    schema::SESSION_MS,
    world::World,
};

const ID: &str = "sessions";
/// A controller's clock may run this much wrong, of a hundred.
const DRIFT: u64 = 6;
const HALF_SESSION: u64 = SESSION_MS as u64 * MS / 2;

impl World {
    fn silent_since(&self, heartbeat_times: u64) -> u64 {
        self.now.saturating_sub(heartbeat_times.max(self.quorum.active_since))
    }

    pub fn check_fencing(&mut self, delta: &Delta) {
        // Witnesses shorten it.
        let session = if self.plan.is_managed() { SECOND } else { SESSION_MS as u64 * MS };
        for (id, old, new) in delta.changed_brokers() {
            let (Some(old), Some(new)) = (old, new) else { continue };
            let same_life = old.epoch == new.epoch;
            let leaves = old.in_controlled_shutdown || new.in_controlled_shutdown;
            if old.fenced || !new.fenced || !same_life || leaves {
                continue;
            }
            let b = self.index_of(id);
            // Its request counts, not its process, which may have been killed since.
            let stopping = self.quorum.stop_requests.contains(&(id.0, new.epoch));
            // A heartbeat may come while what the silence before it led to is being committed.
            let [last, before] = self.brokers[b].heartbeat_times;
            let counts = if last + ONE_ROUND < self.now { last } else { before };
            let silent = self.silent_since(counts);
            // What was proposed before a failover may be committed after it.
            let proposed_late = self.now.saturating_sub(self.quorum.active_since) < 20 * MS;
            if !stopping && !proposed_late && silent < session * (100 - DRIFT) / 100 {
                self.violate(ID, format!("broker {b} is fenced {silent} us after its heartbeat"));
            }
        }
    }

    /// Notes whether the controller may suspect itself. Called before a heartbeat ends a silence.
    pub fn note_silence(&mut self) {
        let unfenced = self.quorum.image().brokers().iter().filter(|b| !b.fenced);
        let last_contact =
            unfenced.map(|b| self.brokers[self.index_of(b.id)].heartbeat_times[0]).max();
        let silence = self.silent_since(last_contact.unwrap_or(self.now));
        if self.policy().trusts_witnesses && silence > HALF_SESSION * (100 - DRIFT) / 100 {
            self.quorum.all_silent_at = Some(self.now);
        }
    }

    pub fn check_sessions(&mut self) {
        let limit = SESSION_MS as u64 * MS * (100 + DRIFT) / 100 + SECOND;
        let image = self.quorum.image().clone();

        self.note_silence();
        let grace = HALF_SESSION * (100 + DRIFT) / 100 + SECOND;
        if self.quorum.all_silent_at.is_some_and(|at| self.now < at + grace) {
            return;
        }

        for broker in image.brokers().iter().filter(|b| !b.fenced) {
            let b = self.index_of(broker.id);
            let silent = self.silent_since(self.brokers[b].heartbeat_times[0]);
            if silent > limit {
                self.violate(ID, format!("broker {b} is silent for {silent} us and not fenced"));
            }
        }
    }
}
