//! `vltava config check` and `vltava doctor`: the commands that run the preflight.

use std::{path::PathBuf, process::ExitCode};

use clap::Parser;
use serde_json::json;

use super::{args, fail, start_check};
use crate::{
    preflight::{self, Use},
    tools::{
        self,
        output::{self, note},
        server_file,
    },
};

/// Validate a server configuration file without starting the server.
#[derive(Debug, Parser)]
#[command(arg = args::json_flag())]
pub(super) struct Check {
    /// The server configuration file.
    file: PathBuf,
    /// Override a property of the file, as with `server start`.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

/// Runs `config check`: 0 if a node would start with the file on this machine.
pub(super) fn config(arguments: Check) -> ExitCode {
    let file = arguments.file.display().to_string();
    let to_json = |node: Option<i32>, problems: &[String], warnings: &[String]| {
        json!({
            "file": file, "valid": problems.is_empty(), "nodeId": node,
            "problems": problems, "warnings": warnings,
        })
    };

    let (config, mut warnings) = match server_file::load(&arguments.file, arguments.overrides) {
        Ok((config, warnings)) => (config, crate::config::load::warning::lines(&warnings)),
        Err(e) => {
            _ = output::report_json(|| to_json(None, std::slice::from_ref(&e), &[]));
            return fail(&e);
        }
    };

    let mut problems = preflight::ahead(&config, Use::of(&config), None);
    let ensemble = start_check::ensemble(&config);
    // Formatting needs a valid file, so this check comes first.
    let is_new = ensemble.unformatted().len() == ensemble.dirs.len();
    if !is_new {
        problems.extend(start_check::check_directories(&config, &arguments.file).err());
    } else if problems.is_empty() {
        let warning = "the log directories are not formatted yet: run vltava storage format first";
        warnings.push(warning.to_owned());
    }

    for warning in &warnings {
        note(&format!("warning: {warning}"));
    }
    let data = || to_json(Some(config.node_id.0), &problems, &warnings);
    if !problems.is_empty() {
        _ = output::report_json(data);
        return fail(&problems.join("\n"));
    }
    let set = config.layers.fixed.iter().count();
    output::report(&format!("{file}: valid for node {}; {set} settings\n", config.node_id), data)
}

/// Runs `doctor`.
pub(super) fn doctor(arguments: tools::doctor::Arguments) -> ExitCode {
    tools::doctor::run(arguments, |config| preflight::ahead(config, Use::of(config), None))
}
