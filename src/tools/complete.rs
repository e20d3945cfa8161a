//! Completes the names of topics, groups, users and profiles, which a static script cannot know.
//!
//! The shell passes the words up to the cursor. Of those, only the options that choose the cluster
//! take effect, so a command is never run by completing it.

use std::time::Duration;

use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _, Parser};

use crate::{
    admin::{self, AdminError},
    args,
    profile::{self, variable},
    short::{Connection, group, topic, user},
};

/// The shell waits meanwhile.
const TIMEOUT: Duration = Duration::from_secs(2);
const CLUSTER_OPTIONS: [&str; 3] = ["bootstrap-server", "command-config", "profile"];

#[derive(Debug, Parser)]
#[command(no_binary_name = true)]
struct Lookup {
    #[command(flatten)]
    connection: Connection,
}

impl Lookup {
    fn read(words: &[String]) -> Option<Self> {
        let (command, words) = args::prepare(args::extend(Self::command()), words).ok()?;
        Self::from_arg_matches(&command.try_get_matches_from(words).ok()?).ok()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Topic,
    Group,
    User,
    Profile,
}

/// A name that is being typed.
#[derive(Debug, PartialEq, Eq)]
struct Request<'a> {
    kind: Kind,
    /// Its beginning, which ends the last word.
    prefix: &'a str,
    /// The arguments for [`Lookup`].
    cluster: Vec<String>,
}

/// What the last of `words`, the arguments of `command`, could become. `None` if it is no name.
#[must_use]
pub fn names(mut command: Command, words: &[String]) -> Option<Vec<String>> {
    command.build();
    let joined = rejoin(words);
    let Request { kind, prefix, cluster } = read(&command, &joined)?;

    // The shell replaces only its own last word, and keeps a separator.
    let whole = joined.last()?;
    let replaced = words.last().filter(|word| !is_separator(word)).map_or(0, String::len);
    let option = &whole[..whole.len() - prefix.len()];
    let offer = |name: String| format!("{option}{name}").split_off(whole.len() - replaced);

    let known = look_up(kind, &cluster).unwrap_or_default().into_iter();
    Some(known.filter(|name| name.starts_with(prefix) && is_plain(name)).map(offer).collect())
}

/// Whoever can create a group chooses its id, and bash inserts it without quotes.
fn is_plain(name: &str) -> bool {
    !name.starts_with(['-', '@', '='])
        && name.chars().all(|c| c.is_alphanumeric() || "._-:@/+=,".contains(c))
}

fn is_separator(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c == ':' || c == '=')
}

/// Bash splits `--bootstrap-server=host:9092` into five words.
fn rejoin(words: &[String]) -> Vec<String> {
    let mut joined: Vec<String> = Vec::new();
    let mut is_open = false;
    for word in words {
        let is_value = |last: &str| word == ":" && last.starts_with('-') && !last.contains('=');
        match joined.last_mut() {
            Some(last) if is_open || (is_separator(word) && !is_value(last)) => last.push_str(word),
            _ => joined.push(word.clone()),
        }
        is_open = is_separator(word);
    }
    joined
}

fn find_option<'c>(command: &'c Command, word: &str) -> Option<&'c Arg> {
    command.get_arguments().find(|arg| {
        arg.get_long().is_some_and(|long| word.strip_prefix("--") == Some(long))
            || arg.get_short().is_some_and(|short| word == format!("-{short}"))
    })
}

fn read<'a>(command: &Command, words: &'a [String]) -> Option<Request<'a>> {
    let (current, before) = words.split_last()?;
    let mut scope = command;
    let mut positionals = 0;
    let mut cluster = Vec::new();
    let mut awaiting: Option<&Arg> = None;

    for word in before {
        if let Some(arg) = awaiting.take() {
            cluster.extend(cluster_option(arg, word));
        } else if let Some((name, value)) = word.split_once('=').filter(|_| word.starts_with('-')) {
            cluster.extend(find_option(scope, name).and_then(|arg| cluster_option(arg, value)));
        } else if word.starts_with('-') {
            let needs_value = |arg: &&Arg| arg.get_num_args().is_some_and(|n| n.min_values() > 0);
            awaiting = find_option(scope, word).filter(needs_value);
        } else if let Some(inner) = scope.find_subcommand(word) {
            scope = inner;
        } else {
            positionals += 1;
        }
    }

    let (arg, prefix) = match (awaiting, current.split_once('=')) {
        (Some(arg), _) => (arg, current.as_str()),
        (None, Some((name, value))) if name.starts_with('-') => (find_option(scope, name)?, value),
        _ if current.starts_with('-') || scope.has_subcommands() => return None,
        _ => (scope.get_positionals().nth(positionals)?, current.as_str()),
    };
    let kind = match arg.get_id().as_str() {
        "topic" => Kind::Topic,
        "group" => Kind::Group,
        "user" => Kind::User,
        "profile" => Kind::Profile,
        "name" if command.get_name() == "profile" => Kind::Profile,
        _ => return None,
    };
    Some(Request { kind, prefix, cluster })
}

/// Does the little of the shell's expansion that an address or a path usually needs.
fn cluster_option(arg: &Arg, value: &str) -> Option<String> {
    let long = arg.get_long().filter(|long| CLUSTER_OPTIONS.contains(long))?;
    let value = value.trim_matches(['"', '\'']);

    let in_home = || Some(format!("{}/{}", variable("HOME")?, value.strip_prefix("~/")?));
    let of_variable = || variable(value.strip_prefix('$')?.trim_matches(['{', '}']));
    let expanded = in_home().or_else(of_variable);
    Some(format!("--{long}={}", expanded.as_deref().unwrap_or(value)))
}

fn look_up(kind: Kind, cluster: &[String]) -> Option<Vec<String>> {
    let names = async {
        let connect = || {
            let lookup = Lookup::read(cluster).ok_or_else(|| AdminError::usage("no cluster"))?;
            Ok::<_, AdminError>(lookup.connection.admin()?.silent())
        };
        match kind {
            Kind::Topic => topic::names(&mut connect()?).await,
            Kind::Group => group::names(&mut connect()?).await,
            Kind::User => user::names(&mut connect()?).await,
            Kind::Profile => profile::names().map_err(AdminError::Usage),
        }
    };
    admin::run(async { Ok(tokio::time::timeout(TIMEOUT, Box::pin(names)).await) }).ok()?.ok()?.ok()
}
