//! Members of a consumer group (KIP-848): they join, die and return, take and give back partitions,
//! and commit how far they are. At times they fetch an offset without membership, as tools do.

use std::{collections::BTreeMap, sync::Arc};

use vltava_app::{
    base::{ErrorCode, LeaderEpoch, Offset, PartitionId, Uuid},
    coordinator::{
        Client as Caller,
        group::{
            calls::{Call, Reply},
            consumer::{
                calls::{ConsumerHeartbeatCall, ConsumerHeartbeatReply},
                records::Partitions,
            },
            offsets::calls::{CommitCall, CommitPartition, CommitTopic, FetchCall, FetchTopic},
        },
        partition_for,
    },
    node::offsets_log::OFFSETS_TOPIC,
};

use crate::{
    broker::{led_shards::GROUP_SESSION_MS, machine::ShardReply, txn_serve::Wanted},
    clients::{
        Client, TOPIC,
        txn_clients::{COORDINATOR_PARTITIONS, TXN_TOPIC},
    },
    net::{Key, Message, Place},
    plan::{MS, SECOND},
    records,
    world::World,
};

const GROUP: &str = "members";
/// A request times out after this long.
const WAIT_TIMEOUT_US: u64 = SECOND;
/// Within this time after it sent its last acknowledged request, nobody can think a member is gone.
const SURE_US: u64 = GROUP_SESSION_MS as u64 * 3 / 4 * MS;
/// Commits that each member must get through once all faults are over.
const FRESH: usize = 2;

/// The request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum What {
    Heartbeat,
    Fetch,
    /// Of a partition, as one number with its group.
    Commit {
        of: u64,
        offset: Offset,
    },
    /// For an offset that is not below the floor.
    Look {
        floor: Offset,
    },
}

/// The leader epochs in which a heartbeat reply is valid.
///
/// A deposed coordinator expires its members, without committing that. Until its successor has
/// committed a record, a later election can still choose that log, as in Kafka. No design can rule
/// that out: `__consumer_offsets` has no record that a new coordinator could write for this.
#[derive(Debug, Clone, Copy)]
pub enum Term {
    Any,
    Only(LeaderEpoch),
}

/// One member.
pub struct Member {
    name: String,
    lives: usize,
    /// 0 while it is not in.
    epoch: i32,
    joined: bool,
    /// What it uses, and where it is in it, as far as it knows.
    owned: Partitions,
    positions: BTreeMap<(Uuid, PartitionId), Offset>,
    may_use: Partitions,
    /// A response may be lost: it sends, and so receives, all fields.
    says_all: bool,
    in_flight: Option<(u64, u64, What)>,
    connections: BTreeMap<usize, u64>,
    leader: Option<usize>,
    rest_until: u64,
    /// When it sent the last heartbeat that got a reply; and the last that got one from the
    /// group's actual coordinator.
    beat_at: u64,
    sure_since: u64,
    sure_in: Term,
    fresh: usize,
}

impl Member {
    fn id(&self) -> String {
        format!("{}-{}", self.name, self.lives)
    }

    fn forget(&mut self) {
        (self.joined, self.epoch) = (false, 0);
        self.owned.clear();
        self.may_use.clear();
        self.positions.clear();
    }

    /// It is killed, and begins as another.
    pub fn die(&mut self) {
        self.forget();
        self.lives += 1;
        self.in_flight = None;
    }

    /// Gives back what it may not use.
    fn settle(&mut self) {
        self.owned.clone_from(&self.may_use);
        let owned = &self.owned;
        self.positions.retain(|(topic, p), _| owned.get(topic).is_some_and(|all| all.contains(p)));
    }

    fn uses(&self) -> impl Iterator<Item = (Uuid, PartitionId)> {
        self.owned.iter().flat_map(|(topic, all)| all.iter().map(|p| (*topic, *p)))
    }
}

