//! `${data.dir}` in `log.dirs`: where an installation keeps its data. The shipped files and the
//! default of `log.dir` use it. Reads through the `Fs` port.
//!
//! # Decisions
//! - The shipped files have a `log.dirs` line, because scripts replace that line.
//! - Its value is not a relative path, because the same file would then name other data in each
//!   working directory.
//! - Apache Kafka and releases up to 0.6.0 have the same names in `/tmp`. A node that was formatted
//!   there stays there, or an upgrade would present it as empty.
//! - So would a release that is unpacked beside the last one. Its node is neither formatted nor
//!   started. It does not adopt the other's data, because that release is about to be deleted.

use std::path::{Path, PathBuf};

use super::{
    Origin, Sources, container,
    given::{self, Given, Reader},
};
use crate::{
    base::{NodeId, ports::Fs},
    config::{
        meta_properties::{META_PROPERTIES, META_PROPERTIES_BYTES_MAX, MetaProperties},
        value::split_list,
    },
};

const PLACEHOLDER: &str = "${data.dir}/";
/// The default of `log.dir`.
const DEFAULT: &str = "${data.dir}/kafka-logs";
const KEYS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];
const TEMPORARY: &str = "/tmp";

/// `entry` of the key `name`, without a placeholder that this module resolves.
pub(super) fn without_placeholder<'a>(name: &str, entry: &'a str) -> &'a str {
    entry.strip_prefix(PLACEHOLDER).filter(|_| KEYS.contains(&name)).unwrap_or(entry)
}

/// The directory that `entry` names, if it begins with the placeholder.
#[must_use]
pub fn resolve(entry: &str, sources: &Sources<'_>) -> Option<PathBuf> {
    let (root, name) = (sources.data_dir.as_deref()?, entry.strip_prefix(PLACEHOLDER)?);
    let (own, old) = (root.join(name), Path::new(TEMPORARY).join(name));
    let exists = |path: &Path| sources.files.is_some_and(|fs| matches!(fs.stat(path), Ok(Some(_))));
    let is_formatted = |dir: &Path| exists(&dir.join(META_PROPERTIES));

    // The image has no such directory, unless a volume is mounted there.
    let is_volume = root == Path::new(container::DATA) && exists(&old);
    Some(if !is_formatted(&own) && (is_formatted(&old) || is_volume) { old } else { own })
}

/// The directory `name` of an installation beside `root`'s, if only that one is formatted for
/// `node`.
fn find_left_behind(fs: &dyn Fs, root: &Path, name: &str, node: NodeId) -> Option<PathBuf> {
    let is_formatted = matches!(fs.stat(&root.join(name).join(META_PROPERTIES)), Ok(Some(_)));
    if is_formatted || !root.ends_with("data") || root == Path::new(container::DATA) {
        return None;
    }

    let parent = root.parent()?.parent()?;
    let siblings = fs.read_dir(parent).ok()?.into_iter();
    let is_of_node = |dir: &PathBuf| {
        let bytes = fs.read(&dir.join(META_PROPERTIES), META_PROPERTIES_BYTES_MAX);
        let meta = MetaProperties::parse(&String::from_utf8_lossy(&bytes.unwrap_or_default()));
        meta.is_ok_and(|meta| meta.node_id == Some(node))
    };
    siblings.map(|s| parent.join(s.name).join("data").join(name)).filter(is_of_node).max()
}

