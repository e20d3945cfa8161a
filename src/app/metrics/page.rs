//! One scrape as text, in the formats of Prometheus and OpenMetrics.

use std::{borrow::Cow, fmt, sync::Mutex};

use prometheus_client::{
    collector::Collector,
    encoding::{
        DescriptorEncoder, EncodeLabelSet, MetricEncoder, NoLabelSet, prometheus_text, text,
    },
    metrics::MetricType,
    registry::Registry,
};

use super::table::{Kind, Metric};
use crate::base::durations::{BOUNDS_MICROS, Counted};

/// A text format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Prometheus, version 0.0.4.
    Prometheus,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

impl Format {
    /// What the `Accept` header of a request prefers; Prometheus' own if it does not say.
    #[must_use]
    pub(crate) fn accepted(header: &str) -> Self {
        let mut best = (0.0, Self::Prometheus);
        for one in header.split(',') {
            let mut parts = one.split(';').map(str::trim);
            let format = match parts.next() {
                Some("application/openmetrics-text") => Self::OpenMetrics,
                Some("text/plain" | "text/*" | "*/*") => Self::Prometheus,
                _ => continue,
            };
            let weight = parts.find_map(|p| p.strip_prefix("q=")?.parse::<f32>().ok());
            let weight = weight.unwrap_or(1.0);
            if weight > best.0 {
                best = (weight, format);
            }
        }
        best.1
    }

    /// The `Content-Type` of the response.
    #[must_use]
    pub(crate) const fn content_type(self) -> &'static str {
        match self {
            Self::Prometheus => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// `text` without control characters, which a terminal would obey: they are spelled out.
#[must_use]
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(char::is_control) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if c.is_control() { out.extend(c.escape_unicode()) } else { out.push(c) }
    }
    out.into()
}

/// A value of a gauge or counter.
#[derive(Debug, Clone, Copy)]
pub(super) enum Value {
    Whole(i64),
    Real(f64),
}

macro_rules! whole {
    ($($kind:ty),*) => {
        $(impl From<$kind> for Value {
            fn from(n: $kind) -> Self {
                Self::Whole(i64::try_from(n).unwrap_or(i64::MAX))
            }
        })*
    };
}

whole!(bool, i32, i64, u64, usize);

impl From<f64> for Value {
    fn from(n: f64) -> Self {
        Self::Real(n)
    }
}

/// What a scrape writes to.
pub(super) struct Page<'a>(DescriptorEncoder<'a>);

impl Page<'_> {
    /// A metric without labels, if its value is known.
    pub(super) fn one(&mut self, metric: &Metric, value: Option<impl Into<Value>>) -> fmt::Result {
        let no_labels: [(&str, &str); 0] = [];
        self.each(metric, value.map(|value| (no_labels, value)))
    }

    /// A metric with labels. Without any sample nothing is written.
    pub(super) fn each<L: EncodeLabelSet, V: Into<Value>>(
        &mut self,
        metric: &Metric,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        self.numbers(metric.name, metric.help(), metric.kind, samples)
    }

    /// Numbers that clients sent: the name is theirs, and no row of the table.
    pub(super) fn sent<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        kind: Kind,
        samples: impl IntoIterator<Item = (L, f64)>,
    ) -> fmt::Result {
        self.numbers(name, "Client metric (KIP-714).", kind, samples)
    }

    fn numbers<L: EncodeLabelSet, V: Into<Value>>(
        &mut self,
        name: &str,
        help: &str,
        kind: Kind,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        self.family(name, help, kind, samples, |mut to, value| match (kind, value.into()) {
            (Kind::Counter, Value::Whole(n)) => {
                let n = u64::try_from(n).unwrap_or(0);
                to.encode_counter::<NoLabelSet, _, u64>(&n, None)
            }
            (Kind::Counter, Value::Real(n)) => to.encode_counter::<NoLabelSet, _, u64>(&n, None),
            (_, Value::Whole(n)) => to.encode_gauge(&n),
            (_, Value::Real(n)) => to.encode_gauge(&n),
        })
    }

    /// Durations, in seconds.
    pub(super) fn durations<L: EncodeLabelSet>(
        &mut self,
        metric: &Metric,
        samples: impl IntoIterator<Item = (L, Counted)>,
    ) -> fmt::Result {
        let bounds = BOUNDS_MICROS.iter().map(|micros| seconds(*micros)).chain([f64::INFINITY]);
        let bounds: Vec<f64> = bounds.collect();
        self.family(metric.name, metric.help(), metric.kind, samples, |mut to, counted| {
            let buckets: Vec<_> = bounds.iter().copied().zip(counted.counts).collect();
            to.encode_histogram::<NoLabelSet>(
                seconds(counted.micros),
                counted.total(),
                &buckets,
                None,
            )
        })
    }

    fn family<L: EncodeLabelSet, V>(
        &mut self,
        name: &str,
        help: &str,
        kind: Kind,
        samples: impl IntoIterator<Item = (L, V)>,
        write: impl Fn(MetricEncoder<'_>, V) -> fmt::Result,
    ) -> fmt::Result {
        let mut samples = samples.into_iter().peekable();
        if samples.peek().is_none() {
            return Ok(());
        }
        let kind = match kind {
            Kind::Gauge => MetricType::Gauge,
            Kind::Counter => MetricType::Counter,
            Kind::Histogram => MetricType::Histogram,
        };
        let mut family = self.0.encode_descriptor(name, help, None, kind)?;
        for (labels, value) in samples {
            write(family.encode_family(&labels)?, value)?;
        }
        Ok(())
    }
}

fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

/// Writes a page once.
struct Once<F>(Mutex<Option<F>>);

impl<F> fmt::Debug for Once<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Once")
    }
}

impl<F: FnOnce(&mut Page<'_>) -> fmt::Result + Send + 'static> Collector for Once<F> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let write = self.0.lock().map_or(None, |mut write| write.take());
        write.map_or(Ok(()), |write| write(&mut Page(encoder)))
    }
}

/// What `write` puts on the page.
pub(super) fn render(
    format: Format,
    write: impl FnOnce(&mut Page<'_>) -> fmt::Result + Send + 'static,
) -> String {
    let (mut registry, mut out) = (Registry::default(), String::new());
    registry.register_collector(Box::new(Once(Mutex::new(Some(write)))));
    let done = match format {
        Format::Prometheus => prometheus_text::encode(&mut out, &registry),
        Format::OpenMetrics => text::encode(&mut out, &registry),
    };
    // Writing to a string does not fail, and a number that fits into no metric would be a bug.
    debug_assert!(done.is_ok(), "every value can be written");
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Metric = Metric {
        name: "lag",
        kind: Kind::Gauge,
        labels: &["group"],
        doc: " How far behind.",
        replaces: "",
    };
    const REQUESTS: Metric = Metric { name: "asked", kind: Kind::Counter, labels: &[], ..LAG };
    const TOOK: Metric = Metric { name: "took", kind: Kind::Histogram, labels: &[], ..LAG };

    #[test]
    fn both_formats_say_the_same_in_their_own_way() {
        let write = |page: &mut Page<'_>| {
            page.each(&LAG, [([("group", "a\"b")], 7_i64)])?;
            page.one(&REQUESTS, Some(3_u64))
        };
        let lag = "# HELP lag How far behind.\n# TYPE lag gauge\nlag{group=\"a\\\"b\"} 7\n";
        assert_eq!(
            render(Format::Prometheus, write),
            format!(
                "{lag}# HELP asked_total How far behind.\n# TYPE asked_total counter\nasked_total 3\n"
            )
        );
        assert_eq!(
            render(Format::OpenMetrics, write),
            format!(
                "{lag}# HELP asked How far behind.\n# TYPE asked counter\nasked_total 3\n# EOF\n"
            )
        );
    }

    #[test]
    fn what_is_not_known_is_not_there() {
        let text = render(Format::Prometheus, |page| {
            page.one(&REQUESTS, None::<u64>)?;
            page.each(&LAG, Vec::<([(&str, &str); 1], i64)>::new())
        });
        assert_eq!(text, "");
    }

    #[test]
    fn durations_are_told_in_seconds() {
        let text = render(Format::Prometheus, |page| {
            let mut counted = Counted { micros: 2_500_000, ..Counted::default() };
            (counted.counts[0], counted.counts[16]) = (2, 1);
            page.durations(&TOOK, [([("api", "Fetch")], counted)])
        });
        for line in [
            "took_sum{api=\"Fetch\"} 2.5",
            "took_count{api=\"Fetch\"} 3",
            "took_bucket{api=\"Fetch\",le=\"0.0001\"} 2",
            "took_bucket{api=\"Fetch\",le=\"10\"} 2",
            "took_bucket{api=\"Fetch\",le=\"+Inf\"} 3",
        ] {
            assert!(text.lines().any(|l| l == line), "{line}\n{text}");
        }
    }

    #[test]
    fn the_accept_header_chooses() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,\
                          text/plain;version=0.0.4;q=0.2,*/*;q=0.1";
        assert_eq!(Format::accepted(prometheus), Format::OpenMetrics);
        for text in
            ["", "*/*", "text/html, */*;q=0.8", "text/plain, application/openmetrics-text;q=0.9"]
        {
            assert_eq!(Format::accepted(text), Format::Prometheus, "{text}");
        }
    }

    #[test]
    fn a_terminal_is_never_told_what_to_do() {
        assert_eq!(printable("a b"), "a b");
        assert_eq!(printable("\u{1b}[31mred\n"), "\\u{1b}[31mred\\u{a}");
    }
}
