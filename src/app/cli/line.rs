//! Parses a command line by the tree.
//!
//! The tool is looked up before clap parses, because Kafka's spellings, such as `-daemon`, must be
//! rewritten first, and they depend on the tool. That lookup also resolves script names. clap's
//! `multicall` does not fit: it rejects a binary with an unknown name, such as `vltava-0.7.0`, and
//! would need a second variant for each script.

use std::{path::Path, process::ExitCode};

use clap::{
    ArgMatches, Command, CommandFactory as _, FromArgMatches as _,
    error::{ContextKind, ContextValue, ErrorKind},
};
use vltava_tools::records::consume;

use super::{
    args, fail, help, print,
    tree::{self, Vltava},
    version,
};

const VERBS: [&str; 8] =
    ["list", "describe", "create", "alter", "delete", "reset", "add", "remove"];
/// Each plural with its short form.
const PLURALS: [(&str, &str); 4] =
    [("topics", "topic"), ("groups", "group"), ("users", "user"), ("acls", "acl")];

/// A command line that names a tool.
pub(super) struct Call<'t> {
    /// The names from the root of the tree to the tool.
    path: Vec<&'t str>,
    pub(super) tool: &'t Command,
    /// The name of the script, if the program has it.
    script: Option<&'t str>,
    /// The tool's arguments.
    pub(super) words: Vec<String>,
}

impl<'t> Call<'t> {
    /// The call that `line` makes. It begins with the program.
    pub(super) fn find(tree: &'t Command, line: &[String]) -> Option<Self> {
        let (program, words) = line.split_first()?;
        let program = Path::new(program).file_name().unwrap_or_default();
        let tools = tree::tools(tree);

        for (path, tool) in &tools {
            let Some(name) = args::script_name(tool) else { continue };
            if program == name || program == name.trim_end_matches(".sh") {
                return Some(Self {
                    path: path.clone(),
                    tool,
                    script: Some(name),
                    words: words.to_vec(),
                });
            }
        }

        let words = help_as_option(words);
        let words = singular(&words).unwrap_or(words);
        tools.into_iter().find_map(|(path, tool)| {
            let (named, rest) = words.split_at_checked(path.len())?;
            let found = named.iter().try_fold(tree, Command::find_subcommand)?;
            std::ptr::eq(found, tool).then(|| Self {
                path,
                tool,
                script: None,
                words: rest.to_vec(),
            })
        })
    }

    fn matches(&self, tree: &Command) -> Result<ArgMatches, ExitCode> {
        let (tool, words) = args::prepare(self.tool.clone(), &self.words).map_err(|e| fail(&e))?;
        let words = || words.iter().map(String::as_str);

        let line = ["vltava"].into_iter().chain(self.path.iter().copied()).chain(words());
        let matches = replace(tree.clone(), &self.path, tool.clone()).try_get_matches_from(line);
        matches.map_err(|error| {
            // The usage of a script has the script's name.
            let of_script =
                |name| tool.try_get_matches_from([name].into_iter().chain(words())).err();
            let error = self.script.and_then(of_script).unwrap_or(error);

            if error.kind() == ErrorKind::DisplayVersion && args::is_kafkas(self.tool) {
                return print(&format!("{}\n", args::KAFKA_VERSION));
            }
            report(&error)
        })
    }
}

/// Whether a program with this name runs a tool directly.
pub(super) fn is_script(program: &str) -> bool {
    Call::find(&Vltava::command(), &[program.to_owned()]).is_some()
}

/// The command of `line`, and its arguments as they were typed.
///
/// # Errors
/// The exit code, after the help, the version or the mistake was printed.
pub(super) fn parse(line: &[String]) -> Result<(Vltava, Vec<String>), ExitCode> {
    let tree = Vltava::command();
    let (matches, words) = match Call::find(&tree, line) {
        Some(call) => {
            let matches = call.matches(&tree).inspect_err(|code| {
                if *code != ExitCode::SUCCESS && call.path == ["consume"] {
                    consume::report_invalid_options();
                }
            });
            (matches?, call.words)
        }
        None => {
            let root = tree.clone().override_help(help::overview(&tree));
            let words = help_as_option(line.get(1..).unwrap_or_default());
            let matches = root.try_get_matches_from(["vltava".to_owned()].into_iter().chain(words));
            (matches.map_err(|error| report(&with_best_suggestion(&tree, error)))?, Vec::new())
        }
    };

    args::apply_common(&matches);
    let command = Vltava::from_arg_matches(&matches).map_err(|error| report(&error))?;
    Ok((command, words))
}

