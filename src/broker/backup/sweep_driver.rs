//! Housekeeping beside the rounds: sweeps, the search for lost objects, and notifying the tier of
//! what the kept points need of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{
    Bucket, Service,
    chain::is_page,
    names::{self, DATA, ObjectId},
    point::{self, Point},
    sweep::{Effect, Input, Keep, Sweep, Swept},
    writer_driver::first_needed,
};
use crate::{
    base::Mono,
    log::gate::Reason,
    metadata::{backup::Backups, tiers::Key},
    net::bucket::StoreError,
    pb::backup::{Link, Partition},
    tier::{
        TierError, backup_driver::ReadError, hold::Kept, names::PartitionPrefix,
        ownership::holds_objects, rebuild_driver::Wanted,
    },
};

/// Partitions that are looked at together.
const CONCURRENCY: usize = 8;
/// Lost objects are looked for every so many intervals: hourly by default.
const AUDIT_INTERVALS: i64 = 24;
const AUDIT_MS_MAX: i64 = 3_600_000;

/// By default the lifecycle rules of S3 archive no smaller object.
const ARCHIVED_BYTES_MIN: u64 = 128 << 10;

/// The objects of each partition that are missing, truncated, corrupt or archived.
pub(super) type Defects = BTreeMap<Key, Vec<StoreError>>;

/// The bytes of objects in [`DATA`].
pub(super) type Sizes = BTreeMap<ObjectId, u64>;

/// Housekeeping state.
#[derive(Debug, Default)]
pub(super) struct Housekeeping {
    /// The oldest point of the last sweep that has ended.
    swept: u64,
    audited: Option<Mono>,
    /// The point whose heads the tier has.
    kept: Option<u64>,
}

/// Whether another attempt may succeed, so that `error` says nothing about the object.
fn is_transient(error: &StoreError) -> bool {
    matches!(error, StoreError::Failed(..))
}

/// The objects that a lifecycle rule archives first.
fn oldest_objects(sizes: &Sizes) -> BTreeSet<ObjectId> {
    let oldest = |bytes_min: u64| sizes.iter().find(|(_, size)| **size >= bytes_min);
    [1, ARCHIVED_BYTES_MIN].into_iter().filter_map(oldest).map(|(id, _)| *id).collect()
}

/// The objects that `point` names without its pages, and how long they are at least. The first
/// piece of a chain is in no page, and is about its oldest.
pub(super) fn named_sizes(point: &Point) -> Sizes {
    let chains = point.body.partitions.iter().filter_map(|entry| entry.chain.as_ref());
    let mut sizes = Sizes::new();
    for link in chains.flat_map(|chain| &chain.links) {
        let size = sizes.entry(names::object_of(link)).or_default();
        *size = link.position.saturating_add(link.length).max(*size);
    }
    sizes
}

/// Fails only if a request did. A bad object becomes one of the `defects`.
fn unless_bad<T>(
    result: Result<T, StoreError>,
    defects: &mut Vec<StoreError>,
) -> Result<Option<T>, StoreError> {
    match result {
        Err(failed) if is_transient(&failed) => Err(failed),
        other => Ok(other.map_err(|defect| defects.push(defect)).ok()),
    }
}

