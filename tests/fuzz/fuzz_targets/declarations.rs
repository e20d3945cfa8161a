//! Any text as a file of `vltava apply`, as a policy, and as a search in the console.
//!
//! `scripts/fuzz/run declarations`
#![no_main]

use libfuzzer_sys::fuzz_target;
use vltava::config::policy::Policies;
use vltava_console::filter::Filter;

fuzz_target!(|text: &str| {
    assert!(vltava_tools::apply::errors_in(text).iter().all(|error| error.starts_with(':')));
    for key in ["partitions", "configs", "fixed"] {
        _ = Policies::parse(&[(format!("vltava.policy.topic.{key}"), text.to_owned())].into());
    }
    let (query, json) = text.split_once('\n').unwrap_or((text, "{}"));
    if let (Ok(filter), Ok(json)) = (Filter::parse(query), serde_json::from_str(json)) {
        _ = filter.matches(&[json]);
    }
});
