"""Concurrent registrations through three nodes, while one is killed, paused or cut off.

A fault lasts until the other nodes have acknowledged new schemas, so no check depends on the machine's speed."""
import itertools
import signal
import threading
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple

from harness import probe
from harness.cluster import Cluster, Node

from .lab import TOPIC, Api, Lab, Response, avro, eventually

SETTINGS = {"broker.heartbeat.interval.ms": "300", "broker.session.timeout.ms": "2000", "replica.lag.time.max.ms": "3000"}
#: Acknowledgements through each sound node that end a phase.
PROGRESS = 6


class Ack(NamedTuple):
    subject: str
    version: int
    id: int
    schema: str


class Load:
    def __init__(self, apis: list[Api]) -> None:
        # Short, so that a faulty node is also asked for what was registered during its fault.
        self.apis = {number: replace(api, timeout=2) for number, api in enumerate(apis, 1)}
        self.acks: list[Ack] = []
        self.wrong: list[object] = []
        self.written: Counter[int] = Counter()
        self.read: Counter[int] = Counter()
        self.serials, self.done = itertools.count(), threading.Event()

    def body(self, what: object, response: Response) -> Any:
        if response.code not in (200, 50001, 50002):
            self.wrong.append((what, response))
        return response.json

    def write(self, node: int) -> None:
        while not self.done.wait(0.05):
            # Two writers race for each schema, and all for the versions of a subject.
            serial = next(self.serials) // 2
            subject, schema = f"s{serial // 20}-value", avro(f"f{serial}")
            with suppress(OSError):
                found = self.body((node, schema), self.apis[node].post(subject, schema))
                self.acks.append(Ack(subject, found["version"], found["id"], schema))
                self.written[node] += 1

    def look_up(self, node: int, api: Api, turn: int) -> None:
        ack = self.acks[-1]
        request = [("GET", f"/schemas/ids/{ack.id}", None), ("GET", f"/subjects/{ack.subject}/versions/{ack.version}", None),
                   ("POST", f"/subjects/{ack.subject}", {"schema": ack.schema})][turn % 3]
        with suppress(OSError):
            found = self.body((node, request), api.send(*request))
            if (found["schema"], found.get("id", ack.id)) != (ack.schema, ack.id):
                self.wrong.append((node, ack, found))
            self.read[node] += 1

    def follow(self, node: int) -> None:
        turns = itertools.count()
        while not self.done.wait(0.03):
            if self.acks:
                self.look_up(node, self.apis[node], next(turns))

    def await_progress(self, nodes: set[int]) -> None:
        before = self.written.copy()
        eventually(f"registrations through {nodes}", lambda: all(self.written[n] >= before[n] + PROGRESS for n in nodes))


def partition(node: Node) -> dict[str, Any]:
    return probe.metadata(node.address, [TOPIC], 10)[2][TOPIC][0]


def inject(cluster: Cluster, fault: str, node: Node) -> None:
    if fault == "kill":
        node.kill()
    elif fault == "pause":
        node.signal(signal.SIGSTOP)
    else:
        for other in set(cluster.nodes) - {node.id}:
            cluster.cut(node.id, other)


def registrations(lab: Lab) -> None:
    cluster, apis = lab.cluster(3, SETTINGS, namespaces=None)
    load, everyone = Load(apis), set(cluster.nodes)
    faults = ["kill", "pause", "cut"] if cluster.net else ["kill", "pause"]
    if not cluster.net:
        print(f"no network cuts: {cluster.state['why']}")
    pool = lab.cleanup.enter_context(ThreadPoolExecutor(16))
    lab.cleanup.callback(load.done.set)
    # The writers also race to create the topic.
    jobs = [pool.submit(job, node) for node in everyone for job in [load.write, load.write, load.follow]]
    load.await_progress(everyone)
    for number in range(lab.rounds):
        eventually("all replicas in sync", lambda: all(len(partition(node)["isr"]) == 3 for node in cluster.brokers()))
        leader, (cycle, kind) = partition(cluster.node(1))["leader"], divmod(number, len(faults))
        victim = cluster.node([leader, cluster.active_controller(), leader % 3 + 1][cycle % 3])
        inject(cluster, faults[kind], victim)
        load.await_progress(everyone - {victim.id})
        # The victim cannot know the last schema, and may believe that it still leads.
        jobs += [pool.submit(load.look_up, victim.id, apis[victim.id - 1], turn) for turn in range(3)]
        load.await_progress(everyone - {victim.id})
        cluster.heal()
        cluster.up()
        load.await_progress(everyone)
    load.done.set()
    for job in jobs:
        job.result()
    print(f"{len(load.acks)} acknowledgements and {load.read.total()} reads under {lab.rounds} faults")
    lab.equal("no false 404, other schema or unexpected error", load.wrong[:5], [])
    lab.equal("every node was read", set(load.read), everyone)
    verify(lab, apis, load.acks)
    for node in cluster.brokers():
        node.kill()
    cluster.up()
    verify(lab, apis, load.acks)


def verify(lab: Lab, apis: list[Api], acks: list[Ack]) -> None:
    # A request whose client has given up can still be committed.
    eventually("the same schemas on all nodes", lambda: apis[0].versions() == apis[1].versions() == apis[2].versions())
    stored = apis[0].versions()
    lab.equal("none lost, no version twice", [a for a in acks if stored.get((a.subject, a.version)) != (a.id, a.schema)], [])
    lab.equal("no id twice", len({number for number, _ in stored.values()}), len(stored))
    lab.equal("no schema twice", len({schema for _, schema in stored.values()}), len(stored))
    numbers = defaultdict(list)
    for subject, version in stored:
        numbers[subject].append(version)
    lab.equal("no gap in versions", [subject for subject, found in numbers.items() if max(found) != len(found)], [])


CASES = [registrations]
