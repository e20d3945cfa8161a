//! `vltava completions` and `vltava man`: both are made of the table of commands and of the options
//! that each command reads, so they never lag behind.

use std::{path::Path, process::ExitCode};

use clap::Command;
use clap_complete::Shell;

use super::{commands, fail, help, print};
use crate::{
    base::ports::Fs as _,
    os::OsFs,
    tools::{self, args},
};

/// What `completions` takes.
const SHELLS: [(&str, Shell); 3] =
    [("bash", Shell::Bash), ("zsh", Shell::Zsh), ("fish", Shell::Fish)];

/// These read their arguments by hand, so asking them for their options would run them.
const WITHOUT_CLAP: [&str; 7] =
    ["server start", "server stop", "container", "config docs", "completions", "man", "tools"];

/// Prints what a shell needs to complete the options of all tools, for `source`.
pub(super) fn completions(words: &[String]) -> ExitCode {
    let named = words.first().and_then(|word| SHELLS.iter().find(|(name, _)| name == word));
    let Some((_, shell)) = named.filter(|_| words.len() == 1) else {
        return fail(
            "usage: vltava completions bash|zsh|fish, for example: source <(vltava completions \
             bash)",
        );
    };
    let mut out = Vec::new();
    for (name, mut command) in named_tools() {
        clap_complete::generate(*shell, &mut command, name, &mut out);
    }
    clap_complete::generate(*shell, &mut whole(), "vltava", &mut out);
    print(&String::from_utf8_lossy(&out))
}

/// Writes a man page for the binary, for each of its commands, and for each name of a script.
pub(super) fn man(words: &[String]) -> ExitCode {
    let [dir] = words else {
        return fail("usage: vltava man DIR, for example: vltava man /usr/share/man/man1");
    };
    let dir = Path::new(dir);
    if let Err(e) = OsFs.create_dir_all(dir) {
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
fn named_tools() -> impl Iterator<Item = (String, Command)> {
    tools::COMMANDS.iter().filter_map(|row| {
        let name = row.script?;
        Some((name.to_owned(), args::options(row.run)?.name(name)))
    })
}

/// The binary with all its commands; those of several words are one in the other.
fn whole() -> Command {
    let mut all = Command::new("vltava").about("A Kafka-compatible log cluster, and its tools");
    for row in commands() {
        let options = (!WITHOUT_CLAP.contains(&row.words)).then(|| args::options(row.run));
        let options = options.flatten().unwrap_or_else(|| {
            let usage = format!("vltava {} {}", row.words, row.arguments);
            Command::default().about(help::summary(row.words)).override_usage(usage)
        });
        match row.words.split_once(' ') {
            None => all = all.subcommand(options.name(row.words)),
            Some((first, second)) => {
                let second = options.name(second);
                all = if all.find_subcommand(first).is_some() {
                    all.mut_subcommand(first, |group| group.subcommand(second))
                } else {
                    all.subcommand(Command::new(first).subcommand(second))
                };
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
        for row in tools::COMMANDS {
            let options = args::options(row.run).unwrap_or_default();
            let count = options.get_arguments().count() + options.get_subcommands().count();
            assert!(count > 0, "{}", row.words);
        }
        let all = whole();
        let topics = all.find_subcommand("topics").unwrap();
        assert!(topics.get_arguments().any(|a| a.get_long() == Some("bootstrap-server")));
        let server = all.find_subcommand("server").unwrap();
        assert_eq!(server.get_subcommands().count(), 2);
        assert!(String::from_utf8(page(all).unwrap()).unwrap().contains("vltava"));
    }
}
