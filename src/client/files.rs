//! A client's properties file, the files that it names, and the environment.

use std::{collections::BTreeMap, ffi::OsString, path::Path, sync::Arc};

use crate::{
    base::ports::Fs,
    config::{
        Sources,
        load::{given, text},
        oauth::strimzi,
    },
    net::fetch::kubernetes::PodReader,
    notice::note,
    os::OsFs,
};

/// Longest file of properties or arguments, in bytes.
pub const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The text of a file that a person named.
///
/// # Errors
/// One line with the path and why it cannot be read.
pub fn read_text(path: &Path, max: u64) -> Result<String, String> {
    let bytes = OsFs.read_named(path, max).map_err(|e| format!("{}: {e}", path.display()))?;
    Ok(text::decode(bytes))
}

/// The variables of this process.
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os().map(|(name, value)| (decode(name), decode(value))).collect()
}

/// What is not UTF-8 is read as in a file. Skipping it would silently drop a setting.
fn decode(raw: OsString) -> String {
    raw.into_string().unwrap_or_else(|raw| text::decode(raw.into_encoded_bytes()))
}

/// What this process adds to a configuration file: its variables, its files and its pod's objects.
pub fn host_sources() -> Sources<'static> {
    Sources {
        environment: environment(),
        files: Some(&OsFs),
        kubernetes: Some(Arc::new(PodReader(Arc::new(OsFs)))),
        ..Sources::default()
    }
}

/// The keys and values of a client's file (`--command-config`). Warnings become notices.
///
/// # Errors
/// One line: the file cannot be read, or a line or value is none.
pub fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let text = read_text(path, FILE_BYTES_MAX)?;
    let name = path.display().to_string();
    let sources = Sources { path: &name, text: &text, ..host_sources() };
    let (mut properties, warnings) = given::client_properties(&sources)?;
    let values = properties.values().map(String::as_str);
    // Files of broker configs are read here too, and must not get the environment's secrets.
    if properties.contains_key("sasl.mechanism")
        && let Some(options) = strimzi::overrides(values, &sources.environment)
    {
        properties.insert(strimzi::OVERRIDES.to_owned(), options);
    }
    for warning in warnings {
        note(&warning.to_string());
    }
    Ok(properties)
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt as _;

    use super::*;

    #[test]
    fn a_variable_in_latin_1_is_read() {
        assert_eq!(decode(OsString::from_vec(b"Z\xfcrich".to_vec())), "Zürich");
    }
}
