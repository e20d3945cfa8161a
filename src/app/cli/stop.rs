//! `kafka-server-stop`: stops the running servers of this user (as root, of any), all of them
//! or those of a node id or role, which is read from the file that each was started with.

use std::{path::Path, process::ExitCode};

use super::{fail, print, server};
use crate::{
    os::process::{self, Process, Signal},
    tools::{args::parse_quietly, server_file},
};

/// Stop this user's nodes on this machine, or as root all nodes. The variable SIGNAL selects TERM
/// (the default), INT, KILL or HUP.
#[derive(Debug, Default, PartialEq, Eq, clap::Parser)]
#[command(args_override_self = true)]
pub(super) struct Arguments {
    /// Only the node with this id.
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
    /// Only the nodes with exactly these roles, such as broker,controller.
    #[arg(long, value_name = "ROLES")]
    process_role: Option<String>,
}

fn sorted(roles: &str) -> Vec<String> {
    let mut roles: Vec<_> = roles.split(',').map(|r| r.trim().to_owned()).collect();
    roles.sort();
    roles
}

/// Runs the tool; 1 if there is no such server.
pub(super) fn run(args: Arguments) -> ExitCode {
    if args.node_id.is_some() && args.process_role.is_some() {
        _ = print(
            "When both node-id and process-role are provided, the value for node-id will take \
             precedence\n",
        );
    }
    let signal = match signal_named(std::env::var("SIGNAL").ok().as_deref()) {
        Ok(signal) => signal,
        Err(e) => return fail(&e),
    };
    let all = match process::processes() {
        Ok(all) => all,
        Err(e) => return fail(&format!("/proc: {e}. Send SIGTERM to the node's process instead")),
    };
    let mut found = false;
    for p in all.iter().filter(|p| chosen(p, &args)) {
        match process::signal(p.pid, signal) {
            Ok(()) => found = true,
            Err(e) => return fail(&format!("process {}: {e}", p.pid)),
        }
    }
    if found {
        return ExitCode::SUCCESS;
    }
    _ = print("No kafka server to stop\n");
    ExitCode::FAILURE
}

/// `SIGNAL` of the environment, as the script has it; TERM if it is not set.
fn signal_named(name: Option<&str>) -> Result<Signal, String> {
    match name.map(|n| n.strip_prefix("SIG").unwrap_or(n)) {
        None | Some("" | "TERM" | "15") => Ok(Signal::TERM),
        Some("INT" | "2") => Ok(Signal::INT),
        Some("KILL" | "9") => Ok(Signal::KILL),
        Some("HUP" | "1") => Ok(Signal::HUP),
        Some(other) => Err(format!("SIGNAL={other}: must be one of TERM, INT, KILL, HUP")),
    }
}

/// What a running server was started with, if the process is one of ours.
fn start_words(p: &Process) -> Option<&[String]> {
    if p.program != "vltava" {
        return None;
    }
    let (name, rest) = p.args.split_first()?;
    let name = Path::new(name).file_name()?.to_str()?;
    if matches!(name, "kafka-server-start.sh" | "kafka-server-start") {
        return Some(rest);
    }
    match rest {
        [server, start, words @ ..] if server == "server" && start == "start" => Some(words),
        // Its settings are in its environment, so only a call without options finds it.
        [container] if container == "container" => Some(&[]),
        _ => None,
    }
}

fn chosen(p: &Process, args: &Arguments) -> bool {
    let Some(words) = start_words(p) else { return false };
    if *args == Arguments::default() {
        return true;
    }
    let Some(started) = parse_quietly::<server::Arguments>(words) else { return false };
    let file = p.directory.join(&started.file);
    let Ok((config, _)) = server_file::load(&file, started.overrides()) else { return false };
    if let Some(id) = args.node_id {
        return config.node_id.0 == id;
    }
    let roles = [("broker", config.roles.broker), ("controller", config.roles.controller)];
    let roles: Vec<_> = roles.iter().filter(|(_, has)| *has).map(|(r, _)| *r).collect();
    args.process_role.as_deref().is_some_and(|wanted| sorted(wanted) == roles)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(args: &str) -> Process {
        Process {
            pid: 1,
            args: args.split(' ').map(str::to_owned).collect(),
            program: "vltava".to_owned(),
            directory: Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."),
        }
    }

    #[test]
    fn only_servers_are_chosen() {
        let any = Arguments::default();
        assert!(chosen(&running("bin/kafka-server-start.sh f"), &any));
        assert!(chosen(&running("/x/vltava server start --detached f"), &any));
        assert!(!chosen(&running("/x/vltava server stop"), &any));
        assert!(chosen(&running("vltava container"), &any));
        assert!(!chosen(&running("vltava container --check"), &any));
        assert!(!chosen(&running("vltava storage info"), &any));
        let vim = Process { program: "vim".to_owned(), ..running("kafka-server-start.sh") };
        assert!(!chosen(&vim, &any));
    }

    #[test]
    fn servers_are_told_apart_by_their_files() {
        let both = running("kafka-server-start.sh config/kraft/server.properties");
        let broker = running("vltava server start config/kraft/broker.properties");
        let by_id = |id| Arguments { node_id: Some(id), ..Arguments::default() };
        assert!(chosen(&both, &by_id(1)) && !chosen(&both, &by_id(2)));
        assert!(chosen(&broker, &by_id(2)));
        let parse = parse_quietly::<Arguments>;
        let args = parse(&["--process-role=controller,broker".to_owned()]).unwrap();
        assert!(chosen(&both, &args) && !chosen(&broker, &args));
        let args = parse(&["--node-id".to_owned(), "5".to_owned()]).unwrap();
        let over = "vltava server start config/kraft/broker.properties --override node.id=5";
        assert!(chosen(&running(over), &args));
        assert!(parse(&["--node-id=x".to_owned()]).is_none());
        assert!(parse(&["--frob=1".to_owned()]).is_none());
    }

    #[test]
    fn the_signal_may_be_another() {
        assert_eq!(signal_named(None), Ok(Signal::TERM));
        assert_eq!(signal_named(Some("SIGKILL")), Ok(Signal::KILL));
        assert!(signal_named(Some("NOISE")).is_err());
    }
}
