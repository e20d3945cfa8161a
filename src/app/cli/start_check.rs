//! What is checked of a configuration and its directories before anything starts, shared by the
//! tools that take a server's file.

use std::{io, path::Path};

use super::format::voters_before;
use crate::{
    base::ports::Fs,
    config::{
        ServerConfig,
        meta_properties::{Ensemble, IdentityError, META_PROPERTIES, META_PROPERTIES_BYTES_MAX},
    },
    node::identity::holds_stray_metadata,
    os::OsFs,
    preflight::{self, shell::quoted},
    record::bootstrap::DynamicVoter,
    takeover,
};

/// The bytes of a small file, `None` if there is none.
fn read_if_there(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match OsFs.read(path, META_PROPERTIES_BYTES_MAX) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Looks at the directories of `config`.
pub(super) fn ensemble(config: &ServerConfig) -> Ensemble {
    Ensemble::read(config.all_directories(), &config.metadata_log_dir, read_if_there)
}

/// Checks the keystores, keytabs and other things that the start needs first.
///
/// # Errors
/// Each problem, one a line.
pub(super) fn check_files(config: &ServerConfig) -> Result<(), String> {
    let problems = preflight::files(config);
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}

/// Checks that the directories of `config`, which stands in `file`, are formatted for this node.
///
/// # Errors
/// What is wrong, with the command that would mend it where there is one.
pub(super) fn check_directories(config: &ServerConfig, file: &Path) -> Result<(), String> {
    if let Ok(Some(ledger)) = takeover::swap::ledger(&OsFs, &config.metadata_log_dir)
        && !ledger.is_done()
    {
        let (command, file) = (ledger.way.command(), quoted(&file.display().to_string()));
        return Err(format!(
            "a takeover was interrupted on this node; complete it: vltava takeover {command} -c \
             {file}"
        ));
    }
    takeover::has_metadata(&OsFs, config).map_err(|e| e.to_string())?;
    let ensemble = ensemble(config);
    let has_log = |dir: &Path| holds_stray_metadata(&OsFs, config, dir);
    let error = match ensemble.identity(config.node_id, has_log) {
        Ok(_) => return Ok(()),
        Err(e) => e,
    };
    let hint = match &error {
        IdentityError::NothingFormatted(_) if is_dynamic_controller(config) => {
            dynamic_quorum_hint(config, file)
        }
        IdentityError::NothingFormatted(_) => {
            let id = format!("$({} random-uuid)", storage_tool());
            let note = "(in a multi-node cluster, use the same id on every node)";
            format!("\nformat first: {} {note}", command(config, file, &id, ""))
        }
        IdentityError::PartlyFormatted(_) => {
            let id = quoted(ensemble.cluster_id().unwrap_or("CLUSTER_ID"));
            let rest = command(config, file, &id, " -g");
            format!(
                "\nif a disk is not mounted, mount it: formatting abandons its replicas\nformat \
                 the rest: {rest}"
            )
        }
        IdentityError::Damaged(dir, _) => {
            let path = dir.join(META_PROPERTIES);
            let id = ensemble.cluster_id().map_or_else(|| "CLUSTER_ID".to_owned(), quoted);
            format!(
                "\nrestore the file from a backup, or remove it and format the directory again, \
                 which keeps its partitions: rm {} && {}",
                quoted(&path.display().to_string()),
                command(config, file, &id, " -g")
            )
        }
        IdentityError::Mismatch(_) if ensemble.formatted().any(|(_, meta)| meta.version == 0) => {
            let file = quoted(&file.display().to_string());
            format!("\ntake over the cluster: vltava takeover plan -c {file} --zookeeper HOST:PORT")
        }
        IdentityError::Mismatch(_)
            if ensemble.dirs.keys().any(|dir| *dir != ensemble.metadata_dir && has_log(dir)) =>
        {
            "\nthe metadata directory is the first of log.dirs unless metadata.log.dir is set: \
             list a new disk last, or set metadata.log.dir"
                .to_owned()
        }
        IdentityError::Mismatch(_) | IdentityError::MetadataDirFailed(..) => String::new(),
    };
    Err(format!("{error}{hint}"))
}

fn is_dynamic_controller(config: &ServerConfig) -> bool {
    config.voters.is_empty() && config.roles.controller
}

/// Both ways to format a controller of a dynamic quorum. Nothing on an empty disk shows which one
/// applies, and `-s` in an existing cluster would create a separate quorum.
fn dynamic_quorum_hint(config: &ServerConfig, file: &Path) -> String {
    let new_id = format!("$({} random-uuid)", storage_tool());
    format!(
        "\nfor the first controller of a new cluster, format first: {}\nto join an existing \
         cluster, or after replacing a disk, use that cluster's id instead: {}",
        format_command(file, &new_id, " -s"),
        command(config, file, "CLUSTER_ID", "")
    )
}

/// How to format a controller of a dynamic quorum that exists. It repeats the first formatting, so
/// that a founding voter keeps its directory id, and no other node founds a separate quorum.
fn quorum_flag(config: &ServerConfig) -> String {
    let entry = |DynamicVoter { id, host, port, directory, .. }: &DynamicVoter| {
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        format!("{}@{host}:{port}:{directory}", id.0)
    };
    match &voters_before(config).unwrap_or_default()[..] {
        [] => " --no-initial-controllers".to_owned(),
        [only] if only.id == config.node_id => " -s".to_owned(),
        all => {
            let list: Vec<_> = all.iter().map(entry).collect();
            format!(" --initial-controllers {}", quoted(&list.join(",")))
        }
    }
}

fn command(config: &ServerConfig, file: &Path, cluster_id: &str, flags: &str) -> String {
    let quorum = if is_dynamic_controller(config) { quorum_flag(config) } else { String::new() };
    format_command(file, cluster_id, &format!("{flags}{quorum}"))
}

fn format_command(file: &Path, cluster_id: &str, flags: &str) -> String {
    let file = quoted(&file.display().to_string());
    // The reader of a service's log is another user, whose files the node could not write.
    let user = std::env::var("USER").ok().filter(|_| std::env::var_os("NOTIFY_SOCKET").is_some());
    let sudo = user.map(|user| format!("sudo -u {} ", quoted(&user))).unwrap_or_default();
    format!("{sudo}{} format -t {cluster_id} -c {file}{flags}", storage_tool())
}

/// The storage tool as the reader can call it, who called this process.
fn storage_tool() -> String {
    let called = std::env::args_os().next().unwrap_or_default();
    storage_tool_beside(&called.to_string_lossy())
}

/// The tool that is to `called` as `kafka-storage.sh` is to `kafka-server-start.sh`, or
/// `vltava storage` to `vltava`.
fn storage_tool_beside(called: &str) -> String {
    let (dir, name) = called.split_at(called.rfind('/').map_or(0, |at| at + 1));
    match super::line::is_script(name) {
        true if name.ends_with(".sh") => quoted(&format!("{dir}kafka-storage.sh")),
        true => quoted(&format!("{dir}kafka-storage")),
        false => format!("{} storage", quoted(called)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_storage_tool_is_called_as_the_reader_called_this_one() {
        for (called, tool) in [
            ("bin/kafka-server-start.sh", "bin/kafka-storage.sh"),
            ("/opt/my kafka/bin/kafka-server-start.sh", "'/opt/my kafka/bin/kafka-storage.sh'"),
            ("kafka-server-start", "kafka-storage"),
            ("./vltava", "./vltava storage"),
            ("vltava-0.1", "vltava-0.1 storage"),
        ] {
            assert_eq!(storage_tool_beside(called), tool);
        }
    }
}
