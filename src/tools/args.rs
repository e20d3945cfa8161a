//! Arguments in the manner of Kafka's tools: `@file` stands for the lines of a file, mistakes print
//! the reason and the usage on standard error and give 1, `--help` gives 0.

mod defaults;
mod format;
mod spelling;

use std::{path::Path, process::ExitCode};

use clap::{
    Arg, ArgAction, ArgMatches, Command, Parser,
    error::{ContextKind, ContextValue, ErrorKind},
};
use serde::de::DeserializeOwned;

pub use self::{defaults::extend, format::json_flag};
use crate::output;
use vltava_client::files::FILE_BYTES_MAX;
pub use vltava_client::files::{environment, read_lossy, read_properties, read_text};

/// The version of Kafka whose tools these stand for: scripts read it from `--version`.
pub const KAFKA_VERSION: &str = "4.4.0";

/// Options of older versions, which guides still have, and what to write now.
const GONE: &[(&str, &str)] = &[
    (
        "--zookeeper",
        "ZooKeeper is not used; specify a broker, as in --bootstrap-server localhost:9092",
    ),
    ("--zk-tls-config-file", "ZooKeeper is not used; omit the option"),
    ("--broker-list", "use --bootstrap-server HOST:PORT"),
    ("--whitelist", "use --include PATTERN"),
    ("--new-consumer", "the new consumer is always used; omit the option"),
    ("--admin.config", "use --command-config FILE"),
    ("--max-wait-ms", "omit the option"),
];

/// Longest file of partitions, in bytes.
const JSON_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The id under which words are kept that belong to no option.
const STRAY: &str = "stray words";

/// The name of the script that also runs `tool`, which is its alias.
pub fn script_name(tool: &Command) -> Option<&str> {
    tool.get_all_aliases().next()
}

/// Whether `tool` stands for one of Kafka's Java tools. The server scripts are not among them.
pub fn is_kafkas(tool: &Command) -> bool {
    script_name(tool)
        .is_some_and(|name| name.starts_with("kafka-") && !name.starts_with("kafka-server-"))
}

/// Makes a tool and its arguments ready for clap: expands `@file`, rewrites Kafka's spellings, and
/// adds the default cluster.
///
/// # Errors
/// A file of arguments or a profile cannot be read, or the arguments contradict the tool.
pub fn prepare(tool: Command, words: &[String]) -> Result<(Command, Vec<String>), String> {
    let tool = spelling::lenient(as_kafkas(tool));
    let words = expand(&tool, &spelling::rewrite_for_tool(&tool, words)?)?;

    let spelling::Rewritten { mut words, warnings } = spelling::rewrite(&tool, words);
    warnings.iter().for_each(|warning| output::note(warning));
    defaults::fill_in(&tool, &mut words)?;
    Ok((tool, words))
}

/// Acts on the arguments that no tool reads itself: selects the output format, and warns of strays.
pub fn apply_common(matches: &ArgMatches) {
    format::select(matches);

    let strays = levels(matches).filter_map(|level| level.try_get_many::<String>(STRAY).ok()?);
    for word in strays.flatten() {
        output::note(&format!("ignoring unexpected argument {word}"));
    }
}

/// The matches of a command and of the subcommands that were chosen.
fn levels(matches: &ArgMatches) -> impl Iterator<Item = &ArgMatches> {
    std::iter::successors(Some(matches), |level| Some(level.subcommand()?.1))
}

/// Prints clap's help or error, and returns the exit code. clap's own would be 2 for an error.
pub fn report(error: &clap::Error) -> ExitCode {
    if !error.use_stderr() {
        return output::print(&error.to_string());
    }
    output::fail(gone(error).unwrap_or_else(|| error.to_string()).trim_end())
}

/// Parses the arguments of another process, without reading files or printing.
pub fn parse_quietly<T: Parser>(words: &[String]) -> Option<T> {
    let tool = spelling::lenient(T::command()).no_binary_name(true);
    let words = spelling::rewrite(&tool, words.to_vec()).words;
    T::from_arg_matches(&tool.try_get_matches_from(words).ok()?).ok()
}

/// Tries how a tool judges its options: lines of them that fit together, and others with a part of what is
/// reported for them. `always` precedes each.
#[cfg(test)]
pub(super) fn judge<T: Parser>(
    check: impl Fn(&T) -> Result<(), String>,
    always: &str,
    good: &[&str],
    bad: &[(&str, &str)],
) {
    let judged = |line: &str| {
        let words = ["tool", always, line].into_iter().flat_map(str::split_whitespace);
        T::try_parse_from(words).map_err(|e| e.to_string()).and_then(|read| check(&read))
    };
    for line in good {
        assert_eq!(judged(line), Ok(()), "{line}");
    }
    for (line, why) in bad {
        let error = judged(line).expect_err(line);
        assert!(error.contains(why), "{line}: {error}");
    }
}

