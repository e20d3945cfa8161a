//! What the tier itself needs to know of restore points: when a cluster begins with them, and whose
//! metadata the newest has. `backup` has all else.

use std::{
    any::Any,
    sync::{Weak, atomic::Ordering::Relaxed},
};

use super::{
    Tier,
    backup_driver::ReadError,
    names::{METADATA, POINTS},
};
use crate::{
    base::NodeId,
    metadata::{
        Image,
        backup::Backups,
        features::{RECORDS_VERSION, RECORDS_VERSION_POINTS, REMOTE_STORAGE},
    },
    net::bucket::{Call, StoreError},
    pb::tier::Backup,
};

/// A broker's `backup::Service`.
pub(crate) trait Points: Any + Send + Sync {
    /// That of the newest point which can be read.
    fn newest_metadata(&self) -> Call<'_, Option<Backup>>;
}

/// Takes `vltava.remote.storage.backup.age.ms`, which is negative if the backup is off, and
/// `vltava.remote.storage.backup.start.with.points`.
pub fn configure_backup(tier: &Tier, age_ms: i64, starts_with_points: bool) {
    tier.was_backup_off.fetch_or(age_ms < 0, Relaxed);
    tier.starts_with_points.store(starts_with_points, Relaxed);
    tier.backup_age_ms.store(age_ms, Relaxed);
}

/// A node that does not know restore points.
pub(crate) fn too_old(image: &Image) -> Option<NodeId> {
    let brokers = image.brokers().iter().map(|broker| (broker.id, &broker.features));
    let mut all =
        brokers.chain(image.brokers().controllers().map(|node| (node.id, &node.features)));
    let found = all.find(|(_, features)| {
        features.get(RECORDS_VERSION).is_none_or(|range| range.max < RECORDS_VERSION_POINTS)
    });
    found.map(|(id, _)| id)
}

impl Tier {
    /// Whether the cluster is about to begin its first backup, and can do so with points. One that
    /// had a backup before its upgrade keeps that, so that it can roll back.
    pub(crate) fn awaits_points(&self, image: &Image) -> bool {
        let tiers = image.tiers();
        let is_wanted = self.backup_age_ms.load(Relaxed) >= 0
            && self.starts_with_points.load(Relaxed)
            && Backups::of(tiers).state().is_none();
        let is_first = || {
            (tiers.owner().is_none() || self.was_backup_off.load(Relaxed))
                && !tiers.heads().values().any(|head| head.is_backup)
        };
        let is_possible = || {
            too_old(image).is_none()
                && image.brokers().iter().all(|b| b.features.contains_key(REMOTE_STORAGE))
        };
        is_wanted && is_first() && is_possible()
    }

    /// Whether the bucket has the metadata of any cluster.
    pub(super) async fn has_any_backup(&self) -> Result<bool, StoreError> {
        Ok(!self.store.list(METADATA, &|_| true).await?.is_empty()
            || !self.store.list(POINTS, &|_| true).await?.is_empty())
    }

    /// The newer of the metadata in the newest point and in `vltava/metadata`.
    pub(super) async fn newest_metadata(&self) -> Result<Option<Backup>, ReadError> {
        let own = self.read_newest_backup().await.map(|(backup, _)| backup);
        let Some(points) = self.backup.get().and_then(Weak::upgrade) else { return own };
        let Some(of_point) = points.newest_metadata().await? else { return own };
        let is_newer = |own: &Backup| match own.lineage == of_point.lineage {
            true => own.metadata_offset > of_point.metadata_offset,
            false => own.taken_ms > of_point.taken_ms,
        };
        match own {
            Err(ReadError::Store(failed)) => Err(failed.into()),
            own => Ok(own.ok().flatten().filter(is_newer).or(Some(of_point))),
        }
    }
}
