//! What the tools print about releases and features (`StorageTool`, `FeatureCommand`): which levels
//! a release brings, and what a level needs. Uses `metadata::features`.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::metadata::features::{
    self, FEATURES, METADATA_VERSION, METADATA_VERSION_MAX, METADATA_VERSION_MIN,
    METADATA_VERSIONS, MetadataVersion,
};
use crate::output;

/// The metadata version of a release such as `4.3`, `4.3.1` or `4.0-IV1`.
///
/// # Errors
/// One line with those that there are.
pub fn release(text: &str) -> Result<&'static MetadataVersion, String> {
    features::metadata_version_of_release(text).ok_or_else(|| {
        let names: Vec<_> = METADATA_VERSIONS.iter().map(|v| v.name).collect();
        format!(
            "Unknown metadata.version '{text}'. Supported metadata.version are: {}",
            names.join(", ")
        )
    })
}

/// The metadata version of that level.
///
/// # Errors
/// One line: there is none.
pub fn of_level(level: i16) -> Result<&'static MetadataVersion, String> {
    features::metadata_version(level).ok_or_else(|| {
        format!(
            "No MetadataVersion with feature level {level}. Valid feature levels are from \
             {METADATA_VERSION_MIN} to {METADATA_VERSION_MAX}."
        )
    })
}

/// `feature=level`.
///
/// # Errors
/// One line, in Kafka's words.
pub fn name_and_level(text: &str) -> Result<(String, i16), String> {
    let (name, level) = text.split_once('=').ok_or_else(|| {
        format!("Can't parse feature=level string {text}: equals sign not found.")
    })?;
    let level = level.trim();
    let number = level.parse().map_err(|_| {
        format!("Can't parse feature=level string {text}: unable to parse {level} as a short.")
    })?;
    Ok((name.trim().to_owned(), number))
}

/// What `version-mapping` prints; without a release for the newest version.
///
/// # Errors
/// One line, in Kafka's words.
pub fn version_mapping(text: Option<&str>) -> Result<String, String> {
    let newest = of_level(METADATA_VERSION_MAX)?;
    let version = text.map_or(Ok(newest), release)?;
    let shown = text.unwrap_or(newest.name);
    let mut out = format!("{METADATA_VERSION}={} ({shown})\n", version.level);
    for feature in FEATURES {
        let level = feature.bootstrap_level(version.level);
        let _ = writeln!(out, "{}={level}", feature.name);
    }

    Ok(output::render(out, || {
        let levels = FEATURES.iter().map(|f| (f.name, f.bootstrap_level(version.level)));
        let levels: Value = levels.chain([(METADATA_VERSION, version.level)]).collect();
        json!({ "releaseVersion": version.name, "features": levels })
    }))
}

/// What `feature-dependencies` prints; what it found before a mistake comes with the mistake.
pub fn dependencies(wanted: &[String]) -> (String, Result<(), String>) {
    let mut out = String::new();
    let mut objects = Vec::new();
    for text in wanted {
        match dependencies_of(text, &mut out) {
            Ok(object) => objects.push(object),
            Err(e) => return (out, Err(e)),
        }
    }
    (output::render(out, || objects.into()), Ok(()))
}

fn dependencies_of(text: &str, out: &mut String) -> Result<Value, String> {
    let (name, level) = text.split_once('=').ok_or_else(|| {
        format!(
            "Invalid feature format: {text}. Expected format: 'feature=version' (e.g. \
             'group.version=1')"
        )
    })?;
    let (name, level) = (name.trim(), level.trim());
    let number: i16 =
        level.parse().map_err(|_| format!("Invalid version format: {level} for feature {name}"))?;
    let object = |needs: &[(&str, i16)]| {
        let requires: Value = needs.iter().copied().collect();
        json!({ "feature": name, "level": number, "requires": requires })
    };

    if name == METADATA_VERSION {
        let version = features::metadata_version(number)
            .ok_or_else(|| format!("Unknown {METADATA_VERSION} {number}"))?;
        let _ = writeln!(out, "{name}={number} ({}) has no dependencies.", version.name);
        return Ok(object(&[]));
    }
    let feature = features::feature(name).ok_or_else(|| format!("Unknown feature: {name}"))?;
    if number != 0 && !feature.levels.iter().any(|l| l.level == number) {
        return Err(format!("Feature level {number} is not supported for feature {name}"));
    }
    let needs = feature.needs(number);
    if needs.is_empty() {
        let _ = writeln!(out, "{name}={number} has no dependencies.");
        return Ok(object(&[]));
    }
    let _ = writeln!(out, "{name}={number} requires:");
    for (needed, level) in needs {
        let version = (*needed == METADATA_VERSION).then(|| features::metadata_version(*level));
        let version = version.flatten().map(|v| format!(" ({})", v.name)).unwrap_or_default();
        let _ = writeln!(out, "    {needed}={level}{version}");
    }
    Ok(object(needs))
}
