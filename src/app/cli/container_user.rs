//! Volumes that the container's user cannot write. Bitnami's and Debezium's images leave theirs to
//! user 1001, to which the default image can change without being root in between.
//!
//! # Decisions
//! - The image changes to user 1001 by a set-user-ID launcher (`cli/container_user`). Starting as
//!   root would also open those volumes, but would fail `runAsNonRoot`.

use std::{
    env, fs, io,
    os::unix::{fs::MetadataExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::{
    base::ports::Fs as _,
    config::ServerConfig,
    os::{OsFs, process},
};

/// The image's user. Any other was chosen by the operator, and stays.
const DEFAULT_USER: u32 = 1000;
/// The user of Bitnami's and Debezium's images.
pub(super) const VOLUME_USER: u32 = 1001;
/// A copy of `setpriv` that is set-user-ID 1001 (`packaging/container/setup`).
const LAUNCHER: &str = "/usr/libexec/vltava/setpriv-1001";
/// Where those images have their data.
const VOLUMES: [&str; 2] = ["/bitnami/kafka/data", "/kafka/data"];

/// A path that keeps this user from using a log directory.
struct Obstacle {
    path: PathBuf,
    metadata: fs::Metadata,
    error: io::Error,
}

fn obstacle_at(path: &Path) -> Option<Obstacle> {
    let metadata = fs::metadata(path).ok()?;
    let error = process::check_writable(path, metadata.is_dir()).err()?;
    let kinds = [io::ErrorKind::PermissionDenied, io::ErrorKind::ReadOnlyFilesystem];
    kinds.contains(&error.kind()).then(|| Obstacle { path: path.to_owned(), metadata, error })
}

fn obstacle(dir: &Path) -> Option<Obstacle> {
    let nearest = dir.ancestors().find(|path| path.exists())?;
    obstacle_at(nearest).or_else(|| {
        // The directory may be open to a group while the partitions in it are not.
        let is_ours = |name: &str| {
            name == ".lock" || name.rsplit_once('-').is_some_and(|(_, n)| n.parse::<u32>().is_ok())
        };
        let entries = OsFs.read_dir(dir).ok()?;
        entries.iter().filter(|e| is_ours(&e.name)).find_map(|e| obstacle_at(&dir.join(&e.name)))
    })
}

impl Obstacle {
    fn is_of_volume_user(&self) -> bool {
        self.metadata.uid() == VOLUME_USER && self.error.kind() == io::ErrorKind::PermissionDenied
    }

    fn explain(&self, dir: &Path) -> String {
        let (path, dir, user) = (self.path.display(), dir.display(), process::user());
        let (owner, mode) = (self.metadata.uid(), self.metadata.mode() & 0o7777);
        if self.error.kind() == io::ErrorKind::ReadOnlyFilesystem {
            return format!(
                "{path} is on a read-only file system: mount a writable volume on {dir}"
            );
        }
        let as_owner = match owner {
            0 => String::new(),
            _ => format!("run the container as that user (user: \"{owner}\"), or "),
        };
        format!(
            "user {user} cannot write the log directory {dir}: {path} belongs to user {owner} and \
             has mode {mode:o}. To fix it, {as_owner}run chown -R {user} on the volume (in \
             Kubernetes, set fsGroup)"
        )
    }
}

/// Replaces this process by the same command as user 1001. Returns if that is not possible: in the
/// minimal image, under `no-new-privileges`, or for another user than the image's.
pub(super) fn become_volume_user() {
    let launcher = || {
        let mut command = Command::new(LAUNCHER);
        command.arg(format!("--reuid={VOLUME_USER}")).arg("--");
        command
    };
    let works = || launcher().arg("/bin/true").stderr(Stdio::null()).status();
    if process::user() == DEFAULT_USER
        && works().is_ok_and(|status| status.success())
        && let Ok(program) = env::current_exe()
    {
        _ = launcher().arg(program).args(env::args_os().skip(1)).exec();
    }
}

/// For a configuration that did not load: its files may be readable only by the volume's user.
pub(super) fn retry_as_volume_user() {
    if VOLUMES.iter().filter_map(|dir| obstacle(Path::new(dir))).any(|o| o.is_of_volume_user()) {
        become_volume_user();
    }
}

/// Continues as a user who can write the directories of `config`.
///
/// # Errors
/// One line: the metadata directory is not writable. A node survives the loss of any other.
pub(super) fn ensure_writable(config: &ServerConfig) -> Result<(), String> {
    if config.all_directories().iter().filter_map(|d| obstacle(d)).any(|o| o.is_of_volume_user()) {
        become_volume_user();
    }
    let dir = &config.metadata_log_dir;
    obstacle(dir).map_or(Ok(()), |obstacle| Err(obstacle.explain(dir)))
}