impl Bucket<'_> {
    async fn named_by(self, number: u64) -> Result<BTreeSet<ObjectId>, StoreError> {
        let point = self.point(number).await?;
        let mut named = BTreeSet::new();
        let chains = point.body.partitions.iter().flat_map(|p| p.chain.iter().chain(&p.next));
        for chain in chains.collect::<Vec<_>>() {
            named.extend(self.links(chain).await?.iter().map(names::object_of));
        }
        Ok(named)
    }

    async fn defects_of(
        self,
        entry: &Partition,
        sizes: &Sizes,
        reads: bool,
    ) -> Result<Vec<StoreError>, StoreError> {
        let mut defects = Vec::new();
        for chain in entry.chain.iter().chain(&entry.next) {
            let links = match self.read_links(chain).await {
                Ok(links) => links,
                Err(ReadError::Store(failed)) if is_transient(&failed) => return Err(failed),
                // Also a page that is archived, or whose key is gone: only a new chain does without it.
                Err(unreadable) => {
                    defects.push(unreadable.into_store_error());
                    continue;
                }
            };

            let is_needed = |link: &&Link| !is_page(link) && link.end > point::floor(entry);
            for link in links.iter().filter(is_needed) {
                let name = names::object(names::object_of(link));
                match sizes.get(&names::object_of(link)) {
                    None => defects.push(StoreError::Missing(self.0.store.url(&name))),
                    Some(size) if *size < link.position.saturating_add(link.length) => {
                        let why = format!("it is truncated to {size} bytes");
                        defects.push(self.0.corrupt(&name, why));
                    }
                    Some(_) if reads => _ = unless_bad(self.content(link).await, &mut defects)?,
                    Some(_) => {}
                }
            }
        }
        Ok(defects)
    }

    /// Lists the objects of all points.
    pub(super) async fn data_sizes(self) -> Result<Sizes, StoreError> {
        let all = self.0.store.sizes(DATA, &|_| true).await?.into_iter();
        Ok(all.filter_map(|(name, size)| Some((names::parse_object(&name)?, size))).collect())
    }

    /// Fails if the oldest objects of `sizes` are archived, which a listing does not show.
    pub(super) async fn probe_oldest(self, sizes: &Sizes) -> Result<(), StoreError> {
        for id in oldest_objects(sizes) {
            self.0.probe_object(&names::object(id)).await?;
        }
        Ok(())
    }

    /// What the chains of `entries` lack, as far as a listing shows, or with `reads` their content.
    ///
    /// # Errors
    /// A request failed.
    pub async fn audit(self, entries: &[Partition], reads: bool) -> Result<Defects, StoreError> {
        self.audit_listed(entries, &self.data_sizes().await?, reads).await
    }

    /// The same, for a caller that has the listing.
    pub(super) async fn audit_listed(
        self,
        entries: &[Partition],
        sizes: &Sizes,
        reads: bool,
    ) -> Result<Defects, StoreError> {
        let audit = |at: usize| async move {
            let defects = self.defects_of(&entries[at], sizes, reads).await?;
            Ok::<_, StoreError>((point::key_of(&entries[at]), defects))
        };
        let all = stream::iter(0..entries.len()).map(audit).buffered(CONCURRENCY);
        let mut all: Defects = all.try_collect().await?;
        all.retain(|_, defects| !defects.is_empty());
        Ok(all)
    }

    /// What the tiered segments of `entry` lack, as far as a listing shows.
    ///
    /// # Errors
    /// A request failed.
    pub async fn audit_tier(self, entry: &Partition) -> Result<Vec<StoreError>, StoreError> {
        let Some(head) = entry.head.as_ref().filter(|head| head.has_segments()) else {
            return Ok(Vec::new());
        };
        let found =
            self.0.find(&PartitionPrefix::of(point::key_of(entry), head), Wanted::of(head)).await?;
        let segments = found.list.segments.iter();
        Ok(segments.filter_map(|segment| self.0.defect(&found.inventory, segment)).collect())
    }
}

impl Service {
    /// Fails if a restore needs a point that `keep` leaves out.
    pub(super) fn check_unneeded(&self, keep: Keep) -> Result<(), String> {
        let image = self.host.image();
        let is_left_out = |number: u64| match keep {
            Keep::From(oldest) => number < oldest,
            Keep::None => true,
        };
        if first_needed(&image).is_some_and(is_left_out)
            || Backups::of(image.tiers()).is_incomplete()
        {
            return Err("an unfinished restore needs these points: wait for it".to_owned());
        }
        Ok(())
    }

    /// Deletes the points that `keep` leaves out, and what only they name.
    pub(super) async fn sweep(&self, keep: Keep) -> Result<Swept, TierError> {
        let store = &self.tier.store;
        let (mut sweep, mut effect) = Sweep::start(keep);
        loop {
            let input = match effect {
                Effect::List(prefix) => store.list(prefix, &|_| true).await.map(Input::Listed),
                Effect::Read(number) => Bucket(&self.tier).named_by(number).await.map(Input::Named),
                Effect::Delete(names) => {
                    self.tier.check_deleter(self.host.image().tiers()).await?;
                    self.check_unneeded(keep)?;
                    let oldest = if let Keep::From(oldest) = keep { oldest } else { u64::MAX };
                    let reason = Reason::PointsExpired { oldest };
                    self.tier
                        .delete_objects("backup", &names, reason)
                        .await
                        .map(|()| Input::Deleted)
                }
                Effect::End(result) => return Ok(result?),
            };
            effect = sweep.step(input.unwrap_or_else(Input::Failed));
        }
    }

