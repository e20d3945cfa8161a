//! The table of `--print-metrics` (`ToolsUtils.printMetrics`).

use std::collections::BTreeMap;

use serde_json::json;

use crate::output;

pub(super) fn table(values: &BTreeMap<String, f64>) -> String {
    let width = values.keys().map(|name| name.chars().count()).max().unwrap_or(0);
    let mut out = format!("\n{:width$}   Value\n", "Metric Name");
    out.extend(values.iter().map(|(name, value)| format!("{name:width$} : {value:.3}\n")));
    output::render(out, || json!({ "type": "metrics", "metrics": values }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layout_is_kafkas() {
        let values = [("group:a-total:{k=v}".to_owned(), 2.0), ("group:b:{}".to_owned(), 0.12345)];
        let want = "\nMetric Name           Value\ngroup:a-total:{k=v} : 2.000\n\
                    group:b:{}          : 0.123\n";
        assert_eq!(table(&values.into()), want);
    }
}
