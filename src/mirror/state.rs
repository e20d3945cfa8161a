//! A mirror's state in the brokers' configs. Uses `admin`.

use std::collections::BTreeMap;

pub use crate::config::mirror::SOURCE_ID;
use crate::{
    admin::{
        Admin, AdminError,
        configs::Kind,
        partitions::{Offsets, PartitionResults},
    },
    config::mirror::Mirror,
};

/// Starts the line of `LATE` that says that another cluster has the source's address.
pub const STOPPED: &str = "stopped: ";
/// Starts a line of `LATE` about what a failure at the source hides.
pub const UNSEEN: &str = "unseen: ";
/// Starts a line of `LATE` about something that the source has, and that cannot be copied.
pub const NOT_COPIED: &str = "not copied: ";
/// Starts the line of `LATE` about the topics that wait for a broker of the source.
pub const POSTPONED: &str = "not copied yet: ";

/// The longest report, in bytes: a config value holds 32767.
const REPORT_BYTES_MAX: usize = 30_000;

/// The configs of all brokers, without secrets.
pub async fn settings(here: &mut Admin) -> Result<BTreeMap<String, String>, AdminError> {
    let set = here.configs(Kind::Broker, "", false).await?;
    Ok(set.into_iter().filter_map(|c| Some((c.name, c.value?))).collect())
}

/// Sets or deletes configs of all brokers, atomically.
pub async fn change<const N: usize>(
    here: &mut Admin,
    changes: [(&str, Option<String>); N],
) -> Result<(), AdminError> {
    let changes = changes.map(|(key, value)| (key.to_owned(), value));
    here.alter_configs(Kind::Broker, [(String::new(), changes.to_vec())]).await
}

/// The mirror, without its secrets.
pub async fn mirror(here: &mut Admin) -> Result<Option<Mirror>, AdminError> {
    Ok(Mirror::of(&settings(here).await?))
}

/// The lines as one config value. Names in them come from the source, and must not make lines of their own.
pub fn report(lines: impl Iterator<Item = String>) -> String {
    let (mut kept, mut bytes, mut left_out) = (Vec::new(), 0, 0);
    for line in lines {
        let line: String =
            line.chars().map(|c| if c.is_control() { '?' } else { c }).take(1000).collect();
        bytes += line.len() + 1;
        match bytes <= REPORT_BYTES_MAX {
            true => kept.push(line),
            false => left_out += 1,
        }
    }
    kept.extend((left_out > 0).then(|| format!("and {left_out} more lines omitted")));
    kept.join("\n")
}

/// The offsets of partitions that have a leader.
pub fn known_offsets(results: PartitionResults<i64>) -> Offsets {
    results.into_iter().filter_map(|(tp, offset)| Some((tp, offset.ok()?))).collect()
}
