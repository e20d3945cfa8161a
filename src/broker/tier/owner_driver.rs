//! The objects of `vltava/owner`, and the check before every write and deletion. The rules are in
//! `ownership`.

use std::sync::atomic::Ordering;

use super::{
    NotOwner, Tier,
    names::WriterTag,
    ownership::{MOVED_NOTICE, Ownership, Token, TokenState, has_moved},
};
use crate::{
    base::Mono,
    config::tier::{READ_ONLY, URL},
    metadata::tiers::Tiers,
    net::bucket::StoreError,
};

const OWNERS: &str = "vltava/owner";
/// A result is trusted for so long, which bounds how long two clusters may both write.
pub const CHECK_LASTS_MS: i64 = 2000;
/// A keeper creates its token's object within this time, unless something is wrong.
const PENDING_MS_MAX: i64 = 15_000;
/// A committed token reaches every broker within this time.
const APPLY_MS_MAX: i64 = 5000;
const PENDING_CHECK_LASTS_MS: i64 = 100;

/// The last check.
#[derive(Debug)]
pub(super) struct Check {
    token: Option<String>,
    /// When this token was first checked.
    first: Mono,
    valid_until: Mono,
    result: Result<Ownership, OwnershipError>,
}

/// Why a cluster is not the owner.
#[derive(Debug, Clone)]
struct OwnershipError {
    why: String,
    /// When the bucket was first seen to have the token's successor. This broker's metadata may be
    /// about to get that too.
    succeeded_at: Option<Mono>,
    /// The token names the next owner object, which a claim creates right after its commit.
    awaits_object: bool,
}

impl From<String> for OwnershipError {
    fn from(why: String) -> Self {
        Self { why, succeeded_at: None, awaits_object: false }
    }
}

/// An object of `vltava/owner`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// Its name.
    pub generation: u64,
    /// For messages.
    pub cluster_id: String,
    /// See `TierRecord::Owner`. Empty if the object is corrupt.
    pub token: String,
}

pub(super) fn owner_name(generation: u64) -> String {
    format!("{OWNERS}/{generation:010}")
}

pub(super) fn ownership(token: Token<'_>, newest: Option<&Owner>) -> Ownership {
    token.ownership(newest.map(|owner| (owner.generation, &*owner.token)))
}

impl Tier {
    /// The newest `count` owners, the oldest first.
    async fn newest_owners(&self, count: usize) -> Result<Vec<Owner>, StoreError> {
        let names = self.store.list(OWNERS, &|_| true).await?;
        let generations: Vec<u32> = names.iter().filter_map(|name| name.parse().ok()).collect();
        let mut all = Vec::new();
        for generation in generations.into_iter().rev().take(count).map(u64::from) {
            let content = match self.store.get(&owner_name(generation), None).await {
                // Its keeper has replaced it since the listing.
                Err(StoreError::Missing(_)) => continue,
                content => content?,
            };
            let words = str::from_utf8(&content)
                .ok()
                .and_then(|text| text.strip_suffix('\n')?.split_once(' '));
            let (token, cluster_id) = words.unwrap_or_default();
            all.push(Owner { generation, cluster_id: cluster_id.into(), token: token.into() });
        }
        all.reverse();
        Ok(all)
    }

    /// All owners, the oldest first.
    ///
    /// # Errors
    /// As the store's.
    pub async fn owners(&self) -> Result<Vec<Owner>, StoreError> {
        self.newest_owners(usize::MAX).await
    }

    pub(super) async fn newest_owner(&self) -> Result<Option<Owner>, StoreError> {
        match self.newest_owners(1).await?.pop() {
            None => Ok(self.owners().await?.pop()),
            newest => Ok(newest),
        }
    }

    /// Tries to succeed the owner `after`. Returns the newest owner then, which may be another.
    ///
    /// # Errors
    /// As the store's.
    pub async fn claim(
        &self,
        after: Option<&Owner>,
        cluster_id: &str,
        token: &str,
    ) -> Result<Option<Owner>, StoreError> {
        let name = owner_name(after.map_or(0, |owner| owner.generation) + 1);
        self.store.create(&name, format!("{token} {cluster_id}\n").into()).await?;
        self.newest_owner().await
    }

