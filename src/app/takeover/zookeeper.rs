//! The metadata of a cluster of Apache Kafka that keeps it in ZooKeeper, from its znodes (`ZkData.scala`,
//! `zk/migration`): the same for every node that reads the same znodes. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;

use super::kafka::{log::KafkaMetadata, snapshot::SnapshotId};
use crate::{
    base::{NodeId, Uuid},
    config::{keys::Key, legacy::Release, load},
    metadata::{
        ConfigResource, PartitionRegistration, Position, Record, ResourceType,
        acls::{Acl, Operation, PatternKind, Permission, ResourceKind, ResourcePattern},
        credentials::{DelegationToken, ScramCredential, ScramMechanism},
        features::{METADATA_VERSION, METADATA_VERSION_MIN, metadata_version_of_release},
        loader::image_of,
        quotas::{EntityKind, Limit, QuotaEntity},
        record::Partition,
        topics::Exceptional,
    },
    record::batch::crc32c,
};

/// The last release that knows ZooKeeper, and so the way back.
const LAST_RELEASE: &str = "3.9";
/// What stands for all others.
const DEFAULT: &str = "<default>";
/// Where clients before 0.9 keep their groups. Only the names of those are read.
pub(crate) const CONSUMERS: &str = "/consumers";
/// The trees of znodes that hold metadata.
pub(crate) const ROOTS: [&str; 15] = [
    "/feature",
    "/migration",
    CONSUMERS,
    "/cluster/id",
    "/controller",
    "/controller_epoch",
    "/brokers/ids",
    "/brokers/topics",
    "/admin/delete_topics",
    "/admin/reassign_partitions",
    "/config",
    "/kafka-acl",
    "/kafka-acl-extended",
    "/latest_producer_id_block",
    "/delegation_token/tokens",
];

/// What one znode has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Znode {
    /// Its data.
    pub data: Vec<u8>,
    /// How often the data was changed.
    pub version: i32,
    /// The transaction that made it: no other znode of its path had the same.
    pub created: i64,
}

/// Znodes by path, below the chroot.
pub(crate) type Znodes = BTreeMap<String, Znode>;

/// Why a cluster cannot be taken over from ZooKeeper.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ZookeeperError {
    /// Something must be done first.
    #[error("{0}")]
    Rejected(String),
    /// A znode is not what Apache Kafka writes there.
    #[error("znode {path}: {what}")]
    Znode {
        /// Its path.
        path: String,
        /// What is missing or odd.
        what: String,
    },
}

type Result<T> = std::result::Result<T, ZookeeperError>;

struct Reader<'a> {
    znodes: &'a Znodes,
    records: Vec<Record>,
}

/// One znode with JSON in it.
struct Node<'a> {
    path: &'a str,
    znode: &'a Znode,
    value: Value,
}

impl<'a> Node<'a> {
    fn wrong(&self, what: impl Into<String>) -> ZookeeperError {
        ZookeeperError::Znode { path: self.path.to_owned(), what: what.into() }
    }

    fn get<'v, T>(&'v self, key: &str, read: impl Fn(&'v Value) -> Option<T>) -> Result<T> {
        let found = self.value.get(key).and_then(read);
        found.ok_or_else(|| self.wrong(format!("{key} is missing or invalid")))
    }

    /// A list of broker ids; empty where the key is missing, as in older versions.
    fn nodes(&self, of: Option<&Value>) -> Result<Vec<NodeId>> {
        let Some(list) = of.and_then(Value::as_array) else { return Ok(Vec::new()) };
        let id = |id: &Value| Some(NodeId(i32::try_from(id.as_i64()?).ok()?));
        let ids: Option<Vec<_>> = list.iter().map(id).collect();
        ids.ok_or_else(|| self.wrong("a broker id is not a number"))
    }

    /// An id that every reader of this znode finds, and no other znode gives.
    fn id(&self, index: usize) -> Uuid {
        let mut id = [0; 16];
        let made = self.znode.created.to_be_bytes();
        let rest = [crc32c(self.path.as_bytes()), u32::try_from(index).unwrap_or(u32::MAX)];
        let bytes = made.into_iter().chain(rest.into_iter().flat_map(u32::to_be_bytes));
        id.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
        // Its first byte keeps it from the ids that Kafka reserves, and from a dash at the front.
        id[0] |= 0x10;
        id[0] &= 0x1f;
        Uuid(id)
    }
}

