"""The bounds of a case. Each function yields what violates them."""
from collections.abc import Iterator, Sequence

from harness import probe

from .conditions import Condition
from .deployment import Deployment, VltavaNodes
from .load import Pressure
from .quiet import OPERATIONS, Latency
from .watch import NodeWatch, count_descriptors
from .wire import KIB, MIB

P99_MS_MAX = 100
CONNECTION_BYTES = 256 * KIB
#: Connections that the nodes and the observers open on demand.
SPARE_SOCKETS = 20


def judge_bounds(watch: NodeWatch, pressures: Sequence[Pressure]) -> Iterator[str]:
    if watch.peak_threads > watch.threads_max:
        yield f"threads: node {watch.node} had {watch.peak_threads}, of at most {watch.threads_max}"

    connections = watch.sockets_before + sum(pressure.clients for pressure in pressures)
    growth = watch.budget_bytes + max(pressure.largest_request for pressure in pressures) + connections * CONNECTION_BYTES
    mib_max = watch.usage[0].memory_mib + growth / MIB
    if watch.peak_mib > mib_max:
        yield f"memory: node {watch.node} had {watch.peak_mib:.0f} MiB, of at most {mib_max:.0f}"


def judge_latency(nodes: Deployment, conditions: Sequence[Condition], latencies: dict[str, Latency], when: str) -> Iterator[str]:
    write_ms_max = P99_MS_MAX + sum(condition.added_latency_ms for condition in conditions)

    # The coordinators' topics have a replica on a slow node too, and rightly wait for it.
    for operation in ["produce", "delivery"] if nodes.slow_nodes else list(OPERATIONS):
        p99 = latencies[operation].p99
        p99_max = OPERATIONS[operation] * write_ms_max
        if p99 > p99_max:
            yield f"latency: the p99 of {operation} {when} was {p99:.0f} ms, of at most {p99_max}"


def find_abnormal(watch: NodeWatch, is_timed: bool) -> Iterator[str]:
    nodes = watch.nodes
    topics = probe.metadata(nodes.addresses[watch.node], None, 10)[2]
    degraded = [f"{topic}-{partition}" for topic, rows in topics.items() for partition, row in rows.items()
                if row["leader"] < 0 or len(row["isr"]) < len(row["replicas"])]
    if degraded:
        yield f"lists {len(degraded)} offline or under-replicated partitions, such as {degraded[0]}"

    sockets = count_descriptors(watch.pid, "socket:")
    if sockets > watch.sockets_before + SPARE_SOCKETS:
        yield f"has {sockets} sockets, and had {watch.sockets_before} before"

    if isinstance(nodes, VltavaNodes):
        for path in ["/livez", "/readyz", "/healthz"]:
            status, text = nodes.get(watch.node, path)
            if status != 200:
                yield f"fails {path} with {status}: {text[:200]!r}"

        # Other tests may keep the host busy.
        if short := nodes.read_overloaded(watch.node) - (set() if is_timed else {"cpu", "disk"}):
            yield f"is still short of {', '.join(sorted(short))}"


def judge_recovery(watches: Sequence[NodeWatch], is_timed: bool) -> Iterator[str]:
    for watch in watches:
        try:
            yield from (f"recovery: node {watch.node} {text}" for text in find_abnormal(watch, is_timed))
        except OSError as error:
            yield f"recovery: node {watch.node} does not respond: {error}"