    pub(crate) async fn ownership_of(&self, token: Token<'_>) -> Result<Ownership, StoreError> {
        Ok(ownership(token, self.newest_owner().await?.as_ref()))
    }

    /// Whether the bucket has had a token of this lineage.
    pub(super) async fn was_owner(&self, token: Token<'_>) -> Result<bool, StoreError> {
        let owners = self.owners().await?;
        Ok(owners.iter().any(|owner| Token::parse(&owner.token).lineage == token.lineage))
    }

    /// Why a cluster with `token` must not write, and the fix.
    pub(super) async fn rejection(&self, token: Token<'_>, newest: Option<&Owner>) -> String {
        let (url, id) = (self.store.url(""), newest.map_or("", |owner| &owner.cluster_id));
        let stops = "so this cluster uploads and deletes nothing";
        match ownership(token, newest) {
            _ if token.is_copy() => format!(
                "this cluster is a copy of one that has used {url}, so it uploads and deletes \
                 nothing. Set {READ_ONLY}=true; or, if its files were only moved or the other is \
                 gone, run `vltava bucket claim`"
            ),
            Ownership::Forked => format!(
                "a copy of this cluster has used {url}, or this cluster's metadata is from an old \
                 backup, {stops}. After a start from old disks, run `vltava recover`; otherwise \
                 stop the copy, and run `vltava bucket claim`"
            ),
            Ownership::Foreign if self.was_owner(token).await == Ok(true) => format!(
                "cluster {id} was restored from {url} or has claimed it, {stops}. Stop it, or take \
                 the bucket back with `vltava bucket claim`"
            ),
            Ownership::Foreign => {
                // Old metadata does not know the lineage that replaced a deleted owner object.
                let or_claim = match id == self.settings.cluster_id {
                    true => {
                        ". If that was this cluster, whose owner object was deleted, run \
                             `vltava bucket claim`"
                    }
                    false => "",
                };
                format!(
                    "{url} belongs to another cluster, which has or had the id {id}: set {URL} to \
                     another prefix, or run `vltava restore`{or_claim}"
                )
            }
            Ownership::Owner | Ownership::Pending | Ownership::Lost => format!(
                "{url} lacks this cluster's object in {OWNERS}, {stops}. Check that it is \
                 mounted and was not emptied, and that {URL} and its endpoint are the same on all \
                 brokers; if the object was deleted, run `vltava bucket claim`"
            ),
        }
    }

    async fn look_at_owner(&self, tiers: &Tiers) -> Result<Ownership, OwnershipError> {
        let mut newest = self.newest_owner().await.map_err(|e| e.to_string())?;
        let Some(text) = tiers.owner() else {
            return match newest {
                None => Ok(Ownership::Owner),
                Some(owner) => Err(self.rejection(Token::parse(""), Some(&owner)).await.into()),
            };
        };
        let token = Token::parse(text);
        let is_unclaimed = self.is_unclaimed(token, tiers, newest.as_ref());
        if !token.is_copy() && is_unclaimed.await.map_err(|e| e.to_string())? {
            if self.broker_epoch.get().is_some() || token.state() != TokenState::Initial {
                return Ok(Ownership::Pending);
            }
            let claimed = self.claim(newest.as_ref(), &self.settings.cluster_id, text).await;
            newest = claimed.map_err(|e| e.to_string())?;
        }
        match ownership(token, newest.as_ref()) {
            found @ (Ownership::Owner | Ownership::Pending) if !token.is_copy() => Ok(found),
            found => {
                let may_be_late = found == Ownership::Forked && token.covers >= 0;
                let succeeded_at = may_be_late.then(|| self.clock.now().mono);
                let next = newest.as_ref().map_or(0, |owner| owner.generation) + 1;
                let why = self.rejection(token, newest.as_ref()).await;
                Err(OwnershipError { why, succeeded_at, awaits_object: token.generation == next })
            }
        }
    }

