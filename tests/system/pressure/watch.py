"""Observes the nodes during a case: their processes, their metadata, their probes and their logs."""
import os
import re
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import probe

from .deployment import NODES, Deployment, VltavaNodes, retry
from .quiet import TOPIC, TRANSACTION_TOPIC
from .wire import MIB

#: For binaries that do not state their bounds.
THREADS_MAX, BUDGET_BYTES = 128, 704 * MIB
#: Events that can be over between two polls.
ALARMING_LINE = re.compile(rf"has fenced this broker|Fencing broker|panicked at|OutOfMemoryError|Shrinking ISR.*\b{TOPIC}-|\b{TOPIC}-.*Shrinking ISR")


@dataclass(frozen=True)
class Usage:
    at: float
    threads: int
    #: Resident and anonymous.
    memory_mib: float


def read_usage(pid: int) -> Usage:
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    if "RssAnon" not in fields:
        raise ProcessLookupError(pid)
    return Usage(time.monotonic(), int(fields["Threads"]), int(fields["RssAnon"].split()[0]) / 1024)


def count_descriptors(pid: int, prefix: str = "") -> int:
    count = 0
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            count += os.readlink(link).startswith(prefix)
    return count


class NodeWatch:
    """Each kind of poll has a thread, so that one without a response delays no other."""

    def __init__(self, nodes: Deployment, node: int) -> None:
        self.nodes = nodes
        self.node = node
        self.pid = nodes.pid(node)
        self.log_start = nodes.log(node).stat().st_size
        self.sockets_before = count_descriptors(self.pid, "socket:")
        self.partitions_before = retry(self.read_metadata)[1]

        metrics = retry(lambda: nodes.read_metrics(node)) if isinstance(nodes, VltavaNodes) else {}
        self.threads_max = int(metrics.get("vltava_threads_max", THREADS_MAX))
        self.budget_bytes = metrics.get("vltava_memory_budget_bytes", BUDGET_BYTES)

        self.usage = [read_usage(self.pid)]
        self.has_ended = False
        self.missed_probes = 0
        self.overloaded: set[str] = set()
        #: The first of each kind.
        self.events: dict[str, str] = {}

        self.stopped = threading.Event()
        nodes.cleanup.callback(self.stopped.set)
        for poll in [(self.poll_process, 0.05), (self.poll_metadata, 0.25), (self.poll_http, 2)]:
            threading.Thread(target=self.repeat, args=poll, daemon=True).start()

    def repeat(self, poll: Callable[[], None], seconds: float) -> None:
        while not self.stopped.wait(seconds):
            with suppress(OSError):
                poll()

    def note(self, kind: str, text: str) -> None:
        self.events.setdefault(kind, f"{kind}: node {self.node} {text}")

    def poll_process(self) -> None:
        try:
            self.usage.append(read_usage(self.pid))
        except (FileNotFoundError, ProcessLookupError):
            self.has_ended = True
            self.note("abort", f"ended: {self.nodes.log(self.node).read_text(errors='replace')[-300:]!r}")
            self.stopped.set()

    def read_metadata(self) -> tuple[list[int], dict[str, dict[str, Any]]]:
        brokers, _, topics = probe.metadata(self.nodes.addresses[self.node], [TOPIC, TRANSACTION_TOPIC], 10)
        return sorted(brokers), {f"{topic}-{partition}": {"leader": row["leader"], "epoch": row["epoch"], "isr": sorted(row["isr"])}
                                 for topic, rows in topics.items() for partition, row in rows.items()}

    def poll_metadata(self) -> None:
        brokers, partitions = self.read_metadata()
        if brokers != list(NODES):
            self.note("fencing", f"listed only the brokers {brokers}")
        for name, before in self.partitions_before.items():
            if partitions.get(name) != before:
                self.note("leader or ISR", f"saw {name} change from {before} to {partitions.get(name)}")

    def poll_http(self) -> None:
        if not isinstance(self.nodes, VltavaNodes):
            return

        status, text = self.nodes.get(self.node, "/livez")
        if status is None:
            self.missed_probes += 1
        elif status != 200:
            self.note("liveness", f"failed /livez with {status}: {text.strip()}")
        self.overloaded |= self.nodes.read_overloaded(self.node)

    def stop(self) -> None:
        self.stopped.set()
        self.poll_process()
        try:
            self.poll_metadata()
        except OSError as error:
            self.note("leader or ISR", f"returned no metadata: {error}")

        for line in self.nodes.log(self.node).read_bytes()[self.log_start:].decode(errors="replace").splitlines():
            if ALARMING_LINE.search(line):
                self.note("log", f"logged: {line[:200]}")

    @property
    def peak_threads(self) -> int:
        return max(usage.threads for usage in self.usage)

    @property
    def peak_mib(self) -> float:
        return max(usage.memory_mib for usage in self.usage)
