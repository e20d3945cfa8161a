//! Restore points on a broker: what `backup::Service` needs of it, and its actions of VltavaTier.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message as _;
use tokio::time::timeout;

use super::{
    Broker,
    api::{creation, groups::TopicNames},
    context::{Admin, Caller},
    forward::Failure,
};
use crate::{
    backup::{
        Host, Limits, OFFSETS_TOPIC, Offsets, SHARE_STATE_TOPIC, Service, Settings, StopOptions,
    },
    base::{ErrorCode, LeaderEpoch, Mono, NodeId, PartitionId, Uuid, blocking::Mutex},
    config::tier::TierKeys,
    coordinator::transaction::gate::Commits,
    metadata::{
        Image,
        acls::{Operation, ResourceKind},
        tiers::{Head, Key},
    },
    net::{PeerClient, PeerConfig},
    pb::{
        backup::{Change, Commit, Group, Order, Request, Response, change, order, request::Step},
        controller::submit_request::Command,
        tier::{Backup, Config},
    },
    replica::tiered::driver::runs_cleanup,
    tier::{
        Tier,
        backup_driver::{backup_of, inherited_retention, stamped},
        disk_driver::{Disk, Site},
    },
    wire::{
        api::{
            group_offsets::{
                OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
            },
            share_groups::{
                AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
                AlterShareGroupOffsetsRequestTopic,
            },
        },
        frame::{decode_response, encode_request},
        tier::{TierRequest, TierResponse, action},
    },
};

const SUBMIT_TIMEOUT_MS: i32 = 10_000;
/// One request waits so long for the check of the bucket.
const CHECK_WAIT: Duration = Duration::from_secs(4);
/// The first version of OffsetCommit with topic ids.
const OFFSET_COMMIT_VERSION: i16 = 10;

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn describe(Failure { code, message }: Failure) -> String {
    message.unwrap_or_else(|| format!("the controller responded with {code}"))
}

/// The service of `broker`, if it has a bucket. It must be run.
#[must_use]
pub fn service(broker: &Arc<Broker>, host_name: String) -> Option<Arc<Service>> {
    let tier = Arc::clone(broker.replicas.tiered.tier.get()?);
    if let Some(dir) = broker.replicas.dirs().first() {
        let (fs, path, id) = (&**dir.log_dir.fs(), dir.log_dir.path(), dir.id);
        _ = tier.site.set(Site { id, host_name, device: fs.device(path) });
        if let Some(disk) = Disk::of(fs, path, id) {
            _ = tier.disk.set(disk);
        }
    }

    let host = OfBroker {
        broker: Arc::clone(broker),
        tier: Arc::clone(&tier),
        peers: Mutex::default(),
        settings: Mutex::default(),
    };
    Some(Service::new(Box::new(host), tier, Arc::clone(&broker.replicas)))
}

/// Writes a restore point before `broker` stops, if it writes any. `is_forced` if the stop will not
/// wait for other replicas; a stop that gives up that wait calls this again.
pub async fn write_last(broker: &Broker, is_forced: bool) {
    let Some(service) = Service::of(&broker.replicas) else { return };
    let Some(tier) = broker.replicas.tiered.tier.get() else { return };
    let wait_ms = u64::try_from(broker.settings.cluster.controlled_shutdown_wait_ms).unwrap_or(0);
    let opts = StopOptions {
        is_forced,
        wait_max: Duration::from_millis(wait_ms),
        watch: broker.tier_keeper(tier).restart_wait(),
    };
    Box::pin(service.write_last(opts)).await;
}

pub(super) async fn respond(broker: &Broker, request: TierRequest) -> Result<Bytes, String> {
    let service = Service::of(&broker.replicas).ok_or("The broker is stopping.")?;
    let content = match request.action {
        action::BACKUP_STEP => {
            service.handle(Request::decode(request.backup).map_err(text)?).await?.encode_to_vec()
        }
        action::BACKUP_ORDER => {
            service.obey(Order::decode(request.backup).map_err(text)?).await?.encode_to_vec()
        }
        _ => service.status(true).encode_to_vec(),
    };
    Ok(content.into())
}

