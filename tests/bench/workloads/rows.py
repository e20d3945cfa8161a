"""The workloads. Every record has a value of 1 KiB; what a row does not set is the client's default."""
from dataclasses import dataclass, field
from typing import Literal

Setup = Literal["one", "three", "secure"]


@dataclass(frozen=True)
class Row:
    name: str
    title: str
    rate: int
    """Records a second, over all producers."""
    setup: Setup = "one"
    settings: dict[str, str | int] = field(default_factory=dict)
    """Over `DEFAULTS`; see `Load.java`."""
    goal: float | None = None
    """Kafka's CPU divided by ours."""


DEFAULTS: dict[str, str | int] = {
    "producers": 2, "partitions": 100, "keyed": 1, "written": 0, "share": 0, "commit.ms": 0, "acls": 0}

KEYED = Row("keyed", "keyed, 100 partitions, 5,000/s", 5000, goal=6)
ROWS = [
    KEYED,
    Row("zstd", "keyed, zstd, 5,000/s", 5000, settings={"producer.compression.type": "zstd"}, goal=5),
    Row("gzip", "keyed, gzip, 3,000/s", 3000, settings={"producer.compression.type": "gzip"}, goal=5),
    Row("share", "share group, 10 partitions, 10,000/s", 10_000, settings={"share": 1, "partitions": 10}, goal=5),
    Row("bulk", "512 KiB batches, 50 MB/s", 48_828, goal=3, settings={
        "keyed": 0, "partitions": 4, "producer.batch.size": 512 << 10, "producer.linger.ms": 100}),
    Row("transactions", "transactions of 100 ms, 10 partitions, 5,000/s", 5000, settings={
        "commit.ms": 100, "partitions": 10, "consumer.isolation.level": "read_committed"}),
    Row("flush", "`flush.messages=1`, 10 partitions, 1,000/s", 1000, settings={
        "partitions": 10, "topic.flush.messages": 1}),
    Row("idle", "2,000 partitions, 20 of them written, 2,000/s", 2000, settings={"partitions": 2000, "written": 20}),
    Row("secure", "keyed, mutual TLS, 1,000 ACLs, 5,000/s", 5000, "secure", {"acls": 1000}),
    Row("replicated", "keyed, three nodes, RF 3, 5,000/s", 5000, "three"),
]
LOADS = [1000, 2500, 5000, 10_000, 20_000, 40_000]
"""The rates of the latency plot, with the keyed workload."""
LONG = Row("long", "keyed, 10 partitions, 5,000/s, rolls and retention", 5000, settings={
    "partitions": 10, "topic.segment.bytes": 16 << 20, "topic.retention.bytes": 64 << 20})
