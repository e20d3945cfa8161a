//! Rewrites the spellings that Kafka's parsers (jopt-simple, argparse4j) accept into clap's.
//! clap has no setting for a long option with one dash, or for a value that a flag ignores.

use clap::{Arg, ArgAction, Command};

use crate::{
    data::{e2e_latency, serdes},
    leader_election,
};

/// The tools that Kafka builds on argparse4j. It accepts unambiguous prefixes of options and
/// subcommands, and the last of a repeated option applies.
const ARGPARSE4J: [&str; 9] = [
    "connect-internal-topics",
    "cluster",
    "features",
    "metadata-quorum",
    "producer-perf-test",
    "storage",
    "transactions",
    "verifiable-consumer",
    "verifiable-producer",
];

/// Applies the rules for abbreviations and repetitions. A flag may be repeated in every tool.
pub(super) fn lenient(command: Command) -> Command {
    if ARGPARSE4J.contains(&command.get_name()) {
        return command.infer_long_args(true).infer_subcommands(true).args_override_self(true);
    }
    command.mut_args(|arg| {
        let id = arg.get_id().clone();
        if matches!(arg.get_action(), ArgAction::SetTrue) { arg.overrides_with(id) } else { arg }
    })
}

/// Rewrites the forms that only some tools have.
pub(super) fn rewrite_for_tool(tool: &Command, words: &[String]) -> Result<Vec<String>, String> {
    Ok(match tool.get_name() {
        "e2e-latency" => e2e_latency::named(words)?,
        "leader-election" => leader_election::renamed(words),
        "avro-console-producer" => serdes::producer_words("AvroMessageReader", words),
        "protobuf-console-producer" => serdes::producer_words("ProtobufMessageReader", words),
        "json-schema-console-producer" => serdes::producer_words("JsonSchemaMessageReader", words),
        "avro-console-consumer" | "protobuf-console-consumer" | "json-schema-console-consumer" => {
            serdes::consumer_words(words)
        }
        _ => words.to_vec(),
    })
}

/// A command line in clap's spelling.
#[derive(Debug, Default)]
pub(super) struct Rewritten {
    pub(super) words: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// Rewrites `-topic` as `--topic`, `--flag=true` as `--flag`, and `--group -g` as `--group=-g`.
pub(super) fn rewrite(command: &Command, words: Vec<String>) -> Rewritten {
    let mut built = command.clone();
    built.build();
    let (mut scope, mut out) = (&built, Rewritten::default());
    let mut words = words.into_iter().peekable();
    while let Some(word) = words.next() {
        if word == "--" {
            out.words.extend(std::iter::once(word).chain(words));
            break;
        }
        let Some((arg, long, value)) = option(scope, &word) else {
            scope = subcommand(scope, &word).unwrap_or(scope);
            out.words.push(word);
            continue;
        };
        let range = arg.get_num_args().unwrap_or_default();
        let long = if range.takes_values() {
            let needs_one = range.min_values() == 1 && range.max_values() == 1;
            // A known option is not taken as the value: the value was more likely forgotten.
            let is_value = |next: &String| needs_one && !is_exact_option(scope, next);
            match value.map(str::to_owned).or_else(|| words.next_if(is_value)) {
                Some(value) => format!("--{long}={value}"),
                None => format!("--{long}"),
            }
        } else {
            match value {
                None => format!("--{long}"),
                Some(value) if value.eq_ignore_ascii_case("true") => format!("--{long}"),
                Some(value) if ignores_flag_values(command) => {
                    let warning = format!("--{long} takes no value: it is set, ignoring {value}");
                    out.warnings.push(warning);
                    format!("--{long}")
                }
                Some(value) => format!("--{long}={value}"),
            }
        };
        out.words.push(long);
    }
    out
}

/// Whether `word` is an option whose value is the next word.
pub(super) fn awaits_value(command: &Command, word: &str) -> bool {
    let takes_one =
        |(arg, _, value): (&Arg, _, Option<_>)| value.is_none() && arg.get_action().takes_values();
    option(command, word).is_some_and(takes_one)
        || command.get_subcommands().any(|inner| awaits_value(inner, word))
}

/// jopt-simple sets a flag whatever follows its `=`.
fn ignores_flag_values(command: &Command) -> bool {
    super::is_kafkas(command) && !ARGPARSE4J.contains(&command.get_name())
}

/// The long option that `word` spells, its name as written, and the value after `=`.
fn option<'c, 'w>(
    command: &'c Command,
    word: &'w str,
) -> Option<(&'c Arg, &'w str, Option<&'w str>)> {
    let rest = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    let (name, value) = rest.split_once('=').map_or((rest, None), |(n, v)| (n, Some(v)));
    let named = |matches: &dyn Fn(&str) -> bool| -> Vec<&'c Arg> {
        command.get_arguments().filter(|arg| longs(arg).any(matches)).collect()
    };
    if let [exact] = named(&|long| long == name)[..] {
        return Some((exact, name, value));
    }
    let starts_short = |arg: &Arg| arg.get_short().is_some_and(|short| name.starts_with(short));
    let is_short = !word.starts_with("--") && command.get_arguments().any(starts_short);
    // Kafka's tools have no `-b`, and take `-bootstrap` for an abbreviation.
    if name.is_empty() || is_short && !(name.starts_with('b') && name.len() > 1) {
        return None;
    }
    // clap decides whether this tool accepts abbreviations.
    match named(&|long| long.starts_with(name))[..] {
        [only] => Some((only, name, value)),
        _ => None,
    }
}

