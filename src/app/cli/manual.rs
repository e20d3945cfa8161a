//! The clap definition of the whole binary, and what is generated from it: `vltava help`,
//! `completions` and `man`. It joins the definitions that the commands parse by, so it cannot lag
//! behind them. Parsing starts at the command, since each of Kafka's tools has its own spellings.

use std::{path::PathBuf, process::ExitCode};

use clap::{Command, Parser};

use super::{commands, fail, help, print};
use crate::{
    base::ports::Fs as _,
    config,
    os::OsFs,
    tools::{args, output},
};

/// The first words of the commands that have two, each with its summary.
const GROUPS: [(&str, &str); 3] = [
    ("server", "Start and stop nodes"),
    ("config", "Validate, compare and document a node's configuration"),
    ("acl", "List, add, remove, explain and propose ACLs"),
];

/// Write a man page for each command and each script name.
#[derive(Debug, Parser)]
#[command(name = "vltava man")]
struct Man {
    /// Where to write them, such as /usr/share/man/man1.
    dir: PathBuf,
}

/// List the supported Kafka script names.
#[derive(Debug, Parser)]
#[command(name = "vltava tools", arg = args::json_flag())]
struct Tools {}

/// Print the reference of all config keys, as Markdown.
#[derive(Debug, Parser)]
#[command(name = "vltava config docs")]
struct ConfigDocs {}

pub(super) fn tools(words: &[String]) -> ExitCode {
    match args::parse(words) {
        Ok(Tools {}) => {
            output::report(&super::scripts(), || commands().filter_map(|row| row.script).collect())
        }
        Err(code) => code,
    }
}

pub(super) fn config_docs(words: &[String]) -> ExitCode {
    match args::parse(words) {
        Ok(ConfigDocs {}) => print(&config::docs::markdown()),
        Err(code) => code,
    }
}

pub(super) fn is_group(word: &str) -> bool {
    GROUPS.iter().any(|(name, _)| *name == word)
}

/// Answers `--help`, and joins the tree, for a command that has its own parser because it also reads
/// the command lines of other processes.
pub(super) fn help_of<T: Parser>() -> ExitCode {
    args::parse::<T>(&["--help".to_owned()]).err().unwrap_or(ExitCode::SUCCESS)
}

/// Prints the help of the command that `path` names, or the overview.
pub(super) fn help(path: &[String]) -> ExitCode {
    let Some((first, rest)) = path.split_first() else { return print(&help::text()) };
    let Some(top) = whole().find_subcommand(first).cloned() else { return print(&help::text()) };
    let mut command = top.bin_name(format!("vltava {first}")).disable_help_subcommand(true);
    command.build();

    for word in rest {
        match command.find_subcommand(word) {
            Some(inner) => command = inner.clone(),
            None if command.has_subcommands() && !word.starts_with('-') => {
                return fail(&format!("{}\nunknown command: {word}", command.render_help()));
            }
            // An option, or an action that is an argument, as in `balance plan`.
            None => break,
        }
    }
    print(&command.render_long_help().to_string())
}

/// Writes a man page for the binary, for each of its commands, and for each name of a script.
pub(super) fn man(words: &[String]) -> ExitCode {
    let Man { dir } = match args::parse(words) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };

    if let Err(e) = OsFs.create_dir_all(&dir) {
        return fail(&format!("{}: {e}", dir.display()));
    }
    for command in pages() {
        let path = dir.join(format!("{}.1", page_name(&command)));
        if let Err(e) = page(command).and_then(|text| OsFs.write_atomic(&path, &text)) {
            return fail(&format!("{}: {e}", path.display()));
        }
    }
    ExitCode::SUCCESS
}

/// A page refers to one for each of its subcommands.
fn pages() -> Vec<Command> {
    let mut pending: Vec<_> = named_tools().map(|(_, command)| command).chain([whole()]).collect();
    for command in &mut pending {
        *command = std::mem::take(command).disable_help_subcommand(true);
        // It names each subcommand after its parents.
        command.build();
    }

    let mut pages = Vec::new();
    while let Some(command) = pending.pop() {
        pending.extend(command.get_subcommands().filter(|inner| !inner.is_hide_set()).cloned());
        pages.push(command);
    }
    pages
}

fn page_name(command: &Command) -> &str {
    command.get_display_name().unwrap_or_else(|| command.get_name())
}

fn page(command: Command) -> std::io::Result<Vec<u8>> {
    let mut text = Vec::new();
    clap_mangen::Man::new(command).render(&mut text)?;
    Ok(text)
}

/// The tools under the names of their scripts.
pub(super) fn named_tools() -> impl Iterator<Item = (String, Command)> {
    commands().filter_map(|row| {
        let name = row.script?;
        Some((name.to_owned(), args::options(row.run)?.name(name)))
    })
}

/// The binary with all its commands; those of several words are one in the other.
pub(super) fn whole() -> Command {
    let mut all = Command::new("vltava").about("A Kafka-compatible log cluster, and its tools");
    for (name, summary) in GROUPS {
        all = all.subcommand(Command::new(name).about(summary).disable_help_subcommand(true));
    }

    for row in commands() {
        // The summary tells apart the commands that share a definition, such as the schema consumers.
        let options = args::options(row.run).unwrap_or_default();
        let description = options.get_long_about().or_else(|| options.get_about()).cloned();
        let options =
            options.about(help::summary(row.words)).long_about(description.unwrap_or_default());
        match row.words.split_once(' ') {
            None => all = all.subcommand(options.name(row.words)),
            Some((first, second)) => {
                all = all.mut_subcommand(first, |group| group.subcommand(options.name(second)));
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tool_tells_its_options() {
        for row in commands() {
            assert!(args::options(row.run).is_some(), "{}", row.words);
        }
        let all = whole();
        let topics = all.find_subcommand("topics").unwrap();
        assert!(topics.get_arguments().any(|a| a.get_long() == Some("bootstrap-server")));
        let server = all.find_subcommand("server").unwrap();
        assert_eq!(server.get_subcommands().count(), 2);
        assert!(String::from_utf8(page(all).unwrap()).unwrap().contains("vltava"));
    }
}
