"""Upgrades three nodes from OLD_BINARY to $NODE_BINARY (or a release build) and back, one at a time. They use
SASL_SSL between brokers and on the controller listener, and enforce ACLs. Meanwhile clients produce and
consume with SCRAM, OAuth and mutual TLS, and a denied user keeps trying on every node. In each mixed
state the quorum leader is killed, and transfers its leadership."""

import argparse
import itertools
import re
import shutil
import signal
import socket
import ssl
import struct
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer

from clients.logins.stage import Stage, password, user
from harness import probe
from harness.cluster import Node
from harness.node import until
from harness.versions import Versions

from .model import TIMEOUT_SECONDS, run
from .wire import SASL_HANDSHAKE, Connection

WORKLOADS = ["mutual TLS", "SASL_SSL SCRAM-SHA-256", "SASL_SSL OAUTHBEARER"]
PARTITIONS = 3
#: Records that each partition must take and deliver between two steps.
PROGRESS = 300
DENIED_USER = user("PLAIN")
#: TOPIC_AUTHORIZATION_FAILED for both Produce and Fetch.
DENIED = (29, 29)

#: Values by partition and offset.
Records = dict[tuple[int, int], bytes]


class Workload:
    """An idempotent producer and a consumer group on one topic."""

    def __init__(self, cell: dict[str, Any]) -> None:
        self.name, self.topic, login = cell["name"], cell["topic"], cell["login"]
        names = {"protocol": "security.protocol", "ca": "ssl.ca.location", "certificate": "ssl.certificate.location",
                 "key": "ssl.key.location", "mechanism": "sasl.mechanism", "user": "sasl.username",
                 "password": "sasl.password"}
        self.settings = {key: login[name] for name, key in names.items() if name in login}
        self.settings |= {"bootstrap.servers": ",".join(login["servers"]), "log_level": 0}
        if "token" in login:
            self.settings["oauth_cb"] = lambda _: (login["token"], time.time() + 3600)
        self.acknowledged: Records = {}
        self.consumed: Records = {}
        self.positions = [0] * PARTITIONS
        self.errors: list[str] = []

    def produce(self, stop: threading.Event) -> None:
        def on_delivery(error: object, message: Any) -> None:
            if error:
                self.errors.append(str(error))
            else:
                self._record(self.acknowledged, message)
        producer, numbers = Producer(self.settings | {"enable.idempotence": True}), itertools.count()
        while not stop.wait(0.02):
            for number in itertools.islice(numbers, 12):
                producer.produce(self.topic, b"%0200d" % number, partition=number % PARTITIONS, on_delivery=on_delivery)
            producer.poll(0)
        if left := producer.flush(TIMEOUT_SECONDS):
            self.errors.append(f"{left} records were never acknowledged")

    def consume(self, group: str, into: Records, is_done: Callable[[], bool]) -> None:
        settings = self.settings | {"group.id": f"{self.topic}-{group}", "auto.offset.reset": "earliest"}
        with closing(Consumer(settings)) as consumer:
            consumer.subscribe([self.topic])
            while not is_done():
                for message in consumer.consume(1000, 0.1):
                    if message.error():
                        self.errors.append(str(message.error()))
                    else:
                        self._record(into, message)
                        self.positions[message.partition()] = message.offset()

    def _record(self, into: Records, message: Any) -> None:
        position = message.partition(), message.offset()
        if into.setdefault(position, message.value()) != message.value():
            self.errors.append(f"two different records at {position}")

    def verify(self) -> str:
        stored: Records = {}
        deadline = time.monotonic() + TIMEOUT_SECONDS
        self.consume("final", stored, lambda: stored.keys() >= self.acknowledged.keys() or time.monotonic() > deadline)
        lost = (self.acknowledged.items() | self.consumed.items()) - stored.items()
        extra = stored.items() - self.acknowledged.items()
        summary = f"{self.name}: {len(self.acknowledged)} acknowledged, {len(lost)} lost, {len(extra)} unexpected"
        if lost or extra or self.errors:
            raise RuntimeError(f"{summary}; client errors: {self.errors[:3]}")
        return summary


