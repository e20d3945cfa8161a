//! What data tools are given for their client: files, `key=value` arguments and options, in the order
//! in which they count in Kafka (`CommandLineUtils`). Uses `args`.

use std::path::Path;

pub(super) use crate::client::settings::Properties;
use crate::{args, config::load::properties, output::print};

/// Longest file of properties, in bytes.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The keys and values of a client's file, if one is named, under those of `pairs`.
///
/// # Errors
/// One line: the file cannot be read, or a line or value is none.
pub(super) fn of_client(file: Option<&Path>, pairs: &[String]) -> Result<Properties, String> {
    let mut all = file.map(args::read_properties).transpose()?.unwrap_or_default();
    all.extend(of_pairs(pairs));
    Ok(all)
}

/// As [`of_client`] for a formatter or a reader, in whose values blanks count.
///
/// # Errors
/// One line: the file cannot be read, or a line is none.
pub(super) fn of_text(file: Option<&Path>, pairs: &[String]) -> Result<Properties, String> {
    let mut all = Properties::new();
    if let Some(path) = file {
        let text = args::read_lossy(path, FILE_BYTES_MAX)?;
        let entries = properties::strict(&text)
            .map_err(|e| format!("{}:{}: {}", path.display(), e.line, e.rule))?;
        all.extend(entries.into_iter().map(|e| (e.key, e.value)));
    }
    all.extend(of_pairs(pairs));
    Ok(all)
}

/// Arguments of the form `key=value`. A value may have `=` in it; a missing one is empty.
fn of_pairs(pairs: &[String]) -> impl Iterator<Item = (String, String)> {
    pairs.iter().map(|pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key.to_owned(), value.to_owned())
    })
}

/// Sets `key` to what the option gives; without it, what is there counts, or else the default.
pub(super) fn merge(
    properties: &mut Properties,
    key: &str,
    option: Option<impl ToString>,
    default: impl ToString,
) {
    match option {
        Some(value) => _ = properties.insert(key.to_owned(), value.to_string()),
        None => _ = properties.entry(key.to_owned()).or_insert_with(|| default.to_string()),
    }
}

/// An option that got another name in Kafka 4.2.
pub(super) struct Renamed {
    pub(super) old: &'static str,
    pub(super) new: &'static str,
}

impl Renamed {
    /// What was given under one of the two names. The old one prints `warning` on
    /// standard output, as Kafka's tools do.
    ///
    /// # Errors
    /// Both names were used.
    pub(super) fn value<T: Default + PartialEq>(
        &self,
        old: T,
        new: T,
        warning: fn(&Self) -> String,
    ) -> Result<T, String> {
        let none = T::default();
        if old == none {
            return Ok(new);
        }
        if new != none {
            let Self { old, new } = self;
            return Err(format!("Options {new} and {old} cannot be specified together."));
        }
        _ = print(&warning(self));
        Ok(old)
    }
}

/// The warning of the console tools for consumers.
pub(super) fn option_is_deprecated(renamed: &Renamed) -> String {
    let Renamed { old, new } = renamed;
    format!(
        "Option {old} is deprecated and will be removed in a future version. Use {new} instead.\n"
    )
}

/// The warning of `kafka-console-producer`.
pub(super) fn warning_is_deprecated(renamed: &Renamed) -> String {
    let Renamed { old, new } = renamed;
    format!(
        "Warning: {old} is deprecated and will be removed in a future version. Use {new} instead.\n"
    )
}

/// The warning of the tools that Kafka parses with argparse4j.
pub(super) fn has_been_deprecated(renamed: &Renamed) -> String {
    let Renamed { old, new } = renamed;
    format!(
        "Option {old} has been deprecated and will be removed in a future version. Use {new} \
         instead.\n"
    )
}

/// The warning of the performance tools for consumers.
pub(super) fn deprecated(renamed: &Renamed) -> String {
    format!("Warning: {} is deprecated. Use {} instead.\n", renamed.old, renamed.new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_count_more_than_files_and_files_more_than_defaults() {
        let mut all: Properties = of_pairs(&["a=1=2".to_owned(), "b".to_owned()]).collect();
        assert_eq!((&*all["a"], &*all["b"]), ("1=2", ""));
        merge(&mut all, "a", None::<i32>, 7);
        merge(&mut all, "b", Some(5), 7);
        merge(&mut all, "c", None::<i32>, 7);
        assert_eq!((&*all["a"], &*all["b"], &*all["c"]), ("1=2", "5", "7"));
    }

    #[test]
    fn one_of_two_names_may_be_used() {
        let name = Renamed { old: "--old", new: "--new" };
        let value = |old, new| name.value(old, new, deprecated);
        assert_eq!(value(None, Some(1)), Ok(Some(1)));
        assert_eq!(value(Some(1), None), Ok(Some(1)));
        let both = "Options --new and --old cannot be specified together.";
        assert_eq!(value(Some(1), Some(1)), Err(both.to_owned()));
    }
}
