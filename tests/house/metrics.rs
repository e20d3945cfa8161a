//! The generated page of metrics is fresh; `UPDATE=1` rewrites it. What is shipped for Grafana and
//! Prometheus queries only metrics that exist.

use std::{collections::BTreeSet, fs};

use regex::Regex;
use vltava_app::metrics::{
    docs,
    table::{Kind, SUBJECTS},
};

#[test]
fn the_page_of_metrics_is_fresh() {
    let page = docs::markdown();
    if std::env::var_os("UPDATE").is_some() {
        fs::write("docs/metrics.md", &page).unwrap();
    }
    let stored = fs::read_to_string("docs/metrics.md").unwrap_or_default();
    assert!(
        stored == page,
        "docs/metrics.md is stale; run UPDATE=1 cargo test --test house metrics::"
    );
}

/// The names that queries may use.
fn names() -> BTreeSet<String> {
    let rows = SUBJECTS.iter().flat_map(|(_, rows)| *rows);
    let names = rows.flat_map(|metric| match metric.kind {
        Kind::Histogram => {
            ["bucket", "sum", "count"].map(|part| format!("{}_{part}", metric.name)).to_vec()
        }
        Kind::Gauge | Kind::Counter => vec![metric.full_name()],
    });
    names.collect()
}

#[test]
fn the_dashboard_and_the_alerts_ask_for_what_there_is() {
    let (known, name) = (names(), Regex::new(r"\b(kafka|vltava|process)_[a-z_]+\b").unwrap());
    let dashboard = fs::read_to_string("config/grafana-dashboard.json").unwrap();
    let dashboard: serde_json::Value = serde_json::from_str(&dashboard).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.filter_map(|panel| panel["targets"].as_array()).flatten();
    let mut queries: Vec<String> =
        targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect();
    assert!(queries.len() > 20, "the dashboard was read");
    // Expressions span lines, and descriptions name metrics too.
    queries.push(fs::read_to_string("config/alerts.yml").unwrap());
    for query in queries {
        let asked: Vec<_> = name.find_iter(&query).map(|found| found.as_str()).collect();
        assert!(!asked.is_empty(), "{query}: asks for nothing of ours");
        for asked in asked {
            assert!(known.contains(asked), "{asked} does not exist: {query}");
        }
    }
}
