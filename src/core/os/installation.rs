//! Where this binary is installed, and where that installation keeps data.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// Prefixes that the system's packages share. They are not for data.
const SYSTEM_PREFIXES: [&str; 3] = ["/", "/usr", "/usr/local"];
const SYSTEM_DATA: &str = "/var/lib/vltava";
/// The image's link to its volume (`scripts/install`). It is not named `data`, because a volume that
/// users mount there would follow the link.
const VOLUME_LINK: &str = "data-volume";

/// What `${data.dir}` stands for in `log.dirs`. It need not exist.
#[must_use]
pub fn data_dir() -> PathBuf {
    // As in a chroot without /proc.
    env::current_exe().map_or_else(|_| SYSTEM_DATA.into(), |program| data_dir_of(&program))
}

fn data_dir_of(program: &Path) -> PathBuf {
    let dir = program.parent().unwrap_or(program);
    let prefix = dir.parent().filter(|_| dir.ends_with("bin")).unwrap_or(dir);
    if SYSTEM_PREFIXES.iter().any(|system| prefix == Path::new(system)) {
        return SYSTEM_DATA.into();
    }
    prefix.join(fs::read_link(prefix.join(VOLUME_LINK)).unwrap_or_else(|_| "data".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_beside_bin_but_not_in_a_system_prefix() {
        for (program, data) in [
            ("/opt/vltava/bin/vltava", "/opt/vltava/data"),
            ("/home/a/vltava", "/home/a/data"),
            ("/usr/bin/vltava", SYSTEM_DATA),
            ("/usr/local/bin/vltava", SYSTEM_DATA),
        ] {
            assert_eq!(data_dir_of(Path::new(program)), Path::new(data));
        }

        let image = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/volume", image.path().join(VOLUME_LINK)).unwrap();
        assert_eq!(data_dir_of(&image.path().join("bin/vltava")), Path::new("/volume"));
    }
}