/// clap lists every similar name, with the best last, and looks only at one level of the tree.
fn with_best_suggestion(tree: &Command, mut error: clap::Error) -> clap::Error {
    let Some(typed) = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string) else {
        return error;
    };
    let script = format!("{}.sh", typed.trim_end_matches(".sh"));
    let is_meant = |tool| args::script_name(tool) == Some(&script) || tool.get_name() == typed;
    let nested = tree::tools(tree).into_iter().find(|(_, tool)| is_meant(*tool));
    let best = match (nested, error.get(ContextKind::SuggestedSubcommand)) {
        (Some((path, _)), _) => Some(path.join(" ")),
        (None, Some(ContextValue::Strings(similar))) => similar.last().cloned(),
        _ => None,
    };

    if let Some(best) = best {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::String(best));
    }
    error
}

fn report(error: &clap::Error) -> ExitCode {
    if error.kind() == ErrorKind::DisplayVersion { print(&version()) } else { args::report(error) }
}

/// Puts `tool` at `path` below `command`.
fn replace(command: Command, path: &[&str], tool: Command) -> Command {
    let Some((name, rest)) = path.split_first() else { return tool };
    command.mut_subcommand(name, |inner| replace(inner, rest, tool))
}

/// `help balance plan` as `balance plan --help`. clap's `help` rejects an action that is an argument.
fn help_as_option(words: &[String]) -> Vec<String> {
    match words.split_first() {
        Some((first, rest)) if ["help", "--help", "-h"].contains(&first.as_str()) => {
            let names = rest.iter().take_while(|word| !word.starts_with('-') && *word != "help");
            names.cloned().chain(["--help".to_owned()]).collect()
        }
        _ => words.to_vec(),
    }
}

/// `topics list` as `topic list`. Kafka's tools ignore such a word beside an action like `--list`,
/// and fail without one, so no line that works changes its meaning.
fn singular(words: &[String]) -> Option<Vec<String>> {
    let [noun, verb, rest @ ..] = words else { return None };
    let (_, short) = PLURALS.iter().find(|(plural, _)| plural == noun)?;

    let is_action = |word: &String| {
        let name = word.trim_start_matches('-').split('=').next().unwrap_or_default();
        let is_short_option = name.len() == 1 && !word.starts_with("--");
        let is_option = word.starts_with('-') && !name.is_empty() && !is_short_option;
        word.starts_with('@') || is_option && VERBS.iter().any(|verb| verb.starts_with(name))
    };
    let is_short_form = VERBS.contains(&verb.as_str()) && !rest.iter().any(is_action);
    is_short_form.then(|| [&[(*short).to_owned()], &words[1..]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_plural_with_a_verb_is_the_short_form_unless_kafkas_tool_would_run() {
        assert_eq!(singular(&split("topics create t -r 3")), Some(split("topic create t -r 3")));
        for line in
            ["topics --list", "topics delete --describe", "acls remove -li", "topics list @f"]
        {
            assert_eq!(singular(&split(line)), None, "{line}");
        }
    }

    #[test]
    fn a_tool_is_found_by_its_words_or_its_script() {
        let tree = Vltava::command();
        for (line, expected) in [
            ("bin/kafka-storage.sh info", Some("storage | info")),
            ("kafka-server-start -daemon f", Some("server start | -daemon f")),
            ("kafka-topics.sh help", Some("topics | help")),
            ("vltava-0.7.0 acl list bob", Some("acl list | bob")),
            ("vltava kafka-topics.sh --list", Some("topics | --list")),
            ("vltava users list", Some("user | list")),
            ("vltava help balance plan", Some("balance | plan --help")),
            ("vltava help topic delete -- x", Some("topic | delete --help")),
            ("vltava", None),
            ("vltava acl", None),
            ("kafka-mirror-maker.sh --list", None),
        ] {
            let call = Call::find(&tree, &split(line));
            let found =
                call.map(|call| format!("{} | {}", call.path.join(" "), call.words.join(" ")));
            assert_eq!(found.as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn a_mistyped_command_gets_one_suggestion() {
        let tree = Vltava::command();
        for (typed, best) in [
            ("topcs", "topics"),
            ("start", "server start"),
            ("kafka-topics", "topics"),
            ("kafka-server-start.sh", "server start"),
        ] {
            let error = tree.clone().try_get_matches_from(["vltava", typed]).unwrap_err();
            let text = with_best_suggestion(&tree, error).to_string();
            assert!(text.contains(&format!("a similar subcommand exists: '{best}'")), "{text}");
        }
    }

    #[test]
    fn every_tool_has_help() {
        let tree = Vltava::command();
        for (path, tool) in tree::tools(&tree) {
            let (tool, words) = args::prepare(tool.clone(), &split("--help")).unwrap();
            let line = ["vltava"].into_iter().chain(path.iter().copied()).map(str::to_owned);
            let parsed = replace(tree.clone(), &path, tool).try_get_matches_from(line.chain(words));
            assert_eq!(parsed.unwrap_err().kind(), ErrorKind::DisplayHelp, "{path:?}");
        }
    }
}
