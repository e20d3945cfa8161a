//! Distinguishes a copy of a cluster's files from the cluster while that is down, and writes no
//! heartbeat.
//!
//! Each broker records in the bucket where its log directory is, under the directory's id. A copy
//! has that id too, but is another directory in another place. Either alone proves nothing: files
//! that are restored in place replace the original, and a volume moves with its container.
//!
//! Directories are identified by their birth times, since some file systems number their inodes at
//! each mount. What is unknown is no copy, as a wrong verdict stops the uploads.
//!
//! A block-level snapshot has the birth times of its original, and differs only in its [`Site`].
//! That also changes when a pod or a disk moves, so it stops only the deletions.

use std::path::Path;

use super::Tier;
use crate::{
    base::{Uuid, ports::Fs},
    net::bucket::StoreError,
};

const DISKS: &str = "vltava/disks";
const SITES: &str = "vltava/sites";

/// The host and the device of a log directory.
#[derive(Debug)]
pub(crate) struct Site {
    /// The directory's.
    pub(crate) id: Uuid,
    pub(crate) host_name: String,
    pub(crate) device: Option<u64>,
}

impl Site {
    fn name(&self) -> String {
        format!("{SITES}/{}", self.id)
    }

    /// Pods in two namespaces can have one host name, but not one `advertised` host.
    fn content(&self, advertised: &str) -> String {
        format!("{} {advertised} {}\n", self.host_name, self.device.unwrap_or(0))
    }

    fn differs_from(&self, advertised: &str, recorded: &str) -> bool {
        recorded.ends_with('\n') && recorded != self.content(advertised)
    }
}

/// Where a log directory is.
#[derive(Debug)]
pub(crate) struct Disk {
    id: Uuid,
    birth: String,
    /// Its parent's birth time, and its name there.
    place: String,
}

fn birth_of(fs: &dyn Fs, path: &Path) -> Option<String> {
    let id = fs.file_id(path)?;
    let (_inode, birth) = id.split_once(' ')?;
    (!birth.starts_with("0.")).then(|| birth.to_owned())
}

impl Disk {
    /// `None` if the file system has no birth times.
    pub(crate) fn of(fs: &dyn Fs, path: &Path, id: Uuid) -> Option<Self> {
        let path = fs.canonical(path).ok()?;
        let parent = birth_of(fs, path.parent()?).unwrap_or_default();
        let place = format!("{parent}/{}", path.file_name()?.to_string_lossy());
        Some(Self { id, birth: birth_of(fs, &path)?, place })
    }

    fn name(&self) -> String {
        format!("{DISKS}/{}", self.id)
    }

    fn content(&self) -> String {
        format!("{} {}\n", self.birth, self.place)
    }

    fn is_copy_of(&self, recorded: &str) -> bool {
        let words = recorded.strip_suffix('\n').and_then(|line| line.split_once(' '));
        words.is_some_and(|(birth, place)| birth != self.birth && place != self.place)
    }
}

impl Tier {
    /// Records what is known of this broker's log directory.
    pub(super) async fn put_disk(&self, advertised: &str) -> Result<(), StoreError> {
        if let Some(site) = self.site.get() {
            self.store.put(&site.name(), site.content(advertised).into()).await?;
        }
        let Some(disk) = self.disk.get() else { return Ok(()) };
        self.store.put(&disk.name(), disk.content().into()).await
    }

    /// The text of the object `name`. It is empty if that is missing or corrupt.
    async fn recorded(&self, name: &str) -> Result<String, StoreError> {
        match self.store.get(name, None).await {
            Ok(content) => Ok(str::from_utf8(&content).unwrap_or_default().to_owned()),
            Err(failed) if failed.is_request_failure() => Err(failed),
            Err(_) => Ok(String::new()),
        }
    }

    /// Whether this broker's directory has last used the bucket from another host or device.
    pub(super) async fn is_disk_moved(&self, advertised: &str) -> Result<bool, StoreError> {
        let Some(site) = self.site.get() else { return Ok(false) };
        Ok(site.differs_from(advertised, &self.recorded(&site.name()).await?))
    }

    /// Whether this broker runs on a copy of the directory that has last used the bucket.
    pub(super) async fn is_disk_copied(&self) -> Result<bool, StoreError> {
        let Some(disk) = self.disk.get() else { return Ok(false) };
        Ok(disk.is_copy_of(&self.recorded(&disk.name()).await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_another_directory_in_another_place() {
        let disk = |birth: &str, place: &str| Disk {
            id: Uuid::ZERO,
            birth: birth.into(),
            place: place.into(),
        };
        let recorded = disk("5.1", "2.0/my data").content();

        assert!(disk("9.1", "8.0/my data").is_copy_of(&recorded));
        assert!(disk("9.1", "2.0/clone").is_copy_of(&recorded));
        assert!(!disk("9.1", "2.0/my data").is_copy_of(&recorded), "restored in place");
        assert!(!disk("5.1", "8.0/my data").is_copy_of(&recorded), "in a new container");
        assert!(!disk("9.1", "8.0/my data").is_copy_of("5.1 2"), "a truncated object");
    }

    #[test]
    fn another_host_or_device_differs_from_the_sample_of_format_16() {
        let sample = include_str!("../../../tests/golden/format-16.site");
        let site = |host_name: &str, device| Site {
            id: Uuid::ZERO,
            host_name: host_name.into(),
            device: Some(device),
        };

        assert!(!site("kafka-0", 2064).differs_from("kafka-0.prod.svc", sample));
        assert!(site("kafka-0", 2064).differs_from("kafka-0.test.svc", sample));
        assert!(site("kafka-0", 2080).differs_from("kafka-0.prod.svc", sample));
        assert!(site("drill", 2064).differs_from("kafka-0.prod.svc", sample));
        assert!(!site("drill", 2064).differs_from("drill", "kafka-0 ka"), "a truncated object");
    }

    #[test]
    fn the_sample_of_format_13_is_read() {
        let sample = include_str!("../../../tests/golden/format-13.disk");
        let original = Disk {
            id: Uuid::ZERO,
            birth: "1767225660.987654321".into(),
            place: "1767225600.123456789/data".into(),
        };
        assert_eq!(original.content(), sample);
        assert!(!original.is_copy_of(sample));

        let copy = Disk { birth: "9.1".into(), place: "8.1/data".into(), ..original };
        assert!(copy.is_copy_of(sample));
    }
}