impl World {
    pub fn start_members(&mut self) {
        for n in 0..self.plan.members {
            let member = Member {
                name: format!("m{n}"),
                lives: 0,
                epoch: 0,
                joined: false,
                owned: Partitions::new(),
                positions: BTreeMap::new(),
                may_use: Partitions::new(),
                says_all: false,
                in_flight: None,
                connections: BTreeMap::new(),
                leader: None,
                rest_until: 0,
                beat_at: 0,
                sure_since: 0,
                sure_in: Term::Any,
                fresh: FRESH,
            };
            self.clients.push(Client::Member(member));
        }
    }

    pub fn take_part(&mut self, client: usize, m: &mut Member) -> u64 {
        let pause = self.between(20 * MS, 150 * MS);
        let healing = self.healing_since.is_some();
        if let Some((_, since, _)) = m.in_flight {
            if since + WAIT_TIMEOUT_US < self.now {
                for connection in std::mem::take(&mut m.connections).into_values() {
                    self.break_connection(connection);
                }
                (m.in_flight, m.leader, m.says_all) = (None, None, true);
            }
            return pause;
        }
        if self.now < m.rest_until {
            return pause;
        }
        let Some(key) = self.key_in(OFFSETS_TOPIC, partition_for(GROUP, COORDINATOR_PARTITIONS))
        else {
            return pause;
        };
        if m.leader.is_none() {
            m.leader = self.find_leader(client, key, false);
        }
        let Some(leader) = m.leader else { return pause };
        if self.brokers[leader].life.is_none() {
            m.leader = None;
            return pause;
        }
        let unknown: Vec<_> = m.uses().filter(|p| !m.positions.contains_key(p)).collect();
        let due = m.beat_at + 200 * MS < self.now;
        let looks = if self.rng.one_in(4) { self.some_used(m) } else { None };
        let (what, call) = if let Some(at) = looks {
            // A deposed coordinator may not know what its successor received.
            let known = self.oracle.floors.get(&self.number_of(at)).copied();
            let floor = known.filter(|_| self.coordinates(m.leader, GROUP)).unwrap_or(-1);
            (What::Look { floor }, self.fetch_position(None, at))
        } else if !m.joined || due {
            // It takes its time to give back.
            if healing || self.rng.below(3) > 0 {
                m.settle();
            }
            self.check_users(client, m);
            (What::Heartbeat, Self::heartbeat(m))
        } else if let Some(at) = unknown.first() {
            (What::Fetch, self.fetch_position(Some(m), *at))
        } else if let (Some(at), true) = (self.some_used(m), !healing || m.fresh > 0) {
            let by = self.between(0, 3) as i64;
            let call = self.commit_position(m, at, by);
            (What::Commit { of: self.number_of(at), offset: m.positions[&at] }, call)
        } else {
            return pause;
        };
        let req = self.request();
        m.in_flight = Some((req, self.now, what));
        let wanted = Wanted::Group(GROUP.into(), call);
        let connection = self.connect(&mut m.connections, leader);
        let message = Message::Call { req, connection, wanted };
        self.send(Place::Client(client), Place::Broker(leader), message);
        pause
    }

    fn heartbeat(m: &Member) -> Call {
        let says = m.says_all || !m.joined;
        let topics = [TOPIC, TXN_TOPIC].map(Arc::from);
        Call::ConsumerHeartbeat(Box::new(ConsumerHeartbeatCall {
            group: GROUP.into(),
            client: Caller::default(),
            member_id: m.id().into(),
            epoch: m.epoch,
            instance_id: None,
            rack: None,
            rebalance_timeout_ms: says.then_some(300_000),
            topics: says.then(|| topics.into_iter().collect()),
            regex: None,
            assignor: None,
            owned: Some(if m.joined { m.owned.clone() } else { Partitions::new() }),
            unique: [0; 16],
        }))
    }

    fn name_of(&self, topic: Uuid) -> Arc<str> {
        let image = self.quorum.image();
        let topic = image.topics().iter().find(|t| t.id == topic);
        topic.map_or_else(|| "gone".into(), |t| Arc::clone(&t.name))
    }

