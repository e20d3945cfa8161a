//! The fetchers of this broker: which partitions are fetched from which leader by which task, and
//! where those leaders are (`ReplicaFetcherManager`). A task a leader and fetcher number; it is
//! started with the first partition and ends with the last. What a task does is in
//! `fetcher_driver`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::timeout,
};

use super::{
    fetcher_driver::Fetcher,
    frames::{FetchSize, fetcher_of},
    plan::Key,
    supervisor_driver::supervise,
};
use crate::{
    base::NodeId,
    metadata::brokers::Brokers,
    net::{Credentials, Memory, PeerConfig},
    replica::{lost_driver::LostLeaders, publish::Following, table::ReplicaTable},
};

/// Fetchers that do not end by themselves in this time are cut off where they wait.
const STOP_MAX: Duration = Duration::from_secs(5);
/// A response has `replica.fetch.response.max.bytes`, or one batch that is larger; buffers grow
/// with what arrives.
const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// The config for replication from other brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetcherConfig {
    /// `num.replica.fetchers`: tasks a leader.
    pub fetchers: usize,
    /// The listener between brokers.
    pub listener: String,
    /// How this broker comes in there.
    pub credentials: Credentials,
    /// How much is requested at once.
    pub size: FetchSize,
    /// `replica.fetch.backoff.ms`: the longest pause after a failure.
    pub backoff: Duration,
    /// `replica.socket.timeout.ms`.
    pub socket_timeout: Duration,
    /// `replica.socket.receive.buffer.bytes`; `None` leaves it to the system.
    pub receive_buffer_bytes: Option<u32>,
    /// Whether the leaders are those of another cluster, which this broker's leaders copy.
    pub from_source: bool,
}

impl FetcherConfig {
    pub(super) fn peer_config(&self) -> PeerConfig {
        PeerConfig {
            connect_timeout: self.socket_timeout,
            request_timeout: self.socket_timeout,
            frame_bytes_max: RESPONSE_BYTES_MAX,
            receive_buffer_bytes: self.receive_buffer_bytes,
            memory: Arc::new(Memory::new(0, RESPONSE_BYTES_MAX)),
            credentials: self.credentials.clone(),
            ..PeerConfig::new()
        }
    }
}

/// Where a leader is, in which of its lives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) host: Arc<str>,
    pub(super) port: u16,
    pub(super) broker_epoch: i64,
}

/// A command to a fetcher.
#[derive(Debug)]
pub(super) enum Command {
    /// Start or restart fetching these.
    Add(Vec<Key>),
    /// End with these.
    Remove(Vec<Key>),
    /// The leader is there now; nobody knows where if `None`.
    Address(Option<Address>),
}

/// A leader, and the number of a fetcher.
type Place = (NodeId, usize);

#[derive(Debug)]
struct Running {
    commands: mpsc::UnboundedSender<Command>,
    partitions: usize,
    address: Option<Address>,
}

/// All fetchers of this broker. Dropping it ends them.
#[derive(Debug)]
pub struct Fetchers {
    table: Arc<ReplicaTable>,
    opts: Arc<FetcherConfig>,
    broker_epoch: watch::Receiver<i64>,
    lost: Arc<LostLeaders>,
    running: BTreeMap<Place, Running>,
    places: BTreeMap<Key, Place>,
    tasks: JoinSet<()>,
}