/// Reads the metadata. Its version is that of the last release that knows ZooKeeper. With
/// `may_run`, brokers may still be registered.
///
/// # Errors
/// Brokers run, something is under way, or a znode is not understood.
pub(super) fn read(znodes: &Znodes, may_run: bool) -> Result<KafkaMetadata> {
    let refused = |text: &str| Err(ZookeeperError::Rejected(text.to_owned()));
    if !znodes.contains_key("/brokers/topics") {
        return refused(
            "no Apache Kafka cluster found in ZooKeeper: the address may lack the chroot path of \
             zookeeper.connect",
        );
    }
    let below = |root: &str| znodes.range(format!("{root}/")..format!("{root}0")).next();
    if let Some((path, _)) = below("/brokers/ids").filter(|_| !may_run) {
        let id = path.rsplit('/').next().unwrap_or_default();
        let text = format!(
            "broker {id} is running, or its ZooKeeper session has not expired yet: stop all \
                 brokers first"
        );
        return Err(ZookeeperError::Rejected(text));
    }
    if znodes.contains_key("/admin/reassign_partitions") {
        return refused("a partition reassignment is in progress: wait for it to complete");
    }
    if znodes.contains_key("/migration") {
        return refused(
            "a migration to KRaft has started (znode /migration): finish it with Apache Kafka and \
             take over the result, or revert it and delete /migration and /controller",
        );
    }
    let level = metadata_version_of_release(LAST_RELEASE).map_or(METADATA_VERSION_MIN, |v| v.level);
    let mut reader = Reader { znodes, records: Vec::new() };
    reader.records.push(Record::FeatureLevel { name: METADATA_VERSION.into(), level });
    reader.topics()?;
    reader.settings()?;
    reader.acls()?;
    reader.tokens()?;
    reader.producer_ids()?;
    // Offsets and epochs of a metadata log begin here.
    let id = SnapshotId { epoch: 1, end: 1 };
    let image = image_of(Position { offset: 0, epoch: 1 }, reader.records)
        .map_err(|e| ZookeeperError::Rejected(e.to_string()))?;
    Ok(KafkaMetadata { id, epoch: 1, image: Arc::new(image), ..KafkaMetadata::default() })
}

/// The cluster's id.
#[must_use]
pub(crate) fn cluster_id(znodes: &Znodes) -> Option<String> {
    let value: Value = serde_json::from_slice(&znodes.get("/cluster/id")?.data).ok()?;
    value.get("id")?.as_str().map(str::to_owned)
}

/// The paths of the znodes right below `root`, with their names.
pub(super) fn children<'a>(
    znodes: &'a Znodes,
    root: &str,
) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
    let (first, len) = (format!("{root}/"), root.len() + 1);
    let found = znodes.range(first..format!("{root}0"));
    found.filter_map(move |(path, _)| {
        let name = path.get(len..)?;
        (!name.contains('/')).then_some((path.as_str(), name))
    })
}

/// The JSON in the znode at `path`, if it has any.
pub(super) fn json(znodes: &Znodes, path: &str) -> Option<Value> {
    serde_json::from_slice(&znodes.get(path)?.data).ok()
}

/// The topics whose znode has no id: as before Kafka 2.8, or after an old tool rewrote it.
pub(super) fn topics_without_id(znodes: &Znodes) -> BTreeSet<String> {
    let has_none = |path: &str| json(znodes, path).is_some_and(|topic| topic["topic_id"].is_null());
    children(znodes, "/brokers/topics")
        .filter(|(path, _)| has_none(path))
        .map(|(_, name)| name.to_owned())
        .collect()
}

/// The oldest release that can have written these znodes.
pub(super) fn oldest_release(znodes: &Znodes) -> Release {
    if znodes.contains_key("/feature") { (2, 7) } else { (2, 0) }
}

impl<'a> Reader<'a> {
    /// Whether the topic exists, and does not wait to be deleted.
    fn has_topic(&self, name: &str) -> bool {
        self.znodes.contains_key(&format!("/brokers/topics/{name}"))
            && !self.znodes.contains_key(&format!("/admin/delete_topics/{name}"))
    }

    fn children(&self, root: &str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        children(self.znodes, root)
    }

