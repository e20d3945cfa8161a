//! Any text as a file of `vltava apply`, a policy, a search in the console, and a line of `vltava produce`.
//!
//! `scripts/fuzz/run declarations`
#![no_main]

use libfuzzer_sys::fuzz_target;
use serde_json::Value;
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

    // From an empty corpus, the fuzzer would rarely get as far as a record.
    for line in [text, &format!(r#"{{"valueEncoding":"text","value":{text}}}"#)] {
        if let Some(value) = vltava_tools::value_in_line(line)
            && let Ok(record) = serde_json::from_str::<Value>(line)
        {
            assert_eq!(serde_json::from_str::<Value>(value).unwrap(), record["value"]);
        }
    }
});