/// The status for `doctor` and the console. For a probe, one broker checks the bucket too.
pub(super) async fn status_for(broker: &Broker, caller: &Caller, request: &TierRequest) -> Bytes {
    let Some(service) = Service::of(&broker.replicas) else { return Bytes::new() };
    let image = broker.image();
    let may_describe = |name: &str| caller.may(Operation::Describe, ResourceKind::Topic, name);
    let mut status = service.status(image.topics().iter().all(|topic| may_describe(&topic.name)));

    let polled = <[u8; 8]>::try_from(&request.backup[..]).ok().map(u64::from_be_bytes);
    // A probe that writes is followed by one that reads.
    let probes = request.action == action::PROBE && !request.execute;
    if polled.is_some() || (probes && runs_cleanup(&image, broker.node_id)) {
        let number = service.request_check(polled);
        match timeout(CHECK_WAIT, service.await_check(number)).await {
            Ok(findings) => {
                status.problems.extend(findings.problems);
                status.notes.extend(findings.notes);
            }
            Err(_) => status.pending_check = number,
        }
    }
    status.encode_to_vec().into()
}

/// For the audit log; `None` for a poll.
pub(super) fn describe_order(content: &[u8]) -> Option<String> {
    Some(match Order::decode(content).unwrap_or_default().kind {
        Some(order::Kind::Poll(_)) => return None,
        Some(order::Kind::Now(now)) => format!("BACKUP NOW rewrite={}", now.rewrites),
        Some(order::Kind::Expire(order::Expire { before, executes, discards_last_exact })) => {
            format!(
                "BACKUP EXPIRE before={before} execute={executes} \
                 discard-last-exact={discards_last_exact}"
            )
        }
        Some(order::Kind::Change(Change { kind: Some(change::Kind::Begin(restore)) })) => {
            let point = restore.source.map_or(0, |source| source.number);
            format!("RESTORE point={point} topics={}", restore.topics.len())
        }
        Some(order::Kind::Change(Change { kind })) => match kind {
            Some(change::Kind::Start(_)) => "BACKUP ENABLE".to_owned(),
            Some(change::Kind::Abort(_)) => "RESTORE ABORT".to_owned(),
            _ => "RESTORE ignore-problems".to_owned(),
        },
        None => "BACKUP".to_owned(),
    })
}

struct OfBroker {
    broker: Arc<Broker>,
    tier: Arc<Tier>,
    /// The connections of the current round: commits must not wait for a handshake.
    peers: Mutex<BTreeMap<NodeId, PeerClient>>,
    /// With the metadata offset that they were read at.
    settings: Mutex<Option<(i64, Settings)>>,
}

/// All topics, whatever the ACLs say.
struct AllTopics(Arc<Image>);

impl TopicNames for AllTopics {
    fn id_of(&self, name: &str) -> Result<Uuid, ErrorCode> {
        self.0.topics().id_of(name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    fn name_of(&self, id: Uuid) -> Result<Arc<str>, ErrorCode> {
        let topic = self.0.topics().by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
        Ok(Arc::clone(&topic.name))
    }

    fn has_partition(&self, name: &str, partition: PartitionId) -> bool {
        self.0.topics().by_name(name).is_some_and(|topic| topic.partition(partition).is_some())
    }
}

impl OfBroker {
    async fn connect(&self, peer: NodeId) -> Result<PeerClient, String> {
        let (broker, image) = (&self.broker, self.broker.image());
        let listener = &broker.settings.inter_broker_listener;
        let endpoint = image.brokers().get(peer).and_then(|peer| peer.endpoint(listener));
        let endpoint = endpoint.ok_or_else(|| format!("it has no listener {listener}"))?;
        let config =
            PeerConfig { credentials: broker.credentials.clone(), ..PeerConfig::of_broker() };
        PeerClient::connect(&endpoint.host, endpoint.port, &config).await.map_err(text)
    }

    /// The commits of `group` by topic. A topic that was deleted meanwhile is left out.
    fn by_topic<'a>(&self, group: &'a Group) -> Vec<(Uuid, Arc<str>, &'a [Commit])> {
        let image = self.broker.image();
        let topic = |commits: &'a [Commit]| {
            let topic = image.topics().by_id(Uuid(commits[0].topic_id[..].try_into().ok()?))?;
            Some((topic.id, Arc::clone(&topic.name), commits))
        };
        group.commits.chunk_by(|a, b| a.topic_id == b.topic_id).filter_map(topic).collect()
    }