/// The command of a tool of Kafka's, with what all of those have: their version; and, where there are
/// no subcommands, words that belong to no option do no harm.
fn as_kafkas(command: Command) -> Command {
    if !is_kafkas(&command) {
        return command;
    }
    let takes_words = command.has_subcommands() || command.get_positionals().next().is_some();
    let stray = Arg::new(STRAY).num_args(1..).action(ArgAction::Append).hide(true);
    let command = command.version(KAFKA_VERSION);
    if takes_words { command } else { command.arg(stray) }
}

/// What to write instead of an option that is no more, if that is the mistake.
fn gone(error: &clap::Error) -> Option<String> {
    let Some(ContextValue::String(given)) = error.get(ContextKind::InvalidArg) else { return None };
    let (option, fix) = GONE.iter().find(|(option, _)| option == given)?;
    (error.kind() == ErrorKind::UnknownArgument)
        .then(|| format!("{option} is no longer supported: {fix}"))
}

fn expand(command: &Command, args: &[String]) -> Result<Vec<String>, String> {
    let mut out: Vec<String> = Vec::new();
    for arg in args {
        // Of Kafka's tools only the storage tool reads such files; in the others `@x` is a value.
        let is_value = command.get_name() != "storage"
            && out.last().is_some_and(|option| spelling::awaits_value(command, option));
        let is_file = |path: &&str| !path.is_empty() && (!is_value || Path::new(path).is_file());
        match arg.strip_prefix('@').filter(is_file) {
            None => out.push(arg.clone()),
            Some(path) => {
                let text = read_text(Path::new(path), FILE_BYTES_MAX)?;
                out.extend(text.lines().map(str::to_owned));
            }
        }
    }
    Ok(out)
}

/// What a JSON file says that a person named.
///
/// # Errors
/// One line with the path, the place and what is wrong there.
pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, String> {
    let text = read_text(path, JSON_BYTES_MAX)?;
    serde_json::from_str(&text).map_err(|e| format!("{}: {e}", path.display()))
}

/// The name of the only flag that is set; none if there is none, or another.
pub(super) fn one_of(flags: &[(bool, &'static str)]) -> Option<&'static str> {
    let mut set = flags.iter().filter(|(given, _)| *given);
    set.next().filter(|_| set.next().is_none()).map(|(_, name)| *name)
}

/// The one of `known` that `typed` is most likely a typo of.
pub(crate) fn closest<'a>(
    typed: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let typed = typed.to_lowercase();
    let edits_max = (typed.chars().count() / 3).clamp(1, 3);

    let edits = |word: &str| strsim::osa_distance(&typed, &word.to_lowercase());
    let scored = known.into_iter().map(|word| (edits(word), word));
    scored.filter(|(edits, _)| *edits <= edits_max).min().map(|(_, word)| word)
}

/// `1,2,3`.
pub(super) fn joined(all: impl IntoIterator<Item = impl ToString>) -> String {
    all.into_iter().map(|one| one.to_string()).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches};

    use super::*;
    use crate::{base::ports::Fs, os::OsFs};

    #[test]
    fn an_option_of_an_old_version_is_met_with_the_new_one() {
        #[derive(Debug, Parser)]
        struct Tool {
            #[arg(long)]
            bootstrap_server: Option<String>,
        }
        let describe = |word: &str| gone(&Tool::try_parse_from(["tool", word]).unwrap_err());
        assert_eq!(
            describe("--broker-list=a:1").unwrap(),
            "--broker-list is no longer supported: use --bootstrap-server HOST:PORT"
        );
        assert!(describe("--whitelist").unwrap().contains("--include"));
        assert!(describe("--zookeeper").unwrap().contains("specify a broker"));
        assert_eq!(describe("--bootstrap-server"), None);
        assert_eq!(describe("--what"), None);
    }

    #[test]
    fn words_that_belong_to_no_option_do_no_harm() {
        #[derive(Debug, Parser)]
        #[command(alias = "kafka-tool.sh", no_binary_name = true)]
        struct Tool {
            #[arg(long)]
            topic: String,
            #[arg(long)]
            list: bool,
        }
        let read = |text: &str| {
            let words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
            let (tool, words) = prepare(Tool::command(), &words).unwrap();
            tool.try_get_matches_from(words).and_then(|matches| Tool::from_arg_matches(&matches))
        };
        let tool = read("--list a --topic a a").unwrap();
        assert!(tool.list && tool.topic == "a");
        assert!(read("--topic a --lists").is_err());
    }

    #[test]
    fn a_file_of_arguments_is_put_in_its_place() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("args");
        OsFs.write_atomic(&path, b"-t\nid with space\n").unwrap();
        let args = ["format".to_owned(), format!("@{}", path.display()), "-g".to_owned()];
        let tool = Command::new("kafka-tool").arg(Arg::new("group").long("group"));
        assert_eq!(expand(&tool, &args).unwrap(), ["format", "-t", "id with space", "-g"]);
        assert!(expand(&tool, &["@/no/such/file".to_owned()]).is_err());
        let value = ["--group", "@/no/such/file"].map(str::to_owned);
        assert_eq!(expand(&tool, &value).unwrap(), value);
    }
}
