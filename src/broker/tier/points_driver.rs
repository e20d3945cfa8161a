//! What the tier itself needs to know of restore points: whether they have replaced an old backup,
//! and whose metadata the newest has. `backup` has all else.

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
    metadata::{Image, backup::Backups},
    net::bucket::{Call, StoreError},
    pb::tier::Backup,
};

/// A broker's `backup::Service`.
pub(crate) trait Points: Any + Send + Sync {
    /// That of the newest point which can be read.
    fn newest_metadata(&self) -> Call<'_, Option<Backup>>;

    /// Whether this cluster has had a complete point, so that a restore no longer uses an old backup.
    fn has_replaced_old_backup(&self) -> bool;
}

impl Tier {
    /// Whether the backup is on, but the cluster has yet to begin with points.
    pub(crate) fn awaits_points(&self, image: &Image) -> bool {
        self.backup_age_ms.load(Relaxed) >= 0 && Backups::of(image.tiers()).state().is_none()
    }

    /// Whether the backup is on, and an old backup may be the only one.
    pub(crate) fn needs_old_backup(&self) -> bool {
        let points = self.backup.get().and_then(Weak::upgrade);
        self.backup_age_ms.load(Relaxed) >= 0
            && points.is_none_or(|points| !points.has_replaced_old_backup())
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
