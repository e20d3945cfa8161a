//! The keeper of a cluster's ownership: heartbeats, new tokens, and an operator's claim. The rules
//! are in `ownership`.

use std::time::Duration;

use bytes::Bytes;
use tokio::{sync::watch, time::sleep};

use super::{
    Tier,
    backup_driver::ReadError,
    names::{Folder, METADATA},
    owner_driver::{Owner, owner_name, standing},
    ownership::{Liveness, PERIOD_MS_MAX, Standing, Token, Watch, heartbeat, parse_heartbeat},
};
use crate::{
    base::{ErrorCode, Mono, NodeId, Uuid},
    config::tier::{READ_ONLY, URL},
    controller::ControllerClient,
    metadata::{
        BrokerRegistration, Image, VersionRange,
        features::REMOTE_STORAGE,
        tiers::{TAKEN_OVER_OWNER, Tiers},
    },
    net::bucket::StoreError,
    pb::{controller as pb, controller::submit_request::Command},
};

/// What a broker with a bucket registers. From level 2 on it can be the keeper.
pub const FEATURE: VersionRange = VersionRange { min: 0, max: 2 };
const HEARTBEAT: &str = "vltava/heartbeat";
const PERIOD_MS_MIN: i64 = 500;
/// How soon the keeper sees that a broker has restarted.
const LOOK_EVERY: Duration = Duration::from_millis(100);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The partitions whose segments a claim looks for.
const SAMPLES: usize = 16;

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// Sends a command whose reply has no results. After an error it may have taken effect.
pub(crate) async fn submit(client: &ControllerClient, command: Command) -> Result<(), String> {
    let reply = client.submit(command, COMMIT_TIMEOUT).await;
    let reply = reply.map_err(|e| format!("no response from the controller: {e}"))?;
    match i16::try_from(reply.error).map_or(ErrorCode::UnknownServerError, ErrorCode::from_code) {
        ErrorCode::None => Ok(()),
        code => Err(format!(
            "the controller responded with {code} {}",
            reply.error_message.unwrap_or_default()
        )),
    }
}

impl Tier {
    /// From now on it writes only while the token covers this broker epoch.
    pub fn follow_epoch(&self, epoch: watch::Receiver<i64>) {
        _ = self.broker_epoch.set(epoch);
    }

    async fn read_heartbeat(&self) -> Result<Option<Bytes>, StoreError> {
        match self.store.get(HEARTBEAT, None).await {
            Err(StoreError::Missing(_)) => Ok(None),
            read => read.map(Some),
        }
    }

    /// Whether any version with heartbeats has owned the bucket.
    ///
    /// # Errors
    /// As the store's.
    pub async fn has_heartbeat(&self) -> Result<bool, StoreError> {
        Ok(self.read_heartbeat().await?.is_some())
    }

    /// Reads the heartbeat once more. A missing one counts as one with `period_ms`.
    ///
    /// # Errors
    /// As the store's.
    pub async fn watch_owner(&self, period_ms: i64) -> Result<Liveness, StoreError> {
        let began = self.clock.now().mono;
        let content = self.read_heartbeat().await?;
        let times = (began, self.clock.now().mono);
        Ok(Watch::observe(&mut self.heartbeats.lock(), content, times, period_ms))
    }

    /// Whether a cluster may take the bucket although `newest` is not its own.
    pub(super) async fn is_unclaimed(
        &self,
        token: Token<'_>,
        tiers: &Tiers,
        newest: Option<&Owner>,
    ) -> Result<bool, String> {
        match standing(token, newest) {
            Standing::Lost => {
                // The last heartbeat shows whose bucket it was when its owner object went.
                if let Some(content) = self.read_heartbeat().await.map_err(text)? {
                    return Ok(parse_heartbeat(&content).is_some_and(|(last, _)| {
                        let is_earlier =
                            last.generation <= token.generation || token == token.of_recovery();
                        token.succeeds(&last) || (last.lineage == token.lineage && is_earlier)
                    }));
                }
                let backups = self.store.list(METADATA, &|_| true).await.map_err(text)?;
                Ok(backups.is_empty() && !tiers.heads().values().any(|head| head.has_segments()))
            }
            // After a rollback and a second takeover, the owner is this cluster's earlier life.
            Standing::Foreign => Ok(token.id.is_empty()
                && token.lineage.starts_with(TAKEN_OVER_OWNER)
                && newest.is_some_and(|owner| owner.cluster_id == self.settings.cluster_id)
                && !self.was_owner(token).await.map_err(text)?),
            Standing::Owner | Standing::Pending | Standing::Forked => Ok(false),
        }
    }
}

