//! The balancer's moves to this broker. Their throttle follows the metadata, so it ends with the
//! last move and leaves Kafka's throttle configs alone. The controller reverts a move that would
//! fill a disk, but it may be away or a report behind: so copying also stops here at 90 %.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{
    base::Mono,
    metadata::{
        Delta, Image, PartitionRegistration,
        management::{Goal, ReplicaMove},
    },
    replica::{
        fetcher::plan::Key, partition::Partition, publish::Published, quota::Quota,
        table::ReplicaTable,
    },
};

/// How often a follower that waits for the bucket is looked at.
const TIER_PAUSE: Duration = Duration::from_millis(200);
/// How often a move that waits for space checks the disk.
const SPACE_PAUSE: Duration = Duration::from_millis(500);

/// Where the balancer has a replica copied from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Leader,
    /// Another log directory, where the replica goes on following its leader.
    Directory,
}

impl ReplicaTable {
    /// Throttles the replicas that the balancer is copying to this broker under `image`.
    pub(in crate::replica) fn throttle_moves(&self, image: &Image) {
        let (me, moves) = (self.node_id, image.management().moves());
        if moves.is_empty() && !self.quotas.balancer.is_limited() {
            return;
        }
        let comes_here = |(key, m): &(&Key, &ReplicaMove)| match m.directory {
            Some((broker, _)) => broker == me,
            None => {
                let p = image.topics().partition(key.0, key.1);
                p.is_some_and(|p| p.adding().contains(&me) && !p.isr.contains(&me))
            }
        };
        let incoming: Vec<_> = moves.iter().filter(comes_here).collect();
        let throttle = incoming.iter().map(|(_, m)| m.throttle).max();
        let bound =
            throttle.map(|t| incoming.iter().fold(t, |n, (_, m)| n.saturating_add(m.inflow)));
        let source = |m: &ReplicaMove| match m.directory {
            Some(_) if m.goal != Goal::Evacuate => Source::Directory,
            _ => Source::Leader,
        };
        let keys: BTreeMap<_, _> = incoming.iter().map(|(key, m)| (**key, source(m))).collect();
        self.moves.balanced.store(Arc::new(keys));
        self.quotas.balancer.set_bound(bound.and_then(|n| n.try_into().ok()).unwrap_or(i64::MAX));
    }

    /// The quota for what is copied of `key`, if the balancer moves it.
    pub(in crate::replica) fn balancer_quota(&self, key: Key) -> Option<&Quota> {
        let quota = &self.quotas.balancer;
        (quota.is_limited() && self.moves.balanced.load().contains_key(&key)).then_some(quota)
    }

    /// Whether the directory `dir` is too full for the balancer to copy into it.
    pub(super) fn lacks_space(&self, dir: usize) -> bool {
        let dir = &self.dirs()[dir];
        let space = dir.log_dir.fs().space(dir.log_dir.path());
        let is_full = space.is_ok_and(|space| space.total > 0 && !space.is_roomy());
        if is_full {
            tracing::warn!(dir = %dir.name, "Pausing the balancer's moves: the disk is 90 % full");
        }
        is_full
    }

    /// Forgets a replica whose log directory has failed once the controller has assigned it to
    /// another one, so that it is created there. Its files stay.
    pub(in crate::replica) fn drop_if_rebuilt(
        &self,
        key: Key,
        new: &PartitionRegistration,
        published: &mut Published,
    ) {
        let me = self.node_id;
        // An empty log must not take the place of one that may be elected.
        if new.isr.contains(&me) || new.elr().contains(&me) || new.leader.is_none() {
            return;
        }
        let assigned = self.dirs().iter().position(|dir| Some(dir.id) == new.directory(me));
        if assigned.is_some_and(|dir| self.online(dir))
            && self.by_id(key.0, key.1).is_some_and(|slot| !self.online(slot.dir()))
        {
            self.take_out(key, None, published);
        }
    }

    /// The quotas that what the follower `partition` fetches counts against.
    pub(in crate::replica) fn fetch_quotas(
        &self,
        key: Key,
        partition: &Partition,
    ) -> impl Iterator<Item = &Quota> + use<'_> {
        let configured = partition.is_throttled_follower().then_some(&self.quotas.follower);
        configured.into_iter().chain(self.balancer_quota(key))
    }

    /// Whether its fetching may have to wait for one of those.
    pub(in crate::replica) fn lags_throttled(&self, key: Key, partition: &Partition) -> bool {
        self.fetch_quotas(key, partition).next().is_some() && partition.lag() != Some(0)
    }

    /// How long it has to wait now.
    pub(in crate::replica) fn fetch_pause(
        &self,
        key: Key,
        partition: &Partition,
        now: Mono,
    ) -> Option<Duration> {
        if partition.awaits_tier() {
            self.tiered.hurry(key);
            return Some(TIER_PAUSE);
        }
        if let Some(why) = partition.restore_pause() {
            let partition = partition.log.topic_partition();
            tracing::warn!(%partition, "Pausing the replication of restored records: {why}");
            return Some(SPACE_PAUSE);
        }
        if partition.lag() == Some(0) {
            return None;
        }
        let pause = self.fetch_quotas(key, partition).filter_map(|quota| quota.pause(now)).max();
        let is_new = self.quotas.balancer.is_limited()
            && self.moves.balanced.load().get(&key) == Some(&Source::Leader);
        let lacks_space = || match is_new {
            true => self.by_id(key.0, key.1).is_some_and(|s| self.lacks_space(s.dir())),
            false => self.pauses_adding(key, partition),
        };
        pause.or_else(|| lacks_space().then_some(SPACE_PAUSE))
    }

    /// Starts the moves between log directories that `delta` orders, and ends those that it
    /// revokes.
    pub(in crate::replica) fn follow_directory_moves(&self, delta: &Delta) {
        let image = delta.image();
        let (before, after) = (delta.base().management().moves(), image.management().moves());
        let target = |m: &ReplicaMove| {
            let (_, id) = m.directory.filter(|(broker, _)| *broker == self.node_id)?;
            self.dirs().iter().position(|dir| dir.id == id)
        };
        for (key, old) in before {
            let revoked = target(old).filter(|dir| after.get(key).and_then(target) != Some(*dir));
            let Some((dir, slot)) = revoked.zip(self.by_id(key.0, key.1)) else { continue };
            let assigned_dir =
                image.topics().partition(key.0, key.1).and_then(|p| p.directory(self.node_id));
            if assigned_dir != Some(self.dirs()[dir].id)
                && slot.target() == dir
                && let Ok(mut partition) = slot.try_lock()
            {
                self.give_up(&slot, &mut partition, self.clock.now());
            }
        }
        for (key, new) in after {
            let ordered = target(new).filter(|dir| before.get(key).and_then(target) != Some(*dir));
            let Some((dir, slot)) = ordered.zip(self.by_id(key.0, key.1)) else { continue };
            if let Err(code) = self.alter_dir(&slot.topic, slot.partition, dir) {
                let to = &self.dirs()[dir].name;
                tracing::warn!(partition = %slot.id(), to, "Cannot start the move: {code}");
            }
        }
    }
}
