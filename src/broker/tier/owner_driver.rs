//! Which cluster may write and delete in the bucket: the one whose token is in the newest object of
//! `vltava/owner`. A restore adds one, and the old cluster stops once it sees that.

use bytes::Bytes;

use super::Tier;
use crate::{
    base::Mono,
    config::tier::URL,
    metadata::tiers::{TAKEN_OVER_OWNER, Tiers},
    net::bucket::StoreError,
};

const OWNERS: &str = "vltava/owner";
/// A result is trusted for so long, which bounds how long two clusters may both write.
pub const CHECK_LASTS_MS: i64 = 2000;

/// When a check began, for which token, and its result.
pub(super) type Check = (Mono, Option<String>, Result<(), String>);

/// An object of `vltava/owner`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// Its name.
    pub generation: u64,
    /// For messages.
    pub cluster_id: String,
    /// See `TierRecord::Owner`.
    pub token: String,
}

impl Tier {
    /// All owners, the oldest first.
    ///
    /// # Errors
    /// As the store's.
    pub async fn owners(&self) -> Result<Vec<Owner>, StoreError> {
        let mut all = Vec::new();
        for name in self.store.list(OWNERS, &|_| true).await? {
            let Ok(generation) = name.parse::<u32>().map(u64::from) else { continue };
            let name = format!("{OWNERS}/{name}");
            let content = self.store.get(&name, None).await?;
            let words = str::from_utf8(&content)
                .ok()
                .and_then(|text| text.strip_suffix('\n')?.split_once(' '));
            let (token, cluster_id) = words
                .ok_or_else(|| self.corrupt(&name, "it should have a token and a cluster id"))?;
            all.push(Owner {
                generation,
                cluster_id: cluster_id.to_owned(),
                token: token.to_owned(),
            });
        }
        Ok(all)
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
        let name = format!("{OWNERS}/{:010}", after.map_or(0, |owner| owner.generation) + 1);
        self.store.create(&name, format!("{token} {cluster_id}\n").into()).await?;
        Ok(self.owners().await?.pop())
    }

    async fn look_at_owner(&self, tiers: &Tiers) -> Result<(), String> {
        let (owners, url) = (self.owners().await.map_err(|e| e.to_string())?, self.store.url(""));
        let (token, cluster_id) = (tiers.owner().map(|token| &**token), &self.settings.cluster_id);
        let was_owner = owners.iter().any(|owner| Some(&*owner.token) == token);
        let mut newest = owners.last().cloned();
        if newest.is_none() && tiers.heads().values().any(|head| head.has_segments()) {
            return Err(format!(
                "{url} lacks {OWNERS}, so it is not where this cluster's segments are: check {URL}"
            ));
        }
        // After a rollback and a second takeover, the owner is this cluster's earlier life.
        let succeeds = |owner: &Owner| {
            !was_owner
                && owner.cluster_id == *cluster_id
                && token.is_some_and(|t| t.starts_with(TAKEN_OVER_OWNER))
        };
        if let Some(token) = token.filter(|_| newest.as_ref().is_none_or(succeeds)) {
            newest =
                self.claim(newest.as_ref(), cluster_id, token).await.map_err(|e| e.to_string())?;
        }
        match newest.filter(|owner| Some(&*owner.token) != token) {
            None => Ok(()),
            Some(Owner { cluster_id, .. }) if was_owner => Err(format!(
                "cluster {cluster_id} was restored from {url}, so this one uploads and deletes \
                 nothing any more: stop it"
            )),
            Some(Owner { cluster_id, .. }) => Err(format!(
                "{url} belongs to another cluster, which has or had the id {cluster_id}: set \
                 {URL} to another prefix, or run `vltava restore`"
            )),
        }
    }

    /// Whether a cluster with `tiers` may write and delete. It claims a bucket without an owner.
    ///
    /// # Errors
    /// Why not.
    pub async fn check_owner(&self, tiers: &Tiers) -> Result<(), String> {
        let (asked, token) = (self.clock.now().mono, tiers.owner().map(ToString::to_string));
        let mut last = self.ownership.lock().await;
        let is_fresh = |(at, of, _): &&Check| *of == token && asked < at.after_ms(CHECK_LASTS_MS);
        if let Some((.., result)) = last.as_ref().filter(is_fresh) {
            return result.clone();
        }
        let began = self.clock.now().mono;
        let result = self.look_at_owner(tiers).await;
        // Those who have waited for a failure need not each wait for another.
        *last = Some((
            if result.is_ok() { began } else { self.clock.now().mono },
            token,
            result.clone(),
        ));
        result
    }

    /// Writes, lists, reads and deletes an object.
    ///
    /// # Errors
    /// What did not work.
    pub async fn probe(&self) -> Result<(), StoreError> {
        let (folder, id) = ("vltava/probe", self.entropy.uuid().to_string());
        let (name, content) = (format!("{folder}/{id}"), Bytes::from(id.clone()));
        self.store.put(&name, content.clone()).await?;
        let listed = self.store.list(folder, &|other| other == id).await;
        let read = self.store.get(&name, None).await;
        self.store.delete(vec![name.clone()]).await?;
        match (listed?.is_empty(), read? == content) {
            (false, true) => Ok(()),
            _ => Err(self.corrupt(&name, "it is not listed or read as it was just written")),
        }
    }
}
