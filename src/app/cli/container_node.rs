//! Finds the node that runs in this container. An entry script may have given it variables or a file
//! that the health check does not have.

use std::{
    env, fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use super::{container, container_user, server};
use crate::{os::OsFs, tools::args::parse_quietly};

/// Where the images have the binary.
const PROGRAM: &str = "/opt/kafka/bin/vltava";
/// Linux's limit for arguments and variables together, with the largest stack.
const INVOCATION_BYTES_MAX: u64 = 6 * 1024 * 1024;

/// The command that started a node.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// `vltava container`, with the file of `--edited-config`.
    Container(Option<String>),
    /// `kafka-server-start`.
    Server(server::Arguments),
}

/// How a running node was started.
pub(super) struct Invocation {
    pub(super) start: Start,
    pub(super) environment: Vec<(String, String)>,
    pub(super) directory: PathBuf,
}

/// Whether this is the binary of one of our images.
pub(super) fn is_in_image() -> bool {
    env::current_exe().is_ok_and(|program| program == Path::new(PROGRAM))
}

fn strings(path: &Path) -> Option<Vec<String>> {
    let bytes = OsFs.read_named(path, INVOCATION_BYTES_MAX).ok()?;
    let parts = bytes.strip_suffix(&[0]).unwrap_or(&bytes).split(|byte| *byte == 0);
    Some(parts.filter_map(|part| String::from_utf8(part.to_vec()).ok()).collect())
}

fn start_of(args: &[String]) -> Option<Start> {
    let (program, words) = args.split_first()?;
    let words = match (Path::new(program).file_name()?.to_str()?, words) {
        ("vltava", [command, words @ ..]) if command == "container" => {
            return match parse_quietly::<container::Arguments>(words)?.action() {
                container::Action::Start(file) => Some(Start::Container(file.map(str::to_owned))),
                _ => None,
            };
        }
        ("vltava", [server, start, words @ ..]) if server == "server" && start == "start" => words,
        ("kafka-server-start" | "kafka-server-start.sh", words) => words,
        _ => return None,
    };
    parse_quietly(words).map(Start::Server)
}

fn invocation(process: &Path) -> Option<Invocation> {
    let start = start_of(&strings(&process.join("cmdline"))?)?;
    let Some(variables) = strings(&process.join("environ")) else {
        if fs::metadata(process).ok()?.uid() == container_user::VOLUME_USER {
            container_user::become_volume_user();
        }
        return None;
    };
    // Containers can share their processes with others.
    for namespace in ["ns/mnt", "ns/net"] {
        let of = |process: &Path| fs::read_link(process.join(namespace)).ok();
        if of(process)? != of(Path::new("/proc/self"))? {
            return None;
        }
    }
    let pairs = variables.iter().filter_map(|variable| variable.split_once('='));
    let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Some(Invocation { start, environment, directory: fs::read_link(process.join("cwd")).ok()? })
}

/// The node of this container, if exactly one can be seen.
pub(super) fn find() -> Option<Invocation> {
    let proc = Path::new("/proc");
    let entries = fs::read_dir(proc).ok().filter(|_| is_in_image())?.flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut nodes = ids.filter_map(|id| invocation(&proc.join(id.to_string())));
    nodes.next().filter(|_| nodes.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_that_start_a_node_are_recognized() {
        let start = |line: &str| start_of(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(start("/opt/kafka/bin/vltava container"), Some(Start::Container(None)));
        let edited = Start::Container(Some("f".to_owned()));
        assert_eq!(start("vltava container --edited-config f"), Some(edited));
        for line in ["bin/kafka-server-start.sh f", "vltava server start --detached f"] {
            assert!(matches!(start(line), Some(Start::Server(a)) if a.file == Path::new("f")));
        }
        for line in [
            "vltava container --check",
            "vltava container --write-config f",
            "vltava container --edited-config f --check",
            "bash -c kafka-server-start",
            "kafka-topics --list",
        ] {
            assert_eq!(start(line), None, "{line}");
        }
    }
}
