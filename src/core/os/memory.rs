//! How much memory this process may use.
//!
//! Not a crate: the limit is the lowest of all enclosing cgroups, which takes only a few small
//! files to find.

use std::{path::Path, sync::LazyLock};

use super::system;

/// The host's memory, or the lowest limit of the process's cgroups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// `u64::MAX` where the system does not say.
    pub bytes: u64,
    /// Whether a cgroup sets it.
    pub is_of_cgroup: bool,
}

/// The limit at the first call.
#[must_use]
pub fn limit() -> Limit {
    static LIMIT: LazyLock<Limit> =
        LazyLock::new(|| find(&|path| system::read_kernel_file(path).ok()));
    *LIMIT
}

type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

fn find(read: Read<'_>) -> Limit {
    let host = of_host(read).unwrap_or(u64::MAX);
    let cgroups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let bytes = cgroups.lines().filter_map(|line| of_cgroup(line, read)).fold(host, u64::min);
    Limit { bytes, is_of_cgroup: bytes < host }
}

fn of_host(read: Read<'_>) -> Option<u64> {
    let text = read(Path::new("/proc/meminfo"))?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// A parent's limit applies too. A container may also see the host's path of its cgroup, while
/// that cgroup is mounted as the root.
fn of_cgroup(line: &str, read: Read<'_>) -> Option<u64> {
    let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
    let (mount, files): (_, &[_]) = match controllers {
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        "memory" => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };

    let cgroups = Path::new(path).ancestors().map(|cgroup| Path::new(mount).join(cgroup));
    let files = cgroups.flat_map(|cgroup| files.iter().map(move |file| cgroup.join(file)));
    files.filter_map(|file| read(&file)?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_of(cgroups: &str, files: &[(&str, &str)]) -> (u64, bool) {
        let limit = find(&|path| match path.to_str().unwrap() {
            "/proc/meminfo" => Some("MemTotal:       1000 kB\nMemFree: 1 kB\n".to_owned()),
            "/proc/self/cgroup" => Some(cgroups.to_owned()),
            path => {
                let name = path.strip_prefix("/sys/fs/cgroup/")?;
                files.iter().find(|file| file.0 == name).map(|file| format!("{}\n", file.1))
            }
        });
        (limit.bytes, limit.is_of_cgroup)
    }

    #[test]
    fn the_lowest_limit_of_either_version_counts() {
        let v1 = "5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/\n";
        let v1_file = "memory/memory.limit_in_bytes";
        assert_eq!(limit_of(v1, &[(v1_file, "512")]), (512, true));
        assert_eq!(limit_of(v1, &[(v1_file, "9223372036854771712")]), (1_024_000, false));

        assert_eq!(limit_of("0::/\n", &[("memory.max", "512")]), (512, true));
        assert_eq!(limit_of("0::/\n", &[("memory.max", "max")]), (1_024_000, false));
        let nested = [("a.slice/b.service/memory.max", "900"), ("a.slice/memory.high", "700")];
        assert_eq!(limit_of("0::/a.slice/b.service\n", &nested), (700, true));
    }
}
