//! The broker as users of share state see it, and how share state starts.

use std::{
    cell::RefCell,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::Semaphore;

use crate::{
    base::PartitionId,
    config::{ServerConfig, ShareReset},
    coordinator::{
        ShareStates,
        share_state::{
            persister::ShareKey,
            persister_driver::Persister,
            ports::{ShareBroker, ShareCoordinator},
            settings::ShareSettings as StateSettings,
        },
    },
    metadata::{Image, features::SHARE_VERSION},
    net::PeerConfig,
    node::{
        boot::World,
        certificates,
        offsets_log::{ReplicaOffsetsLog, SHARE_STATE_TOPIC},
        txn_broker::LateBroker,
    },
    replica::table::ReplicaTable,
    server::{Broker, api::creation, dead_letters},
    share::{
        SharePartitions,
        dead_letters::{DeadLetterQueues, DeadLetters},
        settings::{GroupSettings, OffsetReset, ShareSettings},
    },
};

/// From this `share.version` on there are dead-letter queues.
const DEAD_LETTERS_FROM: i16 = 2;

impl ShareBroker for LateBroker {
    fn coordinator(&self, place: &dyn Fn(i32) -> PartitionId) -> ShareCoordinator {
        let Some(broker) = self.get() else { return ShareCoordinator::Unknown };
        let image = broker.image();
        let Some(topic) = image.topics().by_name(SHARE_STATE_TOPIC) else {
            return ShareCoordinator::NoTopic;
        };
        let leader = topic.partition(place(topic.partition_count())).and_then(|p| p.leader);
        if leader == Some(broker.node_id) {
            return ShareCoordinator::Here;
        }
        let node = leader.and_then(|l| image.brokers().get(l)).filter(|b| !b.fenced);
        let listener = &broker.settings.inter_broker_listener;
        match node.and_then(|n| Some((n.id, n.endpoint(listener)?))) {
            Some((node, at)) => {
                ShareCoordinator::At { node, host: Arc::clone(&at.host), port: at.port }
            }
            None => ShareCoordinator::Unknown,
        }
    }

    fn create_topic(&self) -> BoxFuture<'static, ()> {
        let broker = self.get();
        async move {
            if let Some(broker) = broker {
                creation::create(&broker, vec![SHARE_STATE_TOPIC.to_owned()]).await;
            }
        }
        .boxed()
    }
}

/// The share coordinator, and the way to all of them.
pub(super) fn start(
    config: &ServerConfig,
    world: &World,
    replicas: &Arc<ReplicaTable>,
    broker: &Arc<LateBroker>,
) -> (ShareStates, Arc<Persister>) {
    let settings = StateSettings::from(&config.share_coordinator);
    let log = Arc::new(ReplicaOffsetsLog(Arc::clone(replicas), SHARE_STATE_TOPIC));
    let states = ShareStates::start(log, Arc::clone(&world.clock), settings);
    let timeout = u64::try_from(config.net.request_timeout_ms).unwrap_or(0).max(1);
    let request_timeout = Duration::from_millis(timeout);
    let credentials = certificates::between_brokers(config, world);
    let peers = PeerConfig { request_timeout, credentials, ..PeerConfig::of_broker() };
    let persister = Persister::start(states.clone(), broker.clone(), peers);
    (states, Arc::new(persister))
}

/// Share partitions, on the leaders of the partitions they lie over.
pub(super) fn serve(
    config: &ServerConfig,
    world: &World,
    replicas: &Arc<ReplicaTable>,
    persister: Arc<Persister>,
    broker: &Arc<LateBroker>,
) -> SharePartitions {
    let (replicas, clock) = (Arc::clone(replicas), Arc::clone(&world.clock));
    let sessions = config.share.max_sessions;
    let (settings, queues) = (broker.clone(), broker.clone());
    SharePartitions::start(replicas, persister, settings, queues, clock, sessions)
}

thread_local! {
    /// A request needs its group's settings for each partition, and resolving them takes a dozen
    /// config lookups.
    static LAST_RESOLVED: RefCell<Option<(Weak<Image>, String, ShareSettings)>> =
        const { RefCell::new(None) };
}

impl GroupSettings for LateBroker {
    fn of(&self, group: &str) -> ShareSettings {
        let Some(broker) = self.get() else { return ShareSettings::default() };
        let image = broker.image();
        LAST_RESOLVED.with_borrow_mut(|last| match last {
            Some((of, id, settings)) if of.as_ptr() == Arc::as_ptr(&image) && id == group => {
                *settings
            }
            _ => {
                last.insert((
                    Arc::downgrade(&image),
                    group.to_owned(),
                    resolve(&broker, &image, group),
                ))
                .2
            }
        })
    }
}

fn resolve(broker: &Broker, image: &Image, group: &str) -> ShareSettings {
    let of_group = dead_letters::settings_of(broker, image, group);
    let has_queue = !of_group.dead_letter_topic.is_empty();
    ShareSettings {
        lock_duration_ms: of_group.record_lock_ms,
        delivery_count_limit: i16::try_from(of_group.delivery_count_limit).unwrap_or(i16::MAX),
        max_record_locks: of_group.max_record_locks,
        read_committed: of_group.isolation_level == "read_committed",
        offset_reset: match of_group.reset {
            ShareReset::Earliest => OffsetReset::Earliest,
            ShareReset::Latest => OffsetReset::Latest,
            ShareReset::ByDuration(ms) => OffsetReset::ByDuration(ms),
        },
        renews: of_group.renew,
        dead_letters: has_queue && image.features().level(SHARE_VERSION) >= DEAD_LETTERS_FROM,
    }
}

impl DeadLetterQueues for LateBroker {
    fn put(
        &self,
        key: ShareKey,
        leader_epoch: i32,
        letters: Vec<DeadLetters>,
        permits: Arc<Semaphore>,
    ) -> BoxFuture<'static, ()> {
        let broker = self.get();
        async move {
            if let Some(broker) = broker {
                dead_letters::put(&broker, &key, leader_epoch, letters, &permits).await;
            }
        }
        .boxed()
    }
}