    fn node(&self, path: &'a str) -> Result<Node<'a>> {
        let wrong = |what: String| ZookeeperError::Znode { path: path.to_owned(), what };
        let znode = self.znodes.get(path).ok_or_else(|| wrong("it is missing".to_owned()))?;
        let value = serde_json::from_slice(&znode.data);
        Ok(Node { path, znode, value: value.map_err(|e| wrong(e.to_string()))? })
    }

    fn topics(&mut self) -> Result<()> {
        for (path, name) in self.children("/brokers/topics") {
            if !self.has_topic(name) {
                continue;
            }
            let node = self.node(path)?;
            let id = match node.value.get("topic_id").and_then(Value::as_str) {
                Some(text) => text.parse().map_err(|e| node.wrong(format!("topic_id: {e}")))?,
                None => node.id(0),
            };
            self.records.push(Record::Topic { name: name.into(), id });
            let partitions = node.get("partitions", Value::as_object)?;
            for partition in 0..i32::try_from(partitions.len()).unwrap_or(i32::MAX) {
                let replicas = node.nodes(partitions.get(&partition.to_string()))?;
                let mut state = self.partition(path, partition, &replicas)?;
                let changing = |key: &str| {
                    node.nodes(node.value.get(key).and_then(|all| all.get(partition.to_string())))
                };
                state.set_exceptional(Exceptional {
                    adding: changing("adding_replicas")?,
                    removing: changing("removing_replicas")?,
                    ..Exceptional::default()
                });
                self.records.push(Record::Partition(Partition { topic_id: id, partition, state }));
            }
        }
        Ok(())
    }

    /// A partition that nobody leads: its brokers are still to register.
    fn partition(
        &self,
        topic: &str,
        partition: i32,
        replicas: &[NodeId],
    ) -> Result<PartitionRegistration> {
        let path = format!("{topic}/partitions/{partition}/state");
        let mut state =
            PartitionRegistration::new(replicas, &vec![Uuid::ZERO; replicas.len()], replicas);
        state.leader = None;
        // Without a state the controller never got to it: nobody has written there.
        if let Some((path, znode)) = self.znodes.get_key_value(&path) {
            let node = self.node(path)?;
            let number = |v: &Value| v.as_i64().and_then(|n| i32::try_from(n).ok());
            state.isr = node.nodes(node.value.get("isr"))?.into();
            state.leader_epoch = node.get("leader_epoch", number)?;
            state.partition_epoch = znode.version;
        }
        Ok(state)
    }

    fn settings(&mut self) -> Result<()> {
        for (root, kind) in
            [("/config/topics", ResourceType::Topic), ("/config/brokers", ResourceType::Broker)]
        {
            for (path, name) in self.children(root) {
                // The next topic of that name would inherit them.
                if kind == ResourceType::Topic && !self.has_topic(name) {
                    continue;
                }
                let name: Arc<str> = if name == DEFAULT { "".into() } else { name.into() };
                for (key, value) in self.keys(path)? {
                    if kind == ResourceType::Broker && is_encrypted(&key, &value) {
                        return Err(ZookeeperError::Rejected(format!(
                            "{key} of {path} is encrypted: remove it there with kafka-configs.sh, \
                             and set it in server.properties"
                        )));
                    }
                    let resource = ConfigResource { kind, name: Arc::clone(&name) };
                    self.records.push(Record::Config { resource, key, value: Some(value) });
                }
            }
        }
        for (path, name) in self.children("/config/clients") {
            self.client(path, &[(EntityKind::ClientId, name)])?;
        }
        for (path, name) in self.children("/config/ips") {
            self.client(path, &[(EntityKind::Ip, name)])?;
        }
        for (path, user) in self.children("/config/users") {
            self.client(path, &[(EntityKind::User, user)])?;
            for (path, client) in self.children(&format!("{path}/clients")) {
                self.client(path, &[(EntityKind::User, user), (EntityKind::ClientId, client)])?;
            }
        }
        Ok(())
    }

    /// The keys and values of a znode below `/config`.
    fn keys(&self, path: &'a str) -> Result<Vec<(String, String)>> {
        if self.znodes.get(path).is_none_or(|znode| znode.data.is_empty()) {
            return Ok(Vec::new());
        }
        let node = self.node(path)?;
        let pair =
            |(key, value): (&String, &Value)| Some((key.clone(), value.as_str()?.to_owned()));
        let pairs = node.get("config", Value::as_object)?.iter().map(pair);
        pairs.collect::<Option<_>>().ok_or_else(|| node.wrong("a config value is not a string"))
    }

    /// Limits of clients, and passwords of a user.
    fn client(&mut self, path: &'a str, whom: &[(EntityKind, &str)]) -> Result<()> {
        let name = |name: &str| (name != DEFAULT).then(|| decoded(name).into());
        let entity: QuotaEntity = whom.iter().map(|(kind, text)| (*kind, name(text))).collect();
        for (key, value) in self.keys(path)? {
            let wrong = |what: &str| ZookeeperError::Znode {
                path: path.to_owned(),
                what: format!("{key}: {what}"),
            };
            let mechanism = ScramMechanism::ALL.into_iter().find(|m| m.name() == key);
            let record = match (mechanism, entity.get(&EntityKind::User)) {
                (Some(mechanism), Some(Some(user))) => {
                    let credential =
                        credential(&value).ok_or_else(|| wrong("not a valid SCRAM credential"))?;
                    Record::ScramCredential {
                        user: Arc::clone(user),
                        mechanism,
                        credential: Arc::new(credential),
                    }
                }
                _ => {
                    let limit = value.parse().map_err(|_| wrong("not a number"))?;
                    Record::ClientQuota { entity: entity.clone(), key, limit: Some(Limit(limit)) }
                }
            };
            self.records.push(record);
        }
        Ok(())
    }

    fn acls(&mut self) -> Result<()> {
        for (root, pattern) in [
            ("/kafka-acl", PatternKind::Literal),
            ("/kafka-acl-extended/prefixed", PatternKind::Prefixed),
        ] {
            for (root, kind) in self.children(root) {
                let kind = ResourceKind::ALL.iter().find(|known| known.log_name() == kind);
                for (path, name) in self.children(root) {
                    let node = self.node(path)?;
                    let kind = *kind.ok_or_else(|| node.wrong("unknown resource type"))?;
                    for (index, entry) in node.get("acls", Value::as_array)?.iter().enumerate() {
                        let resource = ResourcePattern { kind, pattern, name: name.into() };
                        let acl = acl(resource, entry).ok_or_else(|| {
                            node.wrong(format!("entry {index} is not a valid ACL"))
                        })?;
                        self.records.push(Record::Acl { id: node.id(index), acl: Arc::new(acl) });
                    }
                }
            }
        }
        Ok(())
    }

    fn tokens(&mut self) -> Result<()> {
        for (path, id) in self.children("/delegation_token/tokens") {
            let node = self.node(path)?;
            let principal = |v: &Value| decoded(v.as_str()?).parse().ok();
            let owner: crate::base::Principal = node.get("owner", principal)?;
            let renewers = node.get("renewers", |v| v.as_array()?.iter().map(principal).collect());
            self.records.push(Record::DelegationToken(Arc::new(DelegationToken {
                id: id.into(),
                requester: node.get("tokenRequester", principal).unwrap_or_else(|_| owner.clone()),
                owner,
                renewers: renewers?,
                issued_ms: node.get("issueTimestamp", number)?,
                max_ms: node.get("maxTimestamp", number)?,
                expires_ms: node.get("expiryTimestamp", number)?,
            })));
        }
        Ok(())
    }

    fn producer_ids(&mut self) -> Result<()> {
        if self.znodes.get("/latest_producer_id_block").is_some_and(|znode| !znode.data.is_empty())
        {
            let node = self.node("/latest_producer_id_block")?;
            let next = node.get("block_end", number)?.saturating_add(1);
            self.records.push(Record::ProducerIds { broker: NodeId(-1), epoch: -1, next });
        }
        Ok(())
    }
}

/// A number, which may be written as text.
fn number(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

/// Kafka stores every config of type password encrypted, also certificates (`PasswordEncoder.scala`).
fn is_encrypted(key: &str, value: &str) -> bool {
    load::key_of(key).is_some_and(Key::is_sensitive) || value.contains("encryptedPassword:")
}

/// A name as the URL encoder wrote it (`Sanitizer.java`).
pub(crate) fn decoded(text: &str) -> String {
    let (mut out, mut at) = (Vec::with_capacity(text.len()), 0);
    while let Some(byte) = text.as_bytes().get(at) {
        let hex = text.get(at + 1..at + 3).and_then(|hex| u8::from_str_radix(hex, 16).ok());
        match (byte, hex) {
            (b'%', Some(meant)) => {
                out.push(meant);
                at += 2;
            }
            (b'+', _) => out.push(b' '),
            _ => out.push(*byte),
        }
        at += 1;
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// `salt=…,stored_key=…,server_key=…,iterations=…` (`ScramCredentialUtils.java`).
fn credential(text: &str) -> Option<ScramCredential> {
    let pairs: BTreeMap<_, _> = text.split(',').filter_map(|pair| pair.split_once('=')).collect();
    let bytes = |key| STANDARD.decode(pairs.get(key)?).ok();
    Some(ScramCredential {
        salt: bytes("salt")?,
        stored_key: bytes("stored_key")?,
        server_key: bytes("server_key")?,
        iterations: pairs.get("iterations")?.parse().ok()?,
    })
}

fn acl(resource: ResourcePattern, entry: &Value) -> Option<Acl> {
    let text = |key: &str| entry.get(key)?.as_str();
    // `DescribeConfigs` here, `DESCRIBE_CONFIGS` there.
    let plain = |text: &str| text.replace('_', "").to_ascii_uppercase();
    let is = |name: &str, key| text(key).map(plain) == Some(plain(name));
    Some(Acl {
        resource,
        principal: text("principal")?.parse().ok()?,
        host: text("host")?.into(),
        operation: Operation::ALL.iter().copied().find(|o| is(o.name(), "operation"))?,
        permission: Permission::ALL.iter().copied().find(|p| is(p.name(), "permissionType"))?,
    })
}