    /// Has the next round replace the chains of `point` that lack an object. Returns those.
    pub(super) async fn audit(&self, point: &Point, reads: bool) -> Result<Defects, StoreError> {
        let defects = Bucket(&self.tier).audit(&point.body.partitions, reads).await?;
        // A sweep may have taken what only this point named.
        if !defects.is_empty() {
            let exists = Bucket(&self.tier).hashed_header(point.header.number).await;
            exists.map_err(ReadError::into_store_error)?;
        }

        if let Some((key, defect)) = defects.iter().find_map(|(key, all)| Some((key, all.first()?)))
        {
            tracing::error!(
                "Restore point {} lacks records of {} partitions, which are uploaded again. \
                 Earlier points may lack them too. {}: {defect}",
                point.header.number,
                defects.len(),
                self.name_of(*key)
            );
        }
        self.memory.lock().defective.extend(defects.keys());
        Ok(defects)
    }

    /// What the writer of `point` does besides.
    pub(super) async fn writer_housekeeping(
        &self,
        point: &Point,
        housekeeping: &mut Housekeeping,
    ) -> Result<(), TierError> {
        let now = self.now().mono;
        let every_ms = self.host.settings().interval_ms().saturating_mul(AUDIT_INTERVALS);
        let is_due =
            housekeeping.audited.is_none_or(|at| at.after_ms(every_ms.min(AUDIT_MS_MAX)) <= now);
        let audited = match is_due {
            true => self.audit(point, false).await.map(|_| housekeeping.audited = Some(now)),
            false => Ok(()),
        };

        // Again with each audit, for the uploads that have landed late.
        let oldest = point.header.oldest;
        if (oldest > housekeeping.swept || is_due) && !holds_objects(&self.host.image()) {
            housekeeping.swept = 0;
            self.sweep(Keep::From(oldest)).await?;
            housekeeping.swept = oldest;
        }
        match audited {
            // It has expired meanwhile.
            Err(StoreError::Missing(_)) => Ok(()),
            audited => Ok(audited?),
        }
    }

    /// Notifies the tier of the heads of the oldest kept point.
    pub(super) async fn update_kept(
        &self,
        housekeeping: &mut Housekeeping,
    ) -> Result<(), StoreError> {
        let image = self.host.image();
        if image.tiers().heads().values().all(|head| head.is_backup) {
            housekeeping.kept = None;
            return Ok(());
        }
        let bucket = Bucket(&self.tier);
        let newest = self.newest();
        let stated = newest.as_ref().map_or(0, |point| point.header.oldest);
        let is_valid = |kept: &u64| {
            let is_known = matches!(*self.tier.kept.lock(), Kept::Since(_));
            is_known && *kept >= stated && !self.has_foreign_points(*kept)
        };
        if let Some(kept) = housekeeping.kept.filter(is_valid) {
            match bucket.hashed_header(kept).await {
                // An operator has expired it.
                Err(ReadError::Store(StoreError::Missing(_))) => {}
                found => return found.map(drop).map_err(ReadError::into_store_error),
            }
        }

        housekeeping.kept = None;
        let numbers = bucket.numbers().await?;
        let Some(oldest) = numbers.into_iter().find(|number| *number >= stated) else {
            self.set_kept(if self.host.settings().is_on() { Kept::Unknown } else { Kept::None });
            return Ok(());
        };
        if newest.is_none() || self.has_foreign_points(oldest) {
            self.set_kept(Kept::Unknown);
            return Ok(());
        }

        let heads = bucket.point(oldest).await?.heads();
        self.set_kept(Kept::Since(Arc::new(heads)));
        housekeeping.kept = Some(oldest);
        Ok(())
    }

    pub(super) fn set_kept(&self, kept: Kept) {
        *self.tier.kept.lock() = kept;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_object_and_the_oldest_large_one_are_probed() {
        let large = ARCHIVED_BYTES_MIN;
        let sizes = Sizes::from([((1, 9), 10), ((2, 5), 10), ((3, 7), large), ((4, 1), large)]);
        assert_eq!(oldest_objects(&sizes), BTreeSet::from([(1, 9), (3, 7)]));
    }
}
