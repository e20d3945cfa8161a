//! `vltava config check` and `vltava doctor`: the commands that run the preflight.

use std::{path::PathBuf, process::ExitCode};

use clap::Parser;

use super::{args, fail, print, start_check};
use crate::{
    preflight::{self, Use},
    tools::{self, output::note, server_file},
};

/// Validate a server configuration file without starting the server.
#[derive(Debug, Parser)]
#[command(name = "vltava config check")]
struct Check {
    /// The server configuration file.
    file: PathBuf,
    /// Override a property of the file, as with `server start`.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

/// Runs `config check`: 0 if a node would start with the file on this machine.
pub(super) fn config(words: &[String]) -> ExitCode {
    let arguments: Check = match args::parse(words) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    let (config, warnings) = match server_file::load(&arguments.file, arguments.overrides) {
        Ok(loaded) => loaded,
        Err(e) => return fail(&e),
    };
    for warning in &warnings {
        note(&format!("warning: {warning}"));
    }
    let mut problems = preflight::ahead(&config, Use::of(&config), None);
    let ensemble = start_check::ensemble(&config);
    // Formatting needs a valid file, so this check comes first.
    let is_new = ensemble.unformatted().len() == ensemble.dirs.len();
    if !is_new {
        problems.extend(start_check::check_directories(&config, &arguments.file).err());
    }
    if !problems.is_empty() {
        return fail(&problems.join("\n"));
    }
    if is_new {
        note("warning: the log directories are not formatted yet: run vltava storage format first");
    }
    let (file, set) = (arguments.file.display(), config.layers.fixed.iter().count());
    print(&format!("{file}: valid for node {}; {set} settings\n", config.node_id))
}

/// Runs `doctor`.
pub(super) fn doctor(words: &[String]) -> ExitCode {
    tools::doctor::run(words, |config| preflight::ahead(config, Use::of(config), None))
}