impl Fetchers {
    /// None yet. `broker_epoch` has this broker's own; `lost` is notified of broken connections.
    #[must_use]
    pub fn new(
        table: Arc<ReplicaTable>,
        opts: FetcherConfig,
        broker_epoch: watch::Receiver<i64>,
        lost: Arc<LostLeaders>,
    ) -> Self {
        Self {
            table,
            opts: Arc::new(opts),
            broker_epoch,
            lost,
            running: BTreeMap::new(),
            places: BTreeMap::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Partitions that are fetched, or would be if their leaders could be reached.
    #[must_use]
    pub fn partitions(&self) -> usize {
        self.places.len()
    }

    /// Takes over what metadata changed: replicas that restart with a leader, or end (`None`),
    /// and where the brokers are. Call it after the replicas know their roles; it does not wait.
    /// Must be called within a runtime.
    pub fn update(&mut self, changes: impl IntoIterator<Item = Following>, brokers: &Brokers) {
        let (mut gone, mut come) = (BTreeMap::new(), BTreeMap::new());
        for Following { slot, leader, .. } in changes {
            let key = (slot.topic_id, slot.partition);
            let number = || fetcher_of(&slot.topic, slot.partition, self.opts.fetchers);
            let place = leader.map(|leader| (leader, number()));
            let before = match place {
                Some(place) => self.places.insert(key, place),
                None => self.places.remove(&key),
            };
            if let Some(before) = before.filter(|b| Some(*b) != place) {
                gone.entry(before).or_insert_with(Vec::new).push(key);
            }
            if let Some(place) = place {
                come.entry(place).or_insert_with(Vec::new).push((key, before != Some(place)));
            }
        }
        for (place, keys) in gone {
            self.remove(place, keys);
        }
        for (place, keys) in come {
            self.add(place, keys, brokers);
        }
        self.running.retain(|_, running| running.partitions > 0);
        self.readdress(brokers);
        while self.tasks.try_join_next().is_some() {}
    }

    /// Takes over a changed `num.replica.fetchers`: each partition goes to the fetcher that is its
    /// own then. What the one before still receives for it counts only if it fits the log's end.
    pub fn resize(&mut self, fetchers: usize, brokers: &Brokers) {
        Arc::make_mut(&mut self.opts).fetchers = fetchers;
        let moved = self.places.iter().filter_map(|(key, (leader, number))| {
            let slot = self.table.by_id(key.0, key.1)?;
            let moves = fetcher_of(&slot.topic, slot.partition, fetchers) != *number;
            // The epoch is the replica's own affair.
            moves.then_some(Following { slot, leader: Some(*leader), leader_epoch: -1 })
        });
        let moved: Vec<_> = moved.collect();
        self.update(moved, brokers);
    }

    /// `num.replica.fetchers` as it holds.
    #[must_use]
    pub fn size(&self) -> usize {
        self.opts.fetchers
    }

    fn remove(&mut self, place: Place, keys: Vec<Key>) {
        if let Some(running) = self.running.get_mut(&place) {
            running.partitions = running.partitions.saturating_sub(keys.len());
            let _ = running.commands.send(Command::Remove(keys));
        }
    }

    fn add(&mut self, place: Place, keys: Vec<(Key, bool)>, brokers: &Brokers) {
        let new = keys.iter().filter(|(_, new)| *new).count();
        let address = self.address(place.0, brokers);
        let running = self.running.entry(place).or_insert_with(|| {
            let (commands, receiver) = mpsc::unbounded_channel();
            let (table, opts) = (Arc::clone(&self.table), Arc::clone(&self.opts));
            let shared = (self.broker_epoch.clone(), Arc::clone(&self.lost));
            let create = move |address, commands| {
                Fetcher::new(
                    Arc::clone(&table),
                    Arc::clone(&opts),
                    shared.clone(),
                    place,
                    address,
                    commands,
                )
            };
            self.tasks.spawn(supervise(Arc::clone(&self.table), address.clone(), receiver, create));
            Running { commands, partitions: 0, address }
        });
        running.partitions += new;
        let keys = keys.into_iter().map(|(key, _)| key).collect();
        let _ = running.commands.send(Command::Add(keys));
    }

    /// Notifies the fetchers of leaders that moved, restarted, or went.
    fn readdress(&mut self, brokers: &Brokers) {
        for ((leader, _), running) in &mut self.running {
            let address = address_of(*leader, brokers, &self.opts.listener);
            if running.address != address {
                running.address.clone_from(&address);
                let _ = running.commands.send(Command::Address(address));
            }
        }
    }

    fn address(&self, leader: NodeId, brokers: &Brokers) -> Option<Address> {
        address_of(leader, brokers, &self.opts.listener)
    }

    /// Ends all fetchers, each between two steps, and waits for that.
    pub async fn stop(mut self) {
        self.running.clear();
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(STOP_MAX, ended).await.is_err() {
            self.tasks.shutdown().await;
        }
    }
}

fn address_of(leader: NodeId, brokers: &Brokers, listener: &str) -> Option<Address> {
    let broker = brokers.get(leader)?;
    let endpoint = broker.endpoint(listener)?;
    Some(Address {
        host: Arc::clone(&endpoint.host),
        port: endpoint.port,
        broker_epoch: broker.epoch,
    })
}