    fn number_of(&self, (topic, partition): (Uuid, PartitionId)) -> u64 {
        records::offset_of(GROUP, &self.name_of(topic), partition)
    }

    /// As a member, or as somebody who takes what is committed now.
    fn fetch_position(&self, m: Option<&Member>, (topic, p): (Uuid, PartitionId)) -> Call {
        let name = self.name_of(topic);
        Call::Fetch(FetchCall {
            group: GROUP.into(),
            member_id: m.map(|m| m.id().into()),
            member_epoch: m.map_or(-1, |m| m.epoch),
            topics: Some(vec![FetchTopic { name, topic_id: topic, partitions: vec![p] }]),
            require_stable: m.is_some(),
        })
    }

    fn some_used(&mut self, m: &Member) -> Option<(Uuid, PartitionId)> {
        let all: Vec<_> = m.uses().collect();
        (!all.is_empty()).then(|| all[self.rng.below(all.len())])
    }

    fn commit_position(&self, m: &mut Member, at: (Uuid, PartitionId), by: Offset) -> Call {
        let position = m.positions.entry(at).or_default();
        *position += by;
        let partition = CommitPartition {
            partition: at.1,
            offset: *position,
            leader_epoch: -1,
            metadata: "".into(),
        };
        let name = self.name_of(at.0);
        let topic = CommitTopic { name, topic_id: at.0, partitions: vec![partition] };
        Call::Commit(CommitCall {
            group: GROUP.into(),
            generation: m.epoch,
            member_id: m.id().into(),
            instance_id: None,
            retention_ms: None,
            knows_group_id_not_found: true,
            topics: vec![topic],
        })
    }

