//! `docs/metrics.md`, made from the table.

use std::fmt::Write as _;

use super::table::{Kind, SUBJECTS};

/// The whole page.
#[must_use]
pub fn markdown() -> String {
    let mut out = INTRO.to_owned();
    for (subject, rows) in SUBJECTS {
        let _ = write!(out, "\n## {subject}\n\n{HEAD}");
        for metric in *rows {
            let kind = match metric.kind {
                Kind::Gauge => "gauge",
                Kind::Counter => "counter",
                Kind::Histogram => "histogram",
            };
            let labels: Vec<_> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
            let before = match metric.replaces {
                "" => String::new(),
                before => format!("`{before}`"),
            };
            let (name, labels, doc) = (metric.full_name(), labels.join(", "), metric.help());
            let _ = writeln!(out, "| `{name}` | {kind} | {labels} | {doc} | {before} |");
        }
    }
    out
}

const HEAD: &str = "| metric | type | labels | description | replaces |\n|---|---|---|---|---|\n";

const INTRO: &str = "\
# Metrics and health

Generated from the metrics table; edit `src/app/metrics/table.rs` and run
`UPDATE=1 cargo test --test house metrics::`.

A node serves metrics over HTTP at `vltava.http.listener`; without that key, metrics are neither
served nor collected. These paths require no authentication and expose topic and group names:
restrict access to the port, or [require client certificates](console.md#tls).

```
vltava.http.listener=0.0.0.0:9644
```

| path | response |
|---|---|
| `/metrics` | All metrics, as Prometheus or OpenMetrics text, depending on the `Accept` header. \
`?detail=node`, `topic` or `partition` sets the level of detail; the default is \
`vltava.http.metrics.detail`. If that key is not set, a broker with more than 50,000 replicas \
omits the series per partition. `vltava.http.metrics.detail.max` caps the detail, and \
`vltava.http.metrics.token` requires a bearer token. |
| `/livez` | 200 as long as the node processes requests, however slowly. |
| `/readyz` | 200 when the node is ready for clients, else 503 and what it is waiting for: log \
recovery, metadata or the controller. |
| `/healthz` | 200 when the quorum, the replicas and the disks are healthy and this node knows of \
no corruption in its logs, else 503. `?quorum`, `?isr`, `?disk` and `?integrity` select \
individual checks. |

Each check reports a cause and the next step, as JSON with `Accept: application/json`. In
Kubernetes, use `/livez` as the liveness probe and `/readyz` as the readiness probe. Use `/healthz`
for alerts only: a restart fixes none of the problems it reports. The nodes of a quorum become ready
together, so start them together (`podManagementPolicy: Parallel`).

## Dashboards and alerts

`config/grafana-dashboard.json` and `config/alerts.yml` are ready to import: see
[monitoring](operations.md#monitoring). Existing dashboards keep working for the metric names in the
tables below:

- those for [kafka_exporter](https://github.com/danielqsj/kafka_exporter), such as Grafana's 7589;
- those for the JMX exporter with Strimzi's rules (`kafka_server_brokertopicmetrics_bytesin_total`),
  such as [Strimzi's Kafka and KRaft dashboards](operations.md#strimzis-dashboards), except JVM
  panels.

Confluent's dashboards use other names for the same MBeans (`…_bytesinpersec`): find the MBean in
the \"replaces\" column. `JMX_PORT` has no effect.

## Client metrics

Clients push their metrics to the broker they are connected to when a subscription matches them
(KIP-714; Java clients from 3.7, librdkafka from 2.5). Subscribe to the metrics you need:

```
kafka-client-metrics.sh --bootstrap-server localhost:9092 --alter --name all \\
  --metrics org.apache.kafka.producer.,org.apache.kafka.consumer. --interval 60000
```

That broker exposes them under their own names with `_` for dots, such as
`org_apache_kafka_producer_connection_creation_total`, with the client's labels plus
`client_instance_id` and `client_id`. A client that stops pushing is dropped after a while. A broker
keeps up to 20,000 client metrics, and up to 1,000 per client.

## Reporting nodes

Each value is reported by one node: partitions by their leader, groups by their coordinator, and the
cluster by the active controller. A sum over all nodes counts nothing twice. Unknown values are
omitted, never reported as 0.

Without an active controller, nobody reports offline partitions or fenced brokers, and no ISR can
shrink. A broker whose heartbeats have had no response for `broker.session.timeout.ms` therefore
omits its ISR, under-replicated and minimum-ISR gauges. `/healthz?isr` fails while a node knows of
no active controller.
";
