//! Arguments and the command-line tools. Dispatches on argv[0], which may be the name of one of
//! Kafka's scripts, or on the first word.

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
mod typo;

use std::{ffi::OsString, path::Path, process::ExitCode};

use crate::tools::{
    self, args,
    command::Command,
    output::{fail, print},
};

/// What concerns this machine; the tools that ask a cluster are in [`tools::COMMANDS`].
const COMMANDS: &[Command] = &[
    Command {
        words: "dev",
        script: None,
        arguments: "[--nodes N] [--dir D] [--port P] [--apply FILE] [--secure] [--control] …",
        run: dev::run,
    },
    Command {
        words: "storage",
        script: Some("kafka-storage.sh"),
        arguments: "random-uuid|info|format|version-mapping|feature-dependencies …",
        run: storage::run,
    },
    Command {
        words: "dump-log",
        script: Some("kafka-dump-log.sh"),
        arguments: "--files FILE,… [--print-data-log] …",
        run: dump::run,
    },
    Command {
        words: "server start",
        script: Some("kafka-server-start.sh"),
        arguments: "[-daemon] FILE [--override key=value]…",
        run: server::run,
    },
    Command {
        words: "server stop",
        script: Some("kafka-server-stop.sh"),
        arguments: "[--node-id=ID] [--process-role=ROLES]",
        run: stop::run,
    },
    Command {
        words: "takeover",
        script: None,
        arguments: "plan|verify|run|rollback -c FILE …",
        run: takeover::run,
    },
    Command {
        words: "recover",
        script: None,
        arguments: "plan|run|verify --dir DIR …",
        run: recover::run,
    },
    Command {
        words: "backup",
        script: None,
        arguments: "status|now|enable|expire …",
        run: backup::run,
    },
    Command {
        words: "restore",
        script: None,
        arguments: "list|plan|verify|run [-c FILE] …",
        run: restore::run,
    },
    Command {
        words: "bucket", script: None, arguments: "claim|repair|clean …", run: bucket::run
    },
    Command {
        words: "scrub",
        script: None,
        arguments: "FILE | --bootstrap-server … [--topic …] [--skip]",
        run: scrub::run,
    },
    Command { words: "container", script: None, arguments: "[--check]", run: container::run },
    Command {
        words: "histcheck",
        script: Some("vltava-histcheck"),
        arguments: "[--window LINES] FILE… | --metadata-log DIR",
        run: histcheck::run,
    },
    Command { words: "config check", script: None, arguments: "FILE", run: check::config },
    Command {
        words: "doctor",
        script: None,
        arguments: "[FILE] [--bootstrap-server …]",
        run: check::doctor,
    },
    Command { words: "config docs", script: None, arguments: "", run: manual::config_docs },
    Command {
        words: "completions",
        script: None,
        arguments: "bash|zsh|fish",
        run: completions::run,
    },
    Command { words: "man", script: None, arguments: "DIR", run: manual::man },
    Command { words: "tools", script: None, arguments: "", run: manual::tools },
];

fn commands() -> impl Iterator<Item = &'static Command> {
    COMMANDS.iter().chain(tools::COMMANDS)
}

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
    if let Some((command, rest)) = find(&words) {
        return (command.run)(&rest);
    }

    let rest = words.get(1..).unwrap_or_default();
    match rest.first().map(String::as_str) {
        Some(completions::HOOK) => completions::names(&rest[1..]),
        Some("--version" | "-V" | "version") => print(&version()),
        Some("--help" | "-h" | "help") => manual::help(rest.get(1..).unwrap_or_default()),
        Some(word)
            if manual::is_group(word)
                && rest.last().is_some_and(|last| last == "--help" || last == "-h") =>
        {
            manual::help(&[word.to_owned()])
        }
        Some(_) => fail(&typo::explain(rest)),
        None => fail(help::text().trim_end()),
    }
}

/// The command that a line calls, and its arguments. The line begins with the program.
fn find(line: &[String]) -> Option<(&'static Command, Vec<String>)> {
    let (program, words) = line.split_first()?;
    let name = Path::new(program).file_name().and_then(|n| n.to_str()).unwrap_or_default();
    if let Some(command) = script(name) {
        return Some((command, words.to_vec()));
    }

    let singular = typo::singular(words);
    let words = singular.as_deref().unwrap_or(words);
    commands().find_map(|command| Some((command, command.called_by(words)?.to_vec())))
}

/// The command that is called by this name of a script.
fn script(name: &str) -> Option<&'static Command> {
    commands().find(|c| c.is_script(name))
}

/// The names that `scripts/install` gives the binary, one a line.
fn scripts() -> String {
    commands().filter_map(|c| c.script).map(|name| format!("{name}\n")).collect()
}

fn version() -> String {
    let kafka = args::KAFKA_VERSION;
    let (version, commit) = (crate::version::VERSION, crate::version::commit());
    format!("vltava {version} (compatible with Apache Kafka {kafka}), commit {commit}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_go_by_their_name() {
        let words = |name| script(name).map(|c| c.words);
        assert_eq!(words("kafka-storage.sh"), Some("storage"));
        assert_eq!(words("kafka-server-start"), Some("server start"));
        assert_eq!(words("vltava"), None);
        assert_eq!(words("kafka-topics.sh"), Some("topics"));
        assert_eq!(words("kafka-mirror-maker.sh"), None);
    }
}
