"""What the host gives the nodes. A new condition is a subclass, and a row in `CONDITIONS`."""
from .deployment import NODES, Deployment, KafkaNodes
from .wire import MIB


class Condition:
    """The constructor runs before the nodes start, and registers what must be undone in `nodes.cleanup`."""

    #: What it adds to the quiet client's latency, even with a perfect broker.
    added_latency_ms = 0

    def __init__(self, nodes: Deployment) -> None:
        self.nodes = nodes

    def relax(self) -> None:
        """The nodes have started, and the pressures are about to write their data."""

    def apply(self) -> None:
        """The measurement begins."""


class QuarterCore(Condition):
    PERIOD_US = 100_000
    #: The quota stops a node for most of a period. A replicated record and its delivery take four steps.
    added_latency_ms = 400

    def __init__(self, nodes: Deployment) -> None:
        super().__init__(nodes)
        self.groups = [nodes.cgroup(node, "cpu") for node in NODES]

        # Both size their pools by the quota at their start, but Kafka's start would take minutes with it.
        self.limit(self.PERIOD_US if isinstance(nodes, KafkaNodes) else self.PERIOD_US // 4)

    def limit(self, quota_us: int | None) -> None:
        for group in self.groups:
            if group.is_v2:
                group.write("cpu.max", f"{quota_us or 'max'} {self.PERIOD_US}")
            else:
                group.write("cpu.cfs_period_us", self.PERIOD_US)
                group.write("cpu.cfs_quota_us", quota_us or -1)

    def relax(self) -> None:
        self.limit(None)

    def apply(self) -> None:
        self.limit(self.PERIOD_US // 4)


class SmallMemory(Condition):
    BYTES = 512 * MIB

    def __init__(self, nodes: Deployment) -> None:
        super().__init__(nodes)
        for node in NODES:
            group = nodes.cgroup(node, "memory")
            group.write("memory.max" if group.is_v2 else "memory.limit_in_bytes", self.BYTES)
            for no_swap, value in [("memory.swap.max", 0), ("memory.memsw.limit_in_bytes", self.BYTES)]:
                if group.has(no_swap):
                    group.write(no_swap, value)

            if isinstance(nodes, KafkaNodes):
                nodes.launchers[node] += ["env", "KAFKA_HEAP_OPTS=-Xmx256M -Xms256M"]


class ThreadLimit(Condition):
    def __init__(self, nodes: Deployment) -> None:
        super().__init__(nodes)
        for node in NODES:
            nodes.cgroup(node, "pids").write("pids.max", 128)


class NoNewThreads(Condition):
    """A node that keeps to a maximum of threads never meets `ThreadLimit`, but it meets this."""

    def __init__(self, nodes: Deployment) -> None:
        super().__init__(nodes)
        self.groups = [nodes.cgroup(node, "pids") for node in NODES]

    def apply(self) -> None:
        for group in self.groups:
            group.write("pids.max", group.read("pids.current"))


CONDITIONS: dict[str, type[Condition]] = {
    "quarter-core": QuarterCore,
    "512-mib": SmallMemory,
    "128-threads": ThreadLimit,
    "no-new-threads": NoNewThreads,
}
