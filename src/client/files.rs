//! A client's properties file, the files that it names, and the environment.

use std::{collections::BTreeMap, ffi::OsString, path::Path, sync::Arc};

use crate::{
    config::{
        Sources,
        load::{given, text},
        oauth::strimzi,
    },
    net::fetch::kubernetes::PodReader,
    notice::note,
    os::{OsFs, installation},
};

/// Longest file of properties or arguments, in bytes.
pub const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The text of a file that the user named.
///
/// # Errors
/// One line with the path and why it cannot be read, or the line that is not valid text.
pub fn read_text(path: &Path, max: u64) -> Result<String, String> {
    text::decode_strict(path.display(), &read(path, max)?)
}

/// As [`read_text`], but invalid bytes become U+FFFD. For formats whose parser rejects that outside
/// of comments (properties, JAAS, manifests), and for files that are only searched.
///
/// # Errors
/// One line with the path and why it cannot be read.
pub fn read_lossy(path: &Path, max: u64) -> Result<String, String> {
    read(path, max).map(text::decode)
}

fn read(path: &Path, max: u64) -> Result<Vec<u8>, String> {
    OsFs.read_named(path, max).map_err(|e| format!("{}: {e}", path.display()))
}

/// The variables of this process. Invalid bytes become U+FFFD, which the config loader rejects by
/// name; skipping such a variable would silently drop a setting.
pub fn environment() -> Vec<(String, String)> {
    let lossy = |raw: OsString| raw.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (lossy(name), lossy(value))).collect()
}

/// What this process adds to a configuration file: its variables, its files and its pod's objects.
pub fn host_sources() -> Sources<'static> {
    Sources {
        environment: environment(),
        files: Some(&OsFs),
        kubernetes: Some(Arc::new(PodReader(Arc::new(OsFs)))),
        data_dir: Some(installation::data_dir()),
        ..Sources::default()
    }
}

/// The keys and values of a client's file (`--command-config`). Warnings become notices.
///
/// # Errors
/// One line: the file cannot be read, or a line or value is none.
pub fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let text = read_lossy(path, FILE_BYTES_MAX)?;
    let name = path.display().to_string();
    let sources = Sources { path: &name, text: &text, ..host_sources() };
    let (mut properties, warnings) = given::client_properties(&sources)?;
    let values = properties.values().map(String::as_str);
    // Files of broker configs are read here too, and must not get the environment's secrets.
    if properties.contains_key("sasl.mechanism")
        && let Some(options) = strimzi::overrides(values, &sources.environment)
    {
        if !text::is_valid(&options) {
            return Err(format!("environment OAUTH_*: {}", given::NOT_UTF_8));
        }
        properties.insert(strimzi::OVERRIDES.to_owned(), options);
    }
    for warning in warnings {
        note(&warning.to_string());
    }
    Ok(properties)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_in_latin_1_fails_with_its_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"# f\xfcr\nclient.id=Z\xfcrich\n").unwrap();
        let path = file.path().display();
        let error = read_text(file.path(), FILE_BYTES_MAX).unwrap_err();
        assert_eq!(error, format!("{path}:1: {}", text::NOT_TEXT));
        let error = read_properties(file.path()).unwrap_err();
        assert_eq!(error, format!("{path}:2: client.id: {}", text::NOT_TEXT));
    }
}
