"""A cluster of three brokers, and rounds on it: write, corrupt, scrub, judge."""

import http.client
import json
import random
import re
import signal
import struct
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from clients.reported import wire
from harness import probe, replicas
from harness.cluster import Cluster, Node
from harness.node import free_ports

from .cases import (
    FLAVORS,
    IMMUTABLE,
    INTERNAL,
    NODE,
    PATTERNS,
    RECORDS,
    Case,
    Version,
    inject,
    read_files,
    unknown_files,
)
from .workload import (
    INTERNAL_PARTITIONS,
    Coordinated,
    Event,
    Topic,
    check,
    partition_state,
    retry,
)

#: A batch is served unverified for a second after its append, and the manifest that proves a lost
#: tail is written once a second.
SETTLE_SECONDS = 1.5
SETTINGS = {
    "offsets.topic.num.partitions": INTERNAL_PARTITIONS,
    "transaction.state.log.num.partitions": INTERNAL_PARTITIONS,
    # So that every kind of file exists, in several versions.
    "log.retention.check.interval.ms": 1000,
    "log.cleaner.backoff.ms": 200,
    "log.flush.offset.checkpoint.interval.ms": 1000,
    "log.flush.start.offset.checkpoint.interval.ms": 1000,
    "replica.high.watermark.checkpoint.interval.ms": 1000,
    "metadata.log.max.record.bytes.between.snapshots": 4096,
}


def parallel[T, R](work: Callable[[T], R], items: Iterable[T]) -> list[R]:
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(work, items))