    async fn commit_consumed(&self, group: &Group, has_metadata: bool) -> Vec<ErrorCode> {
        let partition = |commit: &Commit| OffsetCommitRequestPartition {
            partition_index: commit.partition,
            committed_offset: commit.offset,
            committed_metadata: has_metadata.then(|| commit.metadata.clone()),
            ..Default::default()
        };
        let topics = self.by_topic(group).into_iter().map(|(topic_id, _, commits)| {
            let partitions = commits.iter().map(partition).collect();
            OffsetCommitRequestTopic { topic_id, partitions, ..Default::default() }
        });
        let request = OffsetCommitRequest {
            group_id: group.name.clone(),
            topics: topics.collect(),
            ..Default::default()
        };

        let names = AllTopics(self.broker.image());
        let response =
            self.broker.groups.offset_commit(request, OFFSET_COMMIT_VERSION, &names).await;
        response.topics.iter().flat_map(|topic| &topic.partitions).map(|p| p.error_code).collect()
    }

    async fn commit_shared(&self, group: &Group) -> Vec<ErrorCode> {
        let partition = |commit: &Commit| AlterShareGroupOffsetsRequestPartition {
            partition_index: commit.partition,
            start_offset: commit.offset,
        };
        let topics = self.by_topic(group).into_iter().map(|(_, name, commits)| {
            let partitions = commits.iter().map(partition).collect();
            AlterShareGroupOffsetsRequestTopic { topic_name: name.to_string(), partitions }
        });
        let request = AlterShareGroupOffsetsRequest {
            group_id: group.name.clone(),
            topics: topics.collect(),
        };

        let response = self.broker.groups.alter_share_group_offsets(request).await;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|p| p.error_code).chain([response.error_code]).collect()
    }
}

impl Host for OfBroker {
    fn image(&self) -> Arc<Image> {
        self.broker.image()
    }

    fn settings(&self) -> Settings {
        let image = self.broker.image();
        let mut known = self.settings.lock();
        known.take_if(|(offset, _)| *offset != image.position.offset);
        let read = || {
            let layers = self.broker.layers(&image);
            let keys = TierKeys::read(|name| layers.value(name));
            let settings = Settings {
                age_ms: if keys.read_only { -1 } else { keys.backup_age_ms },
                retention_ms: keys.backup_retention_ms,
                limits: Limits::default(),
            };
            (image.position.offset, settings)
        };
        known.get_or_insert_with(read).1
    }

    fn metadata(&self, image: &Image) -> Backup {
        let layers = self.broker.layers(image);
        stamped(backup_of(image, &layers, &self.broker.cluster_id, self.tier.encrypts()), image)
    }

    fn retention(&self) -> Vec<Config> {
        inherited_retention(&self.broker.layers(&self.broker.image()))
    }

    fn allows_everyone(&self) -> bool {
        self.broker.settings.layers.get("allow.everyone.if.no.acl.found")
    }

    fn commit_head(
        &self,
        key: Key,
        epoch: LeaderEpoch,
        previous: u64,
        head: Head,
    ) -> BoxFuture<'_, Result<(), String>> {
        use crate::replica::tiered::Host as _;