fn longs(arg: &Arg) -> impl Iterator<Item = &str> {
    arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default())
}

fn is_exact_option(command: &Command, word: &str) -> bool {
    let is_short = |arg: &Arg| arg.get_short().is_some_and(|short| word == format!("-{short}"));
    option(command, word).is_some_and(|(arg, name, _)| longs(arg).any(|long| long == name))
        || command.get_arguments().any(is_short)
}

fn subcommand<'c>(command: &'c Command, word: &str) -> Option<&'c Command> {
    let mut begun = command.get_subcommands().filter(|c| c.get_name().starts_with(word));
    command.find_subcommand(word).or_else(|| begun.next().filter(|_| begun.next().is_none()))
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

    use super::*;

    #[derive(Debug, Parser, PartialEq)]
    struct Tool {
        #[arg(long)]
        topic: Option<String>,
        #[arg(long)]
        list: bool,
        #[arg(long, num_args = 0..=1, default_missing_value = "all")]
        state: Option<String>,
        #[command(subcommand)]
        action: Option<Action>,
    }

    #[derive(Debug, Subcommand, PartialEq)]
    enum Action {
        Format {
            #[arg(short, long)]
            config: String,
        },
    }

    fn parse(name: &'static str, line: &str) -> Option<Tool> {
        let command = lenient(match name.strip_prefix("kafka-") {
            Some(tool) => Tool::command().name(tool).alias(name),
            None => Tool::command().name(name),
        });
        let words = rewrite(&command, line.split(' ').map(str::to_owned).collect()).words;
        let matches = command.try_get_matches_from([name.to_owned()].into_iter().chain(words));
        Tool::from_arg_matches(&matches.ok()?).ok()
    }

    #[test]
    fn spellings_of_kafkas_parsers_are_equivalent() {
        for (tool, line, plain) in [
            ("kafka-topics", "-topic t -list", "--topic t --list"),
            ("kafka-topics", "-topic=a=b", "--topic a=b"),
            ("kafka-topics", "--list --list", "--list"),
            ("kafka-topics", "--list=TRUE", "--list"),
            ("kafka-topics", "--list=false", "--list"),
            ("kafka-topics", "--topic -t1", "--topic=-t1"),
            ("kafka-topics", "-state -list", "--list --state all"),
            ("kafka-storage", "--top a --topic b", "--topic b"),
            ("kafka-storage", "form -config f", "format --config f"),
            ("kafka-storage", "format -cf", "format --config f"),
        ] {
            assert_eq!(parse(tool, line), Some(parse(tool, plain).unwrap()), "{line}");
        }
    }

    #[test]
    fn mistakes_stay_mistakes() {
        for (tool, line) in [
            ("kafka-topics", "--topic --list"),
            ("kafka-topics", "-topics t"),
            ("kafka-topics", "--topic a --topic b"),
            ("kafka-console-consumer", "-top t"),
            ("kafka-storage", "--list=false"),
            ("mirror", "--list=false"),
        ] {
            assert_eq!(parse(tool, line), None, "{line}");
        }
    }
}
