"""A broker or cluster under test: its topics, its files and its CPU meter."""
import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from workloads.brokers import Broker

from harness import probe
from harness.node import until
from pressure import wire
from pressure.deployment import GROUP, SETUP_SECONDS, TARGET, retry
from pressure.wire import Request, array

CLIENT_ID = "paths"
PARTITIONS = range(10)
#: Resource types of configs.
TOPIC_CONFIG, GROUP_CONFIG = 2, 32
#: Vltava writes held-back appends within this time.
TRAILING_SECONDS = 0.1
#: Well beyond the second for which Vltava serves a batch without verifying it again.
AGE_SECONDS = 2.5


class WorkNotDone(Exception):
    """The broker's responses or files are not those of the work that was measured."""


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise WorkNotDone(f"{what}: found {found!r:.200}, expected {expected!r:.200}")


@dataclass
class Cost:
    units: float = 0
    cpu_seconds: float = 0
    compiler_seconds: float = 0

    def __add__(self, other: Cost) -> Cost:
        return Cost(self.units + other.units, self.cpu_seconds + other.cpu_seconds, self.compiler_seconds + other.compiler_seconds)

    @property
    def cpu(self) -> float:
        """Microseconds a unit, without a JVM's compiler threads."""
        return self.cpu_seconds * 1e6 / self.units

    @property
    def compiling(self) -> float:
        """The same of those threads."""
        return self.compiler_seconds * 1e6 / self.units


Runs = AsyncGenerator[Cost]


class Server:
    """The first node leads all partitions, and gets all requests."""

    def __init__(self, broker: Broker, scale: float, settle: Callable[[], None]) -> None:
        self.broker = broker
        self.address = broker.address
        self.scale = scale
        #: Prepares the host for a measurement.
        self.settle = settle
        #: A warm-up does not pause.
        self.is_warming_up = False

        self.topics: list[str] = []
        self.names_used = 0
        until(lambda: len(retry(lambda: probe.metadata(self.address, []))[0]) == len(broker.pids), SETUP_SECONDS, "all brokers", pause=0.1)

    def scaled(self, count: float) -> int:
        return max(1, round(count * self.scale))

    @contextmanager
    def measure(self) -> Iterator[Cost]:
        """The caller counts the units."""
        if not self.is_warming_up:
            self.settle()

        cost = Cost()
        before = self.broker.cpu()
        yield cost
        cost.cpu_seconds, cost.compiler_seconds = (end - start for start, end in zip(before, self.broker.cpu(), strict=True))

    async def repeat(self, step: Callable[[], Awaitable[float]]) -> Cost:
        """Measures a closed loop of a second, times the scale. A step returns its units."""
        with self.measure() as cost:
            deadline = time.monotonic() + self.scale
            while time.monotonic() < deadline or not cost.units:
                cost.units += await step()
            await asyncio.sleep(TRAILING_SECONDS)
        return cost

    async def let_records_age(self) -> None:
        if not self.is_warming_up:
            await asyncio.sleep(AGE_SECONDS)

    def request(self, request: Request) -> probe.Reader:
        return probe.ask(self.address, request.key, request.version, request.body, SETUP_SECONDS, request.is_flexible)

    def choose_name(self) -> str:
        """A new one. All have the same length, and so have the requests."""
        self.names_used += 1
        return f"path{self.names_used:06}"

    def create_topic(self, configs: dict[str, str] | None = None, replicas: Sequence[int] = (TARGET,), partitions: range = PARTITIONS) -> str:
        topic = self.choose_name()
        wire.check_named("CreateTopics", self.request(wire.create_topic(topic, [replicas] * len(partitions), configs or {})))
        self.topics.append(topic)
        retry(lambda: self.find_ends(topic, partitions))
        return topic

    def delete_topics(self) -> None:
        """Waits until the files are gone, or the next run would pay for that."""
        if not self.topics:
            return

        response = self.request(Request(20, 3, array(map(probe.string, self.topics)) + wire.int32(wire.TIMEOUT_MS)))
        wire.check_named("DeleteTopics", response)
        while self.topics:
            self.await_deletion(self.topics.pop(), range(1, len(self.broker.pids) + 1))

    def await_deletion(self, topic: str, nodes: Sequence[int]) -> None:
        directories = [self.broker.log_dirs[node - 1] for node in nodes]
        until(lambda: not any(any(directory.glob(f"{topic}-*")) for directory in directories), SETUP_SECONDS, f"the deletion of {topic}", pause=0.05)

    def set_config(self, kind: int, name: str, key: str, value: str) -> None:
        change = probe.string(key) + b"\0" + probe.string(value)
        response = self.request(Request(44, 0, array([bytes([kind]) + probe.string(name) + array([change])]) + b"\0"))
        wire.check("IncrementalAlterConfigs", response.take("iih")[2])

    def await_coordinator(self, key: str, kind: int = GROUP) -> None:
        request = Request(10, 2, probe.string(key) + bytes([kind]))
        retry(lambda: wire.check("FindCoordinator", self.request(request).take("ih")[1]))

    def find_ends(self, topic: str, partitions: range = PARTITIONS) -> set[int]:
        """The distinct last stable offsets."""
        return {probe.offset(self.address, topic, partition, timeout=SETUP_SECONDS, committed=True) for partition in partitions}

    def list_segments(self, topic: str, node: int = TARGET) -> list[Path]:
        return sorted(self.broker.log_dirs[node - 1].glob(f"{topic}-*/*.log"))

    def count_log_bytes(self, topic: str, node: int = TARGET) -> int:
        return sum(path.stat().st_size for path in self.list_segments(topic, node))