        let driver = self.broker.tier_driver(&self.tier);
        Box::pin(async move {
            driver.commit(key, epoch, previous, Some(head)).await.map_err(|e| e.to_string())
        })
    }

    fn submit(&self, change: Change) -> BoxFuture<'_, Result<(), String>> {
        let command = Command::ChangeBackup(Box::new(change));
        Box::pin(async {
            Admin::submit(&*self.broker, command, SUBMIT_TIMEOUT_MS)
                .await
                .map(drop)
                .map_err(describe)
        })
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            Admin::catch_up(&*self.broker, SUBMIT_TIMEOUT_MS).await.map_err(describe)
        })
    }

    fn call(&self, broker: NodeId, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        let is_first = request.round == 0 || matches!(request.step, Some(Step::Prepare(_)));
        let is_last = request.round == 0 || matches!(request.step, Some(Step::Finish(_)));
        let backup = request.encode_to_vec().into();
        let request = TierRequest { action: action::BACKUP_STEP, backup, ..Default::default() };
        Box::pin(async move {
            let kept = if is_first { None } else { self.peers.lock().remove(&broker) };
            let mut peer = match kept {
                Some(peer) => peer,
                None => self.connect(broker).await?,
            };
            let frame = encode_request(0, Some("backup"), &request, 0).map_err(text)?;
            let frame = peer.call(frame).await.map_err(text)?;
            let response: TierResponse = decode_response(&frame, 0).map_err(text)?.1;
            if !is_last {
                self.peers.lock().insert(broker, peer);
            }

            match response.error_code {
                ErrorCode::None => Response::decode(response.backup).map_err(text),
                code => Err(response.error_message.unwrap_or_else(|| text(code))),
            }
        })
    }

    fn pause_commits(&self, round: u64, until: Mono) {
        self.broker.transactions.pause_commits(round, until);
    }

    fn resume_commits(&self, round: u64) {
        self.broker.transactions.resume_commits(round);
    }

    fn commits(&self) -> (Commits, Vec<PartitionId>) {
        let transactions = &self.broker.transactions;
        let served = transactions.served();
        (transactions.commits(), served)
    }

    fn offsets(&self) -> Offsets {
        let broker = Arc::clone(&self.broker);
        let (mut group_shards, mut share_shards) =
            (broker.groups.served(), broker.share_states.served());
        let (status, started) = (broker.groups.status(), broker.share_states.start_offsets());
        let (groups_after, shares_after) = (broker.groups.served(), broker.share_states.served());
        group_shards.retain(|shard| groups_after.contains(shard));
        share_shards.retain(|shard| shares_after.contains(shard));

        let groups = move || {
            let image = broker.image();
            let mut all = BTreeMap::<(bool, Arc<str>, PartitionId), Vec<Commit>>::new();
            for group in status {
                let key =
                    (false, Arc::clone(&group.group), broker.groups.partition_of(&group.group));
                all.entry(key).or_default().extend(group.saved(&image));
            }
            for (key, offset) in started {
                let shard = broker.share_states.partition_of(&key.to_string());
                let (topic_id, partition) = (key.topic.0.to_vec().into(), key.partition);
                let commit = Commit { topic_id, partition, offset, metadata: String::new() };
                all.entry((true, key.group, shard)).or_default().push(commit);
            }

            let all = all.into_iter().filter(|(_, commits)| !commits.is_empty());
            let group = |((is_share, name, shard), commits): ((_, Arc<str>, _), _)| Group {
                name: name.to_string(),
                is_share,
                shard,
                commits,
            };
            all.map(group).collect()
        };
        Offsets { group_shards, share_shards, groups: Box::new(groups) }
    }

    fn commit_offsets<'a>(&'a self, group: &'a Group) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move {
            let broker = &self.broker;
            let needed = [OFFSETS_TOPIC, SHARE_STATE_TOPIC];
            for topic in &needed[..=usize::from(group.is_share)] {
                creation::create(broker, vec![(*topic).to_owned()]).await;
                if let Some(why) = broker.creations.why(topic) {
                    return Err(format!("{topic} cannot be created: {why}"));
                }
            }
            if !broker.groups.served().contains(&broker.groups.partition_of(&group.name)) {
                return Ok(false);
            }

            let mut codes = match group.is_share {
                true => self.commit_shared(group).await,
                false => self.commit_consumed(group, true).await,
            };
            if codes.contains(&ErrorCode::OffsetMetadataTooLarge) {
                tracing::error!(
                    group = %group.name,
                    "Restoring offsets without their metadata, which exceeds \
                     offset.metadata.max.bytes"
                );
                codes = self.commit_consumed(group, false).await;
            }
            match codes.into_iter().find(|code| *code != ErrorCode::None) {
                None => Ok(true),
                Some(code @ (ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup)) => {
                    Err(format!("{code}: stop its consumers"))
                }
                Some(code) => Err(text(code)),
            }
        })
    }

    fn stand_in(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.broker.tier_keeper(&self.tier).stand_in().await })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_log_names_the_loss_of_the_last_exact_point() {
        let expire = order::Expire { before: 7, executes: true, discards_last_exact: true };
        let order = Order { kind: Some(order::Kind::Expire(expire)) };
        assert_eq!(
            describe_order(&order.encode_to_vec()).unwrap(),
            "BACKUP EXPIRE before=7 execute=true discard-last-exact=true"
        );
    }
}