    pub fn member_hears(&mut self, client: usize, m: &mut Member, req: u64, response: ShardReply) {
        let Some((asked, since, what)) = m.in_flight else { return };
        if asked != req {
            return;
        }
        m.in_flight = None;
        match (what, response.error(), response) {
            (
                What::Heartbeat,
                ErrorCode::None,
                ShardReply::Group(Reply::ConsumerHeartbeat(reply)),
            ) => {
                m.beat_at = since;
                if self.coordinates(m.leader, GROUP) {
                    (m.sure_since, m.sure_in) = (since, self.term_of(GROUP));
                }
                self.on_group_reply(m, reply);
                self.check_users(client, m);
            }
            (What::Fetch, ErrorCode::None, ShardReply::Group(Reply::Fetch(reply))) => {
                for topic in reply.topics {
                    for p in topic.partitions {
                        if p.error == ErrorCode::None {
                            let at = (topic.topic_id, p.partition);
                            m.positions.insert(at, p.offset.max(0));
                        }
                    }
                }
            }
            (What::Look { floor }, ErrorCode::None, ShardReply::Group(Reply::Fetch(reply))) => {
                let found = reply.topics[0].partitions[0].offset;
                if found < floor {
                    let text = format!("{GROUP} is given {found}; {floor} was committed before");
                    self.violate("offset-regress", text);
                }
            }
            (What::Commit { of, offset }, ErrorCode::None, _) => {
                self.oracle.raise_floor(of, offset);
                self.oracle.commits += 1;
                if self.healing_since.is_some() {
                    m.fresh = m.fresh.saturating_sub(1);
                }
            }
            (_, ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId, _) => m.forget(),
            (_, code, _) => {
                if matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) {
                    m.leader = None;
                }
                m.says_all |= what == What::Heartbeat;
                if code == ErrorCode::StaleMemberEpoch {
                    m.beat_at = 0;
                }
                m.rest_until = self.now + self.between(20 * MS, 100 * MS);
            }
        }
    }

    /// How long the reply of the group's coordinator is valid.
    pub fn term_of(&self, group: &str) -> Term {
        let Some((key, epoch)) = self.coordinator_epoch(group) else { return Term::Any };
        let last = self.oracle.committed.get(&key).and_then(|records| records.last());
        if last.is_some_and(|record| record.epoch == epoch) { Term::Any } else { Term::Only(epoch) }
    }

    pub fn lasts(&self, term: Term, group: &str) -> bool {
        match term {
            Term::Any => true,
            Term::Only(epoch) => self.coordinator_epoch(group).is_some_and(|(_, now)| now == epoch),
        }
    }

    fn coordinator_epoch(&self, group: &str) -> Option<(Key, LeaderEpoch)> {
        let key = self.key_in(OFFSETS_TOPIC, partition_for(group, COORDINATOR_PARTITIONS))?;
        Some((key, self.quorum.image().topics().partition(key.0, key.1)?.leader_epoch))
    }

    /// Whether that broker coordinates a group indeed: one that was deposed may not know it.
    pub fn coordinates(&self, broker: Option<usize>, group: &str) -> bool {
        let topic = self.quorum.image().topics().by_name(OFFSETS_TOPIC);
        let partition =
            topic.and_then(|t| t.partition(partition_for(group, COORDINATOR_PARTITIONS)));
        partition.and_then(|p| p.leader).map(|l| self.index_of(l)) == broker
    }

    /// A group sends a member its status and what it may use.
    fn on_group_reply(&mut self, m: &mut Member, reply: ConsumerHeartbeatReply) {
        (m.joined, m.epoch, m.says_all) = (true, reply.epoch, false);
        if let Some(may_use) = reply.assignment {
            // It takes at once, and gives back later: what it says that it has is never too little.
            for (topic, partitions) in &may_use {
                m.owned.entry(*topic).or_default().extend(partitions);
            }
            m.may_use = may_use;
        }
        for (topic, partitions) in &m.may_use {
            for partition in partitions {
                let key = (GROUP.to_owned(), topic.0, *partition, m.epoch);
                let owners = &mut self.oracle.histories.owners;
                let other = owners.insert(key, m.id()).filter(|other| *other != m.id());
                if let Some(other) = other {
                    let text = format!(
                        "{topic:?}-{partition} is of {other} and of {} in epoch {}",
                        m.id(),
                        m.epoch
                    );
                    self.violate("owners", text);
                    return;
                }
            }
        }
    }

    /// Nobody uses what another uses who cannot have been given up.
    fn check_users(&mut self, client: usize, m: &Member) {
        let sure = |m: &Member| {
            m.joined && m.sure_since + SURE_US > self.now && self.lasts(m.sure_in, GROUP)
        };
        if !sure(m) {
            return;
        }
        for (n, other) in self.clients.iter().enumerate() {
            let Client::Member(other) = other else { continue };
            if n == client || !sure(other) {
                continue;
            }
            if let Some((topic, p)) = m.uses().find(|u| other.uses().any(|o| o == *u)) {
                let text = format!("{topic:?}-{p} is used by {} and {}", m.id(), other.id());
                return self.violate("owners", text);
            }
        }
    }

    /// What the group still lacks once all faults are over.
    pub fn group_lacks(&self) -> Option<String> {
        let members = self.clients.iter().filter_map(|c| match c {
            Client::Member(m) => Some(m),
            _ => None,
        });
        let (mut used, mut some) = (0, false);
        for m in members {
            some = true;
            if !m.joined {
                return Some(format!("{} is not in its group", m.id()));
            }
            if m.owned != m.may_use {
                return Some(format!("{} has yet to take what it may", m.id()));
            }
            let uses = m.uses().count();
            if m.fresh > 0 && uses > 0 {
                return Some(format!("{} has yet to commit", m.id()));
            }
            used += uses;
        }
        let image = self.quorum.image();
        let count = |name: &str| image.topics().by_name(name).map_or(0, |t| t.partitions.len());
        let all = count(TOPIC) + count(TXN_TOPIC);
        (some && used != all).then(|| format!("{used} of {all} partitions have a user"))
    }
}
