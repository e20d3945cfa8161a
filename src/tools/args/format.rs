//! `--json`, the short form of `--output json`. A command declares the flag, and gets the option from
//! it. The option is rewritten to the flag before clap parses, so the two cannot differ. The flag is
//! the base because `--output` names a directory in `storage init` and `takeover plan`.

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::{defaults::has_anywhere, levels};
use crate::output;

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
    if has_anywhere(&command, "output") {
        return command.mut_subcommands(extend);
    }

    command.arg(
        Arg::new(OUTPUT_ID)
            .long("output")
            .value_name("FORMAT")
            .value_parser(["text", "json"])
            .global(true)
            .help("With json, or --json for short, standard output has only JSON"),
    )
}

/// Sets the format of this process's output.
pub(super) fn select(matches: &ArgMatches) {
    if levels(matches).any(|level| matches!(level.try_get_one("json"), Ok(Some(true)))) {
        output::select_json();
    }
}
