//! `vltava completions`. clap writes a script for the options, and its hook queries the binary for
//! the names that only a cluster knows.

use std::process::ExitCode;

use clap::{Command, CommandFactory as _, Parser, ValueEnum};
use clap_complete::Shell;

use super::{line::Call, manual, print, tree::Vltava};
use crate::tools::complete;

/// The first argument by which the scripts call [`names`].
pub(super) const HOOK: &str = "__complete";

/// Always `vltava`: a script's name may be that of Kafka's own tool, which would run the line.
const BASH_HOOK: &str = r#"() {
    local names program=vltava
    [[ ${1##*/} == vltava ]] && program=${1/#\~/$HOME}
    if names=$("$program" __complete "${COMP_WORDS[@]:0:COMP_CWORD+1}" 2>/dev/null </dev/null); then
        COMPREPLY=()
        [[ -n $names ]] && mapfile -t COMPREPLY <<< "$names"
        compopt +o default +o bashdefault 2>/dev/null
        return 0
    fi
"#;
const ZSH_HOOK: &str = r#"() {
    local names
    if names=$(vltava __complete "${(@)words[1,CURRENT]}" 2>/dev/null </dev/null); then
        compadd -- ${(f)names}
        return
    fi
"#;
const FISH_CALL: &str = "vltava __complete (commandline -opc) (commandline -ct) 2>/dev/null";

/// Print shell completions, for example: source <(vltava completions bash)
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    /// The shell.
    shell: ShellName,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ShellName {
    Bash,
    Zsh,
    Fish,
}

/// Prints what a shell needs to complete the options of all tools, for `source`.
pub(super) fn run(Arguments { shell }: Arguments) -> ExitCode {
    let scripts = manual::programs().into_iter().map(|command| script(shell, command));
    print(&scripts.collect::<String>())
}

fn script(shell: ShellName, mut command: Command) -> String {
    let name = &command.get_name().to_owned();
    let mut generate = |shell: Shell, name: &str| {
        let mut out = Vec::new();
        clap_complete::generate(shell, &mut command, name, &mut out);
        String::from_utf8_lossy(&out).into_owned()
    };

    match shell {
        ShellName::Bash => {
            // clap_complete encodes a hyphen of the program's name in two different ways, so that no
            // subcommand ever matches. Only the line that registers the function needs the real name.
            let plain = name.replace('-', "_");
            generate(Shell::Bash, &plain)
                .replace(&format!("default {plain}\n"), &format!("default {name}\n"))
                .replacen("() {\n", BASH_HOOK, 1)
        }
        ShellName::Zsh => generate(Shell::Zsh, name).replacen("() {\n", ZSH_HOOK, 1),
        ShellName::Fish => {
            let hook =
                format!("complete -c {name} -f -n '{FISH_CALL} >/dev/null' -a '({FISH_CALL})'");
            format!("{}{hook}\n", generate(Shell::Fish, name))
        }
    }
}

/// Prints the names that complete the last word of `line`. Fails if that word is no name.
pub(super) fn names(line: &[String]) -> ExitCode {
    let tree = Vltava::command();
    let names =
        Call::find(&tree, line).and_then(|call| complete::names(call.tool.clone(), &call.words));
    names.map_or(ExitCode::FAILURE, |names| print(&names.join("\n")))
}