class Upgrade:
    def __init__(self, directory: Path, old: Path) -> None:
        self.stage = Stage(directory)
        self.cluster, self.new = self.stage.cluster, self.stage.cluster.program
        self.stage.program, self.cluster.program = str(old), old
        self.nodes: list[Node] = list(self.cluster.nodes.values())
        self.cells = [cell for cell in self.stage.cells() if cell["name"] in WORKLOADS]
        self.workloads = [Workload(cell) for cell in self.cells]
        self.tls = ssl.create_default_context(cafile=self.stage.authority.ca)
        self.denials: Counter[int] = Counter()
        self.stop = threading.Event()
        self.tasks: list[Future[None]] = []

    def admin(self, tool: str, *arguments: str) -> str:
        return run(self.stage.program, tool, "--bootstrap-server", ",".join(self.stage.servers["SASL_SSL"]),
                   "--command-config", self.stage.admin, *arguments)

    def attempt(self, node: Node) -> tuple[int, int]:
        """The error codes of a Produce and a Fetch by the denied user. A real client would stop at Metadata."""
        host, port = self.stage.servers["SASL_SSL"][node.id - 1].split(":")
        partition = struct.pack(">i", 1) + probe.string(self.workloads[0].topic) + struct.pack(">ii", 1, 0)
        with (socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as plain,
              self.tls.wrap_socket(plain, server_hostname=host) as peer):
            connection = Connection(peer)
            connection.checked(SASL_HANDSHAKE, probe.string("PLAIN"))
            connection.send(f"\0{DENIED_USER}\0{password(DENIED_USER)}")
            produce = connection.request(0, 3, struct.pack(">hhi", -1, 1, 1000) + partition + struct.pack(">i", 0))
            fetch = connection.request(
                1, 4, struct.pack(">iiiib", -1, 0, 0, 1, 0) + partition + struct.pack(">qi", 0, 1))
        at = len(partition)
        return struct.unpack_from(">h", produce, at)[0], struct.unpack_from(">h", fetch, 4 + at)[0]

    def deny(self) -> None:
        """Allows the user first: losing only the later DENY would then show."""
        acl = [f"User:{DENIED_USER}", "--operation", "All", "--topic", self.workloads[0].topic]
        self.admin("acls", "--add", "--allow-principal", *acl)
        self.wait(lambda: all(DENIED[0] not in self.attempt(node) for node in self.nodes), "the ALLOW")
        self.admin("acls", "--add", "--deny-principal", *acl)
        self.wait(lambda: all(self.attempt(node) == DENIED for node in self.nodes), "the DENY")

    def keep_attempting(self, node: Node) -> None:
        while not self.stop.wait(0.02):
            with suppress(OSError):  # The node is restarting.
                if (codes := self.attempt(node)) != DENIED:
                    raise RuntimeError(f"node {node.id} returned {codes} to the denied user")
                self.denials[node.id] += 1

    def wait(self, condition: Callable[[], bool], what: str) -> None:
        def check() -> bool:
            for task in filter(Future.done, self.tasks):
                task.result()
            return condition()
        until(check, 2 * TIMEOUT_SECONDS, what, lambda: all(node.alive() for node in self.nodes), 0.2)

    def await_progress(self) -> None:
        def positions() -> list[int]:
            return [position for workload in self.workloads for position in workload.positions]
        self.wait(lambda: "Topic:" not in self.admin("topics", "--describe", "--under-replicated-partitions"),
                  "all replicas in sync")
        before, denials = positions(), self.denials.copy()
        self.wait(lambda: all(now >= then + PROGRESS for now, then in zip(positions(), before, strict=True)),
                  "new records on every partition")
        self.wait(lambda: all(self.denials[node.id] > denials[node.id] for node in self.nodes), "denials on every node")

    def settle(self) -> None:
        # Restarted brokers must lead too, or followers of the other version would never fetch from them.
        self.await_progress()
        self.admin("leader-election", "--election-type", "preferred", "--all-topic-partitions")
        self.await_progress()

    def find_leader(self) -> tuple[int, int]:
        status = dict(re.findall(r"(\w+):\s+(-?\d+)", self.admin("metadata-quorum", "describe", "--status")))
        return int(status["LeaderId"]), int(status["LeaderEpoch"])

    def steps(self, cleanup: ExitStack) -> Iterator[str]:
        """Yields a line for each check that passed."""
        cleanup.callback(self.stage.down)
        self.stage.up()
        self.stage.furnish(self.cells)
        self.deny()
        jobs = [partial(self.keep_attempting, node) for node in self.nodes]
        for load in self.workloads:
            jobs += [partial(load.produce, self.stop), partial(load.consume, "live", load.consumed, self.stop.is_set)]
        pool = cleanup.enter_context(ThreadPoolExecutor(len(jobs)))
        cleanup.callback(self.stop.set)
        self.tasks = [pool.submit(job) for job in jobs]
        self.await_progress()
        yield "the old cluster serves the load"
        yield from Versions(self.cluster, self.new, self.find_leader, self.settle).upgrade_and_return()
        self.stop.set()
        for task in self.tasks:
            task.result()
        yield f"the denied user was denied in all {self.denials.total()} attempts"
        yield from (workload.verify() for workload in self.workloads)


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # So that the servers are stopped.
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", metavar="OLD_BINARY", type=Path, help="the version to upgrade from")
    old = parser.parse_args().old.resolve()
    if not old.is_file():
        parser.error(f"{old}: no such file")
    directory, passed, failed = Path(tempfile.mkdtemp(prefix="vltava-upgrade-")), 0, 0
    try:
        with ExitStack() as cleanup:
            for line in Upgrade(directory, old).steps(cleanup):
                print(f"ok   {line}", flush=True)
                passed += 1
        shutil.rmtree(directory)
    except (RuntimeError, OSError) as error:
        print(f"FAIL {error}\nfiles and logs: {directory}")
        failed = 1
    print(f"{passed} passed, {failed} failed")
    return failed
