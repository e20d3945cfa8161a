//! `--json` and `--output json`. A command declares the first, and gets the second from it.

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::defaults::has_anywhere;
use crate::output::{self, JsonOption};

pub(super) const OUTPUT_ID: &str = "output format";

/// `--json`, for a command that prints its result by [`output::report`].
#[must_use]
pub fn json_flag() -> Arg {
    Arg::new("json").long("json").action(ArgAction::SetTrue).global(true).help("Print JSON")
}

/// Adds `--output` to the commands that have `--json`.
pub(super) fn extend(command: Command) -> Command {
    if !has_anywhere(&command, "json") {
        return command;
    }
    // In `storage init` and `takeover plan` it names a directory.
    if has_anywhere(&command, "output") {
        return command.mut_subcommands(extend);
    }

    command.arg(
        Arg::new(OUTPUT_ID)
            .long("output")
            .value_name("FORMAT")
            .value_parser(["text", "json"])
            .global(true)
            .help("With json, standard output has only JSON, and errors go to standard error"),
    )
}

/// Sets the format of this process's output.
pub(super) fn select(matches: &ArgMatches) {
    let levels = || std::iter::successors(Some(matches), |level| Some(level.subcommand()?.1));
    let format = levels().find_map(|level| level.try_get_one::<String>(OUTPUT_ID).ok()?);

    if format.is_some_and(|format| format == "json") {
        output::select_json(JsonOption::Output);
    } else if levels().any(|level| matches!(level.try_get_one("json"), Ok(Some(true)))) {
        output::select_json(JsonOption::Flag);
    }
}
