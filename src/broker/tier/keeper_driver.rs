//! The keeper of a cluster's ownership: heartbeats, new tokens, and an operator's claim. The rules
//! are in `ownership` and `keeper`.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::{sync::watch, time::sleep};

use super::{
    NotOwner, Tier, TierError,
    backup_driver::ReadError,
    keeper::{Action, Effect, Event, Step, StepOptions},
    names::PartitionPrefix,
    owner_driver::{Owner, owner_name, ownership},
    ownership::{
        Liveness, MOVED_NOTICE, Ownership, PERIOD_MS_MAX, Token, TokenState, Watch, heartbeat,
        parse_heartbeat, silence_ms, unique_id,
    },
};
use crate::{
    base::{ErrorCode, Mono, NodeId, Uuid},
    config::tier::{READ_ONLY, URL},
    controller::ControllerClient,
    metadata::{
        BrokerRegistration, Image, VersionRange,
        backup::Backups,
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
const RECORD_EVERY: Duration = Duration::from_secs(1);
/// A claim creates its owner object only after the response, and its retry needs a new commit. So
/// this must outlast a commit on slow disks, but not the tool's request timeout of 30 s.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(25);
/// The partitions whose segments a claim looks for.
const SAMPLES: usize = 16;

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// Sends a command whose reply has no results. After an error it may have taken effect.
pub(crate) async fn submit(client: &ControllerClient, command: Command) -> Result<(), TierError> {
    let reply = client.submit(command, COMMIT_TIMEOUT).await;
    let reply = reply.map_err(|e| format!("no response from the controller: {e}"))?;
    let code =
        i16::try_from(reply.error).map_or(ErrorCode::UnknownServerError, ErrorCode::from_code);
    check_reply(code, &reply.error_message.unwrap_or_default())
}

fn check_reply(code: ErrorCode, message: &str) -> Result<(), TierError> {
    let rejection = || format!("the controller responded with {code} {message}");
    match code {
        ErrorCode::None => Ok(()),
        ErrorCode::InvalidUpdateVersion => Err(TierError::Conflict(rejection())),
        _ => Err(TierError::Failed(rejection())),
    }
}

/// Points are active before the cluster has claimed its bucket, so that alone says nothing.
fn may_have_points(tiers: &Tiers, token: Token<'_>) -> bool {
    Backups::of(tiers).is_active() && !token.is_first()
}

/// Whether the keeper has yet to issue the token that makes [`may_have_points`] true.
pub(crate) fn awaits_token_for_points(tiers: &Tiers) -> bool {
    Backups::of(tiers).is_active() && tiers.owner().is_some_and(|t| Token::parse(t).is_first())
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
    ) -> Result<bool, StoreError> {
        match ownership(token, newest) {
            Ownership::Lost => {
                // The last heartbeat shows whose bucket it was when its owner object went.
                if let Some(content) = self.read_heartbeat().await? {
                    return Ok(parse_heartbeat(&content).is_some_and(|(last, _)| {
                        let is_earlier =
                            last.generation <= token.generation || token == token.of_recovery();
                        token.succeeds(&last) || (last.lineage == token.lineage && is_earlier)
                    }));
                }
                let has_backup = self.has_any_backup().await?;
                // A bucket without what this cluster has uploaded was emptied, or is not mounted.
                let has_uploaded = may_have_points(tiers, token)
                    || tiers.heads().values().any(|head| head.has_segments());
                Ok(!has_backup && !has_uploaded)
            }
            // After a rollback and a second takeover, the owner is this cluster's earlier life.
            Ownership::Foreign => Ok(token.state() == TokenState::Initial
                && token.lineage.starts_with(TAKEN_OVER_OWNER)
                && newest.is_some_and(|owner| owner.cluster_id == self.settings.cluster_id)
                && !self.was_owner(token).await?),
            Ownership::Owner | Ownership::Pending | Ownership::Forked => Ok(false),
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

/// A keeper's way to the controller.
pub trait Metadata: Sync {
    /// What this broker has applied.
    fn image(&self) -> Arc<Image>;

    /// After an error the command may have taken effect.
    fn submit(&self, command: Command) -> BoxFuture<'_, Result<(), TierError>>;
}

impl Metadata for ControllerClient {
    fn image(&self) -> Arc<Image> {
        self.source().image()
    }

    fn submit(&self, command: Command) -> BoxFuture<'_, Result<(), TierError>> {
        Box::pin(submit(self, command))
    }
}

/// A broker's part in the ownership.
pub struct Keeper<'a> {
    /// The bucket.
    pub tier: &'a Tier,
    /// The way to the controller, and to the metadata.
    pub metadata: &'a dyn Metadata,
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

    /// How long it takes to own the bucket again after a restart of all brokers.
    pub(crate) fn restart_wait(&self) -> Duration {
        Duration::from_millis(silence_ms(self.period_ms()).unsigned_abs())
    }

    fn epoch(&self) -> i64 {
        self.tier.broker_epoch.get().map_or(-1, |epoch| *epoch.borrow())
    }

    fn advertised_host<'a>(&self, image: &'a Image) -> &'a str {
        let endpoint = image.brokers().get(self.node).and_then(|me| me.endpoints.first());
        endpoint.map_or("", |endpoint| &endpoint.host)
    }

    /// Whether the successor of `token` is marked as moved. A covered broker has run since the
    /// token was made, and for recovered metadata an operator has said that this is the cluster.
    async fn has_moved(&self, image: &Image, token: Token<'_>) -> Result<bool, StoreError> {
        let is_known = self.epoch() <= token.covers || token.state() == TokenState::Recovered;
        Ok(token.is_moved()
            || (!is_known && self.tier.is_disk_moved(self.advertised_host(image)).await?))
    }

    async fn commit(&self, image: &Image, token: Token<'_>) -> Result<(), TierError> {
        let change = pb::ChangeBucketOwner {
            broker_id: self.node.0,
            broker_epoch: self.epoch(),
            previous: image.tiers().owner().map(ToString::to_string).unwrap_or_default(),
            token: token.to_string(),
        };
        self.metadata.submit(Command::ChangeBucketOwner(change)).await
    }

    async fn beat(&self, token: Token<'_>) -> Result<(), TierError> {
        let content = heartbeat(&token.to_string(), self.period_ms(), self.tier.entropy.uuid());
        self.tier.store.put(HEARTBEAT, content).await.map_err(TierError::from)
    }

    /// Creates the object of a committed `token`, which succeeds `previous`.
    async fn publish(&self, token: Token<'_>, previous: Option<&Owner>) -> Result<(), TierError> {
        let Tier { store, settings, .. } = self.tier;
        let content = format!("{token} {}\n", settings.cluster_id);
        store.create(&owner_name(token.generation), content.into()).await?;
        let newest = self.tier.newest_owner().await?;
        if ownership(token, newest.as_ref()) != Ownership::Owner {
            return Err(NotOwner::Denied(self.tier.rejection(token, newest.as_ref()).await).into());
        }
        self.beat(token).await?;
        // One object of each lineage stays, so that a former owner is known as one.
        match previous.filter(|owner| Token::parse(&owner.token).lineage == token.lineage) {
            Some(owner) => {
                store.delete(vec![owner_name(owner.generation)]).await.map_err(TierError::from)
            }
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
        is_moved: bool,
    ) -> Result<(), TierError> {
        let unique = unique_id(self.tier.entropy.uuid(), is_moved);
        let id = succeeded.map(|last| last.successor_id(&unique)).unwrap_or(unique);
        let generation = newest.map_or(0, |owner| owner.generation) + 1;
        let token = Token { generation, id: &id, covers: newest_epoch(image), ..old };
        self.commit(image, token).await?;
        self.publish(token, newest).await
    }

    /// Whether the backup has metadata that this cluster has never had. A broker epoch is the offset
    /// of a registration, and those since the restart follow all that was committed before it.
    async fn is_behind(&self, image: &Image, token: Token<'_>) -> Result<bool, StoreError> {
        let backup = match self.tier.newest_metadata().await {
            Ok(backup) => backup.filter(|backup| backup.lineage == token.lineage),
            // A backup that this broker's key does not fit is of no use, and must be replaced.
            Err(ReadError::Key(_) | ReadError::WrongKey(_)) => None,
            Err(ReadError::Store(e)) => return Err(e),
        };
        let restarted = image.brokers().alive().filter(|b| b.epoch > token.covers);
        // A keeper can fail between a backup that has the restart and the token that covers it.
        Ok(backup.zip(restarted.max_by_key(|b| b.epoch)).is_some_and(|(backup, broker)| {
            backup.metadata_offset >= broker.epoch
                && !backup.incarnations.iter().any(|id| id[..] == broker.incarnation.0)
        }))
    }

    /// Returns the milliseconds until the next step.
    async fn step(&self, image: &Image, token: Token<'_>) -> Result<i64, TierError> {
        let (tier, period_ms) = (self.tier, self.period_ms());
        let opts = StepOptions {
            token,
            epoch: self.epoch(),
            newest_epoch: newest_epoch(image),
            period_ms,
            uses_points: Backups::of(image.tiers()).is_active(),
        };
        let (mut step, mut effect) = Step::start(opts);
        loop {
            let newest = step.newest.as_ref();
            let event = match effect {
                Effect::Owner => Event::Owner(tier.newest_owner().await?),
                Effect::Unclaimed => {
                    Event::Unclaimed(tier.is_unclaimed(token, image.tiers(), newest).await?)
                }
                Effect::Liveness => Event::Liveness(tier.watch_owner(period_ms).await?),
                Effect::Behind => Event::Behind(self.is_behind(image, token).await?),
                Effect::Copied => Event::Copied(tier.is_disk_copied().await?),
                Effect::Heartbeat => {
                    let token_in = |content: Bytes| Some(parse_heartbeat(&content)?.0.to_string());
                    Event::Heartbeat(tier.read_heartbeat().await?.map(token_in))
                }
                Effect::Act(action) => return self.act(action, image, token, newest).await,
            };
            effect = step.on(event);
        }
    }

    async fn act(
        &self,
        action: Action,
        image: &Image,
        token: Token<'_>,
        newest: Option<&Owner>,
    ) -> Result<i64, TierError> {
        match action {
            Action::Wait(ms) => return Ok(ms),
            Action::Disown(state) => {
                let is_copy = state == TokenState::Copy;
                let token = if is_copy { token.of_copy() } else { token.of_old_metadata() };
                tracing::error!("{}", self.tier.rejection(token, newest).await);
                self.commit(image, token).await?;
            }
            Action::Rotate { is_new_lineage, succeeded } => {
                let lineage = is_new_lineage.then(|| {
                    let url = self.tier.store.url("");
                    tracing::warn!("The owner object in {url} was lost, and is written again");
                    self.tier.entropy.uuid().to_string()
                });
                let like = lineage.as_deref().map_or(token, Token::parse);
                let succeeded = succeeded.as_deref().map(Token::parse);
                let is_moved = self.has_moved(image, token).await?;
                self.rotate(image, like, newest, succeeded, is_moved).await?;
            }
            Action::Publish => self.publish(token, newest).await?,
            Action::Beat => self.beat(token).await?,
        }
        Ok(self.period_ms())
    }

    /// Takes one step for a keeper that cannot reach the bucket. A commit names the token that it
    /// replaces, so two keepers do no harm.
    ///
    /// # Errors
    /// Why it has failed too.
    pub async fn stand_in(&self) -> Result<(), String> {
        let image = self.metadata.image();
        let token = image.tiers().owner().map(|token| Token::parse(token));
        match token.filter(|token| !token.is_copy() && !self.tier.is_read_only()) {
            Some(token) if self.epoch() <= token.covers => {
                self.step(&image, token).await.map(drop).map_err(text)
            }
            _ => Err("the token does not cover this broker".to_owned()),
        }
    }

    /// Works until the task is dropped.
    pub async fn run(&self) {
        futures::future::join(Box::pin(self.keep()), Box::pin(self.record_disk())).await;
    }

    /// Records this broker's disk whenever the cluster owns the bucket with a new lineage.
    async fn record_disk(&self) {
        if self.tier.site.get().is_none() {
            return;
        }
        let mut recorded = String::new();
        while !self.tier.is_read_only() {
            sleep(RECORD_EVERY).await;
            let image = self.metadata.image();
            let token = Token::parse(image.tiers().owner().map_or("", |token| token));
            let is_covered = token.state() == TokenState::Issued && self.epoch() <= token.covers;

            // The keeper reports a bucket that fails.
            if is_covered
                && token.lineage != recorded
                && self.tier.check_owner(image.tiers()).await.is_ok()
                && self.tier.put_disk(self.advertised_host(&image)).await.is_ok()
            {
                if token.is_moved() {
                    tracing::warn!("Tiered storage: {MOVED_NOTICE}");
                }
                recorded = token.lineage.to_owned();
            }
        }
    }

    async fn keep(&self) {
        // What the metadata said at the last step, and when the next is due.
        let mut last = ((String::new(), -1, false), Mono(0));
        while !self.tier.is_read_only() {
            sleep(LOOK_EVERY).await;
            let image = self.metadata.image();
            let is_me = |b: &BrokerRegistration| (b.id, b.epoch) == (self.node, self.epoch());
            let token = image.tiers().owner().map(|token| Token::parse(token));
            let Some(token) =
                token.filter(|t| !t.is_copy() && keeper_of(&image, *t).is_some_and(is_me))
            else {
                self.tier.round_failures.lock()[0] = None;
                continue;
            };
            let (now, uses_points) =
                (self.tier.clock.now().mono, Backups::of(image.tiers()).is_active());
            let seen = (token.to_string(), newest_epoch(&image), uses_points);
            if last.0 == seen && now < last.1 {
                continue;
            }
            let done = self.step(&image, token).await;
            let pause = done.as_ref().map_or(PERIOD_MS_MIN, |ms| *ms);
            last = (seen, now.after_ms(pause));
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
        let prefixes: Vec<_> =
            heads.map(|(key, head)| PartitionPrefix::of(*key, head).segments()).collect();
        for prefix in &prefixes {
            if !self.tier.store.list(prefix, &|_| true).await.map_err(text)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(prefixes.is_empty())
    }

    /// Whether the newest backup is of this cluster. Cluster ids can repeat, and a lineage may have
    /// been replaced by a token that never got its object; topic ids and incarnations are random.
    async fn has_backup_of(&self, image: &Image, token: Token<'_>) -> bool {
        // What cannot be read proves nothing, and `--force` remains.
        let Ok(Some(backup)) = self.tier.newest_metadata().await else { return false };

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
        let (tier, image) = (self.tier, self.metadata.image());
        let url = tier.store.url("");
        if tier.is_read_only() {
            return Err(format!("this broker has {READ_ONLY}=true: remove that on all brokers"));
        }
        if Backups::of(image.tiers()).is_incomplete() {
            return Err(format!(
                "this cluster's restore is unfinished or was aborted, so it must not write to \
                 {url}: see `vltava backup status`"
            ));
        }
        let token = Token::parse(image.tiers().owner().map_or("", |token| token));
        let newest = tier.newest_owner().await.map_err(text)?;
        let found = ownership(token, newest.as_ref());
        // A copy has the owner's token too, until its keeper has watched the heartbeat.
        let is_covered = self.epoch() <= token.covers;
        if found == Ownership::Owner
            && (is_covered || !tier.is_disk_copied().await.map_err(text)?)
        {
            if !self.has_moved(&image, token).await.map_err(text)? {
                return Ok(Claim::Done(format!("This cluster already owns {url}.")));
            }
            // It is the writer already, so its lineage stays, and with that its restore points.
            if is_covered {
                return match self.rotate(&image, token, newest.as_ref(), None, false).await {
                    Ok(()) => {
                        tracing::warn!("An operator has claimed {url} for this cluster");
                        Ok(Claim::Done(format!("This cluster now owns {url}, and deletes again.")))
                    }
                    Err(TierError::Conflict(_)) => Ok(Claim::Watching),
                    Err(e) => Err(text(e)),
                };
            }
        }
        if !force {
            if !self.has_segments_of(image.tiers()).await? {
                return Err(format!("{url} lacks this cluster's segments: check {URL}"));
            }
            let has_uploaded = image.tiers().heads().values().any(|head| head.has_segments());
            if !has_uploaded
                && may_have_points(image.tiers(), token)
                && newest.is_none()
                && !tier.has_any_backup().await.map_err(text)?
            {
                return Err(format!(
                    "{url} lacks this cluster's restore points: mount it or check {URL}, or pass \
                     --force to go on without them"
                ));
            }
            if !has_uploaded
                && !tier.was_owner(token).await.map_err(text)?
                && tier.has_any_backup().await.map_err(text)?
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
        match self.rotate(&image, Token::parse(&lineage), newest.as_ref(), None, false).await {
            // The keeper's watch ends with this one, and it has replaced the token first.
            Err(TierError::Conflict(_)) => return Ok(Claim::Watching),
            rotated => rotated.map_err(text)?,
        }
        tracing::warn!("An operator has claimed {url} for this cluster");
        Ok(Claim::Done(format!(
            "This cluster now owns {url}. Run `vltava doctor`: it names the partitions to which \
             another cluster has uploaded."
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_error_code_makes_a_conflict() {
        let conflict = check_reply(ErrorCode::InvalidUpdateVersion, "").unwrap_err();
        assert!(matches!(conflict, TierError::Conflict(_)));

        let other = check_reply(ErrorCode::InvalidRequest, &conflict.to_string());
        assert!(matches!(other, Err(TierError::Failed(_))));
    }
}