/// Adds the default directory if none is given, and resolves the placeholder.
pub(super) fn apply(given: &mut Vec<Given>, sources: &Sources<'_>, reader: &mut Reader) {
    let Some(root) = &sources.data_dir else { return };
    let known = given::by_name(given);
    let node = known.get("node.id").or_else(|| known.get("broker.id"));
    let node = node.and_then(|id| id.trim().parse().ok()).map(NodeId);
    if !known.contains_key("log.dirs") && !known.contains_key("log.dir") {
        let (name, value) = ("log.dir".to_owned(), DEFAULT.to_owned());
        given.push(Given { name, value, origin: Origin::Default });
    }

    for key in KEYS {
        let setting = given.iter_mut().rfind(|one| one.name == key);
        let Some(Given { value, origin, .. }) = setting.filter(|s| s.value.contains(PLACEHOLDER))
        else {
            continue;
        };
        if root.to_str().is_none_or(|root| root.contains(',')) {
            let root = root.display();
            let rule = format!("{root} has a comma or is not UTF-8: set log.dirs to another path");
            reader.problem(Some(origin.clone()), key, Some(value), rule);
            continue;
        }

        let mut entries = split_list(value);
        for entry in &mut entries {
            let Some(dir) = resolve(entry, sources) else { continue };
            if let Some((fs, node)) = sources.files.zip(node)
                && let Some(name) = entry.strip_prefix(PLACEHOLDER)
                && let Some(other) = find_left_behind(fs, root, name, node)
            {
                let (own, other) = (root.join(name), other.display());
                let rule = format!(
                    "{} is not formatted, but {other} of another installation has the data of \
                     node {node}: stop that node and move its directory into {}, or set log.dirs \
                     to an absolute path",
                    own.display(),
                    root.display()
                );
                reader.problem(Some(origin.clone()), key, Some(value), rule);
            }
            *entry = dir.display().to_string();
            if !dir.starts_with(root) {
                let text = format!(
                    "{key}: using the existing {entry}, which the system may empty. To keep its \
                     data, stop the node and move that directory into {}",
                    root.display()
                );
                reader.warn(key, origin, &text);
            }
        }
        *value = entries.join(",");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::{ServerConfig, load::warning, server::tests::COMBINED},
        testing::fs::SimFs,
    };

    const SHIPPED: &str = "log.dirs=${data.dir}/kraft-combined-logs";

    /// The first log directory and the warnings, on a host with these files.
    fn load(root: &str, line: &str, files: &[&str]) -> Result<(String, Vec<String>), String> {
        let fs = SimFs::new(0);
        for file in files.iter().map(Path::new) {
            fs.create_dir_all(file.parent().unwrap()).unwrap();
            fs.write_atomic(file, b"version=1\nnode.id=1\ncluster.id=c\n").unwrap();
        }
        let (text, data_dir) = (format!("{COMBINED}{line}"), Some(root.into()));
        let sources =
            Sources { path: "f", text: &text, files: Some(&fs), data_dir, ..Sources::default() };
        let (config, warnings) = ServerConfig::load(&sources).map_err(|e| e.to_string())?;
        Ok((config.log_dirs[0].display().to_string(), warning::lines(&warnings)))
    }

    #[test]
    fn new_data_is_beside_the_installation() {
        for (line, files, dir) in [
            ("", &[][..], "/v/data/kafka-logs"),
            ("", &["/tmp/kafka-logs/other"], "/v/data/kafka-logs"),
            (SHIPPED, &["/tmp/kafka-logs/meta.properties"], "/v/data/kraft-combined-logs"),
            ("log.dirs=/tmp/asked", &[], "/tmp/asked"),
            ("log.dir=/a", &["/tmp/kafka-logs/meta.properties"], "/a"),
        ] {
            assert_eq!(load("/v/data", line, files), Ok((dir.to_owned(), Vec::new())));
        }
        assert!(load("/a,b/data", SHIPPED, &[]).unwrap_err().contains("has a comma"));
        let elsewhere = load("/v/data", "vltava.log.file=${data.dir}/log", &[]).unwrap_err();
        assert!(elsewhere.contains("use the full path"), "{elsewhere}");
    }

    #[test]
    fn data_in_the_old_place_is_used_until_it_is_moved() {
        for (line, name) in [("", "kafka-logs"), (SHIPPED, "kraft-combined-logs")] {
            let [old, own] = ["/tmp", "/v/data"].map(|at| format!("{at}/{name}/meta.properties"));

            let (dir, warnings) = load("/v/data", line, &[&old]).unwrap();
            assert_eq!(dir, format!("/tmp/{name}"));
            assert!(warnings[0].contains("move that directory into /v/data"), "{warnings:?}");

            let moved = load("/v/data", line, &[&old, &own]);
            assert_eq!(moved, Ok((format!("/v/data/{name}"), Vec::new())));
        }
    }

    #[test]
    fn a_new_release_does_not_leave_the_data_of_the_last_one_behind() {
        let [old, own] =
            ["r1", "r2"].map(|at| format!("/v/{at}/data/kraft-combined-logs/meta.properties"));
        let error = load("/v/r2/data", SHIPPED, &[&old]).unwrap_err();
        assert!(error.contains("/v/r1/data/kraft-combined-logs of another"), "{error}");
        assert!(error.contains("move its directory into /v/r2/data"), "{error}");

        assert!(load("/v/r2/data", SHIPPED, &[&old, &own]).is_ok());
        assert!(load("/v/r2/data", "log.dirs=/v/r2/data/kraft-combined-logs", &[&old]).is_ok());
        let other_node = format!("{SHIPPED}\nnode.id=2\ncontroller.quorum.voters=2@localhost:9093");
        assert_eq!(load("/v/r2/data", &other_node, &[&old]).err(), None);
    }

    #[test]
    fn the_image_uses_an_empty_volume_in_the_old_place() {
        let (dir, _) = load(container::DATA, SHIPPED, &["/tmp/kraft-combined-logs/x"]).unwrap();
        assert_eq!(dir, "/tmp/kraft-combined-logs");
    }
}