class Rounds:
    def __init__(self, folder: Path, binary: Path, seed: int, combined: bool) -> None:
        roles = {"combined": 3} if combined else {"controllers": 1, "brokers": 3}
        self.cluster = Cluster.make(
            folder, **roles, program=binary, changes=SETTINGS, namespaces=False
        )
        self.seed = seed
        self.nodes: list[Node] = self.cluster.brokers()
        self.http_ports = {node.id: free_ports(1, node.host)[0] for node in self.nodes}
        for node in self.nodes:
            with node.config.open("a") as config:
                config.write(f"vltava.http.listener={node.host}:{self.http_ports[node.id]}\n")
        self.cluster.format()
        self.stopped = list(self.cluster.nodes.values())
        self.topics: list[Topic] = []
        self.coordinated: list[Coordinated] = []
        self.versions: dict[Path, list[Version]] = defaultdict(list)
        self.injected: dict[Case, str | None] = {}
        self.failures: list[str] = []
        self.retention_ms = 10**9

    def start(self) -> None:
        """Starts the nodes that were stopped on purpose: one that ended by itself is a failure."""
        while self.stopped:
            self.stopped.pop().start()
        for node in self.nodes:
            node.wait_ready(60)
        retry(self.check_in_sync)

    def check_in_sync(self) -> None:
        for node in self.nodes:
            brokers, _, topics = probe.metadata(node.address)
            behind = [
                f"{name}-{index}"
                for name, rows in topics.items()
                for index, row in rows.items()
                if row["leader"] < 0 or len(row["isr"]) < len(row["replicas"])
            ]
            if len(brokers) < len(self.nodes) or behind:
                raise OSError(
                    f"node {node.id} knows brokers {list(brokers)}; not in sync: {behind}"
                )

    def stop(self, state: str) -> None:
        if state == "running":
            return
        self.stopped = list(self.cluster.nodes.values())
        for nodes in (self.nodes, self.stopped):  # Brokers first.
            for node in nodes:
                node.signal(signal.SIGTERM if state == "stop" else signal.SIGKILL)
            for node in nodes:
                node.gone(60)

    def vltava(self, *words: str | Path) -> tuple[int, str]:
        done = subprocess.run(
            [self.cluster.program, *words], capture_output=True, text=True, timeout=600, check=False
        )
        return done.returncode, done.stdout + done.stderr

    def get(self, node: Node, path: str) -> tuple[int, str]:
        connection = http.client.HTTPConnection(node.host, self.http_ports[node.id], timeout=30)
        connection.request("GET", path)
        with connection.getresponse() as response:
            return response.status, response.read().decode()

    def remember(self, directory: str, *patterns: str) -> None:
        for node in self.nodes:
            self.versions[node.data / directory].append(
                read_files(node.data / directory, *patterns)
            )

    def corrupt(self, case: Case, directory: Path) -> None:
        # A running node may replace the file meanwhile.
        self.injected[case] = retry(
            partial(inject, case, directory, self.versions[directory], self.seed)
        )
        with (self.cluster.folder / "faults.log").open("a") as log:
            log.write(f"{time.strftime('%T')} {case}: {self.injected[case]}\n")

    def victim(self, role: str, leader: int) -> Node:
        return self.nodes[leader % len(self.nodes) if role == "follower" else leader - 1]

    def write_all(self) -> None:
        parallel(Topic.write, [topic for topic in self.topics if not topic.failed])
        self.retention_ms += 1
        retry(
            lambda: check(
                "AlterConfigs",
                wire.alter(
                    self.nodes[0].address,
                    wire.TOPIC,
                    self.topics[0].name,
                    retention_ms=self.retention_ms,
                )[0],
            )
        )

    def prepare(self) -> None:
        """Fills the topics that show the effects of faults in a node's own files."""
        self.start()
        self.topics = [
            Topic(self.cluster, f"{flavor}-rf{rf}", flavor, rf)
            for flavor in FLAVORS
            for rf in (3, 1)
        ]
        self.coordinated = [
            Coordinated(self.cluster, p, self.topics[0].name) for p in range(INTERNAL_PARTITIONS)
        ]
        parallel(Coordinated.write, self.coordinated)
        for _ in range(5):
            self.write_all()
        self.stop("stop")
        self.remember("", *NODE.values())
        self.failures += [f"the matrix lacks {path}" for path in unknown_files(self.nodes[0].data)]
        self.start()
        self.topics[0].delete_before(5)

    def node_round(self, cases: list[Case]) -> None:
        """Corrupts several files of one node; the cases have the same state and role."""
        state = cases[0].state
        self.remember("", *NODE.values())
        if cases[0].role == "broker" and state != "stop":  # A clean stop stores the image.
            self.stop("stop")
            self.start()
        self.write_all()
        node = self.victim(cases[0].role, retry(self.cluster.active_controller))
        self.stop(state)
        identity = node.data / NODE["identity"]
        original = identity.read_bytes()
        for case in cases:
            if case.kind in IMMUTABLE:  # An earlier round may have removed it.
                for name, data in self.versions[node.data][0].items():
                    if name.match(NODE[case.kind]):
                        (node.data / name).write_bytes(data)
            self.corrupt(case, node.data)
        if state != "running" and any(case.kind == "identity" for case in cases):
            try:
                self.start()
            except RuntimeError as error:
                # A node that does not know who it is must refuse to start, and name the file.
                # With another valid cluster id it starts, and its peers must reject it.
                if node.alive() and "INCONSISTENT_CLUSTER_ID" in str(error):
                    node.kill()
                elif node.alive() or identity.name not in str(error):
                    raise
                identity.write_bytes(original)
                self.stopped.append(node)
        self.judge()

    def partition_round(self, cases: list[Case]) -> None:
        """Corrupts one replica in each of many partitions; the cases have the same state."""
        own = [case for case in cases if case.kind not in INTERNAL]
        created = parallel(
            lambda c: Topic(self.cluster, str(c), c.flavor, 1 if c.role == "sole" else 3), own
        )
        self.topics += created
        topics = dict(zip(own, created, strict=True))
        places = {case: (str(case), 0) for case in own}
        for kind in INTERNAL:
            places |= {case: (kind, p) for p, case in enumerate(c for c in cases if c.kind == kind)}
        for step in range(8):
            if step == 4:  # For a second leader epoch, and for snapshots.
                self.stop("stop")
                self.start()
            self.write_all()
            parallel(Coordinated.write, self.coordinated)
            for case, (name, index) in places.items():
                if case.fault == "older":
                    self.remember(f"{name}-{index}", PATTERNS[case.kind])
        for case, topic in topics.items():
            topic.may_fail = case.role == "sole" and case.kind in RECORDS
            if case.kind == "start-marker":
                topic.delete_before(30)
        time.sleep(SETTLE_SECONDS)
        leaders = {
            case: retry(partial(partition_state, self.cluster, *place))["leader"]
            for case, place in places.items()
        }
        self.stop(cases[0].state)
        for case, (name, index) in places.items():
            self.corrupt(case, self.victim(case.role, leaders[case]).data / f"{name}-{index}")
        self.judge()

    def final_round(self) -> None:
        """What was repaired takes writes and survives a crash, and what was not stays known."""
        self.write_all()
        self.stop("kill")
        self.judge()

    def judge(self) -> None:
        self.start()
        for topic in self.topics:
            topic.failed.clear()
        # Consumers meet half of the faults first, and the scrub the others.
        early = [
            t for t in self.topics if random.Random(f"{self.seed} early {t.name}").random() < 0.5
        ]
        self.histcheck("before-scrub", early, self.observe(early, lambda t: t.scans([None])))
        self.check_health(exact=False)
        code, report = self.vltava("scrub", "--bootstrap-server", self.cluster.bootstrap)
        (self.cluster.folder / "scrub.log").write_text(report)
        retry(self.check_in_sync)
        for topic in early:  # The scrub loads files that were put back, which may cure offsets.
            topic.failed.clear()
        events = self.observe(self.topics, self.read_replicas)
        self.check_report(code, report)
        self.check_health(exact=True)
        retry(self.check_metadata)
        events += [
            e for history in parallel(Coordinated.history, self.coordinated) for e in history
        ]
        self.histcheck("after-scrub", self.topics, events)

    def histcheck(self, name: str, topics: list[Topic], reads: list[Event]) -> None:
        if not topics:
            return
        events = [event for topic in topics for event in topic.history()] + reads
        path = self.cluster.folder / f"{name}.jsonl"
        path.write_text("".join(json.dumps(event) + "\n" for event in events))
        code, verdict = self.vltava("histcheck", path)
        if code:
            self.failures += re.findall(r"^(?:violation|FAIL).*", verdict, re.MULTILINE) or [
                verdict
            ]

    def observe(self, topics: list[Topic], read: Callable[[Topic], list[Event]]) -> list[Event]:
        def attempt(topic: Topic) -> list[Event]:
            try:
                return read(topic)
            except (OSError, RuntimeError, IndexError, struct.error) as error:
                self.failures.append(f"{topic.name}: {error}")
                return []

        return [event for events in parallel(attempt, topics) for event in events]

    def read_replicas(self, topic: Topic) -> list[Event]:
        events = topic.scans(retry(partial(partition_state, self.cluster, topic.name))["replicas"])
        if not topic.failed:
            retry(topic.check_derived_state)
        if topic.replicas > 1 and topic.flavor != "compacted":
            events += retry(partial(replicas.segments, self.cluster, topic.name))
        return events

    def check_report(self, code: int, report: str) -> None:
        """The scrub names exactly the offsets that consumers cannot read."""
        reported: dict[str, set[int]] = defaultdict(set)
        for line in re.findall(r"^(?:CORRUPT|NOT CHECKED).*", report, re.MULTILINE):
            if found := re.match(
                r"CORRUPT: broker \d+: (\S+\.sole\.\w+)-0: offsets (\d+) to (\d+)", line
            ):
                reported[found[1]].update(range(int(found[2]), int(found[3]) + 1))
            else:
                self.failures.append(line)
        if code != int(bool(reported)):
            self.failures.append(f"vltava scrub exited with {code}: {report[-200:]}")
        for topic in self.topics:
            if differing := topic.failed ^ reported[topic.name]:
                self.failures.append(
                    f"{topic.name}: the scrub and fetches disagree on offsets {sorted(differing)}"
                )

    def check_health(self, exact: bool) -> None:
        corrupt = {partition_state(self.cluster, t.name)["leader"] for t in self.topics if t.failed}
        for node in self.nodes:
            status, text = self.get(node, "/healthz")
            reports = status == 503 and "[-] integrity" in text
            if reports != (node.id in corrupt) and (exact or not reports):
                self.failures.append(f"/healthz of node {node.id} is wrong: {status} {text}")

    def check_metadata(self) -> None:
        for node in self.nodes:
            value, _ = wire.describe(node.address, wire.TOPIC, self.topics[0].name, "retention.ms")
            if int(value) != self.retention_ms:
                raise OSError(f"node {node.id} has lost a change of the metadata")

    def large_round(self) -> None:
        """One bad batch in a segment of 1 GiB."""
        self.start()
        check("CreateTopics", wire.create(self.nodes[0].address, "large", 1, 3)[0])
        leader = self.cluster.node(retry(partial(partition_state, self.cluster, "large"))["leader"])
        batch = wire.batch([random.Random(self.seed).randbytes(1000)] * 1000)
        for _ in range(2**30 // len(batch) + 2):
            retry(lambda: check("Produce", wire.produce(leader.address, "large", batch).error))
        retry(self.check_in_sync)
        original = replicas.read(leader.data / "large-0", 0, 2**62)
        with (leader.data / "large-0" / f"{0:020}.log").open("r+b") as file:
            file.seek(500 * len(batch) + 1000)
            file.write(bytes([batch[1000] ^ 1]))

        def received() -> float:
            names = r"(?:vltava_repair_fetched_bytes|\w+_replicationbytesin)_total\S* (\S+)"
            return sum(
                map(
                    float,
                    re.findall(
                        "^" + names, self.get(leader, "/metrics?detail=node")[1], re.MULTILINE
                    ),
                )
            )

        before, began = received(), time.monotonic()
        code, report = self.vltava("scrub", "--bootstrap-server", self.cluster.bootstrap)
        mib = (received() - before) / 2**20
        print(
            f"{report}{mib:.1f} MiB transferred; scrub, repair and comparison took {time.monotonic() - began:.1f} s"
        )
        if code or not 0 < mib < 64:
            self.failures.append(
                f"vltava scrub exited with {code} after a transfer of {mib:.1f} MiB"
            )
        if replicas.read(leader.data / "large-0", 0, 2**62) != original:
            self.failures.append("the repaired log differs from the original")
