"""Fixed-rate workloads of the Java client, for `scripts/bench-vs-kafka`."""
