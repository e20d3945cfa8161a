//! What guards a cluster's topics: its policies, and how long it keeps deleted topics.
//!
//! They are copied while the mirror runs, since a failover cannot query the source. A value that
//! the operator has set here stays. One that the operator has deleted here stays away until a
//! promotion: a protected topic could otherwise never be deleted and copied again.

use super::{
    configs::{Brokers, Values},
    state,
    view::{Gap, View},
};
use crate::{
    admin::{AdminError, configs::Change},
    config::{ConfigSource, policy::PREFIX},
};

const UNDELETE: &str = "vltava.topic.undelete.ms";

/// The policies of a cluster, and its undelete time if that is set and not 0.
pub(crate) async fn read(view: &mut View<'_>, gaps: &mut Vec<Gap>) -> Result<Values, AdminError> {
    let brokers = view.broker_configs().await?.accept(gaps);
    Ok(of(&state::settings(view.client()).await?, &brokers))
}

/// The same, of the `cluster`-wide configs and those of its `brokers`.
pub(crate) fn of(cluster: &Values, brokers: &Brokers) -> Values {
    let mut all = cluster.clone();
    all.retain(|key, _| key.starts_with(PREFIX));

    // It may be set in the brokers' files. A copy of the default would no longer be a default.
    let entries = brokers.values().flatten().filter(|entry| entry.name == UNDELETE);
    let set = entries.filter(|entry| entry.config_source != ConfigSource::Default.code());
    let undelete_ms = set.filter_map(|entry| entry.value.as_ref()?.parse::<i64>().ok());
    let undelete_ms = undelete_ms.max().filter(|ms| *ms > 0);
    all.extend(undelete_ms.map(|ms| (UNDELETE.to_owned(), ms.to_string())));
    all
}

/// What to change `here`, if the source had `before` and has `there` now.
pub(crate) fn changes(
    before: &Values,
    there: &Values,
    here: &Values,
    is_promoting: bool,
) -> Vec<Change> {
    let is_due = |(key, new): &(&String, &String)| match here.get(*key) {
        None => is_promoting || before.get(*key) != Some(*new),
        Some(own) => own != *new && before.get(*key) == Some(own),
    };
    let set = there.iter().filter(is_due).map(|(key, new)| (key.clone(), Some(new.clone())));

    let is_gone =
        |(key, old): &(&String, &String)| !there.contains_key(*key) && here.get(*key) == Some(*old);
    let gone = before.iter().filter(is_gone).map(|(key, _)| (key.clone(), None));
    set.chain(gone).collect()
}

/// A line for each value of the source that does not apply here.
pub(crate) fn differences(there: &Values, here: &Values) -> Vec<String> {
    let ms = |text: &String| text.parse::<i64>().ok();
    let line = |(key, theirs): (&String, &String)| {
        let ours = here.get(key);
        let is_covered =
            ours == Some(theirs) || (key == UNDELETE && ours.and_then(ms) >= ms(theirs));
        let ours = ours.map_or("not set", String::as_str);
        (!is_covered)
            .then(|| format!("{key} is {ours} here and {theirs} at the source: set it here"))
    };
    there.iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(value: Option<&str>) -> Values {
        value.map(|value| (UNDELETE.to_owned(), value.to_owned())).into_iter().collect()
    }

    #[test]
    fn the_source_is_followed_unless_the_operator_has_decided_otherwise() {
        let change = |before, there, here, is_promoting| {
            changes(&one(before), &one(there), &one(here), is_promoting).pop().map(|c| c.1)
        };
        let set = |value: &str| Some(Some(value.to_owned()));
        assert_eq!(change(None, Some("1"), None, false), set("1"));
        assert_eq!(change(Some("1"), Some("2"), Some("1"), false), set("2"));
        assert_eq!(change(Some("1"), None, Some("1"), false), Some(None));
        assert_eq!(change(Some("1"), Some("2"), Some("7"), true), None);
        assert_eq!(change(Some("1"), None, Some("7"), true), None);
        assert_eq!(change(Some("1"), Some("1"), None, false), None);
        assert_eq!(change(Some("1"), Some("1"), None, true), set("1"));
    }

    #[test]
    fn a_longer_undelete_time_is_no_difference() {
        let count = |here| differences(&one(Some("10")), &one(here)).len();
        assert_eq!([Some("10"), Some("11"), Some("9"), None].map(count), [0, 0, 1, 1]);
    }
}
