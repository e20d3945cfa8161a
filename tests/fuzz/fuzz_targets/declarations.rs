//! Any text as a file of `vltava apply`, a policy, a search in the console, and a line of `vltava produce`.
//!
//! `scripts/fuzz/run declarations`
#![no_main]

use libfuzzer_sys::fuzz_target;
use serde_json::Value;
use vltava::{
    config::policy::Policies,
    record::{BatchBuilder, Records, batch::BATCH_BODY_AT},
};
use vltava_search::Search;

fuzz_target!(|text: &str| {
    assert!(vltava_tools::apply::errors_in(text).iter().all(|error| error.starts_with(':')));
    for key in ["partitions", "configs", "fixed"] {
        _ = Policies::parse(&[(format!("vltava.policy.topic.{key}"), text.to_owned())].into());
    }
    let (query, json) = text.split_once('\n').unwrap_or((text, "{}"));
    let mut batch = BatchBuilder::default();
    if let Ok(mut search) = Search::new("t", query, "json", "", "")
        && batch.append(0, None, Some(json.as_bytes()), &[]).is_ok()
    {
        let batch = batch.finish();
        let record = Records::new(&batch[BATCH_BODY_AT..], 1).next().unwrap().unwrap();
        _ = search.matches(&record, &search.decode(&record));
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
