//! What `kafka-producer-perf-test` measures, and how it prints it (`ProducerPerformance.Stats`).

use serde_json::json;

use crate::output;

/// Most latencies that are kept for percentiles: of more records each n-th counts.
const SAMPLES_MAX: u64 = 500_000;

/// Times are in milliseconds since the Unix epoch.
#[derive(Debug)]
pub(super) struct Stats {
    begun: i64,
    sampling: u64,
    latencies: Vec<i64>,
    all: Window,
    window: Window,
    window_begun: i64,
    interval: i64,
    /// Whether only what follows the warm-up is counted here.
    steady: bool,
    silent: bool,
}

#[derive(Debug, Default, Clone, Copy)]
struct Window {
    records: u64,
    bytes: u64,
    latency: i64,
    latency_max: i64,
}

impl Window {
    fn add(&mut self, latency: i64, bytes: u64) {
        self.records += 1;
        self.bytes += bytes;
        self.latency += latency;
        self.latency_max = self.latency_max.max(latency);
    }

    /// Records and MB a second, and the mean latency in milliseconds.
    #[allow(clippy::cast_precision_loss)]
    fn rates(&self, elapsed_ms: i64) -> (f64, f64, f64) {
        let records = 1000.0 * self.records as f64 / elapsed_ms as f64;
        let mb = 1000.0 * self.bytes as f64 / elapsed_ms as f64 / (1024.0 * 1024.0);
        (records, mb, self.latency as f64 / self.records as f64)
    }
}

impl Stats {
    /// Counts `records` records from `now` on, and reports every `interval` milliseconds.
    pub(super) fn new(records: u64, interval: i64, steady: bool, now: i64) -> Self {
        Self {
            begun: now,
            sampling: (records / SAMPLES_MAX).max(1),
            latencies: Vec::new(),
            all: Window::default(),
            window: Window::default(),
            window_begun: now,
            interval,
            steady,
            silent: false,
        }
    }

    /// Reports no more, but for the total.
    pub(super) fn silence(&mut self) {
        self.silent = true;
    }

    /// Counts a record that was acknowledged `now`. Gives the report if one is due.
    pub(super) fn record(&mut self, latency: i64, bytes: u64, now: i64) -> Option<String> {
        if self.all.records.is_multiple_of(self.sampling) {
            self.latencies.push(latency);
        }
        self.all.add(latency, bytes);
        self.window.add(latency, bytes);
        let elapsed = now - self.window_begun;
        if elapsed < self.interval {
            return None;
        }
        let first = self.steady && self.all.records == self.window.records;
        let mut report = if first { "In steady state.\n" } else { "" }.to_owned();
        if !self.silent {
            let (records, mb, latency) = self.window.rates(elapsed);
            report.push_str(&format!(
                "{} records sent, {records:.1} records/sec ({mb:.2} MB/sec), {latency:.1} ms avg \
                 latency, {:.1} ms max latency.\n",
                self.window.records, self.window.latency_max as f64
            ));
        }
        self.window = Window::default();
        self.window_begun = now;
        Some(report)
    }

    /// The last line.
    pub(super) fn total(&mut self, now: i64) -> String {
        self.latencies.sort_unstable();
        let percentile = |per_mille: usize| {
            let at = self.latencies.len() * per_mille / 1000;
            self.latencies.get(at).copied().unwrap_or_default()
        };
        let (records, mb, latency) = self.all.rates(now - self.begun);
        let text = format!(
            "{}{} records sent, {records:.6} records/sec ({mb:.2} MB/sec), {latency:.2} ms avg \
             latency, {:.2} ms max latency, {} ms 50th, {} ms 95th, {} ms 99th, {} ms 99.9th.\n",
            self.all.records,
            if self.steady { " steady state" } else { "" },
            self.all.latency_max as f64,
            percentile(500),
            percentile(950),
            percentile(990),
            percentile(999)
        );

        output::render(text, || {
            json!({
                "type": if self.steady { "steadyState" } else { "total" },
                "records": self.all.records, "bytes": self.all.bytes, "elapsedMs": now - self.begun,
                "recordsPerSecond": records, "mibPerSecond": mb,
                "latencyMs": {
                    "average": latency, "max": self.all.latency_max, "p50": percentile(500),
                    "p95": percentile(950), "p99": percentile(990), "p999": percentile(999),
                },
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_kafkas() {
        let mut stats = Stats::new(4, 1000, true, 0);
        assert_eq!(stats.record(1, 1 << 20, 500), None);
        let line = "In steady state.\n2 records sent, 2.0 records/sec (2.00 MB/sec), 2.0 ms avg \
                    latency, 3.0 ms max latency.\n";
        assert_eq!(stats.record(3, 1 << 20, 1000).as_deref(), Some(line));
        stats.silence();
        stats.record(2, 0, 1500);
        assert_eq!(stats.record(10, 0, 2000).as_deref(), Some(""));
        let total = "4 steady state records sent, 2.000000 records/sec (1.00 MB/sec), 4.00 ms avg \
                     latency, 10.00 ms max latency, 3 ms 50th, 10 ms 95th, 10 ms 99th, 10 ms \
                     99.9th.\n";
        assert_eq!(stats.total(2000), total);
    }

    #[test]
    fn of_many_records_some_are_kept() {
        let mut stats = Stats::new(SAMPLES_MAX * 3, i64::MAX, false, 0);
        (0..9).for_each(|latency| _ = stats.record(latency, 0, 0));
        assert_eq!(stats.latencies, [0, 3, 6]);
    }
}
