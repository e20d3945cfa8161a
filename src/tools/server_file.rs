//! A server's configuration as a command is given it: a file under the environment and `--override`.

use std::path::Path;

use vltava_client::files::host_sources;

use super::args::read_lossy;
use crate::config::{ServerConfig, Sources, Warning, load::Problems};

/// Longest configuration file, in bytes.
pub const CONFIG_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Loads the file at `path` under the environment and `overrides`, with its warnings.
///
/// # Errors
/// All mistakes, one a line.
pub fn load(path: &Path, overrides: Vec<String>) -> Result<(ServerConfig, Vec<Warning>), String> {
    load_with(path, overrides, ServerConfig::load)
}

/// Loads the file at `path` by [`ServerConfig::load_for_storage`].
///
/// # Errors
/// All mistakes, one a line.
pub fn load_for_storage(path: &Path) -> Result<ServerConfig, String> {
    load_with(path, Vec::new(), ServerConfig::load_for_storage)
}

/// Calls `load` with the file at `path` under the environment and `overrides`.
///
/// # Errors
/// All mistakes, one a line.
pub fn load_with<T>(
    path: &Path,
    overrides: Vec<String>,
    load: fn(&Sources<'_>) -> Result<T, Problems>,
) -> Result<T, String> {
    let text = read_lossy(path, CONFIG_BYTES_MAX)?;
    let name = path.display().to_string();
    let sources = Sources { path: &name, text: &text, overrides, ..host_sources() };
    load(&sources).map_err(|problems| problems.to_string())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn users_stand_in_a_file_of_their_own() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let text = "process.roles=broker,controller\nnode.id=1\nlog.dirs=/d\n\
                    listeners=SASL_PLAINTEXT://:9092,CONTROLLER://:9093\n\
                    controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@h:9093\n\
                    inter.broker.listener.name=SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
                    sasl.mechanism.inter.broker.protocol=PLAIN\n\
                    listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,\
                    CONTROLLER:PLAINTEXT\n";
        fs::write(at("server.properties"), text).unwrap();
        load_for_storage(&at("server.properties")).unwrap();
        let jaas = "KafkaServer {\r\n  org.apache.kafka.common.security.plain.PlainLoginModule \
                    required\r\n  username=\"a\" password=\"b\" user_a=\"b\";\r\n};\r\n";
        fs::write(at("jaas.conf"), jaas).unwrap();
        let load = |file: &str| {
            let given = format!("vltava.jaas.file={}", at(file).display());
            load(&at("server.properties"), vec![given])
        };
        let (config, _) = load("jaas.conf").unwrap();
        let sasl = config.listener("SASL_PLAINTEXT").unwrap().sasl.clone().unwrap();
        assert_eq!(sasl.users.keys().collect::<Vec<_>>(), ["a"]);
        let error = load("none").unwrap_err();
        assert!(error.contains("vltava.jaas.file") && error.contains("cannot be read"), "{error}");
    }
}
