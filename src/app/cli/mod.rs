//! The command line: the tree of all commands, and those that act on this machine. The tools that
//! query a cluster are in `vltava_tools`.

mod accept_copy;
mod backup;
mod bucket;
mod check;
mod completions;
mod container;
mod container_controller;
mod container_node;
mod container_user;
mod dev;
mod dump;
mod features;
mod format;
mod help;
mod histcheck;
mod init;
mod kubernetes;
mod line;
mod manual;
mod metadata_trace;
mod recover;
mod restore;
mod scram;
mod scrub;
mod server;
mod start_check;
mod stop;
mod storage;
mod strimzi;
mod takeover;
mod tree;

use std::{ffi::OsString, process::ExitCode};

use crate::tools::{
    self, args,
    output::{fail, print},
};

/// Runs the command that `args` name and returns the process's exit code. Mistakes in arguments and
/// every failure give 1, as Kafka's tools do.
pub fn run(args: Vec<OsString>) -> ExitCode {
    vltava_client::notice::set_handler(tools::output::note);
    let mut words = Vec::with_capacity(args.len());
    for arg in args {
        match arg.into_string() {
            Ok(word) => words.push(word),
            Err(raw) => return fail(&format!("argument {} is not UTF-8", raw.display())),
        }
    }

    // The internal commands are not in the tree, because clap completes even hidden ones.
    match &words[..] {
        [_, hook, line @ ..] if hook == completions::HOOK => completions::names(line),
        [_, command, flag, rest @ ..] if command == "dev" && flag == dev::reaper::FLAG => {
            dev::reaper::run(rest.first().map(AsRef::as_ref))
        }
        _ => match line::parse(&words) {
            Ok((command, words)) => tools::output::conclude(command.run(&words)),
            Err(code) => code,
        },
    }
}

fn version() -> String {
    let kafka = args::KAFKA_VERSION;
    let (version, commit) = (crate::version::VERSION, crate::version::commit());
    format!("vltava {version} (compatible with Apache Kafka {kafka}), commit {commit}\n")
}
