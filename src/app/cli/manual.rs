//! The reference commands: `vltava man`, `vltava tools` and `vltava config docs`.

use std::{path::PathBuf, process::ExitCode};

use clap::{Command, CommandFactory as _, Parser};

use super::{
    fail, print,
    tree::{self, Vltava},
};
use crate::{
    base::ports::Fs as _,
    config,
    os::OsFs,
    tools::{args, output},
};

/// Write a man page for each command and each script name.
#[derive(Debug, Parser)]
pub(super) struct Man {
    /// Where to write them, such as /usr/share/man/man1.
    dir: PathBuf,
}

/// Prints the names that `scripts/install` gives the binary.
pub(super) fn tools() -> ExitCode {
    let scripts = scripts();
    let names = || scripts.iter().map(Command::get_name);
    let text: String = names().map(|name| format!("{name}\n")).collect();
    output::report(&text, || names().collect())
}

pub(super) fn config_docs() -> ExitCode {
    print(&config::docs::markdown())
}

/// Writes a man page for the binary, for each of its commands, and for each name of a script.
pub(super) fn man(Man { dir }: Man) -> ExitCode {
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
    let mut pending = programs();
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
fn scripts() -> Vec<Command> {
    let tree = Vltava::command();
    let named = tree::tools(&tree).into_iter().filter_map(|(_, tool)| {
        // clap takes only static names.
        let name: &'static str = args::script_name(tool)?.to_owned().leak();
        Some(tool.clone().name(name))
    });
    named.collect()
}

/// Each name of the binary, with its commands.
pub(super) fn programs() -> Vec<Command> {
    scripts().into_iter().chain([Vltava::command()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_has_the_options_of_its_tool() {
        let scripts = scripts();
        let topics = scripts.iter().find(|tool| tool.get_name() == "kafka-topics.sh").unwrap();
        assert!(topics.get_arguments().any(|a| a.get_long() == Some("bootstrap-server")));
        assert!(String::from_utf8(page(Vltava::command()).unwrap()).unwrap().contains("vltava"));
    }
}
