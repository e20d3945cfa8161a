//! What a command line that names no command may have meant.

use super::{commands, help};
use crate::tools::args::closest;

const VERBS: [&str; 8] =
    ["list", "describe", "create", "alter", "delete", "reset", "add", "remove"];
/// Each plural with its short form.
const PLURALS: [(&str, &str); 4] =
    [("topics", "topic"), ("groups", "group"), ("users", "user"), ("acls", "acl")];

/// `topics list` as `topic list`. Kafka's tools ignore such a word beside an action like `--list`,
/// and fail without one, so no line that works changes its meaning.
pub(super) fn singular(words: &[String]) -> Option<Vec<String>> {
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

/// The error for `words`, which begin with no command.
pub(super) fn explain(words: &[String]) -> String {
    let first = words.first().map_or("", String::as_str);
    let second = words.get(1).map_or("", String::as_str);
    let family: Vec<_> = commands()
        .filter_map(|command| command.words.strip_prefix(first)?.strip_prefix(' '))
        .collect();

    if family.is_empty() {
        let hint = meant(first).map(|words| format!("Did you mean vltava {words}?\n"));
        let hint = hint.unwrap_or_default();
        return format!("unknown command: {first}\n{hint}vltava --help lists the commands.");
    }

    let mut lines = vec![format!("unknown or incomplete command: {first} {second}").trim().into()];
    lines.extend(
        closest(second, family.clone()).map(|v| format!("Did you mean vltava {first} {v}?")),
    );
    for verb in family {
        let words = format!("{first} {verb}");
        lines.push(format!("  vltava {words:16}{}", help::summary(&words)));
    }

    let plural = format!("{first}s");
    if commands().any(|command| command.words == plural) {
        lines.push(format!("Kafka's tool is vltava {plural}, as in: vltava {plural} --help"));
    }
    lines.join("\n")
}

fn meant(typed: &str) -> Option<&'static str> {
    let firsts = commands().filter_map(|command| command.words.split(' ').next());
    let by_script = || commands().find(|command| command.is_script(typed));
    let by_verb = || commands().find(|command| command.words.split(' ').nth(1) == Some(typed));
    by_script()
        .map(|c| c.words)
        .or_else(|| closest(typed, firsts))
        .or_else(|| Some(by_verb()?.words))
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
    fn a_typo_gets_a_suggestion() {
        for (line, part) in [
            ("topci list", "vltava topic?"),
            ("docter", "vltava doctor?"),
            ("kafka-topics.sh", "vltava topics?"),
            ("acl lsit", "vltava acl list?"),
            ("config --describe", "Kafka's tool is vltava configs"),
        ] {
            assert!(explain(&split(line)).contains(part), "{line}");
        }
        assert!(!explain(&split("zzz")).contains("Did you mean"));
    }
}
