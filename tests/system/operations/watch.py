"""What goes on between the requests of steps: brokers that stop responding or are fenced, and nodes that spin."""
import re
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Self

from harness import probe
from harness.cluster import Node

#: The longest pause in "Failover" of docs/deployment.md, the timeout of our client, and its pause before a retry.
STALL_SECONDS = 3.5 + 3 + 1
FENCED = re.compile(rb"roker (\d+) was fenced: ")
INTERVAL_SECONDS = 0.5
#: The silence after which a witness names a broker, and two heartbeats.
PROBE_SECONDS = 1 + 2 * 0.25
#: A node spins if it is busy for this share of each interval, until it has used so much CPU time.
BUSY_SHARE, SPIN_CPU_SECONDS = 0.8, 3


def names_silent_brokers(witness: Node) -> bool:
    log = (witness.folder / "console.log").read_bytes().rpartition(b"Starting Vltava")[2]
    return log.rfind(b"do not respond to probes") > log.rfind(b"brokers respond to probes")


def waited_for_cpu(nodes: Iterable[Node]) -> dict[str, int]:
    """Nanoseconds by thread, for the nodes and for this process."""
    waits = {}
    for pid in ["self", *(node.pid for node in nodes)]:
        with suppress(OSError):
            for task in Path(f"/proc/{pid}/task").iterdir():
                with suppress(OSError, IndexError):
                    waits[task.name] = int((task / "schedstat").read_text().split()[1])
    return waits


class Stopwatch:
    """The manual's bounds are for a machine that has time for its nodes. So this leaves out the time in which any of
    their threads was ready to run, and did not: on an overloaded machine it stands still."""

    def __init__(self, nodes: Iterable[Node]) -> None:
        self.nodes = list(nodes)
        self.waits = waited_for_cpu(self.nodes)
        self.began = time.monotonic()

    def exceeds(self, seconds: float) -> bool:
        elapsed = time.monotonic() - self.began
        if elapsed <= seconds:
            return False

        waits = waited_for_cpu(self.nodes)
        return elapsed - sum(max(wait - self.waits.get(thread, 0), 0) for thread, wait in waits.items()) / 1e9 > seconds


class Pulse(threading.Thread):
    """Notes a broker that should serve clients, and does not respond for longer than the manual allows."""

    def __init__(self, node: Node, should_serve: Callable[[Node], bool]) -> None:
        super().__init__()
        self.node = node
        self.should_serve = should_serve
        self.has_stalled = False
        self.is_over = threading.Event()

    def run(self) -> None:
        silence: Stopwatch | None = None
        while not self.is_over.wait(INTERVAL_SECONDS):
            if not self.should_serve(self.node) or probe.answers(self.node.address):
                silence = None
            elif silence is None:
                silence = Stopwatch([self.node])
            elif silence.exceeds(STALL_SECONDS):
                self.has_stalled = True

    def close(self) -> None:
        self.is_over.set()
        self.join()


class Fences:
    """On a busy machine a broker can be fenced without a fault of ours. That is an unplanned change of leader."""

    def __init__(self, controllers: Iterable[Node]) -> None:
        self.positions = {node.folder / "console.log": 0 for node in controllers}

    def take(self) -> set[int]:
        """The brokers that were fenced since the last call, other than after a controlled shutdown."""
        fenced: set[int] = set()
        for path, position in self.positions.items():
            with suppress(FileNotFoundError), open(path, "rb") as log:
                log.seek(position)
                lines = log.read().rpartition(b"\n")[0]
                self.positions[path] += len(lines)
                fenced.update(map(int, FENCED.findall(lines)))
        return fenced


class Spins(threading.Thread):
    """Notes a node that never rests. On a busy host a spin gets little CPU, but its thread is always ready to run."""

    def __init__(self, nodes: Iterable[Node]) -> None:
        super().__init__()
        self.nodes = list(nodes)
        self.culprit: str | None = None
        #: Set after each interval in which all nodes have rested.
        self.is_calm = False
        self.is_over = threading.Event()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_over.set()
        self.join()

    @staticmethod
    def sample(node: Node) -> dict[Path, list[float]]:
        """The seconds that each thread has run, and has waited for a CPU."""
        threads = {}
        with suppress(OSError):
            for task in Path(f"/proc/{node.pid}/task").iterdir():
                with suppress(OSError):
                    threads[task] = [int(field) / 1e9 for field in (task / "schedstat").read_text().split()[:2]]
        return threads

    def run(self) -> None:
        before, began = {node: self.sample(node) for node in self.nodes}, time.monotonic()
        # The CPU time of each node since it last rested.
        streaks = dict.fromkeys(self.nodes, 0.0)
        while not self.is_over.wait(INTERVAL_SECONDS):
            after, now = {node: self.sample(node) for node in self.nodes}, time.monotonic()
            for node, threads in after.items():
                spent = [(ran - before[node][task][0], waited - before[node][task][1])
                         for task, (ran, waited) in threads.items() if task in before[node]]
                cpu = sum(ran for ran, _ in spent)
                is_busy = max([cpu, *map(sum, spent)]) > BUSY_SHARE * (now - began)
                streaks[node] = streaks[node] + cpu if is_busy else 0
                if streaks[node] > SPIN_CPU_SECONDS and not self.culprit:
                    self.culprit = f"node {node.id} has used {streaks[node]:.0f} s of CPU without a rest, at {time.strftime('%T', time.gmtime())}"
            self.is_calm |= not any(streaks.values())
            before, began = after, now