/// What `vltava bucket claim` has come to.
#[derive(Debug)]
pub enum Claim {
    /// With a line for the operator.
    Done(String),
    /// It is not known yet whether the owner runs.
    Watching,
}

/// A broker's part in the ownership.
pub struct Keeper<'a> {
    /// The bucket.
    pub tier: &'a Tier,
    /// The way to the controller, and to the metadata.
    pub client: &'a ControllerClient,
    /// This broker.
    pub node: NodeId,
    /// `remote.log.manager.task.interval.ms`.
    pub interval_ms: i64,
}

/// The live broker with the lowest id among those that the token covers, or else among all.
fn keeper_of<'a>(image: &'a Image, token: Token<'_>) -> Option<&'a BrokerRegistration> {
    let is_able = |b: &&BrokerRegistration| {
        b.features.get(REMOTE_STORAGE).is_some_and(|range| range.max >= FEATURE.max)
    };
    image
        .brokers()
        .alive()
        .map(|b| &**b)
        .filter(is_able)
        .min_by_key(|b| (b.epoch > token.covers, b.id))
}

fn newest_epoch(image: &Image) -> i64 {
    image.brokers().iter().map(|b| b.epoch).max().unwrap_or(-1)
}

impl Keeper<'_> {
    fn period_ms(&self) -> i64 {
        self.interval_ms.clamp(PERIOD_MS_MIN, PERIOD_MS_MAX)
    }

    fn epoch(&self) -> i64 {
        self.tier.broker_epoch.get().map_or(-1, |epoch| *epoch.borrow())
    }

    async fn commit(&self, image: &Image, token: Token<'_>) -> Result<(), String> {
        let change = pb::ChangeBucketOwner {
            broker_id: self.node.0,
            broker_epoch: self.epoch(),
            previous: image.tiers().owner().map(ToString::to_string).unwrap_or_default(),
            token: token.to_string(),
        };
        submit(self.client, Command::ChangeBucketOwner(change)).await
    }

    async fn beat(&self, token: Token<'_>) -> Result<(), String> {
        let content = heartbeat(&token.to_string(), self.period_ms(), self.tier.entropy.uuid());
        self.tier.store.put(HEARTBEAT, content).await.map_err(text)
    }

    /// Creates the object of a committed `token`, which succeeds `previous`.
    async fn publish(&self, token: Token<'_>, previous: Option<&Owner>) -> Result<(), String> {
        let Tier { store, settings, .. } = self.tier;
        let content = format!("{token} {}\n", settings.cluster_id);
        store.create(&owner_name(token.generation), content.into()).await.map_err(text)?;
        let newest = self.tier.newest_owner().await.map_err(text)?;
        if standing(token, newest.as_ref()) != Standing::Owner {
            return Err(self.tier.refusal(token, newest.as_ref()).await);
        }
        self.beat(token).await?;
        // One object of each lineage stays, so that a former owner is known as one.
        match previous.filter(|owner| Token::parse(&owner.token).lineage == token.lineage) {
            Some(owner) => store.delete(vec![owner_name(owner.generation)]).await.map_err(text),
            None => Ok(()),
        }
    }

    /// Replaces the token by one like `old` that covers every broker. With `succeeded`, the token of
    /// the last heartbeat, a failure can be made up for although the lineage is new.
    async fn rotate(
        &self,
        image: &Image,
        old: Token<'_>,
        newest: Option<&Owner>,
        succeeded: Option<Token<'_>>,
    ) -> Result<(), String> {
        let unique = self.tier.entropy.uuid();
        let id = succeeded.map_or_else(|| unique.to_string(), |last| last.successor_id(unique));
        let generation = newest.map_or(0, |owner| owner.generation) + 1;
        let token = Token { generation, id: &id, covers: newest_epoch(image), ..old };
        self.commit(image, token).await?;
        self.publish(token, newest).await
    }

    /// Whether the backup has metadata that this cluster has never had. A broker epoch is the offset
    /// of a registration, and those since the restart follow all that was committed before it.
    async fn is_behind(&self, image: &Image, token: Token<'_>) -> Result<bool, String> {
        let backup = match self.tier.read_newest_backup().await {
            Ok((backup, _)) => backup.filter(|backup| backup.lineage == token.lineage),
            // A backup that this broker's key does not fit tells nothing, and must be replaced.
            Err(ReadError::Key(_)) => None,
            Err(ReadError::Store(e)) => return Err(text(e)),
        };
        let restarted = image.brokers().alive().filter(|b| b.epoch > token.covers);
        // A keeper can fail between a backup that has the restart and the token that covers it.
        Ok(backup.zip(restarted.max_by_key(|b| b.epoch)).is_some_and(|(backup, broker)| {
            backup.metadata_offset >= broker.epoch
                && !backup.incarnations.iter().any(|id| id[..] == broker.incarnation.0)
        }))
    }

    /// Returns the milliseconds until the next step.
    async fn step(&self, image: &Image, token: Token<'_>) -> Result<i64, String> {
        let (tier, period) = (self.tier, self.period_ms());
        let newest = tier.newest_owner().await.map_err(text)?;
        let (newest, found) = (newest.as_ref(), standing(token, newest.as_ref()));
        let is_ours = matches!(found, Standing::Owner | Standing::Pending);
        if !is_ours && !tier.is_unclaimed(token, image.tiers(), newest).await? {
            // Every broker's own check reports it.
            return Ok(period);
        }
        if self.epoch() > token.covers {
            match tier.watch_owner(period).await.map_err(text)? {
                Liveness::Unknown(ms) => return Ok(ms.min(period / 2)),
                Liveness::Alive => {
                    tracing::error!("{}", tier.refusal(token.of_copy(), newest).await);
                    return self.commit(image, token.of_copy()).await.map(|()| period);
                }
                Liveness::Silent if self.is_behind(image, token).await? => {
                    tracing::error!("{}", tier.refusal(token.of_old_metadata(), newest).await);
                    return self.commit(image, token.of_old_metadata()).await.map(|()| period);
                }
                Liveness::Silent => {}
            }
        }
        let content = if is_ours { None } else { tier.read_heartbeat().await.map_err(text)? };
        let last = content.as_deref().and_then(parse_heartbeat).map(|(last, _)| last);
        // A keeper can fail between the commit of a lineage's first token and its object. Yet another
        // lineage would then make this cluster a stranger to its own earlier metadata.
        let is_first = token.generation == 1 && newest.is_none() && content.is_none();
        let is_unpublished =
            !is_ours && (is_first || last.is_some_and(|last| token.succeeds(&last)));
        let is_next = token.generation == newest.map_or(0, |owner| owner.generation) + 1;
        if !is_ours && !token.id.is_empty() && !is_unpublished {
            // What has taken the owner object may have taken more. A new lineage has every broker
            // survey its partitions.
            tracing::warn!(
                "The owner object in {} was lost, and is written again",
                tier.store.url("")
            );
            let lineage = tier.entropy.uuid().to_string();
            self.rotate(image, Token::parse(&lineage), newest, last).await?;
        } else if (is_unpublished && (is_first || !is_next))
            || token.id.is_empty()
            || newest_epoch(image) > token.covers
        {
            self.rotate(image, token, newest, last).await?;
        } else if is_unpublished || found == Standing::Pending {
            // No new token for each attempt: the store may reject writes for long.
            self.publish(token, newest).await?;
        } else {
            self.beat(token).await?;
        }
        Ok(period)
    }

    /// Works until the task is dropped.
    pub async fn run(&self) {
        // The token and the newest broker epoch of the last step, and when the next is due.
        let mut last = (String::new(), -1, Mono(0));
        while !self.tier.is_read_only() {
            sleep(LOOK_EVERY).await;
            let image = self.client.source().image();
            let is_me = |b: &BrokerRegistration| (b.id, b.epoch) == (self.node, self.epoch());
            let token = image.tiers().owner().map(|token| Token::parse(token));
            let Some(token) =
                token.filter(|t| !t.is_copy() && keeper_of(&image, *t).is_some_and(is_me))
            else {
                self.tier.round_failures.lock()[0] = None;
                continue;
            };
            let (now, seen) = (self.tier.clock.now().mono, token.to_string());
            if (&last.0, last.1) == (&seen, newest_epoch(&image)) && now < last.2 {
                continue;
            }
            let done = self.step(&image, token).await;
            let pause = done.as_ref().map_or(PERIOD_MS_MIN, |ms| *ms);
            last = (seen, newest_epoch(&image), now.after_ms(pause));
            let failure = done.err().map(|why| format!("failed to renew the ownership: {why}"));
            let before =
                std::mem::replace(&mut self.tier.round_failures.lock()[0], failure.clone());
            if let Some(why) = failure.filter(|_| before.is_none()) {
                tracing::warn!("Tiered storage {why}");
            }
        }
    }

    /// Whether the bucket has any of the segments that this cluster has uploaded.
    async fn has_segments_of(&self, tiers: &Tiers) -> Result<bool, String> {
        let heads = tiers.heads().iter().filter(|(_, head)| head.has_segments()).take(SAMPLES);
        let folders: Vec<_> = heads.map(|(key, head)| Folder::of(*key, head).segments()).collect();
        for folder in &folders {
            if !self.tier.store.list(folder, &|_| true).await.map_err(text)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(folders.is_empty())
    }

    /// Whether the newest backup is of this cluster. Cluster ids can repeat, and a lineage may have
    /// been replaced by a token that never got its object; topic ids and incarnations are random.
    async fn has_backup_of(&self, image: &Image, token: Token<'_>) -> bool {
        // What cannot be read proves nothing, and `--force` remains.
        let Ok((Some(backup), _)) = self.tier.newest_backup().await else { return false };

        let is_known_topic = |id: &[u8]| {
            <[u8; 16]>::try_from(id).is_ok_and(|id| image.topics().by_id(Uuid(id)).is_some())
        };
        let is_known_broker =
            |id: &[u8]| image.brokers().iter().any(|broker| broker.incarnation.0 == *id);
        (!token.lineage.is_empty() && backup.lineage == token.lineage)
            || backup.topics.iter().any(|topic| is_known_topic(&topic.id))
            || backup.incarnations.iter().any(|id| is_known_broker(id))
    }

    /// Makes this cluster the owner, with a new lineage. With `force` also if the owner runs.
    ///
    /// # Errors
    /// Why not.
    pub async fn claim(&self, force: bool) -> Result<Claim, String> {
        let (tier, image) = (self.tier, self.client.source().image());
        let url = tier.store.url("");
        if tier.is_read_only() {
            return Err(format!("this broker has {READ_ONLY}=true: remove that on all brokers"));
        }
        let token = Token::parse(image.tiers().owner().map_or("", |token| token));
        let newest = tier.newest_owner().await.map_err(text)?;
        let found = standing(token, newest.as_ref());
        if found == Standing::Owner {
            return Ok(Claim::Done(format!("This cluster already owns {url}.")));
        }
        if !force {
            if !self.has_segments_of(image.tiers()).await? {
                return Err(format!("{url} lacks this cluster's segments: check {URL}"));
            }
            let has_uploaded = image.tiers().heads().values().any(|head| head.has_segments());
            if !has_uploaded
                && !tier.was_owner(token).await.map_err(text)?
                && !tier.store.list(METADATA, &|_| true).await.map_err(text)?.is_empty()
                && !self.has_backup_of(&image, token).await
            {
                return Err(format!(
                    "{url} has the backup of another cluster, which a claim would overwrite: run \
                     `vltava restore`, use another prefix, or pass --force"
                ));
            }
            match tier.watch_owner(self.period_ms()).await.map_err(text)? {
                Liveness::Unknown(_) => return Ok(Claim::Watching),
                Liveness::Alive => {
                    return Err(format!(
                        "another cluster is using {url}: stop it, or pass --force"
                    ));
                }
                Liveness::Silent => {}
            }
        }
        let lineage = tier.entropy.uuid().to_string();
        self.rotate(&image, Token::parse(&lineage), newest.as_ref(), None).await?;
        tracing::warn!("An operator has claimed {url} for this cluster");
        Ok(Claim::Done(format!(
            "This cluster now owns {url}. Run `vltava doctor`: it names the partitions to which \
             another cluster has uploaded."
        )))
    }
}
