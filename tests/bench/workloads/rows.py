"""The workloads. What neither a row nor `DEFAULTS` sets is the client's default."""
from dataclasses import dataclass, field, replace
from typing import Literal

Setup = Literal["one", "three", "secure", "listeners"]


@dataclass(frozen=True)
class Row:
    name: str
    title: str
    rate: int
    """Records a second, over all producers; 0 for as many as they can send."""
    setup: Setup = "one"
    settings: dict[str, str | int] = field(default_factory=dict)
    """Over `DEFAULTS`; see `Load.java`."""
    goal: float | None = None
    """Kafka's CPU divided by ours."""
    has_floor: bool = False
    """Whether `floor.c` does the same work."""
    neighbor: Literal["writer", "reader"] | None = None


DEFAULTS: dict[str, str | int] = {
    "producers": 2, "partitions": 100, "keyed": 1, "written": 0, "share": 0, "commit.ms": 0, "acls": 0, "value.bytes": 1024}

KEYED = Row("keyed", "keyed, 100 partitions, 5,000/s", 5000, goal=6, has_floor=True)
BULK = Row("bulk", "512 KiB batches, 50 MB/s", 48_828, goal=3, has_floor=True, settings={
    "keyed": 0, "partitions": 4, "producer.batch.size": 512 << 10, "producer.linger.ms": 100})
ROWS = [
    KEYED,
    Row("synced", "keyed, `flush.messages=1`, 5,000/s", 5000, has_floor=True, settings={"topic.flush.messages": 1}),
    Row("peak", "keyed, 100 B, peak rate; CPU seconds per GB", 0, goal=3, settings={"value.bytes": 100}),
    Row("zstd", "keyed, zstd, 5,000/s", 5000, settings={"producer.compression.type": "zstd"}, goal=5),
    Row("gzip", "keyed, gzip, 3,000/s", 3000, settings={"producer.compression.type": "gzip"}, goal=5),
    Row("lz4", "keyed, lz4, 5,000/s", 5000, settings={"producer.compression.type": "lz4"}),
    Row("snappy", "keyed, snappy, 5,000/s", 5000, settings={"producer.compression.type": "snappy"}),
    Row("share", "share group, 10 partitions, 10,000/s", 10_000, settings={"share": 1, "partitions": 10}, goal=5),
    BULK,
    replace(BULK, name="neighbor", title="50 MB/s, beside a writer of 200 MB/s", goal=None, has_floor=False, neighbor="writer"),
    replace(BULK, name="cold", title="50 MB/s, beside a consumer of cold data", goal=None, has_floor=False, neighbor="reader"),
    Row("transactions", "transactions of 100 ms, 10 partitions, 5,000/s", 5000, settings={
        "commit.ms": 100, "partitions": 10, "consumer.isolation.level": "read_committed"}),
    Row("flush", "`flush.messages=1`, 10 partitions, 1,000/s", 1000, settings={
        "partitions": 10, "topic.flush.messages": 1}),
    Row("idle", "2,000 partitions, 20 of them written, 2,000/s", 2000, settings={"partitions": 2000, "written": 20}),
    Row("secure", "keyed, mutual TLS, 1,000 ACLs, 5,000/s", 5000, "secure", {"acls": 1000}),
    Row("replicated", "keyed, three nodes, RF 3, 5,000/s", 5000, "three", has_floor=True),
]
LOADS = [1000, 2500, 5000, 10_000, 20_000, 40_000]
"""The rates of the latency plot, with the keyed workload."""
LONG = Row("long", "keyed, 10 partitions, 5,000/s, rolls and retention", 5000, settings={
    "partitions": 10, "topic.segment.bytes": 16 << 20, "topic.retention.bytes": 64 << 20})