    /// `Owner` or `Pending`, and whether that has lasted too long.
    async fn check(&self, tiers: &Tiers) -> Result<(Ownership, bool), NotOwner> {
        if self.is_read_only() {
            return Err(NotOwner::Denied(format!("this broker has {READ_ONLY}=true")));
        }
        let (requested, token) = (self.clock.now().mono, tiers.owner().map(ToString::to_string));
        *self.writer.lock() =
            token.as_ref().map(|t| WriterTag::of_lineage(Token::parse(t).lineage));
        self.has_moved.store(has_moved(tiers), Ordering::Relaxed);
        let mut last = self.ownership.lock().await;
        let known = last.take().filter(|check| check.token == token);
        let check = match known {
            Some(check) if requested < check.valid_until => check,
            known => {
                let began = self.clock.now().mono;
                let mut result = self.look_at_owner(tiers).await;
                if let (Err(new), Some(Check { result: Err(old), .. })) = (&mut result, &known) {
                    new.succeeded_at = new.succeeded_at.map(|at| old.succeeded_at.unwrap_or(at));
                }
                let first = known.map_or(began, |known| known.first);
                let is_new = began < first.after_ms(PENDING_MS_MAX);
                let valid_until = match result {
                    Ok(Ownership::Owner) => began.after_ms(CHECK_LASTS_MS),
                    Ok(_) => began.after_ms(PENDING_CHECK_LASTS_MS),
                    // A claim that has succeeded must apply at once, on every broker.
                    Err(OwnershipError { awaits_object: true, .. }) if is_new => began,
                    // Those who have waited for a failure need not each wait for another.
                    Err(_) => self.clock.now().mono.after_ms(CHECK_LASTS_MS),
                };
                Check { first, token, valid_until, result }
            }
        };
        let check = last.insert(check);
        let ownership =
            check.result.clone().map_err(|OwnershipError { why, succeeded_at, .. }| {
                let is_early = succeeded_at.is_some_and(|at| requested < at.after_ms(APPLY_MS_MAX));
                if is_early { NotOwner::Waiting } else { NotOwner::Denied(why) }
            })?;
        let covers = tiers.owner().map_or(i64::MAX, |token| Token::parse(token).covers);
        if self.broker_epoch.get().is_some_and(|epoch| !(0..=covers).contains(&*epoch.borrow())) {
            return Err(NotOwner::Waiting);
        }
        Ok((ownership, check.first.after_ms(PENDING_MS_MAX) < requested))
    }

    /// Whether a cluster with `tiers` may write and delete. Unless a keeper does so, it claims a
    /// bucket without an owner.
    ///
    /// # Errors
    /// Why not.
    pub async fn check_owner(&self, tiers: &Tiers) -> Result<(), NotOwner> {
        match self.check(tiers).await? {
            (Ownership::Owner, _) => Ok(()),
            (_, false) => Err(NotOwner::Waiting),
            (_, true) => Err(NotOwner::Denied(self.rejection(Token::parse(""), None).await)),
        }
    }

    /// Whether it may delete.
    pub(crate) async fn check_deleter(&self, tiers: &Tiers) -> Result<(), NotOwner> {
        self.check_surveyor(tiers).await?;
        if has_moved(tiers) { Err(NotOwner::Denied(MOVED_NOTICE.to_owned())) } else { Ok(()) }
    }

    /// Whether it may survey the objects, which precedes uploads and deletions. A full store
    /// rejects the object of a new token too, and only deletions end that.
    pub(crate) async fn check_surveyor(&self, tiers: &Tiers) -> Result<(), NotOwner> {
        match self.check(tiers).await? {
            (Ownership::Owner, _) | (_, true) => Ok(()),
            (_, false) => Err(NotOwner::Waiting),
        }
    }
}
